//! `quorun run --each`: judges the programs of a class by the same tests.
//!
//! Memory does not grow with the class. Hand-ins are read one by one while those under way are small
//! enough, their jobs go to a temporary file, and what concerns the whole class is summed up on the way.

pub mod course;
mod feedback;
mod gradebook;
mod matching;
pub mod options;
mod report;
mod roster;
mod row;
mod shared_failure;
mod tally;
mod totals;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::pin::pin;

use anyhow::Context as _;
use futures::{StreamExt as _, stream};
use http::StatusCode;
use quorun_api::job::Job;
use quorun_api::words::NoticeKind;
use quorun_client::Client;
use quorun_client::error::{self as errors, ErrorResponse, problem};
use quorun_problems::handins::{HandIn, Reader};
use quorun_text::encoding::searchable;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use self::roster::ClassList;
use self::row::{Results, Row, State};
use self::tally::Tally;
use super::grader::Grader;
use super::layout::Project;
use super::validation::{self, Survey};
use super::{RunArgs, RunExit, UnfinishedJobs, job, unchecked, until_interrupted};
use crate::retry::is_busy;
use crate::{NOT_RUN, out, printable};

/// Number of files that are judged concurrently. The limit keeps the queue short for other users.
const AT_ONCE: usize = 16;
/// Size of the hand-ins that are judged concurrently, in bytes. A larger one is judged alone.
const BYTES_AT_ONCE: u32 = 32 << 20;
/// Exit code if the whole class fails in the same way.
const CLASS_FAILS: u8 = 3;
/// Terminal sequence that clears the current line.
const CLEAR: &str = "\r\u{1b}[K";

/// Judges each file. Prints a table. With `--json`, prints a line for each file as soon as that
/// file and all files before it are judged, and their scores are certain.
pub async fn judge(client: &Client, args: &RunArgs) -> anyhow::Result<RunExit> {
    let judging = &args.judging()?;
    if !args.tests.accept_any_output {
        unchecked::refuse(judging)?;
    }
    let grader = Grader::new(client, args, judging).await?;
    // Report an invalid option once, not for every file.
    job::options(args)?;
    let mut task = format!("{judging} {:?}", args.entrypoint);
    for (_, content) in job::beside(&args.with)? {
        task += &searchable(&content);
    }

    let reader = Reader {
        export: args.class.export(),
        task: &task,
        encoding: args.text.encoding,
    };
    let class = Class::open(grader, reader).map_err(|error| errors::usage(&error))?;
    let judged = Box::pin(class.judge());
    match until_interrupted(client, &class.unfinished, !args.target.json, judged).await? {
        Ok(ended) => ended,
        Err(code) => Ok(RunExit {
            code,
            interrupted: true,
        }),
    }
}

/// Hand-ins that are judged by the same tests.
struct Class<'a> {
    args: &'a RunArgs,
    grader: Grader<'a>,
    reader: Reader<'a>,
    handins: Vec<HandIn>,
    list: Option<ClassList>,
    /// Points of a full score.
    scale: Option<f64>,
    unfinished: UnfinishedJobs,
}

/// A hand-in that is read.
struct Student<'a> {
    handin: &'a HandIn,
    project: anyhow::Result<Project>,
    notes: Vec<String>,
}

/// A hand-in that is judged.
struct Judged {
    row: Row,
    job: Option<Job>,
    /// Its job as a node has sent it, or the error that has prevented one.
    document: Value,
}

impl<'a> Class<'a> {
    /// Lists the hand-ins, and says which exports they are from.
    fn open(grader: Grader<'a>, reader: Reader<'a>) -> anyhow::Result<Self> {
        let args = grader.args;
        let listed = reader.read(&args.files)?;
        for (export, students) in listed.exports {
            eprintln!("quorun: export of {export:?}; students: {students}");
        }

        let read_list =
            |path: &PathBuf| ClassList::read(path, &args.class, args.text, &listed.handins);
        let list = args.class.roster.as_ref().map(read_list).transpose()?;
        if let Some(directory) = &args.class.feedback {
            std::fs::create_dir_all(directory).with_context(|| directory.display().to_string())?;
        }
        Ok(Self {
            args,
            grader,
            reader,
            handins: listed.handins,
            scale: args.class.points.or_else(|| list.as_ref()?.maximum()),
            list,
            unfinished: UnfinishedJobs::default(),
        })
    }

    fn read<'b>(&self, handin: &'b HandIn) -> Student<'b> {
        let mut notes = Vec::new();
        let path = PathBuf::from(&handin.name);
        let files = if self.args.is_library && self.args.files.contains(&path) && path.is_file() {
            // The tests may need the directory of a file that the command line names.
            self.grader.read(&[path])
        } else {
            self.reader.files(handin, &mut notes)
        };
        Student {
            handin,
            project: self.grader.project(files, &mut notes),
            notes,
        }
    }

    /// Returns what the validation needs. Only unit tests without a solution need the hand-ins for it.
    fn survey(&self) -> Survey {
        let mut survey = Survey::default();
        if self.args.solution.is_empty() {
            let is_needed = !self.grader.judging["unit_tests"].is_null();
            let handins = self.handins.iter().filter(|_| is_needed);
            for project in handins.flat_map(|handin| self.read(handin).project) {
                survey.add(&self.grader, &project);
            }
        } else if let Ok(solution) = self.grader.solution(&mut Vec::new()) {
            survey.add(&self.grader, &solution);
        }
        survey
    }

    async fn judge(&self) -> anyhow::Result<RunExit> {
        let empty =
            validation::before_class(&self.grader, &self.survey(), &self.unfinished).await?;
        let mut tally = Tally::new(&self.grader, empty.as_ref());
        let mut results = Results::new()?;
        let printed = self.judge_all(&mut results, &mut tally).await?;
        for row in self.list.iter().flat_map(ClassList::missing) {
            results.push(row, &json!({ "missing": true }))?;
        }

        tally.check_tests()?;
        let class_fails = self.report_shared_failure(&tally, &mut results.rows)?;
        let options = &self.args.class;
        if let Some(directory) = &options.feedback {
            feedback::write(directory, &results, self.grader.judging, self.scale)?;
        }
        if let Some((list, path)) = self.list.as_ref().zip(options.gradebook.as_ref()) {
            list.write(path, &results.rows, self.scale)?;
        }
        if self.args.target.json {
            report::print_json(&results, printed, self.scale)?;
        } else {
            self.print(&mut results, &tally)?;
        }

        let worst = results.rows.iter().flat_map(Row::code).max().unwrap_or(0);
        let is_of_class = class_fails && worst != NOT_RUN;
        Ok(if is_of_class { CLASS_FAILS } else { worst }.into())
    }

    /// Judges the hand-ins. Returns the number of rows that are printed already.
    async fn judge_all(
        &self,
        results: &mut Results,
        tally: &mut Tally<'_>,
    ) -> anyhow::Result<usize> {
        let empty = tally.empty;
        let room = Semaphore::new(BYTES_AT_ONCE as usize);
        let admit = async |handin| {
            let student = self.read(handin);
            let files = student.project.iter().flat_map(|project| &project.files);
            let bytes: usize = files.map(|(_, content)| content.len()).sum();
            let share = u32::try_from(bytes).unwrap_or(u32::MAX).min(BYTES_AT_ONCE);
            (student, room.acquire_many(share).await)
        };
        let judge = async |(student, permit)| {
            let judged = Box::pin(self.judge_one(student, empty)).await;
            drop(permit);
            judged
        };
        let admitted = stream::iter(&self.handins).then(admit);
        let mut judged = pin!(admitted.map(judge).buffered(AT_ONCE));

        let json = self.args.target.json;
        let counts = !json && std::io::stderr().is_terminal();
        let mut printed = 0;
        while let Some(next) = judged.next().await {
            if counts {
                eprint!("{CLEAR}");
            }
            let Judged {
                mut row,
                job,
                document,
            } = next?;
            if let Some(job) = &job {
                tally.add(&row.name, job);
            }
            if let Some(list) = &self.list {
                list.complete(results.rows.len(), &mut row);
            }
            results.push(row, &document)?;

            if json && tally.are_scores_certain() {
                report::print_json(results, printed, self.scale)?;
                printed = results.rows.len();
            }
            if counts && results.rows.len() < self.handins.len() {
                eprint!("{} of {} judged", results.rows.len(), self.handins.len());
            }
        }
        Ok(printed)
    }

    async fn judge_one(&self, student: Student<'_>, empty: Option<&Job>) -> anyhow::Result<Judged> {
        let Student {
            handin,
            project,
            mut notes,
        } = student;
        let graded = match project {
            Ok(project) => self.grader.judge(&project, empty, &self.unfinished).await,
            Err(error) => Err(error),
        };
        let (row, job, document) = match graded {
            Ok(graded) => {
                notes.extend(graded.notes);
                for notice in &graded.job.notices {
                    // The comparison of the totals speaks for the whole class.
                    if notice.kind != NoticeKind::TotalUnverified {
                        notes.push(notice.text.clone());
                    }
                }
                let row = Row::judged(handin, &graded.job, self.grader.judging);
                (row, Some(graded.job), graded.json)
            }
            Err(error) if self.grader.is_of_tests(&error) => return Err(error),
            Err(error) if self.grader.is_of_handin(&error) || lacks_room(&error) => {
                let refused = errors::to_json(&error);
                let reason = if refused["type"] == "urn:quorun:error:empty-source" {
                    "the file is empty".to_owned()
                } else {
                    problem(&refused)
                };
                (
                    Row::not_judged(handin, &reason),
                    None,
                    json!({ "problem": refused }),
                )
            }
            Err(error) => return Err(error.context(handin.name.clone())),
        };
        let row = Row { notes, ..row };
        Ok(Judged { row, job, document })
    }

    /// Says so if the class fails as a whole, and returns whether it does.
    fn report_shared_failure(&self, tally: &Tally<'_>, rows: &mut [Row]) -> anyhow::Result<bool> {
        let Some(failure) = tally.failures.describe() else {
            return Ok(false);
        };

        let advice = if tally.lacks_evidence() {
            rows.iter_mut().for_each(|row| row.score = None);
            "Nobody gets a score. Correct the tests or their --command, raise a --limit, or choose a --lang that has the libraries; or show with --solution that the tests can pass"
        } else {
            "Check the task, its tests and each --limit before you use these scores"
        };
        let line = format!(
            "{}. {advice}\n",
            printable::line(failure.trim_end_matches('.'))
        );
        if self.args.class.csv || self.args.target.json {
            eprint!("quorun: {line}");
        } else {
            out::write(line.as_bytes())?;
        }
        Ok(true)
    }

    /// Prints the table or the sheet, and the notes.
    fn print(&self, results: &mut Results, tally: &Tally<'_>) -> anyhow::Result<()> {
        let common = report::take_common_notes(&mut results.rows);
        if self.args.class.csv {
            report::print_sheet(results, &tally.columns, self.scale)?;
        } else {
            out::write(report::table(&results.rows, self.scale).as_bytes())?;
        }

        for framework in &tally.frameworks {
            eprintln!("quorun: framework: {}", printable::line(framework));
        }
        eprint!("{}", report::notes(&results.rows, &common));
        let count = |is_counted: &dyn Fn(&Row) -> bool| {
            results.rows.iter().filter(|row| is_counted(row)).count()
        };
        let accepted = count(&|row| row.code() == Some(0));
        eprintln!("{accepted} of {} files accepted", self.handins.len());
        if let not_judged @ 1.. = count(&|row| row.code() == Some(NOT_RUN)) {
            eprintln!("{not_judged} not judged");
        }
        if let missing @ 1.. = count(&|row| row.state == State::Missing) {
            eprintln!("{missing} missing");
        }
        Ok(())
    }
}

/// Returns whether the cluster has had no room for one hand-in, which it may have for the next.
fn lacks_room(error: &anyhow::Error) -> bool {
    let refused = error.downcast_ref::<ErrorResponse>();
    let is_too_large =
        |own: &ErrorResponse| own.status() == StatusCode::PAYLOAD_TOO_LARGE || own.is("file-quota");
    is_busy(error) || refused.is_some_and(is_too_large)
}
