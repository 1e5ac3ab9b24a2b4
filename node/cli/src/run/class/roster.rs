//! What `--roster` adds to the results of a class: the missing students, and the filled sheet.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, ensure};
use quorun_problems::handins::{Export, HandIn};

use super::gradebook::{Form, Gradebook};
use super::matching::{self, Match};
use super::options::ClassArgs;
use super::row::Row;
use crate::text_files::TextArgs;

/// The list of a class, with the student of each hand-in.
pub struct ClassList {
    book: Gradebook,
    /// The form of the sheet. Only `--gradebook` needs one.
    form: Option<Form>,
    matches: Vec<Match>,
}

impl ClassList {
    /// Reads the list, and rejects whatever would fail after the class is judged.
    pub fn read(
        path: &Path,
        args: &ClassArgs,
        text: TextArgs,
        handins: &[HandIn],
    ) -> anyhow::Result<Self> {
        let label = || path.display().to_string();
        let is_of_moodle = handins.iter().any(|own| own.export == Export::Moodle);
        let mut book = Gradebook::parse(&text.read(path)?, is_of_moodle).with_context(label)?;
        let form = match book.form(args.column.as_deref()) {
            Err(_) if args.gradebook.is_none() && args.column.is_none() => None,
            form => Some(form.with_context(label)?),
        };
        let matches = matching::students(&book, handins);
        let list = Self {
            book,
            form,
            matches,
        };

        ensure!(
            list.matches.iter().any(|found| *found != Match::None),
            "no hand-in is of a student in {}; it may be the list of another class or assignment",
            path.display()
        );
        if let Some(target) = &args.gradebook {
            ensure!(
                target.canonicalize().ok() != path.canonicalize().ok(),
                "--gradebook would replace the roster; name another file"
            );
            let directory = target.parent().filter(|own| *own != Path::new(""));
            ensure!(
                !target.is_dir() && directory.is_none_or(Path::is_dir),
                "--gradebook {}: it should be a file in a directory that exists",
                target.display()
            );
            ensure!(
                args.points.or(list.maximum()).is_some(),
                "{} states no maximum; give the points of a full score with --points",
                path.display()
            );
        }
        if let Some((points, maximum)) = args.points.zip(list.maximum()) {
            ensure!(
                points <= maximum,
                "--points {points} is more than the maximum of {maximum} in {}",
                path.display()
            );
        }
        Ok(list)
    }

    /// Returns the points of a full score, if the list states them.
    pub fn maximum(&self) -> Option<f64> {
        self.form.as_ref()?.maximum
    }

    /// Adds what the list says about the hand-in with this index to its row.
    pub fn complete(&self, index: usize, row: &mut Row) {
        if let Match::Student(student) = self.matches[index]
            && row.export == Export::Canvas
        {
            // The export has names without blanks and capitals.
            let late = if row.name.ends_with(" LATE") {
                " LATE"
            } else {
                ""
            };
            row.name = format!("{}{late}", self.book.students[student].name);
        }
        row.notes.extend(self.note(index));
    }

    fn is_excused(&self, student: usize) -> bool {
        let row = self.book.students[student].row;
        self.form
            .as_ref()
            .is_some_and(|form| self.book.is_excused(form, row))
    }

    /// Returns a note if no points are filled in for the hand-in with this index.
    fn note(&self, index: usize) -> Option<String> {
        let cause = match &self.matches[index] {
            Match::Student(student) if self.is_excused(*student) => {
                "the student is excused".to_owned()
            }
            Match::Student(_) => return None,
            Match::None => "it is of no student in the roster".to_owned(),
            Match::Ambiguous(found) => match found[..] {
                [one] => format!("another hand-in is of {} too", self.book.students[one].name),
                _ => format!("it fits {} students of the roster", found.len()),
            },
        };
        Some(format!("{cause}, so no points are filled in"))
    }

    /// Returns the rows of the students who have no hand-in.
    pub fn missing(&self) -> Vec<Row> {
        let mut present = BTreeSet::new();
        for found in &self.matches {
            match found {
                Match::Student(index) => drop(present.insert(*index)),
                Match::Ambiguous(all) => present.extend(all),
                Match::None => {}
            }
        }
        let students = self.book.students.iter().enumerate();
        let absent = students.filter(|(index, _)| !present.contains(index));
        absent
            .map(|(_, own)| Row::missing(own.name.clone(), own.number.clone()))
            .collect()
    }

    /// Writes the sheet with the points of the rows, which begin with those of the hand-ins.
    pub fn write(&self, path: &Path, rows: &[Row], scale: Option<f64>) -> anyhow::Result<()> {
        let Some(form) = &self.form else {
            return Ok(());
        };
        let mut points = Vec::new();
        for (found, row) in self.matches.iter().zip(rows) {
            if let (Match::Student(index), Some(own)) = (found, row.points(scale))
                && !self.is_excused(*index)
            {
                points.push((self.book.students[*index].row, own));
            }
        }
        let written = std::fs::write(path, self.book.filled(form, &points));
        written.with_context(|| path.display().to_string())?;
        eprintln!(
            "quorun: wrote {} with the points of {} of {} students",
            path.display(),
            points.len(),
            self.book.students.len()
        );
        Ok(())
    }
}
