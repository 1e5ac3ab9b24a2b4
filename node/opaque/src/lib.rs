//! A shared pointer that keeps the insides of a service out of its callers' compile time.
//!
//! To prove that a future is `Send`, the compiler visits every type that the future can reach, anew
//! for each function. Through an `Arc` of a service, that is most of the node, with Raft and the
//! client of Docker. It also translates the destructors of all these types in each crate. A trait
//! object ends both walks, at the price of an indirect call for each access.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// An `Arc<T>` whose `T` is proved to be `Send` and `Sync` only where it is created.
pub struct OpaqueArc<T: 'static>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync> OpaqueArc<T> {
    /// Moves a value to the heap.
    pub fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Deref for OpaqueArc<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}

impl<T> Clone for OpaqueArc<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: fmt::Debug> fmt::Debug for OpaqueArc<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}
