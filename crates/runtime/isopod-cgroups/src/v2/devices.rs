//! Device rules as a program attached to the group.

use std::os::fd::{AsFd as _, OwnedFd};

use isopod_oci::runtime::LinuxDeviceCgroup;
use isopod_sys::bpf;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use crate::devices::{Program, Rules, in_user_namespace};
use crate::error::{Error, Result};
use crate::group::Group;

pub(super) fn apply(group: &Group, rules: &[LinuxDeviceCgroup], rootless: bool) -> Result<()> {
    let rules = Rules::from_spec(rules)?;
    match attach(group, &Program::compile(&rules)) {
        // Loading a program needs privileges in the initial user namespace. Device nodes that are
        // created in another one cannot be opened anyway.
        Err(source) if is_denied(&source) && (rootless || in_user_namespace()) => Ok(()),
        // No program is needed if every device is allowed.
        Err(_) if rules == Rules::from_list("a *:* rwm").expect("a valid list") => Ok(()),
        other => {
            other.map_err(|source| Error::DeviceProgram { path: group.path().to_owned(), source })
        }
    }
}

fn is_denied(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::PermissionDenied
}

/// Attaches a program in place of the old ones, which would otherwise have to agree too.
///
/// A single old program is replaced atomically. Several are detached only after the new one is
/// attached, so the group is never unconfined.
fn attach(group: &Group, program: &Program) -> std::io::Result<()> {
    let program = bpf::load_cgroup_device(program.instructions())?;
    let directory: OwnedFd = rustix::fs::open(
        group.path(),
        OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC,
        Mode::empty(),
    )?;

    // A program may be detached and freed between the query and the look-up.
    let attached = bpf::attached_cgroup_device(directory.as_fd())?;
    let old = attached
        .into_iter()
        .map(bpf::program_by_id)
        .filter(|old| !matches!(old, Err(error) if error.kind() == std::io::ErrorKind::NotFound))
        .collect::<std::io::Result<Vec<OwnedFd>>>()?;

    if let [only] = old.as_slice() {
        match bpf::attach_cgroup_device(directory.as_fd(), program.as_fd(), Some(only.as_fd())) {
            // Kernels before 5.6 lack `BPF_F_REPLACE`.
            Err(error) if error.raw_os_error() == Some(Errno::INVAL.raw_os_error()) => {}
            other => return other,
        }
    }

    bpf::attach_cgroup_device(directory.as_fd(), program.as_fd(), None)?;
    for program in &old {
        bpf::detach_cgroup_device(directory.as_fd(), program.as_fd())?;
    }
    Ok(())
}
