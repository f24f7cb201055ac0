//! `isopod cluster status` and `remove`: the servers and nodes of a cluster.

use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use http::Method;
use isopod_command::output::{align, print_json, sanitize, stdout, wants_json};
use isopod_command::{Operands, Parsed, boolean};
use isopod_kube_operations::health::Health;
use isopod_kube_operations::routes::PREFIX;
use isopod_kube_operations::snapshot::s3;
use isopod_kube_operations::status::{Members, Node};
use serde_json::{Value, json};

use super::{CONNECTION_FLAGS, OUTPUT_FLAGS, block_on, connect, say};
use crate::Action;

pub(super) static STATUS: Action = Action {
    names: &["status"],
    summary: "Show the servers and nodes, with their health and versions",
    details: "It also answers while the store has no quorum.",
    examples: &[
        ("status", "Show tables"),
        ("status --check -o json", "Print JSON, and fail if anything is unhealthy"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        OUTPUT_FLAGS,
        &[boolean("check", ' ', "Exit with status 1 if the cluster has a problem")],
    ],
    run: |(), flags| block_on(status(&flags)),
    ..Action::DEFAULT
};

pub(super) static REMOVE: Action = Action {
    names: &["remove"],
    usage: "[OPTIONS] SERVER",
    summary: "Remove a server or witness from the cluster",
    details: "The others must have a quorum; without one, use `isopod cluster recover`. The server's Node stays until you delete it.",
    examples: &[("remove server-3", "Remove a server that is gone for good")],
    flags: &[CONNECTION_FLAGS, &[boolean("force", 'f', "Remove it although it is running")]],
    operands: Operands::Exactly(1),
    run: |(), flags| block_on(remove(&flags)),
    ..Action::DEFAULT
};

async fn status(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let client = connect(flags)?;
    let members = super::members(&client).await?;
    let mut health = Health::examine(&client, members).await?;
    if health.members.has_quorum {
        health.upload_failure = s3::upload_failure(&client).await?;
    }
    let problems = health.messages();

    if is_json {
        print_json(&health.to_json())?;
    } else {
        print_tables(&health.members, &health.nodes)?;
        let mut notes = Vec::from_iter(problems.iter().map(|it| format!("Problem: {it}")));
        notes.extend(health.advice());
        notes.extend(health.upgrade_note().map(|note| format!("Upgrade to {note}")));
        if !notes.is_empty() {
            say("")?;
        }
        notes.iter().try_for_each(|note| say(note))?;
    }
    ensure!(problems.is_empty() || !flags.on("check"), "the cluster is not healthy");
    Ok(())
}

fn print_tables(members: &Members, nodes: &[Node]) -> Result<()> {
    let row = |cells: [&str; 5]| {
        cells.map(|cell| if cell.is_empty() { "-".into() } else { sanitize(cell) }).join("\t")
            + "\n"
    };
    let mut text = row(["SERVER", "STATUS", "ROLE", "ADDRESS", "VERSION"]);
    for server in &members.servers {
        let (state, role) = (if server.healthy { "Up" } else { "Down" }, json!(server.role));
        let role = role.as_str().unwrap_or_default();
        text += &row([&server.name, state, role, &server.address, &server.version]);
    }
    let (simulated, real): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| node.simulated);
    if !nodes.is_empty() {
        text = text + "\n" + &row(["NODE", "STATUS", "ROLE", "ADDRESS", "VERSION"]);
    }
    for node in real {
        let ready = if node.ready { "Ready" } else { "NotReady" };
        let state = format!("{ready}{}", if node.schedulable { "" } else { ",SchedulingDisabled" });
        text += &row([&node.name, &state, &node.role, &node.address, &node.version]);
    }
    if !simulated.is_empty() {
        let ready = simulated.iter().filter(|node| node.ready).count();
        text += &row([
            &format!("({} simulated)", simulated.len()),
            &format!("{ready} Ready"),
            "",
            "",
            "",
        ]);
    }
    Ok(stdout().write_all(align(&text).as_bytes())?)
}

async fn remove(flags: &Parsed) -> Result<()> {
    let (client, name) = (connect(flags)?, &flags.operands[0]);
    let members = super::members(&client).await?;
    let server = members.servers.iter().find(|server| server.name == *name).with_context(|| {
        format!(
            "the cluster has no server {name}; an agent is removed with: isopod kubectl delete node {name}"
        )
    })?;
    ensure!(members.servers.len() > 1, "{name} is the only server");
    ensure!(
        members.has_quorum,
        "the store has no quorum; start the other servers, or see: isopod cluster recover --help"
    );
    if server.healthy && !flags.on("force") {
        bail!("{name} is running; drain and stop it first, or pass --force");
    }
    let path = format!("{PREFIX}members/{}", isopod_http::encode(name));
    client.send(Method::DELETE, &path, &Value::Null).await?;
    say(&format!(
        "Removed {name}. Once its machine is off, free its pods with: isopod kubectl delete node {name}"
    ))
}
