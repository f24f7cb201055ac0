//! The store of images from outside: archives good and bad, crashes, and other people's tools.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod archives;
mod crash;
mod escapes;
mod forms;
mod interop;
mod power;
mod removal;
mod snapshots;
mod store;
mod support;
