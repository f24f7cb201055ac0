//! The controllers that run pods.

pub(crate) mod deployment;
pub(crate) mod replica_set;
