//! The client for synchronous programs. It runs on the calling thread, and must not be used or
//! dropped inside an async runtime.
//!
//! ```no_run
//! use isopod_http::blocking::Client;
//! let client = Client::from_environment()?;
//! let index = client.get("https://example.org/index.json")?.bytes(1 << 20)?;
//! let mut package = client.get("https://example.org/package.apk")?;
//! std::io::copy(&mut package, &mut std::fs::File::create("package.apk")?)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use std::io::{self, Read};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use http::{HeaderMap, StatusCode};
use tokio::runtime::{Builder, Runtime};

use crate::{
    ConfigError, Downgrade, Download, Error, Options, Request, RequestError, RetryPolicy,
    TlsSupport, Url, Verification,
};

/// Sends requests and follows redirects. Clones share connections, also across threads.
#[derive(Debug, Clone)]
pub struct Client {
    inner: Arc<crate::Client>,
    runtime: Arc<Runtime>,
    retry: RetryPolicy,
}

impl Client {
    /// Checks the options. Connects to nothing.
    pub fn new(options: &Options) -> Result<Self, Error> {
        Self::verifying(options, Verification::default())
    }

    /// Like [`Client::new`], with other rules for verifying servers.
    pub fn verifying(options: &Options, verification: Verification) -> Result<Self, Error> {
        Self::driving(crate::Client::new(options)?.with_verification(verification))
    }

    /// Like [`Client::new`], for a program that must be small.
    pub fn with_tls(options: &Options, tls: TlsSupport) -> Result<Self, Error> {
        Self::driving(crate::Client::with_tls(options, tls)?)
    }

    fn driving(inner: crate::Client) -> Result<Self, Error> {
        let runtime =
            Builder::new_current_thread().enable_io().enable_time().build().map_err(|error| {
                ConfigError { what: "HTTP client".to_owned(), reason: error.to_string() }
            })?;
        Ok(Self { inner: Arc::new(inner), runtime: Arc::new(runtime), retry: RetryPolicy::NEVER })
    }

    /// Builds a client with the system's CAs and the environment's proxies, which repeats reads by
    /// the usual policy. The other constructors leave that to the caller.
    pub fn from_environment() -> Result<Self, Error> {
        Ok(Self { retry: RetryPolicy::USUAL, ..Self::new(&Options::from_environment())? })
    }

    /// Begins a download. Any status but 2xx is an [`Error::Status`].
    pub fn get(&self, url: &str) -> Result<Response, Error> {
        self.send(Request::get(url)?)?.error_for_status()
    }

    /// Sends a request and returns the response, whatever its status.
    pub fn send(&self, request: Request) -> Result<Response, Error> {
        let download = |request| self.inner.download(request, Downgrade::Refuse, &self.retry);
        let download = self.runtime.block_on(async {
            // Nothing runs between calls: let pooled connections notice that they were closed.
            for _ in 0..2 {
                tokio::task::yield_now().await;
            }
            match download(request.clone()).await {
                // A server may close an idle connection just as a request is sent on it.
                Err(Error::Request { source: RequestError::Connection(_), .. })
                    if request.method.is_safe() =>
                {
                    download(request).await
                }
                result => result,
            }
        })?;
        Ok(Response { download, pending: Bytes::new(), client: self.clone() })
    }
}

/// A response. [`Read`] yields its body, and fails if that is cut short and cannot be resumed.
#[derive(Debug)]
pub struct Response {
    download: Download,
    pending: Bytes,
    client: Client,
}

impl Response {
    /// Returns the status.
    pub fn status(&self) -> StatusCode {
        self.download.response.status
    }

    /// Returns all headers.
    pub fn headers(&self) -> &HeaderMap {
        &self.download.response.headers
    }

    /// Returns a header's value, if it is there and is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.download.response.header(name)
    }

    /// Returns the length that the server states.
    pub fn content_length(&self) -> Option<u64> {
        self.download.response.content_length()
    }

    /// Returns the URL that responded, after any redirects.
    pub fn url(&self) -> &Url {
        &self.download.response.url
    }

    /// Turns any status but 2xx into an error.
    pub fn error_for_status(mut self) -> Result<Self, Error> {
        self.download.response = self.download.response.error_for_status()?;
        Ok(self)
    }

    /// Reads the rest of the body, which may be at most `limit_bytes` long.
    pub fn bytes(mut self, limit_bytes: usize) -> Result<Vec<u8>, Error> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk()? {
            if body.len() + chunk.len() > limit_bytes {
                return Err(Error::TooLarge { url: self.url().without_query(), limit_bytes });
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    /// Returns the next bytes of the body, or `None` at its end.
    pub fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        if !self.pending.is_empty() {
            return Ok(Some(std::mem::take(&mut self.pending)));
        }
        self.client.runtime.block_on(self.download.chunk(&self.client.inner))
    }
}

impl Read for Response {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let chunk = self.chunk();
        let chunk = chunk.map_err(|error| io::Error::other(isopod_base::chain(&error).to_string()));
        self.pending = chunk?.unwrap_or_default();
        let length = buffer.len().min(self.pending.len());
        self.pending.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
