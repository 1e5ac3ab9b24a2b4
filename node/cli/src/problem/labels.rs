//! Labels of a problem that a command stores.

use quorun_api::problems::Problem;
use serde_json::{Value, json};

#[derive(Debug, clap::Args)]
pub struct LabelArgs {
    /// Label of the problem, such as easy or published; repeatable [default: its current labels]
    #[arg(long, value_name = "LABEL")]
    label: Vec<String>,
    /// Remove all labels of the problem
    #[arg(long, conflicts_with = "label")]
    no_labels: bool,
}

impl LabelArgs {
    /// Sets the labels of a request. A lost label can withdraw a problem, so none goes in silence.
    pub fn apply(&self, request: &mut Value, replaced: Option<&Problem>) {
        let current = replaced.map_or(&[][..], |problem| &problem.labels);
        if self.no_labels || !self.label.is_empty() {
            request["labels"] = json!(self.label);
        }

        if let Some(labels) = request["labels"].as_array() {
            for label in current.iter().map(|label| json!(label)) {
                if !labels.contains(&label) {
                    eprintln!("warning: the problem loses the label {label}");
                }
            }
        } else if !current.is_empty() {
            request["labels"] = json!(current);
        }
    }
}
