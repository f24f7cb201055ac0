//! Keeps a limited key, a deployer and a webhook from the images of other applications.
//!
//! An image is closed to an application if another one has built it, or uses its repository. It is open
//! all the same if it is public, or if this application uses it too. The rule judges the image that a
//! name, a digest or an ID leads to, for a release and for each base of a build.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use isopod_app::ImageCheck;
use isopod_images::Image;
use isopod_journal::Batch;
use isopod_registry::{Reference, Registries};

use super::uses::{BASE_PREFIX, CLUSTER_KEY, SiteUses, is_among};
use super::{ImageService, names};
use crate::app_defaults::PROJECT_LABEL;
use crate::background::blocking;
use crate::error::{Error, ErrorKind, Result};

/// The start of the journal's keys for the repositories that were pulled without a login.
const PUBLIC_PREFIX: &str = "public-v1/";
/// The mirrors and logins that a node gives to every pod.
const REGISTRIES_FILE: &str = "/etc/isopod/registries.yaml";
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The applications for which a caller acts, and the facts about them.
struct Tenant<'a> {
    images: &'a ImageService,
    applications: &'a [String],
    is_on_cluster: bool,
    uses: SiteUses,
    /// The images that the names of its releases and bases lead to.
    present: Vec<Image>,
}

impl ImageService {
    /// Fails if one of a release's images is another application's.
    pub async fn check_images(&self, check: &ImageCheck) -> Result<()> {
        if let Some(uses) = &check.on_cluster {
            let document = serde_json::to_vec(uses).expect("its keys are texts");
            self.remember(CLUSTER_KEY.to_owned(), document).await?;
        }
        if check.images.is_empty() {
            return Ok(());
        }

        let tenant = self.tenant(&check.applications, check.on_cluster.is_some()).await?;
        for name in &check.images {
            let is_open = match self.find_image(name, None).await {
                Ok(image) => !abbreviates(name, &image) && tenant.may_use(name, &image).await,
                Err(error) if error.kind() == ErrorKind::NotFound => tenant.may_await(name).await,
                // Such a name leads to no image, now or later.
                Err(_) if !is_id(name) && names::parse(name).is_err() => true,
                Err(error) => return Err(error),
            };
            if !is_open {
                return Err(refusal(name));
            }
        }
        Ok(())
    }

    /// Fails if a base of an application's build is another application's.
    pub(crate) async fn check_base(&self, project: &str, name: &str, image: &Image) -> Result<()> {
        let applications = [project.to_owned()];
        let is_open = self.is_everybodys(image)
            || self.tenant(&applications, false).await?.may_use(name, image).await;
        if is_open { Ok(()) } else { Err(refusal(name)) }
    }

    /// Records that an application builds on an image, unless that is public.
    pub(crate) async fn record_base(&self, project: &str, name: &str, image: &Image) -> Result<()> {
        let Ok(reference) = names::parse(name) else { return Ok(()) };
        if is_id(name) || self.is_everybodys(image) || self.is_public(&reference) {
            return Ok(());
        }
        self.remember(format!("{BASE_PREFIX}{project}/{}", reference.name()), name.into()).await
    }

    /// Records that a pull has needed no login, so that a later check needs no registry.
    pub(super) async fn record_public(&self, name: &Reference) -> Result<()> {
        self.remember(format!("{PUBLIC_PREFIX}{}", name.name()), Vec::new()).await
    }

    fn is_public(&self, name: &Reference) -> bool {
        self.journal.get(&format!("{PUBLIC_PREFIX}{}", name.name())).is_some()
    }

    /// Reports whether an image is an official one of Docker Hub, or a root file system from `import`.
    fn is_everybodys(&self, image: &Image) -> bool {
        let is_official = |name: &Reference| {
            name.name().starts_with("docker.io/library/") && self.is_pulled(name, image)
        };
        let is_imported = matches!(&image.config.history[..], [only]
            if only.comment.as_ref().is_some_and(|it| it.starts_with("Imported from ")));
        is_imported || names_of(image).iter().any(is_official)
    }

    fn is_pulled(&self, name: &Reference, image: &Image) -> bool {
        // Neither a build nor a tag gives a name with a digest.
        name.digest().is_some() || self.was_pulled(name, &image.id.to_string())
    }

    async fn tenant<'a>(
        &'a self,
        applications: &'a [String],
        is_on_cluster: bool,
    ) -> Result<Tenant<'a>> {
        let (data_root, own) = (self.config.data_root.clone(), applications.to_vec());
        let (journal, store) = (Arc::clone(&self.journal), Arc::clone(&self.store));
        let (uses, present) = blocking(move || {
            let uses = SiteUses::read(&data_root, &journal, &own)?;
            let named = uses.own.running.iter().chain(&uses.own.bases);
            // An image that cannot be found grants nothing.
            let present = named.flat_map(|name| names::find(&store, name, None)).collect();
            Ok((uses, present))
        })
        .await?;
        Ok(Tenant { images: self, applications, is_on_cluster, uses, present })
    }

    async fn remember(&self, key: String, value: Vec<u8>) -> Result<()> {
        if self.journal.get(&key).is_some_and(|old| *old == *value) {
            return Ok(());
        }
        let journal = Arc::clone(&self.journal);
        blocking(move || Ok(journal.commit(Batch::new().put(key, value))?)).await
    }
}

impl Tenant<'_> {
    /// Judges the image that `text` leads to.
    async fn may_use(&self, text: &str, image: &Image) -> bool {
        let SiteUses { own, foreign } = &self.uses;
        let is_pulled = |name: &Reference| self.images.is_pulled(name, image);
        let builder = image.config.config.labels.get(PROJECT_LABEL);
        if builder.is_some_and(|it| is_among(it, self.applications)) {
            // A build must not enter another's repository, which would then count as its own.
            let name = names::parse(text).ok().filter(|_| !is_id(text));
            let is_own_pull = |it: &Reference| is_pulled(it) && it.digest().is_none();
            return name.is_none_or(|it| is_own_pull(&it) || !self.is_taken(&it));
        }

        let id = image.id.to_string();
        let has_it = own.ids.contains(&id) || self.present.iter().any(|it| contains(it, image));
        if has_it || self.images.is_everybodys(image) {
            return true;
        }

        // A new version of its own image: an admin has loaded it, or its login has pulled it.
        let names = names_of(image);
        let is_foreign_build = builder.is_some_and(|it| foreign.applications.contains(it));
        let is_successor = |name: &Reference| match is_pulled(name) {
            true => own.logins.contains(&name.name()),
            false => self.is_own(name) && !is_foreign_build,
        };
        if names.iter().any(is_successor) {
            return true;
        }
        if names.is_empty() {
            // Only the registry knows where a digest is from.
            let digest = names::parse(text).ok().filter(|it| it.digest().is_some());
            let Some(name) = digest.filter(|_| !is_foreign_build) else { return false };
            return self.is_readable(&name).await;
        }

        // Each name counts, since a pull from any registry can give one more to a known ID.
        for name in &names {
            let is_pulled = is_pulled(name);
            if builder.is_some() && !is_pulled {
                return false;
            }
            // A loaded base is the server's, as one without a registry gets its public images that way.
            let is_used = foreign.runs(name)
                || foreign.ids.contains(&id)
                || is_pulled && foreign.builds_on(name);
            let is_known = is_pulled && (self.is_own(name) || self.images.is_public(name));
            if is_used && !is_known && !self.is_readable(name).await {
                return false;
            }
        }
        true
    }

    /// Judges a name without an image. Another node may have one, and this one may get it later.
    async fn may_await(&self, text: &str) -> bool {
        let Some(name) = names::parse(text).ok().filter(|_| !is_id(text)) else { return false };
        !self.is_taken(&name) || self.is_readable(&name).await
    }

    fn is_own(&self, name: &Reference) -> bool {
        self.uses.own.runs(name) || self.uses.own.builds_on(name)
    }

    /// Reports whether only other applications run images of a name's repository.
    fn is_taken(&self, name: &Reference) -> bool {
        self.uses.foreign.runs(name) && !self.is_own(name)
    }

    /// Reports whether a name's registry confirms that it needs no login. This costs no pull.
    async fn is_readable(&self, name: &Reference) -> bool {
        let name = name.with_default_tag();
        let transfer = self.images.settings.transfer();
        let of_node = self.is_on_cluster.then(|| Registries::load(Path::new(REGISTRIES_FILE)));
        let of_node = of_node.and_then(|it| it.ok()?.client(transfer.client(), &name).ok());
        let repository = of_node.as_ref().unwrap_or(transfer.client()).repository(&name, None);

        let answer = tokio::time::timeout(REGISTRY_TIMEOUT, repository.can_read(&name)).await;
        tracing::debug!(%name, ?answer, "asked whether the image is public");
        matches!(answer, Ok(Ok(true)))
    }
}

/// Reports whether `image` is `base`, or is built on it and so has all of its content.
fn contains(image: &Image, base: &Image) -> bool {
    let steps = &base.config.history;
    let is_built_on = !steps.is_empty()
        && image.config.history.starts_with(steps)
        && image.diff_ids.starts_with(&base.diff_ids);
    image.id == base.id || is_built_on
}

fn names_of(image: &Image) -> Vec<Reference> {
    image.names.iter().flat_map(|name| Reference::parse(name)).collect()
}

/// Reports whether a text may be an ID, or the start of one.
fn is_id(text: &str) -> bool {
    text.starts_with("sha256:") || (!text.is_empty() && names::is_id_prefix(text))
}

/// Reports whether a text is only the start of an image's ID. It may lead to another image later.
fn abbreviates(text: &str, image: &Image) -> bool {
    let (digits, all) = (text.trim_start_matches("sha256:"), image.id.hex());
    digits != all && all.starts_with(digits)
}

fn refusal(image: &str) -> Error {
    let message = format!(
        "the image {image} is not this application's, and is not known to be public: an admin can \
         grant it by deploying the application with it once"
    );
    Error::new(ErrorKind::Forbidden, message)
}
