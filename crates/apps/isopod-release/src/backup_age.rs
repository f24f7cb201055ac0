//! The warning after a deployment to a server whose backups are missing or late.

use std::io::ErrorKind;
use std::path::Path;

use isopod_base::times::Timestamp;
use serde::Deserialize;

const SETTINGS: &str = "/etc/isopod/backup.yaml";
const NOT_SET_UP: &str =
    "nothing is backed up on this server: see `isopod site backups set --help`";
const LATE: &str = "this server has no recent backup: see `isopod status`";

/// A part of the file in which `isopod backup` records its last runs.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    last_success: Option<Run>,
    /// Zero stands for no limit.
    max_age_seconds: Option<u64>,
}

#[derive(Deserialize)]
struct Run {
    time: Timestamp,
}

/// Returns the warning for the engine with this data directory, if it needs one.
pub fn backup_warning(data_root: &Path) -> Option<String> {
    let path = data_root.join("backup/status.json");
    match std::fs::read(&path).and_then(|json| Ok(is_late(&json, Timestamp::now())?)) {
        Ok(true) => Some(LATE.to_owned()),
        Ok(false) => None,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            // No backup of this engine has run yet. If its account cannot even examine the
            // settings, a needless reminder is better than none.
            (!Path::new(SETTINGS).exists()).then(|| NOT_SET_UP.to_owned())
        }
        Err(error) => Some(format!("cannot read {}: {error}", path.display())),
    }
}

fn is_late(json: &[u8], now: Timestamp) -> serde_json::Result<bool> {
    let record: Record = serde_json::from_slice(json)?;
    let Some(last) = record.last_success else { return Ok(true) };

    let age_s = last.time.elapsed_at(now).as_secs();
    Ok(record.max_age_seconds.is_some_and(|limit_s| limit_s > 0 && age_s > limit_s))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_backup_is_late_after_its_own_limit() {
        let now = Timestamp::parse("2020-01-01T01:00:00Z").unwrap();
        for (limit_s, expected) in [(3599, true), (3600, false), (0, false)] {
            let last = json!({"time": "2020-01-01T00:00:00Z"});
            let record = json!({"lastSuccess": last, "maxAgeSeconds": limit_s}).to_string();
            assert_eq!(is_late(record.as_bytes(), now).unwrap(), expected, "{limit_s}");
        }
        assert!(is_late(b"{}", now).unwrap(), "none has succeeded");
    }
}
