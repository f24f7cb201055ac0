//! The specs of the swarm, its nodes, secrets and configs, and the requests that change a membership.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Driver, Empty, Pairs};

words! {
    enum Role { Worker, Manager }
    enum Availability { Active, Pause, Drain }
}

structures! {
    struct SwarmSpec {
        name: String,
        labels: Pairs,
        orchestration: Orchestration,
        raft: Raft,
        dispatcher: Dispatcher,
        #[serde(rename = "CAConfig")]
        ca_config: CaConfig,
        task_defaults: TaskDefaults,
        encryption_config: EncryptionConfig,
    }

    struct Orchestration {
        /// A negative limit keeps all tasks.
        task_history_retention_limit: i64,
    }

    struct Raft {
        snapshot_interval: u64,
        keep_old_snapshots: u64,
        log_entries_for_slow_followers: u64,
        election_tick: i64,
        heartbeat_tick: i64,
    }

    struct Dispatcher {
        heartbeat_period: i64,
    }

    struct CaConfig {
        node_cert_expiry: i64,
        #[serde(rename = "ExternalCAs")]
        external_cas: Vec<Empty>,
        #[serde(rename = "SigningCACert")]
        signing_ca_cert: String,
        #[serde(rename = "SigningCAKey")]
        signing_ca_key: String,
        /// A client increases it to ask for a new CA.
        force_rotate: u64,
    }

    struct TaskDefaults {
        log_driver: Driver,
    }

    struct EncryptionConfig {
        auto_lock_managers: bool,
    }

    struct NodeSpec {
        #[serde(skip_serializing_if = "String::is_empty")]
        name: String,
        labels: Pairs,
        /// A stored spec has both of these.
        role: Option<Role>,
        availability: Option<Availability>,
    }

    /// A `SecretSpec` or a `ConfigSpec`.
    struct FileSpec {
        name: String,
        labels: Pairs,
        /// The content in base64. A stored spec lacks it.
        data: Option<String>,
        driver: Driver,
        templating: Driver,
    }

    struct InitRequest {
        listen_addr: String,
        advertise_addr: String,
        data_path_addr: String,
        data_path_port: Option<u64>,
        force_new_cluster: bool,
        /// A [`SwarmSpec`], as it is to be stored.
        spec: Value,
        auto_lock_managers: bool,
        availability: Availability,
        default_addr_pool: Vec<String>,
        subnet_size: Option<u64>,
    }

    struct JoinRequest {
        listen_addr: String,
        advertise_addr: String,
        data_path_addr: String,
        remote_addrs: Vec<String>,
        join_token: String,
        availability: Availability,
    }

    struct UnlockRequest {
        unlock_key: String,
    }
}

impl Role {
    pub fn name(self) -> &'static str {
        match self {
            Self::Worker => "worker",
            Self::Manager => "manager",
        }
    }
}

impl Availability {
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Pause => "pause",
            Self::Drain => "drain",
        }
    }
}

impl NodeSpec {
    /// Returns the spec of a node that has just joined, as it is stored.
    pub fn initial(role: Role, availability: Availability) -> Value {
        let spec = Self { role: Some(role), availability: Some(availability), ..Self::default() };
        serde_json::json!(spec)
    }
}
