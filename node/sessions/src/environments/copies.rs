//! Files that a stage gets from the context, from another stage or image, or from a URL.

use quorun_model::action::{Action, Command, RunSpec};
use quorun_warden::protocol::build;
use quorun_warden::protocol::build::{Destination, INPUT, Mounted, Operation, Origin, Selection};

use super::builder::failed;
use super::runner::{CachedRun, Import};
use super::stages::Stages;
use super::starting_point::StartingPoint;
use crate::dockerfile::instructions::{Copying, Mount, Source};
use crate::error::Error;

/// Directory of a download, and the script that makes it. Its arguments are the URL, the name and the checksum.
const DOWNLOADS: &str = "/tmp/download";
const DOWNLOAD: &str = r#"mkdir "$0" && cd "$0" && curl -fsSLR --retry 2 -o "./$2" -- "$1" && chmod 600 "./$2" &&
    sum=$(sha256sum < "./$2") && { [ "${3:-sha256:${sum%% *}}" = "sha256:${sum%% *}" ] ||
    ! echo "the download has the checksum sha256:${sum%% *}" >&2; }"#;

impl Stages<'_> {
    pub(super) async fn copy(&mut self, copy: Copying) -> Result<(), Error> {
        let to = self.expand(&copy.to)?;
        let mut path = self.state.absolute(&to).display().to_string();
        if to.is_empty() || to == "." || to.ends_with('/') || to.ends_with("/.") {
            path.push('/');
        }
        let to = Destination {
            path,
            owner: self.expand_all(copy.owner)?.pop(),
            mode: self.expand_all(copy.mode)?.pop(),
        };

        let is_remote = |source: &String| source.contains("://") || source.starts_with("git@");
        let (urls, sources): (Vec<_>, _) = self
            .expand_all(copy.sources)?
            .into_iter()
            .partition(is_remote);
        let checksum = self.expand_all(copy.checksum)?.pop();
        if !urls.is_empty() && !copy.is_add || checksum.is_some() && urls.len() != 1 {
            return Err(failed(
                "only ADD takes URLs, and --checksum needs exactly one",
            ));
        }

        let mut cached_runs = Vec::new();
        if !sources.is_empty() {
            let selection = Selection {
                sources,
                excluded: self.expand_all(copy.excluded)?,
                keeps_parents: copy.keeps_parents,
            };
            cached_runs.push(
                self.copying(copy.from.as_ref(), selection, copy.is_add, to.clone())
                    .await?,
            );
        }
        for url in urls {
            cached_runs.push(self.download(url, checksum.clone(), to.clone()).await?);
        }
        for document in copy.documents {
            let text = if document.has_variables() {
                self.expand_document(&document.text())?
            } else {
                document.text()
            };
            let operation = Operation::Copy(Origin::Document(document.name, text), to.clone());
            cached_runs.push(self.tool(&operation).into());
        }

        for (number, mut cached_run) in cached_runs.into_iter().enumerate() {
            cached_run.is_logged = number == 0;
            self.builder
                .apply(&mut self.state.point, cached_run)
                .await?;
        }
        Ok(())
    }

    /// Prepares the target of a mount, and returns what undoes that.
    pub(super) async fn mount(
        &mut self,
        number: usize,
        mount: &Mount,
    ) -> Result<build::Mount, Error> {
        let mut field = |name: &str| {
            mount
                .fields
                .get(name)
                .map(|word| self.expand(word))
                .transpose()
        };
        let kind = field("type")?.unwrap_or_default();
        let id = field("id")?;
        let source = field("source")?.unwrap_or_else(|| ".".to_owned());
        let owner = format!(
            "{}:{}",
            field("uid")?.unwrap_or("0".into()),
            field("gid")?.unwrap_or("0".into())
        );
        let mode = field("mode")?.or_else(|| (kind == "tmpfs").then(|| "1777".to_owned()));
        let path = self
            .absolute(&mount.fields["target"])?
            .display()
            .to_string();

        let mounted = build::Mount {
            number,
            content: match kind.as_str() {
                "cache" => Mounted::Cache(id.unwrap_or_else(|| path.clone())),
                "tmpfs" => Mounted::Empty,
                _ => Mounted::Nothing,
            },
            target: Destination {
                path: path.clone(),
                owner: Some(owner),
                mode,
            },
        };
        self.operate(&Operation::Mount(mounted.clone())).await?;

        if kind == "bind" {
            let selection = Selection {
                sources: vec![source],
                ..Selection::default()
            };
            let to = Destination {
                path,
                ..Destination::default()
            };
            let mut cached_run = self
                .copying(mount.from.as_ref(), selection, false, to)
                .await?;
            cached_run.is_logged = false;
            self.builder
                .apply(&mut self.state.point, cached_run)
                .await?;
        }
        Ok(mounted)
    }

    fn expand_all(
        &mut self,
        words: impl IntoIterator<Item = String>,
    ) -> Result<Vec<String>, Error> {
        words.into_iter().map(|word| self.expand(&word)).collect()
    }

    async fn copying(
        &mut self,
        from: Option<&Source>,
        selection: Selection,
        unpacks: bool,
        to: Destination,
    ) -> Result<CachedRun, Error> {
        if let Some(source) = from {
            let point = self.state_of(source).await?.point;
            return Ok(self.importing(point, selection, to));
        }
        let mut sources = selection.sources.clone();
        sources.push(".dockerignore".to_owned());
        let calls = self.builder.recipe.context_calls(INPUT, None, &sources);
        let operation = Operation::Copy(Origin::Context { selection, unpacks }, to);
        Ok(CachedRun::from(RunSpec {
            calls,
            ..self.tool(&operation)
        }))
    }

    fn importing(&self, from: StartingPoint, selection: Selection, to: Destination) -> CachedRun {
        let export = self.tool(&Operation::Export(selection));
        CachedRun {
            import: Some(Import { from, export }),
            ..self.tool(&Operation::Copy(Origin::Exported, to)).into()
        }
    }

    /// Downloads a file in the standard image, because that of the stage may have no program for it.
    async fn download(
        &mut self,
        url: String,
        checksum: Option<String>,
        mut to: Destination,
    ) -> Result<CachedRun, Error> {
        let address = url::Url::parse(&url).ok();
        let address = address
            .filter(|it| ["http", "https"].contains(&it.scheme()) && !it.path().ends_with(".git"));
        let address = address.ok_or_else(|| {
            failed("ADD takes addresses with http or https, and no repositories; use RUN git clone")
        })?;
        let path = percent_encoding::percent_decode_str(address.path()).decode_utf8_lossy();
        let path = path.replace('\0', "");
        let name = path.rsplit('/').find(|name| !name.is_empty());
        let name = name.unwrap_or("__unnamed__");

        let checksum = checksum.unwrap_or_default();
        let words = [
            "/bin/sh",
            "-c",
            DOWNLOAD,
            DOWNLOADS,
            address.as_str(),
            name,
            &checksum,
        ];
        let mut run = RunSpec::from(Action::Command(Command::argv(&words.map(str::to_owned))));
        if checksum.is_empty() {
            // The file may have changed, so no earlier download is taken from the cache.
            run.env
                .insert("BUILD".to_owned(), self.builder.place.id.to_string());
        }

        let mut point = StartingPoint::default();
        self.builder.open(&mut point, Command::shell(":")).await?;
        self.builder
            .apply(&mut point, CachedRun::hidden(run))
            .await?;
        let selection = Selection {
            sources: vec![format!("{DOWNLOADS}/*")],
            ..Selection::default()
        };
        to.owner.get_or_insert_with(|| "0".to_owned());
        Ok(self.importing(point, selection, to))
    }
}
