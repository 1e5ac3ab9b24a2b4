//! Settings of a problem: `problem.yaml`.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};

use crate::files::{Files, MAX_TEXT};
use crate::grading::Grading;
use crate::timing::Timing;
use crate::yaml::Keys;

/// Settings of a problem.
#[derive(Clone, Debug, PartialEq)]
pub struct ProblemSettings {
    /// Whether the package has the older form, `legacy` or `legacy-icpc`.
    pub is_legacy: bool,
    /// Title of the problem, in English if it has several.
    pub title: Option<String>,
    /// Identifier that stays when the name changes.
    pub uuid: Option<String>,
    /// Submissions get a score.
    pub scoring: bool,
    /// Lower scores are better.
    pub minimizes: bool,
    /// The validator gives the score of every accepted case.
    pub validator_scores: bool,
    /// Settings of all groups, which the oldest packages have in this file.
    pub(crate) grading: Grading,
    /// The validator talks to the submission.
    pub interactive: bool,
    /// Maximum number of passes of a problem with several.
    pub passes: Option<u32>,
    /// File in which submissions find their input, unless they read stdin.
    pub input_file: Option<String>,
    /// File to which submissions write their output, unless they print it.
    pub output_file: Option<String>,
    /// Submissions are answers instead of programs.
    pub submit_answer: bool,
    /// Whether the package says that it has a validator of its own. The newer form does not say it.
    pub custom_validator: Option<bool>,
    /// Arguments of all validators; those of the test cases follow them.
    pub validator_args: Vec<String>,
    /// Codes of the permitted languages; all languages if it is empty.
    pub languages: Vec<String>,
    /// Limits of submissions, compilers and validators.
    pub limits: Limits,
    /// Time limit, or how to work it out.
    pub timing: Timing,
    /// Values that stand for `{{name}}` in programs and settings of test groups.
    pub constants: BTreeMap<String, String>,
}

/// Limits that a package sets. Those of the judge apply where it sets none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Limits {
    /// Memory of a submission.
    pub memory_mb: Option<u64>,
    /// Output of a submission.
    pub output_mb: Option<u64>,
    /// Size of a submission.
    pub code_kb: Option<u64>,
    /// Time of a validator.
    pub validation_s: Option<f64>,
    /// Memory of a validator.
    pub validation_mb: Option<u64>,
}

/// Keys of `problem.yaml` that say nothing about judging.
const DESCRIPTION: [&str; 17] = [
    "allow_file_writing",
    "author",
    "credits",
    "embargo_until",
    "keywords",
    "libraries",
    "license",
    "plainname",
    "rights_owner",
    "short_name",
    "shortname",
    "show_test_data_groups",
    "source",
    "source_url",
    "statement",
    "tests_count",
    "version",
];

impl ProblemSettings {
    /// Returns the defaults of a format.
    pub(crate) fn new(is_legacy: bool) -> Self {
        Self {
            is_legacy,
            title: None,
            uuid: None,
            scoring: false,
            minimizes: false,
            validator_scores: false,
            grading: Grading::default(),
            interactive: false,
            passes: None,
            input_file: None,
            output_file: None,
            submit_answer: false,
            custom_validator: None,
            validator_args: Vec::new(),
            languages: Vec::new(),
            limits: Limits::default(),
            timing: Timing::new(is_legacy),
            constants: BTreeMap::new(),
        }
    }

    /// Reads the settings of a package.
    ///
    /// # Errors
    /// Returns an error that names the file and the key that are wrong.
    pub fn read(files: &Files, warnings: &mut Vec<String>) -> anyhow::Result<Self> {
        let path = files
            .top("problem.yaml")
            .or_else(|| files.top("problem.yml"));
        let mut keys = match &path {
            Some(path) => files.budget.parse(path, &files.text(path)?)?,
            None => Keys::parse("problem.yaml", "")?,
        };
        let version = keys.text("problem_format_version")?;
        let is_legacy = match version.as_deref() {
            None | Some("legacy" | "legacy-icpc") => true,
            Some("2025-09" | "2025-09-draft" | "2023-07" | "2023-07-draft" | "draft") => false,
            Some(other) => bail!(keys.error(format!(
                "problem_format_version {other} is unknown; known are 2025-09, legacy and legacy-icpc"
            ))),
        };
        let mut settings = Self {
            title: title(&mut keys)?,
            uuid: keys.text("uuid")?,
            validator_args: [
                keys.flags("validator_flags")?,
                keys.flags("output_validator_flags")?,
            ]
            .into_iter()
            .flatten()
            .flatten()
            .collect(),
            languages: keys.words("languages")?.unwrap_or_default(),
            constants: constants(&mut keys)?,
            ..Self::new(is_legacy)
        };
        settings.languages.retain(|language| language != "all");
        let mut limits = keys.keys("limits")?;
        let passes = limits.number("validation_passes", 1.0)?;
        settings.read_type(&mut keys, passes)?;
        let mut grading = keys.keys(if keys.has("grading") {
            "grading"
        } else {
            "scoring"
        })?;
        settings.minimizes = match grading.text("objective")?.as_deref() {
            None | Some("max") => false,
            Some("min") => settings.scoring,
            Some(other) => {
                bail!(grading.error(format!("objective must be min or max, not {other}")))
            }
        };
        settings.grading.take(&mut grading, warnings)?;
        grading.skip(&DESCRIPTION);
        grading.finish(warnings);
        settings.limits = Limits::take(&mut limits, warnings)?;
        settings.timing.take(&mut limits, warnings)?;
        limits.finish(warnings);
        keys.skip(&DESCRIPTION);
        keys.finish(warnings);
        Ok(settings)
    }

    fn read_type(&mut self, keys: &mut Keys, passes: Option<f64>) -> anyhow::Result<()> {
        let mut has_passes = false;
        for key in ["type", "validation"] {
            for word in keys.words(key)?.unwrap_or_default() {
                match (
                    key,
                    word.trim_end_matches(',')
                        .to_lowercase()
                        .replace('_', "-")
                        .as_str(),
                ) {
                    ("type", "pass-fail") => {}
                    ("type", "scoring") => self.scoring = true,
                    ("validation", "score") => (self.scoring, self.validator_scores) = (true, true),
                    ("type", "submit-answer") => self.submit_answer = true,
                    (_, "interactive") => self.interactive = true,
                    (_, "multi-pass" | "multipass") => has_passes = true,
                    ("validation", "default") => self.custom_validator = Some(false),
                    ("validation", "custom") => self.custom_validator = Some(true),
                    _ => bail!(keys.error(format!("{key} {word} is unknown"))),
                }
            }
        }
        let program = self.interactive || has_passes;
        ensure!(
            !(self.submit_answer && program),
            keys.error("type submit-answer cannot be combined with interactive or multi-pass")
        );
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "saturates"
        )]
        let passes = passes.map_or(2, |passes| passes as u32);
        self.passes = has_passes.then_some(passes);
        Ok(())
    }

    /// Replaces `{{name}}` by the constant with this name in the text of a file. Unknown names stay.
    pub(crate) fn expand(&self, files: &Files, path: &str, text: String) -> anyhow::Result<String> {
        if self.constants.is_empty() || !text.contains("{{") {
            return Ok(text);
        }
        let mut expanded = String::with_capacity(text.len());
        let mut rest = text.as_str();
        while let Some(start) = rest.find("{{") {
            let (before, inside) = rest.split_at(start);
            expanded += before;
            // A name has no braces, so that no part of the text is searched again and again.
            let name = inside[2..].split(['{', '}']).next();
            let name = name.filter(|name| inside[2 + name.len()..].starts_with("}}"));
            let known = name.and_then(|name| Some((name, self.constants.get(name)?)));
            let used = if let Some((name, value)) = known {
                ensure!(
                    (expanded.len() + value.len()) as u64 <= MAX_TEXT,
                    "{path} is larger than {} MiB with its constants",
                    MAX_TEXT >> 20
                );
                files.budget.spend(path, value.len())?;
                expanded += value;
                name.len() + 4
            } else {
                expanded.push('{');
                1
            };
            rest = &inside[used..];
        }
        Ok(expanded + rest)
    }
}

/// Takes the title: a text, or one for each language.
fn title(keys: &mut Keys) -> anyhow::Result<Option<String>> {
    if !keys.is_mapping("name") {
        return keys.text("name");
    }
    let mut names = keys.keys("name")?;
    let first = names.names().into_iter().next();
    let english = names.text("en")?;
    let Some(first) = first.filter(|_| english.is_none()) else {
        return Ok(english);
    };
    names.text(&first)
}

fn constants(keys: &mut Keys) -> anyhow::Result<BTreeMap<String, String>> {
    let mut own = keys.keys("constants")?;
    let mut constants = BTreeMap::new();
    for name in own.names() {
        if !own.is_mapping(&name) {
            constants.extend(own.text(&name)?.map(|value| (name, value)));
            continue;
        }
        let mut variants = own.keys(&name)?;
        for variant in variants.names() {
            let Some(value) = variants.text(&variant)? else {
                continue;
            };
            if variant == "value" {
                constants.insert(name.clone(), value.clone());
            }
            constants.insert(format!("{name}.{variant}"), value);
        }
    }
    let short = constants.clone();
    let plain = short.into_iter().filter(|(name, _)| !name.contains('.'));
    constants.extend(plain.map(|(name, value)| (format!("{name}.value"), value)));
    Ok(constants)
}

impl Limits {
    fn take(keys: &mut Keys, warnings: &mut Vec<String>) -> anyhow::Result<Self> {
        for name in [
            "compilation_time",
            "compilation_memory",
            "validation_output",
        ] {
            if keys.number(name, 0.0)?.is_some() {
                let unused =
                    keys.error(format!("{name} is not used: the language's limit applies"));
                warnings.push(unused.to_string());
            }
        }
        let mut size = |name| -> anyhow::Result<Option<u64>> {
            let number = keys.number(name, 1.0)?;
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "saturates"
            )]
            Ok(number.map(|number| number.ceil() as u64))
        };
        Ok(Self {
            memory_mb: size("memory")?,
            output_mb: size("output")?,
            code_kb: size("code")?,
            validation_mb: size("validation_memory")?,
            validation_s: keys.number("validation_time", 0.001)?,
        })
    }
}
