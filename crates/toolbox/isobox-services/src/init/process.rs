//! `init`: starts everything, adopts what is left alone, ends everything.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::time::{Duration, Instant};

use isobox_applet::{
    Applet, Context, Error, Place, Result, Spec, Status, errno_text, identity, program, syslog,
    utmp,
};
use isopod_sys::caught;
use isopod_sys::clone::exit_now;
use isopod_sys::device::{self, Number, Record};
use isopod_sys::spawn::{Fork, fork};
use isopod_sys::{fresh_signals, signals};
use rustix::fs::{Mode, OFlags};
use rustix::process::WaitOptions;
use rustix::system::{RebootCommand, reboot};
use rustix::termios::{
    ControlModes, InputModes, LocalModes, OptionalActions, OutputModes, SpecialCodeIndex,
};

use super::inittab::{self, Entry, Kind};
use crate::daemon::{self, Events};

/// The `init` applet, which runs as PID 1.
pub(crate) const INIT: Applet = Applet::new(
    "init",
    init,
    "[-q | single]\n\n\
     System init (PID 1): starts and supervises the processes in /etc/inittab\n\n\
     \t-q\tMake the running init reload /etc/inittab\n\n\
     Signals:\n\
     HUP: reload /etc/inittab\n\
     TSTP: stop respawning until CONT\n\
     QUIT: re-exec another init\n\
     USR1/TERM/USR2/INT: run halt/reboot/poweroff/Ctrl-Alt-Del script",
)
.at(Place::Sbin);
/// The `linuxrc` applet, which runs as PID 1.
pub(crate) const LINUXRC: Applet = INIT.named("linuxrc");

const SPEC: Spec = Spec::new("qs", "");

/// The grace period for processes to exit before they are killed.
const GRACE: Duration = Duration::from_secs(5);

struct Init {
    events: Events,
    entries: Vec<Running>,
    variables: Vec<(OsString, OsString)>,
}

/// An entry, its process if it has one, and when that began.
struct Running {
    entry: Entry,
    pid: Option<i32>,
    since: Option<Instant>,
    /// No longer in the file, but its process runs.
    stale: bool,
}

impl Running {
    fn new(entry: Entry) -> Self {
        Self { entry, pid: None, since: None, stale: false }
    }
}

fn init(cx: &mut Context<'_>) -> Result<Status> {
    let mut reload = false;
    let mut single = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'q' => reload = true,
            's' => single = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    if reload {
        caught::kill(1, daemon::HUP)
            .map_err(|error| Error::doing("can't signal", "init", error))?;
        return Ok(Status::SUCCESS);
    }
    let level = arguments.operands().into_iter().next();
    if std::process::id() != 1 && cx.applet.name != "linuxrc" {
        return Err(Error::message("must be run as PID 1"));
    }
    single |= level.as_ref().is_some_and(|level| level == "single" || level == "1");
    // From now on that key press is a signal.
    reboot(RebootCommand::CadOff).ok();
    let variables = environment(cx, level);
    // PID 1 must never exit, so it goes on after errors here and below.
    rustix::process::chdir("/").ok();
    if rustix::process::setsid().is_err() {
        // A container's first process has a terminal already, which shells could not take then.
        signals::ignore(signals::HANG_UP);
        device::set(cx.stdin, Number::LeaveTerminal, 0).ok();
        signals::default_action(signals::HANG_UP);
    }
    let mut init = Init { events: Events::new()?, entries: Vec::new(), variables };
    init.say(cx, &format!("init started: {}", isobox_applet::banner().trim_end()), true);
    if single {
        init.entries = vec![Running::new(Entry::new(Kind::Respawn, "", "-/bin/sh"))];
    } else {
        init.read(cx);
    }
    init.run_all(cx, &[Kind::Sysinit]);
    init.run_all(cx, &[Kind::Wait]);
    init.run_all(cx, &[Kind::Once]);
    loop {
        if let Err(error) = init.turn(cx) {
            // The machine would not survive the end of this process.
            cx.warn(&error);
            std::thread::sleep(Duration::from_secs(1));
        }
    }
}

/// Console and environment as programs expect them.
fn environment(cx: &Context<'_>, level: Option<OsString>) -> Vec<(OsString, OsString)> {
    let console = cx.variables.get("CONSOLE").or_else(|| cx.variables.get("console"));
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::NOCTTY;
    if let Some(console) = console
        && let Ok(file) = cx.open_with(&console, flags, Mode::empty())
    {
        // PID 1 keeps the streams that it has if the console cannot replace them.
        daemon::redirect(file, &[0, 1, 2]).ok();
    }
    let mut variables = cx.variables.all();
    let terminal = cx.variables.get("TERM");
    let is_console = device::exchange(cx.stdin, Record::UnusedConsole, &mut [0; 4]).is_ok();
    if terminal.as_ref().is_none_or(|terminal| terminal == "linux") {
        let name = if is_console { "linux" } else { "vt102" };
        identity::set(&mut variables, "TERM", name);
    }
    identity::set(&mut variables, "PATH", identity::path_of(0));
    identity::set(&mut variables, "SHELL", "/bin/sh");
    identity::set(&mut variables, "USER", "root");
    if let Some(level) = level {
        identity::set(&mut variables, "RUNLEVEL", level);
    }
    variables
}

impl Init {
    /// Tells the log, and whoever looks at the console.
    fn say(&self, cx: &Context<'_>, text: &str, console: bool) {
        syslog::send(syslog::DAEMON | syslog::INFO, "init", text.as_bytes());
        if console {
            cx.write_stderr(format!("\r{text}\n").as_bytes());
        }
    }

    /// Reads the file. Processes of lines that stay are kept, those of others are ended.
    fn read(&mut self, cx: &Context<'_>) {
        let (wanted, wrong) = match std::fs::read("/etc/inittab") {
            Ok(text) => inittab::parse(&String::from_utf8_lossy(&text)),
            Err(_) => (inittab::default(), Vec::new()),
        };
        for line in wrong {
            self.say(cx, &format!("Bad inittab entry at line {line}"), true);
        }
        let mut old = std::mem::take(&mut self.entries);
        for entry in wanted {
            let same = |known: &Running| {
                known.entry.command == entry.command && known.entry.terminal == entry.terminal
            };
            let known = old.iter().position(same).map(|at| old.remove(at));
            let (pid, since) = known.map_or((None, None), |known| (known.pid, known.since));
            self.entries.push(Running { entry, pid, since, stale: false });
        }
        old.retain(|running| running.pid.is_some());
        for mut running in old {
            if !running.stale
                && let Some(pid) = running.pid
            {
                // The process may have exited already.
                caught::kill(pid, daemon::TERM).ok();
            }
            running.stale = true;
            self.entries.push(running);
        }
    }

    /// Runs all entries of these kinds in their order.
    fn run_all(&mut self, cx: &mut Context<'_>, kinds: &[Kind]) {
        for at in 0..self.entries.len() {
            let running = &self.entries[at];
            let kind = running.entry.kind;
            if running.stale || running.pid.is_some() || !kinds.contains(&kind) {
                continue;
            }
            let pid = match self.start(cx, at) {
                Ok(pid) => pid,
                Err(error) => {
                    self.say(cx, &error.to_string(), true);
                    continue;
                }
            };
            self.entries[at].since = Some(Instant::now());
            self.entries[at].pid = Some(pid);
            let waits =
                matches!(kind, Kind::Sysinit | Kind::Wait | Kind::CtrlAltDel | Kind::Shutdown);
            while waits && self.entries[at].pid.is_some() {
                match daemon::reap(None, true) {
                    Some(ended) => self.note_end(cx, ended.pid),
                    None => self.entries[at].pid = None,
                }
            }
        }
    }

    fn start(&self, cx: &mut Context<'_>, at: usize) -> Result<i32> {
        let Entry { kind, terminal, command } = &self.entries[at].entry;
        match fork().map_err(|error| Error::doing("can't create", "a process", error))? {
            Fork::Parent(pid) => Ok(pid),
            Fork::Child(_guard) => {
                fresh_signals::restore();
                // This fails only for a process group leader, which a new child is not.
                rustix::process::setsid().ok();
                if !open_terminal(cx, terminal, &|text| self.say(cx, text, true)) {
                    exit_now(1);
                }
                if *kind == Kind::AskFirst {
                    let text = b"\nPlease press Enter to activate this console. ";
                    // A console that cannot be written must not keep the program from starting.
                    isobox_applet::write_all(cx.stdout.fd(), text).ok();
                    let mut byte = [0];
                    while matches!(isobox_applet::read(cx.stdin, &mut byte), Ok(1)) {
                        if byte[0] == b'\n' {
                            break;
                        }
                    }
                }
                let pid = std::process::id();
                self.say(cx, &format!("starting pid {pid}, tty '{terminal}': '{command}'"), false);
                let error = become_program(cx, command, self.variables.clone());
                let why = errno_text(&error);
                self.say(cx, &format!("can't run '{command}': {why}"), true);
                exit_now(255)
            }
        }
    }

    fn note_end(&mut self, cx: &Context<'_>, pid: i32) {
        utmp::update(utmp::DEAD_PROCESS, pid, "", "", "");
        let Some(at) = self.entries.iter().position(|running| running.pid == Some(pid)) else {
            return;
        };
        let running = &mut self.entries[at];
        running.pid = None;
        if running.stale {
            self.entries.remove(at);
        } else if matches!(running.entry.kind, Kind::Respawn | Kind::AskFirst) {
            let command = &running.entry.command;
            let text = format!("process '{command}' (pid {pid}) exited. Scheduling for restart.");
            self.say(cx, &text, false);
        }
    }

    /// Starts what should run, then waits for something to happen. What ended within a second is
    /// started again only after that second.
    fn turn(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let now = Instant::now();
        let mut pause: Option<Duration> = None;
        for at in 0..self.entries.len() {
            let running = &self.entries[at];
            let restarts = matches!(running.entry.kind, Kind::Respawn | Kind::AskFirst);
            if running.stale || running.pid.is_some() || !restarts {
                continue;
            }
            let next = running.since.map(|since| since + Duration::from_secs(1));
            if let Some(left) = next.and_then(|next| next.checked_duration_since(now))
                && !left.is_zero()
            {
                pause = Some(pause.map_or(left, |pause| pause.min(left)));
                continue;
            }
            self.entries[at].since = Some(now);
            match self.start(cx, at) {
                Ok(pid) => self.entries[at].pid = Some(pid),
                Err(error) => self.say(cx, &error.to_string(), true),
            }
            pause =
                pause.or_else(|| self.entries[at].pid.is_none().then_some(Duration::from_secs(1)));
        }
        let (signal, _) = self.events.wait(&[], pause)?;
        while let Some(ended) = daemon::reap(None, false) {
            self.note_end(cx, ended.pid);
        }
        match signal {
            Some(daemon::HUP) => {
                self.say(cx, "reloading /etc/inittab", false);
                self.read(cx);
            }
            Some(daemon::INT) => self.run_all(cx, &[Kind::CtrlAltDel]),
            Some(daemon::TSTP) => self.pause()?,
            Some(daemon::QUIT) => self.restart(cx),
            Some(daemon::TERM) => self.stop(cx, "reboot", RebootCommand::Restart),
            Some(daemon::USR2) => self.stop(cx, "poweroff", RebootCommand::PowerOff),
            Some(daemon::USR1 | daemon::PWR) => self.stop(cx, "halt", RebootCommand::Halt),
            _ => {}
        }
        Ok(())
    }

    /// Nothing is started until `SIGCONT`.
    fn pause(&mut self) -> Result<()> {
        while self.events.wait(&[], None)?.0 != Some(daemon::CONT) {}
        Ok(())
    }

    /// Runs the scripts for the end, then ends all processes: politely, and after some seconds by
    /// force.
    fn end_all(&mut self, cx: &mut Context<'_>) {
        self.run_all(cx, &[Kind::Shutdown]);
        self.say(cx, "The system is going down NOW!", true);
        for (signal, name, grace) in
            [(daemon::TERM, "TERM", GRACE), (daemon::KILL, "KILL", Duration::from_secs(1))]
        {
            let alone = caught::kill(-1, signal).is_err();
            self.say(cx, &format!("Sent SIG{name} to all processes"), true);
            if alone {
                continue;
            }
            let end = Instant::now() + grace;
            // Every process whose parent is gone is a child of this one.
            while let Ok(ended) = rustix::process::wait(WaitOptions::NOHANG)
                && let Some(left) = end.checked_duration_since(Instant::now())
            {
                if ended.is_none() {
                    // After an error, the loop checks again.
                    self.events.wait(&[], Some(left)).ok();
                }
            }
        }
        rustix::fs::sync();
    }

    fn stop(&mut self, cx: &mut Context<'_>, name: &str, command: RebootCommand) {
        self.end_all(cx);
        self.say(cx, &format!("Requesting system {name}"), true);
        // The kernel ends whoever asks, and stops in a panic when that is the first process.
        if let Ok(Fork::Parent(pid)) = fork().map(|side| match side {
            Fork::Child(_guard) => {
                // This fails in a container without the capability, which the exit below ends
                // instead.
                reboot(command).ok();
                exit_now(0)
            }
            parent => parent,
        }) {
            daemon::reap(Some(pid), true);
        }
        // Only in a container, whose end this is.
        exit_now(0)
    }

    /// Becomes the program that is meant to follow this one; does nothing if there is none.
    fn restart(&mut self, cx: &mut Context<'_>) {
        let entry = self.entries.iter().find(|running| running.entry.kind == Kind::Restart);
        let Some(entry) = entry.map(|running| running.entry.clone()) else { return };
        self.end_all(cx);
        fresh_signals::restore();
        // This fails in a container, where the keys mean nothing.
        reboot(RebootCommand::CadOn).ok();
        if open_terminal(cx, &entry.terminal, &|text| self.say(cx, text, true)) {
            let error = become_program(cx, &entry.command, self.variables.clone());
            let why = errno_text(&error);
            self.say(cx, &format!("can't run '{}': {why}", entry.command), true);
        }
        self.stop(cx, "halt", RebootCommand::Halt);
    }
}

/// Makes a terminal standard input, output and error, and sets it as people expect it.
fn open_terminal(cx: &Context<'_>, path: &str, say: &dyn Fn(&str)) -> bool {
    if !path.is_empty() {
        let opened = cx.open_with(path.as_ref(), OFlags::RDWR, Mode::empty());
        if let Err(error) = opened.and_then(|file| daemon::redirect(file, &[0, 1, 2])) {
            say(&format!("can't open {error}"));
            return false;
        }
    }
    let Ok(mut settings) = rustix::termios::tcgetattr(cx.stdin) else { return true };
    for (index, code) in [
        (SpecialCodeIndex::VINTR, 3),
        (SpecialCodeIndex::VQUIT, 28),
        (SpecialCodeIndex::VERASE, 127),
        (SpecialCodeIndex::VKILL, 21),
        (SpecialCodeIndex::VEOF, 4),
        (SpecialCodeIndex::VSTART, 17),
        (SpecialCodeIndex::VSTOP, 19),
        (SpecialCodeIndex::VSUSP, 26),
    ] {
        settings.special_codes[index] = code;
    }
    settings.line_discipline = 0;
    settings.control_modes |= ControlModes::CREAD | ControlModes::HUPCL | ControlModes::CLOCAL;
    settings.input_modes = InputModes::ICRNL | InputModes::IXON | InputModes::IXOFF;
    settings.output_modes = OutputModes::OPOST | OutputModes::ONLCR;
    settings.local_modes = LocalModes::ISIG
        | LocalModes::ICANON
        | LocalModes::ECHO
        | LocalModes::ECHOE
        | LocalModes::ECHOK
        | LocalModes::ECHOCTL
        | LocalModes::ECHOKE
        | LocalModes::IEXTEN;
    // The console also works with its old settings.
    rustix::termios::tcsetattr(cx.stdin, OptionalActions::Now, &settings).ok();
    true
}

/// Runs a command line; the shell is only asked if there is something in it for a shell. A minus
/// sign in front makes it a login shell with a terminal of its own.
fn become_program(
    cx: &mut Context<'_>,
    command: &str,
    variables: Vec<(OsString, OsString)>,
) -> std::io::Error {
    let (dash, line) = match command.strip_prefix('-') {
        Some(line) => ("-", line),
        None => ("", command),
    };
    let words: Vec<OsString> =
        if line.contains(|letter| "~`!$^&*()=|\\{}[];\"'<>?".contains(letter)) {
            vec!["/bin/sh".into(), "-c".into(), format!("exec {line}").into()]
        } else {
            line.split_ascii_whitespace().map(OsString::from).collect()
        };
    if !dash.is_empty() {
        // The program also runs without a controlling terminal.
        device::set(cx.stdin, Number::TakeTerminal, 0).ok();
    }
    let mut name = OsString::from(dash);
    name.push(words.first().map_or("", |word| word.to_str().unwrap_or("")));
    program::command(cx, &words, Some(variables)).arg0(name).exec()
}
