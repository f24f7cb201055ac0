//! Keeps the nftables table of Services in step with the API (`kube-proxy`).

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use isopod_kube_client::{Key, WorkQueue};
use isopod_kube_network::services::{self, Frontend, Planner, TABLE};
use isopod_kube_network::{Node, UDP};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::{Kind, Meta};
use isopod_netfilter::conntrack::{self, Flow};
use isopod_netfilter::{Batch, INET, Subnet, ruleset};
use tokio::task::spawn_blocking;

use crate::context::{Context, Task, settle};
use crate::dns;
use crate::error::{Error, Result};
use crate::host::{self, Route};
use crate::informers::slices_of;
use crate::table::{Table, watch_ruleset};

/// Attempts to delete affinity entries, which may expire between the listing and the deletion.
const PURGE_ATTEMPTS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Job {
    /// Services or the node changed.
    Update,
    /// The addresses of any node changed.
    Nodes,
    /// The host's ruleset changed.
    Verify,
}

struct Proxy {
    context: Arc<Context>,
    service_cidrs: Vec<Subnet>,
    /// The endpoints of the built-in DNS server, which are this node's own and not in the API.
    dns_slices: Vec<Arc<EndpointSlice>>,
    node: Node,
    zone: Option<String>,
    planner: Planner,
    table: Table,
}

pub(crate) async fn run(context: Arc<Context>, dns_slices: Vec<Arc<EndpointSlice>>) -> Result<()> {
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

    report_ignored_fields(&context);
    let queue = WorkQueue::new();
    let changed = Arc::new(Mutex::new(BTreeSet::new()));
    let on_service = queue.clone();
    let keys = Arc::clone(&changed);
    context.on_service_change(move |key| {
        lock(&keys).insert(key);
        on_service.add(Job::Update);
    });
    let on_node = queue.clone();
    context.on_node_change(move || on_node.add(Job::Update));
    let on_nodes = queue.clone();
    context.informers.nodes().on_change(move |change| {
        if change.differs(Node::of) {
            on_nodes.add(Job::Nodes);
        }
    });
    let on_ruleset = queue.clone();
    let _watch = Task::spawn(watch_ruleset(move || on_ruleset.add(Job::Verify)));

    // The rules of the previous process stay in force until the whole state is known.
    context.services_synced().await;
    context.informers.nodes().synced().await;
    queue.add(Job::Verify);

    let mut proxy = Proxy {
        node: context.node(),
        zone: None,
        context,
        service_cidrs,
        dns_slices,
        planner: Planner::default(),
        table: Table::new(TABLE),
    };
    loop {
        let job = queue.next().await;
        let keys = std::mem::take(&mut *lock(&changed));
        let result;
        (result, proxy) = spawn_blocking(move || (proxy.reconcile(job, keys), proxy)).await?;
        settle(&queue, &job, "route Services", result);
    }
}

fn report_ignored_fields(context: &Context) {
    let events = context.events.clone();
    context.informers.services().on_change(move |change| {
        if let Some(service) =
            change.new.as_ref().filter(|_| change.differs(services::ignored_fields))
        {
            events.ignored_fields(&service.reference(), &services::ignored_fields(service));
        }
    });
}

impl Proxy {
    fn reconcile(&mut self, job: Job, changed: BTreeSet<Key>) -> Result<()> {
        self.plan(changed);
        // A new process may begin with any job, and its table is unknown then.
        if job == Job::Nodes || self.table.is_unknown() {
            let nodes = self.context.informers.nodes().list();
            let nodes = nodes.iter().map(|node| Node::of(node)).chain([self.node.clone()]);
            self.planner.set_cluster_sources(&self.context.options.cluster_cidrs, nodes);
        }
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
            return Err(Error::StaleAffinity);
        }
        if is_replaced || !update.stale_flows.is_empty() {
            conntrack::delete_where(&|flow| self.is_stale(flow, &update.stale_flows))?;
        }
        if is_replaced || !update.removed.is_empty() {
            conntrack::delete_unanswered_where(&|flow| self.awaits_lost_endpoint(flow))?;
        }
        if job == Job::Verify { host::exempt_services(true) } else { Ok(()) }
    }

    fn plan(&mut self, mut changed: BTreeSet<Key>) {
        let services = self.context.informers.services();
        let node = self.context.node();
        let zone = self.context.node_view().zone().map(str::to_owned);
        if node != self.node || zone != self.zone {
            changed.extend(services.list().iter().map(|service| service.key()));
            self.node = node;
            self.zone = zone;
        }

        for key in changed {
            let slices = if key == dns::service_key() && !self.dns_slices.is_empty() {
                self.dns_slices.clone()
            } else {
                slices_of(self.context.informers.slices(), &key)
            };
            let claims = services.get(&key).map(|service| {
                services::claims_of(&service, &slices, &self.node, self.zone.as_deref())
            });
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

    /// A connection that was sent to a pod just as it vanished repeats its SYN to that address, for
    /// two minutes. Without its entry, the next SYN reaches another endpoint or is refused.
    fn awaits_lost_endpoint(&self, flow: &Flow) -> bool {
        let destination = flow.original.destination;
        let endpoint = flow.reply.source;
        if flow.original.protocol == UDP || destination == endpoint {
            return false;
        }

        let protocol = flow.original.protocol;
        let exact = Frontend { address: destination.ip(), protocol, port: destination.port() };
        let mut frontends = [exact, exact.with_all_ports(), exact.on_node()].into_iter();
        frontends.any(|frontend| self.planner.route(frontend).is_some())
            && !self.planner.leads_to(exact, endpoint)
            && !self.planner.leads_to(exact.on_node(), endpoint)
    }

    /// NAT is decided on a flow's first packet, and a UDP client that keeps its port keeps its flow.
    fn is_stale(&self, flow: &Flow, changed: &BTreeSet<Frontend>) -> bool {
        if flow.original.protocol != UDP {
            return false;
        }
        let address = flow.original.destination.ip();
        let port = flow.original.destination.port();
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
