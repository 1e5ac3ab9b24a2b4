//! The requests to the warden that follow from a task: commands, limits and warm starts.

use std::collections::BTreeMap;
use std::path::Path;

use quorun_languages::HARNESSES;
use quorun_model::job::JobSpec;
use quorun_model::language::{
    Allowance, Language, SOURCE_PLACEHOLDER, SOURCES_PLACEHOLDER, STEM_PLACEHOLDER, preloaded,
};
use quorun_model::{Content, SourceFile, StoredContent, job};
use quorun_sandbox::attempt::files::announced;
use quorun_sandbox::attempt::input;
use quorun_sandbox::directories::box_bytes;
use quorun_warden::protocol::{
    Collect, Limits, Program, Run, Step, TEMPLATE_LEAST_KB, Template, largest_stdin_file,
};

use super::task::Task;
use super::work::Work;

/// Minimum limit on the processes and threads of a compiler. Compilers start more of them than most
/// programs may.
const COMPILE_PROCESSES: u32 = 512;

/// Minimum limits of a compiler on open files and on the stack in KiB, for programs whose own
/// limits are lower.
const COMPILE_OPEN_FILES: u32 = 1024;
const COMPILE_STACK_KB: u64 = 64 << 10;

/// Returns the memory of the compile step in KiB: the program's limit, but at least the language's
/// default. Programs with little memory can therefore be compiled, and whether a program compiles
/// does not depend on the limits of the job that compiled it first.
pub(crate) fn compile_memory_kb(task: &Task) -> u64 {
    task.language
        .limits
        .memory_kb
        .max(task.spec.limits.memory_kb)
}

/// Returns the memory of the program's sandbox in KiB: its limit, and room for a large input.
pub(crate) fn sandbox_memory_kb(task: &Task) -> u64 {
    /// The room grows in these steps, so that there are few kinds of sandboxes.
    const STEP_KB: u64 = 32 << 10;
    let memory_kb = task.spec.limits.memory_kb;
    let inputs = task
        .spec
        .tests
        .iter()
        .map(|case| &case.stdin)
        .chain([&task.spec.stdin]);
    let files = inputs
        .map(Content::size)
        .filter(|size| *size <= largest_stdin_file(memory_kb));
    let input_kb = files.max().unwrap_or(0).div_ceil(1024);
    // Every sandbox has this much to spare.
    let spare_kb = if memory_kb < TEMPLATE_LEAST_KB {
        2 << 10
    } else {
        8 << 10
    };
    memory_kb
        + if input_kb > spare_kb {
            input_kb.next_multiple_of(STEP_KB)
        } else {
            0
        }
}

/// Factor by which a program may exceed the output that is kept before it is ended.
pub const OUTPUT_EXCESS: u64 = 10;

/// Maximum output that is taken from a sandbox for comparison, in bytes, unless the expected text
/// is longer.
const MOST_COMPARED: u64 = 16 << 20;

/// Returns how many bytes of output are compared with an expected text of this length. This covers
/// everything that the program may print, up to [`MOST_COMPARED`]. A right answer is thus not
/// rejected because of the output limit or of insignificant blanks.
pub(crate) fn compared_bytes(limits: &job::Limits, expected: u64) -> u64 {
    let kept = limits.output_kb.saturating_mul(1024);
    let printed = kept.saturating_mul(OUTPUT_EXCESS).min(MOST_COMPARED);
    // Each line of a long answer may end with a blank or a carriage return.
    let blanks = kept.max(expected.min(MOST_COMPARED));
    printed.max(expected.saturating_add(blanks))
}

/// Returns the submitted files as the content of the box.
pub(crate) fn source(task: &Task) -> Program {
    Program::Files(task.spec.files.iter().map(announced).collect())
}

/// Returns the stored files among the submitted ones. The warden asks for their content.
pub(crate) fn stored_sources(task: &Task) -> Vec<StoredContent> {
    let files = task.spec.files.iter();
    files
        .filter_map(|file| file.content.stored().copied())
        .collect()
}

/// Returns the request that compiles and runs a task with the limits of this run.
pub(crate) fn compile_and_run(task: &Task, limits: &job::Limits, program: Program) -> Run {
    let Task { language, spec, .. } = task;
    let room = box_bytes(limits.memory_kb);
    let output_bytes = limits.output_kb.saturating_mul(1024);
    let mut run = Limits {
        cpu_us: limits.cpu_ms.saturating_mul(1000),
        wall_us: limits.wall_ms.saturating_mul(1000),
        memory_kb: limits.memory_kb,
        processes: limits.processes,
        stdout_bytes: output_bytes,
        stderr_bytes: output_bytes,
        printed_bytes: output_bytes.saturating_mul(OUTPUT_EXCESS),
        file_bytes: limits
            .file_kb
            .map_or(room, |file_kb| file_kb.saturating_mul(1024).min(room)),
        open_files: limits.open_files.into(),
        stack_bytes: limits.stack_kb.min(limits.memory_kb) * 1024,
    };

    let compile_memory_kb = compile_memory_kb(task);
    let compile = Limits {
        cpu_us: language.compile_limits.cpu_ms.saturating_mul(1000),
        wall_us: language.compile_limits.wall_ms.saturating_mul(1000),
        memory_kb: compile_memory_kb,
        processes: limits.processes.max(COMPILE_PROCESSES),
        file_bytes: box_bytes(compile_memory_kb),
        open_files: limits.open_files.max(COMPILE_OPEN_FILES).into(),
        stack_bytes: limits.stack_kb.max(COMPILE_STACK_KB).min(compile_memory_kb) * 1024,
        ..run
    };
    if task.work == Work::UnitTests {
        // Their stdout is a report, which can have other output between its lines.
        run.stdout_bytes = output_bytes.max(MOST_COMPARED);
        run.printed_bytes = u64::MAX;
    }

    let language_env = |limits| language.environment(allowance(task, limits)).into_iter();
    let mut argv = language.run_command(&spec.entrypoint, &spec.files, allowance(task, &run));
    argv.extend(spec.args.iter().cloned());
    Run {
        program,
        hold: None,
        data: Vec::new(),
        collect: Collect {
            names: task.outputs().to_vec(),
            bytes: if task.is_auxiliary() {
                // A checker's files are not kept, but can contain the input of another pass.
                compared_bytes(limits, 0)
            } else {
                output_bytes
            },
            whole_bytes: if !task.is_auxiliary() && task.files.stores_outputs() {
                // Holes and links can make the files larger than the box.
                room
            } else {
                0
            },
        },
        compile: language
            .compile_command(&spec.entrypoint, &spec.files, &spec.compile_args)
            .map(|argv| Step {
                argv,
                env: language_env(&compile).collect(),
                limits: compile,
            }),
        run: Some(Step {
            argv,
            env: language_env(&run)
                .chain(spec.env.iter().map(|(k, v)| (k.clone(), v.clone())))
                .collect(),
            limits: run,
        }),
        stdin: Vec::new(),
        stdin_rest: 0,
        close_stdin: true,
        terminal: spec.terminal.map(input::window_size),
        template: None,
        is_series: false,
    }
}

/// Returns the template from which the task's program can be forked. The variables of `hook` lead the
/// interpreter to the code that makes it wait.
///
/// Returns `None` if the language has none or the job does not want one. The same applies to jobs
/// with environment variables, hidden files or a `package.json`, because these may be meant for the
/// start of the interpreter.
pub(crate) fn template(
    task: &Task,
    limits: &Limits,
    hook: &BTreeMap<String, String>,
) -> Option<Template> {
    let Task { language, spec, .. } = task;
    let (program, mut command) = language.run.split_last()?;
    // The interpreter may run a harness, and hand it the program.
    if let [before @ .., harness] = command
        && harness.starts_with(HARNESSES)
    {
        command = before;
    }
    let interpreter = command.first()?;
    if language.preload.is_empty()
        || language.zygote.is_empty()
        // After a compile step, the last word names what that has made.
        || (program != SOURCE_PLACEHOLDER && language.compile.is_none())
        || program.starts_with('-')
        || program == SOURCES_PLACEHOLDER
        || command.iter().any(|word| names_source(word))
        // A relative path leads to a file of the job.
        || (interpreter.contains('/') && !interpreter.starts_with('/'))
        || spec.entrypoint.starts_with('-')
        || spec.fresh_interpreter
        // Its sandbox serves only this job.
        || task.network.is_some()
        || !spec.env.is_empty()
        || has_start_files(task)
    {
        return None;
    }

    // Programs with and without an audience share it.
    let allowance = Allowance {
        watched: false,
        ..allowance(task, limits)
    };
    let mut env = language.environment(allowance);
    env.extend(hook.clone());

    let mut preload = Vec::new();
    let mut needed = Vec::new();
    for (module, words) in language.preload.iter().map(|entry| preloaded(entry)) {
        match words {
            None => preload.push(module.to_owned()),
            Some(words) if mentions(spec, words) => needed.push(module.to_owned()),
            Some(_) => {}
        }
    }

    Some(Template {
        command: Language {
            run: command.to_vec(),
            ..language.clone()
        }
        .run_command("", &[], allowance),
        env: env.into_iter().collect(),
        preload,
        needed,
    })
}

fn names_source(word: &str) -> bool {
    [SOURCE_PLACEHOLDER, SOURCES_PLACEHOLDER, STEM_PLACEHOLDER]
        .iter()
        .any(|placeholder| word.contains(placeholder))
}

/// Returns whether one of the words occurs in a job's source files, those with the extension of its
/// entrypoint that are no harness, or in its assertions. A stored file is not read, and may have any word.
fn mentions(spec: &JobSpec, words: &str) -> bool {
    let extension = Path::new(&spec.entrypoint).extension();
    let is_source = |file: &&SourceFile| {
        let path = Path::new(&file.name);
        path.extension() == extension && !path.starts_with(HARNESSES)
    };
    let has_word = |text: &str| words.split(' ').any(|word| text.contains(word));
    let assertions = spec.checker.calls().filter(|calls| !calls.is_function());
    let sources = spec
        .files
        .iter()
        .filter(is_source)
        .map(|file| &file.content);
    let mut code = sources.chain(
        assertions
            .iter()
            .flat_map(|_| &spec.tests)
            .map(|case| &case.stdin),
    );
    assertions.is_some_and(|calls| has_word(&calls.setup))
        || code.any(|code| {
            code.inline()
                .is_none_or(|code| has_word(&String::from_utf8_lossy(code)))
        })
}

fn has_start_files(task: &Task) -> bool {
    let is_hidden = |name: &str| name.split('/').any(|part| part.starts_with('.'));
    let mut names = task.spec.files.iter().map(|file| &file.name);
    names.any(|name| is_hidden(name) || name == "package.json")
}

/// Returns the values of the placeholders in a language's commands and environment, for a step with
/// these limits.
fn allowance(task: &Task, limits: &Limits) -> Allowance {
    Allowance {
        memory_kb: limits.memory_kb,
        stack_kb: limits.stack_bytes / 1024,
        watched: task.is_watched(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::running::task::tests::task;

    fn limits_of(limits: job::Limits) -> (Limits, Limits) {
        let request = compile_and_run(&task(limits), &limits, Program::Held);
        (request.compile.unwrap().limits, request.run.unwrap().limits)
    }

    #[test]
    fn program_limits_do_not_apply_to_compiler() {
        let (compile, run) = limits_of(job::Limits {
            processes: 1,
            open_files: 20,
            file_kb: Some(3),
            stack_kb: 100,
            ..job::Limits::default()
        });
        assert_eq!(
            (
                run.processes,
                run.open_files,
                run.file_bytes,
                run.stack_bytes
            ),
            (1, 20, 3 << 10, 100 << 10)
        );
        assert_eq!((compile.processes, compile.open_files), (512, 1024));
        assert_eq!(compile.file_bytes, 128 << 20);
        assert_eq!(compile.stack_bytes, 64 << 20);
        assert_eq!(compile.cpu_us, 10_000_000);
    }

    #[test]
    fn file_and_stack_limits_fit_the_sandbox() {
        let small = job::Limits {
            memory_kb: 32 << 10,
            ..job::Limits::default()
        };
        let (_, run) = limits_of(small);
        assert_eq!((run.file_bytes, run.stack_bytes), (16 << 20, 32 << 20));
        let (_, run) = limits_of(job::Limits {
            file_kb: Some(u64::MAX),
            stack_kb: u64::MAX,
            ..small
        });
        assert_eq!((run.file_bytes, run.stack_bytes), (16 << 20, 32 << 20));
    }
}
