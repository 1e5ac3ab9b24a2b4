//! The files of `sandbox/harness`, which are built into the program.

use quorun_model::{JobSpec, SourceFile};

use crate::plan::{Plan, file, program_word};

/// Directory of the harnesses in a job's own.
pub const HARNESSES: &str = "__quorun__";

/// A file of `sandbox/harness`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Harness {
    /// Path in the job's directory.
    pub(crate) path: &'static str,
    pub(crate) source: &'static str,
}

impl Harness {
    pub(crate) fn file(self) -> SourceFile {
        file(self.path, self.source)
    }

    /// Returns the path by which the entrypoint includes the harness.
    pub(crate) fn path_from_program(self, plan: &Plan) -> String {
        "../".repeat(plan.spec.entrypoint.matches('/').count()) + self.path
    }

    /// Returns the source as one line, so that a program behind it keeps its line numbers. Its
    /// comments must have lines of their own.
    pub(crate) fn on_one_line(self) -> String {
        let lines = self.source.lines().map(str::trim);
        let code = lines.filter(|line| !line.starts_with("//") && !line.starts_with("# "));
        code.flat_map(|line| [line, " "]).collect()
    }

    /// Makes the harness the entrypoint, with the former one as its first argument.
    pub(crate) fn replace_entrypoint(self, spec: &mut JobSpec) {
        spec.files.push(self.file());
        let program = std::mem::replace(&mut spec.entrypoint, self.path.to_owned());
        spec.args.insert(0, program);
    }

    /// Lets the interpreter run the harness, with the program as its first argument. The entrypoint
    /// stays, so it is still compiled, and its syntax is checked after a failure.
    pub(crate) fn run_before_program(self, plan: &mut Plan) {
        plan.spec.files.push(self.file());
        if let Some(at) = program_word(&plan.language) {
            plan.language.run.insert(at, self.path.to_owned());
        }
    }
}

/// Returns the [`Harness`] with this name.
macro_rules! harness {
    ($name:literal) => {
        $crate::harness::Harness {
            path: concat!("__quorun__/", $name),
            source: include_str!(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/../../sandbox/harness/",
                $name
            )),
        }
    };
}
pub(crate) use harness;
