//! Limits of the queue, and of each owner's share of it.

use quorun_model::Owner;
use serde::{Deserialize, Serialize};

use super::Rejection;
use crate::owner::OwnerLoad;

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

    /// Returns the limits of an owner's share of this queue. The share allows at least one job.
    pub(crate) fn share_of(self, owner: &Owner) -> Option<Self> {
        let percent = u128::from(owner.queue_percent?);
        let part = |whole: u64| u64::try_from(u128::from(whole) * percent / 100).unwrap_or(whole);
        Some(Self {
            jobs: part(self.jobs).max(1),
            bytes: part(self.bytes),
        })
    }
}

impl OwnerLoad {
    /// Returns why an owner with this load cannot submit another job of `size` bytes, or `None` if
    /// the owner can. `queue` holds the limits of the whole queue; without them, the owner's share
    /// is not limited either.
    #[must_use]
    pub fn refuses(
        &self,
        owner: &Owner,
        size: u64,
        queue: Option<QueueBound>,
    ) -> Option<Rejection> {
        self.refuses_all(owner, 1, size, queue)
    }

    /// Like [`refuses`](Self::refuses), for `more` jobs with a total size of `size` bytes.
    #[must_use]
    pub fn refuses_all(
        &self,
        owner: &Owner,
        more: u64,
        size: u64,
        queue: Option<QueueBound>,
    ) -> Option<Rejection> {
        if let Some(limit) = owner.max_jobs
            && self.unfinished.saturating_add(more) > limit
        {
            let jobs = self.unfinished;
            return Some(Rejection::OwnerBusy { jobs, limit });
        }

        let share = queue?.share_of(owner)?;
        match share.refuses_all(self.queued, self.queued_bytes, more, size)? {
            Rejection::QueueHeavy { bytes, limit } => {
                Some(Rejection::OwnerQueueHeavy { bytes, limit })
            }
            _ => Some(Rejection::OwnerQueueFull {
                jobs: self.queued,
                limit: share.jobs,
            }),
        }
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
        assert_eq!(all.refuses(&owner(None, None), 1, Some(QUEUE)), None);
        assert_eq!(all.refuses(&owner(None, Some(1)), 1, None), None);
    }

    #[test]
    fn rejection_names_exceeded_limit() {
        let both = owner(Some(20), Some(10));
        assert_eq!(load(19, 9, 90).refuses(&both, 10, Some(QUEUE)), None);
        assert_eq!(
            load(20, 0, 0).refuses(&both, 0, Some(QUEUE)),
            Some(Rejection::OwnerBusy {
                jobs: 20,
                limit: 20
            })
        );
        assert_eq!(
            load(10, 10, 0).refuses(&both, 0, Some(QUEUE)),
            Some(Rejection::OwnerQueueFull {
                jobs: 10,
                limit: 10
            })
        );
        assert_eq!(
            load(9, 9, 91).refuses(&both, 10, Some(QUEUE)),
            Some(Rejection::OwnerQueueHeavy {
                bytes: 91,
                limit: 100
            })
        );
    }

    #[test]
    fn owner_limits_apply_to_whole_batch() {
        let both = owner(Some(20), Some(10));
        assert_eq!(load(18, 8, 80).refuses_all(&both, 2, 20, Some(QUEUE)), None);
        assert_eq!(
            load(18, 0, 0).refuses_all(&both, 3, 0, Some(QUEUE)),
            Some(Rejection::OwnerBusy {
                jobs: 18,
                limit: 20
            })
        );
        assert_eq!(
            load(8, 8, 0).refuses_all(&both, 3, 0, Some(QUEUE)),
            Some(Rejection::OwnerQueueFull { jobs: 8, limit: 10 })
        );
        assert_eq!(
            load(8, 8, 80).refuses_all(&both, 2, 21, Some(QUEUE)),
            Some(Rejection::OwnerQueueHeavy {
                bytes: 80,
                limit: 100
            })
        );
        let all = load(u64::MAX, u64::MAX, u64::MAX);
        assert!(all.refuses_all(&both, u64::MAX, u64::MAX, None).is_some());
    }

    #[test]
    fn owner_share_allows_one_job() {
        let tiny = QueueBound {
            jobs: 3,
            bytes: u64::MAX,
        };
        let one = owner(None, Some(1));
        assert_eq!(load(0, 0, 0).refuses(&one, 1, Some(tiny)), None);
        assert!(load(1, 1, 0).refuses(&one, 1, Some(tiny)).is_some());
    }
}
