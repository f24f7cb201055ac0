//! Validating the whole configuration and translating it for the kernel, before anything is
//! created.

mod linux;
mod memory_policy;
mod mounts;
mod process;
mod sysctl;

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use isopod_oci::runtime::{Linux, NamespaceKind, Spec};
use isopod_sys::clone;

use crate::error::{Error, Result};
use crate::mount_options::Propagation;
use crate::options::Config;

pub(crate) use memory_policy::MemoryPolicy;
pub(crate) use mounts::{MountKind, MountPlan};
pub(crate) use process::{Execution, ProcessPlan, every_cpu, lsm_is_enabled};
pub(crate) use sysctl::Sysctl;

/// The source of the container's user namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UserNamespace {
    /// The container stays in the runtime's user namespace.
    Own,
    /// A new one, with mappings.
    New,
    /// Joined by path.
    Joined,
}

/// A namespace to join.
#[derive(Debug)]
pub(crate) struct Joined {
    pub(crate) kind: NamespaceKind,
    pub(crate) path: String,
    pub(crate) file: OwnedFd,
}

/// A checked configuration.
#[derive(Debug)]
pub(crate) struct Plan {
    /// The configuration as it was given, with `linux` and `process` taken out.
    pub(crate) spec: Spec,
    pub(crate) linux: Linux,
    pub(crate) bundle: PathBuf,
    pub(crate) rootfs: PathBuf,
    pub(crate) readonly_root: bool,
    /// The namespaces to create.
    pub(crate) new: Vec<NamespaceKind>,
    /// Namespaces to join.
    pub(crate) joined: Vec<Joined>,
    pub(crate) user: UserNamespace,
    /// Text for `timens_offsets`.
    pub(crate) time_offsets: Option<String>,
    /// `linux.rootfsPropagation`.
    pub(crate) propagation: Option<Propagation>,
    pub(crate) mounts: Vec<MountPlan>,
    pub(crate) sysctls: Vec<Sysctl>,
    pub(crate) process: ProcessPlan,
    pub(crate) warnings: Vec<String>,
}

impl Plan {
    /// Validates a configuration. A `rootless` caller needs a user namespace.
    pub(crate) fn new(config: Config, rootless: bool) -> Result<Self> {
        let (mut spec, bundle) = read(config)?;
        check_version(&spec.oci_version)?;
        let linux = spec.linux.take().unwrap_or_default();
        let process = spec
            .process
            .take()
            .ok_or_else(|| Error::config("process", "process property must not be empty"))?;

        let root = spec.root.as_ref().filter(|root| !root.path.is_empty()).ok_or_else(|| {
            Error::config("root.path", "expected the path of the root file system")
        })?;
        let rootfs = bundle.join(&root.path);
        check_rootfs(&rootfs)?;
        let readonly_root = root.readonly;

        let mut warnings = Vec::new();
        let (new, joined) = linux::namespaces(&linux.namespaces)?;
        let user = linux::user_namespace(&linux, &new, &joined, rootless)?;
        linux::check(&spec, &linux, &|kind| isolated(&new, &joined, kind))?;
        let time_offsets = linux::time_offsets(&linux, &new)?;

        let propagation = linux::propagation(&linux)?;
        let mounts = mounts::plan(&spec.mounts, (&bundle, &rootfs), &linux, &mut warnings)?;
        if !mounts.is_empty() && !isolated(&new, &joined, NamespaceKind::Mount) {
            return Err(Error::config("mounts", "unable to mount without a private MNT namespace"));
        }

        let sysctls = sysctl::plan(&linux, &spec, &|kind| isolated(&new, &joined, kind), &joined)?;
        let execution = Execution {
            personality: linux::personality(&linux)?,
            memory_policy: memory_policy::plan(&linux)?,
        };
        let process = ProcessPlan::new("process", &process, execution, &mut warnings)?;

        Ok(Self {
            spec,
            linux,
            bundle,
            rootfs,
            readonly_root,
            new,
            joined,
            user,
            time_offsets,
            propagation,
            mounts,
            sysctls,
            process,
            warnings,
        })
    }

    /// Returns whether the container creates or joins a namespace of this kind.
    pub(crate) fn isolated(&self, kind: NamespaceKind) -> bool {
        isolated(&self.new, &self.joined, kind)
    }

    pub(crate) fn is_new(&self, kind: NamespaceKind) -> bool {
        self.new.contains(&kind)
    }

    /// Returns the namespace flags for `clone3(2)`.
    ///
    /// The cgroup namespace is created later, once the process is in its cgroups. So is a time
    /// namespace with offsets, which can be written only while it has no process.
    pub(crate) fn clone_flags(&self) -> u64 {
        self.new
            .iter()
            .map(|kind| match kind {
                NamespaceKind::Pid => clone::NEW_PID,
                NamespaceKind::Network => clone::NEW_NETWORK,
                NamespaceKind::Mount => clone::NEW_MOUNT,
                NamespaceKind::Ipc => clone::NEW_IPC,
                NamespaceKind::Uts => clone::NEW_UTS,
                NamespaceKind::User => clone::NEW_USER,
                NamespaceKind::Time if self.time_offsets.is_none() => clone::NEW_TIME,
                NamespaceKind::Time | NamespaceKind::Cgroup => 0,
            })
            .fold(0, |flags, flag| flags | flag)
    }

    /// Returns whether an intermediate process must join namespaces before the container's is
    /// cloned.
    ///
    /// A PID namespace applies only to later children. A joined user namespace must be entered
    /// before it can own the new namespaces, and a new one has no rights over existing ones.
    pub(crate) fn needs_intermediate(&self) -> bool {
        self.joined
            .iter()
            .any(|joined| matches!(joined.kind, NamespaceKind::User | NamespaceKind::Pid))
            || (self.user == UserNamespace::New && !self.joined.is_empty())
    }

    /// Returns the host UID of the container's root, if it is known.
    pub(crate) fn host_root(&self) -> Option<u32> {
        match self.user {
            UserNamespace::Own => Some(0),
            UserNamespace::New => crate::mapping::to_host(&self.linux.uid_mappings, 0),
            UserNamespace::Joined => None,
        }
    }

    /// Returns whether the container's mounts are to propagate to the host.
    pub(crate) fn shares_mounts(&self) -> bool {
        self.propagation.is_some_and(|root| root.kind == isopod_sys::mount_attr::SHARED)
    }
}

fn isolated(new: &[NamespaceKind], joined: &[Joined], kind: NamespaceKind) -> bool {
    new.contains(&kind) || joined.iter().any(|joined| joined.kind == kind)
}

/// Returns the configuration and the bundle's absolute path.
fn read(config: Config) -> Result<(Spec, PathBuf)> {
    let (spec, bundle) = match config {
        Config::Parsed { spec, bundle } => (*spec, bundle),
        Config::Bundle(bundle) => {
            let path = bundle.join("config.json");
            let bytes = std::fs::read(&path).map_err(Error::file("open", &path))?;
            let spec = Spec::parse(&bytes).map_err(|source| Error::Parse { path, source })?;
            (spec, bundle)
        }
    };
    let bundle = std::path::absolute(&bundle).map_err(Error::file("find", &bundle))?;
    Ok((spec, bundle))
}

/// Accepts any 1.x version, because the specification is compatible within a major version.
fn check_version(version: &str) -> Result<()> {
    if version.is_empty() || version.starts_with("1.") {
        return Ok(());
    }
    Err(Error::config("ociVersion", format!("{version:?} is not supported, expected 1.x.y")))
}

fn check_rootfs(path: &Path) -> Result<()> {
    let about = |reason: String| {
        Error::config("root.path", format!("invalid rootfs {}: {reason}", path.display()))
    };
    match std::fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => Ok(()),
        Ok(_) => Err(about("not a directory".into())),
        Err(error) => Err(about(error.to_string())),
    }
}

#[cfg(test)]
mod tests;
