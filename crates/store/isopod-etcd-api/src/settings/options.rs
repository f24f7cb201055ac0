//! The options: one line each, whichever way they are given.

use isopod_daemon::log::LevelFilter;

use super::compaction::Mode;
use super::url::Url;
use super::values::{
    bcrypt_cost, cipher_suites, cluster, interval, list, millis, number, one_of, origins, path,
    quota, request_bytes, size, state, streams, tls_version, token_life,
};
use super::{PROGRESS_INTERVAL, Settings, durability, gates, logging};

/// The effect of an option.
#[derive(Clone, Copy)]
pub(super) enum Effect {
    /// Sets something; a flag needs a value.
    Set(fn(&mut Settings, &str) -> Result<(), String>),
    /// Turns something on or off; a flag alone turns it on.
    Switch(fn(&mut Settings, bool)),
    /// Changes nothing here, for a reason that is said.
    Moot(&'static str),
    /// The same for a flag that needs no value.
    MootSwitch(&'static str),
    /// Is refused, for a reason that is said.
    Refused(&'static str),
}

/// An option of etcd.
pub(super) struct Opt {
    pub(super) name: &'static str,
    pub(super) effect: Effect,
    /// For the help.
    pub(super) help: &'static str,
}

impl Opt {
    /// Whether a flag stands without a value.
    pub(super) fn is_switch(&self) -> bool {
        matches!(self.effect, Effect::Switch(_) | Effect::MootSwitch(_))
    }
}

pub(super) fn by_name(name: &str) -> Option<&'static Opt> {
    let once = name.strip_prefix("experimental-").filter(|name| ONCE_EXPERIMENTAL.contains(name));
    let name = once.unwrap_or(name);
    OPTIONS.iter().find(|option| option.name == name)
}

/// Options that had `experimental-` before their names until etcd 3.6, and may still.
const ONCE_EXPERIMENTAL: [&str; 19] = [
    "backend-bbolt-freelist-type",
    "bootstrap-defrag-threshold-megabytes",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "enable-distributed-tracing",
    "max-learners",
    "memory-mlock",
    "peer-skip-client-san-verification",
    "snapshot-catchup-entries",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
];

/// The variables that set an option, the newest name first.
pub(super) fn variables(option: &Opt) -> impl Iterator<Item = String> {
    let name = option.name.to_uppercase().replace('-', "_");
    let once = ONCE_EXPERIMENTAL.contains(&option.name);
    let once = once.then(|| format!("ETCD_EXPERIMENTAL_{name}"));
    std::iter::once(format!("ETCD_{name}")).chain(once)
}

const SEGMENTS: &str = "the log is truncated automatically after each checkpoint";
const V2: &str = "the v2 API and its proxy do not exist";
const DISCOVERY: &str = "use --initial-cluster or --discovery-srv";
const COMPACTION: &str = "compaction yields to requests automatically";
pub(super) const COMPARISON: &str = "corruption checks run at the interval of --corrupt-check-time";
pub(super) const DEFRAGMENTED: &str = "space is reclaimed without defragmentation";
pub(super) const BBOLT: &str = "there is no bbolt backend";
const SYNCS: &str = "writes are synced unless --durability exempts their keys";
const DURATIONS: &str = "request durations are not logged";
const SILENCE: &str = "peer connections time out after 5 s";
const TRACES: &str = "distributed tracing is not implemented";
const GATEWAY: &str = "the JSON gateway opens no client connection";
pub(super) const LEASES: &str = "leases are always checkpointed";

use Effect::{Moot, MootSwitch, Refused, Set, Switch};

macro_rules! options {
    ($($name:literal: $effect:expr, $help:literal;)*) => {
        &[$(Opt { name: $name, effect: $effect, help: $help }),*]
    };
}

/// Sets a field to the value of an expression that may fail with `?`.
macro_rules! set {
    (|$value:ident| $($field:ident).+ = $parsed:expr) => {
        Set(|settings, $value| {
            settings.$($field).+ = $parsed;
            Ok(())
        })
    };
}

#[rustfmt::skip]
pub(super) const OPTIONS: &[Opt] = options! {
    "name": set!(|v| name = v.to_owned()), "Name of this member (default)";
    "data-dir": set!(|v| data_dir = path(v)), "Data directory (NAME.etcd)";
    "wal-dir": set!(|v| wal_dir = path(v)), "Separate directory for the write-ahead log";
    "listen-client-urls": set!(|v| listen_client_urls = Url::parse_list(v)?), "URLs to listen on for clients (http://localhost:2379)";
    "listen-peer-urls": set!(|v| listen_peer_urls = Url::parse_list(v)?), "URLs to listen on for peers (http://localhost:2380)";
    "listen-client-http-urls": set!(|v| listen_http_urls = Url::parse_list(v)?), "URLs for HTTP clients; the client URLs then serve only gRPC";
    "listen-metrics-urls": set!(|v| listen_metrics_urls = Url::parse_list(v)?), "Additional URLs that serve /metrics and /health";
    "advertise-client-urls": set!(|v| advertise_client_urls = Url::parse_list(v)?), "Client URLs to advertise in the member list";
    "initial-advertise-peer-urls": set!(|v| advertise_peer_urls = Url::parse_list(v)?), "Peer URLs to advertise; first start only";
    "initial-cluster": set!(|v| initial_cluster = cluster(v)?), "Members as NAME=URL,NAME=URL; first start only";
    "initial-cluster-state": set!(|v| new_cluster = state(v)?), "new, or existing to join a cluster; first start only";
    "initial-cluster-token": set!(|v| cluster_token = v.to_owned()), "Token that makes the cluster ID unique; first start only";
    "discovery-srv": set!(|v| discovery_domain = v.to_owned()), "Domain whose SRV records list the initial members";
    "discovery-srv-name": set!(|v| discovery_suffix = v.to_owned()), "Suffix of the SRV service name";
    "witness": Switch(|s, on| s.witness = on), "Vote and keep the log, but store no data";
    "force-new-cluster": Switch(|s, on| s.force_new_cluster = on), "Recover from lost quorum as a one-member cluster";
    "heartbeat-interval": set!(|v| heartbeat = millis(v)?), "Milliseconds between heartbeats (100)";
    "election-timeout": set!(|v| election = millis(v)?), "Milliseconds without a leader before an election (1000)";
    "pre-vote": Switch(|s, on| s.pre_vote = on), "Use Raft's pre-vote phase (true)";
    "quota-backend-bytes": set!(|v| quota_bytes = quota(v)?), "Data size at which the NOSPACE alarm is raised (2 GiB)";
    "history-bytes": set!(|v| history_bytes = size(v)?), "Size of compacted history to retain for reads by time (0)";
    "durability": Set(durability::add), "Relaxed durability by key prefix: PREFIX=batched,PREFIX=memory";
    "auto-compaction-mode": set!(|v| compaction_mode = Mode::parse(v)?), "periodic or revision (periodic)";
    "auto-compaction-retention": set!(|v| compaction_retention = v.to_owned()), "Hours, a duration or revisions to retain (0: no compaction)";
    "corrupt-check-time": set!(|v| compare_interval = interval(v)?), "Interval of corruption checks between members (0: none)";
    "feature-gates": Set(gates::set), "InitialCorruptCheck=true runs a corruption check before serving";
    "max-request-bytes": Set(request_bytes), "Maximum request size (1.5 MiB; at most 48 MiB)";
    "max-txn-ops": set!(|v| max_txn_ops = number(v)?), "Maximum operations in a transaction (128)";
    "max-concurrent-streams": set!(|v| max_concurrent_streams = streams(v)?), "Maximum concurrent streams per connection";
    "grpc-keepalive-interval": set!(|v| keep_alive_interval = interval(v)?), "Idle time before a client is pinged (2h; 0 disables)";
    "grpc-keepalive-timeout": set!(|v| keep_alive_timeout = interval(v)?), "Time for a client to answer a ping (20s; 0 disables)";
    "watch-progress-notify-interval": set!(|v| progress_interval = interval(v)?.unwrap_or(PROGRESS_INTERVAL)), "Interval of watch progress notifications (10m)";
    "enable-grpc-gateway": Switch(|s, on| s.gateway = on), "Serve the JSON gateway under /v3/ (true)";
    "cors": set!(|v| access.origins = origins(v)), "Origins allowed by CORS, or * (none)";
    "host-whitelist": set!(|v| access.hosts = list(v)), "Host names accepted in HTTP requests without TLS (*)";
    "cert-file": set!(|v| clients.certificate = path(v)), "Server certificate for client connections";
    "key-file": set!(|v| clients.key = path(v)), "Private key of --cert-file";
    "trusted-ca-file": set!(|v| clients.authorities = path(v)), "CAs of client certificates; makes them required";
    "client-cert-auth": Switch(|s, on| s.clients.required = on), "Require client certificates, and take their CN as the user";
    "client-cert-allowed-cn": set!(|v| clients.allowed_common_names = list(v)), "";
    "client-crl-file": set!(|v| clients.revoked = path(v)), "Revocation list for client certificates";
    "client-cert-allowed-hostname": set!(|v| clients.allowed_hostnames = list(v)), "SAN host names, one of which a client certificate must have";
    "auto-tls": Switch(|s, on| s.clients.auto = on), "Generate a self-signed certificate for client connections";
    "peer-cert-file": set!(|v| peers.certificate = path(v)), "Certificate for peer connections";
    "peer-key-file": set!(|v| peers.key = path(v)), "Private key of --peer-cert-file";
    "peer-client-cert-file": set!(|v| peers.client_certificate = path(v)), "Separate certificate for outgoing peer connections";
    "peer-client-key-file": set!(|v| peers.client_key = path(v)), "Private key of --peer-client-cert-file";
    "peer-trusted-ca-file": set!(|v| peers.authorities = path(v)), "CAs of peer certificates; makes them required";
    "peer-client-cert-auth": Switch(|s, on| s.peers.required = on), "Require certificates from connecting peers";
    "peer-crl-file": set!(|v| peers.revoked = path(v)), "Revocation list for peer certificates";
    "peer-cert-allowed-cn": set!(|v| peers.allowed_common_names = list(v)), "Common names, one of which a peer certificate must have";
    "peer-cert-allowed-hostname": set!(|v| peers.allowed_hostnames = list(v)), "SAN host names, one of which a peer certificate must have";
    "peer-skip-client-san-verification": Switch(|s, on| s.peers.skips_client_san = on), "";
    "peer-auto-tls": Switch(|s, on| s.peers.auto = on), "Generate a self-signed certificate for peer connections";
    "cipher-suites": Set(cipher_suites), "TLS 1.2 cipher suites to allow";
    "tls-min-version": set!(|v| tls.min_version = tls_version(v)?), "Minimum TLS version: TLS1.2 or TLS1.3 (TLS1.2)";
    "tls-max-version": set!(|v| tls.max_version = tls_version(v)?), "Maximum TLS version: TLS1.2 or TLS1.3 (TLS1.3)";
    "auth-token": set!(|v| auth_token = v.to_owned()), "simple, or jwt,pub-key=FILE,priv-key=FILE,sign-method=METHOD,ttl=5m";
    "auth-token-ttl": set!(|v| auth_token_ttl = token_life(v)?), "Seconds that a simple token stays valid after its last use (300)";
    "bcrypt-cost": Set(bcrypt_cost), "bcrypt cost of password hashes, from 4 to 31 (10)";
    "log-level": set!(|v| logging.level = logging::level(v)?), "debug, info, warn, error, panic or fatal (info)";
    "log-format": set!(|v| logging.format = logging::format(v)?), "json or console (json)";
    "log-outputs": set!(|v| logging.outputs = list(v)), "stderr, stdout or file paths (stderr)";
    "enable-log-rotation": Switch(|s, on| s.logging.rotate = on), "Rotate log files by size";
    "log-rotation-config-json": Set(logging::rotation), "Limits of rotation, such as {\"maxsize\": 100, \"maxbackups\": 5}";
    "logger": Set(|_, v| one_of(v, &["zap", "capnslog"])), "zap or capnslog; both write the format of --log-format";
    "debug": Switch(|s, on| if on { s.logging.level = LevelFilter::DEBUG }), "";
    "metrics": Set(|_, _| Ok(())), "basic or extensive; both export the same metrics";
    "proxy": Set(|_, v| one_of(v, &["off"]).map_err(|_| format!("expected off: {V2}"))), "";
    "experimental-initial-corrupt-check": Switch(|s, on| s.compare_first = on), "Former name of the InitialCorruptCheck feature gate";

    "ca-file": Refused("use --trusted-ca-file and --client-cert-auth"), "";
    "peer-ca-file": Refused("use --peer-trusted-ca-file and --peer-client-cert-auth"), "";
    "discovery": Refused(DISCOVERY), "";
    "discovery-endpoints": Refused(DISCOVERY), "";
    "discovery-token": Refused(DISCOVERY), "";

    "backend-batch-interval": Moot(SYNCS), "";
    "backend-batch-limit": Moot(SYNCS), "";
    "backend-bbolt-freelist-type": Moot(BBOLT), "";
    "bootstrap-defrag-threshold-megabytes": Moot(DEFRAGMENTED), "";
    "client-cert-file": Moot(GATEWAY), "";
    "client-key-file": Moot(GATEWAY), "";
    "compact-hash-check-time": Moot(COMPARISON), "";
    "compaction-batch-limit": Moot(COMPACTION), "";
    "compaction-sleep-interval": Moot(COMPACTION), "";
    "discovery-cacert": Moot(DISCOVERY), "";
    "discovery-cert": Moot(DISCOVERY), "";
    "discovery-dial-timeout": Moot(DISCOVERY), "";
    "discovery-fallback": Moot(DISCOVERY), "";
    "discovery-insecure-skip-tls-verify": MootSwitch(DISCOVERY), "";
    "discovery-insecure-transport": MootSwitch(DISCOVERY), "";
    "discovery-keepalive-time": Moot(DISCOVERY), "";
    "discovery-keepalive-timeout": Moot(DISCOVERY), "";
    "discovery-key": Moot(DISCOVERY), "";
    "discovery-password": Moot(DISCOVERY), "";
    "discovery-proxy": Moot(DISCOVERY), "";
    "discovery-request-timeout": Moot(DISCOVERY), "";
    "discovery-user": Moot(DISCOVERY), "";
    "distributed-tracing-address": Moot(TRACES), "";
    "distributed-tracing-instance-id": Moot(TRACES), "";
    "distributed-tracing-sampling-rate": Moot(TRACES), "";
    "distributed-tracing-service-name": Moot(TRACES), "";
    "downgrade-check-time": Moot("there is no older version to downgrade to"), "";
    "enable-distributed-tracing": MootSwitch(TRACES), "";
    "enable-pprof": MootSwitch("there is no pprof endpoint"), "";
    "enable-v2": MootSwitch(V2), "";
    "experimental-compact-hash-check-enabled": MootSwitch(COMPARISON), "";
    "experimental-enable-lease-checkpoint": MootSwitch(LEASES), "";
    "experimental-enable-lease-checkpoint-persist": MootSwitch(LEASES), "";
    "experimental-enable-v2v3": Moot(V2), "";
    "experimental-stop-grpc-service-on-defrag": MootSwitch(DEFRAGMENTED), "";
    "experimental-txn-mode-write-with-shared-buffer": MootSwitch(BBOLT), "";
    "experimental-wait-cluster-ready-timeout": Moot("listeners open before the cluster is ready"), "";
    "grpc-keepalive-min-time": Moot("client pings are not rate-limited"), "";
    "initial-election-tick-advance": MootSwitch("the first election takes at most one timeout"), "";
    "log-package-levels": Moot("--log-level applies to the whole process"), "";
    "max-learners": Moot("a cluster has one learner at a time"), "Maximum number of learners (always 1)";
    "max-snapshots": Moot(SEGMENTS), "";
    "max-wals": Moot(SEGMENTS), "";
    "memory-mlock": MootSwitch("to prevent swapping, set MemorySwapMax=0 for the service"), "";
    "proxy-dial-timeout": Moot(V2), "";
    "proxy-failure-wait": Moot(V2), "";
    "proxy-read-timeout": Moot(V2), "";
    "proxy-refresh-interval": Moot(V2), "";
    "proxy-write-timeout": Moot(V2), "";
    "raft-read-timeout": Moot(SILENCE), "";
    "raft-write-timeout": Moot(SILENCE), "";
    "self-signed-cert-validity": Moot("self-signed certificates are generated at each start"), "";
    "snapshot-catchup-entries": Moot(SEGMENTS), "";
    "snapshot-count": Moot(SEGMENTS), "";
    "socket-reuse-address": MootSwitch("SO_REUSEADDR is always set"), "";
    "socket-reuse-port": MootSwitch("only one process can listen on a port"), "";
    "strict-reconfig-check": MootSwitch("a membership change that would lose quorum is always refused"), "";
    "unsafe-no-fsync": MootSwitch(SYNCS), "";
    "v2-deprecation": Moot(V2), "";
    "warning-apply-duration": Moot(DURATIONS), "";
    "warning-unary-request-duration": Moot(DURATIONS), "";
};
