//! Faults in the files of a stopped node: damage, and restored older copies.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::Value;

use super::{ActiveFault, FaultResult, RECOVERY_TIMEOUT, TRIGGER_TIMEOUT};
use crate::chaos::history::Invariant;
use crate::client::Client;

impl ActiveFault<'_> {
    /// Damages a file of a node while it is down. The node must detect the damage unless it does
    /// not affect the data.
    pub(super) async fn damage(&mut self, parts: &[&str]) -> FaultResult {
        let reserved = self.follower().await?;
        let (cluster, id) = (self.cluster(), self.nodes[0]);
        self.injected_at = Some(Instant::now());
        cluster.node(id).kill();
        let data = cluster.node(id).data().to_owned();
        let copy = cluster.copy_of(id);
        let mut files = Vec::new();
        for part in parts {
            files_below(&data.join(part), &mut files);
        }
        files.sort();
        let file = self
            .random
            .choice(&files)
            .ok_or("there is no file")?
            .clone();
        let harm = self.harm(&file).map_err(|error| error.to_string())?;
        let shown = file
            .strip_prefix(&data)
            .unwrap_or(&file)
            .display()
            .to_string();
        cluster.node(id).start();
        let seen = match self.refused(id).await {
            Some(line) => Ok(format!("node {id} with {shown} {harm} has refused: {line}")),
            // The damaged part is unused. The ledger states are compared throughout the run.
            None => Ok(format!(
                "node {id} with {shown} {harm} has started, and is compared"
            )),
        };
        if !cluster.node(id).runs() {
            // Recover as the error message says, or by restoring a recent copy.
            if self.random.bool() {
                let replaced = self.replace(reserved).await?;
                return seen.map(|seen| format!("{seen}; {replaced}"));
            }
            cluster.put_back(id, &copy);
        }
        self.back(&reserved).await?;
        seen
    }

    /// Flips a non-zero bit of a file, or truncates it. Returns a description.
    fn harm(&mut self, file: &Path) -> std::io::Result<String> {
        let file = std::fs::OpenOptions::new()
            .read(true)
            .write(true)
            .open(file)?;
        let length = file.metadata()?.len();
        if length == 0 {
            file.write_all_at(b"?", 0)?;
            return Ok("grown by a byte".to_owned());
        }
        if self.random.u8(..4) == 0 {
            let end = self.random.u64(..length);
            file.set_len(end)?;
            return Ok(format!("cut from {length} to {end} bytes"));
        }
        for _ in 0..1000 {
            let at = self.random.u64(..length);
            let mut byte = [0];
            file.read_exact_at(&mut byte, at)?;
            if byte[0] != 0 {
                byte[0] ^= 1 << self.random.u8(..8);
                file.write_all_at(&byte, at)?;
                return Ok(format!("flipped at {at} of {length}"));
            }
        }
        file.set_len(length / 2)?;
        Ok(format!("cut from {length} to {} bytes", length / 2))
    }

    /// Waits until a node has either exited or is ready. Returns the last log line if it has
    /// exited.
    pub(super) async fn refused(&self, id: u64) -> Option<String> {
        let cluster = self.cluster();
        let client = cluster.client(id, Duration::from_secs(1));
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        while Instant::now() < deadline {
            if let Ok(line) = cluster.until_ended(id, Duration::ZERO).await {
                return Some(line);
            }
            let ready = Client::try_send(client.request(Method::GET, "/readyz")).await;
            if ready.is_ok_and(|answer| answer.status == 200) {
                return None;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        None
    }

    /// Restores a part of a node's directory, or all of it, from a copy that is some acknowledgements
    /// old.
    pub(super) async fn stale(&mut self, parts: &[&str]) -> FaultResult {
        let reserved = self.follower().await?;
        let (cluster, id) = (self.cluster(), self.nodes[0]);
        self.injected_at = Some(Instant::now());
        cluster.node(id).kill();
        let old = cluster.copy_of(id);
        self.back(&reserved).await?;
        let applied =
            |shown: Option<Value>| shown.and_then(|shown| shown["applied_index"].as_u64());
        let from = applied(cluster.status(id).await).unwrap_or_default();
        let deadline = Instant::now() + TRIGGER_TIMEOUT;
        while applied(cluster.status(id).await).unwrap_or_default() < from + 20 {
            if Instant::now() > deadline {
                return Err("too little was written meanwhile".to_owned());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        cluster.node(id).kill();
        let new = cluster.copy_of(id);
        if parts.is_empty() {
            cluster.put_back(id, &old);
        }
        let data = cluster.node(id).data().to_owned();
        for part in parts {
            let target = data.join(part);
            let put = std::fs::remove_dir_all(&target)
                .and_then(|()| crate::chaos::cluster::copy_all(&old.path().join(part), &target));
            put.map_err(|error| error.to_string())?;
        }
        cluster.node(id).start();
        let refused = self.refused(id).await;
        match &refused {
            Some(line) => {
                cluster.put_back(id, &new);
                self.back(&reserved).await?;
                Ok(format!("node {id} has refused: {line}"))
            }
            None => {
                let what = format!("node {id} takes part with an older copy of its data");
                cluster.history.violated(Invariant::I12, what.clone());
                cluster.node(id).kill();
                cluster.put_back(id, &new);
                self.back(&reserved).await?;
                Ok(what)
            }
        }
    }
}

fn files_below(path: &Path, files: &mut Vec<PathBuf>) {
    if path.is_file() {
        files.push(path.to_owned());
        return;
    }
    for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
        files_below(&entry.path(), files);
    }
}
