//! How the store is set up: etcd's flags, `ETCD_*` variables, and configuration file.
//!
//! All three name the same options ([`options`]). A configuration file counts alone; otherwise
//! flags count before variables.

mod checks;
mod compaction;
pub(crate) mod durability;
mod duration;
mod file;
mod flags;
mod gates;
mod logging;
mod options;
pub(crate) mod url;
mod values;

use std::path::PathBuf;
use std::time::Duration;

pub(crate) use compaction::AutoCompaction;
pub(crate) use flags::{Invocation, read};
use isopod_store::DurabilityRules;
use isopod_tls::Policy;
use logging::Logging;
use url::Url;

use crate::http::Access;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(600);

/// An error in the settings.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingsError {
    /// A flag that does not exist.
    #[error("flag provided but not defined: -{0}")]
    UnknownFlag(String),
    /// A word that is not a flag.
    #[error("{0:?} is not a valid flag")]
    NotAFlag(String),
    /// A flag without its value.
    #[error("flag needs an argument: -{0}")]
    NoValue(String),
    /// A value that its option cannot have.
    #[error("invalid value {value:?} for {place}: {reason}")]
    Value {
        /// The flag, variable or key.
        place: String,
        /// As it was given.
        value: String,
        /// The fault, and the expected input.
        reason: String,
    },
    /// An option of etcd that does not exist here.
    #[error("{place} is not supported: {reason}")]
    Unsupported {
        /// The flag, variable or key.
        place: String,
        /// The reason and the remedy.
        reason: &'static str,
    },
    /// Options that do not go together.
    #[error("{0}")]
    Together(String),
    /// The configuration file cannot be read.
    #[error("{}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The configuration file is not what it should be.
    #[error("{}:{line}: {reason}", path.display())]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The fault, and the expected input.
        reason: String,
    },
}

/// Certificates for clients, or for other members.
#[derive(Debug, Clone, Default)]
pub(crate) struct Certificates {
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
    pub(crate) authorities: Option<PathBuf>,
    /// Clients must show a certificate of one of the authorities.
    pub(crate) required: bool,
    /// Certificates that the authorities took back.
    pub(crate) revoked: Option<PathBuf>,
    /// Make a certificate when none is given.
    pub(crate) auto: bool,
    /// Another certificate for outgoing connections.
    pub(crate) client_certificate: Option<PathBuf>,
    pub(crate) client_key: Option<PathBuf>,
    pub(crate) allowed_common_names: Vec<String>,
    pub(crate) allowed_hostnames: Vec<String>,
    /// Do not compare a connecting peer's address with its certificate.
    pub(crate) skips_client_san: bool,
}

/// Everything that can be set.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) name: String,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) wal_dir: Option<PathBuf>,
    pub(crate) listen_client_urls: Vec<Url>,
    /// If there are any, the client URLs serve only gRPC.
    pub(crate) listen_http_urls: Vec<Url>,
    pub(crate) listen_peer_urls: Vec<Url>,
    pub(crate) listen_metrics_urls: Vec<Url>,
    pub(crate) advertise_client_urls: Vec<Url>,
    pub(crate) advertise_peer_urls: Vec<Url>,
    /// The members at the beginning, by name.
    pub(crate) initial_cluster: Vec<(String, Vec<Url>)>,
    /// The domain that names them instead; empty if none does.
    pub(crate) discovery_domain: String,
    pub(crate) discovery_suffix: String,
    pub(crate) new_cluster: bool,
    pub(crate) cluster_token: String,
    pub(crate) force_new_cluster: bool,
    /// Whether this member votes and logs, and holds no data.
    pub(crate) witness: bool,
    pub(crate) heartbeat: Duration,
    pub(crate) election: Duration,
    pub(crate) pre_vote: bool,
    /// The interval between comparisons of members' data; none if disabled.
    pub(crate) compare_interval: Option<Duration>,
    /// Whether that is done before this member serves.
    pub(crate) compare_first: bool,
    /// The rules for keys that need not wait for the disk.
    pub(crate) durability: DurabilityRules,
    pub(crate) quota_bytes: u64,
    /// Bytes of compacted versions that stay readable.
    pub(crate) history_bytes: u64,
    pub(crate) max_request_bytes: usize,
    pub(crate) max_txn_ops: usize,
    pub(crate) max_concurrent_streams: u32,
    pub(crate) keep_alive_interval: Option<Duration>,
    pub(crate) keep_alive_timeout: Option<Duration>,
    pub(crate) progress_interval: Duration,
    pub(crate) compaction_mode: compaction::Mode,
    pub(crate) compaction_retention: String,
    pub(crate) clients: Certificates,
    /// The same for other members.
    pub(crate) peers: Certificates,
    pub(crate) auth_token: String,
    pub(crate) auth_token_ttl: Duration,
    pub(crate) bcrypt_cost: u32,
    /// TLS versions and cipher suites, for clients and peers alike.
    pub(crate) tls: Policy,
    pub(crate) access: Access,
    pub(crate) logging: Logging,
    /// Whether the JSON gateway is served.
    pub(crate) gateway: bool,
    /// The given settings that have no effect, with the reasons, for the log.
    pub(crate) moot: Vec<String>,
    /// Options that were set by somebody.
    pub(crate) given: Vec<&'static str>,
}

impl Default for Settings {
    fn default() -> Self {
        let local = |port| vec![Url::localhost(port)];
        Self {
            name: "default".to_owned(),
            data_dir: None,
            wal_dir: None,
            listen_client_urls: local(2379),
            listen_http_urls: Vec::new(),
            listen_peer_urls: local(2380),
            listen_metrics_urls: Vec::new(),
            advertise_client_urls: local(2379),
            advertise_peer_urls: local(2380),
            initial_cluster: Vec::new(),
            discovery_domain: String::new(),
            discovery_suffix: String::new(),
            new_cluster: true,
            cluster_token: "etcd-cluster".to_owned(),
            force_new_cluster: false,
            witness: false,
            heartbeat: Duration::from_millis(100),
            election: Duration::from_secs(1),
            pre_vote: true,
            compare_interval: None,
            compare_first: false,
            durability: DurabilityRules::default(),
            quota_bytes: 2 << 30,
            history_bytes: 0,
            max_request_bytes: 3 << 19,
            max_txn_ops: 128,
            max_concurrent_streams: u32::MAX,
            keep_alive_interval: Some(Duration::from_secs(2 * 3600)),
            keep_alive_timeout: Some(Duration::from_secs(20)),
            progress_interval: PROGRESS_INTERVAL,
            compaction_mode: compaction::Mode::Periodic,
            compaction_retention: "0".to_owned(),
            clients: Certificates::default(),
            peers: Certificates::default(),
            auth_token: "simple".to_owned(),
            auth_token_ttl: Duration::from_secs(300),
            bcrypt_cost: 10,
            tls: Policy::default(),
            access: Access::default(),
            logging: Logging::default(),
            gateway: true,
            moot: Vec::new(),
            given: Vec::new(),
        }
    }
}

impl Settings {
    /// The data directory.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.data_dir.clone().unwrap_or_else(|| format!("{}.etcd", self.name).into())
    }

    /// Leases live longer than it takes to elect a leader: one and a half election times, in
    /// whole seconds.
    pub(crate) fn min_lease_ttl(&self) -> i64 {
        let millis = self.election.as_millis() * 3 / 2;
        i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX).max(1)
    }

    /// The auto-compaction policy for old revisions.
    pub(crate) fn auto_compaction(&self) -> Result<Option<AutoCompaction>, SettingsError> {
        AutoCompaction::parse(self.compaction_mode, &self.compaction_retention).map_err(|reason| {
            SettingsError::Value {
                place: "--auto-compaction-retention".to_owned(),
                value: self.compaction_retention.clone(),
                reason,
            }
        })
    }

    pub(crate) fn is_given(&self, option: &str) -> bool {
        self.given.contains(&option)
    }

    /// Returns every URL that clients are served on.
    pub(crate) fn client_listen_urls(&self) -> impl Iterator<Item = &Url> {
        self.listen_client_urls
            .iter()
            .chain(&self.listen_http_urls)
            .chain(&self.listen_metrics_urls)
    }
}
