//! Finds the program among the files that a student has handed in.

use std::path::{Path, PathBuf};

use anyhow::bail;
use quorun_api::language::Language;
use quorun_api::submission::MAX_FILES;
use quorun_problems::handins::{Content, Tree};
use quorun_text::decode;
use quorun_text::encoding::{declares_code_page, searchable};
use quorun_text::pattern::fixed;

use super::doubt::{self, Doubt};
use super::handin_language::{self, Task};
use super::job::{beside, find};
use super::layout::{Project, is_header};
use super::{RunArgs, litter};

/// Extensions of documents and of what compilers make. No program needs such files.
const UNNEEDED: [&str; 11] = [
    "class", "doc", "docx", "exe", "mov", "mp4", "o", "obj", "odt", "pdf", "pptx",
];

/// Maximum number of notes on files that cannot be a part of a program.
const MAX_CAUSES: usize = 10;

/// Gives sources the names that they have lost on the student's host: Notepad adds `.txt`, browsers
/// number their downloads, and Windows ignores letter case. `tests` are the sources of the unit tests.
pub fn restore_names(
    files: &mut Tree,
    tests: &str,
    languages: &[Language],
    notes: &mut Vec<String>,
) {
    let is_source = |path: &str| matches!(find(languages, None, Path::new(path)), Ok(Some(_)));
    let has_source = files.keys().any(|path| is_source(path));
    let imports = fixed(concat!(
        r"(?m)^\s*(?:from|import)\s+(?:\w+\.)*(\w+)\s*(?:$|import\b|as\b)",
        r#"|\b(?:from|include|require|require_relative)[ (]*["'](?:[^"'\n]*/)?([\w-]+)"#,
    ));
    let imported = imports
        .captures_iter(tests)
        .filter_map(|found| found.iter().skip(1).flatten().next());
    let mut imported = Vec::from_iter(imported.map(|name| name.as_str()));
    for list in fixed(r"(?m)^\s*import +(\w+(?: *, *\w+)+)").captures_iter(tests) {
        let names = list.get(1).map_or("", |names| names.as_str());
        imported.extend(names.split(',').map(str::trim));
    }
    let copy = fixed(r"(?i)(?: ?\(\d+\)| - copy| copy)+$");
    for path in Vec::from_iter(files.keys().rev().cloned()) {
        let plain = path
            .strip_suffix(".txt")
            .filter(|_| !has_source)
            .unwrap_or(&path);
        let Some((rest, extension)) = plain.rsplit_once('.') else {
            continue;
        };
        let (directory, stem) = rest.split_at(rest.rfind('/').map_or(0, |at| at + 1));
        let names_it = |(other, content): (&String, &Content)| {
            *other != path && content.iter().any(|own| searchable(own).contains(stem))
        };
        let meant = copy.replace(stem, "");
        let meant = imported
            .iter()
            .copied()
            .find(|own| own.eq_ignore_ascii_case(&meant));
        let meant = meant.filter(|_| !imported.contains(&stem) && !files.iter().any(names_it));
        let name = format!("{directory}{}.{extension}", meant.unwrap_or(stem));
        if is_source(plain)
            && !files.contains_key(&name)
            && let Some(content) = files.remove(&path)
        {
            notes.push(format!("{path} is read as {name}"));
            files.insert(name, content);
        }
    }
}

/// Returns the files that can be a part of a program, and adds to `causes` why the others cannot.
fn usable(
    handed_in: Tree,
    args: &RunArgs,
    causes: &mut Vec<String>,
) -> anyhow::Result<Vec<(PathBuf, Vec<u8>)>> {
    let is_alone = handed_in.len() == 1;
    let mut files = Vec::new();
    for (path, content) in handed_in {
        let is = |extension: &str| quorun_text::document::is(Path::new(&path), extension);
        let cause = match content {
            Err(reason) if is_alone => bail!("{reason}"),
            Err(reason) => format!("{path} is left out: {reason}"),
            Ok(_) if is("ipynb") && !args.tests.has_command() => {
                format!("{path} is left out: a notebook cannot be run; export it as a script")
            }
            Ok(_) if UNNEEDED.into_iter().any(is) => format!("{path} is left out"),
            Ok(content) => {
                files.push((PathBuf::from(path), content));
                continue;
            }
        };
        causes.push(cause);
    }
    if let more @ 2.. = causes.len().saturating_sub(MAX_CAUSES) {
        causes.truncate(MAX_CAUSES);
        causes.push(format!("{more} more files are left out"));
    }
    Ok(files)
}

/// Returns the files that the program needs, and finds the one that is run.
pub fn program(
    mut handed_in: Tree,
    args: &RunArgs,
    task: &Task,
    languages: &[Language],
    notes: &mut Vec<String>,
) -> anyhow::Result<Project> {
    let is_alone = handed_in.len() == 1;
    litter::remove_generated(&mut handed_in, notes);
    let language_of = |path: &Path| handin_language::language_of(languages, path);
    let is_code = |path: &Path| language_of(path).is_some() || is_header(path);
    let of_unread = doubt::of_unread_files(&handed_in, task, is_code);
    let mut causes = Vec::new();
    let mut files = usable(handed_in, args, &mut causes)?;
    notes.extend_from_slice(&causes);

    let choice = handin_language::choose(&files, args, task, languages);
    let language = choice.as_ref().map(|choice| choice.name);
    let with = beside(&args.with)?;
    if language.is_some() {
        let is_code = |path: &Path| {
            let mut wanted = task.layout.iter().map(|name| Path::new(name).file_name());
            language_of(path) == language
                || is_header(path)
                || wanted.any(|name| name == path.file_name())
        };
        let most = MAX_FILES.saturating_sub(with.len());
        litter::trim(&mut files, is_code, task, most, notes);
    }
    for (path, _) in &files {
        if language_of(path).is_some_and(|name| Some(name) != language)
            && !args.tests.has_command()
            && !args.tests.found.iter().any(|own| path.ends_with(&own.name))
        {
            notes.push(format!(
                "{} is in another language, and is not run",
                path.display()
            ));
        }
    }

    let is_source = |path: &Path| match language {
        Some(_) => language_of(path) == language,
        // Tests can also read headers, queries or notebooks.
        None => is_alone || args.is_library && args.lang.is_some(),
    };
    let sources = Vec::from_iter(
        files
            .iter()
            .filter(|(path, _)| is_source(path))
            .map(|(path, content)| (path.as_path(), searchable(content).into_owned())),
    );
    let Some((first, _)) = sources.first() else {
        causes.insert(
            0,
            "there is no file with the extension of a language".to_owned(),
        );
        bail!("{}", causes.join(". "));
    };
    let is_given = |path: &&Path| {
        args.entrypoint
            .as_ref()
            .is_some_and(|name| path.ends_with(name))
    };
    let mut given = Vec::from_iter(sources.iter().map(|(path, _)| *path).filter(is_given));
    let least = given.iter().map(|path| path.components().count()).min();
    given.retain(|path| Some(path.components().count()) == least);
    let start = match given[..] {
        [one] => one,
        [one, other, ..] => bail!(
            "both {} and {} can be the program",
            one.display(),
            other.display()
        ),
        [] if args.is_library => *first,
        [] if with
            .iter()
            .any(|(name, _)| args.starts_with(Path::new(name))) =>
        {
            *first
        }
        [] => {
            let found = start(&sources)?;
            let asked = args.entrypoint.iter().map(|name| name.display());
            notes.extend(
                asked.map(|name| format!("there is no {name}, so {} is run", found.display())),
            );
            found
        }
    };

    let start = start.to_owned();
    let sources = Vec::from_iter(sources.iter().map(|(path, _)| path.to_path_buf()));
    files.sort_by_key(|(path, _)| *path != start);
    let mut project = Project::new(files, &sources, args.is_library);

    project.doubts = of_unread;

    // A command finds its files itself.
    if let Some(choice) = choice.filter(|_| !args.tests.has_command())
        && let Some(rival) = choice.rival
    {
        let name = choice.name;
        let reason =
            format!("it can be in {name} or in {rival}; choose with --lang or --entrypoint");
        project.doubts.push(Doubt::of_zero(reason));
    }

    // A source is sent byte for byte if it looks binary, or if only a command can know that it is one.
    let may_run = |path: &Path| match language_of(path) {
        Some(own) => Some(own) == language || args.tests.has_command(),
        None => path == start || is_header(path),
    };
    let unreadable = project
        .files
        .iter()
        .filter(|(path, _)| may_run(path))
        .find_map(|(path, content)| why_unreadable(path, content, args));
    project.doubts.splice(..0, unreadable.map(Doubt::of_zero));
    Ok(project)
}

/// Says why a source is no text, if it is none.
fn why_unreadable(path: &Path, content: &[u8], args: &RunArgs) -> Option<String> {
    let error = decode(content, args.text.encoding).err()?;
    if declares_code_page(path, content) {
        return None;
    }
    Some(format!("{} {}", path.display(), error.with_option()))
}

/// Returns the source that starts a program. Each sign that some have rules out the others.
fn start<'a>(sources: &[(&'a Path, String)]) -> anyhow::Result<&'a Path> {
    let stem = |path: &Path| {
        path.file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned()
    };
    let is_used = |path: &Path| {
        let name = stem(path);
        sources.iter().any(|(other, text)| {
            *other != path
                && text
                    .split(|sign: char| !sign.is_alphanumeric() && sign != '_')
                    .any(|word| word == name)
        })
    };
    let signs = |(path, text): &(&Path, String)| {
        let name = stem(path).to_lowercase();
        [
            !text.trim().is_empty(),
            name.trim_matches('_') == "main",
            !name.contains("test"),
            ["int main", "void main", "func main", "fn main"]
                .iter()
                .any(|mark| text.contains(mark)),
            !is_used(path),
            text.contains("__main__"),
        ]
    };
    let best = sources.iter().map(signs).max();
    match &Vec::from_iter(
        sources
            .iter()
            .filter(|source| Some(signs(source)) == best)
            .map(|(path, _)| *path),
    )[..]
    {
        [one] => Ok(one),
        several => bail!(
            "choose the program with --entrypoint: {}",
            Vec::from_iter(several.iter().map(|path| path.to_string_lossy())).join(", ")
        ),
    }
}
