//! `ip rule`: shows and changes the routing policy rules.

use isobox_applet::{Context, Error, Result, Status};
use isopod_netlink::{Attributes, CREATE, EXCLUSIVE, Writer, number, text};

use super::words::{Words, find, invalid, keyword, parse_number};
use super::{Options, names};
use crate::rtnetlink::{self, DEL_RULE, GET_RULE, INET, INET6, Kernel, NEW_RULE, family, octets};

const HEADER: usize = 12;
const TO: u16 = 1;
const FROM: u16 = 2;
const FROM_INTERFACE: u16 = 3;
const PRIORITY: u16 = 6;
const MARK: u16 = 10;
const SUPPRESS_GROUP: u16 = 13;
const SUPPRESS_LENGTH: u16 = 14;
const TABLE: u16 = 15;
const MARK_MASK: u16 = 16;
const TO_INTERFACE: u16 = 17;

pub(super) fn run(cx: &mut Context<'_>, options: &Options, mut words: Words) -> Result<Status> {
    let Some(verb) = words.next() else {
        return list(cx, options);
    };
    match keyword(&verb, &["add", "delete", "list", "show", "flush"]) {
        Some("add") => modify(options, words, NEW_RULE),
        Some("delete") => modify(options, words, DEL_RULE),
        Some("flush") => flush(options),
        Some(_) if words.peek().is_none() => list(cx, options),
        Some(_) => Err(Error::message("\"rule show\" needs no arguments")),
        None => Err(invalid(&verb, "ip")),
    }
}

fn rules(kernel: &Kernel, options: &Options) -> Result<Vec<Vec<u8>>> {
    let mut header = [0; HEADER];
    header[0] = if options.family == 0 { INET } else { options.family };
    let mut rules = kernel.dump(GET_RULE, &header)?;
    rules.retain(|body| body.len() >= HEADER);
    Ok(rules)
}

fn flush(options: &Options) -> Result<Status> {
    let kernel = Kernel::open()?;
    for body in rules(&kernel, options)? {
        // The first rule leads to the machine's own addresses.
        if Attributes::find(&body, HEADER, PRIORITY).and_then(number).unwrap_or(0) != 0 {
            kernel.change(DEL_RULE, 0, |w| w.raw(&body))?;
        }
    }
    Ok(Status::SUCCESS)
}

fn list(cx: &mut Context<'_>, options: &Options) -> Result<Status> {
    let kernel = Kernel::open()?;
    for body in rules(&kernel, options)? {
        let find = |kind| Attributes::find(&body, HEADER, kind);
        let value = |kind| find(kind).and_then(number);
        let whole = if body[0] == INET6 { 128 } else { 32 };
        let prefix = |kind, length: u8| {
            let address = find(kind).and_then(rtnetlink::address)?;
            Some(if length == whole { address.to_string() } else { format!("{address}/{length}") })
        };
        let mut line = format!(
            "{}:\tfrom {} ",
            value(PRIORITY).unwrap_or(0),
            prefix(FROM, body[2]).unwrap_or_else(|| "all".to_owned())
        );
        let mut add = |word: &str, value: Option<String>| {
            if let Some(value) = value {
                line.push_str(&format!("{word} {value} "));
            }
        };
        add("to", prefix(TO, body[1]));
        add("tos", (body[3] != 0).then(|| format!("{:#04x}", body[3])));
        add(
            "fwmark",
            value(MARK).map(|mark| match value(MARK_MASK) {
                None | Some(u32::MAX) => format!("{mark:#x}"),
                Some(mask) => format!("{mark:#x}/{mask:#x}"),
            }),
        );
        add("iif", find(FROM_INTERFACE).map(text));
        add("oif", find(TO_INTERFACE).map(text));
        let table = value(TABLE).unwrap_or(u32::from(body[4]));
        add("lookup", (table != 0).then(|| names::table_name(table)));
        for (kind, word) in
            [(SUPPRESS_LENGTH, "suppress_prefixlength"), (SUPPRESS_GROUP, "suppress_ifgroup")]
        {
            add(word, value(kind).filter(|value| *value != u32::MAX).map(|v| v.to_string()));
        }
        if body[7] > 1 {
            line.push_str(&names::name(body[7], names::KINDS));
        }
        writeln!(cx.stdout, "{line}")?;
    }
    Ok(Status::SUCCESS)
}

fn modify(options: &Options, mut words: Words, verb: u16) -> Result<Status> {
    let mut attributes = Writer::default();
    let mut rule_family = options.family;
    let mut lengths = [0; 2];
    let mut tos = 0;
    let mut table = None;
    let mut kind = u8::from(verb == NEW_RULE);
    let keywords = [
        "from",
        "to",
        "preference",
        "order",
        "priority",
        "tos",
        "fwmark",
        "table",
        "lookup",
        "suppress_prefixlength",
        "suppress_ifgroup",
        "dev",
        "iif",
        "oif",
        "type",
    ];
    while let Some(word) = words.next() {
        match keyword(&word, &keywords) {
            Some(name @ ("from" | "to")) => {
                let prefix = words.prefix(name, rule_family)?;
                if let Some(address) = prefix.address {
                    rule_family = family(address);
                    attributes.put(if name == "to" { TO } else { FROM }, &octets(address));
                }
                lengths[usize::from(name == "from")] = prefix.length();
            }
            Some("preference" | "order" | "priority") => {
                attributes.put_u32(PRIORITY, words.number("preference")?);
            }
            Some("tos") => {
                tos = u8::try_from(words.number("tos")?).map_err(|_| invalid(&word, "tos"))?;
            }
            Some("fwmark") => {
                let word = words.value("fwmark")?;
                let (mark, mask) =
                    word.split_once('/').map_or((&*word, None), |(a, b)| (a, Some(b)));
                let parse = |part| parse_number(part).ok_or_else(|| invalid(&word, "fwmark"));
                attributes.put_u32(MARK, parse(mark)?);
                if let Some(mask) = mask {
                    attributes.put_u32(MARK_MASK, parse(mask)?);
                }
            }
            Some("table" | "lookup") => {
                let word = words.value("table")?;
                let number = names::table_number(&word);
                table = Some(number.ok_or_else(|| invalid(&word, "table ID"))?);
            }
            Some(name @ ("suppress_prefixlength" | "suppress_ifgroup")) => {
                let kind =
                    if name == "suppress_ifgroup" { SUPPRESS_GROUP } else { SUPPRESS_LENGTH };
                attributes.put_u32(kind, words.number(name)?);
            }
            Some("dev" | "iif") => attributes.put_text(FROM_INTERFACE, &words.value("iif")?),
            Some("oif") => attributes.put_text(TO_INTERFACE, &words.value("oif")?),
            other => {
                let name = if other == Some("type") { words.value("type")? } else { word };
                let found = if name == "reject" { Some(7) } else { find(&name, names::KINDS) };
                kind = found.ok_or_else(|| invalid(&name, "type"))?;
            }
        }
    }
    let table = table.unwrap_or(if verb == NEW_RULE && kind == 1 { 254 } else { 0 });
    let how = if verb == NEW_RULE { CREATE | EXCLUSIVE } else { 0 };
    Kernel::open()?.change(verb, how, |w| {
        let short_table = u8::try_from(table).unwrap_or(0);
        let family = if rule_family == 0 { INET } else { rule_family };
        w.raw(&[family, lengths[0], lengths[1], tos, short_table, 0, 0, kind, 0, 0, 0, 0]);
        if short_table == 0 && table != 0 {
            w.put_u32(TABLE, table);
        }
        w.raw(attributes.bytes());
    })?;
    Ok(Status::SUCCESS)
}
