//! Versions of the languages' tools, as their version commands report them.

use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use quorun_model::Language;
use quorun_sandbox::Presence;

use super::{ImageManager, Inner};
use crate::languages::registry::RegisteredLanguage;

impl ImageManager {
    /// Determines the unknown versions of all languages in a separate task, one after the other.
    pub fn determine_versions(&self) {
        self.determine_versions_of(|_| true);
    }

    pub(super) fn determine_versions_of(&self, wanted: fn(&RegisteredLanguage) -> bool) {
        let now = self.inner.registry.current();
        let is_open = |known: &&RegisteredLanguage| {
            wanted(known) && self.inner.is_version_open(&known.language)
        };
        if !now.all().any(|known| is_open(&known))
            || self.inner.determines_versions.swap(true, Ordering::AcqRel)
        {
            return;
        }
        let images = self.clone();
        tokio::spawn(async move {
            for known in now.all().filter(|known| wanted(known)) {
                let _permit = images.inner.version_lock.lock().await;
                images.inner.determine_version(&known.language).await;
            }
            images
                .inner
                .determines_versions
                .store(false, Ordering::Release);
        });
    }

    /// Returns the version of a language's tools. Determines it if it is not known yet.
    pub fn version<'a>(&'a self, known: &'a RegisteredLanguage) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let _permit = self.inner.version_lock.lock().await;
            self.inner.determine_version(&known.language).await
        })
    }
}

impl Inner {
    /// Returns whether the language has a version command whose result is unknown, and what the
    /// language needs is present.
    fn is_version_open(&self, language: &Language) -> bool {
        let Some(command) = &language.version_command else {
            return false;
        };
        let states = self.states();
        let here = states.iter().find_map(|(key, state)| {
            let mine = *key == language.image || self.judge.image_store().is_none();
            state.id.clone().filter(|_| mine)
        });
        here.is_some_and(|id| {
            let key = (id, command.clone(), language.env.clone());
            !self.versions().contains_key(&key)
        })
    }

    /// Returns the version of a language whose image is present. Runs the version command if
    /// necessary.
    pub(super) async fn determine_version(&self, language: &Language) -> Option<String> {
        let command = language.version_command.clone()?;
        let language = &self.as_here(language.clone());
        let Presence::Present(image) = self.judge.presence(language).await else {
            return None;
        };
        let key = (image.id, command, language.env.clone());
        let known = self.versions().get(&key).cloned();
        if let Some(version) = known {
            return version;
        }
        // If the node cannot execute anything now, the version is determined later.
        let version = self.judge.version(language).await.ok()?;
        self.versions().insert(key, version.clone());
        version
    }
}
