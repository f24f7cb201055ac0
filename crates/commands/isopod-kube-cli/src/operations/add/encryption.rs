//! Keeps pod traffic from crossing the internet in the clear. It does no IO.
//!
//! A server's own default is VXLAN, as in k3s, since it cannot know who will join, and it refuses
//! public addresses. This command knows them in advance.

use std::net::IpAddr;

use anyhow::{Result, bail};

/// Prints the word for a machine's [`WireGuard`].
pub(super) const SURVEY: &str = r"if grep -q '^ *isopod-wg:' /proc/net/dev; then echo device
elif [ -d /sys/module/wireguard ] || modprobe -q wireguard 2>/dev/null; then echo kernel; fi";

/// The file that gives a new cluster WireGuard, and its text.
pub(super) const SETTINGS: &str = "/etc/isopod/server.yaml.d/45-cluster-add-encryption.yaml";
pub(super) const SETTING: &str = "flannel-backend: wireguard-native\n";

/// A machine's support for WireGuard.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WireGuard {
    Absent,
    InKernel,
    /// Its node has the device already, or wireguard-go provides it.
    Device,
}

/// A machine of a cluster whose first server's settings name no backend.
pub(super) struct Host<'a> {
    pub(super) name: &'a str,
    pub(super) is_member: bool,
    pub(super) wireguard: WireGuard,
}

impl WireGuard {
    pub(super) fn parse(answer: &str) -> Self {
        match answer.trim() {
            "device" => Self::Device,
            "kernel" => Self::InKernel,
            _ => Self::Absent,
        }
    }
}

/// Returns whether the first host needs [`SETTING`] before the others join it at a public `address`.
///
/// # Errors
/// The traffic cannot be encrypted, so the user must decide.
pub(super) fn needs_setting(hosts: &[Host<'_>], address: IpAddr) -> Result<bool> {
    let first = &hosts[0];
    let remedy = match hosts.iter().find(|host| host.wireguard == WireGuard::Absent) {
        // A server that has joined has inherited its backend.
        _ if first.is_member && first.wireguard == WireGuard::Device => return Ok(false),
        Some(Host { name, .. }) => format!("install a kernel with WireGuard on {name}"),
        // The pods that run have VXLAN's MTU.
        None if first.is_member => format!(
            "put `{}` into /etc/isopod/server.yaml on each server, and restart them and their pods",
            SETTING.trim()
        ),
        None => return Ok(true),
    };
    bail!(
        "pod traffic would use the public address {address} without encryption: {remedy}. If you \
         trust that network, put `flannel-backend: vxlan` into /etc/isopod/server.yaml on {}",
        first.name
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_machines_get_wireguard_or_a_refusal() {
        for (is_member, answers, expected) in [
            (false, ["kernel", "kernel"], "true"),
            (false, ["device", "device"], "true"),
            (false, ["kernel", ""], "a kernel with WireGuard on b"),
            (true, ["device", "kernel"], "false"),
            (true, ["kernel", "kernel"], "on each server, and restart"),
        ] {
            let [first, other] = answers.map(WireGuard::parse);
            let hosts = [
                Host { name: "a", is_member, wireguard: first },
                Host { name: "b", is_member: false, wireguard: other },
            ];
            let outcome = needs_setting(&hosts, [203, 0, 113, 1].into());
            let text = outcome.map_or_else(|error| error.to_string(), |it| it.to_string());
            assert!(text.contains(expected), "{answers:?}: {text}");
        }
    }
}
