//! The `apk` binary from the outside.

mod fixture;
mod network;
mod solver;
mod transactions;
