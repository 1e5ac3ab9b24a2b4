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
