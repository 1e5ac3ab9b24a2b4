//! Homework as teachers get it: files, directories and archives, and the exports of learning platforms.
//!
//! What one student has handed in cannot keep the others from being read.

mod export;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub use self::export::Export;
use self::export::{Origin, first_upload, is_of_student};
pub use self::tree::{Content, NoContent, Tree, tree};

/// What a student has handed in.
#[derive(Debug, Default)]
pub struct HandIn {
    /// The student in an export, or else the path.
    pub name: String,
    /// The student's number in an export. Names need not be unique.
    pub number: Option<String>,
    /// The files.
    pub files: Tree,
    /// Notes on files that were renamed or left out.
    pub notes: Vec<String>,
}

/// Reader of hand-ins.
#[derive(Debug, Default)]
pub struct Reader<'a> {
    /// Platform of the exports. By default it is found by their names.
    pub export: Option<Export>,
    /// The teacher's tests and other texts, which can name files of the students.
    pub task: &'a str,
}

/// The hand-ins of a class.
#[derive(Debug, Default)]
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
    files: Tree,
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
            let files = tree::read(path);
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
                    files: tree::unpack_all(named(entry.files, &entry.name).collect()),
                    ..HandIn::default()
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
        class
            .handins
            .extend(students.into_iter().map(|((name, number), parts)| HandIn {
                name: name[task..].to_owned(),
                number,
                ..self.work(export, parts)
            }));
        class.handins.append(&mut others);
        Ok(())
    }

    /// Puts the entries of a student together.
    fn work(&self, export: Export, mut parts: Vec<(Origin, Tree)>) -> HandIn {
        let mut own = HandIn::default();
        if matches!(export, Export::Blackboard | Export::Brightspace) {
            let attempts =
                BTreeSet::from_iter(parts.iter().map(|(origin, _)| origin.attempt.as_str()));
            let Some(last) = export.last_attempt(&attempts).map(str::to_owned) else {
                let reason = format!(
                    "it is unknown which attempt is the last: {}",
                    Vec::from_iter(attempts).join("; ")
                );
                own.files
                    .insert(String::new(), Err(NoContent::Other(reason)));
                return own;
            };
            if attempts.len() > 1 {
                own.notes.push(format!(
                    "the last of {} attempts is judged: {last}",
                    attempts.len()
                ));
            }
            parts.retain(|(origin, _)| origin.attempt == last);
        }
        for (origin, files) in parts {
            // A receipt has no name.
            for (path, content) in named(files, &origin.file).filter(|(path, _)| !path.is_empty()) {
                if own.files.insert(path.clone(), content).is_some() {
                    own.notes.push(format!("another {path} is left out"));
                }
            }
        }
        if export == Export::Canvas {
            self.restore_names(&mut own);
        }
        own.files = tree::unpack_all(own.files);
        own
    }

    /// Removes the numbers of second uploads. A number is part of the name if a text names the file
    /// with it, or if it tells two files apart.
    fn restore_names(&self, own: &mut HandIn) {
        let texts = own
            .files
            .values()
            .flatten()
            .map(|bytes| quorun_text::encoding::searchable(bytes));
        let texts = Vec::from_iter(texts.chain([self.task.into()])).concat();
        let is_named = |name: &str| {
            let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
            let quoted = ["'", "\"", "\\\""].map(|end| format!("{stem}{end}"));
            texts.contains(name) || quoted.iter().any(|text| texts.contains(text))
        };
        let names = own.files.keys().map(|name| {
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
                && let Some(content) = own.files.remove(name)
            {
                own.notes.push(format!("{name} is read as {first}"));
                own.files.insert(first.clone(), content);
            }
        }
    }
}

/// Returns the files of the one hand-in at a path. A file that is no archive gets the path `name`.
#[must_use]
pub fn read_one(path: &Path, name: &str) -> Tree {
    tree::unpack_all(named(tree::read(path), name).collect())
}

fn names(entries: &[Entry]) -> Vec<&str> {
    entries.iter().map(|entry| entry.name.as_str()).collect()
}

/// Gives the file with the empty path this name.
fn named(files: Tree, name: &str) -> impl Iterator<Item = (String, Content)> {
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
fn entries(files: Tree) -> Vec<Entry> {
    let mut parts = BTreeMap::<_, Tree>::new();
    for (path, content) in files {
        let (top, rest) = path.split_once('/').unwrap_or((&path, ""));
        parts
            .entry(top.to_owned())
            .or_default()
            .insert(rest.to_owned(), content);
    }
    let is_alone = parts.len() == 1;
    // A file is a hand-in, and so is a directory with a project's sources.
    let is_handin = |files: &Tree| {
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
        let describe = |own: HandIn| {
            format!(
                "{}: {}",
                own.name,
                Vec::from_iter(own.files.into_keys()).join(" ")
            )
        };
        Ok(class.handins.into_iter().map(describe).collect())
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
                task: "",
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
            export: None,
            task: "task-1.py",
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
