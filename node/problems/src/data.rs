//! Reader of the directory `data` in the format of Kattis.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail, ensure};

use crate::files::{Files, PackageFile, VALID_NAMES, is_valid};
use crate::grader::{Grader, GradingPlan};
use crate::grading::{self, Grading, Scoring};
use crate::group::{Aggregation, Group, Test};
use crate::settings::ProblemSettings;
use crate::yaml::Keys;

/// Settings that groups and cases take over from the directory around them.
#[derive(Clone)]
struct Inherited {
    args: Vec<String>,
    validator_args: Vec<String>,
    is_public: bool,
    input_args: BTreeMap<String, Vec<String>>,
    grading: Grading,
}

/// A directory of test data.
#[derive(Default)]
struct Directory {
    /// Files of the cases, by name and by extension.
    tests: BTreeMap<String, BTreeMap<String, PackageFile>>,
    /// Directories with the files of a case, by its name.
    test_files: BTreeMap<String, BTreeMap<String, PackageFile>>,
    settings: Option<PackageFile>,
    directories: BTreeMap<String, Directory>,
}

/// Names of the settings of a group, now and in older packages.
const GROUP_SETTINGS: [&str; 2] = ["test_group.yaml", "testdata.yaml"];
/// Extensions of the files of a case that say nothing about judging.
const DESCRIPTION: [&str; 16] = [
    "ans.download",
    "ans.statement",
    "desc",
    "gif",
    "hint",
    "in.download",
    "in.statement",
    "interaction",
    "jpeg",
    "jpg",
    "md",
    "out",
    "pdf",
    "png",
    "svg",
    "txt",
];
/// Maximum score of a group.
const MAX_SCORE: f64 = 1e9;
/// Keys that do not concern submissions.
const OTHER_PROGRAMS: [&str; 4] = [
    "description",
    "hint",
    "input_visualizer_args",
    "output_visualizer_args",
];

impl Directory {
    fn add(&mut self, path: &str, file: PackageFile) {
        let Some((top, rest)) = path.split_once('/') else {
            if GROUP_SETTINGS.contains(&path) {
                // The newer name comes first, and wins.
                self.settings.get_or_insert(file);
            } else {
                let (name, extension) = split(path).unwrap_or((path, ""));
                let files = self.tests.entry(name.to_owned()).or_default();
                files.insert(extension.to_owned(), file);
            }
            return;
        };
        match top.strip_suffix(".files") {
            Some(name) => {
                let files = self.test_files.entry(name.to_owned()).or_default();
                files.insert(rest.to_owned(), file);
            }
            None => self
                .directories
                .entry(top.to_owned())
                .or_default()
                .add(rest, file),
        }
    }
}

/// Splits a file name into the name of a case and an extension, which may have two parts.
fn split(file: &str) -> Option<(&str, &str)> {
    let double = [".in.", ".ans."].iter().find_map(|inner| file.find(inner));
    match double.filter(|_| !file.ends_with(".in") && !file.ends_with(".ans")) {
        Some(place) => Some((&file[..place], &file[place + 1..])),
        None => file.rsplit_once('.'),
    }
}

/// Reads test data.
pub struct Reader<'a> {
    pub files: &'a Files,
    pub settings: &'a ProblemSettings,
    pub scoring: Scoring,
    pub has_validator: bool,
    /// The groups have the settings of the older form. Drafts of the newer one may have them too.
    pub has_graders: bool,
    pub warnings: &'a mut Vec<String>,
    pub gaps: &'a mut Vec<String>,
    pub unused: &'a mut BTreeSet<String>,
}

impl Reader<'_> {
    /// Returns the groups `sample` and `secret`, as far as they have cases, and the plan of a grader.
    ///
    /// # Errors
    /// Returns an error that names the file if a case is incomplete or a setting is wrong.
    pub fn read(mut self) -> anyhow::Result<(Vec<Group>, Option<GradingPlan>)> {
        let mut data = Directory::default();
        let (mut older, mut newer) = (false, false);
        for (path, file) in self.files.directory("data") {
            let top = crate::layout::top(&path);
            if !["sample", "secret"].contains(&top) && !GROUP_SETTINGS.contains(&top) {
                self.unused.insert(format!("data/{top}"));
                continue;
            }
            if !self.has_graders && GROUP_SETTINGS.iter().any(|name| path.ends_with(name)) {
                let keys = self.keys(&file)?;
                older |= grading::KEYS.iter().any(|name| keys.has(name));
                newer |= ["max_score", "score_aggregation", "scoring"]
                    .iter()
                    .any(|name| keys.has(name));
            }
            data.add(&path, file);
        }
        self.has_graders |= older && !newer;
        let mut inherited = Inherited {
            args: Vec::new(),
            validator_args: self.settings.validator_args.clone(),
            is_public: false,
            input_args: BTreeMap::new(),
            grading: self.settings.grading.clone(),
        };
        if let Some(file) = &data.settings {
            let keys = self.keys(file)?;
            self.inherit(keys, &mut inherited, Some(&mut Group::new("")))?;
        }
        let mut groups = Vec::new();
        for (name, directory) in data.directories {
            let mut inherited = inherited.clone();
            inherited.is_public = name == "sample";
            groups.push(self.group(&name, directory, inherited)?);
        }
        let mut names = BTreeSet::new();
        groups
            .iter()
            .try_for_each(|group| check_required(group, &mut names))?;
        self.prune(&mut groups, &mut BTreeSet::new());
        let last = groups
            .last()
            .context("no test cases: data/secret has no files that end with .in")?;
        if last.name == "sample" {
            self.gaps.push("data/secret has no cases".to_owned());
        }
        let mut plan = None;
        if self.has_graders {
            let mut grader = Grader {
                scoring: self.scoring,
                must_score: self.settings.validator_scores,
                may_score: self.has_validator
                    && (!self.settings.is_legacy || self.scoring == Scoring::Domjudge),
                is_inexact: false,
                warnings: Vec::new(),
                settings: self.settings,
            };
            let mut data = Group {
                groups,
                grading: inherited.grading,
                ..Group::new("")
            };
            plan = grader.apply(&mut data);
            self.warnings.append(&mut grader.warnings);
            groups = data.groups;
            // The flags of `data` can make the verdict of a group irrelevant.
            let top = data.grading.flags;
            for group in &mut groups {
                if top.passes == grading::Passes::Always
                    || top.ignores_sample && group.name == "sample"
                {
                    group.grading.flags.passes = grading::Passes::Always;
                }
            }
        }
        if !(self.has_graders && self.settings.scoring) && groups[0].name == "sample" {
            groups[0].scale(0.0);
        }
        Ok((groups, plan))
    }

    /// Removes the groups without cases, and the conditions that name them.
    fn prune(&mut self, groups: &mut Vec<Group>, removed: &mut BTreeSet<String>) {
        groups.retain_mut(|group| {
            group.require_pass.retain(|name| !removed.contains(name));
            self.prune(&mut group.groups, removed);
            if !group.tests.is_empty() || !group.groups.is_empty() {
                return true;
            }
            if group.name.contains('/') {
                self.gaps.push(format!("data/{} has no cases", group.name));
            }
            removed.insert(group.name.clone());
            false
        });
    }

    fn keys(&self, file: &PackageFile) -> anyhow::Result<Keys> {
        let text = self.files.text(&file.path)?;
        let text = self.settings.expand(self.files, &file.path, text)?;
        self.files.budget.parse(&file.path, &text)
    }

    /// Returns a copy of the settings for the group or case `name`.
    fn copy(&self, name: &str, inherited: &Inherited) -> anyhow::Result<Inherited> {
        let args = inherited.args.iter().chain(&inherited.validator_args);
        let args = args
            .chain(inherited.input_args.keys())
            .chain(inherited.input_args.values().flatten());
        self.files
            .budget
            .spend_on_texts(&format!("data/{name}"), args)?;
        Ok(inherited.clone())
    }

    fn group(
        &mut self,
        name: &str,
        directory: Directory,
        mut inherited: Inherited,
    ) -> anyhow::Result<Group> {
        let mut group = Group::new(name);
        let is_top = !name.contains('/');
        if !is_top {
            group.aggregation = Aggregation::PassFail;
        } else if name == "secret" {
            group.max_score = Some(100.0);
        }
        if self.scoring == Scoring::Domjudge {
            inherited.grading = Grading::default();
        }
        if let Some(file) = &directory.settings {
            let keys = self.keys(file)?;
            self.inherit(keys, &mut inherited, Some(&mut group))?;
        }
        group.grading = inherited.grading.clone();
        self.fill(&mut group, directory, &inherited)?;
        group.tests.sort_by(|one, other| one.name.cmp(&other.name));
        if self.settings.scoring && !self.has_graders {
            self.score(&mut group)?;
        }
        Ok(group)
    }

    /// Adds the cases and groups of a directory. In the newer form, a directory without settings is no
    /// group of its own.
    fn fill(
        &mut self,
        group: &mut Group,
        mut directory: Directory,
        inherited: &Inherited,
    ) -> anyhow::Result<()> {
        let prefix = &group.name.clone();
        for (name, files) in directory.tests {
            let own = directory.test_files.remove(&name).unwrap_or_default();
            let path = format!("{prefix}/{name}");
            group.tests.extend(self.test(path, files, own, inherited)?);
        }
        if let Some(name) = directory.test_files.keys().next() {
            bail!("data/{prefix}/{name}.files belongs to no test case: {name}.in is missing");
        }
        for (name, inner) in directory.directories {
            let path = format!("{prefix}/{name}");
            if self.has_graders || inner.settings.is_some() {
                let inherited = self.copy(&path, inherited)?;
                group.groups.push(self.group(&path, inner, inherited)?);
                continue;
            }
            let mut part = Group::new(&path);
            self.fill(&mut part, inner, inherited)?;
            group.tests.append(&mut part.tests);
            group.groups.append(&mut part.groups);
        }
        Ok(())
    }

    fn test(
        &mut self,
        name: String,
        mut files: BTreeMap<String, PackageFile>,
        own: BTreeMap<String, PackageFile>,
        inherited: &Inherited,
    ) -> anyhow::Result<Option<Test>> {
        let (input, mut answer) = (files.remove("in"), files.remove("ans"));
        if self.settings.is_legacy && input.is_some() {
            answer = answer.or_else(|| files.remove("out"));
        }
        if let (Some(half), None) | (None, Some(half)) = (&input, &answer)
            && !is_valid(&name)
        {
            self.warnings
                .push(format!("{} is skipped: {VALID_NAMES}", half.path));
            return Ok(None);
        }
        let settings = input.as_ref().and_then(|_| files.remove("yaml"));
        // Notes and pictures may lie beside the cases.
        files.retain(|extension, _| !DESCRIPTION.contains(&extension.as_str()));
        let skipped =
            |file: &PackageFile| format!("{} is skipped: it belongs to no test case", file.path);
        self.warnings.extend(files.values().map(skipped));
        if input.is_none() && answer.is_none() {
            return Ok(None);
        }
        let input = input
            .with_context(|| format!("data/{name}.ans has no input: data/{name}.in is missing"))?;
        let answer = answer
            .with_context(|| format!("data/{name}.in has no answer: data/{name}.ans is missing"))?;
        let mut inherited = self.copy(&name, inherited)?;
        if let Some(file) = settings {
            let keys = self.keys(&file)?;
            self.inherit(keys, &mut inherited, None)?;
        }
        Ok(Some(Test {
            answer,
            args: inherited.args,
            files: own,
            input,
            is_public: inherited.is_public,
            name,
            points: None,
            input_args: inherited.input_args,
            validator_args: inherited.validator_args,
        }))
    }

    /// Applies the settings of a group or a case.
    fn inherit(
        &mut self,
        mut keys: Keys,
        inherited: &mut Inherited,
        group: Option<&mut Group>,
    ) -> anyhow::Result<()> {
        if let Some(args) = keys.words("args")? {
            inherited.args = args;
        }
        for name in ["output_validator_args", "output_validator_flags"] {
            if let Some(args) = keys.flags(name)? {
                inherited.validator_args = [self.settings.validator_args.clone(), args].concat();
            }
        }
        match keys.boolean("full_feedback")? {
            Some(false) => inherited.is_public = false,
            // It asks to show a case after a failure, but a visible one can be read at any time.
            Some(true) if !inherited.is_public => {
                let unused = keys.error("full_feedback is not used: only samples are visible");
                self.warnings.push(unused.to_string());
            }
            _ => {}
        }
        for name in ["input_validator_args", "input_validator_flags"] {
            if keys.has(name) {
                inherited.input_args = input_args(&mut keys, name)?;
            }
        }
        keys.skip(&OTHER_PROGRAMS);
        match group {
            Some(_) if self.has_graders => {
                inherited.grading.take(&mut keys, self.warnings)?;
            }
            Some(group) if !group.name.is_empty() => {
                let mut draft = keys.keys("scoring")?;
                read_scoring(&mut draft, "aggregation", "score", group)?;
                draft.finish(self.warnings);
                read_scoring(&mut keys, "score_aggregation", "max_score", group)?;
            }
            _ => {}
        }
        keys.finish(self.warnings);
        Ok(())
    }

    /// Sets the scores of the cases of a group in the newer form.
    fn score(&mut self, group: &mut Group) -> anyhow::Result<()> {
        if !group.tests.is_empty() && !group.groups.is_empty() {
            self.warnings.push(format!(
                "data/{} has groups, so each case beside them is worth 1 point",
                group.name
            ));
        }
        let points = match group.aggregation {
            Aggregation::Sum => {
                let number = u32::try_from(group.tests.len()).unwrap_or(u32::MAX);
                group
                    .max_score
                    .map(|score| score / f64::from(number.max(1)))
            }
            _ => group.max_score,
        };
        for test in &mut group.tests {
            test.points = points;
        }
        let bounded = group.max_score.is_some();
        let inner = group.groups.iter().find(|group| group.max_score.is_none());
        if let Some(inner) = inner.filter(|_| bounded) {
            let (inner, name) = (&inner.name, &group.name);
            bail!("data/{inner}: max_score is missing, and data/{name} has one");
        }
        let counts = group.name.starts_with("secret");
        ensure!(
            !counts || group.aggregation != Aggregation::PassFail || group.max_score.is_some(),
            "data/{}: a group that passes or fails needs a max_score",
            group.name
        );
        Ok(())
    }
}

/// Takes the arguments of input validators: for all of them, or by their names.
fn input_args(keys: &mut Keys, key: &str) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
    if !keys.is_mapping(key) {
        return Ok([(String::new(), keys.words(key)?.unwrap_or_default())].into());
    }
    let mut own = keys.keys(key)?;
    if let Some(flags) = own.words("flags")? {
        return Ok([(own.text("name")?.unwrap_or_default(), flags)].into());
    }
    let named = own.names().into_iter().map(|name| {
        let args = own.words(&name)?.unwrap_or_default();
        Ok((name, args))
    });
    named.collect()
}

/// Checks that groups require only groups before them. `names` has those.
fn check_required(group: &Group, names: &mut BTreeSet<String>) -> anyhow::Result<()> {
    let unknown = group
        .require_pass
        .iter()
        .find(|name| !names.contains(*name));
    if let Some(unknown) = unknown {
        let name = &group.name;
        bail!("data/{name}: require_pass: no group {unknown} is before this one");
    }
    let inner = group.groups.iter();
    inner
        .clone()
        .try_for_each(|group| check_required(group, names))?;
    names.insert(group.name.clone());
    Ok(())
}

/// Takes the settings with which the newer form computes scores. Its drafts have other keys.
fn read_scoring(
    keys: &mut Keys,
    aggregation_key: &str,
    score_key: &str,
    group: &mut Group,
) -> anyhow::Result<()> {
    if let Some(aggregation) = keys.text(aggregation_key)? {
        group.aggregation = match aggregation.as_str() {
            "pass-fail" => Aggregation::PassFail,
            "sum" => Aggregation::Sum,
            "min" => Aggregation::Min,
            _ => bail!(keys.error(format!(
                "{aggregation_key} must be pass-fail, sum or min, not {aggregation}"
            ))),
        };
    }
    if let Some(score) = keys.text(score_key)? {
        let number = score
            .parse()
            .ok()
            .filter(|score| (0.0..=MAX_SCORE).contains(score));
        ensure!(
            number.is_some() || score == "unbounded",
            keys.error(format!(
                "{score_key} must be a number or unbounded, not {score}"
            ))
        );
        group.max_score = number;
    }
    if let Some(names) = keys.words("require_pass")? {
        let name = |name: String| {
            name.trim_start_matches("data/")
                .trim_end_matches('/')
                .to_owned()
        };
        group.require_pass = names.into_iter().map(name).collect();
    }
    let analysed = keys.text("static_validation_score")?.is_some();
    ensure!(
        !analysed,
        keys.error("static_validation_score: static validators are not supported")
    );
    Ok(())
}
