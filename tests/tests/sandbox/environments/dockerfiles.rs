//! Dockerfiles, and `quorun env`. The engine's own builder says what is right, as far as it knows the syntax.

use std::path::{Path, PathBuf};
use std::process::Output;

use quorun_tests::{Client, Cluster, Engine, Executor, Plan, program};
use serde_json::{Value, json};
use tokio::process::Command;

use super::{assert_has, begin, printed, put};

/// Prints the files of a build with their owners and modes, and its settings.
const DESCRIBE: &str = r#"id -u; id -g; pwd; echo "$HOME"; env | grep ^T_ | sort; cd /t
    find . -type d -printf '%p %m %U:%G\n' -o -printf '%p %y %m %U:%G %n %l\n' | sort
    find . -type f -readable -size -2 ! -name '*.tgz' -print0 | sort -z | xargs -0r tail -n +1"#;
/// Defines `build`, which uses BuildKit. Without the plugin buildx, only a client before version 23 can.
const BUILD: &str = r#"build() {
    docker buildx version > /dev/null 2>&1 || PATH=/usr/bin:$PATH
    DOCKER_BUILDKIT=1 env docker build --quiet --network none "$@"
}"#;
const CONTEXT: &str = r#"echo a > a.txt; echo b > 'with space'; chmod 640 'with space'; ln -s a.txt link.txt
    mkdir -p folder/sub empty secret; echo run > folder/run.sh; chmod 750 folder/run.sh folder/sub
    touch folder/sub/.hidden folder/sub/a.log keep.log secret/answer secret/hint
    tar -czf packed.tgz --owner=7 --group=8 folder link.txt
    printf '**/*.log\n!keep.log\nsecret\n!secret/hint\n' > .dockerignore"#;

/// A node, a context, and an image with a directory, a user and variables of its own.
struct Site {
    cluster: Cluster,
    directory: tempfile::TempDir,
    base: String,
}

async fn succeed(command: &mut Command) -> String {
    let done = command.output().await.expect("a program");
    assert!(done.status.success(), "{done:?}");
    String::from_utf8_lossy(&done.stdout).into_owned()
}

async fn shell(directory: &Path, text: &str, arguments: &[&str]) -> String {
    let text = &format!("{BUILD}\n{text}");
    let mut command = Command::new("sh");
    succeed(
        command
            .args(["-ec", text, "sh"])
            .args(arguments)
            .current_dir(directory),
    )
    .await
}

impl Site {
    async fn new() -> Self {
        let base = Engine::find().await.tagged().await;
        let directory = tempfile::tempdir().expect("a directory");
        let derive = r#"printf '%s\n' "FROM $1" 'RUN sed -i "s/ unknown//" /etc/nsswitch.conf && rm /home/user' \
            'WORKDIR /t' 'ENV HOME=/srv T_IMAGE=1' 'USER daemon' 'CMD ["false"]' | build -t "$1" -"#;
        shell(directory.path(), &format!("{derive}\n{CONTEXT}"), &[&base]).await;
        let plan = Plan::new(Executor::Docker)
            .nodes(1)
            .slots(1)
            .arg("--network-allow=a.example")
            .arg("--pull=never");
        let cluster = Cluster::start(plan.arg(format!("--session-images={base}"))).await;
        Self {
            cluster,
            directory,
            base,
        }
    }

    fn client(&self) -> &Client {
        self.cluster.any()
    }

    async fn env(&self, arguments: &[&str]) -> Output {
        let mut command = Command::from(program::command());
        command
            .arg("env")
            .args(arguments)
            .current_dir(&self.directory);
        let done = command.env("QUORUN_URL", self.client().url()).output();
        done.await.expect("quorun")
    }

    /// Builds a Dockerfile of the corpus in both ways.
    async fn compare(&self, name: &str) {
        let corpus =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sandbox/environments/dockerfiles");
        let file = PathBuf::from(name).with_extension("dockerfile");
        let file = corpus.join(file).display().to_string();
        let base = format!("--build-arg=BASE={}", self.base);
        let by_engine = r#"image=$(build "$1" -f "$2" .)
            docker run --rm --network none "$image" sh -c "$3"; docker rmi "$image" > /dev/null"#;
        let arguments = [&base, &file, DESCRIBE];
        let own = ["build", name, &base, "-f", &file];
        let (expected, built) = tokio::join!(
            shell(self.directory.path(), by_engine, &arguments),
            self.env(&own)
        );
        assert!(built.status.success(), "{built:?}");
        let got = printed(self.client(), name, DESCRIBE).await;
        assert!(
            got == expected,
            "{name} has\n{got}\nand the engine\n{expected}"
        );
    }

    /// Builds the instructions after a `FROM`, and returns the answer.
    async fn build(&self, instructions: &str, mut request: Value) -> Value {
        request["dockerfile"] = format!("FROM {}\nUSER root\n{instructions}", self.base).into();
        put(self.client(), "app", &request).await.json()
    }

    async fn close(mut self) {
        self.cluster.stop().await;
        Engine::find().await.untag(&self.base).await;
    }
}

#[test]
async fn results_are_those_of_the_engine() {
    let site = Site::new().await;
    for name in ["copies", "names", "stages"] {
        site.compare(name).await;
    }
    let added = "id -u user; stat -c %U /home/user /workspace";
    assert_eq!(
        printed(site.client(), "names", added).await,
        "1001\nuser\nroot\n"
    );
    let plain = json!({ "environment": "copies", "permissions": "image" });
    let runs = begin(site.client(), &plain).await;
    let added =
        "grep -c ^user: /etc/passwd; ls -d /box /home/user /t /usr/local/bin/sudo /workspace";
    let run = site
        .client()
        .post_json(&runs, &json!({ "command": added }))
        .await
        .expect(200);
    assert_eq!(run["stdout"], "0\n/t\n", "{run}");

    let log = String::from_utf8(site.env(&["logs", "names"]).await.stdout).unwrap();
    assert!(
        log.contains("EXPOSE has no effect") && log.contains("] USER app\n"),
        "{log}"
    );
    assert!(site.env(&["remove", "names"]).await.status.success());
    let listed = String::from_utf8(site.env(&["list"]).await.stdout).unwrap();
    let names = listed.lines().filter_map(|line| line.split(' ').next());
    assert_eq!(Vec::from_iter(names), ["NAME", "copies", "stages"]);
    std::fs::write(
        site.directory.path().join("Dockerfile"),
        format!("FROM {}\nRUN exit 3", site.base),
    )
    .unwrap();
    let failed = site.env(&["build", "app"]).await;
    assert_eq!(failed.status.code(), Some(1));
    assert_has(
        &String::from_utf8_lossy(&failed.stderr).into(),
        "step 1 (RUN exit 3): exit code 3",
    );
    site.close().await;
}

#[test]
async fn build_shows_its_entrypoint_and_health_check() {
    let site = Site::new().await;
    let inherit = r#"printf '%s\n' "FROM $1" 'HEALTHCHECK --timeout=1m30s --retries=7 CMD ["test", "-e", "a b"]' | build -t "$1" -"#;
    shell(site.directory.path(), inherit, &[&site.base]).await;
    let check = |test: Value, own: Value| {
        let mut all = json!({ "test": test, "interval_s": 30.0, "timeout_s": 30.0, "start_period_s": 0.0, "start_interval_s": 5.0, "retries": 3 });
        all.as_object_mut()
            .unwrap()
            .extend(own.as_object().unwrap().clone());
        all
    };

    for (instructions, expected) in [
        (
            "",
            check(
                json!(["CMD", "test", "-e", "a b"]),
                json!({ "timeout_s": 90.0, "retries": 7 }),
            ),
        ),
        ("HEALTHCHECK NONE", Value::Null),
        (
            "HEALTHCHECK --interval=1.5s --start-period=.5s \\\n cmd [ -e $A ] || exit 1",
            check(
                json!(["CMD-SHELL", "[ -e $A ] || exit 1"]),
                json!({ "interval_s": 1.5, "start_period_s": 0.5 }),
            ),
        ),
        (
            "HEALTHCHECK CMD true\nSHELL [\"/bin/bash\", \"-c\"]",
            check(json!(["CMD", "/bin/bash", "-c", "true"]), json!({})),
        ),
    ] {
        let build = site.build(instructions, json!({})).await;
        assert_eq!(build["healthcheck"], expected, "{build}");
        assert_eq!(build["entrypoint"], "exec 'false'");
    }
    for (wrong, cause) in [
        ("--interval=soon CMD true", "--interval=soon"),
        ("true", "CMD COMMAND or NONE"),
    ] {
        let refused = site.build(&format!("HEALTHCHECK {wrong}"), json!({})).await;
        assert_has(&refused["detail"], cause);
    }
    site.close().await;
}

#[test]
async fn here_documents_and_entrypoint_work() {
    let site = Site::new().await;
    let instructions = r#"ARG A=a.b
RUN cat <<'END' > quoted && cat <<-MORE > replaced
# $A \
END
	$A
	MORE
RUN <<END
echo $((1 <<2)) > plain
END
RUN <<END
#!/usr/bin/env python3
open("script", "w").write("python\n")
END
COPY --chmod=u+x <<one <<"two" ./
"${A%.*}"
one
$A
two
COPY --parents --exclude=*.md src/./**/*.c ./
LABEL a=b
ENTRYPOINT ["sh", "-c", "echo $0 > started"]
CMD ["it's"]
COPY --chmod=700 src/a/b.c new/"#;
    let files = ["src/a/b.c", "src/a/b.h"].map(|name| json!({ "name": name, "content": "c\n" }));
    let build = site.build(instructions, json!({ "files": files })).await;
    assert_eq!(
        build["warnings"],
        json!(["line 22: LABEL has no effect"]),
        "{build}"
    );
    let runs = begin(
        site.client(),
        &json!({ "environment": "app", "entrypoint": true }),
    )
    .await;
    let command = "until [ -s started ]; do sleep 0.05; done; cat quoted replaced plain script one two a/* started; stat -c %a one new";
    let run = site
        .client()
        .post_json(&runs, &json!({ "command": command }))
        .await
        .expect(200);
    assert_eq!(
        run["stdout"], "# $A \\\na.b\n4\npython\n\"a\"\n$A\nc\nit's\n744\n755\n",
        "{run}"
    );

    let offline = "RUN --network=none true";
    let refusal = site
        .build(offline, json!({ "network": ["a.example"] }))
        .await;
    assert_has(&refusal["detail"], "line 3: RUN --network=none");
    let build = site.build(offline, json!({})).await;
    assert_eq!(build["state"], "ready", "{build}");
    assert_eq!(build["warnings"], json!([]), "{build}");

    site.close().await;
}

#[test]
async fn links_of_a_context_do_not_leave_it() {
    let site = Site::new().await;
    let pack = r#"python3 - <<'END'
import tarfile
with tarfile.open("links.tar", "w") as archive:
    link = tarfile.TarInfo("out")
    link.type, link.linkname = tarfile.SYMTYPE, "../../../../../../etc"
    archive.addfile(link)
    archive.addfile(tarfile.TarInfo("out/written"))
END"#;
    shell(site.directory.path(), pack, &[]).await;
    let archive = std::fs::read(site.directory.path().join("links.tar")).unwrap();
    let client = site.client();
    let upload = client
        .request(reqwest::Method::POST, "/v1/files")
        .body(archive);
    let request = json!({ "context": client.send(upload).await.json()["sha256"] });
    let refused = site.build("COPY out/passwd .", request.clone()).await;
    assert_has(&refused["detail"], "out/passwd was not found");
    assert_eq!(site.build("COPY . .", request).await["state"], "ready");
    assert_eq!(
        printed(client, "app", "find /etc /t -name written").await,
        "/t/etc/written\n"
    );
    site.close().await;
}

#[test]
async fn deep_context_is_refused() {
    let site = Site::new().await;
    let pack = r#"python3 - <<'END'
import tarfile
with tarfile.open("deep.tar", "w") as archive:
    archive.addfile(tarfile.TarInfo("d/" * 5000 + "f"))
END"#;
    shell(site.directory.path(), pack, &[]).await;
    let archive = std::fs::read(site.directory.path().join("deep.tar")).unwrap();
    let stored = crate::cluster::files::put(site.client(), &archive)
        .await
        .expect(201);

    let refused = site
        .build("COPY . .", json!({ "context": stored["sha256"] }))
        .await;
    assert_has(&refused["detail"], "5001 levels, and at most 256");
    site.close().await;
}

#[test]
async fn refused_upload_names_the_directory() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg("--max-stored-file-mb=1")).await;
    let directory = tempfile::tempdir().unwrap();
    let fill =
        "mkdir task; echo FROM a > task/Dockerfile; head -c 2000000 /dev/urandom > task/large";
    shell(directory.path(), fill, &[]).await;
    let mut command = Command::from(program::command());
    command
        .args(["env", "build", "app", "task"])
        .current_dir(&directory);
    let done = command.env("QUORUN_URL", cluster.any().url()).output();
    let error = String::from_utf8(done.await.unwrap().stderr).unwrap();
    assert!(error.contains("the files of task: "), "{error}");
}
