//! Signatures in JavaScript.

use super::{JavaScript, install_calls};
use crate::harness::harness;
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::interpreted::{
    SIGNATURE_FLAG, Spelling, block_comment, in_place_advice, is_class, node_comments, prefixed,
    unreserved,
};
use crate::signature::{Link, Method, NodeKind, Signature, Type};
use crate::support::Typed;

const RESERVED: &str = "Infinity NaN arguments await break case catch class const constructor \
    continue debugger default delete do else enum eval export extends false finally for function \
    if implements import in instanceof interface let new null package private protected public \
    return static super switch this throw true try typeof undefined var void while with yield";

impl Typed for JavaScript {
    fn starter(&self, signature: &Signature) -> String {
        let mut functions = Vec::new();
        for (name, method) in Self::members(signature) {
            let mut lines = Vec::from_iter(in_place_advice(&method, identifier));
            for (_, parameter) in method.passed() {
                let name = identifier(&parameter.name);
                lines.push(format!("@param {{{}}} {name}", type_name(&parameter.ty)));
            }
            if name != Self::CONSTRUCTOR {
                let returns = method.returns.as_ref().map_or("void".to_owned(), type_name);
                lines.push(format!("@return {{{returns}}}"));
            }

            let comment = block_comment(&lines.join("\n"));
            let head = Self::declaration(signature, &name, &method);
            functions.push(format!("{comment}{head} {{\n\n}};\n"));
        }
        node_comments(signature, Self::node_definition, block_comment) + &functions.join("\n")
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        install_harness(plan);
        Self::describe(plan, signature);
        Ok(())
    }
}

impl Spelling for JavaScript {
    const CONSTRUCTOR: &str = "constructor";

    fn class(signature: &Signature) -> String {
        identifier(&signature.class)
    }

    fn method(signature: &Signature, method: &Method) -> String {
        if is_class(signature) {
            unreserved(&method.name, Self::CONSTRUCTOR)
        } else {
            identifier(&method.name)
        }
    }

    fn declaration(signature: &Signature, name: &str, method: &Method) -> String {
        let class = Self::class(signature);
        let target = if name == Self::CONSTRUCTOR {
            format!("var {class}")
        } else if is_class(signature) {
            format!("{class}.prototype.{name}")
        } else {
            format!("var {name}")
        };
        let parameters = method
            .passed()
            .map(|(_, parameter)| identifier(&parameter.name));
        format!(
            "{target} = function({})",
            Vec::from_iter(parameters).join(", ")
        )
    }

    fn node_definition(kind: NodeKind) -> String {
        let mut parameters = vec!["val = 0".to_owned()];
        let mut body = vec!["this.val = val;".to_owned()];
        for Link { name, is_list } in kind.links() {
            let default = if *is_list { "[]" } else { "null" };
            parameters.push(format!("{name} = {default}"));
            body.push(format!("this.{name} = {name};"));
        }
        let body = prefixed("    ", &body.join("\n"));
        format!(
            "function {}({}) {{\n{body}}}\n",
            node_class(kind),
            parameters.join(", ")
        )
    }
}

/// Lets a plan start the harness for signatures.
pub(crate) fn install_harness(plan: &mut Plan) {
    install_calls(plan, harness!("typed/call.cjs"));
    plan.spec.args.insert(0, SIGNATURE_FLAG.to_owned());
}

/// Returns the spelling of a variable's name.
pub(crate) fn identifier(name: &str) -> String {
    unreserved(name, RESERVED)
}

/// Returns the name of a class of nodes on LeetCode. Its older name `Node` works too.
pub(crate) fn node_class(kind: NodeKind) -> &'static str {
    match kind.class() {
        "Node" => "_Node",
        class => class,
    }
}

fn type_name(ty: &Type) -> String {
    match ty {
        Type::Int | Type::Long | Type::Double => "number".to_owned(),
        Type::Bool => "boolean".to_owned(),
        Type::Char => "character".to_owned(),
        Type::String => "string".to_owned(),
        Type::Array(item) | Type::List(item) => format!("{}[]", type_name(item)),
        Type::Map(key, value) => format!("Object<{}, {}>", type_name(key), type_name(value)),
        Type::Optional(value) => format!("({}|null)", type_name(value)),
        Type::Node(kind) => node_class(*kind).to_owned(),
    }
}
