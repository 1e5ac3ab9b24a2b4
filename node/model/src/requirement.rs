//! Labels of nodes, and requirements that jobs have on them.
//!
//! An operator gives a node labels such as `gpu` or `memory=64g`. A job with requirements only runs
//! on a node whose labels meet all of them:
//!
//! | requirement | met by a node with the label |
//! | --- | --- |
//! | `gpu` | `gpu`, with or without a value |
//! | `zone=eu` | `zone=eu` |
//! | `memory>=32g`, `memory<=32g` | `memory` and a number that is at least or at most this one |
//!
//! Numbers are whole. `k`, `m`, `g` and `t` multiply them by powers of 1024. Versions such as `12.4`
//! are compared part by part. Case is ignored: labels and requirements are kept in lower case.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// Labels of a node, with their values. A label without a value has an empty one.
pub type Labels = BTreeMap<String, String>;

/// Maximum length of a label's name, and of its value, in bytes.
const MAX_LENGTH: usize = 63;
/// Separates a job's language from its requirements, see [`with_requirements`].
const LANGUAGE_END: char = ' ';
/// Separates the requirements of a job.
const SEPARATOR: char = ',';

/// Parses a label, `NAME` or `NAME=VALUE`.
#[must_use]
pub fn parse_label(text: &str) -> Option<(String, String)> {
    let text = text.to_ascii_lowercase();
    let (name, value) = match text.split_once('=') {
        Some((name, value)) if is_word(value) => (name, value),
        Some(_) => return None,
        None => (text.as_str(), ""),
    };
    is_word(name).then(|| (name.to_owned(), value.to_owned()))
}

/// Formats a label as it is written.
#[must_use]
pub fn format_label(name: &str, value: &str) -> String {
    if value.is_empty() {
        return name.to_owned();
    }
    format!("{name}={value}")
}

/// Returns whether a text can be the name or the value of a label. None of the characters has a
/// meaning in a requirement, in a list, or in a key of the ledger.
fn is_word(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    text.len() <= MAX_LENGTH
        && text.bytes().next().is_some_and(is_letter)
        && text.bytes().all(|b| is_letter(b) || b"._-/".contains(&b))
}

/// Parses a number, or a version with several parts. The result compares like the number.
fn number(text: &str) -> Option<Vec<u64>> {
    let unit = match text.as_bytes().last()? {
        b'k' => 10,
        b'm' => 20,
        b'g' => 30,
        b't' => 40,
        _ => {
            let parts = text.split('.').map(str::parse);
            let mut parts: Vec<u64> = parts.collect::<Result<_, _>>().ok()?;
            while parts.last() == Some(&0) {
                parts.pop(); // 12.0 is 12
            }
            return Some(parts);
        }
    };
    let count: u64 = text[..text.len() - 1].parse().ok()?;
    let number = count.checked_mul(1 << unit)?;
    Some(if number == 0 {
        Vec::new()
    } else {
        vec![number]
    })
}

/// Comparison of a label's value with that of a requirement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    Equal,
    AtLeast,
    AtMost,
}

impl Comparison {
    const ALL: [(&str, Self); 3] = [
        (">=", Self::AtLeast),
        ("<=", Self::AtMost),
        ("=", Self::Equal),
    ];
}

/// Requirement of a job on the labels of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requirement {
    name: String,
    value: Option<(Comparison, String)>,
}

/// Reason why a text is not a requirement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRequirement {
    /// The text does not have the form of a requirement.
    #[error("it should be like gpu, zone=eu, memory>=32g or memory<=32g")]
    Form,
    /// The value of a comparison is not a number.
    #[error("only numbers can be compared, such as 32, 32g or 12.4")]
    NotNumber,
}

impl FromStr for Requirement {
    type Err = InvalidRequirement;

    fn from_str(text: &str) -> Result<Self, InvalidRequirement> {
        let text = text.to_ascii_lowercase();
        let compared = Comparison::ALL.iter().find_map(|(sign, comparison)| {
            let (name, value) = text.split_once(sign)?;
            Some((name, Some((*comparison, value.trim().to_owned()))))
        });
        let (name, value) = compared.unwrap_or((&text, None));
        let name = name.trim();
        if !is_word(name) || value.as_ref().is_some_and(|(_, value)| !is_word(value)) {
            return Err(InvalidRequirement::Form);
        }
        if let Some((Comparison::AtLeast | Comparison::AtMost, value)) = &value
            && number(value).is_none()
        {
            return Err(InvalidRequirement::NotNumber);
        }
        Ok(Self {
            name: name.to_owned(),
            value,
        })
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        let Some((comparison, value)) = &self.value else {
            return Ok(());
        };
        let sign = Comparison::ALL.iter().find(|(_, c)| c == comparison);
        write!(f, "{}{value}", sign.map_or("", |(sign, _)| *sign))
    }
}

impl Requirement {
    /// Returns whether a node with these labels meets the requirement.
    #[must_use]
    pub fn is_met(&self, labels: &Labels) -> bool {
        let Some(has) = labels.get(&self.name) else {
            return false;
        };
        let Some((comparison, wanted)) = &self.value else {
            return true;
        };
        let numbers = || number(has).zip(number(wanted));
        match comparison {
            Comparison::Equal => has == wanted,
            Comparison::AtLeast => numbers().is_some_and(|(has, wanted)| has >= wanted),
            Comparison::AtMost => numbers().is_some_and(|(has, wanted)| has <= wanted),
        }
    }
}

/// Adds a job's requirements to what it needs because of its language. A job without requirements
/// only needs its language.
pub(crate) fn with_requirements<'a>(language: Cow<'a, str>, requires: &[String]) -> Cow<'a, str> {
    if requires.is_empty() {
        return language;
    }
    let separator = SEPARATOR.to_string();
    Cow::Owned(format!(
        "{language}{LANGUAGE_END}{}",
        requires.join(&separator)
    ))
}

/// Splits what a job needs into what a node must be able to run, see
/// [`needed`](crate::language::needed), and the job's requirements.
pub fn parts_of_needs(needs: &str) -> (&str, impl Iterator<Item = &str>) {
    let (language, requires) = needs.split_once(LANGUAGE_END).unwrap_or((needs, ""));
    (language, requires.split_terminator(SEPARATOR))
}

/// Adds requirements to a list, which stays sorted and has each once.
pub fn add(list: &mut Vec<String>, more: &[String]) {
    list.extend_from_slice(more);
    list.sort_unstable();
    list.dedup();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(texts: &[&str]) -> Labels {
        texts
            .iter()
            .map(|text| parse_label(text).unwrap())
            .collect()
    }

    #[test]
    fn labels_meet_requirements() {
        let node = labels(&["GPU", "memory=64g", "zone=EU-1", "cuda=12.4"]);
        for (requirement, met) in [
            ("gpu", true),
            ("Memory", true),
            ("tpu", false),
            ("gpu=1", false),
            ("zone=eu-1", true),
            ("zone=eu", false),
            ("zone>=1", false),
            ("memory>=32g", true),
            ("memory >= 64G", true),
            ("memory>=65g", false),
            ("memory>=65536m", true),
            ("memory<=64g", true),
            ("memory<=1t", true),
            ("memory<=63g", false),
            ("memory=65536m", false),
            ("cuda>=12", true),
            ("cuda>=12.10", false),
            ("cuda>=9.8", true),
            ("cuda<=12.4.0", true),
            ("gpu>=0", false),
        ] {
            let requirement: Requirement = requirement.parse().unwrap();
            assert_eq!(requirement.is_met(&node), met, "{requirement}");
        }
    }

    #[test]
    fn invalid_labels_and_requirements_are_rejected() {
        let long = "a".repeat(64);
        for text in [
            "", "=", "a=", "=b", "a b", "a,b", "é", "-a", "a==b", "a>b", "a\0", &long,
        ] {
            assert_eq!(parse_label(text), None, "{text}");
            let parsed: Result<Requirement, _> = text.parse();
            assert_eq!(parsed, Err(InvalidRequirement::Form), "{text}");
        }
        for text in ["a>=b", "a<=1.x", "a>=1.5g", "a>=g", "a>=99999999999t"] {
            let parsed: Result<Requirement, _> = text.parse();
            assert_eq!(parsed, Err(InvalidRequirement::NotNumber), "{text}");
        }
    }

    #[test]
    fn needs_are_split_into_their_parts() {
        let requires = ["gpu".to_owned(), "memory>=1g".to_owned()];
        for requires in [&requires[..], &[]] {
            let needs = with_requirements("c@3".into(), requires);
            let (language, parts) = parts_of_needs(&needs);
            assert_eq!(
                (language, parts.collect::<Vec<_>>()),
                ("c@3", requires.iter().map(String::as_str).collect())
            );
        }
        assert_eq!(with_requirements("c".into(), &[]), "c");
    }
}
