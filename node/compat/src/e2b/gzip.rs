//! Uploads that are compressed.

use std::io::{self, Write as _};

use axum::body::Body;
use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use futures::{TryStreamExt as _, stream};
use http::{HeaderMap, header};

/// Number of bytes that are decoded at once. They can become a thousand times as many.
const AT_ONCE: usize = 256;
/// Number of decoded bytes that are passed on although more could be decoded.
const ENOUGH: usize = 64 << 10;

/// Returns a body as it was before gzip, and removes the headers that describe the compressed form.
/// Any other body is returned as it is.
pub fn decoded(headers: &mut HeaderMap, body: Body) -> Body {
    let encoding = headers.get(header::CONTENT_ENCODING);
    if !encoding.is_some_and(|encoding| encoding.as_bytes().eq_ignore_ascii_case(b"gzip")) {
        return body;
    }
    headers.remove(header::CONTENT_ENCODING);
    headers.remove(header::CONTENT_LENGTH);
    let wrong = |error| io::Error::other(format!("it is not valid as gzip: {error}"));
    let decoder = MultiGzDecoder::new(Vec::new());
    let first = Some((body.into_data_stream(), Bytes::new(), decoder));
    Body::from_stream(stream::try_unfold(first, move |state| async move {
        let Some((mut pieces, mut piece, mut decoder)) = state else {
            return Ok::<_, io::Error>(None);
        };
        while decoder.get_ref().len() < ENOUGH {
            if piece.is_empty() {
                if !decoder.get_ref().is_empty() {
                    break;
                }
                match pieces.try_next().await.map_err(io::Error::other)? {
                    Some(next) => piece = next,
                    None => return Ok(Some((decoder.finish().map_err(wrong)?, None))),
                }
            }
            let some = piece.split_to(piece.len().min(AT_ONCE));
            decoder.write_all(&some).map_err(wrong)?;
        }
        let decoded = std::mem::take(decoder.get_mut());
        Ok(Some((decoded, Some((pieces, piece, decoder)))))
    }))
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn compressed(content: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    /// Decodes a body that arrives in pieces of this size.
    fn decode(body: &[u8], piece: usize) -> Result<Vec<Bytes>, axum::Error> {
        let mut headers =
            HeaderMap::from_iter([(header::CONTENT_ENCODING, "GZIP".parse().unwrap())]);
        let pieces = body
            .chunks(piece)
            .map(|piece| io::Result::Ok(piece.to_vec()));
        let body = Body::from_stream(stream::iter(Vec::from_iter(pieces)));
        let pieces = decoded(&mut headers, body).into_data_stream();
        futures::executor::block_on(pieces.try_collect())
    }

    #[test]
    fn members_are_decoded_in_bounded_pieces() {
        let zeros = vec![0; 2 << 20];
        let body = [&b"one"[..], b"", &zeros].map(compressed).concat();
        for piece in [7, usize::MAX] {
            let pieces = decode(&body, piece).unwrap();
            assert!(pieces.iter().all(|piece| piece.len() < 1 << 20));
            assert!(pieces.concat() == [&b"one"[..], &zeros].concat());
        }
    }

    #[test]
    fn damaged_bodies_are_errors() {
        let whole = compressed(b"some text");
        let mut flipped = whole.clone();
        flipped[whole.len() - 6] ^= 1;
        let longer = [&whole[..], b"more"].concat();
        let cut = (0..whole.len()).map(|length| &whole[..length]);
        for body in cut.chain([&b"plain text, not gzip"[..], &flipped, &longer]) {
            let error = decode(body, 7).unwrap_err().to_string();
            assert!(error.contains("not valid as gzip"), "{body:?}: {error}");
        }
    }
}
