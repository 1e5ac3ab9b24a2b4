//! Programs that try to escape from their sandbox, exceed their limits, harm the next job, or learn
//! something about the previous one.
//!
//! They run in containers of a real engine, with the judge only: no node and no ledger. Every
//! attack must end with a verdict. After every attack, an ordinary job runs in the same sandbox and
//! must find it as good as new (see [`fixture::Sandbox::attack`]).

mod fixture;

mod compilers;
mod endless;
mod ends;
mod exhaustion;
mod files;
mod kernel;
mod leftovers;
mod network;
mod outputs;
mod secrets;
mod spoil;
mod templates;
mod warden;
