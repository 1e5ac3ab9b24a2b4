//! Limits of the queue, and of each owner's share of it.

use serde::{Deserialize, Serialize};

use super::Rejection;
use crate::owner::{Owner, OwnerLoad};

/// Limits of the queue. They apply only to submissions: an accepted job can always return to the
/// queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueBound {
    /// Maximum number of queued jobs.
    pub jobs: u64,
    /// Maximum stored size of all queued jobs together, in bytes.
    pub bytes: u64,
}

impl QueueBound {
    /// Returns why the queue rejects a job of `size` bytes, or `None` if there is room. The queue
    /// already holds `jobs` jobs with `bytes` bytes.
    #[must_use]
    pub const fn refuses(&self, jobs: u64, bytes: u64, size: u64) -> Option<Rejection> {
        self.refuses_all(jobs, bytes, 1, size)
    }

    /// Returns why the queue rejects `more` jobs with a total size of `size` bytes, or `None` if
    /// there is room for all of them. The queue already holds `jobs` jobs with `bytes` bytes.
    #[must_use]
    pub const fn refuses_all(
        &self,
        jobs: u64,
        bytes: u64,
        more: u64,
        size: u64,
    ) -> Option<Rejection> {
        if jobs.saturating_add(more) > self.jobs {
            let limit = self.jobs;
            return Some(Rejection::QueueFull { jobs, limit });
        }
        if bytes.saturating_add(size) > self.bytes {
            let limit = self.bytes;
            return Some(Rejection::QueueHeavy { bytes, limit });
        }
        None
    }
}

impl Owner {
    /// Returns why the owner cannot submit another job of `size` bytes, or `None` if the owner
    /// can. `load` is what the owner already has. `queue` holds the limits of the whole queue;
    /// without them, the owner's share is not limited either.
    #[must_use]
    pub fn refuses(
        &self,
        load: &OwnerLoad,
        size: u64,
        queue: Option<QueueBound>,
    ) -> Option<Rejection> {
        self.refuses_all(load, 1, size, queue)
    }

    /// Like [`refuses`](Self::refuses), for `more` jobs with a total size of `size` bytes.
    #[must_use]
    pub fn refuses_all(
        &self,
        load: &OwnerLoad,
        more: u64,
        size: u64,
        queue: Option<QueueBound>,
    ) -> Option<Rejection> {
        if let Some(limit) = self.max_jobs
            && load.unfinished.saturating_add(more) > limit
        {
            let jobs = load.unfinished;
            return Some(Rejection::OwnerBusy { jobs, limit });
        }
        let share = self.share_of(queue?)?;
        match share.refuses_all(load.queued, load.queued_bytes, more, size)? {
            Rejection::QueueHeavy { bytes, limit } => {
                Some(Rejection::OwnerQueueHeavy { bytes, limit })
            }
            _ => Some(Rejection::OwnerQueueFull {
                jobs: load.queued,
                limit: share.jobs,
            }),
        }
    }

    /// Returns the limits of the owner's share of the queue. The share allows at least one job.
    pub(crate) fn share_of(&self, queue: QueueBound) -> Option<QueueBound> {
        let percent = u128::from(self.queue_percent?);
        let part = |whole: u64| u64::try_from(u128::from(whole) * percent / 100).unwrap_or(whole);
        Some(QueueBound {
            jobs: part(queue.jobs).max(1),
            bytes: part(queue.bytes),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUEUE: QueueBound = QueueBound {
        jobs: 100,
        bytes: 1_000,
    };

    fn owner(max_jobs: Option<u64>, queue_percent: Option<u8>) -> Owner {
        Owner {
            name: "a".to_owned(),
            max_jobs,
            queue_percent,
        }
    }

    fn load(unfinished: u64, queued: u64, queued_bytes: u64) -> OwnerLoad {
        OwnerLoad {
            unfinished,
            queued,
            queued_bytes,
            ..OwnerLoad::default()
        }
    }

    #[test]
    fn no_limits_reject_nothing() {
        let all = load(u64::MAX, u64::MAX, u64::MAX);
        assert_eq!(owner(None, None).refuses(&all, 1, Some(QUEUE)), None);
        assert_eq!(owner(None, Some(1)).refuses(&all, 1, None), None);
    }

    #[test]
    fn rejection_names_exceeded_limit() {
        let both = owner(Some(20), Some(10));
        assert_eq!(both.refuses(&load(19, 9, 90), 10, Some(QUEUE)), None);
        assert_eq!(
            both.refuses(&load(20, 0, 0), 0, Some(QUEUE)),
            Some(Rejection::OwnerBusy {
                jobs: 20,
                limit: 20
            })
        );
        assert_eq!(
            both.refuses(&load(10, 10, 0), 0, Some(QUEUE)),
            Some(Rejection::OwnerQueueFull {
                jobs: 10,
                limit: 10
            })
        );
        assert_eq!(
            both.refuses(&load(9, 9, 91), 10, Some(QUEUE)),
            Some(Rejection::OwnerQueueHeavy {
                bytes: 91,
                limit: 100
            })
        );
    }

    #[test]
    fn owner_limits_apply_to_whole_batch() {
        let both = owner(Some(20), Some(10));
        assert_eq!(both.refuses_all(&load(18, 8, 80), 2, 20, Some(QUEUE)), None);
        assert_eq!(
            both.refuses_all(&load(18, 0, 0), 3, 0, Some(QUEUE)),
            Some(Rejection::OwnerBusy {
                jobs: 18,
                limit: 20
            })
        );
        assert_eq!(
            both.refuses_all(&load(8, 8, 0), 3, 0, Some(QUEUE)),
            Some(Rejection::OwnerQueueFull { jobs: 8, limit: 10 })
        );
        assert_eq!(
            both.refuses_all(&load(8, 8, 80), 2, 21, Some(QUEUE)),
            Some(Rejection::OwnerQueueHeavy {
                bytes: 80,
                limit: 100
            })
        );
        let all = load(u64::MAX, u64::MAX, u64::MAX);
        assert!(both.refuses_all(&all, u64::MAX, u64::MAX, None).is_some());
    }

    #[test]
    fn owner_share_allows_one_job() {
        let tiny = QueueBound {
            jobs: 3,
            bytes: u64::MAX,
        };
        let one = owner(None, Some(1));
        assert_eq!(one.refuses(&load(0, 0, 0), 1, Some(tiny)), None);
        assert!(one.refuses(&load(1, 1, 0), 1, Some(tiny)).is_some());
    }
}
