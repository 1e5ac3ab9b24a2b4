//! The suite `clients`: other systems' APIs and clients, OpenAPI, and the manual's examples.

mod e2b;
mod manual;
mod mcp;
mod openapi;
pub(crate) mod other_apis;
