pub(super) mod expire;
pub(super) mod holdings;
pub(super) mod purge;
