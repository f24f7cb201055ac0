//! DHCPv6, by the toolbox's `udhcpc6`. This program is also the script that it runs for each event.
//!
//! The server supplies an address and name servers. Routes come from router advertisements, which
//! the kernel handles.

use std::fs;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};

use crate::boot::sorted_entries;
use crate::console::{report, say};
use crate::static_network::Link;
use crate::{links, resolver};

/// A link to this program, which `udhcpc6` runs.
pub(crate) const HELPER: &str = "/run/isopod/dhcp6-event";
/// A file for each device that has a lease: the address, and then lines for `resolv.conf`.
const LEASES: &str = "/run/isopod/dhcp6";

/// The client of one device.
pub(crate) struct Client {
    device: String,
    /// `None` if the program cannot be started.
    process: Option<Child>,
    pub(crate) has_lease: bool,
}

impl Client {
    pub(crate) fn start(link: &Link) -> Self {
        let mut client = Self { device: link.name.clone(), process: None, has_lease: false };
        // Only an earlier run leaves a lease, which must not pass for a new one.
        fs::remove_file(lease_file(&link.name)).ok();
        client.spawn();
        client
    }

    /// Restarts the program, which ends while the device cannot send, and reports a first lease.
    pub(crate) fn poll(&mut self) {
        if self.process.as_mut().is_some_and(|process| matches!(process.try_wait(), Ok(Some(_)))) {
            self.spawn();
        }
        if !self.has_lease
            && let Ok(lease) = fs::read_to_string(lease_file(&self.device))
            && let Some(address) = lease.lines().next()
        {
            say(&format!("{} has address {address}/128", self.device));
            self.has_lease = true;
        }
    }

    fn spawn(&mut self) {
        let spawn = || {
            if !Path::new(HELPER).is_symlink() {
                std::os::unix::fs::symlink(std::env::current_exe()?, HELPER)?;
            }
            let mut command = Command::new("udhcpc6");
            command.args(["-f", "-i", &self.device, "-s", HELPER]);
            // Without a server, it would report each attempt on the console.
            command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()
        };
        let outcome = spawn().with_context(|| format!("cannot run udhcpc6 for {}", self.device));
        self.process = None;
        report(outcome.map(|process| self.process = Some(process)));
    }
}

/// Applies the lease in the environment. The kernel removes an address when it expires.
pub(crate) fn handle_event() -> Result<()> {
    let variable = |name| std::env::var(name).unwrap_or_default();
    let (Ok(address), Ok(lifetime_s @ 1..)) =
        (variable("ipv6").parse::<Ipv6Addr>(), variable("lease").parse())
    else {
        return Ok(());
    };
    let link = Link::named(&variable("interface")).context("the device is gone")?;
    links::add_leased_address(link.index, address, lifetime_s)?;

    let servers = variable("dns");
    let servers = servers.split(' ').filter_map(|server| server.parse::<Ipv6Addr>().ok());
    let lines: String = servers.map(|server| format!("nameserver {server}\n")).collect();

    // The leases change under the file's lock too, because each device has a helper of its own.
    Ok(resolver::update(|current| {
        let former = resolver_lines();
        fs::create_dir_all(LEASES)?;
        fs::write(lease_file(&link.name), format!("{address}\n{lines}"))?;

        let new = resolver_lines();
        let is_other = |line: &&str| former.lines().chain(new.lines()).all(|own| own != *line);
        let others: String =
            current.lines().filter(is_other).flat_map(|line| [line, "\n"]).collect();
        Ok(others + &new)
    })?)
}

/// Returns the lines that all leases add to `resolv.conf`.
pub(crate) fn resolver_lines() -> String {
    let leases =
        sorted_entries(LEASES).into_iter().filter_map(|path| fs::read_to_string(path).ok());
    leases.filter_map(|lease| Some(lease.split_once('\n')?.1.to_owned())).collect()
}

fn lease_file(device: &str) -> PathBuf {
    Path::new(LEASES).join(device)
}
