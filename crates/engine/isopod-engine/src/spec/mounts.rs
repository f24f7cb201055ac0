//! The mounts of a container: the kernel's file systems, the engine's small files, the user's own.

use super::init::Init;
use super::namespaces::Namespaces;
use super::{Security, SpecService, prepared};
use crate::container_store::Record;
use crate::error::{Error, Result};
use crate::mount_request::follows_host_by_default;
use crate::plugins::Sandbox;
use crate::{IpcMode, MountKind, MountPoint};
use isopod_oci::runtime::{Mount, NamespaceKind};
use rustix::mount::OpenTreeFlags;
use std::os::fd::OwnedFd;
use std::path::Path;

const SHARED_MEMORY: &str = "/dev/shm";

/// Detached mounts by destination.
pub(super) type Prepared = Vec<(String, OwnedFd)>;

/// Everything that is mounted, in order, and what of it is prepared already.
pub(crate) fn build(
    specs: &SpecService,
    record: &Record,
    namespaces: &Namespaces,
    security: &Security,
    init: Option<&Init>,
) -> Result<(Vec<Mount>, Prepared)> {
    let mut prepared = Prepared::new();
    let mut own = user_mounts(specs, record, &mut prepared)?;
    own.extend(tmpfs_mounts(record));
    if let Some(plugin) = &record.plugin {
        own.extend(Sandbox::new(&specs.config, plugin).mounts()?);
    }

    // Among the user's, which may cover the directory above them.
    let mut files = engine_files(specs, record);
    files.retain(|file| own.iter().all(|mount| mount.destination != file.destination));
    if record.host.readonly_rootfs {
        files.iter_mut().for_each(|file| file.options.push("ro".into()));
    }
    own.extend(files);

    // Shallow paths come first, so that no mount hides a deeper one.
    own.sort_by_key(|mount| Path::new(&mount.destination).components().count());

    let taken = |destination: &str| own.iter().any(|mount| mount.destination == destination);
    if let Some(pid) = namespaces.ipc_of
        && !taken(SHARED_MEMORY)
    {
        let mount = prepared::mount_of(pid, SHARED_MEMORY, OpenTreeFlags::empty())?;
        prepared.push((SHARED_MEMORY.to_owned(), mount));
    }

    let mut mounts: Vec<_> = kernel_mounts(specs, record, namespaces, security)
        .into_iter()
        .filter(|mount| !taken(&mount.destination))
        .collect();
    for (source, destination) in init.into_iter().flat_map(Init::binds) {
        let options = ["bind", "ro", "nosuid", "nodev"];
        mounts.push(bind(&source.to_string_lossy(), destination, &options));
    }

    if record.host.readonly_rootfs {
        for mount in &mut mounts {
            let stays = matches!(
                mount.destination.as_str(),
                "/proc" | "/dev" | "/dev/pts" | "/dev/shm" | "/dev/mqueue"
            );
            if !stays && !mount.options.iter().any(|option| option == "ro") {
                mount.options.retain(|option| option != "rw");
                mount.options.push("ro".into());
            }
        }
    }
    mounts.extend(own);
    Ok((mounts, prepared))
}

impl SpecService {
    /// The files of a container that does not run, as it would see them: `root` with its volumes and
    /// binds in their places, detached. They stay there as long as this very descriptor is open.
    pub(crate) fn view(&self, record: &Record, root: &OwnedFd) -> Result<OwnedFd> {
        // Files can be saved from one that could not start any more.
        let has_files = |point: &&MountPoint| match point.kind {
            MountKind::Tmpfs => false,
            MountKind::Bind => Path::new(&point.source).exists(),
            _ => true,
        };
        let mut mounts = Vec::new();
        for file in engine_files(self, record) {
            if file.source.as_ref().is_some_and(|source| Path::new(source).exists()) {
                mounts.push((file, None));
            }
        }
        for point in record.mounts.iter().filter(has_files) {
            let mut prepared = Prepared::new();
            let mount = user_mount(self, record, point, &mut prepared)?;
            mounts.push((mount, prepared.pop().map(|(_, tree)| tree)));
        }
        mounts.sort_by_key(|(mount, _)| Path::new(&mount.destination).components().count());
        prepared::assemble(root, mounts, record.host.readonly_rootfs)
            .map_err(Error::io(format_args!("mount the files of container {}", record.id)))
    }
}

/// The root's propagation: mounts of the host must be able to arrive where a bind asks for it.
pub(crate) fn root_propagation(record: &Record) -> Option<String> {
    let has = |kinds: [&str; 2]| {
        record.mounts.iter().any(|mount| kinds.contains(&mount.propagation.as_str()))
    };
    // As in dockerd, a plugin's mounts reach the host only if it has a `propagatedMount`.
    let propagates =
        record.plugin.as_ref().is_some_and(|it| !it.config.propagated_mount.is_empty());
    if propagates || has(["shared", "rshared"]) {
        Some("shared".into())
    } else if has(["slave", "rslave"]) {
        Some("rslave".into())
    } else {
        None
    }
}

fn kernel_mounts(
    specs: &SpecService,
    record: &Record,
    namespaces: &Namespaces,
    security: &Security,
) -> Vec<Mount> {
    let access = |writable: bool| if writable { "rw" } else { "ro" };
    let privileged = record.host.privileged;
    let cgroups = access(security.writable_cgroups.unwrap_or(privileged));
    let read_only = access(privileged);
    // These show processes and networks, and so want rights over what they show: without root's
    // rights there are none over the host's.
    let of = |kind, name: &str, directory: &str, options: &[&str]| {
        if specs.config.rootless && namespaces.shares(kind) {
            bind(directory, directory, &[&["rbind"][..], options].concat())
        } else {
            file_system(name, directory, options)
        }
    };
    let hardened = ["nosuid", "noexec", "nodev"];
    let read_only_system = [&hardened[..], &[read_only]].concat();
    let mut mounts = vec![
        of(NamespaceKind::Pid, "proc", "/proc", &hardened),
        file_system("tmpfs", "/dev", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        file_system(
            "devpts",
            "/dev/pts",
            &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"],
        ),
        of(NamespaceKind::Network, "sysfs", "/sys", &read_only_system),
        file_system(
            "cgroup",
            "/sys/fs/cgroup",
            &["nosuid", "noexec", "nodev", "relatime", cgroups],
        ),
    ];

    let shares_ipc = namespaces.shares(NamespaceKind::Ipc);
    if shares_ipc {
        mounts.push(bind("/dev/mqueue", "/dev/mqueue", &["rbind", "nosuid", "noexec", "nodev"]));
        if !Path::new("/dev/mqueue").exists() {
            mounts.pop();
        }
        mounts.push(bind("/dev/shm", "/dev/shm", &["rbind", "nosuid", "noexec", "nodev"]));
    } else {
        mounts.push(file_system("mqueue", "/dev/mqueue", &["nosuid", "noexec", "nodev"]));
        match (&record.host.ipc_mode, namespaces.ipc_of) {
            (IpcMode::None, _) => {}
            (_, Some(_)) => {
                mounts.push(bind(
                    SHARED_MEMORY,
                    SHARED_MEMORY,
                    &["bind", "nosuid", "noexec", "nodev"],
                ));
            }
            _ => {
                let size = format!("size={}", record.host.shm_size_bytes);
                mounts.push(file_system(
                    "tmpfs",
                    "/dev/shm",
                    &["nosuid", "noexec", "nodev", "mode=1777", &size],
                ));
            }
        }
    }
    mounts
}

fn engine_files(specs: &SpecService, record: &Record) -> Vec<Mount> {
    if record.pod.is_some() {
        // The sandbox's files are among its mounts.
        return Vec::new();
    }
    let directory = specs.config.data_dir(&record.id);
    ["resolv.conf", "hostname", "hosts"]
        .into_iter()
        .map(|name| {
            let source = directory.join(name);
            bind(&source.to_string_lossy(), &format!("/etc/{name}"), &["rbind", "rprivate"])
        })
        .collect()
}

fn user_mounts(
    specs: &SpecService,
    record: &Record,
    prepared: &mut Prepared,
) -> Result<Vec<Mount>> {
    record.mounts.iter().map(|point| user_mount(specs, record, point, prepared)).collect()
}

fn user_mount(
    specs: &SpecService,
    record: &Record,
    point: &MountPoint,
    prepared: &mut Prepared,
) -> Result<Mount> {
    let mut options = Vec::new();
    let mut recursive = !point.non_recursive;
    if point.kind == MountKind::Tmpfs {
        let mut mount = file_system("tmpfs", &point.destination, &["noexec", "nosuid", "nodev"]);
        mount.options.extend(point.tmpfs_options.iter().cloned());
        if !point.writable {
            mount.options.push("ro".into());
        }
        return Ok(mount);
    }
    if point.kind == MountKind::Image {
        prepared.push((point.destination.clone(), image_mount(specs, point)?));
        return Ok(bind(&point.name, &point.destination, &["rbind", "rprivate", "rro"]));
    }
    if point.kind == MountKind::Volume {
        let volume = specs.volumes.get(&point.name).ok_or_else(|| Error::no_volume(&point.name))?;
        if !volume.is_of_plugin() && volume.options.contains_key("size") {
            crate::volumes::mount_disk(&volume)?;
        }
        if volume.bound_directory().is_some() {
            options.extend(volume.mount_options().map(str::to_owned));
            // Its own options say whether what is mounted below belongs to it.
            recursive = false;
        }
    } else if std::fs::symlink_metadata(&point.source).is_err() {
        return Err(Error::invalid(format_args!(
            "invalid mount config for type \"bind\": bind source path does not exist: {}",
            point.source
        )));
    }

    let propagation = match check_propagation(point) {
        Ok(()) if !point.propagation.is_empty() => point.propagation.as_str(),
        Err(error) if !follows_host_by_default(&specs.config, record, point) => return Err(error),
        // A default must not fail on a host whose mounts are private.
        Ok(()) | Err(_) => "rprivate",
    };
    let source = point.source.clone();
    if !point.subpath.is_empty() {
        let tree = prepared::below(Path::new(&source), &point.subpath)?;
        prepared.push((point.destination.clone(), tree));
    }

    options.push(if recursive { "rbind" } else { "bind" }.to_owned());
    options.push(propagation.to_owned());
    if !point.writable {
        // The mounts below as well, unless somebody wants it otherwise.
        let top_only =
            point.read_only_non_recursive || point.non_recursive || point.kind == MountKind::Volume;
        options.push(if top_only { "ro" } else { "rro" }.to_owned());
    }
    Ok(Mount {
        destination: point.destination.clone(),
        kind: Some("bind".into()),
        source: Some(source),
        options,
        ..Mount::default()
    })
}

/// Checks that the source's own propagation allows a shared or slave mount.
fn check_propagation(point: &MountPoint) -> Result<()> {
    let (wanted, kinds): (&[&str], _) = match point.propagation.as_str() {
        "shared" | "rshared" => (&["shared:"], "a shared"),
        "slave" | "rslave" => (&["shared:", "master:"], "a shared or slave"),
        _ => return Ok(()),
    };
    let source = std::fs::canonicalize(&point.source)
        .map_err(Error::io(format_args!("look at {}", point.source)))?;
    let table =
        std::fs::read("/proc/self/mountinfo").map_err(Error::io("read /proc/self/mountinfo"))?;
    // ID PARENT DEVICE ROOT MOUNT-POINT OPTIONS [PROPAGATION…] - …
    let mounts = table.split(|byte| *byte == b'\n').filter_map(|line| {
        let mut fields = line.split(|byte| *byte == b' ');
        Some((isopod_base::path::from_mount_table(fields.nth(4)?), fields))
    });
    let mount = mounts
        .filter(|(place, _)| source.starts_with(place))
        .max_by_key(|(place, _)| place.components().count());
    let Some((place, fields)) = mount else { return Ok(()) };
    let mut optional = fields.take_while(|field| *field != b"-");
    if optional.any(|field| wanted.iter().any(|kind| field.starts_with(kind.as_bytes()))) {
        return Ok(());
    }
    Err(Error::invalid(format_args!(
        "path {} is mounted on {} but it is not {kinds} mount",
        point.source,
        place.display()
    )))
}

/// The files of an image, or what is at a path in them.
fn image_mount(specs: &SpecService, point: &MountPoint) -> Result<OwnedFd> {
    let failed = || Error::internal(format_args!("mount image {}", point.source));
    let store = specs.images.store();
    let image = store.resolve(&point.name, None).map_err(|error| failed().because(error))?;
    // The view serves to mount it; what it shows is the image's, which is in use.
    let key = isopod_base::id::full();
    let mounts = store.view(&key, &image).map_err(|error| failed().because(error))?;
    let opened = mounts.open(&isopod_images::MountOptions::default());
    store.snapshots().remove(&key).map_err(|error| failed().because(error))?;
    let tree = opened.map_err(|error| failed().because(error))?;
    if point.subpath.is_empty() {
        return Ok(tree);
    }
    prepared::below_detached(tree, &point.source, &point.subpath)
}

fn tmpfs_mounts(record: &Record) -> Vec<Mount> {
    record
        .host
        .tmpfs
        .iter()
        .map(|(destination, options)| {
            let own: Vec<_> = options.split(',').filter(|option| !option.is_empty()).collect();
            let opposite = |usual: &str| own.contains(&usual.trim_start_matches("no"));
            let usual = ["noexec", "nosuid", "nodev"].into_iter().filter(|usual| !opposite(usual));
            let options: Vec<_> = usual.chain(own.iter().copied()).collect();
            file_system("tmpfs", destination, &options)
        })
        .collect()
}

fn file_system(kind: &str, destination: &str, options: &[&str]) -> Mount {
    Mount {
        destination: destination.into(),
        kind: Some(kind.into()),
        source: Some(if destination == "/dev/shm" { "shm".into() } else { kind.to_owned() }),
        options: options.iter().map(|&option| option.to_owned()).collect(),
        ..Mount::default()
    }
}

fn bind(source: &str, destination: &str, options: &[&str]) -> Mount {
    Mount {
        destination: destination.into(),
        kind: Some("bind".into()),
        source: Some(source.into()),
        options: options.iter().map(|&option| option.to_owned()).collect(),
        ..Mount::default()
    }
}
