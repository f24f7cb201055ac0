//! Switching to another user, and the environment that the user's programs get.

use std::ffi::OsString;

use rustix::process::{Gid, Uid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

use crate::users::User;
use crate::{Context, Error, Result};

/// Sets the groups and the user permanently. The process must have only one thread, because these
/// system calls affect the calling thread alone.
pub fn switch(uid: Option<u32>, gid: Option<u32>, groups: Option<&[u32]>) -> Result<()> {
    let fail = |errno| Error::doing("can't set", "user and group IDs", errno);

    // The user comes last, since changing it gives up the right to change the groups.
    if let Some(groups) = groups {
        let groups: Vec<Gid> = groups.iter().copied().map(Gid::from_raw).collect();
        set_thread_groups(&groups).map_err(fail)?;
    }
    if let Some(gid) = gid.map(Gid::from_raw) {
        set_thread_res_gid(gid, gid, gid).map_err(fail)?;
    }
    if let Some(uid) = uid.map(Uid::from_raw) {
        set_thread_res_uid(uid, uid, uid).map_err(fail)?;
    }
    Ok(())
}

/// Switches to a user, with the login group and all supplementary groups.
pub fn become_user(user: &User) -> Result<()> {
    let mut groups = vec![user.gid];
    groups.extend(crate::users::supplementary(&user.name));
    switch(Some(user.uid), Some(user.gid), Some(&groups))
}

/// Permanently drops the privileges of a set-user-ID or set-group-ID binary. If the kernel refuses,
/// as under a seccomp filter or for an ID that the user namespace does not map, the process exits.
pub fn drop_privileges() {
    let uid = rustix::process::getuid();
    let gid = rustix::process::getgid();

    let uid = (rustix::process::geteuid() != uid).then_some(uid.as_raw());
    let gid = (rustix::process::getegid() != gid).then_some(gid.as_raw());

    if let Err(error) = switch(uid, gid, None) {
        let line = [&b"can't drop privileges: "[..], &error.text(), b"\n"].concat();
        // A failure on standard error has nowhere to be reported.
        crate::write_all(rustix::stdio::stderr(), &line).ok();
        std::process::exit(1);
    }
}

/// Variables through which a caller could subvert a privileged program. A name that ends in `_` is
/// a prefix.
const DANGEROUS: [&str; 8] = ["ENV", "BASH_ENV", "HOME", "IFS", "SHELL", "LD_", "PATH", "TMPDIR"];

/// Returns the environment for a program that runs as another user than the caller. Unless the
/// caller is root, dangerous variables are removed and `PATH` is reset.
#[must_use]
pub fn environment(cx: &Context<'_>) -> Vec<(OsString, OsString)> {
    let mut variables = cx.variables.all();
    if !rustix::process::getuid().is_root() {
        variables.retain(|(name, _)| {
            let name = name.to_string_lossy();
            !DANGEROUS.iter().any(|bad| name == *bad || bad.ends_with('_') && name.starts_with(bad))
        });
        set(&mut variables, "PATH", path_of(0));
    }
    variables
}

/// Sets a variable in a list.
pub fn set(variables: &mut Vec<(OsString, OsString)>, name: &str, value: impl Into<OsString>) {
    variables.retain(|(known, _)| known != name);
    variables.push((name.into(), value.into()));
}

/// Returns a user's default `PATH`.
#[must_use]
pub const fn path_of(uid: u32) -> &'static str {
    if uid == 0 { "/sbin:/usr/sbin:/bin:/usr/bin" } else { "/bin:/usr/bin" }
}
