//! The application service on a fake runtime, against the promises of `crates/apps/DESIGN.md`.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod checkpoints;
mod consents;
mod data;
mod fake;
mod forks;
mod histories;
mod returns;
mod reviews;
mod shop;
mod suite;
mod variables;
mod verdicts;
