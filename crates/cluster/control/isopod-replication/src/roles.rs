//! The part of a group's record that names the copies.

use serde::{Deserialize, Serialize};

/// The two copies, and which of them have every write. It changes only by compare-and-swap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roles {
    /// Two nodes connect only if they agree on this number.
    pub epoch: u64,
    /// The copy that may write.
    pub primary: Member,
    /// The other copy.
    pub standby: Member,
    /// The state of the standby.
    pub state: State,
    /// The controller's wish that the standby take over.
    pub handover: Option<Handover>,
    /// The controller's wish that this node take the place of a current standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,
    /// The number of times that a current copy has connected. It exists to change the record, since
    /// a write without a change gets no new revision.
    #[serde(default)]
    pub reconnections: u64,
    /// After a restore: the members that have yet to confirm that they have seen no later record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<String>,
}

/// A node with a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The Node's name.
    pub node: String,
    /// The epoch at which it joined. A copy from an earlier membership is of no use.
    pub seat: u64,
}

/// The state of the standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// Nothing was ever written to either copy.
    Blank,
    /// It may lack writes, and is not connected.
    Stale,
    /// It is catching up.
    Syncing,
    /// It has every acknowledged write.
    Current,
}

/// A reason to change the primary while the link works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Handover {
    /// The primary is drained or shuts down. It unmounts once its pods have stopped.
    Planned,
    /// The cluster has lost the primary's node, or its copy does not serve.
    Forced,
}

impl Roles {
    /// Returns the roles of a new resource.
    pub fn new(primary: &str, standby: &str) -> Self {
        let [primary, standby] =
            [primary, standby].map(|node| Member { node: node.to_owned(), seat: 0 });
        Self {
            epoch: 0,
            primary,
            standby,
            state: State::Blank,
            handover: None,
            successor: None,
            reconnections: 0,
            unconfirmed: Vec::new(),
        }
    }

    /// Returns the roles as a snapshot brings them back. Either member may have gone on alone since.
    pub fn restored(&self) -> Self {
        Self { unconfirmed: self.members().map(|it| it.node.clone()).into(), ..self.clone() }
    }

    /// Returns the primary and the standby.
    pub fn members(&self) -> [&Member; 2] {
        [&self.primary, &self.standby]
    }

    /// Returns a node's membership.
    pub fn member(&self, node: &str) -> Option<&Member> {
        self.members().into_iter().find(|member| member.node == node)
    }

    /// Returns the roles in which a member has the only current copy.
    pub fn claimed_by(&self, node: &str) -> Self {
        let mut roles =
            Self { state: State::Stale, handover: None, successor: None, ..self.in_next_epoch() };
        roles.unconfirmed.clear();
        if roles.standby.node == node {
            std::mem::swap(&mut roles.primary, &mut roles.standby);
        }
        roles
    }

    pub(crate) fn in_next_epoch(&self) -> Self {
        Self { epoch: self.epoch.saturating_add(1), ..self.clone() }
    }
}
