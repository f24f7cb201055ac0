//! The controllers that keep the cluster itself in order.

pub(crate) mod accounts;
pub(crate) mod certificates;
pub(crate) mod device_taints;
mod failover;
pub(crate) mod garbage;
pub(crate) mod migration;
pub(crate) mod namespace;
pub(crate) mod node_lifecycle;
pub(crate) mod pod_cidr;
pub(crate) mod pod_removal;
pub(crate) mod policy_status;
pub(crate) mod quota;
pub(crate) mod service_cidr;
pub(crate) mod trust_bundle;
