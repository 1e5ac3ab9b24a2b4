pub(in crate::rules) mod direct;
pub(in crate::rules) mod placement;
pub(in crate::rules) mod preempt;
pub(in crate::rules) mod requirements;
pub(in crate::rules) mod turns;
