//! Encodes values in the form that the [decoder](super::decoder) describes.
//!
//! The encoder has no type parameter, so the compiler translates each type's `Serialize` once, for
//! both writing and counting.

use std::io::{self, Write};

use rmp::encode;
use serde::ser::{self, Error as _, Serialize, Serializer};

use super::tokens::{Malformed, Token};

type Written = Result<(), Malformed>;

/// Destination of an encoding.
pub(super) enum Encoder<'a> {
    Append(&'a mut Vec<u8>),
    /// Only adds up the number of bytes.
    Count(&'a mut u64),
}

impl Write for Encoder<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Append(written) => written.extend_from_slice(bytes),
            Self::Count(count) => **count += bytes.len() as u64,
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

// Each type's `Serialize` calls these, and would get its own copy if they were inlined.
impl Encoder<'_> {
    /// Writes a token in its shortest form.
    #[inline(never)]
    fn put(&mut self, token: Token<'_>) -> Written {
        let written = match token {
            Token::Nil => return encode::write_nil(self).map_err(Malformed::custom),
            Token::Bool(value) => {
                return encode::write_bool(self, value).map_err(Malformed::custom);
            }
            Token::Unsigned(value) => encode::write_uint(self, value).map(drop),
            Token::Signed(value) => encode::write_sint(self, value).map(drop),
            Token::Float(value) => encode::write_f64(self, value),
            Token::Text(text) => encode::write_str(self, text),
            Token::Bytes(bytes) => encode::write_bin(self, bytes),
            Token::Array(length) => encode::write_array_len(self, length).map(drop),
            Token::Map(length) => encode::write_map_len(self, length).map(drop),
        };
        written.map_err(Malformed::custom)
    }

    #[inline(never)]
    fn open_variant(&mut self, name: &str) -> Written {
        self.put(Token::Map(1))?;
        self.put(Token::Text(name))
    }

    #[inline(never)]
    fn put_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Written {
        self.put(Token::Text(name))?;
        value.serialize(self)
    }
}

fn check_length(length: Option<usize>) -> Result<u32, Malformed> {
    let length = length.and_then(|length| length.try_into().ok());
    length.ok_or_else(|| Malformed::custom("the length of a collection is unknown or too large"))
}

macro_rules! serialize_scalars {
    ($($method:ident($type:ty) as $token:ident,)+) => {$(
        fn $method(self, value: $type) -> Written {
            self.put(Token::$token(value.into()))
        }
    )+};
}

impl Serializer for &mut Encoder<'_> {
    type Ok = ();
    type Error = Malformed;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn is_human_readable(&self) -> bool {
        false
    }

    serialize_scalars! {
        serialize_bool(bool) as Bool,
        serialize_u8(u8) as Unsigned,
        serialize_u16(u16) as Unsigned,
        serialize_u32(u32) as Unsigned,
        serialize_u64(u64) as Unsigned,
        serialize_i8(i8) as Signed,
        serialize_i16(i16) as Signed,
        serialize_i32(i32) as Signed,
        serialize_i64(i64) as Signed,
        serialize_f64(f64) as Float,
        serialize_str(&str) as Text,
        serialize_bytes(&[u8]) as Bytes,
    }

    fn serialize_f32(self, value: f32) -> Written {
        encode::write_f32(self, value).map_err(Malformed::custom)
    }

    fn serialize_char(self, value: char) -> Written {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_none(self) -> Written {
        self.put(Token::Nil)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Written {
        self.put(Token::Nil)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Self, Malformed> {
        self.put(Token::Array(check_length(length)?))?;
        Ok(self)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self, Malformed> {
        self.put(Token::Map(check_length(length)?))?;
        Ok(self)
    }

    fn serialize_tuple(self, length: usize) -> Result<Self, Malformed> {
        self.serialize_seq(Some(length))
    }

    fn serialize_unit_struct(self, _: &str) -> Written {
        self.put(Token::Array(0))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Written {
        value.serialize(self)
    }

    fn serialize_tuple_struct(self, _: &str, length: usize) -> Result<Self, Malformed> {
        self.serialize_seq(Some(length))
    }

    fn serialize_struct(self, _: &str, length: usize) -> Result<Self, Malformed> {
        self.serialize_map(Some(length))
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Written {
        self.serialize_str(variant)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Written {
        self.open_variant(variant)?;
        value.serialize(self)
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        length: usize,
    ) -> Result<Self, Malformed> {
        self.open_variant(variant)?;
        self.serialize_seq(Some(length))
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        length: usize,
    ) -> Result<Self, Malformed> {
        self.open_variant(variant)?;
        self.serialize_map(Some(length))
    }
}

/// Implements the traits of collections whose values simply follow each other.
macro_rules! serialize_values {
    ($($collection:ident { $($method:ident),+ })+) => {$(
        impl ser::$collection for &mut Encoder<'_> {
            type Ok = ();
            type Error = Malformed;

            $(fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
                value.serialize(&mut **self)
            })+

            fn end(self) -> Written {
                Ok(())
            }
        }
    )+};
}

serialize_values! {
    SerializeSeq { serialize_element }
    SerializeTuple { serialize_element }
    SerializeTupleStruct { serialize_field }
    SerializeTupleVariant { serialize_field }
    SerializeMap { serialize_key, serialize_value }
}

/// Implements the traits of collections whose values have names.
macro_rules! serialize_fields {
    ($($collection:ident),+) => {$(
        impl ser::$collection for &mut Encoder<'_> {
            type Ok = ();
            type Error = Malformed;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Written {
                self.put_field(name, value)
            }

            fn end(self) -> Written {
                Ok(())
            }
        }
    )+};
}

serialize_fields!(SerializeStruct, SerializeStructVariant);
