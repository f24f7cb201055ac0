//! The present state of a cluster's applications, in the terms of the site's API.

mod domains;
mod streams;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use isopod_app::Place;
use isopod_app_api::{ReplicaGroup, VolumeKind, VolumeSummary};
use isopod_kube_client::{Client, Object, Query};
use isopod_kube_compose::{COPIES, PROJECT_LABEL};
use isopod_kube_operations::objects;
use isopod_kube_replicas::{GROUP_LABEL, Group};
use isopod_kube_types::Meta;
use isopod_kube_types::core::PersistentVolumeClaim;
use isopod_kube_workload::label_value;
use serde_json::Value;

use crate::compose::{self, history, removal};
use crate::{Address, Deployed, Reach};

impl Reach {
    /// Returns the wanted applications that have a record or a workload, in the namespace that the
    /// address names or in all.
    pub async fn applications(
        self,
        address: &Address,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<Deployed>> {
        let Some(connection) = self.connect(address).await? else { return Ok(Vec::new()) };
        let client = &connection.client;

        // The names, by the namespace and the label, which may have only a part of a name.
        let mut names = BTreeMap::new();
        for workload in workloads(client, address, &connection.config.namespace).await? {
            let label = workload.label(PROJECT_LABEL).unwrap_or_default().to_owned();
            names.insert((workload.namespace().to_owned(), label.clone()), label);
        }
        // An application whose record cannot be read is found by its workloads, and reports that.
        for record in history::all_records(client).await?.into_iter().flatten() {
            if let Place::Cluster { namespace } = record.place {
                names.insert((namespace, label_value(&record.name)), record.name);
            }
        }

        let mut all = Vec::new();
        for ((namespace, _), name) in names {
            if is_wanted(&name) && address.namespace.as_ref().is_none_or(|it| *it == namespace) {
                let address = Address { namespace: Some(namespace), ..address.clone() };
                all.push(Deployed::read(address, connection.clone(), &name, &[]).await);
            }
        }
        Ok(all)
    }
}

impl Deployed {
    /// Returns its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns its namespace.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.query.namespace
    }

    /// Returns the connection to its cluster.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.connection.client
    }

    /// Returns the objects that own its pods. A schedule stands for its runs.
    pub async fn workloads(&self) -> Result<Vec<Value>> {
        list_workloads(self.client(), &self.query).await
    }

    /// Returns its claims and its paths on nodes, without their sizes.
    pub async fn volumes(&self) -> Result<Vec<VolumeSummary>> {
        let claims = self.claims().await?.into_iter().map(|claim| {
            let kind =
                if is_replicated(&claim) { VolumeKind::Replicated } else { VolumeKind::Volume };
            (claim.name().to_owned(), kind)
        });
        let locations = compose::data::read(self.client(), &self.query, &self.name).await?;
        let paths =
            locations.into_values().map(|it| (it.path.display().to_string(), VolumeKind::Path));

        let describe = |(name, kind)| VolumeSummary { name, kind, size_bytes: None };
        Ok(claims.chain(paths).map(describe).collect())
    }

    /// Returns the names of the groups to which its replicated claims belong.
    pub async fn replica_group_names(&self) -> Result<BTreeSet<String>> {
        let claims = self.claims().await?.into_iter().filter(is_replicated);
        let name = |claim: PersistentVolumeClaim| {
            claim.label(GROUP_LABEL).or(claim.label(PROJECT_LABEL)).map(str::to_owned)
        };
        Ok(claims.filter_map(name).collect())
    }

    /// Examines those of these groups that exist.
    pub async fn replica_groups(&self, names: &BTreeSet<String>) -> Result<Vec<ReplicaGroup>> {
        let all = Group::list(self.client()).await?;
        let mut own = Vec::new();
        for name in names {
            let title = format!("{}/{name}", self.namespace());
            let Some(group) = all.iter().find(|group| group.title() == title) else { continue };
            own.push(ReplicaGroup {
                name: name.clone(),
                copies: group.copies(),
                primary: group.primary().to_owned(),
                standby: group.standby().to_owned(),
                is_catching_up: group.is_catching_up(),
                problems: group.examine(self.client()).await?,
            });
        }
        Ok(own)
    }

    async fn claims(&self) -> Result<Vec<PersistentVolumeClaim>> {
        Ok(objects::list(self.client(), &self.query).await?)
    }
}

/// Lists the workloads of all projects. A user who may not list all namespaces gets those of her own.
async fn workloads(client: &Client, address: &Address, own_namespace: &str) -> Result<Vec<Value>> {
    let list = async |namespace: &str| {
        let query = Query { labels: PROJECT_LABEL.to_owned(), ..Query::in_namespace(namespace) };
        list_workloads(client, &query).await
    };
    let is_forbidden = |error: &anyhow::Error| {
        error.downcast_ref::<isopod_kube_client::Error>().is_some_and(|it| it.code() == 403)
    };
    match list(address.namespace.as_deref().unwrap_or_default()).await {
        Err(error) if address.namespace.is_none() && is_forbidden(&error) => {
            list(own_namespace).await
        }
        listed => listed,
    }
}

async fn list_workloads(client: &Client, query: &Query) -> Result<Vec<Value>> {
    let mut all = Vec::new();
    for resource in &removal::CONTROLLERS {
        all.extend(removal::list(client, resource, query).await?);
    }
    all.retain(|workload| workload["metadata"]["ownerReferences"].items().is_empty());
    Ok(all)
}

/// A claim gets its provisioner only once a pod needs it, so the wish for copies counts too.
fn is_replicated(claim: &PersistentVolumeClaim) -> bool {
    isopod_kube_replicas::is_replicated(claim) || claim.annotation(COPIES).is_some()
}
