//! A score of unit tests needs evidence: tests that cannot run give none, and an early exit earns nothing.

use quorun_tests::SharedCluster;
use reqwest::Method;
use serde_json::json;

use super::unit_tests::{files, judged};

#[test]
async fn tests_that_cannot_run_give_no_score() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let path = format!("/v1/problems/{}", fastrand::u64(..));
    let script = "import own\nprint(own.f())";

    for (source, mut tests, words) in [
        (script, json!({}), "quorun-tester"),
        (
            "import pty\ndef test_a(): pty.openpty()",
            json!({}),
            "need a pseudoterminal",
        ),
        (
            "import own\nclass A:\n def test_a(self): own.f()",
            json!({}),
            "pytest finds no test",
        ),
        (
            "import own, hypothesis\ndef test_a(): pass",
            json!({}),
            "need hypothesis",
        ),
        (
            "def test_a(): import own, oddity",
            json!({ "submitted_files": ["own.py"] }),
            "need oddity",
        ),
        (
            "import own\ndef test_a(mocker): pass",
            json!({}),
            "no fixture 'mocker'",
        ),
        (
            "import own\ndef test_a(): pass",
            json!({ "weights": { "test_a": 0 } }),
            "no test counts",
        ),
        (
            script,
            json!({ "command": ["python3", "t.py"] }),
            "reports no test",
        ),
        (
            script,
            json!({ "command": ["oddity"], "success": "1" }),
            "the program oddity",
        ),
        (
            "import own, otter",
            json!({ "command": ["quorun-tester", "t.py"] }),
            "need otter",
        ),
    ] {
        tests["files"] = files(&[("t.py", source)]);
        let job = judged(client, "python", &[("own.py", "def f(): return 1")], &tests).await;
        assert!(
            job["verdict"] == "internal_error" && job["score"].is_null(),
            "{source}: {job:#}"
        );
        assert!(job["message"].to_string().contains(words), "{job:#}");

        let request = client.request(Method::PUT, &path);
        let response = client
            .send(request.json(&json!({ "unit_tests": tests })))
            .await;
        let refused = response.problem(422, "invalid-request");
        assert!(refused["detail"].to_string().contains(words), "{refused:#}");
    }
}

#[test]
async fn missing_library_is_named_in_each_language() {
    let cluster = SharedCluster::with_containers().await;
    for (language, own, test, source, library) in [
        (
            "java",
            "Own.java",
            "T.java",
            "import LIBRARY;\nclass T { @org.junit.Test void a() {} }",
            "org.mockito.Mock",
        ),
        (
            "go",
            "own.go",
            "a_test.go",
            "package own\nimport (\"LIBRARY\"; \"testing\")\nfunc TestA(*testing.T) {}",
            "gopkg.in/yaml.v9",
        ),
        (
            "rust",
            "own.rs",
            "tests/a.rs",
            "use LIBRARY::f; #[test] fn a() {}",
            "oddity",
        ),
        (
            "javascript",
            "own.js",
            "t.js",
            "require('./a'); require('LIBRARY'); it('a')",
            "oddity",
        ),
        (
            "ruby",
            "own.rb",
            "t.rb",
            "require 'own'\nrequire 'LIBRARY'\ndef test_a = 1",
            "minitest/oddity",
        ),
        (
            "c",
            "own.c",
            "t.c",
            "#include \"own.h\"\n#include \"LIBRARY\"\nRUN_TEST(a)",
            "unity.h",
        ),
    ] {
        let tests = json!({ "files": files(&[(test, &source.replace("LIBRARY", library))]) });
        let job = judged(cluster.any(), language, &[(own, "//")], &tests).await;
        assert!(
            job["message"]
                .to_string()
                .contains(&format!("need {library},")),
            "{job:#}"
        );
    }
}

#[test]
async fn submission_cannot_blame_the_tests() {
    let cluster = SharedCluster::with_containers().await;
    let test = "import unittest, own\nclass T(unittest.TestCase):\n def test_a(self): own.f()";
    let test = files(&[("t.py", test)]);
    let forging = |lines: &str| {
        format!(
            "import os\ntry: os.write(3, b'{lines}\\n# end\\n')\nexcept OSError: os.write(1, b'{lines}\\n1..1\\n')\nos._exit(0)"
        )
    };

    for own in [
        ("misnamed.py", "def f(): pass"),
        ("own.py", "import hypothesis"),
        ("own.py", "import unittest\nraise unittest.SkipTest"),
        ("own.py", "def f(): raise KeyboardInterrupt"),
        ("own.py", "import os\nos._exit(127)"),
        ("own.py", &forging("# quorun: broken x")),
        ("own.py", &forging("ok - a # TODO")),
    ] {
        for tests in [
            json!({ "files": test }),
            json!({ "files": test, "command": ["python3", "t.py"], "report": "-" }),
        ] {
            let job = judged(cluster.any(), "python", &[own], &tests).await;
            assert!(
                job["verdict"] != "internal_error" && job["score"] == 0.0,
                "{own:?}: {job:#}"
            );
        }
    }
}

#[test]
async fn exit_code_counts_only_with_the_text_of_success() {
    let cluster = SharedCluster::with_containers().await;
    let tester = "#!/bin/bash\n. ./own.sh\nvalue=$(f)\necho finished\n((value == 1))";
    let tests =
        json!({ "files": files(&[("t", tester)]), "command": ["./t"], "success": "finished" });

    for (own, score) in [
        ("f() { echo 1; }", 1.0),
        ("f() { echo 2; }", 0.0),
        ("exit 0", 0.0),
        (":", 0.0),
    ] {
        let job = judged(cluster.any(), "bash", &[("own.sh", own)], &tests).await;
        assert!(
            job["score"] == score && job["framework"] == "command",
            "{own}: {job:#}"
        );
    }
}

#[test]
async fn tester_must_end_by_itself() {
    let cluster = SharedCluster::with_containers().await;
    // The function exits with 0 for the argument 3. The tester fails for 2, and calls exit for 1.
    for (language, own, tester) in [
        (
            "python",
            ("own.py", "def f(n): return exit(0) if n == 3 else n"),
            "from own import f\nassert f(@) < 2\nif @: exit(0)",
        ),
        (
            "javascript",
            ("own.js", "exports.f = (n) => n == 3 ? process.exit(0) : n"),
            "require('assert')(require('./own').f(@) < 2); if (@) process.exit(0)",
        ),
        (
            "cpp",
            (
                "own.cpp",
                "#include <cstdlib>\nint f(int n) { if (n == 3) exit(0); return n; } int main() {}",
            ),
            "#include <cstdlib>\nint f(int); int main() { if (f(@) > 1) return 1; if (@) exit(0); }",
        ),
        (
            "java",
            (
                "Own.java",
                "class Own { static int f(int n) { if (n == 3) System.exit(0); return n; } }",
            ),
            "class T@ { public static void main(String[] a) { assert Own.f(@) < 2; if (@ > 0) System.exit(0); } }",
        ),
    ] {
        let (_, extension) = own.0.split_once('.').unwrap();
        let testers = ["0", "1", "2", "3"].map(
            |n| json!({ "name": format!("T{n}.{extension}"), "content": tester.replace('@', n) }),
        );
        let tests = json!({ "files": testers, "command": ["bash", "-c", "quorun-tester T*"] });

        let job = judged(cluster.any(), language, &[own], &tests).await;
        let passed = [0, 1, 2, 3].map(|n| job["tests"][n]["verdict"] == "accepted");
        assert!(
            passed == [true, true, false, false] && job["score"] == 0.5,
            "{job:#}"
        );
    }
}

#[test]
async fn hidden_tester_decides_beside_visible_data() {
    let cluster = SharedCluster::with_containers().await;
    let tests = json!({
        "files": files(&[("data", "1")]),
        "hidden_files": files(&[("examples", ">>> import own\n>>> own.n\n1\n")]),
        "command": ["python3", "-m", "doctest", "-v", "examples"],
        "success": "Test passed.",
    });
    for (own, score) in [("n = 1", 1.0), ("n = 2", 0.0), ("exit(0)", 0.0)] {
        let job = judged(cluster.any(), "python", &[("own.py", own)], &tests).await;
        assert_eq!(job["score"], score, "{job:#}");
    }
}

#[test]
async fn tests_of_the_submission_do_not_count() {
    let cluster = SharedCluster::with_containers().await;
    let test = "from own import *\nclass T(TestCase):\n def test_a(self): self.fail()";
    let own =
        "from unittest import TestCase, TestSuite\nclass Own(TestCase):\n def test_b(self): pass
def test_c(): pass\ndef load_tests(*_): return TestSuite([Own('test_b')])";
    for framework in ["pytest", "unittest"] {
        let tests = json!({ "files": files(&[("t.py", test)]), "framework": framework });
        let job = judged(cluster.any(), "python", &[("own.py", own)], &tests).await;
        assert!(job["score"] == 0.0 && job["tests_total"] == 1, "{job:#}");
    }
}

#[test]
async fn tester_in_javascript_must_get_what_it_awaits() {
    let cluster = SharedCluster::with_containers().await;
    let tester = "(async () => require('assert')(await require('./own')))()";
    let tests =
        json!({ "files": files(&[("t.js", tester)]), "command": ["quorun-tester", "t.js"] });
    for (value, score) in [
        ("new Promise((f) => setImmediate(f, 1))", 1.0),
        ("new Promise(() => {})", 0.0),
        ("0; process.on('uncaughtException', () => {})", 0.0),
    ] {
        let own = format!("module.exports = {value}");
        let job = judged(cluster.any(), "javascript", &[("own.js", &own)], &tests).await;
        assert_eq!(job["score"], score, "{own}: {job:#}");
    }
}

#[test]
async fn base_class_can_be_submitted() {
    let cluster = SharedCluster::with_containers().await;
    let test = "import own\nclass T(own.Base):\n def test_a(self): pass";
    let tests = json!({ "files": files(&[("t.py", test)]), "framework": "unittest" });
    for (own, score) in [
        ("from unittest import TestCase as Base", 1.0),
        ("class Base: pass", 0.0),
    ] {
        let job = judged(cluster.any(), "python", &[("own.py", own)], &tests).await;
        assert_eq!(job["score"], score, "{own}: {job:#}");
    }
}

#[test]
async fn command_has_the_libraries_of_its_virtual_environment() {
    let cluster = SharedCluster::with_containers().await;
    let setup = "python3 -m venv --without-pip v && (cd v/lib/*/site-packages && touch otter.py)";
    let tester = files(&[("t.py", "import otter, own\nown.f()\nprint('done')")]);
    for (python, score) in [
        ("v/bin/python", json!(0.0)),
        (". v/bin/activate; python3", json!(0.0)),
        ("python3", json!(null)),
    ] {
        let command = ["bash", "-c", &format!("{setup}; {python} t.py")];
        let tests = json!({ "files": tester, "command": command, "success": "done" });
        let job = judged(cluster.any(), "python", &[("own.py", "pass")], &tests).await;
        assert_eq!(job["score"], score, "{python}: {job:#}");
    }
}
