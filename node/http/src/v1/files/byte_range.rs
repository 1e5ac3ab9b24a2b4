//! `Range` and `If-Range` (RFC 9110, section 14).

use http::{HeaderMap, header};

/// Part of a content that a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByteRange {
    /// All of it. Several parts at once are not supported, and malformed headers are ignored.
    Whole,
    /// From the first place up to the second one, which is not included.
    Part(u64, u64),
    /// Only bytes behind its end.
    Outside,
}

impl ByteRange {
    /// Parses the headers of a request for a content of `size` bytes, which has the tag `tag`.
    pub fn of(headers: &HeaderMap, tag: &str, size: u64) -> Self {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let is_same = text(header::IF_RANGE).is_none_or(|known| known.trim() == tag);
        let range = text(header::RANGE).filter(|_| is_same);
        range
            .and_then(|range| parse(range, size))
            .unwrap_or(Self::Whole)
    }
}

fn parse(range: &str, size: u64) -> Option<ByteRange> {
    let (unit, range) = range.split_once('=')?;
    if !unit.trim().eq_ignore_ascii_case("bytes") {
        return None;
    }
    let (first, last) = range.trim().split_once('-')?;
    let number = |text: &str| {
        let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        // A number that is too large means a place far behind the end.
        digits.then(|| text.parse().unwrap_or(u64::MAX))
    };
    let (from, to) = if first.is_empty() {
        (size.saturating_sub(number(last)?), size)
    } else {
        let from = number(first)?;
        let to = if last.is_empty() {
            size
        } else {
            let last = number(last)?;
            if last < from {
                return None;
            }
            size.min(last.saturating_add(1))
        };
        (from, to)
    };
    Some(if from < to {
        ByteRange::Part(from, to)
    } else {
        ByteRange::Outside
    })
}

#[cfg(test)]
mod tests {
    use super::ByteRange::{Outside, Part, Whole};
    use super::*;

    #[test]
    fn parses_ranges() {
        for (range, expected) in [
            ("bytes=0-0", Part(0, 1)),
            ("bytes=2-5", Part(2, 6)),
            ("bytes=2-", Part(2, 10)),
            ("bytes=2-99", Part(2, 10)),
            ("bytes=-3", Part(7, 10)),
            ("bytes=-99", Part(0, 10)),
            ("Bytes = 9-99999999999999999999999", Part(9, 10)),
            ("bytes=10-", Outside),
            ("bytes=99999999999999999999999-", Outside),
            ("bytes=-0", Outside),
            ("bytes=5-2", Whole),
            ("bytes=0-1,3-4", Whole),
            ("bytes=", Whole),
            ("bytes=-", Whole),
            ("bytes=+1-2", Whole),
            ("lines=1-2", Whole),
            ("", Whole),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::RANGE, range.parse().unwrap());
            assert_eq!(ByteRange::of(&headers, "\"a\"", 10), expected, "{range}");
            headers.insert(header::IF_RANGE, "\"a\"".parse().unwrap());
            assert_eq!(ByteRange::of(&headers, "\"a\"", 10), expected, "{range}");
            assert_eq!(ByteRange::of(&headers, "\"b\"", 10), Whole, "{range}");
        }
        assert_eq!(ByteRange::of(&HeaderMap::new(), "\"a\"", 10), Whole);
    }
}
