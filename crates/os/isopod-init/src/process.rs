//! Starts a unit's commands with their user and environment.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::process::CommandExt;

use anyhow::{Context, Result, ensure};
use isopod_init_config::extended::UnitFile;
use isopod_init_config::{Command, Output};
use isopod_sys::spawn::Fork;
use rustix::process::{Gid, Uid};

use crate::activation::Sockets;
use crate::{environment_file, notify, sandbox};

pub(crate) const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

type Environment = BTreeMap<String, String>;

/// The fields of a passwd(5) entry. A user without an entry has none.
#[derive(Default)]
struct Account(Vec<String>);

/// Starts a command in a session of its own and returns its process id.
pub(crate) fn spawn(unit: &UnitFile, command: &Command, main_pid: Option<i32>) -> Result<i32> {
    spawn_with(unit, command, main_pid, &Sockets::default())
}

/// Like [`spawn`], and passes sockets to the command.
pub(crate) fn spawn_with(
    unit: &UnitFile,
    command: &Command,
    main_pid: Option<i32>,
    sockets: &Sockets,
) -> Result<i32> {
    let runner_pid = std::process::id();
    let (mut reader, writer) = std::io::pipe()?;
    // The child reports a failure through a descriptor that no socket replaces.
    let writer = rustix::io::fcntl_dupfd_cloexec(writer, sockets.first_free_descriptor())?;
    let mut writer = fs::File::from(writer);
    match isopod_sys::spawn::fork()? {
        Fork::Child(_guard) => {
            let Err(error) = execute(unit, command, main_pid, runner_pid, sockets);
            // Without the message, the runner still sees the exit status.
            write!(writer, "{error:#}").ok();
            isopod_sys::clone::exit_now(127)
        }
        Fork::Parent(pid) => {
            drop(writer);
            let mut error = String::new();
            reader.read_to_string(&mut error)?;
            ensure!(error.is_empty(), error);
            Ok(pid)
        }
    }
}

fn execute(
    unit: &UnitFile,
    command: &Command,
    main_pid: Option<i32>,
    runner_pid: u32,
    sockets: &Sockets,
) -> Result<Infallible> {
    rustix::process::setsid()?;
    isopod_sys::execute::reset_signals()?;
    if unit.output == Output::Terminal {
        // If the console is no terminal, or is taken, the command runs without job control.
        rustix::process::ioctl_tiocsctty(std::io::stdin()).ok();
    }

    // A privileged command runs as root, and outside the sandbox.
    let user = if command.privileged { None } else { unit.user.as_deref() };
    let account = Account::find(user.unwrap_or("0"));
    let environment = build_environment(unit, &account, main_pid, runner_pid, sockets)?;

    sandbox::set_attributes(&unit.extensions.process)?;
    if !command.privileged {
        drop_privileges(unit, &account)?;
    }

    enter_working_directory(unit)?;
    let (program, arguments) = command.args.split_first().context("the command is empty")?;
    let arguments = arguments.iter().flat_map(|word| {
        if command.expand { expand(word, &environment) } else { vec![word.clone()] }
    });
    sockets.install().context("cannot pass the sockets")?;
    let error =
        std::process::Command::new(program).args(arguments).env_clear().envs(&environment).exec();
    Err(error).with_context(|| format!("cannot execute {program}"))
}

/// Returns a command's variables. The unit's own override the defaults, and its files override both.
fn build_environment(
    unit: &UnitFile,
    account: &Account,
    main_pid: Option<i32>,
    runner_pid: u32,
    sockets: &Sockets,
) -> Result<Environment> {
    let mut environment = Environment::new();
    environment.insert("PATH".into(), PATH.into());
    environment.insert("HOME".into(), account.home().unwrap_or("/").into());
    if let Some(name) = account.name() {
        environment.insert("USER".into(), name.into());
    }
    if let Some(pid) = main_pid {
        environment.insert("MAINPID".into(), pid.to_string());
    }
    environment.extend(sockets.variables());
    if unit.extensions.notify.is_some() {
        let path = notify::socket_path(runner_pid);
        environment.insert("NOTIFY_SOCKET".into(), path.display().to_string());
    }

    environment.extend(unit.environment.clone());
    for path in &unit.environment_files {
        environment.extend(environment_file::read(path)?);
    }
    Ok(environment)
}

/// Enters the unit's sandbox, and takes its groups and its user. The user comes last, because the
/// other steps need root.
fn drop_privileges(unit: &UnitFile, account: &Account) -> Result<()> {
    let user = unit.user.as_deref();
    let restrictions = &unit.extensions.sandbox;
    let mut groups =
        user.map_or(Vec::new(), |user| supplementary_groups(account.name().unwrap_or(user)));
    for group in &restrictions.supplementary_groups {
        groups.push(group_id(group)?);
    }
    sandbox::enter(&unit.name, restrictions).context("cannot set up the sandbox")?;

    if user.is_some() || !groups.is_empty() {
        rustix::thread::set_thread_groups(&groups)?;
    }
    // A user without an entry gets the group of the same name or number.
    let login_group = user.map(|user| account.login_group().unwrap_or(user));
    if let Some(group) = unit.group.as_deref().or(login_group) {
        rustix::thread::set_thread_gid(group_id(group)?)?;
    }
    if let Some(user) = user {
        rustix::thread::set_thread_uid(Uid::from_raw(account.user_id(user)?))?;
    }
    sandbox::finish(restrictions).context("cannot set up the sandbox")
}

fn enter_working_directory(unit: &UnitFile) -> Result<()> {
    let Some(directory) = &unit.working_directory else { return Ok(()) };
    let may_be_missing = unit.extensions.working_directory_may_be_missing;
    match std::env::set_current_dir(directory) {
        Err(error) if may_be_missing && error.kind() == ErrorKind::NotFound => Ok(()),
        entered => entered.with_context(|| format!("cannot enter {}", directory.display())),
    }
}

/// Returns the fields of the passwd or group entry with this name or id; none if it is missing.
///
/// An image need not have these files, so a file that cannot be read counts as empty. A name then
/// fails as unknown, and a number stands for itself.
fn lookup(file: &str, key: &str) -> Vec<String> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let mut entries =
        text.lines().map(|line| line.split(':').map(str::to_owned).collect::<Vec<_>>());
    entries
        .find(|fields| fields[0] == key || fields.get(2).is_some_and(|id| id == key))
        .unwrap_or_default()
}

/// Returns the ids of a file's owner and group. The group defaults to the owner's.
pub(crate) fn owner(user: Option<&str>, group: Option<&str>) -> Result<(Option<u32>, Option<u32>)> {
    let account = user.map(Account::find).unwrap_or_default();
    let uid = user.map(|user| account.user_id(user)).transpose()?;
    let gid = group.or(account.login_group()).map(group_id).transpose()?;
    Ok((uid, gid.map(Gid::as_raw)))
}

impl Account {
    fn find(user: &str) -> Self {
        Self(lookup("/etc/passwd", user))
    }

    fn name(&self) -> Option<&str> {
        self.0.first().map(String::as_str)
    }

    /// Returns the id of `user`, whose entry this is. A user that is given by number needs none.
    fn user_id(&self, user: &str) -> Result<u32> {
        let uid = self.0.get(2).map_or(user, String::as_str).parse().ok();
        uid.with_context(|| format!("unknown user {user}"))
    }

    fn login_group(&self) -> Option<&str> {
        self.0.get(3).map(String::as_str)
    }

    fn home(&self) -> Option<&str> {
        self.0.get(5).map(String::as_str)
    }
}

fn group_id(group: &str) -> Result<Gid> {
    let entry = lookup("/etc/group", group);
    let gid = entry.get(2).map_or(group, String::as_str).parse().ok();
    Ok(Gid::from_raw(gid.with_context(|| format!("unknown user or group {group}"))?))
}

/// Returns the groups that list `user` as a member. As in [`lookup`], a file that cannot be read
/// counts as empty.
fn supplementary_groups(user: &str) -> Vec<Gid> {
    let text = fs::read_to_string("/etc/group").unwrap_or_default();
    let gid_if_member = |line: &str| {
        let mut fields = line.split(':').skip(2);
        let gid = fields.next()?.parse().ok()?;
        fields.next()?.split(',').any(|member| member == user).then(|| Gid::from_raw(gid))
    };
    text.lines().filter_map(gid_if_member).collect()
}

/// Substitutes variables in one argument, as systemd.service(5) describes.
fn expand(word: &str, environment: &Environment) -> Vec<String> {
    let value = |name: &str| environment.get(name).map_or("", String::as_str);
    let is_name = |name: &&str| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    if let Some(name) = word.strip_prefix('$').filter(is_name) {
        return value(name).split_whitespace().map(str::to_owned).collect();
    }
    let mut text = String::new();
    let mut rest = word;
    while let Some((before, after)) = rest.split_once('$') {
        let (replacement, remaining) =
            match after.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
                Some((name, remaining)) => (value(name), remaining),
                None => ("$", after.strip_prefix('$').unwrap_or(after)),
            };
        text.extend([before, replacement]);
        rest = remaining;
    }
    vec![text + rest]
}

#[cfg(test)]
mod tests {
    use isopod_init_config::{Kind, Unit};

    use super::*;

    #[test]
    fn variables_expand_as_in_systemd() {
        let environment = Environment::from([("A".into(), "x y".into())]);
        for (word, expected) in
            [("$A", &["x", "y"][..]), ("-${A}-", &["-x y-"]), ("$$A $A", &["$A $A"]), ("$B", &[])]
        {
            assert_eq!(expand(word, &environment), expected, "{word}");
        }
    }

    #[test]
    fn only_an_optional_working_directory_may_be_missing() {
        let mut unit = UnitFile::from(Unit::new("a", Kind::Oneshot));
        unit.working_directory = Some("/no/such".into());
        assert!(enter_working_directory(&unit).is_err());

        unit.extensions.working_directory_may_be_missing = true;
        assert!(enter_working_directory(&unit).is_ok());
    }

    /// Returns the variable `A` of a unit whose environment file has these contents.
    fn variable_from_file(prefix: &str, contents: &[u8]) -> Result<Option<String>> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), contents)?;
        let mut unit = UnitFile::from(Unit::new("a", Kind::Oneshot));
        unit.environment_files.push(format!("{prefix}{}", file.path().display()));
        Ok(build_environment(&unit, &Account::default(), None, 1, &Sockets::default())?.remove("A"))
    }

    #[test]
    fn only_the_assignments_of_an_environment_file_must_be_utf8() {
        assert_eq!(variable_from_file("-", b"# caf\xe9\nA=x").unwrap().as_deref(), Some("x"));
        assert_eq!(variable_from_file("-", b"A=caf\xe9").unwrap(), None);
        assert!(variable_from_file("", b"A=caf\xe9").is_err());
    }
}
