//! `deploy.update_config.order: start-first`: replaces a container while it keeps serving.
//!
//! The successor starts under a standby name, without published ports and aliases. Once it is
//! healthy, the engine moves both to it and swaps the two names in one step. The container with the
//! standby name is thus always the one to discard, wherever an `up` was interrupted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use isopod_base::lock;
use isopod_client::api::apps::ServiceKind;
use isopod_client::api::{LogOptions, RemoveOptions, optional};
use isopod_client::{Client, Payload, segment};
use isopod_compose::{Condition, Node, Service, service_of};
use isopod_diagnosis::{EXCERPT_SOURCE_LINES, Excerpt};
use isopod_docker_types::{ContainerInspect, DeviceMapping, Filters, NetworkInspect, PortMap};
use serde::Serialize;
use tokio::sync::Semaphore;

use crate::container::{ContainerSpec, create_container, successor_spec};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::execute::Executor;
use crate::hooks;
use crate::pre_start::PreStart;
use crate::probe::await_reachable;
use crate::supervision::Watch;
use crate::wait::{Explanation, Limits, last_check, meets, pause};

/// The end of a standby name. No service's container has it, unless by its `container_name`.
const STANDBY_SUFFIX: &str = ".standby";
const SHARE_VOLUMES: &str = "deploy.update_config.x-share-volumes";
/// The default of `update_config.monitor`, as in a swarm.
const MONITOR: Duration = Duration::from_secs(5);
/// The default of `stop_grace_period`.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
const DISCARD: RemoveOptions = RemoveOptions { force: true, volumes: false };

/// The body of `POST /containers/{name}/take-over`.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TakeOver {
    from: String,
    port_bindings: PortMap,
    aliases: BTreeMap<String, Vec<String>>,
    drain_seconds: u32,
}

/// The rollouts of one plan.
pub(crate) struct Rollouts<'a> {
    /// For each service that starts first, the replicas that may be replaced at once.
    turns: BTreeMap<&'a str, Semaphore>,
    /// The services of which a replica has been replaced. Their next replica waits for the delay.
    begun: Mutex<BTreeSet<String>>,
    /// The names of the containers that have taken over, and so are running already.
    started: Mutex<BTreeSet<String>>,
}

/// A container to replace.
pub(crate) struct Replica<'a> {
    pub(crate) service: &'a Service,
    pub(crate) number: u32,
    pub(crate) name: &'a str,
    pub(crate) id: &'a str,
}

/// Reports whether a container is the leftover of an interrupted rollout.
#[must_use]
pub fn is_standby(service: Option<&Service>, name: &str) -> bool {
    name.ends_with(STANDBY_SUFFIX) && service.and_then(|it| it.text("container_name")) != Some(name)
}

impl<'a> Rollouts<'a> {
    pub(crate) fn new(executor: &Executor<'a>) -> Self {
        let services = executor.project.services.values().filter(|service| service.starts_first());
        let turns = services.map(|service| {
            let stated = service.at("deploy.update_config.parallelism").and_then(number);
            // Zero means all at once.
            let parallelism = stated.map_or(1, |count| if count == 0 { u16::MAX } else { count });
            (service.name.as_str(), Semaphore::new(parallelism.into()))
        });
        Self { turns: turns.collect(), begun: Mutex::default(), started: Mutex::default() }
    }

    /// Reports whether a rollout has started this container already.
    pub(crate) fn has_started(&self, name: &str) -> bool {
        lock(&self.started).contains(name)
    }

    /// Replaces a container by starting its successor first. Returns `false`, having changed
    /// nothing, if the old one has to stop first.
    pub(crate) async fn replace(
        &self,
        executor: &Executor<'_>,
        replica: &Replica<'_>,
        pre_start: &PreStart<'_>,
        limits: Limits<'_>,
    ) -> Result<bool> {
        let Replica { service, name, id, .. } = *replica;
        let Some(turns) = self.turns.get(service.name.as_str()) else { return Ok(false) };
        let containers = executor.client.containers();
        let old = containers.inspect(id).await?;
        if !old.state.running || old.state.paused || old.state.restarting {
            return Ok(false);
        }

        let mut spec = successor_spec(executor, service, replica.number, &old).await?;
        // The successor inherits the old container's name, which may not be the planned one.
        let needs_rename = old.name.trim_start_matches('/') != name;
        if let Some(reason) = obstacle(executor, service, &spec, &old).await? {
            executor.warn(format!("{name} stops before its successor starts: {reason}"));
            return Ok(false);
        }

        let _turn = turns.acquire().await.map_err(|_| Error::Canceled)?;
        if lock(&self.begun).contains(&service.name) {
            let delay = service.duration("deploy.update_config.delay").unwrap_or_default();
            // The timeout is the delay itself, which a cancellation cuts short.
            tokio::time::timeout(delay, limits.canceled()).await.ok();
        }
        if limits.is_canceled() {
            return Err(Error::Canceled);
        }

        let standby = format!("{name}{STANDBY_SUFFIX}");
        let request = withhold(&mut spec, id, drain_timeout(executor, service));
        create_container(executor, service, &standby, spec).await?;
        let successor = containers.inspect(&standby).await?.id;

        let started =
            start_successor(executor, replica, &old, &standby, &successor, pre_start, limits).await;
        if let Err(error) = started {
            discard_successor(executor, &successor).await;
            return Err(error);
        }
        switch_over(executor, &old, &successor, &request).await?;

        lock(&self.begun).insert(service.name.clone());
        lock(&self.started).insert(name.to_owned());
        // The proxy follows events, and must have let go of the old container before that stops.
        // This call returns once it has. If it fails, as on a limited socket, the
        // proxy's own retries cover the gap.
        executor.client.proxy().settle().await.ok();
        executor.stop(id).await?;
        containers.remove(id, DISCARD).await?;
        if needs_rename {
            containers.rename(&successor, name).await?;
        }
        Ok(true)
    }
}

/// Starts a successor, which has the name `standby`, and waits until it is healthy and reachable.
async fn start_successor(
    executor: &Executor<'_>,
    replica: &Replica<'_>,
    old: &ContainerInspect,
    standby: &str,
    successor: &str,
    pre_start: &PreStart<'_>,
    limits: Limits<'_>,
) -> Result<()> {
    let Replica { service, name, .. } = *replica;
    pre_start.run_for_successor(executor, standby, limits).await?;
    executor.client.containers().start(successor).await?;
    hooks::post_start(executor, successor).await?;

    executor.reporter.report(Event::Waiting(name, service.readiness()));
    let fault = match await_health(executor, replica, successor, limits).await? {
        Some(fault) => Some(fault),
        None => await_reachable(executor, service, successor, old, limits).await?,
    };
    let Some(fault) = fault else { return Ok(()) };

    let application = executor.supervision.is_on_server.then_some(executor.project.name.as_str());
    let output = output_of(executor.client, successor, application).await;
    Err(Error::Failed(format!("the new container {fault}; the old one keeps running{output}")))
}

/// Moves the old container's ports, aliases and name to its successor, which is removed if the
/// engine refuses.
async fn switch_over(
    executor: &Executor<'_>,
    old: &ContainerInspect,
    successor: &str,
    request: &TakeOver,
) -> Result<()> {
    let Err(error) = take_over(executor, successor, request).await else { return Ok(()) };

    // If only the answer was lost, the successor has the name by now.
    let current = optional(executor.client.containers().inspect(successor).await)?;
    if current.is_some_and(|current| current.name == old.name) {
        return Ok(());
    }

    // Without an answer the switch may still come. The next `up` removes the standby.
    if is_refusal(&error) {
        discard_successor(executor, successor).await;
    }
    Err(error)
}

/// Removes the successor of a failed rollout. An error here is only a warning, so that it does not
/// hide the rollout's own.
async fn discard_successor(executor: &Executor<'_>, successor: &str) {
    let removed = executor.client.containers().remove(successor, DISCARD).await;
    if let Err(error) = optional(removed) {
        let cause = isopod_base::chain(&error).to_string();
        executor.warn(format!("the new container {successor:.12} was not removed: {cause}"));
    }
}

/// Reports whether the engine itself answered with an error. The statuses 502 to 504 are a proxy's.
fn is_refusal(error: &Error) -> bool {
    let Error::Client(error) = error else { return false };
    error.status().is_some_and(|status| !(502..=504).contains(&status))
}

/// Reads a count, which interpolation leaves as text.
fn number(node: &Node) -> Option<u16> {
    node.as_int().and_then(|count| count.try_into().ok()).or_else(|| node.as_str()?.parse().ok())
}

fn drain_timeout(executor: &Executor<'_>, service: &Service) -> Duration {
    let given = executor.stop_timeout_s.and_then(|seconds| u64::try_from(seconds).ok());
    given
        .map(Duration::from_secs)
        .or(service.duration("stop_grace_period"))
        .unwrap_or(DRAIN_TIMEOUT)
}

/// Returns the reason why two containers of the service cannot run at once, if there is one.
async fn obstacle(
    executor: &Executor<'_>,
    service: &Service,
    spec: &ContainerSpec,
    old: &ContainerInspect,
) -> Result<Option<&'static str>> {
    // Two databases on one directory destroy it, and their lock files do not work across containers.
    let may_share = service.at(SHARE_VOLUMES).and_then(Node::as_bool) == Some(true);
    let writes = old.mounts.iter().any(|it| it.rw && matches!(it.kind.as_str(), "volume" | "bind"));
    if writes && !may_share {
        return Ok(Some(
            "both would write to its volumes; if that is safe, set x-share-volumes: true in its update_config",
        ));
    }
    if old.host_config.resources.devices.iter().any(is_writable_device) && !may_share {
        return Ok(Some(
            "both would write to its devices; if that is safe, set x-share-volumes: true in its update_config",
        ));
    }

    let host = spec.request.host_config.as_ref();
    let mode = host.map(|host| host.network_mode.as_str()).unwrap_or_default();
    // The ports of a predecessor in such a namespace are not the engine's to move.
    let is_shared = |mode: &str| mode == "host" || mode.starts_with("container:");
    if is_shared(mode) || is_shared(&old.host_config.network_mode) {
        return Ok(Some("it shares a network namespace"));
    }

    let first = spec.request.networking_config.iter().flat_map(|it| it.endpoints_config.values());
    let mut endpoints = first.flatten().chain(spec.more_networks.iter().map(|(_, it)| it));
    if !spec.request.config.mac_address.is_empty()
        || endpoints.any(|it| it.ipam_config.is_some() || !it.mac_address.is_empty())
    {
        return Ok(Some("both would have the same fixed address"));
    }
    if host.is_some_and(|host| host.publish_all_ports) {
        return Ok(Some("its ports are not named in the file"));
    }

    if joins_overlay(spec, &executor.client.networks().list(&Filters::default()).await?) {
        return Ok(Some("names on an overlay network cannot move to another container"));
    }

    if !supports_take_over(executor, &old.id).await? {
        return Ok(Some("this engine or socket cannot move ports between containers"));
    }
    Ok(None)
}

/// Probes the take-over route with an empty request, which an engine that has the route refuses
/// with 400. A limited socket answers 403, and an engine without the route 404.
async fn supports_take_over(executor: &Executor<'_>, container: &str) -> Result<bool> {
    match take_over(executor, container, &TakeOver::default()).await {
        Err(Error::Client(error)) if matches!(error.status(), Some(403 | 404)) => Ok(false),
        Err(Error::Client(error)) if error.status() == Some(400) => Ok(true),
        outcome => outcome.map(|()| true),
    }
}

/// Reports whether a device may be a disk that the container writes to. A CDI name is no path.
fn is_writable_device(device: &DeviceMapping) -> bool {
    let permissions = &device.cgroup_permissions;
    device.path_on_host.starts_with('/') && (permissions.is_empty() || permissions.contains('w'))
}

fn joins_overlay(spec: &ContainerSpec, networks: &[NetworkInspect]) -> bool {
    let first = spec.request.networking_config.iter().flat_map(|it| it.endpoints_config.keys());
    let mut names = first.chain(spec.more_networks.iter().map(|(name, _)| name));
    names.any(|name| {
        networks.iter().any(|it| it.driver == "overlay" && (it.name == *name || it.id == *name))
    })
}

/// Moves the ports and aliases out of a definition, into the request that hands them over later.
fn withhold(spec: &mut ContainerSpec, predecessor: &str, drain_timeout: Duration) -> TakeOver {
    let host = spec.request.host_config.as_mut();
    let first = spec.request.networking_config.iter_mut().flat_map(|it| &mut it.endpoints_config);
    let first = first.filter_map(|(network, endpoint)| Some((network, endpoint.as_mut()?)));
    let others = spec.more_networks.iter_mut().map(|(network, endpoint)| (&*network, endpoint));
    let aliases =
        first.chain(others).map(|(name, it)| (name.clone(), std::mem::take(&mut it.aliases)));

    TakeOver {
        from: predecessor.to_owned(),
        port_bindings: host.map(|host| std::mem::take(&mut host.port_bindings)).unwrap_or_default(),
        aliases: aliases.collect(),
        drain_seconds: drain_timeout.as_secs().try_into().unwrap_or(u32::MAX),
    }
}

async fn take_over(executor: &Executor<'_>, successor: &str, request: &TakeOver) -> Result<()> {
    let path = format!("/containers/{}/take-over", segment(successor));
    Ok(executor.client.call(http::Method::POST, &path, Payload::json(request)?).await?)
}

/// Waits until the successor is healthy or, without a health check, has run for the monitor period.
/// Returns the reason if it fails.
async fn await_health(
    executor: &Executor<'_>,
    replica: &Replica<'_>,
    id: &str,
    limits: Limits<'_>,
) -> Result<Option<String>> {
    let Replica { service, name, .. } = *replica;
    let began = Instant::now();
    let mut explanation = Explanation::new(name);
    let monitor = service.duration("deploy.update_config.monitor");
    let mut watch = Watch::new(executor, &service.name, ServiceKind::Server);
    let mut restarts = 0;
    let mut running_since = began;

    let reason = loop {
        let container = executor.client.containers().inspect(id).await?;
        let state = &container.state;
        let has_check = state.health.as_ref().is_some_and(|health| health.status != "none");
        let period = monitor.unwrap_or(if has_check { Duration::ZERO } else { MONITOR });

        let has_crashed = state.restarting || container.restart_count > restarts;
        if has_crashed {
            restarts = container.restart_count;
            running_since = Instant::now();
        }
        if let Some(problem) = watch.as_mut().and_then(|it| it.failure(&container))
            && !limits.is_late()
        {
            break problem;
        }

        // Outside a release, the first crash fails the rollout. In a release, `watch` decides.
        let is_hopeless = has_crashed && watch.is_none();
        match meets(state, Condition::Started, watch.is_some()) {
            Err(reason) => break reason,
            // A restart policy would hide that it crashes.
            _ if is_hopeless && state.restarting => break format!("exited ({})", state.exit_code),
            _ if is_hopeless => break "exited and was restarted".to_owned(),
            Ok(Some(_)) if running_since.elapsed() >= period => return Ok(None),
            _ if limits.is_canceled() => return Err(Error::Canceled),
            _ if limits.is_late() => {
                break format!("was not ready in time{}", last_check(state));
            }
            _ => explanation.give_if_due(executor, state),
        }
        pause(began).await;
    };
    Ok(Some(reason))
}

/// Takes a replica that is scaled away out of the proxy and the DNS, and lets its requests finish.
/// Draining renames the replica, so its ID is returned. Returns `None` if it was not drained.
pub(crate) async fn drain_surplus(executor: &Executor<'_>, name: &str) -> Result<Option<String>> {
    #[derive(Serialize)]
    #[serde(rename_all = "PascalCase")]
    struct Drain {
        drain_seconds: u64,
    }

    let containers = executor.client.containers();
    let Some(service) = service_of(executor.project, name) else { return Ok(None) };
    let Some(container) = optional(containers.inspect(name).await)? else { return Ok(None) };
    let is_routed = container.config.labels.keys().any(|it| it.starts_with("isopod.proxy."));
    if !container.state.running || !(is_routed || service.starts_first()) {
        return Ok(None);
    }

    // The proxy ignores a standby, and the next `up` removes one that is left behind.
    match containers.rename(&container.id, &format!("{name}{STANDBY_SUFFIX}")).await {
        Err(error) if error.status() == Some(403) => return Ok(None),
        renamed => renamed?,
    }
    // The proxy answers once it has let go of the container. Only isopod has one, so an error is
    // ignored.
    executor.client.proxy().settle().await.ok();

    let path = format!("/containers/{}/drain", segment(&container.id));
    let request = Drain { drain_seconds: drain_timeout(executor, service).as_secs() };
    match executor.client.call(http::Method::POST, &path, Payload::json(&request)?).await {
        Err(error) if !matches!(error.status(), Some(403 | 404)) => Err(error.into()),
        _ => Ok(Some(container.id)),
    }
}

/// Returns the end of a container's log as the last part of an error message, if it can be read.
///
/// `application` is the container's project, if the engine keeps the logs of its removed containers.
pub async fn output_of(client: &Client, id: &str, application: Option<&str>) -> String {
    // Without the log, the error is still worth reporting.
    let text = last_output(client, id).await.unwrap_or_default();
    quote_output(&text, application)
}

fn quote_output(log: &str, application: Option<&str>) -> String {
    let Excerpt { text, is_cut, .. } = Excerpt::of(log);
    if text.is_empty() {
        return String::new();
    }
    // The requests of a health check can push the cause out of these lines.
    let hint = application.filter(|_| is_cut).map(|name| {
        format!(
            "[`isopod compose -p {name} logs --history` has the rest; for a server, add --host]\n"
        )
    });
    format!(". Its last output:\n{}{text}", hint.unwrap_or_default())
}

/// Returns the last lines of a container's log.
async fn last_output(client: &Client, id: &str) -> Result<String> {
    let options = LogOptions { tail: EXCERPT_SOURCE_LINES.to_string(), ..LogOptions::default() };
    let mut log = client.containers().logs(id, &options).await?;
    let mut bytes = Vec::new();
    while let Some((_, chunk)) = log.next().await? {
        bytes.extend_from_slice(&chunk);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use isopod_client::{ApiError, ClientError};

    use super::*;

    #[test]
    fn a_log_that_is_cut_names_the_whole() {
        assert_eq!(quote_output("", Some("shop")), "");
        assert_eq!(quote_output("a\nb", Some("shop")), ". Its last output:\na\nb");

        let long = "GET /\n".repeat(EXCERPT_SOURCE_LINES);
        assert!(quote_output(&long, Some("shop")).contains("compose -p shop logs --history"));
        assert!(!quote_output(&long, None).contains("--history"));
    }

    #[test]
    fn only_an_answer_of_the_engine_rules_out_the_switch() {
        let answer = |status| Error::Client(ApiError::from_body(status, b"").into());
        assert!(is_refusal(&answer(409)));
        assert!(is_refusal(&answer(500)));
        assert!(!is_refusal(&answer(504)));

        let unanswered = ClientError::Host { host: String::new(), reason: "" };
        assert!(!is_refusal(&Error::Client(unanswered)));
    }

    #[test]
    fn a_writable_device_counts_as_storage() {
        for (path, permissions, expected) in [
            ("/dev/sdb", "rwm", true),
            ("/dev/sdb", "", true),
            ("/dev/sdb", "r", false),
            ("vendor.example/gpu=0", "rwm", false),
        ] {
            let device = DeviceMapping {
                path_on_host: path.to_owned(),
                path_in_container: path.to_owned(),
                cgroup_permissions: permissions.to_owned(),
            };
            assert_eq!(is_writable_device(&device), expected, "{path}:{permissions}");
        }
    }

    #[test]
    fn an_overlay_network_is_found_among_all_networks_of_a_container() {
        let networks = [("local", "bridge"), ("wide", "overlay")].map(|(name, driver)| {
            NetworkInspect { name: name.into(), driver: driver.into(), ..Default::default() }
        });
        for (first, second, expected) in
            [("wide", "local", true), ("local", "wide", true), ("local", "other", false)]
        {
            let mut spec = ContainerSpec {
                request: Default::default(),
                more_networks: vec![(second.to_owned(), Default::default())],
            };
            let config = spec.request.networking_config.get_or_insert_default();
            config.endpoints_config.insert(first.to_owned(), None);
            assert_eq!(joins_overlay(&spec, &networks), expected, "{first}, {second}");
        }
    }
}
