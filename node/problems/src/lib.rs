//! Reader of problem packages in the formats of Kattis and DOMjudge: `2025-09`, `legacy` and
//! `legacy-icpc`.
//!
//! - [`Files`]: the files of a package, in a folder or a ZIP archive
//! - [`ProblemSettings`], [`Timing`]: `problem.yaml`, and the time limit
//! - [`Group`], [`Test`]: test data
//! - [`PackageProgram`], [`Solution`]: validators, and reference solutions with the verdicts they stand for
//!
//! Packages come from many hands. What the reader does not use is ignored; a key or file that it
//! does not know is a warning; what would make the judge wrong is an error that names the file.

mod budget;
mod data;
mod files;
mod glob;
mod lines;
mod programs;
#[cfg(test)]
mod properties;
mod settings;
mod solutions;
mod timing;
mod yaml;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::ensure;

pub use data::{Aggregation, Group, Test};
pub use files::{Files, PackageFile};
pub use programs::PackageProgram;
pub use settings::{Limits, ProblemSettings};
pub use solutions::{Outcome, Rule, Solution, TestOutcome};
pub use timing::Timing;

/// A problem package.
pub struct Package {
    /// Files of the package.
    pub files: Files,
    /// Settings of the problem.
    pub settings: ProblemSettings,
    /// The groups `sample`, if there is one, and `secret`.
    pub groups: Vec<Group>,
    /// Validators, which must all accept an output. Without one, words are compared.
    pub validators: Vec<PackageProgram>,
    /// Files that are added to submissions, by language. `default` has those for the others.
    pub included: BTreeMap<String, BTreeMap<String, PackageFile>>,
    /// Reference solutions.
    pub solutions: Vec<Solution>,
    /// Parts of the package that are not used, although they look as if they should be.
    pub warnings: Vec<String>,
}

impl Package {
    /// Reads a package from a folder or a ZIP archive. The content of tests stays there.
    ///
    /// # Errors
    /// Returns an error that names the file if the package is not valid, or asks for something that
    /// is not supported.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let mut files = Files::open(path)?;
        let mut warnings = std::mem::take(&mut files.warnings);
        let settings = ProblemSettings::read(&files, &mut warnings)?;
        let reader = data::Reader {
            files: &files,
            settings: &settings,
            warnings: &mut warnings,
        };
        let groups = reader.read()?;
        let mut validators = programs::validators(&files, settings.is_legacy, &mut warnings)?;
        if settings.custom_validator == Some(false) && !validators.is_empty() {
            warnings.push(
                "the validators are not used: problem.yaml has validation: default".to_owned(),
            );
            validators.clear();
        }
        let missing = settings.custom_validator == Some(true)
            || settings.interactive
            || settings.passes.is_some();
        ensure!(
            !missing || !validators.is_empty(),
            "the problem needs a validator of its own: output_validator has none"
        );
        let mut solutions = solutions::solutions(&files, &settings, &mut warnings)?;
        let most = groups.iter().find(|group| group.name == "secret");
        if let Some(most) = most.and_then(|secret| secret.max_score) {
            let partial = |solution: &&mut Solution| {
                solution
                    .program
                    .path
                    .starts_with("submissions/partially_accepted/")
            };
            for solution in solutions.iter_mut().filter(partial) {
                let first = solution.rules.first_mut();
                first
                    .into_iter()
                    .for_each(|rule| rule.score = Some((0.0, most - 0.001)));
            }
        }
        Ok(Self {
            included: programs::included(&files),
            files,
            groups,
            settings,
            solutions,
            validators,
            warnings,
        })
    }

    /// Returns the source of a program or an included file, with the constants of the problem.
    /// Returns `None` if the file is not text, or too long for a text.
    ///
    /// # Errors
    /// Returns an error that names the file if it cannot be read, or exceeds a limit.
    pub fn source(&self, file: &PackageFile) -> anyhow::Result<Option<String>> {
        let text = self.files.text_or_reason(&file.path)?.ok();
        let expand = |text| self.settings.expand(&self.files, &file.path, text);
        text.map(expand).transpose()
    }
}
