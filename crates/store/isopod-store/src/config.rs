//! A member's configuration.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::clock::{Clock, SystemClock};
use crate::disk::{Disk, RealDisk};
use crate::durability::DurabilityRules;
use crate::log::LogOptions;
use crate::membership::{MemberChange, Membership};
use crate::network::{Alone, Network};

/// A witness's log is short, and small segments free their space sooner.
const WITNESS_SEGMENT_BYTES: u64 = 8 << 20;

/// Settings of a member. The default is a cluster of one, named `default`.
#[derive(Debug, Clone)]
pub struct StoreConfig {
    /// This member's name; one of `initial_cluster` when the cluster begins.
    pub name: String,
    /// The directory for all durable data.
    pub data_dir: PathBuf,
    /// URLs at which the other members reach this one.
    pub peer_urls: Vec<String>,
    /// URLs at which clients reach this one, advertised in the member list.
    pub client_urls: Vec<String>,
    /// The members that begin the cluster, by name; empty is this one alone.
    pub initial_cluster: Vec<(String, Vec<String>)>,
    /// Tells clusters apart that begin with the same addresses.
    pub cluster_token: String,
    /// The cluster that this member joins, as an existing member reports it, or `None` to found one.
    /// It is ignored once the data directory holds a member.
    pub joins: Option<Membership>,
    /// Whether this member votes and logs but holds no data.
    pub witness: bool,
    /// Most bytes of entries that a witness keeps for members that lack them.
    pub witness_log_bytes: u64,
    /// Whether to continue as a cluster of one, because the other members are lost for good. Entries
    /// that only they had are lost, and they are refused if they return.
    pub force_new_cluster: bool,
    /// The interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// The election timeout.
    pub election: Duration,
    /// Whether a member first asks whether it could win an election.
    pub pre_vote: bool,
    /// The interval at which a leader compares its keys with the other members'; none if disabled.
    pub compare_interval: Option<Duration>,
    /// Whether a starting member serves only after its keys have been found to match the majority's.
    pub compare_first: bool,
    /// Most bytes that keys, values and history may take; 0 is no limit.
    pub quota_bytes: u64,
    /// The budget for compacted versions that stay readable as history; 0 keeps none. The leader's
    /// value applies to all members.
    pub history_bytes: u64,
    /// Most bytes of a request.
    pub max_request_bytes: usize,
    /// The rules for keys that need not wait for the disk. A cluster of several members syncs every
    /// write regardless, since Raft relies on each member to keep what it has acknowledged. There,
    /// such writes only share their syncs.
    pub durability: DurabilityRules,
    /// The least growth of the log between two checkpoints.
    pub checkpoint_bytes: u64,
    /// Sizes of the log's files.
    pub log: LogOptions,
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The transport to the other members.
    pub network: Arc<dyn Network>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
}

impl StoreConfig {
    /// A cluster of one in `data_dir`.
    #[must_use]
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            name: "default".to_owned(),
            data_dir: data_dir.into(),
            peer_urls: vec!["http://localhost:2380".to_owned()],
            client_urls: vec!["http://localhost:2379".to_owned()],
            initial_cluster: Vec::new(),
            cluster_token: "etcd-cluster".to_owned(),
            joins: None,
            witness: false,
            witness_log_bytes: 256 << 20,
            force_new_cluster: false,
            heartbeat: Duration::from_millis(100),
            election: Duration::from_secs(1),
            pre_vote: true,
            compare_interval: None,
            compare_first: false,
            quota_bytes: 2 << 30,
            history_bytes: 0,
            max_request_bytes: 1536 << 10,
            durability: DurabilityRules::default(),
            checkpoint_bytes: 96 << 20,
            log: LogOptions::default(),
            disk: Arc::new(RealDisk),
            network: Arc::new(Alone),
            clock: Arc::new(SystemClock::default()),
        }
    }

    /// The same member as a witness: small files are enough for its log.
    #[must_use]
    pub fn for_witness(mut self) -> Self {
        let segment_bytes = WITNESS_SEGMENT_BYTES.max(4 * self.max_request_bytes as u64);
        self.log.segment_bytes = self.log.segment_bytes.min(segment_bytes);
        self.checkpoint_bytes = self.checkpoint_bytes.min(segment_bytes);
        Self { witness: true, ..self }
    }

    /// Reports whether the data directory holds a member, or cannot be listed. The settings for
    /// founding or joining a cluster do not apply then.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        crate::checkpoint::exists(self.disk.as_ref(), &self.data_dir)
    }

    /// The members that begin the cluster.
    pub(crate) fn founders(&self) -> Vec<(String, Vec<String>)> {
        if self.initial_cluster.is_empty() {
            vec![(self.name.clone(), self.peer_urls.clone())]
        } else {
            self.initial_cluster.clone()
        }
    }

    /// Returns the attributes that this member publishes once it has started. A witness has no
    /// client URLs.
    pub(crate) fn introduction(&self, id: u64) -> MemberChange {
        let client_urls = if self.witness { Vec::new() } else { self.client_urls.clone() };
        MemberChange::Publish { id, name: self.name.clone(), client_urls, witness: self.witness }
    }

    /// The request timeout, as in etcd.
    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election
    }
}
