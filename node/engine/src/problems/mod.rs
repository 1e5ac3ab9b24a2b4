//! Problems that submissions are judged by. Their records are in the ledger, their manifests and
//! test data are stored files.

pub mod grades;
mod inherited;
mod list;
pub mod results;
mod shared;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::BytesMut;
use futures::future::BoxFuture;
use quorun_ledger::{Command, Manifest, Problem, ProblemContent, Record as _, Rejection, Reply};
use quorun_model::{FileHash, JobProblem, JobSpec, StoredContent};

pub use self::list::ProblemFilter;
use crate::caller::Principal;
use crate::files::{Error, Files};
use crate::ledger;

/// Number of manifests that a node keeps in memory.
const KEPT: usize = 32;

/// The cluster's problems, accessed through this node. Cheap to clone.
#[derive(Clone)]
pub struct Problems {
    files: Files,
    manifests: Arc<Mutex<Manifests>>,
}

/// The state of a problem to which a change applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Base {
    /// Any state.
    Any,
    /// The [stamp](Problem::stamp) of the owner's problem, or `None` if the owner has none.
    Stamp(Option<u64>),
}

impl Base {
    /// A state that no problem has. The ledger then accepts a change only if it is already there.
    pub const ALREADY_CHANGED: Self = Self::Stamp(Some(0));

    /// Returns the command that stores a problem, or removes it if there is no content.
    fn command(self, owner: &str, name: &str, content: Option<Box<ProblemContent>>) -> Command {
        let owner = owner.to_owned();
        let name = name.to_owned();
        match (self, content) {
            (Self::Any, None) => Command::RemoveProblem { owner, name },
            (Self::Any, Some(content)) => Command::StoreProblem {
                owner,
                name,
                content,
            },
            (Self::Stamp(base), content) => Command::ChangeProblem {
                owner,
                name,
                base,
                content,
            },
        }
    }
}

/// Current use of the name under which a caller is about to store a problem.
pub struct Current {
    /// The problem, which can be inherited.
    pub problem: Option<Problem>,
    /// State of the caller's own record. An inherited problem has none yet.
    pub base: Base,
}

/// Manifests that were used last, the latest first. They never change.
type Manifests = Vec<(FileHash, Arc<Manifest>)>;

/// Hands the compiler the included C++ sources that `{sources}` leaves out for their extension.
fn compile_included(manifest: &Manifest, spec: &mut JobSpec) {
    let extension = |name: &str| {
        let mut known = [".C", ".c++", ".cc", ".cpp", ".cxx"].into_iter();
        known.find(|end| name.ends_with(end) && !name.contains('/'))
    };
    let Some(own) = extension(&spec.entrypoint).filter(|_| manifest.drivers) else {
        return;
    };
    for file in manifest.included.get(&spec.language).into_iter().flatten() {
        if extension(&file.name).is_some_and(|other| other != own) && spec.files.contains(file) {
            spec.compile_args.push(format!("./{}", file.name));
        }
    }
}

impl Problems {
    /// Creates a handle.
    #[must_use]
    pub fn new(files: Files) -> Self {
        let manifests = Arc::default();
        Self { files, manifests }
    }

    /// Stores the manifest of a problem as a file, and returns what the problem's record will have.
    pub(crate) fn upload<'a>(
        &'a self,
        owner: &'a str,
        title: Option<String>,
        labels: BTreeSet<String>,
        shared_with: BTreeSet<String>,
        manifest: &'a Manifest,
    ) -> BoxFuture<'a, Result<ProblemContent, Error>> {
        Box::pin(async move {
            let (mut upload, quota) = self.files.upload(owner, None).await?;
            let encoded = manifest.to_record();
            quota.check(encoded.len() as u64)?;
            upload.write(encoded.into()).await?;
            let (hash, size) = upload.finish(None).await?;
            self.files.add(owner, hash, size).await?;
            let mut files: Vec<FileHash> = manifest.stored_files().map(|file| file.hash).collect();
            files.sort_unstable();
            files.dedup();
            let calls = manifest.judging.checker.calls();
            Ok(ProblemContent {
                has_signature: calls.is_some_and(|calls| calls.signature.is_some()),
                shared_with,
                title,
                labels,
                tests: u32::try_from(manifest.judging.tests.len()).unwrap_or(u32::MAX),
                manifest: StoredContent { hash, size },
                files,
                judging: None,
                discards_programs: manifest.discards_programs,
            })
        })
    }

    /// Stores a problem, or replaces the owner's problem with this name. Returns its record, and
    /// whether it is new.
    ///
    /// # Errors
    /// Returns an error if the owner does not have a file that the manifest refers to, or has too many
    /// problems, if the problem differs from `base`, or if the cluster did not confirm.
    pub fn store<'a>(
        &'a self,
        owner: &'a str,
        name: &'a str,
        mut content: ProblemContent,
        base: Base,
    ) -> BoxFuture<'a, Result<(Problem, bool), Error>> {
        Box::pin(async move {
            content.judging = self.judging_hash(owner, name, content.manifest).await?;
            let hash = content.manifest.hash;
            let needed = content.files.clone().into_iter();
            let command = base.command(owner, name, Some(Box::new(content.clone())));
            let inner = &self.files.inner;
            match inner.propose(command).await? {
                Reply::ProblemStored { version, created } => {
                    // Another change may have followed. The caller must not take it for its own.
                    let stored = Problem {
                        version,
                        content,
                        ..self.get(owner, name).await?
                    };
                    Ok((stored, created))
                }
                Reply::Rejected(Rejection::ProblemChanged { version }) => {
                    let name = name.to_owned();
                    Err(Error::ProblemChanged { name, version })
                }
                Reply::Rejected(Rejection::TooManyProblems { limit }) => {
                    Err(Error::TooManyProblems(limit))
                }
                Reply::Rejected(Rejection::UnknownFile) => Err(Error::NotFound(
                    self.missing(owner, needed).await?.unwrap_or(hash),
                )),
                _ => Err(Error::Unconfirmed),
            }
        })
    }

    /// Returns [`ProblemContent::judging`] for a new version of a problem.
    async fn judging_hash(
        &self,
        owner: &str,
        name: &str,
        manifest: StoredContent,
    ) -> Result<Option<FileHash>, Error> {
        let old = match self.get(owner, name).await {
            Ok(old) if old.content.manifest == manifest => return Ok(old.content.judging),
            Ok(old) => Some(old.content),
            Err(Error::NoProblem(_)) => None,
            Err(error) => return Err(error),
        };

        let hash = self.manifest(manifest).await?.judging_hash();
        // An earlier release may have given the same content another hash. A problem whose manifest is
        // lost must remain replaceable.
        if let Some(old) = old.filter(|old| old.judging != Some(hash))
            && let Ok(stored) = self.manifest(old.manifest).await
            && stored.judging_hash() == hash
        {
            return Ok(Some(old.judging_hash()));
        }
        Ok(Some(hash))
    }

    /// Returns the first of these files that the owner does not have.
    async fn missing(
        &self,
        owner: &str,
        files: impl Iterator<Item = FileHash>,
    ) -> Result<Option<FileHash>, Error> {
        let inner = &self.files.inner;
        inner.linearize().await?;
        for hash in files {
            if inner.find(Some(owner), hash).await?.is_none() {
                return Ok(Some(hash));
            }
        }
        Ok(None)
    }

    /// Returns an owner's problem.
    ///
    /// # Errors
    /// Returns an error if there is no such problem, or the cluster cannot be reached.
    pub fn get<'a>(
        &'a self,
        owner: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Problem, Error>> {
        Box::pin(async move {
            let inner = &self.files.inner;
            // A submission must be judged by the version that was stored before it.
            inner.linearize().await?;
            let (owner, wanted) = (owner.to_owned(), name.to_owned());
            let found =
                ledger::read_few(&inner.consensus, move |view| view.problem(&owner, &wanted));
            found
                .await?
                .ok_or_else(|| Error::NoProblem(name.to_owned()))
        })
    }

    /// Returns what a change by this caller would replace.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn current<'a>(
        &'a self,
        caller: &'a Principal,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Current, Error>> {
        Box::pin(async move {
            match self.visible_to(caller, name).await {
                Ok((owner, problem)) => Ok(Current {
                    base: Base::Stamp((owner == caller.owner_name()).then(|| problem.stamp())),
                    problem: Some(problem),
                }),
                Err(Error::NoProblem(_)) => Ok(Current {
                    problem: None,
                    base: Base::Stamp(None),
                }),
                Err(error) => Err(error),
            }
        })
    }

    /// Returns a manifest.
    ///
    /// # Errors
    /// Returns an error if no node that can be reached has it, or this node cannot read it.
    pub fn manifest(&self, stored: StoredContent) -> BoxFuture<'_, Result<Arc<Manifest>, Error>> {
        Box::pin(async move {
            if let Some(known) = self.known(stored.hash) {
                return Ok(known);
            }
            let mut content = self.files.open(stored.hash).await?;
            let mut encoded = BytesMut::new();
            while (encoded.len() as u64) < stored.size {
                let piece = content.read(encoded.len() as u64).await?;
                if piece.is_empty() {
                    return Err(Error::Unavailable(stored.hash));
                }
                encoded.extend_from_slice(&piece);
            }
            let manifest = Manifest::from_record(&encoded).map_err(std::io::Error::other)?;
            let manifest = Arc::new(manifest);
            let mut kept = self
                .manifests
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            kept.insert(0, (stored.hash, Arc::clone(&manifest)));
            kept.truncate(KEPT);
            Ok(manifest)
        })
    }

    fn known(&self, hash: FileHash) -> Option<Arc<Manifest>> {
        let mut kept = self
            .manifests
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let place = kept.iter().position(|(own, _)| *own == hash)?;
        kept[..=place].rotate_right(1);
        Some(Arc::clone(&kept[0].1))
    }

    /// Adds to a job what its problem has: test cases, checker and included files.
    ///
    /// # Errors
    /// Returns an error if the manifest cannot be read.
    pub fn complete<'a>(&'a self, spec: &'a mut JobSpec) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            if let Some(JobProblem { manifest, .. }) = spec.problem.as_deref() {
                let manifest = self.manifest(*manifest).await?;
                manifest.complete(spec);
                compile_included(&manifest, spec);
                if let Some(solution) = &mut spec.solution {
                    compile_included(&manifest, solution);
                }
            }
            Ok(())
        })
    }

    /// Removes an owner's problem.
    ///
    /// # Errors
    /// Returns an error if there is no such problem, it differs from `base`, or the cluster did not
    /// confirm.
    pub fn remove<'a>(
        &'a self,
        owner: &'a str,
        name: &'a str,
        base: Base,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            // A request for an unknown problem adds nothing to the log.
            self.get(owner, name).await?;
            let command = base.command(owner, name, None);
            match self.files.inner.propose(command).await? {
                Reply::ProblemRemoved => Ok(()),
                Reply::Rejected(Rejection::ProblemChanged { version }) => {
                    let name = name.to_owned();
                    Err(Error::ProblemChanged { name, version })
                }
                Reply::Rejected(Rejection::UnknownProblem) => {
                    Err(Error::NoProblem(name.to_owned()))
                }
                _ => Err(Error::Unconfirmed),
            }
        })
    }

    /// Gives an owner a copy of the problem that has this name and no owner.
    ///
    /// # Errors
    /// Returns an error if there is no such problem, and the errors of [`store`](Self::store).
    pub async fn inherit(&self, owner: &str, name: &str) -> Result<Problem, Error> {
        let content = self.get("", name).await?.content;
        let manifest = self.manifest(content.manifest).await?;
        self.files.share_with(owner, content.files).await?;
        match self.get(owner, name).await {
            Err(Error::NoProblem(_)) => {
                let own = self
                    .upload(
                        owner,
                        content.title,
                        content.labels,
                        BTreeSet::new(),
                        &manifest,
                    )
                    .await?;
                Ok(self.store(owner, name, own, Base::Any).await?.0)
            }
            // The owner has stored one while the files were copied.
            own => own,
        }
    }
}
