//! Requests to plugins: JSON over HTTP, by a socket or by TCP.

use super::Plugin;
use crate::error::{Error, ErrorKind, Result};
use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use isopod_http::http1;
use isopod_tls::SideFiles;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

/// The media type of the protocol, whose version it tells.
const MEDIA_TYPE: &str = "application/vnd.docker.plugins.v1.2+json";

/// The timeout for a plugin's response. One that mounts something from far away may need a while.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// The largest answer that is read.
const LIMIT_BYTES: usize = 8 << 20;

/// A plugin's listening address.
#[derive(Clone, Debug)]
pub(super) enum Address {
    Unix(PathBuf),
    /// `host:port`, perhaps with certificates.
    Tcp(String, Option<Tls>),
}

/// The certificates of a connection.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Tls {
    insecure_skip_verify: bool,
    #[serde(rename = "CAFile")]
    authority: PathBuf,
    #[serde(rename = "CertFile")]
    certificate: PathBuf,
    #[serde(rename = "KeyFile")]
    key: PathBuf,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "{}", path.display()),
            Self::Tcp(address, _) => f.write_str(address),
        }
    }
}

impl Address {
    /// `unix:///PATH`, `tcp://HOST:PORT` or `http://HOST:PORT`.
    pub(super) fn parse(text: &str, tls: Option<Tls>) -> Result<Self> {
        let invalid = |why: &str| {
            Error::invalid(format_args!("invalid address of a plugin: {text:?}: {why}"))
        };
        if tls.as_ref().is_some_and(|tls| tls.insecure_skip_verify) {
            return Err(invalid("InsecureSkipVerify is not supported: set CAFile"));
        }
        match text.split_once("://") {
            Some(("unix", path)) if path.starts_with('/') => Ok(Self::Unix(path.into())),
            Some(("tcp" | "http" | "https", host)) if !host.trim_end_matches('/').is_empty() => {
                Ok(Self::Tcp(host.trim_end_matches('/').to_owned(), tls))
            }
            _ => Err(invalid("expected unix:///PATH or tcp://HOST:PORT")),
        }
    }

    /// Returns a text that changes when the plugin moves, or binds its socket again.
    pub(super) fn identity(&self) -> String {
        let socket = match self {
            Self::Unix(path) => path.metadata().ok(),
            Self::Tcp(..) => None,
        };
        format!("{self} {:?}", socket.map(|file| (file.ino(), file.mtime(), file.mtime_nsec())))
    }

    async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        Ok(match self {
            Self::Unix(path) => Box::new(UnixStream::connect(path).await?),
            Self::Tcp(address, None) => Box::new(connect_tcp(address).await?),
            Self::Tcp(address, Some(tls)) => {
                let files = SideFiles {
                    authority: tls.authority.clone(),
                    certificate: tls.certificate.clone(),
                    key: tls.key.clone(),
                };
                let config = Arc::new(files.client().map_err(io::Error::other)?);
                let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
                let name = host.to_owned().try_into().map_err(io::Error::other)?;
                let stream = connect_tcp(address).await?;
                Box::new(tokio_rustls::TlsConnector::from(config).connect(name, stream).await?)
            }
        })
    }
}

async fn connect_tcp(address: &str) -> io::Result<TcpStream> {
    let address = address.to_owned();
    let addresses = tokio::task::spawn_blocking(move || isopod_dns::lookup_with_port(&address));
    TcpStream::connect(addresses.await??.as_slice()).await
}

/// A connection of any kind.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The error field that any response may have.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Refusal {
    err: Option<String>,
}

/// Reads JSON as Go does, where `null` leaves a document or a field at its default.
pub(super) fn parse_like_go<T: DeserializeOwned + Default>(bytes: &[u8]) -> serde_json::Result<T> {
    fn remove_nulls(value: &mut Value) {
        match value {
            Value::Object(fields) => {
                fields.retain(|_, field| !field.is_null());
                fields.values_mut().for_each(remove_nulls);
            }
            Value::Array(items) => {
                items.retain(|item| !item.is_null());
                items.iter_mut().for_each(remove_nulls);
            }
            _ => {}
        }
    }

    let mut answer: Value = serde_json::from_slice(bytes)?;
    remove_nulls(&mut answer);
    Ok(serde_json::from_value::<Option<T>>(answer)?.unwrap_or_default())
}

impl Plugin {
    /// Checks that it accepts connections.
    pub(super) async fn probe(&self) -> Result<()> {
        let connected = tokio::time::timeout(super::START_TIMEOUT, self.address.connect()).await;
        let connected = connected.unwrap_or_else(|elapsed| Err(elapsed.into()));
        connected.map(drop).map_err(|error| self.unavailable().because(error))
    }

    fn unavailable(&self) -> Error {
        Error::new(ErrorKind::Unavailable, format_args!("plugin {} at {}", self.name, self.address))
    }

    /// Asks for something. What the plugin itself refuses is an error with its words.
    pub(super) async fn call<T: DeserializeOwned + Default>(
        &self,
        method: &str,
        arguments: &impl Serialize,
    ) -> Result<T> {
        let failed =
            |source: Box<dyn std::error::Error + Send + Sync>| self.unavailable().because(source);
        let body = serde_json::to_vec(arguments).expect("plain data");
        let body = if body == b"null" { Vec::new() } else { body };
        let timeout = match self.sandbox.as_ref().map(|sandbox| sandbox.plugin.timeout_s) {
            None | Some(0) => RESPONSE_TIMEOUT,
            Some(seconds) => Duration::from_secs(seconds.into()),
        };
        let answer = tokio::time::timeout(timeout, self.exchange(method, body))
            .await
            .map_err(|_| failed("no response".into()))?;
        let (status, bytes) = answer.map_err(|error| failed(Box::new(error)))?;

        let bytes = super::KEYS.respell(&bytes);
        let refusal: Option<Refusal> = serde_json::from_slice(&bytes).ok();
        if let Some(message) = refusal.and_then(|one| one.err).filter(|text| !text.is_empty()) {
            return Err(Error::internal(format_args!("{}: {method}: {message}", self.name)));
        }
        if status != StatusCode::OK {
            let text: String = String::from_utf8_lossy(&bytes).trim().chars().take(500).collect();
            let kind = match status {
                StatusCode::NOT_FOUND => ErrorKind::NotImplemented,
                _ => ErrorKind::Internal,
            };
            return Err(Error::new(kind, format_args!("{}: {method}: {status} {text}", self.name)));
        }
        parse_like_go(&bytes).map_err(|error| {
            Error::internal(format_args!("{}: {method}: invalid response", self.name))
                .because(error)
        })
    }

    async fn exchange(&self, method: &str, body: Vec<u8>) -> io::Result<(StatusCode, Bytes)> {
        let stream = self.address.connect().await?;
        let mut request = Request::new(Full::new(Bytes::from(body)));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = format!("/{method}").parse().map_err(io::Error::other)?;
        let headers = request.headers_mut();
        headers.insert(header::HOST, HeaderValue::from_static("plugin"));
        headers.insert(header::ACCEPT, HeaderValue::from_static(MEDIA_TYPE));
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));

        let response = http1::exchange(stream, request).await.map_err(io::Error::other)?;
        let status = response.status();
        let body = Limited::new(response.into_body(), LIMIT_BYTES).collect().await;
        Ok((status, body.map_err(io::Error::other)?.to_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plugins::PluginVolume;

    #[test]
    fn null_is_a_default_value() {
        for (answer, name) in [("null\n", ""), (r#"{"Name":"a","Mountpoint":null}"#, "a")] {
            let volume: PluginVolume = parse_like_go(answer.as_bytes()).expect(answer);
            assert_eq!(volume.name, name);
        }
        assert!(parse_like_go::<PluginVolume>(b"<html>").is_err());
    }
}
