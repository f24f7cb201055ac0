//! The logic of the Kubernetes controllers, without IO.
//!
//! Each reconciler is a function from the cached objects and the time to a list of writes. The
//! [`Manager`] decides which one runs when, and a driver executes the writes.
//!
//! ```
//! use isopod_kube_reconcile::{Manager, Observed, Settings, Work};
//! use serde_json::json;
//!
//! let mut manager = Manager::new(Settings::default());
//! let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
//! manager.apply(Observed::decode(&namespace), false);
//! let Some((_, Work::Writes(writes, _))) = manager.poll(0) else { panic!("no work") };
//! assert_eq!(writes[0].path, "/api/v1/namespaces/shop/serviceaccounts");
//! ```

mod action;
mod cache;
mod change;
mod cluster;
mod collection;
mod controller;
mod helm;
mod manager;
mod network;
mod object;
mod plan;
mod pods;
mod queue_log;
mod selector;
mod storage;
mod workloads;

pub use action::{Answer, Event, Failure, Query, Verb, Write};
pub use cache::Cache;
pub use collection::{Collection, Key};
pub use helm::HelmOptions;
pub use manager::{Manager, Task, Work};
pub use object::Observed;
pub use queue_log::{QueueEvent, QueueLog};
pub use workloads::schedule::next_time;

/// A duration or a time in milliseconds. Times on the wall clock count from the Unix epoch.
pub type Millis = i64;

const SECOND: Millis = 1000;

/// The settings of the controllers.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The ranges from which nodes get their pod CIDRs. With none, nothing is allocated.
    pub cluster_cidrs: Vec<String>,
    /// The PEM bundle that pods use to verify the API server. If empty, none is published.
    pub root_ca: String,
    /// Whether the driver answers [`Query::Sign`].
    pub signs_certificates: bool,
    /// The silence after which a node's state is unknown.
    pub node_grace_period_ms: Millis,
    /// The time between two evaluations of a HorizontalPodAutoscaler.
    pub autoscaler_period_ms: Millis,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            cluster_cidrs: Vec::new(),
            root_ca: String::new(),
            signs_certificates: false,
            node_grace_period_ms: 50_000,
            autoscaler_period_ms: 15_000,
        }
    }
}

/// The limits of the controllers.
#[derive(Debug, Clone)]
pub struct Limits {
    /// The most ended pods that are kept. Zero keeps all.
    pub terminated_pods_max: usize,
    /// The prefix length of a node's range of IPv4 pod addresses.
    pub node_prefix_v4: u32,
    /// The same for IPv6.
    pub node_prefix_v6: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self { terminated_pods_max: 12_500, node_prefix_v4: 24, node_prefix_v6: 64 }
    }
}

static CONTROLLERS: &[&dyn controller::AnyController] = &[
    &workloads::replica_set::REPLICA_SET,
    &workloads::replica_set::REPLICATION,
    &workloads::deployment::DEPLOYMENT,
    &workloads::stateful_set::STATEFUL_SET,
    &workloads::daemon_set::DAEMON_SET,
    &workloads::job::JOB,
    &workloads::job::RELEASE,
    &workloads::job::TTL,
    &workloads::cron_job::CRON_JOB,
    &workloads::autoscaler::AUTOSCALER,
    &workloads::disruption::DISRUPTION,
    &workloads::disruption::STALE_TARGETS,
    &workloads::reload::DEPLOYMENTS,
    &workloads::reload::STATEFUL_SETS,
    &workloads::reload::DAEMON_SETS,
    &network::slices::SLICES,
    &network::endpoints::ENDPOINTS,
    &network::endpoints::CLEANUP,
    &network::mirroring::MIRRORING,
    &cluster::accounts::DEFAULT_ACCOUNT,
    &cluster::accounts::ROOT_CA,
    &cluster::accounts::TOKENS,
    &cluster::garbage::GARBAGE_COLLECTOR,
    &cluster::namespace::NAMESPACE,
    &cluster::node_lifecycle::NODE_LIFECYCLE,
    &cluster::pod_cidr::POD_CIDR,
    &cluster::pod_removal::TAINT_EVICTION,
    &cluster::pod_removal::STRANDED,
    &cluster::pod_removal::TERMINATED,
    &cluster::quota::QUOTA,
    &storage::binding::CLAIMS,
    &storage::binding::VOLUMES,
    &storage::claims::CLAIM_PROTECTION,
    &storage::claims::CLAIM_USAGE,
    &storage::claims::VOLUME_PROTECTION,
    &storage::claims::EPHEMERAL,
    &storage::attribute_classes::PROTECTION,
    &storage::attachment::ATTACH,
    &storage::attachment::DETACH,
    &storage::attachment::NODE_STATUS,
    &cluster::certificates::CERTIFICATES,
    &cluster::certificates::POD_REQUEST_CLEANER,
    &cluster::trust_bundle::PUBLISHER,
    &cluster::device_taints::RULE_STATUS,
    &cluster::migration::MIGRATOR,
    &cluster::policy_status::POLICY_STATUS,
    &cluster::service_cidr::SERVICE_CIDR,
    &helm::DEFINITIONS,
    &helm::CHARTS,
];
