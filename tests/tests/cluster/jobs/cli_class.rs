//! The command line as a teacher uses it: students' files, test cases, and readable errors.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Stdio;

use quorun_tests::tokens::Tokens;
use quorun_tests::{Cluster, Executor, Plan};
use rustix::pty::OpenptFlags;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use super::{command, err, json_of, out, quorun, write};

const SUM: &str = "a, b = map(int, input().split())\nprint(a + b)\n";

async fn one_node() -> Cluster {
    Cluster::start(Plan::new(Executor::Process).nodes(1)).await
}

/// Writes a file with test cases for a sum.
fn cases(home: &Path) -> String {
    let cases = json!([
        { "name": "small", "stdin": "1 2\n", "expected": "3\n" },
        { "name": "large", "stdin": "1000 2000\n", "expected": "3000\n", "hidden": true },
    ]);
    write(&home.join("cases.json"), &cases.to_string())
}

#[test]
async fn errors_name_the_file_of_the_student() {
    let cluster = one_node().await;
    let url = cluster.any().url();
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path();
    let run = async |name: &str, source: &str| {
        let program = write(&home.join(name), source);
        quorun(home, &["run", &program, "--url", url]).await
    };
    let done = run("ada lovelace.py", "1 / 0").await;
    assert!(err(&done).contains("ada lovelace.py\", line 1"), "{done:?}");
    let source = "#include <stdio.h>\nint main(void) { puts(__FILE__); }\n";
    let done = run("hello.c", source).await;
    assert_eq!(out(&done), "hello.c\n", "{done:?}");
    // Under its own name, this program would import itself.
    let done = run("random.py", "import random\nprint(random.choice('a'))").await;
    assert_eq!(out(&done), "a\n", "{done:?}");
    // A source in a legacy encoding needs --encoding, unless the program declares it.
    let latin = |first: &str| [first.as_bytes(), b"print('\xe9t\xe9')\n"].concat();
    let program = home.join("latin.py").display().to_string();
    std::fs::write(&program, latin("")).expect("write");
    let done = quorun(home, &["run", &program, "--url", url]).await;
    assert_eq!(done.status.code(), Some(2), "{done:?}");
    assert!(err(&done).contains("latin.py is not UTF-8"), "{done:?}");
    let done = quorun(
        home,
        &["run", &program, "--encoding", "latin1", "--url", url],
    )
    .await;
    assert!(err(&done).contains("windows-1252"), "{done:?}");
    assert_eq!(out(&done), "été\n", "{done:?}");
    std::fs::write(&program, latin("# coding: latin-1\n")).expect("write");
    let done = quorun(home, &["run", &program, "--url", url]).await;
    assert_eq!(out(&done), "été\n", "{done:?}");
    // Names that the API does not accept.
    for name in ["-x.py", ".x.py"] {
        assert_eq!(out(&run(name, "print(1)").await), "1\n", "{name}");
    }
}

#[test]
async fn each_file_of_a_class_is_judged() {
    let tokens = Tokens::new();
    let rate = ["--requests-per-s", "20", "--burst", "2", "--max-jobs", "2"];
    let token = tokens.draw("school", "submit", &rate);
    let admin = tokens.draw("staff", "admin", &[]);
    let plan = tokens.plan().nodes(1).bearing(&admin);
    let cluster = Cluster::start(plan).await;
    let url = cluster.any().url();
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path();
    let cases = cases(home);
    let students = [
        ("ada.py", SUM),
        ("bob.py", "a = int(input('a? '))\nprint(a)"),
        (
            "cyd.py",
            "a, b = input().split()\nprint(int(a) + int(b) if len(a) < 2 else 0)",
        ),
        ("dan.py", ""),
        ("eve.py", "print(input('a? ').count('1') + 2)"),
        ("fay.txt", "my homework"),
        ("gil.py", SUM),
    ];
    let files = students.map(|(name, source)| write(&home.join(name), source));
    std::fs::remove_file(&files[6]).expect("remove a file");
    let each = async |files: &[String], more: &[&str]| {
        let mut args = vec!["run", "--each", "--tests", &cases, "--url", url];
        args.extend(files.iter().map(String::as_str));
        args.extend(more);
        let mut command = command(home, &args);
        command
            .env("QUORUN_TOKEN", &token)
            .output()
            .await
            .expect("run quorun")
    };
    let done = each(&files, &[]).await;
    assert_eq!(done.status.code(), Some(125), "{done:?}");
    let table = out(&done);
    let rows: Vec<(&str, String)> = table
        .lines()
        .map(|line| {
            let mut words = line.split_whitespace();
            let name = words.next().and_then(|path| path.rsplit('/').next());
            (name.expect("a name"), words.collect::<Vec<_>>().join(" "))
        })
        .collect();
    let rows: Vec<(&str, &str)> = rows
        .iter()
        .map(|(name, rest)| (*name, rest.as_str()))
        .collect();
    assert_eq!(rows[0], ("file", "verdict score passed first failure"));
    assert_eq!(rows[1], ("ada.py", "accepted 1.0 2/2"));
    assert_eq!(rows[2].0, "bob.py");
    assert!(
        rows[2]
            .1
            .starts_with("runtime_error 0.0 0/2 test 1 (small): ValueError"),
        "{table}"
    );
    assert_eq!(rows[3], ("cyd.py", "wrong_answer 0.5 1/2 test 2 (large)"));
    assert!(rows[4].1.starts_with("not judged"), "{table}");
    assert_eq!(
        rows[5],
        (
            "eve.py",
            "wrong_answer 0.0 0/2 test 1 (small): printed a? 3, expected 3"
        )
    );
    assert!(rows[6].1.contains(".txt"), "{table}");
    assert!(rows[7].1.contains("No such file"), "{table}");

    let done = each(&files, &["--json"]).await;
    assert_eq!(done.status.code(), Some(125), "{done:?}");
    let documents: Vec<Value> = out(&done)
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    let named: Vec<&Value> = documents.iter().map(|document| &document["file"]).collect();
    assert_eq!(named, files.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(documents[0]["verdict"], "accepted");
    assert_eq!(documents[6]["problem"]["type"], "urn:quorun:cli:usage");
    assert_eq!(
        documents[3]["problem"]["type"],
        "urn:quorun:error:empty-source"
    );
    let right = vec![files[0].clone(); 8];
    let done = each(&right, &[]).await;
    assert_eq!(done.status.code(), Some(0), "{done:?}");
    assert_eq!(out(&done).matches("accepted").count(), 8, "{done:?}");
    // An error in the command line itself is printed once.
    let done = each(&right, &["--limit", "cpu_ms=99999999999"]).await;
    assert_eq!(
        (done.status.code(), out(&done).as_str()),
        (Some(2), ""),
        "{done:?}"
    );
    // Without a token, the message names the option of this program.
    let done = quorun(home, &["jobs", "--url", url]).await;
    assert!(err(&done).contains("--token-file"), "{done:?}");
}

#[test]
async fn wrong_answer_shows_expected_output() {
    let cluster = one_node().await;
    let url = cluster.any().url();
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path();
    let cases = cases(home);
    let program = write(
        &home.join("bob.py"),
        "a, b = map(int, input('a b? ').split())\nprint(a + b)",
    );
    let other = write(&home.join("ada.py"), SUM);
    let args = ["run", &program, &other, "--tests", &cases, "--url", url];
    let done = quorun(home, &args).await;
    assert_eq!(done.status.code(), Some(1), "{done:?}");
    let said = err(&done);
    assert!(
        said.contains("bob.py was judged") && said.contains("--each"),
        "{said}"
    );
    let shown = "test 1 (small): line 1 is not as expected\n  input:     1 2\n  printed:   a b? 3\n  expected:  3\n";
    assert!(said.contains(shown), "{said}");
    assert!(!said.contains("3000"), "the other case is hidden: {said}");
    // Files as Windows saves them.
    let wide = |text: &str| -> Vec<u8> {
        format!("\u{feff}{}", text.replace('\n', "\r\n"))
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect()
    };
    std::fs::write(home.join("Ada.PY"), wide(SUM)).expect("write");
    std::fs::write(
        home.join("Cases.JSON"),
        wide("{\"Tests\": [{\"Stdin\": \"1 2\", \"Expected\": \"3\"}]}"),
    )
    .expect("write");
    let [program, cases] =
        ["Ada.PY", "Cases.JSON"].map(|name| home.join(name).display().to_string());
    let done = quorun(home, &["run", &program, "--tests", &cases, "--url", url]).await;
    assert_eq!(done.status.code(), Some(0), "{done:?}");
}

#[test]
async fn closed_stdout_ends_commands_quietly() {
    let cluster = one_node().await;
    let client = cluster.any();
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path();
    let program = write(&home.join("p.sh"), "while echo line; do sleep 0.01; done");
    let forever = ["run", &program, "--limit", "wall_ms=60000"];
    let done = client
        .run(&json!({ "language": "bash", "source": "echo line" }))
        .await;
    let id = done["id"].as_str().expect("an id");
    let commands: [&[&str]; 14] = [
        &forever,
        &["logs", "--follow", id],
        &["cluster", "status", "--watch"],
        &["--help"],
        &["run", "--help"],
        &["run", "--json", "--lang", "bash", "/dev/stdin"],
        &["jobs"],
        &["jobs", "--json"],
        &["languages"],
        &["languages", "--json"],
        &["cluster", "status"],
        &["health"],
        &["openapi"],
        &["completions", "bash"],
    ];
    for args in commands {
        let mut all = args.to_vec();
        if !matches!(args[0], "openapi" | "completions" | "--help") {
            all.extend(["--url", client.url()]);
        }
        let (reader, writer) = rustix::pipe::pipe().expect("a pipe");
        drop(reader);
        let echo = File::open(write(&home.join("echo.sh"), "echo")).expect("a file");
        let ended = command(home, &all)
            .stdin(echo)
            .stdout(writer)
            .spawn()
            .expect("run quorun")
            .wait_with_output()
            .await
            .expect("its end");
        assert_eq!(
            (ended.status.code(), err(&ended).as_str()),
            (Some(141), ""),
            "{args:?}"
        );
    }
    let listed = client.get("/v1/jobs?order=oldest").await.json();
    assert_eq!(listed["jobs"][1]["verdict"], "cancelled", "{listed}");
}

/// Returns both ends of a terminal without input.
fn terminal() -> (OwnedFd, OwnedFd) {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let ours = rustix::pty::openpt(flags).expect("a terminal");
    rustix::pty::unlockpt(&ours).expect("unlock it");
    let theirs = rustix::pty::ioctl_tiocgptpeer(&ours, flags).expect("its other end");
    (ours, theirs)
}

#[test]
async fn reading_from_terminal_suggests_option() {
    let cluster = one_node().await;
    let url = cluster.any().url();
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path();
    for (source, hint) in [("print('Hello', input('Name? '))", true), ("1 / 0", false)] {
        let program = write(&home.join("ask.py"), source);
        let (_ours, theirs) = terminal();
        let done = command(home, &["run", &program, "--url", url])
            .stdin(Stdio::from(theirs))
            .output()
            .await
            .expect("run quorun");
        assert_eq!(done.status.code(), Some(1), "{done:?}");
        let hinted = err(&done).contains(&format!("quorun run -i {program}\n"));
        assert_eq!(hinted, hint, "{done:?}");
    }
}

#[test]
async fn unschedulable_job_prints_reason() {
    let cluster = one_node().await;
    let client = cluster.any();
    let drain = async |draining: bool| {
        let body = json!({ "draining": draining });
        client
            .post_json("/v1/cluster/nodes/1/drain", &body)
            .await
            .expect(200);
    };
    drain(true).await;
    let directory = tempfile::tempdir().expect("a directory");
    let program = write(&directory.path().join("p.sh"), "echo done");
    let mut child = command(directory.path(), &["run", &program, "--url", client.url()])
        .spawn()
        .expect("start");
    let mut said = BufReader::new(child.stderr.take().expect("its stderr")).lines();
    let line = said.next_line().await.expect("read").expect("a line");
    assert!(line.contains("every node is drained"), "{line}");
    drain(false).await;
    let done = child.wait_with_output().await.expect("its end");
    assert_eq!(out(&done), "done\n", "{done:?}");
}

#[test]
async fn output_files_are_saved_to_directory() {
    let cluster = one_node().await;
    let url = cluster.any().url();
    let directory = tempfile::tempdir().expect("a directory");
    let home = directory.path();
    let source = "mkdir plots; echo 1,2 > table.csv; printf '\\xff' > plots/one.png; echo printed";
    let program = write(&home.join("p.sh"), source);
    let made = home.join("made");
    let made_name = made.display().to_string();
    let args = ["run", &program, "--url", url, "--output", &made_name];
    let done = quorun(home, &args).await;
    assert_eq!(
        (out(&done).as_str(), done.status.code()),
        ("printed\n", Some(0)),
        "{done:?}"
    );
    assert_eq!(
        std::fs::read(made.join("table.csv")).expect("a file"),
        b"1,2\n"
    );
    assert_eq!(
        std::fs::read(made.join("plots/one.png")).expect("a file"),
        b"\xff"
    );
    let wrote = |name: &str| format!("quorun: wrote {made_name}/{name}");
    let both = format!("{}\n{}\n", wrote("plots/one.png"), wrote("table.csv"));
    assert_eq!(err(&done), both);
    let done = quorun(
        home,
        &[&args[..], &["--outputs", "*.csv", "--json"]].concat(),
    )
    .await;
    assert_eq!(json_of(&done)["files"][0]["name"], "table.csv");
    let replaced = format!("{}, replacing the existing file\n", wrote("table.csv"));
    assert_eq!(err(&done), replaced);
}
