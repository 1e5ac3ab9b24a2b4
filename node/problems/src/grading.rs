//! Settings of a group in the older form of scores. [`grader`](crate::grader) applies them.

use anyhow::bail;

use crate::yaml::Keys;

/// Keys by which the settings of a group show the older form.
pub const KEYS: [&str; 6] = [
    "accept_score",
    "grader_flags",
    "grading",
    "on_reject",
    "range",
    "reject_score",
];

const LEAST_SCORE: f64 = -1e9;

/// Judge whose reading of `testdata.yaml` applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scoring {
    /// Each case is worth `accept_score`, and groups inherit their settings.
    Kattis,
    /// A whole group is worth `accept_score`. Groups inherit nothing, and samples do not count.
    Domjudge,
}

/// Settings of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Grading {
    /// The package's own grader applies.
    pub is_custom: bool,
    /// Arguments of the grader.
    pub args: Vec<String>,
    pub reject_score: f64,
    pub min_score: Option<f64>,
    pub flags: Flags,
    pub accept_score: Option<f64>,
    pub max_score: Option<f64>,
    pub continues: bool,
}

/// Arguments of the default grader.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Flags {
    pub mode: Mode,
    pub passes: Passes,
    pub ignores_sample: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Mode {
    #[default]
    Sum,
    Min,
    Max,
    Mean,
}

/// Cases that a submission must pass for a group to be accepted, from the most to the fewest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Passes {
    #[default]
    Fully,
    Partly,
    Always,
}

impl Grading {
    /// Returns whether these settings alone rule out the points and conditions of test groups.
    pub fn needs_program(&self, scoring: bool) -> bool {
        self.is_custom
            || if scoring {
                self.reject_score != 0.0 || self.is_negative()
            } else {
                self.flags.ignores_sample || self.flags.passes != Passes::Fully
            }
    }

    pub fn is_negative(&self) -> bool {
        [Some(self.reject_score), self.accept_score, self.max_score]
            .iter()
            .flatten()
            .any(|score| *score < 0.0)
    }

    /// Takes the settings that replace inherited ones.
    pub fn take(&mut self, keys: &mut Keys, warnings: &mut Vec<String>) -> anyhow::Result<()> {
        if let Some(reaction) = keys.text("on_reject")? {
            self.continues = match reaction.as_str() {
                "break" | "first_error" => false,
                "continue" | "worst_error" | "grade" => true,
                _ => bail!(keys.error(format!(
                    "on_reject must be break or continue, not {reaction}"
                ))),
            };
        }
        if let Some(grading) = keys.text("grading")? {
            self.is_custom = match grading.as_str() {
                "default" => false,
                "custom" => true,
                _ => bail!(keys.error(format!("grading must be default or custom, not {grading}"))),
            };
        }
        if let Some(words) = keys.words("grader_flags")? {
            let mut flags = Flags::default();
            let mut warn =
                |text: &str| warnings.push(keys.error(format!("grader_flags: {text}")).to_string());
            for flag in &words {
                match flag.as_str() {
                    "sum" => flags.mode = Mode::Sum,
                    "avg" => flags.mode = Mode::Mean,
                    "min" => flags.mode = Mode::Min,
                    "max" => flags.mode = Mode::Max,
                    "ignore_sample" => flags.ignores_sample = true,
                    "always_accept" => flags.passes = Passes::Always,
                    "accept_if_any_accepted" => flags.passes = flags.passes.max(Passes::Partly),
                    "worst_error" | "no_errors" | "first_error" => {}
                    _ if self.is_custom => {}
                    _ => warn(&format!("{flag} is unknown")),
                }
            }
            (self.flags, self.args) = (flags, words);
        }
        self.accept_score = keys
            .number("accept_score", LEAST_SCORE)?
            .or(self.accept_score);
        self.reject_score = keys
            .number("reject_score", LEAST_SCORE)?
            .unwrap_or(self.reject_score);
        if let Some((least, most)) = keys.range("range")? {
            self.min_score = Some(least).filter(|least| least.is_finite());
            self.max_score = Some(most).filter(|most| most.is_finite());
        }
        Ok(())
    }
}
