//! Entity tags (RFC 9110, section 8.8.3) and `If-None-Match`.

use http::{HeaderMap, header};

/// Returns a tag that changes with the content.
pub fn of(content: &[u8]) -> String {
    let digest = blake3::hash(content).to_hex();
    format!("\"{}\"", &digest[..16])
}

/// Returns a tag for content with a version. [`parse`] extracts it from the tag.
pub fn of_version(version: u64, content: &[u8]) -> String {
    format!("\"{version}-{}", &of(content)[1..])
}

/// Returns the version in a tag, and the digest after it if there is one. A proxy that compresses a
/// response may have made its tag weak, or appended the encoding.
pub fn parse(tag: &str) -> Option<(u64, Option<&str>)> {
    let tag = tag.strip_prefix("W/").unwrap_or(tag);
    let tag = tag.strip_prefix('"')?.strip_suffix('"')?;
    let mut encodings = ["-gzip", "-zstd", "-br"].into_iter();
    let tag = encodings
        .find_map(|end| tag.strip_suffix(end))
        .unwrap_or(tag);
    let Some((version, digest)) = tag.split_once('-') else {
        return Some((tag.parse().ok()?, None));
    };
    let is_digest = !digest.is_empty() && digest.bytes().all(|b| b.is_ascii_hexdigit());
    is_digest.then_some((version.parse().ok()?, Some(digest)))
}

/// Returns whether the client already has the content of this tag. Weak tags match as well, because
/// a proxy that compresses responses makes their tags weak.
pub fn is_known(tag: &str, headers: &HeaderMap) -> bool {
    let opaque = |tag: &str| tag.strip_prefix("W/").unwrap_or(tag).to_owned();
    let sent = headers.get_all(header::IF_NONE_MATCH).iter();
    let mut tags = sent.flat_map(|tags| tags.to_str().unwrap_or_default().split(','));
    tags.any(|known| matches!(known.trim(), "*") || opaque(known.trim()) == opaque(tag))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_version_of_tag() {
        assert_ne!(of_version(7, b"a"), of_version(7, b"b"));
        for (tag, meant) in [
            (of_version(7, b"a"), Some(7)),
            (format!("W/{}", of_version(7, b"a")), Some(7)),
            ("\"7\"".to_owned(), Some(7)),
            ("\"7-gzip\"".to_owned(), Some(7)),
            ("\"7-0a-zstd\"".to_owned(), Some(7)),
            ("7".to_owned(), None),
            ("\"7-\"".to_owned(), None),
            ("\"7-x\"".to_owned(), None),
            ("\"-1\"".to_owned(), None),
        ] {
            assert_eq!(parse(&tag).map(|(version, _)| version), meant, "{tag}");
        }
    }

    #[test]
    fn if_none_match_recognizes_known_tags() {
        let tag = of(b"a");
        assert_ne!(tag, of(b"b"));
        for (sent, known) in [
            (vec![tag.clone()], true),
            (vec![format!("\"x\", W/{tag}")], true),
            (vec!["\"x\"".to_owned(), tag.clone()], true),
            (vec!["*".to_owned()], true),
            (vec!["\"x\"".to_owned()], false),
            (vec![tag.trim_matches('"').to_owned()], false),
            (vec![], false),
        ] {
            let mut headers = HeaderMap::new();
            for value in &sent {
                headers.append(header::IF_NONE_MATCH, value.parse().unwrap());
            }
            assert_eq!(is_known(&tag, &headers), known, "{sent:?}");
        }
    }
}
