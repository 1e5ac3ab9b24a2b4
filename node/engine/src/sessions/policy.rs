//! What the operator lets sessions do.

use quorun_executor::machines::protocol::USER;
use quorun_ledger::session::{SessionLimits, SessionSettings};

use super::{Sessions, User};
use crate::submission::{Invalid, limit};

/// Time for which a machine without processes can stay, in seconds.
const MAX_IDLE_S: u32 = 3600;
/// Maximum size of a session's `start` commands, user and folder together, in bytes.
pub(super) const MAX_TEXTS: usize = 64 << 10;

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
    fn check(&self, asked: &SessionLimits) -> Result<(), Invalid> {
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
    pub(super) fn allows_image(&self, image: &str) -> bool {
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

impl Sessions {
    /// Returns the bounds on sessions.
    #[must_use]
    pub fn policy(&self) -> &Policy {
        &self.node.policy
    }

    /// Returns whether the sessions that a client creates may be root.
    #[must_use]
    pub fn may_be_root(&self, user: &User) -> bool {
        self.node
            .policy
            .root
            .unwrap_or(user.principal.may_be_root())
    }

    /// Checks that a client may act as a user of a session. Any other than `user` needs the same
    /// permission as root, because it can be as powerful.
    pub(super) fn check_account(
        &self,
        user: &User,
        settings: &SessionSettings,
        account: Option<&str>,
    ) -> Result<(), Invalid> {
        let account = account.or(settings.user.as_deref()).unwrap_or(USER);
        if account == USER || settings.root && self.may_be_root(user) {
            return Ok(());
        }
        let text = "user: this session can only be `user`; others need a session that was created with the permission to be root (`root = true` in the token, or --session-root)";
        Err(Invalid::new("user", text).with_value(account))
    }

    /// Checks the settings of a new session. See [`check_changeable`](Self::check_changeable).
    pub(super) fn check_settings(
        &self,
        settings: &SessionSettings,
        data_before: usize,
    ) -> Result<(), Invalid> {
        self.node.policy.sizes.check(&settings.limits)?;
        self.check_changeable(settings, data_before)
    }

    /// Checks all settings but the size. Another API may keep as much with a session as a program may
    /// have, or the `data_before` bytes that it had.
    pub(super) fn check_changeable(
        &self,
        settings: &SessionSettings,
        data_before: usize,
    ) -> Result<(), Invalid> {
        // Other users can write what the commands and the code of the session's own user begin with.
        let user = settings
            .user
            .as_deref()
            .and_then(|user| user.split(':').next());
        if settings.no_sudo && matches!(user, Some("root" | "0")) {
            let text = "sudo: false needs a session whose `user` is not root; single runs can still be root";
            return Err(Invalid::new("sudo", text));
        }
        if settings.idle_s > MAX_IDLE_S {
            return Err(Invalid::over_limit(
                "idle_s",
                settings.idle_s.into(),
                MAX_IDLE_S.into(),
            ));
        }
        let (ttl_s, longest) = (settings.retention_ms / 1000, self.longest_retention_s());
        if ttl_s > longest {
            return Err(Invalid::over_limit("ttl_s", ttl_s, longest));
        }
        let texts = settings
            .start
            .iter()
            .chain(&settings.user)
            .chain(&settings.cwd)
            .map(String::len)
            .sum();
        let data = (
            settings.data.as_ref().map_or(0, String::len),
            self.node
                .submissions
                .ceilings()
                .source_bytes
                .max(data_before),
        );
        for (field, (size, most)) in [("start", (texts, MAX_TEXTS)), ("metadata", data)] {
            if size > most {
                return Err(Invalid::too_long(field, size, most, "bytes"));
            }
        }
        Ok(())
    }
}
