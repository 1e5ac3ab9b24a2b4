//! Behaviour of the standard image that a native node supplies itself.

use std::path::Path;
use std::process::Command;

use quorun_harness::landlock;
use quorun_tests::Cluster;
use quorun_tests::toolchains::{empty_venv, of_conda};
use serde_json::{Value, json};

use super::oracle::OLDEST;
use super::{new_session, plan_with, run_in};

fn job(language: &str, source: &str) -> Value {
    json!({ "language": language, "source": source, "limits": { "cpu_ms": 20_000, "wall_ms": 60_000 } })
}

#[test(needs = landlock())]
async fn node_has_whole_output_and_global_packages() {
    let directory = tempfile::tempdir().unwrap();
    let global = directory.path().join("global");
    let package = global.join("lib/node_modules/@own/seven");
    std::fs::create_dir_all(&package).unwrap();
    std::fs::write(package.join("index.js"), "module.exports = 7;").unwrap();
    let tools = [&*of_conda(&OLDEST), &global.join("bin")];
    let cluster = Cluster::start(plan_with(&["javascript"], &tools, directory.path())).await;

    let source =
        "console.log(Array.from({ length: 50000 }, (_, n) => n).join('\\n')); process.exit(0)";
    let mut long = job("javascript", source);
    let expected = String::from_iter((0..50_000).map(|n| n.to_string() + "\n"));
    long["tests"] = json!(vec![json!({ "stdin": "", "expected": expected }); 3]);
    let done = cluster.any().run(&long).await;
    assert_eq!(done["verdict"], "accepted", "{}", done["message"]);

    let source =
        "import('@own/seven').then((own) => console.log(own.default + require('@own/seven')))";
    let done = cluster.any().run(&job("javascript", source)).await;
    assert_eq!(done["stdout"], "14\n", "{done}");
}

#[test(needs = landlock())]
async fn typescript_without_types_of_node_still_checks_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(plan_with(
        &["typescript"],
        &[&of_conda(&OLDEST)],
        directory.path(),
    ))
    .await;
    let done = cluster
        .any()
        .run(&job("typescript", "const n: number = 'seven';"))
        .await;
    assert_eq!(done["verdict"], "compile_error", "{done}");
    assert!(done["compile"].to_string().contains("TS2322"), "{done}");
}

const WHEEL: &str = r#"
import zipfile
with zipfile.ZipFile("seven-1-py3-none-any.whl", "w") as wheel:
    wheel.writestr("seven.py", "n = 7")
    wheel.writestr("seven-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: seven\nVersion: 1\n")
    wheel.writestr("seven-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
    wheel.writestr("seven-1.dist-info/RECORD", "")
"#;

/// Checks that pip installs into the home of a session, although the node's user owns this Python.
async fn check_pip(bin: &Path, directory: &Path, isolation: &str) {
    let plan = plan_with(&["python", "bash"], &[bin], directory);
    let cluster = Cluster::start(plan.env("QUORUN_NATIVE_ISOLATION", isolation)).await;
    let client = cluster.any();
    let runs = new_session(client).await;
    run_in(client, &runs, json!({ "code": WHEEL })).await;
    let installed = run_in(
        client,
        &runs,
        json!({ "command": "pip3 install --no-index *.whl" }),
    )
    .await;
    assert_eq!(installed["verdict"], "accepted", "{installed}");

    for run in [
        json!({ "code": "import seven; print(seven.n)" }),
        json!({ "command": "python3 -c 'import seven; print(seven.n)'" }),
    ] {
        let run = run_in(client, &runs, run).await;
        assert_eq!(run["stdout"], "7\n", "{run}");
    }
}

#[test(needs = landlock())]
async fn pip_installs_into_the_home_of_a_session() {
    let directory = tempfile::tempdir().unwrap();
    check_pip(&of_conda(&OLDEST), directory.path(), "auto").await;
}

#[test(long, needs = landlock())]
async fn pip_of_a_virtual_environment_does_so_too() {
    let directory = tempfile::tempdir().unwrap();
    let venv = empty_venv(&of_conda(&OLDEST).join("python3"), directory.path());
    let added = Command::new(venv.join("python3"))
        .args(["-m", "ensurepip"])
        .output();
    assert!(added.unwrap().status.success());
    for isolation in ["auto", "landlock"] {
        check_pip(&venv, directory.path(), isolation).await;
    }
}

#[test(needs = landlock())]
async fn python_has_localhost_turtle_and_the_threads_of_the_node() {
    let directory = tempfile::tempdir().unwrap();
    let plan = plan_with(&["python"], &[&of_conda(&OLDEST)], directory.path());
    let cluster = Cluster::start(plan.env("OPENBLAS_NUM_THREADS", "1")).await;
    let source = "import os, socket, turtle\nturtle.forward(9)\n\
        print(socket.gethostbyname('localhost'), os.environ['OPENBLAS_NUM_THREADS'])";
    let mut drawing = job("python", source);
    drawing["outputs"] = json!(["*.svg"]);
    let done = cluster.any().run(&drawing).await;
    assert_eq!(done["stdout"], "127.0.0.1 1\n", "{done}");
    assert_eq!(done["files"][0]["name"], "turtle.svg", "{done}");
}

#[test(long, needs = landlock())]
async fn matplotlib_writes_figures_and_finds_its_fonts() {
    let directory = tempfile::tempdir().unwrap();
    let bin = of_conda(&["python=3.9", "matplotlib-base"]);
    let cluster = Cluster::start(plan_with(&["python"], &[&bin], directory.path())).await;
    let source = "import logging\nlogging.basicConfig(level='INFO')\n\
        from matplotlib import pyplot\npyplot.plot([1, 2])\npyplot.show()";
    let mut plot = job("python", source);
    plot["outputs"] = json!(["*.png"]);
    let done = cluster.any().run(&plot).await;
    assert_eq!(done["files"][0]["name"], "figure-1.png", "{done}");
    // Matplotlib logs that it makes its list.
    assert_eq!(done["stderr"], "", "{done}");
}

#[test(long, needs = landlock())]
async fn go_compiles_only_the_program() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(plan_with(
        &["go"],
        &[&of_conda(&["go-nocgo"])],
        directory.path(),
    ))
    .await;
    let mut hello = job(
        "go",
        "package main\nimport \"fmt\"\nfunc main() { fmt.Println(7) }",
    );
    // With this option, Go names each package that it compiles.
    hello["compile_args"] = json!(["-v"]);
    let done = cluster.any().run(&hello).await;
    assert_eq!(done["stdout"], "7\n", "{done}");
    assert_eq!(
        done["compile"]["stderr"], "command-line-arguments\n",
        "{done}"
    );
}

fn has_jdk() -> Result<(), String> {
    landlock()?;
    if !Path::new("/usr/bin/javac").exists() {
        return Err("needs a JDK in /usr/bin".to_owned());
    }
    Ok(())
}

#[test(needs = has_jdk())]
async fn javac_keeps_running() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(plan_with(&["java"], &[], directory.path())).await;
    let compile = async |number: u32, is_fresh: bool| {
        let source = format!(
            "class Main {{ public static void main(String[] a) {{ System.out.print({number}); }} }}"
        );
        let job = json!({ "language": "java", "source": source, "fresh_interpreter": is_fresh });
        let done = cluster.any().run(&job).await;
        assert_eq!(done["stdout"], number.to_string(), "{done}");
        done["compile"]["memory_kb"].as_u64().unwrap()
    };

    // The running one reports only its heap, which is a small part of a process. On a busy host, its
    // start can take so long that a job gets a compiler of its own.
    let of_process_kb = compile(0, true).await;
    for number in 1..5 {
        if 2 * compile(number, false).await < of_process_kb {
            return;
        }
    }
    panic!("no compiler was kept running");
}
