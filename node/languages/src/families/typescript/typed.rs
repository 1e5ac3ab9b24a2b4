//! Signatures in TypeScript.

use super::{TypeScript, globals};
use crate::families::javascript::JavaScript;
use crate::families::javascript::typed::{identifier, install_harness, node_class};
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::interpreted::{
    Spelling, block_comment, in_place_advice, is_class, node_comments, prefixed, unreserved,
};
use crate::signature::{Method, NodeKind, Signature, Type};
use crate::support::Typed;

const RESERVED_TYPES: &str = "any bigint boolean never number object string symbol unknown";

impl Typed for TypeScript {
    fn starter(&self, signature: &Signature) -> String {
        let mut functions = Vec::new();
        for (name, method) in Self::members(signature) {
            let advice = block_comment(&in_place_advice(&method, identifier).unwrap_or_default());
            let head = Self::declaration(signature, &name, &method);
            let body = match method.returns {
                Some(_) => "    throw new Error(\"Not implemented\");",
                None => "",
            };
            functions.push(format!("{advice}{head} {{\n{body}\n}}\n"));
        }

        let mut code = functions.join("\n");
        if is_class(signature) {
            code = format!(
                "class {} {{\n{}}}\n",
                Self::class(signature),
                prefixed("    ", &code)
            );
        }
        node_comments(signature, globals::node_declaration, block_comment) + &code
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        globals::declare(plan, &signature.node_kinds())?;
        install_harness(plan);
        Self::describe(plan, signature);
        Ok(())
    }
}

impl Spelling for TypeScript {
    const CONSTRUCTOR: &str = JavaScript::CONSTRUCTOR;

    fn class(signature: &Signature) -> String {
        unreserved(&JavaScript::class(signature), RESERVED_TYPES)
    }

    fn method(signature: &Signature, method: &Method) -> String {
        JavaScript::method(signature, method)
    }

    fn declaration(signature: &Signature, name: &str, method: &Method) -> String {
        let parameters = method.passed().map(|(_, parameter)| {
            format!(
                "{}: {}",
                identifier(&parameter.name),
                type_name(&parameter.ty)
            )
        });
        let head = format!("{name}({})", Vec::from_iter(parameters).join(", "));
        let returns = method.returns.as_ref().map_or("void".to_owned(), type_name);

        if name == Self::CONSTRUCTOR {
            head
        } else if is_class(signature) {
            format!("{head}: {returns}")
        } else {
            format!("function {head}: {returns}")
        }
    }

    fn node_definition(kind: NodeKind) -> String {
        JavaScript::node_definition(kind)
    }
}

fn type_name(ty: &Type) -> String {
    match ty {
        Type::Int | Type::Long | Type::Double => "number".to_owned(),
        Type::Bool => "boolean".to_owned(),
        Type::Char | Type::String => "string".to_owned(),
        Type::Array(item) | Type::List(item) => match **item {
            Type::Node(_) | Type::Optional(_) => format!("Array<{}>", type_name(item)),
            _ => format!("{}[]", type_name(item)),
        },
        Type::Map(key, value) => format!("Record<{}, {}>", type_name(key), type_name(value)),
        Type::Optional(value) => format!("{} | null", type_name(value)),
        Type::Node(kind) => format!("{} | null", node_class(*kind)),
    }
}
