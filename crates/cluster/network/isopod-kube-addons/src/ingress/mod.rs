//! The Ingress controller (`traefik`): feeds the proxy's worker, opens its ports, and writes the
//! status. The worker gets routes and keys, and no access to the API.

mod chart_config;
mod gateways;
mod nginx_config;
mod placement;
mod ports;
mod reports;
mod service;
mod sources;
mod timeline;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{DirBuilder, File};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use isopod_base::chain;
use isopod_http::server::next_client;
use isopod_kube_client::WorkQueue;
use isopod_kube_ingress::Problem;
use isopod_kube_network::overlay::gateway;
use isopod_kube_network::policy::Snapshot;
use isopod_kube_overlay::Backend;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Kind, Meta};
use isopod_proxy::parent::link::{self, Link, NodeConfig, Request};
use isopod_proxy::parent::{AccessLog, Overview, sockets};
use isopod_proxy::{Config, Port, Route, Supervisor};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use self::chart_config::Settings;
pub(crate) use self::gateways::{
    GatewayCaches, has_gateways, install as install_gateway_api, on_gateway_change, private_ports,
    publish_services as publish_gateway_services,
};
use self::gateways::{Gateways, PrivateProxies};
pub(crate) use self::placement::{class, on_placement_change, served, serves_here, serving_nodes};
use self::ports::Ports;
use self::reports::{ACCESS_LOG, Outages};
pub use self::reports::{INGRESS_SOCKET, IngressQuestion};
pub(crate) use self::service::publish_service;
use self::sources::{Sources, Table};
use crate::context::{Context, Task, settle, started_queue};
use crate::error::{Error, Result};
use crate::policy::Latest;
use crate::{EdgeOptions, status};

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;
const RESTART_DELAY: Duration = Duration::from_millis(100);
/// The time for a successor of the engine's proxy to come, before this node takes the ports.
const ENGINE_RESTART_DELAY: Duration = Duration::from_secs(2);
/// The time between looks at the routes' health and at the size of the access log.
const HEALTH_INTERVAL: Duration = Duration::from_secs(2);

struct Controller {
    context: Arc<Context>,
    edge: EdgeOptions,
    proxy: Supervisor,
    ports: Ports,
    /// The engine's proxy, while it has the ports and serves the Ingresses too.
    engine: Option<Link<NodeConfig, Overview>>,
    sources: Sources,
    gateways: Gateways,
    private: PrivateProxies,
    queue: WorkQueue<()>,
    /// The routes of the last update.
    routes: Vec<Route>,
    problems: BTreeSet<Problem>,
    outages: Outages,
    overview: watch::Sender<Overview>,
}

pub(crate) async fn run(
    context: Arc<Context>,
    edge: EdgeOptions,
    mut policies: watch::Receiver<Latest>,
) -> Result<()> {
    // Inherited ports close here if they are no longer served.
    let ports = Ports::default();
    if let Some(directory) = &edge.directory {
        ports.adopt(sockets::inherit(directory).await, edge.metrics_address.is_some());
    }
    if !context.is_enabled("traefik") {
        return Ok(());
    }
    let overview = watch::Sender::default();
    // The sites are served without these too.
    let _servers = edge.directory.as_deref().and_then(|directory| {
        let started = create_directory(directory).and_then(|()| {
            Ok([ports.offer(directory)?, reports::serve(directory, overview.subscribe())?])
        });
        started
            .inspect_err(|error| tracing::warn!("cannot use {}: {error}", directory.display()))
            .ok()
    });

    let _timeline = timeline::keep(&context, &edge, overview.subscribe());

    let queue = started_queue();
    let on_placement = queue.clone();
    on_placement_change(&context, move || on_placement.add(())).await;
    placement::report_ignored_fields(&context);
    let on_node = queue.clone();
    context.on_node_change(move || on_node.add(()));
    let sources = Sources::start(&context, &queue).await;
    let gateways = Gateways::start(&context, &queue).await;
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

    let engines = edge.engine_exec_root.as_deref().and_then(listen_for_engine);
    let mut checks = tokio::time::interval(HEALTH_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut controller = Controller {
        proxy: Supervisor::new(edge.launch(&["kube-ingress"])),
        context,
        edge,
        ports,
        engine: None,
        sources,
        gateways,
        private: PrivateProxies::default(),
        queue: queue.clone(),
        routes: Vec::new(),
        problems: BTreeSet::new(),
        outages: Outages::default(),
        overview,
    };
    loop {
        let mut has_updated = false;
        let has_routes = !controller.routes.is_empty() || !controller.private.is_empty();
        tokio::select! {
            () = queue.next() => {
                let snapshot = policies.borrow_and_update().clone().unwrap_or_default();
                let result = controller.update(&snapshot).await;
                controller.check_health().await;
                settle(&queue, &(), "serve Ingresses", result);
                has_updated = true;
            }
            Ok(()) = policies.changed() => queue.add(()),
            () = controller.proxy.crashed() => queue.add_after((), RESTART_DELAY),
            _ = checks.tick(), if has_routes => controller.check_health().await,
            stream = or_pending(engines.as_ref().map(next_client)) => {
                match controller.answer_engine(stream).await {
                    Ok(Request::Borrow) => {}
                    Ok(Request::Join | Request::Return) => queue.add(()),
                    Err(error) => tracing::warn!("cannot answer the engine's proxy: {error}"),
                }
            }
            report = or_pending(controller.engine.as_mut().map(Link::receive)) => match report {
                Some(overview) => drop(controller.overview.send_replace(overview)),
                None => {
                    controller.engine = None;
                    controller.routes.clear();
                    queue.add_after((), ENGINE_RESTART_DELAY);
                }
            },
        }

        let has_port = controller.has_port();
        if (is_listening.swap(has_port, Ordering::Relaxed) != has_port) || has_updated {
            status_queue.add(());
            controller.gateways.publish(has_port, &controller.private);
        }
    }
}

fn create_directory(path: &Path) -> io::Result<()> {
    std::fs::create_dir_all(path.parent().unwrap_or(path))?;
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

fn listen_for_engine(exec_root: &Path) -> Option<UnixListener> {
    let listener =
        std::fs::create_dir_all(exec_root).and_then(|()| sockets::listen(exec_root, link::SOCKET));
    let warn = |error: &io::Error| {
        tracing::warn!(
            "the engine's proxy cannot share the ports: {}: {error}",
            exec_root.display()
        );
    };
    listener.inspect_err(warn).ok()
}

async fn or_pending<T>(future: Option<impl Future<Output = T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

impl Controller {
    async fn update(&mut self, policies: &Snapshot) -> Result<()> {
        let settings = service::settings(&self.context);
        let public = self.update_public(&settings, policies).await;

        let Self { context, edge, gateways, private, .. } = self;
        let complete = |config: &mut Config| complete(context, edge, &settings, config);
        public.and(private.update(context, edge, &gateways.plan, complete).await)
    }

    /// Runs the proxy while this node has an Ingress or a Gateway to serve, unless the engine's does that.
    async fn update_public(&mut self, settings: &Settings, policies: &Snapshot) -> Result<()> {
        let ingresses = self.ingresses();
        let objects = self.gateways.objects(settings).await;
        let table = self.sources.table(&ingresses, &objects, policies).await;
        let Table { mut config, mut problems, gateways } = table;
        complete(&self.context, &self.edge, settings, &mut config);
        problems.extend(ingresses.iter().filter_map(|ingress| settings.problem(ingress.key())));
        self.routes.clone_from(&config.routes);

        let is_idle = ingresses.is_empty() && gateways.served_gateways().next().is_none();
        if self.engine.is_some() || is_idle {
            if let Some(engine) = &self.engine {
                engine.send(&NodeConfig::from(config));
            }
            self.proxy.stop();
            self.ports.close();
            self.report(&ingresses, problems);
            self.gateways.adopt(gateways);
            return Ok(());
        }

        self.proxy.configure(config).await?;
        self.share_access_log().await;
        // An Event that a route is closed must not come before that is so.
        self.report(&ingresses, problems);
        self.gateways.adopt(gateways);
        self.open_ports(&ingresses).await
    }

    fn ingresses(&self) -> Vec<Arc<Ingress>> {
        if serves_here(&self.context) { served(&self.context) } else { Vec::new() }
    }

    fn has_port(&self) -> bool {
        self.overview.borrow().is_listening && serves_here(&self.context)
    }

    async fn answer_engine(&mut self, mut stream: UnixStream) -> io::Result<Request> {
        let request = Request::read(&mut stream).await?;
        match request {
            Request::Borrow => self.ports.send(&stream)?,
            Request::Join => {
                tracing::info!("the engine's proxy serves the Ingresses");
                self.engine = Some(Link::new(stream));
            }
            Request::Return => {
                self.engine = None;
                self.ports.adopt(sockets::receive(&stream).await?, false);
            }
        }
        Ok(request)
    }

    /// Asks the worker about the fate of requests, unless the engine reports that, and records Events.
    async fn check_health(&mut self) {
        if self.engine.is_none() {
            self.share_access_log().await;
            let health = self.proxy.health().await.unwrap_or_default();
            let is_listening =
                [Port::Http, Port::Https].iter().any(|&it| self.proxy.is_listening(it));
            let traffic = self.proxy.total_traffic().await;
            let routes = Overview::new(&self.routes, &health, 0);
            self.overview.send_replace(Overview { is_listening, traffic, ..routes });
        }

        let mut all = self.overview.borrow().clone();
        if !self.private.is_empty() {
            let access_log = self.open_access_log();
            let on_crash = || self.queue.add(());
            all.routes.extend(self.private.check_health(access_log.as_ref(), on_crash).await);
        }
        self.outages.report(&self.context, &self.gateways.plan, &all);
    }

    /// The sites are served without a log too.
    fn open_access_log(&self) -> Option<File> {
        let opened = AccessLog::new(self.edge.directory.as_ref()?.join(ACCESS_LOG)).open();
        opened.inspect_err(|error| tracing::debug!("cannot open the access log: {error}")).ok()
    }

    async fn share_access_log(&mut self) {
        if !self.routes.is_empty()
            && let Some(file) = self.open_access_log()
            && let Err(error) = self.proxy.share_access_log(&file).await
        {
            tracing::debug!("the Ingress proxy has no access log: {error}");
        }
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
            let shared = match self.ports.open(port, address) {
                Ok(socket) => self.proxy.share(port, socket.as_fd()).await,
                Err(error) => Err(error),
            };
            let Err(source) = shared else { continue };
            let node = self.context.node_name().to_owned();
            let error = Error::PortUnavailable { port: address.port().to_string(), node, source };
            let message = chain(&error).to_string();
            let gateways = self.gateways.plan.served_gateways().map(|it| it.reference());
            let objects = ingresses.iter().map(|it| it.reference()).chain(gateways);
            for object in objects.filter(|_| port != Port::Metrics) {
                self.context.events.warning(&object, "PortUnavailable", &message);
            }
            result = Err(error);
        }
        result
    }
}

/// Adds the settings that all proxies of this node share.
fn complete(context: &Context, edge: &EdgeOptions, settings: &Settings, config: &mut Config) {
    config.sources = source_addresses(context, config);
    config.logs_requests = edge.logs_requests;
    settings.apply(config);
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
