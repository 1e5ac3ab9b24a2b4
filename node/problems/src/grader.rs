//! Scores in the older form, in which a grader combines the results of each group.
//!
//! A cluster has no graders. It adds points or takes the least, and skips groups by conditions. So:
//!
//! - A group has cases or groups. If a folder has both, each case becomes a group.
//! - `on_reject: break` makes each group require the one before it.
//! - A mean is a sum of parts that are worth less.

use anyhow::ensure;

use crate::grading::{Flags, Grading, Mode, Passes, Scoring};
use crate::group::{Aggregation, Group};

/// Translates the settings of groups into points and conditions.
pub struct Grader<'a> {
    pub scoring: Scoring,
    /// The validator gives the score of every accepted case.
    pub must_score: bool,
    /// The validator is allowed to give scores.
    pub may_score: bool,
    pub warnings: &'a mut Vec<String>,
}

impl Grader<'_> {
    /// Grades the groups `sample` and `secret` by the settings of `data`.
    pub fn grade_all(&mut self, groups: &mut [Group], top: Grading) -> anyhow::Result<()> {
        for group in &mut *groups {
            if group.name == "sample"
                && (top.flags.ignores_sample || self.scoring == Scoring::Domjudge)
            {
                group.scale(0.0);
                (group.stops, group.passes) =
                    (!group.grading.continues, group.grading.flags.passes);
            } else {
                self.grade(group)?;
            }
        }
        if let [sample, secret] = groups {
            if top.flags.mode != Mode::Sum && !top.flags.ignores_sample {
                self.warnings.push(
                    "data: the points of sample and secret are added, whatever grader_flags says"
                        .to_owned(),
                );
            }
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
        Ok(())
    }

    fn grade(&mut self, group: &mut Group) -> anyhow::Result<()> {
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
            self.grade_groups(group)?;
        }
        let (name, parts) = (&group.name, group.tests.len() + group.groups.len());
        if parts == 1 || group.aggregation != Aggregation::Sum || group.most() == Some(0.0) {
            return Ok(());
        }
        ensure!(
            flags.mode != Mode::Max,
            "data/{name}: grader_flags max is not supported"
        );
        if flags.mode == Mode::Mean {
            ensure!(
                !self.must_score && group.all_tests().iter().all(|test| test.points.is_some()),
                "data/{name}: grader_flags avg is not supported if the validator gives the scores"
            );
            if !continues {
                self.warnings.push(format!(
                    "data/{name}: what on_reject: break skips counts as 0 in the mean"
                ));
            }
            group.scale(1.0 / parts as f64);
            group.max_score = max_score;
        }
        Ok(())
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

    fn grade_groups(&mut self, group: &mut Group) -> anyhow::Result<()> {
        for test in std::mem::take(&mut group.tests) {
            let mut own = Group::new(&format!("{}.in", test.name));
            own.grading = Grading {
                flags: Flags::default(),
                ..group.grading
            };
            own.tests.push(test);
            group.groups.push(own);
        }
        group.groups.sort_by(|one, other| one.name.cmp(&other.name));
        group
            .groups
            .iter_mut()
            .try_for_each(|inner| self.grade(inner))?;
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
        Ok(())
    }

    /// Makes each group require the last one before it that can be rejected.
    fn chain(&mut self, groups: &mut [Group]) {
        let mut required = None;
        for next in 1..groups.len() {
            let name = &groups[next - 1].name;
            match groups[next - 1].passes {
                Passes::Fully => required = Some(name.clone()),
                Passes::Partly => self.warnings.push(format!(
                    "on_reject: break does not apply after data/{name}, which can be accepted with failed cases"
                )),
                Passes::Always => {}
            }
            groups[next].require_pass.extend(required.clone());
        }
    }
}
