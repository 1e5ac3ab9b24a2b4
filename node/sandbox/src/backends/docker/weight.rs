//! CPU weights of sessions: that of an ordinary container for each processor.
//!
//! An engine takes only the shares of cgroup version 1. For version 2, its runtime converts them by
//! one of two formulas, and does not say by which. So the warden reports the weight that it finds.
//! If that is wrong, the node corrects it, and remembers the formula for later containers.

use std::sync::{MutexGuard, PoisonError};

use bollard::models::ContainerUpdateBody;

use super::Docker;

/// Least, default and most shares of version 1.
const MIN_SHARES: u32 = 2;
const USUAL_SHARES: u32 = 1024;
const MAX_SHARES: u32 = 1 << 18;

/// Default and highest weight of version 2. The lowest is 1.
const USUAL_WEIGHT: u32 = 100;
const MAX_WEIGHT: u32 = 10_000;

/// The way in which a runtime turns shares into the kernel's weight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum WeightScale {
    /// The kernel gets the shares, or no warden has reported anything else.
    #[default]
    Unconverted,
    /// Older versions of runc and crun match only the ends of the ranges, so 1024 becomes 39.
    Linear,
    /// Newer ones also match the defaults, with a parabola between the logarithms.
    Curved,
}

impl WeightScale {
    fn weight(self, shares: u32) -> u64 {
        match self {
            Self::Unconverted => shares.into(),
            Self::Linear => {
                let steps = (shares - MIN_SHARES) * (MAX_WEIGHT - 1) / (MAX_SHARES - MIN_SHARES);
                u64::from(steps) + 1
            }
            Self::Curved => {
                let bits = f64::from(shares).log2();
                let digits = (bits - 1.0) * (bits + 126.0) / 612.0;
                10_f64.powf(digits).ceil() as u64
            }
        }
    }

    /// Returns the least shares that give a container its weight.
    pub(super) fn shares(self, millicpus: u32) -> u32 {
        let usual = match self {
            Self::Unconverted => USUAL_SHARES,
            Self::Linear | Self::Curved => USUAL_WEIGHT,
        };
        let wanted = u64::from(usual) * u64::from(millicpus) / 1000;

        let mut candidates = MIN_SHARES..MAX_SHARES;
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            if self.weight(middle) < wanted {
                candidates.start = middle + 1;
            } else {
                candidates.end = middle;
            }
        }
        candidates.start
    }

    /// Returns the runtime's scale if the weight of a container that was created with this one shows
    /// that it is another.
    fn corrected(self, millicpus: u32, found: u64) -> Option<Self> {
        let shares = self.shares(millicpus);
        let actual = [self, Self::Curved, Self::Linear]
            .into_iter()
            .find(|scale| scale.weight(shares) == found)?;
        (actual != self).then_some(actual)
    }
}

impl Docker {
    pub(super) fn weight_scale(&self) -> MutexGuard<'_, WeightScale> {
        self.weight_scale
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Corrects the weight of a new container, if its runtime has another scale than was `assumed`.
    pub(super) async fn correct_weight(
        &self,
        id: &str,
        millicpus: u32,
        assumed: WeightScale,
        found: u64,
    ) {
        let Some(actual) = assumed.corrected(millicpus, found) else {
            return;
        };
        *self.weight_scale() = actual;

        let update = ContainerUpdateBody {
            cpu_shares: Some(actual.shares(millicpus).into()),
            ..ContainerUpdateBody::default()
        };
        if let Err(error) = self.update(id, update).await {
            tracing::warn!(
                sandbox = id,
                "a session keeps the CPU weight {found}: {error}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::WeightScale::{Curved, Linear, Unconverted};

    #[test]
    fn scales_are_those_of_the_runtimes() {
        let shares = [2, 128, 1024, 2048, 262_144];
        assert_eq!(shares.map(|one| Linear.weight(one)), [1, 5, 39, 79, 10_000]);
        assert_eq!(
            shares.map(|one| Curved.weight(one)),
            [1, 21, 100, 174, 10_000]
        );
    }

    #[test]
    fn weight_follows_the_processors() {
        let sizes = [100, 500, 1000, 2000, 8000, 512_000];
        let shares = sizes.map(|millicpus| Unconverted.shares(millicpus));
        assert_eq!(shares, [102, 512, 1024, 2048, 8192, 262_144]);

        for runtime in [Linear, Curved] {
            for assumed in [Unconverted, Linear, Curved] {
                let weights = sizes.map(|millicpus| {
                    let found = runtime.weight(assumed.shares(millicpus));
                    let scale = assumed.corrected(millicpus, found).unwrap_or(assumed);
                    runtime.weight(scale.shares(millicpus))
                });
                assert_eq!(
                    weights,
                    [10, 50, 100, 200, 800, 10_000],
                    "{assumed:?} for {runtime:?}"
                );
            }
        }
    }

    #[test]
    fn expected_or_unexplained_weight_stays() {
        assert_eq!(Linear.corrected(2000, 200), None);
        assert_eq!(Unconverted.corrected(2000, 100), None);
    }
}
