//! Removal of what nobody uses.

use super::holds::Holds;
use super::list::Filter;
use super::remove::docker_form;
use super::{ImageService, names};
use crate::background::blocking;
use crate::error::Result;
use crate::model::{Filters, ImagesPruned, MountKind};
use isopod_base::Digest;
use isopod_images::{ContainerUse, Image, Images, Removal, RemoveOptions};
use std::collections::BTreeSet;

impl ImageService {
    /// Removes images without a name, or with `dangling=false` all that no container was made
    /// of, and frees what they held. The only copy of an image that a cluster needs stays.
    pub(crate) async fn prune_images(&self, filters: &Filters) -> Result<ImagesPruned> {
        let mut filter = Filter::default();
        for (key, values) in filters {
            for value in values {
                filter.common(key, value)?;
            }
        }

        let only_dangling = filter.dangling().unwrap_or(true);
        let uses = self.image_uses();
        let names_in_use = self.image_names_in_use();
        let store = Images::clone(self.store());
        let data_root = self.config.data_root.clone();
        let journal = std::sync::Arc::clone(&self.journal);
        let (before, removals, reclaimed_bytes) = blocking(move || {
            let users = |id: &Digest| -> Vec<ContainerUse> {
                uses.get(&id.to_string()).cloned().unwrap_or_default()
            };
            let before = store.list()?;
            let holds = Holds::read(&data_root, &store, journal);
            let keep = |image: &Image| !filter.accepts(image) || holds.contains(image);
            let (mut removals, bytes) = store.prune(!only_dangling, &keep, &users)?;
            if !only_dangling {
                for image in store.list()?.iter().filter(|image| !keep(image)) {
                    removals.extend(remove_unused_tags(&store, image, &names_in_use, &users)?);
                }
            }
            Ok((before, removals, bytes))
        })
        .await?;

        for removal in &removals {
            if let Removal::Deleted(digest) = removal
                && let Some(image) = before.iter().find(|image| image.id == *digest)
            {
                let id = digest.to_string();
                self.image_event("delete", &id, &id, image);
            }
        }
        let removed = removals.into_iter().map(docker_form).collect();
        Ok(ImagesPruned { removed, reclaimed_bytes })
    }

    /// Returns the canonical names by which containers were given their images.
    fn image_names_in_use(&self) -> BTreeSet<String> {
        let mut given = Vec::new();
        for container in self.containers.all() {
            let record = container.record();
            let mounted = record.mounts.into_iter().filter(|mount| mount.kind == MountKind::Image);
            given.extend(mounted.map(|mount| mount.source));
            given.push(record.config.image);
        }
        given.iter().flat_map(|name| names::canonical_text(name)).collect()
    }
}

/// Removes the tags of an image in use that no container names. As in Docker, an image that is used
/// only by its ID keeps the last of its tags in the alphabet.
fn remove_unused_tags(
    store: &Images,
    image: &Image,
    names_in_use: &BTreeSet<String>,
    users: &dyn Fn(&Digest) -> Vec<ContainerUse>,
) -> Result<Vec<Removal>> {
    let tags = image.names.iter().filter(|name| !name.contains('@'));
    let mut unused: BTreeSet<&String> = tags.filter(|tag| !names_in_use.contains(*tag)).collect();
    // Removing a repository's last tag would remove its names with a digest too.
    let has_digest = image.names.iter().any(|name| name.contains('@'));
    if has_digest || users(&image.id).is_empty() {
        return Ok(Vec::new());
    }
    if unused.len() == image.names.len() {
        unused.pop_last();
    }

    let mut removals = Vec::new();
    for tag in unused {
        removals.extend(store.remove(tag, RemoveOptions::default(), users)?);
    }
    Ok(removals)
}
