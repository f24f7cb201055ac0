//! Containers that still run after their engine has stopped, found by their supervisors.

use std::path::Path;

use isopod_command::output::short_id;
use serde_json::json;

use crate::processes::Process;
use crate::status::{Fault, Report, count};

/// A supervisor writes this file into its directory when its container has ended.
const EXITED_FILE: &str = "exited.json";
const IDS_NAMED_MAX: usize = 5;

/// Reports the containers of this machine, unless an engine looks after them.
pub(crate) fn unattended(all: &[Process]) -> Option<Report> {
    // An engine on another socket than the chosen one may own them.
    let own = || all.iter().filter(|process| process.is_accessible());
    if own().any(|process| process.runs("engine")) {
        return None;
    }

    // The last argument is the container's run-time directory, whose name is its ID.
    let directories = own().filter(|it| it.runs("supervisor")).filter_map(Process::last_word);
    let running = directories.map(Path::new).filter(|it| !it.join(EXITED_FILE).exists());
    let ids = Vec::from_iter(running.filter_map(|it| it.file_name()?.to_str()).map(short_id));
    if ids.is_empty() {
        return None;
    }

    let summary = format!("no engine, but {} running", count(ids.len(), "container"));
    let named = ids[..ids.len().min(IDS_NAMED_MAX)].join(" ");
    let more = if ids.len() > IDS_NAMED_MAX { " …" } else { "" };
    let line = format!(
        "{named}{more}: no DNS, restart policy or health check works until the engine starts: run `isopod ps`"
    );
    let faults = vec![Fault::new("unattended containers", line).of_incident("engine")];
    Some(Report::running("containers", summary, faults, json!({"unattendedContainers": ids})))
}
