//! Validation of test groups.

use std::collections::BTreeMap;

use quorun_api::bounded::BoundedVec;
use quorun_api::judging::{GroupRequest, MAX_GROUPS, MAX_POINTS};
use quorun_model::{Aggregation, Points, TestCase, TestGroup};

use super::error::Invalid;
use super::rules::{MAX_NAME, not_printable, words};
use crate::wording::quoted;

/// Groups by name, while a submission is validated.
#[derive(Default)]
struct Groups {
    groups: Vec<TestGroup>,
    by_name: BTreeMap<String, usize>,
}

impl Groups {
    /// Returns the index of a group. Adds it if it is missing, with the groups that contain it.
    fn index(&mut self, field: &str, name: &str) -> Result<usize, Invalid> {
        if let Some(index) = self.by_name.get(name) {
            return Ok(*index);
        }
        if let Some((parent, _)) = name.rsplit_once('/') {
            self.index(field, parent)?;
        }
        self.add(
            field,
            TestGroup {
                name: name.to_owned(),
                ..TestGroup::default()
            },
        )
    }

    fn add(&mut self, field: &str, group: TestGroup) -> Result<usize, Invalid> {
        let index = self.groups.len();
        if index == MAX_GROUPS {
            let detail = format!("the tests have more than {MAX_GROUPS} groups");
            return Err(Invalid::new(field, detail).with_limit(MAX_GROUPS));
        }
        self.by_name.insert(group.name.clone(), index);
        self.groups.push(group);
        Ok(index)
    }
}

/// Validates the groups of a submission, whose test cases name their groups in `named`. Sets the
/// group of each test case and returns all groups.
pub fn groups(
    asked: Option<Vec<GroupRequest>>,
    named: &[Option<String>],
    tests: &mut [TestCase],
) -> Result<Vec<TestGroup>, Invalid> {
    let mut all = Groups::default();
    let asked = asked.unwrap_or_default();
    let mut required = Vec::with_capacity(asked.len());
    for (n, asked) in asked.into_iter().enumerate() {
        let field = format!("groups[{n}]");
        let (group, requires) = group(&field, asked)?;
        if all.by_name.contains_key(&group.name) {
            let detail = format!("the group {} is in groups twice", quoted(&group.name));
            let error = Invalid::new(&format!("{field}.name"), detail);
            return Err(error.with_value(group.name));
        }
        all.add("groups", group)?;
        required.push(requires);
    }
    let asked = all.groups.len();
    for n in 0..asked {
        if let Some((parent, _)) = all.groups[n].name.clone().rsplit_once('/') {
            all.index("groups", parent)?;
        }
    }
    for (n, (name, test)) in named.iter().zip(tests.iter_mut()).enumerate() {
        if let Some(name) = name {
            let field = format!("tests[{n}].group");
            group_name(&field, name)?;
            test.group = u32::try_from(all.index(&field, name)?).ok();
        }
    }
    let ranges = ranges(&all, tests);
    if let Some(n) = ranges[..asked].iter().position(Option::is_none) {
        let name = all.groups[n].name.as_str();
        let detail = format!("no test case belongs to the group {}", quoted(name));
        return Err(Invalid::new(&format!("groups[{n}].name"), detail).with_value(name));
    }
    for (n, names) in required.into_iter().enumerate() {
        for (i, name) in names.into_iter().enumerate() {
            let earlier = all.by_name.get(&name).copied().filter(|other| {
                let (own, other) = (ranges[n], ranges[*other]);
                own.zip(other).is_some_and(|(own, other)| other.1 < own.0)
            });
            let Some(earlier) = earlier else {
                let field = format!("groups[{n}].require_pass[{i}]");
                let detail = format!(
                    "{field} is {}; it should be a group whose test cases all come before those of {}",
                    quoted(&name),
                    quoted(&all.groups[n].name)
                );
                return Err(Invalid::new(&field, detail).with_value(name));
            };
            all.groups[n].require_pass.extend(u32::try_from(earlier));
        }
    }
    Ok(all.groups)
}

/// Returns the indices of the first and the last test case in each group, if it has any.
fn ranges(all: &Groups, tests: &[TestCase]) -> Vec<Option<(usize, usize)>> {
    let mut ranges: Vec<Option<(usize, usize)>> = vec![None; all.groups.len()];
    for (n, test) in tests.iter().enumerate() {
        let Some(group) = test.group else { continue };
        let mut name = all.groups[group as usize].name.as_str();
        loop {
            if let Some(index) = all.by_name.get(name) {
                ranges[*index].get_or_insert((n, n)).1 = n;
            }
            match name.rsplit_once('/') {
                Some((parent, _)) => name = parent,
                None => break,
            }
        }
    }
    ranges
}

/// Validates a group on its own. Returns it with the names of the groups that it requires.
fn group(field: &str, asked: GroupRequest) -> Result<(TestGroup, Vec<String>), Invalid> {
    group_name(&format!("{field}.name"), &asked.name)?;
    let points = match asked.points {
        None => None,
        Some(points) => Some(Points::new(points).ok_or_else(|| {
            let field = format!("{field}.points");
            let detail = format!("{field} is {points}; it should be 0 to {MAX_POINTS}");
            let limit = if points < 0.0 { 0.0 } else { MAX_POINTS };
            Invalid::new(&field, detail)
                .with_value(points)
                .with_limit(limit)
        })?),
    };
    let aggregation = match &asked.aggregation {
        None => Aggregation::default(),
        Some(name) => {
            let lower = name.to_ascii_lowercase();
            let known = Aggregation::ALL
                .into_iter()
                .find(|(word, _)| *word == lower);
            let field = format!("{field}.aggregation");
            known
                .map(|(_, aggregation)| aggregation)
                .ok_or_else(|| Invalid::no_such(&field, name, "sum, min or pass_fail"))?
        }
    };
    let BoundedVec(require_pass) = asked.require_pass;
    let checker_args = asked.checker_args.map(|BoundedVec(args)| args);
    check_checker_args(field, checker_args.as_deref())?;
    let group = TestGroup {
        name: asked.name,
        points,
        aggregation,
        require_pass: Vec::new(),
        stop_on_failure: asked.stop_on_failure,
        checker_args,
    };
    Ok((group, require_pass))
}

/// Validates the arguments that a test case or group has for the checker.
pub fn check_checker_args(field: &str, args: Option<&[String]>) -> Result<(), Invalid> {
    args.map_or(Ok(()), |args| words(&format!("{field}.checker_args"), args))
}

fn group_name(field: &str, name: &str) -> Result<(), Invalid> {
    let sound = name.split('/').all(|part| !part.is_empty());
    if sound && name.len() <= MAX_NAME && !name.contains(char::is_control) {
        return Ok(());
    }
    let detail = format!(
        "{field} should have 1 to {MAX_NAME} bytes, no control characters, and no empty part between slashes"
    );
    Err(not_printable(field, detail, name, MAX_NAME))
}
