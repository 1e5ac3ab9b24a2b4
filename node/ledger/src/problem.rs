//! Problems that submissions are judged by. The ledger has a record of each; what judging needs is
//! in stored files.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorun_model::codec;
use quorun_model::codec::is_false;
use quorun_model::content::StoredContent;
use quorun_model::file::FileHash;
use quorun_model::job::{Checker, GroupTree, JobEnvironment, JobSpec, TestCase, Yardstick};
use quorun_model::program::SourceFile;
use serde::{Deserialize, Serialize};

/// Stands for all owners in [`ProblemContent::shared_with`].
pub const EVERYBODY: &str = "*";

/// A problem of one owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Number of the problem's changes, from 1.
    pub version: u64,
    /// Time of the first version, in Unix milliseconds.
    pub created_ms: u64,
    /// Time of the current version, in Unix milliseconds.
    pub changed_ms: u64,
    /// Content that the owner has stored.
    pub content: ProblemContent,
}

impl Problem {
    /// Returns a hash of the whole record. Unlike the version, it does not return when the problem
    /// is removed and stored again.
    #[must_use]
    pub fn stamp(&self) -> u64 {
        let mut stamp = [0; 8];
        let mut hasher = blake3::Hasher::new();
        hasher.update(&codec::encode(self));
        hasher.finalize_xof().fill(&mut stamp);
        u64::from_be_bytes(stamp)
    }
}

/// Content of a problem, as its owner stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemContent {
    /// Title for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// Labels by which lists and temporary tokens select the problem.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub labels: BTreeSet<String>,
    /// Number of test cases.
    pub tests: u32,
    /// File with the [`Manifest`].
    pub manifest: StoredContent,
    /// Files that the manifest refers to, sorted. They do not expire while the problem exists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<FileHash>,
    /// See [`judging_hash`](Self::judging_hash).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub judging: Option<FileHash>,
    /// Copy of [`Manifest::discards_programs`], because the ledger cannot read that file.
    #[serde(default, skip_serializing_if = "is_false")]
    pub discards_programs: bool,
    /// Other owners who can submit to it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub shared_with: BTreeSet<String>,
    /// True if the manifest has a signature. Other problems are shown without reading that file.
    #[serde(default, skip_serializing_if = "is_false")]
    pub has_signature: bool,
}

impl ProblemContent {
    /// Returns a hash that changes only with [what judges](Manifest::judging_hash). For a problem from
    /// version 0.3.0, it is that of the manifest then, which its grades have.
    #[must_use]
    pub fn judging_hash(&self) -> FileHash {
        self.judging.unwrap_or(self.manifest.hash)
    }

    /// Returns whether another owner can submit to the problem.
    #[must_use]
    pub fn is_shared_with(&self, owner: &str) -> bool {
        self.shared_with.contains(owner) || self.shared_with.contains(EVERYBODY)
    }

    /// Returns the manifest and the files that it refers to.
    pub fn all_files(&self) -> impl Iterator<Item = FileHash> {
        std::iter::once(self.manifest.hash).chain(self.files.iter().copied())
    }
}

/// How submissions to a problem are judged. It is stored as a file, encoded like a record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Judging part of a submission. Its program and limits are not used.
    pub judging: JobSpec,
    /// Limits of submissions. Those of the language apply to the others.
    #[serde(default)]
    pub limits: ProblemLimits,
    /// Files that are added to submissions, by language. The empty name has those for languages that
    /// are not named.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub included: BTreeMap<String, Vec<SourceFile>>,
    /// Arguments of the compiler, by language. Those for all languages are in `judging`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub compile_args: BTreeMap<String, Vec<String>>,
    /// Languages in which the problem may be solved; all of them if it is empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub languages: Vec<String>,
    /// True if submissions are answers, one file for each test case, instead of programs.
    #[serde(default, skip_serializing_if = "is_false")]
    pub answers: bool,
    /// True if an included `main` is started in place of the entrypoint.
    #[serde(default, skip_serializing_if = "is_false")]
    pub drivers: bool,
    /// True if grades do not keep the programs.
    #[serde(default, skip_serializing_if = "is_false")]
    pub discards_programs: bool,
    /// The task, as text for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement: Option<String>,
    /// Format of the statement, unless it is plain text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement_format: Option<String>,
    /// Files that a submission begins with. None of them is a stored file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub starter: Vec<SourceFile>,
    /// Pictures of the statement. None of them is a stored file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pictures: Vec<SourceFile>,
}

impl Manifest {
    /// Returns a hash of all that can change the result of a submission. A field counts unless it is
    /// cleared here.
    #[must_use]
    pub fn judging_hash(&self) -> FileHash {
        let mut judging = Self {
            statement: None,
            statement_format: None,
            pictures: Vec::new(),
            starter: Vec::new(),
            discards_programs: false,
            ..self.clone()
        };
        // These decide only which submissions are accepted.
        judging.languages.clear();
        judging.limits.source_kb = None;
        // It answers only custom tests.
        judging.judging.solution = None;
        FileHash::new(blake3::hash(&codec::encode(&judging)).into())
    }

    /// Returns its requirements on nodes. A job that takes only its tests has them if programs of the
    /// problem judge it.
    #[must_use]
    pub fn requires(&self, tests_only: bool) -> &[String] {
        if tests_only && !self.has_judges() {
            return &[];
        }
        &self.judging.requires
    }

    /// Returns its environment. It applies to the same jobs as its [requirements](Self::requires).
    #[must_use]
    pub fn environment(&self, tests_only: bool) -> Option<Box<JobEnvironment>> {
        if tests_only && !self.has_judges() {
            return None;
        }
        self.judging.environment.clone()
    }

    fn has_judges(&self) -> bool {
        self.judging.checker.program().is_some() || self.judging.grader.is_some()
    }

    /// Returns the stored files that the manifest refers to. The same file may occur several times.
    pub fn stored_files(&self) -> impl Iterator<Item = &StoredContent> {
        let included = self.included.values().flatten();
        let included = included.filter_map(|file| file.content.stored());
        self.judging.stored_files().chain(included)
    }

    /// Like [`stored_files`](Self::stored_files), to complete the references. Each comes with the
    /// field of the request that contains it.
    pub fn stored_files_mut(&mut self) -> Vec<(String, &mut StoredContent)> {
        let mut stored = self.judging.stored_files_mut();
        for (language, files) in &mut self.included {
            let files = files.iter_mut().enumerate().filter_map(|(n, file)| {
                let field = format!("included.{language}[{n}].sha256");
                Some((field, file.content.stored_mut()?))
            });
            stored.extend(files);
        }
        stored
    }

    /// Adds to a job what the problem has: the judging part, and the compiler's arguments and the
    /// included files unless the job takes only the tests.
    pub fn complete(&self, spec: &mut JobSpec) {
        spec.checker.clone_from(&self.judging.checker);
        spec.parallel = self.judging.parallel;
        if spec.has_custom_tests() {
            self.complete_custom_tests(spec);
        } else {
            self.add_tests(spec);
        }
        if !spec.problem.as_ref().is_some_and(|own| own.tests_only) {
            self.complete_program(spec);
        }
    }

    /// Returns the test cases, with their own time limits as they apply to a language.
    #[must_use]
    pub fn tests_in(&self, language: &str) -> Cow<'_, [TestCase]> {
        let mut tests = Cow::from(&self.judging.tests);
        if let Some((cpu_ms, wall_ms)) = self.limits.case_ceilings_ms {
            for case in tests.to_mut() {
                case.cpu_ms = case
                    .cpu_ms
                    .map(|own| self.limits.scale(own, language).min(cpu_ms));
                case.wall_ms = case
                    .wall_ms
                    .map(|own| self.limits.scale(own, language).min(wall_ms));
            }
        }
        tests
    }

    fn add_tests(&self, spec: &mut JobSpec) {
        let judging = &self.judging;
        spec.tests = match &spec.problem {
            Some(problem) if problem.tests_only => judging.tests.clone(),
            _ => self.tests_in(&spec.language).into_owned(),
        };
        spec.groups.clone_from(&judging.groups);
        spec.grader.clone_from(&judging.grader);
        spec.passes = judging.passes;
        spec.stop_on_failure |= judging.stop_on_failure;
        if spec.problem.as_ref().is_some_and(|own| own.samples_only) {
            keep_samples(spec);
        } else {
            spec.reveals_failure = judging.reveals_failure;
        }
    }

    /// Lets the job's own cases be checked like the problem's first sample.
    fn complete_custom_tests(&self, spec: &mut JobSpec) {
        let judging = &self.judging;
        let groups = GroupTree::of(judging);
        let sample = judging.tests.iter().find(|case| !case.hidden);
        let checker_args = sample.and_then(|case| groups.checker_args(case));
        // The statement of a problem without samples names its files too.
        let model = sample.or(judging.tests.first());
        for case in &mut spec.tests {
            case.checker_args = checker_args.map(<[String]>::to_vec);
            case.input_file = model.and_then(|model| model.input_file.clone());
            case.output_file = model.and_then(|model| model.output_file.clone());
        }
        spec.checker_needs_expected = judging.unanswered().is_empty();

        if let Some(solution) = &judging.solution
            && !spec.unanswered().is_empty()
        {
            self.complete_program(spec.solution.insert(solution.clone()));
        }
    }

    fn complete_program(&self, spec: &mut JobSpec) {
        let args = self
            .compile_args
            .get(&spec.language)
            .unwrap_or(&self.judging.compile_args);
        spec.compile_args.splice(..0, args.iter().cloned());

        let own = self.included.get(&spec.language);
        for file in own.or_else(|| self.included.get("")).into_iter().flatten() {
            spec.files.retain(|submitted| submitted.name != file.name);
            spec.files.push(file.clone());
        }
        if let Some(driver) = own
            .into_iter()
            .flatten()
            .filter(|file| self.drivers && is_driver(&file.name, &spec.entrypoint))
            .min_by_key(|file| file.name.matches('/').count())
        {
            spec.entrypoint.clone_from(&driver.name);
        }
    }
}

/// Removes the hidden tests of a job, and the rules that make a score of all tests.
fn keep_samples(spec: &mut JobSpec) {
    let groups = GroupTree::of(spec);
    let samples = spec.tests.iter().filter(|case| !case.hidden);
    let samples = samples.map(|case| TestCase {
        group: None,
        checker_args: groups.checker_args(case).map(<[String]>::to_vec),
        ..case.clone()
    });
    spec.tests = samples.collect();
    spec.groups.clear();
    spec.grader = None;
    if let Checker::UnitTests(tests) = &mut spec.checker {
        tests.yardstick = tests.yardstick.take().and_then(Yardstick::of_visible_files);
        if tests.hidden > 0 || !tests.weights.is_empty() {
            tests.total_points = None;
        }
        tests.files = tests.by_visibility().0.to_vec();
        tests.hidden = 0;
        // They can name hidden tests.
        tests.weights.clear();
    }
}

/// Returns whether an included file starts a program in place of its entrypoint: it is called `main`, has
/// the same extension, and is in the same directory or below it.
fn is_driver(name: &str, entrypoint: &str) -> bool {
    let (path, entrypoint) = (Path::new(name), Path::new(entrypoint));
    let stem = path.file_stem().unwrap_or_default();
    (stem.eq_ignore_ascii_case("main") || stem == "__main__")
        && path.extension() == entrypoint.extension()
        && entrypoint
            .parent()
            .is_some_and(|directory| path.starts_with(directory))
}

/// Limits of a problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemLimits {
    /// CPU time for each test case, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_ms: Option<u64>,
    /// Wall-clock time for each test case, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wall_ms: Option<u64>,
    /// Memory, in KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_kb: Option<u64>,
    /// Output that is kept, in KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output_kb: Option<u64>,
    /// Stack, in KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack_kb: Option<u64>,
    /// Number of processes and threads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub processes: Option<u64>,
    /// Number of open files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_files: Option<u64>,
    /// Size of a written file, in KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_kb: Option<u64>,
    /// Size of the submitted files, in KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_kb: Option<u64>,
    /// Factors by which languages have more or less time, in thousandths.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub time_factors: BTreeMap<String, u32>,
    /// CPU time and wall-clock time up to which the factors raise the limits of single test cases, in
    /// milliseconds. Without them, the factors apply neither to such limits nor to the default one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub case_ceilings_ms: Option<(u64, u64)>,
}

impl ProblemLimits {
    /// Multiplies a time by the factor of a language.
    #[must_use]
    pub fn scale(&self, time_ms: u64, language: &str) -> u64 {
        match self.time_factors.get(language) {
            Some(factor) => (time_ms.saturating_mul((*factor).into()) / 1000).max(1),
            None => time_ms,
        }
    }
}
