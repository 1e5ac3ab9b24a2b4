//! Starting points: the results of builds, from which sessions begin.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use quorun_api::environment::Healthcheck;
use quorun_engine::caller::Principal;
use quorun_engine::submission::Invalid;
use quorun_ledger::environment::{Build, BuildState};
use quorun_ledger::session::{Session, SessionSettings};
use quorun_model::StoredContent;
use quorun_model::action::Action;
use quorun_model::checkpoint::{Checkpoint, Entrypoint};
use serde::{Deserialize, Serialize};

use super::records::{BuildId, Target, build_of, split_tag};
use super::store::Environments;
use crate::error::Error;
use crate::run_plan::RunPlan;
use crate::service::User;

/// Initial state and settings of the sessions of an environment. Jobs read the same file as a
/// [`BuildResult`](quorun_engine::environments::BuildResult).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StartingPoint {
    /// Defaults of the session. See [`Environments::create_session`] for those that apply.
    pub settings: SessionSettings,
    /// Command that succeeds once the `start` commands have done their work.
    pub(super) ready: Option<String>,
    /// Command that its `ENTRYPOINT` and `CMD` give.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<String>,
    /// Its `HEALTHCHECK`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthcheck: Option<Healthcheck>,
    pub(super) checkpoint: Checkpoint,
    /// Result of its Dockerfile without the account `user` and its directories, for sessions with the
    /// image's permissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) plain: Option<Box<Checkpoint>>,
}

impl StartingPoint {
    /// Adds its `ENTRYPOINT` and `CMD` to the `start` commands of a session with these settings.
    ///
    /// # Errors
    /// Returns an error if it has neither.
    pub fn start_entrypoint(&mut self, settings: &mut SessionSettings) -> Result<(), Invalid> {
        let text = "entrypoint: the environment has no ENTRYPOINT and no CMD from a Dockerfile";
        let command = self.entrypoint.take();
        let command = command.ok_or_else(|| Invalid::new("entrypoint", text))?;
        self.checkpoint.entrypoint = Some(Entrypoint::new(&command));
        if settings.start.is_empty() {
            self.settings.start.push(command);
        } else {
            settings.start.push(command);
        }
        Ok(())
    }
}

impl Environments {
    /// Returns the result of the build that `NAME`, `NAME:TAG` or `NAME:BUILD` stands for.
    ///
    /// # Errors
    /// Returns an error if there is no such build, or it is not ready.
    pub fn starting_point<'a>(
        &'a self,
        principal: &'a Principal,
        reference: &'a str,
    ) -> BoxFuture<'a, Result<StartingPoint, Error>> {
        Box::pin(async move {
            let (name, tag) = split_tag(reference);
            let (_, result) = build_of(&self.get(principal, name).await?, tag)?;
            let mut point: StartingPoint = self.load(result).await?;
            point.settings.environment = Some(reference.to_owned());
            Ok(point)
        })
    }

    /// Returns the result of a build, if it is ready.
    ///
    /// # Errors
    /// Returns an error if its file cannot be read.
    pub async fn result_of(&self, build: &Build) -> Result<Option<StartingPoint>, Error> {
        match build.state {
            BuildState::Ready(result) => self.load(result).await.map(Some),
            _ => Ok(None),
        }
    }

    /// Creates a session that begins at `point`. It takes the image from there, and also variables, user,
    /// directory, `start` with `ready`, memory and disk size unless `settings` has its own.
    ///
    /// # Errors
    /// Like [`Sessions::create`].
    pub fn create_session<'a>(
        &'a self,
        user: &'a User,
        point: StartingPoint,
        mut settings: SessionSettings,
        mut first: RunPlan,
    ) -> BoxFuture<'a, Result<Session, Error>> {
        Box::pin(async move {
            if settings.image.is_some() {
                return Err(
                    Invalid::new("image", "`image` and `environment` cannot be combined").into(),
                );
            }

            let entrypoint = point.checkpoint.entrypoint;

            let defaults = point.settings;
            // Only a container shows that another user or directory exists.
            if settings.user.is_some() || settings.cwd.is_some() {
                first.run.action = Action::Wake;
            }
            first.from = Some(match point.plain {
                Some(plain) if settings.image_permissions => *plain,
                _ => point.checkpoint,
            });
            if settings.start.is_empty() {
                settings.start = defaults.start;
                settings.ready_timeout_s = settings.ready_timeout_s.or(defaults.ready_timeout_s);
                settings.ready = settings.ready.or(point.ready);
            }

            if let Some(from) = &mut first.from {
                from.entrypoint = entrypoint;
            }

            settings.image = defaults.image;
            settings.environment = defaults.environment;
            settings.user = settings.user.or(defaults.user);
            settings.image_permissions |= defaults.image_permissions;
            settings.no_sudo |= defaults.no_sudo && !settings.image_permissions;
            settings.cwd = settings.cwd.or(defaults.cwd);
            settings.env = defaults.env.into_iter().chain(settings.env).collect();
            settings.limits.memory_kb = settings.limits.memory_kb.or(defaults.limits.memory_kb);
            settings.limits.disk_mb = settings.limits.disk_mb.or(defaults.limits.disk_mb);
            settings.limits.millicpus = settings.limits.millicpus.or(defaults.limits.millicpus);
            self.sessions.create(user, settings, first).await
        })
    }

    /// Makes a state of a session, with its settings, a new version of an environment.
    ///
    /// # Errors
    /// Returns an error if the owner is over a quota, or the cluster did not confirm.
    pub fn take<'a>(
        &'a self,
        principal: &'a Principal,
        target: Target,
        mut session: Session,
        state: Checkpoint,
    ) -> BoxFuture<'a, Result<BuildId, Error>> {
        Box::pin(async move {
            let owner = principal.owner_name();
            let checkpoint = self.sessions.stored_checkpoint(owner, state).await?;
            let files: BTreeSet<_> = checkpoint
                .stored_files()
                .map(|stored| stored.hash)
                .collect();
            self.sessions
                .node
                .files
                .share_with(owner, files.iter().copied().collect())
                .await?;

            let point = StartingPoint {
                ready: session.settings.ready.take(),
                settings: session.settings,
                entrypoint: None,
                healthcheck: None,
                checkpoint,
                plain: None,
            };
            let state = BuildState::Ready(self.store(owner, &point, None).await?);
            let build = Build {
                taken_of: Some(session.id),
                files,
                ..self.new_build(&target, state)
            };
            Ok(self.add(owner, &target, build).await?.0)
        })
    }

    /// Returns the ID of the image that the result of a build needs.
    pub(crate) async fn image_of(&self, result: StoredContent) -> Result<String, Error> {
        Ok(self.load::<StartingPoint>(result).await?.checkpoint.image)
    }
}
