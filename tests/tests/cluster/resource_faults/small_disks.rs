//! Small file systems for the nodes' data, which outlast the nodes' processes.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use quorun_tests::toolchains::program_behind;
use quorun_tests::{Cluster, Plan};
use rustix::fs::{FallocateFlags, fallocate};
use tempfile::TempDir;

pub fn can_mount() -> Result<(), String> {
    let mut mount = Command::new("unshare");
    mount.args(["-Urm", "mount", "-t", "tmpfs", "none", "/tmp"]);
    if !mount.output().is_ok_and(|output| output.status.success()) {
        return Err("needs user namespaces".to_owned());
    }
    Ok(())
}

/// One tmpfs for each of three nodes, in a mount namespace of the test.
pub struct SmallDisks {
    /// Holds the namespace until its stdin closes.
    keeper: Child,
    directory: TempDir,
}

impl SmallDisks {
    /// Starts a cluster whose disks have this size.
    pub async fn start(plan: Plan, mib: u64) -> (Self, Cluster) {
        let directory = tempfile::tempdir().unwrap();
        let script = format!(
            "for n in 1 2 3; do mkdir $n && mount -t tmpfs -o size={mib}m,nr_inodes=4k none $n || exit; done; echo mounted; exec cat"
        );
        let mut command = Command::new("unshare");
        command
            .args(["-Urm", "sh", "-c", &script])
            .current_dir(&directory);
        let mut keeper = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(keeper.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "mounted");

        let enter = format!(
            "exec nsenter -U -m --preserve-credentials -t {}",
            keeper.id()
        );
        let program = program_behind(&enter, directory.path());
        let mut cluster = Cluster::start_unready(plan).await;
        cluster.kill_all();
        for node in cluster.nodes() {
            let data = directory.path().join(format!("{}/node", node.id()));
            node.settings().data = data;
            node.settings().program = Some(program.clone());
        }
        cluster.restart_all().await;
        cluster.settle().await;
        (Self { keeper, directory }, cluster)
    }

    fn path(&self, node: u64) -> PathBuf {
        let directory = self.directory.path().display();
        format!("/proc/{}/root{directory}/{node}", self.keeper.id()).into()
    }

    pub fn free_mib(&self, node: u64) -> u64 {
        let disk = rustix::fs::statvfs(self.path(node)).unwrap();
        (disk.f_bavail * disk.f_frsize) >> 20
    }

    /// Takes all free space of a disk.
    pub fn fill(&self, node: u64) {
        let mut filler = File::create(self.path(node).join("filler")).unwrap();
        let error = io::copy(&mut io::repeat(1).take(1 << 30), &mut filler).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }

    /// Takes the free space of a disk but for `mib`, at once.
    pub fn leave(&self, node: u64, mib: u64) {
        let filler = File::create(self.path(node).join("filler")).unwrap();
        let mut length = 0;
        let mut step = 1 << 30;
        while step >= 4096 {
            let disk = rustix::fs::statvfs(self.path(node)).unwrap();
            let fits = disk.f_bavail * disk.f_frsize >= (mib << 20) + step;
            if fits && fallocate(&filler, FallocateFlags::empty(), length, step).is_ok() {
                length += step;
            } else {
                step /= 2;
            }
        }
    }

    /// Takes all free inodes of a disk.
    pub fn take_inodes(&self, node: u64) {
        let directory = self.path(node).join("inodes");
        std::fs::create_dir(&directory).unwrap();
        let create = |number: u32| File::create(directory.join(number.to_string())).err();
        let error = (0..10_000).find_map(create).unwrap();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }

    pub fn return_inodes(&self, node: u64) {
        std::fs::remove_dir_all(self.path(node).join("inodes")).unwrap();
    }

    pub fn remove_filler(&self, node: u64) {
        std::fs::remove_file(self.path(node).join("filler")).unwrap();
    }
}

impl Drop for SmallDisks {
    fn drop(&mut self) {
        // This closes its stdin first.
        let _ = self.keeper.wait();
    }
}
