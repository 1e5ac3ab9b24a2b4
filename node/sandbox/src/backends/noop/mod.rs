//! A back end without sandboxes. It serves to measure the cluster around the execution.

use async_trait::async_trait;
use quorun_model::{Capabilities, Language};

use crate::backend::{Backend, Declaration, Driver, StartError, Tools};
use crate::options::Options;
use crate::types::{ContainerKey, CreateError, Image, Presence, SandboxHandle, SandboxKey};

pub(super) const DRIVER: Driver = Driver {
    tools: Tools::StandIn,
    variants: &[],
    examine: |_| Ok(Vec::new()),
    open,
};

fn open(_: &Options) -> Result<Box<dyn Backend>, StartError> {
    tracing::warn!(
        "the no-op executor executes NOTHING: every job is accepted without being run; use it only to measure the \
         cluster around it"
    );
    Ok(Box::new(Noop))
}

#[derive(Debug)]
struct Noop;

#[async_trait]
impl Backend for Noop {
    fn declaration(&self) -> Declaration {
        Declaration {
            capabilities: Capabilities::ALL,
            ..Declaration::default()
        }
    }

    async fn presence(&self, _: &Language) -> Presence {
        Presence::Present(Image {
            id: "noop".to_owned(),
            ..Image::default()
        })
    }

    async fn create(
        &self,
        _: &SandboxKey,
        _: Option<ContainerKey>,
    ) -> Result<SandboxHandle, CreateError> {
        Err(CreateError::Other(
            "the no-op executor has no sandboxes".to_owned(),
        ))
    }

    async fn remove(&self, _: SandboxHandle) {}

    async fn remove_all(&self) {}
}
