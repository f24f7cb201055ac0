//! The host's own address on a private network, which needs root.
//!
//! A QEMU without a machine joins a TAP device to a port of the project's switch. The device and
//! its route disappear with that process, which ends after the project's last machine.

use std::net::Ipv4Addr;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use isopod_vm::Architecture;

use crate::network::{self, Interface};
use crate::project::Machine;
use crate::{host, qemu, ui};

/// The start of the names of a link's port and of its directory, which holds its pid file.
const PREFIX: &str = "host-";

/// Connects the host to a machine's private networks, or says what to do instead.
pub(crate) fn connect(machine: &Machine<'_>, runtime: &Path) -> Result<()> {
    for interface in network::interfaces(machine)?.iter().filter(|interface| !interface.is_internal)
    {
        if let Err(error) = link(machine, interface, runtime) {
            let name = &machine.name;
            ui::warn(&format!(
                "==> {name}: The host does not reach {}: {error:#}. Forward a port, or open a SOCKS \
                 proxy with `isopod devbox ssh {name} -- -N -D 1080`.",
                interface.address
            ));
        }
    }
    Ok(())
}

fn link(machine: &Machine<'_>, interface: &Interface, runtime: &Path) -> Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "that needs root");
    let directory = runtime.join(format!("{PREFIX}{}-0", interface.segment));
    if qemu::is_alive(&directory) {
        return Ok(());
    }

    // As under VirtualBox, the host has the subnet's first address.
    let prefix = interface.prefix;
    ensure!(prefix <= 30, "the subnet has no address for it");
    let subnet = Ipv4Addr::from_bits(interface.address.to_bits() >> (32 - prefix) << (32 - prefix));
    let own = Ipv4Addr::from_bits(subnet.to_bits() + 1);
    for other in machine.project.select(&[])? {
        let is_taken =
            network::interfaces(&other)?.iter().any(|interface| interface.address == own);
        ensure!(!is_taken, "{} has the host's address {own}", other.name);
    }

    // A second route would take traffic from the user's LAN, a VPN or another project.
    for selector in ["match", "root"] {
        let routes = ip(&["-4", "route", "show", "to", selector, &format!("{subnet}/{prefix}")])?;
        let route = routes.lines().find(|route| !route.starts_with("default"));
        ensure!(route.is_none(), "it already has the route {}", route.unwrap_or_default().trim());
    }

    let device = format!("devbox{}", &host::short_hash(&directory.to_string_lossy())[..8]);
    start(&directory, runtime, &device)?;
    let configured = ip(&["address", "add", &format!("{own}/{prefix}"), "dev", &device])
        .and_then(|_| ip(&["link", "set", &device, "up"]));
    if configured.is_err() {
        qemu::power_off(&directory)?;
    }
    configured.map(drop)
}

fn start(directory: &Path, runtime: &Path, device: &str) -> Result<()> {
    let escape = |path: PathBuf| path.display().to_string().replace(',', ",,");
    std::fs::create_dir_all(directory)?;
    // Only an earlier run leaves this file.
    std::fs::remove_file(directory.with_extension("port")).ok();
    let port = escape(directory.with_extension("port"));
    let switch = escape(runtime.join("switch"));

    let mut command = Command::new(Architecture::HOST.find_qemu()?);
    command.args([
        "-nodefaults",
        "-no-user-config",
        "-M",
        "none",
        "-display",
        "none",
        "-daemonize",
    ]);
    command.arg("-pidfile").arg(directory.join("pid"));
    for netdev in [
        &format!("tap,id=tap,ifname={device},script=no,downscript=no"),
        &format!(
            "dgram,id=link,local.type=unix,local.path={port},remote.type=unix,remote.path={switch}"
        ),
        "hubport,id=a,hubid=0,netdev=tap",
        "hubport,id=b,hubid=0,netdev=link",
    ] {
        command.args(["-netdev", netdev]);
    }
    host::output(&mut command).map(drop)
}

fn ip(arguments: &[&str]) -> Result<String> {
    host::output(Command::new("ip").args(arguments))
}

fn is_link(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX))
}

/// Returns whether a running machine has a port on the switch in `runtime`.
pub(crate) fn has_machines(runtime: &Path) -> bool {
    let is_port = |path: &PathBuf| path.extension().is_some_and(|suffix| suffix == "port");
    let is_bound =
        |port: PathBuf| UnixDatagram::unbound().and_then(|socket| socket.connect(port)).is_ok();
    host::children(runtime).into_iter().filter(|path| is_port(path) && !is_link(path)).any(is_bound)
}

/// Disconnects the host if the stopped machine in `directory` was its project's last. The switch
/// does the same, unless it was killed or is the first release's.
pub(crate) fn release(directory: &Path) -> Result<()> {
    let monitor = qemu::monitor_path(directory).unwrap_or_default();
    let has_links = |runtime: &&Path| host::children(runtime).iter().any(|path| is_link(path));
    let Some(runtime) = monitor.parent().filter(has_links) else { return Ok(()) };

    let _lock = qemu::lock_starts(runtime)?;
    if has_machines(runtime) { Ok(()) } else { disconnect(runtime) }
}

/// Removes the host from all of a project's networks.
pub(crate) fn disconnect(runtime: &Path) -> Result<()> {
    let mut links =
        host::children(runtime).into_iter().filter(|path| is_link(path) && path.is_dir());
    links.try_for_each(|directory| qemu::power_off(&directory))
}
