//! The defaults in which the containers of a server's application differ from Docker's.
//!
//! They follow from `DATA-ROOT/apps/NAME/record.json`, which the engine only reads.

use crate::RestartPolicy;
use crate::app_holds::is_halted;
use crate::container_store::Record;
use isopod_app::{Application, DIRECTORY, Place, RECORD_FILE, ServiceKind};
use isopod_network::METADATA_LABEL;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

pub(crate) const PROJECT_LABEL: &str = "com.docker.compose.project";
const SERVICE_LABEL: &str = "com.docker.compose.service";
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
/// The annotation with the definition of the container's service.
const DEFINITION: &str = "io.isopod.compose.release";

/// Reports whether a container is kept from the cloud's metadata service. So is one whose application's
/// record cannot be read.
pub(crate) fn is_kept_from_metadata(data_root: &Path, container: &Record) -> bool {
    match label(container, METADATA_LABEL) {
        "true" => false,
        "false" => true,
        _ => !matches!(server_application(data_root, container), Ok(None)),
    }
}

/// Reports whether a compose build with these labels is kept from it. `is_for_server` is the client's word,
/// since an application's first build comes before its record.
pub(crate) fn keeps_build_from_metadata(
    data_root: &Path,
    labels: &BTreeMap<String, String>,
    is_for_server: bool,
) -> bool {
    let Some(project) = labels.get(PROJECT_LABEL) else { return false };
    labels.get(METADATA_LABEL).is_none_or(|it| it != "true")
        && (is_for_server || !matches!(sent_application(data_root, project), Ok(None)))
}

/// Reports whether a container that ran until the host went down starts again, whatever its restart policy
/// says. A job does not, nor a service with an explicit `restart: "no"`.
pub(crate) fn returns_at_boot(data_root: &Path, container: &Record) -> bool {
    let Ok(Some(application)) = server_application(data_root, container) else { return false };
    let release = application.current_release();
    let service = release.and_then(|it| it.services.get(label(container, SERVICE_LABEL)));
    let runs_for_good = service.is_some_and(|it| {
        !it.is_job && matches!(it.policy.kind, ServiceKind::Server | ServiceKind::Worker)
    });

    runs_for_good
        && application.place == Place::Engine
        && label(container, ONE_OFF_LABEL) != "True"
        && !container.state.stopped_by_user
        && !declines_restarts(container)
        && !is_halted(data_root, &container.config.labels)
}

/// Reports whether a container has a port, a domain or a health check, and so is no one-time task.
pub(crate) fn is_server(data_root: &Path, container: &Record) -> bool {
    let Ok(Some(application)) = server_application(data_root, container) else { return false };
    let release = application.current_release();
    let service = release.and_then(|it| it.services.get(label(container, SERVICE_LABEL)));
    container.config.healthcheck.is_some()
        || service.is_some_and(|it| it.policy.kind == ServiceKind::Server)
}

/// Reports whether the compose file asks for no restarts. Docker's API has one value for that and for silence.
fn declines_restarts(container: &Record) -> bool {
    let definition = container.host.annotations.get(DEFINITION);
    let definition = definition.and_then(|text| serde_json::from_str::<Value>(text).ok());
    let fields = ["/service/restart", "/service/deploy/restart_policy"];
    container.host.restart_policy == RestartPolicy::No
        && definition.is_some_and(|it| fields.iter().any(|field| it.pointer(field).is_some()))
}

/// Returns the record of a container's application, if that was sent to this machine.
fn server_application(data_root: &Path, container: &Record) -> io::Result<Option<Application>> {
    sent_application(data_root, label(container, PROJECT_LABEL))
}

fn sent_application(data_root: &Path, name: &str) -> io::Result<Option<Application>> {
    if name.is_empty() || name.contains(['/', '.']) {
        return Ok(None);
    }
    let bytes = match std::fs::read(data_root.join(DIRECTORY).join(name).join(RECORD_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    let application: Application = serde_json::from_slice(&bytes)?;
    Ok((application.was_sent || application.is_guarded()).then_some(application))
}

fn label<'a>(container: &'a Record, name: &str) -> &'a str {
    container.config.labels.get(name).map_or("", String::as_str)
}
