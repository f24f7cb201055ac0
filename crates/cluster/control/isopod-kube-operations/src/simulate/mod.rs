//! Simulated nodes: they send heartbeats and report their pods as running, but run nothing.
//!
//! One process serves thousands of nodes with two watches. It keeps a pod in memory only until its
//! status is written.

mod objects;

use isopod_base::lock;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, future, stream};
use isopod_kube_client::{
    Client, Event, Key, Object, Patch, Query, Resource, Update, WorkQueue, reflect,
};
use serde_json::{Value, json};

/// The key of the label and of the taint that simulated nodes have.
pub const SIMULATED: &str = "isopod.io/simulated";

const LEASE_NAMESPACE: &str = "kube-node-lease";
/// Heartbeats and pods together take half of the seats that the server gives to one user.
const WORKERS: usize = 16;

/// The nodes to simulate.
#[derive(Debug, Clone)]
pub struct Options {
    /// The number of nodes.
    pub count: usize,
    /// Nodes are named `PREFIX-INDEX`.
    pub prefix: String,
    /// The capacity of each node, as a map of quantities.
    pub capacity: Value,
    /// Additional labels.
    pub labels: Vec<(String, String)>,
    /// The number of zones that the nodes are spread over; 0 sets no zone label.
    pub zones: usize,
    /// The time between two heartbeats of a node.
    pub heartbeat: Duration,
    /// The `kubeletVersion` that the nodes report.
    pub kubelet_version: String,
}

/// A failure to add or remove simulated nodes.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A real node has the name.
    #[error("node {0} exists and is not simulated; choose another --prefix")]
    NameTaken(String),
    /// A request failed.
    #[error(transparent)]
    Request(#[from] isopod_kube_client::Error),
}

/// A set of simulated nodes.
pub struct Simulation {
    client: Client,
    options: Options,
    /// The registered nodes, each with whether it is Ready.
    nodes: Mutex<HashMap<String, bool>>,
    /// The pods that await a write.
    pending: Mutex<HashMap<Key, Value>>,
    queue: WorkQueue,
    next_address: AtomicU32,
}

impl Simulation {
    /// Creates a simulation without contacting the server.
    pub fn new(client: Client, options: Options) -> Arc<Self> {
        Arc::new(Self {
            client,
            options,
            nodes: Mutex::default(),
            pending: Mutex::default(),
            queue: WorkQueue::new(),
            next_address: AtomicU32::new(u32::from_be_bytes(isopod_base::id::random_bytes())),
        })
    }

    /// Registers the nodes, and adopts those that an earlier run left. Call [`Self::run`] meanwhile.
    pub async fn register(&self) -> Result<(), Error> {
        let indexes = stream::iter(0..self.options.count).map(Ok);
        indexes.try_for_each_concurrent(WORKERS, |index| self.register_node(index)).await
    }

    /// Sends heartbeats and serves the nodes' pods for ever.
    pub async fn run(self: Arc<Self>) {
        let client = &self.client;
        let bound = Query::with_fields("spec.nodeName!=".into());
        let on_node = |update| self.note_nodes(update);
        let on_pod = |update| self.note_pods(update);
        tokio::join!(
            reflect(client.clone(), Resource::NODES, self.query(), objects::trim_node, on_node),
            reflect(client.clone(), Resource::PODS, bound, objects::trim_pod, on_pod),
            future::join_all((0..WORKERS).map(|worker| self.send_heartbeats(worker))),
            future::join_all((0..WORKERS).map(|_| self.serve_pods())),
        );
    }

    /// Deletes the simulated nodes with this prefix and their pods, and returns how many nodes.
    pub async fn remove(&self) -> Result<usize, Error> {
        let nodes = self.client.list(&Resource::NODES, &self.query()).await?;
        let names: std::collections::HashSet<&str> = nodes.iter().map(Object::name).collect();
        // The nodes go first, so that replacement pods are not scheduled to them.
        let keys = |namespace| names.iter().map(|name| Key::new(namespace, name)).collect();
        self.delete_all(&Resource::NODES, keys("")).await?;
        self.delete_all(&Resource::LEASES, keys(LEASE_NAMESPACE)).await?;

        let mut pods = Vec::new();
        let mut next = String::new();
        loop {
            let parameters = [("limit", "500"), ("continue", next.as_str())];
            let path = Query::default().path(&Resource::PODS, &parameters);
            let page = self.client.send(http::Method::GET, &path, &Value::Null).await?;
            let is_ours = |pod: &&Value| names.contains(pod["spec"]["nodeName"].text());
            let identify = |pod: &Value| (pod.key(), pod.uid().to_owned());
            pods.extend(page["items"].items().iter().filter(is_ours).map(identify));
            page["metadata"]["continue"].text().clone_into(&mut next);
            if next.is_empty() {
                break;
            }
        }
        let deletions = stream::iter(&pods).map(|(key, uid)| self.finish_deletion(key, uid));
        deletions.buffer_unordered(2 * WORKERS).try_collect::<()>().await?;
        Ok(names.len())
    }

    fn query(&self) -> Query {
        let labels = format!("{}={}", objects::GROUP_LABEL, self.options.prefix);
        Query { labels, ..Query::default() }
    }

    fn name(&self, index: usize) -> String {
        format!("{}-{index}", self.options.prefix)
    }

    fn owns(&self, node: &str) -> bool {
        lock(&self.nodes).contains_key(node)
    }

    async fn register_node(&self, index: usize) -> Result<(), Error> {
        let name = self.name(index);
        let node = objects::node(&name, index, &self.options);
        let node = match self.client.create(&Resource::NODES, &node).await {
            Err(error) if error.is_conflict() => {
                self.client.get(&Resource::NODES, &Key::new("", &name)).await?
            }
            created => created?,
        };
        if node.label(objects::GROUP_LABEL) != Some(&self.options.prefix) {
            return Err(Error::NameTaken(name));
        }
        match self.client.create(&Resource::LEASES, &objects::lease(&node)).await {
            Err(error) if !error.is_conflict() => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn note_nodes(&self, update: Update) {
        let mut nodes = lock(&self.nodes);
        let entry = |node: &Value| (node.name().to_owned(), node.is_condition_true("Ready"));
        match update {
            Update::Listed(all, _) => *nodes = all.iter().map(entry).collect(),
            Update::Watched(Event::Applied(node)) => nodes.extend([entry(&node)]),
            Update::Watched(Event::Deleted(node)) => drop(nodes.remove(node.name())),
            Update::Watched(Event::Bookmark(_)) => {}
        }
    }

    fn note_pods(&self, update: Update) {
        let pods = match update {
            Update::Listed(pods, _) => pods,
            Update::Watched(Event::Applied(pod)) => vec![pod],
            Update::Watched(Event::Deleted(_) | Event::Bookmark(_)) => return,
        };
        let has_prefix =
            |pod: &Value| pod["spec"]["nodeName"].text().starts_with(&self.options.prefix);
        for pod in pods.into_iter().filter(|pod| has_prefix(pod) && objects::needs_write(pod)) {
            let key = pod.key();
            lock(&self.pending).insert(key.clone(), pod);
            self.queue.add(key);
        }
    }

    /// Renews the Leases of one worker's share of the nodes, spread evenly over the interval.
    async fn send_heartbeats(&self, worker: usize) {
        let share = self.options.count.div_ceil(WORKERS).max(1) as u32;
        let mut ticks = tokio::time::interval(self.options.heartbeat / share);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        for index in (worker..self.options.count).step_by(WORKERS).cycle() {
            ticks.tick().await;
            if let Err(error) = self.send_heartbeat(&self.name(index)).await {
                tracing::debug!(node = index, "a heartbeat failed: {error}");
            }
        }
    }

    async fn send_heartbeat(&self, name: &str) -> Result<(), isopod_kube_client::Error> {
        let Some(is_ready) = lock(&self.nodes).get(name).copied() else { return Ok(()) };
        let path = Resource::LEASES.path(&Key::new(LEASE_NAMESPACE, name));
        let renewal = json!({"spec": {"renewTime": isopod_kube_client::now_micro()}});
        self.client.patch(&path, Patch::Merge, &renewal).await?;
        if !is_ready {
            let path = format!("{}/status", Resource::NODES.path(&Key::new("", name)));
            let status = json!({"status": {"conditions": objects::node_conditions()}});
            self.client.patch(&path, Patch::Merge, &status).await?;
        }
        Ok(())
    }

    async fn serve_pods(&self) {
        loop {
            let key = self.queue.next().await;
            let pod = lock(&self.pending).remove(&key);
            match pod {
                Some(pod) if !self.serve_pod(&pod).await => {
                    lock(&self.pending).entry(key.clone()).or_insert(pod);
                    self.queue.failed(&key);
                }
                _ => self.queue.done(&key),
            }
        }
    }

    /// Writes a pod's next state, and returns whether nothing is left to do.
    async fn serve_pod(&self, pod: &Value) -> bool {
        let node = pod["spec"]["nodeName"].text();
        let result = if !self.owns(node) {
            // The watch of nodes may be behind that of pods.
            match self.client.find(&Resource::NODES, &Key::new("", node)).await {
                Ok(Some(node))
                    if node.label(objects::GROUP_LABEL) == Some(&self.options.prefix) =>
                {
                    return false;
                }
                found => found.map(drop),
            }
        } else if pod.is_terminating() {
            self.finish_deletion(&pod.key(), pod.uid()).await
        } else {
            let path = format!("{}/status", Resource::PODS.path(&pod.key()));
            let patch = objects::running(pod, self.next_address.fetch_add(1, Ordering::Relaxed));
            ignore_gone(self.client.patch(&path, Patch::Merge, &patch).await)
        };
        result.inspect_err(|error| tracing::debug!(pod = %pod.key(), "{error}")).is_ok()
    }

    async fn finish_deletion(&self, key: &Key, uid: &str) -> Result<(), isopod_kube_client::Error> {
        let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": uid}});
        ignore_gone(self.client.delete(&Resource::PODS, key, &options).await)
    }

    async fn delete_all(&self, resource: &Resource, keys: Vec<Key>) -> Result<(), Error> {
        let delete =
            async |key| ignore_gone(self.client.delete(resource, &key, &Value::Null).await);
        Ok(stream::iter(keys).map(delete).buffer_unordered(2 * WORKERS).try_collect().await?)
    }
}

/// Accepts the failure of a write to an object that was deleted or has changed since.
fn ignore_gone(
    result: Result<Value, isopod_kube_client::Error>,
) -> Result<(), isopod_kube_client::Error> {
    match result {
        Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error),
        _ => Ok(()),
    }
}
