//! The limits that the processes of a container have reached, whichever run has started them.
//!
//! A verdict is about one process. A server in the background, or a step of a script that goes on, can
//! fail at a limit without one. So each run lists what was reached since the last report.

use std::io;

use quorun_api::session::LimitReached;
use quorun_api::words::LimitKind;
use quorun_engine::network::Refuser;
use quorun_model::job::network::OTHER_HOSTS;
use quorun_sandbox::containers::{CALL_TIMEOUT, within};
use quorun_warden::protocol::container::{Call, ContainerLimit, LimitCounts};
use quorun_warden::protocol::network::MAX_DIRECT;

use super::container::Container;
use super::run::AssignedRun;

/// Time for which processes must have waited for the limit on processors, in microseconds.
const NOTABLE_THROTTLING_US: u64 = 1_000_000;

pub(super) const NO_NETWORK: &str =
    "a program may have tried to reach another host, but the session has no `network`";

impl Container {
    /// Returns the limits that were reached since the last call with `forget`.
    pub(super) async fn limits_reached(
        &self,
        run: &AssignedRun<'_>,
        forget: bool,
    ) -> io::Result<Vec<LimitReached>> {
        let mut reported = self.reported_limits.lock().await;
        let asked = async { self.call(&Call::CountLimits).await?.receiver.reply().await };
        let mut now: LimitCounts = within(CALL_TIMEOUT, asked).await?;
        if now.throttled_us < reported.throttled_us + NOTABLE_THROTTLING_US {
            now.throttled_us = reported.throttled_us;
        }

        let mut state = self.state();
        now.unreached += state.refused_connections;
        let mut reached = describe_counts(&reported, &now, run);
        if state.is_crowded {
            reached.push(LimitReached {
                host: None,
                kind: LimitKind::Sockets,
                text: format!("the session has had {MAX_DIRECT} connections with other hosts or sessions, beyond which they wait"),
            });
        }
        if forget {
            *reported = now;
            state.is_crowded = false;
        }

        let hosts = self.refused_hosts.list(forget);
        reached.extend(hosts.into_iter().map(describe_host));
        Ok(reached)
    }
}

fn describe_counts(
    before: &LimitCounts,
    now: &LimitCounts,
    run: &AssignedRun<'_>,
) -> Vec<LimitReached> {
    let limits = &run.task.spec.limits;
    let mut reached = Vec::new();
    let mut add = |kind, text| {
        reached.push(LimitReached {
            host: None,
            kind,
            text,
        });
    };

    if now.oom_kills > before.oom_kills {
        let text = format!(
            "a process was killed, because the session has {} KiB of memory (`limits.memory_kb`)",
            limits.memory_kb
        );
        add(LimitKind::Memory, text);
    }
    if now.refused_tasks > before.refused_tasks {
        let text = format!(
            "a process or a thread could not start, because the session can have {} (`limits.processes`)",
            limits.processes
        );
        add(LimitKind::Processes, text);
    }
    if now.throttled_us > before.throttled_us {
        let seconds = (now.throttled_us - before.throttled_us) / 1_000_000;
        let cpus = f64::from(run.settings.limits.given_millicpus()) / 1000.0;
        let text =
            format!("processes have waited for {seconds} s, because `limits.cpus` is {cpus}");
        add(LimitKind::Cpus, text);
    }
    if let Some((_, limit)) = now.stops.filter(|_| now.stops != before.stops) {
        let (kind, setting) = setting_of(limit);
        add(kind, format!("{limit}{setting}"));
    }
    if now.unreached > before.unreached && run.settings.is_isolated() {
        add(LimitKind::Network, NO_NETWORK.to_owned());
    }
    reached
}

/// Returns the kind of a limit, and its setting unless its own text has that.
const fn setting_of(limit: ContainerLimit) -> (LimitKind, &'static str) {
    match limit {
        ContainerLimit::Disk => (LimitKind::Disk, " (`limits.disk_mb`)"),
        ContainerLimit::Paths | ContainerLimit::Unmeasured => (LimitKind::Disk, ""),
        ContainerLimit::Memory => (LimitKind::Memory, " (`limits.memory_kb`)"),
        ContainerLimit::Sockets => (LimitKind::Sockets, ""),
        ContainerLimit::Terminals => (LimitKind::Terminals, ""),
        ContainerLimit::Tasks => (LimitKind::Processes, ""),
    }
}

fn describe_host((host, refuser): (String, Refuser)) -> LimitReached {
    let (kind, text) = match refuser {
        Refuser::Node(message) => (LimitKind::NodeNetwork, message),
        Refuser::Session(port) => {
            let subject = match port {
                _ if host == OTHER_HOSTS => "a further host",
                Some(port) => &format!("{host}:{port}"),
                None => &host,
            };
            let text =
                format!("{subject} was refused, because it is not in the session's `network`");
            (LimitKind::Network, text)
        }
    };
    LimitReached {
        host: Some(host),
        kind,
        text,
    }
}
