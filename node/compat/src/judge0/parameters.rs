//! Parameters of a request. Judge0 takes them from the query, from a JSON object and from a form.

use http::StatusCode;
use serde_json::{Map, Value, json};

use crate::Refusal;
use crate::base64_text::decode;

/// Parameters of a request, by name.
#[derive(Debug, Default)]
pub struct Parameters(Map<String, Value>);

impl Parameters {
    /// Combines the query and the body of a request. The query takes precedence.
    pub fn read(query: Option<&str>, body: &[u8]) -> Result<Self, Refusal> {
        let text = quorun_text::decode(body, None).unwrap_or_default();
        let text = text.trim();
        let mut parameters = if text.is_empty() {
            Map::new()
        } else if text.starts_with(['{', '[']) {
            let parsed = serde_json::from_str(text);
            let bad = json!({ "status": 400, "error": "Bad Request" });
            parsed.map_err(|_| Refusal::own(StatusCode::BAD_REQUEST, bad))?
        } else {
            pairs(text)
        };
        parameters.extend(pairs(query.unwrap_or_default()));
        Ok(Self(parameters))
    }

    /// Returns the parameters of a submission in a batch.
    pub fn of(submission: &Value) -> Self {
        Self(submission.as_object().cloned().unwrap_or_default())
    }

    /// Returns a value, or `None` if it is absent or null.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    /// Returns a value as text.
    pub fn text(&self, name: &str) -> Option<String> {
        Some(match self.get(name)? {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        })
    }

    /// Returns whether a switch of the query is on, which only the word `true` does.
    pub fn is_true(&self, name: &str) -> bool {
        self.text(name).as_deref() == Some("true")
    }

    /// Returns a number, which may be sent as text. `Err` means that it is not a number.
    pub fn number(&self, name: &str) -> Result<Option<f64>, ()> {
        let Some(text) = self.text(name).filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        let number = text.trim().parse::<f64>().ok();
        number
            .filter(|number| number.is_finite())
            .map(Some)
            .ok_or(())
    }

    /// Returns a yes or no in any form that Rails accepts.
    pub fn flag(&self, name: &str) -> bool {
        let text = self.text(name).unwrap_or_default().to_ascii_lowercase();
        !matches!(text.as_str(), "" | "false" | "f" | "0" | "off")
    }

    /// Returns the content of a text, which is in base64 if the request says so.
    pub fn content(&self, name: &str, base64: bool) -> Option<Vec<u8>> {
        let text = self.text(name)?;
        Some(if base64 {
            decode(&text)
        } else {
            text.into_bytes()
        })
    }

    /// Returns the parameters as JSON, to compare requests.
    pub fn into_value(self) -> Value {
        self.0.into()
    }
}

fn pairs(text: &str) -> Map<String, Value> {
    let pairs = url::form_urlencoded::parse(text.as_bytes());
    pairs
        .map(|(name, value)| (name.into_owned(), value.into_owned().into()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_json_and_form_are_combined() {
        let json = Parameters::read(Some("wait=true&a=2"), b" {\"a\": 1, \"b\": null}").unwrap();
        assert!(json.is_true("wait") && json.get("b").is_none());
        assert_eq!(json.number("a"), Ok(Some(2.0)));
        let form = Parameters::read(None, b"source_code=print(1%2B1)&language_id=71").unwrap();
        assert_eq!(form.text("source_code").unwrap(), "print(1+1)");
        assert_eq!(form.number("language_id"), Ok(Some(71.0)));
        assert!(Parameters::read(None, b"{").is_err());
        assert!(Parameters::read(None, b"").unwrap().get("a").is_none());
    }
}
