//! Encodes values in the form that the [decoder](super::decoder) describes.
//!
//! The encoder has no type parameter, so the compiler translates each type's `Serialize` once, for
//! both writing and counting. Its methods are not inlined, or each type would get a copy of them.

use std::io::{self, Write};

use rmp::encode;
use serde::ser::{self, Error as _, Serialize, Serializer};

use super::tokens::Malformed;

type Written = Result<(), Malformed>;

/// Destination of an encoding.
pub(super) enum Encoder<'a> {
    Append(&'a mut Vec<u8>),
    /// Only adds up the number of bytes.
    Count(&'a mut u64),
}

impl Write for Encoder<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Append(written) => written.extend_from_slice(bytes),
            Self::Count(count) => **count += bytes.len() as u64,
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Encoder<'_> {
    #[inline(never)]
    fn open_variant(&mut self, name: &str) -> Written {
        self.serialize_map(Some(1))?;
        self.serialize_str(name)
    }

    #[inline(never)]
    fn put_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Written {
        self.serialize_str(name)?;
        value.serialize(self)
    }
}

fn check_length(length: Option<usize>) -> Result<u32, Malformed> {
    let length = length.and_then(|length| length.try_into().ok());
    length.ok_or_else(|| Malformed::custom("the length of a collection is unknown or too large"))
}

macro_rules! serialize_scalars {
    ($($method:ident($type:ty) by $write:ident,)+) => {$(
        #[inline(never)]
        fn $method(self, value: $type) -> Written {
            encode::$write(self, value.into()).map(drop).map_err(Malformed::custom)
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
        serialize_bool(bool) by write_bool,
        serialize_u8(u8) by write_uint,
        serialize_u16(u16) by write_uint,
        serialize_u32(u32) by write_uint,
        serialize_u64(u64) by write_uint,
        serialize_i8(i8) by write_sint,
        serialize_i16(i16) by write_sint,
        serialize_i32(i32) by write_sint,
        serialize_i64(i64) by write_sint,
        serialize_f32(f32) by write_f32,
        serialize_f64(f64) by write_f64,
        serialize_str(&str) by write_str,
        serialize_bytes(&[u8]) by write_bin,
    }

    fn serialize_char(self, value: char) -> Written {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_none(self) -> Written {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        value.serialize(self)
    }

    #[inline(never)]
    fn serialize_unit(self) -> Written {
        encode::write_nil(self).map_err(Malformed::custom)
    }

    #[inline(never)]
    fn serialize_seq(self, length: Option<usize>) -> Result<Self, Malformed> {
        encode::write_array_len(self, check_length(length)?).map_err(Malformed::custom)?;
        Ok(self)
    }

    #[inline(never)]
    fn serialize_map(self, length: Option<usize>) -> Result<Self, Malformed> {
        encode::write_map_len(self, check_length(length)?).map_err(Malformed::custom)?;
        Ok(self)
    }

    fn serialize_tuple(self, length: usize) -> Result<Self, Malformed> {
        self.serialize_seq(Some(length))
    }

    fn serialize_unit_struct(self, _: &str) -> Written {
        self.serialize_seq(Some(0)).map(drop)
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
