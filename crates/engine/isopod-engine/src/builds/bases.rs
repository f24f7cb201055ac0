//! Images that a build stands on: found here, or pulled.

use super::context::Prepared;
use super::{BuildImage, BuildProgress, BuildPurpose, BuildService, refused};
use crate::app_defaults::PROJECT_LABEL;
use crate::background::blocking;
use crate::error::{Error, ErrorKind, Result};
use crate::images::{find_image, registry_of};
use crate::{PullImage, RegistryAuth};
use isopod_build::{BaseImage, Bases, Cancel, Plan, Planned, Wanted, plan};
use isopod_dockerfile::{Dockerfile, Kind};
use isopod_images::{Image, Images};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Rounds of planning: each but the last brings an image that the one before did not know of.
const ROUNDS: usize = 64;

impl BuildService {
    /// Makes the plan, with every image that it stands on.
    pub(super) async fn resolve_bases(
        self: &Arc<Self>,
        request: &mut BuildImage,
        prepared: &Prepared,
        sender: &mpsc::Sender<Result<BuildProgress>>,
        cancel: &Cancel,
    ) -> Result<(Plan, BTreeMap<Wanted, Image>)> {
        let mut bases = Bases::new();
        let mut images = BTreeMap::new();
        for _ in 0..ROUNDS {
            let wanted = match plan(&prepared.file, &request.build, &bases).map_err(refused)? {
                Planned::Ready(plan) => return Ok((*plan, images)),
                Planned::Needs(wanted) => wanted,
            };
            for wanted in wanted {
                if cancel.is_cancelled() {
                    return Err(Error::invalid("the build was cancelled"));
                }
                let image = self.base(request, &wanted, sender).await;
                let image =
                    image.map_err(|error| name_from_flag(error, &prepared.file, &wanted))?;
                let known = BaseImage { id: image.id.clone(), config: image.config.clone() };
                bases.insert(wanted.clone(), known);
                images.insert(wanted, image);
            }
        }
        Err(Error::invalid("too many levels of base images named by ONBUILD triggers"))
    }

    /// Returns an image that a build reads, unless it is closed to the build's application.
    pub(super) async fn base(
        self: &Arc<Self>,
        request: &BuildImage,
        wanted: &Wanted,
        sender: &mpsc::Sender<Result<BuildProgress>>,
    ) -> Result<Image> {
        let image = self.find_or_pull(request, wanted, sender).await?;
        if request.purpose == BuildPurpose::Confined {
            self.images.check_base(request.project(), &wanted.name, &image).await?;
        }
        if request.purpose != BuildPurpose::Own {
            self.images.record_base(request.project(), &wanted.name, &image).await?;
        }
        Ok(image)
    }

    async fn find_or_pull(
        self: &Arc<Self>,
        request: &BuildImage,
        wanted: &Wanted,
        sender: &mpsc::Sender<Result<BuildProgress>>,
    ) -> Result<Image> {
        if wanted.name.starts_with("sha256:") {
            // An image id, as of a linked bake target: it cannot be pulled, and has the platforms
            // that it has.
            let store = Images::clone(self.images.store());
            let id = wanted.name.clone();
            return match self.base_here(wanted).await {
                Err(_) => blocking(move || find_image(&store, &id, None)).await,
                found => found,
            };
        }
        if !request.pull {
            match self.base_here(wanted).await {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                other => return other,
            }
        }
        self.pull_for_build(request, wanted, sender).await?;
        self.base_here(wanted).await
    }

    pub(super) async fn base_here(self: &Arc<Self>, wanted: &Wanted) -> Result<Image> {
        let store = Images::clone(self.images.store());
        let name = wanted.name.clone();
        let text = wanted.platform.clone();
        blocking(move || {
            let platform = isopod_images::platform::parse(&text).map_err(Error::invalid)?;
            find_image(&store, &name, Some(&platform))
        })
        .await
    }

    async fn pull_for_build(
        self: &Arc<Self>,
        request: &BuildImage,
        wanted: &Wanted,
        sender: &mpsc::Sender<Result<BuildProgress>>,
    ) -> Result<()> {
        let auth = request.auth_for(&wanted.name).await?;
        let pull = PullImage {
            reference: wanted.name.clone(),
            platform: Some(wanted.platform.clone()),
            all_tags: false,
            auth,
        };
        let mut steps = self.images.pull_image(pull).await?;
        while let Some(step) = steps.recv().await {
            // When nobody listens, the pull is given up with the build.
            if sender.send(Ok(BuildProgress::Pull(step?))).await.is_err() {
                return Err(Error::invalid("the build was cancelled"));
            }
        }
        Ok(())
    }
}

/// Adds the flag to the error of a `COPY --from` image, which is often a misspelled stage.
fn name_from_flag(error: Error, file: &Dockerfile, image: &Wanted) -> Error {
    let mut instructions = file.stages.iter().flat_map(|stage| &stage.instructions);
    let is_copied_from = instructions.any(|instruction| {
        matches!(&instruction.kind, Kind::Copy(copy) if copy.from.as_ref() == Some(&image.name))
    });
    if !is_copied_from {
        return error;
    }
    let message = format!("invalid from flag value {}: {}", image.name, error.full_message());
    Error::new(error.kind(), message)
}

impl BuildImage {
    /// Returns the name of its compose project, which is empty for any other build.
    pub(super) fn project(&self) -> &str {
        self.build.labels.get(PROJECT_LABEL).map_or("", String::as_str)
    }

    /// Returns the credentials for the registry of an image.
    pub(super) async fn auth_for(&self, image: &str) -> Result<Option<RegistryAuth>> {
        let registry = registry_of(image)?;
        Ok(match (self.auths.get(&registry), &self.keychain) {
            (None, Some(keychain)) => keychain.ask(registry).await,
            (known, _) => known.cloned(),
        })
    }
}
