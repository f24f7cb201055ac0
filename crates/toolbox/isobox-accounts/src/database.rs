//! Editing `/etc/passwd`, `/etc/group` and their shadow files. Each change happens under the lock
//! of `lckpwdf(3)`, replaces the file atomically, and keeps the old one as `NAME-`.

use std::ffi::OsStr;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use isobox_applet::replace::Replacement;
use isobox_applet::{Error, Input, Result, write_all};
use rustix::fs::{AtFlags, CWD, FlockOperation, Mode, OFlags};

pub(crate) const PASSWD: &str = "/etc/passwd";
pub(crate) const SHADOW: &str = "/etc/shadow";
pub(crate) const GROUP: &str = "/etc/group";
pub(crate) const GSHADOW: &str = "/etc/gshadow";

/// The lock of `lckpwdf(3)`, held until this is dropped.
pub(crate) struct Lock(#[expect(dead_code, reason = "held open")] OwnedFd);

impl Lock {
    /// Waits up to 15 seconds, as the C library does.
    pub(crate) fn take() -> Result<Self> {
        const PATH: &str = "/etc/.pwd.lock";
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::CLOEXEC;
        let file = rustix::fs::open(PATH, flags, Mode::RUSR | Mode::WUSR)
            .map_err(|errno| Error::path(PATH, errno))?;

        for _ in 0..150 {
            match rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => return Ok(Self(file)),
                Err(rustix::io::Errno::AGAIN | rustix::io::Errno::ACCESS) => {
                    std::thread::sleep(Duration::from_millis(100));
                }
                Err(errno) => return Err(Error::doing("can't lock", PATH, errno)),
            }
        }
        Err(Error::message(format!("{PATH} is locked by another process: try again later")))
    }
}

/// An account file in memory, as lines of colon-separated fields.
pub(crate) struct Table {
    path: &'static str,
    old: OwnedFd,
    lines: Vec<Vec<u8>>,
}

/// Splits a line into its fields.
fn fields(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(|&byte| byte == b':')
}

impl Table {
    /// Reads a file. Returns `None` if it does not exist.
    pub(crate) fn open(path: &'static str) -> Result<Option<Self>> {
        let old = match rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()) {
            Ok(old) => old,
            Err(rustix::io::Errno::NOENT) => return Ok(None),
            Err(errno) => return Err(Error::path(path, errno)),
        };

        let mut text = Vec::new();
        let mut input = Input::from(old.as_fd());
        input.read_to_end(&mut text).map_err(|error| Error::path(path, error))?;

        let text = text.strip_suffix(b"\n").unwrap_or(&text);
        let lines = text.split(|&byte| byte == b'\n').map(<[u8]>::to_vec).collect();
        Ok(Some(Self { path, old, lines }))
    }

    /// Like [`Table::open`], for a file that must exist.
    pub(crate) fn open_required(path: &'static str) -> Result<Self> {
        Self::open(path)?.ok_or_else(|| Error::path(path, rustix::io::Errno::NOENT))
    }

    fn line(&mut self, name: &str) -> Option<&mut Vec<u8>> {
        self.lines.iter_mut().find(|line| fields(line).next() == Some(name.as_bytes()))
    }

    /// Returns a field, counted from 0, of the entry `name`.
    pub(crate) fn field(&mut self, name: &str, number: usize) -> Option<String> {
        let field = fields(self.line(name)?).nth(number)?.to_vec();
        Some(String::from_utf8_lossy(&field).into_owned())
    }

    /// Sets a field of the entry `name`. Returns false if there is no such entry.
    pub(crate) fn set_field(&mut self, name: &str, number: usize, value: &str) -> bool {
        let Some(line) = self.line(name) else { return false };
        let mut all: Vec<&[u8]> = fields(line).collect();
        if all.len() <= number {
            all.resize(number + 1, b"");
        }
        all[number] = value.as_bytes();
        *line = all.join(&b':');
        true
    }

    /// Adds a line.
    pub(crate) fn push(&mut self, line: String) {
        self.lines.retain(|line| !line.is_empty());
        self.lines.push(line.into_bytes());
    }

    /// Removes the entry `name`. Returns false if there is none.
    pub(crate) fn remove(&mut self, name: &str) -> bool {
        let before = self.lines.len();
        self.lines.retain(|line| fields(line).next() != Some(name.as_bytes()));
        self.lines.len() < before
    }

    /// Removes a member from one group, or from all. Returns the number of groups that changed.
    pub(crate) fn remove_member(&mut self, group: Option<&str>, member: &str) -> usize {
        let mut removed = 0;
        for line in &mut self.lines {
            if group.is_some_and(|group| fields(line).next() != Some(group.as_bytes())) {
                continue;
            }

            let Some(at) = memchr::memrchr(b':', line) else { continue };
            let members: Vec<&[u8]> = line[at + 1..].split(|&byte| byte == b',').collect();
            if members.contains(&member.as_bytes()) {
                let others: Vec<&[u8]> =
                    members.into_iter().filter(|name| *name != member.as_bytes()).collect();
                let others = others.join(&b',');
                line.truncate(at + 1);
                line.extend_from_slice(&others);
                removed += 1;
            }
        }
        removed
    }

    /// Replaces the file, and keeps the old one as `NAME-`.
    pub(crate) fn save(self) -> Result<()> {
        let fail = |error: std::io::Error| Error::path(self.path, error);
        let replacement = Replacement::new(CWD, OsStr::new(self.path), self.old.as_fd())?;
        let mut text = self.lines.join(&b'\n');
        text.push(b'\n');
        write_all(replacement.as_fd(), &text).map_err(fail)?;
        rustix::fs::fsync(replacement.as_fd()).map_err(|errno| fail(errno.into()))?;

        let backup = format!("{}-", self.path);
        // There may be no earlier backup.
        rustix::fs::unlink(&backup).ok();
        // A file system without hard links gets no backup.
        rustix::fs::linkat(CWD, self.path, CWD, &backup, AtFlags::empty()).ok();
        replacement.commit()
    }
}

/// Returns a user's password hash, if one is stored.
pub(crate) fn stored_password(name: &str) -> Result<Option<String>> {
    let Some(mut passwd) = Table::open(PASSWD)? else { return Ok(None) };
    let stored = passwd.field(name, 1);
    match stored.as_deref() {
        Some("x" | "*") => Ok(Table::open(SHADOW)?.and_then(|mut shadow| shadow.field(name, 1))),
        _ => Ok(stored),
    }
}

/// Stores a password hash, in `/etc/shadow` if the user is listed there. Returns false if there is
/// no such user.
pub(crate) fn store_password(name: &str, stored: &str) -> Result<bool> {
    let mut passwd = Table::open_required(PASSWD)?;
    if passwd.field(name, 1).is_none() {
        return Ok(false);
    }

    let mut value = stored;
    if let Some(mut shadow) = Table::open(SHADOW)? {
        // Day 0 would mean that it has to be changed at the next login.
        let today = (isobox_applet::time::now().0 / 86_400).max(1).to_string();
        if shadow.set_field(name, 1, stored) && shadow.set_field(name, 2, &today) {
            shadow.save()?;
            value = "x";
        }
    }

    if passwd.field(name, 1).as_deref() != Some(value) && passwd.set_field(name, 1, value) {
        passwd.save()?;
    }
    Ok(true)
}
