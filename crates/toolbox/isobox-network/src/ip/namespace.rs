//! `ip netns`: network namespaces with names, which are files in `/run/netns`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use isobox_applet::{Context, Error, Result, Status, program};
use isopod_sys::clone;
use rustix::mount::{MountPropagationFlags, UnmountFlags};

use super::Options;
use super::words::{Words, invalid, keyword};

const DIRECTORY: &str = "/run/netns";
const OWN: &str = "/proc/thread-self/ns/net";

fn path(name: &str) -> Result<PathBuf> {
    if name.is_empty() || name.contains('/') || name.starts_with('.') {
        return Err(Error::message(format!("invalid namespace name '{name}'")));
    }
    Ok(Path::new(DIRECTORY).join(name))
}

/// The namespace of a name, or of a path.
pub(super) fn open(name: &str) -> Result<File> {
    let file = if name.starts_with('/') { PathBuf::from(name) } else { path(name)? };
    File::open(&file).map_err(|error| Error::doing("can't open network namespace", name, error))
}

/// Moves this process into another namespace.
pub(super) fn enter(name: &str) -> Result<()> {
    use std::os::fd::AsFd;
    clone::enter_namespaces(open(name)?.as_fd(), clone::NEW_NETWORK)
        .map_err(|error| Error::doing("can't enter network namespace", name, error))
}

pub(super) fn run(cx: &mut Context<'_>, _options: &Options, mut words: Words) -> Result<Status> {
    let verb = words.next().unwrap_or_else(|| "list".to_owned());
    let verb = keyword(&verb, &["list", "show", "add", "delete", "exec", "identify", "pids"])
        .ok_or_else(|| invalid(&verb, "ip netns"))?;
    match verb {
        "list" | "show" => {
            for name in names() {
                writeln!(cx.stdout, "{name}")?;
            }
        }
        "add" => add(&words.value("add")?)?,
        "delete" => {
            while let Some(name) = words.next() {
                delete(&name)?;
            }
        }
        "exec" => {
            let name = words.value("exec")?;
            let command = words.rest();
            if command.is_empty() {
                return Err(Error::usage("'exec' requires a program"));
            }
            enter(&name)?;
            own_view(&name)?;
            return Err(program::execute(cx, &command, None));
        }
        "identify" => {
            let pid = words.next().unwrap_or_else(|| "self".to_owned());
            let file = format!("/proc/{pid}/ns/net");
            let wanted = identity(Path::new(&file)).map_err(|error| Error::path(&file, error))?;
            for name in names() {
                if identity(&path(&name)?).is_ok_and(|found| found == wanted) {
                    writeln!(cx.stdout, "{name}")?;
                }
            }
        }
        _ => {
            let name = words.value("pids")?;
            let wanted = identity(&path(&name)?).map_err(|error| Error::path(&name, error))?;
            let processes = fs::read_dir("/proc").map_err(|error| Error::path("/proc", error))?;
            for process in processes.flatten() {
                let pid = process.file_name().to_string_lossy().into_owned();
                if pid.parse::<u32>().is_ok()
                    && identity(&process.path().join("ns/net")).is_ok_and(|found| found == wanted)
                {
                    writeln!(cx.stdout, "{pid}")?;
                }
            }
        }
    }
    Ok(Status::SUCCESS)
}

fn names() -> Vec<String> {
    let entries = fs::read_dir(DIRECTORY).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    isobox_applet::order::sort(&mut names);
    names
}

/// Returns the device and inode that identify a namespace.
fn identity(file: &Path) -> std::io::Result<(u64, u64)> {
    use std::os::unix::fs::MetadataExt;
    fs::metadata(file).map(|metadata| (metadata.dev(), metadata.ino()))
}

fn add(name: &str) -> Result<()> {
    let file = path(name)?;
    let failed =
        |error: std::io::Error| Error::doing("can't create network namespace", name, error);
    fs::create_dir_all(DIRECTORY).map_err(failed)?;
    let shared = MountPropagationFlags::SHARED | MountPropagationFlags::REC;
    // Mounts made here have to be seen, and to go away, in every mount namespace.
    if rustix::mount::mount_change(DIRECTORY, shared).is_err() {
        rustix::mount::mount_bind_recursive(DIRECTORY, DIRECTORY)
            .and_then(|()| rustix::mount::mount_change(DIRECTORY, shared))
            .map_err(|errno| failed(errno.into()))?;
    }
    File::options().write(true).create_new(true).open(&file).map_err(failed)?;
    let made = clone::unshare(clone::NEW_NETWORK)
        .and_then(|()| rustix::mount::mount_bind(OWN, &file).map_err(Into::into));
    if made.is_err() {
        // The failure above is the error to report, not this clean-up.
        fs::remove_file(&file).ok();
    }
    made.map_err(failed)
}

fn delete(name: &str) -> Result<()> {
    let file = path(name)?;
    // The file may not be mounted. If it stays mounted, removing it fails.
    rustix::mount::unmount(&file, UnmountFlags::DETACH).ok();
    fs::remove_file(&file)
        .map_err(|error| Error::doing("can't remove network namespace", name, error))
}

/// `/sys` shows the interfaces of the namespace, and files in `/etc/netns/NAME` lie over those in
/// `/etc`, for the program alone.
fn own_view(name: &str) -> Result<()> {
    let failed = |error: std::io::Error| Error::doing("can't prepare the mounts of", name, error);
    clone::unshare(clone::NEW_MOUNT).map_err(failed)?;
    let flags = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    rustix::mount::mount_change("/", flags).map_err(|errno| failed(errno.into()))?;
    if rustix::mount::unmount("/sys", UnmountFlags::DETACH).is_ok() {
        use rustix::mount::{MountFlags, mount};
        mount("sysfs", "/sys", "sysfs", MountFlags::empty(), None)
            .map_err(|errno| failed(errno.into()))?;
    }
    for entry in fs::read_dir(Path::new("/etc/netns").join(name)).into_iter().flatten().flatten() {
        let target = Path::new("/etc").join(entry.file_name());
        rustix::mount::mount_bind(entry.path(), &target)
            .map_err(|errno| Error::doing("can't mount over", &target, errno))?;
    }
    Ok(())
}
