//! What `quorun eval` has made of a data set, and why it may have misread one.

use std::collections::{BTreeMap, BTreeSet};

use super::results::Scored;
use crate::printable;

/// Columns that any format can have: ids, solutions, the code of a sample, and fields of a job.
const COMMON: &str = "task_id question_id problem_id id name canonical_solution solution completion code_list \
    language limits checker setup tolerance any_order share_process plain_assertions files";

/// The format of a row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    #[default]
    TestsAlone,
    /// Assertions for a program that continues a prompt.
    Continuation,
    /// Assertions of a row without a known prompt.
    Assertions,
    TestList,
    CruxEval,
    Apps,
    LiveCodeBench,
    CodeContests,
}

impl Format {
    const fn name(self) -> &'static str {
        match self {
            Self::TestsAlone => "tests alone",
            Self::Continuation => "assertions behind a prompt, as in HumanEval",
            Self::Assertions => "assertions for a whole program, without a prompt",
            Self::TestList => "a list of assertions, as in MBPP",
            Self::CruxEval => "CRUXEval",
            Self::Apps => "APPS, TACO or open-r1",
            Self::LiveCodeBench => "LiveCodeBench",
            Self::CodeContests => "CodeContests",
        }
    }

    /// Returns whether it reads a column.
    pub fn reads(self, column: &str) -> bool {
        let own = match self {
            // The cluster gets all others, and refuses those that it does not know.
            Self::TestsAlone => return column != "prompt",
            Self::Continuation | Self::Assertions => {
                "test test_code tests prompt complete_prompt suffix entry_point declaration stop_tokens \
                 code solution_code import_statement test_imports test_setup_code test_setup"
            }
            Self::TestList => {
                "test test_list test_cases unit_tests inferences output tests_execution_status \
                 code test_imports test_setup_code test_setup"
            }
            Self::CruxEval => "code input output",
            Self::Apps => "input_output verification_info solutions gold_standard_solution",
            Self::LiveCodeBench => "public_test_cases private_test_cases metadata",
            Self::CodeContests => {
                "public_tests private_tests generated_tests solutions input_file output_file"
            }
        };
        own.split(' ')
            .chain(COMMON.split(' '))
            .any(|name| name == column)
    }
}

/// The formats of the rows so far.
#[derive(Default)]
pub struct Recognized(BTreeMap<Format, Rows>);

#[derive(Default)]
struct Rows {
    count: usize,
    ignored: BTreeSet<String>,
}

impl Recognized {
    pub fn add(&mut self, format: Format, ignored: &[String]) {
        let rows = self.0.entry(format).or_default();
        rows.count += 1;
        rows.ignored.extend(ignored.iter().cloned());
    }

    /// Prints a line for each format.
    pub fn print(&self) {
        for (format, Rows { count, ignored }) in &self.0 {
            let mut line = format!("{count} problems are read as {}", format.name());
            if !ignored.is_empty() {
                let names = Vec::from_iter(ignored.iter().map(String::as_str));
                line += &format!("; ignored columns: {}", names.join(", "));
            }
            eprintln!("{}", printable::line(&line));
        }
    }

    /// Says that nothing has passed, and names the likely cause.
    pub fn warn_of_no_pass(&self, results: &[Scored], is_check: bool) {
        let mut counts = BTreeMap::<&str, usize>::new();
        for scored in results {
            let failure = scored.message.as_ref().unwrap_or(&scored.verdict);
            *counts.entry(failure).or_default() += 1;
        }
        let mut line = "warning: no solution and no sample has passed, so nothing shows that the problems are read right".to_owned();
        if let Some((failure, count)) = counts.into_iter().max_by_key(|(_, count)| *count)
            && !is_check
        {
            line += &format!(". The most frequent failure ({count} times): {failure}");
        }

        let has_ignored = self.0.values().any(|rows| !rows.ignored.is_empty());
        line += match has_ignored {
            true => ". The data set's own harness may use an ignored column, or add imports",
            false => ". The data set's own harness may add imports or other code",
        };
        line += ". Give one problem a right `solution` to find out";
        eprintln!("{}", printable::line(&line));
    }
}
