//! `script` writes down what a terminal shows; `scriptreplay` shows it again.

use std::ffi::OsString;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Result, Spec, Status, program, write_all};
use isopod_sys::caught::{self, Action};
use isopod_sys::clone::exit_now;
use isopod_sys::spawn::{self, Fork, fork};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::process::WaitOptions;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{OptionalActions, tcgetattr, tcgetwinsize, tcsetattr, tcsetwinsize};

/// The `script` applet, which records a terminal session.
pub(crate) const SCRIPT: Applet = Applet::new(
    "script",
    script,
    "[-aefq] [-t[FILE]] [-c PROG] [OUTFILE]\n\n\
     Default OUTFILE is 'typescript'\n\n\
     \t-a\tAppend output\n\
     \t-c PROG\tRun PROG, not shell\n\
     \t-e\tReturn the exit status of PROG\n\
     \t-q\tQuiet\n\
     \t-t[FILE]\tRecord timing data in FILE (default stderr)",
);
/// The `scriptreplay` applet, which replays a recorded session.
pub(crate) const SCRIPTREPLAY: Applet = Applet::new(
    "scriptreplay",
    scriptreplay,
    "TIMINGFILE [TYPESCRIPT [DIVISOR]]\n\nReplay a recorded terminal session at its original pace",
);

const SPEC: Spec =
    Spec::new("ac:efqt::T:", "append:a command=:c return:e flush:f quiet:q timing=?:t");
const NONE: Spec = Spec::new("", "");

const CHILD_ENDED: i32 = 17;
const WINDOW_CHANGED: i32 = 28;

fn script(cx: &mut Context<'_>) -> Result<Status> {
    let mut append = false;
    let mut quiet = false;
    let mut faithful = false;
    let mut command = None;
    let mut timing = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => append = true,
            'q' => quiet = true,
            'e' => faithful = true,
            'c' => command = Some(arguments.value()),
            't' | 'T' => timing = Some(arguments.optional_value()),
            // Nothing is ever held back.
            'f' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let name = arguments.operands_between(0, 1)?.pop().unwrap_or_else(|| "typescript".into());
    let how = if append { OFlags::APPEND } else { OFlags::TRUNC };
    let flags = OFlags::WRONLY | OFlags::CREATE | how;
    let file = cx.open_with(&name, flags, Mode::from_raw_mode(0o666))?;
    let timing = match timing {
        Some(Some(path)) => Some(cx.create(&path)?),
        Some(None) => Some(cx.stderr.try_clone_to_owned().map_err(Error::output)?),
        None => None,
    };
    if !quiet {
        writeln!(cx.stdout, "Script started, file is {}", name.display())?;
        cx.stdout.flush()?;
    }
    let shell = cx.variables.get("SHELL").filter(|shell| !shell.is_empty());
    let mut words = vec![shell.unwrap_or_else(|| OsString::from("/bin/sh"))];
    match command {
        Some(command) => words.extend(["-c".into(), command]),
        None => words.push("-i".into()),
    }
    let before = tcgetattr(cx.stdin).ok();
    // These signals can always be caught.
    caught::set_action(CHILD_ENDED, Action::Catch).ok();
    caught::set_action(WINDOW_CHANGED, Action::Catch).ok();
    let outcome = start(cx, &words).and_then(|(terminal, child)| {
        if let Some(mut settings) = before.clone() {
            settings.make_raw();
            // The session is also recorded if the terminal keeps its mode.
            tcsetattr(cx.stdin, OptionalActions::Flush, &settings).ok();
        }
        copy(cx, &terminal, &file, timing.as_ref())?;
        drop(terminal);
        Ok(wait(child))
    });
    if let Some(before) = before {
        // Restoring is best effort; the terminal may be gone.
        tcsetattr(cx.stdin, OptionalActions::Flush, &before).ok();
    }
    let status = outcome?;
    if !quiet {
        writeln!(cx.stdout, "Script done, file is {}", name.display())?;
    }
    Ok(if faithful { status } else { Status::SUCCESS })
}

/// Starts the program on a terminal of its own, with the settings of the real one.
fn start(cx: &mut Context<'_>, words: &[OsString]) -> Result<(OwnedFd, i32)> {
    let fail = |errno| Error::doing("can't open", "a pseudo terminal", errno);
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let terminal = openpt(flags).map_err(fail)?;
    grantpt(&terminal).map_err(fail)?;
    unlockpt(&terminal).map_err(fail)?;
    let path = ptsname(&terminal, Vec::new()).map_err(fail)?;
    let side =
        rustix::fs::open(path, OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty())
            .map_err(fail)?;
    if let Ok(settings) = tcgetattr(cx.stdin) {
        // The new terminal also works with its default settings and size.
        tcsetattr(&side, OptionalActions::Now, &settings).ok();
    }
    if let Ok(size) = tcgetwinsize(cx.stdin) {
        tcsetwinsize(&side, size).ok();
    }
    let failed = |error| Error::doing("can't create", "a process", error);
    match fork().map_err(failed)? {
        Fork::Parent(child) => Ok((terminal, child)),
        Fork::Child(_guard) => {
            let number = side.as_raw_fd();
            // The program is started even if it cannot get the terminal.
            spawn::set_descriptors(&[(number, 0), (number, 1), (number, 2)]).ok();
            rustix::process::setsid().ok();
            rustix::process::ioctl_tiocsctty(&side).ok();
            let error = program::execute(cx, words, None);
            cx.warn(&error);
            exit_now(127)
        }
    }
}

/// Passes everything on in both directions until the program has ended and its output is read.
fn copy(
    cx: &Context<'_>,
    terminal: &OwnedFd,
    file: &OwnedFd,
    timing: Option<&OwnedFd>,
) -> Result<()> {
    let mut buffer = vec![0; 16 * 1024];
    let mut input = true;
    let mut last = Instant::now();
    loop {
        if caught::take(WINDOW_CHANGED)
            && let Ok(size) = tcgetwinsize(cx.stdin)
        {
            // The session also works with a wrong window size.
            tcsetwinsize(terminal, size).ok();
        }
        let ended = caught::pending() >> (CHILD_ENDED - 1) & 1 == 1;
        let mut files = vec![PollFd::new(terminal, PollFlags::IN)];
        if input && !ended {
            files.push(PollFd::from_borrowed_fd(cx.stdin, PollFlags::IN));
        }
        // Others may hold the terminal for long after the program has ended.
        let pause = Timespec { tv_sec: i64::from(!ended), tv_nsec: 0 };
        let count = poll(&mut files, Some(&pause)).unwrap_or(0);
        if count == 0 {
            if ended {
                caught::take(CHILD_ENDED);
                return Ok(());
            }
            continue;
        }
        let ready: Vec<bool> = files.iter().map(|file| !file.revents().is_empty()).collect();
        if ready[0] {
            // When nobody has it open any more, reading fails.
            let Ok(length @ 1..) = isobox_applet::read(terminal.as_fd(), &mut buffer) else {
                return Ok(());
            };
            if let Some(timing) = timing {
                let line = format!("{:.6} {length}\n", last.elapsed().as_secs_f64());
                last = Instant::now();
                write_all(timing.as_fd(), line.as_bytes()).map_err(Error::output)?;
            }
            write_all(cx.stdout.fd(), &buffer[..length]).map_err(Error::output)?;
            write_all(file.as_fd(), &buffer[..length]).map_err(Error::output)?;
        }
        if ready.get(1) == Some(&true) {
            match isobox_applet::read(cx.stdin, &mut buffer) {
                Ok(length @ 1..) => {
                    // This fails once the program has exited, which ends the loop.
                    write_all(terminal.as_fd(), &buffer[..length]).ok();
                }
                _ => input = false,
            }
        }
    }
}

fn wait(child: i32) -> Status {
    let pid = rustix::process::Pid::from_raw(child);
    loop {
        match rustix::process::waitpid(pid, WaitOptions::empty()) {
            Err(rustix::io::Errno::INTR) => {}
            Ok(Some((_, status))) => {
                let signal = status.terminating_signal().map(|signal| signal + 128);
                let code = status.exit_status().or(signal).unwrap_or(1);
                return Status::new(u8::try_from(code).unwrap_or(u8::MAX));
            }
            _ => return Status::FAILURE,
        }
    }
}

fn scriptreplay(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let mut operands = arguments.operands_between(1, 3)?.into_iter();
    let timing = operands.next().unwrap_or_default();
    let name = operands.next().unwrap_or_else(|| "typescript".into());
    let divisor = match operands.next() {
        Some(text) => text
            .to_str()
            .and_then(|text| text.parse().ok())
            .filter(|divisor: &f64| *divisor > 0.0)
            .ok_or_else(|| isobox_applet::number::invalid(&text))?,
        None => 1.0,
    };
    let mut times = cx.open_file(&timing)?;
    let mut text = cx.open_file(&name)?;
    while let Some(line) = times.line(b'\n').map_err(|error| Error::path(&timing, error))? {
        let line = String::from_utf8_lossy(line);
        let mut words = line.split_whitespace();
        let delay = words.next().and_then(|word| word.parse::<f64>().ok());
        let length = words.next().and_then(|word| word.parse::<usize>().ok());
        let (Some(delay), Some(mut length)) = (delay, length) else { break };
        cx.stdout.flush()?;
        std::thread::sleep(Duration::try_from_secs_f64(delay / divisor).unwrap_or_default());
        while length > 0 {
            let chunk = text.chunk().map_err(|error| Error::path(&name, error))?;
            if chunk.is_empty() {
                return Ok(Status::SUCCESS);
            }
            let count = chunk.len().min(length);
            cx.stdout.put(&chunk[..count])?;
            text.consume(count);
            length -= count;
        }
    }
    Ok(Status::SUCCESS)
}
