//! A container's details, for `inspect`.

use super::{Container, Record};
use crate::engine::blocking;
use crate::error::{Error, Result};
use crate::networks::split_link;
use crate::{
    ContainerDetails, ContainerSize, Engine, HostConfig, NetworkMode, Overlay, PodMember,
    PortBinding,
};
use isopod_base::times::Timestamp;
use isopod_images::Mounts;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Engine {
    /// Everything about a container; with sizes, which takes a walk through its files.
    pub async fn container(&self, name: &str, size: bool) -> Result<ContainerDetails> {
        let container = self.containers.find(name)?;
        let mut details = self.details(&container);
        details.driver_data = self.driver_data(&container.id);
        if details.state.status.is_alive() {
            // The root file system is mounted only in the container's own namespace.
            let merged = format!("/proc/{}/root", details.state.pid);
            details.driver_data.insert("MergedDir".to_owned(), merged);
        }
        if size {
            details.size = Some(self.size_of(&container.id).await?);
        }
        Ok(details)
    }

    pub(crate) fn details(&self, container: &Container) -> ContainerDetails {
        let record = container.record();
        let directory = self.data_dir(&record.id);
        let mut words = record.command_line().into_iter();
        let path = words.next().unwrap_or_default();
        let log_path = self.log_path(&record);
        let Record {
            id,
            name,
            created,
            mut config,
            mut host,
            image_id,
            mut mounts,
            mut networks,
            mut state,
            inherited_volumes: _,
            memo: _,
            pod,
            overlay,
        } = record.clone();
        for link in &mut host.links {
            let (other, alias) = split_link(link);
            let other = self.containers.find(other).map_or_else(|_| other.into(), |c| c.name());
            *link = format!("/{other}:/{name}/{alias}");
        }
        overlay.show(&mut networks, state.status.is_alive());
        if let Some(member) = pod.filter(|member| member.is_task) {
            show_task(&mut host, &member, &overlay);
            host.mounts.retain(|mount| !self.is_pod_file(&mount.source));
            mounts.retain(|mount| !self.is_pod_file(&mount.source));
        }
        config.hostname = self.hostname_of(&record);
        state.health = container.health_now();
        ContainerDetails {
            path,
            args: words.collect(),
            created: created.unwrap_or_else(Timestamp::now),
            resolv_conf_path: directory.join("resolv.conf"),
            hostname_path: directory.join("hostname"),
            hosts_path: directory.join("hosts"),
            log_path,
            exec_ids: self.execs.running_in(&id),
            driver: self.store.snapshots().name().to_owned(),
            platform: "linux".into(),
            driver_data: BTreeMap::new(),
            size: None,
            id,
            name,
            state,
            image_id,
            config,
            host,
            mounts,
            networks,
            linked_names: Vec::new(),
        }
    }

    /// Returns whether a mount's source is a file that the node made for a pod, such as its
    /// `/etc/hosts` or a secret. Docker does not list those of a task.
    pub(super) fn is_pod_file(&self, source: &str) -> bool {
        let source = std::path::Path::new(source);
        source.starts_with(self.config.exec_root.join("pods"))
            || source.starts_with(self.config.data_root.join("cluster/agent/kubelet/pods"))
    }

    /// Returns the paths of the snapshot by role.
    fn driver_data(&self, id: &str) -> BTreeMap<String, String> {
        let Ok(mounts) = self.store.snapshots().mounts(id) else {
            return BTreeMap::new();
        };
        let text = |path: &std::path::Path| path.to_string_lossy().into_owned();
        match mounts {
            Mounts::Overlay(overlay) => {
                let lower: Vec<_> = overlay.lower.iter().map(|path| text(path)).collect();
                let mut data = BTreeMap::from([("LowerDir".to_owned(), lower.join(":"))]);
                if let Some(writable) = &overlay.writable {
                    data.insert("UpperDir".into(), text(&writable.join("fs")));
                    data.insert("WorkDir".into(), text(&writable.join("work")));
                }
                data
            }
            Mounts::Directory { path, .. } => {
                BTreeMap::from([("Directory".to_owned(), text(&path))])
            }
        }
    }

    /// The disk usage of a container.
    pub(crate) async fn size_of(&self, id: &str) -> Result<ContainerSize> {
        let store = Arc::clone(&self.store);
        let id = id.to_owned();
        blocking(move || {
            let failed =
                |source| Error::internal(format_args!("measure container {id}")).because(source);
            let snapshots = store.snapshots();
            let written = snapshots.usage(&id).map_err(failed)?.bytes;
            let mut below = 0;
            let mut parent = snapshots.stat(&id).map_err(failed)?.and_then(|info| info.parent);
            while let Some(key) = parent {
                below += snapshots.usage(&key).map_err(failed)?.bytes;
                parent = snapshots.stat(&key).map_err(failed)?.and_then(|info| info.parent);
            }
            Ok(ContainerSize { written_bytes: written, root_bytes: written + below })
        })
        .await
    }
}

/// Shows a task's networks, ports and limits, which its pod has, in Docker's fields.
fn show_task(host: &mut HostConfig, member: &PodMember, overlay: &Overlay) {
    if let Some(network) = overlay.networks.first() {
        host.network_mode = NetworkMode::Named(network.name.clone());
    }
    for port in &overlay.published {
        let binding = PortBinding { host_ip: String::new(), host_port: port.host_port.to_string() };
        let target = format!("{}/{}", port.container_port, port.protocol);
        host.port_bindings.entry(target).or_default().push(binding);
    }

    let limits = &member.resources;
    let shown = &mut host.resources;
    shown.memory_bytes = limits.memory.as_ref().and_then(|it| it.limit).unwrap_or(0).max(0);
    shown.pids_limit = limits.pids.as_ref().and_then(|it| it.limit);
    if let Some((quota @ 1.., period @ 1..)) =
        limits.cpu.as_ref().and_then(|cpu| cpu.quota.zip(cpu.period))
    {
        shown.nano_cpus = quota.saturating_mul(1_000_000_000) / period.cast_signed();
    }
}
