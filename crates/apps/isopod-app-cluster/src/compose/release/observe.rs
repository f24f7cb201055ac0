//! Describes a project's pods to the application service, and sends requests through their routes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::future::join_all;
use isopod_app::verdict::{Check, Instance, Observation, State};
use isopod_app_service::{Probe, is_data_path};
use isopod_base::times::Timestamp;
use isopod_diagnosis::is_site_failure;
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_types::core::{ContainerStatus, Pod, PodPhase, Volume};
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{ConditionType, Json, Meta};
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use isopod_proxy::Fault;
use isopod_proxy::settings::RouteOptions;
use serde_json::Value;

use super::super::history::History;
use super::super::{removal, rollout};
use super::domains::urls;
use crate::lifecycle::{Controller, ControllerKind, claim_name, host_path, view};
use crate::{maintenance, readiness, visit};

pub(in crate::compose) const UNSCHEDULED: &str = "no node takes it";
const ANNOTATION_PREFIX: &str = "proxy.isopod.io/";
/// The age from which a pod that is not ready counts as unhealthy. Kubernetes does not tell the two
/// apart.
const UNREADY_LIMIT: Duration = Duration::from_secs(60);

/// The times at which this process first saw each run of a container.
#[derive(Default)]
pub(in crate::compose) struct Observer(RefCell<BTreeMap<String, Instant>>);

impl Observer {
    pub(super) async fn observe(&self, client: &Client, history: &History) -> Result<Observation> {
        let pods = client.list(&Resource::PODS, &history.query).await?;
        let names = BTreeMap::from_iter(history.services().map(|name| (object_name(name), name)));

        let mut observation = Observation::new();
        for resource in removal::CONTROLLERS {
            for object in removal::list(client, &resource, &history.query).await? {
                let controller: Controller = view(&object);
                let workload = controller.workload();
                let service = names.get(workload).map_or(workload, |name| name.as_str());
                let mut instances = self.instances(&controller, &object, &pods)?;
                if let Some(loss) = rollout::lost_run(client, &object, &pods).await? {
                    instances.iter_mut().for_each(|it| it.state = State::Invalid(loss.clone()));
                }
                observation.entry(service.to_owned()).or_default().extend(instances);
            }
        }
        Ok(observation)
    }

    /// Returns an instance for each of a controller's pods. A further one stands for the controller
    /// if it lacks pods, or if they do not tell its state.
    pub(in crate::compose) fn instances(
        &self,
        controller: &Controller,
        object: &Value,
        pods: &[Value],
    ) -> Result<Vec<Instance>> {
        let is_data = |volume: &Volume| {
            claim_name(volume).is_some()
                || host_path(volume).is_some_and(|it| is_data_path(Path::new(it)))
        };
        let writes_data = controller.written_volumes().any(is_data);
        let itself = |state: State| Instance {
            name: format!("of {}", controller.name()),
            id: format!("{} {}", controller.metadata.uid, controller.metadata.generation),
            state,
            writes_data,
            ..Instance::default()
        };

        if let Some(state) = state_without_pods(controller) {
            return Ok(vec![itself(state)]);
        }

        let mut instances = Vec::new();
        for value in
            pods.iter().filter(|it| it.label(WORKLOAD_LABEL) == Some(controller.workload()))
        {
            let pod = Pod::from_json(value)?;
            // The controller replaces a pod that was evicted.
            if value.is_terminating() || pod.status.phase == Some(PodPhase::Failed) {
                continue;
            }
            let is_outdated = !rollout::is_current(value, object);
            instances.push(Instance { writes_data, is_outdated, ..self.describe(&pod, value) });
        }

        let current = instances.iter().filter(|instance| !instance.is_outdated).count();
        match controller.kind() {
            ControllerKind::Deployment if i64::try_from(current)? >= controller.replicas() => {}
            ControllerKind::Job | ControllerKind::DaemonSet if current > 0 => {}
            // No node meets its constraints, which is no fault.
            ControllerKind::DaemonSet if readiness::is_ready(object) => {
                instances.push(itself(State::Scheduled));
            }
            _ => instances.push(itself(State::Pending)),
        }
        Ok(instances)
    }

    fn describe(&self, pod: &Pod, value: &Value) -> Instance {
        let status = pod.status.container_statuses.first().cloned().unwrap_or_default();
        let run = format!("{} {}", pod.metadata.uid, status.restart_count);
        let state = match rollout::final_exit_code(value) {
            Some(code) => State::Exited(code),
            None if pod.status.phase == Some(PodPhase::Succeeded) => State::Exited(0),
            None if pod.spec.node_name.is_empty() => State::Blocked(UNSCHEDULED.to_owned()),
            None => self.state(&status, &run),
        };

        let has_check = pod.spec.containers.iter().any(|it| it.readiness_probe.is_some());
        let check = match state {
            _ if status.ready && has_check => Check::Passing,
            State::Running(age) if !status.ready && age > UNREADY_LIMIT => {
                Check::Failing(String::new())
            }
            State::Running(_) if !status.ready => Check::Starting(String::new()),
            _ => Check::Absent,
        };
        Instance {
            name: pod.metadata.name.clone(),
            id: pod.metadata.uid.clone(),
            run,
            state,
            check,
            restarts: status.restart_count.try_into().unwrap_or(u32::MAX),
            ..Instance::default()
        }
    }

    fn state(&self, status: &ContainerStatus, run: &str) -> State {
        if let Some(running) = &status.state.running {
            // The age is the time since the start that the node reports, less a second for its
            // rounding. The node's clock may be ahead, so it is at least the time that we have seen.
            let started_s = running.started_at.as_ref().map_or(i64::MAX, |time| time.seconds());
            let age_s = Timestamp::now().seconds().saturating_sub(started_s).saturating_sub(1);
            let seen = *self.0.borrow_mut().entry(run.to_owned()).or_insert_with(Instant::now);
            return State::Running(
                Duration::from_secs(age_s.max(0).unsigned_abs()).max(seen.elapsed()),
            );
        }

        let ended = status.state.terminated.as_ref().or(status.last_state.terminated.as_ref());
        let reason = status.state.waiting.as_ref().map_or("", |waiting| waiting.reason.as_str());
        let is_permanent = matches!(reason, "InvalidImageName" | "ErrImageNeverPull");
        // The node retries these, such as `ImagePullBackOff` and `CreateContainerConfigError`.
        let is_start_failure = reason.contains("Image") || reason.ends_with("Error");
        match ended {
            _ if is_permanent => State::Invalid(reason.to_owned()),
            _ if is_start_failure => State::Blocked(reason.to_owned()),
            Some(ended) => State::Restarting(ended.exit_code),
            None => State::Pending,
        }
    }
}

/// Returns the state of a controller that is stopped, scheduled or finished. Its pods do not matter.
fn state_without_pods(controller: &Controller) -> Option<State> {
    if controller.is_stopped() {
        return Some(State::Stopped(None));
    }
    let conditions = &controller.status.conditions;
    match controller.kind() {
        ControllerKind::CronJob => Some(State::Scheduled),
        ControllerKind::Job if conditions.is_true(ConditionType::Complete) => {
            Some(State::Exited(0))
        }
        ControllerKind::Job if conditions.is_true(ConditionType::Failed) => Some(State::Exited(1)),
        _ => None,
    }
}

/// Sends a request through each domain of a service, to the proxy on the node of one of its pods.
pub(super) async fn probe(
    client: &Client,
    query: &Query,
    service: &str,
    instances: &[Instance],
) -> Result<Probe> {
    let is_serving = |it: &Instance| matches!(it.state, State::Running(_)) && !it.is_outdated;
    let Some(index) = instances.iter().position(is_serving) else { return Ok(Probe::Answers) };
    let listed = client.list(&Resource::INGRESSES, query).await?;
    let all: Vec<Ingress> = listed.iter().map(Ingress::from_json).collect::<Result<_, _>>()?;
    let workload = object_name(service);
    let (ingresses, others): (Vec<_>, Vec<_>) =
        all.iter().partition(|it| it.label(WORKLOAD_LABEL) == Some(&workload));
    if ingresses.is_empty() {
        return Ok(Probe::Answers);
    }

    let key = Key::new(&query.namespace, &instances[index].name);
    let Some(pod) = client.find(&Resource::PODS, &key).await? else {
        return Ok(Probe::Fault(index, "was deleted".to_owned()));
    };
    // Every node runs the proxy.
    let address = Pod::from_json(&pod)?.status.host_ip;

    let ask_page = |page: Target| {
        // A redirect there may lead to another service, whose faults are not this one's.
        let is_shared = others.iter().any(|it| urls(it).any(|(other, _)| other == page.host));
        ask(&address, page, !is_shared, index)
    };
    let pages = Vec::from_iter(ingresses.into_iter().flat_map(targets));
    let probes = join_all(pages.into_iter().map(ask_page)).await;

    let fault = probes.iter().find(|it| matches!(it, Probe::Fault(..)));
    let worst = fault.or(probes.iter().find(|it| **it != Probe::Answers));
    Ok(worst.cloned().unwrap_or(Probe::Answers))
}

/// Requests one page from the proxy at `address`. A fault is charged to the instance at `index`.
async fn ask(address: &str, page: Target, follows_redirects: bool, index: usize) -> Probe {
    let Target { host, path, is_tls, is_wildcard } = page;
    let url = format!("{}://{host}{path}", if is_tls { "https" } else { "http" });
    let problem = match visit::probe(address, &host, &path, is_tls, follows_redirects).await {
        // The program need not know the name that stands for a wildcard.
        Ok(Err(Fault::RefusedHost)) if is_wildcard => return Probe::Answers,
        Ok(Err(fault)) => fault.to_string(),
        Ok(Ok(status)) if !is_site_failure(status.as_u16()) => return Probe::Answers,
        Ok(Ok(status)) => format!("it answers {}", status.as_u16()),
        // No release repairs a missing certificate, or a network that does not lead there.
        Err(error) => {
            return Probe::Unknown(format!("{url} was not checked at {address}: {error:#}"));
        }
    };
    Probe::Fault(index, format!("does not serve {url}: {problem}"))
}

/// A page to ask.
struct Target {
    host: String,
    path: String,
    is_tls: bool,
    /// Whether `host` is a made-up name that stands for a wildcard domain.
    is_wildcard: bool,
}

/// Returns the pages to ask. A route in maintenance, or whose probe is off, has none.
fn targets(ingress: &Ingress) -> Vec<Target> {
    let annotation = |key: &str| ingress.annotation(&format!("{ANNOTATION_PREFIX}{key}"));
    if annotation("maintenance").is_some_and(maintenance::shows_page) {
        return Vec::new();
    }

    let mut options = RouteOptions::default();
    for key in ["health-path", "strip-prefix", "tls"] {
        // The conversion has validated the value, and the proxy reports one that was edited since.
        if let Some(value) = annotation(key) {
            options.set(key, value).ok();
        }
    }
    let is_tls = options.has_automatic_tls || !ingress.spec.tls.is_empty();

    // A health path outside the route's prefix is one that only the pod's node can ask.
    let target = |(host, path): (&str, &str)| {
        let path = options.probe_targets(path)?.public?;
        let is_wildcard = host.contains('*');
        Some(Target { host: host.replace('*', "probe"), path, is_tls, is_wildcard })
    };
    urls(ingress).filter_map(target).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_route_that_shows_its_maintenance_page_is_spared_the_probe() {
        let cases =
            [("true", 0), ("Back at noon.", 0), ("false", 1), ("off", 1), ("0", 1), ("", 1)];
        for (value, page_count) in cases {
            let ingress: Ingress = view(&json!({
                "metadata": {"annotations": {"proxy.isopod.io/maintenance": value}},
                "spec": {"rules": [{"host": "shop.test", "http": {"paths": [{"path": "/"}]}}]},
            }));
            assert_eq!(targets(&ingress).len(), page_count, "{value:?}");
        }
    }

    #[test]
    fn a_domain_named_probe_is_no_wildcard() {
        for (host, is_wildcard) in [("*.shop.test", true), ("probe.shop.test", false)] {
            let ingress: Ingress = view(&json!({
                "spec": {"rules": [{"host": host, "http": {"paths": [{"path": "/"}]}}]},
                "metadata": {},
            }));
            let pages = targets(&ingress);
            assert_eq!(pages[0].host, "probe.shop.test");
            assert_eq!(pages[0].is_wildcard, is_wildcard, "{host}");
        }
    }
}
