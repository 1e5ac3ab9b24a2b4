//! Invariants that are checked throughout the run: ledger state, memory and disk usage.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::chaos::cluster::ChaosCluster;
use crate::chaos::history::Invariant;

/// Generous limits that only unbounded growth reaches.
const MAX_RSS_KB: u64 = 800 * 1024;
const MAX_DISK_KB: u64 = 8 * 1024 * 1024;

/// Peak resource usage of any node.
#[derive(Debug, Default)]
pub struct PeakUsage {
    /// Memory, in KiB.
    pub rss_kb: AtomicU64,
    /// Disk, in KiB.
    pub disk_kb: AtomicU64,
}

/// Polls the ledger states and the resource usage of all nodes. Runs until it is aborted.
pub async fn monitor(cluster: Arc<ChaosCluster>, usage: Arc<PeakUsage>) {
    let mut round = 0_u64;
    loop {
        let ids = cluster.ids();
        let shown = futures::future::join_all(ids.iter().map(|id| cluster.status(*id))).await;
        for (id, shown) in ids.iter().zip(shown) {
            let Some(shown) = shown else { continue };
            if let (Some(index), Some(hash)) = (
                shown["applied_index"].as_u64(),
                shown["state_hash"].as_str(),
            ) {
                cluster.history.state(*id, index, hash);
            }
        }
        for id in &ids {
            let pid = cluster.node(*id).pid();
            let rss = pid.map_or(0, rss_kb);
            usage.rss_kb.fetch_max(rss, Ordering::Relaxed);
            if rss > MAX_RSS_KB {
                let what = format!("node {id} holds {rss} KiB of memory");
                cluster.history.violated(Invariant::I11, what);
            }
        }
        if round.is_multiple_of(50) {
            let directories: Vec<_> = ids
                .iter()
                .map(|id| cluster.node(*id).data().to_owned())
                .collect();
            let sizes = tokio::task::spawn_blocking(move || {
                directories
                    .iter()
                    .map(|path| size_kb(path))
                    .collect::<Vec<_>>()
            });
            for (id, size) in ids.iter().zip(sizes.await.unwrap_or_default()) {
                usage.disk_kb.fetch_max(size, Ordering::Relaxed);
                if size > MAX_DISK_KB {
                    let what = format!("node {id} holds {size} KiB of disk");
                    cluster.history.violated(Invariant::I11, what);
                }
            }
        }
        round += 1;
        tokio::time::sleep(Duration::from_millis(150)).await;
    }
}

fn rss_kb(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("VmRSS:"));
    line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok())
        .unwrap_or(0)
}

fn size_kb(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let mut size = 0;
    for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(meta) if meta.is_dir() => size += size_kb(&entry.path()),
            Ok(meta) => size += meta.blocks() / 2,
            Err(_) => {}
        }
    }
    size
}
