//! The systemd driver: one transient scope or slice for each container.
//!
//! systemd may move or remove cgroups that it does not know, so it is asked to create them, through
//! a minimal D-Bus client. Limits for which it has no property are written to the files afterwards.

mod annotation;
mod dbus;
mod device_properties;
mod properties;
mod service_manager;
mod unit;

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use isopod_oci::runtime::LinuxResources;

use crate::config::Paths;
use dbus::{Connection, Value};

pub(crate) use annotation::parse as annotated;
pub use service_manager::ServiceManager;
pub use unit::Unit;

const MANAGER: &str = "org.freedesktop.systemd1.Manager";
const UNIT_EXISTS: &str = "org.freedesktop.systemd1.UnitExists";
const NO_SUCH_UNIT: &str = "org.freedesktop.systemd1.NoSuchUnit";

/// The timeout for a unit to start or stop.
const JOB_TIMEOUT: Duration = Duration::from_secs(30);

/// Errors of the systemd driver.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The machine was not booted with systemd.
    #[error("systemd is not running on this host (no directory /run/systemd/system)")]
    NotRunning,
    /// systemd cannot make version 1 groups for an ordinary user.
    #[error("cannot use rootless systemd cgroups manager on cgroup v1")]
    RootlessV1,
    /// No socket of systemd could be reached.
    #[error("connecting to systemd at {path}")]
    Connect {
        /// The last socket that was tried.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The connection failed.
    #[error("talking to systemd: {during}")]
    Io {
        /// The operation that failed.
        during: &'static str,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The reply is not valid D-Bus, or has an unexpected type.
    #[error("systemd's answer is not understood: {0}")]
    Protocol(&'static str),
    /// systemd refused.
    #[error("systemd: {method}: {message} ({name})")]
    Refused {
        /// The D-Bus method.
        method: &'static str,
        /// Name of the error.
        name: String,
        /// Its text.
        message: String,
    },
    /// The unit did not start.
    #[error("error creating systemd unit `{unit}`: got `{result}`")]
    Job {
        /// The unit.
        unit: String,
        /// The job's result.
        result: String,
    },
    /// The unit took too long.
    #[error("timeout of {} seconds waiting for systemd to handle unit `{unit}`", JOB_TIMEOUT.as_secs())]
    Timeout {
        /// The unit.
        unit: String,
    },
    /// `cgroupsPath` is not of the systemd driver's form.
    #[error(
        "expected cgroupsPath to be of format \"slice:prefix:name\" for systemd cgroups, got {path:?} instead"
    )]
    Path {
        /// The path.
        path: String,
    },
    /// A slice's name is invalid.
    #[error("invalid slice name: {name:?}")]
    Slice {
        /// The name.
        name: String,
    },
    /// An `org.systemd.property.*` annotation is invalid.
    #[error("annotation org.systemd.property.{name}: {value:?} is not valid, expected {expected}")]
    Annotation {
        /// The property.
        name: String,
        /// Its value.
        value: String,
        /// The accepted values.
        expected: &'static str,
    },
}

type Result<T> = std::result::Result<T, Error>;

/// The work that waits for the container's first process.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) id: String,
    pub(crate) resources: LinuxResources,
    pub(crate) properties: Vec<(String, Value)>,
    pub(crate) owner: Option<u32>,
}

/// Fails unless the machine was booted with systemd.
pub(crate) fn require() -> Result<()> {
    if Path::new("/run/systemd/system").is_dir() { Ok(()) } else { Err(Error::NotRunning) }
}

/// Starts the unit around process `pid`.
pub(crate) fn start(
    unit: &Unit,
    pending: &Pending,
    paths: &Paths,
    pid: i32,
) -> std::result::Result<(), crate::Error> {
    let mut connection = Connection::open(paths.rootless)?;
    let version = version(&mut connection);

    let mut all = properties::for_start(unit, &pending.id, paths, pid);
    all.extend(properties::for_resources(&pending.resources, paths.mode, version)?);
    all.extend(pending.properties.iter().cloned());

    let args = [
        Value::Str(unit.name().to_owned()),
        Value::Str("replace".to_owned()),
        Value::Properties(all),
        Value::NoAuxiliaryUnits,
    ];
    let job = match connection.call(MANAGER, "StartTransientUnit", &args) {
        // A failed unit of the same name may have been left behind.
        Err(Error::Refused { name, .. }) if name == UNIT_EXISTS => {
            reset_failed(&mut connection, unit);
            connection.call(MANAGER, "StartTransientUnit", &args)?
        }
        other => other?,
    };

    let result = wait(&mut connection, unit.name(), &job.object_path()?)?;
    if result != "done" {
        reset_failed(&mut connection, unit);
        return Err(Error::Job { unit: unit.name().to_owned(), result }.into());
    }
    Ok(())
}

/// Tells systemd of changed limits.
pub(crate) fn update(
    unit: &Unit,
    resources: &LinuxResources,
    paths: &Paths,
) -> std::result::Result<(), crate::Error> {
    let mut connection = Connection::open(paths.rootless)?;
    let version = version(&mut connection);
    let mut changed = properties::for_resources(resources, paths.mode, version)?;
    // systemd takes this one only for a new unit, and would refuse the whole call.
    changed.retain(|(name, _)| name != "OOMPolicy");

    let args = [Value::Str(unit.name().to_owned()), Value::Bool(true), Value::Properties(changed)];
    connection.call(MANAGER, "SetUnitProperties", &args)?;
    Ok(())
}

/// Stops the unit; one that is gone is no error.
pub(crate) fn stop(unit: &Unit, rootless: bool) -> Result<()> {
    let mut connection = Connection::open(rootless)?;
    let args = [Value::Str(unit.name().to_owned()), Value::Str("replace".to_owned())];
    match connection.call(MANAGER, "StopUnit", &args) {
        Ok(job) => {
            // Whatever became of the job, what is left of the groups is removed afterwards.
            wait(&mut connection, unit.name(), &job.object_path()?)?;
        }
        Err(Error::Refused { name, .. }) if name == NO_SUCH_UNIT => {}
        Err(error) => return Err(error),
    }

    reset_failed(&mut connection, unit);
    Ok(())
}

/// Returns the cgroup of the user's systemd instance, below which that creates its units.
pub(crate) fn user_manager_group() -> Result<PathBuf> {
    let mut connection = Connection::open(true)?;
    Ok(property(&mut connection, "ControlGroup")?.into())
}

fn property(connection: &mut Connection, name: &str) -> Result<String> {
    let args = [Value::Str(MANAGER.to_owned()), Value::Str(name.to_owned())];
    connection.call("org.freedesktop.DBus.Properties", "Get", &args)?.string_variant()
}

/// Returns systemd's version, such as 252 for `252.39-1~deb12u1`, or 0 if it is unknown.
fn version(connection: &mut Connection) -> u32 {
    property(connection, "Version").map_or(0, |text| parse_version(&text))
}

fn parse_version(text: &str) -> u32 {
    let text = text.trim_start_matches(['"', 'v']);
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    text[..end].parse().unwrap_or(0)
}

/// Makes systemd forget a failed unit.
fn reset_failed(connection: &mut Connection, unit: &Unit) {
    let args = [Value::Str(unit.name().to_owned())];
    // This fails if there is no such unit, which is the usual case.
    let _ = connection.call(MANAGER, "ResetFailedUnit", &args);
}

/// Waits for the signal `JobRemoved(id, job, unit, result)`, and returns the job's result.
fn wait(connection: &mut Connection, unit: &str, job: &str) -> Result<String> {
    let deadline = Instant::now() + JOB_TIMEOUT;
    loop {
        let Some(signal) = connection.next_signal("JobRemoved", deadline)? else {
            return Err(Error::Timeout { unit: unit.to_owned() });
        };
        let (finished, result) = signal.job_removed()?;
        if finished == job {
            return Ok(result);
        }
    }
}

#[cfg(test)]
mod tests;
