//! Space that images take on the engine's disk.

use std::collections::HashMap;

use bollard::models::{ImageHistoryResponseItem as Step, ImageInspect};
use bollard::query_parameters::ListImagesOptionsBuilder;

use super::Docker;
use super::images::{familiar, repository};
use crate::image_store::Parts;

impl Docker {
    /// Returns the space that an image takes with all its layers, in bytes.
    async fn image_size(&self, name: &str, image: &ImageInspect) -> Option<u64> {
        // In the containerd store, only the list counts the unpacked layers beside the packed ones.
        let filters = HashMap::from([("reference", vec![familiar(repository(name))])]);
        let options = ListImagesOptionsBuilder::default().filters(&filters);
        let listed = self.list_images(Some(options.build())).await;
        let mut listed = listed.into_iter().flatten();
        let entry = listed.find(|entry| Some(&entry.id) == image.id.as_ref());
        image
            .size
            .max(entry.map(|entry| entry.size))
            .map(i64::unsigned_abs)
    }

    /// Returns the steps that have made an image, newest first, each with its unpacked size.
    async fn history(&self, name: &str) -> Option<Vec<Step>> {
        self.client().await.ok()?.image_history(name).await.ok()
    }

    /// Returns the bytes that an image of [`add_layer`](Self::add_layer) takes beyond its base.
    pub(super) async fn layer_size(&self, name: &str) -> Option<u64> {
        let image = self.inspect_image(name).await.ok()?;
        let history = self.history(name).await?;
        // The base's own size would include its packed layers, which this image does not have.
        let base = history
            .get(1..)?
            .iter()
            .map(|step| step.size.unsigned_abs())
            .sum();
        Some(self.image_size(name, &image).await?.saturating_sub(base))
    }

    /// Returns the parts of an image, if the engine shows it.
    pub(super) async fn image_parts(&self, name: &str) -> Option<Parts> {
        let image = self.inspect_image(name).await.ok()?;
        let bytes = self.image_size(name, &image).await?;
        let history = self.history(name).await.unwrap_or_default();
        Some(divide(bytes, &image.root_fs?.layers?, &history))
    }
}

/// Divides an image's bytes among its layers, in proportion to their unpacked sizes. The engine does not
/// tell the packed ones.
fn divide(bytes: u64, layers: &[String], history: &[Step]) -> Parts {
    let steps = Vec::from_iter(history.iter().rev().filter(|step| step.size > 0));
    if history.len() < layers.len() || !(1..=layers.len()).contains(&steps.len()) {
        return Parts::from([(blake3::hash(layers.concat().as_bytes()), bytes)]);
    }

    let size_of = |step: &Step| u128::from(step.size.unsigned_abs());
    let unpacked: u128 = steps.iter().copied().map(size_of).sum();
    let mut chain = blake3::Hasher::new();
    let mut parts = Parts::new();
    for (step, layer) in steps.into_iter().zip(layers) {
        // A layer is shared only together with all below it. After one of size 0, `layer` lags behind
        // `step`, so the key has the step's description too.
        let link = format!(
            "{layer} {} {} {}\n",
            step.size, step.created, step.created_by
        );
        let share = u128::from(bytes) * size_of(step) / unpacked;
        parts.insert(chain.update(link.as_bytes()).finalize(), share as u64);
    }
    parts
}
