//! Submission: the request that describes a job.

use std::borrow::Cow;
use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::openapi::schema::{
    AdditionalProperties, ArrayBuilder, ObjectBuilder, OneOfBuilder, Type,
};
use utoipa::openapi::{Ref, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::attach::Terminal;
use super::bounded::{BoundedMap, BoundedVec};
use super::judging::{ArgsRequest, GroupRequest, GroupsRequest, InteractorRequest};
pub use super::program::{FileRequest, FilesRequest, LimitsRequest, MAX_ARGS, MAX_FILES};
use super::signature::Signature;
use super::words;
use super::yardstick::Yardstick;

/// Maximum number of test cases in a job.
pub const MAX_TESTS: usize = 1_000;
/// Maximum number of custom test cases in a job.
pub const MAX_CUSTOM_TESTS: usize = 100;
/// Maximum number of entries in `outputs`.
pub const MAX_OUTPUTS: usize = 16;
/// Maximum number of environment variables.
pub const MAX_ENV: usize = 4096;
/// Maximum size of an environment variable as `NAME=VALUE`, in bytes. It is that of Linux.
pub const MAX_VARIABLE: usize = (128 << 10) - 1;
/// Maximum size of all variables of a job, a session or a run, in bytes. With its usual stack, Linux gives
/// a process twice as much.
pub const MAX_ENV_BYTES: usize = 1 << 20;
/// Maximum number of labels.
pub const MAX_LABELS: usize = 16;
/// Maximum number of requirements.
pub const MAX_REQUIREMENTS: usize = 8;
/// Maximum number of hosts in the network of a job.
pub const MAX_HOSTS: usize = 32;
/// Maximum number of headers of a callback.
pub const MAX_HEADERS: usize = 16;

/// A job to run. `language` and either `source` or `files` are required. `tests` cannot be combined
/// with `stdin`, `outputs` or `interactive`.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Submission)]
pub struct JobRequest {
    /// Name or alias of a language.
    pub language: String,
    /// Source code, for a program with a single file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Source files, for a program with several files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<FileRequest>>, min_items = 1, max_items = 100)]
    pub files: Option<FilesRequest>,
    /// Name of the file that is run or compiled; the first of `files` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 255)]
    pub entrypoint: Option<String>,
    /// Standard input of the program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stdin: Option<String>,
    /// Standard input in base64, for binary data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(content_encoding = "base64")]
    pub stdin_base64: Option<String>,
    /// SHA-256 of a stored file with the standard input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^[0-9A-Fa-f]{64}$")]
    pub stdin_sha256: Option<String>,
    /// Name of a stored problem to judge the program against. It supplies the tests, their settings
    /// and the limits. Use `OWNER/NAME` for a problem that is shared with you.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 193)]
    pub problem: Option<String>,
    /// Run only the sample (visible) tests of the `problem`, without recording a score.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub samples_only: bool,
    /// Run your own test cases instead of the tests of the `problem`, without recording a score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<CustomTest>>, min_items = 1, max_items = 100)]
    pub custom_tests: Option<BoundedVec<CustomTest, MAX_CUSTOM_TESTS>>,
    /// Test cases. The program runs once for each, in a clean state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<TestRequest>>, min_items = 1, max_items = 1000)]
    pub tests: Option<TestsRequest>,
    /// Stop after the first test case that is not accepted.
    #[serde(default)]
    pub stop_on_failure: bool,
    /// Permit hidden test cases without an expected value, which pass whenever the program does not
    /// fail.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_any_output: bool,
    /// Method that compares the output with the expected output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checker: Option<CheckerRequest>,
    /// Program that interacts with the tested program in each test case, instead of a checker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interactor: Option<Box<InteractorRequest>>,
    /// Settings of test groups (subtasks). A group with default settings needs no entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<GroupRequest>>, max_items = 1000)]
    pub groups: Option<GroupsRequest>,
    /// Maximum number of passes per test case, if the checker or interactor can request another
    /// pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 100)]
    pub passes: Option<u32>,
    /// Maximum number of test cases that run at the same time, on slots that no other job needs.
    /// The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 64)]
    pub parallel: Option<u32>,
    /// Function that each test case calls with its `arguments`, such as `twice` or `Solution.twoSum`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 128)]
    pub function: Option<String>,
    /// Typed signature of the function or class that the test cases call, or the tables of an SQL
    /// problem. Use it instead of `function`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<Box<Signature>>,
    /// For functions that modify an argument in place: zero-based index of the argument that holds
    /// the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result_argument: Option<usize>,
    /// Permitted difference between a returned number and the expected one; 1e-9 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0)]
    pub tolerance: Option<f64>,
    /// Accept the items of a returned list in any order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub any_order: bool,
    /// Depths at which lists may have any order: 0 for the result, 1 for its items, and so on.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<usize>, max_items = 16)]
    pub any_order_depths: BoundedVec<usize, 16>,
    /// Code that runs after the program and before the `assertion` of a test case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup: Option<String>,
    /// Let calls of the function, or assertions, run in the same process.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub share_process: bool,
    /// Start the language's runtime once, and give each call of the function a fresh copy of the
    /// program in it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reuse_runtime: bool,
    /// Run each assertion as one script with the program. It passes if it reaches its end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plain_assertions: bool,
    /// `false` runs assertions or unit tests in the program's process. `true` refuses tests that need
    /// that process. By default, tests in Python run apart from the program if they can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolate_tests: Option<bool>,
    /// Test files of a framework such as pytest or JUnit, instead of `tests`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_tests: Option<Box<UnitTestsRequest>>,
    /// Names or patterns of files in the job's directory to return with the result.
    #[serde(default)]
    #[schema(value_type = Vec<String>, max_items = 16)]
    pub outputs: OutputsRequest,
    /// Command-line arguments of the program.
    #[serde(default)]
    #[schema(schema_with = args)]
    pub args: BoundedVec<String, MAX_ARGS>,
    /// Additional arguments of the compiler.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(schema_with = compile_args)]
    pub compile_args: BoundedVec<String, MAX_ARGS>,
    /// Environment variables of the program.
    #[serde(default)]
    #[schema(schema_with = env)]
    pub env: BoundedMap<String, MAX_ENV>,
    /// Resource limits that override the language's defaults.
    #[serde(default, deserialize_with = "super::object::read")]
    pub limits: LimitsRequest,
    /// Labels to filter jobs by.
    #[serde(default)]
    #[schema(schema_with = labels)]
    pub labels: BoundedVec<String, MAX_LABELS>,
    /// Your application's identifier for the user, such as an account ID. Limits, fair queueing,
    /// results and usage are tracked per end user. A temporary token sets this field automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 128)]
    pub end_user: Option<String>,
    /// Isolation key. The job shares sandboxes only with jobs of the same key and owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 128, pattern = "^[ -~]+$")]
    pub isolation_key: Option<String>,
    /// Retention time of the finished job, in seconds: at most 30 days, or the cluster's default if
    /// that is longer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_s: Option<u64>,
    /// Priority in the queue; `normal` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<words::Priority>)]
    pub priority: Option<String>,
    /// Webhook to call when the job has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub callback: Option<CallbackRequest>,
    /// Accept input for the program while it runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interactive: bool,
    /// Terminal of an interactive program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terminal: Option<Terminal>,
    /// Start an interpreter for this job instead of forking its program from a template.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fresh_interpreter: bool,
    /// Environment whose packages, files and variables the program gets: `NAME`, `NAME:TAG` or `NAME:BUILD`.
    /// A submission to a `problem` runs in the problem's environment instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 384)]
    pub environment: Option<String>,
    /// Run the job only on a node whose labels meet all of these requirements.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(schema_with = requirements)]
    pub requires: RequirementsRequest,
    /// Commands that replace those of the language. They cannot be combined with `problem`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commands: Option<CommandsRequest>,
    /// Hosts that the program and its compiler can access. Without any, they have no network
    /// access.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(schema_with = hosts)]
    pub network: HostsRequest,
}

/// Commands of a job, executed without a shell. They have the placeholders of a language's commands,
/// such as `{source}`.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Commands)]
pub struct CommandsRequest {
    /// Command of the compile step. Without it, nothing is compiled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, min_items = 1, max_items = 256)]
    pub compile: Option<BoundedVec<String, MAX_ARGS>>,
    /// Command of the run step. The job's `args` follow.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 256)]
    pub run: BoundedVec<String, MAX_ARGS>,
}

/// A test case: one run of the program.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = TestCase)]
pub struct TestRequest {
    /// Name of the test case, without control characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 128)]
    pub name: Option<String>,
    /// Standard input of the program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stdin: Option<String>,
    /// Standard input in base64, for binary data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(content_encoding = "base64")]
    pub stdin_base64: Option<String>,
    /// SHA-256 of a stored file with the standard input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^[0-9A-Fa-f]{64}$")]
    pub stdin_sha256: Option<String>,
    /// Expected output. Without it, any output is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
    /// Expected output in base64, for binary data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(content_encoding = "base64")]
    pub expected_base64: Option<String>,
    /// SHA-256 of a stored file with the expected output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^[0-9A-Fa-f]{64}$")]
    pub expected_sha256: Option<String>,
    /// Arguments of the job's `function` or `signature`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Value>>)]
    pub arguments: Option<Box<RawValue>>,
    /// Value that the function must return, which may be null. Without it, the result is only shown.
    #[serde(
        default,
        deserialize_with = "super::present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Value)]
    pub returns: Option<Box<RawValue>>,
    /// Code that runs after the program and must complete without an error, such as `assert
    /// twice(2) == 4`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1)]
    pub assertion: Option<String>,
    /// Run this assertion in the program's process. A problem's validation sets it where the solution needs that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// Weight in the score; 1 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 1000000)]
    pub weight: Option<u32>,
    /// Hide the output of the test case unless `include=tests` is requested.
    #[serde(default)]
    pub hidden: bool,
    /// Time limits that replace those of the job.
    #[serde(default, deserialize_with = "super::object::read")]
    pub limits: TestLimitsRequest,
    /// Name of the test group to which the test case belongs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 128)]
    pub group: Option<String>,
    /// Arguments of the program that follow those of the job.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 256)]
    pub args: ArgsRequest,
    /// Files that the program finds in its directory in this test case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<FileRequest>>, min_items = 1, max_items = 100)]
    pub files: Option<FilesRequest>,
    /// Arguments of the checker or interactor, instead of its own and those of the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, max_items = 256)]
    pub checker_args: Option<ArgsRequest>,
    /// File in which the program finds `stdin`, such as `sum.in`. Its standard input is then empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1)]
    pub input_file: Option<String>,
    /// File that the program must write, such as `sum.out`. It is checked and shown in the place of
    /// `stdout`, and what the program prints is added to `stderr`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1)]
    pub output_file: Option<String>,
}

/// A custom test case for a problem. Without an expected value, the problem's solution supplies one
/// if it was kept. Otherwise the result is only shown.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CustomTest {
    /// Arguments of the problem's function.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Value>>)]
    pub arguments: Option<Box<RawValue>>,
    /// Value that the function must return, which may be null.
    #[serde(
        default,
        deserialize_with = "super::present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Value)]
    pub returns: Option<Box<RawValue>>,
    /// Standard input of the program, or `arguments` as JSON text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stdin: Option<String>,
    /// Expected output, or `returns` as JSON text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
}

/// Time limits of a test case.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = TestLimits)]
pub struct TestLimitsRequest {
    /// CPU time, in milliseconds.
    #[schema(minimum = 1)]
    pub cpu_ms: Option<u64>,
    /// Wall-clock time (timeout), in milliseconds.
    #[schema(minimum = 1)]
    pub wall_ms: Option<u64>,
}

/// Test cases of a submission.
pub type TestsRequest = BoundedVec<TestRequest, MAX_TESTS>;

/// Names or patterns of the requested output files.
pub type OutputsRequest = BoundedVec<String, MAX_OUTPUTS>;

/// Requirements of a submission.
pub type RequirementsRequest = BoundedVec<String, MAX_REQUIREMENTS>;

/// Hosts in the network of a submission.
pub type HostsRequest = BoundedVec<String, MAX_HOSTS>;

/// Checker of a submission: a name, or an object with options.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum CheckerRequest {
    /// Name of a checker without options.
    Name(String),
    /// Checker with options.
    Object(Box<CheckerObject>),
}

/// A checker with options. `floats` takes a tolerance and `exact_integers`, `tokens` and `floats` take
/// `case_sensitive` and `space_change_sensitive`, and `program` takes a program, as in a
/// submission; the other types have no options.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CheckerObject {
    /// Type of the checker.
    #[serde(rename = "type")]
    #[schema(value_type = CheckerKind)]
    pub kind: String,
    /// Permitted absolute difference between two numbers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0)]
    pub absolute: Option<f64>,
    /// Permitted difference as a fraction of the expected number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0)]
    pub relative: Option<f64>,
    /// Whether upper and lower case differ; true by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub case_sensitive: Option<bool>,
    /// Whether the white space must be the same; false by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space_change_sensitive: Option<bool>,
    /// Whether an expected integer is not rounded, and gets at most 0.5 of the relative tolerance;
    /// false by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact_integers: Option<bool>,
    /// Protocol of the checker program; `testlib` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<CheckerProtocol>)]
    pub protocol: Option<String>,
    /// Arguments of the checker program that follow the names of its files.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 256)]
    pub args: ArgsRequest,
    /// Name or alias of the language of the checker program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub language: Option<String>,
    /// Checker program, if it is a single file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Checker program, if it has several files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<FileRequest>>, min_items = 1, max_items = 100)]
    pub files: Option<FilesRequest>,
    /// Name of the file that is run or compiled; the first of `files` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 255)]
    pub entrypoint: Option<String>,
    /// Limits of the checker program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<LimitsRequest>,
}

/// Type of a checker.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub enum CheckerKind {
    Exact,
    Lines,
    Tokens,
    Floats,
    Contains,
    Regex,
    Program,
}

/// Protocol of a checker program: its arguments, and the meaning of its exit code.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
pub enum CheckerProtocol {
    Testlib,
    Kattis,
}

/// Unit tests. Each becomes an entry of the job's `tests`.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = UnitTests)]
pub struct UnitTestsRequest {
    /// Test files and what they need. They replace submitted files with the same names.
    #[serde(default)]
    #[schema(value_type = Vec<FileRequest>)]
    pub files: FilesRequest,
    /// Additional files for a second run, whose tests are hidden.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<FileRequest>)]
    pub hidden_files: FilesRequest,
    /// pytest, unittest, junit, go, cargo, node, mocha, jest, minitest, catch2, doctest, googletest or unity; by default the one that the files use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub framework: Option<String>,
    /// Command that builds and runs the tests, instead of a framework. It is judged by its
    /// `report`, or by `success`.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 64)]
    pub command: BoundedVec<String, 64>,
    /// Name or pattern of the files to which the command writes JUnit's XML, TAP or Gradescope's JSON; `-` for its standard output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<String>,
    /// Text that a command without a report prints at its end. The command passes if it prints this and exits with 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub success: Option<String>,
    /// Paths of the files that a complete submission has. Tests that import anything else which is not installed are refused.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 256)]
    pub submitted_files: BoundedVec<String, 256>,
    /// Weights by the names of tests, or of their classes or files; 1 by default.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, u32>)]
    pub weights: BoundedMap<u32, 256>,
    /// Time limit of each test, in milliseconds. If a test exceeds it, the remaining tests still
    /// run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, format = "uint64")]
    pub test_ms: Option<u64>,
    /// List each subtest, with a share of its test's weight. Otherwise a test passes or fails as a whole.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub subtests: bool,
    /// Directories in which pytest or unittest starts, as after a `cd`. The test files within each run apart from the others.
    #[serde(default, skip_serializing_if = "BoundedVec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 32)]
    pub start_in: BoundedVec<String, 32>,
    /// The tests that each run must report. A problem with a `solution` gets them from its validation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub yardstick: Option<Yardstick>,
    /// Points of all tests, or their number if they have no weights. A report with fewer or more gains nothing by that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(exclusive_minimum = 0)]
    pub total_points: Option<f64>,
    /// Return the tests that have run, also the hidden ones, in the job's `yardstick`. Not for problems.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub list_tests: bool,
}

impl PartialSchema for CheckerRequest {
    fn schema() -> RefOr<Schema> {
        let names = [
            "exact",
            "lines",
            "tokens",
            "floats",
            "contains",
            "substring",
            "regex",
        ];
        let name = ObjectBuilder::new()
            .schema_type(Type::String)
            .enum_values(Some(names));
        OneOfBuilder::new()
            .item(name)
            .item(Ref::from_schema_name(CheckerObject::name()))
            .description(Some(
                "How to compare the output with the expected output: the name of a checker, or an object with options",
            ))
            .into()
    }
}

impl ToSchema for CheckerRequest {
    fn name() -> Cow<'static, str> {
        "Checker".into()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        schemas.push((CheckerObject::name().into(), CheckerObject::schema()));
        CheckerObject::schemas(schemas);
    }
}

/// Written by hand, because an untagged enum could not report which field is wrong.
impl<'de> Deserialize<'de> for CheckerRequest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = CheckerRequest;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the name of a checker, or an object with its type")
            }

            fn visit_str<E>(self, name: &str) -> Result<CheckerRequest, E> {
                Ok(CheckerRequest::Name(name.to_owned()))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<CheckerRequest, A::Error> {
                CheckerObject::deserialize(MapAccessDeserializer::new(map))
                    .map(|object| CheckerRequest::Object(Box::new(object)))
            }
        }
        deserializer.deserialize_any(Either)
    }
}

/// Webhook to call when the job has finished.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Callback)]
pub struct CallbackRequest {
    /// URL of the receiver: `http` or `https`, on the public internet, without user name and
    /// password.
    #[schema(max_length = 2048, format = "uri")]
    pub url: String,
    #[serde(default)]
    #[schema(schema_with = callback_headers)]
    pub headers: BoundedMap<String, MAX_HEADERS>,
    /// Secret for signing the webhook requests. It must not contain control characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 8, max_length = 256)]
    pub secret: Option<String>,
}

fn strings(least: usize, most: usize) -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .min_length(Some(least))
        .max_length(Some(most))
}

/// Schema of a program's arguments.
fn args() -> RefOr<Schema> {
    ArrayBuilder::new()
        .items(strings(0, 4096))
        .max_items(Some(MAX_ARGS))
        .description(Some("Arguments"))
        .into()
}

/// Schema of a compiler's arguments.
fn compile_args() -> RefOr<Schema> {
    ArrayBuilder::new()
        .items(strings(0, 4096))
        .max_items(Some(MAX_ARGS))
        .description(Some(
            "Extra compiler arguments, added after the language's own; only for compiled languages",
        ))
        .into()
}

/// Schema of a job's labels.
fn labels() -> RefOr<Schema> {
    ArrayBuilder::new()
        .items(strings(1, 128))
        .max_items(Some(MAX_LABELS))
        .description(Some("Labels to filter jobs by; no control characters"))
        .into()
}

/// Schema of requirements on the labels of nodes.
#[must_use]
pub fn requirements() -> RefOr<Schema> {
    let word = "[A-Za-z0-9][A-Za-z0-9._/-]*";
    ArrayBuilder::new()
        .items(strings(1, 130).pattern(Some(format!("^{word} *((=|>=|<=) *{word})?$"))))
        .max_items(Some(MAX_REQUIREMENTS))
        .description(Some(
            "Requirements on the labels of the node, such as `gpu`, `zone=eu` or `memory>=32g`",
        ))
        .into()
}

/// Schema of the hosts in a network.
#[must_use]
pub fn hosts() -> RefOr<Schema> {
    ArrayBuilder::new()
        .items(strings(1, 300))
        .max_items(Some(MAX_HOSTS))
        .description(Some(
            "Hosts that programs can access, on ports 80 and 443 unless a port is given: `pypi.org`, `*.example.com`, `host:8080`. The operator must allow each host with `--network-allow`",
        ))
        .into()
}

/// Schema of a program's environment variables.
#[must_use]
pub fn env() -> RefOr<Schema> {
    let about = "Environment variables. As in Linux, each `NAME=VALUE` is shorter than 128 KiB. Together they can have 1 MiB";
    variables(MAX_ENV, MAX_VARIABLE, about)
}

/// Schema of the environment variables in a language's definition.
#[must_use]
pub fn env_of_language() -> RefOr<Schema> {
    variables(64, 4096, "Environment variables")
}

fn variables(max_count: usize, max_value: usize, about: &str) -> RefOr<Schema> {
    let values = AdditionalProperties::RefOr(strings(0, max_value).into());
    ObjectBuilder::new()
        .schema_type(Type::Object)
        .additional_properties(Some(values))
        .property_names(Some(strings(1, 4096).pattern(Some("^[^=\\u0000]+$"))))
        .max_properties(Some(max_count))
        .description(Some(about))
        .into()
}

/// Schema of a callback's headers.
fn callback_headers() -> RefOr<Schema> {
    ObjectBuilder::new()
        .schema_type(Type::Object)
        .additional_properties(Some(AdditionalProperties::RefOr(
            strings(0, 1024).pattern(Some("^[ -~]*$")).into(),
        )))
        .property_names(Some(
            strings(1, 64).pattern(Some("^[A-Za-z0-9!#$%&'*+.^_`|~-]+$")),
        ))
        .max_properties(Some(MAX_HEADERS))
        .description(Some(
            "Extra headers of the webhook request. Connection headers and names that begin with Quorun- are not allowed",
        ))
        .into()
}
