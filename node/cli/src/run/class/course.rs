//! The repository of a course: its starter and its solution show the tests, and what students write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{anyhow, ensure};
use quorun_languages::Family;
use quorun_languages::frameworks::inline_tests;
use quorun_problems::handins::{self, Tree};
use quorun_problems::naming::is_secret;
use quorun_text::encoding::searchable;
use quorun_text::pattern::fixed;
use quorun_text::report::is_named;

use crate::printable;
use crate::run::doubt::is_same_text;
use crate::run::job::{FileContent, ProgramFiles};
use crate::run::layout::is_header;
use crate::run::test_files::{FoundFile, TestArgs};
use crate::run::unit_files::is_named_as_test;
use crate::run::visibility::Visible;
use crate::run::{litter, unit_files};

/// Paths of the files that configure a framework, or are one.
const CONFIGURATIONS: &str = concat!(
    r"(?:^|/)(?:conftest\.py|\.?pytest\.ini|pyproject\.toml|tox\.ini|setup\.cfg|requirements\.txt",
    r"|go\.mod|go\.sum|Cargo\.toml|package\.json|\.mocharc\.\w+|\.babelrc|(?:babel|jest)\.config\.\w+",
    r"|junit-platform\.properties|pom\.xml|build\.gradle|Gemfile",
    r"|catch\.hpp|catch_amalgamated\.\w+|doctest\.h|unity\w*\.[ch])$|^(?:lib/)?[^/]+\.jar$",
);
/// Paths of the files that a teacher's own command may read too.
const BUILD_FILES: &str =
    r"(?:^|/)(?:(?:GNUm|[Mm])akefile|CMakeLists\.txt|Rakefile|\.[^/]+|[^/]+\.(?:cmake|mk|sh))$";
/// Paths of documents, and of copies of a framework that the cluster has.
const UNUSED: &str = r"(?i)\.(?:md|pdf|docx?|rst)$|(?:^|/)(?:googletest|googlemock)[^/]*/";
/// Maximum number of directories in which tests can start.
const MAX_STARTS: usize = 32;
/// Maximum number of files that a line names.
const MAX_NAMED: usize = 20;

type Files = BTreeMap<String, Vec<u8>>;

/// The files of a course that are no tests.
#[derive(Clone, Debug)]
pub struct Course {
    /// The solution, with what it keeps of the starter.
    pub solution: Tree,
    /// Files of the starter that the solution uses unchanged.
    given: Files,
    /// Those of them that only the tests use.
    of_tests: BTreeSet<String>,
}

impl Course {
    /// Reads a course, and prints what it takes. Unless `tests` names any, it gets those of the course.
    pub fn read(
        starter: &Path,
        solution: &[PathBuf],
        tests: &mut TestArgs,
    ) -> anyhow::Result<Self> {
        let has_command = tests.has_command();
        let mut starter = files_at(starter, has_command)?;
        let mut own = Files::new();
        for path in solution {
            own.extend(files_at(path, has_command)?);
        }
        let mut solution = placed_as(&starter, own);

        let [configurations, build_files] = [CONFIGURATIONS, BUILD_FILES].map(fixed);
        let configures = |name: &str| {
            configurations.is_match(name)
                || has_command && build_files.is_match(name) && !is_named_as_test(name)
        };
        let work = work_named_as_tests(&starter, &solution);
        let is_test = |name: &String| is_named_as_test(name) && !work.contains(name);
        // A solution without any of the starter's tests has only the files that it changes.
        let is_whole = solution.keys().any(is_test);
        let is_taken = |name: &String, _: &mut _| is_test(name) || configures(name);
        let handed_out = Files::from_iter(starter.extract_if(.., is_taken));
        let mut taken = handed_out.clone();
        taken.extend(solution.extract_if(.., is_taken));

        if tests.paths().next().is_none() {
            let has_tests =
                |(name, content): &(&String, &Vec<u8>)| inline_tests(name, content).is_some();
            let with_tests = starter.iter().filter(has_tests);
            let inline =
                Files::from_iter(with_tests.map(|(name, own)| (name.clone(), own.clone())));
            let may_hide = tests.visible != Some(Visible::All);
            for (name, content) in taken.into_iter().chain(inline.clone()) {
                let known = handed_out.get(&name).or_else(|| inline.get(&name));
                let is_new = known.is_none_or(|known| !is_same_text(known, &content));
                let is_hidden = may_hide && (is_secret(&name) || is_new && !configures(&name));
                tests.found.push(FoundFile {
                    name,
                    content,
                    is_hidden,
                });
            }
            describe_tests(tests, configures)?;
            start_in_exercises(tests, &solution);
        }

        let is_unchanged = |name: &str, content: &[u8]| match solution.get(name) {
            Some(own) => is_same_text(own, content),
            None => !is_whole,
        };
        let mut given = starter;
        given.retain(|name, content| is_unchanged(name, content));
        solution.retain(|name, _| !given.contains_key(name));
        keep_used(&mut given, &solution, tests, configures);
        print_names(
            "students write",
            solution.keys().filter(|name| is_code(name)),
        );
        print_names("added to a hand-in that lacks them", given.keys());

        let of_tests = used_only_by_tests(&given, &solution, tests);
        let all = solution.into_iter().chain(given.clone());
        let solution = all.map(|(name, content)| (name, Ok(content))).collect();
        Ok(Self {
            solution,
            given,
            of_tests,
        })
    }

    /// Adds the given files of which a job has no version, and restores those of the tests.
    pub fn supply(&self, files: &mut ProgramFiles, notes: &mut Vec<String>) {
        for (path, content) in &mut *files {
            let name = path.to_string_lossy();
            if let (Some(given), FileContent::Read(own)) = (self.given.get(&*name), content)
                && !is_same_text(given, own)
            {
                if self.of_tests.contains(&*name) {
                    own.clone_from(given);
                    notes.push(format!("{name} is replaced by that of the starter"));
                } else {
                    notes.push(format!("{name} differs from that of the starter"));
                }
            }
        }

        let present = Vec::from_iter(files.iter().map(|(path, _)| path.clone()));
        // A student may have moved a file. Then its name stands at a path that the solution lacks.
        let is_moved = |given: &Path| {
            let mut namesakes = present
                .iter()
                .filter(|own| own.file_name() == given.file_name());
            namesakes.any(|own| !self.solution.contains_key(&*own.to_string_lossy()))
        };
        for (name, content) in &self.given {
            let path = PathBuf::from(name);
            if !present.contains(&path) && !is_moved(&path) {
                files.push((path, FileContent::Read(content.clone())));
            }
        }
    }
}

fn is_code(name: &str) -> bool {
    Family::of_file(name).is_some() || is_header(Path::new(name))
}

/// Returns the files of a directory, an archive or a single file, without documents.
fn files_at(path: &Path, has_command: bool) -> anyhow::Result<Files> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut tree = handins::read_one(path, &name);
    litter::remove_generated(&mut tree, &mut Vec::new());
    let unused = fixed(UNUSED);
    tree.retain(|name, _| !unused.is_match(name) && !name.ends_with('/'));

    let mut files = Vec::new();
    let count = tree.len();
    for (name, content) in tree {
        match content {
            Ok(content) => files.push((name, content)),
            Err(reason) if count == 1 => return Err(anyhow!("{}: {reason}", path.display())),
            Err(reason) => {
                let note = format!("{name} of {} is left out: {reason}", path.display());
                eprintln!("quorun: {}", printable::line(&note));
            }
        }
    }
    if path.is_dir() {
        files.retain(|(name, _)| path.join(name).exists());
        files.extend(unit_files::settings(path, &files, has_command)?);
        return Ok(Files::from_iter(files));
    }

    // An archive of a repository has one directory around everything.
    let top = files
        .first()
        .and_then(|(name, _)| Some(name[..=name.find('/')?].to_owned()));
    let top = top.filter(|top| files.iter().all(|(name, _)| name.starts_with(top)));
    let length = top.map_or(0, |top| top.len());
    let inside = files
        .into_iter()
        .map(|(name, own)| (name[length..].to_owned(), own));
    Ok(inside.collect())
}

/// Moves each file of a solution to the path that it has in the starter, if only one fits.
fn placed_as(starter: &Files, solution: Files) -> Files {
    let place = |name: &String| {
        let fitting = starter.keys().filter(|own| Path::new(own).ends_with(name));
        match Vec::from_iter(fitting)[..] {
            [only] if !solution.contains_key(only) => only.clone(),
            _ => name.clone(),
        }
    };
    let names = Vec::from_iter(solution.keys().map(place));
    names.into_iter().zip(solution.into_values()).collect()
}

/// Returns the sources that students write although they are named like tests, such as
/// `primality_test.py`: the solution changes them, and other tests use them.
fn work_named_as_tests(starter: &Files, solution: &Files) -> BTreeSet<String> {
    let is_used = |name: &str| {
        let stem = Path::new(name).file_stem().unwrap_or_default();
        let mut tests = solution.iter().chain(starter);
        tests.any(|(other, content)| {
            Path::new(other).file_stem() != Some(stem)
                && is_code(other)
                && is_named_as_test(other)
                && is_named(&searchable(content), &stem.to_string_lossy())
        })
    };
    let mut work = BTreeSet::new();
    for (name, content) in solution {
        let (directory, file) = name.rsplit_once('/').unwrap_or(("", name));
        let is_changed = starter
            .get(name)
            .is_some_and(|own| !is_same_text(own, content));
        let is_among_tests = is_named_as_test(&format!("{directory}/"));
        // A module that is called `test` is named by many tests.
        let has_name = file
            .split('.')
            .next()
            .is_some_and(|stem| stem.len() > "tests".len());
        if is_changed && has_name && !is_among_tests && is_named_as_test(name) && is_used(name) {
            work.insert(name.clone());
        }
    }
    work
}

/// Lets Python's tests start in their directories, if each is an exercise that needs nothing of the top.
fn start_in_exercises(tests: &mut TestArgs, solution: &Files) {
    let is_python = |name: &str| Family::of_file(name) == Some(Family::Python);
    let directory = |name: &str| name.rsplit_once('/').unwrap_or_default().0.to_owned();
    let scripts = Vec::from_iter(tests.found.iter().filter(|file| is_python(&file.name)));
    let exercises = BTreeSet::from_iter(scripts.iter().map(|file| directory(&file.name)));
    let sources = Vec::from_iter(solution.keys().filter(|name| is_python(name)));

    let texts = String::from_iter(scripts.iter().map(|file| searchable(&file.content)));
    let stands_alone = |exercise: &String| {
        let module = exercise.replace('/', ".");
        let paths = [
            format!("from {module}."),
            format!("import {module}."),
            format!("{exercise}/"),
        ];
        sources.iter().any(|name| directory(name) == *exercise)
            && !solution.contains_key(&format!("{exercise}/__init__.py"))
            && !paths.iter().any(|path| texts.contains(path))
    };
    if tests.start_in.is_empty()
        && !tests.has_command()
        && (2..=MAX_STARTS).contains(&exercises.len())
        && sources.iter().all(|name| name.contains('/'))
        && exercises.iter().all(stands_alone)
    {
        print_names(
            "tests start in these directories, unless you add --start-in .",
            exercises.iter(),
        );
        tests.exercises = Vec::from_iter(exercises);
    }
}

/// Returns the given files that the tests name, and no other source does.
fn used_only_by_tests(given: &Files, solution: &Files, tests: &TestArgs) -> BTreeSet<String> {
    let is_used = |name: &&String| {
        let stem = Path::new(name).file_stem().unwrap_or_default();
        let names_it = |content: &[u8]| is_named(&searchable(content), &stem.to_string_lossy());
        let mut others = solution.iter().chain(given);
        stem != "main"
            && tests
                .found
                .iter()
                .any(|file| is_named_as_test(&file.name) && names_it(&file.content))
            && !others.any(|(other, content)| other != *name && is_code(other) && names_it(content))
    };
    // A source that the tests use by itself can still be an optional task.
    let is_helper = |name: &&String| {
        let text = searchable(&given[*name]).to_lowercase();
        !is_code(name) || text.contains("assert")
    };
    given
        .keys()
        .filter(is_helper)
        .filter(is_used)
        .cloned()
        .collect()
}

/// Keeps the sources among the given files, and the data that any source names.
fn keep_used(
    given: &mut Files,
    solution: &Files,
    tests: &TestArgs,
    configures: impl Fn(&str) -> bool,
) {
    let of_tests = tests.found.iter().map(|file| (&file.name, &file.content));
    let files = given.iter().chain(solution).chain(of_tests);
    let sources = files.filter(|(name, _)| is_code(name) && !configures(name));
    let texts = String::from_iter(sources.map(|(_, content)| searchable(content)));
    given.retain(|name, _| {
        let mut parts = name.rsplit('/');
        let file = parts.next().unwrap_or_default();
        let is_in_named = parts.any(|part| {
            ["/", "\"", "'"]
                .iter()
                .any(|end| texts.contains(&format!("{part}{end}")))
        });
        is_code(name) || texts.contains(file) || is_in_named
    });
}

/// Prints the files of the tests, or returns an error if there are none.
fn describe_tests(tests: &TestArgs, configures: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let (settings, files): (Vec<_>, Vec<_>) =
        tests.found.iter().partition(|file| configures(&file.name));
    ensure!(
        tests.has_command() || files.iter().any(|file| is_code(&file.name)),
        "no source of the starter or the solution is named as a test; name the tests with --unit-tests, or test cases with --tests"
    );

    let (hidden, visible): (Vec<_>, Vec<_>) = files.into_iter().partition(|file| file.is_hidden);
    let lists = [
        ("tests", visible),
        (
            "tests that feedback hides, unless you add --visible all",
            hidden,
        ),
        ("configuration", settings),
    ];
    for (label, files) in lists {
        print_names(label, files.iter().map(|file| &file.name));
    }
    Ok(())
}

fn print_names<'a>(label: &str, names: impl Iterator<Item = &'a String>) {
    let mut names = Vec::from_iter(names.map(|name| printable::line(name)));
    if let more @ 2.. = names.len().saturating_sub(MAX_NAMED) {
        names.truncate(MAX_NAMED);
        names.push(format!("and {more} more"));
    }
    if !names.is_empty() {
        eprintln!("quorun: {label}: {}", names.join(", "));
    }
}
