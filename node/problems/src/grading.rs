//! Settings of a group in the older form of scores. [`grader`](crate::grader) applies them.

use anyhow::{bail, ensure};

use crate::yaml::Keys;

/// Keys by which the settings of a group show the older form.
pub const KEYS: [&str; 5] = [
    "accept_score",
    "grader_flags",
    "grading",
    "on_reject",
    "range",
];

/// Judge whose reading of `testdata.yaml` applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scoring {
    /// Each case is worth `accept_score`, and groups inherit their settings.
    Kattis,
    /// A whole group is worth `accept_score`. Groups inherit nothing, and samples do not count.
    Domjudge,
}

/// Settings of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Grading {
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
    /// Takes the settings that replace inherited ones.
    pub fn take(
        &mut self,
        keys: &mut Keys,
        scoring: bool,
        warnings: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        if let Some(reaction) = keys.text("on_reject")? {
            self.continues = match reaction.as_str() {
                "break" | "first_error" => false,
                "continue" | "worst_error" | "grade" => true,
                _ => bail!(keys.error(format!(
                    "on_reject must be break or continue, not {reaction}"
                ))),
            };
        }
        let grading = keys.text("grading")?;
        ensure!(
            grading.is_none_or(|grading| grading == "default"),
            keys.error("grading custom is not supported: the package has a grader of its own")
        );
        if let Some(words) = keys.words("grader_flags")? {
            let mut flags = Flags::default();
            let mut warn =
                |text: &str| warnings.push(keys.error(format!("grader_flags: {text}")).to_string());
            for flag in words {
                match flag.as_str() {
                    "sum" => flags.mode = Mode::Sum,
                    "avg" => flags.mode = Mode::Mean,
                    "min" => flags.mode = Mode::Min,
                    "max" => flags.mode = Mode::Max,
                    "ignore_sample" => flags.ignores_sample = true,
                    "always_accept" => flags.passes = Passes::Always,
                    "accept_if_any_accepted" => flags.passes = flags.passes.max(Passes::Partly),
                    "worst_error" | "no_errors" | "first_error" => {}
                    _ => warn(&format!("{flag} is unknown")),
                }
            }
            if !scoring && (flags.ignores_sample || flags.passes != Passes::Fully) {
                warn("without scores, a submission must pass every case");
            }
            self.flags = flags;
        }
        self.accept_score = keys.number("accept_score", 0.0)?.or(self.accept_score);
        let rejected = keys.number("reject_score", 0.0)?.unwrap_or(0.0);
        ensure!(rejected == 0.0, keys.error("reject_score must be 0"));
        if let Some((_, most)) = keys.range("range")? {
            ensure!(
                most >= 0.0,
                keys.error("range: negative scores are not supported")
            );
            self.max_score = Some(most).filter(|most| most.is_finite());
        }
        Ok(())
    }
}
