//! The loop that connects calls, watches, the store and the master's state machine.
//!
//! Nothing leaves before the records that it depends on are stored. Input that arrives during a
//! write joins the next batch.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_client::{Client, Event, Key, Object, Query, Resource, Update, reflect};
use isopod_offers_master::{
    Batch, Creation, Effect, HEARTBEAT_SECONDS, Master, Refusal, Reply, Settings,
};
use isopod_offers_wire::{Encoding, Message};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, interval_at, sleep_until};

use crate::frontend::Frontend;
use crate::requests::Requester;
use crate::store::Store;
use crate::stream::Sink;
use crate::{Error, lock};

const INPUTS_MAX: usize = 256;

type Answer = Result<Reply, Refusal>;
pub(crate) type Handle = Box<dyn FnOnce(&mut Master) -> Answer + Send>;

/// A checked call.
pub(crate) struct Call {
    pub(crate) handle: Handle,
    /// Takes the events, if the call is a subscription.
    pub(crate) sink: Sink,
    pub(crate) reply: oneshot::Sender<Answer>,
}

pub(crate) enum Input {
    Call(Call),
    Disconnected(String),
    Observed(&'static str, Update),
    Created(Key, Creation),
    ClaimDeleted(Key),
}

struct Stream {
    sink: Sink,
    /// The task that waits for the end of its connection.
    watcher: AbortHandle,
}

struct Driver {
    master: Master,
    inbox: mpsc::UnboundedSender<Input>,
    requester: Requester,
    /// Watches and requests, which end with the leadership.
    tasks: JoinSet<()>,
    streams: HashMap<String, Stream>,
    /// The answers that wait for the next batch.
    answers: Vec<(oneshot::Sender<Answer>, Answer)>,
    unlisted: HashSet<&'static str>,
}

/// Runs the master until the future is dropped, or until a newer master has written to the store.
pub(crate) async fn lead(
    client: &Client,
    settings: Settings,
    prefers_host_network: bool,
    frontend: &Frontend,
) -> Result<(), Error> {
    let (store, records) = Store::open(client).await;
    let start = Instant::now();
    let start_ms = (Timestamp::now().nanos() / 1_000_000) as i64;
    let mut master = Master::new(settings, isopod_base::id::random_bytes(), start_ms);
    if prefers_host_network {
        master.prefer_host_network();
    }
    for (name, bytes) in records {
        master.restore(&bytes).map_err(|source| Error::Record { name, source })?;
    }
    master.finish_restore();

    let (inbox, mut inputs) = mpsc::unbounded_channel();
    let mut driver = Driver::start(master, client, inbox.clone());
    while !driver.unlisted.is_empty() {
        driver.take(inputs.recv().await.expect("the driver holds a sender"));
    }
    tracing::info!("this Mesos master leads");
    *lock(&frontend.inbox) = Some(inbox);

    let period = Duration::from_secs(HEARTBEAT_SECONDS);
    let mut heartbeats = interval_at(start + period, period);
    let mut arrived = Vec::new();
    loop {
        driver.master.advance(start_ms + start.elapsed().as_millis() as i64);
        arrived.drain(..).for_each(|input| driver.take(input));
        let Batch { puts, deletes, effects } = driver.master.poll();
        if store.write(puts, deletes).await.is_err() {
            return Ok(());
        }
        driver.release(effects);
        let pause = Duration::from_millis((driver.master.next_deadline() - start_ms).max(0) as u64);
        tokio::select! {
            _ = inputs.recv_many(&mut arrived, INPUTS_MAX) => {}
            _ = heartbeats.tick() => driver.send_heartbeats(),
            () = sleep_until(start + pause) => {}
        }
    }
}

impl Driver {
    fn start(master: Master, client: &Client, inbox: mpsc::UnboundedSender<Input>) -> Self {
        let mut tasks = JoinSet::new();
        for kind in Master::KINDS {
            let resource = Resource::of_kind("v1", kind).expect("a core kind");
            let inbox = inbox.clone();
            let sink = move |update| drop(inbox.send(Input::Observed(kind, update)));
            tasks.spawn(reflect(client.clone(), resource, Query::default(), trim, sink));
        }
        let requester = Requester::new(client.clone(), inbox.clone());
        Self {
            master,
            inbox,
            requester,
            tasks,
            streams: HashMap::new(),
            answers: Vec::new(),
            unlisted: Master::KINDS.into(),
        }
    }

    fn take(&mut self, input: Input) {
        match input {
            Input::Call(Call { handle, sink, reply }) => {
                let answer = handle(&mut self.master);
                if let Ok(Reply::Stream(id)) = &answer {
                    self.open(id.clone(), sink);
                }
                self.answers.push((reply, answer));
            }
            Input::Disconnected(id) => {
                self.streams.remove(&id);
                self.master.disconnected(&id);
            }
            Input::Observed(kind, Update::Listed(objects, _)) => {
                self.master.observe_list(kind, objects);
                self.unlisted.remove(kind);
            }
            Input::Observed(kind, Update::Watched(Event::Applied(object))) => {
                self.master.observe(kind, object.key(), object)
            }
            Input::Observed(kind, Update::Watched(Event::Deleted(object))) => {
                self.master.observe(kind, object.key(), Value::Null)
            }
            Input::Observed(_, Update::Watched(Event::Bookmark(_))) => {}
            Input::Created(pod, result) => self.master.created(&pod, result),
            Input::ClaimDeleted(claim) => self.master.claim_deleted(&claim),
        }
    }

    fn open(&mut self, id: String, sink: Sink) {
        let closed = sink.closed();
        let inbox = self.inbox.clone();
        let input = Input::Disconnected(id.clone());
        let watcher = self.tasks.spawn(async move {
            closed.await;
            // The inbox is closed once this master has stopped leading.
            inbox.send(input).ok();
        });
        self.streams.insert(id, Stream { sink, watcher });
    }

    /// Answers the calls and carries out the effects of a batch that has been stored.
    fn release(&mut self, effects: Vec<Effect>) {
        self.answers.drain(..).for_each(|(reply, answer)| drop(reply.send(answer)));
        let mut written = HashSet::new();
        for effect in effects {
            match effect {
                Effect::Send(id, event) => {
                    self.streams.get(&id).into_iter().for_each(|stream| stream.sink.send(&event));
                    written.insert(id);
                }
                Effect::SendJson(id, event) => {
                    self.streams
                        .get(&id)
                        .into_iter()
                        .for_each(|stream| stream.sink.send_json(&event));
                    written.insert(id);
                }
                Effect::Close(id) => {
                    let Some(stream) = self.streams.remove(&id) else {
                        continue;
                    };
                    stream.flush();
                    stream.watcher.abort();
                }
                Effect::Request(request) => {
                    self.tasks.spawn(self.requester.clone().carry_out(request));
                }
            }
        }
        written.iter().filter_map(|id| self.streams.get(id)).for_each(Stream::flush);
        while self.tasks.try_join_next().is_some() {}
    }

    /// Executors get none: some take a heartbeat for an error, and their node is on the same host.
    fn send_heartbeats(&self) {
        let streams = self.streams.values().filter(|it| it.sink.message != Message::ExecutorEvent);
        streams.for_each(|stream| stream.sink.send(&heartbeat()));
    }
}

fn heartbeat() -> Value {
    json!({"type": "HEARTBEAT"})
}

impl Stream {
    /// mesoshttp sees an event only once the next record begins, so a heartbeat follows at once.
    fn flush(&self) {
        if (self.sink.message, self.sink.encoding) == (Message::SchedulerEvent, Encoding::Json) {
            self.sink.send(&heartbeat());
        }
    }
}

/// Drops `managedFields`, which is half of an object, while a list is held as JSON.
fn trim(object: &mut Value) {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.remove("managedFields");
    }
}
