//! `logs` and `isopod explain`.

use anyhow::{Context, Result};
use isopod_base::units::parse_duration;
use isopod_command::output::{print_json, sanitize};
use isopod_command::{Operands, boolean, text};
use isopod_kube_client::{LabelSelector, Object, Query, Resource};
use isopod_kube_diagnosis::{KINDS, Snapshot};
use serde_json::Value;

use crate::session::{CONNECTION, Session};
use crate::{Action, Failures, say};

pub(crate) static LOGS: Action = Action {
    names: &["logs"],
    usage: "POD [CONTAINER]\nTYPE/NAME\n-l SELECTOR",
    summary: "Print the log of a container",
    flags: &[
        CONNECTION,
        &[
            text("container", 'c', "Container (default: the pod's default one)"),
            boolean("follow", 'f', "Go on printing new lines"),
            boolean("previous", 'p', "Print the log from before the last restart"),
            text("selector", 'l', "Label selector of the pods"),
            text("since", ' ', "Print only lines newer than this, such as 5m"),
            text("tail", ' ', "Number of last lines (default: all, or 10 with a selector)"),
            boolean("timestamps", ' ', "Begin each line with its time"),
        ],
    ],
    operands: Operands::AtMost(2),
    run: |(), flags| crate::run(flags, logs),
    ..Action::DEFAULT
};

pub(crate) static EXPLAIN: Action = Action {
    names: &["explain"],
    usage: "[NAME...]\ncontainer/NAME...\ncompose/PROJECT[/SERVICE]...\nKIND/NAME...",
    summary: "Say why a container, a compose service or a Kubernetes object is unhealthy",
    details: "NAME is a container, a compose service or a project of the engine. Without one, all \
        containers are examined. KIND/NAME is an object of the cluster. The exit code is 0 whether or not a problem is found.",
    examples: &[
        ("explain web", "Find out why a container or service does not stay up"),
        ("explain deployment/web", "Find out why a rollout does not finish"),
    ],
    flags: &[CONNECTION, &[text("output", 'o', "Format: json")]],
    operands: Operands::AtLeast(1),
    run: |(), flags| crate::run(flags, explain),
    ..Action::DEFAULT
};

pub(crate) fn default_container(pod: &Value) -> &str {
    pod.annotation("kubectl.kubernetes.io/default-container")
        .unwrap_or(pod["spec"]["containers"][0]["name"].text())
}

/// Returns the object that `NAME` or `TYPE/NAME` names, and the best of its pods.
pub(crate) async fn find_pod(session: &Session, operand: &str) -> Result<(Value, Value)> {
    let (kind, name) = operand.split_once('/').unwrap_or(("pod", operand));
    let found = session
        .discovery
        .resolve(kind)
        .with_context(|| format!("the server doesn't have a resource type {kind:?}"))?;
    let object =
        session.client.get(&found.resource, &session.target(&found.resource, name).key).await?;
    if found.resource == Resource::PODS {
        return Ok((object.clone(), object));
    }
    let selector =
        object["spec"].get("selector").with_context(|| format!("{operand} selects no pods"))?;
    let plain = serde_json::json!({"matchLabels": selector});
    let labels = LabelSelector::from_json(if found.resource.group().is_empty() {
        &plain
    } else {
        selector
    })?
    .to_string();
    let pods = session
        .client
        .list(&Resource::PODS, &Query { labels, ..Query::in_namespace(&session.namespace) })
        .await?;
    let best =
        pods.into_iter().max_by_key(|pod| (!pod.is_terminating(), pod.is_condition_true("Ready")));
    Ok((object, best.with_context(|| format!("{operand} has no pods"))?))
}

async fn logs(session: Session) -> Result<()> {
    let flags = &session.flags;
    let pods = match flags.operands.first() {
        None if flags.given("selector") => {
            session.client.list(&Resource::PODS, &session.query()).await?
        }
        operand => vec![
            find_pod(&session, operand.context("expected POD, TYPE/NAME or a selector")?).await?.1,
        ],
    };
    let mut query = format!(
        "follow={}&previous={}&timestamps={}",
        flags.on("follow"),
        flags.on("previous"),
        flags.on("timestamps")
    );
    if let Some(lines) = flags
        .get("tail")
        .or(flags.operands.is_empty().then_some("10"))
        .filter(|lines| *lines != "-1")
    {
        query += &format!("&tailLines={}", isopod_http::encode(lines));
    }
    if let Some(since) = flags.get("since") {
        query += &format!("&sinceSeconds={}", parse_duration(since)?.as_secs().max(1));
    }
    let print = async |pod: &Value| -> Result<()> {
        let given = flags.get("container").or(flags.operands.get(1).map(String::as_str));
        let container = given.unwrap_or(default_container(pod));
        let path = format!(
            "{}/log?{query}&container={}",
            Resource::PODS.path(&pod.key()),
            isopod_http::encode(container)
        );
        session.copy_to_stdout(&path).await
    };
    let mut failures = Failures::default();
    for batch in pods.chunks(if flags.on("follow") { pods.len().max(1) } else { 1 }) {
        futures_util::future::join_all(batch.iter().map(&print))
            .await
            .into_iter()
            .for_each(|result| failures.note(result));
    }
    failures.finish()
}

async fn explain(session: Session) -> Result<()> {
    if let [name] = &session.flags.operands[..]
        && !name.contains(['/', ','])
        && name != "all"
        && session.discovery.resolve(name).is_none()
    {
        anyhow::bail!(
            "no container, service, project or resource type matches {name:?}; \
             name an object of the cluster with its kind, such as deployment/{name}"
        );
    }
    let (objects, mut snapshot) = (session.objects().await?, Snapshot::default());
    for resource in KINDS.into_iter().filter_map(|(version, kind)| Resource::of_kind(version, kind))
    {
        match session.client.list(&resource, &session.query()).await {
            Err(error) if error.code() == 403 => {
                crate::notice(format!("Warning: the answer may be incomplete: {error}"))
            }
            listed => snapshot.0.extend(listed?),
        }
    }
    match session.flags.get("output") {
        Some("json") => {
            return Ok(print_json(
                &objects
                    .iter()
                    .flat_map(|(_, object)| snapshot.diagnose(object))
                    .collect::<Vec<_>>(),
            )?);
        }
        Some(other) => anyhow::bail!("invalid output {other:?}: expected json"),
        None => {}
    }
    if objects.is_empty() {
        crate::notice(format!("No resources found in {} namespace.", session.namespace));
    }
    for (target, object) in objects {
        let findings = snapshot.diagnose(&object);
        if findings.is_empty() {
            say(format!("{target}: no problem found"))?;
        }
        for finding in findings {
            say(format!(
                "{}: {}\n  {}",
                finding.object,
                sanitize(&finding.problem),
                finding.advice
            ))?;
        }
    }
    Ok(())
}
