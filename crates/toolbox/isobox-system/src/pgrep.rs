//! `pgrep`, `pkill`, `pidof`, `killall` and `killall5`: find or signal processes by name.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{
    Applet, Context, Error, Place, Result, Spec, Status, errno_text, number, users,
};
use isobox_regex::{Options as RegexOptions, Regex, Syntax};
use isopod_sys::caught;

use crate::process::{self, Process, terminal_name};
use crate::signals;

/// The `pgrep` applet, which finds processes by pattern.
pub(crate) const PGREP: Applet = Applet::new(
    "pgrep",
    pgrep,
    "[-flaxivnoc] [-d DELIM] [-P PID] [-u USER] [-g PGID] [-s SID] [-t TTY] [PATTERN]\n\n\
     Print the PIDs of processes whose name matches a regular expression\n\n\
     \t-l\tAlso print the process name\n\
     \t-a\tAlso print the command line\n\
     \t-d DELIM\tOutput delimiter\n\
     \t-f\tMatch against the full command line\n\
     \t-x\tRequire an exact match\n\
     \t-i\tIgnore case\n\
     \t-v\tInvert the match\n\
     \t-n\tSelect the newest process\n\
     \t-o\tSelect the oldest process\n\
     \t-P PID\tMatch parent PIDs\n\
     \t-u USER\tMatch users\n\
     \t-g PGID\tMatch process groups\n\
     \t-s SID\tMatch sessions\n\
     \t-t TTY\tMatch controlling terminals\n\
     \t-c\tPrint the number of matches",
);
/// The `pkill` applet, which signals processes by pattern.
pub(crate) const PKILL: Applet = Applet::new(
    "pkill",
    pgrep,
    "[-SIGNAL] [-fxivnoce] [-P PID] [-u USER] [-g PGID] [-s SID] [-t TTY] [PATTERN]\n\n\
     Signal processes whose name matches a regular expression (default: TERM)\n\n\
     \t-e\tPrint each process that is signaled\n\
     \t-f\tMatch against the full command line\n\
     \t-x\tRequire an exact match\n\
     \t-i\tIgnore case\n\
     \t-v\tInvert the match\n\
     \t-n\tSelect the newest process\n\
     \t-o\tSelect the oldest process\n\
     \t-P PID\tMatch parent PIDs\n\
     \t-u USER\tMatch users\n\
     \t-g PGID\tMatch process groups\n\
     \t-s SID\tMatch sessions\n\
     \t-t TTY\tMatch controlling terminals\n\
     \t-c\tPrint the number of matches",
);

const SPEC: Spec = Spec::new(
    "flaxivnoced:P:u:U:g:s:t:",
    "full:f list-name:l list-full:a exact:x ignore-case:i inverse:v newest:n oldest:o count:c \
     echo:e delimiter=:d parent=:P euid=:u uid=:U pgroup=:g session=:s terminal=:t signal=",
);
const OPT_SIGNAL: char = SPEC.long_only("signal");

/// The conditions that a process must meet. An empty list allows any value.
#[derive(Default)]
struct Criteria {
    pattern: Option<Regex>,
    full: bool,
    inverse: bool,
    parents: Vec<i32>,
    users: Vec<u32>,
    groups: Vec<i32>,
    sessions: Vec<i32>,
    terminals: Vec<String>,
}

/// Runs `pgrep` or `pkill`.
fn pgrep(cx: &mut Context<'_>) -> Result<Status> {
    let kills = cx.applet.name == "pkill";
    let mut signal = signals::TERM;
    if kills && let Some(given) = signals::take_option(&mut cx.args)? {
        signal = given;
    }

    let mut criteria = Criteria::default();
    let mut name = false;
    let mut line = false;
    let mut exact = false;
    let mut ignore_case = false;
    let mut newest = false;
    let mut oldest = false;
    let mut count = false;
    let mut echo = false;
    let mut delimiter = OsString::from("\n");
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'f' => criteria.full = true,
            'l' => name = true,
            'a' => line = true,
            'x' => exact = true,
            'i' => ignore_case = true,
            'v' => criteria.inverse = true,
            'n' => newest = true,
            'o' => oldest = true,
            'c' => count = true,
            'e' => echo = true,
            'd' => delimiter = arguments.value(),
            'P' => criteria.parents = numbers(&arguments.text()?)?,
            'u' | 'U' => criteria.users = user_list(&arguments.text()?)?,
            'g' => criteria.groups = zero_as_own(numbers(&arguments.text()?)?, |own| own.group),
            's' => criteria.sessions = zero_as_own(numbers(&arguments.text()?)?, |own| own.session),
            't' => criteria.terminals = arguments.text()?.split(',').map(str::to_owned).collect(),
            OPT_SIGNAL => signal = signals::parse(&arguments.text()?)?,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let operands = arguments.operands_between(0, 1)?;
    let filters = criteria.parents.len()
        + criteria.users.len()
        + criteria.groups.len()
        + criteria.sessions.len()
        + criteria.terminals.len();
    match operands.first() {
        Some(pattern) => {
            let options = RegexOptions { ignore_case, line: exact, ..RegexOptions::default() };
            let regex = Regex::new(pattern.as_bytes(), Syntax::Extended, options);
            criteria.pattern = Some(regex.map_err(|error| Error::message(error.to_string()))?);
        }
        None if filters == 0 => return Err(Error::usage("no pattern given")),
        None => {}
    }

    let mut matches = criteria.find()?;
    if newest {
        matches = matches
            .into_iter()
            .max_by_key(|process| (process.started, process.pid))
            .into_iter()
            .collect();
    } else if oldest {
        matches = matches
            .into_iter()
            .min_by_key(|process| (process.started, process.pid))
            .into_iter()
            .collect();
    }

    let any = !matches.is_empty();
    if kills {
        for process in &matches {
            kill_one(cx, process, signal, echo);
        }
    }

    if count {
        writeln!(cx.stdout, "{}", matches.len())?;
    } else if !kills {
        for (index, process) in matches.iter().enumerate() {
            if index > 0 {
                cx.stdout.put(delimiter.as_bytes())?;
            }
            write!(cx.stdout, "{}", process.pid)?;
            if line {
                cx.stdout.put(&[b" ", &process.command()[..]].concat())?;
            } else if name {
                cx.stdout.put(&[b" ", &process.name[..]].concat())?;
            }
        }
        if any {
            cx.stdout.put(b"\n")?;
        }
    }
    Ok(Status::failed_if(!any || cx.failed))
}

/// Signals one process, and reports a failure.
fn kill_one(cx: &mut Context<'_>, process: &Process, signal: i32, echo: bool) {
    match caught::kill(process.pid, signal) {
        Ok(()) if echo => {
            let name = String::from_utf8_lossy(&process.name);
            // The remaining processes must be signalled even if the output fails.
            writeln!(cx.stdout, "{name} killed (pid {})", process.pid).ok();
        }
        Ok(()) => {}
        Err(error) => {
            let why = errno_text(&error);
            cx.report(&Error::message(format!("can't kill pid {}: {why}", process.pid)));
        }
    }
}

impl Criteria {
    /// Returns the matching processes, except this one.
    fn find(&self) -> Result<Vec<Process>> {
        let own = rustix::process::getpid().as_raw_nonzero().get();
        let mut matches = Vec::new();
        for process in process::all() {
            if process.pid != own && self.matches(&process)? != self.inverse {
                matches.push(process);
            }
        }
        Ok(matches)
    }

    fn matches(&self, process: &Process) -> Result<bool> {
        fn among<T: PartialEq>(list: &[T], value: &T) -> bool {
            list.is_empty() || list.contains(value)
        }

        let fits = among(&self.parents, &process.parent)
            && among(&self.users, &process.uid)
            && among(&self.groups, &process.group)
            && among(&self.sessions, &process.session)
            && (self.terminals.is_empty()
                || self.terminals.contains(&terminal_name(process.terminal)));

        let Some(pattern) = self.pattern.as_ref().filter(|_| fits) else { return Ok(fits) };
        let text = if self.full { process.command() } else { process.name.clone() };
        pattern.is_match(&text).map_err(|error| Error::message(error.to_string()))
    }
}

/// Parses a list of IDs.
fn numbers(text: &str) -> Result<Vec<i32>> {
    text.split(',')
        .map(|part| {
            let value = number::signed(part.as_ref())?;
            i32::try_from(value).map_err(|_| number::invalid(part.as_ref()))
        })
        .collect()
}

/// Replaces 0 by this process's own group or session, as procps does.
fn zero_as_own(ids: Vec<i32>, id_of: fn(&Process) -> i32) -> Vec<i32> {
    let pid = rustix::process::getpid().as_raw_nonzero().get();
    let own = || process::all().into_iter().find(|process| process.pid == pid);
    let resolve = |id: i32| if id == 0 { own().as_ref().map_or(id, id_of) } else { id };
    ids.into_iter().map(resolve).collect()
}

/// Parses a list of user names or IDs.
pub(crate) fn user_list(text: &str) -> Result<Vec<u32>> {
    text.split(',')
        .map(|name| {
            users::uid_of(name).ok_or_else(|| Error::message(format!("unknown user {name}")))
        })
        .collect()
}

/// The `pidof` applet, which finds processes by name.
pub(crate) const PIDOF: Applet = Applet::new(
    "pidof",
    pidof,
    "[-s] [-o PID]... NAME...\n\n\
     Print the PIDs of processes with the given names\n\n\
     \t-s\tPrint only one PID\n\
     \t-o PID\tOmit PID (%PPID: the parent of pidof)",
)
.at(Place::Bin);

const PIDOF_SPEC: Spec = Spec::new("so:x", "single-shot:s omit-pid=:o");

fn pidof(cx: &mut Context<'_>) -> Result<Status> {
    let mut single = false;
    let mut omitted = Vec::new();
    let mut arguments = cx.parse(&PIDOF_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            's' => single = true,
            'o' => omit(&mut omitted, &arguments.text()?)?,
            // Scripts are always found.
            'x' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let names = arguments.operands();
    let mut pids = Vec::new();
    for name in &names {
        let matches = named(name).into_iter().map(|process| process.pid);
        pids.extend(matches.filter(|pid| !omitted.contains(pid)).rev());
    }
    pids.truncate(if single { 1 } else { usize::MAX });

    let text: Vec<String> = pids.iter().map(i32::to_string).collect();
    if !pids.is_empty() {
        writeln!(cx.stdout, "{}", text.join(" "))?;
    }
    Ok(Status::failed_if(pids.is_empty()))
}

/// Adds the processes of a list `PID,...`, where `%PPID` is the caller.
fn omit(omitted: &mut Vec<i32>, list: &str) -> Result<()> {
    for part in list.split(',') {
        let parent = || rustix::process::getppid().map_or(0, |pid| pid.as_raw_nonzero().get());
        let pid = if part == "%PPID" { Ok(parent()) } else { part.parse() };
        omitted.push(pid.map_err(|_| number::invalid(part.as_ref()))?);
    }
    Ok(())
}

/// The `killall5` applet, which signals all processes of other sessions.
pub(crate) const KILLALL5: Applet = Applet::new(
    "killall5",
    killall5,
    "[-l] [-SIGNAL] [-o PID]...\n\n\
     Signal all processes outside the current session (default: TERM)\n\n\
     \t-l\tList signals\n\
     \t-o PID\tOmit PID",
)
.at(Place::UsrSbin);

const KILLALL5_SPEC: Spec = Spec::new("lo:", "");

fn killall5(cx: &mut Context<'_>) -> Result<Status> {
    let signal = signals::take_option(&mut cx.args)?.unwrap_or(signals::TERM);
    let mut omitted = vec![1];
    let mut arguments = cx.parse(&KILLALL5_SPEC);
    while let Some(option) = arguments.next()? {
        if option == 'l' {
            signals::list(cx)?;
            return Ok(Status::SUCCESS);
        }
        omit(&mut omitted, &arguments.text()?)?;
    }
    arguments.operands_between(0, 0)?;

    // Stop all processes, so that none can start another meanwhile. There may be none to stop.
    let everybody = -1;
    caught::kill(everybody, signals::STOP).ok();
    let mut matches = process::all();

    // The session is read from /proc, where it is 0 if its leader is outside the container.
    let own = rustix::process::getpid().as_raw_nonzero().get();
    let session = matches.iter().find(|process| process.pid == own).map(|process| process.session);

    // Kernel threads have no memory, and are spared.
    matches.retain(|process| {
        Some(process.session) != session
            && process.virtual_bytes > 0
            && !omitted.contains(&process.pid)
    });
    for process in &matches {
        kill_one(cx, process, signal, false);
    }

    // There may be no process left to continue.
    caught::kill(everybody, signals::CONTINUE).ok();
    Ok(if matches.is_empty() { Status::new(2) } else { cx.status() })
}

/// Returns the processes with this name, in the kernel or in their command line.
fn named(name: &OsString) -> Vec<Process> {
    let wanted = name.as_bytes();
    let fits = |process: &Process| {
        if process.name == wanted {
            return true;
        }
        let arguments = process.arguments();
        let base = |word: &OsString| {
            let bytes = word.as_bytes();
            bytes == wanted || bytes.rsplit(|&byte| byte == b'/').next() == Some(wanted)
        };
        // A script's name follows its interpreter's. The kernel keeps only 15 bytes of a name.
        arguments.first().is_some_and(base)
            || process.name == wanted[..wanted.len().min(15)] && arguments.iter().take(2).any(base)
    };
    process::all().into_iter().filter(fits).collect()
}

/// The `killall` applet, which signals processes by name.
pub(crate) const KILLALL: Applet = Applet::new(
    "killall",
    killall,
    "[-lq] [-SIGNAL|-s SIGNAL] NAME...\n\n\
     Signal processes by name (default: TERM)\n\n\
     \t-l\tList signals\n\
     \t-q\tDo not report missing processes",
);

const KILLALL_SPEC: Spec = Spec::new("lqs:", "list:l quiet:q signal=:s");

fn killall(cx: &mut Context<'_>) -> Result<Status> {
    let mut signal = signals::take_option(&mut cx.args)?.unwrap_or(signals::TERM);
    let mut quiet = false;
    let mut arguments = cx.parse(&KILLALL_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'l' => {
                signals::list(cx)?;
                return Ok(Status::SUCCESS);
            }
            'q' => quiet = true,
            's' => signal = signals::parse(&arguments.text()?)?,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let names = arguments.operands_between(1, usize::MAX)?;
    let own = rustix::process::getpid().as_raw_nonzero().get();
    for name in names {
        let matches: Vec<Process> =
            named(&name).into_iter().filter(|process| process.pid != own).collect();
        if matches.is_empty() {
            cx.failed = true;
            if !quiet {
                cx.warn(&Error::bytes([name.as_bytes(), b": no process killed"].concat()));
            }
        }
        for process in &matches {
            kill_one(cx, process, signal, false);
        }
    }
    Ok(cx.status())
}
