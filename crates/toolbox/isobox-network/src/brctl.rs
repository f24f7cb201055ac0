//! `brctl`: Ethernet bridges.

use std::fs;
use std::path::{Path, PathBuf};

use isobox_applet::{Applet, Context, Error, Place, Result, Status, number};
use isopod_netlink::{Attributes, CREATE, EXCLUSIVE};

use crate::rtnetlink::{DEL_LINK, Kernel, Link, NEW_LINK, colons, link, link_header};

/// The `brctl` applet, which manages bridges.
pub(crate) const BRCTL: Applet = Applet::new(
    "brctl",
    brctl,
    "COMMAND [BRIDGE [ARGS]]\n\n\
     Manage ethernet bridges\n\
     Commands:\n\
     \tshow [BRIDGE]...\tShow bridges\n\
     \taddbr BRIDGE\tCreate BRIDGE\n\
     \tdelbr BRIDGE\tDelete BRIDGE\n\
     \taddif BRIDGE IFACE\tAdd IFACE to BRIDGE\n\
     \tdelif BRIDGE IFACE\tDelete IFACE from BRIDGE\n\
     \tshowmacs BRIDGE\tList MAC addresses\n\
     \tshowstp BRIDGE\tShow STP info\n\
     \tstp BRIDGE 1/yes/on|0/no/off\tSet STP on/off\n\
     \tsetageing BRIDGE SECONDS\tSet ageing time\n\
     \tsetfd BRIDGE SECONDS\tSet bridge forward delay\n\
     \tsethello BRIDGE SECONDS\tSet hello time\n\
     \tsetmaxage BRIDGE SECONDS\tSet max message age\n\
     \tsetbridgeprio BRIDGE PRIO\tSet bridge priority\n\
     \tsetportprio BRIDGE IFACE PRIO\tSet port priority\n\
     \tsetpathcost BRIDGE IFACE COST\tSet path cost\n\
     \thairpin BRIDGE IFACE on|off\tSet hairpin mode",
)
.at(Place::UsrSbin);

const INTERFACES: &str = "/sys/class/net";

/// Attributes of a bridge.
mod attribute {
    pub(super) const FORWARD_DELAY: u16 = 1;
    pub(super) const HELLO_TIME: u16 = 2;
    pub(super) const MAX_AGE: u16 = 3;
    pub(super) const AGEING_TIME: u16 = 4;
    pub(super) const STP_STATE: u16 = 5;
    pub(super) const PRIORITY: u16 = 6;
    pub(super) const BRIDGE_ID: u16 = 11;
}

/// Attributes of a bridge's port.
mod port {
    pub(super) const PRIORITY: u16 = 2;
    pub(super) const COST: u16 = 3;
    pub(super) const HAIRPIN: u16 = 4;
}

/// Commands that set a time of a bridge, which the kernel has in hundredths of a second.
const TIMES: &[(&str, u16)] = &[
    ("setageing", attribute::AGEING_TIME),
    ("setfd", attribute::FORWARD_DELAY),
    ("sethello", attribute::HELLO_TIME),
    ("setmaxage", attribute::MAX_AGE),
];

fn brctl(cx: &mut Context<'_>) -> Result<Status> {
    let words = std::mem::take(&mut cx.args);
    let words: Vec<String> = words.iter().map(|w| w.to_string_lossy().into_owned()).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["show", ref bridges @ ..] => show(cx, bridges)?,
        ["addbr", name] => {
            Kernel::open()?.change(NEW_LINK, CREATE | EXCLUSIVE, |w| {
                w.raw(&link_header(0, 0, 0, 0));
                w.put_text(link::NAME, name);
                w.nest(link::INFO, |w| w.put(link::INFO_KIND, b"bridge"));
            })?;
        }
        ["delbr", name] => {
            let kernel = Kernel::open()?;
            let bridge = bridge(&kernel, name)?;
            if kernel.link(name)?.is_up() {
                return Err(Error::message(format!("bridge {name} is still up; can't delete it")));
            }
            kernel.change(DEL_LINK, 0, |w| w.raw(&link_header(0, bridge, 0, 0)))?;
        }
        [verb @ ("addif" | "delif"), name, ref ports @ ..] if !ports.is_empty() => {
            let kernel = Kernel::open()?;
            let bridge = bridge(&kernel, name)?;
            for port in ports {
                let port = kernel.link(port)?.index;
                let master = if verb == "addif" { bridge } else { 0 };
                kernel.set_link(port, 0, 0, |w| w.put_u32(link::MASTER, master))?;
            }
        }
        ["showmacs", name] => show_macs(cx, name)?,
        ["showstp", name] => show_stp(cx, name)?,
        ["stp", name, state] => {
            let state = u32::from(switch(state)?);
            set(name, attribute::STP_STATE, &state.to_ne_bytes())?;
        }
        ["setbridgeprio", name, value] => {
            set(name, attribute::PRIORITY, &parse::<u16>(value)?.to_ne_bytes())?;
        }
        ["hairpin", _, name, state] => {
            set_port(name, port::HAIRPIN, &[u8::from(switch(state)?)])?;
        }
        ["setportprio", _, name, value] => {
            set_port(name, port::PRIORITY, &parse::<u16>(value)?.to_ne_bytes())?;
        }
        ["setpathcost", _, name, value] => {
            set_port(name, port::COST, &parse::<u32>(value)?.to_ne_bytes())?;
        }
        [verb, name, value] => {
            let (_, kind) =
                TIMES.iter().find(|(known, _)| *known == verb).ok_or_else(|| Error::usage(""))?;
            let hundredths = number::seconds(value.as_ref())?.as_millis() / 10;
            let hundredths =
                u32::try_from(hundredths).map_err(|_| number::invalid(value.as_ref()))?;
            set(name, *kind, &hundredths.to_ne_bytes())?;
        }
        _ => return Err(Error::usage("")),
    }
    Ok(Status::SUCCESS)
}

fn parse<T: std::str::FromStr>(text: &str) -> Result<T> {
    text.parse().map_err(|_| number::invalid(text.as_ref()))
}

fn switch(text: &str) -> Result<bool> {
    match text {
        "1" | "yes" | "on" => Ok(true),
        "0" | "no" | "off" => Ok(false),
        _ => Err(Error::usage(format!("expected on or off, not '{text}'"))),
    }
}

fn bridge(kernel: &Kernel, name: &str) -> Result<u32> {
    match kernel.find(name)? {
        Some(link) if link.kind().0 == "bridge" => Ok(link.index),
        _ => Err(Error::message(format!("bridge {name} does not exist"))),
    }
}

fn file(name: &str, below: &str) -> Result<PathBuf> {
    if name.contains('/') || name.starts_with('.') {
        return Err(Error::message(format!("invalid interface name '{name}'")));
    }
    Ok(Path::new(INTERFACES).join(name).join(below))
}

fn set(name: &str, kind: u16, value: &[u8]) -> Result<()> {
    let kernel = Kernel::open()?;
    kernel.set_link(bridge(&kernel, name)?, 0, 0, |w| {
        w.nest(link::INFO, |w| {
            w.put(link::INFO_KIND, b"bridge");
            w.nest(link::INFO_DATA, |w| w.put(kind, value));
        });
    })
}

fn set_port(name: &str, kind: u16, value: &[u8]) -> Result<()> {
    let kernel = Kernel::open()?;
    kernel.set_link(kernel.link(name)?.index, 0, 0, |w| {
        w.nest(link::INFO, |w| {
            w.put(link::INFO_PORT_KIND, b"bridge");
            w.nest(link::INFO_PORT_DATA, |w| w.put(kind, value));
        });
    })
}

fn read(name: &str, below: &str) -> Result<String> {
    Ok(fs::read_to_string(file(name, below)?).unwrap_or_default().trim().to_owned())
}

fn ports(name: &str) -> Result<Vec<String>> {
    let entries = fs::read_dir(file(name, "brif")?).into_iter().flatten().flatten();
    let mut ports: Vec<String> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    isobox_applet::order::sort(&mut ports);
    Ok(ports)
}

fn show(cx: &mut Context<'_>, wanted: &[&str]) -> Result<()> {
    let links = Kernel::open()?.links()?;
    let bridges: Vec<&Link> = links.iter().filter(|link| link.kind().0 == "bridge").collect();
    for name in wanted.iter().filter(|name| bridges.iter().all(|link| link.name != **name)) {
        cx.report(&Error::message(format!("bridge {name} does not exist")));
    }
    let shown = |link: &&&Link| wanted.is_empty() || wanted.contains(&link.name.as_str());
    for (index, bridge) in bridges.iter().filter(shown).enumerate() {
        if index == 0 {
            writeln!(cx.stdout, "bridge name\tbridge id\t\tSTP enabled\tinterfaces")?;
        }
        let data = bridge.kind().1.unwrap_or_default();
        let id = Attributes::find(data, 0, attribute::BRIDGE_ID).unwrap_or_default();
        let id = isopod_base::hex::encode(id);
        let (priority, address) = id.split_at_checked(4).unwrap_or((&id, ""));
        let stp = Attributes::find(data, 0, attribute::STP_STATE).and_then(isopod_netlink::number);
        let stp = if stp == Some(0) { "no" } else { "yes" };
        write!(cx.stdout, "{}\t\t{priority}.{address}\t{stp}", bridge.name)?;
        let mut ports: Vec<&str> = links
            .iter()
            .filter(|link| link.number(link::MASTER) == Some(bridge.index))
            .map(|link| link.name.as_str())
            .collect();
        isobox_applet::order::sort(&mut ports);
        for (index, port) in ports.iter().enumerate() {
            let indent = if index == 0 { "" } else { "\t\t\t\t\t" };
            writeln!(cx.stdout, "{indent}\t\t{port}")?;
        }
        if ports.is_empty() {
            cx.stdout.put(b"\n")?;
        }
    }
    Ok(())
}

fn show_macs(cx: &mut Context<'_>, name: &str) -> Result<()> {
    let bytes = fs::read(file(name, "brforward")?);
    let bytes = bytes.map_err(|_| Error::message(format!("bridge {name} does not exist")))?;
    // `struct __fdb_entry`
    let mut entries: Vec<&[u8]> = bytes.chunks_exact(16).collect();
    isobox_applet::order::sort_by_key(&mut entries, |entry| &entry[..6]);
    writeln!(cx.stdout, "port no\tmac addr\t\tis local?\tageing timer")?;
    for entry in entries {
        let age = u32::from_ne_bytes([entry[8], entry[9], entry[10], entry[11]]);
        writeln!(
            cx.stdout,
            "{:>3}\t{}\t{}\t\t{:>4}.{:02}",
            entry[6],
            colons(&entry[..6]),
            if entry[7] != 0 { "yes" } else { "no" },
            age / 100,
            age % 100
        )?;
    }
    Ok(())
}

/// Hundredths of a second as `   3.99`.
fn time(text: &str) -> String {
    let hundredths: u64 = text.parse().unwrap_or(0);
    format!("{:>4}.{:02}", hundredths / 100, hundredths % 100)
}

fn show_stp(cx: &mut Context<'_>, name: &str) -> Result<()> {
    let of = |leaf: &str| read(name, &format!("bridge/{leaf}"));
    if of("bridge_id")?.is_empty() {
        return Err(Error::message(format!("bridge {name} does not exist")));
    }
    writeln!(
        cx.stdout,
        "{name}\n bridge id\t\t{}\n designated root\t{}\n \
         root port\t\t{:>4}\t\t\tpath cost\t\t{:>4}",
        of("bridge_id")?,
        of("root_id")?,
        of("root_port")?,
        of("root_path_cost")?
    )?;
    for (title, leaf) in
        [("max age\t", "max_age"), ("hello time", "hello_time"), ("forward delay", "forward_delay")]
    {
        let time = time(&of(leaf)?);
        let bridge = title.trim_end();
        let tab = if bridge == "max age" { "\t\t" } else { "\t" };
        writeln!(cx.stdout, " {title}\t\t{time}\t\t\tbridge {bridge}{tab}{time}")?;
    }
    writeln!(cx.stdout, " ageing time\t\t{}", time(&of("ageing_time")?))?;
    writeln!(
        cx.stdout,
        " hello timer\t\t{}\t\t\ttcn timer\t\t{}\n topology change timer\t{}\t\t\tgc timer\t\t{}",
        time(&of("hello_timer")?),
        time(&of("tcn_timer")?),
        time(&of("topology_change_timer")?),
        time(&of("gc_timer")?)
    )?;
    let flag =
        |leaf: &str, name: &'static str| of(leaf).map(|value| if value == "0" { "" } else { name });
    writeln!(
        cx.stdout,
        " flags\t\t\t{}{}\n\n",
        flag("topology_change", "TOPOLOGY_CHANGE ")?,
        flag("topology_change_detected", "TOPOLOGY_CHANGE_DETECTED ")?
    )?;
    for port in ports(name)? {
        show_port(cx, &port)?;
    }
    Ok(())
}

fn show_port(cx: &mut Context<'_>, port: &str) -> Result<()> {
    let of = |leaf: &str| read(port, &format!("brport/{leaf}"));
    let number = |leaf: &str| {
        let text = of(leaf)?;
        let digits = text.strip_prefix("0x");
        let parsed =
            digits.map_or(text.parse().ok(), |digits| u32::from_str_radix(digits, 16).ok());
        Ok::<u32, Error>(parsed.unwrap_or(0))
    };
    const STATES: [&str; 5] = ["disabled", "listening", "learning", "forwarding", "blocking"];
    let state = STATES.get(number("state")? as usize).copied().unwrap_or("?");
    writeln!(
        cx.stdout,
        "{port} ({})\n port id\t\t{:04x}\t\t\tstate\t\t{state:>15}\n \
         designated root\t{}\tpath cost\t\t{:>4}\n \
         designated bridge\t{}\tmessage age timer\t{}\n \
         designated port\t{:04x}\t\t\tforward delay timer\t{}\n \
         designated cost\t{:>4}\t\t\thold timer\t\t{}\n flags\t\t\t",
        number("port_no")?,
        number("port_id")?,
        of("designated_root")?,
        number("path_cost")?,
        of("designated_bridge")?,
        time(&of("message_age_timer")?),
        number("designated_port")?,
        time(&of("forward_delay_timer")?),
        number("designated_cost")?,
        time(&of("hold_timer")?)
    )?;
    if number("hairpin_mode")? != 0 {
        writeln!(cx.stdout, " hairpin mode\t\t{:>4}", 1)?;
    }
    cx.stdout.put(b"\n")
}
