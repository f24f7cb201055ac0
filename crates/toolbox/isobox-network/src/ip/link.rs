//! `ip link`: shows and configures network interfaces.

use isobox_applet::{Context, Error, Result, Status};
use isopod_netlink::{CREATE, EXCLUSIVE, Writer};

use super::words::{Words, invalid, keyword};
use super::{Options, address, names, namespace};
use crate::rtnetlink::{
    DEL_LINK, Kernel, LINK_HEADER, NEW_LINK, PACKET, flags, link, link_header, mac,
};

const VLAN_ID: u16 = 1;
const VLAN_FLAGS: u16 = 2;
const VLAN_PROTOCOL: u16 = 5;
const VETH_PEER: u16 = 1;

pub(super) fn run(cx: &mut Context<'_>, options: &Options, mut words: Words) -> Result<Status> {
    let Some(verb) = words.next() else {
        return list(cx, options, words);
    };
    match keyword(&verb, &["add", "delete", "set", "show", "lst", "list"]) {
        Some("add") => add(words),
        Some("delete") => delete(words),
        Some("set") => set(words),
        Some(_) => list(cx, options, words),
        None => Err(invalid(&verb, "ip")),
    }
}

fn list(cx: &mut Context<'_>, options: &Options, words: Words) -> Result<Status> {
    address::list(cx, &Options { family: PACKET, ..*options }, words)
}

/// The words that `set` and `add` share; false if this one is none of them.
fn property(kernel: &Kernel, w: &mut Writer, word: &str, words: &mut Words) -> Result<bool> {
    match word {
        "mtu" => w.put_u32(link::MTU, words.number("mtu")?),
        "txqueuelen" | "txqlen" | "qlen" => w.put_u32(link::QUEUE_LENGTH, words.number(word)?),
        "address" | "addr" => w.put(link::ADDRESS, &mac(&words.value("address")?)?),
        "broadcast" | "brd" => w.put(link::BROADCAST, &mac(&words.value("broadcast")?)?),
        "master" => w.put_u32(link::MASTER, kernel.link(&words.value("master")?)?.index),
        "nomaster" => w.put_u32(link::MASTER, 0),
        "alias" => w.put(link::ALIAS, words.value("alias")?.as_bytes()),
        "group" => w.put_u32(link::GROUP, words.number("group")?),
        "netns" => {
            let target = words.value("netns")?;
            match target.parse() {
                Ok(pid) => w.put_u32(link::NAMESPACE_PID, pid),
                Err(_) => w.put_u32(link::NAMESPACE, words.keep(namespace::open(&target)?)),
            }
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn set(mut words: Words) -> Result<Status> {
    let kernel = Kernel::open()?;
    let mut device = None;
    let mut new_name = None;
    let mut on = 0;
    let mut mask = 0;
    let mut properties = Writer::default();
    while let Some(word) = words.next() {
        let mut switch = |flag: u32, on_or_off: bool| {
            mask |= flag;
            on = if on_or_off { on | flag } else { on & !flag };
        };
        match word.as_str() {
            "up" => switch(flags::UP, true),
            "down" => switch(flags::UP, false),
            "name" => new_name = Some(words.value("name")?),
            "arp" => switch(flags::NO_ARP, !words.switch("arp")?),
            "multicast" => switch(flags::MULTICAST, words.switch("multicast")?),
            "allmulticast" => switch(flags::ALL_MULTICAST, words.switch("allmulticast")?),
            "promisc" => switch(flags::PROMISCUOUS, words.switch("promisc")?),
            "dynamic" => switch(flags::DYNAMIC, words.switch("dynamic")?),
            "trailers" => switch(flags::NO_TRAILERS, !words.switch("trailers")?),
            _ if property(&kernel, &mut properties, &word, &mut words)? => {}
            _ => {
                let name = if word == "dev" { words.value("dev")? } else { word };
                if device.replace(name.clone()).is_some() {
                    return Err(Error::message(format!("duplicate \"dev\": \"{name}\"")));
                }
            }
        }
    }
    let device = device.ok_or_else(|| Error::usage("\"dev\" requires an argument"))?;
    let index = kernel.link(&device)?.index;
    kernel.set_link(index, on, mask, |w| {
        if let Some(name) = &new_name {
            w.put_text(link::NAME, name);
        }
        w.raw(properties.bytes());
    })?;
    Ok(Status::SUCCESS)
}

fn delete(mut words: Words) -> Result<Status> {
    let mut name = None;
    while let Some(word) = words.next() {
        match word.as_str() {
            "dev" | "name" => name = Some(words.value(&word)?),
            "type" => drop(words.value("type")?),
            _ => name = Some(word),
        }
    }
    let name = name.ok_or_else(|| Error::usage("\"dev\" requires an argument"))?;
    let kernel = Kernel::open()?;
    let index = kernel.link(&name)?.index;
    kernel.change(DEL_LINK, 0, |w| w.raw(&link_header(0, index, 0, 0)))?;
    Ok(Status::SUCCESS)
}

fn add(mut words: Words) -> Result<Status> {
    let kernel = Kernel::open()?;
    let mut name = None;
    let mut properties = Writer::default();
    let mut up = 0;
    let mut info = None;
    while let Some(word) = words.next() {
        match word.as_str() {
            "link" => {
                let below = kernel.link(&words.value("link")?)?;
                properties.put_u32(link::LINK, below.index);
            }
            "name" | "dev" => name = Some(words.value(&word)?),
            "up" => up = flags::UP,
            "type" => {
                let kind = words.value("type")?;
                let mut data = Writer::default();
                kind_data(&kernel, &kind, &mut data, &mut words)?;
                info = Some((kind, data));
            }
            _ if property(&kernel, &mut properties, &word, &mut words)? => {}
            _ => name = Some(word),
        }
    }
    let (kind, data) = info.ok_or_else(|| Error::usage("\"type\" requires an argument"))?;
    kernel.change(NEW_LINK, CREATE | EXCLUSIVE, |w| {
        w.raw(&link_header(0, 0, up, up));
        if let Some(name) = &name {
            w.put_text(link::NAME, name);
        }
        w.raw(properties.bytes());
        w.nest(link::INFO, |w| {
            w.put(link::INFO_KIND, kind.as_bytes());
            if !data.bytes().is_empty() {
                w.nest(link::INFO_DATA, |w| w.raw(data.bytes()));
            }
        });
    })?;
    Ok(Status::SUCCESS)
}

/// Reads the rest of the command line: the settings specific to one kind of interface.
fn kind_data(kernel: &Kernel, kind: &str, w: &mut Writer, words: &mut Words) -> Result<()> {
    let wrong = |word: &str| invalid(word, &format!("type {kind}"));
    // Flags and mask of a VLAN.
    let mut vlan = (0u32, 0u32);
    while let Some(word) = words.next() {
        match (kind, word.as_str()) {
            ("vlan", "id") => {
                let id = u16::try_from(words.number("id")?).map_err(|_| wrong("id"))?;
                w.put(VLAN_ID, &id.to_ne_bytes());
            }
            ("vlan", "protocol" | "proto") => {
                let name = words.value("protocol")?.to_ascii_lowercase();
                let protocol: u16 = match name.as_str() {
                    "802.1q" => 0x8100,
                    "802.1ad" => 0x88a8,
                    _ => return Err(wrong(&name)),
                };
                w.put(VLAN_PROTOCOL, &protocol.to_be_bytes());
            }
            ("vlan", "reorder_hdr" | "gvrp" | "loose_binding" | "mvrp") => {
                let names = ["reorder_hdr", "gvrp", "loose_binding", "mvrp"];
                let bit = 1 << names.iter().position(|name| *name == word).unwrap_or(0);
                vlan.1 |= bit;
                vlan.0 |= if words.switch(&word)? { bit } else { 0 };
            }
            ("vrf", "table") => {
                let word = words.value("table")?;
                w.put_u32(1, names::table_number(&word).ok_or_else(|| wrong(&word))?);
            }
            ("veth", "peer") => {
                let mut peer = Writer::default();
                while let Some(word) = words.next() {
                    if word == "name" {
                        peer.put_text(link::NAME, &words.value("name")?);
                    } else if !property(kernel, &mut peer, &word, words)? {
                        peer.put_text(link::NAME, &word);
                    }
                }
                w.nest(VETH_PEER, |w| {
                    w.raw(&[0; LINK_HEADER]);
                    w.raw(peer.bytes());
                });
            }
            ("macvlan" | "macvtap", "mode") => {
                let modes = ["private", "vepa", "bridge", "passthru", "source"];
                let mode = words.value("mode")?;
                let at = modes.iter().position(|name| *name == mode).ok_or_else(|| wrong(&mode))?;
                w.put_u32(1, 1 << at);
            }
            ("vxlan", "id") => w.put_u32(1, words.number("id")?),
            ("vxlan", "dev") => w.put_u32(3, kernel.link(&words.value("dev")?)?.index),
            ("vxlan", "dstport") => {
                let port = u16::try_from(words.number("dstport")?).map_err(|_| wrong("dstport"))?;
                w.put(15, &port.to_be_bytes());
            }
            ("vxlan", "remote" | "group" | "local") => {
                let address = words.address(&word, 0)?;
                let attribute = match (word == "local", address.is_ipv6()) {
                    (false, false) => 2,
                    (true, false) => 4,
                    (false, true) => 16,
                    (true, true) => 17,
                };
                w.put(attribute, &crate::rtnetlink::octets(address));
            }
            _ => return Err(wrong(&word)),
        }
    }
    if vlan.1 != 0 {
        w.put(VLAN_FLAGS, &[vlan.0.to_ne_bytes(), vlan.1.to_ne_bytes()].concat());
    }
    Ok(())
}
