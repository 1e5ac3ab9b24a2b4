//! Environments as jobs need them: finds the build that a name stands for.
//!
//! The crate `quorun-sessions` builds environments. A job gets the build that is current when it is
//! accepted, and the ledger keeps that build's files for it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorun_ledger::environment::{Environment, split_tag};
use quorun_ledger::session::SessionSettings;
use quorun_model::checkpoint::Checkpoint;
use quorun_model::job::{JobEnvironment, PinnedBuild};
use quorun_model::{Content, FileHash, StoredContent, codec};
use serde::Deserialize;

use crate::caller::Principal;
use crate::files::{self, Files};
use crate::ledger;

/// Number of builds whose summaries a node keeps in memory.
const KEPT: usize = 1024;

/// The fields of a build's result that jobs use.
#[derive(Deserialize)]
pub struct BuildResult {
    /// Image, variables and working directory.
    pub settings: SessionSettings,
    /// Changes to the image.
    pub checkpoint: Checkpoint,
}

impl BuildResult {
    /// Reads the file of a build that is ready.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or decoded.
    pub async fn read(files: &Files, result: StoredContent) -> Result<Self, files::Error> {
        let bytes = files.read(&Content::Stored(result)).await?;
        Ok(codec::decode(&bytes).map_err(std::io::Error::other)?)
    }
}

/// Result of the search for a build.
pub(crate) enum Lookup {
    /// The reference with its owner and its build.
    Found(JobEnvironment),
    /// The end of the sentence "the environment does not exist".
    Missing(String),
}

/// The part of a build's result that enters the log with each job.
#[derive(Clone)]
struct Summary {
    image: Option<String>,
    segments: Vec<FileHash>,
}

/// The builds of environments, as this node's ledger has them. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Builds {
    files: Files,
    summaries: Arc<Mutex<HashMap<FileHash, Summary>>>,
}

impl Builds {
    pub(crate) fn new(files: Files) -> Self {
        Self {
            files,
            summaries: Arc::default(),
        }
    }

    /// Looks up a reference. One that has its owner needs no access of the caller.
    pub(crate) async fn find(
        &self,
        caller: &Principal,
        reference: &JobEnvironment,
        standard_image: &str,
    ) -> Result<Lookup, files::Error> {
        let (name, tag) = split_tag(&reference.name);
        let Some(environment) = self
            .environment(caller, reference.owner.as_deref(), name)
            .await?
        else {
            return Ok(Lookup::Missing(String::new()));
        };
        let (id, result) = match environment.ready_build(tag) {
            Ok(ready) => ready,
            Err(why) if caller.reaches(&environment.owner) && caller.restrictions().is_none() => {
                return Ok(Lookup::Missing(why));
            }
            // The reason can quote the steps of the build.
            Err(_) => return Ok(Lookup::Missing(String::new())),
        };

        let Summary { image, segments } = self.summary(result).await?;
        let image = image.unwrap_or_else(|| standard_image.to_owned());
        Ok(Lookup::Found(JobEnvironment {
            name: reference.name.clone(),
            owner: Some(environment.owner),
            build: Some(PinnedBuild {
                id,
                image,
                result,
                segments,
            }),
        }))
    }

    async fn environment(
        &self,
        caller: &Principal,
        confirmed_owner: Option<&str>,
        name: &str,
    ) -> Result<Option<Environment>, files::Error> {
        let (mut owners, name) = match name.rsplit_once('/') {
            Some((owner, name)) => (vec![owner], name),
            None => (vec![caller.owner_name(), ""], name),
        };
        match confirmed_owner {
            Some(owner) => owners = vec![owner],
            None => owners.retain(|owner| caller.reaches(owner)),
        }

        for owner in owners {
            let owner = owner.to_owned();
            let name = name.to_owned();
            let consensus = &self.files.inner.consensus;
            let found =
                ledger::read_few(consensus, move |view| view.environment(&owner, &name)).await?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    async fn summary(&self, result: StoredContent) -> Result<Summary, files::Error> {
        if let Some(known) = self.summaries().get(&result.hash) {
            return Ok(known.clone());
        }
        let BuildResult {
            settings,
            checkpoint,
        } = BuildResult::read(&self.files, result).await?;
        let summary = Summary {
            image: settings.image,
            segments: checkpoint.stored_files().map(|file| file.hash).collect(),
        };

        let mut summaries = self.summaries();
        if summaries.len() >= KEPT {
            summaries.clear();
        }
        summaries.insert(result.hash, summary.clone());
        Ok(summary)
    }

    fn summaries(&self) -> MutexGuard<'_, HashMap<FileHash, Summary>> {
        self.summaries
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
