//! `route`: the table of routes, in the words of the old tools.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use isopod_netlink::{CREATE, EXCLUSIVE};

use crate::connection::resolve_one;
use crate::prefix::Prefix;
use crate::rtnetlink::{DEL_ROUTE, Kernel, NEW_ROUTE, family, mask_bits, octets};

/// The `route` applet, which shows and changes the routing table.
pub(crate) const ROUTE: Applet = Applet::new(
    "route",
    route,
    "[-ne] [-A inet[6]] [{add|del} [-net|-host] TARGET [netmask MASK]\n\
     \t[gw GATEWAY] [metric N] [mss BYTES] [window BYTES] [reject] [IFACE]]\n\n\
     List, add or delete IP routes\n\n\
     \t-n\tDon't resolve names\n\
     \t-e\tExtended information\n\
     \t-A inet[6]\tSelect address family",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("+A:ne46", "inet6:6 inet:4 numeric:n");

fn route(cx: &mut Context<'_>) -> Result<Status> {
    let mut v6 = false;
    let mut numeric = false;
    let mut extended = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'n' => numeric = true,
            'e' => extended = true,
            '4' => v6 = false,
            '6' => v6 = true,
            'A' => {
                v6 = match arguments.text()?.as_str() {
                    "inet" => false,
                    "inet6" => true,
                    _ => return Err(Error::usage("")),
                }
            }
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words: Vec<String> =
        arguments.operands().iter().map(|word| word.to_string_lossy().into_owned()).collect();
    match words.split_first() {
        None if v6 => show_v6(cx)?,
        None => show(cx, numeric, extended)?,
        Some((verb, rest)) => {
            let verb = match verb.as_str() {
                "add" => NEW_ROUTE,
                "del" | "delete" => DEL_ROUTE,
                _ => return Err(Error::usage("")),
            };
            change(verb, rest, v6)?;
        }
    }
    Ok(Status::SUCCESS)
}

/// Letters of flags, by their bits.
const FLAGS: &[(u32, char)] =
    &[(2, 'G'), (4, 'H'), (8, 'R'), (0x10, 'D'), (0x20, 'M'), (0x40000, 'A'), (0x0100_0000, 'C')];
const REJECT: u32 = 0x200;

fn letters(flags: u32) -> String {
    let first = if flags & REJECT != 0 { '!' } else { 'U' };
    let others = FLAGS.iter().filter(|(bit, _)| flags & bit != 0).map(|(_, letter)| *letter);
    std::iter::once(first).chain(others).collect()
}

/// The table of IPv4, with the columns of `netstat` or those of `route`.
pub(crate) fn show(cx: &mut Context<'_>, numeric: bool, of_netstat: bool) -> Result<()> {
    let columns = if of_netstat { "  MSS Window  irtt" } else { "Metric Ref    Use" };
    writeln!(
        cx.stdout,
        "Kernel IP routing table\n\
         Destination     Gateway         Genmask         Flags {columns} Iface"
    )?;
    let text = fs::read_to_string("/proc/net/route")
        .map_err(|error| Error::path("/proc/net/route", error))?;
    for line in text.lines().skip(1) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [name, target, gateway, flags, references, uses, metric, mask, mtu, window, irtt] =
            words[..]
        else {
            continue;
        };
        // Addresses are in the network's order, written as numbers of the machine's.
        let address = |text| {
            u32::from_str_radix(text, 16)
                .map_or(Ipv4Addr::UNSPECIFIED, |number| Ipv4Addr::from(number.to_ne_bytes()))
        };
        let flags = u32::from_str_radix(flags, 16).unwrap_or(0);
        if flags & 1 == 0 {
            continue;
        }
        let named = |address: Ipv4Addr, nothing: &str, is_host: bool| {
            if numeric {
                return address.to_string();
            }
            if address.is_unspecified() {
                return nothing.to_owned();
            }
            let name = is_host.then(|| isopod_dns::name_of(address.into())).flatten();
            name.unwrap_or_else(|| address.to_string())
        };
        let mask = address(mask);
        let target = named(address(target), "default", mask == Ipv4Addr::BROADCAST);
        let gateway = named(address(gateway), "*", true);
        write!(
            cx.stdout,
            "{target:<15.15} {gateway:<15.15} {:<16}{:<6}",
            mask.to_string(),
            letters(flags)
        )?;
        if of_netstat {
            writeln!(cx.stdout, "{mtu:>5} {window:<5} {irtt:>6} {name}")?;
        } else {
            writeln!(cx.stdout, "{metric:<6} {references:<2} {uses:>7} {name}")?;
        }
    }
    Ok(())
}

fn show_v6(cx: &mut Context<'_>) -> Result<()> {
    writeln!(
        cx.stdout,
        "Kernel IPv6 routing table\n{:<44}{:<40}Flags Metric Ref    Use Iface",
        "Destination", "Next Hop"
    )?;
    let file = "/proc/net/ipv6_route";
    let text = fs::read_to_string(file).map_err(|error| Error::path(file, error))?;
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [target, length, _, _, hop, metric, references, uses, flags, name] = words[..] else {
            continue;
        };
        let address = |text| Ipv6Addr::from(u128::from_str_radix(text, 16).unwrap_or(0));
        let number = |text| u32::from_str_radix(text, 16).unwrap_or(0);
        writeln!(
            cx.stdout,
            "{:<43} {:<39} {:<5} {:<6} {:<2} {:>7} {name:<8}",
            format!("{}/{}", address(target), number(length)),
            address(hop).to_string(),
            letters(number(flags)),
            number(metric).cast_signed(),
            number(references),
            number(uses)
        )?;
    }
    Ok(())
}

fn change(verb: u16, words: &[String], v6: bool) -> Result<()> {
    let kernel = Kernel::open()?;
    let mut words = words.iter().map(String::as_str).peekable();
    let kind = words.next_if(|word| matches!(*word, "-net" | "-host"));
    let target = words.next().ok_or_else(|| Error::usage(""))?;
    let mut gateway = None;
    let mut mask = None;
    let mut device = None;
    let mut reject = false;
    let mut numbers = Vec::new();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| Error::usage(format!("'{word}' what?")));
        let invalid = |text: &str| Error::message(format!("invalid argument '{text}' to '{word}'"));
        match word {
            "metric" | "mss" | "window" | "irtt" => {
                let text = value()?;
                numbers.push((word, text.parse::<u32>().map_err(|_| invalid(text))?));
            }
            "gw" | "gateway" => gateway = Some(resolve_one(value()?, Some(v6))?),
            "netmask" => {
                let text = value()?;
                let bits = text.parse().ok().and_then(mask_bits);
                mask = Some(bits.ok_or_else(|| Error::message(format!("bogus netmask {text}")))?);
            }
            "reject" => reject = true,
            "mod" | "dyn" | "reinstate" => {}
            "dev" | "device" => device = Some(value()?),
            name => device = Some(name),
        }
    }
    let whole = if v6 { 128 } else { 32 };
    let mut prefix = match Prefix::parse(target, if v6 { 10 } else { 2 }) {
        Ok(prefix) => prefix,
        Err(_) => Prefix { address: Some(resolve_one(target, Some(v6))?), bits: None },
    };
    if prefix.address.is_some_and(|address| address.is_unspecified()) && prefix.bits.is_none() {
        prefix = Prefix { address: None, bits: Some(0) };
    }
    let length = match (prefix.bits.or(mask), prefix.address) {
        (Some(length), _) => length,
        (None, Some(IpAddr::V4(address))) if kind == Some("-net") => class_length(address),
        _ => whole,
    };
    if kind == Some("-host") && length != whole {
        return Err(Error::message("netmask doesn't make sense with host route"));
    }
    if let Some(IpAddr::V4(address)) = prefix.address
        && address.to_bits() & !crate::rtnetlink::mask(length).to_bits() != 0
    {
        return Err(Error::message("netmask and route address conflict"));
    }
    let device = device.map(|device| kernel.link(device)).transpose()?;
    let how = if verb == NEW_ROUTE { CREATE | EXCLUSIVE } else { 0 };
    kernel.change(verb, how, |w| {
        let scope = match (verb == DEL_ROUTE, gateway.is_some() || reject) {
            (true, _) => 255,
            (false, true) => 0,
            (false, false) => 253,
        };
        let kind = match (reject, verb == DEL_ROUTE) {
            (true, _) => 7,
            (false, true) => 0,
            (false, false) => 1,
        };
        let protocol = if verb == DEL_ROUTE { 0 } else { 3 };
        let of = if v6 { IpAddr::from(Ipv6Addr::UNSPECIFIED) } else { [0; 4].into() };
        w.raw(&[family(of), length, 0, 0, 254, protocol, scope, kind, 0, 0, 0, 0]);
        if let Some(address) = prefix.address {
            w.put(1, &octets(address));
        }
        if let Some(gateway) = gateway {
            w.put(5, &octets(gateway));
        }
        if let Some(device) = &device {
            w.put_u32(4, device.index);
        }
        for (name, number) in &numbers {
            match *name {
                "metric" => w.put_u32(6, *number),
                "mss" => w.nest(8, |w| w.put_u32(8, *number)),
                "window" => w.nest(8, |w| w.put_u32(3, *number)),
                _ => {}
            }
        }
    })
}

/// The length of a network's address before there were masks.
pub(crate) fn class_length(address: Ipv4Addr) -> u8 {
    match address.octets()[0] {
        0 if address.is_unspecified() => 0,
        0..=127 => 8,
        128..=191 => 16,
        192..=223 => 24,
        _ => 32,
    }
}
