//! The suite `sandbox`: escapes, limits, languages, judging, sessions and images.

mod attacks;
mod calls;
mod capabilities;
mod chaos;
pub(crate) mod class;
mod docker;
mod engine_faults;
mod environments;
mod languages;
mod missing_images;
mod native;
mod network;
mod other_engines;
mod port_forward;
mod problem_packages;
mod resource_faults;
pub(crate) mod sessions;
mod sick_nodes;
