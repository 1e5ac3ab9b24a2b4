//! What the operator lets sessions do.

use quorun_executor::machines::protocol::USER;
use quorun_ledger::session::SessionSettings;

use super::{Sessions, User};
use crate::submission::{Invalid, limit};

/// Time for which a machine without processes can stay, in seconds.
const MAX_IDLE_S: u32 = 3600;
/// Maximum size of a session's `start` commands, user and folder together, in bytes.
const MAX_TEXTS: usize = 64 << 10;

/// Bounds on sessions.
#[derive(Clone, Debug)]
pub struct Policy {
    /// Maximum number of sessions of an owner.
    pub per_owner: u64,
    /// Images beyond those of the languages. A name that ends with `*` allows all that begin like it.
    pub images: Vec<String>,
    /// Whether all sessions may be root, or none. Otherwise the token decides.
    pub root: Option<bool>,
    /// Largest disk, in MiB. It is also the default.
    pub disk_mb: u64,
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

    /// Checks the settings of a new or changed session. Another API may keep as much with it as a program
    /// may have, or the `data_before` bytes that it had.
    pub(super) fn check_settings(
        &self,
        settings: &SessionSettings,
        data_before: usize,
    ) -> Result<(), Invalid> {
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
        limit(
            "disk_mb",
            settings.limits.disk_mb,
            0,
            1,
            self.node.policy.disk_mb,
        )?;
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
