//! How interfaces come up and go down, as commands with holes: `%name%` is an option, and what
//! stands in `[[ ]]` is left out if an option in it is not there.

use std::net::Ipv4Addr;

use isobox_applet::{Error, Result};

use super::interfaces::Interface;
use crate::rtnetlink::mask_bits;

/// Commands of a method.
#[derive(Debug)]
pub(super) struct Method {
    pub(super) up: &'static [&'static str],
    pub(super) down: &'static [&'static str],
    /// An interface that is gone need not be taken down.
    pub(super) skips_gone: bool,
}

const LINK_UP: &str = "ip link set[[ mtu %mtu%]][[ addr %hwaddress%]] %iface% up";
const LINK_DOWN: &str = "ip link set %iface% down";
const FLUSH: &str = "ip addr flush dev %iface%[[ label %label%]]";

const fn method(
    up: &'static [&'static str],
    down: &'static [&'static str],
    skips_gone: bool,
) -> Method {
    Method { up, down, skips_gone }
}

const METHODS: &[(&str, &str, Method)] = &[
    ("inet", "manual", method(&[], &[], false)),
    (
        "inet",
        "loopback",
        method(
            &["ip addr add 127.0.0.1/8 dev %iface%", "ip link set %iface% up"],
            &["ip addr flush dev %iface%", LINK_DOWN],
            false,
        ),
    ),
    (
        "inet",
        "static",
        method(
            &[
                "ip addr add %address%/%bnmask%[[ broadcast %broadcast%]] dev %iface%\
                 [[ peer %pointopoint%]][[ label %label%]]",
                LINK_UP,
                "[[ip route add default via %gateway% dev %iface%[[ metric %metric%]]]]",
            ],
            &[FLUSH, LINK_DOWN],
            true,
        ),
    ),
    (
        "inet",
        "dhcp",
        method(
            &[
                "ip link set[[ addr %hwaddress%]] %iface% up",
                "udhcpc -R -n -p /var/run/udhcpc.%iface%.pid -i %iface%\
                 [[ -x hostname:%hostname%]][[ -s %script%]][[ %udhcpc_opts%]]",
            ],
            &[
                "test -f /var/run/udhcpc.%iface%.pid && \
                 kill `cat /var/run/udhcpc.%iface%.pid` 2>/dev/null",
                FLUSH,
                LINK_DOWN,
            ],
            true,
        ),
    ),
    ("inet", "ppp", method(&["pon[[ %provider%]]"], &["poff[[ %provider%]]"], false)),
    (
        "inet",
        "wvdial",
        method(
            &[
                "start-stop-daemon --start -x wvdial -p /var/run/wvdial.%iface% -b -m --[[ %provider%]]",
            ],
            &["start-stop-daemon --stop -x wvdial -p /var/run/wvdial.%iface% -s 2"],
            false,
        ),
    ),
    ("inet6", "manual", method(&[], &[], false)),
    ("inet6", "auto", method(&["ip link set %iface% up"], &[LINK_DOWN], true)),
    (
        "inet6",
        "loopback",
        method(&["ip addr add ::1 dev %iface%", "ip link set %iface% up"], &[LINK_DOWN], false),
    ),
    (
        "inet6",
        "static",
        method(
            &[
                "ip addr add %address%/%netmask% dev %iface%[[ label %label%]]",
                LINK_UP,
                "[[ip route add ::/0 via %gateway% dev %iface%]][[ metric %metric%]]",
            ],
            &[LINK_DOWN],
            true,
        ),
    ),
    (
        "inet6",
        "dhcp",
        method(
            &[
                "ip link set %iface% up",
                "udhcpc6 -R -n -p /var/run/udhcpc6.%iface%.pid -i %iface%[[ -s %script%]]",
            ],
            &[
                "test -f /var/run/udhcpc6.%iface%.pid && \
                 kill `cat /var/run/udhcpc6.%iface%.pid` 2>/dev/null",
                LINK_DOWN,
            ],
            true,
        ),
    ),
    (
        "inet6",
        "v4tunnel",
        method(
            &[
                "ip tunnel add %iface% mode sit remote %endpoint%[[ local %local%]][[ ttl %ttl%]]",
                "ip link set %iface% up",
                "ip addr add %address%/%netmask% dev %iface%",
                "[[ip route add ::/0 via %gateway% dev %iface%]]",
            ],
            &["ip tunnel del %iface%"],
            false,
        ),
    ),
    ("link", "none", method(&[], &[], false)),
];

impl Method {
    pub(super) fn find(family: &str, name: &str) -> Result<&'static Self> {
        let found = METHODS.iter().find(|(f, n, _)| *f == family && *n == name);
        if let Some((_, _, method)) = found {
            return Ok(method);
        }
        let what = if METHODS.iter().any(|(f, ..)| *f == family) {
            format!("unknown method \"{name}\"")
        } else {
            format!("unknown address type \"{family}\"")
        };
        Err(Error::message(what))
    }
}

/// Fills the holes; nothing if an option is missing outside of brackets.
pub(super) fn expand(template: &str, interface: &Interface) -> Option<String> {
    let mut rest = template;
    fill(&mut rest, interface, false)
}

fn fill(rest: &mut &str, interface: &Interface, inner: bool) -> Option<String> {
    let mut text = String::new();
    let mut complete = true;
    loop {
        if let Some(after) = rest.strip_prefix("[[") {
            *rest = after;
            text.push_str(&fill(rest, interface, true).unwrap_or_default());
        } else if let Some(after) = rest.strip_prefix("]]").filter(|_| inner) {
            *rest = after;
            break;
        } else if let Some((name, after)) = rest.strip_prefix('%').and_then(|r| r.split_once('%')) {
            *rest = after;
            match value(name, interface) {
                Some(value) => text.push_str(&value),
                None => complete = false,
            }
        } else {
            let mut letters = rest.chars();
            let Some(letter) = letters.next() else { break };
            text.push(letter);
            *rest = letters.as_str();
        }
    }
    complete.then_some(text)
}

fn value(name: &str, interface: &Interface) -> Option<String> {
    let address = interface.option("address");

    // This only splits the text, unlike `isopod_base::Cidr`: the part after the slash may be a
    // netmask, and the commands that get the parts check them.
    let with_length = address.and_then(|address| address.split_once('/'));
    Some(match name {
        "iface" | "label" => interface.name.clone(),
        "address" => with_length.map_or(address?, |(address, _)| address).to_owned(),
        // Lengths, where the file may have a mask.
        "bnmask" | "netmask" => {
            let given = interface.option("netmask").or(with_length.map(|(_, length)| length))?;
            let bits = given.parse::<Ipv4Addr>().ok().and_then(mask_bits);
            bits.map_or_else(|| given.to_owned(), |bits| bits.to_string())
        }
        // `ether` is for ifconfig.
        "hwaddress" => interface.option(name)?.split_whitespace().next_back()?.to_owned(),
        name => interface.option(name)?.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(template: &str, options: &[(&str, &str)]) -> Option<String> {
        let options = options.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect();
        let interface = Interface {
            name: "eth0".to_owned(),
            family: "inet".to_owned(),
            method: "static".to_owned(),
            options,
        };
        expand(template, &interface)
    }

    #[test]
    fn holes_are_filled_and_brackets_left_out() {
        let gateway = ("gateway", "10.0.0.1");
        let template = "[[route %gateway%[[ metric %metric%]]]]";
        assert_eq!(expanded(template, &[]).as_deref(), Some(""));
        assert_eq!(expanded(template, &[gateway]).as_deref(), Some("route 10.0.0.1"));
        assert_eq!(
            expanded(template, &[gateway, ("metric", "5")]).as_deref(),
            Some("route 10.0.0.1 metric 5")
        );
        assert_eq!(expanded("%address%", &[]), None);
        let short = expanded("%address%/%bnmask%", &[("address", "10.0.0.2/24")]);
        assert_eq!(short.as_deref(), Some("10.0.0.2/24"));
        let long = [("address", "10.0.0.2"), ("netmask", "255.255.0.0")];
        assert_eq!(expanded("%address%/%bnmask%", &long).as_deref(), Some("10.0.0.2/16"));
    }
}
