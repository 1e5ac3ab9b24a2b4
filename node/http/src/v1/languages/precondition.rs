//! Preconditions on the version of a language: `If-Match` and `If-None-Match`.

use http::{HeaderMap, header};
use quorun_engine::language_registry::RegisteredLanguage;

use crate::error::{ApiError, ErrorType};
use crate::render::etag;

/// Precondition of a request on the version of a language.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// No precondition.
    Anything,
    /// The language exists.
    Some,
    /// The language does not exist.
    None,
    /// The language has this version; 0 if it is not set.
    Version(u64),
}

impl Precondition {
    /// Parses the `If-Match` and `If-None-Match` headers.
    pub fn of(headers: &HeaderMap) -> Result<Self, ApiError> {
        let single = |name: header::HeaderName| -> Result<Option<&str>, ApiError> {
            let mut values = headers.get_all(&name).iter();
            let Some(value) = values.next() else {
                return Ok(None);
            };
            match (value.to_str(), values.next()) {
                (Ok(text), None) => Ok(Some(text.trim())),
                _ => Err(ApiError::invalid(
                    name.as_str(),
                    format!("the {name} header should be there once, in ASCII"),
                )
                .with("value", String::from_utf8_lossy(value.as_bytes()))),
            }
        };
        let (matches, none) = (single(header::IF_MATCH)?, single(header::IF_NONE_MATCH)?);
        match (matches, none) {
            (None, None) => Ok(Self::Anything),
            (Some("*"), None) => Ok(Self::Some),
            (None, Some("*")) => Ok(Self::None),
            (Some(tag), None) => etag::version(tag)
                .map(Self::Version)
                .ok_or_else(|| {
                    ApiError::invalid(
                        "if-match",
                        "If-Match should be * or one version in quotes, such as \"3\", as the ETag of an answer has it",
                    )
                    .with("value", tag)
                }),
            (None, Some(tag)) => Err(ApiError::invalid(
                "if-none-match",
                "If-None-Match should be *: the language is not there yet",
            )
            .with("value", tag)),
            (Some(_), Some(_)) => Err(ApiError::invalid(
                "if-match",
                "send If-Match or If-None-Match, not both",
            )),
        }
    }

    /// Returns the version that the ledger has to check, if any. Returns an error if the
    /// precondition already fails for the language that this node knows.
    pub fn version(self, known: Option<&RegisteredLanguage>) -> Result<Option<u64>, ApiError> {
        match (self, known) {
            (Self::Some, None) => Err(language_changed("there is no such language".to_owned(), 0)),
            (Self::None, Some(known)) => Err(language_changed(
                format!("there is a language {} already", known.language.name),
                known.version,
            )),
            (Self::None, None) => Ok(Some(0)),
            (Self::Version(version), _) => Ok(Some(version)),
            (Self::Anything | Self::Some, _) => Ok(None),
        }
    }
}

/// Returns the error for a language that has another version than the client expects.
pub fn language_changed(detail: String, version: u64) -> ApiError {
    ApiError::new(ErrorType::LanguageChanged, detail).with("version", version)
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
        Precondition::of(&map)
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
