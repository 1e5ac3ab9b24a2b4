//! What a failed submission tells its author.

use quorun_tests::{Cluster, SharedCluster, Tokens};
use serde_json::json;

use super::practice::{assert_has, assert_no_secret, program, put, signature, whole, with};
use super::{column, limits};

#[test]
async fn only_first_failure_is_revealed() {
    let tokens = Tokens::new();
    let admin = tokens.draw("admin", "admin", &[]);
    let own = ["author", "learner"].map(|name| tokens.draw(name, "submit", &[]));
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&admin)).await;
    let [author, learner] = own.map(|token| cluster.any().bearing(&token));

    let long = json!("bad".repeat(1000)).to_string();
    let cases = ["\"SECRET\"", &long, "\"bad SECRET\""]
        .map(|text| json!({ "stdin": format!("[{text}]"), "expected": text, "hidden": true }));
    let common = json!({ "feedback": "first_failure", "shared_with": ["*"], "tests": cases });
    let body = "print(x)\nif 'bad' in x: raise KeyError('why')";
    for (name, fields, job, input) in [
        (
            "called",
            json!({ "signature": signature("string", "string"), "share_process": true }),
            program(&format!("{body}\nreturn x")),
            "arguments",
        ),
        (
            "printed",
            json!({ "parallel": 2 }),
            json!({ "language": "python", "source": format!("x = input()[1:-1]\n{body}") }),
            "stdin",
        ),
    ] {
        put(&author, name, &with(fields, &common)).await.expect(201);
        let job = with(job, &json!({ "problem": format!("author/{name}") }));
        let done = learner.run(&job).await;
        assert_eq!(column(&done, "revealed"), json!([null, true]), "{done}");
        for shown in [&done, &whole(&learner, &done).await] {
            let case = &shown["tests"][1];
            assert_has(&case[input], &"bad".repeat(1000));
            assert_has(&case["stderr"], "line ");
            assert_has(&shown["message"], "KeyError: 'why'");
            assert_eq!(case["expected"], long);
            assert_no_secret(shown);
        }
    }

    let wrong = program("return x.replace('bad', 'sad')");
    let done = learner
        .run(&with(wrong, &json!({ "problem": "author/called" })))
        .await;
    assert_eq!(done["tests"][1]["returned"], long.replace("bad", "sad"));
}

#[test]
async fn exception_is_named_without_the_hidden_input() {
    let cluster = SharedCluster::with_containers().await;
    let cases =
        json!([{ "stdin": "Shown" }, { "stdin": "SECRET", "expected": "", "hidden": true }]);
    #[rustfmt::skip] // a table
    let programs = [
        ("python", "{}[input()]", "KeyError"),
        ("python", "raise type(input(), (Exception,), {})", "other exception"),
        ("javascript", "null[require('fs').readFileSync(0, 'utf8')]", "TypeError"),
        ("ruby", "Integer(gets)", "ArgumentError"),
        ("php", "<?php throw new ValueError(fgets(STDIN));", "ValueError"),
        ("perl", "die <STDIN>", "die"),
        ("bash", "$(cat)", "error: command not found"),
        ("java", "class Main { public static void main(String[] a) { Long.parseLong(IO.readln()); } }", "java.lang.NumberFormatException"),
        ("cpp", "#include <iostream>\nint main() { std::string s; std::cin >> s; throw std::out_of_range(s); }", "std::out_of_range"),
        ("go", "package main\nimport \"fmt\"\nfunc main() { s := \"\"; fmt.Scan(&s); panic(s) }", "panic"),
        ("rust", "fn main() { panic!(\"{:?} overflow\", std::io::stdin().lines().next()) }", "panic: overflow"),
    ];
    for (language, source, name) in programs {
        let job =
            json!({ "language": language, "source": source, "tests": cases, "limits": limits() });
        let done = cluster.any().run(&job).await;
        assert_eq!(done["tests"][1]["exception"], name, "{done}");
        assert_has(&done["tests"][1]["message"], name);
        assert_has(&done["tests"][0]["message"], "Shown");
        assert_has(&done["message"], "Shown");
        assert_no_secret(&done);
    }
}

#[test]
async fn invalid_input_names_its_constraint() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let problem = json!({
        "signature": signature("int", "int"), "tests": [{ "arguments": [1], "returns": 1 }], "keep_solution": true,
        "solution": program("assert 1 / x > 0, 'invalid input: x must be positive' # SECRET\nreturn x"),
    });
    put(client, "constrained", &problem).await.expect(201);
    let custom = json!({ "problem": "constrained", "custom_tests": [{ "arguments": [-1] }, { "arguments": [0] }] });
    let done = client.run(&with(program("return x"), &custom)).await;
    assert_eq!(
        done["message"],
        "test 1 of 2: invalid input: x must be positive"
    );
    assert_eq!(done["cause"]["reason"], "invalid_input");
    assert_has(&done["tests"][1]["message"], "own solution fails");
    assert_no_secret(&whole(client, &done).await);
}

#[test]
async fn sanitizer_finds_a_read_behind_the_argument() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let problem = json!({
        "signature": signature("int[]", "int"), "share_process": true, "solution": program("return 0"),
        "compile_args": { "c": ["-fsanitize=address"], "c++": ["-fsanitize=address"] },
        "tests": [{ "arguments": [[1, 0]], "returns": 0, "hidden": true }, { "arguments": [[1]], "returns": 0, "hidden": true }],
    });
    put(client, "sanitized", &problem).await.expect(201);
    for (language, source) in [
        ("c", "int f(int* x, int xSize) { return x[1]; }"),
        (
            "cpp",
            "struct Solution { int f(vector<int>& x) { return x[1]; } };",
        ),
    ] {
        let job = json!({ "problem": "sanitized", "language": language, "source": source });
        let done = client.run(&job).await;
        assert_eq!(done["tests_passed"], 1, "{done}");
        assert_eq!(
            done["tests"][1]["exception"],
            "AddressSanitizer: heap-buffer-overflow"
        );
    }
}

#[test]
async fn go_has_both_versions_of_gods() {
    let cluster = SharedCluster::with_containers().await;
    let source = "var hashmap struct{ N int }
        func f(x int) int {
            tree := redblacktree.New[int, int]()
            queue := priorityqueue.NewWith(utils.IntComparator)
            for n := range x { tree.Put(n, n); queue.Enqueue(n) }
            return tree.Right().Key + queue.Size() + hashmap.N
        }";
    // With an argument, the image does not take its shortcut.
    for args in [json!([]), json!(["-tags=any"])] {
        let job = json!({
            "language": "go", "source": source, "compile_args": args, "limits": limits(),
            "signature": signature("int", "int"), "tests": [{ "arguments": [3], "returns": 5 }],
        });
        let done = cluster.any().run(&job).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
    }
}

#[test]
async fn word_of_another_type_names_its_field() {
    let cluster = SharedCluster::with_containers().await;
    for value in [json!(true), json!(1), json!([]), json!({})] {
        let problem = json!({ "feedback": value, "tests": [{ "expected": "1" }] });
        let refused = put(cluster.any(), "mistyped", &problem).await;
        assert_eq!(refused.expect(422)["detail"], "feedback should be a string");
    }
}
