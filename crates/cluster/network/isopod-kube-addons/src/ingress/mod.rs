//! The Ingress controller (`traefik`): feeds the proxy's worker, opens its ports, and writes the
//! status. The worker gets routes and keys, and no access to the API.

mod chart_config;
mod placement;
mod service;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use isopod_base::chain;
use isopod_kube_client::WorkQueue;
use isopod_kube_ingress::Problem;
use isopod_kube_network::overlay::gateway;
use isopod_kube_network::policy::Snapshot;
use isopod_kube_overlay::Backend;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Kind, Meta};
use isopod_proxy::{Config, Port, Supervisor};
use tokio::sync::watch;

pub(crate) use self::placement::{class, on_placement_change, served, serves_here, serving_nodes};
pub(crate) use self::service::publish_service;
use self::sources::Sources;
use crate::context::{Context, Task, settle, started_queue};
use crate::error::{Error, Result};
use crate::policy::Latest;
use crate::{EdgeOptions, status};

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;
const RESTART_DELAY: Duration = Duration::from_millis(100);

struct Controller {
    context: Arc<Context>,
    edge: EdgeOptions,
    proxy: Supervisor,
    sources: Sources,
    problems: BTreeSet<Problem>,
}

pub(crate) async fn run(
    context: Arc<Context>,
    edge: EdgeOptions,
    mut policies: watch::Receiver<Latest>,
) -> Result<()> {
    if !context.is_enabled("traefik") {
        return Ok(());
    }
    let queue = started_queue();
    let on_placement = queue.clone();
    on_placement_change(&context, move || on_placement.add(())).await;
    placement::report_ignored_fields(&context);
    let on_node = queue.clone();
    context.on_node_change(move || on_node.add(()));
    let on_settings = queue.clone();
    context.informers.services().on_change(move |change| {
        if change.object().key() == service::key() {
            on_settings.add(());
        }
    });
    let sources = Sources::start(&context, &queue).await;
    // No request may pass before the NetworkPolicies are known.
    policies.wait_for(Option::is_some).await.map_err(|_| Error::PoliciesUnknown)?;

    // The status has a task of its own, so that a slow write cannot delay routes.
    let status_queue = WorkQueue::new();
    let is_listening = Arc::new(AtomicBool::new(false));
    let _status = Task::spawn(keep_status(
        Arc::clone(&context),
        Arc::clone(&is_listening),
        status_queue.clone(),
    ));

    let proxy = Supervisor::new(edge.launch(&["kube-ingress"]));
    let mut controller = Controller { context, edge, proxy, sources, problems: BTreeSet::new() };
    loop {
        tokio::select! {
            () = queue.next() => {
                let snapshot = policies.borrow_and_update().clone().unwrap_or_default();
                let result = controller.update(&snapshot).await;
                let has_port = [Port::Http, Port::Https].iter().any(|&it| controller.proxy.is_listening(it));
                is_listening.store(has_port, Ordering::Relaxed);
                status_queue.add(());
                settle(&queue, &(), "serve Ingresses", result);
            }
            Ok(()) = policies.changed() => queue.add(()),
            () = controller.proxy.crashed() => queue.add_after((), RESTART_DELAY),
        }
    }
}

impl Controller {
    /// Runs the proxy while this node has an Ingress to serve.
    async fn update(&mut self, policies: &Snapshot) -> Result<()> {
        let ingresses = if serves_here(&self.context) { served(&self.context) } else { Vec::new() };
        let (mut config, problems) = self.sources.config(&ingresses, policies).await;
        if ingresses.is_empty() {
            self.problems.clear();
            self.proxy.stop();
            return Ok(());
        }

        config.sources = source_addresses(&self.context, &config);
        config.logs_requests = self.edge.logs_requests;
        service::settings(&self.context).apply(&mut config);
        self.proxy.configure(config).await?;
        // An Event that a route is closed must not come before that is so.
        self.report(&ingresses, problems);
        self.open_ports(&ingresses).await
    }

    fn report(&mut self, ingresses: &[Arc<Ingress>], problems: BTreeSet<Problem>) {
        let by_key = BTreeMap::from_iter(ingresses.iter().map(|ingress| (ingress.key(), ingress)));
        for Problem { ingress, reason, message } in problems.difference(&self.problems) {
            if let Some(ingress) = by_key.get(ingress) {
                self.context.events.warning(&ingress.reference(), reason, message);
            }
        }
        self.problems = problems;
    }

    async fn open_ports(&mut self, ingresses: &[Arc<Ingress>]) -> Result<()> {
        let everywhere = |port| SocketAddr::from(([0, 0, 0, 0], port));
        let ports = [(Port::Http, everywhere(HTTP_PORT)), (Port::Https, everywhere(HTTPS_PORT))];
        let metrics = self.edge.metrics_address.map(|address| (Port::Metrics, address));

        let mut result = Ok(());
        for (port, address) in ports.into_iter().chain(metrics) {
            let Err(source) = self.proxy.listen(port, address).await else { continue };
            let node = self.context.node_name().to_owned();
            let error = Error::PortUnavailable { port: address.port().to_string(), node, source };
            let message = chain(&error).to_string();
            for ingress in ingresses.iter().filter(|_| port != Port::Metrics) {
                self.context.events.warning(&ingress.reference(), "PortUnavailable", &message);
            }
            result = Err(error);
        }
        result
    }
}

/// Returns the address from which each pod of another node is reached. NetworkPolicy takes it for
/// the controller's, unlike the tunnel's, which also stands for the outside clients of node ports.
fn source_addresses(context: &Context, config: &Config) -> BTreeMap<IpAddr, IpAddr> {
    let own_ranges = context.node().pod_cidrs;
    let source_for = |endpoint: IpAddr| {
        let is_pod = context.options.cluster_cidrs.iter().any(|cidr| cidr.contains(endpoint));
        let own = own_ranges.iter().find(|cidr| cidr.is_v6() == endpoint.is_ipv6())?;
        let is_routed = context.options.backend != Backend::None;
        (is_routed && is_pod && !own.contains(endpoint)).then(|| (endpoint, gateway(own)))
    };
    let endpoints = config.routes.iter().flat_map(|route| route.all_endpoints());
    endpoints.filter_map(|endpoint| source_for(endpoint.ip())).collect()
}

/// Lists this node in the status of each Ingress while it has a port.
async fn keep_status(context: Arc<Context>, is_listening: Arc<AtomicBool>, queue: WorkQueue<()>) {
    // Until the first update of the routes, the ports are not known.
    queue.next().await;
    // Other changes come here after their routes are served.
    let on_status = queue.clone();
    context.informers.ingresses().on_change(move |change| {
        if placement::keeps_settings(change) {
            on_status.add(());
        }
    });

    loop {
        let has_port = is_listening.load(Ordering::Relaxed);
        let addresses = if has_port { context.public_addresses() } else { Vec::new() };
        let mut result = Ok(());
        for ingress in served(&context) {
            result = result.and(status::publish(&context, &*ingress, &addresses).await);
        }
        settle(&queue, &(), "write the status of Ingresses", result);
        queue.next().await;
    }
}
