//! Starts sandboxes and containers.

use std::time::Duration;

use isopod_cri::v1;
use isopod_kube_client::{Key, Object, Resource};
use isopod_kube_pods::{Container, Fields, Health, Observation, Pod, Reason, names};
use serde_json::Value;

use super::sync::SyncState;
use super::{Tracked, Worker};
use crate::config::{self, ContainerRequest};
use crate::runtime::call;
use crate::{describe, handlers, images};

/// The time that a pod waits for the runtime's network before that is reported.
const NETWORK_PATIENCE: Duration = Duration::from_secs(5);

impl Worker {
    pub(super) async fn run_sandbox(
        &self,
        sync: &mut SyncState,
        pod: &Pod,
        observed: &Observation,
        attempt: u32,
    ) -> Result<(), String> {
        if !observed.sandboxes.is_empty() {
            self.event(
                "",
                "Normal",
                "SandboxChanged",
                "Pod sandbox changed, it will be killed and re-created.",
            );
            for container in observed.containers.iter().filter(|container| container.is_active()) {
                self.set_health(&container.id, |health| health.replace = true);
            }
            self.stop_all(pod, observed).await?;
        }
        if !pod.spec().flag("hostNetwork") {
            self.await_network().await?;
        }
        if names::uses_cluster_dns(pod) && self.agent.options.cluster_dns.is_empty() {
            let message = "kubelet does not have ClusterDNS IP configured and cannot create Pod using \
                \"ClusterFirst\" policy. Falling back to \"Default\" policy.";
            self.event("", "Warning", "MissingClusterDNS", message);
        }
        let created = async {
            let runtime_handler = self.runtime_handler(pod).await?;
            let config = sync.sandbox.insert(config::sandbox(self, pod, attempt)?).clone();
            std::fs::create_dir_all(&self.log_directory).map_err(describe)?;
            let request = v1::RunPodSandboxRequest { config: Some(config), runtime_handler };
            call(self.agent.runtime.pods().run_pod_sandbox(request)).await
        };
        created.await.map(drop).inspect_err(|error| {
            self.event(
                "",
                "Warning",
                "FailedCreatePodSandBox",
                &format!("Failed to create pod sandbox: {error}"),
            );
        })
    }

    async fn await_network(&self) -> Result<(), String> {
        let mut problem = self.agent.runtime.network_problem.subscribe();
        let solved = async {
            tokio::time::timeout(NETWORK_PATIENCE, problem.wait_for(Option::is_none)).await.is_ok()
        };
        self.unless_terminating(solved).await.ok_or("the pod is terminating")?;
        let Some(problem) = problem.borrow().clone() else { return Ok(()) };
        self.event("", "Warning", "NetworkNotReady", &format!("network is not ready: {problem}"));
        Err(problem)
    }

    async fn runtime_handler(&self, pod: &Pod) -> Result<String, String> {
        let Some(name) = pod.spec()["runtimeClassName"].as_str() else { return Ok(String::new()) };
        let class = self.agent.client.get(&Resource::RUNTIME_CLASSES, &Key::new("", name)).await;
        Ok(class.map_err(describe)?["handler"].text().to_owned())
    }

    pub(super) async fn start_container(
        &self,
        sync: &mut SyncState,
        pod: &Pod,
        observed: &Observation,
        name: &str,
        (attempt, crashes): (u32, u32),
    ) -> Result<(), String> {
        let (_, spec) = pod.container(name).ok_or("no such container")?;
        let sandbox = observed.ready_sandbox().ok_or("no sandbox")?;
        let sandbox_config = match &sync.sandbox {
            Some(config) => config,
            None => sync.sandbox.insert(config::sandbox(self, pod, sandbox.attempt)?),
        };
        let image = images::ensure(self, pod, spec, sandbox_config, &mut sync.pulls);
        let image = match self.unless_terminating(image).await.ok_or("the pod is terminating")? {
            Ok(image) => image,
            Err(why) if why.reason == "ImagePullBackOff" => {
                if self.set_waiting(name, why.clone()) {
                    self.event(
                        name,
                        "Normal",
                        "BackOff",
                        &format!("Back-off pulling image {}", spec["image"]),
                    );
                    self.event(name, "Warning", "Failed", "Error: ImagePullBackOff");
                }
                return Err(why.message);
            }
            Err(why) => {
                self.event(name, "Warning", "Failed", &format!("Error: {}", why.reason));
                self.set_waiting(name, why.clone());
                return Err(why.message);
            }
        };
        let request = ContainerRequest {
            worker: self,
            pod,
            spec,
            observed,
            volumes: &sync.volumes,
            image: &image,
            attempt,
            crashes,
        };
        let config = Box::pin(request.build())
            .await
            .map_err(|error| self.refuse(name, "CreateContainerConfigError", error))?;
        let request = v1::CreateContainerRequest {
            pod_sandbox_id: sandbox.id.clone(),
            config: Some(config),
            sandbox_config: Some(sandbox_config.clone()),
        };
        let mut runtime = self.agent.runtime.pods();
        let created = call(runtime.create_container(request)).await;
        let id =
            created.map_err(|error| self.refuse(name, "CreateContainerError", error))?.container_id;
        self.event(name, "Normal", "Created", &format!("Created container: {name}"));
        let hook = &spec["lifecycle"]["postStart"];
        let health = Health { in_post_start: !hook.is_null(), ..Health::default() };
        self.state().tracked.insert(id.clone(), Tracked { health, ..Tracked::default() });
        let started =
            call(runtime.start_container(v1::StartContainerRequest { container_id: id.clone() }))
                .await;
        started.map_err(|error| self.refuse(name, "RunContainerError", error))?;
        self.state().progress.waiting.remove(name);
        self.event(name, "Normal", "Started", &format!("Started container {name}"));
        crate::logs::link_for_collectors(self, pod, name, &id, attempt);
        if hook.is_null() { Ok(()) } else { self.post_start(pod, spec, id).await }
    }

    async fn post_start(&self, pod: &Pod, spec: &Value, id: String) -> Result<(), String> {
        let container =
            Container { id, name: spec["name"].text().to_owned(), ..Container::default() };
        let hook = handlers::run_hook(self, &container.id, spec, &spec["lifecycle"]["postStart"]);
        let result = self.unless_terminating(hook).await.unwrap_or(Ok(()));
        if let Err(error) = &result {
            tracing::info!(container = container.name, "the postStart hook failed: {error}");
            // The hook's output may hold secrets, so the Event does not repeat it.
            self.event(&container.name, "Warning", "FailedPostStartHook", "PostStartHook failed");
            self.stop_container(pod, &container, "FailedPostStartHook", pod.grace_period_s())
                .await
                .ok();
        }
        self.set_health(&container.id, |health| health.in_post_start = false);
        result
    }

    /// Reports why a container did not start, and returns the message.
    fn refuse(&self, name: &str, reason: &str, message: String) -> String {
        self.event(name, "Warning", "Failed", &format!("Error: {message}"));
        self.set_waiting(name, Reason::new(reason, &message));
        message
    }
}
