//! The failures that several add-ons share. Storage, manifests and metrics add their own.

use std::io;

use isopod_kube_client::{ConfigError, Key};
use isopod_netfilter::SubnetError;
use tokio::task::JoinError;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// The failure of an add-on, or of one of its passes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Api(#[from] isopod_kube_client::Error),
    #[error(transparent)]
    Kubeconfig(#[from] ConfigError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Netfilter(#[from] isopod_netfilter::Error),
    #[error(transparent)]
    ServiceRange(#[from] SubnetError),
    /// A blocking task panicked, and took the add-on's state with it. This ends the process.
    #[error(transparent)]
    Panic(#[from] JoinError),
    #[error("the kubeconfig has no CA")]
    NoCa,
    #[error("the add-on for NetworkPolicies stopped before they were known")]
    PoliciesUnknown,
    #[error("the session affinity entries cannot be updated")]
    StaleAffinity,
    #[error("no route to the pods of node {node}{}: {reason}", and_more(*others))]
    NoRoute { node: String, others: usize, reason: String },
    #[error("Port {port} is not available on node {node}")]
    PortUnavailable { port: String, node: String, source: io::Error },
    #[error("{kind} {key}")]
    BuiltIn { kind: String, key: Key, source: isopod_kube_client::Error },
    #[error(transparent)]
    Issuer(isopod_proxy::Cause),
}

fn and_more(count: usize) -> String {
    if count == 0 { String::new() } else { format!(" and {count} more") }
}
