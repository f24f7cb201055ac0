//! Sets up the volumes of a pod, and keeps their content current.

mod certificates;
mod csi;
mod drivers;
mod error;
mod expansion;
mod keys;
mod local;
mod locks;
mod pem;
mod persistent;
mod projection;
mod tokens;
mod trust_bundles;

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) use drivers::{Drivers, register_plugins};
pub(crate) use error::Error;
pub(crate) use expansion::{PublishedClaim, expand_volumes};
use isopod_base::{Backoff, lock};
use isopod_kube_client::Key;
use isopod_kube_pods::{Pod, Reason};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{
    self, EmptyDirVolumeSource, FsGroupChangePolicy, HostPathVolumeSource,
};
use isopod_kube_volumes::{Medium, check_host_path, create_volume};
pub(crate) use locks::VolumeLocks;
use tokio::time::Instant;

use self::persistent::ClaimUse;
use self::projection::Projection;
use crate::stats::{Gauge, measure_volume};
use crate::stock_paths::StockPaths;
use crate::worker::Worker;
use crate::{blocking, describe};

const RETRY_FIRST: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(16);
/// A replicated volume appears some seconds after a failover, while its application is down.
const QUICK_RETRY_MAX: Duration = Duration::from_secs(2);
const QUICK_RETRIES: u32 = 20;
/// The attempts during which a wait for a signer or for a first list is not worth an Event.
const QUIET_RETRIES: u32 = 4;
/// The time for which a pod waits for a free attachment, as long as the kubelet waits for volumes.
const ATTACH_LIMIT_PATIENCE: Duration = Duration::from_secs(120);
/// The interval of the kubelet's sync of a pod, at which a CSI volume is published again.
const REPUBLISH_INTERVAL: Duration = Duration::from_secs(60);
/// Pods of one namespace with the same value here share their `emptyDir` named [`GROUP_VOLUME`].
const GROUP_ANNOTATION: &str = "isopod.io/pod-group";
pub(crate) const GROUP_VOLUME: &str = "group";
/// The symlink to the current files of a projected volume. It exists once they have been written.
const DATA_LINK: &str = "..data";

/// The volumes of one pod.
#[derive(Default)]
pub(crate) struct Volumes {
    /// Each volume that a container uses is set up.
    pub(crate) are_ready: bool,
    /// The time at which to call [`Self::set_up`] again, for a retry or a new credential.
    pub(crate) refresh_at: Option<Instant>,
    ready: HashMap<String, Volume>,
    tokens: tokens::Tokens,
    certificates: certificates::Certificates,
    failures: u32,
    /// The time since which a driver says that the node can attach no further volume.
    at_attach_limit_since: Option<Instant>,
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
    /// Its CSI driver has `requiresRepublish`, or may have it, so the volume is set up again each
    /// time that the pod's volumes are.
    may_need_republish: bool,
}

/// The occasion on which a volume is set up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// The pod does not run yet.
    Start,
    /// The pod has the volume from an earlier agent, so its files are in use.
    Adoption,
    /// This agent has set the volume up before.
    Republish,
}

/// The pod for which volumes are set up.
struct Consumer<'a> {
    worker: &'a Worker,
    pod: &'a Pod,
    occasion: Occasion,
}

impl Volumes {
    pub(crate) fn get(&self, name: &str) -> Option<&Volume> {
        self.ready.get(name)
    }

    /// Returns whether a path is that of a volume whose files only the agent writes.
    pub(crate) fn is_projected(&self, path: &std::path::Path) -> bool {
        let is_candidate =
            |volume: &Volume| volume.path == path && volume.is_owned && volume.is_read_only;
        // An error means no. The agent then creates no mount points in the volume, and the runtime
        // reports a mount that lacks one.
        self.ready.values().any(is_candidate) && path.join(DATA_LINK).is_symlink()
    }

    /// Sets up what is missing, and updates projected content. Failures become Events.
    pub(crate) async fn set_up(&mut self, worker: &Worker, pod: &Pod) {
        // A sandbox runs only after all volumes are set up.
        let is_running = worker.observation().ready_sandbox().is_some();
        let occasion = if is_running { Occasion::Adoption } else { Occasion::Start };
        let consumer = Consumer { worker, pod, occasion };
        // The runtime mounts an image itself, when it creates a container.
        let on_node = pod.spec().volumes.iter().filter(|volume| volume.image.is_none());
        let used = Vec::from_iter(on_node.filter(|volume| consumer.uses(&volume.name)));

        // A member that does not mount the group's volume still keeps it for later members.
        let mut has_failed = false;
        if let Err(error) = consumer.join_group().await {
            has_failed = true;
            worker.warning("", "FailedMount", &describe(&error));
        }

        let mut awaits_path = false;
        let mut beyond_limit = Vec::new();
        for volume in &used {
            if let Err(error) = self.set_up_one(&consumer, volume).await {
                awaits_path |= matches!(error, Error::NoPath(_) | Error::OnAnotherNode(_));
                has_failed = true;
                if matches!(error, Error::AttachLimit(_)) && !is_running {
                    beyond_limit.push(volume.name.as_str());
                }
                if error.is_wait() && self.failures < QUIET_RETRIES {
                    continue;
                }
                let message = format!(
                    "MountVolume.SetUp failed for volume {:?} : {}",
                    volume.name,
                    describe(&error)
                );
                worker.warning("", "FailedMount", &message);
            }
        }
        self.check_attach_limit(&consumer, &beyond_limit);

        self.are_ready = used.iter().all(|volume| self.ready.contains_key(&volume.name));
        if has_failed {
            self.schedule_retry(awaits_path);
        } else {
            self.schedule_refresh();
        }
    }

    /// Counts a failure, and backs off. `awaits_path` says that a volume is yet to appear here.
    fn schedule_retry(&mut self, awaits_path: bool) {
        let is_quick = awaits_path && self.failures < QUICK_RETRIES;
        let longest = if is_quick { QUICK_RETRY_MAX } else { RETRY_MAX };
        let pause = Backoff::doubled(RETRY_FIRST, longest, self.failures);
        self.refresh_at = Some(Instant::now() + pause);
        self.failures += 1;
    }

    /// Plans the next set-up after a success: when a credential is due, or a CSI volume must be
    /// published again.
    fn schedule_refresh(&mut self) {
        let is_republished = self.ready.values().any(|volume| volume.may_need_republish);
        let republish_at = is_republished.then(|| Instant::now() + REPUBLISH_INTERVAL);
        let times = [self.tokens.next_refresh(), self.certificates.next_refresh(), republish_at];
        self.refresh_at = times.into_iter().flatten().min();
        self.failures = 0;
    }

    /// Fails a pod whose volumes stay beyond the node's limit, so that its controller replaces it
    /// on another node.
    fn check_attach_limit(&mut self, consumer: &Consumer<'_>, beyond_limit: &[&str]) {
        if beyond_limit.is_empty() {
            self.at_attach_limit_since = None;
            return;
        }
        let since = self.at_attach_limit_since.get_or_insert_with(Instant::now);
        if since.elapsed() < ATTACH_LIMIT_PATIENCE {
            return;
        }

        let reason = "VolumeAttachmentLimitExceeded";
        let message = format!(
            "Node has reached its volume attachment limit, rejecting pod. unattached volumes=[{}]",
            beyond_limit.join(" ")
        );
        consumer.worker.warning("", reason, &message);
        let why = Reason::new(reason, format!("Pod was rejected: {message}"));
        consumer.worker.fail(why, consumer.pod.grace_period_s(), false);
    }

    async fn set_up_one(
        &mut self,
        consumer: &Consumer<'_>,
        spec: &core::Volume,
    ) -> Result<(), Error> {
        let name = &spec.name;
        if let Some(projection) = Projection::of(consumer, spec) {
            let written = projection.write(&mut self.tokens, &mut self.certificates).await;
            // Content from before a restart of the agent will do until it can be updated.
            if let Some(volume) = projection.volume() {
                measure_volume(consumer.worker, name, None, Gauge::Path(volume.path.clone()));
                self.ready.insert(name.clone(), volume);
            }
            return written;
        }

        let occasion = match self.ready.get(name) {
            None => consumer.occasion,
            Some(volume) if volume.may_need_republish => Occasion::Republish,
            Some(_) => return Ok(()),
        };
        let volume = Consumer { occasion, ..*consumer }.mount(spec).await?;
        tracing::debug!(volume = name, path = %volume.path.display(), ?occasion, "set up a volume");
        self.ready.insert(name.clone(), volume);
        Ok(())
    }
}

impl Consumer<'_> {
    fn uses(&self, volume: &str) -> bool {
        self.pod.containers().any(|(_, spec)| {
            spec.volume_mounts.iter().any(|mount| mount.name == volume)
                || spec.volume_devices.iter().any(|device| device.name == volume)
        })
    }

    async fn mount(&self, spec: &core::Volume) -> Result<Volume, Error> {
        let core::Volume {
            name,
            empty_dir,
            host_path: on_host,
            nfs,
            csi: inline,
            persistent_volume_claim,
            ephemeral,
            other,
            // The runtime mounts this.
            image: _,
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
            self.host_path(source).await
        } else if let Some(share) = nfs {
            persistent::nfs(self, name, share, Vec::new()).await
        } else if let Some(source) = inline {
            csi::publish_inline(self, name, source).await
        } else if let Some(source) = persistent_volume_claim {
            persistent::mount(self, claim(&source.claim_name, source.read_only)).await
        } else if ephemeral.is_some() {
            persistent::mount(self, claim(&format!("{}-{name}", self.pod.name()), false)).await
        } else {
            let kind = other.iter().next().map(|(kind, _)| kind.as_str()).ok_or(Error::NoSource)?;
            Err(Error::Unsupported(format!("volume type {kind}")))
        }
    }

    async fn empty_dir(&self, name: &str, source: &EmptyDirVolumeSource) -> Result<Volume, Error> {
        // On disk, eviction enforces the limit.
        let EmptyDirVolumeSource { medium, size_limit, other: _ } = source;
        let limit_bytes = size_limit.map(|size| i64::try_from(size.units()).unwrap_or(i64::MAX));
        let shared =
            if name == GROUP_VOLUME && medium.is_empty() { self.join_group().await? } else { None };
        let path = shared.unwrap_or_else(|| self.worker.directory.volume("empty-dir", name));
        let medium = match medium.as_str() {
            "" => Medium::Disk,
            "Memory" => {
                measure_volume(self.worker, name, None, Gauge::Path(path.clone()));
                self.in_memory(limit_bytes)
            }
            other => return Err(Error::Unsupported(format!("medium {other:?}"))),
        };

        let group = self.fs_group();
        let volume = Volume { path, is_owned: true, ..Volume::default() };
        Ok(blocking(move || create_volume(&volume.path, medium, group).map(|()| volume)).await?)
    }

    /// Joins the pod's group, if it has one, and returns the path of the group's volume.
    async fn join_group(&self) -> Result<Option<PathBuf>, Error> {
        let Some(name) = self.pod.annotation(GROUP_ANNOTATION) else { return Ok(None) };
        let group = Key::new(self.pod.namespace(), name);
        let directory = self.worker.directory.clone();
        Ok(Some(blocking(move || directory.join_group(&group.namespace, &group.name)).await?))
    }

    /// Returns a tmpfs no larger than the pod's memory limit or the node's allocatable memory.
    fn in_memory(&self, limit_bytes: Option<i64>) -> Medium {
        let limits = [
            limit_bytes,
            self.pod.limits().remove("memory"),
            self.worker.agent.machine.facts().allocatable.get("memory").copied(),
        ];
        let smallest = limits.into_iter().flatten().filter(|limit| *limit > 0).min();
        Medium::Memory { size_bytes: smallest.unwrap_or(0).unsigned_abs() }
    }

    fn fs_group(&self) -> Option<u32> {
        self.pod.security_context()?.fs_group?.try_into().ok()
    }

    /// Gives a persistent volume to the pod's `fsGroup`, if it has one.
    async fn apply_fs_group(&self, volume: &Volume) -> Result<(), Error> {
        if volume.is_read_only {
            return Ok(());
        }
        let Some(group) = self.fs_group() else { return Ok(()) };
        let policy =
            self.pod.security_context().and_then(|context| context.fs_group_change_policy.as_ref());
        let is_lazy = policy == Some(&FsGroupChangePolicy::OnRootMismatch);

        let path = volume.path.clone();
        Ok(blocking(move || isopod_kube_volumes::apply_fs_group(&path, group, is_lazy)).await?)
    }

    async fn host_path(&self, source: &HostPathVolumeSource) -> Result<Volume, Error> {
        let HostPathVolumeSource { path, r#type, other: _ } = source;
        let path = StockPaths::new(&self.worker.agent.options).resolve(path.as_ref());
        let kind = r#type.as_ref().map(ToString::to_string).unwrap_or_default();
        Ok(blocking(move || {
            check_host_path(&path, &kind).map(|()| Volume { path, ..Volume::default() })
        })
        .await?)
    }
}

/// Unmounts and deletes the volumes of a pod that has stopped.
pub(crate) async fn tear_down(worker: &Worker) -> Result<(), Error> {
    lock(&worker.meters).clear();
    lock(&worker.published_claims).clear();

    let directory = worker.directory.clone();
    blocking(move || directory.unmount_subpaths()).await?;
    csi::unpublish_all(worker).await?;
    let directory = worker.directory.clone();
    Ok(blocking(move || directory.remove_volumes()).await?)
}
