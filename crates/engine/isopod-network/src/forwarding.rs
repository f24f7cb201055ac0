//! Enables forwarding without turning the host into a router.
//!
//! If `net.ipv4.ip_forward` is 0, we leave it at 0, enable forwarding on each interface, and drop
//! forwarded packets that do not involve our bridges: the guard. Other software that needs
//! forwarding sets `ip_forward` to 1, which we can observe, and that lifts the guard.
//!
//! IPv6 has only one switch. If we have turned that on, its guard stays until the next boot.

use crate::error::{Error, Result};
use crate::host_firewall::FirewallMode;
use crate::links::Links;
use crate::sysctl;
use std::path::{Path, PathBuf};

use isopod_base::files::ignore_missing;

const MARKER: &str = "forwarding";
const GLOBAL: [&str; 2] = ["ipv4", "ip_forward"];
const GLOBAL_V6: [&str; 4] = ["ipv6", "conf", "all", "forwarding"];
/// The value that new interfaces inherit.
const DEFAULT: [&str; 4] = ["ipv4", "conf", "default", "forwarding"];

/// The forwarded traffic that our table drops although it does not involve our bridges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Guard {
    /// None.
    #[default]
    Off,
    /// IPv4 packets, unless they arrive on an interface that forwarded before.
    Ipv4 { except: Vec<String> },
    /// All of it.
    All,
}

/// Whether the host forwards the IPv4 packets of a new bridge.
#[must_use]
pub fn forwards_ipv4() -> bool {
    is_on(&GLOBAL) || is_on(&DEFAULT)
}

/// The host's forwarding switches.
#[derive(Debug)]
pub(crate) struct Forwarding {
    pub(crate) mode: FirewallMode,
    /// Exists while the host forwards only for us, and lists the interfaces that forwarded before.
    /// It outlives the engine but not a reboot, like the switches.
    marker: PathBuf,
    state_directory: PathBuf,
    /// Whether the host forwards between all its interfaces: for a cluster, or by its own rules.
    pub(crate) is_router: bool,
    /// Whether IPv6 goes without a guard.
    pub(crate) is_ipv6_open: bool,
}

impl Forwarding {
    pub(crate) fn new(state_directory: PathBuf) -> Self {
        let marker = state_directory.join(MARKER);
        Self {
            mode: FirewallMode::default(),
            marker,
            state_directory,
            is_router: false,
            is_ipv6_open: false,
        }
    }

    /// Returns the guard that must be in place before [`Self::enable`] is called.
    pub(crate) fn guard(&self) -> Result<Guard> {
        if self.is_router {
            sysctl::record_if_off(&self.state_directory, &GLOBAL)?;
            sysctl::set(&GLOBAL, "1")?;
            return Ok(Guard::Off);
        }
        let recorded = std::fs::read_to_string(&self.marker).ok();
        if self.mode == FirewallMode::Strict {
            if recorded.is_none() && is_on(&GLOBAL) {
                return Ok(Guard::Off);
            }
            sysctl::record_if_off(&self.state_directory, &GLOBAL)?;
            self.record(&[])?;
            return Ok(Guard::All);
        }
        if is_on(&GLOBAL) {
            self.remove_marker();
            return Ok(Guard::Off);
        }
        let except = match recorded {
            Some(text) => text.lines().map(str::to_owned).collect(),
            // The administrator or another engine has enabled forwarding by interface.
            None if is_on(&DEFAULT) => return Ok(Guard::Off),
            None => {
                let forwarding = Vec::from_iter(interfaces().filter(|name| is_on(&switch(name))));
                self.record(&forwarding)?;
                forwarding
            }
        };
        Ok(Guard::Ipv4 { except })
    }

    pub(crate) fn enable(guard: &Guard) -> Result<()> {
        match guard {
            Guard::Off => Ok(()),
            Guard::All => sysctl::set(&GLOBAL, "1"),
            Guard::Ipv4 { .. } => set_interfaces("1", &[]),
        }
    }

    /// Reports whether IPv6 forwarding is on only for us, or will be if it `is_needed`.
    pub(crate) fn guards_ipv6(&self, is_needed: bool) -> bool {
        let is_ours = || sysctl::turned_on(&self.state_directory).iter().any(|it| *it == GLOBAL_V6);
        !self.is_router
            && !self.is_ipv6_open
            && if is_on(&GLOBAL_V6) { is_ours() } else { is_needed }
    }

    /// Enables IPv6 forwarding, which has one switch for all interfaces.
    ///
    /// The kernel then deletes the default routes that it has learned from router advertisements,
    /// and ignores further ones, except on interfaces with `accept_ra` 2 (ip-sysctl.rst). So those
    /// that accept them now get that value first, whether or not an advertisement has come yet.
    pub(crate) fn enable_ipv6(&self, links: &Links) -> Result<()> {
        if is_on(&GLOBAL_V6) {
            return Ok(());
        }

        // The port of a bridge or a bond has no routes of its own.
        for link in links.list()?.iter().filter(|link| link.master == 0 && link.name != "lo") {
            if is_on(&["ipv6", "conf", &link.name, "forwarding"]) {
                continue;
            }
            match sysctl::raise(&self.state_directory, &["ipv6", "conf", &link.name, "accept_ra"]) {
                // Interfaces come and go.
                Err(error) if error.errno() == Some(libc::ENOENT) => {}
                outcome => outcome?,
            }
        }
        sysctl::raise(&self.state_directory, &GLOBAL_V6)
    }

    /// Restores the switches that [`Self::enable`] changed under a [`Guard::Ipv4`].
    pub(crate) fn restore(&self, except: &[String]) -> Result<()> {
        if !is_on(&GLOBAL) {
            set_interfaces("0", except)?;
        }
        self.remove_marker();
        Ok(())
    }

    fn remove_marker(&self) {
        if let Err(error) = ignore_missing(std::fs::remove_file(&self.marker)) {
            tracing::warn!(path = %self.marker.display(), %error, "cannot remove the forwarding marker");
        }
    }

    fn record(&self, interfaces: &[String]) -> Result<()> {
        std::fs::create_dir_all(&self.state_directory)
            .and_then(|()| std::fs::write(&self.marker, interfaces.join("\n")))
            .map_err(Error::system(format!("write {}", self.marker.display())))
    }
}

/// Returns the switches of single interfaces that the engine with this state directory turned on.
pub(crate) fn turned_on(state_directory: &Path) -> Vec<Vec<String>> {
    let marker = std::fs::read_to_string(state_directory.join(MARKER));
    let Some(except) = marker.ok().filter(|_| !is_on(&GLOBAL)) else { return Vec::new() };

    let names = std::iter::once("default".to_owned()).chain(interfaces());
    let ours = names.filter(|name| except.lines().all(|line| line != name) && is_on(&switch(name)));
    ours.map(|name| switch(&name).map(str::to_owned).into()).collect()
}

fn set_interfaces(value: &str, except: &[String]) -> Result<()> {
    sysctl::set(&DEFAULT, value)?;
    for name in interfaces().filter(|name| !except.contains(name)) {
        match sysctl::set(&switch(&name), value) {
            // Interfaces come and go.
            Err(error) if error.errno() == Some(libc::ENOENT) => {}
            outcome => outcome?,
        }
    }
    Ok(())
}

fn interfaces() -> impl Iterator<Item = String> {
    let entries = std::fs::read_dir("/proc/sys/net/ipv4/conf").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| !matches!(name.as_str(), "all" | "default"))
}

fn switch(interface: &str) -> [&str; 4] {
    ["ipv4", "conf", interface, "forwarding"]
}

fn is_on(name: &[&str]) -> bool {
    sysctl::read(name).is_some_and(|value| value != "0")
}
