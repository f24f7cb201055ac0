//! The snapshot format, restores and the planner of upgrades. The cases in
//! `isopod-cluster-suite/hosts/operations.txt` cover the commands.

mod long;
mod planner;
mod snapshots;
