//! Typed calls, one handle per kind of object: `client.containers().start("web")`.
//!
//! Objects are addressed by name or id. [`ClientError::is_not_found`](crate::ClientError::is_not_found)
//! tells a missing object from other failures.

pub mod apps;
mod container_list;
mod containers;
mod exec;
mod images;
mod networks;
pub mod proxy;
mod streams;
mod volumes;

use http::Method;
use isopod_docker_types::{EventMessage, Filters, Info, Version};

pub use container_list::ContainerList;
pub use containers::{Containers, LogOptions, RemoveOptions};
pub use exec::Execs;
pub use images::Images;
pub use networks::Networks;
pub use proxy::{Proxy, ProxyCertificate, ProxyRoute, ProxySettings, ProxyStatus};
pub use streams::{Documents, Output, OutputStream, Progress};
pub use volumes::Volumes;

use crate::{Client, Payload, Result, query};

impl Client {
    /// Returns the calls on applications.
    pub fn apps(&self) -> apps::Apps<'_> {
        apps::Apps(self)
    }

    /// Returns the calls on containers.
    pub fn containers(&self) -> Containers<'_> {
        Containers(self)
    }

    /// Returns the calls on exec sessions.
    pub fn execs(&self) -> Execs<'_> {
        Execs(self)
    }

    /// Returns the calls on images.
    pub fn images(&self) -> Images<'_> {
        Images(self)
    }

    /// Returns the calls on networks.
    pub fn networks(&self) -> Networks<'_> {
        Networks(self)
    }

    /// Returns the calls on the reverse proxy.
    pub fn proxy(&self) -> Proxy<'_> {
        Proxy(self)
    }

    /// Returns the calls on volumes.
    pub fn volumes(&self) -> Volumes<'_> {
        Volumes(self)
    }

    /// Returns the engine's version and platform.
    pub async fn version(&self) -> Result<Version> {
        self.get("/version").await
    }

    /// Returns information about the engine and its host.
    pub async fn info(&self) -> Result<Info> {
        self.get("/info").await
    }

    /// Streams events. `since` and `until` are Unix times; empty means now and forever.
    pub async fn events(
        &self,
        filters: &Filters,
        since: &str,
        until: &str,
    ) -> Result<Documents<EventMessage>> {
        let query = query(&[("filters", &encode(filters)), ("since", since), ("until", until)]);
        let response =
            self.stream(Method::GET, &format!("/events{query}"), &[], Payload::Empty).await?;
        Ok(Documents::new(response.into_body()))
    }
}

/// Converts "not found" to `None`.
pub fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        result => result.map(Some),
    }
}

/// Returns a boolean query value. [`query`] leaves empty values out.
fn flag(on: bool) -> &'static str {
    if on { "1" } else { "" }
}

fn encode(filters: &Filters) -> String {
    if filters.is_empty() { String::new() } else { filters.to_json() }
}
