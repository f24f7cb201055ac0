//! Operating a cluster: status, failover, snapshots, recovery, key rotations, upgrades and simulated nodes.
//!
//! This crate reads no flags and prints nothing. The commands are in `isopod-kube-cli`.

pub mod failover;
pub mod health;
pub mod objects;
pub mod relocation;
pub mod rotation;
pub mod routes;
pub mod simulate;
pub mod snapshot;
pub mod status;
pub mod upgrade;
