//! Accepts connections and speaks HTTP/1.1 on them, until one is hijacked or begins with HTTP/2.

use crate::api::Api;
use crate::body::Body;
use crate::call::Reply;
use crate::connection::{Accepted, Connection};
use crate::extension::Extension;
use crate::gate::{self, Gate, Pass, Peer};
use crate::hijack::Hijack;
use crate::listen::Listener;
use crate::upgrade::{self, Upgrade};
use http::{HeaderValue, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use isopod_base::lock;
use isopod_engine::Engine;
use std::convert::Infallible;
use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;

/// Connections at once; more wait in the socket's backlog.
const CONNECTIONS: usize = 4096;

/// The timeout for a client to send a request's head.
const HEAD_TIMEOUT: Duration = Duration::from_secs(60);

/// The grace period for requests when the engine is asked to stop.
const GRACE: Duration = Duration::from_secs(2);

/// Serves the API on all listeners, and on the limited sockets that there are, until `stop` is
/// ready; then lets requests finish.
pub async fn serve(
    engine: Arc<Engine>,
    listeners: Vec<Listener>,
    extensions: &'static [Extension],
    stop: impl Future<Output = ()> + Send,
) {
    run(Api::new(engine, extensions, None), listeners, stop).await;
}

pub(crate) async fn run(api: Api, listeners: Vec<Listener>, stop: impl Future<Output = ()> + Send) {
    let api = Arc::new(api);
    if let Some(delegation) = &api.delegation {
        delegation.resume(&api).await;
    }
    api.workers.site.note_listeners(&listeners);
    // Limited sockets come first, so that they exist once the engine answers.
    gate::open_all(&api);
    for listener in listeners {
        api.doors.open(&api, listener, None);
    }
    crate::apps::resume(&api);
    let proxy = tokio::spawn(crate::proxy::supervise(Arc::clone(&api)));
    let jobs = tokio::spawn(crate::jobs::supervise(Arc::clone(&api)));
    stop.await;
    jobs.abort();
    proxy.abort();
    if tokio::time::timeout(GRACE, api.doors.close()).await.is_err() {
        tracing::info!("stopping with requests in flight");
    }
}

/// Everything that clients connect to.
#[derive(Debug)]
pub(crate) struct Doors {
    places: Arc<Semaphore>,
    stopping: watch::Sender<bool>,
    accepting: Mutex<JoinSet<()>>,
}

impl Default for Doors {
    fn default() -> Self {
        Self {
            places: Arc::new(Semaphore::new(CONNECTIONS)),
            stopping: watch::Sender::new(false),
            accepting: Mutex::default(),
        }
    }
}

impl Doors {
    /// Lets clients in, past a gate if there is one.
    pub(crate) fn open(&self, api: &Arc<Api>, listener: Listener, gate: Option<Arc<Gate>>) {
        let visitor = Visitor { api: api.clone(), stopped: self.stopping.subscribe(), gate };
        let mut accepting = self.lock();
        while accepting.try_join_next().is_some() {}
        accepting.spawn(accept(listener, visitor, self.places.clone()));
    }

    /// Lets nobody in any more and waits for requests to finish.
    async fn close(&self) {
        // This fails if nothing listens any more.
        let _ = self.stopping.send(true);
        let mut accepting = std::mem::take(&mut *self.lock());
        while accepting.join_next().await.is_some() {}
        // The semaphore is never closed.
        let _ = self.places.acquire_many(CONNECTIONS as u32).await;
    }

    fn lock(&self) -> MutexGuard<'_, JoinSet<()>> {
        lock(&self.accepting)
    }
}

/// The context of one connection.
#[derive(Clone)]
struct Visitor {
    api: Arc<Api>,
    stopped: watch::Receiver<bool>,
    gate: Option<Arc<Gate>>,
}

impl Visitor {
    /// Waits until the gate is shut, for ever if there is none.
    async fn shut_out(gate: Option<Arc<Gate>>) {
        match gate {
            Some(gate) => gate.shut().await,
            None => std::future::pending().await,
        }
    }
}

/// Accepts clients. Sockets that come and go share one limit, which `serve_until` cannot do.
async fn accept(listener: Listener, visitor: Visitor, places: Arc<Semaphore>) {
    let mut stopped = visitor.stopped.clone();
    let mut shut = pin!(Visitor::shut_out(visitor.gate.clone()));
    loop {
        let place = places.clone().acquire_owned().await.expect("the semaphore is never closed");
        let accepted = tokio::select! {
            accepted = listener.next_client() => accepted,
            _ = stopped.changed() => return,
            () = &mut shut => return,
        };
        let visitor = visitor.clone();
        tokio::spawn(async move {
            connect(accepted, visitor).await;
            drop(place);
        });
    }
}

async fn connect(accepted: Accepted, visitor: Visitor) {
    let shut = Visitor::shut_out(visitor.gate.clone());
    let served = async {
        match accepted.establish().await {
            Ok(stream) => connection(stream, visitor).await,
            Err(error) => tracing::debug!(%error, "no connection"),
        }
    };
    tokio::select! {
        () = served => {}
        // Hijacked streams end as well: the permission is withdrawn.
        () = shut => {}
    }
}

/// Speaks HTTP/1.1. A hijack takes the socket without an upgrade, which `Http` cannot do.
async fn connection(stream: Connection, visitor: Visitor) {
    let Visitor { api, mut stopped, gate } = visitor;
    let peer = gate.is_some().then(|| Peer::of(&stream));
    let experimental = api.engine.config().experimental;
    // A limited socket has no BuildKit, whose calls would pass no gate.
    let for_grpc = gate.is_none().then(|| Arc::clone(&api));
    let (hijacker, mut hijacked) = mpsc::channel::<Leave>(1);
    let service = service_fn(move |request: http::Request<Incoming>| {
        let api = api.clone();
        let hijacker = hijacker.clone();
        let pass = gate.clone().zip(peer).map(|(gate, peer)| Arc::new(Pass::new(gate, peer)));
        async move {
            match api.handle(request, pass).await {
                Reply::Http(response) => Ok::<_, Infallible>(signed(response, experimental)),
                Reply::Hijack(hijack) => leave(&hijacker, Leave::Hijack(hijack)).await,
                Reply::Upgrade(upgrade) => leave(&hijacker, Leave::Upgrade(upgrade)).await,
            }
        }
    });
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .title_case_headers(true)
        .header_read_timeout(HEAD_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    let leave = loop {
        tokio::select! {
            biased;
            Some(leave) = hijacked.recv() => break Some(leave),
            result = &mut connection => {
                let Err(error) = result else { return };
                if error.is_parse_version_h2() {
                    break None;
                }
                return tracing::debug!(error = %isopod_base::chain(&error), "a connection failed");
            }
            Ok(()) = stopped.changed() => std::pin::Pin::new(&mut connection).graceful_shutdown(),
        }
    };
    let parts = connection.into_parts();
    let stream = parts.io.into_inner();
    let ahead = parts.read_buf;
    let Some(leave) = leave else {
        return match for_grpc {
            Some(api) => crate::buildkit::serve(api, upgrade::rewind(stream, ahead)).await,
            None => tracing::debug!("refusing HTTP/2 on a limited socket"),
        };
    };
    let ended = match leave {
        Leave::Hijack(hijack) => hijack.run(stream, ahead).await,
        Leave::Upgrade(upgrade) => upgrade.run(stream, ahead).await,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "attach stream failed");
    }
}

/// A connection's use after it leaves HTTP/1.1.
enum Leave {
    Hijack(Hijack),
    Upgrade(Upgrade),
}

/// Has the connection's task take the socket away from under a request.
async fn leave<T>(hijacker: &mpsc::Sender<Leave>, leave: Leave) -> T {
    // The connection may have ended.
    let _ = hijacker.send(leave).await;
    std::future::pending().await
}

/// Adds the headers that every response carries.
fn signed(mut response: Response<Body>, experimental: bool) -> Response<Body> {
    let headers = response.headers_mut();
    headers.insert(
        "server",
        HeaderValue::from_static(concat!("Isopod/", env!("CARGO_PKG_VERSION"), " (linux)")),
    );
    headers.insert("api-version", HeaderValue::from_static(isopod_docker_types::API_VERSION));
    headers.insert("ostype", HeaderValue::from_static("linux"));
    headers.insert(
        "docker-experimental",
        HeaderValue::from_static(if experimental { "true" } else { "false" }),
    );
    response
}
