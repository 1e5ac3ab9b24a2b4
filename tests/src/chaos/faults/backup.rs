//! A backup of the running cluster, and its restore.
//!
//! Going back to a backup loses what was accepted since, and the clients would rightly report it. So
//! the backup becomes a second cluster with one node, in which the sessions are checked.

use std::process::Command;
use std::time::Instant;

use super::{ActiveFault, FaultResult, RECOVERY_TIMEOUT};
use crate::chaos::caller::Caller;
use crate::chaos::cluster::TWIN;
use crate::chaos::history::Invariant;
use crate::chaos::workload::PAUSE;
use crate::node::{Node, Settings};
use crate::{packages, ports, program};

impl ActiveFault<'_> {
    pub(super) async fn backup(&mut self) -> FaultResult {
        let cluster = self.cluster();
        let disks = &self.context.disks;
        let directory = tempfile::Builder::new()
            .prefix(TWIN)
            .tempdir_in(cluster.directory());
        let directory = directory.map_err(|error| error.to_string())?;
        let file = directory.path().join("backup");
        let id = self.any()?;
        self.nodes = vec![id];
        self.injected_at = Some(Instant::now());
        let mut backup = program::command();
        backup.args(["cluster", "backup"]).arg(&file);
        backup.args(["--url", cluster.client(id, RECOVERY_TIMEOUT).url()]);
        let expected = disks.back_up(succeeds(backup, "the backup")).await?;

        let port = ports::free(2, &[]);
        let settings = Settings {
            id: 1,
            peers: format!("1=127.0.0.1:{}", port + 1),
            join: None,
            http: port,
            cluster: format!("chaos-{}-twin", std::process::id()),
            executor: cluster.executor,
            slots: 1,
            data: directory.path().join("data"),
            program: None,
            args: Vec::new(),
            env: Vec::new(),
            token: None,
        };
        let mut restore = program::command();
        restore
            .arg("restore")
            .arg(&file)
            .arg("--data")
            .arg(&settings.data);
        restore.args([
            "--id=1",
            "--peers",
            &settings.peers,
            "--cluster",
            &settings.cluster,
        ]);
        let restored = succeeds(restore, "the restore").await;
        cluster
            .history
            .checked(Invariant::I18, "restore of a backup", restored.clone());
        restored?;
        let mut twin = Node::new(settings, directory.path().with_extension("log"));
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        twin.start();
        while let Err(why) = twin.ready().await {
            // Another process can have taken its port.
            if !twin.runs() {
                return Err(why);
            }
            if Instant::now() >= deadline {
                let what = format!("the restored node is not ready: {why}");
                cluster.history.violated(Invariant::I10, what.clone());
                return Err(what);
            }
            tokio::time::sleep(PAUSE).await;
        }
        let caller = Caller::of_fault(&cluster).only(twin.client());
        let sweep = cluster.sweep_of(twin.client()).await;
        expected.check(caller).await;
        twin.kill();
        tokio::task::block_in_place(|| drop(sweep));
        Ok(format!("through node {id}, and restored"))
    }
}

async fn succeeds(command: Command, what: &str) -> Result<(), String> {
    let mut command = tokio::process::Command::from(command);
    let output = tokio::time::timeout(RECOVERY_TIMEOUT, command.kill_on_drop(true).output()).await;
    packages::done(output.map_err(|_| format!("{what} does not end"))?, what)
}
