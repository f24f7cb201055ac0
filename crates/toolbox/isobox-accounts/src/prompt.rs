//! Questions that are answered without being shown.

use std::os::fd::BorrowedFd;
use std::time::Instant;

use isobox_applet::{Context, Result};
use isopod_sys::caught::{self, Action};
use isopod_sys::signals::INTERRUPT;
use rustix::termios::{LocalModes, OptionalActions, QueueSelector, tcflush, tcgetattr, tcsetattr};

/// A line longer than this ends there.
const LONGEST: usize = 4095;

/// The deadline for waiting.
pub(crate) type Deadline = Option<Instant>;

/// Asks on standard output and reads a line of standard input without echo. Nothing at the end of
/// the input, at the deadline and after ^C.
pub(crate) fn ask(
    cx: &mut Context<'_>,
    question: &str,
    deadline: Deadline,
) -> Result<Option<Vec<u8>>> {
    cx.stdout.flush()?;
    // Here and below, terminal calls fail if the input is not a terminal, which needs no settings.
    tcflush(cx.stdin, QueueSelector::IFlush).ok();
    let old = tcgetattr(cx.stdin).ok();
    let ignored = caught::is_ignored(INTERRUPT);
    if let Some(mut settings) = old.clone() {
        settings.local_modes -=
            LocalModes::ECHO | LocalModes::ECHOE | LocalModes::ECHOK | LocalModes::ECHONL;
        if ignored {
            // Nor may ^C end whoever started us.
            settings.local_modes -= LocalModes::ISIG;
        }
        tcsetattr(cx.stdin, OptionalActions::Now, &settings).ok();
    }
    // ^C must not leave a terminal behind that shows nothing.
    if !ignored {
        caught::set_action(INTERRUPT, Action::Catch).ok();
    }

    // The prompt comes after echo is off, so that even an immediate answer stays hidden.
    let asked = cx.stdout.put(question.as_bytes()).and_then(|()| cx.stdout.flush());
    let answer = asked.map(|()| line(cx.stdin, deadline));

    // Restoring is best effort; the terminal may be gone.
    if !ignored {
        caught::set_action(INTERRUPT, Action::Default).ok();
        caught::take(INTERRUPT);
    }
    if let Some(old) = old {
        tcsetattr(cx.stdin, OptionalActions::Now, &old).ok();
    }
    cx.stdout.put(b"\n")?;
    cx.stdout.flush()?;
    answer
}

/// A line without its end, byte by byte: what follows it is for others.
pub(crate) fn line(input: BorrowedFd<'_>, deadline: Deadline) -> Option<Vec<u8>> {
    let mut line = Vec::new();
    loop {
        match byte(input, deadline)? {
            None if line.is_empty() => return None,
            None | Some(b'\n' | b'\r') => return Some(line),
            Some(byte) => line.push(byte),
        }
        if line.len() == LONGEST {
            return Some(line);
        }
    }
}

/// One byte, or `Some(None)` at the end of the input; nothing at the deadline, after a caught
/// signal, and on errors.
pub(crate) fn byte(input: BorrowedFd<'_>, deadline: Deadline) -> Option<Option<u8>> {
    let left = match deadline {
        Some(at) => Some(at.checked_duration_since(Instant::now())?),
        None => None,
    };
    if !caught::wait_readable(input, left).ok()? {
        return None;
    }
    let mut byte = [0];
    match rustix::io::read(input, &mut byte).ok()? {
        0 => Some(None),
        _ => Some(Some(byte[0])),
    }
}
