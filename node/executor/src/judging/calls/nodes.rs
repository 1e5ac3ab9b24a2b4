//! The types `ListNode` and `TreeNode`, as the problems of LeetCode assume them.
//!
//! A compiler needs their declarations. The harnesses convert between them and lists.

use quorun_ledger::job::JobSpec;

use crate::tokens::tokens;

/// Names of the types, and of their links.
const NODES: [(&str, &[&str]); 2] = [("ListNode", &["next"]), ("TreeNode", &["left", "right"])];

/// Returns the code that a job needs for the nodes that it uses, if its language has a source of this
/// name. A program may declare them itself.
pub(super) fn declarations(spec: &JobSpec, source: &str) -> String {
    let extension = source.rsplit('.').next().unwrap_or_default();
    let texts = spec.files.iter().filter(|file| {
        let end = file.name.rsplit('.').next().unwrap_or_default();
        end == extension || ["h", "hpp"].contains(&end)
    });
    let texts = Vec::from_iter(
        texts.map(|file| String::from_utf8_lossy(file.content.inline().unwrap_or_default())),
    );
    let texts = texts.iter().filter(|text| text.contains("Node"));
    let tokens = Vec::from_iter(texts.flat_map(|text| tokens(text)));
    let mut code = String::new();
    for (name, links) in NODES.into_iter().filter(|(name, _)| tokens.contains(name)) {
        let is_declared = tokens.windows(3).any(|near| match *near {
            [_, other, _] if other != name => false,
            // In C++, `struct` can also precede a use.
            [
                "class" | "enum" | "interface" | "record" | "struct" | "type" | "using",
                _,
                next,
            ] => next != "*",
            // An import of Java, a `typedef`, and a list of types in Go.
            ["." | "}", _, ";"] | [_, _, "struct"] => true,
            _ => false,
        });
        if !is_declared {
            code += &declaration(extension, name, links);
        }
    }
    code
}

fn declaration(extension: &str, name: &str, links: &[&str]) -> String {
    let each = |text: &str| String::from_iter(links.iter().map(|link| text.replace('@', link)));
    let code = match extension {
        "ts" => format!(
            "declare class $ {{ val: number; {}constructor(val?: number{}); }}",
            each("@: $ | null; "),
            each(", @?: $ | null")
        ),
        "java" => format!(
            "class $ {{ int val; {}$() {{}} $(int val) {{ this.val = val; }} $(int val{}) {{ this(val); {}}} }}",
            each("$ @; "),
            each(", $ @"),
            each("this.@ = @; ")
        ),
        "cpp" => format!(
            "struct $ {{ int val; {}$(int val = 0{}) : val(val){} {{}} }};",
            each("$ *@; "),
            each(", $ *@ = nullptr"),
            each(", @(@)")
        ),
        "go" if links.len() == 1 => "type $ struct { Val int; Next *$ }".to_owned(),
        "go" => "type $ struct { Val int; Left, Right *$ }".to_owned(),
        "rs" => format!(
            "#[derive(Clone, Debug, PartialEq, Eq)] pub struct $ {{ pub val: i32, {} }} \
             impl $ {{ pub fn new(val: i32) -> Self {{ Self {{ val, {} }} }} }}",
            each(match links.len() {
                1 => "pub @: Option<Box<$>>, ",
                _ => "pub @: Option<std::rc::Rc<std::cell::RefCell<$>>>, ",
            }),
            each("@: None, ")
        ),
        _ => return String::new(),
    };
    format!("\n{}\n", code.replace('$', name))
}
