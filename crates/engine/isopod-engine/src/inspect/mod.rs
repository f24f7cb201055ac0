//! Read-only views of containers: details, lists, statistics and processes.

mod list;
mod pods;
mod stats;
mod top;

use crate::container_store::{Container, ContainerStore, Record, split_link};
use crate::error::Result;
use crate::exec::ExecService;
use crate::images::ImageService;
use crate::logs::log_path;
use crate::runtime::RuntimeService;
use crate::{Config, ContainerDetails, HostConfig, NetworkMode, Overlay, PodMember, PortBinding};
use isopod_base::times::Timestamp;
use isopod_images::Mounts;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Describes containers. It changes nothing.
#[derive(Debug)]
pub struct InspectService {
    config: Arc<Config>,
    containers: Arc<ContainerStore>,
    runtime: Arc<RuntimeService>,
    images: Arc<ImageService>,
    execs: Arc<ExecService>,
}

impl InspectService {
    pub(crate) fn new(
        config: &Arc<Config>,
        containers: &Arc<ContainerStore>,
        runtime: &Arc<RuntimeService>,
        images: &Arc<ImageService>,
        execs: &Arc<ExecService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            containers: Arc::clone(containers),
            runtime: Arc::clone(runtime),
            images: Arc::clone(images),
            execs: Arc::clone(execs),
        })
    }

    /// Returns a container's details. With `size`, its files are walked to measure them.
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
            details.size = Some(self.images.container_size(&container.id).await?);
        }
        Ok(details)
    }

    fn details(&self, container: &Container) -> ContainerDetails {
        let record = container.record();
        let directory = self.config.data_dir(&record.id);
        let mut words = record.command_line().into_iter();
        let path = words.next().unwrap_or_default();
        let log_path = log_path(&self.config, &record);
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
            plugin: _,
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
            host.mounts.retain(|mount| !self.config.is_pod_file(&mount.source));
            mounts.retain(|mount| !self.config.is_pod_file(&mount.source));
        }

        config.hostname = self.containers.hostname_of(&record);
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
            driver: self.images.store().snapshots().name().to_owned(),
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

    /// Returns the paths of the snapshot by role.
    fn driver_data(&self, id: &str) -> BTreeMap<String, String> {
        let Ok(mounts) = self.images.store().snapshots().mounts(id) else {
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

    /// Returns the text that was stored when a container was created.
    pub fn container_memo(&self, name: &str) -> Result<String> {
        Ok(self.containers.find(name)?.look(|record| record.memo.clone()))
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
    shown.memory_bytes = limits.memory.as_ref().and_then(|memory| memory.limit).unwrap_or(0).max(0);
    shown.pids_limit = limits.pids.as_ref().and_then(|pids| pids.limit);
    if let Some((quota @ 1.., period @ 1..)) =
        limits.cpu.as_ref().and_then(|cpu| cpu.quota.zip(cpu.period))
    {
        shown.nano_cpus = quota.saturating_mul(1_000_000_000) / period.cast_signed();
    }
}
