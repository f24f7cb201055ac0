//! `--cache-to` and `--cache-from` for registries and for directories of the client.
//!
//! An exported cache is an image whose configuration lists isopod's steps. BuildKit finds no cache
//! of its own in it, so the two builders can share a location without misreading each other.

use super::exporters::{Outputs, invalid};
use super::layouts::{Temporaries, send_blobs};
use super::outputs::no_session;
use super::push::credentials;
use super::report::Report;
use super::solve::{Response, Solve};
use isopod_build::{CacheExport, OptionError, boolean_option};
use isopod_buildkit::Session;
use isopod_buildkit::proto::control::CacheEntry;
use std::sync::Arc;
use tonic::Status;

/// A place that the cache is exported to.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CacheTarget {
    place: Place,
    has_all_stages: bool,
    /// Whether a failure to export is only a warning.
    ignores_errors: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Place {
    /// An image name.
    Registry(String),
    /// A path on the client's machine.
    Directory(String),
}

impl Outputs {
    /// Adds the request's cache exports.
    pub(super) fn add_caches(&mut self, exports: &[CacheEntry]) -> Result<(), Status> {
        for export in exports {
            let required = |key: &str| {
                let missing = || format!("the {} cache export needs {key}=", export.kind);
                let value = export.attributes.get(key).filter(|value| !value.is_empty());
                value.cloned().ok_or_else(|| Status::invalid_argument(missing()))
            };
            match export.kind.as_str() {
                "registry" => self.add_cache(export, Place::Registry(required("ref")?))?,
                "local" => self.add_cache(export, Place::Directory(required("dest")?))?,
                "inline" => {
                    self.has_inline_cache = true;
                    if export.attributes.get("mode").is_some_and(|mode| mode != "min") {
                        self.warnings.push("an inline cache always has mode=min".to_owned());
                    }
                    for key in export.attributes.keys().filter(|key| *key != "mode") {
                        self.warnings
                            .push(format!("the option {key} of an inline cache has no effect"));
                    }
                }
                // buildx itself skips these two for a builder that lacks them.
                kind @ ("gha" | "s3") => self.warnings.push(format!(
                    "the cache is not exported: type={kind} is not supported; use registry or local"
                )),
                kind => {
                    return Err(Status::unimplemented(format!(
                        "cache export type {kind:?} is not supported: expected inline, registry or local"
                    )));
                }
            }
        }
        Ok(())
    }

    fn add_cache(&mut self, export: &CacheEntry, place: Place) -> Result<(), Status> {
        let mut target = CacheTarget { place, has_all_stages: false, ignores_errors: false };
        for (key, value) in &export.attributes {
            let switch = || boolean_option(key, value).map_err(invalid);
            match (key.as_str(), value.as_str()) {
                ("mode", "min" | "max") => target.has_all_stages = value == "max",
                ("mode", _) => return Err(invalid(OptionError::new(key, value, "min or max"))),
                ("ignore-error", _) => target.ignores_errors = switch()?,
                // The place, what the client does itself, and the format that a cache has anyway.
                ("ref" | "dest" | "tag" | "reset", _) | ("compression", "gzip") => {}
                ("image-manifest" | "oci-mediatypes", _) if switch()? => {}
                _ => {
                    self.warnings.push(format!("the option {key} of a cache export has no effect"))
                }
            }
        }

        // The client writes the one descriptor of the response into all of its directories.
        let is_directory = |it: &CacheTarget| matches!(it.place, Place::Directory(_));
        let differs =
            |it: &CacheTarget| is_directory(it) && it.has_all_stages != target.has_all_stages;
        if is_directory(&target) && self.caches.iter().any(differs) {
            return Err(Status::invalid_argument(
                "all local cache exports must have the same mode",
            ));
        }
        self.caches.push(target);
        Ok(())
    }

    /// Names an image for each cache that is to be exported.
    pub(super) fn cache_images(&self, temporaries: &mut Temporaries) -> Vec<CacheExport> {
        let image = |target: &CacheTarget| CacheExport {
            name: temporaries.add(),
            has_all_stages: target.has_all_stages,
        };
        self.caches.iter().map(image).collect()
    }
}

impl Solve<'_> {
    /// Exports the images of [`Outputs::cache_images`].
    pub(super) async fn export_caches(
        &self,
        targets: &[CacheTarget],
        images: &[CacheExport],
        session: Option<&Session>,
        response: &mut Response,
    ) -> Result<(), Status> {
        let report = Report(self.build);
        for (target, image) in targets.iter().zip(images) {
            let (Place::Registry(place) | Place::Directory(place)) = &target.place;
            let step = report.begin(&format!("exporting cache to {place}")).await;
            let exported = self.export_cache(&target.place, &image.name, session, response).await;
            let error = exported.as_ref().err().map(Status::message);
            if target.ignores_errors {
                report.end(step, None).await;
                report
                    .warn(error.map(|error| format!("cannot export cache to {place}: {error}")))
                    .await;
            } else {
                report.end(step, error).await;
                exported?;
            }
        }
        Ok(())
    }

    async fn export_cache(
        &self,
        place: &Place,
        image: &str,
        session: Option<&Session>,
        response: &mut Response,
    ) -> Result<(), Status> {
        let engine = &self.api.engine;
        match place {
            Place::Registry(name) => {
                let auth = credentials(session, name).await;
                let pushed = engine.images.push_image_as(image, name, auth).await;
                pushed.map_err(|error| Status::unknown(error.full_message()))
            }
            Place::Directory(path) => {
                let session = session.ok_or_else(no_session)?;
                let store = Arc::clone(engine.images.store());
                let sent =
                    send_blobs(store, image, session, &format!("local:{path}"), true).await?;
                let descriptor = serde_json::to_string(&sent).expect("plain data");
                response.insert("cache.manifest".to_owned(), descriptor);
                Ok(())
            }
        }
    }
}
