//! `tcpsvd`, `udpsvd`: a program for each connection, with the connection as its input and output.

use std::ffi::OsString;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::process::Stdio;

use isobox_applet::{
    Applet, Context, Error, Place, Result, Spec, Status, number, program, write_all,
};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with, sockopt};

use crate::background::{become_user, plain};
use crate::connection::{failed, port, resolve_one};
use crate::events::{CHILD_ENDED, Event, Events, HANG_UP, INTERRUPT, TERMINATE, reap};

const USAGE: &str = "[-hEv] [-c N] [-C N[:MSG]] [-b N] [-u USER] [-l NAME] IP PORT PROG [ARG]...\n\n\
    Listen on IP:PORT.\n\
    Run PROG for each connection.\n\n\
    \tIP PORT\tIP:PORT to listen on ('0': all addresses)\n\
    \tPROG ARGS\tProgram to run\n\
    \t-u USER[:GRP]\tChange to user/group after bind\n\
    \t-c N\tUp to N connections simultaneously (30)\n\
    \t-b N\tListen backlog (default 20)\n\
    \t-C N[:MSG]\tAccept at most N connections per client address;\n\
    \t\tfurther connections receive MSG\n\
    \t\tand are closed\n\
    \t-E\tDon't set up environment\n\
    \t-h\tLook up peer's hostname\n\
    \t-l NAME\tLocal host name to use instead of a lookup\n\
    \t-v\tVerbose";

/// The `tcpsvd` applet, which runs a program for each TCP connection.
pub(crate) const TCPSVD: Applet =
    Applet::new("tcpsvd", |cx| serve(cx, true), USAGE).fails_with(111);
/// The `udpsvd` applet, which runs a program for UDP peers.
pub(crate) const UDPSVD: Applet =
    Applet::new("udpsvd", |cx| serve(cx, false), USAGE).fails_with(111).at(Place::UsrBin);

const SPEC: Spec = Spec::new("+c:C:i:x:u:l:Eb:hpt:v", "");

struct Settings {
    tcp: bool,
    most: usize,
    most_of_peer: usize,
    refusal: String,
    with_environment: bool,
    look_up: bool,
    name: Option<String>,
    verbose: bool,
    program: Vec<OsString>,
}

fn serve(cx: &mut Context<'_>, tcp: bool) -> Result<Status> {
    let mut s = Settings {
        tcp,
        most: 30,
        most_of_peer: usize::MAX,
        refusal: String::new(),
        with_environment: true,
        look_up: false,
        name: None,
        verbose: false,
        program: Vec::new(),
    };
    let mut user = None;
    let mut backlog = 20;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => s.most = number::unsigned(&arguments.value())?.max(1) as usize,
            'C' => {
                let text = arguments.text()?;
                let (count, message) = text.split_once(':').unwrap_or((&text, ""));
                s.most_of_peer = number::unsigned(count.as_ref())?.max(1) as usize;
                message.clone_into(&mut s.refusal);
            }
            'b' => backlog = number::unsigned(&arguments.value())?.min(65_535) as i32,
            'u' => user = Some(arguments.text()?),
            'l' => s.name = Some(arguments.text()?),
            'E' => s.with_environment = false,
            'h' | 'p' => s.look_up = true,
            'v' => s.verbose = true,
            option => {
                return Err(Error::message(format!("-{option} is not supported: use -C and -c")));
            }
        }
    }
    let mut words = arguments.operands_between(3, usize::MAX)?;
    s.program = words.split_off(2);
    let host = words[0].to_string_lossy();
    let number = port(&words[1].to_string_lossy(), if tcp { "tcp" } else { "udp" })?;
    let address = match &*host {
        "" | "0" => [0, 0, 0, 0].into(),
        host => resolve_one(host, None)?,
    };
    let place = SocketAddr::new(address, number);
    let socket = bind(place, tcp, backlog)?;
    if let Some(user) = &user {
        become_user(user)?;
    }
    let place = if tcp {
        TcpListener::from(socket.try_clone().map_err(|e| failed("listen", &e))?)
            .local_addr()
            .unwrap_or(place)
    } else {
        place
    };
    let mut server = Server { settings: &s, events: Events::new()?, children: Vec::new() };
    if s.verbose {
        server.say(cx, &format!("listening on {place}, starting"));
    }
    server.run(cx, place, socket)
}

fn bind(place: SocketAddr, tcp: bool, backlog: i32) -> Result<OwnedFd> {
    let family = if place.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
    let kind = if tcp { SocketType::STREAM } else { SocketType::DGRAM };
    let open = || {
        let socket = socket_with(family, kind, SocketFlags::CLOEXEC, None)?;
        sockopt::set_socket_reuseaddr(&socket, true)?;
        rustix::net::bind(&socket, &place)?;
        if tcp {
            rustix::net::listen(&socket, backlog)?;
        }
        Ok(socket)
    };
    open()
        .map_err(|errno: rustix::io::Errno| Error::doing("can't bind to", place.to_string(), errno))
}

struct Server<'s> {
    settings: &'s Settings,
    events: Events,
    /// With whom each process speaks.
    children: Vec<(i32, SocketAddr)>,
}

impl Server<'_> {
    fn say(&self, cx: &Context<'_>, text: &str) {
        cx.write_stderr(format!("{}: {text}\n", cx.applet.name).as_bytes());
    }

    fn status(&self, cx: &Context<'_>) {
        if self.settings.verbose && self.settings.most > 1 {
            self.say(cx, &format!("status {}/{}", self.children.len(), self.settings.most));
        }
    }

    fn run(
        &mut self,
        cx: &mut Context<'_>,
        place: SocketAddr,
        mut socket: OwnedFd,
    ) -> Result<Status> {
        loop {
            let full = self.children.len() >= self.settings.most;
            let files = [socket.as_fd()];
            match self.events.wait(if full { &[] } else { &files }, None)? {
                Event::Signal(CHILD_ENDED) => self.reap(cx),
                Event::Signal(TERMINATE | INTERRUPT | HANG_UP) => return Ok(Status::SUCCESS),
                Event::Readable(_) if self.settings.tcp => {
                    let listener = TcpListener::from(socket);
                    let accepted = listener.accept();
                    socket = listener.into();
                    if let Ok((stream, peer)) = accepted {
                        let local = stream.local_addr().unwrap_or(place);
                        self.start(cx, stream.into(), local, peer)?;
                    }
                }
                Event::Readable(_) => {
                    // The program gets the socket, connected with the peer; the next datagram
                    // from elsewhere comes to a new one.
                    let datagrams = UdpSocket::from(socket);
                    let peer = datagrams.peek_from(&mut [0; 1]).map(|(_, peer)| peer);
                    let connected = peer.and_then(|peer| datagrams.connect(peer).map(|()| peer));
                    socket = bind(place, false, 0)?;
                    if let Ok(peer) = connected {
                        let local = datagrams.local_addr().unwrap_or(place);
                        self.start(cx, datagrams.into(), local, peer)?;
                    }
                }
                _ => {}
            }
        }
    }

    fn reap(&mut self, cx: &Context<'_>) {
        reap(|pid, status| {
            self.children.retain(|(known, _)| *known != pid);
            if self.settings.verbose {
                let (cause, code) = match status.exit_status() {
                    Some(code) => ("exit", code),
                    None => ("signal", status.terminating_signal().unwrap_or(0)),
                };
                self.say(cx, &format!("end {pid} {cause} {code}"));
            }
        });
        self.status(cx);
    }

    fn start(
        &mut self,
        cx: &mut Context<'_>,
        socket: OwnedFd,
        local: SocketAddr,
        peer: SocketAddr,
    ) -> Result<()> {
        let local = plain(local);
        let peer = plain(peer);
        let same = self.children.iter().filter(|(_, other)| other.ip() == peer.ip()).count();
        if self.settings.tcp && same >= self.settings.most_of_peer {
            // The client is being turned away, and may have gone already.
            write_all(socket.as_fd(), self.settings.refusal.as_bytes()).ok();
            return Ok(());
        }
        let variables =
            self.settings.with_environment.then(|| self.variables(cx, local, peer, same));
        let mut command = program::command(cx, &self.settings.program, variables);
        let copy = socket.try_clone().map_err(|error| failed("copy the connection", &error))?;
        command.stdin(Stdio::from(socket)).stdout(Stdio::from(copy));
        match self.events.spawn(&mut command) {
            Ok(child) => {
                let pid = child.id().cast_signed();
                self.children.push((pid, peer));
                self.status(cx);
                if self.settings.verbose {
                    self.say(cx, &format!("start {pid} {local}-{peer}"));
                }
            }
            Err(error) => cx.warn(&program::failed(&self.settings.program[0], &error)),
        }
        Ok(())
    }

    fn variables(
        &self,
        cx: &Context<'_>,
        local: SocketAddr,
        peer: SocketAddr,
        same: usize,
    ) -> Vec<(OsString, OsString)> {
        let protocol = if self.settings.tcp { "TCP" } else { "UDP" };
        let mut variables = cx.variables.all();
        let mut set = |name: String, value: String| {
            variables.retain(|(known, _)| known != name.as_str());
            variables.push((name.into(), value.into()));
        };
        set("PROTO".to_owned(), protocol.to_owned());
        set(format!("{protocol}LOCALADDR"), local.to_string());
        set(format!("{protocol}REMOTEADDR"), peer.to_string());
        if self.settings.look_up {
            let name = |address: SocketAddr| isopod_dns::name_of(address.ip()).unwrap_or_default();
            let own = self.settings.name.clone().unwrap_or_else(|| name(local));
            set(format!("{protocol}LOCALHOST"), own);
            set(format!("{protocol}REMOTEHOST"), name(peer));
        }
        if self.settings.most_of_peer != usize::MAX {
            set(format!("{protocol}CONCURRENCY"), (same + 1).to_string());
        }
        variables
    }
}
