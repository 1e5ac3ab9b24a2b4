//! Parts of responses that several calls share.

pub(crate) mod delivery;
pub(crate) mod etag;
pub mod job;
pub mod json;
pub mod language;
pub(crate) mod notices;
pub(crate) mod resubmission;
pub(crate) mod results;
pub(crate) mod token;
pub mod values;
pub(crate) mod yardstick;

use http::{HeaderName, header};

/// Headers of a response that is a table for a spreadsheet.
pub(crate) const CSV_HEADERS: [(HeaderName, &str); 2] = [
    (header::CONTENT_TYPE, "text/csv; charset=utf-8"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
];
