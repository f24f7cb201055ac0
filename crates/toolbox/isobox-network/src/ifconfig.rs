//! `ifconfig`, over rtnetlink: what the old calls did step by step is put together first.

use std::net::{IpAddr, Ipv4Addr};

use isobox_applet::{Applet, Context, Error, Place, Result, Status};
use isopod_netlink::{Attributes, CREATE, EXCLUSIVE, number, text};

use crate::connection::resolve_one;
use crate::prefix::Prefix;
use crate::route::class_length;
use crate::rtnetlink::{
    self, DEL_ADDRESS, GET_ADDRESS, INET, INET6, Kernel, Link, NEW_ADDRESS, flags, link, mac, mask,
    mask_bits, octets,
};

/// The `ifconfig` applet, which shows and configures interfaces.
pub(crate) const IFCONFIG: Applet = Applet::new(
    "ifconfig",
    ifconfig,
    "[-a] [IFACE] [ADDRESS]\n\n\
    Configure a network interface\n\n\
    \t[add ADDRESS[/PREFIXLEN]]\n\
    \t[del ADDRESS[/PREFIXLEN]]\n\
    \t[[-]broadcast [ADDRESS]] [[-]pointopoint [ADDRESS]]\n\
    \t[netmask ADDRESS] [dstaddr ADDRESS]\n\
    \t[hw ether ADDRESS] [metric NN] [mtu NN]\n\
    \t[[-]trailers] [[-]arp] [[-]allmulti]\n\
    \t[multicast] [[-]promisc] [txqueuelen NN] [[-]dynamic]\n\
    \t[up|down] ...",
)
.at(Place::Sbin);

const HEADER: usize = 8;

/// An IPv4 or IPv6 address, as far as it is shown or changed here.
struct Address {
    index: u32,
    length: u8,
    scope: u8,
    local: IpAddr,
    peer: Option<IpAddr>,
    broadcast: Option<IpAddr>,
    label: Option<String>,
    body: Vec<u8>,
}

impl Address {
    fn read(body: Vec<u8>) -> Option<Self> {
        let find = |kind| Attributes::find(&body, HEADER, kind);
        let peer = find(1).and_then(rtnetlink::address);
        Some(Self {
            index: number(body.get(4..8)?)?,
            length: body[1],
            scope: body[3],
            local: find(2).and_then(rtnetlink::address).or(peer)?,
            peer,
            broadcast: find(4).and_then(rtnetlink::address),
            label: find(3).map(text),
            body,
        })
    }
}

fn addresses(kernel: &Kernel) -> Result<Vec<Address>> {
    Ok(kernel.dump(GET_ADDRESS, &[0; HEADER])?.into_iter().filter_map(Address::read).collect())
}

/// The IPv4 address that goes by a name: that of an interface, or of an alias such as `eth0:1`.
fn labelled<'a>(all: &'a [Address], name: &str) -> Option<&'a Address> {
    all.iter().find(|address| address.label.as_deref() == Some(name))
}

fn ifconfig(cx: &mut Context<'_>) -> Result<Status> {
    let words = std::mem::take(&mut cx.args);
    let mut words: Vec<String> =
        words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let all = words.first().is_some_and(|word| word == "-a");
    if all {
        words.remove(0);
    }
    let kernel = Kernel::open()?;
    match words.as_slice() {
        [] => show_all(cx, &kernel, all)?,
        [name] if !name.starts_with('-') => {
            let addresses = addresses(&kernel)?;
            let Some(link) = kernel.find(name.split(':').next().unwrap_or(name))? else {
                return Err(Error::message(format!(
                    "{name}: error fetching interface information: Device not found"
                )));
            };
            show(cx, &link, name, &addresses)?;
        }
        [name, rest @ ..] if !name.starts_with('-') => configure(&kernel, name, rest)?,
        _ => return Err(Error::usage("")),
    }
    Ok(Status::SUCCESS)
}

fn show_all(cx: &mut Context<'_>, kernel: &Kernel, all: bool) -> Result<()> {
    let links = kernel.links()?;
    let addresses = addresses(kernel)?;
    let mut names: Vec<(String, &Link)> = Vec::new();
    for link in &links {
        names.push((link.name.clone(), link));
        let labels = addresses.iter().filter(|address| address.index == link.index);
        let aliases = labels.filter_map(|address| address.label.clone());
        names.extend(aliases.filter(|label| *label != link.name).map(|label| (label, link)));
    }
    isobox_applet::order::sort_by(&mut names, |a, b| a.0.cmp(&b.0));
    names.dedup_by(|a, b| a.0 == b.0);
    for (name, link) in names {
        if all || link.is_up() {
            show(cx, link, &name, &addresses)?;
        }
    }
    Ok(())
}

const FLAG_NAMES: &[(u32, &str)] = &[
    (flags::UP, "UP"),
    (flags::BROADCAST, "BROADCAST"),
    (4, "DEBUG"),
    (flags::LOOPBACK, "LOOPBACK"),
    (flags::POINT_TO_POINT, "POINTOPOINT"),
    (flags::NO_TRAILERS, "NOTRAILERS"),
    (flags::RUNNING, "RUNNING"),
    (flags::NO_ARP, "NOARP"),
    (flags::PROMISCUOUS, "PROMISC"),
    (flags::ALL_MULTICAST, "ALLMULTI"),
    (0x800, "SLAVE"),
    (0x400, "MASTER"),
    (flags::MULTICAST, "MULTICAST"),
    (flags::DYNAMIC, "DYNAMIC"),
];

fn show(cx: &mut Context<'_>, link: &Link, name: &str, addresses: &[Address]) -> Result<()> {
    let hardware = link.attribute(link::ADDRESS).unwrap_or_default();
    let upper = |separator: &str, bytes: &[u8]| {
        bytes.iter().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().join(separator)
    };
    let (kind, shown) = match link.hardware {
        1 => ("Ethernet", Some(upper(":", hardware))),
        32 => ("InfiniBand", Some(upper(":", hardware))),
        512 => ("Point-to-Point Protocol", None),
        772 => ("Local Loopback", None),
        776 if hardware.iter().all(|byte| *byte == 0) => ("IPv6-in-IPv4", None),
        _ => {
            let mut bytes = hardware.to_vec();
            bytes.resize(16, 0);
            (if link.hardware == 776 { "IPv6-in-IPv4" } else { "UNSPEC" }, Some(upper("-", &bytes)))
        }
    };
    let shown = shown.map(|address| format!("HWaddr {address}  ")).unwrap_or_default();
    writeln!(cx.stdout, "{name:<9} Link encap:{kind}  {shown}")?;
    if let Some(address) = labelled(addresses, name) {
        write!(cx.stdout, "          inet addr:{} ", address.local)?;
        if link.flags & flags::POINT_TO_POINT != 0 {
            write!(cx.stdout, " P-t-P:{} ", address.peer.unwrap_or(address.local))?;
        }
        if link.flags & flags::BROADCAST != 0 {
            let none = Ipv4Addr::UNSPECIFIED.into();
            write!(cx.stdout, " Bcast:{} ", address.broadcast.unwrap_or(none))?;
        }
        writeln!(cx.stdout, " Mask:{}", mask(address.length))?;
    }
    if name == link.name {
        let own = addresses.iter().filter(|a| a.index == link.index && a.local.is_ipv6());
        for address in own {
            let scope = match address.scope {
                0 => "Global",
                200 => "Site",
                253 => "Link",
                254 => "Host",
                _ => "Unknown",
            };
            let local = address.local;
            let length = address.length;
            writeln!(cx.stdout, "          inet6 addr: {local}/{length} Scope:{scope}")?;
        }
    }
    cx.stdout.put(b"          ")?;
    for (_, name) in FLAG_NAMES.iter().filter(|(flag, _)| link.flags & flag != 0) {
        write!(cx.stdout, "{name} ")?;
    }
    if FLAG_NAMES.iter().all(|(flag, _)| link.flags & flag == 0) {
        cx.stdout.put(b"[NO FLAGS] ")?;
    }
    writeln!(cx.stdout, " MTU:{}  Metric:1", link.number(link::MTU).unwrap_or(0))?;
    if name == link.name {
        statistics(cx, link)?;
        resources(cx, link)?;
    }
    cx.stdout.put(b"\n")
}

fn statistics(cx: &mut Context<'_>, link: &Link) -> Result<()> {
    let s = link.statistics();
    let scaled = |bytes: u64| {
        let mut whole = bytes;
        let mut part = 0;
        let mut unit = 0;
        while whole >= 1024 && unit < 4 {
            part = (whole & 1023) * 10 / 1024;
            whole /= 1024;
            unit += 1;
        }
        format!("{bytes} ({whole}.{part} {}B)", ["", "Ki", "Mi", "Gi", "Ti"][unit])
    };
    // Lost while receiving is what found no room, too.
    let frame = s[10] + s[11] + s[12] + s[13];
    let lost = s[6] + s[15];
    let carrier = s[16] + s[17] + s[19] + s[20];
    writeln!(
        cx.stdout,
        "          RX packets:{} errors:{} dropped:{lost} overruns:{} frame:{frame}\n          \
         TX packets:{} errors:{} dropped:{} overruns:{} carrier:{carrier}\n          \
         collisions:{} txqueuelen:{} \n          RX bytes:{}  TX bytes:{}",
        s[0],
        s[4],
        s[14],
        s[1],
        s[5],
        s[7],
        s[18],
        s[9],
        link.number(link::QUEUE_LENGTH).unwrap_or(0),
        scaled(s[2]),
        scaled(s[3])
    )
}

/// `struct rtnl_link_ifmap`: memory, ports and interrupt of a card.
fn resources(cx: &mut Context<'_>, link: &Link) -> Result<()> {
    const MAP: u16 = 14;
    let map = link.attribute(MAP).unwrap_or_default();
    let long = |at: usize| {
        let bytes = map.get(at..at + 8).and_then(|bytes| bytes.try_into().ok());
        bytes.map_or(0, u64::from_ne_bytes)
    };
    let irq = map.get(24..26).map_or(0, |bytes| u16::from_ne_bytes([bytes[0], bytes[1]]));
    let start = long(0);
    let end = long(8);
    let ports = long(16);
    if irq == 0 && start == 0 && ports == 0 {
        return Ok(());
    }
    cx.stdout.put(b"          ")?;
    if irq != 0 {
        write!(cx.stdout, "Interrupt:{irq} ")?;
    }
    if ports >= 0x100 {
        write!(cx.stdout, "Base address:{ports:#x} ")?;
    }
    if start != 0 {
        write!(cx.stdout, "Memory:{start:x}-{end:x} ")?;
    }
    cx.stdout.put(b"\n")
}

/// The command line's changes to an IPv4 address.
#[derive(Default)]
struct Change {
    address: Option<Ipv4Addr>,
    length: Option<u8>,
    broadcast: Option<Ipv4Addr>,
    peer: Option<Ipv4Addr>,
}

fn configure(kernel: &Kernel, name: &str, words: &[String]) -> Result<()> {
    let link = kernel.link(name.split(':').next().unwrap_or(name))?;
    let is_alias = name.contains(':');
    let mut on = 0;
    let mut changed = 0;
    let mut change = Change::default();
    let mut words = words.iter().map(String::as_str).peekable();
    let v4 = |text: &str| match resolve_one(text, Some(false))? {
        IpAddr::V4(address) => Ok(address),
        IpAddr::V6(_) => Err(Error::message(format!("bad address '{text}'"))),
    };
    while let Some(word) = words.next() {
        let (off, bare) = word.strip_prefix('-').map_or((false, word), |bare| (true, bare));
        let mut flag = |bit: u32, set: bool| {
            changed |= bit;
            on = if set { on | bit } else { on & !bit };
        };
        let mut value = || words.next().ok_or_else(|| Error::usage(""));
        let number = |text: &str| {
            text.parse::<u32>().map_err(|_| Error::message(format!("invalid number '{text}'")))
        };
        match bare {
            "up" => flag(flags::UP, true),
            "down" => flag(flags::UP, false),
            "arp" => flag(flags::NO_ARP, off),
            "trailers" => flag(flags::NO_TRAILERS, off),
            "promisc" => flag(flags::PROMISCUOUS, !off),
            "multicast" => flag(flags::MULTICAST, !off),
            "allmulti" => flag(flags::ALL_MULTICAST, !off),
            "dynamic" => flag(flags::DYNAMIC, !off),
            "inet" | "inet6" => {}
            "mtu" => {
                let mtu = number(value()?)?;
                kernel.set_link(link.index, 0, 0, |w| w.put_u32(link::MTU, mtu))?;
            }
            "txqueuelen" => {
                let length = number(value()?)?;
                kernel.set_link(link.index, 0, 0, |w| w.put_u32(link::QUEUE_LENGTH, length))?;
            }
            // The kernel knows no other.
            "metric" => drop(number(value()?)?),
            "hw" => {
                value()?;
                let address = mac(value()?)?;
                kernel.set_link(link.index, 0, 0, |w| w.put(link::ADDRESS, &address))?;
            }
            "netmask" => {
                let text = value()?;
                let bits = mask_bits(v4(text)?);
                change.length =
                    Some(bits.ok_or_else(|| Error::message(format!("bogus netmask {text}")))?);
            }
            "broadcast" if off => flag(flags::BROADCAST, false),
            "broadcast" => match value()? {
                "+" => {}
                text => change.broadcast = Some(v4(text)?),
            },
            "pointopoint" if off => flag(flags::POINT_TO_POINT, false),
            "pointopoint" | "dstaddr" => change.peer = Some(v4(value()?)?),
            "add" | "del" => {
                let prefix = Prefix::parse(value()?, 0)?;
                inet6(kernel, link.index, prefix, bare == "del")?;
            }
            _ if off => return Err(Error::message(format!("bad: '{word}'"))),
            "default" => change.address = Some(Ipv4Addr::UNSPECIFIED),
            text => {
                flag(flags::UP, true);
                match Prefix::parse(text, 0) {
                    Ok(prefix) if prefix.address.is_some_and(|address| address.is_ipv6()) => {
                        inet6(kernel, link.index, prefix, false)?;
                    }
                    Ok(Prefix { address: Some(IpAddr::V4(address)), bits }) => {
                        change.address = Some(address);
                        change.length = change.length.or(bits);
                    }
                    _ => change.address = Some(v4(text)?),
                }
            }
        }
    }
    change.apply(kernel, &link, name)?;
    if is_alias {
        // An alias that goes down is gone.
        if changed & !on & flags::UP != 0
            && let Some(address) = labelled(&addresses(kernel)?, name)
        {
            kernel.change(DEL_ADDRESS, 0, |w| w.raw(&address.body))?;
        }
        return Ok(());
    }
    if changed != 0 {
        kernel.set_link(link.index, on, changed, |_| {})?;
    }
    Ok(())
}

impl Change {
    /// Puts the new address in the place of the old one of that name.
    fn apply(&self, kernel: &Kernel, link: &Link, name: &str) -> Result<()> {
        if self.address.is_none()
            && self.length.is_none()
            && self.broadcast.is_none()
            && self.peer.is_none()
        {
            return Ok(());
        }
        let all = addresses(kernel)?;
        let old = labelled(&all, name);
        let kept = old.and_then(|old| match old.local {
            IpAddr::V4(address) => Some((address, old.length)),
            IpAddr::V6(_) => None,
        });
        let address = self.address.or(kept.map(|(address, _)| address)).ok_or_else(|| {
            Error::message(format!("{name} has no address yet: Cannot assign requested address"))
        })?;
        if let Some(old) = old {
            kernel.change(DEL_ADDRESS, 0, |w| w.raw(&old.body))?;
        }
        if address.is_unspecified() {
            return Ok(());
        }
        let kept_length = kept.filter(|_| self.address.is_none()).map(|(_, length)| length);
        let length = if self.peer.is_some() { Some(32) } else { self.length.or(kept_length) };
        let length = length.unwrap_or_else(|| class_length(address));
        let derived = Ipv4Addr::from_bits(address.to_bits() | !mask(length).to_bits());
        let derived = Some(derived).filter(|_| length < 31 && link.flags & flags::BROADCAST != 0);
        kernel.change(NEW_ADDRESS, CREATE | EXCLUSIVE, |w| {
            let scope = if address.is_loopback() { 254 } else { 0 };
            w.raw(&[INET, length, 0, scope]);
            w.raw(&link.index.to_ne_bytes());
            w.put(2, &address.octets());
            w.put(1, &self.peer.unwrap_or(address).octets());
            if let Some(broadcast) = self.broadcast.or(derived) {
                w.put(4, &broadcast.octets());
            }
            w.put_text(3, name);
        })
    }
}

fn inet6(kernel: &Kernel, index: u32, prefix: Prefix, remove: bool) -> Result<()> {
    let address = prefix.address.filter(|address| address.is_ipv6());
    let address = address.ok_or_else(|| Error::message("an IPv6 address is expected"))?;
    let (verb, how) = if remove { (DEL_ADDRESS, 0) } else { (NEW_ADDRESS, CREATE | EXCLUSIVE) };
    kernel.change(verb, how, |w| {
        w.raw(&[INET6, prefix.bits.unwrap_or(0), 0, 0]);
        w.raw(&index.to_ne_bytes());
        w.put(2, &octets(address));
    })
}
