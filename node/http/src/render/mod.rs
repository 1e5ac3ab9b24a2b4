//! Parts of responses that several calls share.

pub(crate) mod delivery;
pub(crate) mod etag;
pub mod job;
pub mod json;
pub mod language;
pub(crate) mod resubmission;
pub(crate) mod results;
pub(crate) mod token;
pub mod values;
