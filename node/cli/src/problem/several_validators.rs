//! Several validators as one program, since older packages may have more than one.

use anyhow::{bail, ensure};
use quorun_problems::PackageProgram;
use serde_json::{Value, json};

use super::contents::Contents;

/// Beginning of the script: a function that runs a validator on the same output as the others.
const SCRIPT: &str = r#"cat > /tmp/output
validate() {
    "$@" < /tmp/output
    code=$?
    [ "$code" = 42 ] || exit "$code"
}
"#;

/// Returns a script that accepts an output if all validators do.
pub fn program(
    validators: &[PackageProgram],
    contents: &mut Contents<'_>,
) -> anyhow::Result<Value> {
    let mut script = SCRIPT.to_owned();
    let mut files = Vec::new();
    for (n, validator) in validators.iter().enumerate() {
        let source = format!("validator{n}/{}", validator.entrypoint);
        let compiler = match validator.language.as_deref() {
            Some("cpp") => Some("g++ -std=gnu++20"),
            Some("c") => Some("gcc"),
            Some("python3" | "bash") => None,
            other => bail!(
                "{}: one of several validators must be in Python, C, C++ or Bash, not {}",
                validator.path,
                other.unwrap_or("another language")
            ),
        };
        let plain = source
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_./-".contains(&byte));
        ensure!(
            plain,
            "{}: a name has characters of the shell",
            validator.path
        );
        let command = match compiler {
            Some(compiler) => {
                script += &format!("{compiler} -o /tmp/validator{n} {source} -lm || exit 1\n");
                format!("/tmp/validator{n}")
            }
            None if validator.language.as_deref() == Some("bash") => format!("bash {source}"),
            None => format!("python3 {source}"),
        };
        script += &format!("validate {command} \"$@\"\n");
        for (name, file) in &validator.files {
            files.push(contents.source(&format!("validator{n}/{name}"), file)?);
        }
    }
    script += "exit 42\n";
    files.insert(0, json!({ "name": "validators.sh", "content": script }));
    // The validators are compiled in each run, which can take long on a busy node. The
    // wall-clock limit follows from this one, and shrinks if there are many cases.
    let limits = json!({ "cpu_ms": 20_000 });
    Ok(
        json!({ "language": "bash", "files": files, "entrypoint": "validators.sh", "limits": limits }),
    )
}
