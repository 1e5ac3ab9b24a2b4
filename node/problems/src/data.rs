//! Test data: cases and the groups that they are in.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail, ensure};

use crate::files::{Files, PackageFile};
use crate::settings::ProblemSettings;
use crate::yaml::Keys;

/// A group of test cases: `sample`, `secret`, or a folder in one of them.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// Path below `data`, such as `secret/large`.
    pub name: String,
    /// How the score follows from those of the cases and groups in it.
    pub aggregation: Aggregation,
    /// Maximum score, unless it is unbounded.
    pub max_score: Option<f64>,
    /// Groups whose cases must all be accepted before this one counts.
    pub require_pass: Vec<String>,
    /// The other cases need not run after one that was not accepted.
    pub stops: bool,
    /// Cases of the group, in their order.
    pub tests: Vec<Test>,
    /// Groups in the group, in their order.
    pub groups: Vec<Group>,
}

/// Way to compute the score of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aggregation {
    /// The maximum score if all cases are accepted, otherwise 0.
    PassFail,
    /// Sum of the scores.
    Sum,
    /// Least score.
    Min,
    /// Greatest score.
    Max,
    /// Mean of the scores.
    Average,
}

/// A test case.
#[derive(Clone, Debug, PartialEq)]
pub struct Test {
    /// Path below `data` without extension, such as `secret/large/1`.
    pub name: String,
    /// Standard input, or the input of the validator of an interactive problem.
    pub input: PackageFile,
    /// Answer for the validator.
    pub answer: PackageFile,
    /// Arguments of the submission.
    pub args: Vec<String>,
    /// Arguments of the validator.
    pub validator_args: Vec<String>,
    /// Files that are added to the folder of the submission, by name.
    pub files: BTreeMap<String, PackageFile>,
    /// Users may see the case after they failed it.
    pub is_public: bool,
    /// Score of an accepted output, unless the validator sets it: without a bound, it must.
    pub points: Option<f64>,
}

/// Settings that groups and cases take over from the folder around them.
#[derive(Clone)]
struct Inherited {
    args: Vec<String>,
    validator_args: Vec<String>,
    is_public: bool,
    legacy: Legacy,
}

/// Settings of a group in the older form. All of them are inherited.
#[derive(Clone)]
struct Legacy {
    aggregation: Aggregation,
    accept_score: f64,
    max_score: Option<f64>,
    stops: bool,
    ignores_sample: bool,
}

/// A folder of test data.
#[derive(Default)]
struct Folder {
    /// Files of the cases, by name and by extension.
    tests: BTreeMap<String, BTreeMap<String, PackageFile>>,
    /// Folders with the files of a case, by its name.
    test_files: BTreeMap<String, BTreeMap<String, PackageFile>>,
    settings: Option<PackageFile>,
    folders: BTreeMap<String, Folder>,
}

/// Names of the settings of a group, now and in older packages.
const GROUP_SETTINGS: [&str; 2] = ["test_group.yaml", "testdata.yaml"];
/// Extensions of the files of a case that say nothing about judging.
const DESCRIPTION: [&str; 15] = [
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
    "png",
    "svg",
    "txt",
];
/// Maximum score of a group.
const MAX_SCORE: f64 = 1e9;
/// Keys that do not concern submissions.
const OTHER_PROGRAMS: [&str; 6] = [
    "description",
    "hint",
    "input_validator_args",
    "input_validator_flags",
    "input_visualizer_args",
    "output_visualizer_args",
];

impl Folder {
    fn add(&mut self, path: &str, file: PackageFile) {
        let Some((top, rest)) = path.split_once('/') else {
            if GROUP_SETTINGS.contains(&path) {
                // The newer name comes first, and wins.
                self.settings.get_or_insert(file);
            } else if let Some((name, extension)) = split(path) {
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
                .folders
                .entry(top.to_owned())
                .or_default()
                .add(rest, file),
        }
    }
}

/// Splits a file name into the name of a case and an extension, which may have two parts.
fn split(file: &str) -> Option<(&str, &str)> {
    let double = [".in.", ".ans."].iter().find_map(|inner| file.find(inner));
    match double {
        Some(place) => Some((&file[..place], &file[place + 1..])),
        None => file.rsplit_once('.'),
    }
}

/// Reads test data.
pub struct Reader<'a> {
    pub files: &'a Files,
    pub settings: &'a ProblemSettings,
    pub warnings: &'a mut Vec<String>,
}

impl Reader<'_> {
    /// Returns the groups `sample`, if there is one, and `secret`.
    ///
    /// # Errors
    /// Returns an error that names the file if a case is incomplete or a setting is wrong.
    pub fn read(mut self) -> anyhow::Result<Vec<Group>> {
        let mut data = Folder::default();
        for (path, file) in self.files.folder("data") {
            data.add(&path, file);
        }
        let mut inherited = Inherited {
            args: Vec::new(),
            validator_args: self.settings.validator_args.clone(),
            is_public: false,
            legacy: Legacy {
                aggregation: Aggregation::Sum,
                accept_score: 1.0,
                max_score: None,
                stops: true,
                ignores_sample: false,
            },
        };
        if let Some(file) = &data.settings {
            let keys = self.keys(file)?;
            let mut top = empty("");
            self.inherit(keys, &mut inherited, &mut top)?;
        }
        let ignores_sample = inherited.legacy.ignores_sample || !self.settings.is_legacy;
        let mut groups = Vec::new();
        for name in ["sample", "secret"] {
            let Some(folder) = data.folders.remove(name) else {
                continue;
            };
            let mut inherited = inherited.clone();
            inherited.is_public = name == "sample";
            let mut group = self.group(name, folder, inherited)?;
            if name == "sample" && ignores_sample {
                unscored(&mut group);
            }
            groups.push(group);
        }
        let secret = groups
            .iter()
            .any(|group| group.name == "secret" && has_tests(group));
        ensure!(
            secret,
            "no test cases: data/secret has no files that end with .in"
        );
        let mut names = BTreeSet::new();
        groups
            .iter()
            .try_for_each(|group| check_required(group, &mut names))?;
        Ok(groups)
    }

    fn keys(&self, file: &PackageFile) -> anyhow::Result<Keys> {
        let text = self.files.text(&file.path)?;
        let text = self.settings.expand(self.files, &file.path, text)?;
        self.files.budget.parse(&file.path, &text)
    }

    /// Returns a copy of the settings for the group or case `name`.
    fn copy(&self, name: &str, inherited: &Inherited) -> anyhow::Result<Inherited> {
        let args = inherited.args.iter().chain(&inherited.validator_args);
        self.files
            .budget
            .spend_on_texts(&format!("data/{name}"), args)?;
        Ok(inherited.clone())
    }

    fn group(
        &mut self,
        name: &str,
        folder: Folder,
        mut inherited: Inherited,
    ) -> anyhow::Result<Group> {
        let mut group = empty(name);
        let is_top = !name.contains('/');
        if !is_top {
            group.aggregation = Aggregation::PassFail;
        } else if name == "secret" {
            group.max_score = Some(100.0);
        }
        if let Some(file) = &folder.settings {
            let keys = self.keys(file)?;
            self.inherit(keys, &mut inherited, &mut group)?;
        }
        if self.settings.is_legacy {
            let Legacy {
                aggregation,
                max_score,
                stops,
                ..
            } = inherited.legacy;
            (group.aggregation, group.max_score, group.stops) = (aggregation, max_score, stops);
        }
        self.fill(&mut group, folder, &inherited)?;
        group.tests.sort_by(|one, other| one.name.cmp(&other.name));
        if self.settings.scoring {
            self.score(&mut group, &inherited)?;
        }
        Ok(group)
    }

    /// Adds the cases and groups of a folder. In the newer form, a folder without settings is no
    /// group of its own.
    fn fill(
        &mut self,
        group: &mut Group,
        mut folder: Folder,
        inherited: &Inherited,
    ) -> anyhow::Result<()> {
        let prefix = &group.name.clone();
        for (name, files) in folder.tests {
            let own = folder.test_files.remove(&name).unwrap_or_default();
            let path = format!("{prefix}/{name}");
            group.tests.extend(self.test(path, files, own, inherited)?);
        }
        if let Some(name) = folder.test_files.keys().next() {
            bail!("data/{prefix}/{name}.files belongs to no test case: {name}.in is missing");
        }
        for (name, inner) in folder.folders {
            let path = format!("{prefix}/{name}");
            if self.settings.is_legacy || inner.settings.is_some() {
                let inherited = self.copy(&path, inherited)?;
                group.groups.push(self.group(&path, inner, inherited)?);
                continue;
            }
            let mut part = empty(&path);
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
        let (input, answer) = (files.remove("in"), files.remove("ans"));
        if input.is_none() && answer.is_none() {
            // Notes and pictures may lie beside the cases.
            let known = |extension: &String| DESCRIPTION.contains(&extension.as_str());
            let unknown = files.iter().find(|(extension, _)| !known(extension));
            let skipped = unknown
                .map(|(_, file)| format!("{} is skipped: it belongs to no test case", file.path));
            self.warnings.extend(skipped);
            return Ok(None);
        }
        let input = input
            .with_context(|| format!("data/{name}.ans has no input: data/{name}.in is missing"))?;
        let answer = match (answer, files.remove("out")) {
            (Some(answer), _) => answer,
            (None, Some(output)) if self.settings.is_legacy => output,
            _ => bail!("data/{name}.in has no answer: data/{name}.ans is missing"),
        };
        let mut inherited = self.copy(&name, inherited)?;
        if let Some(file) = files.remove("yaml") {
            let keys = self.keys(&file)?;
            self.inherit(keys, &mut inherited, &mut empty(""))?;
        }
        Ok(Some(Test {
            answer,
            args: inherited.args,
            files: own,
            input,
            is_public: inherited.is_public,
            name,
            points: None,
            validator_args: inherited.validator_args,
        }))
    }

    /// Applies the settings of a group or a case.
    fn inherit(
        &mut self,
        mut keys: Keys,
        inherited: &mut Inherited,
        group: &mut Group,
    ) -> anyhow::Result<()> {
        if let Some(args) = keys.words("args")? {
            inherited.args = args;
        }
        for name in ["output_validator_args", "output_validator_flags"] {
            if let Some(args) = keys.flags(name)? {
                inherited.validator_args = [self.settings.validator_args.clone(), args].concat();
            }
        }
        if let Some(is_public) = keys.boolean("full_feedback")? {
            inherited.is_public = is_public;
        }
        keys.skip(&OTHER_PROGRAMS);
        if self.settings.is_legacy {
            inherit_legacy(&mut keys, &mut inherited.legacy)?;
        } else if !group.name.is_empty() {
            read_scoring(&mut keys, group)?;
        }
        keys.finish(self.warnings);
        Ok(())
    }

    /// Sets the scores of the cases of a group.
    fn score(&self, group: &mut Group, inherited: &Inherited) -> anyhow::Result<()> {
        let points = match group.aggregation {
            _ if self.settings.is_legacy => Some(inherited.legacy.accept_score),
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
        let bounded = self.settings.is_legacy || group.max_score.is_some();
        let inner = group.groups.iter().find(|group| group.max_score.is_none());
        if let Some(inner) = inner.filter(|_| bounded && !self.settings.is_legacy) {
            let (inner, name) = (&inner.name, &group.name);
            bail!("data/{inner}/test_group.yaml: max_score is missing, and data/{name} has one");
        }
        let counts = group.name.starts_with("secret") && !self.settings.is_legacy;
        ensure!(
            !counts || group.aggregation != Aggregation::PassFail || group.max_score.is_some(),
            "data/{}/test_group.yaml: a group that passes or fails needs a max_score",
            group.name
        );
        Ok(())
    }
}

/// Returns an empty group.
fn empty(name: &str) -> Group {
    Group {
        aggregation: Aggregation::Sum,
        groups: Vec::new(),
        max_score: None,
        name: name.to_owned(),
        require_pass: Vec::new(),
        stops: false,
        tests: Vec::new(),
    }
}

fn has_tests(group: &Group) -> bool {
    !group.tests.is_empty() || group.groups.iter().any(has_tests)
}

/// Checks that groups require only groups before them. `names` has those.
fn check_required(group: &Group, names: &mut BTreeSet<String>) -> anyhow::Result<()> {
    let unknown = group
        .require_pass
        .iter()
        .find(|name| !names.contains(*name));
    if let Some(unknown) = unknown {
        let name = &group.name;
        bail!("data/{name}/test_group.yaml: require_pass: no group {unknown} is before this one");
    }
    let inner = group.groups.iter();
    inner
        .clone()
        .try_for_each(|group| check_required(group, names))?;
    names.insert(group.name.clone());
    Ok(())
}

/// Removes the scores of a group that is judged and does not count.
fn unscored(group: &mut Group) {
    group.max_score = Some(0.0);
    for test in &mut group.tests {
        test.points = Some(0.0);
    }
    group.groups.iter_mut().for_each(unscored);
}

/// Takes the settings with which the newer form computes scores.
fn read_scoring(keys: &mut Keys, group: &mut Group) -> anyhow::Result<()> {
    if let Some(aggregation) = keys.text("score_aggregation")? {
        group.aggregation = match aggregation.as_str() {
            "pass-fail" => Aggregation::PassFail,
            "sum" => Aggregation::Sum,
            "min" => Aggregation::Min,
            _ => bail!(keys.error(format!(
                "score_aggregation must be pass-fail, sum or min, not {aggregation}"
            ))),
        };
    }
    if let Some(score) = keys.text("max_score")? {
        let number = score
            .parse()
            .ok()
            .filter(|score| (0.0..=MAX_SCORE).contains(score));
        ensure!(
            number.is_some() || score == "unbounded",
            keys.error(format!(
                "max_score must be a number or unbounded, not {score}"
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

/// Takes the settings of the older form.
fn inherit_legacy(keys: &mut Keys, legacy: &mut Legacy) -> anyhow::Result<()> {
    if let Some(reaction) = keys.text("on_reject")? {
        legacy.stops = match reaction.as_str() {
            "break" | "first_error" => true,
            "continue" | "worst_error" | "grade" => false,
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
    for flag in keys.words("grader_flags")?.unwrap_or_default() {
        match flag.as_str() {
            "sum" => legacy.aggregation = Aggregation::Sum,
            "avg" => legacy.aggregation = Aggregation::Average,
            "min" => legacy.aggregation = Aggregation::Min,
            "max" => legacy.aggregation = Aggregation::Max,
            "ignore_sample" => legacy.ignores_sample = true,
            "worst_error" | "first_error" | "always_accept" | "accept_if_any_accepted" => {}
            _ => bail!(keys.error(format!("grader_flags: {flag} is unknown"))),
        }
    }
    if let Some(score) = keys.number("accept_score", 0.0)? {
        legacy.accept_score = score;
    }
    let rejected = keys.number("reject_score", 0.0)?.unwrap_or(0.0);
    ensure!(rejected == 0.0, keys.error("reject_score must be 0"));
    if let Some((_, most)) = keys.range("range")? {
        legacy.max_score = Some(most).filter(|most| most.is_finite());
    }
    Ok(())
}
