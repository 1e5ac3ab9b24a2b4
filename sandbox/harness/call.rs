//! Calls a function of a Rust program for each test case. `judging::calls` in the judge describes the protocol.
#![allow(dead_code, unused)]

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::fmt::Write as _;
use std::hash::Hash;

include!("cases.rs");

/// Reads JSON that the node has validated.
#[derive(Clone)]
pub struct Reader<'a>(&'a str);

impl<'a> Reader<'a> {
    /// Skips separators, and then a word if it follows.
    #[inline(never)]
    pub fn take(&mut self, word: &str) -> Option<()> {
        self.0 = self.0.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        self.0 = self.0.strip_prefix(word)?;
        Some(())
    }

    /// Reads a number or a constant.
    fn word(&mut self) -> &'a str {
        self.take("");
        let end = self.0.find([',', ']', '}']).unwrap_or(self.0.len());
        let word = &self.0[..end];
        self.0 = &self.0[end..];
        word.trim_end()
    }

    /// Returns the number of items until the current list ends.
    fn length(mut self) -> usize {
        let (mut items, mut depth) = (0, 1);
        while depth > 0 {
            if self.take("]").or_else(|| self.take("}")).is_some() {
                depth -= 1;
                continue;
            }
            items += usize::from(depth == 1);
            if self.take("[").or_else(|| self.take("{")).is_some() {
                depth += 1;
            } else if String::read(&mut self).is_none() {
                self.word();
            }
        }
        items
    }
}

#[diagnostic::on_unimplemented(message = "a parameter has the type `{Self}`, which JSON lacks")]
pub trait Argument: Sized {
    /// Number of the test's arguments that it takes. That of `self` is 0.
    const COUNT: usize = 1;
    fn read(from: &mut Reader) -> Option<Self>;
}

#[diagnostic::on_unimplemented(message = "the function returns `{Self}`, which JSON lacks")]
pub trait Returned {
    /// Returns `None` for a number that is not finite, or for nodes that form a cycle.
    fn write(&self, out: &mut String) -> Option<()>;
}

macro_rules! argument {
    ($([$($bounds:tt)*] $kind:ty => |$from:ident| $read:expr;)*) => {$(
        impl<$($bounds)*> Argument for $kind {
            #[inline]
            fn read($from: &mut Reader) -> Option<Self> { $read }
        }
    )*};
}

macro_rules! returned {
    ($([$($bounds:tt)*] $kind:ty => |$value:ident, $out:ident| $write:expr;)*) => {$(
        impl<$($bounds)*> Returned for $kind {
            #[inline]
            fn write(&self, $out: &mut String) -> Option<()> { let $value = self; $write }
        }
    )*};
}

macro_rules! words {
    ($($kind:ty)*) => {
        argument! { $([] $kind => |from| from.word().parse().ok();)* }
        returned! { $([] $kind => |value, out| {
            write!(out, "{value:?}").ok().filter(|()| !out.ends_with("NaN") && !out.ends_with("inf"))
        };)* }
    };
}
words!(bool f32 f64 i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize);

argument! {
    [] String => |from| read_text(from);
    [] char => |from| read_text(from)?.parse().ok();
    [] &str => |from| Some(&*read_text(from)?.leak());
    [T: Argument] &[T] => |from| Some(&*read_list(from)?.leak());
    [T: Argument] &mut [T] => |from| Some(read_list(from)?.leak());
    [T: Argument] Option<T> => |from| from.take("null").map_or_else(|| T::read(from).map(Some), |()| Some(None));
    [T: Argument] Vec<T> => |from| read_list(from);
    [T: Argument] VecDeque<T> => |from| Some(read_list(from)?.into());
    [T: Argument, const N: usize] [T; N] => |from| read_list::<T>(from)?.try_into().ok();
    [T: Argument + Eq + Hash] HashSet<T> => |from| read_list(from).map(Self::from_iter);
    [T: Argument + Ord] BTreeSet<T> => |from| read_list(from).map(Self::from_iter);
    [K: std::str::FromStr + Eq + Hash, V: Argument] HashMap<K, V> => |from| read_map(from).map(Self::from_iter);
    [K: std::str::FromStr + Ord, V: Argument] BTreeMap<K, V> => |from| read_map(from).map(Self::from_iter);
}

impl<T: Argument> Argument for &T {
    const COUNT: usize = T::COUNT;
    fn read(from: &mut Reader) -> Option<Self> {
        Some(Box::leak(Box::new(T::read(from)?)))
    }
}

impl<T: Argument> Argument for &mut T {
    const COUNT: usize = T::COUNT;
    fn read(from: &mut Reader) -> Option<Self> {
        Some(Box::leak(Box::new(T::read(from)?)))
    }
}

returned! {
    [] () => |value, out| out.write_str("null").ok();
    [] str => |value, out| write_text(value, out);
    [] String => |value, out| write_text(value, out);
    [] char => |value, out| write_text(&value.to_string(), out);
    [T: Returned + ?Sized] &T => |value, out| T::write(value, out);
    [T: Returned] Option<T> => |value, out| match value { Some(value) => value.write(out), None => ().write(out) };
    [T: Returned, E: std::fmt::Debug] Result<T, E> => |value, out| value.as_ref().unwrap_or_else(|error| fail(error)).write(out);
    [T: Returned] [T] => |value, out| write_list(value, out);
    [T: Returned, const N: usize] [T; N] => |value, out| write_list(value, out);
    [T: Returned] Vec<T> => |value, out| write_list(value, out);
    [T: Returned] VecDeque<T> => |value, out| write_list(value, out);
    [T: Returned] HashSet<T> => |value, out| write_list(value, out);
    [T: Returned] BTreeSet<T> => |value, out| write_list(value, out);
    [K: std::fmt::Display, V: Returned] HashMap<K, V> => |value, out| write_map(value, out);
    [K: std::fmt::Display, V: Returned] BTreeMap<K, V> => |value, out| write_map(value, out);
}

/// Lets a method take a new object as `self`, which is none of the test's arguments.
macro_rules! receiver {
    ($class:ty, $object:expr) => {
        impl quorun::Argument for $class {
            const COUNT: usize = 0;
            fn read(_: &mut quorun::Reader) -> Option<Self> {
                Some($object)
            }
        }
    };
}
pub(crate) use receiver;

/// Lets a function take and return the program's `ListNode`, as the list of its values.
macro_rules! convert_listnode {
    () => {
        impl quorun::Argument for Option<Box<ListNode>> {
            fn read(from: &mut quorun::Reader) -> Option<Self> {
                let values: Vec<_> = quorun::Argument::read(from)?;
                let link = |next, val| Some(Box::new(ListNode { val, next }));
                Some(values.into_iter().rev().fold(None, link))
            }
        }
        impl quorun::Returned for Option<Box<ListNode>> {
            fn write(&self, out: &mut String) -> Option<()> {
                let nodes = std::iter::successors(self.as_ref(), |node| node.next.as_ref());
                quorun::Returned::write(&nodes.map(|node| node.val).collect::<Vec<_>>(), out)
            }
        }
    };
}
pub(crate) use convert_listnode;

/// Does the same for `TreeNode`, as the list of its levels, in which null is a missing child.
macro_rules! convert_treenode {
    () => {
        impl quorun::Argument for Option<std::rc::Rc<std::cell::RefCell<TreeNode>>> {
            fn read(from: &mut quorun::Reader) -> Option<Self> {
                let values: Vec<Option<_>> = quorun::Argument::read(from)?;
                let node = |val| TreeNode {
                    val,
                    left: None,
                    right: None,
                };
                let shared = |val: Option<_>| Some(std::rc::Rc::new(node(val?).into()));
                let nodes: Vec<Self> = values.into_iter().map(shared).collect();
                let mut children = nodes.iter().skip(1).cloned();
                for node in nodes.iter().flatten() {
                    let mut node = std::cell::RefCell::borrow_mut(node);
                    node.left = children.next().flatten();
                    node.right = children.next().flatten();
                }
                Some(nodes.first().cloned().flatten())
            }
        }
        impl quorun::Returned for Option<std::rc::Rc<std::cell::RefCell<TreeNode>>> {
            fn write(&self, out: &mut String) -> Option<()> {
                let mut nodes = std::collections::VecDeque::from([self.clone()]);
                let mut values = Vec::new();
                while let Some(node) = nodes.pop_front() {
                    let node = node.as_deref().map(std::cell::RefCell::borrow);
                    values.push(node.as_ref().map(|node| node.val));
                    if let Some(node) = node {
                        (values.len() <= 2_000_000).then_some(())?;
                        nodes.extend([node.left.clone(), node.right.clone()]);
                    }
                }
                let length = values.iter().rposition(Option::is_some);
                quorun::Returned::write(&values[..length.map_or(0, |last| last + 1)], out)
            }
        }
    };
}
pub(crate) use convert_treenode;

fn read_text(from: &mut Reader) -> Option<String> {
    from.take("\"")?;
    let (mut units, mut rest) = (Vec::new(), from.0.chars());
    loop {
        match rest.next()? {
            '"' => break,
            '\\' => units.push(match rest.next()? {
                'u' => (0..4).try_fold(0, |unit, _| {
                    Some(unit * 16 + rest.next()?.to_digit(16)? as u16)
                })?,
                c => "btnvfr".find(c).map_or(c as u16, |n| 8 + n as u16),
            }),
            c => units.extend_from_slice(c.encode_utf16(&mut [0; 2])),
        }
    }
    from.0 = rest.as_str();
    Some(String::from_utf16_lossy(&units))
}

fn read_list<T: Argument>(from: &mut Reader) -> Option<Vec<T>> {
    from.take("[")?;
    let mut items = Vec::new();
    while from.take("]").is_none() {
        items.push(T::read(from)?);
    }
    Some(items)
}

fn read_map<K: std::str::FromStr, V: Argument>(from: &mut Reader) -> Option<Vec<(K, V)>> {
    from.take("{")?;
    let mut entries = Vec::new();
    while from.take("}").is_none() {
        entries.push((read_text(from)?.parse().ok()?, V::read(from)?));
    }
    Some(entries)
}

fn write_text(text: &str, out: &mut String) -> Option<()> {
    out.push('"');
    for c in text.chars() {
        match c {
            '\0'..='\x1f' | '"' | '\\' => write!(out, "\\u{:04x}", c as u32).ok()?,
            c => out.push(c),
        }
    }
    out.write_char('"').ok()
}

fn write_list(items: impl IntoIterator<Item = impl Returned>, out: &mut String) -> Option<()> {
    out.push('[');
    for (n, item) in items.into_iter().enumerate() {
        out.push_str(if n > 0 { "," } else { "" });
        item.write(out)?;
    }
    out.write_char(']').ok()
}

fn write_map(
    entries: impl IntoIterator<Item = (impl ToString, impl Returned)>,
    out: &mut String,
) -> Option<()> {
    out.push('{');
    for (n, (key, item)) in entries.into_iter().enumerate() {
        out.push_str(if n > 0 { "," } else { "" });
        write_text(&key.to_string(), out)?;
        out.push(':');
        item.write(out)?;
    }
    out.write_char('}').ok()
}

#[diagnostic::on_unimplemented(
    message = "the function has a parameter or a result of a type that JSON lacks"
)]
pub trait Function<Arguments> {
    /// Calls it, and returns the record of a success or a failure.
    fn record(&self, from: Reader) -> Result<String, String>;
}

/// Implements the traits for functions and tuples of each length.
macro_rules! lengths {
    (@function $($kind:ident)*) => {
        impl<Own: Fn($($kind),*) -> R, R: Returned, $($kind: Argument),*> Function<($($kind,)*)> for Own {
            fn record(&self, mut from: Reader) -> Result<String, String> {
                from.take("[");
                let (takes, given) = (0 $(+ $kind::COUNT)*, from.clone().length());
                if takes != given {
                    return Err(format!("?it takes {takes} arguments, and the test has {given}"));
                }
                let value = self($(argument::<$kind>(&mut from)?),*);
                let mut record = String::from("=");
                value.write(&mut record).ok_or("!a number that is not finite, or a cycle")?;
                Ok(record)
            }
        }
    };
    () => { lengths!(@function); };
    ($first:ident $($kind:ident)*) => {
        lengths!($($kind)*);
        lengths!(@function $first $($kind)*);
        argument! { [$first: Argument, $($kind: Argument),*] ($first, $($kind),*) => |from| {
            from.take("[")?;
            Some(($first::read(from)?, $($kind::read(from)?),*)).filter(|_| from.take("]").is_some())
        }; }
        returned! { [$first: Returned, $($kind: Returned),*] ($first, $($kind),*) => |value, out| {
            #[allow(non_snake_case)]
            let ($first, $($kind),*) = value;
            write_list([$first as &dyn Returned, $($kind),*], out)
        }; }
    };
}
lengths!(A B C D E F G H);

fn argument<T: Argument>(from: &mut Reader) -> Result<T, String> {
    T::read(from).ok_or_else(|| {
        format!(
            "?an argument does not fit the type {}",
            std::any::type_name::<T>()
        )
    })
}

/// Ends the program as a panic does, but names no line of the harness.
fn fail(error: &dyn std::fmt::Debug) -> ! {
    let message = format!("the function has failed: {error:?}");
    eprintln!("{message}");
    std::panic::resume_unwind(Box::new(message))
}

pub fn run<Arguments>(function: impl Function<Arguments>) {
    each_case(|arguments| {
        let record = function.record(Reader(&String::from_utf8_lossy(arguments)));
        record.unwrap_or_else(|record| record).leak().as_bytes()
    });
}

pub fn missing(name: &str) {
    let record: &str = format!("?the program has no function {name}").leak();
    each_case(|_| record.as_bytes());
}
