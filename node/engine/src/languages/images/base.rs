//! Decides which programs the base image may run while the standard image is missing.
//!
//! A result must not depend on what the base image lacks, and the runs of a session cannot be
//! repeated. So the decision precedes the run: a program fits only if its text names nothing but
//! modules and commands that both images have, and no way to reach others. A doubt only makes the
//! program wait.

use quorun_model::action::{Action, Input, Mode, Program, RunSpec};
use quorun_model::{Checker, Content, JobSpec, Language};

/// Modules of Python's standard library that use no other programs, packages or data of the image.
const MODULES: &str = "__future__ abc argparse array ast asyncio base64 binascii bisect calendar \
    cmath codecs collections concurrent contextlib copy csv dataclasses datetime decimal difflib \
    enum errno fnmatch fractions functools gc glob graphlib gzip hashlib heapq hmac html io \
    ipaddress itertools json keyword logging math multiprocessing numbers operator os pathlib \
    platform pprint queue random re resource secrets select signal socket statistics string struct \
    sys tempfile textwrap threading time timeit traceback types typing unicodedata uuid warnings \
    weakref zlib";

/// Names through which Python reaches further.
const ESCAPES: &str = "__import__ eval exec get_ipython system popen posix_spawn posix_spawnp \
    execl execle execlp execlpe execv execve execvp execvpe spawnl spawnle spawnlp spawnlpe spawnv \
    spawnve spawnvp spawnvpe subprocess create_subprocess_exec create_subprocess_shell \
    subprocess_exec subprocess_shell tzset";

/// Commands of Bash and of Debian's essential packages that start no other command.
const COMMANDS: &str = ": [ [[ base64 basename break cat cd chmod comm continue cp cut date declare \
    dirname echo exit export expr false for grep head id ln local ls md5sum mkdir mktemp mv nl \
    nproc paste printf pwd read readonly return rm rmdir sed seq set sha256sum shift sleep sort \
    stat tac tail tee test touch tr true uname uniq unset wait wc whoami";

/// Words of Bash after which a command begins.
const KEYWORDS: &str = "! { } do done elif else fi if then time until while";

/// Directories whose contents differ between the images.
const DIRECTORIES: [&str; 7] = ["/usr", "/etc", "/opt", "/bin", "/sbin", "/lib", "/var"];

fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

/// Returns whether the base image has a language.
#[must_use]
pub fn has_language(language: &Language) -> bool {
    matches!(&*language.name, "python" | "bash") && language.compile.is_none()
}

/// Returns whether the base image may run a job, or a run of a session.
pub(crate) fn fits(spec: &JobSpec, language: &Language) -> bool {
    let text = |name: &str| match &spec.files.iter().find(|file| file.name == name)?.content {
        Content::Inline(bytes) => std::str::from_utf8(bytes).ok(),
        Content::Stored(_) => None,
    };
    if !has_language(language) {
        return false;
    }
    if spec.session.is_some() {
        return spec.run.as_deref().is_some_and(run_fits);
    }
    let has_helpers = spec.grader.is_some()
        || spec.solution.is_some()
        || spec.checker.program().is_some()
        || matches!(spec.checker, Checker::Calls(_) | Checker::UnitTests(_));
    let [interpreter, options @ .., source] = &language.run[..] else {
        return false;
    };
    let is_harmless = |option: &String| has("-u -B -E -Bu -BE", option);
    if has_helpers
        || !options.iter().all(is_harmless)
        || (source != "{source}" && *source != spec.entrypoint)
    {
        return false;
    }
    let names = spec.files.iter().map(|file| &*file.name);
    let modules: Vec<&str> = names.filter_map(|name| name.strip_suffix(".py")).collect();
    let is_plain = |name: &str| text(name).is_some_and(|text| python_fits(text, &modules));
    match &**interpreter {
        "python3" => {
            is_plain(&spec.entrypoint) && modules.iter().all(|name| is_plain(&format!("{name}.py")))
        }
        "bash" => text(&spec.entrypoint).is_some_and(bash_fits),
        _ => false,
    }
}

fn run_fits(run: &RunSpec) -> bool {
    let fits = |content: &Content, check: fn(&str) -> bool| {
        content
            .inline()
            .is_some_and(|bytes| std::str::from_utf8(bytes).is_ok_and(check))
    };
    match &run.action {
        Action::Files | Action::Wake | Action::Reset(_) => true,
        Action::Code(code) => match code.context.language.as_deref() {
            Some("python") => fits(&code.source, |code| python_fits(code, &[])),
            Some("bash") => fits(&code.source, bash_fits),
            _ => false,
        },
        // A run that may never end would keep its session from moving to the standard image.
        Action::Command(command) => {
            command.mode == Mode::Foreground
                && command.input == Input::Closed
                && matches!(&command.program, Program::Shell(line) if fits(line, bash_fits))
        }
    }
}

/// Returns the lines of a program that are not comments.
fn lines(source: &str) -> impl Iterator<Item = &str> {
    let lines = source.split(['\n', '\r']).map(str::trim);
    lines.filter(|line| !line.starts_with('#'))
}

fn names_directory(line: &str) -> bool {
    DIRECTORIES.iter().any(|directory| line.contains(directory))
}

fn is_in_name(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Checks a program in Python that can also import the modules `own`.
fn python_fits(source: &str, own: &[&str]) -> bool {
    let is_known = |module: &str| {
        let root = module.trim().split(['.', ' ']).next().unwrap_or_default();
        has(MODULES, root) || own.contains(&root)
    };
    let statement_fits = |statement: &str| {
        let words = || statement.split(|letter| !is_in_name(letter));
        if words().any(|word| has(ESCAPES, word)) {
            return false;
        }
        let code = statement.split('#').next().unwrap_or_default();
        match code.trim().split_once(' ') {
            _ if words().all(|word| word != "import") => true,
            Some(("import", modules)) => modules.split(',').all(is_known),
            Some(("from", module)) => is_known(module),
            _ => false,
        }
    };
    lines(source).all(|line| {
        // A cell of a session can have shell commands and magics.
        let is_magic = line.starts_with(['!', '%'])
            || ["=!", "= !", "=%", "= %"].iter().any(|m| line.contains(m));
        !is_magic && !names_directory(line) && line.split([';', ':']).all(statement_fits)
    })
}

/// Checks a program in Bash. Quotes are not parsed, so text in them can only add doubts.
fn bash_fits(source: &str) -> bool {
    let command_fits = |command: &str| {
        let is_assignment = |word: &str| {
            let name = word.split_once('=').map(|(name, _)| name);
            name.is_some_and(|name| name.chars().all(is_in_name))
        };
        let words = command.split_whitespace();
        words
            .map(|word| word.trim_matches(['"', '\'']))
            .find(|word| !word.is_empty() && !has(KEYWORDS, word) && !is_assignment(word))
            .is_none_or(|word| has(COMMANDS, word))
    };
    lines(source).all(|line| {
        let line = without_arithmetic(line).replace(">&", ">");
        let mut commands = line.split([';', '|', '&', '(', ')', '`']);
        !names_directory(&line) && commands.all(command_fits)
    })
}

/// Replaces each `$((…))` that contains no command with a number.
fn without_arithmetic(line: &str) -> String {
    let mut parts = line.split("$((");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |kept, part| match part.split_once("))") {
        Some((inner, rest)) if !inner.contains(['(', ')', '`']) => kept + "0" + rest,
        _ => kept + "$((" + part,
    })
}

#[cfg(test)]
mod tests {
    use quorun_model::SourceFile;

    use super::*;

    #[test]
    fn python_fits_without_other_packages_and_programs() {
        for source in [
            "print(sum(range(10)))",
            "1/0",
            "#!/usr/bin/python3\nimport os.path, sys as s  # a, b\nfrom math import (\n  pi)",
            "import time; time.sleep(4); print(3 != 4, '%d' % 2)",
        ] {
            assert!(python_fits(source, &[]), "{source}");
        }
        for source in [
            "import numpy",
            "import os, numpy as np",
            "import os, \\\n numpy",
            "try: import numpy\nexcept ImportError: pass",
            "from\tscipy import stats",
            "from . import a",
            "import subprocess",
            "import os\nos.system('gcc')",
            "__import__('numpy')",
            "print('#'); import numpy",
            "open('/usr/share/dict/words')",
            "!pip list",
            "files = !jq",
        ] {
            assert!(!python_fits(source, &[]), "{source}");
        }
    }

    #[test]
    fn bash_fits_with_known_commands() {
        for source in [
            "#!/bin/bash\necho hello >&2; exit 3",
            "read a b\necho $((a + b)) \"$(date)\" | wc -c",
            "for i in 1 2; do x=$i; echo ${x}; done",
        ] {
            assert!(bash_fits(source), "{source}");
        }
        for source in [
            "jq .",
            "echo 1 | jq . 2>/dev/null || true",
            "echo \"$(gcc --version)\"",
            "echo `gcc`",
            "echo $(( $(jq .) + 1 ))",
            "if X=1 gcc; then :; fi",
            "x=$(date) jq",
            "c=jq; $c",
            "command -v gcc",
            "ls /usr/include",
        ] {
            assert!(!bash_fits(source), "{source}");
        }
    }

    #[test]
    fn all_modules_and_the_command_of_a_job_count() {
        let mut python = crate::languages::tests::plain("python");
        python.run = vec!["python3".into(), "{source}".into()];
        let job = |helper: &'static str| JobSpec {
            files: Vec::from([("main.py", "import helper"), ("helper.py", helper)].map(
                |(name, text)| SourceFile {
                    name: name.to_owned(),
                    content: Content::Inline(text.into()),
                    executable: false,
                },
            )),
            entrypoint: "main.py".to_owned(),
            ..JobSpec::default()
        };
        assert!(fits(&job("import math"), &python));
        assert!(!fits(&job("import numpy"), &python));
        let tested = JobSpec {
            checker: Checker::UnitTests(Box::default()),
            ..job("")
        };
        assert!(!fits(&tested, &python));
        python.run.insert(1, "-mpytest".into());
        assert!(!fits(&job(""), &python));
    }
}
