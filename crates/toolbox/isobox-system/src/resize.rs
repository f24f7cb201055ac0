//! `resize`: how large a terminal is.

use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{LocalModes, OptionalActions, Winsize, tcgetattr, tcsetattr, tcsetwinsize};

/// The `resize` applet, which detects the terminal's size.
pub(crate) const RESIZE: Applet = Applet::new(
    "resize",
    resize,
    "\n\nQuery the terminal size, set it in the kernel, and print shell commands for COLUMNS \
     and LINES",
);
const NONE: Spec = Spec::new("", "");

fn resize(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&NONE);
    arguments.skip_options()?;
    arguments.operands_between(0, 0)?;
    // Standard output may be a shell's backticks.
    let fail = |errno| Error::path("standard error", errno);
    let before = tcgetattr(cx.stderr).map_err(fail)?;
    let mut settings = before.clone();
    settings.local_modes -=
        LocalModes::ICANON | LocalModes::ECHO | LocalModes::ECHOE | LocalModes::ISIG;
    tcsetattr(cx.stderr, OptionalActions::Flush, &settings).map_err(fail)?;
    // Save the cursor, go as far as it gets, ask where that is, go back.
    let asked = isobox_applet::write_all(cx.stderr, b"\x1b7\x1b[r\x1b[999;999H\x1b[6n");
    let answer = asked.ok().and_then(|()| answer(cx));
    cx.write_stderr(b"\x1b8");
    tcsetattr(cx.stderr, OptionalActions::Flush, &before).map_err(fail)?;
    let (rows, columns) = answer.ok_or_else(|| Error::message("the terminal does not answer"))?;
    let size = Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    tcsetwinsize(cx.stderr, size).map_err(fail)?;
    writeln!(cx.stdout, "COLUMNS={columns};LINES={rows};export COLUMNS LINES;")?;
    Ok(Status::SUCCESS)
}

/// `ESC [ ROW ; COLUMN R`, within three seconds.
fn answer(cx: &Context<'_>) -> Option<(u16, u16)> {
    let timeout = Timespec::try_from(Duration::from_secs(3)).ok();
    let mut text = Vec::new();
    while text.last() != Some(&b'R') {
        let mut files = [PollFd::from_borrowed_fd(cx.stderr, PollFlags::IN)];
        if text.len() > 32 || poll(&mut files, timeout.as_ref()).ok()? == 0 {
            return None;
        }
        let mut byte = [0];
        if isobox_applet::read(cx.stderr, &mut byte).ok()? == 0 {
            return None;
        }
        text.push(byte[0]);
    }
    let text = String::from_utf8(text).ok()?;
    let (rows, columns) = text.rsplit_once('[')?.1.trim_end_matches('R').split_once(';')?;
    Some((rows.parse().ok()?, columns.parse().ok()?))
}
