//! Checks from outside that a container serves, before it gets ready for the first time.
//!
//! `isopod_kube_workload::extension` describes the two annotations.

use std::time::Duration;

use http::header::{CONNECTION, HOST, HeaderValue};
use isopod_diagnosis::{PortState, Processes, is_site_failure, listens_only_locally};
use isopod_http::{Request, Url};
use isopod_kube_types::Meta;

use super::Worker;
use crate::describe;

const SERVED_PORTS: &str = "isopod.io/served-ports";
const SERVED_URLS: &str = "isopod.io/served-urls";
/// The time limit of a request. It equals the one with which the proxy probes a release.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the reason why the container with this ID must get no request yet.
pub(super) async fn fault(worker: &Worker, id: &str) -> Option<String> {
    let pod = worker.pod();
    if let Some(ports) = pod.annotation(SERVED_PORTS)
        && let Some(fault) = port_fault(id, ports).await
    {
        return Some(fault);
    }

    for url in pod.annotation(SERVED_URLS).unwrap_or_default().split_whitespace() {
        let Some(address) = worker.pod_ips().into_iter().next() else {
            return Some("the pod has no IP address".to_owned());
        };
        let problem =
            match tokio::time::timeout(ANSWER_TIMEOUT, status(worker, &address, url)).await {
                Ok(Ok(status)) if !is_site_failure(status) => continue,
                Ok(Ok(status)) => format!("it answers {status}"),
                Ok(Err(problem)) => problem,
                Err(_) => "it does not answer".to_owned(),
            };
        return Some(format!("the container does not serve {url}: {problem}"));
    }
    None
}

/// Returns whether the container with this ID listens, but only where no other pod can reach it.
pub(super) async fn is_only_local(id: &str) -> bool {
    let id = id.to_owned();
    let read = move || listens_only_locally(Processes::scan([id.as_str()]).pid(&id)?).ok();
    // Where the node cannot see the sockets, the probe alone decides.
    matches!(tokio::task::spawn_blocking(read).await, Ok(Some(true)))
}

/// Returns a fault if the container listens on one of `ports` only at a loopback address.
///
/// This only adds to the pod's probe, so a port that cannot be parsed or inspected is no fault.
async fn port_fault(id: &str, ports: &str) -> Option<String> {
    let id = id.to_owned();
    let read = move || Processes::scan([id.as_str()]).observe(&id, []).listeners;
    // A sandbox such as gVisor has sockets that the node cannot see.
    let listeners = tokio::task::spawn_blocking(read).await.ok()??;

    let mut ports = ports.split_whitespace().filter_map(|port| port.parse().ok());
    ports.find_map(|port| match listeners.state(port) {
        PortState::Loopback(socket) => Some(format!(
            "the container listens only on {socket}, where no other reaches it: listen on 0.0.0.0"
        )),
        PortState::Open | PortState::Closed => None,
    })
}

/// Requests `url` from the pod's own address as the proxy would, and returns the HTTP status.
async fn status(worker: &Worker, address: &str, url: &str) -> Result<u16, String> {
    let wanted = Url::parse(url).map_err(|error| describe(&error))?;
    let scheme = if url.starts_with("https:") { "https" } else { "http" };
    let address = if address.contains(':') { format!("[{address}]") } else { address.to_owned() };
    let direct = format!("{scheme}://{address}:{}{}", wanted.port(), wanted.target());

    let mut request = Request::get(&direct).map_err(|error| describe(&error))?.insecure(true);
    let host = HeaderValue::from_str(wanted.host()).map_err(|error| describe(&error))?;
    request.headers.insert(HOST, host);
    request.headers.insert("x-forwarded-proto", HeaderValue::from_static("https"));
    request.headers.insert(CONNECTION, HeaderValue::from_static("close"));

    let response = worker.agent.http.send(&request).await.map_err(|error| describe(&error))?;
    Ok(response.status.as_u16())
}
