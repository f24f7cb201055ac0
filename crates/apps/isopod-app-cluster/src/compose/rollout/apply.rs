//! Applies the objects of one service.

use std::io::Write;

use anyhow::{Context, Result, bail};
use isopod_kube_client::{Client, Object, Patch, Query, Resource};
use isopod_kube_compose::Component;
use serde_json::{Value, json};

use super::{controller, current, final_exit_code, is_current, lost_run};
use crate::compose::{of_services, removal, resource_of};
use crate::console::stdout;
use crate::lifecycle::{self, Controller, view};
use crate::manifests::label;
use crate::{MANAGER, jobs};

/// The end of the names of the objects that lead the proxy to a service.
const PROXY_SUFFIX: &str = "--proxy";

/// The outcome of [`apply`].
pub(super) struct Applied<'a> {
    /// The objects that must wait until the service's new pods are ready.
    pub(super) withheld: Vec<&'a Value>,
    /// Whether all others, and the pods, are as they were.
    pub(super) is_unchanged: bool,
}

/// Applies a service's objects.
pub(super) async fn apply<'a>(
    client: &Client,
    component: &'a Component,
    query: &Query,
) -> Result<Applied<'a>> {
    let own = of_services(query, [&component.object_name]);
    let new = controller(component);
    let mut deployment_before = None;

    // An earlier controller must not run beside the new one. A finished Job runs again, as
    // compose starts an exited container again.
    for resource in removal::CONTROLLERS {
        for old in removal::list(client, &resource, &own).await? {
            let is_other = old.name() != new.name() || *resource.kind != *new["kind"].text();
            if is_other || view::<Controller>(&old).has_ended() {
                // The pod of such a run would not go away.
                let pods = client.list(&Resource::PODS, &own).await?;
                if let Some(loss) = lost_run(client, &old, &pods).await? {
                    bail!("{} cannot run again: {loss}", component.name);
                }
                let options = json!({"propagationPolicy": "Background"});
                client.delete(&resource, &old.key(), &options).await?;
                removal::await_absence(client, &Resource::PODS, &own).await?;
            } else if resource == Resource::CRON_JOBS {
                let differs = |field: &&str| old["spec"][field] != new["spec"][field];
                if ["schedule", "timeZone", "suspend"].iter().any(differs) {
                    jobs::skip_past_times(client, &old.key()).await;
                }
            } else if resource != Resource::DEPLOYMENTS {
                // Applying sets a Deployment's replicas, but does not undo the stop of the others.
                lifecycle::resume(client, &old).await?;
            } else {
                deployment_before = Some(old);
            }
        }
    }

    let mut withheld = Vec::new();
    let mut has_new_objects = false;
    for object in &component.objects {
        // The old pods are reached by the old port and domains for as long as they serve.
        if object.name().ends_with(PROXY_SUFFIX)
            && client.find(&resource_of(object)?, &object.key()).await?.is_some()
        {
            withheld.push(object);
            continue;
        }
        let applied = apply_and_compare(client, object).await;
        has_new_objects |= applied
            .with_context(|| format!("cannot apply {} of {}", label(object), component.name))?;
    }

    let mut has_changed = match deployment_before {
        Some(before) => has_new_generation(client, component, &before).await,
        None => true,
    };
    // A container that runs once and has ended runs again only in a new pod.
    for pod in client.list(&Resource::PODS, &own).await? {
        if final_exit_code(&pod).is_some() && is_current(&pod, new) {
            has_changed = true;
            match client.delete(&Resource::PODS, &pod.key(), &Value::Null).await {
                Err(error) if !error.is_not_found() => return Err(error.into()),
                _ => {}
            }
        }
    }
    if has_changed {
        writeln!(stdout(), "{} applied", label(new))?;
    }
    Ok(Applied { withheld, is_unchanged: !has_changed && !has_new_objects })
}

/// Reports whether a service's controller has changed. One that cannot be read counts as changed.
async fn has_new_generation(client: &Client, component: &Component, before: &Value) -> bool {
    let now = current(client, component).await;
    now.is_none_or(|now| now["metadata"]["generation"] != before["metadata"]["generation"])
}

/// Gives a stopped service its objects, and leaves it stopped. A Job is left out, since it would run.
pub(in crate::compose) async fn apply_stopped(
    client: &Client,
    component: &Component,
) -> Result<()> {
    let new = controller(component);
    let resource = resource_of(new)?;
    if resource == Resource::JOBS || client.find(&resource, &new.key()).await?.is_none() {
        return Ok(());
    }

    // A DaemonSet is stopped by a node selector, which is another manager's field and so stays.
    let mut stopped = new.clone();
    if resource == Resource::DEPLOYMENTS {
        stopped["spec"]["replicas"] = 0.into();
    } else if resource == Resource::CRON_JOBS {
        stopped["spec"]["suspend"] = true.into();
    }
    for object in component.objects.iter().filter(|object| *object != new).chain([&stopped]) {
        apply_object(client, object).await?;
    }
    Ok(writeln!(stdout(), "{} applied, and stays stopped", label(new))?)
}

pub(crate) async fn apply_object(client: &Client, object: &Value) -> Result<()> {
    apply_and_read(client, object).await.map(drop)
}

/// Applies an object, and returns whether the stored one has changed.
pub(super) async fn apply_and_compare(client: &Client, object: &Value) -> Result<bool> {
    let before = client.find(&resource_of(object)?, &object.key()).await?;
    let after = apply_and_read(client, object).await?;
    Ok(before.is_none_or(|it| it.revision() != after.revision()))
}

async fn apply_and_read(client: &Client, object: &Value) -> Result<Value> {
    let path = resource_of(object)?.path(&object.key());
    let path = format!("{path}?fieldManager={MANAGER}&force=true&fieldValidation=Strict");
    let stored = client.patch(&path, Patch::Apply, object).await?;
    tracing::debug!(object = %label(object), "applied an object");
    Ok(stored)
}
