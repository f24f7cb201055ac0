//! An application on a cluster, known by its name alone, and the operations on its record.
//!
//! Those on its pods are in [`lifecycle`](crate::lifecycle), [`logs`](crate::logs),
//! [`exec`](crate::exec), [`one_off`](crate::one_off) and [`jobs`](crate::jobs).

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use isopod_client::api::apps::{Application, Outputs, Place, Source, VariableUpdate, Variables};
use isopod_compose::{LoadOptions, Project};
use isopod_compose_executor::ClusterListing;
use isopod_docker_types::ContainerSummary;
use isopod_kube_client::{Object, Query, Resource};
use isopod_kube_types::core::Pod;
use isopod_kube_workload::object_name;
use serde_json::Value;

use crate::compose::release::{self, Request, Rollback, VariableChange};
use crate::compose::removal::{self, Removal};
use crate::compose::{self, History, rollout, variables, warn};
use crate::engine::Engine;
use crate::lifecycle::view;
use crate::server::{self, Connection, Policy};
use crate::{Address, PastValues, pods};

/// An application on a cluster that has answered. It need not have any object there.
pub struct Deployed {
    /// The way to it.
    pub address: Address,
    /// The record, or the reason why it cannot be read.
    pub record: Result<Application, String>,
    pub(crate) connection: Connection,
    pub(crate) query: Query,
    pub(crate) name: String,
    /// The names of services, by the names of their objects.
    services: BTreeMap<String, String>,
}

/// The clusters that a command may use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// The one that the address names.
    Named,
    /// The same, but only if the machine is its node: `$KUBECONFIG` may lead to somebody's production.
    OwnOnly,
}

/// The objects of an application at one instant.
pub struct Survey {
    /// Its pods, and the kinds of objects that it has.
    pub listing: ClusterListing,
    /// The ID of each started pod's container on the engine of its node, by the pod's name.
    pub container_ids: BTreeMap<String, String>,
    /// Whether `isopod move` has not finished with it.
    pub is_moving: bool,
}

impl Reach {
    /// Returns the records of a cluster's applications, and the reason for each that cannot be read.
    pub async fn records(self, address: &Address) -> Result<Vec<Result<Application, String>>> {
        match self.connect(address).await? {
            Some(connection) => compose::history::all_records(&connection.client).await,
            None => Ok(Vec::new()),
        }
    }

    /// Returns the entries of a cluster's trash, and the reason for each that cannot be read.
    pub async fn trash(self, address: &Address) -> Result<Vec<Result<compose::trash::Entry>>> {
        match self.connect(address).await? {
            Some(connection) => compose::trash::list(&connection.client).await,
            None => Ok(Vec::new()),
        }
    }

    pub(crate) async fn connect(self, address: &Address) -> Result<Option<Connection>> {
        let policy = match self {
            Self::Named => Policy::Running,
            Self::OwnOnly => Policy::OwnOnly,
        };
        server::find(address, policy).await
    }
}

impl Deployed {
    /// Connects, unless there is no cluster to ask. `services` are names that the application may have.
    pub async fn find(
        address: Address,
        reach: Reach,
        name: &str,
        services: &[String],
    ) -> Result<Option<Self>> {
        let Some(connection) = reach.connect(&address).await? else {
            ensure_not_hidden(&address, name).await?;
            return Ok(None);
        };
        Ok(Some(Self::read(address, connection, name, services).await))
    }

    pub(crate) async fn read(
        address: Address,
        connection: Connection,
        name: &str,
        services: &[String],
    ) -> Self {
        let query = address.query(name);

        // Without the record, a service is shown by the name of its objects.
        let history = History::read(&connection.client, &query).await;
        let known = history.iter().flat_map(History::services).chain(services);
        let services = known.map(|it| (object_name(it), it.clone())).collect();
        let record = history.map(|it| it.application).map_err(|error| format!("{error:#}"));
        Self { address, record, connection, query, name: name.to_owned(), services }
    }

    /// Returns the name of the service whose objects have this name.
    pub(crate) fn service_of<'a>(&'a self, workload: &'a str) -> &'a str {
        self.services.get(workload).map_or(workload, String::as_str)
    }

    /// Returns the pods as containers, sorted by service and age.
    pub async fn containers(&self) -> Result<Vec<ContainerSummary>> {
        let client = &self.connection.client;
        let all = client.list(&Resource::PODS, &self.query).await?;
        let services = client.list(&Resource::SERVICES, &self.query).await?;
        Ok(pods::describe(&self.name, all, &services, &self.services))
    }

    /// Returns its place, which a new application's record does not have yet.
    #[must_use]
    pub fn place(&self) -> Place {
        Place::Cluster { namespace: self.query.namespace.clone() }
    }

    /// Lists its objects.
    pub async fn survey(&self) -> Result<Survey> {
        let client = &self.connection.client;
        let has = async |resource: Resource| {
            client.list(&resource, &self.query).await.map(|found| !found.is_empty())
        };
        let all = client.list(&Resource::PODS, &self.query).await?;
        let services = client.list(&Resource::SERVICES, &self.query).await?;
        let container_ids = all.iter().filter_map(container_id).collect();
        let mut listing = ClusterListing {
            containers: pods::describe(&self.name, all, &services, &self.services),
            has_volumes: has(Resource::PERSISTENT_VOLUME_CLAIMS).await?
                || !self.data_paths(&[]).await?.is_empty(),
            ..ClusterListing::default()
        };

        // An interrupted `down` may have left any kind of object.
        listing.has_services = !listing.containers.is_empty()
            || !compose::objects(client, &self.query).await?.is_empty();
        if !listing.has_services {
            let everywhere = Query { namespace: String::new(), ..self.query.clone() };
            // They are only a hint, and the user may not be allowed to list other namespaces.
            let others = client.list(&Resource::PODS, &everywhere).await.unwrap_or_default();
            let namespaces = BTreeSet::from_iter(others.iter().map(|it| it.namespace().to_owned()));
            listing.other_namespaces.extend(namespaces);
        }

        let is_moving =
            super::moving::is_under_way(client, &self.name, &self.query.namespace).await?;
        Ok(Survey { listing, container_ids, is_moving })
    }

    /// Deletes the named services, or all of them, whatever a compose file declares.
    pub async fn remove(&self, removal: Removal<'_>) -> Result<()> {
        let name = Some(self.name.clone());
        let project = Project::empty(&LoadOptions { name, ..LoadOptions::default() });
        removal::remove(&self.connection.client, &project, &self.query, removal).await
    }

    /// Makes the release that is under way fail, and waits for its return.
    pub async fn cancel(&self) -> Result<()> {
        release::cancel(&self.connection.client, &self.name, &self.query).await
    }

    /// Returns to an earlier release.
    pub async fn roll_back(&self, rollback: Rollback<'_>, timeout: Option<Duration>) -> Result<()> {
        let Rollback { services, is_dry_run, has_restored_data, .. } = rollback;
        self.submit(&Request::Rollback(rollback), timeout).await?;

        if is_dry_run {
            return Ok(());
        }

        // The release has started only the services that it has.
        self.start_stopped(services, timeout).await?;
        if has_restored_data {
            let peer = variables::Peer::find(&self.address, &self.connection)?;
            self.variable_store()
                .synchronize(peer.filter(variables::Peer::is_node).as_ref())
                .await?;
        } else {
            warn(isopod_app_service::DATA_STAYS);
        }
        Ok(())
    }

    /// Returns the paths within the project that hold its data, as far as they are known or among `candidates`.
    pub async fn data_paths(&self, candidates: &[PathBuf]) -> Result<Vec<PathBuf>> {
        compose::data::paths(&self.connection.client, &self.query, &self.name, candidates).await
    }

    /// Returns the sources of its kept releases, by their IDs.
    pub async fn sources(&self) -> Result<BTreeMap<String, Source>> {
        let client = &self.connection.client;
        let history = History::read(client, &self.query).await?;
        let kept = history.application.releases.iter().filter(|release| release.is_kept);
        let ids =
            BTreeSet::from_iter(kept.flat_map(|it| it.services.values()).map(|it| &it.source_id));

        let mut sources = BTreeMap::new();
        for id in ids.into_iter().filter(|id| !id.is_empty()) {
            sources.extend(history.source(client, id).await?.map(|source| (id.clone(), source)));
        }
        Ok(sources)
    }

    /// Returns the outputs of its last releases.
    pub async fn outputs(&self) -> Result<Outputs> {
        release::output::read(&self.connection.client, &self.name, &self.query).await
    }

    /// Returns the values that its nodes may have stored.
    pub async fn past_values(&self) -> Result<PastValues> {
        PastValues::read(&self.connection.client, &self.name, &self.query).await
    }

    /// Returns the stored variables, with their values.
    pub async fn variables(&self) -> Result<Variables> {
        let peer = variables::Peer::find(&self.address, &self.connection)?;
        Ok(self.variable_store().synchronize(peer.as_ref()).await?.variables)
    }

    /// Changes stored variables, and releases the running services with them.
    pub async fn change_variables(&self, update: &VariableUpdate) -> Result<()> {
        let Self { address, connection, query, name, .. } = self;

        // Variables may come before the first deployment.
        let namespace = compose::namespace_object(&query.namespace, name);
        rollout::create_missing(&connection.client, &namespace).await?;
        let peer = variables::Peer::find(address, connection)?;
        self.variable_store().synchronize(peer.as_ref()).await?;

        let change = VariableChange { update, connection, engine: &Engine::of(address)?, address };
        self.submit(&Request::Variables(change), None).await?;

        // A node's engine keeps a copy, for its builds and backups.
        let node = peer.filter(variables::Peer::is_node);
        self.variable_store().synchronize(node.as_ref()).await.map(drop)
    }

    pub(crate) async fn submit(
        &self,
        request: &Request<'_>,
        timeout: Option<Duration>,
    ) -> Result<()> {
        let options = rollout::Options::new(&self.address, timeout);
        release::submit(&self.connection.client, &self.name, &self.query, request, &options).await
    }

    fn variable_store(&self) -> variables::Store<'_> {
        variables::Store::new(&self.connection.client, &self.name, &self.query.namespace)
    }
}

/// Returns a pod's name and the ID of its first container, once that has been created.
fn container_id(object: &Value) -> Option<(String, String)> {
    let pod: Pod = view(object);
    let (_runtime, id) = pod.status.container_statuses.first()?.container_id.split_once("://")?;
    Some((object.name().to_owned(), id.to_owned()))
}

/// Fails if a project is on this server's own cluster, while the kubeconfig leads elsewhere. The
/// caller would take it for a new project, and start a second, empty copy on the engine.
async fn ensure_not_hidden(address: &Address, name: &str) -> Result<()> {
    if address.ssh_host()?.is_some() || address.is_local() {
        return Ok(());
    }

    let own = address.of_own_server();
    let Some(connection) = Reach::OwnOnly.connect(&own).await? else { return Ok(()) };
    let query = own.query(name);
    for resource in [
        Resource::DEPLOYMENTS,
        Resource::PODS,
        Resource::CRON_JOBS,
        Resource::PERSISTENT_VOLUME_CLAIMS,
    ] {
        anyhow::ensure!(
            connection.client.list(&resource, &query).await?.is_empty(),
            "{name} is on this machine's cluster, but the kubeconfig {} names another (unset KUBECONFIG)",
            address.kubeconfig_path().display()
        );
    }
    Ok(())
}
