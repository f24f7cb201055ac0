//! `netstat`: lists sockets and routes.

use std::net::SocketAddr;

use isobox_applet::{Applet, Context, Place, Result, Spec, Status};

use crate::connection::services;
use crate::route;
use crate::sockets::{self, ESTABLISHED, LISTENS, Owner, Socket};

/// The `netstat` applet, which lists sockets and routes.
pub(crate) const NETSTAT: Applet = Applet::new(
    "netstat",
    netstat,
    "[-ral] [-tuwx] [-enWp]\n\n\
     Display networking information\n\n\
     \t-r\tRouting table\n\
     \t-a\tAll sockets\n\
     \t-l\tListening sockets\n\
     \t\tDefault: connected sockets\n\
     \t-t\tTCP sockets\n\
     \t-u\tUDP sockets\n\
     \t-w\tRaw sockets\n\
     \t-x\tUnix sockets\n\
     \t\tDefault: all socket types\n\
     \t-e\tExtended information\n\
     \t-n\tDon't resolve names\n\
     \t-W\tWide display\n\
     \t-p\tShow process and program name",
)
.at(Place::Bin);

const SPEC: Spec = Spec::new(
    "laentuwxrWp46",
    "listening:l all:a extend:e numeric:n tcp:t udp:u raw:w unix:x route:r wide:W programs:p",
);

/// Names of TCP's states, by number.
const STATES: [&str; 12] = [
    "",
    "ESTABLISHED",
    "SYN_SENT",
    "SYN_RECV",
    "FIN_WAIT1",
    "FIN_WAIT2",
    "TIME_WAIT",
    "CLOSE",
    "CLOSE_WAIT",
    "LAST_ACK",
    "LISTEN",
    "CLOSING",
];

struct NetstatOptions {
    connected: bool,
    listening: bool,
    numeric: bool,
    width: usize,
    owners: Option<Vec<Owner>>,
    v6: Option<bool>,
}

fn netstat(cx: &mut Context<'_>) -> Result<Status> {
    let mut shown = NetstatOptions {
        connected: true,
        listening: false,
        numeric: false,
        width: 23,
        owners: None,
        v6: None,
    };
    let mut kinds = String::new();
    let mut extended = false;
    let mut routes = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'l' => (shown.connected, shown.listening) = (false, true),
            'a' => (shown.connected, shown.listening) = (true, true),
            'n' => shown.numeric = true,
            'e' => extended = true,
            'r' => routes = true,
            'W' => shown.width = 51,
            'p' => shown.owners = Some(sockets::owners()),
            '4' => shown.v6 = Some(false),
            '6' => shown.v6 = Some(true),
            kind => kinds.push(kind),
        }
    }
    arguments.operands_between(0, 0)?;
    if routes {
        route::show(cx, shown.numeric, !extended)?;
        return Ok(Status::SUCCESS);
    }
    let which = match (shown.listening, shown.connected) {
        (true, true) => "(servers and established)",
        (true, false) => "(only servers)",
        _ => "(w/o servers)",
    };
    let owner_title = if shown.owners.is_some() { "PID/Program name    " } else { "" };
    let wanted = |kind: char| kinds.is_empty() || kinds.contains(kind);
    if ['t', 'u', 'w'].into_iter().any(wanted) {
        let width = shown.width;
        writeln!(
            cx.stdout,
            "Active Internet connections {which}\n\
             Proto Recv-Q Send-Q {:<width$} {:<width$} State       {owner_title}",
            "Local Address", "Foreign Address"
        )?;
        for (kind, protocol) in [('t', "tcp"), ('u', "udp"), ('w', "raw")] {
            if wanted(kind) {
                shown.inet(cx, protocol)?;
            }
        }
    }
    if wanted('x') && shown.v6.is_none() {
        writeln!(
            cx.stdout,
            "Active UNIX domain sockets {which}\n\
             Proto RefCnt Flags       Type       State         I-Node {owner_title}Path"
        )?;
        shown.local(cx)?;
    }
    Ok(Status::SUCCESS)
}

impl NetstatOptions {
    fn owner(&self, inode: u64) -> String {
        let Some(owners) = &self.owners else { return String::new() };
        let owner = owners.iter().find(|owner| owner.inode == inode);
        let text = owner.map_or("-".to_owned(), |owner| format!("{}/{}", owner.pid, owner.name));
        format!("{text:<20.20}")
    }

    fn wants(&self, listens: bool) -> bool {
        if listens { self.listening } else { self.connected }
    }

    fn inet(&self, cx: &mut Context<'_>, protocol: &'static str) -> Result<()> {
        let names = if self.numeric { Vec::new() } else { services(protocol) };
        for socket in sockets::inet(protocol) {
            let listens = match protocol {
                "tcp" => socket.state == LISTENS,
                // Nobody is at the other end.
                _ => socket.remote.ip().is_unspecified() && socket.remote.port() == 0,
            };
            if !self.wants(listens) || self.v6.is_some_and(|v6| v6 != socket.local.is_ipv6()) {
                continue;
            }
            let width = self.width;
            let end = |end| format!("{:<width$.width$}", self.end(end, &names));
            writeln!(
                cx.stdout,
                "{protocol:<3}   {:>6} {:>6} {} {} {:<12}{}",
                socket.received,
                socket.unsent,
                end(socket.local),
                end(socket.remote),
                state(&socket),
                self.owner(socket.inode)
            )?;
        }
        Ok(())
    }

    fn end(&self, end: SocketAddr, services: &[(String, u16)]) -> String {
        let service = services.iter().find(|(_, port)| *port == end.port());
        let port = match (end.port(), service) {
            (0, _) => "*".to_owned(),
            (_, Some((name, _))) => name.clone(),
            (port, None) => port.to_string(),
        };
        let address = end.ip().to_canonical();
        let name = (!self.numeric && !address.is_unspecified())
            .then(|| isopod_dns::name_of(address))
            .flatten();
        let host = name.unwrap_or_else(|| end.ip().to_string());
        // The port is what must be seen.
        let room = self.width.saturating_sub(port.len() + 1);
        format!("{host:.room$}:{port}")
    }

    fn local(&self, cx: &mut Context<'_>) -> Result<()> {
        for socket in sockets::local() {
            if !self.wants(socket.listens && socket.state == 1) {
                continue;
            }
            let state = match socket.state {
                0 => "FREE",
                1 if socket.listens => "LISTENING",
                1 => "",
                2 => "CONNECTING",
                3 => "CONNECTED",
                4 => "DISCONNECTING",
                _ => "UNKNOWN",
            };
            writeln!(
                cx.stdout,
                "unix  {:<6} {:<11} {:<10} {state:<13} {:>6} {}{}",
                socket.references,
                if socket.listens { "[ ACC ]" } else { "[ ]" },
                socket.kind_name(),
                socket.inode,
                self.owner(socket.inode),
                socket.path
            )?;
        }
        Ok(())
    }
}

fn state(socket: &Socket) -> String {
    match socket.protocol {
        "tcp" => STATES.get(usize::from(socket.state)).copied().unwrap_or("UNKNOWN").to_owned(),
        "raw" => socket.state.to_string(),
        _ if socket.state == ESTABLISHED => "ESTABLISHED".to_owned(),
        _ => String::new(),
    }
}
