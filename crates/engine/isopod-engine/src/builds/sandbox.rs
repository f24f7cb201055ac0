//! `RUN` in a container: the same confinement as any container of the engine, under a helper
//! process that ends with the engine.

use super::{BuildService, limits};
use crate::container_store::Record;
use crate::directory::make_directory;
use crate::error::{Error, Result};
use crate::{
    Config, ContainerConfig, ContainerState, HostConfig, NetworkMode, PutArchive, spec, tree,
};
use isopod_base::times::Timestamp;
use isopod_build::{
    BorderError, Cancel, Exit, Fetched, Launch, MountSource, Sandbox, Sandboxes, Stream, Unpack,
};
use isopod_dockerfile::{Network, Security};
use isopod_network::{METADATA_ADDRESSES, METADATA_LABEL};
use isopod_oci::runtime::Mount;
use std::io::{Read, Write};
use std::os::fd::BorrowedFd;
use std::path::PathBuf;
use std::sync::Arc;

/// Runs a build's `RUN` steps, and fetches and unpacks files for it.
pub(super) struct StepRunner {
    pub(super) service: Arc<BuildService>,
    /// The host configuration for every container of the build.
    pub(super) host: HostConfig,
    pub(super) hostname: String,
    /// Whether `RUN` and `ADD` are kept from the cloud's metadata service.
    pub(super) closes_metadata: bool,
    /// Whether a step may ask for the host's network, if the build does not have that anyway.
    pub(super) allows_host_network: bool,
    pub(super) runtime: tokio::runtime::Handle,
}

fn text(error: Error) -> BorderError {
    BorderError::new(error.full_message())
}

impl Sandboxes for StepRunner {
    fn run(
        &self,
        sandbox: Sandbox<'_>,
        cancel: &Cancel,
        output: &mut dyn FnMut(Stream, &[u8]),
    ) -> Result<Exit, BorderError> {
        let place = StepDirectories::make(&self.service.config, sandbox.id).map_err(text)?;
        let mut record = self.record(&sandbox).map_err(text)?;
        let limit_bytes = self.service.specs.host_of_services().and_then(|host| {
            limits::confine(
                &mut record.host,
                host,
                crate::host::available_memory(),
                crate::host::free_swap(),
            )
        });
        let joined =
            self.runtime.block_on(self.service.networks.join_step(&mut record)).map_err(text)?;
        let outcome = self.service.run_step(&place, &record, sandbox, cancel, output);
        self.runtime.block_on(self.service.networks.leave_step(&joined));
        match (outcome?, limit_bytes) {
            (Exit { is_out_of_memory: true, .. }, Some(limit_bytes)) => {
                Err(BorderError::new(limits::out_of_memory(limit_bytes)))
            }
            (exit, _) => Ok(exit),
        }
    }

    fn owner(&self, root: BorrowedFd<'_>, user: &str) -> Result<(u32, u32), BorderError> {
        spec::owner(root, user).map_err(text)
    }

    fn unpack(
        &self,
        root: BorrowedFd<'_>,
        target: &str,
        archive: &mut (dyn Read + Send),
        unpack: Unpack,
    ) -> Result<(), BorderError> {
        let options = PutArchive { copy_owners: unpack.owner.is_none(), ..PutArchive::default() };
        tree::unpack_owned(root, target, archive, options, unpack.owner)
            .map_err(|error| BorderError::new(isopod_base::chain(&error).to_string()))
    }

    fn fetch(
        &self,
        url: &str,
        out: &mut dyn Write,
        cancel: &Cancel,
    ) -> Result<Fetched, BorderError> {
        let is_closed = self.closes_metadata && self.host.network_mode != NetworkMode::Host;
        let closed: &[_] = if is_closed { &METADATA_ADDRESSES } else { &[] };
        let mut download =
            self.runtime.block_on(self.service.download(url, closed)).map_err(text)?;
        let fetched = Fetched {
            name: download.name.clone(),
            modified: download.modified.as_deref().and_then(crate::times::http_date),
        };
        loop {
            if cancel.is_cancelled() {
                return Err(BorderError::new("the build was cancelled"));
            }
            let piece = self
                .runtime
                .block_on(download.chunk())
                .map_err(|error| BorderError::new(isopod_base::chain(&error).to_string()))?;
            let Some(piece) = piece else { return Ok(fetched) };
            out.write_all(&piece).map_err(|error| BorderError::new(error.to_string()))?;
        }
    }

    fn scratch(&self) -> PathBuf {
        self.service.storage.scratch.clone()
    }
}

impl StepRunner {
    /// The container that a command runs in; it is never recorded.
    fn record(&self, sandbox: &Sandbox<'_>) -> Result<Record> {
        let mut host = self.host.clone();
        match sandbox.network {
            Network::Default => {}
            Network::None => host.network_mode = NetworkMode::None,
            Network::Host if self.allows_host_network || host.network_mode == NetworkMode::Host => {
                host.network_mode = NetworkMode::Host;
            }
            Network::Host => {
                return Err(Error::invalid(
                    "network.host is not allowed: a compose file names it in build.entitlements, and \
                     a limited socket needs containers:host-namespaces",
                ));
            }
        }
        host.network_mode = self.service.step_network(&host)?;
        host.privileged = sandbox.security == Security::Insecure;
        self.service.specs.fill_namespaces(&mut host);
        // No container can join a step, whatever the engine's default is.
        host.ipc_mode = self.host.ipc_mode.clone();
        if host.shm_size_bytes == 0 {
            host.shm_size_bytes = self.service.settings.shm_size_bytes();
        }
        let closure = self.closes_metadata.then(|| (METADATA_LABEL.to_owned(), "false".to_owned()));
        Ok(Record {
            id: sandbox.id.to_owned(),
            name: String::new(),
            created: Some(Timestamp::now()),
            image_id: String::new(),
            pod: None,
            plugin: None,
            memo: String::new(),
            overlay: crate::Overlay::default(),
            config: ContainerConfig {
                hostname: self.hostname.clone(),
                user: sandbox.user.clone(),
                env: sandbox.env.clone(),
                cmd: Some(sandbox.args.clone()),
                working_dir: sandbox.cwd.clone(),
                labels: closure.into_iter().collect(),
                ..ContainerConfig::default()
            },
            host,
            mounts: Vec::new(),
            inherited_volumes: Vec::new(),
            networks: crate::ContainerNetworks::default(),
            state: ContainerState::default(),
        })
    }
}

impl BuildService {
    /// The network that a step gets.
    fn step_network(&self, host: &HostConfig) -> Result<NetworkMode> {
        let mode = match &host.network_mode {
            NetworkMode::Default => self.config.default_network.clone(),
            other => other.clone(),
        };
        if let NetworkMode::Named(name) = &mode {
            self.networks.find(name)?;
        }
        Ok(mode)
    }

    pub(super) fn check_step_network(&self, host: &HostConfig) -> Result<()> {
        self.step_network(host).map(|_| ())
    }

    fn run_step(
        &self,
        place: &StepDirectories<'_>,
        record: &Record,
        sandbox: Sandbox<'_>,
        cancel: &Cancel,
        output: &mut dyn FnMut(Stream, &[u8]),
    ) -> Result<Exit, BorderError> {
        use std::os::fd::AsFd;
        self.networks.write_files(record).map_err(text)?;
        let (mut spec, shared) = self.specs.build(record, sandbox.root.as_fd()).map_err(text)?;
        // Mounts of images and of other containers' memory, which a step has none of.
        if !shared.is_empty() {
            return Err(BorderError::new("a build step cannot share mounts of containers"));
        }

        // As in BuildKit, a mount never hides one below it, whichever is written first.
        let mut requested = sandbox.mounts;
        requested.sort_by(|left, right| left.target.cmp(&right.target));
        let mut mounts = Vec::new();
        for mounted in requested {
            let mount = match mounted.source {
                MountSource::Tree(fd, path) => {
                    let source = Launch::mount_path(&place.bundle, mounts.len());
                    mounts.push((fd, path));
                    bind(&source.to_string_lossy(), mounted.target, mounted.read_only)
                }
                MountSource::Tmpfs(size) => tmpfs(mounted.target, size),
            };
            spec.mounts.push(mount);
        }
        let config = place.bundle.join(isopod_supervisor::file::SPEC);
        let bytes = serde_json::to_vec(&spec).expect("plain data");
        std::fs::write(&config, bytes)
            .map_err(|error| BorderError::new(format!("write {}: {error}", config.display())))?;
        let launch = Launch {
            program: &self.launcher.program_path(),
            id: sandbox.id,
            runtime_root: self.runtime.root().to_path_buf(),
            systemd_cgroup: self.config.systemd_cgroups,
            bundle: &place.bundle,
            root: sandbox.root,
            mounts,
        };
        isopod_build::launch_step(launch, cancel, output)
    }
}

fn bind(source: &str, target: String, read_only: bool) -> Mount {
    let mut options = vec!["rbind".to_owned(), "rprivate".to_owned()];
    if read_only {
        options.push("ro".to_owned());
    }
    Mount {
        destination: target,
        kind: Some("bind".into()),
        source: Some(source.to_owned()),
        options,
        ..Mount::default()
    }
}

fn tmpfs(target: String, size: Option<u64>) -> Mount {
    let mut options = vec!["nosuid".to_owned(), "nodev".to_owned(), "mode=1777".to_owned()];
    options.extend(size.map(|size| format!("size={size}")));
    Mount {
        destination: target,
        kind: Some("tmpfs".into()),
        source: Some("tmpfs".into()),
        options,
        ..Mount::default()
    }
}

/// The directories of a step; like those of a container that no record names, so that the next
/// start of the engine removes what a crash leaves.
struct StepDirectories<'a> {
    config: &'a Config,
    id: String,
    bundle: PathBuf,
}

impl<'a> StepDirectories<'a> {
    fn make(config: &'a Config, id: &str) -> Result<Self> {
        let bundle = config.exec_dir(id);
        make_directory(&bundle, 0o700)?;
        let place = Self { config, id: id.to_owned(), bundle };
        make_directory(&config.data_dir(id), 0o710)?;
        Ok(place)
    }
}

impl Drop for StepDirectories<'_> {
    fn drop(&mut self) {
        for path in [self.config.data_dir(&self.id), self.bundle.clone()] {
            if let Err(error) = std::fs::remove_dir_all(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove the directory until the engine restarts");
            }
        }
    }
}
