//! `hostname`, `hostid`, `dnsdomainname`: what this machine is to others.

use std::net::IpAddr;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};

/// The `hostid` applet, which prints the host's numeric ID.
pub(crate) const HOSTID: Applet = Applet::new("hostid", hostid, "\n\nPrint the numeric host ID");
/// The `dnsdomainname` applet, which prints the host's DNS domain.
pub(crate) const DNSDOMAINNAME: Applet =
    Applet::new("dnsdomainname", dnsdomainname, "\n\nPrint the DNS domain name").at(Place::Bin);

const NONE: Spec = Spec::new("", "");

fn no_arguments(cx: &mut Context<'_>) -> Result<()> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0).map(drop)
}

fn name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

fn hostid(cx: &mut Context<'_>) -> Result<Status> {
    no_arguments(cx)?;
    // As the C library does: a file that was written, or the address with its halves exchanged.
    let stored = std::fs::read("/etc/hostid").ok();
    let stored = stored.and_then(|bytes| bytes.first_chunk().map(|id| u32::from_ne_bytes(*id)));
    let id = stored.unwrap_or_else(|| {
        let addresses = isopod_dns::lookup(&name()).unwrap_or_default();
        let v4 = addresses.iter().find_map(|address| match address {
            IpAddr::V4(address) => Some(u32::from_ne_bytes(address.octets())),
            IpAddr::V6(_) => None,
        });
        v4.unwrap_or(0).rotate_left(16)
    });
    writeln!(cx.stdout, "{id:08x}")?;
    Ok(Status::SUCCESS)
}

/// The name with its domain: one with a dot has it, another's address is asked for its name.
fn full_name(name: String) -> Result<String> {
    if name.contains('.') {
        return Ok(name);
    }
    let addresses = isopod_dns::lookup(&name).unwrap_or_default();
    let full = addresses.first().and_then(|address| isopod_dns::name_of(*address));
    full.ok_or_else(|| Error::message("the host name does not resolve to an address"))
}

fn addresses(name: &str) -> Result<String> {
    let addresses = isopod_dns::lookup(name).map_err(|error| Error::message(error.to_string()))?;
    Ok(addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" "))
}

fn dnsdomainname(cx: &mut Context<'_>) -> Result<Status> {
    no_arguments(cx)?;
    if let Some((_, domain)) = full_name(name())?.split_once('.') {
        writeln!(cx.stdout, "{domain}")?;
    }
    Ok(Status::SUCCESS)
}

/// The `hostname` applet, which prints or sets the host's name.
pub(crate) const HOSTNAME: Applet = Applet::new(
    "hostname",
    hostname,
    "[-sdfi] [-F FILE | NAME]\n\n\
     Show or set the host name\n\n\
     \t-s\tShort name, up to the first dot\n\
     \t-d\tDNS domain name\n\
     \t-f\tFully qualified domain name\n\
     \t-i\tAddresses of the host name\n\
     \t-F FILE\tSet the host name from FILE",
)
.at(Place::Bin);

const HOSTNAME_SPEC: Spec = Spec::new("sdfiF:", "short:s domain:d fqdn:f ip-address:i file=:F");

fn hostname(cx: &mut Context<'_>) -> Result<Status> {
    let mut part = None;
    let mut new = None;
    let mut arguments = cx.parse(&HOSTNAME_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'F' => {
                let file = arguments.value();
                let mut bytes = Vec::new();
                let mut input = cx.open(&file)?;
                input.read_to_end(&mut bytes).map_err(|error| Error::path(&file, error))?;
                let content = String::from_utf8_lossy(&bytes);
                let mut lines = content.lines().map(str::trim);
                let name = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
                let none = || Error::about("no name in", &file);
                new = Some(name.ok_or_else(none)?.to_owned());
            }
            option => part = Some(option),
        }
    }
    let operands = arguments.operands_between(0, 1)?;
    if let Some(name) = operands.first() {
        new = Some(name.to_string_lossy().into_owned());
    }
    if let Some(name) = new {
        rustix::system::sethostname(name.as_bytes())
            .map_err(|errno| Error::doing("can't set the host name to", &name, errno))?;
        return Ok(Status::SUCCESS);
    }
    let name = name();
    let (short, domain) = name.split_once('.').unwrap_or((&name, ""));
    let shown = match part {
        Some('s') => short,
        Some('d') => domain,
        Some('f') => &full_name(name.clone())?,
        Some(_) => &addresses(&name)?,
        None => &name,
    };
    writeln!(cx.stdout, "{shown}")?;
    Ok(Status::SUCCESS)
}
