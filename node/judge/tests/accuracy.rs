//! Compares the memory and CPU time that Quorun reports for a program with the figures of GNU time.
//! They must agree within 10%.
//!
//! `cargo test -p quorun-judge --release --test integration accuracy:: -- --nocapture --test-threads 1`
//! prints the figures.
//!
//! The image does not contain GNU time, so a few lines of C (`bare`: fork, exec, wait4) replace it.
//! If the host has GNU time, a test compares the two.
//!
//! - Memory is compared with that of the program run bare, in an idle container of the same image.
//! - CPU time depends on what else the host does, so both figures are taken from the same run.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use quorun_judge::{Judge, Task};
use quorun_model::Executor;
use quorun_model::job::{SourceFile, Verdict};
use tempfile::TempDir;

use crate::common;
use crate::common::docker::{docker, require_docker};

const BARE: &str = include_str!("accuracy/bare.c");
const SHAPES: &str = include_str!("accuracy/shapes.c");

/// Maximum difference between the figures, in percent.
const TOLERANCE: f64 = 10.0;

/// Memory in KiB below which the figures are not compared. Before a process becomes the program, it
/// has the memory that it inherited from the warden at the fork, about 650 KiB. Kernels that map a
/// file's cached pages in large units add up to as much again of the warden's code. A smaller
/// program is reported with that value.
const SMALL_KB: f64 = 2048.0;

/// CPU time in microseconds below which the figures are not compared. Only one of them includes the
/// start and the end of the process.
const CPU_FROM_US: f64 = 100_000.0;

/// Resource usage of a program.
#[derive(Clone, Copy, Debug)]
struct Usage {
    memory_kb: f64,
    cpu_us: f64,
}

impl Usage {
    /// Parses the line that `bare` prints.
    fn parse(text: &str) -> Self {
        let (memory, cpu) = text.trim().split_once(' ').unwrap();
        Self {
            memory_kb: memory.parse().unwrap(),
            cpu_us: cpu.parse().unwrap(),
        }
    }

    /// Returns by how many percent the memory exceeds that of `other`, and whether this is within
    /// the tolerance.
    fn memory_beyond(self, other: Self) -> (f64, bool) {
        let percent = beyond(self.memory_kb, other.memory_kb);
        let small = self.memory_kb.max(other.memory_kb) < SMALL_KB;
        (percent, small || percent.abs() <= TOLERANCE)
    }

    /// Returns the same for the CPU time. The percentage is `None` if the CPU time is too short to
    /// compare.
    fn cpu_beyond(self, other: Self) -> (Option<f64>, bool) {
        let percent = (other.cpu_us >= CPU_FROM_US).then(|| beyond(self.cpu_us, other.cpu_us));
        (percent, percent.is_none_or(|cpu| cpu.abs() <= TOLERANCE))
    }
}

fn beyond(ours: f64, theirs: f64) -> f64 {
    100.0 * (ours / theirs - 1.0)
}

/// A program that is run both ways.
struct Shape {
    name: &'static str,
    /// Arguments of the compiled program. A Python program has a source instead.
    arguments: &'static [&'static str],
    python: Option<&'static str>,
    stdin: usize,
}

const fn compiled(name: &'static str, arguments: &'static [&'static str]) -> Shape {
    Shape {
        name,
        arguments,
        python: None,
        stdin: 0,
    }
}

const fn python(name: &'static str, source: &'static str) -> Shape {
    Shape {
        name,
        arguments: &[],
        python: Some(source),
        stdin: 0,
    }
}

const ALL: [Shape; 9] = [
    compiled("C, nothing", &[]),
    Shape {
        stdin: 1 << 20,
        ..compiled("C, nothing, with 1 MiB of stdin", &[])
    },
    compiled("C, touches 50 MiB", &["touch", "50"]),
    compiled("C, touches 150 MiB", &["touch", "150"]),
    compiled("C, computes for 1 s", &["compute", "1000"]),
    compiled("C, calls the kernel for 0.5 s", &["call", "500"]),
    compiled(
        "C, two children of 40 MiB and 0.4 s each",
        &["children", "2"],
    ),
    python("Python, nothing", "pass"),
    python(
        "Python, a list of 3,000,000 numbers",
        "numbers = [n * n for n in range(3_000_000)]; print(sum(numbers))",
    ),
];

/// The compiled programs.
struct Programs {
    directory: TempDir,
    shapes: Bytes,
}

impl Programs {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        for (name, source) in [("bare", BARE), ("shapes", SHAPES)] {
            let file = directory.path().join(format!("{name}.c"));
            fs::write(&file, source).unwrap();
            let output = Command::new("gcc")
                .args(["-O1", "-static", "-o"])
                .arg(directory.path().join(name))
                .arg(&file)
                .output()
                .unwrap();
            assert!(output.status.success(), "{output:?}");
        }
        let shapes = fs::read(directory.path().join("shapes")).unwrap().into();
        Self { directory, shapes }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn task(&self, shape: &Shape) -> Task {
        let mut task = match shape.python {
            Some(source) => common::task(common::python(), source),
            None => {
                // Submitted files are not executable.
                let language = common::language(
                    "program",
                    Some(&["chmod", "755", "{source}"]),
                    &["./{source}"],
                );
                common::task(language, self.shapes.clone())
            }
        };
        // The bare program starts its own interpreter, too.
        task.spec.fresh_interpreter = true;
        task.spec.args = shape.arguments.iter().map(|a| (*a).to_owned()).collect();
        task.spec.stdin = vec![b'x'; shape.stdin].into();
        task
    }

    /// Returns a task that runs the same program through `bare`, which prints the usage.
    fn measured(&self, shape: &Shape) -> Task {
        let mut task = self.task(shape);
        task.language = match shape.python {
            Some(_) => common::language(
                "measured",
                Some(&["chmod", "755", "bare"]),
                &["./bare", "python3", "{source}"],
            ),
            None => common::language(
                "measured",
                Some(&["chmod", "755", "bare", "{source}"]),
                &["./bare", "./{source}"],
            ),
        };
        task.spec.language.clone_from(&task.language.name);
        task.spec.files.push(SourceFile {
            name: "bare".to_owned(),
            content: fs::read(self.path("bare")).unwrap().into(),
            executable: false,
        });
        task
    }
}

/// An environment in which programs run bare.
trait Bare {
    /// Returns a command that runs `bare`. The command to measure is appended to its arguments.
    fn command(&self) -> Command;

    /// Returns the path of the compiled program.
    fn shapes(&self) -> PathBuf;

    /// Stores a Python program and returns its path.
    fn python(&self, source: &str) -> PathBuf;

    fn run(&self, shape: &Shape) -> Usage {
        let mut command = self.command();
        match shape.python {
            Some(source) => command.arg("python3").arg(self.python(source)),
            None => command.arg(self.shapes()),
        };
        let output = command.args(shape.arguments).output().unwrap();
        assert!(output.status.success(), "{}: {output:?}", shape.name);
        Usage::parse(std::str::from_utf8(&output.stdout).unwrap())
    }
}

/// Runs programs on this host.
struct Here<'a>(&'a Programs);

impl Bare for Here<'_> {
    fn command(&self) -> Command {
        Command::new(self.0.path("bare"))
    }

    fn shapes(&self) -> PathBuf {
        self.0.path("shapes")
    }

    fn python(&self, source: &str) -> PathBuf {
        let file = self.0.path("main.py");
        fs::write(&file, source).unwrap();
        file
    }
}

/// Runs programs in an idle container of the image. The container is removed when this value is
/// dropped.
struct Container {
    id: String,
    directory: TempDir,
}

impl Container {
    fn new(programs: &Programs) -> Self {
        let id = docker(&[
            "run",
            "-d",
            "--rm",
            "--network=none",
            common::IMAGE,
            "sleep",
            "600",
        ]);
        let container = Self {
            id,
            directory: tempfile::tempdir().unwrap(),
        };
        container.put(&programs.path("bare"));
        container.put(&programs.path("shapes"));
        container
    }

    fn put(&self, file: &Path) {
        docker(&["cp", file.to_str().unwrap(), &format!("{}:/opt/", self.id)]);
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let _ = Command::new("docker")
            .args(["rm", "-f", "-v", &self.id])
            .output();
    }
}

impl Bare for Container {
    fn command(&self) -> Command {
        let mut command = Command::new("docker");
        command.args(["exec", &self.id, "/opt/bare"]);
        command
    }

    fn shapes(&self) -> PathBuf {
        "/opt/shapes".into()
    }

    fn python(&self, source: &str) -> PathBuf {
        let file = self.directory.path().join("main.py");
        fs::write(&file, source).unwrap();
        self.put(&file);
        "/opt/main.py".into()
    }
}

/// Runs a task. Returns the usage that Quorun reports, and the task's output.
async fn execute(judge: &Judge, task: Task) -> (Usage, String) {
    let result = common::run(judge, task).await;
    assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
    let usage = Usage {
        memory_kb: result.outcome.memory_kb as f64,
        cpu_us: result.outcome.cpu_us as f64,
    };
    (
        usage,
        String::from_utf8(result.output.stdout.to_vec()).unwrap(),
    )
}

async fn compare(judge: &Judge, programs: &Programs, bare: &impl Bare) {
    let mut table = format!(
        "{:42} {:>9} {:>9} {:>7}   {:>9} {:>9} {:>7}\n",
        "program", "bare KiB", "Quorun", "", "time's ms", "Quorun", ""
    );
    let mut far = Vec::new();
    for shape in &ALL {
        let alone = bare.run(shape);
        let (ours, _) = execute(judge, programs.task(shape)).await;
        let (memory, memory_is_near) = ours.memory_beyond(alone);
        let (same_run, printed) = execute(judge, programs.measured(shape)).await;
        let measured = Usage::parse(&printed);
        let (cpu, cpu_is_near) = same_run.cpu_beyond(measured);
        let cpu = cpu.map_or_else(String::new, |cpu| format!("{cpu:+.1}%"));
        writeln!(
            table,
            "{:42} {:9} {:9} {:>+6.1}%   {:9.1} {:9.1} {:>7}",
            shape.name,
            alone.memory_kb,
            ours.memory_kb,
            memory,
            measured.cpu_us / 1000.0,
            same_run.cpu_us / 1000.0,
            cpu,
        )
        .unwrap();
        if !(memory_is_near && cpu_is_near) {
            far.push(shape.name);
        }
    }
    println!("{table}");
    assert!(
        far.is_empty(),
        "further than {TOLERANCE}%: {far:?}\n{table}"
    );
}

#[test]
fn figures_of_containers_are_those_of_the_bare_programs() {
    require_docker();
    let directory = tempfile::tempdir().unwrap();
    let options = common::options(Executor::Docker, directory.path().to_path_buf());
    common::with_judge(options, |judge| async move {
        let programs = Programs::new();
        let bare = Container::new(&programs);
        compare(&judge, &programs, &bare).await;
    });
}

#[test]
fn figures_of_plain_processes_are_those_of_the_bare_programs() {
    let directory = tempfile::tempdir().unwrap();
    let options = common::options(Executor::Process, directory.path().to_path_buf());
    common::with_judge(options, |judge| async move {
        let programs = Programs::new();
        compare(&judge, &programs, &Here(&programs)).await;
    });
}

const GNU_TIME: &str = "/usr/bin/time";

fn gnu_time() -> Result<(), String> {
    let is_there = Path::new(GNU_TIME).exists();
    is_there
        .then_some(())
        .ok_or_else(|| "there is no GNU time to compare with".to_owned())
}

/// Checks that `bare` reports the same figures as GNU time.
#[test(needs = gnu_time())]
fn bare_figures_are_those_of_gnu_time() {
    let programs = Programs::new();
    let bare = Here(&programs);
    for shape in &ALL {
        let report = programs.path("report");
        let mut command = Command::new(GNU_TIME);
        command.args(["-f", "%M %U %S", "-o"]).arg(&report);
        command.arg(programs.path("bare"));
        match shape.python {
            Some(source) => command.arg("python3").arg(bare.python(source)),
            None => command.arg(bare.shapes()),
        };
        let output = command.args(shape.arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let ours = Usage::parse(std::str::from_utf8(&output.stdout).unwrap());
        let report = fs::read_to_string(report).unwrap();
        let figures: Vec<f64> = report
            .split_whitespace()
            .map(|word| word.parse().unwrap())
            .collect();
        // GNU time drops what is less than 10 ms from each of the two times.
        let least = (figures[1] + figures[2]) * 1e6;
        let theirs = Usage {
            memory_kb: figures[0],
            cpu_us: ours.cpu_us.clamp(least, least + 2.0 * 1e4),
        };
        assert!(
            ours.memory_beyond(theirs).1 && ours.cpu_beyond(theirs).1,
            "{}: {ours:?} is far from GNU time's {theirs:?}",
            shape.name
        );
    }
}
