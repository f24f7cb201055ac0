//! Starting supervisor processes.

use crate::config::Config;
use crate::directory::make_directory;
use crate::error::{Error, Result};
use isopod_base::files::ignore_missing;
use isopod_supervisor::{Mode, file};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;

/// Starts supervisors.
#[derive(Debug)]
pub(crate) struct Launcher {
    /// The program, opened so that nobody can overwrite it through a supervisor's `/proc/PID/exe`.
    program: OwnedFd,
    /// Held while the init is copied. A second copy would unlink the first, and the kernel refuses
    /// to mount an unlinked file that a starting container has opened.
    init_copy: Mutex<()>,
}

/// A supervisor that was started.
#[derive(Debug)]
pub(crate) struct Launched {
    pub(crate) child: Child,
}

impl Launched {
    /// Kills a supervisor whose container has not started.
    pub(crate) fn kill(&mut self) {
        if let Err(error) = self.child.kill() {
            tracing::warn!(%error, "failed to kill the supervisor");
        }
    }

    /// Collects the exit status of a supervisor that is ending. Blocks.
    pub(crate) fn wait(mut self) {
        match self.child.wait() {
            Ok(status) => tracing::debug!(%status, "the supervisor has exited"),
            Err(error) => tracing::debug!(%error, "failed to reap the supervisor"),
        }
    }
}

impl Launcher {
    pub(crate) fn new(config: &Config) -> Result<Self> {
        let program = match &config.program {
            Some(path) => std::fs::File::open(path).map(OwnedFd::from),
            None => isopod_sys::sealed_exe::open(),
        };
        // Orphans of supervisors that are killed come to the engine, which reaps them.
        rustix::process::set_child_subreaper(Some(rustix::process::getpid())).map_err(|error| {
            Error::internal("become a child subreaper").because(std::io::Error::from(error))
        })?;
        let program = program.map_err(Error::io("open the engine's executable"))?;
        Ok(Self { program, init_copy: Mutex::default() })
    }

    /// Starts a supervisor in a container's run-time directory. Its control socket accepts
    /// connections when this returns. The supervisor gets that socket as its standard input, and
    /// `passed` as its standard output.
    pub(crate) fn launch(
        &self,
        directory: &Path,
        mode: Mode,
        passed: Option<OwnedFd>,
    ) -> Result<Launched> {
        self.launch_with_mounts(directory, mode, passed, &[])
    }

    /// Like [`Self::launch`], and passes detached mounts over a socket in place of standard error.
    pub(crate) fn launch_with_mounts(
        &self,
        directory: &Path,
        mode: Mode,
        passed: Option<OwnedFd>,
        mounts: &[OwnedFd],
    ) -> Result<Launched> {
        let failed = |what: &str| Error::io(format!("{what} in {}", directory.display()));
        let listener = listen(directory).map_err(failed("make the supervisor's socket"))?;

        // No working directory is set: with one, a static program forks instead of using
        // posix_spawn(3), and so copies its page tables. The supervisor enters its own directory.
        let mut command = Command::new(self.program_path());
        command
            .arg0("isopod")
            .arg("supervisor")
            .arg(mode.as_str())
            .arg(directory)
            .env_clear()
            .stdin(OwnedFd::from(listener))
            .stdout(passed.map_or_else(Stdio::null, Stdio::from))
            .stderr(Stdio::null());

        if !mounts.is_empty() {
            let (ours, theirs) = rustix::net::socketpair(
                rustix::net::AddressFamily::UNIX,
                rustix::net::SocketType::SEQPACKET,
                rustix::net::SocketFlags::CLOEXEC,
                None,
            )
            .map_err(|error| failed("pass mounts to the supervisor")(error.into()))?;
            isopod_supervisor::send_mounts(ours.as_fd(), mounts)
                .map_err(failed("pass mounts to the supervisor"))?;
            command.stderr(theirs);
        }

        let child = command.spawn().map_err(failed("start the supervisor"))?;
        Ok(Launched { child })
    }

    /// The program, by a path that this process can execute.
    pub(crate) fn program_path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.program.as_raw_fd()).into()
    }

    /// Returns the path of the program's copy for containers with an init, and creates the copy if
    /// it is missing. Containers can see that file, so it is not the one that the engine runs.
    pub(crate) fn init_program(&self, data_root: &Path) -> Result<PathBuf> {
        let stat = rustix::fs::fstat(&self.program).map_err(|error| {
            Error::internal("stat the engine's executable").because(std::io::Error::from(error))
        })?;
        let directory = data_root.join("init");
        let path = directory.join(format!(
            "{}-{}-{}",
            env!("CARGO_PKG_VERSION"),
            stat.st_size,
            stat.st_mtime
        ));
        let _copying = isopod_base::lock(&self.init_copy);
        if path.try_exists().map_err(Error::io(format!("look for {}", path.display())))? {
            return Ok(path);
        }

        make_directory(&directory, 0o711)?;
        let temporary = directory.join(format!(".{}", isopod_base::id::full()));
        if let Err(error) = self.install_copy(&temporary, &path) {
            // Half a copy would keep the disk full. There is none if it could not be created.
            std::fs::remove_file(&temporary).ok();
            return Err(error);
        }
        Ok(path)
    }

    /// Copies the program to `temporary`, and renames the complete copy to `path`.
    fn install_copy(&self, temporary: &Path, path: &Path) -> Result<()> {
        let failed = |what: &str| Error::io(format!("{what} {}", path.display()));
        std::fs::copy(self.program_path(), temporary).map_err(failed("copy the init to"))?;
        std::fs::set_permissions(temporary, std::fs::Permissions::from_mode(0o555))
            .map_err(failed("make executable"))?;
        // The copy is trusted from now on, so a power cut must not leave it empty.
        std::fs::File::open(temporary).and_then(|file| file.sync_all()).map_err(failed("sync"))?;
        std::fs::rename(temporary, path).map_err(failed("rename the init to"))
    }
}

/// Binds the control socket through the directory's descriptor, since `sun_path` has only 108 bytes.
fn listen(directory: &Path) -> std::io::Result<UnixListener> {
    let opened = std::fs::File::open(directory)?;
    let path = format!("/proc/self/fd/{}/{}", opened.as_raw_fd(), file::SOCKET);
    ignore_missing(std::fs::remove_file(&path))?;
    UnixListener::bind(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    #[test]
    fn simultaneous_starts_never_replace_each_others_init() {
        let data_root = tempfile::tempdir().expect("temporary directory");
        let program = data_root.path().join("program");
        std::fs::write(&program, vec![1; 16 << 20]).expect("writable");
        let program = std::fs::File::open(program).expect("readable").into();
        let launcher = Launcher { program, init_copy: Mutex::default() };

        let barrier = std::sync::Barrier::new(8);
        let open = || {
            barrier.wait();
            let path = launcher.init_program(data_root.path()).expect("copies");
            std::fs::File::open(path).expect("readable")
        };
        let opened = std::thread::scope(|scope| {
            [(); 8].map(|()| scope.spawn(open)).map(|thread| thread.join().expect("no panic"))
        });

        assert_eq!(opened.map(|file| file.metadata().expect("open").nlink()), [1; 8]);
    }
}
