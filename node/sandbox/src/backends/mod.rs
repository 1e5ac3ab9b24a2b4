//! The back ends, one for each [`Executor`]. Each is a private directory, and only [`driver`] names it.
//!
//! `host` has what those share whose wardens are child processes. Back ends know no jobs.

mod docker;
#[cfg(test)]
pub(crate) mod fake;
mod host;
mod native;
mod noop;
mod process;
#[cfg(feature = "simulation")]
pub mod simulation;

use quorun_model::{Capability, Executor};

pub use self::docker::{ContainerEngine, StoreDirectory};
use crate::backend::{Backend, Driver, StartError, Tools, Variant};
use crate::options::Options;

/// Returns the driver of an executor's back end.
#[must_use]
pub const fn driver(executor: Executor) -> &'static Driver {
    match executor {
        Executor::Docker => &docker::DRIVER,
        Executor::Native => &native::DRIVER,
        Executor::Process => &process::DRIVER,
        Executor::Noop => &noop::DRIVER,
    }
}

/// Opens the back end that the options name. A container engine need not be running yet.
///
/// # Errors
/// Returns an error if the options are invalid, or if this host cannot have such sandboxes.
pub fn open(options: &Options) -> Result<Box<dyn Backend>, StartError> {
    let driver = driver(options.executor);
    if options.runtime.is_some() && driver.tools != Tools::Images {
        let reason = "an executor without containers has no runtimes";
        return Err(StartError::InvalidOptions(reason.to_owned()));
    }
    (driver.open)(options)
}

/// Returns the variants of all back ends.
pub fn variants() -> impl Iterator<Item = &'static Variant> {
    let executors = Executor::ALL.iter();
    executors.flat_map(|executor| driver(*executor).variants)
}

/// Returns the settings that give a node a capability, as the remedy of a refusal.
#[must_use]
pub fn settings_with(capability: Capability) -> String {
    let giving = variants().filter(|variant| variant.capabilities.has(capability));
    Vec::from_iter(giving.map(|variant| variant.setting)).join(" or ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_has_the_declared_capabilities() {
        let names = Capability::ALL.map(Capability::name);
        let mut table = format!("| node | {} |\n", names.join(" | "));
        table += &format!("|{}\n", " --- |".repeat(1 + names.len()));
        for Variant {
            setting,
            capabilities,
        } in variants()
        {
            let cells = Capability::ALL.map(|one| if capabilities.has(one) { "yes" } else { "no" });
            table += &format!("| `{setting}` | {} |\n", cells.join(" | "));
        }

        let manual = include_str!("../../../../docs/reference/features.md");
        assert!(
            manual.contains(&format!("\n\n{table}\n")),
            "features.md must have:\n{table}"
        );
    }
}
