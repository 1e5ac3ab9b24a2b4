//! A sick node is no worse than a dead one: work finishes while its fault lasts, and the node returns
//! afterwards. A cluster in which no node is worse than the others gives up nothing.

use std::time::Duration;

use futures::future::join_all;
use quorun_tests::chaos::caller::Caller;
use quorun_tests::chaos::cluster::{ChaosCluster, Shape, label_of};
use quorun_tests::chaos::plan::Sickness;
use quorun_tests::chaos::sick::{Alarms, Role, Sentinel, Session, SickNode};
use quorun_tests::sick_cluster::{
    HEALTHY, NOTICED, SICK, is_worked_around, processes, run, until_unready,
};
use quorun_tests::{LONG, eventually, within};
use serde_json::json;

/// Waits until a healthy node shows that the sick one lacks an ability, and why.
pub(crate) async fn until_unable(cluster: &ChaosCluster, ability: &str) {
    within(NOTICED, "the status names the ailment", async || {
        let status = cluster.client(HEALTHY[0], LONG).cluster().await;
        let mut nodes = status["nodes"].as_array().unwrap().iter();
        let health = &nodes.find(|node| node["id"] == SICK).unwrap()["health"];
        if health[ability] == false && health["ailments"][0]["cause"].is_string() {
            return Ok(());
        }
        Err(status)
    })
    .await;
}

#[test]
async fn leader_with_blocked_port_is_replaced() {
    is_worked_around(Role::Leader, Sickness::BlockedPort).await;
}

#[test]
async fn leader_that_hears_nothing_is_replaced() {
    is_worked_around(Role::Leader, Sickness::Deaf).await;
}

#[test]
async fn follower_that_loses_full_packets_is_sick() {
    run(processes(), async |cluster, _| {
        let leader = cluster.leader_among(&[1, 2, 3], NOTICED).await.unwrap();
        let follower = leader % 3 + 1;
        for to in cluster.ids() {
            cluster
                .network
                .set(follower, to, |link| link.largest_chunk = Some(1400));
        }

        within(NOTICED, "the follower is sick", async || {
            let answer = cluster.client(follower, LONG).get("/readyz").await.text();
            if answer.contains("answers its calls") {
                Ok(())
            } else {
                Err(answer)
            }
        })
        .await;
        Some(())
    })
    .await;
}

#[test]
async fn far_slower_leader_hands_over() {
    run(processes(), async |cluster, caller| {
        Role::Leader.give(cluster, SICK).await?;
        let sick = SickNode::new(cluster, SICK, Sickness::SlowDisk);

        within(NOTICED, "another node leads", async || {
            // Only writes show how fast a disk is.
            caller.submit(json!({ "source": "true" })).await;
            cluster.leader_among(&HEALTHY, Duration::ZERO).await
        })
        .await;
        sick.cure().await?;
        Role::Leader.give(cluster, SICK).await
    })
    .await;
}

#[test]
async fn session_leaves_node_with_full_disk() {
    run(processes(), async |cluster, caller| {
        let mut session = Session::on(caller, SICK).await?;
        let sick = SickNode::new(cluster, SICK, Sickness::NoRoom);
        until_unready(cluster).await;
        session.write(caller, "").await?;

        until_unable(cluster, "can_host_sessions").await;
        until_moved(&mut session, caller).await;
        session.check_and_delete(caller).await?;
        sick.cure().await
    })
    .await;
}

/// Sends runs until one is on a healthy node. Each of them must be saved.
async fn until_moved(session: &mut Session, caller: Caller<'_>) {
    within(NOTICED, "the session leaves the node", async || {
        let run = session.write(caller, "").await.expect("a saved run");
        if run["node"] == SICK {
            Err(run)
        } else {
            Ok(())
        }
    })
    .await;
}

#[test]
async fn failing_file_store_loses_no_files_and_its_node_returns() {
    run(processes(), async |cluster, caller| {
        let mut session = Session::on(caller, SICK).await?;
        let sick = SickNode::new(cluster, SICK, Sickness::FilesEio);
        until_moved(&mut session, caller).await;
        until_unable(cluster, "can_host_sessions").await;
        session.check_and_delete(caller).await?;

        sick.cure().await?;
        let session = Session::on(caller, SICK).await?;
        session.check_and_delete(caller).await
    })
    .await;
}

#[test]
async fn disk_that_fills_during_a_run_loses_no_files() {
    run(processes(), async |cluster, caller| {
        let mut session = Session::on(caller, SICK).await?;
        let began = cluster.directory().join("began");
        let gate = cluster.directory().join("gate");
        let wait = format!("touch {began:?}; until [ -e {gate:?} ]; do sleep 0.05; done");

        let fill = async {
            eventually("the run has written", async || began.metadata()).await;
            let sick = SickNode::new(cluster, SICK, Sickness::NoRoom);
            until_unready(cluster).await;
            std::fs::write(&gate, "").unwrap();
            sick
        };
        let (written, sick) = tokio::join!(session.write(caller, &wait), fill);
        written?;
        session.check_and_delete(caller).await?;
        sick.cure().await
    })
    .await;
}

async fn shared_fault_costs_nothing(sickness: Sickness, time: Duration) {
    run(processes(), async |cluster, caller| {
        let alarms = Alarms::watch(cluster).await?;
        let nodes = [1, 2, 3].map(|place| SickNode::new(cluster, place, sickness));

        let jobs = async {
            for _ in 0..5 {
                let job = caller.submit(json!({ "source": "true" })).await?;
                caller.accepted(&job).await?;
            }
            Some(())
        };
        let cure = async {
            tokio::time::sleep(time).await;
            assert!(nodes.iter().any(SickNode::has_met_fault));
            join_all(nodes.map(SickNode::cure)).await;
        };
        tokio::join!(jobs, cure).0?;
        alarms.check_losses().await
    })
    .await;
}

#[test]
async fn equally_slow_nodes_lose_nothing() {
    shared_fault_costs_nothing(Sickness::SlowDisk, Duration::from_secs(12)).await;
}

#[test]
async fn slow_disks_elect_a_leader_with_the_shipped_timeouts() {
    run(Shape::default(), async |cluster, caller| {
        Role::Leader.give(cluster, SICK).await?;
        for place in HEALTHY {
            cluster.shim(place).sync_delay(Duration::from_millis(500));
        }
        cluster.node(SICK).kill();
        caller
            .accepted(&caller.submit(json!({ "source": "true" })).await?)
            .await?;
        Some(())
    })
    .await;
}

#[test]
async fn node_without_a_majority_says_who_is_missing() {
    run(processes(), async |cluster, _| {
        Role::Follower.give(cluster, SICK).await?;
        for place in HEALTHY {
            cluster.node(place).kill();
        }
        eventually("the log names the voters", async || {
            let log = cluster.node(SICK).log();
            let names_both = |line: &str| {
                line.contains("elections fail") && line.matches("does not answer").count() == 2
            };
            if log.lines().any(names_both) {
                Ok(())
            } else {
                Err(log)
            }
        })
        .await;
        Some(())
    })
    .await;
}

#[test]
async fn nodes_that_stall_together_lose_nothing() {
    shared_fault_costs_nothing(Sickness::StalledDisk, Duration::from_secs(8)).await;
}

#[test]
async fn pause_ends_processes_only_if_a_run_arrives() {
    run(processes(), async |cluster, caller| {
        let mut sentinel = Sentinel::on(caller, SICK).await?;
        Role::Follower.give(cluster, SICK).await?;

        cluster.node(SICK).pause();
        tokio::time::sleep(Duration::from_secs(4)).await;
        cluster.resume(SICK);
        // A run that came before the leader has heard from the node would rightly move the session.
        let fields = json!({ "source": "true", "requires": [label_of(SICK)] });
        caller.accepted(&caller.submit(fields).await?).await?;
        sentinel.check(caller).await?;

        cluster.node(SICK).pause();
        let run = sentinel.session.write(caller, "").await?;
        assert_ne!(run["node"], SICK, "{run}");
        let ended = caller.get(&sentinel.job).await?;
        assert_eq!(ended["cause"]["reason"], "interrupted", "{ended}");
        Some(())
    })
    .await;
}
