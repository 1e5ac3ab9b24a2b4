//! Checker or interactor of a submission.

use quorun_api::judging::{ArgsRequest, InteractorRequest};
use quorun_api::submission::{CheckerObject, CheckerRequest, FilesRequest, LimitsRequest};
use quorun_engine::limits::LEAST;
use quorun_executor::checker_files;
use quorun_ledger::{Checker, CheckerProgram, Protocol, Tolerance, Words};

use super::groups;
use super::rules::Rules;
use super::source_files::is_below;
use crate::error::{ApiError, quoted};

/// Default tolerance of a `floats` checker, absolute and relative.
const DEFAULT_TOLERANCE: f64 = 1e-9;

/// The program of a checker or an interactor, as it was sent.
struct ProgramRequest {
    language: Option<String>,
    source: Option<String>,
    files: Option<FilesRequest>,
    entrypoint: Option<String>,
    limits: Option<LimitsRequest>,
    args: ArgsRequest,
}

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
    pub fn checker(&self, checker: CheckerRequest, runs: Runs) -> Result<Checker, ApiError> {
        let object = match checker {
            CheckerRequest::Name(kind) => CheckerObject {
                kind,
                ..CheckerObject::default()
            },
            CheckerRequest::Object(object) => *object,
        };
        let CheckerObject {
            kind,
            absolute,
            relative,
            case_sensitive,
            space_change_sensitive,
            protocol,
            args,
            language,
            source,
            files,
            entrypoint,
            limits,
        } = object;
        let kind = kind.to_ascii_lowercase();
        let is_floats = kind == "floats";
        let has_words = is_floats || kind == "tokens";
        let is_program = kind == "program";
        for (name, there, fits) in [
            ("absolute", absolute.is_some(), is_floats),
            ("relative", relative.is_some(), is_floats),
            ("case_sensitive", case_sensitive.is_some(), has_words),
            (
                "space_change_sensitive",
                space_change_sensitive.is_some(),
                has_words,
            ),
            ("protocol", protocol.is_some(), is_program),
            ("args", !args.is_empty(), is_program),
            ("language", language.is_some(), is_program),
            ("source", source.is_some(), is_program),
            ("files", files.is_some(), is_program),
            ("entrypoint", entrypoint.is_some(), is_program),
            ("limits", limits.is_some(), is_program),
        ] {
            if there && !fits {
                return Err(ApiError::invalid(
                    &format!("checker.{name}"),
                    format!("a checker of the type {} has no {name}", quoted(&kind)),
                ));
            }
        }
        let words = Words {
            tolerance: None,
            ignore_case: case_sensitive == Some(false),
            same_space: space_change_sensitive == Some(true),
        };
        let has_options = words != Words::default();
        match kind.as_str() {
            "exact" => Ok(Checker::Exact),
            "lines" => Ok(Checker::Lines),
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
                        return Err(ApiError::no_such("checker.protocol", other, should));
                    }
                };
                let program = ProgramRequest {
                    language,
                    source,
                    files,
                    entrypoint,
                    limits,
                    args,
                };
                let program = self.judging_program("checker", program, protocol, runs)?;
                Ok(Checker::Program(Box::new(program)))
            }
            other => Err(ApiError::invalid(
                if matches!(other, "") {
                    "checker.type"
                } else {
                    "checker"
                },
                format!(
                    "there is no checker {}; it should be \"lines\" (the default), \"exact\", \"tokens\", \"floats\" or an object of the type \"program\"",
                    quoted(other)
                ),
            )
            .with("value", other)),
        }
    }

    /// Validates the interactor of a job with these runs.
    pub fn interactor(&self, asked: InteractorRequest, runs: Runs) -> Result<Checker, ApiError> {
        let InteractorRequest {
            language,
            source,
            files,
            entrypoint,
            args,
            limits,
        } = asked;
        let program = ProgramRequest {
            language: Some(language),
            source,
            files,
            entrypoint,
            limits,
            args,
        };
        let program = self.judging_program("interactor", program, Protocol::Kattis, runs)?;
        Ok(Checker::Interactor(Box::new(program)))
    }

    /// Validates the program of a checker or an interactor, which is the field `field`.
    fn judging_program(
        &self,
        field: &str,
        asked: ProgramRequest,
        protocol: Protocol,
        runs: Runs,
    ) -> Result<CheckerProgram, ApiError> {
        let Some(name) = asked.language else {
            return Err(ApiError::invalid(
                &format!("{field}.language"),
                format!("a {field} that is a program needs its language"),
            ));
        };
        let within = |problem: ApiError| problem.within(&format!("{field}."));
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
            return Err(ApiError::invalid(
                &format!("{field}.files[{n}].name"),
                format!(
                    "{} are the names of the files that the {field} is given",
                    given.join(", ")
                ),
            )
            .with("value", files[n].name.as_str()));
        }
        let asked_limits = asked.limits.unwrap_or_default();
        let limits = self.limits(&asked_limits, &language.limits, runs.cases);
        let mut limits = limits.map_err(within)?;
        if asked_limits.wall_ms.is_none() {
            limits.wall_ms = limits.wall_ms.min(runs.checker_wall_ms.max(LEAST.wall_ms));
        }
        Ok(CheckerProgram {
            limits,
            language: language.name.clone(),
            files,
            entrypoint,
            protocol,
            args: groups::args(&format!("{field}.args"), asked.args)?,
        })
    }
}

fn tolerance(field: &str, value: f64) -> Result<Tolerance, ApiError> {
    Tolerance::new(value).ok_or_else(|| {
        ApiError::invalid(
            field,
            format!("{field} is {value}; it should be a number that is not negative"),
        )
        .with("value", value)
        .with("limit", 0)
    })
}
