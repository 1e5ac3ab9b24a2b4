//! Responses to the errors of changes to the members and the settings of the cluster.

use quorun_engine::cluster::Error;

use super::{ApiError, ErrorType};

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let detail = error.to_string();
        let of_node = |kind, node: u64| Self::new(kind, detail.as_str()).with("node", node);
        match error {
            Error::Address { field, value } => Self::no_such(
                field,
                &value,
                "HOST:PORT, as the other nodes reach this one",
            ),
            Error::OutOfRange {
                field,
                value,
                range,
            } => Self::invalid(field, detail)
                .with("value", value)
                .with("limit", value.clamp(*range.start(), *range.end())),
            Error::UnknownNode { node, .. } => of_node(ErrorType::UnknownNode, node),
            Error::NodeAlive { node, .. } => of_node(ErrorType::NodeAlive, node),
            Error::NoMajorityLeft { node, .. } => of_node(ErrorType::NoMajorityLeft, node),
            Error::NotAVoter(node) => of_node(ErrorType::NotAVoter, node),
            Error::LeaderNotMoved(_) => Self::new(ErrorType::LeaderNotMoved, detail),
            Error::Unconfirmed => Self::new(ErrorType::Unconfirmed, detail).retry(),
            Error::Unexpected(_) => Self::new(ErrorType::Internal, detail),
            Error::Cluster(error) => error.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorun_ledger::Reply;

    use super::*;

    #[test]
    fn unexpected_reply_is_an_internal_error() {
        let body = ApiError::from(Error::Unexpected(Box::new(Reply::Configured))).to_json();
        assert_eq!(body["type"], "urn:quorun:error:internal");
        assert_eq!(body["status"], 500);
    }
}
