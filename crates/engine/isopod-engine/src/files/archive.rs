//! Files of containers: looking at them, copying them out and in, whole file systems.

use super::FileService;
use crate::background::blocking;
use crate::byte_stream::{StreamReader, written_by};
use crate::container_store::{Container, Record, running_root};
use crate::error::{Error, Result};
use crate::mount_request::make_bind_sources;
use crate::tree::{self, Pack};
use crate::volumes::HeldVolumes;
use crate::{ByteStream, ErrorKind, PathStat, PutArchive, Status};
use isopod_base::times::Timestamp;
use isopod_images::MountOptions;
use rustix::fs::{FileType, OFlags, StatVfsMountFlags, fstat, fstatvfs};
use rustix::io::Errno;
use std::ffi::CString;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

/// A directory tree, and a path in it.
struct ContainerPath {
    root: OwnedFd,
    path: String,
    _volumes: Option<HeldVolumes>,
}

impl FileService {
    /// Returns the status of a path in a container, without following a final link.
    pub async fn stat_path(self: &Arc<Self>, name: &str, path: &str) -> Result<PathStat> {
        let container = self.containers.find(name)?;
        let place = self.place(&container, path).await?;
        let path = path.to_owned();
        let name = name.to_owned();
        blocking(move || stat(&place, &path).map_err(|error| not_there(error, &path, &name))).await
    }

    /// Returns a file or tree of a container as a tar archive.
    pub async fn get_archive(
        self: &Arc<Self>,
        name: &str,
        path: &str,
    ) -> Result<(PathStat, ByteStream)> {
        let container = self.containers.find(name)?;
        let place = self.place(&container, path).await?;
        let path = path.to_owned();
        let container_name = name.to_owned();
        let (stat, place) = blocking(move || {
            let stat =
                stat(&place, &path).map_err(|error| not_there(error, &path, &container_name))?;
            Ok((stat, place))
        })
        .await?;

        // The root's name stays: clients that give it another put that before the slash.
        let called = match stat.name.trim_matches('/') {
            "" => "/".to_owned(),
            name => name.to_owned(),
        };

        let stream = written_by(move |out| {
            // All of it, not only the fields in use: its volumes are needed to the end.
            let place = &place;
            let path = place.path.trim_end_matches('/').trim_end_matches("/.");
            let (above, last) = path.rsplit_once('/').unwrap_or(("", path));
            let (parent, last) = if last.is_empty() || last == "." || last == ".." {
                (tree::open(&place.root, path, OFlags::PATH | OFlags::DIRECTORY)?, ".")
            } else {
                (tree::open(&place.root, above, OFlags::PATH | OFlags::DIRECTORY)?, last)
            };
            let follows = place.path.ends_with('/') || place.path.ends_with("/.");
            let (parent, last) = if follows && last != "." {
                (tree::open(&place.root, path, OFlags::PATH | OFlags::DIRECTORY)?, ".")
            } else {
                (parent, last)
            };

            let what = Pack {
                parent: parent.as_fd(),
                name: &CString::new(last)?,
                called: &called,
                one_mount: false,
            };
            tree::pack(&what, out)
        });
        self.containers.emit(&container, "archive-path", &[]);
        Ok((stat, stream))
    }

    /// Unpacks a tar archive (compressed or not) into a directory of a container.
    pub async fn put_archive(
        self: &Arc<Self>,
        name: &str,
        path: &str,
        options: PutArchive,
        archive: ByteStream,
    ) -> Result<()> {
        let container = self.containers.find(name)?;
        let record = container.record();
        if !record.state.status.is_alive() {
            blocking(move || restore_bind_sources(&record)).await?;
        }

        let place = self.place(&container, path).await?;
        let path = path.to_owned();
        let container_name = name.to_owned();
        let target = Arc::clone(&container);
        blocking(move || {
            let place = &place;
            let directory = tree::open(&place.root, &place.path, OFlags::PATH)
                .map_err(|error| not_there(error, &path, &container_name))?;
            let stat =
                fstat(&directory).map_err(|error| not_there(error, &path, &container_name))?;
            if FileType::from_raw_mode(stat.st_mode) != FileType::Directory {
                return Err(Error::invalid("extraction point is not a directory"));
            }
            if fstatvfs(&directory)
                .is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY))
            {
                return Err(Error::new(
                    ErrorKind::Forbidden,
                    "container rootfs is marked read-only",
                ));
            }

            let user = target.look(|record| record.config.user.clone());
            let owner = if options.for_user && !user.is_empty() {
                let user = crate::spec::find_user(place.root.as_fd(), &user, &[])?;
                Some((user.uid, user.gid))
            } else {
                None
            };

            let archive = StreamReader::new(archive);
            tree::unpack_owned(place.root.as_fd(), &place.path, archive, options, owner).map_err(
                |source| {
                    Error::invalid(format_args!("unpack into {path} of container {container_name}"))
                        .because(source)
                },
            )
        })
        .await?;
        self.containers.emit(&container, "extract-to-dir", &[]);
        Ok(())
    }

    /// Returns the root file system of a container, without its mounts, as a tar archive.
    pub async fn export_container(self: &Arc<Self>, name: &str) -> Result<ByteStream> {
        let container = self.containers.find(name)?;
        let service = Arc::clone(self);
        let target = Arc::clone(&container);
        let root = blocking(move || service.root(&target.record())).await?;
        let stream = written_by(move |out| {
            let what = Pack { parent: root.as_fd(), name: c".", called: "", one_mount: true };
            tree::pack(&what, out)
        });
        self.containers.emit(&container, "export", &[]);
        Ok(stream)
    }

    /// The root file system of a container, whether it runs or not, with what its mounts cover.
    pub(crate) fn root(&self, record: &Record) -> Result<OwnedFd> {
        if record.state.status.is_alive() {
            // What mounts cover stays covered in one that has made a user namespace for itself.
            return crate::spec::mount_of(
                record.state.pid,
                "/",
                rustix::mount::OpenTreeFlags::empty(),
            )
            .or_else(|_| running_root(record));
        }
        let root = self
            .images
            .store()
            .snapshots()
            .mounts(&record.id)
            .and_then(|mounts| mounts.open(&MountOptions::default()))
            .map_err(|source| {
                Error::internal(format_args!("mount the root file system of {}", record.id))
                    .because(source)
            })?;
        if record.state.status == Status::Created && !record.config.working_dir.is_empty() {
            // The first start creates it, but people look for it before. If something is in its
            // way, the start reports that.
            let _ = tree::make_directory(&root, &record.config.working_dir);
        }
        Ok(root)
    }

    /// A path among the files of a container, with all that is mounted there when it runs.
    async fn place(self: &Arc<Self>, container: &Container, path: &str) -> Result<ContainerPath> {
        if path.is_empty() {
            return Err(Error::invalid("path cannot be empty"));
        }
        let mut record = container.record();
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        if record.state.status.is_alive() {
            return Ok(ContainerPath { root: running_root(&record)?, path, _volumes: None });
        }

        let volumes = self.volumes.hold_volumes(record.mounts).await?;
        record.mounts = volumes.points.clone();
        let service = Arc::clone(self);
        blocking(move || {
            // Reading works without these sources, and a write has already checked them.
            // The node has deleted an ended pod's volumes, and some of them were files.
            if record.pod.is_none() {
                if let Err(error) = make_bind_sources(&record.host) {
                    tracing::debug!(container = %record.id, error = %error.full_message(), "a bind source is missing");
                }
                service.networks.provide_before_start(&record, &path);
            }
            let root = service.specs.view(&record, &service.root(&record)?)?;
            Ok(ContainerPath { root, path, _volumes: Some(volumes) })
        })
        .await
    }
}

/// Recreates missing `-v` sources, and refuses other missing bind sources. A file written where
/// such a mount belongs would be hidden by it at the next start.
fn restore_bind_sources(record: &Record) -> Result<()> {
    make_bind_sources(&record.host)?;
    let mut binds = record.mounts.iter().filter(|mount| mount.kind == crate::MountKind::Bind);
    match binds.find(|mount| !std::path::Path::new(&mount.source).exists()) {
        Some(mount) => Err(Error::invalid(format_args!(
            "invalid mount config for type \"bind\": bind source path does not exist: {}",
            mount.source
        ))),
        None => Ok(()),
    }
}

fn stat(place: &ContainerPath, asked: &str) -> Result<PathStat, Errno> {
    // A trailing `/` or `/.` asks for the directory that a final link points to.
    let follows = place.path.ends_with('/') || place.path.ends_with("/.");
    let flags = if follows { OFlags::PATH } else { OFlags::PATH | OFlags::NOFOLLOW };
    let fd = tree::open(&place.root, &place.path, flags)?;
    let stat = fstat(&fd)?;
    let link_target = match FileType::from_raw_mode(stat.st_mode) {
        FileType::Symlink => tree::resolve(&place.root, &place.path),
        _ => String::new(),
    };
    let trimmed = asked.trim_end_matches('/');
    let name = if trimmed.is_empty() { "/" } else { trimmed.rsplit('/').next().unwrap_or("/") };
    Ok(PathStat {
        name: name.to_owned(),
        size: u64::try_from(stat.st_size).unwrap_or(0),
        mode: stat.st_mode,
        mtime: Timestamp::from_nanos(
            i128::from(stat.st_mtime) * 1_000_000_000 + i128::from(stat.st_mtime_nsec),
        ),
        link_target,
    })
}

fn not_there(error: Errno, path: &str, name: &str) -> Error {
    match error {
        Errno::NOTDIR => {
            Error::invalid(format_args!("{path} in container {name}: not a directory"))
        }
        Errno::NOENT | Errno::LOOP => {
            Error::not_found(format_args!("Could not find the file {path} in container {name}"))
        }
        error => Error::internal(format_args!("look up {path} in container {name}"))
            .because(io::Error::from(error)),
    }
}
