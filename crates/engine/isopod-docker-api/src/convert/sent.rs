//! The parts of a create request that the engine's types do not keep as they were sent.
//!
//! Ansible and Terraform compare `inspect` with their request, and replace the container if the two
//! differ. So even a field without effect, or an empty `VolumeOptions`, must come back.

use super::host;
use isopod_docker_types as wire;
use serde::{Deserialize, Serialize};

/// Those parts, stored as the container's memo.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Sent {
    /// The mounts that would read back differently.
    mounts: Vec<wire::Mount>,
    /// The engine keeps these as CDI names.
    device_requests: Vec<wire::DeviceRequest>,
    cpu_count: i64,
    /// The engine keeps `NetworkDisabled` as the network mode `none`.
    disabled_network_mode: Option<String>,
}

impl Sent {
    pub(crate) fn of(request: &wire::ContainerCreateRequest) -> Self {
        let Some(host) = &request.host_config else { return Self::default() };
        let differs = |mount: &&wire::Mount| read_back(mount).as_ref() != Some(*mount);
        let has_mode = !matches!(host.network_mode.as_str(), "" | "default");
        Self {
            mounts: host.mounts.iter().filter(differs).cloned().collect(),
            device_requests: host.resources.device_requests.clone(),
            cpu_count: host.resources.cpu_count,
            disabled_network_mode: (request.config.network_disabled && has_mode)
                .then(|| host.network_mode.clone()),
        }
    }

    /// Returns the memo, which is empty for most containers.
    pub(crate) fn to_memo(&self) -> String {
        if *self == Self::default() {
            return String::new();
        }
        serde_json::to_string(self).expect("plain data")
    }

    pub(crate) fn from_memo(memo: &str) -> Self {
        serde_json::from_str(memo).unwrap_or_default()
    }

    /// Puts the parts into the answer of `inspect`.
    pub(crate) fn restore(self, host: &mut wire::HostConfig) {
        let Self { mounts, device_requests, cpu_count, disabled_network_mode } = self;
        for sent in mounts {
            // A limited socket may have changed the mount, and then the engine's is the truth.
            let kept = read_back(&sent);
            if let Some(shown) = host.mounts.iter_mut().find(|it| Some(&**it) == kept.as_ref()) {
                *shown = sent;
            }
        }

        if !device_requests.is_empty() {
            host.resources.device_requests = device_requests;
        }
        host.resources.cpu_count = cpu_count;
        if let Some(mode) = disabled_network_mode {
            host.network_mode = mode;
        }
    }
}

/// Returns a mount as it comes back from the engine's type.
fn read_back(mount: &wire::Mount) -> Option<wire::Mount> {
    host::mount(mount.clone()).ok().as_ref().map(host::mount_to_wire)
}
