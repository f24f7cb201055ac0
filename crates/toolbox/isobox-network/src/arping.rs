//! `arping`: who has an address on a link, by questions of ARP (RFC 826, 5227).

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::{caught, interfaces, signals};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use crate::connection::{failed, resolve_one};
use crate::ping::milliseconds;
use crate::rtnetlink::{Kernel, colons, flags};

/// The `arping` applet, which sends ARP requests.
pub(crate) const ARPING: Applet = Applet::new(
    "arping",
    arping,
    "[-fqbDUA] [-c CNT] [-w TIMEOUT] [-I IFACE] [-s SRC_IP] DST_IP\n\n\
     Send ARP requests or replies\n\n\
     \t-f\tQuit on the first ARP reply\n\
     \t-q\tQuiet\n\
     \t-b\tSend broadcasts only\n\
     \t-D\tDuplicate address detection: exit with 1 if DST_IP replies\n\
     \t-U\tSend gratuitous ARP requests\n\
     \t-A\tSend gratuitous ARP replies\n\
     \t-c N\tSend at most N requests\n\
     \t-w TIMEOUT\tSeconds to wait for ARP replies\n\
     \t-I IFACE\tInterface to use (eth0)\n\
     \t-s SRC_IP\tSender IP address",
)
.at(Place::UsrSbin)
.fails_with(2);

const SPEC: Spec = Spec::new("UDAqfbc:w:I:s:", "");
const PROTOCOL: u16 = 0x0806;
const REQUEST: u16 = 1;
const REPLY: u16 = 2;

/// Asks on a link whether anybody has an address, before one takes it (RFC 5227); who has is
/// told.
pub(crate) fn owner_of(
    interface: u32,
    mac: [u8; 6],
    address: Ipv4Addr,
    wait: Duration,
) -> Result<Option<[u8; 6]>> {
    let socket = open(interface)?;
    let question = packet(REQUEST, mac, Ipv4Addr::UNSPECIFIED, [0; 6], address);
    send(&socket, interface, [0xff; 6], &question)?;
    let until = Instant::now() + wait;
    while let Some((reply, _)) = receive(&socket, until)? {
        if reply.sender == address && reply.sender_mac != mac {
            return Ok(Some(reply.sender_mac));
        }
    }
    Ok(None)
}

fn open(interface: u32) -> Result<OwnedFd> {
    let socket = socket_with(AddressFamily::PACKET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)
        .map_err(|errno| failed("open a packet socket", &errno.into()))?;
    interfaces::bind_to_link(socket.as_fd(), PROTOCOL, interface)
        .map_err(|error| failed("listen on the interface", &error))?;
    Ok(socket)
}

fn send(socket: &OwnedFd, interface: u32, to: [u8; 6], packet: &[u8]) -> Result<()> {
    interfaces::send_to_link(socket.as_fd(), PROTOCOL, interface, to, packet)
        .map_err(|error| failed("send", &error))
}

fn packet(
    operation: u16,
    sender_mac: [u8; 6],
    sender: Ipv4Addr,
    target_mac: [u8; 6],
    target: Ipv4Addr,
) -> Vec<u8> {
    // Ethernet, IPv4, and the lengths of their addresses.
    let mut packet = vec![0, 1, 8, 0, 6, 4];
    packet.extend(operation.to_be_bytes());
    packet.extend(sender_mac);
    packet.extend(sender.octets());
    packet.extend(target_mac);
    packet.extend(target.octets());
    packet
}

struct Message {
    operation: u16,
    sender_mac: [u8; 6],
    sender: Ipv4Addr,
    target_mac: [u8; 6],
    target: Ipv4Addr,
}

impl Message {
    fn read(packet: &[u8]) -> Option<Self> {
        let packet: &[u8; 28] = packet.first_chunk()?;
        let operation = u16::from_be_bytes([packet[6], packet[7]]);
        if packet[..6] != [0, 1, 8, 0, 6, 4] || !matches!(operation, REQUEST | REPLY) {
            return None;
        }
        let mac = |at: usize| packet[at..at + 6].try_into().expect("six bytes");
        let address = |at: usize| {
            Ipv4Addr::from(<[u8; 4]>::try_from(&packet[at..at + 4]).expect("four bytes"))
        };
        Some(Self {
            operation,
            sender_mac: mac(8),
            sender: address(14),
            target_mac: mac(18),
            target: address(24),
        })
    }
}

/// The next message before a time, and whether it was for us alone.
fn receive(socket: &OwnedFd, until: Instant) -> Result<Option<(Message, bool)>> {
    let mut buffer = [0; 256];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let wait =
            Timespec { tv_sec: left.as_secs().cast_signed(), tv_nsec: left.subsec_nanos().into() };
        match poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&wait)) {
            Ok(0) | Err(Errno::INTR) => return Ok(None),
            Ok(_) => {}
            Err(errno) => return Err(failed("wait for replies", &errno.into())),
        }
        let frame = interfaces::receive_from_link(socket.as_fd(), &mut buffer)
            .map_err(|error| failed("receive", &error))?;
        // What is for others, or comes from ourselves, is none of ours.
        if frame.kind <= 2
            && let Some(message) = Message::read(&buffer[..frame.length])
        {
            return Ok(Some((message, frame.kind == 0)));
        }
    }
}

#[derive(Default)]
struct Options {
    unsolicited: bool,
    answers: bool,
    detect: bool,
    quiet: bool,
    first: bool,
    broadcast: bool,
    count: Option<u64>,
    timeout: Option<Duration>,
}

#[derive(Default)]
struct Counts {
    sent: u64,
    broadcasts: u64,
    received: u64,
    requests: u64,
    received_broadcasts: u64,
}

fn arping(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = Options::default();
    let mut device = "eth0".to_owned();
    let mut source = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'U' => options.unsolicited = true,
            'D' => options.detect = true,
            'A' => (options.unsolicited, options.answers) = (true, true),
            'q' => options.quiet = true,
            'f' => options.first = true,
            'b' => options.broadcast = true,
            'c' => options.count = Some(number::unsigned(&arguments.value())?),
            'w' => options.timeout = Some(number::seconds(&arguments.value())?),
            'I' => device = arguments.text()?,
            's' => {
                let text = arguments.text()?;
                let invalid = |_| Error::message(format!("invalid source address {text}"));
                source = Some(text.parse::<Ipv4Addr>().map_err(invalid)?);
            }
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let host = arguments.operands_between(1, 1)?.remove(0).to_string_lossy().into_owned();
    let about = |what: &str| Error::message(format!("interface {device} {what}"));
    let link = Kernel::open()?.find(&device)?.ok_or_else(|| about("not found"))?;
    if !link.is_up() {
        return Err(about("is down"));
    }
    let mac = link.mac().filter(|_| link.flags & (flags::NO_ARP | flags::LOOPBACK) == 0);
    let Some(mac) = mac else {
        cx.warn(&about("is not ARPable"));
        return Ok(Status::new(if options.detect { 0 } else { 2 }));
    };
    let std::net::IpAddr::V4(target) = resolve_one(&host, Some(false))? else {
        return Err(Error::message(format!("bad address '{host}'")));
    };
    let source = match source {
        Some(source) => source,
        None if options.detect => Ipv4Addr::UNSPECIFIED,
        None if options.unsolicited => target,
        None => own_address(&device, target)?,
    };
    if !options.quiet {
        writeln!(cx.stdout, "ARPING {target} from {source} {device}")?;
        cx.stdout.flush()?;
    }
    // This fails only for a signal that cannot be caught.
    caught::set_action(signals::INTERRUPT, caught::Action::Catch).ok();
    let counts = probe(cx, &options, link.index, mac, source, target)?;
    if !options.quiet {
        writeln!(
            cx.stdout,
            "Sent {} probe(s) ({} broadcast(s))\n\
             Received {} response(s) ({} request(s), {} broadcast(s))",
            counts.sent,
            counts.broadcasts,
            counts.received,
            counts.requests,
            counts.received_broadcasts
        )?;
    }
    let answered = counts.received > 0;
    Ok(Status::failed_if(if options.detect { answered } else { !answered && !options.unsolicited }))
}

/// The address that packets to the target leave with.
fn own_address(device: &str, target: Ipv4Addr) -> Result<Ipv4Addr> {
    let found = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).and_then(|socket| {
        interfaces::bind_to_interface(socket.as_fd(), device)?;
        socket.connect(SocketAddr::new(target.into(), 1025))?;
        socket.local_addr()
    });
    match found.map_err(|error| failed("determine the source address", &error))?.ip() {
        std::net::IpAddr::V4(address) => Ok(address),
        std::net::IpAddr::V6(_) => Err(Error::message("no IP address configured")),
    }
}

fn probe(
    cx: &mut Context<'_>,
    options: &Options,
    interface: u32,
    mac: [u8; 6],
    source: Ipv4Addr,
    target: Ipv4Addr,
) -> Result<Counts> {
    let socket = open(interface)?;
    let mut counts = Counts::default();
    let started = Instant::now();
    let end = options.timeout.map(|timeout| started + timeout + Duration::from_millis(500));
    let mut other = [0xff; 6];
    loop {
        let over = end.is_some_and(|end| Instant::now() >= end);
        if over || options.count == Some(counts.sent) || caught::take(signals::INTERRUPT) {
            return Ok(counts);
        }
        let operation = if options.answers { REPLY } else { REQUEST };
        let target_mac = if options.answers { mac } else { other };
        send(&socket, interface, other, &packet(operation, mac, source, target_mac, target))?;
        let sent = Instant::now();
        counts.sent += 1;
        counts.broadcasts += u64::from(other == [0xff; 6]);
        if options.unsolicited && options.count == Some(counts.sent) {
            return Ok(counts);
        }
        let next = sent + Duration::from_secs(1);
        let until = end.map_or(next, |end| end.min(next));
        while let Some((message, alone)) = receive(&socket, until)? {
            let ours = if options.detect {
                message.sender_mac != mac && (source.is_unspecified() || source == message.target)
            } else {
                message.target == source && message.target_mac == mac
            };
            if message.sender != target || !ours {
                continue;
            }
            if !options.quiet {
                let line = format!(
                    "{}cast re{} from {} [{}] {}ms",
                    if alone { "Uni" } else { "Broad" },
                    if message.operation == REPLY { "ply" } else { "quest" },
                    message.sender,
                    colons(&message.sender_mac),
                    milliseconds(sent.elapsed().as_micros() as u32)
                );
                writeln!(cx.stdout, "{line}")?;
                cx.stdout.flush()?;
            }
            counts.received += 1;
            counts.requests += u64::from(message.operation == REQUEST);
            counts.received_broadcasts += u64::from(!alone);
            if options.first || options.detect {
                return Ok(counts);
            }
            if !options.broadcast {
                other = message.sender_mac;
            }
        }
    }
}
