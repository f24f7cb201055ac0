//! The faults that `isopod status` reports: those that fail a release, and some that only warn.

use std::collections::BTreeSet;

use isopod_base::times::Timestamp;
use isopod_client::api::apps::{Application, ServiceKind};
use isopod_client::{Client, ClientError, Endpoint};
use serde_json::Value;

use crate::container::Container;
use crate::{addresses, fetch, state};

/// A fault of a container, without its cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ailment {
    /// The container's name.
    pub container: String,
    /// The fault, as the rest of a sentence that begins with the name.
    pub predicate: String,
    /// Whether the fault is the failed exit of a compose service. Only the report on the container's
    /// project shows such a fault.
    pub is_of_project: bool,
}

/// Inspects the listed containers, and returns their faults.
///
/// # Errors
/// The engine cannot be reached.
pub async fn survey(
    client: &Client,
    listed: &[Value],
    applications: &[Application],
) -> Result<Vec<Ailment>, ClientError> {
    let mut all = fetch::inspect_all(client, listed).await?;
    let now = Timestamp::now();

    // Only a local engine is examined further: each log takes a connection, and over SSH a login.
    if matches!(client.endpoint, Endpoint::Unix(_)) {
        look_for_stale_addresses(client, &mut all, now).await;
        for container in all.iter_mut().filter(|it| it.is_running() && !it.published().is_empty()) {
            fetch::read_sockets(client, container);
        }
    }

    Ok(all.iter().filter_map(|container| judge(container, &all, applications, now)).collect())
}

/// Reads the log of each running container that has a newer neighbour, whose address may have changed.
/// If any log names an unreachable address, the sockets of all containers are read too.
async fn look_for_stale_addresses(client: &Client, all: &mut [Container], now: Timestamp) {
    for index in addresses::with_newer_neighbours(all) {
        all[index].recent_log = fetch::recent_log(client, &all[index], now).await;
    }

    let is_suspect =
        |it: &Container| !isopod_diagnosis::unreachable_addresses(&it.recent_log).is_empty();
    if all.iter().any(is_suspect) {
        all.iter_mut().for_each(|it| fetch::read_sockets(client, it));
    }
}

/// Returns whether a service has started to listen, but not where its visitors arrive.
fn has_dead_port(container: &Container) -> bool {
    let listens = container.seen.listeners.as_ref().is_some_and(|it| !it.0.is_empty());
    let is_starting =
        container.inspect.state.health.as_ref().is_some_and(|it| it.status == "starting");

    // A container with a domain is reached through the proxy. Its published port is often a debugger's.
    container.project().is_some()
        && !container.has_domain()
        && listens
        && !is_starting
        && container.unserved_port().is_some()
}

/// Returns a container's most serious fault, if it has any.
pub(crate) fn judge(
    container: &Container,
    all: &[Container],
    applications: &[Application],
    now: Timestamp,
) -> Option<Ailment> {
    let application = applications.iter().find(|it| container.project() == Some(&it.name));
    let release = application.and_then(Application::current_release);
    let service = release.and_then(|it| it.services.get(container.host_name()));
    // Only a release record marks a service as a job, so without a record it counts as a server.
    let kind = service.map_or(ServiceKind::Server, |it| it.policy.kind);
    let no_runs = BTreeSet::new();
    let recovered_runs = application.map_or(&no_runs, |it| &it.recovered_runs);
    let fault = container.instance(now).fault(kind, recovered_runs);

    // A command that was run by hand has shown its error to the person who ran it.
    let policy = container.inspect.host_config.restart_policy.name.as_str();
    let is_service = container.project().is_some() || !["", "no"].contains(&policy);

    let state = &container.inspect.state;
    let ailment = |predicate: &str| Ailment {
        container: container.name().to_owned(),
        predicate: predicate.to_owned(),
        is_of_project: false,
    };
    match container.status() {
        "running" => fault.as_deref().or_else(|| hidden_fault(container, all)).map(ailment),
        "restarting" => fault.as_deref().map(ailment),
        "dead" => Some(ailment("is dead")),
        "paused" | "removing" => None,
        // The remaining containers are created or have exited.
        _ if !is_service || container.is_one_off() => None,
        _ if !state.error.is_empty() => Some(ailment("cannot start")),
        _ if state.oom_killed && state.exit_code != 0 => Some(ailment("was killed for memory")),
        _ if state::is_left_behind(container, all) => Some(ailment("is stopped")),
        _ => {
            let is_of_project = container.project().is_some();
            fault.map(|_| Ailment { is_of_project, ..ailment("has failed") })
        }
    }
}

/// Returns a fault of a running container that neither its state nor its health check shows.
fn hidden_fault(container: &Container, all: &[Container]) -> Option<&'static str> {
    if container.inspect.state.oom_killed {
        Some("has had a process killed for memory")
    } else if has_dead_port(container) {
        Some("publishes a port that leads to no socket")
    } else {
        addresses::stale(container, all).map(|_| "connects to an old address")
    }
}
