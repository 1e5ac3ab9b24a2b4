//! Ways to spare a job its own compiler.

mod once;
mod server;

pub(crate) use self::once::{Claim, Found};
pub use self::once::{Compilations, OtherNodes};
pub(crate) use self::server::Servers;
