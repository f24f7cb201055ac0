//! `ip address`, and how `ip link` shows interfaces.

use std::net::{IpAddr, Ipv4Addr};

use isobox_applet::glob::{self, Flags};
use isobox_applet::{Context, Error, Result, Status};
use isopod_netlink::{Attributes, CREATE, EXCLUSIVE, REPLACE, number, text};

use super::words::{Words, invalid, keyword};
use super::{Options, names};
use crate::prefix::Prefix;
use crate::rtnetlink::{
    self, DEL_ADDRESS, GET_ADDRESS, INET, Kernel, Link, NEW_ADDRESS, PACKET, colons, family, flags,
    link, name_of, octets,
};

const HEADER: usize = 8;
const ADDRESS: u16 = 1;
const LOCAL: u16 = 2;
const LABEL: u16 = 3;
const BROADCAST: u16 = 4;
const ANYCAST: u16 = 5;
const LIFETIMES: u16 = 6;
const FLAGS: u16 = 8;
const FOREVER: u32 = u32::MAX;

const SECONDARY: u32 = 0x01;
const PERMANENT: u32 = 0x80;
const NO_PREFIX_ROUTE: u32 = 0x200;
/// Flags of addresses that have a name, in the order in which they are shown.
const STATES: &[(u32, &str)] =
    &[(SECONDARY, "secondary"), (0x40, "tentative"), (0x08, "dadfailed"), (0x20, "deprecated")];

pub(super) fn run(cx: &mut Context<'_>, options: &Options, mut words: Words) -> Result<Status> {
    let Some(verb) = words.next() else {
        return list(cx, options, words);
    };
    let verbs = ["add", "change", "chg", "replace", "delete", "list", "show", "lst", "flush"];
    match keyword(&verb, &verbs) {
        Some("add") => modify(options, words, NEW_ADDRESS, CREATE | EXCLUSIVE),
        Some("change" | "chg") => modify(options, words, NEW_ADDRESS, REPLACE),
        Some("replace") => modify(options, words, NEW_ADDRESS, CREATE | REPLACE),
        Some("delete") => modify(options, words, DEL_ADDRESS, 0),
        Some("flush") => flush(options, words),
        Some(_) => list(cx, options, words),
        None => Err(invalid(&verb, "ip")),
    }
}

/// A filter for interfaces and addresses.
#[derive(Default)]
struct Filter {
    device: Option<String>,
    to: Option<Prefix>,
    scope: Option<u8>,
    label: Option<String>,
    kind: Option<String>,
    master: Option<u32>,
    up: bool,
}

impl Filter {
    fn parse(options: &Options, mut words: Words, kernel: &Kernel) -> Result<Self> {
        let mut filter = Self::default();
        while let Some(word) = words.next() {
            match word.as_str() {
                "to" => filter.to = Some(words.prefix("to", options.family)?),
                "scope" => {
                    let scope = words.value("scope")?;
                    if scope != "all" {
                        let number = names::value(&scope, names::SCOPES);
                        filter.scope = Some(number.ok_or_else(|| invalid(&scope, "scope"))?);
                    }
                }
                "up" => filter.up = true,
                "label" => filter.label = Some(words.value("label")?),
                "type" => filter.kind = Some(words.value("type")?),
                "master" => {
                    filter.master = Some(kernel.link(&words.value("master")?)?.index);
                }
                "dev" => filter.device = Some(words.value("dev")?),
                _ => filter.device = Some(word),
            }
        }
        Ok(filter)
    }

    /// Whether any address has to fit.
    fn is_about_addresses(&self) -> bool {
        self.to.is_some() || self.scope.is_some() || self.label.is_some()
    }

    fn accepts(&self, address: &Address, name: &str) -> bool {
        let label = address.label.as_deref().unwrap_or(name).as_bytes();
        self.to.is_none_or(|to| address.local.is_some_and(|local| to.contains(local)))
            && self.scope.is_none_or(|scope| scope == address.scope)
            && self
                .label
                .as_ref()
                .is_none_or(|wanted| glob::matches(wanted.as_bytes(), label, Flags::default()))
    }
}

/// An address of an interface.
struct Address {
    index: u32,
    family: u8,
    length: u8,
    scope: u8,
    flags: u32,
    local: Option<IpAddr>,
    peer: Option<IpAddr>,
    label: Option<String>,
    body: Vec<u8>,
}

impl Address {
    fn read(body: Vec<u8>) -> Option<Self> {
        let find = |kind| Attributes::find(&body, HEADER, kind);
        let (&family, &length) = (body.first()?, body.get(1)?);
        let peer = find(ADDRESS).and_then(rtnetlink::address);
        Some(Self {
            index: number(body.get(4..8)?)?,
            family,
            length,
            scope: body[3],
            flags: find(FLAGS).and_then(number).unwrap_or(u32::from(body[2])),
            local: find(LOCAL).and_then(rtnetlink::address).or(peer),
            peer,
            label: find(LABEL).map(text),
            body,
        })
    }
}

fn addresses(kernel: &Kernel, family: u8) -> Result<Vec<Address>> {
    let mut header = [0; HEADER];
    header[0] = family;
    let entries = kernel.dump(GET_ADDRESS, &header)?.into_iter().filter_map(Address::read);
    // IPv4 comes first, as the kernel itself lists them.
    let mut entries: Vec<Address> = entries.collect();
    isobox_applet::order::sort_by_key(&mut entries, |address| address.family != INET);
    Ok(entries)
}

pub(super) fn list(cx: &mut Context<'_>, options: &Options, words: Words) -> Result<Status> {
    let kernel = Kernel::open()?;
    let filter = Filter::parse(options, words, &kernel)?;
    let links = kernel.links()?;
    if let Some(device) = &filter.device {
        kernel.link(device)?;
    }
    let all = match options.family {
        PACKET => Vec::new(),
        family => addresses(&kernel, family)?,
    };
    for link in &links {
        let own: Vec<&Address> = all
            .iter()
            .filter(|address| address.index == link.index && filter.accepts(address, &link.name))
            .collect();
        let by_address =
            options.family != PACKET && (options.family != 0 || filter.is_about_addresses());
        if filter.device.as_ref().is_some_and(|device| *device != link.name)
            || filter.up && !link.is_up()
            || filter.kind.as_ref().is_some_and(|kind| *kind != link.kind().0)
            || filter.master.is_some_and(|master| Some(master) != link.number(link::MASTER))
            || by_address && own.is_empty()
        {
            continue;
        }
        if options.brief {
            show_brief(cx, options, link, &links, &own)?;
            continue;
        }
        // `ip -o address` is about addresses alone.
        if !options.oneline || options.family == PACKET {
            show_link(cx, options, link, &links)?;
        }
        for address in own {
            show_address(cx, options, address, &link.name)?;
        }
    }
    Ok(Status::SUCCESS)
}

const LINK_FLAGS: &[(u32, &str)] = &[
    (flags::LOOPBACK, "LOOPBACK"),
    (flags::BROADCAST, "BROADCAST"),
    (flags::POINT_TO_POINT, "POINTOPOINT"),
    (flags::MULTICAST, "MULTICAST"),
    (flags::NO_ARP, "NOARP"),
    (flags::UP, "UP"),
    (0x10000, "LOWER_UP"),
];

fn flags_text(link: &Link, below: Option<&Link>) -> String {
    let mut names = Vec::new();
    if link.is_up() && link.flags & flags::RUNNING == 0 {
        names.push("NO-CARRIER".to_owned());
    }
    let mut left = link.flags & !flags::RUNNING;
    for (flag, name) in LINK_FLAGS {
        if left & flag != 0 {
            names.push((*name).to_owned());
            left &= !flag;
        }
    }
    if left != 0 {
        names.push(format!("{left:x}"));
    }
    if below.is_some_and(|below| !below.is_up()) {
        names.push("M-DOWN".to_owned());
    }
    format!("<{}>", names.join(","))
}

/// `eth0`, or `eth0.1@eth0` where one lies on another.
fn full_name(link: &Link, links: &[Link]) -> String {
    match link.number(link::LINK) {
        None => link.name.clone(),
        Some(0) => format!("{}@NONE", link.name),
        Some(below) if link.attribute(link::LINK_NAMESPACE).is_some() => {
            format!("{}@if{below}", link.name)
        }
        Some(below) => format!("{}@{}", link.name, name_of(links, below)),
    }
}

fn state(link: &Link) -> &'static str {
    const STATES: [&str; 7] =
        ["UNKNOWN", "NOTPRESENT", "DOWN", "LOWERLAYERDOWN", "TESTING", "DORMANT", "UP"];
    let state = link.attribute(link::STATE).and_then(|value| value.first().copied()).unwrap_or(0);
    STATES.get(usize::from(state)).copied().unwrap_or("UNKNOWN")
}

fn show_link(cx: &mut Context<'_>, options: &Options, link: &Link, links: &[Link]) -> Result<()> {
    let below = link.number(link::LINK).filter(|index| *index != 0);
    let below = below.and_then(|index| links.iter().find(|link| link.index == index));
    let mut line =
        format!("{}: {}: {} ", link.index, full_name(link, links), flags_text(link, below));
    let mut add = |word: &str, value: Option<String>| {
        if let Some(value) = value {
            line.push_str(&format!("{word} {value} "));
        }
    };
    add("mtu", link.number(link::MTU).map(|mtu| mtu.to_string()));
    add("qdisc", link.attribute(link::QDISC).map(text));
    add("master", link.number(link::MASTER).map(|master| name_of(links, master)));
    add("state", Some(state(link).to_owned()));
    if let Some(length) = link.number(link::QUEUE_LENGTH).filter(|length| *length != 0) {
        line.push_str(&format!("qlen {length}"));
    }
    if matches!(options.family, 0 | PACKET) {
        line.push_str(&format!("{}    link/{} ", options.line_end(), hardware(link.hardware)));
        let shown = |bytes: &[u8]| match (link.hardware, rtnetlink::address(bytes)) {
            // Tunnels have the addresses of their ends.
            (768 | 776 | 778, Some(address)) => address.to_string(),
            _ => colons(bytes),
        };
        line.push_str(&link.attribute(link::ADDRESS).map(shown).unwrap_or_default());
        if let Some(other) = link.attribute(link::BROADCAST) {
            let peer = link.flags & flags::POINT_TO_POINT != 0;
            line.push_str(if peer { " peer " } else { " brd " });
            line.push_str(&shown(other));
        }
    }
    if options.statistics {
        let [
            rx_packets,
            tx_packets,
            rx_bytes,
            tx_bytes,
            rx_errors,
            tx_errors,
            rx_lost,
            tx_lost,
            multicast,
            collisions,
            ..,
        ] = link.statistics();
        let end = options.line_end();
        line.push_str(&format!(
            "{end}    RX:  bytes packets errors dropped  missed   mcast           {end}\
             {rx_bytes:>14} {rx_packets:>7} {rx_errors:>6} {rx_lost:>7} {:>7} {multicast:>7} {end}\
             {}TX:  bytes packets errors dropped carrier collsns           {end}\
             {tx_bytes:>14} {tx_packets:>7} {tx_errors:>6} {tx_lost:>7} {:>7} {collisions:>7} ",
            0, "    ", 0
        ));
    }
    writeln!(cx.stdout, "{line}")
}

fn hardware(kind: u16) -> String {
    const KINDS: &[(u16, &str)] = &[
        (1, "ether"),
        (32, "infiniband"),
        (256, "slip"),
        (512, "ppp"),
        (768, "ipip"),
        (769, "tunnel6"),
        (772, "loopback"),
        (776, "sit"),
        (778, "gre"),
        (801, "ieee802.11"),
        (0xffff, "void"),
    ];
    let known = KINDS.iter().find(|(number, _)| *number == kind);
    known.map_or_else(|| format!("[{kind}]"), |(_, name)| (*name).to_owned())
}

fn show_brief(
    cx: &mut Context<'_>,
    options: &Options,
    link: &Link,
    links: &[Link],
    addresses: &[&Address],
) -> Result<()> {
    let mut line = format!("{:<16} {:<14} ", full_name(link, links), state(link));
    if options.family == PACKET {
        let mac = link.attribute(link::ADDRESS).map(colons).unwrap_or_default();
        line.push_str(&format!("{mac} {} ", flags_text(link, None)));
    }
    for address in addresses {
        if let Some(local) = address.local {
            line.push_str(&format!("{local}/{} ", address.length));
        }
    }
    writeln!(cx.stdout, "{line}")
}

fn show_address(
    cx: &mut Context<'_>,
    options: &Options,
    address: &Address,
    name: &str,
) -> Result<()> {
    let find = |kind| Attributes::find(&address.body, HEADER, kind);
    let mut line = String::new();
    if options.oneline {
        line.push_str(&format!("{}: {name}", address.index));
    }
    line.push_str(if address.family == INET { "    inet " } else { "    inet6 " });
    if let Some(local) = address.local {
        line.push_str(&local.to_string());
        match address.peer.filter(|peer| *peer != local) {
            Some(peer) => line.push_str(&format!(" peer {peer}/{} ", address.length)),
            None => line.push_str(&format!("/{} ", address.length)),
        }
    }
    for (kind, word) in [(BROADCAST, "brd"), (ANYCAST, "any")] {
        if let Some(other) = find(kind).and_then(rtnetlink::address) {
            line.push_str(&format!("{word} {other} "));
        }
    }
    line.push_str(&format!("scope {} ", names::name(address.scope, names::SCOPES)));
    let mut left = address.flags;
    for (flag, word) in STATES {
        if left & flag != 0 {
            line.push_str(&format!("{word} "));
            left &= !flag;
        }
    }
    if left & PERMANENT == 0 {
        line.push_str("dynamic ");
    }
    if left & NO_PREFIX_ROUTE != 0 {
        line.push_str("noprefixroute ");
    }
    left &= !(PERMANENT | NO_PREFIX_ROUTE);
    if left != 0 {
        line.push_str(&format!("flags {left:02x} "));
    }
    line.push_str(address.label.as_deref().unwrap_or_default());
    if let Some(times) = find(LIFETIMES) {
        let time = |at: usize| match times.get(at..).and_then(number) {
            None | Some(FOREVER) => "forever".to_owned(),
            Some(seconds) => format!("{seconds}sec"),
        };
        let end = options.line_end();
        line.push_str(&format!("{end}       valid_lft {} preferred_lft {}", time(4), time(0)));
    }
    writeln!(cx.stdout, "{line}")
}

fn flush(options: &Options, mut words: Words) -> Result<Status> {
    if words.peek().is_none() {
        return Err(Error::usage("'flush' requires an argument"));
    }
    let kernel = Kernel::open()?;
    let filter = Filter::parse(options, words, &kernel)?;
    let device = filter.device.as_ref().map(|device| kernel.link(device)).transpose()?;
    let links = kernel.links()?;
    for address in addresses(&kernel, options.family)? {
        let name = name_of(&links, address.index);
        if device.as_ref().is_none_or(|device| device.index == address.index)
            && filter.accepts(&address, &name)
        {
            let outcome = kernel.change(DEL_ADDRESS, 0, |w| w.raw(&address.body));
            // Secondary addresses go with the first one of their subnet.
            if outcome.is_err() && address.flags & SECONDARY == 0 {
                outcome?;
            }
        }
    }
    Ok(Status::SUCCESS)
}

fn modify(options: &Options, mut words: Words, kind: u16, how: u16) -> Result<Status> {
    let kernel = Kernel::open()?;
    let wanted = options.family;
    let mut local = None;
    let mut peer = None;
    let mut device = None;
    let mut label = None;
    let mut broadcast = None;
    let mut anycast = None;
    let mut scope = None;
    let mut valid = None;
    let mut preferred = None;
    let mut extra_flags = 0;
    let lifetime = |words: &mut Words, name: &str| match words.peek() {
        Some("forever") => words.value(name).map(|_| FOREVER),
        _ => words.number(name),
    };
    while let Some(word) = words.next() {
        match word.as_str() {
            "peer" | "remote" => peer = Some(words.prefix("peer", wanted)?),
            "broadcast" | "brd" => broadcast = Some(words.value("broadcast")?),
            "anycast" => anycast = Some(words.address("anycast", wanted)?),
            "valid_lft" => valid = Some(lifetime(&mut words, "valid_lft")?),
            "preferred_lft" => preferred = Some(lifetime(&mut words, "preferred_lft")?),
            "scope" => {
                let name = words.value("scope")?;
                let number = names::value(&name, names::SCOPES);
                scope = Some(number.ok_or_else(|| invalid(&name, "scope"))?);
            }
            "dev" => device = Some(words.value("dev")?),
            "label" => label = Some(words.value("label")?),
            "noprefixroute" => extra_flags |= NO_PREFIX_ROUTE,
            "nodad" => extra_flags |= 2,
            _ => {
                let text = if word == "local" { words.value("local")? } else { word };
                if local.replace(Prefix::parse(&text, wanted)?).is_some() {
                    return Err(Error::message(format!("duplicate \"local\": \"{text}\"")));
                }
            }
        }
    }
    let device = device.ok_or_else(|| Error::status("need \"dev IFACE\"".to_owned(), 1))?;
    if let Some(label) = label.as_ref().filter(|label| !label.starts_with(&device)) {
        let text = format!("\"dev\" ({device}) must match \"label\" ({label})");
        return Err(Error::message(text));
    }
    let no_address = || Error::message("need an address");
    let own = local.or(peer).ok_or_else(no_address)?;
    let address = own.address.ok_or_else(no_address)?;
    let length = peer.and_then(|peer| peer.bits).unwrap_or(own.length());
    let removes = kind == DEL_ADDRESS;
    let broadcast = broadcast_address(broadcast.as_deref(), peer.unwrap_or(own), length)?;
    let index = kernel.link(&device)?.index;
    if valid == Some(0) {
        return Err(Error::message("valid_lft is zero"));
    }
    if valid.unwrap_or(FOREVER) < preferred.unwrap_or(0) {
        return Err(Error::message("preferred_lft is greater than valid_lft"));
    }
    kernel.change(kind, how, |w| {
        let is_loopback = matches!(address, IpAddr::V4(address) if address.is_loopback());
        let default_scope = if is_loopback && !removes { 254 } else { 0 };
        let mut header = [0; HEADER];
        header[0] = family(address);
        header[1] = length;
        header[3] = scope.unwrap_or(default_scope);
        header[4..].copy_from_slice(&index.to_ne_bytes());
        w.raw(&header);
        if let Some(local) = local.and_then(|local| local.address) {
            w.put(LOCAL, &octets(local));
        }
        let other = peer.and_then(|peer| peer.address);
        if let Some(other) = other.or(Some(address).filter(|_| !removes)) {
            w.put(ADDRESS, &octets(other));
        }
        if let Some(broadcast) = broadcast.filter(|_| !removes) {
            w.put(BROADCAST, &octets(broadcast));
        }
        if let Some(anycast) = anycast {
            w.put(ANYCAST, &octets(anycast));
        }
        if let Some(label) = &label {
            w.put_text(LABEL, label);
        }
        if extra_flags != 0 {
            w.put_u32(FLAGS, extra_flags);
        }
        if valid.is_some() || preferred.is_some() {
            let times = [preferred.unwrap_or(FOREVER), valid.unwrap_or(FOREVER), 0, 0];
            w.put(LIFETIMES, &times.map(u32::to_ne_bytes).concat());
        }
    })?;
    Ok(Status::SUCCESS)
}

/// `+` sets the host's bits, `-` clears them.
fn broadcast_address(word: Option<&str>, prefix: Prefix, length: u8) -> Result<Option<IpAddr>> {
    let Some(word) = word else { return Ok(None) };
    if word != "+" && word != "-" {
        return Prefix::parse(word, 0).map(|broadcast| broadcast.address);
    }
    let Some(IpAddr::V4(address)) = prefix.address else {
        return Err(Error::message("broadcast can be set only for IPv4 addresses"));
    };
    let mask = rtnetlink::mask(length).to_bits();
    let bits = if word == "+" { address.to_bits() | !mask } else { address.to_bits() & mask };
    Ok((length <= 30).then(|| Ipv4Addr::from_bits(bits).into()))
}
