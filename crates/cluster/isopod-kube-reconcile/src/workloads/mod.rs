//! The controllers that run pods.

pub(crate) mod autoscaler;
pub(crate) mod cron_job;
pub(crate) mod daemon_set;
pub(crate) mod deployment;
pub(crate) mod disruption;
pub(crate) mod job;
pub(crate) mod reload;
pub(crate) mod replica_set;
mod revisions;
pub(crate) mod schedule;
pub(crate) mod stateful_set;
