//! Restarts the container engine while an executor uses it.
//!
//! The test starts an engine of its own, so that it cannot harm other containers. This requires
//! root privileges and `dockerd`.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorun_judge::Judge;
use quorun_model::Executor;
use quorun_sandbox::Health;

use crate::common;
use crate::common::docker::{containers, docker, own_engine, rerun_with_engine, static_image};

const IMAGE: &str = "quorun-test-static:own";

fn can_start_engine() -> Result<(), String> {
    match missing() {
        Some(missing) => Err(format!("an engine of its own takes {missing}")),
        None => Ok(()),
    }
}

/// Returns the first missing requirement for an engine of the test's own.
fn missing() -> Option<String> {
    if std::fs::metadata("/proc/self").unwrap().uid() != 0 {
        return Some("root".to_owned());
    }
    let found = |name: &str| {
        let output = Command::new(name).arg("--version").output();
        output.is_ok_and(|output| output.status.success())
    };
    let missing = ["dockerd", "containerd", "docker", "gcc", "unshare"]
        .into_iter()
        .find(|name| !found(name));
    if let Some(missing) = missing {
        return Some(missing.to_owned());
    }
    let own_network = Command::new("unshare").args(["--net", "true"]).status();
    (!own_network.is_ok_and(|status| status.success()))
        .then(|| "the right to have a network of its own".to_owned())
}

/// Files of the test's engine. When this value is dropped, the remaining processes, mounts and
/// cgroups of the engine are removed, whatever the result of the test.
struct Own {
    directory: tempfile::TempDir,
}

impl Own {
    fn cgroup(directory: &Path) -> String {
        let name = directory.file_name().unwrap_or_default().to_string_lossy();
        format!("/quorun-{}", name.trim_start_matches('.'))
    }

    /// Returns the processes of the engine and of its containers. Their arguments contain the
    /// engine's directory, or they are in its cgroup.
    fn processes(&self) -> Vec<String> {
        let directory = self.directory.path().to_string_lossy().into_owned();
        let cgroup = Self::cgroup(self.directory.path());
        let own = std::process::id().to_string();
        let mut found = Vec::new();
        for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
            let id = entry.file_name().to_string_lossy().into_owned();
            if id == own || !id.bytes().all(|byte| byte.is_ascii_digit()) {
                continue;
            }
            let read = |name: &str| std::fs::read(entry.path().join(name)).unwrap_or_default();
            let arguments = String::from_utf8_lossy(&read("cmdline")).into_owned();
            let groups = String::from_utf8_lossy(&read("cgroup")).into_owned();
            if arguments.contains(&directory) || groups.contains(&cgroup) {
                found.push(id);
            }
        }
        found
    }
}

impl Drop for Own {
    fn drop(&mut self) {
        let began = Instant::now();
        // A process may have started another one just before it was killed.
        loop {
            let processes = self.processes();
            if processes.is_empty() || began.elapsed() > common::TIMEOUT {
                break;
            }
            for id in processes {
                let _ = Command::new("kill").args(["-9", &id]).output();
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        let directory = self.directory.path().to_string_lossy().into_owned();
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let places = mounts.lines().filter_map(|line| line.split(' ').nth(1));
        let places: Vec<_> = places
            .filter(|place| place.starts_with(&directory))
            .collect();
        for place in places.iter().rev() {
            let _ = Command::new("umount").args(["-l", place]).output();
        }
        // A cgroup can only be removed once it has no child groups and no processes. There is one
        // in each hierarchy.
        let name = Self::cgroup(self.directory.path());
        let name = name.trim_start_matches('/');
        let hierarchies = std::fs::read_dir("/sys/fs/cgroup").into_iter().flatten();
        let hierarchies = hierarchies.flatten().map(|entry| entry.path());
        for hierarchy in hierarchies.chain([PathBuf::from("/sys/fs/cgroup")]) {
            let group = hierarchy.join(name);
            for inner in std::fs::read_dir(&group).into_iter().flatten().flatten() {
                let _ = std::fs::remove_dir(inner.path());
            }
            let _ = std::fs::remove_dir(group);
        }
    }
}

/// Starts containerd, which runs the engine's containers. As on most hosts it is a separate
/// service, so containers survive while the engine is stopped.
fn start_containerd(directory: &Path) -> Child {
    let path = |name: &str| directory.join(name).to_string_lossy().into_owned();
    let config = format!(
        "version = 2\nroot = {:?}\nstate = {:?}\ndisabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n\
         [grpc]\naddress = {:?}\n[plugins.\"io.containerd.internal.v1.opt\"]\npath = {:?}\n",
        path("root"),
        path("state"),
        path("containerd.sock"),
        path("opt"),
    );
    std::fs::write(directory.join("containerd.toml"), config).unwrap();
    let child = Command::new("containerd")
        .args(["--config", &path("containerd.toml")])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let began = Instant::now();
    while !directory.join("containerd.sock").exists() {
        assert!(
            began.elapsed() < common::TIMEOUT,
            "containerd does not start"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
    child
}

/// Starts the engine and waits until it answers.
fn start(directory: &Path) -> Child {
    let path = |name: &str| directory.join(name).to_string_lossy().into_owned();
    // The engine has its own network namespace, because an engine without a bridge removes any
    // bridge that it finds.
    let mut daemon = Command::new("unshare");
    let log = std::fs::File::options()
        .create(true)
        .append(true)
        .open(directory.join("log"))
        .unwrap();
    daemon
        .args(["--net", "dockerd"])
        .args(["--data-root", &path("data"), "--exec-root", &path("exec")])
        .args(["--pidfile", &path("pid"), "--config-file", &path("config")])
        .args(["--containerd", &path("containerd.sock")])
        .args(["-H", &format!("unix://{}", path("engine.sock"))])
        .args(["--exec-opt", "native.cgroupdriver=cgroupfs"])
        .args(["--cgroup-parent", &Own::cgroup(directory)])
        .args(["--bridge=none", "--iptables=false", "--ip-forward=false"])
        .args(["--ip-masq=false", "--userland-proxy=false"])
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log);
    std::fs::write(directory.join("config"), "{}").unwrap();
    let mut daemon = daemon.spawn().unwrap();
    let began = Instant::now();
    loop {
        let asked = Command::new("docker").arg("version").output().unwrap();
        if asked.status.success() {
            return daemon;
        }
        let ended = daemon.try_wait().unwrap();
        assert!(
            ended.is_none() && began.elapsed() < common::TIMEOUT,
            "the engine does not start ({ended:?}): {}",
            std::fs::read_to_string(directory.join("log")).unwrap_or_default()
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn stop(daemon: &mut Child, signal: &str) {
    let sent = Command::new("kill")
        .args([signal, &daemon.id().to_string()])
        .status();
    assert!(sent.unwrap().success());
    daemon.wait().unwrap();
}

#[test(needs = can_start_engine())]
fn judge_recovers_from_engine_restart() {
    if let Some(socket) = own_engine() {
        restart_engine(socket.parent().unwrap());
        return;
    }
    let own = Own {
        directory: tempfile::Builder::new()
            .prefix("engine-")
            .tempdir()
            .unwrap(),
    };
    rerun_with_engine(&own.directory.path().join("engine.sock"));
    assert_eq!(own.processes(), [""; 0], "left behind");
}

fn restart_engine(directory: &Path) {
    let mut containerd = start_containerd(directory);
    let mut daemon = start(directory);
    static_image(IMAGE);
    let mut options = common::options(Executor::Docker, directory.join("node"));
    options.slots = 2;
    options.images = vec![(IMAGE.to_owned(), 64 << 10)];
    let labels = options.labels.clone();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let (judge, upkeep) = quorun_judge::start(options).unwrap();
        let upkeep = tokio::spawn(upkeep);
        common::ready(&judge).await;
        runs(&judge).await;
        for signal in ["-TERM", "-KILL"] {
            common::sandboxes(&judge, |counts| counts["warm"] == 2).await;
            let before = containers(&labels);
            assert_eq!(before.iter().filter(|id| exists(id)).count(), 2);
            stop(&mut daemon, signal);
            let mut health = judge.health();
            let away = health.wait_for(|health| matches!(health, Health::NotReady { .. }));
            tokio::time::timeout(common::TIMEOUT, away)
                .await
                .unwrap()
                .unwrap();
            daemon = start(directory);
            common::ready(&judge).await;
            runs(&judge).await;
            gone(|| !before.iter().any(|id| exists(id))).await;
        }
        judge.shutdown().await;
        upkeep.await.unwrap();
    });
    let listed = docker(&["ps", "-aq"]);
    assert!(!listed.lines().any(exists), "left behind: {listed}");
    stop(&mut daemon, "-TERM");
    stop(&mut containerd, "-TERM");
}

async fn runs(judge: &Judge) {
    let mut language = common::language("static", None, &["/hello"]);
    language.image = IMAGE.to_owned();
    let mut task = common::task(language, "");
    task.spec.limits.memory_kb = 64 << 10;
    common::assert_prints(&common::run(judge, task).await, b"hi\n");
}

/// Returns whether the engine has a container. Its list does not tell: if Docker 20.10 removes a
/// container while it starts, it can go on listing that as dead, although nothing of it is left.
fn exists(id: &str) -> bool {
    let mut inspect = Command::new("docker");
    let output = inspect.args(["container", "inspect", id]).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() || error.contains("No such container"),
        "{error}"
    );
    output.status.success()
}

/// Waits until the engine has removed the old containers. Polls, because there is no notification.
async fn gone(is_gone: impl Fn() -> bool) {
    let wait = async {
        while !is_gone() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(common::TIMEOUT, wait)
        .await
        .expect("what was there before is gone");
}
