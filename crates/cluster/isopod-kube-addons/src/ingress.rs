//! The Ingress controller (`traefik`): feeds the proxy, opens its ports, and writes the status.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use isopod_http::listener::Listener;
use isopod_kube_client::{Informer, Key, Object, Query, Resource, WorkQueue};
use isopod_kube_ingress::{Objects, Problem, Proxy, Routes, secrets_of, services_of};
use isopod_kube_network::Shared;
use isopod_kube_network::overlay::gateway;
use isopod_kube_overlay::Backend;
use serde_json::{Value, json};

use crate::Result;
use crate::context::{Context, Task, lock, settle, slices_of, started_queue};

const CLASS: &str = "traefik";
const CONTROLLER: &str = "traefik.io/ingress-controller";
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;
/// How long a new Secret's first list may delay the routing table.
const SECRET_TIMEOUT: Duration = Duration::from_secs(2);

struct Controller {
    context: Arc<Context>,
    proxy: Arc<Proxy>,
    queue: WorkQueue<()>,
    /// The queue of the status writer, which is apart so that a slow write cannot delay routes.
    status_queue: WorkQueue<()>,
    /// The Services whose changes matter.
    services: Arc<Mutex<BTreeSet<Key>>>,
    /// One watch for each Secret in use, so that the cluster's other Secrets are never read.
    secrets: BTreeMap<Key, Informer>,
    problems: BTreeSet<Problem>,
}

pub(crate) fn class() -> Value {
    json!({"spec": {"controller": CONTROLLER}, "metadata": {"name": CLASS,
        "annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}})
}

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    if !context.is_enabled("traefik") {
        return Ok(());
    }
    let (queue, status_queue) = (started_queue(), WorkQueue::new());
    for resource in [Resource::INGRESSES, Resource::INGRESS_CLASSES] {
        let (informer, queue) = (context.informers.get(&resource), queue.clone());
        informer.on_change(move |_| queue.add(()));
        informer.synced().await;
    }
    let services = Arc::new(Mutex::new(BTreeSet::new()));
    let (used, on_service, on_node) = (Arc::clone(&services), queue.clone(), status_queue.clone());
    context.on_service_change(move |key| {
        if lock(&used).contains(&key) {
            on_service.add(());
        }
    });
    context.services_synced().await;

    let (proxy, shared) = (Proxy::new(), Arc::clone(&context));
    proxy.set_source(Box::new(move |endpoint| source_for(&shared, endpoint)));
    let _ports =
        Task::spawn(keep_ports(Arc::clone(&context), Arc::clone(&proxy), status_queue.clone()));
    context.on_node_change(move || on_node.add(()));
    let (secrets, problems) = Default::default();
    let mut controller =
        Controller { context, proxy, queue, status_queue, services, secrets, problems };
    loop {
        controller.queue.next().await;
        controller.update_routes().await;
        controller.queue.done(&());
    }
}

/// Returns the address from which a pod of another node is reached. NetworkPolicy admits it, and
/// not the tunnel's address, which also stands for the outside clients of node ports.
fn source_for(context: &Context, endpoint: IpAddr) -> Option<IpAddr> {
    let is_pod = context.options.cluster_cidrs.iter().any(|cidr| cidr.contains(endpoint));
    let own =
        context.node().pod_cidrs.into_iter().find(|cidr| cidr.is_v6() == endpoint.is_ipv6())?;
    let is_routed = context.options.backend != Backend::None;
    (is_routed && is_pod && !own.contains(endpoint)).then(|| gateway(&own))
}

/// Returns the Ingresses of our classes, and those without a class.
fn served(context: &Context) -> Vec<Shared> {
    let classes = context.informers.get(&Resource::INGRESS_CLASSES);
    let is_ours = |ingress: &Value| match ingress["spec"]["ingressClassName"].as_str() {
        Some(name) => {
            classes.get(&Key::new("", name)).is_some_and(|c| c["spec"]["controller"] == CONTROLLER)
        }
        None => ingress.annotation(CLASS_ANNOTATION).is_none_or(|class| class == CLASS),
    };
    let mut ingresses = context.informers.get(&Resource::INGRESSES).list();
    ingresses.retain(|ingress| is_ours(ingress));
    ingresses
}

impl Controller {
    async fn update_routes(&mut self) {
        let ingresses = served(&self.context);
        *lock(&self.services) = ingresses.iter().flat_map(|ingress| services_of(ingress)).collect();
        self.watch_secrets(ingresses.iter().flat_map(|ingress| secrets_of(ingress)).collect())
            .await;
        let mut routes = Routes::new(&ingresses, self);
        let problems = BTreeSet::from_iter(std::mem::take(&mut routes.problems));
        self.proxy.set_routes(routes);
        self.status_queue.add(());
        for Problem { ingress, reason, message } in problems.difference(&self.problems) {
            if let Some(ingress) = ingresses.iter().find(|other| other.key() == *ingress) {
                self.context.recorder.warning(ingress, reason, message);
            }
        }
        self.problems = problems;
    }

    async fn watch_secrets(&mut self, keys: BTreeSet<Key>) {
        self.secrets.retain(|key, _| keys.contains(key));
        let mut started = Vec::new();
        for key in keys {
            self.secrets.entry(key).or_insert_with_key(|key| {
                let informer =
                    Informer::start(&self.context.client, &Resource::SECRETS, Query::named(key));
                let queue = self.queue.clone();
                informer.on_change(move |_| queue.add(()));
                started.push(informer.clone());
                informer
            });
        }
        let deadline = tokio::time::Instant::now() + SECRET_TIMEOUT;
        for informer in started {
            tokio::time::timeout_at(deadline, informer.synced()).await.ok();
        }
    }
}

impl Objects for Controller {
    fn service(&self, key: &Key) -> Option<(Shared, Vec<Shared>)> {
        let service = self.context.informers.get(&Resource::SERVICES).get(key)?;
        Some((service, slices_of(&self.context.slices(), key)))
    }

    fn secret(&self, key: &Key) -> Option<Shared> {
        self.secrets.get(key)?.get(key)
    }
}

/// Holds the ports while there is an Ingress, and lists this node in the status while it has one.
async fn keep_ports(context: Arc<Context>, proxy: Arc<Proxy>, queue: WorkQueue<()>) {
    let mut listeners = BTreeMap::new();
    loop {
        queue.next().await;
        let ingresses = served(&context);
        let mut result = Ok(());
        for port in [HTTP_PORT, HTTPS_PORT] {
            if ingresses.is_empty() {
                listeners.remove(&port);
            } else if let Entry::Vacant(entry) = listeners.entry(port) {
                match Listener::bind(
                    ([0, 0, 0, 0], port).into(),
                    (port == HTTPS_PORT).then(|| proxy.tls()),
                ) {
                    Ok(listener) => {
                        _ = entry.insert(Task::spawn(Arc::clone(&proxy).serve(listener)))
                    }
                    Err(error) => {
                        let message = format!(
                            "Port {port} is not available on node {}: {error}",
                            context.node_name()
                        );
                        ingresses.iter().for_each(|one| {
                            context.recorder.warning(one, "PortUnavailable", &message)
                        });
                        result = Err(message.into());
                    }
                }
            }
        }
        let addresses = if listeners.is_empty() { Vec::new() } else { context.public_addresses() };
        for ingress in &ingresses {
            result = result.and(context.publish(&Resource::INGRESSES, ingress, &addresses).await);
        }
        settle(&queue, &(), "serve Ingresses", result);
    }
}
