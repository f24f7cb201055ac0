//! The state that the agent's tasks share.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use isopod_base::lock;
use isopod_kube_client::{Client, Key, Query, Recorder, Resource, TypedInformer};
use isopod_kube_pods::Pod;
use isopod_kube_types::core::{EventType, Node, Service};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Meta, PartialObject};
use tokio::sync::Notify;

use crate::cgroups::Cgroups;
use crate::devices::Devices;
use crate::images::Images;
use crate::node::Machine;
use crate::peers::Peers;
use crate::runtime::Runtime;
use crate::sources::Sources;
use crate::stats::timeline::Exits;
use crate::volumes::{Drivers, VolumeLocks};
use crate::worker::{Worker, span_of};
use crate::{Error, Options, api};

pub(crate) struct Agent {
    pub(crate) options: Options,
    pub(crate) client: Client,
    pub(crate) recorder: Recorder,
    /// The client of probes and hooks, which uses no proxy.
    pub(crate) http: isopod_http::Client,
    pub(crate) runtime: Runtime,
    pub(crate) machine: Machine,
    pub(crate) cgroups: Cgroups,
    pub(crate) images: Images,
    pub(crate) peers: Option<Peers>,
    pub(crate) sources: Sources,
    pub(crate) drivers: Drivers,
    pub(crate) volume_locks: VolumeLocks,
    pub(crate) devices: Devices,
    pub(crate) exits: Mutex<Exits>,
    pub(crate) host_ips: Vec<String>,
    /// The port of the node's API.
    pub(crate) port: u16,
    /// The pods that are bound to this node.
    pub(crate) pods: TypedInformer<Pod>,
    pub(crate) services: TypedInformer<Service>,
    /// This node alone.
    pub(crate) nodes: TypedInformer<Node>,
    /// The static pods, once their directory has been read.
    pub(crate) static_pods: Mutex<Option<Vec<Pod>>>,
    /// The workers by pod UID.
    pub(crate) workers: Mutex<HashMap<String, Arc<Worker>>>,
    /// The node's pressure conditions that are true.
    pub(crate) pressure: Mutex<Vec<&'static str>>,
    pub(crate) is_shutting_down: AtomicBool,
    /// The last renewal of the Lease succeeded.
    pub(crate) has_lease: AtomicBool,
    /// The time at which the last successful renewal was sent.
    pub(crate) lease_renewed: Mutex<Option<std::time::Instant>>,
    /// The Node was deleted with its pods, and the server no longer answers this agent.
    pub(crate) is_revoked: AtomicBool,
    /// Wakes the dispatcher.
    pub(crate) pods_changed: Arc<Notify>,
    /// Wakes the writer of the Node's status.
    pub(crate) node_changed: Arc<Notify>,
}

impl Agent {
    /// Waits for the runtime, and starts the informers.
    pub(crate) async fn start(
        client: Client,
        options: Options,
        port: u16,
    ) -> Result<Arc<Self>, Error> {
        let runtime = Runtime::connect(&options.runtime_endpoint).await;
        let machine = Machine::read(&options);
        // The option decides only if the runtime does not report its cgroup driver.
        let systemd = runtime.uses_systemd().await.unwrap_or(options.systemd_cgroups);
        let cgroups = Cgroups::new(&options.cgroup_root, systemd, options.pod_pids_max)?;
        let on_node = Query::with_fields(format!("spec.nodeName={}", options.node_name));
        let own = Query::named(&Key::new("", &options.node_name));
        let user_agent = format!("kube-probe/1.{}", isopod_kube_kinds::release::minor());
        let http = isopod_http::Options { user_agent, ..Default::default() };

        let agent = Arc::new(Self {
            recorder: Recorder::start(&client, "kubelet", &options.node_name),
            http: isopod_http::Client::new(&http)?,
            images: Images::new(&options),
            peers: options.peer_kubeconfig.as_deref().map(Peers::start).transpose()?,
            sources: Sources::default(),
            drivers: Drivers::default(),
            volume_locks: VolumeLocks::default(),
            devices: Devices::open(&options.root_directory),
            exits: Mutex::default(),
            host_ips: options.node_ips.iter().map(ToString::to_string).collect(),
            pods: TypedInformer::start(&client, &Resource::PODS, on_node, |it| Pod::decode(&it)),
            services: TypedInformer::start(
                &client,
                &Resource::SERVICES,
                Query::default(),
                api::decode,
            ),
            nodes: TypedInformer::start(&client, &Resource::NODES, own, api::decode),
            static_pods: Mutex::default(),
            workers: Mutex::default(),
            pressure: Mutex::default(),
            is_shutting_down: AtomicBool::new(false),
            has_lease: AtomicBool::new(false),
            lease_renewed: Mutex::default(),
            is_revoked: AtomicBool::new(false),
            pods_changed: Arc::default(),
            node_changed: Arc::default(),
            options,
            client,
            runtime,
            machine,
            cgroups,
            port,
        });

        let pods_changed = agent.pods_changed.clone();
        agent.pods.on_change(move |_| pods_changed.notify_one());

        let pods_changed = agent.pods_changed.clone();
        let node_changed = agent.node_changed.clone();
        agent.nodes.on_change(move |_| {
            node_changed.notify_one();
            // Mirror pods wait for the Node, their owner.
            pods_changed.notify_one();
        });
        Ok(agent)
    }

    pub(crate) fn node_key(&self) -> Key {
        Key::new("", &self.options.node_name)
    }

    /// Returns the last known Node object.
    pub(crate) fn node(&self) -> Option<Arc<Node>> {
        self.nodes.get(&self.node_key())
    }

    /// Records an Event about the node. `kubectl describe` expects the name as the UID.
    pub(crate) fn node_event(&self, kind: EventType, reason: &str, message: &str) {
        let name = &self.options.node_name;
        let metadata = ObjectMeta { uid: name.clone(), ..ObjectMeta::named("", name) };
        let node = PartialObject { api_version: String::new(), kind: "Node".into(), metadata };
        self.recorder.record(&node.to_json(), "", kind.as_str(), reason, message);
    }

    /// Records an Event about a pod, and logs it.
    pub(crate) fn pod_event(
        &self,
        pod: &Pod,
        container: &str,
        kind: EventType,
        reason: &str,
        message: &str,
    ) {
        log_event(pod, container, &kind, reason, message);
        self.record_pod_event(pod, container, kind, reason, message);
    }

    /// Records an Event about a pod or, if `container` names one, about that container.
    /// The message is not logged, so it may quote a container's output.
    pub(crate) fn record_pod_event(
        &self,
        pod: &Pod,
        container: &str,
        kind: EventType,
        reason: &str,
        message: &str,
    ) {
        // A pod that is known only from its leftovers has no object to refer to.
        if pod.spec().containers.is_empty() && pod.meta().resource_version.is_empty() {
            return;
        }

        let path = match pod.container(container) {
            Some((role, _)) => format!("spec.{}{{{container}}}", role.spec_field()),
            None => String::new(),
        };
        let metadata =
            ObjectMeta { uid: pod.uid().into(), ..ObjectMeta::named(pod.namespace(), pod.name()) };
        let object = PartialObject { api_version: "v1".into(), kind: "Pod".into(), metadata };
        self.recorder.record(&object.to_json(), &path, kind.as_str(), reason, message);
    }

    pub(crate) fn worker(&self, uid: &str) -> Option<Arc<Worker>> {
        lock(&self.workers).get(uid).cloned()
    }

    pub(crate) fn all_workers(&self) -> Vec<Arc<Worker>> {
        lock(&self.workers).values().cloned().collect()
    }
}

fn log_event(pod: &Pod, container: &str, kind: &EventType, reason: &str, message: &str) {
    let container = (!container.is_empty()).then_some(container);
    // The caller may be in another task than the pod's worker.
    if *kind == EventType::Warning {
        tracing::warn!(parent: &span_of(pod), container, reason, "{message}");
    } else {
        tracing::debug!(parent: &span_of(pod), container, reason, "{message}");
    }
}
