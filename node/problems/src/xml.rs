//! Elements of a file in XML, with their lines. Entities of a document type are not expanded.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

/// Maximum number of elements in a file.
const MAX_ELEMENTS: usize = 20_000;
/// Maximum depth of nested elements.
const MAX_DEPTH: usize = 32;

/// An element, or the document around the first one.
#[derive(Default)]
pub struct Element {
    pub name: String,
    pub line: usize,
    pub text: String,
    attributes: BTreeMap<String, String>,
    children: Vec<Element>,
}

impl Element {
    /// Parses a document. An error names the file and the line.
    pub fn parse(file: &str, text: &str) -> anyhow::Result<Self> {
        let mut line = 1;
        let parsed = Self::document(text, &mut line);
        parsed.map_err(|error| anyhow::anyhow!("{file}, line {line}: {error}"))
    }

    fn document(text: &str, line: &mut usize) -> anyhow::Result<Self> {
        let mut reader = Reader::from_str(text);
        reader.config_mut().expand_empty_elements = true;
        let (mut current, mut open) = (Self::default(), Vec::new());
        let (mut count, mut counted) = (0, 0);
        loop {
            let position = usize::try_from(reader.buffer_position())?;
            let passed = text.as_bytes().get(counted..position).unwrap_or_default();
            *line += passed.iter().filter(|byte| **byte == b'\n').count();
            counted = position;
            match reader.read_event()? {
                Event::Start(tag) => {
                    count += 1;
                    ensure!(count <= MAX_ELEMENTS, "more than {MAX_ELEMENTS} elements");
                    ensure!(open.len() < MAX_DEPTH, "more than {MAX_DEPTH} levels");
                    open.push(std::mem::replace(&mut current, Self::new(&tag, *line)?));
                }
                Event::End(_) => {
                    let outer = open.pop().context("an end tag has no start tag")?;
                    let ended = std::mem::replace(&mut current, outer);
                    current.children.push(ended);
                }
                Event::Text(text) => current.text += &text,
                Event::CData(text) => current.text += &text,
                Event::GeneralRef(name) => {
                    current.text += &unescape(&format!("&{};", &*name))?;
                }
                Event::Eof if open.is_empty() => return Ok(current),
                Event::Eof => bail!("<{}> has no end tag", current.name),
                _ => {}
            }
        }
    }

    fn new(tag: &BytesStart<'_>, line: usize) -> anyhow::Result<Self> {
        let name = tag.name().as_ref().to_owned();
        let mut element = Self {
            name,
            line,
            ..Self::default()
        };
        for attribute in tag.attributes().with_checks(false) {
            let attribute = attribute?;
            let name = attribute.key.as_ref();
            let value = unescape(&attribute.value)?.into_owned();
            let known = element.attributes.insert(name.to_owned(), value);
            ensure!(known.is_none(), "{name} is there twice");
        }
        Ok(element)
    }

    /// Returns the value of an attribute, or an empty text.
    pub fn get(&self, name: &str) -> &str {
        self.attributes.get(name).map_or("", String::as_str)
    }

    /// Returns the elements at a path below this one, such as `tests/test`.
    pub fn all(&self, path: &str) -> Vec<&Self> {
        path.split('/').fold(vec![self], |found, name| {
            let children = found.into_iter().flat_map(|element| &element.children);
            children.filter(|child| child.name == name).collect()
        })
    }
}
