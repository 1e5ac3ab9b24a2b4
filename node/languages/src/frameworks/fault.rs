//! Reasons to refuse unit tests. Each message has the cause and a remedy.

use quorun_model::job::{Cause, Party, Reason};

const OWN_COMMAND: &str = "give your own `command` (--command): `quorun-tester FILE` for a tester \
    that fails by its exit code, or any other with its `report` (--report) or with `success` \
    (--success), a text that it prints only if all has passed";

/// The place for a missing tool where jobs can have environments, as the messages below name it.
const IN_ENVIRONMENT: &str = "in an `environment` (--environment)";

/// A mistake of the tests, which no submission can mend.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// No framework runs these files for programs of this language.
    #[error("the unit tests are not for {0}; choose their language (--lang), or {OWN_COMMAND}")]
    OtherLanguage(String),
    /// The tests use the globals of Jest, which this language lacks. Jasmine has the same ones.
    #[error(
        "the language {0} lacks the framework of these tests; if it is Jest, choose the language jest \
         (--lang); if it is Mocha, name the `framework` (--framework); install any other, such as \
         Jasmine, {IN_ENVIRONMENT}, and give its `command` (--command)"
    )]
    NeedsJest(String),
    /// This framework cannot start its tests in other directories.
    #[error(
        "`start_in` (--start-in) is for pytest and unittest, not for {0}; leave it out, or give \
         a `command` (--command) that changes the directory"
    )]
    StartIn(&'static str),
    /// The framework finds no test in this directory, in which tests are to start.
    #[error(
        "`start_in` (--start-in) names {0}, where no test is found; leave it out, or rename its test \
         files so that the framework finds them"
    )]
    EmptyDirectory(String),
    /// This file marks a test as the only one to run.
    #[error("{0} marks a test as `only`, so the others would not run; remove that mark")]
    Only(String),
    /// The files show none of these frameworks of their language.
    #[error("the test files show no known framework ({}); if they use one, name the `framework` (--framework); otherwise {OWN_COMMAND}", .0.join(" or "))]
    NoFramework(Vec<&'static str>),
    /// The text of this stored file is needed.
    #[error("the test file {0} is too large to be read; split it, or {OWN_COMMAND}")]
    TooLarge(String),
    /// A tool has found this mistake.
    #[error(
        "the unit tests cannot run: {0}; correct the test files, or the `command` (--command) that runs them"
    )]
    Broken(String),
    /// The tests need this library.
    #[error(
        "the unit tests need {0}, which is not installed; install it {IN_ENVIRONMENT}, \
         or send it among the test files; if it is a part of the submission, \
         name its file in `submitted_files` (--submitted-file)"
    )]
    Library(String),
    /// The command needs this program.
    #[error(
        "the command needs the program {0}, which is not installed; install it \
         {IN_ENVIRONMENT}, use a language that has it (--lang), or send it \
         among the test files and call it by its path"
    )]
    Program(String),
    /// The tests open a pseudoterminal.
    #[error(
        "the unit tests need a pseudoterminal, which a job cannot open; use pipes, such as pexpect's PopenSpawn"
    )]
    Terminal,
    /// This framework finds no test.
    #[error(
        "{0} finds no test in the test files; name another `framework` (--framework), or {OWN_COMMAND}"
    )]
    NoTest(&'static str),
    /// No test has a weight.
    #[error(
        "no test counts: each is skipped, or has the weight 0; remove the marks (--run-skipped), or change the `weights`"
    )]
    NoneCounts,
    /// The command leaves no report with tests.
    #[error(
        "the command reports no test in JUnit's XML, TAP or Gradescope's JSON; name the files of \
         its `report` (--report; `-` if it is printed), or set `success` (--success) to a text \
         that it prints only if all has passed, or use the command `quorun-tester FILE` for a \
         tester that fails by its exit code. If it needs a submission at certain paths, give a \
         `solution` (--solution)"
    )]
    NoReport,
    /// Gradescope's JSON has points, but no maximum.
    #[error("the report has points, but no maximum; list its `tests`, each with a `max_score`")]
    NoMaximum,
}

impl Fault {
    /// Returns the message, with a remedy that is possible with or without environments.
    #[must_use]
    pub fn explain(&self, has_environments: bool) -> String {
        let message = self.to_string();
        match self {
            Self::NeedsJest(_) if !has_environments => {
                message.replace(IN_ENVIRONMENT, "on the nodes").replace(
                    "(--lang);",
                    "(--lang), which needs a node with --executor docker;",
                )
            }
            _ if !has_environments => message.replace(IN_ENVIRONMENT, "on the nodes"),
            _ => message,
        }
    }

    /// Returns the cause of the job's `internal_error`.
    #[must_use]
    pub const fn cause(&self) -> Cause {
        Party::Checker.failed(match self {
            Self::TooLarge(_) | Self::Broken(_) => Reason::NotCompiled,
            Self::OtherLanguage(_)
            | Self::NeedsJest(_)
            | Self::StartIn(_)
            | Self::Library(_)
            | Self::Program(_)
            | Self::Terminal => Reason::NotStarted,
            Self::NoFramework(_)
            | Self::NoTest(_)
            | Self::EmptyDirectory(_)
            | Self::Only(_)
            | Self::NoneCounts
            | Self::NoReport
            | Self::NoMaximum => Reason::InvalidResult,
        })
    }
}
