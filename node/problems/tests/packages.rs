//! Reads the problems of `tests/problems`, and packages as people have them on their disks.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use quorun_problems::{Aggregation, Group, Package, ReadOptions, Scoring, Test};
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

fn all_tests(package: &Package) -> Vec<&Test> {
    package.tests().collect()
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
fn statement_gets_the_constants() {
    let (_, text) = read("sum").statement(&mut Vec::new()).unwrap();
    assert_eq!(text, "Print the sum of at most 1000 numbers.\n");
}

#[test]
fn templates_among_the_attachments_are_starter_files() {
    let draft = Draft::new()
        .with("attachments/template/c/sum.c", "int sum;")
        .with("attachments/testing_tool.py", "");
    let directory = draft.directory();
    let starter = Package::read(directory.path())
        .unwrap()
        .starter(&mut Vec::new());
    assert_eq!(
        Vec::from_iter(starter),
        [("sum.c".to_owned(), "int sum;".to_owned())]
    );
}

#[test]
fn flags_of_the_validator_have_two_names() {
    for key in ["validator_flags", "output_validator_flags"] {
        let package = Draft::new()
            .with("problem.yaml", format!("{key}: float_tolerance 1e-6"))
            .read();
        assert_eq!(package.warnings, [""; 0]);
        assert_eq!(
            all_tests(&package)[0].validator_args,
            ["float_tolerance", "1e-6"]
        );
    }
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

    /// Returns a package of empty files.
    fn of(names: &str) -> Self {
        Self(
            names
                .split(' ')
                .map(|name| (name.to_owned(), Vec::new()))
                .collect(),
        )
    }

    /// Adds a group with its settings and two cases.
    fn group(mut self, name: &str, settings: &str) -> Self {
        for file in ["1.in", "1.ans", "2.in", "2.ans"] {
            self.put(&format!("data/{name}/{file}"), "");
        }
        self.with(&format!("data/{name}/testdata.yaml"), settings)
    }

    fn without(mut self, name: &str) -> Self {
        self.0.remove(name).unwrap();
        self
    }

    fn with(mut self, name: &str, text: impl AsRef<[u8]>) -> Self {
        self.put(name, text);
        self
    }

    fn directory(&self) -> TempDir {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in &self.0 {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        directory
    }

    /// Writes an archive, with `prefix` before each name.
    fn archive(&self, prefix: &str) -> (TempDir, PathBuf) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("draft.zip");
        let mut archive = ZipWriter::new(File::create(&path).unwrap());
        for (name, text) in &self.0 {
            let options = SimpleFileOptions::default();
            archive
                .start_file(format!("{prefix}{name}"), options)
                .unwrap();
            archive.write_all(text).unwrap();
        }
        archive.finish().unwrap();
        (directory, path)
    }

    fn read(&self) -> Package {
        Package::read(self.directory().path()).unwrap()
    }

    /// Returns the error about the package, which is the same for a directory and an archive.
    fn error(&self) -> String {
        let directory = self.directory();
        let (_own, archive) = self.archive("");
        let errors = [directory.path(), &archive].map(|path| {
            let error = Package::read(path).err().map(|error| format!("{error:#}"));
            error.unwrap().replace(&format!("{}: ", path.display()), "")
        });
        assert_eq!(errors[0], errors[1]);
        errors[0].clone()
    }
}

#[test]
fn archives_have_any_top_directory() {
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
        let (_directory, path) = draft.archive(prefix);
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
    let directory = draft.directory();
    let package = Package::read(directory.path()).unwrap();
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
        .with("submissions/accepted/b/a.py", "")
        .with("submissions/accepted/b/a.cpp", "")
        .with("data/extra/1.in", "")
        .with("data/secret/empty/testdata.yaml", "")
        .with("generators/naïve.py", "")
        .with("data/secret/2.interaction", "")
        .read();
    let names = "names have only letters, digits, dots, hyphens and underscores";
    assert_eq!(
        package.warnings,
        [
            "problem.yaml, line 3: unknown key limits.speed".to_owned(),
            "problem.yaml, line 2: unknown key our_id".to_owned(),
            "submissions/accepted/notes.txt is skipped: no file has a known language".to_owned(),
            "a program is skipped: submissions/accepted/b has sources in cpp and python3"
                .to_owned(),
            "submissions/maybe/b.py is skipped: its directory stands for no verdict".to_owned(),
            format!("data/secret/1 copy.in is skipped: {names}"),
        ]
    );
    assert_eq!(package.gaps, ["data/secret/empty has no cases"]);
    assert_eq!(
        Vec::from_iter(&package.unused),
        ["data/extra", "generators"]
    );
}

#[test]
fn errors_name_the_file() {
    let new = Draft::new;
    for (draft, expected) in [
        (
            new().without("problem.yaml"),
            "the package has data/secret, but no problem.yaml; --plain imports its inputs and answers without limits, checker and points",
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
            "problem.yaml, line 1: problem_format_version 2031-01 is unknown; known are 2025-09, legacy and legacy-icpc",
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
            "data/secret has grading: custom, so graders must have one program, not 0",
        ),
        (
            new()
                .with("output_validators/b/a.py", "")
                .with("output_validators/b/a.cpp", ""),
            "output_validators/b has sources in cpp and python3",
        ),
        (
            new().with("problem.yaml", b"\xe9\xe8 = 1"),
            "problem.yaml is not UTF-8: byte 0 is wrong; save it as UTF-8, or name its encoding, as in --encoding windows-1252",
        ),
        (
            new().with("domjudge-problem.ini", "\nspecial_compare='any'"),
            "domjudge-problem.ini, line 2: special_compare any is a program on the jury's DOMjudge server; put its source into output_validators/any",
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
        "data/secret/a: a group that passes or fails needs a max_score"
    );
    assert_eq!(
        group("score_aggregation: min"),
        "data/secret/a: max_score is missing, and data/secret has one"
    );
    assert_eq!(
        group("max_score: 5\nrequire_pass: secret/b"),
        "data/secret/a: require_pass: no group secret/b is before this one"
    );
}

#[test]
fn links_stay_in_the_package() {
    let directory = Draft::new()
        .with("generators/2.in", "2\n")
        .with("data/sample/1.in", "3\n")
        .directory();
    let secret = directory.path().join("data/secret");
    let link =
        |name: &str, target: &str| std::os::unix::fs::symlink(target, secret.join(name)).unwrap();
    link("2.in", "../../generators/2.in");
    link("2.ans", "2.in");
    fs::remove_dir_all(directory.path().join("data/sample")).unwrap();
    std::os::unix::fs::symlink("secret", directory.path().join("data/sample")).unwrap();
    let package = Package::read(directory.path()).unwrap();
    let mut content = Vec::new();
    package
        .files
        .copy(&package.groups[1].tests[1].answer, &mut content)
        .unwrap();
    assert_eq!((content, all_tests(&package).len()), (b"2\n".to_vec(), 4));

    let error = || Package::read(directory.path()).err().unwrap().to_string();
    for (target, expected) in [
        (
            "/etc/passwd",
            "data/secret/3.in is a link to /etc/passwd, outside the package; see --links-within",
        ),
        (
            "../../../other",
            "data/secret/3.in is a link to ../../../other, outside the package; see --links-within",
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
        let (_directory, path) = draft.archive("");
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
        "data/secret/2.in is a link to ../../../../etc/passwd, outside the package; see --links-within"
    );
    assert_eq!(read("data/sample", Some("secret")), Ok(2));

    let directory = tempfile::tempdir().unwrap();
    let text = directory.path().join("a.zip");
    fs::write(&text, "not an archive").unwrap();
    let error = format!("{:#}", Package::read(&text).err().unwrap());
    assert!(
        error.contains("neither a directory nor a ZIP archive"),
        "{error}"
    );
    assert!(Package::read(&directory.path().join("b.zip")).is_err());
}

/// An archive whose directory states sizes that differ from the content.
#[test]
fn false_sizes_are_noticed() {
    let draft = Draft::new().with("data/secret/1.in", "0".repeat(100_000));
    let (_directory, path) = draft.archive("");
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

fn names(package: &Package) -> Vec<&str> {
    package.tests().map(|test| test.name.as_str()).collect()
}

/// Describes each group by its name, its most points, and the groups that it requires.
fn scores(groups: &[Group]) -> String {
    let described = groups.iter().map(|group| {
        let required: String = group
            .require_pass
            .iter()
            .map(|name| format!(" after {name}"))
            .collect();
        format!(
            "{} {}{required}; {}",
            group.name,
            group.most().unwrap(),
            scores(&group.groups)
        )
    });
    described.collect()
}

fn scoring(settings: &str) -> Draft {
    Draft::of("problem.yaml").with("problem.yaml", format!("type: scoring\n{settings}"))
}

#[test]
fn unusual_names_and_encodings_are_read() {
    let draft = Draft::of(
        "problem.yaml data/sample/n=1+é.in data/sample/n=1+é.ans data/sample/a.in.b.in data/sample/a.in.b.ans",
    );
    let package = draft
        .with("submissions/accepted/my own.py", b"# \xe9\xe8")
        .read();
    assert_eq!(names(&package), ["sample/a.in.b", "sample/n=1+é"]);
    assert_eq!(package.solutions.len(), 1);
    assert_eq!(package.gaps, ["data/secret has no cases"]);
}

#[test]
fn what_changes_verdicts_is_a_gap() {
    let listed = "data:\n  secret:\n    data:\n      - a: {copy: manual}\n      - large:\n          data: {b: gen 1, c: {generate: gen, count: 2}}";
    let generated = Draft::new().with("generators/generators.yaml", listed);
    assert_eq!(
        generated.read().gaps,
        ["generators/generators.yaml lists 4 secret cases, but data/secret has 1"]
    );
    let complete = generated.group("secret/a", "").group("secret/b", "");
    assert_eq!(complete.read().gaps, [""; 0]);

    let unknown = Draft::new().with("output_validators/check.xyz", "");
    assert_eq!(unknown.read().gaps.len(), 1);
    let samples = Draft::of("sample.in sample.out").read();
    assert_eq!(samples.gaps, ["all cases are samples"]);
}

#[test]
fn only_samples_are_public() {
    let public = |package: Package| {
        let tests = package.tests().filter(|test| test.is_public);
        Vec::from_iter(tests.map(|test| test.name.clone()))
    };
    let feedback = Draft::new().with("data/secret/1.yaml", "full_feedback: true");
    assert_eq!(public(feedback.read()), [""; 0]);
    let plain = Draft::of("1.in 1.out example.in example.out private/sample.in private/sample.out");
    assert_eq!(public(plain.read()), ["example"]);
    assert_eq!(
        public(Draft::of("samples/1.in samples/1.out").read()),
        ["1"]
    );

    let (_directory, path) = Draft::of("1.in 1.out").archive("examples/");
    assert_eq!(public(Package::read(&path).unwrap()), [""; 0]);
}

#[test]
fn case_has_one_answer() {
    let draft = |other: &str| Draft::of("1.in 1.out").with(other, "2");
    assert_eq!(
        draft("1.ok").error(),
        "1.in has two answers, 1.out and 1.ok; remove one of them"
    );
    assert_eq!(all_tests(&draft("1.ans").read())[0].answer.path, "1.ans");
}

#[test]
fn ranges_bound_the_scores_of_a_validator() {
    let draft = scoring("validation: custom score")
        .with("output_validators/v.py", "")
        .with("data/testdata.yaml", "on_reject: continue\nrange: 0 100")
        .group("sample", "")
        .group("secret/a", "range: 0 40\ngrader_flags: min")
        .group("secret/b", "range: 0 60\ngrader_flags: no_errors");
    assert_eq!(
        scores(&draft.read().groups),
        "sample 0; secret 100; secret/a 40; secret/b 60; "
    );
    assert!(draft.read().plan.is_none());
    for flag in ["avg", "max"] {
        let package = draft
            .clone()
            .group("secret/b", &format!("grader_flags: {flag}"))
            .read();
        assert_eq!(
            package.plan.unwrap().tree["parts"][1]["parts"][1]["flags"][0],
            flag
        );
    }
}

#[test]
fn solutions_are_read_as_in_domjudge() {
    let draft = scoring("")
        .group("secret", "")
        .with("submissions/accepted/a.bash", "")
        .with("submissions/accepted/b.pl", "print 1;")
        .with("submissions/accepted/c.pl", "main :- nl.")
        .with("submissions/other/d/main.c", "")
        .with(
            "submissions/other/d/more.c",
            "// @EXPECTED_RESULTS@: TIMELIMIT",
        );
    assert_eq!(
        solutions(&draft.read()),
        [
            "accepted/a.bash bash a.bash: AC",
            "accepted/b.pl perl b.pl: AC",
            "accepted/c.pl prolog c.pl: AC",
            "other/d c main.c: TLE"
        ]
    );
}

#[test]
fn rejected_group_ends_the_judging() {
    let draft = scoring("")
        .group("sample", "accept_score: 0")
        .group("secret/a", "")
        .group("secret/b", "grader_flags: always_accept")
        .group("secret/c", "");
    assert_eq!(
        scores(&draft.read().groups),
        "sample 0; secret 6 after sample; secret/a 2; secret/b 2 after secret/a; secret/c 2 after secret/a; "
    );
}

#[test]
fn mean_covers_cases_and_groups() {
    let draft = scoring("")
        .group(
            "secret",
            "on_reject: continue\naccept_score: 12\ngrader_flags: avg",
        )
        .group("secret/a", "grader_flags: first_error")
        .group("secret/b", "");
    assert_eq!(
        scores(&draft.read().groups),
        "secret 15; secret/1.in 3; secret/2.in 3; secret/a 6; secret/b 3; "
    );
}

#[test]
fn drafts_have_older_keys() {
    for settings in [
        "accept_score: 30\ngrader_flags: min",
        "scoring: {score: 30, aggregation: min}",
    ] {
        let package = scoring("problem_format_version: 2023-07-draft")
            .group("secret/a", settings)
            .read();
        assert_eq!(scores(&package.groups), "secret 30; secret/a 30; ");
        assert_eq!(package.warnings, [""; 0]);
    }
}

#[test]
fn domjudge_scores_whole_groups() {
    let draft = scoring("")
        .group("sample", "")
        .group("secret", "accept_score: 10")
        .with("submissions/partial/a.py", "# @EXPECTED_SCORE@: 10");
    assert_eq!(
        scores(&draft.read().groups),
        "sample 0; secret 10 after sample; "
    );
    assert_eq!(
        solutions(&draft.read()),
        ["partial/a.py python3 a.py: score 10"]
    );
    let options = ReadOptions {
        scoring: Some(Scoring::Kattis),
        ..ReadOptions::default()
    };
    let package = Package::read_with(draft.directory().path(), &options).unwrap();
    assert_eq!(
        scores(&package.groups),
        "sample 2; secret 20 after sample; "
    );
}

#[test]
fn flat_package_is_read() {
    let package = Draft::of("a.10.in a.10.out a.2.in a.2.out samples/1.in samples/1.out gen.py")
        .with(
            "domjudge-problem.ini",
            "[x]\nname = 'A; B'\nspecial_compare = float\nspeed = 1",
        )
        .with(".memlimit", "64\n")
        .with("slow.py", "# @EXPECTED_RESULTS@: TIMELIMIT")
        .read();
    assert_eq!(names(&package), ["samples/1", "a.2", "a.10"]);
    assert_eq!(package.settings.title.as_deref(), Some("A; B"));
    assert_eq!(package.settings.limits.memory_mb, Some(64));
    assert_eq!(
        all_tests(&package)[1].validator_args,
        ["float_tolerance", "1e-7"]
    );
    assert_eq!(solutions(&package), ["slow.py python3 slow.py: TLE"]);
    assert_eq!(
        package.warnings[1],
        "domjudge-problem.ini, line 4: unknown key speed"
    );
    assert_eq!(Vec::from_iter(&package.unused), ["gen.py"]);
}

#[test]
fn plain_directory_needs_pairs() {
    assert_eq!(
        names(&Draft::of("01 01.a B.IN B.OUT c.in c.ok").read()),
        ["01", "B", "c"]
    );
    assert_eq!(
        Draft::of("1.in").error(),
        "1.in has no answer: 1.ans or 1.out is missing"
    );
    assert_eq!(
        Draft::of("1.out").error(),
        "1.out has no input: 1.in is missing"
    );
    for (files, reason) in [
        ("1.in 1.out 2.out", "2.out has no input"),
        (
            "in1.txt out1.txt in2.txt",
            "in2.txt has no answer, with a name such as out1.txt",
        ),
    ] {
        assert_eq!(Draft::of(files).error(), reason);
    }
    assert!(
        Draft::of("notes.txt")
            .error()
            .starts_with("this is not a problem package")
    );
    let (_directory, path) = Draft::of("1.in 1.out output_validators/v.py").archive("sum/");
    assert_eq!(Package::read(&path).unwrap().validators.len(), 1);
}

#[test]
fn usual_names_of_cases_are_paired() {
    for (input, answer, others) in [
        ("in1.txt", "out1.txt", "main.c"),
        ("input/1.txt", "output/1.txt", ""),
        ("in/1.in", "out/1.out", ""),
        ("inputs/input1.txt", "expected/output1.txt", ""),
        ("1.in.txt", "1.out.txt", ""),
        ("test1.input", "test1.output", ""),
        ("Input1.txt", "Output1.txt", ""),
        ("test1_input.txt", "test1_expected.txt", "test1_output.txt"),
        ("testInput1.txt", "testOutput1.txt", ""),
        ("1.txt", "1.out", "README.txt"),
        ("1/input", "1/output", "2.sh"),
        (
            "1.in",
            "1.out",
            "1.mine.out main.out a.out 1.txt input.py output.py",
        ),
        ("1.in", "1.expected", "1.out"),
    ] {
        let package = Draft::of(format!("{input} {answer} {others}").trim()).read();
        let pairs = package
            .tests()
            .map(|test| (&*test.input.path, &*test.answer.path));
        assert_eq!(Vec::from_iter(pairs), [(input, answer)]);
    }
}

#[test]
fn other_formats_are_named() {
    let options = ReadOptions {
        plain: true,
        ..ReadOptions::default()
    };
    for (judge, files) in [
        ("CMS", "task.yaml input/input0.txt output/output0.txt"),
        ("DMOJ", "init.yml 1.in 1.out"),
        ("Hydro", "problem.yaml testdata/1.in testdata/1.out"),
    ] {
        let draft = Draft::of(files);
        assert!(draft.error().contains(&format!("a package of {judge}")));
        let package = Package::read_with(draft.directory().path(), &options).unwrap();
        assert_eq!(package.tests().count(), 1);
    }
}

#[test]
fn links_may_lead_into_a_named_directory() {
    let repository = Draft::of("p/problem.yaml p/data/secret/1.in shared/a other/a").directory();
    let path = |name: &str| repository.path().join(name);
    std::os::unix::fs::symlink("../../../shared/a", path("p/data/secret/1.ans")).unwrap();
    let read = |name| {
        let options = ReadOptions {
            links_within: Some(path(name)),
            ..ReadOptions::default()
        };
        Package::read_with(&path("p"), &options).is_ok()
    };
    assert!(read("shared") && !read("other"));
}

#[test]
fn polygon_package_is_read() {
    let package = read("twice");
    assert_eq!(package.settings.title.as_deref(), Some("Ask & double"));
    assert_eq!(package.settings.timing.limit_s, Some(1.5));
    assert_eq!(package.settings.limits.memory_mb, Some(256));
    assert_eq!(scores(&package.groups), "small 30; large 70 after small; ");
    let args = all_tests(&package)[2].args_of(&package.input_validators[0]);
    assert_eq!(args, ["--testset", "tests", "--group", "large"]);

    let text = fs::read_to_string(problems().join("twice/problem.xml")).unwrap();
    for (text, expected) in [
        (
            text.replace("1500", "soon"),
            "problem.xml, line 6: time-limit must be",
        ),
        (text.replace("</names>", "</name>"), "problem.xml, line 3: "),
        ("<a>".repeat(40), "problem.xml, line 1: more than 32 levels"),
        (text, "tests/01 is missing: generators are not run"),
    ] {
        let error = Draft::of("problem.xml").with("problem.xml", text).error();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn testlib_gets_its_integer_types() {
    let directory =
        Draft::of("1.in 1.out output_validators/v.cpp output_validators/testlib.h").directory();
    let package = Package::read(directory.path()).unwrap();
    let source = package
        .source(&package.validators[0].files["testlib.h"])
        .unwrap();
    assert!(source.unwrap().starts_with("#include <stdint.h>"));
}
