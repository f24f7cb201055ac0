//! Volumes whose files are there only while somebody uses them: those of plugins, and those with a
//! file system of their own (`type`, `device`, `o`).
//!
//! The engine mounts such a file system once, in its own network, for all containers. It does so
//! at `EXEC-ROOT/volumes/NAME`: no removal of a volume's directory can reach a server's files there.

use super::VolumeService;
use crate::background::{blocking, cleanup};
use crate::container_store::Record;
use crate::directory::make_directory;
use crate::error::{Error, Result};
use crate::{ErrorKind, MountKind, MountPoint, Volume};
use rustix::mount::UnmountFlags;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const NETWORK_FILE_SYSTEMS: [&str; 6] = ["9p", "ceph", "cifs", "nfs", "nfs4", "smb3"];

impl Volume {
    /// The words of its option `o`.
    pub(crate) fn mount_options(&self) -> impl Iterator<Item = &str> {
        self.options.get("o").into_iter().flat_map(|words| words.split(','))
    }

    /// The directory of the host that it is another name for.
    pub(crate) fn bound_directory(&self) -> Option<&String> {
        let kind = self.options.get("type").map(String::as_str);
        let binds = self.mount_options().chain(kind).any(|word| matches!(word, "bind" | "rbind"));
        self.options.get("device").filter(|_| binds && !self.is_of_plugin())
    }

    fn is_shared_for_writing(&self) -> bool {
        self.options.get("type").is_some_and(|kind| NETWORK_FILE_SYSTEMS.contains(&kind.as_str()))
            && !self.mount_options().any(|word| word == "ro")
    }

    fn has_device(&self) -> bool {
        !self.is_of_plugin()
            && self.options.contains_key("device")
            && self.bound_directory().is_none()
    }
}

/// Keeps volumes mounted for one who is no container, until it is dropped.
pub(crate) struct HeldVolumes {
    service: Arc<VolumeService>,
    user: String,
    runtime: tokio::runtime::Handle,
    /// With the sources at which the files are now.
    pub(crate) points: Vec<MountPoint>,
}

impl Drop for HeldVolumes {
    fn drop(&mut self) {
        let points = std::mem::take(&mut self.points);
        let user = std::mem::take(&mut self.user);
        let service = Arc::clone(&self.service);
        self.runtime.spawn(async move { service.unmount_volumes(&points, &user).await });
    }
}

impl VolumeService {
    /// Whether its files are there only after [`Self::mount_volumes`].
    pub(crate) fn needs_mounting(&self, point: &MountPoint) -> bool {
        point.is_of_plugin() || self.device_volume(point).is_some()
    }

    /// Mounts the volumes that need it, all or none, and notes in `points` where they are.
    pub(crate) async fn mount_volumes(&self, points: &mut [MountPoint], user: &str) -> Result<()> {
        self.mount_plugin_volumes(points, user).await?;
        let outcome = self.mount_devices(points, user).await;
        if outcome.is_err() {
            self.unmount_volumes(points, user).await;
        }
        outcome
    }

    /// Undoes [`Self::mount_volumes`] for one user.
    pub(crate) async fn unmount_volumes(&self, points: &[MountPoint], user: &str) {
        self.unmount_plugin_volumes(points, user).await;
        for volume in points.iter().filter_map(|point| self.device_volume(point)) {
            self.users().remove(&(volume.name.clone(), user.to_owned()));
            self.unmount_unused(&volume.name).await;
        }
    }

    /// As [`Self::mount_volumes`], for a request that may be given up at any moment.
    pub(crate) async fn hold_volumes(
        self: &Arc<Self>,
        mut points: Vec<MountPoint>,
    ) -> Result<HeldVolumes> {
        let service = Arc::clone(self);
        let user = isopod_base::id::full();
        let mounting = tokio::spawn(async move {
            service.mount_volumes(&mut points, &user).await?;
            Ok(HeldVolumes { service, user, points, runtime: tokio::runtime::Handle::current() })
        });
        mounting.await.map_err(|error| Error::internal("mount volumes").because(error))?
    }

    /// Unmounts the device of a volume that is being removed, whoever still reads it.
    pub(super) async fn forget_device(&self, volume: &Volume) {
        if volume.has_device() {
            self.users().retain(|(name, _)| *name != volume.name);
            self.unmount_unused(&volume.name).await;
        }
    }

    /// Unmounts a volume's device unless somebody needs it. Containers that an earlier engine
    /// started are among no users, so all that run are looked at.
    pub(crate) async fn unmount_unused(&self, name: &str) {
        let _guard = self.name_lock(name).lock_owned().await;
        let runs = |record: &Record| {
            record.state.status.is_alive() && record.mounts.iter().any(|point| point.name == name)
        };
        let held = self.users().iter().any(|(volume, _)| volume == name);
        if held || self.containers.all().iter().any(|container| container.look(runs)) {
            return;
        }
        let place = self.devices_dir().join(name);
        // It may never have been mounted. What stays is tried again at the engine's next start.
        cleanup(move || {
            let unmounted = rustix::mount::unmount(&place, UnmountFlags::DETACH);
            let removed = std::fs::remove_dir(&place);
            tracing::debug!(path = %place.display(), ?unmounted, ?removed, "released a device");
        })
        .await;
    }

    /// The directory in which devices are mounted, each under its volume's name.
    pub(crate) fn devices_dir(&self) -> PathBuf {
        self.config.exec_root.join("volumes")
    }

    fn device_volume(&self, point: &MountPoint) -> Option<Volume> {
        self.get(&point.name)
            .filter(|volume| point.kind == MountKind::Volume && volume.has_device())
    }

    async fn mount_devices(&self, points: &mut [MountPoint], user: &str) -> Result<()> {
        for point in points {
            let Some(volume) = self.device_volume(point) else { continue };
            let _guard = self.name_lock(&volume.name).lock_owned().await;
            self.users().insert((volume.name.clone(), user.to_owned()));
            make_directory(&self.devices_dir(), 0o700)?;
            let place = self.devices_dir().join(&volume.name);
            point.source = place.to_string_lossy().into_owned();
            tracing::debug!(volume = %volume.name, "mounting the volume's device");
            blocking(move || mount_device(&volume, &place)).await?;
        }
        Ok(())
    }
}

/// Mounts a volume's file system, unless it is.
fn mount_device(volume: &Volume, place: &Path) -> Result<()> {
    if crate::tree::is_mount_point(rustix::fs::CWD, place) {
        return Ok(());
    }
    // No firewall rule can tell the kernel's own connection from the host's others.
    if volume.is_shared_for_writing() && isopod_network::is_rehearsal()? {
        return Err(Error::new(
            ErrorKind::Forbidden,
            format!(
                "this server is a rehearsal, and would write to production's files in the volume {}: \
                 recover with --take-over once the old server is off",
                volume.name
            ),
        ));
    }
    make_directory(place, 0o700)?;
    let option = |name| volume.options.get(name).map_or("none", String::as_str);
    let kind = option("type");
    let device = option("device");
    let options: io::Result<Vec<_>> = volume.mount_options().map(with_address).collect();
    // Without the options, which may hold a password.
    let what = format!("error while mounting volume {:?}: mount {device} as {kind}", volume.name);
    options
        .and_then(|options| isopod_runtime::mounts::mount(kind, device, &options, place))
        .map_err(Error::io(what))
}

/// The kernel looks up no names: `addr=` of NFS and CIFS must be an address.
fn with_address(option: &str) -> io::Result<String> {
    let Some(host) = option.strip_prefix("addr=").filter(|host| !host.contains(':')) else {
        return Ok(option.to_owned());
    };
    let unresolved = |failure| io::Error::other(format!("cannot resolve {host}: {failure}"));
    let addresses = isopod_dns::lookup(host).map_err(unresolved)?;
    let address = addresses.into_iter().min_by_key(IpAddr::is_ipv6);
    Ok(format!("addr={}", address.expect("a lookup without an address fails")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_may_be_named() {
        assert_eq!(with_address("addr=localhost").expect("known"), "addr=127.0.0.1");
        for same in ["addr=10.0.0.1", "addr=fe80::1%eth0", "nfsvers=4"] {
            assert_eq!(with_address(same).expect("as it is"), same);
        }
    }
}
