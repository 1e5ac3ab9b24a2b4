pub(super) mod begin;
pub(super) mod released;
