//! Drafts: jobs and problems as clients have asked for them, before validation and defaults.
//!
//! Errors name the parts of a draft by the fields of `POST /v1/jobs` and `PUT /v1/problems/{name}`.
//! Other APIs translate these names into their own.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorun_api::attach::Terminal;
use quorun_api::judging::GroupRequest;
use quorun_api::submission::LimitsRequest;
use quorun_api::yardstick::Yardstick;
use quorun_model::{Callback, Commands, Content, FileHash, StoredContent};
use quorun_text as text;

/// A job as a client has asked for it. It needs a language, and either `source` or `files`.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    /// Name or alias of a language.
    pub language: String,
    /// Program, if it is a single file with the name that its language gives it.
    pub source: Option<String>,
    /// Files of the program, in place of `source`.
    pub files: Vec<DraftFile>,
    /// The client has sent a list of files. It matters only if the list is empty, which is another
    /// mistake than leaving it out.
    pub lists_files: bool,
    /// Name of the file that is run or compiled; the first of `files` by default.
    pub entrypoint: Option<String>,
    /// Standard input of a job without test cases.
    pub stdin: Option<Data>,
    /// Name of a stored problem, which has the test cases and the limits.
    pub problem: Option<String>,
    /// Try only the tests of the problem that are not hidden.
    pub samples_only: bool,
    /// Own inputs, in place of the problem's tests.
    pub custom_tests: Option<Vec<DraftTest>>,
    /// Test cases, and how they are judged.
    pub judging: DraftJudging,
    /// Names or patterns of files in the job's directory to return with the result.
    pub outputs: Vec<String>,
    /// Arguments of the program.
    pub args: Vec<String>,
    /// Additional arguments of the compiler.
    pub compile_args: Vec<String>,
    /// Commands that replace those of the language.
    pub commands: Option<Commands>,
    /// Environment variables of the program.
    pub env: BTreeMap<String, String>,
    /// Limits that replace the defaults of the language.
    pub limits: LimitsRequest,
    /// Labels to filter jobs by.
    pub labels: Vec<String>,
    /// The owner's name for the person on whose behalf the job runs.
    pub end_user: Option<String>,
    /// The job shares sandboxes only with jobs of the same key and owner.
    pub isolation_key: Option<String>,
    /// Retention time of the finished job, in seconds.
    pub retention_s: Option<u64>,
    /// Name of the priority in the queue.
    pub priority: Option<String>,
    /// Callback to send when the job has finished.
    pub callback: Option<Callback>,
    /// Accept input for the program while it runs.
    pub interactive: bool,
    /// Terminal of an interactive program.
    pub terminal: Option<Terminal>,
    /// Start an interpreter for this job instead of forking its program from a template.
    pub fresh_interpreter: bool,
    /// Name of the environment in which the program runs.
    pub environment: Option<String>,
    /// Requirements on the labels of the node.
    pub requires: Vec<String>,
    /// Hosts that the program and its compiler can reach.
    pub network: Vec<String>,
    /// Record the order in which the program wrote to stdout and stderr, if all nodes can.
    pub output_order: bool,
    /// Let the program buffer its output, if all nodes can. A program that is killed loses its buffer.
    pub buffered: bool,
    /// Leaves the language's flags as they are, so that `assert` is not switched on.
    pub plain_flags: bool,
}

impl Draft {
    /// Returns whether the draft has a list of files, which may be empty.
    pub(super) const fn has_files(&self) -> bool {
        self.lists_files || !self.files.is_empty()
    }

    /// Removes the list of files and returns it, if there is one.
    pub(super) fn take_files(&mut self) -> Option<Vec<DraftFile>> {
        self.has_files().then(|| std::mem::take(&mut self.files))
    }
}

/// A file in the directory of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DraftFile {
    /// Relative path in the directory.
    pub name: String,
    /// Content of the file.
    pub data: Data,
    /// True if programs can start the file.
    pub executable: bool,
}

impl DraftFile {
    /// Creates a file that is not executable.
    pub fn new(name: impl Into<String>, data: Data) -> Self {
        let name = name.into();
        Self {
            name,
            data,
            executable: false,
        }
    }

    /// Creates a file of any size. See [`Data::Spill`].
    pub fn spill(name: impl Into<String>, content: impl Into<Bytes>) -> Self {
        Self::new(name, Data::spill(content))
    }
}

/// Content of a file, an input or an expected output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    /// Text that must fit the limits for inline content. In source files and test cases it gets
    /// Unix line endings.
    Text(String),
    /// Bytes that must fit the limits for inline content. They stay as they are.
    Bytes(Bytes),
    /// Content of any size, for APIs whose clients cannot store files first. It is stored as a file
    /// if it does not fit. Otherwise it counts as text if it is UTF-8, and as bytes if not.
    Spill(Bytes),
    /// A file that the caller has stored.
    Stored(FileHash),
}

impl Data {
    /// Creates content of any size. See [`Data::Spill`].
    pub fn spill(content: impl Into<Bytes>) -> Self {
        Self::Spill(content.into())
    }

    /// Returns the content, unless it is a stored file.
    pub(crate) fn inline(&self) -> Option<&[u8]> {
        match self {
            Self::Text(text) => Some(text.as_bytes()),
            Self::Bytes(bytes) | Self::Spill(bytes) => Some(bytes),
            Self::Stored(_) => None,
        }
    }

    /// Gives text Unix line endings, and removes its byte-order mark.
    pub(crate) fn with_unix_lines(self) -> Self {
        match self {
            Self::Text(own) => Self::Text(text::unix(own)),
            Self::Spill(bytes) => match String::from_utf8(bytes.into()) {
                Ok(own) => Self::Text(text::unix(own)),
                Err(error) => Self::Bytes(error.into_bytes().into()),
            },
            Self::Bytes(_) | Self::Stored(_) => self,
        }
    }

    /// Returns the content as the ledger keeps it. The size of a stored file is not known yet.
    pub fn into_content(self) -> Content {
        match self {
            Self::Text(text) => Content::Inline(text.into()),
            Self::Bytes(bytes) | Self::Spill(bytes) => Content::Inline(bytes),
            Self::Stored(hash) => Content::Stored(StoredContent { hash, size: 0 }),
        }
    }
}

/// Test cases of a job or a problem, and how they are judged. All other fields need `tests`.
#[derive(Clone, Debug, Default)]
pub struct DraftJudging {
    /// Test cases. The program runs once for each.
    pub tests: Option<Vec<DraftTest>>,
    /// Method that compares the output with the expected output.
    pub checker: Option<Box<DraftChecker>>,
    /// Program that talks to the tested program, in place of a checker.
    pub interactor: Option<Box<DraftJudge>>,
    /// Test groups. Groups that only test cases name need no entry.
    pub groups: Option<Vec<GroupRequest>>,
    /// Maximum number of passes of a test case.
    pub passes: Option<u32>,
    /// Maximum number of test cases that run at the same time.
    pub parallel: Option<u32>,
    /// Stop after the first test case that is not accepted.
    pub stop_on_failure: bool,
    /// Permit cases that count, although they accept any answer.
    pub accept_any_output: bool,
    /// Options of test cases that call a function or are assertions.
    pub calls: DraftCalls,
    /// Whether assertions or unit tests must, or must not, run apart from the program.
    pub isolate_tests: Option<bool>,
    /// Test files, in place of all of the above.
    pub unit_tests: Option<Box<DraftUnitTests>>,
}

/// Unit tests. See [`UnitTests`](quorun_model::UnitTests).
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the fields are those of `UnitTests`")]
pub struct DraftUnitTests {
    pub files: Vec<DraftFile>,
    pub hidden_files: Vec<DraftFile>,
    pub framework: Option<String>,
    pub command: Vec<String>,
    pub report: Option<String>,
    pub weights: BTreeMap<String, u32>,
    pub test_ms: Option<u64>,
    pub subtests: bool,
    pub start_in: Vec<String>,
    pub success: Option<String>,
    pub submitted_files: Vec<String>,
    pub yardstick: Option<Yardstick>,
    pub total_points: Option<f64>,
    pub list_tests: bool,
}

/// Options of test cases that call a function or are assertions.
#[derive(Clone, Debug, Default)]
pub struct DraftCalls {
    /// Name of the function.
    pub function: Option<String>,
    /// Signature in JSON, in place of `function`.
    pub signature: Option<String>,
    /// Index of the argument whose value after the call is the result.
    pub result_argument: Option<usize>,
    /// Code that runs before the assertions.
    pub setup: Option<String>,
    /// Permitted difference between two numbers.
    pub tolerance: Option<f64>,
    /// Accept a returned list in any order.
    pub any_order: bool,
    /// Depths at which lists may have any order.
    pub any_order_depths: Vec<usize>,
    /// Let test cases run in the same process.
    pub share_process: bool,
    /// Let test cases run in the same runtime, each with a fresh copy of the program.
    pub reuse_runtime: bool,
    /// Let an assertion pass if it reaches its end.
    pub plain_assertions: bool,
}

/// A test case.
#[derive(Clone, Debug, Default)]
pub struct DraftTest {
    /// Name of the test case.
    pub name: Option<String>,
    /// Standard input of the program.
    pub stdin: Option<Data>,
    /// Expected output. Without it, any output is accepted.
    pub expected: Option<Data>,
    /// Arguments of the function, in JSON.
    pub arguments: Option<String>,
    /// Expected value of the function, in JSON.
    pub returns: Option<String>,
    /// Code of an assertion.
    pub assertion: Option<String>,
    /// Run the assertion in the program's process.
    pub is_shared: bool,
    /// Weight in the score; 1 by default.
    pub weight: Option<u32>,
    /// Hide the output of the test case.
    pub hidden: bool,
    /// CPU limit that replaces that of the job, in milliseconds.
    pub cpu_ms: Option<u64>,
    /// Wall-clock limit that replaces that of the job, in milliseconds.
    pub wall_ms: Option<u64>,
    /// Name of its test group.
    pub group: Option<String>,
    /// Arguments of the program that follow those of the job.
    pub args: Vec<String>,
    /// Files that the program finds in its directory in this test case.
    pub files: Vec<DraftFile>,
    /// Arguments of the checker or interactor, in place of its own and those of the group.
    pub checker_args: Option<Vec<String>>,
    /// File in which the program finds its input.
    pub input_file: Option<String>,
    /// File to which the program writes its output.
    pub output_file: Option<String>,
}

/// A checker. Its type decides which options it may have.
#[derive(Clone, Debug, Default)]
pub struct DraftChecker {
    /// Name of its type.
    pub kind: String,
    /// Permitted absolute difference between two numbers.
    pub absolute: Option<f64>,
    /// Permitted difference as a fraction of the expected number.
    pub relative: Option<f64>,
    /// Whether upper and lower case differ.
    pub case_sensitive: Option<bool>,
    /// Whether the white space must be the same.
    pub space_change_sensitive: Option<bool>,
    /// Whether integers are compared exactly.
    pub exact_integers: Option<bool>,
    /// Name of the protocol of its program.
    pub protocol: Option<String>,
    /// Its program, which is empty unless the type is `program`.
    pub program: DraftJudge,
}

/// The program of a checker, an interactor or a grader.
#[derive(Clone, Debug, Default)]
pub struct DraftJudge {
    /// Name or alias of its language.
    pub language: Option<String>,
    /// The program, if it is a single file.
    pub source: Option<String>,
    /// Its files, in place of `source`.
    pub files: Option<Vec<DraftFile>>,
    /// Name of the file that is run or compiled; the first of `files` by default.
    pub entrypoint: Option<String>,
    /// Limits that replace the defaults of its language.
    pub limits: Option<LimitsRequest>,
    /// Arguments that follow the names of the files that it is given.
    pub args: Vec<String>,
}

/// A problem as a client has asked to store it.
#[derive(Clone, Debug, Default)]
pub struct ProblemDraft {
    /// Title for people.
    pub title: Option<String>,
    /// Labels by which it is selected.
    pub labels: Vec<String>,
    /// The task, as text.
    pub statement: Option<String>,
    /// Name of its format.
    pub statement_format: Option<String>,
    /// Files that a submission begins with.
    pub starter: Vec<DraftFile>,
    /// Pictures of the statement.
    pub pictures: Vec<DraftFile>,
    /// Program that computes the points.
    pub grader: Option<Box<DraftJudge>>,
    /// Other owners who can submit to it.
    pub shared_with: BTreeSet<String>,
    /// Test cases, and how they are judged.
    pub judging: DraftJudging,
    /// Limits of submissions.
    pub limits: LimitsRequest,
    /// Factors by which languages have more or less time.
    pub time_factors: BTreeMap<String, f64>,
    /// Maximum size of a submission, in KiB.
    pub source_kb: Option<u64>,
    /// Languages in which the problem may be solved; all if it is empty.
    pub languages: Vec<String>,
    /// Name of the environment in which submissions run.
    pub environment: Option<String>,
    /// Requirements on the labels of the nodes that judge submissions.
    pub requires: Vec<String>,
    /// Files that are added to submissions, by language.
    pub included: BTreeMap<String, Vec<DraftFile>>,
    /// Accept answers in place of a program.
    pub answers: bool,
    /// Further arguments of the compiler.
    pub compile_args: Vec<String>,
    /// Further arguments of the compiler, by language.
    pub compile_args_by_language: BTreeMap<String, Vec<String>>,
    /// Stop at the first failed test case, and show it to the submitter.
    pub reveals_failure: bool,
    /// A model solution.
    pub solution: Option<Box<Draft>>,
    /// Keep the solution for custom tests.
    pub keep_solution: bool,
    /// Do not keep the programs of submissions beyond their jobs.
    pub discards_programs: bool,
    /// Let the solution supply the expected values that are missing.
    pub fill_expected: bool,
    /// Permit a starter that passes unchanged.
    pub starter_may_pass: bool,
    /// Set if an edit replaces the test cases.
    pub edited_cases: Option<EditedCases>,
}

/// The facts that decide whether the cases of an edit stay hidden.
#[derive(Clone, Debug)]
pub struct EditedCases {
    /// The problem before the edit.
    pub stored: std::sync::Arc<quorun_ledger::Manifest>,
    /// Indices of the new cases that lack the field `hidden`.
    pub unmarked: Vec<usize>,
}
