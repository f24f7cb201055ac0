//! `isopod cluster volumes`: the groups of replicated volumes.

use std::collections::BTreeSet;
use std::io::Write;

use anyhow::{Context, Result};
use isopod_app_cluster::ask;
use isopod_base::units::human_size;
use isopod_command::output::{align, print_json, sanitize, stderr, stdout, wants_json};
use isopod_command::{Operands, Parsed, boolean};
use isopod_kube_client::{Client, Query};
use isopod_kube_operations::health::has_replicated_claim;
use isopod_kube_operations::objects;
use isopod_kube_overlay::diagnosis::Problem;
use isopod_kube_overlay::probe::{Path, Port};
use isopod_kube_replicas::{Group, PORTS, lack};
use isopod_kube_types::Meta;
use isopod_kube_types::core::Node;
use serde_json::json;

use super::{CONNECTION_FLAGS, OUTPUT_FLAGS, block_on, connect, say};
use crate::Action;

pub(crate) const GROUP: isopod_command::Group =
    isopod_command::Group { name: "volumes", summary: "List and recover replicated volumes" };

pub(super) static LIST: Action = Action {
    names: &["volumes list", "volumes ls"],
    summary: "List the groups of replicated volumes, and the nodes of their copies",
    examples: &[("volumes list", "Show a table"), ("volumes list -o json", "Print JSON")],
    flags: &[CONNECTION_FLAGS, OUTPUT_FLAGS],
    run: |(), flags| block_on(list(&flags)),
    ..Action::DEFAULT
};

pub(super) static PROMOTE: Action = Action {
    names: &["volumes promote"],
    usage: "[OPTIONS] GROUP NODE",
    summary: "Make one node's copy the current one, even if that loses writes",
    details: "The loss of one machine needs no command. Use this after a second fault, or after \
              restoring a snapshot. It says what is lost, and asks.",
    examples: &[("volumes promote shop/shop b", "Go on with the copy on b")],
    flags: &[CONNECTION_FLAGS, &[boolean("yes", 'y', "Do not ask")]],
    operands: Operands::Exactly(2),
    run: |(), flags| block_on(promote(&flags)),
    ..Action::DEFAULT
};

async fn list(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let client = connect(flags)?;
    let mut groups = Vec::new();
    for group in Group::list(&client).await? {
        let problems = group.examine(&client).await?;
        groups.push((group, problems));
    }

    if is_json {
        let describe = |(group, problems): &(Group, Vec<String>)| {
            json!({"name": group.title(), "copies": group.copies(), "primary": group.primary(),
                "standby": group.standby(), "sizeBytes": group.size_bytes(), "port": group.port(),
                "isCatchingUp": group.is_catching_up(), "problems": problems})
        };
        return Ok(print_json(&groups.iter().map(describe).collect::<serde_json::Value>())?);
    }

    let mut table = "GROUP\tCOPIES\tPRIMARY\tSTANDBY\tSIZE\tPORT\n".to_owned();
    for (group, _) in &groups {
        let [title, primary, standby] =
            [&*group.title(), group.primary(), group.standby()].map(sanitize);
        let size = human_size(group.size_bytes());
        table += &format!(
            "{title}\t{}\t{primary}\t{standby}\t{size}\t{}\n",
            group.copies(),
            group.port()
        );
    }
    stdout().write_all(align(&table).as_bytes())?;
    groups
        .iter()
        .flat_map(|(_, problems)| problems)
        .try_for_each(|it| say(&format!("Problem: {it}")))
}

async fn promote(flags: &Parsed) -> Result<()> {
    let client = connect(flags)?;
    let title = &flags.operands[0];
    let node = &flags.operands[1];
    let group = Group::list(&client).await?.into_iter().find(|group| group.title() == *title);
    let group = group
        .with_context(|| format!("there is no group {title}; see `isopod cluster volumes list`"))?;

    say(&group.loss_by_promoting(node)?)?;
    ask(&format!("Promote the copy on {node}?"), flags.on("yes"))?;
    group
        .promote(&client, node)
        .await
        .context("cannot record the choice; run the command again")?;
    say(&format!("Recorded. `isopod cluster volumes list` says if {node} cannot use its copy."))
}

/// The one port that `doctor` probes on behalf of the whole range. It is the last that a group
/// gets, so the probe does not disturb a DRBD connection.
pub(crate) const PROBED_PORT: u16 = *PORTS.end();

/// The obstacles to replicated volumes. They are errors only in a cluster that has such volumes.
pub(crate) struct Findings {
    is_in_use: bool,
    problems: BTreeSet<Problem>,
}

impl Findings {
    /// Finds what each node lacks.
    pub(crate) async fn of_nodes(client: &Client) -> Result<Self> {
        let nodes: Vec<Node> = objects::list(client, &Query::default()).await?;
        let problem = |node: &Node| {
            let lacking = lack(node)?;
            Some(Problem {
                message: format!(
                    "{} cannot hold a replicated volume: it lacks {lacking}",
                    node.name()
                ),
                advice: format!("install {lacking} on {}", node.name()),
            })
        };
        let problems = nodes.iter().filter_map(problem).collect();
        Ok(Self { is_in_use: has_replicated_claim(client).await?, problems })
    }

    /// Removes the result for [`PROBED_PORT`] from a path, and records a problem if it is blocked.
    /// Nothing listens on that port, so a refused connection shows that no firewall drops it.
    pub(crate) fn take_port(&mut self, from: &str, path: &mut Path) {
        let probed = path.ports.pop_if(|(port, _)| *port == PROBED_PORT);
        // If no other port is open, the whole path is down, which is diagnosed separately.
        let is_up = path.ports.iter().any(|(_, state)| *state == Port::Open);
        if is_up && matches!(probed, Some((_, Port::Blocked))) {
            let (first, last, to) = (PORTS.start(), PORTS.end(), &path.node);
            self.problems.insert(Problem {
                message: format!("TCP ports {first} to {last} (replicated volumes) are blocked from {from} to {to}"),
                advice: format!("allow TCP {first}:{last} in the firewall of {to}"),
            });
        }
    }

    /// Returns all problems if the cluster has replicated volumes, and none otherwise.
    pub(crate) fn errors(&self) -> impl Iterator<Item = &Problem> {
        self.problems.iter().filter(|_| self.is_in_use)
    }

    /// Prints the remedies as a note, if the cluster has no replicated volumes yet.
    pub(crate) fn print_notes(&self) -> Result<()> {
        let remedies = BTreeSet::from_iter(self.problems.iter().map(|it| it.advice.as_str()));
        if !self.is_in_use && !remedies.is_empty() {
            let remedies = Vec::from_iter(remedies).join("; ");
            writeln!(
                stderr(),
                "note   before you use replicated volumes, {}",
                sanitize(&remedies)
            )?;
        }
        Ok(())
    }
}
