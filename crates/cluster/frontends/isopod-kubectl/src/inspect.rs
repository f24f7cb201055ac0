//! The pods that an operand stands for.

use anyhow::{Context, Result};
use isopod_kube_client::{LabelSelector, Object, Query, Resource};
use serde_json::Value;

use crate::session::Session;

pub(crate) fn default_container(pod: &Value) -> &str {
    pod.annotation("kubectl.kubernetes.io/default-container")
        .unwrap_or(pod["spec"]["containers"][0]["name"].text())
}

/// Returns the object that `NAME` or `TYPE/NAME` names, and the best of its pods.
pub(crate) async fn find_pod(session: &Session, operand: &str) -> Result<(Value, Value)> {
    let (object, pods) = find_pods(session, operand).await?;
    let best =
        pods.into_iter().max_by_key(|pod| (!pod.is_terminating(), pod.is_condition_true("Ready")));
    Ok((object, best.with_context(|| format!("{operand} has no pods"))?))
}

/// Returns the object that `NAME` or `TYPE/NAME` names, and all of its pods.
pub(crate) async fn find_pods(session: &Session, operand: &str) -> Result<(Value, Vec<Value>)> {
    let (kind, name) = operand.split_once('/').unwrap_or(("pod", operand));
    let resource = session.resource(kind)?;
    let object = session.client.get(resource, &session.target(resource, name).key).await?;
    if *resource == Resource::PODS {
        return Ok((object.clone(), vec![object]));
    }

    let selector =
        object["spec"].get("selector").with_context(|| format!("{operand} selects no pods"))?;
    let plain = serde_json::json!({"matchLabels": selector});
    let labels =
        LabelSelector::from_json(if resource.group().is_empty() { &plain } else { selector })?
            .to_string();
    let pods = session
        .client
        .list(&Resource::PODS, &Query { labels, ..Query::in_namespace(&session.namespace) })
        .await?;
    Ok((object, pods))
}
