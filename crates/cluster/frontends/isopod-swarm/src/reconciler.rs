//! The leader's loop: it applies each service's objects, and carries out the plans of
//! `isopod-swarm-model`. It keeps no state of its own, so any manager can take over at any time.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use isopod_base::times::Timestamp;
use isopod_kube_client::{Informer, Key, Leadership, Object, Patch, Query, Resource, WorkQueue};
use isopod_kube_types::Kind as _;
use isopod_kube_types::core::Pod;
use isopod_swarm_model::document::POD_RANGE;
use isopod_swarm_model::json::{edit_metadata, read_object};
use isopod_swarm_model::labels::{self, NAMESPACE};
use isopod_swarm_model::plugins::VOLUME_DRIVERS;
use isopod_swarm_model::slots::{self, Step};
use isopod_swarm_model::{
    Error, Kind, Node, NodeView, Observed, Record, Result, Service, assignment, attachment,
    cluster, has_wireguard, rollout, translate,
};
use serde_json::Value;
use tokio::task::JoinSet;
use tracing::Instrument;

use crate::daemon::Session;
use crate::store::{self, Store, adopt, failure, of_kind};
use crate::{attachments, leases, lock, roles};

const WORKERS: usize = 4;
/// The interval at which objects are applied again, in case somebody has changed them.
const RESYNC: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Work {
    Nodes,
    /// The format of the swarm's record.
    Migration,
    /// The networks that workers may read, and the names of attached containers.
    Attachments,
    /// The addresses in the subnets of networks.
    Leases,
    /// A service, by its ID.
    Service(String),
}

struct Reconciler {
    store: Store,
    queue: WorkQueue<Work>,
    swarm: Informer,
    services: Informer,
    networks: Informer,
    node_records: Informer,
    nodes: Informer,
    attached: Informer,
    pods: Informer,
    /// The Kubernetes Services of the services.
    virtual_ips: Informer,
    leases: Informer,
    /// The objects that were last applied for each service, and when. Attachments have the key "".
    applied: Mutex<HashMap<String, (Vec<Value>, Instant)>>,
}

/// Returns the key of the leader's Lease.
pub(crate) fn lease() -> Key {
    Key::new(NAMESPACE, "swarm-leader")
}

/// Reconciles whenever this manager holds the Lease.
pub(crate) async fn run(session: Arc<Session>) {
    let store = session.store().await;
    loop {
        let leadership = Leadership::acquire(
            &store.client,
            &lease(),
            &session.member.node_name,
            isopod_kube_client::LeaseTerm::default(),
        )
        .await;
        tokio::select! {
            _ = leadership.hold() => tracing::warn!("this manager is no longer the leader"),
            () = lead(store.clone()) => {}
        }
    }
}

async fn lead(store: Store) {
    let records = |kind| Informer::start(&store.client, &store::resource(kind), of_kind(kind));
    let of_services = |resource| {
        Informer::start(&store.client, resource, store::labelled(store::of_service(None)))
    };
    let this = Arc::new(Reconciler {
        queue: WorkQueue::new(),
        swarm: records(Kind::Cluster),
        services: records(Kind::Service),
        networks: records(Kind::Network),
        node_records: records(Kind::Node),
        nodes: Informer::start(&store.client, &Resource::NODES, Query::default()),
        attached: Informer::start(
            &store.client,
            &Resource::PODS,
            store::labelled(labels::ATTACHMENT.into()),
        ),
        pods: of_services(&Resource::PODS),
        virtual_ips: of_services(&Resource::SERVICES),
        leases: leases::watch(&store),
        applied: Mutex::default(),
        store,
    });
    this.services.add_index("id", |object| Vec::from_iter(service_id(object)));
    // A holder that is missing from a cache would lose its address.
    let for_leases = [
        &this.networks,
        &this.services,
        &this.pods,
        &this.attached,
        &this.virtual_ips,
        &this.leases,
    ];
    for informer in [&this.swarm, &this.node_records, &this.nodes].into_iter().chain(for_leases) {
        informer.synced().await;
    }

    let enqueue = |informer: &Informer, work: fn(&isopod_kube_client::Change) -> Option<Work>| {
        let queue = this.queue.clone();
        informer.on_change(move |change| work(change).into_iter().for_each(|work| queue.add(work)));
    };
    for informer in for_leases {
        enqueue(informer, |_| Some(Work::Leases));
    }
    enqueue(&this.pods, |change| {
        Some(Work::Service(change.object().label(labels::SERVICE)?.to_owned()))
    });
    enqueue(&this.services, |change| service_id(change.object()).map(Work::Service));
    enqueue(&this.swarm, |_| Some(Work::Migration));
    enqueue(&this.swarm, |_| Some(Work::Attachments));
    enqueue(&this.networks, |_| Some(Work::Attachments));
    enqueue(&this.attached, |change| change.old.is_none().then_some(Work::Attachments));
    enqueue(&this.node_records, |_| Some(Work::Nodes));
    enqueue(&this.nodes, |change| {
        // A heartbeat changes none of these.
        let essence = |node: &Arc<Value>| {
            let is_encrypted = has_wireguard(node);
            let node: NodeView = read_object(node);
            let ready = node.ready().map(|ready| ready.status.clone());
            let drivers = node.metadata.annotations.get(VOLUME_DRIVERS).cloned();
            (node.metadata.labels, node.spec, ready, is_encrypted, drivers)
        };
        (change.old.as_ref().map(essence) != change.new.as_ref().map(essence))
            .then_some(Work::Nodes)
    });

    let workers = JoinSet::from_iter((0..WORKERS).map(|_| Arc::clone(&this).work()));
    workers.join_all().await;
}

fn service_id(object: &Value) -> Option<String> {
    Some(Record::decode(Kind::Service, object.clone()).ok()?.id().to_owned())
}

fn decode_all(kind: Kind, objects: &[Arc<Value>]) -> Result<Vec<Record>> {
    objects.iter().map(|object| Record::decode(kind, Value::clone(object))).collect()
}

impl Reconciler {
    async fn work(self: Arc<Self>) {
        loop {
            let work = self.queue.next().await;
            self.reconcile(&work).instrument(tracing::info_span!("reconcile", ?work)).await;
        }
    }

    async fn reconcile(&self, work: &Work) {
        let outcome = match work {
            Work::Nodes => self.reconcile_nodes().await,
            Work::Migration => self.migrate().await,
            Work::Attachments => self.reconcile_attachments().await,
            Work::Leases => self.reconcile_leases().await,
            Work::Service(id) => self.reconcile_service(id).await,
        };

        match outcome {
            Ok(wake) => {
                self.queue.done(work);
                wake.into_iter().for_each(|delay| self.queue.add_after(work.clone(), delay));
            }
            Err(error) => {
                // A stale cache causes these two, and the next attempt has a newer one.
                if error.status != 404 && error != Error::out_of_sequence() {
                    tracing::warn!("cannot reconcile: {error}");
                }
                self.queue.failed(work);
            }
        }
    }

    fn members(&self) -> Result<Vec<Node>> {
        let objects = self.nodes.list().iter().map(|node| Value::clone(node)).collect();
        Ok(Node::all(objects, &decode_all(Kind::Node, &self.node_records.list())?))
    }

    fn swarm(&self) -> Result<Option<Record>> {
        Ok(decode_all(Kind::Cluster, &self.swarm.list())?.pop())
    }

    async fn migrate(&self) -> Result<Option<Duration>> {
        if let Some(swarm) = self.swarm()?.filter(Record::needs_migration) {
            self.store.put(&swarm).await?;
        }
        Ok(None)
    }

    async fn reconcile_nodes(&self) -> Result<Option<Duration>> {
        let ids = self.services.list().into_iter().filter_map(|object| service_id(&object));
        ids.for_each(|id| self.queue.add(Work::Service(id)));
        let members = self.members()?;
        for node in &members {
            if let Some(patch) = node.patch() {
                let path = Resource::NODES.path(&node.object.key());
                self.store.client.patch(&path, Patch::Merge, &patch).await.map_err(failure)?;
            }
        }
        // A demoted manager that is down, or already runs its agent, cannot remove itself.
        let is_demoted = |node: &&Node| !node.is_manager() && node.record.version() > 1;
        for node in members.iter().filter(is_demoted) {
            if node.is_down() || node.object.annotation("isopod.io/role") == Some("agent") {
                roles::remove_server(&self.store, node.name()).await?;
            }
        }
        Ok(Some(RESYNC))
    }

    async fn reconcile_attachments(&self) -> Result<Option<Duration>> {
        let networks = decode_all(Kind::Network, &self.networks.list())?;
        let pod_range = self.swarm()?.and_then(|swarm| POD_RANGE.get(&swarm.document));
        let mut objects = attachments::directory(&networks, &pod_range.unwrap_or_default());
        objects.extend(leases::grant());
        for pod in self.attached.list() {
            let owner = read_object::<Pod>(&pod).as_controller();
            for mut object in attachment::objects(&pod, &networks) {
                edit_metadata(&mut object, |it| it.owner_references = vec![owner.clone()]);
                objects.push(object);
            }
        }

        let (earlier, since) = self.take_applied("");
        for object in objects.iter().filter(|object| !earlier.contains(object)) {
            self.store.apply(object).await?;
        }
        lock(&self.applied).insert(String::new(), (objects, since));
        Ok(Some(RESYNC))
    }

    async fn reconcile_leases(&self) -> Result<Option<Duration>> {
        let networks = decode_all(Kind::Network, &self.networks.list())?;
        let holders = || {
            Ok(leases::Holders {
                services: decode_all(Kind::Service, &self.services.list())?,
                objects: self.virtual_ips.list(),
                pods: [self.pods.list(), self.attached.list()].concat(),
            })
        };
        leases::renew(&self.store, &self.leases, &networks, holders).await?;
        Ok(None)
    }

    /// Returns the objects that need not be applied again, and the time at which all last were.
    fn take_applied(&self, key: &str) -> (Vec<Value>, Instant) {
        let earlier = lock(&self.applied).remove(key).filter(|(_, at)| at.elapsed() < RESYNC);
        earlier.unwrap_or((Vec::new(), Instant::now()))
    }

    async fn reconcile_service(&self, id: &str) -> Result<Option<Duration>> {
        let service = decode_all(Kind::Service, &self.services.indexed("id", id))?.pop();
        // Slots must never be given out twice, so pods and history are not read from a cache.
        let (pods, history) = self.store.tasks(Some(id)).await?;
        let Some(service) = service else {
            lock(&self.applied).remove(id);
            for step in pods.iter().filter_map(slots::release) {
                self.carry_out(step, None).await?;
            }
            return Ok(None);
        };
        let nodes = self.members()?;
        let now = Timestamp::now();
        let observed = Observed::new(&service, &nodes, &pods, &history, now);
        let rollout = rollout::advance(&observed, now);
        if let Some(record) = &rollout.record {
            self.services.observe(self.store.put(record).await?.object);
            return Ok(Some(Duration::ZERO));
        }

        let limit = self.swarm()?.map_or(usize::MAX, |swarm| cluster::history_limit(swarm.spec()));
        let networks = decode_all(Kind::Network, &self.networks.list())?;
        let mut plan = slots::plan(&observed, limit, now);
        let assigned = assignment::extend(&mut plan, &observed, &networks);

        let is_archiving = matches!(plan.steps.first(), Some(Step::Archive(_)));
        let applied = self.apply(&service, &networks, &nodes, rollout.tolerated).await;
        for step in plan.steps {
            self.carry_out(step, Some(&service)).await?;
        }
        applied.and(assigned)?;
        Ok([rollout.wake, plan.wake, is_archiving.then_some(Duration::ZERO)]
            .into_iter()
            .flatten()
            .min())
    }

    async fn apply(
        &self,
        service: &Record,
        networks: &[Record],
        nodes: &[Node],
        tolerated: usize,
    ) -> Result<()> {
        let mut objects = translate(Service(service), networks, nodes, tolerated)?;
        objects.iter_mut().for_each(|object| adopt(service, object));
        let (earlier, since) = self.take_applied(service.id());
        if objects != earlier {
            for object in objects.iter().filter(|object| !earlier.contains(object)) {
                self.store.apply(object).await?;
            }
            self.store.prune(service.id(), &objects).await?;
        }
        lock(&self.applied).insert(service.id().to_owned(), (objects, since));
        Ok(())
    }

    async fn carry_out(&self, step: Step, service: Option<&Record>) -> Result<()> {
        match (step, service) {
            (Step::Archive(task), Some(service)) => {
                let mut record = task.record(service);
                adopt(service, &mut record.object);
                self.store.put(&record).await.map(drop)
            }
            (Step::Archive(_), None) => Ok(()),
            (Step::Forget(id), _) => {
                self.store.delete(&Resource::CONFIG_MAPS, &Kind::Task.object_name(&id)).await
            }
            (Step::DeletePod(name), _) => self.store.delete(&Resource::PODS, &name).await,
            (Step::PatchPod(name, patch), _) => {
                let path = Resource::PODS.path(&Key::new(NAMESPACE, &name));
                self.store
                    .client
                    .patch(&path, Patch::Strategic, &patch)
                    .await
                    .map(drop)
                    .map_err(failure)
            }
        }
    }
}
