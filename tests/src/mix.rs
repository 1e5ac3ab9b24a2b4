//! A mix of programs with known results.

use serde_json::{Value, json};

/// Number of kinds.
pub const KINDS: usize = 5;

/// Returns one program of the mix. Its output contains `name`, so that results cannot be confused.
#[must_use]
pub fn job(n: usize, name: &str) -> Value {
    let mut job = match n % KINDS {
        0 => json!({ "language": "python", "source": format!("print('hello {name}')") }),
        1 => {
            json!({ "language": "python", "source": "print(input())", "stdin": format!("{name}\n") })
        }
        2 => json!({ "language": "bash", "source": "sleep 1; echo slept $1", "args": [name] }),
        3 => json!({ "language": "c", "source": format!("int main(void) {{ return {n} }}") }),
        _ => json!({ "language": "bash", "source": "echo fails $1; exit 3", "args": [name] }),
    };
    // The host may be busy.
    job["limits"] = json!({ "cpu_ms": 20_000, "wall_ms": 60_000 });
    job
}

/// Checks that a finished job has the result of its program.
///
/// # Errors
/// Returns a description of the wrong result.
pub fn check(n: usize, name: &str, job: &Value) -> Result<(), String> {
    let (verdict, exit_code, stdout) = match n % KINDS {
        0 => ("accepted", json!(0), format!("hello {name}\n")),
        1 => ("accepted", json!(0), format!("{name}\n")),
        2 => ("accepted", json!(0), format!("slept {name}\n")),
        3 => ("compile_error", Value::Null, String::new()),
        _ => ("runtime_error", json!(3), format!("fails {name}\n")),
    };
    let wanted = json!({
        "state": "finished", "verdict": verdict, "exit_code": exit_code, "stdout": stdout,
    });
    for (member, value) in wanted.as_object().into_iter().flatten() {
        if job[member] != *value {
            return Err(format!("{member} should be {value}: {job}"));
        }
    }
    Ok(())
}
