//! The access log, and the body that completes a request's line when its response ends.

use std::fs::File;
use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use http::header::{HOST, REFERER, USER_AGENT};
use http::request::Parts;
use hyper::body::{Frame, SizeHint};
use isopod_base::times::Timestamp;
use serde::Serialize;

use crate::admission::OpenRequest;
use crate::clock::milliseconds;
use crate::{Body, Cause};

/// nginx's status for a request that its client gave up before the response.
const CLIENT_GONE: u16 = 499;
const FIELD_CHARACTERS_MAX: usize = 1024;

/// One request. Queries may hold secrets, and are left out.
#[derive(Debug, Serialize)]
pub(crate) struct Entry {
    time: String,
    pub(crate) client: IpAddr,
    method: String,
    host: String,
    path: String,
    protocol: String,
    pub(crate) status: u16,
    /// The body's bytes, as far as they were sent.
    bytes: u64,
    duration_ms: u64,
    pub(crate) route: String,
    pub(crate) backend: Option<SocketAddr>,
    referrer: String,
    user_agent: String,
    pub(crate) error: Option<String>,
}

/// An entry that is written when it is dropped, however its request ends.
pub(crate) struct Record {
    pub(crate) entry: Entry,
    began: Instant,
    file: Option<Arc<File>>,
    /// Whether the process's own log gets a line too.
    is_traced: bool,
}

/// A response's body, which keeps its request open.
pub(crate) struct Delivery {
    pub(crate) body: Body,
    pub(crate) record: Option<Box<Record>>,
    pub(crate) request: OpenRequest,
    /// The span of the request, which the body outlives.
    pub(crate) span: tracing::Span,
}

impl Record {
    pub(crate) fn new(
        head: &Parts,
        client: IpAddr,
        began: Instant,
        file: Option<Arc<File>>,
        is_traced: bool,
    ) -> Box<Self> {
        let shorten = |text: &str| String::from_iter(text.chars().take(FIELD_CHARACTERS_MAX));
        let header = |name| {
            let value = head.headers.get(name).map(http::HeaderValue::as_bytes);
            shorten(&String::from_utf8_lossy(value.unwrap_or_default()))
        };
        let mut referrer = header(REFERER);
        referrer.truncate(referrer.find('?').unwrap_or(referrer.len()));

        let entry = Entry {
            time: Timestamp::now().rfc3339(),
            client,
            method: shorten(head.method.as_str()),
            host: head.uri.host().map_or_else(|| header(HOST), shorten),
            path: shorten(head.uri.path()),
            protocol: format!("{:?}", head.version),
            status: CLIENT_GONE,
            bytes: 0,
            duration_ms: 0,
            route: String::new(),
            backend: None,
            referrer,
            user_agent: header(USER_AGENT),
            error: None,
        };
        Box::new(Self { entry, began, file, is_traced })
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        self.entry.duration_ms = milliseconds(self.began.elapsed());
        if let Some(mut file) = self.file.as_deref() {
            let mut line = serde_json::to_vec(&self.entry).expect("all keys are strings");
            line.push(b'\n');
            // One write to a file in append mode does not mix with those of other threads.
            if let Err(error) = file.write_all(&line) {
                tracing::debug!("cannot write the access log: {error}");
            }
        }

        if self.is_traced {
            let entry = &self.entry;
            tracing::info!(
                client = %entry.client,
                method = entry.method,
                host = entry.host,
                path = entry.path,
                status = entry.status,
                route = entry.route,
                duration_ms = entry.duration_ms,
                bytes = entry.bytes,
                backend = entry.backend.map(tracing::field::display),
                referrer = entry.referrer,
                user_agent = entry.user_agent,
                "request"
            );
        }
    }
}

impl hyper::body::Body for Delivery {
    type Data = Bytes;
    type Error = Cause;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cause>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Err(error)) = &frame {
            tracing::debug!(parent: &self.span, "the response has broken off: {}", isopod_base::chain(&**error));
        }
        match (&mut self.record, &frame) {
            (Some(record), Some(Ok(frame))) => {
                record.entry.bytes += frame.data_ref().map_or(0, Bytes::len) as u64;
            }
            (Some(record), Some(Err(error))) => record.entry.error = Some(error.to_string()),
            _ => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
