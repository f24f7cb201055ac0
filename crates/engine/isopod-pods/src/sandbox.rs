//! A sandbox's configuration and record.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use isopod_engine::IdMappings;
use isopod_network::{Protocol, Publication, Subnet};
use serde::{Deserialize, Serialize};

/// Options for creating a sandbox.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SandboxConfig {
    /// The pod's name.
    pub name: String,
    /// The pod's Kubernetes namespace.
    pub namespace: String,
    /// The pod's UID.
    pub uid: String,
    /// The number of earlier sandboxes of the pod.
    pub attempt: u32,
    /// The host name; empty keeps the node's.
    pub hostname: String,
    /// The directory that containers' log paths are relative to.
    pub log_directory: PathBuf,
    /// Resolver settings; `None` copies the node's.
    pub dns: Option<Dns>,
    /// Host ports.
    pub ports: Vec<PortMapping>,
    /// The client's labels.
    pub labels: BTreeMap<String, String>,
    /// The client's annotations.
    pub annotations: BTreeMap<String, String>,
    /// The parent of its containers' cgroups.
    pub cgroup_parent: String,
    /// Namespaced sysctls.
    pub sysctls: BTreeMap<String, String>,
    /// Whether it uses the node's network and UTS namespaces.
    pub host_network: bool,
    /// Whether it uses the node's IPC namespace.
    pub host_ipc: bool,
    /// The scope of the PID namespace.
    pub pid: PidScope,
    /// Whether it may hold privileged containers.
    pub privileged: bool,
    /// The runtime handler that was asked for.
    pub runtime_handler: String,
}

/// The extent of a PID namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PidScope {
    /// Each container has its own.
    #[default]
    Container,
    /// The pod's containers share one.
    Pod,
    /// The node's.
    Node,
}

/// The contents of `resolv.conf`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Dns {
    /// Name servers.
    pub servers: Vec<String>,
    /// Search domains.
    pub searches: Vec<String>,
    /// Resolver options.
    pub options: Vec<String>,
}

/// A port of the node that leads to the pod.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct PortMapping {
    /// The transport protocol.
    pub protocol: Protocol,
    /// The node's address; `None` means all.
    pub host_ip: Option<IpAddr>,
    /// The node's port.
    pub host_port: u16,
    /// The pod's port.
    pub container_port: u16,
}

/// A sandbox: the journal's record `sandbox/ID`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Sandbox {
    /// Full id.
    pub id: String,
    /// Time of creation, in nanoseconds since the epoch.
    pub created_at_ns: i64,
    /// Its configuration.
    pub config: SandboxConfig,
    /// Its addresses, until it is stopped.
    pub addresses: Vec<Subnet>,
    /// Whether its namespaces and network are set up.
    #[serde(skip)]
    pub ready: bool,
    /// Process 1 of a shared PID namespace: its id and start time.
    #[serde(skip)]
    pub(crate) init: Option<(i32, u64)>,
    pub(crate) stopped: bool,
    pub(crate) published: Vec<Publication>,
    /// Present if CNI plugins made its network.
    pub(crate) cni: Option<crate::cni::Attachment>,
    pub(crate) swarm: crate::SwarmOptions,
    /// The sandbox that created the network of this one's pod group, as it was then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) founder: Option<Box<Sandbox>>,
    /// Present if it has a user namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id_mappings: Option<IdMappings>,
}

impl Sandbox {
    /// Reports whether it is kept from the cloud's metadata service, as a compose project's pods are.
    pub fn is_kept_from_metadata(&self) -> bool {
        let SandboxConfig { labels, annotations, host_network, .. } = &self.config;
        !host_network
            && labels.contains_key("isopod.io/project")
            && annotations.get(isopod_network::METADATA_LABEL).is_none_or(|value| value != "true")
    }

    /// Returns the mappings of its user namespace, if it has one.
    pub fn id_mappings(&self) -> Option<&IdMappings> {
        self.id_mappings.as_ref()
    }

    /// Returns the ID of the container to which it lends its address now.
    pub fn borrower(&self) -> Option<&str> {
        let loan = self.swarm.loan.as_ref().filter(|_| self.ready && self.cni.is_none())?;
        Some(&loan.container_id)
    }

    /// Returns the node's ports that lead to it.
    pub fn publications(&self) -> &[Publication] {
        &self.published
    }

    /// Returns the sandbox under whose ID the network was created.
    pub(crate) fn network_owner(&self) -> &Self {
        self.founder.as_deref().unwrap_or(self)
    }

    /// The name of the node's end of its veth pair.
    pub(crate) fn host_interface(&self) -> String {
        format!("veth{}", &self.network_owner().id[..11])
    }
}
