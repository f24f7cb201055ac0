//! `udhcpd`: gives addresses of a range to whoever asks on an interface.

use std::ffi::OsStr;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use isobox_applet::time::now;
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::interfaces;

use super::frames::{End, Frames};
use super::leases::{self, Lease};
use super::packet::{self, Packet, code};
use super::server_config::Config;
use super::{CLIENT_PORT, SERVER_PORT, say};
use crate::connection::failed;
use crate::events::{Event, Events, INTERRUPT, TERMINATE, USER_1};
use crate::rtnetlink::{GET_ADDRESS, INET, Kernel};
use crate::{arping, background};

/// The `udhcpd` applet, which serves DHCP.
pub(crate) const UDHCPD: Applet = Applet::new(
    "udhcpd",
    udhcpd,
    "[-fS] [-I ADDR] [-a MSEC] [CONFFILE]\n\nDHCP server\n\n\
    \t-f\tRun in foreground\n\t-S\tLog to syslog too\n\t-I ADDR\tLocal address\n\
    \t-a MSEC\tTime to wait for an ARP reply (default 2000)\n\
    Signals:\n\tUSR1\tUpdate lease file",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("fSI:a:v", "");

fn udhcpd(cx: &mut Context<'_>) -> Result<Status> {
    let mut foreground = false;
    let mut syslog = false;
    let mut own = None;
    let mut probe = Duration::from_secs(2);
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'f' => foreground = true,
            'S' => syslog = true,
            'I' => {
                let text = arguments.text()?;
                let bad = |_| Error::message(format!("bad address '{text}'"));
                own = Some(text.parse::<Ipv4Addr>().map_err(bad)?);
            }
            'a' => probe = Duration::from_millis(number::unsigned(&arguments.value())?),
            // Accepted for compatibility; no effect.
            'v' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let files = arguments.operands_between(0, 1)?;
    let file = files.first().map_or(OsStr::new("/etc/udhcpd.conf"), |file| file);
    let text = std::fs::read_to_string(file).map_err(|error| Error::path(file, error))?;
    let (config, bad) = Config::parse(&text)?;
    for line in bad {
        cx.warn(&Error::message(format!("can't parse line {line} in {}", file.display())));
    }
    let link = Kernel::open()?.link(&config.interface)?;
    let address = match own {
        Some(own) => own,
        None => first_address(link.index, &config.interface)?,
    };
    let socket = listen(&config.interface, SERVER_PORT)?;
    let frames = Frames::open(link.index).map_err(super::socket_error)?;
    let hardware = link.mac().unwrap_or_default();
    background::run(cx, foreground, |cx| {
        // The server also works without its PID file.
        background::write_pid(config.pid_file.as_os_str(), std::process::id()).ok();
        let mut server = Server {
            leases: Vec::new(),
            index: link.index,
            hardware,
            address,
            probe,
            syslog,
            frames,
            config,
        };
        server.load();
        let outcome = server.run(cx, &socket);
        // A stale PID file is harmless.
        std::fs::remove_file(&server.config.pid_file).ok();
        outcome
    })
}

/// The first IPv4 address of an interface.
pub(super) fn first_address(index: u32, name: &str) -> Result<Ipv4Addr> {
    let mut header = [0; 8];
    header[0] = INET;
    let entries = Kernel::open()?.dump(GET_ADDRESS, &header)?;
    let own = entries.iter().filter(|body| body.get(4..8) == Some(&index.to_ne_bytes()));
    let mut addresses =
        own.filter_map(|body| isopod_netlink::Attributes::find(body, 8, 2)?.first_chunk::<4>());
    let first = addresses.next().map(|octets| (*octets).into());
    first.ok_or_else(|| Error::message(format!("interface {name} has no address")))
}

/// A UDP socket for one interface; there may be others for others.
pub(super) fn listen(interface: &str, port: u16) -> Result<UdpSocket> {
    use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with, sockopt};
    let busy = |error: std::io::Error| failed(&format!("listen on port {port}"), &error);
    let socket: OwnedFd =
        socket_with(AddressFamily::INET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)
            .map_err(|errno| busy(errno.into()))?;
    sockopt::set_socket_reuseaddr(&socket, true).map_err(|errno| busy(errno.into()))?;
    sockopt::set_socket_broadcast(&socket, true).map_err(|errno| busy(errno.into()))?;
    interfaces::bind_to_interface(socket.as_fd(), interface).map_err(busy)?;
    let place = std::net::SocketAddr::new(IpAddr::from(Ipv4Addr::UNSPECIFIED), port);
    bind(&socket, &place).map_err(|errno| busy(errno.into()))?;
    Ok(socket.into())
}

struct Server {
    config: Config,
    leases: Vec<Lease>,
    index: u32,
    hardware: [u8; 6],
    address: Ipv4Addr,
    /// The time for which an address must be silent before it is offered.
    probe: Duration,
    syslog: bool,
    frames: Frames,
}

impl Server {
    /// Leases of an earlier run. Those that are over stay, so that everybody gets the old address.
    fn load(&mut self) {
        let bytes = std::fs::read(&self.config.lease_file).unwrap_or_default();
        let Some((_, leases)) = leases::decode(&bytes) else { return };
        let range = self.config.first..=self.config.last;
        for lease in leases {
            let fixed =
                self.config.fixed.iter().any(|fixed| {
                    fixed.address == lease.address || fixed.hardware == lease.hardware
                });
            if range.contains(&lease.address)
                && !fixed
                && self.leases.len() < self.config.most_leases
            {
                self.leases.push(lease);
            }
        }
    }

    fn save(&self, cx: &mut Context<'_>) {
        let file = &self.config.lease_file;
        if let Err(error) = leases::save(file, &self.leases) {
            say(cx, self.syslog, &error.to_string());
        } else if let Some(program) = &self.config.notify {
            // The notification is optional, and the leases are saved already.
            Command::new::<&PathBuf>(program).arg(file).status().ok();
        }
    }

    fn run(&mut self, cx: &mut Context<'_>, socket: &UdpSocket) -> Result<Status> {
        let events = Events::new()?;
        say(cx, self.syslog, &format!("started, v{}", isobox_applet::VERSION));
        let save_time = Some(self.config.save_time).filter(|time| !time.is_zero());
        let mut next_save = save_time.map(|time| Instant::now() + time);
        loop {
            let left = next_save.map(|next| next.saturating_duration_since(Instant::now()));
            match events.wait(&[socket.as_fd()], left)? {
                Event::Signal(TERMINATE | INTERRUPT) => {
                    self.save(cx);
                    return Ok(Status::SUCCESS);
                }
                Event::Signal(USER_1) => self.save(cx),
                Event::Signal(_) => {}
                Event::Timeout => {
                    self.save(cx);
                    next_save = save_time.map(|time| Instant::now() + time);
                }
                Event::Readable(_) => {
                    let mut buffer = [0; 2048];
                    let Ok(length) = socket.recv(&mut buffer) else { continue };
                    let packet = Packet::read(&buffer[..length]);
                    let answer = packet.filter(|packet| packet.operation == 1).map(|packet| {
                        self.answer(cx, &packet).and_then(|answer| match answer {
                            Some(answer) => self.send(socket, &answer),
                            None => Ok(()),
                        })
                    });
                    if let Some(Err(error)) = answer {
                        say(cx, self.syslog, &error.to_string());
                    }
                }
            }
        }
    }

    fn send(&self, socket: &UdpSocket, packet: &Packet) -> Result<()> {
        let bytes = packet.bytes();
        if !packet.relay.is_unspecified() {
            let sent = socket.send_to(&bytes, (packet.relay, SERVER_PORT));
            return sent.map(drop).map_err(|error| failed("answer the relay", &error));
        }
        let everybody = packet.client.is_unspecified()
            || packet.flags & packet::BROADCAST != 0
            || packet.message() == Some(packet::NAK);
        let (to, hardware) = if everybody {
            (Ipv4Addr::BROADCAST, [0xff; 6])
        } else {
            (packet.client, packet.hardware)
        };
        let from = End { address: self.address, port: SERVER_PORT };
        self.frames
            .send(from, End { address: to, port: CLIENT_PORT }, hardware, &bytes)
            .map_err(super::socket_error)
    }

    /// Returns the reply to a client's packet, if there is one.
    fn answer(&mut self, cx: &mut Context<'_>, packet: &Packet) -> Result<Option<Packet>> {
        let server = packet.address_option(code::SERVER);
        if server.is_some_and(|server| server != self.address) {
            return Ok(None);
        }
        let fixed = self.config.fixed.iter().find(|fixed| fixed.hardware == packet.hardware);
        let fixed = fixed.map(|fixed| fixed.address);
        let lease = self.leases.iter().position(|lease| lease.hardware == packet.hardware);
        let known = fixed.or_else(|| lease.map(|index| self.leases[index].address));
        let requested = packet.address_option(code::REQUESTED_ADDRESS);
        match packet.message() {
            // A client of BOOTP gets only what is set down for it.
            None => Ok(fixed.map(|address| self.reply(packet, packet::OFFER, address))),
            Some(packet::DISCOVER) => {
                let Some(address) = self.choose(packet, known, requested)? else {
                    say(cx, self.syslog, "no free IP addresses. OFFER abandoned");
                    return Ok(None);
                };
                if fixed.is_none() {
                    self.keep(packet, address, self.config.offer_time);
                }
                say(cx, self.syslog, &format!("sending OFFER of {address}"));
                Ok(Some(self.reply(packet, packet::OFFER, address)))
            }
            Some(packet::REQUEST) => {
                let wanted =
                    requested.or(Some(packet.client).filter(|client| !client.is_unspecified()));
                let Some(wanted) = wanted else { return Ok(None) };
                if known == Some(wanted) {
                    let reply = self.reply(packet, packet::ACK, wanted);
                    if fixed.is_none() {
                        let time = reply.seconds_option(code::LEASE_TIME).unwrap_or(0);
                        self.keep(packet, wanted, time.into());
                    }
                    say(cx, self.syslog, &format!("sending ACK to {wanted}"));
                    return Ok(Some(reply));
                }
                // Who renews what we do not know may have it from another server.
                let refused = server.is_some() || requested.is_some();
                Ok(refused.then(|| self.head(packet, packet::NAK)))
            }
            Some(packet::DECLINE) => {
                if let Some(lease) = lease.filter(|index| {
                    server.is_some() && requested == Some(self.leases[*index].address)
                }) {
                    self.leases[lease].hardware = [0; 6];
                    self.leases[lease].expires = now().0 + self.config.decline_time;
                }
                Ok(None)
            }
            Some(packet::RELEASE) => {
                if let Some(lease) = lease.filter(|index| {
                    server.is_some() && packet.client == self.leases[*index].address
                }) {
                    self.leases[lease].expires = now().0;
                }
                Ok(None)
            }
            Some(packet::INFORM) => {
                let mut reply = self.head(packet, packet::ACK);
                self.add_options(&mut reply, None);
                Ok(Some(reply))
            }
            Some(_) => Ok(None),
        }
    }

    /// An address for a client: its own, the one that it asks for, or a free one.
    fn choose(
        &mut self,
        packet: &Packet,
        known: Option<Ipv4Addr>,
        requested: Option<Ipv4Addr>,
    ) -> Result<Option<Ipv4Addr>> {
        if known.is_some() {
            return Ok(known);
        }
        let first = self.config.first.to_bits();
        let last = self.config.last.to_bits();
        let free = |server: &Self, address: Ipv4Addr, with_expired: bool| {
            let lease = server.leases.iter().find(|lease| lease.address == address);
            lease.is_none_or(|lease| with_expired && lease.expires <= now().0)
                && !server.config.fixed.iter().any(|fixed| fixed.address == address)
                && address != server.address
                && !matches!(address.octets()[3], 0 | 255)
        };
        if let Some(requested) = requested
            && (first..=last).contains(&requested.to_bits())
            && free(self, requested, true)
        {
            return Ok(Some(requested));
        }
        // Where the search begins depends on the client: it gets the same one after a loss of the
        // file, too.
        let count = u64::from(last - first) + 1;
        let hash = packet.hardware.iter().fold(5381u64, |hash, byte| hash * 33 + u64::from(*byte));
        for with_expired in [false, true] {
            for step in 0..count {
                let address = Ipv4Addr::from_bits(first + ((hash + step) % count) as u32);
                if !free(self, address, with_expired) {
                    continue;
                }
                let owner = arping::owner_of(self.index, self.hardware, address, self.probe)?;
                match owner {
                    Some(owner) if owner != packet.hardware => {
                        // Somebody took it without asking.
                        let expires = now().0 + self.config.conflict_time;
                        self.put(Lease { expires, address, hardware: [0; 6], name: String::new() });
                    }
                    _ => return Ok(Some(address)),
                }
            }
        }
        Ok(None)
    }

    fn keep(&mut self, packet: &Packet, address: Ipv4Addr, seconds: i64) {
        let name = packet.option(code::HOST_NAME).unwrap_or_default();
        let safe = |byte: &&u8| byte.is_ascii_graphic();
        let name = name.iter().filter(safe).map(|byte| char::from(*byte)).collect();
        self.put(Lease { expires: now().0 + seconds, address, hardware: packet.hardware, name });
    }

    /// Takes the place of what is known of the address or of the machine; of the oldest if there
    /// is no room.
    fn put(&mut self, lease: Lease) {
        let nobody = lease.hardware == [0; 6];
        self.leases.retain(|known| {
            known.address != lease.address && (nobody || known.hardware != lease.hardware)
        });
        if self.leases.len() >= self.config.most_leases
            && let Some((oldest, _)) =
                self.leases.iter().enumerate().min_by_key(|(_, lease)| lease.expires)
        {
            self.leases.swap_remove(oldest);
        }
        self.leases.push(lease);
    }

    fn head(&self, packet: &Packet, message: u8) -> Packet {
        let mut reply = Packet::new(2, message);
        reply.transaction = packet.transaction;
        reply.hardware = packet.hardware;
        reply.flags = packet.flags;
        reply.relay = packet.relay;
        reply.client = packet.client;
        reply.set(code::SERVER, &self.address.octets());
        // The relay has to tell everybody, as the client's address may be wrong.
        if message == packet::NAK {
            reply.flags |= packet::BROADCAST;
        }
        reply
    }

    fn reply(&self, packet: &Packet, message: u8, address: Ipv4Addr) -> Packet {
        let mut reply = self.head(packet, message);
        reply.yours = address;
        let wanted = packet.seconds_option(code::LEASE_TIME);
        let least = self.config.least_lease;
        let most = self.config.most_lease;
        let seconds = wanted.map_or(most, |wanted| wanted.min(most).max(least));
        reply.set(code::LEASE_TIME, &seconds.to_be_bytes());
        let fixed = self.config.fixed.iter().find(|fixed| fixed.address == address);
        self.add_options(&mut reply, fixed.and_then(|fixed| fixed.name.as_deref()));
        reply
    }

    fn add_options(&self, reply: &mut Packet, name: Option<&str>) {
        for (number, value) in &self.config.options {
            reply.set(*number, value);
        }
        if let Some(name) = name {
            reply.set(code::HOST_NAME, name.as_bytes());
        }
        reply.next_server = self.config.next_server;
        reply.server_name = self.config.server_name.clone().into_bytes();
        reply.boot_file = self.config.boot_file.clone().into_bytes();
    }
}
