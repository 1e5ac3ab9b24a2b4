//! Translation of the validators and the grader of a package into programs of the cluster.

use anyhow::{Context, bail, ensure};
use quorun_problems::{GradingPlan, Layout, Package, PackageProgram};
use serde_json::{Value, json};

use super::contents::Contents;
use super::default_validator::{self, ValidatorArgs};

/// Returns the member of a problem that judges its outputs, with its name.
pub fn judge(
    package: &Package,
    contents: &mut Contents<'_>,
) -> anyhow::Result<(&'static str, Value)> {
    let mut program = match (package.validators.as_slice(), &package.interactor) {
        ([], _) => {
            let args = package.tests().map(|test| {
                ValidatorArgs::parse(&test.validator_args).with_context(|| test.input.path.clone())
            });
            let mut args: Vec<_> = args.collect::<anyhow::Result<_>>()?;
            args.dedup();
            if let [same] = args.as_slice() {
                return Ok(("checker", same.checker()));
            }
            default_validator::program()
        }
        ([checker], Some(interactor)) => interactor_and_checker(interactor, checker, contents)?,
        ([one], None) => program(one, contents)?,
        (validators, _) => {
            ensure!(
                !package.settings.interactive,
                "output_validators: an interactive problem can have only one validator"
            );
            several(validators, contents)?
        }
    };
    if package.settings.interactive {
        return Ok(("interactor", program));
    }
    program["type"] = "program".into();
    if package.files.layout != Layout::Polygon {
        program["protocol"] = "kattis".into();
    }
    Ok(("checker", program))
}

/// Returns a validator with its language and files.
pub fn program(program: &PackageProgram, contents: &mut Contents<'_>) -> anyhow::Result<Value> {
    let files = contents.sources("", &program.files)?;
    if program.has_scripts() {
        let script = build(program, ".") + "exec ./run \"$@\"\n";
        return Ok(started_by("bash", "validators.sh", &script, files));
    }
    Ok(json!({ "language": program.language, "files": files, "entrypoint": program.entrypoint }))
}

/// Returns a program that has a further source as its entry point.
fn started_by(language: &str, name: &str, source: &str, mut files: Vec<Value>) -> Value {
    files.insert(0, json!({ "name": name, "content": source }));
    json!({ "language": language, "files": files, "entrypoint": name })
}

/// Returns the line of a script after which a validator's own `run` in this directory can start.
fn build(program: &PackageProgram, directory: &str) -> String {
    let build = if program.files.contains_key("build") {
        eprintln!("warning: {}/build runs again for each case", program.path);
        "chmod +x build && ./build && "
    } else {
        ""
    };
    format!("(cd {directory} && {build}chmod +x run) < /dev/null >&2 || exit 1\n")
}

/// Returns the two programs with which Polygon judges an interactive problem as one.
fn interactor_and_checker(
    interactor: &PackageProgram,
    checker: &PackageProgram,
    contents: &mut Contents<'_>,
) -> anyhow::Result<Value> {
    let mut files = checker.files.clone();
    files.extend(interactor.files.clone());
    let kind = if checker.entrypoint.ends_with(".py") {
        "PYTHON_CHECKER"
    } else {
        "CHECKER"
    };
    let mut source = String::new();
    for (name, file) in [
        ("TESTLIB", "testlib.h"),
        ("INTERACTOR", &interactor.entrypoint),
        (kind, &checker.entrypoint),
    ] {
        if files.contains_key(file) {
            source += &format!("#define {name} \"files/{file}\"\n");
        }
    }
    source += include_str!("interactor.cpp");
    let language = interactor.language.as_deref().unwrap_or("cpp");
    Ok(started_by(
        language,
        "main.cpp",
        &source,
        contents.sources("files/", &files)?,
    ))
}

/// Divides the points that the checker of a problem gives with testlib's `quitp` by those of a whole case.
pub fn scale(
    package: &Package,
    points: f64,
    problem: &mut Value,
    contents: &mut Contents<'_>,
) -> anyhow::Result<()> {
    ensure!(
        points.is_normal() && points > 0.0,
        "--full-points must be above 0"
    );
    let checker = package.validators.first().filter(|own| {
        package.files.layout == Layout::Polygon
            && package.settings.validator_scores
            && own
                .language
                .as_deref()
                .is_some_and(|name| name.starts_with("cpp"))
    });
    let checker =
        checker.context("--full-points needs a checker of Polygon in C++ that calls quitp")?;
    let directory = if checker.files.contains_key("testlib.h") {
        "files/"
    } else {
        ""
    };
    let source = format!(
        "#include \"{directory}testlib.h\"\n\
         #define quitp(points, ...) quitp(double(points) / {points:?}, ##__VA_ARGS__)\n\
         #include \"files/{}\"\n",
        checker.entrypoint
    );
    let language = checker.language.as_deref().unwrap_or_default();
    let files = contents.sources("files/", &checker.files)?;
    problem["checker"] = started_by(language, "main.cpp", &source, files);
    problem["checker"]["type"] = "program".into();
    Ok(())
}

/// Beginning of the script: a function that runs a validator on the same output as the others.
const SCRIPT: &str = r#"cat > /tmp/output
validate() {
    "$@" < /tmp/output
    code=$?
    [ "$code" = 42 ] || exit "$code"
}
"#;

/// Returns a script that accepts an output if all validators do. It compiles them in each run.
fn several(validators: &[PackageProgram], contents: &mut Contents<'_>) -> anyhow::Result<Value> {
    let mut script = SCRIPT.to_owned();
    let mut files = Vec::new();
    for (n, validator) in validators.iter().enumerate() {
        let command = command(validator, &format!("validator{n}"), &mut script)?;
        script += &format!("validate {command} \"$@\"\n");
        files.extend(contents.sources(&format!("validator{n}/"), &validator.files)?);
    }
    script += "exit 42\n";
    Ok(started_by("bash", "validators.sh", &script, files))
}

/// Returns the command that starts a program in `directory`. Adds the lines that build it to `script`.
fn command(
    program: &PackageProgram,
    directory: &str,
    script: &mut String,
) -> anyhow::Result<String> {
    if program.has_scripts() {
        *script += &build(program, directory);
        return Ok(format!("{directory}/run"));
    }
    let source = format!("{directory}/{}", program.entrypoint);
    let plain = source
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"_./-".contains(&byte));
    ensure!(
        plain,
        "{}: a name has characters of the shell",
        program.path
    );
    let compiler = match program.language.as_deref().unwrap_or_default() {
        "bash" => return Ok(format!("bash {source}")),
        "python3" | "python" | "pypy" => return Ok(format!("python3 {source}")),
        "c" => "gcc",
        "cpp" => "g++ -std=gnu++20",
        "cpp17" => "g++ -std=gnu++17",
        "cpp23" => "g++ -std=gnu++23",
        other => bail!(
            "{}: a grader or one of several validators must be in Python, C, C++ or Bash, not {other}",
            program.path
        ),
    };
    *script += &format!("{compiler} -o /tmp/{directory} {source} -lm || exit 1\n");
    Ok(format!("/tmp/{directory}"))
}

/// Returns a grader that combines results as problemtools does, and calls the package's own.
pub fn grader(
    package: &Package,
    plan: &GradingPlan,
    contents: &mut Contents<'_>,
) -> anyhow::Result<Value> {
    let own = &package.settings;
    let mut settings =
        json!({ "data": plan.tree, "scoring": own.scoring, "minimizes": own.minimizes });
    let (mut script, mut files) = (String::new(), Vec::new());
    if let Some(custom) = &package.grader {
        settings["command"] = command(custom, "custom", &mut script)?.into();
        files = contents.sources("custom/", &custom.files)?;
    }
    settings["build"] = script.into();
    files.push(json!({ "name": "plan.json", "content": settings.to_string() }));
    Ok(started_by(
        "python",
        "grader.py",
        include_str!("grader.py"),
        files,
    ))
}
