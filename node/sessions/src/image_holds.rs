//! Tells this node's container engine which builds of images the cluster's sessions and environments need.

use std::collections::{BTreeSet, HashMap};

use futures::future::BoxFuture;
use quorun_engine::cluster::membership::Membership;
use quorun_engine::ledger;
use quorun_ledger::environment::BuildState;
use quorun_model::FileHash;
use quorun_sandbox::containers::ContainerSupply;
use tokio::time::{Instant, sleep};
use tracing::warn;
use uuid::Uuid;

use crate::service::Sessions;

/// Number of records in one read of the ledger.
const PAGE: usize = 256;
/// Least ratio of the pause to the time of reading all sessions. Worker nodes read them from a member.
const PAUSE_FACTOR: u32 = 100;

/// Builds of images, by the files with the starting points that need them. A file that cannot be read
/// has `None`.
type BuildsByFile = HashMap<FileHash, Option<String>>;

impl Sessions {
    /// Keeps the needed builds on the engine, and releases the others, as long as the node runs.
    pub fn keep_builds(
        self,
        supply: ContainerSupply,
        membership: Membership,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            membership.until_announced().await;
            let mut of_environments = BuildsByFile::new();
            loop {
                let mut pause = self.node.files.limits().sweep;
                let round = async {
                    ledger::catch_up(&self.node.consensus).await?;
                    let began = Instant::now();
                    let mut needed = self.builds_of_sessions().await?;
                    pause = pause.max(PAUSE_FACTOR * began.elapsed());

                    of_environments = self.builds_of_environments(&of_environments).await?;
                    needed.extend(of_environments.values().flatten().cloned());
                    supply.hold(&needed).await?;

                    // An environment that cannot be read may need any build.
                    if of_environments.values().all(Option::is_some) {
                        supply.release_except(needed).await?;
                    }
                    anyhow::Ok(())
                };
                if let Err(error) = round.await {
                    warn!(%error, "the tags that keep the images of sessions were not updated");
                }
                sleep(pause).await;
            }
        })
    }

    async fn builds_of_sessions(&self) -> anyhow::Result<BTreeSet<String>> {
        let mut builds = BTreeSet::new();
        let mut next = Some(Uuid::max());
        while let Some(before) = next {
            let reading = ledger::read(&self.node.consensus, move |view| {
                let sessions = view.newest_sessions(None, None, before, PAGE)?;
                let mut page = Vec::new();
                for session in &sessions {
                    page.extend(view.checkpoint(session.id)?.map(|saved| saved.image));
                }
                Ok((page, sessions.last().map(|session| session.id)))
            });
            let (page, last) = reading.await?;
            builds.extend(page);
            next = last;
        }
        Ok(builds)
    }

    /// Reads only the files that are not `known`.
    async fn builds_of_environments(&self, known: &BuildsByFile) -> anyhow::Result<BuildsByFile> {
        let mut builds = BuildsByFile::new();
        let mut next = Some((String::new(), String::new()));
        while let Some((owner, name)) = next.take() {
            let page = ledger::read(&self.node.consensus, move |view| {
                view.environments(None, (&owner, &name), PAGE)
            });
            for environment in page.await? {
                for version in environment.builds.values() {
                    let BuildState::Ready(file) = version.state else {
                        continue;
                    };
                    let build = match known.get(&file.hash) {
                        Some(Some(build)) => Ok(build.clone()),
                        _ => self.environments().image_of(file).await,
                    };
                    if let Err(error) = &build {
                        warn!(
                            owner = environment.owner, environment = environment.name, %error,
                            "no image is released until this environment is readable or removed"
                        );
                    }
                    builds.insert(file.hash, build.ok());
                }
                next = Some((environment.owner, environment.name));
            }
        }
        Ok(builds)
    }
}
