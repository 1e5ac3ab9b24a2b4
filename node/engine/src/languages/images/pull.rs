//! Pulls of missing images.

use std::time::{Duration, Instant};

use quorun_sandbox::{PULL_TIMEOUT, Presence, own_images};
use tracing::{debug, info, warn};

use super::{ImageManager, Target, shortened};

/// First and longest pause after a failed pull of an image.
const FIRST_PULL_PAUSE: Duration = Duration::from_secs(10);
const MAX_PULL_PAUSE: Duration = Duration::from_secs(600);

impl ImageManager {
    /// Returns whether the node pulls this image if a session needs it.
    pub(crate) fn pulls_for_sessions(&self, image: &str) -> bool {
        self.inner.pulls.of_ledger && !own_images::is_own(image)
    }

    /// Pulls the image of a session. The pull goes on if the caller is dropped.
    pub(crate) async fn pull_for_session(&self, image: &str) -> Result<(), String> {
        let supply = self.inner.judge.containers().clone();
        let image = image.to_owned();
        let pull = tokio::spawn(async move { supply.provide(&image, true).await });
        pull.await.map_err(|error| error.to_string())?
    }

    /// Returns whether an image is missing and may be pulled now.
    pub(super) fn is_to_be_pulled(&self, target: &Target) -> bool {
        let states = self.inner.states();
        self.inner.pulls(target)
            && states.get(&self.inner.key(target)).is_some_and(|state| {
                (state.missing.is_some() || state.substitute.is_some())
                    && state.pulling.is_none()
                    && state.pull_again.is_none_or(|at| Instant::now() >= at)
            })
    }

    /// Pulls an image in a separate task.
    pub(super) fn pull(&self, image: String) {
        if let Some(state) = self.inner.states().get_mut(&image) {
            state.pulling = Some("waiting for other pulls".to_owned());
            state.is_coming |= state.failures == 0 && self.inner.pulling.available_permits() == 0;
        }
        let inner = self.inner.clone();
        tokio::spawn(async move {
            let Ok(_permit) = inner.pulling.acquire().await else {
                return;
            };
            let now = inner.registry.current();
            let mut targets = inner.targets(&now).into_iter();
            let Some(target) = targets.find(|target| target.language.image == image) else {
                // The language was removed while this pull waited for others.
                inner.states().remove(&image);
                return;
            };
            info!(image, "pulling an image");
            if let Some(state) = inner.states().get_mut(&image) {
                state.pulling = Some("asking the registry".to_owned());
            }
            // The first progress shows that the registry has the image.
            let progress = |step: String| {
                if let Some(state) = inner.states().get_mut(&image) {
                    state.pulling = Some(shortened(&step));
                    if !std::mem::replace(&mut state.is_coming, true) {
                        inner.wake.notify_one();
                    }
                }
            };
            let pulled = async {
                let store = inner.judge.image_store().ok_or("this node has no images")?;
                let pulled = store.pull(&image, Box::new(progress)).await;
                if pulled.is_err()
                    && let Some(named) = target.named()
                    && let Presence::Missing(_) = inner.judge.presence(&named).await
                    && let Err(reason) = store.pull(&named.image, Box::new(progress)).await
                {
                    debug!(
                        image = named.image,
                        reason, "nor can the image of that name be pulled"
                    );
                }
                pulled
            };
            let result = match tokio::time::timeout(PULL_TIMEOUT, pulled).await {
                Ok(result) => result,
                Err(_) => Err(format!("the pull took longer than {PULL_TIMEOUT:?}")),
            };
            let mut has_another = false;
            if let Some(state) = inner.states().get_mut(&image) {
                has_another = state.substitute.is_some();
                state.pulling = None;
                state.checked = None;
                match &result {
                    Ok(()) => {
                        state.failures = 0;
                        state.pull_again = None;
                    }
                    Err(reason) => {
                        let pause = FIRST_PULL_PAUSE * 2_u32.pow(state.failures.min(10));
                        state.failures += 1;
                        state.is_coming = false;
                        state.pull_again = Some(Instant::now() + pause.min(MAX_PULL_PAUSE));
                        if !has_another {
                            let reason = format!("pulling it failed: {reason}");
                            // This reason stands until the next pull, or until another image is
                            // used instead.
                            state.missing = Some(shortened(&reason));
                        }
                    }
                }
            }
            match result {
                Ok(()) => info!(image, "image pulled"),
                Err(reason) if has_another => debug!(image, reason, "still no registry has it"),
                Err(reason) => warn!(image, reason, "an image could not be pulled"),
            }
            inner.wake.notify_one();
        });
    }
}
