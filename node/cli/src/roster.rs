//! Lists of people, as spreadsheets save them, and the names of owners that follow from them.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};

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
/// Heads of a column of teams.
const TEAMS: [&str; 4] = ["team", "teamname", "mannschaft", "equipe"];
/// Parts of the heads of columns that have the addresses of other people.
const OTHERS: [&str; 12] = [
    "advis",
    "betreu",
    "coach",
    "eltern",
    "guardian",
    "instructor",
    "lehr",
    "mentor",
    "parent",
    "supervis",
    "teacher",
    "tutor",
];
/// Parts of the heads of columns that tell people with the same name apart.
const NUMBERS: [&str; 4] = ["matrikel", "number", "nummer", "studentid"];
/// Maximum length of an owner's name without its number, in bytes.
const MAX_NAME: usize = 56;
/// Maximum number of lines above the heads.
const MAX_TITLE: usize = 8;

/// A list with one person in each row. The head and all rows have the same length.
pub struct Roster {
    /// Heads of the columns. They are empty if the list has none.
    pub head: Vec<String>,
    /// The people.
    pub rows: Vec<Vec<String>>,
    /// Column with the people's own addresses.
    addresses: Option<usize>,
    /// Column that names the owners. Rows that agree in it share a token.
    teams: Option<usize>,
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

/// Returns the addresses in a column, in lower case.
fn addresses_in(rows: &[Vec<String>], column: usize) -> Vec<String> {
    let cells = rows.iter().map(|row| row[column].trim().to_lowercase());
    cells.filter(|cell| cell.contains('@')).collect()
}

/// Returns whether a row is one that the gradebook of Canvas adds to the students.
pub(crate) fn is_of_canvas(row: &[String]) -> bool {
    let is_setting = |cell: &String| matches!(cell.trim(), "" | "Manual Posting" | "Muted");
    matches!(row[0].trim(), "Points Possible" | "Student, Test") || row.iter().all(is_setting)
}

/// Returns whether the first row has a word where the others have addresses or numbers.
fn has_unknown_heads(rows: &[Vec<String>]) -> bool {
    let Some((first, rest)) = rows.split_first() else {
        return false;
    };
    first.iter().enumerate().any(|(column, head)| {
        let below = rest.iter().map(|row| row[column].trim());
        let below = Vec::from_iter(below.filter(|cell| !cell.is_empty()));
        let are_numbers = below
            .iter()
            .all(|cell| cell.bytes().all(|byte| byte.is_ascii_digit()));
        head.contains(char::is_alphabetic)
            && !below.is_empty()
            && (below.iter().all(|cell| cell.contains('@'))
                || are_numbers && !head.contains(char::is_numeric))
    })
}

impl Roster {
    /// Reads a list. In doubt, its first row is a person.
    ///
    /// # Errors
    /// Returns an error if the list is empty, or is no table.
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
            eprintln!("quorun: {line:?} is above the heads of the columns, and is left out");
        }
        let mut rows = quorun_text::sheet::rows(&text[title.len()..])?;
        rows.retain(|row| !is_of_canvas(row));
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
            [&HEADS.concat()[..], &TEAMS[..]]
                .concat()
                .contains(&&*key(&rows[0][column]))
                && rows[1..].iter().all(|row| row[column] != rows[0][column])
        };
        let is_known = (0..width).any(is_head);
        let has_head = (is_known || has_unknown_heads(&rows)) && addresses(&rows[0]) == 0;
        if has_head && !is_known {
            eprintln!(
                "quorun: {:?} is read as the heads of the columns",
                rows[0].join(", ")
            );
        }
        let is_repeated = |column: usize| {
            let all = addresses_in(&rows, column);
            BTreeSet::from_iter(&all).len() < all.len()
        };
        // Programs for e-mail put several people into one line. A table repeats the address of an adviser.
        if !has_head && !(0..width).any(is_repeated) && rows.iter().any(|row| addresses(row) > 1) {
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
                addresses: Some(0),
                teams: None,
            });
        }
        let head = if has_head {
            rows.remove(0)
        } else {
            vec![String::new(); width]
        };
        ensure!(!rows.is_empty(), "the list is empty");
        let mut seen = BTreeSet::new();
        rows.retain(|row| {
            let is_new = addresses(row) == 0 || seen.insert(row.clone());
            if !is_new {
                eprintln!(
                    "quorun: {:?} is listed twice, and counts once",
                    row.join(", ")
                );
            }
            is_new
        });
        let distinct = |column: &usize| BTreeSet::from_iter(addresses_in(&rows, *column)).len();
        let is_own = |column: &usize| !OTHERS.iter().any(|word| key(&head[*column]).contains(word));
        let own = (0..width)
            .rev()
            .filter(|column| is_own(column) && distinct(column) > 0);
        Ok(Self {
            addresses: own
                .max_by_key(|column| (HEADS[1].contains(&&*key(&head[*column])), distinct(column))),
            teams: None,
            head,
            rows,
        })
    }

    /// Names the owners by the column with this head. By default that is a column of teams, if the list has
    /// a row for each team.
    ///
    /// # Errors
    /// Returns an error if there is no such column, or if the choice is open.
    pub fn group_by(&mut self, asked: Option<&str>) -> anyhow::Result<()> {
        let find = |heads: &[&str]| {
            self.head
                .iter()
                .position(|head| heads.contains(&&*key(head)))
        };
        if let Some(asked) = asked {
            let column = find(&[&key(asked)]);
            self.teams = Some(column.with_context(|| format!("it has no column {asked:?}"))?);
        } else if let Some(column) = find(&TEAMS) {
            let teams = self.rows.iter().map(|row| row[column].trim());
            let teams = Vec::from_iter(teams.filter(|name| !name.is_empty()));
            ensure!(
                BTreeSet::from_iter(&teams).len() == teams.len(),
                "several rows have the same team; for a token for each team add --owner {:?}, \
                 and for each person name a column such as that of the addresses",
                self.head[column]
            );
            self.teams = Some(column);
        }
        Ok(())
    }

    /// Returns what a row has in common with those that share its token.
    pub fn team<'a>(&self, row: &'a [String]) -> Option<&'a str> {
        Some(row[self.teams?].trim()).filter(|name| !name.is_empty())
    }

    /// Returns the name in a row, or else its first text.
    pub(crate) fn name(&self, row: &[String]) -> String {
        let cells = self.head.iter().zip(row);
        let names = cells.filter(|(head, _)| HEADS[2].contains(&&*key(head)));
        let name = Vec::from_iter(names.map(|(_, cell)| cell.trim())).join(" ");
        if !name.trim().is_empty() {
            return name;
        }
        let text = row.iter().find(|cell| cell.contains(char::is_alphabetic));
        text.unwrap_or(&row[0]).trim().to_owned()
    }

    /// Returns the person or team of a row.
    pub fn person(&self, row: &[String]) -> Person {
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
        let address = self
            .addresses
            .map_or("", |column| &row[column])
            .split([' ', '<', ',', ';', '\t'])
            .find(|word| word.contains('@'))
            .unwrap_or_default()
            .to_owned();
        let numbers = self.head.iter().zip(row).filter(|(head, _)| {
            let head = key(head);
            head == "id" || NUMBERS.iter().any(|word| head.contains(word))
        });
        let numbers = Vec::from_iter(numbers.map(|(_, cell)| cell.as_str())).join(" ");

        // Each source of a name comes with what else it needs to identify somebody.
        let sources = [
            (self.team(row).unwrap_or_default(), ""),
            (&below(HEADS[0]), ""),
            (&address, ""),
            (&below(HEADS[2]), &numbers),
            (&all, ""),
        ];
        let found = sources.into_iter().find_map(|(text, more)| {
            let name = slug(text.split('@').next().unwrap_or_default());
            Some((name, format!("{text} {more}"))).filter(|(name, _)| !name.is_empty())
        });
        let (name, identity) = found.unwrap_or_else(|| ("student".to_owned(), all.clone()));
        let identity = identity.to_lowercase().replace('>', "");
        Person {
            name,
            identity: Vec::from_iter(identity.split_whitespace()).join(" "),
            address: Some(address.to_lowercase().replace('>', ""))
                .filter(|text| !text.is_empty() && self.team(row).is_none()),
        }
    }
}

/// Somebody who gets a token.
pub struct Person {
    /// Name of the owner, unless somebody else has it.
    name: String,
    /// Text from which that name is derived, such as the user name or the whole address.
    pub identity: String,
    /// E-mail address of a single person.
    pub address: Option<String>,
}

impl Person {
    /// Returns whether this name is one of its [`owners`](Self::owners).
    pub fn can_be(&self, owner: &str) -> bool {
        let is_number = |rest: &str| {
            rest.strip_prefix('-')
                .is_some_and(|own| own.parse::<u32>().is_ok())
        };
        let rest = owner.strip_prefix(&self.name);
        rest.is_some_and(|rest| rest.is_empty() || is_number(rest))
    }

    /// Returns the names that the owner can have, in their order: `ada`, `ada-2` and so on.
    pub fn owners(&self) -> impl Iterator<Item = String> {
        let numbered = (2..=u32::MAX).map(|number| format!("{}-{number}", self.name));
        std::iter::once(self.name.clone()).chain(numbered)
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
            (
                "Adviser's e-mail;Student's e-mail\nprof@x;a@x\ndean@x;b@x",
                "a b",
            ),
            ("prof@x,a@x\nprof@x,b@x", "a b"),
            ("Name,Tutor\nAl,prof@x\nBo,prof@x", "al bo"),
            ("Nimi;Osoite\nAl;a@x\nBo;b@x\nAl;a@x", "a b"),
            ("Nimi;Numero\nAl;1\nBo;2", "al.1 bo.2"),
            (
                "Student,ID,Lab\n,,Manual Posting\nAl,1,\n\"Student, Test\",2,",
                "al",
            ),
            (
                "Team,Member 1,Member 2\nRed,a@x,b@x\nBlue,c@x,d@x",
                "blue red",
            ),
            ("a,Student\nb,Student", "a.student b.student"),
            ("X, A <a@school.example>; b@school.example;\nc", "a b c"),
        ] {
            let mut roster = Roster::parse(text).unwrap();
            roster.group_by(None).unwrap();
            let mut taken = BTreeSet::new();
            for row in &roster.rows {
                let free = roster
                    .person(row)
                    .owners()
                    .find(|name| !taken.contains(name));
                taken.insert(free.unwrap());
            }
            assert_eq!(Vec::from_iter(taken).join(" "), expected);
        }
        assert!(Roster::parse("").is_err());
    }

    #[test]
    fn members_of_a_team_need_a_choice() {
        let mut roster = Roster::parse("Name,Team\nAl,Red\nBo,Red").unwrap();
        assert!(roster.group_by(None).is_err() && roster.group_by(Some("Club")).is_err());
        for (column, expected) in [("team", ["Red", "Red"]), ("Name", ["Al", "Bo"])] {
            roster.group_by(Some(column)).unwrap();
            assert_eq!(
                [0, 1].map(|at| roster.team(&roster.rows[at]).unwrap()),
                expected
            );
        }
    }
}
