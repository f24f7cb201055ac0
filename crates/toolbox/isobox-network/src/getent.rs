//! `getent`: entries of the account, host, service and protocol databases.

use std::net::IpAddr;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};

/// The `getent` applet, which looks up entries in the system's databases.
pub(crate) const GETENT: Applet = Applet::new(
    "getent",
    getent,
    "DATABASE [KEY]...\n\n\
     Print entries by name or number. Exit with 2 if one is missing\n\n\
     DATABASE: passwd, group, shadow, hosts, ahosts, ahostsv4, ahostsv6, services,\n\
     protocols, shells",
);

const SPEC: Spec = Spec::new("", "");
const NOT_FOUND: u8 = 2;

type Lookup = fn(database: &str, text: &str, key: &str) -> Vec<String>;

fn getent(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&SPEC);
    arguments.skip_options()?;
    let words = arguments.operands_between(1, usize::MAX)?;
    let database = words[0].to_string_lossy();

    let (file, lookup): (&str, Lookup) = match &*database {
        "passwd" | "group" | "shadow" => (&database, account),
        "services" | "protocols" | "shells" => (&database, table_row),
        "hosts" | "ahosts" | "ahostsv4" | "ahostsv6" => ("hosts", host),
        _ => return Err(Error::about("unknown database", &words[0])),
    };
    let bytes = std::fs::read(format!("/etc/{file}")).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);

    if words.len() == 1 {
        for line in text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#')) {
            writeln!(cx.stdout, "{line}")?;
        }
    }
    let mut status = Status::SUCCESS;
    for key in &words[1..] {
        let lines = lookup(&database, &text, &key.to_string_lossy());
        if lines.is_empty() {
            status = Status::new(NOT_FOUND);
        }
        for line in lines {
            writeln!(cx.stdout, "{}", line.trim_end())?;
        }
    }
    Ok(status)
}

fn account(database: &str, text: &str, key: &str) -> Vec<String> {
    let is_id = database != "shadow" && key.parse::<u32>().is_ok();
    let column = if is_id { 2 } else { 0 };
    let line = text.lines().find(|line| line.split(':').nth(column) == Some(key));
    line.map(str::to_owned).into_iter().collect()
}

/// Finds a line of the form `NAME NUMBER[/PROTOCOL] ALIAS...`. The key may end in `/PROTOCOL`.
fn table_row(database: &str, text: &str, key: &str) -> Vec<String> {
    let (key, protocol) = match key.split_once('/') {
        Some((key, protocol)) if database == "services" => (key, Some(protocol)),
        _ => (key, None),
    };
    let row = |line: &str| {
        let words: Vec<&str> = line.split('#').next()?.split_whitespace().collect();
        let (name, rest) = words.split_first()?;
        let number = rest.first().copied().unwrap_or_default();
        let (number, own_protocol) = number.split_once('/').unwrap_or((number, ""));
        let matches = (words.contains(&key) || (number == key && !key.is_empty()))
            && protocol.is_none_or(|protocol| protocol == own_protocol);
        matches.then(|| format!("{name:21} {}", rest.join(" ")))
    };
    text.lines().find_map(row).into_iter().collect()
}

fn host(database: &str, _: &str, key: &str) -> Vec<String> {
    if let Ok(address) = key.parse::<IpAddr>()
        && database == "hosts"
    {
        let name = isopod_dns::name_of(address);
        return name.map(|name| format!("{key:15} {name}")).into_iter().collect();
    }

    let mut addresses = isopod_dns::lookup(key).unwrap_or_default();
    addresses.retain(|address| match database {
        "ahostsv4" => address.is_ipv4(),
        "ahostsv6" => address.is_ipv6(),
        _ => true,
    });
    if database == "hosts" {
        // Scripts take the first field of the output as the address, and expect one.
        return addresses.iter().take(1).map(|address| format!("{address:15} {key}")).collect();
    }
    let lines = |address: &IpAddr| {
        [format!("{address:15} STREAM {key}"), format!("{address:15} DGRAM  {key}")]
    };
    addresses.iter().flat_map(lines).collect()
}
