//! The runtime service: each call's entry point.

use isopod_base::times::Timestamp;
use isopod_cri::v1::runtime_service_server::RuntimeService;
use isopod_cri::v1::*;
use isopod_cri::{CLUSTER_CIDR_KEY, Request, Response, Status, async_trait};
use isopod_network::Subnet;
use isopod_streams::ProcessOptions;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;

use crate::service::{Result, Service, blocking, nanos, selects, status};
use crate::{containers, resources, sandboxes};

pub(crate) type Reply<T> = Result<Response<T>>;

/// Runs a change to its end, even if the client cancels the call.
async fn finish<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    tokio::spawn(work).await.map_err(|error| Status::internal(error.to_string()))?
}

fn cidrs(list: &str) -> Result<Vec<Subnet>> {
    let parse = |text: &str| {
        text.trim().parse().map_err(|_| Status::invalid_argument(format!("invalid CIDR {text:?}")))
    };
    list.split(',').filter(|text| !text.is_empty()).map(parse).collect()
}

#[async_trait]
impl RuntimeService for Service {
    async fn version(&self, _: Request<VersionRequest>) -> Reply<VersionResponse> {
        Ok(Response::new(VersionResponse {
            version: "0.1.0".into(),
            runtime_name: "isopod".into(),
            runtime_version: isopod_base::version::current().into(),
            runtime_api_version: "v1".into(),
        }))
    }

    async fn status(&self, _: Request<StatusRequest>) -> Reply<StatusResponse> {
        let met = |name: &str| RuntimeCondition {
            r#type: name.into(),
            status: true,
            ..Default::default()
        };
        let mut network = met("NetworkReady");
        if let Err(error) = self.pods.check_network() {
            let reason = "NetworkPluginNotReady".into();
            let message = error.full_message();
            network = RuntimeCondition { status: false, reason, message, ..network };
        }
        let features = Some(RuntimeHandlerFeatures {
            recursive_read_only_mounts: true,
            user_namespaces: isopod_pods::check_user_namespaces().is_ok(),
        });
        let handlers =
            ["", "isopod", "runc"].map(|name| RuntimeHandler { name: name.into(), features });
        Ok(Response::new(StatusResponse {
            status: Some(RuntimeStatus { conditions: vec![met("RuntimeReady"), network] }),
            runtime_handlers: handlers.into(),
            features: Some(RuntimeFeatures { supplemental_groups_policy: true }),
            ..Default::default()
        }))
    }

    async fn runtime_config(
        &self,
        _: Request<RuntimeConfigRequest>,
    ) -> Reply<RuntimeConfigResponse> {
        let driver = if self.engine.config().systemd_cgroups {
            CgroupDriver::Systemd
        } else {
            CgroupDriver::Cgroupfs
        };
        let linux = Some(LinuxRuntimeConfiguration { cgroup_driver: driver.into() });
        Ok(Response::new(RuntimeConfigResponse { linux }))
    }

    async fn update_runtime_config(
        &self,
        request: Request<UpdateRuntimeConfigRequest>,
    ) -> Reply<UpdateRuntimeConfigResponse> {
        let metadata = |key| request.metadata().get(key).and_then(|value| value.to_str().ok());
        let network = request.get_ref().runtime_config.clone().and_then(|it| it.network_config);
        let config = isopod_pods::NetworkConfig {
            node: cidrs(&network.unwrap_or_default().pod_cidr)?,
            cluster: cidrs(metadata(CLUSTER_CIDR_KEY).unwrap_or_default())?,
            mtu: metadata(isopod_cri::POD_MTU_KEY).and_then(|text| text.parse().ok()),
            requires_cni: metadata(isopod_cri::REQUIRE_CNI_KEY).is_some(),
        };
        if !config.node.is_empty() {
            let pods = self.pods.clone();
            blocking(move || pods.configure_network(config)).await?;
        }
        Ok(Response::new(UpdateRuntimeConfigResponse {}))
    }

    async fn run_pod_sandbox(
        &self,
        request: Request<RunPodSandboxRequest>,
    ) -> Reply<RunPodSandboxResponse> {
        let pod_sandbox_id = self.clone().run_sandbox(request.into_inner()).await?;
        Ok(Response::new(RunPodSandboxResponse { pod_sandbox_id }))
    }

    async fn stop_pod_sandbox(
        &self,
        request: Request<StopPodSandboxRequest>,
    ) -> Reply<StopPodSandboxResponse> {
        finish(self.clone().end_sandbox(request.into_inner().pod_sandbox_id, false)).await?;
        Ok(Response::new(StopPodSandboxResponse {}))
    }

    async fn remove_pod_sandbox(
        &self,
        request: Request<RemovePodSandboxRequest>,
    ) -> Reply<RemovePodSandboxResponse> {
        finish(self.clone().end_sandbox(request.into_inner().pod_sandbox_id, true)).await?;
        Ok(Response::new(RemovePodSandboxResponse {}))
    }

    async fn pod_sandbox_status(
        &self,
        request: Request<PodSandboxStatusRequest>,
    ) -> Reply<PodSandboxStatusResponse> {
        let sandbox = self.pods.find(&request.get_ref().pod_sandbox_id).map_err(status)?;
        Ok(Response::new(PodSandboxStatusResponse {
            status: Some(sandboxes::sandbox_status(&sandbox)),
            containers_statuses: self.statuses_of(&sandbox.id),
            timestamp: nanos(Timestamp::now()),
            ..Default::default()
        }))
    }

    async fn list_pod_sandbox(
        &self,
        request: Request<ListPodSandboxRequest>,
    ) -> Reply<ListPodSandboxResponse> {
        let filter = request.into_inner().filter.unwrap_or_default();
        let mut all = self.pods.list();
        all.retain(|one| {
            one.id.starts_with(&filter.id) && selects(&filter.label_selector, &one.config.labels)
        });
        let listed = all.iter().map(|one| sandboxes::summary(one));
        let items =
            listed.filter(|one| filter.state.is_none_or(|only| only.state == one.state)).collect();
        Ok(Response::new(ListPodSandboxResponse { items }))
    }

    /// The client owns the pod's cgroup, so this is only a notification.
    async fn update_pod_sandbox_resources(
        &self,
        request: Request<UpdatePodSandboxResourcesRequest>,
    ) -> Reply<UpdatePodSandboxResourcesResponse> {
        self.pods.find(&request.get_ref().pod_sandbox_id).map_err(status)?;
        Ok(Response::new(UpdatePodSandboxResourcesResponse {}))
    }

    async fn create_container(
        &self,
        request: Request<CreateContainerRequest>,
    ) -> Reply<CreateContainerResponse> {
        let container_id = finish(self.clone().create(request.into_inner())).await?;
        Ok(Response::new(CreateContainerResponse { container_id }))
    }

    async fn start_container(
        &self,
        request: Request<StartContainerRequest>,
    ) -> Reply<StartContainerResponse> {
        finish(self.clone().start(request.into_inner().container_id)).await?;
        Ok(Response::new(StartContainerResponse {}))
    }

    async fn stop_container(
        &self,
        request: Request<StopContainerRequest>,
    ) -> Reply<StopContainerResponse> {
        let request = request.into_inner();
        finish(self.clone().stop(request.container_id, request.timeout)).await?;
        Ok(Response::new(StopContainerResponse {}))
    }

    async fn remove_container(
        &self,
        request: Request<RemoveContainerRequest>,
    ) -> Reply<RemoveContainerResponse> {
        finish(self.clone().remove(request.into_inner().container_id)).await?;
        Ok(Response::new(RemoveContainerResponse {}))
    }

    async fn container_status(
        &self,
        request: Request<ContainerStatusRequest>,
    ) -> Reply<ContainerStatusResponse> {
        let status = Some(self.status_of(&self.container(&request.get_ref().container_id)?));
        Ok(Response::new(ContainerStatusResponse { status, ..Default::default() }))
    }

    async fn list_containers(
        &self,
        request: Request<ListContainersRequest>,
    ) -> Reply<ListContainersResponse> {
        let filter = request.into_inner().filter.unwrap_or_default();
        let selected = self.select(&filter.id, &filter.pod_sandbox_id, &filter.label_selector);
        let listed = selected.iter().map(containers::summary);
        let containers =
            listed.filter(|one| filter.state.is_none_or(|only| only.state == one.state)).collect();
        Ok(Response::new(ListContainersResponse { containers }))
    }

    async fn update_container_resources(
        &self,
        request: Request<UpdateContainerResourcesRequest>,
    ) -> Reply<UpdateContainerResourcesResponse> {
        let request = request.into_inner();
        let container = self.container(&request.container_id)?;
        let engine = self.engine.clone();
        let limits = resources::overlay(
            container.member.resources.clone(),
            request.linux.unwrap_or_default(),
        );
        finish(async move {
            engine.containers.resize_pod_container(&container.id, limits).await.map_err(status)
        })
        .await?;
        Ok(Response::new(UpdateContainerResourcesResponse {}))
    }

    async fn reopen_container_log(
        &self,
        request: Request<ReopenContainerLogRequest>,
    ) -> Reply<ReopenContainerLogResponse> {
        let container = self.container(&request.get_ref().container_id)?;
        self.engine.logs.reopen_log(&container.id).await.map_err(status)?;
        Ok(Response::new(ReopenContainerLogResponse {}))
    }

    /// The stream ends when its client falls behind, which then has to list again.
    async fn get_container_events(
        &self,
        _: Request<GetEventsRequest>,
    ) -> Reply<BoxStream<ContainerEventResponse>> {
        let (sender, receiver) = tokio::sync::mpsc::channel(16);
        let service = self.clone();
        let mut events = self.engine.events.pod_events();
        tokio::spawn(async move {
            while let Ok(event) = events.recv().await {
                if sender.send(Ok(service.describe(event))).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn exec_sync(&self, request: Request<ExecSyncRequest>) -> Reply<ExecSyncResponse> {
        finish(self.clone().run_command(request.into_inner())).await.map(Response::new)
    }

    async fn exec(&self, request: Request<ExecRequest>) -> Reply<ExecResponse> {
        let ExecRequest { container_id, cmd, tty, stdin, stdout, stderr } = request.into_inner();
        let options = ProcessOptions { stdin, stdout, stderr, tty };
        let url = self.offer_process(&container_id, Some(cmd), options).await?;
        Ok(Response::new(ExecResponse { url }))
    }

    async fn attach(&self, request: Request<AttachRequest>) -> Reply<AttachResponse> {
        let AttachRequest { container_id, tty, stdin, stdout, stderr } = request.into_inner();
        let options = ProcessOptions { stdin, stdout, stderr, tty };
        let url = self.offer_process(&container_id, None, options).await?;
        Ok(Response::new(AttachResponse { url }))
    }

    async fn port_forward(
        &self,
        request: Request<PortForwardRequest>,
    ) -> Reply<PortForwardResponse> {
        let url = self.offer_ports(request.into_inner()).await?;
        Ok(Response::new(PortForwardResponse { url }))
    }

    async fn container_stats(
        &self,
        request: Request<ContainerStatsRequest>,
    ) -> Reply<ContainerStatsResponse> {
        let stats = self.usage(&self.container(&request.get_ref().container_id)?).await;
        Ok(Response::new(ContainerStatsResponse { stats }))
    }

    async fn list_container_stats(
        &self,
        request: Request<ListContainerStatsRequest>,
    ) -> Reply<ListContainerStatsResponse> {
        let filter = request.into_inner().filter.unwrap_or_default();
        let mut stats = Vec::new();
        for container in self.select(&filter.id, &filter.pod_sandbox_id, &filter.label_selector) {
            stats.extend(self.usage(&container).await);
        }
        Ok(Response::new(ListContainerStatsResponse { stats }))
    }

    async fn pod_sandbox_stats(
        &self,
        request: Request<PodSandboxStatsRequest>,
    ) -> Reply<PodSandboxStatsResponse> {
        let sandbox = self.pods.find(&request.get_ref().pod_sandbox_id).map_err(status)?;
        Ok(Response::new(PodSandboxStatsResponse {
            stats: Some(self.sandbox_usage(&sandbox).await),
        }))
    }

    async fn list_pod_sandbox_stats(
        &self,
        request: Request<ListPodSandboxStatsRequest>,
    ) -> Reply<ListPodSandboxStatsResponse> {
        let filter = request.into_inner().filter.unwrap_or_default();
        let mut stats = Vec::new();
        for one in self.pods.list() {
            if one.ready
                && one.id.starts_with(&filter.id)
                && selects(&filter.label_selector, &one.config.labels)
            {
                stats.push(self.sandbox_usage(&one).await);
            }
        }
        Ok(Response::new(ListPodSandboxStatsResponse { stats }))
    }
}
