//! Removing names and images, as docker does.

use std::collections::BTreeSet;

use isopod_base::Digest;
use isopod_journal::Batch;

use super::{Image, Images};
use crate::error::ImageError;
use crate::records;

/// Options for a removal.
#[derive(Debug, Clone, Copy, Default)]
pub struct RemoveOptions {
    /// Remove an image with several names by its id, or one that a stopped container uses.
    pub force: bool,
    /// Keep what nobody refers to any more, instead of freeing its space at once.
    pub keep_unreferenced: bool,
}

/// A container that was made of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerUse {
    /// The container's id.
    pub id: String,
    /// Whether it runs.
    pub running: bool,
}

/// One effect of a removal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removal {
    /// A name went.
    Untagged(String),
    /// An image, or a layer, went: an id, or a chain id.
    Deleted(Digest),
}

impl Images {
    /// Removes a name, or an image by its id. A repository with an image's digest means the names
    /// that the image has there. `used` tells which containers were made of the image of an id.
    pub fn remove(
        &self,
        name: &str,
        options: RemoveOptions,
        used: &dyn Fn(&Digest) -> Vec<ContainerUse>,
    ) -> Result<Vec<Removal>, ImageError> {
        let naming = self.naming_lock();
        let digest = name.split_once('@').map(|(_, digest)| digest);
        let image = match (self.resolve(name, None), digest) {
            (Err(ImageError::NotFound { .. }), Some(digest)) => self.resolve(digest, None)?,
            (found, _) => found?,
        };
        let siblings = self.forms(&image)?;
        let names: BTreeSet<String> =
            siblings.iter().flat_map(|image| image.names.iter().cloned()).collect();
        let containers = used(&image.id);
        let same = |known: &&String| repository(known) == repository(name);
        let meant: Vec<String> = if names.contains(name) {
            // A repository's last tag takes the names with a digest along.
            let is_other_tag = |known: &String| known != name && !known.contains('@');
            let is_last_tag = digest.is_none() && !names.iter().filter(same).any(is_other_tag);
            let digests = names.iter().filter(same).filter(|known| is_last_tag && *known != name);
            std::iter::once(name.to_owned()).chain(digests.cloned()).collect()
        } else if digest.is_some() {
            names.iter().filter(same).cloned().collect()
        } else {
            Vec::new()
        };
        let by_name = !meant.is_empty();
        if digest.is_some() && !by_name {
            return Err(ImageError::NotFound { name: name.to_owned() });
        }
        let untagged = if by_name { meant } else { names.iter().cloned().collect() };
        let last = untagged.len() == names.len();
        self.check_removal(name, &image, by_name, &untagged, last, options.force, &containers)?;
        // With force, the names go, but what a container stands on stays.
        let delete = last && containers.is_empty();
        let mut batch = Batch::new();
        let mut removed = Vec::new();
        for name in &untagged {
            batch = batch.delete(format!("{}{name}", records::NAME));
            removed.push(Removal::Untagged(name.clone()));
        }
        if delete {
            for image in &siblings {
                batch = batch.delete(format!("{}{}", records::IMAGE, image.target.digest));
            }
            removed.push(Removal::Deleted(image.id.clone()));
        }
        self.inner.journal.commit(batch)?;
        drop(naming);
        if delete && !options.keep_unreferenced {
            let collected = self.collect()?;
            let layers = collected.snapshots.iter().filter_map(|key| key.parse().ok());
            removed.extend(layers.map(Removal::Deleted));
        }
        Ok(removed)
    }

    /// Removes images without a name (or, with `all`, all) that no container was made of.
    pub fn prune(
        &self,
        all: bool,
        keep: &dyn Fn(&Image) -> bool,
        used: &dyn Fn(&Digest) -> Vec<ContainerUse>,
    ) -> Result<(Vec<Removal>, u64), ImageError> {
        let mut removed = Vec::new();
        let mut batch = Batch::new();
        let naming = self.naming_lock();
        let (pruned, kept): (Vec<Image>, Vec<Image>) =
            self.list()?.into_iter().partition(|image| {
                (all || image.names.is_empty()) && !keep(image) && used(&image.id).is_empty()
            });
        for image in pruned {
            for name in &image.names {
                batch = batch.delete(format!("{}{name}", records::NAME));
                removed.push(Removal::Untagged(name.clone()));
            }
            batch = batch.delete(format!("{}{}", records::IMAGE, image.target.digest));
            // An image is only gone with the last of its forms.
            if kept.iter().all(|form| form.id != image.id) {
                let deleted = Removal::Deleted(image.id);
                removed.retain(|earlier| *earlier != deleted);
                removed.push(deleted);
            }
        }
        self.inner.journal.commit(batch)?;
        drop(naming);
        let collected = self.collect()?;
        let layers = collected.snapshots.iter().filter_map(|key| key.parse().ok());
        removed.extend(layers.map(Removal::Deleted));
        Ok((removed, collected.bytes))
    }

    #[allow(
        clippy::too_many_arguments,
        reason = "one decision over all that is known of the image"
    )]
    fn check_removal(
        &self,
        name: &str,
        image: &Image,
        by_name: bool,
        untagged: &[String],
        last: bool,
        force: bool,
        containers: &[ContainerUse],
    ) -> Result<(), ImageError> {
        let short = image.id.short();
        let conflict = |reason: String| Err(ImageError::Conflict { reason });
        if !by_name {
            let repositories: BTreeSet<&str> =
                untagged.iter().map(|name| repository(name)).collect();
            if let Some(running) = containers.iter().find(|container| container.running) {
                return conflict(format!(
                    "unable to delete {short} (cannot be forced) - image is being used by running container {}",
                    short_id(&running.id)
                ));
            }
            let tags = untagged.iter().filter(|name| !name.contains('@')).count();
            if (repositories.len() > 1 || tags > 1) && !force {
                return conflict(format!(
                    "unable to delete {short} (must be forced) - image is referenced in multiple repositories"
                ));
            }
            if let Some(stopped) = containers.first()
                && !force
            {
                return conflict(format!(
                    "unable to delete {short} (must be forced) - image is being used by stopped container {}",
                    short_id(&stopped.id)
                ));
            }
            return Ok(());
        }
        if last
            && !force
            && let Some(container) = containers.first()
        {
            return Err(ImageError::NameInUse {
                name: name.to_owned(),
                container: short_id(&container.id).to_owned(),
                image: short.to_owned(),
            });
        }
        Ok(())
    }
}

/// A name without its tag or digest.
fn repository(name: &str) -> &str {
    let name = name.split_once('@').map_or(name, |(name, _)| name);
    match name.rfind(':') {
        Some(colon) if !name[colon..].contains('/') => &name[..colon],
        _ => name,
    }
}

fn short_id(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}
