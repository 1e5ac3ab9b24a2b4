//! Sandboxes to attack, and the ordinary job that runs after each attack.
//!
//! Each test starts its own judge with one sandbox, so no test depends on what another has left.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorun_harness::by_executor;
use quorun_judge::{JobStreams, Judge, Task, Work};
use quorun_model::Executor;
use quorun_model::job::{JobId, JobResult, JobSpec, Limits, SourceFile, StepLimits, Verdict};
use quorun_model::language::Language;
use quorun_sandbox::{Health, JobFiles, Labels, Options};
use quorun_tests::engine::Sweep;
use quorun_tests::{Engine, LONG, eventually};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

const IMAGE: &str = match option_env!("QUORUN_TEST_IMAGE") {
    Some(image) => image,
    None => concat!("quorun/sandbox:", env!("CARGO_PKG_VERSION")),
};

/// Enough memory for interpreters and gcc, and small enough to exhaust quickly.
const SMALL_KB: u64 = 128 << 10;

/// Memory for the larger compilers.
const LARGE_KB: u64 = 512 << 10;

/// Time beyond its own limits after which a job counts as hung.
const SLACK: Duration = Duration::from_secs(90);

/// Captured output of each stream, in KiB.
pub(crate) const OUTPUT_KB: u64 = 64;

/// Maximum number of processes and threads of a job.
pub(crate) const PROCESSES: u32 = 64;

/// Compile and run commands of a language. A single source file is named after the first word.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Toolchain {
    source: &'static str,
    compile: Option<&'static [&'static str]>,
    run: &'static [&'static str],
}

const PYTHON: Toolchain = interpreter("main.py", &["python3", "{source}"]);
const RUBY: Toolchain = interpreter("main.rb", &["ruby", "{source}"]);
const PHP: Toolchain = interpreter("main.php", &["php", "{source}"]);
const PERL: Toolchain = interpreter("main.pl", &["perl", "{source}"]);
/// Perl with its template. The other one starts plainly, and inspects the sandbox after an attack.
const FORKED_PERL: Toolchain = interpreter("main.pl", &["/usr/bin/perl", "{source}"]);
const BASH: Toolchain = interpreter("main.sh", &["bash", "{source}"]);
const DASH: Toolchain = interpreter("main.dash", &["dash", "{source}"]);
const C: Toolchain = compiled(
    "main.c",
    &["gcc", "-std=gnu17", "-w", "-o", "main", "{source}"],
);
const CPP: Toolchain = compiled(
    "main.cpp",
    &["g++", "-std=gnu++20", "-w", "-o", "main", "{source}"],
);
const RUST: Toolchain = compiled(
    "main.rs",
    &["rustc", "--edition", "2021", "-o", "main", "{source}"],
);

/// A compile step that runs any script, as an exploited compiler could.
const SCRIPTS: Toolchain = Toolchain {
    source: "build.sh",
    compile: Some(&["bash", "{source}"]),
    run: &["dash", "run.sh"],
};

impl Toolchain {
    /// Returns the environment that makes an interpreter wait as a template.
    fn zygote(self) -> BTreeMap<String, String> {
        let hook = |name: &str| format!("/usr/local/lib/quorun/zygote/{name}");
        match self.run[0] {
            "python3" => BTreeMap::from([("PYTHONPATH".into(), hook("python"))]),
            "/usr/bin/perl" => BTreeMap::from([("LD_PRELOAD".into(), hook("perl.so"))]),
            "php" => BTreeMap::from([("LD_PRELOAD".into(), hook("php.so"))]),
            "ruby" => BTreeMap::from([
                ("LD_PRELOAD".into(), hook("ruby.so")),
                (
                    "QUORUN_STACK_KB".into(),
                    Limits::default().stack_kb.to_string(),
                ),
            ]),
            _ => BTreeMap::new(),
        }
    }
}

const fn interpreter(source: &'static str, run: &'static [&'static str]) -> Toolchain {
    Toolchain {
        source,
        compile: None,
        run,
    }
}

const fn compiled(source: &'static str, compile: &'static [&'static str]) -> Toolchain {
    Toolchain {
        source,
        compile: Some(compile),
        run: &["./main"],
    }
}

/// A job whose limits a busy host does not reach, unless the test lowers them.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    toolchain: Toolchain,
    files: Vec<SourceFile>,
    stdin: Bytes,
    args: Vec<String>,
    env: BTreeMap<String, String>,
    times: StepLimits,
    compile_times: StepLimits,
    output_kb: u64,
    outputs: Vec<String>,
    cancelled: bool,
}

impl Job {
    fn new(toolchain: Toolchain, source: impl Into<Bytes>) -> Self {
        let patient = StepLimits {
            cpu_ms: 20_000,
            wall_ms: 60_000,
        };
        Self {
            toolchain,
            files: Vec::new(),
            stdin: Bytes::new(),
            args: Vec::new(),
            env: BTreeMap::new(),
            times: patient,
            compile_times: patient,
            output_kb: OUTPUT_KB,
            outputs: Vec::new(),
            cancelled: false,
        }
        .file(toolchain.source, source)
    }

    pub(crate) fn python(source: impl Into<Bytes>) -> Self {
        Self::new(PYTHON, source)
    }

    #[allow(dead_code, reason = "only the attacks on templates use it")]
    pub(crate) fn ruby(source: impl Into<Bytes>) -> Self {
        Self::new(RUBY, source)
    }

    #[allow(dead_code, reason = "only the attacks on templates use it")]
    pub(crate) fn php(code: &str) -> Self {
        Self::new(PHP, format!("<?php {code}"))
    }

    pub(crate) fn perl(source: impl Into<Bytes>) -> Self {
        Self::new(PERL, source)
    }

    #[allow(dead_code, reason = "only the attacks on templates use it")]
    pub(crate) fn forked_perl(source: &'static str) -> Self {
        Self::new(FORKED_PERL, source)
    }

    pub(crate) fn bash(source: impl Into<Bytes>) -> Self {
        Self::new(BASH, source)
    }

    /// Returns a job for a shell that does not change any signal handlers and starts in a
    /// millisecond.
    pub(crate) fn dash(source: impl Into<Bytes>) -> Self {
        Self::new(DASH, source)
    }

    pub(crate) fn c(source: impl Into<Bytes>) -> Self {
        Self::new(C, source)
    }

    pub(crate) fn cpp(source: impl Into<Bytes>) -> Self {
        Self::new(CPP, source)
    }

    pub(crate) fn rust(source: impl Into<Bytes>) -> Self {
        Self::new(RUST, source)
    }

    /// Returns a job with one shell script for the compile step and one for the run step.
    pub(crate) fn scripts(build: impl Into<Bytes>, run: impl Into<Bytes>) -> Self {
        Self::new(SCRIPTS, build).file("run.sh", run)
    }

    /// Adds a file after the existing ones.
    pub(crate) fn file(mut self, name: impl Into<String>, content: impl Into<Bytes>) -> Self {
        self.files.push(SourceFile {
            name: name.into(),
            content: Bytes::into(content.into()),
            executable: false,
        });
        self
    }

    pub(crate) fn stdin(mut self, stdin: impl Into<Bytes>) -> Self {
        self.stdin = stdin.into();
        self
    }

    #[expect(
        clippy::needless_pass_by_value,
        reason = "numbers and texts alike, without a sign before them"
    )]
    pub(crate) fn arg(mut self, arg: impl ToString) -> Self {
        self.args.push(arg.to_string());
        self
    }

    pub(crate) fn env(mut self, name: &str, value: &str) -> Self {
        self.env.insert(name.to_owned(), value.to_owned());
        self
    }

    pub(crate) fn cpu_ms(mut self, cpu_ms: u64) -> Self {
        self.times.cpu_ms = cpu_ms;
        self
    }

    /// Gives it time for very many system calls, which are slow in gVisor: a fork takes about 20 ms.
    pub(crate) fn with_many_calls(self) -> Self {
        let cpu_ms = quorun_harness::by_kernel(20_000, 180_000);
        self.cpu_ms(cpu_ms).wall_ms(3 * cpu_ms)
    }

    pub(crate) fn wall_ms(mut self, wall_ms: u64) -> Self {
        self.times.wall_ms = wall_ms;
        self
    }

    pub(crate) fn output_kb(mut self, output_kb: u64) -> Self {
        self.output_kb = output_kb;
        self
    }

    /// Requests a file to be returned.
    pub(crate) fn output(mut self, name: impl Into<String>) -> Self {
        self.outputs.push(name.into());
        self
    }

    /// Cancels the job as soon as it prints something.
    pub(crate) fn cancelled(mut self) -> Self {
        self.cancelled = true;
        self
    }

    pub(crate) fn compile_cpu_ms(mut self, cpu_ms: u64) -> Self {
        self.compile_times.cpu_ms = cpu_ms;
        self
    }

    pub(crate) fn compile_wall_ms(mut self, wall_ms: u64) -> Self {
        self.compile_times.wall_ms = wall_ms;
        self
    }

    /// Converts the job. Only this function creates the types of the judge and the ledger.
    fn task(&self, memory_kb: u64) -> Task {
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        let limits = Limits {
            cpu_ms: self.times.cpu_ms,
            wall_ms: self.times.wall_ms,
            memory_kb,
            processes: PROCESSES,
            output_kb: self.output_kb,
            ..Limits::default()
        };
        let language = Language {
            name: "attack".to_owned(),
            aliases: Vec::new(),
            title: "Attack".to_owned(),
            image: IMAGE.to_owned(),
            source: self.toolchain.source.to_owned(),
            compile: self.toolchain.compile.map(words),
            run: words(self.toolchain.run),
            env: BTreeMap::new(),
            zygote: self.toolchain.zygote(),
            preload: match self.toolchain.run[0] {
                "python3" => ["json", "random", "numpy"].map(str::to_owned).to_vec(),
                "ruby" | "/usr/bin/perl" | "php" => vec!["nothing".to_owned()],
                _ => Vec::new(),
            },
            extensions: Vec::new(),
            limits,
            compile_limits: self.compile_times,
            example: String::new(),
            version_command: None,
            requires: Vec::new(),
            network: Vec::new(),
        };
        let spec = JobSpec {
            language: language.name.clone(),
            definition: None,
            files: self.files.clone(),
            entrypoint: self.toolchain.source.to_owned(),
            stdin: self.stdin.clone().into(),
            args: self.args.clone(),
            env: self.env.clone(),
            limits,
            labels: Vec::new(),
            tests: Vec::new(),
            interactive: false,
            terminal: None,
            stop_on_failure: false,
            outputs: self.outputs.clone(),
            isolation_key: None,
            owner: None,
            retention_ms: 0,
            max_attempts: 3,
            ..JobSpec::default()
        };
        Task {
            job: JobId::new(uuid::Uuid::now_v7()),
            attempt: 1,
            work: Work::Plain,
            language,
            spec,
            checker: None,
            grader: None,
            solution: None,
            files: JobFiles::default(),
            network: None,
        }
    }

    fn patience(&self) -> Duration {
        Duration::from_millis(self.times.wall_ms + self.compile_times.wall_ms) + SLACK
    }
}

/// The expected fate of the sandbox after an attack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum After {
    /// The sandbox is reused.
    Kept,
    /// The sandbox is discarded. This happens after every out-of-memory kill, since the kernel may
    /// have killed any process, and after a job that has looked up many paths.
    Discarded,
    /// Both outcomes are possible.
    Either,
}

/// A judge with one slot and one sandbox.
pub(crate) struct Sandbox {
    runtime: Runtime,
    judge: Judge,
    upkeep: JoinHandle<()>,
    /// `None` if the sandbox is native.
    engine: Option<Engine>,
    memory_kb: u64,
    cluster: String,
    /// Removes what a failed test leaves. Dropped after all fields above.
    _sweep: Option<Sweep>,
    _data: tempfile::TempDir,
}

impl Sandbox {
    /// Starts a judge.
    fn start(memory_kb: u64) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let kind = by_executor(Executor::Docker, Executor::Native);
        let engine = (kind == Executor::Docker).then(|| runtime.block_on(Engine::find()));
        let data = tempfile::tempdir().expect("a directory");
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let cluster = format!("attacks-{}-{number}", std::process::id());
        let labels = Labels {
            cluster: cluster.clone(),
            node: 1,
            incarnation: 1,
        };
        quorun_sandbox::provide_warden(&quorun_embedded::WARDEN);
        let options = Options {
            images: vec![(IMAGE.to_owned(), memory_kb)],
            // Sandboxes are only replaced because of what a job did.
            max_jobs_per_sandbox: Some(u32::MAX),
            runtime: quorun_harness::runtime(),
            ..Options::new(kind, 1, labels, data.path().to_path_buf())
        };
        let (judge, upkeep) = {
            let _context = runtime.enter();
            quorun_judge::start(options).expect("an executor")
        };
        let upkeep = runtime.spawn(upkeep);
        let sandbox = Self {
            runtime,
            judge,
            upkeep,
            engine,
            memory_kb,
            _sweep: (kind == Executor::Docker).then(|| Sweep::of(&cluster)),
            cluster,
            _data: data,
        };
        sandbox.runtime.block_on(async {
            let mut health = sandbox.judge.health();
            tokio::time::timeout(LONG, health.wait_for(|health| *health == Health::Ready))
                .await
                .expect("the executor gets ready")
                .expect("the executor lives");
        });
        sandbox.settle();
        sandbox
    }

    /// Returns the memory of the sandbox, in KiB.
    pub(crate) fn memory_kb(&self) -> u64 {
        self.memory_kb
    }

    /// Returns the number of sandboxes discarded since the start.
    pub(crate) fn discarded(&self) -> u64 {
        self.judge.sandboxes()["discarded"]
    }

    /// Waits until the only sandbox is clean and free, or its replacement has started. An earlier
    /// job would get a second sandbox and prove nothing about the first.
    fn settle(&self) {
        self.runtime.block_on(eventually(
            "one sandbox, and that is free",
            async || match self.judge.sandboxes() {
                counts if counts["warm"] == 1 && counts["busy"] + counts["starting"] == 0 => Ok(()),
                counts => Err(format!("{counts:?}")),
            },
        ));
    }

    /// Returns one of the counters of the judge, such as `forks`, the number of programs forked
    /// from a template.
    pub(crate) fn count(&self, name: &str) -> u64 {
        self.judge.sandboxes().get(name).copied().unwrap_or(0)
    }

    /// Runs a job and waits until its sandbox has been cleaned.
    ///
    /// Asserts that the job has a verdict, and that it is not an internal error.
    #[track_caller]
    pub(crate) fn run(&self, job: &Job) -> JobResult {
        let task = job.task(self.memory_kb);
        let streams = JobStreams::default();
        let log = streams.output.clone();
        let result = self.runtime.block_on(async {
            let cancel = CancellationToken::new();
            let run = async {
                let result = self.judge.execute(task, streams, cancel.clone()).await;
                log.close();
                result
            };
            let watch = async {
                if job.cancelled && log.read([0, 0], 0).next().await.is_some() {
                    cancel.cancel();
                }
            };
            let (result, ()) =
                tokio::time::timeout(job.patience(), async { tokio::join!(run, watch) })
                    .await
                    .expect("the job ends");
            result.expect("the executor is available")
        });
        self.settle();
        assert_ne!(
            result.outcome.verdict,
            Verdict::InternalError,
            "{}",
            show(&result)
        );
        result
    }

    /// Runs an attack, then checks the state of the sandbox and runs an ordinary job.
    #[track_caller]
    pub(crate) fn attack(&self, after: After, job: &Job) -> JobResult {
        let (before, worn) = (self.discarded(), self.count("discarded.worn"));
        let result = self.run(job);
        // Connections and garbage wear a sandbox of gVisor.
        let worn = quorun_harness::by_kernel(0, self.count("discarded.worn") - worn);
        let discarded = self.discarded() - before;
        let right = match after {
            After::Kept => discarded == worn,
            After::Discarded => discarded == 1,
            After::Either => discarded <= 1,
        };
        assert!(
            right,
            "{after:?} is right, {discarded} discarded: {}",
            show(&result)
        );
        self.next_job_is_normal();
        result
    }

    /// Runs an attack that must exit successfully, and returns its output.
    #[track_caller]
    pub(crate) fn attack_prints(&self, after: After, job: &Job) -> String {
        let result = self.attack(after, job);
        assert_eq!(
            result.outcome.verdict,
            Verdict::Accepted,
            "{}",
            show(&result)
        );
        text(&result)
    }

    /// Runs a job that checks its sandbox for anything that does not belong to it.
    #[track_caller]
    pub(crate) fn next_job_is_normal(&self) {
        // Any job can be the one at which gVisor's garbage reaches its limit.
        let discarded =
            || self.discarded() - quorun_harness::by_kernel(0, self.count("discarded.worn"));
        let before = discarded();
        let result = self.run(
            &Job::perl(NORMAL)
                .stdin("stdin\n")
                .arg(by_executor("docker", "native")),
        );
        // gVisor has no files for queues and for the objects of System V.
        let in_gvisor = NORMAL_PRINTS
            .replace("queues: ", "queues: none")
            .replace("0 0 0", "none none none");
        // A native sandbox hides these, and the lists of sockets.
        let native = in_gvisor.replace("sockets: 0", "sockets: none");
        assert_eq!(
            (result.outcome.verdict, text(&result).as_str()),
            (
                Verdict::Accepted,
                quorun_harness::by_kernel(by_executor(NORMAL_PRINTS, &native), &in_gvisor)
            ),
            "{}",
            show(&result)
        );
        assert_eq!(discarded(), before, "a normal job keeps its sandbox");
    }

    /// Stops the judge and checks that it left nothing.
    fn stop(self) {
        self.runtime.block_on(async {
            tokio::time::timeout(LONG, self.judge.shutdown())
                .await
                .expect("the executor shuts down");
        });
        let upkeep = self.runtime.block_on(self.upkeep);
        upkeep.expect("the upkeep ends by itself");
        if let Some(engine) = &self.engine {
            let left = self.runtime.block_on(engine.containers(&self.cluster));
            assert!(left.is_empty(), "left on the engine: {left:?}");
        }
    }
}

/// An ordinary job. It reads input, computes, uses memory and its directories, and reports what it
/// finds.
const NORMAL: &str = r#"
sub list {
    opendir(my $folder, $_[0]) or return "none";
    return join(" ", sort(grep { !/^\.\.?$/ } readdir($folder)));
}
# Lines after the heading.
sub lines {
    open(my $file, "<", $_[0]) or return "none";
    my @lines = grep { $_[1] eq "" or /$_[1]/ } <$file>;
    return scalar(@lines) - ($_[1] eq "" ? 1 : 0);
}
$| = 1;
print "stdin: ", scalar(<STDIN>);
print "box: ", list("/box"), "\n";
print "tmp: ", list("/tmp"), "\n";
print "shared memory: ", list("/dev/shm"), "\n";
print "queues: ", list("/dev/mqueue"), "\n";
# A template has a user that no job has, and a socket with two ends.
my @processes = grep { /^\d+$/ and $_ != 1 and $_ != $$ } split(" ", list("/proc"));
my @others = grep { (stat("/proc/$_"))[4] != 9999 } @processes;
# A native sandbox shows the processes of its programs, and no others.
my $is_native = $ARGV[0] eq "native";
@others = grep { open(my $file, "<", "/proc/$_/stat") } @processes if $is_native;
print "processes: @others\n";
print "environment: ", join(" ", sort(keys(%ENV))), "\n";
print "system v: ", join(" ", map { lines("/proc/sysvipc/$_", "") } "shm", "sem", "msg"), "\n";
my $sockets = lines("/proc/net/unix", "");
print "unix sockets: ", $is_native ? $sockets : $sockets - 2 * (@processes - @others), "\n";
print "listening: ", lines("/proc/net/tcp", " 0A ") + lines("/proc/net/tcp6", " 0A "), "\n";
my $size = 8 << 20;
my $memory = "x" x $size;
for my $folder ("/box", "/tmp") {
    open(my $file, ">", "$folder/written") or die("$folder: $!");
    print $file $memory or die("$folder: $!");
    close($file) or die("$folder: $!");
}
my $child = fork() // die("fork: $!");
exit(7) if $child == 0;
waitpid($child, 0);
print "child: ", $? >> 8, "\n";
print "written: ", -s "/box/written", " ", -s "/tmp/written", " ", length($memory), "\n";
"#;

const NORMAL_PRINTS: &str = "\
stdin: stdin
box: main.pl
tmp: 
shared memory: 
queues: 
processes: 
environment: HOME LANG LOGNAME PATH TMPDIR USER
system v: 0 0 0
unix sockets: 0
listening: 0
child: 7
written: 8388608 8388608 8388608
";

/// Runs a test in a sandbox with little memory.
pub(crate) fn small(test: impl FnOnce(&Sandbox)) {
    with(SMALL_KB, test);
}

/// Runs a test in a sandbox with enough memory for the larger compilers.
pub(crate) fn large(test: impl FnOnce(&Sandbox)) {
    with(LARGE_KB, test);
}

fn with(memory_kb: u64, test: impl FnOnce(&Sandbox)) {
    let sandbox = Sandbox::start(memory_kb);
    test(&sandbox);
    sandbox.stop();
}

/// Returns the output of the program.
pub(crate) fn text(result: &JobResult) -> String {
    String::from_utf8_lossy(&result.output.stdout).into_owned()
}

/// Returns the output of the compiler.
pub(crate) fn compiler_text(result: &JobResult) -> String {
    let compile = result.output.compile.as_ref();
    compile
        .map(|compile| {
            [&compile.stdout, &compile.stderr]
                .map(|text| String::from_utf8_lossy(text))
                .concat()
        })
        .unwrap_or_default()
}

/// Formats a result for the message of a failed test.
pub(crate) fn show(result: &JobResult) -> String {
    let head = |text: &str| text.chars().take(2000).collect::<String>();
    format!(
        "{:#?}\nstdout ({} bytes): {}\nstderr ({} bytes): {}\ncompiler: {}",
        result.outcome,
        result.output.stdout.len(),
        head(&text(result)),
        result.output.stderr.len(),
        head(&String::from_utf8_lossy(&result.output.stderr)),
        head(&compiler_text(result)),
    )
}

/// Asserts the verdict of a job.
#[track_caller]
pub(crate) fn assert_verdict(result: &JobResult, verdict: Verdict) {
    assert_eq!(result.outcome.verdict, verdict, "{}", show(result));
}

/// Asserts that the message of a job contains `words`.
#[track_caller]
pub(crate) fn assert_message(result: &JobResult, words: &str) {
    let message = result.outcome.message.as_deref().unwrap_or_default();
    assert!(message.contains(words), "{}", show(result));
}
