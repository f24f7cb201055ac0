//! Finds a release that would start another major version of PostgreSQL on existing data.
//!
//! A major version cannot read another's files. The version and the data's place come from the
//! conventions of the official image, which its many descendants share: `PG_MAJOR` and `PGDATA`.

mod convert;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use isopod_app::{Application, Loss, LossClass};
use isopod_app_service::consent;
use isopod_client::api::optional;
use isopod_compose::{Node, Project, Service};
use isopod_compose_executor::{Model, ServiceModel};
use isopod_docker_types::{Mount, VolumeOptions};
use serde::{Deserialize, Serialize};

pub(crate) use self::convert::run as upgrade;
use super::{Worker, is_anonymous};
use crate::error::{Error, Result};
use crate::store::Goal;

/// The images with this in their names convert the data themselves.
const SELF_UPGRADING: &str = "pgautoupgrade";

/// The conversion of one service's data, before a release starts it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Upgrade {
    service: String,
    /// The path in the new container at which the data's volume is mounted.
    target: PathBuf,
    old: Server,
    new: Server,
    /// Whether the converted data is complete, so that the old may have been deleted.
    is_converted: bool,
}

/// PostgreSQL as a release runs it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Server {
    image_id: String,
    major: u32,
    user: String,
    /// `PGDATA`. In an [`Upgrade`] it is relative to the mount.
    directory: PathBuf,
}

/// A service before a release, or after it.
#[derive(Clone, Copy)]
struct Side<'a> {
    project: &'a Project,
    service: &'a Service,
    /// Its image's ID, or its name while the ID is not known.
    image: &'a str,
}

impl<'a> Side<'a> {
    fn of(model: &'a Model, project: &'a Project, name: &str) -> Option<Self> {
        let ServiceModel { image, image_id, .. } = model.services.get(name)?;
        let image = if image_id.is_empty() { image } else { image_id };
        Some(Self { project, service: project.service(name)?, image })
    }
}

impl Worker<'_> {
    /// Returns the conversions that a release needs. Fails unless they are accepted and possible. An
    /// image that has not been pulled yet is left to the next call.
    pub(super) async fn review_upgrades(
        &self,
        application: &Application,
        goal: &Goal,
        accepted: &BTreeSet<String>,
    ) -> Result<Vec<Upgrade>> {
        let current = application.current_release().filter(|it| it.is_kept);
        let Some(current) = current.filter(|_| application.is_guarded()) else {
            return Ok(Vec::new());
        };
        // A damaged model must not prevent the release that replaces it.
        let Ok(running) = self.store.model(current.number) else { return Ok(Vec::new()) };

        let (mut upgrades, mut losses) = (Vec::new(), BTreeSet::new());
        let started = self.engine.replicas(goal);
        let [before, after] = [&running, &goal.model].map(|it| it.project(self.engine.name, &[]));
        for name in started.keys().filter(|_| !goal.options.no_recreate) {
            let both = Side::of(&running, &before, name).zip(Side::of(&goal.model, &after, name));
            let Some((old, new)) = both else { continue };
            let Some(upgrade) = self.find_upgrade(old, new, goal).await? else { continue };
            let text = format!(
                "{name} goes from PostgreSQL {} to {}, which cannot read its data. isopod can rehearse \
                 the upgrade, stop the application, convert the data, and keep the old as a checkpoint",
                upgrade.old.major, upgrade.new.major
            );
            losses.insert(Loss::new(LossClass::Upgrade, name, text));
            upgrades.push(upgrade);
        }

        let is_left_out = |name: &&String| {
            !started.contains_key(*name) && goal.model.services.contains_key(*name)
        };
        if let Some(name) = current.services.keys().find(is_left_out).filter(|_| !losses.is_empty())
        {
            return Err(Error::Failed(format!(
                "an upgrade of PostgreSQL stops all services, and this `up` would not start {name} \
                 again: include it"
            )));
        }
        consent(losses, accepted)?;
        Ok(upgrades)
    }

    async fn find_upgrade(
        &self,
        before: Side<'_>,
        after: Side<'_>,
        goal: &Goal,
    ) -> Result<Option<Upgrade>> {
        let name = &after.service.name;
        let is_automatic =
            after.service.text("image").is_some_and(|it| it.contains(SELF_UPGRADING));
        if before.image == after.image || is_automatic {
            return Ok(None);
        }
        let Some(mut old) = self.server_of(before).await? else { return Ok(None) };
        let Some(mut new) = self.server_of(after).await? else { return Ok(None) };

        if old.major == new.major {
            return Ok(None);
        }
        // The new version may look in another place, and would then start with an empty database.
        if !goal.options.renew_volumes && self.is_in_anonymous_volume(name, &old.directory).await? {
            return Err(Error::Failed(format!(
                "{name} has data of PostgreSQL {} in an anonymous volume, which cannot be converted: \
                 first copy it to a named volume at {}, or give it up with --renew-anon-volumes",
                old.major,
                old.directory.display()
            )));
        }

        let Some((old_target, mount)) = mount_above(before, &old.directory) else {
            return Ok(None);
        };
        // The user has given it another place, and the review asks about the data that stays behind.
        if !mounts(after.project, after.service).values().any(|it| is_same_place(it, &mount)) {
            return Ok(None);
        }

        let top = self.host_path(&mount).await?;
        old.directory = relative(&old.directory, &old_target);
        let major_at = |directory: &Path| stored_major(&top.as_ref()?.join(directory));
        if major_at(&old.directory) != Some(old.major) {
            return Ok(None);
        }

        let found = mount_above(after, &new.directory);
        let Some((target, _)) = found.filter(|(_, it)| is_same_place(it, &mount)) else {
            return Err(Error::Failed(format!(
                "{}: services.{name}.volumes: PostgreSQL {} keeps its data in {}, outside {}: mount \
                 that at /var/lib/postgresql",
                after.service.node.place,
                new.major,
                new.directory.display(),
                mount.source
            )));
        };
        new.directory = relative(&new.directory, &target);
        // Somebody has converted it by hand.
        if major_at(&new.directory) == Some(new.major) {
            return Ok(None);
        }
        if new.major < old.major {
            return Err(Error::Failed(format!(
                "{name} has data of PostgreSQL {}, which {} cannot read: keep the image, or undo the \
                 upgrade with `isopod rollback --data`",
                old.major, new.major
            )));
        }
        Ok(Some(Upgrade { service: name.to_owned(), target, old, new, is_converted: false }))
    }

    async fn is_in_anonymous_volume(&self, service: &str, path: &Path) -> Result<bool> {
        let mut all = self.engine.running_mounts().await?;
        all.retain(|mount| mount.service == service && path.starts_with(&mount.target));
        let innermost = all.iter().max_by_key(|mount| &mount.target).filter(|mount| mount.has_data);
        Ok(innermost.and_then(|it| it.source.strip_prefix("the volume ")).is_some_and(is_anonymous))
    }

    /// Describes a service, if its image is on the engine and is PostgreSQL's.
    async fn server_of(&self, Side { service, image, .. }: Side<'_>) -> Result<Option<Server>> {
        let Some(image) = optional(self.engine.client.images().inspect(image).await)? else {
            return Ok(None);
        };
        let all = image.config.map(|config| config.env).unwrap_or_default();
        let variables = BTreeMap::from_iter(all.iter().filter_map(|it| it.split_once('=')));

        let major = variables.get("PG_MAJOR").and_then(|it| it.parse().ok());
        let major = major.or_else(|| major_in_tag(service.text("image")?));
        let directory = service.text("environment.PGDATA").or(variables.get("PGDATA").copied());
        Ok(major.zip(directory).map(|(major, directory)| Server {
            image_id: image.id,
            major,
            user: service.text("user").unwrap_or("postgres").to_owned(),
            directory: directory.into(),
        }))
    }

    /// Returns the directory that a mount shows, unless its volume is gone.
    async fn host_path(&self, mount: &Mount) -> Result<Option<PathBuf>> {
        let Some(VolumeOptions { subpath, .. }) = &mount.volume_options else {
            return Ok(Some(mount.source.clone().into()));
        };
        let volume = optional(self.engine.client.volumes().inspect(&mount.source).await)?;
        Ok(volume
            .map(|it| Path::new(it.options.get("device").unwrap_or(&it.mountpoint)).join(subpath)))
    }
}

/// Returns a service's named volumes and bind mounts, by their targets.
fn mounts(project: &Project, service: &Service) -> BTreeMap<PathBuf, Mount> {
    let text = |node: &Node, path| node.at(path).and_then(Node::as_str).map(str::to_owned);
    let translate = |node: &Node| {
        let mut mount =
            Mount { kind: text(node, "type")?, source: text(node, "source")?, ..Mount::default() };
        if mount.kind != "bind" {
            mount.source = text(project.volumes.get(&mount.source)?, "name")?;
            let subpath = text(node, "volume.subpath").unwrap_or_default();
            mount.volume_options =
                Some(VolumeOptions { no_copy: true, subpath, ..Default::default() });
        }
        Some((text(node, "target")?.into(), mount))
    };
    service.items("volumes").iter().filter_map(translate).collect()
}

/// Returns the innermost mount that contains a path, with its target.
fn mount_above(Side { project, service, .. }: Side<'_>, path: &Path) -> Option<(PathBuf, Mount)> {
    mounts(project, service).into_iter().rfind(|(target, _)| path.starts_with(target))
}

fn is_same_place(one: &Mount, other: &Mount) -> bool {
    let subpath = |mount: &Mount| mount.volume_options.as_ref().map(|it| it.subpath.clone());
    one.source == other.source && subpath(one) == subpath(other)
}

fn relative(path: &Path, top: &Path) -> PathBuf {
    path.strip_prefix(top).expect("the mount contains it").to_owned()
}

/// Returns the version that has written a data directory. A container controls that, so only a small
/// regular file is read.
fn stored_major(directory: &Path) -> Option<u32> {
    let path = directory.join("PG_VERSION");
    path.symlink_metadata().ok().filter(|it| it.is_file() && it.len() < 16)?;
    std::fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// Returns the major version in a name such as `postgres:16.4-alpine`.
fn major_in_tag(image: &str) -> Option<u32> {
    let name = image.split('@').next()?.rsplit('/').next()?;
    let (repository, tag) = name.split_once(':')?;
    let digits = tag.split(|c: char| !c.is_ascii_digit()).next()?;
    ["postgres", "postgis"].contains(&repository).then(|| digits.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_postgresqls_own_tags_name_its_version() {
        for (image, expected) in [
            ("postgres:18", Some(18)),
            ("registry.test:5000/library/postgres:16.4-alpine@sha256:00", Some(16)),
            ("postgis/postgis:17-3.5", Some(17)),
            ("postgres:latest", None),
            ("registry.test:5000/postgres", None),
            ("postgres-exporter:15", None),
        ] {
            assert_eq!(major_in_tag(image), expected, "{image}");
        }
    }
}
