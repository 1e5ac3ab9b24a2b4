//! Clusters with an image that is missing, on its way, or of an earlier version.

use std::collections::HashMap;
use std::time::Duration;

use bollard::Docker;
use bollard::models::ContainerCreateBody;
use bollard::query_parameters::{
    CreateContainerOptions, InspectImageOptions, RemoveContainerOptionsBuilder, RemoveImageOptions,
    StartContainerOptions, TagImageOptionsBuilder,
};
use quorun_sandbox::own_images;
use quorun_tests::{Client, Cluster, Engine, Executor, Plan, eventually};
use serde_json::{Value, json};

use crate::cluster::bad_input::assert_says;

/// A standard image and its base image under a tag of their own. Dropping it removes the names.
struct Images {
    docker: Docker,
    tag: String,
    directory: tempfile::TempDir,
}

impl Images {
    /// Chooses a tag that neither image has yet.
    async fn missing() -> Self {
        Self::tagged(format!("test-{}", unique())).await
    }

    async fn tagged(tag: String) -> Self {
        Engine::find().await;
        let images = Self {
            docker: Docker::connect_with_defaults().unwrap(),
            tag,
            directory: tempfile::tempdir().unwrap(),
        };
        let languages = include_str!("../../../sandbox/image/languages.toml")
            .replace(&own_images::standard(), &images.standard())
            .replace("wall_ms = 5000", "wall_ms = 30000");
        std::fs::write(images.directory.path().join("languages.toml"), languages).unwrap();
        images
    }

    fn standard(&self) -> String {
        format!("quorun/sandbox:{}", self.tag)
    }

    fn base(&self) -> String {
        format!("quorun/base:{}", self.tag)
    }

    fn option(&self) -> String {
        let file = self.directory.path().join("languages.toml");
        format!("--languages={}", file.display())
    }

    async fn cluster(&self, nodes: u16) -> Cluster {
        let plan = Plan::new(Executor::Docker).nodes(nodes).slots(1);
        Cluster::start(plan.arg(self.option())).await
    }

    /// Gives this version's image `source` the tag in the repository `name`.
    async fn add(&self, name: &str, source: &str) {
        let source = own_images::standard().replace("sandbox", source);
        let options = TagImageOptionsBuilder::default()
            .repo(&format!("quorun/{name}"))
            .tag(&self.tag);
        let tagged = self.docker.tag_image(&source, Some(options.build()));
        tagged.await.unwrap();
    }

    /// Announces the standard image, as a script does that builds it.
    async fn begin_build(&self) {
        let body = ContainerCreateBody {
            image: own_images::base_of(&own_images::standard()),
            entrypoint: Some(vec!["sleep".to_owned(), "1800".to_owned()]),
            labels: Some(HashMap::from([("quorun.coming".into(), self.standard())])),
            network_disabled: Some(true),
            ..ContainerCreateBody::default()
        };
        let options = CreateContainerOptions {
            name: Some(format!("quorun-{}", self.tag)),
            ..CreateContainerOptions::default()
        };
        let created = self.docker.create_container(Some(options), body).await;
        let id = created.unwrap().id;
        let started = self
            .docker
            .start_container(&id, None::<StartContainerOptions>);
        started.await.unwrap();
    }

    async fn end_build(&self) {
        remove_marker(&self.docker, &self.tag).await;
    }

    /// Returns what `quorun doctor` prints.
    async fn doctor(&self) -> String {
        let mut doctor = quorun_tests::program::command();
        doctor.args([
            "doctor",
            "--",
            &self.option(),
            "--http=127.0.0.1:0",
            "--data",
        ]);
        doctor.arg(self.directory.path().join("data"));
        let output = tokio::process::Command::from(doctor).output().await;
        String::from_utf8(output.unwrap().stdout).unwrap()
    }
}

async fn remove_marker(docker: &Docker, tag: &str) {
    let force = RemoveContainerOptionsBuilder::default().force(true).build();
    let name = format!("quorun-{tag}");
    let _ = docker.remove_container(&name, Some(force)).await;
}

impl Drop for Images {
    fn drop(&mut self) {
        let remove = async {
            let docker = Docker::connect_with_defaults().unwrap();
            remove_marker(&docker, &self.tag).await;
            for name in [self.standard(), self.base()] {
                let removed = docker.remove_image(&name, None::<RemoveImageOptions>, None);
                let _ = removed.await;
            }
        };
        // The current thread belongs to a runtime.
        std::thread::scope(|scope| {
            scope.spawn(|| tokio::runtime::Runtime::new().unwrap().block_on(remove));
        });
    }
}

fn unique() -> u128 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_micros() * 1000
        + u128::from(std::process::id() % 1000)
}

fn job(language: &str, source: &str) -> Value {
    json!({ "language": language, "source": source })
}

#[track_caller]
fn assert_has(text: &impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "{part:?} is not in {text}");
}

/// Waits until all nodes report this state of Python's image.
async fn reaches(client: &Client, state: &str) {
    eventually("the nodes have looked for the image", async || {
        let shown = client.get("/v1/languages/python").await.expect(200);
        let mut nodes = shown["nodes"].as_array().unwrap().iter();
        let is_known = nodes.all(|node| node["state"] == state);
        is_known.then_some(()).ok_or_else(|| shown.clone())
    })
    .await;
}

/// Waits until a job says that it waits for the standard image.
async fn waits(client: &Client, id: &str, images: &Images) {
    let expected = format!("the image {}, which is on its way", images.standard());
    eventually("the job says why it waits", async || {
        let shown = client.job(id).await;
        assert_ne!(shown["state"], "finished", "{shown}");
        let typed = json!({ "kind": "image", "image": images.standard(), "text": expected });
        (shown["waiting_for"] == expected && shown["waiting"] == typed)
            .then_some(())
            .ok_or(shown)
    })
    .await;
}

async fn new_session(client: &Client, settings: &Value) -> String {
    let session = client.post_json("/v1/sessions", settings).await.expect(201);
    format!("/v1/sessions/{}/runs", session["id"].as_str().unwrap())
}

async fn run(client: &Client, runs: &str, code: &str) -> Value {
    let step = json!({ "code": code });
    client.post_json(runs, &step).await.expect(200)
}

#[test]
async fn base_image_serves_until_the_standard_image_arrives() {
    let images = Images::missing().await;
    images.add("base", "base").await;
    images.begin_build().await;
    let mut cluster = images.cluster(1).await;
    let client = cluster.any();
    reaches(client, "pulling").await;
    assert_eq!(client.get("/readyz?image=true").await.status, 503);

    let numpy = "import numpy; print(numpy.arange(4).sum())";
    let mut judged = job("python", numpy);
    judged["tests"] = json!([{ "stdin": "", "expected": "6" }]);
    let c = job("c", "int main(void) { return 0; }");
    let mut waiting = Vec::new();
    for job in [judged, c.clone(), job("bash", "gcc --version")] {
        waiting.push(client.submit(&job).await);
        waits(client, waiting.last().unwrap(), &images).await;
    }
    for id in &waiting {
        let events = format!("/v1/jobs/{id}/events?follow=false");
        assert_has(&client.get(&events).await.text(), "on its way");
    }
    let judge0 = json!({ "language_id": 50, "source_code": c["source"] });
    let judge0 = client.post_json("/submissions", &judge0).await.expect(201);
    let token = judge0["token"].as_str().unwrap();
    waits(client, token, &images).await;
    let judge0 = client.get(&format!("/submissions/{token}")).await;
    assert_has(&judge0.expect(200)["message"], "on its way");

    // The node has one slot, which the waiting jobs do not take.
    let first = client.lang("python", "print(sum(range(10)))").await;
    assert_eq!(first.text(), "45\n");
    assert_has(&first.header("quorun-notice"), &images.base());
    let failed = client.run(&job("python", "1/0")).await;
    assert_eq!(failed["verdict"], "runtime_error", "{failed}");
    assert_eq!(failed["message"], Value::Null, "{failed}");
    let plain = client.lang("python", "1/0").await;
    assert_has(&plain.text(), &images.base());
    let notice = &failed["notices"][0];
    assert_eq!(notice["kind"], "image_replaced", "{failed}");
    assert_eq!(notice["image"], images.base());
    assert_eq!(notice["wanted_image"], images.standard());
    let piston = json!({ "language": "bash", "version": "*", "files": [{ "content": "echo 1" }] });
    let piston = client.post_json("/api/v2/execute", &piston).await;
    assert_has(&piston.expect(200)["run"]["message"], &images.base());

    let runs = new_session(client, &json!({ "language": "python" })).await;
    run(
        client,
        &runs,
        "prices = [19, 23]; open('kept', 'w').write('k')",
    )
    .await;
    let sum = run(client, &runs, "sum(prices)").await;
    assert_eq!(sum["results"], json!([{ "text/plain": "42" }]), "{sum}");
    assert_has(&sum["notices"][0]["text"], &images.base());
    let code = "import numpy; print(numpy.sum(prices), open('kept').read())";
    let arrive = async {
        let id = eventually("the run is submitted", async || {
            let listed = client.get("/v1/jobs?label=session&state=running").await;
            let id = listed.expect(200)["jobs"][0]["id"].clone();
            id.as_str().map(str::to_owned).ok_or("none runs")
        });
        waits(client, &id.await, &images).await;
        images.add("sandbox", "sandbox").await;
        images.end_build().await;
    };
    let (moved, ()) = tokio::join!(run(client, &runs, code), arrive);
    assert_eq!(moved["stdout"], "42 k\n", "{moved}");
    assert_has(&moved["restored"]["changed"], "the image");

    for id in &waiting {
        let done = client.finished(id).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
        assert_eq!(done["attempts"], 1, "{done}");
        assert!(!done.to_string().contains("quorun/base"), "{done}");
    }
    let later = client.run(&job("python", "1")).await;
    assert_eq!(later["notices"], Value::Null, "{later}");
    let engine = Engine::find().await;
    let id = cluster.id().await;
    let base = own_images::base_of(&own_images::standard()).unwrap();
    let base = images
        .docker
        .inspect_image(&base, None::<InspectImageOptions>)
        .await
        .unwrap()
        .id;
    eventually("no container of the base image is left", async || {
        let sandboxes = engine.sandboxes(&id).await;
        let left = sandboxes.iter().find(|sandbox| sandbox.image_id == base);
        left.map_or(Ok(()), |left| Err(format!("{:?}", left.names)))
    })
    .await;
    let log = cluster.node(1).log();
    assert!(!log.contains("cannot run here"), "{log}");
    cluster.stop().await;
}

#[test]
async fn waiting_ends_with_the_build() {
    let images = Images::missing().await;
    images.begin_build().await;
    let mut cluster = images.cluster(3).await;
    let client = cluster.any();
    reaches(client, "pulling").await;
    let c = job("c", "int main(void) { return 0; }");
    let id = client.submit(&c).await;
    waits(client, &id, &images).await;
    let runs = new_session(client, &json!({ "language": "python" })).await;
    let step = json!({ "code": "1" });
    let queued = client.post_json(&format!("{runs}?wait=0"), &step).await;
    let queued = queued.expect(202);
    let run_id = queued["id"].as_str().unwrap();
    waits(client, run_id, &images).await;
    assert_has(&images.doctor().await, "is on its way");

    images.end_build().await;
    for id in [&id, run_id] {
        let done = client.finished(id).await;
        assert_eq!(done["verdict"], "internal_error", "{done}");
        assert_has(&done["message"], "`quorun images`");
    }
    let refused = eventually("new jobs are refused", async || {
        let answer = client.post_json("/v1/jobs?wait=60", &c).await;
        let text = answer.text();
        (answer.status == 422).then_some(answer).ok_or(text)
    })
    .await;
    let refused = refused.problem(422, "language-unavailable");
    assert_has(&refused, "`quorun images`");
    // Images of a language file are pulled, unless they are Quorun's own.
    for node in cluster.nodes() {
        let log = node.log();
        assert!(
            !log.contains("pulling") && !log.contains("docker pull"),
            "{log}"
        );
    }
    cluster.stop().await;
}

#[test]
async fn base_image_alone_gives_no_verdict_on_what_it_lacks() {
    let images = Images::missing().await;
    images.add("base", "base").await;
    let mut cluster = images.cluster(1).await;
    let client = cluster.any();
    reaches(client, "failed").await;
    assert_eq!(client.lang("bash", "echo 1").await.text(), "1\n");
    let mut judged = job("python", "import numpy");
    judged["tests"] = json!([{ "stdin": "", "expected": "" }]);
    // The sessions of builds have this label too, and never get the base image.
    let runs = new_session(client, &json!({ "labels": ["build"] })).await;
    run(client, &runs, "kept = (n for n in [7])").await;
    for done in [
        client.run(&judged).await,
        client.run(&job("bash", "gcc 2> /dev/null; echo")).await,
        run(client, &runs, "import numpy").await,
    ] {
        assert_eq!(done["verdict"], "internal_error", "{done}");
        assert_has(&done["message"], "`quorun images`");
    }
    // No restore brings a generator back.
    let kept = run(client, &runs, "print(next(kept))").await;
    assert_eq!(kept["stdout"], "7\n", "{kept}");
    let report = images.doctor().await;
    assert_has(&report, "runs only plain Python and Bash");
    assert_has(&report, "Build it: quorun images");
    cluster.stop().await;
}

#[test]
async fn image_of_an_earlier_version_is_used_or_replaced() {
    let images = Images::tagged(format!("0.0.{}", unique())).await;
    let current = format!("ran in the image {}", own_images::standard());
    let mut cluster = images.cluster(1).await;
    let done = cluster.any().run(&job("python", "import numpy")).await;
    assert_eq!(done["verdict"], "accepted", "{done}");
    assert_has(&done["notices"][0]["text"], &current);
    cluster.stop().await;

    let mut cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1)).await;
    let client = cluster.any();
    let settings = json!({ "image": images.standard() });
    let code = "import shutil; print(bool(shutil.which('gcc')))";
    let runs = new_session(client, &settings).await;
    assert_eq!(run(client, &runs, code).await["stdout"], "True\n");
    let listed = client.get("/v1/jobs?label=session").await;
    assert_has(&listed.text(), &current);
    // The base image plays the earlier one, which differs in its compiler.
    images.add("sandbox", "base").await;
    let runs = new_session(client, &settings).await;
    assert_eq!(run(client, &runs, code).await["stdout"], "False\n");
    cluster.stop().await;
}

#[test]
async fn dev_stops_without_an_image_that_it_cannot_build() {
    let images = Images::missing().await;
    let mut dev = quorun_tests::program::command();
    dev.args(["dev", "--nodes=1", "--", &images.option()]);
    let mut dev = tokio::process::Command::from(dev);
    let output = dev.kill_on_drop(true).output().await.unwrap();
    assert!(!output.status.success());
    assert_has(&String::from_utf8_lossy(&output.stderr), "`quorun images`");
    assert!(!String::from_utf8_lossy(&output.stdout).contains("curl"));
}

#[test]
async fn engine_of_the_current_context_is_used() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("engine.sock");
    let engine = tokio::net::UnixListener::bind(&socket).unwrap();
    let meta = directory.path().join("contexts/meta/hash");
    std::fs::create_dir_all(&meta).unwrap();
    let host = format!("unix://{}", socket.display());
    let context = json!({ "Name": "other", "Endpoints": { "docker": { "Host": host } } });
    std::fs::write(meta.join("meta.json"), context.to_string()).unwrap();
    let config = json!({ "currentContext": "other" });
    std::fs::write(directory.path().join("config.json"), config.to_string()).unwrap();
    let mut doctor = tokio::process::Command::from(quorun_tests::program::command());
    doctor.args(["doctor", "--engine-only"]).kill_on_drop(true);
    doctor
        .env_remove("DOCKER_HOST")
        .env_remove("DOCKER_CONTEXT");
    let _doctor = doctor
        .env("DOCKER_CONFIG", directory.path())
        .spawn()
        .unwrap();
    let asked = tokio::time::timeout(Duration::from_secs(60), engine.accept()).await;
    asked.expect("the engine of the context is asked").unwrap();
}

#[test]
async fn language_without_image_takes_no_jobs() {
    Engine::find().await;
    let standard = include_str!("../../../sandbox/image/languages.toml");
    let image = "quorun/there-is-no-such-image:1";
    let missing = format!(
        "{standard}\n[[language]]\nname = \"nowhere\"\nimage = \"{image}\"\nsource = \"x\"\nrun = [\"true\"]\nexample = \"x\"\n"
    );
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("languages.toml");
    std::fs::write(&file, missing).expect("write");
    let plan = Plan::new(Executor::Docker)
        .nodes(1)
        .arg("--pull=never")
        .arg(format!("--languages={}", file.display()));
    let mut cluster = Cluster::start(plan).await;
    let client = cluster.any();
    // Until the node has looked for the image, jobs are accepted and fail with the image's name as
    // the reason.
    eventually("the language is not offered", async || {
        let job = json!({ "language": "nowhere", "source": "x" });
        let answer = client.post_json("/v1/jobs?wait=60", &job).await;
        if answer.status == 503 {
            return Err(answer.problem(503, "language-not-ready"));
        }
        if answer.status == 422 {
            let problem = answer.problem(422, "language-unavailable");
            assert_says(&problem, image);
            return Ok(());
        }
        let done = answer.expect(200);
        assert_eq!(done["verdict"], "internal_error", "{done}");
        assert!(done["message"].to_string().contains(image), "{done}");
        Err(done)
    })
    .await;
    let shown = client.get("/v1/languages/nowhere").await.expect(200);
    assert_eq!(shown["offered"], false, "{shown}");
    let reason = shown["nodes"][0]["reason"].to_string();
    assert!(reason.contains("quorun/there-is-no-such-image"), "{shown}");
    assert_eq!(client.get("/readyz").await.status, 200);
    let good = client
        .run(&json!({ "language": "bash", "source": "echo good", "limits": { "wall_ms": 60_000 } }))
        .await;
    assert_eq!(good["stdout"], "good\n", "{good}");
    cluster.stop().await;
}
