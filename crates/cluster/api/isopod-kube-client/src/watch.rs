//! The events of a watch.

use serde_json::Value;

use crate::{Body, Error, Object};

/// An event of a watch.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// An object was added or modified.
    Applied(Value),
    /// An object was deleted, or no longer matches the query.
    Deleted(Value),
    /// The watch has reached this object's `resourceVersion`.
    Bookmark(Value),
}

/// An open watch.
pub struct Watch {
    body: Body,
    buffer: Vec<u8>,
    /// The offset in `buffer` of the first unread byte.
    start: usize,
}

impl Watch {
    pub(crate) fn new(body: Body) -> Self {
        Self { body, buffer: Vec::new(), start: 0 }
    }

    /// Returns the next event, or `None` when the server ends the watch. It is cancel safe.
    pub async fn next(&mut self) -> Result<Option<Event>, Error> {
        let mut searched = self.start;
        let end = loop {
            if let Some(at) = self.buffer[searched..].iter().position(|byte| *byte == b'\n') {
                break searched + at;
            }
            self.buffer = self.buffer.split_off(std::mem::take(&mut self.start));
            searched = self.buffer.len();
            let Some(chunk) = self.body.chunk().await? else { return Ok(None) };
            self.buffer.extend_from_slice(&chunk);
        };
        let line = &self.buffer[std::mem::replace(&mut self.start, end + 1)..end];
        let mut event: Value = serde_json::from_slice(line)?;
        let object = event.get_mut("object").map(Value::take).unwrap_or_default();
        match event["type"].text() {
            "ADDED" | "MODIFIED" => Ok(Some(Event::Applied(object))),
            "DELETED" => Ok(Some(Event::Deleted(object))),
            "BOOKMARK" => Ok(Some(Event::Bookmark(object))),
            _ => Err(Error::Status(object)),
        }
    }
}
