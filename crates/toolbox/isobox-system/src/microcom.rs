//! `microcom`: talks to whatever is at the other end of a serial line.

use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number, write_all};
use isopod_sys::caught::{self, Action};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::termios::{OptionalActions, tcgetattr, tcsendbreak, tcsetattr};

/// The `microcom` applet, which connects to a serial line.
pub(crate) const MICROCOM: Applet = Applet::new(
    "microcom",
    microcom,
    "[-d DELAY_MS] [-t TIMEOUT_MS ] [-s SPEED] [-X] TTY\n\n\
    Connect stdin and stdout to the serial line TTY\n\n\
    \t-d DELAY\tPause between input bytes, until TTY answers\n\
    \t\tor DELAY ms have passed\n\
    \t-t TIMEOUT\tQuit after TIMEOUT ms without data in either direction\n\
    \t-s SPEED\tSet serial line to SPEED\n\
    \t-X\tPass NUL and Ctrl-X through like other input",
);

const SPEC: Spec = Spec::new("Xs:d:t:", "");
/// HUP, INT, TERM.
const ENDING: [i32; 3] = [1, 2, 15];

fn microcom(cx: &mut Context<'_>) -> Result<Status> {
    let mut special = true;
    let mut speed = 9600;
    let mut delay = None;
    let mut limit = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        if option == 'X' {
            special = false;
            continue;
        }
        let value = arguments.value();
        let given = number::unsigned(&value)?;
        match option {
            's' => speed = u32::try_from(given).map_err(|_| number::invalid(&value))?,
            'd' => delay = Some(Duration::from_millis(given)),
            't' => limit = Some(Duration::from_millis(given)),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let name = arguments.operands_between(1, 1)?.remove(0);
    let base = std::path::Path::new(&name).file_name().unwrap_or_default().to_string_lossy();
    let lock = format!("/var/lock/LCK..{base}");
    // Other programs for serial lines look for the same file, which they may not read as binary.
    let locked = match std::fs::File::create_new(&lock) {
        Ok(mut file) => {
            // The lock is the file's existence; the PID in it is advisory.
            std::io::Write::write_all(&mut file, format!("{:4}\n", std::process::id()).as_bytes())
                .ok();
            true
        }
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            return Err(Error::doing("can't create", &lock, error));
        }
        Err(_) => false,
    };
    let outcome = talk(cx, &name, special, speed, (delay, limit));
    if locked {
        // A stale lock names a process that has exited.
        std::fs::remove_file(&lock).ok();
    }
    outcome
}

fn talk(
    cx: &mut Context<'_>,
    name: &std::ffi::OsStr,
    special: bool,
    speed: u32,
    (delay, limit): (Option<Duration>, Option<Duration>),
) -> Result<Status> {
    let fail = |errno| Error::path(name, errno);
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::NONBLOCK;
    let line = cx.open_with(name, flags, Mode::empty())?;
    rustix::fs::fcntl_setfl(&line, OFlags::RDWR).map_err(fail)?;
    for signal in ENDING {
        // These signals can always be caught.
        caught::set_action(signal, Action::Catch).ok();
    }
    let line_before = tcgetattr(&line).map_err(fail)?;
    let mut settings = line_before.clone();
    settings.make_raw();
    settings.set_speed(speed).map_err(fail)?;
    tcsetattr(&line, OptionalActions::Flush, &settings).map_err(fail)?;
    let own_before = tcgetattr(cx.stdin).ok();
    if let Some(mut settings) = own_before.clone() {
        settings.make_raw();
        // The session also works if the terminal keeps its mode.
        tcsetattr(cx.stdin, OptionalActions::Flush, &settings).ok();
    }
    let outcome = copy(cx, &line, special, delay, limit);
    // Restoring is best effort; either device may be gone.
    tcsetattr(&line, OptionalActions::Flush, &line_before).ok();
    if let Some(before) = own_before {
        tcsetattr(cx.stdin, OptionalActions::Flush, &before).ok();
    }
    outcome
}

fn copy(
    cx: &Context<'_>,
    line: &std::os::fd::OwnedFd,
    special: bool,
    delay: Option<Duration>,
    limit: Option<Duration>,
) -> Result<Status> {
    use std::os::fd::AsFd;
    let pause = |time: Option<Duration>| time.and_then(|time| Timespec::try_from(time).ok());
    let mut input = true;
    let mut buffer = [0; 1024];
    loop {
        if let Some(signal) = ENDING.into_iter().find(|&signal| caught::take(signal)) {
            return Ok(Status::new(signal as u8));
        }
        let mut files = vec![PollFd::new(line, PollFlags::IN)];
        if input {
            files.push(PollFd::from_borrowed_fd(cx.stdin, PollFlags::IN));
        }
        match poll(&mut files, pause(limit).as_ref()) {
            Ok(0) => return Ok(Status::SUCCESS),
            Ok(_) => {}
            Err(rustix::io::Errno::INTR) => continue,
            Err(errno) => return Err(Error::read(errno.into())),
        }
        let ready: Vec<bool> = files.iter().map(|file| !file.revents().is_empty()).collect();
        if ready.get(1) == Some(&true) {
            let mut byte = [0];
            match isobox_applet::read(cx.stdin, &mut byte) {
                Ok(1) if special && byte[0] == 0 => drop(tcsendbreak(line)),
                // ^X
                Ok(1) if special && byte[0] == 24 => return Ok(Status::SUCCESS),
                Ok(1) => {
                    write_all(line.as_fd(), &byte).map_err(Error::output)?;
                    if delay.is_some() {
                        // This is only a pause, which may end early.
                        poll(&mut [PollFd::new(line, PollFlags::IN)], pause(delay).as_ref()).ok();
                    }
                }
                _ => input = false,
            }
        }
        if ready[0] {
            match isobox_applet::read(line.as_fd(), &mut buffer) {
                Ok(length @ 1..) => {
                    write_all(cx.stdout.fd(), &buffer[..length]).map_err(Error::output)?;
                }
                // The line is gone.
                _ => return Ok(Status::new(1)),
            }
        }
    }
}
