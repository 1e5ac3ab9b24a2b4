//! Callbacks: HTTP requests that report the end of a job, and the log of their delivery.
//!
//! A delivery is a record of the ledger that exists from the submission on. The command that
//! finishes the job makes the delivery due. The leader sends it, and reports the result of each
//! attempt with a command. So every node has the same log, and a new leader continues where the
//! last one stopped.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// Maximum number of attempts that are made automatically.
pub const MAX_ATTEMPTS: usize = 8;
/// Number of attempts after which a callback can no longer be sent on demand. Limits the size of
/// the delivery's log.
pub const MAX_ON_DEMAND: usize = 64;
/// Maximum length of an attempt's error message, in characters.
const MAX_ERROR: usize = 200;

/// Text that must not appear in logs. Its `Debug` output hides the content.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Wraps a text.
    #[must_use]
    pub const fn new(text: String) -> Self {
        Self(text)
    }

    /// Returns the text.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// Request that a callback makes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallbackFormat {
    /// POST with the job as the API shows it.
    #[default]
    Quorun,
    /// PUT with the submission as Judge0 sends it.
    Judge0,
}

impl CallbackFormat {
    fn is_own(&self) -> bool {
        *self == Self::Quorun
    }
}

/// Receiver of a callback.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Callback {
    /// URL of the receiver. The node that accepts the job validates it.
    pub url: String,
    /// Additional request headers. Their values can be credentials.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, Secret>,
    /// Secret that signs the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<Secret>,
    /// Request that is made.
    #[serde(default, skip_serializing_if = "CallbackFormat::is_own")]
    pub format: CallbackFormat,
}

impl Callback {
    /// Returns the size of the payload in bytes, without its encoding.
    #[must_use]
    pub fn payload_size(&self) -> u64 {
        let headers = self.headers.iter();
        let headers: usize = headers
            .map(|(name, value)| name.len() + value.0.len())
            .sum();
        let secret = self.secret.as_ref().map_or(0, |secret| secret.0.len());
        (self.url.len() + headers + secret) as u64
    }
}

/// State of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryState {
    /// The job has not finished.
    Waiting,
    /// The callback is scheduled to be sent, for the first time or again.
    Pending,
    /// The receiver has accepted the callback.
    Delivered,
    /// The maximum number of attempts was made, or the callback cannot be sent.
    Failed,
}

impl DeliveryState {
    /// Returns the name used in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Pending => "pending",
            Self::Delivered => "delivered",
            Self::Failed => "failed",
        }
    }
}

/// Log entry of an attempt to deliver a callback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryAttempt {
    /// Time at which the attempt ended, in Unix milliseconds on the sender's clock.
    pub at_ms: u64,
    /// HTTP status of the response, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// Error, if there was no response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl DeliveryAttempt {
    /// Returns whether the receiver has accepted the callback, that is, answered with a 2xx status.
    #[must_use]
    pub fn delivered(&self) -> bool {
        self.status
            .is_some_and(|status| (200..300).contains(&status))
    }

    /// Returns the attempt with its error cut to the length that is stored.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        if let Some(error) = &mut self.error
            && let Some((end, _)) = error.char_indices().nth(MAX_ERROR)
        {
            error.truncate(end);
        }
        self
    }
}

/// State and log of a callback's delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// URL of the receiver.
    pub url: String,
    /// State of the delivery.
    pub state: DeliveryState,
    /// Time at which the callback is to be sent next, in [steady time](crate::time). `None` unless it is
    /// pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_ms: Option<u64>,
    /// Attempts made so far.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attempts: Vec<DeliveryAttempt>,
}

impl Delivery {
    /// Returns the host of the receiver, with the port if the URL has one. The sender uses it to
    /// keep a slow host from delaying callbacks to other hosts.
    #[must_use]
    pub fn host(&self) -> &str {
        let rest = self.url.split_once("://").map_or("", |(_, rest)| rest);
        rest.split(['/', '?', '#']).next().unwrap_or_default()
    }
}
