//! Faults of processes: killed and paused nodes.

use std::time::{Duration, Instant};

use super::{ActiveFault, FaultResult, TRIGGER_TIMEOUT};
use crate::chaos::cluster::Reservation;
use crate::chaos::tail::Tail;
use crate::node::Node;

impl ActiveFault<'_> {
    /// Kills the reserved nodes with SIGKILL and restarts them after a random time.
    pub(super) async fn kill(&mut self, reserved: Reservation, longest_ms: u64) -> FaultResult {
        let down = self.between(50, longest_ms);
        self.injected_at = Some(Instant::now());
        for id in reserved.ids() {
            self.cluster().node(id).kill();
        }
        tokio::time::sleep(down).await;
        self.back(&reserved).await?;
        let ids: Vec<_> = reserved.ids().collect();
        Ok(format!("{ids:?} gone for {down:?}"))
    }

    /// Waits until an execution on a node has ended, and kills the node immediately.
    pub(super) async fn kill_after_run(&mut self) -> FaultResult {
        let cluster = self.cluster();
        let unreserved = cluster.unreserved();
        let id = *self.random.choice(&unreserved).ok_or("no node is free")?;
        let reserved = self.reserve_one(id)?;
        let here = format!("/node{id}/");
        let mut lines = Tail::of(&self.context.execution_log)?;
        let deadline = Instant::now() + TRIGGER_TIMEOUT;
        let job = loop {
            let new = lines.read()?;
            let ended = new
                .lines()
                .rev()
                .find(|line| line.starts_with("e ") && line.contains(&here));
            if let Some(line) = ended {
                self.injected_at = Some(Instant::now());
                cluster.node(id).kill();
                break line.split(' ').nth(1).unwrap_or_default().to_owned();
            }
            if Instant::now() >= deadline {
                return Err(format!(
                    "nothing ended on node {id} for {TRIGGER_TIMEOUT:?}"
                ));
            }
            tokio::time::sleep(Duration::from_micros(500)).await;
        };
        let down = self.between(50, 3000);
        tokio::time::sleep(down).await;
        self.back(&reserved).await?;
        Ok(format!("node {id} gone right after {job} had run there"))
    }

    pub(super) async fn pause(&mut self, reserved: Reservation) -> FaultResult {
        // Short pauses are more frequent than long ones.
        let (least, most) = match self.random.u8(..10) {
            _ if self.context.long => (3000, 7000),
            0 => (200, 10_000),
            _ => (200, 2500),
        };
        let time = self.between(least, most);
        let ids: Vec<u64> = reserved.ids().collect();
        self.injected_at = Some(Instant::now());
        for id in &ids {
            self.cluster().node(*id).pause();
        }
        tokio::time::sleep(time).await;
        let stopped = ids.iter().all(|id| is_stopped(&self.cluster().node(*id)));
        for id in &ids {
            self.cluster().resume(*id);
        }
        self.back(&reserved).await?;
        if stopped {
            Ok(format!("{ids:?} stopped for {time:?}"))
        } else {
            Err("the process was not stopped".to_owned())
        }
    }
}

fn is_stopped(node: &Node) -> bool {
    let Some(pid) = node.pid() else { return false };
    let status = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The state follows the process name in parentheses.
    status
        .rsplit_once(") ")
        .is_some_and(|(_, rest)| rest.starts_with('T'))
}
