//! The choices that are made for a [`HostNetwork`] before its first use.

use super::HostNetwork;
use crate::error::Result;
use crate::home::Home;
use crate::host_firewall::FirewallMode;
use crate::nft::Subnet;
use std::path::PathBuf;

impl HostNetwork {
    /// Chooses how the host's firewall is treated. It has no effect in rootless mode.
    #[must_use]
    pub fn with_firewall_mode(mut self, mode: FirewallMode) -> Self {
        if self.home.is_none() {
            self.forwarding.mode = mode;
        }
        self
    }

    /// Lets the host forward IPv6 between all its interfaces once a network needs forwarding.
    #[must_use]
    pub fn with_open_ipv6_forwarding(mut self, is_open: bool) -> Self {
        self.forwarding.is_ipv6_open = is_open;
        self
    }

    /// Leaves all firewall rules to the administrator, as dockerd's `--iptables=false` does. Nothing
    /// is masqueraded or isolated, and published ports are proxied, so that the host's input rules
    /// apply to them. It has no effect in rootless mode.
    pub fn turn_rules_off(&mut self) {
        if self.home.is_none() {
            self.has_rules = false;
            self.forwarding.is_router = true;
            self.lock().firewall.is_off = true;
            self.proxy().serves_all = true;
        }
    }

    /// Makes these the networks of a cluster's pods. The host then forwards all packets, and those
    /// for an address in `cluster` keep their source.
    #[must_use]
    pub fn for_cluster(mut self, cluster: Vec<Subnet>) -> Self {
        self.forwarding.is_router = true;
        self.lock().firewall.cluster = Some(cluster);
        self
    }

    /// Switches to rootless mode, where everything is in a network namespace of its own. `program`
    /// is the executable that runs [`crate::forwarder_main`].
    pub fn without_root(mut self, program: PathBuf) -> Result<Self> {
        self.home = Some(Home::open(self.state_directory.clone(), program)?);
        // No other software forwards in that namespace.
        self.forwarding.mode = FirewallMode::Strict;
        Ok(self)
    }
}
