//! `login`: begins a session on a terminal.

use std::time::{Duration, Instant};

use isobox_applet::{
    Applet, Context, Error, Place, Result, Spec, Status, identity, syslog, users, utmp,
};
use isopod_sys::signals;
use rustix::fs::Mode;

use crate::prompt::{self, Deadline};
use crate::session::{self, Check};

/// The `login` applet, which authenticates a user, and starts a session.
pub(crate) const LOGIN: Applet = Applet::new(
    "login",
    login,
    "[-p] [-h HOST] [[-f] USER]\n\n\
     Authenticate a user and start their shell\n\n\
     \t-f\tDon't authenticate (user already authenticated)\n\
     \t-h HOST\tRemote host name, for network logins\n\
     \t-p\tPreserve environment\n\n\
     $LOGIN_TIMEOUT\tLogin timeout in seconds (default 60, 0: none)\n\
     $LOGIN_PRE_SUID_SCRIPT\tRun as root before the user's session",
)
.at(Place::Bin)
.privileged();

const SPEC: Spec = Spec::new("f:h:p", "");

/// The state of a login attempt.
struct Attempt {
    line: String,
    host: Option<String>,
    deadline: Deadline,
    limit: u64,
}

impl Attempt {
    /// Sends a message about this attempt to the system log.
    fn note(&self, priority: u32, text: &str) {
        let from = self.host.as_ref().map_or(String::new(), |host| format!(" from '{host}'"));
        let tag = format!("login[{}]", std::process::id());
        let text = format!("{text} on '{}'{from}", self.line);
        syslog::send(syslog::AUTH | priority, &tag, text.as_bytes());
    }

    /// Returns whether the deadline has passed, and prints a notice if so.
    fn timed_out(&self, cx: &mut Context<'_>) -> Result<bool> {
        if self.deadline.is_none_or(|at| Instant::now() < at) {
            return Ok(false);
        }
        write!(cx.stdout, "\r\nLogin timed out after {} seconds\r\n", self.limit)?;
        Ok(true)
    }
}

fn login(cx: &mut Context<'_>) -> Result<Status> {
    let by_root = rustix::process::getuid().is_root();
    let mut name = None;
    let mut trusted = false;
    let mut preserve_environment = false;
    let mut host = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'f' if by_root => (name, trusted) = (Some(arguments.text()?), true),
            'f' => return Err(Error::message("-f is for root only")),
            'h' => host = Some(arguments.text()?),
            'p' => preserve_environment = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    if let Some(given) = arguments.operands().into_iter().next() {
        name = Some(given.to_string_lossy().into_owned());
    }

    if !cx.stdin_is_terminal() || !cx.stdout.is_terminal() {
        return Ok(Status::FAILURE);
    }

    let limit = cx.variables.get("LOGIN_TIMEOUT");
    let limit = limit.and_then(|text| text.to_str()?.parse().ok()).unwrap_or(60);
    let deadline = (limit > 0).then(|| Instant::now() + Duration::from_secs(limit));
    let line = rustix::termios::ttyname(cx.stdin, Vec::new())
        .map_or_else(|_| "UNKNOWN".to_owned(), |name| name.to_string_lossy().into_owned());
    let line = line.strip_prefix("/dev/").unwrap_or(&line).to_owned();
    let attempt = Attempt { line, host, deadline, limit };

    let Some(user) = authenticate_user(cx, &attempt, name, trusted)? else {
        let late = attempt.timed_out(cx)?;
        return Ok(Status::failed_if(!late));
    };
    if user.uid != 0 && show_nologin(cx)? {
        return Ok(Status::FAILURE);
    }

    // Only root may vouch for the remote host's name.
    let host = if by_root { attempt.host.as_deref() } else { None };
    let pid = i32::try_from(std::process::id()).unwrap_or(0);
    utmp::update(utmp::USER_PROCESS, pid, &attempt.line, &user.name, host.unwrap_or(""));
    start_session(cx, &attempt, &user, preserve_environment, by_root)
}

/// Asks for a name and password, at most three times, and returns the user.
fn authenticate_user(
    cx: &mut Context<'_>,
    attempt: &Attempt,
    mut name: Option<String>,
    mut trusted: bool,
) -> Result<Option<users::User>> {
    for _ in 0..3 {
        // Discarding typed-ahead input is best effort; the input may not be a terminal.
        rustix::termios::tcflush(cx.stdin, rustix::termios::QueueSelector::IFlush).ok();
        let given = match name.take() {
            Some(name) => name,
            None => match ask_name(cx, attempt.deadline)? {
                Some(name) => name,
                None => return Ok(None),
            },
        };

        let user = session::find(&given).ok();
        let stored = crate::database::stored_password(&given)?.unwrap_or_default();
        let locked = user.is_some() && stored.starts_with(['!', '*']);

        // An unknown user is asked for a password too, so that the prompt does not reveal it.
        let check = match &user {
            Some(_) if locked => Check::Wrong,
            Some(_) if trusted => Check::Right,
            Some(user) if user.uid == 0 && !is_secure(&attempt.line) => Check::Wrong,
            user => session::authenticate(cx, user.as_ref(), "Password: ", attempt.deadline)?,
        };
        match (check, user) {
            (Check::Right, Some(user)) => return Ok(Some(user)),
            (Check::GaveUp, _) if attempt.deadline.is_some_and(|at| Instant::now() >= at) => {
                return Ok(None);
            }
            _ => {}
        }

        trusted = false;
        session::pause_after_failure();
        cx.stdout.put(b"Login incorrect\n")?;
        cx.stdout.flush()?;
        // The name may be a password typed too early.
        let shown = if session::find(&given).is_ok() { given.as_str() } else { "UNKNOWN" };
        attempt.note(syslog::WARNING, &format!("invalid password for '{shown}'"));
    }
    Ok(None)
}

/// Prompts for a user name, until a line is not empty.
fn ask_name(cx: &mut Context<'_>, deadline: Deadline) -> Result<Option<String>> {
    for _ in 0..10 {
        let host = rustix::system::uname();
        cx.stdout.put(host.nodename().to_bytes())?;
        cx.stdout.put(b" login: ")?;
        cx.stdout.flush()?;
        let Some(line) = prompt::line(cx.stdin, deadline) else { return Ok(None) };
        let line = String::from_utf8_lossy(&line);
        if let Some(name) = line.split_whitespace().next() {
            return Ok(Some(name.to_owned()));
        }
    }
    Ok(None)
}

/// Returns whether root may log in on a terminal. If `/etc/securetty` exists, it must list it.
fn is_secure(line: &str) -> bool {
    std::fs::read_to_string("/etc/securetty")
        .map_or(true, |list| list.lines().any(|secure| secure.trim() == line))
}

/// Prints `/etc/nologin`, and returns whether it exists.
fn show_nologin(cx: &mut Context<'_>) -> Result<bool> {
    let Ok(text) = std::fs::read("/etc/nologin") else { return Ok(false) };
    if text.is_empty() {
        cx.stdout.put(b"\r\nSystem closed for routine maintenance\r\n")?;
    }
    cx.stdout.put(&text)?;
    cx.stdout.flush()?;
    // The output may not be a terminal, and then there is nothing to wait for.
    rustix::termios::tcdrain(cx.stdout.fd()).ok();
    Ok(true)
}

/// Takes over the terminal, becomes the user, and executes the login shell.
fn start_session(
    cx: &mut Context<'_>,
    attempt: &Attempt,
    user: &users::User,
    preserve_environment: bool,
    by_root: bool,
) -> Result<Status> {
    // The terminal becomes the user's. A read-only /dev must not prevent logins.
    let owner = (rustix::fs::Uid::from_raw(user.uid), rustix::fs::Gid::from_raw(user.gid));
    rustix::fs::fchown(cx.stdin, Some(owner.0), Some(owner.1)).ok();
    rustix::fs::fchmod(cx.stdin, Mode::RUSR | Mode::WUSR).ok();

    let shell = if user.shell.is_empty() { session::DEFAULT_SHELL } else { &user.shell };
    if by_root && let Some(script) = cx.variables.get("LOGIN_PRE_SUID_SCRIPT") {
        let mut variables = cx.variables.all();
        let numbers = (user.uid.to_string(), user.gid.to_string());
        for (name, value) in [
            ("LOGIN_TTY", format!("/dev/{}", attempt.line).as_str()),
            ("LOGIN_USER", &user.name),
            ("LOGIN_UID", &numbers.0),
            ("LOGIN_GID", &numbers.1),
            ("LOGIN_SHELL", shell),
        ] {
            identity::set(&mut variables, name, value);
        }
        let script = [script];
        if let Err(error) = isobox_applet::program::command(cx, &script, Some(variables)).status() {
            cx.warn(&Error::path(&script[0], error));
        }
    }

    let variables = if preserve_environment {
        let mut variables = identity::environment(cx);
        session::name_user(&mut variables, user, shell);
        variables
    } else {
        session::fresh_environment(cx, user, shell)
    };
    identity::become_user(user)?;
    session::go_home(cx, user)?;

    if !std::path::Path::new(".hushlogin").exists()
        && let Ok(text) = std::fs::read("/etc/motd")
    {
        cx.stdout.put(&text)?;
    }
    if user.uid == 0 {
        attempt.note(syslog::INFO, "root login");
    }

    signals::default_action(signals::INTERRUPT);
    Err(session::run_shell(cx, shell, true, Vec::new(), variables))
}
