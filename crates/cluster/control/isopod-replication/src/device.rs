//! A DRBD device as the kernel reports it.

/// The state of a configured device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Device {
    /// Its role.
    pub role: Role,
    /// Its local disk.
    pub disk: Disk,
    /// Its link.
    pub connection: Connection,
    /// Whether IO is suspended because the link broke.
    pub is_frozen: bool,
}

/// DRBD's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It can be mounted.
    Primary,
    /// It only receives.
    Secondary,
}

/// DRBD's disk states, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Disk {
    /// It has failed, or is not attached.
    Diskless,
    /// It is new, or in the middle of a resync.
    Inconsistent,
    /// It is usable, but known to lack writes.
    Outdated,
    /// It is usable, and has not met its peer since it was attached.
    Consistent,
    /// It had every write when it last heard from its peer.
    UpToDate,
}

/// The link to the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Connection {
    /// The kernel does not try to connect, so the peer cannot change this device's state.
    StandAlone,
    /// The kernel tries to connect.
    Connecting,
    /// A resync runs, or is about to.
    Syncing,
    /// It is connected to a peer with this role and disk.
    Connected(Role, Disk),
}

impl Device {
    /// Returns whether one side is primary, and its writes reach both disks.
    pub fn is_replicating(&self) -> bool {
        let Connection::Connected(peer_role, peer_disk) = self.connection else { return false };
        peer_role != self.role && peer_disk == Disk::UpToDate && self.disk == Disk::UpToDate
    }
}
