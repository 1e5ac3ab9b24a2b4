//! Repeats all attacks with zygotes, and adds attacks on waiting interpreters.
//!
//! Before each attack in Python another job runs, so that an interpreter waits for the attack.

#![allow(
    clippy::duplicate_mod,
    reason = "the same attacks with other constants"
)]

/// Interpreters start ahead of the job, and serve it alone.
const TEMPLATES: bool = false;
const ZYGOTES: bool = true;

#[path = "../attacks/fixture.rs"]
mod fixture;

#[path = "../attacks/compilers.rs"]
mod compilers;
#[path = "../attacks/endless.rs"]
mod endless;
#[path = "../attacks/ends.rs"]
mod ends;
#[path = "../attacks/exhaustion.rs"]
mod exhaustion;
#[path = "../attacks/files.rs"]
mod files;
#[path = "../attacks/kernel.rs"]
mod kernel;
#[path = "../attacks/leftovers.rs"]
mod leftovers;
#[path = "../attacks/network.rs"]
mod network;
#[path = "../attacks/outputs.rs"]
mod outputs;
#[path = "../attacks/secrets.rs"]
mod secrets;
#[path = "../attacks/spoil.rs"]
mod spoil;
#[path = "../attacks/warden.rs"]
mod warden;

mod waiting;

// The short form keeps the attacks on the waiting interpreter and on the previous job's secrets.
quorun_harness::long_modules!(
    compilers, endless, ends, exhaustion, files, kernel, leftovers, network, outputs, spoil, warden
);
