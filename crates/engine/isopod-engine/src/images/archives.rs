//! Archives: load, save, import. The store's side blocks, so bytes cross by bounded channels.

use super::progress::{self, Counter, Reporter};
use super::pull::parse_platform;
use super::{ImageService, names};
use crate::background::blocking;
use crate::byte_stream::{StreamReader, written_by};
use crate::error::{Error, Result};
use crate::model::{ByteStream, ImportImage, Progress, ProgressStream};
use isopod_base::lock;
use isopod_images::{Image, Images, ImportOptions, LoadOptions, Progress as Step, SaveItem};
use isopod_oci::image::Platform;
use isopod_registry::Reference;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

impl ImageService {
    /// Loads the images of an archive. A broken archive leaves nothing behind. Of a multi-platform
    /// image, only `platform` is unpacked. `is_limited` marks a client on a limited socket.
    pub async fn load_images(
        self: &Arc<Self>,
        archive: ByteStream,
        platform: Option<String>,
        is_limited: bool,
    ) -> Result<ProgressStream> {
        let platform = parse_platform(platform.as_deref())?;

        let (operation, stream) = progress::channel();
        let service = Arc::clone(self);
        let report = operation.reporter();
        operation.run(tracing::info_span!("load"), "load the archive", async move {
            let store = Images::clone(service.store());
            let progress_of_layers = report.clone();
            let journal = Arc::clone(&service.journal);
            let (loaded, previous_ids) = blocking(move || {
                let previous_ids = std::sync::Mutex::new(BTreeMap::new());
                let mut input = StreamReader::new(archive);
                let canonical = |text: &str| {
                    let name = names::canonical_text(text)?;
                    if is_limited {
                        super::limited::limit(&journal, &store, &name)
                            .map_err(|error| error.full_message())?;
                    }
                    // A limited socket's client learns nothing of other images.
                    if !is_limited && let Ok(previous) = store.resolve(&name, None) {
                        lock(&previous_ids).entry(name.clone()).or_insert(previous.id);
                    }
                    Ok(name)
                };
                let options = LoadOptions { canonical: &canonical, platform: platform.as_ref() };
                let progress_of_layers =
                    std::sync::Mutex::new(LayerProgress::new(progress_of_layers));
                let report_step = |step: Step<'_>| {
                    lock(&progress_of_layers).report_step(&step);
                };
                let loaded = store.load(&mut input, &options, &report_step)?;
                let previous_ids = std::mem::take(&mut *lock(&previous_ids));
                Ok((loaded, previous_ids))
            })
            .await?;

            service.settings.request_budget_check();
            for isopod_images::Loaded { image, names } in loaded {
                let id = image.id.to_string();
                service.image_event("load", &id, &id, &image);
                if names.is_empty() {
                    say(&report, format!("Loaded image ID: {id}\n")).await;
                }
                for name in names {
                    if !is_limited {
                        service.trust_image_name(&name, &id).await?;
                    }

                    let familiar = names::familiar(&name);
                    if let Some(old) = previous_ids.get(&name).filter(|old| **old != image.id) {
                        let line = format!(
                            "The image {familiar} already exists, renaming the old one with ID {old} to empty string\n"
                        );
                        say(&report, line).await;
                    }
                    say(&report, format!("Loaded image: {familiar}\n")).await;
                }
            }
            Ok(())
        });
        Ok(stream)
    }

    /// Writes images into one archive, with the names by which they were asked for. The files of
    /// each image's `omitted_layers` lowest layers are left out.
    pub async fn save_images(
        self: &Arc<Self>,
        wanted: Vec<String>,
        platform: Option<String>,
        omitted_layers: usize,
    ) -> Result<ByteStream> {
        let platform = parse_platform(platform.as_deref())?;
        let store = Images::clone(self.store());
        let items = blocking(move || {
            let mut items: Vec<SaveItem> = Vec::new();
            for text in &wanted {
                for (image, names) in named(&store, text, platform.as_ref())? {
                    let names = names.into_iter().map(|name| (name.to_string(), name.familiar()));
                    match items.iter_mut().find(|item| item.image.target == image.target) {
                        Some(item) => item.names.extend(names),
                        None => items.push(SaveItem { image, names: names.collect() }),
                    }
                }
            }
            for item in &mut items {
                item.names.sort();
                item.names.dedup();
            }
            Ok(items)
        })
        .await?;

        for item in &items {
            let id = item.image.id.to_string();
            self.image_event("save", &id, &id, &item.image);
        }
        let store = Images::clone(self.store());
        Ok(written_by(move |out| {
            let saved = store.save(&items, omitted_layers, out);
            saved.map_err(|error| io::Error::other(isopod_base::chain(&error).to_string()))
        }))
    }

    /// Creates a single-layer image from the archive of a root file system.
    pub async fn import_image(
        self: &Arc<Self>,
        request: ImportImage,
        archive: ByteStream,
    ) -> Result<ProgressStream> {
        let name = match request.reference.as_str() {
            "" => None,
            text => {
                let reference = names::parse(text)?;
                if reference.digest().is_some() {
                    return Err(Error::invalid("cannot import digest reference"));
                }
                Some(names::canonical(&reference))
            }
        };
        let platform = parse_platform(request.platform.as_deref())?;
        if let Some(other) = platform.as_ref().filter(|platform| platform.os != "linux") {
            return Err(Error::invalid(format_args!(
                "cannot import an image for {}: the operating system is not supported",
                other.os
            )));
        }

        let (operation, stream) = progress::channel();
        let service = Arc::clone(self);
        let report = operation.reporter();
        operation.run(tracing::info_span!("import"), "import the archive", async move {
            let store = Images::clone(service.store());
            let options = ImportOptions {
                changes: request.changes,
                // As Docker has it, for an archive that comes with the request.
                message: if request.message.is_empty() {
                    "Imported from -".into()
                } else {
                    request.message
                },
                platform,
                name,
            };
            // Nothing is reported on the way: clients take the first message for the image's id.
            let image = blocking(move || {
                Ok(store.import(&mut StreamReader::new(archive), &options, &|_| {})?)
            })
            .await?;
            let id = image.id.to_string();
            service.image_event("import", &id, &id, &image);
            service.settings.request_budget_check();
            report.line(id).await;
            Ok(())
        });
        Ok(stream)
    }
}

/// The images that one argument of `save` means, with the names to write: a tag, all tags of a
/// repository, or an id without a name.
fn named(
    store: &isopod_images::Images,
    text: &str,
    platform: Option<&Platform>,
) -> Result<Vec<(Image, Vec<Reference>)>> {
    let bare = Reference::parse(text).ok().filter(|r| r.tag().is_none() && r.digest().is_none());
    if let Some(repository) = bare {
        let mut found = Vec::new();
        for image in store.list()? {
            let own = image.names.iter().filter_map(|name| Reference::parse(name).ok());
            let names: Vec<Reference> = own
                .filter(|name| name.repository() == repository && name.tag().is_some())
                .collect();
            // By a name of this repository: others of the image may go at any time.
            if let Some(name) = names.first() {
                found.push((store.resolve(&names::canonical(name), platform)?, names));
            }
        }
        if !found.is_empty() {
            return Ok(found);
        }
    }
    let image = names::find(store, text, platform)?;
    let name = Reference::parse(text).ok().filter(|reference| {
        reference.tag().is_some() && image.names.contains(&names::canonical(reference))
    });
    Ok(vec![(image, name.into_iter().collect())])
}

/// Passes on what the store says of one layer after the other.
struct LayerProgress {
    report: Reporter,
    current: Option<(String, Counter)>,
}

impl LayerProgress {
    fn new(report: Reporter) -> Self {
        Self { report, current: None }
    }

    fn report_step(&mut self, step: &Step<'_>) {
        let Step::Layer { name, current, total } = step else { return };
        if self.current.as_ref().is_none_or(|(known, _)| known != name) {
            let digits = name.trim_start_matches("blobs/sha256/").trim_start_matches("sha256:");
            let id: String = digits.chars().take(12).collect();
            self.current =
                Some(((*name).to_owned(), self.report.counter(&id, "Loading layer", *total)));
        }
        if let Some((_, counter)) = &mut self.current {
            counter.at(*current);
        }
    }
}

async fn say(report: &Reporter, line: String) {
    report.send(Progress { stream: Some(line), ..Progress::default() }).await;
}
