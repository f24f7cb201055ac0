//! The commands and their flags, as data: what the parser accepts and the help shows.

use crate::commands;
use crate::error::Error;
use crate::globals::Globals;
use crate::parse::Invocation;

/// The type of a flag's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Nothing, or `=true` and `=false`.
    Switch,
    /// One value; the last one counts.
    Value,
    /// One value each time; all of them count.
    List,
}

/// A flag.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flag {
    pub(crate) name: &'static str,
    pub(crate) short: Option<&'static str>,
    pub(crate) kind: Kind,
    pub(crate) usage: &'static str,
    /// Accepted, but not shown.
    pub(crate) hidden: bool,
}

/// The number of arguments that a command takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Count {
    Exactly(usize),
    AtLeast(usize),
    Between(usize, usize),
}

/// A command's implementation.
pub(crate) type Action = fn(&Invocation, &Globals) -> Result<i32, Error>;

/// A command.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) name: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) arguments: &'static str,
    pub(crate) description: &'static str,
    pub(crate) flags: &'static [Flag],
    pub(crate) count: Count,
    /// Whether what follows the container's id is not ours to read.
    pub(crate) stops_after_id: bool,
    /// Whether a process of ours gets into the container, where our own file must be out of
    /// reach (CVE-2019-5736).
    pub(crate) enters_container: bool,
    pub(crate) action: Action,
}

const fn flag(name: &'static str, kind: Kind, usage: &'static str) -> Flag {
    Flag { name, short: None, kind, usage, hidden: false }
}

const fn short(name: &'static str, short: &'static str, kind: Kind, usage: &'static str) -> Flag {
    Flag { name, short: Some(short), kind, usage, hidden: false }
}

const fn hidden(name: &'static str, kind: Kind) -> Flag {
    Flag { name, short: None, kind, usage: "", hidden: true }
}

use Kind::{List, Switch, Value};

/// Flags that every command takes, before and after its name.
pub(crate) const GLOBAL: &[Flag] = &[
    flag("debug", Switch, "enable debug logging"),
    flag("log", Value, "write the log to this file (default: standard error)"),
    flag("log-format", Value, "log format: text or json (default: \"text\")"),
    flag("root", Value, "directory that holds container state, preferably on a tmpfs"),
    flag(
        "systemd-cgroup",
        Switch,
        "manage cgroups through systemd; cgroupsPath is then \"slice:prefix:name\", such as \"system.slice:isopod:434234\"",
    ),
    flag(
        "rootless",
        Value,
        "tolerate cgroups that cannot be written: true, false or auto (default: \"auto\")",
    ),
    hidden("criu", Value),
];

const BUNDLE: Flag =
    short("bundle", "b", Value, "bundle directory (default: the working directory)");
const CONSOLE_SOCKET: Flag = flag("console-socket", Value, "Unix socket to send the pty master to");
const PIDFD_SOCKET: Flag =
    flag("pidfd-socket", Value, "Unix socket to send a pidfd of the process to");
const PID_FILE: Flag = flag("pid-file", Value, "write the PID of the process to this file");
const NO_PIVOT: Flag =
    flag("no-pivot", Switch, "enter the rootfs without pivot_root, which fails on an initramfs");
const NO_NEW_KEYRING: Flag = flag(
    "no-new-keyring",
    Switch,
    "leave the container in the session keyring of the calling process",
);
const PRESERVE_FDS: Flag = flag(
    "preserve-fds",
    Value,
    "let the container inherit N more descriptors after stdio and $LISTEN_FDS (default: 0)",
);
const DETACH: Flag = short("detach", "d", Switch, "detach from the container's process");
const FORMAT: Flag =
    short("format", "f", Value, "output format: table or json (default: \"table\")");

const CREATE_FLAGS: &[Flag] =
    &[BUNDLE, CONSOLE_SOCKET, PIDFD_SOCKET, PID_FILE, NO_PIVOT, NO_NEW_KEYRING, PRESERVE_FDS];

const RUN_FLAGS: &[Flag] = &[
    BUNDLE,
    CONSOLE_SOCKET,
    PIDFD_SOCKET,
    DETACH,
    flag("keep", Switch, "keep the container once its process has exited"),
    PID_FILE,
    flag("no-subreaper", Switch, "do not become a subreaper for orphaned processes"),
    NO_PIVOT,
    NO_NEW_KEYRING,
    PRESERVE_FDS,
];

const EXEC_FLAGS: &[Flag] = &[
    CONSOLE_SOCKET,
    PIDFD_SOCKET,
    flag("cwd", Value, "working directory of the process"),
    short("env", "e", List, "set environment variables"),
    short("tty", "t", Switch, "allocate a pseudo-TTY"),
    short("user", "u", Value, "UID (format: <uid>[:<gid>])"),
    short("additional-gids", "g", List, "additional gids"),
    short("process", "p", Value, "path to the process.json"),
    DETACH,
    PID_FILE,
    flag("process-label", Value, "SELinux label of the process"),
    flag("apparmor", Value, "AppArmor profile of the process"),
    flag("no-new-privs", Switch, "set no_new_privs on the process"),
    short("cap", "c", List, "grant the process this capability"),
    PRESERVE_FDS,
    flag("cgroup", List, "existing sub-cgroup to join, as [<controller>:]<cgroup>"),
    flag("ignore-paused", Switch, "proceed even if the container is paused"),
    hidden("no-subreaper", Switch),
];

const UPDATE_FLAGS: &[Flag] = &[
    short(
        "resources",
        "r",
        Value,
        "read the limits as linux.resources JSON from this file ('-': standard input), ignoring all other options",
    ),
    flag("blkio-weight", Value, "relative block I/O weight, 10 to 1000 (default: 0)"),
    flag("cpu-period", Value, "CFS period in microseconds (0: the system default)"),
    flag("cpu-quota", Value, "CPU time per CFS period, in microseconds"),
    flag("cpu-burst", Value, "unused quota that may be saved up for bursts, in microseconds"),
    flag("cpu-share", Value, "relative CPU weight, in shares"),
    flag("cpu-rt-period", Value, "real-time period in microseconds (0: the system default)"),
    flag("cpu-rt-runtime", Value, "real-time CPU time per period, in microseconds"),
    flag("cpuset-cpus", Value, "CPU(s) to use"),
    flag("cpuset-mems", Value, "Memory node(s) to use"),
    hidden("kernel-memory", Value),
    hidden("kernel-memory-tcp", Value),
    flag("memory", Value, "Memory limit (in bytes)"),
    flag("cpu-idle", Value, "1 schedules the cgroup as SCHED_IDLE, 0 normally"),
    flag("memory-reservation", Value, "soft memory limit in bytes"),
    flag("memory-swap", Value, "limit on memory plus swap (-1: unlimited swap)"),
    flag("pids-limit", Value, "limit on the number of tasks (default: 0)"),
    flag("l3-cache-schema", Value, "L3 cache allocation schema (Intel RDT/CAT)"),
    flag("mem-bw-schema", Value, "memory bandwidth allocation schema (Intel RDT/MBA)"),
];

/// Flags of `checkpoint` and `restore`, which are refused whatever they say.
const CHECKPOINT_FLAGS: &[Flag] = &[
    flag("image-path", Value, "directory of the CRIU images"),
    flag("work-path", Value, "directory for CRIU's logs and temporary files"),
    flag("parent-path", Value, "directory of the images of an earlier pre-dump"),
    flag("leave-running", Switch, "do not stop the container after the checkpoint"),
    flag("tcp-established", Switch, "allow open tcp connections"),
    hidden("tcp-skip-in-flight", Switch),
    hidden("link-remap", Switch),
    hidden("ext-unix-sk", Switch),
    hidden("shell-job", Switch),
    hidden("lazy-pages", Switch),
    hidden("status-fd", Value),
    hidden("page-server", Value),
    hidden("file-locks", Switch),
    hidden("pre-dump", Switch),
    hidden("manage-cgroups-mode", Value),
    hidden("empty-ns", List),
    hidden("auto-dedup", Switch),
    hidden("bundle", Value),
    hidden("b", Value),
    hidden("detach", Switch),
    hidden("d", Switch),
    hidden("pid-file", Value),
    hidden("console-socket", Value),
    hidden("no-pivot", Switch),
    hidden("no-subreaper", Switch),
    hidden("lsm-profile", Value),
    hidden("lsm-mount-context", Value),
];

const ID: &str = "<container-id>";

/// All commands, in the order of the help.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "checkpoint",
        summary: "checkpoint a running container",
        arguments: ID,
        description: "Not supported: the command exists so that callers get a clear error.",
        flags: CHECKPOINT_FLAGS,
        count: Count::AtLeast(0),
        stops_after_id: false,
        enters_container: false,
        action: commands::checkpoint,
    },
    Command {
        name: "create",
        summary: "create a container",
        arguments: ID,
        description: "Creates a container from a bundle, a directory with a file \"config.json\" and a root\nfilesystem. Its process waits until the start command. The id must be unique among\nthe containers of the same --root.",
        flags: CREATE_FLAGS,
        count: Count::Exactly(1),
        stops_after_id: false,
        enters_container: true,
        action: commands::create,
    },
    Command {
        name: "delete",
        summary: "remove a container and free its resources",
        arguments: ID,
        description: "",
        flags: &[short("force", "f", Switch, "kill a running container with SIGKILL first")],
        count: Count::Exactly(1),
        stops_after_id: false,
        enters_container: false,
        action: commands::delete,
    },
    Command {
        name: "events",
        summary: "stream a container's OOM events and resource usage",
        arguments: ID,
        description: "Prints one line of JSON for each event, and statistics at every --interval.",
        flags: &[
            flag("interval", Value, "time between statistics (default: 5s)"),
            flag("stats", Switch, "print the statistics once"),
        ],
        count: Count::Exactly(1),
        stops_after_id: false,
        enters_container: false,
        action: commands::events,
    },
    Command {
        name: "exec",
        summary: "run another process in a container",
        arguments: "<container-id> <command> [command options]  || -p process.json <container-id>",
        description: "",
        flags: EXEC_FLAGS,
        count: Count::AtLeast(1),
        stops_after_id: true,
        enters_container: true,
        action: commands::exec,
    },
    Command {
        name: "kill",
        summary: "signal a container's init process (default: SIGTERM)",
        arguments: "<container-id> [signal]",
        description: "",
        flags: &[short("all", "a", Switch, "signal every process of the container")],
        count: Count::Between(1, 2),
        stops_after_id: false,
        enters_container: false,
        action: commands::kill,
    },
    Command {
        name: "list",
        summary: "lists containers started with the given root",
        arguments: "",
        description: "",
        flags: &[FORMAT, short("quiet", "q", Switch, "display only container IDs")],
        count: Count::Exactly(0),
        stops_after_id: false,
        enters_container: false,
        action: commands::list,
    },
    Command {
        name: "pause",
        summary: "freeze a container's processes",
        arguments: ID,
        description: "",
        flags: &[],
        count: Count::Exactly(1),
        stops_after_id: false,
        enters_container: false,
        action: commands::pause,
    },
    Command {
        name: "ps",
        summary: "list a container's processes",
        arguments: "<container-id> [ps options]",
        description: "",
        flags: &[FORMAT],
        count: Count::AtLeast(1),
        stops_after_id: true,
        enters_container: false,
        action: commands::ps,
    },
    Command {
        name: "restore",
        summary: "restore a checkpointed container",
        arguments: ID,
        description: "Not supported: the command exists so that callers get a clear error.",
        flags: CHECKPOINT_FLAGS,
        count: Count::AtLeast(0),
        stops_after_id: false,
        enters_container: false,
        action: commands::restore,
    },
    Command {
        name: "resume",
        summary: "thaw a paused container",
        arguments: ID,
        description: "",
        flags: &[],
        count: Count::Exactly(1),
        stops_after_id: false,
        enters_container: false,
        action: commands::resume,
    },
    Command {
        name: "run",
        summary: "create and run a container",
        arguments: ID,
        description: "Creates a container from a bundle and starts it. Without --detach the command stays in\nthe foreground, forwards signals, and exits with the status of the process.",
        flags: RUN_FLAGS,
        count: Count::Exactly(1),
        stops_after_id: false,
        enters_container: true,
        action: commands::run_container,
    },
    Command {
        name: "spec",
        summary: "create a new specification file",
        arguments: "",
        description: "Writes a file \"config.json\" to start from: a shell in a root filesystem \"rootfs\",\nread-only, with a terminal and few privileges.",
        flags: &[
            short("bundle", "b", Value, "bundle directory"),
            flag("rootless", Switch, "write a configuration that needs no root privileges"),
        ],
        count: Count::Exactly(0),
        stops_after_id: false,
        enters_container: false,
        action: commands::spec,
    },
    Command {
        name: "start",
        summary: "start the process of a created container",
        arguments: ID,
        description: "",
        flags: &[],
        count: Count::Exactly(1),
        stops_after_id: false,
        enters_container: false,
        action: commands::start,
    },
    Command {
        name: "state",
        summary: "print a container's state as JSON",
        arguments: ID,
        description: "",
        flags: &[],
        count: Count::Exactly(1),
        stops_after_id: false,
        enters_container: false,
        action: commands::state,
    },
    Command {
        name: "update",
        summary: "update container resource constraints",
        arguments: ID,
        description: "Limits that are not specified keep their values.",
        flags: UPDATE_FLAGS,
        count: Count::Exactly(1),
        stops_after_id: false,
        enters_container: false,
        action: commands::update,
    },
    Command {
        name: "features",
        summary: "show the enabled features",
        arguments: "",
        description: "Prints the document that features.md of the runtime specification describes.",
        flags: &[],
        count: Count::Exactly(0),
        stops_after_id: false,
        enters_container: false,
        action: commands::features,
    },
];

/// The command of a name.
pub(crate) fn command(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| command.name == name)
}
