use serde_json::{Value, json};

use super::*;
use crate::Interface;

fn signature(json: &Value) -> Signature {
    Signature::parse(&json.to_string(), None).unwrap()
}

#[test]
fn wrapper_replaces_only_the_entrypoint() {
    let names = ["src/a.c", "src/call-by-tests.c", "other.c"];
    let mut plan = Plan::example("c", &names.map(|name| (name, "program")));
    assert!(compile_wrapper(&mut plan, "wrapper"));
    assert_eq!(plan.program().unwrap(), "program");

    let mut command = plan.language.compile.unwrap();
    command.retain(|word| word.ends_with(".c"));
    assert_eq!(command, ["src/_call-by-tests.c", "src/call-by-tests.c"]);
}

#[test]
fn unknown_command_compiles_the_harness_in_the_entrypoint() {
    let mut plan = Plan::example("c", &[("main.c", "void f() {}")]);
    plan.language.compile = Some(vec!["make".to_owned()]);
    let function = signature(&json!({"name": "f", "parameters": [], "returns": "int"}));
    Interface::Code(function).install(&mut plan).unwrap();
    assert!(plan.program().unwrap().contains("quorun_next_case"));
}

#[test]
fn only_global_definitions_replace_a_node() {
    for (source, expected) in [
        ("struct Node { int val; };", true),
        ("type (\nNode struct{})", true),
        ("typedef struct Node Node; struct Node last;", false),
        ("class Solution { struct Node {}; };", false),
        ("/* struct Node {}; */ Node *f();", false),
    ] {
        assert_eq!(defines(&tokens(source), "Node"), expected, "{source}");
    }
}

#[test]
fn starters_avoid_names_that_are_taken() {
    let parameters = json!([
        {"name": "a", "type": "int[]"},
        {"name": "aSize", "type": "int"},
        {"name": "for", "type": "bool"},
    ]);
    let method = json!({"name": "free", "parameters": parameters, "returns": "int"});
    let class = signature(&json!({"class": "Pool", "constructor": [], "methods": [method]}));
    for (language, expected) in [
        (
            "c",
            "poolFree_(Pool* obj, int* a, int aSize, int aSize_, bool for_)",
        ),
        ("cpp", "free(vector<int>& a, int aSize, bool for_)"),
        ("go", "Free(a []int, aSize int, for_ bool)"),
        (
            "rust",
            "free(&mut self, a: Vec<i32>, a_size: i32, for_: bool)",
        ),
    ] {
        let code = Interface::Code(class.clone())
            .starter(&Plan::example(language, &[("", "")]).language)
            .unwrap();
        assert!(code.contains(expected), "{code}");
    }
}
