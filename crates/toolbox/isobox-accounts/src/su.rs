//! `su`: runs a shell as another user.

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, identity, syslog, users};

use crate::session::{self, Check};

/// The `su` applet, which runs a shell as another user.
pub(crate) const SU: Applet = Applet::new(
    "su",
    su,
    "[-lmp] [-s SHELL] [-] [USER [FILE ARGUMENT... | -c COMMAND [ARGUMENT]...]]\n\n\
    Run a shell as USER (default: root)\n\n\
    \t-,-l\tClear the environment, go to the home directory, run a login shell\n\
    \t-p,-m\tKeep $HOME, $SHELL, $USER, $LOGNAME\n\
    \t-c COMMAND\tRun this command with 'sh -c'\n\
    \t-s SHELL\tShell to use instead of the user's",
)
.at(Place::Bin)
.privileged();

const SPEC: Spec = Spec::new("mplc:s:", "login:l preserve-environment:p command=:c shell=:s");

fn su(cx: &mut Context<'_>) -> Result<Status> {
    let mut login = false;
    let mut preserve_environment = false;
    let mut command = None;
    let mut chosen_shell = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'l' => login = true,
            'c' => command = Some(arguments.value()),
            's' => chosen_shell = Some(arguments.text()?),
            'm' | 'p' => preserve_environment = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }

    let mut words = arguments.operands();
    if words.first().is_some_and(|word| word == "-") {
        login = true;
        words.remove(0);
    }
    let name = if words.is_empty() { "root".into() } else { words.remove(0) };
    let user = session::find(&name.to_string_lossy())?;

    let by_root = rustix::process::getuid().is_root();
    let check = if by_root {
        Check::Right
    } else {
        session::authenticate(cx, Some(&user), "Password: ", None)?
    };
    log_attempt(cx, &user.name, check == Check::Right);
    if check != Check::Right {
        session::pause_after_failure();
        return Err(Error::message("incorrect password"));
    }

    if preserve_environment && chosen_shell.is_none() {
        chosen_shell = cx.variables.get("SHELL").map(|shell| shell.to_string_lossy().into_owned());
    }
    if chosen_shell.is_some() && !by_root && !is_known_shell(&user.shell) {
        // A shell that /etc/shells does not list restricts the account, and only root may override
        // it.
        cx.warn(&Error::message("using restricted shell"));
        chosen_shell = None;
    }
    let own = if user.shell.is_empty() { session::DEFAULT_SHELL } else { &user.shell };
    let shell = chosen_shell.as_deref().unwrap_or(own);

    let variables = if login {
        session::fresh_environment(cx, &user, shell)
    } else {
        let mut variables = identity::environment(cx);
        if !preserve_environment {
            let known = |name: &str| cx.variables.get(name);
            let before = (known("USER"), known("LOGNAME"));
            session::name_user(&mut variables, &user, shell);
            if user.uid == 0 {
                // Becoming root without a login keeps the caller's name.
                for (name, value) in [("USER", before.0), ("LOGNAME", before.1)] {
                    match value {
                        Some(value) => identity::set(&mut variables, name, value),
                        None => variables.retain(|(known, _)| known != name),
                    }
                }
            }
        }
        variables
    };

    identity::become_user(&user)?;
    if login {
        session::go_home(cx, &user)?;
    }
    if let Some(command) = command {
        words.splice(..0, ["-c".into(), command]);
    }
    Err(session::run_shell(cx, shell, login, words, variables))
}

/// Sends the attempt and its result to the system log.
fn log_attempt(cx: &Context<'_>, user: &str, granted: bool) {
    let terminal = rustix::termios::ttyname(cx.stdin, Vec::new())
        .map_or_else(|_| "none".to_owned(), |name| name.to_string_lossy().into_owned());
    let terminal = terminal.strip_prefix("/dev/").unwrap_or(&terminal);
    let caller = users::Names::default().user(rustix::process::getuid().as_raw());
    let sign = if granted { '+' } else { '-' };
    let text = format!("{sign} {terminal} {caller}:{user}");
    syslog::send(syslog::AUTH | syslog::NOTICE, "su", text.as_bytes());
}

/// Returns whether `/etc/shells` lists a shell. Without that file, the defaults of getusershell(3)
/// apply.
fn is_known_shell(shell: &str) -> bool {
    match std::fs::read_to_string("/etc/shells") {
        Ok(list) => list.lines().any(|known| known.trim() == shell),
        Err(_) => ["/bin/sh", "/bin/csh"].contains(&shell),
    }
}
