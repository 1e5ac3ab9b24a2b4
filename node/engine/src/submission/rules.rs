//! Rules that submissions are validated against, and helpers of the validation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorun_ledger::Manifest;
use quorun_model::{Content, Language};

use super::error::Invalid;
use crate::languages::registry::{RegisteredLanguage, Snapshot};
use crate::limits::Ceilings;
use crate::network;

/// Maximum length of an argument or an environment variable, in bytes.
pub const MAX_WORD: usize = 4096;

/// Maximum length of a test case's name, in bytes.
pub const MAX_NAME: usize = 128;

/// Problems by name, each with its current manifest.
pub type NamedProblems = BTreeMap<String, (quorun_ledger::Problem, Arc<Manifest>)>;

/// Name of the setting that limits the size of a program.
pub const SOURCE_SETTING: &str = "--max-source-kb";

/// Configuration that submissions are validated against.
pub struct Rules<'a> {
    /// Languages of the cluster.
    pub languages: Arc<Snapshot>,
    /// Upper bounds of what a submission may request.
    pub ceilings: &'a Ceilings,
    /// Default retention time of a finished job.
    pub retention: Duration,
    /// Permits callbacks to private addresses.
    pub private_callbacks: bool,
    /// Hosts that jobs may reach.
    pub hosts: &'a network::Rules,
    /// Problems that the submissions name.
    pub problems: NamedProblems,
}

impl Rules<'_> {
    /// Returns the language with this name or alias.
    ///
    /// # Errors
    /// Returns an error if the cluster has no such language. It suggests a similar name.
    pub fn language(&self, name: &str) -> Result<&Language, Invalid> {
        self.known(name).map(|known| &known.language)
    }

    /// Returns the language with this name or alias, together with its origin.
    ///
    /// # Errors
    /// Returns an error if the cluster has no such language. It suggests a similar name.
    pub fn known(&self, name: &str) -> Result<&RegisteredLanguage, Invalid> {
        let known = self.languages.find(name);
        known.ok_or_else(|| Invalid::unknown_language(&self.languages, name))
    }

    /// Returns an error if the standard input of a job or a test case is too large for the ledger.
    pub(super) fn check_stdin_size(&self, field: &str, stdin: &Content) -> Result<(), Invalid> {
        let size = stdin.inline_size();
        let limit = self.ceilings.stdin_bytes;
        if size <= limit {
            return Ok(());
        }
        let error = Invalid::too_large(field, limit as u64);
        Err(error.with_value(size).set_by("--max-stdin-kb"))
    }
}

/// Error for a displayed text that is empty, too long, or has characters that cannot be displayed.
pub fn not_printable(field: &str, detail: String, text: &str, most: usize) -> Invalid {
    let limit = if text.is_empty() { 1 } else { most };
    Invalid::new(field, detail)
        .with_value(text)
        .with_limit(limit)
}

/// Validates strings that become the arguments of a program.
pub fn words(field: &str, words: &[String]) -> Result<(), Invalid> {
    let mut words = words.iter().enumerate();
    words.try_for_each(|(n, text)| word(&format!("{field}[{n}]"), text))
}

/// Validates a string that becomes an argument or the name of an environment variable.
pub fn word(field: &str, text: &str) -> Result<(), Invalid> {
    string_of_exec(field, text, MAX_WORD)
}

/// Validates a string that a program gets at its start.
pub fn string_of_exec(field: &str, text: &str, max_bytes: usize) -> Result<(), Invalid> {
    if text.len() > max_bytes {
        return Err(Invalid::too_long(field, text.len(), max_bytes, "bytes"));
    }
    if text.contains('\0') {
        return Err(Invalid::new(
            field,
            format!("{field} has a NUL byte, which no argument or variable can hold"),
        ));
    }
    Ok(())
}
