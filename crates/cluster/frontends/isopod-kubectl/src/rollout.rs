//! `rollout`, for Deployments, StatefulSets and DaemonSets.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use isopod_command::{Operands, switch_on, text};
use isopod_kube_client::{Object, Patch, Query, Resource};
use serde_json::{Value, json};

use crate::session::{CONNECTION, Session, Target};
use crate::{Action, say};

pub(crate) static ROLLOUT: Action = Action {
    names: &["rollout"],
    usage: "status|history|undo|restart|pause|resume TYPE/NAME...",
    summary: "Follow and control the rollout of a workload",
    examples: &[("rollout status deployment/web", "Wait until a new version is available")],
    flags: &[
        CONNECTION,
        &[
            text("revision", ' ', "With history, print the pod template of this revision"),
            text("selector", 'l', "Label selector of the workloads"),
            text("timeout", ' ', "With status, the longest wait, such as 2m"),
            text("to-revision", ' ', "With undo, the revision (default: the previous one)"),
            switch_on("watch", 'w', "With status, wait for the end"),
        ],
    ],
    operands: Operands::AtLeast(2),
    run: |(), flags| crate::run(flags, rollout),
    ..Action::DEFAULT
};

const CAUSE: &str = "kubernetes.io/change-cause";

async fn rollout(mut session: Session) -> Result<()> {
    let verb = session.flags.operands.remove(0);
    if session.flags.given("revision") && verb != "history" {
        bail!("--revision applies only to history; undo takes --to-revision");
    }
    for (target, object) in session.objects().await? {
        let (kind, is_paused) = (&*target.resource.kind, object["spec"]["paused"] == true);
        if !["Deployment", "StatefulSet", "DaemonSet"].contains(&kind)
            || (kind != "Deployment" && ["pause", "resume"].contains(&&*verb))
        {
            bail!("rollout {verb} is not supported for {target}");
        }
        let patch = async |spec: Value, outcome: &str| {
            session.client.patch(&target.path(), Patch::Merge, &json!({"spec": spec})).await?;
            say(format!("{target} {outcome}"))
        };
        match verb.as_str() {
            "status" => session.timed(follow(&session, &target)).await?,
            "history" if session.flags.get("revision").is_some_and(|number| number != "0") => {
                show_revision(&session, &target, &object).await?
            }
            "history" => {
                let revisions = revisions(&session, &object).await?;
                let rows = revisions.iter().map(|(number, own)| {
                    format!("\n{number:<10}{}", own.annotation(CAUSE).unwrap_or("<none>"))
                });
                say(format!("{target} \nREVISION  CHANGE-CAUSE{}\n", rows.collect::<String>()))?;
            }
            "undo" | "restart" | "pause" if is_paused => {
                bail!("{target} is paused; run `kubectl rollout resume` first")
            }
            "resume" if !is_paused => bail!("{target} is not paused"),
            "undo" => undo(&session, &target, &object).await?,
            "restart" => {
                let annotations =
                    json!({"kubectl.kubernetes.io/restartedAt": isopod_kube_client::now()});
                patch(json!({"template": {"metadata": {"annotations": annotations}}}), "restarted")
                    .await?;
            }
            "pause" => patch(json!({"paused": true}), "paused").await?,
            "resume" => patch(json!({"paused": null}), "resumed").await?,
            _ => bail!(
                "unknown command {verb:?}: expected status, history, undo, restart, pause or resume"
            ),
        }
    }
    Ok(())
}

async fn follow(session: &Session, target: &Target) -> Result<()> {
    let mut last = String::new();
    let report = |object: &Value| {
        let (is_done, line) = progress(object)?;
        if line != last {
            say(&line)?;
        }
        last = line;
        Ok(is_done || session.flags.off("watch"))
    };
    session.wait(target, report).await
}

/// Returns whether the rollout is over, and kubectl's line about it.
fn progress(object: &Value) -> Result<(bool, String)> {
    let (spec, name, count) =
        (&object["spec"], object.name(), |field: &str| object["status"][field].int());
    let (kind, desired, total, updated, available) = match object["kind"].text() {
        "" => bail!("object has been deleted"),
        _ if spec["updateStrategy"]["type"] == "OnDelete" => {
            bail!("rollout status is only available for RollingUpdate strategy type")
        }
        "DaemonSet" => (
            "daemon set",
            count("desiredNumberScheduled"),
            0,
            count("updatedNumberScheduled"),
            count("numberAvailable"),
        ),
        "StatefulSet" => (
            "statefulset",
            spec["replicas"].int(),
            0,
            count("updatedReplicas"),
            count("readyReplicas"),
        ),
        _ => (
            "deployment",
            spec["replicas"].int(),
            count("replicas"),
            count("updatedReplicas"),
            count("availableReplicas"),
        ),
    };
    if count("observedGeneration") < object["metadata"]["generation"].int() {
        return Ok((false, format!("Waiting for {kind} spec update to be observed...")));
    }
    if object
        .condition("Progressing")
        .is_some_and(|own| own["reason"] == "ProgressDeadlineExceeded")
    {
        bail!("deployment {name:?} exceeded its progress deadline");
    }
    let unit = if kind == "deployment" { "replicas" } else { "pods" };
    let waiting =
        |what: String| (false, format!("Waiting for {kind} {name:?} rollout to finish: {what}..."));
    let reachable = desired - spec["updateStrategy"]["rollingUpdate"]["partition"].int();
    Ok(match kind {
        "statefulset" if available < desired => {
            (false, format!("Waiting for {} pods to be ready...", desired - available))
        }
        "statefulset" if updated < reachable => (
            false,
            format!(
                "Waiting for partitioned roll out to finish: {updated} out of {reachable} new pods have been updated..."
            ),
        ),
        "statefulset" => (
            true,
            format!("partitioned roll out complete: {updated} new pods have been updated..."),
        ),
        _ if updated < desired => {
            waiting(format!("{updated} out of {desired} new {unit} have been updated"))
        }
        _ if total > updated => {
            waiting(format!("{} old replicas are pending termination", total - updated))
        }
        _ if available < updated => {
            waiting(format!("{available} of {updated} updated {unit} are available"))
        }
        _ => (true, format!("{kind} {name:?} successfully rolled out")),
    })
}

async fn revisions(session: &Session, owner: &Value) -> Result<BTreeMap<i64, Value>> {
    let resource = if owner["kind"] == "Deployment" {
        Resource::REPLICA_SETS
    } else {
        Resource::CONTROLLER_REVISIONS
    };
    let mut all = session.client.list(&resource, &Query::in_namespace(owner.namespace())).await?;
    all.retain(|own| own.controller().is_some_and(|reference| reference["uid"] == owner.uid()));
    let number = |own: &Value| {
        own["revision"]
            .as_i64()
            .or_else(|| own.annotation("deployment.kubernetes.io/revision")?.parse().ok())
    };
    Ok(all.into_iter().filter_map(|own| Some((number(&own)?, own))).collect())
}

async fn show_revision(session: &Session, target: &Target, object: &Value) -> Result<()> {
    let number: i64 = session.flags.text("revision").parse().context("invalid --revision")?;
    let revisions = revisions(session, object).await?;
    let revision = revisions.get(&number).context("unable to find the specified revision")?;
    let template = crate::get::encode(&json!({"Pod Template": template_of(revision)}), "yaml")?;
    say(format!("{target} with revision #{number}\n{template}"))
}

/// Returns the pod template of a ReplicaSet or a ControllerRevision, as its owner had it.
fn template_of(revision: &Value) -> Value {
    let mut template = revision.get("data").unwrap_or(revision)["spec"]["template"].clone();
    template.as_object_mut().map(|own| own.remove("$patch"));
    template["metadata"]["labels"].as_object_mut().map(|own| own.remove("pod-template-hash"));
    template
}

async fn undo(session: &Session, target: &Target, object: &Value) -> Result<()> {
    let revisions = revisions(session, object).await?;
    let (number, revision) = match session
        .flags
        .get("to-revision")
        .unwrap_or("0")
        .parse()
        .context("invalid --to-revision")?
    {
        0 => revisions
            .iter()
            .nth_back(1)
            .with_context(|| format!("no rollout history found for {target}"))?,
        number => revisions
            .get_key_value(&number)
            .with_context(|| format!("unable to find specified revision {number} in history"))?,
    };
    let mut template = template_of(revision);
    if template == object["spec"]["template"] {
        return say(format!(
            "{target} skipped rollback (current template already matches revision {number})"
        ));
    }
    template["$patch"] = "replace".into();
    let patch = json!({"metadata": {"annotations": {CAUSE: revision.annotation(CAUSE)}}, "spec": {"template": template}});
    session.client.patch(&target.path(), Patch::Strategic, &patch).await?;
    say(format!("{target} rolled back"))
}
