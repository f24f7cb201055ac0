//! PersistentVolumeClaims and the volumes behind them.

use std::os::unix::fs::FileTypeExt;
use std::path::PathBuf;

use isopod_kube_client::{Key, Resource};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{
    ClaimPhase, LocalVolumeSource, NFSVolumeSource, PersistentVolume, PersistentVolumeClaim,
    PersistentVolumeSpec, VolumeMode,
};

use super::{Consumer, Volume, csi, expansion, get, host_path};
use crate::blocking;
use crate::stats::{Gauge, measure_volume};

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
pub(super) async fn mount(consumer: &Consumer<'_>, used: ClaimUse<'_>) -> Result<Volume, String> {
    let persistent = bound_volume(consumer, &used).await?;
    let PersistentVolumeSpec { csi: driver, local, host_path: on_host, nfs: share, .. } =
        &persistent.spec;
    let worker = consumer.worker;
    let measure = |gauge| measure_volume(worker, used.volume, Some(used.claim.clone()), gauge);

    let mut volume = if let Some(source) = driver {
        let (volume, record) =
            csi::publish_persistent(consumer, &persistent, source, used.is_read_only).await?;
        measure(Gauge::Csi(record.clone()));
        expansion::follow_claim(
            worker,
            used.volume,
            used.claim.clone(),
            record,
            volume.is_read_only,
        )
        .await;
        volume
    } else if let Some(source) = local {
        let volume = mount_local(consumer, &persistent.spec, source, used.is_read_only).await?;
        if !volume.is_block {
            measure(Gauge::Path(volume.path.clone()));
        }
        volume
    } else if let Some(source) = on_host {
        host_path(source).await?
    } else if let Some(share) = share {
        let volume =
            nfs(consumer, persistent.name(), share, persistent.spec.mount_options.clone()).await?;
        measure(Gauge::Path(volume.path.clone()));
        volume
    } else {
        let name = persistent.name();
        return Err(format!("the type of PersistentVolume {name} is not supported by this node"));
    };

    volume.is_read_only |= used.is_read_only;
    Ok(volume)
}

async fn mount_local(
    consumer: &Consumer<'_>,
    persistent: &PersistentVolumeSpec,
    source: &LocalVolumeSource,
    is_read_only: bool,
) -> Result<Volume, String> {
    // `fsType` is for a device that is to be formatted, which the check below refuses.
    let LocalVolumeSource { path, fs_type: _, other: _ } = source;
    let path = PathBuf::from(path);
    let is_block = persistent.volume_mode == Some(VolumeMode::Block);

    let metadata = std::fs::metadata(&path).map_err(|_| format!("path {path:?} does not exist"))?;
    if metadata.file_type().is_block_device() != is_block {
        return Err(format!(
            "{path:?} must be a directory, or with volumeMode Block a block device"
        ));
    }
    if !persistent.mount_options.is_empty() {
        let message = format!("The mountOptions of the local volume at {path:?} are not applied");
        consumer.worker.event("", "Warning", "IgnoredFields", &message);
    }

    let volume = Volume { path, is_read_only, is_block, is_owned: false };
    if !is_block {
        consumer.apply_fs_group(&volume).await?;
    }
    Ok(volume)
}

async fn bound_volume(
    consumer: &Consumer<'_>,
    used: &ClaimUse<'_>,
) -> Result<PersistentVolume, String> {
    let Consumer { worker, pod, .. } = consumer;
    let key = &used.claim;
    let claim: PersistentVolumeClaim =
        get(&worker.agent, &Resource::PERSISTENT_VOLUME_CLAIMS, key).await?;

    if used.is_ephemeral && claim.controller().is_none_or(|owner| owner.uid != pod.uid()) {
        let pod = Key::new(pod.namespace(), pod.name());
        return Err(format!("PVC {key} was not created for pod {pod} (pod is not owner)"));
    }
    // A pod that has started keeps its claim from being deleted.
    if claim.is_terminating() && worker.observation().sandboxes.is_empty() {
        return Err(format!("error processing PVC {key}: PVC is being deleted"));
    }
    if claim.status.phase != Some(ClaimPhase::Bound) {
        return Err(format!("error processing PVC {key}: PVC is not bound"));
    }

    let name = Key::new("", &claim.spec.volume_name);
    let volume: PersistentVolume = get(&worker.agent, &Resource::PERSISTENT_VOLUMES, &name).await?;
    if volume.spec.claim_ref.as_ref().is_none_or(|bound| bound.uid != claim.uid()) {
        return Err(format!("PersistentVolume {name} is not bound to PVC {key}"));
    }
    Ok(volume)
}

pub(super) async fn nfs(
    consumer: &Consumer<'_>,
    name: &str,
    share: &NFSVolumeSource,
    mut options: Vec<String>,
) -> Result<Volume, String> {
    let NFSVolumeSource { server, path, read_only, other: _ } = share;
    let source = if server.contains(':') {
        format!("[{server}]:{path}")
    } else {
        format!("{server}:{path}")
    };
    let path = consumer.worker.directory.volume("nfs", name);
    let volume = Volume { path, is_read_only: *read_only, ..Volume::default() };

    options.extend(read_only.then(|| "ro".to_owned()));
    blocking(move || {
        isopod_kube_volumes::mount_with_helper("nfs", &source, &volume.path, &options)?;
        Ok(volume)
    })
    .await
}
