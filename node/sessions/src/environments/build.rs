//! A build, which the node that gets the request leads: its validation and its order.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_engine::jobs;
use quorun_engine::submission::Invalid;
use quorun_ledger::Node;
use quorun_ledger::environment::BuildState;
use quorun_ledger::session::SessionSettings;
use tracing::debug;
use uuid::Uuid;

use super::builder::Builder;
use super::recipe::{Base, Recipe, STEP_MS};
use super::records::{BuildId, Target};
use super::starting_point::StartingPoint;
use super::store::Environments;
use super::{stages, steps};
use crate::error::Error;
use crate::run_plan::RunPlan;
use crate::service::{User, deadline};

/// Label by which clients find the sessions of builds.
const BUILD_LABEL: &str = "build";
/// Time for which the session of an abandoned build stays, in milliseconds. A step ends after this time too.
const RETENTION_MS: u64 = STEP_MS + 600_000;

impl Environments {
    /// Begins a build, which goes on in the background.
    ///
    /// # Errors
    /// Returns an error if the recipe is invalid, or the owner is over a quota.
    pub fn build<'a>(
        &'a self,
        user: &'a User,
        target: &'a Target,
        recipe: Recipe,
    ) -> BoxFuture<'a, Result<BuildId, Error>> {
        Box::pin(async move {
            self.plan(user, &recipe).await?;

            // A repeated request joins this build. So it must begin even if its client leaves, and fail
            // if this node does.
            let node = self.own_node().await?;
            let state = BuildState::Building {
                node: (node.id, node.incarnation),
                session: None,
                job: None,
            };
            let build = self.new_build(target, state);
            let environments = self.clone();
            let user = user.clone();
            let target = target.clone();
            let beginning = tokio::spawn(async move {
                let owner = user.principal.owner_name();
                let (place, is_new) = environments.add(owner, &target, build).await?;
                if is_new {
                    environments.start(&user, place.clone(), recipe).await?;
                }
                Ok::<_, Error>(place)
            });
            beginning.await.map_err(|_| jobs::Error::Stopped)?
        })
    }

    async fn own_node(&self) -> Result<Node, Error> {
        let id = self.sessions.node.host.node_id();
        let node = self.sessions.read(move |view| view.node(id)).await?;
        Ok(node.ok_or(jobs::Error::NoLeader)?)
    }

    /// Begins a build that was announced. An invalid recipe makes it fail.
    ///
    /// # Errors
    /// Returns an error if the build is another owner's, or this node has not joined its cluster.
    pub fn start<'a>(
        &'a self,
        user: &'a User,
        place: BuildId,
        recipe: Recipe,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            if place.owner != user.principal.owner_name() {
                return Err(
                    Invalid::new("name", "name: only its owner can build an environment").into(),
                );
            }

            let node = self.own_node().await?;
            let mut builder = Builder::new(self.clone(), user.clone(), place, recipe, &node);

            // The build must not depend on whether the client waits for this answer.
            let (recorded, is_recorded) = tokio::sync::oneshot::channel();
            tokio::spawn(async move {
                let _ = recorded.send(builder.record(builder.building(None)).await);
                Box::pin(builder.run()).await;
            });
            is_recorded.await.map_err(|_| jobs::Error::Stopped)?
        })
    }

    /// Validates a recipe. Returns what it begins with, and the settings of its session.
    async fn plan(
        &self,
        user: &User,
        recipe: &Recipe,
    ) -> Result<(StartingPoint, SessionSettings), Error> {
        recipe.check()?;
        let sessions = &self.sessions;

        let mut point = StartingPoint::default();
        let mut images = BTreeSet::new();
        match &recipe.base {
            Base::Standard => {}
            Base::Dockerfile(dockerfile) => {
                images = dockerfile.images();
            }
            Base::Image(image) => point.settings.image = Some(image.clone()),
            Base::Environment(name) => point = self.starting_point(&user.principal, name).await?,
        }

        let mut limits = recipe.limits;
        limits.memory_kb = limits.memory_kb.or(point.settings.limits.memory_kb);
        limits.disk_mb = limits.disk_mb.or(point.settings.limits.disk_mb);
        limits.millicpus = limits.millicpus.or(point.settings.limits.millicpus);
        point.settings.limits = limits;

        // The `ready` command of the base belongs to its `start` commands.
        if recipe.ready.is_some() || recipe.start.is_some() {
            point.ready.clone_from(&recipe.ready);
        }
        point.settings.start = recipe.start.clone().unwrap_or(point.settings.start);
        point.settings.ready_timeout_s = recipe.ready_timeout_s.or(point.settings.ready_timeout_s);
        sessions.check_settings(&point.settings, usize::MAX)?;

        let settings = SessionSettings {
            image: point.settings.image.clone(),
            limits,
            network: recipe
                .network
                .clone()
                .unwrap_or_else(|| sessions.policy().network.clone()),
            labels: vec![BUILD_LABEL.to_owned()],
            is_build: true,
            retention_ms: RETENTION_MS.min(sessions.longest_retention_s() * 1000),
            ..sessions.default_settings()
        };
        if let Base::Dockerfile(dockerfile) = &recipe.base
            && let Some(line) = dockerfile.offline_line()
            && !settings.network.is_empty()
        {
            let detail = format!(
                "line {line}: RUN --network=none would have the build's network like every step; remove the option, or build with an empty `network`"
            );
            return Err(Invalid::new("dockerfile", detail).into());
        }
        sessions.job_of(user, Uuid::nil(), &settings, &RunPlan::default())?;
        for image in images {
            let settings = SessionSettings {
                image: Some(image.to_owned()),
                ..settings.clone()
            };
            sessions.job_of(user, Uuid::nil(), &settings, &RunPlan::default())?;
        }
        Ok((point, settings))
    }
}

impl Builder {
    async fn run(mut self) {
        let mut ended = self.make().await;
        if let Err(error) = ended {
            let place = match self.step {
                Some(number) => format!("step {number} ({}): ", self.title),
                None if self.title.is_empty() => String::new(),
                None => format!("{}: ", self.title),
            };
            let state = BuildState::Failed {
                step: self.step,
                reason: format!("{place}{:.2000}", error.to_string()),
            };
            ended = self.record(state.clone()).await;

            // The quota may have no room for the rest of the log, and the cluster no leader.
            let until = deadline();
            while ended
                .as_ref()
                .is_err_and(|error| !matches!(error, Error::UnknownEnvironment { .. }))
                && Instant::now() < until
            {
                tokio::time::sleep(Duration::from_secs(1)).await;
                ended = self
                    .environments
                    .advance(&self.place, &|build| build.state = state.clone())
                    .await;
            }
        }

        if let Err(error) = ended {
            debug!(%error, environment = self.place.name, "the end of a build was not recorded");
        }
        self.environments.end_session(&self.building(None)).await;
    }

    async fn make(&mut self) -> Result<(), Error> {
        let mut point;
        (point, self.settings) = self.environments.plan(&self.user, &self.recipe).await?;
        let mut has_steps = true;
        if let Base::Dockerfile(dockerfile) = std::mem::take(&mut self.recipe.base) {
            point = Box::pin(stages::build(*dockerfile, self, point)).await?;
            has_steps = !self.recipe.steps.is_empty();
        }
        if has_steps {
            Box::pin(steps::build(self, &mut point)).await?;
        }

        let segments = point.plain.iter().flat_map(|plain| plain.stored_files());
        let segments = segments.chain(point.checkpoint.stored_files());
        self.files.extend(segments.map(|stored| stored.hash));
        // The build must hold its files, or they would go with the session that tries them.
        self.record(self.building(None)).await?;
        let environments = &self.environments;
        let result = environments.store(&self.place.owner, &point, None).await?;

        if point.ready.is_some() {
            let settings = SessionSettings {
                image: None,
                ..self.settings.clone()
            };
            let trial =
                environments.create_session(&self.user, point, settings, RunPlan::default());
            let id = trial.await?.id.to_string();
            environments
                .sessions
                .remove(&self.user.principal, &id)
                .await?;
        }
        self.record(BuildState::Ready(result)).await
    }
}
