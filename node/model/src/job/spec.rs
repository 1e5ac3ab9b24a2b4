//! Submissions.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::action::RunSpec;
use super::groups::TestGroup;
use super::judging::{Checker, TestCase, is_lines};
use super::run::InSession;
use super::{JobEnvironment, JobProblem, PinnedBuild, Rejudge};
use crate::callback::Callback;
use crate::codec::is_false;
use crate::content::{Content, StoredContent};
use crate::language::{Pinned, needed};
use crate::owner::Owner;
use crate::priority::Priority;
use crate::program::{Commands, Limits, SourceFile};
use crate::requirement::with_requirements;

/// Size of a terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terminal {
    /// Number of lines.
    pub rows: u16,
    /// Number of characters in a line.
    pub columns: u16,
}

/// A submission. The node that accepts the job fills in all defaults, so that every attempt on
/// every node runs under the same limits. The default value is only a template: it cannot be
/// executed as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// Name of the language, never an alias.
    pub language: String,
    /// Definition of the language when the job was accepted, if the ledger defined it. Otherwise,
    /// the executing node uses its own language file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub definition: Option<Box<Pinned>>,
    /// Source files: at least one, unless the job has a [`run`](Self::run).
    pub files: Vec<SourceFile>,
    /// The file that is passed to the language's commands.
    pub entrypoint: String,
    /// Standard input of the program.
    #[serde(default, skip_serializing_if = "Content::is_nothing")]
    pub stdin: Content,
    /// Test cases. If there are any, [`stdin`](Self::stdin) is not used.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tests: Vec<TestCase>,
    /// Skips the remaining test cases after the first one that is not accepted.
    #[serde(default, skip_serializing_if = "is_false")]
    pub stop_on_failure: bool,
    /// Method to compare the output of a test case with the expected output.
    #[serde(default, skip_serializing_if = "is_lines")]
    pub checker: Checker,
    /// Test groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<TestGroup>,
    /// Program that computes the points from the results of all test cases. Only a problem has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grader: Option<Box<super::CheckerProgram>>,
    /// Maximum number of passes of a test case, if its checker can ask for further ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passes: Option<u32>,
    /// Maximum number of test cases that run at the same time. `None` means one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parallel: Option<u32>,
    /// Files to return as part of the result, as paths relative to the job's directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outputs: Vec<String>,
    /// Arguments of the program. They follow those in the language's command.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// Arguments for the compiler, inserted into the language's compile command.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compile_args: Vec<String>,
    /// Additional environment variables of the run step.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Resource limits.
    pub limits: Limits,
    /// Labels chosen by the submitter, to find jobs by.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// Isolation key. A sandbox that has run a job with one key, or without any, never runs a job
    /// with another key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation_key: Option<String>,
    /// The submitting owner with the limits that apply to it. `None` if the cluster does not use
    /// tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// The owner's name for the person on whose behalf the job runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_user: Option<String>,
    /// Maximum number of unfinished jobs of that end user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_user_max_jobs: Option<u32>,
    /// Time for which the job is kept after it has finished, in milliseconds.
    pub retention_ms: u64,
    /// Maximum number of attempts. After that, the job ends with `internal_error`.
    pub max_attempts: u32,
    /// Level of the queue.
    #[serde(default, skip_serializing_if = "Priority::is_normal")]
    pub priority: Priority,
    /// Callback to send when the job has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub callback: Option<Callback>,
    /// True if clients can send input to the program while it runs.
    #[serde(default, skip_serializing_if = "is_false")]
    pub interactive: bool,
    /// Size of the terminal that an interactive program gets. With `None`, it gets pipes instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terminal: Option<Terminal>,
    /// Problem that the program is judged by. Its manifest has the test cases and the checker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Box<JobProblem>>,
    /// True if the program must get an interpreter of its own, and not a copy of a template.
    #[serde(default, skip_serializing_if = "is_false")]
    pub fresh_interpreter: bool,
    /// Environment whose files and variables the program has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<Box<JobEnvironment>>,
    /// Requirements on the node, including those of the languages: sorted, and without duplicates.
    /// See [`requirement`](crate::requirement).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requires: Vec<String>,
    /// Commands that replace those of the language.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commands: Option<Box<Commands>>,
    /// The job that this one judges again. Only a rejudging sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejudge: Option<Rejudge>,
    /// Session that the job is a run of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<Box<InSession>>,
    /// What that run does. Before the rules [`RULES_RECORDS`](crate::RULES_RECORDS), this is in one of
    /// the files instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<Box<RunSpec>>,
    /// True if the result needs the [order](crate::Output::order) of the output.
    #[serde(default, skip_serializing_if = "is_false")]
    pub output_order: bool,
    /// True if nobody watches the program's output, so that it may be buffered.
    #[serde(default, skip_serializing_if = "is_false")]
    pub buffered: bool,
    /// True if the language's flags must stay as they are, so that `assert` is not switched on.
    /// Clients of other systems' APIs expect that.
    #[serde(default, skip_serializing_if = "is_false")]
    pub plain_flags: bool,
    /// Hosts that the programs can reach, those of the language included: `pypi.org`,
    /// `*.example.com`, `host:8080`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub network: Vec<String>,
    /// Span of the request, as a W3C `traceparent`, if the job is traced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
    /// Model solution, which supplies missing expected values. It is secret: only a problem's manifest
    /// has one, and a job gets it on the node that runs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub solution: Option<Box<JobSpec>>,
    /// True if a checker program judges only the test cases that have an expected value.
    #[serde(default, skip_serializing_if = "is_false")]
    pub checker_needs_expected: bool,
    /// True if the result has the whole [`Answers`](super::Answers) of the program.
    #[serde(default, skip_serializing_if = "is_false")]
    pub collects_answers: bool,
    /// True if the first failed test case ends the job, and its result shows it even if it is hidden.
    #[serde(default, skip_serializing_if = "is_false")]
    pub reveals_failure: bool,
}

impl JobSpec {
    /// Returns whether the job as submitted brings its own test cases to a problem.
    #[must_use]
    pub fn has_custom_tests(&self) -> bool {
        !self.tests.is_empty()
            && self
                .problem
                .as_ref()
                .is_some_and(|problem| problem.samples_only)
    }

    /// Returns what a node must meet to run the job. See [`Job::needs`](crate::Job::needs).
    #[must_use]
    pub fn needs(&self) -> Cow<'_, str> {
        let definition = self.definition.as_ref().map(|d| d.version);
        with_requirements(needed(self.provider(), definition), &self.requires)
    }

    /// Returns the language that has the job's image, and that [`definition`](Self::definition) defines.
    #[must_use]
    pub fn provider(&self) -> &str {
        let run = self.run.as_ref();
        run.map_or(&self.language, |run| &run.provider.language)
    }

    /// Returns the key that separates the job's sandboxes from those of other jobs, or `None` if it
    /// can share sandboxes with all jobs without a key. It combines the isolation key with the
    /// owner, so that owners can use the same key independently.
    #[must_use]
    pub fn sandbox_key(&self) -> Option<String> {
        let key = self.isolation_key.as_ref()?;
        Some(match self.owner_name() {
            None => key.clone(),
            Some(owner) => format!("{owner}\0{key}"),
        })
    }

    /// Returns the name of the owner, if there is one.
    #[must_use]
    pub fn owner_name(&self) -> Option<&str> {
        self.owner.as_ref().map(|owner| owner.name.as_str())
    }

    /// Returns the build of the job's environment, if it has one.
    #[must_use]
    pub fn environment_build(&self) -> Option<&PinnedBuild> {
        self.environment.as_ref()?.build.as_ref()
    }

    /// Returns the owner of the job's test cases: that of its shared problem, or else its own.
    #[must_use]
    pub fn owner_of_tests(&self) -> &str {
        let sharer = self.problem.as_ref().and_then(|problem| problem.sharer());
        sharer.or(self.owner_name()).unwrap_or_default()
    }

    /// Returns whether another owner or an end user has submitted the job, and so may not see its
    /// hidden tests.
    #[must_use]
    pub fn has_outside_submitter(&self) -> bool {
        let is_shared = self
            .problem
            .as_ref()
            .is_some_and(|own| own.sharer().is_some());
        is_shared || self.end_user.is_some()
    }

    /// Returns the stored files that the job refers to. The same file may occur several times.
    pub fn stored_files(&self) -> impl Iterator<Item = &StoredContent> {
        let texts = self.tests.iter().flat_map(|test| {
            let stdin = std::iter::once(&test.stdin);
            let files = test.files.iter().map(|file| &file.content);
            stdin.chain(&test.expected).chain(files)
        });
        let files = self.files.iter().chain(self.checker.files());
        let files = files.chain(self.grader.iter().flat_map(|grader| &grader.files));
        let files = files.chain(self.solution.iter().flat_map(|solution| &solution.files));
        let files = files.map(|file| &file.content);
        let contents = std::iter::once(&self.stdin).chain(texts).chain(files);
        let contents = contents.chain(self.run.iter().flat_map(|run| run.contents()));
        let manifest = self.problem.iter().map(|problem| &problem.manifest);
        contents.filter_map(Content::stored).chain(manifest)
    }

    /// Returns the content of all source files, those of checker, grader and solution included.
    pub fn sources_mut(&mut self) -> impl Iterator<Item = &mut Content> {
        let files = self.files.iter_mut().chain(self.checker.files_mut());
        let files = files.chain(self.grader.iter_mut().flat_map(|grader| &mut grader.files));
        let files = files.chain(
            self.solution
                .iter_mut()
                .flat_map(|solution| &mut solution.files),
        );
        files.map(|file| &mut file.content)
    }

    /// Like [`stored_files`](Self::stored_files), to complete the references. Each comes with the
    /// field of the request that contains it.
    pub fn stored_files_mut(&mut self) -> Vec<(String, &mut StoredContent)> {
        let mut stored = Vec::new();
        let mut add = |field: fmt::Arguments<'_>, content| {
            stored.extend(Content::stored_mut(content).map(|found| (field.to_string(), found)));
        };
        add(format_args!("stdin_sha256"), &mut self.stdin);
        for (n, test) in self.tests.iter_mut().enumerate() {
            add(format_args!("tests[{n}].stdin_sha256"), &mut test.stdin);
            if let Some(expected) = &mut test.expected {
                add(format_args!("tests[{n}].expected_sha256"), expected);
            }
            for (f, file) in test.files.iter_mut().enumerate() {
                add(
                    format_args!("tests[{n}].files[{f}].sha256"),
                    &mut file.content,
                );
            }
        }
        for (n, file) in self.files.iter_mut().enumerate() {
            add(format_args!("files[{n}].sha256"), &mut file.content);
        }
        let of_run = self.run.iter_mut().flat_map(|run| run.contents_mut());
        for (n, content) in of_run.enumerate() {
            add(format_args!("files[{n}].sha256"), content);
        }
        let field = self
            .checker
            .unit_tests()
            .map_or("checker", |_| "unit_tests");
        for (n, file) in self.checker.files_mut().iter_mut().enumerate() {
            add(format_args!("{field}.files[{n}].sha256"), &mut file.content);
        }
        for (n, file) in self
            .grader
            .iter_mut()
            .flat_map(|grader| &mut grader.files)
            .enumerate()
        {
            add(format_args!("grader.files[{n}].sha256"), &mut file.content);
        }
        if let Some(solution) = &mut self.solution {
            for (n, file) in solution.files.iter_mut().enumerate() {
                add(
                    format_args!("solution.files[{n}].sha256"),
                    &mut file.content,
                );
            }
        }
        stored
    }

    /// Returns the size of the submission's payload in bytes, without its encoding.
    #[must_use]
    pub fn payload_size(&self) -> u64 {
        let size = |files: &[SourceFile]| -> usize {
            let sizes = files.iter().map(|f| f.name.len() + f.content.inline_size());
            sizes.sum()
        };
        let files = size(&self.files);
        let commands = self.commands.iter().flat_map(|commands| {
            let compile = commands.compile.iter().flatten();
            compile.chain(&commands.run)
        });
        let args = self.args.iter().chain(&self.compile_args).chain(commands);
        let args: usize = args.map(String::len).sum();
        let env: usize = self.env.iter().map(|(k, v)| k.len() + v.len()).sum();
        let tests: usize = self
            .tests
            .iter()
            .map(|test| {
                test.stdin.inline_size()
                    + test.expected.as_ref().map_or(0, |text| text.inline_size())
                    + test.name.as_ref().map_or(0, String::len)
                    + test.args.iter().map(String::len).sum::<usize>()
                    + size(&test.files)
            })
            .sum();
        let outputs: usize = self.outputs.iter().map(String::len).sum();
        let checker = self.checker.payload_size();
        let callback = self.callback.as_ref().map_or(0, Callback::payload_size);
        let definition = self.definition.as_ref().map_or(0, |d| d.payload_size());
        let hosts: usize = self.network.iter().map(String::len).sum();
        let own = files + args + env + self.stdin.inline_size() + tests + checker + outputs + hosts;
        let run = self.run.iter().map(|run| crate::codec::encode(run).len());
        (own + run.sum::<usize>()) as u64 + callback + definition
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;
    use crate::job::{Compile, Output};

    #[test]
    fn spec_keeps_old_encoding() {
        let spec = JobSpec {
            language: "c".into(),
            definition: None,
            files: Vec::new(),
            entrypoint: "main.c".into(),
            stdin: Content::default(),
            tests: Vec::new(),
            interactive: false,
            terminal: None,
            stop_on_failure: false,
            args: Vec::new(),
            env: BTreeMap::new(),
            limits: Limits::default(),
            labels: Vec::new(),
            isolation_key: None,
            owner: None,
            retention_ms: 1,
            max_attempts: 3,
            ..JobSpec::default()
        };
        let output = Output {
            compile: Some(Compile::default()),
            ..Output::default()
        };
        let (spec, output) = (codec::encode(&spec), codec::encode(&output));
        let holds = |bytes: &[u8], name: &str| {
            bytes
                .windows(name.len())
                .any(|part| part == name.as_bytes())
        };
        assert!(holds(&spec, "max_attempts") && holds(&output, "compile"));
        for name in [
            "tests",
            "stop_on_failure",
            "isolation_key",
            "owner",
            "open_files",
            "file_kb",
            "stack_kb",
            "cached",
            "checker",
            "outputs",
            "judged",
            "attempt_us",
            "priority",
            "callback",
            "interactive",
            "terminal",
            "compile_args",
            "fresh_interpreter",
            "environment",
            "problem",
            "requires",
            "commands",
            "parallel",
            "plain_flags",
            "rejudge",
            "order",
            "network",
        ] {
            assert!(!holds(&spec, name) && !holds(&output, name), "{name}");
        }
        assert!(!codec::decode::<JobSpec>(&spec).unwrap().stop_on_failure);
    }

    #[test]
    fn sandbox_key_includes_owner() {
        let kept = |owner: Option<&str>, key: Option<&str>| {
            let owner = owner.map(|name| Owner {
                name: name.to_owned(),
                ..Owner::default()
            });
            let isolation_key = key.map(ToOwned::to_owned);
            JobSpec {
                owner,
                isolation_key,
                ..JobSpec::default()
            }
            .sandbox_key()
        };
        assert_eq!(kept(None, None), None);
        assert_eq!(kept(Some("a"), None), None);
        let all = [
            kept(None, Some("k")),
            kept(Some("a"), Some("k")),
            kept(Some("b"), Some("k")),
            kept(None, Some("ak")),
        ];
        let apart: std::collections::BTreeSet<_> = all.iter().flatten().collect();
        assert_eq!(apart.len(), all.len());
    }
}
