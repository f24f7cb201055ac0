//! `ping` and `ping6`: send ICMP echo requests, and time the replies.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, errno_text, number};
use isopod_sys::{caught, interfaces, signals};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use crate::connection::{failed, resolve_one};
use crate::icmp::{self, ECHO_REPLY, ECHO_REPLY_V6};

const USAGE: &str = "[OPTIONS] HOST\n\n\
    Send ICMP ECHO_REQUESTs to HOST\n\n\
    \t-4,-6\tForce IPv4 or IPv6\n\
    \t-c CNT\tSend only CNT pings\n\
    \t-s SIZE\tPayload size in bytes (default 56)\n\
    \t-i SECS\tInterval (1)\n\
    \t-A\tAdaptive: send the next request as soon as a reply arrives\n\
    \t-t TTL\tSet the TTL (hop limit)\n\
    \t-I IFACE/IP\tSource interface or address\n\
    \t-W SEC\tTimeout for a first reply once -c CNT packets are out (default 10)\n\
    \t-w SEC\tSeconds until ping exits\n\
    \t-q\tPrint only the header and the summary\n\
    \t-p HEXBYTE\tPayload pattern";

/// The `ping` applet, which sends ICMP echo requests.
pub(crate) const PING: Applet =
    Applet::new("ping", |cx| ping(cx, None), USAGE).at(Place::Bin).privileged();
/// The `ping6` applet, which sends ICMPv6 echo requests.
pub(crate) const PING6: Applet =
    Applet::new("ping6", |cx| ping(cx, Some(true)), USAGE).at(Place::Bin).privileged();

const SPEC: Spec = Spec::new(
    "qvAc:s:t:w:W:I:np:i:46",
    "quiet:q verbose:v count=:c size=:s ttl=:t interval=:i timeout=:w linger=:W numeric:n",
);

/// The options of `ping`.
struct Options {
    quiet: bool,
    verbose: bool,
    adaptive: bool,
    /// The number of requests, or 0 for no limit.
    count: u64,
    size: usize,
    hops: Option<u8>,
    deadline: Option<Duration>,
    /// The time to wait after the last request, if no reply has come yet.
    linger: Duration,
    source: Option<String>,
    pattern: u8,
    interval: Duration,
}

fn ping(cx: &mut Context<'_>, mut v6: Option<bool>) -> Result<Status> {
    let mut options = Options {
        quiet: false,
        verbose: false,
        adaptive: false,
        count: 0,
        size: 56,
        hops: None,
        deadline: None,
        linger: Duration::from_secs(10),
        source: None,
        pattern: 0,
        interval: Duration::from_secs(1),
    };
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        let value = arguments.value();
        let text = || value.to_string_lossy().into_owned();
        match option {
            'q' => options.quiet = true,
            'v' => options.verbose = true,
            'A' => options.adaptive = true,
            'c' => options.count = number::unsigned(&value)?,
            's' => {
                let size = number::unsigned(&value)?;
                // An IPv4 packet holds 65,535 bytes, less 20 for its header and 8 for ICMP's.
                options.size = usize::try_from(size)
                    .ok()
                    .filter(|size| *size <= 65_507)
                    .ok_or_else(|| number::invalid(&value))?;
            }
            't' => {
                options.hops = Some(text().parse().map_err(|_| number::invalid(&value))?);
            }
            'w' => options.deadline = Some(number::seconds(&value)?).filter(|d| !d.is_zero()),
            'W' => options.linger = number::seconds(&value)?,
            'I' => options.source = Some(text()),
            'p' => {
                let pattern = u8::from_str_radix(&text(), 16);
                options.pattern = pattern.map_err(|_| number::invalid(&value))?;
            }
            'i' => options.interval = number::seconds(&value)?,
            '4' => v6 = Some(false),
            '6' => v6 = Some(true),
            // Addresses are never resolved to names.
            'n' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let host = arguments.operands_between(1, 1)?.remove(0).to_string_lossy().into_owned();
    let address = resolve_one(&host, v6)?;
    let (socket, raw) = icmp::socket(address).map_err(|errno| match errno {
        Errno::PERM | Errno::ACCESS => Error::message("permission denied (are you root?)"),
        errno => failed("open a socket", &errno.into()),
    })?;
    let source = bind(&socket, &options, address)?;
    prepare(&socket, &options, address)?;

    let from = source.map(|source| format!(" from {source}")).unwrap_or_default();
    writeln!(cx.stdout, "PING {host} ({address}){from}: {} data bytes", options.size)?;
    cx.stdout.flush()?;

    // This fails only for a signal that cannot be caught.
    caught::set_action(signals::INTERRUPT, caught::Action::Catch).ok();
    let pinger = Pinger {
        cx,
        options: &options,
        socket,
        raw,
        address,
        identity: std::process::id() as u16,
        started: Instant::now(),
        seen: vec![false; 1 << 16],
        sent: 0,
        received: 0,
        duplicates: 0,
        trips: None,
        sum: 0,
    };
    pinger.run(&host)
}

/// Binds the socket to the address or interface of `-I`. Returns the address, if it is one.
fn bind(socket: &OwnedFd, options: &Options, to: IpAddr) -> Result<Option<IpAddr>> {
    let Some(source) = &options.source else { return Ok(None) };
    match source.parse::<IpAddr>() {
        Ok(address) if address.is_ipv4() == to.is_ipv4() => {
            rustix::net::bind(socket, &SocketAddr::new(address, 0))
                .map_err(|errno| Error::doing("can't bind to", source, errno))?;
            Ok(Some(address))
        }
        Ok(_) => Ok(None),
        Err(_) => interfaces::bind_to_interface(socket.as_fd(), source)
            .map(|()| None)
            .map_err(|error| Error::doing("can't use interface", source, error)),
    }
}

/// Sets the socket's options.
fn prepare(socket: &OwnedFd, options: &Options, to: IpAddr) -> Result<()> {
    use rustix::net::sockopt;
    // These socket options are best effort; the kernel's defaults also work.
    sockopt::set_socket_broadcast(socket, true).ok();
    sockopt::set_socket_recv_buffer_size(socket, options.size * 2 + 7 * 1024).ok();
    interfaces::report_hops(socket.as_fd(), to.is_ipv6()).ok();

    let Some(hops) = options.hops else { return Ok(()) };
    let outcome = match to {
        IpAddr::V4(_) if to.is_multicast() => sockopt::set_ip_multicast_ttl(socket, hops.into()),
        IpAddr::V4(_) => sockopt::set_ip_ttl(socket, hops.into()),
        IpAddr::V6(_) if to.is_multicast() => sockopt::set_ipv6_multicast_hops(socket, hops.into()),
        IpAddr::V6(_) => sockopt::set_ipv6_unicast_hops(socket, Some(hops)),
    };
    outcome.map_err(|errno| failed("set the TTL", &errno.into()))
}

/// The state of a series of requests.
struct Pinger<'r, 'a> {
    cx: &'r mut Context<'a>,
    options: &'r Options,
    socket: OwnedFd,
    /// Whether the socket is raw, and so receives other processes' replies too.
    raw: bool,
    address: IpAddr,
    identity: u16,
    started: Instant,
    /// A flag for each recent packet, set if it was answered.
    seen: Vec<bool>,
    sent: u64,
    received: u64,
    duplicates: u64,
    /// Shortest and longest time, in microseconds.
    trips: Option<(u32, u32)>,
    sum: u64,
}

impl Pinger<'_, '_> {
    /// Returns the microseconds since the start, which wrap around.
    fn now(&self) -> u32 {
        self.started.elapsed().as_micros() as u32
    }

    /// Sends requests until the count, the deadline or an interrupt ends the series.
    fn run(mut self, host: &str) -> Result<Status> {
        let options = self.options;
        let deadline = options.deadline.map(|limit| self.started + limit);
        let mut next = Instant::now();
        loop {
            let all_sent = options.count != 0 && self.sent >= options.count;
            let now = Instant::now();
            if deadline.is_some_and(|deadline| now >= deadline)
                || caught::take(signals::INTERRUPT)
                || options.count != 0 && self.received >= options.count
                || all_sent && now >= next
            {
                break;
            }

            if now >= next {
                self.send()?;
                next = now + options.interval;
                if options.count != 0 && self.sent >= options.count {
                    // After the last request, wait for twice the longest round trip but at least a
                    // second, or for `-W` if no reply has come.
                    let longest = self.trips.map(|(_, longest)| u64::from(longest));
                    let wait = longest.map(|longest| Duration::from_micros(longest * 2));
                    let wait = wait.map(|wait| wait.max(Duration::from_secs(1)));
                    next = now + wait.unwrap_or(options.linger);
                }
            }

            let until = deadline.map_or(next, |deadline| deadline.min(next));
            if self.wait(until)? && self.receive()? && options.adaptive && !all_sent {
                next = Instant::now();
            }
        }
        self.summary(host)
    }

    /// Returns whether a packet arrived before `until`.
    fn wait(&self, until: Instant) -> Result<bool> {
        let left = until.saturating_duration_since(Instant::now());
        let left =
            Timespec { tv_sec: left.as_secs().cast_signed(), tv_nsec: left.subsec_nanos().into() };
        match poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], Some(&left)) {
            Ok(count) => Ok(count > 0),
            Err(Errno::INTR) => Ok(false),
            Err(errno) => Err(failed("wait for replies", &errno.into())),
        }
    }

    /// Sends the next request, whose payload begins with the time of sending.
    fn send(&mut self) -> Result<()> {
        let mut payload = vec![self.options.pattern; self.options.size];
        if let Some(place) = payload.first_chunk_mut() {
            *place = self.now().to_ne_bytes();
        }

        let sequence = self.sent as u16;
        let packet = icmp::echo(self.address.is_ipv6(), self.identity, sequence, &payload);
        self.seen[usize::from(sequence)] = false;
        self.sent += 1;

        let target = SocketAddr::new(self.address, 0);
        rustix::net::sendto(&self.socket, &packet, rustix::net::SendFlags::empty(), &target)
            .map(|_| ())
            .map_err(|errno| Error::message(format!("sendto: {}", errno_text(&errno.into()))))
    }

    /// Receives a packet, and returns whether it was a reply to this process.
    fn receive(&mut self) -> Result<bool> {
        let mut buffer = vec![0; self.options.size + 256];
        let datagram = match interfaces::receive_with_hops(self.socket.as_fd(), &mut buffer) {
            Ok(datagram) => datagram,
            Err(error) => {
                self.cx.warn(&Error::message(format!("recvfrom: {}", errno_text(&error))));
                return Ok(false);
            }
        };

        // A raw IPv4 socket delivers the IP header too.
        let packet = &buffer[..datagram.length];
        let (message, hops) = match self.address {
            IpAddr::V4(_) if self.raw => match icmp::behind_header(packet) {
                Some((message, hops)) => (message, Some(hops)),
                None => return Ok(false),
            },
            _ => (packet, datagram.hops),
        };

        let Some(&[kind, _, _, _, id_high, id_low, high, low]) = message.first_chunk() else {
            return Ok(false);
        };
        let own = !self.raw || [id_high, id_low] == self.identity.to_be_bytes();
        let reply = if self.address.is_ipv6() { ECHO_REPLY_V6 } else { ECHO_REPLY };
        if !own || kind != reply {
            return Ok(false);
        }

        let sequence = u16::from_be_bytes([high, low]);
        let trip = message[8..]
            .first_chunk()
            .map(|sent| self.now().wrapping_sub(u32::from_ne_bytes(*sent)));
        if let Some(trip) = trip {
            self.sum += u64::from(trip);
            let (shortest, longest) = self.trips.unwrap_or((trip, trip));
            self.trips = Some((shortest.min(trip), longest.max(trip)));
        }
        let is_duplicate = std::mem::replace(&mut self.seen[usize::from(sequence)], true);
        if is_duplicate {
            self.duplicates += 1;
        } else {
            self.received += 1;
        }

        if !self.options.quiet {
            let mut line = format!(
                "{} bytes from {}: seq={sequence} ttl={}",
                message.len(),
                datagram.sender,
                hops.unwrap_or(0)
            );
            if let Some(trip) = trip {
                line.push_str(&format!(" time={} ms", milliseconds(trip)));
            }
            line.push_str(if is_duplicate { " (DUP!)" } else { "" });
            writeln!(self.cx.stdout, "{line}")?;
            self.cx.stdout.flush()?;
        }
        Ok(true)
    }

    /// Prints the statistics. The run fails without any reply, or with too few by the deadline.
    fn summary(self, host: &str) -> Result<Status> {
        let Self { sent, received, .. } = self;
        let duplicates = match self.duplicates {
            0 => String::new(),
            count => format!("{count} duplicates, "),
        };
        let lost = (sent.saturating_sub(received) * 100).checked_div(sent).unwrap_or(0);
        write!(
            self.cx.stdout,
            "\n--- {host} ping statistics ---\n{sent} packets transmitted, \
             {received} packets received, {duplicates}{lost}% packet loss\n"
        )?;
        if let Some((shortest, longest)) = self.trips {
            let average = (self.sum / (received + self.duplicates).max(1)) as u32;
            writeln!(
                self.cx.stdout,
                "round-trip min/avg/max = {}/{}/{} ms",
                milliseconds(shortest),
                milliseconds(average),
                milliseconds(longest)
            )?;
        }

        let short = self.options.deadline.is_some() && received < self.options.count;
        Ok(Status::failed_if(received == 0 || short))
    }
}

pub(crate) fn milliseconds(microseconds: u32) -> String {
    format!("{}.{:03}", microseconds / 1000, microseconds % 1000)
}
