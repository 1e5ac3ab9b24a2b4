//! Links: host names that lead from one session to another of the same owner.
//!
//! A link is checked when it is added. The node of the program that connects finds the target in its own
//! ledger, and wakes it if that can open the port.
//!
//! A connection is no use of its target, or two sessions that talk to each other would never expire.
//! Instead, [`renewal`](super::renewal) passes each use of a session on along its links.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Instant;

use futures::future::BoxFuture;
use quorun_api::session::LinksRequest;
use quorun_engine::caller::{Principal, Reach};
use quorun_engine::submission::{Invalid, Need};
use quorun_ledger::session::{Session, SessionSettings};
use quorun_model::action::Action;
use quorun_model::{Capability, Job, JobState, NodeId, Priority};
use quorun_warden::protocol::channels::Channel;
use tokio::task::JoinSet;
use tokio::time::timeout_at;
use tracing::debug;
use uuid::Uuid;

use super::{Sessions, User, deadline};
use crate::containers::LinkConnection;
use crate::error::Error;
use crate::host::links::Entry;
use crate::host::requests::HostRequest;

/// Names that `/etc/hosts` gives to the container itself.
const OWN_NAMES: [&str; 4] = ["localhost", "sandbox", "ip6-localhost", "ip6-loopback"];
/// Maximum length of a host name, and of each of its labels.
const MAX_NAME: usize = 253;
const MAX_LABEL: usize = 63;

const NEED: Need = Need::new(Capability::Links, "links", "a link");

/// Returns the links of a request with their names in lower case, as programs look them up.
///
/// # Errors
/// Returns an error if a name is one that no lookup would find.
pub fn session_links(
    request: Option<&LinksRequest>,
) -> Result<Option<BTreeMap<String, Uuid>>, Invalid> {
    let Some(request) = request else {
        return Ok(None);
    };
    let mut links = BTreeMap::new();
    for (given, target) in &request.0 {
        let name = given.to_ascii_lowercase();
        let wrong = |should| Invalid::no_such("links", given, should);
        if !is_host_name(&name) {
            return Err(wrong("a host name, such as db or api.internal"));
        }
        if OWN_NAMES.contains(&name.as_str()) {
            return Err(wrong(
                "another name, because each container calls itself so",
            ));
        }
        if links.insert(name, *target).is_some() {
            return Err(wrong("there only once; host names ignore case"));
        }
    }
    Ok(Some(links))
}

fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        (1..=MAX_LABEL).contains(&label.len()) && label.chars().all(is_allowed)
    };
    // A resolver takes a name that ends with a number for an address.
    let last = name.rsplit('.').next().unwrap_or_default();
    let is_number = last.chars().all(|c| c.is_ascii_digit());
    name.len() <= MAX_NAME && name.split('.').all(is_label) && !is_number
}

impl Sessions {
    /// Checks the links that a session of `owner` gains over those `before`. It is live on `home`, if at all.
    pub(super) async fn check_links(
        &self,
        principal: &Principal,
        (owner, home): (&str, Option<NodeId>),
        settings: &SessionSettings,
        before: &BTreeMap<String, Uuid>,
    ) -> Result<(), Error> {
        let links = settings.links.iter();
        for (name, id) in links.filter(|(name, id)| before.get(*name) != Some(id)) {
            self.check_can_link(settings, home, "this session")?;

            let field = format!("links.{name}");
            let id = id.to_string();
            let target = match self.get(principal, &id).await {
                Ok(target) if target.owner.as_deref().unwrap_or_default() == owner => target,
                Ok(_) | Err(Error::Unknown(_)) => {
                    let should = "the ID of a session of the same owner";
                    return Err(Invalid::no_such(&field, &id, should).into());
                }
                Err(error) => return Err(error),
            };
            let home = self.home(&target).await?;
            self.check_can_link(&target.settings, home, &format!("the session of {name}"))?;
        }
        Ok(())
    }

    fn check_can_link(
        &self,
        settings: &SessionSettings,
        home: Option<NodeId>,
        subject: &str,
    ) -> Result<(), Invalid> {
        if self.capabilities_of(settings, home).has(NEED.capability) {
            return Ok(());
        }
        Err(NEED.refuse(&format!(
            "{subject} runs on a node without links, such as a native one or one with gVisor"
        )))
    }

    /// Serves the connections that the programs on this node open through links. Never returns.
    pub fn serve_links(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut connections = self.node.host.link_connections().await;
            let mut serving = JoinSet::new();
            loop {
                tokio::select! {
                    Some(connection) = connections.recv() => {
                        serving.spawn(self.clone().serve_link(connection));
                    }
                    Some(_) = serving.join_next() => {}
                    else => return,
                }
            }
        })
    }

    async fn serve_link(self, connection: LinkConnection) {
        let LinkConnection {
            target,
            port,
            channel,
            cut,
            place: _place,
        } = connection;
        let following = Box::pin(self.follow_link(target, port, channel));
        if let Some(Err(error)) = cut.run_until_cancelled(following).await {
            debug!(session = %target, port, %error, "a link has refused a connection");
        }
    }

    async fn follow_link(&self, id: Uuid, port: u16, channel: Channel) -> Result<(), Error> {
        let mut entry = Entry {
            port,
            was_parked: false,
        };
        let session = self.target(id).await?;
        let Some(channel) = self.try_to_enter(&session, entry, channel).await? else {
            return Ok(());
        };

        // Another connection or a run may have woken it meanwhile.
        entry.was_parked = true;
        self.node.jobs.linearize().await?;
        let session = self.target(id).await?;
        let Some(channel) = self.try_to_enter(&session, entry, channel).await? else {
            return Ok(());
        };

        if !session.settings.start.is_empty() && !session.settings.paused {
            self.wake_without_use(id).await?;
            let session = self.target(id).await?;
            self.try_to_enter(&session, entry, channel).await?;
        }
        Ok(())
    }

    /// Gives a session a container. [`apply`](Self::apply) would count as a use, which its own links
    /// could pass back to the session that connects.
    async fn wake_without_use(&self, id: Uuid) -> Result<(), Error> {
        let deadline = deadline();
        let plan = Action::Wake.into();
        let run = loop {
            let session = self.target(id).await?;
            let owner = self.owner_of(&session).await?;
            if let Some(run) = self.next_run(&owner, &session, &plan, deadline).await? {
                break run;
            }
            if Instant::now() >= deadline {
                return Err(Error::Busy(session.last_job));
            }
            self.node.jobs.linearize().await?;
        };

        let mut watch = self.node.jobs.watch(run.job);
        let is_under_way = |job: Job| job.state != JobState::Finished;
        while self
            .read(move |view| view.job(run.job))
            .await?
            .is_some_and(is_under_way)
        {
            let ended = timeout_at(deadline.into(), watch.ended()).await;
            ended.map_err(|_| Error::Busy(run.job))?;
        }
        Ok(())
    }

    async fn target(&self, id: Uuid) -> Result<Session, Error> {
        let session = self.read(move |view| view.session(id)).await?;
        session.ok_or_else(|| Error::Unknown(id.to_string()))
    }

    /// Serves a connection to its end. Returns its channel instead if the session has no container.
    async fn try_to_enter(
        &self,
        session: &Session,
        entry: Entry,
        channel: Channel,
    ) -> Result<Option<Channel>, Error> {
        let Some(channel) = self.node.host.enter_here(session, entry, channel).await? else {
            return Ok(None);
        };
        let request = HostRequest::Link(entry);
        let Some(remote) = self.send_request(session, &request).await? else {
            return Ok(Some(channel));
        };
        remote.join(channel).await;
        Ok(None)
    }

    /// Returns a client with the rights with which a session was created.
    async fn owner_of(&self, session: &Session) -> Result<User, Error> {
        let principal = match self.spec(session.last_job).await?.owner {
            Some(owner) => Principal::new(owner, Reach::Own, Priority::default()),
            None => Principal::ANYBODY,
        };
        Ok(User {
            principal: principal.with_root(session.settings.root),
            client: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)).into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use quorun_api::bounded::BoundedMap;

    use super::*;

    fn names(given: &[&str]) -> Result<Vec<String>, Invalid> {
        let links = given.iter().map(|name| ((*name).to_owned(), Uuid::nil()));
        let links = session_links(Some(&BoundedMap(links.collect())))?;
        Ok(links.unwrap().into_keys().collect())
    }

    #[test]
    fn names_are_those_that_a_lookup_finds() {
        let right = names(&["DB", "api.internal", "my_queue-2", "1st"]);
        assert_eq!(right.unwrap(), ["1st", "api.internal", "db", "my_queue-2"]);

        let long = "a".repeat(MAX_LABEL + 1);
        for wrong in [
            "",
            "a b",
            "db:5432",
            "db.",
            "ä",
            "10.0.0.1",
            "7",
            "LocalHost",
            &long,
        ] {
            assert!(names(&[wrong]).is_err(), "{wrong}");
        }
        assert!(names(&["db", "DB"]).is_err());
    }
}
