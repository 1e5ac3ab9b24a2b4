//! Sessions that have added many files to their image.

use quorun_tests::{Client, SharedCluster};
use serde_json::json;

use super::create;
use super::disk::{command, printed};
use super::restores::fork;

/// Returns the warden's processor time for some everyday commands, in hundredths of a second.
async fn cost_of_commands(client: &Client, session: &str) -> u64 {
    let used = async || {
        let text = "read -a stat < /proc/1/stat; echo -n $((stat[13] + stat[14]))";
        let ticks = printed(client, session, text).await;
        ticks.parse::<u64>().expect("a number")
    };
    let before = used().await;
    for _ in 0..10 {
        for text in [
            "mktemp -d",
            "rm $(mktemp)",
            "echo $RANDOM > new; ln new object.$RANDOM.$$; rm new",
        ] {
            printed(client, session, text).await;
        }
    }
    used().await - before
}

fn linux() -> Result<(), String> {
    quorun_harness::linux("gVisor does not report hard links, and gives the warden more memory")
}

#[test(needs = linux())]
async fn cost_of_a_command_does_not_follow_the_number_of_files() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let alone = cost_of_commands(client, &session).await;
    printed(
        client,
        &session,
        "mkdir many; cd many; seq 20000 | xargs touch",
    )
    .await;
    let beside = cost_of_commands(client, &session).await;
    // A look at each file after each command takes several seconds.
    assert!(beside <= 2 * alone + 30, "{beside} against {alone}");
}

#[test]
async fn write_through_a_passing_link_is_saved() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let files = "mkdir old; cd old; for n in {1..6}; do echo $n > $n; done; ln 5 ../five; ln -s old/4 ../four; sleep 0.1";
    printed(client, &session, files).await;
    for text in [
        "ln old/1 link; echo a >> link; rm link",
        "mkdir new; ln ~/old/2 new/link; echo b >> new/link; rm -r new",
        "exec 3< old/3; ln -L /proc/self/fd/3 link; echo c >> link; rm link",
        "ln -L four link; mv link moved; echo d >> moved; rm moved",
        "echo e >> five; rm five",
        "link old/6 link; exec 3>> link; rm link; echo f >&3",
        // The warden looks up only the first sources of so many links.
        "mkdir many; touch many/{1..600}; cp -al many more; cp -al old twin; echo g >> twin/1; rm twin/1",
    ] {
        printed(client, &session, text).await;
        let copy = fork(client, &session).await;
        let live = printed(client, &session, "cat old/*").await;
        assert_eq!(printed(client, &copy, "cat old/*").await, live, "{text}");
        client.delete(&copy).await;
    }
}

#[test(needs = linux())]
async fn list_of_paths_beyond_the_memory_names_it() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = create(client, &json!({ "limits": { "memory_kb": 16384 } })).await;
    let text = "name=$(printf 'folder-%.0s' {1..30}); for _ in {1..15}; do mkdir $name; cd $name; done; seq 6000 | xargs touch";
    let run = command(client, &session, text).await;
    let reason = run["not_saved"].as_str().unwrap_or_default();
    assert!(run["attempts"] == 1 && reason.contains("memory"), "{run}");
    assert_eq!(printed(client, &session, "ls").await, "");
}
