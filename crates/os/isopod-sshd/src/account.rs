//! Accounts, their authorized keys, and becoming one.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use russh::keys::PublicKey;
use rustix::process::{Gid, Uid};

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const MAX_KEY_FILE_BYTES: u64 = 1 << 20;

pub(crate) struct Account {
    uid: u32,
    gid: u32,
    home: PathBuf,
    shell: String,
}

impl Account {
    pub(crate) fn find(root: &Path, name: &str) -> Option<Self> {
        fs::read_to_string(root.join("etc/passwd")).ok()?.lines().find_map(|line| {
            let [user, _, uid, gid, _, home, shell] = line.split(':').collect::<Vec<_>>()[..]
            else {
                return None;
            };
            let shell = if shell.is_empty() { "/bin/sh" } else { shell }.into();
            let home = root.join(home.trim_start_matches('/'));
            (user == name).then_some(Self {
                uid: uid.parse().ok()?,
                gid: gid.parse().ok()?,
                home,
                shell,
            })
        })
    }

    /// Tells whether a key is authorized. A line with options, such as `command=`, matches
    /// nothing, so that a restricted key never gets more than it was given.
    pub(crate) fn authorizes(&self, key: &PublicKey) -> bool {
        let directory = self.home.join(".ssh");
        let fragments =
            fs::read_dir(directory.join("authorized_keys.d")).into_iter().flatten().flatten();
        let files = fragments.map(|file| file.path()).chain([directory.join("authorized_keys")]);
        files
            .filter(|file| self.is_private(file))
            .filter_map(|file| fs::read_to_string(file).ok())
            .any(|text| {
                let mut keys =
                    text.lines().filter_map(|line| PublicKey::from_openssh(line.trim()).ok());
                keys.any(|known| known.key_data() == key.key_data())
            })
    }

    /// Applies OpenSSH's `StrictModes`: nobody else may write the file or a directory up to home.
    fn is_private(&self, file: &Path) -> bool {
        let is_own = |path: &Path| {
            fs::metadata(path)
                .is_ok_and(|it| [0, self.uid].contains(&it.uid()) && it.mode() & 0o022 == 0)
        };
        fs::metadata(file).is_ok_and(|it| it.is_file() && it.len() <= MAX_KEY_FILE_BYTES)
            && file.ancestors().take_while(|path| path.starts_with(&self.home)).all(is_own)
    }
}

/// Becomes a user and executes a login shell or a command. Returns only on failure.
/// The calling process must have one thread.
pub fn enter_session(root: &Path, name: &str, command: Option<&str>) -> io::Result<()> {
    let account = Account::find(root, name).ok_or_else(|| io::Error::other("no such user"))?;
    let (uid, gid) = (Uid::from_raw(account.uid), Gid::from_raw(account.gid));
    rustix::process::setsid()?;
    let input = rustix::stdio::stdin();
    if rustix::termios::isatty(input) {
        rustix::process::ioctl_tiocsctty(input)?;
        rustix::fs::fchown(input, Some(uid), None)?;
    }
    if rustix::process::geteuid() != uid {
        let text = fs::read_to_string(root.join("etc/group"))?;
        let groups = text.lines().filter_map(|line| {
            let [_, _, id, members] = line.split(':').collect::<Vec<_>>()[..] else { return None };
            members
                .split(',')
                .any(|member| member == name)
                .then_some(Gid::from_raw(id.parse().ok()?))
        });
        rustix::thread::set_thread_groups(&groups.chain([gid]).collect::<Vec<_>>())?;
        rustix::thread::set_thread_res_gid(gid, gid, gid)?;
        rustix::thread::set_thread_res_uid(uid, uid, uid)?;
    }
    std::env::set_current_dir(&account.home).or_else(|_| std::env::set_current_dir("/"))?;
    let mut shell = Command::new(&account.shell);
    shell.envs([("USER", name), ("LOGNAME", name), ("SHELL", &account.shell), ("PATH", PATH)]);
    shell.env("HOME", &account.home);
    match command {
        Some(command) => shell.args(["-c", command]),
        None => shell.arg0(format!("-{}", account.shell.rsplit('/').next().unwrap_or_default())),
    };
    Err(shell.exec())
}
