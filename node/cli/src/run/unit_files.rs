//! Files of unit tests: their places in the project, and the marks by which they skip tests.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use quorun_languages::frameworks::inline_tests;
use quorun_text::encoding::searchable;
use quorun_text::pattern::fixed;
use quorun_text::report::is_test_file;
use regex_lite::Regex;

use super::job;

/// Ends of the names of the hidden files that a command gets. Others, such as `.env` and `.netrc`,
/// can hold secrets, which a submission could print.
const SETTINGS: [&str; 3] = [".rspec", ".yaml", ".yml"];
/// Beginnings of the names of the hidden files that configure a framework. All tests get them.
const CONFIGURATIONS: [&str; 3] = [".babelrc", ".mocharc.", ".pytest.ini"];

/// Marks that skip a test whatever the submission does, by the extensions of their sources. Each has
/// two groups, which stay.
const MARKS: [(&[&str], &str); 8] = [
    (&["c"], r"(?m)^([ \t]*)TEST_IGNORE(?:_MESSAGE)?\(.*\);(.*)$"),
    (
        &["cc", "cpp", "cxx"],
        r"()\*\s*doctest::skip\((?:true)?\)()",
    ),
    (
        &["go"],
        r"(?m)^(func .*\{\r?\n(?:\s*//.*\n)*)[ \t]*\w+\.Skip(?:f|Now)?\(.*\)(.*)$",
    ),
    (
        &["java"],
        r#"(?m)^([ \t]*)@(?:Disabled|Ignore)\b(?:\(".*"\))?([^(\n]*)$"#,
    ),
    (
        &["cjs", "js", "jsx", "mjs", "ts", "tsx"],
        r"(?m)^([ \t]*)(?:x(test|it|describe)\b|(test|it|describe)\.skip\b)",
    ),
    (
        &["py"],
        r"(?m)^([ \t]*)@(?:pytest\.mark|unittest)\.skip(?:\(.*\))?(\r?)$",
    ),
    (
        &["rb"],
        r#"(?m)^([ \t]*)skip(?:[ (]+(?:"[^"\n]*"|'[^'\n]*')\)?)?([ \t]*(?:#.*)?\r?)$"#,
    ),
    (&["rs"], r"(?m)^([ \t]*)#\[ignore\b.*\](\r?)$"),
];

/// Returns whether a path is that of a test or of its data. The word for a test must stand by itself.
pub fn is_named_as_test(path: &str) -> bool {
    static TESTS: LazyLock<Regex> = LazyLock::new(|| {
        fixed(concat!(
            r"(?i:(?:^|/)(?:(?:unit_?)?tests?|specs?|testdata|__tests__|__mocks__|__snapshots__)/)",
            r"|(?:^|[/_.\- ])(?i:(?:unit)?test(?:s|er)?|specs?)(?:[\d_.\- ][^/]*)$",
            r"|(?:^|/)[tT]est[A-Z][^/]*$|[a-zA-Z\d](?:Test|Tests|Tester|Spec)\d*\.\w+$",
        ))
    });
    TESTS.is_match(path)
}

/// Returns the files at these paths, with their names in the job's directory. `command` is the line
/// that runs them, if no framework does.
pub fn read(paths: &[PathBuf], command: Option<&str>) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let mut all = Vec::new();
    for path in paths {
        let mut files = job::beside(std::slice::from_ref(path))?;
        if path.is_dir() {
            files.extend(settings(path, &files, command.is_some())?);
        }

        let whole = std::path::absolute(path)?;
        let directory = if path.is_dir() {
            Some(&*whole)
        } else {
            whole.parent()
        };
        let directory = directory
            .and_then(Path::file_name)
            .unwrap_or_default()
            .to_string_lossy();
        let is_named = command.is_some_and(|line| names_directory(line, &directory));
        let place = if is_named && !has_directory(&files, &directory) {
            Some(&*directory)
        } else {
            place(&directory, &files)
        };
        let prefix = place.map(|name| format!("{name}/")).unwrap_or_default();
        all.extend(
            files
                .into_iter()
                .map(|(name, content)| (format!("{prefix}{name}"), content)),
        );
    }
    Ok(all)
}

/// Returns the hidden files beside the `files` of a directory, in which test tools keep their settings.
pub fn settings(
    directory: &Path,
    files: &[(String, Vec<u8>)],
    has_command: bool,
) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let mut prefixes = BTreeSet::from([""]);
    prefixes.extend(
        files
            .iter()
            .filter_map(|(name, _)| Some(&name[..=name.rfind('/')?])),
    );

    let mut settings = Vec::new();
    for prefix in prefixes {
        for entry in std::fs::read_dir(directory.join(prefix))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_setting = name.starts_with('.')
                && !name.starts_with("._")
                && SETTINGS.iter().any(|end| name.ends_with(end));
            let configures = CONFIGURATIONS.iter().any(|start| name.starts_with(start));
            if (configures || is_setting && has_command) && entry.file_type()?.is_file() {
                settings.push((format!("{prefix}{name}"), job::read(&entry.path())?));
            }
        }
    }
    settings.sort();
    Ok(settings)
}

/// Returns whether a path in a command begins with this directory.
fn names_directory(command: &str, directory: &str) -> bool {
    let mut words = command.split(|sign: char| sign.is_whitespace() || "\"'=:<;&|(".contains(sign));
    !directory.is_empty()
        && words.any(|word| {
            word.trim_start_matches("./")
                .starts_with(&format!("{directory}/"))
        })
}

fn has_directory(files: &[(String, Vec<u8>)], directory: &str) -> bool {
    files
        .iter()
        .any(|(name, _)| name.starts_with(&format!("{directory}/")))
}

/// Returns the directory in which the files of this one must be, or nothing if they belong beside the
/// program. The files at its top show that.
fn place<'a>(directory: &'a str, files: &[(String, Vec<u8>)]) -> Option<&'a str> {
    let top = || files.iter().filter(|(name, _)| !name.contains('/'));
    let has = |name: &str| top().any(|(own, _)| own == name);
    let mentions = |text: String| top().any(|(_, content)| searchable(content).contains(&text));
    let is_of_cargo =
        |name: &str| name.ends_with(".rs") && !matches!(name, "build.rs" | "lib.rs" | "main.rs");
    let is_apart =
        |name: &str, content: &[u8]| directory == "tests" || inline_tests(name, content).is_none();
    if top().any(|(name, content)| is_of_cargo(name) && is_apart(name, content))
        && !has("Cargo.toml")
    {
        return Some("tests");
    }
    let is_library = has("__init__.py") && !files.iter().any(|(name, _)| is_test_file(name));
    let names_itself = || {
        has("__init__.py")
            || [
                format!("from {directory}."),
                format!("import {directory}."),
                format!("\"{directory}/"),
                format!("'{directory}/"),
            ]
            .into_iter()
            .any(mentions)
    };
    let is_script =
        |name: &str| is_test_file(name) && !name.ends_with(".md") && !name.ends_with(".txt");
    let looks_up = top()
        .filter(|(name, _)| is_script(name))
        .any(|(_, content)| {
            let text = searchable(content);
            text.contains("\"../") || text.contains("'../")
        });
    let needs_name = looks_up || is_library || is_test_file(directory) && names_itself();
    if needs_name && !directory.is_empty() && !has_directory(files, directory) {
        Some(directory)
    } else {
        None
    }
}

/// Removes the marks by which a source skips its tests. All lines keep their numbers.
pub fn without_skips(name: &str, text: &str) -> String {
    let extension = name.rsplit('.').next().unwrap_or_default();
    match MARKS
        .iter()
        .find(|(extensions, _)| extensions.contains(&extension))
    {
        Some((_, mark)) => fixed(mark).replace_all(text, "$1$2$3").into_owned(),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_keeps_its_name_if_the_tests_need_it() {
        for (directory, name, text, expected) in [
            ("hidden", "add.rs", "", Some("tests")),
            ("test", "a.test.js", "require('../calc')", Some("test")),
            ("helpers", "__init__.py", "", Some("helpers")),
            ("tests", "__init__.py", "", Some("tests")),
            (
                "tests",
                "test_a.py",
                "open('tests/data.txt')",
                Some("tests"),
            ),
            ("tests", "calc_test.go", "package calc", None),
            ("tests", "a.test.js", "require('./calc')", None),
            ("task", "test/a.test.js", "require('../calc')", None),
            ("task", "tests/add.rs", "", None),
            (
                "task",
                "add.rs",
                "#[cfg(test)] mod t { use super::*; #[test]",
                None,
            ),
        ] {
            assert_eq!(
                place(directory, &[(name.to_owned(), text.into())]),
                expected,
                "{name}"
            );
        }
    }

    #[test]
    fn tests_are_known_by_whole_words() {
        let tests = "test_a.py a/a_test.go a.test.js a_spec.rb tests.cpp test1.c src/test/java/A.java \
                     CalcTest.java TestCalc.java testCalc.py tests/data.txt";
        for name in tests.split_whitespace() {
            assert!(is_named_as_test(name), "{name}");
        }
        for name in [
            "contest.py",
            "latest/a.py",
            "inspector.c",
            "Testament.java",
            "species.rb",
        ] {
            assert!(!is_named_as_test(name), "{name}");
        }
    }

    #[test]
    fn framework_gets_only_its_hidden_configuration() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["a.js", ".mocharc.json", ".env", ".secrets.yml"] {
            std::fs::write(directory.path().join(name), "1").unwrap();
        }
        let found = settings(directory.path(), &[], false).unwrap();
        assert_eq!(found, [(".mocharc.json".to_owned(), b"1".to_vec())]);
    }

    #[test]
    fn unconditional_skips_are_removed() {
        for (name, text, expected) in [
            ("a.c", " TEST_IGNORE(); // x", "  // x"),
            ("a.cpp", "A(\"a\" * doctest::skip())", "A(\"a\" )"),
            ("a.go", "func A() {\n\tt.Skip()\n}", "func A() {\n\n}"),
            ("a.go", "func A() {\n// a\nt.Skip()", "func A() {\n// a\n"),
            ("A.java", "@Disabled(\"a\")\n@Ignore\n", "\n\n"),
            ("a.js", "xtest(a)\n it.skip(b)", "test(a)\n it(b)"),
            ("a.py", "@unittest.skip('a')\n", "\n"),
            ("a.rb", "skip\nskip 'a'\n", "\n\n"),
            ("a.rs", "#[ignore = \"a\"]\nfn", "\nfn"),
        ] {
            assert_eq!(without_skips(name, text), expected);
        }
    }

    #[test]
    fn conditional_skips_stay() {
        for (name, text) in [
            ("a.c", " if (a) TEST_IGNORE();"),
            ("a.go", "if a {\nt.Skip()"),
            ("A.java", "@DisabledOnOs(MAC)"),
            ("a.py", "@unittest.skipIf(a)"),
            ("a.rb", "skip if a"),
        ] {
            assert_eq!(without_skips(name, text), text);
        }
    }
}
