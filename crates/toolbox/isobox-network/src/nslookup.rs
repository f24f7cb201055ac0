//! `nslookup`: queries a DNS server.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Result, Status};
use isopod_dns::{Data, Failure, Query, Record, Records, Settings, kinds, reverse_name};

use crate::connection::{self, resolve_one, split_port};

/// The `nslookup` applet, which queries a DNS server.
pub(crate) const NSLOOKUP: Applet = Applet::new(
    "nslookup",
    nslookup,
    "[-type=QUERY_TYPE] [-port=N] [-timeout=SEC] [-retry=N] [-debug] HOST [DNS_SERVER]\n\n\
    Query DNS about HOST\n\n\
    QUERY_TYPE: soa,ns,a,aaaa,cname,mx,txt,ptr,srv,any",
);

const TYPES: &[(&str, u16)] = &[
    ("soa", kinds::SOA),
    ("ns", kinds::NS),
    ("a", kinds::A),
    ("aaaa", kinds::AAAA),
    ("cname", kinds::CNAME),
    ("mx", kinds::MX),
    ("txt", kinds::TXT),
    ("srv", kinds::SRV),
    ("ptr", kinds::PTR),
    ("any", kinds::ANY),
];

const REPLY_CODES: [&str; 11] = [
    "NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED", "YXDOMAIN", "YXRRSET",
    "NXRRSET", "NOTAUTH", "NOTZONE",
];

fn nslookup(cx: &mut Context<'_>) -> Result<Status> {
    let words = std::mem::take(&mut cx.args);
    let mut words = words.iter().map(|word| word.to_string_lossy().into_owned()).peekable();
    let mut types = Vec::new();
    let mut port = 53;
    let mut debug = false;
    let mut settings = Settings::of_system();
    while let Some(word) = words.next_if(|word| word.starts_with('-')) {
        let (name, value) =
            word.trim_start_matches('-').split_once('=').unwrap_or((&word[1..], ""));
        let number = || {
            let number = value.parse::<u64>().ok().filter(|number| *number > 0);
            number.ok_or_else(|| Error::message(format!("invalid number '{value}'")))
        };
        let is = |full: &str| !name.is_empty() && full.starts_with(name);
        if is("type") || is("querytype") {
            let known = TYPES.iter().find(|(known, _)| known.eq_ignore_ascii_case(value));
            let unknown = || Error::message(format!("invalid query type \"{value}\""));
            types.push(known.ok_or_else(unknown)?.1);
        } else if is("port") {
            port = connection::port(value, "udp")?;
        } else if is("retry") {
            settings.attempts = number()?.min(100) as usize;
        } else if is("debug") {
            debug = true;
        } else if is("timeout") {
            settings.timeout = Duration::from_secs(number()?.min(3600));
        } else {
            return Err(Error::usage(""));
        }
    }
    let host = words.next().ok_or_else(|| Error::usage(""))?;
    let mut servers: Vec<(String, SocketAddr)> = settings
        .servers
        .iter()
        .map(|s| (s.ip().to_string(), SocketAddr::new(s.ip(), port)))
        .collect();
    if let Some(server) = words.next() {
        let (name, own_port) = split_port(&server);
        let port = own_port.map_or(Ok(port), |port| connection::port(port, "udp"))?;
        servers = vec![(name.to_owned(), SocketAddr::new(resolve_one(name, None)?, port))];
    }
    if words.next().is_some() {
        return Err(Error::usage(""));
    }
    let names = match host.parse::<IpAddr>() {
        Ok(address) if types.is_empty() => {
            types.push(kinds::PTR);
            vec![reverse_name(address)]
        }
        // Unlike BusyBox, names with dots use the search list too: `kubernetes.default` needs it.
        _ => settings.candidates(&host),
    };
    if types.is_empty() {
        types = vec![kinds::A, kinds::AAAA];
    }
    let asked = Lookup { settings, servers, debug };
    asked.run(cx, &names, &types)
}

/// A server's reply to one query.
struct Reply<'a> {
    name: &'a str,
    message: Vec<u8>,
    time: Duration,
}

impl Reply<'_> {
    /// Returns whether the RCODE of the header is NOERROR.
    fn is_success(&self) -> bool {
        self.message.get(3).is_some_and(|flags| flags & 0x0f == 0)
    }
}

struct Lookup {
    settings: Settings,
    servers: Vec<(String, SocketAddr)>,
    debug: bool,
}

impl Lookup {
    fn run(&self, cx: &mut Context<'_>, names: &[String], types: &[u16]) -> Result<Status> {
        let mut server = None;
        let mut replies = Vec::new();
        for name in names {
            let first = replies.len();
            for &kind in types {
                let invalid = |_| Error::message(format!("invalid domain name '{name}'"));
                let query = Query::new(name, kind).map_err(invalid)?;
                let started = Instant::now();
                let Some((answering, message)) = self.ask(server, &query) else {
                    self.print(cx, &replies)?;
                    writeln!(cx.stdout, ";; connection timed out; no servers could be reached\n")?;
                    return Ok(Status::FAILURE);
                };
                if server.replace(answering).is_none() {
                    let (name, address) = &self.servers[answering];
                    writeln!(cx.stdout, "Server:\t\t{name}\nAddress:\t{address}\n")?;
                }
                replies.push(Reply { name, message, time: started.elapsed() });
            }
            // Once a name exists, the misses before it are noise.
            if replies[first..].iter().any(Reply::is_success) {
                return Ok(Status::failed_if(!self.print(cx, &replies[first..])?));
            }
        }
        self.print(cx, &replies)?;
        Ok(Status::FAILURE)
    }

    /// Prints replies and returns whether none is an error.
    fn print(&self, cx: &mut Context<'_>, replies: &[Reply<'_>]) -> Result<bool> {
        let mut success = true;
        for reply in replies {
            if self.debug {
                writeln!(cx.stdout, "Query completed in {}ms:", reply.time.as_millis())?;
            }
            success &= show(cx, reply.name, &reply.message)?;
            cx.stdout.put(b"\n")?;
        }
        Ok(success)
    }

    /// The answer of the server that answered before, or of the first that does.
    fn ask(&self, known: Option<usize>, query: &Query) -> Option<(usize, Vec<u8>)> {
        let order: Vec<usize> = known.map_or((0..self.servers.len()).collect(), |one| vec![one]);
        for index in order {
            for _ in 0..self.settings.attempts {
                let answer = isopod_dns::ask(self.servers[index].1, query, self.settings.timeout);
                match answer {
                    Ok(message) => return Some((index, message)),
                    Err(Failure::Timeout) => {}
                    Err(_) => break,
                }
            }
        }
        None
    }
}

/// Whether there was an answer.
fn show(cx: &mut Context<'_>, name: &str, message: &[u8]) -> Result<bool> {
    let code = message[3] & 15;
    let records = match Records::read(message) {
        Ok(records) => records,
        Err(_) if code != 0 => {
            let code = REPLY_CODES.get(usize::from(code)).copied().unwrap_or("?");
            writeln!(cx.stdout, "** server can't find {name}: {code}")?;
            return Ok(false);
        }
        Err(_) => {
            writeln!(cx.stdout, "*** Can't find {name}: Parse error")?;
            return Ok(false);
        }
    };
    if !records.authoritative {
        writeln!(cx.stdout, "Non-authoritative answer:")?;
    }
    for record in &records.answers {
        show_record(cx, record)?;
    }
    Ok(true)
}

fn show_record(cx: &mut Context<'_>, record: &Record) -> Result<()> {
    let name = &record.name;
    match &record.data {
        Data::Address(address) => writeln!(cx.stdout, "Name:\t{name}\nAddress: {address}"),
        Data::Name(target) => {
            let what = match record.kind {
                kinds::NS => "nameserver",
                kinds::CNAME => "canonical name",
                _ => "name",
            };
            writeln!(cx.stdout, "{name}\t{what} = {target}")
        }
        Data::Mail(preference, server) => {
            writeln!(cx.stdout, "{name}\tmail exchanger = {preference} {server}")
        }
        Data::Text(strings) => {
            for string in strings {
                // It goes to a terminal, and anybody may have written it.
                let string = string.replace(|c: char| c.is_control(), "?");
                writeln!(cx.stdout, "{name}\ttext = \"{string}\"")?;
            }
            Ok(())
        }
        Data::Service(priority, weight, port, target) => {
            writeln!(cx.stdout, "{name}\tservice = {priority} {weight} {port} {target}")
        }
        Data::Start(origin, mail, numbers) => {
            writeln!(cx.stdout, "{name}\n\torigin = {origin}\n\tmail addr = {mail}")?;
            let titles = ["serial", "refresh", "retry", "expire", "minimum"];
            for (title, number) in titles.iter().zip(numbers) {
                writeln!(cx.stdout, "\t{title} = {number}")?;
            }
            Ok(())
        }
        Data::Other(bytes) => {
            writeln!(cx.stdout, "{name}\ttype {} with {} bytes", record.kind, bytes.len())
        }
    }
}
