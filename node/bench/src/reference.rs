//! Containers in which benchmarks run their references: the plain toolchains of the cluster's image,
//! and the same commands in isolate.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

/// Options with which a judge runs a command in isolate 1. The container has them in
/// `$ISOLATE_OPTIONS`.
const ISOLATE_OPTIONS: &str = "--silent --time=30 --wall-time=60 --cg-mem=524288 --processes=256 \
    --open-files=1024 --dir=/etc --dir=/opt --dir=/node_modules --full-env";

/// Script that configures isolate, and then executes its arguments.
const ISOLATE_SETUP: &str = r#"
printf '%s\n' 'box_root = /var/lib/isolate' 'cg_root = /sys/fs/cgroup' 'first_uid = 60000' \
    'first_gid = 60000' 'num_boxes = 1000' > /usr/local/etc/isolate
for group in memory cpuacct cpuset; do mount -o remount,bind,rw "/sys/fs/cgroup/$group"; done
exec "$@"
"#;

/// Container whose command responds to each request with one line, and ends with its stdin.
pub struct Container {
    docker: Child,
    has_isolate: bool,
}

impl Container {
    /// Starts `command` in a plain container, and in a second one if there is an `isolate`.
    pub fn start_all(
        image: &str,
        isolate: Option<&Path>,
        command: &[&str],
    ) -> anyhow::Result<Vec<Self>> {
        let mut containers = vec![Self::start(image, None, command)?];
        if isolate.is_some() {
            containers.push(Self::start(image, isolate, command)?);
        }
        Ok(containers)
    }

    /// Starts `command` in one container.
    pub fn start(image: &str, isolate: Option<&Path>, command: &[&str]) -> anyhow::Result<Self> {
        let mut docker = Command::new("docker");
        docker.args(["run", "--rm", "-i", "--network=none"]);
        docker.args(["--tmpfs=/tmp:exec", "--env=HOME=/tmp"]);
        if let Some(isolate) = isolate {
            let path = isolate.canonicalize().context("--isolate")?;
            let volume = format!("--volume={}:/usr/local/bin/isolate:ro", path.display());
            docker.args([&volume, "--cap-add=SYS_ADMIN", "--cap-add=NET_ADMIN"]);
            docker.args([
                "--security-opt=apparmor=unconfined",
                "--tmpfs=/var/lib/isolate:exec",
            ]);
            docker.arg(format!("--env=ISOLATE_OPTIONS={ISOLATE_OPTIONS}"));
            docker.args(["--", image, "bash", "-ec", ISOLATE_SETUP, "bash"]);
        } else {
            docker.args(["--", image]);
        }
        docker.args(command);
        // Ctrl-C must reach only the benchmark, which then closes the container's stdin.
        docker.process_group(0);
        let docker = docker.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        Ok(Self {
            docker: docker.context("start docker for the plain toolchains")?,
            has_isolate: isolate.is_some(),
        })
    }

    /// Returns whether solutions run in isolate here.
    pub fn has_isolate(&self) -> bool {
        self.has_isolate
    }

    /// Name of the reference in error messages.
    pub fn name(&self) -> &'static str {
        if self.has_isolate {
            "isolate"
        } else {
            "the plain toolchain"
        }
    }

    /// Writes a request to the command's stdin, and returns the line that it prints.
    pub async fn request(&mut self, request: &str, timeout: Duration) -> anyhow::Result<String> {
        let pipes = self.docker.stdin.as_mut().zip(self.docker.stdout.as_mut());
        let (stdin, stdout) = pipes.context("the pipes of docker")?;
        let mut line = String::new();
        let exchange = async {
            stdin.write_all(request.as_bytes()).await?;
            BufReader::new(stdout).read_line(&mut line).await
        };
        let length = tokio::time::timeout(timeout, exchange).await??;
        ensure!(length > 0, "its container has ended");
        Ok(line)
    }
}
