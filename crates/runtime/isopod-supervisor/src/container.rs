//! The supervisor's calls to the OCI runtime library.

use crate::config::{Config, file};
use crate::protocol::{Failure, FailureKind};
use crate::server::log_error;
use isopod_oci::runtime::{Process, Spec};
use isopod_runtime::{CreateOptions, ErrorKind, ExecOptions, Runtime, Stdio};
use std::os::fd::OwnedFd;

/// The detached mounts that the engine has passed to the supervisor.
#[derive(Debug, Default)]
pub(crate) struct PassedMounts {
    /// The root file system.
    pub(crate) rootfs: Option<OwnedFd>,
    /// The mounts that [`Config::mounts`] names, in the same order.
    pub(crate) mounts: Vec<OwnedFd>,
}

/// A container that was started.
#[derive(Debug)]
pub(crate) struct Container {
    runtime: Runtime,
    id: String,
}

/// A newly started process, which the caller must reap.
#[derive(Debug)]
pub(crate) struct Spawned {
    pub(crate) pid: i32,
    pub(crate) pidfd: OwnedFd,
    pub(crate) terminal: Option<OwnedFd>,
}

impl Container {
    /// Creates and starts the container. The working directory is its bundle.
    pub(crate) fn start(
        config: &Config,
        spec: Spec,
        passed: PassedMounts,
        stdio: Stdio,
    ) -> Result<(Self, Spawned), Failure> {
        let runtime = runtime(config);
        let bundle = std::env::current_dir().map_err(|error| {
            Failure::other(format!("cannot access the runtime directory: {error}"))
        })?;
        if passed.rootfs.is_some() {
            // The mount point may exist from an earlier start. The runtime reports a missing one.
            let _ = std::fs::create_dir(file::ROOTFS);
        }

        let mut options = CreateOptions::parsed(spec, bundle);
        options.stdio = stdio;
        options.rootfs_mount = passed.rootfs;
        options.prepared_mounts = config.mounts.iter().cloned().zip(passed.mounts).collect();

        let created = runtime.run(&config.id, options).map_err(failure)?;
        let spawned =
            Spawned { pid: created.pid, pidfd: created.pidfd, terminal: created.terminal };
        Ok((Self::existing(config), spawned))
    }

    /// Returns a handle of a container that has already been started.
    pub(crate) fn existing(config: &Config) -> Self {
        Self { runtime: runtime(config), id: config.id.clone() }
    }

    pub(crate) fn exec(&self, process: Process, stdio: Stdio) -> Result<Spawned, Failure> {
        let container = self.runtime.load(&self.id).map_err(failure)?;
        let mut options = ExecOptions::new(process);
        options.stdio = stdio;
        let exec = container.exec(options).map_err(failure)?;
        Ok(Spawned { pid: exec.pid, pidfd: exec.pidfd, terminal: exec.terminal })
    }

    /// Returns the number of processes that the OOM killer has killed, or 0 if that is unknown.
    pub(crate) fn oom_kills(&self) -> u64 {
        self.runtime
            .load(&self.id)
            .and_then(|container| container.cgroup())
            .ok()
            .and_then(|cgroup| cgroup.oom_kills().ok())
            .unwrap_or(0)
    }

    /// Deletes the container's cgroups and state. A container that is already gone is no error.
    pub(crate) fn delete(&self) -> Result<(), Failure> {
        let container = match self.runtime.load(&self.id) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            loaded => loaded.map_err(failure)?,
        };

        for warning in container.delete(true).map_err(failure)? {
            log_error(&self.id, &warning);
        }
        Ok(())
    }
}

fn runtime(config: &Config) -> Runtime {
    Runtime::new(&config.runtime_root).systemd_cgroup(config.systemd_cgroup)
}

fn failure(error: isopod_runtime::Error) -> Failure {
    let kind = match error.kind() {
        ErrorKind::CommandNotFound => FailureKind::CommandNotFound,
        ErrorKind::CommandNotExecutable => FailureKind::CommandNotExecutable,
        ErrorKind::NotFound | ErrorKind::NotRunning => FailureKind::NotRunning,
        ErrorKind::Invalid => FailureKind::Invalid,
        _ => FailureKind::Other,
    };
    Failure::new(kind, isopod_base::chain(&error).to_string())
}
