//! `ip neigh`: shows and changes the neighbour table.

use isobox_applet::{Context, Error, Result, Status};
use isopod_netlink::{Attributes, CREATE, EXCLUSIVE, REPLACE, number};

use super::Options;
use super::words::{Words, find, invalid, keyword};
use crate::prefix::Prefix;
use crate::rtnetlink::{
    self, BRIDGE, DEL_NEIGHBOUR, GET_NEIGHBOUR, Kernel, NEW_NEIGHBOUR, colons, family, mac,
    name_of, octets,
};

/// Length of `struct ndmsg`.
pub(crate) const HEADER: usize = 12;
const ADDRESS: u16 = 1;
const HARDWARE: u16 = 2;

const STATES: &[(&str, u8)] = &[
    ("incomplete", 1),
    ("reachable", 2),
    ("stale", 4),
    ("delay", 8),
    ("probe", 0x10),
    ("failed", 0x20),
    ("noarp", 0x40),
    ("permanent", 0x80),
    ("none", 0),
];
const PERMANENT: u8 = 0x80;
const NO_ARP: u8 = 0x40;
const PROXY: u8 = 8;
const ROUTER: u8 = 0x80;

pub(super) fn run(cx: &mut Context<'_>, options: &Options, mut words: Words) -> Result<Status> {
    let Some(verb) = words.next() else {
        return list(cx, options, words, false);
    };
    match keyword(&verb, &["show", "flush", "list", "add", "change", "replace", "delete"]) {
        Some("add") => modify(options, words, NEW_NEIGHBOUR, CREATE | EXCLUSIVE),
        Some("change") => modify(options, words, NEW_NEIGHBOUR, REPLACE),
        Some("replace") => modify(options, words, NEW_NEIGHBOUR, CREATE | REPLACE),
        Some("delete") => modify(options, words, DEL_NEIGHBOUR, 0),
        Some("flush") => list(cx, options, words, true),
        Some(_) => list(cx, options, words, false),
        None => Err(invalid(&verb, "ip")),
    }
}

fn list(cx: &mut Context<'_>, options: &Options, mut words: Words, flush: bool) -> Result<Status> {
    if flush && words.peek().is_none() {
        return Err(Error::usage("'flush' requires an argument"));
    }
    let kernel = Kernel::open()?;
    let mut device = None;
    let mut to = None;
    let mut states = 0;
    let mut proxies = false;
    while let Some(word) = words.next() {
        match word.as_str() {
            "dev" => device = Some(kernel.link(&words.value("dev")?)?.index),
            "nud" => {
                let state = words.value("nud")?;
                states |= match state.as_str() {
                    "all" => 0xff,
                    _ => find(&state, STATES).ok_or_else(|| invalid(&state, "nud state"))?,
                };
            }
            "proxy" => proxies = true,
            "to" => to = Some(words.prefix("to", options.family)?),
            _ => to = Some(Prefix::parse(&word, options.family)?),
        }
    }
    // What nobody asks for by name: entries that are no neighbours, and those that one sets.
    let states = match (states, flush) {
        (0, true) => !(PERMANENT | NO_ARP),
        (0, false) => !NO_ARP,
        (states, _) => states,
    };
    let links = kernel.links()?;
    let mut header = [0; HEADER];
    header[0] = options.family;
    header[10] = if proxies { PROXY } else { 0 };
    for body in kernel.dump(GET_NEIGHBOUR, &header)? {
        let Some(index) = body.get(4..8).and_then(number).filter(|_| body.len() >= HEADER) else {
            continue;
        };
        let state = body[8];
        let flags = body[10];
        let address = Attributes::find(&body, HEADER, ADDRESS).and_then(rtnetlink::address);
        if body[0] == BRIDGE
            || device.is_some_and(|device| device != index)
            || state & states == 0 && flags & PROXY == 0
            || to.is_some_and(|to: Prefix| !address.is_some_and(|address| to.contains(address)))
        {
            continue;
        }
        if flush {
            kernel.change(DEL_NEIGHBOUR, 0, |w| w.raw(&body))?;
            continue;
        }
        let mut line = String::new();
        if let Some(address) = address {
            line.push_str(&format!("{address} "));
        }
        if device.is_none() {
            line.push_str(&format!("dev {} ", name_of(&links, index)));
        }
        if let Some(hardware) = Attributes::find(&body, HEADER, HARDWARE) {
            line.push_str(&format!("lladdr {}", colons(hardware)));
        }
        for (flag, word) in [(ROUTER, " router"), (PROXY, " proxy")] {
            line.push_str(if flags & flag != 0 { word } else { "" });
        }
        let set = STATES.iter().filter(|(_, bit)| state & bit != 0);
        let names: Vec<String> = set.map(|(name, _)| name.to_ascii_uppercase()).collect();
        if !names.is_empty() {
            line.push_str(&format!(" {}", names.join(",")));
        }
        writeln!(cx.stdout, "{line}")?;
    }
    Ok(Status::SUCCESS)
}

fn modify(options: &Options, mut words: Words, verb: u16, how: u16) -> Result<Status> {
    let kernel = Kernel::open()?;
    let mut address = None;
    let mut hardware = None;
    let mut index = None;
    let mut state = PERMANENT;
    let mut flags = 0;
    while let Some(word) = words.next() {
        match word.as_str() {
            "lladdr" => hardware = Some(mac(&words.value("lladdr")?)?),
            "dev" => index = Some(kernel.link(&words.value("dev")?)?.index),
            "nud" => {
                let name = words.value("nud")?;
                state = find(&name, STATES).ok_or_else(|| invalid(&name, "nud state"))?;
            }
            "proxy" => {
                flags |= PROXY;
                address = Some(words.address("proxy", options.family)?);
            }
            "to" => address = Some(words.address("to", options.family)?),
            _ => address = Prefix::parse(&word, options.family)?.address,
        }
    }
    let missing = || Error::message("need an address and \"dev IFACE\"");
    let (address, index) = address.zip(index).ok_or_else(missing)?;
    kernel.change(verb, how, |w| {
        w.raw(&header(family(address), index, state, flags));
        w.put(ADDRESS, &octets(address));
        if let Some(hardware) = hardware {
            w.put(HARDWARE, &hardware);
        }
    })?;
    Ok(Status::SUCCESS)
}

/// `struct ndmsg`
fn header(family: u8, index: u32, state: u8, flags: u8) -> [u8; HEADER] {
    let mut header = [0; HEADER];
    header[0] = family;
    header[4..8].copy_from_slice(&index.to_ne_bytes());
    header[8] = state;
    header[10] = flags;
    header
}
