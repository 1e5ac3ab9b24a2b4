//! `quorun session`.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::PathBuf;
use std::process::{Output, Stdio};

use quorun_tests::{SharedCluster, eventually};
use reqwest::Method;
use serde_json::json;
use tar::EntryType;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWriteExt as _, BufReader};
use tokio::process::Child;

use super::cli::{command, err, json_of, out, write};
use crate::cluster::files::{content, sha256};

/// A user of the command line, with a directory and a token.
pub(crate) struct User {
    cluster: SharedCluster,
    home: tempfile::TempDir,
}

impl User {
    pub(crate) fn of(cluster: SharedCluster) -> Self {
        let home = tempfile::tempdir().expect("a directory");
        Self { cluster, home }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    pub(crate) fn spawn(&self, args: &[&str]) -> Child {
        let token = self.cluster.any().authorization().expect("a token");
        let mut command = command(self.home.path(), &[&["session"], args].concat());
        command.env("QUORUN_URL", self.cluster.any().url());
        command.env("QUORUN_TOKEN", token.trim_start_matches("Bearer "));
        command.current_dir(&self.home).stdin(Stdio::piped());
        command.spawn().expect("quorun")
    }

    async fn run(&self, args: &[&str], stdin: &str) -> Output {
        let mut child = self.spawn(args);
        let mut pipe = child.stdin.take().expect("stdin");
        pipe.write_all(stdin.as_bytes()).await.expect("write");
        drop(pipe);
        child.wait_with_output().await.expect("quorun")
    }

    /// Returns the output of a command that must succeed without a message.
    pub(crate) async fn ok(&self, args: &[&str]) -> String {
        let ran = self.run(args, "").await;
        assert_eq!(
            (ran.status.code(), err(&ran).as_str()),
            (Some(0), ""),
            "{args:?}"
        );
        out(&ran).trim_end().to_owned()
    }

    pub(crate) async fn fails(&self, args: &[&str], code: i32, message: &str) {
        let ran = self.run(args, "").await;
        assert!(
            ran.status.code() == Some(code) && err(&ran).contains(message),
            "{ran:?}"
        );
    }
}

pub(crate) async fn first_line(pipe: Option<impl AsyncRead + Unpin>) -> String {
    let mut lines = BufReader::new(pipe.expect("a pipe")).lines();
    lines.next_line().await.expect("read").expect("a line")
}

#[test]
async fn sessions_are_used_from_the_command_line() {
    let user = User::of(SharedCluster::join().await);
    let home = user.home.path();
    let run = async |args: &[&str], stdin: &str| user.run(args, stdin).await;
    write(&home.join("data.csv"), "a,b\n1,2\n");
    let created = run(&["create", "data.csv"], "").await;
    let id = out(&created).trim().to_owned();
    let code = write(
        &home.join("code.py"),
        "print(open('data.csv').read())\nx = 5\nx + 1",
    );
    let ran = run(&["run", &id, &code], "").await;
    assert_eq!(
        (out(&ran).as_str(), err(&ran).as_str()),
        ("a,b\n1,2\n\n6\n", "")
    );
    let failed = run(
        &["run", &id],
        "lock = __import__('threading').Lock()\nx / 0",
    )
    .await;
    assert_eq!((failed.status.code(), out(&failed).as_str()), (Some(1), ""));
    assert!(
        err(&failed).ends_with("ZeroDivisionError: division by zero\n"),
        "{failed:?}"
    );
    // Only a restore loses the lock.
    user.ok(&["rewind", &id, "2"]).await;
    let code = "class A:\n    def _repr_png_(self): return b'\\x89PNG'\nA()";
    let shown = run(&["run", &id, "--code", code, "--images", "plots"], "").await;
    assert!(err(&shown).contains("could not be kept: lock"), "{shown:?}");
    assert_eq!(
        std::fs::read(home.join("plots/run-4-1.png")).expect("the image"),
        b"\x89PNG"
    );

    let copy = run(&["fork", &id, "--run", "1", "--json"], "").await;
    let copy = json_of(&copy)["id"].as_str().expect("an id").to_owned();
    write(&home.join("new file"), "new");
    assert_eq!(
        out(&run(&["files", "put", &copy, "new file"], "").await),
        "new file\n"
    );
    let listed = out(&run(&["files", "ls", &copy], "").await);
    let paths: Vec<_> = listed.lines().map(|line| line.split("  ").next()).collect();
    assert_eq!(
        paths,
        [Some("path"), Some("data.csv"), Some("new file")],
        "{listed}"
    );
    let changed = out(&run(&["diff", &copy, "--from", "0"], "").await);
    assert_eq!(
        changed,
        "change  type  mode  size  path\nadded   file  644   3     new file\n"
    );
    let all = run(&["files", "get", &copy, "--all", "-o", "all.tar"], "").await;
    assert!(all.status.success(), "{all:?}");
    assert!(
        std::fs::read(home.join("all.tar"))
            .expect("the archive")
            .len()
            >= 3 * 1024
    );
    assert!(
        run(&["files", "rm", &copy, "new file"], "")
            .await
            .status
            .success()
    );
    let missing = run(&["files", "get", &copy, "new file"], "").await;
    assert!(
        err(&missing).contains("the session has no file"),
        "{missing:?}"
    );
    assert_eq!(
        out(&run(&["files", "get", &copy, "data.csv"], "").await),
        "a,b\n1,2\n"
    );

    assert!(run(&["rewind", &id, "0"], "").await.status.success());
    let gone = run(&["run", &id, "-c", "'x' in globals()"], "").await;
    assert_eq!(out(&gone), "False\n");
    let listed = json_of(&run(&["list", "--json"], "").await);
    assert_eq!(listed["sessions"][0]["id"], json!(copy), "{listed}");
    assert_eq!(out(&run(&["list"], "").await).lines().count(), 3);
    assert!(run(&["rm", &id, &copy], "").await.status.success());
    assert_eq!(
        run(&["run", &id, "-c", "1"], "").await.status.code(),
        Some(125)
    );
    assert_eq!(run(&["rm", "x"], "").await.status.code(), Some(2));
}

#[test]
async fn run_waits_for_the_run_before_it() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = client
        .post_json("/v1/sessions", &json!({}))
        .await
        .expect(201);
    let id = session["id"].as_str().expect("an id");
    let slow = json!({ "code": "import time; time.sleep(3); x = 1" });
    client
        .post_json(&format!("/v1/sessions/{id}/runs?wait=0"), &slow)
        .await
        .expect(202);
    let home = tempfile::tempdir().expect("a directory");
    let mut command = command(
        home.path(),
        &["session", "run", id, "-c", "x", "--url", client.url()],
    );
    let token = client.authorization().expect("a token");
    command.env("QUORUN_TOKEN", token.trim_start_matches("Bearer "));
    let ran = command.output().await.expect("quorun");
    assert_eq!(out(&ran), "1\n", "{ran:?}");
}

#[test]
async fn exec_passes_on_arguments_streams_and_exit_code() {
    let user = User::of(SharedCluster::join().await);
    let id = user
        .ok(&["create", "--env=A=1", "--cwd=/tmp", "--limit=output_kb=1"])
        .await;
    let words = user
        .ok(&["exec", &id, "printf", "%s|", "a b", "$A'", "", "--json"])
        .await;
    assert_eq!(words, "a b|$A'||--json|");
    assert_eq!(
        user.ok(&["exec", "--env=B=2", &id, "echo $A$B ${PWD##*/}"])
            .await,
        "12 tmp"
    );
    user.fails(&["exec", &id, "echo no >&2; exit 7"], 7, "no\n")
        .await;
    user.fails(
        &["exec", "--limit=wall_ms=100", &id, "sleep 600"],
        124,
        "time_limit",
    )
    .await;
    let long = user.ok(&["exec", &id, "seq 200000"]).await;
    assert!(
        long.lines()
            .map(str::parse)
            .eq((1..=200_000).map(Ok::<u32, _>))
    );
    assert_eq!(
        out(&user.run(&["exec", "-i", &id, "tac"], "a\nb\n").await),
        "b\na\n"
    );
    let shell = user
        .run(&["shell", &id], "x=6\necho $((x * 7))\nexit 3\n")
        .await;
    assert_eq!(
        (out(&shell).as_str(), shell.status.code()),
        ("42\n", Some(3))
    );

    let state = async |job: &str| {
        user.cluster
            .any()
            .get(&format!("/v1/jobs/{job}"))
            .await
            .expect(200)
    };
    assert_eq!(
        state(&user.ok(&["exec", "-d", &id, "sleep 600"]).await).await["state"],
        "running"
    );
    let mut unread = user.spawn(&["exec", &id, "while echo y; do sleep 0.1; done"]);
    assert_eq!(first_line(unread.stdout.take()).await, "y");
    assert_eq!(unread.wait().await.expect("quorun").code(), Some(141));
    let session = user
        .cluster
        .any()
        .get(&format!("/v1/sessions/{id}"))
        .await
        .expect(200);
    assert_eq!(
        state(session["job"].as_str().expect("a job")).await["verdict"],
        "cancelled"
    );
    user.ok(&["rm", &id]).await;
    user.fails(&["exec", &id, "true"], 125, "session").await;
}

#[test]
async fn cp_keeps_directories_modes_and_links() {
    let user = User::of(SharedCluster::join().await);
    let id = user.ok(&["create"]).await;
    let content = Vec::from_iter((0..=250).cycle().take(300_000));
    fs::create_dir_all(user.path("tree/sub/empty")).expect("folders");
    fs::write(user.path("tree/sub/ä ?#%"), &content).expect("a file");
    symlink("..//a&b/.", user.path("tree/link")).expect("a link");
    let modes = [("sub/ä ?#%", 0o751), ("sub/empty", 0o500), ("sub", 0o710)];
    for (name, mode) in modes {
        fs::set_permissions(user.path("tree").join(name), Permissions::from_mode(mode))
            .expect("chmod");
    }
    // The second round finds everything in place.
    for source in ["tree", "tree/."] {
        user.ok(&["cp", "tree", &format!("{id}:")]).await;
        user.ok(&["cp", &format!("{id}:/home/user/{source}"), "back"])
            .await;
        assert_eq!(
            fs::read_dir(user.path("back")).expect("the copy").count(),
            2
        );
        assert!(fs::read(user.path("back/sub/ä ?#%")).expect("the file") == content);
        assert_eq!(
            fs::read_link(user.path("back/link"))
                .expect("the link")
                .as_os_str(),
            "..//a&b/."
        );
        for (name, mode) in modes {
            assert_eq!(
                user.path("back").join(name).metadata().expect(name).mode() & 0o7777,
                mode,
                "{name}"
            );
        }
    }
    user.fails(&["cp", "tree", "back"], 2, "SESSION:PATH").await;
    user.fails(&["cp", "missing", &format!("{id}:")], 2, "missing")
        .await;
    user.fails(&["cp", &format!("{id}:missing"), "."], 1, "missing")
        .await;
}

#[test]
async fn cp_writes_only_within_its_destination() {
    let user = User::of(SharedCluster::join().await);
    let id = user.ok(&["create"]).await;
    fs::create_dir(user.path("outside")).expect("a directory");
    let trees =
        "mkdir -p links files folders/d; ln -s ../outside links/d; ln -s ../outside/f links/f
        echo new | tee files/f folders/d/f; chmod 4777 files/f; mkfifo files/pipe; mkdir files/$'z\\xff'";
    user.ok(&["exec", &id, trees]).await;
    user.ok(&["cp", &format!("{id}:~/links"), "copy"]).await;
    user.fails(
        &["cp", &format!("{id}:folders/."), "copy"],
        1,
        "copy/d: a directory cannot replace",
    )
    .await;
    user.fails(&["cp", &format!("{id}:files/f"), "copy/d"], 1, "is a link")
        .await;
    user.fails(
        &["cp", &format!("{id}:files/."), "copy"],
        1,
        "skipped /home/user/files/pipe",
    )
    .await;
    assert_eq!(
        user.path("copy/f")
            .symlink_metadata()
            .expect("the file")
            .mode(),
        0o100_755
    );
    assert_eq!(
        fs::read_dir(user.path("outside"))
            .expect("the directory")
            .count(),
        0
    );
}

/// Parks a session, so that its files come from its checkpoint.
async fn park(user: &User, id: &str) {
    let node = user.cluster.any();
    let session = format!("/v1/sessions/{id}");
    let request = node.request(Method::PATCH, &session);
    node.send(request.json(&json!({ "idle_s": 0 })))
        .await
        .expect(200);
    eventually("the session is parked", async || {
        let shown = node.get(&session).await.expect(200);
        (shown["state"] == "parked")
            .then_some(())
            .ok_or_else(|| shown.to_string())
    })
    .await;
}

#[test]
async fn cp_sends_a_directory_in_one_run() {
    let user = User::of(SharedCluster::join().await);
    let id = user.ok(&["create"]).await;
    let name = |n: u64| format!("{}/{n}", (n % 3).to_string().repeat(120));
    for n in 0..60 {
        let path = user.path("tree").join(name(n));
        fs::create_dir_all(path.parent().expect("a parent")).expect("directories");
        fs::write(path, content(n, 37 * n as usize)).expect("a file");
    }
    user.ok(&["cp", "tree", &format!("{id}:")]).await;
    let node = user.cluster.any();
    node.get(&format!("/v1/sessions/{id}/runs/1"))
        .await
        .expect(200);
    assert_eq!(
        node.get(&format!("/v1/sessions/{id}/runs/2")).await.status,
        422
    );

    user.ok(&["cp", &format!("{id}:tree"), "live"]).await;
    park(&user, &id).await;
    user.ok(&["cp", &format!("{id}:tree"), "parked"]).await;
    for (copy, n) in ["live", "parked"]
        .iter()
        .flat_map(|copy| (0..60).map(move |n| (copy, n)))
    {
        let copied = fs::read(user.path(copy).join(name(n))).expect("a copy");
        assert!(copied == content(n, 37 * n as usize), "{copy} {n}");
    }
}

#[test]
async fn invalid_archives_are_named() {
    let user = User::of(SharedCluster::join().await);
    let id = user.ok(&["create"]).await;
    let node = user.cluster.any();
    let url = format!("/v1/sessions/{id}/root/home/user/d?type=archive");
    let archive = |name: &str, kind, size| {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_entry_type(kind);
        header.set_mode(0o644);
        header.set_size(size);
        header.set_cksum();
        header.as_bytes().to_vec()
    };
    let links = "mkdir d; echo kept > other; ln -s .. d/up; ln -s ../other d/last";
    user.ok(&["exec", &id, links]).await;
    for (body, reason) in [
        (archive("../above", EntryType::Regular, 0), "../above"),
        (
            archive("pipe", EntryType::Fifo, 0),
            "d/pipe: an archive may",
        ),
        (
            archive("cut", EntryType::Regular, 9),
            "d/cut: the archive ends",
        ),
        (
            archive("cut", EntryType::Directory, 0),
            "d/cut: File exists",
        ),
        (b"hello".to_vec(), "not a complete"),
        (archive("last", EntryType::Regular, 0), "lacks its end"),
        ([vec![0; 1024], vec![1]].concat(), "further data"),
        (archive("up/file", EntryType::Regular, 0), "through a link"),
    ] {
        let refused = node.send(node.request(Method::PUT, &url).body(body)).await;
        assert!(
            refused.status.is_client_error() && refused.text().contains(reason),
            "{}",
            refused.text()
        );
    }
    // A file has replaced its link.
    assert_eq!(user.ok(&["exec", &id, "cat d/last other"]).await, "kept");
    let file = node.get(&url.replace("/d?", "/d/cut?")).await;
    assert_eq!(file.json()["type"], "urn:quorun:error:wrong-path-type");
}

#[test]
async fn large_uploads_are_stored_once() {
    let user = User::of(SharedCluster::join().await);
    let id = user.ok(&["create"]).await;
    fs::create_dir(user.path("tree")).expect("a directory");
    let files = [("large", 2 << 20), ("tree/a", 900_000), ("tree/b", 300_000)];
    for (name, size) in files {
        fs::write(user.path(name), content(size as u64, size)).expect("a file");
    }
    // The offer follows an inline segment. The second one adds nothing.
    user.ok(&["exec", &id, "echo small > small"]).await;
    for name in ["large", "tree", "large"] {
        user.ok(&["cp", name, &format!("{id}:")]).await;
    }
    let stored = user.cluster.any().get("/v1/files").await.expect(200);
    let stored = stored["files"].as_array().expect("files").iter();
    // Only the single file has the retention of an upload.
    let expiry =
        |file: &serde_json::Value| file["expires_at"].as_str().expect("a date")[..10].to_owned();
    let dates = std::collections::BTreeSet::from_iter(stored.clone().map(expiry));
    let last = stored
        .clone()
        .filter(|file| dates.last() == Some(&expiry(file)));
    assert_eq!(Vec::from_iter(last.map(|file| &file["size"])), [2 << 20]);
    let bytes: u64 = stored
        .map(|file| file["size"].as_u64().expect("a size"))
        .sum();
    assert!(bytes < 3_500_000, "{bytes} bytes");

    // This retires the archive, whose other file is written again.
    user.ok(&["exec", &id, "rm tree/a"]).await;
    park(&user, &id).await;
    let sums = user
        .ok(&["exec", &id, "cat small; sha256sum large tree/b"])
        .await;
    let [large, b] = [2 << 20, 300_000].map(|size| sha256(&content(size as u64, size)));
    assert_eq!(sums, format!("small\n{large}  large\n{b}  tree/b"));
}
