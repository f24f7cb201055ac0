//! The common parts of `login`, `su` and `sulogin`: authenticating a user, and switching to the
//! account.

use std::ffi::OsString;
use std::time::Duration;

use isobox_applet::users::User;
use isobox_applet::{Context, Error, Result, identity, program, users};

use crate::crypt;
use crate::database::stored_password;
use crate::prompt::{self, Deadline};

/// The outcome of a login attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Check {
    Right,
    Wrong,
    /// The end of the input, ^C or the deadline.
    GaveUp,
}

/// The user of a name.
pub(crate) fn find(name: &str) -> Result<User> {
    let user = users::users().into_iter().find(|user| user.name == name);
    user.ok_or_else(|| Error::message(format!("unknown user {name}")))
}

/// Asks for the password of a user. No user is asked for as well, so that nobody can tell who there
/// is; an empty password is right without a question.
pub(crate) fn authenticate(
    cx: &mut Context<'_>,
    user: Option<&User>,
    question: &str,
    deadline: Deadline,
) -> Result<Check> {
    let stored = match user {
        Some(user) => stored_password(&user.name)?,
        None => None,
    };
    if stored.as_deref() == Some("") {
        return Ok(Check::Right);
    }
    let Some(mut answer) = prompt::ask(cx, question, deadline)? else { return Ok(Check::GaveUp) };
    let locked = |stored: &str| stored.starts_with(['!', '*']);
    let outcome = match stored.as_deref().filter(|stored| !locked(stored)) {
        Some(stored) => crypt::verify(&answer, stored),
        // As much work as for a right name.
        None => crypt::crypt(&answer, "$6$nobody").map(|_| false),
    };
    answer.fill(0);
    std::hint::black_box(&answer);
    Ok(if outcome? { Check::Right } else { Check::Wrong })
}

/// Slows down password guessing.
pub(crate) fn pause_after_failure() {
    std::thread::sleep(Duration::from_secs(3));
}

/// Variables of an environment.
pub(crate) type Variables = Vec<(OsString, OsString)>;

/// The shell that counts if a user has none.
pub(crate) const DEFAULT_SHELL: &str = "/bin/sh";

/// Sets the variables that name the user.
pub(crate) fn name_user(variables: &mut Variables, user: &User, shell: &str) {
    identity::set(variables, "USER", &user.name);
    identity::set(variables, "LOGNAME", &user.name);
    identity::set(variables, "HOME", &user.home);
    identity::set(variables, "SHELL", shell);
}

/// An environment with nothing in it but what a session begins with.
pub(crate) fn fresh_environment(cx: &Context<'_>, user: &User, shell: &str) -> Variables {
    let mut variables = Vec::new();
    if let Some(terminal) = cx.variables.get("TERM") {
        variables.push(("TERM".into(), terminal));
    }
    identity::set(&mut variables, "PATH", identity::path_of(user.uid));
    name_user(&mut variables, user, shell);
    variables
}

/// Goes to the user's home, or to the root if that cannot be entered.
pub(crate) fn go_home(cx: &mut Context<'_>, user: &User) -> Result<()> {
    if let Err(errno) = rustix::process::chdir(user.home.as_str()) {
        cx.warn(&Error::doing("can't change directory to", &user.home, errno));
        rustix::process::chdir("/").map_err(|errno| Error::path("/", errno))?;
    }
    Ok(())
}

/// Becomes the shell; a login shell's name begins with a minus sign.
pub(crate) fn run_shell(
    cx: &mut Context<'_>,
    shell: &str,
    login: bool,
    arguments: Vec<OsString>,
    variables: Variables,
) -> Error {
    use std::os::unix::process::CommandExt;
    let mut words = vec![OsString::from(shell)];
    words.extend(arguments);
    let mut command = program::command(cx, &words, Some(variables));
    let name = shell.rsplit('/').next().unwrap_or(shell);
    command.arg0(format!("{}{name}", if login { "-" } else { "" }));
    program::failed(shell.as_ref(), &command.exec())
}
