//! Test harness whose tests can be ignored while they run.
//!
//! The harness of `rustc` decides at compile time which tests are ignored, but a test finds out
//! only when it runs whether this machine has a container engine. Here it then counts as ignored,
//! and not as passed. The command line and the output are those of the usual harness.
//!
//! nextest sees only exit codes, and shows such a test as passed. So a test that lacks a
//! [`required`] tool fails there, and `./deploy.sh test` lists the others that were ignored.
//!
//! A test program sets `harness = false`, and begins and ends with:
//!
//! ```ignore
//! #[macro_use(test)] // replaces the usual attribute in all modules
//! extern crate quorun_harness;
//!
//! fn main() -> std::process::ExitCode {
//!     quorun_harness::run(4)
//! }
//! ```

use std::fs::File;
use std::io::Write as _;
use std::panic::resume_unwind;
use std::process::ExitCode;
use std::thread;

#[doc(hidden)]
pub use inventory;
use libtest_mimic::{Arguments, Completion, Failed, Trial};
pub use quorun_test_attribute::test;

/// A registered test.
#[doc(hidden)]
#[derive(Debug)]
pub struct Test {
    /// Path of its module, which begins with the name of the test program.
    pub module: &'static str,
    pub name: &'static str,
    pub run: fn(),
}

inventory::collect!(Test);

/// Registers a function, for the attribute [`test`].
#[doc(hidden)]
#[macro_export]
macro_rules! register {
    (async $name:ident) => {
        $crate::register! { @ $name, || $crate::block_on($name()) }
    };
    ($name:ident) => {
        $crate::register! { @ $name, $name }
    };
    (@ $name:ident, $run:expr) => {
        $crate::inventory::submit! {
            $crate::Test { module: module_path!(), name: stringify!($name), run: $run }
        }
    };
}

/// Runs an asynchronous test in its own runtime.
#[doc(hidden)]
pub fn block_on(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    runtime.expect("a runtime").block_on(test);
}

/// Reason why a running test is ignored.
struct Ignored(String);

/// Ends the current test as ignored.
pub fn ignore(reason: &str) -> ! {
    // Unlike a panic, this prints nothing.
    resume_unwind(Box::new(Ignored(reason.to_owned())))
}

/// Returns a tool that the current test needs. If it is missing, `cargo test` ignores the test.
/// Under nextest the test fails, because nextest would count it as passed.
///
/// # Panics
/// Panics if the tool is missing under nextest.
pub fn required<T>(tool: Result<T, String>) -> T {
    match tool {
        Ok(tool) => tool,
        Err(reason) if std::env::var_os("NEXTEST").is_some() => panic!("{reason}"),
        Err(reason) => ignore(&reason),
    }
}

/// Returns `short`, or `long` in the profile `long` of nextest.
pub fn by_profile<T>(short: T, long: T) -> T {
    let is_long = std::env::var_os("NEXTEST_PROFILE").is_some_and(|name| name == "long");
    if is_long { long } else { short }
}

/// Returns whether sandboxes run in gVisor, as they do in the profile `gvisor` of nextest.
#[must_use]
pub fn is_gvisor() -> bool {
    std::env::var_os("NEXTEST_PROFILE").is_some_and(|name| name == "gvisor")
}

/// Returns what the kernel of the sandboxes makes a test expect.
pub fn by_kernel<T>(linux: T, gvisor: T) -> T {
    if is_gvisor() { gvisor } else { linux }
}

/// Returns the container runtime of the tests, unless it is the engine's default.
#[must_use]
pub fn runtime() -> Option<String> {
    is_gvisor().then(|| "runsc".to_owned())
}

/// Appends a line about an ignored test to the file that `QUORUN_IGNORED_TESTS` names, if any.
fn record_ignored(path: &str, reason: &str) -> std::io::Result<()> {
    let Some(list) = std::env::var_os("QUORUN_IGNORED_TESTS") else {
        return Ok(());
    };
    let mut list = File::options().create(true).append(true).open(list)?;
    // One write, because other test processes append as well.
    list.write_all(format!("{path}: {reason}\n").as_bytes())
}

impl Test {
    fn path(&self) -> String {
        match self.module.split_once("::") {
            Some((_program, module)) => format!("{module}::{}", self.name),
            None => self.name.to_owned(),
        }
    }

    fn complete(&self) -> Result<Completion, Failed> {
        // The name of the thread is part of the message of a panic.
        let thread = thread::Builder::new().name(self.path()).spawn(self.run)?;
        let Err(payload) = thread.join() else {
            return Ok(Completion::Completed);
        };
        match payload.downcast::<Ignored>() {
            Ok(ignored) => {
                record_ignored(&self.path(), &ignored.0)?;
                Ok(Completion::ignored_with(ignored.0))
            }
            Err(panic) => resume_unwind(panic),
        }
    }
}

/// Runs the tests of this program that the command line selects, `threads` at a time unless it says
/// otherwise.
#[must_use]
pub fn run(threads: usize) -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(threads);
    let mut tests: Vec<_> = inventory::iter::<Test>.into_iter().collect();
    tests.sort_by_key(|test| test.path());
    let trials = tests
        .into_iter()
        .map(|test| Trial::ignorable_test(test.path(), || test.complete()));
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}
