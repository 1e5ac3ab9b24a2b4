//! A limit on the number of connections.
//!
//! A program that has closed its socket looks like one that has finished sending and awaits an answer,
//! until the kernel forgets the socket a minute later. So if no place is free, the half-closed
//! connection that has been idle for the longest time gives up its own.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{sleep, timeout};

/// Time without a byte after which a half-closed connection can be displaced.
pub const IDLE: Duration = Duration::from_secs(5);

/// Places for connections. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Places {
    free: Arc<Semaphore>,
    /// Connections that can be displaced, oldest first.
    idle: Arc<Mutex<VecDeque<oneshot::Sender<()>>>>,
}

/// The place of a connection. Dropping it makes it free.
#[derive(Debug)]
pub struct Place {
    places: Places,
    _permit: OwnedSemaphorePermit,
}

impl Places {
    /// Creates so many free places.
    #[must_use]
    pub fn new(count: usize) -> Self {
        Self {
            free: Arc::new(Semaphore::new(count)),
            idle: Arc::default(),
        }
    }

    /// Takes a place, if one is free or a connection can be displaced.
    pub async fn try_take(&self) -> Option<Place> {
        if self.free.available_permits() == 0 && !self.displace() {
            return None;
        }
        self.next_free().await
    }

    /// Waits for a place.
    pub async fn take(&self) -> Place {
        loop {
            if self.free.available_permits() == 0 {
                self.displace();
            }
            if let Some(place) = self.next_free().await {
                return place;
            }
        }
    }

    /// Waits only briefly, because a connection stays if it gets a byte just as it is displaced.
    async fn next_free(&self) -> Option<Place> {
        let permit = timeout(IDLE / 10, Arc::clone(&self.free).acquire_owned()).await;
        Some(Place {
            places: self.clone(),
            _permit: permit.ok()?.ok()?,
        })
    }

    /// Tells the oldest idle connection to end. Returns whether there is one.
    fn displace(&self) -> bool {
        std::iter::from_fn(|| self.idle().pop_front()).any(|oldest| oldest.send(()).is_ok())
    }

    fn idle(&self) -> MutexGuard<'_, VecDeque<oneshot::Sender<()>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Place {
    /// Waits for [`IDLE`], and then until another connection needs the place.
    pub(super) async fn displaced(&self) {
        sleep(IDLE).await;
        let (sender, needed) = oneshot::channel();
        self.places.idle().retain(|other| !other.is_closed());
        self.places.idle().push_back(sender);
        let _ = needed.await;
    }
}
