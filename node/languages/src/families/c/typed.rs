//! Signatures in C.
//!
//! An array `nums` comes with `numsSize`, and an array of arrays also with `numsColSize`. A result
//! has these as further parameters. The methods of a class are functions with its name as a prefix.

use super::C;
use super::wrapper::{self, RESERVED, expecting};
use crate::families::native::calls::{self, ENCODED, RESULT, Statements};
use crate::families::native::{capitalized, identifier, missing_nodes, node_comments};
use crate::harness::harness;
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::{Method, NodeKind, Parameter, Shape, Signature, Type};
use crate::support::Typed;

/// Names in the assumed headers that a problem might give its function.
const LIBRARY: &str = "abort abs acos asin atan atof atoi atol bsearch calloc cbrt ceil clock cos \
    div exit exp finite floor free gamma getline hypot index isalnum isalpha isdigit islower \
    isspace isupper kill log log10 log2 malloc memcmp memcpy memmove memset nan pow printf puts \
    qsort raise rand random realloc remainder remove rename rewind rindex round select signal sin \
    sqrt strcat strchr strcmp strcpy strdup strlen strstr strtok system tan time timezone tolower \
    toupper trunc";

impl Typed for C {
    fn check(&self, signature: &Signature) -> Result<(), String> {
        for ty in signature.types() {
            let lacking = match ty {
                Type::Map(..) => "maps",
                Type::Optional(value) if dimensions(value) > 0 => "optional arrays",
                _ if dimensions(ty) > 2 => "arrays of more than two dimensions",
                _ => continue,
            };
            return Err(format!("it has no convention for {lacking}, such as {ty}"));
        }
        Ok(())
    }

    fn starter(&self, signature: &Signature) -> String {
        let program = Program(signature);
        let methods = signature.methods().into_iter();
        let mut parts = Vec::from_iter(methods.map(|method| program.starter(method)));
        if let Some(class) = program.class() {
            let create = program.constructor(&class);
            let head = format!(
                "typedef struct {{\n    \n}} {class};\n\n\
                 {create} {{\n    {class}* obj = calloc(1, sizeof *obj);\n    \n    return obj;\n}}\n"
            );
            parts.insert(0, head);
            let free = program.destructor(&class);
            parts.push(format!("{free} {{\n    free(obj);\n}}\n"));
        }
        node_comments(signature, definition) + &parts.join("\n")
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        let harness = harness!("typed/call.h");
        let head = format!("#include {:?}", harness.path_from_program(plan));
        let nodes = missing_nodes(plan, signature, &[".c", ".h"])?;
        let nodes = String::from_iter(nodes.into_iter().map(definition));
        let case = calls::case(&Program(signature), signature);
        let cases = wrapper::each_case(&plan.program()?, &case);
        let body = format!("#pragma GCC diagnostic pop\n{cases}");

        wrapper::wrap(plan, &head, &nodes, &body)?;
        let files = [harness.file(), harness!("typed/protocol.h").file()];
        plan.spec.files.extend(files);
        Ok(())
    }
}

fn dimensions(ty: &Type) -> usize {
    match ty {
        Type::Array(item) | Type::List(item) => 1 + dimensions(item),
        _ => 0,
    }
}

fn type_name(ty: &Type) -> String {
    match ty {
        Type::Long => "long long".to_owned(),
        Type::String => "char*".to_owned(),
        Type::Optional(value) if **value == Type::String => type_name(value),
        Type::Array(inner) | Type::List(inner) | Type::Optional(inner) => type_name(inner) + "*",
        Type::Node(kind) => format!("struct {}*", kind.class()),
        _ => ty.to_string(),
    }
}

/// Returns the types and names of the variables that hold a value and its sizes.
fn variables(ty: &Type, name: &str) -> Vec<(String, String)> {
    let mut variables = vec![
        (type_name(ty), name.to_owned()),
        ("int".to_owned(), format!("{name}Size")),
        ("int*".to_owned(), format!("{name}ColSize")),
    ];
    variables.truncate(1 + dimensions(ty));
    variables
}

fn definition(kind: NodeKind) -> String {
    let class = kind.class();
    let mut code = format!("struct {class} {{\n    int val;\n");
    for link in kind.links() {
        let name = link.name;
        if link.is_list {
            code += &format!("    int num{};\n", capitalized(name));
            code += &format!("    struct {class}** {name};\n");
        } else {
            code += &format!("    struct {class}* {name};\n");
        }
    }
    code + "};\n"
}

/// Returns the declarations of the passed parameters.
fn declare(parameters: &[Parameter]) -> Vec<String> {
    let mut taken = String::from("obj calloc returnSize returnColumnSizes");
    let mut declarations = Vec::new();
    for parameter in parameters.iter().filter(|parameter| parameter.is_passed) {
        for (ty, name) in variables(&parameter.ty, &parameter.name) {
            let name = identifier(&name, &[RESERVED, &taken]);
            declarations.push(format!("{ty} {name}"));
            taken.extend([" ", &name]);
        }
    }
    declarations
}

/// Returns the passed arguments with their sizes.
fn pass(parameters: &[Parameter], arguments: &[String]) -> Vec<String> {
    let pairs = parameters.iter().zip(arguments);
    pairs
        .filter(|(parameter, _)| parameter.is_passed)
        .flat_map(|(parameter, argument)| variables(&parameter.ty, argument))
        .map(|(_, name)| name)
        .collect()
}

/// Returns the statement that reads a value into `place`, and the length of an array into `size`.
fn read(ty: &Type, place: &str, size: &str) -> String {
    match ty {
        Type::Array(row) | Type::List(row) if dimensions(row) > 0 => {
            let row = read(row, &format!("{place}[y]"), &format!("{place}ColSize[y]"));
            format!("QUORUN_READ_GRID({place}, {size}, {place}ColSize, y, {row})")
        }
        Type::Array(item) | Type::List(item) => {
            let item = read(item, &format!("{place}[x]"), "");
            format!("QUORUN_READ_LIST({place}, {size}, x, {item})")
        }
        Type::Optional(value) if **value == Type::String => read(value, place, ""),
        Type::Optional(value) => {
            let value = read(value, &format!("*({place} = malloc(sizeof *{place}))"), "");
            format!("if (!quorun_read_null()) {{ {value} }}")
        }
        Type::Node(kind) => format!("{place} = quorun_read_node(&_table{});", kind.class()),
        Type::Int => read(&Type::Long, place, ""),
        _ => format!("{place} = quorun_read_{ty}();"),
    }
}

/// Does the reverse of [`read`].
fn write(ty: &Type, place: &str, size: &str) -> String {
    match ty {
        Type::Array(item) | Type::List(item) => {
            let index = if dimensions(item) > 0 { 'y' } else { 'x' };
            let item_size = format!("{place}ColSize[{index}]");
            let item = write(item, &format!("{place}[{index}]"), &item_size);
            format!("QUORUN_WRITE_LIST({size}, {index}, {item})")
        }
        Type::Optional(value) if **value == Type::String => write(value, place, ""),
        Type::Optional(value) => {
            let value = write(value, &format!("*{place}"), "");
            format!("if ({place}) {{ {value} }} else {{ quorun_write_null(); }}")
        }
        Type::Node(kind) => format!("quorun_write_node(&_table{}, {place});", kind.class()),
        Type::Int | Type::Long if place == RESULT => format!("quorun_write_number({place});"),
        Type::Int => write(&Type::Long, place, ""),
        _ => format!("quorun_write_{ty}({place});"),
    }
}

/// Returns the statements that read or write the links of `node`.
fn each_link(kind: NodeKind, convert: fn(&Type, &str, &str) -> String) -> String {
    let node = Type::Node(kind);
    let list = Type::Array(Box::new(node.clone()));
    let statements = kind.links().iter().map(|link| {
        let ty = if link.is_list { &list } else { &node };
        let size = format!("node->num{}", capitalized(link.name));
        convert(ty, &format!("node->{}", link.name), &size)
    });
    statements.collect()
}

/// The functions that a signature asks for.
struct Program<'a>(&'a Signature);

impl Program<'_> {
    /// Returns the type of the object. A round trip has plain functions.
    fn class(&self) -> Option<String> {
        match self.0.shape {
            Shape::Class { .. } => Some(identifier(&self.0.class, &[RESERVED, LIBRARY])),
            Shape::Function(_) | Shape::RoundTrip { .. } => None,
        }
    }

    fn prefix(&self) -> String {
        self.0.class[..1].to_lowercase() + &self.0.class[1..]
    }

    fn name(&self, method: &Method) -> String {
        match self.class() {
            Some(_) => self.prefix() + &identifier(&capitalized(&method.name), &["Create Free"]),
            None => identifier(&method.name, &[RESERVED, LIBRARY]),
        }
    }

    fn constructor(&self, class: &str) -> String {
        let parameters = declare(self.0.constructor()).join(", ");
        format!("{class}* {}Create({parameters})", self.prefix())
    }

    fn destructor(&self, class: &str) -> String {
        format!("void {}Free({class}* obj)", self.prefix())
    }

    fn declaration(&self, method: &Method) -> String {
        let sizes = ["int* returnSize", "int** returnColumnSizes"].map(str::to_owned);
        let returns = method.returns.as_ref();
        let mut parameters = Vec::from_iter(self.class().map(|class| class + "* obj"));
        parameters.extend(declare(&method.parameters));
        parameters.extend(sizes.into_iter().take(returns.map_or(0, dimensions)));

        let returns = returns.map_or("void".to_owned(), type_name);
        format!("{returns} {}({})", self.name(method), parameters.join(", "))
    }

    fn starter(&self, method: &Method) -> String {
        let note = match method.returns.as_ref().map_or(0, dimensions) {
            0 => "",
            1 => "// Return a malloced array, and store its length in *returnSize.\n",
            _ => {
                "// Return a malloced array of arrays, and store its length in *returnSize.\n\
                 // Store a malloced array with their lengths in *returnColumnSizes.\n"
            }
        };
        let end = match &method.returns {
            None => "",
            Some(Type::Bool) => "    return false;\n",
            Some(Type::Int | Type::Long | Type::Double | Type::Char) => "    return 0;\n",
            Some(Type::Array(_) | Type::List(_)) => "    *returnSize = 0;\n    return NULL;\n",
            Some(_) => "    return NULL;\n",
        };
        format!("{note}{} {{\n    \n{end}}}\n", self.declaration(method))
    }
}

impl Statements for Program<'_> {
    fn step(&self, name: &str) -> String {
        format!("quorun_{name}();\n")
    }

    fn read_table(&self, kind: NodeKind) -> String {
        let class = kind.class();
        let create = format!("calloc(1, sizeof(struct {class}))");
        format!(
            "static QuorunTable _table{class};\n\
             QUORUN_READ_TABLE(_table{class}, struct {class}, {create}, {})\n",
            each_link(kind, read)
        )
    }

    fn write_table(&self, kind: NodeKind) -> String {
        let class = kind.class();
        let links = each_link(kind, write);
        format!("QUORUN_WRITE_TABLE(_table{class}, struct {class}, {links})\n")
    }

    fn read(&self, ty: &Type, variable: &str) -> String {
        let variables = variables(ty, variable).into_iter();
        let code = String::from_iter(variables.map(|(ty, name)| format!("{ty} {name} = 0;\n")));
        code + &read(ty, variable, &format!("{variable}Size")) + "\n"
    }

    fn write(&self, ty: &Type, variable: &str) -> String {
        write(ty, variable, &format!("{variable}Size")) + "\n"
    }

    fn with_object(&self, arguments: &[String], body: &str) -> String {
        let Some(class) = self.class() else {
            return body.to_owned();
        };
        let prefix = self.prefix();
        let arguments = pass(self.0.constructor(), arguments).join(", ");
        let create = format!("void* _object = {prefix}Create({arguments});");
        let free = expecting(&self.destructor(&class), &format!("{prefix}Free(_object);"));
        expecting(&self.constructor(&class), &create) + body + &free
    }

    fn call(&self, method: &Method, arguments: &[String], result: &str) -> String {
        let mut code = String::new();
        let mut passed = Vec::from_iter(self.class().map(|_| "_object".to_owned()));
        passed.extend(pass(&method.parameters, arguments));
        if let Some(returns) = &method.returns {
            for (ty, size) in &variables(returns, result)[1..] {
                code += &format!("{ty} {size} = 0;\n");
                passed.push(format!("&{size}"));
            }
        }

        let call = format!("{}({})", self.name(method), passed.join(", "));
        let statement = match &method.returns {
            None => format!("{call};"),
            Some(_) if result == ENCODED => {
                format!("char* {result} = quorun_encoded({call});\nif (!{result}) continue;")
            }
            Some(Type::Int | Type::Long) => format!("long double {result} = {call};"),
            Some(Type::String) => format!("const char* {result} = {call};"),
            Some(ty) => format!("{} {result} = {call};", type_name(ty)),
        };
        code + &expecting(&self.declaration(method), &statement)
    }

    fn each_call(&self, methods: &[String]) -> String {
        wrapper::each_call(methods)
    }
}
