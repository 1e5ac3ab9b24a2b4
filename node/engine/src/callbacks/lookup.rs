//! Name lookups in which an unresponsive name server only delays deliveries to its own names.
//!
//! Lookups use the system's resolver, which respects the configuration of the host
//! (`/etc/hosts`, `resolv.conf`, `nsswitch.conf`). The resolver blocks, for half a minute if its
//! servers are silent, and cannot be cancelled. Each lookup therefore runs in a thread of its own.
//! The number of threads is limited in total, per owner and per name. The caller waits for a
//! limited time, even if the thread continues.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};

use super::queue::Owner;
use super::target::is_public;
use crate::keyed_semaphore::KeyedSemaphore;
use crate::metrics::{CallbackMetrics, LookupResult};

/// Maximum number of lookup threads.
const AT_ONCE: usize = 64;
/// Maximum number of lookup threads for one owner, and for one name of an owner.
const OF_OWNER: u32 = 8;
const OF_NAME: u32 = 2;
/// Time for which the caller waits for an answer after the lookup has started.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Reasons why a lookup returns no address.
#[derive(Debug, thiserror::Error)]
pub enum NotFound {
    /// The name has no address that is allowed.
    #[error(
        "{0} has no address on the public internet now; --callback-allow-private allows others"
    )]
    Private(String),
    /// The lookup has timed out.
    #[error("{0} was not looked up within {1:?}")]
    Slow(String, Duration),
    /// The resolver has reported an error or found no address.
    #[error("{0} was not found: {1}")]
    Failed(String, io::Error),
}

pub(crate) type Find = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// Looks up names and returns the addresses to which deliveries are allowed. Cheap to clone.
#[derive(Clone)]
pub struct Lookups {
    inner: Arc<Inner>,
}

struct Inner {
    allow_private: bool,
    find: Box<Find>,
    time_limit: Duration,
    all: Arc<Semaphore>,
    owners: KeyedSemaphore<Owner>,
    names: KeyedSemaphore<(Owner, String)>,
    metrics: CallbackMetrics,
}

impl fmt::Debug for Lookups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lookups").finish_non_exhaustive()
    }
}

impl Lookups {
    /// Creates lookups that only return public addresses, unless `allow_private` is set.
    pub fn new(allow_private: bool, metrics: CallbackMetrics) -> Self {
        let find = |name: &str| {
            let addresses = (name, 0).to_socket_addrs()?;
            Ok(addresses.collect())
        };
        Self::with(Box::new(find), TIMEOUT, allow_private, metrics)
    }

    /// Creates lookups with another resolver and another time limit.
    pub(crate) fn with(
        find: Box<Find>,
        time_limit: Duration,
        allow_private: bool,
        metrics: CallbackMetrics,
    ) -> Self {
        Self {
            inner: Arc::new(Inner {
                allow_private,
                find,
                time_limit,
                all: Arc::new(Semaphore::new(AT_ONCE)),
                owners: KeyedSemaphore::new(OF_OWNER),
                names: KeyedSemaphore::new(OF_NAME),
                metrics,
            }),
        }
    }

    /// Returns whether deliveries to an address are allowed.
    pub fn may_be(&self, address: IpAddr) -> bool {
        self.inner.allow_private || is_public(address)
    }

    /// Returns the addresses of a name to which deliveries are allowed.
    ///
    /// # Errors
    /// Returns an error if there is no such address, or no answer in time.
    pub async fn find(&self, owner: &Owner, name: &str) -> Result<Vec<SocketAddr>, NotFound> {
        let inner = &self.inner;
        // Take the permit of the name first: while waiting for it, this task must not hold a permit
        // that the owner could use for other names.
        let key = (owner.clone(), name.to_owned());
        let of_name = inner.names.acquire(key, 1).await;
        let of_owner = inner.owners.acquire(owner.clone(), 1).await;
        let of_all = Arc::clone(&inner.all).acquire_owned().await;
        let (answer, answered) = oneshot::channel();
        let thread = std::thread::Builder::new().name("look-up".to_owned());
        let resolve = {
            let (inner, name) = (Arc::clone(inner), name.to_owned());
            let counted = inner.metrics.lookup_thread();
            move || {
                let found = (inner.find)(&name);
                drop((of_name, of_owner, of_all, counted));
                // The caller may have stopped waiting.
                let _ = answer.send(found);
            }
        };
        let began = thread.spawn(resolve).map(drop);
        let found = match began {
            Ok(()) => tokio::time::timeout(inner.time_limit, answered).await,
            Err(error) => Ok(Ok(Err(error))),
        };
        let (ended, found) = match found {
            Ok(Ok(Ok(addresses))) if !addresses.is_empty() => (LookupResult::Found, Ok(addresses)),
            Ok(found) => {
                let none = || io::Error::new(io::ErrorKind::NotFound, "it has no address");
                let error = found.ok().and_then(Result::err).unwrap_or_else(none);
                (
                    LookupResult::Failed,
                    Err(NotFound::Failed(name.to_owned(), error)),
                )
            }
            Err(_) => (
                LookupResult::Slow,
                Err(NotFound::Slow(name.to_owned(), inner.time_limit)),
            ),
        };
        inner.metrics.looked_up(ended);
        let mut addresses = found?;
        addresses.retain(|address| self.may_be(address.ip()));
        if addresses.is_empty() {
            return Err(NotFound::Private(name.to_owned()));
        }
        Ok(addresses)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Condvar, Mutex};

    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts
            .iter()
            .map(|text| SocketAddr::new(text.parse().unwrap(), 0))
            .collect()
    }

    fn owner(name: &str) -> Owner {
        Some(name.to_owned())
    }

    /// Resolver that blocks for names beginning with `hangs` until the gate is opened.
    #[derive(Clone, Default)]
    struct Gate(Arc<(Mutex<bool>, Condvar)>);

    impl Gate {
        fn lookups(&self, metrics: &CallbackMetrics) -> Lookups {
            let gate = self.clone();
            let find = move |name: &str| {
                let (open, changed) = &*gate.0;
                let open = open.lock().unwrap();
                if name.starts_with("hangs") {
                    drop(changed.wait_while(open, |open| !*open).unwrap());
                }
                Ok(addresses(&["8.8.8.8"]))
            };
            // Lookups of other names end well within this time limit.
            Lookups::with(
                Box::new(find),
                Duration::from_secs(2),
                false,
                metrics.clone(),
            )
        }

        fn open(&self) {
            *self.0.0.lock().unwrap() = true;
            self.0.1.notify_all();
        }
    }

    #[tokio::test]
    async fn returns_only_allowed_addresses() {
        let find = |name: &str| match name {
            "both" => Ok(addresses(&["127.0.0.1", "8.8.8.8", "::1"])),
            "private" => Ok(addresses(&["127.0.0.1", "::1"])),
            "none" => Ok(Vec::new()),
            "bug" => panic!("of the resolver"),
            _ => Err(io::Error::other("the servers know nothing")),
        };
        let metrics = CallbackMetrics::default();
        let public = Lookups::with(Box::new(find), TIMEOUT, false, metrics.clone());
        assert_eq!(
            public.find(&None, "both").await.unwrap(),
            addresses(&["8.8.8.8"])
        );
        for (name, says) in [
            (
                "private",
                "private has no address on the public internet now",
            ),
            ("none", "none was not found: it has no address"),
            ("bug", "bug was not found: it has no address"),
            ("unknown", "unknown was not found: the servers know nothing"),
        ] {
            let error = public.find(&None, name).await.unwrap_err().to_string();
            assert!(error.starts_with(says), "{error}");
        }
        let all = Lookups::with(Box::new(find), TIMEOUT, true, metrics.clone());
        let found = all.find(&None, "private").await.unwrap();
        assert_eq!(found, addresses(&["127.0.0.1", "::1"]));
        let counted: Vec<_> = metrics.lookups().collect();
        assert_eq!(counted, [("found", 3), ("failed", 3), ("slow", 0)]);
        assert_eq!(metrics.threads(), 0);
    }

    #[tokio::test]
    async fn the_system_is_asked() {
        let lookups = Lookups::new(true, CallbackMetrics::default());
        let found = lookups.find(&None, "localhost").await.unwrap();
        assert!(found.iter().all(|address| address.ip().is_loopback()));
        let lookups = Lookups::new(false, CallbackMetrics::default());
        let error = lookups.find(&None, "localhost").await.unwrap_err();
        assert!(matches!(error, NotFound::Private(_)), "{error}");
    }

    #[tokio::test]
    async fn unanswered_name_delays_no_other() {
        let (gate, metrics) = (Gate::default(), CallbackMetrics::default());
        let lookups = gate.lookups(&metrics);
        let greedy = owner("greedy");
        // One name uses two threads of its owner, however many tasks wait for it. Other names of
        // the owner are not affected.
        let hanging = |name: &str| {
            let (lookups, greedy, name) = (lookups.clone(), greedy.clone(), name.to_owned());
            tokio::spawn(async move { lookups.find(&greedy, &name).await })
        };
        let same: Vec<_> = (0..20).map(|_| hanging("hangs")).collect();
        let slow = same.into_iter().map(|task| async { task.await.unwrap() });
        let mut slow: Vec<_> = slow.map(Box::pin).collect();
        for task in &mut slow[..2] {
            let error = task.await.unwrap_err();
            assert!(matches!(error, NotFound::Slow(..)), "{error}");
        }
        assert_eq!(metrics.threads(), 2, "nobody waits, and still they look");
        lookups.find(&greedy, "other").await.unwrap();
        // All threads of this owner block. Those of other owners do not.
        let more: Vec<_> = (0..20).map(|n| hanging(&format!("hangs{n}"))).collect();
        while metrics.threads() < u64::from(OF_OWNER) {
            tokio::task::yield_now().await;
        }
        let mut own = Box::pin(lookups.find(&greedy, "other"));
        assert!((&mut own).now_or_never().is_none());
        for other in ["a", "b"] {
            lookups.find(&owner(other), "other").await.unwrap();
        }
        lookups.find(&None, "other").await.unwrap();
        assert_eq!(metrics.threads(), u64::from(OF_OWNER));
        // Once the resolver answers, all lookups succeed.
        gate.open();
        own.await.unwrap();
        for found in join_all(slow.drain(2..)).await {
            found.unwrap();
        }
        let late = join_all(more).await;
        let late = late.into_iter().map(Result::unwrap);
        assert!(late.filter(Result::is_ok).count() >= 14);
        let threads = async {
            while metrics.threads() > 0 {
                tokio::task::yield_now().await;
            }
        };
        threads.await;
    }
}
