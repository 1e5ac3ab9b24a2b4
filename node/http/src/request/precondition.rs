//! Preconditions on the version of a language or a problem: `If-Match` and `If-None-Match`.

use http::{HeaderMap, header};
use quorun_engine::languages::Precondition;

use crate::error::ApiError;
use crate::render::etag;

/// Parses the `If-Match` and `If-None-Match` headers.
pub fn parse(headers: &HeaderMap) -> Result<Precondition, ApiError> {
    let matches = list(headers, &header::IF_MATCH)?;
    let none = list(headers, &header::IF_NONE_MATCH)?;
    match (&matches[..], &none[..]) {
        ([], []) => Ok(Precondition::Anything),
        (["*"], []) => Ok(Precondition::Some),
        ([], ["*"]) => Ok(Precondition::None),
        (tags, []) => {
            // A tag that no node has made matches nothing.
            let known = tags.iter().filter_map(|tag| etag::parse(tag));
            let versions = Vec::from_iter(known.map(|(version, _)| version));
            if versions.is_empty() {
                let detail = "If-Match should be * or versions in quotes, such as \"3\", as the ETag of a response has them";
                return Err(ApiError::invalid("if-match", detail).with("value", tags.join(", ")));
            }
            Ok(Precondition::Versions(versions))
        }
        ([], tags) => Err(ApiError::invalid(
            "if-none-match",
            "If-None-Match should be *, which lets the request only create",
        )
        .with("value", tags.join(", "))),
        _ => Err(ApiError::invalid(
            "if-match",
            "send If-Match or If-None-Match, not both",
        )),
    }
}

/// Returns the items of a header, which may be sent several times.
pub fn list<'a>(
    headers: &'a HeaderMap,
    name: &header::HeaderName,
) -> Result<Vec<&'a str>, ApiError> {
    let mut items = Vec::new();
    for value in headers.get_all(name) {
        let text = value.to_str().map_err(|_| {
            ApiError::invalid(
                name.as_str(),
                format!("the {name} header should be in ASCII"),
            )
            .with("value", String::from_utf8_lossy(value.as_bytes()))
        })?;
        items.extend(text.split(',').map(str::trim));
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn of(headers: &[(header::HeaderName, &'static str)]) -> Result<Precondition, ApiError> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(name, HeaderValue::from_static(value));
        }
        parse(&map)
    }

    #[test]
    fn parses_preconditions() {
        let (matches, none) = (header::IF_MATCH, header::IF_NONE_MATCH);
        assert_eq!(of(&[]).unwrap(), Precondition::Anything);
        assert_eq!(of(&[(matches.clone(), "*")]).unwrap(), Precondition::Some);
        assert_eq!(
            of(&[(matches.clone(), " \"17\" ")]).unwrap(),
            Precondition::Versions(vec![17])
        );
        assert_eq!(
            of(&[(matches.clone(), "W/\"17\"")]).unwrap(),
            Precondition::Versions(vec![17])
        );
        assert_eq!(of(&[(none.clone(), "*")]).unwrap(), Precondition::None);
        for list in [
            vec![(matches.clone(), "\"1\", \"other\", \"2-gzip\"")],
            vec![(matches.clone(), "\"1\""), (matches.clone(), "\"2\"")],
        ] {
            assert_eq!(of(&list).unwrap(), Precondition::Versions(vec![1, 2]));
        }
        for wrong in [
            vec![(matches.clone(), "17")],
            vec![(matches.clone(), "W/17")],
            vec![(matches.clone(), "\"a\"")],
            vec![(none.clone(), "\"1\"")],
            vec![(matches, "*"), (none, "*")],
        ] {
            assert!(of(&wrong).is_err(), "{wrong:?}");
        }
    }
}
