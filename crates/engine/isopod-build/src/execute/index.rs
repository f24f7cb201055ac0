//! Builds for several platforms, published as one image index.

use super::builder::{Builder, Contexts, Outcome, OutcomeImage};
use crate::cancel::Cancel;
use crate::error::BuildError;
use crate::event::Teller;
use crate::plan::Plan;
use crate::request::Request;
use isopod_base::Digest;
use isopod_images::{ImageError, Images, Transaction, platform};
use isopod_oci::image::{Descriptor, Index, Manifest, media_type};
use std::collections::BTreeMap;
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
        teller: &Teller,
        cancel: &Cancel,
    ) -> Result<Outcome, BuildError> {
        let first = builds.first().expect("the caller names at least one platform");
        let transaction = self.images.begin("build")?;
        let (mut manifests, mut entries) = (Vec::new(), Vec::new());
        for build in builds {
            let (state, steps) = self.run(&transaction, build, contexts, teller, cancel)?;
            let config = self.encode(&state, &build.request);
            let manifest = Manifest {
                schema_version: 2,
                media_type: Some(media_type::MANIFEST.to_owned()),
                artifact_type: None,
                config: put(&transaction, media_type::CONFIG, &config)?,
                layers: state.layers,
                subject: None,
                annotations: BTreeMap::new(),
            };
            let bytes = serde_json::to_vec(&manifest).expect("plain data");
            let descriptor = put(&transaction, media_type::MANIFEST, &bytes)?;
            manifests
                .push(Descriptor { platform: Some(build.request.platform.clone()), ..descriptor });
            entries.extend(steps);
        }
        let index = Index {
            schema_version: 2,
            media_type: Some(media_type::INDEX.to_owned()),
            artifact_type: None,
            manifests,
            subject: None,
            annotations: [(Images::LOCAL_INDEX.to_owned(), "true".to_owned())].into(),
        };
        let native = platform::select(&index, &first.request.build_platform);
        let shown = native.and_then(|manifest| manifest.platform.as_ref());
        let bytes = serde_json::to_vec(&index).expect("plain data");
        let target = put(&transaction, media_type::INDEX, &bytes)?;
        let shown = shown.unwrap_or(&first.request.platform);
        let image = transaction.commit(&target, shown, &first.request.names)?;
        if !first.request.cache_names.is_empty() {
            self.publish_cache(&transaction, &first.plan, &entries, &first.request)?;
        }
        Ok(Outcome { image })
    }
}

fn put(transaction: &Transaction, kind: &str, bytes: &[u8]) -> Result<Descriptor, ImageError> {
    let descriptor = Descriptor::new(kind, Digest::sha256(bytes), bytes.len() as u64);
    transaction.put(&descriptor, bytes)?;
    Ok(descriptor)
}
