//! Keeps work that needs a container away from native nodes.
//!
//! In a cluster with native nodes, such work requires the label of Docker nodes, or is refused if all
//! nodes are native. Work without that requirement can still reach a native node: it was queued
//! before the node joined. The node then declines it.

use quorun_api::cluster::{DOCKER_LABEL, NATIVE_LABEL};
use quorun_model::{CheckerProgram, JobSpec, requirement};
use quorun_sandbox::native::Isolation;
use quorun_sandbox::{Ability, own_images};

use super::error::Invalid;
use super::rules::Rules;
use crate::languages::executors::admitted_by;

/// A part of a request that only a container provides.
#[derive(Clone, Copy, Debug)]
pub struct ContainerNeed {
    /// Ability that the executor must give.
    pub ability: Ability,
    field: &'static str,
    feature: &'static str,
}

impl ContainerNeed {
    /// Hosts that programs can reach.
    pub const NETWORK: Self = Self::new(Ability::Network, "network", "network access");
    /// The image that a session names.
    pub const IMAGE: Self = Self::new(Ability::Images, "image", "an image");
    /// The files of an environment.
    pub const ENVIRONMENT: Self = Self::new(Ability::Images, "environment", "an environment");

    /// Names a field of a request, and the feature that it asks for.
    #[must_use]
    pub const fn new(ability: Ability, field: &'static str, feature: &'static str) -> Self {
        Self {
            ability,
            field,
            feature,
        }
    }

    /// Returns what a job needs a container for, apart from its languages.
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
        if self.ability.comes_with(Isolation::Namespaces) {
            return format!(
                "{field}: {feature} needs a node with --executor docker or --native-isolation namespaces, \
                 but {obstacle} without namespaces"
            );
        }
        format!("{field}: {feature} needs a node with --executor docker, but {obstacle}")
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
    ) -> Result<Option<ContainerNeed>, Invalid> {
        for program in judges.into_iter().flatten() {
            if !own_images::is_standard(&self.known(&program.language)?.image) {
                let feature = "a language with an image of its own";
                return Ok(Some(ContainerNeed::new(
                    Ability::Images,
                    "checker",
                    feature,
                )));
            }
        }
        Ok(None)
    }

    /// Refuses a need that no node of the cluster meets.
    pub(super) fn check_cluster_gives(&self, need: ContainerNeed) -> Result<(), Invalid> {
        if self.languages.executors().give(need.ability) {
            return Ok(());
        }
        Err(need.refuse("all nodes of this cluster are native"))
    }

    /// Directs a job to the Docker nodes, if the cluster also has native ones.
    ///
    /// # Errors
    /// Returns an error that names the need if only native nodes could take the job.
    pub fn require_container(
        &self,
        spec: &mut JobSpec,
        need: ContainerNeed,
    ) -> Result<(), Invalid> {
        self.check_cluster_gives(need)?;
        let executors = self.languages.executors();
        if !admitted_by(&spec.requires).gives(need.ability) {
            return Err(need.refuse(&format!("the job requires {NATIVE_LABEL}")));
        }
        if !executors.has_native || !executors.has_docker {
            return Ok(());
        }

        let language = spec.provider();
        if self
            .languages
            .runs_in_docker(&self.known(language)?.needs())
        {
            requirement::add(&mut spec.requires, &[DOCKER_LABEL.to_owned()]);
        } else if !executors.has_unlabelled {
            return Err(need.refuse(&format!("none of those can run {language}")));
        }
        Ok(())
    }
}
