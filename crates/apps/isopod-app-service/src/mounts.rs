//! The facts about data that the review of a release needs, and the check that keeps any other change
//! from exchanging a service's data for an empty directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use isopod_app::{Application, Inventory, Place};
use isopod_client::api::optional;
use isopod_client::{Client, ClientError};
use isopod_docker_types::{ContainerSummary, FilesystemChange, change_kind};
use isopod_transaction::review::{self, Mount};

use crate::error::Error;

/// The paths of a host that are mounted for their sockets, devices or settings.
const HOST_PATHS: [&str; 7] =
    ["/dev", "/etc/localtime", "/etc/timezone", "/proc", "/run", "/sys", "/var/run"];

/// Reports whether a writable bind mount of this path may hold an application's data.
#[must_use]
pub fn is_data_path(path: &Path) -> bool {
    path.parent().is_some() && !HOST_PATHS.iter().any(|host_path| path.starts_with(host_path))
}

/// Returns the data that a container has outside any volume.
///
/// # Errors
/// The engine does not answer.
pub async fn data_in_layer(
    client: &Client,
    container: &ContainerSummary,
) -> Result<BTreeSet<PathBuf>, ClientError> {
    let path = format!("/containers/{}/changes", container.id);
    let changes: Option<Vec<FilesystemChange>> = optional(client.get(&path).await)?.flatten();
    let mut changes = changes.unwrap_or_default();
    // The mount point of a single file is in the container's layer too.
    changes.retain(|change| {
        container.mounts.iter().all(|it| !Path::new(&change.path).starts_with(&it.destination))
    });
    Ok(data_among_changes(changes))
}

/// Returns the data among a container's changes. It may write to a database that came with its image.
#[must_use]
pub fn data_among_changes(mut changes: Vec<FilesystemChange>) -> BTreeSet<PathBuf> {
    changes.retain(|FilesystemChange { kind, path }| {
        let is_sqlite = matches!(path.rsplit_once('.'), Some((_, "sqlite" | "sqlite3")));
        *kind == change_kind::ADDED || (*kind == change_kind::MODIFIED && is_sqlite)
    });
    review::data_among(&Vec::from_iter(changes.into_iter().map(|it| PathBuf::from(it.path))))
}

/// Compares the mounts that run with those of a new release.
///
/// # Errors
/// A service would find an empty directory where it has data now.
pub fn check_mounts(application: &str, running: &[Mount], planned: &[Mount]) -> Result<(), Error> {
    for new in planned.iter().filter(|mount| !mount.has_data) {
        let is_replaced = |old: &&Mount| {
            old.service == new.service && old.target == new.target && old.source != new.source
        };
        if let Some(old) = running.iter().filter(is_replaced).find(|old| old.has_data) {
            return Err(Error::DataLeftBehind {
                application: application.to_owned(),
                service: new.service.clone(),
                target: new.target.display().to_string(),
                old: old.source.clone(),
                new: new.source.clone(),
            });
        }
    }
    Ok(())
}

/// Returns all sources of an inventory, as a [`Mount`] names them.
#[must_use]
pub fn sources_of(inventory: &Inventory) -> BTreeSet<String> {
    select_sources(inventory, |_| true)
}

/// Returns the data of an application that is down, as far as the `sources` of its next release lack
/// it. No container shows that any more. The caller finds out which of it has content.
pub fn idle_mounts(application: &Application, sources: &BTreeSet<String>) -> Vec<Mount> {
    if application.current.is_some() || !application.is_guarded() {
        return Vec::new();
    }
    let mount = |source| Mount {
        service: application.name.clone(),
        target: PathBuf::new(),
        source,
        has_data: false,
    };
    (&private_sources(&application.inventory) - sources).into_iter().map(mount).collect()
}

/// Returns the private sources of an inventory that are `planned`, and not `running` yet. An external
/// volume is shared on purpose.
#[must_use]
pub fn new_sources(
    inventory: &Inventory,
    running: &[Mount],
    planned: &[Mount],
) -> BTreeSet<String> {
    let mut new = private_sources(inventory);
    new.retain(|source| planned.iter().any(|it| it.source == *source));
    new.retain(|source| running.iter().all(|it| it.source != *source));
    new
}

/// Returns those of the `sources` to which another of an engine's applications writes, with its record.
#[must_use]
pub fn foreign_writers(
    name: &str,
    sources: &BTreeSet<String>,
    all: Vec<Application>,
) -> BTreeMap<String, Application> {
    let mut writers = BTreeMap::new();
    for other in all.into_iter().filter(|it| it.name != name && it.place == Place::Engine) {
        let shared = &private_sources(&other.inventory) & sources;
        writers.extend(shared.into_iter().map(|source| (source, other.clone())));
    }
    writers
}

/// Returns the services that are not among the new `services`, and whose data one of those takes over.
/// Two database servers on one volume destroy it.
#[must_use]
pub fn predecessors(
    services: &BTreeSet<String>,
    running: &[Mount],
    planned: &[Mount],
) -> BTreeSet<String> {
    let is_taken_over = |old: &&Mount| {
        let mut writers = planned.iter().filter(|new| new.source == old.source);
        writers.any(|new| {
            running.iter().all(|it| it.service != new.service || it.source != new.source)
        })
    };
    let dropped = running.iter().filter(|old| !services.contains(&old.service));
    dropped.filter(is_taken_over).map(|old| old.service.clone()).collect()
}

/// Returns the sources that only this application should write to.
#[must_use]
pub fn private_sources(inventory: &Inventory) -> BTreeSet<String> {
    select_sources(inventory, |is_private| is_private)
}

fn select_sources(inventory: &Inventory, keeps: fn(bool) -> bool) -> BTreeSet<String> {
    let volumes = inventory.volumes.iter().filter(|volume| keeps(!volume.is_external));
    let binds =
        inventory.binds.iter().filter(|bind| keeps(bind.is_writable && is_data_path(&bind.source)));
    let paths = binds.map(|bind| bind.source.display().to_string());
    volumes.map(|volume| format!("the volume {}", volume.name)).chain(paths).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_to_the_database_of_an_image_are_data() {
        let changes = ["/app", "/app/db.sqlite3", "/app/uploads/a.png"]
            .map(|path| FilesystemChange { path: path.into(), kind: change_kind::MODIFIED });
        assert_eq!(data_among_changes(changes.into()), ["/app/db.sqlite3".into()].into());
    }
}
