//! `Condition...=` and `Assert...=`, systemd.unit(5).

use isopod_init_config::Condition;
use isopod_init_config::extended::Check;

use crate::FIRST_BOOT_FLAG;
use crate::error::KeyError;
use crate::values::{boolean, size};

/// Security technologies that systemd can test for and this host never enables.
const ABSENT_SECURITY: [&str; 2] = ["selinux", "smack"];

/// A unit's conditions, or its assertions.
#[derive(Default)]
pub(crate) struct Checks {
    all: Vec<Check>,
    /// Those with the prefix `|`, of which one must hold.
    triggers: Vec<Check>,
}

impl Checks {
    /// Adds a check, where `test` is the key without its prefix. An empty value removes all.
    pub(crate) fn add(&mut self, test: &str, value: &str) -> Result<(), KeyError> {
        if value.is_empty() {
            *self = Self::default();
            return Ok(());
        }
        let operand = value.trim_start_matches('|').trim_start();
        let is_negated = operand.starts_with('!');
        let check = parse(test, operand.trim_start_matches('!').trim_start())?;

        let list = if value.starts_with('|') { &mut self.triggers } else { &mut self.all };
        list.push(if is_negated { not(check) } else { check });
        Ok(())
    }

    /// Returns the checks that must all hold.
    pub(crate) fn finish(mut self) -> Vec<Check> {
        if !self.triggers.is_empty() {
            self.all.push(Check::Any(self.triggers));
        }
        self.all
    }
}

/// Returns the check in version 1 of init's unit format, if that can express it.
pub(crate) fn as_basic(check: &Check) -> Option<Condition> {
    match check {
        Check::Basic(condition) => Some(condition.clone()),
        Check::Not(inner) => Some(Condition::Not(Box::new(as_basic(inner)?))),
        Check::Any(inner) => {
            Some(Condition::Any(inner.iter().map(as_basic).collect::<Option<_>>()?))
        }
        _ => None,
    }
}

fn parse(test: &str, operand: &str) -> Result<Check, KeyError> {
    let path = || match operand.starts_with('/') {
        true => Ok(operand.into()),
        false => Err(KeyError::RelativeConditionPath),
    };
    let if_true = |check| Ok::<_, KeyError>(if boolean(operand)? { check } else { not(check) });

    Ok(match test {
        "PathExists" => Check::Basic(Condition::PathExists(path()?)),
        "PathIsDirectory" => Check::Basic(Condition::PathIsDirectory(path()?)),
        "PathIsMountPoint" => Check::Basic(Condition::PathIsMountPoint(path()?)),
        "DirectoryNotEmpty" => Check::Basic(Condition::DirectoryNotEmpty(path()?)),
        "FileNotEmpty" => Check::Basic(Condition::FileNotEmpty(path()?)),
        "FileIsExecutable" => Check::Basic(Condition::FileIsExecutable(path()?)),
        "KernelCommandLine" => Check::Basic(Condition::KernelCommandLine(operand.into())),
        "FirstBoot" => if_true(exists(FIRST_BOOT_FLAG))?,
        "PathExistsGlob" => path().map(|_| Check::PathExistsGlob(operand.into()))?,
        "PathIsSymbolicLink" => Check::PathIsSymbolicLink(path()?),
        "PathIsReadWrite" => Check::PathIsReadWrite(path()?),
        "KernelModuleLoaded" => exists(&format!("/sys/module/{}", operand.replace('-', "_"))),
        "Firmware" if operand == "uefi" => exists("/sys/firmware/efi"),
        "Firmware" if operand == "device-tree" => exists("/sys/firmware/devicetree"),
        "Virtualization" if boolean(operand).is_ok() => if_true(Check::Any(
            ["vm", "container"].map(|kind| Check::Virtualization(kind.into())).into(),
        ))?,
        "Virtualization" => Check::Virtualization(operand.into()),
        "Host" => Check::Host(operand.into()),
        "Architecture" => match operand {
            "native" => Check::Constant(true),
            "x86-64" => Check::Architecture("x86_64".into()),
            "arm64" => Check::Architecture("aarch64".into()),
            other => Check::Architecture(other.into()),
        },
        // These ask about the service manager, which runs as root.
        "User" => Check::Constant(matches!(operand, "root" | "0" | "@system")),
        "Group" => Check::Constant(matches!(operand, "root" | "0")),
        "Security" if ABSENT_SECURITY.contains(&operand) => Check::Constant(false),
        "OSRelease" => os_release(operand)?,
        "KernelVersion" => kernel_version(operand)?,
        "Memory" => compare(operand, Check::MemoryAtLeast)?,
        "CPUs" => compare(operand, Check::CpusAtLeast)?,
        _ => return Err(KeyError::UnknownCondition),
    })
}

fn not(check: Check) -> Check {
    match check {
        Check::Not(inner) => *inner,
        other => Check::Not(Box::new(other)),
    }
}

fn exists(path: &str) -> Check {
    Check::Basic(Condition::PathExists(path.into()))
}

fn split_operator(text: &str) -> (&str, &str) {
    let rest = text.trim_start_matches(['<', '>', '=', '!', '$']);
    (&text[..text.len() - rest.len()], rest.trim())
}

fn os_release(operand: &str) -> Result<Check, KeyError> {
    let start = operand.find(['<', '>', '=', '!', '$']).unwrap_or(operand.len());
    let (operator, value) = split_operator(&operand[start..]);
    let check = Check::OsRelease(format!("{}={value}", &operand[..start]));
    match operator {
        _ if operand.contains(' ') => Err(KeyError::SeveralComparisons),
        "=" => Ok(check),
        "!=" => Ok(not(check)),
        _ => Err(KeyError::OsReleaseOperator),
    }
}

fn kernel_version(operand: &str) -> Result<Check, KeyError> {
    match split_operator(operand) {
        (_, version) if version.contains(' ') => Err(KeyError::SeveralComparisons),
        ("" | "$=", pattern) => Ok(Check::KernelRelease(pattern.into())),
        ("<", version) => Ok(Check::KernelBefore(version.into())),
        (">=", version) => Ok(not(Check::KernelBefore(version.into()))),
        _ => Err(KeyError::KernelVersionOperator),
    }
}

fn compare(operand: &str, at_least: fn(u64) -> Check) -> Result<Check, KeyError> {
    let (operator, number) = split_operator(operand);
    let number = size(number)?;
    let above = at_least(number.saturating_add(1));
    let differs = || Check::Any(vec![not(at_least(number)), above.clone()]);
    match operator {
        "" | ">=" => Ok(at_least(number)),
        "<" => Ok(not(at_least(number))),
        ">" => Ok(above.clone()),
        "<=" => Ok(not(above.clone())),
        "=" | "==" => Ok(not(differs())),
        "!=" | "<>" => Ok(differs()),
        _ => Err(KeyError::Operator(operator.into())),
    }
}
