//! Sessions in clusters with native nodes.
//!
//! A session is native or has a container for its whole life, because its checkpoint depends on the
//! tools around it. A native one has the label of native nodes among its requirements. Clients expect
//! `sudo` and ports without asking for them, so a session gets a container wherever it can. Among
//! native nodes, placement prefers those with a loopback.

use quorun_api::cluster::NATIVE_LABEL;
use quorun_engine::languages::offers::requires_native;
use quorun_engine::submission::{Invalid, Need};
use quorun_ledger::session::{Session, SessionSettings};
use quorun_model::{Capabilities, Capability, JobSpec, NodeId, requirement};

use super::{Sessions, User};

const IS_NATIVE: &str = "this session runs on native nodes";

/// The need of a session that began in a container.
const CONTINUATION: Need = Need::new(
    Capability::Images,
    "id",
    "a session that did not begin on a native node",
);

impl Sessions {
    /// Returns the capabilities of a client's new sessions.
    #[must_use]
    pub fn capabilities_for(&self, user: &User) -> Capabilities {
        let languages = self.node.languages.current();
        let requires = user.principal.requires();
        if requires_native(requires) {
            languages.offers().admitted_by(requires)
        } else {
            languages.offers().capabilities()
        }
    }

    /// Decides whether a new session is native.
    pub(super) fn choose_executor(&self, user: &User, settings: &mut SessionSettings) {
        if !self.capabilities_for(user).has(Capability::Images) {
            requirement::add(&mut settings.requires, &[NATIVE_LABEL.to_owned()]);
        }
    }

    /// Returns whether the nodes that requirements admit have a capability.
    fn admits(&self, requires: &[String], capability: Capability) -> bool {
        let languages = self.node.languages.current();
        languages.offers().admitted_by(requires).has(capability)
    }

    /// Refuses a need that the nodes of a session do not meet.
    pub(super) fn check_need(&self, settings: &SessionSettings, need: Need) -> Result<(), Invalid> {
        if !self.admits(&settings.requires, need.capability) {
            return Err(need.refuse(IS_NATIVE));
        }
        Ok(())
    }

    /// Returns the capabilities of a session's node, or else of the nodes that it can get.
    pub(super) fn capabilities_of(
        &self,
        settings: &SessionSettings,
        home: Option<NodeId>,
    ) -> Capabilities {
        let languages = self.node.languages.current();
        let offers = languages.offers();
        match home.and_then(|node| offers.of(node)) {
            Some(offer) => offer.capabilities,
            None if requires_native(&settings.requires) => offers.admitted_by(&settings.requires),
            None => offers.capabilities(),
        }
    }

    /// Refuses the ports of a session whose node has no loopback, or none of whose nodes would have one.
    pub(super) fn check_ports(&self, session: &Session) -> Result<(), Invalid> {
        let home = session.live.map(|live| live.node);
        let capabilities = self.capabilities_of(&session.settings, home);
        let need = Need::new(Capability::Loopback, "port", "a port");
        if !capabilities.has(need.capability) {
            return Err(need.refuse(&format!("{IS_NATIVE} without namespaces")));
        }
        Ok(())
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
        let need = Need::new(Capability::Root, "sudo", "root");
        match settings {
            Some(settings) => self.check_need(settings, need),
            None if !self.capabilities_for(user).has(need.capability) => {
                Err(need.refuse(IS_NATIVE))
            }
            None => Ok(()),
        }
    }

    /// Gives a fork the executor of its original, or a container if no native node is left.
    pub(super) fn inherit_executor(&self, settings: &mut SessionSettings) {
        if !self.node.languages.current().offers().has_native() {
            settings.requires.retain(|label| label != NATIVE_LABEL);
        }
        if !self.admits(&settings.requires, Capability::Root) {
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
        let need = need_of_run(settings, spec);
        if !requires_native(&settings.requires) {
            let need = need.unwrap_or(CONTINUATION);
            if !self.admits(user.principal.requires(), need.capability) {
                return Err(need.refuse(&format!("this token requires {NATIVE_LABEL}")));
            }
            return rules.require_capability(spec, need);
        }

        if !rules.languages.offers().has_native() {
            let text = "the session is native, and the cluster has no native node; a fork of it gets a container";
            return Err(Invalid::new("id", text));
        }
        need.map_or(Ok(()), |need| self.check_need(settings, need))
    }
}

fn need_of_run(settings: &SessionSettings, spec: &JobSpec) -> Option<Need> {
    if settings.is_build || settings.environment.is_some() {
        Some(Need::ENVIRONMENT)
    } else if settings.image.is_some() {
        Some(Need::IMAGE)
    } else if settings.image_permissions {
        Some(Need::new(Capability::Images, "permissions", "an image"))
    } else if !spec.network.is_empty() {
        Some(Need::NETWORK)
    } else {
        None
    }
}
