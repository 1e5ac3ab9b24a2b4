pub(super) mod accept;
pub(super) mod assign;
pub(super) mod attempts;
pub(super) mod callback;
pub(super) mod cancel;
pub(super) mod complete;
pub(super) mod storage_wait;
pub(super) mod transitions;
