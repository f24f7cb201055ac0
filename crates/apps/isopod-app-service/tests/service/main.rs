//! The application service on a fake runtime, against the promises of `crates/apps/DESIGN.md`.

mod fake;
mod histories;
mod shop;
mod variables;
mod verdicts;
