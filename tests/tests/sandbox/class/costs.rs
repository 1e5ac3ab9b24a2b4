//! What unit tests pay only once: processes and compilations.

use quorun_tests::SharedCluster;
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
