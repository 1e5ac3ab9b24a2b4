pub(super) mod languages;
pub(super) mod nodes;
mod time;
