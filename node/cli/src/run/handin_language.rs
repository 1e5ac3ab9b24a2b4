//! The language of a hand-in that has files in several.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorun_api::language::Language;

use super::RunArgs;
use super::job::find;
use crate::text_files::tested_family;

/// What the teacher's files say about a hand-in.
#[derive(Default)]
pub struct Task {
    /// Paths of the solution's files, the one that is run first.
    pub layout: Vec<String>,
    /// Names of the test files, if their framework runs only programs in their own language.
    pub test_names: Vec<String>,
    /// Texts of the unit tests.
    pub texts: String,
}

/// The language that a hand-in is judged in.
pub struct Choice<'a> {
    pub name: &'a String,
    /// Another language that it may be meant to be in.
    pub rival: Option<&'a String>,
}

/// Reasons to choose a language, the strongest first.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Evidence {
    is_asked: bool,
    has_entrypoint: bool,
    is_of_tests: bool,
    has_first_of_solution: bool,
    has_file_of_solution: bool,
    /// A script beside a program usually builds or starts it.
    is_no_shell: bool,
}

pub fn language_of<'a>(languages: &'a [Language], path: &Path) -> Option<&'a String> {
    Some(&find(languages, None, path).ok()??.name)
}

/// Chooses by the evidence. Among equals, it takes the solution's language, and else the one with the
/// most bytes.
pub fn choose<'a>(
    files: &[(PathBuf, Vec<u8>)],
    args: &RunArgs,
    task: &Task,
    languages: &'a [Language],
) -> Option<Choice<'a>> {
    let language_of = |path: &Path| language_of(languages, path);
    // A dialect has no extensions of its own.
    let asked = args.lang.as_deref();
    let asked = asked.and_then(|name| find(languages, Some(name), Path::new("")).ok()?);
    let asked = asked.and_then(|language| language_of(Path::new(&language.source)));
    let of_entrypoint = args.entrypoint.as_deref().and_then(language_of);
    let layout = task.layout.iter().map(Path::new);
    let layout = Vec::from_iter(layout.filter(|path| language_of(path).is_some()));
    let of_solution = layout.first().and_then(|path| language_of(path));
    let tested = Vec::from_iter(
        task.test_names
            .iter()
            .filter_map(|name| tested_family(name)),
    );

    let mut candidates = BTreeMap::<&String, (Evidence, usize)>::new();
    for (path, content) in files {
        let Some(name) = language_of(path) else {
            continue;
        };
        let family = tested_family(&path.to_string_lossy());
        let place = layout
            .iter()
            .position(|own| own.file_name() == path.file_name());
        let (evidence, bytes) = candidates.entry(name).or_default();
        evidence.is_asked = Some(name) == asked;
        evidence.has_entrypoint = Some(name) == of_entrypoint;
        evidence.is_no_shell = name != "bash";
        evidence.is_of_tests |=
            evidence.is_no_shell && family.is_some_and(|own| tested.contains(&own));
        evidence.has_first_of_solution |= place == Some(0);
        evidence.has_file_of_solution |= place.is_some();
        *bytes += content.len();
    }

    let mut ranked = Vec::from_iter(candidates);
    ranked.sort_by_key(|(name, (evidence, bytes))| (*evidence, Some(*name) == of_solution, *bytes));
    let (name, (evidence, _)) = ranked.pop()?;
    // Unit tests that a solution has passed are for its language.
    let is_certain = args.is_library && Some(name) == of_solution;
    let rival = ranked
        .pop()
        .filter(|(_, (other, _))| *other == evidence && !is_certain);
    Some(Choice {
        name,
        rival: rival.map(|(name, _)| name),
    })
}
