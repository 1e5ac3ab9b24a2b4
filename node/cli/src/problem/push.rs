//! `quorun problem push`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{anyhow, ensure};
use quorun_api::problems::Problem;
use quorun_client::error::usage;
use quorun_client::target::Target;
use quorun_problems::{Layout, Package};
use quorun_text::statement::{format_of, pictures};
use serde_json::{Value, json};

use super::earlier::{Earlier, report_visible};
use super::judge::Judge;
use super::labels::LabelArgs;
use super::limits::{
    ALL_RUNS_MS, LimitOptions, explain_maximum, milliseconds, runs, set_time, within_maxima,
};
use super::stale::Extent;
use super::upload::{check_sizes, upload};
use super::{delete, path, task, temporary_name, timing};
use crate::run::job;
use crate::run::package::contents::Contents;
use crate::run::package::request::request;
use crate::run::package::validators;
use crate::run::validation::Destination;
use crate::run::visibility::Visible;
use crate::text_files::TextArgs;

/// CPU time with which the reference solutions run while the problem has no limit.
const TIMING_MS: u64 = 10_000;

/// Settings of a problem that its package does not have.
#[derive(Debug, clap::Args)]
pub struct PushOptions {
    #[command(flatten)]
    limits: LimitOptions,
    /// File with the problem statement [default: the package's problem.md, .txt, .tex or .html]
    #[arg(long, value_name = "FILE")]
    statement: Option<PathBuf>,
    /// File or directory with starter code; repeatable [default: templates in attachments]
    #[arg(long, value_name = "PATH")]
    starter: Vec<PathBuf>,
    /// Store the problem although its starter passes the tests unchanged, as in a refactoring
    #[arg(long)]
    starter_may_pass: bool,
    /// Points that a Polygon checker awards with quitp for a fully correct test case
    #[arg(long, value_name = "POINTS")]
    full_points: Option<f64>,
    /// Multiply the time limit for a language, for example python=3
    #[arg(long, value_name = "LANGUAGE=FACTOR")]
    time_factor: Vec<String>,
    /// Run up to this many test cases of a submission at the same time
    #[arg(long, value_name = "CASES")]
    parallel: Option<u32>,
    /// Judge submissions only on nodes with this label, such as gpu or 'memory>=32g'; repeatable
    #[arg(long, value_name = "LABEL")]
    require: Vec<String>,
    /// Environment with the packages that submissions can use
    #[arg(long, value_name = "NAME")]
    environment: Option<String>,
    /// Share the problem with these owners (comma-separated), or '*' for everyone
    #[arg(long, value_name = "OWNERS", value_delimiter = ',')]
    share: Vec<String>,
    /// Cases that submitters can read, also if the stored problem hides them [default: samples]
    #[arg(long, value_name = "WHICH")]
    visible: Option<Visible>,
    /// Keep nothing of a problem with this name but its labels. Hidden tests stay hidden
    #[arg(long)]
    pub(super) replace: bool,
    #[command(flatten)]
    labels: LabelArgs,
}

impl PushOptions {
    /// Returns whether an option is set that changes how a package is converted.
    pub(super) fn converts_package(&self) -> bool {
        #[rustfmt::skip] // list of fields
        let Self {
            limits, statement, starter, full_points, time_factor, parallel, visible,
            require: _, environment: _, share: _, replace: _, labels: _, starter_may_pass: _,
        } = self;
        *limits != LimitOptions::default()
            || statement.is_some()
            || !starter.is_empty()
            || full_points.is_some()
            || !time_factor.is_empty()
            || parallel.is_some()
            || visible.is_some()
    }

    /// Rejects a starter directory that has the package at this path in it.
    pub(super) fn check_starter(&self, package: &Path) -> anyhow::Result<()> {
        // Any of its entries stands for its cases.
        let entry = package.read_dir().ok().and_then(|mut all| all.next()?.ok());
        let inside = entry.map(|entry| entry.path()).filter(|_| {
            let same = |path: &PathBuf| path.canonicalize().ok() == package.canonicalize().ok();
            self.starter.iter().any(same)
        });
        let secrets = std::iter::once(package).chain(inside.as_deref());
        task::check_starter(&self.starter, secrets)
    }

    /// Sets where the submissions to a problem run.
    pub(super) fn set_placement(&self, problem: &mut Value) {
        if let Some(name) = &self.environment {
            problem["environment"] = json!(name);
        }
        if !self.require.is_empty() {
            problem["requires"] = json!(self.require);
        }
    }

    /// Permits a starter that passes, if the option asks for that.
    pub(super) fn permit_starter(&self, problem: &mut Value) {
        if self.starter_may_pass {
            problem["starter_may_pass"] = true.into();
        }
    }

    /// Sets who sees a problem.
    pub(super) fn set_audience(&self, problem: &mut Value, replaced: Option<&Problem>) {
        if !self.share.is_empty() {
            problem["shared_with"] = json!(self.share);
        }
        self.labels.apply(problem, replaced);
    }
}

/// Imports a package as the problem `name`.
pub async fn push(
    package: &Arc<Package>,
    name: &str,
    options: &PushOptions,
    target: &Target,
) -> anyhow::Result<ExitCode> {
    let client = target.client()?;
    let earlier = Earlier::find(&client, path(name)?, options.replace).await?;
    check_sizes(&client, package).await?;
    let mut warnings = Vec::new();
    let text = TextArgs {
        encoding: package.files.encoding,
    };
    let statement = match &options.statement {
        Some(path) => Some(task::read_statement(path, text)?),
        None => package.statement(&mut warnings),
    };
    let kept = statement.as_ref().map(|(path, _)| path.clone());
    let mut starter = task::read_starter(&options.starter, text)?;
    if options.starter.is_empty() {
        for (name, text) in package.starter(&mut warnings) {
            eprintln!("starter file: {name}");
            starter.push(job::file(&name, &[], Some(&text)));
        }
    }
    let gives_points = package.files.layout == Layout::Polygon && package.settings.validator_scores;
    ensure!(
        !gives_points || options.full_points.is_some(),
        usage(&anyhow!(
            "the checker gives points with quitp; name those of a fully correct case with --full-points, \
             which is 1 if it gives shares"
        ))
    );
    if statement.is_none() && earlier.kept()["statement"].is_null() && !options.share.is_empty() {
        warnings.push("the package has no statement as text; name one with --statement".to_owned());
    }
    let pictures = statement
        .iter()
        .flat_map(|(path, text)| pictures(text, format_of(path)));
    let pictures = Vec::from_iter(pictures.flat_map(|own| own.places));
    let is_statement = |name: &String| {
        Some(name) == kept.as_ref()
            || pictures.iter().any(|(_, own)| own == name)
            || options
                .statement
                .as_ref()
                .is_some_and(|path| path.ends_with(name))
    };
    let unused = package
        .unused
        .iter()
        .filter(|name| !is_statement(name))
        .map(|name| match &kept {
            Some(kept) if kept.starts_with(&format!("{name}/")) => {
                format!("{name} (but for {kept} and its pictures)")
            }
            _ => name.clone(),
        });
    warnings.extend(
        unused
            .reduce(|all, name| format!("{all}, {name}"))
            .map(|all| format!("not imported: {all}")),
    );
    warnings
        .iter()
        .for_each(|warning| eprintln!("warning: {warning}"));
    let limit = options
        .limits
        .time_limit
        .or(package.settings.timing.limit_s);
    let limit = limit.map(milliseconds).transpose()?;
    let kept_limit = earlier.kept()["limits"]["cpu_ms"].as_u64();
    let mut contents = Contents::new(package);
    let visible = options.visible.unwrap_or(Visible::Samples);
    let mut problem = request(package, &mut contents, visible).map_err(|error| usage(&error))?;
    earlier.keep_hidden(&mut problem, options.visible);
    if let Some(points) = options
        .full_points
        .filter(|points| !gives_points || points.to_bits() != 1_f64.to_bits())
    {
        validators::scale(package, points, &mut problem, &mut contents)
            .map_err(|error| usage(&error))?;
    }
    ensure!(
        limit.or(kept_limit).is_some() || timing::fast(package).next().is_some(),
        "the package has neither a time limit nor a solution that shows one; set it with --time-limit"
    );
    options
        .limits
        .apply(package, &mut problem, earlier.kept())?;
    if !options.time_factor.is_empty() {
        problem["time_factors"] = json!(time_factors(&options.time_factor)?);
    }
    options.set_placement(&mut problem);
    upload(&client, package, &contents.stored).await?;
    let store = async |destination: &Destination<'_>, problem: &mut Value| {
        let send = async |problem: &Value| destination.send(&client, problem).await;
        let stored = within_maxima(
            problem,
            |field| options.limits.is_fixed(package, field),
            send,
        );
        stored.await.map_err(explain_maximum)
    };
    let cpu_ms = if let Some(cpu_ms) = limit.or(kept_limit) {
        cpu_ms
    } else {
        // The validator may need the other half.
        set_time(
            package,
            &mut problem,
            TIMING_MS.min(ALL_RUNS_MS / 2 / runs(package)),
        );
        let name = temporary_name();
        let mut validation = problem.clone();
        for field in [
            "limits",
            "environment",
            "requires",
            "compile_args",
            "time_factors",
        ] {
            inherit(&mut validation, earlier.kept(), field);
        }
        store(&Destination::whole(&path(&name)?), &mut validation).await?;
        let slowest = timing::slowest(&Judge::new(&client, package), &name).await;
        delete(&client, &name, None).await?;
        let slowest = slowest?;
        let seconds = package.settings.timing.infer(slowest);
        eprintln!("time limit: {seconds} s; the slowest accepted solution takes {slowest:.3} s");
        milliseconds(seconds)?
    };
    set_time(package, &mut problem, cpu_ms);
    if limit.is_none()
        && kept_limit.is_some()
        && let Some(limits) = problem["limits"].as_object_mut()
    {
        limits.remove("cpu_ms");
    }
    if let Some(parallel) = options.parallel {
        // The solutions above ran one case after the other, for exact times.
        problem["parallel"] = parallel.into();
    }
    options.set_audience(&mut problem, earlier.problem.as_ref());
    options.permit_starter(&mut problem);
    let mut whole = problem;
    if let Some((path, text)) = &statement {
        task::add_statement(
            &mut whole,
            path,
            text,
            &|statement, path| match options.statement {
                Some(_) => task::local_file(statement, path),
                None => package.beside(statement, path),
            },
        );
    }
    if !starter.is_empty() {
        whole["starter"] = starter.into();
    }
    let extent = match package.files.layout {
        Layout::Plain => Extent::Tests,
        _ => Extent::Package,
    };
    earlier.remove_stale(&mut whole, extent);

    let stored = store(&earlier.destination(), &mut whole).await?;
    earlier.report_dropped(&whole);
    earlier.report_kept(&whole);
    print_stored(name, &whole, &stored, target)
}

/// Gives a request a field of the stored problem, or those of its members that it lacks.
fn inherit(request: &mut Value, stored: &Value, field: &str) {
    match (request.get_mut(field), &stored[field]) {
        (Some(new), Value::Object(members)) => {
            for member in members.keys() {
                inherit(new, &stored[field], member);
            }
        }
        (Some(_), _) | (None, Value::Null) => {}
        (None, old) => request[field] = old.clone(),
    }
}

/// Prints the response to the request that has stored a problem.
pub fn print_stored(
    name: &str,
    request: &Value,
    stored: &Value,
    target: &Target,
) -> anyhow::Result<ExitCode> {
    report_visible(request);
    if target.json {
        println!("{stored:#}");
        return Ok(ExitCode::SUCCESS);
    }
    let stored: Problem = quorun_client::parse(stored)?;
    super::warn(&stored.warnings);
    println!("{name}: version {}, {} tests", stored.version, stored.tests);
    Ok(ExitCode::SUCCESS)
}

fn time_factors(words: &[String]) -> anyhow::Result<BTreeMap<String, f64>> {
    let factor = |word: &String| {
        let (language, number) = word.split_once('=')?;
        let number = number.parse().ok()?;
        (!language.is_empty()).then(|| (language.to_owned(), number))
    };
    let factors = words.iter().map(|word| {
        factor(word).ok_or_else(|| {
            usage(&anyhow!(
                "--time-factor {word}: it should be LANGUAGE=FACTOR, such as python=3"
            ))
        })
    });
    factors.collect()
}
