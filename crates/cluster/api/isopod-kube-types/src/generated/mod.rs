//! The types that `tests/types/generate.rs` writes.

pub mod admissionregistration;
pub mod apiextensions;
pub mod apps;
pub mod authentication;
pub mod authorization;
pub mod autoscaling;
pub mod batch;
pub mod certificates;
pub mod coordination;
pub mod core;
pub mod discovery;
pub mod lean;
pub mod meta;
pub mod networking;
pub mod node;
pub mod policy;
pub mod storage;
pub mod storagemigration;
