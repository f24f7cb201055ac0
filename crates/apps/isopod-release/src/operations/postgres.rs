//! Finds a release that would start another major version of PostgreSQL on existing data.
//!
//! A major version cannot read another's files. The version and the data's place come from the
//! conventions of the official image, which its many descendants share: `PG_MAJOR` and `PGDATA`.

mod convert;
mod replay;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use isopod_app::{Application, Loss, LossClass};
use isopod_app_service::consent;
use isopod_base::files::FileError;
use isopod_client::api::optional;
use isopod_compose::{Node, Project, Service};
use isopod_compose_executor::{Model, ServiceModel};
use isopod_docker_types::{Mount, VolumeOptions};
use serde::{Deserialize, Serialize};

pub(crate) use self::convert::run as upgrade;
pub(super) use self::replay::{Replayed, not_covered};
use super::{Worker, is_anonymous};
use crate::error::{Error, Result};
use crate::store::Goal;

/// The images with this in their names convert the data themselves.
const SELF_UPGRADING: &str = "pgautoupgrade";
/// Every version of the official image has its volume here, or below.
const HOME: &str = "/var/lib/postgresql";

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
    /// Whether it has taken the old data's place, so that its work volume may have been deleted.
    #[serde(default)]
    is_installed: bool,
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
        let (upgrades, losses) = self.find_upgrades(application, goal).await?;

        if let Some(current) = application.current_release().filter(|_| !upgrades.is_empty()) {
            let started = self.engine.replicas(goal);
            let is_left_out = |name: &&String| {
                !started.contains_key(*name) && goal.model.services.contains_key(*name)
            };
            if let Some(name) = current.services.keys().find(is_left_out) {
                return Err(Error::Failed(format!(
                    "an upgrade of PostgreSQL stops all services, and this `up` would not start \
                     {name} again: include it"
                )));
            }
        }
        consent(losses, accepted)?;
        Ok(upgrades)
    }

    /// Fails if a rollback or a change of variables would give data another major version.
    pub(super) async fn refuse_upgrades(
        &self,
        application: &Application,
        goal: &Goal,
    ) -> Result<()> {
        let (_, mut losses) = self.find_upgrades(application, goal).await?;
        let Some(Loss { id, text }) = losses.pop_first() else { return Ok(()) };
        Err(Error::Failed(format!(
            "{text}\nThat takes `isopod up --accept {id}`, after `env set --no-release` if a variable \
             names the version. `isopod rollback --data` undoes an upgrade."
        )))
    }

    /// Returns the conversions that a goal needs, and its losses. Fails if a service would start on
    /// another version's data without one.
    async fn find_upgrades(
        &self,
        application: &Application,
        goal: &Goal,
    ) -> Result<(Vec<Upgrade>, BTreeSet<Loss>)> {
        let (mut upgrades, mut losses) = (Vec::new(), BTreeSet::new());
        if !application.is_guarded() {
            return Ok((upgrades, losses));
        }
        let current = application.current_release().filter(|it| it.is_kept);
        // A damaged model must not prevent the release that replaces it.
        let running = current.and_then(|it| self.store.model(it.number).ok()).unwrap_or_default();

        let started = self.engine.replicas(goal);
        let [before, after] = [&running, &goal.model].map(|it| it.project(self.engine.name, &[]));
        for name in started.keys().chain(goal.idle.keys()) {
            let Some(new) = Side::of(&goal.model, &after, name) else { continue };
            let old = Side::of(&running, &before, name);
            let is_automatic =
                new.service.text("image").is_some_and(|it| it.contains(SELF_UPGRADING));
            if is_automatic || (old.is_some() && goal.options.no_recreate) {
                continue;
            }

            if let Some(old) = old
                && let Some(upgrade) = self.find_upgrade(old, new, goal, &mut losses).await?
            {
                upgrades.push(upgrade);
            } else if let Some(major) = self.check_stored_version(new).await?
                && old.is_none()
            {
                self.peer.warn(format!(
                    "{name} also has data of PostgreSQL {major}, which it does not use"
                ));
            }
        }
        Ok((upgrades, losses))
    }

    /// Fails if a service has another version's data, and none of its own version. It would not start,
    /// or would start empty. If it has both, returns the other version.
    async fn check_stored_version(&self, side: Side<'_>) -> Result<Option<u32>> {
        let all = mounts(side.project, side.service);
        if all.is_empty() {
            return Ok(None);
        }
        let Some(Server { major, directory, .. }) = self.server_of(side).await? else {
            return Ok(None);
        };

        let (mut own, mut stored) = (None, BTreeSet::new());
        for (target, mount) in all {
            let within = directory.strip_prefix(&target).ok();
            if within.is_none() && !target.starts_with(HOME) {
                continue;
            }
            let Some(top) = self.host_path(&mount).await? else { continue };
            stored.extend(majors_at_usual_places(&top)?);
            // The innermost mount comes last.
            if let Some(within) = within {
                own = stored_major(&top.join(within))?;
            }
        }

        let other = own.into_iter().chain(stored).find(|it| *it != major);
        let Some(other_major) = other.filter(|_| own != Some(major)) else { return Ok(other) };
        let name = &side.service.name;
        Err(Error::Failed(format!(
            "{name} has data of PostgreSQL {other_major}, which {major} cannot read: deploy it with \
             {other_major} first. From there `isopod up --accept upgrade:{name}` upgrades it, and \
             `isopod rollback --data` undoes an upgrade"
        )))
    }

    /// Returns the conversion that one service needs, and adds the loss of its change of version.
    async fn find_upgrade(
        &self,
        before: Side<'_>,
        after: Side<'_>,
        goal: &Goal,
        losses: &mut BTreeSet<Loss>,
    ) -> Result<Option<Upgrade>> {
        let name = &after.service.name;
        if before.image == after.image {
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
        let major_at = |directory: &Path| {
            top.as_ref().map_or(Ok(None), |top| stored_major(&top.join(directory)))
        };
        if major_at(&old.directory)? != Some(old.major) {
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
        // Somebody may have converted it by hand, or an earlier try has left an empty database.
        if major_at(&new.directory)? == Some(new.major) {
            let text = format!(
                "{name} leaves its data of PostgreSQL {} behind, since {} has data of its own in {}, \
                 which may be empty or out of date",
                old.major,
                new.major,
                target.join(&new.directory).display()
            );
            losses.insert(Loss::new(LossClass::Abandon, name, text));
            return Ok(None);
        }
        if new.major < old.major {
            return Err(Error::Failed(format!(
                "{name} has data of PostgreSQL {}, which {} cannot read: keep the image, or undo the \
                 upgrade with `isopod rollback --data`",
                old.major, new.major
            )));
        }

        let text = format!(
            "{name} goes from PostgreSQL {} to {}, which cannot read its data. isopod can rehearse \
             the upgrade, stop the application, convert the data, and keep the old as a checkpoint",
            old.major, new.major
        );
        losses.insert(Loss::new(LossClass::Upgrade, name, text));
        let service = name.to_owned();
        Ok(Some(Upgrade { service, target, old, new, is_converted: false, is_installed: false }))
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
fn stored_major(directory: &Path) -> Result<Option<u32>> {
    // A rootless engine cannot enter the directory of another user, and leaves the check to PostgreSQL.
    const UNSEEN: [ErrorKind; 3] =
        [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::PermissionDenied];

    let path = directory.join("PG_VERSION");
    let read = || match path.symlink_metadata() {
        Ok(file) if file.is_file() && file.len() < 16 => std::fs::read(&path),
        Err(error) if !UNSEEN.contains(&error.kind()) => Err(error),
        Ok(_) | Err(_) => Ok(Vec::new()),
    };
    let bytes = read().map_err(FileError::at("cannot read", &path))?;
    Ok(String::from_utf8_lossy(&bytes).trim().parse().ok())
}

/// Returns the versions that have data where the official images and their users put it in a mount.
fn majors_at_usual_places(top: &Path) -> Result<BTreeSet<u32>> {
    let fixed = ["", "data", "pgdata", "data/pgdata"].map(str::to_owned);
    let numbered = (10..100).map(|major: u32| format!("{major}/docker"));
    fixed
        .into_iter()
        .chain(numbered)
        .filter_map(|place| stored_major(&top.join(place)).transpose())
        .collect()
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
    fn data_is_found_at_the_usual_places_only() {
        let top = tempfile::tempdir().expect("a directory");
        for (place, text) in
            [("", "15\n"), ("data", "16\n"), ("18/docker", "18\n"), ("old", "14\n")]
        {
            let directory = top.path().join(place);
            std::fs::create_dir_all(&directory).expect("a directory");
            std::fs::write(directory.join("PG_VERSION"), text).expect("a file");
        }
        assert_eq!(majors_at_usual_places(top.path()).unwrap(), BTreeSet::from([15, 16, 18]));
        assert!(stored_major(&top.path().join("x".repeat(300))).is_err());
    }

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
