//! Running an additional process in a container.
//!
//! This takes two clones. An intermediate process enters the container's cgroups, and then all its
//! namespaces with one `setns(2)` on the init's pidfd. A PID namespace applies only to later
//! children, so it then clones the final process, as a child of the caller.

use std::convert::Infallible;
use std::os::fd::{AsFd, OwnedFd};

use isopod_cgroups::Join;
use isopod_oci::runtime::{NamespaceKind, Process, Status};
use isopod_sys::clone::{self, Side};
use rustix::fs::{Mode, OFlags};
use rustix::process::DumpableBehavior;

use crate::channel::{Channel, ToParent};
use crate::container::Container;
use crate::create::{child_stdio, set_oom_score};
use crate::error::{Error, Result};
use crate::handshake::{self, Child, Handshake, SeccompListener};
use crate::init::process::{ExecContext, exec_program, set_up_stdio};
use crate::init::{self, ChildStdio};
use crate::lifecycle;
use crate::options::{Exec, ExecOptions};
use crate::plan::{Execution, ProcessPlan};
use crate::procfs::ProcFs;
use crate::seccomp::{self, Filter};
use crate::state::ProcessDefaults;

/// The inputs of a child that joins a container.
struct ExecSetup<'a> {
    process: &'a ProcessPlan,
    channel: Channel,
    stdio: ChildStdio,
    proc: &'a ProcFs,
    filter: Option<&'a Filter>,
    /// The pidfd of the container's init process.
    init: &'a OwnedFd,
    /// The `CLONE_NEW*` flags of the namespaces to join.
    namespaces: u64,
    preserve_fds: u32,
}

/// Starts a process in a running or created container.
pub(crate) fn exec(container: &Container, options: ExecOptions) -> Result<Exec> {
    if !clone::is_single_threaded() {
        return Err(Error::Threads { operation: "executing in a container" });
    }

    let state = container.state();
    let (status, init) = lifecycle::status_and_init(container)?;
    match status {
        Status::Running | Status::Created => {}
        Status::Paused if options.ignore_paused => {}
        Status::Paused => return Err(Error::ExecPaused),
        Status::Stopped | Status::Creating => return Err(Error::ExecStopped),
    }
    let init = init.ok_or(Error::ExecStopped)?;

    // Validate the process before anything is cloned.
    let mut warnings = Vec::new();
    let process = inherit_defaults(options.process, &state.defaults);
    let execution = Execution {
        personality: state.defaults.personality,
        memory_policy: state.defaults.memory_policy.clone(),
    };
    let process = ProcessPlan::new("process", &process, execution, &mut warnings)?;
    let (stdio, console_socket) = child_stdio(&process, options.stdio)?;

    let proc = ProcFs::open()?;
    // Fail closed: a process that joined without the filter would be less confined than the init.
    let filter = match &state.seccomp {
        Some(stored) => Some(seccomp::from_state(stored).ok_or_else(|| Error::Unsafe {
            what: format!("state of container {:?}", state.id),
            reason: "it lacks the filter that the container was made with".into(),
        })?),
        None => None,
    };
    let join = match &state.cgroup {
        Some(_) => container.cgroup()?.join_for_exec(&options.sub_groups, state.pid)?,
        None => Join::default(),
    };

    let (ours, theirs) = Channel::pair()?;
    let setup = ExecSetup {
        process: &process,
        channel: theirs,
        stdio,
        proc: &proc,
        filter: filter.as_ref(),
        init: &init,
        namespaces: foreign_namespaces(&state.namespaces, state.pid)?,
        preserve_fds: options.preserve_fds,
    };
    let (child, ours) = spawn(setup, &join, ours)?;

    let mut handshake = Handshake {
        channel: &ours,
        proc: &proc,
        child: Some(child),
        intermediate: true,
        mappings: (&[], &[]),
        rlimits: process.rlimits.clone(),
        terminal: None,
    };
    handshake.until_ready(
        &mut |child, channel| {
            set_oom_score(&proc, child.pid, process.oom_score_adj)?;
            channel.proceed()
        },
        &mut |_| Ok(()),
    )?;
    let child = handshake.child.take().expect("a successful handshake leaves the child");

    // Give the caller its handles before the program can run.
    if let Some(socket) = &console_socket
        && let Some(master) = handshake.terminal.take()
    {
        handshake::send_terminal(socket, &master)?;
    }
    if let Some(path) = &options.pid_file {
        handshake::write_pid_file(path, child.pid)?;
    }
    if let Some(socket) = &options.pidfd_socket {
        handshake::send_pidfd(socket, child.pidfd())?;
    }

    ours.proceed()?;
    let seccomp_listener = SeccompListener {
        seccomp: state.seccomp.as_ref(),
        pid: child.pid,
        state: lifecycle::oci_state(state, Status::Running, state.pid),
    };
    handshake::until_executed(&ours, child.pidfd(), &seccomp_listener)?;

    Ok(Exec { pid: child.pid, pidfd: child.release(), terminal: handshake.terminal, warnings })
}

/// Fills the process's unset fields from the container's own process.
fn inherit_defaults(mut process: Process, defaults: &ProcessDefaults) -> Process {
    if process.capabilities.is_none() {
        process.capabilities.clone_from(&defaults.capabilities);
    }
    if process.rlimits.is_empty() {
        process.rlimits.clone_from(&defaults.rlimits);
    }

    let missing = |text: &Option<String>| text.as_deref().is_none_or(str::is_empty);
    if missing(&process.apparmor_profile) {
        process.apparmor_profile.clone_from(&defaults.apparmor_profile);
    }
    if missing(&process.selinux_label) {
        process.selinux_label.clone_from(&defaults.selinux_label);
    }
    process.oom_score_adj = process.oom_score_adj.or(defaults.oom_score_adj);
    process
}

/// Returns the `CLONE_NEW*` flags of the namespaces to join.
///
/// With a user namespace, those that the caller is already in are left out: `setns(2)` refuses to
/// re-enter the caller's user namespace, and from the container's it has no rights over the host's
/// namespaces.
fn foreign_namespaces(kinds: &[NamespaceKind], pid: i32) -> Result<u64> {
    if !kinds.contains(&NamespaceKind::User) {
        return Ok(kinds.iter().fold(0, |flags, kind| flags | init::namespace_flag(*kind)));
    }

    let mut flags = 0;
    for kind in kinds {
        let name = kind.proc_name();
        let stat = |path: String| rustix::fs::stat(&path).map_err(Error::file("stat", path));
        let own = stat(format!("/proc/self/ns/{name}"))?;
        let other = stat(format!("/proc/{pid}/ns/{name}"))?;
        if (own.st_dev, own.st_ino) != (other.st_dev, other.st_ino) {
            flags |= init::namespace_flag(*kind);
        }
    }
    Ok(flags)
}

/// Clones the intermediate process.
fn spawn(setup: ExecSetup<'_>, join: &Join, ours: Channel) -> Result<(Child, Channel)> {
    let side = clone::clone(0, join.clone_into())
        .map_err(Error::system("clone a process for the container"))?;
    match side {
        Side::Parent { pid, pidfd } => Ok((Child::new(pid, pidfd), ours)),
        Side::Child(_guard) => {
            drop(ours);
            run_intermediate(setup, join)
        }
    }
}

/// Runs the intermediate process: enters the container, then clones the final process there.
fn run_intermediate(setup: ExecSetup<'_>, join: &Join) -> ! {
    let result = enter(&setup, join).and_then(|()| {
        clone::clone(clone::SIBLING, None)
            .map_err(Error::system("clone a process in the container"))
    });

    let sent = match result {
        Ok(Side::Child(_guard)) => run_final(setup),
        Ok(Side::Parent { pid, .. }) => setup.channel.send_message(&ToParent::Final { pid }, None),
        Err(error) => setup.channel.send_message(&ToParent::failed(&error), None),
    };
    clone::exit_now(i32::from(sent.is_err()))
}

/// Enters the container's cgroups and namespaces.
fn enter(setup: &ExecSetup<'_>, join: &Join) -> Result<()> {
    let (before, after) = &setup.process.affinity;
    let set_affinity = |cpus: &Option<rustix::thread::CpuSet>| match cpus {
        Some(cpus) => rustix::thread::sched_setaffinity(None, cpus)
            .map_err(Error::system("set the CPU affinity")),
        None => Ok(()),
    };

    // `execCPUAffinity` has one mask for before the move into the cgroup, and one for after it.
    set_affinity(before)?;
    join.enter()?;
    set_affinity(after)?;

    // This process still has host files open. While it is not dumpable, the container cannot reach
    // them through `ptrace(2)` or `/proc/PID/fd` (CVE-2016-9962). `execve(2)` resets the flag.
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)
        .map_err(Error::system("become undumpable"))?;

    if setup.namespaces != 0 {
        clone::enter_namespaces(setup.init.as_fd(), setup.namespaces)
            .map_err(Error::system("join the container's namespaces"))?;
    }
    if setup.namespaces & clone::NEW_USER != 0 {
        init::become_root_if_mapped()?;
    }
    Ok(())
}

/// Runs the final process, which either executes the program or reports why it could not.
fn run_final(mut setup: ExecSetup<'_>) -> ! {
    let Err(error) = set_up_and_exec(&mut setup);
    // If the parent has exited, nobody is left to report to.
    let _ = setup.channel.write_message(&ToParent::failed(&error));
    clone::exit_now(1)
}

fn set_up_and_exec(setup: &mut ExecSetup<'_>) -> Result<Infallible> {
    // Wait until the parent has read `Final`, which this process's messages must not overtake.
    if !setup.channel.wait_to_proceed()? {
        return Err(init::parent_exited());
    }

    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let root = rustix::fs::open(c"/", flags, Mode::empty()).map_err(Error::file("open", "/"))?;
    let terminal = match setup.stdio {
        ChildStdio::Terminal { raw_output } => {
            let size = setup.process.console_size;
            let (master, slave) = init::console::open(&root, size, raw_output)?;
            setup.channel.send_message(&ToParent::Terminal, Some(master.as_fd()))?;
            Some(slave)
        }
        _ => None,
    };
    let stdio = std::mem::replace(&mut setup.stdio, ChildStdio::Inherit);
    set_up_stdio(stdio, terminal, setup.process)?;

    exec_program(&mut ExecContext {
        process: setup.process,
        channel: &mut setup.channel,
        proc: setup.proc,
        root,
        filter: setup.filter,
        preserve_fds: setup.preserve_fds,
        limits_by_parent: setup.namespaces & clone::NEW_USER != 0,
        start: None,
        ready_early: false,
        start_hooks: None,
    })
}
