//! Signatures in Ruby.

use super::{Ruby, install_calls};
use crate::harness::harness;
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::interpreted::{
    SIGNATURE_FLAG, Spelling, in_place_advice, is_class, line_comment, node_comments, prefixed,
    unreserved,
};
use crate::signature::{Link, Method, NodeKind, Signature, Type};
use crate::support::Typed;
use crate::tokens::name_parts;

const KEYWORDS: &str = "alias and begin break case class def do else elsif end ensure false for \
    if in module next nil not or redo rescue retry return self super then true undef unless until \
    when while yield";

/// Constants that a program cannot open as a class of its own.
const RESERVED_CLASSES: &str = "Array BEGIN Class Comparable Data END Enumerable File Float GC \
    Gem Hash IO Integer JSON Kernel Marshal Math Method Module Object Proc Process Range Rational \
    Complex Signal String Struct Symbol Thread Warning";

impl Typed for Ruby {
    fn starter(&self, signature: &Signature) -> String {
        let mut methods = Vec::new();
        for (name, method) in Self::members(signature) {
            let mut lines = Vec::from_iter(in_place_advice(&method, variable));
            for (_, parameter) in method.passed() {
                let name = variable(&parameter.name);
                lines.push(format!("@param {{{}}} {name}", type_name(&parameter.ty)));
            }
            if name != Self::CONSTRUCTOR {
                let returns = method.returns.as_ref().map_or("Void".to_owned(), type_name);
                lines.push(format!("@return {{{returns}}}"));
            }

            let comment = line_comment(&lines.join("\n"));
            let head = Self::declaration(signature, &name, &method);
            methods.push(format!("{comment}{head}\n\nend\n"));
        }

        let mut code = methods.join("\n");
        if is_class(signature) {
            code = format!(
                "class {}\n{}end\n",
                Self::class(signature),
                prefixed("  ", &code)
            );
        }
        node_comments(signature, Self::node_definition, line_comment) + &code
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        install_calls(plan, harness!("typed/call.rb"));
        plan.spec.args.insert(0, SIGNATURE_FLAG.to_owned());
        Self::describe(plan, signature);
        Ok(())
    }
}

impl Spelling for Ruby {
    const CONSTRUCTOR: &str = "initialize";

    fn class(signature: &Signature) -> String {
        let mut class = signature.class.clone();
        if let Some(first) = class.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        unreserved(&class, RESERVED_CLASSES)
    }

    fn method(_signature: &Signature, method: &Method) -> String {
        unreserved(&name_parts(&method.name).join("_"), Self::CONSTRUCTOR)
    }

    fn declaration(_signature: &Signature, name: &str, method: &Method) -> String {
        let parameters = method
            .passed()
            .map(|(_, parameter)| variable(&parameter.name));
        format!("def {name}({})", Vec::from_iter(parameters).join(", "))
    }

    fn node_definition(kind: NodeKind) -> String {
        let mut fields = vec![":val".to_owned()];
        let mut parameters = vec!["val = 0".to_owned()];
        let mut body = vec!["@val = val".to_owned()];
        for Link { name, is_list } in kind.links() {
            let parameter = variable(name);
            let fallback = if *is_list { " || []" } else { "" };
            fields.push(format!(":{name}"));
            parameters.push(format!("{parameter} = nil"));
            body.push(format!("@{name} = {parameter}{fallback}"));
        }
        format!(
            "class {}\n  attr_accessor {}\n  def initialize({})\n{}  end\nend\n",
            kind.class(),
            fields.join(", "),
            parameters.join(", "),
            prefixed("    ", &body.join("\n"))
        )
    }
}

fn variable(name: &str) -> String {
    unreserved(&name_parts(name).join("_"), KEYWORDS)
}

fn type_name(ty: &Type) -> String {
    match ty {
        Type::Int | Type::Long => "Integer".to_owned(),
        Type::Double => "Float".to_owned(),
        Type::Bool => "Boolean".to_owned(),
        Type::Char => "Character".to_owned(),
        Type::String => "String".to_owned(),
        Type::Array(item) | Type::List(item) => format!("{}[]", type_name(item)),
        Type::Map(key, value) => format!("Hash<{}, {}>", type_name(key), type_name(value)),
        Type::Optional(value) => format!("{}?", type_name(value)),
        Type::Node(kind) => kind.class().to_owned(),
    }
}
