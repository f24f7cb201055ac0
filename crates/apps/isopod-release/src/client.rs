//! The worker's client, which the engine connects to its standard streams.

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use isopod_app::{Message, Request, Transcript};
use isopod_app_service::without_checks;
use isopod_base::lock;
use isopod_compose_executor::{Event, Reporter};
use serde::Deserialize;

use crate::error::{Error, Result};

/// The client. Standard input ends when it leaves.
#[derive(Default)]
pub(crate) struct Peer {
    has_left: Arc<AtomicBool>,
    transcript: Mutex<Transcript>,
}

impl Peer {
    /// Reads the request, and from then on watches for the end of the input.
    pub(crate) fn receive(&self) -> Result<Request> {
        let mut input = serde_json::Deserializer::from_reader(std::io::stdin());
        let request = Request::deserialize(&mut input).map_err(Error::Request)?;

        let has_left = Arc::clone(&self.has_left);
        std::thread::spawn(move || {
            // A failure to read ends the input as well.
            std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).ok();
            has_left.store(true, Ordering::Relaxed);
        });
        Ok(request)
    }

    pub(crate) fn has_left(&self) -> bool {
        self.has_left.load(Ordering::Relaxed)
    }

    /// Sends a message. The operation goes on if nobody reads it.
    pub(crate) fn send(&self, message: &Message) {
        match message {
            Message::Progress(text) => lock(&self.transcript).push(text),
            Message::Warning(text) => lock(&self.transcript).push(&format!("warning: {text}\n")),
            _ => {}
        }

        let mut line = serde_json::to_vec(message).expect("a message holds only strings");
        line.push(b'\n');
        // A write fails once the engine has gone, which the next request to it reports.
        std::io::stdout().write_all(&line).ok();
    }

    /// Returns the progress and the warnings that were sent since the last call.
    pub(crate) fn take_transcript(&self) -> Transcript {
        std::mem::take(&mut lock(&self.transcript))
    }

    pub(crate) fn note(&self, text: impl std::fmt::Display) {
        self.send(&Message::Progress(format!(" {text}\n")));
    }

    /// Sends a line of progress in Compose's words.
    pub(crate) fn progress(&self, event: Event<'_>) {
        let text = String::from_utf8_lossy(&event.text()).into_owned();
        // A hook's output may hold secrets.
        if !matches!(event, Event::Output(_)) {
            tracing::debug!("{}", text.trim());
        }
        self.send(&Message::Progress(text));
    }

    pub(crate) fn warn(&self, text: impl Into<String>) {
        let text = text.into();
        tracing::warn!("{}", without_checks(&text));
        self.send(&Message::Warning(text));
    }
}

/// Passes an executor's events on.
pub(crate) struct Progress<'a> {
    /// `None` while a plan is only tried, since its warnings come again when it is executed.
    pub(crate) peer: Option<&'a Peer>,
    /// The volumes that the user has agreed to recreate.
    pub(crate) recreate_volumes: &'a BTreeSet<String>,
}

impl Reporter for Progress<'_> {
    fn report(&self, event: Event<'_>) {
        match (self.peer, event) {
            (None, _) => {}
            (Some(peer), Event::Warning(text)) => peer.warn(text),
            (Some(peer), event) => peer.progress(event),
        }
    }

    fn confirm_volume_recreation(&self, name: &str) -> bool {
        self.recreate_volumes.contains(name)
    }
}
