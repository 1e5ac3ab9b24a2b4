//! The steps of a submission that need the cluster: its problem, its stored files, and the queue.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_consensus::Handle;
use quorun_model::action::FileAction;
use quorun_model::{Content, FileHash, IdempotencyKey, JobSpec, StoredContent};
use quorun_opaque::OpaqueArc;

use super::draft::{Data, Draft};
use super::end_user::end_user_of;
use super::error::{Error, Invalid, InvalidKind};
use super::rules::{NamedProblems, Rules, SOURCE_SETTING};
use super::spill;
use crate::caller::Principal;
use crate::cluster::settings::ClusterSettings;
use crate::environments::Builds;
use crate::files::{self, Files};
use crate::jobs::{self, Accepted, Jobs, SubmissionPermit};
use crate::languages::Catalogue;
use crate::languages::registry::LanguageRegistry;
use crate::limits::Ceilings;
use crate::network;
use crate::problems::Problems;

/// Maximum size of an expected output, in bytes. It is compared in memory.
const MAX_EXPECTED: u64 = 64 << 20;
/// Size that a run can have in the log even if programs must be smaller, in bytes.
const MAX_RUN_DESCRIPTION: u64 = 2 << 20;

/// Configuration and services that submissions need.
pub struct Parts {
    /// Upper bounds of what a submission may request.
    pub ceilings: Ceilings,
    /// Permits callbacks to addresses outside the public internet.
    pub private_callbacks: bool,
    /// Hosts that jobs may reach.
    pub hosts: Arc<network::Rules>,
    /// Raft group, for the version of its rules.
    pub consensus: Handle,
    /// Settings of the cluster, for the default retention time.
    pub settings: ClusterSettings,
    /// Languages of the cluster.
    pub languages: LanguageRegistry,
    /// State of the languages on the nodes.
    pub catalogue: Catalogue,
    /// Queue of jobs.
    pub jobs: Jobs,
    /// Stored files.
    pub files: Files,
    /// Stored problems.
    pub problems: Problems,
}

/// Turns drafts into jobs and problems. Cheap to clone.
#[derive(Clone)]
pub struct Submissions {
    pub(super) inner: OpaqueArc<Parts>,
    pub(super) builds: Builds,
}

impl Submissions {
    /// Creates the service of a node.
    #[must_use]
    pub fn new(parts: Parts) -> Self {
        Self {
            builds: Builds::new(parts.files.clone()),
            inner: OpaqueArc::new(parts),
        }
    }

    /// Returns the upper bounds of what a submission may request.
    #[must_use]
    pub fn ceilings(&self) -> &Ceilings {
        &self.inner.ceilings
    }

    /// Returns the maximum retention time of a finished job, in seconds.
    #[must_use]
    pub fn longest_retention_s(&self) -> u64 {
        self.rules().longest_retention_s()
    }

    /// Returns the current rules of validation, without any stored problem.
    #[must_use]
    pub fn rules(&self) -> Rules<'_> {
        Rules {
            languages: self.inner.languages.current(),
            ceilings: &self.inner.ceilings,
            retention: self.inner.settings.current().retention,
            private_callbacks: self.inner.private_callbacks,
            hosts: &self.inner.hosts,
            problems: NamedProblems::new(),
        }
    }

    /// Returns the current rules of validation, with the named problems that the caller may use.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached, or a manifest cannot be read.
    pub fn rules_with_problems<'a>(
        &'a self,
        caller: &'a Principal,
        names: BTreeSet<String>,
    ) -> BoxFuture<'a, Result<Rules<'a>, Error>> {
        Box::pin(async move {
            let problems = &self.inner.problems;
            let mut rules = self.rules();
            for name in names {
                let name = caller.problem_reference(&name);
                match problems.usable_by(caller, &name).await {
                    Ok(problem) => {
                        let manifest = problems.manifest(problem.content.manifest).await?;
                        rules.problems.insert(name, (problem, manifest));
                    }
                    // Validation reports this, with the field that names the problem.
                    Err(files::Error::NoProblem(_)) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            Ok(rules)
        })
    }

    /// Submits a draft, or joins the job that has the same idempotency key.
    ///
    /// # Errors
    /// Returns the errors of [`prepare`](Self::prepare) and of [`enqueue`](Self::enqueue).
    pub fn submit<'a>(
        &'a self,
        caller: &'a Principal,
        permit: SubmissionPermit,
        draft: Draft,
        key: Option<IdempotencyKey>,
    ) -> BoxFuture<'a, Result<Accepted, Error>> {
        Box::pin(async move {
            let spec = self.prepare_with_key(caller, draft, key.as_ref()).await?;
            self.enqueue(permit, spec, key).await
        })
    }

    /// Submits a job that was [prepared](Self::prepare), or joins the job that has the same
    /// idempotency key.
    ///
    /// # Errors
    /// Returns the errors of [`Jobs::submit`], [explained](Self::explain).
    pub fn enqueue(
        &self,
        permit: SubmissionPermit,
        spec: JobSpec,
        key: Option<IdempotencyKey>,
    ) -> BoxFuture<'_, Result<Accepted, Error>> {
        let submitted = self.inner.jobs.submit(permit, spec, key);
        Box::pin(async move {
            match submitted.await {
                Ok(accepted) => Ok(accepted),
                Err(error) => Err(self.explain(error).await),
            }
        })
    }

    /// Refines the error of a rejected job. See [`Catalogue::unavailable`].
    pub fn explain(&self, error: jobs::Error) -> BoxFuture<'_, Error> {
        Box::pin(async move {
            if let jobs::Error::LanguageNotReady(name) = &error
                && let Some(unavailable) = self.inner.catalogue.unavailable(name).await
            {
                return Error::Language(unavailable);
            }
            Error::Jobs(error)
        })
    }

    /// Turns a draft into a job, without submitting it.
    ///
    /// # Errors
    /// Returns an error if the draft is invalid, or its files or its problem cannot be stored or
    /// read.
    pub fn prepare<'a>(
        &'a self,
        caller: &'a Principal,
        draft: Draft,
    ) -> BoxFuture<'a, Result<JobSpec, Error>> {
        Box::pin(self.prepare_with_key(caller, draft, None))
    }

    /// Moves large contents to stored files, validates the draft, and resolves its references.
    async fn prepare_with_key(
        &self,
        caller: &Principal,
        mut draft: Draft,
        key: Option<&IdempotencyKey>,
    ) -> Result<JobSpec, Error> {
        // The jobs of a temporary token have no stored files.
        if caller.restrictions().is_none() {
            self.store_oversized(caller, &mut draft).await?;
            self.store_large_cases(caller, &mut draft.judging).await?;
        }

        let problem_names = draft.problem.iter().cloned().collect();
        let mut spec = self
            .rules_with_problems(caller, problem_names)
            .await?
            .check_for(caller, draft)?;

        self.resolve(caller, &mut spec, key).await?;
        Ok(spec)
    }

    /// Stores the content of a draft that is too large for the Raft log and may become a file.
    async fn store_oversized(&self, caller: &Principal, draft: &mut Draft) -> Result<(), Error> {
        // Repeated runs have the same input.
        let mut stored: Vec<(Bytes, FileHash)> = Vec::new();
        for data in spill::oversized(draft, self.ceilings()) {
            let Data::Spill(bytes) = data else { continue };
            let known = stored.iter().find(|(earlier, _)| earlier == bytes);
            let hash = match known.map(|(_, hash)| *hash) {
                Some(hash) => hash,
                None => {
                    let hash = self.store(caller, bytes.clone()).await?;
                    stored.push((bytes.clone(), hash));
                    hash
                }
            };
            *data = Data::Stored(hash);
        }
        Ok(())
    }

    /// Stores the contents of a run's job that are too large for the Raft log, and
    /// [resolves](Self::resolve) it.
    pub async fn complete_run(&self, caller: &Principal, spec: &mut JobSpec) -> Result<(), Error> {
        let limit = self.ceilings().source_bytes as u64;
        // The other half is for paths and variables.
        let mut room = limit / 2;
        let files = spec.files.iter_mut().map(|file| &mut file.content);
        let run_contents = spec.run.iter_mut().flat_map(|run| run.contents_mut());
        for content in Vec::from_iter(files.chain(run_contents)) {
            let size = content.size();
            let Content::Inline(bytes) = content else {
                continue;
            };
            match room.checked_sub(size) {
                Some(left) => room = left,
                None => {
                    let hash = self.store(caller, bytes.clone()).await?;
                    *content = Content::Stored(StoredContent { hash, size });
                }
            }
        }

        let limit = limit.max(MAX_RUN_DESCRIPTION);
        if spec.payload_size() > limit {
            let error = Invalid::too_large("env", limit).with_value(spec.payload_size());
            return Err(error.set_by(SOURCE_SETTING).into());
        }
        self.resolve(caller, spec, None).await
    }

    /// Completes a job that has passed [`Rules::check`] with what only the ledger knows: the sizes
    /// of its stored files, and the build of its environment.
    ///
    /// # Errors
    /// Returns an error if the caller does not have one of the files, unless a job with this key
    /// was accepted before, or if the cluster cannot be reached.
    pub fn resolve<'a>(
        &'a self,
        caller: &'a Principal,
        spec: &'a mut JobSpec,
        key: Option<&'a IdempotencyKey>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            spec.end_user = end_user_of(caller, spec.end_user.as_deref())?;

            // An archive has come with this request. A use would extend its short retention.
            let archives = stored_archives(spec);
            let mut stored = spec.stored_files_mut();
            stored.retain(|(_, content)| !archives.contains(&content.hash));

            let mut found = self.find_files(caller, stored).await;
            if found.is_ok() {
                found = self.pin_environment(caller, spec).await;
            }
            if let Err(Error::Invalid(invalid)) = &found
                && matches!(
                    invalid.kind,
                    InvalidKind::UnknownFile { .. } | InvalidKind::UnknownEnvironment { .. }
                )
                && self.inner.jobs.has_key(caller, key).await?
            {
                // The request is repeated, and its job was accepted when nothing was missing.
                return Ok(());
            }
            found?;

            self.check_stored_cases(spec).await?;
            self.check_source_size(spec).await
        })
    }

    /// Applies the `source_kb` of a job's problem to stored files, whose sizes a draft lacks.
    async fn check_source_size(&self, spec: &JobSpec) -> Result<(), Error> {
        let Some(problem) = &spec.problem else {
            return Ok(());
        };
        let has_stored_files = spec
            .files
            .iter()
            .any(|file| file.content.stored().is_some());
        if !has_stored_files {
            return Ok(());
        }

        let manifest = self.inner.problems.manifest(problem.manifest).await?;
        let Some(source_kb) = manifest.limits.source_kb else {
            return Ok(());
        };
        let limit = source_kb.saturating_mul(1024);
        let size: u64 = spec.files.iter().map(|file| file.content.size()).sum();
        if size > limit {
            return Err(Invalid::too_large("files", limit).with_value(size).into());
        }
        Ok(())
    }

    /// Sets the sizes of stored files, which must belong to the caller. Each comes with the field
    /// that refers to it. Every use extends their retention.
    pub(super) async fn find_files(
        &self,
        caller: &Principal,
        stored: Vec<(String, &mut StoredContent)>,
    ) -> Result<(), Error> {
        for (field, stored) in stored {
            stored.size = match self.inner.files.usable_by(caller, stored.hash).await {
                Ok(found) => found.file.size,
                Err(error @ files::Error::NotFound(hash)) => {
                    let kind = InvalidKind::UnknownFile { hash };
                    return Err(Invalid::of_kind(kind, &field, error.to_string()).into());
                }
                Err(error) => return Err(error.into()),
            };
            if field.ends_with("expected_sha256") && stored.size > MAX_EXPECTED {
                let error = Invalid::too_large(&field, MAX_EXPECTED);
                return Err(error.with_value(stored.size).into());
            }
        }
        Ok(())
    }

    /// Stores a file of the caller.
    ///
    /// # Errors
    /// Returns the errors of [`Files::write`].
    pub fn store<'a>(
        &'a self,
        caller: &'a Principal,
        content: Bytes,
    ) -> BoxFuture<'a, Result<FileHash, Error>> {
        Box::pin(async move {
            let files = &self.inner.files;
            let (hash, size) = files.write_to_disk(caller.owner_name(), content).await?;
            files.add_for(caller, hash, size, None).await?;
            Ok(hash)
        })
    }
}

/// Returns the stored archives that a run unpacks.
fn stored_archives(spec: &JobSpec) -> Vec<FileHash> {
    let calls = spec.run.iter().flat_map(|run| &run.calls);
    calls
        .filter(|call| call.action == FileAction::Unpack)
        .filter_map(|call| Some(call.content.stored()?.hash))
        .collect()
}
