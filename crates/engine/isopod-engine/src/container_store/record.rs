//! The durable record of a container.

use crate::error::{Error, Result};
use crate::{
    ContainerConfig, ContainerNetworks, ContainerState, HostConfig, MountKind, MountPoint, Volume,
};
use isopod_base::times::Timestamp;
use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::io::Errno;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;

pub(super) const PREFIX: &str = "container/";
/// An older engine must not take a plugin's container for the user's, so it has another prefix.
pub(super) const PLUGIN_PREFIX: &str = "plugin/";

/// The annotations in which compose records a container's definition, and that of its predecessor.
const RELEASE_ANNOTATION: &str = "io.isopod.compose.release";
const PREVIOUS_RELEASE_ANNOTATION: &str = "io.isopod.compose.previous-release";

/// A container's durable record, in the journal under `container/ID`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    pub(crate) id: String,
    pub(crate) name: String,
    #[serde(with = "crate::model::nanos")]
    pub(crate) created: Option<Timestamp>,
    pub(crate) config: ContainerConfig,
    pub(crate) host: HostConfig,
    pub(crate) image_id: String,
    pub(crate) mounts: Vec<MountPoint>,
    /// The volumes from `--volumes-from` that were anonymous in the other container.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) inherited_volumes: Vec<String>,
    pub(crate) networks: ContainerNetworks,
    pub(crate) state: ContainerState,
    /// Present if the container belongs to a pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pod: Option<Arc<crate::PodMember>>,
    /// Present if the container runs a managed plugin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) plugin: Option<Arc<crate::ManagedPlugin>>,
    /// Its networks in a swarm.
    #[serde(skip_serializing_if = "crate::Overlay::is_empty")]
    pub(crate) overlay: crate::Overlay,
    /// Text that the front end stored with the container. The engine does not read it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) memo: String,
}

impl Record {
    pub(crate) fn key(&self) -> String {
        let prefix = if self.plugin.is_some() { PLUGIN_PREFIX } else { PREFIX };
        format!("{prefix}{}", self.id)
    }

    /// Returns whether it runs a swarm task.
    pub(crate) fn is_task(&self) -> bool {
        self.pod.as_ref().is_some_and(|member| member.is_task)
    }

    /// Returns whether a release of a compose project created it. No image can supply an annotation.
    pub(crate) fn is_of_release(&self) -> bool {
        self.host.annotations.contains_key(RELEASE_ANNOTATION)
    }

    /// Returns whether a rollback from this container's annotations would use an image.
    pub(crate) fn rolls_back_to(&self, image_id: &str) -> bool {
        let previous = self.host.annotations.get(PREVIOUS_RELEASE_ANNOTATION);
        previous.is_some_and(|definition| definition.contains(image_id))
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("plain data")
    }

    /// The program and its arguments: entry point, then command.
    pub(crate) fn command_line(&self) -> Vec<String> {
        let parts = [&self.config.entrypoint, &self.config.cmd];
        parts.into_iter().flatten().flatten().cloned().collect()
    }

    /// Returns the volumes that the container got without naming them.
    ///
    /// As in dockerd, the mount decides and not the volume: a generated name is a name too, once
    /// somebody has passed it to `-v`.
    pub(crate) fn anonymous_volumes(&self) -> Vec<String> {
        let is_anonymous = |mount: &&MountPoint| {
            mount.kind == MountKind::Volume
                && (mount.anonymous || self.inherited_volumes.contains(&mount.name))
        };
        self.mounts.iter().filter(is_anonymous).map(|mount| mount.name.clone()).collect()
    }

    /// Updates the paths of local volumes, since the data root may have been moved.
    pub(super) fn relocate_volumes(&mut self, volumes: &BTreeMap<String, Volume>) {
        for mount in self.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Volume) {
            if let Some(volume) = volumes.get(&mount.name)
                && !volume.is_of_plugin()
                && !volume.options.contains_key("device")
            {
                mount.source = volume.mountpoint.to_string_lossy().into_owned();
            }
        }
    }

    /// Returns the containers that must be running before this one can start.
    pub(crate) fn dependencies(&self) -> Vec<String> {
        let host = &self.host;
        let mut names: Vec<&str> = host.links.iter().map(|link| split_link(link).0).collect();
        if let crate::NetworkMode::Container(name) = &host.network_mode {
            names.push(name);
        }
        if let crate::IpcMode::Container(name) = &host.ipc_mode {
            names.push(name);
        }
        if let crate::PidMode::Container(name) = &host.pid_mode {
            names.push(name);
        }
        names.into_iter().map(str::to_owned).collect()
    }

    pub(crate) fn stop_signal(&self) -> Result<i32> {
        if self.config.stop_signal.is_empty() {
            return Ok(Signal::TERM.as_raw());
        }
        crate::signal::parse(&self.config.stop_signal)
    }
}

/// Splits `NAME[:ALIAS]` into its name and alias. The API also writes it as `/NAME:/PARENT/ALIAS`.
pub(crate) fn split_link(link: &str) -> (&str, &str) {
    let (name, alias) = link.split_once(':').unwrap_or((link, link));
    (name.trim_start_matches('/'), alias.rsplit('/').next().unwrap_or(alias))
}

/// The root directory of a running container.
pub(crate) fn running_root(record: &Record) -> Result<OwnedFd> {
    let path = format!("/proc/{}/root", record.state.pid);
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    openat(CWD, &path, flags, Mode::empty()).map_err(|error| match error {
        Errno::NOENT | Errno::SRCH => Error::not_running(&record.id),
        error => Error::internal(format_args!("open the root of container {}", record.id))
            .because(io::Error::from(error)),
    })
}
