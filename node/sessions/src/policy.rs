//! What the operator lets sessions do.

use quorun_engine::submission::{Invalid, limit};
use quorun_ledger::session::SessionLimits;

/// Maximum size of a session's `start` commands, user and directory together, in bytes.
pub(crate) const MAX_TEXTS: usize = 64 << 10;

/// Least processors of a session, in thousandths. Its warden needs some time too.
const LEAST_MILLICPUS: u32 = 100;

/// Sizes that sessions can ask for.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// Most processors.
    pub max_cpus: u32,
    /// Most memory, in KiB.
    pub max_memory_kb: u64,
    /// Most processes and threads.
    pub max_processes: u32,
    /// Largest disk, in MiB.
    pub max_disk_mb: u64,
    /// Disk of a session that asks for none, in MiB.
    pub disk_mb: u64,
}

impl Sizes {
    pub(crate) fn check(&self, asked: &SessionLimits) -> Result<(), Invalid> {
        if let Some(millicpus) = asked.millicpus {
            let least = f64::from(LEAST_MILLICPUS) / 1000.0;
            let most = f64::from(self.max_cpus);
            let cpus = f64::from(millicpus) / 1000.0;
            if !(least..=most).contains(&cpus) {
                let text = format!("limits.cpus should be from {least} to {most}");
                let error = Invalid::new("limits.cpus", text).set_by("--max-session-cpus");
                return Err(error.with_value(cpus).with_limit(cpus.clamp(least, most)));
            }
        }

        limit("disk_mb", asked.disk_mb, 0, 1, u64::MAX)?;
        let max_processes = u64::from(self.max_processes);
        for (name, value, most, setting) in [
            (
                "memory_kb",
                asked.memory_kb,
                self.max_memory_kb,
                "--max-session-memory-mb",
            ),
            (
                "processes",
                asked.processes,
                max_processes,
                "--max-session-processes",
            ),
            (
                "disk_mb",
                asked.disk_mb,
                self.max_disk_mb,
                "--session-disk-mb",
            ),
        ] {
            limit(name, value, 0, 0, most).map_err(|error| error.set_by(setting))?;
        }
        Ok(())
    }
}

/// Bounds on sessions.
#[derive(Clone, Debug)]
pub struct Policy {
    /// Maximum number of sessions of an owner.
    pub per_owner: u64,
    /// Images beyond those of the languages. A name that ends with `*` allows all that begin like it.
    pub images: Vec<String>,
    /// Whether all sessions may be root, or none. Otherwise the token decides.
    pub root: Option<bool>,
    /// Their sizes.
    pub sizes: Sizes,
    /// Hosts of the sessions and builds whose API takes a network for granted.
    pub network: Vec<String>,
}

impl Policy {
    pub(crate) fn allows_image(&self, image: &str) -> bool {
        let is_name = image.len() <= 512
            && !image.contains("..")
            && image.starts_with(|first: char| first.is_ascii_alphanumeric())
            && image
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "._-/:@".contains(c));
        is_name
            && self.images.iter().any(|allowed| {
                allowed
                    .strip_suffix('*')
                    .map_or(allowed == image, |prefix| image.starts_with(prefix))
            })
    }
}
