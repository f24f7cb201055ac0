//! The accounts to which people and CI systems log in.

use std::fs::{DirBuilder, File, Permissions};
use std::io::{Read, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, chown, fchown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_base::files::sync_directory;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};

const FILE_BYTES_MAX: u64 = 16 << 20;

/// An account of this machine.
#[derive(Clone, Debug)]
pub struct Account {
    /// The login name, which is empty for [`Account::own`].
    pub name: String,
    pub(crate) home: PathBuf,
    uid: u32,
    gid: u32,
}

impl Account {
    /// Returns the account of this process.
    pub fn own() -> Result<Self> {
        let home = std::env::var_os("HOME").context("the account has no home directory")?;
        Ok(Self::at(home.into()))
    }

    pub(crate) fn at(home: PathBuf) -> Self {
        Self { name: String::new(), home, uid: geteuid().as_raw(), gid: getegid().as_raw() }
    }

    /// Returns the accounts of `/etc/passwd` that have a shell and a home directory.
    ///
    /// A home that cannot be examined, as on a lost NFS server, counts as missing. Its files could
    /// not be read or changed either, and one such account must not block all others.
    pub fn all() -> Result<Vec<Self>> {
        let text = read_text(Path::new("/etc/passwd"))?.unwrap_or_default();
        Ok(text.lines().filter_map(Self::parse).filter(|it| it.home.is_dir()).collect())
    }

    fn parse(line: &str) -> Option<Self> {
        let [name, _, uid, gid, _, home, shell] = Vec::from_iter(line.split(':'))[..] else {
            return None;
        };
        let account = Self {
            name: name.to_owned(),
            home: home.into(),
            uid: uid.parse().ok()?,
            gid: gid.parse().ok()?,
        };

        // Root counts even without a shell, because it keeps the sources of all who deploy with sudo.
        let has_shell = !["/nologin", "/false", "/sync"].iter().any(|end| shell.ends_with(end));
        (account.home.is_absolute() && (has_shell || account.is_root())).then_some(account)
    }

    /// Reports whether it has the user ID 0.
    pub fn is_root(&self) -> bool {
        self.uid == 0
    }

    /// Reports whether it is root, or runs isopod as root without a password. Only then may root act
    /// on its files: any other account could gain privileges through a symbolic link, or through an
    /// account of the same name on another server.
    ///
    /// If the trial with sudo cannot be run, the answer is `false`, which grants nothing.
    #[must_use]
    pub fn is_administrator(&self) -> bool {
        if self.is_root() {
            return true;
        }
        let Ok(program) = std::env::current_exe() else { return false };
        // The kernel adds this once an upgrade has replaced the file.
        let program = program.to_string_lossy().replace(" (deleted)", "");

        let mut trial = self.command("sudo");
        trial.args(["-n", &program, "--version"]).stdout(Stdio::null()).stderr(Stdio::null());
        trial.status().is_ok_and(|status| status.success())
    }

    /// Returns a command that runs as this account, without this process's secrets.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("HOME", &self.home).current_dir("/").stdin(Stdio::null());
        command.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        if self.uid != geteuid().as_raw() {
            command.uid(self.uid).gid(self.gid);
        }
        command
    }

    /// Replaces a file of the account durably, and creates its directory.
    pub(crate) fn write(&self, path: &Path, text: &str, mode: u32) -> Result<()> {
        let directory = path.parent().unwrap_or(path);
        let write = || -> Result<()> {
            if !directory.try_exists()? {
                DirBuilder::new().mode(0o700).create(directory)?;
                chown(directory, Some(self.uid), Some(self.gid))?;
            }

            let mut draft = tempfile::NamedTempFile::new_in(directory)?;
            draft.write_all(text.as_bytes())?;
            fchown(&draft, Some(self.uid), Some(self.gid))?;
            draft.as_file().set_permissions(Permissions::from_mode(mode))?;
            draft.as_file().sync_all()?;
            draft.persist(path)?;
            Ok(sync_directory(directory)?)
        };
        write().with_context(|| format!("write {}", path.display()))
    }
}

/// Reads a file of any account, which may have put a pipe or a link to a device in its place.
pub(crate) fn read_text(path: &Path) -> Result<Option<String>> {
    let read = || -> Result<Option<String>> {
        let place = match rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()) {
            Err(Errno::NOENT | Errno::NOTDIR) => return Ok(None),
            opened => File::from(opened?),
        };
        let metadata = place.metadata()?;
        ensure!(
            metadata.is_file() && metadata.len() <= FILE_BYTES_MAX,
            "it is no file of at most 16 MiB"
        );

        // Reopening the `O_PATH` descriptor gives the very file that was checked.
        let file =
            File::open(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&place)))?;
        Ok(Some(std::io::read_to_string(file.take(metadata.len()))?))
    };
    read().with_context(|| format!("read {}", path.display()))
}
