//! Watches the objects that Ingresses refer to, each only while it is needed, and builds the
//! proxy's configuration from them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use isopod_kube_auth::CERTIFICATES_NAMESPACE;
use isopod_kube_client::{Informer, Key, Object, Query, Resource, WorkQueue};
use isopod_kube_ingress::{
    Objects, Problem, Reach, Routes, Surroundings, automatic_hosts, services_of,
};
use isopod_kube_network::Shared;
use isopod_kube_network::policy::{ProxyReach, Verdict};
use isopod_proxy::Config;

use crate::certificates::secrets;
use crate::context::{Context, lock, slices_of};
use crate::policy::Snapshot;

const MIDDLEWARES: Resource =
    Resource::fixed("traefik.io/v1alpha1", "Middleware", "middlewares", true);
/// How long the first list of a new watch may delay the routing table.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Sources {
    context: Arc<Context>,
    queue: WorkQueue<()>,
    /// The Services whose changes matter.
    services: Arc<Mutex<BTreeSet<Key>>>,
    watches: BTreeMap<Watched, Informer>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Watched {
    /// One Secret, so that the cluster's others are never read.
    Secret(Key),
    Middlewares,
    AutomaticCertificates,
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
        let (used, on_service) = (Arc::clone(&services), queue.clone());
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
        }
    }

    pub(super) async fn config(
        &mut self,
        ingresses: &[Shared],
        policies: &Snapshot,
    ) -> (Config, BTreeSet<Problem>) {
        *lock(&self.services) = ingresses.iter().flat_map(|ingress| services_of(ingress)).collect();
        // A new watch can lead to another, as a Middleware does to its Secret.
        loop {
            let (config, problems, asked) = self.build(ingresses, policies);
            if !self.watch(asked).await {
                return (config, problems);
            }
        }
    }

    fn build(
        &self,
        ingresses: &[Shared],
        policies: &Snapshot,
    ) -> (Config, BTreeSet<Problem>, BTreeSet<Watched>) {
        let cluster = policies.cluster();
        let reach = ProxyReach::new(&cluster);
        let view = View { sources: self, policies, reach, asked: RefCell::default() };

        let mut routes = Routes::within(ingresses, &view, &view);
        let problems = BTreeSet::from_iter(std::mem::take(&mut routes.problems));
        let mut config = routes.into_config();

        let hosts =
            BTreeSet::from_iter(ingresses.iter().flat_map(|ingress| automatic_hosts(ingress)));
        if !hosts.is_empty() {
            let stored = view.list(Watched::AutomaticCertificates);
            let issued = stored.iter().filter_map(|secret| secrets::read_certificate(secret));
            let needed = issued.filter(|issued| hosts.contains(issued.host()));
            config.certificates.extend(needed.map(|issued| issued.certificate));
            config
                .challenges
                .extend(stored.iter().filter_map(|secret| secrets::read_challenge(secret)));
        }
        (config, problems, view.asked.take())
    }

    /// Keeps exactly these watches. Returns whether one is new.
    async fn watch(&mut self, asked: BTreeSet<Watched>) -> bool {
        self.watches.retain(|watched, _| asked.contains(watched));
        let mut started = Vec::new();
        for watched in asked {
            self.watches.entry(watched).or_insert_with_key(|watched| {
                let (resource, query) = match watched {
                    Watched::Secret(key) => (Resource::SECRETS, Query::named(key)),
                    Watched::Middlewares => (MIDDLEWARES, Query::default()),
                    Watched::AutomaticCertificates => {
                        (Resource::SECRETS, Query::in_namespace(CERTIFICATES_NAMESPACE))
                    }
                };
                let informer = Informer::start(&self.context.client, &resource, query);
                let queue = self.queue.clone();
                informer.on_change(move |_| queue.add(()));
                started.push(informer.clone());
                informer
            });
        }

        let deadline = tokio::time::Instant::now() + LIST_TIMEOUT;
        for informer in &started {
            tokio::time::timeout_at(deadline, informer.synced()).await.ok();
        }
        !started.is_empty()
    }
}

impl View<'_> {
    fn list(&self, watched: Watched) -> Vec<Shared> {
        let objects = self.sources.watches.get(&watched).map(Informer::list);
        self.asked.borrow_mut().insert(watched);
        objects.unwrap_or_default()
    }
}

impl Objects for View<'_> {
    fn service(&self, key: &Key) -> Option<(Shared, Vec<Shared>)> {
        let context = &self.sources.context;
        let service = context.informers.get(&Resource::SERVICES).get(key)?;
        Some((service, slices_of(&context.slices(), key)))
    }

    fn secret(&self, key: &Key) -> Option<Shared> {
        self.list(Watched::Secret(key.clone())).into_iter().find(|secret| secret.key() == *key)
    }
}

impl Surroundings for View<'_> {
    fn middlewares(&self) -> Vec<Shared> {
        self.list(Watched::Middlewares)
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
