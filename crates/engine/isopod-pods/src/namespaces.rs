//! A sandbox's directory in the exec root: pinned namespaces, `/dev/shm` and the files of `/etc`.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use isopod_base::files::ignore_missing;
use isopod_engine::{Error, ErrorKind, IdMappings, Result};
use isopod_network::Namespace;
use isopod_supervisor::start_ticks;
use isopod_sys::clone;
use rustix::mount::{MountFlags, UnmountFlags};
use rustix::process::{Pid, PidfdFlags, Signal};

use crate::{PidScope, Sandbox, SandboxConfig, failed, init, user_namespace};

/// Holds the boot id once the sandbox is complete.
const READY: &str = "ready";
/// Holds the id and start time of the pod's init.
const INIT: &str = "init";

/// Creates the directory, its files and the namespaces. Returns the network namespace, if any.
/// `joined` is the network namespace of the sandbox's pod group, if that exists.
pub(crate) fn create(
    directory: &Path,
    sandbox: &Sandbox,
    program: &Path,
    joined: Option<&Namespace>,
) -> Result<Option<Namespace>> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(directory);
    made.map_err(failed(format!("create {}", directory.display())))?;
    write_files(directory, &sandbox.config)?;
    // A thread keeps the namespaces that it unshares, so this one ends with the work.
    let pinned = std::thread::scope(|scope| {
        scope.spawn(|| pin_all(directory, sandbox, program, joined)).join()
    });
    pinned.map_err(|_| Error::new(ErrorKind::Internal, "a thread of the engine failed"))??;
    let network = Namespace::mounted_at(&directory.join("net"))?;
    if let Some(network) = &network {
        network.set_loopback_up()?;
    }
    Ok(network)
}

fn pin_all(
    directory: &Path,
    sandbox: &Sandbox,
    program: &Path,
    joined: Option<&Namespace>,
) -> Result<()> {
    let config = &sandbox.config;
    let mappings = sandbox.id_mappings();
    if let Some(mappings) = mappings {
        user_namespace::create(directory, mappings, program)?;
    }
    if let Some(network) = joined {
        rustix::thread::move_into_link_name_space(network.as_fd(), None)
            .map_err(failed("enter the network of the pod group"))?;
        pin("/proc/thread-self/ns/net", &directory.join("net"))?;
    }
    let own = [
        ("net", clone::NEW_NETWORK, !config.host_network && joined.is_none()),
        ("uts", clone::NEW_UTS, !config.host_network),
        ("ipc", clone::NEW_IPC, !config.host_ipc),
    ];
    for (name, flag, _) in own.into_iter().filter(|(.., wanted)| *wanted) {
        if mappings.is_none() {
            clone::unshare(flag).map_err(failed(format!("create the {name} namespace")))?;
        }
        pin(&format!("/proc/thread-self/ns/{name}"), &directory.join(name))?;
    }
    if !config.host_network {
        if !config.hostname.is_empty() {
            rustix::system::sethostname(config.hostname.as_bytes())
                .map_err(failed(format!("set the host name {:?}", config.hostname)))?;
        }
        if joined.is_none() {
            // As in containerd 2, any user of a pod may listen on any port and ping. The second is
            // refused if the engine's own user namespace lacks some groups.
            let groups = mappings.map_or("0 2147483647".to_owned(), user_namespace::all_groups);
            for (name, value) in [
                ("net/ipv4/ip_unprivileged_port_start", "0"),
                ("net/ipv4/ping_group_range", groups.as_str()),
            ] {
                if let Err(error) = write_sysctl(mappings, name, value) {
                    tracing::debug!(name, %error, "cannot set a default sysctl");
                }
            }
        }
    }
    if !config.host_ipc {
        let shm = directory.join("shm");
        fs::create_dir(&shm).map_err(failed("create the pod's /dev/shm"))?;
        let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
        rustix::mount::mount("shm", &shm, "tmpfs", flags, c"mode=1777,size=65536k")
            .map_err(failed("mount the pod's /dev/shm"))?;
    }
    for (name, value) in &config.sysctls {
        let path = sysctl_path(name, config)?;
        write_sysctl(mappings, &path, value)
            .map_err(failed(format!("set sysctl {name} to {value:?}")))?;
    }
    if config.pid == PidScope::Pod {
        start_init(directory, program, mappings.is_some())?;
    }
    Ok(())
}

fn write_sysctl(mappings: Option<&IdMappings>, path: &str, value: &str) -> std::io::Result<()> {
    match mappings {
        Some(mappings) => user_namespace::write_sysctl(mappings, path, value),
        None => fs::write(Path::new("/proc/sys").join(path), value),
    }
}

pub(crate) fn pin(namespace: &str, file: &Path) -> Result<()> {
    fs::write(file, "").map_err(failed(format!("create {}", file.display())))?;
    rustix::mount::mount_bind(namespace, file)
        .map_err(failed(format!("pin a namespace at {}", file.display())))
}

/// Returns a sysctl's path below `/proc/sys`. Refuses one that would change the node.
pub(crate) fn sysctl_path(name: &str, config: &SandboxConfig) -> Result<String> {
    // The first separator is the separator; the other kind is part of an interface's name.
    let path = if name.find('/').is_some_and(|slash| name.find('.').is_none_or(|dot| slash < dot)) {
        name.to_owned()
    } else {
        name.split('.').map(|part| part.replace('/', ".")).collect::<Vec<_>>().join("/")
    };
    let is_ipc = path == "kernel/sem"
        || ["kernel/shm", "kernel/msg", "fs/mqueue/"].iter().any(|start| path.starts_with(start));
    let is_own = if is_ipc {
        !config.host_ipc
    } else {
        (path.starts_with("net/") || path == "kernel/domainname") && !config.host_network
    };
    if is_own && !path.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return Ok(path);
    }
    let message = format!("sysctl {name:?} is not in a namespace that the pod has to itself");
    Err(Error::new(ErrorKind::InvalidParameter, message))
}

/// Returns the command `isopod pod-init`, with pipes for its output.
pub(crate) fn init_command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.arg0("isopod").arg("pod-init").env_clear().current_dir("/");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn start_init(directory: &Path, program: &Path, has_user_namespace: bool) -> Result<()> {
    let mut command = init_command(program);
    if has_user_namespace {
        // The user namespace must own the PID namespace, or no container could mount `/proc`.
        let users = fs::File::open(directory.join("user"));
        command.arg(init::ENTER).stdin(users.map_err(failed("open the user namespace"))?);
    } else {
        clone::unshare(clone::NEW_PID).map_err(failed("create the pid namespace"))?;
    }
    let mut child = command.spawn().map_err(failed("start the pod's init"))?;
    let mut output = BufReader::new(child.stdout.take().expect("it is piped")).lines();

    let pid = if has_user_namespace {
        child.wait().map_err(failed("start the pod's init"))?;
        output.next().and_then(|line| line.ok()?.parse().ok())
    } else {
        Some(child.id().cast_signed())
    };
    if let Some(pid) = pid {
        let identity = format!("{pid} {}", start_ticks(pid).unwrap_or_default());
        let recorded = fs::write(directory.join(INIT), identity).is_ok();
        if recorded && output.next().is_some_and(|line| line.is_ok()) {
            return pin(&format!("/proc/{pid}/ns/pid"), &directory.join("pid"));
        }
        // Until it has ended, its standard error stays open.
        if let Some(pid) = Pid::from_raw(pid) {
            let _ = rustix::process::kill_process(pid, Signal::KILL);
        }
    }
    let complaint = child.wait_with_output().map(|output| output.stderr).unwrap_or_default();
    let complaint = String::from_utf8_lossy(&complaint);
    Err(Error::new(ErrorKind::Internal, format!("the pod's init failed: {}", complaint.trim())))
}

/// Returns the id and start time of the pod's init, if it runs.
pub(crate) fn running_init(directory: &Path) -> Option<(i32, u64)> {
    let text = fs::read_to_string(directory.join(INIT)).ok()?;
    let (pid, ticks) = text.split_once(' ')?;
    let pid = pid.parse().ok()?;
    let ticks = ticks.parse().ok()?;
    (start_ticks(pid) == Some(ticks)).then_some((pid, ticks))
}

fn stop_init(directory: &Path) -> Option<()> {
    let pid = Pid::from_raw(running_init(directory)?.0)?;
    let process = rustix::process::pidfd_open(pid, PidfdFlags::empty()).ok()?;
    running_init(directory)?;
    rustix::process::pidfd_send_signal(&process, Signal::KILL).ok()?;
    // It exits only after the other processes of its namespace were reaped.
    std::thread::spawn(move || {
        use rustix::process::{WaitId, WaitIdOptions, waitid};
        // One that an earlier engine started is not ours to reap.
        let _ = waitid(WaitId::PidFd(process.as_fd()), WaitIdOptions::EXITED);
    });
    Some(())
}

fn write_files(directory: &Path, config: &SandboxConfig) -> Result<()> {
    let of_node = |path| fs::read_to_string(path).unwrap_or_default();
    let resolver = config.dns.as_ref().map_or_else(
        || of_node("/etc/resolv.conf"),
        |dns| {
            let line = |key: &str, words: &[String]| match words {
                [] => String::new(),
                _ => format!("{key} {}\n", words.join(" ")),
            };
            let servers: String =
                dns.servers.chunks(1).map(|one| line("nameserver", one)).collect();
            line("search", &dns.searches) + &servers + &line("options", &dns.options)
        },
    );
    let hostname = match config.hostname.as_str() {
        "" => rustix::system::uname().nodename().to_string_lossy().into_owned(),
        name => name.to_owned(),
    };
    let files = [
        ("resolv.conf", resolver),
        ("hostname", hostname + "\n"),
        ("hosts", of_node("/etc/hosts")),
    ];
    for (name, contents) in files {
        let path = directory.join(name);
        fs::write(&path, contents)
            .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o644)))
            .map_err(failed(format!("write {}", path.display())))?;
    }
    Ok(())
}

fn boot_id() -> Vec<u8> {
    fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

/// Marks the sandbox as complete, until the next boot.
pub(crate) fn mark_ready(directory: &Path) -> Result<()> {
    fs::write(directory.join(READY), boot_id()).map_err(failed("mark the sandbox as ready"))
}

/// Returns whether the sandbox was completed in this boot and its namespaces are still pinned.
pub(crate) fn is_intact(directory: &Path, sandbox: &Sandbox) -> bool {
    let has_network = || matches!(Namespace::mounted_at(&directory.join("net")), Ok(Some(_)));
    fs::read(directory.join(READY)).is_ok_and(|marked| marked == boot_id())
        && (sandbox.config.host_network || has_network())
        && (sandbox.config.pid != PidScope::Pod || running_init(directory).is_some())
}

/// Ends the init and removes the mounts and the directory, as far as they exist.
pub(crate) fn remove(directory: &Path) -> Result<()> {
    // An incomplete sandbox has none.
    let _ = fs::remove_file(directory.join(READY));
    stop_init(directory);
    for name in ["net", "uts", "ipc", "pid", "user", "shm"] {
        // One that stays mounted makes the removal below fail.
        let _ = rustix::mount::unmount(directory.join(name), UnmountFlags::DETACH);
    }
    ignore_missing(fs::remove_dir_all(directory))
        .map_err(failed(format!("remove {}", directory.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_pods_own_sysctls_are_accepted() {
        for (name, on_host, expected) in [
            ("net.core.somaxconn", false, Some("net/core/somaxconn")),
            ("net.ipv4.conf.eth0/1.rp_filter", false, Some("net/ipv4/conf/eth0.1/rp_filter")),
            ("net/ipv4/conf/eth0.1/rp_filter", false, Some("net/ipv4/conf/eth0.1/rp_filter")),
            ("kernel.shm_rmid_forced", false, Some("kernel/shm_rmid_forced")),
            ("net.core.somaxconn", true, None),
            ("kernel.sem", true, None),
            ("kernel.panic", false, None),
            ("net/../kernel/panic", false, None),
            ("net.//.kernel.panic", false, None),
        ] {
            let config =
                SandboxConfig { host_network: on_host, host_ipc: on_host, ..Default::default() };
            assert_eq!(sysctl_path(name, &config).ok().as_deref(), expected, "{name}");
        }
    }
}
