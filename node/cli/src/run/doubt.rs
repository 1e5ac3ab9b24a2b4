//! Reasons why the result of a hand-in may not be that of the student's work.
//!
//! Quorun does not guess which of two versions is meant, or whether a missing file has another name.
//! Such a hand-in is not judged, and its row gives the reason.

use std::path::{Path, PathBuf};

use quorun_api::job::Job;
use quorun_api::submission::MAX_FILES;
use quorun_languages::Family;
use quorun_problems::handins::{NoContent, Tree};
use quorun_text::encoding::searchable;
use quorun_text::pattern::fixed;
use quorun_text::report::{is_copy_of, is_named};

use super::RunArgs;
use super::grader::earns_nothing;
use super::handin_language::Task;
use super::layout::{Project, is_header};
use super::unit_files::is_named_as_test;
use crate::outcome;

/// Names that several sources of one project can have.
const COMMON_STEMS: [&str; 4] = ["__init__", "index", "main", "mod"];

/// A doubt about the result of a hand-in.
#[derive(Clone)]
pub struct Doubt {
    /// The reason, with a remedy if there is one.
    pub reason: String,
    extent: Extent,
}

/// The results that a doubt concerns.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// One that earns no more than an empty submission.
    Zero,
    /// One that is not accepted.
    Failure,
    Any,
}

impl Doubt {
    /// Creates a doubt that matters only if the hand-in earns nothing.
    pub const fn of_zero(reason: String) -> Self {
        let extent = Extent::Zero;
        Self { reason, extent }
    }

    pub fn voids_any_result(&self) -> bool {
        self.extent == Extent::Any
    }

    /// Returns whether a job's result is in doubt. `empty` is that of an empty submission.
    pub fn voids(&self, job: &Job, empty: Option<&Job>) -> bool {
        match self.extent {
            Extent::Zero => earns_nothing(job, empty),
            Extent::Failure => outcome::code(job) == 1,
            Extent::Any => true,
        }
    }
}

/// Returns how many words of a path say that it is not the current work.
pub fn backup_marks(path: &str) -> usize {
    let marks = fixed(r"(?i)backup|copy|(?:^|[^a-z])(?:bak|build|old|orig)(?:$|[^a-z])");
    marks.find_iter(path).count()
}

/// Returns whether two files differ only in their white space, or in how it is saved.
pub fn is_same_text(one: &[u8], other: &[u8]) -> bool {
    let lines = |content| {
        let text = searchable(content);
        let lines = text.lines().map(|line| line.trim_end().to_owned());
        Vec::from_iter(lines.filter(|line| !line.is_empty()))
    };
    one == other || lines(one) == lines(other)
}

fn stem(path: &Path) -> String {
    let stem = path.file_stem().unwrap_or_default();
    stem.to_string_lossy().into_owned()
}

fn choice(one: &str, other: &str, remedy: &str, extent: Extent) -> Doubt {
    let reason = format!("both {one} and {other} can be the work; {remedy}");
    Doubt { reason, extent }
}

/// Returns the doubts about files that have no content, and that the work may need.
pub fn of_unread_files(files: &Tree, task: &Task, is_code: impl Fn(&Path) -> bool) -> Vec<Doubt> {
    let is_needed = |path: &Path| {
        let mut wanted = task.layout.iter().map(Path::new);
        let stem = stem(path);
        let sources = files.iter().filter(|(other, _)| is_code(Path::new(other)));
        let mut sources = sources.take(MAX_FILES);
        wanted.any(|wanted| wanted.file_name() == path.file_name())
            || is_named(&task.texts, &stem)
            || sources.any(|(_, own)| own.iter().any(|own| is_named(&searchable(own), &stem)))
    };

    let mut versions = None;
    let mut unread = None;
    for (path, content) in files
        .iter()
        .filter(|(_, own)| own.is_err())
        .take(10 * MAX_FILES)
    {
        match content {
            Err(NoContent::VersionOf(kept)) => {
                let is_work = is_code(Path::new(kept))
                    && (!is_named_as_test(kept) || task.layout.contains(kept));
                if is_work && backup_marks(path) <= backup_marks(kept) {
                    versions = Some(choice(kept, path, "remove one of them", Extent::Any));
                }
            }
            Err(cause) if unread.is_none() => {
                let own = Path::new(path);
                if matches!(cause, NoContent::Archive(_)) || is_code(own) && is_needed(own) {
                    let reason = format!("it fails without {path}, which is left out: {cause}");
                    let extent = Extent::Failure;
                    unread = Some(Doubt { reason, extent });
                }
            }
            _ => {}
        }
    }
    Vec::from_iter(versions.into_iter().chain(unread))
}

/// Returns a doubt if a source that is judged has another version beside it. `layout` has the paths
/// at which the tests expect the sources, if they are known.
pub fn of_versions(
    project: &Project,
    layout: &[String],
    task: &Task,
    args: &RunArgs,
) -> Option<Doubt> {
    // A job with more files is refused anyway.
    if project.files.len() > MAX_FILES {
        return None;
    }
    let (root, directory) = match layout {
        [] => (project.root.clone(), PathBuf::new()),
        _ => project.fit(layout),
    };
    let is_wanted = |path: &Path| {
        let placed = path.strip_prefix(&root).map(|path| directory.join(path));
        placed.is_ok_and(|placed| layout.iter().any(|wanted| placed == Path::new(wanted)))
    };
    let is_judged = |path: &Path| match layout {
        [] if args.is_library => path.parent() == Some(&root),
        [] => {
            path == project.files[0].0
                && !args.starts_with(path.file_name().unwrap_or_default().as_ref())
        }
        _ => is_wanted(path),
    };
    let is_code = |path: &Path| {
        let is_code = project.sources.iter().any(|own| own == path) || is_header(path);
        let name = path.file_name().unwrap_or_default();
        let is_of_solution = layout.iter().any(|own| Path::new(own).ends_with(name));
        is_code && (is_of_solution || !is_named_as_test(&name.to_string_lossy()))
    };
    let code = Vec::from_iter(project.files.iter().filter(|(path, _)| is_code(path)));
    let work = Vec::from_iter(code.iter().filter(|(path, _)| is_judged(path)));

    // Another source can need a file that is named like a copy, and so can the tests.
    let is_used = |path: &Path| {
        let mut others = code
            .iter()
            .filter(|(other, _)| other.file_stem() != path.file_stem());
        let stem = stem(path);
        is_named(&task.texts, &stem) || others.any(|(_, own)| is_named(&searchable(own), &stem))
    };
    let has_tests = |path: &Path| {
        let mut directories = task
            .test_names
            .iter()
            .flat_map(|name| Path::new(name).parent());
        let own = path.parent().unwrap_or(path);
        let inside = own.strip_prefix(&root).unwrap_or(own);
        is_named_as_test(&format!("{}/", inside.display()))
            || directories.any(|tests| tests != Path::new("") && own.ends_with(tests))
    };
    let is_rival = |other: &Path, judged: &Path| {
        let [name, judged_name] = [other, judged].map(|path| path.to_string_lossy());
        // A command finds its files itself.
        if args.tests.has_command() && layout.is_empty()
            || is_wanted(other)
            || !is_copy_of(&name, &judged_name)
        {
            return false;
        }
        if other.parent() == judged.parent() {
            return !is_used(other);
        }
        let inside = judged.strip_prefix(&root).unwrap_or(judged);
        let Some(copy) = other.ancestors().nth(inside.iter().count()) else {
            return false;
        };
        // Such a name is a sign only if its directory repeats more of the work.
        let is_repeated = |path: &Path| {
            let repeated = copy.join(path.strip_prefix(&root).unwrap_or(path));
            path != judged && code.iter().any(|(own, _)| *own == repeated)
        };
        let is_chance = COMMON_STEMS.contains(&&*stem(judged))
            && work.len() > 1
            && !work.iter().any(|(path, _)| is_repeated(path));
        other.ends_with(inside) && !is_chance && !has_tests(other)
    };

    let mut of_backup = None;
    for (judged, content) in &work {
        let others = code.iter().filter(|(other, _)| is_rival(other, judged));
        for (other, _) in others.filter(|(_, own)| !is_same_text(own, content)) {
            let [judged, other] = [judged, other].map(|path| path.to_string_lossy());
            if backup_marks(&other) <= backup_marks(&judged) {
                return Some(choice(&judged, &other, "remove one of them", Extent::Any));
            }
            // Some students work in the copy, and leave the starter as it is.
            of_backup = Some(choice(&judged, &other, "remove one of them", Extent::Zero));
        }
    }
    if args.is_library && layout.is_empty() && !args.tests.has_command() {
        return of_any_copies(&code).or(of_backup);
    }
    of_backup
}

/// Returns a doubt if any two sources look like versions of one. The tests may have loaded neither.
fn of_any_copies(code: &[&(PathBuf, Vec<u8>)]) -> Option<Doubt> {
    let paths = code.iter().map(|(path, _)| path);
    let telling = paths.filter(|path| !COMMON_STEMS.contains(&&*stem(path)));
    let names = Vec::from_iter(telling.map(|path| path.to_string_lossy()));
    names.iter().find_map(|copy| {
        let original = names.iter().find(|original| is_copy_of(copy, original))?;
        let remedy = "show its path with --solution or --submitted-file";
        Some(choice(original, copy, remedy, Extent::Zero))
    })
}

/// Returns a doubt if a job with these paths lacks sources of the solution that the tests name, or
/// all of them.
pub fn of_missing_files(paths: &[String], layout: &[String], task: &Task) -> Option<Doubt> {
    let is_code = |path: &&String| Family::of_file(path).is_some() || is_header(Path::new(path));
    let sources = Vec::from_iter(layout.iter().filter(is_code));
    let mut missing = sources.clone();
    // In Go, only the directory of a source matters.
    let is_in_go = |path: &str| Family::of_file(path) == Some(Family::Go);
    let stands_for = |own: &String, path: &String| {
        own == path
            || is_in_go(own)
                && is_in_go(path)
                && Path::new(own).parent() == Path::new(path).parent()
    };
    missing.retain(|path| !paths.iter().any(|own| stands_for(own, path)));
    // The tests of a stored problem are unknown here.
    if missing.len() < sources.len() && !task.texts.is_empty() {
        missing.retain(|path| is_named(&task.texts, &stem(Path::new(path))));
    }

    let first = missing.first()?;
    let more = match missing.len() {
        1 => String::new(),
        count => format!(" and {} more", count - 1),
    };
    Some(Doubt::of_zero(format!(
        "it earns nothing, and lacks {first}{more} of the solution's files; one may have another name"
    )))
}

/// Returns a doubt if a job in Python has failed to import a module that the hand-in has elsewhere.
pub fn of_start(project: &Project, job: &Job, task: &Task, args: &RunArgs) -> Option<Doubt> {
    let module = job
        .notices
        .iter()
        .find_map(|notice| notice.library.as_ref())?;
    let has_exercises = task.test_names.iter().any(|name| name.contains('/'));
    if !args.tests.start_in.is_empty() || args.problem.is_some() || !has_exercises {
        return None;
    }
    let file = format!("{module}.py");
    let has_it =
        |path: &&PathBuf| path.ends_with(&file) || path.iter().any(|part| part == module.as_str());
    let path = project.sources.iter().find(has_it)?;
    // Only a program that looks for its modules itself depends on where it starts.
    let mut contents = project.files.iter().map(|(_, content)| searchable(content));
    contents.find(|text| text.contains("sys.path"))?;

    let reason = format!(
        "it cannot import {module}, although it has {}; say with --start-in where your course starts the tests, or with --start-in . that it starts them at the top",
        path.display()
    );
    let extent = Extent::Failure;
    Some(Doubt { reason, extent })
}
