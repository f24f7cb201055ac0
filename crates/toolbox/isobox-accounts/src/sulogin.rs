//! `sulogin`: root's password and a shell, when a system cannot start as it should.

use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, number, users};
use isopod_sys::device::{self, Number};
use rustix::fs::{Mode, OFlags};

use crate::session::{self, Check};

/// The `sulogin` applet, which starts root's shell for maintenance.
pub(crate) const SULOGIN: Applet = Applet::new(
    "sulogin",
    sulogin,
    "[-p] [-t SECONDS] [TTY]\n\n\
     Single user login\n\n\
     \t-p\tStart a login shell\n\
     \t-t SECONDS\tExit after SECONDS without a password",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new("pt:", "login-shell:p timeout=:t");

fn sulogin(cx: &mut Context<'_>) -> Result<Status> {
    let mut login = false;
    let mut timeout = 0;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            't' => timeout = number::unsigned(&arguments.value())?,
            'p' => login = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    if let Some(terminal) = arguments.operands_between(0, 1)?.first() {
        let file = cx.open_with(terminal, OFlags::RDWR, Mode::empty())?;
        for standard in 0..3 {
            redirect(&file, standard)
                .map_err(|error| Error::doing("can't use", terminal, error))?;
        }
    }
    let user = users::users().into_iter().find(|user| user.uid == 0);
    let user = user.ok_or_else(|| Error::message("no password entry for root"))?;
    let question = "Give root password for maintenance\n(or type Ctrl-D to continue): ";
    loop {
        let deadline = (timeout > 0).then(|| Instant::now() + Duration::from_secs(timeout));
        match session::authenticate(cx, Some(&user), question, deadline)? {
            Check::Right => break,
            Check::GaveUp => return Ok(Status::SUCCESS),
            Check::Wrong => {
                session::pause_after_failure();
                cx.warn(&Error::message("Login incorrect"));
            }
        }
    }
    let shell = cx.variables.get("SUSHELL").or_else(|| cx.variables.get("sushell"));
    let shell = shell.map(|shell| shell.to_string_lossy().into_owned());
    let own = if user.shell.is_empty() { session::DEFAULT_SHELL } else { &user.shell };
    let shell = shell.as_deref().unwrap_or(own);
    let mut variables = cx.variables.all();
    session::name_user(&mut variables, &user, shell);
    session::go_home(cx, &user)?;
    own_terminal(cx);
    Err(session::run_shell(cx, shell, login, Vec::new(), variables))
}

fn redirect(file: &impl AsFd, standard: i32) -> std::io::Result<()> {
    use std::os::fd::AsRawFd;
    isopod_sys::spawn::set_descriptors(&[(file.as_fd().as_raw_fd(), standard)])
}

/// Takes the terminal for this session, or for one of our own. Without one job control is missing,
/// and nothing else.
fn own_terminal(cx: &Context<'_>) {
    if device::leads_session_of(cx.stdin) {
        return;
    }
    if device::set(cx.stdin, Number::TakeTerminal, 1).is_err() && rustix::process::setsid().is_ok()
    {
        // The shell also works without a controlling terminal.
        device::set(cx.stdin, Number::TakeTerminal, 1).ok();
    }
}
