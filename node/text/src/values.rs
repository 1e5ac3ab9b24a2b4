//! Comparison of the JSON values that functions return.
//!
//! `serde_json` rounds integers beyond 64 bits, which would accept wrong answers. So it only validates
//! a text, and the numbers of a [`Value`] keep their digits.

use std::cmp::Ordering;
use std::fmt;

use serde_json::value::RawValue;

/// Maximum number of numbers, strings, lists and other items in a value. It bounds the memory.
pub const MAX_ITEMS: usize = 2_000_000;
/// Maximum depth of nested lists and maps.
const MAX_DEPTH: usize = 200;
/// Maximum number of items that are compared each with each, because sorting has not paired them.
const MAX_UNPAIRED: usize = 100;
/// Maximum number of items that a comparison visits. It suffices for one depth of lists in any order,
/// and keeps the work from multiplying with each further one.
const MAX_STEPS: usize = (MAX_UNPAIRED + 1) * MAX_ITEMS;
/// Number from which on an `f64` does not hold every integer.
const INEXACT: f64 = (1_u64 << 53) as f64;

/// A JSON value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value<'a> {
    /// `null`, `true` or `false`.
    Constant(&'a str),
    /// A number.
    Number(Number<'a>),
    /// A string.
    Text(String),
    /// A list.
    List(Vec<Self>),
    /// Keys and values of a map, sorted.
    Map(Vec<(Self, Self)>),
}

/// A number as it was written.
#[derive(Clone, Debug)]
pub struct Number<'a> {
    digits: &'a str,
    rounded: f64,
    is_integer: bool,
}

impl<'a> Number<'a> {
    fn new(digits: &'a str) -> Self {
        Self {
            digits,
            // Adding 0.0 turns -0.0 into 0.0.
            rounded: digits.parse().unwrap_or(f64::NAN) + 0.0,
            is_integer: !digits.contains(['.', 'e', 'E']),
        }
    }

    /// An expected integer has no relative tolerance, which would let large counts be wrong.
    fn accepts(&self, other: &Self, tolerance: f64) -> bool {
        if self == other {
            return true;
        }
        let (expected, found) = (self.rounded, other.rounded);
        let difference = (expected - found).abs();
        match self.is_integer {
            true if expected.abs() < INEXACT => difference <= tolerance,
            true => !other.is_integer && format!("{found:.0}") == self.digits,
            false => difference.is_finite() && difference <= tolerance * expected.abs().max(1.0),
        }
    }
}

impl Ord for Number<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        // 1 and 1.0 are equal, so that lists with them sort alike.
        let digits = |number: &Self| (number.rounded.abs() >= INEXACT).then_some(number.digits);
        self.rounded
            .total_cmp(&other.rounded)
            .then_with(|| digits(self).cmp(&digits(other)))
    }
}

impl PartialEq for Number<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Number<'_> {}

impl PartialOrd for Number<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<'a> Value<'a> {
    /// Parses JSON. The error continues a sentence that begins with the name of the value.
    pub fn parse(json: &'a [u8]) -> Result<Self, String> {
        let valid: &RawValue =
            serde_json::from_slice(json).map_err(|error| format!("is not JSON: {error}"))?;
        Parser {
            rest: valid.get(),
            items: 0,
        }
        .value(0)
    }

    /// Returns whether this is `null`.
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Constant("null"))
    }

    /// Returns the text of a string.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns a number that is an integer of 64 bits, also if it is written as `2.0` or `1e9`.
    #[must_use]
    pub fn integer(&self) -> Option<i64> {
        match self {
            Self::Number(number) if number.is_integer => number.digits.parse().ok(),
            Self::Number(Number { rounded, .. })
                if rounded.fract() == 0.0 && rounded.abs() < INEXACT =>
            {
                Some(*rounded as i64)
            }
            _ => None,
        }
    }

    /// Returns a number that is within the range of an `f64`.
    #[must_use]
    pub const fn float(&self) -> Option<f64> {
        match self {
            Self::Number(number) if number.rounded.is_finite() => Some(number.rounded),
            _ => None,
        }
    }

    /// Returns whether a value equals this expected one. The lists at `unordered_depths` may have
    /// another order. The value itself has the depth 0, and each list or map adds 1 for its items.
    #[must_use]
    pub fn accepts(mut self, mut other: Self, tolerance: f64, unordered_depths: &[usize]) -> bool {
        let mut comparison = Comparison {
            tolerance,
            unordered_depths,
            steps_left: MAX_STEPS,
        };
        comparison.sort(&mut self, 0);
        comparison.sort(&mut other, 0);
        comparison.equals(&self, &other, 0)
    }
}

/// Writes JSON without white space.
impl fmt::Display for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index| if index == 0 { "" } else { "," };
        match self {
            Self::Constant(word) => f.write_str(word),
            Self::Number(number) => f.write_str(number.digits),
            Self::Text(text) => f.write_str(&serde_json::to_string(text).map_err(|_| fmt::Error)?),
            Self::List(items) => {
                f.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", comma(index))?;
                }
                f.write_str("]")
            }
            Self::Map(entries) => {
                f.write_str("{")?;
                for (index, (key, value)) in entries.iter().enumerate() {
                    write!(f, "{}{key}:{value}", comma(index))?;
                }
                f.write_str("}")
            }
        }
    }
}

struct Comparison<'a> {
    tolerance: f64,
    unordered_depths: &'a [usize],
    steps_left: usize,
}

impl Comparison<'_> {
    /// Sorts the lists whose order does not count, the inner ones first.
    fn sort(&self, value: &mut Value<'_>, depth: usize) {
        if self.unordered_depths.iter().all(|other| *other < depth) {
            return;
        }
        match value {
            Value::List(items) => {
                for item in items.iter_mut() {
                    self.sort(item, depth + 1);
                }
                if self.unordered_depths.contains(&depth) {
                    items.sort_unstable();
                }
            }
            Value::Map(entries) => {
                for (_, item) in entries {
                    self.sort(item, depth + 1);
                }
            }
            _ => {}
        }
    }

    fn equals(&mut self, expected: &Value<'_>, found: &Value<'_>, depth: usize) -> bool {
        if self.steps_left == 0 {
            return false;
        }
        self.steps_left -= 1;

        match (expected, found) {
            (Value::Number(own), Value::Number(other)) => own.accepts(other, self.tolerance),
            (Value::List(own), Value::List(other)) if own.len() != other.len() => false,
            (Value::List(own), Value::List(other)) if self.unordered_depths.contains(&depth) => {
                self.same_items(own, other, depth + 1)
            }
            (Value::List(own), Value::List(other)) => own
                .iter()
                .zip(other)
                .all(|(a, b)| self.equals(a, b, depth + 1)),
            (Value::Map(own), Value::Map(other)) => {
                let mut pairs = own.iter().zip(other);
                own.len() == other.len()
                    && pairs.all(|(a, b)| a.0 == b.0 && self.equals(&a.1, &b.1, depth + 1))
            }
            _ => expected == found,
        }
    }

    fn same_items(&mut self, expected: &[Value<'_>], found: &[Value<'_>], depth: usize) -> bool {
        // Lists whose first numbers differ within the tolerance can sort differently.
        let pairs = expected.iter().zip(found);
        let (expected, mut found): (Vec<_>, Vec<_>) =
            pairs.filter(|(a, b)| !self.equals(a, b, depth)).unzip();
        expected.len() <= MAX_UNPAIRED
            && expected.iter().all(|item| {
                let place = found
                    .iter()
                    .position(|other| self.equals(item, other, depth));
                place.map(|place| found.swap_remove(place)).is_some()
            })
    }
}

/// Reads valid JSON.
struct Parser<'a> {
    rest: &'a str,
    items: usize,
}

impl<'a> Parser<'a> {
    /// Skips separators, and then a bracket if it follows.
    fn take(&mut self, bracket: char) -> bool {
        self.rest = self
            .rest
            .trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        let behind = self.rest.strip_prefix(bracket);
        self.rest = behind.unwrap_or(self.rest);
        behind.is_some()
    }

    fn value(&mut self, depth: usize) -> Result<Value<'a>, String> {
        self.items += 1;
        if self.items > MAX_ITEMS {
            return Err(format!("has more than {MAX_ITEMS} items"));
        }
        if depth > MAX_DEPTH {
            return Err(format!("is nested more than {MAX_DEPTH} deep"));
        }
        if self.take('[') {
            let mut items = Vec::new();
            while !self.take(']') {
                items.push(self.value(depth + 1)?);
            }
            items.shrink_to_fit();
            return Ok(Value::List(items));
        }
        if self.take('{') {
            let mut entries = Vec::new();
            while !self.take('}') {
                entries.push((self.value(depth + 1)?, self.value(depth + 1)?));
            }
            entries.shrink_to_fit();
            entries.sort_unstable_by(|a, b| a.0.cmp(&b.0));
            return Ok(Value::Map(entries));
        }
        if self.rest.starts_with('"') {
            let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter();
            let text = strings.next().and_then(Result::ok);
            self.rest = &self.rest[strings.byte_offset()..];
            return text
                .map(Value::Text)
                .ok_or_else(|| "has half of a Unicode character".to_owned());
        }
        let end = self.rest.find([',', ']', '}']).unwrap_or(self.rest.len());
        let word = self.rest[..end].trim_end();
        self.rest = &self.rest[end..];
        Ok(match word {
            "null" | "true" | "false" => Value::Constant(word),
            _ => Value::Number(Number::new(word)),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn accepts(expected: &str, found: &str, any_order: bool) -> bool {
        let [expected, found] =
            [expected, found].map(|json| Value::parse(json.as_bytes()).unwrap());
        expected.accepts(found, 1e-9, if any_order { &[0] } else { &[] })
    }

    #[test]
    fn order_is_free_only_at_the_named_depths() {
        for (found, depths, is_right) in [
            ("[[3,2],[4,1]]", &[0, 1][..], true),
            ("[[3,2],[4,1]]", &[0], false),
            ("[[3,2],[4,1]]", &[1], false),
            ("[[4,1],[3,2]]", &[1], true),
            ("[[1,2],[3,4]]", &[0, 1], false),
        ] {
            let expected = Value::parse(b"[[1,4],[2,3]]").unwrap();
            let value = Value::parse(found.as_bytes()).unwrap();
            assert_eq!(
                expected.accepts(value, 0.0, depths),
                is_right,
                "{found} {depths:?}"
            );
        }
    }

    #[test]
    fn values_are_compared_by_meaning() {
        for (expected, found, is_right) in [
            ("2", "2.0", true),
            ("2", "1.9999999999999998", true),
            ("0", "-0.0", true),
            ("1.5e12", "1500000000001", true),
            ("0.3", "0.30000001", false),
            ("1500000000000", "1500000000001.0", false),
            ("100000000000000000000", "1e20", true),
            ("100000000000000000001", "1e20", false),
            ("100000000000000000000", "100000000000000000001", false),
            ("1e999", "5", false),
            ("1", "true", false),
            ("1", "\"1\"", false),
            ("[]", "{}", false),
            ("[1]", "[1, 1]", false),
            ("[1, 2]", "[2, 1]", false),
            (
                r#"{"a": "é,]", "b": [ null ] }"#,
                r#"{"b":[null],"a":"\u00e9,]"}"#,
                true,
            ),
            (r#"{"a": 1}"#, r#"{"a": 2, "a": 1}"#, false),
        ] {
            assert_eq!(
                accepts(expected, found, false),
                is_right,
                "{expected} {found}"
            );
        }
    }

    #[test]
    fn any_order_applies_to_outermost_list() {
        assert!(accepts(
            "[10, 9, [1, 2], \"a\"]",
            "[\"a\", [1, 2], 9.0, 1e1]",
            true
        ));
        assert!(accepts(
            "[[1.0, 3], [1.0, 5]]",
            "[[1.0, 5], [1.0000000000001, 3]]",
            true
        ));
        assert!(!accepts("[1, 1, 2]", "[1, 2, 2]", true));
        assert!(!accepts("[[1, 2]]", "[[2, 1]]", true));
    }

    #[test]
    fn parse_names_its_limits() {
        let error = |json: &str| Value::parse(json.as_bytes()).unwrap_err();
        assert!(error(&("[".repeat(100_000) + &"]".repeat(100_000))).contains("200 deep"));
        assert!(error(&format!("[{}0]", "0,".repeat(MAX_ITEMS))).contains("items"));
        assert!(error(r#"["\ud800"]"#).contains("half"));
        assert!(error("NaN").contains("not JSON"));
    }

    proptest! {
        #[test]
        fn parse_agrees_with_serde(json in r#"\[(\[|\]|\{"a":|\}|,| |1|-0\.5|null|"é\\""){0,6}\]"#) {
            match serde_json::from_str::<serde_json::Value>(&json) {
                Ok(value) => prop_assert!(accepts(&json, &format!("{value:#}"), false), "it differs"),
                Err(_) => prop_assert!(Value::parse(json.as_bytes()).is_err()),
            }
        }
    }
}
