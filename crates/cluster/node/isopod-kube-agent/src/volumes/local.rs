//! `local` PersistentVolumes, which include those of the default storage class.
//!
//! As in the kubelet, only the first pod that mounts a directory gives it to its `fsGroup`. A later
//! change would take the files from a running program, or open up those that it keeps private:
//! PostgreSQL and ssh refuse a directory or a key that the group can write.

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::PathBuf;

use isopod_kube_pods::Pod;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{self, LocalVolumeSource, PersistentVolume, PodPhase, VolumeMode};
use isopod_kube_volumes::{LocalDevice, LocalVolume, is_mount_point};

use super::persistent::ClaimUse;
use super::{Consumer, Error, Occasion, Volume};
use crate::blocking;

/// Sets a volume up. Containers mount its own path, so they also see the mounts inside it.
pub(super) async fn mount(
    consumer: &Consumer<'_>,
    persistent: &PersistentVolume,
    source: &LocalVolumeSource,
    used: &ClaimUse<'_>,
) -> Result<Volume, Error> {
    let LocalVolumeSource { path, fs_type, other: _ } = source;
    let path = PathBuf::from(path);
    let is_block = persistent.spec.volume_mode == Some(VolumeMode::Block);

    let metadata = std::fs::metadata(&path).map_err(|_| Error::NoPath(path.clone()))?;
    isopod_kube_volumes::old_copy::refuse(&path)?;
    match (metadata.file_type().is_block_device(), is_block) {
        (true, false) => {
            let device = LocalDevice::new(persistent.name(), &path, fs_type.as_deref());
            return mount_device(consumer, persistent, device, metadata.rdev(), used).await;
        }
        (false, true) => return Err(Error::WrongFileType(path)),
        (true, true) | (false, false) => {}
    }
    if !persistent.spec.mount_options.is_empty() {
        let message = format!("The mountOptions of the local volume at {path:?} are not applied");
        consumer.worker.warning("", "IgnoredFields", &message);
    }

    let volume = Volume { path, is_read_only: used.is_read_only, is_block, ..Volume::default() };
    if is_block {
        consumer.worker.directory.link_device("local-volume", persistent.name(), &volume.path)?;
    } else if metadata.is_dir() {
        mount_directory(consumer, persistent.name(), &used.claim.name, &volume).await?;
    } else if consumer.occasion == Occasion::Start {
        consumer.apply_fs_group(&volume).await?;
    }
    Ok(volume)
}

/// Mounts the file system on a device, and then treats its root like the directory of any volume.
async fn mount_device(
    consumer: &Consumer<'_>,
    persistent: &PersistentVolume,
    device: LocalDevice,
    device_number: u64,
    used: &ClaimUse<'_>,
) -> Result<Volume, Error> {
    let worker = consumer.worker;
    let path = device.mount_point(&worker.directory);
    let volume = Volume { path, is_read_only: used.is_read_only, ..Volume::default() };
    let _exclusive = worker.agent.volume_locks.lock(format!("local-device/{device_number}")).await;

    if !is_mount_point(&volume.path) {
        // These are two tasks, so that no mount follows once the pod has gone during the formatting.
        if !used.is_read_only {
            let device = device.clone();
            blocking(move || device.format_if_blank()).await?;
        }
        let staged = blocking({
            let (device, directory) = (device.clone(), worker.directory.clone());
            let options = persistent.spec.mount_options.clone();
            move || device.stage(&directory, &options)
        });

        let staged = Volume { path: staged.await?, ..volume.clone() };
        mount_directory(consumer, persistent.name(), &used.claim.name, &staged).await?;
    }
    device.unstage(&worker.directory)?;
    Ok(volume)
}

async fn mount_directory(
    consumer: &Consumer<'_>,
    name: &str,
    claim: &str,
    volume: &Volume,
) -> Result<(), Error> {
    let worker = consumer.worker;
    let local = LocalVolume::open(name, &volume.path)?;
    let _exclusive = worker.agent.volume_locks.lock(local.unique_name()).await;
    if local.is_mounted_by(&worker.directory) {
        return Ok(());
    }

    if consumer.occasion != Occasion::Start {
        tracing::debug!(volume = name, "the pod runs already, so its files stay as they are");
    } else if local.is_mounted_by_any(&worker.agent.options.root_directory)
        || is_used_by_running_pod(consumer, claim)
    {
        warn_of_other_group(consumer, name, volume)?;
    } else {
        // A pod may name a claim twice, and write it through the second volume only.
        let is_read_only = uses_of(consumer.pod, claim)
            .all(|it| it.persistent_volume_claim.as_ref().is_some_and(|source| source.read_only));
        consumer.apply_fs_group(&Volume { is_read_only, ..volume.clone() }).await?;
    }

    // This comes last, so that an interrupted change of ownership is repeated. It is not left to
    // another thread, which could still be at it when the pod's directory is deleted.
    Ok(local.mount(&worker.directory)?)
}

/// Returns whether another pod runs with a claim. One that an older agent started has no bind
/// mount until its own worker has made it.
fn is_used_by_running_pod(consumer: &Consumer<'_>, claim: &str) -> bool {
    let others = consumer.worker.agent.all_workers().into_iter();
    others.filter(|other| other.uid() != consumer.pod.uid()).any(|other| {
        let pod = other.pod();
        pod.namespace() == consumer.pod.namespace()
            && uses_of(&pod, claim).next().is_some()
            && other.status().phase == Some(PodPhase::Running)
    })
}

/// Returns the volumes of a pod that stand for a claim.
fn uses_of<'a>(pod: &'a Pod, claim: &'a str) -> impl Iterator<Item = &'a core::Volume> {
    pod.spec().volumes.iter().filter(move |volume| match &volume.persistent_volume_claim {
        Some(source) => source.claim_name == claim,
        None => volume.ephemeral.is_some() && format!("{}-{}", pod.name(), volume.name) == claim,
    })
}

fn warn_of_other_group(consumer: &Consumer<'_>, name: &str, volume: &Volume) -> Result<(), Error> {
    let actual = std::fs::metadata(&volume.path)?.gid();
    if let Some(requested) = consumer.fs_group().filter(|group| *group != actual) {
        let message = format!(
            "Volume {name} belongs to group {actual} and another pod uses it, so fsGroup \
             {requested} is not applied"
        );
        consumer.worker.warning("", "AlreadyMountedVolume", &message);
    }
    Ok(())
}
