//! Virtual consoles: `chvt`, `openvt`, `deallocvt`, `fgconsole`, and where the kernel's messages go.

use std::ffi::OsString;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number, program};
use isopod_sys::clone::exit_now;
use isopod_sys::device::{self, Number, Record};
use isopod_sys::spawn::{self, Fork, fork};
use rustix::fs::{Mode, OFlags};

/// The `chvt` applet, which switches the virtual terminal.
pub(crate) const CHVT: Applet = Applet::new("chvt", chvt, "N\n\nSwitch to virtual terminal N");
/// The `deallocvt` applet, which frees virtual terminals.
pub(crate) const DEALLOCVT: Applet =
    Applet::new("deallocvt", deallocvt, "[N]\n\nDeallocate unused virtual terminal /dev/ttyN");
/// The `fgconsole` applet, which prints the active virtual terminal's number.
pub(crate) const FGCONSOLE: Applet = Applet::new("fgconsole", fgconsole, "\n\nGet active console");
/// The `openvt` applet, which runs a program on a virtual terminal.
pub(crate) const OPENVT: Applet = Applet::new(
    "openvt",
    openvt,
    "[-c N] [-sw] [PROG ARGS]\n\nRun PROG on an unused virtual terminal\n\n\
    \t-c N\tUse specified VT\n\t-s\tSwitch to the VT\n\t-w\tWait for PROG to exit",
);
/// The `setconsole` applet, which redirects the console's output.
pub(crate) const SETCONSOLE: Applet = Applet::new(
    "setconsole",
    setconsole,
    "[-r] [DEVICE]\n\nRedirect /dev/console output to DEVICE (default /dev/tty).\n\
    Console input and kernel messages are unaffected.\n\n\
    \t-r\tUndo the redirection",
)
.at(Place::Sbin);
/// The `setlogcons` applet, which selects the terminal for kernel messages.
pub(crate) const SETLOGCONS: Applet = Applet::new(
    "setlogcons",
    setlogcons,
    "[N]\n\nSend kernel messages to virtual terminal N (default 0: the active one)",
)
.at(Place::UsrSbin);
/// The `beep` applet, which sounds the PC speaker.
pub(crate) const BEEP: Applet = Applet::new(
    "beep",
    beep,
    "-f FREQ -l LEN -d DELAY -r COUNT -n\n\n\
    \t-f\tFrequency in Hz\n\t-l\tLength in ms\n\t-d\tDelay in ms\n\t-r\tRepetitions\n\
    \t-n\tStart new tone",
);
const NONE: Spec = Spec::new("", "");

/// A descriptor of a console, for requests that concern all of them.
pub(crate) fn open(cx: &Context<'_>) -> Result<OwnedFd> {
    for path in ["/dev/console", "/dev/tty0", "/dev/tty"] {
        for flags in [OFlags::RDWR, OFlags::RDONLY, OFlags::WRONLY] {
            let flags = flags | OFlags::NOCTTY | OFlags::NONBLOCK;
            if let Ok(file) = cx.open_with(path.as_ref(), flags, Mode::empty())
                && is_console(&file)
            {
                return Ok(file);
            }
        }
    }
    if is_console(&cx.stdin) {
        return cx.stdin.try_clone_to_owned().map_err(Error::read);
    }
    Err(Error::message("can't open console"))
}

fn is_console(file: &impl AsFd) -> bool {
    let mut kind = [0];
    device::exchange(file.as_fd(), Record::KeyboardType, &mut kind).is_ok()
        && matches!(kind, [1 | 2])
}

/// At most one number between the options and the end of the command line.
fn one_number(cx: &mut Context<'_>, least: usize, range: (usize, usize)) -> Result<Option<usize>> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let operands = arguments.operands_between(least, 1)?;
    operands.first().map(|text| within(text, range)).transpose()
}

fn within(text: &OsString, (least, most): (usize, usize)) -> Result<usize> {
    let value = number::unsigned(text)?;
    let value = usize::try_from(value).ok().filter(|value| (least..=most).contains(value));
    value.ok_or_else(|| {
        Error::message(format!("number {} is not in {least}..{most} range", text.display()))
    })
}

/// Shows a console and waits until it is shown.
fn activate(console: &impl AsFd, number: usize) -> Result<()> {
    device::set(console.as_fd(), Number::ActivateConsole, number)
        .and_then(|_| device::set(console.as_fd(), Number::AwaitConsole, number))
        .map_err(|error| Error::doing("can't change to console", number.to_string(), error))?;
    Ok(())
}

fn active(console: &impl AsFd) -> Result<usize> {
    let mut state = [0; 6];
    device::exchange(console.as_fd(), Record::ConsoleState, &mut state)
        .map_err(|error| Error::doing("can't get", "the active console", error))?;
    Ok(usize::from(u16::from_ne_bytes([state[0], state[1]])))
}

fn chvt(cx: &mut Context<'_>) -> Result<Status> {
    let number = one_number(cx, 1, (1, 63))?.unwrap_or(1);
    activate(&open(cx)?, number)?;
    Ok(Status::SUCCESS)
}

fn deallocvt(cx: &mut Context<'_>) -> Result<Status> {
    let number = one_number(cx, 0, (1, 63))?.unwrap_or(0);
    device::set(open(cx)?.as_fd(), Number::FreeConsole, number)
        .map_err(|error| Error::doing("can't free console", number.to_string(), error))?;
    Ok(Status::SUCCESS)
}

fn fgconsole(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0)?;
    let number = active(&open(cx)?)?;
    writeln!(cx.stdout, "{number}")?;
    Ok(Status::SUCCESS)
}

const OPENVT_SPEC: Spec = Spec::new("+c:wslfv", "console=:c wait:w switch:s login:l force:f");

fn openvt(cx: &mut Context<'_>) -> Result<Status> {
    let mut chosen = None;
    let mut switch = false;
    let mut wait = false;
    let mut login = false;
    let mut arguments = cx.parse(&OPENVT_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'c' => chosen = Some(within(&arguments.value(), (1, 63))?),
            's' => switch = true,
            'w' => wait = true,
            'l' => login = true,
            // Accepted for compatibility; no effect.
            'f' | 'v' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let mut words = arguments.operands();
    if words.is_empty() {
        words.push(cx.variables.get("SHELL").unwrap_or_else(|| "/bin/sh".into()));
    }
    let console = open(cx)?;
    let number = match chosen {
        Some(number) => number,
        None => {
            let mut free = [0; 4];
            device::exchange(console.as_fd(), Record::UnusedConsole, &mut free)
                .map_err(|error| Error::doing("can't find", "an unused console", error))?;
            usize::try_from(i32::from_ne_bytes(free))
                .map_err(|_| Error::message("can't find an unused console"))?
        }
    };
    let path = format!("/dev/tty{number}");
    let terminal = cx.open_with(path.as_ref(), OFlags::RDWR | OFlags::NOCTTY, Mode::empty())?;
    let before = active(&console)?;
    if switch {
        activate(&console, number)?;
    }
    let failed = |error| Error::doing("can't create", "a process", error);
    let child = match fork().map_err(failed)? {
        Fork::Parent(child) => child,
        Fork::Child(_guard) => {
            // The program is started even if it cannot get the terminal.
            rustix::process::setsid().ok();
            device::set(terminal.as_fd(), Number::TakeTerminal, 0).ok();
            let from = terminal.as_raw_fd();
            spawn::set_descriptors(&[(from, 0), (from, 1), (from, 2)]).ok();
            let mut command = program::command(cx, &words, None);
            if login {
                let mut name = OsString::from("-");
                name.push(&words[0]);
                std::os::unix::process::CommandExt::arg0(&mut command, name);
            }
            let failure = std::os::unix::process::CommandExt::exec(&mut command);
            cx.warn(&program::failed(&words[0], &failure));
            exit_now(127)
        }
    };
    drop(terminal);
    if wait {
        let pid = rustix::process::Pid::from_raw(child);
        // Only the program's end matters, not its status.
        rustix::process::waitpid(pid, rustix::process::WaitOptions::empty()).ok();
        if switch {
            activate(&console, before)?;
            // A console that is still in use stays allocated.
            device::set(console.as_fd(), Number::FreeConsole, number).ok();
        }
    }
    Ok(Status::SUCCESS)
}

const SETCONSOLE_SPEC: Spec = Spec::new("r", "reset:r");

fn setconsole(cx: &mut Context<'_>) -> Result<Status> {
    let mut default = "/dev/tty";
    let mut arguments = cx.parse(&SETCONSOLE_SPEC);
    while arguments.next()?.is_some() {
        default = "/dev/console";
    }
    let path = arguments.operands_between(0, 1)?.pop().unwrap_or_else(|| default.into());
    let file = cx.open_with(&path, OFlags::WRONLY | OFlags::NOCTTY, Mode::empty())?;
    device::set(file.as_fd(), Number::TakeMessages, 0)
        .map_err(|error| Error::doing("can't redirect the console to", &path, error))?;
    Ok(Status::SUCCESS)
}

fn setlogcons(cx: &mut Context<'_>) -> Result<Status> {
    let number = one_number(cx, 0, (0, 63))?.unwrap_or(0);
    let path = "/dev/tty1";
    let console = cx.open_with(path.as_ref(), OFlags::WRONLY | OFlags::NOCTTY, Mode::empty())?;
    // Call 11 chooses the console of the kernel's messages.
    let mut request = [11, number as u8];
    device::exchange(console.as_fd(), Record::Console, &mut request).map_err(|error| {
        Error::doing("can't pin messages to console", number.to_string(), error)
    })?;
    Ok(Status::SUCCESS)
}

const BEEP_SPEC: Spec = Spec::new("f:l:d:r:n", "");

fn beep(cx: &mut Context<'_>) -> Result<Status> {
    /// Steps in a second of the timer behind the speaker.
    const CLOCK: u64 = 1_193_180;
    const DEFAULT: [u64; 4] = [4000, 30, 0, 1];
    let mut tones = vec![DEFAULT];
    let mut arguments = cx.parse(&BEEP_SPEC);
    while let Some(option) = arguments.next()? {
        let at = match option {
            'f' => 0,
            'l' => 1,
            'd' => 2,
            'r' => 3,
            'n' => {
                tones.push(DEFAULT);
                continue;
            }
            _ => return Err(arguments.unhandled(option)),
        };
        let value = number::unsigned(&arguments.value())?;
        if let Some(tone) = tones.last_mut() {
            tone[at] = value;
        }
    }
    let speaker = open(cx)?;
    for [frequency, length, delay, count] in tones {
        for left in (0..count).rev() {
            let steps = CLOCK.checked_div(frequency).unwrap_or(0) as usize;
            device::set(speaker.as_fd(), Number::Sound, steps)
                .map_err(|error| Error::doing("can't play", "the tone", error))?;
            std::thread::sleep(Duration::from_millis(length));
            // The tone could be started, so nothing else can be tried to stop it.
            device::set(speaker.as_fd(), Number::Sound, 0).ok();
            if left > 0 {
                std::thread::sleep(Duration::from_millis(delay));
            }
        }
    }
    Ok(Status::SUCCESS)
}
