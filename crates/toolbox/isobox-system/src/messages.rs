//! `wall` writes to everybody's terminal; `mesg` says whether others may write to one's own.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;

use isobox_applet::time::{self, Civil};
use isobox_applet::users::Names;
use isobox_applet::{Applet, Context, Error, Result, Spec, Status, utmp};
use rustix::fs::{Mode, OFlags};

/// The `wall` applet, which writes to all users' terminals.
pub(crate) const WALL: Applet = Applet::new(
    "wall",
    wall,
    "[-n] [FILE]\n\n\
     Broadcast FILE (or stdin) to every user's terminal\n\n\
     \t-n\tDo not print the banner",
);
/// The `mesg` applet, which allows or forbids writes to the terminal.
pub(crate) const MESG: Applet = Applet::new(
    "mesg",
    mesg,
    "[y|n]\n\nSet whether other users can send messages to your terminal\n\
    \ty\tAccept messages\n\tn\tRefuse messages",
)
.in_process();

const WALL_SPEC: Spec = Spec::new("n", "nobanner:n");
const NONE: Spec = Spec::new("", "");

fn wall(cx: &mut Context<'_>) -> Result<Status> {
    let mut banner = true;
    let mut arguments = cx.parse(&WALL_SPEC);
    while arguments.next()?.is_some() {
        banner = false;
    }
    let name = arguments.operands_between(0, 1)?.pop().unwrap_or_else(|| "-".into());
    let mut text = Vec::new();
    cx.open(&name)?.read_to_end(&mut text).map_err(|error| Error::path(&name, error))?;
    let mut message = Vec::new();
    if banner {
        let user = Names::default().user(rustix::process::getuid().as_raw());
        let now = Civil::local(time::now().0, 0).format("%a %b %e %H:%M:%S %Y");
        message.extend_from_slice(
            format!("\r\n\x07Broadcast message from {user} ({now}):\r\n\r\n").as_bytes(),
        );
    }
    for &byte in &text {
        match byte {
            b'\n' => message.extend_from_slice(b"\r\n"),
            // Nobody else's terminal may be told what to do.
            0..32 | 127 if byte != b'\t' => message.extend([b'^', byte ^ 64]),
            _ => message.push(byte),
        }
    }
    for session in utmp::sessions() {
        let path = format!("/dev/{}", session.line);
        let flags = (OFlags::NOCTTY | OFlags::NONBLOCK).bits() as i32;
        let sent = OpenOptions::new()
            .write(true)
            .custom_flags(flags)
            .open(&path)
            .and_then(|mut terminal| terminal.write_all(&message));
        if let Err(error) = sent {
            cx.report(&Error::path(path, error));
        }
    }
    Ok(cx.status())
}

fn mesg(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    let operand = arguments.operands_between(0, 1)?.pop();
    if !cx.stdin_is_terminal() {
        return Err(Error::message("not a tty"));
    }
    let fail = |errno| Error::path("standard input", errno);
    let others = Mode::WGRP | Mode::WOTH;
    let mode = Mode::from_raw_mode(rustix::fs::fstat(cx.stdin).map_err(fail)?.st_mode);
    let wanted = match operand.as_ref().map(|word| word.as_encoded_bytes()) {
        None => {
            let open = mode.intersects(others);
            cx.stdout.put(if open { b"is y\n" } else { b"is n\n" })?;
            return Ok(Status::SUCCESS);
        }
        // Only the group that programs such as this one belong to.
        Some([b'y', ..]) => mode | Mode::WGRP,
        Some([b'n', ..]) => mode - others,
        _ => return Err(Error::usage("")),
    };
    rustix::fs::fchmod(cx.stdin, wanted).map_err(fail)?;
    Ok(Status::SUCCESS)
}
