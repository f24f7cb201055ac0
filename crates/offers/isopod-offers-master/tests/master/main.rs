//! The master between a simulated API server, the real pod scheduler and scripted frameworks.
#![allow(clippy::unwrap_used, reason = "a fixture that fails is a failed test")]

mod api;
mod calls;
mod endpoints;
mod fixture;
mod history;
mod simulation;
mod translation;
