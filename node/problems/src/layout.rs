//! Recognition of a package's format by the names of its files.

use anyhow::{bail, ensure};

use crate::naming::is_secret;

/// File with DOMjudge's settings.
pub const INI: &str = "domjudge-problem.ini";
/// File with the time limit in seconds.
pub const TIME_LIMIT: &str = ".timelimit";
/// File in which some juries note the memory limit in MiB.
pub const MEMORY_LIMIT: &str = ".memlimit";
/// File that makes the cases function tests, and has their signature.
pub const FUNCTION_FILE: &str = "function.json";
/// File in which BAPCtools lists the cases that it generates.
pub const GENERATORS: &str = "generators/generators.yaml";
/// Directories of the programs that check inputs.
pub const INPUT_VALIDATORS: [&str; 2] = ["input_validators", "input_format_validators"];
/// Directories of the programs that check outputs.
pub const OUTPUT_VALIDATORS: [&str; 2] = ["output_validator", "output_validators"];

/// Arrangement of the files of a package.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The format of Kattis, with the cases below `data`.
    Kattis,
    /// DOMjudge's older layout, with the cases beside the settings.
    Flat,
    /// Inputs and answers without settings.
    Plain,
    /// A package of Polygon. Its programs have the protocols of testlib.
    Polygon,
}

/// File that describes a package of Polygon.
pub const DESCRIPTOR: &str = "problem.xml";
/// Files that mark the directory of a package, by precedence.
const MARKS: [&[&str]; 5] = [
    &["problem.yaml", "problem.yml"],
    &[INI],
    &[DESCRIPTOR],
    &["task.yaml", "init.yml"],
    &["config.yaml"],
];
/// Directories and files of a package of Kattis that the reader uses, without the validators.
const PARTS: [&str; 11] = [
    "data",
    "graders",
    "include",
    "problem.yaml",
    "problem.yml",
    "submissions",
    "submissions.json",
    FUNCTION_FILE,
    INI,
    MEMORY_LIMIT,
    TIME_LIMIT,
];
/// Advice for a package whose settings cannot be read.
const PLAIN: &str = "--plain imports its inputs and answers without limits, checker and points";

/// Returns the first part of a path.
pub fn top(path: &str) -> &str {
    path.split('/').next().unwrap_or_default()
}

/// Returns whether the reader uses this file of a package of Kattis.
pub fn is_part(path: &str) -> bool {
    let mut parts = PARTS
        .iter()
        .chain(&INPUT_VALIDATORS)
        .chain(&OUTPUT_VALIDATORS);
    parts.any(|part| top(path).eq_ignore_ascii_case(part))
}

/// Returns the directory of the package, with `/` at its end, or nothing if it is the top. People
/// archive the directory itself, its content, or a directory around it.
pub fn root<'a>(paths: &[&'a str]) -> anyhow::Result<&'a str> {
    for names in MARKS {
        let directories = paths.iter().filter_map(|path| {
            let name = path.rsplit('/').next()?;
            let named = names.iter().any(|own| name.eq_ignore_ascii_case(own));
            named.then(|| &path[..path.len() - name.len()])
        });
        let directories: Vec<&str> = directories.collect();
        let depth = |directory: &str| directory.matches('/').count();
        let Some(least) = directories.iter().map(|directory| depth(directory)).min() else {
            continue;
        };
        let mut highest = directories
            .into_iter()
            .filter(|directory| depth(directory) == least);
        let first = highest.next().unwrap_or_default();
        if let Some(second) = highest.next() {
            bail!("several problems, such as {first} and {second}; name one of them");
        }
        return Ok(first);
    }
    let around = paths
        .first()
        .and_then(|path| path.split_inclusive('/').next());
    let is_around = |directory: &&str| {
        directory.ends_with('/')
            && !is_part(directory)
            && paths.iter().all(|path| path.starts_with(directory))
    };
    Ok(around.filter(is_around).unwrap_or_default())
}

impl Layout {
    /// Returns the layout of the package in the directory `root`. Rejects other formats by name.
    pub(crate) fn of(root: &str, paths: &[&str]) -> anyhow::Result<Self> {
        let paths = || paths.iter().filter_map(|path| path.strip_prefix(root));
        let has = |name: &str| paths().any(|path| top(path).eq_ignore_ascii_case(name));
        let has_settings = has("problem.yaml") || has("problem.yml") || has(INI);
        let (judge, mark) = match has_settings {
            true if has("data") => return Ok(Self::Kattis),
            true if has("testdata") => ("Hydro", "testdata"),
            _ if has(DESCRIPTOR) => return Ok(Self::Polygon),
            true if paths().any(|path| top(path).ends_with(".in")) => return Ok(Self::Flat),
            true => return Ok(Self::Kattis),
            false if has("task.yaml") => ("CMS", "task.yaml"),
            false if has("init.yml") => ("DMOJ", "init.yml"),
            false if has("config.yaml") => ("Hydro", "config.yaml"),
            false => {
                let is_kattis = paths().any(|path| path.contains("data/secret/"));
                ensure!(
                    !is_kattis,
                    "the package has data/secret, but no problem.yaml; {PLAIN}"
                );
                return Ok(Self::Plain);
            }
        };
        bail!("{mark} marks a package of {judge}, whose settings cannot be read; {PLAIN}")
    }
}

/// Extensions of statements, the most readable first.
pub const STATEMENTS: [&str; 4] = [".md", ".txt", ".tex", ".html"];

/// Returns whether a file is a statement in a text format.
pub fn is_statement(path: &str) -> bool {
    let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
    matches!(
        directory.split('/').next(),
        Some("" | "statement" | "statements" | "problem_statement")
    ) && (name.starts_with("problem.") || name.starts_with("statement."))
        && STATEMENTS.iter().any(|extension| name.ends_with(extension))
}

/// Returns whether a file is an attachment from which a solution begins.
pub fn is_starter(path: &str) -> bool {
    let lower = path.to_lowercase();
    let words = ["skeleton", "starter", "stub", "template"];
    top(path) == "attachments" && words.iter().any(|word| lower.contains(word)) && !is_secret(path)
}
