//! Changing the limits, the restart policy and the published ports of containers.

use super::ContainerService;
use crate::background::blocking;
use crate::container_store::{Container, Record};
use crate::error::{Error, Result};
use crate::trace::traced;
use crate::{Resources, RestartPolicy, UpdateContainer, spec};
use isopod_oci::runtime::LinuxResources;
use std::sync::Arc;

impl ContainerService {
    /// Changes the settings that the request names. Returns warnings for the user.
    pub async fn update_container(
        self: &Arc<Self>,
        name: &str,
        mut update: UpdateContainer,
    ) -> Result<Vec<String>> {
        let container = self.containers.find(name)?;
        traced(container.span(), "update the container", async {
            let _operation = container.operation.lock().await;
            let before = container.record();
            if let Some(policy) = update.restart_policy
                && before.host.auto_remove
                && policy != RestartPolicy::No
            {
                return Err(Error::conflict(
                    "Restart policy cannot be updated because AutoRemove is enabled for the container",
                ));
            }

            let mut warnings = spec::discard_unsupported(&mut update.resources, &self.host)?;
            let mut resources = before.host.resources.clone();
            overlay(&mut resources, &update.resources)?;
            warnings.extend(spec::check_resources(&resources)?);
            let rebound = crate::networks::rebound(&before, &update)?;

            if before.state.status.is_alive() {
                let limits = self.specs.updated_resources(&update.resources, &resources)?;
                self.runtime.call(&container, move |running| running.update(&limits)).await?;
            }
            container.change(|record| {
                record.host.resources = resources;
                if let Some(policy) = update.restart_policy {
                    record.host.restart_policy = policy;
                }
            });

            // Limits that are in force are recorded even if a port is not to be had.
            let ports = match rebound {
                Some(after) => self.update_ports(&container, after).await,
                None => Ok(()),
            };
            self.containers.commit(&container.record()).await?;
            ports?;

            self.containers.emit(&container, "update", &[]);
            Ok(warnings)
        })
        .await
    }

    /// Gives a container the bindings of `after`; the caller commits its record.
    async fn update_ports(
        self: &Arc<Self>,
        container: &Arc<Container>,
        after: Record,
    ) -> Result<()> {
        let service = Arc::clone(self);
        let container = Arc::clone(container);
        blocking(move || {
            let published = service.networks.republish(&container.record(), &after)?;
            container.change(|record| {
                record.networks.published = published;
                record.host.port_bindings = after.host.port_bindings;
                record.config.exposed_ports = after.config.exposed_ports;
            });
            Ok(())
        })
        .await
    }

    /// Replaces the limits of a pod's container.
    pub async fn resize_pod_container(&self, id: &str, resources: LinuxResources) -> Result<()> {
        let container = self.containers.find(id)?;
        traced(container.span(), "resize the container", async {
            let _operation = container.operation.lock().await;
            if container.life.borrow().removed {
                return Err(Error::no_container(id));
            }
            if container.status().is_alive() {
                let limits = self.specs.without_unsupported_swap(resources.clone());
                self.runtime.call(&container, move |running| running.update(&limits)).await?;
            }
            let record = container.change(|record| {
                if let Some(member) = &mut record.pod {
                    Arc::make_mut(member).resources = resources;
                }
            });
            self.containers.commit(&record).await
        })
        .await
    }
}

/// Copies the limits that an update sets. Zero and empty values mean "unchanged".
fn overlay(to: &mut Resources, from: &Resources) -> Result<()> {
    if from.nano_cpus > 0 && to.cpu_quota_us > 0 {
        return Err(Error::conflict(
            "Conflicting options: Nano CPUs cannot be updated as CPU Quota has already been set.",
        ));
    }
    if from.cpu_quota_us > 0 && to.nano_cpus > 0 {
        return Err(Error::conflict(
            "Conflicting options: CPU Quota cannot be updated as NanoCPUs has already been set",
        ));
    }

    // Raising the memory above the swap limit needs that one raised as well.
    if from.memory_bytes > 0
        && from.memory_swap_bytes == 0
        && to.memory_swap_bytes > 0
        && from.memory_bytes > to.memory_swap_bytes
    {
        return Err(Error::invalid(
            "Memory limit should be smaller than already set memoryswap limit, update the memoryswap at the same time",
        ));
    }

    let numbers = [
        (&mut to.cpu_shares, from.cpu_shares),
        (&mut to.memory_bytes, from.memory_bytes),
        (&mut to.nano_cpus, from.nano_cpus),
        (&mut to.cpu_period_us, from.cpu_period_us),
        (&mut to.cpu_quota_us, from.cpu_quota_us),
        (&mut to.cpu_realtime_period_us, from.cpu_realtime_period_us),
        (&mut to.cpu_realtime_runtime_us, from.cpu_realtime_runtime_us),
        (&mut to.memory_reservation_bytes, from.memory_reservation_bytes),
        (&mut to.memory_swap_bytes, from.memory_swap_bytes),
    ];
    for (to, from) in numbers {
        if from != 0 {
            *to = from;
        }
    }
    if from.blkio_weight != 0 {
        to.blkio_weight = from.blkio_weight;
    }
    for (to, from) in [
        (&mut to.blkio_device_read_bps, &from.blkio_device_read_bps),
        (&mut to.blkio_device_write_bps, &from.blkio_device_write_bps),
        (&mut to.blkio_device_read_iops, &from.blkio_device_read_iops),
        (&mut to.blkio_device_write_iops, &from.blkio_device_write_iops),
    ] {
        if !from.is_empty() {
            to.clone_from(from);
        }
    }
    for (to, from) in
        [(&mut to.cpuset_cpus, &from.cpuset_cpus), (&mut to.cpuset_mems, &from.cpuset_mems)]
    {
        if !from.is_empty() {
            to.clone_from(from);
        }
    }
    if let Some(limit) = from.pids_limit {
        // Whatever takes the limit away is shown as 0.
        to.pids_limit = Some(limit.max(0));
    }
    Ok(())
}
