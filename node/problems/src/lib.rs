//! Reader of problem packages: those of Kattis and DOMjudge (`2025-09`, `legacy` and `legacy-icpc`),
//! those of Polygon, and plain directories of inputs and answers.
//!
//! - [`Files`]: the files of a package, in a directory or a ZIP archive
//! - [`ProblemSettings`], [`Timing`]: `problem.yaml`, and the time limit
//! - [`Group`], [`Test`]: test data
//! - [`PackageProgram`], [`Solution`]: validators, and reference solutions with the verdicts they stand for
//!
//! Packages come from many hands. What the reader does not use is listed; a key or file that it
//! does not know is a warning; what would make the judge wrong is an error that names the file, or a
//! [gap](Package::gaps) if somebody may want the package without it.

mod budget;
mod data;
mod domjudge;
mod files;
mod generators;
mod glob;
mod grader;
mod grading;
mod group;
pub mod handins;
mod layout;
mod lines;
pub mod naming;
mod plain;
mod polygon;
mod programs;
#[cfg(test)]
mod properties;
mod rule;
mod settings;
mod solutions;
mod statement;
mod timing;
mod xml;
mod yaml;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::ensure;
use quorun_text::Encoding;

pub use files::{Files, PackageFile};
pub use grader::GradingPlan;
pub use grading::Scoring;
pub use group::{Aggregation, Group, Test};
pub use layout::{FUNCTION_FILE, Layout};
pub use programs::{PackageProgram, is_header, is_source};
pub use rule::{Outcome, Rule, TestOutcome};
pub use settings::{Limits, ProblemSettings};
pub use solutions::Solution;
pub use timing::Timing;
pub use yaml::{as_json as yaml_as_json, as_json_text as yaml_as_json_text};

/// Choices that a package leaves to its reader.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// Read inputs and answers without settings, whatever the format.
    pub plain: bool,
    /// Directory outside the package to whose files links may lead.
    pub links_within: Option<PathBuf>,
    /// Reading of the scores. By default it is DOMjudge's if a solution states a score in its way.
    pub scoring: Option<Scoring>,
    /// Encoding of the settings, statements, sources and cases that are not UTF-8.
    pub encoding: Option<&'static Encoding>,
}

/// A problem package.
pub struct Package {
    /// Files of the package.
    pub files: Files,
    /// Settings of the problem.
    pub settings: ProblemSettings,
    /// Outermost groups, such as `sample` and `secret`. Each has cases.
    pub groups: Vec<Group>,
    /// Validators, which must all accept an output. Without one, the format decides.
    pub validators: Vec<PackageProgram>,
    /// Interactor of Polygon. The validator checks what it writes.
    pub interactor: Option<PackageProgram>,
    /// Settings of the groups, if only a grader program can apply them.
    pub plan: Option<GradingPlan>,
    /// The package's own grader, if a group uses it.
    pub grader: Option<PackageProgram>,
    /// Programs that must accept each input.
    pub input_validators: Vec<PackageProgram>,
    /// Files and directories that have no part in judging, such as the statement.
    pub unused: BTreeSet<String>,
    /// Files that are added to submissions, by language. `default` has those for the others.
    pub included: BTreeMap<String, BTreeMap<String, PackageFile>>,
    /// Reference solutions.
    pub solutions: Vec<Solution>,
    /// Parts of the package that are not used, although they look as if they should be.
    pub warnings: Vec<String>,
    /// Cases that are missing and settings that are not supported, without which verdicts are wrong.
    pub gaps: Vec<String>,
}

impl Package {
    /// Reads a package from a directory or a ZIP archive. The content of tests stays there.
    ///
    /// # Errors
    /// Returns an error that names the file if the package is not valid, or asks for something that
    /// is not supported.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        Self::read_with(path, &ReadOptions::default())
    }

    /// Reads a package with these choices.
    ///
    /// # Errors
    /// Returns the errors of [`read`](Self::read).
    pub fn read_with(path: &Path, options: &ReadOptions) -> anyhow::Result<Self> {
        let mut package = Self::read_files(Files::open(path, options)?, options)?;
        let cases = package.tests().flat_map(|test| [&test.input, &test.answer]);
        package.files.cases = cases.map(|file| file.path.clone()).collect();
        Ok(package)
    }

    fn read_files(files: Files, options: &ReadOptions) -> anyhow::Result<Self> {
        let layout = files.layout;
        if layout == Layout::Polygon {
            return polygon::read(files);
        }
        let mut own = Self::new(files, ProblemSettings::new(true));
        if layout != Layout::Plain {
            own.settings = ProblemSettings::read(&own.files, &mut own.warnings)?;
        }
        domjudge::complete(&mut own.settings, &own.files, &mut own.warnings)?;
        own.read_programs()?;
        if layout == Layout::Kattis {
            let reader = data::Reader {
                scoring: options.scoring.map_or_else(|| own.guess_scoring(), Ok)?,
                files: &own.files,
                settings: &own.settings,
                has_validator: !own.validators.is_empty(),
                has_graders: own.settings.is_legacy,
                warnings: &mut own.warnings,
                gaps: &mut own.gaps,
                unused: &mut own.unused,
            };
            (own.groups, own.plan) = reader.read()?;
            own.check_generated_cases();
        } else {
            own.groups = plain::groups(&own.files, &own.settings, &mut own.warnings)?;
            own.unused = own.beside_cases();
            own.check_secret_cases();
        }
        own.read_grader()?;
        own.bound_partial_solutions();
        Ok(own)
    }

    /// Returns the path and the text of the statement, if it is not only a PDF.
    pub fn statement(&self, warnings: &mut Vec<String>) -> Option<(String, String)> {
        statement::read(&self.files, &self.settings, warnings)
    }

    /// Returns the content of the file at a path from the directory of another one.
    ///
    /// # Errors
    /// Returns an error if the file is there, but cannot be read or is too large.
    pub fn beside(&self, other: &str, path: &str) -> anyhow::Result<Option<Vec<u8>>> {
        let directory = other
            .rsplit_once('/')
            .map_or("", |(directory, _)| directory);
        let Some(file) = files::join(directory, path).and_then(|path| self.files.get(&path)) else {
            return Ok(None);
        };
        ensure!(
            !file.path.starts_with("data/secret/"),
            "it is among the secret data"
        );
        let content = self.files.bytes(&file.path)?;
        ensure!(content.is_some(), "it is too large");
        Ok(content)
    }

    /// Returns the names and texts of the files that a submission begins with.
    pub fn starter(&self, warnings: &mut Vec<String>) -> BTreeMap<String, String> {
        statement::starter(&self.files, warnings)
    }

    fn new(mut files: Files, settings: ProblemSettings) -> Self {
        Self {
            warnings: std::mem::take(&mut files.warnings),
            unused: std::mem::take(&mut files.unused),
            files,
            settings,
            groups: Vec::new(),
            validators: Vec::new(),
            interactor: None,
            plan: None,
            grader: None,
            input_validators: Vec::new(),
            included: BTreeMap::new(),
            solutions: Vec::new(),
            gaps: Vec::new(),
        }
    }

    fn check_secret_cases(&mut self) {
        if self.tests().all(|test| test.is_public) {
            self.gaps.push("all cases are samples".to_owned());
        }
    }

    fn check_generated_cases(&mut self) {
        let path = layout::GENERATORS;
        let secret = self.tests().filter(|test| test.name.starts_with("secret/"));
        let found = secret.count();
        match generators::secret_cases(&self.files) {
            Ok(listed) if listed > found => self.gaps.push(format!(
                "{path} lists {listed} secret cases, but data/secret has {found}"
            )),
            Ok(_) => {}
            Err(error) => self
                .warnings
                .push(format!("{path} is not compared with the data: {error:#}")),
        }
    }

    fn read_programs(&mut self) -> anyhow::Result<()> {
        let (files, settings, warnings) = (&self.files, &self.settings, &mut self.warnings);
        self.validators = programs::validators(files, settings.is_legacy, warnings)?;
        let has_source = layout::OUTPUT_VALIDATORS
            .iter()
            .flat_map(|directory| files.directory(directory))
            .any(|(name, _)| !name.ends_with(".md") && !name.ends_with(".txt"));
        if has_source && self.validators.is_empty() && settings.custom_validator.is_none() {
            self.gaps
                .push("the output validator has no known language".to_owned());
        }
        if settings.custom_validator == Some(false) && !self.validators.is_empty() {
            warnings.push(
                "the validators are not used: problem.yaml has validation: default".to_owned(),
            );
            self.validators.clear();
        }
        let needed = settings.custom_validator == Some(true)
            || settings.interactive
            || settings.passes.is_some();
        ensure!(
            !needed || !self.validators.is_empty(),
            "the problem needs a validator of its own: output_validator has none"
        );
        for directory in layout::INPUT_VALIDATORS {
            self.input_validators
                .extend(programs::programs(files, directory, warnings)?);
        }
        self.solutions = solutions::solutions(files, settings, warnings)?;
        self.included = programs::included(files, warnings);
        Ok(())
    }

    fn read_grader(&mut self) -> anyhow::Result<()> {
        let mut found = programs::programs(&self.files, "graders", &mut self.warnings)?;
        if let Some(name) = self.plan.as_ref().and_then(|plan| plan.custom.as_ref()) {
            let count = found.len();
            ensure!(
                count == 1,
                "data/{name} has grading: custom, so graders must have one program, not {count}"
            );
            self.grader = found.pop();
        }
        self.warnings.extend(
            found
                .iter()
                .map(|own| format!("{} is not used: no group has grading: custom", own.path)),
        );
        Ok(())
    }

    /// Returns the reading of the scores that the package was probably written for.
    fn guess_scoring(&mut self) -> anyhow::Result<Scoring> {
        if !self.settings.scoring || !self.settings.is_legacy {
            return Ok(Scoring::Kattis);
        }
        for Solution { program, .. } in &self.solutions {
            let text = self
                .files
                .lossy_text(&program.files[&program.entrypoint].path)?;
            if solutions::annotated_score(&text).is_some() {
                self.warnings.push(format!(
                    "scores are DOMjudge's, because {} has @EXPECTED_SCORE@; see --scoring",
                    program.path
                ));
                return Ok(Scoring::Domjudge);
            }
        }
        if self.files.top(layout::INI).is_some() {
            self.warnings
                .push("scores are those of Kattis, not DOMjudge's; see --scoring".to_owned());
        }
        Ok(Scoring::Kattis)
    }

    /// Returns the files of a plain or flat package that are not used.
    fn beside_cases(&self) -> BTreeSet<String> {
        let paths = self.files.all().map(|file| file.path);
        let mut unused: BTreeSet<String> = paths
            .filter(|path| !layout::is_part(path) || layout::top(path) == "data")
            .collect();
        let cases = self
            .tests()
            .flat_map(|test| [&test.input.path, &test.answer.path]);
        for path in cases.chain(self.solutions.iter().map(|solution| &solution.program.path)) {
            unused.remove(path);
        }
        unused
    }

    /// Expects less than all points of the solutions that are partially accepted.
    fn bound_partial_solutions(&mut self) {
        let partial = match self.plan.as_ref().map(|plan| &plan.tree["range"]) {
            Some(range) if self.settings.minimizes => range[0]
                .as_f64()
                .map(|least| (least + 0.001, f64::INFINITY)),
            Some(range) => range[1].as_f64().map(|most| (0.0, most - 0.001)),
            None => self
                .groups
                .iter()
                .map(Group::most)
                .sum::<Option<f64>>()
                .map(|most| (0.0, most - 0.001)),
        };
        for Solution { program, rules } in &mut self.solutions {
            if program.path.starts_with("submissions/partially_accepted/")
                && let Some(rule) = rules.first_mut()
            {
                if self.settings.scoring {
                    rule.score = rule.score.or(partial);
                } else if rule.permitted == rule::ALL {
                    rule.required
                        .retain(|outcome| *outcome != Outcome::Accepted);
                }
            }
        }
    }

    /// Gives the programs in the language `code` another one, which submissions may then use too.
    /// Returns whether there are such programs.
    pub fn replace_language(&mut self, code: &str, language: &str) -> bool {
        self.add_dialect(code, language);
        let solutions = self
            .solutions
            .iter_mut()
            .map(|solution| &mut solution.program);
        let programs = solutions
            .chain(&mut self.validators)
            .chain(&mut self.interactor)
            .chain(&mut self.grader)
            .chain(&mut self.input_validators);
        let mut own = programs
            .filter(|program| program.language.as_deref() == Some(code))
            .peekable();
        let found = own.peek().is_some();
        own.for_each(|program| program.language = Some(language.to_owned()));
        found
    }

    /// Applies the permission and the included files of the language `code` to another one too.
    pub fn add_dialect(&mut self, code: &str, language: &str) {
        if let Some(files) = self.included.get(code).cloned() {
            self.included.entry(language.to_owned()).or_insert(files);
        }
        let permits = |name| self.settings.languages.iter().any(|own| own == name);
        if permits(code) && !permits(language) {
            self.settings.languages.push(language.to_owned());
        }
    }

    /// Returns all cases in their order.
    pub fn tests(&self) -> impl Iterator<Item = &Test> {
        self.groups.iter().flat_map(Group::all_tests)
    }

    /// Returns the source of a program or an included file, with the constants of the problem.
    /// Returns `None` if the file is not text, or too long for a text.
    ///
    /// # Errors
    /// Returns an error that names the file if it cannot be read, or exceeds a limit.
    pub fn source(&self, file: &PackageFile) -> anyhow::Result<Option<String>> {
        let mut text = self.files.source(&file.path, is_source(&file.path))?;
        if file.path.ends_with("/testlib.h") {
            // Older versions count on a header that GCC 14 does not include by itself.
            text = text.map(|text| format!("#include <stdint.h>\n#line 1\n{text}"));
        }
        let is_validator = layout::OUTPUT_VALIDATORS.contains(&layout::top(&file.path));
        if is_validator && !self.settings.scoring && self.plan.is_none() {
            // Judges ignore the score in a pass-fail problem, but a cluster takes any that it finds.
            text = text.map(|text| text.replace("score.txt", "score.off"));
        }
        let expand = |text| self.settings.expand(&self.files, &file.path, text);
        text.map(expand).transpose()
    }
}
