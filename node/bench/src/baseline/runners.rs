//! Runs a program without Quorun, as a bare process and with `docker run`, for comparison.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use clap::ValueEnum;

/// Python program that prints the path and the version of its interpreter.
pub const PRINT_INTERPRETER: &str =
    "import platform, sys\nprint(sys.executable + ' ' + platform.python_version())\n";

/// Origin of the bare interpreter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum InterpreterSource {
    /// The cluster's interpreter if this host has it, else the image's, else this host's
    Auto,
    /// The image's interpreter, started with chroot; needs Docker and root
    Image,
    /// This host's interpreter (--python)
    Host,
}

/// Identity of an interpreter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interpreter {
    /// Path of the interpreter in its own file system.
    pub path: String,
    /// Version of the interpreter.
    pub version: String,
}

impl Interpreter {
    /// Parses the output of [`PRINT_INTERPRETER`].
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let (path, version) = text
            .trim()
            .rsplit_once(' ')
            .with_context(|| format!("an interpreter says of itself {text:?}"))?;
        Ok(Self {
            path: path.to_owned(),
            version: version.to_owned(),
        })
    }
}

/// Interpreter that runs programs as bare processes.
#[derive(Debug)]
pub struct BareInterpreter {
    /// Command line up to the interpreter, before its arguments.
    command: Vec<String>,
    /// Description for the report.
    pub words: String,
    /// Identity that the interpreter reports.
    pub who: Interpreter,
    /// Time that `chroot` adds to each run, if it is used.
    pub root_costs: Option<Duration>,
    _root: Option<ImageRoot>,
}

impl BareInterpreter {
    /// Finds the interpreter that is most similar to the cluster's.
    pub fn find(
        source: InterpreterSource,
        cluster: &Interpreter,
        image: &str,
        host: &str,
    ) -> anyhow::Result<Self> {
        // With the process executor, the cluster uses an interpreter of this host.
        if source == InterpreterSource::Auto
            && Path::new(&cluster.path).is_file()
            && let Ok(bare) = Self::of_host(&cluster.path)
            && bare.who == *cluster
        {
            return Ok(bare);
        }
        match source {
            InterpreterSource::Host => Self::of_host(host),
            InterpreterSource::Image => Self::of_image(image),
            InterpreterSource::Auto => Self::of_image(image).or_else(|error| {
                eprintln!("bare is the host's interpreter: {error:#}");
                Self::of_host(host)
            }),
        }
    }

    fn of_host(python: &str) -> anyhow::Result<Self> {
        let command = vec![python.to_owned()];
        let who = Interpreter::parse(&output(&mut start(&command, PRINT_INTERPRETER))?)?;
        Ok(Self {
            words: format!("the host's {}", who.path),
            who,
            command,
            root_costs: None,
            _root: None,
        })
    }

    fn of_image(image: &str) -> anyhow::Result<Self> {
        let root = ImageRoot::of(image)?;
        let directory = root.directory.display().to_string();
        let command = ["chroot", &directory, "python3"]
            .map(str::to_owned)
            .to_vec();
        let who = Interpreter::parse(&output(&mut start(&command, PRINT_INTERPRETER))?)
            .context("start the image's python3 by chroot")?;
        Ok(Self {
            words: format!("the python3 of the image {image}, started by chroot"),
            who,
            command,
            root_costs: Some(chroot_costs()?),
            _root: Some(root),
        })
    }

    /// Runs a program to its end. Returns the time from before the fork until after the exit, and
    /// the output.
    pub fn run(&self, program: &str) -> anyhow::Result<(Duration, String)> {
        timed(&mut start(&self.command, program))
    }
}

fn start(command: &[String], program: &str) -> Command {
    let mut started = Command::new(&command[0]);
    started.args(&command[1..]).args(["-c", program]);
    started
}

fn timed(command: &mut Command) -> anyhow::Result<(Duration, String)> {
    let begin = Instant::now();
    let text = output(command)?;
    Ok((begin.elapsed(), text))
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("start {name}"))?;
    ensure!(
        output.status.success(),
        "{name} ended with {}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr).trim()
    );
    String::from_utf8(output.stdout).with_context(|| format!("what {name} printed"))
}

/// Measures the time that the program `chroot` adds to a run, as the difference between the medians
/// with and without it.
fn chroot_costs() -> anyhow::Result<Duration> {
    const ROUNDS: usize = 41;
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        without.push(timed(&mut Command::new("/bin/true"))?.0);
        let mut command = Command::new("chroot");
        with.push(timed(command.args(["/", "/bin/true"]))?.0);
    }
    with.sort();
    without.sort();
    Ok(with[ROUNDS / 2].saturating_sub(without[ROUNDS / 2]))
}

/// File system of an image, mounted by an idle container.
#[derive(Debug)]
struct ImageRoot {
    container: String,
    directory: PathBuf,
}

impl ImageRoot {
    fn of(image: &str) -> anyhow::Result<Self> {
        let container = format!("quorun-bench-{}", std::process::id());
        let mut idle = Command::new("docker");
        idle.args(["run", "-d", "--rm", "--network", "none", "--pull", "never"])
            .args([
                "--name",
                &container,
                "--entrypoint",
                "sleep",
                image,
                "86400",
            ]);
        output(&mut idle).context("a container whose files are used")?;
        // From here on, dropping `root` removes the container.
        let mut root = Self {
            container,
            directory: PathBuf::new(),
        };
        let mut inspect = Command::new("docker");
        inspect.args(["inspect", "--format", "{{.GraphDriver.Data.MergedDir}}"]);
        root.directory = output(inspect.arg(&root.container))?.trim().into();
        ensure!(
            root.directory.is_dir(),
            "the files of the image {image} cannot be reached at {}",
            root.directory.display()
        );
        Ok(root)
    }
}

impl Drop for ImageRoot {
    fn drop(&mut self) {
        let mut remove = Command::new("docker");
        if let Err(error) = output(remove.args(["rm", "-f", &self.container])) {
            eprintln!("the container {} is left: {error:#}", self.container);
        }
    }
}

/// Runs programs with `docker run --rm`.
#[derive(Clone, Debug)]
pub struct DockerRun {
    image: String,
}

impl DockerRun {
    /// Creates a runner, and checks with a test program that it works.
    pub fn new(image: &str) -> anyhow::Result<Self> {
        let docker = Self {
            image: image.to_owned(),
        };
        let (_, text) = docker.run("print('hello')")?;
        if text != "hello\n" {
            bail!("docker run {image} python3 printed {text:?}");
        }
        Ok(docker)
    }

    /// Runs a program in a new container. Returns the time that it took, and the output.
    pub fn run(&self, program: &str) -> anyhow::Result<(Duration, String)> {
        let mut command = Command::new("docker");
        command
            .args([
                "run",
                "--rm",
                "--network",
                "none",
                "--memory",
                "256m",
                "--pull",
                "never",
            ])
            .args(["--entrypoint", "python3", &self.image, "-c", program]);
        timed(&mut command)
    }
}

/// Runs `work` repeatedly in `clients` threads for `time`. Returns the number of runs per second.
pub fn rate(
    clients: usize,
    time: Duration,
    work: impl Fn() -> anyhow::Result<()> + Sync,
) -> anyhow::Result<f64> {
    let begin = Instant::now();
    let done: anyhow::Result<Vec<u32>> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..clients)
            .map(|_| {
                scope.spawn(|| {
                    let mut done = 0;
                    // Run at least once: a thread that starts late must not count as one that does
                    // nothing.
                    loop {
                        work()?;
                        done += 1;
                        if begin.elapsed() >= time {
                            return Ok(done);
                        }
                    }
                })
            })
            .collect();
        threads
            .into_iter()
            .map(|thread| {
                let joined = thread.join();
                joined.unwrap_or_else(|_| bail!("a thread has panicked"))
            })
            .collect()
    });
    // Measure until the last run has ended, as for the cluster's jobs.
    let took = begin.elapsed().as_secs_f64();
    Ok(f64::from(done?.into_iter().sum::<u32>()) / took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bare_interpreter_is_identified() {
        let bare = BareInterpreter::of_host("python3").unwrap();
        let (_, printed) = bare.run("print('hello')").unwrap();
        assert_eq!(printed, "hello\n");
        // The cluster runs the same interpreter.
        let same = BareInterpreter::find(
            InterpreterSource::Auto,
            &bare.who,
            "no/such:image",
            "python3",
        )
        .unwrap();
        assert_eq!(same.who, bare.who);
        let error = bare.run("raise SystemExit(3)").unwrap_err();
        assert!(error.to_string().contains("exit status: 3"), "{error:#}");
        assert!(BareInterpreter::of_host("/no/such/python").is_err());
        assert!(Interpreter::parse("nothing").is_err());
    }

    #[test]
    fn rate_sums_all_threads() {
        let rate_of = rate(2, Duration::from_millis(1), || {
            std::thread::sleep(Duration::from_millis(2));
            Ok(())
        });
        // Each thread runs once, which takes at least 2 ms.
        let rate_of = rate_of.unwrap();
        assert!(rate_of > 0.0 && rate_of <= 1000.0, "{rate_of}");
        assert!(rate(2, Duration::from_secs(60), || bail!("broken")).is_err());
    }
}
