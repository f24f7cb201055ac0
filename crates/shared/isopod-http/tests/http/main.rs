//! The client and the listener against servers on loopback.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod certificates;
mod client;
mod server;
mod serving;
