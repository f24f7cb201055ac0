//! Calls on containers.

use http::Method;
use hyper::body::Incoming;
use isopod_docker_types::{
    ContainerCreateRequest, ContainerCreateResponse, ContainerInspect, ContainerSummary,
    ContainerWaitResponse, Filters, UpdateRequest, UpdateResponse,
};

use super::{Output, encode, flag};
use crate::{Client, Payload, Result, query, segment};

/// Calls on containers.
#[derive(Clone, Copy)]
pub struct Containers<'a>(pub(super) &'a Client);

/// Options for removing a container.
#[derive(Debug, Clone, Copy, Default)]
pub struct RemoveOptions {
    /// Kills the container if it is running.
    pub force: bool,
    /// Removes its anonymous volumes too.
    pub volumes: bool,
}

/// Options for reading a container's log. Empty strings mean no limit.
#[derive(Debug, Clone, Default)]
pub struct LogOptions {
    /// Keeps reading until the container stops.
    pub follow: bool,
    /// Prefixes each line with its time.
    pub timestamps: bool,
    /// Unix time of the first line, with an optional fraction.
    pub since: String,
    /// Unix time of the last line.
    pub until: String,
    /// Number of lines from the end.
    pub tail: String,
}

impl Containers<'_> {
    /// Lists the running containers, or `all`.
    pub async fn list(self, all: bool, filters: &Filters) -> Result<Vec<ContainerSummary>> {
        let query = query(&[("all", flag(all)), ("filters", &encode(filters))]);
        self.0.get(&format!("/containers/json{query}")).await
    }

    /// Returns a container's configuration and state.
    pub async fn inspect(self, container: &str) -> Result<ContainerInspect> {
        self.0.get(&path(container, "/json", &[])).await
    }

    /// Creates a container. An empty `name` is generated, and an empty `platform` is the image's.
    pub async fn create(
        self,
        name: &str,
        platform: &str,
        request: &ContainerCreateRequest,
    ) -> Result<ContainerCreateResponse> {
        let query = query(&[("name", name), ("platform", platform)]);
        self.0.post(&format!("/containers/create{query}"), request).await
    }

    /// Starts a container, unless it is running.
    pub async fn start(self, container: &str) -> Result<()> {
        self.act(container, "/start", &[]).await
    }

    /// Stops a container, unless it is stopped. Without a timeout, its own applies.
    pub async fn stop(self, container: &str, timeout_s: Option<i64>) -> Result<()> {
        self.act(container, "/stop", &[("t", &seconds(timeout_s))]).await
    }

    /// Stops and starts a container.
    pub async fn restart(self, container: &str, timeout_s: Option<i64>) -> Result<()> {
        self.act(container, "/restart", &[("t", &seconds(timeout_s))]).await
    }

    /// Sends a signal, such as `KILL`.
    pub async fn kill(self, container: &str, signal: &str) -> Result<()> {
        self.act(container, "/kill", &[("signal", signal)]).await
    }

    /// Freezes a container's processes.
    pub async fn pause(self, container: &str) -> Result<()> {
        self.act(container, "/pause", &[]).await
    }

    /// Thaws a container's processes.
    pub async fn unpause(self, container: &str) -> Result<()> {
        self.act(container, "/unpause", &[]).await
    }

    /// Renames a container.
    pub async fn rename(self, container: &str, name: &str) -> Result<()> {
        self.act(container, "/rename", &[("name", name)]).await
    }

    /// Changes a container's resource limits and restart policy.
    pub async fn update(self, container: &str, request: &UpdateRequest) -> Result<UpdateResponse> {
        self.0.post(&path(container, "/update", &[]), request).await
    }

    /// Waits until a container is not running.
    pub async fn wait(self, container: &str) -> Result<ContainerWaitResponse> {
        self.0.json(Method::POST, &path(container, "/wait", &[]), Payload::Empty).await
    }

    /// Removes a container.
    pub async fn remove(self, container: &str, options: RemoveOptions) -> Result<()> {
        let path =
            path(container, "", &[("force", flag(options.force)), ("v", flag(options.volumes))]);
        self.0.call(Method::DELETE, &path, Payload::Empty).await
    }

    /// Streams a container's stdout and stderr.
    pub async fn logs(self, container: &str, options: &LogOptions) -> Result<Output> {
        let tty = self.inspect(container).await?.config.tty;
        let parameters = [
            ("follow", flag(options.follow)),
            ("since", &options.since),
            ("stderr", "1"),
            ("stdout", "1"),
            ("tail", &options.tail),
            ("timestamps", flag(options.timestamps)),
            ("until", &options.until),
        ];
        let response = self
            .0
            .stream(Method::GET, &path(container, "/logs", &parameters), &[], Payload::Empty)
            .await?;
        Ok(Output::from_body(response.into_body(), tty))
    }

    /// Extracts a tar archive into a directory of a container.
    pub async fn upload(self, container: &str, directory: &str, archive: Payload) -> Result<()> {
        self.0
            .call(Method::PUT, &path(container, "/archive", &[("path", directory)]), archive)
            .await
    }

    /// Streams a file or directory of a container as a tar archive.
    pub async fn download(self, container: &str, file: &str) -> Result<Incoming> {
        let path = path(container, "/archive", &[("path", file)]);
        Ok(self.0.stream(Method::GET, &path, &[], Payload::Empty).await?.into_body())
    }

    async fn act(self, container: &str, action: &str, parameters: &[(&str, &str)]) -> Result<()> {
        self.0.call(Method::POST, &path(container, action, parameters), Payload::Empty).await
    }
}

fn path(container: &str, action: &str, parameters: &[(&str, &str)]) -> String {
    format!("/containers/{}{action}{}", segment(container), query(parameters))
}

fn seconds(timeout_s: Option<i64>) -> String {
    timeout_s.map(|seconds| seconds.to_string()).unwrap_or_default()
}
