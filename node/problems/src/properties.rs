//! Tests of the reader with malformed and oversized packages.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Write as _};

use quorun_fuzz::Inputs;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

use crate::{Group, Layout, Outcome, Package, TestOutcome};

/// Packages as texts. A line `@PATH` begins a file, and `@PATH>TARGET` is a link.
const EXAMPLES: [&str; 6] = [
    "@problem.yaml\nproblem_format_version: 2025-09\nname: {de: A}\ntype: scoring\nconstants: {n: 7, m: {value: 1, x: 2}}\n\
     limits: {time_limit: 1, memory: 64}\n@data/secret/a/test_group.yaml\nmax_score: {{n}}\nscore_aggregation: min\n\
     require_pass: sample\nargs: [a]\n@data/secret/a/1.in\n1\n@data/secret/a/1.ans>1.in\n@data/sample>secret/b\n\
     @data/secret/b/2.in\n2\r\n@data/secret/b/2.ans\n@data/secret/b/2.files/f\n@data/secret/b/2.yaml\nfull_feedback: true\n\
     @submissions/submissions.yaml\n'*/{a,b}.py':\n  score: [1, 7]\n  entrypoint: a\n  secret/*: {permitted: AC, message: m}\n\
     @submissions/accepted/a.py\n#!/bin/pypy\n{{m.x}}\n@include/default/h.h\n{{m}}",
    "@p/problem.yaml\nvalidation: custom score\nvalidator_flags: a b\ngrading: {objective: max}\n@p/.timelimit\n2\n\
     @p/data/testdata.yaml\non_reject: continue\ngrader_flags: min ignore_sample\nrange: 0 9\naccept_score: 3\n\
     @p/data/secret/g/1.in\n@p/data/secret/g/1.out\n@p/output_validators/v/main.cpp\n@p/output_validators/v/x.c\n\
     @p/submissions/partially_accepted/s/__init__.py\n@p/submissions/partially_accepted/s/b.py",
    "@domjudge-problem.ini\ntimelimit='1.5' ; s\n@data/secret/1.in\n@data/secret/1.ans\n@output_validator/run\n#!perl\n\
     @submissions/mixed/h.h\n@submissions/mixed/a.c\n// @EXPECTED_RESULTS@: CORRECT, TIMELIMIT",
    "@problem.yml\nproblem_format_version: draft\ntype: [submit-answer]\n@data/secret/1.in\n@data/secret/1.ans\n\
     @submissions/wrong_answer/a/1.out\n4",
    "@domjudge-problem.ini\nspecial_compare=float\n@1.in\n@1.out\n@sample/input1\n@sample/output1\n@a.py\n#@EXPECTED_RESULTS@: CORRECT",
    "@problem.xml\n<problem><judging><testset><time-limit>1</time-limit><memory-limit>1</memory-limit><test-count>1</test-count>\
     <input-path-pattern>%02d</input-path-pattern><answer-path-pattern>%d&#46;a</answer-path-pattern><tests><test group='a' points='2'/>\
     </tests><groups><group name='a' points-policy='complete-group'/></groups></testset></judging><assets><checker>\
     <source path='c.cpp'/></checker></assets></problem>\n@01\n@1.a\n@c.cpp",
];

/// Returns the archive of a package that is written like the [`EXAMPLES`].
fn archive(text: &str, method: CompressionMethod) -> zip::result::ZipResult<Vec<u8>> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default().compression_method(method);
    for file in text.trim_start_matches('@').split("\n@") {
        let (path, content) = file.split_once('\n').unwrap_or((file, ""));
        if let Some((path, target)) = path.split_once('>') {
            archive.add_symlink(path, target, options)?;
        } else {
            archive.start_file(path, options)?;
            archive.write_all(content.as_bytes())?;
        }
    }
    Ok(archive.finish()?.into_inner())
}

/// Reads an archive, and uses all parts of the package.
fn import(archive: &[u8]) -> anyhow::Result<Package> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(archive).unwrap();
    let package = Package::read(file.path())?;
    let mut outcomes = Vec::new();
    let mut groups: Vec<&Group> = package.groups.iter().collect();
    while let Some(group) = groups.pop() {
        groups.extend(&group.groups);
        for test in &group.tests {
            for file in test.files.values().chain([&test.input, &test.answer]) {
                assert!(file.path.starts_with("data/") || package.files.layout != Layout::Kattis);
                assert!(!file.path.contains("/../"));
                assert!(package.files.copy(file, &mut io::sink())? <= file.size);
            }
            assert!(test.points.is_none_or(|points| points >= 0.0));
            let (name, outcome, message) = (&test.name, Outcome::Accepted, "m");
            outcomes.push(TestOutcome {
                name,
                outcome,
                message,
            });
        }
    }
    assert!(!outcomes.is_empty());
    let scores = BTreeMap::from([(String::new(), 1.0), ("secret/a".to_owned(), 1.0)]);
    for rule in package
        .solutions
        .iter()
        .flat_map(|solution| &solution.rules)
    {
        let _ = (rule.describe(), rule.broken(&outcomes, &scores));
    }
    let solutions = package.solutions.iter().map(|solution| &solution.program);
    let programs = solutions.chain(&package.validators).map(|program| {
        assert!(program.files.contains_key(&program.entrypoint));
        &program.files
    });
    for file in programs
        .chain(package.included.values())
        .flat_map(BTreeMap::values)
    {
        package.source(file)?;
    }
    Ok(package)
}

#[test]
fn package_survives_any_input() {
    let inputs = Inputs {
        examples: EXAMPLES.map(Vec::from).into(),
        words: &[
            "\n@",
            "\n@data/secret/",
            "\n@submissions/accepted/",
            ">",
            "../",
            "/",
            "\\",
            ".files/",
            ".in.",
            ".yaml",
            "{{n}}",
            "{a,b}",
            "*",
            "unbounded",
            "1e308",
            "interactive",
            "multi-pass",
            "use_for_time_limit: ",
            "output_validator_args: ",
            "language: ",
            "required: ",
        ],
        cases: 500,
    };
    inputs.check(|input| {
        let archive = archive(&String::from_utf8_lossy(input), CompressionMethod::Stored);
        archive.is_ok_and(|archive| import(&archive).is_ok())
    });
}

#[test]
fn package_zip_survives_any_input() {
    let methods = [CompressionMethod::Deflated, CompressionMethod::Stored].repeat(3);
    let examples = EXAMPLES.iter().zip(methods);
    let inputs = Inputs {
        examples: examples
            .map(|(text, method)| archive(text, method).unwrap())
            .collect(),
        words: &[
            "PK\x01\x02",
            "PK\x03\x04",
            "PK\x05\x06",
            "PK\x06\x06",
            "PK\x06\x07",
            "../",
        ],
        cases: 500,
    };
    inputs.check(|input| import(input).is_ok());
}

/// Imports a package with one test case, these settings and these further files.
fn import_with(settings: &str, files: &str) -> anyhow::Result<Package> {
    let text = format!("@problem.yaml\n{settings}\n@data/secret/0.in\n@data/secret/0.ans{files}");
    import(&archive(&text, CompressionMethod::Stored).unwrap())
}

#[track_caller]
fn assert_rejected(settings: &str, files: &str, reason: &str) {
    let error = format!(
        "{:#}",
        import_with(settings, files).err().expect("an error")
    );
    assert!(error.contains(reason) && error.len() < 1000, "{error}");
}

/// Returns the text `count` times, with its number instead of `#`.
fn numbered(text: &str, count: usize) -> String {
    (1..=count)
        .map(|n| text.replace('#', &n.to_string()))
        .collect()
}

#[test]
fn paths_are_limited() {
    let case = |directory: String| {
        format!("\n@data/secret/{directory}1.in\n@data/secret/{directory}1.ans")
    };
    assert!(import_with("", &case("a/".repeat(62))).is_ok());
    assert_rejected("", &case("a/".repeat(63)), "more than 64 directories deep");
    assert_rejected(
        "",
        &case("a/".repeat(20_000)),
        "more than 64 directories deep",
    );
    assert_rejected("", &case("a".repeat(1024)), "more than 1024 bytes");
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(directory.path().join("a/".repeat(70))).unwrap();
    let error = Package::read(directory.path()).err().unwrap().to_string();
    assert!(error.contains("more than 64 directories deep"), "{error}");
}

#[test]
fn directories_that_link_each_other_are_rejected() {
    let files = "\n@data/a/1\n@data/b/1\n@data/a/b>../b\n@data/b/a>../a";
    assert_rejected("", files, "is a link that leads in a circle");
}

#[test]
fn linked_directory_may_have_only_links() {
    let files =
        "\n@data/sample>secret/a\n@data/secret/a/1.in>../0.in\n@data/secret/a/1.ans>../0.ans";
    let package = import_with("", files).unwrap();
    assert_eq!(package.groups[0].tests[0].name, "sample/1");
}

#[cfg(unix)]
#[test]
fn links_count_towards_size() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    std::fs::write(path("problem.yaml"), "").unwrap();
    std::fs::create_dir(path("data")).unwrap();
    let sparse = std::fs::File::create(path("data/1.in")).unwrap();
    sparse.set_len(9 << 30).unwrap();
    std::os::unix::fs::symlink("1.in", path("data/2.in")).unwrap();
    let error = Package::read(directory.path()).err().unwrap().to_string();
    assert!(error.contains("larger than 16 GiB"), "{error}");
}

#[test]
fn constants_are_limited() {
    let settings = format!("constants: {{n: {}}}", "7".repeat(10_000));
    let source = format!("\n@include/c/a.h\n{}", "{{n}}".repeat(100_000));
    assert_rejected(
        &settings,
        &source,
        "a.h is larger than 4 MiB with its constants",
    );
}

#[test]
fn repeated_settings_and_files_are_limited() {
    let reason = "take more than 256 MiB";
    let long = "x".repeat(200_000);
    let cases = numbered("\n@data/secret/#.in\n@data/secret/#.ans", 1500);
    assert_rejected(&format!("validator_flags: {long}"), &cases, reason);
    let solutions = numbered("\n@submissions/accepted/#.c", 1500);
    let rule = format!("\n@submissions/submissions.yaml\naccepted:\n  message: {long}");
    assert_rejected("", &(rule + &solutions), reason);
    let headers = numbered(&format!("\n@submissions/accepted/#{}.h", &long[..900]), 100);
    assert_rejected("", &(headers + &solutions), reason);
}

#[test]
fn patterns_are_limited() {
    let pattern = "{a,b}".repeat(60);
    for rule in [
        format!("'{pattern}': {{score: 1}}"),
        format!("a: {{'{pattern}': {{score: 1}}}}"),
    ] {
        let files = format!("\n@submissions/submissions.yaml\n{rule}");
        assert_rejected("", &files, "more than 2000 alternatives");
    }
}

#[test]
fn only_source_is_entry_point() {
    let package = import_with("", "\n@submissions/accepted/a/__init__.py").unwrap();
    assert_eq!(package.solutions[0].program.entrypoint, "__init__.py");
}
