//! Compares the codec with `rmp-serde`, with which released versions read and write records.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::decoder::MAX_DEPTH;
use super::*;

/// Every shape in serde's data model, except 128-bit numbers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Value {
    Bare,
    Scalars((), bool, char, f32, f64),
    Unsigned(u64),
    Signed(i64),
    Text(String),
    Bytes(Bytes),
    Structs(Empty, Newtype, Pair),
    List(Vec<Self>),
    Map(BTreeMap<u32, Self>),
    Fields {
        optional: Option<Box<Self>>,
        array: [u8; 3],
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Empty;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Newtype(i16);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Pair(u8, i32);

fn any_value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Bare),
        any::<(bool, char, f32, f64)>().prop_map(|(a, b, c, d)| Value::Scalars((), a, b, c, d)),
        // The shift gives numbers of every width.
        (any::<u64>(), 0..64).prop_map(|(number, shift)| Value::Unsigned(number >> shift)),
        (any::<i64>(), 0..64).prop_map(|(number, shift)| Value::Signed(number >> shift)),
        any::<String>().prop_map(Value::Text),
        any::<Vec<u8>>().prop_map(|bytes| Value::Bytes(bytes.into())),
        any::<(i16, u8, i32)>().prop_map(|(a, b, c)| Value::Structs(Empty, Newtype(a), Pair(b, c))),
    ];
    leaf.prop_recursive(5, 64, 4, |inner| {
        let optional = prop::option::of(inner.clone().prop_map(Box::new));
        prop_oneof![
            vec(inner.clone(), 0..6).prop_map(Value::List),
            btree_map(any::<u32>(), inner, 0..6).prop_map(Value::Map),
            (optional, any::<[u8; 3]>())
                .prop_map(|(optional, array)| Value::Fields { optional, array }),
        ]
    })
}

/// Decodes a record's body. If that succeeds, asserts that `rmp-serde` reads the same value.
fn decode_with_both<T: DeserializeOwned + Debug>(body: &[u8]) -> Option<T> {
    let value: T = decoder::from_slice(body).ok()?;
    let reference: T = rmp_serde::from_slice(body).unwrap();
    // As text, because NaN differs from itself.
    assert_eq!(format!("{value:?}"), format!("{reference:?}"));
    Some(value)
}

/// Returns a record's body, after asserting that `rmp-serde` writes the same.
fn encode_with_both(value: &impl Serialize) -> Vec<u8> {
    let mut record = encode(value);
    assert_eq!(encoded_len(value), record.len() as u64);
    let body = record.split_off(1);
    assert_eq!(body, rmp_serde::to_vec_named(value).unwrap());
    body
}

proptest! {
    #[test]
    fn any_value_is_written_and_read_as_in_rmp_serde(value in any_value(), cut: prop::sample::Index) {
        let body = &encode_with_both(&value);
        prop_assert_eq!(decode_with_both(body), Some(value));
        prop_assert_eq!(decode_with_both::<Value>(&body[..cut.index(body.len())]), None);
    }

    #[test]
    fn any_value_can_be_skipped(value in any_value(), next: u64) {
        let (IgnoredAny, read): (_, u64) = decode(&encode(&(value, next))).unwrap();
        prop_assert_eq!(read, next);
    }
}

#[test]
fn lengths_of_every_width_are_read() {
    for length in [0, 15, 16, 31, 32, 255, 256, 65_535, 65_536] {
        let value = Value::List(vec![
            Value::Text("a".repeat(length)),
            Value::Bytes(vec![7; length].into()),
            Value::List(vec![Value::Bare; length]),
            Value::Map((0..).zip(vec![Value::Bare; length]).collect()),
        ]);
        assert_eq!(decode_with_both(&encode_with_both(&value)), Some(value));
    }
}

#[test]
fn nesting_is_limited() {
    // An array of one element, and a map with the key 0.
    for level in [&b"\x91"[..], b"\x81\x00"] {
        let decode_nested = |depth: u32| {
            decoder::from_slice::<IgnoredAny>(&[level.repeat(depth as usize), vec![0]].concat())
        };
        decode_nested(MAX_DEPTH).unwrap();
        for depth in [MAX_DEPTH + 1, 1_000_000] {
            let error = decode_nested(depth).unwrap_err();
            assert_eq!(error.to_string(), "more than 64 levels of nesting");
        }
    }
}

#[test]
fn errors_name_their_cause() {
    let cases: [(&[u8], &str); 7] = [
        (b"\x81\xa4List\xdd\xff\xff\xff\xff", "ends within a value"),
        (b"\x81\xa4List\x01", "integer `1`, expected a sequence"),
        (b"\x81\xa4Text\xa1\xff", "invalid utf-8"),
        (b"\x81\xa4Bare\x01", "expected unit"),
        (b"\xa4Text\xa1a", "variant `Text` lacks its content"),
        (
            b"\x81\xa6Fields\x81\xa5array\x94\x01\x02\x03\x04",
            "too many elements",
        ),
        (b"\xc1", "unsupported marker"),
    ];
    for (body, cause) in cases {
        let error = decoder::from_slice::<Value>(body).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
