//! Keeps the nftables table of NetworkPolicies in step with the API.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use isopod_kube_client::{Informer, Object, Query, Resource, WorkQueue};
use isopod_kube_network::overlay::{self, Member};
use isopod_kube_network::policy::{self, Cluster, ProxyPlacement, TABLE};
use isopod_kube_network::{Node, Shared};
use isopod_kube_overlay::Backend;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::context::{Context, Task, settle, started_queue};
use crate::table::{PlannedTable, Table, watch_ruleset};
use crate::{Result, ingress};

/// The fields of pods and namespaces that a plan depends on and that can change.
const INPUTS: [&str; 5] =
    ["/metadata/uid", "/metadata/labels", "/spec/nodeName", "/status/podIPs", "/status/phase"];

/// The watches that only a cluster with policies needs.
struct Watches {
    pods: Informer,
    namespaces: Informer,
    _ruleset: Task,
}

/// The objects of one pass. The Ingress controller applies them to its own connections.
#[derive(Default)]
pub(crate) struct Snapshot {
    pub(crate) policies: Vec<Shared>,
    pods: Vec<Shared>,
    namespaces: Vec<Shared>,
    node: Node,
    dns: Vec<IpAddr>,
    proxies: Vec<IpAddr>,
}

/// The latest snapshot, or `None` while the policies are unknown.
pub(crate) type Latest = Option<Arc<Snapshot>>;

pub(crate) async fn run(context: Arc<Context>, latest: watch::Sender<Latest>) -> Result<()> {
    if !context.is_enabled("network-policy") {
        latest.send_replace(Some(Arc::default()));
        return context.options.node_name.as_ref().map_or(Ok(()), |_| Table::new(TABLE).delete());
    }
    let queue = started_queue();
    let (on_policy, on_node) = (queue.clone(), queue.clone());
    let policies = context.informers.get(&Resource::NETWORK_POLICIES);
    policies.on_change(move |_| on_policy.add(()));
    context.on_node_change(move || on_node.add(()));
    if context.is_enabled("traefik") {
        let on_ingress = queue.clone();
        ingress::on_placement_change(&context, move || on_ingress.add(())).await;
    }
    policies.synced().await;
    context.informers.get(&Resource::NODES).synced().await;

    let mut enforcer = PlannedTable::new(TABLE);
    let mut watches = None;
    loop {
        queue.next().await;
        let policies = policies.list();
        if policies.is_empty() {
            watches = None;
            latest.send_replace(Some(Arc::default()));
            settle(&queue, &(), "remove the rules of NetworkPolicies", enforcer.delete());
            continue;
        }
        let watches = watches.get_or_insert_with(|| Watches::start(&context, &queue));
        watches.pods.synced().await;
        watches.namespaces.synced().await;

        let has_dns = context.is_enabled("coredns");
        let snapshot = Arc::new(Snapshot {
            policies: policies.clone(),
            pods: watches.pods.list(),
            namespaces: watches.namespaces.list(),
            node: context.node(),
            dns: if has_dns { context.options.cluster_dns.clone() } else { Vec::new() },
            proxies: proxies(&context),
        });
        latest.send_replace(Some(Arc::clone(&snapshot)));

        let placement = placement(&context);
        let result;
        (result, enforcer) = spawn_blocking(move || {
            (enforcer.apply(policy::plan_with_proxy(&snapshot.cluster(), &placement)), enforcer)
        })
        .await?;
        warn_if_not_enforced(&context, &policies, &result, enforcer.is_empty());
        settle(&queue, &(), "enforce NetworkPolicies", result);
    }
}

impl Snapshot {
    pub(crate) fn cluster(&self) -> Cluster<'_> {
        let Self { policies, pods, namespaces, node, dns, proxies } = self;
        Cluster { policies, pods, namespaces, node, dns, proxies }
    }
}

impl Watches {
    fn start(context: &Context, queue: &WorkQueue<()>) -> Self {
        let [pods, namespaces] = [Resource::PODS, Resource::NAMESPACES].map(|resource| {
            let (informer, queue) =
                (Informer::start(&context.client, &resource, Query::default()), queue.clone());
            informer.on_change(move |change| {
                let sides = change.old.as_ref().zip(change.new.as_ref());
                if sides.is_none_or(|(old, new)| {
                    INPUTS.iter().any(|at| old.pointer(at) != new.pointer(at))
                }) {
                    queue.add(());
                }
            });
            informer
        });
        let queue = queue.clone();
        Self { pods, namespaces, _ruleset: Task::spawn(watch_ruleset(move || queue.add(()))) }
    }
}

/// Returns the addresses from which the Ingress controllers of other nodes connect to pods.
fn proxies(context: &Context) -> Vec<IpAddr> {
    let is_served = context.is_enabled("traefik") && context.options.backend != Backend::None;
    let Some(own) = Member::read(&context.node_object()).filter(|_| is_served) else {
        return Vec::new();
    };
    let nodes = ingress::serving_nodes(context);
    let peers = overlay::peers(&own, &nodes, &context.options.cluster_cidrs);
    peers.iter().flat_map(|peer| &peer.pod_cidrs).map(overlay::gateway).collect()
}

/// Returns the nodes whose ports 80 and 443 are the Ingress controller's.
fn placement(context: &Context) -> ProxyPlacement {
    if !context.is_enabled("traefik") || ingress::served(context).is_empty() {
        return ProxyPlacement::default();
    }
    let mut others = ingress::serving_nodes(context);
    others.retain(|node| node.name() != context.node_name());
    let other_nodes = others.iter().flat_map(|node| Node::read("", node).addresses).collect();
    ProxyPlacement { is_local: ingress::serves_here(context), other_nodes }
}

fn warn_if_not_enforced(
    context: &Context,
    policies: &[Shared],
    result: &Result<()>,
    has_no_pods: bool,
) {
    let message = match result {
        Err(error) => isopod_base::chain(&**error).to_string(),
        Ok(()) if has_no_pods || Path::new("/proc/sys/net/bridge").exists() => return,
        Ok(()) => "traffic within a bridge is not filtered; run `modprobe br_netfilter`".to_owned(),
    };
    for policy in policies {
        let message = format!("Not enforced on node {}: {message}", context.node_name());
        context.recorder.warning(policy, "NotEnforced", &message);
    }
}
