//! Runs the resolver in a worker, which has no credentials, and keeps its caches current.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use isopod_base::{Backoff, lock};
use isopod_confine::{Channel, Launch, Worker};
use isopod_dns::Settings;
use isopod_dns_server::{Limits, Server};
use isopod_kube_client::Key;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, PartialObject};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Notify;

use super::Sockets;
use super::caches::{Cache, Caches};
use super::resolver::Resolver;
use crate::context::Context;
use crate::error::Result;

const LIMITS: Limits = Limits { forwards: 256, connections: 256 };
const OBJECTS_PER_MESSAGE: usize = 256;
/// The time between readings of `resolv.conf`, which a VPN or DHCP may change at any time.
const RESOLV_CONF_INTERVAL: Duration = Duration::from_secs(2);
const RESTART_MIN: Duration = Duration::from_millis(50);
const RESTART_MAX: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
enum Message {
    Objects(Vec<Replicated>),
    Servers(Vec<SocketAddr>),
    /// It comes with a UDP and a TCP socket.
    Listen,
}

#[derive(Serialize, Deserialize)]
struct Replicated {
    cache: Cache,
    object: Value,
    is_deleted: bool,
}

/// The objects that the worker has not been sent yet.
#[derive(Default)]
struct Backlog {
    keys: Mutex<BTreeSet<(Cache, Key)>>,
    grew: Notify,
}

/// Keeps a worker on the sockets. It returns only if their addresses cannot be read.
pub(super) async fn supervise(
    context: &Context,
    mut sockets: Vec<Sockets>,
    launch: Launch,
) -> Result<()> {
    let addresses = sockets.iter().map(Sockets::addresses).collect::<io::Result<Vec<_>>>()?;
    let feeder = Feeder::new(context);
    // Until the caches are complete, queries wait in the sockets instead of getting NXDOMAIN.
    feeder.caches.synced().await;

    let mut backoff = Backoff::new(RESTART_MIN, RESTART_MAX, 0);
    loop {
        let began = Instant::now();
        let Err(error) = feeder.run(launch, std::mem::take(&mut sockets), &addresses).await;
        tracing::warn!("cluster DNS stopped, and starts again: {error}");
        if began.elapsed() > RESTART_MAX {
            backoff.reset();
        }
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

/// The privileged side.
struct Feeder<'a> {
    context: &'a Context,
    caches: Caches,
    backlog: Arc<Backlog>,
    /// Whether the last reading of `--resolv-conf` failed.
    lacks_resolv_conf: AtomicBool,
}

impl<'a> Feeder<'a> {
    fn new(context: &'a Context) -> Self {
        let caches = Caches::follow(context);
        let backlog = Arc::new(Backlog::default());
        for cache in Cache::ALL {
            let backlog = Arc::clone(&backlog);
            caches.get(cache).on_change(Box::new(move |key| {
                lock(&backlog.keys).insert((cache, key));
                backlog.grew.notify_one();
            }));
        }
        Self { context, caches, backlog, lacks_resolv_conf: AtomicBool::new(false) }
    }

    /// Starts a worker, and feeds it until it fails.
    async fn run(
        &self,
        launch: Launch,
        mut sockets: Vec<Sockets>,
        addresses: &[[SocketAddr; 2]],
    ) -> io::Result<std::convert::Infallible> {
        if sockets.is_empty() {
            // The rules of the kube-dns Service lead to the ports of the last worker.
            sockets = addresses.iter().copied().map(Sockets::bind).collect::<io::Result<_>>()?;
        }
        let mut worker = Worker::start(launch, serve).await?;
        worker.call(&self.context.options.cluster_domain, &[]).await?;

        for cache in Cache::ALL {
            let keys = self.caches.get(cache).keys();
            lock(&self.backlog.keys).extend(keys.into_iter().map(|key| (cache, key)));
        }
        self.send_backlog(&mut worker).await?;
        let mut servers = self.upstream_servers();
        worker.call(&Message::Servers(servers.clone()), &[]).await?;
        for Sockets { udp, tcp } in sockets {
            worker.call(&Message::Listen, &[udp.as_fd(), tcp.as_fd()]).await?;
        }

        let mut ticks = tokio::time::interval(RESOLV_CONF_INTERVAL);
        loop {
            tokio::select! {
                () = worker.ended() => return Err(io::Error::other("its worker ended")),
                () = self.backlog.grew.notified() => self.send_backlog(&mut worker).await?,
                _ = ticks.tick() => {
                    let current = self.upstream_servers();
                    if current != servers {
                        worker.call(&Message::Servers(current.clone()), &[]).await?;
                        servers = current;
                    }
                }
            }
        }
    }

    async fn send_backlog(&self, worker: &mut Worker) -> io::Result<()> {
        let keys = Vec::from_iter(std::mem::take(&mut *lock(&self.backlog.keys)));
        for batch in keys.chunks(OBJECTS_PER_MESSAGE) {
            let objects = batch.iter().map(|(cache, key)| self.current(*cache, key)).collect();
            worker.call(&Message::Objects(objects), &[]).await?;
        }
        Ok(())
    }

    fn current(&self, cache: Cache, key: &Key) -> Replicated {
        match self.caches.get(cache).export(key) {
            Some(object) => Replicated { cache, object, is_deleted: false },
            None => {
                let metadata = ObjectMeta::named(&key.namespace, &key.name);
                let object = PartialObject { metadata, ..PartialObject::default() }.to_json();
                Replicated { cache, object, is_deleted: true }
            }
        }
    }

    fn upstream_servers(&self) -> Vec<SocketAddr> {
        let options = &self.context.options;
        let mut settings = match &options.resolv_conf {
            Some(path) => Settings::parse(&String::from_utf8_lossy(&self.read_resolv_conf(path))),
            None => Settings::of_system(),
        };
        settings.servers.retain(|server| !options.cluster_dns.contains(&server.ip()));
        settings.servers
    }

    /// Reads `--resolv-conf`, and warns once when that begins to fail. The file then counts as
    /// empty, since the cluster's own names must still resolve.
    fn read_resolv_conf(&self, path: &Path) -> Vec<u8> {
        let bytes = std::fs::read(path);
        let has_warned = self.lacks_resolv_conf.swap(bytes.is_err(), Ordering::Relaxed);
        bytes.unwrap_or_else(|error| {
            if !has_warned {
                tracing::warn!(path = %path.display(), %error, "cluster DNS cannot read --resolv-conf");
            }
            Vec::new()
        })
    }
}

pub(crate) fn run_worker() -> io::Result<()> {
    // One task reads each socket, so further threads would only wake each other.
    isopod_confine::run_worker("cluster DNS", |channel, _cpus| serve(channel))
}

/// The confined side. The first message is the cluster's domain.
async fn serve(mut channel: Channel) -> io::Result<()> {
    let Some(domain) = channel.receive::<String>().await? else { return Ok(()) };
    let caches = Caches::replicas();
    let resolver = Arc::new(Resolver::new(&domain, &caches));
    channel.acknowledge().await?;

    let mut running = Vec::new();
    while let Some(message) = channel.receive().await? {
        match message {
            Message::Objects(objects) => {
                for Replicated { cache, object, is_deleted } in objects {
                    caches.get(cache).import(object, is_deleted);
                }
                resolver.replies.clear();
            }
            Message::Servers(servers) => *lock(&resolver.servers) = servers,
            Message::Listen => {
                let udp: std::net::UdpSocket = channel.take_descriptor()?.into();
                lock(&resolver.custom.own_addresses).push(udp.local_addr()?.ip());
                let tcp = channel.take_descriptor()?.into();
                running.push(Server::start(udp, tcp, resolver.clone(), LIMITS)?);
            }
        }
        channel.acknowledge().await?;
    }
    Ok(())
}
