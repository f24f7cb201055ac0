//! Takes the calling thread's privileges away: its user, capabilities, files and system calls.

use std::io;

use landlock::{
    ABI, Access, AccessFs, AccessNet, NetPort, Ruleset, RulesetAttr, RulesetCreatedAttr,
    RulesetError, RulesetStatus, Scope,
};
use rustix::process::{DumpableBehavior, Gid, Uid};
use rustix::thread::{self, CapabilitySet, CapabilitySets};

use crate::syscalls;

/// The user and group of the Traefik and CoreDNS images.
const NONROOT: u32 = 65532;

/// Confines the thread. Returns the layers that this host cannot provide; the others still hold.
pub(crate) fn enter() -> io::Result<Vec<String>> {
    let mut gaps = Vec::new();

    if rustix::process::geteuid().is_root()
        && let Err(error) = change_user()
    {
        gaps.push(format!("as uid 0, without capabilities: cannot become uid {NONROOT}: {error}"));
    }
    let none = CapabilitySet::empty();
    let sets = CapabilitySets { effective: none, permitted: none, inheritable: none };
    thread::set_capabilities(None, sets)?;
    thread::set_no_new_privs(true)?;
    // Other processes of the same user must not read the keys in this one's memory.
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;

    match restrict_with_landlock() {
        Ok(RulesetStatus::NotEnforced) => gaps.push(
            "without Landlock, which needs Linux 5.13 and `landlock` in the boot parameter lsm="
                .to_owned(),
        ),
        Ok(_) => {}
        Err(error) => gaps.push(format!("without Landlock: {error}")),
    }
    if let Err(error) = syscalls::restrict() {
        gaps.push(format!("without a seccomp filter: {error}"));
    }
    Ok(gaps)
}

fn change_user() -> rustix::io::Result<()> {
    // The kernel refuses the numbers that it does not know, which is no failure.
    for number in 0..u64::BITS {
        let capability = CapabilitySet::from_bits_retain(1 << number);
        thread::remove_capability_from_bounding_set(capability).ok();
    }

    let user = Uid::from_raw(NONROOT);
    let group = Gid::from_raw(NONROOT);
    thread::set_thread_groups(&[])?;
    thread::set_thread_res_gid(group, group, group)?;
    thread::set_thread_res_uid(user, user, user)
}

/// Denies all files, listening on TCP, signals and abstract sockets, as far as the kernel can.
fn restrict_with_landlock() -> Result<RulesetStatus, RulesetError> {
    let ruleset = Ruleset::default()
        .handle_access(AccessFs::from_all(ABI::V6))?
        .handle_access(AccessNet::BindTcp)?
        .scope(Scope::from_all(ABI::V6))?;
    // Binding port 0 only chooses the source address of a connection.
    let ruleset = ruleset.create()?.add_rule(NetPort::new(0, AccessNet::BindTcp))?;
    Ok(ruleset.restrict_self()?.ruleset)
}
