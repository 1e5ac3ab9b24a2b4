//! The tools of languages: whether this node has them, and in which version.

use futures::future::BoxFuture;
use quorun_model::job::{JobId, JobSpec};
use quorun_model::{Content, Language, SourceFile};
use quorun_sandbox::attempt::files::JobFiles;
use quorun_sandbox::health::Unavailable;
use quorun_sandbox::image_store::ImageStore;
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
    /// the image. With child processes, the host must have the commands.
    pub fn presence<'a>(&'a self, language: &'a Language) -> BoxFuture<'a, Presence> {
        self.backend().presence(language)
    }

    /// Like [`presence`](Self::presence), but also looks for what can replace a missing image.
    pub fn locate<'a>(&'a self, language: &'a Language) -> BoxFuture<'a, Location> {
        Box::pin(async move {
            match self.image_store() {
                Some(store) => store.locate(&language.image).await,
                None => self.presence(language).await.of(language.image.clone()),
            }
        })
    }

    /// Returns the store of the images in which languages run, if they run in images.
    #[must_use]
    pub fn image_store(&self) -> Option<&dyn ImageStore> {
        self.backend().image_store()
    }

    /// See [`Sandboxes::retire`](quorun_sandbox::Sandboxes::retire).
    pub fn retire(&self, name: &str, image: &Image) {
        self.sandboxes.retire(name, image);
    }

    /// See [`Sandboxes::keep_warm`](quorun_sandbox::Sandboxes::keep_warm).
    pub fn keep_warm(&self, images: &[(String, u64)]) {
        self.sandboxes.keep_warm(images);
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
