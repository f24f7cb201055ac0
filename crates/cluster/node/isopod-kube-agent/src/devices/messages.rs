//! The fields of the kubelet's device plugin API, `v1beta1`, that are used.

use std::collections::BTreeMap;

use isopod_cri::v1;
use prost::Message;
use serde::{Deserialize, Serialize};

#[derive(Clone, Message)]
pub(super) struct RegisterRequest {
    #[prost(string, tag = "1")]
    pub(super) version: String,
    /// The name of the plugin's socket, beside the agent's.
    #[prost(string, tag = "2")]
    pub(super) endpoint: String,
    #[prost(string, tag = "3")]
    pub(super) resource_name: String,
}

#[derive(Clone, Message)]
pub(super) struct PluginOptions {
    #[prost(bool, tag = "1")]
    pub(super) pre_start_required: bool,
    #[prost(bool, tag = "2")]
    pub(super) get_preferred_allocation_available: bool,
}

#[derive(Clone, Message)]
pub(super) struct DeviceList {
    #[prost(message, repeated, tag = "1")]
    pub(super) devices: Vec<Device>,
}

#[derive(Clone, Message)]
pub(super) struct Device {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    #[prost(string, tag = "2")]
    pub(super) health: String,
}

/// Each of the API's messages that is only a list of IDs.
#[derive(Clone, Message)]
pub(super) struct DeviceIds {
    #[prost(string, repeated, tag = "1")]
    pub(super) ids: Vec<String>,
}

/// `AllocateRequest` and `PreferredAllocationResponse`.
#[derive(Clone, Message)]
pub(super) struct IdsByContainer {
    #[prost(message, repeated, tag = "1")]
    pub(super) containers: Vec<DeviceIds>,
}

#[derive(Clone, Message)]
pub(super) struct PreferredAllocationRequest {
    #[prost(message, repeated, tag = "1")]
    pub(super) containers: Vec<Candidates>,
}

#[derive(Clone, Message)]
pub(super) struct Candidates {
    #[prost(string, repeated, tag = "1")]
    pub(super) available: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    pub(super) must_include: Vec<String>,
    #[prost(int32, tag = "3")]
    pub(super) size: i32,
}

#[derive(Clone, Message)]
pub(super) struct AllocateResponse {
    #[prost(message, repeated, tag = "1")]
    pub(super) containers: Vec<ContainerEdits>,
}

/// The additions to a container with which it can use its devices. They are stored as JSON.
#[derive(Clone, Message, Serialize, Deserialize)]
pub(crate) struct ContainerEdits {
    #[prost(btree_map = "string, string", tag = "1")]
    pub(crate) envs: BTreeMap<String, String>,
    #[prost(message, repeated, tag = "2")]
    mounts: Vec<Mount>,
    #[prost(message, repeated, tag = "3")]
    devices: Vec<DeviceSpec>,
    #[prost(btree_map = "string, string", tag = "4")]
    annotations: BTreeMap<String, String>,
    #[prost(message, repeated, tag = "5")]
    cdi_devices: Vec<CdiDevice>,
}

#[derive(Clone, Message, Serialize, Deserialize)]
struct Mount {
    #[prost(string, tag = "1")]
    container_path: String,
    #[prost(string, tag = "2")]
    host_path: String,
    #[prost(bool, tag = "3")]
    read_only: bool,
}

#[derive(Clone, Message, Serialize, Deserialize)]
struct DeviceSpec {
    #[prost(string, tag = "1")]
    container_path: String,
    #[prost(string, tag = "2")]
    host_path: String,
    #[prost(string, tag = "3")]
    permissions: String,
}

#[derive(Clone, Message, Serialize, Deserialize)]
struct CdiDevice {
    #[prost(string, tag = "1")]
    name: String,
}

impl ContainerEdits {
    /// Adds all but the variables to a configuration. Whatever that has already wins a conflict.
    pub(crate) fn apply(&self, config: &mut v1::ContainerConfig) {
        let Self { mounts, devices, annotations, cdi_devices, envs: _ } = self.clone();
        for Mount { container_path, host_path, read_only: readonly } in mounts {
            if config.mounts.iter().all(|it| it.container_path != container_path) {
                let mount = v1::Mount { container_path, host_path, readonly, ..Default::default() };
                config.mounts.insert(0, mount);
            }
        }
        for DeviceSpec { container_path, host_path, permissions } in devices {
            if config.devices.iter().all(|it| it.container_path != container_path) {
                config.devices.push(v1::Device { container_path, host_path, permissions });
            }
        }
        for (key, value) in annotations {
            config.annotations.entry(key).or_insert(value);
        }
        for CdiDevice { name } in cdi_devices {
            if config.cdi_devices.iter().all(|it| it.name != name) {
                config.cdi_devices.push(v1::CdiDevice { name });
            }
        }
    }
}
