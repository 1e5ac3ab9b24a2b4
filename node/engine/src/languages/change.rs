//! Requests that define, disable and remove languages while the cluster runs.

use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::{Language, Limits};
use quorun_sandbox::Presence;
use tracing::info;

use super::catalogue::{Age, Catalogue, LanguageStatus, find, named};
use super::{Definition, DefinitionError, Error, PartialStepLimits, check_maximum, define};
use crate::languages::image_name;
use crate::languages::registry::{RegisteredLanguage, Snapshot};
use crate::ledger::{self, catch_up, propose};

/// Maximum time for a registry to report the digest of an image.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between two checks of the nodes' progress.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Number of characters of an invalid image name that an error quotes.
const QUOTED: usize = 60;

/// Precondition of a change on the version of a language.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// No precondition.
    Anything,
    /// The language exists.
    Some,
    /// The language does not exist.
    None,
    /// The language has one of these versions; 0 if it is not set.
    Versions(Vec<u64>),
}

impl Precondition {
    /// Returns the version that the ledger has to check, if any. Returns an error if the
    /// precondition already fails for the language that this node knows.
    fn version(self, known: Option<&RegisteredLanguage>) -> Result<Option<u64>, Error> {
        match (self, known) {
            (Self::Some, None) => Err(Error::Missing),
            (Self::None, Some(known)) => Err(Error::Exists {
                name: known.language.name.clone(),
                version: known.version,
            }),
            (Self::None, None) => Ok(Some(0)),
            (Self::Versions(versions), known) => {
                let current = known.map_or(0, |known| known.version);
                if versions.contains(&current) {
                    return Ok(Some(current));
                }
                // This node may not know the newest version yet.
                Ok(versions.into_iter().max())
            }
            (Self::Anything | Self::Some, _) => Ok(None),
        }
    }
}

/// A language that an admin defines.
pub struct NewLanguage {
    /// Its definition.
    pub definition: Definition,
    /// True if the image is pinned to its current digest, so that all nodes run the same one.
    pub pin: bool,
    /// True if the language accepts no submissions yet.
    pub disabled: bool,
}

/// A language after a change.
#[derive(Debug)]
pub struct Changed {
    /// Its definition and its state on the nodes.
    pub status: LanguageStatus,
    /// True if it did not exist before.
    pub is_new: bool,
    /// True if every node has its image, and the ledger records that every node can run it.
    pub is_ready: bool,
}

/// Result of a change: `None` if the language does not exist any more, which can also be the work
/// of an admin at another node.
type Change<'a> = BoxFuture<'a, Result<Option<Changed>, Error>>;

/// Validates the definition of an admin.
///
/// # Errors
/// Returns an error that names the first invalid field.
pub fn check(definition: Definition, ceilings: &Limits) -> Result<Language, DefinitionError> {
    let language = define(definition, &Limits::default(), PartialStepLimits::default())?;
    image_name::check(&language.image).map_err(|rule| {
        let image: String = language.image.chars().take(QUOTED).collect();
        let text = format!("no engine takes the image name \"{image}\": {rule}");
        DefinitionError::of("image", &language.image, None, text)
    })?;
    check_maximum(&language, ceilings)?;
    Ok(language)
}

impl Catalogue {
    /// Defines or redefines a language. Waits at most `wait` until every live node has it or has
    /// failed to get it.
    ///
    /// # Errors
    /// Returns an error if the definition is invalid, the precondition fails, a name is taken, older
    /// nodes would not understand the change, or the cluster does not confirm it.
    pub fn define(&self, new: NewLanguage, expected: Precondition, wait: Duration) -> Change<'_> {
        Box::pin(async move {
            let mut language = check(new.definition, &self.parts.ceilings)?;
            let languages = self.parts.registry.current();
            check_names(&languages, &language)?;
            let known = named(&languages, &language.name);
            let expected = expected.version(known)?;
            let image = language.image.clone();
            if new.pin
                && let Some(digest) = self.digest(&language).await
            {
                language.image = digest;
            }
            let name = language.name.clone();
            let command = Command::SetLanguage {
                image,
                language: Box::new(language),
                disabled: new.disabled,
                expected,
            };
            self.commit(&name, command).await?;
            let is_new = known.is_none();
            let changed = self.settled(&name, wait).await?;
            Ok(changed.map(|changed| Changed { is_new, ..changed }))
        })
    }

    /// Disables or enables a language, also one of the nodes' files. Waits like [`Self::define`].
    ///
    /// # Errors
    /// Returns an error if the language is unknown, the precondition fails, older nodes would not
    /// understand the change, or the cluster does not confirm it.
    pub fn set_disabled<'a>(
        &'a self,
        name: &'a str,
        disabled: bool,
        expected: Precondition,
        wait: Duration,
    ) -> Change<'a> {
        Box::pin(async move {
            let languages = self.parts.registry.current();
            let known = find(&languages, name)?;
            let name = &known.language.name;
            let expected = expected.version(Some(known))?;
            let command = Command::DisableLanguage {
                name: name.clone(),
                disabled,
                expected,
            };
            self.commit(name, command).await?;
            self.settled(name, wait).await
        })
    }

    /// Removes the ledger's entry of a language. A definition in the nodes' files applies again.
    ///
    /// # Errors
    /// Returns an error if the ledger has no entry, the precondition fails, or the cluster does not
    /// confirm the change.
    pub fn remove<'a>(&'a self, name: &'a str, expected: Precondition) -> Change<'a> {
        Box::pin(async move {
            let languages = self.parts.registry.current();
            // The ledger may have an entry for a language that only the files of other nodes define.
            let key = name.to_owned();
            let entry = ledger::read(&self.parts.consensus, move |view| view.language(&key));
            let was_set = entry.await?.is_some();
            let (name, expected) = if !was_set {
                let known = find(&languages, name)?;
                (known.language.name.as_str(), expected.version(Some(known))?)
            } else if expected == Precondition::Some {
                (name, None)
            } else {
                (name, expected.version(languages.find(name))?)
            };
            let command = Command::RemoveLanguage {
                name: name.to_owned(),
                expected,
            };
            let reply = self.commit(name, command).await?;
            // If the entry existed, another request may have removed it first. That is a success.
            if !was_set && reply != Reply::LanguageRemoved {
                return Err(Error::OfFile(name.to_owned()));
            }
            info!(language = name, "language removed");
            if named(&self.parts.registry.current(), name).is_none() {
                return Ok(None);
            }
            self.settled(name, Duration::ZERO).await
        })
    }

    /// Returns the image's name with its digest, or `None` if no registry confirms the digest.
    ///
    /// The digest is that of the image in this node's Docker or, if the image is still to be pulled,
    /// that of the registry. No registry confirms an image that was built on the host: other
    /// nodes could not pull it by that digest, and the next build would have another one.
    async fn digest(&self, language: &Language) -> Option<String> {
        if language.image.contains('@') {
            return None;
        }
        let judge = &self.parts.judge;
        let image = match judge.presence(language).await {
            Presence::Present(image) => image.digest?,
            Presence::Missing(_) if self.parts.pulls => language.image.clone(),
            Presence::Missing(_) | Presence::Unknown(_) => return None,
        };
        let asked = judge.image_store()?.digest_in_registry(&image);
        tokio::time::timeout(REGISTRY_TIMEOUT, asked).await.ok()?
    }

    /// Proposes the change of a language, and waits until this node has applied it.
    async fn commit(&self, name: &str, command: Command) -> Result<Reply, Error> {
        let consensus = &self.parts.consensus;
        let reply = check_reply(name, propose(consensus, command).await?)?;
        // The response and the next request to this node must see the change.
        catch_up(consensus).await?;
        self.parts.registry.changed(consensus).await?;
        Ok(reply)
    }

    /// Returns a language once every live node has it or has failed to get it, or after `wait`.
    async fn settled(&self, name: &str, wait: Duration) -> Result<Option<Changed>, Error> {
        let deadline = Instant::now() + wait;
        loop {
            let listing = self.listing(Age::New).await;
            let languages = &listing.languages;
            let Some(known) = named(languages, name) else {
                return Ok(None);
            };
            let status = listing.status(known);
            let (nodes, present, failed) = (status.nodes.len(), status.present(), status.failed());
            let is_ready = present == nodes
                && languages.runners(&known.needs()).count() == languages.nodes().count();
            let has_failed = failed > 0 && present + failed == nodes;
            let left = deadline.saturating_duration_since(Instant::now());
            if is_ready || has_failed || left.is_zero() {
                return Ok(Some(Changed {
                    status,
                    is_new: false,
                    is_ready,
                }));
            }
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL.min(left)) => {}
                () = self.parts.closing.cancelled() => return Err(Error::NodeEnding(name.to_owned())),
            }
        }
    }
}

/// Returns an error if a name of the language belongs to another one in this node's file. The
/// ledger checks the names of the languages that it holds.
fn check_names(languages: &Snapshot, language: &Language) -> Result<(), Error> {
    let of_file = languages
        .all()
        .filter(|known| known.definition.is_none() && known.language.name != language.name);
    for known in of_file {
        let mut words = std::iter::once(&language.name).chain(&language.aliases);
        if let Some(word) = words.find(|word| known.language.is_called(word)) {
            return Err(Error::NameTaken {
                word: word.clone(),
                language: known.language.name.clone(),
            });
        }
    }
    Ok(())
}

/// Returns an error if the ledger has rejected the change of a language.
fn check_reply(name: &str, reply: Reply) -> Result<Reply, Error> {
    match reply {
        Reply::LanguageSet { version } => {
            info!(language = name, version, "language set");
            Ok(reply)
        }
        Reply::LanguageRemoved | Reply::Rejected(Rejection::UnknownLanguage) => Ok(reply),
        other => Err(Error::of_reply(name, other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rejections_are_errors() {
        check_reply("a", Reply::LanguageSet { version: 3 }).unwrap();
        check_reply("a", Reply::Rejected(Rejection::UnknownNode)).unwrap_err();
    }
}
