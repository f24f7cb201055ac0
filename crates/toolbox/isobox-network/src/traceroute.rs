//! `traceroute`, `traceroute6`: which routers are on the way, by packets that may go so many hops.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number};
use isopod_sys::interfaces;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::sockopt;

use crate::connection::{failed, resolve_one};
use crate::icmp::{self, ECHO_REPLY, ECHO_REPLY_V6, TIME_EXCEEDED, UNREACHABLE};
use crate::ping::milliseconds;

const USAGE: &str = "[-46FIlnrv] [-f 1ST_TTL] [-m MAXTTL] [-q PROBES] [-p PORT]\n\
    \t[-t TOS] [-w WAIT_SEC] [-s SRC_IP] [-i IFACE]\n\
    \t[-z PAUSE_MSEC] HOST [BYTES]\n\n\
    Trace the route to HOST\n\n\
    \t-4,-6\tForce IPv4 or IPv6\n\
    \t-F\tDon't fragment\n\
    \t-I\tProbe with ICMP echo requests, not UDP\n\
    \t-l\tShow the TTL of each reply\n\
    \t-n\tShow numeric addresses\n\
    \t-r\tBypass the routing table\n\
    \t-f N\tInitial TTL (default 1)\n\
    \t-m N\tMaximum TTL (default 30)\n\
    \t-q N\tProbes per hop (3)\n\
    \t-p N\tFirst UDP port number (33434)\n\
    \t-s IP\tSource address\n\
    \t-i IFACE\tSource interface\n\
    \t-t N\tType of service (0)\n\
    \t-w SEC\tWait for a response (3)\n\
    \t-z MSEC\tWait before each send";

/// The `traceroute` applet, which traces the route to a host.
pub(crate) const TRACEROUTE: Applet =
    Applet::new("traceroute", |cx| traceroute(cx, None), USAGE).privileged();
/// The `traceroute6` applet, which traces the route to an IPv6 host.
pub(crate) const TRACEROUTE6: Applet =
    Applet::new("traceroute6", |cx| traceroute(cx, Some(true)), USAGE).privileged();

const SPEC: Spec = Spec::new(
    "FIlnrdvxt:i:m:p:q:s:w:z:f:46",
    "icmp:I first=:f max-hops=:m port=:p queries=:q source=:s interface=:i wait=:w tos=:t \
     dont-fragment:F",
);

struct Options {
    whole: bool,
    echo: bool,
    show_hops: bool,
    numeric: bool,
    service: Option<u8>,
    interface: Option<String>,
    most: u8,
    first: u8,
    port: u16,
    probes: u32,
    source: Option<IpAddr>,
    wait: Duration,
    pause: Duration,
}

/// The result of a probe.
enum Answer {
    /// A router on the way.
    Router,
    /// The end, with a mark if something is odd.
    Arrived(&'static str),
    /// Somebody refused to pass it on.
    Refused(String),
}

fn traceroute(cx: &mut Context<'_>, mut v6: Option<bool>) -> Result<Status> {
    let mut options = Options {
        whole: false,
        echo: false,
        show_hops: false,
        numeric: false,
        service: None,
        interface: None,
        most: 30,
        first: 1,
        port: 33434,
        probes: 3,
        source: None,
        wait: Duration::from_secs(3),
        pause: Duration::ZERO,
    };
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        let value = arguments.value();
        let small = || value.to_str().and_then(|text| text.parse::<u8>().ok());
        let invalid = || number::invalid(&value);
        match option {
            'F' => options.whole = true,
            'I' => options.echo = true,
            'l' => options.show_hops = true,
            'n' => options.numeric = true,
            't' => options.service = Some(small().ok_or_else(invalid)?),
            'i' => options.interface = Some(value.to_string_lossy().into_owned()),
            'm' => options.most = small().filter(|most| *most > 0).ok_or_else(invalid)?,
            'f' => options.first = small().filter(|first| *first > 0).ok_or_else(invalid)?,
            'p' => {
                let port = value.to_str().and_then(|text| text.parse().ok());
                options.port = port.ok_or_else(invalid)?;
            }
            'q' => {
                let probes = number::unsigned(&value)?;
                options.probes =
                    u32::try_from(probes).ok().filter(|p| *p > 0).ok_or_else(invalid)?;
            }
            's' => {
                let source = value.to_str().and_then(|text| text.parse().ok());
                options.source = Some(source.ok_or_else(invalid)?);
            }
            'w' => options.wait = number::seconds(&value)?,
            'z' => options.pause = Duration::from_millis(number::unsigned(&value)?),
            '4' => v6 = Some(false),
            '6' => v6 = Some(true),
            // Accepted for compatibility; no effect.
            'r' | 'd' | 'v' | 'x' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let operands = arguments.operands_between(1, 2)?;
    let host = operands[0].to_string_lossy().into_owned();
    let target = resolve_one(&host, v6.or(options.source.map(|source| source.is_ipv6())))?;
    // Headers of IP and of UDP or ICMP, and what tells probes apart.
    let headers = if target.is_ipv6() { 48 } else { 28 };
    let least = headers + if target.is_ipv6() { 24 } else { 18 };
    let size = match operands.get(1) {
        Some(size) => {
            let given = number::unsigned(size)? as usize;
            if !(least..=32 * 1024).contains(&given) {
                return Err(Error::message(format!(
                    "number {given} is not in {least}..32768 range"
                )));
            }
            given
        }
        None => least,
    };
    let tracer = Tracer::open(&options, target, size - headers)?;
    let from = options.source.map(|source| format!(" from {source}")).unwrap_or_default();
    writeln!(
        cx.stdout,
        "traceroute to {host} ({target}){from}, {} hops max, {size} byte packets",
        options.most
    )?;
    tracer.run(cx)
}

struct Tracer<'o> {
    options: &'o Options,
    target: IpAddr,
    /// Bytes after the header of UDP or ICMP.
    payload: usize,
    receiver: OwnedFd,
    sender: UdpSocket,
    identity: u16,
}

impl<'o> Tracer<'o> {
    fn open(options: &'o Options, target: IpAddr, payload: usize) -> Result<Self> {
        let denied = || Error::message("permission denied (are you root?)");
        let (receiver, raw) = icmp::socket(target).map_err(|errno| match errno {
            Errno::PERM | Errno::ACCESS => denied(),
            errno => failed("open a socket", &errno.into()),
        })?;
        if !raw {
            return Err(denied());
        }
        let any: IpAddr = match target {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let source = SocketAddr::new(options.source.unwrap_or(any), 0);
        let sender =
            UdpSocket::bind(source).map_err(|error| failed("bind to the source", &error))?;
        if let Some(interface) = &options.interface {
            for socket in [receiver.as_fd(), sender.as_fd()] {
                interfaces::bind_to_interface(socket, interface)
                    .map_err(|error| Error::doing("can't use interface", interface, error))?;
            }
        }
        // A missing way is known before anything is shown.
        UdpSocket::bind(source)
            .and_then(|probe| probe.connect(SocketAddr::new(target, options.port)))
            .map_err(|error| failed("reach the host", &error))?;
        let tracer = Self {
            options,
            target,
            payload,
            receiver,
            sender,
            identity: std::process::id() as u16 | 0x8000,
        };
        let socket = tracer.socket();
        if let Some(service) = options.service {
            let set = match target {
                IpAddr::V4(_) => sockopt::set_ip_tos(socket, service),
                IpAddr::V6(_) => sockopt::set_ipv6_tclass(socket, service.into()),
            };
            set.map_err(|errno| failed("set the type of service", &errno.into()))?;
        }
        if options.whole && target.is_ipv4() {
            sockopt::set_ip_mtu_discover(socket, sockopt::Ipv4PathMtuDiscovery::DO)
                .map_err(|errno| failed("forbid fragmentation", &errno.into()))?;
        }
        Ok(tracer)
    }

    /// Returns the socket that sends probes.
    fn socket(&self) -> std::os::fd::BorrowedFd<'_> {
        if self.options.echo { self.receiver.as_fd() } else { self.sender.as_fd() }
    }

    fn run(&self, cx: &mut Context<'_>) -> Result<Status> {
        let mut sequence = 0u16;
        for hops in self.options.first..=self.options.most {
            write!(cx.stdout, "{hops:2}")?;
            let mut refusals = 0;
            let mut arrived = false;
            let mut last = None;
            for probe in 0..self.options.probes {
                cx.stdout.flush()?;
                if probe > 0 {
                    std::thread::sleep(self.options.pause);
                }
                sequence = sequence.wrapping_add(1);
                self.send(sequence, hops)?;
                let sent = Instant::now();
                let Some((router, left, answer)) = self.receive(sequence, sent)? else {
                    cx.stdout.put(b"  *")?;
                    continue;
                };
                let trip = sent.elapsed().as_micros() as u32;
                if last.replace(router) != Some(router) {
                    let name = (!self.options.numeric)
                        .then(|| isopod_dns::name_of(router).unwrap_or(router.to_string()));
                    match name {
                        Some(name) => write!(cx.stdout, "  {name} ({router})")?,
                        None => write!(cx.stdout, "  {router}")?,
                    }
                }
                write!(cx.stdout, "  {} ms", milliseconds(trip))?;
                if self.options.show_hops {
                    write!(cx.stdout, " ({left})")?;
                }
                match answer {
                    Answer::Router => {}
                    Answer::Arrived(mark) => {
                        arrived = true;
                        cx.stdout.put(mark.as_bytes())?;
                    }
                    Answer::Refused(mark) => {
                        refusals += 1;
                        write!(cx.stdout, " {mark}")?;
                    }
                }
            }
            cx.stdout.put(b"\n")?;
            if arrived || refusals > 0 && refusals + 1 >= self.options.probes {
                break;
            }
        }
        Ok(Status::SUCCESS)
    }

    fn send(&self, sequence: u16, hops: u8) -> Result<()> {
        let socket = self.socket();
        let limited = match self.target {
            IpAddr::V4(_) => sockopt::set_ip_ttl(socket, hops.into()),
            IpAddr::V6(_) => sockopt::set_ipv6_unicast_hops(socket, Some(hops)),
        };
        limited.map_err(|errno| failed("set the hop limit", &errno.into()))?;
        let payload = vec![0; self.payload];
        let (packet, port) = if self.options.echo {
            (icmp::echo(self.target.is_ipv6(), self.identity, sequence, &payload), 0)
        } else {
            (payload, self.port(sequence))
        };
        let target = SocketAddr::new(self.target, port);
        match rustix::net::sendto(socket, &packet, rustix::net::SendFlags::empty(), &target) {
            // An earlier probe was refused; that is what its answer says.
            Ok(_) | Err(Errno::CONNREFUSED | Errno::HOSTUNREACH) => Ok(()),
            Err(errno) => Err(failed("send", &errno.into())),
        }
    }

    fn port(&self, sequence: u16) -> u16 {
        self.options.port.wrapping_add(sequence)
    }

    /// Returns the sender, hop limit and meaning of a probe's reply.
    fn receive(&self, sequence: u16, sent: Instant) -> Result<Option<(IpAddr, u8, Answer)>> {
        let mut buffer = [0; 1500];
        loop {
            let left = self.options.wait.saturating_sub(sent.elapsed());
            if left.is_zero() {
                return Ok(None);
            }
            let left = Timespec {
                tv_sec: left.as_secs().cast_signed(),
                tv_nsec: left.subsec_nanos().into(),
            };
            match poll(&mut [PollFd::new(&self.receiver, PollFlags::IN)], Some(&left)) {
                Ok(0) => return Ok(None),
                Ok(_) => {}
                Err(Errno::INTR) => continue,
                Err(errno) => return Err(failed("wait for replies", &errno.into())),
            }
            let datagram = interfaces::receive_with_hops(self.receiver.as_fd(), &mut buffer)
                .map_err(|error| failed("receive", &error))?;
            let packet = &buffer[..datagram.length];
            let (message, hops) = match self.target {
                IpAddr::V4(_) => icmp::behind_header(packet).unwrap_or_default(),
                IpAddr::V6(_) => (packet, datagram.hops.unwrap_or(0)),
            };
            if let Some(answer) = self.read(message, sequence, hops) {
                return Ok(Some((datagram.sender, hops, answer)));
            }
        }
    }

    /// Interprets a message as a probe's reply; `None` if it is unrelated.
    fn read(&self, message: &[u8], sequence: u16, hops: u8) -> Option<Answer> {
        let v6 = self.target.is_ipv6();
        let (&kind, &code) = (message.first()?, message.get(1)?);
        let is_own = |echo: &[u8]| {
            echo.get(4..8) == Some(&[self.identity.to_be_bytes(), sequence.to_be_bytes()].concat())
        };
        if kind == (if v6 { ECHO_REPLY_V6 } else { ECHO_REPLY }) {
            return (self.options.echo && is_own(message)).then_some(Answer::Arrived(""));
        }
        let exceeded = kind == if v6 { 3 } else { TIME_EXCEEDED };
        if !exceeded && kind != (if v6 { 1 } else { UNREACHABLE }) {
            return None;
        }
        // The packet that it is about follows, as far as it fits.
        let inner = message.get(8..)?;
        let inner = if v6 { inner.get(40..)? } else { icmp::behind_header(inner)?.0 };
        let about_probe = if self.options.echo {
            is_own(inner)
        } else {
            inner.get(2..4) == Some(&self.port(sequence).to_be_bytes()[..])
        };
        if !about_probe {
            return None;
        }
        if exceeded {
            return Some(Answer::Router);
        }
        let mark = match (v6, code) {
            (false, 3) => return Some(Answer::Arrived(if hops <= 1 { " !" } else { "" })),
            (true, 4) => return Some(Answer::Arrived("")),
            (false, 2) => return Some(Answer::Arrived(" !P")),
            (_, 0) => "!N",
            (false, 1) | (true, 3) => "!H",
            (false, 4) => {
                let mtu = u16::from_be_bytes([message[6], message[7]]);
                return Some(Answer::Refused(format!("!F-{mtu}")));
            }
            (false, 5) | (true, 1) => "!S",
            (false, 9 | 13) => "!A",
            (false, 10 | 15) => "!C",
            (false, 14) => "!V",
            (false, 6 | 7) => "!U",
            (false, 8) => "!I",
            (false, 11 | 12) => "!T",
            _ => return Some(Answer::Refused(format!("!<{code}>"))),
        };
        Some(Answer::Refused(mark.to_owned()))
    }
}
