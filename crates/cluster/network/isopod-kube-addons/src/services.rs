//! Keeps the nftables table of Services in step with the API (`kube-proxy`).

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::sync::{Arc, Mutex};

use isopod_kube_client::{Key, Object, Resource, WorkQueue};
use isopod_kube_network::services::{self, Frontend, Planner, TABLE};
use isopod_kube_network::{Node, Shared, UDP};
use isopod_netfilter::conntrack::{self, Flow};
use isopod_netfilter::{Batch, INET, Subnet, ruleset};
use tokio::task::spawn_blocking;

use crate::context::{Context, Task, lock, settle, slices_of};
use crate::host::{self, Route};
use crate::table::{Table, watch_ruleset};
use crate::{Result, dns};

/// Attempts to delete affinity entries, which may expire between the listing and the deletion.
const PURGE_ATTEMPTS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Job {
    /// Services or the node changed.
    Update,
    /// The host's ruleset changed.
    Verify,
}

struct Proxy {
    context: Arc<Context>,
    service_cidrs: Vec<Subnet>,
    /// The endpoints of the built-in DNS server, which are this node's own and not in the API.
    dns_slices: Vec<Shared>,
    node: Node,
    planner: Planner,
    table: Table,
}

pub(crate) async fn run(context: Arc<Context>, dns_slices: Vec<Shared>) -> Result<()> {
    let cidrs = context.options.service_cidrs.iter().map(|cidr| cidr.parse());
    let service_cidrs: Vec<Subnet> = cidrs.collect::<Result<_, _>>()?;
    // Linux turns an IPv6 route through the loopback interface into a reject route.
    let routes =
        service_cidrs.iter().filter(|cidr| !cidr.is_v6()).map(|&cidr| Route::Services(cidr));
    if !context.is_enabled("kube-proxy") {
        if context.options.node_name.is_some() {
            routes.for_each(Route::remove);
            Table::new(TABLE).delete()?;
            host::exempt_services(false).ok();
        }
        return Ok(());
    }
    for error in routes.filter_map(|route| route.add().err()) {
        tracing::warn!("cannot add a route to the Service range: {error}");
    }

    let (queue, changed) = (WorkQueue::new(), Arc::new(Mutex::new(BTreeSet::new())));
    let (on_service, on_node, on_ruleset) = (queue.clone(), queue.clone(), queue.clone());
    let keys = Arc::clone(&changed);
    context.on_service_change(move |key| {
        lock(&keys).insert(key);
        on_service.add(Job::Update);
    });
    context.on_node_change(move || on_node.add(Job::Update));
    let _watch = Task::spawn(watch_ruleset(move || on_ruleset.add(Job::Verify)));
    // The rules of the previous process stay in force until the whole state is known.
    context.services_synced().await;
    queue.add(Job::Verify);

    let (node, planner, table) = (context.node(), Planner::default(), Table::new(TABLE));
    let mut proxy = Proxy { context, service_cidrs, dns_slices, node, planner, table };
    loop {
        let job = queue.next().await;
        let keys = std::mem::take(&mut *lock(&changed));
        let result;
        (result, proxy) = spawn_blocking(move || (proxy.reconcile(job, keys), proxy)).await?;
        settle(&queue, &job, "route Services", result);
    }
}

impl Proxy {
    fn reconcile(&mut self, job: Job, changed: BTreeSet<Key>) -> Result<()> {
        self.plan(changed);
        if job == Job::Verify {
            self.table.verify();
        }
        let is_replaced = self.table.is_unknown();
        let update =
            if is_replaced { self.planner.take_everything() } else { self.planner.take_update() };
        let layout = self.planner.layout(&self.node, &self.service_cidrs);
        self.table.commit(layout, &update.removed, &update.added)?;
        if update.has_stale_affinity && (0..PURGE_ATTEMPTS).all(|_| self.purge_affinity().is_err())
        {
            self.table.forget();
            return Err("the session affinity entries cannot be updated".into());
        }
        if is_replaced || !update.stale_flows.is_empty() {
            conntrack::delete_where(&|flow| self.is_stale(flow, &update.stale_flows))?;
        }
        if job == Job::Verify { host::exempt_services(true) } else { Ok(()) }
    }

    fn plan(&mut self, mut changed: BTreeSet<Key>) {
        let (services, slices) =
            (self.context.informers.get(&Resource::SERVICES), self.context.slices());
        let node = self.context.node();
        if node != self.node {
            changed.extend(services.list().iter().map(|service| service.key()));
            self.node = node;
        }
        for key in changed {
            let slices = if key == dns::service_key() && !self.dns_slices.is_empty() {
                self.dns_slices.clone()
            } else {
                slices_of(&slices, &key)
            };
            let claims =
                services.get(&key).map(|service| services::claims(&service, &slices, &self.node));
            let mut claims = claims.unwrap_or_default();
            crate::balancer::ports::narrow(&mut claims, &self.node.addresses);
            self.planner.set(key, claims);
        }
    }

    /// Forgets the clients of endpoints that are gone, and of Services that lost their affinity.
    fn purge_affinity(&mut self) -> Result<()> {
        let mut batch = Batch::new(INET, TABLE);
        for map in self.table.dynamic_sets() {
            let mut entries = ruleset::elements(INET, TABLE, &map)?;
            entries.retain(|(key, data)| !self.planner.is_affinity_valid(&map, key, data));
            batch.delete_elements(&map, &Vec::from_iter(entries.into_iter().map(|(key, _)| key)));
        }
        Ok(self.table.run(batch)?)
    }

    /// NAT is decided on a flow's first packet, and a UDP client that keeps its port keeps its flow.
    fn is_stale(&self, flow: &Flow, changed: &BTreeSet<Frontend>) -> bool {
        if flow.original.protocol != UDP {
            return false;
        }
        let (address, port) = (flow.original.destination.ip(), flow.original.destination.port());
        let mut frontend = Frontend { address, protocol: UDP, port };
        if !changed.contains(&frontend)
            && !self.service_cidrs.iter().any(|cidr| cidr.contains(address))
        {
            let is_other_service = self.planner.route(frontend).is_some();
            frontend = frontend.on_node();
            // Only an address of this node can be bound.
            if is_other_service
                || !changed.contains(&frontend)
                || UdpSocket::bind((address, 0)).is_err()
            {
                return false;
            }
        }
        !self.planner.leads_to(frontend, flow.reply.source)
    }
}
