//! `HEALTHCHECK`, in the form in which an image's configuration has it.

use quorun_api::environment;
use serde::Deserialize;

use super::instructions::unsupported;
use super::lines::{Line, first_word};

/// Shell of `CMD-SHELL` in an image without `SHELL`.
const USUAL_SHELL: [&str; 2] = ["/bin/sh", "-c"];

/// A health check. Times are in nanoseconds, and 0 stands for a default.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Healthcheck {
    test: Vec<String>,
    interval: u64,
    timeout: u64,
    start_period: u64,
    start_interval: u64,
    retries: u32,
}

impl Healthcheck {
    pub(super) fn parse(line: &Line) -> Result<Self, String> {
        let (kind, command) = first_word(&line.rest);
        let test = match kind.to_ascii_uppercase().as_str() {
            "NONE" if command.is_empty() => Vec::new(),
            "CMD" if !command.is_empty() => match serde_json::from_str::<Vec<String>>(command) {
                Ok(argv) if argv.is_empty() => {
                    return Err("HEALTHCHECK CMD needs a command".to_owned());
                }
                Ok(argv) => [vec!["CMD".to_owned()], argv].concat(),
                Err(_) => vec!["CMD-SHELL".to_owned(), command.to_owned()],
            },
            _ => return Err("HEALTHCHECK should be followed by CMD COMMAND or NONE".to_owned()),
        };

        let mut check = Self {
            test,
            ..Self::default()
        };
        for (name, value) in &line.options {
            let wrong =
                |should: &str| format!("HEALTHCHECK --{name}={value:.50} should be {should}");
            let nanoseconds = || {
                // Docker also takes `.5s`, and nothing at all.
                let time = humantime::parse_duration(&format!("0{value}")).ok();
                let time = time.and_then(|time| u64::try_from(time.as_nanos()).ok());
                time.ok_or_else(|| wrong("a time such as 1m30s"))
            };
            match name.as_str() {
                "interval" => check.interval = nanoseconds()?,
                "timeout" => check.timeout = nanoseconds()?,
                "start-period" => check.start_period = nanoseconds()?,
                "start-interval" => check.start_interval = nanoseconds()?,
                "retries" => check.retries = value.parse().map_err(|_| wrong("a number"))?,
                _ => return Err(unsupported(line, name)),
            }
        }
        Ok(check)
    }

    /// Returns the check with Docker's defaults, for an image with this shell. `NONE` has none.
    pub(crate) fn complete(self, shell: &[String]) -> Option<environment::Healthcheck> {
        let test = match &self.test[..] {
            [kind, line] if kind == "CMD-SHELL" && shell != USUAL_SHELL => {
                [&["CMD".to_owned()], shell, std::slice::from_ref(line)].concat()
            }
            [_, _, ..] => self.test,
            _ => return None,
        };
        let seconds = |nanoseconds: u64, usual: f64| match nanoseconds {
            0 => usual,
            _ => std::time::Duration::from_nanos(nanoseconds).as_secs_f64(),
        };
        Some(environment::Healthcheck {
            interval_s: seconds(self.interval, 30.0),
            retries: if self.retries == 0 { 3 } else { self.retries },
            start_interval_s: seconds(self.start_interval, 5.0),
            start_period_s: seconds(self.start_period, 0.0),
            test,
            timeout_s: seconds(self.timeout, 30.0),
        })
    }
}
