//! JSON responses. They end with a newline, so that a shell prompt after them starts on its own
//! line.

use axum::response::{IntoResponse, Response};
use http::{HeaderValue, header};
use serde::Serialize;

use crate::error::{ApiError, ErrorType};

/// JSON response. It replaces `axum::Json`.
#[derive(Debug)]
pub struct Json<T>(pub T);

/// Serializes a value for an event or a WebSocket message. Only a value that JSON cannot represent
/// would give an empty text, and no response contains one.
pub fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// Serializes a value, followed by a newline.
fn line(value: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    // A job without output nearly fills this.
    let mut line = Vec::with_capacity(1000);
    serde_json::to_writer(&mut line, value)?;
    line.push(b'\n');
    Ok(line)
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        match line(&self.0) {
            Ok(line) => {
                let json = HeaderValue::from_static("application/json");
                ([(header::CONTENT_TYPE, json)], line).into_response()
            }
            // Only values that JSON cannot represent cause an error, and no response contains one.
            Err(error) => ApiError::new(
                ErrorType::Internal,
                format!("the answer could not be written as JSON: {error}"),
            )
            .into_response(),
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use serde_json::json;

    use super::*;

    async fn body(response: Response) -> Vec<u8> {
        response
            .into_body()
            .collect()
            .await
            .unwrap()
            .to_bytes()
            .to_vec()
    }

    #[tokio::test]
    async fn responses_end_with_newline() {
        let answer = Json(json!({ "a": [1, "b\n"] })).into_response();
        assert_eq!(answer.headers()["content-type"], "application/json");
        assert_eq!(body(answer).await, b"{\"a\":[1,\"b\\n\"]}\n");
        let problem = || ApiError::invalid("a", "a is missing");
        let answer = problem().into_response();
        assert_eq!(answer.headers()["content-type"], "application/problem+json");
        let of_problem = body(answer).await;
        assert!(of_problem.ends_with(b"}\n"));
        // The same holds for a response that is serialized by hand, with the right length.
        let whole = String::from_utf8(problem().into_http("")).unwrap();
        let (head, body) = whole.split_once("\r\n\r\n").unwrap();
        assert_eq!(body.as_bytes(), of_problem);
        let length = format!("content-length: {}", body.len());
        assert!(head.split("\r\n").any(|line| line == length), "{head}");
    }
}
