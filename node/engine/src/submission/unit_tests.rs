//! Validation of unit tests.

use quorun_languages::{Family, frameworks};
use quorun_model::{Language, Limits, SourceFile, UnitTests};

use super::draft::{Data, DraftFile, DraftUnitTests};
use super::error::Invalid;
use super::judging::MAX_WEIGHT;
use super::rules::{Rules, word, words};
use super::source_files::data_files;
use super::yardstick::{declared_total, declared_yardstick};

/// Extensions of the files that get Unix line ends. Others are data, and stay as they are.
const CODE: [&str; 18] = [
    "c", "cc", "cjs", "cpp", "cxx", "go", "h", "hpp", "java", "js", "jsx", "mjs", "mod", "py",
    "rb", "rs", "sh", "ts",
];

fn is_code(file: &DraftFile, command: &[String]) -> bool {
    let end = file.name.rsplit(['.', '/']).next().unwrap_or_default();
    CODE.contains(&end)
        || end.eq_ignore_ascii_case("makefile")
        || command.contains(&file.name)
        || matches!(&file.data, Data::Text(text) if text.starts_with("#!"))
}

/// Returns a working directory without its optional `./` and `/`. It must have a test file.
fn start_directory(asked: &str, files: &[SourceFile]) -> Result<String, Invalid> {
    let directory = asked.trim_start_matches("./").trim_end_matches('/');
    let start = format!("{directory}/");
    if files.iter().any(|file| file.name.starts_with(&start)) {
        return Ok(directory.to_owned());
    }
    let example = files.first().map_or("", |file| &file.name);
    let detail = format!(
        "unit_tests.start_in names a directory without test files, whose paths are like {example}; \
         with --unit-tests, give the directory above it"
    );
    Err(Invalid::new("unit_tests.start_in", detail).with_value(asked))
}

impl Rules<'_> {
    pub(super) fn unit_tests(&self, asked: DraftUnitTests) -> Result<UnitTests, Invalid> {
        let DraftUnitTests {
            files,
            hidden_files,
            framework,
            command,
            report,
            weights,
            test_ms,
            subtests,
            success,
            submitted_files,
            yardstick,
            total_points,
            list_tests,
            start_in,
        } = asked;

        let read = |field, files: Vec<DraftFile>| {
            let converted = files
                .into_iter()
                .map(|file| match is_code(&file, &command) {
                    true => DraftFile {
                        data: file.data.with_unix_lines(),
                        ..file
                    },
                    false => file,
                });
            data_files(field, converted.collect())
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
            .map(|file| file.content.inline_size())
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
                success.is_some() && command.is_empty(),
                "unit_tests.success",
                "needs a command that prints it",
            ),
            (
                success.is_some() && report.is_some(),
                "unit_tests.success",
                "cannot be combined with a report",
            ),
            (
                success
                    .as_ref()
                    .is_some_and(|text| text.trim().is_empty() || text.contains(['\n', '\r'])),
                "unit_tests.success",
                "should be one line that is not empty; otherwise a submission could pass by exiting with 0",
            ),
            (
                weights.contains_key(""),
                "unit_tests.weights",
                "has an empty name",
            ),
            (
                test_ms == Some(0),
                "unit_tests.test_ms",
                "should be at least 1",
            ),
            (
                test_ms.is_some() && !command.is_empty(),
                "unit_tests.test_ms",
                "has no effect with a command",
            ),
            (
                subtests && !command.is_empty(),
                "unit_tests.subtests",
                "has no effect with a command",
            ),
            (
                !start_in.is_empty() && !command.is_empty(),
                "unit_tests.start_in",
                "has no effect with a command, which can `cd` itself",
            ),
        ] {
            if is_wrong {
                return Err(Invalid::new(field, format!("{field} {detail}")));
            }
        }

        let framework = framework.map(|name| name.to_ascii_lowercase());
        if let Some(name) = framework
            .as_deref()
            .filter(|name| !frameworks::names().contains(name))
        {
            return Err(Invalid::no_such(
                "unit_tests.framework",
                name,
                &format!("one of {}", frameworks::names().join(", ")),
            ));
        }

        words("unit_tests.command", &command)?;
        word("unit_tests.report", report.as_deref().unwrap_or_default())?;
        word("unit_tests.success", success.as_deref().unwrap_or_default())?;
        words("unit_tests.submitted_files", &submitted_files)?;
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

        let start_in = start_in
            .iter()
            .map(|directory| start_directory(directory, &files));
        let start_in = start_in.collect::<Result<_, _>>()?;

        let yardstick = yardstick
            .map(|list| declared_yardstick(list, &weights))
            .transpose()?;
        let total_points = total_points
            .map(|total| declared_total(total, yardstick.as_ref()))
            .transpose()?;
        Ok(UnitTests {
            files,
            hidden,
            framework,
            command,
            report,
            weights,
            test_ms,
            subtests,
            success,
            submitted_files,
            yardstick,
            total_points,
            list_tests,
            start_in,
            isolate_tests: None,
        })
    }

    /// Returns the limits of a job that sets none. Unit tests share theirs with each other and with their framework.
    pub(super) fn default_limits(&self, language: &Language, has_unit_tests: bool) -> Limits {
        let (mut own, most) = (language.limits, &self.ceilings.limits);
        if has_unit_tests {
            own.cpu_ms = own.cpu_ms.max(20_000).min(most.cpu_ms);
            own.wall_ms = own.wall_ms.max(60_000).min(most.wall_ms);
            // The compiler needs it for the single header of Catch2.
            if Family::of(language) == Some(Family::Cpp) {
                own.memory_kb = own.memory_kb.max(1 << 20).min(most.memory_kb);
            }
        }
        own
    }
}
