//! The classes that the problems of LeetCode assume: nodes and `Pair`.
//!
//! Each has a file of its own, so that an error at the end of the program is reported there.

use quorun_model::SourceFile;

use super::{is_source, layout};
use crate::families::reflection::available_nodes;
use crate::harness::harness;
use crate::plan::{Plan, TooLarge, file, text};
use crate::signature::NodeKind;
use crate::tokens::tokens;

/// Returns the classes that a program uses, but does not declare.
pub(super) fn missing(plan: &Plan, kinds: &[NodeKind]) -> Result<Vec<SourceFile>, TooLarge> {
    let mut sources = Vec::new();
    let mut unread = None;
    for file in plan.spec.files.iter().filter(|file| is_source(&file.name)) {
        match text(file) {
            Ok(source) => sources.push(source),
            Err(error) => unread = Some(error),
        }
    }
    let tokens = Vec::from_iter(sources.iter().flat_map(|source| tokens(source)));
    let declared = Vec::from_iter(
        sources
            .iter()
            .flat_map(|source| layout::declared_types(source)),
    );
    let is_missing = |name| tokens.contains(&name) && !declared.contains(&name);

    let program = plan.program()?;
    let package = layout::package(&program);
    let mut classes = Vec::new();
    for kind in available_nodes(kinds) {
        if is_missing(kind.class()) {
            classes.push(node_file(&package, kind));
        }
    }
    if let Some(error) = unread {
        // That source may declare them.
        return if classes.is_empty() {
            Ok(classes)
        } else {
            Err(error)
        };
    }

    let pair = harness!("typed/Pair.java").source;
    if tokens
        .windows(3)
        .any(|name| name == ["javafx", ".", "util"])
    {
        classes.push(class_file(&["javafx", "util"], "Pair", pair));
    } else if is_missing("Pair") && !imports_whole_library(&tokens) {
        classes.push(class_file(&package, "Pair", pair));
    }

    classes.retain(|class| plan.spec.files.iter().all(|file| file.name != class.name));
    Ok(classes)
}

/// Returns whether all of a package outside the JDK is imported. It may have its own `Pair`.
fn imports_whole_library(tokens: &[&str]) -> bool {
    tokens.split(|token| *token == ";").any(|statement| {
        matches!(statement, ["import", root, .., "*"] if !["java", "javax", "static"].contains(root))
    })
}

fn class_file(package: &[&str], name: &str, code: &str) -> SourceFile {
    if package.is_empty() {
        return file(&format!("{name}.java"), code.to_owned());
    }
    let path = format!("{}/{name}.java", package.join("/"));
    file(&path, format!("package {}; {code}", package.join(".")))
}

/// Returns the source of a node's class, in the directory of its package.
pub(crate) fn node_file(package: &[&str], kind: NodeKind) -> SourceFile {
    let code = format!(
        "import java.util.ArrayList; import java.util.List;\npublic {}",
        node(kind)
    );
    class_file(package, kind.class(), &code)
}

/// Returns the class of a node.
pub(super) fn node(kind: NodeKind) -> String {
    let class = kind.class();
    let mut fields = String::new();
    let mut parameters = String::new();
    let mut assignments = String::new();
    for link in kind.links() {
        let (ty, initial) = if link.is_list {
            ("List<Node>", " = new ArrayList<>()")
        } else {
            (class, "")
        };
        fields.extend(["    public ", ty, " ", link.name, initial, ";\n"]);
        parameters.extend([", ", ty, " ", link.name]);
        assignments.extend([" this.", link.name, " = ", link.name, ";"]);
    }

    format!(
        "class {class} {{
    public int val;
{fields}    public {class}() {{}}
    public {class}(int val) {{ this.val = val; }}
    public {class}(int val{parameters}) {{ this.val = val;{assignments} }}
}}
"
    )
}
