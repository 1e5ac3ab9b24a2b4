//! Fields of a request, with the errors of FastAPI for those that are not valid.

use http::StatusCode;
use quorun_engine::submission::DraftFile;
use serde_json::{Map, Value, json};

use super::local;
use crate::Refusal;
use crate::base64_text;

/// Names of files with this text are placeholders.
const IGNORED: &str = "IGNORE_THIS_FILE";
/// Size of a request up to which errors have the wrong value as `input`, in bytes.
const MAX_QUOTED: usize = 1 << 20;

/// Fields of a request, and what is wrong with them.
pub struct Fields {
    fields: Map<String, Value>,
    errors: Vec<Value>,
    /// True if the request is too large to be repeated in each error.
    is_large: bool,
}

impl Fields {
    pub fn read(body: &[u8]) -> Result<Self, Refusal> {
        let text = quorun_text::decode(body, None).unwrap_or_default();
        let fields = match serde_json::from_str(&text) {
            Ok(Value::Object(fields)) => fields,
            Ok(_) => Map::new(),
            Err(error) => {
                let place = json!(["body", error.column()]);
                let detail = json!([{ "type": "json_invalid", "loc": place, "msg": "JSON decode error",
                    "input": {}, "ctx": { "error": error.to_string() } }]);
                return Err(invalid(&detail));
            }
        };
        Ok(Self {
            fields,
            errors: Vec::new(),
            is_large: body.len() > MAX_QUOTED,
        })
    }

    pub fn has(&self, name: &str) -> bool {
        self.fields.contains_key(name)
    }

    fn wrong(&mut self, kind: &str, place: &[Value], message: &str, input: &Value) {
        /// Maximum number of errors in an answer.
        const MAX_ERRORS: usize = 100;
        if self.errors.len() == MAX_ERRORS {
            return;
        }
        let place = [&["body".into()][..], place].concat();
        let left_out = "(left out, because the request is large)".into();
        let input = if self.is_large { &left_out } else { input };
        self.errors
            .push(json!({ "type": kind, "loc": place, "msg": message, "input": input }));
    }

    fn missing(&mut self, name: &str) {
        let input = match self.is_large {
            true => Value::Null,
            false => self.fields.clone().into(),
        };
        self.wrong("missing", &[name.into()], "Field required", &input);
    }

    /// Returns a text. `default` is that of a field that can be left out, or be null.
    pub fn text(&mut self, name: &str, default: Option<&str>) -> String {
        let input = match (self.fields.get(name), default) {
            (Some(Value::String(text)), _) => return text.clone(),
            (None | Some(Value::Null), Some(default)) => return default.to_owned(),
            (None, None) => {
                self.missing(name);
                return String::new();
            }
            (Some(input), _) => input.clone(),
        };
        self.not_text(&[name.into()], &input);
        String::new()
    }

    fn not_text(&mut self, place: &[Value], input: &Value) {
        self.wrong(
            "string_type",
            place,
            "Input should be a valid string",
            input,
        );
    }

    /// Returns one of several names. `of` lists them.
    pub fn choice<'a>(&mut self, name: &str, of: impl Iterator<Item = &'a str>) -> Option<String> {
        let Some(input) = self.fields.get(name).cloned() else {
            self.missing(name);
            return None;
        };
        let names: Vec<&str> = of.collect();
        if let Some(found) = input.as_str().filter(|text| names.contains(text)) {
            return Some(found.to_owned());
        }
        let names: Vec<String> = names.iter().map(|name| format!("'{name}'")).collect();
        let message = match names.split_last() {
            Some((last, first)) if !first.is_empty() => format!("{} or {last}", first.join(", ")),
            _ => names.concat(),
        };
        let message = format!("Input should be {message}");
        self.wrong("literal_error", &[name.into()], &message, &input);
        None
    }

    /// Returns a number, which may be sent as text.
    pub fn number(&mut self, name: &str, default: f64) -> f64 {
        let Some(input) = self.fields.get(name).cloned() else {
            return default;
        };
        let (number, kind, message) = match &input {
            Value::String(text) => (
                text.trim().parse().ok(),
                "float_parsing",
                "Input should be a valid number, unable to parse string as a number",
            ),
            other => (
                other.as_f64(),
                "float_type",
                "Input should be a valid number",
            ),
        };
        number.unwrap_or_else(|| {
            self.wrong(kind, &[name.into()], message, &input);
            default
        })
    }

    /// Returns a number without a fractional part.
    pub fn integer(&mut self, name: &str, default: f64) -> f64 {
        let errors = self.errors.len();
        let number = self.number(name, default);
        if self.errors.len() > errors || number.fract() != 0.0 {
            self.errors.truncate(errors);
            let input = self.fields.get(name).cloned().unwrap_or_default();
            self.wrong(
                "int_type",
                &[name.into()],
                "Input should be a valid integer",
                &input,
            );
        }
        number
    }

    pub fn list(&mut self, name: &str, required: bool) -> Vec<String> {
        let items = match self.fields.get(name).cloned() {
            Some(Value::Array(items)) => items,
            Some(input) => {
                let message = "Input should be a valid list";
                self.wrong("list_type", &[name.into()], message, &input);
                return Vec::new();
            }
            None => {
                if required {
                    self.missing(name);
                }
                return Vec::new();
            }
        };
        let mut texts = Vec::with_capacity(items.len());
        for (n, item) in items.into_iter().enumerate() {
            match item {
                Value::String(text) => texts.push(text),
                input => self.not_text(&[name.into(), n.into()], &input),
            }
        }
        texts
    }

    /// Returns the files that the request brings.
    pub fn files(&mut self) -> Vec<DraftFile> {
        let name = || Value::from("files");
        let given = match self.fields.get("files").cloned() {
            None => return Vec::new(),
            Some(Value::Object(files)) => files,
            Some(input) => {
                let message = "Input should be a valid dictionary";
                self.wrong("dict_type", &[name()], message, &input);
                return Vec::new();
            }
        };
        let mut files = Vec::with_capacity(given.len());
        for (path, content) in given {
            match (content, local(&path)) {
                (Value::Null, _) => {}
                _ if path.contains(IGNORED) => {}
                (Value::String(content), Some(path)) => {
                    files.push(DraftFile::spill(path, base64_text::decode(&content)));
                }
                (content @ Value::String(_), None) => {
                    let message = "Value error, the file should be in the directory of the program";
                    let place = [name(), path.as_str().into()];
                    self.wrong("value_error", &place, message, &content);
                }
                (input, _) => self.not_text(&[name(), path.into()], &input),
            }
        }
        files
    }

    /// Returns an error if a field was not valid.
    pub fn check(self) -> Result<(), Refusal> {
        if self.errors.is_empty() {
            return Ok(());
        }
        Err(invalid(&self.errors.into()))
    }
}

fn invalid(detail: &Value) -> Refusal {
    Refusal::own(
        StatusCode::UNPROCESSABLE_ENTITY,
        json!({ "detail": detail }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_form_of_fastapi() {
        let check = |body: Value| {
            let mut fields = Fields::read(body.to_string().as_bytes()).ok().unwrap();
            fields.text("code", None);
            fields.text("stdin", Some(""));
            fields.number("run_timeout", 1.0);
            fields.integer("memory", 1.0);
            fields.choice("language", ["a", "b", "c"].into_iter());
            fields.files();
            fields.list("fetch_files", false);
            match fields.check() {
                Err(Refusal::Own(status, body)) => (status.as_u16(), body["detail"].clone()),
                _ => (200, Value::Null),
            }
        };
        let missing = json!({ "language": "a" });
        let error = json!([{ "type": "missing", "loc": ["body", "code"], "msg": "Field required", "input": missing }]);
        assert_eq!(check(missing), (422, error));
        for (name, value, place, kind) in [
            ("code", json!(null), json!(["body", "code"]), "string_type"),
            ("stdin", json!(1), json!(["body", "stdin"]), "string_type"),
            (
                "run_timeout",
                json!("x"),
                json!(["body", "run_timeout"]),
                "float_parsing",
            ),
            (
                "run_timeout",
                json!(null),
                json!(["body", "run_timeout"]),
                "float_type",
            ),
            ("memory", json!(1.5), json!(["body", "memory"]), "int_type"),
            ("memory", json!("x"), json!(["body", "memory"]), "int_type"),
            (
                "language",
                json!("x"),
                json!(["body", "language"]),
                "literal_error",
            ),
            ("files", json!([]), json!(["body", "files"]), "dict_type"),
            (
                "files",
                json!({ "a": 1 }),
                json!(["body", "files", "a"]),
                "string_type",
            ),
            (
                "files",
                json!({ "/a": "" }),
                json!(["body", "files", "/a"]),
                "value_error",
            ),
            (
                "fetch_files",
                json!("a"),
                json!(["body", "fetch_files"]),
                "list_type",
            ),
            (
                "fetch_files",
                json!([1]),
                json!(["body", "fetch_files", 0]),
                "string_type",
            ),
        ] {
            let mut body = json!({ "code": "", "language": "a" });
            body[name] = value;
            let (status, detail) = check(body.clone());
            assert_eq!(
                (status, detail.as_array().unwrap().len()),
                (422, 1),
                "{body}"
            );
            assert_eq!(
                (&detail[0]["loc"], &detail[0]["type"]),
                (&place, &json!(kind))
            );
        }
        let valid = json!({ "code": "", "language": "c", "run_timeout": "2.5", "stdin": null,
            "files": { "a": null, "/IGNORE_THIS_FILE": "" }, "b": 1 });
        assert_eq!(check(valid).0, 200);
        let mut fields = Fields::read(b"{ \"language\": \"x\" }").ok().unwrap();
        fields.choice("language", ["a", "b", "c"].into_iter());
        assert_eq!(fields.errors[0]["msg"], "Input should be 'a', 'b' or 'c'");
    }
}
