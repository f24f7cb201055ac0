//! `ether-wake`: wakes a machine by a frame with its address written sixteen times.

use std::os::fd::AsFd;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use isopod_sys::interfaces;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use crate::connection::failed;
use crate::rtnetlink::{Kernel, mac};

/// The `ether-wake` applet, which sends a Wake-on-LAN packet.
pub(crate) const ETHER_WAKE: Applet = Applet::new(
    "ether-wake",
    ether_wake,
    "[-b] [-i IFACE] [-p aa:bb:cc:dd[:ee:ff]/a.b.c.d] MAC\n\n\
     Send a Wake-on-LAN packet.\n\
     MAC is an Ethernet address, or a host name listed in /etc/ethers.\n\n\
     \t-b\tBroadcast the packet\n\
     \t-i IFACE\tInterface to use (default eth0)\n\
     \t-p PASSWORD\tSecureOn password (4 or 6 bytes)",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("bi:p:uvdD", "");
const PROTOCOL: u16 = 0x0842;

fn ether_wake(cx: &mut Context<'_>) -> Result<Status> {
    let mut broadcast = false;
    let mut device = "eth0".to_owned();
    let mut password = Vec::new();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'b' => broadcast = true,
            'i' => device = arguments.text()?,
            'p' => password = parse_password(&arguments.text()?)?,
            // Accepted for compatibility; no effect.
            'u' | 'v' | 'd' | 'D' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let name = arguments.operands_between(1, 1)?.remove(0).to_string_lossy().into_owned();
    let target = mac(&name).or_else(|error| known(&name).ok_or(error))?;
    let interface = Kernel::open()?.link(&device)?.index;
    let socket = socket_with(AddressFamily::PACKET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)
        .map_err(|errno| failed("open a packet socket", &errno.into()))?;
    let mut packet = vec![0xff; 6];
    packet.extend(target.repeat(16));
    packet.extend(password);
    let to = if broadcast { [0xff; 6] } else { target };
    interfaces::send_to_link(socket.as_fd(), PROTOCOL, interface, to, &packet)
        .map_err(|error| failed("send", &error))?;
    Ok(Status::SUCCESS)
}

/// The address that `/etc/ethers` gives a host.
fn known(host: &str) -> Option<[u8; 6]> {
    let text = std::fs::read_to_string("/etc/ethers").unwrap_or_default();
    text.lines().find_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        let address = mac(words.next()?).ok()?;
        (words.next()? == host).then_some(address)
    })
}

fn parse_password(text: &str) -> Result<Vec<u8>> {
    if let Ok(address) = text.parse::<std::net::Ipv4Addr>() {
        return Ok(address.octets().to_vec());
    }
    let bytes: Option<Vec<u8>> =
        text.split(':').map(|part| u8::from_str_radix(part, 16).ok()).collect();
    bytes
        .filter(|bytes| matches!(bytes.len(), 4 | 6))
        .ok_or_else(|| Error::message(format!("can't read Wake-On-LAN pass '{text}'")))
}
