//! The command `quorun dev`.

mod images;

use std::path::PathBuf;
use std::process::{ExitCode, ExitStatus};
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;
use futures::stream::{FuturesUnordered, StreamExt};
use quorun_cli::local::{ClusterConfig, Node, TempDirectory, executor_parser};
use quorun_cli::{local, out};
use quorun_client::error::{UsageError, usage};
use quorun_model::Executor;
use quorun_sandbox::ContainerEngine;
use tokio::signal::unix::{SignalKind, signal};

use crate::config::Config;
use crate::serve;

/// Pause before a killed node is restarted.
const RESTART_AFTER: Duration = Duration::from_secs(2);

/// Run a whole cluster on this host.
#[derive(Args, Clone, Debug)]
pub struct DevArgs {
    /// Number of nodes, 1 to 5
    #[arg(long, default_value_t = 3, value_name = "N")]
    nodes: u16,
    /// HTTP port of the first node; the other nodes use the following ports
    #[arg(long, default_value_t = 8080, value_name = "PORT")]
    http: u16,
    /// How jobs are executed; `native` needs no Docker, and `process` does NOT isolate programs from
    /// this host
    #[arg(long, value_parser = executor_parser(), default_value = "docker")]
    executor: Executor,
    /// Directory that keeps the cluster's data for the next start [default: a temporary directory]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Number of jobs that each node executes at once [default: its share of the cores, at least 1]
    #[arg(long, value_name = "N")]
    slots: Option<u32>,
    /// Log level of the nodes: error, warn, info, debug, or a filter
    #[arg(long, default_value = "warn", value_name = "FILTER")]
    log: String,
    /// File of API tokens, as for quorun serve --tokens [default: no authentication; all local
    /// users have full access]
    #[arg(long, env = "QUORUN_TOKENS", value_name = "FILE")]
    tokens: Option<PathBuf>,
    /// Start without --tokens, although the cluster in --data has had them
    #[arg(long)]
    open: bool,
    /// Allow webhooks (callbacks) to private addresses, such as this host's
    #[arg(long, env = "QUORUN_CALLBACK_ALLOW_PRIVATE", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    callback_allow_private: Option<bool>,
    /// Additional CA certificates (PEM) for verifying webhook receivers
    #[arg(long, env = "QUORUN_CALLBACK_CA_FILE", value_name = "FILE")]
    callback_ca_file: Option<PathBuf>,
    /// Any other options of `quorun serve`, for every node: quorun dev -- --max-queue 100
    #[arg(last = true, value_name = "OPTION")]
    serve: Vec<String>,
}

impl DevArgs {
    /// Returns the options of the nodes in addition to those of [`ClusterConfig`]. An empty value
    /// counts as not set.
    fn more(&self) -> anyhow::Result<Vec<String>> {
        let mut more = vec![format!("--machine-nodes={}", self.nodes)];
        let files = [
            ("--tokens", &self.tokens),
            ("--callback-ca-file", &self.callback_ca_file),
        ];
        for (option, path) in files {
            if let Some(path) = path {
                let path = path.to_str().with_context(|| {
                    format!("{option}: the name {} is not UTF-8", path.display())
                })?;
                more.push(format!("{option}={path}"));
            }
        }
        if self.open {
            more.push("--open=true".to_owned());
        }
        if let Some(allowed) = self.callback_allow_private {
            more.push(format!("--callback-allow-private={allowed}"));
        }
        more.extend(self.serve.iter().cloned());
        Ok(more)
    }
}

/// Runs the cluster until Ctrl-C.
pub async fn dev(args: DevArgs) -> anyhow::Result<ExitCode> {
    let more = args.more().map_err(|error| usage(&error))?;
    let mut config = ClusterConfig {
        nodes: args.nodes,
        http: args.http,
        executor: args.executor,
        data: args.data.clone().unwrap_or_default(),
        slots: args.slots,
        cluster: "dev".to_owned(),
        log: args.log,
        log_files: false,
        more,
    };
    config.check().map_err(|error| usage(&error))?;
    let temporary = match args.data {
        Some(_) => None,
        None => Some(TempDirectory::new("dev")?),
    };
    if let Some(directory) = &temporary {
        directory.path().clone_into(&mut config.data);
    }
    // Report a mistake once, instead of once for each node.
    let mut settings = serve::check(&config.arguments(1))?;
    // Name and ports identify a cluster on the container engine. A stopped one with `--data` may have
    // the same ports, and needs the tags that keep its images. A federation relies on the usual name.
    if temporary.is_some() && settings.federation.is_none() {
        "dev-temporary".clone_into(&mut config.cluster);
        settings = serve::check(&config.arguments(1))?;
    }
    if settings.tls_cert.is_some() {
        return Err(UsageError(
            "--tls-cert: quorun dev talks to its nodes without TLS; leave it out".to_owned(),
        )
        .into());
    }
    let tokens = settings.tokens.is_some();
    let node_config = Config::new(settings)?;
    let _build = match node_config.languages.first() {
        Some(first) if node_config.settings.has_engine() => {
            require_engine().await?;
            images::provide(&first.image).await?
        }
        _ => None,
    };
    let mut nodes = Vec::new();
    for id in 1..=config.nodes {
        nodes.push(config.start(id)?);
    }
    let result = supervise(&config, &mut nodes, tokens).await;
    local::end(nodes).await;
    if temporary.is_some()
        && node_config.settings.has_engine()
        && let Err(reason) = Box::pin(ContainerEngine::release_images(
            node_config.cluster.to_string(),
        ))
        .await
    {
        say(&format!(
            "the images of sessions keep their tags: {reason}\n"
        ))?;
    }
    drop(temporary);
    result.map(|()| ExitCode::SUCCESS)
}

/// Fails unless a container engine answers. Without one, the nodes would never become ready.
async fn require_engine() -> anyhow::Result<()> {
    if let Err((cause, remedy)) = Box::pin(ContainerEngine::describe()).await {
        let remedy = remedy.trim_end_matches('.');
        bail!("{cause}. {remedy}. To run without containers: quorun dev --executor native");
    }
    Ok(())
}

async fn supervise(
    config: &ClusterConfig,
    nodes: &mut Vec<Node>,
    tokens: bool,
) -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let nodes_word = if config.nodes == 1 { "node" } else { "nodes" };
    let data = config.data.display();
    say(&format!(
        "starting {} {nodes_word}, data in {data}\n",
        config.nodes
    ))?;
    let ready = config.all_ready();
    tokio::pin!(ready);
    let mut announced = false;
    loop {
        let mut ended: FuturesUnordered<_> = nodes
            .iter_mut()
            .enumerate()
            .map(|(place, node)| async move { (place, node.child.wait().await) })
            .collect();
        let (place, status) = tokio::select! {
            _ = interrupt.recv() => return Ok(()),
            _ = terminate.recv() => return Ok(()),
            result = &mut ready, if !announced => {
                result?;
                announced = true;
                drop(ended);
                say(&announcement(config, nodes, tokens))?;
                continue;
            }
            Some((place, status)) = ended.next() => (place, status.context("wait for a node")?),
        };
        drop(ended);
        let node = nodes.swap_remove(place);
        if !was_killed(status) {
            bail!(
                "node {} exited unexpectedly ({status}); see its log above",
                node.id
            );
        }
        let id = node.id;
        say(&format!(
            "node {id} was killed ({status}), starting it again in {RESTART_AFTER:?}\n"
        ))?;
        tokio::select! {
            _ = interrupt.recv() => return Ok(()),
            _ = terminate.recv() => return Ok(()),
            () = tokio::time::sleep(RESTART_AFTER) => {}
        }
        let node = config.start(node.id)?;
        say(&line(config, &node))?;
        nodes.push(node);
    }
}

fn was_killed(status: ExitStatus) -> bool {
    std::os::unix::process::ExitStatusExt::signal(&status).is_some()
}

fn line(config: &ClusterConfig, node: &Node) -> String {
    format!(
        "node {}  {}  pid {}\n",
        node.id,
        config.url(node.id),
        node.pid()
    )
}

fn announcement(config: &ClusterConfig, nodes: &[Node], tokens: bool) -> String {
    let header = if tokens {
        "-H \"Authorization: Bearer $QUORUN_TOKEN\" "
    } else {
        ""
    };
    let lines: String = nodes.iter().map(|node| line(config, node)).collect();
    let url = config.url(1);
    format!(
        "\n{lines}\n\
        run a program:  curl {header}--data-binary 'print(6*7)' {url}/lang/python\n\
        look around:    quorun cluster status --url {url}\n\
        lose a node:    kill -9 one of the pids above, and post on; it is started again\n\
        end:            Ctrl-C\n"
    )
}

/// Prints to stdout. If nobody reads it any more, the cluster ends as with Ctrl-C, and its
/// temporary directory is removed.
fn say(words: &str) -> anyhow::Result<()> {
    out::write(words.as_bytes())
}
