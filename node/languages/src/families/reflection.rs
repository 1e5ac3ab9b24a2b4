//! Shared code of the families whose harness finds the program's methods by reflection.
//!
//! Such a harness is the same for all signatures, so no error of the compiler can be about it. Its
//! first argument describes the signature in JSON. There, a type is one of:
//!
//! ```text
//! ["int"]   ["list", ITEM]   ["optional", VALUE]   ["map", VALUE, KEY]   ["node", index of its table]
//! ```

use serde_json::{Value, json};

use crate::plan::Plan;
use crate::signature::{Method, NodeKind, Parameter, Shape, Signature, Type};
use crate::tokens::tokens;

/// How a language writes a signature.
pub(super) trait Declarations {
    /// The statement in a method of a starter.
    const UNSOLVED: &str;

    fn type_name(ty: &Type) -> String;

    /// Returns a method without its body.
    fn method(method: &Method) -> String;

    /// Returns the constructor without its body.
    fn constructor(signature: &Signature) -> String;

    /// Returns the lines of a starter's class before its first method.
    fn class_head(signature: &Signature) -> String;

    /// Returns the class of a node, as a starter shows it.
    fn node(kind: NodeKind) -> String;
}

pub(super) fn starter<D: Declarations>(signature: &Signature) -> String {
    let mut code = String::new();
    for kind in signature.node_kinds() {
        code.extend(["/**\n * Definition of ", kind.class(), ":\n"]);
        for line in D::node(kind).lines() {
            code.extend([" * ", line, "\n"]);
        }
        code += " */\n";
    }

    let methods = Vec::from_iter(signature.methods().into_iter().map(|method| {
        format!(
            "    {} {{\n        {}\n    }}\n",
            D::method(method),
            D::UNSOLVED
        )
    }));
    code + &D::class_head(signature) + &methods.join("\n") + "}\n"
}

/// Refuses a class whose name would hide one that its starter needs.
pub(super) fn check_class<D: Declarations>(signature: &Signature) -> Result<(), String> {
    let class = signature.class.as_str();
    let mut needed = Vec::from_iter(signature.types().into_iter().map(D::type_name));
    needed.push(D::UNSOLVED.to_owned());
    if needed.iter().any(|code| tokens(code).contains(&class)) {
        return Err(format!(
            "the class cannot have the name {class}, which its methods need"
        ));
    }
    Ok(())
}

/// Returns the parameters that a program declares, with commas between them.
pub(super) fn parameter_list(
    parameters: &[Parameter],
    declare: fn(&Parameter) -> String,
) -> String {
    let passed = parameters.iter().filter(|parameter| parameter.is_passed);
    Vec::from_iter(passed.map(declare)).join(", ")
}

/// Returns the nodes that a program can use: lists, trees, and those of its signature.
pub(super) fn available_nodes(kinds: &[NodeKind]) -> Vec<NodeKind> {
    const ALWAYS: [NodeKind; 2] = [NodeKind::List, NodeKind::Tree];
    let others = kinds.iter().filter(|kind| !ALWAYS.contains(kind));
    ALWAYS.iter().chain(others).copied().collect()
}

/// Returns the classes that can have the methods. Sites differ in their name for a round trip.
pub(super) fn class_names(signature: &Signature) -> Vec<&str> {
    match signature.shape {
        Shape::RoundTrip { .. } => vec![&signature.class, "Codec", "Solution"],
        Shape::Function(_) | Shape::Class { .. } => vec![&signature.class],
    }
}

/// Adds the first argument of the harness, which takes the first of `classes` that has all methods.
pub(super) fn describe<D: Declarations>(
    plan: &mut Plan,
    signature: &Signature,
    classes: &[String],
) {
    let kinds = signature.node_kinds();
    let tables = kinds.iter().map(|kind| {
        json!({
            "links": Vec::from_iter(kind.links().iter().map(|link| link.name)),
            "has_list": kind.links().iter().any(|link| link.is_list),
        })
    });
    let methods = signature.methods().into_iter().map(|method| {
        let observed = method.observed().map(|index| &method.parameters[index].ty);
        json!({
            "name": method.name,
            "declaration": D::method(method),
            "arguments": describe_arguments(&method.parameters, &kinds),
            "returns": method.returns.as_ref().map(|ty| describe_type(ty, &kinds)),
            "observed_index": method.observed(),
            "observed": observed.map(|ty| describe_type(ty, &kinds)),
        })
    });
    let shape = match signature.shape {
        Shape::Function(_) => "function",
        Shape::Class { .. } => "class",
        Shape::RoundTrip { .. } => "round_trip",
    };

    let description = json!({
        "shape": shape,
        "classes": classes,
        "tables": Vec::from_iter(tables),
        "constructor": {
            "name": signature.class,
            "declaration": D::constructor(signature),
            "arguments": describe_arguments(signature.constructor(), &kinds),
        },
        "methods": Vec::from_iter(methods),
    });
    plan.spec.args.insert(0, description.to_string());
}

fn describe_arguments(parameters: &[Parameter], kinds: &[NodeKind]) -> Value {
    let types = parameters.iter().map(|parameter| {
        if parameter.is_passed {
            describe_type(&parameter.ty, kinds)
        } else {
            Value::Null
        }
    });
    types.collect()
}

fn describe_type(ty: &Type, kinds: &[NodeKind]) -> Value {
    let inner = |ty| describe_type(ty, kinds);
    match ty {
        Type::Array(item) | Type::List(item) => json!(["list", inner(item)]),
        Type::Optional(value) => json!(["optional", inner(value)]),
        Type::Map(key, value) => json!(["map", inner(value), inner(key)]),
        Type::Node(kind) => json!(["node", kinds.iter().position(|other| other == kind)]),
        simple => json!([simple.to_string()]),
    }
}
