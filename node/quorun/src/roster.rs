//! Lists of people, as spreadsheets save them, and the names of owners that follow from them.

use std::collections::BTreeSet;

use anyhow::ensure;

/// Heads of the columns from which an owner is named, the best kind first, as [`key`] writes them.
const HEADS: [&[&str]; 3] = [
    &[
        "owner",
        "user",
        "username",
        "login",
        "loginid",
        "sisloginid",
        "netid",
        "benutzername",
        "anmeldename",
    ],
    &[
        "email",
        "mail",
        "emailaddress",
        "emailadresse",
        "courriel",
        "correo",
    ],
    &[
        "name",
        "names",
        "fullname",
        "student",
        "students",
        "studentname",
        "first",
        "last",
        "firstname",
        "lastname",
        "givenname",
        "familyname",
        "surname",
        "vorname",
        "nachname",
        "nom",
        "prenom",
        "nombre",
        "apellido",
        "apellidos",
    ],
];
/// Maximum length of an owner's name without its number, in bytes.
const MAX_NAME: usize = 56;
/// Maximum number of lines above the heads.
const MAX_TITLE: usize = 8;

/// A list with one person in each row. The head and all rows have the same length.
pub struct Roster {
    pub head: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

fn key(head: &str) -> String {
    slug(head).replace(['.', '-', '_'], "")
}

fn slug(text: &str) -> String {
    let text = deunicode::deunicode(text).to_lowercase().replace('\'', "");
    let words = text
        .split(|sign: char| !sign.is_ascii_alphanumeric() && !"-_".contains(sign))
        .map(|word| word.trim_matches(['-', '_']));
    Vec::from_iter(words.filter(|word| !word.is_empty()))
        .join(".")
        .replace("quorun_", "quorun-")
        .chars()
        .take(MAX_NAME)
        .collect()
}

impl Roster {
    /// Reads a list. In doubt, its first row is a person.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let names_columns = |line: &str| {
            let cells = line.split([',', ';', '\t', '|']).map(key);
            !line.contains('@')
                && BTreeSet::from_iter(cells.filter(|cell| HEADS.concat().contains(&&**cell))).len()
                    > 1
        };
        let above: Vec<_> = text
            .split_inclusive('\n')
            .take_while(|line| !names_columns(line))
            .collect();
        let title = Some(above.concat()).filter(|title| {
            title.len() < text.len()
                && above.len() <= MAX_TITLE
                && !title.contains('@')
                && !title.starts_with("sep=")
        });
        let title = title.unwrap_or_default();
        for line in title.lines().filter(|line| !key(line).is_empty()) {
            eprintln!("quorun: {line:?} is above the heads of the columns, and gets no token");
        }
        let mut rows = quorun_text::sheet::rows(&text[title.len()..])?;
        // The second head of a gradebook of Canvas.
        rows.retain(|row| row[0].trim() != "Points Possible");
        let addresses = |row: &[String]| {
            row.iter()
                .map(|cell| cell.matches('@').count())
                .sum::<usize>()
        };
        let width = rows.iter().map(Vec::len).max().unwrap_or(0);
        rows.iter_mut()
            .for_each(|row| row.resize(width, String::new()));
        // A column of roles can have `Student` in every row.
        let is_head = |column: usize| {
            HEADS.concat().contains(&&*key(&rows[0][column]))
                && rows[1..].iter().all(|row| row[column] != rows[0][column])
        };
        let has_head = (0..width).any(is_head) && addresses(&rows[0]) == 0;
        // Programs for e-mail put several people into one line.
        if !has_head && rows.iter().any(|row| addresses(row) > 1) {
            let people = |row: &Vec<String>| {
                let all = row.join(" ");
                let found = Vec::from_iter(
                    all.split([' ', '<', '>', ',', ';', '\t'])
                        .filter(|word| word.contains('@'))
                        .map(|word| vec![word.to_owned()]),
                );
                if found.is_empty() {
                    vec![vec![all]]
                } else {
                    found
                }
            };
            return Ok(Self {
                head: vec![String::new()],
                rows: rows.iter().flat_map(people).collect(),
            });
        }
        let head = if has_head {
            rows.remove(0)
        } else {
            vec![String::new(); width]
        };
        ensure!(!rows.is_empty(), "there is nobody in it");
        Ok(Self { head, rows })
    }

    /// Returns a name for the owner of a row that is not taken, and whether it has needed a number for that.
    pub fn owner(&self, row: &[String], taken: &BTreeSet<String>) -> (String, bool) {
        let below = |heads: &[&str]| {
            Vec::from_iter(
                self.head
                    .iter()
                    .zip(row)
                    .filter(|(head, _)| heads.contains(&&*key(head)))
                    .map(|(_, cell)| cell.as_str()),
            )
            .join(" ")
        };
        let all = row.join(" ");
        let address = all
            .split([' ', '<', ',', ';', '\t'])
            .find(|word| word.contains('@'))
            .unwrap_or_default()
            .to_owned();
        let names = [
            below(HEADS[0]),
            below(HEADS[1]),
            address,
            below(HEADS[2]),
            all,
        ]
        .map(|text| slug(text.split('@').next().unwrap_or_default()));
        let name = names
            .into_iter()
            .find(|name| !name.is_empty())
            .unwrap_or_else(|| "student".to_owned());
        let (mut owner, mut number) = (name.clone(), 1);
        while taken.contains(&owner) {
            number += 1;
            owner = format!("{name}-{number}");
        }
        (owner, number > 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everybody_gets_an_owner() {
        for (text, expected) in [
            (
                "Zoë O'Neil\nZoe\u{308} O'Neil\n?",
                "student zoe.oneil zoe.oneil-2",
            ),
            (
                "Vorname;Nachname;E-Mail\nA;B;x.y@school.example\nÇ;D\n;;\n",
                "c.d x.y",
            ),
            (
                "Class 7b\n\nStudent,Login\n  Points Possible,\nAl Ng,ang",
                "ang",
            ),
            ("a,Student\nb,Student", "a.student b.student"),
            ("X, A <a@school.example>; b@school.example;\nc", "a b c"),
        ] {
            let (roster, mut taken) = (Roster::parse(text).unwrap(), BTreeSet::new());
            for row in &roster.rows {
                taken.insert(roster.owner(row, &taken).0);
            }
            assert_eq!(Vec::from_iter(taken).join(" "), expected);
        }
        assert!(Roster::parse("").is_err());
    }
}
