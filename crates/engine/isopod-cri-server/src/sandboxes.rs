//! The sandbox calls, and their messages.

use std::sync::Arc;

use isopod_cri::Status;
use isopod_cri::v1::{self, NamespaceMode};
use isopod_network::Protocol;
use isopod_pods::{Dns, PidScope, PortMapping, Sandbox, SandboxConfig};

use crate::id_mappings;
use crate::service::{Result, Service, blocking};

impl Service {
    pub(crate) async fn run_sandbox(self, request: v1::RunPodSandboxRequest) -> Result<String> {
        let linux = request.config.as_ref().and_then(|config| config.linux.as_ref());
        let security = linux.and_then(|linux| linux.security_context.as_ref());
        let users = id_mappings::requested(security.and_then(|it| it.namespace_options.as_ref()))?;
        let mut config = sandbox_config(request)?;
        let task = crate::swarm_task::Task::of(&self.engine, &config)?;
        let swarm = task.map(|task| task.apply_to_sandbox(&mut config)).transpose()?;

        let pods = Arc::clone(&self.pods);
        let id = blocking(move || pods.run(config, swarm.unwrap_or_default(), users)).await?;
        if let Ok(sandbox) = self.pods.find(&id) {
            self.lend_address(&sandbox).await;
        }
        Ok(id)
    }

    /// Gives a sandbox's address to the container that it stands for, if that is running already.
    pub(crate) async fn lend_address(&self, sandbox: &Sandbox) {
        if let Some(container) = sandbox.borrower()
            && let Err(error) = self.engine.networks.refresh_overlay(container).await
        {
            tracing::error!(container, error = %error.full_message(), "cannot attach to overlays");
        }
    }

    /// Kills a sandbox's containers and releases its network; with `remove`, forgets both too.
    pub(crate) async fn end_sandbox(self, id: String, remove: bool) -> Result<()> {
        let Ok(sandbox) = self.pods.find(&id) else { return Ok(()) };
        let _alone = self.sandbox_lock(&sandbox.id).write_owned().await;
        if self.pods.find(&sandbox.id).is_err() {
            return Ok(());
        }
        for container in self.containers_of(&sandbox.id) {
            if remove {
                self.clone().remove(container.id).await?;
            } else {
                self.clone().stop(container.id, 0).await?;
            }
        }
        blocking(
            move || {
                if remove { self.pods.remove(&sandbox.id) } else { self.pods.stop(&sandbox.id) }
            },
        )
        .await
    }
}

fn sandbox_config(request: v1::RunPodSandboxRequest) -> Result<SandboxConfig> {
    if !matches!(request.runtime_handler.as_str(), "" | "isopod" | "runc") {
        let handler = request.runtime_handler;
        return Err(Status::invalid_argument(format!("no runtime for {handler:?} is configured")));
    }
    let config = request.config.unwrap_or_default();
    let metadata =
        config.metadata.ok_or_else(|| Status::invalid_argument("the sandbox has no metadata"))?;
    let linux = config.linux.unwrap_or_default();
    let security = linux.security_context.unwrap_or_default();
    let namespaces = security.namespace_options.unwrap_or_default();
    let ports = config.port_mappings.iter().filter(|port| port.host_port != 0);
    Ok(SandboxConfig {
        name: metadata.name,
        namespace: metadata.namespace,
        uid: metadata.uid,
        attempt: metadata.attempt,
        hostname: config.hostname,
        log_directory: config.log_directory.into(),
        dns: config.dns_config.map(|v1::DnsConfig { servers, searches, options }| Dns {
            servers,
            searches,
            options,
        }),
        ports: ports.map(port_mapping).collect::<Result<_>>()?,
        labels: config.labels,
        annotations: config.annotations,
        cgroup_parent: linux.cgroup_parent,
        sysctls: linux.sysctls,
        host_network: namespaces.network() == NamespaceMode::Node,
        host_ipc: namespaces.ipc() == NamespaceMode::Node,
        pid: match namespaces.pid() {
            NamespaceMode::Pod => PidScope::Pod,
            NamespaceMode::Node => PidScope::Node,
            NamespaceMode::Container | NamespaceMode::Target => PidScope::Container,
        },
        privileged: security.privileged,
        runtime_handler: request.runtime_handler,
    })
}

fn port_mapping(port: &v1::PortMapping) -> Result<PortMapping> {
    let invalid = || Status::invalid_argument(format!("invalid port mapping: {port:?}"));
    let address = Some(&port.host_ip).filter(|text| !text.is_empty());
    Ok(PortMapping {
        protocol: match port.protocol() {
            v1::Protocol::Tcp => Protocol::Tcp,
            v1::Protocol::Udp => Protocol::Udp,
            v1::Protocol::Sctp => Protocol::Sctp,
        },
        host_ip: address.map(|text| text.parse()).transpose().map_err(|_| invalid())?,
        host_port: port.host_port.try_into().map_err(|_| invalid())?,
        container_port: port.container_port.try_into().map_err(|_| invalid())?,
    })
}

/// Returns a sandbox's entry in a list.
pub(crate) fn summary(sandbox: &Sandbox) -> v1::PodSandbox {
    use v1::PodSandboxState::{SandboxNotready, SandboxReady};
    let config = &sandbox.config;
    v1::PodSandbox {
        id: sandbox.id.clone(),
        metadata: Some(v1::PodSandboxMetadata {
            name: config.name.clone(),
            uid: config.uid.clone(),
            namespace: config.namespace.clone(),
            attempt: config.attempt,
        }),
        state: if sandbox.ready { SandboxReady } else { SandboxNotready }.into(),
        created_at: sandbox.created_at_ns,
        labels: config.labels.clone(),
        annotations: config.annotations.clone(),
        runtime_handler: config.runtime_handler.clone(),
    }
}

pub(crate) fn sandbox_status(sandbox: &Sandbox) -> v1::PodSandboxStatus {
    let v1::PodSandbox { id, metadata, state, created_at, labels, annotations, runtime_handler } =
        summary(sandbox);
    let mut addresses = sandbox.addresses.iter().map(|one| one.address().to_string());
    let network = Some(v1::PodSandboxNetworkStatus {
        ip: addresses.next().unwrap_or_default(),
        additional_ips: addresses.map(|ip| v1::PodIp { ip }).collect(),
    });
    let mode = |on_node| if on_node { NamespaceMode::Node } else { NamespaceMode::Pod };
    let pid = match sandbox.config.pid {
        PidScope::Container => NamespaceMode::Container,
        scope => mode(scope == PidScope::Node),
    };
    let options = Some(v1::NamespaceOption {
        network: mode(sandbox.config.host_network).into(),
        ipc: mode(sandbox.config.host_ipc).into(),
        pid: pid.into(),
        userns_options: sandbox.id_mappings().map(id_mappings::report),
        ..Default::default()
    });
    let linux = Some(v1::LinuxPodSandboxStatus { namespaces: Some(v1::Namespace { options }) });
    v1::PodSandboxStatus {
        id,
        metadata,
        state,
        created_at,
        network,
        linux,
        labels,
        annotations,
        runtime_handler,
    }
}
