//! Calls on exec sessions.

use isopod_docker_types::{ExecCreateRequest, ExecInspect, ExecStartRequest, IdResponse};

use super::Output;
use crate::{Client, Payload, Result, segment};

/// Calls on exec sessions.
#[derive(Clone, Copy)]
pub struct Execs<'a>(pub(super) &'a Client);

impl Execs<'_> {
    /// Creates a session in a running container, and returns its id.
    pub async fn create(self, container: &str, request: &ExecCreateRequest) -> Result<String> {
        let path = format!("/containers/{}/exec", segment(container));
        Ok(self.0.post::<IdResponse>(&path, request).await?.id)
    }

    /// Starts a session and streams its output. `tty` must match the session's.
    pub async fn start(self, id: &str, tty: bool) -> Result<Output> {
        let request = Payload::json(&ExecStartRequest { tty, ..ExecStartRequest::default() })?;
        let stream = self.0.hijack(&format!("/exec/{}/start", segment(id)), request).await?;
        Ok(Output::from_connection(stream, tty))
    }

    /// Returns a session's state and exit code.
    pub async fn inspect(self, id: &str) -> Result<ExecInspect> {
        self.0.get(&format!("/exec/{}/json", segment(id))).await
    }
}
