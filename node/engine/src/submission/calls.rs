//! Test cases that call a function or are assertions. The job keeps their arguments or code as
//! `stdin`, and the value as `expected`, so all that applies to these applies to them.

use quorun_api::problems::DEFAULT_TOLERANCE;
use quorun_languages::CaseFormat;
use quorun_model::{Calls, Checker};

use super::checker::{Runs, tolerance};
use super::draft::{Data, DraftCalls, DraftChecker, DraftTest};
use super::error::Invalid;
use super::rules::{MAX_NAME, Rules, SOURCE_SETTING};

/// Maximum size of a signature, in bytes.
const MAX_SIGNATURE: usize = 256 << 10;

impl DraftCalls {
    /// Returns the name of a field that the client has sent, if there is one.
    pub(super) fn any_field(&self) -> Option<&'static str> {
        let others = [
            ("setup", self.setup.is_some()),
            ("share_process", self.share_process),
            ("reuse_runtime", self.reuse_runtime),
            ("plain_assertions", self.plain_assertions),
        ];
        self.callee_field()
            .or(first_sent(others))
            .or(self.result_field())
    }

    fn callee_field(&self) -> Option<&'static str> {
        first_sent([
            ("function", self.function.is_some()),
            ("signature", self.signature.is_some()),
        ])
    }

    fn result_field(&self) -> Option<&'static str> {
        first_sent([("result_argument", self.result_argument.is_some())])
            .or(self.comparison_field())
    }

    /// Rejects fields that do not belong together.
    fn check_fields(&self, has_assertions: bool) -> Result<(), Invalid> {
        if self.function.is_some() && self.signature.is_some() {
            return Err(invalid(
                "signature",
                "cannot be combined with function; send one of them",
            ));
        }
        if self.plain_assertions && !has_assertions {
            return Err(invalid("plain_assertions", "needs tests with an assertion"));
        }
        if self.reuse_runtime && self.callee_field().is_none() {
            return Err(invalid("reuse_runtime", "needs function or signature"));
        }
        if self.reuse_runtime && self.share_process {
            return Err(invalid(
                "reuse_runtime",
                "cannot be combined with share_process; send one of them",
            ));
        }
        match (self.callee_field(), self.result_field()) {
            (Some(field), _) if has_assertions => Err(invalid(
                field,
                "cannot be combined with assertions or their setup",
            )),
            (None, Some(field)) => Err(invalid(field, "needs function or signature")),
            (None, None) if self.share_process && !has_assertions => Err(invalid(
                "share_process",
                "needs function, signature, or tests with an assertion",
            )),
            _ => Ok(()),
        }
    }

    fn comparison_field(&self) -> Option<&'static str> {
        first_sent([
            ("tolerance", self.tolerance.is_some()),
            ("any_order", self.any_order),
            ("any_order_depths", !self.any_order_depths.is_empty()),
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
    /// Validates the calls of a job, takes its checker, and moves the parts of its cases to `stdin` and
    /// `expected`. Returns `None` if the cases are runs of the whole program.
    pub(super) fn calls(
        &self,
        asked: DraftCalls,
        tests: &mut [DraftTest],
        checker: &mut Option<Box<DraftChecker>>,
        runs: Runs,
    ) -> Result<Option<Calls>, Invalid> {
        let has_setup = asked.setup.is_some();
        let has_assertions = has_setup || tests.iter().any(|test| test.assertion.is_some());
        asked.check_fields(has_assertions)?;
        if let Some(name) = &asked.function {
            function_name(name)?;
        }
        if asked
            .signature
            .as_ref()
            .is_some_and(|json| json.len() > MAX_SIGNATURE)
        {
            return Err(Invalid::too_large("signature", MAX_SIGNATURE as u64));
        }

        let mut program = None;
        if asked.callee_field().is_some()
            && let Some(checker) = checker.take()
        {
            let Checker::Program(own) = self.checker(*checker, runs)? else {
                return Err(invalid(
                    "checker",
                    "should have the type program; other results of a function are compared by tolerance and any_order",
                ));
            };
            if let Some(field) = asked.comparison_field() {
                return Err(invalid(
                    field,
                    "cannot be combined with checker, which decides alone",
                ));
            }
            program = Some(own);
        }

        let setup = asked.setup.unwrap_or_default();
        if setup.len() > self.ceilings.source_bytes {
            let error = Invalid::too_large("setup", self.ceilings.source_bytes as u64);
            return Err(error.with_value(setup.len()).set_by(SOURCE_SETTING));
        }
        let calls = Calls {
            function: asked.function,
            signature: asked.signature,
            result_argument: asked.result_argument,
            setup: quorun_text::unix(setup),
            tolerance: tolerance("tolerance", asked.tolerance.unwrap_or(DEFAULT_TOLERANCE))?,
            any_order: asked.any_order,
            any_order_depths: asked.any_order_depths,
            share_process: asked.share_process,
            reuse_runtime: asked.reuse_runtime,
            plain_assertions: asked.plain_assertions,
            isolate_tests: None,
            checker: program,
        };

        let format = CaseFormat::of(&calls)?;
        for (n, test) in tests.iter_mut().enumerate() {
            let within = |error: Invalid| error.within(&format!("tests[{n}]."));
            take_call(test, format.as_ref()).map_err(within)?;
            if has_assertions {
                take_assertion(test, has_setup).map_err(within)?;
            }
        }
        Ok((calls.is_function() || has_assertions).then_some(calls))
    }
}

/// Moves `arguments` and `returns` to `stdin` and `expected`, and validates them unless they are
/// stored files. A job without a function has no `format`.
pub(super) fn take_call(test: &mut DraftTest, format: Option<&CaseFormat>) -> Result<(), Invalid> {
    let Some(format) = format else {
        let fields = [
            ("arguments", test.arguments.is_some()),
            ("returns", test.returns.is_some()),
        ];
        return match first_sent(fields) {
            Some(field) => Err(invalid(field, "needs function or signature")),
            None => Ok(()),
        };
    };
    move_call(test)?;
    let Some(arguments) = &test.stdin else {
        return Err(invalid("arguments", "is missing"));
    };
    Ok(format.check(
        arguments.inline(),
        test.expected.as_ref().and_then(Data::inline),
    )?)
}

/// Moves `arguments` and `returns` to `stdin` and `expected`.
pub(super) fn move_call(test: &mut DraftTest) -> Result<(), Invalid> {
    move_text(test.arguments.take(), "arguments", &mut test.stdin, "stdin")?;
    move_text(
        test.returns.take(),
        "returns",
        &mut test.expected,
        "expected",
    )
}

fn take_assertion(test: &mut DraftTest, has_setup: bool) -> Result<(), Invalid> {
    if test.expected.is_some() {
        return Err(invalid("expected", "cannot be combined with assertions"));
    }
    // Without `setup`, an input is more likely a mistake than code.
    if test.assertion.is_none() && !(has_setup && test.stdin.is_some()) {
        return Err(invalid("assertion", "is missing"));
    }
    move_text(test.assertion.take(), "assertion", &mut test.stdin, "stdin")?;
    if let Some(code) = test.stdin.as_ref().and_then(Data::inline)
        && (code.trim_ascii().is_empty() || code.contains(&0))
    {
        return Err(invalid(
            "assertion",
            "should be code that is not empty and has no NUL byte",
        ));
    }
    Ok(())
}

/// Moves the text of `field` into the content `name`, which the client may have sent in its place.
fn move_text(
    text: Option<String>,
    field: &str,
    content: &mut Option<Data>,
    name: &str,
) -> Result<(), Invalid> {
    if text.is_some_and(|text| content.replace(Data::Text(text)).is_some()) {
        return Err(invalid(field, &format!("cannot be combined with {name}")));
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
