//! An application's objects on the cluster, as a side of a move.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_move::transfer::plan::VOLUME_NODE;
use isopod_client::api::apps::Origin;
use isopod_compose::{Condition, Dependency};
use isopod_compose_executor::load_source;
use isopod_kube_client::{Client, Key, Query, Resource};
use isopod_kube_compose::{Application, PROJECT_LABEL};
use isopod_kube_operations::objects;
use isopod_kube_types::core::{
    ClaimPhase, Namespace, PersistentVolume, PersistentVolumeClaim, Service, ServiceType,
};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Json, Kind, Meta, PartialObject};
use isopod_kube_workload::{WORKLOAD_LABEL, label_value, object_name};
use serde_json::{Value, json};

use super::super::compose::release::{self, Change};
use super::super::compose::rollout::{self, Options};
use super::super::compose::{History, data, data_node_annotation, removal};
use super::super::lifecycle::{Controller, Controllers, claim_name, view};
use super::MOVED_TO_ENGINE;
use super::maintenance::Pages;
use super::record::Plan;
use crate::commands::delete;
use crate::image_name::has_id_tag;

const BINDING_TIMEOUT: Duration = Duration::from_secs(120);
const POD_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the directory of a claim on this node, once it has one.
pub(super) async fn directory(client: &Client, plan: &Plan, name: &str) -> Result<PathBuf> {
    let key = Key::new(&plan.namespace, name);
    let began = Instant::now();
    let claim = loop {
        let claim: PersistentVolumeClaim = objects::get(client, &key).await?;
        if claim.status.phase == Some(ClaimPhase::Bound) {
            break claim;
        }
        ensure!(
            began.elapsed() < BINDING_TIMEOUT,
            "the claim {name} has no volume; run `isopod explain -n {} pvc/{name}`",
            plan.namespace
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    };

    let volume: PersistentVolume =
        objects::get(client, &Key::new("", &claim.spec.volume_name)).await?;
    match (&volume.spec.local, volume.annotation(VOLUME_NODE)) {
        (Some(local), Some(node)) if node == plan.node => Ok(PathBuf::from(&local.path)),
        (Some(_), Some(node)) => bail!("the claim {name} is on node {node}, not on {}", plan.node),
        _ => bail!("the claim {name} is of no local class, and only those can be moved"),
    }
}

/// Returns a pod that has not ended and mounts a claim that moves. `is_own` pods do not count.
async fn user(client: &Client, plan: &Plan, is_own: impl Fn(&Pod) -> bool) -> Result<Option<Pod>> {
    let uses = |pod: &Pod| {
        !pod.is_terminal()
            && pod.claims().any(|claim| plan.transfers.contains_key(&claim.name))
            && !is_own(pod)
    };
    let pods = objects::list(client, &Query::in_namespace(&plan.namespace)).await?;
    Ok(pods.into_iter().find(uses))
}

/// Returns the claims whose writers are all ready, and have never been restarted.
pub(super) async fn healthy_claims(client: &Client, plan: &Plan) -> Result<BTreeSet<String>> {
    let pods: Vec<Pod> = objects::list(client, &plan.query()).await?;
    let is_healthy = |pod: &&Pod| {
        pod.is_ready() && pod.status.container_statuses.iter().all(|it| it.restart_count == 0)
    };

    let mut healthy = BTreeSet::from_iter(plan.transfers.keys().cloned());
    for super::record::RunningService { name, is_scheduled, .. } in &plan.running {
        let name = object_name(name);
        let own = Vec::from_iter(pods.iter().filter(|it| it.label(WORKLOAD_LABEL) == Some(&name)));
        let is_up = (*is_scheduled || !own.is_empty()) && own.iter().all(is_healthy);
        let Some(service) = plan.services.get(&name).filter(|_| !is_up) else { continue };

        let controller: Controller = view(service.controller());
        for claim in controller.written_volumes().filter_map(claim_name) {
            healthy.remove(claim);
        }
    }
    Ok(healthy)
}

/// Fails if a pod that is no service of the project mounts one of its claims.
pub(super) async fn ensure_no_other_user(client: &Client, plan: &Plan) -> Result<()> {
    // Another project in the namespace may mount a claim as an external volume.
    let project = label_value(&plan.project);
    let is_service = |pod: &Pod| {
        pod.label(WORKLOAD_LABEL).is_some() && pod.label(PROJECT_LABEL) == Some(&project)
    };
    match user(client, plan, is_service).await? {
        Some(pod) => bail!("the pod {} uses a claim of the project; end it first", pod.name()),
        None => Ok(()),
    }
}

/// Waits until no pod mounts a claim that moves.
pub(super) async fn await_rest(client: &Client, plan: &Plan) -> Result<()> {
    let began = Instant::now();
    while let Some(pod) = user(client, plan, |_| false).await? {
        ensure!(began.elapsed() < POD_TIMEOUT, "the pod {} still uses a claim", pod.name());
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Makes the project's first release here. Only the services that ran on the engine start.
pub(super) async fn deploy(client: &Client, plan: &Plan) -> Result<()> {
    let mut change = Change::new(Application::default());
    change.idle.clone_from(&plan.services);
    change.image_node = Some(plan.hostname.clone());
    // The releases that came along may have services that the project has dropped since.
    change.removes_orphans = true;

    for service in &plan.running {
        let release = change.idle.remove(&object_name(&service.name));
        let release = release.with_context(|| format!("the plan lacks {}", service.name))?;
        let mut component = release.to_component(client).await?;
        for (name, must_be_healthy) in &service.awaits {
            let condition = if *must_be_healthy { Condition::Healthy } else { Condition::Started };
            let service = name.clone();
            component.dependencies.push(Dependency {
                service,
                condition,
                required: true,
                restart: false,
            });
        }

        let controller: Controller = view(release.controller());
        let image = controller.image();
        change.built_images.extend(has_id_tag(image).then(|| image.to_owned()));
        change.application.services.push(component);
    }

    if let Some(id) = &plan.source_id
        && let Some(source) = History::read(client, &plan.query()).await?.source(client, id).await?
    {
        change.origin = Some((load_source(&source)?, source));
    }

    let mut options = Options::default();
    options.is_timeout_given = options.timeout.as_secs() != plan.wait_timeout_s;
    options.keeps_failed_pods = false;
    options.timeout = Duration::from_secs(plan.wait_timeout_s);
    release::deploy(client, &plan.query(), &change, &options).await
}

/// Gives the move's release the author, time and commit of the engine's release that it repeats.
pub(super) async fn restore_authorship(client: &Client, plan: &Plan) -> Result<()> {
    let Some(original) = &plan.release else { return Ok(()) };
    let mut history = History::read(client, &plan.query()).await?;
    let current = history.application.current;
    let mut releases = history.application.releases.iter_mut();
    let Some(own) = releases.find(|it| Some(it.number) == current) else { return Ok(()) };

    own.author.clone_from(&original.author);
    own.commit.clone_from(&original.commit);
    // `Adopted` would claim that the entry may lack services.
    if let Origin::Rollback(_) = original.origin {
        own.origin = original.origin;
    }
    history.save(client).await
}

/// Stops the services, and frees their ports for the engine.
pub(super) async fn stop(client: &Client, plan: &Plan) -> Result<()> {
    let query = plan.query();
    let controllers = Controllers::read(client, &query).await?;
    controllers.stop(client, &controllers.names()).await?;

    for (resource, object) in removal::objects(client, &query).await? {
        if is_entrance(&object) {
            delete(client, &resource, &object).await?;
        }
    }
    await_rest(client, plan).await
}

/// Undoes [`stop`]. Returns the outcome of the wait for the services, which may have been broken
/// before.
pub(super) async fn restart(client: &Client, plan: &Plan, pages: &Pages) -> Result<Result<()>> {
    let query = plan.query();
    let services = History::read(client, &query).await?.present();
    pages.show_on_cluster(client, &services).await?;
    for service in services.values() {
        for object in service.objects.iter().filter(|object| is_entrance(object)) {
            rollout::apply_object(client, object).await?;
        }
    }

    let controllers = Controllers::read(client, &query).await?;
    let running = plan.running.iter().map(|service| object_name(&service.name)).collect();
    let waited = controllers.start(client, &running, &Options::default()).await;
    for service in plan.running.iter().filter(|_| waited.is_err()) {
        controllers.get(&service.name)?.resume_now(client).await?;
    }
    Ok(waited)
}

fn is_entrance(object: &Value) -> bool {
    match view::<PartialObject>(object).kind.as_str() {
        Ingress::KIND => true,
        Service::KIND => {
            let kind = view::<Service>(object).spec.r#type;
            matches!(kind, Some(ServiceType::LoadBalancer | ServiceType::NodePort))
        }
        _ => false,
    }
}

/// Marks the project's claims as holding old data, or removes that mark.
pub(super) async fn mark_claims(client: &Client, plan: &Plan, is_stale: bool) -> Result<()> {
    // Commands through other servers look for claims. A project whose data is all in directories
    // gets one that no pod mounts, and that therefore never has a volume.
    let claims = Resource::PERSISTENT_VOLUME_CLAIMS;
    let name = format!("{}--on-engine", object_name(&plan.project));
    let labels = json!({PROJECT_LABEL: label_value(&plan.project)});
    let marker = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": plan.namespace, "labels": labels},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}});
    let has_paths = !data::paths(client, &plan.query(), &plan.project, &[]).await?.is_empty();
    if is_stale && has_paths && plan.transfers.is_empty() {
        rollout::apply_object(client, &marker).await?;
    }

    for claim in objects::list::<PersistentVolumeClaim>(client, &plan.query()).await? {
        let mark = |claim: &mut PersistentVolumeClaim| match is_stale {
            true => claim.metadata.annotations.insert(MOVED_TO_ENGINE, "true"),
            false => drop(claim.metadata.annotations.remove(MOVED_TO_ENGINE)),
        };
        objects::patch(client, &claim, mark).await?;
        if !is_stale && claim.name() == name {
            delete(client, &claims, &claim.to_json()).await?;
        }
    }
    Ok(())
}

/// Records that the project's bind mounts are paths of this node, for every later `up`.
pub(super) async fn record_data_node(client: &Client, plan: &Plan) -> Result<()> {
    let namespace: Namespace = objects::get(client, &Key::new("", &plan.namespace)).await?;
    let key = data_node_annotation(&plan.project);
    objects::patch(client, &namespace, |it| it.metadata.annotations.insert(key, &plan.hostname))
        .await?;
    Ok(())
}

/// Deletes the services that the client has created for a move to the cluster, and some claims.
pub(super) async fn discard(
    client: &Client,
    plan: &Plan,
    doomed_claims: &BTreeSet<String>,
) -> Result<()> {
    removal::remove_objects(client, &plan.query()).await?;
    let claims = Resource::PERSISTENT_VOLUME_CLAIMS;
    for name in doomed_claims {
        let key = Key::new(&plan.namespace, name);
        if let Some(claim) = client.find(&claims, &key).await? {
            delete(client, &claims, &claim).await?;
            removal::await_absence(client, &claims, &Query::named(&key)).await?;
        }
    }
    Ok(())
}
