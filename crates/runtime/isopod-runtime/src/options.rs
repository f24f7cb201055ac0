//! Typed arguments and results of create, run and exec.

use std::os::fd::OwnedFd;
use std::path::PathBuf;

use isopod_cgroups::SubGroup;
use isopod_oci::runtime::{Process, Spec};

/// The source of the configuration.
#[derive(Debug)]
pub enum Config {
    /// `config.json` of this bundle directory is read.
    Bundle(PathBuf),
    /// Already parsed, with the bundle directory that relative paths are resolved against.
    Parsed {
        /// The configuration.
        spec: Box<Spec>,
        /// The bundle directory.
        bundle: PathBuf,
    },
}

/// Standard input, output and error of a process.
#[derive(Debug, Default)]
pub enum Stdio {
    /// Those of the caller.
    #[default]
    Inherit,
    /// These descriptors.
    Fds {
        /// Standard input.
        stdin: OwnedFd,
        /// Standard output.
        stdout: OwnedFd,
        /// Standard error.
        stderr: OwnedFd,
    },
    /// A new terminal in the container. Its master end is sent over this connected unix
    /// socket, or given to the caller when there is none.
    Terminal {
        /// The socket to which the master end is sent, as with `--console-socket`.
        console_socket: Option<OwnedFd>,
        /// Whether to clear `ONLCR`, so that line feeds get no carriage return. This is for a
        /// caller that copies the output to a raw terminal or a file.
        raw_output: bool,
    },
}

/// Options for creating a container.
#[derive(Debug)]
pub struct CreateOptions {
    /// The configuration.
    pub config: Config,
    /// Standard streams; a terminal exactly if `process.terminal` is set.
    pub stdio: Stdio,
    /// A detached mount (`fsmount(2)`, or `open_tree(2)` with `OPEN_TREE_CLONE`) that becomes
    /// the root file system. It is attached to `root.path` in the container's own mount
    /// namespace only, so that it never exists on the host.
    pub rootfs_mount: Option<OwnedFd>,
    /// Detached mounts that replace the sources of bind mounts, by destination. This is for sources
    /// that the container's process cannot reach.
    pub prepared_mounts: Vec<(String, OwnedFd)>,
    /// File that the init's process id is written to.
    pub pid_file: Option<PathBuf>,
    /// Connected unix socket that the init's pidfd is sent over.
    pub pidfd_socket: Option<OwnedFd>,
    /// The number of descriptors, counted from 3, that the process keeps.
    pub preserve_fds: u32,
    /// Moves the root mount instead of calling `pivot_root(2)`, which a ramdisk needs.
    pub no_pivot: bool,
    /// Leaves the session keyring as it is.
    pub no_new_keyring: bool,
}

impl CreateOptions {
    /// Returns the default options for a bundle directory.
    #[must_use]
    pub fn bundle(bundle: impl Into<PathBuf>) -> Self {
        Self::new(Config::Bundle(bundle.into()))
    }

    /// Returns the default options for a parsed configuration.
    #[must_use]
    pub fn parsed(spec: Spec, bundle: impl Into<PathBuf>) -> Self {
        Self::new(Config::Parsed { spec: Box::new(spec), bundle: bundle.into() })
    }

    fn new(config: Config) -> Self {
        Self {
            config,
            stdio: Stdio::Inherit,
            rootfs_mount: None,
            prepared_mounts: Vec::new(),
            pid_file: None,
            pidfd_socket: None,
            preserve_fds: 0,
            no_pivot: false,
            no_new_keyring: false,
        }
    }
}

/// A newly created container.
#[derive(Debug)]
pub struct Created {
    /// The PID of its init process, which is a child of the caller.
    pub pid: i32,
    /// A pidfd of that process.
    pub pidfd: OwnedFd,
    /// Master end of the terminal, unless it was sent elsewhere.
    pub terminal: Option<OwnedFd>,
    /// Messages for the log about requested settings that were not applied.
    pub warnings: Vec<String>,
}

/// Options for running an additional process in a container.
#[derive(Debug)]
pub struct ExecOptions {
    /// The process. Capabilities, limits and labels that it does not name are those of the
    /// container's own process.
    pub process: Process,
    /// Standard streams; a terminal exactly if `process.terminal` is set.
    pub stdio: Stdio,
    /// File that the process id is written to.
    pub pid_file: Option<PathBuf>,
    /// Connected unix socket that the pidfd is sent over.
    pub pidfd_socket: Option<OwnedFd>,
    /// The number of descriptors, counted from 3, that the process keeps.
    pub preserve_fds: u32,
    /// Goes ahead although the container is paused (the process runs once it is resumed).
    pub ignore_paused: bool,
    /// The sub-cgroups of the container that the process joins.
    pub sub_groups: Vec<SubGroup>,
}

impl ExecOptions {
    /// Returns the default options for a process.
    #[must_use]
    pub fn new(process: Process) -> Self {
        Self {
            process,
            stdio: Stdio::Inherit,
            pid_file: None,
            pidfd_socket: None,
            preserve_fds: 0,
            ignore_paused: false,
            sub_groups: Vec::new(),
        }
    }
}

/// A process that was started in a container.
#[derive(Debug)]
pub struct Exec {
    /// Its PID. The process is a child of the caller.
    pub pid: i32,
    /// A pidfd of the process.
    pub pidfd: OwnedFd,
    /// Master end of the terminal, unless it was sent elsewhere.
    pub terminal: Option<OwnedFd>,
    /// Messages for the log about requested settings that were not applied.
    pub warnings: Vec<String>,
}
