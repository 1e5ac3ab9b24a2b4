//! Settings in YAML: mappings whose keys are taken by name, so that unknown ones remain.
//!
//! Scalars stay as they were written, because arguments of programs such as `1e-6` or `007` are
//! texts. Whoever takes a value says what it has to be.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::str::FromStr;

use anyhow::{Context, anyhow, bail, ensure};
use saphyr_parser::{Event, Parser, ScalarStyle};

/// Maximum number of values in a file, with each use of an alias counted in full.
const MAX_VALUES: usize = 20_000;
/// Maximum length of all texts in a file, in bytes, with each use of an alias counted in full.
const MAX_BYTES: usize = 4 << 20;
/// Maximum depth of nested values, also through aliases.
const MAX_DEPTH: usize = 32;
/// Maximum length of a key, in bytes.
const MAX_KEY: usize = 1024;

/// A value with the line that it begins in.
#[derive(Clone, Debug)]
pub struct Node {
    line: usize,
    value: Value,
    /// True for a scalar that is a string by its style or tag, whatever it looks like.
    is_quoted: bool,
}

#[derive(Clone, Debug)]
enum Value {
    Null,
    Scalar(String),
    List(Vec<Node>),
    Map(Vec<(Node, Node)>),
}

/// Size of a value with all values in it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size {
    pub values: usize,
    pub bytes: usize,
    /// Number of nested collections.
    depth: usize,
}

impl Size {
    /// Adds a value that is in `depth` collections.
    fn add(&mut self, other: Self, depth: usize) {
        self.values += other.values;
        self.bytes += other.bytes;
        self.depth = self.depth.max(depth + other.depth);
    }

    fn check(self) -> anyhow::Result<()> {
        ensure!(self.values <= MAX_VALUES, "more than {MAX_VALUES} values");
        ensure!(
            self.bytes <= MAX_BYTES,
            "more than {} MiB of text, with all uses of aliases",
            MAX_BYTES >> 20
        );
        ensure!(self.depth <= MAX_DEPTH, "more than {MAX_DEPTH} levels");
        Ok(())
    }
}

impl Node {
    const fn new(line: usize, value: Value) -> Self {
        Self {
            line,
            value,
            is_quoted: false,
        }
    }

    fn size(&self) -> Size {
        let (bytes, depth) = match &self.value {
            Value::Null => (0, 0),
            Value::Scalar(text) => (text.len(), 0),
            Value::List(_) | Value::Map(_) => (0, 1),
        };
        let mut size = Size {
            values: 1,
            bytes,
            depth,
        };
        let mut add = |inner: &Self| size.add(inner.size(), 1);
        match &self.value {
            Value::Null | Value::Scalar(_) => {}
            Value::List(items) => items.iter().for_each(add),
            Value::Map(members) => members.iter().for_each(|(key, value)| {
                add(key);
                add(value);
            }),
        }
        size
    }

    fn describe(&self) -> String {
        match &self.value {
            Value::Null => "nothing".to_owned(),
            Value::Scalar(text) => format!("\"{text}\""),
            Value::List(_) => "a list".to_owned(),
            Value::Map(_) => "a mapping".to_owned(),
        }
    }
}

/// A collection that has not ended yet.
struct Open {
    anchor: usize,
    node: Node,
    key: Option<Node>,
}

/// Parses the first document of a text.
fn parse(text: &str) -> anyhow::Result<Node> {
    let mut anchors: HashMap<usize, Node> = HashMap::new();
    let mut open: Vec<Open> = Vec::new();
    let mut total = Size::default();
    for event in Parser::new_from_str(text) {
        let (event, span) = event?;
        let line = span.start.line();
        let node = |value| Node::new(line, value);
        let depth = open.len();
        let mut count = |node: &Node| {
            total.add(node.size(), depth);
            total
                .check()
                .map_err(|error| anyhow!("line {line}: {error}"))
        };
        let (anchor, done) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let absent = matches!(&*text, "" | "~" | "null" | "Null" | "NULL");
                let value = if absent && style == ScalarStyle::Plain {
                    Value::Null
                } else {
                    Value::Scalar(text.into_owned())
                };
                let mut node = node(value);
                node.is_quoted =
                    style != ScalarStyle::Plain || tag.is_some_and(|tag| tag.suffix == "str");
                count(&node)?;
                (anchor, node)
            }
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                let value = if matches!(event, Event::SequenceStart(..)) {
                    Value::List(Vec::new())
                } else {
                    Value::Map(Vec::new())
                };
                let (node, key) = (node(value), None);
                count(&node)?;
                open.push(Open { anchor, node, key });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(ended) = open.pop() else { continue };
                (ended.anchor, ended.node)
            }
            Event::Alias(id) => {
                let meant = anchors
                    .get(&id)
                    .with_context(|| format!("line {line}: unknown alias"))?;
                count(meant)?;
                (0, meant.clone())
            }
            Event::DocumentEnd | Event::StreamEnd => break,
            Event::Nothing | Event::StreamStart | Event::DocumentStart(_) => continue,
        };
        if anchor != 0 {
            anchors.insert(anchor, done.clone());
        }
        let Some(outer) = open.last_mut() else {
            return Ok(done);
        };
        match &mut outer.node.value {
            Value::List(items) => items.push(done),
            Value::Map(members) => match outer.key.take() {
                None => outer.key = Some(done),
                Some(key) => members.push((key, done)),
            },
            Value::Null | Value::Scalar(_) => {}
        }
    }
    Ok(Node::new(1, Value::Null))
}

/// Parses a text as JSON whose scalars are all strings.
///
/// # Errors
/// Returns an error that names the line if the text is not YAML, or JSON cannot express it.
pub fn as_json(text: &str) -> anyhow::Result<serde_json::Value> {
    fn convert(node: Node) -> anyhow::Result<serde_json::Value> {
        match node.value {
            Value::Null => Ok(serde_json::Value::Null),
            Value::Scalar(text) => Ok(text.into()),
            Value::List(items) => items.into_iter().map(convert).collect(),
            Value::Map(_) => Keys::of("YAML", String::new(), node)?
                .members
                .into_values()
                .map(|member| Ok((member.name, convert(member.node)?)))
                .collect(),
        }
    }
    convert(parse(text)?)
}

/// Converts a text to JSON with types. A scalar without quotes is a Boolean or a number if JSON would
/// read it as one, and keeps its digits.
///
/// # Errors
/// Returns an error that names the line if the text is not YAML, or JSON cannot express it.
pub fn as_json_text(text: &str) -> anyhow::Result<String> {
    json_text(&parse(text)?)
}

fn json_text(node: &Node) -> anyhow::Result<String> {
    Ok(match &node.value {
        Value::Null => "null".to_owned(),
        Value::Scalar(text) => {
            let lower = text.to_ascii_lowercase();
            let is_literal =
                lower.parse::<bool>().is_ok() || lower.parse::<serde_json::Number>().is_ok();
            if is_literal && !node.is_quoted {
                lower
            } else {
                serde_json::to_string(text)?
            }
        }
        Value::List(items) => {
            let items: Vec<_> = items.iter().map(json_text).collect::<anyhow::Result<_>>()?;
            format!("[{}]", items.join(","))
        }
        Value::Map(members) => {
            let mut entries = Vec::new();
            for (key, value) in members {
                let Value::Scalar(name) = &key.value else {
                    bail!("line {}: a key must be a name", key.line);
                };
                entries.push(format!(
                    "{}:{}",
                    serde_json::to_string(name)?,
                    json_text(value)?
                ));
            }
            format!("{{{}}}", entries.join(","))
        }
    })
}

/// A mapping of a file.
#[derive(Debug)]
pub struct Keys {
    file: String,
    /// Names of the outer keys, each with a dot behind it.
    prefix: String,
    /// Members by their [`plain`] names.
    members: BTreeMap<String, Member>,
    /// Line of the value that was taken last.
    taken_line: usize,
}

#[derive(Debug)]
struct Member {
    /// Position in the mapping.
    place: usize,
    name: String,
    node: Node,
}

impl Keys {
    /// Parses a file. An empty one has no keys.
    ///
    /// # Errors
    /// Returns an error that names the file and the line if the text is not a mapping in YAML.
    pub fn parse(file: &str, text: &str) -> anyhow::Result<Self> {
        let node = parse(text).map_err(|error| anyhow!("{file} is not YAML: {error}"))?;
        Self::of(file, String::new(), node)
    }

    fn of(file: &str, prefix: String, node: Node) -> anyhow::Result<Self> {
        let members = match node.value {
            Value::Map(members) => members,
            Value::Null => Vec::new(),
            _ => {
                let (line, name, own) = (node.line, prefix.trim_end_matches('.'), node.describe());
                let name = if name.is_empty() { "the file" } else { name };
                bail!("{file}, line {line}: {name} must have keys, and is {own}")
            }
        };
        let mut keys = Self {
            file: file.to_owned(),
            prefix,
            members: BTreeMap::new(),
            taken_line: node.line,
        };
        for (place, (key, node)) in members.into_iter().enumerate() {
            let Value::Scalar(name) = key.value else {
                bail!("{file}, line {}: a key must be a name", key.line);
            };
            let line = key.line;
            ensure!(
                name.len() <= MAX_KEY,
                "{file}, line {line}: a key is longer than {MAX_KEY} bytes"
            );
            let twice = keys.members.contains_key(&plain(&name));
            ensure!(
                !twice,
                "{file}, line {line}: {}{name} is there twice",
                keys.prefix
            );
            keys.members
                .insert(plain(&name), Member { place, name, node });
        }
        Ok(keys)
    }

    /// Returns the size of the keys and values that have not been taken.
    pub fn size(&self) -> Size {
        let mut size = Size::default();
        for member in self.members.values() {
            size.add(member.node.size(), 1);
            size.bytes += member.name.len();
        }
        size
    }

    /// Returns the members that have not been taken, in the order of the file.
    fn remaining(&self) -> impl Iterator<Item = &Member> {
        let mut members: Vec<&Member> = self.members.values().collect();
        members.sort_by_key(|member| member.place);
        members.into_iter()
    }

    /// Removes a key, whatever its letter case, and returns its value unless that is empty.
    fn take(&mut self, name: &str) -> Option<Node> {
        let node = self.members.remove(&plain(name))?.node;
        self.taken_line = node.line;
        Some(node).filter(|node| !matches!(node.value, Value::Null))
    }

    fn wrong(&self, name: &str, node: &Node, right: &str) -> anyhow::Error {
        let (file, prefix, line, own) = (&self.file, &self.prefix, node.line, node.describe());
        anyhow!("{file}, line {line}: {prefix}{name} must be {right}, not {own}")
    }

    /// Takes a text.
    pub fn text(&mut self, name: &str) -> anyhow::Result<Option<String>> {
        match self.take(name) {
            None => Ok(None),
            Some(Node {
                value: Value::Scalar(text),
                ..
            }) => Ok(Some(text.trim().to_owned())),
            Some(node) => Err(self.wrong(name, &node, "a text")),
        }
    }

    /// Takes a value that is written as `right` says.
    fn parsed<T: FromStr>(&mut self, name: &str, right: &str) -> anyhow::Result<Option<T>> {
        let Some(node) = self.take(name) else {
            return Ok(None);
        };
        let parsed = match &node.value {
            Value::Scalar(text) => text.trim().parse().ok(),
            _ => None,
        };
        parsed
            .map(Some)
            .ok_or_else(|| self.wrong(name, &node, right))
    }

    /// Takes a finite number that is not below `least`.
    pub fn number(&mut self, name: &str, least: f64) -> anyhow::Result<Option<f64>> {
        let right = format!("a number from {least}");
        let line = self.line(name);
        let number = self.parsed::<f64>(name, &right)?;
        let (file, prefix) = (&self.file, &self.prefix);
        let valid = number.is_none_or(|number| number.is_finite() && number >= least);
        ensure!(valid, "{file}, line {line}: {prefix}{name} must be {right}");
        Ok(number)
    }

    fn line(&self, name: &str) -> usize {
        let own = self.members.get(&plain(name));
        own.map_or(0, |member| member.node.line)
    }

    /// Takes a truth value.
    pub fn boolean(&mut self, name: &str) -> anyhow::Result<Option<bool>> {
        let Some(node) = self.take(name) else {
            return Ok(None);
        };
        let text = match &node.value {
            Value::Scalar(text) => text.to_lowercase(),
            _ => String::new(),
        };
        match text.as_str() {
            "true" | "yes" | "on" => Ok(Some(true)),
            "false" | "no" | "off" => Ok(Some(false)),
            _ => Err(self.wrong(name, &node, "true or false")),
        }
    }

    /// Takes a list of texts, or the words of a text.
    pub fn words(&mut self, name: &str) -> anyhow::Result<Option<Vec<String>>> {
        let Some(node) = self.take(name) else {
            return Ok(None);
        };
        let words = match &node.value {
            Value::Scalar(text) => Some(text.split_whitespace().map(str::to_owned).collect()),
            Value::List(items) => {
                let words = items.iter().map(|item| match &item.value {
                    Value::Scalar(text) => Some(text.clone()),
                    _ => None,
                });
                words.collect()
            }
            _ => None,
        };
        words
            .map(Some)
            .ok_or_else(|| self.wrong(name, &node, "a list of texts"))
    }

    /// Takes a list of texts, or the words of a text, or a mapping with the key `flags`.
    pub fn flags(&mut self, name: &str) -> anyhow::Result<Option<Vec<String>>> {
        if !self.is_mapping(name) {
            return self.words(name);
        }
        let mut inner = self.keys(name)?;
        let _validator = inner.text("name")?;
        inner.words("flags")
    }

    /// Takes a number, or a list of two numbers.
    pub fn range(&mut self, name: &str) -> anyhow::Result<Option<(f64, f64)>> {
        let line = self.line(name);
        let Some(words) = self.words(name)? else {
            return Ok(None);
        };
        let numbers: Option<Vec<f64>> = words.iter().map(|word| word.parse().ok()).collect();
        match numbers.as_deref() {
            Some([one]) => Ok(Some((*one, *one))),
            Some([least, most]) if least <= most => Ok(Some((*least, *most))),
            _ => {
                let (file, prefix) = (&self.file, &self.prefix);
                bail!("{file}, line {line}: {prefix}{name} must be one or two numbers")
            }
        }
    }

    /// Takes a mapping; an empty one if the key is not there.
    pub fn keys(&mut self, name: &str) -> anyhow::Result<Self> {
        let prefix = format!("{}{name}.", self.prefix);
        let node = self.take(name).unwrap_or(Node::new(1, Value::Null));
        Self::of(&self.file, prefix, node)
    }

    /// Returns whether a key is there, and has not been taken.
    pub fn has(&self, name: &str) -> bool {
        self.members.contains_key(&plain(name))
    }

    /// Returns whether the value of a key is a mapping.
    pub fn is_mapping(&self, name: &str) -> bool {
        let own = self.members.get(&plain(name));
        own.is_some_and(|member| matches!(member.node.value, Value::Map(_)))
    }

    /// Returns the names of the keys that have not been taken.
    pub fn names(&self) -> Vec<String> {
        self.remaining().map(|member| member.name.clone()).collect()
    }

    /// Removes keys that say nothing about judging.
    pub fn skip(&mut self, names: &[&str]) {
        for name in names {
            self.take(name);
        }
    }

    /// Adds a warning for each key that has not been taken.
    pub fn finish(self, warnings: &mut Vec<String>) {
        let (file, prefix) = (&self.file, &self.prefix);
        let unknown = self.remaining().map(|Member { name, node, .. }| {
            format!("{file}, line {}: unknown key {prefix}{name}", node.line)
        });
        warnings.extend(unknown);
    }

    /// Returns an error about the value that was taken last.
    pub fn error(&self, message: impl Display) -> anyhow::Error {
        anyhow!(
            "{}, line {}: {}{message}",
            self.file,
            self.taken_line,
            self.prefix
        )
    }
}

/// Returns the form in which the names of keys are compared: letter case and hyphens do not matter.
fn plain(name: &str) -> String {
    name.trim().to_lowercase().replace('-', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(text: &str) -> anyhow::Result<Keys> {
        Keys::parse("a.yaml", text)
    }

    #[test]
    fn values_are_taken_by_name() {
        let text = "Name: ' x '\nLimits:\n  TIME-limit: 1.5\nargs: [1e-6, 007, a b]\nflags: {name: v, flags: a 1}\nwords: a  b\n\
                    on: yes\nempty:\nrange: -inf +inf\nprivate: {a: 1}\n";
        let mut own = keys(text).unwrap();
        assert_eq!(own.text("name").unwrap().unwrap(), "x");
        let mut limits = own.keys("limits").unwrap();
        assert_eq!(limits.number("time_limit", 0.0).unwrap(), Some(1.5));
        assert_eq!(own.words("args").unwrap().unwrap(), ["1e-6", "007", "a b"]);
        assert_eq!(own.flags("flags").unwrap().unwrap(), ["a", "1"]);
        assert_eq!(own.flags("words").unwrap().unwrap(), ["a", "b"]);
        assert_eq!(own.boolean("on").unwrap(), Some(true));
        assert_eq!(own.text("empty").unwrap(), None);
        assert_eq!(
            own.range("range").unwrap(),
            Some((f64::NEG_INFINITY, f64::INFINITY))
        );
        let mut warnings = Vec::new();
        own.finish(&mut warnings);
        assert_eq!(warnings, ["a.yaml, line 10: unknown key private"]);
        assert!(keys("").unwrap().names().is_empty());
    }

    #[test]
    fn errors_name_file_and_line() {
        let number = |text: &str| {
            let number = keys(text).and_then(|mut keys| keys.keys("a")?.number("b", 0.0));
            number.unwrap_err().to_string()
        };
        assert_eq!(
            number("a:\n  b: two"),
            "a.yaml, line 2: a.b must be a number from 0, not \"two\""
        );
        assert_eq!(
            number("a: {b: -1}"),
            "a.yaml, line 1: a.b must be a number from 0"
        );
        assert_eq!(
            number("a: {b: nan}"),
            "a.yaml, line 1: a.b must be a number from 0"
        );
        assert_eq!(
            number("a: [1]"),
            "a.yaml, line 1: a must have keys, and is a list"
        );
        assert_eq!(number("x: 1\nX: 2"), "a.yaml, line 2: X is there twice");
        assert_eq!(
            number("7"),
            "a.yaml, line 1: the file must have keys, and is \"7\""
        );
        assert!(
            number("a: [").starts_with("a.yaml is not YAML: "),
            "{}",
            number("a: [")
        );
    }

    #[test]
    fn aliases_count_towards_length_and_depth() {
        let error = |text: &str| keys(text).unwrap_err().to_string();
        let long = |uses| format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a,".repeat(uses));
        assert!(keys(&long(40)).is_ok());
        assert!(error(&long(41)).contains("line 2: more than 4 MiB of text"));
        let nested = |depth, inner| format!("{}{inner}{}", "[".repeat(depth), "]".repeat(depth));
        let deep = |depth| format!("a: &a {}\nb: {}", nested(16, "x"), nested(depth, "*a"));
        assert!(keys(&deep(15)).is_ok());
        assert!(error(&deep(16)).contains("line 2: more than 32 levels"));
        let key = format!("? {}\n: 1", "k".repeat(MAX_KEY + 1));
        assert!(error(&key).contains("a key is longer than 1024 bytes"));
    }

    /// Takes every key in one of several ways, and returns whether none remains.
    fn take_all(mut keys: Keys, way: usize) -> bool {
        for (name, way) in keys.names().into_iter().zip(way..) {
            let taken = match way % 5 {
                _ if keys.is_mapping(&name) => {
                    keys.keys(&name).map(|inner| assert!(take_all(inner, way)))
                }
                0 => keys.text(&name).map(drop),
                1 => keys.flags(&name).map(drop),
                2 => keys.boolean(&name).map(drop),
                3 => keys.range(&name).map(drop),
                _ => keys.number(&name, 0.0).map(|number| {
                    assert!(number.is_none_or(|number| number.is_finite() && number >= 0.0));
                }),
            };
            if let Err(error) = taken {
                assert!(error.to_string().starts_with("a.yaml, line "), "{error}");
            }
        }
        keys.names().is_empty()
    }

    #[test]
    fn yaml_survives_any_input() {
        let examples = [
            "name: {en: Sum, de: \"S\\u00fc\"}\nlimits:\n  time_limit: 1.5\n  on: yes\nrange: -inf 7\n",
            "a: &a [x, 'y z', ~]\nb: &b [*a, *a, *a]\nc: &c {d: *b, e: [*b, *b]}\nf: [*c, *c]\n",
            "%YAML 1.2\n---\n? a\n: !!str 1 # note\nb: |\n  one\n  two\nc: >-\n  x\nd:\n- - 1\n- e: 2\n...\n",
        ];
        let inputs = quorun_fuzz::Inputs {
            examples: examples.map(Vec::from).into(),
            words: &[
                "&a ", "*a", "*c, ", "[", "]", "{", "}", ": ", "- ", "? ", "\n  ", "---\n", "\"",
            ],
            cases: 3000,
        };
        inputs.check(|input| {
            let text = String::from_utf8_lossy(input);
            let Ok(node) = parse(&text) else { return false };
            node.size().check().unwrap();
            let keys = Keys::of("a.yaml", String::new(), node);
            keys.is_ok_and(|keys| {
                assert!(
                    take_all(keys, input.len()),
                    "a key cannot be taken by its name"
                );
                true
            })
        });
    }

    #[test]
    fn aliases_cannot_grow_without_bound() {
        let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
        for n in 1..12 {
            let before = format!("*a{}", n - 1);
            text += &format!("a{n}: &a{n} [{}]\n", [before.as_str(); 9].join(", "));
        }
        let error = keys(&text).unwrap_err().to_string();
        assert!(error.contains("more than 20000 values"), "{error}");
        let deep = format!("a: {}{}", "[".repeat(100), "]".repeat(100));
        assert!(keys(&deep).unwrap_err().to_string().contains("levels"));
        let mut shared = keys("a: &a {b: 1}\nc: *a\n").unwrap();
        assert_eq!(
            shared.keys("c").unwrap().number("b", 0.0).unwrap(),
            Some(1.0)
        );
    }
}
