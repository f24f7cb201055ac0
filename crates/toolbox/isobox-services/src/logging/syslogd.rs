//! `syslogd`: takes messages at `/dev/log` and writes them to files, shared memory, or other
//! machines.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};

use isobox_applet::time::{self, Civil};
use isobox_applet::{
    Applet, Context, Error, Place, Result, Spec, Status, number, syslog, write_all,
};
use isopod_sys::shared_log::SharedLog;
use rustix::fs::OFlags;

use super::names::priority_text;
use super::rules;
use crate::daemon::{self, Events, PidFile};

/// The `syslogd` applet, which collects the system log.
pub(crate) const SYSLOGD: Applet = Applet::new(
    "syslogd",
    syslogd,
    "[OPTIONS]\n\nSystem logging utility\n\n\
    \t-n\tRun in foreground\n\
    \t-R HOST[:PORT]\tForward to HOST:PORT (default port 514)\n\
    \t-L\tWith -R, keep logging locally too\n\
    \t-C[size_kb]\tKeep the log in shared memory, for logread\n\
    \t-K\tWrite to the kernel log, for dmesg\n\
    \t-O FILE\tLog file, - for stdout (default /var/log/messages)\n\
    \t-s SIZE\tRotate at this size in KB (default 200, 0: never)\n\
    \t-b N\tNumber of old logs (default 1, at most 99, 0: none)\n\
    \t-l N\tLog level (1-8): keep priorities below N\n\
    \t-S\tSmaller output\n\t-t\tStrip client-generated timestamps\n\t-D\tDrop duplicates\n\
    \t-f FILE\tConfiguration file (default /etc/syslog.conf)",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("m:nO:l:Sts:b:R:LC::Df:K", "");

const SOCKET: &str = "/dev/log";
/// Longer messages are truncated.
const LONGEST: usize = 8192;
/// Names are not asked for more often than this.
const RESOLVE_AGAIN: Duration = Duration::from_secs(120);

struct Logger {
    small: bool,
    strip_time: bool,
    drop_duplicates: bool,
    level: u32,
    largest: u64,
    kept: u64,
    local: bool,
    host: String,
    kernel: Option<File>,
    memory: Option<SharedLog>,
    main: LogFile,
    rules: Vec<([u8; 24], LogFile)>,
    remotes: Vec<Remote>,
}

struct LogFile {
    path: String,
    file: Option<File>,
    opened: i64,
}

struct Remote {
    name: String,
    address: Option<SocketAddr>,
    asked: Option<Instant>,
}

fn syslogd(cx: &mut Context<'_>) -> Result<Status> {
    let mut foreground = false;
    let mut memory = None;
    let mut kernel = false;
    let mut config = None;
    let mut logger = Logger {
        small: false,
        strip_time: false,
        drop_duplicates: false,
        level: 8,
        largest: 200 * 1024,
        kept: 1,
        local: false,
        host: String::new(),
        kernel: None,
        memory: None,
        main: LogFile::new("/var/log/messages".into()),
        rules: Vec::new(),
        remotes: Vec::new(),
    };
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'n' => foreground = true,
            'O' => logger.main = LogFile::new(arguments.text()?),
            'l' => logger.level = within(&arguments.value(), 1, 8)? as u32,
            'S' => logger.small = true,
            't' => logger.strip_time = true,
            's' => logger.largest = within(&arguments.value(), 0, 1 << 30)? * 1024,
            'b' => logger.kept = within(&arguments.value(), 0, 99)?,
            'R' => {
                let name = arguments.text()?;
                logger.remotes.push(Remote { name, address: None, asked: None });
            }
            'L' => logger.local = true,
            'C' => {
                let size = arguments.optional_value();
                memory = Some(size.map_or(Ok(16), |size| within(&size, 4, 1 << 20))? * 1024);
            }
            'D' => logger.drop_duplicates = true,
            'f' => config = Some(arguments.text()?),
            'K' => kernel = true,
            // Marks are not made; the option is known.
            'm' => drop(arguments.value()),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    logger.local |= logger.remotes.is_empty();
    logger.rules = read_rules(config)?;
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    logger.host = host.split('.').next().unwrap_or_default().chars().take(64).collect();
    // Signals are held before the socket exists, so that an early TERM loses no message.
    let events = Events::new()?;
    let socket = bind()?;
    if let Some(bytes) = memory {
        let log = SharedLog::create(usize::try_from(bytes).unwrap_or(usize::MAX));
        logger.memory =
            Some(log.map_err(|error| {
                Error::doing("can't create", "the shared memory buffer", error)
            })?);
    }
    if kernel {
        let file = OpenOptions::new().write(true).open("/dev/kmsg");
        logger.kernel = Some(file.map_err(|error| Error::path("/dev/kmsg", error))?);
    }
    daemon::run(cx, foreground, &mut |cx| logger.serve(cx, &events, &socket))
}

fn within(text: &OsString, least: u64, most: u64) -> Result<u64> {
    let value = number::unsigned(text)?;
    if (least..=most).contains(&value) {
        return Ok(value);
    }
    Err(Error::message(format!("number {value} is not in {least}..{most} range")))
}

fn read_rules(path: Option<String>) -> Result<Vec<([u8; 24], LogFile)>> {
    let must = path.is_some();
    let path = path.unwrap_or_else(|| "/etc/syslog.conf".to_owned());
    let text = match std::fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if must => return Err(Error::path(path, error)),
        Err(_) => return Ok(Vec::new()),
    };
    let rules = rules::parse(&text);
    let rules =
        rules.map_err(|line| Error::message(format!("error in '{path}' at line {line}")))?;
    Ok(rules.into_iter().map(|(rule, file)| (rule, LogFile::new(file))).collect())
}

/// The socket, in the place of an old one or of what a link leads to.
fn bind() -> Result<UnixDatagram> {
    let path = std::fs::read_link(SOCKET).unwrap_or_else(|_| SOCKET.into());
    let path = std::path::Path::new("/dev").join(path);
    // Usually there is no old socket. If one stays, binding fails.
    std::fs::remove_file(&path).ok();
    let fail = |error| Error::path(&path, error);
    let socket = UnixDatagram::bind(&path).map_err(fail)?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o666)).map_err(fail)?;
    socket.set_nonblocking(true).map_err(fail)?;
    Ok(socket)
}

impl Logger {
    fn serve(
        &mut self,
        cx: &mut Context<'_>,
        events: &Events,
        socket: &UnixDatagram,
    ) -> Result<Status> {
        let _pid = PidFile::of_service("syslogd");
        let own = syslog::INFO | 5 << 3;
        if self.local {
            let version = isobox_applet::VERSION;
            self.log(cx, own, format!("syslogd started: isobox v{version}").as_bytes());
        }
        let mut last = Vec::new();
        let mut buffer = vec![0; LONGEST];
        loop {
            let (signal, _) = events.wait(&[socket.as_fd()], None)?;
            if let Some(signal @ (daemon::TERM | daemon::INT | daemon::QUIT)) = signal {
                // What was sent before the end is written before the end.
                self.take_all(cx, socket, &mut buffer, &mut last);
                if self.local {
                    self.log(cx, own, b"syslogd exiting");
                }
                if let Some(memory) = self.memory.take() {
                    memory.remove();
                }
                // A stale socket is removed at the next start.
                std::fs::remove_file(SOCKET).ok();
                return Ok(Status::new(128 + signal as u8));
            }
            self.take_all(cx, socket, &mut buffer, &mut last);
        }
    }

    fn take_all(
        &mut self,
        cx: &mut Context<'_>,
        socket: &UnixDatagram,
        buffer: &mut [u8],
        last: &mut Vec<u8>,
    ) {
        while let Ok(length) = socket.recv(buffer) {
            let end = buffer[..length].iter().rposition(|byte| !matches!(byte, 0 | b'\n'));
            let Some(end) = end else { continue };
            let message = &buffer[..=end];
            if self.drop_duplicates && message == last.as_slice() {
                continue;
            }
            self.forward(message);
            if self.local {
                // Several messages may come in one piece.
                message.split(|&byte| byte == 0).for_each(|one| self.take_one(cx, one));
            }
            message.clone_into(last);
        }
    }

    fn forward(&mut self, message: &[u8]) {
        for remote in &mut self.remotes {
            if remote.address.is_none()
                && remote.asked.is_none_or(|asked| asked.elapsed() > RESOLVE_AGAIN)
            {
                remote.asked = Some(Instant::now());
                remote.address = resolve(&remote.name);
            }
            let Some(address) = remote.address else { continue };
            let any: SocketAddr = match address {
                SocketAddr::V4(_) => ([0, 0, 0, 0], 0).into(),
                SocketAddr::V6(_) => ([0_u16; 8], 0).into(),
            };
            let text = [message, b"\n"].concat();
            let sent = UdpSocket::bind(any).and_then(|socket| socket.send_to(&text, address));
            if sent.is_err() {
                remote.address = None;
            }
        }
    }

    /// `<PRIORITY>TIME TEXT`, with control characters made visible.
    fn take_one(&mut self, cx: &mut Context<'_>, message: &[u8]) {
        let mut priority = syslog::USER | syslog::NOTICE;
        let mut text = message;
        if let Some(rest) = message.strip_prefix(b"<") {
            let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
            let given =
                std::str::from_utf8(&rest[..digits]).ok().and_then(|text| text.parse().ok());
            priority = given.filter(|given: &u32| *given < 1024).unwrap_or(priority);
            text = &rest[digits..];
            text = text.strip_prefix(b">").unwrap_or(text);
        }
        let mut shown = Vec::with_capacity(text.len());
        for &byte in text {
            match byte {
                b'\n' => shown.push(b' '),
                0..32 if byte != b'\t' => shown.extend([b'^', byte + b'@']),
                _ => shown.push(byte),
            }
        }
        self.log(cx, priority, &shown);
    }

    fn log(&mut self, cx: &mut Context<'_>, priority: u32, message: &[u8]) {
        // `Jan 18 00:11:22 text`
        let has_time = message.len() >= 16
            && [3, 6, 15].iter().all(|&at| message[at] == b' ')
            && [9, 12].iter().all(|&at| message[at] == b':');
        let (stamp, text) = if has_time { message.split_at(15) } else { (&b""[..], message) };
        let text = if has_time { &text[1..] } else { text };
        if let Some(kernel) = &mut self.kernel {
            let line = [format!("<{priority}>").as_bytes(), text, b"\n"].concat();
            // A failure of the log has nowhere to be reported.
            kernel.write_all(&line).ok();
            return;
        }
        let now = time::now().0;
        let mut line = if has_time && !self.strip_time {
            stamp.to_vec()
        } else {
            Civil::local(now, 0).format("%b %e %H:%M:%S").into_bytes()
        };
        if !self.small {
            let about = format!(" {} {}", self.host, priority_text(priority));
            line.extend_from_slice(about.as_bytes());
        }
        line.push(b' ');
        line.extend_from_slice(text);
        line.push(b'\n');
        let mut matched = false;
        for (rule, file) in &mut self.rules {
            if rules::includes(rule, priority) {
                matched = true;
                file.write(cx, &line, now, self.largest, self.kept);
            }
        }
        if matched || priority & 7 >= self.level {
            return;
        }
        match &mut self.memory {
            Some(memory) => {
                // A failure of the log has nowhere to be reported.
                memory.append(&line).ok();
            }
            None => self.main.write(cx, &line, now, self.largest, self.kept),
        }
    }
}

fn resolve(name: &str) -> Option<SocketAddr> {
    let (host, port) = match name.rsplit_once(':') {
        // Another colon makes it an address of IPv6, unless that stands in brackets.
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
            (host, port.parse().ok()?)
        }
        _ => (name, 514),
    };
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let address = isopod_dns::lookup(bare).ok()?.first().copied()?;
    Some(SocketAddr::new(address, port))
}

impl LogFile {
    const fn new(path: String) -> Self {
        Self { path, file: None, opened: 0 }
    }

    /// Adds a line. The file is reopened every second that it is written in, so that it may be
    /// moved or removed at any time.
    fn write(&mut self, cx: &Context<'_>, line: &[u8], now: i64, largest: u64, kept: u64) {
        if self.path == "-" {
            // A failure of the log has nowhere to be reported.
            write_all(cx.stdout.fd(), line).ok();
            return;
        }
        if self.file.is_none() || self.opened != now {
            self.open(now);
        }
        let size = self.file.as_ref().and_then(|file| file.metadata().ok());
        if largest > 0 && size.is_some_and(|status| status.is_file() && status.len() > largest) {
            self.rotate(kept);
            self.open(now);
        }
        let written = self.file.as_mut().map(|file| file.write_all(line));
        if !matches!(written, Some(Ok(()))) {
            // Somebody may look at the console.
            let console = OpenOptions::new()
                .write(true)
                .custom_flags((OFlags::NOCTTY | OFlags::NONBLOCK).bits() as i32)
                .open("/dev/console");
            match console {
                Ok(mut console) => console.write_all(line).ok(),
                Err(_) => write_all(cx.stderr, line).ok(),
            };
        }
    }

    fn open(&mut self, now: i64) {
        let mut options = OpenOptions::new();
        options.append(true).create(true).mode(0o666);
        options.custom_flags((OFlags::NOCTTY | OFlags::NONBLOCK).bits() as i32);
        self.file = options.open(&self.path).ok();
        self.opened = now;
    }

    /// `messages.0` becomes `messages.1` and so on, the oldest goes.
    fn rotate(&mut self, kept: u64) {
        for number in (1..kept).rev() {
            let older = format!("{}.{number}", self.path);
            // Some generations may not exist yet.
            std::fs::rename(format!("{}.{}", self.path, number - 1), older).ok();
        }
        if kept > 0 {
            // If rotation fails, logging goes on in the same file.
            std::fs::rename(&self.path, format!("{}.0", self.path)).ok();
        }
        std::fs::remove_file(&self.path).ok();
    }
}
