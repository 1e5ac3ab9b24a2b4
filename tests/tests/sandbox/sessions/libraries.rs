//! Sessions with the libraries and tools of the standard image.

use quorun_tests::SharedCluster;
use serde_json::json;

use super::restores::{check, fork, shown};
use super::state::limits;
use super::{create, run};

#[test]
async fn arrays_and_magics_are_restored_or_named() {
    let cluster = SharedCluster::with_containers().await;
    check(
        cluster.any(),
        "python",
        include_str!("restores/libraries.toml"),
    )
    .await;
}

#[test]
async fn each_figure_is_shown_once() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = create(client, &json!({ "limits": limits() })).await;
    for (code, images) in [
        (
            "import matplotlib.pyplot as plt\nplt.plot([1]); plt.show(); plt.close()",
            1,
        ),
        ("for n in 1, 2:\n    plt.plot([n]); plt.show()", 2),
        ("plt.plot([1]); 1 / 0", 1),
        ("1", 0),
        ("plt.subplots()[0]", 1),
    ] {
        let ran = run(client, &session, code).await;
        let results = ran["results"].as_array().unwrap().iter();
        let count = results
            .filter(|forms| forms["image/png"].is_string())
            .count();
        assert_eq!(count, images, "{code}: {}", ran["error"]);
    }
}

#[test]
async fn files_can_exceed_the_memory() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let limits = json!({ "cpu_ms": 20_000, "wall_ms": 60_000, "memory_kb": 65_536 });
    let session = create(client, &json!({ "limits": limits })).await;
    let large = run(client, &session, "import os\nlarge = os.urandom(20 << 20)\nfor n in range(8): open(f'f{n}', 'wb').write(large)").await;
    assert!(
        large["verdict"] == "accepted" && large["not_saved"].is_null(),
        "{large}"
    );
    let after = run(
        client,
        &fork(client, &session).await,
        "open('f7', 'rb').read(99) == large[:99]",
    )
    .await;
    assert_eq!(shown(&after), "True", "{after}");
}

#[test]
async fn usual_commands_are_there() {
    let cluster = SharedCluster::with_containers().await;
    let session = create(cluster.any(), &json!({ "limits": limits() })).await;
    let command = "set -e; type curl patch unzip > /dev/null; git init -q; echo 'a: ; @python -c \"import ensurepip; print(1)\"' | make -f -";
    let ran = cluster
        .any()
        .post_json(&format!("{session}/runs"), &json!({ "command": command }))
        .await;
    let ran = ran.expect(200);
    assert_eq!(shown(&ran), "1", "{ran}");
}
