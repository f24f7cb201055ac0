//! Evidence from inside a container: its log, its sockets and the space on its mounts.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use isopod_base::id::FULL_LENGTH;
use isopod_sys::rooted::openat2;
use rustix::fs::{Mode, OFlags, ResolveFlags};

use crate::{Listeners, Usage, tcp_tables};

/// The number of log lines that are read and shown.
pub const LOG_LINES: usize = 10;
const LINE_CHARACTERS_MAX: usize = 500;
/// The time that a file system has to report its space. A dead NFS server never does.
const MOUNT_TIMEOUT: Duration = Duration::from_secs(10);
/// The shorter timeout once any mount has hung, because many containers may mount the same server.
const LATER_MOUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// The evidence from one container. Whatever could not be read is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observation {
    /// The last lines of the log.
    pub log: Vec<String>,
    /// The listening TCP sockets of its network namespace.
    pub listeners: Option<Listeners>,
    /// The addresses with which that namespace has, or has just had, a TCP connection.
    pub peers: BTreeSet<IpAddr>,
    /// The space on each mount, by its path in the container.
    pub usage: BTreeMap<String, Usage>,
    /// The paths of the mounts whose source is an empty directory.
    pub empty_mounts: Vec<String>,
    /// The environment variables whose values the container takes from another object, such as a
    /// Secret. They are never printed.
    pub variables: Vec<(String, String)>,
    /// Whether some of those variables could not be read.
    pub lacks_variables: bool,
}

/// Returns the last lines of a log, each cut to a bounded length.
pub fn last_lines(log: &[u8]) -> Vec<String> {
    log_lines(log, LOG_LINES)
}

/// Returns up to `count` lines from the end of a log, each cut to a bounded length.
pub fn log_lines(log: &[u8], count: usize) -> Vec<String> {
    let text = String::from_utf8_lossy(log);
    let lines = Vec::from_iter(text.lines());
    let shorten = |line: &&str| line.chars().take(LINE_CHARACTERS_MAX).collect();
    lines[lines.len().saturating_sub(count)..].iter().map(shorten).collect()
}

/// A process of each of some containers on this machine, by the container's ID.
///
/// Reading through `/proc` needs no program in the image, and sends no traffic.
#[derive(Debug, Default)]
pub struct Processes(HashMap<String, u32>);

impl Processes {
    /// Finds these containers by their cgroups, whose names hold the ID under every runtime.
    ///
    /// A process that cannot be read, because it has ended or is hidden, is skipped. That only
    /// leaves its container without this evidence.
    pub fn scan<'a>(ids: impl IntoIterator<Item = &'a str>) -> Self {
        let mut missing = BTreeSet::from_iter(ids);
        let mut found = HashMap::new();
        for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
            if missing.is_empty() {
                break;
            }
            let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else {
                continue;
            };
            let groups = fs::read_to_string(entry.path().join("cgroup")).unwrap_or_default();
            let words = groups.split(|character: char| !character.is_ascii_hexdigit());
            for id in words.filter(|word| word.len() == FULL_LENGTH) {
                // A helper of the runtime may be in the group, but it keeps the host's mounts.
                if missing.contains(id) && !shares_our_mounts(&entry.path()) {
                    missing.remove(id);
                    found.insert(id.to_owned(), pid);
                }
            }
        }
        Self(found)
    }

    /// Returns a process of a container, unless that runs elsewhere.
    pub fn pid(&self, id: &str) -> Option<u32> {
        self.0.get(id).copied()
    }

    /// Returns the sockets and the space on `mounts`, or nothing if the container runs elsewhere.
    pub fn observe<'a>(&self, id: &str, mounts: impl IntoIterator<Item = &'a str>) -> Observation {
        self.0.get(id).map(|pid| Observation::of_process(*pid, mounts)).unwrap_or_default()
    }
}

impl Observation {
    /// Returns the evidence from the process that an engine names for a container, or nothing if
    /// `pid` cannot be shown to be in that container, as when the engine is on another machine.
    pub fn of_container<'a>(id: &str, pid: u32, mounts: impl IntoIterator<Item = &'a str>) -> Self {
        if is_in_container(id, pid) { Self::of_process(pid, mounts) } else { Self::default() }
    }

    /// Adds the space on `mounts`, under the same condition. It leaves the sockets alone, since the
    /// kernel walks the connections of the whole machine for each of their tables.
    pub fn measure<'a>(&mut self, id: &str, pid: u32, mounts: impl IntoIterator<Item = &'a str>) {
        if is_in_container(id, pid) {
            self.usage = measure_mounts(pid, mounts);
        }
    }

    fn of_process<'a>(pid: u32, mounts: impl IntoIterator<Item = &'a str>) -> Self {
        let tables = tcp_tables(pid).ok();
        Self {
            listeners: tables.as_deref().map(Listeners::parse),
            peers: tables.as_deref().map(crate::sockets::peers).unwrap_or_default(),
            usage: measure_mounts(pid, mounts),
            ..Self::default()
        }
    }
}

fn is_in_container(id: &str, pid: u32) -> bool {
    let mentions_id = |file: &&str| {
        fs::read_to_string(format!("/proc/{pid}/{file}")).is_ok_and(|text| text.contains(id))
    };
    ["cgroup", "mountinfo"].iter().any(mentions_id)
}

fn measure_mounts<'a>(
    pid: u32,
    mounts: impl IntoIterator<Item = &'a str>,
) -> BTreeMap<String, Usage> {
    let root = PathBuf::from(format!("/proc/{pid}/root"));
    let measure = |path: &str| Some((path.to_owned(), measure_mount(&root, path)?));
    mounts.into_iter().filter_map(measure).collect()
}

/// Returns whether a process's network namespace has listening sockets, and all are Unix or loopback
/// ones.
///
/// The images of PostgreSQL, MySQL and MongoDB run such a local server while they initialize their data.
///
/// # Errors
/// The process has ended, or is hidden.
pub fn listens_only_locally(pid: u32) -> std::io::Result<bool> {
    let unix_table = fs::read(format!("/proc/{pid}/net/unix"))?;
    Ok(crate::sockets::are_only_local(&tcp_tables(pid)?, &String::from_utf8_lossy(&unix_table)))
}

/// Returns whether a path of this machine is a directory without files. One that cannot be read in
/// time is not known to be empty, so it must not be reported as a cause.
pub fn is_empty_directory(path: PathBuf) -> bool {
    let look = move || fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none());
    within_timeout(look).unwrap_or(false)
}

/// Runs `ask` on a thread, which is abandoned if it blocks. Returns `None` after the timeout, or if
/// no thread can be started.
fn within_timeout<T: Send + 'static>(ask: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    static HAS_HUNG: AtomicBool = AtomicBool::new(false);
    let (sender, receiver) = mpsc::channel();
    std::thread::Builder::new().spawn(move || sender.send(ask()).ok()).ok()?;

    let has_hung = HAS_HUNG.load(Ordering::Relaxed);
    let timeout = if has_hung { LATER_MOUNT_TIMEOUT } else { MOUNT_TIMEOUT };
    receiver.recv_timeout(timeout).inspect_err(|_| HAS_HUNG.store(true, Ordering::Relaxed)).ok()
}

/// Returns whether a process is known to be in our mount namespace.
fn shares_our_mounts(process: &Path) -> bool {
    let own = fs::read_link("/proc/self/ns/mnt").ok();
    fs::read_link(process.join("ns/mnt")).is_ok_and(|link| Some(link) == own)
}

/// Returns the space on a mount, or `None` if the mount cannot be opened. A file system that does
/// not answer in time is marked as unresponsive.
fn measure_mount(root: &Path, path: &str) -> Option<Usage> {
    let (root, path) = (root.to_owned(), path.to_owned());
    match within_timeout(move || usage_in(&root, &path)) {
        Some(usage) => usage,
        None => Some(Usage { is_unresponsive: true, ..Usage::default() }),
    }
}

/// Measures a path as the container sees it: its links must not lead to the host's files.
fn usage_in(root: &Path, path: &str) -> Option<Usage> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let root = rustix::fs::open(root, flags, Mode::empty()).ok()?;
    let file = openat2(root, path, flags, Mode::empty(), ResolveFlags::IN_ROOT).ok()?;
    Usage::from_statvfs(&rustix::fs::fstatvfs(file).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_shows_its_sockets_and_mounts() {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").expect("a socket");
        let port = socket.local_addr().expect("an address").port();
        let seen = Observation::of_process(std::process::id(), ["/", "/no/such/mount"]);
        assert_ne!(seen.listeners.expect("a table").state(port), crate::PortState::Closed);
        assert_eq!(Vec::from_iter(seen.usage.keys()), ["/"]);
    }

    #[test]
    fn a_log_is_bounded() {
        let lines = last_lines(format!("{}{}", "a\n".repeat(50), "é".repeat(900)).as_bytes());
        assert_eq!((lines.len(), lines[9].chars().count()), (10, 500));
    }
}
