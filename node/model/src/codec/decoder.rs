//! Decodes the MessagePack that the ledger writes.
//!
//! A general decoder offers every visitor all forms of a value, such as a struct as an array or a
//! field by its number. The compiler then translates each form for each of the ledger's types, which
//! takes three times as long as the rest of this crate. This decoder offers only the written form:
//!
//! - A struct is a map from the names of its fields.
//! - A variant without content is its name. Any other is a map from its name to its content.
//! - Lists, sets and tuples are arrays.
//!
//! Scalars have few visitors, so they get whichever token comes.

use serde::de::value::BytesDeserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, Expected, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};
use serde::{Deserialize, forward_to_deserialize_any};

use super::tokens::{Malformed, Token, Tokens};

/// Maximum number of nested collections, which bounds the stack. No request decides how deep a
/// record is, so only damaged bytes come near it.
pub(super) const MAX_DEPTH: u32 = 64;

/// Decodes the value with which the bytes begin.
pub(super) fn from_slice<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, Malformed> {
    T::deserialize(&mut Decoder {
        tokens: Tokens(bytes),
        depth: 0,
    })
}

struct Decoder<'de> {
    tokens: Tokens<'de>,
    /// Number of open collections.
    depth: u32,
}

// Each type's visitor calls these, and would get its own copy if they were inlined.
impl<'de> Decoder<'de> {
    #[inline(never)]
    fn open_array(&mut self, expected: &dyn Expected) -> Result<Collection<'_, 'de>, Malformed> {
        match self.tokens.read()? {
            Token::Array(length) => self.open(length),
            other => Err(other.mismatch(expected)),
        }
    }

    #[inline(never)]
    fn open_map(&mut self, expected: &dyn Expected) -> Result<Collection<'_, 'de>, Malformed> {
        match self.tokens.read()? {
            Token::Map(length) => self.open(length),
            other => Err(other.mismatch(expected)),
        }
    }

    #[inline(never)]
    fn open_variant(&mut self, expected: &dyn Expected) -> Result<Variant<'_, 'de>, Malformed> {
        match self.tokens.read()? {
            Token::Text(name) => Ok(Variant {
                name: name.as_bytes(),
                content: self.open(0)?,
            }),
            Token::Map(1) => Ok(Variant {
                name: self.tokens.read_name()?,
                content: self.open(1)?,
            }),
            other => Err(other.mismatch(expected)),
        }
    }

    fn open(&mut self, length: u32) -> Result<Collection<'_, 'de>, Malformed> {
        if self.depth == MAX_DEPTH {
            return Err(Malformed::custom(format_args!(
                "more than {MAX_DEPTH} levels of nesting"
            )));
        }
        self.depth += 1;
        Ok(Collection {
            decoder: self,
            unread: length,
        })
    }
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = Malformed;

    fn is_human_readable(&self) -> bool {
        false
    }

    forward_to_deserialize_any! {
        bool u8 u16 u32 u64 i8 i16 i32 i64 f32 f64 char str string bytes byte_buf unit ignored_any
    }

    #[inline(never)]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Malformed> {
        match self.tokens.read()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(value) => visitor.visit_u64(value),
            Token::Signed(value) => visitor.visit_i64(value),
            Token::Float(value) => visitor.visit_f64(value),
            Token::Text(text) => visitor.visit_borrowed_str(text),
            Token::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Token::Array(length) => self.open(length)?.visit_array(visitor),
            Token::Map(length) => visitor.visit_map(self.open(length)?),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Malformed> {
        if self.tokens.skip_nil() {
            visitor.visit_none()
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Malformed> {
        visitor.visit_bytes(self.tokens.read_name()?)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Malformed> {
        self.open_array(&visitor)?.visit_array(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Malformed> {
        let entries = self.open_map(&visitor)?;
        visitor.visit_map(entries)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        _length: usize,
        visitor: V,
    ) -> Result<V::Value, Malformed> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Malformed> {
        self.open_array(&visitor)?.check_end()?;
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Malformed> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _length: usize,
        visitor: V,
    ) -> Result<V::Value, Malformed> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Malformed> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Malformed> {
        let variant = self.open_variant(&visitor)?;
        visitor.visit_enum(variant)
    }
}

/// An open array or map.
struct Collection<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    /// Number of remaining elements or entries.
    unread: u32,
}

impl<'de> Collection<'_, 'de> {
    /// Lets a visitor read all elements. Unlike that of a map, that of a tuple may stop early.
    fn visit_array<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Malformed> {
        let value = visitor.visit_seq(&mut self)?;
        self.check_end()?;
        Ok(value)
    }

    fn check_end(&self) -> Result<(), Malformed> {
        if self.unread > 0 {
            return Err(Malformed::custom("an array has too many elements"));
        }
        Ok(())
    }
}

impl Drop for Collection<'_, '_> {
    fn drop(&mut self) {
        self.decoder.depth -= 1;
    }
}

impl<'de> SeqAccess<'de> for Collection<'_, 'de> {
    type Error = Malformed;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Malformed> {
        if self.unread == 0 {
            return Ok(None);
        }
        self.unread -= 1;
        seed.deserialize(&mut *self.decoder).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        // An element takes at least a byte, so a wrong length reserves little memory.
        Some(self.decoder.tokens.0.len().min(self.unread as usize))
    }
}

impl<'de> MapAccess<'de> for Collection<'_, 'de> {
    type Error = Malformed;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Malformed> {
        self.next_element_seed(seed)
    }

    #[inline(never)]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Malformed> {
        seed.deserialize(&mut *self.decoder)
    }
}

/// A variant whose name has been read.
struct Variant<'a, 'de> {
    name: &'de [u8],
    /// One value, or none.
    content: Collection<'a, 'de>,
}

impl<'de> Variant<'_, 'de> {
    fn require_content(&mut self) -> Result<&mut Decoder<'de>, Malformed> {
        if self.content.unread == 0 {
            return Err(Malformed::custom(format_args!(
                "variant `{}` lacks its content",
                self.name.escape_ascii()
            )));
        }
        Ok(self.content.decoder)
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Malformed;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Malformed> {
        let variant = seed.deserialize(BytesDeserializer::new(self.name))?;
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Malformed;

    #[inline(never)]
    fn unit_variant(mut self) -> Result<(), Malformed> {
        self.content.next_element::<()>().map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(
        mut self,
        seed: S,
    ) -> Result<S::Value, Malformed> {
        seed.deserialize(self.require_content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(
        mut self,
        _length: usize,
        visitor: V,
    ) -> Result<V::Value, Malformed> {
        self.require_content()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        mut self,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Malformed> {
        self.require_content()?.deserialize_map(visitor)
    }
}
