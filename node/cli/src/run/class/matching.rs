//! Finds the student of each hand-in in the list of the class. What is ambiguous stays unmatched.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorun_languages::Family;
use quorun_problems::handins::{Export, HandIn};

use super::gradebook::{Gradebook, Kind};

/// The student of a hand-in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Match {
    /// Index among the students of the list.
    Student(usize),
    /// These students fit, or the only one fits another hand-in too.
    Ambiguous(Vec<usize>),
    None,
}

/// Returns the words of a name, without case and accents. Other scripts than Latin stay as they are,
/// because different names can have one transcription.
fn words(text: &str) -> Vec<String> {
    let mut plain = String::new();
    for sign in text.to_lowercase().chars() {
        match sign {
            '\'' | '’' => {}
            '\u{80}'..='\u{36f}' | '\u{1e00}'..='\u{1eff}' => {
                plain += deunicode::deunicode_char(sign).unwrap_or_default();
            }
            _ => plain.push(sign),
        }
    }
    let words = plain.split(|sign: char| !sign.is_alphanumeric());
    Vec::from_iter(words.filter(|word| !word.is_empty()).map(str::to_lowercase))
}

/// Returns the forms in which two spellings of a name agree: with sorted words, and without blanks.
fn keys(text: &str) -> [String; 2] {
    let mut words = words(text);
    let joined = words.concat();
    words.sort();
    [words.join(" "), joined]
}

/// Returns the texts by which a row can be known: its cells, two cells in a row, and user names.
fn names_in(row: &[String]) -> Vec<String> {
    let mut names = row.to_vec();
    names.extend(
        row.iter()
            .filter_map(|cell| Some(cell.split_once('@')?.0.to_owned())),
    );
    for pair in row.windows(2) {
        names.push(format!("{} {}", pair[0], pair[1]));
        names.push(format!("{} {}", pair[1], pair[0]));
    }
    names
}

/// Returns the names under which a hand-in can be listed. `shared` is the length of a beginning
/// that all have, such as the assignment in the names of GitHub Classroom.
fn names_of(handin: &HandIn, shared: usize) -> Vec<&str> {
    let name = handin.name.as_str();
    if handin.export != Export::None {
        return vec![name.trim_end_matches(" LATE")];
    }
    let file = Path::new(name).file_name().and_then(|own| own.to_str());
    let mut names = Vec::new();
    for (name, is_cut) in [(file.unwrap_or(name), false), (&name[shared..], shared > 0)] {
        // The end of `anna.schmidt` is no extension.
        let lower = name.to_ascii_lowercase();
        let archive = [".tar.gz", ".tar", ".tgz", ".zip"]
            .iter()
            .find(|end| lower.ends_with(*end));
        let stem = match (archive, name.rsplit_once('.')) {
            (Some(end), _) => &name[..name.len() - end.len()],
            (None, Some((stem, _))) if Family::of_file(name).is_some() => stem,
            _ => name,
        };
        // A short number also stands in other cells, such as those of grades.
        if stem.contains(char::is_alphabetic) || stem.len() > 3 && !is_cut || stem.len() > 5 {
            names.extend([name, stem]);
        }
    }
    names
}

pub fn students(book: &Gradebook, handins: &[HandIn]) -> Vec<Match> {
    let mut by_name = BTreeMap::<String, BTreeSet<usize>>::new();
    let mut by_number = BTreeMap::<&str, BTreeSet<usize>>::new();
    for (index, student) in book.students.iter().enumerate() {
        for key in names_in(&book.rows[student.row])
            .iter()
            .flat_map(|name| keys(name))
        {
            by_name.entry(key).or_default().insert(index);
        }
        if let Some(number) = &student.number {
            by_number.entry(number).or_default().insert(index);
        }
    }
    by_name.remove("");

    let first = handins.first().map_or("", |handin| &handin.name);
    let mut ends = first.rmatch_indices(['-', '_']).map(|(at, _)| at + 1);
    let shared = ends.find(|end| {
        handins
            .iter()
            .all(|own| own.name.starts_with(&first[..*end]))
    });
    let candidates = |handin: &HandIn| match (book.kind, handin.export) {
        (Kind::Canvas, Export::Canvas) | (Kind::Moodle, Export::Moodle) => {
            let mut found = by_number.get(handin.number.as_deref()?)?.clone();
            if book.kind == Kind::Moodle {
                // In the export of a group assignment, the number is that of a group.
                let own = words(&handin.name);
                found.retain(|index| {
                    let row = &book.rows[book.students[*index].row];
                    words(&row[..row.len().min(2)].join(" "))
                        .iter()
                        .any(|word| own.contains(word))
                });
            }
            Some(found)
        }
        _ => {
            let names = names_of(handin, shared.unwrap_or(0)).into_iter();
            names
                .flat_map(keys)
                .find_map(|key| by_name.get(&key).cloned())
        }
    };

    let found = Vec::from_iter(
        handins
            .iter()
            .map(|handin| candidates(handin).unwrap_or_default()),
    );
    let mut claims = BTreeMap::<usize, usize>::new();
    for index in found.iter().flatten() {
        *claims.entry(*index).or_default() += 1;
    }
    let decide = |found: BTreeSet<usize>| match Vec::from_iter(found) {
        found if found.is_empty() => Match::None,
        found if found.len() == 1 && claims[&found[0]] == 1 => Match::Student(found[0]),
        found => Match::Ambiguous(found),
    };
    found.into_iter().map(decide).collect()
}
