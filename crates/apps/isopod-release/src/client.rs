//! The sender of an operation, who gets its messages.

use std::collections::BTreeSet;
use std::sync::Mutex;

use isopod_app::{Message, Transcript};
use isopod_app_service::{Secrets, without_checks};
use isopod_base::lock;
use isopod_compose_executor::{Event, Reporter};

/// The receiver of an operation's messages.
pub trait Audience: Send + Sync {
    /// Takes a message. The operation goes on if nobody reads it.
    fn send(&self, message: &Message);

    /// Reports whether the operation is no longer wanted. That ends it only while it waits.
    fn has_left(&self) -> bool;
}

/// An audience, and what it has been sent.
pub(crate) struct Peer<'a> {
    audience: &'a dyn Audience,
    transcript: Mutex<Transcript>,
    secrets: Mutex<Secrets>,
    /// Those of a fork's production. The fork runs with them, and stores none.
    inherited: Secrets,
}

impl<'a> Peer<'a> {
    pub(crate) fn new(audience: &'a dyn Audience) -> Self {
        Self::of_fork(audience, Secrets::default())
    }

    pub(crate) fn of_fork(audience: &'a dyn Audience, inherited: Secrets) -> Self {
        Self { audience, transcript: Mutex::default(), secrets: Mutex::default(), inherited }
    }

    /// Returns a text that quotes a container, without the stored values.
    pub(crate) fn concealed(&self, text: String) -> String {
        self.inherited.conceal(lock(&self.secrets).conceal(text))
    }

    /// Conceals these values in the output of hooks from now on.
    pub(crate) fn conceal(&self, secrets: Secrets) {
        *lock(&self.secrets) = secrets;
    }

    pub(crate) fn has_left(&self) -> bool {
        self.audience.has_left()
    }

    pub(crate) fn send(&self, message: &Message) {
        match message {
            Message::Progress(text) => lock(&self.transcript).push(text),
            Message::Warning(text) => lock(&self.transcript).push(&format!("warning: {text}\n")),
            _ => {}
        }
        self.audience.send(message);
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
        let mut text = String::from_utf8_lossy(&event.text()).into_owned();
        // A hook's output may hold secrets.
        if matches!(event, Event::Output(_)) {
            text = self.concealed(text);
        } else {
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

/// A fork's worker has its own transcript and secrets, and reports to production's.
impl Audience for Peer<'_> {
    fn send(&self, message: &Message) {
        Peer::send(self, message);
    }

    fn has_left(&self) -> bool {
        Peer::has_left(self)
    }
}

/// Passes an executor's events on.
pub(crate) struct Progress<'a> {
    /// `None` while a plan is only tried, since its warnings come again when it is executed.
    pub(crate) peer: Option<&'a Peer<'a>>,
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
