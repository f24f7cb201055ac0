//! `vlock` keeps a terminal until its user's password is given; `nologin` turns people away.

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, users};
use isopod_sys::caught::{self, Action};
use isopod_sys::device::{self, Record};

use crate::session::{self, Check};

/// The `vlock` applet, which locks a terminal.
pub(crate) const VLOCK: Applet = Applet::new(
    "vlock",
    vlock,
    "[-a]\n\nLock a terminal until the password is entered\n\n\t-a\tLock all virtual consoles",
)
.privileged();
/// The `nologin` applet, which refuses a login.
pub(crate) const NOLOGIN: Applet =
    Applet::new("nologin", nologin, "\n\nRefuse a login with a message").at(Place::Sbin);

const SPEC: Spec = Spec::new("a", "all:a");

fn vlock(cx: &mut Context<'_>) -> Result<Status> {
    let mut all = false;
    let mut arguments = cx.parse(&SPEC);
    while arguments.next()?.is_some() {
        all = true;
    }
    arguments.operands_between(0, 0)?;
    if !cx.stdin_is_terminal() {
        return Err(Error::message("standard input is not a terminal"));
    }
    let uid = rustix::process::getuid().as_raw();
    let user = users::users().into_iter().find(|user| user.uid == uid);
    let user = user.ok_or_else(|| Error::message(format!("unknown uid {uid}")))?;
    // HUP, INT, QUIT, TSTP, TTIN, TTOU, and the one that asks for another console.
    for signal in [1, 2, 3, 10, 20, 21, 22] {
        caught::set_action(signal, Action::Ignore).ok();
    }
    // With `-a` this process is asked before another console is shown, and never answers.
    let mut before = [0; 8];
    let guarded = all && device::exchange(cx.stdin, Record::ConsoleMode, &mut before).is_ok();
    if guarded {
        let by_process = [1, 0, 10, 0, 10, 0, 0, 0];
        device::exchange(cx.stdin, Record::SetConsoleMode, &mut by_process.clone())
            .map_err(|error| Error::doing("can't lock", "the consoles", error))?;
    }
    loop {
        let which = if guarded { "s" } else { "" };
        writeln!(cx.stdout, "Virtual console{which} locked by {}.", user.name)?;
        if session::authenticate(cx, Some(&user), "Password: ", None)? == Check::Right {
            break;
        }
        session::pause_after_failure();
        cx.stdout.put(b"Incorrect password\n")?;
    }
    if guarded {
        // Restoring the console is best effort: nothing else could be done about a failure.
        device::exchange(cx.stdin, Record::SetConsoleMode, &mut before).ok();
    }
    Ok(Status::SUCCESS)
}

fn nologin(cx: &mut Context<'_>) -> Result<Status> {
    match std::fs::read("/etc/nologin.txt") {
        Ok(text) => cx.stdout.put(&text)?,
        Err(_) => cx.stdout.put(b"This account is not available\n")?,
    }
    cx.stdout.flush()?;
    // So that the words can be read before the terminal is gone.
    if cx.stdout.is_terminal() {
        std::thread::sleep(std::time::Duration::from_secs(5));
    }
    Ok(Status::FAILURE)
}
