//! Names given and taken.

use super::holds::Holds;
use super::{ImageService, names};
use crate::EventType;
use crate::background::blocking;
use crate::error::{Error, Result};
use crate::model::ImageRemoval;
use isopod_base::Digest;
use isopod_images::{ContainerUse, Image, ImageError, Images, Removal, RemoveOptions};
use std::collections::BTreeMap;

impl ImageService {
    /// Gives an image another name.
    pub async fn tag_image(&self, name: &str, new_name: &str) -> Result<()> {
        let reference = names::parse(new_name)?;
        if reference.digest().is_some() {
            return Err(Error::invalid("refusing to create a tag with a digest reference"));
        }
        if reference.familiar_name() == "sha256" {
            return Err(Error::invalid(
                "refusing to create an ambiguous tag using digest algorithm as name",
            ));
        }

        let canonical = names::canonical(&reference);
        let store = Images::clone(self.store());
        let name = name.to_owned();
        let image = blocking(move || {
            let image = names::find(&store, &name, None)?;
            match store.tag(&image.target.digest.to_string(), &canonical) {
                // A push has just put another form of it in its place.
                Err(ImageError::NotFound { .. }) => store.tag(&image.id.to_string(), &canonical)?,
                tagged => tagged?,
            }
            Ok(image)
        })
        .await?;

        let shown = reference.with_default_tag().familiar();
        self.image_event("tag", &image.id.to_string(), &shown, &image);
        Ok(())
    }

    /// Removes a name, or an image with all its names when it is called by its id. With
    /// `prune_parents`, its layers and the untagged images that it was committed from go too.
    pub(crate) async fn remove_image(
        &self,
        name: &str,
        force: bool,
        prune_parents: bool,
    ) -> Result<Vec<ImageRemoval>> {
        let store = Images::clone(self.store());
        let name = name.to_owned();
        if name.trim().is_empty() {
            return Err(Error::invalid("image name cannot be blank"));
        }

        let uses = self.image_uses();
        let data_root = self.config.data_root.clone();
        let journal = std::sync::Arc::clone(&self.journal);
        let removed = blocking(move || {
            let image = names::find(&store, &name, None)?;
            let parents = if prune_parents { store.parents()? } else { BTreeMap::new() };
            let called = called_by(&image, &name);
            let options = RemoveOptions { force, keep_unreferenced: !prune_parents };
            let users = |id: &Digest| -> Vec<ContainerUse> {
                uses.get(&id.to_string()).cloned().unwrap_or_default()
            };
            let removals = store.remove(&called, options, &users).map_err(|error| match error {
                // The error has the name that the user gave, not the one that it stands for.
                ImageError::NameInUse { container, image, .. } => {
                    ImageError::NameInUse { name, container, image }
                }
                other => other,
            })?;

            let id = image.id.clone();
            let has_orphaned = parents.contains_key(&id) && is_deleted(&id, &removals);
            let mut removed = vec![(image, removals)];
            if has_orphaned {
                let holds = Holds::read(&data_root, &store, journal);
                removed.extend(remove_parents(&store, id, parents, &holds, &users));
            }
            Ok(removed)
        })
        .await?;

        let emitted = removed.into_iter().flat_map(|(image, it)| self.emit_removals(&image, it));
        Ok(emitted.collect())
    }

    /// Emits the events of a removal and puts it into docker's form.
    fn emit_removals(&self, image: &Image, removals: Vec<Removal>) -> Vec<ImageRemoval> {
        let id = image.id.to_string();
        for removal in &removals {
            match removal {
                Removal::Untagged(_) => self.image_event("untag", &id, &id, image),
                Removal::Deleted(digest) if *digest == image.id => {
                    self.image_event("delete", &id, &id, image);
                }
                Removal::Deleted(_) => {}
            }
        }
        removals.into_iter().map(docker_form).collect()
    }

    pub(super) fn image_event(&self, action: &str, actor: &str, name: &str, image: &Image) {
        let mut attributes: BTreeMap<String, String> = image.config.config.labels.clone();
        attributes.insert("name".to_owned(), name.to_owned());
        self.events.emit(EventType::Image, action, actor, attributes);
    }
}

fn is_deleted(id: &Digest, removals: &[Removal]) -> bool {
    removals.contains(&Removal::Deleted(id.clone()))
}

/// Removes the images from which a deleted one was committed, up to the first that has a name,
/// another child, a container or a hold. As in Docker, a parent that cannot go is no error.
fn remove_parents(
    store: &Images,
    mut child: Digest,
    mut parents: BTreeMap<Digest, Digest>,
    holds: &Holds,
    users: &dyn Fn(&Digest) -> Vec<ContainerUse>,
) -> Vec<(Image, Vec<Removal>)> {
    let remove = |id: &Digest| -> Result<_, ImageError> {
        let parent = store.resolve(&id.to_string(), None)?;
        let is_wanted = |form: &Image| !form.names.is_empty() || holds.contains(form);
        if !users(id).is_empty() || store.forms(&parent)?.iter().any(is_wanted) {
            return Ok(None);
        }
        let removals = store.remove(&id.to_string(), RemoveOptions::default(), users)?;
        Ok(Some((parent, removals)))
    };

    let mut removed = Vec::new();
    while let Some(id) = parents.remove(&child).filter(|id| !parents.values().any(|it| it == id)) {
        match remove(&id) {
            Ok(Some(parent)) => removed.push(parent),
            Ok(None) => break,
            Err(error) => {
                let error = isopod_base::chain(&error);
                tracing::warn!(image = %id, %error, "cannot remove an untagged parent");
                break;
            }
        }
        child = id;
    }
    removed
}

/// Short names and full digests.
pub(super) fn docker_form(removal: Removal) -> ImageRemoval {
    match removal {
        Removal::Untagged(name) => ImageRemoval::Untagged(names::familiar(&name)),
        Removal::Deleted(digest) => ImageRemoval::Deleted(digest.to_string()),
    }
}

/// The canonical name by which the user called the image, or its id.
fn called_by(image: &Image, text: &str) -> String {
    if let Ok(reference) = names::parse(text) {
        let canonical = names::canonical(&reference);
        if image.names.contains(&canonical) || reference.digest().is_some() {
            return canonical;
        }
    }
    image.id.to_string()
}
