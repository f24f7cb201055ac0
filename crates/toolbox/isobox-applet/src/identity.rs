//! Becoming another user, and the environment that their programs find.

use std::ffi::OsString;

use rustix::process::{Gid, Uid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

use crate::users::User;
use crate::{Context, Error, Result};

/// Gives this process other groups and another user, for good. A process of one thread only.
pub fn switch(uid: Option<u32>, gid: Option<u32>, groups: Option<&[u32]>) -> Result<()> {
    let fail = |errno| Error::doing("can't set", "user and group IDs", errno);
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

/// Becomes a user with all their groups.
pub fn become_user(user: &User) -> Result<()> {
    let mut groups = vec![user.gid];
    groups.extend(crate::users::supplementary(&user.name));
    switch(Some(user.uid), Some(user.gid), Some(&groups))
}

/// Gives up what a set-user-id bit lent, for good.
pub fn drop_privileges() {
    let uid = rustix::process::getuid();
    let gid = rustix::process::getgid();
    if rustix::process::getegid() != gid {
        set_thread_res_gid(gid, gid, gid).ok();
    }
    if rustix::process::geteuid() != uid {
        set_thread_res_uid(uid, uid, uid).ok();
    }
}

/// Variables by which a user could make programs of others do what they should not.
const DANGEROUS: [&str; 8] = ["ENV", "BASH_ENV", "HOME", "IFS", "SHELL", "LD_", "PATH", "TMPDIR"];

/// The environment for a program that runs as somebody else than who called this one: nothing in
/// it may lead that program astray.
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

/// A user's search path for programs.
#[must_use]
pub const fn path_of(uid: u32) -> &'static str {
    if uid == 0 { "/sbin:/usr/sbin:/bin:/usr/bin" } else { "/bin:/usr/bin" }
}
