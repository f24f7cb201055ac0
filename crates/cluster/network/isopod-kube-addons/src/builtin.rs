//! The objects that the add-ons need once for the whole cluster. Only servers write them.

use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::{Client, Key, Object, Resource};
use serde_json::{Value, json};

use crate::context::{Context, settle, started_queue};
use crate::{Result, dns, ingress, storage};

const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
const MANAGER: &str = "isopod-addons";
/// The annotation of a Node whose machine has joined with `isopod server` or `isopod agent`.
const ROLE_ANNOTATION: &str = "isopod.io/role";

/// The treatment of a built-in object that exists already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Existing {
    /// The administrator's changes stay.
    Keep,
    /// Our fields are applied again.
    Update,
}

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    let Some(server) = &context.options.server else { return Ok(()) };
    wait_for_node(&context).await;
    let dns = dns::service(&context.options.cluster_dns);
    let objects = [
        ("coredns", Resource::SERVICES, dns, Existing::Update),
        ("traefik", Resource::INGRESS_CLASSES, ingress::class(), Existing::Keep),
        ("local-storage", Resource::STORAGE_CLASSES, storage::default_class(), Existing::Keep),
        ("local-storage", Resource::STORAGE_CLASSES, storage::sized_class(), Existing::Keep),
    ];
    let mut tasks = tokio::task::JoinSet::new();
    for (addon, resource, object, existing) in objects {
        let (client, is_disabled) = (server.client.clone(), context.is_disabled(addon));
        tasks.spawn(async move {
            match is_disabled {
                true => uninstall(&client, &resource, &object.key()).await,
                false => install(&client, &resource, object, existing).await,
            }
        });
    }
    tasks.join_all().await;
    Ok(())
}

/// Waits until some node runs the add-ons. A bare control plane must not announce them.
pub(crate) async fn wait_for_node(context: &Context) {
    if context.options.node_name.is_some() {
        return;
    }
    let joined = Arc::new(tokio::sync::Notify::new());
    let notify = Arc::clone(&joined);
    context.informers.get(&Resource::NODES).on_change(move |change| {
        if change.object().annotation(ROLE_ANNOTATION).is_some() {
            notify.notify_one();
        }
    });
    joined.notified().await;
}

/// Creates a built-in object, and retries until the server has it.
pub(crate) async fn install(
    client: &Client,
    resource: &Resource,
    mut object: Value,
    existing: Existing,
) {
    object["apiVersion"] = resource.api_version.as_ref().into();
    object["kind"] = resource.kind.as_ref().into();
    object["metadata"]["labels"][MANAGED_BY] = MANAGER.into();
    let queue = started_queue();
    loop {
        queue.next().await;
        let result = match existing {
            Existing::Keep => client.create(resource, &object).await,
            Existing::Update => client.apply(resource, &object, MANAGER).await,
        };
        match result {
            Err(error) if error.reason() != "AlreadyExists" => {
                let error =
                    format!("{} {}: {}", resource.kind, object.key(), isopod_base::chain(&error));
                settle(&queue, &(), "create a built-in object", Err(error.into()));
            }
            _ => return,
        }
    }
}

/// Deletes the object of an add-on that is turned off, unless somebody else made it.
pub(crate) async fn uninstall(client: &Client, resource: &Resource, key: &Key) {
    let attempt = async || -> Result<()> {
        if let Some(object) = client.find(resource, key).await?
            && object.label(MANAGED_BY) == Some(MANAGER)
        {
            let options = json!({"preconditions": {"uid": object.uid()}});
            client.delete(resource, key, &options).await?;
        }
        Ok(())
    };
    while attempt().await.is_err() {
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
}
