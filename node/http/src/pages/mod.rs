//! Pages for people: the entry page, the console and the descriptions of errors.

pub(crate) mod address;
pub(crate) mod console;
pub(crate) mod errors;
pub(crate) mod index;
