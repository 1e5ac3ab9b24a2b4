//! Clusters for all tests that only submit and read jobs: one with the process executor, and one
//! with containers.
//!
//! The tests of one process share a cluster: it starts with the first of them, and stops when none is
//! running any more. Each test has its own owner, so no test sees the jobs of another. nextest runs
//! each test in its own process, and so with a cluster that ends with the test.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use rustix::process::Signal;
use tokio::sync::Mutex;

use crate::{Client, Cluster, Engine, Executor, Tokens, eventually};

static PROCESSES: Mutex<Weak<Running>> = Mutex::const_new(Weak::new());
static CONTAINERS: Mutex<Weak<Running>> = Mutex::const_new(Weak::new());

#[derive(Debug)]
struct Running {
    cluster: Cluster,
    tokens: Tokens,
}

/// Returns the standard languages with long time limits for their compilers, because the machine
/// may be busy.
fn patient_languages() -> String {
    let file = include_str!("../../sandbox/image/languages.toml");
    let mut file: toml::Table = toml::from_str(file).expect("the file of languages");
    let limits: toml::Table = [("cpu_ms", 120_000), ("wall_ms", 600_000)]
        .into_iter()
        .map(|(name, limit)| (name.to_owned(), toml::Value::from(limit)))
        .collect();
    let languages = file["language"].as_array_mut().expect("languages");
    for language in languages {
        let language = language.as_table_mut().expect("a language");
        language.insert("compile_limits".to_owned(), limits.clone().into());
    }
    file.to_string()
}

impl Running {
    async fn start(executor: Executor) -> Self {
        let tokens = Tokens::new();
        let admin = tokens.draw("root", "admin", &[]);
        let plan = tokens.plan().executor(executor).bearing(&admin);
        let plan = if executor == Executor::Docker {
            let file = tokens.file().with_file_name("languages.toml");
            std::fs::write(&file, patient_languages()).expect("write the languages");
            plan.slots(1).arg(format!("--languages={}", file.display()))
        } else {
            // Some jobs wait for their test, and must not keep others from running.
            plan.slots(32)
        };
        let cluster = Cluster::start(plan).await;
        cluster.last_rules().await;
        Self { cluster, tokens }
    }

    /// Creates an owner. Returns a client of each node that acts for it.
    async fn new_owner(&self) -> Vec<Client> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let name = format!("test-{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let token = self.tokens.draw(&name, "submit", &[]);
        // The nodes read the file of tokens again.
        self.cluster.signal_all(Signal::HUP);
        let nodes = self.cluster.clients().into_iter();
        // A connection belongs to the runtime of the test that has opened it.
        let clients: Vec<_> = nodes
            .map(|node| Client::new(node.url()).bearing(&token))
            .collect();
        for client in &clients {
            eventually("the node knows the new owner", async || {
                let answer = client.get("/v1/queue").await;
                if answer.status == 200 {
                    Ok(())
                } else {
                    Err(answer.text())
                }
            })
            .await;
        }
        clients
    }
}

/// Three nodes, as one test sees them.
#[derive(Debug)]
pub struct SharedCluster {
    clients: Vec<Client>,
    running: Arc<Running>,
}

impl SharedCluster {
    /// Joins the tests that use the cluster of processes, and starts it for the first of them.
    /// The tests of gVisor get containers instead.
    pub async fn join() -> Self {
        if quorun_harness::is_gvisor() {
            return Self::of(Executor::Docker, &CONTAINERS).await;
        }
        Self::with_processes().await
    }

    /// Joins the cluster of processes in every profile, for programs that need files of this machine.
    pub async fn with_processes() -> Self {
        Self::of(Executor::Process, &PROCESSES).await
    }

    /// Joins the tests that use the cluster with containers, and starts it for the first of them.
    /// Without an engine the test is ignored, like in [`Engine::find`].
    pub async fn with_containers() -> Self {
        Engine::find().await;
        Self::of(Executor::Docker, &CONTAINERS).await
    }

    async fn of(executor: Executor, current: &Mutex<Weak<Running>>) -> Self {
        let mut current = current.lock().await;
        let running = match current.upgrade() {
            Some(running) => running,
            None => {
                let running = Arc::new(Running::start(executor).await);
                *current = Arc::downgrade(&running);
                running
            }
        };
        let clients = running.new_owner().await;
        Self { clients, running }
    }

    /// Returns clients of all nodes.
    #[must_use]
    pub fn clients(&self) -> Vec<&Client> {
        self.clients.iter().collect()
    }

    /// Returns a client of any node.
    #[must_use]
    pub fn any(&self) -> &Client {
        &self.clients[0]
    }

    /// Returns a client of the node with this id: 1, 2 or 3.
    #[must_use]
    pub fn client(&self, id: usize) -> &Client {
        &self.clients[id - 1]
    }
}

impl Drop for SharedCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.running.cluster.show_logs();
        }
    }
}
