//! The syntax of a Dockerfile: directives, comments, continued lines, options and here-documents.

use std::iter::Peekable;

use super::words::{self, Expander};

/// An instruction as it is written.
pub(super) struct Line {
    pub(crate) number: usize,
    /// Its first word, in capitals.
    pub(crate) keyword: String,
    /// Names and values of the words that begin with two dashes.
    pub(crate) options: Vec<(String, String)>,
    pub(crate) rest: String,
    pub(crate) documents: Vec<Document>,
}

#[derive(Clone, Debug)]
pub(crate) struct Document {
    /// The word that announces it.
    pub(crate) marker: String,
    pub(crate) name: String,
    /// Its lines as they are written.
    pub(crate) raw: String,
    /// True if its lines begin with tabs that are not part of it.
    is_indented: bool,
}

/// An error with the number of its line.
pub(super) type Mistake = (usize, String);

impl Document {
    /// Returns its text, without the tabs that `<<-` removes.
    pub(crate) fn text(&self) -> String {
        let lines = self.raw.split_inclusive('\n');
        lines
            .map(|line| without_tabs(self.is_indented, line))
            .collect()
    }

    pub(crate) fn has_variables(&self) -> bool {
        !self.marker.contains(['"', '\''])
    }
}

fn without_tabs(is_indented: bool, line: &str) -> &str {
    if is_indented {
        line.trim_start_matches('\t')
    } else {
        line
    }
}

/// Returns the escape character of a Dockerfile.
pub(super) fn escape(text: &str) -> Result<char, Mistake> {
    let directives = text.lines().map_while(|line| {
        let (name, value) = line.trim().strip_prefix('#')?.split_once('=')?;
        let name = name.trim().to_ascii_lowercase();
        ["syntax", "escape", "check"]
            .contains(&&*name)
            .then_some((name, value.trim()))
    });
    match directives.zip(1..).find(|((name, _), _)| name == "escape") {
        None | Some(((_, "\\"), _)) => Ok('\\'),
        Some(((_, "`"), _)) => Ok('`'),
        Some((_, number)) => Err((number, "escape should be \\ or `".to_owned())),
    }
}

/// Returns the instructions of a Dockerfile.
pub(super) fn read(text: &str, escape: char) -> impl Iterator<Item = Result<Line, Mistake>> {
    let mut source = text.lines().zip(1..).peekable();
    std::iter::from_fn(move || {
        let (joined, number) = join(&mut source, escape)?;
        let mut below = source.by_ref().map(|(line, _)| line);
        Some(Line::new(number, &joined, escape, &mut below).map_err(|why| (number, why)))
    })
}

/// Returns the next instruction on one line, with the number of its first line.
fn join<'a>(
    source: &mut Peekable<impl Iterator<Item = (&'a str, usize)>>,
    escape: char,
) -> Option<(String, usize)> {
    let is_blank =
        |(line, _): &(&str, usize)| line.trim_start().chars().next().is_none_or(|c| c == '#');
    let mut joined = String::new();
    while source.next_if(is_blank).is_some() {}
    let number = source.peek()?.1;
    for (line, _) in source.filter(|line| !is_blank(line)) {
        let begun = line.trim_end().strip_suffix(escape);
        let begun = begun.filter(|begun| !begun.ends_with(escape));
        joined += begun.unwrap_or(line);
        if begun.is_none() {
            break;
        }
    }
    Some((joined, number))
}

pub(super) fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

impl Line {
    fn new(
        number: usize,
        text: &str,
        escape: char,
        below: &mut dyn Iterator<Item = &str>,
    ) -> Result<Self, String> {
        let (keyword, mut rest) = first_word(text.trim());
        let mut options = Vec::new();
        while let Some(option) = rest.strip_prefix("--") {
            let length = words::first_length(option, escape);
            let (name, value) = option[..length]
                .split_once('=')
                .unwrap_or((&option[..length], ""));
            options.push((name.to_owned(), value.replace(['"', '\''], "")));
            rest = option[length..].trim_start();
        }
        let mut line = Self {
            number,
            keyword: keyword.to_ascii_uppercase(),
            options,
            rest: rest.to_owned(),
            documents: Vec::new(),
        };
        if ["RUN", "COPY", "ADD", "ONBUILD"].contains(&&*line.keyword) && line.list().is_none() {
            for marker in markers(rest) {
                line.documents.push(document(marker, below)?);
            }
        }
        Ok(line)
    }

    /// Returns its arguments if they are a list in JSON.
    pub(crate) fn list(&self) -> Option<Vec<String>> {
        serde_json::from_str(&self.rest).ok()
    }
}

/// Returns the words that announce here-documents. A shift within `((…))` is none.
fn markers(text: &str) -> Vec<String> {
    let mut markers = Vec::new();
    let mut is_arithmetic = false;
    let mut words = words::split(text, '\\');
    while let Some(word) = words.next() {
        let name = word
            .trim_start_matches(|c: char| c.is_ascii_digit())
            .strip_prefix("<<");
        match name.filter(|name| !is_arithmetic && !name.contains('<')) {
            Some("" | "-") => markers.extend(words.next().map(|name| format!("{word}{name}"))),
            Some(_) => markers.push(word.to_owned()),
            None => is_arithmetic = (is_arithmetic || word.contains("((")) && !word.contains("))"),
        }
    }
    markers
}

fn document(marker: String, below: &mut dyn Iterator<Item = &str>) -> Result<Document, String> {
    let name = marker.split_once("<<").unwrap_or_default().1;
    let is_indented = name.starts_with('-');
    let name = name.strip_prefix('-').unwrap_or(name).replace('$', "\\$");
    let name = Expander::new('\\').word(&name, &words::Variables::new())?;
    let mut raw = String::new();
    for line in below {
        if without_tabs(is_indented, line) == name {
            return Ok(Document {
                marker,
                name,
                raw,
                is_indented,
            });
        }
        raw += line;
        raw.push('\n');
    }
    Err(format!("the here-document {name} has no end"))
}
