//! Resolves a new container's mounts, and fills its empty volumes from the image.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::path::Path;

use isopod_sys::rooted::openat2;
use rustix::fs::{Mode, OFlags, ResolveFlags};

use super::ContainerCreator;
use crate::background::blocking;
use crate::container_store::{Record, VolumeClaims};
use crate::error::{Error, Result};
use crate::mount_request::{
    MountRequest, clean_target, follows_host_by_default, from_mount, make_source, parse_bind,
};
use crate::{CreateVolume, MountKind, MountPoint};

/// The pod annotation that lists, as a JSON array, the mount targets to fill from the image.
const POPULATE_ANNOTATION: &str = "isopod.io/populate";

impl ContainerCreator {
    /// Resolves all that a container mounts, and makes the volumes that are missing. After a
    /// failure, the record has the mounts that were resolved until then.
    pub(super) async fn resolve_mounts(
        &self,
        record: &mut Record,
        claims: &VolumeClaims<'_>,
    ) -> Result<()> {
        let mut requested: BTreeMap<String, MountRequest> = BTreeMap::new();
        for from in &record.host.volumes_from {
            for point in self.mounts_of(from)? {
                requested.insert(
                    point.destination.clone(),
                    MountRequest { point, ..MountRequest::default() },
                );
            }
        }

        // The container's own mounts replace the inherited ones.
        requested.extend(self.own_mounts(record)?);

        // Each `VOLUME` that nothing covers gets an anonymous volume.
        for target in &record.config.volumes {
            let target = clean_target(target)?;
            if requested.contains_key(&target) || record.host.tmpfs.contains_key(&target) {
                continue;
            }
            let point = MountPoint {
                kind: MountKind::Volume,
                destination: target.clone(),
                driver: "local".into(),
                writable: true,
                anonymous: true,
                ..MountPoint::default()
            };
            let driver = record.host.volume_driver.clone();
            let volume = CreateVolume { driver, ..CreateVolume::default() };
            requested.insert(target, MountRequest { point, volume, create: false });
        }

        for requested in requested.into_values() {
            let point = self.realize(requested, claims).await?;
            record.mounts.push(point);
        }
        Ok(())
    }

    /// Returns a container's own binds and mounts by destination. No two may have the same one.
    fn own_mounts(&self, record: &Record) -> Result<BTreeMap<String, MountRequest>> {
        let mut own: BTreeMap<String, MountRequest> = BTreeMap::new();
        for bind in &record.host.binds {
            add(&mut own, parse_bind(bind, &record.host.volume_driver)?)?;
        }
        for mount in &record.host.mounts {
            add(&mut own, from_mount(mount)?)?;
        }
        for target in record.host.tmpfs.keys() {
            let target = clean_target(target)?;
            if own.contains_key(&target) {
                return Err(Error::invalid(format_args!("Duplicate mount point: {target}")));
            }
        }

        for MountRequest { point, .. } in own.values_mut() {
            if follows_host_by_default(&self.config, record, point) {
                point.propagation = "rslave".to_owned();
            }
        }
        Ok(own)
    }

    /// Creates or finds the source of a mount.
    async fn realize(
        &self,
        requested: MountRequest,
        claims: &VolumeClaims<'_>,
    ) -> Result<MountPoint> {
        let mut point = requested.point;
        match point.kind {
            MountKind::Bind if requested.create => make_source(&point)?,
            MountKind::Bind => check_bind_source(&point.source)?,
            MountKind::Volume if point.source.is_empty() => {
                point.anonymous = point.name.is_empty();
                let plain = matches!(requested.volume.driver.as_str(), "" | "local")
                    && requested.volume.options.is_empty();

                let name =
                    if point.anonymous { isopod_base::id::full() } else { point.name.clone() };
                self.volumes.claim(claims, &name).await;
                let volume = if point.anonymous && plain {
                    self.volumes.make_anonymous_volume(name, &requested.volume)?
                } else {
                    self.volumes.make_volume(name, point.anonymous, requested.volume).await?
                };

                point.source = volume.mountpoint.to_string_lossy().into_owned();
                if let Some(directory) = volume.bound_directory() {
                    point.source.clone_from(directory);
                }
                point.writable &= !volume.is_read_only();
                point.name = volume.name;
                point.driver = volume.driver;
            }
            // A volume that already has a source comes from `--volumes-from`.
            MountKind::Volume => {
                self.volumes.claim(claims, &point.name).await;
                // The other container may have been removed with its volumes before the claim.
                if self.volumes.get(&point.name).is_none() {
                    return Err(Error::conflict(format_args!(
                        "cannot inherit volume {}: it has been removed",
                        point.name
                    )));
                }
            }
            MountKind::Image => {
                // A client would read `NotFound` as "the container's own image is missing".
                let image = self
                    .images
                    .find_image(&point.source, None)
                    .await
                    .map_err(|error| Error::invalid(error.full_message()))?;
                point.name = image.id.to_string();
            }
            _ => {}
        }
        Ok(point)
    }

    /// Returns the anonymous volumes of the containers in `--volumes-from`, except those that this
    /// container also mounts by name.
    pub(super) fn inherited_volumes(&self, record: &Record) -> Vec<String> {
        let host = &record.host;
        let is_named = |name: &String| {
            host.mounts.iter().any(|mount| mount.source == *name)
                || host.binds.iter().any(|bind| bind.split(':').next() == Some(name))
        };

        let mut names = Vec::new();
        for from in &host.volumes_from {
            let container = from.rsplit_once(':').map_or(from.as_str(), |(name, _)| name);
            // If that container is gone by now, its volumes count as named, so `rm -v` keeps them.
            if let Ok(other) = self.containers.find(container) {
                names.extend(other.look(Record::anonymous_volumes));
            }
        }
        names.retain(|name| !is_named(name));
        names
    }

    /// Returns the mount points of another container, given as `NAME[:ro|rw]`.
    fn mounts_of(&self, from: &str) -> Result<Vec<MountPoint>> {
        let (name, mode) = match from.rsplit_once(':') {
            Some((name, mode)) => (name, mode),
            None => (from, ""),
        };
        let read_only = match mode {
            "" | "rw" | "z" | "Z" => false,
            "ro" => true,
            other => {
                return Err(Error::invalid(format_args!(
                    "invalid volumes-from specification: {from}: invalid mode: {other}"
                )));
            }
        };
        // A client would read `NotFound` as "the container's image is missing".
        let other =
            self.containers.find(name).map_err(|error| Error::invalid(error.full_message()))?;
        let Record { mounts: mut points, pod, .. } = other.record();
        if let Some(pod) = pod {
            // Like Docker's own /etc files and secrets, those of a pod are not volumes.
            points.retain(|point| {
                let is_of_node = pod.mounts.iter().any(|mount| mount.target == point.destination);
                let is_of_sandbox = Path::new(&point.source).starts_with(&self.config.exec_root);
                point.kind != MountKind::Bind || !(is_of_node || is_of_sandbox)
            });
        }
        for point in &mut points {
            point.writable &= !read_only;
            point.anonymous = false;
        }
        Ok(points)
    }

    /// Fills each empty volume with the files that the image has at its destination.
    pub(super) async fn fill_volumes(
        &self,
        record: &Record,
        mounts: isopod_images::Mounts,
    ) -> Result<()> {
        let mut points = self.fillable(record)?;
        points.retain(|point| {
            self.volumes.needs_mounting(point) || open_volume(point).as_ref().is_some_and(is_empty)
        });
        if points.is_empty() {
            return Ok(());
        }

        let (root, mut points) = blocking(move || {
            let root = mounts.open(&isopod_images::MountOptions::default()).map_err(|source| {
                Error::internal("mount the image for its volumes").because(source)
            })?;
            // If the destination cannot be opened in the image, there is nothing to copy. That
            // volume is not mounted, so its server need not be up.
            points
                .retain(|point| crate::tree::open(&root, &point.destination, OFlags::PATH).is_ok());
            Ok((root, points))
        })
        .await?;

        self.volumes.mount_volumes(&mut points, &record.id).await?;
        let targets = points.clone();
        let outcome = blocking(move || {
            for point in targets {
                if let Some(directory) = open_volume(&point).filter(is_empty) {
                    tracing::debug!(volume = %point.name, "copying the image's files to the volume");
                    crate::tree::copy_up(&root, &point.destination, &directory)?;
                }
            }
            Ok(())
        })
        .await;
        self.volumes.unmount_volumes(&points, &record.id).await;
        outcome
    }

    /// Returns the volumes that get the image's files if they are empty.
    fn fillable(&self, record: &Record) -> Result<Vec<MountPoint>> {
        let mut shared = Vec::new();
        for from in &record.host.volumes_from {
            shared.extend(self.mounts_of(from)?.into_iter().map(|point| point.name));
        }

        let listed = populated_targets(record);
        let is_listed = |point: &MountPoint| {
            point.writable
                && listed
                    .iter()
                    .flat_map(|path| clean_target(path))
                    .any(|path| path == point.destination)
        };

        Ok(record
            .mounts
            .iter()
            .filter(|point| point.kind == MountKind::Volume || is_listed(point))
            .filter(|point| !has_no_copy(record, &point.destination))
            .filter(|point| !shared.contains(&point.name))
            .filter(|point| !self.volumes.get(&point.name).is_some_and(|one| one.is_read_only()))
            .cloned()
            .collect())
    }
}

/// Checks that the source of a bind mount exists.
fn check_bind_source(source: &str) -> Result<()> {
    let Err(error) = std::fs::symlink_metadata(source) else { return Ok(()) };
    let reason = match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => {
            format!("bind source path does not exist: {source}")
        }
        _ => format!("stat {source}: {error}"),
    };
    Err(Error::invalid(format_args!("invalid mount config for type \"bind\": {reason}")))
}

/// Returns the targets of the pod's mounts that are Docker-style volumes. All of a pod's volumes
/// arrive as binds, so only its annotation tells them apart.
fn populated_targets(record: &Record) -> Vec<String> {
    let annotation = record.pod.as_ref().and_then(|pod| pod.annotations.get(POPULATE_ANNOTATION));
    let Some(list) = annotation else { return Vec::new() };
    serde_json::from_str::<Vec<String>>(list).unwrap_or_else(|error| {
        tracing::warn!(%error, annotation = POPULATE_ANNOTATION, "ignoring an invalid annotation");
        Vec::new()
    })
}

/// Returns whether the mount at `destination` has the option `nocopy`.
fn has_no_copy(record: &Record, destination: &str) -> bool {
    let is_destination =
        |target: &str| clean_target(target).is_ok_and(|clean| clean == destination);
    let in_binds = record.host.binds.iter().any(|bind| {
        let parts: Vec<&str> = bind.split(':').collect();
        let [_source, target, options, ..] = parts[..] else { return false };
        is_destination(target) && options.split(',').any(|option| option == "nocopy")
    });
    in_binds
        || record.host.mounts.iter().any(|mount| mount.no_copy && is_destination(&mount.target))
}

/// Opens a volume's directory, or its subpath, which links cannot lead out of. `None` after any
/// failure: the volume is then not filled, and a start reports a source that it cannot mount.
fn open_volume(point: &MountPoint) -> Option<OwnedFd> {
    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    let volume = rustix::fs::open(point.source.as_str(), flags, Mode::empty()).ok()?;
    if point.subpath.is_empty() {
        return Some(volume);
    }
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    openat2(&volume, point.subpath.as_str(), flags, Mode::empty(), resolve).ok()
}

/// Returns whether a directory is known to be empty. A failed listing does not count as empty,
/// since the image's files must not be copied over a volume's data.
fn is_empty(directory: &OwnedFd) -> bool {
    let Ok(mut entries) = rustix::fs::Dir::read_from(directory) else { return false };
    entries.all(|read| read.is_ok_and(|entry| matches!(entry.file_name().to_bytes(), b"." | b"..")))
}

fn add(requested: &mut BTreeMap<String, MountRequest>, new: MountRequest) -> Result<()> {
    let target = new.point.destination.clone();
    match requested.insert(target.clone(), new) {
        Some(_) => Err(Error::invalid(format_args!("Duplicate mount point: {target}"))),
        None => Ok(()),
    }
}
