//! Validation of unit tests.

use quorun_executor::framework_names;
use quorun_ledger::{Language, Limits, UnitTests};

use super::draft::{DraftFile, DraftUnitTests};
use super::error::Invalid;
use super::judging::MAX_WEIGHT;
use super::rules::{Rules, word, words};
use super::source_files::data_files;

impl Rules<'_> {
    pub(super) fn unit_tests(&self, asked: DraftUnitTests) -> Result<UnitTests, Invalid> {
        let DraftUnitTests {
            files,
            hidden_files,
            framework,
            command,
            report,
            weights,
        } = asked;
        let read = |field, files: Vec<DraftFile>| {
            data_files(
                field,
                files
                    .into_iter()
                    .map(|file| DraftFile::new(file.name, file.data.with_unix_lines()))
                    .collect(),
            )
        };
        let hidden = hidden_files.len();
        let files = [
            read("unit_tests.files", files)?,
            read("unit_tests.hidden_files", hidden_files)?,
        ]
        .concat();
        let limit = self.ceilings.tests_bytes;
        if files
            .iter()
            .map(|file| file.content.inline().len())
            .sum::<usize>()
            > limit
        {
            return Err(Invalid::too_large("unit_tests", limit as u64).set_by("--max-tests-kb"));
        }
        for (is_wrong, field, detail) in [
            (
                files.is_empty(),
                "unit_tests.files",
                "is empty; send at least one test file",
            ),
            (
                framework.is_some() && !command.is_empty(),
                "unit_tests.command",
                "cannot be combined with a framework",
            ),
            (
                report.is_some() && command.is_empty(),
                "unit_tests.report",
                "needs a command that writes it",
            ),
            (
                weights.contains_key(""),
                "unit_tests.weights",
                "has an empty name",
            ),
        ] {
            if is_wrong {
                return Err(Invalid::new(field, format!("{field} {detail}")));
            }
        }
        let framework = framework.map(|name| name.to_ascii_lowercase());
        if let Some(name) = framework
            .as_deref()
            .filter(|name| !framework_names().contains(name))
        {
            return Err(Invalid::no_such(
                "unit_tests.framework",
                name,
                &format!("one of {}", framework_names().join(", ")),
            ));
        }
        words("unit_tests.command", &command)?;
        word("unit_tests.report", report.as_deref().unwrap_or_default())?;
        for (name, weight) in &weights {
            word("unit_tests.weights", name)?;
            if *weight > MAX_WEIGHT {
                return Err(Invalid::over_limit(
                    "unit_tests.weights",
                    (*weight).into(),
                    MAX_WEIGHT.into(),
                ));
            }
        }
        Ok(UnitTests {
            files,
            hidden,
            framework,
            command,
            report,
            weights,
        })
    }

    /// Returns the limits of a job that sets none. Unit tests share theirs with each other and with their framework.
    pub(super) fn default_limits(&self, language: &Language, has_unit_tests: bool) -> Limits {
        let (mut own, most) = (language.limits, &self.ceilings.limits);
        if has_unit_tests {
            own.cpu_ms = own.cpu_ms.max(10_000).min(most.cpu_ms);
            own.wall_ms = own.wall_ms.max(30_000).min(most.wall_ms);
            // The compiler needs it for the single header of Catch2.
            if language.source.ends_with(".cpp") {
                own.memory_kb = own.memory_kb.max(1 << 20).min(most.memory_kb);
            }
        }
        own
    }
}
