//! Validation of the requirements that a job has on the labels of its node.

use std::collections::BTreeSet;

use quorun_api::submission::RequirementsRequest;
use quorun_ledger::{Checker, Language, Requirement};

use super::rules::Rules;
use crate::error::{ApiError, quoted};

/// Parses requirements. Returns each once, in its usual form.
pub fn parse(requirements: &RequirementsRequest) -> Result<BTreeSet<String>, ApiError> {
    let own = requirements.0.iter().enumerate().map(|(n, text)| {
        let requirement: Result<Requirement, _> = text.parse();
        requirement.map(|r| r.to_string()).map_err(|error| {
            let detail = format!("{} is no requirement: {error}", quoted(text));
            ApiError::invalid(&format!("requires[{n}]"), detail).with("value", text.as_str())
        })
    });
    own.collect()
}

impl Rules<'_> {
    /// Returns the requirements of a job: its own, and those of its language and of its checker's.
    pub fn requirements(
        &self,
        own: &RequirementsRequest,
        language: &Language,
        checker: &Checker,
    ) -> Result<Vec<String>, ApiError> {
        let mut all = parse(own)?;
        all.extend(language.requires.iter().cloned());
        if let Some(program) = checker.program() {
            let language = self.language(&program.language)?;
            all.extend(language.requires.iter().cloned());
        }
        Ok(all.into_iter().collect())
    }
}
