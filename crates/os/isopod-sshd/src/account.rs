//! Accounts, their authorized keys, and becoming one.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{DumpableBehavior, Gid, Uid};

use crate::config::inside;
use crate::policy::Policy;

/// The variable by which the server asks the helper for SFTP. Clients cannot set variables.
pub(crate) const SFTP_VARIABLE: &str = "ISOPOD_SSH_SFTP";
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const MAX_KEY_FILE_BYTES: u64 = 1 << 20;
/// The shells that run any command.
const SHELLS: [&str; 10] =
    ["ash", "bash", "csh", "dash", "fish", "ksh", "mksh", "sh", "tcsh", "zsh"];

pub(crate) struct Account {
    name: String,
    pub(crate) uid: u32,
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
                name: name.into(),
                uid: uid.parse().ok()?,
                gid: gid.parse().ok()?,
                home,
                shell,
            })
        })
    }

    /// Returns the names and ids of the groups that the user is in.
    pub(crate) fn groups(&self, root: &Path) -> io::Result<Vec<(String, u32)>> {
        let text = fs::read_to_string(root.join("etc/group"))?;
        let group = |line: &str| {
            let [name, _, id, members] = line.split(':').collect::<Vec<_>>()[..] else {
                return None;
            };
            let id = id.parse().ok()?;
            let is_member = id == self.gid || members.split(',').any(|member| member == self.name);
            is_member.then(|| (name.to_owned(), id))
        };
        Ok(text.lines().filter_map(group).collect())
    }

    /// Tests whether the user's shell runs any command, which `nologin` and `git-shell` do not.
    pub(crate) fn has_shell(&self) -> bool {
        self.shell.rsplit('/').next().is_some_and(|name| SHELLS.contains(&name))
    }

    /// Returns the texts of the user's `authorized_keys` files.
    pub(crate) fn authorized_keys(&self, root: &Path, policy: &Policy) -> Vec<String> {
        let standard = self.home.join(".ssh/authorized_keys");
        let mut files: Vec<PathBuf> = match &policy.key_files {
            Some(patterns) => patterns.iter().map(|pattern| self.key_file(root, pattern)).collect(),
            None => vec![standard.clone()],
        };
        // Ignition puts keys only into this directory, which counts as a part of the standard file.
        // OpenSSH's stock sshd_config names that file alone, and must not lock the owner out.
        if files.contains(&standard) {
            let fragments = fs::read_dir(self.home.join(".ssh/authorized_keys.d"));
            files.extend(fragments.into_iter().flatten().flatten().map(|file| file.path()));
        }

        let is_usable = |file: &&PathBuf| {
            fs::metadata(file).is_ok_and(|file| file.is_file() && file.len() <= MAX_KEY_FILE_BYTES)
                && (!policy.strict_modes || self.is_private(root, file))
        };
        files.iter().filter(is_usable).filter_map(|file| fs::read_to_string(file).ok()).collect()
    }

    /// Returns the file that a pattern of `AuthorizedKeysFile` names.
    fn key_file(&self, root: &Path, pattern: &str) -> PathBuf {
        let path = pattern.replace("%u", &self.name).replace("%U", &self.uid.to_string());
        let path = path.strip_prefix("%h/").unwrap_or(&path).replace("%%", "%");
        if path.starts_with('/') { inside(root, &path) } else { self.home.join(path) }
    }

    /// Applies OpenSSH's `StrictModes`: nobody else may write the file or a directory up to home.
    fn is_private(&self, root: &Path, file: &Path) -> bool {
        let is_own = |path: &Path| {
            fs::metadata(path).is_ok_and(|metadata| {
                [0, self.uid].contains(&metadata.uid()) && metadata.mode() & 0o022 == 0
            })
        };
        let top = if file.starts_with(&self.home) { &self.home } else { root };
        file.ancestors().take_while(|path| path.starts_with(top)).all(is_own)
    }
}

/// Becomes a user and executes a login shell or a command. Returns only on failure, or at the
/// end of an SFTP session.
/// The calling process must have one thread.
pub fn enter_session(root: &Path, name: &str, command: Option<&str>) -> io::Result<()> {
    let account = Account::find(root, name).ok_or_else(|| io::Error::other("no such user"))?;
    let uid = Uid::from_raw(account.uid);
    let gid = Gid::from_raw(account.gid);
    rustix::process::setsid()?;
    let input = rustix::stdio::stdin();
    if rustix::termios::isatty(input) {
        rustix::process::ioctl_tiocsctty(input)?;
        rustix::fs::fchown(input, Some(uid), None)?;
    }
    if rustix::process::geteuid() != uid {
        let groups = account.groups(root)?.into_iter().map(|(_, id)| Gid::from_raw(id));
        let others = groups.filter(|other| *other != gid);
        rustix::thread::set_thread_groups(&others.chain([gid]).collect::<Vec<_>>())?;
        rustix::thread::set_thread_res_gid(gid, gid, gid)?;
        rustix::thread::set_thread_res_uid(uid, uid, uid)?;
    }
    std::env::set_current_dir(&account.home).or_else(|_| std::env::set_current_dir("/"))?;
    if std::env::var_os(SFTP_VARIABLE).is_some() {
        // Through /proc/self/mem, a user who is limited to SFTP could run code.
        rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
        return crate::sftp::serve(&mut io::stdin().lock(), &mut io::stdout().lock());
    }

    let mut shell = Command::new(&account.shell);
    shell.envs([("USER", name), ("LOGNAME", name), ("SHELL", &account.shell), ("PATH", PATH)]);
    shell.env("HOME", &account.home);
    match command {
        Some(command) => shell.args(["-c", command]),
        None => shell.arg0(format!("-{}", account.shell.rsplit('/').next().unwrap_or_default())),
    };
    Err(shell.exec())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(root: &Path, shell: &str) -> Account {
        Account { name: "a".into(), uid: 1, gid: 1, home: root.join("a"), shell: shell.into() }
    }

    #[test]
    fn only_a_general_shell_counts_as_one() {
        for (shell, expected) in
            [("/bin/sh", true), ("/sbin/nologin", false), ("/usr/bin/git-shell", false)]
        {
            assert_eq!(account(Path::new("/"), shell).has_shell(), expected, "{shell}");
        }
    }

    #[test]
    fn the_keys_of_ignition_belong_to_the_standard_file() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("a/.ssh/authorized_keys.d");
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("ignition"), "key").unwrap();

        for (file, count) in
            [(".ssh/authorized_keys", 1), ("%h/.ssh/authorized_keys", 1), ("/etc/keys/%u", 0)]
        {
            let mut policy = Policy::default();
            policy.assign("strictmodes", &["no".into()]).unwrap();
            policy.assign("authorizedkeysfile", &[file.into()]).unwrap();
            let keys = account(root.path(), "/bin/sh").authorized_keys(root.path(), &policy);
            assert_eq!(keys.len(), count, "{file}");
        }
    }
}
