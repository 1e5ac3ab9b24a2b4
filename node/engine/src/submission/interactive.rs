//! Interactive part of a submission: the terminal, and conflicts with other fields.

use quorun_api::attach;
use quorun_model::{Terminal, TestCase};

use super::error::Invalid;

/// Maximum number of rows and of columns.
pub const MAX_TERMINAL_SIZE: u64 = 1000;

/// Default wall-clock limit in milliseconds, unless the cluster's maximum is lower. The clock runs
/// while a person thinks.
pub const WALL_MS: u64 = 600_000;

/// Validates the size of a terminal. `field` is its name in errors.
///
/// # Errors
/// Returns an error if the number of rows or columns is out of range.
pub fn terminal_size(field: &str, asked: &attach::Terminal) -> Result<Terminal, Invalid> {
    let one = |name: &str, value: u64| {
        let field = format!("{field}.{name}");
        u16::try_from(value)
            .ok()
            .filter(|_| (1..=MAX_TERMINAL_SIZE).contains(&value))
            .ok_or_else(|| {
                Invalid::new(
                    &field,
                    format!("{field} is {value}; it should be 1 to {MAX_TERMINAL_SIZE}"),
                )
                .with_value(value)
                .with_limit(if value == 0 { 1 } else { MAX_TERMINAL_SIZE })
            })
    };
    Ok(Terminal {
        rows: one("rows", asked.rows)?,
        columns: one("columns", asked.columns)?,
    })
}

/// Returns an error if an interactive job has test cases.
pub fn check(interactive: bool, tests: &[TestCase]) -> Result<(), Invalid> {
    if interactive && !tests.is_empty() {
        return Err(Invalid::new(
            "interactive",
            "interactive and tests cannot be combined; send one of them",
        )
        .with_value(true));
    }
    Ok(())
}

/// Returns the terminal of a submission, or an error if there is one and the job is not
/// interactive.
pub fn terminal(
    interactive: bool,
    asked: Option<&attach::Terminal>,
) -> Result<Option<Terminal>, Invalid> {
    match asked {
        None => Ok(None),
        Some(_) if !interactive => Err(Invalid::new(
            "terminal",
            "terminal requires an interactive job; add \"interactive\": true",
        )),
        Some(asked) => terminal_size("terminal", asked).map(Some),
    }
}

#[cfg(test)]
mod tests {
    use crate::submission::{Draft, sample};

    #[test]
    fn person_has_time_to_type() {
        for (interactive, asked, wall_ms) in [
            (true, None, sample::CEILINGS.limits.wall_ms),
            (true, Some(1000), 1000),
            (false, None, 5000),
        ] {
            let mut draft = Draft {
                language: "bash".to_owned(),
                source: Some("read".to_owned()),
                interactive,
                ..Draft::default()
            };
            draft.limits.wall_ms = asked;
            let limits = sample::rules().check(draft).unwrap().limits;
            assert_eq!((limits.cpu_ms, limits.wall_ms), (2000, wall_ms));
        }
    }
}
