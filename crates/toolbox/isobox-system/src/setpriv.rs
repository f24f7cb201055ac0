//! `setpriv`: programs with other rights.

use std::ffi::OsString;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, program, users};
use rustix::process::{Gid, Uid, getegid, geteuid, getgid, getgroups, getuid};
use rustix::thread::{
    CapabilitySet, capabilities, capability_is_in_ambient_set, capability_is_in_bounding_set,
    configure_capability_in_ambient_set, no_new_privs, remove_capability_from_bounding_set,
    set_capabilities, set_no_new_privs,
};

/// The `setpriv` applet, which runs a program with changed privileges.
pub(crate) const SETPRIV: Applet = Applet::new(
    "setpriv",
    setpriv,
    "[OPTION]... PROGRAM [ARGUMENT]...\n\n\
     Run PROGRAM with different privileges\n\n\
     \t-d, --dump\tShow the current privileges\n\
     \t--nnp, --no-new-privs\tSet no_new_privs\n\
     \t--inh-caps, --ambient-caps, --bounding-set CAP,...\tCapabilities: +chown, -kill, \
     -all\n\
     \t--reuid, --regid USER\tSet the real and effective UID, GID\n\
     \t--ruid, --euid, --rgid, --egid USER\tSet only one of them\n\
     \t--groups GROUP,...\n\
     \t--clear-groups, --keep-groups\n\
     \t--init-groups\tSet supplementary groups from /etc/group\n\
     \t--pdeathsig SIGNAL\tParent death signal\n\
     \t--reset-env\tReset the environment to login defaults",
)
.at(Place::Bin);

const SPEC: Spec = Spec::new(
    "+d",
    "dump:d nnp|no-new-privs inh-caps= ambient-caps= bounding-set= reuid= ruid= euid= \
     regid= rgid= egid= groups= clear-groups keep-groups init-groups pdeathsig= reset-env",
);
const OPT_NNP: char = SPEC.long_only("nnp");
const OPT_INH_CAPS: char = SPEC.long_only("inh-caps");
const OPT_AMBIENT_CAPS: char = SPEC.long_only("ambient-caps");
const OPT_BOUNDING_SET: char = SPEC.long_only("bounding-set");
const OPT_REUID: char = SPEC.long_only("reuid");
const OPT_RUID: char = SPEC.long_only("ruid");
const OPT_EUID: char = SPEC.long_only("euid");
const OPT_REGID: char = SPEC.long_only("regid");
const OPT_RGID: char = SPEC.long_only("rgid");
const OPT_EGID: char = SPEC.long_only("egid");
const OPT_GROUPS: char = SPEC.long_only("groups");
const OPT_CLEAR_GROUPS: char = SPEC.long_only("clear-groups");
const OPT_KEEP_GROUPS: char = SPEC.long_only("keep-groups");
const OPT_INIT_GROUPS: char = SPEC.long_only("init-groups");
const OPT_PDEATHSIG: char = SPEC.long_only("pdeathsig");
const OPT_RESET_ENV: char = SPEC.long_only("reset-env");

/// Capabilities by number.
const NAMES: [&str; 41] = [
    "chown",
    "dac_override",
    "dac_read_search",
    "fowner",
    "fsetid",
    "kill",
    "setgid",
    "setuid",
    "setpcap",
    "linux_immutable",
    "net_bind_service",
    "net_broadcast",
    "net_admin",
    "net_raw",
    "ipc_lock",
    "ipc_owner",
    "sys_module",
    "sys_rawio",
    "sys_chroot",
    "sys_ptrace",
    "sys_pacct",
    "sys_admin",
    "sys_boot",
    "sys_nice",
    "sys_resource",
    "sys_time",
    "sys_tty_config",
    "mknod",
    "lease",
    "audit_write",
    "audit_control",
    "setfcap",
    "mac_override",
    "mac_admin",
    "syslog",
    "wake_alarm",
    "block_suspend",
    "audit_read",
    "perfmon",
    "bpf",
    "checkpoint_restore",
];

#[derive(Default)]
struct Plan {
    inheritable: Vec<(bool, u64)>,
    ambient: Vec<(bool, u64)>,
    bounding: Vec<(bool, u64)>,
    real_uid: Option<Uid>,
    effective_uid: Option<Uid>,
    real_gid: Option<Gid>,
    effective_gid: Option<Gid>,
    groups: Option<Vec<Gid>>,
    init_groups: bool,
    no_new: bool,
    death_signal: Option<i32>,
    reset: bool,
}

fn setpriv(cx: &mut Context<'_>) -> Result<Status> {
    let mut plan = Plan::default();
    let mut show = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'd' => show = true,
            OPT_NNP => plan.no_new = true,
            OPT_INH_CAPS => plan.inheritable = changes(&arguments.text()?)?,
            OPT_AMBIENT_CAPS => plan.ambient = changes(&arguments.text()?)?,
            OPT_BOUNDING_SET => plan.bounding = changes(&arguments.text()?)?,
            OPT_REUID => {
                plan.real_uid = Some(user(&arguments.text()?)?);
                plan.effective_uid = plan.real_uid;
            }
            OPT_RUID => plan.real_uid = Some(user(&arguments.text()?)?),
            OPT_EUID => plan.effective_uid = Some(user(&arguments.text()?)?),
            OPT_REGID => {
                plan.real_gid = Some(group(&arguments.text()?)?);
                plan.effective_gid = plan.real_gid;
            }
            OPT_RGID => plan.real_gid = Some(group(&arguments.text()?)?),
            OPT_EGID => plan.effective_gid = Some(group(&arguments.text()?)?),
            OPT_GROUPS => {
                plan.groups = Some(arguments.text()?.split(',').map(group).collect::<Result<_>>()?)
            }
            OPT_CLEAR_GROUPS => plan.groups = Some(Vec::new()),
            OPT_INIT_GROUPS => plan.init_groups = true,
            OPT_PDEATHSIG => plan.death_signal = Some(crate::signals::parse(&arguments.text()?)?),
            OPT_RESET_ENV => plan.reset = true,
            // Accepted for compatibility; no effect.
            OPT_KEEP_GROUPS => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words = arguments.operands();
    if show {
        dump(cx)?;
        return Ok(Status::SUCCESS);
    }
    if words.is_empty() {
        return Err(Error::usage("no program given"));
    }
    plan.apply()?;
    let environment = plan.reset.then(|| login_environment(cx));
    Err(program::execute(cx, &words, environment))
}

fn user(name: &str) -> Result<Uid> {
    let found = users::uid_of(name).map(Uid::from_raw);
    found.ok_or_else(|| Error::message(format!("unknown user {name}")))
}

fn group(name: &str) -> Result<Gid> {
    let found = users::gid_of(name).map(Gid::from_raw);
    found.ok_or_else(|| Error::message(format!("unknown group {name}")))
}

/// `+chown,-kill`: whether each is added, and its bit; `all` is every bit.
fn changes(list: &str) -> Result<Vec<(bool, u64)>> {
    list.split(',')
        .map(|word| {
            let (adds, name) = match word.split_at_checked(1) {
                Some(("+", name)) => (true, name),
                Some(("-", name)) => (false, name),
                _ => return Err(Error::message(format!("expected + or - in front of '{word}'"))),
            };
            if name == "all" {
                return Ok((adds, u64::MAX));
            }
            let number = name.strip_prefix("cap_").and_then(|number| number.parse::<usize>().ok());
            let number = number.or_else(|| NAMES.iter().position(|known| *known == name));
            let number = number.filter(|number| *number < 64);
            let number =
                number.ok_or_else(|| Error::message(format!("unknown capability '{name}'")))?;
            Ok((adds, 1 << number))
        })
        .collect()
}

/// All that this kernel has, bit by bit.
fn known() -> impl Iterator<Item = CapabilitySet> {
    let set = |number: u32| CapabilitySet::from_bits_retain(1 << number);
    (0..64).map(set).take_while(|set| capability_is_in_bounding_set(*set).is_ok())
}

impl Plan {
    fn apply(&self) -> Result<()> {
        let fail = |what: &'static str| move |errno| Error::path(what, errno);
        for set in known() {
            let last = self.bounding.iter().rev().find(|(_, bits)| bits & set.bits() != 0);
            if matches!(last, Some((false, _))) {
                remove_capability_from_bounding_set(set)
                    .map_err(fail("can't change the bounding set"))?;
            }
        }
        let ids = fail("can't set user and group IDs");
        if self.init_groups
            && let Some(uid) = self.real_uid
            && let Some(user) = users::users().into_iter().find(|user| user.uid == uid.as_raw())
        {
            let groups = users::supplementary(&user.name).into_iter().chain([user.gid]);
            let groups: Vec<Gid> = groups.map(Gid::from_raw).collect();
            rustix::thread::set_thread_groups(&groups).map_err(&ids)?;
        } else if let Some(groups) = &self.groups {
            rustix::thread::set_thread_groups(groups).map_err(&ids)?;
        }
        if self.real_uid.or(self.effective_uid).is_some() && !self.ambient.is_empty() {
            // Capabilities that are to be handed on outlast the change.
            rustix::thread::set_keep_capabilities(true).map_err(&ids)?;
        }
        self.set_ids().map_err(&ids)?;
        self.change_capabilities()?;
        if self.no_new {
            set_no_new_privs(true).map_err(fail("can't set no_new_privs"))?;
        }
        if let Some(signal) = self.death_signal {
            let signal = rustix::process::Signal::from_named_raw(signal);
            rustix::process::set_parent_process_death_signal(signal)
                .map_err(fail("can't set the signal"))?;
        }
        Ok(())
    }

    /// Sets the IDs that were given. As in util-linux, the saved ID becomes the effective one.
    fn set_ids(&self) -> rustix::io::Result<()> {
        if self.real_gid.or(self.effective_gid).is_some() {
            let real = self.real_gid.unwrap_or_else(getgid);
            let effective = self.effective_gid.unwrap_or_else(getegid);
            rustix::thread::set_thread_res_gid(real, effective, effective)?;
        }
        if self.real_uid.or(self.effective_uid).is_some() {
            let real = self.real_uid.unwrap_or_else(getuid);
            let effective = self.effective_uid.unwrap_or_else(geteuid);
            rustix::thread::set_thread_res_uid(real, effective, effective)?;
        }
        Ok(())
    }

    fn change_capabilities(&self) -> Result<()> {
        if self.inheritable.is_empty() && self.ambient.is_empty() {
            return Ok(());
        }
        let fail = |errno| Error::path("can't change capabilities", errno);
        let mut sets = capabilities(None).map_err(fail)?;
        for (adds, bits) in &self.inheritable {
            let bits = CapabilitySet::from_bits_retain(*bits);
            // Nobody can hand on what he does not have.
            let bits = if *adds { bits & sets.permitted } else { bits };
            sets.inheritable.set(bits, *adds);
        }
        set_capabilities(None, sets).map_err(fail)?;
        for set in known() {
            if let Some((adds, all)) =
                self.ambient.iter().rev().find(|(_, bits)| bits & set.bits() != 0)
            {
                let outcome = configure_capability_in_ambient_set(set, *adds);
                if *all != u64::MAX || !adds {
                    outcome.map_err(fail)?;
                }
            }
        }
        Ok(())
    }
}

fn login_environment(cx: &Context<'_>) -> Vec<(OsString, OsString)> {
    let uid = geteuid().as_raw();
    let user = users::users().into_iter().find(|user| user.uid == uid);
    let (name, home, shell) = user.map_or_else(
        || (uid.to_string(), "/".to_owned(), "/bin/sh".to_owned()),
        |user| (user.name, user.home, user.shell),
    );
    let path = if uid == 0 { "/sbin:/usr/sbin:/bin:/usr/bin" } else { "/bin:/usr/bin" };
    let mut variables: Vec<(OsString, OsString)> = [
        ("HOME", home),
        ("SHELL", shell),
        ("USER", name.clone()),
        ("LOGNAME", name),
        ("PATH", path.to_owned()),
    ]
    .into_iter()
    .map(|(name, value)| (name.into(), value.into()))
    .collect();
    variables.extend(cx.variables.get("TERM").map(|term| ("TERM".into(), term)));
    variables
}

fn dump(cx: &mut Context<'_>) -> Result<()> {
    let fail = |errno| Error::path("can't read the rights", errno);
    for (name, value) in [
        ("uid", getuid().as_raw()),
        ("euid", geteuid().as_raw()),
        ("gid", getgid().as_raw()),
        ("egid", getegid().as_raw()),
    ] {
        writeln!(cx.stdout, "{name}: {value}")?;
    }
    let groups: Vec<String> =
        getgroups().map_err(fail)?.iter().map(|group| group.as_raw().to_string()).collect();
    let or_none = |list: String| if list.is_empty() { "[none]".to_owned() } else { list };
    writeln!(cx.stdout, "Supplementary groups: {}", or_none(groups.join(",")))?;
    writeln!(cx.stdout, "no_new_privs: {}", u8::from(no_new_privs().map_err(fail)?))?;
    let inheritable = capabilities(None).map_err(fail)?.inheritable;
    let list = |test: &dyn Fn(CapabilitySet) -> bool| {
        let names: Vec<String> = known()
            .enumerate()
            .filter(|(_, set)| test(*set))
            .map(|(number, _)| {
                NAMES.get(number).map_or_else(|| format!("cap_{number}"), |name| (*name).to_owned())
            })
            .collect();
        or_none(names.join(","))
    };
    writeln!(cx.stdout, "Inheritable capabilities: {}", list(&|set| inheritable.contains(set)))?;
    let ambient = |set| capability_is_in_ambient_set(set).unwrap_or(false);
    writeln!(cx.stdout, "Ambient capabilities: {}", list(&ambient))?;
    let bounding = |set| capability_is_in_bounding_set(set).unwrap_or(false);
    writeln!(cx.stdout, "Capability bounding set: {}", list(&bounding))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capabilities_are_added_and_removed_by_name() {
        assert_eq!(changes("+chown,-kill").unwrap(), [(true, 1), (false, 32)]);
        assert_eq!(changes("-all").unwrap(), [(false, u64::MAX)]);
        assert!(changes("chown").is_err() && changes("+nothing").is_err() && changes("").is_err());
    }
}
