//! Bodies for the error responses that hyper sends itself.
//!
//! An HTTP/1.1 request that cannot be parsed never reaches a handler. hyper answers it with a
//! status and an empty body. This module replaces that response by one with the body that all
//! errors have.
//!
//! It recognizes the response by its form: one of three statuses, no informative header and no
//! body. No handler sends such a response, but the output of a program may look like one. The
//! response is therefore replaced only if no request is in progress and all earlier output has been
//! flushed.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::error::{ApiError, ErrorType};

/// Upper bound for the length of hyper's error responses, in bytes.
const MAX_LENGTH: usize = 256;

/// Stream of a connection that replaces hyper's error responses.
pub struct WithErrorBody<S, F> {
    stream: S,
    /// Returns true if no request is in progress.
    idle: F,
    /// True if everything that was written has been flushed.
    flushed: bool,
    /// Replacement that is being written: its bytes, the number of bytes written, and the length of
    /// hyper's response.
    instead: Option<(Vec<u8>, usize, usize)>,
}

impl<S, F: Fn() -> bool> WithErrorBody<S, F> {
    /// Wraps the stream to which hyper writes.
    pub const fn new(stream: S, idle: F) -> Self {
        Self {
            stream,
            idle,
            flushed: true,
            instead: None,
        }
    }
}

impl<S: AsyncWrite + Unpin, F: Fn() -> bool + Unpin> WithErrorBody<S, F> {
    /// Writes the replacement if `bytes` is an error response of hyper.
    fn poll_instead(
        &mut self,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Option<Poll<io::Result<usize>>> {
        if self.instead.is_none() && self.flushed && (self.idle)() {
            self.instead = error_body_for(bytes).map(|words| (words, 0, bytes.len()));
        }
        let (words, written, length) = self.instead.as_mut()?;
        while *written < words.len() {
            match Pin::new(&mut self.stream).poll_write(cx, &words[*written..]) {
                Poll::Ready(Ok(0)) => {
                    return Some(Poll::Ready(Err(io::ErrorKind::WriteZero.into())));
                }
                Poll::Ready(Ok(more)) => *written += more,
                Poll::Ready(Err(error)) => return Some(Poll::Ready(Err(error))),
                Poll::Pending => return Some(Poll::Pending),
            }
        }
        let length = *length;
        self.instead = None;
        self.flushed = false;
        Some(Poll::Ready(Ok(length)))
    }
}

/// Returns the replacement if `bytes` is exactly one error response of hyper.
fn error_body_for(bytes: &[u8]) -> Option<Vec<u8>> {
    if bytes.len() > MAX_LENGTH {
        return None;
    }
    let head = std::str::from_utf8(bytes).ok()?.strip_suffix("\r\n\r\n")?;
    let (status, headers) = head.split_once("\r\n")?;
    let kind = match status.strip_prefix("HTTP/1.1 ")?.get(..3)? {
        "400" => ErrorType::MalformedRequest,
        "414" => ErrorType::AddressTooLong,
        "431" => ErrorType::HeadTooLarge,
        _ => return None,
    };
    let mut kept = String::new();
    for header in headers.split("\r\n") {
        let (name, value) = header.split_once(": ")?;
        match (name.to_ascii_lowercase().as_str(), value) {
            ("content-length", "0") | ("connection", "close") => {}
            ("date", _) => kept += &format!("{header}\r\n"),
            _ => return None,
        }
    }
    let detail = match kind {
        ErrorType::AddressTooLong => "the path and the query together are longer than 65534 bytes",
        ErrorType::HeadTooLarge => "the request headers exceed 64 KiB or 100 fields",
        _ => "the request is not valid HTTP/1.1; the connection is closed",
    };
    Some(ApiError::new(kind, detail).close().into_http(&kept))
}

impl<S: AsyncRead + Unpin, F: Unpin> AsyncRead for WithErrorBody<S, F> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin, F: Fn() -> bool + Unpin> AsyncWrite for WithErrorBody<S, F> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(written) = self.poll_instead(cx, bytes) {
            return written;
        }
        self.flushed = false;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let [one] = bytes
            && let Some(written) = self.poll_instead(cx, one)
        {
            return written;
        }
        self.flushed = false;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        // hyper flushes when it has nothing left to write.
        self.flushed = true;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    const BARE: &str = "HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\ndate: Thu, 01 Jan 2026 00:00:00 GMT\r\n\r\n";

    #[test]
    fn only_empty_errors_get_a_body() {
        let words = |text: &str| {
            error_body_for(text.as_bytes()).map(|words| String::from_utf8(words).unwrap())
        };
        let worded = words(BARE).unwrap();
        let (head, body) = worded.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 400 Bad Request\r\n"), "{head}");
        assert!(head.contains("date: Thu, 01 Jan 2026"), "{head}");
        assert!(head.contains("connection: close"), "{head}");
        assert!(
            head.contains(&format!("content-length: {}", body.len())),
            "{head}"
        );
        assert!(
            body.contains("urn:quorun:error:malformed-request"),
            "{body}"
        );
        for (from, to) in [
            ("400", "404"),
            ("content-length: 0", "content-length: 1"),
            ("date", "content-type"),
            ("1.1", "1.0"),
            ("\r\n\r\n", "\r\n"),
            ("\r\n\r\n", "\r\n\r\nmore"),
        ] {
            assert_eq!(words(&BARE.replacen(from, to, 1)), None, "{to}");
        }
    }

    #[tokio::test]
    async fn program_output_is_unchanged() {
        for (idle, flushed, gets_words) in [
            (true, true, true),
            (false, true, false),
            (true, false, false),
        ] {
            let (here, mut there) = tokio::io::duplex(4096);
            let mut worded = WithErrorBody::new(here, move || idle);
            if !flushed {
                worded.write_all(b"the beginning of it\n").await.unwrap();
            }
            worded.write_all(BARE.as_bytes()).await.unwrap();
            drop(worded);
            let mut seen = String::new();
            there.read_to_string(&mut seen).await.unwrap();
            assert_eq!(seen.contains("urn:quorun:error"), gets_words, "{seen}");
            assert_eq!(seen.ends_with(BARE), !gets_words, "{seen}");
        }
    }
}
