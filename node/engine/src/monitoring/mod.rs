//! Figures of a node for its operators: the [`Exporter`] of its metrics, the usage of its
//! `process`, the recent `history` of the cluster, the expiry of its `certificates`, and the `scrub`
//! of its disk.

mod certificates;
mod exporter;
pub mod history;
pub mod process;
mod scrape;
mod scrub;

pub use certificates::Certificates;
pub use exporter::Exporter;
pub use scrub::Scrub;
