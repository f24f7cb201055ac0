//! Saves the images, whose names a build or a pull may move at any moment.

use anyhow::Result;
use isopod_restic::{Content, Part, Writer};

use super::image_archive::sections;
use super::store::{Job, why_unreadable};
use crate::manifest::{Image, Manifest};
use crate::output::with_progress;

impl Job<'_> {
    pub(super) fn store_images(
        &self,
        writer: &mut Writer<'_>,
        manifest: &mut Manifest,
    ) -> Result<()> {
        if manifest.images.is_empty() {
            return Ok(());
        }

        let step = format!("Saving the images ({})", manifest.images.len());
        with_progress(self.repository, &step, || {
            for mut image in std::mem::take(&mut manifest.images) {
                let name = image.name();
                let Some(reason) = self.store_image(writer, &mut image)? else {
                    manifest.images.push(image);
                    continue;
                };

                // An image that nothing uses may have been deleted since the inventory.
                if manifest.uses_image(&image.id) || self.engine.find_image(&image.id)?.is_some() {
                    manifest.gaps.push(format!("{name}: {reason}"));
                }
            }
            Ok(())
        })
    }

    /// Adds an image under those of its names that it still has. Returns why it cannot be read.
    fn store_image(&self, writer: &mut Writer<'_>, image: &mut Image) -> Result<Option<String>> {
        let mut has_failed = false;
        loop {
            let engine = self.engine.clone();
            let wanted = image.clone();
            let content = Content::Immutable(Box::new(move || sections(&engine, &wanted)));
            let failure = why_unreadable(writer.add(vec![Part::new(image.saved_path(), content)]))?;

            // A push replaces an image's layers by compressed ones, perhaps just now.
            if failure.is_some() && !std::mem::replace(&mut has_failed, true) {
                continue;
            }

            // The engine writes the archive by the names, so it may hold another image.
            let mut names = Vec::new();
            for name in &image.names {
                if self.engine.find_image(name)?.as_ref() == Some(&image.id) {
                    names.push(name.clone());
                }
            }
            if names == image.names {
                return Ok(failure);
            }

            writer.remove(&image.saved_path());
            image.names = names;
        }
    }
}
