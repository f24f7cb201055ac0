//! The applications whose checkpoints have fallen behind.

use std::path::Path;

use isopod_client::api::apps::{
    CHECKPOINT_DIRECTORY, CHECKPOINT_MISSED_FILE, DIRECTORY, WAL_DIRECTORY, WAL_PROBLEMS_FILE,
};
use isopod_client::{Client, Endpoint};
use serde_json::Value;

/// Returns a line for each application whose last checkpoint was not taken or whose write-ahead log is
/// not kept, given its engine's `/info`.
/// As with a backup's result, only the engine's own machine and account can read that.
pub(crate) fn missed(client: &Client, info: &Value) -> Vec<String> {
    let is_local = matches!(client.endpoint, Endpoint::Unix(_));
    let data_root = info["DockerRootDir"].as_str().filter(|_| is_local);
    let entries = data_root.and_then(|root| Path::new(root).join(DIRECTORY).read_dir().ok());

    let mut lines = Vec::from_iter(entries.into_iter().flatten().flatten().filter_map(|entry| {
        let cause = std::fs::read_to_string(entry.path().join(CHECKPOINT_MISSED_FILE)).ok()?;
        let name = entry.file_name();
        Some(format!("{}: no checkpoint covers its latest data: {cause}", name.display()))
    }));
    let logs = data_root.map(|root| Path::new(root).join(CHECKPOINT_DIRECTORY).join(WAL_DIRECTORY));
    let problems = logs.and_then(|it| std::fs::read_to_string(it.join(WAL_PROBLEMS_FILE)).ok());
    lines.extend(problems.unwrap_or_default().lines().map(str::to_owned));
    lines.sort();
    lines
}
