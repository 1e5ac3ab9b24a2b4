//! The languages of the cluster, with their state on every node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all};
use quorun_consensus::Handle;
use quorun_judge::Judge;
use quorun_model::{Limits, NodeId};
use quorun_opaque::OpaqueArc;
use quorun_proto::v1::{Blank, LanguageReport};
use tokio_util::sync::CancellationToken;

use super::Error;
use crate::languages::images::{FAILED, ImageManager, PRESENT};
use crate::languages::registry::{LanguageRegistry, RegisteredLanguage, Snapshot};

/// Maximum time for a node to report the state of its languages.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which the reports are cached, so that many requests do not each query all nodes.
const REPORTS_VALID_FOR: Duration = Duration::from_secs(1);
/// Maximum time for which a request waits for the version of a language that is not known yet.
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

/// Service through which clients read the languages and admins change them. Cheap to clone.
#[derive(Clone)]
pub struct Catalogue {
    pub(super) parts: OpaqueArc<Parts>,
    cache: Arc<tokio::sync::Mutex<Option<Query>>>,
}

/// Parts of the node that a [`Catalogue`] uses.
pub struct Parts {
    /// Id of this node.
    pub node: NodeId,
    /// Handle of the consensus.
    pub consensus: Handle,
    /// Definitions of the languages.
    pub registry: LanguageRegistry,
    /// Images on this node.
    pub images: ImageManager,
    /// Judge, which finds the digests of images.
    pub judge: Judge,
    /// True if this node pulls the missing images of languages that are defined in the ledger.
    pub pulls: bool,
    /// Highest limits that a language may have.
    pub ceilings: Limits,
    /// Cancelled when this node begins to shut down, which ends the waiting for other nodes.
    pub closing: CancellationToken,
}

/// Reports of all nodes that are not lost.
type Reports = BTreeMap<NodeId, Result<Vec<LanguageReport>, NoReport>>;

/// A finished query of all nodes.
struct Query {
    began: Instant,
    ended: Instant,
    reports: Arc<Reports>,
}

/// Reasons why the state of a language on a node is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoReport {
    /// The node has another definition of the language, or none.
    #[error("it does not know this definition of the language")]
    OtherDefinition,
    /// The node did not answer.
    #[error("it does not answer")]
    Silent,
}

/// Age that the reports of the nodes may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Age {
    /// The query began after the call.
    New,
    /// The query ended at most [`REPORTS_VALID_FOR`] ago.
    Recent,
}

/// All languages and what the nodes have reported about them.
#[derive(Debug)]
pub struct Listing {
    /// Definitions of the languages.
    pub languages: Arc<Snapshot>,
    reports: Arc<Reports>,
    max_file_kb: Option<u64>,
}

/// A language with its state on every node.
#[derive(Debug)]
pub struct LanguageStatus {
    /// Definition of the language.
    pub known: RegisteredLanguage,
    /// True if clients are offered the language.
    pub is_offered: bool,
    /// Size of the largest file that a job may write by default, in KiB.
    pub file_kb: u64,
    /// Report of each node that is not lost.
    pub nodes: BTreeMap<NodeId, Result<LanguageReport, NoReport>>,
}

impl LanguageStatus {
    /// Returns the number of nodes that have the image.
    pub(super) fn present(&self) -> usize {
        self.count(PRESENT)
    }

    /// Returns the number of nodes that cannot get the image.
    pub(super) fn failed(&self) -> usize {
        self.count(FAILED)
    }

    fn count(&self, state: &str) -> usize {
        let reports = self.nodes.values().flatten();
        reports.filter(|report| report.state == state).count()
    }
}

impl Listing {
    /// Returns the state of a language.
    #[must_use]
    pub fn status(&self, known: &RegisteredLanguage) -> LanguageStatus {
        let needs = known.needs();
        let nodes = self.reports.iter().map(|(node, reports)| {
            let report = reports.as_ref().map_err(|none| *none).and_then(|reports| {
                let report = reports.iter().find(|report| report.needs == needs);
                report.cloned().ok_or(NoReport::OtherDefinition)
            });
            (*node, report)
        });
        let limits = &known.language.limits;
        let room = quorun_sandbox::largest_file_kb(limits.memory_kb);
        let file_limits = [limits.file_kb, self.max_file_kb];
        LanguageStatus {
            known: known.clone(),
            is_offered: self.languages.is_offered(known),
            file_kb: file_limits.into_iter().flatten().fold(room, u64::min),
            nodes: nodes.collect(),
        }
    }
}

/// Returns the language with exactly this name, which is not an alias.
pub(super) fn named<'a>(languages: &'a Snapshot, name: &str) -> Option<&'a RegisteredLanguage> {
    languages.all().find(|known| known.language.name == name)
}

/// Returns the language with this name or alias.
pub(super) fn find<'a>(
    languages: &'a Arc<Snapshot>,
    name: &str,
) -> Result<&'a RegisteredLanguage, Error> {
    languages.find(name).ok_or_else(|| Error::Unknown {
        name: name.to_owned(),
        languages: Arc::clone(languages),
    })
}

impl Catalogue {
    /// Returns whether this node has the image of the first language of its file, and the cluster knows it.
    #[must_use]
    pub fn has_standard_image(&self) -> bool {
        let Parts {
            node,
            registry,
            images,
            ..
        } = &*self.parts;
        let now = registry.current();
        registry.file().first().is_none_or(|language| {
            images.has(&language.name) && now.runners(&language.name).any(|runner| runner == *node)
        })
    }

    /// Creates the service.
    #[must_use]
    pub fn new(parts: Parts) -> Self {
        Self {
            parts: OpaqueArc::new(parts),
            cache: Arc::default(),
        }
    }

    /// Returns all languages. Versions that are not known yet are determined in the background.
    pub fn list(&self) -> BoxFuture<'_, Listing> {
        self.parts.images.determine_versions();
        Box::pin(self.listing(Age::Recent))
    }

    /// Returns the language with this name or alias, and waits for its version if necessary.
    ///
    /// # Errors
    /// Returns an error if there is no such language.
    pub fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<LanguageStatus, Error>> {
        Box::pin(async move {
            let languages = self.parts.registry.current();
            let known = find(&languages, name)?;
            // If this node is busy or cannot run the language, the other nodes report the version.
            let _ = tokio::time::timeout(VERSION_TIMEOUT, self.parts.images.version(known)).await;
            let listing = self.listing(Age::New).await;
            let known = listing
                .languages
                .find(&known.language.name)
                .unwrap_or(known);
            Ok(listing.status(known))
        })
    }

    /// Returns an error if every node has reported that it cannot get a language. A client whose
    /// submission no node can run would otherwise retry forever.
    pub async fn unavailable(&self, name: &str) -> Option<Error> {
        let listing = self.listing(Age::Recent).await;
        // A node that is only away for a while may bring the language back.
        let status = named(&listing.languages, name)
            .filter(|known| !listing.languages.may_come_back(&known.needs()))
            .map(|known| listing.status(known))
            .filter(|status| !status.nodes.is_empty() && status.failed() == status.nodes.len())?;
        let reasons = status.nodes.into_iter().map(|(node, report)| {
            let reason = report.ok().map(|report| report.reason);
            (node, reason.filter(|reason| !reason.is_empty()))
        });
        Some(Error::Unavailable {
            name: name.to_owned(),
            reasons: reasons.collect(),
        })
    }

    pub(super) async fn listing(&self, age: Age) -> Listing {
        let reports = self.reports(age).await;
        Listing {
            languages: self.parts.registry.current(),
            reports,
            max_file_kb: self.parts.ceilings.file_kb,
        }
    }

    /// Queries all nodes that are not lost, unless the cached reports are recent enough.
    async fn reports(&self, age: Age) -> Arc<Reports> {
        let called = Instant::now();
        let mut cache = self.cache.lock().await;
        // The age counts from the end of the query. With a node that hangs, a query takes longer
        // than its result is valid, and each of many requests would otherwise start another one.
        if let Some(query) = &*cache
            && (query.began >= called
                || age == Age::Recent && query.ended.elapsed() < REPORTS_VALID_FOR)
        {
            return Arc::clone(&query.reports);
        }
        let began = Instant::now();
        let own = self.parts.node;
        let languages = self.parts.registry.current();
        let others: Vec<_> = languages.nodes().filter(|id| *id != own).collect();
        let questions: Vec<_> = others.iter().map(|id| self.ask(*id)).collect();
        let answers = join_all(questions).await;
        let mut reports: Reports = others.into_iter().zip(answers).collect();
        reports.insert(own, Ok(self.parts.images.report()));
        let reports = Arc::new(reports);
        *cache = Some(Query {
            began,
            ended: Instant::now(),
            reports: Arc::clone(&reports),
        });
        reports
    }

    async fn ask(&self, node: NodeId) -> Result<Vec<LanguageReport>, NoReport> {
        let mut client = self.parts.consensus.peer(node).ok_or(NoReport::Silent)?;
        match tokio::time::timeout(REPORT_TIMEOUT, client.languages(Blank {})).await {
            Ok(Ok(reply)) => Ok(reply.into_inner().languages),
            Ok(Err(_)) | Err(_) => Err(NoReport::Silent),
        }
    }
}
