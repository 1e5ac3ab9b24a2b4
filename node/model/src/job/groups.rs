//! Test groups, and the points that a program earns in them.

use serde::{Deserialize, Serialize};

use super::judging::{Score, TestCase, TestResult};
use super::{JobSpec, Verdict};
use crate::codec::is_false;

/// Points in millionths. They are integers, so that no host can round them differently.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Points(u64);

impl Points {
    /// Most points of a group or of a test case. The points of all test cases together cannot
    /// overflow.
    pub const MAX: Self = Self(1_000_000_000 * Self::ONE);
    const ONE: u64 = 1_000_000;

    /// Converts a number of points, rounded to a millionth. Returns `None` if it is negative or above
    /// [`MAX`](Self::MAX).
    #[must_use]
    pub fn new(points: f64) -> Option<Self> {
        let millionths = (points * 1e6).round();
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            clippy::cast_precision_loss,
            reason = "the range was checked"
        )]
        (0.0..=Self::MAX.0 as f64)
            .contains(&millionths)
            .then_some(Self(millionths as u64))
    }

    /// Returns the number of points.
    #[must_use]
    #[expect(
        clippy::cast_precision_loss,
        reason = "the last digits of a huge sum do not matter"
    )]
    pub fn get(self) -> f64 {
        self.0 as f64 / 1e6
    }

    /// Returns this part of the points, rounded down.
    fn part(self, numerator: u128, denominator: u128) -> Self {
        let part = (u128::from(self.0) * numerator).checked_div(denominator);
        Self(part.map_or(0, |part| u64::try_from(part).unwrap_or(u64::MAX)))
    }

    /// Returns the part that these points are of `most`, rounded down, and at most everything.
    #[must_use]
    pub fn score(self, most: Self) -> Score {
        let full = Self(Score::FULL.millionths().into());
        let part = full.part(self.0.into(), most.0.into()).0;
        Score::from_millionths(u32::try_from(part).unwrap_or(u32::MAX))
    }
}

impl std::ops::Add for Points {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl std::iter::Sum for Points {
    fn sum<I: Iterator<Item = Self>>(points: I) -> Self {
        points.fold(Self(0), std::ops::Add::add)
    }
}

/// Method that combines the points in a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aggregation {
    /// All points together.
    #[default]
    Sum,
    /// The points of the worst test case or group. Those that give no points do not count.
    Min,
    /// All points if every test case was accepted, otherwise none.
    PassFail,
}

impl Aggregation {
    /// All methods with their names in the API.
    pub const ALL: [(&str, Self); 3] = [
        ("sum", Self::Sum),
        ("min", Self::Min),
        ("pass_fail", Self::PassFail),
    ];

    #[expect(
        clippy::trivially_copy_pass_by_ref,
        reason = "serde passes it like this"
    )]
    fn is_sum(&self) -> bool {
        *self == Self::Sum
    }
}

/// A group of test cases. The group `a` contains the group `a/b`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestGroup {
    /// Name of the group, which no other group of the job has. The groups that contain it are in the
    /// job too.
    pub name: String,
    /// Most points of the group. `None` for those of its test cases and groups together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub points: Option<Points>,
    /// Method that combines the points.
    #[serde(default, skip_serializing_if = "Aggregation::is_sum")]
    pub aggregation: Aggregation,
    /// Indices of the groups without whose success this one is skipped. Their test cases precede
    /// those of this group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub require_pass: Vec<u32>,
    /// Skips the remaining test cases of the group after the first one that is not accepted.
    #[serde(default, skip_serializing_if = "is_false")]
    pub stop_on_failure: bool,
    /// Arguments that replace those of the checker program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checker_args: Option<Vec<String>>,
}

/// Points earned, and the most that can be earned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earned {
    /// Points earned.
    pub points: Points,
    /// Points of a program that is accepted everywhere, if the checker gives none.
    pub most: Points,
}

/// Result of a test group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupResult {
    /// Name of the group.
    pub name: String,
    /// Verdict of the first test case that was not accepted. `None` if there is none, but not all
    /// test cases were run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Verdict>,
    /// Points of the group.
    pub earned: Earned,
}

/// The test cases of a job and their groups.
#[derive(Debug)]
pub struct GroupTree<'a> {
    cases: &'a [TestCase],
    groups: &'a [TestGroup],
    /// Index of the group that directly contains each group.
    parents: Vec<Option<usize>>,
}

impl<'a> GroupTree<'a> {
    /// Returns the groups of a job.
    #[must_use]
    pub fn of(spec: &'a JobSpec) -> Self {
        Self::new(&spec.tests, &spec.groups)
    }

    pub(super) fn new(cases: &'a [TestCase], groups: &'a [TestGroup]) -> Self {
        let by_name = groups.iter().enumerate().map(|(n, g)| (g.name.as_str(), n));
        let by_name: std::collections::BTreeMap<_, _> = by_name.collect();
        let parent = |group: &TestGroup| {
            let (parent, _) = group.name.rsplit_once('/')?;
            by_name.get(parent).copied()
        };
        Self {
            cases,
            groups,
            parents: groups.iter().map(parent).collect(),
        }
    }

    /// Returns the indices of all groups that contain a test case, the smallest first.
    fn around(&self, case: &TestCase) -> impl Iterator<Item = usize> {
        let first = case.group.map(|group| group as usize);
        std::iter::successors(first, |group| *self.parents.get(*group)?)
    }

    /// Returns the arguments that replace those of the checker program in a test case.
    #[must_use]
    pub fn checker_args(&self, case: &'a TestCase) -> Option<&'a [String]> {
        let of_groups = || {
            let mut groups = self.around(case).filter_map(|n| self.groups.get(n));
            groups.find_map(|group| group.checker_args.as_deref())
        };
        case.checker_args.as_deref().or_else(of_groups)
    }

    /// Returns whether the next test case after these results is skipped because of its groups.
    #[must_use]
    pub fn skips_next(&self, results: &[TestResult]) -> bool {
        let Some(next) = self.cases.get(results.len()).filter(|c| c.group.is_some()) else {
            return false;
        };
        let mut failed = vec![false; self.groups.len()];
        for (case, result) in self.cases.iter().zip(results) {
            if result.verdict() != Some(Verdict::Accepted) {
                for group in self.around(case) {
                    failed[group] = true;
                }
            }
        }
        self.around(next).any(|n| {
            let group = &self.groups[n];
            let mut required = group.require_pass.iter();
            (group.stop_on_failure && failed[n])
                || required.any(|n| failed.get(*n as usize) == Some(&true))
        })
    }

    /// Returns the most points that a test case gives. Returns `None` if its group gives points only
    /// for all test cases together.
    #[must_use]
    pub fn worth(&self, case: &TestCase) -> Option<Points> {
        let group = case.group.map(|group| group as usize);
        let weights = self.weights(group);
        match group.map_or(Aggregation::Sum, |n| self.groups[n].aggregation) {
            Aggregation::PassFail => None,
            Aggregation::Sum => {
                let part = (case.weight.into(), weights.into());
                Some(self.pot(group, weights).part(part.0, part.1))
            }
            Aggregation::Min => Some(self.each(group, case)),
        }
    }

    /// Returns the test cases that belong directly to a group, or to none.
    fn members(&self, group: Option<usize>) -> impl Iterator<Item = (usize, &'a TestCase)> {
        let cases = self.cases.iter().enumerate();
        cases.filter(move |(_, case)| case.group.map(|group| group as usize) == group)
    }

    fn weights(&self, group: Option<usize>) -> u64 {
        self.members(group)
            .map(|(_, case)| u64::from(case.weight))
            .sum()
    }

    /// Returns the points that the test cases of a group share. The points of a group that contains
    /// others are only an upper bound.
    fn shared(&self, group: Option<usize>) -> Option<Points> {
        let points = self.groups[group?].points;
        points.filter(|_| !self.parents.contains(&group))
    }

    fn pot(&self, group: Option<usize>, weights: u64) -> Points {
        self.shared(group).unwrap_or(Points(weights * Points::ONE))
    }

    /// Returns the points of a test case whose group counts only the worst one.
    fn each(&self, group: Option<usize>, case: &TestCase) -> Points {
        let own = Points(u64::from(case.weight) * Points::ONE);
        self.shared(group)
            .filter(|_| case.weight > 0)
            .unwrap_or(own)
    }

    /// Returns the result of each group, and the points of the job.
    #[must_use]
    pub fn results(&self, results: &[TestResult]) -> (Vec<GroupResult>, Earned) {
        let verdicts = self.verdicts(results);
        let mut earned = vec![Earned::default(); self.groups.len()];
        // A group has a longer name than the one that contains it.
        let mut order: Vec<usize> = (0..self.groups.len()).collect();
        order.sort_by_key(|n| std::cmp::Reverse(self.groups[*n].name.len()));
        for group in order {
            let passed = verdicts[group] == Some(Verdict::Accepted);
            earned[group] = self.earned(Some(group), results, &earned, passed);
        }
        let all = self.earned(None, results, &earned, true);
        let groups = self.groups.iter().zip(verdicts).zip(earned);
        let groups = groups.map(|((group, verdict), earned)| GroupResult {
            name: group.name.clone(),
            verdict,
            earned,
        });
        (groups.collect(), all)
    }

    fn verdicts(&self, results: &[TestResult]) -> Vec<Option<Verdict>> {
        let mut verdicts = vec![Some(Verdict::Accepted); self.groups.len()];
        for (n, case) in self.cases.iter().enumerate() {
            let verdict = results.get(n).and_then(TestResult::verdict);
            for group in self.around(case) {
                let known = &mut verdicts[group];
                // A failure stays, and goes before a test case that was not run.
                if matches!(known, Some(Verdict::Accepted))
                    || (known.is_none() && verdict != Some(Verdict::Accepted))
                {
                    *known = verdict;
                }
            }
        }
        verdicts
    }

    /// Returns the points of a group whose inner groups have theirs.
    fn earned(
        &self,
        group: Option<usize>,
        results: &[TestResult],
        earned: &[Earned],
        passed: bool,
    ) -> Earned {
        let settings = group.map(|n| &self.groups[n]);
        let aggregation = settings.map_or(Aggregation::Sum, |group| group.aggregation);
        let inner = self.parents.iter().zip(earned);
        let inner = inner
            .filter(|(parent, _)| **parent == group)
            .map(|(_, earned)| *earned);
        let weights = self.weights(group);
        let pot = self.pot(group, weights);
        let cases = self.members(group).map(|(n, case)| (case, results.get(n)));
        let mut all = match aggregation {
            Aggregation::Sum | Aggregation::PassFail => {
                let (mut given, mut parts) = (Points(0), 0_u128);
                for (case, result) in cases {
                    match result.and_then(|result| result.points) {
                        Some(points) if case.weight > 0 => given = given + points,
                        _ => parts += u128::from(case.weight) * part(result),
                    }
                }
                let full = u128::from(Score::FULL.millionths()) * u128::from(weights);
                inner.fold(
                    Earned {
                        points: given + pot.part(parts, full),
                        most: pot,
                    },
                    |all, one| Earned {
                        points: all.points + one.points,
                        most: all.most + one.most,
                    },
                )
            }
            Aggregation::Min => {
                let cases = cases.map(|(case, result)| {
                    let most = self.each(group, case);
                    let full = Score::FULL.millionths().into();
                    let given = result.and_then(|result| result.points);
                    let points = given.unwrap_or_else(|| most.part(part(result), full));
                    Earned { points, most }
                });
                let all = cases.chain(inner).filter(|one| one.most > Points(0));
                let least = all.reduce(|a, b| Earned {
                    points: a.points.min(b.points),
                    most: a.most.min(b.most),
                });
                least.unwrap_or_default()
            }
        };
        if let Some(limit) = settings.and_then(|group| group.points) {
            all.most = match aggregation {
                Aggregation::PassFail => limit,
                _ => all.most.min(limit),
            };
            all.points = all.points.min(limit);
        }
        if aggregation == Aggregation::PassFail {
            all.points = if passed { all.most } else { Points(0) };
        }
        all
    }
}

/// Returns the part of its points that a test case has earned, in millionths.
fn part(result: Option<&TestResult>) -> u128 {
    result.map_or(0, |result| result.score().millionths().into())
}

#[cfg(test)]
mod tests {
    use super::super::{Judged, Outcome};
    use super::*;

    fn group(name: &str, points: Option<f64>, aggregation: Aggregation) -> TestGroup {
        TestGroup {
            name: name.to_owned(),
            points: points.and_then(Points::new),
            aggregation,
            ..TestGroup::default()
        }
    }

    fn case(group: u32, weight: u32) -> TestCase {
        TestCase {
            group: Some(group),
            weight,
            ..TestCase::default()
        }
    }

    fn ended(case: &TestCase, verdict: Verdict) -> TestResult {
        TestResult::new(case, Outcome::without_run(verdict, ""))
    }

    /// Returns the points of each group, and those of the job with its score.
    fn points(
        cases: &[TestCase],
        groups: &[TestGroup],
        results: &[TestResult],
    ) -> (Vec<f64>, f64, f64) {
        let (judged, groups) = Judged::of(cases, groups, results);
        let groups = groups.iter().map(|group| group.earned.points.get());
        let score = f64::from(judged.score.millionths()) / 1e6;
        (groups.collect(), judged.earned.unwrap().points.get(), score)
    }

    #[test]
    fn aggregation_decides_points_of_group() {
        use Verdict::{Accepted, WrongAnswer};
        let cases = [case(0, 1), case(0, 1), case(0, 1)];
        let all: Vec<_> = cases.iter().map(|case| ended(case, Accepted)).collect();
        let mut two = all.clone();
        two[2].outcome.verdict = WrongAnswer;
        for (aggregation, partly) in [
            (Aggregation::Sum, 66.666_666),
            (Aggregation::Min, 0.0),
            (Aggregation::PassFail, 0.0),
        ] {
            let groups = [group("a", Some(100.0), aggregation)];
            assert_eq!(points(&cases, &groups, &all), (vec![100.0], 100.0, 1.0));
            let of_two = points(&cases, &groups, &two);
            assert_eq!(of_two.1, partly, "{aggregation:?}");
        }
        // Without points of its own, a group has those of its cases.
        let groups = [group("a", None, Aggregation::Sum)];
        assert_eq!(points(&cases, &groups, &two).1, 2.0);
        two[1].score = Some(Score::from_millionths(500_000));
        two.truncate(2);
        let groups = [group("a", Some(10.0), Aggregation::Min)];
        assert_eq!(points(&cases[..2], &groups, &two), (vec![5.0], 5.0, 0.5));
    }

    #[test]
    fn points_of_checker_count_as_they_are() {
        let cases = [case(0, 1), case(0, 1), case(1, 0)];
        let mut results: Vec<_> = cases
            .iter()
            .map(|case| ended(case, Verdict::Accepted))
            .collect();
        results[0].points = Points::new(12.5);
        results[2].points = Points::new(99.0);
        let groups = [
            group("secret", Some(50.0), Aggregation::Sum),
            group("sample", Some(0.0), Aggregation::Sum),
        ];
        assert_eq!(
            points(&cases, &groups, &results),
            (vec![37.5, 0.0], 37.5, 0.75)
        );
        // The group limits them.
        results[0].points = Points::new(1e6);
        assert_eq!(points(&cases, &groups, &results).1, 50.0);
        let open = [group("secret", None, Aggregation::Sum), groups[1].clone()];
        assert_eq!(
            points(&cases, &open, &results),
            (vec![1_000_001.0, 0.0], 1_000_001.0, 1.0)
        );
    }

    #[test]
    fn outer_group_combines_inner_ones() {
        use Verdict::{Accepted, TimeLimit};
        let cases = [case(1, 1), case(2, 1), case(2, 1)];
        let results = [
            ended(&cases[0], Accepted),
            ended(&cases[1], Accepted),
            ended(&cases[2], TimeLimit),
        ];
        let inner = |aggregation| {
            [
                group("secret", Some(100.0), aggregation),
                group("secret/1", Some(40.0), Aggregation::PassFail),
                group("secret/2", Some(60.0), Aggregation::Sum),
            ]
        };
        let of = |aggregation| points(&cases, &inner(aggregation), &results);
        assert_eq!(of(Aggregation::Sum), (vec![70.0, 40.0, 30.0], 70.0, 0.7));
        assert_eq!(of(Aggregation::Min), (vec![30.0, 40.0, 30.0], 30.0, 0.75));
        assert_eq!(of(Aggregation::PassFail), (vec![0.0, 40.0, 30.0], 0.0, 0.0));
        let (_, groups) = Judged::of(&cases, &inner(Aggregation::Sum), &results);
        let verdicts: Vec<_> = groups.iter().map(|group| group.verdict).collect();
        assert_eq!(verdicts, [Some(TimeLimit), Some(Accepted), Some(TimeLimit)]);
        let (_, groups) = Judged::of(&cases, &inner(Aggregation::Sum), &results[..2]);
        assert_eq!((groups[0].verdict, groups[2].verdict), (None, None));
    }

    #[test]
    fn failures_skip_cases_of_groups() {
        use Verdict::{Accepted, WrongAnswer};
        let cases = [case(0, 1), case(0, 1), case(1, 1), case(2, 1), case(3, 1)];
        let mut groups = ["a", "b/1", "b", "c"].map(|name| group(name, None, Aggregation::Sum));
        groups[0].stop_on_failure = true;
        groups[1].require_pass = vec![0];
        groups[3].require_pass = vec![2];
        let tree = GroupTree::new(&cases, &groups);
        let mut results = vec![ended(&cases[0], WrongAnswer)];
        assert!(tree.skips_next(&results));
        results.push(TestResult::skipped(&cases[1]));
        assert!(tree.skips_next(&results));
        results.push(TestResult::skipped(&cases[2]));
        assert!(!tree.skips_next(&results));
        results.push(ended(&cases[3], Accepted));
        // A case of an inner group was skipped, so the outer one has not passed.
        assert!(tree.skips_next(&results));
        let accepted: Vec<_> = cases.iter().map(|case| ended(case, Accepted)).collect();
        assert!((0..cases.len()).all(|n| !tree.skips_next(&accepted[..n])));
    }

    #[test]
    fn checker_arguments_come_from_nearest_group() {
        let words = |word: &str| Some(vec![word.to_owned()]);
        let mut cases = [case(0, 1), case(1, 1), case(1, 1)];
        cases[2].checker_args = words("own");
        let mut groups = ["a", "a/b"].map(|name| group(name, None, Aggregation::Sum));
        let tree = GroupTree::new(&cases, &groups);
        assert_eq!(tree.checker_args(&cases[1]), None);
        groups[0].checker_args = words("outer");
        let tree = GroupTree::new(&cases, &groups);
        let args = cases
            .each_ref()
            .map(|case| tree.checker_args(case).unwrap()[0].clone());
        assert_eq!(args, ["outer", "outer", "own"]);
    }

    #[test]
    fn points_have_a_range() {
        for wrong in [-0.1, f64::NAN, f64::INFINITY, 1e10] {
            assert_eq!(Points::new(wrong), None, "{wrong}");
        }
        assert_eq!(Points::new(1e9), Some(Points::MAX));
        assert_eq!(Points::new(0.1).unwrap().get(), 0.1);
    }
}
