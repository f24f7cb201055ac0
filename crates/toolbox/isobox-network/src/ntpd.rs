//! `ntpd`: sets the clock by others' and keeps it right; serves the time, too.

mod packet;

use std::ffi::OsString;
use std::net::{Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::AsFd;
use std::process::Command;
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use isopod_sys::{clock_discipline, interfaces};

use crate::background;
use crate::connection::{any, failed, resolve_one, split_port};
use crate::events::{Event, Events, INTERRUPT, TERMINATE};
use packet::{Sample, clock};

/// The `ntpd` applet, which synchronizes the clock over NTP.
pub(crate) const NTPD: Applet = Applet::new(
    "ntpd",
    ntpd,
    "[-dnqNwl] [-I IFACE] [-S PROG] [-p PEER]...\n\nNTP client/server\n\n\
    \t-d[d]\tVerbose\n\t-n\tRun in foreground\n\t-q\tQuit after clock is set\n\
    \t-N\tRun at high priority\n\
    \t-w\tQuery only, leaving the clock alone (implies -n)\n\
    \t-S PROG\tRun PROG on a clock step or new stratum, and at 11-minute intervals\n\
    \t-p PEER\tNTP server to query (repeatable)\n\
    \t\tDefault: the 'server HOST' entries in /etc/ntp.conf\n\
    \t-l\tServe NTP clients too (port 123)\n\
    \t-I IFACE\tServe only on IFACE (implies -l)",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("nqNxwp:S:ldI:", "");
const PORT: u16 = 123;

/// A clock that is further off is set, and not only hurried.
const STEP_NANOSECONDS: i64 = 1_000_000_000;
/// The best of so many answers counts: the one that was under way for the shortest time.
const BURST: usize = 4;
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// Seconds between measurements, as powers of two.
const FIRST_INTERVAL: u8 = 5;
const LAST_INTERVAL: u8 = 12;
/// The interval between notices to the program that all is well.
const PERIOD: Duration = Duration::from_secs(11 * 60);
/// The stratum of an unsynchronised server.
const UNKNOWN: u8 = 16;

struct Options {
    quit: bool,
    only_query: bool,
    verbose: u8,
    script: Option<OsString>,
    peers: Vec<String>,
}

fn ntpd(cx: &mut Context<'_>) -> Result<Status> {
    let mut options =
        Options { quit: false, only_query: false, verbose: 0, script: None, peers: Vec::new() };
    let mut foreground = false;
    let mut serve = false;
    let mut interface = None;
    let mut urgent = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'n' => foreground = true,
            'q' => options.quit = true,
            'N' => urgent = true,
            'w' => (options.only_query, foreground) = (true, true),
            'p' => options.peers.push(arguments.text()?),
            'S' => options.script = Some(arguments.value()),
            'l' => serve = true,
            'd' => options.verbose += 1,
            'I' => (interface, serve) = (Some(arguments.text()?), true),
            // Accepted for compatibility; no effect.
            'x' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    if options.peers.is_empty() {
        let text = std::fs::read_to_string("/etc/ntp.conf").unwrap_or_default();
        let servers = text.lines().filter_map(|line| {
            let mut words = line.split_whitespace();
            words.next().filter(|word| matches!(*word, "server" | "peer" | "pool"))?;
            words.next().map(str::to_owned)
        });
        options.peers.extend(servers);
    }
    if options.peers.is_empty() && !serve {
        return Err(Error::usage("no peers: specify one with -p"));
    }
    let socket = serve.then(|| listen(interface.as_deref())).transpose()?;
    if urgent {
        rustix::process::nice(-15).map_err(|errno| failed("get priority", &errno.into()))?;
    }
    background::run(cx, foreground || options.quit, |cx| {
        let mut daemon = Daemon {
            options: &options,
            socket,
            // Who has nobody to ask trusts the own clock.
            stratum: if options.peers.is_empty() { 1 } else { UNKNOWN },
            interval: FIRST_INTERVAL,
            last_report: Instant::now(),
        };
        daemon.run(cx)
    })
}

fn listen(interface: Option<&str>) -> Result<UdpSocket> {
    let busy = |error: std::io::Error| failed("listen on port 123", &error);
    let everywhere = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), PORT);
    let socket = UdpSocket::bind(everywhere)
        .or_else(|_| {
            UdpSocket::bind((
                "0.0.0.0".parse::<std::net::IpAddr>().map_err(std::io::Error::other)?,
                PORT,
            ))
        })
        .map_err(busy)?;
    if let Some(interface) = interface {
        interfaces::bind_to_interface(socket.as_fd(), interface)
            .map_err(|error| Error::doing("can't use interface", interface, error))?;
    }
    Ok(socket)
}

struct Daemon<'o> {
    options: &'o Options,
    socket: Option<UdpSocket>,
    stratum: u8,
    interval: u8,
    /// The time the program last ran.
    last_report: Instant,
}

impl Daemon<'_> {
    fn say(&self, cx: &Context<'_>, level: u8, text: &str) {
        if self.options.verbose >= level {
            cx.write_stderr(format!("ntpd: {text}\n").as_bytes());
        }
    }

    fn run(&mut self, cx: &mut Context<'_>) -> Result<Status> {
        let events = Events::new()?;
        let mut next = Instant::now();
        loop {
            let left = next.saturating_duration_since(Instant::now());
            let left = (!self.options.peers.is_empty()).then_some(left);
            let event = if left.is_some_and(|left| left.is_zero()) {
                Event::Timeout
            } else {
                let sockets: Vec<_> = self.socket.iter().map(AsFd::as_fd).collect();
                events.wait(&sockets, left)?
            };
            match event {
                Event::Signal(TERMINATE | INTERRUPT) => return Ok(Status::SUCCESS),
                Event::Signal(_) => {}
                Event::Readable(_) => self.serve(),
                Event::Timeout => {
                    let known = self.measure(cx, &events)?;
                    if self.options.quit && known {
                        return Ok(Status::SUCCESS);
                    }
                    // Nobody answers: soon again.
                    let seconds = if known { 1 << self.interval } else { 16 };
                    next = Instant::now() + Duration::from_secs(seconds);
                }
            }
        }
    }

    fn serve(&self) {
        let Some(socket) = &self.socket else { return };
        let mut buffer = [0; 512];
        if let Ok((length, peer)) = socket.recv_from(&mut buffer)
            && let Some(answer) = packet::answer(&buffer[..length], self.stratum, clock())
        {
            // A lost answer is normal over UDP; the client asks again.
            socket.send_to(&answer, peer).ok();
        }
    }

    /// Asks all peers and corrects the clock; whether anybody knew the time.
    fn measure(&mut self, cx: &mut Context<'_>, events: &Events) -> Result<bool> {
        let mut samples: Vec<Sample> = Vec::new();
        for peer in &self.options.peers {
            match ask(peer) {
                Ok(sample) => {
                    let text = format!(
                        "reply from {peer}: offset:{} delay:{} strat:{}",
                        seconds(sample.offset),
                        seconds(sample.delay),
                        sample.stratum
                    );
                    self.say(cx, 1, &text);
                    samples.push(sample);
                }
                Err(error) => self.say(cx, 0, &format!("{peer}: {error}")),
            }
        }
        // One that is wrong is not in the middle.
        isobox_applet::order::sort_by_key(&mut samples, |sample| sample.offset);
        let Some(sample) = samples.get(samples.len() / 2).copied() else {
            if self.stratum != UNKNOWN {
                self.stratum = UNKNOWN;
                self.tell(cx, events, "unsync", 0, 0.0);
            }
            return Ok(false);
        };
        let changed = std::mem::replace(&mut self.stratum, sample.stratum + 1) != self.stratum;
        if self.options.only_query {
            return Ok(true);
        }
        if sample.offset.abs() >= STEP_NANOSECONDS || self.options.quit {
            step(sample.offset)?;
            self.say(cx, 0, &format!("setting time, offset {}s", seconds(sample.offset)));
            self.interval = FIRST_INTERVAL;
            self.tell(cx, events, "step", sample.offset, 0.0);
            return Ok(true);
        }
        let drift = clock_discipline::discipline(sample.offset, self.interval)
            .map_err(|error| failed("adjust the clock", &error))?;
        // The better the clock is, the less it is looked at.
        let good = sample.offset.abs() < 10_000_000;
        self.interval = if good {
            (self.interval + 1).min(LAST_INTERVAL)
        } else {
            self.interval.saturating_sub(1).max(FIRST_INTERVAL)
        };
        if changed {
            self.tell(cx, events, "stratum", sample.offset, drift);
        } else if self.last_report.elapsed() >= PERIOD {
            self.tell(cx, events, "periodic", sample.offset, drift);
        }
        Ok(true)
    }

    fn tell(&mut self, cx: &Context<'_>, events: &Events, what: &str, offset: i64, drift: f64) {
        self.last_report = Instant::now();
        let Some(script) = &self.options.script else { return };
        let mut command = Command::new(script);
        command
            .arg(what)
            .env_clear()
            .envs(cx.variables.all())
            .env("stratum", self.stratum.to_string())
            .env("freq_drift_ppm", format!("{}", drift as i64))
            .env("poll_interval", (1u32 << self.interval).to_string())
            .env("offset", seconds(offset));
        let outcome = events.spawn(&mut command).and_then(|mut child| child.wait());
        if let Err(error) = outcome {
            self.say(cx, 0, &format!("can't run '{}': {error}", script.display()));
        }
    }
}

fn seconds(nanoseconds: i64) -> String {
    let sign = if nanoseconds < 0 { "-" } else { "+" };
    let micros = nanoseconds.unsigned_abs() / 1000;
    format!("{sign}{}.{:06}", micros / 1_000_000, micros % 1_000_000)
}

/// The best of several answers.
fn ask(peer: &str) -> Result<Sample> {
    let (host, number) = split_port(peer);
    let number = number.map_or(Ok(PORT), |number| crate::connection::port(number, "udp"))?;
    let target = SocketAddr::new(resolve_one(host, None)?, number);
    let broken = |error: std::io::Error| failed("ask", &error);
    let socket = UdpSocket::bind((any(target.is_ipv6()), 0)).map_err(broken)?;
    socket.connect(target).map_err(broken)?;
    socket.set_read_timeout(Some(ANSWER_TIME)).map_err(broken)?;
    let mut best: Option<Sample> = None;
    let mut failure = Error::message("no reply from a synchronized server");
    for _ in 0..BURST {
        let mut cookie = [0; 8];
        rustix::rand::getrandom(&mut cookie, rustix::rand::GetRandomFlags::empty())
            .map_err(|errno| broken(errno.into()))?;
        let sent = clock();
        let mut buffer = [0; 512];
        let received = socket
            .send(&packet::question(cookie))
            .and_then(|_| socket.recv(&mut buffer))
            .map(|length| packet::read(&buffer[..length], cookie, sent, clock()));
        match received {
            Ok(Some(sample)) => {
                if best.is_none_or(|best| sample.delay < best.delay) {
                    best = Some(sample);
                }
            }
            Ok(None) => {}
            Err(error) => {
                failure = broken(error);
                if best.is_none() {
                    break;
                }
            }
        }
    }
    best.ok_or(failure)
}

fn step(offset: i64) -> Result<()> {
    let time = clock() + offset;
    let time = rustix::time::Timespec {
        tv_sec: time.div_euclid(1_000_000_000),
        tv_nsec: time.rem_euclid(1_000_000_000),
    };
    rustix::time::clock_settime(rustix::time::ClockId::Realtime, time)
        .map_err(|errno| failed("set the clock", &errno.into()))
}
