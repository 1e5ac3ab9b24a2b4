//! Removed data frees its space, and leaves the disks.

use std::path::Path;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorun_harness::by_profile;
use quorun_tests::{Answer, Client, Cluster, Executor, LONG, Plan, eventually, say, within};
use reqwest::Method;
use serde_json::{Value, json};

use super::small_disks::{SmallDisks, can_mount};
use crate::cluster::files::content;

const SOURCE_BYTES: usize = 400_000;

/// Returns a text of this length that does not compress.
fn noise(seed: u64, length: usize) -> String {
    BASE64_STANDARD.encode(content(seed, length / 4 * 3))
}

/// Sends a request to the nodes in turn until one gives an answer that `is_final`.
async fn ask(
    cluster: &Cluster,
    request: impl Fn(&Client) -> reqwest::RequestBuilder,
    is_final: impl Fn(&Answer) -> bool,
) -> Answer {
    eventually("a node answers", async || {
        let mut last = String::new();
        for client in cluster.clients() {
            match Client::try_send(request(client)).await {
                Ok(answer) if is_final(&answer) => return Ok(answer),
                Ok(answer) => last = answer.text(),
                Err(error) => last = error.to_string(),
            }
        }
        Err(last)
    })
    .await
}

/// Submits large jobs until a full disk refuses one, and kills a node on the way. Returns the
/// accepted jobs with the seeds of their sources.
async fn fill(cluster: &mut Cluster, first_seed: u64, victim: u64) -> Vec<(String, u64)> {
    let mut jobs = Vec::new();
    for seed in first_seed.. {
        match seed - first_seed {
            20 => cluster.node(victim).kill(),
            40 => cluster.node(victim).restart().await,
            _ => {}
        }
        let job = json!({ "language": "bash", "source": noise(seed, SOURCE_BYTES) });
        let submit = |client: &Client| {
            let request = client.request(Method::POST, "/v1/jobs").json(&job);
            request.header("Idempotency-Key", seed)
        };
        let is_full = |answer: &Answer| answer.text().contains("error:disk-full");
        let answer = ask(cluster, submit, |answer| {
            answer.status.is_success() || is_full(answer)
        })
        .await;
        if is_full(&answer) {
            break;
        }
        jobs.push((answer.json()["id"].as_str().unwrap().to_owned(), seed));
    }
    jobs
}

#[test(needs = can_mount())]
async fn purging_frees_full_disks() {
    let plan = Plan::new(Executor::Noop).arg("--min-free-mb=128");
    let disk_mib = by_profile(220, 420);
    let (disks, mut cluster) = SmallDisks::start(plan, disk_mib).await;
    let mut kept = Vec::new();
    for round in 0..by_profile(1, 5) {
        let victim = round % 3 + 1;
        let jobs = fill(&mut cluster, round << 32, victim).await;
        assert!(jobs.len() > 40, "{}", jobs.len());

        // Every eighth job stays, so each file of the ledger has something that is needed.
        for (number, (id, seed)) in jobs.iter().enumerate() {
            if number == jobs.len() / 2 {
                cluster.node(victim % 3 + 1).kill();
            }
            if number % 8 == 0 {
                kept.push((id.clone(), *seed));
                continue;
            }
            let path = format!("/v1/jobs/{id}?purge=true");
            let purge = |client: &Client| client.request(Method::DELETE, &path);
            ask(&cluster, purge, |answer| {
                answer.status.is_success() || answer.status == 404
            })
            .await;
        }
        cluster.node(victim % 3 + 1).start();

        // Nodes free space up to twice their reserve. The log and the indexes take some too.
        let kept_mib = ((kept.len() * SOURCE_BYTES) >> 20) as u64;
        let expected_mib = (disk_mib - kept_mib - 80).min(250);
        let began = Instant::now();
        let deadline = by_profile(LONG, Duration::from_secs(30));
        within(deadline, "all nodes have room again", async || {
            for node in cluster.nodes() {
                node.ready().await?;
                let free_mib = disks.free_mib(node.id());
                if free_mib < expected_mib {
                    return Err(format!("{free_mib} MiB are free, not {expected_mib}"));
                }
            }
            Ok(())
        })
        .await;
        let free = [1, 2, 3].map(|node| disks.free_mib(node));
        say(&format!(
            "{} jobs filled the disks; {free:?} MiB are free after {:.1?}",
            jobs.len(),
            began.elapsed()
        ));
    }

    cluster.settle().await;
    for (id, seed) in kept {
        for client in cluster.clients() {
            let job = client
                .get(&format!("/v1/jobs/{id}?include=submission"))
                .await;
            let is_whole = job.text().contains(&noise(seed, SOURCE_BYTES));
            assert!(is_whole, "{id} at {}: {}", client.url(), job.status);
        }
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

/// Returns the files below a directory that contain a text.
fn search(directory: &Path, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(search(&path, text));
        } else if std::fs::read(&path).is_ok_and(|bytes| contains(&bytes, text)) {
            found.push(path.display().to_string());
        }
    }
    found
}

#[test]
async fn erased_program_leaves_backups_and_disks() {
    let plan = Plan::new(Executor::Process).arg("--reclaim-interval-s=4");
    let mut cluster = Cluster::start(plan).await;
    let client = cluster.any().clone();
    let erased = noise(1, 40);
    let kept = noise(2, 40);
    let job = |text: &str, end_user: &str| -> Value {
        let source = format!("const char *text = \"{text}\";\nint main() {{ return !*text; }}");
        json!({ "language": "c", "source": source, "end_user": end_user })
    };
    assert_eq!(
        client.run(&job(&erased, "ada")).await["verdict"],
        "accepted"
    );
    client.run(&job(&kept, "bob")).await;
    // The program is now in an SSTable that is too large to be merged with the next one.
    client.run(&job(&noise(3, SOURCE_BYTES), "bob")).await;
    assert!(contains(
        &client.get("/v1/cluster/backup").await.body,
        &erased
    ));

    client.delete("/v1/end-users/ada").await.expect(200);
    for client in cluster.clients() {
        let backup = client.get("/v1/cluster/backup").await.body;
        assert!(!contains(&backup, &erased) && contains(&backup, &kept));
    }

    for node in cluster.nodes() {
        let data = node.data();
        eventually("no file has the program", async || {
            // A file can vanish during the search, and its content is then in one that was missed.
            let found = [search(data, &erased), search(data, &erased)].concat();
            let has_others = !search(data, &kept).is_empty();
            if found.is_empty() && has_others {
                return Ok(());
            }
            Err(format!("{found:?}"))
        })
        .await;
    }
    cluster.kill_all();
    cluster.restart_all().await;
    cluster.run_job_on_each_node().await;
}
