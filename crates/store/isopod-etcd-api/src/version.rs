//! The versions that are reported to clients, which choose their behaviour by them.

/// The version of etcd whose behaviour is served.
pub(crate) const SERVER_VERSION: &str = "3.7.0";
/// The version that all members of the cluster agree to behave as.
pub(crate) const CLUSTER_VERSION: &str = "3.7.0";
/// The version of the schema of what is stored. Snapshots stay readable by etcd 3.6.
pub(crate) const STORAGE_VERSION: &str = "3.6.0";
