//! `add-shell`, `remove-shell`: edit the list of valid login shells.

use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::replace::Replacement;
use isobox_applet::{Applet, Context, Error, Input, Place, Result, Spec, Status, write_all};
use rustix::fs::{CWD, Mode, OFlags};

use crate::database::Lock;

/// The `add-shell` applet, which adds to `/etc/shells`.
pub(crate) const ADD_SHELL: Applet =
    Applet::new("add-shell", edit, "SHELL...\n\nAdd SHELLs to /etc/shells").at(Place::UsrSbin);
/// The `remove-shell` applet, which removes from `/etc/shells`.
pub(crate) const REMOVE_SHELL: Applet =
    Applet::new("remove-shell", edit, "SHELL...\n\nRemove SHELLs from /etc/shells")
        .at(Place::UsrSbin);

const PATH: &str = "/etc/shells";
const SPEC: Spec = Spec::new("", "");

fn edit(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&SPEC);
    arguments.skip_options()?;
    let shells = arguments.operands_between(1, usize::MAX)?;
    if let Some(shell) = shells.iter().find(|shell| shell.as_bytes().contains(&b'\n')) {
        return Err(Error::about("invalid shell name", shell));
    }
    let _lock = Lock::take()?;
    let fail = |error: std::io::Error| Error::path(PATH, error);
    let flags = OFlags::RDONLY | OFlags::CREATE;
    let old = cx.open_with(PATH.as_ref(), flags, Mode::from_raw_mode(0o644))?;
    let mut text = Vec::new();
    Input::from(old.as_fd()).read_to_end(&mut text).map_err(fail)?;

    let lines = text.split_inclusive(|&byte| byte == b'\n');
    let mut lines: Vec<&[u8]> =
        lines.map(|line| line.strip_suffix(b"\n").unwrap_or(line)).collect();
    for shell in shells.iter().map(|shell| shell.as_bytes()) {
        if cx.applet.name == "remove-shell" {
            lines.retain(|line| *line != shell);
        } else if !lines.contains(&shell) {
            lines.push(shell);
        }
    }

    let text: Vec<u8> = lines.iter().flat_map(|line| line.iter().chain(b"\n")).copied().collect();
    let replacement = Replacement::new(CWD, PATH.as_ref(), old.as_fd())?;
    write_all(replacement.as_fd(), &text).map_err(fail)?;
    rustix::fs::fsync(replacement.as_fd()).map_err(|errno| fail(errno.into()))?;
    replacement.commit()?;
    Ok(Status::SUCCESS)
}
