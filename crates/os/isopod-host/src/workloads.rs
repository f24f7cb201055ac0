//! The containers and pods in the local engine that are meant to keep running.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use isopod_cri::v1;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::net::UnixStream;

use crate::host::Host;

const ENGINE_SOCKET: &str = "/run/isopod.sock";
const CRI_SOCKET: &str = "/run/isopod/cri.sock";
const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_ANSWER_BYTES: usize = 64 << 20;
/// The labels of the pods of Deployments, StatefulSets and DaemonSets. Other pods may end for good.
const SERVICE_LABELS: [&str; 2] = ["pod-template-hash", "controller-revision-hash"];

/// The state of a workload, from the worst to the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Condition {
    Down,
    /// It runs, and its health check has not passed.
    Running,
    /// It runs, and passes its health check or has none.
    Healthy,
}

/// A container, or the containers of one name in a pod.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Workload {
    pub(crate) condition: Condition,
    pub(crate) restarts: u32,
}

/// Workloads by name: `container NAME`, or `pod NAMESPACE/NAME/CONTAINER`.
pub(crate) type Workloads = BTreeMap<String, Workload>;

/// Asks the engine. It fails if none runs, and never starts one.
pub(crate) fn list(host: &Host) -> Result<Workloads> {
    let engine = host.path(ENGINE_SOCKET)?;
    let cri = host.path(CRI_SOCKET)?;
    let ask = async {
        let mut workloads = containers(&engine).await?;
        if cri.exists() {
            workloads.extend(pods(&cri).await?);
        }
        anyhow::Ok(workloads)
    };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer = runtime.block_on(async { tokio::time::timeout(TIMEOUT, ask).await? });
    answer.context("the engine does not answer")
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Summary {
    id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    name: String,
    restart_count: u32,
    state: State,
    host_config: HostConfig,
}

/// The field `State` of a container in the Engine API.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct State {
    pub(crate) status: String,
    pub(crate) health: Option<Health>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Health {
    pub(crate) status: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HostConfig {
    restart_policy: RestartPolicy,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RestartPolicy {
    name: String,
}

/// Returns the containers that the engine starts again after a boot.
async fn containers(socket: &Path) -> Result<Workloads> {
    let summaries: Option<Vec<Summary>> = get(socket, "/containers/json?all=1").await?;
    let mut workloads = Workloads::new();
    for Summary { id } in summaries.unwrap_or_default() {
        let container = get::<Container>(socket, &format!("/containers/{id}/json")).await?;
        let Some(Container { name, restart_count, state, host_config }) = container else {
            continue;
        };
        if !matches!(host_config.restart_policy.name.as_str(), "always" | "unless-stopped") {
            continue;
        }

        let condition = match state.health {
            _ if state.status != "running" => Condition::Down,
            Some(health) if health.status != "healthy" => Condition::Running,
            _ => Condition::Healthy,
        };
        let name = format!("container {}", name.trim_start_matches('/'));
        workloads.insert(name, Workload { condition, restarts: restart_count });
    }
    Ok(workloads)
}

/// Returns a document of the Engine API, or `None` if its object is gone.
async fn get<T: DeserializeOwned>(socket: &Path, path: &str) -> Result<Option<T>> {
    let request = http::Request::get(path).header("host", "engine").body(Empty::<Bytes>::new())?;
    let stream = UnixStream::connect(socket).await?;
    let response = isopod_http::http1::exchange(stream, request).await?;
    let status = response.status();
    if status == http::StatusCode::NOT_FOUND {
        return Ok(None);
    }
    ensure!(status.is_success(), "GET {path}: {status}");

    let body = Limited::new(response.into_body(), MAX_ANSWER_BYTES).collect().await;
    let body = body.map_err(|error| anyhow::anyhow!("GET {path}: {error}"))?;
    Ok(Some(serde_json::from_slice(&body.to_bytes())?))
}

async fn pods(socket: &Path) -> Result<Workloads> {
    let mut runtime = isopod_cri::Client::new(socket).runtime();
    let sandboxes = runtime.list_pod_sandbox(v1::ListPodSandboxRequest::default()).await?;
    let containers = runtime.list_containers(v1::ListContainersRequest::default()).await?;
    Ok(pod_workloads(&sandboxes.into_inner().items, &containers.into_inner().containers))
}

/// Merges the runs of each container. A reboot leaves the earlier ones behind as exited.
fn pod_workloads(sandboxes: &[v1::PodSandbox], containers: &[v1::Container]) -> Workloads {
    let mut workloads = Workloads::new();
    for container in containers {
        let sandbox = sandboxes.iter().find(|sandbox| sandbox.id == container.pod_sandbox_id);
        let sandbox = sandbox
            .filter(|sandbox| SERVICE_LABELS.iter().any(|key| sandbox.labels.contains_key(*key)));
        let pod = sandbox.and_then(|sandbox| sandbox.metadata.as_ref());
        let (Some(pod), Some(run)) = (pod, &container.metadata) else { continue };

        let name = format!("pod {}/{}/{}", pod.namespace, pod.name, run.name);
        let workload =
            workloads.entry(name).or_insert(Workload { condition: Condition::Down, restarts: 0 });
        workload.restarts = workload.restarts.max(run.attempt);
        if container.state == v1::ContainerState::ContainerRunning as i32 {
            workload.condition = Condition::Healthy;
        }
    }
    workloads
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_pods_of_services_count_with_their_best_run() {
        let sandbox = |name: &str, label: &str| v1::PodSandbox {
            id: name.into(),
            labels: [(label.into(), String::new())].into(),
            metadata: Some(v1::PodSandboxMetadata {
                name: name.into(),
                namespace: "shop".into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let run = |pod: &str, attempt, state: v1::ContainerState| v1::Container {
            pod_sandbox_id: pod.into(),
            metadata: Some(v1::ContainerMetadata { name: "main".into(), attempt }),
            state: state as i32,
            ..Default::default()
        };
        let sandboxes = [
            sandbox("db", "controller-revision-hash"),
            sandbox("job", "job-name"),
            sandbox("web", "pod-template-hash"),
        ];
        let containers = [
            run("db", 1, v1::ContainerState::ContainerRunning),
            run("db", 0, v1::ContainerState::ContainerExited),
            run("job", 0, v1::ContainerState::ContainerRunning),
            run("web", 0, v1::ContainerState::ContainerExited),
        ];

        let workloads = pod_workloads(&sandboxes, &containers);
        let found = workloads
            .iter()
            .map(|(name, workload)| (name.as_str(), workload.condition, workload.restarts));
        let expected = [
            ("pod shop/db/main", Condition::Healthy, 1),
            ("pod shop/web/main", Condition::Down, 0),
        ];
        assert_eq!(Vec::from_iter(found), expected);
    }
}
