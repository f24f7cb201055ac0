//! The kernel's WireGuard device, by generic netlink. The names are those of
//! `linux/wireguard.h`.

use std::io;
use std::net::{IpAddr, SocketAddr};

use isopod_kube_network::wireguard::{PORT, PublicKey};
use isopod_netfilter::{octets, parse_address};
use isopod_netlink::{ACK, Attributes, DUMP, Socket, Writer};

use super::device::{Device, KEEPALIVE_S, Networks, PeerState, State};
use crate::links::family;

const GENL_ID_CTRL: u16 = 0x10;
const CTRL_CMD_GETFAMILY: u8 = 3;
const CTRL_ATTR_FAMILY_ID: u16 = 1;
const CTRL_ATTR_FAMILY_NAME: u16 = 2;
/// The size of `struct genlmsghdr`.
const HEADER: usize = 4;
const VERSION: u8 = 1;

const WG_CMD_GET_DEVICE: u8 = 0;
const WG_CMD_SET_DEVICE: u8 = 1;
const WGDEVICE_A_IFINDEX: u16 = 1;
const WGDEVICE_A_PRIVATE_KEY: u16 = 3;
const WGDEVICE_A_PUBLIC_KEY: u16 = 4;
const WGDEVICE_A_LISTEN_PORT: u16 = 6;
const WGDEVICE_A_PEERS: u16 = 8;
const WGPEER_A_PUBLIC_KEY: u16 = 1;
const WGPEER_A_FLAGS: u16 = 3;
const WGPEER_A_ENDPOINT: u16 = 4;
const WGPEER_A_PERSISTENT_KEEPALIVE_INTERVAL: u16 = 5;
const WGPEER_A_LAST_HANDSHAKE_TIME: u16 = 6;
const WGPEER_A_ALLOWEDIPS: u16 = 9;
const WGPEER_F_REMOVE_ME: u32 = 1;
const WGPEER_F_REPLACE_ALLOWEDIPS: u32 = 2;
const WGALLOWEDIP_A_FAMILY: u16 = 1;
const WGALLOWEDIP_A_IPADDR: u16 = 2;
const WGALLOWEDIP_A_CIDR_MASK: u16 = 3;

/// A connection to one device.
pub(super) struct Kernel {
    socket: Socket,
    family_id: u16,
    index: u32,
}

impl Kernel {
    pub(super) fn open(index: u32) -> io::Result<Self> {
        let socket = Socket::open(Some(rustix::net::netlink::GENERIC))?;
        let mut request = Writer::default();
        request.message(GENL_ID_CTRL, 0, |w| {
            w.raw(&[CTRL_CMD_GETFAMILY, VERSION, 0, 0]);
            w.put_text(CTRL_ATTR_FAMILY_NAME, "wireguard");
        });
        let answer = socket.get(&request)?.unwrap_or_default();
        let id = fixed(Attributes::find(&answer, HEADER, CTRL_ATTR_FAMILY_ID));
        let family_id = u16::from_ne_bytes(id.ok_or(io::ErrorKind::Unsupported)?);
        Ok(Self { socket, family_id, index })
    }

    fn change_peer(
        &self,
        key: &PublicKey,
        flags: u32,
        body: impl FnOnce(&mut Writer),
    ) -> io::Result<()> {
        let peer = |w: &mut Writer| {
            w.put(WGPEER_A_PUBLIC_KEY, key);
            w.put_u32(WGPEER_A_FLAGS, flags);
            body(w);
        };
        self.set(|w| w.nest(WGDEVICE_A_PEERS, |w| w.nest(0, peer)))
    }

    fn set(&self, body: impl FnOnce(&mut Writer)) -> io::Result<()> {
        let request = self.request(WG_CMD_SET_DEVICE, ACK, body);
        self.socket.execute(&request).map_err(|(_, error)| error)
    }

    fn request(&self, command: u8, flags: u16, body: impl FnOnce(&mut Writer)) -> Writer {
        let mut request = Writer::default();
        request.message(self.family_id, flags, |w| {
            w.raw(&[command, VERSION, 0, 0]);
            w.put_u32(WGDEVICE_A_IFINDEX, self.index);
            body(w);
        });
        request
    }
}

impl Device for Kernel {
    fn state(&self) -> io::Result<State> {
        let mut state = State::default();
        // A long list is split across messages, and so may one peer be.
        for body in self.socket.dump(&self.request(WG_CMD_GET_DEVICE, DUMP, |_| {}))? {
            let find = |kind| Attributes::find(&body, HEADER, kind);
            state.public_key = state.public_key.or(fixed(find(WGDEVICE_A_PUBLIC_KEY)));
            let port = fixed(find(WGDEVICE_A_LISTEN_PORT)).map(u16::from_ne_bytes);
            state.port = state.port.or(port);
            for (_, peer) in Attributes::after(find(WGDEVICE_A_PEERS).unwrap_or_default(), 0) {
                if let Some(key) = fixed(Attributes::find(peer, 0, WGPEER_A_PUBLIC_KEY)) {
                    read_peer(peer, state.peers.entry(key).or_default());
                }
            }
        }
        Ok(state)
    }

    fn set_private_key(&self, key: &[u8; 32]) -> io::Result<()> {
        self.set(|w| w.put(WGDEVICE_A_PRIVATE_KEY, key))
    }

    fn set_port(&self) -> io::Result<()> {
        self.set(|w| w.put(WGDEVICE_A_LISTEN_PORT, &PORT.to_ne_bytes()))
    }

    fn set_peer(
        &self,
        key: &PublicKey,
        allowed: &Networks,
        endpoint: Option<SocketAddr>,
    ) -> io::Result<()> {
        self.change_peer(key, WGPEER_F_REPLACE_ALLOWEDIPS, |w| {
            if let Some(endpoint) = endpoint {
                w.put(WGPEER_A_ENDPOINT, &sockaddr(endpoint));
            }
            w.put(WGPEER_A_PERSISTENT_KEEPALIVE_INTERVAL, &KEEPALIVE_S.to_ne_bytes());
            w.nest(WGPEER_A_ALLOWEDIPS, |w| {
                for &(address, prefix) in allowed {
                    w.nest(0, |w| {
                        w.put(WGALLOWEDIP_A_FAMILY, &u16::from(family(address)).to_ne_bytes());
                        w.put(WGALLOWEDIP_A_IPADDR, &octets(address));
                        w.put(WGALLOWEDIP_A_CIDR_MASK, &[prefix]);
                    });
                }
            });
        })
    }

    fn remove_peer(&self, key: &PublicKey) -> io::Result<()> {
        self.change_peer(key, WGPEER_F_REMOVE_ME, |_| {})
    }
}

fn read_peer(peer: &[u8], state: &mut PeerState) {
    let find = |kind| Attributes::find(peer, 0, kind);
    if let Some(seconds) = fixed(find(WGPEER_A_LAST_HANDSHAKE_TIME)) {
        state.last_handshake_s = i64::from_ne_bytes(seconds);
    }
    let network = |(_, entry): (u16, &[u8])| {
        let address = parse_address(Attributes::find(entry, 0, WGALLOWEDIP_A_IPADDR)?)?;
        let [prefix] = fixed(Attributes::find(entry, 0, WGALLOWEDIP_A_CIDR_MASK))?;
        Some((address, prefix))
    };
    let entries = Attributes::after(find(WGPEER_A_ALLOWEDIPS).unwrap_or_default(), 0);
    state.allowed.extend(entries.filter_map(network));
}

/// Returns the first `N` bytes of an attribute.
fn fixed<const N: usize>(value: Option<&[u8]>) -> Option<[u8; N]> {
    value?.first_chunk().copied()
}

/// Returns a `struct sockaddr_in` or `struct sockaddr_in6`.
fn sockaddr(endpoint: SocketAddr) -> Vec<u8> {
    let family = u16::from(family(endpoint.ip())).to_ne_bytes();
    let port = endpoint.port().to_be_bytes();
    match endpoint.ip() {
        IpAddr::V4(address) => [&family[..], &port, &address.octets(), &[0; 8]].concat(),
        IpAddr::V6(address) => [&family[..], &port, &[0; 4], &address.octets(), &[0; 4]].concat(),
    }
}
