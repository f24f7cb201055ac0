//! `nc`: connects standard input and output to a socket.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number, program};
use rustix::fs::{FileType, Mode, OFlags};

use crate::background;
use crate::connection::{self, any, failed, resolve, resolve_one};
use crate::relay::{Way, relay};

/// The `nc` applet, which connects standard input and output to a socket.
pub(crate) const NC: Applet = Applet::new(
    "nc",
    nc,
    "[OPTIONS] HOST PORT\n\
     or: nc [OPTIONS] -l [-p] PORT\n\n\
     Connect standard input and output to a socket\n\n\
     \t-l\tListen for a connection\n\
     \t-ll, -lk\tKeep listening after a connection closes\n\
     \t-p PORT\tLocal port\n\
     \t-s ADDR\tLocal address\n\
     \t-e PROG\tRun PROG with the connection as standard input and output (must be the \
     last option)\n\
     \t-u\tUDP\n\
     \t-U\tUse a Unix domain socket; HOST is its path\n\
     \t-z\tScan without sending data; PORT may be a range FIRST-LAST\n\
     \t-w SEC\tConnect and idle timeout\n\
     \t-q SEC\tQuit SEC seconds after the end of input\n\
     \t-i SEC\tWait SEC seconds before the first line is sent\n\
     \t-f FILE\tUse FILE (such as /dev/ttyS0) instead of the network\n\
     \t-n\tDo not resolve names\n\
     \t-v\tVerbose\n\
     \t-4, -6\tIPv4 or IPv6 only",
);

const SPEC: Spec = Spec::new("lkp:s:eunvzUw:q:i:f:46N", "listen:l udp:u verbose:v wait=:w exec:e");

/// The options of `nc`.
#[derive(Default)]
struct Options {
    listen: bool,
    persistent: bool,
    port: Option<u16>,
    source: Option<String>,
    udp: bool,
    unix: bool,
    scan: bool,
    verbose: bool,
    numeric: bool,
    /// `-6` or `-4`. Without either, both families are used.
    v6: Option<bool>,
    wait: Duration,
    delay: Duration,
    linger: Option<Duration>,
    /// The program to run in place of relaying bytes.
    program: Vec<OsString>,
}

/// The final wait for data that is still to be sent.
const REST: Duration = Duration::from_millis(100);

const SIGCHLD: i32 = rustix::process::Signal::CHILD.as_raw();

fn nc(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = Options::default();

    // All words after `-e` belong to the program, so take them out before the options are parsed.
    let exec_option = cx.args.iter().position(|word| {
        let word = word.as_encoded_bytes();
        word.len() > 1 && word[0] == b'-' && word[1] != b'-' && word.ends_with(b"e")
    });
    if let Some(exec_option) = exec_option {
        options.program = cx.args.split_off(exec_option + 1);
        if options.program.is_empty() {
            return Err(Error::usage("option requires an argument -- 'e'"));
        }
    }

    let mut file = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'l' if options.listen => options.persistent = true,
            'l' => options.listen = true,
            'k' => options.persistent = true,
            'p' => options.port = Some(connection::port(&arguments.text()?, "tcp")?),
            's' => options.source = Some(arguments.text()?),
            'u' => options.udp = true,
            'U' => options.unix = true,
            'z' => options.scan = true,
            'v' => options.verbose = true,
            'n' => options.numeric = true,
            '4' => options.v6 = Some(false),
            '6' => options.v6 = Some(true),
            'w' => options.wait = number::seconds(&arguments.value())?,
            'i' => options.delay = number::seconds(&arguments.value())?,
            'q' => options.linger = Some(number::seconds(&arguments.value())?),
            'f' => file = Some(arguments.value()),
            // `-e` was handled above, and the end of input is always passed on, as `-N` asks.
            'e' | 'N' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let mut words: Vec<String> =
        arguments.operands().iter().map(|word| word.to_string_lossy().into_owned()).collect();
    if let Some(file) = file {
        let flags = OFlags::RDWR | OFlags::NOCTTY;
        return serve(cx, &options, cx.open_with(&file, flags, Mode::empty())?);
    }
    if options.unix {
        return unix(cx, &options, &words);
    }
    if options.listen {
        // BSD's form is `nc -l PORT`, and the original's `nc -l -p PORT`.
        if options.port.is_none()
            && let Some(word) = words.pop()
        {
            options.port = Some(connection::port(&word, "tcp")?);
        }
        if options.source.is_none() {
            options.source = words.pop();
        }
        return listen(cx, &options);
    }

    let [host, port] = words.as_slice() else { return Err(Error::usage("")) };
    if options.numeric && host.parse::<IpAddr>().is_err() {
        return Err(Error::message(format!("bad address '{host}'")));
    }
    if options.scan {
        return scan(cx, &options, host, port);
    }

    let kind = if options.udp { "udp" } else { "tcp" };
    let port = connection::port(port, kind)?;
    let socket = connect(&options, host, port)?;
    if options.verbose {
        say(cx, &format!("{host} {port} open"));
    }
    serve(cx, &options, socket)
}

fn say(cx: &Context<'_>, text: &str) {
    cx.write_stderr(format!("{text}\n").as_bytes());
}

/// Resolves a host to its addresses of the chosen family.
fn addresses(options: &Options, host: &str) -> Result<Vec<IpAddr>> {
    let mut addresses = resolve(host)?;
    if let Some(v6) = options.v6 {
        addresses.retain(|address| address.is_ipv6() == v6);
    }
    if addresses.is_empty() {
        return Err(Error::message(format!("bad address '{host}'")));
    }
    Ok(addresses)
}

/// Connects to a host, from the local address and port that the options name.
fn connect(options: &Options, host: &str, port: u16) -> Result<OwnedFd> {
    let addresses = addresses(options, host)?;
    if !options.udp && options.port.is_none() && options.source.is_none() {
        return connection::connect(&addresses, port, options.wait).map(Into::into);
    }

    let target = SocketAddr::new(addresses[0], port);
    let source = match &options.source {
        Some(source) => resolve_one(source, Some(target.is_ipv6()))?,
        None => any(target.is_ipv6()),
    };
    let source = SocketAddr::new(source, options.port.unwrap_or(0));
    let refused = |error: std::io::Error| {
        let text = isobox_applet::errno_text(&error);
        Error::message(format!("can't connect to remote host ({}): {text}", target.ip()))
    };

    if options.udp {
        let socket = UdpSocket::bind(source).map_err(refused)?;
        // If broadcasts stay forbidden, connecting to such an address reports it.
        rustix::net::sockopt::set_socket_broadcast(&socket, true).ok();
        socket.connect(target).map_err(refused)?;
        return Ok(socket.into());
    }

    use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with, sockopt};
    let family = if target.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
    let socket = socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)
        .map_err(|errno| refused(errno.into()))?;
    // If the address stays in use, `bind` reports it.
    sockopt::set_socket_reuseaddr(&socket, true).ok();
    rustix::net::bind(&socket, &source)
        .and_then(|()| rustix::net::connect(&socket, &target))
        .map_err(|errno| refused(errno.into()))?;
    Ok(socket)
}

/// Tries each port of a range, for `-z`. Succeeds if any is open.
fn scan(cx: &mut Context<'_>, options: &Options, host: &str, ports: &str) -> Result<Status> {
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    let first = connection::port(first, "tcp")?;
    let last = connection::port(last, "tcp")?;
    let addresses = addresses(options, host)?;

    let mut open = false;
    for port in first..=last {
        match connection::connect(&addresses, port, options.wait) {
            Ok(_) => {
                open = true;
                if options.verbose {
                    say(cx, &format!("{host} {port} open"));
                }
            }
            Err(error) if options.verbose && first == last => cx.warn(&error),
            Err(_) => {}
        }
    }
    Ok(Status::failed_if(!open))
}

/// Connects to, or listens on, a Unix domain socket.
fn unix(cx: &mut Context<'_>, options: &Options, words: &[String]) -> Result<Status> {
    let [path] = words else { return Err(Error::usage("")) };
    if !options.listen {
        let stream = UnixStream::connect(path);
        let stream = stream.map_err(|error| Error::doing("can't connect to", path, error))?;
        return serve(cx, options, stream.into());
    }

    let listener = UnixListener::bind(path);
    let listener = listener.map_err(|error| Error::doing("can't listen on", path, error))?;
    accept_loop(cx, options, || listener.accept().map(|(stream, _)| (stream.into(), None)))
}

/// Listens on a TCP or UDP port.
fn listen(cx: &mut Context<'_>, options: &Options) -> Result<Status> {
    let source = match &options.source {
        Some(source) => resolve_one(source, options.v6)?,
        None => any(options.v6.unwrap_or(!options.udp)),
    };
    let address = SocketAddr::new(source, options.port.unwrap_or(0));
    let busy = |error| Error::doing("can't listen on", address.to_string(), error);

    if options.udp {
        let socket = UdpSocket::bind(address).map_err(busy)?;
        // The first sender becomes the peer.
        let (_, peer) = socket.peek_from(&mut [0; 1]).map_err(|error| failed("receive", &error))?;
        socket.connect(peer).map_err(|error| failed("connect", &error))?;
        return serve(cx, options, socket.into());
    }

    let listener = TcpListener::bind(address)
        .or_else(|error| match source {
            // The kernel may lack IPv6.
            IpAddr::V6(all) if all.is_unspecified() && options.v6.is_none() => {
                TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port()))
            }
            _ => Err(error),
        })
        .map_err(busy)?;
    if options.verbose || options.port.is_none() {
        let own = listener.local_addr().map_err(busy)?;
        say(cx, &format!("listening on {} ...", background::plain(own)));
    }

    accept_loop(cx, options, || {
        listener
            .accept()
            .map(|(stream, peer): (TcpStream, _)| (stream.into(), Some(background::plain(peer))))
    })
}

/// Serves one connection, or with `-k` each in turn.
fn accept_loop(
    cx: &mut Context<'_>,
    options: &Options,
    mut accept: impl FnMut() -> std::io::Result<(OwnedFd, Option<SocketAddr>)>,
) -> Result<Status> {
    loop {
        let (socket, peer) = accept().map_err(|error| failed("accept a connection", &error))?;
        if options.verbose
            && let Some(peer) = peer
        {
            say(cx, &format!("connect from {peer}"));
        }

        if !options.persistent {
            return serve(cx, options, socket);
        }
        if options.program.is_empty() {
            serve(cx, options, socket)?;
            continue;
        }

        // With `SIGCHLD` ignored, the kernel reaps the children.
        isopod_sys::signals::ignore(SIGCHLD);
        let mut command = program_on(cx, options, &socket)?;
        let start = || {
            isopod_sys::signals::default_action(SIGCHLD);
            cx.warn(&program::failed(&options.program[0], &command.exec()));
            127
        };
        background::child(start).map_err(|error| failed("start a process", &error))?;
    }
}

/// Builds the command of `-e`, with the socket as its standard streams.
fn program_on(
    cx: &mut Context<'_>,
    options: &Options,
    socket: &OwnedFd,
) -> Result<std::process::Command> {
    let mut command = program::command(cx, &options.program, None);
    let copy = || {
        let copy = socket.try_clone().map_err(|error| failed("copy the connection", &error));
        copy.map(Stdio::from)
    };
    command.stdin(copy()?).stdout(copy()?).stderr(copy()?);
    Ok(command)
}

/// Relays data over a connection, or executes the program of `-e`.
fn serve(cx: &mut Context<'_>, options: &Options, socket: OwnedFd) -> Result<Status> {
    if !options.program.is_empty() {
        let error = program_on(cx, options, &socket)?.exec();
        return Err(program::failed(&options.program[0], &error));
    }

    std::thread::sleep(options.delay);
    cx.stdout.flush()?;
    let stdout: BorrowedFd<'_> = cx.stdout.fd();
    let socket = socket.as_fd();
    let idle = Some(options.wait).filter(|wait| !wait.is_zero());
    let broken = |error: std::io::Error| failed("relay data", &error);

    if let Some(linger) = options.linger {
        // Relay until the input ends, and then keep receiving for the time of `-q`.
        let mut ways = [Way::new(socket, stdout), Way::new(cx.stdin, socket)];
        relay(&mut ways, idle).map_err(broken)?;
        let [incoming, _] = ways;
        relay(&mut [incoming], Some(linger.max(Duration::from_millis(1)))).map_err(broken)?;
        return Ok(Status::SUCCESS);
    }

    let mut ways = [Way::new(cx.stdin, socket), Way::new(socket, stdout)];
    relay(&mut ways, idle).map_err(broken)?;

    // A peer that has stopped sending may still be receiving. So send a regular file to its end,
    // and of other input whatever is ready.
    let status = rustix::fs::fstat(cx.stdin).map_err(|errno| failed("read", &errno.into()))?;
    let file = FileType::from_raw_mode(status.st_mode) == FileType::RegularFile;
    let [outgoing, _] = ways;
    relay(&mut [outgoing], if file { idle } else { Some(REST) }).map_err(broken)?;
    Ok(Status::SUCCESS)
}
