//! Operating a cluster: status, snapshots, recovery, upgrades and simulated nodes.
//!
//! This crate reads no flags and prints nothing. The commands are in `isopod-kube-cli`.

pub mod simulate;
