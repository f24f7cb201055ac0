//! The verdict on a cluster's machines and replicated volumes, for `cluster status` and `status`.

use std::fmt;

use isopod_kube_client::{Client, Error, Query};
use isopod_kube_replicas::{Group, is_replicated};
use isopod_kube_types::core::PersistentVolumeClaim;
use serde_json::{Value, json};

use crate::objects;
use crate::status::{Members, Node};
use crate::upgrade::{Overview, Phase};

/// Something that is wrong with a cluster. It prints as a sentence without a final stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Problem {
    /// The store cannot be read.
    NoQuorum,
    /// The server or witness with this name does not answer.
    ServerDown(String),
    /// The node with this name is not Ready.
    NodeNotReady(String),
    /// A fault of replicated volumes.
    Volumes(String),
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoQuorum => formatter.write_str("the store has no quorum"),
            Self::ServerDown(name) => write!(formatter, "server {name} is down"),
            Self::NodeNotReady(name) => write!(formatter, "node {name} is not Ready"),
            Self::Volumes(text) => formatter.write_str(text),
        }
    }
}

/// The state of a cluster. Without a quorum, only its members are known.
#[derive(Debug, Default)]
pub struct Health {
    /// The servers.
    pub members: Members,
    /// The nodes.
    pub nodes: Vec<Node>,
    /// The records of upgrades.
    pub upgrades: Overview,
    /// The faults.
    pub problems: Vec<Problem>,
    /// The failure of a snapshot's upload, if the caller has asked for it.
    pub upload_failure: Option<String>,
}

impl Health {
    /// Examines the cluster that has these members.
    pub async fn examine(client: &Client, members: Members) -> Result<Self, Error> {
        let mut problems = members.problems();
        if !members.has_quorum {
            return Ok(Self { members, problems, ..Self::default() });
        }

        let nodes = Node::list_among(client, &members).await?;
        let upgrades = Overview::fetch(client).await?;
        let unready = nodes.iter().filter(|node| !node.ready);
        problems.extend(unready.map(|node| Problem::NodeNotReady(node.name.clone())));

        match volume_problems(client, &members).await {
            Ok(found) => problems.extend(found.into_iter().map(Problem::Volumes)),
            Err(isopod_kube_replicas::Error::Api(error)) if error.code() == 403 => {
                // A user who sees no replicated claim has no reason to hear about the refusal.
                if has_replicated_claim(client).await? {
                    let text = "this user may not read the state of the replicated volumes";
                    problems.push(Problem::Volumes(text.to_owned()));
                }
            }
            Err(error) => problems.push(Problem::Volumes(isopod_base::chain(&error).to_string())),
        }
        Ok(Self { members, nodes, upgrades, problems, upload_failure: None })
    }

    /// Returns all faults as sentences.
    pub fn messages(&self) -> Vec<String> {
        self.problems.iter().map(ToString::to_string).chain(self.upload_failure.clone()).collect()
    }

    /// Returns the command that repairs each machine that is down.
    pub fn advice(&self) -> Vec<String> {
        let Self { members, nodes, .. } = self;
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
            format!(
                "Start {name}. If it is gone for good, run `isopod cluster {verb} {name}` on a server."
            )
        };
        repairs.map(sentence).collect()
    }

    /// Returns the target and the state of the last upgrade, unless that is complete.
    pub fn upgrade_note(&self) -> Option<String> {
        let upgrade = self.upgrades.upgrade.as_ref()?;
        let state = match upgrade.phase {
            Phase::Upgrading => {
                format!("{} of {} machines are done", self.upgrades.done(), upgrade.total)
            }
            Phase::RollingBack => "its rollback is unfinished".into(),
            Phase::RolledBack => "rolled back".into(),
            Phase::Complete => return None,
        };
        let cause = upgrade.error.as_ref().map(|error| format!(" ({error})")).unwrap_or_default();
        Some(format!("{}: {state}{cause}", upgrade.target))
    }

    /// Returns whether an upgrade or its rollback is under way.
    pub fn is_upgrading(&self) -> bool {
        let phase = self.upgrades.upgrade.as_ref().map(|upgrade| upgrade.phase);
        matches!(phase, Some(Phase::Upgrading | Phase::RollingBack))
    }

    /// Returns the document that both commands print for `-o json`.
    pub fn to_json(&self) -> Value {
        let upgrade = self.upgrades.upgrade.as_ref().map(|upgrade| {
            json!({
                "phase": upgrade.phase,
                "target": upgrade.target.to_string(),
                "done": self.upgrades.done(),
                "total": upgrade.total,
                "error": upgrade.error,
            })
        });
        let problems = self.messages();
        json!({
            "healthy": problems.is_empty(),
            "problems": problems,
            "advice": self.advice(),
            "servers": self.members.servers,
            "nodes": self.nodes,
            "upgrade": upgrade,
        })
    }
}

/// Returns the problems of all groups, among them a quorum that would not outlive a copy's machine.
async fn volume_problems(
    client: &Client,
    members: &Members,
) -> Result<Vec<String>, isopod_kube_replicas::Error> {
    let mut problems = Vec::new();
    for group in Group::list(client).await? {
        problems.extend(group.examine(client).await?);
        if let Some(loss) = members.fatal_loss([group.primary(), group.standby()]) {
            let title = group.title();
            problems.push(format!("the volumes of {title} would not outlive a loss: {loss}"));
        }
    }
    Ok(problems)
}

/// Returns whether this user can see a claim of the replicated class.
pub async fn has_replicated_claim(client: &Client) -> Result<bool, Error> {
    match objects::list::<PersistentVolumeClaim>(client, &Query::default()).await {
        Err(error) if error.code() == 403 => Ok(false),
        claims => Ok(claims?.iter().any(is_replicated)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::{Role, Server};
    use crate::upgrade::{Target, Upgrade};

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

        let members = Members { servers, has_quorum: true };
        let advice = Health { members, nodes: nodes.into(), ..Health::default() }.advice();
        let commands = Vec::from_iter(advice.iter().filter_map(|text| text.split('`').nth(1)));
        let expected = ["replace lost", "replace agent", "remove witness"];
        assert_eq!(commands, expected.map(|words| format!("isopod cluster {words}")));
    }

    #[test]
    fn only_an_unfinished_upgrade_is_under_way() {
        for (phase, is_upgrading, note) in [
            (Phase::Upgrading, true, Some("os:2: 0 of 3 machines are done")),
            (Phase::RolledBack, false, Some("os:2: rolled back")),
            (Phase::Complete, false, None),
        ] {
            let target = Target::OsImage("os:2".into());
            let upgrade = Upgrade { id: String::new(), target, phase, total: 3, error: None };
            let upgrades = Overview { upgrade: Some(upgrade), ..Overview::default() };
            let health = Health { upgrades, ..Health::default() };
            assert_eq!(health.is_upgrading(), is_upgrading);
            assert_eq!(health.upgrade_note().as_deref(), note);
        }
    }
}
