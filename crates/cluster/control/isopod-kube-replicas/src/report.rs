//! The view that commands have of groups and nodes, and the promotion of a copy by a person.

use std::time::{SystemTime, UNIX_EPOCH};

use isopod_kube_client::Client;
use isopod_kube_types::core::Node;
use isopod_kube_types::{ConditionType, Meta};
use isopod_replication::{Health, State};

use crate::group::COUNTER_BITS;
use crate::{Error, Group, Result, SUPPORT_ANNOTATION, shutdown};

/// Returns what a node lacks to hold a copy.
pub fn lack(node: &Node) -> Option<&str> {
    match node.annotation(SUPPORT_ANNOTATION) {
        Some("ready") => None,
        Some(lacking) => Some(lacking),
        // A node without drbd-utils sets no annotation.
        None => Some("the package drbd-utils"),
    }
}

pub(crate) fn health(node: Option<&Node>) -> Health {
    let Some(node) = node else { return Health::Removed };
    let is_silent = node.is_silent();
    if is_silent || !node.status.conditions.is_true(ConditionType::Ready) {
        Health::Down
    } else if node.spec.unschedulable || shutdown::is_announced(node) {
        Health::Cordoned
    } else {
        Health::Open
    }
}

/// Returns why a node gets no new copy.
pub(crate) fn obstacle(node: &Node) -> Option<String> {
    use isopod_kube_types::core::TaintEffect::PreferNoSchedule;

    let name = node.name();
    if let Some(lacking) = lack(node) {
        return Some(format!("{name} lacks {lacking}"));
    }
    let is_tainted = node.spec.taints.iter().any(|it| it.effect != Some(PreferNoSchedule));
    (is_tainted || health(Some(node)) != Health::Open).then(|| format!("{name} takes no pods"))
}

/// Fails unless two of the nodes can take a copy.
pub fn check_nodes<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Result<()> {
    let obstacles = Vec::from_iter(nodes.into_iter().map(obstacle));
    if obstacles.iter().filter(|obstacle| obstacle.is_none()).count() >= 2 {
        return Ok(());
    }

    let is_alone = obstacles.len() < 2;
    let mut reasons = Vec::from_iter(obstacles.into_iter().flatten());
    if is_alone {
        reasons.push("add a machine with `isopod cluster add`".to_owned());
    }
    Err(Error::Refused(format!("two copies need two nodes with DRBD: {}", reasons.join("; "))))
}

impl Group {
    /// Returns `NAMESPACE` or `NAMESPACE/NAME`.
    pub fn title(&self) -> String {
        match self.record.name.as_str() {
            "" => self.record.namespace.clone(),
            name => format!("{}/{name}", self.record.namespace),
        }
    }

    /// Returns the namespace of its claims.
    pub fn namespace(&self) -> &str {
        &self.record.namespace
    }

    /// Returns the node that may write.
    pub fn primary(&self) -> &str {
        &self.record.roles.primary.node
    }

    /// Returns the node with the other copy.
    pub fn standby(&self) -> &str {
        &self.record.roles.standby.node
    }

    /// Returns the TCP port between the primary and the standby.
    pub fn port(&self) -> u16 {
        self.record.port
    }

    /// Returns the size that the volumes share.
    pub fn size_bytes(&self) -> u64 {
        self.record.size_bytes
    }

    /// Returns whether the group holds a PersistentVolume.
    pub fn has_volume(&self, name: &str) -> bool {
        self.record.volumes.contains_key(name)
    }

    /// Returns the number of copies that have every write.
    pub fn copies(&self) -> u8 {
        match self.record.roles.state {
            State::Blank => 0,
            State::Stale | State::Syncing => 1,
            State::Current => 2,
        }
    }

    /// Returns whether the standby is connected, and gets the writes that it has missed.
    pub fn is_catching_up(&self) -> bool {
        self.record.roles.state == State::Syncing
    }

    /// Returns a sentence for each thing that is wrong in the record. [`Self::examine`] finds more.
    pub fn problems(&self) -> Vec<String> {
        let subject = format!("the volumes of {}", self.title());
        let [primary, standby] = [self.primary(), self.standby()];
        let one_copy = format!("{subject} have one copy, on {primary}");
        let port = self.port();
        let state = match self.record.roles.state {
            State::Blank => {
                Some(format!("{subject} wait for {primary} and {standby} to connect on TCP {port}"))
            }
            State::Stale => Some(format!("{one_copy}: {standby} is not connected on TCP {port}")),
            State::Syncing => Some(format!("{one_copy}: {standby} is catching up")),
            State::Current => None,
        };

        let reported = self.record.reports.iter().filter_map(|(node, report)| {
            Some(format!("{subject}, on {node}: {}", report.problem.as_ref()?))
        });
        state.into_iter().chain(reported).collect()
    }

    /// Returns what [`Self::promote`] would lose, or why it is not possible.
    pub fn loss_by_promoting(&self, node: &str) -> Result<String> {
        let [primary, standby] = [self.primary(), self.standby()];
        let state = self.record.roles.state;
        if self.record.roles.member(node).is_none() {
            let message = format!("{node} has no copy; they are on {primary} and {standby}");
            return Err(Error::Refused(message));
        }
        let is_complete = self.record.reports.get(node).is_some_and(|it| it.is_complete);
        let is_sync_target = state == State::Syncing && node == standby;
        if !is_complete || state == State::Blank || is_sync_target {
            return Err(Error::Refused(format!("the copy on {node} is incomplete")));
        }

        let other = if node == primary { standby } else { primary };
        let loss = match state {
            State::Stale if node == standby => {
                format!("The copy on {node} is stale: every write since it lost {other} is lost.")
            }
            _ => format!(
                "The copy on {node} is recorded as current. Writes are lost only if its disk has \
                 failed, or if the record was restored from a snapshot."
            ),
        };
        Ok(format!(
            "{loss} The copy on {other} is overwritten when it connects. If {other} is only cut \
             off, switch it off first."
        ))
    }

    /// Names a member's copy as the only current one, whatever it lacks.
    pub async fn promote(&self, client: &Client, node: &str) -> Result<()> {
        self.loss_by_promoting(node)?;
        let mut record = self.record.clone();
        record.roles = record.roles.claimed_by(node);

        // After a restore, the nodes have seen higher epochs than the record has. An epoch that is
        // derived from the current time exceeds those too.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let era = now.as_secs().max((record.roles.epoch >> COUNTER_BITS) + 1);
        record.roles.epoch = era << COUNTER_BITS;
        self.swap(client, record).await.map(drop)
    }
}
