//! The last steps before `execve(2)`: limits, labels, user, capabilities and seccomp.
//!
//! The container's init and exec'd processes share them. The order matters:
//!
//! 1. Scheduling, rlimits and security labels, while the process is still privileged.
//! 2. Close the host's descriptors, before any path in the container is used.
//! 3. Drop the bounding set and change the user, keeping the permitted capabilities.
//! 4. Set the capabilities.
//! 5. Load the seccomp filter, last, so that a profile need allow few of the runtime's calls.
//!
//! Without `no_new_privs`, loading a filter needs `CAP_SYS_ADMIN` (`seccomp(2)`). That one
//! capability is then dropped after step 5.

use std::convert::Infallible;
use std::ffi::CString;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use isopod_oci::runtime::{Hook, State, Status};
use isopod_sys::{execute, scheduling};
use rustix::fs::{FileType, Mode};
use rustix::process::{Gid, Resource, Rlimit, Uid};
use rustix::thread::{CapabilitySet, CapabilitySets};

use super::{ChildStdio, Setup, parent_exited, program, wait};
use crate::capabilities;
use crate::channel::{Channel, ToParent};
use crate::error::{Error, Result};
use crate::hooks;
use crate::plan::{ProcessPlan, UserNamespace};
use crate::procfs::ProcFs;
use crate::seccomp::Filter;

/// The inputs of the last steps.
pub(crate) struct ExecContext<'a> {
    pub(crate) process: &'a ProcessPlan,
    /// The channel for errors. After `start`, it is the connection to the process that sent it.
    pub(crate) channel: &'a mut Channel,
    pub(crate) proc: &'a ProcFs,
    /// The container's root directory.
    pub(crate) root: OwnedFd,
    pub(crate) filter: Option<&'a Filter>,
    pub(crate) preserve_fds: u32,
    /// Whether the parent sets the rlimits. Raising a hard limit needs `CAP_SYS_RESOURCE` in the
    /// initial user namespace.
    pub(crate) limits_by_parent: bool,
    /// The socket on which to wait for `start`.
    pub(crate) start: Option<OwnedFd>,
    /// Whether to report `Ready` as soon as the host's descriptors are closed, so that the parent
    /// works in parallel. A later failure is then reported in place of `Executing`.
    pub(crate) ready_early: bool,
    /// The `startContainer` hooks, and the state for them.
    pub(crate) start_hooks: Option<(&'a [Hook], State)>,
}

/// The point at which the process gets its final capabilities.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FinalCapabilities {
    AlreadySet,
    /// The process holds `CAP_SYS_ADMIN` until it has loaded the seccomp filter.
    AfterFilter,
}

/// Runs the last steps for the container's init process.
pub(super) fn run(setup: &mut Setup<'_>, terminal: Option<OwnedFd>) -> Result<Infallible> {
    let plan = setup.plan;
    let stdio = std::mem::replace(&mut setup.stdio, ChildStdio::Inherit);
    set_up_stdio(stdio, terminal, &plan.process)?;

    let root = rustix::fs::open(
        c"/",
        rustix::fs::OFlags::PATH | rustix::fs::OFlags::DIRECTORY | rustix::fs::OFlags::CLOEXEC,
        Mode::empty(),
    )
    .map_err(Error::file("open", "/"))?;
    let hooks = plan.spec.hooks.as_ref().map(|hooks| hooks.start_container.as_slice());
    let mut context = ExecContext {
        process: &plan.process,
        channel: &mut setup.channel,
        proc: setup.proc,
        root,
        filter: setup.filter,
        preserve_fds: setup.preserve_fds,
        limits_by_parent: plan.user != UserNamespace::Own,
        ready_early: setup.start.is_none(),
        start: setup.start.take(),
        start_hooks: hooks
            .filter(|hooks| !hooks.is_empty())
            .map(|hooks| (hooks, setup.state.clone())),
    };
    exec_program(&mut context)
}

/// Gives the process's environment to the hooks that have none. The specification does not ask for
/// this, but runc does it, and hooks rely on it.
fn with_environment(hooks: &[Hook], environment: &[CString]) -> Vec<Hook> {
    let mut hooks = hooks.to_vec();
    for hook in hooks.iter_mut().filter(|hook| hook.env.is_empty()) {
        hook.env =
            environment.iter().map(|variable| variable.to_string_lossy().into_owned()).collect();
    }
    hooks
}

/// Starts a new session, and installs the standard streams.
pub(crate) fn set_up_stdio(
    stdio: ChildStdio,
    terminal: Option<OwnedFd>,
    process: &ProcessPlan,
) -> Result<()> {
    let failed = || Error::system("set up the standard streams");
    // Only a session leader can acquire a controlling terminal.
    rustix::process::setsid().map_err(Error::system("make a session"))?;

    match (stdio, terminal) {
        (_, Some(slave)) => {
            for to in 0..3 {
                execute::become_stdio(slave.as_fd(), to).map_err(failed())?;
            }
            rustix::process::ioctl_tiocsctty(rustix::stdio::stdin())
                .map_err(Error::system("make the terminal the controlling one"))?;
        }
        (ChildStdio::Fds(streams), None) => {
            // Duplicate all three above 2 first, so that none is overwritten before it is used.
            let mut moved = Vec::with_capacity(streams.len());
            for stream in &streams {
                let above = rustix::io::fcntl_dupfd_cloexec(stream, 3);
                moved.push(above.map_err(std::io::Error::from).map_err(failed())?);
            }
            for (to, stream) in (0..).zip(&moved) {
                execute::become_stdio(stream.as_fd(), to).map_err(failed())?;
            }
        }
        _ => {}
    }

    chown_stdio(process)
}

/// Gives the standard streams to the container's user, so that it can reopen `/dev/stdout`.
fn chown_stdio(process: &ProcessPlan) -> Result<()> {
    for stream in [rustix::stdio::stdin(), rustix::stdio::stdout(), rustix::stdio::stderr()] {
        let Ok(stat) = rustix::fs::fstat(stream) else { continue };
        let device = (rustix::fs::major(stat.st_rdev), rustix::fs::minor(stat.st_rdev));
        // The host's `/dev/null` must keep its owner.
        let null =
            FileType::from_raw_mode(stat.st_mode) == FileType::CharacterDevice && device == (1, 3);
        if null || stat.st_uid == process.uid {
            continue;
        }

        let uid = Uid::from_raw(process.uid);
        match rustix::fs::fchown(stream, Some(uid), None) {
            // The ID is not mapped, or the file system forbids the change. The stream still works.
            Ok(())
            | Err(
                rustix::io::Errno::INVAL
                | rustix::io::Errno::PERM
                | rustix::io::Errno::ROFS
                | rustix::io::Errno::ACCESS,
            ) => {}
            Err(error) => {
                return Err(Error::system("give the standard streams to the user")(error));
            }
        }
    }
    Ok(())
}

/// Drops privileges and executes the program. Returns only an error that it has not reported.
pub(crate) fn exec_program(context: &mut ExecContext<'_>) -> Result<Infallible> {
    let process = context.process;

    schedule(process)?;
    limit(context)?;
    label(context)?;
    if process.no_new_privileges {
        rustix::thread::set_no_new_privs(true).map_err(Error::system("set no_new_privs"))?;
    }

    let env = program::environment(&context.root, process);

    // No host descriptor may stay open from here on. The working directory or the program could be
    // named through `/proc/self/fd` (CVE-2024-21626), and a process that enters the container
    // before `start` could reach it.
    let mut keep_open = vec![context.channel.as_fd()];
    keep_open.extend(context.start.as_ref().map(AsFd::as_fd));
    let first = context.preserve_fds.saturating_add(3);
    execute::close_others(first, &keep_open).map_err(Error::system("close descriptors"))?;

    // Returning would drop the owners of the closed descriptors, so errors are reported here. If
    // the parent has exited, nobody is left to report to.
    let Err(error) = exec_after_close(context, &env);
    let _ = context.channel.write_message(&ToParent::failed(&error));
    isopod_sys::clone::exit_now(1)
}

/// Runs the steps that follow the closing of the host's descriptors.
fn exec_after_close(context: &mut ExecContext<'_>, env: &[CString]) -> Result<Infallible> {
    let process = context.process;
    if context.ready_early {
        context.channel.send_message(&ToParent::Ready, None)?;
    }

    // Enter the working directory before the change of user, because the user may lack access to
    // it. If root is refused, try again as the user.
    let refused = match enter_directory(process) {
        Err(error) if may_need_user(&error) => true,
        result => result.map(|()| false)?,
    };
    change_user(process)?;
    if refused {
        enter_directory(process)?;
    }
    check_directory(process)?;

    rustix::process::umask(Mode::from_raw_mode(process.umask));
    let final_capabilities = prepare_capabilities(context)?;
    // Look the program up now, so that a missing one fails `create` and not `start`.
    let path = program::find(process)?;

    if !context.ready_early {
        context.channel.send_message(&ToParent::Ready, None)?;
    }
    // Wait for the parent to store the state, and then for `start`.
    if !context.channel.wait_to_proceed()? {
        return Err(parent_exited());
    }
    if let Some(listener) = context.start.take() {
        *context.channel = wait::for_start(listener)?;
    }

    let start_hooks = context.start_hooks.take();
    let restricted = start_hooks.is_some();
    if let Some((hooks, mut state)) = start_hooks {
        // These hooks run the image's files, so they are confined like the program.
        restrict(context, final_capabilities)?;
        state.pid = Some(rustix::process::getpid().as_raw_nonzero().get());
        state.status = Status::Created;
        let hooks = with_environment(hooks, env);
        hooks::run_all("startContainer", &hooks, &state)?;
    }

    late_limits(process)?;
    execute::reset_signals().map_err(Error::system("reset signals"))?;
    let first = context.preserve_fds.saturating_add(3);
    execute::close_on_exec_from(first).map_err(Error::system("close descriptors on exec"))?;
    context.channel.send_message(&ToParent::Executing, None)?;

    if !restricted {
        restrict(context, final_capabilities)?;
    }
    execute(&path, process, env)
}

/// Loads the seccomp filter, and then drops the capability that was held for it.
fn restrict(context: &mut ExecContext<'_>, capabilities: FinalCapabilities) -> Result<()> {
    load_filter(context)?;
    match capabilities {
        FinalCapabilities::AlreadySet => Ok(()),
        FinalCapabilities::AfterFilter => set_capabilities(context.process),
    }
}

fn execute(path: &CString, process: &ProcessPlan, env: &[CString]) -> Result<Infallible> {
    let error = execute::execve(path, &process.args, env);
    Err(program::failed_exec(path, &error))
}

/// Applies the memory policy, personality, scheduler and I/O priority.
fn schedule(process: &ProcessPlan) -> Result<()> {
    if let Some(policy) = &process.execution.memory_policy {
        scheduling::set_memory_policy(policy.mode, &policy.nodes)
            .map_err(Error::system("set the memory policy"))?;
    }
    if let Some(domain) = process.execution.personality {
        scheduling::set_personality(domain).map_err(Error::system("set the personality"))?;
    }
    if let Some(attr) = &process.scheduler {
        scheduling::set_scheduler(attr).map_err(Error::system("set the scheduler"))?;
    }
    if let Some((class, priority)) = process.io_priority {
        scheduling::set_io_priority(class, priority)
            .map_err(Error::system("set the IO priority"))?;
    }
    Ok(())
}

/// Sets the [`early_limits`], or has the parent set them.
fn limit(context: &ExecContext<'_>) -> Result<()> {
    if context.process.rlimits.is_empty() {
        return Ok(());
    }
    if context.limits_by_parent {
        context.channel.send_message(&ToParent::Limits, None)?;
        return if context.channel.wait_to_proceed()? { Ok(()) } else { Err(parent_exited()) };
    }
    early_limits(&context.process.rlimits)
        .try_for_each(|(resource, limit)| set_limit(resource, limit))
}

/// Returns the limits to set during the setup. The soft `RLIMIT_NOFILE` is lowered only at the end,
/// because the setup itself needs descriptors.
pub(crate) fn early_limits(
    limits: &[(Resource, Rlimit)],
) -> impl Iterator<Item = (Resource, Rlimit)> + '_ {
    limits.iter().map(|(resource, limit)| match resource {
        Resource::Nofile => (*resource, Rlimit { current: limit.maximum, maximum: limit.maximum }),
        _ => (*resource, *limit),
    })
}

/// Sets the configured `RLIMIT_NOFILE`.
fn late_limits(process: &ProcessPlan) -> Result<()> {
    process
        .rlimits
        .iter()
        .filter(|(resource, _)| *resource == Resource::Nofile)
        .try_for_each(|(resource, limit)| set_limit(*resource, *limit))
}

fn set_limit(resource: Resource, limit: Rlimit) -> Result<()> {
    let text = format!("set rlimit {resource:?} to {:?}, {:?}", limit.current, limit.maximum);
    rustix::process::setrlimit(resource, limit).map_err(Error::system(text))
}

/// Sets the AppArmor profile or SELinux label that takes effect at the next `execve(2)`.
fn label(context: &ExecContext<'_>) -> Result<()> {
    if let Some(profile) = &context.process.apparmor_profile {
        let value = format!("exec {profile}");
        // Older kernels have only the attribute that all security modules share.
        context
            .proc
            .write("self/attr/apparmor/exec", value.as_bytes())
            .or_else(|_| context.proc.write("self/attr/exec", value.as_bytes()))?;
    }
    if let Some(label) = &context.process.selinux_label {
        context.proc.write("self/attr/exec", label.as_bytes())?;
    }
    Ok(())
}

fn enter_directory(process: &ProcessPlan) -> Result<()> {
    rustix::process::chdir(process.cwd.as_str()).map_err(Error::system(format!(
        "chdir to cwd ({:?}) set in config.json failed",
        process.cwd
    )))
}

/// Returns whether the user might succeed where root was denied, as on NFS with root squashing.
fn may_need_user(error: &Error) -> bool {
    matches!(error, Error::System { source, .. }
        if source.kind() == std::io::ErrorKind::PermissionDenied)
}

/// Checks that the working directory is inside the root. One that was reached through a host
/// descriptor would let the container escape (CVE-2024-21626).
fn check_directory(process: &ProcessPlan) -> Result<()> {
    let outside = |reason: String| Error::Unsafe {
        what: format!("working directory {:?}", process.cwd),
        reason,
    };

    let cwd = rustix::process::getcwd(Vec::new()).map_err(|error| {
        outside(format!(
            "current working directory is outside of container mount namespace root: {error}"
        ))
    })?;

    // For a directory outside the root, `getcwd(2)` returns a path that starts with
    // `(unreachable)`.
    if cwd.as_bytes().first() == Some(&b'/') {
        Ok(())
    } else {
        Err(outside(
            "current working directory is outside of container mount namespace root".into(),
        ))
    }
}

/// Switches to the configured user and groups, and keeps the permitted capabilities.
fn change_user(process: &ProcessPlan) -> Result<()> {
    // This needs an effective `CAP_SETPCAP`, which the change of UID clears.
    drop_bounding(process)?;
    // Without `PR_SET_KEEPCAPS`, leaving UID 0 would clear the permitted set too.
    rustix::thread::set_keep_capabilities(true).map_err(Error::system("keep capabilities"))?;

    // The groups come before the UID, while `CAP_SETGID` is still effective.
    let groups: Vec<Gid> = process.groups.iter().map(|gid| Gid::from_raw(*gid)).collect();
    match rustix::thread::set_thread_groups(&groups) {
        Ok(()) => {}
        // An unprivileged user namespace denies `setgroups(2)`, but no groups were requested.
        Err(rustix::io::Errno::PERM) if groups.is_empty() => {}
        Err(rustix::io::Errno::PERM) => {
            return Err(Error::config(
                "process.user.additionalGids",
                "cannot set any additional groups in a rootless container",
            ));
        }
        Err(error) => {
            return Err(Error::system(format!("set groups {:?}", process.groups))(error));
        }
    }

    let gid = Gid::from_raw(process.gid);
    rustix::thread::set_thread_res_gid(gid, gid, gid)
        .map_err(Error::system(format!("set group id {}", process.gid)))?;
    let uid = Uid::from_raw(process.uid);
    rustix::thread::set_thread_res_uid(uid, uid, uid)
        .map_err(Error::system(format!("set user id {}", process.uid)))?;

    rustix::thread::set_keep_capabilities(false).map_err(Error::system("keep capabilities"))
}

fn drop_bounding(process: &ProcessPlan) -> Result<()> {
    for capability in capabilities::each() {
        if process.capabilities.bounding.contains(capability) {
            continue;
        }
        match rustix::thread::remove_capability_from_bounding_set(capability) {
            Ok(()) => {}
            // This is the first capability that the kernel does not know.
            Err(rustix::io::Errno::INVAL) => break,
            Err(error) => return Err(Error::system("drop from the bounding set")(error)),
        }
    }
    Ok(())
}

/// Sets the capabilities, plus `CAP_SYS_ADMIN` if loading the seccomp filter will need it.
fn prepare_capabilities(context: &ExecContext<'_>) -> Result<FinalCapabilities> {
    let process = context.process;
    let can_load_filter = process.no_new_privileges
        || process.capabilities.thread.effective.contains(CapabilitySet::SYS_ADMIN);
    if context.filter.is_none() || can_load_filter {
        set_capabilities(process)?;
        raise_ambient(process)?;
        return Ok(FinalCapabilities::AlreadySet);
    }

    // Refuse now what the final `capset(2)` would refuse, so that `create` reports it.
    let failed = || Error::system("unable to apply caps");
    let current = rustix::thread::capabilities(None).map_err(failed())?;
    let requested = process.capabilities.thread;
    if !current.permitted.contains(requested.permitted) {
        return Err(failed()(rustix::io::Errno::PERM));
    }

    let with_admin = requested.permitted | CapabilitySet::SYS_ADMIN;
    let sets = CapabilitySets {
        effective: with_admin & current.permitted,
        permitted: with_admin & current.permitted,
        inheritable: requested.inheritable,
    };
    rustix::thread::set_capabilities(None, sets).map_err(failed())?;
    raise_ambient(process)?;
    Ok(FinalCapabilities::AfterFilter)
}

fn set_capabilities(process: &ProcessPlan) -> Result<()> {
    rustix::thread::set_capabilities(None, process.capabilities.thread)
        .map_err(Error::system("unable to apply caps"))
}

/// Sets the ambient set, which needs the permitted and inheritable sets to be in place.
fn raise_ambient(process: &ProcessPlan) -> Result<()> {
    rustix::thread::clear_ambient_capability_set()
        .map_err(Error::system("unable to clear ambient caps"))?;
    for capability in capabilities::each() {
        if process.capabilities.ambient.contains(capability) {
            rustix::thread::configure_capability_in_ambient_set(capability, true)
                .map_err(Error::system("unable to set ambient caps"))?;
        }
    }
    Ok(())
}

/// Loads the seccomp filter.
///
/// The parent is sent only the number of a notify descriptor, and fetches it itself. Under the
/// filter, this process relies on nothing but `read(2)` and `write(2)`.
fn load_filter(context: &ExecContext<'_>) -> Result<()> {
    let Some(filter) = context.filter else { return Ok(()) };
    let mut flags = filter.flags;
    if filter.wants_listener {
        flags |= isopod_sys::seccomp::NEW_LISTENER;
    }
    let listener = isopod_sys::seccomp::load_filter(&filter.program, flags)
        .map_err(Error::system("load the seccomp filter"))?;

    if let Some(listener) = listener {
        context.channel.write_message(&ToParent::Listener { fd: listener.as_raw_fd() })?;
        if !context.channel.wait_to_proceed()? {
            return Err(parent_exited());
        }
    }
    Ok(())
}
