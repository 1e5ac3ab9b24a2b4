//! Layers on which jobs run in an environment.
//!
//! The root of a sandbox is read-only, so nothing can be restored there, and the layer has the whole
//! environment. To the rest of the executor it is one more image: warm sandboxes and compiled programs go
//! by it. Each owner has layers of its own.
//!
//! The variables of an environment go to the steps of a job. They are never part of the image, where
//! the engine and the warden would get them too.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use quorun_model::checkpoint::Checkpoint;
use quorun_model::{FileHash, Language, Notice};
use quorun_warden::protocol::container::HOME;
use serde_json::Value;
use tokio::task::spawn_blocking;

use super::archive::{self, Chunks};
use super::tree::Tree;
use super::{Costs, Layer, Layers};
use crate::attempt::files::JobFiles;
use crate::containers::handle::{DISK_TIMEOUT, Listing, within};
use crate::image_store::{Build, ImageStore, NotShown};

/// Variables that describe the user of a build, which jobs do not have.
const USER_VARIABLES: [&str; 4] = ["HOME", "LOGNAME", "TMPDIR", "USER"];
/// Maximum size of a `package.json` that is read, in bytes.
const MAX_PACKAGE_FILE: u64 = 1 << 20;
/// Room for the headers of an archive, in bytes.
const HEADER_BYTES: u64 = 512 << 20;

/// Description of the layer that a job needs.
#[derive(Debug)]
pub struct JobLayerSpec {
    /// Owner of the job, or of its shared problem.
    pub owner: String,
    /// Hash of the result of the environment's build, which determines all that follows.
    pub build: FileHash,
    /// Name of the environment's image.
    pub image: String,
    /// True if the node may pull that image.
    pub may_pull: bool,
    /// The environment's changes to it.
    pub checkpoint: Checkpoint,
    /// The environment's variables.
    pub variables: BTreeMap<String, String>,
    /// The environment's working directory.
    pub directory: Option<String>,
    /// Maximum size of its files with their holes, in bytes.
    pub max_bytes: u64,
    /// Source of the checkpoint's segments.
    pub files: JobFiles,
}

/// What the jobs on a layer need beside its files.
#[derive(Debug)]
pub(super) struct Surroundings {
    build: FileHash,
    variables: BTreeMap<String, String>,
    /// Programs that the environment has added or replaced, [without versions](without_version).
    programs: BTreeSet<String>,
    notice: Option<Notice>,
}

/// A layer for jobs. It stays on the engine while this value exists.
#[derive(Debug)]
pub struct JobLayer {
    layer: Arc<Layer>,
    surroundings: Arc<Surroundings>,
}

impl JobLayer {
    /// Returns what the results of its jobs must mention.
    #[must_use]
    pub fn notice(&self) -> Option<&Notice> {
        self.surroundings.notice.as_ref()
    }

    /// Moves a language from the environment's image to this layer.
    pub fn adapt(&self, language: &mut Language) {
        let Surroundings {
            variables,
            programs,
            ..
        } = &*self.surroundings;
        language.image.clone_from(&self.layer.name);
        language.env.extend(variables.clone());

        // A hook is compiled for the image's interpreter, and needs its variables for itself.
        let interpreter = language
            .run
            .first()
            .and_then(|path| path.rsplit('/').next());
        if interpreter.is_some_and(|name| programs.contains(without_version(name)))
            || language
                .zygote
                .keys()
                .any(|name| variables.contains_key(name))
        {
            language.zygote.clear();
            language.preload.clear();
        }
    }
}

/// Returns an error that a further attempt would meet again.
pub(in crate::containers) fn unusable(
    reason: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, reason)
}

impl Layers {
    pub(in crate::containers) fn known_for_jobs(
        &self,
        owner: &str,
        build: FileHash,
    ) -> Option<JobLayer> {
        self.all().iter().find_map(|layer| {
            let surroundings = layer.for_jobs.as_ref()?;
            if surroundings.build != build || layer.owner.as_deref() != Some(owner) {
                return None;
            }
            *layer.used() = Instant::now();
            Some(JobLayer {
                layer: Arc::clone(layer),
                surroundings: Arc::clone(surroundings),
            })
        })
    }

    /// Makes a layer, unless another job has done so meanwhile.
    pub(in crate::containers) async fn provide_for_jobs(
        &self,
        store: &dyn ImageStore,
        spec: &JobLayerSpec,
        image: &Build,
        listing: impl Future<Output = io::Result<Arc<Listing>>>,
    ) -> io::Result<JobLayer> {
        let turn = &self.turns[usize::from(spec.build.as_bytes()[0]) % self.turns.len()];
        let _turn = within(DISK_TIMEOUT, async { Ok(turn.lock().await) }).await?;
        if let Some(known) = self.known_for_jobs(&spec.owner, spec.build) {
            return Ok(known);
        }

        let making = async { make(store, spec, image, listing.await?).await };
        let made = within(DISK_TIMEOUT, Box::pin(making)).await?;
        self.all().push(Arc::clone(&made.layer));
        Ok(made)
    }

    pub(in crate::containers) async fn forget_if_removed(
        &self,
        store: &dyn ImageStore,
        used: &JobLayer,
    ) {
        if let Err(NotShown::Missing(_)) = store.look_up(&used.layer.name).await {
            self.all().retain(|layer| !Arc::ptr_eq(layer, &used.layer));
        }
    }
}

async fn make(
    store: &dyn ImageStore,
    spec: &JobLayerSpec,
    image: &Build,
    listing: Arc<Listing>,
) -> io::Result<JobLayer> {
    let segments = &spec.checkpoint.segments;
    let records = archive::records(&spec.files, segments).await?;
    let listed = Arc::clone(&listing);
    let mut tree = spawn_blocking(move || Tree::new(&records, listed))
        .await?
        .map_err(unusable)?;

    let directory = Path::new(HOME).join(spec.directory.as_deref().unwrap_or_default());
    for project in directory
        .ancestors()
        .chain([Path::new(HOME)])
        .filter_map(Path::to_str)
        .collect::<Vec<_>>()
    {
        let project = project.trim_end_matches('/');
        if tree.get(&format!("{project}/node_modules")).is_some() {
            let direct = direct_dependencies(spec, &tree, project).await?;
            tree.link_packages(project, &direct);
        }
    }

    let image_variables = store.variables(&image.id).await?;
    let mut notice = None;
    if !spec.checkpoint.image.is_empty() && !image.is(&spec.checkpoint.image) {
        notice = Some(Notice::EnvironmentOutdated {
            image: spec.image.clone(),
        });
    }
    let surroundings = Arc::new(Surroundings {
        build: spec.build,
        variables: variables(spec, &tree, &image_variables),
        programs: tree
            .programs()
            .map(|name| without_version(name).to_owned())
            .collect(),
        notice,
    });

    let plan = spawn_blocking(move || tree.into_plan()).await??;
    if plan.size > spec.max_bytes.saturating_add(HEADER_BYTES) {
        let limit_mb = spec.max_bytes >> 20;
        return Err(unusable(format!(
            "its files exceed its disk_mb of {limit_mb}, because sparse files count in full"
        )));
    }
    let name = store
        .add_layer(
            &image.id,
            plan.size,
            Box::pin(plan.pieces(&spec.files, segments)),
        )
        .await?;
    let bytes = plan.size.max(store.layer_size(&name).await.unwrap_or(0));
    let layer = Arc::new(Layer {
        name,
        base: image.id.clone(),
        listing,
        owner: Some(spec.owner.clone()),
        costs: Costs::new(),
        directories: None,
        bytes,
        used: Instant::now().into(),
        has_failed: false.into(),
        for_jobs: Some(Arc::clone(&surroundings)),
    });
    Ok(JobLayer {
        layer,
        surroundings,
    })
}

/// Returns the packages that the `package.json` of a project names, if it has a valid one.
async fn direct_dependencies(
    spec: &JobLayerSpec,
    tree: &Tree,
    project: &str,
) -> io::Result<BTreeSet<String>> {
    let mut text = Vec::new();
    if let Some(file) = tree.get(&format!("{project}/package.json"))
        && file.size <= MAX_PACKAGE_FILE
    {
        let mut chunks = Chunks::new(&spec.files, &spec.checkpoint.segments);
        for extent in &file.extents {
            text.extend_from_slice(chunks.read(extent.place).await?);
        }
    }
    let package: Value = serde_json::from_slice(&text).unwrap_or_default();
    let lists = ["dependencies", "devDependencies"].map(|list| package[list].as_object());
    Ok(lists
        .into_iter()
        .flatten()
        .flat_map(|list| list.keys().cloned())
        .collect())
}

/// Returns the variables of jobs. These have another home and working directory than the build, and
/// still find what it has installed for its user.
fn variables(spec: &JobLayerSpec, tree: &Tree, of_image: &[String]) -> BTreeMap<String, String> {
    let mut variables = spec.variables.clone();
    variables.retain(|name, _| !USER_VARIABLES.contains(&name.as_str()));

    let local = format!("{HOME}/.local");
    if tree.get(&format!("{local}/bin")).is_some()
        && let Some(path) = of_image.iter().find_map(|pair| pair.strip_prefix("PATH="))
    {
        variables
            .entry("PATH".to_owned())
            .or_insert_with(|| format!("{path}:{local}/bin"));
    }
    if tree.get(&format!("{local}/lib")).is_some() {
        variables
            .entry("PYTHONUSERBASE".to_owned())
            .or_insert(local);
    }
    // Java would not find the job's own classes.
    if let Some(classpath) = variables.get_mut("CLASSPATH")
        && !classpath.split(':').any(|entry| entry == ".")
    {
        classpath.insert_str(0, ".:");
    }
    variables
}

/// Returns `python` for `python3.12`.
fn without_version(program: &str) -> &str {
    program.trim_end_matches(|sign: char| sign.is_ascii_digit() || sign == '.')
}
