//! Starts sandboxes and containers.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use isopod_base::files::FileError;
use isopod_cri::v1;
use isopod_kube_client::{Key, Resource};
use isopod_kube_pods::{Container, ContainerSpec, Health, Observation, Pod, Reason};
use isopod_kube_types::core::LifecycleHandler;
use isopod_kube_types::node::RuntimeClass;

use super::Worker;
use super::error::StepError;
use super::stop::GracefulStop;
use crate::config::{self, ContainerRequest, user_namespace};
use crate::images::{self, ImageRequest, PullFailures};
use crate::runtime::call;
use crate::stats::operations::runtime_call;
use crate::volumes::Volumes;
use crate::{api, describe, devices, handlers, logs};

/// The time that a pod waits for the runtime's network before it gets a `NetworkNotReady` Event.
const NETWORK_PATIENCE: Duration = Duration::from_secs(5);

/// Holds what a pod's containers are started from.
pub(super) struct Starter<'a> {
    worker: &'a Worker,
    pub(super) volumes: Volumes,
    pulls: PullFailures,
    /// The configuration of the current sandbox, which CRI wants again with each container.
    sandbox: Option<v1::PodSandboxConfig>,
}

impl<'a> Starter<'a> {
    pub(super) fn new(worker: &'a Worker) -> Self {
        Self { worker, volumes: Volumes::default(), pulls: PullFailures::default(), sandbox: None }
    }

    pub(super) async fn run_sandbox(
        &mut self,
        pod: &Pod,
        observed: &Observation,
        attempt: u32,
    ) -> Result<(), StepError> {
        let worker = self.worker;
        if !observed.sandboxes.is_empty() {
            let message = "Pod sandbox changed, it will be killed and re-created.";
            worker.normal("", "SandboxChanged", message);
            for container in observed.containers.iter().filter(|container| container.is_active()) {
                worker.set_health(&container.id, |health| health.replace = true);
            }
            GracefulStop::of_pod(worker, pod).stop_all(observed).await?;
        }

        if !pod.spec().host_network {
            self.await_network().await?;
        }
        if pod.uses_cluster_dns() && worker.agent.options.cluster_dns.is_empty() {
            let message = "kubelet does not have ClusterDNS IP configured and cannot create Pod using \
                \"ClusterFirst\" policy. Falling back to \"Default\" policy.";
            worker.warning("", "MissingClusterDNS", message);
        }

        self.create_sandbox(pod, attempt).await.inspect_err(|error| {
            let message = format!("Failed to create pod sandbox: {}", describe(error));
            worker.warning("", "FailedCreatePodSandBox", &message);
        })
    }

    async fn await_network(&self) -> Result<(), StepError> {
        let mut problem = self.worker.agent.runtime.network_problem.subscribe();
        let solved = async {
            tokio::time::timeout(NETWORK_PATIENCE, problem.wait_for(Option::is_none)).await.is_ok()
        };
        self.worker.termination.interrupts(solved).await.ok_or(StepError::Terminating)?;

        let Some(problem) = problem.borrow().clone() else { return Ok(()) };
        let error = StepError::NetworkNotReady(problem);
        self.worker.warning("", "NetworkNotReady", &error.to_string());
        Err(error)
    }

    async fn runtime_handler(&self, pod: &Pod) -> Result<String, StepError> {
        let Some(name) = &pod.spec().runtime_class_name else { return Ok(String::new()) };
        let client = &self.worker.agent.client;
        let key = Key::new("", name);
        let class: RuntimeClass = api::get(client, &Resource::RUNTIME_CLASSES, &key).await?;
        Ok(class.handler)
    }

    /// Builds the configuration of a sandbox, and keeps it for the containers.
    async fn configure_sandbox(
        &mut self,
        pod: &Pod,
        attempt: u32,
    ) -> Result<v1::PodSandboxConfig, StepError> {
        let users = user_namespace::options(self.worker, pod).await.map_err(config::Error::from)?;
        Ok(self.sandbox.insert(config::sandbox(self.worker, pod, attempt, users)?).clone())
    }

    async fn create_sandbox(&mut self, pod: &Pod, attempt: u32) -> Result<(), StepError> {
        let agent = &self.worker.agent;
        let runtime_handler = self.runtime_handler(pod).await?;
        let features = agent.runtime.features_of(&runtime_handler);
        user_namespace::check_support(pod, features).map_err(config::Error::from)?;

        let config = self.configure_sandbox(pod, attempt).await?;
        let logs = &self.worker.log_directory;
        std::fs::create_dir_all(logs).map_err(FileError::at("create", logs))?;

        let request = v1::RunPodSandboxRequest { config: Some(config), runtime_handler };
        let sandbox = call(agent.runtime.pods().run_pod_sandbox(request))
            .inspect(runtime_call("run_podsandbox"))
            .await?;
        tracing::debug!(sandbox = sandbox.pod_sandbox_id, "the sandbox runs");
        Ok(())
    }

    pub(super) async fn start_container(
        &mut self,
        pod: &Pod,
        observed: &Observation,
        name: &str,
        attempt: u32,
        crashes: u32,
    ) -> Result<(), StepError> {
        let worker = self.worker;
        let (_, spec) = pod.container(name).ok_or(StepError::NoContainer)?;
        let sandbox = observed.ready_sandbox().ok_or(StepError::NoSandbox)?;
        // If the sandbox predates this agent's start, its configuration must be built again.
        let sandbox_config = match &self.sandbox {
            Some(config) => config.clone(),
            None => self.configure_sandbox(pod, sandbox.attempt).await?,
        };
        let users = &user_namespace::options(worker, pod).await.map_err(config::Error::from)?;

        let (image, image_volumes) = &self.images(pod, spec, &sandbox_config).await?;
        let allocation = Box::pin(devices::allocate(&worker.agent.devices, pod, spec));
        let allocated = worker.termination.interrupts(allocation).await;
        let devices = &allocated
            .ok_or(StepError::Terminating)?
            .map_err(|error| self.report(name, "CreateContainerConfigError", error))?;

        let volumes = &self.volumes;
        let request = ContainerRequest {
            worker,
            pod,
            spec,
            observed,
            volumes,
            devices,
            image,
            image_volumes,
            users,
            attempt,
            crashes,
        };
        let built = Box::pin(request.build()).await;
        let config =
            built.map_err(|error| self.report(name, "CreateContainerConfigError", error))?;

        let request = v1::CreateContainerRequest {
            pod_sandbox_id: sandbox.id.clone(),
            config: Some(config),
            sandbox_config: Some(sandbox_config),
        };
        Box::pin(self.create_and_start(pod, spec, request, attempt)).await
    }

    /// Has the runtime create and start a container, and runs its postStart hook.
    async fn create_and_start(
        &self,
        pod: &Pod,
        spec: &ContainerSpec,
        request: v1::CreateContainerRequest,
        attempt: u32,
    ) -> Result<(), StepError> {
        let worker = self.worker;
        let name = spec.name.as_str();
        let mut runtime = worker.agent.runtime.pods();
        let created =
            call(runtime.create_container(request)).inspect(runtime_call("create_container")).await;
        let id =
            created.map_err(|error| self.report(name, "CreateContainerError", error))?.container_id;
        worker.normal(name, "Created", "Container created");

        // The observer must not see the container as started before its postStart hook has run.
        let hook = spec.lifecycle.as_ref().and_then(|hooks| hooks.post_start.as_deref());
        worker.state().track(&id, Health { in_post_start: hook.is_some(), ..Health::default() });

        let request = v1::StartContainerRequest { container_id: id.clone() };
        let started =
            call(runtime.start_container(request)).inspect(runtime_call("start_container")).await;
        if let Err(error) = started {
            worker.set_health(&id, |health| health.in_post_start = false);
            return Err(self.report(name, "RunContainerError", error));
        }
        worker.state().progress.waiting.remove(name);
        worker.normal(name, "Started", "Container started");
        logs::link_for_collectors(worker, pod, name, &id, attempt);

        match hook {
            Some(hook) => self.post_start(pod, spec, hook, id).await,
            None => Ok(()),
        }
    }

    /// Returns a container's own image, and the images that it mounts, keyed by volume name.
    async fn images(
        &mut self,
        pod: &Pod,
        spec: &ContainerSpec,
        sandbox: &v1::PodSandboxConfig,
    ) -> Result<(v1::Image, BTreeMap<String, v1::ImageSpec>), StepError> {
        // Images whose pull has failed come first. This function runs every few seconds during
        // their back-off, and would otherwise pull the other images again each time.
        let mut requests = ImageRequest::all(pod, spec);
        requests.sort_by_key(|request| !self.pulls.contains(request.image));

        let mut own = v1::Image::default();
        let mut mounted = BTreeMap::new();
        for request in requests {
            let image = self.image(pod, request, sandbox).await?;
            let Some(volume) = request.volume else {
                own = image;
                continue;
            };
            let user_specified_image = request.image.to_owned();
            let image =
                v1::ImageSpec { image: image.id, user_specified_image, ..Default::default() };
            mounted.insert(volume.to_owned(), image);
        }
        Ok((own, mounted))
    }

    /// Returns an image, or reports why its container must wait.
    async fn image(
        &mut self,
        pod: &Pod,
        request: ImageRequest<'_>,
        sandbox: &v1::PodSandboxConfig,
    ) -> Result<v1::Image, StepError> {
        let worker = self.worker;
        let search = images::ensure(worker, pod, request, sandbox, &mut self.pulls);
        let why = match worker.termination.interrupts(search).await {
            Some(Ok(image)) => return Ok(image),
            Some(Err(why)) => why,
            None => return Err(StepError::Terminating),
        };

        // A back-off is checked every few seconds, but reported once.
        let is_news = worker.state().set_waiting(request.container, why.clone());
        let is_back_off = why.reason == "ImagePullBackOff";
        if is_back_off && is_news {
            let message = format!("Back-off pulling image {:?}", request.image);
            worker.normal(request.container, "BackOff", &message);
        }
        if is_news || !is_back_off {
            worker.warning(request.container, "Failed", &format!("Error: {}", why.reason));
        }
        Err(StepError::Image(why))
    }

    /// Runs a postStart hook, and stops the container if the hook fails.
    async fn post_start(
        &self,
        pod: &Pod,
        spec: &ContainerSpec,
        hook: &LifecycleHandler,
        id: String,
    ) -> Result<(), StepError> {
        let worker = self.worker;
        let container = Container { id, name: spec.name.clone(), ..Container::default() };
        let hook = handlers::run_hook(worker, &container.id, spec, hook);
        // A hook that the pod's termination cuts short has not failed.
        let result = worker.termination.interrupts(hook).await.unwrap_or(Ok(()));

        if let Err(error) = &result {
            tracing::info!(container = spec.name, "the postStart hook failed: {}", error.for_log());
            // The hook's output may hold secrets, so the Event does not repeat it.
            worker.warning(&spec.name, "FailedPostStartHook", "PostStartHook failed");
            let stop = GracefulStop::begin(worker, pod, pod.grace_period_s());
            if let Err(error) = stop.stop_one(&container, "FailedPostStartHook").await {
                tracing::warn!(
                    container = spec.name,
                    "cannot stop the container: {}",
                    describe(&error)
                );
            }
        }
        worker.set_health(&container.id, |health| health.in_post_start = false);
        Ok(result?)
    }

    /// Reports why a container did not start, in an Event and in its status. Returns the error.
    fn report(&self, name: &str, reason: &str, error: impl Into<StepError>) -> StepError {
        let error = error.into();
        let message = describe(&error);
        self.worker.warning(name, "Failed", &format!("Error: {message}"));
        self.worker.state().set_waiting(name, Reason::new(reason, message));
        error
    }
}
