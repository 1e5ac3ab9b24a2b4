//! The way from a hand-in to its result, which students and the model solution take alike.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::anyhow;
use http::Method;
use quorun_api::job::Job;
use quorun_api::language::Language;
use quorun_api::words::{Party, Verdict};
use quorun_api::yardstick::Yardstick;
use quorun_client::error::{self as errors, ErrorResponse};
use quorun_client::{Client, parse};
use quorun_languages::frameworks::inline_tests;
use quorun_problems::handins::{self, Tree};
use quorun_text::report::is_test_file;
use serde_json::{Value, json};

use super::doubt::{self, Doubt, is_same_text};
use super::handin_language::Task;
use super::job::{FileContent, LANGUAGES, Languages, ProgramFiles};
use super::layout::{self, Project, path_of_argument};
use super::{RunArgs, UnfinishedJobs, cases, handin, job, submit_and_wait};
use crate::outcome;
use crate::retry::{ask, while_busy};
use crate::uploads::Uploads;

/// Maximum number of `submitted_files`.
pub const MAX_SUBMITTED: usize = 256;
/// Pauses before a job of a class is sent again, after the cluster has failed to run it.
const PAUSES_S: [u64; 4] = [2, 10, 30, 60];

/// The person whose files a job has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Author {
    Student,
    Teacher,
}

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
    task: Task,
    /// The tests and the layout of the solution, after its validation.
    pub yardstick: OnceLock<Yardstick>,
}

/// Result of a hand-in.
pub struct Graded {
    pub job: Job,
    /// The job as a node has sent it.
    pub json: Value,
    /// Notes on the places of its files.
    pub notes: Vec<String>,
    /// Paths of its files in the job.
    pub paths: Vec<String>,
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
        while_busy(async || uploads.replace_large(&mut sent).await).await?;
        let mut grader = Self {
            client,
            args,
            judging,
            sent,
            uploads,
            languages: Languages::new_with(Some(parse(&languages)?)),
            task: Task::default(),
            yardstick: OnceLock::new(),
        };

        grader.task = grader.read_task();
        // The validation says so if the solution cannot be read.
        if let Ok(solution) = grader.solution(&mut Vec::new()) {
            let paths = solution.files.iter().map(|(path, _)| job::name_of(path));
            grader.task.layout = paths.flatten().collect();
        }
        Ok(grader)
    }

    /// Returns what the tests say about a hand-in.
    fn read_task(&self) -> Task {
        let tests = &self.judging["unit_tests"];
        let mut test_names = Vec::from_iter(self.test_files().map(|(name, _)| name.to_owned()));
        if test_names.iter().any(|name| is_test_file(name)) {
            test_names.retain(|name| is_test_file(name));
        }
        // Tests in Python that name their framework can be for a program in any language.
        let framework = tests["framework"].as_str();
        if !tests["command"].is_null() || matches!(framework, Some("pytest" | "unittest")) {
            test_names.clear();
        }
        Task {
            layout: self.layout(),
            test_names,
            texts: Vec::from_iter(self.test_files().filter_map(|(_, text)| text)).join("\n"),
        }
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

    /// Returns whether only the runs of a class can show which unit tests there are.
    pub fn lacks_total(&self) -> bool {
        let tests = &self.judging["unit_tests"];
        let is_declared = ["yardstick", "total_points", "success"]
            .iter()
            .any(|member| !tests[member].is_null());
        !tests.is_null() && !is_declared && self.yardstick.get().is_none()
    }

    /// Returns the paths at which the tests expect a hand-in's files, as far as they are known.
    fn layout(&self) -> Vec<String> {
        match self.yardstick.get() {
            Some(yardstick) => yardstick.solution_files.0.clone(),
            None if self.args.problem.is_some() => self.args.layout.clone(),
            None => layout::paths(&self.judging["unit_tests"]["submitted_files"]),
        }
    }

    /// Reads files, directories and archives of the command line as one hand-in.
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

    /// Finds the program among the files of the solution.
    pub fn solution(&self, notes: &mut Vec<String>) -> anyhow::Result<Project> {
        let files = match &self.args.course {
            Some(course) => course.solution.clone(),
            None => self.read(&self.args.solution),
        };
        self.project(files, notes)
    }

    /// Finds the program among the files of a hand-in.
    pub fn project(&self, mut files: Tree, notes: &mut Vec<String>) -> anyhow::Result<Project> {
        handin::restore_names(&mut files, &self.task.texts, self.languages(), notes);
        handin::program(files, self.args, &self.task, self.languages(), notes)
            .map_err(|error| errors::usage(&error))
    }

    /// Builds the submission with these files.
    pub async fn request(
        &self,
        mut files: ProgramFiles,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Value> {
        for (name, text) in self.test_files() {
            let is_merged = text.is_some_and(|text| inline_tests(name, text.as_bytes()).is_some());
            let Some(at) = files.iter().position(|(path, _)| path.as_os_str() == name) else {
                continue;
            };
            let is_same = match (&files[at].1, text) {
                (FileContent::Read(own), Some(text)) => is_same_text(own, text.as_bytes()),
                _ => false,
            };
            // A copy of the tests' file need not be sent. The first file shows the language.
            if is_same && at > 0 && !is_merged && self.args.course.is_some() {
                files.remove(at);
            } else if !is_same && !is_test_file(name) && !is_merged {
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
        while_busy(async || self.uploads.replace_large(&mut request).await).await?;
        Ok(request)
    }

    /// Runs one job with these files.
    async fn submit(
        &self,
        author: Author,
        mut files: ProgramFiles,
        mut notes: Vec<String>,
        unfinished: &UnfinishedJobs,
    ) -> anyhow::Result<Graded> {
        if let Some(course) = &self.args.course {
            let own = files.len();
            course.supply(&mut files, &mut notes);
            // The program can begin in a given file.
            let is_start = |(path, _): &(PathBuf, _)| {
                self.task
                    .layout
                    .first()
                    .is_some_and(|first| path == Path::new(first))
            };
            if let Some(at) = files
                .iter()
                .position(is_start)
                .filter(|at| *at >= own && !self.args.is_library)
            {
                files[..=at].rotate_right(1);
            }
        }
        let paths = Vec::from_iter(files.iter().flat_map(|(path, _)| job::name_of(path)));
        let mut request = self.request(files, &mut notes).await?;
        let has_command = !request["unit_tests"]["command"].is_null();
        if author == Author::Teacher && has_command && paths.len() <= MAX_SUBMITTED {
            // Until there is a yardstick, only this keeps the solution's own configuration.
            request["unit_tests"]["submitted_files"] = json!(paths);
        }
        if let Some(yardstick) = self.yardstick.get() {
            request["unit_tests"]["yardstick"] = json!(yardstick);
        } else if self.args.each && !request["unit_tests"].is_null() {
            request["unit_tests"]["list_tests"] = true.into();
        }

        let mut pauses = PAUSES_S.into_iter().filter(|_| self.args.each);
        let (json, job) = loop {
            let (json, job) = submit_and_wait(self.client, &request, unfinished).await?;
            let cause = job.cause.as_ref().map(|cause| cause.party);
            let is_of_cluster =
                cause == Some(Party::Cluster) && job.verdict == Some(Verdict::InternalError);
            match pauses.next() {
                Some(pause) if is_of_cluster => {
                    tokio::time::sleep(Duration::from_secs(pause)).await;
                }
                _ => break (json, job),
            }
        };
        Ok(Graded {
            job,
            json,
            notes,
            paths,
        })
    }

    /// Judges a project. `empty` is the result of an empty submission, if there is one. In a class, a
    /// result that is in doubt becomes an error with the reason.
    pub async fn judge(
        &self,
        project: &Project,
        empty: Option<&Job>,
        unfinished: &UnfinishedJobs,
    ) -> anyhow::Result<Graded> {
        let refusal = |doubt: &Doubt| Err(errors::usage(&anyhow!("{}", doubt.reason)));
        let layout = self.layout();
        let mut doubts = project.doubts.clone();
        doubts.extend(doubt::of_versions(project, &layout, &self.task, self.args));
        if let Some(doubt) = doubts.iter().find(|doubt| doubt.voids_any_result())
            && self.args.each
        {
            return refusal(doubt);
        }

        let mut graded = match self.judge_in_place(project, empty, unfinished).await {
            Err(error) if self.args.each && self.is_of_handin(&error) => {
                return doubts.first().map_or(Err(error), refusal);
            }
            graded => graded?,
        };
        doubts.extend(doubt::of_missing_files(&graded.paths, &layout, &self.task));
        doubts.extend(doubt::of_start(project, &graded.job, &self.task, self.args));
        match doubts.iter().find(|doubt| doubt.voids(&graded.job, empty)) {
            Some(doubt) if self.args.each => return refusal(doubt),
            Some(doubt) => graded.notes.push(doubt.reason.clone()),
            None => {}
        }
        Ok(graded)
    }

    /// Judges a project, once if the layout is known.
    async fn judge_in_place(
        &self,
        project: &Project,
        empty: Option<&Job>,
        unfinished: &UnfinishedJobs,
    ) -> anyhow::Result<Graded> {
        let layout = self.layout();
        if layout.is_empty() {
            return self.judge_in_each_root(project, empty, unfinished).await;
        }

        let mut notes = Vec::new();
        let (root, directory) = project.fit(&layout);
        let mut files = project.files_from(&root, &mut notes);
        if directory != Path::new("") {
            notes.push(format!("its files are placed in {}", directory.display()));
            for (path, _) in &mut files {
                if layout.iter().all(|wanted| path != Path::new(wanted)) {
                    *path = directory.join(&path);
                }
            }
        }
        self.submit(Author::Student, files, notes, unfinished).await
    }

    /// Judges the solution in the first root in which it passes, or else in the likeliest one.
    pub async fn judge_solution(
        &self,
        project: &Project,
        unfinished: &UnfinishedJobs,
    ) -> anyhow::Result<Graded> {
        let judge_in = |root| {
            self.submit(
                Author::Teacher,
                project.files_from(root, &mut Vec::new()),
                Vec::new(),
                unfinished,
            )
        };
        let first = judge_in(&project.root).await?;
        if outcome::code(&first.job) != 0 {
            for root in &project.other_roots {
                match judge_in(root).await {
                    Ok(next) if outcome::code(&next.job) == 0 => return Ok(next),
                    Err(error) if !self.is_of_handin(&error) => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(first)
    }

    /// Judges a project in the first root in which the tests find it.
    async fn judge_in_each_root(
        &self,
        project: &Project,
        empty: Option<&Job>,
        unfinished: &UnfinishedJobs,
    ) -> anyhow::Result<Graded> {
        let judge_in = async |root: &Path| {
            let mut notes = Vec::new();
            let files = project.files_from(root, &mut notes);
            self.submit(Author::Student, files, notes, unfinished).await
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
