//! Changes to languages while the cluster runs.
//!
//! These commands affect neither nodes nor jobs. A job carries the definition of its language, and
//! nodes announce by name and version which definitions they can run.

use quorun_model::language::{Definition, Language, LanguageEntry};

use crate::command::{Rejection, Reply};
use crate::event::Event;
use crate::keys;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Maximum number of language entries. It is part of the rules, so it must be the same on all
/// nodes.
pub const MAX_ENTRIES: usize = 256;

/// Requested content of an entry.
enum Requested {
    /// A new definition.
    New(Box<Definition>),
    /// The existing definition, if there is one.
    Unchanged,
}

pub(crate) fn set<S: Store>(
    tx: &mut Transaction<S>,
    image: String,
    language: Language,
    disabled: bool,
    expected: Option<u64>,
) -> Result<Reply, StoreError> {
    let name = language.name.clone();
    for (other, entry) in tx.view().languages()? {
        let Some(definition) = entry.definition.filter(|_| other != name) else {
            continue;
        };
        let mut words = std::iter::once(&language.name).chain(&language.aliases);
        if let Some(word) = words.find(|word| definition.language.is_called(word)) {
            return Ok(Reply::Rejected(Rejection::NameTaken {
                word: word.clone(),
                language: other,
            }));
        }
    }
    let definition = Definition {
        version: 0,
        image,
        language,
    };
    change(
        tx,
        &name,
        Requested::New(Box::new(definition)),
        disabled,
        expected,
    )
}

pub(crate) fn disable<S: Store>(
    tx: &mut Transaction<S>,
    name: &str,
    disabled: bool,
    expected: Option<u64>,
) -> Result<Reply, StoreError> {
    change(tx, name, Requested::Unchanged, disabled, expected)
}

fn change<S: Store>(
    tx: &mut Transaction<S>,
    name: &str,
    requested: Requested,
    disabled: bool,
    expected: Option<u64>,
) -> Result<Reply, StoreError> {
    let old = tx.view().language(name)?;
    let was = old.as_ref().and_then(|entry| entry.definition.as_ref());
    let mut definition = match requested {
        Requested::Unchanged => was.cloned(),
        Requested::New(new) => {
            // Keep an identical definition with its version. Otherwise nodes and jobs would treat
            // it as a different one.
            let same = was.filter(|was| was.language == new.language && was.image == new.image);
            Some(same.cloned().unwrap_or(*new))
        }
    };
    let stays = match &old {
        Some(old) => old.disabled == disabled && old.definition == definition,
        None => definition.is_none() && !disabled,
    };
    let version = old.as_ref().map_or(0, |entry| entry.version);
    if stays {
        // Succeeds even if another version was expected: a command that was proposed twice finds
        // its own change.
        return Ok(Reply::LanguageSet { version });
    }
    if let Some(rejection) = unexpected(version, expected) {
        return Ok(Reply::Rejected(rejection));
    }
    if definition.is_none() && !disabled {
        // The entry no longer differs from the nodes' language files.
        return forget(tx, name);
    }
    if old.is_none() && tx.view().languages()?.len() >= MAX_ENTRIES {
        let limit = MAX_ENTRIES as u64;
        return Ok(Reply::Rejected(Rejection::TooManyLanguages { limit }));
    }
    let version = tx.view().language_changes()? + 1;
    tx.put(keys::LANGUAGE_CHANGES.to_vec(), &version)?;
    if let Some(definition) = definition.as_mut().filter(|new| new.version == 0) {
        definition.version = version;
    }
    let entry = LanguageEntry {
        version,
        changed_ms: tx.counters.time_ms,
        disabled,
        definition,
    };
    tx.put(keys::language(name), &entry)?;
    tx.events.push(Event::LanguagesChanged);
    Ok(Reply::LanguageSet { version })
}

pub(crate) fn remove<S: Store>(
    tx: &mut Transaction<S>,
    name: &str,
    expected: Option<u64>,
) -> Result<Reply, StoreError> {
    let Some(old) = tx.view().language(name)? else {
        return Ok(Reply::Rejected(Rejection::UnknownLanguage));
    };
    if let Some(rejection) = unexpected(old.version, expected) {
        return Ok(Reply::Rejected(rejection));
    }
    forget(tx, name)
}

fn forget<S: Store>(tx: &mut Transaction<S>, name: &str) -> Result<Reply, StoreError> {
    tx.remove(keys::language(name))?;
    tx.events.push(Event::LanguagesChanged);
    Ok(Reply::LanguageRemoved)
}

/// Returns the rejection if the entry does not have the expected version. Version 0 stands for no
/// entry.
fn unexpected(version: u64, expected: Option<u64>) -> Option<Rejection> {
    expected
        .filter(|expected| *expected != version)
        .map(|_| Rejection::LanguageChanged { version })
}
