//! Signatures in Rust.

use super::{Rust, add_items};
use crate::families::native::calls::{self, Statements};
use crate::families::native::{Spelling, identifier, missing_nodes, node_comments};
use crate::harness::{Harness, harness};
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::{Answer, Method, NodeKind, Parameter, Shape, Signature, Type};
use crate::support::Typed;
use crate::tokens::name_parts;

/// Keywords, and the names that starters and all types have.
const RESERVED: &str = "abstract as async await become box break const continue crate do dyn else \
    enum extern false final fn for gen if impl in let loop macro match mod move mut override priv \
    pub ref return self static struct super trait true try type typeof unsafe unsized use virtual \
    where while yield into main new try_into Box Option Rc RefCell Self String Vec";

impl Typed for Rust {
    fn starter(&self, signature: &Signature) -> String {
        let program = Program::new(signature);
        let class = &program.class;
        let mut code = node_comments(signature, |kind| program.definition(kind));
        if !program.shared_kinds().is_empty() {
            code += "use std::cell::RefCell;\nuse std::rc::Rc;\n\n";
        }

        let mut functions = Vec::new();
        if program.has_object() {
            code += &format!("struct {class} {{\n    \n}}\n\n");
            let head = program.constructor();
            functions.push(format!("    {head} {{\n        Self {{}}\n    }}\n"));
        }
        for method in signature.methods() {
            let head = program.declaration(method);
            functions.push(format!("    {head} {{\n        todo!()\n    }}\n"));
        }
        format!("{code}impl {class} {{\n{}}}\n", functions.join("\n"))
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        let mut program = Program::new(signature);
        let nodes = missing_nodes(plan, signature, &[".rs"])?;
        let mut given = String::from_iter(nodes.into_iter().map(|kind| program.definition(kind)));
        if let Shape::Function(function) = &signature.shape {
            program.spelling = Spelling::find(&plan.program()?, signature, function);
            given += &format!("pub struct {};\n", program.class);
        }

        let mut includes = String::new();
        for part in program.parts() {
            includes += &format!("include!({:?});\n", part.path_from_program(plan));
            plan.spec.files.push(part.file());
        }

        widen_errors(plan);

        let lines: [&str; _] = [
            "#[allow(warnings)] mod quorun {",
            "use self::assumed::*;",
            &format!("pub mod given {{\nuse super::assumed::*;\n{given}}}"),
            &includes,
            &program.tables(),
            "fn case(io: &mut Io) {",
            &calls::case(&program, signature),
            "}}",
            "quorun::import!(assumed, given);",
            "fn main() { quorun::run() }\n",
        ];
        Ok(add_items(plan, &lines.join("\n"))?)
    }
}

/// Keeps the compiler from cutting the declaration off a line of [`expecting`].
fn widen_errors(plan: &mut Plan) {
    const OPTION: &str = "--diagnostic-width";
    let Some([compiler, options @ ..]) = plan.language.compile.as_deref() else {
        return;
    };
    let mut options = options.iter().chain(&plan.spec.compile_args);
    if compiler.ends_with("rustc") && !options.any(|option| option.starts_with(OPTION)) {
        plan.spec.compile_args.push(format!("{OPTION}=1000"));
    }
}

fn snake_case(name: &str) -> String {
    identifier(&name_parts(name).join("_"), &[RESERVED])
}

/// Returns whether the identity of a list's nodes matters to a method, which `Box` cannot express.
fn shares_list_nodes(method: &Method) -> bool {
    let parameters = &method.parameters;
    let compared = match method.answer {
        Answer::CopyOf(index) | Answer::NodeOf(index) => Some(index),
        Answer::Returned | Answer::Argument(_) | Answer::Prefix(_) => None,
    };
    let named = parameters
        .iter()
        .flat_map(|parameter| [parameter.node_of, parameter.tail_of]);
    let mut indexes = named.flatten().chain(compared);
    indexes.any(|index| has_list(&parameters[index].ty))
}

fn has_list(ty: &Type) -> bool {
    match ty {
        Type::Array(inner) | Type::List(inner) | Type::Map(_, inner) | Type::Optional(inner) => {
            has_list(inner)
        }
        _ => *ty == Type::Node(NodeKind::List),
    }
}

/// Returns the index of the parameter that is a mutable reference.
const fn changed(method: &Method) -> Option<usize> {
    match method.answer {
        Answer::Argument(index) | Answer::Prefix(index) => Some(index),
        Answer::Returned | Answer::CopyOf(_) | Answer::NodeOf(_) => None,
    }
}

/// Returns a statement whose errors quote the declaration that it needs.
fn expecting(declaration: &str, statement: &str) -> String {
    format!("{statement} // the tests call `{declaration}`\n")
}

/// The items that a signature asks for.
struct Program<'a> {
    signature: &'a Signature,
    class: String,
    spelling: Option<Spelling>,
}

impl<'a> Program<'a> {
    fn new(signature: &'a Signature) -> Self {
        Self {
            signature,
            class: identifier(&signature.class, &[RESERVED]),
            spelling: None,
        }
    }

    const fn has_object(&self) -> bool {
        !matches!(self.signature.shape, Shape::Function(_))
    }

    fn is_boxed(&self, kind: NodeKind) -> bool {
        kind == NodeKind::List && !self.signature.methods().into_iter().any(shares_list_nodes)
    }

    fn shared_kinds(&self) -> Vec<NodeKind> {
        let mut kinds = self.signature.node_kinds();
        kinds.retain(|kind| !self.is_boxed(*kind));
        kinds
    }

    fn type_name(&self, ty: &Type) -> String {
        let name = |ty| self.type_name(ty);
        match ty {
            Type::Int => "i32".to_owned(),
            Type::Long => "i64".to_owned(),
            Type::Double => "f64".to_owned(),
            Type::Bool | Type::Char => ty.to_string(),
            Type::String => "String".to_owned(),
            Type::Array(item) | Type::List(item) => format!("Vec<{}>", name(item)),
            Type::Map(key, value) => format!("HashMap<{}, {}>", name(key), name(value)),
            Type::Optional(value) => format!("Option<{}>", name(value)),
            Type::Node(kind) if self.is_boxed(*kind) => "Option<Box<ListNode>>".to_owned(),
            Type::Node(kind) => format!("Option<Rc<RefCell<{}>>>", kind.class()),
        }
    }

    fn definition(&self, kind: NodeKind) -> String {
        let class = kind.class();
        let mut fields = String::from("    pub val: i32,\n");
        let mut values = String::from("val");
        for link in kind.links() {
            let (ty, empty) = if link.is_list {
                (format!("Vec<Rc<RefCell<{class}>>>"), "Vec::new()")
            } else {
                (self.type_name(&Type::Node(kind)), "None")
            };
            fields += &format!("    pub {}: {ty},\n", link.name);
            values += &format!(", {}: {empty}", link.name);
        }
        format!(
            "#[derive(Clone, Debug, PartialEq, Eq)]\npub struct {class} {{\n{fields}}}\n\n\
             impl {class} {{\n    pub fn new(val: i32) -> Self {{\n        Self {{ {values} }}\n    }}\n}}\n"
        )
    }

    fn declare(&self, parameter: &Parameter, is_changed: bool) -> String {
        let reference = if is_changed { "&mut " } else { "" };
        let ty = self.type_name(&parameter.ty);
        format!("{}: {reference}{ty}", snake_case(&parameter.name))
    }

    fn constructor(&self) -> String {
        let parameters = self.signature.constructor().iter();
        let parameters = Vec::from_iter(parameters.map(|parameter| self.declare(parameter, false)));
        format!("pub fn new({}) -> Self", parameters.join(", "))
    }

    fn declaration(&self, method: &Method) -> String {
        let mut parameters = match self.signature.shape {
            Shape::Function(_) => Vec::new(),
            Shape::Class { .. } => vec!["&mut self".to_owned()],
            Shape::RoundTrip { .. } => vec!["&self".to_owned()],
        };
        for (index, parameter) in method.passed() {
            parameters.push(self.declare(parameter, changed(method) == Some(index)));
        }

        let head = format!(
            "pub fn {}({})",
            snake_case(&method.name),
            parameters.join(", ")
        );
        match &method.returns {
            Some(ty) => format!("{head} -> {}", self.type_name(ty)),
            None => head,
        }
    }

    /// Returns the parts of the harness that the types need.
    fn parts(&self) -> Vec<Harness> {
        let mut parts = vec![harness!("cases.rs"), harness!("typed/rust/call.rs")];
        for ty in self.signature.types() {
            let part = match ty {
                Type::Char | Type::String => harness!("typed/rust/text.rs"),
                Type::Double | Type::Map(..) | Type::Optional(_) => harness!("typed/rust/rare.rs"),
                Type::Node(kind) if self.is_boxed(*kind) => harness!("typed/rust/boxed.rs"),
                Type::Node(_) => harness!("typed/rust/shared.rs"),
                Type::Int | Type::Long | Type::Bool | Type::Array(_) | Type::List(_) => continue,
            };
            if !parts.contains(&part) {
                parts.push(part);
            }
        }
        parts
    }

    fn table(&self, kind: NodeKind) -> String {
        if self.is_boxed(kind) {
            "BoxedTable".to_owned()
        } else {
            format!("SharedTable::<{}>", kind.class())
        }
    }

    /// Returns the items by which the harness knows the nodes.
    fn tables(&self) -> String {
        let mut items = String::new();
        let mut fields = String::new();
        for kind in self.signature.node_kinds() {
            let class = kind.class();
            let field = snake_case(class);
            fields += &format!("{field}: {},", self.table(kind));
            items += &format!("use crate::{class};\n");
            if !self.is_boxed(kind) {
                let links = Vec::from_iter(kind.links().iter().map(|link| link.name));
                items += &format!("linked!({class}, {field}, {});\n", links.join(", "));
            }
        }
        format!("{items}#[derive(Default)] struct Tables {{ {fields} }}")
    }

    fn path(&self, method: &Method) -> String {
        let name = match &self.spelling {
            Some(found) => identifier(&found.name, &[RESERVED]),
            None => snake_case(&method.name),
        };
        match &self.spelling {
            _ if self.has_object() => format!("_object.{name}"),
            Some(found) if !found.is_in_class => format!("crate::{name}"),
            _ => format!("crate::{}::{name}", self.class),
        }
    }
}

impl Statements for Program<'_> {
    fn step(&self, name: &str) -> String {
        format!("io.{name}();\n")
    }

    fn read_table(&self, kind: NodeKind) -> String {
        format!("{}::read(io);\n", self.table(kind))
    }

    fn write_table(&self, kind: NodeKind) -> String {
        format!("{}::write(io);\n", self.table(kind))
    }

    fn read(&self, ty: &Type, variable: &str) -> String {
        let ty = self.type_name(ty);
        format!("let mut {variable}: {ty} = Value::read(io);\n")
    }

    fn write(&self, _ty: &Type, variable: &str) -> String {
        // Nodes would be dropped by recursion.
        format!("Value::write(&*std::mem::ManuallyDrop::new({variable}), io);\n")
    }

    fn with_object(&self, arguments: &[String], body: &str) -> String {
        if !self.has_object() {
            return body.to_owned();
        }
        let arguments = arguments.join(", ");
        let create = format!("let mut _object = crate::{}::new({arguments});", self.class);
        expecting(&self.constructor(), &create) + body
    }

    fn call(&self, method: &Method, arguments: &[String], result: &str) -> String {
        let mut code = String::new();
        if !self.has_object() && !matches!(method.answer, Answer::CopyOf(_) | Answer::NodeOf(_)) {
            for kind in self.shared_kinds() {
                code += &format!("{}::release(io);\n", self.table(kind));
            }
        }

        let passed = method.passed().map(|(index, parameter)| {
            let argument = &arguments[index];
            match parameter.ty {
                _ if changed(method) == Some(index) => format!("&mut {argument}"),
                _ if method.observed() == Some(index) => format!("{argument}.clone()"),
                // Older problems have other integers, such as `u32`.
                Type::Int | Type::Long => format!("{argument} as _"),
                _ => argument.clone(),
            }
        });
        let call = format!(
            "{}({})",
            self.path(method),
            Vec::from_iter(passed).join(", ")
        );
        let statement = match &method.returns {
            None => format!("{call};"),
            Some(Type::Int | Type::Long) => format!("let {result} = Integer::widen({call});"),
            Some(ty) => format!("let {result}: {} = {call};", self.type_name(ty)),
        };
        code + &expecting(&self.declaration(method), &statement)
    }

    fn each_call(&self, methods: &[String]) -> String {
        let arms = methods.iter().enumerate();
        let arms =
            String::from_iter(arms.map(|(index, code)| format!("{index} => {{\n{code}}}\n")));
        format!(
            "io.take(b'[');\nwhile io.take(b'[') {{\n\
             match io.read_integer() {{\n{arms}_ => {{}}\n}}\nio.take(b']');\n}}\n"
        )
    }
}
