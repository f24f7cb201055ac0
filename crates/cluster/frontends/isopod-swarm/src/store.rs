//! Swarm's objects in the Kubernetes API.

use std::time::{Duration, Instant};

use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_types::meta::{DeleteOptions, DeletionPropagation, OwnerReference};
use isopod_kube_types::{Json, Meta, PartialObject};
use isopod_swarm_model::json::{edit_metadata, read_object};
use isopod_swarm_model::labels::{self, NAMESPACE};
use isopod_swarm_model::{Error, Kind, Node, Record, Result, select};
use serde_json::Value;

/// The time that a read waits for a server that is starting, or for a new leader.
const PATIENCE: Duration = Duration::from_secs(15);
const NO_LEADER: &str = "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.";
static WORKLOADS: [Resource; 3] = [Resource::DEPLOYMENTS, Resource::DAEMON_SETS, Resource::JOBS];

/// A client of the cluster.
#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) client: Client,
}

pub(crate) fn resource(kind: Kind) -> Resource {
    if kind.is_secret() { Resource::SECRETS } else { Resource::CONFIG_MAPS }
}

/// Returns the query for the swarm's objects that match a label selector.
pub(crate) fn labelled(labels: String) -> Query {
    Query { labels, ..Query::in_namespace(NAMESPACE) }
}

pub(crate) fn of_kind(kind: Kind) -> Query {
    labelled(format!("{}={}", labels::KIND, kind.name()))
}

/// Returns the selector for the objects of one service, or of any.
pub(crate) fn of_service(id: Option<&str>) -> String {
    id.map_or_else(|| labels::SERVICE.to_owned(), |id| format!("{}={id}", labels::SERVICE))
}

/// Converts a failure of the Kubernetes API.
pub(crate) fn failure(error: isopod_kube_client::Error) -> Error {
    let cause = isopod_base::chain(&error);
    match error.code() {
        0 | 503 | 504 => Error::new(503, format_args!("{NO_LEADER} ({cause})")),
        409 if error.reason() == "Conflict" => Error::out_of_sequence(),
        400 | 413 | 422 => Error::invalid(cause),
        code @ (404 | 409) => Error::new(code as u16, cause),
        _ => Error::new(500, cause),
    }
}

/// Makes a record the owner of an object, which the garbage collector then removes with it.
pub(crate) fn adopt(owner: &Record, object: &mut Value) {
    let PartialObject { api_version, kind, metadata } = read_object(&owner.object);
    let owner = OwnerReference {
        api_version,
        kind,
        name: metadata.name,
        uid: metadata.uid,
        ..Default::default()
    };
    edit_metadata(object, |metadata| metadata.owner_references = vec![owner]);
}

impl Store {
    pub(crate) async fn objects(&self, resource: &Resource, query: &Query) -> Result<Vec<Value>> {
        let began = Instant::now();
        loop {
            let listed = tokio::time::timeout(PATIENCE, self.client.list(resource, query)).await;
            match listed.map_err(|_| Error::new(503, NO_LEADER))?.map_err(failure) {
                Err(error) if error.status == 503 && began.elapsed() < PATIENCE => {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Returns [`Self::objects`] as types.
    pub(crate) async fn typed<T: Json + Default>(
        &self,
        resource: &Resource,
        query: &Query,
    ) -> Result<Vec<T>> {
        Ok(self.objects(resource, query).await?.iter().map(read_object).collect())
    }

    /// Returns an object that must exist.
    pub(crate) async fn get<T: Json + Default>(&self, resource: &Resource, key: &Key) -> Result<T> {
        Ok(read_object(&self.client.get(resource, key).await.map_err(failure)?))
    }

    /// Returns an object, if it exists.
    pub(crate) async fn get_optional<T: Json + Default>(
        &self,
        resource: &Resource,
        key: &Key,
    ) -> Result<Option<T>> {
        Ok(self.client.find(resource, key).await.map_err(failure)?.as_ref().map(read_object))
    }

    async fn records(&self, kind: Kind, query: &Query) -> Result<Vec<Record>> {
        let objects = self.objects(&resource(kind), query).await?;
        objects.into_iter().map(|object| Record::decode(kind, object)).collect()
    }

    pub(crate) async fn list(&self, kind: Kind) -> Result<Vec<Record>> {
        self.records(kind, &of_kind(kind)).await
    }

    /// Finds a record by its ID, its name or a prefix of its ID.
    pub(crate) async fn find(&self, kind: Kind, term: &str) -> Result<Record> {
        select(kind, self.list(kind).await?, term, |record| (record.id(), record.name()))
    }

    pub(crate) async fn cluster(&self) -> Result<Record> {
        let message =
            "the swarm was not initialized completely; run \"docker swarm leave --force\"";
        self.list(Kind::Cluster).await?.pop().ok_or_else(|| Error::new(503, message))
    }

    pub(crate) async fn nodes(&self) -> Result<Vec<Node>> {
        let objects = self.objects(&Resource::NODES, &Query::default()).await?;
        Ok(Node::all(objects, &self.list(Kind::Node).await?))
    }

    /// Returns the pods and the task history of one service, or of all.
    pub(crate) async fn tasks(&self, service: Option<&str>) -> Result<(Vec<Value>, Vec<Record>)> {
        // A task enters the history before its pod goes, so this order misses none.
        let pods = self.objects(&Resource::PODS, &labelled(of_service(service))).await?;
        let history = format!("{},{}", of_kind(Kind::Task).labels, of_service(service));
        Ok((pods, self.records(Kind::Task, &labelled(history)).await?))
    }

    /// Creates a new record, or replaces one that has not changed since it was read.
    pub(crate) async fn put(&self, record: &Record) -> Result<Record> {
        let resource = resource(record.kind);
        let object = record.encode();
        let stored = match object.uid() {
            "" => self.client.create(&resource, &object).await,
            _ => self.client.update(&resource, &object).await,
        };
        Record::decode(record.kind, stored.map_err(failure)?)
    }

    pub(crate) async fn apply(&self, object: &Value) -> Result<Value> {
        self.client.apply(&resource_of(object), object, "isopod-swarm").await.map_err(failure)
    }

    /// Has the API server validate an object, without storing it.
    pub(crate) async fn validate(&self, object: &Value) -> Result<()> {
        let path = resource_of(object).path(&object.key());
        let path = format!("{path}?fieldManager=isopod-swarm&force=true&dryRun=All");
        let outcome = self.client.patch(&path, isopod_kube_client::Patch::Apply, object).await;
        outcome.map(drop).map_err(failure)
    }

    /// Deletes an object of the swarm and its dependents, if it exists.
    pub(crate) async fn delete(&self, resource: &Resource, name: &str) -> Result<()> {
        let propagation_policy = Some(DeletionPropagation::Background);
        let options = DeleteOptions { propagation_policy, ..Default::default() }.to_json();
        match self.client.delete(resource, &Key::new(NAMESPACE, name), &options).await {
            Err(error) if !error.is_not_found() => Err(failure(error)),
            _ => Ok(()),
        }
    }

    pub(crate) async fn remove(&self, record: &Record) -> Result<()> {
        self.delete(&resource(record.kind), record.object.name()).await
    }

    /// Deletes the objects of a service's translation that are not in `current`.
    pub(crate) async fn prune(&self, service: &str, current: &[Value]) -> Result<()> {
        let current = Vec::from_iter(current.iter().map(read_object::<PartialObject>));
        let query = labelled(of_service(Some(service)));

        for resource in WORKLOADS.iter().chain(&[Resource::SERVICES, Resource::NETWORK_POLICIES]) {
            for object in self.typed::<PartialObject>(resource, &query).await? {
                if !current.iter().any(|it| it.kind == resource.kind && it.name() == object.name())
                {
                    self.delete(resource, object.name()).await?;
                }
            }
        }
        Ok(())
    }
}

/// Returns whether an object has a pod template.
pub(crate) fn is_workload(object: &Value) -> bool {
    let kind = read_object::<PartialObject>(object).kind;
    WORKLOADS.iter().any(|resource| resource.kind == kind)
}

fn resource_of(object: &Value) -> Resource {
    let PartialObject { api_version, kind, .. } = read_object(object);
    Resource::of_kind(&api_version, &kind).unwrap_or_else(|| Resource {
        plural: format!("{}s", kind.to_lowercase()).into(),
        api_version: api_version.into(),
        kind: kind.into(),
        namespaced: true,
    })
}
