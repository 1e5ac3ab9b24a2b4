//! Java.

mod assertions;
pub(super) mod classes;
pub(crate) mod junit;
pub(crate) mod layout;
pub mod server;
#[cfg(test)]
mod tests;
pub(super) mod typed;

use quorun_model::Language;

use crate::functions::{Functions, Target};
use crate::harness::{Harness, harness};
use crate::plan::{Plan, TooLarge, program_word};
use crate::runtime::{End, Runtime};
use crate::signature::NodeKind;
use crate::support::{Assertions, Support, Typed};
use crate::tokens::{end_of, tokens};

/// The imports that problems assume.
pub(crate) const IMPORTS: &str = "import java.math.*; import java.util.*; import java.util.function.*; import java.util.stream.*; ";

// The first file of each has `main`.
const UNTYPED_HARNESS: &[Harness] = &[
    harness!("Call.java"),
    harness!("Harness.java"),
    harness!("Series.java"),
];
pub(super) const TYPED_HARNESS: &[Harness] = &[
    harness!("typed/Typed.java"),
    harness!("Harness.java"),
    harness!("Series.java"),
];

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[(End::Exit(1), "java.lang.OutOfMemoryError")],
    is_uncaught: |line| {
        line.text.starts_with("Exception in thread \"")
            || line
                .text
                .starts_with("Error: Could not find or load main class")
    },
    interpreter: None,
};

pub(crate) struct Java;

impl Support for Java {
    fn arrange(&self, plan: &mut Plan) {
        layout::arrange(plan);
    }

    fn assert_options(&self) -> &'static [&'static str] {
        &["-ea"]
    }

    fn define_online_judge(&self, plan: &mut Plan) {
        if let Some(command) = plan.language.run.first()
            && command.rsplit('/').next() == Some("java")
        {
            plan.add_interpreter_options(&["-DONLINE_JUDGE=true"]);
        }
    }

    fn functions(&self, language: &Language) -> Option<&dyn Functions> {
        language.compile.as_ref()?;
        program_word(language)?;
        Some(self)
    }

    fn typed(&self, language: &Language) -> Option<&dyn Typed> {
        self.functions(language)?;
        Some(self)
    }

    fn assertions(&self, _language: &Language) -> Option<Assertions<'_>> {
        Some(Assertions::Joined(self))
    }
}

impl Functions for Java {
    fn install(&self, plan: &mut Plan, _target: &Target<'_>) -> Result<(), TooLarge> {
        install(plan, UNTYPED_HARNESS, &[])
    }
}

/// Lets a plan start a harness, and adds what problems with these nodes assume.
fn install(plan: &mut Plan, harness: &[Harness], kinds: &[NodeKind]) -> Result<(), TooLarge> {
    let classes = classes::missing(plan, kinds)?;
    plan.set_program(with_imports(&plan.program()?, ""));
    plan.spec.files.extend(classes);
    plan.spec
        .files
        .extend(harness.iter().map(|part| part.file()));
    plan.spec.entrypoint = harness[0].path.to_owned();
    layout::arrange(plan);

    // The harness finds the program by reflection, so nothing leads the compiler to it.
    let Plan { language, spec } = plan;
    let mut javac = language
        .compile
        .as_mut()
        .filter(|command| command.first().is_some_and(|word| word == "javac"));
    for file in spec.files.iter().filter(|file| is_source(&file.name)) {
        let is_plain = !file.name.starts_with(['-', '@']) && !file.name.contains('{');
        match &mut javac {
            // The compiler's messages then have the plain name.
            Some(command) if is_plain => command.push(file.name.clone()),
            _ => spec.compile_args.push(format!("./{}", file.name)),
        }
    }
    if let Some(command) = javac {
        // A `NullPointerException` then names its variable.
        command.insert(1, "-g".to_owned());
    }
    Ok(())
}

fn is_source(name: &str) -> bool {
    name.ends_with(".java")
}

/// Adds the assumed imports, and `further` ones.
fn with_imports(source: &str, further: &str) -> String {
    let tokens = tokens(source);
    let end_of_package = match tokens.iter().find(|token| **token == ";") {
        Some(semicolon) if tokens[0] == "package" => end_of(semicolon, source),
        _ => 0,
    };

    let (package, rest) = source.split_at(end_of_package);
    format!("{package}{IMPORTS}{further}{rest}")
}
