//! Sets up the volumes of a pod, and keeps their content current.

mod csi;
mod drivers;
mod expansion;
mod persistent;
mod projection;

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) use drivers::{Drivers, register_plugins};
pub(crate) use expansion::{PublishedClaim, expand_volumes};
use isopod_kube_client::{Key, Resource};
use isopod_kube_pods::{Pod, resources};
use isopod_kube_types::Json;
use isopod_kube_types::core::{
    self, EmptyDirVolumeSource, FsGroupChangePolicy, HostPathVolumeSource, PodSpec,
};
use isopod_kube_volumes::{Medium, check_host_path, create_volume};
use tokio::time::Instant;

use self::persistent::ClaimUse;
use self::projection::Projection;
use crate::agent::Agent;
use crate::stats::{Gauge, measure_volume};
use crate::worker::Worker;
use crate::{blocking, describe};

const RETRY_FIRST: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(16);

/// The volumes of one pod.
#[derive(Default)]
pub(crate) struct Volumes {
    /// Each volume that a container uses is set up.
    pub(crate) are_ready: bool,
    /// The time at which to call [`Self::set_up`] again, for a retry or a new token.
    pub(crate) refresh_at: Option<Instant>,
    ready: HashMap<String, Volume>,
    tokens: projection::Tokens,
    failures: u32,
}

/// A volume that can be mounted into containers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Volume {
    pub(crate) path: PathBuf,
    pub(crate) is_read_only: bool,
    /// It belongs to this pod alone, so the runtime may relabel it for SELinux.
    pub(crate) is_owned: bool,
    /// It is a raw block device.
    pub(crate) is_block: bool,
}

/// The pod for which volumes are set up.
struct Consumer<'a> {
    worker: &'a Worker,
    pod: &'a Pod,
    spec: &'a PodSpec,
}

impl Volumes {
    pub(crate) fn get(&self, name: &str) -> Option<&Volume> {
        self.ready.get(name)
    }

    /// Returns whether a path is that of a volume whose files only the agent writes.
    pub(crate) fn is_projected(&self, path: &std::path::Path) -> bool {
        let is_it = |volume: &Volume| volume.path == path && volume.is_owned && volume.is_read_only;
        self.ready.values().any(is_it) && path.join("..data").is_symlink()
    }

    /// Sets up what is missing, and updates projected content. Failures become Events.
    pub(crate) async fn set_up(&mut self, worker: &Worker, pod: &Pod) {
        let spec = match pod.typed_spec() {
            Ok(spec) => spec,
            Err(error) => {
                let message = format!("cannot read the pod's spec: {error}");
                return worker.event("", "Warning", "FailedMount", &message);
            }
        };
        let consumer = Consumer { worker, pod, spec: &spec };
        let used = Vec::from_iter(spec.volumes.iter().filter(|it| consumer.uses(&it.name)));

        let mut has_failed = false;
        for volume in &used {
            if let Err(error) = self.set_up_one(&consumer, volume).await {
                has_failed = true;
                let message =
                    format!("MountVolume.SetUp failed for volume {:?} : {error}", volume.name);
                worker.event("", "Warning", "FailedMount", &message);
            }
        }

        self.are_ready = used.iter().all(|volume| self.ready.contains_key(&volume.name));
        if has_failed {
            let pause = (RETRY_FIRST * (1 << self.failures.min(8))).min(RETRY_MAX);
            self.refresh_at = Some(Instant::now() + pause);
            self.failures += 1;
        } else {
            self.refresh_at = self.tokens.next_refresh();
            self.failures = 0;
        }
    }

    async fn set_up_one(
        &mut self,
        consumer: &Consumer<'_>,
        spec: &core::Volume,
    ) -> Result<(), String> {
        let name = &spec.name;
        if let Some(projection) = Projection::of(consumer, spec) {
            let written = projection.write(&mut self.tokens).await;
            // Content from before a restart of the agent will do until it can be updated.
            if let Some(volume) = projection.volume() {
                measure_volume(consumer.worker, name, None, Gauge::Path(volume.path.clone()));
                self.ready.insert(name.clone(), volume);
            }
            return written;
        }

        if !self.ready.contains_key(name) {
            self.ready.insert(name.clone(), consumer.mount(spec).await?);
        }
        Ok(())
    }
}

impl Consumer<'_> {
    fn uses(&self, volume: &str) -> bool {
        let PodSpec { init_containers, containers, ephemeral_containers, .. } = self.spec;
        let lasting = init_containers
            .iter()
            .chain(containers)
            .map(|it| (&it.volume_mounts, &it.volume_devices));
        let ephemeral =
            ephemeral_containers.iter().map(|it| (&it.volume_mounts, &it.volume_devices));
        lasting.chain(ephemeral).any(|(mounts, devices)| {
            mounts.iter().any(|it| it.name == volume) || devices.iter().any(|it| it.name == volume)
        })
    }

    async fn mount(&self, spec: &core::Volume) -> Result<Volume, String> {
        let core::Volume {
            name,
            empty_dir,
            host_path: on_host,
            nfs,
            csi: inline,
            persistent_volume_claim,
            ephemeral,
            image,
            other,
            // These are projections.
            config_map: _,
            secret: _,
            downward_api: _,
            projected: _,
        } = spec;
        let claim = |claim: &str, is_read_only| ClaimUse {
            volume: name,
            claim: Key::new(self.pod.namespace(), claim),
            is_ephemeral: ephemeral.is_some(),
            is_read_only,
        };

        if let Some(source) = empty_dir {
            self.empty_dir(name, source).await
        } else if let Some(source) = on_host {
            host_path(source).await
        } else if let Some(share) = nfs {
            persistent::nfs(self, name, share, Vec::new()).await
        } else if let Some(source) = inline {
            csi::publish_inline(self, name, source).await
        } else if let Some(source) = persistent_volume_claim {
            persistent::mount(self, claim(&source.claim_name, source.read_only)).await
        } else if ephemeral.is_some() {
            persistent::mount(self, claim(&format!("{}-{name}", self.pod.name()), false)).await
        } else {
            let kind = other.iter().next().map(|(kind, _)| kind.as_str());
            let kind = image.as_ref().map(|_| "image").or(kind).ok_or("it has no source")?;
            Err(format!("the volume type {kind} is not supported by this node"))
        }
    }

    async fn empty_dir(&self, name: &str, source: &EmptyDirVolumeSource) -> Result<Volume, String> {
        // On disk, eviction enforces the limit.
        let EmptyDirVolumeSource { medium, size_limit, other: _ } = source;
        let limit_bytes = size_limit.map(|size| i64::try_from(size.units()).unwrap_or(i64::MAX));
        let path = self.worker.directory.volume("empty-dir", name);
        let medium = match medium.as_str() {
            "" => Medium::Disk,
            "Memory" => {
                measure_volume(self.worker, name, None, Gauge::Path(path.clone()));
                self.in_memory(limit_bytes)
            }
            other => return Err(format!("the medium {other:?} is not supported by this node")),
        };

        let group = self.fs_group();
        let volume = Volume { path, is_owned: true, ..Volume::default() };
        blocking(move || create_volume(&volume.path, medium, group).map(|()| volume)).await
    }

    /// Returns a tmpfs no larger than the pod's memory limit or the node's allocatable memory.
    fn in_memory(&self, limit_bytes: Option<i64>) -> Medium {
        let limits = [
            limit_bytes,
            resources::pod_limits(self.pod).remove("memory"),
            self.worker.agent.machine.allocatable.get("memory").copied(),
        ];
        let smallest = limits.into_iter().flatten().filter(|limit| *limit > 0).min();
        Medium::Memory { size_bytes: smallest.unwrap_or(0).unsigned_abs() }
    }

    fn fs_group(&self) -> Option<u32> {
        self.spec.security_context.as_ref()?.fs_group?.try_into().ok()
    }

    /// Gives a persistent volume to the pod's `fsGroup`, if it has one.
    async fn apply_fs_group(&self, volume: &Volume) -> Result<(), String> {
        let Some(group) = self.fs_group().filter(|_| !volume.is_read_only) else { return Ok(()) };
        let policy =
            self.spec.security_context.as_ref().and_then(|it| it.fs_group_change_policy.as_ref());
        let is_lazy = policy == Some(&FsGroupChangePolicy::OnRootMismatch);

        let path = volume.path.clone();
        blocking(move || isopod_kube_volumes::apply_fs_group(&path, group, is_lazy)).await
    }
}

async fn host_path(source: &HostPathVolumeSource) -> Result<Volume, String> {
    let HostPathVolumeSource { path, r#type, other: _ } = source;
    let path = PathBuf::from(path);
    let kind = r#type.as_ref().map(ToString::to_string).unwrap_or_default();
    blocking(move || check_host_path(&path, &kind).map(|()| Volume { path, ..Volume::default() }))
        .await
}

/// Reads an object from the API.
async fn get<T: Json>(agent: &Agent, resource: &Resource, key: &Key) -> Result<T, String> {
    let object = agent.client.get(resource, key).await.map_err(describe)?;
    T::from_json(&object).map_err(describe)
}

/// Unmounts and deletes the volumes of a pod that has stopped.
pub(crate) async fn tear_down(worker: &Worker) -> Result<(), String> {
    crate::lock(&worker.meters).clear();
    crate::lock(&worker.published_claims).clear();

    let directory = worker.directory.clone();
    blocking(move || directory.unmount_subpaths()).await?;
    csi::unpublish_all(worker).await?;
    let directory = worker.directory.clone();
    blocking(move || directory.remove_volumes()).await
}
