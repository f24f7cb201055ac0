//! The public methods for running containers: starts, stops, exec sessions, logs and attached streams.

use super::Engine;
use crate::error::Result;
use crate::tasks::ContainerWait;
use crate::{
    AttachContainer, Attached, CreateExec, ExecDetails, LogStream, ReadLogs, StartExec,
    WaitCondition,
};
use std::sync::Arc;

impl Engine {
    /// Freezes all processes of a container.
    pub async fn pause_container(&self, name: &str) -> Result<()> {
        self.tasks.pause_container(name).await
    }

    /// Thaws all processes of a paused container.
    pub async fn unpause_container(&self, name: &str) -> Result<()> {
        self.tasks.unpause_container(name).await
    }

    /// Starts a container. `NotModified` when it runs already.
    pub async fn start_container(self: &Arc<Self>, name: &str) -> Result<()> {
        self.tasks.start_container(name).await
    }

    /// Asks a container to end, and kills it when it has not after `timeout_secs` (negative:
    /// never). `None` takes what the container says. `NotModified` when it does not run.
    pub async fn stop_container(
        self: &Arc<Self>,
        name: &str,
        signal: Option<&str>,
        timeout_secs: Option<i64>,
    ) -> Result<()> {
        self.tasks.stop_container(name, signal, timeout_secs).await
    }

    /// Stops and starts a container.
    pub async fn restart_container(
        self: &Arc<Self>,
        name: &str,
        signal: Option<&str>,
        timeout_secs: Option<i64>,
    ) -> Result<()> {
        self.tasks.restart_container(name, signal, timeout_secs).await
    }

    /// Sends a signal to a container's process; `KILL` and the container's stop signal count as
    /// the user's wish that it stay ended.
    pub async fn kill_container(self: &Arc<Self>, name: &str, signal: Option<&str>) -> Result<()> {
        self.tasks.kill_container(name, signal).await
    }

    /// Begins to wait; when this returns the wait is registered.
    pub async fn wait_container(
        &self,
        name: &str,
        condition: WaitCondition,
    ) -> Result<ContainerWait> {
        self.tasks.wait_container(name, condition).await
    }

    /// Stops all containers at the same time, each with its own stop signal and timeout. This
    /// engine restarts no container afterwards.
    pub async fn stop_containers_for_shutdown(self: &Arc<Self>) {
        self.tasks.stop_containers_for_shutdown().await;
    }

    /// Creates an exec session in a running container, and returns its ID.
    pub async fn create_exec(&self, container: &str, request: CreateExec) -> Result<String> {
        self.execs.create_exec(container, request).await
    }

    /// Starts the process of a session. Returns its streams, unless it is detached.
    pub async fn start_exec(
        self: &Arc<Self>,
        id: &str,
        options: StartExec,
    ) -> Result<Option<Attached>> {
        self.execs.start_exec(id, options).await
    }

    /// Returns the details of an exec session.
    pub async fn exec(&self, id: &str) -> Result<ExecDetails> {
        self.execs.exec(id).await
    }

    /// Sets the size of a session's terminal.
    pub async fn resize_exec(&self, id: &str, height: u16, width: u16) -> Result<()> {
        self.execs.resize_exec(id, height, width).await
    }

    /// Kills the process of a session, if it runs.
    pub fn kill_exec(&self, id: &str) {
        self.execs.kill_exec(id);
    }

    /// Attaches to the streams of a container. One that does not run yet may be attached to:
    /// the streams begin when it is started.
    pub async fn attach_container(&self, name: &str, options: AttachContainer) -> Result<Attached> {
        self.logs.attach_container(name, options).await
    }

    /// Reports that a client left a container, or one of its exec sessions, by the detach keys.
    pub fn note_detach(&self, container: &str, exec: Option<&str>) {
        self.logs.note_detach(container, exec);
    }

    /// Sets the size of a container's terminal.
    pub async fn resize_container(&self, name: &str, height: u16, width: u16) -> Result<()> {
        self.logs.resize_container(name, height, width).await
    }

    /// Returns the log of a container.
    pub async fn container_logs(&self, name: &str, options: ReadLogs) -> Result<LogStream> {
        self.logs.container_logs(name, options).await
    }

    /// Makes a running container's supervisor open its log file again, after a rotation.
    pub async fn reopen_log(&self, id: &str) -> Result<()> {
        self.logs.reopen_log(id).await
    }

    /// Returns whether a container's health check has given up on it. Unlike its health status,
    /// this does not change when the container ends.
    pub fn has_failed_health_check(&self, id: &str) -> bool {
        self.health.has_failed_health_check(id)
    }
}
