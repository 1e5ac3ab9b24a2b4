//! `quorun run --each`: judges the programs of a class by the same tests.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::path::PathBuf;

use anyhow::anyhow;
use futures::{StreamExt, stream};
use http::Method;
use quorun_api::job::Job;
use quorun_api::words::NoticeKind;
use quorun_client::error as errors;
use quorun_client::{Client, IDEMPOTENCY_KEY, error::problem, parse};
use quorun_problems::handins::{Export, HandIn, Reader};
use quorun_text::encoding::searchable;
use quorun_text::report::is_named;
use serde_json::{Value, json};

use super::super::outcome::{self, SIGNALLED, narrow};
use super::super::table::{cell, score, table};
use super::super::{NOT_RUN, out, printable};
use super::grader::{Grader, earns_nothing};
use super::layout::Project;
use super::unfinished_jobs::UnfinishedJobs;
use super::{RunArgs, RunExit, cases, job, shared_failure, totals, unchecked, validation};
use crate::retry::{ask, finished};
use crate::system::Signals;

/// Number of files that are judged concurrently. The limit keeps the queue short for other users.
const AT_ONCE: usize = 16;
/// Maximum length of a failure in the table, in characters.
const FAILURE: usize = 100;
/// Exit code if the whole class fails in the same way.
const CLASS_FAILS: u8 = 3;
/// Terminal sequence that clears the current line.
const CLEAR: &str = "\r\u{1b}[K";
/// Values of `--export`.
pub const EXPORTS: [(&str, Export); 5] = [
    ("blackboard", Export::Blackboard),
    ("brightspace", Export::Brightspace),
    ("canvas", Export::Canvas),
    ("moodle", Export::Moodle),
    ("none", Export::None),
];

/// Judges each file. Prints a table. With `--json`, prints a line for each file as soon as that
/// file and all files before it are judged, and their scores are certain.
pub async fn judge(client: &Client, args: &RunArgs) -> anyhow::Result<RunExit> {
    let judging = &args.judging()?;
    if !args.tests.accept_any_output {
        unchecked::refuse(judging)?;
    }
    let batch = Batch {
        args,
        judging,
        grader: Grader::new(client, args, judging).await?,
        unfinished: UnfinishedJobs::default(),
    };
    // Report an invalid option once, not for every file.
    job::options(args)?;
    job::beside(&args.with)?;
    let judged = Box::pin(batch.judge());
    match until_interrupted(client, &batch.unfinished, !args.target.json, judged).await? {
        Ok(ended) => ended,
        Err(code) => Ok(RunExit {
            code,
            interrupted: true,
        }),
    }
}

/// Waits for the end of `work`, and cancels its jobs that are left. Returns an exit code as the error
/// if a signal comes first.
pub async fn until_interrupted<T>(
    client: &Client,
    unfinished: &UnfinishedJobs,
    explains: bool,
    work: impl Future<Output = T>,
) -> anyhow::Result<Result<T, u8>> {
    let mut signals = Signals::listen()?;
    let ended = tokio::select! {
        ended = work => Ok(ended),
        signal = signals.next() => Err(narrow(SIGNALLED + signal.number())),
        never = unfinished.explain_wait(client), if explains => match never {},
    };
    unfinished.cancel(client).await;
    Ok(ended)
}

/// A hand-in that is still to be judged.
struct Student {
    name: String,
    number: Option<String>,
    project: anyhow::Result<Project>,
    notes: Vec<String>,
}

/// A file that was judged.
struct JudgedFile {
    name: String,
    /// Job of the file, or the error that prevented it.
    result: Result<Job, String>,
    /// Job or problem as a node has sent it, with the name of the file.
    json: Value,
    /// Notes on files that were left out, replaced or converted.
    notes: Vec<String>,
}

impl JudgedFile {
    fn code(&self) -> u8 {
        self.result.as_ref().map_or(NOT_RUN, outcome::code)
    }

    fn score(&self) -> Option<f64> {
        outcome::score(self.result.as_ref().ok()?)
    }

    /// Removes a score for which there is no evidence.
    fn withhold_score(&mut self) {
        if let Ok(job) = &mut self.result {
            job.score = None;
            self.json["score"] = Value::Null;
            if let Some(members) = self.json.as_object_mut() {
                members.remove("points");
            }
        }
    }
}

/// Programs that are judged by the same test cases.
struct Batch<'a> {
    args: &'a RunArgs,
    judging: &'a Value,
    grader: Grader<'a>,
    unfinished: UnfinishedJobs,
}

impl Batch<'_> {
    /// Reads the hand-ins, and says which exports they are from.
    fn read(&self) -> anyhow::Result<Vec<Student>> {
        let args = self.args;
        let mut task = format!("{} {:?}", self.judging, args.entrypoint);
        for (_, content) in job::beside(&args.with)? {
            task += &searchable(&content);
        }
        let export = EXPORTS
            .into_iter()
            .find(|(name, _)| args.export.as_deref() == Some(name));
        let reader = Reader {
            export: export.map(|(_, export)| export),
            task: &task,
        };
        let class = reader
            .read(&args.files)
            .map_err(|error| errors::usage(&error))?;
        for (export, students) in class.exports {
            eprintln!("quorun: export of {export:?}; students: {students}");
        }

        let mut students = Vec::new();
        for HandIn {
            name,
            number,
            mut files,
            mut notes,
        } in class.handins
        {
            let path = PathBuf::from(&name);
            if args.is_library && args.files.contains(&path) && path.is_file() {
                // The tests may need the directory of a file that the command line names.
                files = self.grader.read(&[path]);
            }
            let project = self.grader.project(files, &mut notes);
            students.push(Student {
                name,
                number,
                project,
                notes,
            });
        }
        Ok(students)
    }

    /// Returns a weight that names none of the tests that have run. Hidden tests have no names here.
    fn unused_weight(&self, done: &[JudgedFile]) -> Option<&String> {
        let jobs = done.iter().flat_map(|file| &file.result);
        let tests = jobs.flat_map(|job| job.tests.iter().flatten());
        let names = tests
            .map(|test| test.name.as_deref())
            .collect::<Option<Vec<_>>>()?;
        let mut keys = self.judging["unit_tests"]["weights"].as_object()?.keys();
        keys.find(|key| !names.is_empty() && !names.iter().any(|name| is_named(name, key)))
    }

    /// Returns whether nothing shows yet that the unit tests can give a point to any hand-in.
    fn lacks_evidence(&self, done: &[JudgedFile], empty: Option<&Job>) -> bool {
        let mut jobs = done.iter().flat_map(|file| &file.result);
        self.args.solution.is_empty()
            && !self.judging["unit_tests"].is_null()
            && jobs.all(|job| outcome::score(job).is_none() || earns_nothing(job, empty))
    }

    /// Returns whether a later run can show that the scores so far rest on too few tests.
    fn may_lack_total(&self, done: &[JudgedFile]) -> bool {
        let mut jobs = done.iter().flat_map(|file| &file.result);
        self.grader.lacks_total() || self.args.problem.is_some() && jobs.any(totals::is_unverified)
    }

    /// Rejects scores that rest on different unit tests.
    fn compare_totals(&self, done: &[JudgedFile]) -> anyhow::Result<()> {
        let class = done
            .iter()
            .filter_map(|file| Some((file.name.as_str(), file.result.as_ref().ok()?)));
        let has_command = !self.judging["unit_tests"]["command"].is_null();
        let remedy = if self.args.problem.is_some() {
            "store the problem with --solution, --expected-test or --total-points"
        } else {
            "list the tests with --solution, --expected-test or --total-points"
        };

        if let Some(difference) = totals::difference(&Vec::from_iter(class), has_command) {
            let difference = printable::line(&difference);
            return Err(errors::usage(&anyhow!(
                "nobody gets a score, because {difference}; {remedy}"
            )));
        }
        eprintln!("quorun: only the runs show which tests there are; to be certain, {remedy}");
        Ok(())
    }

    /// Prints the table or the sheet, and the notes.
    fn print(&self, done: &[JudgedFile]) -> anyhow::Result<()> {
        let format = if self.args.csv { sheet } else { report };
        out::write(format(done, self.judging).as_bytes())?;

        let jobs = done.iter().flat_map(|file| &file.result);
        for framework in BTreeSet::from_iter(jobs.flat_map(|job| &job.framework)) {
            eprintln!("quorun: framework: {}", printable::line(framework));
        }
        for file in done {
            for note in &file.notes {
                eprintln!("{}", printable::line(&format!("{}: {note}", file.name)));
            }
        }
        let accepted = done.iter().filter(|job| job.code() == 0).count();
        eprintln!("{accepted} of {} files accepted", done.len());
        Ok(())
    }

    /// Says so if the class fails as a whole, and returns whether it does.
    fn report_shared_failure(
        &self,
        done: &mut [JudgedFile],
        empty: Option<&Job>,
    ) -> anyhow::Result<bool> {
        let jobs = Vec::from_iter(done.iter().flat_map(|file| &file.result));
        let Some(failure) = shared_failure::describe(&jobs, empty, self.judging) else {
            return Ok(false);
        };

        let advice = if self.lacks_evidence(done, empty) {
            done.iter_mut().for_each(JudgedFile::withhold_score);
            "Nobody gets a score. Correct the tests or their --command, raise a --limit, or choose a --lang that has the libraries; or show with --solution that the tests can pass"
        } else {
            "Check the task, its tests and each --limit before you use these scores"
        };
        let line = format!(
            "{}. {advice}\n",
            printable::line(failure.trim_end_matches('.'))
        );
        if self.args.csv || self.args.target.json {
            eprint!("quorun: {line}");
        } else {
            out::write(line.as_bytes())?;
        }
        Ok(true)
    }

    async fn judge(&self) -> anyhow::Result<RunExit> {
        let students = self.read()?;
        let projects = Vec::from_iter(students.iter().flat_map(|student| &student.project));
        let empty = validation::before_class(&self.grader, &projects, &self.unfinished).await?;
        let empty = empty.as_ref();

        let count = students.len();
        let json = self.args.target.json;
        let counts = !json && std::io::stderr().is_terminal();
        let mut judged = stream::iter(students)
            .map(|student| self.one(student, empty))
            .buffered(AT_ONCE);
        let mut done = Vec::new();
        let mut printed = 0;
        while let Some(file) = judged.next().await {
            if counts {
                eprint!("{CLEAR}");
            }
            done.push(file?);
            if json && !self.may_lack_total(&done) && !self.lacks_evidence(&done, empty) {
                print_json(&done[printed..])?;
                printed = done.len();
            }
            if counts && done.len() < count {
                eprint!("{} of {count} judged", done.len());
            }
        }

        if let Some(key) = self.unused_weight(&done) {
            return Err(errors::usage(&anyhow!(
                "the weight of {key} names no test, so nobody gets a score; correct or remove it"
            )));
        }
        if self.may_lack_total(&done) {
            self.compare_totals(&done)?;
        }
        let class_fails = self.report_shared_failure(&mut done, empty)?;
        if json {
            print_json(&done[printed..])?;
        } else {
            self.print(&done)?;
        }

        let not_judged = done.iter().filter(|job| job.code() == NOT_RUN).count();
        if not_judged > 0 && !json {
            eprintln!("{not_judged} not judged");
        }
        if class_fails && not_judged == 0 {
            return Ok(CLASS_FAILS.into());
        }
        Ok(done.iter().map(JudgedFile::code).max().unwrap_or(0).into())
    }

    async fn one(&self, student: Student, empty: Option<&Job>) -> anyhow::Result<JudgedFile> {
        let Student {
            name,
            number,
            project,
            mut notes,
        } = student;
        let graded = match project {
            Ok(project) => self.grader.judge(&project, empty, &self.unfinished).await,
            Err(error) => Err(error),
        };
        let (mut json, result) = match graded {
            Ok(graded) => {
                notes.extend(graded.notes);
                for notice in &graded.job.notices {
                    // The comparison of the totals speaks for the whole class.
                    if notice.kind != NoticeKind::TotalUnverified {
                        notes.push(notice.text.clone());
                    }
                }
                (graded.json, Ok(graded.job))
            }
            Err(error) if self.grader.is_of_handin(&error) => {
                let refused = errors::to_json(&error);
                (
                    json!({ "problem": refused }),
                    Err(if refused["type"] == "urn:quorun:error:empty-source" {
                        "the file is empty".to_owned()
                    } else {
                        problem(&refused)
                    }),
                )
            }
            Err(error) if self.grader.is_of_tests(&error) => return Err(error),
            Err(error) => return Err(error.context(name)),
        };
        if let Some(members) = json.as_object_mut() {
            // It has the names of hidden tests.
            members.remove("yardstick");
        }
        json["file"] = name.as_str().into();
        (json["number"], json["notes"]) = (json!(number), json!(notes));
        Ok(JudgedFile {
            name,
            result,
            json,
            notes,
        })
    }
}

fn print_json(files: &[JudgedFile]) -> anyhow::Result<()> {
    for file in files {
        out::write(format!("{}\n", file.json).as_bytes())?;
    }
    Ok(())
}

/// Submits a job and returns it once it has finished, also as it was received.
pub async fn submit_and_wait(
    client: &Client,
    request: &Value,
    unfinished: &UnfinishedJobs,
) -> anyhow::Result<(Value, Job)> {
    let key = uuid::Uuid::now_v7().to_string();
    let key = [(IDEMPOTENCY_KEY, key.as_str())];
    let body = ask(client, Method::POST, "/v1/jobs", Some(request), &key).await?;
    let id = parse::<Job>(&body)?.id.to_string();
    unfinished.ids().push(id.clone());
    let (body, job) = finished(client, body).await?;
    unfinished.ids().retain(|other| *other != id);
    Ok((body, job))
}

/// Formats the results as CSV. It has no `1/2`, which a spreadsheet would turn into a date.
fn sheet(judged: &[JudgedFile], judging: &Value) -> String {
    let head = [
        "file",
        "number",
        "verdict",
        "score",
        "passed",
        "total",
        "first failure",
        "notes",
    ];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for file in judged {
        let JudgedFile {
            name,
            result,
            json,
            notes,
            ..
        } = file;
        let (verdict, failure) = match result {
            Ok(job) => (cell(job.verdict), cases::first_failure(job, judging)),
            Err(problem) => ("not judged".to_owned(), problem.clone()),
        };
        // A failure of the cluster or of the tests is no score of 0.
        let [score, passed, total] =
            ["score", "tests_passed", "tests_total"].map(|member| match json[member].as_f64() {
                Some(number) if file.score().is_some() => number.to_string(),
                _ => String::new(),
            });
        rows.push(vec![
            name.clone(),
            json["number"].as_str().unwrap_or_default().to_owned(),
            verdict,
            score,
            passed,
            total,
            failure,
            notes.join(". "),
        ]);
    }
    quorun_text::sheet::csv(&rows)
}

fn report(judged: &[JudgedFile], judging: &Value) -> String {
    let head = ["file", "verdict", "score", "passed", "first failure"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for JudgedFile {
        name, result, json, ..
    } in judged
    {
        let has_namesake = judged.iter().filter(|own| own.name == *name).count() > 1;
        let name = match json["number"].as_str() {
            Some(number) if has_namesake => format!("{name} ({number})"),
            _ => name.clone(),
        };
        let (verdict, points, passed, failure) = match result {
            Ok(job) => (
                cell(job.verdict),
                score(outcome::score(job)),
                format!("{}/{}", cell(job.tests_passed), cell(job.tests_total)),
                printable::beginning(&cases::first_failure(job, judging), FAILURE),
            ),
            Err(problem) => (
                "not judged".to_owned(),
                score(None),
                "-".to_owned(),
                problem.clone(),
            ),
        };
        rows.push(vec![name, verdict, points, passed, failure]);
    }
    table(&rows)
}

#[cfg(test)]
mod tests {
    use quorun_api::job::{Compilation, TestResult};
    use quorun_api::words::Verdict;

    use super::*;

    #[test]
    fn table_has_row_per_file() {
        let judging = json!({ "tests": [
            { "stdin": "1 2", "expected": "3\n" }, { "expected": "4", "hidden": true },
        ]});
        let case = |verdict, stdout: &str| TestResult {
            name: Some("small".to_owned()),
            stdout: Some(stdout.to_owned()),
            verdict: Some(verdict),
            ..TestResult::default()
        };
        let file = |name: &str, result| JudgedFile {
            name: name.to_owned(),
            result,
            json: Value::Null,
            notes: Vec::new(),
        };
        let job = |name: &str, verdict, passed, tests: &[TestResult]| {
            let job = Job {
                message: Some("test 1 of 2".to_owned()),
                score: Some(0.5),
                tests: Some(tests.to_vec()),
                tests_passed: Some(passed),
                tests_total: Some(2),
                verdict: Some(verdict),
                ..Job::default()
            };
            file(name, Ok(job))
        };
        let mut crashed = case(Verdict::RuntimeError, "");
        crashed.stderr = Some("Traceback:\n  x\nZeroDivisionError: division by zero\n".to_owned());
        let hidden = TestResult {
            hidden: true,
            verdict: Some(Verdict::WrongAnswer),
            ..TestResult::default()
        };
        let mut broken = job("e.c", Verdict::CompileError, 0, &[TestResult::default()]);
        if let Ok(job) = &mut broken.result {
            let stderr = "e.c: In function 'main':\ne.c:1:2: error: no\n".to_owned();
            job.compile = Some(Some(Compilation {
                stderr: Some(stderr),
                ..Compilation::default()
            }));
        }
        let right = |stdout| case(Verdict::Accepted, stdout);
        let judged = [
            job("a.py", Verdict::Accepted, 2, &[right("3\n"), right("4")]),
            job(
                "b\u{1b}.py",
                Verdict::WrongAnswer,
                1,
                &[case(Verdict::WrongAnswer, "a? b? 3\n")],
            ),
            job("c.py", Verdict::WrongAnswer, 1, &[right("3"), hidden]),
            job("d.py", Verdict::RuntimeError, 0, &[crashed]),
            broken,
            file("f.txt", Err("no language".to_owned())),
        ];
        let text = report(&judged, &judging);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "file   verdict        score  passed  first failure",
                "a.py   accepted       0.5    2/2",
                "b\u{fffd}.py  wrong_answer   0.5    1/2     test 1 (small): printed a? b? 3, expected 3",
                "c.py   wrong_answer   0.5    1/2     test 2",
                "d.py   runtime_error  0.5    0/2     test 1 (small): ZeroDivisionError: division by zero",
                "e.c    compile_error  0.5    0/2     e.c:1:2: error: no",
                "f.txt  not judged     -      -       no language",
            ]
        );
        let codes: Vec<_> = judged.iter().map(JudgedFile::code).collect();
        assert_eq!(codes, [0, 1, 1, 1, 1, NOT_RUN]);
    }
}
