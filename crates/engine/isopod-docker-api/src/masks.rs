//! Keeps applications' stored values out of their stored logs, and out of the proxy's reports on requests.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use isopod_app::{
    DIRECTORY, PENDING_FILE, PendingVariables, StoredVariables, VARIABLES_FILE, is_fork, parent_of,
};
use isopod_base::files;
use isopod_log_archive::Mask;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::variables;

/// The directory with the sources of an application's kept releases.
const SOURCES: &str = "sources";
const WITHHELD: &str = "<withheld: the stored variables cannot be read>";

#[derive(Deserialize)]
struct Versioned<T> {
    content: T,
}

/// The part of an [`isopod_app::Source`] that matters here.
#[derive(Deserialize)]
struct Source {
    #[serde(default)]
    stored: StoredVariables,
}

/// Returns all values that an application's containers may have got from the server.
pub(crate) fn stored_values(data_root: &Path, name: &str) -> io::Result<Vec<StoredVariables>> {
    let file = |name: &str, file: &str| data_root.join(DIRECTORY).join(name).join(file);
    let mut all = vec![variables::read(&file(name, VARIABLES_FILE))?.own];
    if let Some(parent) = parent_of(name) {
        let parent = variables::read(&file(parent, VARIABLES_FILE))?;
        // A fork runs with production's values.
        all.push(if is_fork(name) { parent.own } else { parent.previews });
    }

    if let Some(pending) = read::<PendingVariables>(&file(name, PENDING_FILE))? {
        let values = pending.changes.values.into_iter();
        all.push(values.filter_map(|(name, variable)| Some((name, variable?))).collect());
    }

    // After a rollback or `env set --no-release`, a container has a value that was replaced.
    for path in files::list(&file(name, SOURCES))? {
        if path.extension().is_some_and(|it| it == "json") {
            all.extend(read::<Source>(&path)?.map(|source| source.stored));
        }
    }
    Ok(all)
}

/// Masks the paths of requests in an answer of the proxy, which knows no variables. `status`, `explain`,
/// alerts and timelines all get theirs from here.
pub(crate) fn conceal_paths(data_root: &Path, report: &mut Value) {
    let mut masks = BTreeMap::new();
    let mut conceal = |route: &Value, text: Option<&mut Value>| {
        let Some(Value::String(text)) = text else { return };
        // A route is `PROJECT/SERVICE`, and its labels may be any text.
        let project = route.as_str().and_then(|it| it.split_once('/')).map(|(project, _)| project);
        let Some(project) = project.filter(|it| !it.contains('.')) else { return };
        let mask = masks.entry(project.to_owned()).or_insert_with(|| {
            stored_values(data_root, project).map(|all| Mask::for_paths(all.iter().flatten()))
        });
        *text = mask.as_ref().map_or_else(|_| WITHHELD.to_owned(), |mask| mask.conceal(text));
    };

    let services = Vec::from_iter(items(report, "/Routes").map(|route| route["Service"].clone()));
    for (service, health) in services.iter().zip(items(report, "/Health")) {
        conceal(service, health.get_mut("FailingPath"));
    }
    for failure in items(report, "/Traffic/Failures") {
        conceal(&failure["Service"].clone(), failure.get_mut("Description"));
    }
    for json in items(report, "/Log/Lines") {
        let Ok(line) = serde_json::from_str::<Value>(json.as_str().unwrap_or_default()) else {
            continue;
        };
        let mut masked = line.clone();
        conceal(&line["route"], masked.get_mut("path"));
        conceal(&line["route"], masked.get_mut("referrer"));
        if masked != line {
            *json = masked.to_string().into();
        }
    }
}

fn items<'a>(
    report: &'a mut Value,
    pointer: &str,
) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    report.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten()
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let Some(bytes) = files::read(path)? else { return Ok(None) };
    // The parser's error may quote a secret value.
    let damaged = |_| io::Error::other(format!("{} is damaged", path.display()));
    serde_json::from_slice::<Versioned<T>>(&bytes).map(|it| Some(it.content)).map_err(damaged)
}
