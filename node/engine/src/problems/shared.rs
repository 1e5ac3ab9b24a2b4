//! Problems that their owners share. Others name such a problem `OWNER/NAME`.

use futures::future::BoxFuture;
use quorun_ledger::{Manifest, Problem};
use quorun_model::{Calls, Checker, Content, JobSpec, TestCase};
use quorun_text::statement::without_comments;

use super::Problems;
use crate::caller::Principal;
use crate::files::Error;

/// Size up to which the stored inputs and answers of visible cases are shown, all together, in bytes.
const SHOWN: u64 = 1 << 20;

impl Problems {
    /// Returns an owner's problem, if the caller reaches that owner or the problem is shared with it.
    ///
    /// # Errors
    /// Returns an error if there is no such problem, or the cluster cannot be reached.
    pub fn of_owner<'a>(
        &'a self,
        caller: &'a Principal,
        owner: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Problem, Error>> {
        Box::pin(async move {
            // The byte 0 separates the parts of the ledger's keys.
            if !owner.contains('\0') {
                let problem = self.get(owner, name).await?;
                let content = &problem.content;
                let has_access =
                    caller.reaches(owner) || content.is_shared_with(caller.owner_name());
                if has_access && caller.may_use_problem(owner, name, &content.labels) {
                    return Ok(problem);
                }
            }
            Err(Error::NoProblem(name.to_owned()))
        })
    }

    /// Returns what those may know of a problem with whom it is shared. They cannot read its stored files, so
    /// those of the visible cases become text.
    ///
    /// # Errors
    /// Returns an error if such a file cannot be read.
    pub fn public_part<'a>(
        &'a self,
        manifest: &'a Manifest,
    ) -> BoxFuture<'a, Result<Manifest, Error>> {
        Box::pin(async move {
            let (mut tests, mut room) = (Vec::new(), SHOWN);
            for case in manifest.judging.tests.iter().filter(|case| !case.hidden) {
                let mut case = TestCase {
                    group: None,
                    checker_args: None,
                    ..case.clone()
                };
                for content in std::iter::once(&mut case.stdin).chain(&mut case.expected) {
                    if let Some(left) = room.checked_sub(content.size()) {
                        (*content, room) = (Content::Inline(self.files.read(content).await?), left);
                    }
                }
                tests.push(case);
            }
            // Neither a checker program nor the setup of assertions is public.
            let checker = match manifest.judging.checker.calls() {
                Some(calls) if calls.is_function() => Checker::Calls(Box::new(Calls {
                    checker: None,
                    ..calls.clone()
                })),
                _ => Checker::default(),
            };
            Ok(Manifest {
                judging: JobSpec {
                    checker,
                    tests,
                    reveals_failure: manifest.judging.reveals_failure,
                    environment: manifest.judging.environment.clone(),
                    ..JobSpec::default()
                },
                limits: manifest.limits.clone(),
                languages: manifest.languages.clone(),
                statement: manifest
                    .statement
                    .as_deref()
                    .map(|text| without_comments(text, manifest.statement_format.as_deref())),
                statement_format: manifest.statement_format.clone(),
                pictures: manifest.pictures.clone(),
                starter: manifest.starter.clone(),
                answers: manifest.answers,
                discards_programs: manifest.discards_programs,
                ..Manifest::default()
            })
        })
    }
}
