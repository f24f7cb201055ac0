//! PersistentVolumeClaims and the volumes behind them.

use isopod_kube_client::{Key, Resource};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{
    ClaimPhase, NFSVolumeSource, PersistentVolume, PersistentVolumeClaim, PersistentVolumeSpec,
};

use super::{Consumer, Error, Occasion, Volume, csi, expansion, local};
use crate::stats::{Gauge, measure_volume};
use crate::{api, blocking, node};

/// A pod's use of a claim.
pub(super) struct ClaimUse<'a> {
    /// The volume's name in the pod.
    pub(super) volume: &'a str,
    pub(super) claim: Key,
    /// Whether the claim was made for the pod from a template.
    pub(super) is_ephemeral: bool,
    pub(super) is_read_only: bool,
}

/// Mounts a `persistentVolumeClaim` or `ephemeral` volume.
pub(super) async fn mount(consumer: &Consumer<'_>, used: ClaimUse<'_>) -> Result<Volume, Error> {
    let persistent = bound_volume(consumer, &used).await?;
    let PersistentVolumeSpec {
        csi: driver,
        local,
        host_path: on_host,
        nfs: share,
        mount_options,
        // `bound_volume` has checked these.
        claim_ref: _,
        node_affinity: _,
        // These go to a CSI driver. The mode also applies to a local volume.
        access_modes: _,
        capacity: _,
        volume_mode: _,
        // These are for controllers.
        persistent_volume_reclaim_policy: _,
        storage_class_name: _,
        volume_attributes_class_name: _,
        // The sources of other types, which are refused below.
        other: _,
    } = &persistent.spec;
    let worker = consumer.worker;
    let measure = |gauge| measure_volume(worker, used.volume, Some(used.claim.clone()), gauge);

    let mut volume = if let Some(source) = driver {
        let (volume, record) =
            csi::publish_persistent(consumer, &persistent, source, used.is_read_only).await?;
        measure(Gauge::Csi(record.clone()));
        if consumer.occasion != Occasion::Republish {
            let claim = used.claim.clone();
            expansion::follow_claim(worker, used.volume, claim, record, volume.is_read_only).await;
        }
        volume
    } else if let Some(source) = local {
        let volume = local::mount(consumer, &persistent, source, &used).await?;
        node::note_local_volume(worker, source.path.as_ref());
        if !volume.is_block {
            measure(Gauge::Path(volume.path.clone()));
        }
        volume
    } else if let Some(source) = on_host {
        consumer.host_path(source).await?
    } else if let Some(share) = share {
        let volume = nfs(consumer, persistent.name(), share, mount_options.clone()).await?;
        measure(Gauge::Path(volume.path.clone()));
        volume
    } else {
        let name = persistent.name();
        return Err(Error::Unsupported(format!("type of PersistentVolume {name}")));
    };

    volume.is_read_only |= used.is_read_only;
    Ok(volume)
}

async fn bound_volume(
    consumer: &Consumer<'_>,
    used: &ClaimUse<'_>,
) -> Result<PersistentVolume, Error> {
    let Consumer { worker, pod, .. } = consumer;
    let key = &used.claim;
    let claim: PersistentVolumeClaim =
        api::get(&worker.agent.client, &Resource::PERSISTENT_VOLUME_CLAIMS, key).await?;

    if used.is_ephemeral && claim.controller().is_none_or(|owner| owner.uid != pod.uid()) {
        return Err(Error::ForeignClaim { claim: key.clone(), pod: pod.key() });
    }
    // A pod that has started keeps its claim from being deleted.
    let has_started = !worker.observation().sandboxes.is_empty();
    if claim.is_terminating() && !has_started {
        return Err(Error::ClaimDeleted(key.clone()));
    }
    if claim.status.phase != Some(ClaimPhase::Bound) {
        return Err(Error::ClaimUnbound(key.clone()));
    }

    let name = Key::new("", &claim.spec.volume_name);
    let volume: PersistentVolume =
        api::get(&worker.agent.client, &Resource::PERSISTENT_VOLUMES, &name).await?;
    if volume.spec.claim_ref.as_ref().is_none_or(|bound| bound.uid != claim.uid()) {
        return Err(Error::BoundElsewhere { volume: name.name, claim: key.clone() });
    }

    // A pod that names its node has not been through the scheduler. On the wrong node, the path of
    // a local volume holds other data, or none.
    let required = volume.spec.node_affinity.as_ref().and_then(|it| it.required.as_deref());
    let node = node::known_or_initial(&worker.agent);
    if !has_started && required.is_some_and(|selector| !selector.matches(&node.metadata)) {
        return Err(Error::OnAnotherNode(name.name));
    }
    Ok(volume)
}

pub(super) async fn nfs(
    consumer: &Consumer<'_>,
    name: &str,
    share: &NFSVolumeSource,
    mut options: Vec<String>,
) -> Result<Volume, Error> {
    let NFSVolumeSource { server, path, read_only, other: _ } = share;
    let source = if server.contains(':') {
        format!("[{server}]:{path}")
    } else {
        format!("{server}:{path}")
    };
    let path = consumer.worker.directory.volume("nfs", name);
    let volume = Volume { path, is_read_only: *read_only, ..Volume::default() };

    options.extend(read_only.then(|| "ro".to_owned()));
    let mounted = blocking(move || {
        isopod_kube_volumes::mount_with_helper("nfs", &source, &volume.path, &options)?;
        Ok(volume)
    });
    Ok(mounted.await?)
}
