//! `inetd`: listens for many services and starts the program of one when somebody comes.

mod config;

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use isobox_applet::time::{Civil, now};
use isobox_applet::{
    Applet, Context, Error, Place, Result, Spec, Status, number, users, write_all,
};

use crate::background;
use crate::connection::{failed, port, resolve_one};
use crate::events::{CHILD_ENDED, Event, Events, HANG_UP, INTERRUPT, TERMINATE, reap};
use config::{Builtin, Entry, Task};

/// The `inetd` applet, which starts servers on demand.
pub(crate) const INETD: Applet = Applet::new(
    "inetd",
    inetd,
    "[-fe] [-q N] [-R N] [CONFFILE]\n\nStart network services on demand\n\n\
    \t-f\tRun in foreground\n\t-e\tLog to stderr\n\t-q N\tSocket listen queue (default 128)\n\
    \t-R N\tSuspend a service above N connections a minute (default 0: no limit)\n\
    \tDefault CONFFILE is /etc/inetd.conf",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("R:feq:", "");
const MINUTE: Duration = Duration::from_secs(60);

/// An entry with its socket.
struct Service {
    entry: Entry,
    socket: Socket,
    /// The process that has the socket for now.
    busy: Option<i32>,
    /// The time the count began, and the number of starts since.
    count: (Instant, u64),
    paused: Option<Instant>,
}

enum Socket {
    Stream(TcpListener),
    Datagrams(UdpSocket),
    LocalStream(UnixListener),
    LocalDatagrams(UnixDatagram),
}

impl AsFd for Socket {
    fn as_fd(&self) -> std::os::fd::BorrowedFd<'_> {
        match self {
            Self::Stream(socket) => socket.as_fd(),
            Self::Datagrams(socket) => socket.as_fd(),
            Self::LocalStream(socket) => socket.as_fd(),
            Self::LocalDatagrams(socket) => socket.as_fd(),
        }
    }
}

fn inetd(cx: &mut Context<'_>) -> Result<Status> {
    let mut foreground = false;
    let mut most = 0;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'f' => foreground = true,
            'R' => most = number::unsigned(&arguments.value())?,
            // Messages go to standard error always; the queue is as long as the kernel lets it be.
            'e' | 'q' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let files = arguments.operands_between(0, 1)?;
    let file = files.first().map_or("/etc/inetd.conf".into(), |file| file.to_string_lossy());
    let services = load(cx, &file, Vec::new())?;
    background::run(cx, foreground, |cx| run(cx, &file, services, most))
}

/// Reads the file; what was there before keeps its socket.
fn load(cx: &mut Context<'_>, file: &str, mut old: Vec<Service>) -> Result<Vec<Service>> {
    let text = std::fs::read_to_string(file).map_err(|error| Error::path(file, error))?;
    let mut services = Vec::new();
    for (line, entry) in config::parse(&text) {
        let outcome = entry.and_then(|entry| {
            let known = old.iter().position(|service| service.entry.is_at_same_place(&entry));
            Ok(match known {
                Some(known) => Service { entry, ..old.swap_remove(known) },
                None => Service {
                    socket: open(&entry)?,
                    entry,
                    busy: None,
                    count: (Instant::now(), 0),
                    paused: None,
                },
            })
        });
        match outcome {
            Ok(service) => services.push(service),
            // The others are served nevertheless.
            Err(error) => cx.warn(&Error::message(format!("{file}: line {line}: {error}"))),
        }
    }
    Ok(services)
}

fn open(entry: &Entry) -> Result<Socket> {
    let failed = |error: std::io::Error| Error::doing("can't listen for", &entry.service, error);
    if entry.is_local {
        // What an earlier run left.
        std::fs::remove_file(&entry.service).ok();
        return match entry.is_stream {
            true => UnixListener::bind(&entry.service).map(Socket::LocalStream),
            false => UnixDatagram::bind(&entry.service).map(Socket::LocalDatagrams),
        }
        .map_err(failed);
    }
    let protocol = if entry.is_stream { "tcp" } else { "udp" };
    let number = port(&entry.service, protocol)?;
    let address = match (entry.host.as_deref(), entry.v6) {
        (None | Some("*"), false) => [0, 0, 0, 0].into(),
        (None | Some("*"), true) => [0u16; 8].into(),
        (Some(host), v6) => resolve_one(host, Some(v6))?,
    };
    let place = SocketAddr::new(address, number);
    match entry.is_stream {
        true => TcpListener::bind(place).map(Socket::Stream),
        false => UdpSocket::bind(place).map(Socket::Datagrams),
    }
    .map_err(failed)
}

fn run(cx: &mut Context<'_>, file: &str, mut services: Vec<Service>, most: u64) -> Result<Status> {
    // The server also works without its PID file.
    background::write_pid("/var/run/inetd.pid".as_ref(), std::process::id()).ok();
    let events = Events::new()?;
    loop {
        let now = Instant::now();
        for service in &mut services {
            service.paused = service.paused.filter(|until| *until > now);
        }
        let open: Vec<usize> = (0..services.len())
            .filter(|&index| services[index].busy.is_none() && services[index].paused.is_none())
            .collect();
        let files: Vec<_> = open.iter().map(|&index| services[index].socket.as_fd()).collect();
        let pause = services.iter().filter_map(|service| service.paused).min();
        let pause = pause.map(|until| until.saturating_duration_since(now));
        match events.wait(&files, pause)? {
            Event::Signal(TERMINATE | INTERRUPT) => {
                // Files that stay behind at the exit are harmless.
                std::fs::remove_file("/var/run/inetd.pid").ok();
                for service in services.iter().filter(|service| service.entry.is_local) {
                    std::fs::remove_file(&service.entry.service).ok();
                }
                return Ok(Status::SUCCESS);
            }
            Event::Signal(HANG_UP) => services = load(cx, file, services)?,
            Event::Signal(CHILD_ENDED) => reap(|pid, _| {
                for service in services.iter_mut().filter(|service| service.busy == Some(pid)) {
                    service.busy = None;
                }
            }),
            Event::Readable(index) => {
                let service = &mut services[open[index]];
                let outcome = service.serve(cx, &events);
                if let Err(error) = outcome {
                    cx.warn(&error);
                    service.paused = Some(now + Duration::from_secs(1));
                }
                service.limit(cx, most);
            }
            _ => {}
        }
    }
}

impl Service {
    /// A service that is called too often rests.
    fn limit(&mut self, cx: &mut Context<'_>, most: u64) {
        let most = self.entry.most.unwrap_or(most);
        if self.count.0.elapsed() > MINUTE {
            self.count = (Instant::now(), 0);
        }
        self.count.1 += 1;
        if most != 0 && self.count.1 >= most {
            let name = &self.entry.service;
            cx.warn(&Error::message(format!("{name}: too many connections, pausing")));
            self.paused = Some(Instant::now() + MINUTE);
            self.count = (Instant::now(), 0);
        }
    }

    fn serve(&mut self, cx: &mut Context<'_>, events: &Events) -> Result<()> {
        let broken = |error: std::io::Error| failed("accept a connection", &error);
        if let (Socket::Datagrams(socket), Task::Builtin(builtin)) =
            (&self.socket, &self.entry.task)
        {
            return builtin.answer(socket).map_err(broken);
        }
        let connection: OwnedFd = match &self.socket {
            _ if self.entry.waits => self.socket.as_fd().try_clone_to_owned().map_err(broken)?,
            Socket::Stream(listener) => listener.accept().map_err(broken)?.0.into(),
            Socket::LocalStream(listener) => listener.accept().map_err(broken)?.0.into(),
            socket => socket.as_fd().try_clone_to_owned().map_err(broken)?,
        };
        let pid = match &self.entry.task {
            Task::Builtin(builtin) => background::child(|| {
                isopod_sys::signals::default_on_broken_pipe();
                // An error means that the client has gone.
                builtin.speak(connection).ok();
                0
            })
            .map_err(|error| failed("start a process", &error))?,
            Task::Program(words) => {
                let mut command = Command::new(&words[0]);
                command.arg0(&words[1]).args(&words[2..]);
                command.env_clear().envs(cx.variables.all());
                self.entry.become_user(&mut command)?;
                let copy = || connection.try_clone().map(Stdio::from).map_err(broken);
                command.stdin(copy()?).stdout(copy()?).stderr(copy()?);
                let child = events.spawn(&mut command);
                child.map_err(|error| Error::path(&words[0], error))?.id().cast_signed()
            }
        };
        if self.entry.waits || matches!(self.socket, Socket::Datagrams(_)) {
            self.busy = Some(pid);
        }
        Ok(())
    }
}

impl Entry {
    fn become_user(&self, command: &mut Command) -> Result<()> {
        let (uid, gid) = users::owner(&self.user).map_err(Error::message)?;
        let Some(uid) = uid.filter(|uid| *uid != 0) else {
            if let Some(gid) = gid {
                command.gid(gid);
            }
            return Ok(());
        };
        let own = users::users().into_iter().find(|user| user.uid == uid).map(|user| user.gid);
        command.uid(uid).gid(gid.or(own).unwrap_or(uid));
        Ok(())
    }
}

/// Seconds from 1900 to 1970.
const EPOCHS: i64 = 2_208_988_800;

impl Builtin {
    /// Returns the reply of a built-in service that reads nothing.
    fn greeting(self) -> Option<Vec<u8>> {
        let seconds = now().0;
        match self {
            Self::Time => Some(((seconds + EPOCHS) as u32).to_be_bytes().to_vec()),
            Self::Daytime => {
                let time = Civil::local(seconds, 0).format("%a %b %e %H:%M:%S %Y\r\n");
                Some(time.into_bytes())
            }
            Self::Echo | Self::Discard | Self::Chargen => None,
        }
    }

    fn answer(self, socket: &UdpSocket) -> std::io::Result<()> {
        let mut buffer = [0; 2048];
        let (length, peer) = socket.recv_from(&mut buffer)?;
        // Another such service would answer the answer, for ever.
        if peer.port() < 1024 {
            return Ok(());
        }
        let answer = match self {
            Self::Echo => buffer[..length].to_vec(),
            Self::Discard => return Ok(()),
            Self::Chargen => characters(0),
            Self::Time | Self::Daytime => self.greeting().unwrap_or_default(),
        };
        socket.send_to(&answer, peer).map(drop)
    }

    fn speak(self, connection: OwnedFd) -> std::io::Result<()> {
        if let Some(greeting) = self.greeting() {
            return write_all(connection.as_fd(), &greeting);
        }
        let mut buffer = vec![0; 16 << 10];
        for line in 0.. {
            if self == Self::Chargen {
                write_all(connection.as_fd(), &characters(line))?;
                continue;
            }
            let count = isobox_applet::read(connection.as_fd(), &mut buffer)?;
            if count == 0 {
                break;
            }
            if self == Self::Echo {
                write_all(connection.as_fd(), &buffer[..count])?;
            }
        }
        Ok(())
    }
}

/// A line of 72 characters, each beginning one further (RFC 864).
fn characters(line: usize) -> Vec<u8> {
    let mut text: Vec<u8> = (0..72).map(|at| b' ' + ((line + at) % 95) as u8).collect();
    text.extend(b"\r\n");
    text
}
