//! Pod volumes on a node's file system, and a client of CSI node plugins.
//!
//! The directory layout is the kubelet's, because CSI drivers and backup tools rely on it. This
//! crate knows neither the Kubernetes API nor the container runtime. All but [`csi`] is blocking.
//!
//! ```no_run
//! use isopod_kube_volumes::{Medium, PodDirectory, create_volume};
//!
//! let pod = PodDirectory::new("/var/lib/kubelet".as_ref(), "0b6f1c4e");
//! create_volume(&pod.volume("empty-dir", "cache"), Medium::Disk, None)?;
//! pod.remove()?;
//! # Ok::<(), isopod_kube_volumes::Error>(())
//! ```

mod atomic_writer;
pub mod csi;
mod device;
mod directory;
mod group;
mod host_path;
mod local;
mod mounts;
pub mod old_copy;
pub mod provisioned;
mod subpath;
mod tree;

use std::io;
use std::path::{Path, PathBuf};

pub use atomic_writer::create_mount_point;
pub use atomic_writer::{File, Payload, write_payload};
pub use device::LocalDevice;
pub use directory::{Medium, PodDirectory, create_volume};
pub use host_path::check_host_path;
pub use local::LocalVolume;
pub use mounts::make_shared;
pub use mounts::{is_mount_point, mount_with_helper};
pub use subpath::bind_subpath;
pub use tree::{Usage, apply_fs_group, disk_usage};

/// A failed operation on a volume.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed.
    #[error(transparent)]
    File(#[from] isopod_base::files::FileError),
    /// A path would leave its volume.
    #[error("path {0:?} is outside of the volume")]
    Escapes(PathBuf),
    /// A `hostPath` is not of its stated type.
    #[error("hostPath type check failed: {} is not a {expected}", path.display())]
    HostPathType {
        /// The path.
        path: PathBuf,
        /// The kind of file that was expected.
        expected: &'static str,
    },
    /// The data has moved to another node, as this file says.
    #[error(
        "a drain has moved this data to another node: restore a snapshot from after that, or delete {} \
         to go on with the old copy",
        .0.display()
    )]
    OldCopy(PathBuf),
    /// A directory was kept because something is mounted in it.
    #[error("{} is still mounted", .0.display())]
    StillMounted(PathBuf),
    /// The `mount` program failed, with this output.
    #[error("mount failed: {0}")]
    Helper(String),
    /// A CSI driver refused a call.
    #[error("rpc error: code = {:?} desc = {}", .0.code(), .0.message())]
    Csi(Box<tonic::Status>),
}

/// For use with `map_err`: names the action and the path.
fn at<E: Into<io::Error>>(action: &'static str, path: &Path) -> impl FnOnce(E) -> Error {
    move |error| isopod_base::files::FileError::at(action, path)(error.into()).into()
}
