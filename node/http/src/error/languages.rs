//! Responses to the errors of requests about languages.

use quorun_engine::jobs;
use quorun_engine::languages::{DefinitionError, Error};
use quorun_engine::submission::Invalid;
use serde_json::{Value, json};

use super::{ApiError, ErrorType};

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let detail = error.to_string();
        match error {
            Error::Unknown { name, languages } => {
                Invalid::unknown_language(&languages, &name).into()
            }
            Error::Unavailable { name, reasons } => {
                let nodes = reasons.iter();
                let nodes = nodes.map(|(node, reason)| json!({ "node": node, "reason": reason }));
                Self::new(ErrorType::LanguageUnavailable, detail)
                    .with("field", "language")
                    .with("language", name)
                    .with("nodes", nodes.collect::<Value>())
            }
            Error::Invalid(error) => error.into(),
            Error::Missing => Self::new(ErrorType::LanguageChanged, detail).with("version", 0),
            Error::Exists { version, .. } | Error::OtherVersion { version, .. } => {
                Self::new(ErrorType::LanguageChanged, detail).with("version", version)
            }
            Error::NameTaken { word, language } => Self::new(ErrorType::NameTaken, detail)
                .with("name", word)
                .with("language", language),
            Error::TooMany(limit) => {
                Self::new(ErrorType::TooManyLanguages, detail).with("limit", limit)
            }
            Error::OfFile(name) => {
                let detail = format!("{detail}; disable it with PATCH {{\"disabled\": true}}");
                Self::new(ErrorType::LanguageOfFile, detail).with("language", name)
            }
            Error::OlderNodes => jobs::Error::OlderNodes.into(),
            Error::Unconfirmed => Self::new(ErrorType::Unconfirmed, detail).retry(),
            Error::NodeEnding(_) => Self::new(ErrorType::NodeEnding, detail).retry(),
            Error::Unexpected(_) => Self::new(ErrorType::Internal, detail),
            Error::Cluster(error) => jobs::Error::from(error).into(),
        }
    }
}

impl From<DefinitionError> for ApiError {
    fn from(error: DefinitionError) -> Self {
        let invalid = Self::invalid(&error.field, error.text);
        let invalid = match error.value {
            Some(value) => invalid.with("value", value),
            None => invalid,
        };
        match error.limit {
            Some(limit) => invalid.with("limit", limit),
            None => invalid,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorun_ledger::{Rejection, Reply};

    use super::*;

    #[test]
    fn explains_ledger_rejections() {
        for (rejection, kind, member, value) in [
            (
                Rejection::LanguageChanged { version: 3 },
                "language-changed",
                "version",
                json!(3),
            ),
            (
                Rejection::TooManyLanguages { limit: 256 },
                "too-many-languages",
                "limit",
                json!(256),
            ),
            (
                Rejection::NameTaken {
                    word: "b".to_owned(),
                    language: "c".to_owned(),
                },
                "name-taken",
                "language",
                json!("c"),
            ),
            (Rejection::UnknownNode, "internal", "status", json!(500)),
        ] {
            let body = ApiError::from(Error::of_reply("a", Reply::Rejected(rejection))).to_json();
            assert_eq!(body["type"], format!("urn:quorun:error:{kind}"));
            assert_eq!(body[member], value, "{body}");
        }
    }
}
