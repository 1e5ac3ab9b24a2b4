//! Signatures in Go. The harness converts by reflection, so only a description is generated.

use super::{Go, embed};
use crate::families::native::{self, capitalized, missing_nodes, node_comments};
use crate::harness::harness;
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::{Method, NodeKind, Parameter, Shape, Signature, Type};
use crate::support::Typed;
use crate::tokens::tokens;

/// Keywords, and the names that starters and the harness need.
const RESERVED: &str = "break case chan const continue default defer else fallthrough for func go \
    goto if import interface map package range return select struct switch type var append bool \
    byte false float64 init int int64 len main make new nil panic recover rune string this true \
    uint64 uintptr";

impl Typed for Go {
    fn starter(&self, signature: &Signature) -> String {
        let mut parts = Vec::new();
        if let Some(class) = class(signature) {
            parts.push(format!("type {class} struct {{\n\t\n}}\n"));
            let head = constructor(signature, &class);
            parts.push(format!("{head} {{\n\t\n\treturn {class}{{}}\n}}\n"));
        }
        for method in signature.methods() {
            let end = match method.returns {
                None => "",
                Some(Type::Int | Type::Long | Type::Double | Type::Char) => "\treturn 0\n",
                Some(Type::Bool) => "\treturn false\n",
                Some(Type::String) => "\treturn \"\"\n",
                Some(_) => "\treturn nil\n",
            };
            let head = declaration(signature, method);
            parts.push(format!("{head} {{\n\t\n{end}}}\n"));
        }
        node_comments(signature, definition) + &parts.join("\n")
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        let shape = match signature.shape {
            Shape::Function(_) => "quorunFunction",
            Shape::Class { .. } => "quorunClass",
            Shape::RoundTrip { .. } => "quorunRoundTrip",
        };
        let tables = String::from_iter(signature.node_kinds().into_iter().map(table));
        let methods = methods(signature, &tokens(&plan.program()?));
        let call = format!(
            "quorunRun({shape}, []*quorunTable{{{tables}}}, []*quorunMethod{{\n{methods}}})"
        );

        let nodes = missing_nodes(plan, signature, &[".go"])?;
        let nodes = String::from_iter(nodes.into_iter().map(definition));
        Ok(embed::harness(
            plan,
            harness!("typed/call.go"),
            &nodes,
            &call,
        )?)
    }
}

fn identifier(name: &str) -> String {
    native::identifier(name, &[RESERVED])
}

fn class(signature: &Signature) -> Option<String> {
    match signature.shape {
        Shape::Function(_) => None,
        Shape::Class { .. } | Shape::RoundTrip { .. } => Some(identifier(&signature.class)),
    }
}

fn name(signature: &Signature, method: &Method) -> String {
    match signature.shape {
        Shape::Class { .. } => capitalized(&method.name),
        Shape::Function(_) | Shape::RoundTrip { .. } => identifier(&method.name),
    }
}

fn type_name(ty: &Type) -> String {
    match ty {
        Type::Int | Type::Bool | Type::String => ty.to_string(),
        Type::Long => "int64".to_owned(),
        Type::Double => "float64".to_owned(),
        Type::Char => "byte".to_owned(),
        Type::Array(item) | Type::List(item) => format!("[]{}", type_name(item)),
        Type::Map(key, value) => format!("map[{}]{}", type_name(key), type_name(value)),
        Type::Optional(value) => format!("*{}", type_name(value)),
        Type::Node(kind) => format!("*{}", kind.class()),
    }
}

/// Returns the declarations of the passed parameters.
fn declare(parameters: &[Parameter]) -> String {
    let passed = parameters.iter().filter(|parameter| parameter.is_passed);
    let declarations =
        passed.map(|Parameter { name, ty, .. }| format!("{} {}", identifier(name), type_name(ty)));
    Vec::from_iter(declarations).join(", ")
}

fn constructor(signature: &Signature, class: &str) -> String {
    let parameters = declare(signature.constructor());
    format!("func Constructor({parameters}) {class}")
}

fn declaration(signature: &Signature, method: &Method) -> String {
    let mut code = String::from("func ");
    if let Some(class) = class(signature) {
        code += &format!("(this *{class}) ");
    }
    code += &format!(
        "{}({})",
        name(signature, method),
        declare(&method.parameters)
    );
    if let Some(ty) = &method.returns {
        code += &format!(" {}", type_name(ty));
    }
    code
}

fn definition(kind: NodeKind) -> String {
    let class = kind.class();
    let mut code = format!("type {class} struct {{\n    Val int\n");
    for link in kind.links() {
        let slice = if link.is_list { "[]" } else { "" };
        code += &format!("    {} {slice}*{class}\n", capitalized(link.name));
    }
    code + "}\n"
}

/// Returns the harness's description of a kind of nodes.
fn table(kind: NodeKind) -> String {
    let links = kind.links().iter();
    let links = String::from_iter(links.map(|link| format!(", &node.{}", capitalized(link.name))));
    format!(
        "quorunNodes(func(node *{}) []interface{{}} {{ return []interface{{}}{{&node.Val{links}}} }}),",
        kind.class()
    )
}

/// Returns the harness's descriptions of the constructor and the methods.
fn methods(signature: &Signature, tokens: &[&str]) -> String {
    let class = class(signature);
    let has = |code: [&str; 3]| tokens.windows(3).any(|near| near == code);
    let mut code = String::new();

    if let Some(class) = &class {
        let is_optional = matches!(signature.shape, Shape::RoundTrip { .. });
        let function = if is_optional && !has(["func", "Constructor", "("]) {
            format!("func() (object {class}) {{ return }}")
        } else {
            "Constructor".to_owned()
        };
        let declaration = constructor(signature, class);
        code += &describe(
            &declaration,
            &function,
            signature.constructor(),
            class,
            None,
        );
    }

    for method in signature.methods() {
        // Problems differ in whether their functions are exported.
        let usual = name(signature, method);
        let before = if class.is_some() { ")" } else { "func" };
        let spellings = [
            usual.clone(),
            capitalized(&method.name),
            identifier(&method.name),
        ];
        let found = spellings.into_iter().find(|name| has([before, name, "("]));
        let mut function = found.unwrap_or(usual);
        if let Some(class) = &class {
            function = format!("(*{class}).{function}");
        }

        let returns = method.returns.as_ref().map(type_name).unwrap_or_default();
        let declaration = declaration(signature, method);
        code += &describe(
            &declaration,
            &function,
            &method.parameters,
            &returns,
            method.observed(),
        );
    }
    code
}

/// Returns a `quorunMethod`. The compiler's errors in it begin with the declaration.
fn describe(
    declaration: &str,
    function: &str,
    parameters: &[Parameter],
    returns: &str,
    observed: Option<usize>,
) -> String {
    let mut types = String::new();
    let mut passed = String::new();
    for (index, parameter) in parameters.iter().enumerate() {
        types += &format!("{},", type_name(&parameter.ty));
        if parameter.is_passed {
            passed += &format!("{index},");
        }
    }
    let observed = observed.map(|index| index.to_string()).unwrap_or_default();
    format!(
        "//line the tests call `{declaration}`:1\n\
         {{{declaration:?}, {function}, (func({types}) {returns})(nil), []int{{{passed}}}, []int{{{observed}}}}},\n"
    )
}
