//! Bounded collections: lists and maps whose size is checked while they are parsed.
//!
//! Tiny elements in JSON (`["","",…]`) can take much memory once they are parsed. Elements above
//! the maximum are therefore not stored but only counted, for the error message.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// A list of at most `MAX` items.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BoundedVec<T, const MAX: usize>(pub Vec<T>);

/// A map of at most `MAX` entries.
#[derive(Debug, Serialize)]
pub struct BoundedMap<T, const MAX: usize>(pub BTreeMap<String, T>);

impl<T, const MAX: usize> Default for BoundedVec<T, MAX> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T, const MAX: usize> BoundedVec<T, MAX> {
    /// Returns whether the list has no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<T, const MAX: usize> Default for BoundedMap<T, MAX> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

/// Prefix of the error that [`too_many`] recognizes. A parser may append text to the error.
const PREFIX: &str = "too many: ";

fn refused<E: Error>(count: usize, most: usize) -> E {
    E::custom(format!("{PREFIX}{count} of {most}"))
}

/// Returns the number of elements and the maximum, if an error is about a collection that is too
/// large.
#[must_use]
pub fn too_many(message: &str) -> Option<(usize, usize)> {
    let mut words = message.strip_prefix(PREFIX)?.split(' ');
    let count = words.next()?.parse().ok()?;
    let most = words.nth(1)?.parse().ok()?;
    Some((count, most))
}

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for BoundedVec<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Counting<T, const MAX: usize>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for Counting<T, MAX> {
            type Value = BoundedVec<T, MAX>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "a list of at most {MAX}")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
                let mut items = Vec::new();
                while items.len() < MAX {
                    match list.next_element()? {
                        Some(item) => items.push(item),
                        None => return Ok(BoundedVec(items)),
                    }
                }
                let mut count = MAX;
                while list.next_element::<IgnoredAny>()?.is_some() {
                    count += 1;
                }
                if count > MAX {
                    return Err(refused(count, MAX));
                }
                Ok(BoundedVec(items))
            }
        }
        deserializer.deserialize_seq(Counting(PhantomData))
    }
}

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for BoundedMap<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Counting<T, const MAX: usize>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for Counting<T, MAX> {
            type Value = BoundedMap<T, MAX>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "an object with at most {MAX} members")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut entries = BTreeMap::new();
                let mut count = 0;
                while count < MAX {
                    match map.next_entry()? {
                        Some((name, value)) => entries.insert(name, value),
                        None => return Ok(BoundedMap(entries)),
                    };
                    count += 1;
                }
                while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {
                    count += 1;
                }
                if count > MAX {
                    return Err(refused(count, MAX));
                }
                Ok(BoundedMap(entries))
            }
        }
        deserializer.deserialize_map(Counting(PhantomData))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use serde_json::{Value, json};

    use super::*;

    thread_local! {
        static MADE: Cell<usize> = const { Cell::new(0) };
    }

    /// Counts how many values of this type were created.
    #[derive(Debug)]
    struct Counted;

    impl<'de> Deserialize<'de> for Counted {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            MADE.set(MADE.get() + 1);
            String::deserialize(deserializer).map(|_| Self)
        }
    }

    /// Returns the number of elements, or what [`too_many`] finds in the error.
    fn read(body: &Value) -> Result<usize, Option<(usize, usize)>> {
        MADE.set(0);
        let text = body.to_string();
        let read = if body.is_array() {
            serde_json::from_str(&text).map(|BoundedVec::<Counted, 3>(list)| list.len())
        } else {
            serde_json::from_str(&text).map(|BoundedMap::<Counted, 2>(map)| map.len())
        };
        read.map_err(|error| too_many(&error.to_string()))
    }

    #[test]
    fn excess_items_are_counted_not_parsed() {
        assert_eq!(read(&json!(["", "", ""])), Ok(3));
        assert_eq!(read(&json!({ "a": "", "b": "" })), Ok(2));
        assert_eq!(read(&json!(vec![""; 100_000])), Err(Some((100_000, 3))));
        assert_eq!(MADE.get(), 3);
        let map: serde_json::Map<_, _> = (0..9).map(|n| (n.to_string(), json!(""))).collect();
        assert_eq!(read(&map.into()), Err(Some((9, 2))));
        assert_eq!(MADE.get(), 2);
        for other in [json!(["", 1]), json!({ "a": 1 }), json!("")] {
            assert_eq!(read(&other), Err(None), "{other}");
        }
    }
}
