//! The engine as a whole: real containers of a busybox image, as root.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod access;
mod bench;
mod crashes;
mod health;
mod images;
mod lifecycle;
mod plugins;
mod pull_crashes;
mod removal;
mod shutdown;
mod tasks;
mod volumes;
