//! The code that runs in the container's process between `clone3(2)` and `execve(2)`.
//!
//! The process is a copy of the runtime, single-threaded, so this is plain Rust code that may
//! allocate. It must not return into the runtime's own code and must not run destructors that
//! act for the parent: [`run`] ends in the program or in `_exit(2)`.

pub(crate) mod attach;
pub(crate) mod cgroup_mount;
pub(crate) mod console;
mod copy_up;
mod devices;
mod namespaces;
mod paths;
pub(crate) mod process;
mod program;
mod rootfs;
mod wait;

use std::cell::Cell;
use std::convert::Infallible;
use std::os::fd::OwnedFd;

use isopod_cgroups::{Hierarchy, Join, Manager};
use isopod_oci::runtime::{NamespaceKind, State};
use isopod_sys::clone;

use crate::channel::{Channel, ToParent};
use crate::error::{Error, Result};
use crate::plan::{Plan, UserNamespace, every_cpu};
use crate::procfs::ProcFs;
use crate::seccomp::Filter;

pub(crate) use namespaces::{
    become_root, become_root_if_mapped, enter as enter_namespace, flag as namespace_flag,
};

/// The standard streams that the child is to use.
#[derive(Debug)]
pub(crate) enum ChildStdio {
    Inherit,
    Fds([OwnedFd; 3]),
    Terminal { raw_output: bool },
}

/// The child's inputs, prepared by the parent before the clone.
pub(crate) struct Setup<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) id: &'a str,
    pub(crate) channel: Channel,
    /// Whether the child first waits for the parent, which writes its ID maps or attaches it to its
    /// cgroups.
    pub(crate) must_wait: bool,
    /// Whether the parent creates the cgroups while the child sets itself up. It then sends the
    /// descriptors through which the child joins them.
    pub(crate) late_cgroups: bool,
    pub(crate) stdio: ChildStdio,
    pub(crate) proc: &'a ProcFs,
    pub(crate) hierarchy: Option<&'a Hierarchy>,
    /// The cgroup mount's tree, if the parent built it.
    pub(crate) cgroup_tree: Cell<Option<OwnedFd>>,
    pub(crate) cgroup: Option<&'a Manager>,
    /// A detached mount of the root file system.
    pub(crate) rootfs: Option<OwnedFd>,
    pub(crate) filter: Option<&'a Filter>,
    /// The socket on which to wait for `start`. Without it, the program runs at once.
    pub(crate) start: Option<OwnedFd>,
    pub(crate) preserve_fds: u32,
    pub(crate) no_pivot: bool,
    pub(crate) new_keyring: bool,
    /// The state for hooks. The child fills in the status and PID.
    pub(crate) state: State,
}

/// The namespaces that a child with late cgroups unshares itself, instead of being cloned into.
/// They are slow to create, above all the network's, and the parent can work meanwhile.
pub(crate) const UNSHARED_BY_CHILD: u64 =
    clone::NEW_NETWORK | clone::NEW_MOUNT | clone::NEW_IPC | clone::NEW_UTS;

/// Sets up the container's process and executes its program. `join` has the cgroups to enter.
pub(crate) fn run(mut setup: Setup<'_>, join: Option<&Join>) -> ! {
    let Err(error) = prepare(&mut setup, join);
    // If the parent has exited, nobody is left to report to.
    let _ = setup.channel.write_message(&ToParent::failed(&error));
    clone::exit_now(1)
}

/// Runs the setup, in the order that the kernel and the OCI lifecycle require.
fn prepare(setup: &mut Setup<'_>, join: Option<&Join>) -> Result<Infallible> {
    let plan = setup.plan;

    // Enter the cgroups first, so that the setup is charged to the container.
    if let Some(join) = join {
        join.enter()?;
    }
    if setup.must_wait && !setup.channel.wait_to_proceed()? {
        return Err(parent_exited());
    }

    // Complete the namespaces.
    if setup.late_cgroups {
        clone::unshare(plan.clone_flags() & UNSHARED_BY_CHILD)
            .map_err(Error::system("make the container's namespaces"))?;
    }
    if !plan.needs_intermediate() {
        for joined in &plan.joined {
            namespaces::enter(joined)?;
        }
    }

    // This comes before the change of user, which takes away access to `/proc/self`.
    namespaces::set_clocks(plan)?;
    if plan.user == UserNamespace::New {
        become_root(&plan.linux)?;
    }

    // A cgroup namespace is rooted at the cgroups that the process is in when it is created
    // (`cgroup_namespaces(7)`). With late cgroups, `join_late_cgroups` creates it.
    if !setup.late_cgroups {
        namespaces::unshare_cgroups(plan)?;
    }

    if setup.new_keyring {
        namespaces::new_session_keyring(setup.id)?;
    }
    if plan.is_new(NamespaceKind::Network) {
        isopod_sys::loopback::bring_up()
            .map_err(Error::system("bring up the loopback interface"))?;
    }
    namespaces::set_names(plan)?;

    // Mount everything and change the root. Sysctls go through the verified procfs, because the
    // container's `/proc/sys` may be read-only by now.
    let root = rootfs::prepare(setup)?;
    for sysctl in &plan.sysctls {
        setup.proc.write(&sysctl.path, sysctl.value.as_bytes())?;
    }

    // The terminal needs the container's devpts, and `/dev/console` needs a writable `/dev`. So it
    // comes after the mounts, and before they are made read-only.
    let terminal = match setup.stdio {
        ChildStdio::Terminal { raw_output } => {
            Some(console::open(&root, plan.process.console_size, raw_output)?)
        }
        _ => None,
    };
    if let Some((master, slave)) = &terminal {
        setup.channel.send_message(&ToParent::Terminal, Some(std::os::fd::AsFd::as_fd(master)))?;
        if plan.isolated(NamespaceKind::Mount) {
            console::mount(&root, slave)?;
        }
    }
    rootfs::finish(setup, &root)?;

    rustix::thread::sched_setaffinity(None, &every_cpu())
        .map_err(Error::system("set the CPU affinity"))?;
    process::run(setup, terminal.map(|(_, slave)| slave))
}

/// Waits for late cgroups and joins them. Does nothing if there are none, or when called again.
///
/// Call it before anything that shows the cgroups, runs a program or uses much memory.
pub(crate) fn join_late_cgroups(setup: &mut Setup<'_>) -> Result<()> {
    let Some(cgroup) = setup.cgroup.filter(|_| std::mem::take(&mut setup.late_cgroups)) else {
        return Ok(());
    };

    let Some(descriptors) = setup.channel.receive_fds()? else { return Err(parent_exited()) };
    cgroup.join_by(descriptors).enter()?;

    let Some(mut tree) = setup.channel.receive_fds()? else { return Err(parent_exited()) };
    setup.cgroup_tree.set(tree.pop());
    namespaces::unshare_cgroups(setup.plan)
}

/// Returns the error with which the child exits if the parent dies during the setup.
pub(crate) fn parent_exited() -> Error {
    Error::system("prepare the container")(std::io::Error::other("the runtime is gone"))
}
