//! Tests of the node's side. The cluster's tests run the harnesses.

use proptest::prelude::*;
use quorun_model::Calls;
use serde_json::{Value, json};

use super::{NodeKind, Signature};
use crate::CaseFormat;

/// Returns `f(a)` with this type for parameter and result, and further fields.
fn declared(ty: &str, fields: &Value) -> String {
    let mut signature =
        json!({"name": "f", "parameters": [{"name": "a", "type": ty}], "returns": ty});
    for (name, value) in fields.as_object().unwrap() {
        signature[name] = value.clone();
    }
    signature.to_string()
}

fn function(ty: &str, fields: &Value) -> Signature {
    Signature::parse(&declared(ty, fields), None).unwrap()
}

fn identity(ty: &str) -> Signature {
    function(ty, &json!({}))
}

fn input(signature: &Signature, arguments: &str) -> String {
    signature
        .input(arguments.as_bytes())
        .unwrap_or_else(|error| error.to_string())
}

fn result(signature: &Signature, arguments: &str, record: &str) -> String {
    signature
        .result(arguments.as_bytes(), record.as_bytes())
        .unwrap_or_else(|error| error.to_string())
}

fn expected(signature: &Signature, arguments: &str, returns: &str) -> String {
    signature
        .expected(Some(arguments.as_bytes()), returns.as_bytes())
        .unwrap_or_else(|error| error.to_string())
}

#[track_caller]
fn assert_begins(text: &str, beginning: &str) {
    assert!(text.starts_with(beginning), "{text}");
}

#[test]
fn wrong_signature_is_refused_with_its_path() {
    let parameters =
        |second: Value| json!({"parameters": [{"name": "a", "type": "TreeNode"}, second]});
    for (fields, path) in [
        (json!({"name": "f(); evil"}), "name"),
        (json!({"name": "Solution"}), "name"),
        (json!({"class": "A\nB"}), "class"),
        (json!({"returns": "void"}), "returns"),
        (json!({"returns": "set<int>"}), "returns"),
        (json!({"returns": "map<double,int>"}), "returns"),
        (
            json!({"returns": format!("int{}", "[]".repeat(9))}),
            "returns",
        ),
        (json!({"returns_copy_of": "a"}), "returns_copy_of"),
        (json!({"returns_length": true}), "returns_length"),
        (json!({"round_trip": true}), "round_trip"),
        (
            parameters(json!({"name": "A_", "type": "int"})),
            "parameters[1].name",
        ),
        (parameters(json!({"name": "b"})), "parameters[1].type"),
        (
            parameters(json!({"name": "b", "type": "ListNode", "node_of": "a"})),
            "parameters[1].node_of",
        ),
        (
            parameters(json!({"name": "b", "type": "int", "tail_of": "a"})),
            "parameters[1].tail_of",
        ),
    ] {
        let error = Signature::parse(&declared("int", &fields), None).unwrap_err();
        assert_eq!(error.path, format!("signature.{path}"), "{error}");
    }
    for (ty, index) in [("int", 0), ("int[]", 1)] {
        let error = Signature::parse(&declared(ty, &json!({})), Some(index)).unwrap_err();
        assert_eq!(error.path, "result_argument");
    }
}

#[test]
fn arguments_become_tables() {
    for (ty, arguments, tables) in [
        ("double[]", "[[1, 1e21]]", "[[1.0,1e21]]"),
        (
            "map<int, long?>",
            r#"[{"-1": null, "2": 3.0}]"#,
            r#"[{"-1":null,"2":3}]"#,
        ),
        (
            "ListNode[]",
            "[[[7,8],[],[9]]]",
            "[[[7,1],[8,-1],[9,-1]],[0,-1,2]]",
        ),
        (
            "TreeNode",
            "[[1,null,2,3]]",
            "[[[1,-1,1],[2,2,-1],[3,-1,-1]],0]",
        ),
        (
            "RandomNode",
            "[[[7,null],[8,0]]]",
            "[[[7,1,-1],[8,-1,0]],0]",
        ),
        (
            "NaryNode",
            "[[1,null,2,3,null,null,4]]",
            "[[[1,[1,2]],[2,[]],[3,[3]],[4,[]]],0]",
        ),
        ("GraphNode", "[[[2],[1]]]", "[[[1,[1]],[2,[0]]],0]"),
    ] {
        assert_eq!(input(&identity(ty), arguments), tables);
    }
}

#[test]
fn wrong_argument_is_refused_with_path_and_type() {
    for (ty, arguments, error) in [
        (
            "int",
            "[]",
            " should be a list with one item for each parameter (a)",
        ),
        (
            "int[][]",
            "[[[1],[2147483648]]]",
            "[0][1][0] should be of the type int",
        ),
        (
            "long",
            "[9223372036854775808]",
            "[0] should be of the type long",
        ),
        ("long", "[1.5]", "[0] should be of the type long"),
        ("double", "[1e999]", "[0] should be of the type double"),
        ("char", r#"["é"]"#, "[0] should be of the type char"),
        (
            "map<int,int>",
            r#"[{"01":1}]"#,
            "[0] should be a map with keys of the type int",
        ),
        (
            "map<char,int>",
            r#"[{"a":1,"a":2}]"#,
            "[0] should be a map that has each key once",
        ),
        ("TreeNode", "[[1,null,null,2]]", "[0][3] should be null"),
        ("NaryNode", "[[1,2]]", "[0][1] should be null"),
        ("RandomNode", "[[[1,1]]]", "[0][0][1] should be from 0 to 0"),
        ("GraphNode", "[[[],[]]]", "[0] should be a graph"),
    ] {
        assert_begins(
            &input(&identity(ty), arguments),
            &format!("arguments{error}"),
        );
    }
}

#[test]
fn expected_values_get_one_form() {
    let deep = format!("[1{}]", ",null,1".repeat(100_000));
    for (ty, returns, normal) in [
        ("TreeNode", "[1, 2, null, null]", "[1,2]"),
        ("TreeNode", &deep, &deep),
        ("NaryNode", &deep, &deep),
        ("ListNode", "null", "[]"),
        ("GraphNode", "[[3,2],[1],[1]]", "[[2,3],[1],[1]]"),
        ("bool", "1", "returns should be of the type bool, not 1"),
    ] {
        assert_eq!(expected(&identity(ty), "[]", returns), normal);
    }
}

#[test]
fn misshapen_result_is_explained() {
    let doubling = String::from_iter((1..64).map(|row| format!("[-1,0,{row},{row}],")));
    for (ty, record, error) in [
        ("int", "[[true]]", "should be of the type int"),
        (
            "ListNode",
            "[[0,[[0,7,1],[1,8,0]]]]",
            "has a cycle: the node with the val 8",
        ),
        (
            "ListNode",
            r#"[[0,[[0,"7",-1]]]]"#,
            "has a node whose val should be",
        ),
        ("ListNode", "[[1,[[0,7,-1]]]]", "cannot be read"),
        ("TreeNode", "[[0,[[0,7,1,1],[1,8,0,0]]]]", "has a cycle"),
        (
            "TreeNode",
            &format!("[[0,[{doubling}[-1,0,-1,-1]]]]"),
            "has more than",
        ),
        (
            "GraphNode",
            "[[0,[[-1,1,[1]],[-1,1,[0]]]]]",
            "should be the node 1",
        ),
    ] {
        assert_begins(
            &result(&identity(ty), "[]", record),
            &format!("the returned value {error}"),
        );
    }
}

#[test]
fn trees_may_share_subtrees() {
    let record = "[[0,[[-1,1,1,1],[-1,2,-1,-1]]]]";
    assert_eq!(result(&identity("TreeNode"), "[]", record), "[1,2,2]");
}

#[test]
fn copy_is_new_and_leaves_the_original() {
    let copy = function("RandomNode", &json!({"returns_copy_of": "a"}));
    let judge = |record| result(&copy, "[[[7,0]]]", record);
    assert_eq!(judge("[[0,1,[[-1,7,-1,0],[0,7,-1,1]]]]"), "[[7,0]]");
    assert!(judge("[[0,1,[[-1,7,-1,1],[0,7,-1,1]]]]").ends_with("is the original one"));
    assert!(judge("[[0,1,[[-1,7,-1,0],[0,7,0,1]]]]").ends_with("has changed a itself"));
}

#[test]
fn reference_is_judged_by_identity() {
    let parameters =
        json!([{"name": "a", "type": "ListNode"}, {"name": "pos", "type": "int", "tail_of": "a"}]);
    let entry = function(
        "ListNode",
        &json!({"parameters": parameters, "returns_node_of": "a"}),
    );
    assert_eq!(input(&entry, "[[5,5],1]"), "[[[5,1],[5,1]],0,1]");
    assert_begins(&input(&entry, "[[5,5],2]"), "arguments[1] should be -1 or");
    assert_begins(
        &expected(&entry, "[[5,5],1]", "5"),
        "returns should be -1 or",
    );
    assert_eq!(result(&entry, "[[5,5],1]", "[[0,[[1,5,0]]]]"), "1");
    assert!(result(&entry, "[[5,5],1]", "[[0,[[-1,5,0]]]]").contains("not another node"));
}

#[test]
fn list_can_begin_within_another() {
    let parameters = json!([
        {"name": "a", "type": "ListNode"}, {"name": "b", "type": "ListNode"},
        {"name": "skip", "type": "int", "tail_of": "b", "node_of": "a"},
    ]);
    let meet = function("ListNode", &json!({"parameters": parameters}));
    assert_eq!(input(&meet, "[[7,8],[],1]"), "[[[7,1],[8,-1]],0,1,1]");
}

#[test]
fn changed_argument_must_be_reachable() {
    let fields = json!({"parameters": [{"name": "a", "type": "int[]", "passed": false}]});
    let error = Signature::parse(&declared("int", &fields), Some(0)).unwrap_err();
    assert_eq!(error.path, "result_argument");
}

#[test]
fn only_the_returned_length_counts() {
    let json = declared("int[]", &json!({"returns": "int", "returns_length": true}));
    let unique = Signature::parse(&json, Some(0)).unwrap();
    assert_eq!(result(&unique, "[]", r#"[[1,[4,"_"]]]"#), "[4]");
    assert!(result(&unique, "[]", "[[3,[4,4]]]").contains("from 0 to 2"));
}

#[test]
fn each_call_has_the_types_of_its_method() {
    let methods = json!([{"name": "put", "parameters": [{"name": "a", "type": "int"}]}, {"name": "get", "returns": "int"}]);
    let class = Signature::parse(
        &json!({"class": "Cell", "methods": methods}).to_string(),
        None,
    )
    .unwrap();
    let calls = r#"[["Cell","put","get"],[[],[4],[]]]"#;
    assert_eq!(input(&class, calls), "[[[0,4],[1]]]");
    assert_begins(
        &input(&class, &calls.replace("get", "pop")),
        "arguments[0][2] should be one of",
    );
    assert_begins(
        &input(&class, &calls.replace('4', "[]")),
        "arguments[1][1][0] should be",
    );
    assert_begins(
        &expected(&class, calls, "[null,4,4]"),
        "returns[1] should be null",
    );
    assert_eq!(result(&class, calls, "[[null],[4]]"), "[null,null,4]");
    assert_begins(
        &result(&class, calls, "[[null],[null]]"),
        "in call 3 (get), the returned",
    );
}

#[test]
fn nested_types_are_listed_once_from_within() {
    let signature = function("map<int,TreeNode[]>", &json!({"returns": "int?"}));
    let names = Vec::from_iter(signature.types().into_iter().map(ToString::to_string));
    assert_eq!(
        names.join(" "),
        "int TreeNode TreeNode[] map<int,TreeNode[]> int?"
    );
    assert_eq!(signature.node_kinds(), [NodeKind::Tree]);
}

#[test]
fn trees_and_collections_can_repeat_nodes() {
    for (ty, repeats) in [
        ("TreeNode", true),
        ("ListNode[]", true),
        ("ListNode", false),
        ("int[][]", false),
    ] {
        assert_eq!(identity(ty).result_can_repeat_nodes(), repeats, "{ty}");
        let changed = Signature::parse(&declared(ty, &json!({"returns": "void"})), Some(0));
        assert_eq!(changed.unwrap().result_can_repeat_nodes(), repeats, "{ty}");
    }
}

#[test]
fn calls_on_an_object_keep_their_order() {
    let class = json!({"class": "Queue", "methods": [{"name": "pop", "returns": "int[]"}]});
    for (any_order, depth, refused) in [
        (true, 1, Some("any_order")),
        (false, 0, Some("any_order_depths")),
        (false, 1, None),
    ] {
        let calls = Calls {
            signature: Some(class.to_string()),
            any_order,
            any_order_depths: vec![depth],
            ..Calls::default()
        };
        let path = CaseFormat::of(&calls).err().map(|error| error.path);
        assert_eq!(path.as_deref(), refused);
    }
}

proptest! {
    /// However a program has linked its nodes, the result is an error or valid notation.
    #[test]
    fn any_links_are_handled(
        kind in prop::sample::select(&NodeKind::ALL[..]),
        links in prop::collection::vec([-4..4_i32, -4..4, -4..4], 4),
    ) {
        let rows = links.iter().zip(1..).map(|(links, val)| {
            let mut row = vec![json!(-1), json!(val)];
            if kind.has_list() {
                row.push(links.iter().copied().filter(|link| *link >= 0).collect());
            } else {
                row.extend(links[..kind.links().len()].iter().map(|link| json!(link.max(&-1))));
            }
            row
        });
        let record = json!([[0, Vec::from_iter(rows)]]).to_string();
        let signature = identity(kind.name());
        if let Ok(result) = signature.result(b"[]", record.as_bytes()) {
            prop_assert_eq!(expected(&signature, "[]", &result), result);
        }
    }
}
