//! An application's objects on the cluster, as a side of a move.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_command::Parsed;
use isopod_compose::{Condition, Dependency};
use isopod_kube_client::{Client, Key, Object, Patch, Query, Resource};
use isopod_kube_compose::Application;
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use serde_json::{Value, json};

use super::super::compose::release::{self, Change};
use super::super::compose::rollout::{self, Options};
use super::super::compose::volumes::claims_of;
use super::super::compose::{History, data_node_annotation, removal, resource_of};
use super::super::delete;
use super::super::lifecycle::Controllers;
use super::MOVED_TO_ENGINE;
use super::record::Plan;

const BINDING_TIMEOUT: Duration = Duration::from_secs(120);
const POD_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The annotation of a local volume that names its node.
const VOLUME_NODE: &str = "local.path.provisioner/selected-node";

/// Returns the directory of a claim on this node, once it has one.
pub(super) async fn directory(client: &Client, plan: &Plan, name: &str) -> Result<PathBuf> {
    let key = Key::new(&plan.namespace, name);
    let began = Instant::now();
    let claim = loop {
        let claim = client.get(&Resource::PERSISTENT_VOLUME_CLAIMS, &key).await?;
        if claim["status"]["phase"] == "Bound" {
            break claim;
        }
        ensure!(
            began.elapsed() < BINDING_TIMEOUT,
            "the claim {name} has no volume; run `isopod explain -n {} pvc/{name}`",
            plan.namespace
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    };

    let key = Key::new("", claim["spec"]["volumeName"].text());
    let volume = client.get(&Resource::PERSISTENT_VOLUMES, &key).await?;
    match (volume["spec"]["local"]["path"].as_str(), volume.annotation(VOLUME_NODE)) {
        (Some(path), Some(node)) if node == plan.node => Ok(path.into()),
        (Some(_), Some(node)) => bail!("the claim {name} is on node {node}, not on {}", plan.node),
        _ => bail!("the claim {name} is of no local class, and only those can be moved"),
    }
}

/// Returns a pod that has not ended and mounts a claim that moves. `is_own` pods do not count.
async fn user(
    client: &Client,
    plan: &Plan,
    is_own: impl Fn(&Value) -> bool,
) -> Result<Option<Value>> {
    let uses = |pod: &Value| {
        !matches!(pod["status"]["phase"].text(), "Succeeded" | "Failed")
            && claims_of(&pod["spec"]).any(|claim| plan.transfers.contains_key(claim))
            && !is_own(pod)
    };
    let pods = client.list(&Resource::PODS, &Query::in_namespace(&plan.namespace)).await?;
    Ok(pods.into_iter().find(uses))
}

/// Fails if a pod that is no service of the project mounts one of its claims.
pub(super) async fn ensure_no_other_user(client: &Client, plan: &Plan) -> Result<()> {
    match user(client, plan, |pod| pod.label(WORKLOAD_LABEL).is_some()).await? {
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

    for service in &plan.running {
        let release = change.idle.remove(&object_name(&service.name));
        let release = release.with_context(|| format!("the plan lacks {}", service.name))?;
        let mut component = release.to_component(client, None).await?;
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

        let image =
            release.controller()["spec"]["template"]["spec"]["containers"][0]["image"].text();
        change.built_images.extend(image.contains(":id-").then(|| image.to_owned()));
        change.application.services.push(component);
    }

    let mut options = Options::from_flags(&Parsed::default());
    options.keeps_failed_pods = false;
    options.timeout = Duration::from_secs(plan.wait_timeout_s);
    release::deploy(client, &plan.query(), &change, &options).await.map(drop)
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
pub(super) async fn restart(client: &Client, plan: &Plan) -> Result<Result<()>> {
    let query = plan.query();
    for service in History::read(client, &query).await?.present().values() {
        for object in service.objects.iter().filter(|object| is_entrance(object)) {
            rollout::apply_object(client, object).await?;
        }
    }

    let controllers = Controllers::read(client, &query).await?;
    let running = plan.running.iter().map(|service| object_name(&service.name)).collect();
    let waited = controllers.start(client, &running, &Parsed::default()).await;
    for service in plan.running.iter().filter(|_| waited.is_err()) {
        let controller = controllers.get(&service.name)?;
        let present = client.get(&resource_of(controller)?, &controller.key()).await?;
        super::super::lifecycle::resume(client, &present).await?;
    }
    Ok(waited)
}

fn is_entrance(object: &Value) -> bool {
    object["kind"] == "Ingress"
        || matches!(object["spec"]["type"].text(), "LoadBalancer" | "NodePort")
}

/// Marks the project's claims as holding old data, or removes that mark.
pub(super) async fn mark_claims(client: &Client, plan: &Plan, is_stale: bool) -> Result<()> {
    let claims = Resource::PERSISTENT_VOLUME_CLAIMS;
    let patch = json!({"metadata": {"annotations": {MOVED_TO_ENGINE: is_stale.then_some("true")}}});
    for claim in client.list(&claims, &plan.query()).await? {
        client.patch(&claims.path(&claim.key()), Patch::Merge, &patch).await?;
    }
    Ok(())
}

/// Records that the project's bind mounts are paths of this node, for every later `up`.
pub(super) async fn record_data_node(client: &Client, plan: &Plan) -> Result<()> {
    let path = Resource::NAMESPACES.path(&Key::new("", &plan.namespace));
    let annotations = json!({data_node_annotation(&plan.project): plan.hostname});
    client.patch(&path, Patch::Merge, &json!({"metadata": {"annotations": annotations}})).await?;
    Ok(())
}

/// Deletes everything that the client has created for a move to the cluster.
pub(super) async fn discard(client: &Client, plan: &Plan) -> Result<()> {
    removal::remove_objects(client, &plan.query()).await?;
    let claims = Resource::PERSISTENT_VOLUME_CLAIMS;
    for name in &plan.new_claims {
        let key = Key::new(&plan.namespace, name);
        if let Some(claim) = client.find(&claims, &key).await? {
            delete(client, &claims, &claim).await?;
            removal::await_absence(client, &claims, &Query::named(&key)).await?;
        }
    }
    Ok(())
}
