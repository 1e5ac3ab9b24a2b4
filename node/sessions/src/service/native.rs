//! Sessions in clusters with native nodes.
//!
//! A session is native or has a container for its whole life, because its checkpoint depends on the
//! tools around it. A native one has the label of native nodes among its requirements. Clients expect
//! `sudo` and ports without asking for them, so a session gets a container wherever it can.

use quorun_api::cluster::NATIVE_LABEL;
use quorun_engine::languages::executors::admitted_by;
use quorun_engine::submission::{ContainerNeed, Invalid};
use quorun_ledger::session::SessionSettings;
use quorun_model::{JobSpec, requirement};
use quorun_sandbox::{Ability, Kind};

use super::{Sessions, User};

const IS_NATIVE: &str = "this session runs on native nodes";

/// The need of a session that began in a container.
const CONTINUATION: ContainerNeed = ContainerNeed::new(
    Ability::Images,
    "id",
    "a session that did not begin on a native node",
);

impl Sessions {
    /// Returns the executor of a client's new sessions.
    #[must_use]
    pub fn executor_for(&self, user: &User) -> Kind {
        match admitted_by(user.principal.requires()) {
            Kind::Native => Kind::Native,
            _ => self.node.languages.current().executors().best(),
        }
    }

    /// Decides whether a new session is native.
    pub(super) fn choose_executor(&self, user: &User, settings: &mut SessionSettings) {
        if self.executor_for(user) == Kind::Native {
            requirement::add(&mut settings.requires, &[NATIVE_LABEL.to_owned()]);
        }
    }

    /// Checks a request for `sudo`, in the session with these settings or else in a new one.
    ///
    /// # Errors
    /// Returns an error if the session is native.
    pub fn check_sudo(
        &self,
        user: &User,
        settings: Option<&SessionSettings>,
    ) -> Result<(), Invalid> {
        let need = ContainerNeed::new(Ability::Root, "sudo", "root");
        match settings {
            Some(settings) => check_container(settings, need),
            None if !self.executor_for(user).gives(need.ability) => Err(need.refuse(IS_NATIVE)),
            None => Ok(()),
        }
    }

    /// Gives a fork the executor of its original, or a container if no native node is left.
    pub(super) fn inherit_executor(&self, settings: &mut SessionSettings) {
        if !self.node.languages.current().executors().has_native {
            settings.requires.retain(|label| label != NATIVE_LABEL);
        }
        if !admitted_by(&settings.requires).gives(Ability::Root) {
            settings.root = false;
        }
    }

    /// Directs a run to the nodes that can host its session, or names what they lack.
    pub(super) fn direct_run(
        &self,
        user: &User,
        settings: &SessionSettings,
        spec: &mut JobSpec,
    ) -> Result<(), Invalid> {
        let rules = self.node.submissions.rules();
        let need = container_need(settings, spec);
        if admitted_by(&settings.requires) != Kind::Native {
            let need = need.unwrap_or(CONTINUATION);
            if !admitted_by(user.principal.requires()).gives(need.ability) {
                return Err(need.refuse(&format!("this token requires {NATIVE_LABEL}")));
            }
            return rules.require_container(spec, need);
        }

        if !rules.languages.executors().has_native {
            let text = "the session is native, and the cluster has no native node; a fork of it gets a container";
            return Err(Invalid::new("id", text));
        }
        need.map_or(Ok(()), |need| check_container(settings, need))
    }
}

/// Refuses what needs a container if the session is native.
pub(super) fn check_container(
    settings: &SessionSettings,
    need: ContainerNeed,
) -> Result<(), Invalid> {
    if !admitted_by(&settings.requires).gives(need.ability) {
        return Err(need.refuse(IS_NATIVE));
    }
    Ok(())
}

fn container_need(settings: &SessionSettings, spec: &JobSpec) -> Option<ContainerNeed> {
    if settings.is_build || settings.environment.is_some() {
        Some(ContainerNeed::ENVIRONMENT)
    } else if settings.image.is_some() {
        Some(ContainerNeed::IMAGE)
    } else if settings.image_permissions {
        Some(ContainerNeed::new(
            Ability::Images,
            "permissions",
            "an image",
        ))
    } else if !spec.network.is_empty() {
        Some(ContainerNeed::NETWORK)
    } else {
        None
    }
}
