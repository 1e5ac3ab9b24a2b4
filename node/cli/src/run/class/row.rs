//! The results of a class. Memory has a short row for each hand-in, and a temporary file the rest.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Seek as _, SeekFrom, Write as _};

use anyhow::Context as _;
use quorun_api::job::Job;
use quorun_api::words::Verdict;
use quorun_problems::handins::{Export, HandIn};
use serde_json::Value;

use crate::run::cases;
use crate::{NOT_RUN, outcome, printable};

/// Maximum length of a row's failure, in characters.
const MAX_FAILURE: usize = 2000;

/// What the report says about a student.
#[derive(Clone, Debug)]
pub struct Row {
    pub name: String,
    /// The student's number in an export or a grading sheet.
    pub number: Option<String>,
    pub export: Export,
    pub state: State,
    /// A failure of the cluster or of the tests is no score of 0.
    pub score: Option<f64>,
    /// The first failure, or the reason why it is not judged.
    pub failure: String,
    /// Notes on files that were left out, replaced or converted.
    pub notes: Vec<String>,
    /// Library that its program lacks.
    pub library: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The roster has the student, who has handed in nothing.
    Missing,
    NotJudged,
    Judged {
        verdict: Option<Verdict>,
        passed: Option<u32>,
        total: Option<u32>,
        code: u8,
    },
}

impl Row {
    pub fn missing(name: String, number: Option<String>) -> Self {
        Self {
            name,
            number,
            export: Export::None,
            state: State::Missing,
            score: None,
            failure: String::new(),
            notes: Vec::new(),
            library: None,
        }
    }

    pub fn not_judged(handin: &HandIn, reason: &str) -> Self {
        Self {
            export: handin.export,
            state: State::NotJudged,
            failure: printable::beginning(reason, MAX_FAILURE),
            ..Self::missing(handin.name.clone(), handin.number.clone())
        }
    }

    pub fn judged(handin: &HandIn, job: &Job, judging: &Value) -> Self {
        Self {
            state: State::Judged {
                verdict: job.verdict,
                passed: job.tests_passed,
                total: job.tests_total,
                code: outcome::code(job),
            },
            score: outcome::score(job),
            library: job.notices.iter().find_map(|notice| notice.library.clone()),
            ..Self::not_judged(handin, &cases::first_failure(job, judging))
        }
    }

    /// Returns the exit code of a hand-in.
    pub const fn code(&self) -> Option<u8> {
        match self.state {
            State::Missing => None,
            State::NotJudged => Some(NOT_RUN),
            State::Judged { code, .. } => Some(code),
        }
    }

    /// Returns the score on a scale, rounded to the two decimals that gradebooks keep.
    pub fn points(&self, scale: Option<f64>) -> Option<f64> {
        Some((self.score? * scale? * 100.0).round() / 100.0)
    }
}

/// Rows, each with its document: a job or an error, as a node has sent it.
pub struct Results {
    pub rows: Vec<Row>,
    /// The documents, one in each line.
    file: File,
    offsets: Vec<u64>,
}

impl Results {
    pub fn new() -> anyhow::Result<Self> {
        Ok(Self {
            rows: Vec::new(),
            file: tempfile::tempfile().context("a temporary file for the results")?,
            offsets: Vec::new(),
        })
    }

    pub fn push(&mut self, row: Row, document: &Value) -> anyhow::Result<()> {
        self.offsets.push(self.file.seek(SeekFrom::End(0))?);
        self.rows.push(row);
        let written = self.file.write_all(format!("{document}\n").as_bytes());
        written.context("the temporary file for the results")
    }

    pub fn document(&self, index: usize) -> anyhow::Result<Value> {
        let mut file = BufReader::new(&self.file);
        file.seek(SeekFrom::Start(self.offsets[index]))?;
        let mut line = String::new();
        file.read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    }

    /// Returns the job of a row that has a score.
    pub fn scored_job(&self, index: usize) -> anyhow::Result<Option<Job>> {
        if self.rows[index].score.is_none() {
            return Ok(None);
        }
        Ok(Some(quorun_client::parse(&self.document(index)?)?))
    }
}
