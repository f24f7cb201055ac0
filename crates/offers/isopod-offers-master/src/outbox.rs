//! The open streams, and the effects that wait for the next batch.
//!
//! An event for somebody who has no stream is dropped. One that must arrive is stored and repeated.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::messages::{ExecutorEvent, OffersEvent, OperatorEvent, SchedulerEvent, envelope};
use crate::{Effect, Request};

/// The time after which a request without a result is made again.
const REPEAT_MS: i64 = 2000;

/// The reader of a stream.
#[derive(Debug, Clone)]
pub(crate) enum Subscriber {
    /// The scheduler of the framework with this ID.
    Scheduler(String),
    /// The executor of the workload with this name.
    Executor(String),
    Operator,
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    effects: Vec<Effect>,
    subscribers: HashMap<String, Subscriber>,
    /// The stream of each framework.
    schedulers: BTreeMap<String, String>,
    /// The stream of each workload.
    executors: HashMap<String, String>,
    operators: BTreeSet<String>,
    /// The last request of each kind about each object, with its time.
    requests: HashMap<String, (Request, i64)>,
}

impl Outbox {
    /// Gives a subscriber a stream, and ends the one that it had.
    pub(crate) fn open(&mut self, stream: &str, subscriber: Subscriber) {
        match &subscriber {
            Subscriber::Scheduler(framework) => {
                self.close_scheduler(framework);
                self.schedulers.insert(framework.clone(), stream.to_owned());
            }
            Subscriber::Executor(workload) => {
                self.close_executor(workload);
                self.executors.insert(workload.clone(), stream.to_owned());
            }
            Subscriber::Operator => drop(self.operators.insert(stream.to_owned())),
        }
        self.subscribers.insert(stream.to_owned(), subscriber);
    }

    /// Forgets a stream that has ended, and returns its reader.
    pub(crate) fn forget(&mut self, stream: &str) -> Option<Subscriber> {
        let subscriber = self.subscribers.remove(stream)?;
        match &subscriber {
            Subscriber::Scheduler(framework) => drop(self.schedulers.remove(framework)),
            Subscriber::Executor(workload) => drop(self.executors.remove(workload)),
            Subscriber::Operator => drop(self.operators.remove(stream)),
        }
        Some(subscriber)
    }

    pub(crate) fn close_scheduler(&mut self, framework: &str) {
        if let Some(stream) = self.schedulers.get(framework).cloned() {
            self.close(stream);
        }
    }

    pub(crate) fn close_executor(&mut self, workload: &str) {
        if let Some(stream) = self.executors.get(workload).cloned() {
            self.close(stream);
        }
    }

    fn close(&mut self, stream: String) {
        self.forget(&stream);
        self.effects.push(Effect::Close(stream));
    }

    /// Answers a subscription with one event, and ends its stream.
    pub(crate) fn turn_away(&mut self, stream: &str, event: &SchedulerEvent<'_>) {
        self.effects.push(Effect::Send(stream.to_owned(), envelope(event)));
        self.close(stream.to_owned());
    }

    pub(crate) fn scheduler_stream(&self, framework: &str) -> Option<&str> {
        self.schedulers.get(framework).map(String::as_str)
    }

    pub(crate) fn has_scheduler(&self, framework: &str) -> bool {
        self.schedulers.contains_key(framework)
    }

    pub(crate) fn has_executor(&self, workload: &str) -> bool {
        self.executors.contains_key(workload)
    }

    fn has_operators(&self) -> bool {
        !self.operators.is_empty()
    }

    pub(crate) fn tell_scheduler(&mut self, framework: &str, event: &SchedulerEvent<'_>) {
        if let Some(stream) = self.schedulers.get(framework) {
            self.effects.push(Effect::Send(stream.clone(), envelope(event)));
        }
    }

    pub(crate) fn tell_schedulers(&mut self, event: &SchedulerEvent<'_>) {
        let send = |stream: &String| Effect::Send(stream.clone(), envelope(event));
        self.effects.extend(self.schedulers.values().map(send));
    }

    pub(crate) fn send_offers(&mut self, framework: &str, event: &OffersEvent<'_>) {
        if let Some(stream) = self.schedulers.get(framework) {
            let text = serde_json::to_string(event).expect("keys are strings");
            self.effects.push(Effect::SendJson(stream.clone(), text));
        }
    }

    pub(crate) fn tell_executor(&mut self, workload: &str, event: &ExecutorEvent<'_>) {
        if let Some(stream) = self.executors.get(workload) {
            self.effects.push(Effect::Send(stream.clone(), envelope(event)));
        }
    }

    pub(crate) fn tell_operator(&mut self, stream: &str, event: &OperatorEvent<'_>) {
        self.effects.push(Effect::Send(stream.to_owned(), envelope(event)));
    }

    /// Sends every operator an event, which is built only if there is one.
    pub(crate) fn tell_operators<'a>(&mut self, event: impl FnOnce() -> OperatorEvent<'a>) {
        if self.has_operators() {
            let event = envelope(&event());
            let send = |stream: &String| Effect::Send(stream.clone(), event.clone());
            self.effects.extend(self.operators.iter().map(send));
        }
    }

    /// Makes a request, unless the same one was just made.
    pub(crate) fn request(&mut self, request: Request, now: i64) {
        let target = match &request {
            Request::CreatePod { .. } => return self.effects.push(Effect::Request(request)),
            Request::DeletePod(key, _) => format!("delete {key}"),
            Request::PatchPod(key, _) => format!("patch {key}"),
            Request::ResizePod(key, _) => format!("resize {key}"),
            Request::PatchNode(key, _) => format!("node {key}"),
            Request::PatchNamespace(key, _) => format!("namespace {key}"),
            Request::DeleteClaim(key) => format!("claim {key}"),
        };
        if self.requests.get(&target).is_none_or(|(last, _)| *last != request) {
            self.requests.insert(target, (request.clone(), now));
            self.effects.push(Effect::Request(request));
        }
    }

    /// Lets the requests that have had no result be made again.
    pub(crate) fn expire_requests(&mut self, now: i64) {
        self.requests.retain(|_, (_, time)| now < *time + REPEAT_MS);
    }

    pub(crate) fn take(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }
}
