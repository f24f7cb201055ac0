//! `network create`.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::IpAddr;
use std::rc::Rc;

use anyhow::{Context, Result, anyhow, bail};
use isopod_base::Cidr;
use isopod_docker_types::{Ipam, IpamConfig, NetworkCreateRequest, NetworkCreateResponse};

use crate::args::{Flag, Parsed, boolean, list, switch_on, text};
use crate::commands::{Command, Operands};
use crate::output::{stderr, stdout};
use crate::session::Session;

static FLAGS: &[Flag] = &[
    boolean("attachable", ' ', "Ignored: applies only to swarm networks"),
    list("aux-address", ' ', "Reserve an address, NAME=ADDRESS").named("map"),
    text("driver", 'd', "Driver: bridge or macvlan").default("bridge"),
    list("gateway", ' ', "Gateway address for a subnet").named("strings"),
    boolean("internal", ' ', "Isolate the network from external networks"),
    list("ip-range", ' ', "Allocate container addresses from this sub-range").named("strings"),
    text("ipam-driver", ' ', "IPAM driver").default("default"),
    list("ipam-opt", ' ', "IPAM driver option").named("map"),
    switch_on("ipv4", ' ', "Enable IPv4"),
    boolean("ipv6", ' ', "Enable IPv6"),
    list("label", ' ', "Label (KEY=VALUE)"),
    list("opt", 'o', "Driver option, such as parent=eth0").named("map"),
    list("subnet", ' ', "Subnet in CIDR notation, such as 10.1.0.0/16").named("strings"),
];

pub(super) static CREATE: Command = Command {
    names: &["network create"],
    usage: "[OPTIONS] NETWORK",
    summary: "Create a network",
    examples: &[
        ("network create backend", "A network whose containers find each other by name"),
        (
            "network create --subnet 10.1.0.0/16 --gateway 10.1.0.1 office",
            "Choose the subnet and gateway",
        ),
        ("network create --internal vault", "Create an internal network"),
        (
            "network create -d macvlan -o parent=eth0 --subnet 192.168.1.0/24 lan",
            "Put containers on the LAN",
        ),
    ],
    flags: &[FLAGS],
    operands: Operands::Exactly(1),
    run: |session, flags| Box::pin(create(session, flags)),
    ..Command::DEFAULT
};

async fn create(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let body = request(&flags)?;
    let answer: NetworkCreateResponse = session.client.post("/networks/create", &body).await?;
    if !answer.warning.is_empty() {
        writeln!(stderr(), "WARNING: {}", answer.warning).context("write to standard error")?;
    }
    writeln!(stdout(), "{}", answer.id).context("write to standard output")?;
    Ok(0)
}

fn request(flags: &Parsed) -> Result<NetworkCreateRequest> {
    let given = |name: &str| flags.given(name).then(|| flags.on(name));
    Ok(NetworkCreateRequest {
        name: flags.operands.first().cloned().unwrap_or_default(),
        driver: flags.get("driver").unwrap_or("bridge").to_owned(),
        enable_ipv4: given("ipv4"),
        enable_ipv6: given("ipv6"),
        ipam: Some(Ipam {
            driver: flags.get("ipam-driver").unwrap_or("default").to_owned(),
            options: pairs(flags.list("ipam-opt")),
            config: subnets(flags)?,
        }),
        internal: flags.on("internal"),
        attachable: flags.on("attachable"),
        options: pairs(flags.list("opt")),
        labels: pairs(flags.list("label")),
        ..NetworkCreateRequest::default()
    })
}

pub(super) fn pairs(arguments: &[String]) -> BTreeMap<String, String> {
    let split = |argument: &String| {
        let (key, value) = argument.split_once('=').unwrap_or((argument, ""));
        (key.to_owned(), value.to_owned())
    };
    arguments.iter().map(split).collect()
}

/// Subnets with the gateways, ranges and other addresses that are in them.
fn subnets(flags: &Parsed) -> Result<Vec<IpamConfig>> {
    let parts = |name: &str| -> Vec<String> {
        flags.list(name).iter().flat_map(|v| v.split(',')).map(str::to_owned).collect()
    };
    let mut configs: Vec<IpamConfig> = Vec::new();
    for subnet in parts("subnet") {
        if place(&mut configs, parse(&subnet)?).is_some() {
            bail!("multiple overlapping subnet configuration is not supported");
        }
        configs.push(IpamConfig { subnet, ..IpamConfig::default() });
    }
    for (name, what) in [("ip-range", "range"), ("gateway", "gateway")] {
        for value in parts(name) {
            let inside = parse(value.split('/').next().unwrap_or(&value))?;
            let config = place(&mut configs, inside)
                .ok_or_else(|| anyhow!("no matching subnet for {what} {value}"))?;
            let place = if name == "gateway" { &mut config.gateway } else { &mut config.ip_range };
            if !place.is_empty() {
                bail!(
                    "cannot configure multiple {what}s ({value}, {place}) on the same subnet ({})",
                    config.subnet
                );
            }
            *place = value;
        }
    }
    for (name, address) in pairs(flags.list("aux-address")) {
        let inside = parse(&address)?;
        let config = place(&mut configs, inside)
            .ok_or_else(|| anyhow!("no matching subnet for aux-address {address}"))?;
        config.auxiliary_addresses.insert(name, address);
    }
    Ok(configs)
}

/// Returns the subnet that overlaps a range.
fn place(configs: &mut [IpamConfig], range: Cidr) -> Option<&mut IpamConfig> {
    configs.iter_mut().find(|config| parse(&config.subnet).is_ok_and(|own| overlap(own, range)))
}

/// Reads a subnet, or an address as the subnet of that host.
fn parse(text: &str) -> Result<Cidr> {
    let address = text.split_once('/').map_or(text, |(address, _)| address);
    if address.parse::<IpAddr>().is_err() {
        bail!("invalid address or subnet: {text}");
    }
    Ok(Cidr::parse_or_host(text)?)
}

fn overlap(one: Cidr, other: Cidr) -> bool {
    one.contains(other.address()) || other.contains(one.address())
}

#[cfg(test)]
mod tests {
    use super::{overlap, parse};

    #[test]
    fn ranges() {
        let check = |one, other| overlap(parse(one).expect(one), parse(other).expect(other));
        assert!(check("10.0.0.0/8", "10.1.2.3"));
        assert!(check("10.1.0.0/16", "10.0.0.0/8"));
        assert!(!check("10.0.0.0/8", "11.0.0.1"));
        assert!(!check("0.0.0.0/0", "::1"));
        for bad in ["x", "10.0.0.0/33", "10.0.0.0/x", "::/129"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
