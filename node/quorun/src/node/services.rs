//! Start of the engine's services, each after those that it uses.

use std::sync::Arc;
use std::time::Duration;

use quorun_consensus::Handle;
use quorun_engine::callbacks::{Callbacks, Sender};
use quorun_engine::cluster::membership::{self, Membership};
use quorun_engine::cluster::reconciler::MembershipReconciler;
use quorun_engine::cluster::scheduler::Scheduler;
use quorun_engine::cluster::settings::{ClusterSettings, Effective};
use quorun_engine::dispatch::Dispatcher;
use quorun_engine::files::{Files, StorageWatch};
use quorun_engine::job_runner::JudgeWithFiles;
use quorun_engine::jobs::throughput::Throughput;
use quorun_engine::jobs::{self, Jobs};
use quorun_engine::languages::images::ImageManager;
use quorun_engine::languages::registry::LanguageRegistry;
use quorun_engine::languages::{self, Catalogue};
use quorun_engine::ledger::ReadFailed;
use quorun_engine::metrics::Metrics;
use quorun_engine::monitoring::Scrub;
use quorun_engine::monitoring::history::History;
use quorun_engine::network::Proxy;
use quorun_engine::problems::Problems;
use quorun_engine::rejudgings::Rejudgings;
use quorun_engine::submission::{self, Submissions};
use quorun_engine::worker::{self, Worker};
use quorun_sessions::{Host, HostParts};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::Tasks;
use super::base::{Base, Notices};
use crate::config::{Config, sessions};

/// Services of the engine. Cheap to clone.
#[derive(Clone)]
pub struct Services {
    pub files: Files,
    pub scrub: Arc<Scrub>,
    pub problems: Problems,
    pub rejudgings: Rejudgings,
    pub registry: LanguageRegistry,
    pub catalogue: Catalogue,
    pub membership: Membership,
    pub settings: ClusterSettings,
    pub history: History,
    pub metrics: Metrics,
    pub throughput: Throughput,
    pub worker: Worker,
    pub host: Host,
    pub jobs: Jobs,
    pub submissions: Submissions,
    /// Wakes the sender of callbacks.
    pub callback_due: Arc<Notify>,
}

impl Services {
    /// Creates the services and starts their background tasks.
    pub async fn start(
        config: &Config,
        base: &Base,
        notices: Notices,
        closing: &CancellationToken,
        tasks: &mut Tasks,
    ) -> anyhow::Result<Self> {
        let (consensus, peers) = (&base.consensus, &base.peers);
        let (metrics, throughput) = (Metrics::default(), Throughput::default());
        let files = start_files(config, base, tasks);
        let scrub = start_scrub(config, base, &files, tasks);
        let problems = Problems::new(files.clone());
        let rejudgings = Rejudgings::new(consensus.clone(), problems.clone());
        let (registry, images) = start_languages(config, base, tasks).await?;
        let catalogue = catalogue(config, base, &registry, &images, closing);
        let membership = membership(config, base, &files, &images);
        membership.meet_self(&base.process).await?;
        let settings = ClusterSettings::new(default_settings(config));
        read_at_start(consensus, || settings.changed(consensus)).await?;
        let (history, sampling) = History::new(consensus.clone());
        tasks.spawn(sampling);

        let (judge, host) = job_runner(
            config,
            base,
            &files,
            &problems,
            &membership,
            &metrics,
            tasks,
        );
        let worker = Worker::new(worker::Parts {
            max_prompts: config.settings.max_prompts,
            node: config.id,
            incarnation: base.incarnation,
            consensus: consensus.clone(),
            judge: Box::new(judge),
            outputs: peers.outputs.clone(),
            inputs: peers.inputs.clone(),
            membership: membership.clone(),
            registry: registry.clone(),
            images: images.clone(),
            metrics: metrics.clone(),
        });
        let _ = peers.host.set(Arc::new(host.clone()));
        tasks.spawn(worker.clone().audit());
        let jobs = Jobs::new(jobs::Parts {
            node: config.id,
            consensus: consensus.clone(),
            watchers: peers.watchers.clone(),
            outputs: peers.outputs.clone(),
            inputs: peers.inputs.clone(),
            queue: config.ceilings.queue,
            disk: base.disk.clone(),
            metrics: metrics.clone(),
            throughput: throughput.clone(),
            registry: registry.clone(),
        });
        let submissions = Submissions::new(submission::Parts {
            ceilings: config.ceilings,
            private_callbacks: config.settings.callback_allow_private,
            hosts: Arc::clone(&config.network),
            consensus: consensus.clone(),
            settings: settings.clone(),
            languages: registry.clone(),
            catalogue: catalogue.clone(),
            jobs: jobs.clone(),
            files: files.clone(),
            problems: problems.clone(),
        });
        tasks.spawn(rejudgings.clone().run(submissions.clone()));

        let services = Self {
            files,
            scrub,
            problems,
            rejudgings,
            registry,
            catalogue,
            membership,
            settings,
            history,
            metrics,
            throughput,
            worker,
            host,
            jobs,
            submissions,
            callback_due: Arc::default(),
        };
        if !consensus.is_worker_node() {
            services.start_leader_tasks(config, base, tasks)?;
        }
        tasks.spawn(services.dispatcher(base).run(notices));
        let reporting = services.membership.clone();
        tasks.spawn(async move { reporting.report().await });
        Ok(services)
    }

    fn dispatcher(&self, base: &Base) -> Dispatcher {
        Dispatcher {
            consensus: base.consensus.clone(),
            watchers: base.peers.watchers.clone(),
            worker: self.worker.clone(),
            membership: self.membership.clone(),
            registry: self.registry.clone(),
            settings: self.settings.clone(),
            files: self.files.clone(),
            rejudgings: self.rejudgings.clone(),
            history: self.history.clone(),
            metrics: self.metrics.clone(),
            throughput: self.throughput.clone(),
            callback_due: Arc::clone(&self.callback_due),
        }
    }

    /// Starts the tasks that act only while this node leads.
    fn start_leader_tasks(
        &self,
        config: &Config,
        base: &Base,
        tasks: &mut Tasks,
    ) -> anyhow::Result<()> {
        let scheduler = Scheduler {
            consensus: base.consensus.clone(),
            liveness: base.peers.liveness.clone(),
            eligible: base.eligible.clone(),
            node_timeout: config.node_timeout(),
            settings: self.settings.clone(),
        };
        let reconciler = MembershipReconciler {
            consensus: base.consensus.clone(),
            liveness: base.peers.liveness.clone(),
            membership: self.membership.clone(),
            settings: self.settings.clone(),
            files: self.files.clone(),
        };
        let callbacks = Callbacks {
            consensus: base.consensus.clone(),
            sender: Sender::new(
                config.settings.callback_allow_private,
                Arc::clone(&config.callback_roots),
                self.metrics.callbacks.clone(),
            )?,
            news: Arc::clone(&self.callback_due),
            backoff: Duration::from_millis(config.settings.callback_backoff_ms.max(1)),
            metrics: self.metrics.callbacks.clone(),
            body: quorun_compat::callback_body,
        };
        tasks.spawn(scheduler.run());
        tasks.spawn(reconciler.run());
        tasks.spawn(callbacks.run());
        Ok(())
    }
}

/// Makes a read without which the node cannot start. If it meets damage, it waits for the repair.
async fn read_at_start<F>(consensus: &Handle, read: impl Fn() -> F) -> anyhow::Result<()>
where
    F: Future<Output = Result<(), ReadFailed>>,
{
    if read().await.is_err() {
        consensus.repaired().await?;
        read().await?;
    }
    Ok(())
}

fn start_files(config: &Config, base: &Base, tasks: &mut Tasks) -> Files {
    let files = Files::new(
        config.id,
        base.store.clone(),
        base.consensus.clone(),
        base.disk.clone(),
        config.file_limits,
        config.objects.clone(),
    );
    let _ = base.peers.files.0.set(files.clone());
    tasks.spawn(files.clone().run());
    files
}

fn start_scrub(config: &Config, base: &Base, files: &Files, tasks: &mut Tasks) -> Arc<Scrub> {
    let pause = Duration::from_secs(config.settings.scrub_pause_s);
    let scrub = Scrub::new(config.settings.scrub_mb_per_s << 20, pause);
    let consensus = base.consensus.clone();
    tasks.spawn(Arc::clone(&scrub).run(consensus, base.store.clone(), files.clone()));
    scrub
}

async fn start_languages(
    config: &Config,
    base: &Base,
    tasks: &mut Tasks,
) -> anyhow::Result<(LanguageRegistry, ImageManager)> {
    let registry = LanguageRegistry::new(config.languages.clone())
        .with_capabilities(base.judge.capabilities())
        .with_extra(config.extra_languages.clone());
    read_at_start(&base.consensus, || registry.changed(&base.consensus)).await?;
    let images = ImageManager::new(
        config.id,
        base.consensus.clone(),
        base.judge.clone(),
        registry.clone(),
        config.pulls,
    );
    let _ = base.peers.images.set(images.clone());
    tasks.spawn(images.clone().run());
    Ok((registry, images))
}

fn catalogue(
    config: &Config,
    base: &Base,
    registry: &LanguageRegistry,
    images: &ImageManager,
    closing: &CancellationToken,
) -> Catalogue {
    Catalogue::new(languages::Parts {
        node: config.id,
        consensus: base.consensus.clone(),
        registry: registry.clone(),
        images: images.clone(),
        judge: base.judge.clone(),
        pulls: config.pulls.of_ledger,
        ceilings: config.ceilings.limits,
        closing: closing.clone(),
    })
}

fn membership(config: &Config, base: &Base, files: &Files, images: &ImageManager) -> Membership {
    let options = membership::Options {
        id: config.id,
        members: config.members.keys().copied().collect(),
        peers: config.peers.clone(),
        advertise_peer: config.advertise_peer.clone(),
        advertise_http: config.advertise_http.clone(),
        slots: config.slots,
        labels: config.labels.clone(),
        node_timeout: config.node_timeout(),
        data: config.settings.data.clone(),
        files: Some((base.store.clone(), files.store_url().to_owned())),
    };
    Membership::new(
        options,
        base.incarnation,
        base.consensus.clone(),
        base.judge.clone(),
        base.peers.liveness.clone(),
        base.disk.clone(),
        images.runnable(),
    )
}

/// Returns the cluster's settings that apply where the ledger sets none.
fn default_settings(config: &Config) -> Effective {
    Effective {
        retention: Duration::from_secs(config.settings.retention_s),
        retention_bytes: config.settings.retention_mb << 20,
        grades: quorun_ledger::grades::Quota {
            grades: config.settings.submissions_per_owner,
            bytes: config.settings.programs_per_owner_mb << 20,
        },
        replace_voter: Duration::from_secs(config.settings.replace_voter_s),
    }
}

/// Returns the judge with access to stored files, problems and the network, and its host of sessions.
fn job_runner(
    config: &Config,
    base: &Base,
    files: &Files,
    problems: &Problems,
    membership: &Membership,
    metrics: &Metrics,
    tasks: &mut Tasks,
) -> (JudgeWithFiles, Host) {
    let storage = StorageWatch::new(files.clone());
    tasks.spawn(storage.clone().run());
    let (proxy, settings) = (
        Proxy::new(Arc::clone(&config.network), files.clone()),
        &config.settings,
    );
    let host = Host::new(HostParts {
        node: config.id,
        consensus: base.consensus.clone(),
        membership: membership.clone(),
        metrics: metrics.clone(),
        supply: base.judge.containers().clone(),
        files: files.clone(),
        storage: storage.clone(),
        proxy: proxy.clone(),
        inputs: base.peers.inputs.clone(),
        max_containers: settings.live_sessions.unwrap_or(usize::MAX),
        memory_bytes: sessions::total_memory_mb(settings) << 20,
        own_memory_bytes: sessions::own_memory_mb(settings) << 20,
        processors: sessions::host_processors(),
        disk_mb: sessions::usual_disk_mb(settings),
        allows_root: settings.session_root != crate::settings::SessionRoot::None,
        may_pull: config.pulls.of_ledger,
    });
    tasks.spawn(host.clone().run());
    let judge = JudgeWithFiles {
        judge: base.judge.clone(),
        files: files.clone(),
        storage,
        problems: problems.clone(),
        proxy,
        host: Arc::new(host.clone()),
    };
    (judge, host)
}
