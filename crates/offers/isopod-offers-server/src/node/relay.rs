//! Relays the executor API between this node's pods and the leading master.
//!
//! An executor does not notice a failover of the master: its stream stays open while the relay
//! subscribes again for it, and its calls wait here in order.

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use isopod_base::Backoff;
use isopod_base::Cidr;
use isopod_kube_client::{Body, Client, Config, Informer};
use isopod_kube_types::Json;
use isopod_kube_types::core::Node;
use isopod_offers_wire::{Encoding, Message, Records};
use serde_json::{Value, json};
use tokio::sync::{Notify, Semaphore, watch};
use tracing::Instrument;

use super::backlog::{Backlog, CallSummary, EventSummary};
use crate::frontend::{NodeQuery, PEER_HEADER, QUERY_PATH};
use crate::lock;
use crate::stream::{self, Sink};
use crate::web::{self, Exchange, Failure, Response};

pub(super) const EXECUTOR_PATH: &str = "/api/v1/executor";
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const RETRY_TIME: Duration = Duration::from_secs(900);
/// The time after which a call that is still waiting is answered as accepted.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The time for which a question waits for a master. Toil's executor exits if `/state` fails.
const QUERY_TIME: Duration = Duration::from_secs(50);
const WAITING_BYTES_MAX: usize = 32 << 20;

pub(super) struct Relay {
    kubeconfig: Option<PathBuf>,
    nodes: Informer,
    /// The URL of the leading master.
    master: watch::Receiver<Option<String>>,
    client: Mutex<Option<Client>>,
    executors: Mutex<HashMap<IpAddr, Weak<Executor>>>,
}

/// The state of the executor at one address, while it has a stream or waiting calls.
struct Executor {
    address: IpAddr,
    /// Held while a call is forwarded. It is fair, which keeps the calls in order.
    turn: tokio::sync::Mutex<()>,
    waiting_bytes: Arc<Semaphore>,
    /// Ends the current stream when the executor subscribes again.
    superseded: Notify,
    backlog: Mutex<Backlog>,
}

impl Relay {
    pub(super) fn new(
        kubeconfig: Option<PathBuf>,
        nodes: Informer,
        master: watch::Receiver<Option<String>>,
    ) -> Self {
        Self { kubeconfig, nodes, master, client: Mutex::default(), executors: Mutex::default() }
    }

    /// Takes a call of an executor.
    pub(super) async fn route(
        self: Arc<Self>,
        mut exchange: Exchange,
    ) -> Result<Response, Failure> {
        // The master checks the exact address. This keeps other hosts from reaching it at all.
        if self.is_own_pod(exchange.peer) == Some(false) {
            return Err(Failure::new(
                StatusCode::FORBIDDEN,
                "this path serves only the executors of this node",
            ));
        }

        let (call, encoding) = exchange.call(Message::ExecutorCall).await?;
        let executor = self.executor(exchange.peer);
        let summary = CallSummary::of(&call)
            .map_err(|error| Failure::new(StatusCode::BAD_REQUEST, error.to_string()))?;
        let span = summary.span();
        if !summary.is_subscription() {
            return self.forward_in_order(executor, call, summary).instrument(span).await;
        }

        executor.superseded.notify_waiters();
        *lock(&executor.backlog) = summary.subscribe.clone().unwrap_or_default();
        let first = self.forward(&executor, &call).instrument(span.clone()).await?;
        let (sink, events) = stream::channel(Message::ExecutorEvent, encoding, exchange.abort);
        tokio::spawn(async move {
            tokio::select! {
                () = sink.closed() => {}
                () = executor.superseded.notified() => {}
                () = self.follow(&executor, &summary, first, &sink).instrument(span) => {}
            }
        });
        Ok(web::streamed(encoding, events))
    }

    /// Returns whether an address is in the node's pod ranges, or `None` if it has none.
    pub(super) fn is_own_pod(&self, address: IpAddr) -> Option<bool> {
        let nodes = self.nodes.list();
        let Some(Ok(node)) = nodes.first().map(|node| Node::from_json(node)) else {
            return Some(false);
        };
        let ranges = node.spec.pod_cidrs;
        let contains = |range: &String| range.parse::<Cidr>().is_ok_and(|it| it.contains(address));
        (!ranges.is_empty()).then(|| ranges.iter().any(contains))
    }

    fn executor(&self, address: IpAddr) -> Arc<Executor> {
        let mut executors = lock(&self.executors);
        executors.retain(|_, executor| executor.strong_count() > 0);
        executors.get(&address).and_then(Weak::upgrade).unwrap_or_else(|| {
            let executor = Arc::new(Executor {
                address,
                turn: tokio::sync::Mutex::default(),
                waiting_bytes: Arc::new(Semaphore::new(WAITING_BYTES_MAX)),
                superseded: Notify::new(),
                backlog: Mutex::default(),
            });
            executors.insert(address, Arc::downgrade(&executor));
            executor
        })
    }

    async fn forward_in_order(
        self: Arc<Self>,
        executor: Arc<Executor>,
        call: Value,
        summary: CallSummary,
    ) -> Result<Response, Failure> {
        let room = executor
            .waiting_bytes
            .clone()
            .try_acquire_many_owned(call.to_string().len() as u32 + 4096);
        let room = room.map_err(|_| {
            Failure::new(StatusCode::SERVICE_UNAVAILABLE, "too many calls wait for the master")
        })?;

        let forward = async move {
            let _room = room;
            let _turn = executor.turn.lock().await;
            lock(&executor.backlog).add_update(&summary);
            let result = self.forward(&executor, &call).await.map(drop);
            if let Err(Failure(_, error)) = &result {
                // The executor may have been told that its call was accepted.
                tracing::warn!("the master has not taken an executor's call: {error}");
                lock(&executor.backlog).remove_update(&summary);
            }
            result
        };
        let forwarded = tokio::spawn(forward.in_current_span());
        match tokio::time::timeout(ANSWER_TIME, forwarded).await {
            Ok(Ok(Err(failure))) => Err(failure),
            _ => Ok(web::empty(StatusCode::ACCEPTED)),
        }
    }

    /// Returns the master's answer to a question about this node.
    pub(super) async fn ask(&self, query: &NodeQuery) -> Result<Value, Failure> {
        let answer = async {
            let mut body = self.post(QUERY_PATH, HeaderMap::new(), &json!(query)).await?;
            let mut bytes = Vec::new();
            while let Some(chunk) = body.chunk().await.map_err(|_| no_master())? {
                bytes.extend(chunk);
            }
            serde_json::from_slice(&bytes).map_err(|_| no_master())
        };
        tokio::time::timeout(QUERY_TIME, answer).await.map_err(|_| no_master())?
    }

    async fn forward(&self, executor: &Executor, call: &Value) -> Result<Body, Failure> {
        let mut headers = HeaderMap::new();
        headers.insert(
            PEER_HEADER,
            executor.address.to_string().parse().expect("an address is ASCII"),
        );
        self.post(EXECUTOR_PATH, headers, call).await
    }

    /// Sends a call to the leading master, and repeats it until one has taken or refused it.
    async fn post(
        &self,
        path: &str,
        mut headers: HeaderMap,
        call: &Value,
    ) -> Result<Body, Failure> {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(Encoding::Json.media_type()));
        let began = Instant::now();
        let seed = u64::from_ne_bytes(isopod_base::id::random_bytes());
        let mut backoff = Backoff::new(Duration::from_millis(10), RETRY_PAUSE, seed);
        while began.elapsed() < RETRY_TIME {
            if let Some(client) = self.client() {
                match client
                    .request(Method::POST, path, headers.clone(), call.to_string().into())
                    .await
                {
                    Ok(response) => return Ok(response.into_body()),
                    Err(error) => match StatusCode::from_u16(error.code() as u16) {
                        Ok(code) if code.is_client_error() => {
                            return Err(Failure(code, error.to_string()));
                        }
                        Ok(_) => {}
                        Err(_) => {
                            tracing::debug!("cannot relay an executor's call: {error}");
                            // The node's certificate may have been renewed since.
                            *lock(&self.client) = None;
                        }
                    },
                }
            }
            tokio::time::sleep(backoff.next_wait()).await;
        }
        Err(no_master())
    }

    fn client(&self) -> Option<Client> {
        let server = self.master.borrow().clone()?;
        let mut client = lock(&self.client);
        if client.as_ref().is_none_or(|client| client.server() != server) {
            let config = Config {
                server,
                tls_server_name: None,
                ..Config::load(self.kubeconfig.as_deref(), None).ok()?
            };
            *client = Client::new(&config, "isopod-offers").ok();
        }
        client.clone()
    }

    /// Passes events on, and subscribes again whenever the master's stream ends.
    async fn follow(
        &self,
        executor: &Executor,
        subscription: &CallSummary,
        mut body: Body,
        sink: &Sink,
    ) {
        let mut master = self.master.clone();
        let mut is_first = true;
        loop {
            master.mark_unchanged();
            tokio::select! {
                _ = executor.pass_on(&mut body, sink, &mut is_first) => {}
                _ = master.changed() => {}
            }

            let call = subscription.renewed(lock(&executor.backlog).clone());
            let Ok(next) = self.forward(executor, &call).await else {
                return;
            };
            body = next;
        }
    }
}

impl Executor {
    /// Returns when the stream ends or breaks.
    async fn pass_on(&self, body: &mut Body, sink: &Sink, is_first: &mut bool) -> Option<()> {
        let mut records = Records::default();
        loop {
            records.push(&body.chunk().await.ok()??);
            while let Some(record) = records.pop().ok()? {
                let event: Value = serde_json::from_slice(record).ok()?;
                let summary = EventSummary::of(&event).ok()?;
                let is_subscribed = summary.is_subscribed();
                lock(&self.backlog).note(summary);
                if !is_subscribed || std::mem::take(is_first) {
                    sink.send(&event);
                }
            }
        }
    }
}

fn no_master() -> Failure {
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, "the node cannot reach a master")
}
