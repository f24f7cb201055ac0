//! `pscan`: which TCP ports of a host are open.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number};

use crate::connection::{port, resolve_one, services};

/// The `pscan` applet, which lists a host's open ports.
pub(crate) const PSCAN: Applet = Applet::new(
    "pscan",
    pscan,
    "[-cb] [-p MIN_PORT] [-P MAX_PORT] [-t TIMEOUT] HOST\n\nList the open TCP ports of HOST\n\n\
    \t-c\tShow closed ports too\n\t-b\tShow blocked ports too\n\
    \t-p PORT\tScan from this port (1)\n\t-P PORT\tScan up to this port (1024)\n\
    \t-t MSEC\tTimeout (5000)",
);

const SPEC: Spec = Spec::new("cbp:P:t:T:", "");

fn pscan(cx: &mut Context<'_>) -> Result<Status> {
    let mut first = 1;
    let mut last = 1024;
    let mut timeout = Duration::from_secs(5);
    let mut show_closed = false;
    let mut show_blocked = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => show_closed = true,
            'b' => show_blocked = true,
            'p' => first = port(&arguments.text()?, "tcp")?,
            'P' => last = port(&arguments.text()?, "tcp")?,
            't' => timeout = Duration::from_millis(number::unsigned(&arguments.value())?.max(1)),
            // Accepted for compatibility; no effect.
            'T' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let host = arguments.operands_between(1, 1)?.remove(0).to_string_lossy().into_owned();
    if last < first {
        return Err(Error::usage("the first port is greater than the last"));
    }
    let address = resolve_one(&host, None)?;
    writeln!(cx.stdout, "Scanning {host} ports {first} to {last}\n Port\tProto\tState\tService")?;
    let names = services("tcp");
    let mut open = 0;
    let mut closed = 0;
    let mut blocked = 0;
    for port in first..=last {
        let outcome = TcpStream::connect_timeout(&SocketAddr::new(address, port), timeout);
        let (count, shown, state) = match outcome {
            Ok(_) => (&mut open, true, "open"),
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                (&mut closed, show_closed, "closed")
            }
            Err(_) => (&mut blocked, show_blocked, "blocked"),
        };
        *count += 1;
        if shown {
            let name = names.iter().find(|(_, known)| *known == port);
            let name = name.map_or("unknown", |(name, _)| name.as_str());
            writeln!(cx.stdout, "{port:>5}\ttcp\t{state}\t{name}")?;
        }
    }
    writeln!(cx.stdout, "{closed} closed, {open} open, {blocked} timed out (or blocked) ports")?;
    Ok(Status::SUCCESS)
}
