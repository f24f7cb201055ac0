//! The swarm's own spec.

use serde_json::{Value, json};

use crate::document::{DATA_PATH_PORT, DEFAULT_ADDR_POOL, SUBNET_SIZE};
use crate::json::{edit, fill, parse, view};
use crate::spec::{CaConfig, SwarmSpec, TaskDefaults};
use crate::{Error, Record, Result};

/// The UDP port of the pod network.
pub const VXLAN_PORT: u64 = 8472;
/// The prefix length of each node's part of the pod network.
pub const NODE_PREFIX: u64 = 24;

/// Completes a decoded `SwarmSpec` from the current one, or from Docker's defaults.
pub fn complete(mut spec: Value, current: Option<&Value>) -> Result<Value> {
    let SwarmSpec {
        name,
        labels,
        orchestration: _,     // It is `history_limit()`.
        encryption_config: _, // Each manager seals its own keys.
        raft: _,              // `warnings()` reports these two. Every client sends them back.
        dispatcher: _,
        ca_config,
        task_defaults: TaskDefaults { log_driver },
    } = parse(&spec)?;

    check_authority(&ca_config, current.map(|current| view::<SwarmSpec>(current).ca_config))?;
    if !log_driver.name.is_empty() {
        return Err(Error::unsupported("TaskDefaults.LogDriver", "give each service its driver"));
    }
    if !["", "default"].contains(&name.as_str()) {
        return Err(Error::new(400, "swarm spec must be named \"default\""));
    }

    fill(&mut spec, current.unwrap_or(&defaults()));

    // A label that the client left out is removed.
    edit(&mut spec, |spec: &mut SwarmSpec| spec.labels = labels);
    Ok(spec)
}

fn defaults() -> Value {
    json!({
        "Name": "default",
        "Orchestration": {"TaskHistoryRetentionLimit": 5},
        "Raft": {"SnapshotInterval": 10_000, "KeepOldSnapshots": 0, "LogEntriesForSlowFollowers": 500,
            "ElectionTick": 10, "HeartbeatTick": 1},
        "Dispatcher": {"HeartbeatPeriod": 5_000_000_000_u64},
        "CAConfig": {"NodeCertExpiry": 7_776_000_000_000_000_u64},
    })
}

/// Returns a warning for each setting that differs from its default, and has no effect.
pub fn warnings(swarm: &Record) -> Vec<String> {
    let spec: SwarmSpec = view(swarm.spec());
    let usual: SwarmSpec = view(&defaults());
    let port = DATA_PATH_PORT.get(&swarm.document);
    let subnet_size = SUBNET_SIZE.get(&swarm.document);
    let pools = DEFAULT_ADDR_POOL.get(&swarm.document).unwrap_or_default();

    let settings = [
        (spec.raft != usual.raft, "Raft", "the cluster's store has its own timing and snapshots"),
        (
            spec.dispatcher != usual.dispatcher,
            "Dispatcher",
            "nodes report at the cluster's interval",
        ),
        (
            spec.ca_config.node_cert_expiry != usual.ca_config.node_cert_expiry,
            "CAConfig.NodeCertExpiry",
            "certificates have the cluster's lifetime",
        ),
        (port.is_some_and(|port| port != VXLAN_PORT), "DataPathPort", "VXLAN uses port 8472"),
        (subnet_size.is_some_and(|size| size != NODE_PREFIX), "SubnetSize", "each node has a /24"),
        (pools.len() > 1, "DefaultAddrPool after the first pool", "there is one pod network"),
    ];
    let changed = settings.into_iter().filter(|(is_changed, ..)| *is_changed);
    changed
        .map(|(_, field, reason)| format!("the swarm's {field} has no effect: {reason}"))
        .collect()
}

fn check_authority(config: &CaConfig, current: Option<CaConfig>) -> Result<()> {
    let CaConfig {
        node_cert_expiry: _, // `warnings()` reports it.
        external_cas,
        signing_ca_cert,
        signing_ca_key,
        force_rotate,
    } = config;

    let given = [
        ("CAConfig.ExternalCAs", !external_cas.is_empty()),
        ("CAConfig.SigningCACert", !signing_ca_cert.is_empty()),
        ("CAConfig.SigningCAKey", !signing_ca_key.is_empty()),
    ];
    if let Some((field, _)) = given.into_iter().find(|(_, is_given)| *is_given) {
        return Err(Error::unsupported(field, "the cluster has its own CA"));
    }
    if *force_rotate != 0 && current.is_some_and(|current| current.force_rotate != *force_rotate) {
        let reason = "the cluster's CA cannot be replaced";
        return Err(Error::unsupported("CAConfig.ForceRotate", reason));
    }
    Ok(())
}

/// Returns the number of tasks to keep for each slot. A negative limit keeps all.
pub fn history_limit(spec: &Value) -> usize {
    let limit = view::<SwarmSpec>(spec).orchestration.task_history_retention_limit;
    usize::try_from(limit).unwrap_or(usize::MAX)
}
