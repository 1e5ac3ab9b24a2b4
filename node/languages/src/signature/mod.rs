//! Function tests with a typed signature.
//!
//! A problem is written once, in the notation of practice sites, and runs in many languages. So the
//! node does all that need not happen in the program's process. It reads the notation, links the
//! nodes, finds cycles, checks types, and words the errors. A harness knows none of this: it builds
//! objects from tables, makes the calls, and lists the objects that it gets back.
//!
//! # What a harness reads
//!
//! Its stdin has the cases, separated by NUL. A case is valid JSON in UTF-8 without white space, and
//! has the types of the signature:
//!
//! ```text
//! function, round trip   [TABLE…, ARGUMENT…]
//! class                  [TABLE…, ARGUMENT of the constructor…, [[index of the method, ARGUMENT…]…]]
//! ```
//!
//! There is one table for each of [`Signature::node_kinds`], with one row `[val, LINK…]` for each
//! node. The links are those of [`NodeKind::links`]. Everywhere, a node is written as the index of
//! its row, and a missing node as -1. A `double` has a point or an exponent. A `char` is a string of
//! one ASCII character, and the keys of a map are strings. Strings escape only `"`, `\` and control
//! characters.
//!
//! # What a harness writes
//!
//! For each case it appends a record, as all harnesses do. After `=` follows a list with one
//! *snapshot* for the function, for the whole round trip, or for each call of a method:
//!
//! ```text
//! [returned value or null, the observed argument if there is one, TABLE…]
//! ```
//!
//! These tables have the nodes that can be reached from the values, each once and in any order, as
//! `[origin, val, LINK…]`. The origin is the node's row in the input, or -1 if the program has made
//! it. The node checks all types, so a harness writes a value of another type as it is. Where that is
//! impossible, the record is `!` and the reason: for something else in the place of a node, for NaN,
//! and for more than 2,000,000 items. `?` says what the program does not define.
//!
//! For example, a function that reverses the list `[7,8]` in place:
//!
//! ```text
//! reads    [[[7,1],[8,-1]],0]
//! writes   =[[0,[[1,8,1],[0,7,-1]]]]
//! ```

mod arguments;
pub(crate) mod conform;
pub(crate) mod declaration;
mod expected;
mod heap;
pub(crate) mod interpreted;
mod notation;
mod results;
#[cfg(test)]
mod tests;
mod types;

use std::collections::HashSet;

pub use self::types::{Link, NodeKind, Type};

/// What a program defines, and how it is called.
///
/// Invariants:
///
/// - A name has up to 64 ASCII letters, digits and underscores, and begins with a letter. It can be
///   a keyword of some language.
/// - Parameters, and methods, differ in more than case and underscores.
/// - At most one kind of its nodes has the class name `Node`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signature {
    /// Name of the class. It is `Solution` for a function that names none.
    pub class: String,
    /// The calls of a case.
    pub shape: Shape,
}

/// The ways to call a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// One call.
    Function(Method),
    /// A sequence of calls on one object.
    Class {
        /// Parameters of the constructor.
        constructor: Vec<Parameter>,
        /// The methods that a case can call.
        methods: Vec<Method>,
    },
    /// `decode(encode(argument))`, both on one object whose constructor has no parameters.
    RoundTrip {
        /// Takes the case's only argument.
        encode: Method,
        /// Takes the result of `encode`, which the harness has checked to be a string.
        decode: Method,
    },
}

/// A function or a method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Method {
    /// Name as the signature spells it, usually in camel case.
    pub name: String,
    /// One for each argument of a case, including those that are not passed.
    pub parameters: Vec<Parameter>,
    /// Type of the returned value, unless it is `void`.
    pub returns: Option<Type>,
    /// What is compared. It is always [`Answer::Returned`] outside [`Shape::Function`].
    pub answer: Answer,
}

/// What is compared with the expected value. Each number is the index of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The returned value.
    Returned,
    /// The argument after the call. It is a list, a map or a node.
    Argument(usize),
    /// As many items of the argument as the function returns.
    Prefix(usize),
    /// The returned nodes. They must be new, and the argument unchanged.
    CopyOf(usize),
    /// Which node of the argument is returned.
    NodeOf(usize),
}

/// A parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parameter {
    /// Name as the signature spells it.
    pub name: String,
    /// Type.
    pub ty: Type,
    /// False if the harness only reads the argument, as the position of a list's cycle.
    pub is_passed: bool,
    /// The earlier parameter of whose nodes the argument names one.
    pub node_of: Option<usize>,
    /// The earlier list whose last node is linked to the node at the argument's position.
    pub tail_of: Option<usize>,
}

impl Method {
    /// Returns the parameters that the program declares, each with its index among all.
    pub fn passed(&self) -> impl Iterator<Item = (usize, &Parameter)> {
        let parameters = self.parameters.iter().enumerate();
        parameters.filter(|(_, parameter)| parameter.is_passed)
    }

    /// Returns the index of the argument that the harness writes after the call.
    #[must_use]
    pub const fn observed(&self) -> Option<usize> {
        match self.answer {
            Answer::Argument(index) | Answer::Prefix(index) | Answer::CopyOf(index) => Some(index),
            Answer::Returned | Answer::NodeOf(_) => None,
        }
    }
}

impl Signature {
    /// Returns all methods, without the constructor.
    #[must_use]
    pub fn methods(&self) -> Vec<&Method> {
        match &self.shape {
            Shape::Function(function) => vec![function],
            Shape::Class { methods, .. } => methods.iter().collect(),
            Shape::RoundTrip { encode, decode } => vec![encode, decode],
        }
    }

    /// Returns the parameters of the constructor.
    #[must_use]
    pub fn constructor(&self) -> &[Parameter] {
        match &self.shape {
            Shape::Class { constructor, .. } => constructor,
            Shape::Function(_) | Shape::RoundTrip { .. } => &[],
        }
    }

    /// Returns all types of parameters and results, each once and behind the types within it.
    #[must_use]
    pub fn types(&self) -> Vec<&Type> {
        let mut types = Vec::new();
        let mut seen = HashSet::new();
        for ty in self.declared_types() {
            ty.collect(&mut types, &mut seen);
        }
        types
    }

    /// Returns the type of each parameter and result.
    fn declared_types(&self) -> Vec<&Type> {
        let mut types = Vec::from_iter(self.constructor().iter().map(|parameter| &parameter.ty));
        for method in self.methods() {
            let parameters = method.parameters.iter().map(|parameter| &parameter.ty);
            types.extend(parameters.chain(&method.returns));
        }
        types
    }

    /// Returns the kinds of its nodes, in the order of their tables.
    #[must_use]
    pub fn node_kinds(&self) -> Vec<NodeKind> {
        let types = Vec::from_iter(self.declared_types().into_iter().map(Type::innermost));
        let mut kinds = NodeKind::ALL.to_vec();
        kinds.retain(|kind| types.contains(&&Type::Node(*kind)));
        kinds
    }
}

/// What is wrong with a signature or a value, and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path} {message}")]
pub struct Mismatch {
    /// Path that begins with the name of the field, such as `arguments[0][2]`.
    pub path: String,
    /// The rest of a sentence that begins with the path.
    pub message: String,
}

impl Mismatch {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self {
            path: String::new(),
            message: message.into(),
        }
    }

    /// Adds a step at the beginning of the path.
    pub(crate) fn within(mut self, step: &str) -> Self {
        self.path.insert_str(0, step);
        self
    }

    pub(crate) fn at(self, index: usize) -> Self {
        self.within(&format!("[{index}]"))
    }
}
