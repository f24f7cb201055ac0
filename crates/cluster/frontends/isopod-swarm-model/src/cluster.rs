//! The swarm's own spec.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::schema::fill;
use crate::{Error, Result};

/// Completes a decoded `SwarmSpec` from the current one, or from Docker's defaults.
pub fn complete(mut spec: Value, current: Option<&Value>) -> Result<Value> {
    let authority = &spec["CAConfig"];
    for field in ["ExternalCAs", "SigningCACert", "SigningCAKey"] {
        if !authority[field].is_null() {
            return Err(Error::unsupported(
                &format!("CAConfig.{field}"),
                "the cluster has its own CA",
            ));
        }
    }
    let rotations = authority["ForceRotate"].int();
    if current.is_some_and(|it| rotations != 0 && rotations != it["CAConfig"]["ForceRotate"].int())
    {
        return Err(Error::unsupported(
            "CAConfig.ForceRotate",
            "the cluster's CA cannot be replaced",
        ));
    }
    if !spec["TaskDefaults"]["LogDriver"]["Name"].text().is_empty() {
        return Err(Error::unsupported("TaskDefaults.LogDriver", "give each service its driver"));
    }
    if !["", "default"].contains(&spec["Name"].text()) {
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
    let labels = spec["Labels"].take();
    fill(&mut spec, current.unwrap_or(&defaults));
    spec["Labels"] = labels;
    Ok(spec)
}

/// Returns the number of tasks to keep for each slot. A negative limit keeps all.
pub fn history_limit(spec: &Value) -> usize {
    usize::try_from(spec["Orchestration"]["TaskHistoryRetentionLimit"].int()).unwrap_or(usize::MAX)
}
