//! Full, read-only and unwritable volumes.

use std::path::Path;

use isopod_base::units::binary_size;

use crate::Cause;

/// File systems refuse writes a little before their last block is used.
const FULL_BELOW_BYTES: u64 = 64 << 10;

/// The tmpfs for shared memory, which every container has.
pub const SHARED_MEMORY: &str = "/dev/shm";
/// A client prints its database's errors with one of these. Such a line is not about its own disk.
const DATABASE_ERRORS: [&str; 6] =
    ["psycopg", "sqlstate", "pq: ", "pg::", "psqlexception", "django.db"];

/// The space on a file system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The space in use.
    pub used_bytes: u64,
    /// The space that an unprivileged process may still use.
    pub available_bytes: u64,
    /// The inodes in use.
    pub used_inodes: u64,
    /// The free inodes. Both counts are 0 where inodes are not limited.
    pub available_inodes: u64,
    /// Whether the file system did not answer. The counts are then 0.
    pub is_unresponsive: bool,
}

impl Usage {
    /// Measures the file system that holds a path.
    pub fn of(path: &Path) -> Option<Self> {
        Self::from_statvfs(&rustix::fs::statvfs(path).ok()?)
    }

    pub(crate) fn from_statvfs(status: &rustix::fs::StatVfs) -> Option<Self> {
        let used_blocks = status.f_blocks.saturating_sub(status.f_bfree);
        (status.f_blocks > 0).then(|| Self {
            used_bytes: used_blocks.saturating_mul(status.f_frsize),
            available_bytes: status.f_bavail.saturating_mul(status.f_frsize),
            used_inodes: status.f_files.saturating_sub(status.f_ffree),
            available_inodes: status.f_ffree,
            is_unresponsive: false,
        })
    }

    /// Returns the used share of the space or of the inodes, whichever is higher, as df rounds it.
    pub fn percent(&self) -> u64 {
        let share = |used: u64, free: u64| {
            let total = (u128::from(used) + u128::from(free)).max(1);
            u64::try_from((u128::from(used) * 100).div_ceil(total)).unwrap_or(100)
        };
        share(self.used_bytes, self.available_bytes)
            .max(share(self.used_inodes, self.available_inodes))
    }

    /// Says what has run out, if anything has.
    fn shortage(&self) -> Option<String> {
        if self.available_inodes == 0 && self.used_inodes > 0 {
            return Some(format!("all {} inodes are used", self.used_inodes));
        }
        (self.available_bytes < FULL_BELOW_BYTES && self.percent() >= 90)
            .then(|| format!("{} used", binary_size(self.used_bytes)))
    }
}

/// A file system in a container. The root is one too.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mount {
    /// The path in the container.
    pub path: String,
    /// A noun phrase, such as `the volume data`.
    pub label: String,
    /// Whether it is configured as read-only.
    pub is_read_only: bool,
    /// The advice that makes it writable.
    pub read_only_advice: String,
    /// The advice that gives it more space.
    pub full_advice: String,
    /// Its space, if the container runs on this machine.
    pub usage: Option<Usage>,
    /// Whether it is known to be a directory without files.
    pub is_empty: bool,
}

/// Explains failed reads and writes from a container's log and mounts.
///
/// The log of a container that works may be old, so it counts only where the mounts bear it out.
pub fn storage_cause(log: &[String], mounts: &[Mount], has_failed: bool) -> Option<Cause> {
    if let Some(mount) = mounts.iter().find(|it| it.usage.is_some_and(|it| it.is_unresponsive)) {
        let advice = "Check the server or the disk behind it, and the network to that server.";
        return Some(Cause::new(format!("{} does not answer", mount.name()), advice));
    }

    let writable = || mounts.iter().filter(|mount| !mount.is_read_only);
    // A volume on the same disk as the root is the more useful one to name.
    let shortages = writable().filter_map(|mount| Some((mount, mount.usage?.shortage()?)));
    if let Some((mount, shortage)) = shortages.max_by_key(|(mount, _)| mount.path != "/") {
        return Some(Cause::new(
            format!("{} is full ({shortage})", mount.name()),
            &mount.full_advice,
        ));
    }

    if let Some(line) = last_with(log, &["read-only file system", "erofs"]) {
        let named = mount_in(line, mounts);
        let read_only = mounts.iter().filter(|mount| mount.is_read_only);
        let guess = || only(read_only).filter(|_| named.is_none());
        match named.filter(|mount| mount.is_read_only).or_else(guess) {
            Some(mount) => {
                let problem = format!("it writes to {}, which is read-only", mount.name());
                return Some(Cause::new(problem, &mount.read_only_advice));
            }
            None if has_failed => {
                let advice =
                    "Check its mounts. A disk that has errors turns read-only: see `dmesg`.";
                return Some(Cause::new("it writes to a read-only file system", advice));
            }
            None => {}
        }
    }
    if !has_failed {
        return None;
    }

    if let Some(line) = last_with(log, &["no space left on device", "enospc", "quota exceeded"]) {
        if let Some(cause) = database_shortage(line) {
            return Some(cause);
        }

        let volumes = writable().filter(|mount| !["/", SHARED_MEMORY].contains(&&*mount.path));
        return Some(match mount_in(line, mounts).or_else(|| only(volumes)) {
            Some(mount) => {
                Cause::new(format!("{} ran out of space", mount.name()), &mount.full_advice)
            }
            None => {
                Cause::new("a file system ran out of space", "Free space, or enlarge its volumes.")
            }
        });
    }

    denied_file(log, mounts).or_else(|| missing_file(log, mounts))
}

/// Explains a lack of space that a database reports, in its own log or through its client's.
fn database_shortage(line: &str) -> Option<Cause> {
    let line = line.to_lowercase();
    if line.contains("shared memory segment") {
        return Some(Cause::new(
            format!("PostgreSQL ran out of shared memory in its {SHARED_MEMORY}"),
            "Give the database's container more than the default 64MiB: shm_size in a compose file, \
             or an emptyDir with the medium Memory.",
        ));
    }

    DATABASE_ERRORS.iter().any(|mark| line.contains(mark)).then(|| {
        Cause::new(
            "its database ran out of disk space",
            "Give the database's volume more space. Never delete a database's files by hand.",
        )
    })
}

fn denied_file(log: &[String], mounts: &[Mount]) -> Option<Cause> {
    let line = last_with(log, &["permission denied", "eacces"])?;
    let mount = mount_in(line, mounts)?;

    // A path elsewhere in the line is a source file's, and the refusal may be a database's.
    let path = last_path(line)?;
    let rest = line.rsplit_once(path)?.1.trim_start_matches(|it: char| !it.is_alphanumeric());
    let verdicts = ["permission denied", "failed"];
    if !rest.is_empty() && !verdicts.iter().any(|it| rest.to_lowercase().starts_with(it)) {
        return None;
    }
    Some(Cause::new(
        format!("its user has no permission for {path} in {}", mount.name()),
        "Change the owner or mode of the files, or run the container as their owner.",
    ))
}

fn missing_file(log: &[String], mounts: &[Mount]) -> Option<Cause> {
    let phrases =
        ["no such file", "enoent", "cannot find module", "filenotfound", "is a directory"];
    let line = last_with(log, &phrases)?;
    let mount = mount_in(line, mounts).filter(|mount| mount.path != "/")?;

    let state = if mount.is_empty { "is an empty directory" } else { "has no such file" };
    Some(Cause::new(
        format!("it needs {}, but {} {state}", last_path(line)?, mount.name()),
        "Check the mount's source. A mount hides the image's files at its path.",
    ))
}

impl Mount {
    fn name(&self) -> String {
        match self.path.as_str() {
            "/" => self.label.clone(),
            path => format!("{} at {path}", self.label),
        }
    }
}

fn last_with<'a>(log: &'a [String], phrases: &[&str]) -> Option<&'a str> {
    let has_phrase = |line: &&String| {
        let line = line.to_lowercase();
        phrases.iter().any(|phrase| line.contains(phrase))
    };
    log.iter().rfind(has_phrase).map(String::as_str)
}

/// Returns the last path in a line. The first is often that of the program.
fn last_path(line: &str) -> Option<&str> {
    let is_separator =
        |character: char| character.is_whitespace() || "\"'`‘’:,()=".contains(character);
    // Two slashes begin the rest of a URL, which may hold a login.
    line.split(is_separator).rfind(|word| word.starts_with('/') && !word.starts_with("//"))
}

fn mount_in<'a>(line: &str, mounts: &'a [Mount]) -> Option<&'a Mount> {
    let path = Path::new(last_path(line)?);
    mounts.iter().filter(|mount| path.starts_with(&mount.path)).max_by_key(|mount| mount.path.len())
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mount(path: &str, is_read_only: bool) -> Mount {
        Mount { path: path.into(), label: "it".into(), is_read_only, ..Mount::default() }
    }

    #[test]
    fn a_failed_write_is_traced_to_its_mount() {
        let mounts = [mount("/", false), mount("/data", false), mount("/data/conf", true)];
        for (line, has_failed, expected) in [
            ("dd: error writing '/data/f': No space left on device", true, "it at /data ran out"),
            ("write: ENOSPC", true, "it at /data ran out"),
            ("write: ENOSPC", false, ""),
            (
                r#"could not resize shared memory segment "/PostgreSQL.1" to 8 bytes: No space left on device"#,
                true,
                "shared memory in its /dev/shm",
            ),
            (
                r#"psycopg2.errors.DiskFull: could not extend file "base/1": No space left on device"#,
                true,
                "its database ran out",
            ),
            (
                "/bin/sh: can't create /data/conf/a: Read-only file system",
                false,
                "/data/conf, which",
            ),
            ("open /data/confetti: read-only file system", false, ""),
            ("open /data/confetti: read-only file system", true, "a read-only file system"),
            (
                "mkdir: '/data/x': Permission denied",
                true,
                "no permission for /data/x in it at /data",
            ),
            ("touch: /var/a: Permission denied", true, "no permission for /var/a in it"),
            ("touch: /var/a: Permission denied", false, ""),
            ("[Errno 13] Permission denied: '/var/a'", true, "no permission for /var/a"),
            ("/app/main.go:42 ERROR: permission denied for schema public", true, ""),
            ("ENOENT: open '/data/a.json'", true, "needs /data/a.json, but it at /data has no"),
            ("cat: /etc/a: No such file or directory", true, ""),
        ] {
            let found = storage_cause(&[line.into()], &mounts, has_failed).unwrap_or_default();
            assert_eq!(found.problem.is_empty(), expected.is_empty(), "{line}: {found:?}");
            assert!(found.problem.contains(expected), "{line}: {found:?}");
        }
    }

    #[test]
    fn a_full_volume_needs_no_log() {
        let roomy = Usage { used_bytes: 1 << 20, available_bytes: 1 << 20, ..Usage::default() };
        for (usage, is_read_only, expected) in [
            (roomy, false, None),
            (Usage { is_unresponsive: true, ..roomy }, true, Some("it at /d does not answer")),
            (Usage { available_bytes: 0, ..roomy }, false, Some("it at /d is full (1MiB used)")),
            (Usage { available_bytes: 0, ..roomy }, true, None),
            (Usage { used_bytes: 0, available_bytes: 4096, ..roomy }, false, None),
            (
                Usage { used_inodes: 9, ..roomy },
                false,
                Some("it at /d is full (all 9 inodes are used)"),
            ),
        ] {
            let mounts = [Mount { usage: Some(usage), ..mount("/d", is_read_only) }];
            let found = storage_cause(&[], &mounts, false).map(|cause| cause.problem);
            assert_eq!(found.as_deref(), expected);
        }
    }
}
