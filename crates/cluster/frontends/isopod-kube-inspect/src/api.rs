//! The requests of one command: with impersonation, a time limit, a log and the server's warnings.

use std::collections::HashSet;
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::header::{self, ACCEPT, CONTENT_TYPE, WARNING};
use http::{HeaderMap, HeaderValue, Method};
use isopod_command::output::{sanitize, stderr};
use isopod_kube_client::{Body, Client, Error, Key, Object, Patch, Query, Resource};
use isopod_streams::{Role, Stream};
use serde_json::Value;

const JSON: &str = "application/json";
const PAGE_SIZE: &str = "500";

/// Options that apply to each request.
#[derive(Clone, Default)]
pub struct ApiOptions {
    /// The `Impersonate-*` headers.
    pub impersonation: HeaderMap,
    /// The longest wait for one response.
    pub timeout: Option<Duration>,
    /// Whether each request is printed on standard error.
    pub logs_requests: bool,
}

/// A client that prints the server's warnings.
#[derive(Clone)]
pub struct Api {
    client: Client,
    options: ApiOptions,
    /// The warnings that were printed. Each is printed once.
    warnings: Arc<Mutex<HashSet<String>>>,
}

impl Api {
    /// Wraps a connection.
    pub fn new(client: Client, options: ApiOptions) -> Self {
        Self { client, options, warnings: Arc::default() }
    }

    /// Returns the connection, whose requests impersonate nobody.
    pub fn connection(&self) -> &Client {
        &self.client
    }

    /// Returns the server's URL.
    pub fn server(&self) -> &str {
        self.client.server()
    }

    /// Reads the server's resources, which are the same for every user.
    pub async fn discover(&self) -> Result<isopod_kube_client::Discovery, Error> {
        self.limit(isopod_kube_client::Discovery::fetch(&self.client)).await
    }

    /// Reads an object.
    pub async fn get(&self, resource: &Resource, key: &Key) -> Result<Value, Error> {
        self.get_as(&resource.path(key), JSON).await
    }

    /// Reads an object that may not exist.
    pub async fn find(&self, resource: &Resource, key: &Key) -> Result<Option<Value>, Error> {
        match self.get(resource, key).await {
            Err(error) if error.is_not_found() => Ok(None),
            found => found.map(Some),
        }
    }

    /// Reads JSON in the media type `accept`, such as a Table.
    pub async fn get_as(&self, path: &str, accept: &'static str) -> Result<Value, Error> {
        self.exchange(Method::GET, path, (JSON, accept), &Value::Null).await
    }

    /// Lists objects, each with its `apiVersion` and `kind`.
    pub async fn list(&self, resource: &Resource, query: &Query) -> Result<Vec<Value>, Error> {
        Ok(self.list_with_version(resource, query).await?.0)
    }

    /// Lists objects, and returns the list's version too.
    pub async fn list_with_version(
        &self,
        resource: &Resource,
        query: &Query,
    ) -> Result<(Vec<Value>, String), Error> {
        let mut objects = Vec::new();
        let mut next = String::new();
        loop {
            let path = query.path(resource, &[("limit", PAGE_SIZE), ("continue", &next)]);
            let mut page = self.get_as(&path, JSON).await?;
            let items = page.get_mut("items").and_then(Value::as_array_mut).map(std::mem::take);
            for mut object in items.into_iter().flatten().filter(Value::is_object) {
                object["apiVersion"] = resource.api_version.as_ref().into();
                object["kind"] = resource.kind.as_ref().into();
                objects.push(object);
            }

            page["metadata"]["continue"].text().clone_into(&mut next);
            if next.is_empty() {
                return Ok((objects, page["metadata"]["resourceVersion"].text().to_owned()));
            }
        }
    }

    /// Watches for changes after a version. With an empty one, existing objects come first.
    pub async fn watch(
        &self,
        resource: &Resource,
        query: &Query,
        version: &str,
    ) -> Result<Watch, Error> {
        let path = query.path(resource, &[("watch", "true"), ("resourceVersion", version)]);
        Ok(Watch(Lines::new(self.open(Method::GET, &path, Bytes::new()).await?)))
    }

    /// Changes the object at a path.
    pub async fn patch(&self, path: &str, format: Patch, patch: &Value) -> Result<Value, Error> {
        self.exchange(Method::PATCH, path, (format.content_type(), JSON), patch).await
    }

    /// Sends JSON to any path. A null `body` sends none.
    pub async fn send(&self, method: Method, path: &str, body: &Value) -> Result<Value, Error> {
        self.exchange(method, path, (JSON, JSON), body).await
    }

    /// Sends bytes, and returns the response's body as a stream.
    pub async fn open(&self, method: Method, path: &str, body: Bytes) -> Result<Body, Error> {
        self.limit(self.request(method, path, (JSON, "application/json, */*"), body)).await
    }

    /// Opens the WebSocket channels of `exec`, `attach` or `portforward`.
    pub async fn channels<const COUNT: usize>(
        &self,
        path: &str,
        protocol: &'static str,
    ) -> Result<[Stream; COUNT], Error> {
        let mut headers = self.options.impersonation.clone();
        for (name, value) in [
            (header::CONNECTION, "Upgrade"),
            (header::UPGRADE, "websocket"),
            (header::SEC_WEBSOCKET_VERSION, "13"),
            (header::SEC_WEBSOCKET_PROTOCOL, protocol),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        // Hexadecimal digits are base64 too, and with this ending they decode to 16 bytes.
        let key = format!("{}A==", &isopod_base::id::full()[..21]);
        headers.insert(header::SEC_WEBSOCKET_KEY, key.parse().expect("it is ASCII"));

        self.log(&Method::GET, path);
        let (_, connection) = self.limit(self.client.upgrade(Method::GET, path, headers)).await?;
        let streams = isopod_streams::channels(Box::new(connection), Role::Client, COUNT as u8);
        Ok(streams.await.try_into().expect("as many as were asked for"))
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        media_types: (&'static str, &'static str),
        body: &Value,
    ) -> Result<Value, Error> {
        let body = if body.is_null() { Vec::new() } else { serde_json::to_vec(body)? };
        let exchange = async {
            let response = self.request(method, path, media_types, body.into()).await?;
            Ok(serde_json::from_slice(&response.bytes().await?)?)
        };
        self.limit(exchange).await
    }

    async fn request(
        &self,
        method: Method,
        path: &str,
        (content_type, accept): (&'static str, &'static str),
        body: Bytes,
    ) -> Result<Body, Error> {
        let mut headers = self.options.impersonation.clone();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        headers.insert(ACCEPT, HeaderValue::from_static(accept));

        self.log(&method, path);
        let response = Box::pin(self.client.request(method, path, headers, body)).await?;

        let mut printed = isopod_base::lock(&self.warnings);
        for header in response.headers().get_all(WARNING) {
            for text in warning_texts(&String::from_utf8_lossy(header.as_bytes())) {
                if printed.insert(text.clone()) {
                    notice(&format!("Warning: {}", sanitize(&text)));
                }
            }
        }
        Ok(response.into_body())
    }

    async fn limit<T>(&self, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let Some(limit) = self.options.timeout else { return work.await };
        tokio::time::timeout(limit, work).await.unwrap_or_else(|elapsed| {
            Err(Error::Transport { server: self.server().to_owned(), source: elapsed.into() })
        })
    }

    fn log(&self, method: &Method, path: &str) {
        if self.options.logs_requests {
            notice(&format!("{method} {}{path}", self.server()));
        }
    }
}

fn notice(line: &str) {
    // A closed standard error must not fail a request.
    writeln!(stderr(), "{line}").ok();
}

/// Returns the quoted texts of a header such as `299 - "first", 299 - "second"` (RFC 7234).
fn warning_texts(header: &str) -> Vec<String> {
    let mut texts = Vec::new();
    let mut characters = header.chars();
    while characters.any(|character| character == '"') {
        let mut text = String::new();
        while let Some(character) = characters.next().filter(|character| *character != '"') {
            text.extend(if character == '\\' { characters.next() } else { Some(character) });
        }
        texts.push(text);
    }
    texts
}

/// The lines of a response, as they arrive.
pub struct Lines {
    body: Body,
    buffer: Vec<u8>,
}

impl Lines {
    /// Begins at the first line.
    pub fn new(body: Body) -> Self {
        Self { body, buffer: Vec::new() }
    }

    /// Returns the next line with its newline, which the last one may lack.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        let mut searched = 0;
        loop {
            if let Some(at) = self.buffer[searched..].iter().position(|byte| *byte == b'\n') {
                return Ok(Some(self.buffer.drain(..=searched + at).collect()));
            }
            searched = self.buffer.len();
            match self.body.chunk().await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None => return Ok((searched > 0).then(|| std::mem::take(&mut self.buffer))),
            }
        }
    }
}

/// An open watch.
pub struct Watch(Lines);

/// An object's state after a change, or its last one.
pub struct Change {
    /// The object.
    pub object: Value,
    /// Whether it is gone.
    pub is_deleted: bool,
}

impl Watch {
    /// Returns the next change, or `None` when the server ends the watch.
    pub async fn next(&mut self) -> Result<Option<Change>, Error> {
        let Some(line) = self.0.next().await? else { return Ok(None) };
        let mut event: Value = serde_json::from_slice(&line)?;
        let object = event.get_mut("object").map(Value::take).unwrap_or_default();
        match event["type"].text() {
            "ADDED" | "MODIFIED" => Ok(Some(Change { object, is_deleted: false })),
            "DELETED" => Ok(Some(Change { object, is_deleted: true })),
            _ => Err(Error::Status(object)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_unquoted() {
        assert_eq!(warning_texts(r#"299 - "a \"b\" \\", 299 - "c, d""#), [r#"a "b" \"#, "c, d"]);
        assert!(warning_texts("299 -").is_empty());
    }
}
