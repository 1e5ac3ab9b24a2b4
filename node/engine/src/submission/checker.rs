//! Checker or interactor of a submission.

use quorun_api::problems::DEFAULT_TOLERANCE;
use quorun_judge::checker_files;
use quorun_model::{Checker, CheckerProgram, Protocol, Tolerance, Words};

use super::draft::{DraftChecker, DraftJudge};
use super::error::Invalid;
use super::rules::{Rules, words};
use super::source_files::is_below;
use crate::limits::LEAST;
use crate::wording::quoted;

/// The runs that a checker or an interactor judges.
#[derive(Clone, Copy)]
pub struct Runs {
    /// Number of test cases.
    pub cases: usize,
    /// Maximum wall-clock limit of a checker that requests none, in milliseconds.
    pub checker_wall_ms: u64,
}

impl Rules<'_> {
    /// Validates the checker of a job with these runs.
    pub(super) fn checker(&self, checker: DraftChecker, runs: Runs) -> Result<Checker, Invalid> {
        let DraftChecker {
            kind,
            absolute,
            relative,
            case_sensitive,
            space_change_sensitive,
            exact_integers,
            protocol,
            program,
        } = checker;
        let kind = kind.to_ascii_lowercase();
        let is_floats = kind == "floats";
        let has_words = is_floats || kind == "tokens";
        let is_program = kind == "program";
        for (name, there, fits) in [
            ("absolute", absolute.is_some(), is_floats),
            ("relative", relative.is_some(), is_floats),
            ("exact_integers", exact_integers.is_some(), is_floats),
            ("case_sensitive", case_sensitive.is_some(), has_words),
            (
                "space_change_sensitive",
                space_change_sensitive.is_some(),
                has_words,
            ),
            ("protocol", protocol.is_some(), is_program),
            ("args", !program.args.is_empty(), is_program),
            ("language", program.language.is_some(), is_program),
            ("source", program.source.is_some(), is_program),
            ("files", program.files.is_some(), is_program),
            ("entrypoint", program.entrypoint.is_some(), is_program),
            ("limits", program.limits.is_some(), is_program),
        ] {
            if there && !fits {
                return Err(Invalid::new(
                    &format!("checker.{name}"),
                    format!("a checker of the type {} has no {name}", quoted(&kind)),
                ));
            }
        }
        let words = Words {
            tolerance: None,
            ignore_case: case_sensitive == Some(false),
            same_space: space_change_sensitive == Some(true),
            exact_integers: exact_integers == Some(true),
        };
        let has_options = words != Words::default();
        match kind.as_str() {
            "exact" => Ok(Checker::Exact),
            "lines" => Ok(Checker::Lines),
            "contains" => Ok(Checker::ContainsWords),
            "substring" => Ok(Checker::Substring),
            "regex" => Ok(Checker::Regex),
            "tokens" if has_options => Ok(Checker::Words(words)),
            "tokens" => Ok(Checker::Tokens),
            "floats" => {
                let (absolute, relative) = match (absolute, relative) {
                    (None, None) => (DEFAULT_TOLERANCE, DEFAULT_TOLERANCE),
                    (absolute, relative) => {
                        (absolute.unwrap_or_default(), relative.unwrap_or_default())
                    }
                };
                let absolute = tolerance("checker.absolute", absolute)?;
                let relative = tolerance("checker.relative", relative)?;
                Ok(if has_options {
                    Checker::Words(Words {
                        tolerance: Some((absolute, relative)),
                        ..words
                    })
                } else {
                    Checker::Floats { absolute, relative }
                })
            }
            "program" => {
                let protocol = match protocol.as_deref().map(str::to_ascii_lowercase).as_deref() {
                    None | Some("testlib") => Protocol::Testlib,
                    Some("kattis") => Protocol::Kattis,
                    Some(other) => {
                        let should = "testlib or kattis";
                        return Err(Invalid::no_such("checker.protocol", other, should));
                    }
                };
                let program = self.judging_program("checker", program, protocol, runs)?;
                Ok(Checker::Program(Box::new(program)))
            }
            other => Err(Invalid::new(
                if matches!(other, "") {
                    "checker.type"
                } else {
                    "checker"
                },
                format!(
                    "there is no checker {}; it should be \"lines\" (the default), \"exact\", \"tokens\", \"floats\", \"contains\", \"substring\", \"regex\" or an object of the type \"program\"",
                    quoted(other)
                ),
            )
            .with_value(other)),
        }
    }

    /// Validates the interactor of a job with these runs.
    pub(super) fn interactor(&self, program: DraftJudge, runs: Runs) -> Result<Checker, Invalid> {
        let program = self.judging_program("interactor", program, Protocol::Kattis, runs)?;
        Ok(Checker::Interactor(Box::new(program)))
    }

    /// Validates the grader of a problem with this many test cases.
    pub(super) fn grader(
        &self,
        program: DraftJudge,
        cases: usize,
    ) -> Result<Box<CheckerProgram>, Invalid> {
        if cases == 0 {
            return Err(Invalid::new(
                "grader",
                "grader applies only to a job with tests",
            ));
        }
        let once = Runs {
            cases: 1,
            checker_wall_ms: u64::MAX,
        };
        self.judging_program("grader", program, Protocol::default(), once)
            .map(Box::new)
    }

    /// Validates the program of a checker, an interactor or a grader, which is the field `field`.
    fn judging_program(
        &self,
        field: &str,
        asked: DraftJudge,
        protocol: Protocol,
        runs: Runs,
    ) -> Result<CheckerProgram, Invalid> {
        let Some(name) = asked.language else {
            return Err(Invalid::new(
                &format!("{field}.language"),
                format!("a {field} that is a program needs its language"),
            ));
        };
        let within = |error: Invalid| error.within(&format!("{field}."));
        let language = self.language(&name).map_err(within)?;
        let (files, entrypoint) = self
            .program(asked.source, asked.files, asked.entrypoint, language)
            .map_err(within)?;
        let given = checker_files(protocol);
        let own = |name: &str| {
            let mut given = given.iter();
            given.any(|taken| name == *taken || is_below(name, taken))
        };
        if let Some(n) = files.iter().position(|file| own(&file.name)) {
            return Err(Invalid::new(
                &format!("{field}.files[{n}].name"),
                format!(
                    "{} are the names of the files that the {field} is given",
                    given.join(", ")
                ),
            )
            .with_value(files[n].name.as_str()));
        }
        let asked_limits = asked.limits.unwrap_or_default();
        let limits = self.limits(&asked_limits, &language.limits, runs.cases);
        let mut limits = limits.map_err(within)?;
        if asked_limits.wall_ms.is_none() {
            limits.wall_ms = limits.wall_ms.min(runs.checker_wall_ms.max(LEAST.wall_ms));
        }
        words(&format!("{field}.args"), &asked.args)?;
        Ok(CheckerProgram {
            limits,
            language: language.name.clone(),
            files,
            entrypoint,
            protocol,
            args: asked.args,
        })
    }
}

pub(super) fn tolerance(field: &str, value: f64) -> Result<Tolerance, Invalid> {
    Tolerance::new(value).ok_or_else(|| {
        Invalid::new(
            field,
            format!("{field} is {value}; it should be a number that is not negative"),
        )
        .with_value(value)
        .with_limit(0)
    })
}
