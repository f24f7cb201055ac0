//! Keeps pod traffic from crossing the internet in the clear. It does no IO.
//!
//! A server's own default is VXLAN, as in k3s, since it cannot know who will join. This command does.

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

/// Reports whether the internet routes an address.
pub(super) fn is_public(address: IpAddr) -> bool {
    match address {
        // Tailscale and carriers use 100.64.0.0/10, and 198.18.0.0/15 is for laboratories.
        IpAddr::V4(it) => {
            let is_shared = matches!(it.octets(), [100, 64..128, ..] | [198, 18 | 19, ..]);
            let is_local = it.is_private() || it.is_loopback() || it.is_link_local();
            !(is_shared || is_local || it.is_documentation())
        }
        IpAddr::V6(it) => match it.segments() {
            [0x2001, 0xdb8, ..] => false,
            [first, ..] => first >> 13 == 1,
        },
    }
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

    #[test]
    fn only_the_internets_addresses_are_public() {
        let all =
            "10.0.0.1 100.64.0.1 100.128.0.1 172.32.0.1 192.0.2.1 fd00::1 2001:db8::1 2a00::1";
        let public = all.split(' ').filter(|text| is_public(text.parse().unwrap()));
        assert_eq!(Vec::from_iter(public), ["100.128.0.1", "172.32.0.1", "2a00::1"]);
    }
}
