//! What a node shows to those who watch it.

mod exporter;
mod scrape;

pub use exporter::Exporter;
