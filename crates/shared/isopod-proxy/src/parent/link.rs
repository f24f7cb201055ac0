//! The link by which the engine's proxy also serves a cluster's Ingresses, since a machine has only
//! one port 80 and one port 443.
//!
//! The cluster's node listens on [`SOCKET`] in the engine's exec root, and a connection starts with
//! one [`Request`]. While the engine has routes, it has the ports and the only worker.

use std::collections::BTreeSet;
use std::io;
use std::marker::PhantomData;
use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, watch};

use super::sockets;
use crate::{Certificate, Config, Route};

/// Its number is the version of the messages.
pub const SOCKET: &str = "ingress-v1.sock";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const MESSAGE_BYTES_MAX: u64 = 256 << 20;

/// The first byte of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// The node answers with copies of its listening sockets.
    Borrow = 1,
    /// The node stops serving, and the connection becomes a [`Link`].
    Join,
    /// The engine sends its listening sockets, and the node serves again.
    Return,
}

/// A connection on which each side sends its latest state, as a line of JSON: the node its
/// [`NodeConfig`], and the engine an [`Overview`](super::Overview). Dropping it ends the connection.
pub struct Link<Sent, Received> {
    outgoing: watch::Sender<Vec<u8>>,
    incoming: mpsc::Receiver<Received>,
    sent: PhantomData<fn(Sent)>,
}

/// A node's [`Config`], as it is sent.
///
/// The routes of the Gateway API have a field of their own, so that a proxy of 0.3.0 drops them.
/// It would serve them without their selectors, or fail to read their steps.
#[derive(Debug, Serialize, Deserialize)]
pub struct NodeConfig {
    #[serde(flatten)]
    config: Config,
    #[serde(default)]
    gateway_routes: Vec<Route>,
}

impl From<Config> for NodeConfig {
    fn from(mut config: Config) -> Self {
        // Exactly those routes have a selector. They come last, so every route keeps its position.
        let gateway_routes = config.routes.extract_if(.., |it| it.selector.is_some()).collect();
        Self { config, gateway_routes }
    }
}

impl From<NodeConfig> for Config {
    fn from(NodeConfig { mut config, gateway_routes }: NodeConfig) -> Self {
        config.routes.extend(gateway_routes);
        config
    }
}

impl Request {
    /// Connects to the node, if there is one, and sends the request.
    pub async fn send(self, exec_root: &Path) -> io::Result<UnixStream> {
        let mut stream = sockets::connect(exec_root, SOCKET).await?;
        stream.write_u8(self as u8).await?;
        Ok(stream)
    }

    /// Reads the request of a new connection.
    pub async fn read(stream: &mut UnixStream) -> io::Result<Self> {
        let byte = tokio::time::timeout(REQUEST_TIMEOUT, stream.read_u8()).await??;
        let known =
            [Self::Borrow, Self::Join, Self::Return].into_iter().find(|&it| it as u8 == byte);
        known.ok_or_else(|| io::Error::other(format!("the request {byte} is unknown")))
    }
}

impl<Sent: Serialize, Received: DeserializeOwned + Send + 'static> Link<Sent, Received> {
    /// Starts the task that moves the messages, so that a slow peer delays nothing else.
    pub fn new(mut stream: UnixStream) -> Self {
        let (outgoing, mut lines) = watch::channel(Vec::new());
        let (sender, incoming) = mpsc::channel(1);
        tokio::spawn(async move {
            let (reader, mut writer) = stream.split();
            let write = async {
                while lines.changed().await.is_ok() {
                    let line = lines.borrow_and_update().clone();
                    writer.write_all(&line).await?;
                }
                io::Result::Ok(())
            };
            let read = async {
                let mut reader = BufReader::new(reader);
                loop {
                    let mut line = Vec::new();
                    (&mut reader).take(MESSAGE_BYTES_MAX).read_until(b'\n', &mut line).await?;
                    // The parser's message may quote a key.
                    let unreadable =
                        |_| io::Error::other("a message is incomplete, or of a newer isopod");
                    if line.is_empty()
                        || sender
                            .send(serde_json::from_slice(&line).map_err(unreadable)?)
                            .await
                            .is_err()
                    {
                        return io::Result::Ok(());
                    }
                }
            };
            let ended = tokio::select! { ended = write => ended, ended = read => ended };
            if let Err(error) = ended {
                tracing::warn!(
                    "the link between the engine's proxy and the cluster failed: {error}"
                );
            }
        });
        Self { outgoing, incoming, sent: PhantomData }
    }

    /// Sends a state, unless it is the last one again.
    pub fn send(&self, state: &Sent) {
        let mut line = serde_json::to_vec(state).expect("all keys can be text");
        line.push(b'\n');
        self.outgoing.send_if_modified(|last| std::mem::replace(last, line) != *last);
    }

    /// Returns the peer's next state, or `None` once it has gone. Cancel safe.
    pub async fn receive(&mut self) -> Option<Received> {
        self.incoming.recv().await
    }
}

/// Adds a cluster's configuration to the engine's. Every route keeps its position, the cluster's
/// after the engine's.
///
/// A host that both have goes as a whole to the engine while that has a backend for it, and
/// otherwise to the cluster. So it follows an application that moves, and no path of one side
/// undercuts a guard of the other.
pub fn merge(engine: &mut Config, cluster: &Config) {
    let is_live = |route: &&Route| !route.endpoints.is_empty() || route.is_restarting;
    let kept = BTreeSet::from_iter(engine.routes.iter().filter(is_live).map(|it| it.host.clone()));
    let ceded = BTreeSet::from_iter(
        cluster.routes.iter().map(|it| &it.host).filter(|it| !kept.contains(*it)),
    );

    let own_count = engine.routes.len();
    engine.routes.extend_from_slice(&cluster.routes);
    for (index, route) in engine.routes.iter_mut().enumerate() {
        if ceded.contains(&route.host) == (index < own_count) {
            route.serves_http = false;
            route.serves_https = false;
        }
    }

    // The first certificate for a host wins. The engine's stands in until the cluster has one.
    let is_ceded =
        |certificate: &mut Certificate| certificate.hosts.iter().any(|it| ceded.contains(it));
    let stand_ins = Vec::from_iter(engine.certificates.extract_if(.., is_ceded));
    engine.certificates.extend(cluster.certificates.iter().cloned().chain(stand_ins));

    engine.challenges.extend_from_slice(&cluster.challenges);
    engine.sources.extend(&cluster.sources);
    engine.logs_requests |= cluster.logs_requests;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PathMatch, Router};

    /// A route is `HOST/PATH`, with a `+` if it has a backend. Each host gets a certificate.
    fn config(side: &str, routes: &str) -> Config {
        let mut config = Config::default();
        for text in routes.split(' ') {
            let (host, path) = text.trim_end_matches('+').split_once('/').unwrap();
            let mut route = Route::new(side, host, PathMatch::Prefix(format!("/{path}")));
            route.endpoints.extend(
                text.ends_with('+').then_some(std::net::SocketAddr::from(([10, 0, 0, 1], 80))),
            );
            config.routes.push(route);
            config.certificates.push(Certificate::new(
                vec![host.into()],
                side.into(),
                String::new(),
            ));
        }
        config
    }

    #[test]
    fn a_host_of_both_sides_goes_to_the_engine_only_while_it_runs_there() {
        let mut merged = config("engine", "own/+ down/ both/+ moved/ moved/x");
        merge(&mut merged, &config("cluster", "other/+ both/x+ moved/+"));

        let router = Router::new(&merged.routes);
        for (host, side) in [
            ("own", "engine"),
            ("down", "engine"),
            ("both", "engine"),
            ("moved", "cluster"),
            ("other", "cluster"),
        ] {
            assert_eq!(merged.routes[router.route(host, "/x", true).unwrap()].name, side, "{host}");
            let certificate = merged.certificates.iter().find(|it| it.hosts == [host]).unwrap();
            assert_eq!(certificate.chain, side, "{host}");
        }
    }

    #[test]
    fn an_older_proxy_gets_no_route_of_the_gateway_api() {
        let mut sent = config("cluster", "ingress/+ gateway/+");
        sent.routes[1].selector = Some(Box::default());
        sent.sources.insert([10, 0, 0, 1].into(), [10, 0, 1, 1].into());
        let read = |line: &str| Config::from(serde_json::from_str::<NodeConfig>(line).unwrap());

        let line = serde_json::to_string(&NodeConfig::from(sent.clone())).unwrap();
        assert_eq!(read(&line), sent);

        // Version 0.3.0 reads and sends a plain `Config`.
        let older: Config = serde_json::from_str(&line).unwrap();
        assert_eq!(older.routes, sent.routes[..1]);
        assert_eq!(read(&serde_json::to_string(&older).unwrap()), older);
    }
}
