//! The configuration of a booted guest: its name, private addresses and mounts.
//!
//! Addresses and mounts are set by a script that the guest's init also runs after a reboot. One
//! script serves all network managers, because it gives each card its address itself.

use std::fmt::Write;

use anyhow::{Context, Result};
use isopod_ssh::quote;
use isopod_vagrantfile::texts;

use crate::guest::Guest;
use crate::project::Machine;
use crate::{cloud_init, folders, ignition, network, rsync};

const PREAMBLE: &str = "PATH=$PATH:/sbin:/usr/sbin\n";
const BOOT_SCRIPT: &str = "/etc/devbox-boot.sh";
const UNIT_NAME: &str = "devbox-boot.service";

pub(crate) fn configure(guest: &Guest<'_>) -> Result<()> {
    let machine = guest.machine;
    cloud_init::wait(guest)?;
    let unmounts = folders::resolve_owners(guest)?;

    let addresses = address_script(machine)?;
    let mounts = folders::mount_script(machine);
    let names = name_script(machine)?;
    let mut script = format!("set -e; {PREAMBLE}{names}{addresses}{unmounts}{mounts}");
    // Ignition has stored such a guest's addresses.
    if !ignition::is_used(machine) {
        let keeps_mounts = machine.config.vm.get("allow_fstab_modification") != false;
        script += &install_script(&(addresses + if keeps_mounts { &mounts } else { "" }));
    }
    guest.succeed(&script, true).context("cannot configure the guest")?;

    rsync::copy(machine)
}

fn address_script(machine: &Machine<'_>) -> Result<String> {
    let mut script = String::new();
    for interface in
        network::interfaces(machine)?.iter().filter(|interface| interface.is_configured)
    {
        let mac = &interface.mac;
        let address = format!("{}/{}", interface.address, interface.prefix);
        // NetworkManager, if it runs, would drop the address when its DHCP request times out.
        // The script of the previous `up` may have set an address that has changed since.
        writeln!(
            script,
            r#"nic=$(grep -l {mac} /sys/class/net/*/address | head -n 1 | cut -d/ -f5)
nmcli device set "$nic" managed no 2>/dev/null || :
ip link set "$nic" up
ip addr show dev "$nic" | grep -qF ' {address} ' || {{ ip -4 addr flush dev "$nic" || :; ip addr add {address} dev "$nic"; }}"#
        )?;
    }
    Ok(script)
}

/// Returns commands that set the host name, and name all machines in `/etc/hosts`.
fn name_script(machine: &Machine<'_>) -> Result<String> {
    let mut hosts = Vec::new();
    for other in machine.project.select(&[])? {
        let hostname = other.config.vm.text("hostname");
        // cloud-init names a guest after its machine, and sudo complains if that does not resolve.
        let is_renamed = hostname.is_some() || cloud_init::is_used(&other);
        let own = (other.name == machine.name && is_renamed).then(|| [127, 0, 1, 1].into());
        let Some(address) =
            network::interfaces(&other)?.first().map(|interface| interface.address).or(own)
        else {
            continue;
        };

        let hostname = hostname.unwrap_or_else(|| other.name.clone());
        let mut names = vec![hostname.clone()];
        names.extend(hostname.split_once('.').map(|(short, _)| short.to_owned()));
        names.push(other.name.clone());
        names.extend(
            other
                .config
                .plugins
                .get("hostmanager")
                .into_iter()
                .flat_map(|plugin| texts(plugin.get("aliases"))),
        );
        names.dedup();
        hosts.push(quote(&format!("{address} {} # devbox", names.join(" "))));
    }

    hosts.extend(added_hosts(machine).map(|entry| quote(&format!("{entry} # devbox"))));

    let mut script = String::new();
    if !hosts.is_empty() && machine.config.vm.get("allow_hosts_modification") != false {
        writeln!(script, "touch /etc/hosts; sed -i '/ # devbox$/d' /etc/hosts")?;
        writeln!(script, "printf '%s\\n' {} >>/etc/hosts", hosts.join(" "))?;
    }
    if let Some(name) = machine.config.vm.text("hostname") {
        let short = quote(name.split('.').next().unwrap_or(&name));
        writeln!(script, "echo {short} >/etc/hostname; hostname {short}")?;
    }
    Ok(script)
}

/// Returns an address and its names for each `add_host` of the vagrant-hosts plugin's provisioner.
fn added_hosts(machine: &Machine<'_>) -> impl Iterator<Item = String> {
    let provisioners =
        machine.config.provisioners.iter().filter(|provisioner| provisioner.kind == "hosts");
    let calls = provisioners.flat_map(|provisioner| &provisioner.settings.calls);
    calls
        .filter(|(name, _)| name == "add_host")
        .map(|(_, arguments)| Vec::from_iter(arguments.iter().flat_map(texts)).join(" "))
}

/// Returns commands that make systemd or BusyBox's init run `commands` at each boot.
fn install_script(commands: &str) -> String {
    if commands.is_empty() {
        return format!("[ ! -e {BOOT_SCRIPT} ] || : >{BOOT_SCRIPT}\n");
    }
    let content = quote(&format!("# Written by `isopod devbox up`.\n{PREAMBLE}{commands}"));
    format!(
        r#"if ! printf '%s' {content} >{BOOT_SCRIPT}; then
    echo 'Addresses and mounts will not survive a reboot: use `reload`.'
elif [ -d /run/systemd/system ]; then
    cat >/etc/systemd/system/{UNIT_NAME} <<END
[Unit]
Description=Private addresses and synced folders
After=network.target
Before=network-online.target systemd-user-sessions.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh {BOOT_SCRIPT}
END
    mkdir -p /etc/systemd/system/multi-user.target.wants
    ln -sf ../{UNIT_NAME} /etc/systemd/system/multi-user.target.wants/
elif grep -qs '^::sysinit:' /etc/inittab; then
    grep -qF {BOOT_SCRIPT} /etc/inittab || printf '\n::wait:/bin/sh {BOOT_SCRIPT}\n' >>/etc/inittab
else
    echo 'With this init system, addresses and mounts will not survive a reboot: use `reload`.'
fi
"#
    )
}
