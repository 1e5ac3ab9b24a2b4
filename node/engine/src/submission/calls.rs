//! Test cases that call a function or are assertions. The job keeps their arguments or code as
//! `stdin`, and the value as `expected`, so all that applies to these applies to them.

use quorun_languages::check_arguments;
use quorun_ledger::Calls;
use quorun_text::values::Value;

use super::checker::{DEFAULT_TOLERANCE, tolerance};
use super::draft::{Data, DraftCalls, DraftTest};
use super::error::Invalid;
use super::rules::{MAX_NAME, Rules, SOURCE_SETTING};

impl DraftCalls {
    /// Returns the name of a field that the client has sent, if there is one.
    pub(super) fn any_field(&self) -> Option<&'static str> {
        first_sent([
            ("function", self.function.is_some()),
            ("setup", self.setup.is_some()),
            ("share_process", self.share_process),
        ])
        .or_else(|| self.comparison_field())
    }

    fn comparison_field(&self) -> Option<&'static str> {
        first_sent([
            ("tolerance", self.tolerance.is_some()),
            ("any_order", self.any_order),
        ])
    }
}

fn first_sent<const N: usize>(fields: [(&'static str, bool); N]) -> Option<&'static str> {
    fields
        .into_iter()
        .find_map(|(name, is_sent)| is_sent.then_some(name))
}

fn invalid(field: &str, rest: &str) -> Invalid {
    Invalid::new(field, format!("{field} {rest}"))
}

impl Rules<'_> {
    /// Validates the calls of a job, and moves their parts to `stdin` and `expected`. Returns `None` if
    /// its test cases are runs of the whole program.
    pub(super) fn calls(
        &self,
        asked: DraftCalls,
        tests: &mut [DraftTest],
    ) -> Result<Option<Calls>, Invalid> {
        let has_assertions =
            asked.setup.is_some() || tests.iter().any(|test| test.assertion.is_some());
        match (&asked.function, asked.comparison_field()) {
            (Some(_), _) if has_assertions => {
                return Err(invalid(
                    "function",
                    "cannot be combined with assertions or their setup",
                ));
            }
            (Some(name), _) => function_name(name)?,
            (None, Some(field)) => return Err(invalid(field, "needs function")),
            (None, None) if asked.share_process && !has_assertions => {
                return Err(invalid(
                    "share_process",
                    "needs function, or tests with an assertion",
                ));
            }
            (None, None) => {}
        }
        for (n, test) in tests.iter_mut().enumerate() {
            let field = |name: &str| format!("tests[{n}].{name}");
            let of_call = first_sent([
                ("arguments", test.arguments.is_some()),
                ("returns", test.returns.is_some()),
            ]);
            if asked.function.is_some() {
                let is_json = |json: &[u8]| Value::parse(json).map(drop);
                fill(
                    &mut test.stdin,
                    "stdin",
                    test.arguments.take(),
                    &field("arguments"),
                    check_arguments,
                )?;
                fill(
                    &mut test.expected,
                    "expected",
                    test.returns.take(),
                    &field("returns"),
                    is_json,
                )?;
            } else if let Some(name) = of_call {
                return Err(invalid(&field(name), "needs function"));
            } else if has_assertions {
                if test.expected.is_some() {
                    return Err(invalid(
                        &field("expected"),
                        "cannot be combined with assertions",
                    ));
                }
                // Without `setup`, an input is more likely a mistake than code.
                if test.assertion.is_none() && asked.setup.is_none() {
                    return Err(invalid(&field("assertion"), "is missing"));
                }
                fill(
                    &mut test.stdin,
                    "stdin",
                    test.assertion.take(),
                    &field("assertion"),
                    check_code,
                )?;
            }
        }
        let (setup, limit) = (asked.setup.unwrap_or_default(), self.ceilings.source_bytes);
        if setup.len() > limit {
            let error = Invalid::too_large("setup", limit as u64);
            return Err(error.with_value(setup.len()).set_by(SOURCE_SETTING));
        }
        Ok(
            (asked.function.is_some() || has_assertions).then_some(Calls {
                function: asked.function,
                setup: quorun_text::unix(setup),
                tolerance: tolerance("tolerance", asked.tolerance.unwrap_or(DEFAULT_TOLERANCE))?,
                any_order: asked.any_order,
                share_process: asked.share_process,
            }),
        )
    }
}

/// Moves the text of `field` into the content `name`, which the client may have sent in its place.
fn fill(
    content: &mut Option<Data>,
    name: &str,
    text: Option<String>,
    field: &str,
    check: fn(&[u8]) -> Result<(), String>,
) -> Result<(), Invalid> {
    if text.is_some_and(|text| content.replace(Data::Text(text)).is_some()) {
        return Err(invalid(field, &format!("cannot be combined with {name}")));
    }
    let checked = match content {
        None => Err("is missing".to_owned()),
        Some(Data::Text(text)) => check(text.as_bytes()),
        Some(Data::Bytes(bytes) | Data::Spill(bytes)) => check(bytes),
        Some(Data::Stored(_)) => Ok(()),
    };
    checked.map_err(|error| invalid(field, &error))
}

fn check_code(code: &[u8]) -> Result<(), String> {
    if code.trim_ascii().is_empty() || code.contains(&0) {
        return Err("should be code that is not empty and has no NUL byte".to_owned());
    }
    Ok(())
}

/// Validates the name of a function. It becomes a part of the program's source.
fn function_name(name: &str) -> Result<(), Invalid> {
    let is_identifier = |part: &str| {
        part.starts_with(|c: char| !c.is_numeric())
            && part.chars().all(|c| c.is_alphanumeric() || c == '_')
    };
    // Ruby's methods can end with a mark.
    let mut parts = name.strip_suffix(['?', '!']).unwrap_or(name).splitn(2, '.');
    if name.len() <= MAX_NAME && parts.all(is_identifier) {
        return Ok(());
    }
    let rest =
        format!("should be a name such as twice or Solution.twoSum, of at most {MAX_NAME} bytes");
    Err(invalid("function", &rest)
        .with_value(name)
        .with_limit(MAX_NAME))
}
