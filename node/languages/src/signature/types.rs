//! The types of a signature, and their names.

use std::collections::HashSet;
use std::fmt;

/// Maximum number of lists, maps and options within each other.
const MAX_DEPTH: usize = 8;

/// Type of a parameter or a result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Type {
    /// Signed integer of 32 bits.
    Int,
    /// Signed integer of 64 bits.
    Long,
    /// Floating-point number of 64 bits.
    Double,
    /// Boolean.
    Bool,
    /// ASCII character.
    Char,
    /// Unicode text.
    String,
    /// `T[]`.
    Array(Box<Self>),
    /// `list<T>`. It differs from an array only in languages that have both, such as Java.
    List(Box<Self>),
    /// `map<K,V>`. The key is an `int`, a `long`, a `char` or a `string`.
    Map(Box<Self>, Box<Self>),
    /// `T?`, which can be null. `T` is neither a node nor optional itself.
    Optional(Box<Self>),
    /// A node, or none.
    Node(NodeKind),
}

/// A class of nodes. Each has the field `val`, which is an `int`, and links to its like.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NodeKind {
    /// Singly linked list.
    List,
    /// Binary tree.
    Tree,
    /// Linked list whose nodes also point to any of its nodes.
    Random,
    /// Tree with any number of children.
    Nary,
    /// Graph.
    Graph,
    /// Binary tree whose nodes also point to their right neighbour.
    NextTree,
}

/// A field that refers to other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// Name of the field.
    pub name: &'static str,
    /// True if it has a list of nodes. A harness writes a missing list as an empty one.
    pub is_list: bool,
}

impl NodeKind {
    pub(super) const ALL: [Self; 6] = [
        Self::List,
        Self::Tree,
        Self::Random,
        Self::Nary,
        Self::Graph,
        Self::NextTree,
    ];

    /// Returns its name in a signature.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::List => "ListNode",
            Self::Tree => "TreeNode",
            Self::Random => "RandomNode",
            Self::Nary => "NaryNode",
            Self::Graph => "GraphNode",
            Self::NextTree => "NextTreeNode",
        }
    }

    /// Returns its name in a program.
    #[must_use]
    pub const fn class(self) -> &'static str {
        match self {
            Self::List | Self::Tree => self.name(),
            Self::Random | Self::Nary | Self::Graph | Self::NextTree => "Node",
        }
    }

    pub(super) const fn has_list(self) -> bool {
        self.links()[0].is_list
    }

    /// Returns how a case says that none of an argument's nodes is returned. It names those of a
    /// list by their positions, since their values repeat.
    pub(super) const fn no_reference(self) -> &'static str {
        match self {
            Self::List => "-1",
            _ => "null",
        }
    }

    /// Returns its fields behind `val`. A list of nodes is the only link of its class.
    #[must_use]
    pub const fn links(self) -> &'static [Link] {
        const fn link(name: &'static str, is_list: bool) -> Link {
            Link { name, is_list }
        }
        const NEXT: Link = link("next", false);
        const LEFT: Link = link("left", false);
        const RIGHT: Link = link("right", false);

        match self {
            Self::List => &[NEXT],
            Self::Tree => &[LEFT, RIGHT],
            Self::Random => const { &[NEXT, link("random", false)] },
            Self::Nary => const { &[link("children", true)] },
            Self::Graph => const { &[link("neighbors", true)] },
            Self::NextTree => &[LEFT, RIGHT, NEXT],
        }
    }
}

impl Type {
    /// Reads the name of a type. The error continues a sentence that begins with its field.
    pub(super) fn parse(name: &str) -> Result<Self, String> {
        Self::parse_nested(name, 0)
    }

    fn parse_nested(name: &str, depth: usize) -> Result<Self, String> {
        if depth > MAX_DEPTH {
            return Err(format!("is nested more than {MAX_DEPTH} deep"));
        }
        let name = name.trim().to_ascii_lowercase();
        let inner = |name| Self::parse_nested(name, depth + 1).map(Box::new);
        let within = |start| name.strip_prefix(start)?.strip_suffix('>');

        if let Some(item) = name.strip_suffix("[]") {
            return inner(item).map(Self::Array);
        }
        if let Some(value) = name.strip_suffix('?') {
            return Ok(match *inner(value)? {
                nullable @ (Self::Node(_) | Self::Optional(_)) => nullable,
                value => Self::Optional(Box::new(value)),
            });
        }
        if let Some(item) = within("list<") {
            return inner(item).map(Self::List);
        }
        if let Some((key, value)) = within("map<").and_then(|both| both.split_once(',')) {
            let key = inner(key)?;
            if !matches!(*key, Self::Int | Self::Long | Self::Char | Self::String) {
                return Err("should have keys of the type int, long, char or string".to_owned());
            }
            return Ok(Self::Map(key, inner(value)?));
        }
        Self::simple(&name).ok_or_else(|| {
            let nodes = NodeKind::ALL.map(NodeKind::name).join(", ");
            format!(
                "should be int, long, double, bool, char, string, {nodes}, T[], list<T>, map<K,V> or T?"
            )
        })
    }

    fn simple(name: &str) -> Option<Self> {
        Some(match name {
            "int" | "integer" => Self::Int,
            "long" => Self::Long,
            "double" | "float" => Self::Double,
            "bool" | "boolean" => Self::Bool,
            "char" | "character" => Self::Char,
            "string" => Self::String,
            _ => {
                let mut kinds = NodeKind::ALL.into_iter();
                Self::Node(kinds.find(|kind| kind.name().eq_ignore_ascii_case(name))?)
            }
        })
    }

    /// Returns whether a value of this type can contain nodes.
    #[must_use]
    pub fn has_nodes(&self) -> bool {
        matches!(self.innermost(), Self::Node(_))
    }

    /// Returns the type of the values within all its lists, maps and options.
    pub(super) fn innermost(&self) -> &Self {
        match self {
            Self::Array(inner)
            | Self::List(inner)
            | Self::Map(_, inner)
            | Self::Optional(inner) => inner.innermost(),
            _ => self,
        }
    }

    /// Adds the types within this one and then itself, unless they have been seen.
    pub(super) fn collect<'a>(&'a self, types: &mut Vec<&'a Self>, seen: &mut HashSet<&'a Self>) {
        if !seen.insert(self) {
            return;
        }
        match self {
            Self::Array(inner) | Self::List(inner) | Self::Optional(inner) => {
                inner.collect(types, seen);
            }
            Self::Map(key, value) => {
                key.collect(types, seen);
                value.collect(types, seen);
            }
            _ => {}
        }
        types.push(self);
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Int => f.write_str("int"),
            Self::Long => f.write_str("long"),
            Self::Double => f.write_str("double"),
            Self::Bool => f.write_str("bool"),
            Self::Char => f.write_str("char"),
            Self::String => f.write_str("string"),
            Self::Array(item) => write!(f, "{item}[]"),
            Self::List(item) => write!(f, "list<{item}>"),
            Self::Map(key, value) => write!(f, "map<{key},{value}>"),
            Self::Optional(value) => write!(f, "{value}?"),
            Self::Node(kind) => f.write_str(kind.name()),
        }
    }
}
