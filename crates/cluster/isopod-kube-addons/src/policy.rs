//! Keeps the nftables table of NetworkPolicies in step with the API.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use isopod_kube_client::{Informer, Query, Resource, WorkQueue};
use isopod_kube_network::policy::{self, Cluster, Plan, TABLE};
use isopod_kube_network::{Element, Shared};
use tokio::task::spawn_blocking;

use crate::Result;
use crate::context::{Context, Task, settle, started_queue};
use crate::table::{Table, watch_ruleset};

/// The fields of pods and namespaces that a plan depends on and that can change.
const INPUTS: [&str; 5] =
    ["/metadata/uid", "/metadata/labels", "/spec/nodeName", "/status/podIPs", "/status/phase"];

/// The watches that only a cluster with policies needs.
struct Watches {
    pods: Informer,
    namespaces: Informer,
    _ruleset: Task,
}

struct Enforcer {
    table: Table,
    elements: BTreeSet<Element>,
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

    let mut enforcer = Enforcer { table: Table::new(TABLE), elements: BTreeSet::new() };
    let mut watches = None;
    loop {
        queue.next().await;
        let policies = policies.list();
        if policies.is_empty() {
            watches = None;
            settle(&queue, &(), "remove the rules of NetworkPolicies", enforcer.table.delete());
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
        let inputs = policies.clone();
        let result;
        (result, enforcer) = spawn_blocking(move || {
            let cluster = Cluster {
                policies: &inputs,
                pods: &pods,
                namespaces: &namespaces,
                node: &node,
                dns: &dns,
            };
            (enforcer.apply(policy::plan(&cluster)), enforcer)
        })
        .await?;
        warn_if_not_enforced(&context, &policies, &result, enforcer.elements.is_empty());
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

impl Enforcer {
    fn apply(&mut self, Plan { layout, elements }: Plan) -> Result<()> {
        self.table.verify();
        if self.table.is_unknown() {
            self.elements.clear();
        }
        let removed: Vec<_> = self.elements.difference(&elements).cloned().collect();
        let added: Vec<_> = elements.difference(&self.elements).cloned().collect();
        self.elements = elements;
        self.table.commit(layout, &removed, &added)
    }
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
