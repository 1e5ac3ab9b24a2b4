//! C#, on .NET and on Mono.

use bytes::Bytes;
use quorun_model::Language;

use super::reflection::{self, Declarations, parameter_list};
use crate::harness::harness;
use crate::plan::{Plan, file, text, words};
use crate::refusal::Refusal;
use crate::signature::{Method, NodeKind, Parameter, Shape, Signature, Type};
use crate::support::{Support, Typed};

/// The namespaces that problems assume. The program's own classes hide those of `_Nodes`.
const USINGS: &str = "using System; using System.Collections; using System.Collections.Generic; \
    using System.Linq; using System.Numerics; using System.Text; \
    using System.Text.RegularExpressions; using _Nodes;";

const NODES: &str = "__quorun__/Nodes.cs";

const KEYWORDS: &str = "abstract as base bool break byte case catch char checked class const \
    continue decimal default delegate do double else enum event explicit extension extern false \
    file finally fixed float for foreach goto if implicit in int interface internal is lock long \
    namespace new null object operator out override params private protected public readonly \
    record ref required return sbyte scoped sealed short sizeof stackalloc static string struct \
    switch this throw true try typeof uint ulong unchecked unsafe ushort using virtual void \
    volatile while";

pub(crate) struct CSharp;

impl Support for CSharp {
    fn typed(&self, language: &Language) -> Option<&dyn Typed> {
        match compiler(language)? {
            "csc" | "mcs" => Some(self),
            _ => None,
        }
    }
}

impl Typed for CSharp {
    fn starter(&self, signature: &Signature) -> String {
        reflection::starter::<Self>(signature)
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        reflection::describe::<Self>(plan, signature, &words(&reflection::class_names(signature)));

        let files = &mut plan.spec.files;
        for file in files.iter_mut().filter(|file| file.name.ends_with(".cs")) {
            file.content = with_usings(&text(file)?).into();
        }
        let kinds = reflection::available_nodes(&signature.node_kinds());
        let nodes = String::from_iter(kinds.into_iter().map(Self::node));
        let nodes = format!("namespace _Nodes {{ using System.Collections.Generic;\n{nodes}}}\n");
        let harness = harness!("typed/Typed.cs");
        files.extend([file(NODES, nodes), harness.file()]);

        // The warning is about a repeated `using`.
        let arguments = ["-main:__quorun__.Typed", "-nowarn:105", NODES, harness.path];
        plan.spec.compile_args.extend(words(&arguments));
        if compiler(&plan.language) == Some("mcs") {
            // Exceptions then have line numbers.
            plan.spec.compile_args.push("-debug".to_owned());
            plan.language
                .env
                .entry("MONO_ENV_OPTIONS".to_owned())
                .or_default()
                .push_str(" --debug");
        }
        Ok(())
    }

    fn check(&self, signature: &Signature) -> Result<(), String> {
        let class = &signature.class;
        if signature
            .methods()
            .iter()
            .any(|method| method_name(method) == *class)
        {
            return Err(format!(
                "a method cannot have the name of its class, {class}"
            ));
        }
        if class == "System" {
            return Err("System is the namespace of the standard library".to_owned());
        }
        reflection::check_class::<Self>(signature)
    }
}

impl Declarations for CSharp {
    const UNSOLVED: &str = "throw new NotImplementedException();";

    fn type_name(ty: &Type) -> String {
        let name = Self::type_name;
        match ty {
            Type::Array(item) => name(item) + "[]",
            Type::List(item) => format!("IList<{}>", name(item)),
            Type::Map(key, value) => format!("IDictionary<{}, {}>", name(key), name(value)),
            Type::Optional(value) => match **value {
                Type::Int | Type::Long | Type::Double | Type::Bool | Type::Char => {
                    name(value) + "?"
                }
                _ => name(value),
            },
            Type::Node(kind) => kind.class().to_owned(),
            simple => simple.to_string(),
        }
    }

    fn method(method: &Method) -> String {
        let returns = method.returns.as_ref().map(Self::type_name);
        let returns = returns.as_deref().unwrap_or("void");
        let parameters = parameter_list(&method.parameters, parameter);
        format!("public {returns} {}({parameters})", method_name(method))
    }

    fn constructor(signature: &Signature) -> String {
        let parameters = parameter_list(signature.constructor(), parameter);
        format!("public {}({parameters})", identifier(&signature.class))
    }

    fn class_head(signature: &Signature) -> String {
        let mut head = format!("public class {} {{\n", identifier(&signature.class));
        if matches!(signature.shape, Shape::Class { .. }) {
            head.extend(["    ", &Self::constructor(signature), " {\n\n    }\n\n"]);
        }
        head
    }

    fn node(kind: NodeKind) -> String {
        let class = kind.class();
        let mut fields = String::new();
        let mut parameters = String::new();
        let mut assignments = String::new();
        for link in kind.links() {
            let (ty, default) = if link.is_list {
                ("IList<Node>", " ?? new List<Node>()")
            } else {
                (class, "")
            };
            fields.extend(["    public ", ty, " ", link.name, ";\n"]);
            parameters.extend([", ", ty, " ", link.name, " = null"]);
            assignments.extend(["        this.", link.name, " = ", link.name, default, ";\n"]);
        }

        format!(
            "public class {class} {{
    public int val;
{fields}    public {class}(int val = 0{parameters}) {{
        this.val = val;
{assignments}    }}
}}
"
        )
    }
}

fn compiler(language: &Language) -> Option<&str> {
    language.compile.as_ref()?.first()?.rsplit('/').next()
}

fn identifier(name: &str) -> String {
    if KEYWORDS.split(' ').any(|keyword| keyword == name) {
        return format!("@{name}");
    }
    name.to_owned()
}

fn method_name(method: &Method) -> String {
    let mut name = String::new();
    for part in method.name.split('_').filter(|part| !part.is_empty()) {
        let (first, rest) = part.split_at(1);
        name.extend([&first.to_ascii_uppercase(), rest]);
    }
    name
}

fn parameter(parameter: &Parameter) -> String {
    format!(
        "{} {}",
        CSharp::type_name(&parameter.ty),
        identifier(&parameter.name)
    )
}

/// Adds the assumed namespaces, behind the lines that must precede them.
fn with_usings(source: &str) -> String {
    const LEADING: [&str; 4] = ["#define ", "#undef ", "extern alias ", "global using "];

    let lines = Vec::from_iter(source.trim_start_matches('\u{feff}').split('\n'));
    let is_leading = |line: &&str| LEADING.iter().any(|start| line.starts_with(start));
    let count = lines
        .iter()
        .rposition(is_leading)
        .map_or(0, |last| last + 1);
    let added = format!("{USINGS}\n#line {}", count + 1);
    [&lines[..count], &[&added], &lines[count..]]
        .concat()
        .join("\n")
}

/// Returns the exception if .NET reports a stack overflow, and removes the frames of the harness
/// from that report. The harness cannot catch it.
pub fn stack_overflow(stderr: &mut Bytes) -> Option<Bytes> {
    let report = std::str::from_utf8(stderr).ok()?;
    let start = report.rfind("Stack overflow.\n")?;
    let (trace, _) = report[start..].split_once("   at __quorun__.")?;
    let length = trace
        .find("   at System.Reflection.")
        .unwrap_or(trace.len());
    stderr.truncate(start + length);
    Some(Bytes::from_static(b"System.StackOverflowException"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stack_overflow_keeps_the_frames_of_the_program() {
        let own = "printed\nStack overflow.\n   at Solution.F()\n";
        let callers = "   at System.Reflection.A.Invoke()\n   at __quorun__.Typed.Main()\n";
        let mut stderr = Bytes::from([own, callers].concat());
        assert!(stack_overflow(&mut stderr).is_some());
        assert_eq!(stderr, own);
        assert_eq!(stack_overflow(&mut stderr), None);
    }
}
