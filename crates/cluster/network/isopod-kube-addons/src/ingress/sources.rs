//! Watches the objects that Ingresses and Gateways refer to, each only while it is needed, and
//! builds the proxy's configuration from them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use isopod_base::lock;
use isopod_kube_auth::CERTIFICATES_NAMESPACE;
use isopod_kube_client::{Key, Query, Resource, TypedInformer, WorkQueue};
use isopod_kube_ingress::gateway::{self, Objects, Plan};
use isopod_kube_ingress::{
    Cluster, Problem, Reach, Routes, TraefikMiddleware, automatic_hosts, referenced_services,
};
use isopod_kube_network::policy::{ProxyReach, Snapshot, Verdict};
use isopod_kube_types::core::{Secret, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Kind, Meta};
use isopod_proxy::Config;

use super::placement::{Controller, controller_of};
use crate::certificates::secrets;
use crate::context::Context;
use crate::informers::{decode, slices_of};

const MIDDLEWARES: Resource =
    Resource::fixed("traefik.io/v1alpha1", "Middleware", "middlewares", true);
/// How long the first list of a new watch may delay the routing table.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for Secrets before the first table. Until then clients wait in the sockets of the last
/// process, which is better for them than a wrong certificate.
const FIRST_SECRETS_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Sources {
    context: Arc<Context>,
    queue: WorkQueue<()>,
    /// The Services whose changes matter.
    services: Arc<Mutex<BTreeSet<Key>>>,
    watches: BTreeMap<Watched, Watch>,
    has_built_config: bool,
}

/// The result of a pass.
pub(super) struct Table {
    pub(super) config: Config,
    /// The faults of Ingresses.
    pub(super) problems: BTreeSet<Problem>,
    pub(super) gateways: Plan,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Watched {
    /// One Secret, so that the cluster's others are never read.
    Secret(Key),
    Middlewares,
    AutomaticCertificates,
}

#[derive(Clone)]
enum Watch {
    Secrets(TypedInformer<Secret>),
    Middlewares(TypedInformer<TraefikMiddleware>),
}

/// The cluster as one pass sees it. It notes what the pass asks for.
struct View<'a> {
    sources: &'a Sources,
    policies: &'a Snapshot,
    reach: ProxyReach<'a>,
    asked: RefCell<BTreeSet<Watched>>,
}

impl Sources {
    /// Adds to `queue` at each change that matters. Waits for the first list of Services.
    pub(super) async fn start(context: &Arc<Context>, queue: &WorkQueue<()>) -> Self {
        let services = Arc::new(Mutex::new(BTreeSet::new()));
        let used = Arc::clone(&services);
        let on_service = queue.clone();
        context.on_service_change(move |key| {
            if lock(&used).contains(&key) {
                on_service.add(());
            }
        });
        context.services_synced().await;
        Self {
            context: Arc::clone(context),
            queue: queue.clone(),
            services,
            watches: BTreeMap::new(),
            has_built_config: false,
        }
    }

    pub(super) async fn table(
        &mut self,
        ingresses: &[Arc<Ingress>],
        gateways: &Objects,
        policies: &Snapshot,
    ) -> Table {
        let of_ingresses = ingresses.iter().flat_map(|ingress| referenced_services(ingress));
        let of_routes = gateways.routes.iter().flat_map(|it| gateway::referenced_services(it));
        *lock(&self.services) = of_ingresses.chain(of_routes).collect();

        // A new watch can lead to another, as a Middleware does to its Secret.
        loop {
            let (table, asked) = self.build(ingresses, gateways, policies);
            if !self.watch(asked).await {
                self.has_built_config = true;
                return table;
            }
        }
    }

    fn build(
        &self,
        ingresses: &[Arc<Ingress>],
        gateways: &Objects,
        policies: &Snapshot,
    ) -> (Table, BTreeSet<Watched>) {
        let reach = ProxyReach::new(policies);
        let view = View { sources: self, policies, reach, asked: RefCell::default() };

        let mut routes = Routes::build(ingresses, &view);
        let problems = BTreeSet::from_iter(std::mem::take(&mut routes.problems));
        let mut config = routes.into_config();

        let hosts =
            BTreeSet::from_iter(ingresses.iter().flat_map(|ingress| automatic_hosts(ingress)));
        if !hosts.is_empty() {
            let stored = view.secrets(Watched::AutomaticCertificates);
            let issued = stored.iter().filter_map(|secret| secrets::read_certificate(secret));
            let needed = issued.filter(|issued| hosts.contains(issued.host()));
            config.certificates.extend(needed.map(|issued| issued.certificate));
            config
                .challenges
                .extend(stored.iter().filter_map(|secret| secrets::read_challenge(secret)));
        }

        let gateways = Plan::new(gateways, &view);
        gateways.add_to(&mut config);
        (Table { config, problems, gateways }, view.asked.take())
    }

    /// Keeps exactly these watches. Returns whether one is new.
    async fn watch(&mut self, asked: BTreeSet<Watched>) -> bool {
        self.watches.retain(|watched, _| asked.contains(watched));
        let mut started = Vec::new();
        for watched in asked {
            if !self.watches.contains_key(&watched) {
                let watch = self.start_watch(&watched);
                started.push(watch.clone());
                self.watches.insert(watched, watch);
            }
        }

        let began = tokio::time::Instant::now();
        for watch in &started {
            let deadline = match watch {
                Watch::Secrets(_) if !self.has_built_config => began + FIRST_SECRETS_TIMEOUT,
                _ => began + LIST_TIMEOUT,
            };
            // One slow source must not hold up the others. Its objects arrive later.
            if tokio::time::timeout_at(deadline, watch.synced()).await.is_err() {
                tracing::warn!("building the routes before one of their sources has been listed");
            }
        }
        !started.is_empty()
    }

    fn start_watch(&self, watched: &Watched) -> Watch {
        let secrets = |query| Watch::Secrets(self.follow(&Resource::SECRETS, query));
        match watched {
            Watched::Secret(key) => secrets(Query::named(key)),
            Watched::AutomaticCertificates => secrets(Query::in_namespace(CERTIFICATES_NAMESPACE)),
            Watched::Middlewares => Watch::Middlewares(self.follow(&MIDDLEWARES, Query::default())),
        }
    }

    fn follow<K: Kind + Send + Sync>(&self, resource: &Resource, query: Query) -> TypedInformer<K> {
        let informer = TypedInformer::start(&self.context.client, resource, query, decode);
        let queue = self.queue.clone();
        informer.on_change(move |_| queue.add(()));
        informer
    }
}

impl Watch {
    async fn synced(&self) {
        match self {
            Self::Secrets(informer) => informer.synced().await,
            Self::Middlewares(informer) => informer.synced().await,
        }
    }
}

impl View<'_> {
    /// Returns a watch if it runs already. It will for the next pass.
    fn ask(&self, watched: Watched) -> Option<&Watch> {
        let watch = self.sources.watches.get(&watched);
        self.asked.borrow_mut().insert(watched);
        watch
    }

    fn secrets(&self, watched: Watched) -> Vec<Arc<Secret>> {
        match self.ask(watched) {
            Some(Watch::Secrets(informer)) => informer.list(),
            _ => Vec::new(),
        }
    }
}

impl Cluster for View<'_> {
    fn is_for_nginx(&self, ingress: &Ingress) -> bool {
        controller_of(&self.sources.context, ingress) == Controller::Nginx
    }

    fn nginx_guard(&self) -> Option<String> {
        super::service::settings(&self.sources.context).nginx_guard.map(|guard| guard.to_string())
    }

    fn service(&self, key: &Key) -> Option<(Arc<Service>, Vec<Arc<EndpointSlice>>)> {
        let informers = &self.sources.context.informers;
        Some((informers.services().get(key)?, slices_of(informers.slices(), key)))
    }

    fn secret(&self, key: &Key) -> Option<Arc<Secret>> {
        self.secrets(Watched::Secret(key.clone())).into_iter().find(|secret| secret.key() == *key)
    }

    fn middlewares(&self) -> Vec<Arc<TraefikMiddleware>> {
        match self.ask(Watched::Middlewares) {
            Some(Watch::Middlewares(informer)) => informer.list(),
            _ => Vec::new(),
        }
    }

    fn reach(&self, namespace: &str, endpoint: SocketAddr) -> Reach {
        // A slice can list a new pod before the watch of pods has its address.
        let may_be_isolated = || {
            let ranges = &self.sources.context.options.cluster_cidrs;
            ranges.iter().any(|range| range.contains(endpoint.ip()))
                && self.policies.policies.iter().any(|policy| policy.namespace() == namespace)
        };
        match self.reach.verdict(endpoint) {
            Verdict::Denied(policy) => Reach::Blocked(policy),
            Verdict::NoPod if may_be_isolated() => Reach::Undecided,
            Verdict::NoPod | Verdict::Allowed => Reach::Open,
        }
    }
}
