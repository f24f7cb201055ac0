//! The `containerEdits` of a CDI specification, and how they change a runtime configuration.

use crate::error::{Error, Result};
use crate::spec::devices;
use isopod_oci::runtime::{self as oci, LinuxDevice, LinuxDeviceCgroup, Spec};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::path::Path;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Edits {
    env: Vec<String>,
    device_nodes: Vec<DeviceNode>,
    mounts: Vec<Mount>,
    hooks: Vec<Hook>,
    additional_gids: Vec<u32>,
    net_devices: Vec<IgnoredAny>,
    intel_rdt: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct DeviceNode {
    path: String,
    host_path: Option<String>,
    #[serde(rename = "type")]
    kind: Option<String>,
    major: Option<i64>,
    minor: Option<i64>,
    file_mode: Option<u32>,
    permissions: Option<String>,
    uid: Option<u32>,
    gid: Option<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Mount {
    host_path: String,
    container_path: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    #[serde(default)]
    options: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Hook {
    hook_name: HookName,
    path: String,
    #[serde(default)]
    args: Vec<String>,
    #[serde(default)]
    env: Vec<String>,
    timeout: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum HookName {
    Prestart,
    CreateRuntime,
    CreateContainer,
    StartContainer,
    Poststart,
    Poststop,
}

impl Edits {
    pub(super) fn apply(&self, spec: &mut Spec) -> Result<()> {
        let Self { env, device_nodes, mounts, hooks, additional_gids, net_devices, intel_rdt } =
            self;
        if !net_devices.is_empty() || intel_rdt.is_some() {
            return Err(Error::invalid("netDevices and intelRdt are not supported"));
        }

        let process = spec.process.as_mut().expect("the engine's containers have a process");
        for entry in env {
            let (name, value) = entry.split_once('=').ok_or_else(|| {
                Error::invalid(format!("invalid env {entry:?}: expected NAME=VALUE"))
            })?;
            isopod_images::set_env(&mut process.env, name, value);
        }
        for gid in additional_gids.iter().filter(|gid| **gid != 0) {
            if !process.user.additional_gids.contains(gid) {
                process.user.additional_gids.push(*gid);
            }
        }

        let user = process.user.clone();
        for node in device_nodes {
            node.add(&user, spec.linux.get_or_insert_default())?;
        }
        for mount in mounts {
            mount.add(&mut spec.mounts);
        }
        for hook in hooks {
            hook.add(spec.hooks.get_or_insert_default());
        }
        Ok(())
    }
}

impl DeviceNode {
    fn add(&self, user: &oci::User, linux: &mut oci::Linux) -> Result<()> {
        let mut device = self.numbered()?;
        // Of Go's FileMode, which also has bits for the type.
        device.file_mode = self.file_mode.map(|mode| mode & 0o777).or(device.file_mode);
        device.uid = self.uid.or(Some(user.uid));
        device.gid = self.gid.or(Some(user.gid));

        let access = self.permissions.as_deref().unwrap_or_default();
        if device.kind != "p" && access != "none" {
            linux.resources.get_or_insert_default().devices.push(LinuxDeviceCgroup {
                allow: true,
                kind: Some(if device.kind == "b" { "b" } else { "c" }.to_owned()),
                major: device.major,
                minor: device.minor,
                access: Some(devices::permissions(access)?),
            });
        }
        linux.devices.retain(|other| other.path != device.path);
        linux.devices.push(device);
        Ok(())
    }

    /// Returns the device with its type and numbers, from the host's node unless they are given.
    fn numbered(&self) -> Result<LinuxDevice> {
        if let Some(kind) = &self.kind
            && (self.major.is_some_and(|major| major != 0) || kind == "p")
        {
            return Ok(LinuxDevice {
                kind: kind.clone(),
                path: self.path.clone(),
                major: self.major.or(Some(0)),
                minor: self.minor.or(Some(0)),
                ..LinuxDevice::default()
            });
        }
        let host_path = self.host_path.as_ref().unwrap_or(&self.path);
        let real =
            std::fs::canonicalize(host_path).map_err(Error::io(format!("find {host_path}")))?;
        let device = devices::node(&real, &self.path)?;
        device.ok_or_else(|| Error::invalid(format!("{host_path} is not a device node")))
    }
}

impl Mount {
    /// Replaces a mount at the same path, and stays ahead of the mounts below it.
    fn add(&self, mounts: &mut Vec<oci::Mount>) {
        let destination = Path::new(&self.container_path);
        mounts.retain(|other| Path::new(&other.destination) != destination);
        let below =
            mounts.iter().position(|other| Path::new(&other.destination).starts_with(destination));
        let mount = oci::Mount {
            destination: self.container_path.clone(),
            kind: self.kind.clone(),
            source: Some(self.host_path.clone()),
            options: self.options.clone(),
            ..oci::Mount::default()
        };
        mounts.insert(below.unwrap_or(mounts.len()), mount);
    }
}

impl Hook {
    fn add(&self, hooks: &mut oci::Hooks) {
        let list = match self.hook_name {
            HookName::Prestart => &mut hooks.prestart,
            HookName::CreateRuntime => &mut hooks.create_runtime,
            HookName::CreateContainer => &mut hooks.create_container,
            HookName::StartContainer => &mut hooks.start_container,
            HookName::Poststart => &mut hooks.poststart,
            HookName::Poststop => &mut hooks.poststop,
        };
        list.push(oci::Hook {
            path: self.path.clone(),
            args: self.args.clone(),
            env: self.env.clone(),
            timeout: self.timeout,
        });
    }
}
