//! `udhcpc6`: addresses, prefixes and settings of IPv6 (RFC 8415).

use std::ffi::OsString;
use std::net::{Ipv6Addr, SocketAddrV6, UdpSocket};
use std::os::fd::AsFd;
use std::process::Command;
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::interfaces;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with};

use super::client::random;
use super::options::domains;
use super::say;
use crate::background;
use crate::connection::failed;
use crate::events::{Event, Events, INTERRUPT, TERMINATE, USER_1, USER_2};
use crate::rtnetlink::Kernel;

/// The `udhcpc6` applet, which obtains a DHCPv6 lease.
pub(crate) const UDHCPC6: Applet = Applet::new(
    "udhcpc6",
    udhcpc6,
    "[-fbqR] [-t N] [-T SEC] [-A SEC|-n] [-i IFACE] [-s PROG]\n\
     \t[-p PIDFILE] [-ldo] [-r IPv6] [-O OPT]...\n\n\
     DHCPv6 client\n\n\
     \t-i IFACE\tInterface to use (default eth0)\n\
     \t-p FILE\tCreate pidfile\n\
     \t-s PROG\tEvent script (default /etc/udhcpc/default6.script)\n\
     \t-t N\tSend up to N solicit packets (default 3)\n\
     \t-T SEC\tPause between packets (default 3)\n\
     \t-A SEC\tDelay before retrying after failure (default 20)\n\
     \t-b\tOn failure, keep trying in the background\n\
     \t-n\tOn failure to get a lease, exit\n\
     \t-q\tExit after obtaining lease\n\
     \t-R\tRelease IP on exit\n\
     \t-f\tRun in foreground\n\
     \t-l\tSend an information request instead of soliciting an address\n\
     \t-r IPv6\tPreferred address, or 'no' to request none\n\
     \t-d\tRequest prefix\n\
     \t-o\tRequest only the options named with -O\n\
     \t-O OPT\tAdd OPT to the requested options (repeatable)\n\
     Signals:\n\
     \tUSR1\tRenew lease\n\
     \tUSR2\tRelease lease",
)
.at(Place::UsrBin);

const SPEC: Spec = Spec::new(
    "i:np:qRr:ds:T:t:SA:O:oflbBvm",
    "interface=:i now:n pidfile=:p quit:q release:R request=:r requestprefix:d script=:s \
     timeout=:T retries=:t tryagain=:A syslog:S request-option=:O no-default-options:o \
     foreground:f stateless:l background:b",
);

const CLIENT_PORT: u16 = 546;
const SERVER_PORT: u16 = 547;
/// All relays and servers of the link.
const SERVERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);

const SOLICIT: u8 = 1;
const ADVERTISE: u8 = 2;
const REQUEST: u8 = 3;
const RENEW: u8 = 5;
const REBIND: u8 = 6;
const REPLY: u8 = 7;
const RELEASE: u8 = 8;
const INFORMATION: u8 = 11;

const CLIENT_ID: u16 = 1;
const SERVER_ID: u16 = 2;
const ADDRESSES: u16 = 3;
const ADDRESS: u16 = 5;
const WANTED: u16 = 6;
const ELAPSED: u16 = 8;
const STATUS_CODE: u16 = 13;
const DNS: u16 = 23;
const SEARCH: u16 = 24;
const PREFIXES: u16 = 25;
const PREFIX: u16 = 26;

/// Options as scripts know them.
const NAMES: &[(u16, &str)] = &[
    (DNS, "dns"),
    (SEARCH, "search"),
    (39, "fqdn"),
    (41, "tz"),
    (42, "timezone"),
    (59, "bootfile_url"),
    (60, "bootfile_param"),
];

struct Settings {
    interface: String,
    script: OsString,
    pid_file: Option<OsString>,
    now_or_never: bool,
    quit: bool,
    release: bool,
    foreground: bool,
    background: bool,
    syslog: bool,
    stateless: bool,
    wants_address: bool,
    wants_prefix: bool,
    requested: Option<Ipv6Addr>,
    pause: Duration,
    tries: u64,
    try_again: Duration,
    wanted: Vec<u16>,
}

fn settings(cx: &mut Context<'_>) -> Result<Settings> {
    let mut s = Settings {
        interface: "eth0".to_owned(),
        script: "/etc/udhcpc/default6.script".into(),
        pid_file: None,
        now_or_never: false,
        quit: false,
        release: false,
        foreground: false,
        background: false,
        syslog: false,
        stateless: false,
        wants_address: true,
        wants_prefix: false,
        requested: None,
        pause: Duration::from_secs(3),
        tries: 3,
        try_again: Duration::from_secs(20),
        wanted: Vec::new(),
    };
    let mut defaults = true;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'i' => s.interface = arguments.text()?,
            'n' => s.now_or_never = true,
            'p' => s.pid_file = Some(arguments.value()),
            'q' => s.quit = true,
            'R' => s.release = true,
            'd' => s.wants_prefix = true,
            'r' => match arguments.text()?.as_str() {
                "no" => s.wants_address = false,
                text => {
                    let bad = |_| Error::usage(format!("'{text}' is no IPv6 address"));
                    s.requested = Some(text.parse().map_err(bad)?);
                }
            },
            's' => s.script = arguments.value(),
            'T' => s.pause = number::seconds(&arguments.value())?,
            't' => s.tries = number::unsigned(&arguments.value())?,
            'A' => s.try_again = number::seconds(&arguments.value())?,
            'S' => s.syslog = true,
            'O' => {
                let text = arguments.text()?;
                let named = NAMES.iter().find(|(_, name)| *name == text).map(|(number, _)| *number);
                let unknown = || Error::message(format!("unknown option '{text}'"));
                s.wanted.push(named.or_else(|| text.parse().ok()).ok_or_else(unknown)?);
            }
            'o' => defaults = false,
            'f' => s.foreground = true,
            'l' => s.stateless = true,
            'b' => s.background = true,
            // Accepted for compatibility; no effect.
            // `-m` asks for renewals by multicast, which is how all messages go.
            'B' | 'v' | 'm' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    if defaults {
        s.wanted.extend([DNS, SEARCH]);
    }
    Ok(s)
}

/// Options of a message, in their order.
type Parts<'m> = Vec<(u16, &'m [u8])>;

fn parts(mut bytes: &[u8]) -> Option<Parts<'_>> {
    let mut parts = Vec::new();
    while !bytes.is_empty() {
        let (head, rest) = bytes.split_first_chunk::<4>()?;
        let length = usize::from(u16::from_be_bytes([head[2], head[3]]));
        let (value, rest) = rest.split_at_checked(length)?;
        parts.push((u16::from_be_bytes([head[0], head[1]]), value));
        bytes = rest;
    }
    Some(parts)
}

fn put(message: &mut Vec<u8>, number: u16, value: &[u8]) {
    message.extend(number.to_be_bytes());
    message.extend((value.len() as u16).to_be_bytes());
    message.extend(value);
}

fn long(bytes: &[u8], at: usize) -> u32 {
    let bytes = bytes.get(at..at + 4).and_then(|bytes| bytes.try_into().ok());
    bytes.map_or(0, u32::from_be_bytes)
}

/// A lease from a server.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct Lease {
    server: Vec<u8>,
    /// With how long it is valid, in seconds.
    address: Option<(Ipv6Addr, u32)>,
    prefix: Option<(Ipv6Addr, u8, u32)>,
    /// `name=value` of everything else.
    others: Vec<(String, String)>,
}

impl Lease {
    /// Reads an advertisement or a reply; nothing if the server refuses.
    fn read(message: &[u8]) -> Option<Self> {
        let mut lease = Self::default();
        for (number, value) in parts(message)? {
            match number {
                SERVER_ID => lease.server = value.to_vec(),
                STATUS_CODE if value.get(..2)? != [0, 0] => return None,
                ADDRESSES | PREFIXES => {
                    for (number, value) in parts(value.get(12..)?)? {
                        match number {
                            ADDRESS => {
                                let address: [u8; 16] = value.get(..16)?.try_into().ok()?;
                                lease.address = Some((address.into(), long(value, 20)));
                            }
                            PREFIX => {
                                let prefix: [u8; 16] = value.get(9..25)?.try_into().ok()?;
                                lease.prefix =
                                    Some((prefix.into(), *value.get(8)?, long(value, 4)));
                            }
                            _ => {}
                        }
                    }
                }
                CLIENT_ID => {}
                number => lease.others.push(variable(number, value)),
            }
        }
        Some(lease)
    }

    fn seconds(&self) -> u32 {
        let address = self.address.map(|(_, seconds)| seconds);
        address.or(self.prefix.map(|(.., seconds)| seconds)).unwrap_or(3600)
    }
}

fn variable(number: u16, value: &[u8]) -> (String, String) {
    let Some((_, name)) = NAMES.iter().find(|(known, _)| *known == number) else {
        let text = isopod_base::hex::encode(value);
        return (format!("opt{number}"), text);
    };
    let text = match number {
        DNS => {
            let addresses = value.chunks_exact(16).map(|bytes| {
                Ipv6Addr::from(<[u8; 16]>::try_from(bytes).expect("sixteen bytes")).to_string()
            });
            addresses.collect::<Vec<_>>().join(" ")
        }
        SEARCH => domains(value).unwrap_or_default().join(" "),
        39 => domains(value.get(1..).unwrap_or_default()).unwrap_or_default().join(" "),
        _ => String::from_utf8_lossy(value).replace('\0', ""),
    };
    ((*name).to_owned(), text)
}

fn udhcpc6(cx: &mut Context<'_>) -> Result<Status> {
    let settings = settings(cx)?;
    let link = Kernel::open()?.link(&settings.interface)?;
    let socket =
        open_socket(&settings.interface).map_err(|error| failed("open a socket", &error))?;
    let mut client = Client {
        // The hardware address with its type is who we are (RFC 8415, 11.4).
        identity: [&[0, 3, 0, 1], &link.mac().unwrap_or_default()[..]].concat(),
        index: link.index,
        socket,
        transaction: [0; 3],
        began: Instant::now(),
        settings: &settings,
    };
    if let Some(file) = &settings.pid_file {
        background::write_pid(file, std::process::id())?;
    }
    say(cx, settings.syslog, &format!("started, v{}", isobox_applet::VERSION));
    let events = Events::new()?;
    client.script(cx, &events, "deconfig", None);
    let (first, gone) = loop {
        match client.obtain(cx, &events)? {
            Outcome::Lease(lease) => break (Some(lease), false),
            Outcome::Ended => break (None, true),
            Outcome::Nothing => {
                client.script(cx, &events, "leasefail", None);
                if settings.now_or_never {
                    say(cx, settings.syslog, "no lease, failing");
                    return Ok(Status::FAILURE);
                }
                if settings.background {
                    say(cx, settings.syslog, "no lease, forking to background");
                    break (None, false);
                }
                if let Event::Signal(TERMINATE | INTERRUPT) =
                    events.wait(&[], Some(settings.try_again))?
                {
                    break (None, true);
                }
            }
        }
    };
    if let Some(lease) = &first {
        client.script(cx, &events, "bound", Some(lease));
    }
    if gone || settings.quit || settings.stateless {
        if settings.release
            && let Some(lease) = &first
        {
            client.release(cx, &events, lease)?;
        }
        return Ok(Status::SUCCESS);
    }
    background::run(cx, settings.foreground, |cx| client.keep(cx, &events, first))
}

/// The interface is chosen before the port, so that each interface can have a client.
fn open_socket(interface: &str) -> std::io::Result<UdpSocket> {
    let socket = socket_with(AddressFamily::INET6, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    interfaces::bind_to_interface(socket.as_fd(), interface)?;
    bind(&socket, &SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, CLIENT_PORT, 0, 0))?;
    Ok(socket.into())
}

enum Outcome {
    Lease(Lease),
    Nothing,
    /// A signal said so.
    Ended,
}

struct Client<'s> {
    settings: &'s Settings,
    socket: UdpSocket,
    index: u32,
    identity: Vec<u8>,
    transaction: [u8; 3],
    began: Instant,
}

impl Client<'_> {
    fn message(&mut self, kind: u8, lease: Option<&Lease>) -> Result<Vec<u8>> {
        let settings = self.settings;
        let [_, a, b, c] = random()?.to_be_bytes();
        self.transaction = [a, b, c];
        let mut message = vec![kind, a, b, c];
        put(&mut message, CLIENT_ID, &self.identity);
        if let Some(lease) = lease.filter(|_| kind != REBIND) {
            put(&mut message, SERVER_ID, &lease.server);
        }
        let elapsed = u16::try_from(self.began.elapsed().as_millis() / 10).unwrap_or(u16::MAX);
        put(&mut message, ELAPSED, &elapsed.to_be_bytes());
        if kind != INFORMATION {
            // Identity of the association, then times that the server is free to choose.
            let mut body = [&self.identity[6..10], &[0; 8]].concat();
            let address = lease.and_then(|lease| lease.address).map(|(address, _)| address);
            if let Some(address) = address.or(settings.requested) {
                put(&mut body, ADDRESS, &[&address.octets()[..], &[0; 8]].concat());
            }
            if settings.wants_address {
                put(&mut message, ADDRESSES, &body);
            }
            let mut body = [&self.identity[6..10], &[0; 8]].concat();
            if let Some((prefix, length, _)) = lease.and_then(|lease| lease.prefix) {
                put(&mut body, PREFIX, &[&[0; 8][..], &[length], &prefix.octets()].concat());
            }
            if settings.wants_prefix {
                put(&mut message, PREFIXES, &body);
            }
        }
        let wanted: Vec<u8> =
            settings.wanted.iter().flat_map(|number| number.to_be_bytes()).collect();
        put(&mut message, WANTED, &wanted);
        Ok(message)
    }

    /// Sends a message until it is answered, at most so often.
    fn exchange(
        &mut self,
        events: &Events,
        message: &[u8],
        answer: u8,
        tries: u64,
    ) -> Result<Outcome> {
        let target = SocketAddrV6::new(SERVERS, SERVER_PORT, 0, self.index);
        for _ in 0..tries {
            self.socket
                .send_to(message, target)
                .map_err(|error| failed("send to the servers", &error))?;
            let until = Instant::now() + self.settings.pause;
            loop {
                let left = until.saturating_duration_since(Instant::now());
                match events.wait(&[self.socket.as_fd()], Some(left))? {
                    Event::Signal(TERMINATE | INTERRUPT) => return Ok(Outcome::Ended),
                    Event::Signal(_) => {}
                    Event::Timeout => break,
                    Event::Readable(_) => {
                        let mut buffer = [0; 2048];
                        let length = self.socket.recv(&mut buffer).unwrap_or(0);
                        let [kind, a, b, c, rest @ ..] = &buffer[..length] else { continue };
                        if *kind != answer || [*a, *b, *c] != self.transaction {
                            continue;
                        }
                        let own = parts(rest).is_some_and(|parts| {
                            parts.contains(&(CLIENT_ID, self.identity.as_slice()))
                        });
                        if let Some(lease) = Lease::read(rest).filter(|_| own) {
                            return Ok(Outcome::Lease(lease));
                        }
                    }
                }
            }
        }
        Ok(Outcome::Nothing)
    }

    fn obtain(&mut self, cx: &Context<'_>, events: &Events) -> Result<Outcome> {
        self.began = Instant::now();
        let tries = if self.settings.tries == 0 { u64::MAX } else { self.settings.tries };
        if self.settings.stateless {
            let message = self.message(INFORMATION, None)?;
            return self.exchange(events, &message, REPLY, tries);
        }
        say(cx, self.settings.syslog, "broadcasting discover");
        let message = self.message(SOLICIT, None)?;
        let offer = match self.exchange(events, &message, ADVERTISE, tries)? {
            Outcome::Lease(offer) => offer,
            other => return Ok(other),
        };
        let message = self.message(REQUEST, Some(&offer))?;
        let outcome = self.exchange(events, &message, REPLY, 3)?;
        if let Outcome::Lease(lease) = &outcome {
            let address = lease.address.map_or("no address".to_owned(), |(a, _)| a.to_string());
            let text = format!("lease of {address} obtained, lease time {}", lease.seconds());
            say(cx, self.settings.syslog, &text);
        }
        Ok(outcome)
    }

    /// Renews at half of the time, and starts again when it is lost.
    fn keep(
        &mut self,
        cx: &mut Context<'_>,
        events: &Events,
        mut lease: Option<Lease>,
    ) -> Result<Status> {
        if let Some(file) = &self.settings.pid_file {
            background::write_pid(file, std::process::id())?;
        }
        let mut released = false;
        loop {
            let time = lease.as_ref().map_or(self.settings.try_again, |lease| {
                Duration::from_secs(u64::from(lease.seconds() / 2).max(15))
            });
            match events.wait(&[], Some(time).filter(|_| !released))? {
                Event::Signal(TERMINATE | INTERRUPT) => {
                    if let Some(lease) = lease.filter(|_| self.settings.release) {
                        self.release(cx, events, &lease)?;
                    }
                    return Ok(Status::SUCCESS);
                }
                Event::Signal(USER_2) => {
                    if let Some(lease) = lease.take() {
                        self.release(cx, events, &lease)?;
                    }
                    released = true;
                    continue;
                }
                Event::Timeout | Event::Signal(USER_1) => released = false,
                _ => continue,
            }
            self.began = Instant::now();
            let mut outcome = Outcome::Nothing;
            if let Some(lease) = &lease {
                for kind in [RENEW, REBIND] {
                    let message = self.message(kind, Some(lease))?;
                    outcome = self.exchange(events, &message, REPLY, 3)?;
                    if !matches!(outcome, Outcome::Nothing) {
                        break;
                    }
                }
            }
            let mut event = "renew";
            if matches!(outcome, Outcome::Nothing) {
                if lease.take().is_some() {
                    self.script(cx, events, "deconfig", None);
                }
                event = "bound";
                outcome = self.obtain(cx, events)?;
            }
            match outcome {
                Outcome::Lease(new) => {
                    self.script(cx, events, event, Some(&new));
                    lease = Some(new);
                }
                Outcome::Nothing => {}
                Outcome::Ended => return Ok(Status::SUCCESS),
            }
        }
    }

    fn release(&mut self, cx: &mut Context<'_>, events: &Events, lease: &Lease) -> Result<()> {
        let message = self.message(RELEASE, Some(lease))?;
        self.exchange(events, &message, REPLY, 1)?;
        self.script(cx, events, "deconfig", None);
        Ok(())
    }

    fn script(&self, cx: &Context<'_>, events: &Events, event: &str, lease: Option<&Lease>) {
        let mut command = Command::new(&self.settings.script);
        command.arg(event).env_clear().envs(cx.variables.all());
        command.env("interface", &self.settings.interface);
        if let Some(lease) = lease {
            command.envs(lease.others.iter().cloned());
            if let Some((address, seconds)) = lease.address {
                command.env("ipv6", address.to_string()).env("lease", seconds.to_string());
            }
            if let Some((prefix, length, seconds)) = lease.prefix {
                command
                    .env("ipv6prefix", format!("{prefix}/{length}"))
                    .env("ipv6prefix_lease", seconds.to_string());
            }
        }
        let outcome = events.spawn(&mut command).and_then(|mut child| child.wait());
        if let Err(error) = outcome {
            let script = self.settings.script.display();
            let why = isobox_applet::errno_text(&error);
            say(cx, self.settings.syslog, &format!("can't execute '{script}': {why}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_read_and_cut_ones_are_none() {
        let mut message = Vec::new();
        put(&mut message, SERVER_ID, b"server");
        let address: Ipv6Addr = "2001:db8::7".parse().unwrap();
        let mut body = vec![0; 12];
        let times = [0, 0, 0, 60, 0, 0, 0, 120];
        put(&mut body, ADDRESS, &[&address.octets()[..], &times].concat());
        put(&mut message, ADDRESSES, &body);
        put(&mut message, DNS, &address.octets());
        let lease = Lease::read(&message).unwrap();
        assert_eq!(lease.address, Some((address, 120)));
        assert_eq!(lease.others, [("dns".to_owned(), "2001:db8::7".to_owned())]);
        for end in 1..message.len() {
            let cut = Lease::read(&message[..end]);
            assert!(cut.is_none_or(|cut| cut != lease), "{end}");
        }
        put(&mut message, STATUS_CODE, &[0, 2]);
        assert_eq!(Lease::read(&message), None);
    }
}
