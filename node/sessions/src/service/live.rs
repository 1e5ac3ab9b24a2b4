//! Processes and ports of a session, through any node.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorun_engine::jobs::session_use::is_observing;
use quorun_engine::streams::input_channel::InputEvent;
use quorun_engine::submission::Invalid;
use quorun_ledger::session::Session;
use quorun_model::action::Action;
use quorun_model::{JobId, JobState, NodeId};
use quorun_warden::protocol::channels::{Channel, ChannelStream, PIECE};
use quorun_warden::protocol::container::{Call, Status};
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};

use super::run::Run;
use super::{BUSY_TIMEOUT, Sessions, User, deadline};
use crate::error::Error;
use crate::host::links::LISTEN_WITHIN;
use crate::host::requests::HostRequest;

/// Time in which a node that does not answer is declared lost.
const LOST_WITHIN: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// A command that is under way.
#[derive(Clone, Copy, Debug)]
pub struct RunningCommand {
    /// Its run.
    pub run: Run,
    /// ID of its process.
    pub pid: i32,
}

/// Waits for a reply of a container. The inner error is the one that it has sent.
async fn reply<T: DeserializeOwned>(channel: &mut Channel) -> Result<Result<T, String>, Error> {
    let reply = timeout(BUSY_TIMEOUT, channel.receiver.receive()).await;
    Ok(reply.map_err(|_| Error::Container("it has not answered in time".to_owned()))??)
}

/// Returns whether a read is worth a second try. One that does not keep its session live can begin
/// while the session is being parked, and then ends with the container.
pub(super) fn may_have_met_parking(error: &Error) -> bool {
    is_observing() && matches!(error, Error::Container(_))
}

impl Sessions {
    /// Returns the node that has a session's container, or `None` if it is parked.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub async fn home(&self, session: &Session) -> Result<Option<NodeId>, Error> {
        let session = session.clone();
        self.read(move |view| view.home(&session)).await
    }

    /// Returns whether a session's container may still be there, although its node is silent.
    async fn may_return(&self, session: Session) -> Result<bool, Error> {
        let Some(live) = session.live else {
            return Ok(false);
        };
        let node = self.read(move |view| view.node(live.node)).await?;
        Ok(node.is_some_and(|node| session.has_container_on(&node)))
    }

    /// Makes a call to the container of a session, or returns `None` if it has none. If the node does not
    /// answer, it waits until the ledger has given that up.
    pub(super) async fn send_request(
        &self,
        session: &Session,
        request: &HostRequest,
    ) -> Result<Option<Channel>, Error> {
        let id = session.id;
        let began = Instant::now();
        loop {
            let Some(session) = self.read(move |view| view.session(id)).await? else {
                return Ok(None);
            };
            let Some(node) = self.home(&session).await? else {
                // A process that is said to be gone must not come back with its node.
                let is_for_process = matches!(
                    request,
                    HostRequest::Input(..) | HostRequest::Warden(Call::Signal { .. })
                );
                if is_for_process && self.may_return(session).await? {
                    if began.elapsed() > LOST_WITHIN {
                        return Err(Error::Container("its node is silent".to_owned()));
                    }
                    sleep(RETRY_AFTER).await;
                    continue;
                }
                return Ok(None);
            };

            match self
                .node
                .host
                .send_request(node, (id, session.epoch), request)
                .await
            {
                Ok(channel) => return Ok(channel),
                Err(error) if began.elapsed() > LOST_WITHIN => {
                    return Err(Error::Container(format!("node {node}: {error}")));
                }
                Err(_) => sleep(RETRY_AFTER).await,
            }
        }
    }

    pub(super) async fn query_host<T: DeserializeOwned>(
        &self,
        session: &Session,
        request: &HostRequest,
    ) -> Result<Option<T>, Error> {
        let Some(mut channel) = self.send_request(session, request).await? else {
            return Ok(None);
        };
        reply(&mut channel)
            .await?
            .map(Some)
            .map_err(Error::Container)
    }

    /// Makes a call to a session without a container. A run restores it first, and keeps it meanwhile.
    pub(super) async fn wake_for(
        &self,
        user: &User,
        session: &Session,
        request: &HostRequest,
    ) -> Result<Channel, Error> {
        if is_observing() {
            return Err(Error::Parked);
        }
        self.apply(user, &session.id.to_string(), Action::Wake.into())
            .await?;
        self.send_request(session, request)
            .await?
            .ok_or_else(|| Error::Container("it was parked again at once".to_owned()))
    }

    /// Returns the processes of a session and what it uses, or `None` if it is parked.
    ///
    /// # Errors
    /// Returns an error if its node cannot be reached.
    pub async fn status(&self, session: &Session) -> Result<Option<Status>, Error> {
        let request = HostRequest::Warden(Call::Status);
        match self.query_host(session, &request).await {
            Err(error) if may_have_met_parking(&error) => self.query_host(session, &request).await,
            status => status,
        }
    }

    /// Returns the commands of a session that are under way.
    ///
    /// # Errors
    /// Like [`status`](Self::status).
    pub async fn commands(&self, session: &Session) -> Result<Vec<RunningCommand>, Error> {
        let pids = self.query_host(session, &HostRequest::Pids(None)).await?;
        let pids: BTreeMap<JobId, i32> = pids.unwrap_or_default();
        let mut commands = Vec::new();
        for (job, pid) in pids {
            let record = self
                .read(move |view| view.job(job))
                .await?
                .filter(|record| record.state != JobState::Finished);
            if let Some(id) = record.and_then(|record| record.run_id()) {
                let run = Run { id, job };
                commands.push(RunningCommand { run, pid });
            }
        }
        Ok(commands)
    }

    /// Waits until the command of a run has started, and returns its process. Returns `None` if the run
    /// has ended without one.
    ///
    /// # Errors
    /// Returns an error if it does not start in time.
    pub async fn pid(&self, session: &Session, run: Run) -> Result<Option<i32>, Error> {
        let started = async {
            loop {
                let pids = self
                    .query_host::<BTreeMap<JobId, i32>>(session, &HostRequest::Pids(Some(run.job)))
                    .await;
                match pids
                    .ok()
                    .flatten()
                    .and_then(|pids| pids.get(&run.job).copied())
                {
                    Some(pid) => return pid,
                    None => sleep(RETRY_AFTER).await,
                }
            }
        };
        tokio::select! {
            pid = started => Ok(Some(pid)),
            ended = self.finished(run.job, deadline()) => Ok(self.report(&ended?).await?.pid),
        }
    }

    /// Returns if a run waits for its image or for room, and otherwise never.
    pub async fn held_up(&self, run: Run) {
        while self.node.jobs.awaited(run.job).await.is_none() {
            sleep(RETRY_AFTER).await;
        }
    }

    /// Sends a signal to a process, and perhaps to all that it has started. Returns whether it exists.
    ///
    /// # Errors
    /// Returns an error if there is no such signal, or the session's node cannot be reached.
    pub async fn signal(
        &self,
        session: &Session,
        pid: i32,
        signal: i32,
        with_children: bool,
    ) -> Result<bool, Error> {
        let Some(mut channel) = self
            .send_request(
                session,
                &HostRequest::Warden(Call::Signal {
                    pid,
                    signal,
                    with_children,
                }),
            )
            .await?
        else {
            return Ok(false);
        };
        Ok(reply(&mut channel)
            .await?
            .map_err(|text| Invalid::new("signal", text))?)
    }

    /// Passes input to a run, and waits until its node has taken it. Returns whether the run is under way.
    ///
    /// # Errors
    /// Returns an error if the session's node cannot be reached, or the program reads nothing for long.
    pub async fn send(
        &self,
        session: &Session,
        run: Run,
        event: InputEvent,
    ) -> Result<bool, Error> {
        let job = self.details(run).await?.job;
        if job.state != JobState::Running {
            return Ok(false);
        }

        let events = match event {
            InputEvent::Stdin(bytes) => bytes
                .chunks(16 * PIECE)
                .map(|piece| InputEvent::Stdin(bytes.slice_ref(piece)))
                .collect(),
            event => vec![event],
        };
        for event in events {
            if self
                .query_host(session, &HostRequest::Input(job.id, job.attempt, event))
                .await?
                != Some(true)
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Connects to a port on the loopback of a session. A parked session with `start` commands is restored.
    ///
    /// # Errors
    /// Returns [`Error::PortClosed`] if nothing listens there.
    pub async fn connect(
        &self,
        user: &User,
        session: &Session,
        port: u16,
    ) -> Result<ChannelStream, Error> {
        self.check_ports(session)?;

        let request = HostRequest::Warden(Call::Connect(port));
        let mut until = Instant::now();
        let mut can_start = !session.settings.start.is_empty();
        if can_start {
            // Its last run may have restored it.
            until += LISTEN_WITHIN.saturating_sub(Duration::from_millis(
                self.steady_ms().saturating_sub(session.used_ms),
            ));
        }

        loop {
            let mut channel = match self.send_request(session, &request).await? {
                Some(channel) => channel,
                None if !std::mem::take(&mut can_start) => {
                    return Err(Error::PortClosed(format!(
                        "nothing listens on port {port}: the session is parked, and has no start command that opens it"
                    )));
                }
                None => self
                    .wake_for(user, session, &request)
                    .await
                    .inspect(|_| until = Instant::now() + LISTEN_WITHIN)?,
            };
            match reply::<()>(&mut channel).await? {
                Ok(()) => return Ok(channel.into()),
                Err(_) if Instant::now() < until => sleep(RETRY_AFTER).await,
                Err(reason) => return Err(Error::PortClosed(reason)),
            }
        }
    }
}
