//! Keeps a new node from sending pod traffic across the internet in the clear. It does no IO.

use std::net::IpAddr;

use isopod_kube_apiserver::ApiError;

use crate::enrollment::conflict;

/// The pod network of the server that admits a node.
pub enum PodNetwork {
    /// The administrator has chosen its backend.
    Chosen,
    /// It is VXLAN, which does not encrypt, only because that is the default.
    Default {
        /// The addresses of the server's own node.
        addresses: Vec<IpAddr>,
    },
}

impl PodNetwork {
    /// Refuses a new node with these addresses, if nobody has accepted plaintext on their way.
    pub(crate) fn admit(&self, joiner: &[IpAddr]) -> Result<(), ApiError> {
        let Self::Default { addresses } = self else { return Ok(()) };
        let mut all = joiner.iter().chain(addresses).map(IpAddr::to_canonical);
        let Some(public) = all.find(|address| is_public(*address)) else { return Ok(()) };
        Err(conflict(format!(
            "pod traffic would use the public address {public} without encryption: put \
             `flannel-backend: wireguard-native` into /etc/isopod/server.yaml on each server, and \
             restart them and their pods. If you trust that network, put `flannel-backend: vxlan` \
             there instead"
        )))
    }
}

/// Reports whether the internet routes an address.
pub fn is_public(address: IpAddr) -> bool {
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
    fn a_public_address_on_either_side_needs_a_chosen_backend() {
        for (server, joiner, is_admitted) in [
            ("10.0.0.1", "10.0.0.2", true),
            ("10.0.0.1", "100.128.0.2", false),
            ("10.0.0.1", "::ffff:100.128.0.2", false),
            ("2a00::1", "fd00::2", false),
        ] {
            let network = PodNetwork::Default { addresses: vec![server.parse().unwrap()] };
            let addresses = [joiner.parse().unwrap()];
            assert_eq!(network.admit(&addresses).is_ok(), is_admitted, "{server} {joiner}");
            assert!(PodNetwork::Chosen.admit(&addresses).is_ok());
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
