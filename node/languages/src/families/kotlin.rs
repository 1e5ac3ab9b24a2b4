//! Kotlin. Its signatures are called by the harness of Java.

use quorun_model::Language;

use super::java::TYPED_HARNESS;
use super::java::classes::node_file;
use super::java::typed::check_inherited;
use super::reflection::{self, Declarations, parameter_list};
use crate::harness::harness;
use crate::plan::{Plan, text, words};
use crate::refusal::Refusal;
use crate::signature::{Method, NodeKind, Parameter, Shape, Signature, Type};
use crate::support::{Support, Typed};
use crate::tokens::{is_letter, start_of, tokens};

/// The imports that problems assume. `quorun` has the nodes, which the program's own classes hide.
pub(crate) const IMPORTS: &str =
    "import java.math.*; import java.util.*; import kotlin.math.*; import quorun.*; ";

const KEYWORDS: &str = "as break class continue do else false for fun if in interface is null \
    object package return super this throw true try typealias typeof val var when while";

pub(crate) struct Kotlin;

impl Support for Kotlin {
    fn typed(&self, language: &Language) -> Option<&dyn Typed> {
        // `kotlin.sh` needs the image to which these commands belong.
        if language.compile.as_ref()?.first()? != "kotlinc" || language.run.last()? != "@program" {
            return None;
        }
        Some(self)
    }
}

impl Typed for Kotlin {
    fn starter(&self, signature: &Signature) -> String {
        reflection::starter::<Self>(signature)
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        let package = Header::parse(&plan.program()?).package;
        let mut classes = Vec::new();
        for name in reflection::class_names(signature) {
            classes.extend([
                format!("{package}{name}"),
                format!("{package}{name}$Companion"),
            ]);
        }
        classes.push(format!("{package}{}", file_class(&plan.spec.entrypoint)));
        reflection::describe::<Self>(plan, signature, &classes);

        let files = &mut plan.spec.files;
        for file in files.iter_mut().filter(|file| file.name.ends_with(".kt")) {
            file.content = with_imports(&text(file)?).into();
        }
        // The nodes are in Java, so that a program can use their links with or without `?`.
        for kind in reflection::available_nodes(&signature.node_kinds()) {
            let mut node = node_file(&["quorun"], kind);
            node.name.insert_str(0, "__quorun__/");
            files.push(node);
        }

        // The script extends the class path, which a template cannot follow.
        plan.language.zygote.clear();
        let script = harness!("typed/kotlin.sh");
        files.extend(TYPED_HARNESS.iter().map(|part| part.file()));
        files.push(script.file());
        if let Some(compile) = &mut plan.language.compile {
            // An editor gives that package to the sources in a directory `kotlin`.
            compile.splice(..1, words(&["sh", script.path, "-Xallow-kotlin-package"]));
        }
        Ok(())
    }

    fn check(&self, signature: &Signature) -> Result<(), String> {
        check_inherited(signature)?;
        reflection::check_class::<Self>(signature)
    }
}

impl Declarations for Kotlin {
    const UNSOLVED: &str = "TODO()";

    fn type_name(ty: &Type) -> String {
        let name = Self::type_name;
        match ty {
            Type::Int => "Int".to_owned(),
            Type::Long => "Long".to_owned(),
            Type::Double => "Double".to_owned(),
            Type::Bool => "Boolean".to_owned(),
            Type::Char => "Char".to_owned(),
            Type::String => "String".to_owned(),
            Type::Array(item) => match **item {
                Type::Int | Type::Long | Type::Double | Type::Bool | Type::Char => {
                    name(item) + "Array"
                }
                _ => format!("Array<{}>", name(item)),
            },
            Type::List(item) => format!("List<{}>", name(item)),
            Type::Map(key, value) => format!("Map<{}, {}>", name(key), name(value)),
            Type::Optional(value) => name(value) + "?",
            Type::Node(kind) => format!("{}?", kind.class()),
        }
    }

    fn method(method: &Method) -> String {
        let mut parameters = Vec::new();
        for (index, passed) in method.passed() {
            let mut declaration = parameter(passed);
            if method.observed() == Some(index) {
                declaration = declaration
                    .replace("List<", "MutableList<")
                    .replace("Map<", "MutableMap<");
            }
            parameters.push(declaration);
        }

        let mut code = format!(
            "fun {}({})",
            identifier(&method.name),
            parameters.join(", ")
        );
        if parameters.is_empty() && matches!(method.name.as_str(), "toString" | "hashCode") {
            code.insert_str(0, "override ");
        }
        if let Some(returns) = &method.returns {
            code.extend([": ", &Self::type_name(returns)]);
        }
        code
    }

    fn constructor(signature: &Signature) -> String {
        let parameters = parameter_list(signature.constructor(), parameter);
        format!("class {}({parameters})", identifier(&signature.class))
    }

    fn class_head(signature: &Signature) -> String {
        match signature.shape {
            Shape::Function(_) => format!("class {} {{\n", identifier(&signature.class)),
            Shape::Class { .. } | Shape::RoundTrip { .. } => Self::constructor(signature) + " {\n",
        }
    }

    fn node(kind: NodeKind) -> String {
        let class = kind.class();
        let mut code = format!("class {class}(var `val`: Int) {{\n");
        for link in kind.links() {
            code.extend(["    var ", link.name, ": "]);
            if link.is_list {
                code += "MutableList<Node?> = ArrayList()\n";
            } else {
                code.extend([class, "? = null\n"]);
            }
        }
        code + "}\n"
    }
}

fn identifier(name: &str) -> String {
    if KEYWORDS.split(' ').any(|keyword| keyword == name) {
        return format!("`{name}`");
    }
    name.to_owned()
}

fn parameter(parameter: &Parameter) -> String {
    format!(
        "{}: {}",
        identifier(&parameter.name),
        Kotlin::type_name(&parameter.ty)
    )
}

/// Returns the class that has the top-level functions of a file.
fn file_class(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or(path);
    let mut class = name.trim_end_matches(".kt").replace(|c| !is_letter(c), "_");
    if class.starts_with(char::is_numeric) {
        class.insert(0, '_');
    }
    if let Some(first) = class.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    class + "Kt"
}

fn with_imports(source: &str) -> String {
    let mut source = source.trim_start_matches('\u{feff}').to_owned();
    if let Some(end) = Header::parse(&source).end {
        source.insert_str(end, IMPORTS);
    }
    source
}

/// The part of a source before its imports: annotations of the file, and its package.
struct Header {
    /// Name of the package with a final dot, or nothing.
    package: String,
    /// Offset of the first token behind it.
    end: Option<usize>,
}

impl Header {
    fn parse(source: &str) -> Self {
        let tokens = tokens(source);
        let mut rest = &tokens[..];
        while let ["@", "file", ":", annotation @ ..] = rest {
            rest = behind_annotation(annotation);
        }

        let mut package = String::new();
        if let ["package", behind @ ..] = rest {
            // Backticks can quote its parts, and those are no tokens.
            let start = start_of(rest[0], source) + "package".len();
            let name = source[start..]
                .split(['\n', ';', '/'])
                .next()
                .unwrap_or_default();
            package = name.trim().replace('`', "") + ".";
            let length =
                behind.partition_point(|token| start_of(token, source) <= start + name.len());
            rest = &behind[length..];
        }
        Self {
            package,
            end: rest.first().map(|token| start_of(token, source)),
        }
    }
}

/// Returns the tokens behind the name and the arguments of an annotation.
fn behind_annotation<'a>(tokens: &'a [&'a str]) -> &'a [&'a str] {
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            "(" | "[" => depth += 1,
            ")" | "]" => depth -= 1,
            _ => {}
        }
        let rest = &tokens[at + 1..];
        if depth == 0 && *token != "." && !matches!(rest, ["." | "(", ..]) {
            return rest;
        }
    }
    &[]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_follow_the_header() {
        for (marked, package) in [
            ("// package a\n^class A", ""),
            ("package a.b\r\n\r\n^import c.D", "a.b."),
            ("package a; ^class A", "a."),
            ("package a.`1` // b\n^@B class A", "a.1."),
            (
                "@file:a.B(\"c\")\n@file:[D E]\npackage f\n^fun g() {}",
                "f.",
            ),
            ("@file:A(", ""),
        ] {
            let source = marked.replace('^', "");
            assert_eq!(with_imports(&source), marked.replace('^', IMPORTS));
            assert_eq!(Header::parse(&source).package, package);
        }
    }
}
