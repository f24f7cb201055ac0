//! Deletes the objects that a project no longer has, or all of them.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use isopod_app::Application;
use isopod_app_service::consent;
use isopod_base::times::Timestamp;
use isopod_command::Parsed;
use isopod_compose::{Node, Project};
use isopod_kube_client::{Client, Object, Query, Resource};
use isopod_kube_compose::{ANONYMOUS_VOLUME, VOLUME_NAME};
use isopod_kube_workload::object_name;
use isopod_transaction::review;
use serde_json::Value;

use super::super::manifests::label;
use super::super::server::{self, Policy};
use super::history::{History, values_until_now};
use super::remains::Remains;
use super::review::{settle, with_remains};
use super::trash::{Doomed, Entry};
use super::volumes::Deployed;
use super::{Loaded, data, load, lock, of_services, unmounted, variables, warn};
use crate::Address;
use crate::commands::{delete, delete_quietly};
use crate::console::stdout;

/// The kinds of a service's objects, in the order of deletion.
pub(super) const RESOURCES: [Resource; 9] = [
    Resource::INGRESSES,
    Resource::CRON_JOBS,
    Resource::DEPLOYMENTS,
    Resource::DAEMON_SETS,
    Resource::JOBS,
    Resource::SERVICES,
    Resource::SECRETS,
    Resource::CONFIG_MAPS,
    Resource::NETWORK_POLICIES,
];
/// The kinds that run a service's pods.
pub(crate) const CONTROLLERS: [Resource; 4] =
    [Resource::DEPLOYMENTS, Resource::DAEMON_SETS, Resource::JOBS, Resource::CRON_JOBS];
const DELETION_TIMEOUT: Duration = Duration::from_secs(120);

/// Lists objects. A project without a schedule needs no right to CronJobs.
pub(crate) async fn list(
    client: &Client,
    resource: &Resource,
    query: &Query,
) -> Result<Vec<Value>> {
    match client.list(resource, query).await {
        Err(error) if error.code() == 403 && *resource == Resource::CRON_JOBS => Ok(Vec::new()),
        listed => Ok(listed?),
    }
}

/// Lists the objects of services, in the order of deletion.
pub(crate) async fn objects(client: &Client, query: &Query) -> Result<Vec<(Resource, Value)>> {
    let mut all = Vec::new();
    for resource in RESOURCES {
        let listed = list(client, &resource, query).await?;
        all.extend(listed.into_iter().map(|object| (resource.clone(), object)));
    }
    Ok(all)
}

/// Deletes the objects that no release needs, apart from those of `spared` kinds.
pub(super) async fn prune(
    client: &Client,
    history: &mut History,
    spared: &[Resource],
) -> Result<()> {
    let all = objects(client, &history.query).await?;
    history.retire_values(client, &all).await?;

    for (resource, object) in all {
        if history.needs(&object) || spared.contains(&resource) {
            continue;
        }

        // These are isopod's records, and the copies of files that only expired releases mount. A
        // line about them would read as the loss of the user's secrets.
        if [Resource::SECRETS, Resource::CONFIG_MAPS].contains(&resource) {
            delete_quietly(client, &resource, &object).await?;
            tracing::debug!(object = %label(&object), "deleted an object of an expired release");
        } else {
            delete(client, &resource, &object).await?;
        }
    }
    Ok(())
}

/// The choices of a `down`.
pub struct Removal<'a> {
    /// The services to remove, or none for all.
    pub named: &'a [String],
    /// Whether the objects are only listed.
    pub is_dry_run: bool,
    /// The fate of the claims.
    pub volumes: Volumes,
    /// Whether the data is deleted at once.
    pub skips_trash: bool,
    /// The losses to which the user consents.
    pub accepted: BTreeSet<String>,
}

/// The fate of a project's claims.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Volumes {
    /// They stay.
    Keep {
        /// The flags that would delete them, which the user is told.
        flags: &'static str,
    },
    /// Those go that the compose file declares.
    DeleteDeclared,
    /// All go that have the project's label.
    DeleteAll,
}

pub(crate) async fn down(address: &Address, flags: &Parsed) -> Result<()> {
    let Loaded { project, named, .. } = load(address, flags, true).await?;
    let connection = server::connect(address, Policy::Running).await?;
    // As in Compose, a name without a file means everything with the project's label.
    let is_by_name =
        flags.given("project-name") && !flags.given("file") || project.files.is_empty();
    let volumes = match flags.on("volumes") {
        true if is_by_name => Volumes::DeleteAll,
        true => Volumes::DeleteDeclared,
        false => Volumes::Keep { flags: "--volumes" },
    };
    let removal = Removal {
        named: &named,
        is_dry_run: flags.on("dry-run"),
        volumes,
        skips_trash: flags.on("now"),
        accepted: flags.list("accept").iter().cloned().collect(),
    };
    remove(&connection.client, &project, &address.query(&project.name), removal).await
}

/// Deletes the named services of a project, or all of them.
pub(crate) async fn remove(
    client: &Client,
    project: &Project,
    whole: &Query,
    Removal { named, is_dry_run, volumes, skips_trash, mut accepted }: Removal<'_>,
) -> Result<()> {
    let names = Vec::from_iter(named.iter().map(|name| object_name(name)));
    let selected = if named.is_empty() { whole.clone() } else { of_services(whole, &names) };

    let claims = Resource::PERSISTENT_VOLUME_CLAIMS;
    let why_kept = |claim: &Value| match volumes {
        Volumes::Keep { flags } => Some(format!("{flags} deletes it")),
        _ => reason_to_keep(claim, project, volumes == Volumes::DeleteAll).map(str::to_owned),
    };

    let doomed_among = |all: &[Value]| {
        Vec::from_iter(all.iter().filter(|claim| why_kept(claim).is_none()).cloned())
    };

    let doomed = objects(client, &selected).await?;
    let doomed_claims = doomed_among(&list_claims(client, whole, named).await?);
    if is_dry_run {
        for object in doomed.iter().map(|(_, object)| object).chain(&doomed_claims) {
            writeln!(stdout(), "delete {}", label(object))?;
        }
        return Ok(());
    }

    // `down` must work with a damaged record. That of an earlier isopod lacks the mark of a server's.
    let record =
        async { with_remains(client, &project.name, &History::read(client, whole).await?).await };
    let record = match record.await {
        Ok((record, _)) => record,
        Err(error) if super::is_outage(&error) => return Err(error),
        Err(_) => Application::new(&project.name),
    };
    let application = Application { name: project.name.clone(), was_sent: true, ..record };
    let is_whole = named.is_empty() && doomed.iter().any(|(kind, _)| CONTROLLERS.contains(kind));
    let losses = |doomed_claims: &[Value]| {
        let deleted = doomed_claims.iter().map(|claim| claim.name().to_owned()).collect();
        let removal = review::Removal { is_whole, deleted, detached: BTreeSet::new() };
        review::removal(&application, &removal)
    };
    let mut all_losses = losses(&doomed_claims);
    all_losses.extend(Box::pin(unmounted::losses(client, &project.name, &selected)).await?);
    settle(&project.name, all_losses, &mut accepted)?;

    if doomed.is_empty() && matches!(volumes, Volumes::Keep { .. }) {
        warn(format!("nothing to remove in the namespace {}", whole.namespace));
    }

    let work = async {
        // A release that had the lock until now may have created claims, or got their volumes.
        let own_claims = list_claims(client, whole, named).await?;
        let doomed_claims = doomed_among(&own_claims);
        consent(losses(&doomed_claims), &accepted)?;

        let has_grace =
            application.is_guarded() && !skips_trash && (is_whole || !doomed_claims.is_empty());
        let mut entry = None;
        if has_grace {
            let (id, doomed) =
                (isopod_trash::new_id(), Doomed { claims: &doomed_claims, ..Doomed::default() });
            entry = Some(
                Entry::create(client, &project.name, &whole.namespace, &id, "down", doomed).await?,
            );
        }
        if application.is_guarded() && named.is_empty() {
            leave_remains(client, project, whole, &application, &doomed_claims).await?;
        }

        remove_objects(client, &selected).await?;
        if !named.is_empty() {
            History::read(client, whole).await?.forget(client, &names).await?;
        }

        for claim in &own_claims {
            if let Some(reason) = why_kept(claim) {
                writeln!(stdout(), "{} kept; {reason}", label(claim))?;
            }
        }
        if let Some(entry) = entry {
            // A pod that still ran would write to the volume in the trash.
            if !doomed_claims.is_empty() {
                await_absence(client, &Resource::PODS, whole).await?;
            }
            entry.take_claims(client).await?;
            doomed_claims
                .iter()
                .try_for_each(|claim| writeln!(stdout(), "{} deleted", label(claim)))?;
            return entry.announce();
        }
        for claim in &doomed_claims {
            delete(client, &claims, claim).await?;
            if let Err(error) = await_absence(client, &claims, &Query::named(&claim.key())).await {
                warn(error);
            }
        }
        Ok(())
    };
    lock::hold(client, &project.name, whole, "down", work).await
}

/// Lists the claims that a `down` may delete. One of `named` services deletes none.
async fn list_claims(client: &Client, whole: &Query, named: &[String]) -> Result<Vec<Value>> {
    if !named.is_empty() {
        return Ok(Vec::new());
    }
    Ok(client.list(&Resource::PERSISTENT_VOLUME_CLAIMS, whole).await?)
}

/// Notes the data that stays of a server's application, or forgets the application if neither data nor
/// variables do.
async fn leave_remains(
    client: &Client,
    project: &Project,
    whole: &Query,
    record: &Application,
    deleted: &[Value],
) -> Result<()> {
    let deployed = Deployed::read(client, whole).await?;
    let earlier = match Remains::read(client, &project.name, whole).await {
        Err(error) if super::is_outage(&error) => return Err(error),
        earlier => earlier.ok().flatten(),
    };
    let mut sources = match &earlier {
        Some(earlier) if deployed.controllers.is_empty() => earlier.sources.clone(),
        _ => data::written_sources(project, &deployed),
    };
    sources
        .retain(|source| deleted.iter().all(|claim| *source != data::claim_source(claim.name())));

    // Variables that cannot be read may still be there.
    let store = variables::Store::new(client, &project.name, &whole.namespace);
    let lacks_variables = store.read().await.is_ok_and(|it| it.variables.own.is_empty());
    if sources.is_empty() && deployed.claims.len() == deleted.len() && lacks_variables {
        return Remains::delete(client, &project.name, whole).await;
    }

    let mut retired = earlier.map(|it| it.retired).unwrap_or_default();
    retired.merge(values_until_now(client, whole).await?, Timestamp::now().seconds());
    Remains { retired, ..Remains::new(record, sources) }.save(client, &project.name, whole).await
}

/// Returns why `down --volumes` keeps a claim of the project. Compose deletes the volumes that the
/// file declares and does not mark `external`, and the anonymous ones of its services.
fn reason_to_keep(claim: &Value, project: &Project, is_by_name: bool) -> Option<&'static str> {
    let is_its_claim = |(key, volume): &(&String, &Node)| {
        let name = volume.get("name").and_then(Node::as_str).unwrap_or(key);
        match claim.annotation(VOLUME_NAME) {
            _ if is_external(volume) && object_name(name) == claim.name() => true,
            Some(own) => own == name,
            // The first release named a claim after its key, and recorded no name.
            None => {
                claim.annotation(ANONYMOUS_VOLUME).is_none() && object_name(key) == claim.name()
            }
        }
    };
    let declared = Vec::from_iter(project.volumes.iter().filter(is_its_claim));
    let anonymous = claim.annotation(ANONYMOUS_VOLUME).and_then(|place| place.split_once(':'));

    if declared.iter().any(|(_, volume)| is_external(volume)) {
        Some("it is external")
    } else if is_by_name
        || !declared.is_empty()
        || anonymous.is_some_and(|(service, _)| project.services.contains_key(service))
    {
        None
    } else {
        Some("it is no volume of the compose file's enabled services")
    }
}

fn is_external(volume: &Node) -> bool {
    volume.get("external").is_some_and(|value| value.as_bool() != Some(false))
}

/// Deletes the objects that a query selects, and waits until their pods have ended.
pub(crate) async fn remove_objects(client: &Client, selected: &Query) -> Result<()> {
    let mut has_waited = false;
    for (resource, object) in objects(client, selected).await? {
        // Pods stay isolated, and can reach each other, until they have ended.
        if !has_waited && [Resource::SERVICES, Resource::NETWORK_POLICIES].contains(&resource) {
            if let Err(error) = await_absence(client, &Resource::PODS, selected).await {
                warn(error);
            }
            has_waited = true;
        }
        delete(client, &resource, &object).await?;
    }
    Ok(())
}

/// Waits until a query selects nothing.
pub(crate) async fn await_absence(
    client: &Client,
    resource: &Resource,
    query: &Query,
) -> Result<()> {
    let began = Instant::now();
    while let Some(left) = client.list(resource, query).await?.first() {
        let grace = left["metadata"]["deletionGracePeriodSeconds"].int().unsigned_abs();
        ensure!(
            began.elapsed().as_secs() < DELETION_TIMEOUT.as_secs().saturating_add(grace),
            "{0} still exists; run `isopod explain -n {1} {0}`",
            label(left),
            query.namespace
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use isopod_compose::{LoadOptions, Service, parse_yaml};
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn an_outage_is_no_missing_record() {
        let (sender, methods) = std::sync::mpsc::channel();
        let client = crate::stand_in::client(move |request| {
            sender.send(request.method).unwrap();
            (if request.target.contains("shop--remains") { 500 } else { 200 }, Vec::new())
        });
        let mut project = Project::empty(&LoadOptions::default());
        project.name = "shop".into();
        let (volumes, accepted) = (Volumes::DeleteAll, BTreeSet::new());
        let removal =
            Removal { named: &[], is_dry_run: false, volumes, skips_trash: true, accepted };

        let outcome = Box::pin(remove(&client, &project, &Query::in_namespace("a"), removal)).await;
        assert!(super::super::is_outage(&outcome.unwrap_err()));
        assert!(methods.try_iter().all(|method| method == "GET"));
    }

    #[test]
    fn only_what_compose_would_delete_is_deleted() {
        let node = |text: &str| parse_yaml(text, "test").unwrap().remove(0);
        let mut project = Project::empty(&LoadOptions::default());
        project.services.insert("db".into(), Service { name: "db".into(), node: node("{}") });
        project.volumes.insert("data".into(), node("{name: shop_data}"));
        project.volumes.insert("books".into(), node("{name: ledger, external: true}"));

        for (name, annotations, is_by_name, is_kept) in [
            ("data", json!({VOLUME_NAME: "shop_data"}), false, false),
            ("data", json!({}), false, false),
            ("data", json!({VOLUME_NAME: "other"}), false, true),
            ("ledger", json!({VOLUME_NAME: "ledger"}), false, true),
            ("ledger", json!({VOLUME_NAME: "shop_ledger"}), true, true),
            ("old", json!({VOLUME_NAME: "shop_old"}), false, true),
            ("old", json!({VOLUME_NAME: "shop_old"}), true, false),
            ("db-1", json!({ANONYMOUS_VOLUME: "db:/d"}), false, false),
            ("tool-1", json!({ANONYMOUS_VOLUME: "tool:/d"}), false, true),
            ("data-1f2e3d", json!({}), false, true),
        ] {
            let claim = json!({"metadata": {"name": name, "annotations": annotations}});
            let reason = reason_to_keep(&claim, &project, is_by_name);
            assert_eq!(reason.is_some(), is_kept, "{claim}, by name: {is_by_name}");
        }
    }
}
