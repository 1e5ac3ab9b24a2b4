//! Generates the jobs of a load, and the result that each of them must have.

use std::fmt::Write as _;
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use clap::ValueEnum;
use quorun_api::words::Verdict;
use serde::Serialize;
use serde_json::{Value, json};

use super::job::Finished;

/// Wall time limit of every job, in milliseconds. It is high, so that load on the host does not
/// change a verdict.
const WALL_MS: u64 = 30_000;
/// CPU time limit of the endless program, in milliseconds.
const ENDLESS_CPU_MS: u64 = 300;
/// Number of lines that the program `lines` prints.
const LINES: u32 = 500;
/// Number of steps of the program `cpu`.
const STEPS: u32 = 200_000;
/// Number of variants of the program `cpu`. Their results are computed before the load begins.
const SEEDS: u32 = 16;
/// Memory that the program `memory` touches, in MiB.
const MEMORY_MIB: u64 = 64;
/// Maximum number of characters that the program `random` prints.
const LONGEST: u32 = 20_000;
/// Program `modules`. Its imports are the ones that short programs have most often.
const MODULES: &str = "import bisect, collections, copy, datetime, functools, heapq
import itertools, json, math, random, re
print(json.dumps({'gcd': math.gcd(12, 18)}))
";
/// Maximum number of characters shown of a wrong output.
const MAX_QUOTE: usize = 80;

/// Program of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum SampleProgram {
    /// Python prints one line
    Hello,
    /// Python prints 500 lines
    Lines,
    /// Python computes
    Cpu,
    /// Python fills 64 MiB
    Memory,
    /// Python prints a random number of characters, up to 20,000
    Random,
    /// Python runs an endless loop; expects time_limit
    Endless,
    /// C that does not compile; expects compile_error
    Compile,
    /// Python imports eleven standard modules
    Modules,
    /// Python imports NumPy
    Numpy,
}

impl SampleProgram {
    /// All programs.
    pub const ALL: [Self; 9] = [
        Self::Hello,
        Self::Lines,
        Self::Cpu,
        Self::Memory,
        Self::Random,
        Self::Endless,
        Self::Compile,
        Self::Modules,
        Self::Numpy,
    ];

    /// Name in `--mix` and in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hello => "hello",
            Self::Lines => "lines",
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::Random => "random",
            Self::Endless => "endless",
            Self::Compile => "compile",
            Self::Modules => "modules",
            Self::Numpy => "numpy",
        }
    }

    /// Index in [`ALL`](Self::ALL).
    pub const fn index(self) -> usize {
        self as usize
    }
}

/// Relative frequencies of the programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    weights: [u32; SampleProgram::ALL.len()],
}

impl Workload {
    /// Returns a mix of one program.
    pub fn only(program: SampleProgram) -> Self {
        let mut weights = [0; SampleProgram::ALL.len()];
        weights[program.index()] = 1;
        Self { weights }
    }

    /// Programs with a weight above 0.
    pub fn programs(&self) -> impl Iterator<Item = SampleProgram> + '_ {
        SampleProgram::ALL
            .into_iter()
            .filter(|program| self.weights[program.index()] > 0)
    }

    fn draw(&self, random: &mut fastrand::Rng) -> SampleProgram {
        let mut left = random.u32(0..self.weights.iter().sum());
        for program in SampleProgram::ALL {
            match left.checked_sub(self.weights[program.index()]) {
                Some(rest) => left = rest,
                None => return program,
            }
        }
        SampleProgram::Hello
    }
}

impl FromStr for Workload {
    type Err = String;

    /// Parses a text such as `hello=60,lines=10`. A program without a weight gets 1, one that is
    /// not listed gets 0.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut weights = [0; SampleProgram::ALL.len()];
        for part in text.split(',').map(str::trim).filter(|p| !p.is_empty()) {
            let (name, weight) = part.split_once('=').unwrap_or((part, "1"));
            let program = SampleProgram::ALL
                .into_iter()
                .find(|program| program.name() == name)
                .ok_or_else(|| {
                    let names = SampleProgram::ALL.map(SampleProgram::name).join(", ");
                    format!("there is no program \"{name}\"; there are {names}")
                })?;
            weights[program.index()] =
                weight.parse().ok().filter(|w| *w <= 1_000_000).ok_or_else(|| {
                    format!("the weight of {name} is \"{weight}\"; it should be a number up to 1000000, as in hello=60")
                })?;
        }
        if weights.iter().all(|weight| *weight == 0) {
            return Err("no program has a weight; for example hello=60,lines=10".to_owned());
        }
        Ok(Self { weights })
    }
}

impl std::fmt::Display for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts: Vec<_> = self
            .programs()
            .map(|program| format!("{}={}", program.name(), self.weights[program.index()]))
            .collect();
        f.write_str(&parts.join(","))
    }
}

/// Expected result of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expected {
    /// Accepted, with exactly this output.
    Stdout(Arc<str>),
    /// This verdict, without output.
    Verdict(Verdict),
}

impl Expected {
    /// Returns an error that describes the difference if a job ended otherwise.
    pub fn check(&self, finished: &Finished) -> Result<(), String> {
        let (verdict, stdout) = match self {
            Self::Stdout(text) => (Verdict::Accepted, &**text),
            Self::Verdict(verdict) => (*verdict, ""),
        };
        if finished.verdict != verdict {
            return Err(format!(
                "the verdict is {} and should be {verdict}{}",
                finished.verdict,
                finished
                    .message
                    .as_ref()
                    .map_or_else(String::new, |message| format!(" ({message})"))
            ));
        }
        if finished.stdout != stdout {
            return Err(format!(
                "it printed {} and should have printed {}",
                abbreviated(&finished.stdout),
                abbreviated(stdout)
            ));
        }
        Ok(())
    }
}

fn abbreviated(text: &str) -> String {
    let mut start: String = text.chars().take(MAX_QUOTE).collect();
    if start.len() < text.len() {
        start.push('…');
    }
    format!("{start:?} ({} bytes)", text.len())
}

/// Job that is ready to be sent.
#[derive(Clone, Debug)]
pub struct PreparedJob {
    /// Number of the job in the load.
    pub number: u64,
    /// Program of the job.
    pub program: SampleProgram,
    /// Body of the request.
    pub body: Bytes,
    /// Expected result.
    pub expected: Expected,
}

/// Body of a submission.
#[derive(Serialize)]
struct SubmissionBody<'a> {
    language: &'static str,
    source: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    limits: Option<Value>,
    labels: [&'a str; 2],
}

/// Generator of a load's jobs. The same seed and number always give the same job.
#[derive(Clone, Debug)]
pub struct JobGenerator {
    mix: Workload,
    seed: u64,
    run: String,
    padded_to: usize,
    executed: bool,
    /// Offset that is added to every job number.
    from: u64,
    /// If set, every job runs this program.
    fixed: Option<(SampleProgram, String, Expected)>,
    cpu: Arc<[Arc<str>]>,
    lines: Arc<str>,
}

/// Returns the label that holds a job number.
pub fn number_label(number: u64) -> String {
    format!("bench-job-{number}")
}

/// Returns the job number in a label.
pub fn parse_number_label(label: &str) -> Option<u64> {
    label.strip_prefix("bench-job-")?.parse().ok()
}

impl JobGenerator {
    /// Creates a generator. All jobs get the label `run`.
    pub fn new(mix: Workload, seed: u64, run: String) -> Self {
        let lines = (0..LINES).fold(String::new(), |mut text, line| {
            let _ = writeln!(text, "line {line}");
            text
        });
        Self {
            mix,
            seed,
            run,
            padded_to: 0,
            executed: true,
            from: 0,
            fixed: None,
            cpu: (0..SEEDS).map(|seed| cpu_output(seed).into()).collect(),
            lines: lines.into(),
        }
    }

    /// Pads every source to at least this number of bytes.
    pub fn padded(mut self, bytes: usize) -> Self {
        self.padded_to = bytes;
        self
    }

    /// Expects every job to be accepted without output, as the no-op executor answers.
    pub fn not_executed(mut self) -> Self {
        self.executed = false;
        self
    }

    /// Makes every job run the program of `model`, which must be Python.
    pub fn fixed(mut self, model: &PreparedJob) -> Self {
        let body: Value = serde_json::from_slice(&model.body).unwrap_or_default();
        let source = body["source"].as_str().unwrap_or_default().to_owned();
        self.fixed = Some((model.program, source, model.expected.clone()));
        self
    }

    /// Returns the same generator with job numbers that start at `first`.
    pub fn numbered_from(&self, first: u64) -> Self {
        Self {
            from: first,
            ..self.clone()
        }
    }

    /// Label of all jobs of this load.
    pub fn run(&self) -> &str {
        &self.run
    }

    /// Returns the idempotency key of a job, which makes it safe to retry the submission.
    pub fn key(&self, number: u64) -> String {
        format!("{}-{}", self.run, self.from + number)
    }

    /// Generates the job with this number.
    pub fn job(&self, number: u64) -> PreparedJob {
        let number = self.from + number;
        // Spread the seeds, so that consecutive jobs do not start with similar random states.
        let own = self.seed ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut random = fastrand::Rng::with_seed(own);
        let (program, (language, mut source, expected)) = match &self.fixed {
            Some((program, source, expected)) => {
                (*program, ("python", source.clone(), expected.clone()))
            }
            None => {
                let program = self.mix.draw(&mut random);
                (program, self.program(program, &mut random))
            }
        };
        if source.len() < self.padded_to {
            source.push('#');
            let missing = self.padded_to.saturating_sub(source.len());
            source.extend(std::iter::repeat_n('.', missing));
        }
        let limits = match program {
            SampleProgram::Endless => json!({ "wall_ms": WALL_MS, "cpu_ms": ENDLESS_CPU_MS }),
            _ => json!({ "wall_ms": WALL_MS }),
        };
        let request = SubmissionBody {
            language,
            source: &source,
            limits: Some(limits),
            labels: [&self.run, &number_label(number)],
        };
        let body = serde_json::to_vec(&request).unwrap_or_default();
        let expected = if self.executed {
            expected
        } else {
            Expected::Stdout("".into())
        };
        PreparedJob {
            number,
            program,
            body: body.into(),
            expected,
        }
    }

    fn program(
        &self,
        program: SampleProgram,
        random: &mut fastrand::Rng,
    ) -> (&'static str, String, Expected) {
        let printed = |text: &str| Expected::Stdout(text.into());
        match program {
            SampleProgram::Hello => ("python", "print('hello')\n".to_owned(), printed("hello\n")),
            SampleProgram::Lines => (
                "python",
                format!("for n in range({LINES}):\n    print('line', n)\n"),
                Expected::Stdout(Arc::clone(&self.lines)),
            ),
            SampleProgram::Cpu => {
                let seed = random.u32(0..SEEDS);
                let source = format!(
                    "x = {seed}\nfor _ in range({STEPS}):\n    x = (x * 1664525 + 1013904223) & 0xffffffff\nprint(x)\n"
                );
                let answer = Arc::clone(&self.cpu[seed as usize]);
                ("python", source, Expected::Stdout(answer))
            }
            SampleProgram::Memory => {
                let bytes = MEMORY_MIB << 20;
                let source = format!(
                    "data = bytearray({bytes})\nfor at in range(0, len(data), 4096):\n    data[at] = 1\nprint(len(data), sum(data[::4096]))\n"
                );
                (
                    "python",
                    source,
                    printed(&format!("{bytes} {}\n", bytes / 4096)),
                )
            }
            SampleProgram::Random => {
                let (length, first) = (random.u32(1..=LONGEST), random.u32(0..26));
                let source = format!(
                    "print(''.join(chr(97 + ({first} + n * n) % 26) for n in range({length})))\n"
                );
                let letter = |n: u32| {
                    let place = (u64::from(first) + u64::from(n) * u64::from(n)) % 26;
                    char::from(b'a' + u8::try_from(place).unwrap_or(0))
                };
                let mut text: String = (0..length).map(letter).collect();
                text.push('\n');
                ("python", source, Expected::Stdout(text.into()))
            }
            SampleProgram::Endless => (
                "python",
                "while True:\n    pass\n".to_owned(),
                Expected::Verdict(Verdict::TimeLimit),
            ),
            SampleProgram::Compile => (
                "c",
                "int main(void) { return missing; }\n".to_owned(),
                Expected::Verdict(Verdict::CompileError),
            ),
            SampleProgram::Modules => ("python", MODULES.to_owned(), printed("{\"gcd\": 6}\n")),
            SampleProgram::Numpy => (
                "python",
                "import numpy\nprint(numpy.arange(10).sum())\n".to_owned(),
                printed("45\n"),
            ),
        }
    }
}

/// Returns the output of the program `cpu`.
fn cpu_output(seed: u32) -> String {
    let last = (0..STEPS).fold(seed, |x, _| {
        x.wrapping_mul(1_664_525).wrapping_add(1_013_904_223)
    });
    format!("{last}\n")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn jobs(mix: &str) -> JobGenerator {
        JobGenerator::new(mix.parse().unwrap(), 7, "bench-test".to_owned())
    }

    #[test]
    fn workload_is_parsed_and_displayed() {
        let mix: Workload = "hello=60, lines=10,endless=0".parse().unwrap();
        assert_eq!(mix.to_string(), "hello=60,lines=10");
        assert_eq!(Workload::only(SampleProgram::Cpu).to_string(), "cpu=1");
        for (wrong, words) in [
            ("", "no program has a weight"),
            ("hello=0", "no program has a weight"),
            ("hallo=1", "there is no program \"hallo\"; there are hello"),
            ("hello=x", "should be a number"),
            ("hello=-1", "should be a number"),
        ] {
            let error = wrong.parse::<Workload>().unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn same_seed_generates_same_jobs() {
        let (one, other) = (jobs("hello=3,lines=1"), jobs("hello=3,lines=1"));
        let mut hello = 0;
        for number in (0..4000).rev() {
            let job = one.job(number);
            assert_eq!(job.body, other.job(number).body);
            assert!(matches!(
                job.program,
                SampleProgram::Hello | SampleProgram::Lines
            ));
            hello += u32::from(job.program == SampleProgram::Hello);
        }
        assert!((2800..3200).contains(&hello), "{hello} of 4000");
    }

    #[test]
    fn source_is_padded_and_job_numbered() {
        let job = jobs("hello=1").padded(1024).job(42);
        let body: Value = serde_json::from_slice(&job.body).unwrap();
        assert_eq!(body["source"].as_str().unwrap().len(), 1024);
        assert_eq!(body["labels"][0], "bench-test");
        assert_eq!(
            parse_number_label(body["labels"][1].as_str().unwrap()),
            Some(42)
        );
    }

    /// Runs the programs with this host's python3 and compares their output.
    #[test]
    fn expected_output_matches_python() {
        for program in ["hello", "lines", "cpu", "memory", "random", "modules"] {
            let jobs = jobs(program);
            for number in 0..3 {
                let job = jobs.job(number);
                let body: Value = serde_json::from_slice(&job.body).unwrap();
                let mut python = Command::new("python3");
                let output = python.args(["-c", body["source"].as_str().unwrap()]);
                let output = output.output().unwrap();
                let stdout = String::from_utf8(output.stdout).unwrap();
                assert_eq!(job.expected, Expected::Stdout(stdout.into()), "{program}");
            }
        }
    }

    #[test]
    fn wrong_results_are_detected() {
        let mut finished = Finished {
            verdict: Verdict::Accepted,
            stdout: "hello\n".to_owned(),
            ..Finished::default()
        };
        let hello = Expected::Stdout("hello\n".into());
        hello.check(&finished).unwrap();
        let wrong = Expected::Verdict(Verdict::TimeLimit)
            .check(&finished)
            .unwrap_err();
        assert!(
            wrong.contains("accepted and should be time_limit"),
            "{wrong}"
        );
        finished.stdout = "hello".to_owned();
        let wrong = hello.check(&finished).unwrap_err();
        assert!(wrong.contains("\"hello\" (5 bytes)"), "{wrong}");
    }
}
