//! The default validator of the package format, whose arguments say how outputs are compared.

use anyhow::{Context, bail};
use serde_json::{Value, json};

/// Program that compares as the built-in checkers do, for problems whose cases have different
/// arguments.
const PROGRAM: &str = include_str!("default_validator.py");

/// Arguments of the default validator. The nodes compare, with the checker that these select.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ValidatorArgs {
    case_sensitive: bool,
    space_change_sensitive: bool,
    absolute: Option<f64>,
    relative: Option<f64>,
}

impl ValidatorArgs {
    /// Reads the arguments of the default validator.
    pub fn parse(args: &[String]) -> anyhow::Result<Self> {
        let mut own = Self::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut tolerance = || {
                let number = args.next().and_then(|text| text.parse::<f64>().ok());
                let number = number.filter(|number| number.is_finite() && *number >= 0.0);
                number.with_context(|| {
                    format!("the validator's argument {arg} needs a number from 0")
                })
            };
            match arg.as_str() {
                "case_sensitive" => own.case_sensitive = true,
                "space_change_sensitive" => own.space_change_sensitive = true,
                "float_absolute_tolerance" => own.absolute = Some(tolerance()?),
                "float_relative_tolerance" => own.relative = Some(tolerance()?),
                "float_tolerance" => {
                    let both = Some(tolerance()?);
                    (own.absolute, own.relative) = (both, both);
                }
                _ => bail!("the default validator has no argument {arg}"),
            }
        }
        Ok(own)
    }

    /// Returns the built-in checker that compares in this way.
    pub fn checker(&self) -> Value {
        let mut checker = json!({ "type": "tokens", "case_sensitive": self.case_sensitive });
        if self.space_change_sensitive {
            checker["space_change_sensitive"] = true.into();
        }
        if self.absolute.or(self.relative).is_some() {
            checker["type"] = "floats".into();
            checker["absolute"] = self.absolute.unwrap_or(0.0).into();
            checker["relative"] = self.relative.unwrap_or(0.0).into();
        }
        checker
    }
}

/// Returns the program that takes the arguments of each case.
pub fn program() -> Value {
    json!({ "language": "python", "source": PROGRAM })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_select_the_checker() {
        let checker = |args: &str| {
            let args: Vec<String> = args.split_whitespace().map(str::to_owned).collect();
            ValidatorArgs::parse(&args).map(|comparison| comparison.checker())
        };
        assert_eq!(
            checker("").unwrap(),
            json!({ "type": "tokens", "case_sensitive": false })
        );
        assert_eq!(
            checker("case_sensitive float_tolerance 1e-6").unwrap(),
            json!({ "type": "floats", "case_sensitive": true, "absolute": 1e-6, "relative": 1e-6 })
        );
        assert_eq!(
            checker("float_absolute_tolerance 0.5").unwrap()["relative"],
            0.0
        );
        for wrong in [
            "float_tolerance",
            "float_tolerance x",
            "float_tolerance -1",
            "strict",
        ] {
            assert!(checker(wrong).is_err(), "{wrong}");
        }
    }
}
