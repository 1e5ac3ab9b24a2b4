//! Names, tags and builds of environments in the ledger.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_api::environment::LogKind;
use quorun_engine::caller::Principal;
use quorun_engine::clock::id_after;
use quorun_engine::submission::Invalid;
use quorun_engine::{jobs, ledger};
use quorun_ledger::environment::{Build, BuildState, Environment};
pub use quorun_ledger::environment::{DEFAULT_TAG, split_tag};
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::{JobId, StoredContent};
use uuid::Uuid;

use super::log::LogEntry;
use super::recipe::STEP_MS;
use super::request_mark::RequestMark;
use super::store::Environments;
use crate::error::Error;
use crate::service::{deadline, owners};

/// Maximum length of a name and of a tag, in bytes.
const MAX_NAME: usize = 128;
/// Maximum number of an environment's tags, with those of the builds under way.
const MAX_TAGS: usize = 64;
/// Number of ended builds without a tag that stay, for their logs and their cached steps.
const UNTAGGED: usize = 3;
/// Time without progress after which a build is given up, in milliseconds.
const STALLED_MS: u64 = STEP_MS + 900_000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Name of an environment, and the tags for a build of it.
#[derive(Clone, Debug)]
pub struct Target {
    /// The name.
    pub name: String,
    /// The tags; at least one.
    pub tags: BTreeSet<String>,
    /// Set if the request for the build can be repeated.
    pub request: Option<RequestMark>,
    /// True if the environment must not exist yet.
    pub must_be_new: bool,
}

impl Target {
    /// Reads `NAME` or `NAME:TAG`, with further tags.
    ///
    /// # Errors
    /// Returns an error if the name or a tag is malformed.
    pub fn new(reference: &str, mut tags: BTreeSet<String>) -> Result<Self, Invalid> {
        let (name, tag) = split_tag(reference);
        if tags.is_empty() || name != reference {
            tags.insert(tag.to_owned());
        }
        check_word("name", name)?;
        tags.iter().try_for_each(|tag| check_word("tag", tag))?;
        Ok(Self {
            name: name.to_owned(),
            tags,
            request: None,
            must_be_new: false,
        })
    }

    /// Returns the build that an earlier try of the request has added to an environment. Without one,
    /// returns an error unless the environment can get another.
    fn earlier_build(&self, environment: &Environment) -> Result<Option<Uuid>, Error> {
        if let Some(request) = self.request
            && let Some(id) = request.find(environment)?
        {
            return Ok(Some(id));
        }
        if self.must_be_new && !environment.builds.is_empty() {
            return Err(Error::EnvironmentExists(self.name.clone()));
        }
        Ok(None)
    }
}

fn check_word(field: &str, word: &str) -> Result<(), Invalid> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if word.len() <= MAX_NAME
        && word.starts_with(char::is_alphanumeric)
        && word.chars().all(is_allowed)
    {
        return Ok(());
    }
    Err(Invalid::no_such(
        field,
        word,
        &format!("up to {MAX_NAME} letters, digits and -_. that begin with a letter or a digit"),
    ))
}

/// Place of a build.
#[derive(Clone, Debug)]
pub struct BuildId {
    pub(super) owner: String,
    /// Name of its environment.
    pub name: String,
    /// Its ID.
    pub id: Uuid,
}

/// Returns the name by which a caller finds an environment: `OWNER/NAME` unless it is its own.
#[must_use]
pub fn name_for(principal: &Principal, environment: &Environment) -> String {
    if environment.owner == principal.owner_name() {
        environment.name.clone()
    } else {
        format!("{}/{}", environment.owner, environment.name)
    }
}

fn unknown(name: &str, why: &str) -> Error {
    Error::UnknownEnvironment {
        name: name.chars().take(3 * MAX_NAME).collect(),
        why: why.to_owned(),
    }
}

/// Returns the ID and the result of the build that has a tag or an ID.
///
/// # Errors
/// Returns an error if there is none that is ready.
pub fn build_of(environment: &Environment, tag: &str) -> Result<(Uuid, StoredContent), Error> {
    environment
        .ready_build(tag)
        .map_err(|why| unknown(&format!("{}:{tag}", environment.name), &why))
}

/// Returns the steady time of the last change of a build.
fn last_change_ms(build: &Build) -> u64 {
    build.steady_ms.unwrap_or(build.changed_ms)
}

/// Gives builds that have become ready their tags, and drops old builds without any.
fn tidy(environment: &mut Environment) -> Result<(), Invalid> {
    let Environment { tags, builds, .. } = environment;
    let mut promised = 0;
    for (id, build) in builds.iter_mut() {
        if matches!(build.state, BuildState::Ready(_)) {
            for tag in std::mem::take(&mut build.tags) {
                // A slow build does not replace one that was requested after it.
                let tagged = tags.entry(tag).or_default();
                *tagged = (*id).max(*tagged);
            }
        } else if !build.state.has_ended() {
            promised += build.tags.len();
        }
    }
    if tags.len() + promised > MAX_TAGS {
        let text = format!(
            "tag: an environment has at most {MAX_TAGS} tags, with those of the builds under way"
        );
        return Err(Invalid::new("tag", text).with_limit(MAX_TAGS));
    }

    let spare = builds.iter().filter(|(id, build)| {
        build.state.has_ended() && !tags.values().any(|tagged| tagged == *id)
    });
    let spare: BTreeSet<_> = spare
        .map(|(id, build)| Reverse((last_change_ms(build), *id)))
        .collect();
    for Reverse((_, id)) in spare.into_iter().skip(UNTAGGED) {
        builds.remove(&id);
    }
    Ok(())
}

impl Environments {
    /// Returns the environment `NAME` or `OWNER/NAME`. The read is linearizable.
    ///
    /// # Errors
    /// Returns an error if the caller reaches none of this name, or the cluster cannot be reached.
    pub fn get<'a>(
        &'a self,
        principal: &'a Principal,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Environment, Error>> {
        Box::pin(async move {
            self.sessions.node.jobs.linearize().await?;
            let places = name
                .rsplit_once('/')
                .map_or([(principal.owner_name(), name), ("", name)], |place| {
                    [place; 2]
                });
            for (owner, name) in places {
                let environment = self.local(owner, name).await?;
                if principal.reaches(owner) && !environment.builds.is_empty() {
                    return self.settled(environment).await;
                }
            }
            Err(unknown(name, ""))
        })
    }

    /// Returns up to `limit` environments that the caller reaches, behind the one that it knows by the
    /// name `behind`.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn list<'a>(
        &'a self,
        principal: &'a Principal,
        behind: Option<&'a str>,
        limit: usize,
    ) -> BoxFuture<'a, Result<Vec<Environment>, Error>> {
        Box::pin(async move {
            self.sessions.node.jobs.linearize().await?;
            let (owner, name) = behind
                .map(|name| {
                    name.rsplit_once('/')
                        .unwrap_or((principal.owner_name(), name))
                })
                .unwrap_or_default();
            let owners: BTreeSet<_> = owners(principal).map_or([None].into(), |owners| {
                owners.into_iter().map(Some).collect()
            });

            let mut all = Vec::new();
            for only in owners {
                let owner = owner.to_owned();
                let name = name.to_owned();
                let limit = limit - all.len();
                let page = ledger::read(&self.sessions.node.consensus, move |view| {
                    view.environments(only.as_deref(), (&owner, &name), limit)
                });
                for environment in page.await? {
                    all.push(self.settled(environment).await?);
                }
            }
            Ok(all)
        })
    }

    /// Returns a build of an environment.
    ///
    /// # Errors
    /// Like [`get`](Self::get).
    pub async fn find_build(
        &self,
        principal: &Principal,
        name: &str,
        id: &str,
    ) -> Result<(BuildId, Build), Error> {
        let Environment {
            owner,
            name,
            mut builds,
            ..
        } = self.get(principal, name).await?;
        let found = id
            .parse::<Uuid>()
            .ok()
            .and_then(|id| builds.remove_entry(&id));
        let (id, build) =
            found.ok_or_else(|| unknown(&format!("{name}:{id}"), "; the build was not found"))?;
        Ok((BuildId { owner, name, id }, build))
    }

    /// Returns a build as it is at its end, at the deadline, or when this node shuts down.
    ///
    /// # Errors
    /// Returns an error if it is removed meanwhile.
    pub fn wait<'a>(
        &'a self,
        place: &'a BuildId,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Build, Error>> {
        Box::pin(async move {
            self.sessions.node.jobs.linearize().await?;
            loop {
                let mut environment = self
                    .settled(self.local(&place.owner, &place.name).await?)
                    .await?;
                let build = environment
                    .builds
                    .remove(&place.id)
                    .ok_or_else(|| unknown(&place.name, " any more"))?;
                if build.state.has_ended()
                    || Instant::now() >= deadline
                    || self.sessions.node.closing.is_cancelled()
                {
                    return Ok(build);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        })
    }

    /// Records a build whose steps follow with [`start`](Self::start). Its log begins with `warning`.
    ///
    /// # Errors
    /// Returns an error if the owner is over a quota, or the cluster did not confirm.
    pub async fn announce(
        &self,
        principal: &Principal,
        target: &Target,
        memory_kb: Option<u64>,
        millicpus: Option<u32>,
        warning: Option<String>,
    ) -> Result<BuildId, Error> {
        let owner = principal.owner_name();
        let state = BuildState::Waiting {
            memory_kb,
            millicpus,
        };
        let mut build = self.new_build(target, state);
        if let Some(text) = warning {
            let entries = vec![LogEntry {
                time_ms: self.sessions.time_ms(),
                step: None,
                kind: LogKind::Warning,
                text,
            }];
            build.log.push(self.store(owner, &entries, None).await?);
        }
        Ok(self.add(owner, target, build).await?.0)
    }

    /// Returns the build of an earlier try of a request.
    ///
    /// # Errors
    /// Returns an error if its key belongs to another request, its environment should be new and is not,
    /// or the cluster cannot be reached.
    pub async fn repeated(
        &self,
        principal: &Principal,
        target: &Target,
    ) -> Result<Option<BuildId>, Error> {
        let owner = principal.owner_name();
        self.sessions.node.jobs.linearize().await?;
        let earlier = target.earlier_build(&self.local(owner, &target.name).await?)?;
        Ok(earlier.map(|id| BuildId {
            owner: owner.to_owned(),
            name: target.name.clone(),
            id,
        }))
    }

    /// Gives more tags to the build that a reference stands for, and returns its ID.
    ///
    /// # Errors
    /// Returns an error if there is no such build, or a tag is malformed.
    pub async fn tag(
        &self,
        principal: &Principal,
        reference: &str,
        tags: &BTreeSet<String>,
    ) -> Result<Uuid, Error> {
        tags.iter().try_for_each(|tag| check_word("tag", tag))?;
        let (name, tag) = split_tag(reference);
        let found = self.get(principal, name).await?;
        let edit = |environment: &mut Environment| {
            let (id, _) = build_of(environment, tag)?;
            environment
                .tags
                .extend(tags.iter().map(|tag| (tag.clone(), id)));
            Ok(())
        };
        Ok(build_of(&self.change(&found.owner, &found.name, &edit).await?, tag)?.0)
    }

    /// Removes the environment `NAME` and ends its builds, or removes only `NAME:TAG`. An environment
    /// goes with its last tag.
    ///
    /// # Errors
    /// Returns an error if there is no such environment or tag, or the cluster did not confirm.
    pub fn remove<'a>(
        &'a self,
        principal: &'a Principal,
        reference: &'a str,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let (name, tag) = split_tag(reference);
            let found = self.get(principal, name).await?;
            let is_whole = name == reference;
            if !is_whole && !found.tags.contains_key(tag) {
                return Err(unknown(reference, ""));
            }
            let edit = |environment: &mut Environment| {
                let Environment { tags, builds, .. } = environment;
                tags.remove(tag);
                builds.retain(|_, build| !(is_whole || tags.is_empty() && build.state.has_ended()));
                Ok(())
            };
            self.change(&found.owner, &found.name, &edit).await?;
            if is_whole {
                for build in found.builds.values() {
                    self.end_session(&build.state).await;
                }
            }
            Ok(())
        })
    }

    /// Returns the date for a build that changes, and the steady time if that differs.
    fn stamp(&self) -> (u64, Option<u64>) {
        let steady_ms = self.sessions.steady_ms();
        let date_ms = self.sessions.date_of(steady_ms);
        (date_ms, (steady_ms != date_ms).then_some(steady_ms))
    }

    pub(super) fn new_build(&self, target: &Target, state: BuildState) -> Build {
        let (changed_ms, steady_ms) = self.stamp();
        Build {
            state,
            changed_ms,
            steady_ms,
            tags: target.tags.clone(),
            taken_of: None,
            log: Vec::new(),
            files: BTreeSet::new(),
        }
    }

    /// Adds a build, unless another try of its request has done so. Returns whether it is new as well.
    pub(super) async fn add(
        &self,
        owner: &str,
        target: &Target,
        build: Build,
    ) -> Result<(BuildId, bool), Error> {
        self.sessions.node.jobs.linearize().await?;
        let known = self.settled(self.local(owner, &target.name).await?).await?;

        // The highest ID gets the tag.
        let last = known.builds.keys().next_back().copied();
        let mut id = id_after(
            &self.sessions.node.consensus,
            last.map(RequestMark::highest),
        );
        if let Some(request) = target.request {
            id = request.put_on(id);
        }

        let edit = |environment: &mut Environment| {
            // A proposal without a confirmation may have added it.
            if !environment.builds.contains_key(&id) && target.earlier_build(environment)?.is_none()
            {
                environment.builds.insert(id, build.clone());
            }
            Ok(())
        };
        let changed = self.change(owner, &target.name, &edit).await?;
        let earlier = match target.request {
            Some(request) => request.find(&changed)?,
            None => None,
        };
        let place = BuildId {
            owner: owner.to_owned(),
            name: target.name.clone(),
            id: earlier.unwrap_or(id),
        };
        let is_new = place.id == id;
        Ok((place, is_new))
    }

    /// Changes a build that has not ended.
    pub(super) async fn advance(
        &self,
        place: &BuildId,
        edit: &(dyn Fn(&mut Build) + Sync),
    ) -> Result<(), Error> {
        let edit = |environment: &mut Environment| {
            let build = environment
                .builds
                .get_mut(&place.id)
                .filter(|build| !build.state.has_ended());
            let build =
                build.ok_or_else(|| unknown(&place.name, " any more, or its build has ended"))?;
            (build.changed_ms, build.steady_ms) = self.stamp();
            edit(build);
            Ok(())
        };
        self.change(&place.owner, &place.name, &edit)
            .await
            .map(drop)
    }

    /// Removes the session of a build. If that fails, it expires.
    pub(super) async fn end_session(&self, state: &BuildState) {
        if let BuildState::Building {
            session: Some(id), ..
        } = state
        {
            let _ = self
                .sessions
                .remove(&Principal::ANYBODY, &id.to_string())
                .await;
        }
    }

    /// Fails the builds of an environment that nobody continues, and returns it.
    async fn settled(&self, mut environment: Environment) -> Result<Environment, Error> {
        let under_way = environment
            .builds
            .iter()
            .filter(|(_, build)| !build.state.has_ended());
        for (id, build) in Vec::from_iter(under_way.map(|(id, build)| (*id, build.clone()))) {
            let Some(reason) = self.abandoned(&build).await? else {
                continue;
            };
            let edit = |environment: &mut Environment| {
                if let Some(build) = environment
                    .builds
                    .get_mut(&id)
                    .filter(|build| !build.state.has_ended())
                {
                    build.state = BuildState::Failed {
                        step: None,
                        reason: reason.clone(),
                    };
                    (build.changed_ms, build.steady_ms) = self.stamp();
                }
                Ok(())
            };
            environment = self
                .change(&environment.owner, &environment.name, &edit)
                .await?;
            self.end_session(&build.state).await;
        }
        Ok(environment)
    }

    /// Returns the reason why a build that is under way will not end, if there is one.
    async fn abandoned(&self, build: &Build) -> Result<Option<String>, Error> {
        if let BuildState::Building {
            node: (id, incarnation),
            ..
        } = build.state
        {
            let node = self.sessions.read(move |view| view.node(id)).await?;
            if node.is_none_or(|node| node.lost || node.incarnation != incarnation) {
                return Ok(Some(format!(
                    "node {id}, which led the build, has stopped or was cut off; request the build again, and it continues after its cached steps"
                )));
            }
        }

        if self.sessions.steady_ms() <= last_change_ms(build) + STALLED_MS {
            return Ok(None);
        }
        let minutes = STALLED_MS / 60_000;
        Ok(Some(format!(
            "the build has made no progress for {minutes} minutes"
        )))
    }

    /// Returns an environment as this node's ledger has it, or one without builds.
    async fn local(&self, owner: &str, name: &str) -> Result<Environment, Error> {
        let empty = Environment {
            owner: owner.to_owned(),
            name: name.to_owned(),
            ..Environment::default()
        };
        self.sessions
            .read(move |view| {
                Ok(view
                    .environment(&empty.owner, &empty.name)?
                    .unwrap_or(empty))
            })
            .await
    }

    /// Changes an environment, and returns it. `edit` is called again if another client was faster.
    fn change<'a>(
        &'a self,
        owner: &'a str,
        name: &'a str,
        edit: &'a (dyn Fn(&mut Environment) -> Result<(), Error> + Sync),
    ) -> BoxFuture<'a, Result<Environment, Error>> {
        Box::pin(async move {
            let node = &self.sessions.node;
            let deadline = deadline();
            while Instant::now() < deadline {
                node.jobs.linearize().await?;
                let mut environment = self.local(owner, name).await?;
                edit(&mut environment)?;
                tidy(&mut environment)?;

                let expected = std::mem::replace(&mut environment.revision, Uuid::now_v7());
                let command = Command::SetEnvironment {
                    environment: Box::new(environment.clone()),
                    expected,
                    limit: node.policy.per_owner,
                };
                match node
                    .jobs
                    .propose(command, JobId::new(environment.revision))
                    .await
                {
                    Ok(Reply::Rejected(Rejection::EnvironmentChanged))
                    | Err(jobs::Error::Unknown { .. }) => {}
                    Ok(Reply::Rejected(Rejection::TooManyEnvironments { limit })) => {
                        return Err(Error::TooManyEnvironments(limit));
                    }
                    Ok(Reply::Rejected(_)) => {
                        return Err(Invalid::new(
                            "body",
                            "a file of the environment has been removed meanwhile",
                        )
                        .into());
                    }
                    Ok(_) => return Ok(environment),
                    Err(error) => return Err(error.into()),
                }
            }
            Err(jobs::Error::NoLeader.into())
        })
    }
}
