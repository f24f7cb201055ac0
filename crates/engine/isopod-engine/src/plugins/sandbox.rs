//! The hidden container in which a managed plugin runs, and the directories that it shares with
//! the host. `DESIGN.md` draws them.

use crate::container_store::Record;
use crate::directory::make_directory;
use crate::error::{Error, Result};
use crate::tree::is_mount_point;
use crate::{Config, ContainerConfig, DeviceMapping, HostConfig, LogConfig, ManagedPlugin};
use crate::{IpcMode, NetworkMode, PidMode, PluginMount, Resources, RestartPolicy};
use isopod_base::files::ignore_missing;
use isopod_oci::runtime::Mount;
use rustix::fs::CWD;
use rustix::mount::{MountPropagationFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directory in which a plugin creates its socket.
const SOCKETS: &str = "/run/docker/plugins";
/// The directory in which a log plugin finds its FIFOs.
pub(super) const FIFOS: &str = "/run/docker/logging";

/// The name of the directory that a plugin sees at its `propagatedMount`.
pub(super) const PROPAGATED: &str = "propagated-mount";

const CLONE: OpenTreeFlags = OpenTreeFlags::OPEN_TREE_CLONE.union(OpenTreeFlags::OPEN_TREE_CLOEXEC);

/// A managed plugin, and its places on the host.
#[derive(Clone, Debug)]
pub(crate) struct Sandbox {
    pub(super) plugin: Arc<ManagedPlugin>,
    pub(super) data_dir: PathBuf,
    run_dir: PathBuf,
}

impl Sandbox {
    pub(crate) fn new(config: &Config, plugin: &Arc<ManagedPlugin>) -> Self {
        Self {
            plugin: Arc::clone(plugin),
            data_dir: config.data_root.join("plugins").join(&plugin.id),
            // The short ID, since a socket's path has at most 107 bytes.
            run_dir: config.exec_root.join("plugins").join(&plugin.id[..12]),
        }
    }

    pub(super) fn rootfs(&self) -> PathBuf {
        self.data_dir.join(&self.plugin.rootfs)
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.sockets().join(self.plugin.config.interface.socket.trim_start_matches('/'))
    }

    fn sockets(&self) -> PathBuf {
        self.run_dir.join("sockets")
    }

    pub(super) fn fifos(&self) -> PathBuf {
        self.run_dir.join("logging")
    }

    /// The mount point at which the plugin's mounts appear. It is not in the data root, so that no
    /// removal of a directory there can reach a server's files.
    fn shared(&self) -> PathBuf {
        self.run_dir.join("mounts")
    }

    /// Creates the shared directories, and returns the root file system as a detached mount. Blocks.
    pub(crate) fn prepare(&self) -> Result<OwnedFd> {
        // A killed plugin leaves its socket, and could not bind it again.
        let socket = self.socket();
        ignore_missing(std::fs::remove_dir_all(self.sockets()))
            .map_err(Error::io(format_args!("remove {}", socket.display())))?;
        make_directory(&self.run_dir, 0o700)?;
        make_directory(&self.sockets(), 0o755)?;
        make_directory(&self.fifos(), 0o755)?;

        // The mounts of a plugin that has crashed stay, since its successor may count on them.
        if self.lacks_shared_mount() {
            let source = self.data_dir.join(PROPAGATED);
            make_directory(&source, 0o755)?;
            make_directory(&self.shared(), 0o755)?;
            share(&source, &self.shared())
                .map_err(Error::io(format_args!("share {}", self.shared().display())))?;
        }

        let rootfs = self.rootfs();
        let root = rustix::mount::open_tree(CWD, &rootfs, CLONE).map_err(io::Error::from);
        root.map_err(Error::io(format_args!("mount {}", rootfs.display())))
    }

    fn lacks_shared_mount(&self) -> bool {
        !self.plugin.config.propagated_mount.is_empty() && !is_mount_point(CWD, self.shared())
    }

    /// Takes the shared mount from a running plugin, if this engine has another mount namespace
    /// than the one that started it. The copy is a peer of the plugin's. Blocks.
    pub(super) fn adopt_shared_mount(&self, pid: i32) -> Result<()> {
        if !self.lacks_shared_mount() {
            return Ok(());
        }
        let inside = &self.plugin.config.propagated_mount;
        let tree = crate::spec::mount_of(pid, inside, OpenTreeFlags::AT_RECURSIVE)?;
        let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
        let moved = rustix::mount::move_mount(tree, c"", CWD, self.shared(), flags);
        moved.map_err(|error| Error::internal(format_args!("share {inside}")).because(error))
    }

    /// Unmounts and removes the run-time directory of a plugin that has stopped. Blocks.
    pub(super) fn release(&self) -> Result<()> {
        let release = || {
            let shared = self.shared();
            let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
            while is_mount_point(CWD, &shared) {
                // Below a shared bind of the host's directory, unmounting would reach the original too.
                rustix::mount::mount_change(&shared, private)?;
                rustix::mount::unmount(&shared, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW)?;
            }
            // This fails rather than delete a volume's files.
            ignore_missing(std::fs::remove_dir(shared))?;
            ignore_missing(std::fs::remove_dir_all(&self.run_dir))
        };
        release().map_err(Error::io(format_args!("remove {}", self.run_dir.display())))
    }

    /// Returns the mounts of the plugin's container, beyond those that every container has.
    pub(crate) fn mounts(&self) -> Result<Vec<Mount>> {
        let bind = |source: PathBuf, destination: &str, propagation: &str| Mount {
            destination: destination.to_owned(),
            kind: Some("bind".into()),
            source: Some(source.to_string_lossy().into_owned()),
            options: vec!["rbind".into(), propagation.into()],
            ..Mount::default()
        };
        let settings = self.plugin.settings();

        let mut mounts = Vec::new();
        if !settings.propagated_mount.is_empty() {
            mounts.push(bind(self.shared(), &settings.propagated_mount, "rshared"));
        }
        for mount in settings.mounts {
            mounts.extend(own_mount(mount)?);
        }
        mounts.push(bind(self.sockets(), SOCKETS, "rprivate"));
        mounts.push(bind(self.fifos(), FIFOS, "rprivate"));
        Ok(mounts)
    }

    /// Splits a path that the plugin has reported into a directory of the host and the rest.
    fn locate(&self, inside: &Path) -> (PathBuf, PathBuf) {
        let inside = isopod_base::path::clean_path(&Path::new("/").join(inside));
        let propagated = &self.plugin.config.propagated_mount;
        match inside.strip_prefix(propagated) {
            Ok(rest) if !propagated.is_empty() => (self.shared(), rest.to_owned()),
            _ => (self.rootfs(), inside.iter().skip(1).collect()),
        }
    }

    /// Translates a path that the plugin has reported. An empty one stays empty.
    pub(super) fn host_path(&self, inside: &Path) -> PathBuf {
        if inside.as_os_str().is_empty() {
            return PathBuf::new();
        }
        let (directory, rest) = self.locate(inside);
        directory.join(rest)
    }

    /// Returns the source for a container's mount. No link may lead it out of the plugin's files,
    /// since the user has consented to no other path of the host. Blocks.
    pub(super) fn mount_source(&self, inside: &Path) -> Result<PathBuf> {
        let (directory, rest) = self.locate(inside);
        let failed =
            || format!("plugin {} has reported the mount point {inside:?}", self.plugin.name);
        let directory = directory.canonicalize().map_err(Error::io(failed()))?;
        let source = directory.join(rest).canonicalize().map_err(Error::io(failed()))?;

        if inside.as_os_str().is_empty() || !source.starts_with(directory) {
            return Err(Error::internal(format_args!(
                "{}, which is not among its files",
                failed()
            )));
        }
        Ok(source)
    }
}

/// Binds `source` at `target`, in a peer group of its own: mounts below `target` must not appear
/// below `source` too, as they would on a host whose mounts are shared.
fn share(source: &Path, target: &Path) -> io::Result<()> {
    rustix::mount::mount_bind(source, target)?;
    rustix::mount::mount_change(target, MountPropagationFlags::PRIVATE)?;
    Ok(rustix::mount::mount_change(target, MountPropagationFlags::SHARED)?)
}

/// Converts a mount of the configuration. An optional bind has an empty source until it is set.
///
/// The runtime would resolve a relative source in the bundle, which holds the supervisor's socket.
fn own_mount(mount: PluginMount) -> Result<Option<Mount>> {
    let PluginMount { name, source, destination, r#type, options, settable: _, description: _ } =
        mount;
    let is_bind = options.iter().chain([&r#type]).any(|it| matches!(it.as_str(), "bind" | "rbind"));
    let source = match source {
        Some(source) if !is_bind || source.starts_with('/') => source,
        Some(source) if source.is_empty() => return Ok(None),
        _ => {
            return Err(Error::invalid(format_args!(
                "the mount at {destination} needs an absolute source: set {name}.source"
            )));
        }
    };
    let kind = Some(r#type);
    Ok(Some(Mount { destination, kind, source: Some(source), options, ..Mount::default() }))
}

impl Record {
    /// Makes this the record of a plugin's container. Only its state stays as it is.
    pub(super) fn set_plugin(&mut self, plugin: ManagedPlugin) {
        let settings = plugin.settings();
        self.config = ContainerConfig {
            env: settings.environment(),
            entrypoint: Some(settings.entrypoint),
            cmd: Some(settings.args.value),
            working_dir: settings.work_dir,
            stop_timeout: Some(10),
            ..ContainerConfig::default()
        };

        let linux = settings.linux;
        let paths = linux.devices.into_iter().flat_map(|it| it.path).filter(|it| !it.is_empty());
        let device = |path_on_host| DeviceMapping { path_on_host, ..DeviceMapping::default() };
        let all_devices = linux.allow_all_devices.then(|| "a *:* rwm".to_owned());
        let is_on_host = settings.network.r#type == "host";
        self.host = HostConfig {
            restart_policy: if plugin.enabled { RestartPolicy::Always } else { RestartPolicy::No },
            network_mode: if is_on_host { NetworkMode::Host } else { NetworkMode::None },
            pid_mode: if settings.pid_host { PidMode::Host } else { PidMode::Private },
            ipc_mode: if settings.ipc_host { IpcMode::Host } else { IpcMode::Private },
            cap_add: linux.capabilities,
            resources: Resources {
                devices: paths.map(device).collect(),
                device_cgroup_rules: all_devices.into_iter().collect(),
                ..Resources::default()
            },
            // As in dockerd: the default AppArmor profile forbids every mount.
            security_opt: vec!["seccomp=unconfined".into(), "apparmor=unconfined".into()],
            log: LogConfig {
                driver: "json-file".into(),
                options: [("max-size".into(), "10m".into()), ("max-file".into(), "2".into())]
                    .into(),
            },
            shm_size_bytes: 64 << 20,
            init: Some(false),
            ..HostConfig::default()
        };

        self.id.clone_from(&plugin.id);
        self.name.clone_from(&plugin.name);
        self.plugin = Some(Arc::new(plugin));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reported_path_stays_among_the_plugins_files() {
        let root = tempfile::tempdir().expect("directory");
        let top = root.path().canonicalize().expect("exists");
        let mut plugin =
            ManagedPlugin { id: "a".repeat(64), rootfs: "root".into(), ..ManagedPlugin::default() };
        plugin.config.propagated_mount = "/mnt/".into();
        let config = Config::in_directories(top.join("data"), top.join("run"));
        let sandbox = Sandbox::new(&config, &Arc::new(plugin));
        for directory in [sandbox.shared().join("v"), sandbox.rootfs().join("mnt2")] {
            std::fs::create_dir_all(directory).expect("writable");
        }
        std::os::unix::fs::symlink(&top, sandbox.shared().join("link")).expect("writable");

        for (reported, expected) in [
            ("/mnt/v", Some(sandbox.shared().join("v"))),
            ("/mnt/../../mnt2", Some(sandbox.rootfs().join("mnt2"))),
            ("/mnt/link", None),
            ("/mnt/missing", None),
            ("", None),
        ] {
            assert_eq!(sandbox.mount_source(Path::new(reported)).ok(), expected, "{reported}");
        }
    }
}
