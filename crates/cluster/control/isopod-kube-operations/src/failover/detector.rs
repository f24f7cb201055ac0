//! Notices a lost machine within seconds, in a cluster with replicated volumes, or whose visitors fail over.
//!
//! Every server probes, so that a new Raft leader knows at once. Only the leader acts, so two
//! servers that cannot reach each other do not take the Leases in turn.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use isopod_base::chain;
use isopod_kube_client::{Client, Error, Informer, Key, Object, Query, Resource};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, NodeAddressType};
use isopod_store::Store;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::reachability::Reachability;
use super::{endpoints, pass_leases_on};
use crate::objects;
use crate::simulate::SIMULATED;
use crate::status::{SERVER_LABEL, URL_ANNOTATION, server_name};

/// The time for a probe, and between two.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const REACTION_TIMEOUT: Duration = Duration::from_secs(3);
/// The most nodes that are probed. The others are noticed when their Leases expire.
const NODES_MAX: usize = 32;
/// Firewalls between nodes leave this port open. Nothing has to listen on it.
const KUBELET_PORT: u16 = 10250;

/// A server's part in the detection.
pub struct DetectorOptions<'a> {
    /// Its name.
    pub name: String,
    /// Its member of the store.
    pub store: &'a Store,
    /// The identity of its controllers and its scheduler in leader election.
    pub identity: String,
    /// The Leases for which they compete.
    pub leases: Vec<&'static str>,
}

/// A part of another machine, by its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Server(String),
    Node(String),
}

/// Probes the other machines for as long as the cluster has replicated volumes, a DNS provider or a
/// floating address. With the last two, visitors follow in seconds, and must not reach the lost
/// machine's replicas.
pub async fn detect_losses(client: &Client, options: &DetectorOptions<'_>) -> Infallible {
    let named = |name: &str| Query::named(&Key::new("kube-system", name));
    let reasons = [
        Informer::start(client, &Resource::SECRETS, isopod_kube_replicas::records_query()),
        Informer::start(client, &Resource::SECRETS, named("isopod-dns-providers")),
        Informer::start(client, &Resource::LEASES, named("isopod-floating-address")),
    ];
    let changed = Arc::new(Notify::new());
    for reason in &reasons {
        let notifier = Arc::clone(&changed);
        reason.on_change(move |_| notifier.notify_one());
    }

    let is_needed = || reasons.iter().any(|reason| !reason.list().is_empty());
    loop {
        changed.notified().await;
        if is_needed() {
            probe_while(client, options, is_needed).await;
        }
    }
}

async fn probe_while(client: &Client, options: &DetectorOptions<'_>, is_needed: impl Fn() -> bool) {
    let of_servers = Query { labels: SERVER_LABEL.into(), ..Query::in_namespace("kube-system") };
    let servers = Informer::start(client, &Resource::LEASES, of_servers);
    let real = Query { labels: format!("!{SIMULATED}"), ..Query::default() };
    let nodes = Informer::start(client, &Resource::NODES, real);

    let mut verdicts = BTreeMap::<Target, Reachability>::new();
    while is_needed() {
        let round_end = Instant::now() + PROBE_INTERVAL;
        let mut targets = Vec::from_iter(servers.list().iter().filter_map(|it| server_target(it)));
        targets.extend(nodes.list().iter().take(NODES_MAX).filter_map(|it| node_target(it)));
        targets.retain(|(Target::Server(name) | Target::Node(name), _)| *name != options.name);

        let answers = join_all(targets.iter().map(|(_, address)| answers(*address))).await;
        let judge = |((target, _), has_answered): ((Target, _), bool)| {
            let verdict = verdicts.get(&target).copied().unwrap_or_default();
            (target, verdict.after_probe(has_answered))
        };
        verdicts = targets.into_iter().zip(answers).map(judge).collect();

        let status = options.store.status();
        if status.leader == status.member_id {
            react_to_losses(client, options, &mut verdicts).await;
        }
        sleep_until(round_end).await;
    }
}

/// Deals with each loss once: a machine that only this server cannot reach undoes the reaction.
async fn react_to_losses(
    client: &Client,
    options: &DetectorOptions<'_>,
    verdicts: &mut BTreeMap<Target, Reachability>,
) {
    let mut lost_nodes = Vec::new();
    for (target, _) in verdicts.iter().filter(|(_, verdict)| verdict.is_lost()) {
        if let Target::Node(name) = target {
            lost_nodes.push(name.clone());
        }
    }

    for (target, verdict) in verdicts.iter_mut().filter(|(_, verdict)| verdict.is_lost()) {
        match timeout(REACTION_TIMEOUT, react(client, options, target, &lost_nodes)).await {
            Ok(Ok(())) => {
                tracing::warn!(?target, "a machine has stopped answering");
                *verdict = Reachability::Unknown;
            }
            // The next round tries again.
            Ok(Err(error)) => tracing::debug!(?target, "cannot react: {}", chain(&error)),
            Err(_) => tracing::debug!(?target, "the reaction has timed out"),
        }
    }
}

async fn react(
    client: &Client,
    options: &DetectorOptions<'_>,
    target: &Target,
    lost_nodes: &[String],
) -> Result<(), Error> {
    match target {
        Target::Server(name) => {
            pass_leases_on(client, &options.leases, name, &options.identity).await
        }
        Target::Node(name) => endpoints::withdraw_replicas(client, name, lost_nodes).await,
    }
}

/// Returns whether a machine's kernel answers, which it does under any load, and also by a refusal.
async fn answers(address: SocketAddr) -> bool {
    match timeout(PROBE_INTERVAL, TcpStream::connect(address)).await {
        Ok(Err(error)) => error.kind() != ErrorKind::HostUnreachable,
        connected => connected.is_ok(),
    }
}

fn server_target(lease: &Value) -> Option<(Target, SocketAddr)> {
    let address = lease.annotation(URL_ANNOTATION)?.strip_prefix("https://")?.parse().ok()?;
    Some((Target::Server(server_name(lease)?.to_owned()), address))
}

fn node_target(node: &Value) -> Option<(Target, SocketAddr)> {
    let node: Node = objects::decode(node).ok()?;
    let mut addresses = node.status.addresses.iter();
    let internal = addresses.find(|it| it.r#type == Some(NodeAddressType::InternalIp))?;
    let address = SocketAddr::new(internal.address.parse().ok()?, KUBELET_PORT);
    Some((Target::Node(Meta::name(&node).to_owned()), address))
}
