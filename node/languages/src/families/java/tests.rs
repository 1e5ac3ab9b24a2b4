use bytes::Buf;

use super::{Java, UNTYPED_HARNESS, classes, install, server};
use crate::plan::Plan;
use crate::signature::Signature;
use crate::support::Typed;

fn signature(class: &str, name: &str) -> Signature {
    let json =
        serde_json::json!({"class": class, "name": name, "parameters": [], "returns": "list<int>"});
    Signature::parse(&json.to_string(), None).unwrap()
}

fn take_list(request: &mut &[u8]) -> Vec<String> {
    let parts = (0..request.get_u32()).map(|_| {
        let length = request.get_u32() as usize;
        String::from_utf8(request.copy_to_bytes(length).to_vec()).unwrap()
    });
    parts.collect()
}

#[test]
fn running_compiler_gets_the_harness_separately() {
    let mut typed = Plan::example("java", &[("Main.java", "public class Solution {}")]);
    let mut untyped = typed.clone();
    Java.install(&mut typed, &signature("Solution", "f"))
        .unwrap();
    install(&mut untyped, UNTYPED_HARNESS, &[]).unwrap();

    for plan in [typed, untyped] {
        let request = server::request(&plan.language, &plan.spec).unwrap();
        let mut request = &request.message[..];
        assert_eq!(
            take_list(&mut request),
            ["-g", "-proc:none", "Solution.java"]
        );
        assert_eq!(take_list(&mut request).len(), 2);
        assert_eq!(take_list(&mut request).len(), 6);
    }
}

#[test]
fn only_missing_classes_are_added() {
    for (program, expected) in [
        (
            "class A { Pair p; ListNode n; Node m; }",
            "ListNode.java Pair.java",
        ),
        ("class A { Pair p; } record Pair() {} // TreeNode", ""),
        ("package a.b; class A { TreeNode n; }", "a/b/TreeNode.java"),
        ("import javafx.util.Pair;", "javafx/util/Pair.java"),
        ("import org.javatuples.*; class A { Pair p; }", ""),
    ] {
        let plan = Plan::example("java", &[("Main.java", program)]);
        let files = classes::missing(&plan, &[]).unwrap();
        let names = Vec::from_iter(files.into_iter().map(|file| file.name));
        assert_eq!(names.join(" "), expected, "{program}");
    }
}

#[test]
fn impossible_names_are_refused() {
    for (class, name) in [
        ("A", "new"),
        ("record", "f"),
        ("List", "f"),
        ("A", "notify"),
        ("A", "toString"),
    ] {
        assert!(
            Java.check(&signature(class, name)).is_err(),
            "{class}.{name}"
        );
    }
    assert_eq!(Java.check(&signature("Stack", "record")), Ok(()));
}
