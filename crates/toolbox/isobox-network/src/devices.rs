//! `vconfig`, `tunctl`, `nameif`, `ifenslave`: small tools that make and name interfaces.

use std::fs;
use std::os::fd::AsFd;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number, users};
use isopod_netlink::{CREATE, EXCLUSIVE, Writer};
use isopod_sys::interfaces::{Tun, keep_tun, open_tun};
use rustix::fs::{Mode, OFlags};

use crate::rtnetlink::{DEL_LINK, Kernel, NEW_LINK, flags, link, link_header, mac};

/// The `vconfig` applet, which manages VLAN interfaces.
pub(crate) const VCONFIG: Applet = Applet::new(
    "vconfig",
    vconfig,
    "COMMAND [OPTIONS]\n\n\
     Create and remove VLAN interfaces\n\n\
     \tadd IFACE VLAN_ID\n\
     \trem VLAN_NAME\n\
     \tset_flag IFACE 0|1 VLAN_QOS\n\
     \tset_egress_map VLAN_NAME SKB_PRIO VLAN_QOS\n\
     \tset_ingress_map VLAN_NAME SKB_PRIO VLAN_QOS",
)
.at(Place::Sbin);

fn vconfig(cx: &mut Context<'_>) -> Result<Status> {
    const ID: u16 = 1;
    const FLAGS: u16 = 2;
    const TO_WIRE: u16 = 3;
    const FROM_WIRE: u16 = 4;
    let words = std::mem::take(&mut cx.args);
    let words: Vec<String> = words.iter().map(|w| w.to_string_lossy().into_owned()).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let kernel = Kernel::open()?;
    let value = |text: &str, most: u64| {
        let value = number::unsigned(text.as_ref())?;
        if value > most {
            return Err(Error::message(format!("number {text} is not in 0..{most} range")));
        }
        Ok(value as u32)
    };
    // A VLAN is changed by the same message that makes it.
    let set = |index: u32, name: Option<&str>, how: u16, below: Option<u32>, data: &Writer| {
        kernel.change(NEW_LINK, how, |w| {
            w.raw(&link_header(0, index, 0, 0));
            if let Some(name) = name {
                w.put_text(link::NAME, name);
            }
            if let Some(below) = below {
                w.put_u32(link::LINK, below);
            }
            w.nest(link::INFO, |w| {
                w.put(link::INFO_KIND, b"vlan");
                w.nest(link::INFO_DATA, |w| w.raw(data.bytes()));
            });
        })
    };
    let mut data = Writer::default();
    match words[..] {
        ["add", below, id] => {
            let id = value(id, 4094)?;
            data.put(ID, &(id as u16).to_ne_bytes());
            let index = kernel.link(below)?.index;
            let name = format!("{below}.{id}");
            set(0, Some(&name), CREATE | EXCLUSIVE, Some(index), &data)?;
        }
        ["rem", name] => {
            let link = kernel.link(name)?;
            if link.kind().0 != "vlan" {
                return Err(Error::message(format!("{name} is not a VLAN interface")));
            }
            kernel.change(DEL_LINK, 0, |w| w.raw(&link_header(0, link.index, 0, 0)))?;
        }
        ["set_flag", name, flag, on] => {
            let bit = 1u32 << value(flag, 4)?;
            let on = value(on, 1)?;
            let bits = [if on == 1 { bit } else { 0 }.to_ne_bytes(), bit.to_ne_bytes()].concat();
            data.put(FLAGS, &bits);
            set(kernel.link(name)?.index, None, 0, None, &data)?;
        }
        [verb @ ("set_egress_map" | "set_ingress_map"), name, priority, quality] => {
            let priority = value(priority, u32::MAX.into())?;
            let quality = value(quality, 7)?;
            let (kind, from, to) = match verb {
                "set_egress_map" => (TO_WIRE, priority, quality),
                _ => (FROM_WIRE, quality, priority),
            };
            data.nest(kind, |w| w.put(1, &[from.to_ne_bytes(), to.to_ne_bytes()].concat()));
            set(kernel.link(name)?.index, None, 0, None, &data)?;
        }
        // Names are always DEV.ID here.
        ["set_name_type", "DEV_PLUS_VID_NO_PAD"] => {}
        ["set_name_type", other] => {
            return Err(Error::message(format!(
                "names of type {other} are not supported: use ip link add … name NAME"
            )));
        }
        _ => return Err(Error::usage("")),
    }
    Ok(Status::SUCCESS)
}

/// The `tunctl` applet, which creates and deletes TAP interfaces.
pub(crate) const TUNCTL: Applet = Applet::new(
    "tunctl",
    tunctl,
    "[-f DEVICE] [-t NAME | -d NAME] [-u USER] [-g GROUP] [-b] [-n]\n\n\
     Create or delete TUN/TAP interfaces\n\n\
     \t-f DEV\tTUN device (/dev/net/tun)\n\
     \t-t NAME\tCreate NAME (tapN)\n\
     \t-d NAME\tDelete NAME\n\
     \t-u USER\tSet its owner\n\
     \t-g GROUP\tSet its group\n\
     \t-n\tCreate a TUN instead of a TAP interface\n\
     \t-b\tPrint the name only",
)
.at(Place::Sbin);

const TUNCTL_SPEC: Spec = Spec::new("f:t:d:u:g:bn", "");

fn tunctl(cx: &mut Context<'_>) -> Result<Status> {
    let mut file = "/dev/net/tun".into();
    let mut name = None;
    let mut delete = false;
    let mut brief = false;
    let mut frames = true;
    let mut owner = rustix::process::geteuid().as_raw();
    let mut group = None;
    let mut arguments = cx.parse(&TUNCTL_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'f' => file = arguments.value(),
            't' => name = Some(arguments.text()?),
            'd' => (name, delete) = (Some(arguments.text()?), true),
            'b' => brief = true,
            'n' => frames = false,
            'u' => {
                let text = arguments.text()?;
                let id = users::uid_of(&text).or_else(|| text.parse().ok());
                owner = id.ok_or_else(|| Error::message(format!("unknown user {text}")))?;
            }
            'g' => {
                let text = arguments.text()?;
                let id = users::gid_of(&text).or_else(|| text.parse().ok());
                group = Some(id.ok_or_else(|| Error::message(format!("unknown group {text}")))?);
            }
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let name = name.unwrap_or_else(|| if frames { "tap%d" } else { "tun%d" }.to_owned());
    let device = cx.open_with(&file, OFlags::RDWR, Mode::empty())?;
    let owned = (!delete).then_some(owner);
    let tun = Tun { name: &name, frames, owner: owned, group };
    let failed = |error| Error::doing("can't set up", &name, error);
    let made = match open_tun(device.as_fd(), &tun) {
        // One that exists and is of the other kind.
        Err(_) if delete => {
            open_tun(device.as_fd(), &Tun { frames: !frames, ..tun }).map_err(failed)?
        }
        outcome => outcome.map_err(failed)?,
    };
    keep_tun(device.as_fd(), !delete).map_err(failed)?;
    if delete {
        writeln!(cx.stdout, "Set '{made}' nonpersistent")?;
    } else if brief {
        writeln!(cx.stdout, "{made}")?;
    } else {
        let group = group.map(|group| format!(" gid {group}")).unwrap_or_default();
        writeln!(cx.stdout, "Set '{made}' persistent and owned by uid {owner}{group}")?;
    }
    Ok(Status::SUCCESS)
}

/// The `nameif` applet, which renames interfaces.
pub(crate) const NAMEIF: Applet = Applet::new(
    "nameif",
    nameif,
    "[-s] [-c FILE] [IFNAME HWADDR]...\n\n\
     Rename network interfaces by MAC address. They must be down.\n\
     The interface with address HWADDR gets the name IFNAME.\n\n\
     \t-c FILE\tConfiguration file (default: /etc/mactab)",
)
.at(Place::Sbin);

const NAMEIF_SPEC: Spec = Spec::new("sc:", "config-file=:c");

fn nameif(cx: &mut Context<'_>) -> Result<Status> {
    let mut file = "/etc/mactab".to_owned();
    let mut arguments = cx.parse(&NAMEIF_SPEC);
    while let Some(option) = arguments.next()? {
        if option == 'c' {
            file = arguments.text()?;
        }
    }
    let mut words: Vec<String> =
        arguments.operands().iter().map(|word| word.to_string_lossy().into_owned()).collect();
    if words.is_empty() {
        let text = fs::read_to_string(&file).map_err(|error| Error::path(&file, error))?;
        let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
        words = lines.flat_map(str::split_whitespace).map(str::to_owned).collect();
    }
    if !words.len().is_multiple_of(2) {
        return Err(Error::usage("expected pairs of IFNAME and HWADDR"));
    }
    let kernel = Kernel::open()?;
    for pair in words.chunks(2) {
        let name = &pair[0];
        let address = mac(pair[1].trim_start_matches("mac="))?;
        let links = kernel.links()?;
        let Some(link) = links.iter().find(|link| link.mac() == Some(address)) else {
            cx.report(&Error::message(format!("no interface has the address {}", pair[1])));
            continue;
        };
        if link.name != *name {
            let outcome = kernel.set_link(link.index, 0, 0, |w| w.put_text(link::NAME, name));
            cx.attempt(outcome)?;
        }
    }
    Ok(cx.status())
}

/// The `ifenslave` applet, which manages the members of a bond.
pub(crate) const IFENSLAVE: Applet = Applet::new(
    "ifenslave",
    ifenslave,
    "[-cdf] MASTER_IFACE SLAVE_IFACE...\n\n\
     Attach interfaces to a bonding device\n\n\
     \t-c\tChange active slave\n\
     \t-d\tDetach a slave from the bond\n\
     \t-f\tSkip the check for an Ethernet interface",
)
.at(Place::Sbin);

const IFENSLAVE_SPEC: Spec =
    Spec::new("cdfav", "change-active:c detach:d force:f all-interfaces:a");

fn ifenslave(cx: &mut Context<'_>) -> Result<Status> {
    const ACTIVE_SLAVE: u16 = 2;
    let mut activate = false;
    let mut detach = false;
    let mut arguments = cx.parse(&IFENSLAVE_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => activate = true,
            'd' => detach = true,
            // Accepted for compatibility; no effect.
            'f' | 'a' | 'v' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words = arguments.operands_between(2, usize::MAX)?;
    let words: Vec<String> = words.iter().map(|w| w.to_string_lossy().into_owned()).collect();
    let kernel = Kernel::open()?;
    let master = kernel.link(&words[0])?;
    if master.kind().0 != "bond" {
        return Err(Error::message(format!("{} is not a bonding device", words[0])));
    }
    for name in &words[1..] {
        let slave = kernel.link(name)?;
        if activate {
            kernel.change(NEW_LINK, 0, |w| {
                w.raw(&link_header(0, master.index, 0, 0));
                w.nest(link::INFO, |w| {
                    w.put(link::INFO_KIND, b"bond");
                    w.nest(link::INFO_DATA, |w| w.put_u32(ACTIVE_SLAVE, slave.index));
                });
            })?;
            continue;
        }
        if !master.is_up() && !detach {
            return Err(Error::message(format!("master interface {} is not up", words[0])));
        }
        // Only what is down can join; the bond brings it up again.
        kernel.set_link(slave.index, 0, flags::UP, |_| {})?;
        let target = if detach { 0 } else { master.index };
        kernel.set_link(slave.index, 0, 0, |w| w.put_u32(link::MASTER, target))?;
    }
    Ok(Status::SUCCESS)
}
