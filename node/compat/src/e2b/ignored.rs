//! Fields of requests that have no effect here. They are named in a warning, unless they ask
//! for protection or for a retention. Those are refused.

use std::collections::BTreeMap;

use http::HeaderMap;
use quorun_http::error::{ApiError, quoted};
use serde::Deserialize;
use serde_json::Value;

/// Fields that need no warning, whatever their value.
const HARMLESS: [&str; 6] = [
    // The cluster's tokens guard every sandbox, and decide its owner.
    "secure",
    "teamID",
    // A pause always fails if the container does not answer.
    "requireHealthyGuest",
    // Clients apply these options of a step themselves.
    "forceUpload",
    "gzip",
    "resolveSymlinks",
];
/// Switches with the value that describes what Quorun does anyway.
const AS_HERE: [(&str, bool); 1] = [("exposeLocalhostPorts", true)];
/// Fields that protect a sandbox or its files, and that only some requests honour.
const GUARDS: [&str; 3] = ["allow_internet_access", "network", "pausedRetentionSeconds"];
/// Number of fields that a warning names.
const NAMED: usize = 16;

/// Fields of a request that its type lacks.
#[derive(Default, Deserialize)]
pub struct Ignored(BTreeMap<String, Value>);

impl Ignored {
    /// Adds those of a part of the request.
    pub fn append(&mut self, part: &mut Self) {
        self.0.append(&mut part.0);
    }

    /// Adds a field that this request cannot honour.
    pub fn add(&mut self, name: &str) {
        self.0.insert(name.to_owned(), true.into());
    }

    /// Adds the idempotency key, if the request has one.
    pub fn add_key(&mut self, headers: &HeaderMap) {
        if headers.contains_key("idempotency-key") {
            self.add("Idempotency-Key");
        }
    }

    /// Returns the names of those that ask for something.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let asking = self.0.iter().filter(|(name, value)| {
            let is_as_here = value
                .as_bool()
                .is_some_and(|value| AS_HERE.contains(&(name.as_str(), value)));
            !is_empty(value) && !is_as_here && !HARMLESS.contains(&name.as_str())
        });
        asking.map(|(name, _)| name.as_str())
    }

    /// Returns a sentence about those that ask for something. It omits the values, which can be secrets.
    ///
    /// # Errors
    /// Returns an error if one of them would protect the sandbox or its files.
    pub fn warning(&self, call: &str) -> Result<Option<String>, ApiError> {
        if let Some(guard) = self.names().find(|name| GUARDS.contains(name)) {
            let text =
                format!("{guard} is not supported in {call}; set it when you create the sandbox");
            return Err(ApiError::invalid(guard, text));
        }

        let mut asking = self.names();
        let mut names = Vec::from_iter(asking.by_ref().take(NAMED).map(quoted));
        if names.is_empty() {
            return Ok(None);
        }
        if let more @ 1.. = asking.count() {
            names.push(format!("and {more} more"));
        }
        Ok(Some(format!(
            "these fields of {call} have no effect: {}",
            names.join(", ")
        )))
    }
}

/// Returns whether a field is as good as absent.
pub fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        _ => false,
    }
}
