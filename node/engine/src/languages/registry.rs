//! Language registry: the languages of this node's file, combined with the entries of the ledger.
//!
//! Entries of the ledger take precedence over the file. A language that the ledger defines is the
//! same on all nodes. The ledger can also disable a language of the file, which is enabled again
//! when the entry is removed. A job in a language of the ledger carries its definition (see
//! [`quorun_model::Pinned`]), and waits for a node that can run this definition.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use quorun_consensus::Handle;
use quorun_languages::features::Feature;
use quorun_model::language::{Definition, LanguageEntry, needed};
use quorun_model::{
    Capabilities, Capability, JobSpec, Language, NodeId, NodeOffer, Pinned, Resource,
};
use quorun_sandbox::own_images;
use tokio::sync::watch;

use crate::languages::offers::Offers;
use crate::languages::titles::without_versions;
use crate::ledger;
use crate::ledger_cache::LedgerCache;

/// A language that submissions can name.
#[derive(Clone, Debug)]
pub struct RegisteredLanguage {
    /// The language's configuration.
    pub language: Language,
    /// Image as it was configured. [`Language::image`] may reference the same image by digest.
    pub image: String,
    /// Version of the definition in the ledger. `None` if the definition is from this node's file.
    pub definition: Option<u64>,
    /// Version of the language's entry in the ledger. 0 if it has none.
    pub version: u64,
    /// Time of the last change of the entry, in Unix milliseconds.
    pub changed_ms: Option<u64>,
    /// True if submissions are rejected.
    pub disabled: bool,
}

impl RegisteredLanguage {
    /// Returns the requirement that a node must meet to run jobs in this language.
    #[must_use]
    pub fn needs(&self) -> String {
        needed(&self.language.name, self.definition).into_owned()
    }
}

/// The languages and the nodes that can run them, at one point in time.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    known: Vec<RegisteredLanguage>,
    offers: Offers,
    /// Languages of the extra images, whether a node has them or not.
    extra: Arc<Vec<Language>>,
}

impl Snapshot {
    fn new<'a>(
        file: impl IntoIterator<Item = &'a Language>,
        mut entries: BTreeMap<String, LanguageEntry>,
        offers: Offers,
    ) -> Self {
        let mut known = Vec::new();
        for language in file {
            let entry = entries.remove(&language.name);
            let (version, changed_ms) = entry.as_ref().map(|e| (e.version, e.changed_ms)).unzip();
            let disabled = entry.as_ref().is_some_and(|entry| entry.disabled);
            let definition = entry.and_then(|entry| entry.definition);
            let number = definition.as_ref().map(|definition| definition.version);
            let (image, language) = match definition {
                Some(Definition {
                    image, language, ..
                }) => (image, language),
                None => (language.image.clone(), language.clone()),
            };
            known.push(RegisteredLanguage {
                language,
                image,
                definition: number,
                version: version.unwrap_or(0),
                changed_ms,
                disabled,
            });
        }
        for (_, entry) in entries {
            // An entry without a definition is for a language of another node's file.
            let Some(definition) = entry.definition else {
                continue;
            };
            known.push(RegisteredLanguage {
                language: definition.language,
                image: definition.image,
                definition: Some(definition.version),
                version: entry.version,
                changed_ms: Some(entry.changed_ms),
                disabled: entry.disabled,
            });
        }

        // The tools of a native node are not those of the standard image.
        if offers.has_native() {
            for known in &mut known {
                if known.definition.is_none() && own_images::is_standard(&known.image) {
                    known.language.title = without_versions(&known.language.title);
                }
            }
        }
        Self {
            known,
            offers,
            extra: Arc::default(),
        }
    }

    /// Returns what the nodes offer.
    #[must_use]
    pub const fn offers(&self) -> &Offers {
        &self.offers
    }

    /// Returns whether a node of the cluster has a capability.
    #[must_use]
    pub fn has(&self, capability: Capability) -> bool {
        self.offers.capabilities().has(capability)
    }

    /// Returns all languages: those of the file in the file's order, then the others by name.
    pub fn all(&self) -> impl Iterator<Item = &RegisteredLanguage> {
        self.known.iter()
    }

    /// Finds a language by name or alias. Names take precedence over aliases, and aliases in the
    /// ledger over those in the file.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&RegisteredLanguage> {
        let called = |ledger: bool| {
            let mut known = self.known.iter().filter(move |known| {
                known.definition.is_some() == ledger && known.language.is_called(name)
            });
            known.next()
        };
        let named = |known: &&RegisteredLanguage| known.language.name.eq_ignore_ascii_case(name);
        let exact = self.known.iter().find(named);
        exact.or_else(|| called(true)).or_else(|| called(false))
    }

    /// Says how to get an extra language, if it is unknown because no node has its image.
    #[must_use]
    pub fn missing_image(&self, name: &str) -> Option<String> {
        if self.find(name).is_some() {
            return None;
        }
        let image = &crate::languages::find(&self.extra, name)?.image;
        if !self.has(Capability::Images) {
            return Some(format!(
                "its image, {image}, needs a node with --executor docker"
            ));
        }
        let remedy = own_images::remedy(image);
        Some(format!(
            "no node has its image, {image}, which `{remedy}` provides"
        ))
    }

    /// Returns the nodes that are not lost.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.offers.live().map(|(id, _)| id)
    }

    /// Returns the nodes that are not lost, and whose offer meets a condition.
    fn nodes_with(&self, condition: impl Fn(&NodeOffer) -> bool) -> impl Iterator<Item = NodeId> {
        let meeting = self
            .offers
            .live()
            .filter(move |(_, offer)| condition(offer));
        meeting.map(|(id, _)| id)
    }

    /// Returns the nodes that are not lost and meet a requirement.
    pub fn runners<'a>(&'a self, needs: &'a str) -> impl Iterator<Item = NodeId> + 'a {
        self.nodes_with(move |offer| offer.languages.contains(needs))
    }

    /// Returns the nodes to which the image of a requirement is on its way.
    pub(crate) fn awaiting(&self, needs: &str) -> impl Iterator<Item = NodeId> {
        self.nodes_with(move |offer| offer.coming.contains(needs))
    }

    /// Returns the nodes that meet a requirement without the base image.
    pub(crate) fn full_runners(&self, needs: &str) -> impl Iterator<Item = NodeId> {
        self.nodes_with(move |offer| {
            offer.languages.contains(needs) && !offer.in_base_image.contains(needs)
        })
    }

    /// Returns the nodes that meet a requirement, and have not withdrawn a feature of it.
    pub(crate) fn runners_with(
        &self,
        needs: &str,
        feature: Feature,
    ) -> impl Iterator<Item = NodeId> {
        self.nodes_with(move |offer| has_feature(offer, needs, feature))
    }

    /// Returns the nodes that have withdrawn a feature of a requirement.
    pub(crate) fn lacking(&self, needs: &str, feature: Feature) -> impl Iterator<Item = NodeId> {
        self.nodes_with(move |offer| offer.has_withdrawn(needs, feature.name()))
    }

    /// Returns whether all nodes with a language have withdrawn a feature of it.
    pub(crate) fn lack(&self, needs: &str, feature: Feature) -> bool {
        let may_return = self
            .offers
            .lost()
            .any(|offer| has_feature(offer, needs, feature));
        self.lacking(needs, feature).next().is_some()
            && self.runners_with(needs, feature).next().is_none()
            && self.awaiting(needs).next().is_none()
            && !may_return
    }

    /// Returns the image of a requirement if no node has it and it is on its way.
    pub fn awaited_image(&self, needs: &str) -> Option<Resource> {
        self.awaiting(needs).next()?;
        let known = self.known.iter().find(|known| known.needs() == needs)?;
        let is_awaited = self.full_runners(needs).next().is_none();
        is_awaited.then(|| Resource::Image(own_images::current(&known.image)))
    }

    /// Returns whether a lost node would meet a requirement if it came back.
    #[must_use]
    pub fn may_come_back(&self, needs: &str) -> bool {
        self.offers
            .lost()
            .any(|offer| offer.languages.contains(needs))
    }

    /// Returns whether jobs in the language would run, now or when its image has arrived. Until the
    /// first node has announced itself, languages of the file count as runnable.
    #[must_use]
    pub fn is_offered(&self, known: &RegisteredLanguage) -> bool {
        !known.disabled && self.can_run(&known.needs(), known.definition.is_none())
    }

    /// Returns the languages that are named to clients which cannot read their states. An image may
    /// still arrive, but a host's toolchain does not.
    pub fn advertised(&self) -> impl Iterator<Item = &RegisteredLanguage> {
        let has_images = self.has(Capability::Images);
        self.all()
            .filter(move |known| !known.disabled && (has_images || self.is_offered(known)))
    }

    fn can_run(&self, needs: &str, of_file: bool) -> bool {
        (self.nodes().next().is_none() && of_file)
            || self.runners(needs).next().is_some()
            || self.awaiting(needs).next().is_some()
    }

    /// Returns the reason why a job's language prevents its acceptance, if there is one.
    #[must_use]
    pub fn refuses(&self, spec: &JobSpec) -> Option<Refused> {
        let found = self
            .known
            .iter()
            .find(|k| k.language.name == spec.provider());
        if found.is_some_and(|known| known.disabled) {
            return Some(Refused::Disabled);
        }
        let version = spec
            .definition
            .as_ref()
            .map(|definition| definition.version);
        let needs = needed(spec.provider(), version);
        (!self.can_run(&needs, version.is_none())).then_some(Refused::NotReady)
    }
}

fn has_feature(offer: &NodeOffer, needs: &str, feature: Feature) -> bool {
    offer.languages.contains(needs) && !offer.has_withdrawn(needs, feature.name())
}

/// Reasons why jobs in a language are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// An admin has disabled the language.
    Disabled,
    /// No live node can run the language.
    NotReady,
}

/// Returns the definition that a job in this language carries. `None` for a language of the file.
#[must_use]
pub fn pinned(known: &RegisteredLanguage) -> Option<Box<Pinned>> {
    let definition = Definition {
        version: known.definition?,
        image: String::new(),
        language: known.language.clone(),
    };
    Some(Box::new(Pinned::new(&definition)))
}

/// Language registry of this node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LanguageRegistry {
    file: Arc<Vec<Language>>,
    extra: Arc<Vec<Language>>,
    /// Capabilities of this node.
    own: Option<Capabilities>,
    now: LedgerCache<Arc<Snapshot>>,
}

impl LanguageRegistry {
    /// Creates a registry with the languages of the file. The ledger has not been read yet.
    #[must_use]
    pub fn new(file: Vec<Language>) -> Self {
        let snapshot = Snapshot::new(&file, BTreeMap::new(), Offers::default());
        Self {
            file: Arc::new(file),
            extra: Arc::default(),
            own: None,
            now: LedgerCache::new(Arc::new(snapshot)),
        }
    }

    /// Adds the languages of the extra images. They are offered while a node has their image, and
    /// otherwise unknown.
    #[must_use]
    pub fn with_extra(mut self, extra: Vec<Language>) -> Self {
        self.extra = Arc::new(extra);
        self
    }

    /// Sets the capabilities of this node. It takes requests before the ledger has its offer.
    #[must_use]
    pub fn with_capabilities(mut self, own: Capabilities) -> Self {
        self.own = Some(own);
        let offers = Offers::new(Vec::new(), self.own);
        let snapshot = Snapshot::new(self.file.iter(), BTreeMap::new(), offers);
        self.now = LedgerCache::new(Arc::new(snapshot));
        self
    }

    /// Returns the current languages.
    #[must_use]
    pub fn current(&self) -> Arc<Snapshot> {
        self.now.current()
    }

    /// Returns a receiver for changes of the languages.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Arc<Snapshot>> {
        self.now.subscribe()
    }

    /// Returns the languages of this node's file, ignoring the ledger.
    #[must_use]
    pub fn file(&self) -> &[Language] {
        &self.file
    }

    /// Returns the languages of the extra images.
    #[must_use]
    pub fn extra(&self) -> &[Language] {
        &self.extra
    }

    /// Returns the language configuration with which a job is executed: the definition that the job
    /// carries, or the one of this node's file. The job's own commands replace those of the language.
    #[must_use]
    pub fn of_job(&self, spec: &JobSpec) -> Option<Language> {
        let defined = || {
            let mut all = [&self.file, &self.extra].into_iter();
            all.find_map(|languages| crate::languages::find(languages, spec.provider()))
        };
        let mut language = match &spec.definition {
            Some(pinned) => pinned.language.clone(),
            None => defined()?.clone(),
        };
        if let Some(commands) = &spec.commands {
            // A template serves the language's own commands, whatever program they name last.
            let runtime = |run: &[String]| run.split_last().map(|(_, runtime)| runtime.to_vec());
            if commands.compile != language.compile
                || runtime(&commands.run) != runtime(&language.run)
            {
                language.zygote.clear();
                language.preload.clear();
            }
            language.compile.clone_from(&commands.compile);
            language.run.clone_from(&commands.run);
        }
        Some(language)
    }

    /// Reads the ledger again.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn changed<'a>(
        &'a self,
        consensus: &'a Handle,
    ) -> BoxFuture<'a, Result<(), ledger::ReadFailed>> {
        Box::pin(self.now.refresh(async move {
            let read = ledger::read(consensus, |view| Ok((view.languages()?, view.nodes()?)));
            let (entries, nodes) = read.await?;
            let entries = entries.into_iter().collect();
            let offers = Offers::new(nodes, self.own);

            let is_offered = |language: &&Language| {
                let mut all = offers.live().map(|(_, offer)| offer).chain(offers.lost());
                all.any(|offer| offer.will_run(&language.name))
            };
            let extra: Vec<_> = self.extra.iter().filter(is_offered).collect();
            let file = self.file.iter().chain(extra);
            Ok(Arc::new(Snapshot {
                extra: Arc::clone(&self.extra),
                ..Snapshot::new(file, entries, offers)
            }))
        }))
    }
}

#[cfg(test)]
mod tests {
    use quorun_ledger::Node;
    use quorun_model::{Commands, Labels};

    use super::*;

    fn snapshot(
        file: &[Language],
        entries: BTreeMap<String, LanguageEntry>,
        nodes: Vec<Node>,
    ) -> Snapshot {
        Snapshot::new(file, entries, Offers::new(nodes, None))
    }

    fn language(name: &str, aliases: &[&str]) -> Language {
        let mut language = crate::languages::tests::plain(name);
        language.aliases = aliases.iter().map(|a| (*a).to_owned()).collect();
        language
    }

    fn entry(version: u64, disabled: bool, language: Option<Language>) -> LanguageEntry {
        LanguageEntry {
            version,
            changed_ms: 1,
            disabled,
            definition: language.map(|language| Definition {
                version,
                image: "named".to_owned(),
                language,
            }),
        }
    }

    fn node(id: NodeId, can: &[&str], lost: bool) -> Node {
        Node {
            id,
            incarnation: 1,
            http: String::new(),
            slots: 1,
            busy: 0,
            languages: can.iter().map(|name| (*name).to_owned()).collect(),
            version: String::new(),
            draining: false,
            lost,
            labels: Labels::new(),
            storing: [].into(),
            hosting: quorun_ledger::node::Hosting::default(),
        }
    }

    #[test]
    fn ledger_takes_precedence_over_file() {
        let file = [language("python", &["py"]), language("c", &[])];
        let mut own = language("python", &["snake"]);
        own.run = vec!["pypy".to_owned()];
        let entries = BTreeMap::from([
            ("python".to_owned(), entry(3, false, Some(own))),
            (
                "zig".to_owned(),
                entry(4, false, Some(language("zig", &["C"]))),
            ),
            ("c".to_owned(), entry(5, true, None)),
            ("elsewhere".to_owned(), entry(6, true, None)),
        ]);
        let now = snapshot(&file, entries, Vec::new());
        let names: Vec<_> = now.all().map(|known| known.needs()).collect();
        assert_eq!(names, ["python@3", "c", "zig@4"]);
        assert_eq!(now.find("python").unwrap().language.run, ["pypy"]);
        assert!(
            now.find("py").is_none(),
            "the file's aliases are hidden too"
        );
        assert_eq!(now.find("SNAKE").unwrap().version, 3);
        assert_eq!(now.find("c").unwrap().language.name, "c", "names first");
        assert!(now.find("c").unwrap().disabled);
        let back = snapshot(&file, BTreeMap::new(), Vec::new());
        assert_eq!(back.find("py").unwrap().needs(), "python");
    }

    #[test]
    fn extra_language_runs_without_being_in_the_file() {
        let registry = LanguageRegistry::new(vec![language("python", &[])])
            .with_extra(vec![language("lua", &["lua5"])]);
        assert_eq!(registry.file().len(), 1);
        let spec = |name: &str| JobSpec {
            language: name.to_owned(),
            ..JobSpec::default()
        };
        assert_eq!(registry.of_job(&spec("lua")).unwrap().name, "lua");
        assert!(registry.of_job(&spec("zig")).is_none());
    }

    #[test]
    fn accepts_jobs_that_a_live_node_can_run() {
        let file = [language("python", &[]), language("c", &[])];
        let entries = || {
            BTreeMap::from([
                (
                    "zig".to_owned(),
                    entry(4, false, Some(language("zig", &[]))),
                ),
                ("nim".to_owned(), entry(5, true, Some(language("nim", &[])))),
            ])
        };
        let spec = |now: &Snapshot, name: &str| {
            let known = now.find(name).unwrap();
            JobSpec {
                language: name.to_owned(),
                definition: pinned(known),
                ..JobSpec::default()
            }
        };
        let refused = |now: &Snapshot, name: &str| {
            let refused = now.refuses(&spec(now, name));
            assert_eq!(refused.is_none(), now.is_offered(now.find(name).unwrap()));
            refused
        };
        let nobody = snapshot(&file, entries(), Vec::new());
        assert_eq!(refused(&nobody, "python"), None, "nobody has said anything");
        assert_eq!(refused(&nobody, "zig"), Some(Refused::NotReady));
        let nodes = vec![
            node(1, &["python", "zig@3", "nim@5"], false),
            node(2, &["python", "c", "zig@4"], true),
        ];
        let now = snapshot(&file, entries(), nodes.clone());
        assert_eq!(refused(&now, "python"), None);
        assert_eq!(refused(&now, "c"), Some(Refused::NotReady), "only the lost");
        assert!(now.may_come_back("c") && !now.may_come_back("nim@5"));
        assert_eq!(refused(&now, "zig"), Some(Refused::NotReady), "another one");
        assert_eq!(refused(&now, "nim"), Some(Refused::Disabled));
        let mut nodes = nodes;
        nodes[1].lost = false;
        let now = snapshot(&file, entries(), nodes);
        assert_eq!(refused(&now, "zig"), None);
        assert_eq!(now.runners("python").collect::<Vec<_>>(), [1, 2]);
    }

    #[test]
    fn jobs_wait_for_an_image_that_is_on_its_way() {
        let file = ["python", "c", "go"].map(|name| language(name, &[]));
        let starting = node(
            1,
            &["python", "base:python", "coming:python", "coming:c"],
            false,
        );
        let now = snapshot(&file, BTreeMap::new(), vec![starting.clone()]);
        let offered = now.all().map(|known| now.is_offered(known));
        assert_eq!(offered.collect::<Vec<_>>(), [true, true, false]);
        assert!(now.awaited_image("python").is_some() && now.awaited_image("go").is_none());
        let nodes = vec![starting, node(2, &["python"], false)];
        let now = snapshot(&file, BTreeMap::new(), nodes);
        assert_eq!(now.full_runners("python").collect::<Vec<_>>(), [2]);
        assert!(now.awaited_image("python").is_none() && now.awaited_image("c").is_some());
    }

    #[test]
    fn job_runs_with_its_own_definition() {
        let registry = LanguageRegistry::new(vec![language("python", &["py"])]);
        let spec = |definition| JobSpec {
            language: "python".to_owned(),
            definition,
            ..JobSpec::default()
        };
        let mut own = language("python", &["snake"]);
        own.run = vec!["pypy".to_owned()];
        let carried = Pinned {
            version: 2,
            language: own,
        };
        let ran = registry.of_job(&spec(Some(Box::new(carried)))).unwrap();
        assert_eq!(ran.run, ["pypy"]);
        assert_eq!(registry.of_job(&spec(None)).unwrap().run, ["run"]);
        let own = JobSpec {
            commands: Some(Box::new(Commands {
                compile: None,
                run: vec!["make".to_owned()],
            })),
            ..spec(None)
        };
        assert_eq!(registry.of_job(&own).unwrap().run, ["make"]);
    }
}
