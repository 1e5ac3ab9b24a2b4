//! A node whose disk stalls is no worse than a dead one.

use quorun_tests::chaos::plan::Sickness;
use quorun_tests::chaos::sick::Role;
use quorun_tests::sick_cluster::is_worked_around;

#[test]
async fn leader_with_stalled_disk_is_replaced() {
    is_worked_around(Role::Leader, Sickness::StalledDisk).await;
}

#[test]
async fn follower_with_stalled_disk_loses_its_work() {
    is_worked_around(Role::Follower, Sickness::StalledDisk).await;
}
