//! The types `ListNode` and `TreeNode`, as the problems of LeetCode assume them.
//!
//! A compiler needs their declarations. The harnesses convert between them and lists.

use quorun_model::SourceFile;

use crate::harness::Harness;
use crate::plan::{TooLarge, text};
use crate::tokens::tokens;

/// The declarations of the nodes in one language.
pub(crate) struct NodeTypes {
    pub(crate) list: Harness,
    pub(crate) tree: Harness,
    /// Returns whether a file of this name can use or declare them.
    pub(crate) is_source: fn(&str) -> bool,
}

impl NodeTypes {
    /// Returns the declarations of the nodes that a program uses, but does not declare.
    pub(crate) fn missing(&self, files: &[SourceFile]) -> Result<String, TooLarge> {
        let mut sources = Vec::new();
        let mut unread = None;
        for file in files.iter().filter(|file| (self.is_source)(&file.name)) {
            match text(file) {
                Ok(source) if source.contains("Node") => sources.push(source),
                Ok(_) => {}
                Err(error) => unread = Some(error),
            }
        }

        let tokens = Vec::from_iter(sources.iter().flat_map(|source| tokens(source)));
        let mut code = String::new();
        for (name, declaration) in [("ListNode", self.list), ("TreeNode", self.tree)] {
            if tokens.contains(&name) && !declares(&tokens, name) {
                code.extend(["\n", declaration.source]);
            }
        }

        match unread {
            // That source may declare them.
            Some(error) if !code.is_empty() => Err(error),
            _ => Ok(code),
        }
    }
}

fn declares(tokens: &[&str], name: &str) -> bool {
    const KEYWORDS: [&str; 7] = [
        "class",
        "enum",
        "interface",
        "record",
        "struct",
        "type",
        "using",
    ];
    let mut mentions = tokens.windows(3).filter(|near| near[1] == name);
    mentions.any(|near| match *near {
        // In C++, `struct` can also precede a use.
        [keyword, _, next] if KEYWORDS.contains(&keyword) => next != "*",
        // An import of Java, a `typedef`, and a list of types in Go.
        ["." | "}", _, ";"] | [_, _, "struct"] => true,
        _ => false,
    })
}
