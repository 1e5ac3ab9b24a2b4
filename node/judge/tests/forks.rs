//! Runs programs that are forked from a template. This must not change the behaviour of any program.
//!
//! The programs in `forks/LANGUAGE` run both ways, as a file or as a directory with the language's
//! source file. Comments like `#: stdin 1 2` set a program's input, arguments, limits and output
//! files, and a line that it prints.

mod threads;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use quorun_harness::{by_profile, landlock, namespaces};
use quorun_judge::{Judge, Task, TrialResult};
use quorun_model::Capability;
use quorun_model::job::{JobResult, SourceFile};
use quorun_model::language::Language;
use quorun_sandbox::{Isolation, Labels};

use crate::common::docker::{containers, with_labels, with_options};
use crate::common::{self, seen};
use crate::native::with_isolation;

/// Returns a language whose hook is a preloaded library.
fn hooked(name: &str, source: &str, compile: Option<&[&str]>, run: &[&str]) -> Language {
    let mut language = common::language(name, compile, run);
    let hook = format!("/usr/local/lib/quorun/zygote/{name}.so");
    language.source = source.into();
    language.zygote.insert("LD_PRELOAD".into(), hook);
    language.preload.push("nothing".into());
    language
}

fn ruby() -> Language {
    let mut ruby = hooked("ruby", "main.rb", None, &["ruby", "{source}"]);
    let stack_kb = ruby.limits.stack_kb.to_string();
    ruby.zygote.insert("QUORUN_STACK_KB".into(), stack_kb);
    for (name, value) in [
        ("RUBY_THREAD_VM_STACK_SIZE", "33554432"),
        ("QUORUN_LIVE", "{live}"),
    ] {
        ruby.env.insert(name.into(), value.into());
    }
    ruby
}

fn perl() -> Language {
    let mut perl = hooked("perl", "main.pl", None, &["perl", "{source}"]);
    perl.env.insert("PERL5OPT".into(), "-M5;$|={live}".into());
    perl
}

fn php() -> Language {
    hooked("php", "main.php", None, &["php", "{source}"])
}

/// Returns a language as the standard image defines it, with the limits of these tests.
fn standard(name: &str) -> Language {
    let file: toml::Table = include_str!("../../../sandbox/image/languages.toml")
        .parse()
        .unwrap();
    let mut languages = file["language"].as_array().unwrap().iter();
    let entry = languages
        .find(|entry| entry["name"].as_str() == Some(name))
        .unwrap();
    Language {
        source: entry["source"].clone().try_into().unwrap(),
        compile: entry
            .get("compile")
            .map(|words| words.clone().try_into().unwrap()),
        run: entry["run"].clone().try_into().unwrap(),
        zygote: entry["zygote"].clone().try_into().unwrap(),
        preload: entry["preload"].clone().try_into().unwrap(),
        ..common::language(name, None, &[])
    }
}

fn forks(judge: &Judge) -> u64 {
    judge.sandboxes()["forks"]
}

/// Runs a task and checks whether its program was forked.
async fn run(judge: &Judge, task: &Task, forked: bool) -> JobResult {
    let before = forks(judge);
    let result = common::run(judge, task.clone()).await;
    let runs = task.spec.tests.len().max(1) as u64;
    let expected = if forked { runs } else { 0 };
    assert_eq!(forks(judge) - before, expected, "{result:?}");
    result
}

/// Adds a file, or all files of a directory, to a task.
fn add(task: &mut Task, path: &Path, name: &str) {
    if path.is_dir() {
        for entry in std::fs::read_dir(path).unwrap() {
            let entry = entry.unwrap().path();
            let file = entry.file_name().unwrap().to_str().unwrap();
            let name = format!("{name}/{file}");
            add(task, &entry, name.trim_start_matches('/'));
        }
    } else {
        task.spec.files.push(SourceFile {
            name: name.into(),
            content: std::fs::read(path).unwrap().into(),
            executable: false,
        });
    }
}

/// Returns the task of a program in the directory `forks`, and a text that its output contains.
fn task(language: &Language, path: &Path) -> (Task, String) {
    let source = language.source.as_str();
    let mut task = common::task(language.clone(), "");
    task.spec.files.clear();
    task.spec.entrypoint = source.into();
    add(&mut task, path, if path.is_dir() { "" } else { source });
    let files = &task.spec.files;
    let program = files.iter().find(|file| file.name == source).unwrap();
    let text = String::from_utf8_lossy(program.content.inline().unwrap()).into_owned();
    let marker = match language.name.as_str() {
        "java" | "javascript" | "typescript" => "//: ",
        _ => "#: ",
    };
    let mut printed = String::new();
    for line in text.lines().filter_map(|line| line.strip_prefix(marker)) {
        let (key, value) = line.split_once(' ').unwrap();
        let number = || value.parse().unwrap();
        let words = || value.split(' ').map(str::to_owned).collect();
        let limits = &mut task.spec.limits;
        match key {
            "stdin" => task.spec.stdin = value.replace("\\n", "\n").into(),
            "prints" => printed = format!("{value}\n"),
            "terminal" => task.spec.terminal = Some(*common::no_size().borrow()),
            "args" => task.spec.args = words(),
            "outputs" => task.spec.outputs = words(),
            "cpu_ms" => limits.cpu_ms = number(),
            "wall_ms" => limits.wall_ms = number(),
            "output_kb" => limits.output_kb = number(),
            "memory_kb" => limits.memory_kb = number(),
            "stack_kb" => limits.stack_kb = number(),
            "file_kb" => limits.file_kb = Some(number()),
            "processes" => limits.processes = value.parse().unwrap(),
            "open_files" => limits.open_files = value.parse().unwrap(),
            _ => panic!("{key}"),
        }
    }
    (task, printed)
}

fn programs(language: &Language) -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/forks");
    let entries = std::fs::read_dir(directory.join(&language.name)).unwrap();
    let mut programs: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    programs.sort();
    programs
}

/// Compares forked and plain starts of a language's programs, which are more than `count`.
fn compare_forks(language: Language, count: usize) {
    with_options(
        |_| {},
        move |judge| compare_forks_of(judge, language, count),
    );
}

async fn compare_forks_of(judge: Judge, language: Language, count: usize) {
    let programs = programs(&language);
    assert!(programs.len() > count);
    let mut different = Vec::new();
    for path in programs {
        let (mut task, printed) = task(&language, &path);
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        // Node reads this file at its start.
        let is_forked = !path.join("package.json").exists();
        // In the second round the template has imported its modules, too.
        for _ in 0..by_profile(1, 2) {
            task.spec.fresh_interpreter = true;
            let result = run(&judge, &task, false).await;
            let plain = seen(&result);
            let stdout = String::from_utf8_lossy(&result.output.stdout);
            // The host's Python can lack a library, or the image's deep recursion.
            let is_of_host = !judge.capabilities().has(Capability::Images);
            assert!(is_of_host || stdout.contains(&printed), "{name}: {plain}");
            task.spec.fresh_interpreter = false;
            let forked = seen(&run(&judge, &task, is_forked).await);
            // Only a program that follows a forked one can find a spare.
            let again = seen(&run(&judge, &task, is_forked).await);
            let [plain, forked, again] =
                [plain, forked, again].map(|text| common::without_addresses(&text));
            if let Some(forked) = [forked, again].iter().find(|text| **text != plain) {
                different.push(format!("=== {name}\n{plain}\n=== forked\n{forked}"));
                break;
            }
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
}

fn python() -> Language {
    let mut python = common::python();
    python.source = "main.py".into();
    python
}

#[test(long)]
fn forked_python_is_indistinguishable() {
    compare_forks(python(), 100);
}

#[test(needs = namespaces())]
fn python_of_the_host_is_indistinguishable_with_namespaces() {
    with_isolation(Isolation::Namespaces, compare_forks_of_the_host);
}

#[test(long, needs = landlock())]
fn python_of_the_host_is_indistinguishable_with_landlock() {
    with_isolation(Isolation::Landlock, compare_forks_of_the_host);
}

async fn compare_forks_of_the_host(judge: Judge) {
    let mut python = python();
    python.example = "print(1)".into();
    assert_eq!(
        judge.try_example(&python).await.unwrap(),
        TrialResult::Passed
    );
    compare_forks_of(judge, python, 100).await;
}

#[test(needs = landlock())]
fn python_of_the_host_starts_plainly_after_a_failed_trial() {
    with_isolation(Isolation::Landlock, |judge| async move {
        let mut python = python();
        python.example = "print(1)".into();
        assert_eq!(
            judge.try_example(&python).await.unwrap(),
            TrialResult::Passed
        );
        let mut task = common::task(python, "import json; print(1)");
        common::assert_prints(&run(&judge, &task, true).await, b"1\n");

        // Without `site`, Python does not find the hook.
        let mut without_hook = task.language.clone();
        without_hook.run.insert(1, "-S".into());
        assert_eq!(
            judge.try_example(&without_hook).await.unwrap(),
            TrialResult::Passed
        );
        common::assert_prints(&run(&judge, &task, true).await, b"1\n");
        task.language = without_hook;
        common::assert_prints(&run(&judge, &task, false).await, b"1\n");
    });
}

#[test(long)]
fn forked_ruby_is_indistinguishable() {
    compare_forks(ruby(), 20);
}

#[test(long)]
fn forked_php_is_indistinguishable() {
    compare_forks(php(), 15);
}

#[test]
fn forked_perl_is_indistinguishable() {
    compare_forks(perl(), 15);
}

#[test]
fn forked_node_is_indistinguishable() {
    compare_forks(standard("javascript"), 20);
    compare_forks(standard("typescript"), 0);
}

#[test]
fn forked_java_is_indistinguishable() {
    compare_forks(standard("java"), 10);
}

#[test]
fn languages_that_take_turns_keep_their_templates() {
    with_labels(
        |options| options.slots = 1,
        |judge, labels| async move {
            let tasks = [
                common::task(common::python(), "print(1)"),
                common::task(ruby(), "puts 1"),
                common::task(perl(), "print qq(1\\n)"),
                common::task(php(), "1\n"),
                common::task(standard("javascript"), "console.log(1)"),
            ];
            let mut rounds = Vec::new();
            for _ in 0..2 {
                for task in &tasks {
                    // Another sandbox would be ordered while this one is cleaned.
                    common::sandboxes(&judge, |counts| counts["busy"] == 0).await;
                    common::assert_prints(&run(&judge, task, true).await, b"1\n");
                }
                rounds.push(templates(&labels));
            }
            assert_eq!(rounds[0].len(), tasks.len());
            assert_eq!(rounds[0], rounds[1]);

            // Further templates displace others, so that they do not take the memory of jobs.
            let oldest = &tasks[0];
            for stack_kb in [8 << 10, 16 << 10] {
                let mut node = tasks[4].clone();
                node.spec.limits.stack_kb = stack_kb;
                common::sandboxes(&judge, |counts| counts["busy"] == 0).await;
                common::assert_prints(&run(&judge, &node, true).await, b"1\n");
            }
            // Those return after some plain starts.
            for is_forked in [false; 8].into_iter().chain([true]) {
                common::sandboxes(&judge, |counts| counts["busy"] == 0).await;
                common::assert_prints(&run(&judge, oldest, is_forked).await, b"1\n");
            }
        },
    );
}

#[test]
fn hooked_programs_stay_in_their_forks() {
    with_options(
        |_| {},
        |judge| async move {
            // A fork that falls back on a plain start no longer has its hook.
            for (language, source) in [
                (ruby(), "print File.read('/proc/self/maps')['zygote']"),
                (
                    perl(),
                    "open F, '/proc/self/maps'; print join('', <F>) =~ /(zygote)/",
                ),
                (
                    standard("javascript"),
                    "process.stdout.write(/zygote/.exec(require('fs').readFileSync('/proc/self/maps'))[0])",
                ),
                (
                    php(),
                    "<?= substr(strstr(file_get_contents('/proc/self/maps'), 'zygote'), 0, 6);",
                ),
            ] {
                let task = common::task(language, source);
                common::assert_prints(&run(&judge, &task, true).await, b"zygote");
            }
        },
    );
}

#[test]
fn settings_of_a_job_reach_its_interpreter() {
    with_options(
        |_| {},
        |judge| async move {
            let source = "import sys; print(sys.flags.hash_randomization, 'late' in sys.modules)";
            let usual = common::task(common::python(), source);
            common::assert_prints(&run(&judge, &usual, true).await, b"1 False\n");

            let mut seeded = usual.clone();
            seeded.spec.env.insert("PYTHONHASHSEED".into(), "0".into());
            common::assert_prints(&run(&judge, &seeded, false).await, b"0 False\n");

            let mut customized = usual;
            for (name, content) in [("late", ""), ("usercustomize", "import late")] {
                customized.spec.files.push(SourceFile {
                    name: format!(".local/lib/python3.13/site-packages/{name}.py"),
                    content: content.into(),
                    executable: false,
                });
            }
            common::assert_prints(&run(&judge, &customized, false).await, b"1 True\n");
        },
    );
}

/// Returns a field of `/proc/PID/stat`, counted from 0, if the process still exists.
fn stat(pid: &str, field: usize) -> Option<String> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.split(' ').nth(field).map(str::to_owned)
}

/// Returns the process ids of the templates in a node's sandboxes, and those of their spares.
fn templates_and_spares(labels: &Labels) -> (Vec<String>, Vec<String>) {
    // One that is being created has no processes, and the command fails.
    let top = |container: String| {
        let mut command = Command::new("docker");
        let output = command.args(["top", &container, "-o", "pid,uid"]).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    let processes: Vec<String> = containers(labels).into_iter().map(top).collect();
    let lines = processes.iter().flat_map(|text| text.lines());
    lines
        .filter_map(|line| line.trim().strip_suffix(" 9999"))
        .map(|pid| pid.trim().to_owned())
        // A template leads the session that its spare is in.
        .partition(|pid| stat(pid, 5).as_ref() == Some(pid))
}

fn templates(labels: &Labels) -> Vec<String> {
    templates_and_spares(labels).0
}

#[test]
fn idle_template_is_renewed_after_many_programs() {
    with_labels(
        |options| options.slots = 1,
        |judge, labels| async move {
            let task = common::task(common::python(), "print(hash('x'))");
            let seed = run(&judge, &task, true).await.output.stdout;
            // Later, it could be renewed while the engine lists it.
            let worn = templates(&labels);
            assert_eq!(worn.len(), 1);
            for _ in 1..100 {
                // Another sandbox would be ordered while this one is cleaned.
                common::sandboxes(&judge, |counts| counts["busy"] == 0).await;
                assert_eq!(run(&judge, &task, true).await.output.stdout, seed);
            }
            let deadline = Instant::now() + common::TIMEOUT;
            while templates(&labels).iter().any(|pid| worn.contains(pid)) {
                assert!(Instant::now() < deadline, "{worn:?} are still there");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            let next = run(&judge, &task, true).await;
            assert_ne!(next.output.stdout, seed);
        },
    );
}

/// Runs programs until one has begun in a spare, and another spare waits. Returns the spares.
async fn spares(judge: &Judge, labels: &Labels) -> Vec<String> {
    let started = "print(open('/proc/self/stat').read().split()[21], end='')";
    let task = common::task(common::python(), started);
    let deadline = Instant::now() + common::TIMEOUT;
    loop {
        let before = templates_and_spares(labels).1;
        let starts: Vec<_> = before.iter().filter_map(|pid| stat(pid, 21)).collect();
        let start = run(judge, &task, true).await.output.stdout;
        let after = templates_and_spares(labels).1;
        let is_new = |pid| !before.contains(pid);
        if starts.iter().any(|known| known.as_bytes() == &start[..]) && after.iter().any(is_new) {
            return after;
        }
        assert!(Instant::now() < deadline, "no program began in a spare");
    }
}

#[test]
fn spare_becomes_the_next_program_or_gives_way() {
    with_labels(
        |_| {},
        |judge, labels| async move {
            const COUNT: &str = "import glob, os
print(sum(os.stat(name).st_uid == 9999 for name in glob.glob('/proc/[0-9]*')) <= 1)";
            let forked = common::task(common::python(), COUNT);
            let mut plain = forked.clone();
            plain.spec.fresh_interpreter = true;
            let numpy = common::task(common::python(), format!("import numpy; {COUNT}"));
            for (task, is_forked) in [(&forked, true), (&plain, false), (&numpy, true)] {
                spares(&judge, &labels).await;
                // There is no process of that user but the template.
                common::assert_prints(&run(&judge, task, is_forked).await, b"True\n");
            }

            let mut rejected = forked.clone();
            let mut file = rejected.spec.files[0].clone();
            file.name += "/below";
            rejected.spec.files.push(file);
            spares(&judge, &labels).await;
            run(&judge, &rejected, false).await;

            // Only root succeeds in this.
            let killed = spares(&judge, &labels).await;
            let mut kill = Command::new("kill");
            kill.arg("-9").args(killed).status().unwrap();
            common::assert_prints(&run(&judge, &forked, true).await, b"True\n");

            spares(&judge, &labels).await;
            common::sandboxes(&judge, |counts| counts["busy"] == 0).await;
            let counts = judge.sandboxes();
            for reason in ["unclean", "ended", "hung", "broken"] {
                let count = counts.get(&format!("discarded.{reason}"));
                assert_eq!(count.unwrap_or(&0), &0, "{counts:?}");
            }
        },
    );
}

#[test]
fn programs_do_not_pay_for_the_imports_of_their_template() {
    with_options(
        |_| {},
        |judge| async move {
            // An import of numpy takes longer.
            let cheap = |source: &'static str| {
                let mut task = common::task(common::python(), source);
                task.spec.limits.cpu_ms = 50;
                task
            };
            // Most of these arrive while the template imports a module.
            for _ in 0..2 * common::PRELOAD.len() {
                let result = run(&judge, &cheap("print('hello')"), true).await;
                common::assert_prints(&result, b"hello\n");
            }
            // No program has named numpy yet.
            let maps = cheap("print('_multiarray' in open('/proc/self/maps').read())");
            common::assert_prints(&run(&judge, &maps, true).await, b"False\n");
            let first = cheap("import numpy; print(numpy.arange(3).sum())");
            common::assert_prints(&run(&judge, &first, true).await, b"3\n");
        },
    );
}

#[test]
fn forks_can_be_switched_off() {
    let hello = || common::task(common::python(), "print('hello')");
    with_options(
        |_| {},
        move |judge| async move {
            run(&judge, &hello(), true).await;
            let mut fresh = hello();
            fresh.spec.fresh_interpreter = true;
            let mut without_template = hello();
            without_template.language.preload.clear();
            for task in [fresh, without_template] {
                common::assert_prints(&run(&judge, &task, false).await, b"hello\n");
            }
        },
    );
    with_options(
        |options| options.templates = false,
        move |judge| async move {
            common::assert_prints(&common::run(&judge, hello()).await, b"hello\n");
            assert!(!judge.sandboxes().contains_key("forks"));
        },
    );
}
