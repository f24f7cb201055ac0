//! The SSH keys of `isopod deploy allow`. They share `authorized_keys` with the keys of people, which
//! a restore must leave alone, so they are saved as single lines.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_app_source::LimitedKey;
use rustix::fs::{Mode, OFlags, mkdirat, openat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

pub(crate) const FILE: &str = ".ssh/authorized_keys";
const MAX_FILE_BYTES: u64 = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct DeployKey {
    /// The home directory of its account.
    home: PathBuf,
    line: String,
}

/// Reads a file that another account controls. It may be a FIFO or endless, so the read does not
/// block, and ends after [`MAX_FILE_BYTES`]. A missing file reads as empty.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let file = match rustix::fs::open(path, flags, Mode::empty()) {
        Err(Errno::NOENT | Errno::NOTDIR) => return Ok(String::new()),
        opened => File::from(opened?),
    };
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

impl DeployKey {
    /// Returns an account's keys that may deploy an application.
    pub(crate) fn list(home: &Path, application: &str) -> io::Result<Vec<Self>> {
        let may_deploy = |line: &&str| {
            LimitedKey::parse(line)
                .is_some_and(|it| it.applications.iter().any(|name| name == application))
        };
        let text = read_text(&home.join(FILE))?;
        let lines = text.lines().filter(may_deploy);
        Ok(lines.map(|line| Self { home: home.to_owned(), line: line.to_owned() }).collect())
    }

    pub(crate) fn name(&self) -> String {
        let key = LimitedKey::parse(&self.line);
        let comment = key.as_ref().map(|it| it.key.comment()).filter(|it| !it.is_empty());
        let comment = comment.unwrap_or("without a comment");
        let names = key.as_ref().map(|it| it.applications.join(" ")).unwrap_or_default();
        format!("the deploy key {comment} for {names}, in {}", self.home.join(FILE).display())
    }

    /// Appends the line, unless the file already has this key, whatever its options there.
    pub(crate) fn install(&self) -> Result<()> {
        // After a line break could come a second key, without the limits.
        ensure!(!self.line.contains(['\n', '\r']), "it is no limited key");
        let key = LimitedKey::parse(&self.line).context("it is no limited key")?.key;

        let text = read_text(&self.home.join(FILE))?;
        if text.lines().any(|line| key.is_in(line)) {
            return Ok(());
        }

        let separator = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        let mut file = self.open_to_append()?;
        file.write_all(format!("{separator}{}\n", self.line).as_bytes())?;
        Ok(file.sync_all()?)
    }

    /// Opens or creates `authorized_keys` without following symbolic links. With a link, the account
    /// could make root write to another account's keys. `AuthorizedKeys::edit` follows links, so it
    /// is only for administrators' accounts.
    fn open_to_append(&self) -> Result<File> {
        let home = File::open(&self.home).context("cannot open the account's home directory")?;
        let account = home.metadata()?;
        let give_to_account = |file: &File| fchown(file, Some(account.uid()), Some(account.gid()));
        let no_follow = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;

        let is_new = match mkdirat(&home, ".ssh", Mode::RWXU) {
            Ok(()) => true,
            Err(Errno::EXIST) => false,
            Err(error) => return Err(error).context("cannot create .ssh"),
        };
        let directory =
            File::from(openat(&home, ".ssh", no_follow | OFlags::DIRECTORY, Mode::empty())?);
        if is_new {
            give_to_account(&directory)?;
        }

        let open = |flags| {
            let flags = flags | no_follow | OFlags::WRONLY | OFlags::APPEND;
            openat(&directory, "authorized_keys", flags, Mode::RUSR | Mode::WUSR).map(File::from)
        };
        let file = match open(OFlags::CREATE | OFlags::EXCL) {
            Ok(file) => give_to_account(&file).map(|()| file)?,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => open(OFlags::empty())?,
            Err(error) => return Err(error.into()),
        };
        // A hard link could still lead to another account's file.
        ensure!(file.metadata()?.uid() == account.uid(), "the file is another account's");
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_the_applications_keys_come_back_and_only_once() -> Result<()> {
        let home = tempfile::tempdir()?;
        let file = home.path().join(FILE);
        let limited = |names, last| {
            let key = format!("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAA{last}");
            format!("restrict,command=\"isopod deploy shell {names}\" {key} ci\n")
        };
        fs::create_dir(home.path().join(".ssh"))?;
        fs::write(&file, limited("blog shop", "A") + &limited("shop2", "B") + "ssh-rsa OLD\n")?;
        let keys = DeployKey::list(home.path(), "shop")?;

        fs::write(&file, "ssh-rsa NEW")?;
        keys.iter().chain(&keys).try_for_each(DeployKey::install)?;
        assert_eq!(
            fs::read_to_string(&file)?,
            format!("ssh-rsa NEW\n{}", limited("blog shop", "A"))
        );

        fs::remove_file(&file)?;
        fs::write(home.path().join("other"), "")?;
        std::os::unix::fs::symlink("../other", &file)?;
        assert!(keys[0].install().is_err());
        Ok(())
    }
}
