//! Signatures in PHP.

use super::Php;
use crate::harness::harness;
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::interpreted::{
    Spelling, block_comment, in_place_advice, node_comments, prefixed, unreserved,
};
use crate::signature::{Link, Method, NodeKind, Signature, Type};
use crate::support::Typed;

/// Keywords and usual built-in classes, in lower case.
const RESERVED_CLASSES: &str = "abstract and array arrayiterator as attribute bool break callable \
    case catch class clone closure const continue countable datetime declare default die directory \
    do echo else elseif empty enddeclare endfor endforeach endif endswitch endwhile error eval \
    exception exit extends false fiber filteriterator final finally float fn for foreach function \
    generator global goto if implements include instanceof insteadof int interface isset iterable \
    iterator list match mixed namespace never new null object or parent print private protected \
    public readonly require return self static string switch throw trait true try unset use var \
    void while xor yield";

impl Typed for Php {
    fn starter(&self, signature: &Signature) -> String {
        let mut methods = Vec::new();
        for (name, method) in Self::members(signature) {
            let mut lines = Vec::from_iter(in_place_advice(&method, variable));
            for (_, parameter) in method.passed() {
                let name = variable(&parameter.name);
                lines.push(format!("@param {} {name}", type_name(&parameter.ty)));
            }
            if name != Self::CONSTRUCTOR {
                let returns = method.returns.as_ref().map_or("NULL".to_owned(), type_name);
                lines.push(format!("@return {returns}"));
            }

            let comment = block_comment(&lines.join("\n"));
            let head = Self::declaration(signature, &name, &method);
            methods.push(format!("{comment}{head} {{\n\n}}\n"));
        }

        let nodes = node_comments(signature, Self::node_definition, block_comment);
        let body = prefixed("    ", &methods.join("\n"));
        format!(
            "<?php\n\n{nodes}class {} {{\n{body}}}\n",
            Self::class(signature)
        )
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        // Solutions on LeetCode have no opening tag.
        let program = plan.program()?;
        let has_tag = program
            .lines()
            .any(|line| line.trim_start().starts_with("<?"));
        let tag = if has_tag { "" } else { "<?php " };
        plan.set_program(format!("{tag}{program}"));

        harness!("typed/call.php").run_before_program(plan);
        Self::describe(plan, signature);
        Ok(())
    }
}

impl Spelling for Php {
    const CONSTRUCTOR: &str = "__construct";

    fn class(signature: &Signature) -> String {
        let class = &signature.class;
        if RESERVED_CLASSES
            .split(' ')
            .any(|word| word.eq_ignore_ascii_case(class))
        {
            format!("{class}_")
        } else {
            class.clone()
        }
    }

    fn method(_signature: &Signature, method: &Method) -> String {
        method.name.clone()
    }

    fn declaration(_signature: &Signature, name: &str, method: &Method) -> String {
        let parameters = method.passed().map(|(index, parameter)| {
            let is_changed =
                method.observed() == Some(index) && !matches!(parameter.ty, Type::Node(_));
            let reference = if is_changed { "&" } else { "" };
            format!("{reference}{}", variable(&parameter.name))
        });
        format!("function {name}({})", Vec::from_iter(parameters).join(", "))
    }

    fn node_definition(kind: NodeKind) -> String {
        let mut parameters = vec!["public $val = 0".to_owned()];
        for Link { name, is_list } in kind.links() {
            let default = if *is_list { "[]" } else { "null" };
            parameters.push(format!("public ${name} = {default}"));
        }
        format!(
            "class {} {{\n    function __construct({}) {{}}\n}}\n",
            kind.class(),
            parameters.join(", ")
        )
    }
}

fn variable(name: &str) -> String {
    format!("${}", unreserved(name, "GLOBALS this"))
}

fn type_name(ty: &Type) -> String {
    match ty {
        Type::Int | Type::Long => "Integer".to_owned(),
        Type::Double => "Float".to_owned(),
        Type::Bool => "Boolean".to_owned(),
        Type::Char | Type::String => "String".to_owned(),
        Type::Array(item) | Type::List(item) => format!("{}[]", type_name(item)),
        Type::Map(key, value) => format!("array<{}, {}>", type_name(key), type_name(value)),
        Type::Optional(value) => format!("({}|null)", type_name(value)),
        Type::Node(kind) => kind.class().to_owned(),
    }
}
