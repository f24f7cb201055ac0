//! `dhcprelay`: carries requests to a server on another network (RFC 1542).

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsFd;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};

use super::frames::{End, Frames};
use super::packet::{self, Packet};
use super::server::{first_address, listen};
use super::{CLIENT_PORT, SERVER_PORT};
use crate::connection::resolve_one;
use crate::events::{Event, Events, INTERRUPT, TERMINATE};
use crate::rtnetlink::Kernel;

/// The `dhcprelay` applet, which relays DHCP between networks.
pub(crate) const DHCPRELAY: Applet = Applet::new(
    "dhcprelay",
    dhcprelay,
    "CLIENT_IFACE[,CLIENT_IFACE2]... SERVER_IFACE [SERVER_IP]\n\n\
    DHCP relay agent.\n\
    It broadcasts on SERVER_IFACE unless SERVER_IP is given.",
)
.at(Place::UsrSbin);

const NONE: Spec = Spec::new("", "");
/// A packet that was relayed so often goes round in circles.
const MOST_HOPS: u8 = 16;
/// The maximum number of exchanges tracked.
const MOST_OPEN: usize = 1024;

/// An interface with clients.
struct Side {
    socket: UdpSocket,
    frames: Frames,
    address: Ipv4Addr,
}

fn dhcprelay(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let words = arguments.operands_between(2, 3)?;
    let words: Vec<String> = words.iter().map(|w| w.to_string_lossy().into_owned()).collect();
    let server = match words.get(2) {
        Some(server) => resolve_one(server, Some(false))?,
        None => Ipv4Addr::BROADCAST.into(),
    };
    let kernel = Kernel::open()?;
    let mut sides = Vec::new();
    for name in words[0].split(',').chain([words[1].as_str()]) {
        let index = kernel.link(name)?.index;
        sides.push(Side {
            socket: listen(name, SERVER_PORT)?,
            frames: Frames::open(index).map_err(super::socket_error)?,
            address: first_address(index, name)?,
        });
    }
    let upstream = sides.len() - 1;
    // By which side a transaction began.
    let mut open: VecDeque<(u32, usize)> = VecDeque::new();
    let events = Events::new()?;
    loop {
        let sockets: Vec<_> = sides.iter().map(|side| side.socket.as_fd()).collect();
        let side = match events.wait(&sockets, None)? {
            Event::Signal(TERMINATE | INTERRUPT) => return Ok(Status::SUCCESS),
            Event::Readable(side) => side,
            _ => continue,
        };
        let mut buffer = [0; 2048];
        let Ok(length) = sides[side].socket.recv(&mut buffer) else { continue };
        let Some(mut packet) = Packet::read(&buffer[..length]) else { continue };
        let outcome = if packet.operation == 1 && side != upstream && packet.hops < MOST_HOPS {
            open.retain(|(transaction, _)| *transaction != packet.transaction);
            open.push_back((packet.transaction, side));
            if open.len() > MOST_OPEN {
                open.pop_front();
            }
            packet.hops += 1;
            if packet.relay.is_unspecified() {
                packet.relay = sides[side].address;
            }
            let target = SocketAddr::new(server, SERVER_PORT);
            let sent = sides[upstream].socket.send_to(&packet.bytes(), target);
            sent.map(drop).map_err(|error| Error::path(target.to_string(), error))
        } else if packet.operation == 2 {
            let known = open.iter().find(|(transaction, _)| *transaction == packet.transaction);
            match known {
                Some((_, side)) => to_client(&sides[*side], &packet),
                None => Ok(()),
            }
        } else {
            Ok(())
        };
        if let Err(error) = outcome {
            cx.warn(&error);
        }
    }
}

/// The client answers no question of ARP yet.
fn to_client(side: &Side, packet: &Packet) -> Result<()> {
    let everybody = packet.flags & packet::BROADCAST != 0 || packet.yours.is_unspecified();
    let (address, hardware) =
        if everybody { (Ipv4Addr::BROADCAST, [0xff; 6]) } else { (packet.yours, packet.hardware) };
    let from = End { address: side.address, port: SERVER_PORT };
    side.frames
        .send(from, End { address, port: CLIENT_PORT }, hardware, &packet.bytes())
        .map_err(super::socket_error)
}
