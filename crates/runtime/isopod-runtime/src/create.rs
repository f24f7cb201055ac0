//! Creating a container: the parent's side.
//!
//! The steps are ordered so that `delete --force` can clean up after a crash at any point:
//!
//! 1. Create the state directory.
//! 2. Write a draft of the state, which records the cgroup paths.
//! 3. Create the cgroups.
//! 4. Let the child set itself up, and serve its requests.
//! 5. Publish the state.
//! 6. Release the child. It exits by itself if the parent dies before this.
//!
//! If the child need not be cloned into its cgroups, it is cloned before step 2, and creates its
//! namespaces and mounts in parallel. These are called late cgroups.

use std::cell::Cell;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use isopod_base::times;
use isopod_cgroups::{Config as CgroupConfig, Driver, Hierarchy, Join, Manager};
use isopod_oci::runtime::{Hook, NamespaceKind, Status};
use isopod_sys::clone::{self, Side};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use rustix::process::Pid;
use rustix::thread::{sched_getaffinity, sched_getcpu, sched_setaffinity};

use crate::channel::{Channel, ToParent};
use crate::container::{Runtime, check_id};
use crate::error::{Error, Result};
use crate::handshake::{self, Child, Handshake, SeccompListener};
use crate::init::{self, ChildStdio, Setup};
use crate::options::{CreateOptions, Created, Stdio};
use crate::plan::{Plan, ProcessPlan, UserNamespace};
use crate::procfs::ProcFs;
use crate::seccomp::{self, Filter};
use crate::state::{self, State};
use crate::{hooks, lifecycle, prepared};

/// Name of the socket on which a created container waits for start.
pub(crate) const START_SOCKET: &str = "start.sock";

/// The lifecycle stage at which creation stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The process waits for start.
    Create,
    /// The process is started.
    Run,
}

/// The resources to remove if creating the container fails.
struct Undo {
    directory: PathBuf,
    cgroup: Option<Manager>,
    /// The hooks that undo the work of earlier ones, with the state that they get.
    poststop: Option<(Vec<Hook>, isopod_oci::runtime::State)>,
    /// Cleared once the container has been created.
    armed: bool,
}

impl Drop for Undo {
    fn drop(&mut self) {
        if !self.armed {
            return;
        }
        // Errors are dropped here, because the one that caused the rollback is reported. The child
        // has already been killed: its guard is dropped before this one.
        if let Some(cgroup) = &self.cgroup {
            let _ = cgroup.kill_all(rustix::process::Signal::KILL);
            let _ = cgroup.delete();
        }
        let _ = std::fs::remove_dir_all(&self.directory);
        // After a failed hook the lifecycle continues with these (`runtime.md`, "Lifecycle").
        if let Some((poststop, state)) = &self.poststop {
            let _ = hooks::run_every("poststop", poststop, state);
        }
    }
}

/// Creates a container, and with [`Mode::Run`] starts it.
pub(crate) fn create(
    runtime: &Runtime,
    id: &str,
    options: CreateOptions,
    mode: Mode,
) -> Result<Created> {
    check_id(id)?;
    if !clone::is_single_threaded() {
        return Err(Error::Threads { operation: "creating a container" });
    }

    let CreateOptions {
        config,
        stdio,
        mut rootfs_mount,
        prepared_mounts,
        pid_file,
        pidfd_socket,
        ..
    } = options;

    // Validate everything before anything is created.
    let mut plan = Plan::new(config, runtime.is_rootless())?;
    let (stdio, console_socket) = child_stdio(&plan.process, stdio)?;
    let proc = ProcFs::open()?;
    let filter = filter(runtime, &plan)?;

    // From here on, `undo` removes the directory and the cgroups on failure.
    let directory = make_directory(runtime, id)?;
    let mut undo = Undo { directory: directory.clone(), cgroup: None, poststop: None, armed: true };
    let hierarchy = hierarchy(runtime, &plan)?;
    if let Some(hierarchy) = &hierarchy {
        undo.cgroup = Some(cgroup(runtime, id, hierarchy, &plan)?);
    }
    let mut state = initial_state(runtime, id, &plan, undo.cgroup.as_ref(), filter.as_ref());
    if !state.poststop.is_empty() {
        let stopped = lifecycle::oci_state(&state, Status::Stopped, 0);
        undo.poststop = Some((state.poststop.clone(), stopped));
    }

    // Only a child that is cloned directly, in the runtime's user namespace, has late cgroups.
    let intermediate = plan.needs_intermediate();
    let own_user = plan.user == UserNamespace::Own;
    let late_cgroups =
        own_user && !intermediate && undo.cgroup.as_ref().is_some_and(Manager::can_be_late);
    let mut draft = None;
    if !late_cgroups {
        // The draft comes first, so that no cgroup exists that the state does not name.
        draft = Some(state.draft(&directory)?);
        undo.cgroup.as_mut().map_or(Ok(()), Manager::make)?;
    }

    // Open the mounts that the child could not open itself.
    for (destination, tree) in prepared_mounts {
        let place = plan.mounts.iter_mut().find(|mount| mount.destination == destination);
        let mount = place.ok_or_else(|| Error::InvalidConfig {
            field: "mounts".into(),
            reason: format!("expected one at {destination}, for which a mount was prepared"),
        })?;
        mount.prepared = Some(tree);
    }
    prepared::mounts(&mut plan, &mut rootfs_mount)?;

    // Clone the child.
    let start = match mode {
        Mode::Create => Some(listen(&directory)?),
        Mode::Run => None,
    };
    let join = undo.cgroup.as_ref().filter(|_| !late_cgroups).map(Manager::join).transpose()?;
    let needs_attach = undo.cgroup.as_ref().is_some_and(Manager::needs_attach);
    // The child waits for the parent to attach it to its cgroups or to write its ID maps. The child
    // of an intermediate process waits too, or its messages could overtake `Final`.
    let must_wait = needs_attach || intermediate || plan.user == UserNamespace::New;
    let (ours, theirs) = Channel::pair()?;
    let oci_state = lifecycle::oci_state(&state, Status::Creating, 0);
    let setup = Setup {
        plan: &plan,
        id,
        channel: theirs,
        must_wait,
        late_cgroups,
        stdio,
        proc: &proc,
        hierarchy: hierarchy.as_ref(),
        cgroup_tree: Cell::new(None),
        cgroup: undo.cgroup.as_ref(),
        rootfs: rootfs_mount,
        filter: filter.as_ref(),
        start,
        preserve_fds: options.preserve_fds,
        no_pivot: options.no_pivot,
        new_keyring: !options.no_new_keyring,
        state: oci_state.clone(),
    };
    let (child, ours) = spawn(setup, &join.unwrap_or_default(), ours)?;

    // Do the parent's part of the setup, and serve the child until it is ready.
    let mut handshake = Handshake {
        channel: &ours,
        proc: &proc,
        child: Some(child),
        intermediate,
        mappings: (&plan.linux.uid_mappings, &plan.linux.gid_mappings),
        rlimits: plan.process.rlimits.clone(),
        terminal: None,
    };
    let cgroup = &mut undo.cgroup;
    let draft = &mut draft;
    handshake.until_ready(
        &mut |child, channel| {
            if plan.user == UserNamespace::New && !intermediate {
                crate::mapping::write(
                    &proc,
                    child.pid,
                    &plan.linux.uid_mappings,
                    &plan.linux.gid_mappings,
                )?;
            }

            if let (true, Some(cgroup)) = (needs_attach, cgroup.as_mut()) {
                cgroup.attach(child.pid)?;
            }

            if let (true, Some(cgroup)) = (late_cgroups, cgroup.as_mut()) {
                state.set_process(child.pid)?;
                *draft = Some(state.draft(&directory)?);
                cgroup.make()?;
                channel.send_fds(&cgroup.join()?.descriptors())?;
                let tree = hierarchy.as_ref().and_then(|hierarchy| {
                    init::cgroup_mount::prebuild(hierarchy, cgroup, &plan.mounts)
                });
                channel.send_fds(&Vec::from_iter(tree.as_ref().map(OwnedFd::as_fd)))?;
            }

            set_oom_score(&proc, child.pid, plan.process.oom_score_adj)?;
            if must_wait { channel.proceed() } else { Ok(()) }
        },
        &mut |pid| run_runtime_hooks(&plan, &oci_state, pid),
    )?;
    let child = handshake.child.take().expect("a successful handshake leaves the child");
    if let (Some(socket), Some(master)) =
        (&console_socket, handshake.terminal.take_if(|_| console_socket.is_some()))
    {
        handshake::send_terminal(socket, &master)?;
    }

    // Publish the state. From now on the container counts as created.
    if !late_cgroups {
        state.set_process(child.pid).map_err(|error| with_child_error(error, &ours))?;
        state.cgroup = undo.cgroup.as_ref().map(|cgroup| cgroup.paths().clone());
    }
    draft
        .take()
        .expect("the draft is written before the child is ready")
        .publish(&state, &directory)?;

    if let (Mode::Create, Some(path)) = (mode, &pid_file) {
        handshake::write_pid_file(path, child.pid)?;
    }
    if let Some(socket) = &pidfd_socket {
        handshake::send_pidfd(socket, child.pidfd())?;
    }

    // Release the child. If it has failed meanwhile, the next read returns its error.
    ours.send_fds(&[])?;

    if mode == Mode::Run {
        let seccomp_listener = SeccompListener {
            seccomp: state.seccomp.as_ref(),
            pid: child.pid,
            state: lifecycle::oci_state(&state, Status::Creating, child.pid),
        };
        handshake::until_executed(&ours, child.pidfd(), &seccomp_listener)?;
        if let Some(path) = &pid_file {
            handshake::write_pid_file(path, child.pid)?;
        }

        let running = lifecycle::oci_state(&state, Status::Running, child.pid);
        hooks::run_all("poststart", &state.poststart, &running)?;
    }

    undo.armed = false;
    Ok(Created {
        pid: child.pid,
        pidfd: child.release(),
        terminal: handshake.terminal,
        warnings: plan.warnings,
    })
}

/// Replaces [`Error::InitDied`] by the error that the child sent before it died, if any.
fn with_child_error(error: Error, channel: &Channel) -> Error {
    if matches!(error, Error::InitDied { .. })
        && let Ok(Some((ToParent::Failed { text, kind }, _))) = channel.receive_message()
    {
        return Error::Init { text, kind: kind.into() };
    }
    error
}

/// Splits `stdio` into the child's streams and the console socket.
pub(crate) fn child_stdio(
    process: &ProcessPlan,
    stdio: Stdio,
) -> Result<(ChildStdio, Option<OwnedFd>)> {
    let wants_terminal = matches!(stdio, Stdio::Terminal { .. });
    if wants_terminal != process.terminal {
        return Err(Error::config(
            "process.terminal",
            if process.terminal {
                "a terminal is asked for, but other standard streams were given"
            } else {
                "a terminal was given, but none is asked for"
            },
        ));
    }

    Ok(match stdio {
        Stdio::Inherit => (ChildStdio::Inherit, None),
        Stdio::Fds { stdin, stdout, stderr } => (ChildStdio::Fds([stdin, stdout, stderr]), None),
        Stdio::Terminal { console_socket, raw_output } => {
            (ChildStdio::Terminal { raw_output }, console_socket)
        }
    })
}

/// Compiles the seccomp profile, or takes it from the cache.
fn filter(runtime: &Runtime, plan: &Plan) -> Result<Option<Filter>> {
    let Some(profile) = &plan.linux.seccomp else { return Ok(None) };
    let filter = seccomp::prepare(runtime.root(), profile)?;
    if filter.wants_listener && profile.listener_path.as_deref().is_none_or(str::is_empty) {
        return Err(Error::config(
            "linux.seccomp.listenerPath",
            "must be set for a profile with SCMP_ACT_NOTIFY",
        ));
    }
    Ok(Some(filter))
}

/// Creates the container's state directory. The atomic `mkdir(2)` also reserves the ID.
fn make_directory(runtime: &Runtime, id: &str) -> Result<PathBuf> {
    use std::os::unix::fs::DirBuilderExt;

    let directory = runtime.directory(id);
    let mut builder = std::fs::DirBuilder::new();
    builder.mode(0o711);

    let made = match builder.create(&directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(runtime.root())
                .map_err(Error::file("make", runtime.root()))?;
            builder.create(&directory)
        }
        made => made,
    };

    made.map_err(|error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => Error::AlreadyExists { id: id.to_owned() },
        _ => Error::file("make", &directory)(error),
    })?;
    Ok(directory)
}

/// Detects the cgroup hierarchy. A rootless container without limits can do without one.
fn hierarchy(runtime: &Runtime, plan: &Plan) -> Result<Option<Hierarchy>> {
    match Hierarchy::detect() {
        Ok(hierarchy) => Ok(Some(hierarchy)),
        Err(isopod_cgroups::Error::NotMounted)
            if runtime.is_rootless() && plan.linux.resources.is_none() =>
        {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

/// Plans the container's cgroups, without creating them.
fn cgroup(runtime: &Runtime, id: &str, hierarchy: &Hierarchy, plan: &Plan) -> Result<Manager> {
    const PROPERTY: &str = "org.systemd.property.";
    let resources = plan.linux.resources.clone().unwrap_or_default();
    let properties: Vec<(String, String)> = plan
        .spec
        .annotations
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(PROPERTY)?.to_owned(), value.clone())))
        .collect();

    // Only a container with a cgroup namespace and a writable cgroup mount may own its cgroup
    // (`config-linux.md`, "Cgroup ownership"). Without a user namespace, its root already does.
    let delegated = plan.user != UserNamespace::Own
        && plan.isolated(NamespaceKind::Cgroup)
        && plan.mounts.iter().any(|mount| {
            matches!(mount.kind, crate::plan::MountKind::Cgroup) && !mount.options.is_readonly()
        });

    Ok(Manager::plan(
        hierarchy,
        &CgroupConfig {
            id,
            path: plan.linux.cgroups_path.as_deref(),
            resources: &resources,
            driver: if runtime.uses_systemd() { Driver::Systemd } else { Driver::Cgroupfs },
            rootless: runtime.is_rootless(),
            owner: if delegated { plan.host_root() } else { None },
            properties: &properties,
        },
    )?)
}

/// Builds the state of a container that has no process yet.
fn initial_state(
    runtime: &Runtime,
    id: &str,
    plan: &Plan,
    cgroup: Option<&Manager>,
    filter: Option<&Filter>,
) -> State {
    let hooks = plan.spec.hooks.clone().unwrap_or_default();
    let version = if plan.spec.oci_version.is_empty() {
        isopod_oci::runtime::VERSION
    } else {
        &plan.spec.oci_version
    };

    State {
        version: state::VERSION,
        oci_version: version.to_owned(),
        id: id.to_owned(),
        pid: 0,
        start_time: 0,
        created: times::Timestamp::now().rfc3339_nanos(),
        bundle: plan.bundle.clone(),
        rootfs: plan.rootfs.clone(),
        annotations: plan.spec.annotations.clone(),
        owner: rustix::process::geteuid().as_raw(),
        rootless: runtime.is_rootless(),
        cgroup: cgroup.map(|cgroup| cgroup.paths().clone()),
        namespaces: plan
            .new
            .iter()
            .copied()
            .chain(plan.joined.iter().map(|joined| joined.kind))
            .collect(),
        defaults: plan.process.defaults.clone(),
        poststart: hooks.poststart,
        poststop: hooks.poststop,
        seccomp: plan
            .linux
            .seccomp
            .as_ref()
            .zip(filter)
            .map(|(profile, filter)| seccomp::to_state(profile, filter)),
        is_draft: false,
    }
}

/// Returns the address of the start socket, and a descriptor that must stay open while it is used.
///
/// The address goes through `/proc/self/fd`, because `sun_path` holds only 107 bytes.
pub(crate) fn start_address(directory: &Path) -> Result<(OwnedFd, SocketAddrUnix)> {
    use std::os::fd::AsRawFd;
    let flags =
        rustix::fs::OFlags::PATH | rustix::fs::OFlags::DIRECTORY | rustix::fs::OFlags::CLOEXEC;
    let fd = rustix::fs::open(directory, flags, rustix::fs::Mode::empty())
        .map_err(Error::file("open", directory))?;
    let address = SocketAddrUnix::new(format!("/proc/self/fd/{}/{START_SOCKET}", fd.as_raw_fd()))
        .map_err(Error::file("name the socket in", directory))?;
    Ok((fd, address))
}

/// Binds the socket on which a created container waits for `start`.
fn listen(directory: &Path) -> Result<OwnedFd> {
    let failed = || Error::file("listen in", directory);
    let (_fd, address) = start_address(directory)?;
    let socket = rustix::net::socket_with(
        AddressFamily::UNIX,
        SocketType::SEQPACKET,
        SocketFlags::CLOEXEC,
        None,
    )
    .map_err(failed())?;

    rustix::net::bind(&socket, &address).map_err(failed())?;
    rustix::net::listen(&socket, 8).map_err(failed())?;
    Ok(socket)
}

/// Clones the container's process, or the intermediate process.
fn spawn(setup: Setup<'_>, join: &Join, ours: Channel) -> Result<(Child, Channel)> {
    let plan = setup.plan;
    let intermediate = plan.needs_intermediate();
    let flags = match (intermediate, setup.late_cgroups) {
        (true, _) => 0,
        (false, true) => plan.clone_flags() & !init::UNSHARED_BY_CHILD,
        (false, false) => plan.clone_flags(),
    };

    let side = clone::clone(flags, join.clone_into())
        .map_err(Error::system("clone the container's process"))?;
    match side {
        Side::Parent { pid, pidfd } => {
            if setup.late_cgroups {
                move_to_other_cpu(pid);
            }
            Ok((Child::new(pid, pidfd), ours))
        }
        Side::Child(_guard) => {
            // While the child holds this end, it would never notice the parent's death.
            drop(ours);
            if intermediate { run_intermediate(setup, join) } else { init::run(setup, Some(join)) }
        }
    }
}

/// Moves a new child to another CPU. Both processes have work to do, but the kernel often queues
/// the child behind its parent while another CPU idles.
fn move_to_other_cpu(pid: i32) {
    let Ok(allowed) = sched_getaffinity(None) else { return };
    let mut others = allowed;
    others.unset(sched_getcpu());

    if others.count() > 0 {
        let pid = Pid::from_raw(pid);
        // If the child cannot be moved, it only starts later.
        let _ = sched_setaffinity(pid, &others);
        let _ = sched_setaffinity(pid, &allowed);
    }
}

/// Runs the intermediate process: joins namespaces, then clones the container's process.
///
/// `setns(2)` on a PID namespace affects only later children, hence the second clone. With
/// `CLONE_PARENT` the new process is a child of the runtime, which can reap it.
fn run_intermediate(setup: Setup<'_>, join: &Join) -> ! {
    let result = join_namespaces(&setup, join).and_then(|()| {
        clone::clone(clone::SIBLING | setup.plan.clone_flags() & !clone::NEW_USER, None)
            .map_err(Error::system("clone the container's process"))
    });

    let sent = match result {
        Ok(Side::Child(_guard)) => init::run(setup, None),
        Ok(Side::Parent { pid, .. }) => setup.channel.send_message(&ToParent::Final { pid }, None),
        Err(error) => setup.channel.send_message(&ToParent::failed(&error), None),
    };
    clone::exit_now(i32::from(sent.is_err()))
}

/// Enters the cgroups and the existing namespaces, and creates the user namespace.
fn join_namespaces(setup: &Setup<'_>, join: &Join) -> Result<()> {
    let plan = setup.plan;
    join.enter()?;

    let (user, others): (Vec<_>, Vec<_>) =
        plan.joined.iter().partition(|joined| joined.kind == NamespaceKind::User);
    // `setns(2)` needs `CAP_SYS_ADMIN` in the user namespace that owns the target. So the host's
    // namespaces can be joined only before the container's user namespace, and for an unprivileged
    // caller those of that user namespace only after it. Like runc, try both.
    let mut later = Vec::new();
    for joined in others {
        if let Err(error) = init::enter_namespace(joined) {
            if user.is_empty() {
                return Err(error);
            }
            later.push(joined);
        }
    }

    for joined in &user {
        init::enter_namespace(joined)?;
    }

    // The ID maps are written from the parent, which has the privileges for it.
    if plan.user == UserNamespace::New {
        clone::unshare(clone::NEW_USER).map_err(Error::system("make a user namespace"))?;
        setup.channel.send_message(&ToParent::Map, None)?;
        if !setup.channel.wait_to_proceed()? {
            return Err(init::parent_exited());
        }
    } else if !user.is_empty() {
        init::become_root_if_mapped()?;
    }

    later.into_iter().try_for_each(init::enter_namespace)
}

/// Sets `oom_score_adj` from the parent, because lowering it needs `CAP_SYS_RESOURCE` on the host.
pub(crate) fn set_oom_score(proc: &ProcFs, pid: i32, score: Option<i32>) -> Result<()> {
    match score {
        Some(score) => proc.write(&format!("{pid}/oom_score_adj"), score.to_string().as_bytes()),
        None => Ok(()),
    }
}

/// Runs the hooks of the runtime's namespaces, in the order of `runtime.md`, "Lifecycle".
fn run_runtime_hooks(plan: &Plan, state: &isopod_oci::runtime::State, pid: i32) -> Result<()> {
    let Some(hooks) = &plan.spec.hooks else { return Ok(()) };
    let state = isopod_oci::runtime::State { pid: Some(pid), ..state.clone() };
    hooks::run_all("prestart", &hooks.prestart, &state)?;
    hooks::run_all("createRuntime", &hooks.create_runtime, &state)
}
