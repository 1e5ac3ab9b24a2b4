//! Scores in the older form, in which a grader combines the results of each group.
//!
//! Most settings become test groups, which add points or take the least, and have conditions:
//!
//! - A group has cases or groups. If a directory has both, each case becomes a group.
//! - `on_reject: break` makes each group require the one before it.
//! - A mean is a sum of parts that are worth less.
//!
//! Where that would give other results than problemtools, the problem gets a grader program, which
//! follows a [`GradingPlan`].

use serde_json::{Value, json};

use crate::grading::{Flags, Grading, Mode, Passes, Scoring};
use crate::group::{Aggregation, Group};
use crate::settings::ProblemSettings;

/// Settings for a grader program.
#[derive(Clone, Debug)]
pub struct GradingPlan {
    /// Settings of `data`, with its cases and groups as `parts`.
    pub tree: Value,
    /// Name of the first group that needs the package's own grader.
    pub custom: Option<String>,
}

/// Translates the settings of groups into points and conditions.
pub struct Grader<'a> {
    pub scoring: Scoring,
    /// The validator gives the score of every accepted case.
    pub must_score: bool,
    /// The validator is allowed to give scores.
    pub may_score: bool,
    /// The translation gives other results than the package's judge.
    pub is_inexact: bool,
    pub warnings: Vec<String>,
    pub settings: &'a ProblemSettings,
}

impl Grader<'_> {
    /// Applies the settings of `data` and its groups. Returns a plan if they need a grader program.
    pub fn apply(&mut self, data: &mut Group) -> Option<GradingPlan> {
        let mut translated = data.groups.clone();
        if self.settings.scoring {
            self.grade_all(&mut translated, &data.grading);
        }
        let needing = data.find(&|own| own.needs_program(self.settings.scoring));
        if !self.is_inexact && !self.settings.minimizes && needing.is_none() {
            data.groups = translated;
            return None;
        }
        self.warnings.clear();
        let has_own_scores = self.must_score || data.find(&|own| own.is_custom).is_some();
        if self.settings.scoring
            && !self.settings.minimizes
            && has_own_scores
            && data.grading.max_score.is_none()
        {
            self.warnings
                .push("data has no range, so only the points of a job count".to_owned());
        }
        if let Some(name) = data.find(&Grading::is_negative) {
            self.warnings.push(format!(
                "data/{name}: negative scores count, but points below 0 are shown as 0"
            ));
        }
        Some(GradingPlan {
            tree: self.plan(data),
            custom: data.find(&|own| own.is_custom),
        })
    }

    /// Returns the settings of a group for the program, and leaves all points to it.
    fn plan(&self, group: &mut Group) -> Value {
        let mut own = group.grading.clone();
        if self.scoring == Scoring::Domjudge && !own.is_custom {
            if group.name.is_empty() {
                own.args.push("ignore_sample".to_owned());
            } else if group.groups.is_empty() && own.accept_score.is_some() && !self.must_score {
                own.args.push("min".to_owned());
            }
            own.accept_score.get_or_insert(0.0);
        }
        (group.aggregation, group.max_score) = (Aggregation::Sum, None);
        group.stops = !own.continues && group.groups.is_empty();
        let cases = group.tests.iter().map(|test| json!({ "name": test.name }));
        let mut parts: Vec<Value> = cases
            .chain(group.groups.iter_mut().map(|inner| self.plan(inner)))
            .collect();
        parts.sort_by(|one, other| one["name"].as_str().cmp(&other["name"].as_str()));
        json!({
            "name": group.name,
            "custom": own.is_custom,
            "flags": own.args,
            "continues": own.continues,
            "accept_score": own.accept_score.unwrap_or(1.0),
            "reject_score": own.reject_score,
            "range": [own.min_score, own.max_score],
            "parts": parts,
        })
    }

    /// Grades the groups `sample` and `secret` by the settings of `data`.
    fn grade_all(&mut self, groups: &mut [Group], top: &Grading) {
        for group in &mut *groups {
            if group.name == "sample"
                && (top.flags.ignores_sample || self.scoring == Scoring::Domjudge)
            {
                group.scale(0.0);
                (group.stops, group.passes) =
                    (!group.grading.continues, group.grading.flags.passes);
            } else {
                self.grade(group);
            }
        }
        if let [sample, secret] = groups {
            self.is_inexact |= top.flags.mode != Mode::Sum && !top.flags.ignores_sample;
            if top.max_score.is_some()
                && secret.most() >= top.max_score
                && sample.most() != Some(0.0)
            {
                self.warnings.push(
                    "data/sample gives no points: data/secret fills the range of the problem"
                        .to_owned(),
                );
                sample.scale(0.0);
            }
        }
        let most: Option<f64> = groups.iter().map(Group::most).sum();
        if let Some((most, range)) = most.zip(top.max_score)
            && (most - range).abs() > 1e-6
        {
            self.warnings.push(format!(
                "data: the cases are worth {most} points, but the range ends at {range}"
            ));
        }
        if !top.continues {
            self.chain(groups);
        }
    }

    fn grade(&mut self, group: &mut Group) {
        let Grading {
            flags,
            max_score,
            continues,
            ..
        } = group.grading;
        (group.max_score, group.passes) = (max_score, flags.passes);
        group.aggregation = if flags.mode == Mode::Min {
            Aggregation::Min
        } else {
            Aggregation::Sum
        };
        if group.groups.is_empty() {
            self.grade_cases(group);
        } else {
            self.grade_groups(group);
        }
        let parts = group.tests.len() + group.groups.len();
        if parts == 1 || group.aggregation != Aggregation::Sum || group.most() == Some(0.0) {
            return;
        }
        self.is_inexact |= flags.mode == Mode::Max;
        if flags.mode == Mode::Mean {
            self.is_inexact |= self.must_score
                || !continues
                || group.all_tests().iter().any(|test| test.points.is_none());
            group.scale(1.0 / parts as f64);
            group.max_score = max_score;
        }
    }

    fn grade_cases(&mut self, group: &mut Group) {
        let Grading {
            accept_score,
            max_score,
            continues,
            ..
        } = group.grading;
        group.stops = !continues;
        let points = if max_score.is_some()
            && (self.must_score || self.may_score && accept_score.is_none())
        {
            None
        } else if self.must_score || self.may_score && accept_score.is_none() {
            let bound = match accept_score {
                Some(_) => "accept_score bounds the validator's scores",
                None => "only the points of a job count, not its max_points and score",
            };
            self.warnings
                .push(format!("data/{} has no range, so {bound}", group.name));
            accept_score
        } else if self.scoring == Scoring::Domjudge {
            group.aggregation = Aggregation::Min;
            accept_score.or(Some(0.0))
        } else {
            accept_score.or(Some(1.0))
        };
        for test in &mut group.tests {
            test.points = points;
        }
    }

    fn grade_groups(&mut self, group: &mut Group) {
        for test in std::mem::take(&mut group.tests) {
            let mut own = Group::new(&format!("{}.in", test.name));
            own.grading = Grading {
                flags: Flags::default(),
                ..group.grading.clone()
            };
            own.tests.push(test);
            group.groups.push(own);
        }
        group.groups.sort_by(|one, other| one.name.cmp(&other.name));
        group.groups.iter_mut().for_each(|inner| self.grade(inner));
        if group
            .groups
            .iter()
            .any(|inner| inner.passes != Passes::Fully)
        {
            group.passes = group.passes.max(Passes::Partly);
        }
        if !group.grading.continues {
            self.chain(&mut group.groups);
        }
    }

    /// Makes each group require the last one before it that can be rejected.
    fn chain(&mut self, groups: &mut [Group]) {
        let mut required = None;
        for next in 1..groups.len() {
            let name = &groups[next - 1].name;
            match groups[next - 1].passes {
                Passes::Fully => required = Some(name.clone()),
                Passes::Partly => self.is_inexact = true,
                Passes::Always => {}
            }
            groups[next].require_pass.extend(required.clone());
        }
    }
}
