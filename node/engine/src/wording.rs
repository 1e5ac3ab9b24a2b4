//! Parts of error messages: values from a request, and the names that were probably meant.

use std::borrow::Cow;

/// Maximum length of a quoted value from the request, in characters. It is enough to recognize the
/// value.
pub const QUOTED: usize = 100;
/// Maximum length of a name that is compared with others, in bytes.
pub const MAX_COMPARED: usize = 40;

/// Truncates a text to `most` characters.
#[must_use]
pub fn cut(text: &str, most: usize) -> Cow<'_, str> {
    match text.char_indices().nth(most) {
        None => text.into(),
        Some((end, _)) => format!("{}…", &text[..end]).into(),
    }
}

/// Quotes a value from the request, truncated.
#[must_use]
pub fn quoted(text: &str) -> String {
    format!("\"{}\"", cut(text, QUOTED))
}

/// Returns a name in lower case and without separators.
#[must_use]
pub fn normalized(name: &str) -> String {
    let letters = name
        .chars()
        .filter(|c| c.is_alphanumeric() || "+#".contains(*c));
    letters.flat_map(char::to_lowercase).collect()
}

/// Returns the most similar of several names. Case and separators are ignored. The names may differ
/// by a number at the end, or by one typing error per three letters.
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let asked = normalized(name);
    if asked.is_empty() || name.len() > MAX_COMPARED {
        return None;
    }
    let distance = |known: &&str| {
        let known = normalized(known);
        let numbered = asked
            .strip_prefix(&known)
            .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
        let slips = if numbered {
            1
        } else {
            strsim::osa_distance(&asked, &known)
        };
        let most = if known == asked {
            0
        } else {
            known.len().min(asked.len()) / 3
        };
        (numbered || slips <= most).then_some(slips)
    };
    let near = known
        .into_iter()
        .filter_map(|known| Some((distance(&known)?, known)));
    near.min_by_key(|(slips, _)| *slips).map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_nearest_language() {
        let languages = [
            "python",
            "py",
            "javascript",
            "java",
            "cpp",
            "c",
            "go",
            "bash",
        ];
        for (name, meant) in [
            ("pyhton", Some("python")),
            ("Python 3.11", Some("python")),
            ("java21", Some("java")),
            ("java script", Some("javascript")),
            ("cobol", None),
            ("r", None),
        ] {
            assert_eq!(nearest(name, languages), meant, "{name}");
        }
    }
}
