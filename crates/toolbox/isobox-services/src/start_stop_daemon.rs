//! `start-stop-daemon`: starts a service unless it runs, stops it if it does.

use std::ffi::{OsStr, OsString};
use std::os::fd::IntoRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::time::{Duration, Instant};

use isobox_applet::{
    Applet, Context, Error, Place, Result, Spec, Status, identity, number, program, users,
};
use isopod_sys::caught;
use isopod_sys::clone::exit_now;
use isopod_sys::spawn::{Fork, fork};
use rustix::fs::{Mode, OFlags};

use crate::daemon;

/// The `start-stop-daemon` applet, which starts and stops daemons.
pub(crate) const START_STOP_DAEMON: Applet = Applet::new(
    "start-stop-daemon",
    start_stop_daemon,
    "-S|-K|-T [OPTIONS] [-- ARGS]\n\n\
     Start, stop or query a daemon\n\
     -S: start it if no process matches\n\
     -K: stop all matching processes\n\
     -T: report status: 0 running, 1 not running but the pidfile exists, 3 not running\n\n\
     Process matching:\n\
     \t-u USERNAME|UID\tMatch only this user's processes\n\
     \t-n NAME\tMatch processes with NAME in /proc/PID/stat\n\
     \t-x EXECUTABLE\tMatch processes with this program\n\
     \t-p FILE\tMatch the PID stored in FILE\n\
     \t--pid PID, --ppid PID\tMatch this process, or its children\n\
     \tAll specified conditions must match\n\
     -S only:\n\
     \t-x EXECUTABLE\tProgram to run\n\
     \t-a NAME\tZeroth argument\n\
     \t-b\tBackground\n\
     \t-O FILE\tRedirect stdout and stderr to FILE, appending\n\
     \t-N N\tChange nice level\n\
     \t-c USER[:[GRP]]\tChange user/group\n\
     \t-r DIR\tChange root to DIR\n\
     \t-d DIR\tChange to DIR\n\
     \t-k MASK\tSet umask\n\
     \t-m\tCreate the pidfile named with -p\n\
     -K only:\n\
     \t-s SIG\tSignal to send\n\
     \t-t\tDry run: exit status 0 if a process matches\n\
     \t-R TIME|SIG/TIME/...\tWait for the process to exit, escalating through the signals\n\
     Other:\n\
     \t-o\tSucceed even if there was nothing to do\n\
     \t-v\tVerbose\n\
     \t-q\tQuiet",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new(
    "KSTbqtma:n:s:u:c:d:x:p:O:ovN:R:r:k:g:C",
    "stop:K start:S status:T background:b quiet:q test:t make-pidfile:m remove-pidfile output=:O \
     oknodo:o verbose:v nicelevel=:N startas=:a name=:n signal=:s user=:u chuid=:c group=:g \
     chdir=:d chroot=:r umask=:k exec=:x pidfile=:p retry=:R pid= ppid= no-close:C",
);
const OPT_REMOVE_PIDFILE: char = SPEC.long_only("remove-pidfile");
const OPT_PID: char = SPEC.long_only("pid");
const OPT_PPID: char = SPEC.long_only("ppid");

#[derive(Default)]
struct Options {
    what: char,
    background: bool,
    quiet: bool,
    test: bool,
    ok_if_nothing: bool,
    make_pidfile: bool,
    remove_pidfile: bool,
    keep_streams: bool,
    signal: i32,
    retry: Vec<Step>,
    // Which processes.
    user: Option<u32>,
    name: Option<String>,
    executable: Option<OsString>,
    pidfile: Option<String>,
    pid: Option<i32>,
    parent: Option<i32>,
    // How it starts.
    zeroth: Option<OsString>,
    output: Option<OsString>,
    nice: i32,
    owner: Option<String>,
    root: Option<OsString>,
    directory: Option<OsString>,
    mask: Option<u32>,
}

/// A part of `--retry`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Signal(i32),
    Wait(Duration),
    /// From here again and again.
    Forever,
}

fn signal(text: &str) -> Result<i32> {
    let number = text.parse().ok().filter(|number| (0..=64).contains(number));
    let number = number.or_else(|| isopod_base::signals::number(text));
    number.ok_or_else(|| Error::usage(format!("bad signal name '{text}'")))
}

/// `TERM/30/KILL/5`, or `30`: the signal, that time, KILL, that time.
fn schedule(text: &str, first: i32) -> Result<Vec<Step>> {
    let wait =
        |text: &str| text.parse().ok().map(|seconds| Step::Wait(Duration::from_secs(seconds)));
    if let Some(wait) = wait(text) {
        return Ok(vec![Step::Signal(first), wait, Step::Signal(daemon::KILL), wait]);
    }
    text.split('/')
        .map(|part| match part {
            "forever" => Ok(Step::Forever),
            // A number after a minus sign is a signal.
            part => match wait(part) {
                Some(wait) => Ok(wait),
                None => signal(part.trim_start_matches('-')).map(Step::Signal),
            },
        })
        .collect()
}

fn start_stop_daemon(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = Options { signal: daemon::TERM, ..Options::default() };
    let mut retry = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        let pid = |text: String| text.parse().map_err(|_| number::invalid(text.as_ref()));
        match option {
            'K' | 'S' | 'T' if options.what == '\0' || options.what == option => {
                options.what = option;
            }
            'K' | 'S' | 'T' => return Err(Error::usage("only one of -S, -K, -T")),
            'b' => options.background = true,
            'q' => options.quiet = true,
            't' => options.test = true,
            'm' => options.make_pidfile = true,
            OPT_REMOVE_PIDFILE => options.remove_pidfile = true,
            'C' => options.keep_streams = true,
            'o' => options.ok_if_nothing = true,
            'v' => options.quiet = false,
            'O' => options.output = Some(arguments.value()),
            'N' => options.nice = pid(arguments.text()?)?,
            'a' => options.zeroth = Some(arguments.value()),
            'n' => options.name = Some(arguments.text()?),
            's' => options.signal = signal(&arguments.text()?)?,
            'u' => {
                let name = arguments.text()?;
                let uid = users::uid_of(&name);
                options.user =
                    Some(uid.ok_or_else(|| Error::message(format!("unknown user {name}")))?);
            }
            'c' => options.owner = Some(arguments.text()?),
            'g' => {
                let owner = options.owner.take().unwrap_or_default();
                let owner = owner.split(':').next().unwrap_or_default().to_owned();
                options.owner = Some(format!("{owner}:{}", arguments.text()?));
            }
            'd' => options.directory = Some(arguments.value()),
            'r' => options.root = Some(arguments.value()),
            'k' => {
                let value = arguments.text()?;
                let mask = u32::from_str_radix(&value, 8);
                options.mask = Some(mask.map_err(|_| number::invalid(value.as_ref()))?);
            }
            'x' => options.executable = Some(arguments.value()),
            'p' => options.pidfile = Some(arguments.text()?),
            OPT_PID => options.pid = Some(pid(arguments.text()?)?),
            OPT_PPID => options.parent = Some(pid(arguments.text()?)?),
            'R' => retry = Some(arguments.text()?),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words = arguments.operands();
    if let Some(retry) = retry {
        options.retry = schedule(&retry, options.signal)?;
    }
    if options.make_pidfile && options.pidfile.is_none() {
        return Err(Error::usage("-m needs -p"));
    }
    match options.what {
        'S' => start(cx, options, words),
        'K' | 'T' if !options.chooses() => Err(Error::usage("one of -x, -p, -u, -n is required")),
        'K' => stop(cx, &options),
        'T' => {
            let found = !options.find()?.is_empty();
            let dead = options
                .pidfile
                .as_ref()
                .is_some_and(|path| std::fs::exists(path).is_ok_and(|is| is));
            Ok(Status::new(if found {
                0
            } else if dead {
                1
            } else {
                3
            }))
        }
        _ => Err(Error::usage("one of -S, -K, -T is needed")),
    }
}

impl Options {
    fn chooses(&self) -> bool {
        self.executable.is_some()
            || self.name.is_some()
            || self.user.is_some()
            || self.pidfile.is_some()
            || self.pid.is_some()
            || self.parent.is_some()
    }

    /// Describes the matched processes, for messages.
    fn whom(&self) -> String {
        if let Some(name) = &self.name {
            name.clone()
        } else if let Some(executable) = &self.executable {
            executable.to_string_lossy().into_owned()
        } else if let Some(path) = &self.pidfile {
            format!("process in pidfile '{path}'")
        } else {
            "matching process(es)".to_owned()
        }
    }

    /// The processes that match everything that is asked for.
    fn find(&self) -> Result<Vec<i32>> {
        if let Some(path) = &self.pidfile {
            let text = match std::fs::read_to_string(path) {
                Ok(text) => text,
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
                Err(error) => return Err(Error::doing("can't open pidfile", path, error)),
            };
            let pid = text.split_whitespace().next().and_then(|word| word.parse().ok());
            return Ok(pid.into_iter().filter(|&pid| self.matches(pid)).collect());
        }
        if let Some(pid) = self.pid {
            return Ok(if self.matches(pid) { vec![pid] } else { Vec::new() });
        }
        let entries = std::fs::read_dir("/proc").map_err(|error| Error::path("/proc", error))?;
        let own = i32::try_from(std::process::id()).unwrap_or(0);
        let mut found: Vec<i32> = entries
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
            .filter(|&pid| pid != own && self.matches(pid))
            .collect();
        isobox_applet::order::sort(&mut found);
        Ok(found)
    }

    fn matches(&self, pid: i32) -> bool {
        let directory = format!("/proc/{pid}");
        let Ok(status) = std::fs::metadata(&directory) else { return false };
        if self.user.is_some_and(|user| user != status.uid()) {
            return false;
        }
        let stat = std::fs::read(format!("{directory}/stat")).unwrap_or_default();
        let open = memchr::memchr(b'(', &stat).map_or(0, |at| at + 1);
        let close = memchr::memrchr(b')', &stat).unwrap_or(open);
        if let Some(name) = &self.name {
            // The kernel keeps fifteen bytes.
            let base = name.rsplit('/').next().unwrap_or(name).as_bytes();
            if stat.get(open..close) != Some(&base[..base.len().min(15)]) {
                return false;
            }
        }
        let after = String::from_utf8_lossy(stat.get(close + 1..).unwrap_or_default());
        let mut fields = after.split_whitespace();
        // A process that has ended and that nobody has asked after is gone.
        if fields.next() == Some("Z") {
            return false;
        }
        if self.parent.is_some_and(|parent| fields.next() != Some(&parent.to_string())) {
            return false;
        }
        self.executable.as_ref().is_none_or(|wanted| is_running(&directory, wanted))
    }
}

/// Whether a process runs a program: by its file, or by the first word of its command line.
fn is_running(directory: &str, wanted: &OsStr) -> bool {
    if std::fs::read_link(format!("{directory}/exe")).is_ok_and(|file| file.as_os_str() == wanted) {
        return true;
    }
    let line = std::fs::read(format!("{directory}/cmdline")).unwrap_or_default();
    line.split(|&byte| byte == 0).next() == Some(wanted.as_bytes())
}

fn stop(cx: &mut Context<'_>, options: &Options) -> Result<Status> {
    let found = options.find()?;
    let whom = options.whom();
    if found.is_empty() {
        if !options.quiet {
            writeln!(cx.stdout, "no {whom} found; none killed")?;
        }
        return Ok(Status::failed_if(!options.ok_if_nothing));
    }
    let mut stopped = String::new();
    let first = match options.retry.first() {
        Some(Step::Signal(signal)) => *signal,
        _ => options.signal,
    };
    for pid in found {
        match caught::kill(pid, if options.test { 0 } else { first }) {
            Ok(()) => stopped.push_str(&format!(" {pid}")),
            Err(error) => {
                cx.warn(&Error::doing("warning: killing process", pid.to_string(), error))
            }
        }
    }
    if !stopped.is_empty() && !options.quiet {
        writeln!(cx.stdout, "stopped {whom} (pid{stopped})")?;
    }
    cx.stdout.flush()?;
    if !options.test && !options.retry.is_empty() && !gone(options)? {
        return Err(Error::status(format!("{whom} did not exit"), 2));
    }
    if options.remove_pidfile
        && let Some(path) = &options.pidfile
    {
        // The daemon may have removed the file itself.
        std::fs::remove_file(path).ok();
    }
    Ok(Status::failed_if(stopped.is_empty() && !options.ok_if_nothing))
}

/// Goes on with the schedule, whose first signal has been sent, until nobody is left.
fn gone(options: &Options) -> Result<bool> {
    let steps = &options.retry;
    let repeat = steps.iter().position(|step| *step == Step::Forever);
    let mut at = usize::from(matches!(steps[0], Step::Signal(_)));
    loop {
        match steps.get(at) {
            None => return Ok(options.find()?.is_empty()),
            Some(Step::Forever) if at + 1 == steps.len() => return Ok(options.find()?.is_empty()),
            Some(Step::Forever) => {}
            Some(Step::Signal(signal)) => {
                for pid in options.find()? {
                    // The process may have exited already.
                    caught::kill(pid, *signal).ok();
                }
            }
            Some(Step::Wait(time)) => {
                let end = Instant::now() + *time;
                while Instant::now() < end {
                    if options.find()?.is_empty() {
                        return Ok(true);
                    }
                    std::thread::sleep(Duration::from_millis(20));
                }
            }
        }
        at += 1;
        if let Some(repeat) = repeat
            && at == steps.len()
        {
            at = repeat;
        }
    }
}

fn start(cx: &mut Context<'_>, mut options: Options, words: Vec<OsString>) -> Result<Status> {
    let mut words = words.into_iter();
    let program = options.executable.clone().or_else(|| options.zeroth.clone());
    let program = match program {
        Some(program) => program,
        None => words.next().ok_or_else(|| Error::usage("no program given"))?,
    };
    options.executable = Some(program.clone());
    if !options.find()?.is_empty() {
        if !options.quiet {
            writeln!(cx.stdout, "{} is already running", program.display())?;
        }
        return Ok(Status::failed_if(!options.ok_if_nothing));
    }
    let mut command = vec![program];
    command.extend(words);
    if !options.background {
        return Err(become_service(cx, &options, &command));
    }
    cx.stdout.flush()?;
    // Twice, so that the service leads no session and cannot get a terminal by accident. The pipe
    // is closed when the service runs, or says that it does not.
    let failed = |error| Error::doing("can't create", "a process", error);
    let (mut reader, writer) = std::io::pipe().map_err(failed)?;
    let child = match fork().map_err(failed)? {
        Fork::Parent(child) => child,
        Fork::Child(_guard) => {
            drop(reader);
            // This fails only for a process group leader, which a new child is not.
            rustix::process::setsid().ok();
            let Ok(Fork::Child(_guard)) = fork() else { exit_now(0) };
            if !options.keep_streams {
                daemon::quiet(&[0]);
            }
            let error = become_service(cx, &options, &command);
            cx.warn(&error);
            // If the parent has gone, nobody is left to learn of the failure.
            std::io::Write::write_all(&mut &writer, b"x").ok();
            exit_now(1)
        }
    };
    drop(writer);
    daemon::reap(Some(child), true);
    let mut said = [0];
    let failed = matches!(std::io::Read::read(&mut reader, &mut said), Ok(1));
    Ok(Status::failed_if(failed))
}

/// Gives this process what the service should have, and becomes it.
fn become_service(cx: &mut Context<'_>, options: &Options, command: &[OsString]) -> Error {
    if let Err(error) = prepare(cx, options) {
        return error;
    }
    let mut words = program::command(cx, command, None);
    if let Some(zeroth) = &options.zeroth {
        words.arg0(zeroth);
    }
    if options.background && options.output.is_none() && !options.keep_streams {
        // What the service says is lost; that it did not start is not.
        if let Ok(errors) = cx.stderr.try_clone_to_owned() {
            cx.stderr = isopod_sys::descriptor::numbered(errors.into_raw_fd());
        }
        daemon::quiet(&[1, 2]);
    }
    program::failed(&command[0], &words.exec())
}

fn prepare(cx: &mut Context<'_>, options: &Options) -> Result<()> {
    if options.nice != 0 {
        rustix::process::nice(options.nice)
            .map_err(|errno| Error::doing("can't set", "nice level", errno))?;
    }
    let fail = |path: &OsString| {
        let path = path.clone();
        move |errno| Error::doing("can't change directory to", path, errno)
    };
    if let Some(root) = &options.root {
        rustix::process::chroot(root).map_err(fail(root))?;
        rustix::process::chdir("/").map_err(fail(root))?;
    }
    if options.make_pidfile
        && let Some(path) = &options.pidfile
    {
        daemon::write_pid(path)?;
    }
    let output = match &options.output {
        Some(path) => {
            let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::APPEND;
            Some(cx.open_with(path, flags, Mode::from_raw_mode(0o666))?)
        }
        None => None,
    };
    if let Some(owner) = &options.owner {
        let (uid, gid) = users::owner(owner).map_err(Error::message)?;
        let user = users::users().into_iter().find(|user| Some(user.uid) == uid);
        match user {
            Some(user) => {
                identity::become_user(&users::User { gid: gid.unwrap_or(user.gid), ..user })?;
            }
            None => identity::switch(uid, gid, gid.as_ref().map(std::slice::from_ref))?,
        }
    }
    if let Some(directory) = &options.directory {
        rustix::process::chdir(directory).map_err(fail(directory))?;
    }
    if let Some(mask) = options.mask {
        rustix::process::umask(Mode::from_raw_mode(mask));
    }
    output.map_or(Ok(()), |output| daemon::redirect(output, &[1, 2]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_are_signals_and_times() {
        let wait = |seconds| Step::Wait(Duration::from_secs(seconds));
        for (text, expected) in [
            ("5", vec![Step::Signal(15), wait(5), Step::Signal(9), wait(5)]),
            ("HUP/1/-9/2", vec![Step::Signal(1), wait(1), Step::Signal(9), wait(2)]),
            ("TERM/forever/2", vec![Step::Signal(15), Step::Forever, wait(2)]),
        ] {
            assert_eq!(schedule(text, 15).unwrap(), expected, "{text}");
        }
        assert!(schedule("x", 15).is_err());
    }
}
