//! Rules that submissions are validated against, and helpers of the validation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use quorun_engine::language_registry::{RegisteredLanguage, Snapshot};
use quorun_engine::limits::Ceilings;
use quorun_engine::network;
use quorun_ledger::{Language, Manifest};

use crate::error::{ApiError, ErrorType, quoted};
use crate::request::suggestions;

/// Maximum length of an argument or an environment variable, in bytes.
pub const MAX_WORD: usize = 4096;

/// Maximum length of a test case's name, in bytes.
pub const MAX_NAME: usize = 128;

/// Problems by name, each with its current manifest.
pub type NamedProblems = BTreeMap<String, (quorun_ledger::Problem, Arc<Manifest>)>;

/// Names of the settings that limit the size of a program and of its stdin.
pub const SOURCE_SETTING: &str = "--max-source-kb";
pub const STDIN_SETTING: &str = "--max-stdin-kb";
/// Names of the settings that limit the size of a whole submission.
pub const JSON_SETTINGS: &str = "--max-source-kb, --max-stdin-kb and --max-tests-kb";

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
    pub fn language(&self, name: &str) -> Result<&Language, ApiError> {
        self.known(name).map(|known| &known.language)
    }

    /// Returns the language with this name or alias, together with its origin.
    pub fn known(&self, name: &str) -> Result<&RegisteredLanguage, ApiError> {
        self.languages.find(name).ok_or_else(|| {
            let known = self.languages.all().filter(|known| !known.disabled);
            let known: Vec<&str> = known.map(|k| k.language.name.as_str()).collect();
            let all = known.join(", ");
            let image = self.languages.extra_image(name);
            let meant = match (image, suggestions::nearest(name, known.iter().copied())) {
                (Some(image), _) => format!("no node has its image, {image}; it has {all}"),
                (None, Some(meant)) => format!("did you mean {meant}? It has {all}"),
                (None, None) => format!("it has {all}"),
            };
            ApiError::new(
                ErrorType::UnknownLanguage,
                format!(
                    "{} is not a language of this cluster; {meant}",
                    quoted(name)
                ),
            )
            .with("field", "language")
            .with("value", name)
            .with("languages", known)
        })
    }
}

/// Error for a displayed text that is empty, too long, or has characters that cannot be displayed.
pub fn not_printable(field: &str, detail: String, text: &str, most: usize) -> ApiError {
    let limit = if text.is_empty() { 1 } else { most };
    ApiError::invalid(field, detail)
        .with("value", text)
        .with("limit", limit)
}

/// Returns the bytes of a field that is sent either as text or as base64 in `{field}_base64`.
pub fn text_or_base64(
    field: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Bytes>, ApiError> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(ApiError::invalid(
            field,
            format!("send {field} or {field}_base64, not both"),
        )),
        (Some(text), None) => Ok(Some(Bytes::from(text))),
        (None, Some(text)) => match BASE64.decode(text.as_bytes()) {
            Ok(decoded) => Ok(Some(Bytes::from(decoded))),
            Err(error) => Err(ApiError::invalid(
                &format!("{field}_base64"),
                format!("{field}_base64 is not base64: {error}"),
            )
            .with("value", text)),
        },
        (None, None) => Ok(None),
    }
}

/// Validates a string that becomes an argument or an environment variable.
pub fn word(field: &str, text: &str) -> Result<(), ApiError> {
    if text.len() > MAX_WORD {
        return Err(ApiError::too_long(field, text.len(), MAX_WORD, "bytes"));
    }
    if text.contains('\0') {
        return Err(ApiError::invalid(
            field,
            format!("{field} has a NUL byte, which no argument or variable can hold"),
        ));
    }
    Ok(())
}
