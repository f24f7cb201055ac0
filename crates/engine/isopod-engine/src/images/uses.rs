//! Gathers the images that the site's applications use, for the rule in [`super::tenancy`].
//!
//! | source | has |
//! | --- | --- |
//! | `DATA-ROOT/apps/NAME` | an engine's releases, and the repositories of the stored logins |
//! | `DATA-ROOT/image-holds` | the images of a cluster's workloads, without their applications |
//! | the journal's `cluster-images-v1` | a cluster's releases, as of the last check for one |
//! | the journal's `base-v1/APPLICATION/REPOSITORY` | the name by which a server's build has last taken a base |

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use isopod_app::{
    Application, DIRECTORY, ImageUses, RECORD_FILE, VARIABLES_FILE, VERSION, Variables, parent_of,
};
use isopod_base::{files, stored};
use isopod_journal::Journal;
use isopod_registry::Reference;

use super::holds;
use crate::error::{Error, Result};

pub(super) const CLUSTER_KEY: &str = "cluster-images-v1";
pub(super) const BASE_PREFIX: &str = "base-v1/";

/// The images of some applications.
#[derive(Default)]
pub(super) struct Uses {
    /// The names of the applications, and so of the projects whose builds these are.
    pub(super) applications: BTreeSet<String>,
    /// The IDs of the images that their releases run or mount.
    pub(super) ids: BTreeSet<String>,
    /// The names by which their last releases run images.
    pub(super) running: BTreeSet<String>,
    /// The names of the bases of their builds.
    pub(super) bases: BTreeSet<String>,
    /// The repositories for which they have logins.
    pub(super) logins: BTreeSet<String>,
}

/// The images of a caller's applications, with their previews, and those of all others.
#[derive(Default)]
pub(super) struct SiteUses {
    pub(super) own: Uses,
    pub(super) foreign: Uses,
}

impl SiteUses {
    pub(super) fn read(data_root: &Path, journal: &Journal, own: &[String]) -> Result<Self> {
        let mut all = BTreeMap::<String, Uses>::new();
        let listed = files::list(&data_root.join(DIRECTORY));
        for path in listed.map_err(|it| Error::internal("list the applications").because(it))? {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            // A damaged record must not stop every other application's releases. Its builds stay its own.
            if let Err(error) = all.entry(name).or_default().add_files(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot read the application's images");
            }
        }
        if let Some(bytes) = journal.get(CLUSTER_KEY) {
            let on_cluster: ImageUses = serde_json::from_slice(&bytes)
                .map_err(|it| Error::internal("read the cluster's images").because(it))?;
            for (name, images) in on_cluster {
                all.entry(name).or_default().running.extend(images);
            }
        }
        for (key, image) in journal.scan(BASE_PREFIX) {
            let name = key[BASE_PREFIX.len()..].split('/').next().unwrap_or_default();
            let image = String::from_utf8_lossy(&image).into_owned();
            all.entry(name.to_owned()).or_default().bases.insert(image);
        }

        let mut site = Self::default();
        site.foreign.running = holds::named_by_workloads(data_root);
        for (name, uses) in all {
            let side = if is_among(&name, own) { &mut site.own } else { &mut site.foreign };
            side.applications.insert(name);
            side.ids.extend(uses.ids);
            side.running.extend(uses.running);
            side.bases.extend(uses.bases);
            side.logins.extend(uses.logins);
        }
        Ok(site)
    }
}

impl Uses {
    /// Reports whether they run an image of a name's repository, or have a login for that.
    pub(super) fn runs(&self, name: &Reference) -> bool {
        self.logins.contains(&name.name()) || has_repository(&self.running, name)
    }

    pub(super) fn builds_on(&self, name: &Reference) -> bool {
        has_repository(&self.bases, name)
    }

    fn add_files(&mut self, directory: &Path) -> std::io::Result<()> {
        let record: Option<Application> = stored::read(&directory.join(RECORD_FILE), VERSION)?;
        let record = record.unwrap_or_default();
        for service in record.releases.iter().flat_map(|it| it.services.values()) {
            let ids = service.mounted_image_ids.split_whitespace().chain([&*service.image_id]);
            self.ids.extend(ids.filter(|id| !id.is_empty()).map(str::to_owned));
        }
        let last = record.current_release().or(record.releases.last());
        let services = last.into_iter().flat_map(|it| it.services.values());
        self.running.extend(services.map(|it| it.image.clone()));

        let variables: Option<Variables> = stored::read(&directory.join(VARIABLES_FILE), VERSION)?;
        self.logins.extend(variables.unwrap_or_default().logins.into_keys());
        Ok(())
    }
}

/// Reports whether a project is one of some applications, or shares its production with one.
pub(super) fn is_among(project: &str, applications: &[String]) -> bool {
    let production = parent_of(project).unwrap_or(project);
    applications.iter().any(|name| parent_of(name).unwrap_or(name) == production)
}

fn has_repository(images: &BTreeSet<String>, name: &Reference) -> bool {
    let repository = name.name();
    images.iter().flat_map(|image| Reference::parse(image)).any(|it| it.name() == repository)
}
