//! The way from a hand-in to its result, which students and the model solution take alike.

use std::path::{Path, PathBuf};

use http::Method;
use quorun_api::job::Job;
use quorun_api::language::Language;
use quorun_client::error::{self as errors, ErrorResponse};
use quorun_client::{Client, parse};
use quorun_languages::frameworks::inline_tests;
use quorun_problems::handins::{self, Tree};
use quorun_text::report::is_test_file;
use serde_json::Value;

use super::job::{LANGUAGES, Languages};
use super::layout::{Project, path_of_argument};
use super::{RunArgs, UnfinishedJobs, cases, handin, job, submit_and_wait};
use crate::outcome;
use crate::retry::ask;
use crate::uploads::Uploads;

/// Judges hand-ins by the same tests.
pub struct Grader<'a> {
    pub client: &'a Client,
    pub args: &'a RunArgs,
    /// Members of a submission that say how it is judged.
    pub judging: &'a Value,
    /// The same, with references to the contents that are too large for a submission.
    pub sent: Value,
    pub uploads: Uploads<'a>,
    languages: Languages,
}

/// Result of a hand-in.
pub struct Graded {
    pub job: Job,
    /// The job as a node has sent it.
    pub json: Value,
    /// Notes on the places of its files.
    pub notes: Vec<String>,
}

impl<'a> Grader<'a> {
    pub async fn new(
        client: &'a Client,
        args: &'a RunArgs,
        judging: &'a Value,
    ) -> anyhow::Result<Self> {
        let languages = match client.ask::<Value>(Method::GET, LANGUAGES, None).await {
            // The cluster answered, and may only be overloaded at the moment.
            Err(error) if error.is::<ErrorResponse>() => {
                ask(client, Method::GET, LANGUAGES, None, &[]).await?
            }
            other => other?,
        };
        let uploads = Uploads::new(client);
        let mut sent = judging.clone();
        uploads.replace_large(&mut sent).await?;
        Ok(Self {
            client,
            args,
            judging,
            sent,
            uploads,
            languages: Languages::new_with(Some(parse(&languages)?)),
        })
    }

    pub fn languages(&self) -> &[Language] {
        self.languages.get().map_or(&[], |list| &list.languages)
    }

    /// Returns the names of the files of the unit tests, with the contents that are text.
    fn test_files(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        let lists =
            ["files", "hidden_files"].map(|list| self.judging["unit_tests"][list].as_array());
        let files = lists.into_iter().flatten().flatten();
        files.filter_map(|file| Some((file["name"].as_str()?, file["content"].as_str())))
    }

    /// Reads files, folders and archives of the command line as one hand-in.
    pub fn read(&self, paths: &[PathBuf]) -> Tree {
        let mut files = Tree::new();
        for path in paths {
            let name = if self.args.is_library && paths.iter().all(|path| path.is_file()) {
                path_of_argument(path)
            } else {
                path.file_name()
                    .unwrap_or_default()
                    .to_string_lossy()
                    .into_owned()
            };
            files.extend(handins::read_one(path, &name));
        }
        files
    }

    /// Finds the program among the files of a hand-in.
    pub fn project(&self, mut files: Tree, notes: &mut Vec<String>) -> anyhow::Result<Project> {
        let tests = Vec::from_iter(self.test_files().filter_map(|(_, text)| text)).join("\n");
        handin::restore_names(&mut files, &tests, self.languages(), notes);
        handin::program(files, self.args, self.languages(), notes)
            .map_err(|error| errors::usage(&error))
    }

    /// Builds the submission that runs a project in the folder `root`.
    pub async fn request(
        &self,
        project: &Project,
        root: &Path,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Value> {
        let files = project.files_from(root, notes);
        for (name, text) in self.test_files() {
            let is_merged = text.is_some_and(|text| inline_tests(name, text.as_bytes()).is_some());
            if !is_test_file(name)
                && !is_merged
                && files.iter().any(|(path, _)| path.as_os_str() == name)
            {
                notes.push(format!("{name} is replaced by that of the tests"));
            }
        }

        let request = job::request(
            self.client,
            &self.uploads,
            self.args,
            files,
            &self.sent,
            &self.languages,
            notes,
        );
        let mut request = request.await?;
        self.uploads.replace_large(&mut request).await?;
        Ok(request)
    }

    /// Judges a project in the first root in which the tests find it. `empty` is the result of an
    /// empty submission, if that is known.
    pub async fn judge(
        &self,
        project: &Project,
        empty: Option<&Job>,
        unfinished: &UnfinishedJobs,
    ) -> anyhow::Result<Graded> {
        let judge_in = async |root: &Path| {
            let mut notes = Vec::new();
            let request = self.request(project, root, &mut notes).await?;
            let (json, job) = submit_and_wait(self.client, &request, unfinished).await?;
            anyhow::Ok(Graded { job, json, notes })
        };
        // Of equal scores, a failure that an empty submission lacks says more about the program.
        let failure = |job: &Job| cases::first_failure(job, self.judging);
        let rank = |job: &Job| (job.score, empty.map(failure) != Some(failure(job)));
        let name_from = |root: &Path| {
            let path = &project.files[0].0;
            path.strip_prefix(root)
                .unwrap_or(path)
                .display()
                .to_string()
        };

        let mut best = judge_in(&project.root).await?;
        let mut best_name = name_from(&project.root);
        let mut names = vec![best_name.clone()];
        for root in &project.other_roots {
            if !earns_nothing(&best.job, empty) {
                break;
            }
            let next = match judge_in(root).await {
                Ok(next) => next,
                // With these paths, the files are no valid submission.
                Err(error) if self.is_of_handin(&error) => continue,
                Err(error) => return Err(error),
            };
            names.push(name_from(root));
            // A run without a score may have been the one in the right root.
            if outcome::score(&next.job).is_none() || rank(&next.job) > rank(&best.job) {
                best = next;
                best_name = name_from(root);
            }
        }

        if names.len() > 1 {
            let names = names.join(" and as ");
            best.notes.push(format!(
                "tried as {names}; the result is that of {best_name}"
            ));
        }
        Ok(best)
    }

    /// Returns whether an error concerns the tests, so that no student is to blame.
    pub fn is_of_tests(&self, error: &anyhow::Error) -> bool {
        let field = error.downcast_ref().and_then(ErrorResponse::field);
        let member = field.and_then(|field| field.split(['.', '[']).next());
        member.is_some_and(|member| self.judging.get(member).is_some())
    }

    /// Returns whether an error concerns one hand-in only, so that the others can still be judged.
    pub fn is_of_handin(&self, error: &anyhow::Error) -> bool {
        let Some(refused) = error.downcast_ref::<ErrorResponse>() else {
            return errors::is_usage(error);
        };
        let field = refused.field().unwrap_or_default();
        let is_of_files = ["source", "files", "body", "entrypoint"]
            .iter()
            .any(|member| field.starts_with(member));
        // A language from the command line applies to all hand-ins.
        is_of_files || field == "language" && self.args.lang.is_none()
    }
}

/// Returns whether a job has failed with no higher score than an empty submission.
pub fn earns_nothing(job: &Job, empty: Option<&Job>) -> bool {
    let least = empty.and_then(outcome::score).unwrap_or(0.0);
    outcome::code(job) != 0 && outcome::score(job).is_some_and(|score| score <= least)
}
