//! The list of a class, in which the points are filled in: a roster, or the grading sheet of a platform.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use quorun_text::pattern::fixed;
use quorun_text::sheet;

use super::options::positive;
use crate::roster::{Roster, is_of_canvas};

/// Columns of Moodle that an import would overwrite, or that have what students have typed.
const MOODLE_TEXTS: [&str; 2] = ["Feedback comments", "Online text"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Moodle's offline grading worksheet.
    Moodle,
    /// The export of Canvas's gradebook.
    Canvas,
    List,
}

/// A student of the list.
pub struct Entry {
    pub name: String,
    /// The number that the platform's export has too.
    pub number: Option<String>,
    /// Index among the rows.
    pub row: usize,
}

pub struct Gradebook {
    pub kind: Kind,
    head: Vec<String>,
    /// All rows below the head, as long as that.
    pub rows: Vec<Vec<String>>,
    pub students: Vec<Entry>,
}

/// The column for the points, and the others that an import gets.
pub struct Form {
    column: usize,
    kept: Vec<usize>,
    /// Points of a full score, if the sheet states them.
    pub maximum: Option<f64>,
}

impl Gradebook {
    /// Reads a list. `is_of_moodle` says whether the hand-ins come from that platform.
    pub fn parse(text: &str, is_of_moodle: bool) -> anyhow::Result<Self> {
        let mut rows = sheet::rows(text)?;
        ensure!(!rows.is_empty(), "the list is empty");
        let head = Vec::from_iter(rows.remove(0).iter().map(|name| name.trim().to_owned()));
        let has = |name: &str| head.iter().any(|own| own == name);

        // In any language, Moodle's first column has one word and a number for each student.
        let participant = fixed(r"^(\D{4,}?) ?(\d+)$");
        let found = Vec::from_iter(
            rows.iter()
                .filter_map(|row| participant.captures(row[0].trim())),
        );
        let distinct =
            |group: usize| BTreeSet::from_iter(found.iter().map(|own| &own[group])).len();
        let has_participants =
            found.len() == rows.len() && distinct(1) == 1 && distinct(2) == rows.len();
        let kind = if matches!(&*head[0], "Student" | "LastName") && has("ID") && has("Section") {
            Kind::Canvas
        } else if has_participants && is_of_moodle || head[0] == "Identifier" && has("Grade") {
            Kind::Moodle
        } else {
            return Self::of_roster(Roster::parse(text)?);
        };

        let id = head.iter().position(|name| name == "ID").unwrap_or(1);
        let mut students = Vec::new();
        for (index, row) in rows.iter_mut().enumerate() {
            let beyond = row.iter().skip(head.len());
            ensure!(
                beyond.clone().all(String::is_empty),
                "row {} has more cells than the first one",
                index + 2
            );
            row.resize(head.len(), String::new());
            let (name, number) = match kind {
                Kind::Canvas if is_of_canvas(row) => continue,
                Kind::Canvas => (row[..id].join(", "), row[id].trim()),
                _ => (
                    row.get(1).cloned().unwrap_or_default(),
                    row[0]
                        .trim()
                        .trim_start_matches(|sign: char| !sign.is_ascii_digit()),
                ),
            };
            students.push(Entry {
                name,
                number: Some(number.to_owned()),
                row: index,
            });
        }
        Ok(Self {
            kind,
            head,
            rows,
            students,
        })
    }

    fn of_roster(roster: Roster) -> anyhow::Result<Self> {
        let entry = |(row, cells): (usize, &Vec<String>)| Entry {
            name: roster.name(cells),
            number: None,
            row,
        };
        let students = Vec::from_iter(roster.rows.iter().enumerate().map(entry));
        ensure!(!students.is_empty(), "the list is empty");
        Ok(Self {
            kind: Kind::List,
            head: roster.head,
            rows: roster.rows,
            students,
        })
    }

    fn position(&self, name: &str) -> Option<usize> {
        let mut head = self.head.iter();
        head.position(|own| own.to_lowercase() == name.trim().to_lowercase())
    }

    /// Finds the column for the points. A list gets a new one unless `asked` names one of its own.
    pub fn form(&mut self, asked: Option<&str>) -> anyhow::Result<Form> {
        match self.kind {
            Kind::Moodle => self.form_of_moodle(asked),
            Kind::Canvas => self.form_of_canvas(asked),
            Kind::List => {
                let name = asked.unwrap_or("points");
                let column = self.position(name).unwrap_or(self.head.len());
                if column == self.head.len() {
                    self.head.push(name.to_owned());
                    self.rows.iter_mut().for_each(|row| row.push(String::new()));
                }
                Ok(Form {
                    column,
                    kept: Vec::from_iter(0..self.head.len()),
                    maximum: None,
                })
            }
        }
    }

    fn form_of_moodle(&self, asked: Option<&str>) -> anyhow::Result<Form> {
        ensure!(
            self.position("Scale").is_none(),
            "the assignment is graded by a scale, and takes no points"
        );
        let column = self.position(asked.unwrap_or("Grade")).with_context(|| {
            let all = self.head.join(", ");
            format!("name the column of the grades with --column; it has {all}")
        })?;
        // The maximum follows the grade, and is the same in each row.
        let maxima = BTreeSet::from_iter(self.rows.iter().map(|row| row.get(column + 1)));
        let maximum = maxima
            .first()
            .copied()
            .flatten()
            .filter(|_| maxima.len() == 1);
        let mut kept = Vec::from_iter(0..self.head.len());
        kept.retain(|index| !MOODLE_TEXTS.contains(&&*self.head[*index]));
        Ok(Form {
            column,
            kept,
            maximum: maximum.and_then(|cell| positive(cell).ok()),
        })
    }

    fn form_of_canvas(&self, asked: Option<&str>) -> anyhow::Result<Form> {
        let numbered = fixed(r"^(.*) \(\d+\)$");
        let titles = self.head.iter().enumerate();
        let titles = titles
            .filter_map(|(index, own)| Some((index, numbered.captures(own)?[1].to_lowercase())));
        let assignments = Vec::from_iter(titles);
        let is_asked = |(index, title): &&(usize, String)| {
            asked.is_none_or(|asked| {
                *title == asked.to_lowercase()
                    || self.position(asked) == Some(*index)
                    || self.head[*index].ends_with(&format!("({asked})"))
            })
        };
        let [(column, _)] = Vec::from_iter(assignments.iter().filter(is_asked))[..] else {
            let all = Vec::from_iter(assignments.iter().map(|(index, _)| &*self.head[*index]));
            bail!(
                "name one of its assignments with --column: {}",
                all.join(", ")
            );
        };

        // The grades of other assignments may have changed since the export, so they stay out.
        let mut kept = Vec::from_iter(0..=self.position("Section").unwrap_or_default());
        kept.push(*column);
        let possible = self
            .rows
            .iter()
            .find(|row| row[0].trim() == "Points Possible");
        Ok(Form {
            column: *column,
            kept,
            maximum: possible.and_then(|row| positive(&row[*column]).ok()),
        })
    }

    /// Returns whether a row has Canvas's mark for a student who need not do the assignment.
    pub fn is_excused(&self, form: &Form, row: usize) -> bool {
        self.rows[row][form.column]
            .trim()
            .eq_ignore_ascii_case("EX")
    }

    /// Returns the sheet with the points of these rows. The other rows keep what they have.
    pub fn filled(&self, form: &Form, points: &[(usize, f64)]) -> String {
        let mut rows = self.rows.clone();
        for (row, points) in points {
            rows[*row][form.column] = points.to_string();
        }
        rows.insert(0, self.head.clone());
        let narrow =
            |row: &Vec<String>| Vec::from_iter(form.kept.iter().map(|index| row[*index].clone()));
        sheet::csv(&Vec::from_iter(rows.iter().map(narrow)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the students, the maximum, and the sheet in which the first student has 7.5 points.
    fn filled(text: &str, column: Option<&str>) -> anyhow::Result<String> {
        let mut book = Gradebook::parse(text, text.contains("Teilnehmer"))?;
        let form = book.form(column)?;
        let students = book.students.iter();
        let students =
            students.map(|own| format!("{}={}", own.name, own.number.as_deref().unwrap_or("")));
        let sheet = book.filled(&form, &[(book.students[0].row, 7.5)]);
        let students = Vec::from_iter(students).join("|");
        Ok(format!(
            "{students} {:?}\n{}",
            form.maximum,
            sheet.trim_start_matches('\u{feff}')
        ))
    }

    #[test]
    fn worksheet_of_moodle_is_filled() {
        let text = "Identifier;Full name;Grade;Maximum grade;Last modified (grade);Feedback comments\n\
                    Participant 17;=Ada;;10,00;-;- good\nParticipant 18;Bob;3,00;10,00;-;\n";
        let expected = "=Ada=17|Bob=18 Some(10.0)\n\
                        Identifier,Full name,Grade,Maximum grade,Last modified (grade)\n\
                        Participant 17,'=Ada,7.5,\"10,00\",-\nParticipant 18,Bob,\"3,00\",\"10,00\",-\n";
        assert_eq!(filled(text, None).unwrap(), expected);

        let german = "ID,Name,Status,Bewertung,Bestwertung,Zuletzt\nTeilnehmer/in5,Ada,,,20,-\n";
        assert!(
            filled(german, None)
                .unwrap_err()
                .to_string()
                .contains("--column")
        );
        let sheet = filled(german, Some("bewertung")).unwrap();
        assert!(
            sheet.starts_with("Ada=5 Some(20.0)") && sheet.ends_with("Ada,,7.5,20,-\n"),
            "{sheet}"
        );
    }

    #[test]
    fn gradebook_of_canvas_keeps_one_assignment() {
        let text = "Student,ID,SIS Login ID,Section,Lab 1 (71),Lab 2 (72),Current Score\n\
                    ,,,,Manual Posting,,\n    Points Possible,,,,5.00,20.00,(read only)\n\
                    \"Ng, Al\",101,ang,A,4,,80\n\"Oh, Bo\",102,boh,A,5,EX,100\n\"Student, Test\",9,x,A,,,\n";
        let expected = "Ng, Al=101|Oh, Bo=102 Some(20.0)\nStudent,ID,SIS Login ID,Section,Lab 2 (72)\n,,,,\n    \
                        Points Possible,,,,20.00\n\"Ng, Al\",101,ang,A,7.5\n\"Oh, Bo\",102,boh,A,EX\n\"Student, Test\",9,x,A,\n";
        assert_eq!(filled(text, Some("lab 2")).unwrap(), expected);
        let open = filled(text, None).unwrap_err().to_string();
        assert!(open.ends_with("Lab 1 (71), Lab 2 (72)"), "{open}");
    }

    #[test]
    fn list_gets_a_column() {
        let sheet = filled("First name,Last name\nAl,Ng\n", None).unwrap();
        assert_eq!(
            sheet,
            "Al Ng= None\nFirst name,Last name,points\nAl,Ng,7.5\n"
        );
    }
}
