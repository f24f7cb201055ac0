//! `unshare`, `nsenter`: programs in namespaces of their own, and in those of others.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};

use isobox_applet::{Applet, Context, Error, Reason, Result, Spec, Status, number, program};
use isopod_sys::caught::{self, Action};
use isopod_sys::clone::{
    NEW_CGROUP, NEW_IPC, NEW_MOUNT, NEW_NETWORK, NEW_PID, NEW_TIME, NEW_USER, NEW_UTS,
    enter_namespaces, exit_now,
};
use isopod_sys::spawn::{Fork, fork};
use rustix::io::Errno;
use rustix::mount::{MountFlags, MountPropagationFlags, mount, mount_bind, mount_change};
use rustix::process::{chdir, chroot, fchdir, getegid, geteuid};

use crate::starting::{outcome, set_ids};

/// A kind of namespace: letter on command lines, flag, name below `/proc/PID/ns`.
struct Kind {
    letter: char,
    flag: u64,
    name: &'static str,
}

const fn kind(letter: char, flag: u64, name: &'static str) -> Kind {
    Kind { letter, flag, name }
}

/// In the order in which they are entered: rights over the others may come from the first.
const KINDS: [Kind; 8] = [
    kind('U', NEW_USER, "user"),
    kind('C', NEW_CGROUP, "cgroup"),
    kind('i', NEW_IPC, "ipc"),
    kind('u', NEW_UTS, "uts"),
    kind('n', NEW_NETWORK, "net"),
    kind('p', NEW_PID, "pid"),
    kind('T', NEW_TIME, "time"),
    kind('m', NEW_MOUNT, "mnt"),
];

/// The `unshare` applet, which runs a program in new namespaces.
pub(crate) const UNSHARE: Applet = Applet::new(
    "unshare",
    unshare,
    "[-muinpUCTfrc] [-R DIR] [-w DIR] [PROGRAM [ARGUMENT]...]\n\n\
     Run a program (default: the shell) in new namespaces\n\n\
     \t-m, --mount[=FILE]\tMount namespace\n\
     \t-u, --uts[=FILE]\tUTS namespace (host name)\n\
     \t-i, --ipc[=FILE]\tIPC namespace\n\
     \t-n, --net[=FILE]\tNetwork namespace\n\
     \t-p, --pid[=FILE]\tPID namespace (for children of PROGRAM)\n\
     \t-U, --user[=FILE]\tUser namespace\n\
     \t-C, --cgroup[=FILE]\tCgroup namespace\n\
     \t-T, --time[=FILE]\tTime namespace\n\
     \t\tWith FILE, a bind mount makes the namespace persistent\n\
     \t-f\tFork before running PROGRAM; with -p it becomes PID 1\n\
     \t-r, -c\tMap the current user to root, or to the same ID\n\
     \t--map-users=INNER,OUTER,COUNT, --map-groups=...\n\
     \t--mount-proc[=DIR]\tMount a new procfs (default DIR: /proc)\n\
     \t--propagation slave|shared|private|unchanged\n\
     \t--setgroups allow|deny\n\
     \t--kill-child[=SIGNAL]\tSignal PROGRAM when unshare exits\n\
     \t-R DIR\tRoot directory\n\
     \t-w DIR\tWorking directory\n\
     \t-S UID, -G GID\tUser and group",
);

const UNSHARE_SPEC: Spec = Spec::new(
    "+muinpUCTfrcR:w:S:G:",
    "mount=?:m uts=?:u ipc=?:i net=?:n pid=?:p user=?:U cgroup=?:C time=?:T fork:f \
     map-root-user:r map-current-user:c map-users= map-groups= mount-proc=? propagation= \
     setgroups= kill-child=? root=:R wd=:w setuid=:S setgid=:G",
);
const OPT_MAP_USERS: char = UNSHARE_SPEC.long_only("map-users");
const OPT_MAP_GROUPS: char = UNSHARE_SPEC.long_only("map-groups");
const OPT_MOUNT_PROC: char = UNSHARE_SPEC.long_only("mount-proc");
const OPT_PROPAGATION: char = UNSHARE_SPEC.long_only("propagation");
const OPT_SETGROUPS: char = UNSHARE_SPEC.long_only("setgroups");
const OPT_KILL_CHILD: char = UNSHARE_SPEC.long_only("kill-child");

#[derive(Default)]
struct Plan {
    flags: u64,
    /// The files at which namespaces are made persistent.
    files: Vec<(&'static Kind, OsString)>,
    /// Lines of `uid_map` and `gid_map`.
    users: Option<String>,
    groups: Option<String>,
    set_groups: Option<String>,
    proc: Option<OsString>,
    propagation: Option<MountPropagationFlags>,
    root: Option<OsString>,
    directory: Option<OsString>,
    uid: Option<u32>,
    gid: Option<u32>,
    dies_with_parent: Option<i32>,
}

fn unshare(cx: &mut Context<'_>) -> Result<Status> {
    let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
    let mut plan = Plan { propagation: Some(private), ..Plan::default() };
    let mut forks = false;
    let uid = geteuid().as_raw();
    let gid = getegid().as_raw();
    let mut arguments = cx.parse(&UNSHARE_SPEC);
    while let Some(option) = arguments.next()? {
        if let Some(kind) = KINDS.iter().find(|kind| kind.letter == option) {
            plan.flags |= kind.flag;
            plan.files.extend(arguments.optional_value().map(|file| (kind, file)));
            continue;
        }
        match option {
            'f' => forks = true,
            'r' | 'c' => {
                let inner = |own: u32| if option == 'r' { 0 } else { own };
                plan.flags |= NEW_USER;
                plan.users = Some(format!("{} {uid} 1", inner(uid)));
                plan.groups = Some(format!("{} {gid} 1", inner(gid)));
            }
            OPT_MAP_USERS => {
                (plan.flags, plan.users) = (plan.flags | NEW_USER, Some(map(&arguments.text()?)?))
            }
            OPT_MAP_GROUPS => {
                (plan.flags, plan.groups) = (plan.flags | NEW_USER, Some(map(&arguments.text()?)?))
            }
            OPT_MOUNT_PROC => {
                plan.flags |= NEW_MOUNT;
                plan.proc = Some(arguments.optional_value().unwrap_or_else(|| "/proc".into()));
            }
            OPT_PROPAGATION => plan.propagation = propagation(&arguments.text()?)?,
            OPT_SETGROUPS => {
                let text = arguments.text()?;
                if !["allow", "deny"].contains(&text.as_str()) {
                    return Err(Error::usage("--setgroups must be allow or deny"));
                }
                plan.set_groups = Some(text);
            }
            OPT_KILL_CHILD => {
                let signal = arguments.optional_value();
                let signal = signal.map(|name| crate::signals::parse(&name.to_string_lossy()));
                forks = true;
                plan.dies_with_parent = Some(signal.transpose()?.unwrap_or(9));
            }
            'R' => plan.root = Some(arguments.value()),
            'w' => plan.directory = Some(arguments.value()),
            'S' => plan.uid = Some(id(&arguments.value())?),
            'G' => plan.gid = Some(id(&arguments.value())?),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words = or_shell(cx, arguments.operands());
    plan.run(cx, &words, forks)
}

fn id(text: &OsStr) -> Result<u32> {
    u32::try_from(number::unsigned(text)?).map_err(|_| number::invalid(text))
}

fn or_shell(cx: &Context<'_>, words: Vec<OsString>) -> Vec<OsString> {
    if words.is_empty() {
        return vec![cx.variables.get("SHELL").unwrap_or_else(|| "/bin/sh".into())];
    }
    words
}

/// `INNER,OUTER,COUNT` as the kernel reads it.
fn map(text: &str) -> Result<String> {
    let parts: Vec<&str> = text.split([',', ':']).collect();
    if parts.len() == 3 && parts.iter().all(|part| part.parse::<u32>().is_ok()) {
        return Ok(parts.join(" "));
    }
    Err(Error::usage(format!("expected INNER,OUTER,COUNT instead of '{text}'")))
}

fn propagation(text: &str) -> Result<Option<MountPropagationFlags>> {
    let flags = match text {
        "unchanged" => return Ok(None),
        "private" => MountPropagationFlags::PRIVATE,
        "shared" => MountPropagationFlags::SHARED,
        "slave" => MountPropagationFlags::DOWNSTREAM,
        _ => return Err(Error::usage(format!("unknown propagation '{text}'"))),
    };
    Ok(Some(flags | MountPropagationFlags::REC))
}

fn write(path: &str, text: &str) -> Result<()> {
    std::fs::write(path, text).map_err(|error| Error::path(path, error))
}

/// One process tells another to go on by closing its end.
struct Gate {
    reader: std::io::PipeReader,
    writer: std::io::PipeWriter,
}

impl Gate {
    fn new() -> Result<Self> {
        let pipe = std::io::pipe().map_err(|error| Error::path("pipe", error))?;
        Ok(Self { reader: pipe.0, writer: pipe.1 })
    }

    fn wait(self) {
        drop(self.writer);
        let mut byte = [0];
        // A byte, the end of the pipe and an error all end the wait.
        isobox_applet::read(self.reader.as_fd(), &mut byte).ok();
    }
}

fn no_process(error: std::io::Error) -> Error {
    Error::doing("can't create", "a process", error)
}

impl Plan {
    fn run(&self, cx: &mut Context<'_>, words: &[OsString], forks: bool) -> Result<Status> {
        // Who keeps namespaces by files must stay in the old mounts.
        let keeper = if self.files.is_empty() { None } else { Some(self.start_keeper(cx)?) };
        isopod_sys::clone::unshare(self.flags).map_err(|error| {
            Error::status(
                format!("unshare({:#x}): {}", self.flags, isobox_applet::errno_text(&error)),
                1,
            )
        })?;
        self.map_ids()?;
        if !forks {
            if let Some((gate, keeper)) = keeper {
                drop(gate);
                check(outcome(keeper))?;
            }
            return Err(self.enter(cx, words));
        }
        let start = Gate::new()?;
        match fork().map_err(no_process)? {
            Fork::Child(_guard) => {
                if let Some(signal) = self.dies_with_parent {
                    let signal = rustix::process::Signal::from_named_raw(signal);

                    // This fails only for an invalid signal.
                    rustix::process::set_parent_process_death_signal(signal).ok();
                }
                if let Some((gate, _)) = keeper {
                    drop(gate);
                }
                start.wait();
                let error = self.enter(cx, words);
                cx.warn(&error);
                exit_now(status_of(&error).into())
            }
            Fork::Parent(child) => {
                // What the terminal sends is for the program, whose end is waited for.
                caught::set_action(2, Action::Ignore).ok();
                if self.dies_with_parent.is_none() {
                    // This fails only for a signal that cannot be ignored.
                    caught::set_action(15, Action::Ignore).ok();
                }
                let kept = keeper.map_or(Ok(()), |(gate, keeper)| {
                    drop(gate);
                    check(outcome(keeper))
                });
                drop(start);
                let status = outcome(child);
                kept.map(|()| status)
            }
        }
    }

    /// A process that binds this one's new namespaces to files, once it is signalled.
    fn start_keeper(&self, cx: &mut Context<'_>) -> Result<(Gate, i32)> {
        let gate = Gate::new()?;
        let own = std::process::id();
        match fork().map_err(no_process)? {
            Fork::Parent(child) => Ok((gate, child)),
            Fork::Child(_guard) => {
                gate.wait();
                let mut status = 0;
                for (kind, file) in &self.files {
                    // A namespace of processes is that of the children.
                    let name = if kind.flag == NEW_PID { "pid_for_children" } else { kind.name };
                    let source = format!("/proc/{own}/ns/{name}");
                    // If the file cannot be created, the mount below reports it.
                    File::options().append(true).create(true).open(file).ok();
                    if let Err(errno) = mount_bind(&source, file) {
                        cx.warn(&Error::doing("can't bind-mount the namespace at", file, errno));
                        status = 1;
                    }
                }
                exit_now(status)
            }
        }
    }

    fn map_ids(&self) -> Result<()> {
        // Who may not set groups everywhere must give that up before mapping one.
        let unprivileged = self.groups.is_some() && self.set_groups.is_none();
        let set_groups = self.set_groups.as_deref().or(unprivileged.then_some("deny"));
        if let Some(text) = set_groups {
            write("/proc/self/setgroups", text)?;
        }
        for (path, map) in
            [("/proc/self/uid_map", &self.users), ("/proc/self/gid_map", &self.groups)]
        {
            if let Some(map) = map {
                write(path, map)?;
            }
        }
        Ok(())
    }

    /// Does what has to be done within, and becomes the program; returns only if that fails.
    fn enter(&self, cx: &mut Context<'_>, words: &[OsString]) -> Error {
        match self.prepare() {
            Ok(()) => program::execute(cx, words, None),
            Err(error) => error,
        }
    }

    fn prepare(&self) -> Result<()> {
        if self.flags & NEW_MOUNT != 0
            && let Some(flags) = self.propagation
        {
            mount_change("/", flags)
                .map_err(|errno| Error::path("can't change propagation", errno))?;
        }
        if let Some(root) = &self.root {
            chroot(root)
                .and_then(|()| chdir("/"))
                .map_err(|errno| Error::doing("can't change root directory to", root, errno))?;
        }
        if let Some(target) = &self.proc {
            let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
            // What is mounted there stays as it is for those who see it from elsewhere.
            mount_change(target, MountPropagationFlags::PRIVATE | MountPropagationFlags::REC).ok();
            mount("proc", target, "proc", flags, None)
                .map_err(|errno| Error::doing("can't mount", target, errno))?;
        }
        if let Some(directory) = &self.directory {
            chdir(directory)
                .map_err(|errno| Error::doing("can't change directory to", directory, errno))?;
        }
        become_ids(self.uid, self.gid)
    }
}

fn check(status: Status) -> Result<()> {
    if status == Status::SUCCESS { Ok(()) } else { Err(Error::silent(1)) }
}

fn status_of(error: &Error) -> u8 {
    match error.reason() {
        Reason::Status(_, status) | Reason::Silent(status) => *status,
        _ => 1,
    }
}

fn become_ids(uid: Option<u32>, gid: Option<u32>) -> Result<()> {
    if gid.is_some() {
        // Not allowed where setgroups is denied, and then there are none to lose.
        rustix::thread::set_thread_groups(&[]).ok();
    }
    set_ids(uid, gid)
}

/// The `nsenter` applet, which runs a program in existing namespaces.
pub(crate) const NSENTER: Applet = Applet::new(
    "nsenter",
    nsenter,
    "[-t PID] [-amuinpUCTF] [-r[DIR]] [-w[DIR]] [-S UID] [-G GID] [PROGRAM [ARGUMENT]...]\n\n\
     Run a program (default: the shell) in the namespaces of another process\n\n\
     \t-t PID\tTarget process\n\
     \t-a\tEnter all namespaces\n\
     \t-m[FILE]\tMount namespace\n\
     \t-u[FILE]\tUTS namespace (host name)\n\
     \t-i[FILE]\tIPC namespace\n\
     \t-n[FILE]\tNetwork namespace\n\
     \t-p[FILE]\tPID namespace\n\
     \t-U[FILE]\tUser namespace\n\
     \t-C[FILE]\tCgroup namespace\n\
     \t-T[FILE]\tTime namespace\n\
     \t\tFILE is a namespace file, such as /proc/PID/ns/net\n\
     \t-r[DIR]\tRoot directory (default: the target's)\n\
     \t-w[DIR]\tWorking directory (default: the target's)\n\
     \t-S UID, -G GID\tUser and group\n\
     \t--preserve-credentials\tDo not change UID and GID, even with -U\n\
     \t-F\tDo not fork, even with -p",
);

const NSENTER_SPEC: Spec = Spec::new(
    "+t:am::u::i::n::p::U::C::T::r::w::S:G:F",
    "target=:t all:a mount=?:m uts=?:u ipc=?:i net=?:n pid=?:p user=?:U cgroup=?:C time=?:T \
     root=?:r wd=?:w wdns=?:w setuid=:S setgid=:G no-fork:F preserve-credentials",
);
const OPT_PRESERVE_CREDENTIALS: char = NSENTER_SPEC.long_only("preserve-credentials");

fn nsenter(cx: &mut Context<'_>) -> Result<Status> {
    let mut target = None;
    let mut all = false;
    let mut no_fork = false;
    let mut keep_ids = false;
    let mut uid = None;
    let mut gid = None;
    let mut root = None;
    let mut directory = None;
    let mut wanted: Vec<(&Kind, Option<OsString>)> = Vec::new();
    let mut arguments = cx.parse(&NSENTER_SPEC);
    while let Some(option) = arguments.next()? {
        if let Some(kind) = KINDS.iter().find(|kind| kind.letter == option) {
            wanted.push((kind, arguments.optional_value()));
            continue;
        }
        match option {
            't' => target = Some(id(&arguments.value())?),
            'a' => all = true,
            'F' => no_fork = true,
            'r' => root = Some(arguments.optional_value()),
            'w' => directory = Some(arguments.optional_value()),
            'S' => uid = Some(id(&arguments.value())?),
            'G' => gid = Some(id(&arguments.value())?),
            OPT_PRESERVE_CREDENTIALS => keep_ids = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words = or_shell(cx, arguments.operands());
    let of_target = |name: &str| -> Result<OsString> {
        let pid = target.ok_or_else(|| Error::usage("neither FILE nor -t PID given"))?;
        Ok(format!("/proc/{pid}/{name}").into())
    };
    if all {
        for kind in &KINDS {
            let path = of_target(&format!("ns/{}", kind.name))?;
            let own = std::fs::read_link(format!("/proc/self/ns/{}", kind.name)).ok();
            // One's own cannot be entered again if it is that of users; kinds may be missing.
            let is_other = std::fs::read_link(&path).is_ok_and(|theirs| Some(theirs) != own);
            if is_other && !wanted.iter().any(|(known, _)| known.letter == kind.letter) {
                wanted.push((kind, None));
            }
        }
    }
    isobox_applet::order::sort_by_key(&mut wanted, |(kind, _)| {
        KINDS.iter().position(|known| known.letter == kind.letter)
    });
    // All is opened before the first is entered: paths mean something else after that.
    let open = |path: OsString| -> Result<OwnedFd> {
        File::open(&path)
            .map(OwnedFd::from)
            .map_err(|error| Error::doing("can't open", &path, error))
    };
    let directory_of = |given: Option<Option<OsString>>, name: &str| -> Result<Option<OwnedFd>> {
        let path = match given {
            None => return Ok(None),
            Some(Some(path)) => path,
            Some(None) => of_target(name)?,
        };
        open(path).map(Some)
    };
    let mut opened = Vec::new();
    for (kind, file) in &wanted {
        let path = file.clone().map_or_else(|| of_target(&format!("ns/{}", kind.name)), Ok)?;
        opened.push((*kind, open(path)?));
    }
    let root = directory_of(root, "root")?;
    let directory = directory_of(directory, "cwd")?;
    enter_all(opened)?;
    if let Some(root) = root {
        fchdir(&root)
            .and_then(|()| chroot("."))
            .and_then(|()| chdir("/"))
            .map_err(|errno| Error::path("can't change root directory", errno))?;
    }
    if let Some(directory) = directory {
        fchdir(&directory).map_err(|errno| Error::path("can't change directory", errno))?;
    }
    let enters = |letter| wanted.iter().any(|(kind, _)| kind.letter == letter);
    if enters('U') && !keep_ids {
        // Whoever one was has no number in there.
        (uid, gid) = (uid.or(Some(0)), gid.or(Some(0)));
    }
    if enters('p') && !no_fork {
        if let Fork::Parent(child) = fork().map_err(no_process)? {
            // This fails only for a signal that cannot be ignored.
            caught::set_action(2, Action::Ignore).ok();
            return Ok(outcome(child));
        }
        // The copy goes on, and becomes the program or ends.
        let error =
            become_ids(uid, gid).err().unwrap_or_else(|| program::execute(cx, &words, None));
        cx.warn(&error);
        exit_now(status_of(&error).into());
    }
    become_ids(uid, gid)?;
    Err(program::execute(cx, &words, None))
}

/// Rights over namespaces come from that of users, which is entered first; but whoever has more
/// rights outside needs it last.
fn enter_all(opened: Vec<(&Kind, OwnedFd)>) -> Result<()> {
    let mut later = Vec::new();
    for (kind, file) in opened {
        match enter_namespaces(file.as_fd(), kind.flag) {
            Ok(()) => {}
            Err(error)
                if kind.flag == NEW_USER && Errno::from_io_error(&error) == Some(Errno::PERM) =>
            {
                later.push((kind, file));
            }
            Err(error) => return Err(cannot_enter(kind, error)),
        }
    }
    for (kind, file) in later {
        enter_namespaces(file.as_fd(), kind.flag).map_err(|error| cannot_enter(kind, error))?;
    }
    Ok(())
}

fn cannot_enter(kind: &Kind, error: std::io::Error) -> Error {
    Error::doing("can't enter the namespace", kind.name, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_have_three_numbers() {
        assert_eq!(map("0,1000,1").unwrap(), "0 1000 1");
        assert!(map("0,1").is_err() && map("a,b,c").is_err());
    }
}
