//! A connection to a peer that is given up when it leads to another node.
//!
//! A name can lead to the wrong node for a moment, as when two pods swap their addresses. That node
//! refuses each call, but keeps the connection, so the name would never be resolved again.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::transport::{Channel, Error};
use tower::{Service, ServiceExt as _};

use super::check::WRONG_NODE_KEY;

type Open = dyn Fn() -> Channel + Send + Sync;

/// Cheap to clone. All clones use the same connection.
#[derive(Clone)]
pub struct Link {
    open: Arc<Open>,
    current: Arc<Mutex<Arc<Channel>>>,
}

impl Link {
    /// Creates a link whose connections come from `open`, which must not wait for them.
    pub(super) fn new(open: impl Fn() -> Channel + Send + Sync + 'static) -> Self {
        Self {
            current: Arc::new(Mutex::new(Arc::new(open()))),
            open: Arc::new(open),
        }
    }

    /// Replaces a connection, unless another call has done so.
    fn replace(&self, refused: &Arc<Channel>) {
        let mut current = self.current.lock();
        if Arc::ptr_eq(&current, refused) {
            *current = Arc::new((self.open)());
        }
    }
}

impl std::fmt::Debug for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Link").finish_non_exhaustive()
    }
}

impl Service<Request<Body>> for Link {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Error>>;

    /// Each call waits for the connection that it gets.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let link = self.clone();
        let channel = Arc::clone(&self.current.lock());
        Box::pin(async move {
            let response = Channel::clone(&channel).oneshot(request).await?;
            if response.headers().contains_key(WRONG_NODE_KEY) {
                link.replace(&channel);
            }
            Ok(response)
        })
    }
}
