//! Preconditions on the version of a language or a problem: `If-Match` and `If-None-Match`.

use http::{HeaderMap, header};
use quorun_engine::languages::Precondition;

use crate::error::ApiError;
use crate::render::etag;

/// Parses the `If-Match` and `If-None-Match` headers.
pub fn parse(headers: &HeaderMap) -> Result<Precondition, ApiError> {
    let single = |name: header::HeaderName| -> Result<Option<&str>, ApiError> {
        let mut values = headers.get_all(&name).iter();
        let Some(value) = values.next() else {
            return Ok(None);
        };
        match (value.to_str(), values.next()) {
            (Ok(text), None) => Ok(Some(text.trim())),
            _ => Err(ApiError::invalid(
                name.as_str(),
                format!("the {name} header should be sent once, in ASCII"),
            )
            .with("value", String::from_utf8_lossy(value.as_bytes()))),
        }
    };
    let (matches, none) = (single(header::IF_MATCH)?, single(header::IF_NONE_MATCH)?);
    match (matches, none) {
        (None, None) => Ok(Precondition::Anything),
        (Some("*"), None) => Ok(Precondition::Some),
        (None, Some("*")) => Ok(Precondition::None),
        (Some(tag), None) => etag::version(tag)
            .map(Precondition::Version)
            .ok_or_else(|| {
                ApiError::invalid(
                    "if-match",
                    "If-Match should be * or one version in quotes, such as \"3\", as the ETag of an answer has it",
                )
                .with("value", tag)
            }),
        (None, Some(tag)) => Err(ApiError::invalid(
            "if-none-match",
            "If-None-Match should be *, which lets the request only create",
        )
        .with("value", tag)),
        (Some(_), Some(_)) => Err(ApiError::invalid(
            "if-match",
            "send If-Match or If-None-Match, not both",
        )),
    }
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
            Precondition::Version(17)
        );
        assert_eq!(
            of(&[(matches.clone(), "W/\"17\"")]).unwrap(),
            Precondition::Version(17)
        );
        assert_eq!(of(&[(none.clone(), "*")]).unwrap(), Precondition::None);
        for wrong in [
            vec![(matches.clone(), "17")],
            vec![(matches.clone(), "W/17")],
            vec![(matches.clone(), "\"a\"")],
            vec![(matches.clone(), "\"1\", \"2\"")],
            vec![(matches.clone(), "\"1\""), (matches.clone(), "\"2\"")],
            vec![(none.clone(), "\"1\"")],
            vec![(matches, "*"), (none, "*")],
        ] {
            assert!(of(&wrong).is_err(), "{wrong:?}");
        }
    }
}
