//! Chooses a container's devices, and has their plugin prepare them.

use std::collections::BTreeSet;

use isopod_base::lock;
use isopod_kube_pods::resources::to_amounts;
use isopod_kube_pods::{ContainerSpec, Pod, Role};
use isopod_kube_types::Meta;

use super::messages::Candidates;
use super::plugin::Plugin;
use super::record::{self, Allocation};
use super::{ContainerEdits, Devices, Error};

/// Returns the edits for a container that is about to start, one for each of its resources.
pub(crate) async fn allocate(
    devices: &Devices,
    pod: &Pod,
    spec: &ContainerSpec,
) -> Result<Vec<ContainerEdits>, Error> {
    let mut edits = Vec::new();
    for (resource, amount) in &to_amounts(&spec.resources.limits) {
        let needed = usize::try_from(*amount).unwrap_or(0);
        if needed > 0 {
            let request = Request { devices, pod, container: &spec.name, resource, needed };
            edits.extend(request.fulfil().await?);
        }
    }
    Ok(edits)
}

/// One container's limit of one resource.
struct Request<'a> {
    devices: &'a Devices,
    pod: &'a Pod,
    container: &'a str,
    resource: &'a str,
    needed: usize,
}

impl Request<'_> {
    /// Returns `None` for a resource that no plugin has offered.
    async fn fulfil(&self) -> Result<Option<ContainerEdits>, Error> {
        let pool = || lock(&self.devices.pools).get(self.resource).cloned();
        let Some(allocating) = pool().map(|pool| pool.allocating) else { return Ok(None) };
        let turn = allocating.lock().await;
        let pool = pool().unwrap_or_else(super::Pool::without_plugin);
        let plugin = || pool.plugin.as_deref().ok_or_else(|| Error::NoPlugin(self.resource.into()));

        let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
        let boot_id = boot_id.unwrap_or_default().trim().to_owned();
        let mut own = record::read(&self.devices.root, self.pod.uid())?;
        let earlier = own.iter().find(|it| self.is_for(it)).cloned();

        let allocation = match earlier {
            // A container that restarts keeps its devices, also while the plugin is away.
            Some(earlier) if earlier.boot_id == boot_id => earlier,
            earlier => {
                let plugin = plugin()?;
                let ids = match earlier {
                    Some(earlier) if earlier.ids.is_subset(&pool.healthy) => earlier.ids,
                    Some(_) => {
                        // A device did not come back after the reboot, so the pod chooses again.
                        own.retain(|it| it.resource != self.resource || it.boot_id == boot_id);
                        self.store(&own)?;
                        self.choose(plugin, &pool.healthy, &own).await?
                    }
                    None => self.choose(plugin, &pool.healthy, &own).await?,
                };
                let allocation = Allocation {
                    container: self.container.to_owned(),
                    resource: self.resource.to_owned(),
                    edits: plugin.allocate(&ids).await?,
                    needs_pre_start: plugin.options.pre_start_required,
                    ids,
                    boot_id,
                };
                own.retain(|it| !self.is_for(it));
                own.push(allocation.clone());
                self.store(&own)?;
                allocation
            }
        };
        drop(turn);

        if allocation.needs_pre_start {
            plugin()?.pre_start(&allocation.ids).await?;
        }
        Ok(Some(allocation.edits))
    }

    fn is_for(&self, allocation: &Allocation) -> bool {
        allocation.container == self.container && allocation.resource == self.resource
    }

    fn store(&self, own: &[Allocation]) -> Result<(), Error> {
        record::write(&self.devices.root, self.pod.uid(), own)?;
        lock(&self.devices.allocations).insert(self.pod.uid().to_owned(), own.to_vec());
        Ok(())
    }

    /// Takes the devices of the pod's init containers, then those that the plugin prefers, then any.
    async fn choose(
        &self,
        plugin: &Plugin,
        healthy: &BTreeSet<String>,
        own: &[Allocation],
    ) -> Result<BTreeSet<String>, Error> {
        let reusable = &self.reusable(own) & healthy;
        let mut chosen: BTreeSet<_> = reusable.into_iter().take(self.needed).collect();
        if chosen.len() == self.needed {
            return Ok(chosen);
        }

        let free = healthy - &self.devices.held(self.resource);
        let available = &free | &chosen;
        if available.len() < self.needed {
            return Err(Error::Unavailable {
                resource: self.resource.to_owned(),
                needed: self.needed,
                available: available.len(),
            });
        }

        let candidates = Candidates {
            available: available.into_iter().collect(),
            must_include: chosen.iter().cloned().collect(),
            size: i32::try_from(self.needed).unwrap_or(i32::MAX),
        };
        let preferred = plugin.preferred(candidates).await?;
        for id in preferred.iter().filter(|id| free.contains(*id)).chain(&free) {
            if chosen.len() < self.needed {
                chosen.insert(id.clone());
            }
        }
        Ok(chosen)
    }

    /// Returns the devices that only init containers hold. Each of those ends before the next
    /// container starts, and the scheduler counts on their reuse.
    fn reusable(&self, own: &[Allocation]) -> BTreeSet<String> {
        let mut of_init = BTreeSet::new();
        let mut of_others = BTreeSet::new();
        for allocation in own.iter().filter(|it| it.resource == self.resource) {
            let holder = match self.pod.container(&allocation.container) {
                Some((Role::Init, _)) => &mut of_init,
                _ => &mut of_others,
            };
            holder.extend(allocation.ids.iter().cloned());
        }
        &of_init - &of_others
    }
}
