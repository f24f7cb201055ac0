//! `whois` (RFC 3912)

use std::io::{BufReader, Write};
use std::time::Duration;

use isobox_applet::{Applet, Context, Result, Spec, Status};

use crate::connection::{dial, failed, port};
use crate::wire;

/// The `whois` applet, which queries a WHOIS server.
pub(crate) const WHOIS: Applet = Applet::new(
    "whois",
    whois,
    "[-i] [-h SERVER] [-p PORT] NAME...\n\nQuery WHOIS info about NAME\n\n\
    \t-i\tShow redirect results too\n\t-h,-p\tServer to query",
);

const SPEC: Spec = Spec::new("ih:p:", "host=:h port=:p");
const STANDARD_PORT: u16 = 43;
const MOST_BYTES: usize = 1 << 20;
const MOST_REDIRECTIONS: usize = 8;

fn whois(cx: &mut Context<'_>) -> Result<Status> {
    let mut server = "whois.iana.org".to_owned();
    let mut number = STANDARD_PORT;
    let mut all = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'i' => all = true,
            'h' => server = arguments.text()?,
            'p' => number = port(&arguments.text()?, "tcp")?,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    for name in arguments.operands_between(1, usize::MAX)? {
        let name = name.to_string_lossy().replace(['\r', '\n'], " ");
        let mut host = server.clone();
        let mut at = number;
        for _ in 0..MOST_REDIRECTIONS {
            let (text, next) = query(cx, &host, at, &name)?;
            let next = next.filter(|next| *next != host);
            if next.is_none() || all {
                write!(cx.stdout, "[{host}]\n{text}")?;
            }
            let Some(next) = next else { break };
            writeln!(cx.stdout, "[Redirected to {next}]")?;
            (host, at) = (next, STANDARD_PORT);
        }
    }
    Ok(Status::SUCCESS)
}

/// Queries a server, and returns its response and any referral.
fn query(
    cx: &mut Context<'_>,
    host: &str,
    port: u16,
    name: &str,
) -> Result<(String, Option<String>)> {
    // Some servers need a keyword to know that a domain is meant.
    for prefix in ["", "domain "] {
        writeln!(cx.stdout, "[Querying {host}:{port} '{prefix}{name}']")?;
        let mut stream = dial(host, port, Duration::from_secs(60))?;
        stream
            .write_all(format!("{prefix}{name}\r\n").as_bytes())
            .map_err(|error| failed("send the query", &error))?;
        let mut reader = BufReader::new(stream);
        let mut text = String::new();
        let mut known = false;
        let mut next = None;
        while let Some(line) = wire::line(&mut reader)?.filter(|_| text.len() < MOST_BYTES) {
            text.push_str(&line);
            text.push('\n');
            let line = line.trim().to_ascii_lowercase();
            if !known {
                known = line.starts_with("domain:") || line.starts_with("domain name:");
            } else if next.is_none() {
                let found = line.strip_prefix("whois server:").or(line.strip_prefix("whois:"));
                next = found.map(|server| server.trim().to_owned()).filter(|s| !s.is_empty());
            }
        }
        if known || !prefix.is_empty() {
            return Ok((text, next));
        }
    }
    unreachable!("the second turn returns")
}
