//! Images that a node makes of another image and one more layer.
//!
//! The engine's `commit` would cut times to seconds and fill holes, so the node sends the layer itself. The
//! archive has an empty stand-in for each layer of the other image, because an engine does not read those
//! that it has.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::Ordering;

use bollard::models::ImageInspect;
use bollard::query_parameters::{
    ImportImageOptions, InspectImageOptions, ListImagesOptionsBuilder,
};
use bytes::Bytes;
use futures::{SinkExt as _, Stream, StreamExt as _, TryStreamExt as _};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{Docker, describe};
use crate::image_store::{END_OF_TAR, padding};
use crate::own_images::LAYERS;

fn header(name: &str, size: u64) -> io::Result<Vec<u8>> {
    let mut header = tar::Header::new_gnu();
    header.set_path(name)?;
    header.set_size(size);
    header.set_mode(0o644);
    header.set_cksum();
    Ok(header.as_bytes().to_vec())
}

/// Returns the part of an image's archive that follows its new layer.
fn description(
    base: ImageInspect,
    digest: &str,
    mut image: serde_json::Value,
    name: &str,
) -> io::Result<Vec<u8>> {
    let mut digests = base.root_fs.and_then(|all| all.layers).unwrap_or_default();
    let mut files = vec!["empty.tar"; digests.len()];
    digests.push(format!("sha256:{digest}"));
    files.push("layer.tar");
    image["architecture"] = json!(base.architecture);
    image["os"] = json!(base.os);
    image["config"]["Env"] = json!(base.config.and_then(|config| config.env));
    // The engine tells the size of a layer only if that has a step here.
    image["history"] = json!(vec![
        json!({ "created": "1970-01-01T00:00:00Z" });
        digests.len()
    ]);
    image["rootfs"] = json!({ "type": "layers", "diff_ids": digests });
    let manifest = json!([{ "Config": "image.json", "RepoTags": [name], "Layers": files }]);
    let mut bytes = Vec::new();
    for (name, content) in [
        ("empty.tar", END_OF_TAR.to_vec()),
        ("image.json", image.to_string().into_bytes()),
        ("manifest.json", manifest.to_string().into_bytes()),
    ] {
        let size = content.len() as u64;
        bytes.extend([&header(name, size)?, &content, padding(size)].concat());
    }
    bytes.extend(END_OF_TAR);
    Ok(bytes)
}

impl Docker {
    pub(super) async fn inspect_image(&self, name: &str) -> io::Result<ImageInspect> {
        let found = async {
            self.client()
                .await?
                .inspect_image(name, None::<InspectImageOptions>)
                .await
        };
        found
            .await
            .map_err(|error| io::Error::other(describe(&error)))
    }

    /// Makes an image of `base` and a tar archive of `size` bytes, and returns its name.
    pub(super) async fn add_layer(
        &self,
        base: &str,
        size: u64,
        layer: impl Stream<Item = io::Result<Vec<u8>>> + Send,
    ) -> io::Result<String> {
        let base = self.inspect_image(base).await?;
        let volumes = base.config.as_ref().and_then(|all| all.volumes.as_ref());
        if volumes.is_some_and(|volumes| !volumes.is_empty()) {
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "the image declares volumes",
            ));
        }
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let name = format!("{LAYERS}:{:x}-{number}", self.tag);
        let (mut sender, archive) = futures::channel::mpsc::channel::<Bytes>(4);
        let writing = async {
            let mut digest = Sha256::new();
            let mut layer = std::pin::pin!(layer);
            // If the engine stops reading, its answer says why.
            let _ = sender.send(header("layer.tar", size)?.into()).await;
            while let Some(piece) = layer.try_next().await? {
                digest.update(&piece);
                if sender.send(piece.into()).await.is_err() {
                    return Ok(());
                }
            }
            // With its name, no two images are the same, so each can be removed.
            let image = json!({ "comment": name, "config": { "Labels": self.container_labels() } });
            let rest = description(base, &hex::encode(digest.finalize()), image, &name)?;
            let _ = sender.send(rest.into()).await;
            sender.close_channel();
            io::Result::Ok(())
        };
        let loading = async {
            let client = self.client().await?;
            let options = ImportImageOptions {
                quiet: true,
                ..ImportImageOptions::default()
            };
            let answers = client.import_image_stream(options, archive.map(io::Result::Ok), None);
            answers.try_for_each(|_| async { Ok(()) }).await
        };
        let loading = async {
            loading
                .await
                .map_err(|error| io::Error::other(describe(&error)))
        };
        tokio::try_join!(writing, loading)?;
        Ok(name)
    }

    /// Removes the images with these labels whose incarnation is `wanted`, unless a container uses them.
    pub(super) async fn remove_layers(
        &self,
        labels: Vec<String>,
        wanted: impl Fn(Option<&HashMap<String, String>>) -> bool,
    ) {
        let filters = HashMap::from([("label", labels), ("reference", vec![LAYERS.to_owned()])]);
        let options = ListImagesOptionsBuilder::default().filters(&filters);
        let listed = self.list_images(Some(options.build()));
        for image in listed.await.unwrap_or_default() {
            if wanted(Some(&image.labels)) {
                self.remove_image(&image.id).await;
            }
        }
    }
}
