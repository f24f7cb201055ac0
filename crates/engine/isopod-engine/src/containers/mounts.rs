//! Where the files of a container come from: binds, volumes, tmpfs, and volumes of others.

use super::Record;
use crate::engine::blocking;
use crate::error::{Error, Result};
use crate::{CreateVolume, Engine, HostConfig, Mount, MountKind, MountPoint};
use rustix::fs::{Mode, OFlags, ResolveFlags};
use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::path::{Component, Path};

/// The mode of a volume for which none is given: containers share it.
const SHARED_LABEL: &str = "z";

/// A mount point with what is to be done for it.
#[derive(Debug, Default)]
struct Wanted {
    point: MountPoint,
    volume: CreateVolume,
    /// Make the source directory when it is missing.
    create: bool,
}

impl Engine {
    /// Resolves all that a container mounts, and makes the volumes that are missing.
    pub(crate) async fn resolve_mounts(&self, record: &Record) -> Result<Vec<MountPoint>> {
        let mut wanted: BTreeMap<String, Wanted> = BTreeMap::new();
        for from in &record.host.volumes_from {
            for point in self.mounts_of(from)? {
                wanted.insert(point.destination.clone(), Wanted { point, ..Wanted::default() });
            }
        }
        let mut own: BTreeMap<String, Wanted> = BTreeMap::new();
        for bind in &record.host.binds {
            add(&mut own, parse_bind(bind, &record.host.volume_driver)?)?;
        }
        for mount in &record.host.mounts {
            add(&mut own, from_mount(mount)?)?;
        }
        for target in record.host.tmpfs.keys() {
            let target = clean(target)?;
            if own.contains_key(&target) {
                return Err(Error::invalid(format_args!("Duplicate mount point: {target}")));
            }
        }
        for Wanted { point, .. } in own.values_mut() {
            if self.follows_host_by_default(record, point) {
                point.propagation = "rslave".to_owned();
            }
        }
        wanted.extend(own);
        for target in &record.config.volumes {
            let target = clean(target)?;
            if wanted.contains_key(&target) || record.host.tmpfs.contains_key(&target) {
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
            wanted.insert(target, Wanted { point, volume, create: false });
        }
        let mut points = Vec::with_capacity(wanted.len());
        for (_, wanted) in wanted {
            points.push(self.realize(wanted).await?);
        }
        Ok(points)
    }

    /// Returns whether a bind mount is `rslave` without being asked to. As in Docker, that holds if it
    /// overlaps the data root, as `/` does: a private copy would keep unmounted file systems busy.
    pub(crate) fn follows_host_by_default(&self, record: &Record, point: &MountPoint) -> bool {
        let (source, root) = (std::path::Path::new(&point.source), &self.config.data_root);
        let is_in_options = ["private", "shared", "slave"].iter().any(|it| point.mode.contains(it));
        let is_in_mount = record.host.mounts.iter().any(|mount| {
            !mount.propagation.is_empty()
                && clean(&mount.target).is_ok_and(|it| it == point.destination)
        });

        point.kind == MountKind::Bind
            && record
                .pod
                .as_ref()
                .is_none_or(|member| member.is_task && !self.is_pod_file(&point.source))
            && (source.starts_with(root) || root.starts_with(source))
            && !is_in_options
            && !is_in_mount
    }

    async fn realize(&self, wanted: Wanted) -> Result<MountPoint> {
        let mut point = wanted.point;
        match point.kind {
            MountKind::Bind if wanted.create => make_source(&point)?,
            MountKind::Bind if std::fs::symlink_metadata(&point.source).is_err() => {
                return Err(Error::invalid(format_args!(
                    "invalid mount config for type \"bind\": bind source path does not exist: {}",
                    point.source
                )));
            }
            MountKind::Volume if point.source.is_empty() => {
                point.anonymous = point.name.is_empty();
                let plain = matches!(wanted.volume.driver.as_str(), "" | "local")
                    && wanted.volume.options.is_empty();
                let volume = match (point.anonymous, plain) {
                    (true, true) => self.make_anonymous_volume(&wanted.volume)?,
                    (true, false) => {
                        self.make_volume(isopod_base::id::full(), true, wanted.volume).await?
                    }
                    (false, _) => {
                        self.make_volume(point.name.clone(), false, wanted.volume).await?
                    }
                };
                point.source = volume.mountpoint.to_string_lossy().into_owned();
                if let Some(directory) = volume.bound_directory() {
                    point.source.clone_from(directory);
                }
                point.writable &= !volume.is_read_only();
                point.name = volume.name;
                point.driver = volume.driver;
            }
            MountKind::Image => {
                // No "not found": a client would take it for the container's image.
                let image = self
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
    pub(crate) fn inherited_volumes(&self, record: &Record) -> Vec<String> {
        let host = &record.host;
        let is_named = |name: &String| {
            host.mounts.iter().any(|mount| mount.source == *name)
                || host.binds.iter().any(|bind| bind.split(':').next() == Some(name))
        };

        let mut names = Vec::new();
        for from in &host.volumes_from {
            let container = from.rsplit_once(':').map_or(from.as_str(), |(name, _)| name);
            if let Ok(other) = self.containers.find(container) {
                names.extend(other.look(Record::anonymous_volumes));
            }
        }
        names.retain(|name| !is_named(name));
        names
    }

    /// The mount points of another container, by `NAME[:ro|rw]`.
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
        // No "not found": a client would take it for the image's.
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

    /// Copies what the image has at the place of an empty volume into it.
    pub(crate) async fn fill_volumes(
        &self,
        record: &Record,
        mounts: isopod_images::Mounts,
    ) -> Result<()> {
        let mut points = self.fillable(record)?;
        points.retain(|point| {
            self.needs_mounting(point) || within_volume(point).as_ref().is_some_and(is_empty)
        });
        if points.is_empty() {
            return Ok(());
        }
        let (root, mut points) = blocking(move || {
            let root = mounts.open(&isopod_images::MountOptions::default()).map_err(|source| {
                Error::internal("mount the image for its volumes").because(source)
            })?;
            // A server need not be up for a volume that has nothing to get.
            points
                .retain(|point| crate::tree::open(&root, &point.destination, OFlags::PATH).is_ok());
            Ok((root, points))
        })
        .await?;
        self.mount_volumes(&mut points, &record.id).await?;
        let targets = points.clone();
        let outcome = blocking(move || {
            for point in targets {
                if let Some(directory) = within_volume(&point).filter(is_empty) {
                    super::archive::copy_up(&root, &point.destination, &directory)?;
                }
            }
            Ok(())
        })
        .await;
        self.unmount_volumes(&points, &record.id).await;
        outcome
    }

    /// The volumes of a container that get the image's files if they are empty.
    fn fillable(&self, record: &Record) -> Result<Vec<MountPoint>> {
        let no_copy = |destination: &str| {
            let is_it = |target: &str| clean(target).is_ok_and(|target| target == destination);
            let bind_says = record.host.binds.iter().any(|bind| {
                let parts: Vec<_> = bind.split(':').collect();
                parts.get(1).is_some_and(|target| is_it(target))
                    && parts.get(2).is_some_and(|m| m.split(',').any(|o| o == "nocopy"))
            });
            let mount_says = record.host.mounts.iter().any(|m| m.no_copy && is_it(&m.target));
            bind_says || mount_says
        };
        let mut shared = Vec::new();
        for from in &record.host.volumes_from {
            shared.extend(self.mounts_of(from)?.into_iter().map(|point| point.name));
        }
        // A pod's volumes arrive as binds, and the pod lists those that are Docker-style volumes.
        let listed = record.pod.as_ref().and_then(|pod| pod.annotations.get("isopod.io/populate"));
        let listed: Vec<String> =
            listed.and_then(|list| serde_json::from_str(list).ok()).unwrap_or_default();
        let is_listed = |point: &MountPoint| {
            point.writable
                && listed.iter().flat_map(|it| clean(it)).any(|it| it == point.destination)
        };
        Ok(record
            .mounts
            .iter()
            .filter(|point| point.kind == MountKind::Volume || is_listed(point))
            .filter(|point| !no_copy(&point.destination))
            .filter(|point| !shared.contains(&point.name))
            .filter(|point| !self.volumes.get(&point.name).is_some_and(|one| one.is_read_only()))
            .cloned()
            .collect())
    }
}

/// Makes the directories of `-v` again that are gone, as those in `/tmp` are after a reboot.
pub(super) fn make_bind_sources(host: &HostConfig) -> Result<()> {
    let binds = host.binds.iter().map(|bind| parse_bind(bind, &host.volume_driver));
    let all = binds.chain(host.mounts.iter().map(from_mount)).flatten();
    all.filter(|wanted| wanted.create && wanted.point.kind == MountKind::Bind)
        .try_for_each(|wanted| make_source(&wanted.point))
}

fn make_source(point: &MountPoint) -> Result<()> {
    let path = Path::new(&point.source);
    if path.exists() { Ok(()) } else { crate::engine::make_directory(path, 0o755) }
}

/// The directory of a volume that is mounted, if there is one: links cannot lead out of it.
fn within_volume(point: &MountPoint) -> Option<OwnedFd> {
    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    let volume = rustix::fs::open(point.source.as_str(), flags, Mode::empty()).ok()?;
    if point.subpath.is_empty() {
        return Some(volume);
    }
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    rustix::fs::openat2(&volume, point.subpath.as_str(), flags, Mode::empty(), resolve).ok()
}

fn is_empty(directory: &OwnedFd) -> bool {
    rustix::fs::Dir::read_from(directory).is_ok_and(|entries| {
        entries.flatten().all(|entry| matches!(entry.file_name().to_bytes(), b"." | b".."))
    })
}

fn add(wanted: &mut BTreeMap<String, Wanted>, new: Wanted) -> Result<()> {
    let target = new.point.destination.clone();
    match wanted.insert(target.clone(), new) {
        Some(_) => Err(Error::invalid(format_args!("Duplicate mount point: {target}"))),
        None => Ok(()),
    }
}

/// An absolute path without `.`, `..` and double slashes; not the root.
fn clean(path: &str) -> Result<String> {
    let invalid = |why: &str| Error::invalid(format_args!("invalid mount path: '{path}' {why}"));
    if !path.starts_with('/') {
        return Err(invalid("mount path must be absolute"));
    }
    let mut parts = Vec::new();
    for component in Path::new(path).components() {
        match component {
            Component::Normal(part) => parts.push(part.to_string_lossy()),
            Component::ParentDir => {
                parts.pop();
            }
            _ => {}
        }
    }
    if parts.is_empty() {
        return Err(Error::invalid("invalid volume specification: destination can't be '/'"));
    }
    Ok(format!("/{}", parts.join("/")))
}

/// `source:target[:options]`, or `target` alone for an anonymous volume.
fn parse_bind(text: &str, driver: &str) -> Result<Wanted> {
    let invalid =
        |why: &str| Error::invalid(format_args!("invalid volume specification: '{text}'{why}"));
    let parts: Vec<_> = text.split(':').collect();
    let (source, target, options) = match parts[..] {
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return Err(invalid("")),
    };
    if target.is_empty() || (parts.len() > 1 && source.is_empty()) {
        return Err(invalid(""));
    }
    let destination = clean(target).map_err(|error| invalid(&format!(": {error}")))?;
    let mut wanted = Wanted {
        point: MountPoint {
            destination,
            mode: options.to_owned(),
            writable: true,
            ..MountPoint::default()
        },
        ..Wanted::default()
    };
    if source.starts_with('/') {
        wanted.point.kind = MountKind::Bind;
        wanted.point.source = normal(source);
        wanted.point.propagation = "rprivate".into();
        wanted.create = true;
    } else if source.starts_with('.') || source.starts_with('~') {
        return Err(invalid(&format!(
            ": {source:?} includes invalid characters for a local volume name, only \"[a-zA-Z0-9][a-zA-Z0-9_.-]\" are allowed. If you intended to pass a host directory, use absolute path"
        )));
    } else {
        wanted.point.kind = MountKind::Volume;
        wanted.point.name = source.to_owned();
        wanted.point.driver = "local".into();
        if options.is_empty() {
            wanted.point.mode = SHARED_LABEL.into();
        }
        wanted.volume.driver = driver.to_owned();
    }
    for option in options.split(',').filter(|option| !option.is_empty()) {
        let is_bind = wanted.point.kind == MountKind::Bind;
        match option {
            "ro" => wanted.point.writable = false,
            "rw" => wanted.point.writable = true,
            "z" | "Z" | "consistent" | "cached" | "delegated" => {}
            "nocopy" if !is_bind => {}
            "bind-nonrecursive" if is_bind => wanted.point.non_recursive = true,
            "rbind" if is_bind => wanted.point.non_recursive = false,
            "private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave" if is_bind => {
                wanted.point.propagation = option.to_owned();
            }
            _ => return Err(invalid(&format!(": invalid mode: {options}"))),
        }
    }
    Ok(wanted)
}

/// Without `.`, `..` and a slash at the end.
fn normal(path: &str) -> String {
    clean(path).unwrap_or_else(|_| "/".into())
}

fn from_mount(mount: &Mount) -> Result<Wanted> {
    let kind = mount.kind.as_str();
    let invalid =
        |why: String| Error::invalid(format_args!("invalid mount config for type {kind:?}: {why}"));
    if mount.target.is_empty() {
        return Err(invalid("field Target must not be empty".into()));
    }
    let destination = clean(&mount.target).map_err(|error| invalid(error.to_string()))?;
    let mut point = MountPoint {
        kind: mount.kind,
        destination,
        writable: !mount.read_only,
        subpath: mount.subpath.clone(),
        ..MountPoint::default()
    };
    let mut wanted = Wanted::default();
    match mount.kind {
        MountKind::Bind => {
            if !mount.source.starts_with('/') {
                return Err(invalid(format!(
                    "invalid mount path: '{}' mount path must be absolute",
                    mount.source
                )));
            }
            let propagation =
                if mount.propagation.is_empty() { "rprivate" } else { &mount.propagation };
            if !["private", "rprivate", "shared", "rshared", "slave", "rslave"]
                .contains(&propagation)
            {
                return Err(invalid(format!("invalid propagation mode: {propagation}")));
            }
            point.source = normal(&mount.source);
            point.propagation = propagation.to_owned();
            point.non_recursive = mount.non_recursive;
            point.read_only_non_recursive = mount.read_only_non_recursive;
            wanted.create = mount.create_mountpoint;
        }
        MountKind::Volume => {
            if mount.source.starts_with('/') {
                return Err(invalid(format!(
                    "{:?} includes invalid characters for a local volume name",
                    mount.source
                )));
            }
            if Path::new(&mount.subpath).components().any(|c| !matches!(c, Component::Normal(_))) {
                return Err(invalid("subpath must be a relative path within the volume".into()));
            }
            point.name.clone_from(&mount.source);
            point.driver = "local".into();
            point.mode = SHARED_LABEL.into();
            wanted.volume = CreateVolume {
                name: mount.source.clone(),
                driver: mount.volume_driver.clone(),
                options: mount.volume_options.clone(),
                labels: mount.volume_labels.clone(),
            };
        }
        MountKind::Tmpfs => {
            if !mount.source.is_empty() {
                return Err(invalid("field Source must not be specified".into()));
            }
            if mount.tmpfs_size_bytes > 0 {
                point.tmpfs_options.push(format!("size={}", mount.tmpfs_size_bytes));
            }
            if mount.tmpfs_mode != 0 {
                point.tmpfs_options.push(format!("mode={:o}", mount.tmpfs_mode));
            }
            point.tmpfs_options.extend(mount.tmpfs_options.iter().cloned());
        }
        MountKind::Image => {
            let mut parts = Path::new(&mount.subpath).components();
            if parts.any(|part| !matches!(part, Component::Normal(_))) {
                return Err(invalid("subpath must be a relative path within the volume".into()));
            }
            point.source.clone_from(&mount.source);
            point.writable = false;
        }
    }
    wanted.point = point;
    Ok(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binds_are_read() {
        let bind = parse_bind("/src/../a:/dst/:ro,rslave", "").expect("valid").point;
        assert_eq!(
            (
                bind.source.as_str(),
                bind.destination.as_str(),
                bind.writable,
                bind.propagation.as_str()
            ),
            ("/a", "/dst", false, "rslave")
        );
        let volume = parse_bind("data:/d", "").expect("valid").point;
        assert_eq!((volume.kind, volume.name.as_str()), (MountKind::Volume, "data"));
        assert_eq!(parse_bind("/d", "").expect("valid").point.name, "");
        for bad in [
            "",
            ":/d",
            "a:b:c:d",
            "/a:b",
            "/a:/",
            "/a:/b:foo",
            "./x:/y",
            "v:/d:rslave",
            "/a:/b:nocopy",
        ] {
            assert!(parse_bind(bad, "").is_err(), "{bad}");
        }
    }
}
