//! Signatures in Python.

use super::{PROGRAM, Python, TYPED_CALLS};
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::interpreted::{
    Spelling, in_place_advice, line_comment, node_comments, prefixed, unreserved,
};
use crate::signature::{Link, Method, NodeKind, Signature, Type};
use crate::support::Typed;

const RESERVED: &str = "False None True and as assert async await break class continue def del \
    elif else except finally for from global if import in is lambda nonlocal not or pass raise \
    return self try while with yield";

impl Typed for Python {
    fn starter(&self, signature: &Signature) -> String {
        let mut methods = Vec::new();
        for (name, method) in Self::members(signature) {
            let head = Self::declaration(signature, &name, &method);
            let advice = in_place_advice(&method, identifier).unwrap_or_default();
            methods.push(format!(
                "{head}:\n{}    pass\n",
                prefixed("    # ", &advice)
            ));
        }

        let nodes = node_comments(signature, Self::node_definition, line_comment);
        let body = prefixed("    ", &methods.join("\n"));
        format!("{nodes}class {}:\n{body}", Self::class(signature))
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        TYPED_CALLS.replace_entrypoint(&mut plan.spec);
        plan.spec.files.push(PROGRAM.file());
        Self::describe(plan, signature);
        Ok(())
    }
}

impl Spelling for Python {
    const CONSTRUCTOR: &str = "__init__";

    fn class(signature: &Signature) -> String {
        identifier(&signature.class)
    }

    fn method(_signature: &Signature, method: &Method) -> String {
        identifier(&method.name)
    }

    fn declaration(_signature: &Signature, name: &str, method: &Method) -> String {
        let mut parameters = vec!["self".to_owned()];
        for (_, parameter) in method.passed() {
            let name = identifier(&parameter.name);
            parameters.push(format!("{name}: {}", type_name(&parameter.ty)));
        }
        let returns = method.returns.as_ref().map_or("None".to_owned(), type_name);
        format!("def {name}({}) -> {returns}", parameters.join(", "))
    }

    fn node_definition(kind: NodeKind) -> String {
        // Solutions pass it by the name that it has on LeetCode.
        let val = if kind == NodeKind::Random { "x" } else { "val" };
        let mut parameters = vec![format!("{val}=0")];
        let mut body = vec![format!("self.val = {val}")];
        for Link { name, is_list } in kind.links() {
            parameters.push(format!("{name}=None"));
            body.push(if *is_list {
                format!("self.{name} = [] if {name} is None else {name}")
            } else {
                format!("self.{name} = {name}")
            });
        }
        format!(
            "class {}:\n    def __init__(self, {}):\n{}",
            kind.class(),
            parameters.join(", "),
            prefixed("        ", &body.join("\n"))
        )
    }
}

fn identifier(name: &str) -> String {
    unreserved(name, RESERVED)
}

fn type_name(ty: &Type) -> String {
    match ty {
        Type::Int | Type::Long => "int".to_owned(),
        Type::Double => "float".to_owned(),
        Type::Bool => "bool".to_owned(),
        Type::Char | Type::String => "str".to_owned(),
        Type::Array(item) | Type::List(item) => format!("List[{}]", type_name(item)),
        Type::Map(key, value) => format!("Dict[{}, {}]", type_name(key), type_name(value)),
        Type::Optional(value) => format!("Optional[{}]", type_name(value)),
        Type::Node(kind) => format!("Optional[{}]", kind.class()),
    }
}
