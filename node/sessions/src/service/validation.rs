//! Validation of settings and plans against the operator's policy.

use std::collections::BTreeSet;

use quorun_engine::submission::{Invalid, Need, RunDraft};
use quorun_ledger::session::SessionSettings;
use quorun_model::action::{Action, Code, Provider, Repeat};
use quorun_model::{Capability, JobSpec};
use quorun_sandbox::own_images;
use quorun_warden::protocol::container::USER;
use uuid::Uuid;

use super::{LABEL, Sessions, User};
use crate::error::Error;
use crate::policy::{MAX_TEXTS, Policy};
use crate::run_plan::{LANGUAGES, RunPlan, check_language};

/// Time for which a container without processes can stay, in seconds.
const MAX_IDLE_S: u32 = 3600;
/// Longest wait for `ready`, in seconds. A request that waits for a run outlasts it.
const MAX_READY_TIMEOUT_S: u32 = 240;
/// Maximum length of a context's name, in bytes.
const MAX_CONTEXT: usize = 128;

impl Sessions {
    /// Returns the bounds on sessions.
    #[must_use]
    pub fn policy(&self) -> &Policy {
        &self.node.policy
    }

    /// Returns whether the sessions that a client creates may be root.
    #[must_use]
    pub fn may_be_root(&self, user: &User) -> bool {
        if user.principal.end_user().is_some() || !self.capabilities_for(user).has(Capability::Root)
        {
            return false;
        }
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
        if account != USER {
            let need = Need::new(Capability::Root, "user", "an account other than `user`");
            self.check_need(settings, need)?;
        }

        // An end user gets the account that the owner has chosen for the session, and no other.
        let is_granted =
            user.principal.end_user().is_some() && settings.user.as_deref() == Some(account);
        if account == USER || settings.root && (is_granted || self.may_be_root(user)) {
            return Ok(());
        }
        let text = "user: this session can only be `user`; others need a session that was created with the permission to be root (`root = true` in the token, or --session-root)";
        Err(Invalid::new("user", text).with_value(account))
    }

    /// Checks the settings of a new session. See [`check_changeable`](Self::check_changeable).
    pub(crate) fn check_settings(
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
        if settings.no_sudo && settings.runs_as_root() {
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
        let ttl_s = settings.retention_ms / 1000;
        let longest = self.longest_retention_s();
        if ttl_s > longest {
            return Err(Invalid::over_limit("ttl_s", ttl_s, longest));
        }

        let texts: usize = settings
            .start
            .iter()
            .chain(&settings.user)
            .chain(&settings.cwd)
            .map(String::len)
            .sum();
        if texts > MAX_TEXTS {
            return Err(Invalid::too_long("start", texts, MAX_TEXTS, "bytes"));
        }

        check_servers(settings)?;

        let data = settings.data.as_ref().map_or(0, String::len);
        let max_data = self
            .node
            .submissions
            .ceilings()
            .source_bytes
            .max(data_before);
        if data > max_data {
            return Err(Invalid::too_long("metadata", data, max_data, "bytes"));
        }
        Ok(())
    }

    /// Validates a plan, and returns its job, which has no place in its session yet.
    pub(crate) fn job_of(
        &self,
        user: &User,
        session: Uuid,
        settings: &SessionSettings,
        plan: &RunPlan,
    ) -> Result<JobSpec, Error> {
        let mut run = plan.run.clone();
        self.check_account(user, settings, run.user.as_deref())?;

        match &mut run.action {
            Action::Code(Code { context, .. }) | Action::Reset(context) => {
                let length = context.name.len();
                if length > MAX_CONTEXT {
                    return Err(Invalid::too_long("context", length, MAX_CONTEXT, "bytes").into());
                }
                context
                    .language
                    .get_or_insert_with(|| settings.language.clone());
            }
            // It writes nothing.
            Action::Wake if run.calls.is_empty() => run.repeat = Repeat::Always,
            Action::Wake | Action::Files | Action::Command(_) => {}
        }
        check_language(run.language(&settings.language))?;
        check_language(&settings.language)?;
        if settings.image.is_some() && settings.environment.is_none() {
            // Otherwise the error would suggest other images.
            self.check_need(settings, Need::IMAGE)?;
        }
        run.provider = self.provider(settings.image.as_deref())?;

        let mut labels = vec![LABEL.to_owned(), format!("{LABEL}:{session}")];
        labels.extend(settings.labels.iter().cloned());
        let mut spec = self.node.submissions.rules().run(RunDraft {
            run,
            limits: &plan.limits,
            labels,
            settings,
            max_memory_kb: self.node.policy.sizes.max_memory_kb,
            max_processes: self.node.policy.sizes.max_processes,
        })?;
        self.direct_run(user, settings, &mut spec)?;
        Ok(spec)
    }

    /// Returns the language whose nodes can host a session with this image.
    fn provider(&self, image: Option<&str>) -> Result<Provider, Invalid> {
        let standard = Provider {
            language: LANGUAGES[0].to_owned(),
            is_named: false,
        };
        let Some(image) = image else {
            return Ok(standard);
        };

        let languages = self.node.languages.current();
        let offered = || {
            languages
                .find(LANGUAGES[0])
                .into_iter()
                .chain(languages.all())
                .filter(|known| !known.disabled && languages.is_offered(known))
        };
        // The node of a run decides whether it has the image of an earlier version.
        let current = own_images::current(image);
        let exact = offered().find(|known| known.image == image);
        if let Some(known) =
            exact.or_else(|| offered().find(|known| own_images::current(&known.image) == current))
        {
            return Ok(Provider {
                language: known.language.name.clone(),
                is_named: true,
            });
        }

        let is_allowed = |image: &str| self.node.policy.allows_image(image);
        if is_allowed(image) || is_allowed(&current) {
            return Ok(standard);
        }

        let images: BTreeSet<&str> = offered()
            .map(|known| known.image.as_str())
            .chain(self.node.policy.images.iter().map(String::as_str))
            .collect();
        let should = format!(
            "the image of a language, or one that the operator allows with --session-images: {}",
            Vec::from_iter(images).join(", ")
        );
        Err(Invalid::no_such("image", image, &should))
    }
}

/// Checks `start` and `ready`, which may not run until long after they were set.
fn check_servers(settings: &SessionSettings) -> Result<(), Invalid> {
    for (field, commands) in [
        ("start", &settings.start[..]),
        ("ready", settings.ready.as_slice()),
    ] {
        if commands.iter().any(|command| command.contains('\0')) {
            return Err(Invalid::new(
                field,
                format!("{field} must not have a null byte"),
            ));
        }
    }

    let length = settings.ready.as_ref().map_or(0, String::len);
    if length > MAX_TEXTS {
        return Err(Invalid::too_long("ready", length, MAX_TEXTS, "bytes"));
    }
    if let Some(seconds) = settings.ready_timeout_s
        && !(1..=MAX_READY_TIMEOUT_S).contains(&seconds)
    {
        let text = format!("ready_timeout_s must be from 1 to {MAX_READY_TIMEOUT_S}");
        return Err(Invalid::new("ready_timeout_s", text).with_value(seconds));
    }
    Ok(())
}
