//! `udhcpc`: gets an address and keeps it; a script sets it.

use std::ffi::OsString;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsFd;
use std::process::Command;
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number};
use isopod_sys::clone::{ChildGuard, exit_now};
use isopod_sys::interfaces;
use isopod_sys::spawn::{Fork, fork};

use super::frames::{End, Frames};
use super::packet::{self, Packet, code};
use super::{CLIENT_PORT, Options, SERVER_PORT, say};
use crate::arping;
use crate::background;
use crate::connection::failed;
use crate::events::{Event, Events, INTERRUPT, TERMINATE, USER_1, USER_2};
use crate::rtnetlink::{Kernel, mask_bits};

/// The `udhcpc` applet, which obtains a DHCP lease.
pub(crate) const UDHCPC: Applet = Applet::new(
    "udhcpc",
    udhcpc,
    "[-fbqRB] [-a[MSEC]] [-t N] [-T SEC] [-A SEC|-n]\n\
     \t[-i IFACE] [-s PROG] [-p PIDFILE]\n\
     \t[-oC] [-r IP] [-V VENDOR] [-F NAME] [-x OPT:VAL]... [-O OPT]...\n\n\
     DHCP client\n\n\
     \t-i IFACE\tInterface to use (default eth0)\n\
     \t-s PROG\tEvent script (default /etc/udhcpc/default.script)\n\
     \t-p FILE\tCreate pidfile\n\
     \t-B\tRequest broadcast replies\n\
     \t-t N\tNumber of DHCPDISCOVER attempts (default 3)\n\
     \t-T SEC\tPause between packets (default 3)\n\
     \t-A SEC\tDelay before retrying after failure (default 20)\n\
     \t-b\tOn failure, keep trying in the background\n\
     \t-n\tOn failure to get a lease, exit\n\
     \t-q\tExit after obtaining lease\n\
     \t-R\tRelease IP on exit\n\
     \t-f\tRun in foreground\n\
     \t-S\tLog to syslog too\n\
     \t-a[MSEC]\tUse ARP to check that the address is free\n\
     \t-r IP\tRequest this IP address\n\
     \t-o\tRequest only the options named with -O\n\
     \t-O OPT\tAdd OPT to the requested options (repeatable)\n\
     \t-x OPT:VAL\tSend option OPT with value VAL (repeatable):\n\
     \t\t-x hostname:web1, -x lease:7200, -x 0x3d:01020000000001\n\
     \t-F NAME\tHave the server register NAME in DNS\n\
     \t-V VENDOR\tVendor identifier (default 'udhcp VERSION')\n\
     \t-C\tOmit the default client ID (the MAC address)\n\
     Signals:\n\
     \tUSR1\tRenew lease\n\
     \tUSR2\tRelease lease",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new(
    "CV:F:i:np:qRr:s:T:t:SA:O:ox:fBba::v",
    "clientid-none:C vendorclass=:V fqdn=:F interface=:i now:n pidfile=:p quit:q release:R \
     request=:r script=:s timeout=:T retries=:t tryagain=:A syslog:S request-option=:O \
     no-default-options:o foreground:f background:b broadcast:B arping=?:a",
);

/// The shortest lease that is believed.
const LEAST_LEASE: Duration = Duration::from_secs(30);
/// Half a century: what is longer is for ever.
const LONGEST: Duration = Duration::from_secs(1_600_000_000);

struct Settings {
    interface: String,
    script: OsString,
    pid_file: Option<OsString>,
    client_identifier: bool,
    now_or_never: bool,
    quit: bool,
    release: bool,
    foreground: bool,
    background: bool,
    broadcast: bool,
    syslog: bool,
    check: Option<Duration>,
    pause: Duration,
    tries: u64,
    try_again: Duration,
    wanted: Vec<u8>,
    /// Sent with every packet.
    options: Vec<(u8, Vec<u8>)>,
}

fn settings(cx: &mut Context<'_>) -> Result<(Settings, Option<Ipv4Addr>)> {
    let mut s = Settings {
        interface: "eth0".to_owned(),
        script: "/etc/udhcpc/default.script".into(),
        pid_file: None,
        client_identifier: true,
        now_or_never: false,
        quit: false,
        release: false,
        foreground: false,
        background: false,
        broadcast: false,
        syslog: false,
        check: None,
        pause: Duration::from_secs(3),
        tries: 3,
        try_again: Duration::from_secs(20),
        wanted: Vec::new(),
        options: Vec::new(),
    };
    let mut requested = None;
    let mut defaults = true;
    let mut vendor = format!("udhcp {}", isobox_applet::VERSION);
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'C' => s.client_identifier = false,
            'V' => vendor = arguments.text()?,
            'F' => {
                // The server is to update both directions; the name is plain text.
                let name = arguments.text()?;
                s.options.push((code::FULL_NAME, [&[1, 0, 0], name.as_bytes()].concat()));
            }
            'i' => s.interface = arguments.text()?,
            'n' => s.now_or_never = true,
            'p' => s.pid_file = Some(arguments.value()),
            'q' => s.quit = true,
            'R' => s.release = true,
            'r' => {
                let text = arguments.text()?;
                let bad = |_| Error::usage(format!("'{text}' is no address"));
                requested = Some(text.parse().map_err(bad)?);
            }
            's' => s.script = arguments.value(),
            'T' => s.pause = number::seconds(&arguments.value())?,
            't' => s.tries = number::unsigned(&arguments.value())?,
            'S' => s.syslog = true,
            'A' => s.try_again = number::seconds(&arguments.value())?,
            'O' => s.wanted.push(Options::number(&arguments.text()?)?),
            'o' => defaults = false,
            'x' => {
                let text = arguments.text()?;
                let (name, value) = text.split_once(':').unwrap_or((&text, ""));
                let number = Options::number(name)?;
                s.options.push((number, Options::value(number, value)?));
            }
            'f' => s.foreground = true,
            'b' => s.background = true,
            'B' => s.broadcast = true,
            'a' => {
                let time = arguments.optional_value().map(|time| number::unsigned(&time));
                s.check = Some(Duration::from_millis(time.transpose()?.unwrap_or(2000)));
            }
            // Accepted for compatibility; no effect.
            'v' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    if defaults {
        s.wanted.extend(Options::wanted());
    }
    isobox_applet::order::sort(&mut s.wanted);
    s.wanted.dedup();
    if !vendor.is_empty() {
        s.options.push((code::VENDOR, vendor.into_bytes()));
    }
    Ok((s, requested))
}

fn udhcpc(cx: &mut Context<'_>) -> Result<Status> {
    let (settings, requested) = settings(cx)?;
    let kernel = Kernel::open()?;
    let link = kernel.link(&settings.interface)?;
    let hardware = link.mac().unwrap_or_default();
    if let Some(file) = &settings.pid_file {
        background::write_pid(file, std::process::id())?;
    }
    let mut client = Client {
        events: Events::new()?,
        index: link.index,
        hardware,
        state: State::Selecting,
        transaction: 0,
        sent: 0,
        began: Instant::now(),
        lease_ends: Instant::now(),
        address: requested.unwrap_or(Ipv4Addr::UNSPECIFIED),
        server: Ipv4Addr::UNSPECIFIED,
        frames: None,
        in_background: None,
        settings: &settings,
    };
    client.say(cx, &format!("started, v{}", isobox_applet::VERSION));
    let outcome = client.run(cx);
    // The one that went to the background has the file now.
    if !matches!(outcome, Ok(None))
        && let Some(file) = &settings.pid_file
    {
        // A stale PID file is harmless.
        std::fs::remove_file(file).ok();
    }
    let status = match outcome {
        Ok(status) => status.unwrap_or(Status::SUCCESS),
        Err(error) if client.in_background.is_none() => return Err(error),
        Err(error) => {
            client.say(cx, &error.to_string());
            Status::FAILURE
        }
    };
    if client.in_background.is_some() {
        exit_now(status.code().into());
    }
    Ok(status)
}

/// The client's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Offers.
    Selecting,
    /// The offered address.
    Requesting,
    /// The time to renew.
    Bound,
    /// An answer of the server that gave the address.
    Renewing,
    /// An answer of any.
    Rebinding,
    /// A signal.
    Released,
}

struct Client<'s> {
    settings: &'s Settings,
    events: Events,
    index: u32,
    hardware: [u8; 6],
    state: State,
    transaction: u32,
    /// Packets sent in this state.
    sent: u64,
    /// The start time of this exchange.
    began: Instant,
    lease_ends: Instant,
    address: Ipv4Addr,
    server: Ipv4Addr,
    /// Open while answers are waited for.
    frames: Option<Frames>,
    in_background: Option<ChildGuard>,
}

/// The next action after a step: wait for a duration, or end.
enum Next {
    Wait(Duration),
    End(Status),
    /// Another process goes on.
    HandedOver,
}

impl Client<'_> {
    fn say(&self, cx: &Context<'_>, text: &str) {
        say(cx, self.settings.syslog, text);
    }

    /// Ends with nothing if another process goes on.
    fn run(&mut self, cx: &mut Context<'_>) -> Result<Option<Status>> {
        self.script(cx, "deconfig", None);
        let mut until = Instant::now();
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let files: Vec<_> = self.frames.iter().map(AsFd::as_fd).collect();
            let event = if left.is_zero() {
                Event::Timeout
            } else {
                self.events.wait(&files, Some(left))?
            };
            let next = match event {
                Event::Signal(USER_1) => self.renew_now(cx),
                Event::Signal(USER_2) => {
                    self.release(cx)?;
                    Some(Next::Wait(LONGEST))
                }
                Event::Signal(signal @ (TERMINATE | INTERRUPT)) => {
                    let name = if signal == TERMINATE { "SIGTERM" } else { "SIGINT" };
                    self.say(cx, &format!("received {name}"));
                    Some(Next::End(Status::SUCCESS))
                }
                Event::Signal(_) => None,
                Event::Timeout if until <= Instant::now() => Some(self.act(cx)?),
                Event::Timeout => None,
                Event::Readable(_) => self.receive(cx)?,
            };
            match next {
                None => {}
                Some(Next::Wait(time)) => until = Instant::now() + time,
                Some(Next::HandedOver) => return Ok(None),
                Some(Next::End(status)) => {
                    if self.settings.release && status == Status::SUCCESS {
                        self.release(cx)?;
                    }
                    return Ok(Some(status));
                }
            }
        }
    }

    fn enter(&mut self, state: State) {
        (self.state, self.sent, self.began) = (state, 0, Instant::now());
    }

    /// The time is over: the next packet, or the next state.
    fn act(&mut self, cx: &mut Context<'_>) -> Result<Next> {
        if matches!(self.state, State::Released) {
            return Ok(Next::Wait(LONGEST));
        }
        if self.frames.is_none() {
            // The interface may have been recreated.
            let link = Kernel::open()?.link(&self.settings.interface)?;
            self.index = link.index;
            self.hardware = link.mac().unwrap_or_default();
            self.frames =
                Some(Frames::listen(self.index, CLIENT_PORT).map_err(super::socket_error)?);
        }
        let pause = self.settings.pause;
        let left = self.lease_ends.saturating_duration_since(Instant::now());
        match self.state {
            State::Selecting if self.settings.tries == 0 || self.sent < self.settings.tries => {
                if self.sent == 0 {
                    self.transaction = random()?;
                }
                self.say(cx, "broadcasting discover");
                let mut packet = self.packet(packet::DISCOVER);
                if !self.address.is_unspecified() {
                    packet.set(code::REQUESTED_ADDRESS, &self.address.octets());
                }
                self.send(packet, true)?;
                Ok(Next::Wait(pause))
            }
            State::Requesting if self.sent < 3 => {
                let text =
                    format!("broadcasting select for {}, server {}", self.address, self.server);
                self.say(cx, &text);
                let mut packet = self.packet(packet::REQUEST);
                packet.set(code::REQUESTED_ADDRESS, &self.address.octets());
                packet.set(code::SERVER, &self.server.octets());
                self.send(packet, true)?;
                Ok(Next::Wait(pause))
            }
            State::Selecting | State::Requesting => self.no_lease(cx),
            State::Bound => {
                self.enter(State::Renewing);
                self.act(cx)
            }
            State::Renewing if self.sent == 0 => {
                self.say(cx, &format!("sending renew to server {}", self.server));
                self.transaction = random()?;
                let mut packet = self.packet(packet::REQUEST);
                packet.client = self.address;
                self.send(packet, false)?;
                Ok(Next::Wait(pause))
            }
            State::Renewing if left > LEAST_LEASE => {
                self.frames = None;
                self.state = State::Bound;
                Ok(Next::Wait(left / 2))
            }
            State::Renewing => {
                self.enter(State::Rebinding);
                self.act(cx)
            }
            State::Rebinding if self.sent < 3 && !left.is_zero() => {
                self.say(cx, "broadcasting renew");
                let mut packet = self.packet(packet::REQUEST);
                packet.client = self.address;
                self.send(packet, true)?;
                Ok(Next::Wait(pause))
            }
            State::Rebinding | State::Released => {
                self.say(cx, "lease lost, entering init state");
                self.script(cx, "deconfig", None);
                self.enter(State::Selecting);
                Ok(Next::Wait(Duration::ZERO))
            }
        }
    }

    fn no_lease(&mut self, cx: &mut Context<'_>) -> Result<Next> {
        self.frames = None;
        self.script(cx, "leasefail", None);
        self.enter(State::Selecting);
        if self.settings.background && self.in_background.is_none() {
            self.say(cx, "no lease, forking to background");
            if self.hand_over(cx)? {
                return Ok(Next::HandedOver);
            }
        } else if self.settings.now_or_never && self.in_background.is_none() {
            self.say(cx, "no lease, failing");
            return Ok(Next::End(Status::FAILURE));
        }
        Ok(Next::Wait(self.settings.try_again))
    }

    fn packet(&self, message: u8) -> Packet {
        let mut packet = Packet::new(1, message);
        packet.transaction = self.transaction;
        packet.hardware = self.hardware;
        packet.seconds = self.began.elapsed().as_secs().try_into().unwrap_or(u16::MAX);
        packet
    }

    fn send(&mut self, mut packet: Packet, broadcast: bool) -> Result<()> {
        self.sent += 1;
        if self.settings.broadcast && packet.client.is_unspecified() {
            packet.flags |= packet::BROADCAST;
        }
        if self.settings.client_identifier && packet.option(code::CLIENT).is_none() {
            packet.set(code::CLIENT, &[&[1], &self.hardware[..]].concat());
        }
        if matches!(packet.message(), Some(packet::DISCOVER | packet::REQUEST)) {
            packet.set(code::MAXIMUM_SIZE, &576u16.to_be_bytes());
            if !self.settings.wanted.is_empty() {
                packet.set(code::WANTED, &self.settings.wanted);
            }
            for (number, value) in &self.settings.options {
                packet.set(*number, value);
            }
        } else if let Some((number, value)) =
            self.settings.options.iter().find(|(number, _)| *number == code::CLIENT)
        {
            // Who took an address by one identity gives it back by the same.
            packet.set(*number, value);
        }
        let bytes = packet.bytes();
        if !broadcast && !self.server.is_unspecified() {
            // Lost if there is no way to the server: later any server is asked.
            self.send_to_server(&bytes).ok();
            return Ok(());
        }
        let frames = match &self.frames {
            Some(frames) => frames,
            None => self
                .frames
                .insert(Frames::listen(self.index, CLIENT_PORT).map_err(super::socket_error)?),
        };
        let from = End { address: packet.client, port: CLIENT_PORT };
        let to = End { address: Ipv4Addr::BROADCAST, port: SERVER_PORT };
        frames.send(from, to, [0xff; 6], &bytes).map_err(super::socket_error)
    }

    fn send_to_server(&self, bytes: &[u8]) -> std::io::Result<()> {
        let socket = UdpSocket::bind((self.address, CLIENT_PORT))?;
        interfaces::bind_to_interface(socket.as_fd(), &self.settings.interface)?;
        socket.send_to(bytes, (self.server, SERVER_PORT)).map(|_| ())
    }

    fn receive(&mut self, cx: &mut Context<'_>) -> Result<Option<Next>> {
        let Some(frames) = &self.frames else { return Ok(None) };
        let packet = frames
            .receive(CLIENT_PORT)
            .map_err(super::socket_error)?
            .and_then(|bytes| Packet::read(&bytes));
        let Some(packet) = packet else { return Ok(None) };
        if packet.operation != 2
            || packet.transaction != self.transaction
            || packet.hardware != self.hardware
        {
            return Ok(None);
        }
        let server = packet.address_option(code::SERVER).unwrap_or(Ipv4Addr::UNSPECIFIED);
        match (self.state, packet.message()) {
            (State::Selecting, Some(packet::OFFER)) => {
                (self.server, self.address) = (server, packet.yours);
                self.enter(State::Requesting);
                Ok(Some(Next::Wait(Duration::ZERO)))
            }
            (State::Requesting | State::Renewing | State::Rebinding, Some(packet::ACK)) => {
                self.bind(cx, &packet).map(Some)
            }
            // That of another server says nothing of this address.
            (State::Requesting | State::Renewing | State::Rebinding, Some(packet::NAK))
                if server == self.server =>
            {
                self.say(cx, "received DHCP NAK");
                self.script(cx, "nak", Some(&packet));
                if self.state != State::Requesting {
                    self.script(cx, "deconfig", None);
                }
                self.frames = None;
                self.address = Ipv4Addr::UNSPECIFIED;
                self.enter(State::Selecting);
                // A server that offers and refuses is not asked all the time.
                Ok(Some(Next::Wait(Duration::from_secs(3))))
            }
            _ => Ok(None),
        }
    }

    fn bind(&mut self, cx: &mut Context<'_>, packet: &Packet) -> Result<Next> {
        let seconds = packet.seconds_option(code::LEASE_TIME);
        let lease = Duration::from_secs(seconds.unwrap_or(3600).into());
        let note = if seconds.is_none() { " (default)" } else { "" };
        let text = format!(
            "lease of {} obtained from {}, lease time {}{note}",
            packet.yours,
            self.server,
            lease.as_secs()
        );
        self.say(cx, &text);
        let lease = lease.clamp(LEAST_LEASE, LONGEST);
        if let Some(wait) = self.settings.check
            && arping::owner_of(self.index, self.hardware, packet.yours, wait)?.is_some()
        {
            self.say(cx, "offered address is in use (got ARP reply), declining");
            let mut decline = self.packet(packet::DECLINE);
            decline.set(code::SERVER, &self.server.octets());
            decline.set(code::REQUESTED_ADDRESS, &packet.yours.octets());
            self.send(decline, true)?;
            if self.state != State::Requesting {
                self.script(cx, "deconfig", None);
            }
            self.address = Ipv4Addr::UNSPECIFIED;
            self.enter(State::Selecting);
            return Ok(Next::Wait(self.settings.try_again));
        }
        self.address = packet.yours;
        self.lease_ends = Instant::now() + lease;
        let first = self.state == State::Requesting;
        self.frames = None;
        self.script(cx, if first { "bound" } else { "renew" }, Some(packet));
        self.enter(State::Bound);
        if self.settings.quit {
            return Ok(Next::End(Status::SUCCESS));
        }
        if !self.settings.foreground && self.in_background.is_none() && self.hand_over(cx)? {
            return Ok(Next::HandedOver);
        }
        Ok(Next::Wait(self.lease_ends.saturating_duration_since(Instant::now()) / 2))
    }

    /// Goes on in another process; true in the one that does not.
    fn hand_over(&mut self, cx: &mut Context<'_>) -> Result<bool> {
        cx.stdout.flush()?;
        match fork().map_err(|error| failed("daemonize", &error))? {
            Fork::Parent(pid) => {
                // Before this one ends, so that who waited for that finds it.
                if let Some(file) = &self.settings.pid_file {
                    background::write_pid(file, pid.cast_unsigned())?;
                }
                Ok(true)
            }
            Fork::Child(guard) => {
                self.in_background = Some(guard);
                background::leave_terminal();
                Ok(false)
            }
        }
    }

    /// `SIGUSR1`: what there is to do is done now.
    fn renew_now(&mut self, cx: &mut Context<'_>) -> Option<Next> {
        match self.state {
            State::Selecting | State::Requesting | State::Rebinding => return None,
            State::Bound => self.enter(State::Renewing),
            // Asked for twice: from the beginning.
            State::Renewing => {
                self.script(cx, "deconfig", None);
                self.enter(State::Selecting);
            }
            State::Released => self.enter(State::Selecting),
        }
        Some(Next::Wait(Duration::ZERO))
    }

    fn release(&mut self, cx: &mut Context<'_>) -> Result<()> {
        if matches!(self.state, State::Bound | State::Renewing | State::Rebinding) {
            self.say(cx, &format!("unicasting a release of {} to {}", self.address, self.server));
            self.transaction = random()?;
            let mut packet = self.packet(packet::RELEASE);
            packet.client = self.address;
            packet.set(code::SERVER, &self.server.octets());
            self.send(packet, false)?;
            self.script(cx, "deconfig", None);
        }
        self.say(cx, "entering released state");
        self.frames = None;
        self.enter(State::Released);
        Ok(())
    }

    /// Tells the script what happened. It may fail: the lease is there nevertheless.
    fn script(&self, cx: &mut Context<'_>, event: &str, packet: Option<&Packet>) {
        let mut command = Command::new(&self.settings.script);
        command.arg(event).env_clear().envs(cx.variables.all());
        command.env("interface", &self.settings.interface);
        if let Some(packet) = packet {
            command.envs(variables(packet));
        }
        let outcome = self.events.spawn(&mut command).and_then(|mut child| child.wait());
        if let Err(error) = outcome {
            let script = self.settings.script.display();
            let why = isobox_applet::errno_text(&error);
            self.say(cx, &format!("can't execute '{script}': {why}"));
        }
    }
}

/// Converts a packet to the variables that scripts read.
fn variables(packet: &Packet) -> Vec<(String, String)> {
    let mut variables: Vec<(String, String)> =
        packet.options.iter().map(|(number, value)| Options::variable(*number, value)).collect();
    let mut add = |name: &str, value: String| variables.push((name.to_owned(), value));
    if let Some(bits) = packet.address_option(code::SUBNET).and_then(mask_bits) {
        add("mask", bits.to_string());
    }
    add("ip", packet.yours.to_string());
    for (name, address) in [("siaddr", packet.next_server), ("giaddr", packet.relay)] {
        if !address.is_unspecified() {
            add(name, address.to_string());
        }
    }
    for (name, text) in [("boot_file", &packet.boot_file), ("sname", &packet.server_name)] {
        if !text.is_empty() {
            add(name, String::from_utf8_lossy(text).into_owned());
        }
    }
    variables
}

pub(super) fn random() -> Result<u32> {
    let mut bytes = [0; 4];
    rustix::rand::getrandom(&mut bytes, rustix::rand::GetRandomFlags::empty())
        .map_err(|errno| failed("get random numbers", &errno.into()))?;
    Ok(u32::from_ne_bytes(bytes))
}
