//! The part of the protocol that is about logs.
//!
//! A container's supervisor writes to a FIFO that the plugin reads, so lines flow without the
//! engine. The engine only announces the FIFO, and holds it open too: the plugin would take the
//! death of a supervisor for the end of the log.

use super::sandbox::FIFOS;
use super::{Capability, Plugin, Plugins, Sandbox};
use crate::container_store::{Container, Record};
use crate::error::{Error, Result};
use crate::logs::Driver;
use isopod_base::files::ignore_missing;
use isopod_base::lock;
use rustix::fs::{CWD, FileType, Mode, OFlags};
use serde::Serialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The interval between the checks that the plugin still reads a FIFO.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that a plugin gets to read a container's last lines.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const DRAIN_POLL: Duration = Duration::from_millis(10);

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Request<'a> {
    file: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    info: Option<Info<'a>>,
}

/// Moby's `logger.Info`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Info<'a> {
    config: &'a BTreeMap<String, String>,
    #[serde(rename = "ContainerID")]
    container_id: &'a str,
    container_name: String,
    container_entrypoint: String,
    container_args: Vec<String>,
    #[serde(rename = "ContainerImageID")]
    container_image_id: &'a str,
    container_image_name: &'a str,
    container_created: Option<String>,
    container_env: &'a [String],
    container_labels: &'a BTreeMap<String, String>,
    daemon_name: &'a str,
}

impl<'a> Info<'a> {
    fn of(record: &'a Record) -> Self {
        let mut command = record.command_line().into_iter();
        Self {
            config: &record.host.log.options,
            container_id: &record.id,
            container_name: format!("/{}", record.name),
            container_entrypoint: command.next().unwrap_or_default(),
            container_args: command.collect(),
            container_image_id: &record.image_id,
            container_image_name: &record.config.image,
            container_created: record.created.map(|time| time.rfc3339_nanos()),
            container_env: &record.config.env,
            container_labels: &record.config.labels,
            daemon_name: "docker",
        }
    }
}

impl Record {
    /// Returns the name of the plugin that gets its log.
    pub(crate) fn log_plugin(&self) -> Option<&str> {
        let driver = self.host.log.driver.as_str();
        matches!(driver.parse(), Ok(Driver::Plugin)).then_some(driver)
    }
}

impl Plugins {
    /// Returns the enabled log plugin of a name.
    pub(crate) fn log_driver(&self, name: &str) -> Result<Sandbox> {
        let unknown =
            || Error::invalid(format_args!("logger: no log driver named '{name}' is registered"));
        let sandbox = self.managed(name).ok_or_else(unknown)?;
        sandbox.check(Capability::Log).map_err(|error| unknown().because(error))?;
        Ok(sandbox)
    }

    /// Makes the container's log plugin read a new FIFO, and returns its path. Returns `None` if
    /// the container's driver is built in.
    pub(crate) async fn start_logging(&self, record: &Record) -> Result<Option<PathBuf>> {
        let Some(name) = record.log_plugin() else { return Ok(None) };
        let started = async {
            let sandbox = self.log_driver(name)?;
            self.wait_for(name, Capability::Log).await?;
            self.announce_fifo(&sandbox, record).await
        };
        started.await.map(Some).map_err(|error| {
            Error::new(error.kind(), "failed to initialize logging driver").because(error)
        })
    }

    async fn announce_fifo(&self, sandbox: &Sandbox, record: &Record) -> Result<PathBuf> {
        let plugin = Plugin::managed(sandbox.clone());
        let path = sandbox.fifos().join(&record.id);
        plugin.probe().await?;

        // An old FIFO may begin in the middle of an entry, so it is never read again.
        if path.symlink_metadata().is_ok() {
            plugin.stop_logging(&record.id).await;
        }
        let fifo =
            create_fifo(&path).map_err(Error::io(format_args!("create {}", path.display())))?;
        lock(&self.log_writers).insert(record.id.clone(), fifo);

        let request =
            Request { file: format!("{FIFOS}/{}", record.id), info: Some(Info::of(record)) };
        plugin.call::<IgnoredAny>("LogDriver.StartLogging", &request).await?;
        Ok(path)
    }

    /// Announces a new FIFO whenever the plugin has stopped reading a running container's log, as
    /// after its own restart. Meanwhile the supervisor queues the lines.
    pub(crate) async fn keep_logging(&self, container: &Container) -> Infallible {
        let Some(name) = container.look(|record| record.log_plugin().map(str::to_owned)) else {
            return std::future::pending().await;
        };
        let mut was_failing = false;
        loop {
            let outcome = self.check_fifo(&name, container).await;
            if let Err(error) = &outcome
                && !was_failing
            {
                tracing::warn!(plugin = name, error = %error.full_message(), "the log plugin gets no lines");
            }
            was_failing = outcome.is_err();
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn check_fifo(&self, name: &str, container: &Container) -> Result<()> {
        let sandbox = self.log_driver(name)?;

        // Opening only for writing fails without a reader: see fifo(7). The descriptor also replaces
        // the engine's first one, which counts as a reader itself.
        match open_fifo(&sandbox.fifos().join(&container.id), OFlags::WRONLY) {
            Ok(fifo) => drop(lock(&self.log_writers).insert(container.id.clone(), fifo)),
            Err(error) => {
                tracing::debug!(plugin = name, %error, "the plugin does not read the log");
                let announced = self.announce_fifo(&sandbox, &container.record()).await;
                // Without the engine as a reader, the supervisor keeps its lines.
                announced.inspect_err(|_| drop(lock(&self.log_writers).remove(&container.id)))?;
            }
        }
        Ok(())
    }

    /// Ends the log of a container that has exited or failed to start.
    pub(crate) async fn stop_logging(&self, record: &Record) {
        let fifo = lock(&self.log_writers).remove(&record.id);
        let Some(sandbox) = record.log_plugin().and_then(|name| self.managed(name)) else { return };
        let path = sandbox.fifos().join(&record.id);
        if path.symlink_metadata().is_err() {
            return;
        }

        // Most plugins close the FIFO at `StopLogging`, and would lose what is still in it.
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        let has_unread = |fifo: &OwnedFd| rustix::io::ioctl_fionread(fifo).is_ok_and(|it| it > 0);
        while fifo.as_ref().is_some_and(has_unread) && Instant::now() < deadline {
            tokio::time::sleep(DRAIN_POLL).await;
        }
        drop(fifo);

        Plugin::managed(sandbox).stop_logging(&record.id).await;
        if let Err(error) = ignore_missing(std::fs::remove_file(&path)) {
            tracing::warn!(path = %path.display(), %error, "failed to remove the log's FIFO");
        }
    }
}

impl Plugin {
    /// Reports the end of a log. A plugin that has restarted does not know it, and may refuse.
    async fn stop_logging(&self, container_id: &str) {
        let request = Request { file: format!("{FIFOS}/{container_id}"), info: None };
        if let Err(error) = self.call::<IgnoredAny>("LogDriver.StopLogging", &request).await {
            tracing::debug!(error = %error.full_message(), "the plugin did not end the log");
        }
    }
}

/// Replaces the file at `path` by a FIFO. It is opened for reading too, since nobody reads it yet.
fn create_fifo(path: &Path) -> io::Result<OwnedFd> {
    ignore_missing(std::fs::remove_file(path))?;
    rustix::fs::mknodat(CWD, path, FileType::Fifo, Mode::from_raw_mode(0o600), 0)?;
    open_fifo(path, OFlags::RDWR)
}

fn open_fifo(path: &Path, access: OFlags) -> io::Result<OwnedFd> {
    let flags = access | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?)
}
