//! Decides which of a DRBD resource's two copies may write. It does no IO; see DESIGN.md.
//!
//! A node calls [`decide`] with the record and what its kernel shows, carries the step out, and
//! repeats. The types are plumbing for `isopod-kube-replicas`, and no stable interface.
//!
//! ```
//! use isopod_replication::{Observation, Roles, Step, decide};
//!
//! let roles = Roles::new("a", "b");
//! assert!(matches!(decide("a", &roles, &Observation::default()), Step::Start(_)));
//! ```

mod controller;
mod device;
mod node;
mod roles;

pub use {
    controller::{Health, REPLACE_AFTER, Survey, supervise},
    device::{Connection, Device, Disk, Role},
    node::{Observation, Refusal, Step, decide},
    roles::{Handover, Member, Roles, State},
};
