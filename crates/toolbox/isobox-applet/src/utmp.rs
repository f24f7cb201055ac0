//! The login records: `/run/utmp` and `/var/log/wtmp`.
//!
//! The layout is that of glibc on 64-bit machines, the same in all files:
//!
//! ```text
//! 0    4   8        40 44       76        332  336     340     344      348     364
//! |kind|pid|line[32]|id|user[32]|host[256]|exit|session|seconds|micros  |address|unused
//! ```

use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};

use rustix::fs::{FlockOperation, fcntl_lock};

/// The size of one record.
pub const RECORD: usize = 384;

/// The record type of a boot.
pub const BOOT_TIME: i16 = 2;
/// The record type of a change of run level, such as a shutdown.
pub const RUN_LEVEL: i16 = 1;
/// A program that `init` started.
pub const INIT_PROCESS: i16 = 5;
/// A terminal that waits for a name.
pub const LOGIN_PROCESS: i16 = 6;
/// A user's session.
pub const USER_PROCESS: i16 = 7;
/// A session that has ended.
pub const DEAD_PROCESS: i16 = 8;

const FILES: [&str; 2] = ["/run/utmp", "/var/run/utmp"];
/// The session history file, used if it exists.
pub const HISTORY: &str = "/var/log/wtmp";

/// One record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    /// One of the constants above.
    pub kind: i16,
    /// The process that the session began with.
    pub pid: i32,
    /// The terminal, without `/dev/`.
    pub line: String,
    /// Up to four bytes that tell terminals apart.
    pub id: String,
    /// Login name.
    pub user: String,
    /// The user's remote host, or the kernel's release.
    pub host: String,
    /// Seconds since 1970.
    pub seconds: i64,
}

impl Record {
    fn read(bytes: &[u8]) -> Self {
        let number = |at: usize| {
            i32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
        };
        let text = |from: usize, to: usize| {
            let field = &bytes[from..to];
            let end = memchr::memchr(0, field).unwrap_or(field.len());
            String::from_utf8_lossy(&field[..end]).into_owned()
        };

        Self {
            kind: i16::from_le_bytes([bytes[0], bytes[1]]),
            pid: number(4),
            line: text(8, 40),
            id: text(40, 44),
            user: text(44, 76),
            host: text(76, 332),
            seconds: i64::from(number(340)),
        }
    }

    /// Encodes the record in the files' layout.
    #[must_use]
    pub fn bytes(&self) -> [u8; RECORD] {
        let mut bytes = [0; RECORD];
        bytes[..2].copy_from_slice(&self.kind.to_le_bytes());
        bytes[4..8].copy_from_slice(&self.pid.to_le_bytes());

        let texts =
            [(8, 32, &self.line), (40, 4, &self.id), (44, 32, &self.user), (76, 256, &self.host)];
        for (at, size, text) in texts {
            let length = text.len().min(size);
            bytes[at..at + length].copy_from_slice(&text.as_bytes()[..length]);
        }

        let seconds = i32::try_from(self.seconds).unwrap_or(i32::MAX);
        bytes[340..344].copy_from_slice(&seconds.to_le_bytes());
        bytes
    }
}

/// Decodes the records of a file.
#[must_use]
pub fn parse(bytes: &[u8]) -> Vec<Record> {
    bytes.chunks_exact(RECORD).map(Record::read).collect()
}

/// Returns the current records.
#[must_use]
pub fn now() -> Vec<Record> {
    parse(&FILES.iter().find_map(|file| std::fs::read(file).ok()).unwrap_or_default())
}

/// Returns the current user sessions.
#[must_use]
pub fn sessions() -> Vec<Record> {
    let mut records = now();
    records.retain(|record| record.kind == USER_PROCESS && !record.user.is_empty());
    records
}

/// Records a process's new state, in place of its last record or its terminal's. An exit is
/// recorded only for a process that has a record.
///
/// Errors are ignored throughout: accounting must never prevent a login, and many systems keep no
/// such files.
pub fn update(kind: i16, pid: i32, line: &str, user: &str, host: &str) {
    let line = line.strip_prefix("/dev/").unwrap_or(line);
    let Some(file) = FILES.iter().find_map(|path| open(path, kind != DEAD_PROCESS)) else { return };

    // Any reader could hold the lock for ever, so try twice and then go on without it.
    if fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        std::thread::sleep(std::time::Duration::from_millis(100));
        fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).ok();
    }

    let mut old = Vec::new();
    std::io::Read::read_to_end(&mut &file, &mut old).ok();
    let old = parse(&old);

    // The ID abbreviates the terminal's name: `1` for `tty1`.
    let id = line.strip_prefix("tty").or_else(|| line.get(3..)).unwrap_or(line);
    let id = if line.starts_with("pts/") { format!("/{id}") } else { id.to_owned() };
    let at = old.iter().position(|record| record.pid == pid && record.kind >= INIT_PROCESS);
    let at = at.or_else(|| {
        old.iter().position(|record| record.kind >= INIT_PROCESS && record.line == line)
    });

    let mut record = match (at, kind) {
        (None, DEAD_PROCESS) => return,
        (Some(at), DEAD_PROCESS) if old[at].pid != pid => return,
        (Some(at), DEAD_PROCESS) => Record { user: String::new(), ..old[at].clone() },
        _ => Record {
            line: line.to_owned(),
            id: id.get(..id.len().min(4)).unwrap_or_default().to_owned(),
            user: user.to_owned(),
            host: host.to_owned(),
            ..Record::default()
        },
    };

    (record.kind, record.pid, record.seconds) = (kind, pid, crate::time::now().0);
    let at = at.unwrap_or(old.len());
    file.write_all_at(&record.bytes(), (at * RECORD) as u64).ok();
    drop(file);
    remember(&record);
}

fn open(path: &str, create: bool) -> Option<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(create).truncate(false).mode(0o664);
    options.open(path).ok()
}

/// Appends a record to the history, if that file exists. Errors are ignored, as in [`update`].
pub fn remember(record: &Record) {
    if let Ok(file) = OpenOptions::new().append(true).open(HISTORY) {
        std::io::Write::write_all(&mut &file, &record.bytes()).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_read_as_they_are_written() {
        let record = Record {
            kind: USER_PROCESS,
            pid: 42,
            line: "pts/1".into(),
            id: "/1".into(),
            user: "anna".into(),
            host: "host".into(),
            seconds: 1_700_000_000,
        };
        let mut bytes = vec![0; RECORD];
        bytes.extend_from_slice(&record.bytes());
        bytes.extend_from_slice(&record.bytes()[..100]);
        assert_eq!(parse(&bytes), [Record::default(), record]);
    }
}
