//! Test harness whose tests are ignored on hosts that lack what they need.
//!
//! The harness of `rustc` decides at compile time which tests are ignored. Here a test names a
//! condition, which returns the reason as an error: `#[test(needs = etcd())]`. The harness checks it
//! when it lists the tests, so nextest counts the test as skipped. The command line and the output
//! are those of the usual harness.
//!
//! Tools that the test's suite provides, such as a container engine, are [`required`] instead.
//!
//! `#[test(long)]` leaves a test to the long form of its suite, and [`long_modules`] does so for whole
//! modules. The path of such a test ends with `::long`, which `.config/nextest.toml` selects.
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
use std::process::{Command, ExitCode};
use std::sync::LazyLock;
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
    /// Whether it has the mark `long`.
    pub is_long: bool,
    /// Returns the reason why this host cannot run the test.
    pub needs: fn() -> Result<(), String>,
    pub run: fn(),
}

inventory::collect!(Test);

/// Path of a module whose tests are all long, with `::` at its end.
#[doc(hidden)]
#[derive(Debug)]
pub struct LongModule(pub &'static str);

inventory::collect!(LongModule);

/// Marks all tests in these submodules as `long`. It is for tests that several modules share, so
/// that the mark cannot stand at the test.
#[macro_export]
macro_rules! long_modules {
    ($($($part:ident)::+),+) => {$(
        #[allow(unused_imports, reason = "it only proves that the module exists")]
        use self::$($part)::+ as _;

        $crate::inventory::submit! {
            $crate::LongModule(concat!(module_path!(), "::", $(stringify!($part), "::"),+))
        }
    )+};
}

/// Path of a module with `::` at its end, and a condition of all its tests.
#[doc(hidden)]
#[derive(Debug)]
pub struct ModuleNeeds(pub &'static str, pub fn() -> Result<(), String>);

inventory::collect!(ModuleNeeds);

/// Gives all tests of the current module a condition, as `needs` does for one. It is for tests that
/// several modules share.
#[macro_export]
macro_rules! module_needs {
    ($needs:expr) => {
        $crate::inventory::submit! {
            $crate::ModuleNeeds(concat!(module_path!(), "::"), || $needs)
        }
    };
}

/// Registers a function, for the attribute [`test`].
#[doc(hidden)]
#[macro_export]
macro_rules! register {
    ($arguments:tt async $name:ident) => {
        $crate::register! { $arguments $name, || $crate::block_on($name()) }
    };
    ($arguments:tt $name:ident) => {
        $crate::register! { $arguments $name, $name }
    };
    ([long $(, needs = $needs:expr)?] $name:ident, $run:expr) => {
        $crate::register! { @ true [$($needs)?] $name, $run }
    };
    ([$(needs = $needs:expr)?] $name:ident, $run:expr) => {
        $crate::register! { @ false [$($needs)?] $name, $run }
    };
    (@ $is_long:literal [] $name:ident, $run:expr) => {
        $crate::register! { @ $is_long [Ok(())] $name, $run }
    };
    (@ $is_long:literal [$needs:expr] $name:ident, $run:expr) => {
        $crate::inventory::submit! {
            $crate::Test {
                module: module_path!(),
                name: stringify!($name),
                is_long: $is_long,
                needs: || Result::map($needs, drop),
                run: $run,
            }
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

/// Returns a tool that the current test needs. If it is missing, `cargo test` ignores the test.
/// Under nextest the test fails, because nextest would count it as passed.
///
/// # Panics
/// Panics if the tool is missing under nextest.
pub fn required<T>(tool: Result<T, String>) -> T {
    match tool {
        Ok(tool) => tool,
        Err(reason) if std::env::var_os("NEXTEST").is_some() => panic!("{reason}"),
        // Unlike a panic, this prints nothing.
        Err(reason) => resume_unwind(Box::new(Ignored(reason))),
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

/// Requires something that sandboxes in gVisor lack.
///
/// # Errors
/// Returns this reason in gVisor.
pub fn linux(reason: &str) -> Result<(), String> {
    by_kernel(Ok(()), Err(reason.to_owned()))
}

/// Variable with which the attacks run in native sandboxes. Set it only in a container or a virtual
/// host, because they aim at whatever is around them.
pub const NATIVE_VARIABLE: &str = "QUORUN_TEST_NATIVE";

/// Returns what the executor makes an attack expect.
pub fn by_executor<T>(docker: T, native: T) -> T {
    if std::env::var_os(NATIVE_VARIABLE).is_some() {
        native
    } else {
        docker
    }
}

/// Checks that the kernel has Landlock, without asking the code under test.
///
/// # Errors
/// Returns the reason to ignore a test of the native executor.
pub fn landlock() -> Result<(), String> {
    // It asks for the version of Landlock, and installs a filter that allows all, with a listener.
    const ASK_KERNEL: &str = r#"
import ctypes, os, struct
libc = ctypes.CDLL(None)
allow = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0x7FFF0000))
program = struct.pack("HP", 1, ctypes.addressof(allow))
libc.prctl(38, *map(ctypes.c_ulong, (1, 0, 0, 0)))
seccomp = 317 if os.uname().machine == "x86_64" else 277
raise SystemExit(libc.syscall(444, None, None, 1) < 1 or libc.syscall(seccomp, 1, 8, program) < 0)
"#;
    static IS_THERE: LazyLock<bool> = LazyLock::new(|| {
        let asked = Command::new("python3").args(["-Sc", ASK_KERNEL]).status();
        asked.is_ok_and(|status| status.success())
    });
    if *IS_THERE {
        Ok(())
    } else {
        Err("needs a kernel with Landlock, and no other seccomp listener".to_owned())
    }
}

/// Checks that this user may also mount in namespaces, without asking the code under test.
///
/// # Errors
/// Returns the reason to ignore a test of native sandboxes with namespaces.
pub fn namespaces() -> Result<(), String> {
    landlock()?;
    let mut unshare = Command::new("unshare");
    let asked = unshare.args(["-Urnpf", "--mount-proc", "true"]).output();
    if asked.is_ok_and(|asked| asked.status.success()) {
        Ok(())
    } else {
        Err("needs user namespaces".to_owned())
    }
}

/// Returns the container runtime of the tests, unless it is the engine's default.
#[must_use]
pub fn runtime() -> Option<String> {
    is_gvisor().then(|| "runsc".to_owned())
}

/// Appends a line to the file that a variable names, if it is set.
fn record(variable: &str, line: &str) {
    let Some(path) = std::env::var_os(variable) else {
        return;
    };
    let file = File::options().create(true).append(true).open(path);
    // One write, because other test processes append as well.
    let written = file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()));
    written.unwrap_or_else(|error| panic!("{variable}: {error}"));
}

/// Tells `./deploy.sh test` that the containers with this cluster label belong to a test.
pub fn record_cluster(label: &str) {
    record("QUORUN_TEST_CLUSTERS", label);
}

impl Test {
    fn path(&self) -> String {
        let whole = format!("{}::{}", self.module, self.name);
        let (_program, path) = whole.split_once("::").expect("a path of two parts");

        let mut long_modules = inventory::iter::<LongModule>.into_iter();
        if self.is_long || long_modules.any(|module| whole.starts_with(module.0)) {
            format!("{path}::long")
        } else {
            path.to_owned()
        }
    }

    fn check_needs(&self) -> Result<(), String> {
        let path = format!("{}::", self.module);
        for ModuleNeeds(module, needs) in inventory::iter::<ModuleNeeds> {
            if path.starts_with(module) {
                needs()?;
            }
        }
        (self.needs)()
    }

    /// Returns whether this host lacks what the test needs, and records the reason.
    fn is_ignored(&self) -> bool {
        let Err(reason) = self.check_needs() else {
            return false;
        };
        record(
            "QUORUN_IGNORED_TESTS",
            &format!("{}\t{reason}", self.path()),
        );
        true
    }

    fn complete(&'static self) -> Result<Completion, Failed> {
        // The name of the thread is part of the message of a panic.
        let thread = thread::Builder::new().name(self.path()).spawn(|| {
            required(self.check_needs());
            (self.run)();
        })?;
        let Err(payload) = thread.join() else {
            return Ok(Completion::Completed);
        };
        match payload.downcast::<Ignored>() {
            Ok(ignored) => Ok(Completion::ignored_with(ignored.0)),
            Err(panic) => resume_unwind(panic),
        }
    }
}

/// Runs the tests of this program that the command line selects, `threads` at a time unless it says
/// otherwise.
pub fn run(threads: usize) -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(threads);
    let mut tests: Vec<_> = inventory::iter::<Test>.into_iter().collect();
    tests.sort_by_cached_key(|test| test.path());
    // An ordinary run checks the needs of only those tests that it selects.
    let checks_all = arguments.list || arguments.ignored;
    let trials = tests.into_iter().map(|test| {
        Trial::ignorable_test(test.path(), || test.complete())
            .with_ignored_flag(checks_all && test.is_ignored())
    });
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}
