//! The verbs of the API.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::Full;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::task::JoinSet;

use crate::error::TransportError;
use crate::page::Page;
use crate::token::BearerToken;
use crate::transport::Transport;
use crate::{
    Body, Config, ConfigError, Error, Key, Object, Query, Resource, Upgraded, Watch, failover,
};

/// A little longer than the server's own limit for a request.
const TIMEOUT: Duration = Duration::from_secs(70);
const THROTTLE_RETRIES: u32 = 10;
const PAGE_SIZE: &str = "500";
const JSON: &str = "application/json";
/// The header `NAMESPACE/NAME TRANSITIONS`, by which isopod's API server refuses the writes of a
/// former leader. Other servers ignore it.
const FENCE_HEADER: &str = "isopod-lease";

/// The formats of a patch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Patch {
    /// RFC 6902.
    Json,
    /// RFC 7386.
    Merge,
    /// Kubernetes' strategic merge, for built-in kinds.
    Strategic,
    /// Server-side apply. The path needs a `fieldManager`.
    Apply,
}

impl Patch {
    /// Returns the format's media type.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/json-patch+json",
            Self::Merge => "application/merge-patch+json",
            Self::Strategic => "application/strategic-merge-patch+json",
            Self::Apply => "application/apply-patch+yaml",
        }
    }
}

/// A client of one cluster. Clones share their connections.
#[derive(Clone)]
pub struct Client {
    transport: Arc<Transport>,
    token: BearerToken,
    agent: Arc<str>,
    observer: Option<Observer>,
    /// The value of [`FENCE_HEADER`], for a client that works under a Lease.
    fence: Option<Arc<str>>,
}

/// A callback for each attempt at a request: its method, the status if a response came, and the
/// time until then.
type Observer = Arc<dyn Fn(&Method, Option<StatusCode>, Duration) + Send + Sync>;

impl Client {
    /// Creates a client without connecting. `agent` is its User-Agent, and so its field manager.
    pub fn new(config: &Config, agent: &str) -> Result<Self, ConfigError> {
        let transport = Transport::new(config)
            .map_err(|cause| ConfigError::new(format!("for {}", config.server), &cause))?;
        Ok(Self {
            transport: Arc::new(transport),
            token: BearerToken::new(config),
            agent: agent.into(),
            observer: None,
            fence: None,
        })
    }

    /// Returns a client on the same connections with another User-Agent.
    #[must_use]
    pub fn with_agent(&self, agent: &str) -> Self {
        Self { agent: agent.into(), ..self.clone() }
    }

    /// Returns a client on the same connections that reports each attempt, for metrics.
    #[must_use]
    pub fn with_observer(&self, observer: Observer) -> Self {
        Self { observer: Some(observer), ..self.clone() }
    }

    /// Returns a client whose writes fail once a Lease has had more than this many transitions.
    pub(crate) fn fenced(&self, lease: &Key, transitions: i64) -> Self {
        Self { fence: Some(format!("{lease} {transitions}").into()), ..self.clone() }
    }

    /// Changes to another server at once if the one in use is slow to answer. A caller that has
    /// reason to believe that a machine is lost need not wait for the periodic check.
    pub async fn suspect_server(&self) {
        failover::check_now(&self.transport).await;
    }

    /// Returns the server's URL.
    pub fn server(&self) -> &str {
        &self.transport.server
    }

    /// Reads an object.
    pub async fn get(&self, resource: &Resource, key: &Key) -> Result<Value, Error> {
        self.send(Method::GET, &resource.path(key), &Value::Null).await
    }

    /// Reads an object that may not exist.
    pub async fn find(&self, resource: &Resource, key: &Key) -> Result<Option<Value>, Error> {
        match self.get(resource, key).await {
            Err(error) if error.is_not_found() => Ok(None),
            found => found.map(Some),
        }
    }

    /// Lists objects, each with its `apiVersion` and `kind`.
    pub async fn list(&self, resource: &Resource, query: &Query) -> Result<Vec<Value>, Error> {
        Ok(self.list_with_version(resource, query).await?.0)
    }

    /// Lists objects, and returns the list's `resourceVersion` too.
    pub async fn list_with_version(
        &self,
        resource: &Resource,
        query: &Query,
    ) -> Result<(Vec<Value>, String), Error> {
        self.list_trimmed::<_, Value>(resource, query, |_| {}).await
    }

    pub(crate) async fn list_trimmed<
        L: Default + Extend<Value>,
        T: DeserializeOwned + Into<Value>,
    >(
        &self,
        resource: &Resource,
        query: &Query,
        trim: fn(&mut Value),
    ) -> Result<(L, String), Error> {
        let fetch = |token: &str| {
            let client = self.clone();
            let path = query.path(resource, &[("limit", PAGE_SIZE), ("continue", token)]);
            async move { client.exchange(Method::GET, &path, (JSON, JSON), &Value::Null).await }
        };

        let mut objects = L::default();
        let mut page: Page<Box<RawValue>> = fetch("").await?;
        loop {
            // The server writes the next page while this one is parsed.
            let mut next = JoinSet::new();
            let token = page.metadata["continue"].text();
            if !token.is_empty() {
                next.spawn(fetch(token));
                tokio::task::yield_now().await;
            }

            // One object at a time stays in the processor's cache. A parsed page would not.
            for text in page.items.into_iter().flatten() {
                let mut object: Value = serde_json::from_str::<T>(text.get())?.into();
                if object.is_object() {
                    object["apiVersion"] = resource.api_version.as_ref().into();
                    object["kind"] = resource.kind.as_ref().into();
                    trim(&mut object);
                    objects.extend([object]);
                }
            }

            page = match next.join_next().await {
                Some(fetched) => {
                    fetched.map_err(|error| self.failed(io::Error::from(error).into()))??
                }
                None => return Ok((objects, page.metadata["resourceVersion"].text().to_owned())),
            };
        }
    }

    /// Watches for changes after a `resourceVersion`. With an empty one, existing objects come first.
    pub async fn watch(
        &self,
        resource: &Resource,
        query: &Query,
        version: &str,
    ) -> Result<Watch, Error> {
        let parameters =
            [("watch", "true"), ("allowWatchBookmarks", "true"), ("resourceVersion", version)];
        let path = query.path(resource, &parameters);
        let response = self.request(Method::GET, &path, HeaderMap::new(), Bytes::new());
        Ok(Watch::new(response.await?.into_body()))
    }

    /// Creates an object in the namespace that it names.
    pub async fn create(&self, resource: &Resource, object: &Value) -> Result<Value, Error> {
        self.send(Method::POST, &resource.collection_path(object.namespace()), object).await
    }

    /// Replaces an object.
    pub async fn update(&self, resource: &Resource, object: &Value) -> Result<Value, Error> {
        self.send(Method::PUT, &resource.path(&object.key()), object).await
    }

    /// Replaces an object's status.
    pub async fn update_status(&self, resource: &Resource, object: &Value) -> Result<Value, Error> {
        self.send(Method::PUT, &format!("{}/status", resource.path(&object.key())), object).await
    }

    /// Patches the object or subresource at a path.
    pub async fn patch(&self, path: &str, format: Patch, patch: &Value) -> Result<Value, Error> {
        self.exchange(Method::PATCH, path, (format.content_type(), JSON), patch).await
    }

    /// Applies an object on the server as `manager`, taking over fields that conflict.
    pub async fn apply(
        &self,
        resource: &Resource,
        object: &Value,
        manager: &str,
    ) -> Result<Value, Error> {
        let (path, manager) = (resource.path(&object.key()), isopod_http::encode(manager));
        self.patch(&format!("{path}?fieldManager={manager}&force=true"), Patch::Apply, object).await
    }

    /// Deletes an object. `options` is a DeleteOptions object, or null.
    pub async fn delete(
        &self,
        resource: &Resource,
        key: &Key,
        options: &Value,
    ) -> Result<Value, Error> {
        self.send(Method::DELETE, &resource.path(key), options).await
    }

    /// Sends JSON to any path. A null `body` sends none.
    pub async fn send(&self, method: Method, path: &str, body: &Value) -> Result<Value, Error> {
        self.exchange(method, path, (JSON, JSON), body).await
    }

    /// Reads JSON in the media type `accept`, such as a Table.
    pub async fn get_as(&self, path: &str, accept: &'static str) -> Result<Value, Error> {
        self.exchange(Method::GET, path, (JSON, accept), &Value::Null).await
    }

    async fn exchange<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        (content_type, accept): (&'static str, &'static str),
        body: &Value,
    ) -> Result<T, Error> {
        let headers = [(CONTENT_TYPE, content_type), (ACCEPT, accept)];
        let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
        let body = if body.is_null() { Vec::new() } else { serde_json::to_vec(body)? };
        let response =
            self.request(method, path, headers.into_iter().collect(), body.into()).await?;
        let bytes = tokio::time::timeout(TIMEOUT, response.into_body().bytes()).await;
        Ok(serde_json::from_slice(&bytes.map_err(|error| self.failed(error.into()))??)?)
    }

    /// Sends any request, repeats it while it is throttled, and turns a failure into an error.
    /// Only the response's head has a time limit.
    pub async fn request(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<Response<Body>, Error> {
        let mut retries = 0;
        loop {
            let began = Instant::now();
            let attempt =
                Box::pin(self.attempt(method.clone(), path, headers.clone(), body.clone()));
            let response =
                tokio::time::timeout(TIMEOUT, attempt).await.unwrap_or_else(|e| Err(e.into()));
            if let Some(observer) = &self.observer {
                observer(&method, response.as_ref().ok().map(Response::status), began.elapsed());
            }

            let response = response.map_err(|cause| self.failed(cause))?;
            let code = response.status();
            if code.is_success() || code == StatusCode::SWITCHING_PROTOCOLS {
                return Ok(response);
            }
            let wait = response
                .headers()
                .get(RETRY_AFTER)
                .and_then(|wait| wait.to_str().ok()?.parse().ok());
            // A refused eviction is a 429 too, and its caller decides when to try again.
            let is_throttled =
                code == StatusCode::TOO_MANY_REQUESTS && !path.ends_with("/eviction");
            match wait.filter(|_| is_throttled && retries < THROTTLE_RETRIES) {
                Some(seconds) => {
                    tokio::time::sleep(Duration::from_secs(seconds).min(TIMEOUT)).await
                }
                None => {
                    return Err(Error::from_response(code, &response.into_body().bytes().await?));
                }
            }
            retries += 1;
        }
    }

    /// Sends a request whose `headers` ask for an upgrade. Returns the response's headers and stream.
    pub async fn upgrade(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
    ) -> Result<(HeaderMap, Upgraded), Error> {
        let mut response = self.request(method, path, headers, Bytes::new()).await?;
        let stream = hyper::upgrade::on(&mut response).await.map_err(|e| self.failed(e.into()))?;
        Ok((std::mem::take(response.headers_mut()), Upgraded::new(stream)))
    }

    async fn attempt(
        &self,
        method: Method,
        path: &str,
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<Response<Body>, TransportError> {
        headers.insert(USER_AGENT, self.agent.parse()?);
        if let Some(fence) = self.fence.as_deref().filter(|_| method != Method::GET) {
            headers.insert(FENCE_HEADER, fence.parse()?);
        }
        self.token.authorize(&mut headers)?;
        let mut request = Request::builder().method(method).uri(path).body(Full::new(body))?;
        *request.headers_mut() = headers;
        self.transport.start_monitor();
        self.transport.send(request).await
    }

    fn failed(&self, source: TransportError) -> Error {
        Error::Transport { server: self.server().to_owned(), source: Box::new(source) }
    }
}
