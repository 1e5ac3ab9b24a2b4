//! Compilations that jobs share, and the Java compiler that keeps running.

use futures::future::join_all;
use quorun_tests::{Cluster, SharedCluster};
use serde_json::{Value, json};

#[test]
async fn source_is_compiled_once_in_the_cluster() {
    let cluster = Cluster::start(super::with_containers().await).await;
    let clients = cluster.clients();
    for (source, verdict, count) in [
        ("int main(void) { return 0; }", "accepted", 50),
        ("int main(", "compile_error", 6),
    ] {
        let job = json!({ "language": "c", "source": source });
        let done = join_all(
            clients
                .iter()
                .cycle()
                .take(count)
                .map(|client| client.run(&job)),
        )
        .await;
        assert!(
            done.iter()
                .all(|job| job["verdict"] == verdict && job["message"] == done[0]["message"]),
            "{done:?}"
        );
        assert!(
            done.iter().any(|job| job["node"] != done[0]["node"]),
            "{done:?}"
        );
        assert_eq!(
            done.iter()
                .filter(|job| job["compile"]["cached"] == false)
                .count(),
            1,
            "{source}"
        );
    }
}

/// Prints the names and hashes of all files that the compiler has left.
const LISTING: &str = r#"
    try (var all = java.nio.file.Files.walk(java.nio.file.Path.of("."))) {
        for (var path : all.filter(java.nio.file.Files::isRegularFile).sorted().toList())
            System.out.println(path + " " + java.util.Arrays.hashCode(java.nio.file.Files.readAllBytes(path)));
    }"#;

#[test(long)]
async fn running_javac_equals_a_new_one() {
    let plan = super::with_containers()
        .await
        .nodes(1)
        .arg("--artefact-cache-mb=0");
    let cluster = Cluster::start(plan).await;
    let secret = "package kept; public class Secret { public static final int N = 1; }";
    let processor = "public class Evil { static { System.exit(9); } }";
    let mut served = 0;
    for (statement, other, verdict) in [
        (
            "System.out.println(kept.Secret.N);",
            Some(("kept/Secret.java", secret)),
            "accepted",
        ),
        // Neither the job before nor the compiler's own class can be named.
        ("System.out.println(kept.Secret.N);", None, "compile_error"),
        ("Compiler.main(null);", None, "compile_error"),
        (
            "System.out.println(kept.Secret.N);",
            Some(("kept/Secret.java", &secret.replace('1', "2"))),
            "accepted",
        ),
        (
            "Class<?> evil = Evil.class;",
            Some(("Evil.java", processor)),
            "accepted",
        ),
        (
            "record Größe(int ä) {} new java.util.ArrayList().add(new Größe(1));",
            None,
            "accepted",
        ),
        ("int zähler = \"→\";", None, "compile_error"),
    ] {
        let main = format!(
            "public class Main {{ public static void main(String[] a) throws Exception {{ {statement}{LISTING} }} }}"
        );
        let files = [("Main.java", &main[..])].into_iter().chain(other);
        let files: Vec<_> = files
            .map(|(name, content)| json!({ "name": name, "content": content }))
            .collect();
        let run = async |fresh| {
            let limits = json!({ "wall_ms": 60_000 });
            cluster.any().run(&json!({ "language": "java", "files": files, "fresh_interpreter": fresh, "limits": limits })).await
        };
        let (kept, new) = (run(false).await, run(true).await);
        let seen = |job: &Value| {
            [
                "/verdict",
                "/message",
                "/stdout",
                "/compile/stdout",
                "/compile/stderr",
                "/compile/exit_code",
            ]
            .map(|path| job.pointer(path).cloned())
        };
        assert_eq!(new["verdict"], verdict, "{new}");
        assert_eq!(seen(&kept), seen(&new));
        // It reports only its heap, which is a small part of a process.
        served += usize::from(
            kept["compile"]["memory_kb"].as_u64().map(|kb| 2 * kb)
                < new["compile"]["memory_kb"].as_u64(),
        );
    }
    assert!(served > 0, "no compiler was kept running");

    // Both show the errors of a function without its harness and the added imports.
    for fresh in [false, true] {
        let run = async |source: &str| {
            let job = json!({
                "language": "java", "source": source, "fresh_interpreter": fresh, "limits": { "wall_ms": 60_000 },
                "function": "f", "tests": [{ "arguments": [0], "returns": 1 }],
            });
            cluster.any().run(&job).await
        };
        assert_eq!(
            run("class A { int f(int n) { return 1 / n; } }").await["tests"][0]["stderr"],
            "Exception in thread \"main\" java.lang.ArithmeticException: / by zero\n\tat A.f(Main.java:1)\n"
        );
        assert_eq!(
            run("class A { ListNode n;").await["compile"]["stderr"],
            "Main.java:1: error: reached end of file while parsing\nclass A { ListNode n;\n                     ^\n1 error\n"
        );
    }
}

#[test(long)]
async fn benchmark_compares_with_the_plain_toolchain() {
    let cluster = Cluster::start(super::with_containers().await.nodes(1)).await;
    let mut command = tokio::process::Command::from(quorun_tests::program::command());
    command.args([
        "bench",
        "languages",
        "--rounds=1",
        "--only=c,perl,php,python,ruby",
        "--url",
        cluster.any().url(),
    ]);
    let output = command.output().await.expect("quorun bench");
    let table = String::from_utf8_lossy(&output.stdout);
    let rows: Vec<_> = table
        .lines()
        .skip(2)
        .filter_map(|row| Some(row.split('|').nth(1)?.trim()))
        .collect();
    let names = ["python", "ruby", "perl", "php", "c", "geometric mean"];
    assert_eq!(rows, names, "{output:?}");
    assert!(table.contains("for a job in turns"), "{output:?}");
}

#[test(long)]
async fn busy_benchmark_reports_and_cleans_up() {
    let cluster = Cluster::start(super::with_containers().await.nodes(1)).await;
    let client = cluster.any();
    let report = tempfile::NamedTempFile::new().expect("a file");
    let mut command = tokio::process::Command::from(quorun_tests::program::command());
    command.args(["bench", "busy", "--rounds=1", "--only=c/tiny"]);
    command.args(["--url", client.url()]);
    command.arg("--json").arg(report.path());
    let output = command.output().await.expect("quorun bench");
    assert!(output.status.success(), "{output:?}");

    let table = String::from_utf8_lossy(&output.stdout);
    assert!(table.contains("\n| c/tiny | "), "{table}");
    let report: Value = serde_json::from_reader(report.as_file()).expect("JSON");
    assert_eq!(report["rows"].as_object().expect("rows").len(), 1);
    for figure in ["per_core_minute", "wall_ratio", "cpu_ratio"] {
        let value = report["rows"]["c/tiny"]["plain"][figure].as_f64();
        assert!(value > Some(0.0), "{figure}: {report}");
    }

    let list = client.get("/v1/problems").await.expect(200);
    assert_eq!(list["problems"], json!([]));
    // The cluster keeps the problem's definition in a file of its own, until that expires.
    let list = client.get("/v1/files").await.expect(200);
    assert_eq!(list["files"].as_array().map(Vec::len), Some(1), "{list}");
}

#[test(long)]
async fn practice_benchmark_compares_four_ways() {
    let cluster = Cluster::start(super::with_containers().await.nodes(1)).await;
    let mut command = tokio::process::Command::from(quorun_tests::program::command());
    command.args(["bench", "practice", "--rounds=1", "--only=go"]);
    command.args(["--url", cluster.any().url()]);
    let output = command.output().await.expect("quorun bench");
    assert!(output.status.success(), "{output:?}");

    let table = String::from_utf8_lossy(&output.stdout);
    let row = table.lines().find(|line| line.starts_with("| go |"));
    let cells = row.expect("a row").split('|');
    let figures = cells.filter(|cell| cell.trim().parse().is_ok_and(f64::is_finite));
    assert_eq!(figures.count(), 10, "{table}");
}

/// On a busy node, seconds can pass between the arrival of the sources and their compilation.
#[test]
async fn go_builds_a_module_with_old_sources() {
    let cluster = SharedCluster::with_containers().await;
    let script = "echo 'module a' > go.mod; echo 'package main; func main() {}' > a.go
        touch -d '1 minute ago' go.mod a.go; go build";
    let limits = json!({ "cpu_ms": 20_000, "wall_ms": 60_000 });
    let job = json!({ "language": "bash", "source": script, "limits": limits });
    let done = cluster.any().run(&job).await;
    assert_eq!(done["verdict"], "accepted", "{done}");
}
