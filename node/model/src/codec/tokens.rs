//! Reads MessagePack one token at a time. Nothing here depends on the type that is decoded, so it
//! is compiled once.

use std::fmt;

use rmp::Marker;
use serde::de::{self, Error as _, Expected, Unexpected};

/// Reason why bytes are not a value of the expected type, or why a value has no encoding.
// One pointer wide, because every step of decoding returns it.
#[allow(clippy::box_collection)]
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(Box<String>);

impl de::Error for Malformed {
    #[cold]
    #[inline(never)]
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self(Box::new(message.to_string()))
    }
}

impl serde::ser::Error for Malformed {
    fn custom<T: fmt::Display>(message: T) -> Self {
        de::Error::custom(message)
    }
}

/// A whole scalar, or the start of a collection.
#[derive(Clone, Copy, Debug)]
pub(super) enum Token<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text(&'de str),
    Bytes(&'de [u8]),
    /// This many values follow.
    Array(u32),
    /// This many pairs of key and value follow.
    Map(u32),
}

impl<'de> Token<'de> {
    fn text(bytes: &'de [u8]) -> Result<Self, Malformed> {
        str::from_utf8(bytes)
            .map(Self::Text)
            .map_err(Malformed::custom)
    }

    /// Returns the error for finding this token in place of another.
    #[cold]
    pub(super) fn mismatch(self, expected: &dyn Expected) -> Malformed {
        let found = match self {
            Self::Nil => Unexpected::Unit,
            Self::Bool(value) => Unexpected::Bool(value),
            Self::Unsigned(value) => Unexpected::Unsigned(value),
            Self::Signed(value) => Unexpected::Signed(value),
            Self::Float(value) => Unexpected::Float(value),
            Self::Text(_) => Unexpected::Other("string"),
            Self::Bytes(bytes) => Unexpected::Bytes(bytes),
            Self::Array(_) => Unexpected::Seq,
            Self::Map(_) => Unexpected::Map,
        };
        Malformed::invalid_type(found, expected)
    }
}

/// The bytes that have not been read yet.
pub(super) struct Tokens<'de>(pub(super) &'de [u8]);

impl<'de> Tokens<'de> {
    /// Reads the next token.
    #[inline(never)]
    pub(super) fn read(&mut self) -> Result<Token<'de>, Malformed> {
        Ok(match Marker::from_u8(self.read_u8()?) {
            Marker::Null => Token::Nil,
            Marker::False => Token::Bool(false),
            Marker::True => Token::Bool(true),

            Marker::FixPos(value) => Token::Unsigned(value.into()),
            Marker::U8 => Token::Unsigned(self.read_u8()?.into()),
            Marker::U16 => Token::Unsigned(self.read_u16()?.into()),
            Marker::U32 => Token::Unsigned(self.read_u32()?.into()),
            Marker::U64 => Token::Unsigned(u64::from_be_bytes(self.read_array()?)),
            Marker::FixNeg(value) => Token::Signed(value.into()),
            Marker::I8 => Token::Signed(i8::from_be_bytes(self.read_array()?).into()),
            Marker::I16 => Token::Signed(i16::from_be_bytes(self.read_array()?).into()),
            Marker::I32 => Token::Signed(i32::from_be_bytes(self.read_array()?).into()),
            Marker::I64 => Token::Signed(i64::from_be_bytes(self.read_array()?)),
            Marker::F32 => Token::Float(f32::from_be_bytes(self.read_array()?).into()),
            Marker::F64 => Token::Float(f64::from_be_bytes(self.read_array()?)),

            Marker::FixStr(length) => Token::text(self.read_slice(length.into())?)?,
            Marker::Str8 => Token::text(self.read_prefixed(Self::read_u8)?)?,
            Marker::Str16 => Token::text(self.read_prefixed(Self::read_u16)?)?,
            Marker::Str32 => Token::text(self.read_prefixed(Self::read_u32)?)?,
            Marker::Bin8 => Token::Bytes(self.read_prefixed(Self::read_u8)?),
            Marker::Bin16 => Token::Bytes(self.read_prefixed(Self::read_u16)?),
            Marker::Bin32 => Token::Bytes(self.read_prefixed(Self::read_u32)?),

            Marker::FixArray(length) => Token::Array(length.into()),
            Marker::Array16 => Token::Array(self.read_u16()?.into()),
            Marker::Array32 => Token::Array(self.read_u32()?),
            Marker::FixMap(length) => Token::Map(length.into()),
            Marker::Map16 => Token::Map(self.read_u16()?.into()),
            Marker::Map32 => Token::Map(self.read_u32()?),

            // Extension types, and the reserved marker.
            other => {
                return Err(Malformed::custom(format_args!(
                    "unsupported marker {other:?}"
                )));
            }
        })
    }

    /// Reads the name of a field or variant. Half of all tokens are names, and they are only
    /// compared, so the usual short ones skip the check of UTF-8.
    #[inline(never)]
    pub(super) fn read_name(&mut self) -> Result<&'de [u8], Malformed> {
        if let [marker, rest @ ..] = self.0
            && let Marker::FixStr(length) = Marker::from_u8(*marker)
        {
            self.0 = rest;
            return self.read_slice(length.into());
        }
        match self.read()? {
            Token::Text(name) => Ok(name.as_bytes()),
            other => Err(other.mismatch(&"the name of a field or variant")),
        }
    }

    /// Reads the next token only if it is nil, and returns whether it was.
    pub(super) fn skip_nil(&mut self) -> bool {
        let Some(rest) = self.0.strip_prefix(&[Marker::Null.to_u8()]) else {
            return false;
        };
        self.0 = rest;
        true
    }

    /// Reads a length, and then that many bytes.
    fn read_prefixed<L: Into<u32>>(
        &mut self,
        read_length: impl FnOnce(&mut Self) -> Result<L, Malformed>,
    ) -> Result<&'de [u8], Malformed> {
        let length = read_length(self)?;
        self.read_slice(length.into())
    }

    fn read_slice(&mut self, length: u32) -> Result<&'de [u8], Malformed> {
        let (bytes, rest) = self
            .0
            .split_at_checked(length as usize)
            .ok_or_else(truncated)?;
        self.0 = rest;
        Ok(bytes)
    }

    fn read_array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(truncated)?;
        self.0 = rest;
        Ok(*bytes)
    }

    fn read_u8(&mut self) -> Result<u8, Malformed> {
        self.read_array().map(u8::from_be_bytes)
    }

    fn read_u16(&mut self) -> Result<u16, Malformed> {
        self.read_array().map(u16::from_be_bytes)
    }

    fn read_u32(&mut self) -> Result<u32, Malformed> {
        self.read_array().map(u32::from_be_bytes)
    }
}

fn truncated() -> Malformed {
    Malformed::custom("it ends within a value")
}
