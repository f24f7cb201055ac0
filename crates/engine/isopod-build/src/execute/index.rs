//! Builds for several platforms, published as one image index.

use super::builder::{Builder, Contexts, Outcome, OutcomeImage};
use super::cache_image::StepKeys;
use super::package::Package;
use crate::cancel::Cancel;
use crate::error::BuildError;
use crate::event::Teller;
use crate::plan::Plan;
use crate::request::Request;
use std::sync::Arc;

/// One platform's part of a multi-platform build.
#[derive(Debug)]
pub struct PlatformBuild {
    /// The plan for the platform.
    pub plan: Arc<Plan>,
    /// The request that the plan was made for.
    pub request: Request,
    /// The images that the plan uses.
    pub images: OutcomeImage,
}

impl Builder {
    /// Builds one platform after the other, and publishes an index under the first request's names.
    /// Nothing is published unless all of them succeed. The outcome describes the image that suits
    /// this host best, or else the first.
    ///
    /// # Panics
    /// If `builds` is empty.
    pub fn build_index(
        &self,
        builds: &[PlatformBuild],
        contexts: &Contexts,
        on_event: &Teller,
        cancel: &Cancel,
    ) -> Result<Outcome, BuildError> {
        self.build_package(builds, true, contexts, on_event, cancel)
    }

    /// Builds and publishes an image whose documents follow the export options.
    pub(super) fn build_package(
        &self,
        builds: &[PlatformBuild],
        is_index: bool,
        contexts: &Contexts,
        on_event: &Teller,
        cancel: &Cancel,
    ) -> Result<Outcome, BuildError> {
        let first = builds.first().expect("the caller names at least one platform");
        let transaction = self.images.begin("build")?;
        let mut package = Package::new(&self.images, &transaction, &self.export);
        let mut steps = StepKeys::default();
        for build in builds {
            let (state, scans) =
                self.run(&transaction, build, &mut steps, contexts, on_event, cancel)?;
            package.add(build, &state, &self.encode(&state, &build.request), scans)?;
        }

        let (target, shown) = package.finish(is_index, &first.request.build_platform)?;
        let image = transaction.commit(&target, &shown, &first.request.names)?;
        self.cache.record_image(&image.id, &steps.all_stages)?;
        self.publish_caches(&transaction, first, &steps)?;
        Ok(Outcome { image })
    }
}
