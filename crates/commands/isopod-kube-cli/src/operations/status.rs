//! `isopod cluster status` and `remove`: the servers and nodes of a cluster.

use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use http::Method;
use isopod_command::output::{align, print_json, sanitize, stdout, wants_json};
use isopod_command::{Operands, Parsed, boolean};
use isopod_kube_operations::routes::PREFIX;
use isopod_kube_operations::status::{Members, Node};
use isopod_kube_operations::upgrade::{Overview, Phase};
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
    let (is_json, client) = (wants_json(flags)?, connect(flags)?);
    let members = super::members(&client).await?;
    let (nodes, overview) = match members.has_quorum {
        true => (Node::list_among(&client, &members).await?, Overview::fetch(&client).await?),
        false => Default::default(),
    };
    let mut problems = members.problems();
    let unready = nodes.iter().filter(|node| !node.ready);
    problems.extend(unready.map(|node| format!("node {} is not Ready", node.name)));
    if members.has_quorum {
        problems.extend(super::volumes::problems(&client, &members).await?);
    }
    let advice = advice(&members, &nodes);
    if is_json {
        let upgrade = overview.upgrade.as_ref().map(|upgrade| {
            json!({"phase": upgrade.phase, "target": upgrade.target.to_string(),
                "done": overview.done(), "total": upgrade.total, "error": upgrade.error})
        });
        print_json(
            &json!({"healthy": problems.is_empty(), "problems": problems, "advice": advice,
            "servers": members.servers, "nodes": nodes, "upgrade": upgrade}),
        )?;
    } else {
        print_tables(&members, &nodes)?;
        let notes = problems.iter().map(|problem| format!("Problem: {problem}"));
        let notes = Vec::from_iter(notes.chain(advice).chain(upgrade_note(&overview)));
        if !notes.is_empty() {
            say("")?;
        }
        notes.iter().try_for_each(|note| say(note))?;
    }
    ensure!(problems.is_empty() || !flags.on("check"), "the cluster is not healthy");
    Ok(())
}

/// Returns the command that repairs each machine that is down.
fn advice(members: &Members, nodes: &[Node]) -> Vec<String> {
    if !members.has_quorum {
        let advice = "Start the servers that are down. If they are gone for good, see \
                      `isopod cluster recover --help`.";
        return vec![advice.into()];
    }

    let is_up = |name: &str| members.servers.iter().any(|it| it.name == name && it.healthy);
    let has_node = |name: &str| nodes.iter().any(|node| node.name == name);
    let lost_nodes = nodes.iter().filter(|it| !it.ready && !it.simulated && !is_up(&it.name));
    let lost_servers = members.servers.iter().filter(|it| !it.healthy && !has_node(&it.name));

    let repairs = (lost_nodes.map(|node| (&node.name, "replace")))
        .chain(lost_servers.map(|server| (&server.name, "remove")));
    let sentence = |(name, verb): (&String, &str)| {
        let name = sanitize(name);
        format!(
            "Start {name}. If it is gone for good, run `isopod cluster {verb} {name}` on a server."
        )
    };
    repairs.map(sentence).collect()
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

fn upgrade_note(overview: &Overview) -> Option<String> {
    let upgrade = overview.upgrade.as_ref()?;
    let state = match upgrade.phase {
        Phase::Upgrading => format!("{} of {} machines are done", overview.done(), upgrade.total),
        Phase::RollingBack => "its rollback is unfinished".into(),
        Phase::RolledBack => "rolled back".into(),
        Phase::Complete => return None,
    };
    let cause = upgrade.error.as_ref().map(|error| format!(" ({error})")).unwrap_or_default();
    Some(format!("Upgrade to {}: {state}{cause}", upgrade.target))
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

#[cfg(test)]
mod tests {
    use isopod_kube_operations::status::{Role, Server};

    use super::*;

    #[test]
    fn each_lost_machine_gets_the_command_that_repairs_it() {
        let server = |(name, healthy): (&str, bool)| Server {
            name: name.into(),
            role: Role::Follower,
            address: String::new(),
            version: String::new(),
            healthy,
        };
        let servers = [("up", true), ("lost", false), ("witness", false)].map(server).into();
        let nodes =
            ["up", "lost", "agent"].map(|name| Node { name: name.into(), ..Node::default() });

        let advice = advice(&Members { servers, has_quorum: true }, &nodes);
        let commands = Vec::from_iter(advice.iter().filter_map(|text| text.split('`').nth(1)));
        let expected = ["replace lost", "replace agent", "remove witness"];
        assert_eq!(commands, expected.map(|words| format!("isopod cluster {words}")));
    }
}
