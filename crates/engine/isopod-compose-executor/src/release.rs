//! Records in each container the definition that it was made from, and the one before it.
//!
//! The records are annotations: they are on the engine, so any client can roll back, and unlike
//! labels they are in no event. They hold the service's variables, which may be secret, so isopod's
//! engine also leaves them out of its lists.

use std::collections::BTreeMap;

use isopod_client::Client;
use isopod_client::api::optional;
use isopod_compose::{LoadOptions, Node, Project, Service, labels, parse_yaml};
use isopod_docker_types::ContainerInspect;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{Error, Result};
use crate::model::{Model, ServiceModel};
use crate::observe::{Labeled, containers};
use crate::rollout::is_standby;

pub(crate) const CURRENT: &str = "io.isopod.compose.release";
const PREVIOUS: &str = "io.isopod.compose.previous-release";
const VERSION: u32 = 1;
/// A larger definition, which has large inline configs, is not recorded.
const LIMIT_BYTES: usize = 128 << 10;

/// A service's definition after merging and interpolation, with everything that it names.
#[derive(Serialize, Deserialize)]
struct Release {
    version: u32,
    /// The time of the `up` that deployed it, in nanoseconds since 1970.
    deployed_at_ns: u64,
    image_id: String,
    service: Value,
    /// The entries of the top-level sections, by section and key.
    resources: BTreeMap<String, BTreeMap<String, Value>>,
}

/// The project as it was before its last change.
#[derive(Debug)]
pub struct Rollback {
    /// The previous definitions of [`Self::services`], and the present ones of the others.
    pub project: Project,
    /// The services to bring up.
    pub services: Vec<String>,
    /// Their present numbers of containers.
    pub scale: BTreeMap<String, u32>,
}

fn sections(project: &Project) -> [(&'static str, &BTreeMap<String, Node>); 4] {
    let Project { networks, volumes, secrets, configs, .. } = project;
    [("networks", networks), ("volumes", volumes), ("secrets", secrets), ("configs", configs)]
}

/// Returns the record of a service. Secrets from files and variables are named, not included.
pub(crate) fn record(
    project: &Project,
    service: &Service,
    image_id: &str,
    deployed_at_ns: u64,
) -> Option<String> {
    let resources = sections(project).map(|(section, all)| {
        let used = all.iter().filter(|(key, _)| service.uses(section, key));
        (section.to_owned(), used.map(|(key, node)| (key.clone(), node.to_json())).collect())
    });
    // Build arguments may be secret, and nothing is built for a rollback.
    let mut definition = service.node.to_json();
    definition.as_object_mut()?.retain(|field, _| !matches!(&**field, "build" | "pull_policy"));

    let release = Release {
        version: VERSION,
        deployed_at_ns,
        image_id: image_id.to_owned(),
        service: definition,
        resources: resources.into(),
    };
    serde_json::to_string(&release).ok().filter(|text| text.len() <= LIMIT_BYTES)
}

/// Adds the history of a replaced container to the annotations of its successor.
pub(crate) fn inherit(annotations: &mut BTreeMap<String, String>, old: &ContainerInspect) {
    let inherited = &old.host_config.annotations;
    let parse = |text: Option<&String>| serde_json::from_str::<Release>(text?).ok();
    let (Some(before), Some(mut after)) =
        (parse(inherited.get(CURRENT)), parse(annotations.get(CURRENT)))
    else {
        return;
    };

    // Recreating a container as it was, for example with --force-recreate, makes no release.
    if (&before.image_id, &before.service, &before.resources)
        == (&after.image_id, &after.service, &after.resources)
    {
        let records =
            inherited.iter().filter(|(key, _)| [CURRENT, PREVIOUS].contains(&key.as_str()));
        annotations.extend(records.map(|(key, text)| (key.clone(), text.clone())));
        return;
    }

    annotations.extend(inherited.get(CURRENT).map(|text| (PREVIOUS.to_owned(), text.clone())));
    if after.deployed_at_ns <= before.deployed_at_ns {
        // The clock of another client was ahead.
        after.deployed_at_ns = before.deployed_at_ns.saturating_add(1);
        annotations.extend(serde_json::to_string(&after).map(|text| (CURRENT.to_owned(), text)));
    }
}

/// Removes the records from a container's annotations, and returns whether there were any.
pub(crate) fn strip(annotations: &mut BTreeMap<String, String>) -> bool {
    annotations.remove(PREVIOUS);
    annotations.remove(CURRENT).is_some()
}

/// The records of one service.
struct History {
    /// The time of its last release, unless that is its first.
    changed: Option<u64>,
    current: Release,
    previous: Option<Release>,
    replicas: u32,
}

/// Reads a project's previous state from its containers.
///
/// Without `named` services, it selects those that the last `up` has replaced. `environment` has the
/// variables of secrets and configs.
pub async fn find_rollback(
    client: &Client,
    name: &str,
    named: &[String],
    environment: BTreeMap<String, String>,
) -> Result<Rollback> {
    let options = LoadOptions { name: Some(name.to_owned()), ..LoadOptions::default() };
    let mut project = Project::empty(&options);
    project.environment = environment;
    let histories = read_histories(client, &mut project).await?;
    let services = select(name, &histories, named)?;

    let mut scale = BTreeMap::new();
    // The definitions that return come last, and so decide about shared networks and volumes.
    let (returning, staying): (Vec<_>, Vec<_>) =
        histories.into_iter().partition(|(service, _)| services.contains(service));
    for (service, history) in staying {
        add(&mut project, &service, history.current)?;
    }
    for (service, history) in returning {
        let Some(mut release) = history.previous else { continue };
        pin_image(client, name, &service, &mut release).await?;
        add(&mut project, &service, release)?;
        scale.insert(service, history.replicas);
    }
    Ok(Rollback { project, services, scale })
}

/// The definitions in the annotations of a project's containers. No variable has a value.
#[derive(Debug, Default)]
pub struct Recorded {
    /// The services as they are.
    pub current: Model,
    /// The services as they were before the last `up` that replaced a container.
    pub previous: Option<Model>,
}

/// Reads the history that any client has left in a project's containers.
pub async fn read_recorded(client: &Client, name: &str) -> Result<Recorded> {
    let options = LoadOptions { name: Some(name.to_owned()), ..LoadOptions::default() };
    let mut empty = Project::empty(&options);
    let histories = read_histories(client, &mut empty).await?;
    let last_change = histories.values().filter_map(|history| history.changed).max();

    let describe = |service: &str, release: Release| -> Result<ServiceModel> {
        let mut project = empty.clone();
        let image_id = release.image_id.clone();
        add(&mut project, service, release)?;
        let mut model = ServiceModel::of(&project, &project.services[service]);
        model.image_id = image_id;
        Ok(model)
    };

    let mut current = Model::of(&empty);
    let mut previous = current.clone();
    for (service, history) in histories {
        let now = describe(&service, history.current)?;
        let before = match history.previous.filter(|_| history.changed == last_change) {
            Some(release) => describe(&service, release)?,
            None => now.clone(),
        };
        current.services.insert(service.clone(), now);
        previous.services.insert(service, before);
    }
    Ok(Recorded { current, previous: last_change.map(|_| previous) })
}

async fn read_histories(
    client: &Client,
    project: &mut Project,
) -> Result<BTreeMap<String, History>> {
    let mut histories = BTreeMap::<String, History>::new();
    for summary in containers(client, &project.name).await? {
        if is_standby(None, summary.name()) {
            continue;
        }
        let container = client.containers().inspect(&summary.id).await?;
        let Some(current) = read(&container, CURRENT)? else { continue };
        let previous = read(&container, PREVIOUS)?;

        project.directory = summary.label(labels::WORKING_DIR).into();
        project.files = summary.label(labels::CONFIG_FILES).split(',').map(Into::into).collect();

        let changed = previous.as_ref().map(|_| current.deployed_at_ns);
        let known = histories.remove(summary.service());
        let replicas = known.as_ref().map_or(0, |known| known.replicas) + 1;
        let newest = known.filter(|known| known.changed >= changed);
        let history = newest.unwrap_or(History { changed, current, previous, replicas });
        histories.insert(summary.service().to_owned(), History { replicas, ..history });
    }
    Ok(histories)
}

fn read(container: &ContainerInspect, annotation: &str) -> Result<Option<Release>> {
    #[derive(Deserialize)]
    struct Header {
        version: u32,
    }

    let Some(text) = container.host_config.annotations.get(annotation) else { return Ok(None) };
    let name = container.name.trim_start_matches('/');
    if serde_json::from_str(text).is_ok_and(|header: Header| header.version > VERSION) {
        return Err(Error::Failed(format!("container {name} was deployed by a newer isopod")));
    }
    let damaged = |error| Error::Failed(format!("container {name}: invalid {annotation}: {error}"));
    serde_json::from_str(text).map(Some).map_err(damaged)
}

/// Returns the named services, or those of the last release.
fn select(
    project: &str,
    histories: &BTreeMap<String, History>,
    named: &[String],
) -> Result<Vec<String>> {
    let changed = |service: &String| histories.get(service).and_then(|history| history.changed);
    if let Some(service) = named.iter().find(|service| changed(service).is_none()) {
        return Err(Error::Failed(format!("service {service:?} has no previous release")));
    }
    if !named.is_empty() {
        return Ok(named.to_vec());
    }

    let last = histories.keys().filter_map(changed).max().ok_or_else(|| {
        Error::Failed(format!(
            "project {project:?} has no previous release: no `isopod up` has replaced a container"
        ))
    })?;
    Ok(histories.keys().filter(|service| changed(service) == Some(last)).cloned().collect())
}

/// Names a release's image by its ID if its name has moved on to another image.
async fn pin_image(
    client: &Client,
    project: &str,
    service: &str,
    release: &mut Release,
) -> Result<()> {
    let id = &release.image_id;
    if optional(client.images().inspect(id).await)?.is_none() {
        return Err(Error::Failed(format!(
            "service {service}: its previous image {id} was deleted"
        )));
    }

    let Some(fields) = release.service.as_object_mut() else { return Ok(()) };
    let built = format!("{project}-{service}");
    let name = fields.get("image").and_then(Value::as_str).unwrap_or(&built);
    if optional(client.images().inspect(name).await)?.is_none_or(|image| image.id != *id) {
        fields.insert("image".to_owned(), id.as_str().into());
    }
    Ok(())
}

fn add(project: &mut Project, name: &str, release: Release) -> Result<()> {
    let node = |value: &Value| -> Result<Node> {
        let documents = parse_yaml(&value.to_string(), "the recorded release")?;
        documents.into_iter().next().ok_or_else(|| Error::Failed("empty release".to_owned()))
    };

    for (section, entries) in &release.resources {
        let all = match section.as_str() {
            "networks" => &mut project.networks,
            "volumes" => &mut project.volumes,
            "secrets" => &mut project.secrets,
            "configs" => &mut project.configs,
            other => return Err(Error::Failed(format!("service {name}: unknown section {other}"))),
        };
        for (key, value) in entries {
            all.insert(key.clone(), node(value)?);
        }
    }

    let service = Service { name: name.to_owned(), node: node(&release.service)? };
    project.services.insert(name.to_owned(), service);
    Ok(())
}
