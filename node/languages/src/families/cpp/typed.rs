//! Signatures in C++.

use super::{Cpp, wrap};
use crate::families::c::wrapper::{self, expecting};
use crate::families::native::calls::{self, Statements};
use crate::families::native::{self, Spelling, missing_nodes, node_comments};
use crate::harness::harness;
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::{Method, NodeKind, Parameter, Shape, Signature, Type};
use crate::support::Typed;

/// Keywords beyond those of C, and the types that a starter names.
const RESERVED: &str = "and and_eq bitand bitor catch char8_t char16_t char32_t class co_await \
    co_return co_yield compl concept const_cast consteval constinit decltype delete dynamic_cast \
    explicit export friend mutable namespace new noexcept not not_eq operator or or_eq private \
    protected public reinterpret_cast requires static_cast template this throw try typeid typename \
    using virtual wchar_t xor xor_eq optional std string unordered_map vector";

impl Typed for Cpp {
    fn starter(&self, signature: &Signature) -> String {
        let class = identifier(&signature.class);
        let mut members = Vec::new();
        if let Shape::Class { constructor, .. } = &signature.shape {
            let parameters = declare(constructor);
            members.push(format!("    {class}({parameters}) {{\n        \n    }}\n"));
        }
        for method in signature.methods() {
            let head = declaration(method, "");
            let end = match method.returns {
                Some(_) => "        return {};\n",
                None => "",
            };
            members.push(format!("    {head} {{\n        \n{end}    }}\n"));
        }

        let nodes = node_comments(signature, definition);
        let members = members.join("\n");
        format!("{nodes}class {class} {{\npublic:\n{members}}};\n")
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        let source = plan.program()?;
        let program = Program {
            signature,
            spelling: match &signature.shape {
                Shape::Function(function) => Spelling::find(&source, signature, function),
                Shape::Class { .. } | Shape::RoundTrip { .. } => None,
            },
        };
        let body = wrapper::each_case(&source, &calls::case(&program, signature));
        let nodes = missing_nodes(plan, signature, &[&plan.spec.entrypoint, ".h", ".hpp"])?;
        let nodes = String::from_iter(nodes.into_iter().map(definition));

        wrap(plan, "", harness!("typed/call.hpp"), &nodes, &body)?;
        plan.spec.files.push(harness!("typed/protocol.h").file());
        Ok(())
    }
}

fn identifier(name: &str) -> String {
    native::identifier(name, &[wrapper::RESERVED, RESERVED])
}

/// Returns the name of a type, with `std` before the names from the library.
fn type_name(ty: &Type, std: &str) -> String {
    let name = |ty| type_name(ty, std);
    match ty {
        Type::Int | Type::Double | Type::Bool | Type::Char => ty.to_string(),
        Type::Long => "long long".to_owned(),
        Type::String => format!("{std}string"),
        Type::Array(item) | Type::List(item) => format!("{std}vector<{}>", name(item)),
        Type::Map(key, value) => format!("{std}unordered_map<{}, {}>", name(key), name(value)),
        Type::Optional(value) => format!("{std}optional<{}>", name(value)),
        Type::Node(kind) => format!("{}*", kind.class()),
    }
}

fn is_container(ty: &Type) -> bool {
    match ty {
        Type::Optional(value) => is_container(value),
        _ => matches!(ty, Type::Array(_) | Type::List(_) | Type::Map(..)),
    }
}

/// Returns the declarations of the passed parameters.
fn declare(parameters: &[Parameter]) -> String {
    let passed = parameters.iter().filter(|parameter| parameter.is_passed);
    let declarations = passed.map(|Parameter { name, ty, .. }| {
        let reference = if is_container(ty) { "&" } else { "" };
        format!("{}{reference} {}", type_name(ty, ""), identifier(name))
    });
    Vec::from_iter(declarations).join(", ")
}

fn declaration(method: &Method, scope: &str) -> String {
    let returns = method.returns.as_ref();
    let returns = returns.map_or("void".to_owned(), |ty| type_name(ty, ""));
    let name = identifier(&method.name);
    format!("{returns} {scope}{name}({})", declare(&method.parameters))
}

fn definition(kind: NodeKind) -> String {
    let class = kind.class();
    let mut fields = String::from("    int val;\n");
    let mut parameters = String::from("int val = 0");
    let mut initializers = String::from("val(val)");
    for link in kind.links() {
        let name = link.name;
        let (ty, default) = if link.is_list {
            (format!("vector<{class}*>"), "{}")
        } else {
            (format!("{class}*"), "nullptr")
        };
        fields += &format!("    {ty} {name};\n");
        parameters += &format!(", {ty} {name} = {default}");
        initializers += &format!(", {name}({name})");
    }
    format!(
        "struct {class} {{\n{fields}    {class}({parameters})\n        : {initializers} {{}}\n}};\n"
    )
}

/// Returns the statements that apply a function of the harness to the links of `node`.
fn each_link(kind: NodeKind, function: &str) -> String {
    let links = kind.links().iter();
    String::from_iter(links.map(|link| format!("quorun::Value::{function}(node->{});", link.name)))
}

/// The class that a signature asks for.
struct Program<'a> {
    signature: &'a Signature,
    spelling: Option<Spelling>,
}

impl Program<'_> {
    fn has_class(&self) -> bool {
        self.spelling.as_ref().is_none_or(|found| found.is_in_class)
    }
}

impl Statements for Program<'_> {
    fn step(&self, name: &str) -> String {
        format!("quorun_{name}();\n")
    }

    fn read_table(&self, kind: NodeKind) -> String {
        let class = kind.class();
        let links = each_link(kind, "read");
        let create = format!("quorun::create<{class}>()");
        format!("QUORUN_READ_TABLE(quorun::table<{class}>, {class}, {create}, {links})\n")
    }

    fn write_table(&self, kind: NodeKind) -> String {
        let class = kind.class();
        let links = each_link(kind, "write");
        format!("QUORUN_WRITE_TABLE(quorun::table<{class}>, {class}, {links})\n")
    }

    fn read(&self, ty: &Type, variable: &str) -> String {
        let ty = type_name(ty, "std::");
        format!("{ty} {variable};\nquorun::Value::read({variable});\n")
    }

    fn write(&self, _ty: &Type, variable: &str) -> String {
        format!("quorun::Value::write({variable});\n")
    }

    fn with_object(&self, arguments: &[String], body: &str) -> String {
        if !self.has_class() {
            return body.to_owned();
        }
        let class = identifier(&self.signature.class);
        let expected = match &self.signature.shape {
            Shape::Class { constructor, .. } => {
                format!("{class}::{class}({})", declare(constructor))
            }
            Shape::Function(first) | Shape::RoundTrip { encode: first, .. } => {
                declaration(first, &format!("{class}::"))
            }
        };
        let create = format!("auto _object = new ::{class}({});", arguments.join(", "));
        expecting(&expected, &create) + body + "delete _object;\n"
    }

    fn call(&self, method: &Method, arguments: &[String], result: &str) -> String {
        let scope = if self.has_class() { "_object->" } else { "::" };
        let spelling = self.spelling.as_ref();
        let name = identifier(spelling.map_or(&method.name, |found| &found.name));
        let passed = Vec::from_iter(method.passed().map(|(index, _)| arguments[index].as_str()));
        let call = format!("{scope}{name}({});", passed.join(", "));

        let statement = match &method.returns {
            None => call,
            Some(Type::Int | Type::Long) => format!("long double {result} = {call}"),
            Some(ty) => format!("{} {result} = {call}", type_name(ty, "std::")),
        };
        let class = identifier(&self.signature.class);
        expecting(&declaration(method, &format!("{class}::")), &statement)
    }

    fn each_call(&self, methods: &[String]) -> String {
        wrapper::each_call(methods)
    }
}
