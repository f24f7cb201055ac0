//! UDP over a packet socket, because a client has no address yet and does not answer ARP.

use std::io::{Error, Result};
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, OwnedFd};

use isopod_sys::interfaces;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use crate::checksum;

const IP: u16 = 0x0800;
const UDP: u8 = 17;

/// A socket for packets of IPv4 on one interface.
#[derive(Debug)]
pub struct Frames {
    socket: OwnedFd,
    interface: u32,
}

/// From where a packet comes, or where it goes.
#[derive(Debug, Clone, Copy)]
pub struct End {
    /// The IP address.
    pub address: Ipv4Addr,
    /// The UDP port.
    pub port: u16,
}

impl Frames {
    /// Opens a socket on the interface with this index.
    pub fn open(interface: u32) -> Result<Self> {
        let flags = SocketFlags::CLOEXEC;
        let socket = socket_with(AddressFamily::PACKET, SocketType::DGRAM, flags, None)
            .map_err(|errno| failed("open a packet socket", &errno.into()))?;
        interfaces::bind_to_link(socket.as_fd(), IP, interface)
            .map_err(|error| failed("listen on the interface", &error))?;
        Ok(Self { socket, interface })
    }

    /// Opens a socket that receives only UDP to `port`, and so does not wake for other traffic.
    pub fn listen(interface: u32, port: u16) -> Result<Self> {
        let frames = Self::open(interface)?;
        // Without the filter, as in a sandbox that lacks it, `receive` drops the other packets.
        interfaces::accept_only_udp_port(frames.as_fd(), port).ok();
        Ok(frames)
    }

    /// Sends a UDP datagram to a MAC address.
    pub fn send(&self, from: End, to: End, hardware: [u8; 6], payload: &[u8]) -> Result<()> {
        interfaces::send_to_link(
            self.socket.as_fd(),
            IP,
            self.interface,
            hardware,
            &datagram(from, to, payload),
        )
        .map_err(|error| failed("send a packet", &error))
    }

    /// Receives one packet. Returns its payload if it is a valid datagram for the port.
    pub fn receive(&self, port: u16) -> Result<Option<Vec<u8>>> {
        let mut buffer = vec![0; 2048];
        let frame = interfaces::receive_from_link(self.socket.as_fd(), &mut buffer)
            .map_err(|error| failed("receive", &error))?;
        Ok(payload(&buffer[..frame.length], port).map(<[u8]>::to_vec))
    }
}

impl AsFd for Frames {
    fn as_fd(&self) -> std::os::fd::BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn failed(action: &str, error: &Error) -> Error {
    let text = error.to_string();
    let reason = text.split(" (os error").next().unwrap_or_default();
    Error::new(error.kind(), format!("can't {action}: {reason}"))
}

fn datagram(from: End, to: End, payload: &[u8]) -> Vec<u8> {
    let length = (8 + payload.len()) as u16;
    let mut udp = Vec::new();
    udp.extend(from.port.to_be_bytes());
    udp.extend(to.port.to_be_bytes());
    udp.extend(length.to_be_bytes());
    udp.extend([0; 2]);
    udp.extend(payload);
    let sum = sum(from.address, to.address, &udp);
    // None is written as all ones; zero means that there is no sum.
    udp[6..8].copy_from_slice(&(if sum == 0 { 0xffff } else { sum }).to_be_bytes());
    let mut packet = vec![0x45, 0];
    packet.extend((20 + length).to_be_bytes());
    packet.extend([0, 0, 0, 0, 64, UDP, 0, 0]);
    packet.extend(from.address.octets());
    packet.extend(to.address.octets());
    let sum = checksum(&[&packet]);
    packet[10..12].copy_from_slice(&sum.to_be_bytes());
    packet.extend(udp);
    packet
}

/// With the part of the IP header that counts.
fn sum(from: Ipv4Addr, to: Ipv4Addr, udp: &[u8]) -> u16 {
    let length = (udp.len() as u16).to_be_bytes();
    checksum(&[&from.octets(), &to.octets(), &[0, UDP], &length, udp])
}

fn payload(packet: &[u8], port: u16) -> Option<&[u8]> {
    let header = usize::from(packet.first()? & 15) * 4;
    let length = usize::from(u16::from_be_bytes([*packet.get(2)?, *packet.get(3)?]));
    if packet[0] >> 4 != 4 || header < 20 || *packet.get(9)? != UDP {
        return None;
    }
    // Frames may be longer than their packets.
    let packet = packet.get(..length)?;
    let udp = packet.get(header..)?;
    let size = usize::from(u16::from_be_bytes([*udp.get(4)?, *udp.get(5)?]));
    let udp = udp.get(..size).filter(|_| size >= 8)?;
    // Between virtual interfaces UDP's sum is left for hardware that is not there: only the
    // header's is checked.
    (udp[2..4] == port.to_be_bytes() && checksum(&[&packet[..header]]) == 0).then(|| &udp[8..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_drops_other_ports_and_protocols() -> Result<()> {
        let (sender, receiver) = std::os::unix::net::UnixDatagram::pair()?;
        interfaces::accept_only_udp_port(receiver.as_fd(), 68)?;
        let end = |port| End { address: Ipv4Addr::BROADCAST, port };
        let reply = datagram(end(67), end(68), b"reply");
        let mut tcp = reply.clone();
        tcp[9] = 6;
        for packet in [&datagram(end(68), end(67), b"request"), &tcp, &reply] {
            sender.send(packet)?;
        }
        let mut buffer = [0; 64];
        receiver.set_nonblocking(true)?;
        let length = receiver.recv(&mut buffer)?;
        assert_eq!(buffer[..length], reply);
        Ok(())
    }

    #[test]
    fn packets_are_wrapped_and_unwrapped() {
        let from = End { address: Ipv4Addr::UNSPECIFIED, port: 68 };
        let to = End { address: Ipv4Addr::BROADCAST, port: 67 };
        let mut packet = datagram(from, to, b"hello");
        assert_eq!(sum(from.address, to.address, &packet[20..]), 0);
        packet.extend([0; 20]);
        assert_eq!(payload(&packet, 67), Some(&b"hello"[..]));
        assert_eq!(payload(&packet, 68), None);
        for end in 0..33 {
            assert_eq!(payload(&packet[..end], 67), None, "{end}");
        }
        packet[8] ^= 1;
        assert_eq!(payload(&packet, 67), None);
    }
}
