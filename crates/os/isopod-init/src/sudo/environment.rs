//! The command's environment, as sudo's `env_reset`, `env_delete` and `secure_path` make it.

use std::collections::BTreeMap;
use std::ffi::OsString;

use isopod_init_config::pattern::matches;

use super::accounts::Account;
use super::options::Options;
use crate::process::PATH;

/// The variables that a command gets without `-E`, unless their value could name a file.
const CHECKED: &str = "COLORTERM LANG LANGUAGE LC_* LINGUAS TERM";

/// The variables that even `-E` drops, because they make a shell, an interpreter or a library load
/// code or settings.
const DELETED: &str = "BASHOPTS BASH_ENV CDPATH CLASSPATH ENV FPATH GCONV_PATH GIT_CONFIG_* \
    GIT_SSH_COMMAND GLOBIGNORE HOSTALIASES IFS JAVA_TOOL_OPTIONS LD_* LOCALDOMAIN NLSPATH \
    NODE_OPTIONS NODE_PATH NULLCMD PATH_LOCALE PERL5DB PERL5LIB PERL5OPT PERLIO_DEBUG PERLLIB PS4 \
    PYTHONHOME PYTHONINSPECT PYTHONPATH PYTHONSTARTUP PYTHONUSERBASE READNULLCMD RES_OPTIONS \
    RUBYLIB RUBYOPT SHELLOPTS TERMCAP TERMINFO TERMINFO_DIRS TERMPATH TMPPREFIX ZDOTDIR \
    _JAVA_OPTIONS _RLD*";

/// The kernel limits the size of one variable.
const MAX_COMMAND_CHARACTERS: usize = 4096;

type Environment = BTreeMap<OsString, OsString>;

/// Returns the environment of the command `line`.
pub(super) fn build(
    user: &Account,
    target: &Account,
    line: &str,
    options: &Options,
) -> Environment {
    let is_inherited = |(name, value): &(OsString, OsString)| {
        is_kept(&name.to_string_lossy(), &value.to_string_lossy(), options.preserves_environment)
    };
    let mut environment: Environment = std::env::vars_os().filter(is_inherited).collect();

    let own = [
        ("HOME", target.home.clone()),
        ("LOGNAME", target.identity.name.clone()),
        ("PATH", PATH.into()),
        ("SHELL", target.shell.clone()),
        ("USER", target.identity.name.clone()),
        ("SUDO_COMMAND", line.chars().take(MAX_COMMAND_CHARACTERS).collect()),
        ("SUDO_GID", rustix::process::getgid().as_raw().to_string()),
        ("SUDO_UID", user.uid.as_raw().to_string()),
        ("SUDO_USER", user.identity.name.clone()),
    ];
    environment.extend(own.map(|(name, value)| (name.into(), value.into())));
    environment.extend(options.variables.iter().map(|(name, value)| (name.into(), value.into())));
    environment
}

/// Tests whether the command line passes on more than every command may inherit.
pub(super) fn needs_setenv(options: &Options) -> bool {
    options.preserves_environment
        || options.variables.iter().any(|(name, value)| !is_kept(name, value, false))
}

fn is_kept(name: &str, value: &str, preserves_environment: bool) -> bool {
    let is_in = |list: &str| list.split(' ').any(|pattern| matches(pattern, name));
    // Bash imports such a value as a function.
    if value.starts_with("()") {
        false
    } else if is_in(CHECKED) {
        !value.contains(['/', '%'])
    } else {
        preserves_environment && !is_in(DELETED)
    }
}
