//! `ss`: sockets, as iproute2 shows them.

mod filter;

use std::net::SocketAddr;

use isobox_applet::{Applet, Context, Result, Spec, Status};

use crate::connection::services;
use crate::sockets::{self, ESTABLISHED, Owner};
use filter::Filter;

/// The `ss` applet, which lists sockets.
pub(crate) const SS: Applet = Applet::new(
    "ss",
    ss,
    "[-tuwx] [-alnpe46HOs] [state STATE] [FILTER]\n\n\
     Show sockets\n\n\
     \t-t\tTCP\n\
     \t-u\tUDP\n\
     \t-w\tRaw\n\
     \t-x\tUnix\n\
     \t-a\tAll\n\
     \t-l\tListening sockets\n\
     \t\tDefault: connected sockets\n\
     \t-n\tDo not resolve service names\n\
     \t-r\tResolve host names\n\
     \t-p\tShow processes\n\
     \t-e\tShow user and inode\n\
     \t-4, -6\tOnly IPv4 or IPv6\n\
     \t-H\tNo header\n\
     \t-s\tPrint a summary\n\n\
     FILTER: sport = :80, dport != :22, src 10.0.0.0/8, dst ADDR, with and, or, not, ( )",
);

const SPEC: Spec = Spec::new(
    "tuwxalnrpe46HOsomi",
    "tcp:t udp:u raw:w unix:x all:a listening:l numeric:n resolve:r processes:p extended:e ipv4:4 \
     ipv6:6 no-header:H oneline:O summary:s options:o memory:m info:i",
);

/// By the kernel's number of the state.
pub(super) const STATES: [&str; 12] = [
    "UNKNOWN",
    "ESTAB",
    "SYN-SENT",
    "SYN-RECV",
    "FIN-WAIT-1",
    "FIN-WAIT-2",
    "TIME-WAIT",
    "UNCONN",
    "CLOSE-WAIT",
    "LAST-ACK",
    "LISTEN",
    "CLOSING",
];
const UNCONNECTED: u8 = 7;

#[derive(Default)]
struct Options {
    kinds: String,
    all: bool,
    listening: bool,
    numeric: bool,
    resolve: bool,
    processes: bool,
    extended: bool,
    v6: Option<bool>,
    no_header: bool,
}

/// A line of the table.
struct Row {
    kind: String,
    state: &'static str,
    queues: [u64; 2],
    /// Addresses and ports of both ends.
    ends: [(String, String); 2],
    more: String,
}

fn ss(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = Options::default();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => options.all = true,
            'l' => options.listening = true,
            'n' => options.numeric = true,
            'r' => options.resolve = true,
            'p' => options.processes = true,
            'e' => options.extended = true,
            '4' => options.v6 = Some(false),
            '6' => options.v6 = Some(true),
            'H' => options.no_header = true,
            's' => return summary(cx),
            kind @ ('t' | 'u' | 'w' | 'x') => options.kinds.push(kind),
            // What the kernel tells by other ways only.
            'O' | 'o' | 'm' | 'i' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words: Vec<String> =
        arguments.operands().iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let filter = Filter::parse(&words)?;
    let owners = if options.processes { sockets::owners() } else { Vec::new() };
    let rows = rows(&options, &filter, &owners);
    print(cx, &options, &rows)?;
    Ok(Status::SUCCESS)
}

fn rows(options: &Options, filter: &Filter, owners: &[Owner]) -> Vec<Row> {
    let mut rows = Vec::new();
    let wanted = |kind| options.kinds.is_empty() || options.kinds.contains(kind);
    let shows = |state: u8, listens: bool| match &filter.states {
        Some(states) => states.contains(&state),
        None => options.all || options.listening == listens,
    };
    let owned = |inode: u64| {
        let own = owners.iter().filter(|owner| owner.inode == inode);
        let list: Vec<String> =
            own.map(|o| format!("(\"{}\",pid={},fd={})", o.name, o.pid, o.descriptor)).collect();
        if list.is_empty() { String::new() } else { format!("users:({}) ", list.join(",")) }
    };
    if wanted('x') && options.v6.is_none() && filter.is_about_any() {
        for socket in sockets::local() {
            let listens = socket.listens || socket.kind == 2 && socket.state == 1;
            let state = match (socket.state, socket.listens) {
                (3, _) => ESTABLISHED,
                (_, true) => sockets::LISTENS,
                _ => UNCONNECTED,
            };
            if !shows(state, listens) {
                continue;
            }
            let kind = match socket.kind {
                1 => "u_str",
                2 => "u_dgr",
                _ => "u_seq",
            };
            let path = if socket.path.is_empty() { "*".to_owned() } else { socket.path };
            rows.push(Row {
                kind: kind.to_owned(),
                state: STATES[usize::from(state)],
                queues: [0, 0],
                ends: [(path, socket.inode.to_string()), ("*".to_owned(), "0".to_owned())],
                more: owned(socket.inode),
            });
        }
    }
    for (kind, protocol) in [('w', "raw"), ('u', "udp"), ('t', "tcp")] {
        if !wanted(kind) {
            continue;
        }
        let names = if options.numeric { Vec::new() } else { services(protocol) };
        for socket in sockets::inet(protocol) {
            let state = if protocol == "raw" { UNCONNECTED } else { socket.state };
            let listens = matches!(state, sockets::LISTENS | UNCONNECTED);
            if !shows(state, listens)
                || options.v6.is_some_and(|v6| v6 != socket.local.is_ipv6())
                || !filter.accepts(&socket)
            {
                continue;
            }
            let end = |end: SocketAddr| {
                let service = names.iter().find(|(_, port)| *port == end.port());
                let port = match (end.port(), service) {
                    (0, _) => "*".to_owned(),
                    (_, Some((name, _))) => name.clone(),
                    (port, None) => port.to_string(),
                };
                let name = options.resolve.then(|| isopod_dns::name_of(end.ip())).flatten();
                (name.unwrap_or_else(|| host(end)), port)
            };
            let mut more = owned(socket.inode);
            if options.extended {
                let uid = (socket.uid != 0).then(|| format!("uid:{} ", socket.uid));
                more.push_str(&uid.unwrap_or_default());
                more.push_str(&format!("ino:{} ", socket.inode));
            }
            rows.push(Row {
                kind: protocol.to_owned(),
                state: STATES.get(usize::from(state)).copied().unwrap_or(STATES[0]),
                queues: [socket.received, socket.unsent],
                ends: [end(socket.local), end(socket.remote)],
                more,
            });
        }
    }
    rows
}

fn host(end: SocketAddr) -> String {
    match end {
        SocketAddr::V4(end) => end.ip().to_string(),
        SocketAddr::V6(end) if end.ip().is_unspecified() => "*".to_owned(),
        SocketAddr::V6(end) => format!("[{}]", end.ip()),
    }
}

fn print(cx: &mut Context<'_>, options: &Options, rows: &[Row]) -> Result<()> {
    let width = |title: usize, of: &dyn Fn(&Row) -> usize| {
        rows.iter().map(of).max().unwrap_or(0).max(if options.no_header { 0 } else { title })
    };
    let state = width(5, &|row| row.state.len());
    let addresses = [0, 1].map(|end| width(13 - end, &|row| row.ends[end].0.len()));
    let ports = [0, 1].map(|end| width(4, &|row| row.ends[end].1.len()));
    let queues = [0, 1].map(|queue| width(6, &|row| row.queues[queue].to_string().len()));
    let with_kind = options.kinds.len() != 1;
    let kind = width(5, &|row| row.kind.len());
    let mut line = |texts: [&str; 9]| {
        if with_kind {
            write!(cx.stdout, "{:<kind$} ", texts[0])?;
        }
        writeln!(
            cx.stdout,
            "{:<state$} {:<q0$} {:<q1$} {:>a0$}:{:<p0$} {:>a1$}:{:<p1$} {}",
            texts[1],
            texts[2],
            texts[3],
            texts[4],
            texts[5],
            texts[6],
            texts[7],
            texts[8],
            q0 = queues[0],
            q1 = queues[1],
            a0 = addresses[0],
            a1 = addresses[1],
            p0 = ports[0],
            p1 = ports[1]
        )
    };
    if !options.no_header {
        line([
            "Netid",
            "State",
            "Recv-Q",
            "Send-Q",
            "Local Address",
            "Port",
            "Peer Address",
            "Port",
            "Process",
        ])?;
    }
    for row in rows {
        let [received, unsent] = row.queues.map(|queue| queue.to_string());
        let [(local, local_port), (peer, peer_port)] = &row.ends;
        line([
            &row.kind, row.state, &received, &unsent, local, local_port, peer, peer_port, &row.more,
        ])?;
    }
    Ok(())
}

fn summary(cx: &mut Context<'_>) -> Result<Status> {
    let tcp = sockets::inet("tcp");
    let count = |state: u8| tcp.iter().filter(|socket| socket.state == state).count();
    let all = tcp.len();
    let local = sockets::local().len();
    writeln!(
        cx.stdout,
        "Total: {}\nTCP:   {all} (estab {}, closed {}, timewait {})\n\n\
         Transport Total     IP        IPv6",
        all + local + sockets::inet("udp").len() + sockets::inet("raw").len(),
        count(ESTABLISHED),
        count(UNCONNECTED),
        count(6)
    )?;
    for (name, protocol) in [("RAW", "raw"), ("UDP", "udp"), ("TCP", "tcp")] {
        let sockets = sockets::inet(protocol);
        let v6 = sockets.iter().filter(|socket| socket.local.is_ipv6()).count();
        writeln!(cx.stdout, "{name:<9} {:<9} {:<9} {v6:<9}", sockets.len(), sockets.len() - v6)?;
    }
    Ok(Status::SUCCESS)
}
