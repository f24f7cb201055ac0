//! Deletes the objects that a project no longer has, or all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::Result;
use isopod_command::Parsed;
use isopod_command::output::stdout;
use isopod_compose::{Project, Service};
use isopod_kube_client::{Client, Object, Query, Resource};
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use serde_json::Value;

use super::super::delete;
use super::super::manifests::label;
use super::super::server::{self, Policy};
use super::history::History;
use super::{load, query, warn};

/// The kinds of a service's objects, in the order of deletion.
const RESOURCES: [Resource; 8] = [
    Resource::INGRESSES,
    Resource::DEPLOYMENTS,
    Resource::DAEMON_SETS,
    Resource::JOBS,
    Resource::SERVICES,
    Resource::SECRETS,
    Resource::CONFIG_MAPS,
    Resource::NETWORK_POLICIES,
];
const DELETION_TIMEOUT: Duration = Duration::from_secs(120);

/// Lists the objects of services, in the order of deletion.
pub(in crate::up) async fn objects(
    client: &Client,
    query: &Query,
) -> Result<Vec<(Resource, Value)>> {
    let mut all = Vec::new();
    for resource in RESOURCES {
        let listed = client.list(&resource, query).await?;
        all.extend(listed.into_iter().map(|object| (resource.clone(), object)));
    }
    Ok(all)
}

/// Deletes what the deployed services had earlier, and on request the services that are gone.
pub(super) async fn prune(
    client: &Client,
    project: &Project,
    history: &History,
    query: &Query,
    removes_orphans: bool,
) -> Result<()> {
    let names = |services: &BTreeMap<String, Service>| {
        Vec::from_iter(services.keys().map(|name| object_name(name)))
    };
    let deployed = names(&project.services);
    let disabled = names(&project.disabled);

    let mut orphans = BTreeSet::new();
    for (resource, object) in objects(client, query).await? {
        let owner = object.label(WORKLOAD_LABEL).unwrap_or_default().to_owned();
        let is_stale = if deployed.contains(&owner) {
            !history.needs(&owner, &object)
        } else if disabled.contains(&owner) {
            false
        } else {
            orphans.insert(owner);
            removes_orphans
        };
        if is_stale {
            delete(client, &resource, &object).await?;
        }
    }
    if !orphans.is_empty() && !removes_orphans {
        let names = Vec::from_iter(orphans).join(", ");
        warn(format!("the compose file no longer has {names}; --remove-orphans deletes them"));
    }
    Ok(())
}

pub(in crate::up) async fn down(flags: &Parsed) -> Result<()> {
    let (project, named) = load(flags, true)?;
    let connection = server::connect(flags, Policy::Running).await?;
    remove(&connection.client, flags, &query(flags, &project.name), &named).await
}

/// Deletes the named services of a project, or all of them.
pub(in crate::up) async fn remove(
    client: &Client,
    flags: &Parsed,
    whole: &Query,
    named: &[String],
) -> Result<()> {
    let mut selected = whole.clone();
    if !named.is_empty() {
        let names = Vec::from_iter(named.iter().map(|name| object_name(name))).join(",");
        selected.labels += &format!(",{WORKLOAD_LABEL} in ({names})");
    }

    let claims = Resource::PERSISTENT_VOLUME_CLAIMS;
    let doomed = objects(client, &selected).await?;
    if flags.on("dry-run") {
        let has_claims = flags.on("volumes") && named.is_empty();
        let data = if has_claims { client.list(&claims, whole).await? } else { Vec::new() };
        for object in doomed.iter().map(|(_, object)| object).chain(&data) {
            writeln!(stdout(), "delete {}", label(object))?;
        }
        return Ok(());
    }
    if doomed.is_empty() && !flags.on("volumes") {
        warn(format!("nothing to remove in the namespace {}", whole.namespace));
    }

    let mut has_waited = false;
    for (resource, object) in doomed {
        // Pods stay isolated, and can reach each other, until they have ended.
        if resource == Resource::SERVICES || resource == Resource::NETWORK_POLICIES {
            if !has_waited {
                await_absence(client, &Resource::PODS, &selected).await?;
            }
            has_waited = true;
        }
        delete(client, &resource, &object).await?;
    }
    if !named.is_empty() {
        return Ok(());
    }

    for claim in client.list(&claims, whole).await? {
        if flags.on("volumes") {
            delete(client, &claims, &claim).await?;
        } else {
            let advice = if flags.on("cluster") { "--volumes" } else { "--cluster --volumes" };
            writeln!(stdout(), "{} kept; {advice} deletes it", label(&claim))?;
        }
    }
    if flags.on("volumes") {
        await_absence(client, &claims, whole).await?;
    }
    Ok(())
}

async fn await_absence(client: &Client, resource: &Resource, query: &Query) -> Result<()> {
    let began = Instant::now();
    while let Some(left) = client.list(resource, query).await?.first() {
        if began.elapsed() > DELETION_TIMEOUT {
            warn(format!(
                "{0} still exists; run `isopod explain -n {1} {0}`",
                label(left),
                query.namespace
            ));
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
