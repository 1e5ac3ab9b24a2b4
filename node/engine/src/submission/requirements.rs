//! Validation of the requirements that a job has on the labels of its node.

use std::collections::BTreeSet;

use quorun_model::{CheckerProgram, Language, Requirement};

use super::error::Invalid;
use super::rules::Rules;
use crate::wording::quoted;

/// Parses requirements. Returns each once, in its usual form.
pub fn parse(requirements: &[String]) -> Result<BTreeSet<String>, Invalid> {
    let own = requirements.iter().enumerate().map(|(n, text)| {
        let requirement: Result<Requirement, _> = text.parse();
        requirement.map(|r| r.to_string()).map_err(|error| {
            let detail = format!("{} is not a valid requirement: {error}", quoted(text));
            Invalid::new(&format!("requires[{n}]"), detail).with_value(text.as_str())
        })
    });
    own.collect()
}

impl Rules<'_> {
    /// Returns the requirements of a job: its own, and those of the languages of all its programs.
    pub(super) fn requirements(
        &self,
        own: &[String],
        language: &Language,
        judges: [Option<&CheckerProgram>; 2],
    ) -> Result<Vec<String>, Invalid> {
        let mut all = parse(own)?;
        all.extend(language.requires.iter().cloned());
        for program in judges.into_iter().flatten() {
            let language = self.language(&program.language)?;
            all.extend(language.requires.iter().cloned());
        }
        Ok(all.into_iter().collect())
    }
}
