//! The keys of one unit, translated without regard to other units.

use std::path::{Component, Path};

use isopod_init_config::extended::{NotifyAccess, UnitFile};
use isopod_init_config::socket::SocketUnit;
use isopod_init_config::{Command, KillMode, Kind, Mount, Output, Restart, Unit};

use crate::conditions::{Checks, as_basic};
use crate::devices;
use crate::error::{KeyError, UnitError};
use crate::names::{Specifiers, suffix};
use crate::sandbox::{SandboxKeys, process_key};
use crate::syntax::Assignment;
use crate::timer::Timer;
use crate::values::{boolean, commands, milliseconds, words};

/// Keys without which a unit would run as root, outside its root directory or without its firewall.
const ESSENTIAL_KEYS: [&str; 6] =
    ["User", "Group", "DynamicUser", "RootDirectory", "RootImage", "IPAddressDeny"];

/// The command that is a timer's process. The timer's name and assignments follow.
const TIMER_COMMAND: [&str; 3] = ["/usr/bin/isopod", "host", "timer"];

/// systemd's `DefaultTimeoutStartSec` and `DefaultTimeoutStopSec`.
const DEFAULT_TIMEOUT_MS: u64 = 90_000;

/// Stands for an infinite stop timeout, which the unit format cannot express. It is 49 days.
const LONGEST_STOP_TIMEOUT_MS: u64 = u32::MAX as u64;

/// A translated unit whose dependencies still have systemd's names.
pub(crate) struct Settings {
    pub(crate) unit: UnitFile,
    /// The unit that a timer or socket starts.
    pub(crate) activates: Option<String>,
    pub(crate) installed_in: Vec<InstallLink>,
    /// The targets of the boot that require this unit.
    pub(crate) required_by: Vec<String>,
    /// The paths of `RequiresMountsFor=`.
    pub(crate) mounts_for: Vec<String>,
    pub(crate) default_dependencies: bool,
    pub(crate) notes: Vec<String>,
    service_type: Option<ServiceType>,
    notify_access: Option<NotifyAccess>,
    start_timeout: Option<Timeout>,
    mount: Mount,
    /// The paths of `StateDirectory=` and its siblings.
    directories: Vec<String>,
    conditions: Checks,
    assertions: Checks,
    sandbox: SandboxKeys,
    socket: SocketUnit,
    timer: Timer,
    /// The `KEY=VALUE` lines that `timer` was made from.
    timer_lines: Vec<String>,
}

/// A unit that `WantedBy=` or `RequiredBy=` names.
pub(crate) struct InstallLink {
    pub(crate) owner: String,
    pub(crate) is_required: bool,
}

/// The value of `Type=`.
enum ServiceType {
    /// Also `exec` and `idle`.
    Simple,
    Oneshot,
    Forking,
    Notify,
    Unsupported(String),
}

#[derive(Clone, Copy)]
enum Timeout {
    Milliseconds(u64),
    Infinite,
}

/// The kinds of keys that restrict a unit.
#[derive(Clone, Copy)]
enum Guard<'a> {
    /// `ConditionTEST=`, with the test's name.
    Condition(&'a str),
    /// `AssertTEST=`, with the test's name.
    Assertion(&'a str),
    Sandbox,
}

/// The outcome of an assignment that is not malformed.
enum Support {
    Honoured,
    Unsupported,
}

impl Settings {
    /// Translates the assignments in order. An error means that the unit cannot run as written.
    pub(crate) fn read(
        assignments: &[Assignment],
        specifiers: &Specifiers<'_>,
    ) -> Result<Self, UnitError> {
        let mut unit = Unit::new(specifiers.name, Kind::Simple);
        unit.enabled = false;
        unit.stop_timeout_ms = DEFAULT_TIMEOUT_MS;
        let mut settings = Self {
            unit: unit.into(),
            activates: None,
            installed_in: Vec::new(),
            required_by: Vec::new(),
            mounts_for: Vec::new(),
            default_dependencies: true,
            notes: Vec::new(),
            service_type: None,
            notify_access: None,
            start_timeout: None,
            mount: Mount::default(),
            directories: Vec::new(),
            conditions: Checks::default(),
            assertions: Checks::default(),
            sandbox: SandboxKeys::default(),
            socket: SocketUnit::default(),
            timer: Timer::default(),
            timer_lines: Vec::new(),
        };
        for assignment in assignments {
            settings.assign(assignment, specifiers)?;
        }
        settings.finish()?;
        Ok(settings)
    }

    fn assign(&mut self, line: &Assignment, specifiers: &Specifiers<'_>) -> Result<(), UnitError> {
        let Assignment { section, key, value } = line;
        // systemd.unit(5) reserves this prefix for other programs.
        if section.starts_with("X-") || key.starts_with("X-") {
            return Ok(());
        }

        // Commands are split into words before their specifiers are expanded.
        let UnitFile { unit, extensions } = &mut self.unit;
        let list = match (section.as_str(), key.as_str()) {
            ("Service", "ExecCondition") => Some(&mut extensions.exec_conditions),
            ("Service", "ExecStartPre") => Some(&mut unit.start_pre),
            ("Service", "ExecStart") => Some(&mut unit.start),
            ("Service", "ExecStartPost") => Some(&mut unit.start_post),
            ("Service", "ExecStop") => Some(&mut unit.stop),
            ("Service", "ExecStopPost") => Some(&mut unit.stop_post),
            _ => None,
        };
        if let Some(list) = list {
            if value.is_empty() {
                list.clear();
            }
            let malformed = |source| UnitError::Command { key: key.clone(), source };
            list.extend(commands(value, specifiers).map_err(malformed)?);
            return Ok(());
        }

        // Guards and sockets fail closed: with an invalid value, the unit does not run.
        let refused =
            |source| UnitError::Refused { key: key.clone(), value: value.clone(), source };
        if let Some(guard) = Guard::of(line) {
            let value = specifiers.expand(value).map_err(|error| refused(error.into()))?;
            return self.guard_key(guard, key, &value).map_err(refused);
        }
        if section == "Socket" && suffix(specifiers.name) == "socket" {
            let value = specifiers.expand(value).map_err(|error| refused(error.into()))?;
            if !crate::socket::assign(&mut self.socket, key, &value).map_err(refused)? {
                self.notes.push(format!("{key}= is not supported and is ignored"));
            }
            return Ok(());
        }

        // Any other key is reported and ignored, unless it is essential.
        let expanded = specifiers.expand(value).map_err(KeyError::from);
        match expanded.and_then(|value| self.plain_key(section, key, &value)) {
            Ok(Support::Honoured) => {}
            _ if ESSENTIAL_KEYS.contains(&key.as_str()) => {
                return Err(UnitError::Essential { key: key.clone(), value: value.clone() });
            }
            Ok(Support::Unsupported) => {
                self.notes.push(format!("{key}= is not supported and is ignored"))
            }
            Err(why) => self.notes.push(format!("{key}= is ignored: {why}")),
        }
        Ok(())
    }

    fn guard_key(&mut self, guard: Guard<'_>, key: &str, value: &str) -> Result<(), KeyError> {
        match guard {
            Guard::Condition(test) => self.conditions.add(test, value),
            Guard::Assertion(test) => self.assertions.add(test, value),
            // `assign` tells whether it knows the key, which `Guard::of` has checked already.
            Guard::Sandbox => self.sandbox.assign(key, value).map(drop),
        }
    }

    /// Applies a key that is no command, no guard and no key of a socket.
    fn plain_key(&mut self, section: &str, key: &str, value: &str) -> Result<Support, KeyError> {
        match section {
            "Unit" => self.unit_key(key, value),
            "Service" => self.service_key(key, value),
            "Timer" if suffix(&self.unit.name) == "timer" => {
                let is_supported = self.timer.assign(key, value)?;
                if is_supported {
                    self.timer_lines.push(format!("{key}={value}"));
                }
                Ok(Support::only_if(is_supported))
            }
            "Mount" | "Swap" => Ok(self.mount_key(key, value)),
            "Install" if key == "WantedBy" || key == "RequiredBy" => {
                let is_required = key == "RequiredBy";
                let link = |owner: &str| InstallLink { owner: owner.into(), is_required };
                self.installed_in.extend(value.split_whitespace().map(link));
                Ok(Support::Honoured)
            }
            _ => Ok(Support::Unsupported),
        }
    }

    /// Applies a key of `[Unit]`.
    fn unit_key(&mut self, key: &str, value: &str) -> Result<Support, KeyError> {
        let names = value.split_whitespace().map(String::from);
        match key {
            "Description" => self.unit.description = value.into(),
            "Documentation" => {}
            "After" => self.unit.after.extend(names),
            "Before" => self.unit.before.extend(names),
            "Wants" => self.unit.wants.extend(names),
            "Requires" => self.unit.requires.extend(names),
            "BindsTo" | "Requisite" => {
                self.notes.push(format!("{key}= is treated as Requires="));
                self.unit.requires.extend(names);
            }
            "RequiresMountsFor" => self.mounts_for.extend(words(value)?),
            "DefaultDependencies" => self.default_dependencies = boolean(value)?,
            // Init has no start limit, which is what 0 asks for.
            "StartLimitInterval" | "StartLimitIntervalSec" => {
                return Ok(Support::only_if(value == "0"));
            }
            _ => return Ok(Support::Unsupported),
        }
        Ok(Support::Honoured)
    }

    /// Applies a key of `[Service]` that systemd.service(5) or systemd.kill(5) describes.
    fn service_key(&mut self, key: &str, value: &str) -> Result<Support, KeyError> {
        let unit = &mut self.unit;
        let unsupported = || Err(KeyError::UnsupportedValue(value.into()));
        match key {
            "Type" => self.service_type = ServiceType::parse(value),
            "NotifyAccess" => {
                self.notify_access = match value {
                    "" | "none" => None,
                    "main" | "exec" => Some(NotifyAccess::Main),
                    "all" => Some(NotifyAccess::All),
                    _ => return unsupported(),
                }
            }
            "RemainAfterExit" => unit.remain_after_exit = boolean(value)?,
            "Restart" => {
                unit.restart = match value {
                    "no" => Restart::No,
                    "always" => Restart::Always,
                    "on-success" => Restart::OnSuccess,
                    "on-failure" => Restart::OnFailure,
                    "on-abnormal" | "on-abort" | "on-watchdog" => {
                        self.notes.push(format!("Restart={value} is treated as on-failure"));
                        Restart::OnFailure
                    }
                    _ => return unsupported(),
                }
            }
            // An empty span would count as 0, which turns a timeout off. systemd ignores it too.
            "RestartSec" | "TimeoutSec" | "TimeoutStartSec" | "TimeoutStopSec"
                if value.is_empty() =>
            {
                return unsupported();
            }
            "RestartSec" => match milliseconds(value)? {
                Some(delay_ms) => unit.restart_delay_ms = delay_ms,
                None => return unsupported(),
            },
            "TimeoutSec" | "TimeoutStartSec" | "TimeoutStopSec" => {
                let timeout = Timeout::parse(value)?;
                if key != "TimeoutStopSec" {
                    self.start_timeout = Some(timeout);
                }
                if key != "TimeoutStartSec" {
                    unit.stop_timeout_ms = timeout.limit_ms().unwrap_or(LONGEST_STOP_TIMEOUT_MS);
                }
            }
            "KillMode" if value == "process" => unit.kill_mode = KillMode::Process,
            "KillMode" if value == "control-group" || value == "mixed" => {
                unit.kill_mode = KillMode::Group;
            }
            "KillMode" => return unsupported(),
            "KillSignal" => match isopod_base::signals::number(value) {
                Some(signal) => unit.stop_signal = signal,
                None => return unsupported(),
            },
            "StartLimitInterval" => return Ok(Support::only_if(value == "0")),
            // Init limits no unit's tasks.
            "TasksMax" => return Ok(Support::only_if(value == "infinity")),
            _ => return self.exec_key(key, value),
        }
        Ok(Support::Honoured)
    }

    /// Applies a key of `[Service]` that systemd.exec(5) describes.
    fn exec_key(&mut self, key: &str, value: &str) -> Result<Support, KeyError> {
        let unit = &mut self.unit;
        let text = || Some(value.to_owned()).filter(|value| !value.is_empty());
        let unsupported = || Err(KeyError::UnsupportedValue(value.into()));
        match key {
            "User" => unit.user = text(),
            "Group" => unit.group = text(),
            "DynamicUser" => return Ok(Support::only_if(!boolean(value)?)),
            "WorkingDirectory" => {
                let path = value.trim_start_matches('-');
                if path == "~" {
                    return unsupported();
                }
                unit.working_directory = (!path.is_empty()).then(|| path.into());
                unit.extensions.working_directory_may_be_missing = value.starts_with('-');
            }
            "Environment" if value.is_empty() => unit.environment.clear(),
            "Environment" => {
                for word in words(value)? {
                    match word.split_once('=') {
                        Some((name, value)) => {
                            unit.environment.insert(name.into(), value.into());
                        }
                        None => {
                            self.notes.push(format!("Environment=: {word:?} is not NAME=VALUE"))
                        }
                    }
                }
            }
            "EnvironmentFile" if value.is_empty() => unit.environment_files.clear(),
            "EnvironmentFile" => unit.environment_files.push(value.into()),
            "StandardOutput" | "StandardError" => match value {
                "journal+console" | "kmsg+console" | "syslog+console" | "tty" => {
                    unit.output = Output::Console;
                }
                "null" if key == "StandardOutput" => unit.output = Output::Null,
                "journal" | "syslog" | "inherit" => {}
                _ => return unsupported(),
            },
            "RuntimeDirectory" => self.add_directories("/run", value)?,
            "StateDirectory" => self.add_directories("/var/lib", value)?,
            "CacheDirectory" => self.add_directories("/var/cache", value)?,
            "LogsDirectory" => self.add_directories("/var/log", value)?,
            // Init does none of these to a terminal.
            "TTYReset" | "TTYVHangup" | "TTYVTDisallocate" => {
                return Ok(Support::only_if(!boolean(value)?));
            }
            _ => {
                return process_key(&mut unit.extensions.process, key, value).map(Support::only_if);
            }
        }
        Ok(Support::Honoured)
    }

    /// Adds directories below `parent`. An empty value removes those that were added so far.
    fn add_directories(&mut self, parent: &str, value: &str) -> Result<(), KeyError> {
        if value.is_empty() {
            self.directories.retain(|path| !Path::new(path).starts_with(parent));
        }
        for name in words(value)? {
            // The unit's user becomes the owner. Like systemd, this skips only the invalid name.
            if is_subdirectory(&name) {
                self.directories.push(format!("{parent}/{name}"));
            } else {
                self.notes
                    .push(format!("{name:?} is not a relative path below {parent} and is ignored"));
            }
        }
        Ok(())
    }

    fn mount_key(&mut self, key: &str, value: &str) -> Support {
        match key {
            "What" => self.mount.source = value.into(),
            "Where" => self.mount.target = value.into(),
            "Type" => self.mount.fs_type = value.into(),
            "Options" => {
                let options = value.split(',').filter(|option| !option.is_empty());
                self.mount.options = options.map(String::from).collect();
            }
            _ => return Support::Unsupported,
        }
        Support::Honoured
    }

    /// Decides the unit's kind, once all keys are known.
    fn finish(&mut self) -> Result<(), UnitError> {
        let UnitFile { unit, extensions } = &mut self.unit;
        // Basic conditions stay in version 1 of the unit format, which every init reads.
        for check in std::mem::take(&mut self.conditions).finish() {
            match as_basic(&check) {
                Some(condition) => unit.conditions.push(condition),
                None => extensions.conditions.push(check),
            }
        }
        extensions.assertions = std::mem::take(&mut self.assertions).finish();
        extensions.sandbox = std::mem::take(&mut self.sandbox).finish(&self.directories)?;

        let mount = &self.mount;
        match suffix(&unit.name) {
            "service" => return self.finish_service(),
            "socket" => {
                self.activates =
                    Some(crate::socket::finish(std::mem::take(&mut self.socket), unit)?);
            }
            "timer" if self.timer.is_empty() => return Err(UnitError::TimerWithoutEvent),
            "timer" => self.finish_timer(),
            "mount" | "swap" if mount.source.is_empty() => {
                return Err(UnitError::MissingMountSource);
            }
            "mount" if !mount.target.is_absolute() => {
                return Err(UnitError::RelativeMountPoint);
            }
            "mount" => (unit.kind, unit.mount) = (Kind::Mount, Some(mount.clone())),
            "swap" => self.finish_swap(),
            "device" => {
                (unit.kind, unit.remain_after_exit) = (Kind::Oneshot, true);
                unit.start
                    .extend(devices::path_of(&unit.name).map(|path| devices::wait_for(&path)));
                self.default_dependencies = false;
            }
            // A target runs nothing, and stays active.
            _ => (unit.kind, unit.remain_after_exit) = (Kind::Oneshot, true),
        }
        Ok(())
    }

    /// Makes a timer a service whose process starts the timer's unit.
    fn finish_timer(&mut self) {
        let unit = &mut self.unit.unit;
        let default_service = format!("{}.service", unit.name.trim_end_matches(".timer"));
        let service = self.timer.unit.clone().unwrap_or(default_service);

        let mut command = Command::new(TIMER_COMMAND);
        command.args.extend([unit.name.clone(), format!("Unit={service}")]);
        command.args.append(&mut self.timer_lines);
        unit.start = vec![command];
        unit.restart = Restart::OnFailure;
        self.activates = Some(service);
    }

    /// Makes a swap unit a oneshot that runs `swapon`, and `swapoff` when it stops.
    fn finish_swap(&mut self) {
        let unit = &mut self.unit.unit;
        let mount = &self.mount;
        (unit.kind, unit.remain_after_exit) = (Kind::Oneshot, true);
        if mount.source.starts_with("/dev/") {
            unit.start.push(devices::wait_for(&mount.source));
        }
        unit.start.push(Command::new(["swapon", &mount.source]));
        unit.stop = vec![Command::new(["swapoff", &mount.source])];
        if !mount.options.is_empty() {
            self.notes.push("Options= is not supported for swap and is ignored".into());
        }
    }

    fn finish_service(&mut self) -> Result<(), UnitError> {
        let UnitFile { unit, extensions } = &mut self.unit;
        match &self.service_type {
            Some(ServiceType::Notify) => {
                extensions.notify = self.notify_access.take().or(Some(NotifyAccess::Main));
            }
            None if unit.start.is_empty() && unit.remain_after_exit => unit.kind = Kind::Oneshot,
            None | Some(ServiceType::Simple) => {}
            Some(ServiceType::Oneshot) => unit.kind = Kind::Oneshot,
            Some(ServiceType::Forking) => {
                (unit.kind, unit.remain_after_exit) = (Kind::Oneshot, true);
                unit.restart = Restart::No;
                self.notes
                    .push("Type=forking runs as a oneshot: the daemon is not supervised".into());
            }
            Some(ServiceType::Unsupported(name)) => {
                self.notes.push(format!("Type={name} runs as Type=simple"))
            }
        }
        if self.notify_access.is_some() {
            self.notes.push("NotifyAccess= is ignored without Type=notify".into());
        }
        if unit.kind == Kind::Simple && unit.start.len() != 1 {
            return Err(UnitError::StartCommandCount);
        }

        // As in systemd, a oneshot has no start timeout unless it sets one.
        let default_timeout_ms = (unit.kind == Kind::Simple).then_some(DEFAULT_TIMEOUT_MS);
        unit.start_timeout_ms = self.start_timeout.map_or(default_timeout_ms, Timeout::limit_ms);

        self.create_directories_first();
        Ok(())
    }

    /// Adds the commands that create `StateDirectory=` and its siblings. As systemd.exec(5) says,
    /// the innermost directories belong to `User=` and `Group=`.
    fn create_directories_first(&mut self) {
        if self.directories.is_empty() {
            return;
        }
        let UnitFile { unit, extensions } = &mut self.unit;

        // Like all commands, `mkdir` starts in the working directory, which it may have yet to create.
        if let Some(working_directory) = &unit.working_directory
            && self.directories.iter().any(|it| Path::new(it).starts_with(working_directory))
        {
            extensions.working_directory_may_be_missing = true;
        }

        // For `USER:`, chown takes the user's login group, which is the default of `Group=`.
        let user = unit.user.as_deref().unwrap_or_default();
        let group = unit.group.as_deref().unwrap_or_default();
        let has_owner = unit.user.is_some() || unit.group.is_some();

        let as_root = |program: &str, argument: &str| {
            let directories = self.directories.iter().map(String::as_str);
            let args = [program, argument].into_iter().chain(directories);
            Command { privileged: true, ..Command::new(args) }
        };
        let chown = has_owner.then(|| as_root("chown", &format!("{user}:{group}")));
        unit.start_pre.splice(..0, [as_root("mkdir", "-p")].into_iter().chain(chown));
    }
}

impl ServiceType {
    /// Returns `None` for an empty value, which asks for the default.
    fn parse(value: &str) -> Option<Self> {
        Some(match value {
            "" => return None,
            "simple" | "exec" | "idle" => Self::Simple,
            "oneshot" => Self::Oneshot,
            "forking" => Self::Forking,
            "notify" | "notify-reload" => Self::Notify,
            other => Self::Unsupported(other.into()),
        })
    }
}

impl Timeout {
    /// Parses a time span. As in systemd, 0 means `infinity`.
    fn parse(value: &str) -> Result<Self, KeyError> {
        Ok(match milliseconds(value)? {
            None | Some(0) => Self::Infinite,
            Some(span) => Self::Milliseconds(span),
        })
    }

    fn limit_ms(self) -> Option<u64> {
        match self {
            Self::Milliseconds(span) => Some(span),
            Self::Infinite => None,
        }
    }
}

impl<'a> Guard<'a> {
    fn of(Assignment { section, key, value: _ }: &'a Assignment) -> Option<Self> {
        if let Some(test) = key.strip_prefix("Condition") {
            return Some(Self::Condition(test));
        }
        if let Some(test) = key.strip_prefix("Assert") {
            return Some(Self::Assertion(test));
        }
        (section == "Service" && SandboxKeys::has(key)).then_some(Self::Sandbox)
    }
}

impl Support {
    fn only_if(condition: bool) -> Self {
        if condition { Self::Honoured } else { Self::Unsupported }
    }
}

/// Tests whether a path is relative, has no `..`, and is more than `.`.
fn is_subdirectory(name: &str) -> bool {
    let path = Path::new(name);
    path.file_name().is_some()
        && path.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Entry, UnitDirectory, translate};

    fn service(lines: &str) -> UnitFile {
        let mut directory = UnitDirectory::default();
        let text = format!("[Service]\nExecStart=/a\n{lines}");
        directory.entries.insert("a.service".into(), Entry::File(text));
        translate(&directory).0.pop().expect("it runs")
    }

    #[test]
    fn an_infinite_restart_delay_is_not_taken_for_zero() {
        assert_eq!(service("RestartSec=5\nRestartSec=infinity").restart_delay_ms, 5000);
    }

    #[test]
    fn a_state_directory_belongs_to_the_user_and_the_group() {
        for (lines, expected) in [
            ("User=u\nGroup=g", Some("chown u:g /var/lib/a")),
            ("User=u", Some("chown u: /var/lib/a")),
            ("Group=g", Some("chown :g /var/lib/a")),
            ("", None),
        ] {
            let unit = service(&format!("StateDirectory=a\n{lines}"));
            let chown = unit.start_pre.get(1).map(|command| command.args.join(" "));
            assert_eq!(chown.as_deref(), expected, "{lines}");
        }
    }

    #[test]
    fn a_working_directory_may_be_missing_if_it_is_optional_or_yet_to_be_created() {
        for (lines, path, may_be_missing) in [
            ("WorkingDirectory=/a", Some("/a"), false),
            ("WorkingDirectory=-/a", Some("/a"), true),
            ("WorkingDirectory=-/a\nWorkingDirectory=/b", Some("/b"), false),
            ("WorkingDirectory=-~", None, false),
            ("WorkingDirectory=/var/lib/a\nStateDirectory=a", Some("/var/lib/a"), true),
            ("WorkingDirectory=/var/lib/b\nStateDirectory=a", Some("/var/lib/b"), false),
        ] {
            let UnitFile { unit, extensions } = service(lines);
            assert_eq!(unit.working_directory.as_deref(), path.map(Path::new), "{lines}");
            assert_eq!(extensions.working_directory_may_be_missing, may_be_missing, "{lines}");
        }
    }

    #[test]
    fn a_double_bang_grants_no_privileges() {
        for (prefix, is_privileged) in [("", false), ("+", true), ("!", true), ("!!", false)] {
            let unit = service(&format!("ExecStop={prefix}/b"));
            assert_eq!(unit.stop[0].privileged, is_privileged, "{prefix}");
        }
    }

    #[test]
    fn an_empty_time_span_is_not_taken_for_zero() {
        assert_eq!(service("TimeoutStopSec=").stop_timeout_ms, DEFAULT_TIMEOUT_MS);
        assert_eq!(service("TimeoutStartSec=").start_timeout_ms, Some(DEFAULT_TIMEOUT_MS));
        assert_eq!(service("RestartSec=5\nRestartSec=").restart_delay_ms, 5000);
    }

    #[test]
    fn an_empty_state_directory_resets_only_its_own_list() {
        let unit = service("StateDirectory=a\nCacheDirectory=b\nStateDirectory=");
        assert_eq!(unit.start_pre[0].args, ["mkdir", "-p", "/var/cache/b"]);
    }

    #[test]
    fn a_state_directory_stays_below_its_parent() {
        let unit = service("StateDirectory=../../etc /a . b/.. c/d");
        assert_eq!(unit.start_pre[0].args, ["mkdir", "-p", "/var/lib/c/d"]);
    }
}
