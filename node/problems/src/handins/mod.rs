//! Homework as teachers get it: files, directories and archives, and the exports of learning platforms.
//!
//! A class is only listed. Each hand-in is read when its turn comes, within limits of its own, so
//! what one student has handed in cannot keep the others from being read.

mod attempts;
mod export;
mod listing;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use quorun_text::Encoding;
use quorun_text::report::is_copy_of;

pub use self::export::Export;
use self::export::{Origin, first_upload, is_of_student};
use self::listing::{Listed, Listing};
pub use self::tree::{Content, NoContent, Tree, directory};

/// Maximum number of files of earlier attempts that are looked for in the last one.
const MAX_EARLIER: usize = 20;

/// What a student has handed in. [`Reader::files`] reads it.
pub struct HandIn {
    /// The student in an export, or else the path.
    pub name: String,
    /// The student's number in an export. Names need not be unique.
    pub number: Option<String>,
    /// The platform that it comes from.
    pub export: Export,
    files: Listing,
    /// Paths of the files of its earlier attempts.
    earlier: Vec<String>,
    notes: Vec<String>,
}

/// Reader of hand-ins.
#[derive(Debug, Default)]
pub struct Reader<'a> {
    /// Platform of the exports. By default it is found by their names.
    pub export: Option<Export>,
    /// The teacher's tests and other texts, which can name files of the students.
    pub task: &'a str,
    /// Encoding of the names in archives that are not UTF-8.
    pub encoding: Option<&'static Encoding>,
}

/// The hand-ins of a class.
#[derive(Default)]
pub struct Class {
    /// The hand-ins.
    pub handins: Vec<HandIn>,
    /// Platform and number of students of each export.
    pub exports: Vec<(Export, usize)>,
}

/// A file or directory that belongs to one student. A file has the empty path in its tree.
struct Entry {
    label: String,
    name: String,
    files: Listing,
}

impl Reader<'_> {
    /// Returns the hand-ins at these paths. A directory or archive has one for each of its entries if
    /// it is an export or the only path. Otherwise it is one itself.
    ///
    /// # Errors
    /// Returns an error if the names do not show how many students there are.
    pub fn read(&self, paths: &[PathBuf]) -> anyhow::Result<Class> {
        let mut class = Class::default();
        let mut loose = Vec::new();
        for path in paths {
            let name = path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();
            let files = listing::of_path(path, self.encoding);
            if !is_of_student(&name) && !files.contains_key("") && !files.is_empty() {
                let inside = entries(files.clone());
                let is_export = Export::of(&names(&inside)).is_ok_and(|own| own != Export::None);
                if paths.len() == 1 || is_export {
                    self.add(&mut class, inside)?;
                    continue;
                }
            }
            let label = path.to_string_lossy().into_owned();
            loose.push(Entry { label, name, files });
        }
        self.add(&mut class, loose)?;
        Ok(class)
    }

    /// Adds the students of entries that stand side by side.
    fn add(&self, class: &mut Class, entries: Vec<Entry>) -> anyhow::Result<()> {
        let export = self
            .export
            .map_or_else(|| Export::of(&names(&entries)), Ok)?;
        let mut students = BTreeMap::<_, Vec<_>>::new();
        let mut others = Vec::new();
        for entry in entries {
            match export.origin(&entry.name) {
                Some(origin) => {
                    let student = (origin.student.clone(), origin.number.clone());
                    students
                        .entry(student)
                        .or_default()
                        .push((origin, entry.files));
                }
                // The list of the export's own files.
                None if export == Export::Brightspace && entry.name == "index.html" => {}
                None => others.push(HandIn {
                    name: entry.label,
                    number: None,
                    export: Export::None,
                    files: named(entry.files, &entry.name).collect(),
                    earlier: Vec::new(),
                    notes: Vec::new(),
                }),
            }
        }
        let task = match export {
            Export::Blackboard => shared_words(&Vec::from_iter(
                students.keys().map(|(name, _)| name.as_str()),
            )),
            _ => 0,
        };
        class
            .exports
            .extend((!students.is_empty()).then_some((export, students.len())));
        for ((name, number), parts) in students {
            let mut notes = Vec::new();
            let mut earlier = Vec::new();
            class.handins.push(HandIn {
                name: name[task..].to_owned(),
                number,
                export,
                files: joined(export, parts, &mut earlier, &mut notes),
                earlier,
                notes,
            });
        }
        class.handins.append(&mut others);
        Ok(())
    }

    /// Reads the files of a hand-in. Adds notes on those that are renamed or left out.
    pub fn files(&self, handin: &HandIn, notes: &mut Vec<String>) -> Tree {
        let mut listing = handin.files.clone();
        notes.extend_from_slice(&handin.notes);
        notes.extend(attempts::keep_latest(&mut listing));

        let mut files = tree::read(&listing, self.encoding);
        if handin.export == Export::Canvas {
            self.restore_names(&mut files, &listing, notes);
        }

        // Each file that a student uploads by itself is an attempt, so the last one can be incomplete.
        for path in handin
            .earlier
            .iter()
            .take(MAX_EARLIER)
            .filter(|path| listing::archive_kind(path).is_none())
        {
            let name = path.rsplit('/').next().unwrap_or(path);
            let is_replaced = |own: &String| own == name || is_copy_of(own, name);
            if !files.keys().any(is_replaced) {
                files.insert(path.clone(), Err(NoContent::Superseded));
            }
        }
        files
    }

    /// Removes the numbers of second uploads. A number is part of the name if a text names the file
    /// with it, or if it tells two files apart.
    fn restore_names(&self, files: &mut Tree, uploads: &Listing, notes: &mut Vec<String>) {
        let texts = files.values().flatten();
        let texts = texts.map(|bytes| quorun_text::encoding::searchable(bytes));
        let texts = Vec::from_iter(texts.chain([self.task.into()])).concat();
        let is_named = |name: &str| {
            let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
            let quoted = ["'", "\"", "\\\""].map(|end| format!("{stem}{end}"));
            texts.contains(name) || quoted.iter().any(|text| texts.contains(text))
        };
        let names = uploads.keys().map(|name| {
            (
                name.clone(),
                first_upload(name).unwrap_or_else(|| name.clone()),
            )
        });
        let names = Vec::from_iter(names);
        for (name, first) in &names {
            let is_alone = names
                .iter()
                .all(|(other, its)| other == name || (its != first && other != first));
            if name != first
                && is_alone
                && !is_named(name)
                && !files.contains_key(first)
                && let Some(content) = files.remove(name)
            {
                notes.push(format!("{name} is read as {first}"));
                files.insert(first.clone(), content);
            }
        }
    }
}

/// Puts the entries of a student's last attempt together, and adds the other files to `earlier`.
fn joined(
    export: Export,
    parts: Vec<(Origin, Listing)>,
    earlier: &mut Vec<String>,
    notes: &mut Vec<String>,
) -> Listing {
    let mut last = None;
    if matches!(export, Export::Blackboard | Export::Brightspace) {
        let attempts = BTreeSet::from_iter(parts.iter().map(|(origin, _)| origin.attempt.as_str()));
        let Some(found) = export.last_attempt(&attempts) else {
            let all = Vec::from_iter(attempts).join("; ");
            let reason =
                NoContent::Other(format!("it is unknown which attempt is the last: {all}"));
            return Listing::from([(String::new(), Err(reason))]);
        };
        if attempts.len() > 1 {
            let count = attempts.len();
            notes.push(format!("the last of {count} attempts is judged: {found}"));
        }
        last = Some(found.to_owned());
    }

    let mut files = Listing::new();
    for (origin, part) in parts {
        // A receipt has no name.
        for (path, listed) in named(part, &origin.file).filter(|(path, _)| !path.is_empty()) {
            if last.as_ref().is_some_and(|last| *last != origin.attempt) {
                earlier.push(path);
            } else if files.contains_key(&path) {
                let reason = NoContent::VersionOf(path.clone());
                files.insert(format!("another {path}"), Err(reason));
            } else {
                files.insert(path, listed);
            }
        }
    }
    files
}

/// Returns the files of the one hand-in at a path. A file that is no archive gets the path `name`.
#[must_use]
pub fn read_one(path: &Path, name: &str) -> Tree {
    tree::read(&named(listing::of_path(path, None), name).collect(), None)
}

fn names(entries: &[Entry]) -> Vec<&str> {
    entries.iter().map(|entry| entry.name.as_str()).collect()
}

/// Gives the file with the empty path this name.
fn named(files: Listing, name: &str) -> impl Iterator<Item = (String, Listed)> {
    files.into_iter().map(move |(path, content)| {
        (
            if path.is_empty() {
                name.to_owned()
            } else {
                path
            },
            content,
        )
    })
}

/// Returns the length of the beginning that all names share, up to an underscore.
fn shared_words(names: &[&str]) -> usize {
    let first = names.first().copied().unwrap_or_default();
    let mut ends = first.rmatch_indices('_').map(|(at, _)| at + 1);
    ends.find(|end| names.iter().all(|name| name.starts_with(&first[..*end])))
        .unwrap_or(0)
}

/// Groups files by the entries at the top, below the directories that have everything.
fn entries(files: Listing) -> Vec<Entry> {
    let mut parts = BTreeMap::<_, Listing>::new();
    for (path, content) in files {
        let (top, rest) = path.split_once('/').unwrap_or((&path, ""));
        parts
            .entry(top.to_owned())
            .or_default()
            .insert(rest.to_owned(), content);
    }
    let is_alone = parts.len() == 1;
    // A file is a hand-in, and so is a directory with a project's sources.
    let is_handin = |files: &Listing| {
        let mut paths = files.keys();
        paths.any(|path| path.is_empty() || path.starts_with("src/") || path.starts_with("lib/"))
    };
    match parts.first_entry() {
        Some(top) if is_alone && !is_of_student(top.key()) && !is_handin(top.get()) => {
            entries(top.remove())
        }
        _ => parts
            .into_iter()
            .map(|(name, files)| Entry {
                label: name.clone(),
                name,
                files,
            })
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a directory with these files, each with the text after its `=`. Describes each hand-in.
    fn read(reader: &Reader<'_>, files: &[&str]) -> anyhow::Result<Vec<String>> {
        let directory = tempfile::tempdir().unwrap();
        for file in files {
            let (name, text) = file.split_once('=').unwrap_or((file, ""));
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let class = reader.read(&[directory.path().to_owned()])?;
        let describe = |own: &HandIn| {
            let mut files = reader.files(own, &mut Vec::new());
            files.retain(|_, content| content.is_ok());
            let paths = Vec::from_iter(files.into_keys());
            format!("{}: {}", own.name, paths.join(" "))
        };
        Ok(class.handins.iter().map(describe).collect())
    }

    #[test]
    fn only_student_keeps_the_project() {
        let handins = read(&Reader::default(), &["ada/src/area.py"]).unwrap();
        assert_eq!(handins, ["ada: src/area.py"]);
    }

    #[test]
    fn numbered_files_are_no_export() {
        for files in [
            ["cs_101_20260001_hw1.py", "cs_101_20260002_hw1.py"],
            ["cs_101_20260001_hw1.py", "cs_102_20260002_hw1.py"],
            ["ann_2026_1001_hw.py", "bob_2026_1002_hw.py"],
            ["week_1_2_a.py", "week_1_2_b.py"],
        ] {
            assert_eq!(
                read(&Reader::default(), &files).unwrap(),
                files.map(|name| format!("{name}: {name}"))
            );
        }
    }

    #[test]
    fn ambiguous_names_need_the_platform() {
        let files = ["cs_101_20260001_ann.py", "cs_101_20260002_bob.py"];
        assert!(
            read(&Reader::default(), &files)
                .unwrap_err()
                .to_string()
                .contains("--export")
        );
        for (export, rows) in [(Export::Canvas, 1), (Export::None, 2)] {
            let reader = Reader {
                export: Some(export),
                ..Reader::default()
            };
            assert_eq!(read(&reader, &files).unwrap().len(), rows);
        }
    }

    #[test]
    fn canvas_loses_only_its_own_numbers() {
        let files = [
            "a_101_5001_part-1.py",
            "a_101_5002_part-2.py",
            "b_102_5003_main-2.py=open('data-1.txt')",
            "b_102_5004_data-1.txt",
            "c_LATE_103_5005_calc-1.test.js",
            "c_LATE_103_5006_task-1.py",
            "c_LATE_103_5007_b-1-1.py",
            "d_104_text.html",
        ];
        let reader = Reader {
            task: "task-1.py",
            ..Reader::default()
        };
        assert_eq!(
            read(&reader, &files).unwrap(),
            [
                "a: part-1.py part-2.py",
                "b: data-1.txt main.py",
                "c LATE: b-1.py calc.test.js task-1.py",
                "d: "
            ]
        );
    }

    #[test]
    fn latest_dated_attempt_counts() {
        let files = [
            "a/2026-10-01-10-00-00/old.py",
            "a/2026-10-02-09-00-00/new.py",
            "a/2026-10-02-09-00-00.ceg/grade.txt",
            "b/work/hw_20261101.py",
            "b/work/hw_20260930.py",
            "c/2026-10-01/data.csv",
            "c/2026-10-02/data.csv",
            "c/main.py",
        ];
        assert_eq!(
            read(&Reader::default(), &files).unwrap(),
            [
                "a: 2026-10-02-09-00-00/new.py",
                "b: work/hw_20261101.py",
                "c: 2026-10-01/data.csv 2026-10-02/data.csv main.py"
            ]
        );
    }

    #[test]
    fn last_attempt_counts() {
        let blackboard = [
            "HW_1_a_ng_attempt_2026-10-01-10-00-00.txt",
            "HW_1_a_ng_attempt_2026-10-01-10-00-00_old.py",
            "HW_1_a_ng_attempt_2026-10-02-09-00-00_my_main.py",
            "HW_1_a_ng_attempt_2026-10-02-09-00-00_part.py",
            "HW_1_bli_attempt_2026-10-01-10-00-00.txt",
        ];
        assert_eq!(
            read(&Reader::default(), &blackboard).unwrap(),
            ["a_ng: my_main.py part.py", "bli: "]
        );
        let brightspace = [
            "11-70 - Ann Li-Ng - Sep 30, 2026 1159 PM/old.py",
            "11-70 - Ann Li-Ng - Oct 1, 2026 1201 AM/older.py",
            "11-70 - Ann Li-Ng - Oct 1, 2026 905 AM/new.py",
            "12-70 - Bob Oh - 2 October 2026 2310 - a - b.py",
            "index.html",
        ];
        assert_eq!(
            read(&Reader::default(), &brightspace).unwrap(),
            ["Ann Li-Ng: new.py", "Bob Oh: a - b.py"]
        );
    }
}
