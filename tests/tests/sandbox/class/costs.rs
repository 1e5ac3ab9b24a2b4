//! What unit tests pay only once: processes and compilations.

use std::sync::atomic::{AtomicU32, Ordering};

use quorun_tests::{SharedCluster, eventually};
use serde_json::json;

use super::unit_tests::{files, judged};

#[test]
async fn passed_test_costs_one_process() {
    let cluster = SharedCluster::with_containers().await;
    // A sandbox numbers its processes and threads in turn, and a test has one of each.
    let test = r#"fn follows() {
            let earlier = std::fs::read_to_string("id");
            std::fs::write("id", std::process::id().to_string()).unwrap();
            assert!(earlier.is_err() || std::process::id() <= earlier.unwrap().parse::<u32>().unwrap() + 2);
        }
        #[test] fn a() { follows() } #[test] fn b() { follows() }"#;
    let tests = json!({ "files": files(&[("tests/ids.rs", test)]) });
    let own = ("own.rs", "pub fn f() {}");
    let job = judged(cluster.any(), "rust", &[own], &tests).await;
    assert_eq!(job["tests"][1]["verdict"], "accepted", "{job:#}");
}

#[test]
async fn junit_is_compiled_by_the_running_javac() {
    let cluster = SharedCluster::with_containers().await;
    // Only a compiler of the job's own is given the source of the harness.
    let test = r#"import java.io.File; import static org.junit.Assert.*;
        public class OwnTest { @org.junit.Test public void a() {
            assertNotNull(Own.class.getResource("/a.txt"));
            assertFalse(new File("__quorun__/Unit.java").exists());
        } }"#;
    let tests = files(&[("OwnTest.java", test), ("src/test/resources/a.txt", "")]);
    let tests = json!({ "files": tests });

    // On a busy host, the running one can be late or have too many sources waiting.
    let attempts = AtomicU32::new(0);
    eventually("the running javac compiles the tests", async || {
        let own = format!(
            "class Own {{}} // {}",
            attempts.fetch_add(1, Ordering::Relaxed)
        );
        let job = judged(cluster.any(), "java", &[("Own.java", &own)], &tests).await;
        (job["score"] == 1.0).then_some(()).ok_or(job.to_string())
    })
    .await;
}

#[test]
async fn error_in_the_submission_is_compiled_once() {
    let cluster = SharedCluster::with_containers().await;
    // The tests of such a file cannot be counted, so a job that builds one alone shows that build.
    let test = |name: &str| {
        format!(
            "package own\nimport \"testing\"\nfunc Test{name}(t *testing.T) {{ missing{name}() }}\nfunc Example{name}() {{}}"
        )
    };
    let tests = json!({ "files": files(&[("a_test.go", &test("A")), ("b_test.go", &test("B"))]) });
    let own = ("own.go", "package own\nfunc f() int {}");
    let job = judged(cluster.any(), "go", &[own], &tests).await;
    assert!(
        job["verdict"] == "compile_error" && job["score"] == 0.0,
        "{job:#}"
    );
    assert!(
        job["compile"]["stderr"].to_string().contains("missingB"),
        "{job:#}"
    );
}

/// Judges a submission that has the names of the test files with which it was compiled. Its visible
/// test spoils the results of the build, and its hidden tests expect those of the visible build.
async fn check_reuse(
    language: &str,
    own: (&str, &str),
    visible: &[(&str, &str)],
    hidden: &[(&str, &str)],
) {
    let cluster = SharedCluster::with_containers().await;
    let tests = json!({ "files": files(visible), "hidden_files": files(hidden) });
    let job = judged(cluster.any(), language, &[own], &tests).await;
    assert!(job["tests_total"] == 3 && job["score"] == 1.0, "{job:#}");
    assert!(!job.to_string().contains("secret"), "{job:#}");
}

#[test]
async fn hidden_tests_of_cargo_reuse_the_visible_build() {
    let own = r#"std::arch::global_asm!(".data", ".globl NAMES", "NAMES: .incbin \"__quorun__/test_files\"", ".byte 0");
        extern "C" { static NAMES: std::ffi::c_char; }
        pub fn names() -> &'static str { unsafe { std::ffi::CStr::from_ptr(&NAMES) }.to_str().unwrap() }"#;
    let spoiling = r#"#[test] fn a() { std::process::Command::new("sh").args(["-c", "echo | tee $(find target -name '*.rlib')"]).status().unwrap(); }"#;
    let hidden = r#"#[test] fn b() {} #[test] fn secret() { assert!(!solution::names().contains("secret")) }"#;
    check_reuse(
        "rust",
        ("own.rs", own),
        &[
            ("tests/a.rs", spoiling),
            ("tests/b.rs", "#[test] fn b() {}"),
        ],
        &[("tests/b.rs", hidden), ("tests/secret.txt", "")],
    )
    .await;
}

#[test(long)]
async fn hidden_tests_of_cpp_reuse_the_visible_build() {
    let own =
        r#"asm(".data\n.globl names\nnames: .incbin \"__quorun__/test_files\"\n.byte 0\n.text");"#;
    let head = "#include <gtest/gtest.h>\nextern char names[];\n";
    let spoiling = format!(r#"{head}TEST(T, a) {{ system("echo | tee __quorun__/objects/*"); }}"#);
    let replaced = format!("{head}TEST(T, b) {{}}");
    let hidden =
        format!(r#"{replaced} TEST(T, secret) {{ EXPECT_FALSE(strstr(names, "secret")); }}"#);
    check_reuse(
        "cpp",
        ("own.cpp", own),
        &[("a.cpp", &spoiling), ("b.cpp", &replaced)],
        &[("b.cpp", &hidden), ("secret.txt", "")],
    )
    .await;
}

#[test]
async fn unittest_loads_nothing_that_it_does_not_need() {
    let cluster = SharedCluster::with_containers().await;
    let own = "import sys\nloaded = 'importlib.metadata' in sys.modules\nparts = ' '.join(sys.modules['quorun_parts'].bytecode)";
    let test = "import own, unittest
class T(unittest.TestCase):
    def test_metadata(self): self.assertFalse(own.loaded)
    def test_bytecode(self): self.assertIn('unit_unittest', own.parts)";
    let tests = json!({ "files": files(&[("test_own.py", test)]) });
    let job = judged(cluster.any(), "python", &[("own.py", own)], &tests).await;
    assert!(job["tests_total"] == 2 && job["score"] == 1.0, "{job:#}");
}
