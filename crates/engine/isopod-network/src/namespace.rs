//! Network namespaces: made ahead of their containers, and entered for what has to be done inside.
//!
//! A namespace is held by a descriptor of the engine's until its container's process runs in it,
//! and by that process from then on. There is nothing on the disk and no mount: an engine that is
//! killed cannot leave one behind, and the next one finds it by the process.

use crate::error::{Error, Result};
use crate::links::Links;
use crate::sysctl;
use isopod_base::lock;
use isopod_sys::clone;
use rustix::fs::{Mode, OFlags};
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// A network namespace with its loopback interface up.
#[derive(Debug)]
pub struct Namespace {
    fd: OwnedFd,
    pub(crate) links: Links,
}

impl Namespace {
    /// Makes one.
    pub fn new() -> Result<Self> {
        on_a_thread(|| {
            clone::unshare(clone::NEW_NETWORK)
                .map_err(Error::system("create a network namespace"))?;
            let namespace = Self::current()?;
            namespace.links.set_up(LOOPBACK)?;
            Ok(namespace)
        })
    }

    /// That of a process.
    pub fn of_process(pid: i32) -> Result<Self> {
        Self::of_file(open(&format!("/proc/{pid}/ns/net"))?)
    }

    fn of_file(fd: OwnedFd) -> Result<Self> {
        let links = on_a_thread(|| {
            enter(fd.as_fd())?;
            Links::open()
        })?;
        Ok(Self { fd, links })
    }

    /// The one that is mounted on a file, if one is.
    pub fn mounted_at(file: &Path) -> Result<Option<Self>> {
        let Ok(fd) = open(&file.to_string_lossy()) else { return Ok(None) };
        let kind =
            rustix::fs::fstatfs(&fd).map_err(Error::system("stat a network namespace"))?.f_type;
        if kind == NAMESPACE_MAGIC { Self::of_file(fd).map(Some) } else { Ok(None) }
    }

    /// Mounts it on a file, by which it lives as long as the mount namespace does.
    pub fn mount_at(&self, file: &Path) -> Result<()> {
        std::fs::write(file, "").map_err(Error::system(format!("write {}", file.display())))?;
        rustix::mount::mount_bind(self.path(), file)
            .map_err(Error::system(format!("mount a namespace on {}", file.display())))
    }

    /// That of the calling thread.
    fn current() -> Result<Self> {
        Ok(Self { fd: open("/proc/thread-self/ns/net")?, links: Links::open()? })
    }

    /// A path by which other processes can open it, as long as this value lives.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        format!("/proc/{}/fd/{}", std::process::id(), self.fd.as_raw_fd()).into()
    }

    /// Brings up the loopback interface of a namespace that another process made.
    pub fn set_loopback_up(&self) -> Result<()> {
        self.links.set_up(LOOPBACK)
    }

    /// Sets what an interface's options ask of the kernel.
    pub fn configure_interface(&self, interface: &str, sysctls: &[(String, String)]) -> Result<()> {
        if sysctls.is_empty() {
            return Ok(());
        }
        self.run(|| {
            sysctls.iter().try_for_each(|(name, value)| {
                let path = name.split('.').map(|part| match part {
                    "IFNAME" => interface,
                    other => other,
                });
                sysctl::set(&path.collect::<Vec<_>>(), value)
            })
        })
    }

    /// Runs something inside, on a thread of its own.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        on_a_thread(|| {
            enter(self.fd.as_fd())?;
            work()
        })
    }
}

/// Opens a non-blocking socket in a network namespace.
pub(crate) fn socket_in(
    namespace: BorrowedFd<'_>,
    family: AddressFamily,
    kind: SocketType,
) -> Result<OwnedFd> {
    on_a_thread(|| {
        enter(namespace)?;
        rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)
            .map_err(Error::system("open a socket in a network namespace"))
    })
}

impl AsFd for Namespace {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// `NSFS_MAGIC`.
const NAMESPACE_MAGIC: i64 = 0x6e73_6673;

/// The index of the loopback interface is 1 in every namespace.
const LOOPBACK: u32 = 1;

fn open(path: &str) -> Result<OwnedFd> {
    rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())
        .map_err(Error::system(format!("open {path}")))
}

fn enter(namespace: BorrowedFd<'_>) -> Result<()> {
    clone::enter_namespaces(namespace, clone::NEW_NETWORK)
        .map_err(Error::system("enter a network namespace"))
}

/// Threads change their namespace for good, so each such task has one that ends with it.
fn on_a_thread<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .name("network".into())
            .spawn_scoped(scope, work)
            .map_err(Error::system("start a thread"))?;
        thread.join().unwrap_or_else(|_| {
            Err(Error::System {
                action: "run in a network namespace".into(),
                source: std::io::Error::other("the thread panicked"),
            })
        })
    })
}

/// Namespaces made ahead of time: making one takes longer than all else in a container's start.
#[derive(Debug, Default)]
pub struct Pool {
    ready: Mutex<Vec<Namespace>>,
}

impl Pool {
    /// A prepared namespace, or a new one if there is none.
    pub fn take(&self) -> Result<Namespace> {
        let ready = self.lock().pop();
        ready.map_or_else(Namespace::new, Ok)
    }

    /// Makes namespaces until `count` are ready.
    pub fn fill(&self, count: usize) -> Result<()> {
        while self.lock().len() < count {
            let namespace = Namespace::new()?;
            self.lock().push(namespace);
        }
        Ok(())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<Namespace>> {
        lock(&self.ready)
    }
}
