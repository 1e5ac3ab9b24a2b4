//! Feature versions. [`begin`] activates them, and [`released`] has the rules of old ones, which the
//! replay of an old log needs.

pub(super) mod begin;
pub(super) mod released;
