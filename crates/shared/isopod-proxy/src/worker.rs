//! The proxy in a confined worker process, and the parent's handle on that worker.
//!
//! A message that needs an answer comes with a socket. The worker writes little-endian `u64` numbers
//! to that socket, and the parent knows their count in advance. So the parent needs no parser that a
//! compromised worker could attack.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use isopod_confine::{Channel, Launch, Worker};
use isopod_http::listener::Listener;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::task::JoinSet;

use crate::failing_paths::{FailingPath, REQUEST_BYTES_MAX};
use crate::health::{Fault, Health, Limit, RouteHealth};
use crate::parent::TrafficTotals;
use crate::{Config, PROBE_TIMEOUT, Probe, Proxy, Route, Traffic, admission, traffic};

/// The time that downloads and WebSockets get once the parent has gone.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3600);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// The numbers that describe a route: its requests, its errors and its last fault; and the failures,
/// the requests and the text of a failing path. The text is padded with zeros.
const ROUTE_NUMBERS: usize = 5 + REQUEST_BYTES_MAX / size_of::<u64>();

/// The service on a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Port {
    /// Routes, without TLS.
    Http,
    /// Routes, with TLS.
    Https,
    /// Prometheus metrics.
    Metrics,
}

#[derive(Serialize, Deserialize)]
enum Message<'a> {
    Configure(Cow<'a, Config>),
    /// Serves a port. The listening socket is attached.
    Listen(Port),
    /// Sets the access log. The file is attached.
    AccessLog,
    /// Asks for the health. The answer is a flag for each of [`Limit::ALL`], and then
    /// [`ROUTE_NUMBERS`] numbers for each route.
    Health,
    /// Takes the counts of responses. The answer is [`traffic::NUMBERS`] numbers for each route.
    Traffic,
    /// Probes a backend, once the parent writes a byte to the attached socket. The answer is an HTTP
    /// status and the code of a [`Fault`]. Whichever of the two does not apply is zero.
    Probe(Probe),
}

/// The parent's handle on a proxy. The worker is started when it is needed, also after a crash.
#[derive(Debug)]
pub struct Supervisor {
    launch: Launch,
    running: Option<Running>,
    /// The counts that were taken from the worker and not yet from here. `None` until someone asks.
    traffic: Option<BTreeMap<(String, String), Traffic>>,
    /// The sums of all counts, for a reader that may miss a report.
    totals: BTreeMap<(String, String), Traffic>,
}

#[derive(Debug)]
struct Running {
    worker: Worker,
    config: Config,
    ports: BTreeSet<Port>,
    /// The inode of the access log.
    access_log: Option<u64>,
}

impl Supervisor {
    /// Creates a handle without a worker. If `launch` starts a process, that process must call
    /// [`run_worker`].
    pub fn new(launch: Launch) -> Self {
        Self { launch, running: None, traffic: None, totals: BTreeMap::new() }
    }

    /// Puts a configuration into effect.
    pub async fn configure(&mut self, mut config: Config) -> io::Result<()> {
        if self.launch != Launch::Task {
            config.connections_max.get_or_insert_with(admission::worker_limit);
        }
        // The counts of a route would go with it, and its last failures matter most.
        let hosts = |config: &Config| Vec::from_iter(config.routes.iter().map(traffic_key));
        if self.traffic.is_some()
            && self.running.as_ref().is_some_and(|running| hosts(&running.config) != hosts(&config))
            && let Err(error) = self.gather_traffic().await
        {
            tracing::debug!(%error, "cannot read the counts of the old routes");
        }

        let mut running = match self.running.take() {
            Some(running) => running,
            None => Running {
                // The closure serves only a worker that runs as a task, and gives it one thread.
                worker: Worker::start(self.launch, |channel| serve(channel, 1)).await?,
                config: Config::default(),
                ports: BTreeSet::new(),
                access_log: None,
            },
        };
        if running.config != config {
            running.worker.call(&Message::Configure(Cow::Borrowed(&config)), &[]).await?;
            running.config = config;
        }
        self.running = Some(running);
        Ok(())
    }

    /// Passes a listening socket to the configured worker. The caller keeps it open from worker to
    /// worker.
    pub async fn share(&mut self, port: Port, socket: BorrowedFd<'_>) -> io::Result<()> {
        let running = self.running()?;
        if !running.ports.contains(&port) {
            running.worker.call(&Message::Listen(port), &[socket]).await?;
            running.ports.insert(port);
        }
        Ok(())
    }

    /// Gives the worker its access log, unless it has this file already.
    pub async fn share_access_log(&mut self, file: &File) -> io::Result<()> {
        let inode = Some(rustix::fs::fstat(file)?.st_ino);
        let running = self.running()?;
        if running.access_log != inode {
            running.worker.call(&Message::AccessLog, &[file.as_fd()]).await?;
            running.access_log = inode;
        }
        Ok(())
    }

    /// Returns the recent health of the configured routes.
    pub async fn health(&mut self) -> io::Result<Health> {
        let count = Limit::ALL.len() + ROUTE_NUMBERS * self.running()?.config.routes.len();
        let stream = self.ask(&Message::Health).await?;
        let numbers = read_numbers(stream, count, ANSWER_TIMEOUT).await?;

        let (flags, routes) = numbers.split_at(Limit::ALL.len());
        let reached = Limit::ALL.into_iter().zip(flags).filter(|(_, flag)| **flag != 0);
        Ok(Health {
            routes: routes.as_chunks().0.iter().map(decode_route).collect(),
            limits: reached.map(|(limit, _)| limit).collect(),
        })
    }

    /// Returns the responses since the last call, by the name and the host of their route.
    pub async fn take_traffic(&mut self) -> io::Result<BTreeMap<(String, String), Traffic>> {
        if self.running.is_some() {
            self.gather_traffic().await?;
        }
        Ok(self.traffic.replace(BTreeMap::new()).unwrap_or_default())
    }

    /// Returns the responses of each route since this handle was made. A worker that gives no counts
    /// keeps them for the next call.
    pub async fn total_traffic(&mut self) -> TrafficTotals {
        if self.running.is_some()
            && let Err(error) = self.gather_traffic().await
        {
            tracing::debug!(%error, "cannot read the counts of responses");
        }
        let routes = self.totals.iter().map(|(key, traffic)| (key.clone(), *traffic));
        TrafficTotals { counter: std::process::id(), routes: routes.collect() }
    }

    async fn gather_traffic(&mut self) -> io::Result<()> {
        let keys = Vec::from_iter(self.running()?.config.routes.iter().map(traffic_key));
        let stream = self.ask(&Message::Traffic).await?;
        let numbers = read_numbers(stream, traffic::NUMBERS * keys.len(), ANSWER_TIMEOUT).await?;

        let traffic = self.traffic.get_or_insert_default();
        let present = BTreeSet::from_iter(&keys);
        self.totals.retain(|key, _| present.contains(key));
        for (key, numbers) in keys.into_iter().zip(numbers.as_chunks().0) {
            if numbers.iter().any(|number| *number > 0) {
                let new = Traffic::of(*numbers);
                traffic.entry(key.clone()).or_default().add(&new);
                self.totals.entry(key).or_default().add(&new);
            }
        }
        Ok(())
    }

    /// Prepares a probe, and returns a future of its HTTP status or its fault. The worker sends the
    /// probe's request only when the future is first polled.
    pub async fn probe(
        &mut self,
        probe: Probe,
    ) -> io::Result<impl Future<Output = io::Result<Result<u16, Fault>>> + use<>> {
        let mut stream = self.ask(&Message::Probe(probe)).await?;
        Ok(async move {
            stream.write_u8(0).await?;
            let numbers = read_numbers(stream, 2, PROBE_TIMEOUT + ANSWER_TIMEOUT).await?;
            // Only a faulty worker sends a larger number, which must not pass for a valid status.
            let status = u16::try_from(numbers[0]).unwrap_or(u16::MAX);
            Ok(Fault::from_code(numbers[1]).map_or(Ok(status), Err))
        })
    }

    /// Sends a question, and returns the socket of its answer.
    async fn ask(&mut self, question: &Message<'_>) -> io::Result<UnixStream> {
        let (own, other) = UnixStream::pair()?;
        self.running()?.worker.call(question, &[other.as_fd()]).await?;
        Ok(own)
    }

    fn running(&mut self) -> io::Result<&mut Running> {
        self.running.as_mut().ok_or_else(|| io::Error::other("the proxy has ended"))
    }

    /// Returns whether the worker has a port.
    pub fn is_listening(&self, port: Port) -> bool {
        self.running.as_ref().is_some_and(|running| running.ports.contains(&port))
    }

    /// Closes the ports. The worker finishes its requests and ends.
    pub fn stop(&mut self) {
        self.running = None;
    }

    /// Waits until the worker has crashed. The caller then configures it again. Cancel safe.
    pub async fn crashed(&mut self) {
        match &mut self.running {
            Some(running) => running.worker.ended().await,
            None => std::future::pending().await,
        }
        self.running = None;
        tracing::warn!("the proxy's worker ended; starting it again");
    }
}

fn traffic_key(route: &Route) -> (String, String) {
    (route.name.clone(), route.host.clone())
}

/// Confines this process, which must have one thread, and serves the parent on standard input.
pub fn run_worker() -> io::Result<()> {
    isopod_confine::run_worker("the proxy", serve)
}

async fn serve(mut channel: Channel, threads: usize) -> io::Result<()> {
    let proxy = Proxy::with_threads(threads)?;
    tokio::spawn(release_memory());
    let mut listeners = JoinSet::new();
    while let Some(message) = channel.receive::<Message<'static>>().await? {
        match message {
            Message::Configure(config) => proxy.configure(config.into_owned()),
            Message::Listen(port) => {
                let tls = (port == Port::Https).then(|| proxy.tls());
                let listener = Listener::from_socket(channel.take_descriptor()?.into(), tls)?;
                tracing::debug!(?port, address = %listener.address(), "the proxy is listening");
                match port {
                    Port::Metrics => listeners.spawn(Arc::clone(&proxy).serve_metrics(listener)),
                    Port::Http | Port::Https => listeners.spawn(Arc::clone(&proxy).serve(listener)),
                };
            }
            Message::AccessLog => proxy.set_access_log(channel.take_descriptor()?.into()),
            Message::Health => {
                let stream = UnixStream::from_std(channel.take_descriptor()?.into())?;
                // If the write fails, the parent has stopped waiting or reports the missing answer.
                tokio::spawn(write_numbers(stream, health_numbers(&proxy.health())));
            }
            Message::Traffic => {
                let stream = UnixStream::from_std(channel.take_descriptor()?.into())?;
                tokio::spawn(write_numbers(stream, proxy.take_traffic()));
            }
            Message::Probe(probe) => {
                let stream = UnixStream::from_std(channel.take_descriptor()?.into())?;
                // As above, an error of the socket is for the parent to report.
                tokio::spawn(answer_probe(Arc::clone(&proxy), probe, stream));
            }
        }
        // This fails if the parent has just exited. The open requests must still be drained.
        if channel.acknowledge().await.is_err() {
            break;
        }
    }

    // The ports close first, so that the next worker can have them.
    listeners.shutdown().await;
    if tokio::time::timeout(DRAIN_TIMEOUT, proxy.drain()).await.is_err() {
        tracing::warn!("the proxy's old worker cuts off connections that are open after an hour");
    }
    Ok(())
}

/// Gives the pages of closed connections and finished requests back to the system. The C library
/// would keep a burst's memory for good, wherever one allocation outlives it.
async fn release_memory() {
    const PAUSE: Duration = Duration::from_secs(20);
    loop {
        tokio::time::sleep(PAUSE).await;
        isopod_sys::allocator::trim_heap();
    }
}

/// Waits for the parent's signal, runs a probe, and writes the answer to [`Message::Probe`].
async fn answer_probe(proxy: Arc<Proxy>, probe: Probe, mut stream: UnixStream) -> io::Result<()> {
    stream.read_u8().await?;
    let outcome = proxy.probe(&probe).await;
    let status = outcome.as_ref().map_or(0, StatusCode::as_u16);
    write_numbers(stream, vec![status.into(), Fault::to_code(outcome.err())]).await
}

/// Encodes the answer to [`Message::Health`].
fn health_numbers(health: &Health) -> Vec<u64> {
    let flags = Limit::ALL.iter().map(|limit| health.limits.contains(limit).into());
    flags.chain(health.routes.iter().flat_map(encode_route)).collect()
}

fn encode_route(route: &RouteHealth) -> [u64; ROUTE_NUMBERS] {
    let mut numbers = [0; ROUTE_NUMBERS];
    numbers[..3].copy_from_slice(&[route.requests, route.errors, Fault::to_code(route.last_fault)]);
    let Some(FailingPath { request, failures, requests }) = &route.failing_path else {
        return numbers;
    };

    numbers[3..5].copy_from_slice(&[*failures, *requests]);
    let mut text = request.clone().into_bytes();
    text.resize(REQUEST_BYTES_MAX, 0);
    for (number, bytes) in numbers[5..].iter_mut().zip(text.as_chunks().0) {
        *number = u64::from_le_bytes(*bytes);
    }
    numbers
}

fn decode_route(numbers: &[u64; ROUTE_NUMBERS]) -> RouteHealth {
    let [requests, errors, fault, path_failures, path_requests, text @ ..] = *numbers;
    let failing_path = (path_failures > 0).then(|| {
        let bytes = text.into_iter().flat_map(u64::to_le_bytes).take_while(|byte| *byte != 0);
        // A visitor has chosen the text, and it ends up in alerts and terminals.
        let printable = |byte| if matches!(byte, b' '..=b'~') { char::from(byte) } else { '?' };
        let request = bytes.map(printable).collect();
        FailingPath { request, failures: path_failures, requests: path_requests }
    });
    RouteHealth { requests, errors, last_fault: Fault::from_code(fault), failing_path }
}

async fn write_numbers(mut stream: UnixStream, numbers: Vec<u64>) -> io::Result<()> {
    stream.write_all(&Vec::from_iter(numbers.into_iter().flat_map(u64::to_le_bytes))).await
}

async fn read_numbers(
    mut stream: UnixStream,
    count: usize,
    limit: Duration,
) -> io::Result<Vec<u64>> {
    let mut bytes = vec![0; count * size_of::<u64>()];
    tokio::time::timeout(limit, stream.read_exact(&mut bytes)).await??;
    Ok(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_path_reaches_the_parent_as_printable_text() {
        let health = |request: Option<&str>| RouteHealth {
            requests: 100,
            errors: 20,
            last_fault: Some(Fault::Timeout),
            failing_path: request.map(|it| FailingPath {
                request: it.into(),
                failures: 5,
                requests: 7,
            }),
        };
        let longest = "x".repeat(REQUEST_BYTES_MAX);
        for (sent, received) in [
            (None, None),
            (Some("GET /checkout"), Some("GET /checkout")),
            (Some(longest.as_str()), Some(longest.as_str())),
            (Some("GET /\x1b[2J\n"), Some("GET /?[2J?")),
        ] {
            assert_eq!(decode_route(&encode_route(&health(sent))), health(received));
        }
    }
}
