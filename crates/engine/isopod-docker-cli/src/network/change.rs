//! `network connect`, `disconnect` and `rm`.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result};
use isopod_docker_types::{EndpointIpamConfig, EndpointSettings};

use super::create::pairs;
use crate::args::{Flag, Parsed, boolean, list, text};
use crate::commands::{Command, Names, Operands};
use crate::output::{stderr, stdout};
use crate::session::{Session, answered};

static CONNECT_FLAGS: &[Flag] = &[
    list("alias", ' ', "Network-scoped alias for the container").named("strings"),
    list("driver-opt", ' ', "Driver option for the endpoint").named("strings"),
    text("gw-priority", ' ', "Gateway priority: the highest provides the default gateway")
        .default("0"),
    text("ip", ' ', "IPv4 address such as 172.30.100.104"),
    text("ip6", ' ', "IPv6 address such as 2001:db8::33"),
    list("link", ' ', "Link to another container (CONTAINER:ALIAS)"),
    list("link-local-ip", ' ', "Link-local address").named("strings"),
];

static DISCONNECT_FLAGS: &[Flag] =
    &[boolean("force", 'f', "Do not fail if the container does not exist")];

static REMOVE_FLAGS: &[Flag] =
    &[boolean("force", 'f', "Do not fail if the network does not exist")];

pub(super) static CONNECT: Command = Command {
    names: &["network connect"],
    usage: "[OPTIONS] NETWORK CONTAINER",
    summary: "Attach a container to a network",
    examples: &[("network connect --alias db backend postgres", "Connect with an alias")],
    flags: &[CONNECT_FLAGS],
    operands: Operands::Exactly(2),
    complete: Names::Networks,
    run: |session, flags| Box::pin(connect(session, flags)),
    ..Command::DEFAULT
};

pub(super) static DISCONNECT: Command = Command {
    names: &["network disconnect"],
    usage: "[OPTIONS] NETWORK CONTAINER",
    summary: "Detach a container from a network",
    examples: &[("network disconnect backend postgres", "Disconnect postgres")],
    flags: &[DISCONNECT_FLAGS],
    operands: Operands::Exactly(2),
    complete: Names::Networks,
    run: |session, flags| Box::pin(disconnect(session, flags)),
    ..Command::DEFAULT
};

pub(super) static REMOVE: Command = Command {
    names: &["network rm", "network remove"],
    usage: "[OPTIONS] NETWORK [NETWORK...]",
    summary: "Remove one or more networks",
    examples: &[("network rm backend", "Remove a network")],
    flags: &[REMOVE_FLAGS],
    operands: Operands::AtLeast(1),
    complete: Names::Networks,
    run: |session, flags| Box::pin(remove(session, flags)),
    ..Command::DEFAULT
};

fn operand(flags: &Parsed, at: usize) -> String {
    flags.operands.get(at).cloned().unwrap_or_default()
}

async fn connect(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let text = |name: &str| flags.get(name).unwrap_or_default().to_owned();
    let ipam = EndpointIpamConfig {
        ipv4_address: text("ip"),
        ipv6_address: text("ip6"),
        link_local_ips: flags.list("link-local-ip").to_vec(),
    };
    let priority = flags.get("gw-priority").unwrap_or("0");
    let settings = EndpointSettings {
        ipam_config: Some(ipam).filter(|ipam| *ipam != EndpointIpamConfig::default()),
        links: flags.list("link").to_vec(),
        aliases: flags.list("alias").to_vec(),
        driver_opts: pairs(flags.list("driver-opt")),
        gw_priority: priority
            .parse()
            .with_context(|| format!("invalid gw-priority: {priority}"))?,
        ..EndpointSettings::default()
    };
    session.client.networks().connect(&operand(&flags, 0), &operand(&flags, 1), settings).await?;
    Ok(0)
}

async fn disconnect(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    session
        .client
        .networks()
        .disconnect(&operand(&flags, 0), &operand(&flags, 1), flags.on("force"))
        .await?;
    Ok(0)
}

async fn remove(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let force = flags.on("force");
    let mut code = 0;
    for name in &flags.operands {
        match session.client.networks().remove(name).await {
            Err(error) if !(force && answered(&error, 404)) => {
                code = 1;
                writeln!(stderr(), "{}", isopod_base::chain(&error))
                    .context("write to standard error")?;
            }
            Err(_) => {}
            Ok(()) => writeln!(stdout(), "{name}").context("write to standard output")?,
        }
    }
    Ok(code)
}
