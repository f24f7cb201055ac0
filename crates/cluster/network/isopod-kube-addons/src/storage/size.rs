//! Grows local volumes with their claims, and warns of directories that have outgrown theirs.

use isopod_base::units::human_size;
use isopod_kube_client::{Key, Object, Resource};
use isopod_kube_volumes::disk_usage;
use tokio::task::spawn_blocking;

use super::files::{DATA, disk};
use super::{bytes_of, is_own};
use crate::Result;
use crate::context::Context;

/// Gives a bound claim the size that it requests: first its disk, then its volume, then its status.
pub(super) async fn grow(context: &Context, key: &Key) -> Result<()> {
    let claims = context.informers.get(&Resource::PERSISTENT_VOLUME_CLAIMS);
    let Some(claim) = claims.get(key).filter(|it| it["status"]["phase"] == "Bound") else {
        return Ok(());
    };
    let size = &claim["spec"]["resources"]["requests"]["storage"];
    let bytes = bytes_of(size)?;
    if bytes <= bytes_of(&claim["status"]["capacity"]["storage"]).unwrap_or(u64::MAX) {
        return Ok(());
    }

    let name = Key::new("", claim["spec"]["volumeName"].text());
    let volume = context.client.find(&Resource::PERSISTENT_VOLUMES, &name).await?;
    let Some(mut volume) = volume.filter(|volume| is_own(context, volume)) else { return Ok(()) };

    if let Some(disk) = disk(&context.options.storage_directory.join(&name.name))
        && let Err(error) = spawn_blocking(move || disk.grow(bytes)).await?
    {
        let hint = match error.kind() {
            std::io::ErrorKind::PermissionDenied => "; the node needs CAP_SYS_RESOURCE",
            _ => "",
        };
        let message = format!("Cannot grow the volume {name}: {error}{hint}");
        context.recorder.warning(&claim, "VolumeResizeFailed", &message);
        return Err(message.into());
    }

    volume["spec"]["capacity"]["storage"] = size.clone();
    context.client.update(&Resource::PERSISTENT_VOLUMES, &volume).await?;
    let mut grown = claim.as_ref().clone();
    grown["status"]["capacity"]["storage"] = size.clone();
    claims
        .observe(context.client.update_status(&Resource::PERSISTENT_VOLUME_CLAIMS, &grown).await?);

    let message = format!("The volume {name} now has {}", size.text());
    context.recorder.normal(&claim, "VolumeResizeSuccessful", &message);
    Ok(())
}

/// Records an Event on each claim whose directory holds more than the claim's size.
pub(super) async fn warn_of_excess(context: &Context) {
    let volumes = context.informers.get(&Resource::PERSISTENT_VOLUMES);
    let claims = context.informers.get(&Resource::PERSISTENT_VOLUME_CLAIMS);
    volumes.synced().await;
    claims.synced().await;

    for volume in volumes.list().iter().filter(|volume| is_own(context, volume)) {
        let directory = context.options.storage_directory.join(volume.name());
        let owner = &volume["spec"]["claimRef"];
        let claim = claims.get(&Key::new(owner["namespace"].text(), owner["name"].text()));
        let Some(claim) = claim.filter(|it| owner["uid"] == it.uid() && disk(&directory).is_none())
        else {
            continue;
        };

        let size = &volume["spec"]["capacity"]["storage"];
        let usage = spawn_blocking(move || disk_usage(&directory.join(DATA))).await;
        let used_bytes = usage.map_or(0, |usage| usage.bytes);
        if bytes_of(size).is_ok_and(|bytes| used_bytes > bytes) {
            let message = format!(
                "The volume holds {}, more than its size of {}, and can fill the disk of node {}",
                human_size(used_bytes),
                size.text(),
                context.node_name()
            );
            context.recorder.warning(&claim, "VolumeOverCapacity", &message);
        }
    }
}
