//! The header `Cache-Control` (RFC 9111), for a cache that all owners share and that never asks
//! whether a file has changed.

use http::HeaderMap;
use http::header::CACHE_CONTROL;

/// Lifetime from which on a file counts as never changing, in seconds. Registries give a year.
const LASTING_S: u64 = 30 * 24 * 3600;

/// Returns whether the headers of a request or a response let the cache have the file.
pub(super) fn allows_cache(headers: &HeaderMap) -> bool {
    let lines = headers.get_all(CACHE_CONTROL).iter();
    let lines: Vec<_> = lines
        .map(|line| String::from_utf8_lossy(line.as_bytes()))
        .collect();
    let text = lines.join(",").to_ascii_lowercase();
    let value = |wanted: &str| {
        text.split(',').find_map(|directive| {
            let (name, value) = directive.split_once('=').unwrap_or((directive, ""));
            (name.trim() == wanted).then(|| value.trim().trim_matches('"'))
        })
    };
    let is_forbidden = ["no-store", "no-cache", "private"]
        .into_iter()
        .any(|name| value(name).is_some());
    let lifetime = value("s-maxage").or_else(|| value("max-age"));
    !is_forbidden
        && lifetime.is_none_or(|seconds| {
            seconds
                .parse()
                .is_ok_and(|seconds: u64| seconds >= LASTING_S)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_public_files_are_cached() {
        for (lines, is_allowed) in [
            (&[][..], true),
            (&["max-age=365000000, immutable, public"], true),
            (&["public, must-revalidate, max-age=\"31557600\""], true),
            (&["max-age=0, s-maxage=31557600"], true),
            (&["No-Store"], false),
            (&["public", "no-cache"], false),
            (&["max-age=31557600,private=\"set-cookie\""], false),
            (&["max-age=300"], false),
            (&["max-age=31557600, s-maxage=0"], false),
            (&["max-age=soon"], false),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(CACHE_CONTROL, line.parse().unwrap());
            }
            assert_eq!(allows_cache(&headers), is_allowed, "{lines:?}");
        }
    }
}
