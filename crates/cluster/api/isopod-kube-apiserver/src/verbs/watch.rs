//! Watch: initial events, changes, bookmarks and expiry.
//!
//! The stream is the response's body, so it advances only as fast as its client reads.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use isopod_kube_schema::FieldPath;
use isopod_kube_storage::{Event, Object, Page, Range, Watch};
use serde_json::json;
use tokio::time::{Instant, Sleep, sleep};

use super::list::{Reader, resource_version};
use crate::call::Call;
use crate::encode::{Encoder, Response, respond};
use crate::filter::Filter;
use crate::registry::Served;
use crate::request::Query;
use crate::{ApiError, Result, User};

const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// The interval at which a watch of a custom resource checks that its CRD is unchanged.
const REGISTRY_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest life of a watch without `timeoutSeconds`. Up to as much again is added at random.
const DEFAULT_TIMEOUT_S: u64 = 1800;
const TIMEOUT_MAX_S: u64 = 365 * 24 * 3600;
const CHUNK_BYTES: usize = 64 << 10;

struct Watcher {
    reader: Arc<Reader>,
    served: Arc<Served>,
    /// The client, if it is a node. Its watch ends when its certificate is revoked.
    node: Option<User>,
    filter: Filter,
    encoder: Encoder,
    cursor: Watch,
    /// The initial objects that are still to be sent as ADDED.
    initial: std::vec::IntoIter<Arc<Object>>,
    /// The events that were taken from the cursor but not yet sent.
    events: std::vec::IntoIter<Event>,
    /// Whether the bookmark that ends a streaming list is still to be sent.
    owes_initial_bookmark: bool,
    allows_bookmarks: bool,
    next_bookmark: Instant,
    deadline: Instant,
    timer: Pin<Box<Sleep>>,
    /// The server's shutdown. Subscribing for each event would take a lock that all watchers share.
    stopped: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// Whether no event has been encoded yet. Only the first Table has column definitions.
    is_first: bool,
    has_ended: bool,
}

impl Reader {
    pub(super) async fn watch(
        self: &Arc<Self>,
        call: &Call,
        query: &Query,
        encoder: Encoder,
    ) -> Result<Response> {
        let filter = Filter::new(call, query)?;
        let version = resource_version(query)?;
        let send_initial_events = check_options(query)?;
        // Version 0 means any version, so it is no place to start from.
        let start = version.filter(|version| *version > 0);
        let sends_initial = send_initial_events.unwrap_or(start.is_none());
        if sends_initial || start.is_none() {
            self.reach(version).await?;
        }

        let (initial, revision) = if sends_initial {
            let page = self.initial_objects(call, &filter).await?;
            (page.objects, page.revision)
        } else {
            (Vec::new(), start.unwrap_or_else(|| self.objects.storage.revision()))
        };

        let timeout = watch_timeout(query)?;
        let allows_bookmarks = query.boolean("allowWatchBookmarks") == Some(true);
        let mut response = respond(200, encoder.watch_content_type(), "");
        self.metrics.watches.fetch_add(1, Ordering::Relaxed);
        let shutdown = self.shutdown.clone();
        let is_node = call.user.node().is_some() || call.user.addons_node().is_some();
        let watcher = Watcher {
            stopped: Box::pin(async move { shutdown.wait().await }),
            reader: Arc::clone(self),
            served: Arc::clone(&call.served),
            node: is_node.then(|| call.user.clone()),
            filter,
            encoder,
            cursor: self.objects.storage.watch(&call.served.collection, revision),
            initial: initial.into_iter(),
            events: Vec::new().into_iter(),
            owes_initial_bookmark: sends_initial && allows_bookmarks,
            allows_bookmarks,
            next_bookmark: Instant::now() + BOOKMARK_INTERVAL,
            deadline: Instant::now() + timeout,
            timer: Box::pin(sleep(Duration::ZERO)),
            is_first: true,
            has_ended: false,
        };

        let frames = stream::unfold(Box::new(watcher), |mut watcher| async move {
            Some((Ok(Frame::data(watcher.next_chunk().await?)), watcher))
        });
        *response.body_mut() = StreamBody::new(frames).boxed_unsync();
        Ok(response)
    }

    /// Returns the current objects that pass a filter, in the call's version.
    async fn initial_objects(&self, call: &Call, filter: &Filter) -> Result<Page> {
        let mut page = self.objects.storage.list(Range {
            collection: &call.served.collection,
            namespace: &call.namespace,
            ..Range::default()
        })?;

        // If the filter can read stored objects, only those that pass it are converted.
        if filter.needs_conversion() {
            self.converter.convert_stored(&call.served, page.objects.iter_mut().collect()).await?;
        }
        page.objects.retain(|object| filter.matches(object));
        self.converter.convert_stored(&call.served, page.objects.iter_mut().collect()).await?;
        Ok(page)
    }
}

/// Returns the time after which a watch ends.
fn watch_timeout(query: &Query) -> Result<Duration> {
    let timeout_s = match query.integer("timeoutSeconds")? {
        Some(seconds @ 1..) => (seconds as u64).min(TIMEOUT_MAX_S),
        _ => {
            let jitter_s = u64::from_le_bytes(isopod_base::id::random_bytes()) % DEFAULT_TIMEOUT_S;
            DEFAULT_TIMEOUT_S + jitter_s
        }
    };
    Ok(Duration::from_secs(timeout_s))
}

/// Checks the options of a streaming list, and returns `sendInitialEvents`.
fn check_options(query: &Query) -> Result<Option<bool>> {
    let path = FieldPath::new("resourceVersionMatch");
    let error = match (query.boolean("sendInitialEvents"), query.get("resourceVersionMatch")) {
        (sends @ None, "") | (sends @ Some(_), "NotOlderThan") => return Ok(sends),
        (Some(_), _) => path
            .forbidden("sendInitialEvents requires setting resourceVersionMatch to NotOlderThan"),
        (None, _) => path.forbidden(
            "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided",
        ),
    };
    Err(ApiError::invalid_option("ListOptions", error))
}

impl Watcher {
    /// Waits for the next bytes of the response. Returns `None` at the end of the watch.
    async fn next_chunk(&mut self) -> Option<Bytes> {
        let mut out = Vec::new();
        loop {
            if self.node.as_ref().is_some_and(|node| self.reader.epochs.was_revoked_since(node)) {
                return None;
            }
            if out.is_empty()
                && let Some(frame) = self.take_shared_event()
            {
                return Some(frame);
            }
            self.write_pending(&mut out);
            if !out.is_empty() {
                return Some(out.into());
            }
            if self.has_ended {
                return None;
            }
            tokio::select! {
                biased;
                () = &mut self.timer => self.tick(&mut out).await,
                events = self.cursor.next() => match events {
                    Ok(events) => self.events = self.convert(events, &mut out).await.into_iter(),
                    Err(error) => {
                        tracing::debug!(%error, "ending a watch that cannot continue");
                        self.expire(&mut out);
                    }
                },
                () = &mut self.stopped => self.has_ended = true,
            }
        }
    }

    /// Ends the watch with `Expired`, which makes the client list again.
    fn expire(&mut self, out: &mut Vec<u8>) {
        let version = self.cursor.revision();
        let current = self.reader.objects.storage.revision();
        let error = ApiError::expired(format!("too old resource version: {version} ({current})"));
        self.encoder.frame(out, "ERROR", &error.status());
        self.has_ended = true;
    }

    /// Takes the pending event as a frame that watchers share. Returns `None`, and takes nothing,
    /// unless there is exactly one event, it is ADDED or MODIFIED, and the encoding can be shared.
    fn take_shared_event(&mut self) -> Option<Bytes> {
        let [event] = self.events.as_slice() else { return None };
        if event.deleted || !self.filter.matches(&event.object) {
            return None;
        }

        let kind = match &event.previous {
            Some(previous) if self.filter.matches(previous) => "MODIFIED",
            _ => "ADDED",
        };
        let frame = self.encoder.shared_event(kind, &event.object)?;
        self.events.next();
        Some(frame)
    }

    /// Passes events through the conversion webhook, if there is one. A failure ends the watch.
    async fn convert(&mut self, mut events: Vec<Event>, out: &mut Vec<u8>) -> Vec<Event> {
        if self.served.conversion.is_none() {
            return events;
        }
        let objects = events
            .iter_mut()
            .flat_map(|event| event.previous.iter_mut().chain([&mut event.object]))
            .collect();
        if let Err(error) =
            Box::pin(self.reader.converter.convert_stored(&self.served, objects)).await
        {
            self.encoder.frame(out, "ERROR", &error.status());
            self.has_ended = true;
            self.allows_bookmarks = false;
            events = Vec::new();
        }
        events
    }

    /// Writes initial objects and events until there are no more or the chunk is full.
    fn write_pending(&mut self, out: &mut Vec<u8>) {
        while out.len() < CHUNK_BYTES {
            if let Some(object) = self.initial.next() {
                self.write(out, "ADDED", &object);
            } else if std::mem::take(&mut self.owes_initial_bookmark) {
                let version = self.cursor.revision().to_string();
                let annotations = json!({"k8s.io/initial-events-end": "true"});
                let metadata = json!({"resourceVersion": version, "annotations": annotations});
                self.encoder.bookmark(out, metadata);
            } else if let Some(event) = self.events.next() {
                self.write_event(out, &event);
            } else {
                break;
            }
        }
    }

    /// An object that enters or leaves the selection is ADDED or DELETED.
    fn write_event(&mut self, out: &mut Vec<u8>, event: &Event) {
        let previous = event.previous.as_ref().filter(|previous| self.filter.matches(previous));
        match (previous, !event.deleted && self.filter.matches(&event.object)) {
            (None, false) => {}
            (None, true) => self.write(out, "ADDED", &event.object),
            (Some(_), true) => self.write(out, "MODIFIED", &event.object),
            (Some(_), false) if event.deleted => self.write(out, "DELETED", &event.object),
            (Some(previous), false) => {
                self.write(out, "DELETED", &previous.at_revision(event.object.revision))
            }
        }
    }

    fn write(&mut self, out: &mut Vec<u8>, kind: &str, object: &Object) {
        self.encoder.event(out, kind, object, std::mem::take(&mut self.is_first));
    }

    /// Handles the timer: bookmarks, the deadline, and a CRD that changed.
    async fn tick(&mut self, out: &mut Vec<u8>) {
        let now = Instant::now();
        self.has_ended =
            now >= self.deadline || !self.reader.objects.registry.contains(&self.served);
        if self.has_ended || now >= self.next_bookmark {
            self.next_bookmark = now + BOOKMARK_INTERVAL;
            // Polling moves the cursor past the revisions of other collections. If it fails, the
            // cursor has expired: it gets no bookmark, and its next read reports the error.
            if let Ok(events) = self.cursor.poll() {
                let events = self.convert(events, out).await;
                events.iter().for_each(|event| self.write_event(out, event));
                if self.allows_bookmarks {
                    self.encoder.bookmark(
                        out,
                        json!({"resourceVersion": self.cursor.revision().to_string()}),
                    );
                }
            }
        }

        let registry_check =
            if self.served.builtin.is_some() { self.deadline } else { now + REGISTRY_INTERVAL };
        self.timer.as_mut().reset(self.deadline.min(self.next_bookmark).min(registry_check));
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.reader.metrics.watches.fetch_sub(1, Ordering::Relaxed);
    }
}
