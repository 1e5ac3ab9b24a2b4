//! Signatures in languages whose harness needs no generated calls.
//!
//! Such a harness reads the file `__quorun__/signature.json`:
//!
//! | field | content |
//! | --- | --- |
//! | `shape` | `function`, `class` or `round_trip` |
//! | `class` | name of the class |
//! | `constructor`, `methods` | one METHOD, and a list of them |
//! | `tables` | for each table the `class` and `links` of its nodes, and whether it `has_list` |
//! | `definitions` | source of each class of nodes that a program may assume, by its name |
//!
//! A METHOD has the `names` to look for, its `declaration` for messages, the TYPE of its
//! `parameters` and of what it `returns`, `is_void`, and the indices `passed` and `observed`.
//!
//! A TYPE is null for a simple value, `{table}` for a node, and `{item, key, is_plain}` for a list
//! or a map. A map's `key` is `int` or `string`. A plain value has neither nodes nor maps.

use serde_json::{Map, Value, json};

use super::{Answer, Method, NodeKind, Shape, Signature, Type};
use crate::plan::{Plan, file};
use crate::tokens::name_parts;

/// First argument of a harness that also serves tests without a signature.
pub(crate) const SIGNATURE_FLAG: &str = "--signature";

/// How an interpreted language spells a signature.
pub(crate) trait Spelling {
    /// Name of a constructor.
    const CONSTRUCTOR: &str;

    /// Returns the name of the class.
    fn class(signature: &Signature) -> String;

    /// Returns the name of a method.
    fn method(signature: &Signature, method: &Method) -> String;

    /// Returns the head of a method or a constructor with this name, in one line.
    fn declaration(signature: &Signature, name: &str, method: &Method) -> String;

    /// Returns the source of a class of nodes.
    fn node_definition(kind: NodeKind) -> String;

    /// Returns all that a program defines, with the names. A class begins with its constructor.
    fn members(signature: &Signature) -> Vec<(String, Method)> {
        let mut members = Vec::new();
        if is_class(signature) {
            members.push((Self::CONSTRUCTOR.to_owned(), constructor(signature)));
        }
        for method in signature.methods() {
            members.push((Self::method(signature, method), method.clone()));
        }
        members
    }

    /// Adds the file that describes the signature to the harness.
    fn describe(plan: &mut Plan, signature: &Signature) {
        let kinds = signature.node_kinds();
        let describe_method = |name: &str, method: &Method| {
            let parameters = method.parameters.iter();
            let types = parameters.map(|parameter| describe_type(&parameter.ty, &kinds));
            json!({
                "names": [name, method.name, name_parts(&method.name).join("_")],
                "declaration": Self::declaration(signature, name, method),
                "parameters": Vec::from_iter(types),
                "returns": method.returns.as_ref().map(|ty| describe_type(ty, &kinds)),
                "is_void": method.returns.is_none(),
                "passed": Vec::from_iter(method.passed().map(|(index, _)| index)),
                "observed": method.observed(),
            })
        };

        let methods = signature.methods().into_iter();
        let methods =
            methods.map(|method| describe_method(&Self::method(signature, method), method));
        let mut definitions = Map::new();
        for kind in assumed_nodes(&kinds) {
            definitions.insert(kind.class().to_owned(), Self::node_definition(kind).into());
        }

        let description = json!({
            "shape": match signature.shape {
                Shape::Function(_) => "function",
                Shape::Class { .. } => "class",
                Shape::RoundTrip { .. } => "round_trip",
            },
            "class": Self::class(signature),
            "constructor": describe_method(Self::CONSTRUCTOR, &constructor(signature)),
            "methods": Vec::from_iter(methods),
            "tables": Vec::from_iter(kinds.iter().copied().map(describe_table)),
            "definitions": definitions,
        });
        let description = file("__quorun__/signature.json", description.to_string());
        plan.spec.files.push(description);
    }
}

fn constructor(signature: &Signature) -> Method {
    Method {
        name: signature.class.clone(),
        parameters: signature.constructor().to_vec(),
        returns: None,
        answer: Answer::Returned,
    }
}

fn describe_table(kind: NodeKind) -> Value {
    json!({
        "class": kind.class(),
        "links": Vec::from_iter(kind.links().iter().map(|link| link.name)),
        "has_list": kind.links().iter().any(|link| link.is_list),
    })
}

fn describe_type(ty: &Type, kinds: &[NodeKind]) -> Value {
    match ty {
        Type::Node(kind) => json!({ "table": kinds.iter().position(|other| other == kind) }),
        Type::Array(item) | Type::List(item) => {
            let item = describe_type(item, kinds);
            let is_plain = item.is_null() || item["is_plain"] == true;
            json!({ "item": item, "key": null, "is_plain": is_plain })
        }
        Type::Map(key, item) => {
            let key = match **key {
                Type::Int | Type::Long => "int",
                _ => "string",
            };
            json!({ "item": describe_type(item, kinds), "key": key, "is_plain": false })
        }
        Type::Optional(value) => describe_type(value, kinds),
        _ => Value::Null,
    }
}

/// Returns whether a case is a sequence of calls on one object.
pub(crate) const fn is_class(signature: &Signature) -> bool {
    matches!(signature.shape, Shape::Class { .. })
}

/// Returns these kinds of nodes, and those that every program may use.
pub(crate) fn assumed_nodes(kinds: &[NodeKind]) -> Vec<NodeKind> {
    let mut assumed = NodeKind::ALL.to_vec();
    assumed.retain(|kind| kinds.contains(kind) || matches!(kind, NodeKind::List | NodeKind::Tree));
    assumed
}

/// Appends an underscore to a name that is one of the reserved words.
pub(crate) fn unreserved(name: &str, reserved: &str) -> String {
    if reserved.split(' ').any(|word| word == name) {
        format!("{name}_")
    } else {
        name.to_owned()
    }
}

/// Returns the advice to change an argument in place, if the method must.
pub(crate) fn in_place_advice(method: &Method, spell: fn(&str) -> String) -> Option<String> {
    let (Answer::Argument(index) | Answer::Prefix(index)) = method.answer else {
        return None;
    };
    let name = spell(&method.parameters.get(index)?.name);
    Some(format!("Modify {name} in place."))
}

/// Returns the text with a prefix on each line.
pub(crate) fn prefixed(prefix: &str, text: &str) -> String {
    let mut result = String::new();
    for line in text.lines() {
        result.extend([format!("{prefix}{line}").trim_end(), "\n"]);
    }
    result
}

/// Returns the text as a comment in the style of Python and Ruby.
pub(crate) fn line_comment(text: &str) -> String {
    prefixed("# ", text)
}

/// Returns the text as a comment in the style of JavaScript and PHP, unless it is empty.
pub(crate) fn block_comment(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    format!("/**\n{} */\n", prefixed(" * ", text))
}

/// Returns the comments that show the classes of nodes at the top of a starter.
pub(crate) fn node_comments(
    signature: &Signature,
    definition: fn(NodeKind) -> String,
    comment: fn(&str) -> String,
) -> String {
    let kinds = signature.node_kinds().into_iter();
    let texts = kinds.map(|kind| format!("This class is already defined:\n{}", definition(kind)));
    texts.map(|text| comment(&text) + "\n").collect()
}
