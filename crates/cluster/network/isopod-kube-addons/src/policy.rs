//! Keeps the nftables table of NetworkPolicies in step with the API.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use isopod_kube_client::{Resource, TypedInformer, WorkQueue};
use isopod_kube_network::Node;
use isopod_kube_network::overlay::{self, Member};
use isopod_kube_network::policy::{
    self, NamespaceView, PodView, Policy, ProxyPlacement, Snapshot, TABLE,
};
use isopod_kube_overlay::Backend;
use isopod_kube_types::core::ObjectReference;
use isopod_kube_types::networking::NetworkPolicy;
use isopod_kube_types::{Kind, Meta};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::context::{Context, Task, settle, started_queue};
use crate::error::Result;
use crate::ingress;
use crate::table::{PlannedTable, Table, watch_ruleset};

/// The watches that only a cluster with policies needs.
struct Watches {
    pods: TypedInformer<PodView>,
    namespaces: TypedInformer<NamespaceView>,
    _ruleset: Task,
}

/// The objects of the latest pass, or `None` while the policies are unknown. The Ingress controller
/// applies them to its own connections.
pub(crate) type Latest = Option<Arc<Snapshot>>;

pub(crate) async fn run(context: Arc<Context>, latest: watch::Sender<Latest>) -> Result<()> {
    if !context.is_enabled("network-policy") {
        latest.send_replace(Some(Arc::default()));
        return context.options.node_name.as_ref().map_or(Ok(()), |_| Table::new(TABLE).delete());
    }

    let queue = started_queue();
    let policies =
        context.informers.start(&Resource::NETWORK_POLICIES, |json| Policy::decode(&json));
    wake_on_change(&policies, &queue);
    report_warnings(&context, &policies);
    let on_node = queue.clone();
    context.on_node_change(move || on_node.add(()));
    if context.is_enabled("traefik") {
        let on_ingress = queue.clone();
        let changed = move || on_ingress.add(());
        ingress::on_placement_change(&context, changed.clone()).await;
        ingress::on_gateway_change(&context, changed).await;
    }
    policies.synced().await;
    context.informers.nodes().synced().await;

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

        let mut snapshot = Snapshot::default();
        snapshot.policies.clone_from(&policies);
        snapshot.pods = watches.pods.list();
        snapshot.namespaces = watches.namespaces.list();
        snapshot.node = context.node();
        snapshot.proxies = proxies(&context);
        snapshot.gateway_ports = ingress::private_ports(&context);
        if context.is_enabled("coredns") {
            snapshot.dns = crate::dns::addresses(&context);
        }
        let snapshot = Arc::new(snapshot);
        latest.send_replace(Some(Arc::clone(&snapshot)));

        let placement = placement(&context);
        let result;
        (result, enforcer) =
            spawn_blocking(move || (enforcer.apply(policy::plan(&snapshot, &placement)), enforcer))
                .await?;
        warn_if_not_enforced(&context, &policies, &result, enforcer.is_empty());
        settle(&queue, &(), "enforce NetworkPolicies", result);
    }
}

impl Watches {
    fn start(context: &Context, queue: &WorkQueue<()>) -> Self {
        let informers = &context.informers;
        let pods = informers.start(&Resource::PODS, |json| PodView::decode(&json));
        let namespaces =
            informers.start(&Resource::NAMESPACES, |json| NamespaceView::decode(&json));
        wake_on_change(&pods, queue);
        wake_on_change(&namespaces, queue);

        let queue = queue.clone();
        Self { pods, namespaces, _ruleset: Task::spawn(watch_ruleset(move || queue.add(()))) }
    }
}

/// A view holds only the inputs of a plan, so an update that leaves it equal needs no pass.
fn wake_on_change<T>(informer: &TypedInformer<T>, queue: &WorkQueue<()>)
where
    T: PartialEq + Send + Sync + 'static,
{
    let queue = queue.clone();
    informer.on_change(move |change| {
        if change.old != change.new {
            queue.add(());
        }
    });
}

/// Reports the parts of each policy that are not enforced as written.
fn report_warnings(context: &Context, policies: &TypedInformer<Policy>) {
    let events = context.events.clone();
    policies.on_change(move |change| {
        let Some(policy) = change.new.as_ref().filter(|_| change.old != change.new) else { return };
        for warning in policy.warnings() {
            tracing::warn!(policy = %policy.key(), "{}", warning.message);
            events.warning(&reference(policy), warning.reason, &warning.message);
        }
    });
}

fn reference(policy: &Policy) -> ObjectReference {
    NetworkPolicy { metadata: policy.meta().clone(), ..NetworkPolicy::default() }.reference()
}

/// Returns the addresses from which the Ingress controllers of other nodes connect to pods.
fn proxies(context: &Context) -> Vec<IpAddr> {
    let is_served = context.is_enabled("traefik") && context.options.backend != Backend::None;
    let Some(own) = Member::of(&context.node_view()).filter(|_| is_served) else {
        return Vec::new();
    };
    let nodes = ingress::serving_nodes(context);
    let peers = overlay::peers_among(&own, &nodes, &context.options.cluster_cidrs);
    peers.iter().flat_map(|peer| &peer.pod_cidrs).map(overlay::gateway).collect()
}

/// Returns the nodes whose ports 80 and 443 are the Ingress controller's.
fn placement(context: &Context) -> ProxyPlacement {
    let is_in_use = || !ingress::served(context).is_empty() || ingress::has_gateways(context);
    if !context.is_enabled("traefik") || !is_in_use() {
        return ProxyPlacement::default();
    }
    let mut others = ingress::serving_nodes(context);
    others.retain(|node| node.name() != context.node_name());
    // Private Gateways are served at the addresses from which the controllers connect.
    let addresses = others.iter().flat_map(|node| Node::of(node).addresses);
    let other_nodes = addresses.chain(proxies(context)).collect();
    ProxyPlacement { is_local: ingress::serves_here(context), other_nodes }
}

fn warn_if_not_enforced(
    context: &Context,
    policies: &[Arc<Policy>],
    result: &Result<()>,
    has_no_pods: bool,
) {
    let message = match result {
        Err(error) => isopod_base::chain(error).to_string(),
        Ok(()) if has_no_pods || Path::new("/proc/sys/net/bridge").exists() => return,
        Ok(()) => "traffic within a bridge is not filtered; run `modprobe br_netfilter`".to_owned(),
    };
    for policy in policies {
        let message = format!("Not enforced on node {}: {message}", context.node_name());
        context.events.warning(&reference(policy), "NotEnforced", &message);
    }
}
