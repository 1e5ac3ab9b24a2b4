//! Names in the exports of learning platforms.
//!
//! Moodle, Blackboard and Brightspace put marks into their names that nobody else uses. The names of
//! Canvas are only words and numbers, so they count only if all of them fit together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use anyhow::bail;
use quorun_text::pattern::fixed;
use regex_lite::Regex;

/// `NAME_NUMBER_assignsubmission_PLUGIN`, with `_FILE` if the export has no directories.
static MOODLE: LazyLock<Regex> =
    LazyLock::new(|| fixed(r"^(.*?)_([^_]*)_assignsubmission_[^_]*_?(.*)$"));
/// `TASK_USER_attempt_TIME_FILE`, and the receipt `TASK_USER_attempt_TIME.txt`.
static BLACKBOARD: LazyLock<Regex> = LazyLock::new(|| {
    fixed(r"^(.+)_(?:attempt|intento|poging|tentative|Versuch)_(\d{4}(?:-\d\d){5})(?:_(.+)|\.txt)$")
});
/// `NUMBER-TASK - NAME - TIME`, with ` - FILE` if the export has no directories.
static BRIGHTSPACE: LazyLock<Regex> =
    LazyLock::new(|| fixed(r"^(\d+)-\d+ - (.+?) ?- ([^-]*\d{4}[^-]*?)(?: - (.+))?$"));
/// `NAME_[LATE_]NUMBER_ATTACHMENT_FILE`. A name can have numbers too, but short ones.
static CANVAS: LazyLock<Regex> = LazyLock::new(|| fixed(r"^(.+?)_(\d{3,})_(\d{4,})_(.+)$"));
/// The same on a small server, and the answers that are no files.
static SMALL_CANVAS: LazyLock<Regex> =
    LazyLock::new(|| fixed(r"^(.+?)_(\d+)_(?:(\d+)_(.+)|(?:text|link)\.html)$"));

/// Platform from which an export comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "these are the names of the platforms")]
pub enum Export {
    Moodle,
    Blackboard,
    Brightspace,
    Canvas,
    /// No export: each entry is a hand-in.
    None,
}

/// What the name of an entry says.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    pub student: String,
    pub number: Option<String>,
    /// Name of the file as it was handed in. It is empty for a directory, or a text of the platform.
    pub file: String,
    /// Time of the attempt as it is written; in Canvas the number of the upload.
    pub attempt: String,
}

impl Export {
    /// Returns the platform of these entries.
    pub(super) fn of(entries: &[&str]) -> anyhow::Result<Self> {
        let origins =
            |export: Self| Vec::from_iter(entries.iter().filter_map(|name| export.origin(name)));
        let marked = [Self::Moodle, Self::Blackboard, Self::Brightspace];
        if let Some(export) = marked
            .into_iter()
            .find(|export| !origins(*export).is_empty())
        {
            return Ok(export);
        }
        let found = origins(Self::Canvas);
        let students = BTreeSet::from_iter(found.iter().map(|own| (&own.student, &own.number)));
        let names = BTreeSet::from_iter(found.iter().map(|own| &own.student));
        let numbers = BTreeSet::from_iter(found.iter().map(|own| &own.number));
        let uploads = found.iter().filter(|own| !own.attempt.is_empty());
        // Each student and each upload has its own number, and no student has a name twice.
        let fits = 2 * found.len() > entries.len()
            && numbers.len() == students.len()
            && are_distinct(uploads.clone().map(|own| &own.attempt))
            && are_distinct(uploads.map(|own| (&own.number, &own.file)));
        match entries {
            _ if !fits => Ok(Self::None),
            _ if names.len() > 1 => Ok(Self::Canvas),
            [one] if CANVAS.is_match(one) => Ok(Self::Canvas),
            _ if students.len() == found.len() => Ok(Self::None),
            _ => bail!(
                "{} and the files beside it can be one student's in Canvas, or of several students; \
                 say it with --export canvas or --export none",
                entries[0]
            ),
        }
    }

    /// Reads the name of an entry, if it has the form of this platform.
    pub(super) fn origin(self, entry: &str) -> Option<Origin> {
        // The groups of student, number, file and attempt. There is no group 9.
        let (found, groups) = match self {
            Self::Moodle => (MOODLE.captures(entry)?, [1, 2, 3, 9]),
            Self::Blackboard => (BLACKBOARD.captures(entry)?, [1, 9, 3, 2]),
            Self::Brightspace => (BRIGHTSPACE.captures(entry)?, [2, 1, 4, 3]),
            Self::Canvas => (
                CANVAS
                    .captures(entry)
                    .or_else(|| SMALL_CANVAS.captures(entry))?,
                [1, 2, 4, 3],
            ),
            Self::None => return None,
        };
        let [student, number, file, attempt] =
            groups.map(|n| found.get(n).map(|part| part.as_str().to_owned()));
        Some(Origin {
            student: student.map(|name| {
                if self == Self::Canvas {
                    name.replace('_', " ")
                } else {
                    name
                }
            })?,
            number,
            file: file.unwrap_or_default(),
            attempt: attempt.unwrap_or_default(),
        })
    }

    /// Returns the last of a student's attempts, and nothing if their order is unknown.
    pub(super) fn last_attempt<'a>(self, attempts: &BTreeSet<&'a str>) -> Option<&'a str> {
        if self != Self::Brightspace || attempts.len() == 1 {
            return attempts.last().copied();
        }
        let times = attempts.iter().map(|text| Some((time(text)?, *text)));
        Some(times.collect::<Option<BTreeMap<_, _>>>()?.pop_last()?.1)
    }
}

fn are_distinct<T: Ord>(mut items: impl Iterator<Item = T>) -> bool {
    let mut seen = BTreeSet::new();
    items.all(|item| seen.insert(item))
}

/// Reads a time such as `Oct 1, 2026 1159 PM` or `1 October 2026 23_59`, as numbers that sort.
fn time(text: &str) -> Option<[usize; 5]> {
    const MONTHS: [&str; 12] = [
        "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
    ];
    static TIME: LazyLock<Regex> =
        LazyLock::new(|| fixed(r"^\D*(\d\d?)\D+(\d{4})\D+(\d\d?)[:_.]?(\d\d)[^\dap]*([ap]m)?$"));
    let text = text.to_lowercase();
    let found = TIME.captures(&text)?;
    let number = |n: usize| found[n].parse::<usize>().ok();
    let hour = match found.get(5).map(|half| half.as_str()) {
        Some(half) => number(3)? % 12 + if half == "pm" { 12 } else { 0 },
        None => number(3)?,
    };
    let month = MONTHS.iter().position(|month| text.contains(month))?;
    Some([number(2)?, month, number(1)?, hour, number(4)?])
}

/// Returns whether a name alone shows that it stands for a student.
pub(super) fn is_of_student(name: &str) -> bool {
    let patterns = [&MOODLE, &BLACKBOARD, &BRIGHTSPACE, &CANVAS];
    // A dot and a blank stand for a missing first name.
    (!name.starts_with('.') || name.starts_with(". "))
        && patterns.iter().any(|pattern| pattern.is_match(name))
}

/// Returns a name without the number that Canvas gives a second upload, as in `a-1.py`.
pub(super) fn first_upload(name: &str) -> Option<String> {
    static NUMBERED: LazyLock<Regex> = LazyLock::new(|| fixed(r"^(.+)-\d\d?(\.\D.*)$"));
    let found = NUMBERED.captures(name)?;
    Some(format!("{}{}", &found[1], &found[2]))
}
