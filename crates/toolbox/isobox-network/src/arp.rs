//! `arp`: hardware addresses of neighbours.

use std::fs;
use std::net::IpAddr;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use isopod_netlink::{CREATE, REPLACE};

use crate::connection::resolve_one;
use crate::rtnetlink::{DEL_NEIGHBOUR, GET_ROUTE, INET, Kernel, NEW_NEIGHBOUR, mac, octets};

/// The `arp` applet, which shows and changes the ARP cache.
pub(crate) const ARP: Applet = Applet::new(
    "arp",
    arp,
    "[-vn] [-i IF] [-a] [HOSTNAME]\n\
    or: arp [-v] [-i IF] -d HOSTNAME [pub]\n\
    or: arp [-v] [-i IF] -s HOSTNAME HWADDR [temp|pub]\n\
    or: arp [-v] [-i IF] -Ds HOSTNAME IFACE [pub]\n\n\
    Manipulate the ARP cache\n\n\
    \t-a\tDisplay (all) hosts\n\
    \t-d\tDelete an entry\n\
    \t-s\tSet a new entry\n\
    \t-v\tVerbose\n\
    \t-n\tDon't resolve names\n\
    \t-i IF\tNetwork interface\n\
    \t-D\tRead HWADDR from IFACE",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("A:p:H:t:i:adnDsv", "numeric:n device=:i");

fn arp(cx: &mut Context<'_>) -> Result<Status> {
    let mut device = None;
    let mut numeric = false;
    let mut verbose = false;
    let mut of_device = false;
    let mut verb = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'i' => device = Some(arguments.text()?),
            'n' => numeric = true,
            'v' => verbose = true,
            'D' => of_device = true,
            's' | 'd' => verb = Some(option),
            'a' => {}
            'A' | 'p' | 'H' | 't' => {
                let name = arguments.text()?;
                if name != "inet" && name != "ether" {
                    return Err(Error::message(format!(
                        "{name}: only inet and ether are supported"
                    )));
                }
            }
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words: Vec<String> =
        arguments.operands().iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let Some(verb) = verb else {
        return show(cx, words.first(), device.as_deref(), numeric, verbose);
    };
    let host = words.first().ok_or_else(|| Error::message("need host name"))?;
    let address = resolve_one(host, Some(false))?;
    let kernel = Kernel::open()?;
    let hardware = match (verb, words.get(1)) {
        ('d', _) => None,
        (_, None) => return Err(Error::message("need hardware address")),
        (_, Some(name)) if of_device => kernel.link(name)?.mac(),
        (_, Some(text)) => Some(mac(text)?),
    };
    let rest = words.get(if verb == 'd' { 1 } else { 2 }..).unwrap_or_default();
    let public = rest.iter().any(|word| word == "pub");
    if let Some(at) = rest.iter().position(|word| word == "dev") {
        device = rest.get(at + 1).cloned();
    }
    let index = match &device {
        Some(device) => kernel.link(device)?.index,
        None => way_to(&kernel, address)?,
    };
    let (message, how) =
        if verb == 'd' { (DEL_NEIGHBOUR, 0) } else { (NEW_NEIGHBOUR, CREATE | REPLACE) };
    kernel.change(message, how, |w| {
        const PERMANENT: u8 = 0x80;
        const REACHABLE: u8 = 2;
        const PROXY: u8 = 8;
        let temporary = rest.iter().any(|word| word == "temp");
        let state = if temporary { REACHABLE } else { PERMANENT };
        w.raw(&[INET, 0, 0, 0]);
        w.raw(&index.to_ne_bytes());
        w.raw(&[state, 0, if public { PROXY } else { 0 }, 0]);
        w.put(1, &octets(address));
        if let Some(hardware) = hardware.filter(|_| !public) {
            w.put(2, &hardware);
        }
    })?;
    Ok(Status::SUCCESS)
}

/// The interface by which an address is reached.
fn way_to(kernel: &Kernel, address: IpAddr) -> Result<u32> {
    let route = kernel.ask(GET_ROUTE, |w| {
        w.raw(&[INET, 32, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
        w.put(1, &octets(address));
    })?;
    let route = route.unwrap_or_default();
    isopod_netlink::Attributes::find(&route, 12, 4).and_then(isopod_netlink::number).ok_or_else(
        || Error::message(format!("no route to {address}: specify an interface with -i")),
    )
}

fn show(
    cx: &mut Context<'_>,
    host: Option<&String>,
    device: Option<&str>,
    numeric: bool,
    verbose: bool,
) -> Result<Status> {
    let wanted = host.map(|host| resolve_one(host, Some(false))).transpose()?;
    let text =
        fs::read_to_string("/proc/net/arp").map_err(|error| Error::path("/proc/net/arp", error))?;
    let mut entries = 0;
    let mut shown = 0;
    for line in text.lines().skip(1) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [address, _, flags, hardware, _, name] = words[..] else { continue };
        entries += 1;
        let parsed: Option<IpAddr> = address.parse().ok();
        if wanted.is_some() && wanted != parsed || device.is_some_and(|device| device != name) {
            continue;
        }
        shown += 1;
        let host = parsed.filter(|_| !numeric).and_then(isopod_dns::name_of);
        let host = host.unwrap_or_else(|| "?".to_owned());
        let flags = u32::from_str_radix(flags.trim_start_matches("0x"), 16).unwrap_or(0);
        let known = match (flags & 2 != 0, flags & 8 != 0) {
            (true, _) => format!("{hardware} [ether] "),
            (false, true) => "* ".to_owned(),
            (false, false) => "<incomplete> ".to_owned(),
        };
        let permanent = if flags & 4 != 0 { "PERM " } else { "" };
        let public = if flags & 8 != 0 { "PUP " } else { "" };
        writeln!(cx.stdout, "{host} ({address}) at {known}{permanent}{public}on {name}")?;
    }
    if verbose {
        let skipped = entries - shown;
        writeln!(cx.stdout, "Entries: {entries}\tSkipped: {skipped}\tFound: {shown}")?;
    }
    if shown == 0 && (wanted.is_some() || device.is_some()) {
        writeln!(cx.stdout, "No match found in {entries} entries")?;
    }
    Ok(Status::SUCCESS)
}
