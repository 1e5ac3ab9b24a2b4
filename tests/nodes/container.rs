//! A job in a container of the small image, which `./deploy.sh test` builds where an engine answers.

use std::process::Command;

use quorun_sandbox::own_images;
use quorun_tests::{Cluster, Engine, Executor, Plan};
use serde_json::json;

/// Returns the name of the small image if an engine has it.
fn small_image() -> Result<String, String> {
    let image = own_images::base_of(&own_images::standard()).unwrap();
    let mut inspect = Command::new("timeout");
    match inspect
        .args(["20", "docker", "image", "inspect", &image])
        .output()
    {
        Ok(output) if output.status.success() => Ok(image),
        _ => Err(format!("needs a Docker engine with {image}")),
    }
}

#[test(needs = small_image())]
async fn job_in_a_container_sees_no_file_of_the_host() {
    let image = small_image().unwrap();
    let engine = Engine::with_image(&image).await;
    let directory = tempfile::tempdir().unwrap();
    let languages = directory.path().join("languages.toml");
    let definitions = include_str!("../../sandbox/image/languages.toml");
    let python: Vec<_> = definitions.split("\n[[language]]").take(2).collect();
    let definition = python
        .join("\n[[language]]")
        .replace(&own_images::standard(), &image);
    std::fs::write(&languages, definition).unwrap();
    let plan = Plan::new(Executor::Docker).slots(1);
    let cluster = Cluster::start(plan.arg(format!("--languages={}", languages.display()))).await;

    let source = format!(
        "import os; print(6 * 7, os.path.exists({:?}))",
        directory.path()
    );
    let request =
        json!({ "language": "python", "source": source, "limits": { "wall_ms": 60_000 } });
    let job = cluster.any().run(&request).await;
    assert_eq!(job["stdout"], "42 False\n", "{job}");
    assert!(!engine.sandboxes(&cluster.id().await).await.is_empty());
}
