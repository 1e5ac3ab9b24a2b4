//! Layers that every request passes before its handler. [`router`](crate::router) has their order.

pub mod audit;
pub(crate) mod authorization;
pub(crate) mod cors;
pub mod opening;
pub(crate) mod response_memory;
mod revocation;
pub(crate) mod scopes;
pub(crate) mod siblings;
pub(crate) mod token_protocol;
pub(crate) mod traces;
