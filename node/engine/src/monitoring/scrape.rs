//! Metrics that are read from the parts of a node at each scrape.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::TypedMetric;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use quorun_consensus::{Handle, Status};
use quorun_judge::Judge;
use quorun_ledger::Node;
use quorun_model::{FileTotals, NodeId};

use crate::admission::{AdmissionControl, Resource};
use crate::cluster::health::{Cause, Health};
use crate::files::FileFigures;
use crate::metrics::Metrics;
use crate::monitoring::Scrub;
use crate::monitoring::process::{self, Process};

/// State of a node at one scrape.
#[derive(Debug)]
pub(super) struct Scrape {
    /// Metrics of the engine, which has the histograms of some phases.
    pub metrics: Metrics,
    /// Admission control, which has the amounts in use.
    pub admission: AdmissionControl,
    /// Handle of the consensus, which has metrics of its own.
    pub consensus: Handle,
    /// Judge, which counts the sandboxes.
    pub judge: Judge,
    /// Id of this node.
    pub id: NodeId,
    /// Consensus status of this node.
    pub status: Status,
    /// Health of this node.
    pub health: Health,
    /// Files on this node's disk.
    pub files: FileFigures,
    /// Scrub of this node's disk.
    pub scrub: Arc<Scrub>,
    /// Expiry of the certificates, by their purpose.
    pub expiries: Vec<(&'static str, Option<der::DateTime>)>,
    /// Values from the ledger. `None` if they are damaged, and on a worker node that
    /// reaches no member.
    pub ledger: Option<LedgerFigures>,
}

/// Values that a scrape reads from the ledger.
#[derive(Debug)]
pub(super) struct LedgerFigures {
    /// This node's record, if it exists.
    pub node: Option<Node>,
    /// Age of the oldest attempt in a slot of this node, in seconds.
    pub oldest_attempt_s: u64,
    /// Number of jobs of the cluster that wait for the file storage.
    pub waiting_for_storage: u64,
    /// Number of the rules that the ledger applies.
    pub rules: u32,
    /// Stored files.
    pub files: FileTotals,
    /// Number of callbacks that are still to be sent. Counting stops at a maximum.
    pub callbacks_pending: u64,
    /// Time for which the earliest of them has been due, in seconds.
    pub callbacks_overdue_s: u64,
}

impl LedgerFigures {
    fn write(&self, page: &mut Page<'_>) -> fmt::Result {
        let node = self.node.as_ref();
        for (name, help, value) in [
            (
                "quorun_jobs_waiting_for_storage",
                "Jobs of the cluster that wait for the file storage, before their run or after it",
                self.waiting_for_storage,
            ),
            (
                "quorun_slots",
                "Attempts that this node executes at one time at most",
                node.map_or(0, |n| n.slots.into()),
            ),
            (
                "quorun_results_storing",
                "Jobs on this node that wait without a slot, for the file storage or at a prompt",
                node.map_or(0, |n| n.storing.len() as u64),
            ),
            (
                "quorun_slots_busy",
                "Attempts that hold a slot of this node",
                node.map_or(0, |n| n.busy.into()),
            ),
            (
                "quorun_oldest_attempt_seconds",
                "Age of the oldest attempt that holds a slot of this node; 0 if there is none",
                self.oldest_attempt_s,
            ),
            (
                "quorun_session_runs_active",
                "Runs under way in the live sessions of this node; they hold no slots",
                node.map_or(0, |n| n.hosting.runs.len() as u64),
            ),
            (
                "quorun_ledger_callbacks_pending",
                "Callbacks of finished jobs that are to be sent, for the first time or again; 20000 are that many or more",
                self.callbacks_pending,
            ),
            (
                "quorun_ledger_callbacks_overdue_seconds",
                "For how long the callback has been due that should have been sent first; 0 if none is due",
                self.callbacks_overdue_s,
            ),
            ("quorun_ledger_files", "Stored files", self.files.files),
            (
                "quorun_ledger_file_bytes",
                "Size of all stored files",
                self.files.bytes,
            ),
            (
                "quorun_ledger_rules",
                "Number of the rules that the ledger applies; newer ones begin when all nodes know them",
                u64::from(self.rules),
            ),
        ] {
            page.gauge(name, help, value)?;
        }
        Ok(())
    }
}

/// Encoder that writes one metric family after the other.
struct Page<'a>(DescriptorEncoder<'a>);

impl Page<'_> {
    fn metric(&mut self, name: &str, help: &str, metric: &dyn EncodeMetric) -> fmt::Result {
        metric.encode(
            self.0
                .encode_descriptor(name, help, None, metric.metric_type())?,
        )
    }

    /// Writes a counter. The encoder appends `_total` to its name.
    fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.metric(name, help, &ConstCounter::new(value))
    }

    fn gauge(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.metric(name, help, &ConstGauge::new(value))
    }

    /// Writes one metric for each value of a label.
    fn family<'v, M: EncodeMetric + TypedMetric>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        metrics: impl IntoIterator<Item = (&'v str, M)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, M::TYPE)?;
        for (value, metric) in metrics {
            metric.encode(family.encode_family(&[(label, value)])?)?;
        }
        Ok(())
    }
}

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut page = Page(encoder);
        self.phases(&mut page)?;
        self.clients(&mut page)?;
        if let Some(ledger) = &self.ledger {
            ledger.write(&mut page)?;
        }
        self.files(&mut page)?;
        self.damage(&mut page)?;
        self.certificates(&mut page)?;
        self.ledger(&mut page)?;
        self.clocks(&mut page)?;
        self.consensus(&mut page)?;
        self.sandboxes(&mut page)?;
        if let Some(process) = process::usage() {
            process_of(&process, &mut page)?;
        }
        Ok(())
    }
}

impl Scrape {
    /// Writes the time that jobs spend in each phase.
    fn phases(&self, page: &mut Page<'_>) -> fmt::Result {
        let consensus = self.consensus.metrics();
        let phases = [
            ("http", &self.metrics.http),
            ("forward", &consensus.forward),
            ("append", &*consensus.append),
            ("commit", &consensus.commit),
            ("apply", &consensus.apply),
            ("reply", &consensus.reply),
            ("read", &consensus.read),
            ("start", &self.metrics.start),
            ("sandbox", self.judge.waits()),
            ("program", &self.metrics.program),
            ("result", &self.metrics.result),
            ("notify", &self.metrics.notify),
        ];
        page.family(
            "quorun_job_phase_seconds",
            "Where the time of a job goes, each part where it is spent: \
             http: reading and checking a submission; \
             forward: the call of the leader, with all that it does; \
             append: one write of the log, synced; \
             commit: from handing a batch to Raft until a majority has it (leader); \
             apply: applying a group of entries; \
             reply: from the commit of a batch until its replies are there (leader); \
             read: one read from the ledger of a member (worker nodes); \
             start: from an assignment in the ledger to the judge; \
             sandbox: waiting for a sandbox; \
             program: the program itself; \
             result: from its end until its result is committed; \
             notify: from a job's end in the ledger until a waiting client is answered",
            "phase",
            phases.map(|(phase, histogram)| (phase, histogram.clone())),
        )
    }

    /// Writes what the clients occupy.
    fn clients(&self, page: &mut Page<'_>) -> fmt::Result {
        let admission = &self.admission;
        page.gauge(
            "quorun_waiting_clients",
            "Requests that wait for a job, or follow one",
            admission.now(Resource::Waiting),
        )?;
        page.gauge(
            "quorun_connections",
            "Open connections of clients",
            admission.now(Resource::Connections),
        )?;
        page.gauge(
            "quorun_body_bytes",
            "Bodies of submissions that the cluster does not have yet",
            admission.now(Resource::BodyBytes),
        )
    }

    /// Writes the metrics of stored files.
    fn files(&self, page: &mut Page<'_>) -> fmt::Result {
        let FileFigures {
            here,
            is_cache,
            copied,
            damaged,
            storage_errors,
            disk_free_bytes,
        } = self.files;
        for (name, help, value) in [
            (
                "quorun_files",
                "Files on this node's disk; a voter should have all of them",
                here.files,
            ),
            (
                "quorun_file_bytes",
                "Size of the files on this node's disk",
                here.bytes,
            ),
            (
                "quorun_files_are_cache",
                "1 if this node keeps only files that it has used",
                u64::from(is_cache),
            ),
            (
                "quorun_disk_free_bytes",
                "Free space on the disk of this node's data directory",
                disk_free_bytes,
            ),
        ] {
            page.gauge(name, help, value)?;
        }
        page.counter(
            "quorun_object_storage_errors",
            "Requests of this node to the object storage that failed after all their repetitions",
            storage_errors,
        )?;
        page.counter(
            "quorun_files_copied",
            "Files that this node copied from others",
            copied,
        )?;
        page.counter(
            "quorun_files_damaged",
            "Damaged files that this node found on its disk, to be replaced by copies of others",
            damaged,
        )
    }

    /// Writes the progress of the scrub, and the damage of the ledger.
    fn damage(&self, page: &mut Page<'_>) -> fmt::Result {
        let stores = [("ledger", &self.scrub.ledger), ("files", &self.scrub.files)];
        let counter = |count: &AtomicU64| ConstCounter::new(count.load(Ordering::Relaxed));
        page.family(
            "quorun_scrub_bytes",
            "Bytes that the scrub has verified on this node's disk",
            "store",
            stores.map(|(store, progress)| (store, counter(&progress.bytes))),
        )?;
        page.family(
            "quorun_scrub_passes",
            "Complete passes of the scrub",
            "store",
            stores.map(|(store, progress)| (store, counter(&progress.passes))),
        )?;

        page.gauge(
            "quorun_damaged",
            "1 while this node's ledger is damaged",
            u64::from(self.consensus.damage().is_some()),
        )?;
        page.counter(
            "quorun_repairs",
            "Times that this node has found its damaged ledger intact again, or replaced it with the copy of another member",
            self.consensus.metrics().repairs.completed(),
        )
    }

    fn certificates(&self, page: &mut Page<'_>) -> fmt::Result {
        if self.expiries.is_empty() {
            return Ok(());
        }

        let expiries = self.expiries.iter().filter_map(|&(name, expiry)| {
            Some((name, ConstGauge::new(expiry?.unix_duration().as_secs())))
        });
        page.family(
            "quorun_certificate_expiry_timestamp_seconds",
            "Earliest expiry among the certificates in use, Unix seconds",
            "certificate",
            expiries,
        )
    }

    /// Writes the metrics of the ledger.
    fn ledger(&self, page: &mut Page<'_>) -> fmt::Result {
        let figures = &self.consensus.metrics().figures;
        page.family(
            "quorun_ledger_jobs",
            "Jobs in the ledger",
            "state",
            [
                ("queued", ConstGauge::new(figures.queued())),
                ("running", ConstGauge::new(figures.running())),
                ("finished", ConstGauge::new(figures.finished())),
            ],
        )?;
        page.family(
            "quorun_ledger_bytes",
            "What jobs in the ledger weigh: sources and inputs, and of finished ones the output",
            "state",
            [
                ("queued", ConstGauge::new(figures.queued_bytes())),
                ("finished", ConstGauge::new(figures.finished_bytes())),
                ("last_run", ConstGauge::new(figures.session_bytes())),
            ],
        )?;
        page.counter(
            "quorun_ledger_fenced",
            "Results of attempts that were no longer current, since the cluster was formed",
            figures.fenced(),
        )?;
        page.gauge(
            "quorun_known_rules",
            "Number of the newest rules that this node's program knows",
            u64::from(quorun_model::RULES),
        )?;
        page.gauge(
            "quorun_ledger_applied_index",
            "The last entry of the log that this node's ledger shows",
            self.status.applied_index,
        )
    }

    /// Writes the ledger's time and the deviation of this node's clock from it.
    fn clocks(&self, page: &mut Page<'_>) -> fmt::Result {
        let report = self.consensus.metrics().clocks();
        page.gauge(
            "quorun_ledger_time_ms",
            "The ledger's time, Unix milliseconds, as of the last batch that this node knows",
            report.ledger_ms,
        )?;
        let leading = self.status.leading;
        page.metric(
            "quorun_clock_ahead_ms",
            "How far the clock of the node that leads is ahead of what most voters say; 0 on the others",
            &ConstGauge::new(if leading { report.ahead_ms } else { 0 }),
        )
    }

    /// Writes the state of this node in the consensus.
    fn consensus(&self, page: &mut Page<'_>) -> fmt::Result {
        let (status, metrics) = (&self.status, self.consensus.metrics());
        page.gauge("quorun_node_id", "This node", self.id)?;
        page.gauge(
            "quorun_diverged",
            "1 while this node serves nobody because its ledger differs from those of the others",
            u64::from(self.health.has(Cause::Diverged)),
        )?;
        page.family(
            "quorun_node_sick",
            "1 while this node has an ailment with this cause",
            "cause",
            Cause::ALL.map(|cause| {
                (
                    cause.as_str(),
                    ConstGauge::new(u64::from(self.health.has(cause))),
                )
            }),
        )?;
        page.metric(
            "quorun_sync_pending_seconds",
            "Age of the write to the log that is not on disk yet; 0 if there is none",
            &ConstGauge::new(metrics.syncs.times().pending.as_secs_f64()),
        )?;
        page.gauge(
            "quorun_raft_leader_id",
            "The node that leads, as far as this one knows; 0 for none",
            status.leader.unwrap_or(0),
        )?;
        page.gauge(
            "quorun_raft_leading",
            "1 on the node that leads and reaches a majority",
            u64::from(status.leading && status.quorum),
        )?;
        page.gauge(
            "quorun_raft_term",
            "The term of this node's vote",
            status.term,
        )?;
        page.gauge(
            "quorun_raft_last_log_index",
            "The last entry of this node's log",
            status.last_log_index,
        )?;
        page.gauge(
            "quorun_raft_voters",
            "Nodes that vote",
            status.voters.len() as u64,
        )?;
        page.gauge(
            "quorun_raft_members",
            "Nodes that belong to the cluster",
            status.nodes().count() as u64,
        )?;
        page.metric(
            "quorun_batch_commands",
            "Commands in a batch that this node wrote as the leader",
            &metrics.batch_commands,
        )?;
        page.metric(
            "quorun_batch_bytes",
            "Size of such a batch",
            &metrics.batch_bytes,
        )?;
        page.metric(
            "quorun_apply_entries",
            "Entries of the log that were applied as one",
            &metrics.apply_entries,
        )
    }

    fn sandboxes(&self, page: &mut Page<'_>) -> fmt::Result {
        let counts = self.judge.sandboxes();
        let states = ["warm", "busy", "starting", "sessions"];
        let count = |state: &str| counts.get(state).copied().unwrap_or(0);
        page.family(
            "quorun_sandboxes",
            "Sandboxes of this node",
            "state",
            states.map(|state| (state, ConstGauge::new(count(state)))),
        )?;
        let discarded = counts.iter().filter_map(|(name, count)| {
            Some((name.strip_prefix("discarded.")?, ConstCounter::new(*count)))
        });
        page.family(
            "quorun_sandboxes_discarded",
            "Sandboxes that were thrown away",
            "reason",
            discarded,
        )?;

        let caches = self.judge.containers().cache_sizes();
        page.gauge(
            "quorun_session_layers",
            "Layers from which sessions start on this node",
            caches.layers,
        )?;
        page.gauge(
            "quorun_session_layer_cache_bytes",
            "Size of these layers without their images",
            caches.layer_bytes,
        )?;
        page.gauge(
            "quorun_session_image_cache_bytes",
            "Size of the images that this node has pulled for sessions",
            caches.image_bytes,
        )
    }
}

/// Writes the metrics of the process, under the names that Prometheus clients commonly use.
fn process_of(process: &Process, page: &mut Page<'_>) -> fmt::Result {
    page.gauge(
        "process_resident_memory_bytes",
        "Memory of the process",
        process.resident_bytes,
    )?;
    page.gauge(
        "process_virtual_memory_bytes",
        "Address space of the process",
        process.virtual_bytes,
    )?;
    page.gauge(
        "process_open_fds",
        "Open files and connections",
        process.open_files,
    )?;
    page.gauge(
        "process_max_fds",
        "How many there may be",
        process.most_files,
    )?;
    page.gauge("process_threads", "Threads of the process", process.threads)?;
    page.metric(
        "process_cpu_seconds",
        "CPU time of the process",
        &ConstCounter::new(process.cpu_seconds),
    )?;
    page.metric(
        "process_start_time_seconds",
        "When the process began, since 1970",
        &ConstGauge::new(process.started),
    )
}
