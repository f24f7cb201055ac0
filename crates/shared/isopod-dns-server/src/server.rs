//! The loops that serve UDP and TCP clients.

use crate::LARGEST;
use crate::upstream::{OpenSocket, ask, read_message, write_message};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;

/// How long a connection may be silent.
const IDLE_LIMIT: Duration = Duration::from_secs(20);
/// Forwarded UDP queries that may wait for their turn. Further ones are dropped, so that a silent
/// upstream server does not delay local names.
const BACKLOG: usize = 1024;

/// Builds the client's reply from the upstream server's.
pub type Finish = Box<dyn FnOnce(&[u8]) -> Option<Vec<u8>> + Send>;

/// The handling of one query.
pub enum Action {
    /// Sends this reply.
    Reply(Vec<u8>),
    /// Forwards the query unchanged.
    Forward,
    /// Sends this query upstream instead, as for the target of a CNAME.
    Resolve(Vec<u8>, Finish),
    /// Sends nothing.
    Ignore,
}

/// The names that a server knows.
pub trait Handler: Send + Sync + 'static {
    /// Decides how to answer a query.
    fn handle(&self, query: &[u8], by_tcp: bool) -> Action;

    /// Returns the upstream servers. Without any, forwarded names do not exist.
    fn servers(&self) -> Vec<SocketAddr>;

    /// Returns a server to ask before a query is forwarded, and the query to send it. Its reply is
    /// the answer unless it reports an error, such as an unknown name.
    fn authority(&self, _query: &[u8]) -> Option<(SocketAddr, Vec<u8>)> {
        None
    }

    /// Returns the client's reply, given that of [`Self::authority`].
    fn relay(&self, _query: &[u8], reply: Vec<u8>) -> Vec<u8> {
        reply
    }

    /// Returns the source of sockets for the upstream servers, if it is not this process's network.
    fn upstream_sockets(&self) -> Option<Arc<OpenSocket>> {
        None
    }

    /// Returns the upstream servers for one query: the client's, and the one to be sent for it.
    fn servers_for(&self, _received: &[u8], _sent: &[u8]) -> Vec<SocketAddr> {
        self.servers()
    }
}

/// Bounds on a server's open sockets.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// UDP queries that are forwarded at the same time.
    pub forwards: usize,
    /// TCP connections at the same time.
    pub connections: usize,
}

/// A running server. It stops when dropped.
#[derive(Debug)]
pub struct Server {
    tasks: [JoinHandle<()>; 2],
}

impl Server {
    /// Serves on non-blocking sockets, in the current tokio runtime.
    pub fn start(
        udp: std::net::UdpSocket,
        tcp: std::net::TcpListener,
        handler: Arc<dyn Handler>,
        limits: Limits,
    ) -> io::Result<Self> {
        let (udp, tcp) = (UdpSocket::from_std(udp)?, TcpListener::from_std(tcp)?);
        Ok(Self {
            tasks: [
                tokio::spawn(serve_udp(Arc::new(udp), Arc::clone(&handler), limits.forwards)),
                tokio::spawn(serve_tcp(tcp, handler, limits.connections)),
            ],
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn serve_udp(socket: Arc<UdpSocket>, handler: Arc<dyn Handler>, limit: usize) {
    let room = Arc::new(Semaphore::new(limit));
    let mut forwards = JoinSet::new();
    let mut buffer = vec![0; LARGEST];
    loop {
        let (length, client) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            // A client that did not wait for its answer.
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => continue,
            Err(_) => return,
        };
        while forwards.try_join_next().is_some() {}
        match handler.handle(&buffer[..length], false) {
            Action::Reply(reply) => drop(socket.send_to(&reply, client).await),
            Action::Ignore => {}
            _ if forwards.len() >= limit + BACKLOG => {}
            action => {
                let query = buffer[..length].to_vec();
                let (socket, handler, room) = (socket.clone(), handler.clone(), room.clone());
                forwards.spawn(async move {
                    let _permit = room.acquire().await;
                    if let Some(reply) = perform(action, &query, &*handler, false).await {
                        // A client that gets no reply asks again.
                        let _ = socket.send_to(&reply, client).await;
                    }
                });
            }
        }
    }
}

async fn serve_tcp(listener: TcpListener, handler: Arc<dyn Handler>, limit: usize) {
    let room = Arc::new(Semaphore::new(limit));
    let mut connections = JoinSet::new();
    loop {
        let Ok(permit) = Arc::clone(&room).acquire_owned().await else { return };
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let handler = Arc::clone(&handler);
        connections.spawn(async move {
            // An error ends only this client's connection.
            let _ = serve_connection(stream, &*handler).await;
            drop(permit);
        });
    }
}

async fn serve_connection(mut stream: TcpStream, handler: &dyn Handler) -> io::Result<()> {
    while let Ok(Ok(query)) = timeout(IDLE_LIMIT, read_message(&mut stream)).await {
        let action = handler.handle(&query, true);
        let Some(reply) = perform(action, &query, handler, true).await else { break };
        write_message(&mut stream, &reply).await?;
    }
    Ok(())
}

async fn perform(
    action: Action,
    query: &[u8],
    handler: &dyn Handler,
    by_tcp: bool,
) -> Option<Vec<u8>> {
    let sockets = handler.upstream_sockets();
    match action {
        Action::Reply(reply) => Some(reply),
        Action::Forward => {
            if let Some((server, sent)) = handler.authority(query)
                && let Some(reply) = ask(&sent, &[server], by_tcp, None).await
                && reply.get(3).is_some_and(|flags| flags & 0xf == 0)
            {
                return Some(handler.relay(query, reply));
            }
            ask(query, &handler.servers_for(query, query), by_tcp, sockets.as_ref()).await
        }
        Action::Resolve(sent, finish) => {
            let servers = handler.servers_for(query, &sent);
            finish(&ask(&sent, &servers, by_tcp, sockets.as_ref()).await?)
        }
        Action::Ignore => None,
    }
}
