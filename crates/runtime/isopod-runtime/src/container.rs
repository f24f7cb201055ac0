//! The set of containers under one root directory, and the handle of one container.

use std::path::{Path, PathBuf};

use isopod_oci::runtime::{LinuxResources, Status};
use rustix::process::Signal;

use crate::error::{Error, Result};
use crate::options::{CreateOptions, Created, Exec, ExecOptions};
use crate::state::State;
use crate::{create, exec, lifecycle};

/// The length of the longest ID. An ID names a directory and cgroups, so this is `NAME_MAX`.
const ID_LIMIT: usize = 255;

/// The containers whose state is stored under one directory.
#[derive(Debug, Clone)]
pub struct Runtime {
    root: PathBuf,
    systemd_cgroup: bool,
    rootless: Option<bool>,
}

impl Runtime {
    /// Returns a runtime that stores its state under `root`. The directory is created on first use.
    #[must_use]
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into(), systemd_cgroup: false, rootless: None }
    }

    /// Selects the systemd cgroup driver instead of cgroupfs.
    #[must_use]
    pub fn systemd_cgroup(mut self, on: bool) -> Self {
        self.systemd_cgroup = on;
        self
    }

    /// Overrides the detection of rootless mode, which looks at the effective UID and the user
    /// namespace.
    ///
    /// In rootless mode, a permission error is ignored unless it concerns a requested setting.
    #[must_use]
    pub fn rootless(mut self, on: Option<bool>) -> Self {
        self.rootless = on;
        self
    }

    /// The directory that holds the state.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Creates a container, whose process waits for [`Container::start`].
    pub fn create(&self, id: &str, options: CreateOptions) -> Result<Created> {
        create::create(self, id, options, create::Mode::Create)
    }

    /// Creates a container and starts its process.
    pub fn run(&self, id: &str, options: CreateOptions) -> Result<Created> {
        create::create(self, id, options, create::Mode::Run)
    }

    /// Loads a container, including one that is still being created.
    pub fn load(&self, id: &str) -> Result<Container> {
        check_id(id)?;
        let directory = self.directory(id);
        match State::read(&directory)? {
            Some(state) => Ok(Container { directory, state: Box::new(state) }),
            None => Err(Error::NotFound { id: id.to_owned() }),
        }
    }

    /// Removes the directory that a crash during `create` left without a state, which
    /// [`Runtime::load`] does not find. Returns whether there was one.
    pub fn delete_remains(&self, id: &str) -> Result<bool> {
        check_id(id)?;
        lifecycle::delete_remains(&self.directory(id))
    }

    /// Lists the containers, sorted by ID. A state that cannot be read gives an error in its place.
    pub fn list(&self) -> Result<Vec<(String, Result<Container>)>> {
        let entries = match std::fs::read_dir(&self.root) {
            Ok(entries) => entries,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(Error::file("read", &self.root)(error)),
        };

        let mut ids = Vec::new();
        for entry in entries {
            let entry = entry.map_err(Error::file("read", &self.root))?;
            if let Ok(name) = entry.file_name().into_string()
                && check_id(&name).is_ok()
                && entry.path().is_dir()
            {
                ids.push(name);
            }
        }
        ids.sort_unstable();

        Ok(ids
            .into_iter()
            .filter_map(|id| match self.load(&id) {
                // It was deleted meanwhile, or has no state yet.
                Err(Error::NotFound { .. }) => None,
                loaded => Some((id, loaded)),
            })
            .collect())
    }

    pub(crate) fn directory(&self, id: &str) -> PathBuf {
        self.root.join(id)
    }

    pub(crate) fn uses_systemd(&self) -> bool {
        self.systemd_cgroup
    }

    pub(crate) fn is_rootless(&self) -> bool {
        self.rootless.unwrap_or_else(|| {
            !rustix::process::geteuid().is_root() || isopod_cgroups::in_user_namespace()
        })
    }
}

/// One container.
#[derive(Debug)]
pub struct Container {
    directory: PathBuf,
    state: Box<State>,
}

impl Container {
    /// Returns the container's ID.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.state.id
    }

    /// Returns the container's stored state.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the directory that holds the container's state.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the current lifecycle status.
    pub fn status(&self) -> Result<Status> {
        lifecycle::status(self)
    }

    /// Returns the state in the OCI format, for the `state` command and for hooks.
    pub fn oci_state(&self) -> Result<isopod_oci::runtime::State> {
        let status = self.status()?;
        Ok(lifecycle::oci_state(&self.state, status, self.state.pid))
    }

    /// Returns the PID of the init process, or `None` once it has exited.
    pub fn init(&self) -> Result<Option<i32>> {
        Ok(lifecycle::live_init(&self.state)?.map(|_| self.state.pid))
    }

    /// Starts the process of a created container.
    pub fn start(&self) -> Result<()> {
        lifecycle::start(self)
    }

    /// Sends a signal to the init, or with `all` to every process of the container.
    pub fn kill(&self, signal: Signal, all: bool) -> Result<()> {
        lifecycle::kill(self, signal, all)
    }

    /// Deletes a stopped or created container. With `force`, a running one is killed first.
    ///
    /// Returns a warning for each `poststop` hook that failed. The specification requires the caller
    /// to log them.
    pub fn delete(self, force: bool) -> Result<Vec<String>> {
        lifecycle::delete(self, force)
    }

    /// Runs an additional process in the container.
    pub fn exec(&self, options: ExecOptions) -> Result<Exec> {
        exec::exec(self, options)
    }

    /// Freezes the container's processes.
    pub fn pause(&self) -> Result<()> {
        lifecycle::pause(self)
    }

    /// Thaws the container's processes.
    pub fn resume(&self) -> Result<()> {
        lifecycle::resume(self)
    }

    /// Changes the container's resource limits.
    pub fn update(&self, resources: &LinuxResources) -> Result<()> {
        Ok(self.cgroup()?.apply(resources)?)
    }

    /// Returns the PIDs of all the container's processes, including those in sub-cgroups.
    pub fn processes(&self) -> Result<Vec<i32>> {
        lifecycle::processes(self)
    }

    /// Returns the manager of the container's cgroups, which has statistics, OOM events and paths.
    pub fn cgroup(&self) -> Result<isopod_cgroups::Manager> {
        match &self.state.cgroup {
            Some(paths) => Ok(isopod_cgroups::Manager::load(paths)?),
            None => Err(Error::unsupported(
                "cgroups",
                format!("container {:?} has none", self.state.id),
            )),
        }
    }
}

/// Checks that `id` is safe as a directory name. The allowed characters are runc's.
pub(crate) fn check_id(id: &str) -> Result<()> {
    let reason = if id.is_empty() {
        "expected at least one character"
    } else if id.len() > ID_LIMIT {
        "expected at most 255 characters"
    } else if id == "." || id == ".." || id.starts_with('.') {
        "must not begin with a dot"
    } else if !id
        .bytes()
        .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'+' | b'-' | b'.'))
    {
        "expected only letters, digits, _, +, - and ."
    } else {
        return Ok(());
    };
    Err(Error::InvalidId { id: id.to_owned(), reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_names_of_directories_and_nothing_else() {
        for id in ["a", "A.b_c+d-9", "x..y", "9"] {
            assert!(check_id(id).is_ok(), "{id}");
        }
        for id in ["", ".", "..", ".cache", "a/b", "../a", "a b", "ä", "a\0"] {
            assert!(check_id(id).is_err(), "{id}");
        }
        assert!(check_id(&"a".repeat(256)).is_err());
    }
}
