//! Output of the metrics in the Prometheus text format.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeLabelSet, MetricEncoder, NoLabelSet, prometheus_text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use quorun_consensus::{Handle, Status};
use quorun_executor::Executor;
use quorun_ledger::{FileTotals, Node, NodeId, Verdict};
use quorun_metrics::Histogram;

use super::{Abort, FIRST_STATUS, Metrics, REASONS, ROUTES};
use crate::admission::{AdmissionControl, Resource};
use crate::process::{self, Process};

/// Everything that `/metrics` shows, at one point in time.
#[derive(Debug)]
pub struct Shown {
    /// Metrics of the server.
    pub metrics: Metrics,
    /// Admission control, which has the amounts in use.
    pub admission: AdmissionControl,
    /// Handle of the consensus, which has metrics of its own.
    pub consensus: Handle,
    /// Executor, which counts the sandboxes.
    pub executor: Executor,
    /// Id of this node.
    pub id: NodeId,
    /// Consensus status of this node.
    pub status: Status,
    /// True if this node does not serve clients because its ledger differs from the others.
    pub diverged: bool,
    /// This node's record in the ledger, if it exists.
    pub node: Option<Node>,
    /// Number of jobs of the cluster that wait for the file storage.
    pub waiting_for_storage: u64,
    /// Number of the rules that the ledger applies.
    pub rules: u32,
    /// Files on this node's disk.
    pub files: FileFigures,
    /// Files in the ledger.
    pub ledger_files: FileTotals,
    /// Number of callbacks that are still to be sent. Counting stops at a maximum.
    pub callbacks_pending: u64,
    /// Time for which the earliest of them has been due, in seconds.
    pub callbacks_overdue_s: u64,
}

impl Shown {
    /// Encodes all metrics in the Prometheus text format.
    ///
    /// # Errors
    /// Returns an error if writing to memory fails, which does not happen.
    pub fn text(self) -> Result<String, fmt::Error> {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        prometheus_text::encode(&mut text, &registry)?;
        Ok(text)
    }
}

type Written = Result<(), fmt::Error>;

/// Encoder that writes one metric family after the other.
struct Page<'a>(DescriptorEncoder<'a>);

impl Page<'_> {
    fn family(
        &mut self,
        name: &str,
        help: &str,
        kind: MetricType,
        write: impl FnOnce(MetricEncoder<'_>) -> Written,
    ) -> Written {
        write(self.0.encode_descriptor(name, help, None, kind)?)
    }

    /// Writes a counter. The encoder appends `_total` to its name.
    fn counter(&mut self, name: &str, help: &str, value: u64) -> Written {
        self.family(name, help, MetricType::Counter, |mut family| {
            count(&mut family, value)
        })
    }

    fn gauge(&mut self, name: &str, help: &str, value: u64) -> Written {
        self.family(name, help, MetricType::Gauge, |mut family| {
            family.encode_gauge(&value)
        })
    }

    fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) -> Written {
        self.family(name, help, MetricType::Histogram, |mut family| {
            distribution(&mut family, histogram)
        })
    }

    /// Writes one metric for each value of a label.
    fn by<'v>(
        &mut self,
        (name, help, kind): (&str, &str, MetricType),
        label: &'static str,
        values: impl IntoIterator<Item = (&'v str, u64)>,
    ) -> Written {
        self.family(name, help, kind, |mut family| {
            for (value, figure) in values {
                let labels = [(label, value)];
                let mut one = family.encode_family(&labels)?;
                match kind {
                    MetricType::Counter => count(&mut one, figure)?,
                    _ => one.encode_gauge(&figure)?,
                }
            }
            Ok(())
        })
    }
}

fn count(encoder: &mut MetricEncoder<'_>, value: u64) -> Written {
    encoder.encode_counter::<NoLabelSet, _, u64>(&value, None)
}

fn distribution(encoder: &mut MetricEncoder<'_>, histogram: &Histogram) -> Written {
    let read = histogram.read();
    encoder.encode_histogram::<NoLabelSet>(read.sum, read.count, &read.buckets, None)
}

fn labelled<L: EncodeLabelSet>(
    family: &mut MetricEncoder<'_>,
    labels: &L,
    histogram: &Histogram,
) -> Written {
    distribution(&mut family.encode_family(labels)?, histogram)
}

fn now(count: &AtomicU64) -> u64 {
    count.load(Ordering::Relaxed)
}

impl Collector for Shown {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> Written {
        let mut page = Page(encoder);
        self.phases(&mut page)?;
        self.jobs(&mut page)?;
        self.callbacks(&mut page)?;
        self.files(&mut page)?;
        self.ledger(&mut page)?;
        self.clocks(&mut page)?;
        self.consensus(&mut page)?;
        self.sandboxes(&mut page)?;
        self.requests(&mut page)?;
        if let Some(process) = process::look() {
            process_of(&process, &mut page)?;
        }
        Ok(())
    }
}

impl Shown {
    /// Writes the time that jobs spend in each phase.
    fn phases(&self, page: &mut Page<'_>) -> Written {
        let consensus = self.consensus.metrics();
        let phases = [
            ("http", &self.metrics.http),
            ("forward", &consensus.forward),
            ("append", &*consensus.append),
            ("commit", &consensus.commit),
            ("apply", &consensus.apply),
            ("reply", &consensus.reply),
            ("start", &self.metrics.start),
            ("sandbox", self.executor.waits()),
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
             start: from an assignment in the ledger to the executor; \
             sandbox: waiting for a sandbox; \
             program: the program itself; \
             result: from its end until its result is committed; \
             notify: from a job's end in the ledger until a waiting client is answered",
            MetricType::Histogram,
            |mut family| {
                for (phase, histogram) in phases {
                    labelled(&mut family, &[("phase", phase)], histogram)?;
                }
                Ok(())
            },
        )
    }

    /// Writes what this node has done with jobs.
    fn jobs(&self, page: &mut Page<'_>) -> Written {
        let metrics = &self.metrics;
        page.counter(
            "quorun_jobs_accepted",
            "Jobs that this node accepted from clients",
            now(&metrics.accepted),
        )?;
        page.counter(
            "quorun_jobs_joined",
            "Submissions to this node that joined an earlier job by their key",
            now(&metrics.joined),
        )?;
        page.by(
            (
                "quorun_refused",
                "What this node turned away, by what there was too much of",
                MetricType::Counter,
            ),
            "reason",
            REASONS.into_iter().zip(metrics.refused.iter().map(now)),
        )?;
        page.by(
            (
                "quorun_attempts_finished",
                "Attempts of this node whose result was committed",
                MetricType::Counter,
            ),
            "verdict",
            Verdict::ALL
                .map(Verdict::as_str)
                .into_iter()
                .zip(metrics.attempts.iter().map(now)),
        )?;
        page.counter(
            "quorun_attempts_fenced",
            "Attempts of this node whose result came too late",
            now(&metrics.fenced),
        )?;
        page.counter(
            "quorun_attempts_given_back",
            "Attempts that this node could not run and gave back",
            now(&metrics.given_back),
        )?;
        page.by(
            (
                "quorun_attempts_aborted",
                "Attempts that this node dropped because they were stalled, ignored a cancellation, or did not run",
                MetricType::Counter,
            ),
            "reason",
            Abort::ALL.map(|(reason, name)| (name, now(&metrics.aborted[reason as usize]))),
        )?;
        page.gauge(
            "quorun_jobs_waiting_for_storage",
            "Jobs of the cluster that wait for the file storage, before their run or after it",
            self.waiting_for_storage,
        )?;
        page.counter(
            "quorun_runs_started_early",
            "Runs of sessions that began on this node before they were committed",
            now(&metrics.started_early),
        )?;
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
        )?;
        let node = self.node.as_ref();
        page.gauge(
            "quorun_slots",
            "Attempts that this node executes at one time at most",
            node.map_or(0, |n| n.slots.into()),
        )?;
        page.gauge(
            "quorun_results_storing",
            "Results on this node that wait for the file storage without a slot",
            node.map_or(0, |n| n.storing.len() as u64),
        )?;
        page.gauge(
            "quorun_slots_busy",
            "Attempts that hold a slot of this node",
            node.map_or(0, |n| n.busy.into()),
        )
    }

    /// Writes the metrics of callbacks. Only the leader sends callbacks.
    fn callbacks(&self, page: &mut Page<'_>) -> Written {
        let sent = &self.metrics.callbacks;
        page.by(
            (
                "quorun_callback_attempts",
                "Attempts of this node to deliver a callback: the receiver has it, will be asked again, or was asked for the last time",
                MetricType::Counter,
            ),
            "outcome",
            sent.attempts(),
        )?;
        page.gauge(
            "quorun_callbacks_under_way",
            "Callbacks that this node sends at this moment",
            sent.under_way(),
        )?;
        page.by(
            (
                "quorun_callback_lookups",
                "Names of receivers that this node looked up: there was an address, there was none, or no answer in time",
                MetricType::Counter,
            ),
            "outcome",
            sent.lookups(),
        )?;
        page.gauge(
            "quorun_callback_lookup_threads",
            "Threads of this node that look a name up, also where nobody waits for the answer any more",
            sent.threads(),
        )?;
        page.gauge(
            "quorun_ledger_callbacks_pending",
            "Callbacks of finished jobs that are to be sent, for the first time or again; 20000 are that many or more",
            self.callbacks_pending,
        )?;
        page.gauge(
            "quorun_ledger_callbacks_overdue_seconds",
            "For how long the callback has been due that should have been sent first; 0 if none is due",
            self.callbacks_overdue_s,
        )
    }

    /// Writes the metrics of stored files.
    fn files(&self, page: &mut Page<'_>) -> Written {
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
                "quorun_ledger_files",
                "Stored files",
                self.ledger_files.files,
            ),
            (
                "quorun_ledger_file_bytes",
                "Size of all stored files",
                self.ledger_files.bytes,
            ),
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
                "Free space on the disk of this node's data folder",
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

    /// Writes the metrics of the ledger.
    fn ledger(&self, page: &mut Page<'_>) -> Written {
        let figures = &self.consensus.metrics().figures;
        page.by(
            (
                "quorun_ledger_jobs",
                "Jobs in the ledger",
                MetricType::Gauge,
            ),
            "state",
            [
                ("queued", figures.queued()),
                ("running", figures.running()),
                ("finished", figures.finished()),
            ],
        )?;
        page.by(
            ("quorun_ledger_bytes", "What jobs in the ledger weigh: sources and inputs, and of finished ones the output", MetricType::Gauge),
            "state",
            [("queued", figures.queued_bytes()), ("finished", figures.finished_bytes()), ("last_run", figures.session_bytes())],
        )?;
        page.counter(
            "quorun_ledger_fenced",
            "Results of attempts that were no longer current, since the cluster was formed",
            figures.fenced(),
        )?;
        page.counter(
            "quorun_ledger_retries",
            "Second and later attempts that the ledger has shown since this node's start",
            now(&self.metrics.retries),
        )?;
        page.gauge(
            "quorun_ledger_rules",
            "Number of the rules that the ledger applies; newer ones begin when all nodes know them",
            u64::from(self.rules),
        )?;
        page.gauge(
            "quorun_known_rules",
            "Number of the newest rules that this node's program knows",
            u64::from(quorun_ledger::RULES),
        )?;
        page.gauge(
            "quorun_ledger_applied_index",
            "The last entry of the log that this node's ledger shows",
            self.status.applied_index,
        )
    }

    /// Writes the ledger's time and the deviation of this node's clock from it.
    fn clocks(&self, page: &mut Page<'_>) -> Written {
        let report = self.consensus.metrics().clocks();
        page.gauge(
            "quorun_ledger_time_ms",
            "The ledger's time, Unix milliseconds, as of the last batch that this node knows",
            report.ledger_ms,
        )?;
        let leading = self.status.leading;
        page.family(
            "quorun_clock_ahead_ms",
            "How far the clock of the node that leads is ahead of what most voters say; 0 on the others",
            MetricType::Gauge,
            |mut family| family.encode_gauge(&if leading { report.ahead_ms } else { 0 }),
        )
    }

    /// Writes the state of this node in the consensus.
    fn consensus(&self, page: &mut Page<'_>) -> Written {
        let (status, metrics) = (&self.status, self.consensus.metrics());
        page.gauge("quorun_node_id", "This node", self.id)?;
        page.gauge(
            "quorun_diverged",
            "1 while this node serves nobody because its ledger differs from those of the others",
            u64::from(self.diverged),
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
        page.histogram(
            "quorun_batch_commands",
            "Commands in a batch that this node wrote as the leader",
            &metrics.batch_commands,
        )?;
        page.histogram(
            "quorun_batch_bytes",
            "Size of such a batch",
            &metrics.batch_bytes,
        )?;
        page.histogram(
            "quorun_apply_entries",
            "Entries of the log that were applied as one",
            &metrics.apply_entries,
        )
    }

    fn sandboxes(&self, page: &mut Page<'_>) -> Written {
        let counts = self.executor.sandboxes();
        let states = ["warm", "busy", "starting", "sessions"];
        page.by(
            (
                "quorun_sandboxes",
                "Sandboxes of this node",
                MetricType::Gauge,
            ),
            "state",
            states.map(|state| (state, counts.get(state).copied().unwrap_or(0))),
        )?;
        page.by(
            (
                "quorun_sandboxes_discarded",
                "Sandboxes that were thrown away",
                MetricType::Counter,
            ),
            "reason",
            counts
                .iter()
                .filter_map(|(name, count)| Some((name.strip_prefix("discarded.")?, *count))),
        )
    }

    fn requests(&self, page: &mut Page<'_>) -> Written {
        let requests = || ROUTES.iter().zip(&self.metrics.requests);
        page.family(
            "quorun_http_requests",
            "Answered requests",
            MetricType::Counter,
            |mut family| {
                for ((method, route), requests) in requests() {
                    for (status, number) in (FIRST_STATUS..).zip(requests.counts.iter().map(now)) {
                        if number > 0 {
                            let labels = [
                                ("method", *method),
                                ("route", *route),
                                ("status", &status.to_string()),
                            ];
                            count(&mut family.encode_family(&labels)?, number)?;
                        }
                    }
                }
                Ok(())
            },
        )?;
        page.family(
            "quorun_http_request_seconds",
            "From the head of a request to the head of its answer; routes that were asked for",
            MetricType::Histogram,
            |mut family| {
                for ((method, route), requests) in requests() {
                    if requests.time.read().count > 0 {
                        let labels = [("method", *method), ("route", *route)];
                        labelled(&mut family, &labels, &requests.time)?;
                    }
                }
                Ok(())
            },
        )
    }
}

/// Writes the metrics of the process, under the names that Prometheus clients commonly use.
fn process_of(process: &Process, page: &mut Page<'_>) -> Written {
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
    page.family(
        "process_cpu_seconds",
        "CPU time of the process",
        MetricType::Counter,
        |mut family| family.encode_counter::<NoLabelSet, _, u64>(&process.cpu_seconds, None),
    )?;
    page.family(
        "process_start_time_seconds",
        "When the process began, since 1970",
        MetricType::Gauge,
        |mut family| family.encode_gauge(&process.started),
    )
}

/// Number of files on this node, and its work on them.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileFigures {
    /// Undamaged files on this node's disk.
    pub here: quorun_ledger::FileTotals,
    /// True if they are only those that the node has used.
    pub is_cache: bool,
    /// Number of files copied from other nodes since the start.
    pub copied: u64,
    /// Number of copies found to be damaged since the start.
    pub damaged: u64,
    /// Number of failed requests to the object storage since the start.
    pub storage_errors: u64,
    /// Free space on the disk, in bytes.
    pub disk_free_bytes: u64,
}
