//! `ip route`: shows and changes the routing tables.

use std::net::IpAddr;

use isobox_applet::{Context, Error, Result, Status};
use isopod_netlink::{APPEND, Attributes, CREATE, EXCLUSIVE, REPLACE, Writer, number};

use super::words::{Words, find, invalid, keyword};
use super::{Options, names};
use crate::prefix::Prefix;
use crate::rtnetlink::{
    self, DEL_ROUTE, GET_ROUTE, INET, INET6, Kernel, Link, NEW_ROUTE, family, name_of, octets,
};

const HEADER: usize = 12;
const DESTINATION: u16 = 1;
const SOURCE: u16 = 2;
const FROM_INTERFACE: u16 = 3;
const TO_INTERFACE: u16 = 4;
const GATEWAY: u16 = 5;
const PRIORITY: u16 = 6;
const PREFERRED_SOURCE: u16 = 7;
const METRICS: u16 = 8;
const MULTIPATH: u16 = 9;
const CACHE_INFO: u16 = 12;
const TABLE: u16 = 15;
const MAIN: u32 = 254;
const CLONED: u32 = 0x200;
const ON_LINK: u32 = 4;

pub(super) fn run(cx: &mut Context<'_>, options: &Options, mut words: Words) -> Result<Status> {
    let Some(verb) = words.next() else {
        return list(cx, options, words, false);
    };
    let verbs = [
        "add", "append", "change", "chg", "delete", "get", "list", "show", "prepend", "replace",
        "test", "flush",
    ];
    match keyword(&verb, &verbs) {
        Some("add") => modify(options, words, NEW_ROUTE, CREATE | EXCLUSIVE),
        Some("append") => modify(options, words, NEW_ROUTE, CREATE | APPEND),
        Some("change" | "chg") => modify(options, words, NEW_ROUTE, REPLACE),
        Some("prepend") => modify(options, words, NEW_ROUTE, CREATE),
        Some("replace") => modify(options, words, NEW_ROUTE, CREATE | REPLACE),
        Some("test") => modify(options, words, NEW_ROUTE, EXCLUSIVE),
        Some("delete") => modify(options, words, DEL_ROUTE, 0),
        Some("get") => get(cx, options, words),
        Some("flush") => list(cx, options, words, true),
        Some(_) => list(cx, options, words, false),
        None => Err(invalid(&verb, "ip")),
    }
}

/// A route.
struct Route {
    family: u8,
    length: u8,
    source_length: u8,
    protocol: u8,
    scope: u8,
    kind: u8,
    flags: u32,
    table: u32,
    body: Vec<u8>,
}

impl Route {
    fn read(body: Vec<u8>) -> Option<Self> {
        let head = body.get(..HEADER)?;
        let table = Attributes::find(&body, HEADER, TABLE).and_then(number);
        Some(Self {
            family: head[0],
            length: head[1],
            source_length: head[2],
            protocol: head[5],
            scope: head[6],
            kind: head[7],
            flags: number(&head[8..])?,
            table: table.unwrap_or(u32::from(head[4])),
            body,
        })
    }

    fn find(&self, kind: u16) -> Option<&[u8]> {
        Attributes::find(&self.body, HEADER, kind)
    }

    fn address(&self, kind: u16) -> Option<IpAddr> {
        self.find(kind).and_then(rtnetlink::address)
    }

    fn number(&self, kind: u16) -> Option<u32> {
        self.find(kind).and_then(number)
    }
}

/// A filter for routes.
struct Filter {
    /// Nothing: all tables. `u32::MAX`: the cache.
    table: Option<u32>,
    protocol: Option<u8>,
    scope: Option<u8>,
    kind: Option<u8>,
    via: Option<Prefix>,
    to_interface: Option<u32>,
    /// The destination is in this prefix, and in no smaller one than that.
    root: Option<Prefix>,
    matching: Option<Prefix>,
    exact: Option<Prefix>,
}

const CACHE: u32 = u32::MAX;

impl Filter {
    fn parse(options: &Options, mut words: Words, kernel: &Kernel) -> Result<Self> {
        let mut filter = Self {
            table: Some(MAIN),
            protocol: None,
            scope: None,
            kind: None,
            via: None,
            to_interface: None,
            root: None,
            matching: None,
            exact: None,
        };
        let family = options.family;
        let keywords = [
            "protocol", "dev", "oif", "via", "table", "cache", "to", "scope", "type", "root",
            "match", "exact",
        ];
        let named = |words: &mut Words, what: &'static str, table| {
            let word = words.value(what)?;
            match word.as_str() {
                "all" => Ok(None),
                _ => names::value(&word, table).ok_or_else(|| invalid(&word, what)).map(Some),
            }
        };
        while let Some(word) = words.next() {
            match keyword(&word, &keywords) {
                Some("protocol") => {
                    filter.protocol = named(&mut words, "protocol", names::PROTOCOLS)?;
                }
                Some("scope") => filter.scope = named(&mut words, "scope", names::SCOPES)?,
                Some("type") => filter.kind = named(&mut words, "type", names::KINDS)?,
                Some("dev" | "oif") => {
                    filter.to_interface = Some(kernel.link(&words.value("dev")?)?.index);
                }
                Some("via") => filter.via = Some(words.prefix("via", family)?),
                Some("cache") => filter.table = Some(CACHE),
                Some("table") => {
                    let word = words.value("table")?;
                    filter.table = match word.as_str() {
                        "all" => None,
                        "cache" => Some(CACHE),
                        _ => Some(
                            names::table_number(&word).ok_or_else(|| invalid(&word, "table"))?,
                        ),
                    };
                }
                Some("root") => filter.root = Some(words.prefix("root", family)?),
                Some("match") => filter.matching = Some(words.prefix("match", family)?),
                Some("exact") => filter.exact = Some(words.prefix("exact", family)?),
                Some("to") => {}
                _ => filter.exact = Some(Prefix::parse(&word, family)?),
            }
        }
        Ok(filter)
    }

    fn accepts(&self, route: &Route) -> bool {
        let cloned = route.flags & CLONED != 0;
        let own = Prefix { address: route.address(DESTINATION), bits: Some(route.length) };
        let unspecified = |prefix: Prefix| prefix.address.is_none();
        // `default` stands for the route without a destination.
        let fits = |prefix: Prefix, wider: bool| match (prefix.address, own.address) {
            (None, address) => address.is_none() || wider,
            (Some(_), None) => false,
            (Some(_), Some(address)) => prefix.contains(address),
        };
        match self.table {
            None => {}
            Some(CACHE) if cloned => {}
            Some(table) if table == route.table && !cloned => {}
            Some(_) => return false,
        }
        self.protocol.is_none_or(|protocol| protocol == route.protocol)
            && self.scope.is_none_or(|scope| scope == route.scope)
            && self.kind.is_none_or(|kind| kind == route.kind)
            && self.to_interface.is_none_or(|index| Some(index) == route.number(TO_INTERFACE))
            && self.via.is_none_or(|via| {
                route.address(GATEWAY).is_some_and(|gateway| via.contains(gateway))
            })
            && self.root.is_none_or(|root| root.length() <= route.length && fits(root, true))
            && self.matching.is_none_or(|inner| {
                unspecified(own)
                    || inner.address.is_some_and(|address| {
                        inner.length() >= route.length && own.contains(address)
                    })
            })
            && self.exact.is_none_or(|exact| exact.length() == route.length && fits(exact, false))
    }
}

fn list(cx: &mut Context<'_>, options: &Options, mut words: Words, flush: bool) -> Result<Status> {
    if flush && words.peek().is_none() {
        return Err(Error::usage("'ip route flush' requires an argument"));
    }
    let kernel = Kernel::open()?;
    let filter = Filter::parse(options, words, &kernel)?;
    // All tables are those of both families.
    let family = match options.family {
        0 if filter.table.is_some() => INET,
        family => family,
    };
    if flush && filter.table == Some(CACHE) && family != INET6 {
        let file = "/proc/sys/net/ipv4/route/flush";
        std::fs::write(file, "-1").map_err(|error| Error::path(file, error))?;
        return Ok(Status::SUCCESS);
    }
    let mut header = [0; HEADER];
    header[0] = family;
    let links = kernel.links()?;
    for route in kernel.dump(GET_ROUTE, &header)?.into_iter().filter_map(Route::read) {
        if !filter.accepts(&route) {
            continue;
        }
        if flush {
            kernel.change(DEL_ROUTE, 0, |w| w.raw(&route.body))?;
        } else {
            let shown =
                RouteFormat { tables: filter.table.is_none(), scope: filter.scope.is_none() };
            show(cx, options, &route, &links, shown)?;
        }
    }
    Ok(Status::SUCCESS)
}

#[derive(Clone, Copy)]
struct RouteFormat {
    tables: bool,
    scope: bool,
}

fn show(
    cx: &mut Context<'_>,
    options: &Options,
    route: &Route,
    links: &[Link],
    shown: RouteFormat,
) -> Result<()> {
    let whole = if route.family == INET6 { 128 } else { 32 };
    let with_length = |address: IpAddr, length: u8| match length {
        length if length == whole => address.to_string(),
        length => format!("{address}/{length}"),
    };
    let mut line = String::new();
    if route.kind != 1 {
        line.push_str(&format!("{} ", names::name(route.kind, names::KINDS)));
    }
    line.push_str(&match route.address(DESTINATION) {
        Some(address) => with_length(address, route.length),
        None if route.length != 0 => format!("0/{}", route.length),
        None => "default".to_owned(),
    });
    line.push(' ');
    if let Some(source) = route.address(SOURCE) {
        line.push_str(&format!("from {} ", with_length(source, route.source_length)));
    }
    let mut add = |word: &str, value: Option<String>| {
        if let Some(value) = value {
            line.push_str(&format!("{word} {value} "));
        }
    };
    add("via", route.address(GATEWAY).map(|gateway| gateway.to_string()));
    add("dev", route.number(TO_INTERFACE).map(|index| name_of(links, index)));
    let other_table = shown.tables && route.table != 0 && route.table != MAIN;
    add("table", other_table.then(|| names::table_name(route.table)));
    let scoped = route.scope != 0 && shown.scope && route.flags & CLONED == 0;
    add("scope", scoped.then(|| names::name(route.scope, names::SCOPES)));
    add(" src", route.address(PREFERRED_SOURCE).map(|source| source.to_string()));
    add(" metric", route.number(PRIORITY).map(|metric| metric.to_string()));
    for (flag, word) in [(1, "dead "), (ON_LINK, "onlink "), (2, "pervasive "), (0x100, "notify ")]
    {
        if route.flags & flag != 0 {
            line.push_str(word);
        }
    }
    if let Some(metrics) = route.find(METRICS) {
        for (kind, word) in [(2, "mtu"), (8, "advmss")] {
            if let Some(value) = Attributes::find(metrics, 0, kind).and_then(number) {
                line.push_str(&format!(" {word} {value} "));
            }
        }
    }
    if route.family == INET6 {
        cache_info(&mut line, options, route);
    }
    if let Some(index) = route.number(FROM_INTERFACE) {
        line.push_str(&format!(" iif {}", name_of(links, index)));
    }
    for hop in hops(route.find(MULTIPATH).unwrap_or_default()) {
        let via = hop.via.map(|via| format!(" via {via}")).unwrap_or_default();
        let end = options.line_end();
        let name = name_of(links, hop.index);
        line.push_str(&format!("{end}\tnexthop{via}  dev {name} weight {}", hop.weight));
    }
    writeln!(cx.stdout, "{line}")
}

fn cache_info(line: &mut String, options: &Options, route: &Route) {
    let info = route.find(CACHE_INFO).unwrap_or_default();
    let expires = info.get(8..).and_then(number).unwrap_or(0);
    let error = info.get(12..).and_then(number).unwrap_or(0).cast_signed();
    if route.flags & CLONED != 0 {
        line.push_str(&format!("{}    cache ", options.line_end()));
    }
    if expires != 0 {
        line.push_str(&format!(" expires {}sec", expires / 100));
    }
    if error != 0 {
        line.push_str(&format!(" error {error}"));
    }
}

/// One of several ways of a route.
struct Hop {
    index: u32,
    weight: u32,
    via: Option<IpAddr>,
}

fn hops(mut bytes: &[u8]) -> Vec<Hop> {
    let mut hops = Vec::new();
    while bytes.len() >= 8 {
        let length = usize::from(u16::from_ne_bytes([bytes[0], bytes[1]]));
        let Some(hop) = bytes.get(..length).filter(|_| length >= 8) else { break };
        hops.push(Hop {
            index: number(&hop[4..]).unwrap_or(0),
            weight: u32::from(hop[3]) + 1,
            via: Attributes::find(hop, 8, GATEWAY).and_then(rtnetlink::address),
        });
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    hops
}

fn modify(options: &Options, mut words: Words, verb: u16, how: u16) -> Result<Status> {
    let kernel = Kernel::open()?;
    let removes = verb == DEL_ROUTE;
    let mut family_of_route = options.family;
    let mut kind = None;
    let mut scope = None;
    let mut flags = 0u32;
    let mut has_gateway = false;
    let mut protocol = 3;
    let mut table = MAIN;
    let mut length = 0;
    let mut seen = false;
    let mut attributes = Writer::default();
    let mut metrics = Writer::default();
    let mut locked = 0;
    let mut multipath = Writer::default();
    let keywords = [
        "src",
        "via",
        "mtu",
        "advmss",
        "scope",
        "protocol",
        "table",
        "dev",
        "oif",
        "to",
        "metric",
        "preference",
        "onlink",
        "nexthop",
    ];
    let named = |words: &mut Words, what: &'static str, table| {
        let word = words.value(what)?;
        names::value(&word, table).ok_or_else(|| invalid(&word, what))
    };
    while let Some(word) = words.next() {
        match keyword(&word, &keywords) {
            Some("src") => {
                let source = words.address("src", family_of_route)?;
                family_of_route = family(source);
                attributes.put(PREFERRED_SOURCE, &octets(source));
            }
            Some("via") => {
                if matches!(words.peek(), Some("inet" | "inet6")) {
                    words.next();
                }
                let gateway = words.address("via", family_of_route)?;
                family_of_route = family(gateway);
                has_gateway = true;
                attributes.put(GATEWAY, &octets(gateway));
            }
            Some(name @ ("mtu" | "advmss")) => {
                let which = if name == "mtu" { 2 } else { 8 };
                if words.peek() == Some("lock") {
                    words.next();
                    locked |= 1 << which;
                }
                metrics.put_u32(which, words.number(name)?);
            }
            Some("scope") => scope = Some(named(&mut words, "scope", names::SCOPES)?),
            Some("protocol") => protocol = named(&mut words, "protocol", names::PROTOCOLS)?,
            Some("table") => {
                let word = words.value("table")?;
                table = names::table_number(&word).ok_or_else(|| invalid(&word, "table"))?;
            }
            Some("dev" | "oif") => {
                attributes.put_u32(TO_INTERFACE, kernel.link(&words.value("dev")?)?.index);
            }
            Some("metric" | "preference") => {
                attributes.put_u32(PRIORITY, words.number("metric")?);
            }
            Some("onlink") => flags |= ON_LINK,
            Some("nexthop") => {
                next_hops(&kernel, &mut multipath, &mut words, family_of_route)?;
            }
            word_of_destination => {
                let mut text =
                    if word_of_destination == Some("to") { words.value("to")? } else { word };
                if !text.starts_with(|c: char| c.is_ascii_digit())
                    && let Some(found) = find(&text, names::KINDS)
                {
                    kind = Some(found);
                    text = words.value(&text)?;
                }
                if std::mem::replace(&mut seen, true) {
                    return Err(Error::message(format!("duplicate \"to\": \"{text}\"")));
                }
                let prefix = Prefix::parse(&text, family_of_route)?;
                length = prefix.length();
                if let Some(address) = prefix.address {
                    family_of_route = family(address);
                    attributes.put(DESTINATION, &octets(address));
                }
            }
        }
    }
    let kind = kind.unwrap_or(u8::from(!removes));
    let scope = scope.unwrap_or(match kind {
        2 | 10 => 254,
        3..=5 => 253,
        0 | 1 if removes => 255,
        0 | 1 if !has_gateway && multipath.bytes().is_empty() => 253,
        _ => 0,
    });
    kernel.change(verb, how, |w| {
        let short_table = u8::try_from(table).unwrap_or(0);
        let protocol = if removes { 0 } else { protocol };
        let family = if family_of_route == 0 { INET } else { family_of_route };
        w.raw(&[family, length, 0, 0, short_table, protocol, scope, kind]);
        w.raw(&flags.to_ne_bytes());
        if short_table == 0 {
            w.put_u32(TABLE, table);
        }
        w.raw(attributes.bytes());
        if locked != 0 {
            metrics.put_u32(1, locked);
        }
        if !metrics.bytes().is_empty() {
            w.nest(METRICS, |w| w.raw(metrics.bytes()));
        }
        if !multipath.bytes().is_empty() {
            w.put(MULTIPATH, multipath.bytes());
        }
    })?;
    Ok(Status::SUCCESS)
}

/// `via ADDRESS dev IFACE weight NUMBER [nexthop …]…`
fn next_hops(kernel: &Kernel, all: &mut Writer, words: &mut Words, family: u8) -> Result<()> {
    loop {
        let mut via = None;
        let mut index = 0;
        let mut weight = 1;
        let mut more = false;
        while let Some(word) = words.next() {
            match word.as_str() {
                "via" => via = Some(words.address("via", family)?),
                "dev" => index = kernel.link(&words.value("dev")?)?.index,
                "weight" => weight = words.number("weight")?.clamp(1, 256),
                "nexthop" => {
                    more = true;
                    break;
                }
                _ => return Err(invalid(&word, "nexthop")),
            }
        }
        let mut attributes = Writer::default();
        if let Some(via) = via {
            attributes.put(GATEWAY, &octets(via));
        }
        let length = (8 + attributes.bytes().len()) as u16;
        let [low, high] = length.to_ne_bytes();
        all.raw(&[low, high, 0, (weight - 1) as u8]);
        all.raw(&index.to_ne_bytes());
        all.raw(attributes.bytes());
        if !more {
            return Ok(());
        }
    }
}

fn get(cx: &mut Context<'_>, options: &Options, mut words: Words) -> Result<Status> {
    let kernel = Kernel::open()?;
    let mut attributes = Writer::default();
    let mut target = None;
    let mut source_length = 0;
    while let Some(word) = words.next() {
        match word.as_str() {
            "from" => {
                let source = words.prefix("from", options.family)?;
                source_length = source.length();
                if let Some(address) = source.address {
                    attributes.put(SOURCE, &octets(address));
                }
            }
            "iif" => attributes.put_u32(FROM_INTERFACE, kernel.link(&words.value("iif")?)?.index),
            "oif" | "dev" => {
                attributes.put_u32(TO_INTERFACE, kernel.link(&words.value("dev")?)?.index);
            }
            _ => {
                let text = if word == "to" { words.value("to")? } else { word };
                target = Some(Prefix::parse(&text, options.family)?);
            }
        }
    }
    let none = || Error::message("need at least destination address");
    let target = target.ok_or_else(none)?;
    let address = target.address.ok_or_else(none)?;
    let body = kernel.ask(GET_ROUTE, |w| {
        let mut header = [0; HEADER];
        header[..3].copy_from_slice(&[family(address), target.length(), source_length]);
        w.raw(&header);
        w.put(DESTINATION, &octets(address));
        w.raw(attributes.bytes());
    })?;
    if let Some(route) = body.and_then(Route::read) {
        let shown = RouteFormat { tables: true, scope: true };
        show(cx, options, &route, &kernel.links()?, shown)?;
    }
    Ok(Status::SUCCESS)
}
