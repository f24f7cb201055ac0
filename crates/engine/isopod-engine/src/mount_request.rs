//! Parses the mounts that a user asks for: `-v` and `--mount`.

use crate::container_store::Record;
use crate::directory::make_directory;
use crate::error::{Error, Result};
use crate::{Config, CreateVolume, HostConfig, Mount, MountKind, MountPoint};
use std::path::{Component, Path};

/// The mode of a volume for which none is given: containers share it.
const SHARED_LABEL: &str = "z";

/// A mount point, and how to create its source.
#[derive(Debug, Default)]
pub(crate) struct MountRequest {
    pub(crate) point: MountPoint,
    pub(crate) volume: CreateVolume,
    /// Make the source directory when it is missing.
    pub(crate) create: bool,
}

/// Makes the directories of `-v` again that are gone, as those in `/tmp` are after a reboot.
pub(crate) fn make_bind_sources(host: &HostConfig) -> Result<()> {
    let binds = host.binds.iter().map(|bind| parse_bind(bind, &host.volume_driver));
    let all = binds.chain(host.mounts.iter().map(from_mount)).flatten();
    all.filter(|request| request.create && request.point.kind == MountKind::Bind)
        .try_for_each(|request| make_source(&request.point))
}

pub(crate) fn make_source(point: &MountPoint) -> Result<()> {
    let path = Path::new(&point.source);
    if path.exists() { Ok(()) } else { make_directory(path, 0o755) }
}

/// Returns a mount's target as a clean path. It must be absolute, and not the root.
pub(crate) fn clean_target(path: &str) -> Result<String> {
    let invalid = |why: &str| Error::invalid(format_args!("invalid mount path: '{path}' {why}"));
    if !path.starts_with('/') {
        return Err(invalid("mount path must be absolute"));
    }

    let cleaned = isopod_base::path::clean(path);
    if cleaned == "/" {
        return Err(Error::invalid("invalid volume specification: destination can't be '/'"));
    }
    Ok(cleaned)
}

/// Parses `source:target[:options]`, or `target` alone for an anonymous volume.
pub(crate) fn parse_bind(text: &str, driver: &str) -> Result<MountRequest> {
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

    let destination = clean_target(target).map_err(|error| invalid(&format!(": {error}")))?;
    let mut request = MountRequest {
        point: MountPoint {
            destination,
            mode: options.to_owned(),
            writable: true,
            ..MountPoint::default()
        },
        ..MountRequest::default()
    };

    if source.starts_with('/') {
        request.point.kind = MountKind::Bind;
        request.point.source = isopod_base::path::clean(source);
        request.point.propagation = "rprivate".into();
        request.create = true;
    } else if source.starts_with('.') || source.starts_with('~') {
        return Err(invalid(&format!(
            ": {source:?} includes invalid characters for a local volume name, only \"[a-zA-Z0-9][a-zA-Z0-9_.-]\" are allowed. If you intended to pass a host directory, use absolute path"
        )));
    } else {
        request.point.kind = MountKind::Volume;
        request.point.name = source.to_owned();
        request.point.driver = "local".into();
        if options.is_empty() {
            request.point.mode = SHARED_LABEL.into();
        }
        request.volume.driver = driver.to_owned();
    }

    for option in options.split(',').filter(|option| !option.is_empty()) {
        let is_bind = request.point.kind == MountKind::Bind;
        match option {
            "ro" => request.point.writable = false,
            "rw" => request.point.writable = true,
            "z" | "Z" | "consistent" | "cached" | "delegated" => {}
            "nocopy" if !is_bind => {}
            "bind-nonrecursive" if is_bind => request.point.non_recursive = true,
            "rbind" if is_bind => request.point.non_recursive = false,
            "private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave" => {
                if !is_bind {
                    return Err(invalid(
                        ": invalid mount config for type \"volume\": only a bind mount has a propagation",
                    ));
                }
                request.point.propagation = option.to_owned();
            }
            _ => return Err(invalid(&format!(": invalid mode: {options}"))),
        }
    }
    Ok(request)
}

pub(crate) fn from_mount(mount: &Mount) -> Result<MountRequest> {
    let kind = mount.kind.as_str();
    let invalid =
        |why: String| Error::invalid(format_args!("invalid mount config for type {kind:?}: {why}"));
    if mount.target.is_empty() {
        return Err(invalid("field Target must not be empty".into()));
    }

    let destination = clean_target(&mount.target).map_err(|error| invalid(error.to_string()))?;
    let mut point = MountPoint {
        kind: mount.kind,
        destination,
        writable: !mount.read_only,
        subpath: mount.subpath.clone(),
        ..MountPoint::default()
    };
    let mut request = MountRequest::default();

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
            point.source = isopod_base::path::clean(&mount.source);
            point.propagation = propagation.to_owned();
            point.non_recursive = mount.non_recursive;
            point.read_only_non_recursive = mount.read_only_non_recursive;
            request.create = mount.create_mountpoint;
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
            request.volume = CreateVolume {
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
    request.point = point;
    Ok(request)
}

/// Returns whether a bind mount is `rslave` without being asked to. As in Docker, that holds if it
/// overlaps the data root, as `/` does: a private copy would keep unmounted file systems busy.
pub(crate) fn follows_host_by_default(
    config: &Config,
    record: &Record,
    point: &MountPoint,
) -> bool {
    let (source, root) = (std::path::Path::new(&point.source), &config.data_root);
    let is_in_options = ["private", "shared", "slave"].iter().any(|word| point.mode.contains(word));
    let is_in_mount = record.host.mounts.iter().any(|mount| {
        !mount.propagation.is_empty()
            && clean_target(&mount.target).is_ok_and(|target| target == point.destination)
    });

    point.kind == MountKind::Bind
        && record
            .pod
            .as_ref()
            .is_none_or(|member| member.is_task && !config.is_pod_file(&point.source))
        && (source.starts_with(root) || root.starts_with(source))
        && !is_in_options
        && !is_in_mount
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
