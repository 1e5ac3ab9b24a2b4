//! Decides whose fault it is if a joined source does not compile.
//!
//! The compiler's message cannot decide it, because a program that was cut off or lacks a function
//! causes errors in the tests. So the tests are parsed, and then compiled, without the program.

use quorun_model::job::{JobResult, JobSpec, Outcome, Party, Reason};
use quorun_model::{Language, SourceFile};

use crate::joined::TypeCheck;
use crate::plan::{Plan, file, words};
use crate::prepare::joined;

/// Maximum length of the compiler's words in a message, in characters.
const MAX_QUOTE: usize = 300;

/// A run that looks for errors in an assertion alone.
pub struct AssertionCheck {
    /// Files and commands of the run.
    pub plan: Plan,
    question: Question,
}

enum Question {
    /// Any error is the fault of the tests.
    Syntax,
    /// An error is their fault if the joined source had it too.
    Types {
        check: TypeCheck,
        joined_errors: String,
    },
}

/// Returns the checks for a job with this result, if its joined assertion may have caused that.
#[must_use]
pub fn assertion_checks(
    language: &Language,
    spec: &JobSpec,
    assertion: &str,
    result: &JobResult,
) -> Vec<AssertionCheck> {
    let mut checks = Vec::new();
    let Some(calls) = spec.checker.calls() else {
        return checks;
    };
    let Some(joined) = joined(language, calls) else {
        return checks;
    };
    if result.outcome.verdict != joined.verdict_of_syntax_error() {
        return checks;
    }
    let tests = joined.tests(&calls.setup, assertion);
    // These continue a function of the program.
    if tests.trim_start().starts_with('}') {
        return checks;
    }

    if let Some(check) = joined.syntax_check(&tests) {
        let mut plan = compile_only(language, spec, check.source);
        let mut command = words(check.command);
        command.push(plan.spec.entrypoint.clone());
        plan.language.compile = Some(command);
        checks.push(AssertionCheck {
            plan,
            question: Question::Syntax,
        });
    }

    if let Some(joined_errors) = compile_errors(result)
        && let Some(check) = joined.type_check(&tests, &joined_errors)
        && check
            .own_errors
            .iter()
            .any(|error| joined_errors.contains(error))
    {
        let program = file(&language.source, check.program.clone());
        let mut plan = compile_only(language, spec, program);
        plan.spec.compile_args.push(check.option.to_owned());
        if joined.join(&mut plan, &check.tests, &check.tests).is_ok() {
            let question = Question::Types {
                check,
                joined_errors,
            };
            checks.push(AssertionCheck { plan, question });
        }
    }
    checks
}

fn compile_only(language: &Language, spec: &JobSpec, source: SourceFile) -> Plan {
    let mut language = language.clone();
    language.run = words(&["true"]);
    language.zygote.clear();
    let spec = JobSpec {
        entrypoint: source.name.clone(),
        files: vec![source],
        limits: spec.limits,
        ..JobSpec::default()
    };
    Plan { language, spec }
}

/// Returns the output of the compiler if it has rejected its source.
fn compile_errors(result: &JobResult) -> Option<String> {
    let compiler = result.output.compile.as_ref()?;
    if compiler.exit_code? == 0 {
        return None;
    }
    let output = [&compiler.stderr[..], &compiler.stdout[..]].concat();
    Some(String::from_utf8_lossy(&output).into_owned())
}

impl AssertionCheck {
    /// Returns the outcome of the job if the check's run has found an error.
    #[must_use]
    pub fn fault(&self, run: &JobResult) -> Option<Outcome> {
        let errors = compile_errors(run)?;
        let error = match &self.question {
            Question::Syntax => errors.trim(),
            // The program may declare what makes the tests right, so both must have the error.
            Question::Types {
                check,
                joined_errors,
            } => (check.reliable_lines)(&errors).into_iter().find(|line| {
                let start = check.own_errors.iter().find_map(|error| line.find(error));
                start.is_some_and(|start| joined_errors.contains(&line[start..]))
            })?,
        };

        let quote: String = error.chars().take(MAX_QUOTE).collect();
        Some(Outcome::failed(
            Party::Checker.failed(Reason::NotCompiled),
            format!("the tests cannot be compiled: {quote}"),
        ))
    }
}
