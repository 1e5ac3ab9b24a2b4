//! Executable files.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorun_tests::SharedCluster;
use serde_json::json;

use super::unit_tests::judged;

/// The cases start from an archive of the box, and the second job could find it in the compiler cache.
#[test]
async fn only_marked_files_are_executable() {
    let cluster = SharedCluster::with_containers().await;
    let source = "#include <stdlib.h>\nint main(void) { return system(\"./tool\") != 0; }";
    for (executable, passed) in [(true, 2), (false, 0)] {
        let request = json!({
            "language": "c",
            "files": [
                { "name": "main.c", "content": source },
                { "name": "tool", "content": "echo hello", "executable": executable },
            ],
            "tests": [{ "expected": "hello" }, { "expected": "hello" }],
        });
        let job = cluster.any().run(&request).await;
        assert_eq!(job["tests_passed"], passed, "{job:#}");
    }
}

#[test]
async fn unit_tests_can_start_scripts_and_programs() {
    let cluster = SharedCluster::with_containers().await;
    let test = "import os, subprocess
def test_script(): assert subprocess.getoutput('./greet.py') == 'hello'
def test_program(): assert os.access('tool', os.X_OK)
def test_data(): assert not os.access('data', os.X_OK)";
    let tests = json!({ "files": [
        { "name": "test_greet.py", "content": test },
        { "name": "tool", "content_base64": BASE64.encode(b"\x7fELF\0") },
        { "name": "data", "content": "text" },
    ] });
    let script = ("greet.py", "#!/usr/bin/env python3\nprint('hello')\n");
    let job = judged(cluster.any(), "python", &[script], &tests).await;
    assert_eq!(job["tests_passed"], 3, "{job:#}");
}
