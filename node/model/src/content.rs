//! Content of a submission: sent with it, or stored in the cluster before.

use std::fmt;

use bytes::Bytes;
use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::file::FileHash;

/// Content that a submission contains or refers to.
///
/// Inline content is encoded as its bytes, as it was before content could be stored. Nodes that do
/// not know stored content must not get any.
#[derive(Clone, PartialEq, Eq)]
pub enum Content {
    /// The submission contains these bytes.
    Inline(Bytes),
    /// The submission refers to a file of its owner.
    Stored(StoredContent),
}

/// Reference to a stored file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredContent {
    /// Hash of the file.
    pub hash: FileHash,
    /// Size of the file in bytes.
    pub size: u64,
}

impl Content {
    /// Returns the size of the content in bytes, wherever it is.
    #[must_use]
    pub const fn size(&self) -> u64 {
        match self {
            Self::Inline(bytes) => bytes.len() as u64,
            Self::Stored(stored) => stored.size,
        }
    }

    /// Returns the bytes, unless they are in a stored file.
    #[must_use]
    pub fn inline(&self) -> Option<&[u8]> {
        match self {
            Self::Inline(bytes) => Some(bytes),
            Self::Stored(_) => None,
        }
    }

    /// Returns the number of bytes that the content adds to a request or a log entry. A stored
    /// file adds none.
    #[must_use]
    pub fn inline_size(&self) -> usize {
        self.inline().map_or(0, <[u8]>::len)
    }

    /// Returns the reference to a stored file, if this is one.
    #[must_use]
    pub const fn stored(&self) -> Option<&StoredContent> {
        match self {
            Self::Inline(_) => None,
            Self::Stored(stored) => Some(stored),
        }
    }

    /// Like [`stored`](Self::stored), to complete the reference.
    pub const fn stored_mut(&mut self) -> Option<&mut StoredContent> {
        match self {
            Self::Inline(_) => None,
            Self::Stored(stored) => Some(stored),
        }
    }

    /// Returns whether this is inline content without any bytes. Serde omits such content.
    pub(crate) const fn is_nothing(&self) -> bool {
        matches!(self, Self::Inline(bytes) if bytes.is_empty())
    }
}

impl Default for Content {
    fn default() -> Self {
        Self::Inline(Bytes::new())
    }
}

macro_rules! from {
    ($($type:ty),+) => {$(
        impl From<$type> for Content {
            fn from(bytes: $type) -> Self {
                Self::Inline(bytes.into())
            }
        }
    )+};
}

from!(Bytes, Vec<u8>, String, &'static [u8], &'static str);

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Inline(bytes) => bytes.fmt(f),
            Self::Stored(stored) => stored.fmt(f),
        }
    }
}

impl Serialize for Content {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Inline(bytes) => bytes.serialize(serializer),
            Self::Stored(stored) => stored.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = Content;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes or a reference to a file")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Content, E> {
                Ok(Content::Inline(Bytes::copy_from_slice(bytes)))
            }

            fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Content, E> {
                Ok(Content::Inline(bytes.into()))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Content, A::Error> {
                StoredContent::deserialize(MapAccessDeserializer::new(map)).map(Content::Stored)
            }
        }
        deserializer.deserialize_any(Either)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn inline_content_is_encoded_as_bytes() {
        for bytes in [
            Bytes::new(),
            Bytes::from_static(b"x"),
            vec![7; 70_000].into(),
        ] {
            let content = Content::from(bytes.clone());
            assert_eq!(codec::encode(&content), codec::encode(&bytes));
            assert_eq!(
                codec::decode::<Content>(&codec::encode(&bytes)).unwrap(),
                content
            );
        }
        assert!(Content::default().is_nothing());
    }

    #[test]
    fn stored_content_round_trips() {
        let content = Content::Stored(StoredContent {
            hash: FileHash::new([5; 32]),
            size: 0,
        });
        let bytes = codec::encode(&content);
        assert_eq!(codec::decode::<Content>(&bytes).unwrap(), content);
        assert!(
            codec::decode::<Bytes>(&bytes).is_err(),
            "unknown to older nodes"
        );
        assert!(!content.is_nothing());
    }
}
