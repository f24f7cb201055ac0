//! Keeps the nftables table of NetworkPolicies in step with the API.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use isopod_kube_client::{Informer, Query, Resource, WorkQueue};
use isopod_kube_network::Shared;
use isopod_kube_network::overlay::{self, Member};
use isopod_kube_network::policy::{self, Cluster, TABLE};
use isopod_kube_overlay::Backend;
use tokio::task::spawn_blocking;

use crate::Result;
use crate::context::{Context, Task, settle, started_queue};
use crate::table::{PlannedTable, Table, watch_ruleset};

/// The fields of pods and namespaces that a plan depends on and that can change.
const INPUTS: [&str; 5] =
    ["/metadata/uid", "/metadata/labels", "/spec/nodeName", "/status/podIPs", "/status/phase"];

/// The watches that only a cluster with policies needs.
struct Watches {
    pods: Informer,
    namespaces: Informer,
    _ruleset: Task,
}

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    if !context.is_enabled("network-policy") {
        return context.options.node_name.as_ref().map_or(Ok(()), |_| Table::new(TABLE).delete());
    }
    let queue = started_queue();
    let (on_policy, on_node) = (queue.clone(), queue.clone());
    let policies = context.informers.get(&Resource::NETWORK_POLICIES);
    policies.on_change(move |_| on_policy.add(()));
    context.on_node_change(move || on_node.add(()));
    policies.synced().await;
    context.informers.get(&Resource::NODES).synced().await;

    let mut enforcer = PlannedTable::new(TABLE);
    let mut watches = None;
    loop {
        queue.next().await;
        let policies = policies.list();
        if policies.is_empty() {
            watches = None;
            settle(&queue, &(), "remove the rules of NetworkPolicies", enforcer.delete());
            continue;
        }
        let watches = watches.get_or_insert_with(|| Watches::start(&context, &queue));
        watches.pods.synced().await;
        watches.namespaces.synced().await;
        let (pods, namespaces, node) =
            (watches.pods.list(), watches.namespaces.list(), context.node());
        let dns = if context.is_enabled("coredns") {
            context.options.cluster_dns.clone()
        } else {
            Vec::new()
        };
        let (inputs, proxies) = (policies.clone(), proxies(&context));
        let result;
        (result, enforcer) = spawn_blocking(move || {
            let cluster = Cluster {
                policies: &inputs,
                pods: &pods,
                namespaces: &namespaces,
                node: &node,
                dns: &dns,
                proxies: &proxies,
            };
            (enforcer.apply(policy::plan(&cluster)), enforcer)
        })
        .await?;
        warn_if_not_enforced(&context, &policies, &result, enforcer.is_empty());
        settle(&queue, &(), "enforce NetworkPolicies", result);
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
    let nodes = context.informers.get(&Resource::NODES).list();
    let peers = overlay::peers(&own, &nodes, &context.options.cluster_cidrs);
    peers.iter().flat_map(|peer| &peer.pod_cidrs).map(overlay::gateway).collect()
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
