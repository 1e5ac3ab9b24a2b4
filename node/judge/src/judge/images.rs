//! Images of languages: finding them, pulling them, and keeping their sandboxes warm.

use std::path::Path;
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_model::job::{JobId, JobSpec};
use quorun_model::{Content, Language, SourceFile};
use quorun_sandbox::attempt::files::JobFiles;
use quorun_sandbox::backend::Backend;
use quorun_sandbox::backends::native::toolchains::Toolchains;
use quorun_sandbox::health::Unavailable;
use quorun_sandbox::options::Kind;
use quorun_sandbox::own_images;
use quorun_sandbox::types::{Image, Location, Presence};
use tokio_util::sync::CancellationToken;

use crate::judge::{JobStreams, Judge};
use crate::running::task::Task;
use crate::running::work::Work;

/// Maximum length of a language's version text, in bytes.
const VERSION: usize = 200;
/// Time limit of a version command, in milliseconds. Some of them start a whole virtual machine.
const VERSION_TIME_MS: u64 = 10_000;

impl Judge {
    /// Checks whether programs in this language can run here. With containers, the engine must have
    /// the image. With child processes, the machine must have the commands.
    pub fn presence<'a>(&'a self, language: &'a Language) -> BoxFuture<'a, Presence> {
        Box::pin(async move {
            match self.runner.pool.backend() {
                Backend::Docker(docker) => docker.image(&language.image).await,
                Backend::Process(processes) => match obstacle(
                    language,
                    processes.as_native().map(|native| &native.toolchains),
                ) {
                    None => Presence::Present(Image {
                        id: processes.image_id(),
                        ..Image::default()
                    }),
                    Some(reason) => Presence::Missing(reason),
                },
                Backend::Noop => Presence::Present(Image {
                    id: "noop".to_owned(),
                    ..Image::default()
                }),
                #[cfg(feature = "simulation")]
                Backend::Simulated(_) => Presence::Present(Image::default()),
            }
        })
    }

    /// Like [`presence`](Self::presence), but also looks for what can replace a missing image.
    pub fn locate<'a>(&'a self, language: &'a Language) -> BoxFuture<'a, Location> {
        Box::pin(async move {
            match self.runner.pool.backend() {
                Backend::Docker(docker) => docker.locate(&language.image).await,
                _ => self.presence(language).await.of(language.image.clone()),
            }
        })
    }

    /// Removes the idle sandboxes and the unused machines of an image that is no longer used.
    pub fn retire(&self, name: &str, image: &Image) {
        self.runner.pool.retire(name);
        self.containers().retire(&image.id);
    }

    /// Returns whether languages run in images that can be pulled.
    #[must_use]
    pub fn has_images(&self) -> bool {
        matches!(self.runner.pool.backend(), Backend::Docker(_))
    }

    /// Returns the kind of this executor.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.runner.pool.backend().kind()
    }

    /// Looks an image up in its registry and returns its name with the digest. Returns `None` if
    /// the image is not found within `timeout`.
    pub fn digest_in_registry<'a>(
        &'a self,
        image: &'a str,
        timeout: Duration,
    ) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            match self.runner.pool.backend() {
                Backend::Docker(docker) => {
                    let asked = docker.digest_in_registry(image);
                    tokio::time::timeout(timeout, asked).await.ok().flatten()
                }
                _ => None,
            }
        })
    }

    /// Makes the engine pull an image and reports the progress as text.
    ///
    /// # Errors
    /// Returns an error with the engine's message if the image cannot be pulled, or if this
    /// executor does not use images.
    pub fn pull<'a>(
        &'a self,
        image: &'a str,
        progress: impl Fn(String) + Send + 'a,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            match self.runner.pool.backend() {
                Backend::Docker(docker) => docker.pull(image, progress).await,
                _ => Err("this executor has no images".to_owned()),
            }
        })
    }

    /// Sets the images of which one sandbox each is kept warm, with the memory of that sandbox in
    /// KiB. This replaces the previous list.
    pub fn keep_warm(&self, images: &[(String, u64)]) {
        let backend = self.runner.pool.backend();
        if matches!(backend, Backend::Docker(_)) {
            let mut kinds = Vec::new();
            for (image, memory_kb) in images {
                let key = backend.key(image, *memory_kb);
                if !kinds.contains(&key) {
                    kinds.push(key);
                }
            }
            self.runner.pool.keep_warm(kinds);
        }
    }

    /// Runs the language's version command in a sandbox and returns the first line that it prints.
    /// Returns `None` if the language has no such command or if it prints nothing.
    ///
    /// # Errors
    /// Returns an error if this node cannot run jobs now.
    pub fn version<'a>(
        &'a self,
        language: &'a Language,
    ) -> BoxFuture<'a, Result<Option<String>, Unavailable>> {
        Box::pin(async move {
            let Some(task) = version_task(language) else {
                return Ok(None);
            };
            let result = self
                .execute(task, JobStreams::default(), CancellationToken::new())
                .await;
            let Ok(result) = result else {
                // If the node has passed its probe, the image is at fault, and will be again.
                return self.runner.health.check().map(|()| None);
            };
            Ok([&result.output.stdout, &result.output.stderr]
                .into_iter()
                .find_map(|text| first_line(text)))
        })
    }
}

/// Returns the task that runs a language's version command. Its source is an empty file that the
/// command does not read.
fn version_task(language: &Language) -> Option<Task> {
    let command = language.version_command.clone()?;
    let mut limits = language.limits;
    limits.output_kb = 1;
    limits.cpu_ms = VERSION_TIME_MS;
    limits.wall_ms = VERSION_TIME_MS;
    let language = Language {
        compile: None,
        run: command,
        limits,
        ..language.clone()
    };
    own_task(language, Content::default())
}

/// Returns a task of the node itself, which runs one source file in a fresh interpreter.
pub(super) fn own_task(mut language: Language, content: Content) -> Option<Task> {
    language.zygote.clear();
    language.preload.clear();
    Some(Task {
        work: Work::Plain,
        job: JobId::from_slice(&[0; 16])?,
        attempt: 0,
        spec: JobSpec {
            language: language.name.clone(),
            files: vec![SourceFile {
                name: language.source.clone(),
                content,
                executable: false,
            }],
            entrypoint: language.source.clone(),
            limits: language.limits,
            max_attempts: 1,
            ..JobSpec::default()
        },
        language,
        checker: None,
        grader: None,
        solution: None,
        files: JobFiles::default(),
        network: None,
    })
}

/// Returns the first non-blank line, without control characters.
pub(super) fn first_line(text: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(text);
    let line = text.lines().map(str::trim).find(|line| !line.is_empty())?;
    let mut kept = String::new();
    for letter in line.chars().filter(|letter| !letter.is_control()) {
        if kept.len() + letter.len_utf8() > VERSION {
            break;
        }
        kept.push(letter);
    }
    Some(kept).filter(|kept| !kept.is_empty())
}

/// Returns why a language cannot run without containers. Only the native executor has `toolchains`.
fn obstacle(language: &Language, toolchains: Option<&Toolchains>) -> Option<String> {
    let Some(toolchains) = toolchains else {
        let command = missing_command(language)?;
        return Some(format!(
            "{command} is not among this machine's commands (PATH); the process executor uses those"
        ));
    };

    // The machine stands in for the standard image only.
    if !own_images::is_standard(&language.image) {
        let image = &language.image;
        return Some(format!("its image {image} needs --executor docker"));
    }
    if !language.network.is_empty() {
        return Some("its network access needs --executor docker".to_owned());
    }
    let command = commands(language)
        .find(|command| !is_of_job(command) && !toolchains.has_command(command))?;
    Some(format!(
        "{command} is not among this machine's toolchains; put it on the node's PATH, and if that is not enough, name its directory with --native-read"
    ))
}

/// Returns the programs of a language's compile step and run step.
fn commands(language: &Language) -> impl Iterator<Item = &str> {
    let steps = language.compile.iter().chain([&language.run]);
    steps.filter_map(|step| step.first()).map(String::as_str)
}

/// Returns whether a command is a file in the job's directory.
fn is_of_job(command: &str) -> bool {
    !command.starts_with('/') && command.contains(['/', '{'])
}

/// Returns the first command of a language that this machine lacks. Programs that the compile step
/// produces are assumed to exist.
fn missing_command(language: &Language) -> Option<&str> {
    commands(language).find(|command| !is_there(command))
}

fn is_there(command: &str) -> bool {
    if is_of_job(command) {
        return true;
    }
    if command.starts_with('/') {
        return Path::new(command).exists();
    }
    let Some(path) = std::env::var_os("PATH") else {
        return true;
    };
    std::env::split_paths(&path).any(|folder| folder.join(command).is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_first_line_and_short() {
        assert_eq!(first_line(b"\n  \nPython 3\nmore").unwrap(), "Python 3");
        assert_eq!(first_line(b"a\x1b[31mb\tc\n").unwrap(), "a[31mbc");
        assert_eq!(first_line(b" \n\n"), None);
        assert_eq!(first_line("é".repeat(300).as_bytes()).unwrap().len(), 200);
        assert!(!first_line(&[0xff, 0xfe]).unwrap().is_empty());
    }

    #[test]
    fn missing_command_is_searched_on_path() {
        assert!(is_there("sh") && is_there("./a.out") && is_there("{source}"));
        assert!(is_there("/bin/sh"));
        assert!(!is_there("/no/such/command"));
        assert!(!is_there("no-such-command-of-quorun"));
        let mut language =
            crate::running::task::tests::task(quorun_model::Limits::default()).language;
        language.compile = Some(vec!["sh".to_owned()]);
        assert_eq!(missing_command(&language), None);
        language.run = vec!["no-such-command-of-quorun".to_owned()];
        assert_eq!(
            missing_command(&language),
            Some("no-such-command-of-quorun")
        );
    }

    #[test]
    fn version_task_is_limited_and_not_compiled() {
        let mut language =
            crate::running::task::tests::task(quorun_model::Limits::default()).language;
        assert!(version_task(&language).is_none());
        language.version_command = Some(vec!["cc".to_owned(), "--version".to_owned()]);
        let task = version_task(&language).unwrap();
        assert_eq!(task.language.run, ["cc", "--version"]);
        assert_eq!(task.language.compile, None);
        assert_eq!(task.spec.limits.output_kb, 1);
        assert_eq!(task.spec.limits.memory_kb, language.limits.memory_kb);
    }
}
