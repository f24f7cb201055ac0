//! The keys of one unit, translated without regard to other units.

use isopod_init_config::{Command, Condition, KillMode, Kind, Mount, Output, Restart, Unit};

use crate::FIRST_BOOT_FLAG;
use crate::names::{Specifiers, suffix};
use crate::syntax::Assignment;
use crate::values::{boolean, commands, milliseconds, words};

/// systemd's `DefaultTimeoutStartSec` and `DefaultTimeoutStopSec`.
const DEFAULT_TIMEOUT_MS: u64 = 90_000;

/// A translated unit whose dependencies still have systemd's names.
pub(crate) struct Settings {
    pub(crate) unit: Unit,
    /// `WantedBy=` and `RequiredBy=`, as (unit, is required).
    pub(crate) installed_in: Vec<(String, bool)>,
    pub(crate) mounts_for: Vec<String>,
    pub(crate) default_dependencies: bool,
    pub(crate) notes: Vec<String>,
    service_type: String,
    start_timeout_ms: Option<Option<u64>>,
    mount: Mount,
    directories: Vec<String>,
    /// Conditions with the prefix `|`, of which one must hold.
    triggers: Vec<Condition>,
}

impl Settings {
    /// Translates the assignments in order. An error means that the unit cannot run as written.
    pub(crate) fn read(
        assignments: &[Assignment],
        specifiers: &Specifiers<'_>,
    ) -> Result<Self, String> {
        let mut unit = Unit::new(specifiers.name, Kind::Simple);
        unit.enabled = false;
        unit.stop_timeout_ms = DEFAULT_TIMEOUT_MS;
        let mut settings = Self {
            unit,
            installed_in: Vec::new(),
            mounts_for: Vec::new(),
            default_dependencies: true,
            notes: Vec::new(),
            service_type: String::new(),
            start_timeout_ms: None,
            mount: Mount::default(),
            directories: Vec::new(),
            triggers: Vec::new(),
        };
        for assignment in assignments {
            settings.assign(assignment, specifiers)?;
        }
        settings.finish()?;
        Ok(settings)
    }

    fn assign(&mut self, line: &Assignment, specifiers: &Specifiers<'_>) -> Result<(), String> {
        let Assignment { section, key, value } = line;
        if section.starts_with("X-") || key.starts_with("X-") {
            return Ok(());
        }
        let unit = &mut self.unit;
        let list = match (section.as_str(), key.as_str()) {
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
            list.extend(commands(value, specifiers).map_err(|why| format!("{key}=: {why}"))?);
            return Ok(());
        }
        let outcome = specifiers.expand(value).and_then(|value| match section.as_str() {
            "Unit" => self.unit_key(key, &value),
            "Service" => self.service_key(key, &value),
            "Mount" | "Swap" => Ok(self.mount_key(key, &value)),
            "Install" if key == "WantedBy" || key == "RequiredBy" => {
                let owners = value.split_whitespace();
                self.installed_in.extend(owners.map(|owner| (owner.into(), key == "RequiredBy")));
                Ok(true)
            }
            _ => Ok(false),
        });
        match outcome {
            Ok(true) => {}
            // Ignoring these would run the unit as root, or outside its root directory.
            _ if matches!(key.as_str(), "User" | "Group" | "RootDirectory" | "RootImage") => {
                return Err(format!("{key}={value} cannot be honoured"));
            }
            Ok(false) => self.notes.push(format!("{key}= is not supported and is ignored")),
            Err(why) => self.notes.push(format!("{key}= is ignored: {why}")),
        }
        Ok(())
    }

    /// Applies a key of `[Unit]`, and returns whether it is supported.
    fn unit_key(&mut self, key: &str, value: &str) -> Result<bool, String> {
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
            "StartLimitInterval" | "StartLimitIntervalSec" => return Ok(value == "0"),
            _ => {
                if let Some(test) = key.strip_prefix("Assert") {
                    self.notes.push(format!("{key}= is treated as Condition{test}="));
                    return self.condition(test, value);
                }
                let test = key.strip_prefix("Condition");
                return test.map_or(Ok(false), |test| self.condition(test, value));
            }
        }
        Ok(true)
    }

    fn condition(&mut self, test: &str, value: &str) -> Result<bool, String> {
        if value.is_empty() {
            self.unit.conditions.clear();
            self.triggers.clear();
            return Ok(true);
        }
        let operand = value.trim_start_matches('|').trim_start();
        let mut negated = operand.starts_with('!');
        let operand = operand.trim_start_matches('!').trim_start();
        let mut condition = match test {
            "PathExists" => Condition::PathExists(operand.into()),
            "PathIsDirectory" => Condition::PathIsDirectory(operand.into()),
            "PathIsMountPoint" => Condition::PathIsMountPoint(operand.into()),
            "DirectoryNotEmpty" => Condition::DirectoryNotEmpty(operand.into()),
            "FileNotEmpty" => Condition::FileNotEmpty(operand.into()),
            "FileIsExecutable" => Condition::FileIsExecutable(operand.into()),
            "KernelCommandLine" => Condition::KernelCommandLine(operand.into()),
            "FirstBoot" => {
                negated ^= !boolean(operand)?;
                Condition::PathExists(FIRST_BOOT_FLAG.into())
            }
            _ => return Ok(false),
        };
        if negated {
            condition = Condition::Not(Box::new(condition));
        }
        let list =
            if value.starts_with('|') { &mut self.triggers } else { &mut self.unit.conditions };
        list.push(condition);
        Ok(true)
    }

    /// Applies a key of `[Service]`, and returns whether it is supported.
    fn service_key(&mut self, key: &str, value: &str) -> Result<bool, String> {
        let unit = &mut self.unit;
        let text = || Some(value.to_owned()).filter(|value| !value.is_empty());
        let unsupported = || Err(format!("the value {value:?} is not supported"));
        let timeout_ms = || milliseconds(value).map(|span| span.filter(|&span| span > 0));
        match key {
            "Type" => self.service_type = value.into(),
            "RemainAfterExit" => unit.remain_after_exit = boolean(value)?,
            "User" => unit.user = text(),
            "Group" => unit.group = text(),
            "WorkingDirectory" if value == "~" => return unsupported(),
            "WorkingDirectory" => {
                unit.working_directory = text().map(|path| path.trim_start_matches('-').into());
            }
            "Environment" if value.is_empty() => unit.environment.clear(),
            "Environment" => {
                for word in words(value)? {
                    match word.split_once('=') {
                        Some((name, value)) => {
                            drop(unit.environment.insert(name.into(), value.into()))
                        }
                        None => {
                            self.notes.push(format!("Environment=: {word:?} is not NAME=VALUE"))
                        }
                    }
                }
            }
            "EnvironmentFile" if value.is_empty() => unit.environment_files.clear(),
            "EnvironmentFile" => unit.environment_files.push(value.into()),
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
            "RestartSec" => unit.restart_delay_ms = milliseconds(value)?.unwrap_or_default(),
            "TimeoutSec" | "TimeoutStartSec" | "TimeoutStopSec" => {
                if key != "TimeoutStopSec" {
                    self.start_timeout_ms = Some(timeout_ms()?);
                }
                if key != "TimeoutStartSec" {
                    unit.stop_timeout_ms = timeout_ms()?.unwrap_or(u32::MAX.into());
                }
            }
            "KillMode" if value == "process" => unit.kill_mode = KillMode::Process,
            "KillMode" if value == "control-group" || value == "mixed" => {
                unit.kill_mode = KillMode::Group;
            }
            "KillSignal" => match isopod_base::signals::number(value) {
                Some(signal) => unit.stop_signal = signal,
                None => return unsupported(),
            },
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
            "KillMode" => return unsupported(),
            "StartLimitInterval" => return Ok(value == "0"),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn add_directories(&mut self, parent: &str, value: &str) -> Result<(), String> {
        self.directories.extend(words(value)?.iter().map(|name| format!("{parent}/{name}")));
        Ok(())
    }

    fn mount_key(&mut self, key: &str, value: &str) -> bool {
        match key {
            "What" => self.mount.source = value.into(),
            "Where" => self.mount.target = value.into(),
            "Type" => self.mount.fs_type = value.into(),
            "Options" => {
                let options = value.split(',').filter(|option| !option.is_empty());
                self.mount.options = options.map(String::from).collect();
            }
            _ => return false,
        }
        true
    }

    /// Decides the unit's kind, once all keys are known.
    fn finish(&mut self) -> Result<(), String> {
        if !self.triggers.is_empty() {
            self.unit.conditions.push(Condition::Any(std::mem::take(&mut self.triggers)));
        }
        let (unit, mount) = (&mut self.unit, &self.mount);
        match suffix(&unit.name) {
            "service" => return self.finish_service(),
            "mount" | "swap" if mount.source.is_empty() => return Err("What= is missing".into()),
            "mount" if !mount.target.is_absolute() => {
                return Err("Where= is not an absolute path".into());
            }
            "mount" => (unit.kind, unit.mount) = (Kind::Mount, Some(mount.clone())),
            "swap" => {
                (unit.kind, unit.remain_after_exit) = (Kind::Oneshot, true);
                unit.start = vec![Command::new(["swapon", &mount.source])];
                unit.stop = vec![Command::new(["swapoff", &mount.source])];
                if !mount.options.is_empty() {
                    self.notes.push("Options= is not supported for swap and is ignored".into());
                }
            }
            _ => (unit.kind, unit.remain_after_exit) = (Kind::Oneshot, true),
        }
        Ok(())
    }

    fn finish_service(&mut self) -> Result<(), String> {
        let unit = &mut self.unit;
        match self.service_type.as_str() {
            "" if unit.start.is_empty() && unit.remain_after_exit => unit.kind = Kind::Oneshot,
            "" | "simple" | "exec" | "idle" => {}
            "oneshot" => unit.kind = Kind::Oneshot,
            "forking" => {
                (unit.kind, unit.remain_after_exit) = (Kind::Oneshot, true);
                unit.restart = Restart::No;
                self.notes
                    .push("Type=forking runs as a oneshot: the daemon is not supervised".into());
            }
            other => self.notes.push(format!("Type={other} runs as Type=simple")),
        }
        if unit.kind == Kind::Simple && unit.start.len() != 1 {
            return Err("a service needs exactly one ExecStart=, unless it has Type=oneshot".into());
        }
        let default_timeout_ms = (unit.kind == Kind::Simple).then_some(DEFAULT_TIMEOUT_MS);
        unit.start_timeout_ms = self.start_timeout_ms.unwrap_or(default_timeout_ms);
        if !self.directories.is_empty() {
            let as_root = |program: &str, argument: &str| {
                let directories = self.directories.iter().map(String::as_str);
                let args = [program, argument].into_iter().chain(directories);
                Command { privileged: true, ..Command::new(args) }
            };
            let chown = unit.user.as_deref().map(|user| as_root("chown", user));
            unit.start_pre.splice(..0, [as_root("mkdir", "-p")].into_iter().chain(chown));
        }
        Ok(())
    }
}
