//! A node's next step. DESIGN.md has the reasons for the rules.

use std::time::Duration;

use crate::{Connection, Device, Disk, Handover, Member, Role, Roles, State};

/// The primary's head start when the link breaks. Every failover waits for it.
const PRIMARY_HEAD_START: Duration = Duration::from_secs(1);
/// The standby's head start in a handover. It can be long, since it delays only a second fault.
const STANDBY_HEAD_START: Duration = Duration::from_secs(8);

/// A node's knowledge of its own copy.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation {
    /// The device, if it is configured.
    pub device: Option<Device>,
    /// The seat of the copy on its disk.
    pub seat: Option<u64>,
    /// The epoch for which the link is configured, unless an address has changed since.
    pub link_epoch: Option<u64>,
    /// The highest epoch that the node has ever seen.
    pub highest_epoch: u64,
    /// The time for which the store has answered while [`Device::is_replicating`] has not held.
    /// An outage of the store does not count, since the other side could not claim either.
    pub degraded_for: Duration,
    /// Whether a pod has a volume mounted.
    pub is_in_use: bool,
}

/// An action of a node. A step that carries [`Roles`] first writes them to the record by
/// compare-and-swap, and goes on only if that succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing is to be done.
    Wait,
    /// Configures the device, with a blank copy if there is none for this seat.
    Start(Roles),
    /// Resumes IO, or promotes the device.
    Claim(Roles),
    /// Only changes the record.
    Record(Roles),
    /// Connects in the record's epoch.
    Connect {
        /// Whether this side gives up the writes that only it has.
        discards: bool,
    },
    /// Connects a copy that could claim. The swap voids its claims that have timed out.
    Reconnect(Roles),
    /// Drops the link without telling the peer, so that a primary there freezes.
    Disconnect,
    /// Declares two blank copies equal.
    SkipInitialSync,
    /// Unmounts and becomes secondary.
    Demote,
    /// Kills the device's users, fails their IO, and removes the device.
    Stop,
    /// Deletes the copy.
    Delete,
    /// Reports that a person must decide.
    Refuse(Refusal),
}

/// A state that the protocol does not leave by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The record is older than the copy.
    RecordRolledBack,
    /// The record was restored, and a member has not said whether its copy is newer.
    Unconfirmed,
    /// The only current copy is missing or incomplete.
    NoData,
}

/// Returns the next step of a node.
pub fn decide(node: &str, roles: &Roles, seen: &Observation) -> Step {
    if roles.epoch < seen.highest_epoch {
        return Step::Refuse(Refusal::RecordRolledBack);
    }
    if roles.unconfirmed.iter().any(|it| it == node) {
        let mut confirmed = roles.clone();
        confirmed.unconfirmed.retain(|it| it != node);
        // A node without its copy has lost the epoch too.
        let can_tell = seen.seat.is_some() || roles.state == State::Blank;
        return if can_tell { Step::Record(confirmed) } else { Step::Refuse(Refusal::Unconfirmed) };
    }
    if !roles.unconfirmed.is_empty() {
        return roles.member(node).map_or(Step::Wait, |_| Step::Refuse(Refusal::Unconfirmed));
    }
    let Some(member) = roles.member(node) else {
        return match (seen.device, seen.seat) {
            (Some(_), _) => Step::Stop,
            (None, Some(_)) if roles.state == State::Current => Step::Delete,
            (None, _) => Step::Wait,
        };
    };

    let is_primary = roles.primary.node == node;
    let has_copy = seen.seat == Some(member.seat);
    let Some(device) = &seen.device else {
        // The only current copy may be on a disk that is just not mounted. Starting with a blank
        // copy would hide that.
        if is_primary && !has_copy && matches!(roles.state, State::Stale | State::Syncing) {
            return Step::Refuse(Refusal::NoData);
        }
        return Step::Start(roles.in_next_epoch());
    };

    let is_deposed = device.role == Role::Primary && !is_primary;
    if is_deposed || !has_copy || device.disk == Disk::Diskless {
        return Step::Stop;
    }
    if device.connection != Connection::StandAlone && seen.link_epoch != Some(roles.epoch) {
        return Step::Disconnect;
    }

    let copy = Replica { node, roles, seen, device };
    match (is_primary, device.role) {
        (true, Role::Primary) => copy.serve(),
        (true, Role::Secondary) => copy.promote(),
        (false, _) => copy.stand_by(),
    }
}

/// A member whose device has a disk.
struct Replica<'a> {
    node: &'a str,
    roles: &'a Roles,
    seen: &'a Observation,
    device: &'a Device,
}

impl Replica<'_> {
    /// Returns the step of the record's primary, whose device is primary too.
    fn serve(&self) -> Step {
        let Self { roles, device, .. } = *self;
        let state = match device.connection {
            _ if device.is_replicating() => State::Current,
            Connection::Syncing => State::Syncing,
            _ => State::Stale,
        };

        let has_lost_standby = roles.state == State::Current && state != State::Current;
        if device.is_frozen || has_lost_standby {
            // In a forced handover, the standby gets the head start.
            let yields =
                roles.handover == Some(Handover::Forced) && !self.has_waited(STANDBY_HEAD_START);
            return if yields { Step::Wait } else { self.claim() };
        }
        if state != roles.state {
            return Step::Record(Roles { state, ..roles.clone() });
        }
        if roles.handover == Some(Handover::Planned) && !self.seen.is_in_use {
            return Step::Demote;
        }
        if self.successor().is_some() {
            return self.claim();
        }
        self.connect()
    }

    /// Returns the step of the record's primary, whose device is still secondary.
    fn promote(&self) -> Step {
        let Device { disk, connection, .. } = *self.device;
        // In any handover, the standby gets the head start.
        let yields = self.roles.handover.is_some() && !self.has_waited(STANDBY_HEAD_START);
        let has_blank_peer = matches!(connection, Connection::Connected(_, Disk::Inconsistent));

        match self.roles.state {
            State::Current if disk == Disk::UpToDate && !yields => self.claim(),
            // A copy that has restarted must meet its peer first, which may have gone on alone.
            State::Current => self.connect(),
            // The standby is not current, so any consistent copy here has every write.
            _ if disk > Disk::Inconsistent => self.claim(),
            State::Blank if has_blank_peer => Step::SkipInitialSync,
            State::Blank => self.connect(),
            State::Stale | State::Syncing => Step::Refuse(Refusal::NoData),
        }
    }

    /// Returns the step of the standby, which takes over only with a current copy.
    fn stand_by(&self) -> Step {
        let is_current = self.roles.state == State::Current && self.device.disk == Disk::UpToDate;
        let should_take_over = match self.roles.handover {
            Some(Handover::Forced) => true,
            Some(Handover::Planned) => !self.device.is_replicating(),
            None => self.has_waited(PRIMARY_HEAD_START),
        };
        if is_current && should_take_over { self.claim() } else { self.connect() }
    }

    /// Disconnects before it claims, or a resync could begin between the observation and the swap.
    fn claim(&self) -> Step {
        if self.device.connection != Connection::StandAlone {
            return Step::Disconnect;
        }

        let mut roles = self.roles.claimed_by(self.node);
        if let Some(node) = self.successor() {
            roles.standby = Member { node: node.to_owned(), seat: roles.epoch };
        }
        Step::Claim(roles)
    }

    /// Returns the node that is to replace the standby, if this copy serves. Only that copy may
    /// dismiss a current standby: the controller cannot know that the primary has every write.
    fn successor(&self) -> Option<&str> {
        let serves = self.device.role == Role::Primary && self.roles.handover.is_none();
        self.roles.successor.as_deref().filter(|_| serves)
    }

    fn connect(&self) -> Step {
        if self.device.connection != Connection::StandAlone {
            return Step::Wait;
        }
        if self.roles.state == State::Current && self.device.disk == Disk::UpToDate {
            let reconnections = self.roles.reconnections.wrapping_add(1);
            return Step::Reconnect(Roles { reconnections, ..self.roles.clone() });
        }
        let is_behind = matches!(self.roles.state, State::Stale | State::Syncing);
        Step::Connect { discards: is_behind && self.roles.standby.node == self.node }
    }

    /// Returns whether the other side's head start is over.
    fn has_waited(&self, head_start: Duration) -> bool {
        self.seen.degraded_for >= head_start
    }
}
