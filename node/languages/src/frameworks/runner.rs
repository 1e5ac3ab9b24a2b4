//! The choice of a framework, and the plan that runs it.

use std::collections::BTreeMap;
use std::path::Path;

use quorun_model::job::Checker;
use quorun_model::{JobSpec, Language, SourceFile, UnitTests};

use super::command::Command;
use super::jest::{Jest, has_jest};
use super::{Declared, FRAMEWORKS, Fault, Framework, SCRIPT, Sources, cargo, node, python, script};
use crate::harness::{HARNESSES, harness};
use crate::plan::{file, text};
use crate::{Family, Plan, TooLarge};

/// Least time of a test without `test_ms`, in milliseconds.
const TEST_MS: u64 = 10_000;
/// File that tells the harnesses which files belong to the tests.
const TEST_FILES: &str = "__quorun__/test_files";
/// File with the working directory of a run, and then the sources that run there.
const START: &str = "__quorun__/start";

/// Unit tests with their framework.
#[derive(Clone, Copy)]
pub struct Runner<'a> {
    pub(super) framework: &'static dyn Framework,
    pub(super) tests: &'a UnitTests,
}

/// A run of test files.
pub struct Prepared {
    /// Program that prints the report.
    pub plan: Plan,
    /// Names of the submitted files that have given way to the tests.
    pub left_out: Vec<String>,
}

impl<'a> Runner<'a> {
    /// Chooses the framework that a field names, or that the files show. There is no default.
    ///
    /// # Errors
    /// Returns the reason if there is none for programs of this language.
    pub fn choose(language: &Language, tests: &'a UnitTests) -> Result<Self, Fault> {
        if !tests.command.is_empty() {
            return Ok(Self {
                framework: &Command,
                tests,
            });
        }

        let mut named = tests.framework.as_deref();
        if named.is_none() && has_jest(language) {
            named = Some(Jest.name());
        }

        let mut candidates = Vec::new();
        for framework in FRAMEWORKS {
            let has_language = framework.is_source(&language.source);
            let fits = match named {
                Some(name) => {
                    name == framework.name() && (has_language || framework.tests_any_language())
                }
                None => has_language,
            };
            let sources = Sources::new(framework, tests, &tests.files);
            if fits && !sources.code.is_empty() {
                candidates.push((framework, sources));
            }
        }

        let chosen = candidates
            .iter()
            .find(|(framework, sources)| named.is_some() || framework.is_evident(sources));
        let Some((framework, sources)) = chosen else {
            // Sources in this language can be helpers of tests in another.
            let is_evident =
                |other: &dyn Framework| other.is_evident(&Sources::new(other, tests, &tests.files));
            let has_others = FRAMEWORKS.into_iter().any(is_evident);
            let names = candidates.iter().map(|(framework, _)| framework.name());
            return Err(
                match candidates.first().map(|(_, sources)| sources.stored()) {
                    None => Fault::OtherLanguage(language.name.clone()),
                    Some(Some(stored)) => Fault::TooLarge(stored.name.clone()),
                    Some(None) if has_others => Fault::OtherLanguage(language.name.clone()),
                    Some(None) => Fault::NoFramework(names.collect()),
                },
            );
        };

        if framework.name() == Jest.name() && !has_jest(language) {
            return Err(Fault::NeedsJest(language.name.clone()));
        }
        if !tests.start_in.is_empty() && framework.families() != [Family::Python] {
            return Err(Fault::StartIn(framework.name()));
        }
        if framework.families().contains(&Family::JavaScript) {
            node::reject_only(sources)?;
        }
        cargo::check_readable(sources)?;
        Ok(Self {
            framework: *framework,
            tests,
        })
    }

    /// Returns the name of the framework.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.framework.name()
    }

    /// Returns the tests that a file declares, if it can be read and shows any.
    #[must_use]
    pub fn declared(self, file: &SourceFile) -> Option<Declared> {
        if !self.framework.is_source(&file.name) {
            return None;
        }
        self.framework.syntax()?.read(&text(file).ok()?)
    }

    /// Turns the plan of a submission into one that runs these test files.
    ///
    /// # Errors
    /// Returns an error if tests must be joined with a submitted source that is stored.
    pub fn prepare(self, mut plan: Plan, files: &[SourceFile]) -> Result<Prepared, TooLarge> {
        let sources = Sources::new(self.framework, self.tests, files);
        let files = self.framework.join(&mut plan, &sources)?;

        let left_out = plan.spec.files.extract_if(.., |submitted| {
            let path = Path::new(&submitted.name);
            let collides = |name: &str| path.starts_with(name) || Path::new(name).starts_with(path);
            collides(HARNESSES)
                || files.iter().any(|file| collides(&file.name))
                || self.framework.would_use(&submitted.name, &sources)
        });
        let left_out = left_out.map(|file| file.name).collect();

        plan.spec.files.extend(files);
        self.install(&mut plan, &sources);
        Ok(Prepared { plan, left_out })
    }

    /// Divides a prepared plan of Python's tests, so that no directory gets the modules of another.
    /// Each part comes with the directory in which it starts. Returns none if the plan runs as it is.
    #[must_use]
    pub fn by_directory(self, plan: &Plan) -> Vec<(String, Plan)> {
        if !self.is_python() {
            return Vec::new();
        }
        let is_in_plan = |name: &str| plan.spec.files.iter().any(|file| file.name == name);
        let mut sources = Sources::new(self.framework, self.tests, &self.tests.files);
        sources.code.retain(|file| is_in_plan(&file.name));
        let with_tests = python::test_directories(&sources);

        // A part is a directory of `start_in` with all that is in it, or else one with tests.
        let mut parts = BTreeMap::<(&str, &Path), String>::new();
        for file in &sources.code {
            let path = Path::new(&file.name);
            let named = self.tests.start_in.iter();
            let around = named.filter(|directory| path.starts_with(directory));
            let part = match around.max_by_key(|directory| directory.len()) {
                Some(directory) => (directory.as_str(), Path::new(directory)),
                None => {
                    let own = path.parent().filter(|own| with_tests.contains(own));
                    let first = with_tests.first().copied();
                    (".", own.or(first).unwrap_or(path))
                }
            };
            parts.entry(part).or_default().extend([&file.name, "\n"]);
        }
        if self.tests.start_in.is_empty() && with_tests.len() < 2 {
            return Vec::new();
        }

        let in_directory = |((directory, _), names): ((&str, &Path), String)| {
            let mut plan = plan.clone();
            plan.spec
                .files
                .push(file(START, format!("{directory}\n{names}")));
            (directory.to_owned(), plan)
        };
        parts.into_iter().map(in_directory).collect()
    }

    /// Adds the harnesses and the commands to a plan that has all other files.
    pub(super) fn install(self, plan: &mut Plan, sources: &Sources<'_>) {
        plan.spec.checker = Checker::default();
        if !self.is_python() {
            start_plainly(plan);
        }
        let names = sources.files.iter().map(|file| format!("{}\n", file.name));
        plan.spec
            .files
            .push(file(TEST_FILES, String::from_iter(names)));

        self.framework.prepare(plan, sources);
        if self.is_python() {
            python::set_limit(plan, self.test_ms(&plan.spec));
        } else if self.is_supervised() {
            self.supervise(plan);
        }
    }

    /// Returns whether the framework is pytest or unittest, whose tests can run apart from the program.
    #[must_use]
    pub fn is_python(self) -> bool {
        self.tests.command.is_empty() && self.framework.families() == [Family::Python]
    }

    /// Returns the time limit of each test, in milliseconds.
    pub(super) fn test_ms(self, spec: &JobSpec) -> u64 {
        let default = TEST_MS.max(spec.limits.cpu_ms / 2);
        self.tests.test_ms.unwrap_or(default)
    }

    /// Lets the tests go on after one that crashes or uses its time.
    fn supervise(self, Plan { language, spec }: &mut Plan) {
        spec.files.push(SCRIPT.file());
        spec.files.push(harness!("unit_timer.py").file());
        if self.tests.subtests {
            spec.files.push(harness!("unit_subtests.py").file());
            language.env.insert("QUORUN_SUBTESTS".into(), "1".into());
        }

        let supervisor = script(&["supervise", &self.test_ms(spec).to_string()]);
        language.run.splice(..0, supervisor);
    }
}

/// Lets a plan run without a checker and without a template.
pub(super) fn make_plain(plan: &mut Plan) {
    plan.spec.checker = Checker::default();
    start_plainly(plan);
}

/// Lets a plan run without a template.
pub(super) fn start_plainly(Plan { language, .. }: &mut Plan) {
    language.zygote.clear();
    language.preload.clear();
}
