//! Limits of a submission in Judge0, with its defaults and bounds.

use quorun_api::submission::LimitsRequest;
use quorun_engine::limits::LEAST;
use quorun_model::Limits;
use serde_json::{Number, Value};

use super::parameters::Parameters;

/// A number that a submission can set.
#[derive(Debug)]
pub struct Setting {
    pub name: &'static str,
    /// Name of its maximum in `/config_info`.
    pub most_name: &'static str,
    pub default: f64,
    pub least: f64,
    pub most: f64,
    /// True if Judge0 keeps it as a decimal number.
    pub decimal: bool,
}

const fn setting(
    name: &'static str,
    most_name: &'static str,
    default: f64,
    (least, most): (f64, f64),
    decimal: bool,
) -> Setting {
    Setting {
        name,
        most_name,
        default,
        least,
        most,
        decimal,
    }
}

pub const CPU: &str = "cpu_time_limit";
pub const WALL: &str = "wall_time_limit";
pub const MEMORY: &str = "memory_limit";
pub const STACK: &str = "stack_limit";
pub const PROCESSES: &str = "max_processes_and_or_threads";
pub const FILE: &str = "max_file_size";
pub const RUNS: &str = "number_of_runs";

/// All numbers, in the order in which Judge0 checks them.
pub const SETTINGS: [Setting; 8] = [
    setting(RUNS, "max_number_of_runs", 1.0, (1.0, 20.0), false),
    setting(CPU, "max_cpu_time_limit", 5.0, (0.0, 15.0), true),
    setting(
        "cpu_extra_time",
        "max_cpu_extra_time",
        1.0,
        (0.0, 5.0),
        true,
    ),
    setting(WALL, "max_wall_time_limit", 10.0, (1.0, 20.0), true),
    setting(
        MEMORY,
        "max_memory_limit",
        128_000.0,
        (2_048.0, 512_000.0),
        false,
    ),
    setting(STACK, "max_stack_limit", 64_000.0, (0.0, 128_000.0), false),
    setting(
        PROCESSES,
        "max_max_processes_and_or_threads",
        60.0,
        (1.0, 120.0),
        false,
    ),
    setting(FILE, "max_max_file_size", 1_024.0, (0.0, 4_096.0), false),
];

impl Setting {
    /// Returns a value in the form that Judge0 shows.
    pub fn number(&self, value: f64) -> Value {
        if self.decimal {
            Number::from_f64(value).map_or(Value::Null, Value::Number)
        } else {
            // Bounds keep it far below the limits of the type.
            #[expect(clippy::cast_possible_truncation)]
            Value::from(value as i64)
        }
    }

    /// Returns the value of a submission, or the reason why it is not valid.
    pub fn read(&self, parameters: &Parameters) -> Result<Option<f64>, String> {
        let value = parameters.number(self.name);
        let Some(value) = value.map_err(|()| "is not a number".to_owned())? else {
            return Ok(None);
        };
        let value = if self.decimal { value } else { value.trunc() };
        // Counts have to be greater than 0, which is the same as at least 1.
        let counts = matches!(self.name, RUNS | PROCESSES);
        if value < self.least && counts {
            return Err("must be greater than 0".to_owned());
        }
        if value < self.least {
            let least = self.least;
            return Err(format!("must be greater than or equal to {least}"));
        }
        if value > self.most {
            let most = self.number(self.most);
            return Err(format!("must be less than or equal to {most}"));
        }
        Ok(Some(value))
    }
}

/// Converts the limits of a submission. `value` returns what it has set. Where Judge0's default is
/// lower than what a language needs, the language's own applies.
pub fn limits(value: impl Fn(&str) -> Option<f64>, most: &Limits) -> LimitsRequest {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let bounded = |value: f64, least: u64, most: u64| (value.round() as u64).clamp(least, most);
    let cpu = value(CPU).unwrap_or(5.0);
    let cpu_ms = if cpu == 0.0 {
        most.cpu_ms // 0 is no limit
    } else {
        bounded(cpu * 1000.0, LEAST.cpu_ms, most.cpu_ms)
    };
    let wall = value(WALL).unwrap_or(10.0);
    let kib = |name, least, most| {
        let value = value(name).filter(|value| *value > 0.0);
        value.map(|value| bounded(value, least, most))
    };
    LimitsRequest {
        cpu_ms: Some(cpu_ms),
        wall_ms: Some(bounded(wall * 1000.0, LEAST.wall_ms, most.wall_ms)),
        memory_kb: kib(MEMORY, LEAST.memory_kb, most.memory_kb),
        processes: kib(PROCESSES, 1, most.processes.into()),
        stack_kb: kib(STACK, LEAST.stack_kb, most.stack_kb),
        disk_mb: None,
        cpus: None,
        file_kb: kib(FILE, 1, most.file_kb.unwrap_or(u64::MAX)),
        // In Judge0, the output is a file as well.
        output_kb: Some(match value(FILE) {
            Some(0.0) => most.output_kb,
            size => bounded(size.unwrap_or(1024.0), LEAST.output_kb, most.output_kb),
        }),
        ..LimitsRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_checked_like_in_judge0() {
        let read = |name: &str, value: &str| {
            let body = format!("{{\"{name}\": {value}}}");
            let parameters = Parameters::read(None, body.as_bytes()).unwrap();
            let setting = SETTINGS
                .iter()
                .find(|setting| setting.name == name)
                .unwrap();
            setting.read(&parameters)
        };
        let wrong = |text: &str| Err(text.to_owned());
        for (name, value, expected) in [
            (CPU, "\"1.5\"", Ok(Some(1.5))),
            (CPU, "null", Ok(None)),
            (CPU, "0", Ok(Some(0.0))),
            (CPU, "-1", wrong("must be greater than or equal to 0")),
            (CPU, "15.1", wrong("must be less than or equal to 15.0")),
            (CPU, "\"x\"", wrong("is not a number")),
            (WALL, "0.5", wrong("must be greater than or equal to 1")),
            (MEMORY, "128000.7", Ok(Some(128_000.0))),
            (
                MEMORY,
                "2047",
                wrong("must be greater than or equal to 2048"),
            ),
            (
                MEMORY,
                "512001",
                wrong("must be less than or equal to 512000"),
            ),
            (RUNS, "0", wrong("must be greater than 0")),
            (PROCESSES, "121", wrong("must be less than or equal to 120")),
        ] {
            assert_eq!(read(name, value), expected, "{name} {value}");
        }
    }

    #[test]
    fn zero_is_no_limit() {
        let most = Limits::default();
        let none = limits(|_| Some(0.0), &most);
        assert_eq!((none.cpu_ms, none.memory_kb), (Some(most.cpu_ms), None));
        let usual = limits(|_| None, &most);
        assert_eq!((usual.cpu_ms, usual.memory_kb), (Some(2000), None));
    }
}
