//! The swarm's own spec.

use serde_json::{Value, json};

use crate::json::{edit, fill, parse, view};
use crate::spec::{CaConfig, SwarmSpec, TaskDefaults};
use crate::{Error, Result};

/// Completes a decoded `SwarmSpec` from the current one, or from Docker's defaults.
pub fn complete(mut spec: Value, current: Option<&Value>) -> Result<Value> {
    let SwarmSpec {
        name,
        labels,
        orchestration: _,     // It is `history_limit()`.
        encryption_config: _, // Each manager seals its own keys.
        raft: _,              // The cluster has its own timing. Every client sends these back.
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

    let defaults = json!({
        "Name": "default",
        "Orchestration": {"TaskHistoryRetentionLimit": 5},
        "Raft": {"SnapshotInterval": 10_000, "KeepOldSnapshots": 0, "LogEntriesForSlowFollowers": 500,
            "ElectionTick": 10, "HeartbeatTick": 1},
        "Dispatcher": {"HeartbeatPeriod": 5_000_000_000_u64},
        "CAConfig": {"NodeCertExpiry": 7_776_000_000_000_000_u64},
    });
    fill(&mut spec, current.unwrap_or(&defaults));

    // A label that the client left out is removed.
    edit(&mut spec, |spec: &mut SwarmSpec| spec.labels = labels);
    Ok(spec)
}

fn check_authority(config: &CaConfig, current: Option<CaConfig>) -> Result<()> {
    let CaConfig {
        node_cert_expiry: _, // The cluster has its own. Every client sends it back.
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
