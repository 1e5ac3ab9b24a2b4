//! Keeps work away from the nodes that lack a capability which it needs.
//!
//! In a mixed cluster, such work requires the label of Docker nodes. It is refused if no node has the
//! capability. Work without that requirement can still reach a node that lacks it: it was queued
//! before the node joined. The node then declines it.

use quorun_api::cluster::{DOCKER_LABEL, NATIVE_LABEL};
use quorun_model::{Capability, CheckerProgram, JobSpec, requirement};
use quorun_sandbox::{own_images, settings_with};

use super::error::Invalid;
use super::rules::Rules;
use crate::languages::offers::Direction;

/// A part of a request that needs a capability.
#[derive(Clone, Copy, Debug)]
pub struct Need {
    /// The capability.
    pub capability: Capability,
    field: &'static str,
    feature: &'static str,
}

impl Need {
    /// Hosts that programs can reach.
    pub const NETWORK: Self = Self::new(Capability::Network, "network", "network access");
    /// The image that a session names.
    pub const IMAGE: Self = Self::new(Capability::Images, "image", "an image");
    /// The files of an environment.
    pub const ENVIRONMENT: Self = Self::new(Capability::Images, "environment", "an environment");

    /// Names a field of a request, and the feature that it asks for.
    #[must_use]
    pub const fn new(capability: Capability, field: &'static str, feature: &'static str) -> Self {
        Self {
            capability,
            field,
            feature,
        }
    }

    /// Returns what a job needs a capability for, apart from its languages.
    pub(crate) fn of_job(spec: &JobSpec) -> Option<Self> {
        if spec.environment.is_some() {
            Some(Self::ENVIRONMENT)
        } else if !spec.network.is_empty() {
            Some(Self::NETWORK)
        } else {
            None
        }
    }

    /// Says that the need is not met because of `obstacle`.
    pub(crate) fn explain(self, obstacle: &str) -> String {
        let Self { field, feature, .. } = self;
        let settings = settings_with(self.capability);
        format!("{field}: {feature} needs a node with {settings}, but {obstacle}")
    }

    /// Returns the error for a request whose need is not met because of `obstacle`.
    #[must_use]
    pub fn refuse(self, obstacle: &str) -> Invalid {
        Invalid::new(self.field, self.explain(obstacle))
    }
}

impl Rules<'_> {
    /// Returns the need of a checker or grader whose language has an image of its own.
    pub(super) fn need_of_judges(
        &self,
        judges: [Option<&CheckerProgram>; 2],
    ) -> Result<Option<Need>, Invalid> {
        for program in judges.into_iter().flatten() {
            if !own_images::is_standard(&self.known(&program.language)?.image) {
                let feature = "a language with an image of its own";
                return Ok(Some(Need::new(Capability::Images, "checker", feature)));
            }
        }
        Ok(None)
    }

    /// Refuses a need that no node of the cluster meets.
    pub(super) fn check_cluster_gives(&self, need: Need) -> Result<(), Invalid> {
        if self.languages.has(need.capability) {
            return Ok(());
        }
        Err(need.refuse("all nodes of this cluster are native"))
    }

    /// Directs a job to the nodes that meet its need, if the cluster also has others.
    ///
    /// # Errors
    /// Returns an error that names the need if no such node could take the job.
    pub fn require_capability(&self, spec: &mut JobSpec, need: Need) -> Result<(), Invalid> {
        self.check_cluster_gives(need)?;
        let offers = self.languages.offers();
        if !offers.admitted_by(&spec.requires).has(need.capability) {
            return Err(need.refuse(&format!("the job requires {NATIVE_LABEL}")));
        }

        let language = spec.provider();
        let Ok(known) = self.known(language) else {
            return Ok(());
        };
        match offers.direct(need.capability, &known.needs()) {
            Direction::Unneeded => {}
            Direction::ToDocker => requirement::add(&mut spec.requires, &[DOCKER_LABEL.to_owned()]),
            Direction::Impossible => {
                return Err(need.refuse(&format!("none of those can run {language}")));
            }
        }
        Ok(())
    }
}
