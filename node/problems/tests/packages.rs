//! Reads the problems of `tests/problems`, and packages as people have them on their disks.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use quorun_problems::{Aggregation, Group, Package, Test};
use tempfile::TempDir;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

fn problems() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/problems")
}

fn read(name: &str) -> Package {
    let package = Package::read(&problems().join(name)).unwrap();
    assert_eq!(package.warnings, [""; 0], "{name}");
    assert_eq!(package.files.name, name);
    package
}

fn tests(group: &Group) -> Vec<&Test> {
    let inner = group.groups.iter().flat_map(tests);
    group.tests.iter().chain(inner).collect()
}

fn all_tests(package: &Package) -> Vec<&Test> {
    package.groups.iter().flat_map(tests).collect()
}

/// Describes each solution by its path, language, entry point and rules.
fn solutions(package: &Package) -> Vec<String> {
    let solutions = package.solutions.iter().map(|solution| {
        let program = &solution.program;
        let rules: Vec<String> = solution.rules.iter().map(|rule| rule.describe()).collect();
        let path = program.path.trim_start_matches("submissions/");
        let language = program.language.as_deref().unwrap_or("-");
        format!(
            "{path} {language} {}: {}",
            program.entrypoint,
            rules.join("; ")
        )
    });
    solutions.collect()
}

#[test]
fn pass_fail_package_is_read() {
    let package = read("sum");
    assert!(!package.settings.is_legacy && !package.settings.scoring);
    assert_eq!(package.settings.title.as_deref(), Some("Sum of numbers"));
    assert_eq!(
        (
            package.settings.timing.limit_s,
            package.settings.timing.resolution_s
        ),
        (None, 0.5)
    );
    let names: Vec<&str> = all_tests(&package)
        .iter()
        .map(|test| test.name.as_str())
        .collect();
    let expected = [
        "sample/1",
        "secret/1-none",
        "secret/2-negative",
        "secret/3-long/large",
    ];
    assert_eq!(names, expected);
    assert!(package.groups[0].tests[0].is_public && !package.groups[1].tests[0].is_public);
    assert_eq!(
        solutions(&package),
        [
            "accepted/sum.cpp cpp sum.cpp: AC",
            "accepted/sum.py python3 sum.py: AC",
            "accepted/folder java Main.java: AC",
            "run_time_error/empty.py python3 empty.py: RTE",
            "time_limit_exceeded/count.py python3 count.py: TLE",
            "wrong_answer/int.c c int.c: WA",
        ]
    );
}

#[test]
fn groups_have_scores_and_conditions() {
    let package = read("subtasks");
    let secret = &package.groups[1];
    assert_eq!(
        (secret.aggregation, secret.max_score),
        (Aggregation::Sum, Some(100.0))
    );
    let own = |group: &Group| {
        let points: Vec<f64> = group.tests.iter().filter_map(|test| test.points).collect();
        (
            group.aggregation,
            group.max_score,
            group.require_pass.join(" "),
            points,
        )
    };
    let groups: Vec<_> = secret.groups.iter().map(own).collect();
    let first = (
        Aggregation::PassFail,
        Some(30.0),
        "sample".to_owned(),
        vec![30.0; 2],
    );
    let second = (Aggregation::Min, Some(50.0), String::new(), vec![50.0; 2]);
    let third = (
        Aggregation::Sum,
        Some(20.0),
        "sample secret/1-positive".to_owned(),
        vec![10.0; 2],
    );
    assert_eq!(groups, [first, second, third]);
    assert_eq!(own(&package.groups[0]).3, [0.0], "samples do not count");
    assert_eq!(
        solutions(&package)[1],
        "rejected/positive.py python3 positive.py: RTE or TLE or WA; AC or WA, score 50; \
         AC in secret/1-positive; WA in secret/2-*"
    );
}

#[test]
fn validators_are_found_in_all_forms() {
    let validators = |name: &str| {
        let package = read(name);
        let own = package.validators.iter().map(|program| {
            let language = program.language.as_deref().unwrap_or("-");
            format!(
                "{} {language} {} {}",
                program.path,
                program.entrypoint,
                program.files.len()
            )
        });
        own.collect::<Vec<_>>()
    };
    assert_eq!(validators("sum"), [""; 0]);
    assert_eq!(validators("guess"), ["output_validator cpp validate.cpp 2"]);
    assert_eq!(
        validators("relay"),
        ["output_validator python3 validate.py 1"]
    );
    assert_eq!(
        validators("anagram"),
        [
            "output_validators/other.py python3 other.py 1",
            "output_validators/letters cpp validate.cc 2"
        ]
    );
    let types = |name| {
        let settings = read(name).settings;
        (
            settings.interactive,
            settings.passes,
            settings.submit_answer,
        )
    };
    assert_eq!(types("guess"), (true, None, false));
    assert_eq!(types("relay"), (false, Some(2), false));
    assert_eq!(types("sticks"), (true, None, false));
    assert_eq!(types("queens"), (false, None, true));
    assert_eq!(
        solutions(&read("queens")),
        [
            "accepted/other - four.out: AC",
            "wrong_answer/one - four.out: WA"
        ]
    );
}

#[test]
fn arguments_and_files_belong_to_cases() {
    let args = |name: &str| {
        let package = read(name);
        let tests = all_tests(&package);
        let args = tests.iter().map(|test| test.validator_args.join(" "));
        args.collect::<Vec<_>>()
    };
    assert_eq!(args("split"), ["", "", "odd"]);
    assert_eq!(
        args("circle"),
        ["float_tolerance 1e-6", "float_tolerance 1e-6"]
    );
    assert_eq!(args("anagram"), ["case_matters"; 3]);

    let package = read("lookup");
    let test = &package.groups[0].tests[0];
    assert_eq!(
        (test.args.join(" "), test.files["words.txt"].size),
        ("2".to_owned(), 14)
    );
    assert_eq!(
        package.included.keys().collect::<Vec<_>>(),
        ["cpp", "python3"]
    );
    let table = package
        .source(&package.included["python3"]["table.py"])
        .unwrap()
        .unwrap();
    assert!(table.contains("words.txt"), "{table}");
}

#[test]
fn older_forms_are_read() {
    let stairs = read("stairs");
    assert!(stairs.settings.is_legacy && stairs.settings.scoring);
    assert_eq!(stairs.settings.timing.accepted_factor, 10.0);
    let [sample, secret] = &stairs.groups[..] else {
        panic!("{:?}", stairs.groups)
    };
    assert_eq!((sample.tests[0].points, secret.stops), (Some(0.0), false));
    let own = |group: &Group| {
        (
            group.aggregation,
            group.max_score,
            group.tests[0].points,
            group.stops,
        )
    };
    let groups: Vec<_> = secret.groups.iter().map(own).collect();
    let expected = [(Some(40.0), 40.0), (Some(60.0), 60.0)];
    assert_eq!(
        groups,
        expected.map(|(max, points)| (Aggregation::Min, max, Some(points), true))
    );
    assert_eq!(
        solutions(&stairs)[1..],
        [
            "partially_accepted/recursion.py python3 recursion.py: score 0 to 99.999",
            "wrong_answer/same.pm perl same.pm: WA",
        ]
    );

    let (anagram, sticks) = (read("anagram"), read("sticks"));
    assert_eq!(anagram.settings.timing.limit_s, Some(1.5));
    assert_eq!(sticks.settings.timing.limit_s, Some(2.0));
    assert_eq!(sticks.settings.limits.memory_mb, Some(512));
    assert_eq!(
        solutions(&anagram)[1],
        "mixed/lower.py python3 lower.py: WA or RTE"
    );
}

/// A package that tests change. Its names are paths.
#[derive(Clone)]
struct Draft(BTreeMap<String, Vec<u8>>);

impl Draft {
    /// Returns a small package that is valid.
    fn new() -> Self {
        let mut draft = Self(BTreeMap::new());
        draft.put("problem.yaml", "name: Draft\n");
        draft.put("data/secret/1.in", "1\n");
        draft.put("data/secret/1.ans", "1\n");
        draft.put("submissions/accepted/a.py", "print(input())\n");
        draft
    }

    fn put(&mut self, name: &str, text: impl AsRef<[u8]>) -> &mut Self {
        self.0.insert(name.to_owned(), text.as_ref().to_vec());
        self
    }

    fn without(mut self, name: &str) -> Self {
        self.0.remove(name).unwrap();
        self
    }

    fn with(mut self, name: &str, text: impl AsRef<[u8]>) -> Self {
        self.put(name, text);
        self
    }

    fn folder(&self) -> TempDir {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in &self.0 {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        folder
    }

    /// Writes an archive, with `prefix` before each name.
    fn archive(&self, prefix: &str) -> (TempDir, PathBuf) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("draft.zip");
        let mut archive = ZipWriter::new(File::create(&path).unwrap());
        for (name, text) in &self.0 {
            let options = SimpleFileOptions::default();
            archive
                .start_file(format!("{prefix}{name}"), options)
                .unwrap();
            archive.write_all(text).unwrap();
        }
        archive.finish().unwrap();
        (folder, path)
    }

    fn read(&self) -> Package {
        Package::read(self.folder().path()).unwrap()
    }

    /// Returns the error about the package, which is the same for a folder and an archive.
    fn error(&self) -> String {
        let folder = self.folder();
        let (_own, archive) = self.archive("");
        let errors = [folder.path(), &archive].map(|path| {
            let error = Package::read(path).err().map(|error| format!("{error:#}"));
            error.unwrap().replace(&format!("{}: ", path.display()), "")
        });
        assert_eq!(errors[0], errors[1]);
        errors[0].clone()
    }
}

#[test]
fn archives_have_any_top_folder() {
    let mut draft = Draft::new();
    draft
        .put("__MACOSX/._problem.yaml", "\0")
        .put(".DS_Store", "\0")
        .put("data/secret/.1.in.swp", "x");
    draft
        .put("data/secret/1.in~", "old")
        .put("submissions/accepted/a.py.bak", "old")
        .put("data/secret/Thumbs.db", "");
    for (prefix, name) in [
        ("", "draft"),
        ("sum/", "sum"),
        ("my export (2)/sum/", "sum"),
        ("sum\\", "sum"),
        ("./", "draft"),
    ] {
        let (_folder, path) = draft.archive(prefix);
        let package = Package::read(&path).unwrap();
        assert_eq!(
            (package.files.name.as_str(), package.warnings.len()),
            (name, 0),
            "{prefix}"
        );
        assert_eq!((all_tests(&package).len(), package.solutions.len()), (1, 1));
        let mut input = Vec::new();
        package
            .files
            .copy(&package.groups[0].tests[0].input, &mut input)
            .unwrap();
        assert_eq!(input, b"1\n");
    }
}

#[test]
fn text_is_read_as_windows_saves_it() {
    let draft = Draft::new()
        .with(
            "problem.yaml",
            "\u{feff}Name: Draft\r\nLIMITS:\r\n  Time-Limit: 3\r\n",
        )
        .with("data/secret/1.in", "\u{feff}1\r\n2\r\n")
        .with("data/secret/2.in", b"\x00\r\n")
        .with("data/secret/2.ans", "");
    let folder = draft.folder();
    let package = Package::read(folder.path()).unwrap();
    assert_eq!(package.warnings, [""; 0]);
    assert_eq!(package.settings.timing.limit_s, Some(3.0));
    let content = |test: usize| {
        let mut content = Vec::new();
        let input = &package.groups[0].tests[test].input;
        let length = package.files.copy(input, &mut content).unwrap();
        assert_eq!(length, content.len() as u64);
        content
    };
    assert_eq!(
        (content(0), content(1)),
        (b"1\n2\n".to_vec(), b"\x00\r\n".to_vec())
    );
}

#[test]
fn unknown_parts_are_warnings() {
    let package = Draft::new()
        .with(
            "problem.yaml",
            "name: Draft\nour_id: 7\nlimits: {speed: 1}\n",
        )
        .with("data/secret/1 copy.in", "1")
        .with("submissions/accepted/notes.txt", "")
        .with("submissions/maybe/b.py", "print(1)")
        .with("generators/naïve.py", "")
        .with("data/secret/2.interaction", "")
        .read();
    let names = "names have only letters, digits, dots, hyphens and underscores";
    assert_eq!(
        package.warnings,
        [
            format!("data/secret/1 copy.in is skipped: {names}"),
            "problem.yaml, line 3: unknown key limits.speed".to_owned(),
            "problem.yaml, line 2: unknown key our_id".to_owned(),
            "submissions/maybe/b.py is skipped: its folder stands for no verdict".to_owned(),
        ]
    );
}

#[test]
fn errors_name_the_file() {
    let new = Draft::new;
    for (draft, expected) in [
        (
            new().without("problem.yaml"),
            "no problem.yaml, so this is not a problem package",
        ),
        (
            new().without("data/secret/1.ans"),
            "data/secret/1.in has no answer: data/secret/1.ans is missing",
        ),
        (
            new().without("data/secret/1.in"),
            "data/secret/1.ans has no input: data/secret/1.in is missing",
        ),
        (
            new()
                .without("data/secret/1.in")
                .without("data/secret/1.ans"),
            "no test cases: data/secret has no files that end with .in",
        ),
        (
            new().with("data/secret/2.files/a", ""),
            "data/secret/2.files belongs to no test case: 2.in is missing",
        ),
        (
            new().with("problem.yaml", "problem_format_version: 2031-01"),
            "problem.yaml: problem_format_version 2031-01 is unknown; known are 2025-09, legacy and legacy-icpc",
        ),
        (
            new().with("problem.yaml", "limits: 7"),
            "problem.yaml, line 1: limits must have keys, and is \"7\"",
        ),
        (
            new().with("problem.yaml", "validation: custom"),
            "the problem needs a validator of its own: output_validator has none",
        ),
        (
            new().with(".timelimit", "soon"),
            ".timelimit: the time limit must be a number of seconds, not \"soon\"",
        ),
        (
            new().with("data/secret/testdata.yaml", "grading: custom"),
            "data/secret/testdata.yaml: grading custom is not supported: the package has a grader of its own",
        ),
        (
            new()
                .with("submissions/accepted/b/a.py", "")
                .with("submissions/accepted/b/a.cpp", ""),
            "submissions/accepted/b has sources in cpp and python3",
        ),
        (
            new().with("submissions/accepted/a.py", b"\xe9\xe8 = 1"),
            "submissions/accepted/a.py is not UTF-8: byte 0 is wrong, and it looks like windows-1252; save it as UTF-8",
        ),
    ] {
        assert_eq!(draft.error(), expected);
    }
    let two = new()
        .without("problem.yaml")
        .with("a/problem.yaml", "")
        .with("b/problem.yaml", "");
    assert_eq!(
        two.error(),
        "several problems, such as a/ and b/; name one of them"
    );
    let scoring = "problem_format_version: 2025-09\ntype: scoring\n";
    let group = |text| {
        new()
            .with("problem.yaml", scoring)
            .without("data/secret/1.in")
            .without("data/secret/1.ans")
            .with("data/secret/a/1.in", "")
            .with("data/secret/a/1.ans", "")
            .with("data/secret/a/test_group.yaml", text)
            .error()
    };
    assert_eq!(
        group(""),
        "data/secret/a/test_group.yaml: a group that passes or fails needs a max_score"
    );
    assert_eq!(
        group("score_aggregation: min"),
        "data/secret/a/test_group.yaml: max_score is missing, and data/secret has one"
    );
    assert_eq!(
        group("max_score: 5\nrequire_pass: secret/b"),
        "data/secret/a/test_group.yaml: require_pass: no group secret/b is before this one"
    );
}

#[test]
fn links_stay_in_the_package() {
    let folder = Draft::new()
        .with("generators/2.in", "2\n")
        .with("data/sample/1.in", "3\n")
        .folder();
    let secret = folder.path().join("data/secret");
    let link =
        |name: &str, target: &str| std::os::unix::fs::symlink(target, secret.join(name)).unwrap();
    link("2.in", "../../generators/2.in");
    link("2.ans", "2.in");
    fs::remove_dir_all(folder.path().join("data/sample")).unwrap();
    std::os::unix::fs::symlink("secret", folder.path().join("data/sample")).unwrap();
    let package = Package::read(folder.path()).unwrap();
    let mut content = Vec::new();
    package
        .files
        .copy(&package.groups[1].tests[1].answer, &mut content)
        .unwrap();
    assert_eq!((content, all_tests(&package).len()), (b"2\n".to_vec(), 4));

    let error = || Package::read(folder.path()).err().unwrap().to_string();
    for (target, expected) in [
        (
            "/etc/passwd",
            "data/secret/3.in is a link to /etc/passwd, outside the package",
        ),
        (
            "../../../other",
            "data/secret/3.in is a link to ../../../other, outside the package",
        ),
        (
            "nothing",
            "data/secret/3.in is a link to data/secret/nothing, which is not in the package",
        ),
        ("3.in", "data/secret/3.in is a link that leads in a circle"),
    ] {
        link("3.in", target);
        assert_eq!(error(), expected);
        fs::remove_file(secret.join("3.in")).unwrap();
    }
}

#[test]
fn archives_cannot_mislead() {
    let draft = Draft::new();
    let read = |name: &str, linked: Option<&str>| {
        let (_folder, path) = draft.archive("");
        let file = File::options().read(true).write(true).open(&path).unwrap();
        let mut archive = ZipWriter::new_append(file).unwrap();
        let options = SimpleFileOptions::default();
        match linked {
            Some(target) => archive.add_symlink(name, target, options).unwrap(),
            None => {
                archive.start_file(name, options).unwrap();
                archive.write_all(b"1").unwrap();
            }
        }
        archive.finish().unwrap();
        let read = Package::read(&path).map(|package| all_tests(&package).len());
        read.map_err(|error| format!("{error:#}").replace(&path.display().to_string(), "draft.zip"))
    };
    assert_eq!(
        read("../other.in", None).unwrap_err(),
        "draft.zip: \"../other.in\" leaves the archive"
    );
    assert_eq!(
        read("/etc/other", None).unwrap_err(),
        "draft.zip: \"/etc/other\" leaves the archive"
    );
    let twice = read("data\\secret\\1.in", None).unwrap_err();
    assert_eq!(
        twice,
        "draft.zip: two files of the archive have the name data/secret/1.in"
    );
    let linked = read("data/secret/2.in", Some("../../../../etc/passwd")).unwrap_err();
    assert_eq!(
        linked,
        "data/secret/2.in is a link to ../../../../etc/passwd, outside the package"
    );
    assert_eq!(read("data/sample", Some("secret")), Ok(2));

    let folder = tempfile::tempdir().unwrap();
    let text = folder.path().join("a.zip");
    fs::write(&text, "not an archive").unwrap();
    let error = format!("{:#}", Package::read(&text).err().unwrap());
    assert!(
        error.contains("neither a folder nor a ZIP archive"),
        "{error}"
    );
    assert!(Package::read(&folder.path().join("b.zip")).is_err());
}

/// An archive whose directory states sizes that differ from the content.
#[test]
fn false_sizes_are_noticed() {
    let draft = Draft::new().with("data/secret/1.in", "0".repeat(100_000));
    let (_folder, path) = draft.archive("");
    let stated = |size: u32| {
        let mut bytes = fs::read(&path).unwrap();
        let name = b"data/secret/1.in";
        // The directory at the end of the archive has the size 22 bytes before each name.
        let place = bytes
            .windows(name.len())
            .rposition(|window| window == name)
            .unwrap();
        bytes[place - 22..place - 18].copy_from_slice(&size.to_le_bytes());
        let changed = path.with_file_name("changed.zip");
        fs::write(&changed, bytes).unwrap();
        let package = Package::read(&changed)?;
        package
            .files
            .copy(&package.groups[0].tests[0].input, &mut std::io::sink())
    };
    assert_eq!(stated(100_000).unwrap(), 100_000);
    for size in [10, 200_000] {
        assert!(stated(size).is_err());
    }
    let huge = stated(u32::MAX - 1).unwrap_err();
    assert!(format!("{huge:#}").contains("data/secret/1.in"), "{huge:#}");
}
