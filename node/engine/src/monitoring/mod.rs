//! Figures of a node for its operators: the [`Exporter`] of its metrics, the usage of its
//! `process`, and the recent `history` of the cluster.

mod exporter;
pub mod history;
pub mod process;
mod scrape;

pub use exporter::Exporter;
