//! The accept loop: a task for each client, a limit on their number, and graceful shutdown.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::select_all;
use isopod_base::Backoff;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::listener::{Incoming, Listener};

/// The pauses after a failed accept. They start as those of Go's `http.Server`.
const ACCEPT_BACKOFF: Backoff =
    Backoff::without_jitter(Duration::from_millis(5), Duration::from_millis(250));

/// A socket that clients connect to.
pub trait Accept: Sync {
    /// An accepted client.
    type Client: Send;

    /// Waits for the next client. Must be cancel safe.
    fn accept(&self) -> impl Future<Output = io::Result<Self::Client>> + Send;
}

/// A signal that the server is stopping.
#[derive(Debug, Clone)]
pub struct Shutdown(watch::Receiver<bool>);

impl Shutdown {
    /// Waits for the signal.
    pub async fn wait(mut self) {
        // A sender that is gone has stopped too.
        self.0.wait_for(|is_stopping| *is_stopping).await.ok();
    }
}

/// The connections that were open when a server stopped. Dropping this closes them.
#[derive(Debug)]
#[must_use = "dropping it closes the connections at once"]
pub struct Draining(JoinSet<()>);

impl Draining {
    /// Waits up to `grace` for the connections to end, and returns whether they all did.
    pub async fn finish(mut self, grace: Duration) -> bool {
        let ended = async { while self.0.join_next().await.is_some() {} };
        tokio::time::timeout(grace, ended).await.is_ok()
    }
}

/// Runs `connection` in a task for each client, until `stop` is ready. Then closes the listener and
/// signals each [`Shutdown`].
///
/// Clients beyond `limit` wait in the socket's backlog. An upgraded connection no longer counts.
pub async fn serve_until<L, F>(
    listener: L,
    limit: usize,
    stop: impl Future<Output = ()>,
    mut connection: impl FnMut(L::Client, Shutdown) -> F,
) -> Draining
where
    L: Accept,
    F: Future<Output = ()> + Send + 'static,
{
    let (stopping, is_stopping) = watch::channel(false);
    let mut connections = JoinSet::new();
    let mut stop = pin!(stop);

    loop {
        tokio::select! {
            biased;
            () = &mut stop => break,
            Some(_) = connections.join_next() => {}
            client = next_client(&listener), if connections.len() < limit => {
                connections.spawn(connection(client, Shutdown(is_stopping.clone())));
            }
        }
    }

    drop(listener);
    stopping.send_replace(true);
    Draining(connections)
}

/// Like [`serve_until`], but serves until the future is dropped, which closes the connections too.
pub async fn serve_forever<L, F>(
    listener: L,
    limit: usize,
    mut connection: impl FnMut(L::Client) -> F,
) -> Infallible
where
    L: Accept,
    F: Future<Output = ()> + Send + 'static,
{
    let _never = serve_until(listener, limit, pending(), move |client, _| connection(client)).await;
    pending().await
}

/// Waits for the next client, however often accepting fails. Cancel safe.
///
/// A failure usually means that descriptors ran out. The client then stays in the backlog, so
/// trying again at once would spin.
pub async fn next_client<L: Accept>(listener: &L) -> L::Client {
    let mut backoff = ACCEPT_BACKOFF;
    loop {
        match listener.accept().await {
            Ok(client) => return client,
            Err(error) => tracing::warn!(%error, "cannot accept a connection"),
        }
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

impl Accept for Listener {
    type Client = Incoming;

    async fn accept(&self) -> io::Result<Incoming> {
        Listener::accept(self).await
    }
}

impl Accept for TcpListener {
    type Client = TcpStream;

    async fn accept(&self) -> io::Result<TcpStream> {
        let (stream, _) = TcpListener::accept(self).await?;
        // Fails only if the client has already gone, which the first read reports.
        stream.set_nodelay(true).ok();
        Ok(stream)
    }
}

impl Accept for UnixListener {
    type Client = UnixStream;

    async fn accept(&self) -> io::Result<UnixStream> {
        UnixListener::accept(self).await.map(|(stream, _)| stream)
    }
}

/// Several sockets that share one limit.
impl<L: Accept> Accept for Vec<L> {
    type Client = L::Client;

    async fn accept(&self) -> io::Result<L::Client> {
        if self.is_empty() {
            return pending().await;
        }

        let mut attempts = Vec::with_capacity(self.len());
        for listener in self {
            attempts.push(Box::pin(listener.accept()));
        }
        // A random order, so that a flood on one socket does not starve the others.
        let [turn] = isopod_base::id::random_bytes();
        attempts.rotate_left(usize::from(turn) % self.len());
        select_all(attempts).await.0
    }
}
