//! Fetches a command's URIs into its sandbox, in an init container.
//!
//! The fetcher has the task's user, network and mounts, so it reaches nothing that the task cannot.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use super::command::literal;
use super::volumes::check_relative;
use super::{Process, SANDBOX, Site};

/// Takes three arguments for each URI: the source, the file, and `executable`, `extract` or `keep`.
const SCRIPT: &str = include_str!("fetch.sh");
const SCHEMES: [&str; 4] = ["http://", "https://", "ftp://", "/"];

/// Returns the init container for the task's container `main`, if there is something to fetch.
pub(super) fn container(
    site: &Site<'_>,
    process: &Process<'_>,
    main: &Value,
) -> Result<Option<Value>, String> {
    let uris = process.info["command"]["uris"].items();
    if uris.is_empty() {
        return Ok(None);
    }
    let mut arguments = Vec::new();
    for (index, uri) in uris.iter().enumerate() {
        let source = uri["value"].text().trim();
        let source = source.strip_prefix("file://").unwrap_or(source);
        if !SCHEMES.iter().any(|scheme| source.starts_with(scheme)) {
            return Err(format!(
                "command.uris[{index}].value: expected an http, https or ftp URL, or an absolute path"
            ));
        }
        let name = source.split(['?', '#']).next().and_then(|path| path.rsplit('/').next());
        let file = uri["output_file"].as_str().or(name).unwrap_or_default();
        check_relative(&format!("command.uris[{index}].output_file"), file)?;
        let mode = match (uri["executable"] == true, uri["extract"] != false) {
            (true, _) => "executable",
            (_, true) => "extract",
            _ => "keep",
        };
        arguments.extend([source, file, mode].map(literal));
    }
    let (image, policy) = site.node_image().map_or_else(|| site.default_image(), Ok)?;
    let mut fetcher = json!({
        "name": format!("fetch-{}", process.name), "image": image, "imagePullPolicy": policy, "workingDir": SANDBOX,
        "command": ["/bin/sh", "-c", literal(SCRIPT), "fetch"], "args": arguments, "terminationMessagePolicy": "FallbackToLogsOnError",
    });
    for field in ["resources", "securityContext", "volumeMounts", "env"] {
        fetcher[field] = main[field].clone();
    }
    Ok(Some(fetcher))
}
