//! State of the cluster itself: its [`nodes`], its [`languages`] and its [`time`].

pub(super) mod languages;
pub(super) mod nodes;
mod time;
