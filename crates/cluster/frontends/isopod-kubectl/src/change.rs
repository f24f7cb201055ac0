//! `delete`, `scale`, `cordon`, `uncordon` and `drain`.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_command::{Operands, boolean, switch_on, text};
use isopod_kube_client::{Object, Patch, Query, Resource};
use serde_json::{Value, json};

use crate::create::DryRun;
use crate::session::{CONNECTION, SELECTION, Session, Target};
use crate::{Action, Failures, manifests, notice, replace, say};

pub(crate) static DELETE: Action = Action {
    names: &["delete"],
    usage: "TYPE NAME...\nTYPE/NAME...\n-f FILE",
    summary: "Delete objects",
    flags: &[
        CONNECTION,
        SELECTION,
        manifests::FILES,
        &[
            boolean("all", ' ', "Delete all objects of the type"),
            text("cascade", ' ', "Fate of dependents: background, foreground or orphan")
                .default("background"),
            text("dry-run", ' ', "Delete nothing: client only prints, server also checks"),
            boolean("force", ' ', "Remove pods without waiting for their nodes"),
            text("grace-period", ' ', "Seconds that pods get to stop"),
            boolean("ignore-not-found", ' ', "Succeed if an object does not exist"),
            boolean("now", ' ', "Give pods one second to stop"),
            text("raw", ' ', "Path to send the request to"),
            text("timeout", ' ', "Longest wait, such as 30s"),
            switch_on("wait", ' ', "Wait until the objects are gone"),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, delete),
    ..Action::DEFAULT
};

pub(crate) static SCALE: Action = Action {
    names: &["scale"],
    usage: "--replicas N TYPE/NAME...",
    summary: "Set the number of replicas",
    flags: &[
        CONNECTION,
        SELECTION,
        manifests::FILES,
        &[
            boolean("all", ' ', "Scale all objects of the type"),
            text("current-replicas", ' ', "Scale only from this number of replicas"),
            text("replicas", ' ', "New number of replicas"),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, scale),
    ..Action::DEFAULT
};

pub(crate) static CORDON: Action = Action {
    names: &["cordon"],
    usage: "NODE...",
    summary: "Keep new pods off nodes",
    flags: &[CONNECTION],
    operands: Operands::AtLeast(1),
    run: |(), flags| crate::run(flags, async |session| cordon(&session, true).await),
    ..Action::DEFAULT
};

pub(crate) static UNCORDON: Action = Action {
    names: &["uncordon"],
    summary: "Allow new pods on nodes again",
    run: |(), flags| crate::run(flags, async |session| cordon(&session, false).await),
    ..CORDON
};

pub(crate) static DRAIN: Action = Action {
    names: &["drain"],
    summary: "Cordon nodes and evict their pods, within disruption budgets",
    flags: &[
        CONNECTION,
        &[
            boolean(
                "delete-emptydir-data",
                ' ',
                "Evict pods with emptyDir volumes, whose data is lost",
            ),
            boolean("force", ' ', "Evict pods that no controller will replace"),
            text("grace-period", ' ', "Seconds that pods get to stop"),
            boolean("ignore-daemonsets", ' ', "Leave the pods of DaemonSets running"),
            text("timeout", ' ', "Longest wait, such as 5m"),
        ],
    ],
    run: |(), flags| crate::run(flags, async |session| session.timed(drain(&session)).await),
    ..CORDON
};

fn grace_period(session: &Session) -> Result<Option<i64>> {
    let seconds = session
        .flags
        .get("grace-period")
        .map(str::parse::<i64>)
        .transpose()
        .context("invalid --grace-period")?;
    if session.flags.on("now") {
        anyhow::ensure!(seconds.is_none(), "--now and --grace-period cannot be specified together");
        return Ok(Some(1));
    }
    Ok(seconds.filter(|seconds| *seconds >= 0))
}

/// Returns kubectl's line about a deleted object.
pub(crate) fn deletion_line(target: &Target, outcome: &str) -> String {
    let line = format!("{} {:?} {outcome}", target.kind(), target.key.name);
    match target.key.namespace.as_str() {
        "" => line,
        namespace => format!("{line} from {namespace} namespace"),
    }
}

async fn delete(session: Session) -> Result<()> {
    let flags = &session.flags;
    if flags.given("raw") {
        return replace::send_raw(&session, Method::DELETE).await;
    }
    session.require_names()?;
    let dry_run = DryRun::of(flags)?;
    let policy = match flags.get("cascade").unwrap_or("background") {
        "background" | "true" => "Background",
        "foreground" => "Foreground",
        "orphan" | "false" => "Orphan",
        other => bail!(
            "invalid cascade value ({other}). Must be \"background\", \"foreground\", or \"orphan\""
        ),
    };
    // As with kubectl, only --force skips the node's confirmation.
    let grace = if flags.on("force") {
        grace_period(&session)?.or(Some(0))
    } else {
        grace_period(&session)?.map(|seconds| seconds.max(1))
    };
    let mut options = json!({"propagationPolicy": policy, "gracePeriodSeconds": grace});
    if dry_run == DryRun::Server {
        options["dryRun"] = json!(["All"]);
    }
    let outcome = if grace == Some(0) { "force deleted" } else { "deleted" };

    let (mut deleted, mut failures) = (Vec::new(), Failures::default());
    for target in session.targets()? {
        let result = async {
            for (own, object) in session.fetch(&target).await? {
                if dry_run != DryRun::Client {
                    match session.client.send(Method::DELETE, &own.path(), &options).await {
                        Err(error) if error.is_not_found() => continue,
                        result => result?,
                    };
                }
                say(deletion_line(&own, outcome) + dry_run.note())?;
                if dry_run == DryRun::None {
                    deleted.push((own, object));
                }
            }
            Ok(())
        };
        failures.note(result.await.or_else(|error| {
            if flags.on("ignore-not-found") && crate::is_not_found(&error) {
                Ok(())
            } else {
                Err(error)
            }
        }));
    }
    let gone = async {
        for (target, object) in deleted.iter().filter(|_| !flags.off("wait")) {
            wait_until_gone(&session, target, object).await?;
        }
        Ok(())
    };
    failures.note(session.timed(gone).await);
    failures.finish()
}

pub(crate) async fn wait_until_gone(
    session: &Session,
    target: &Target,
    object: &Value,
) -> Result<()> {
    let result = session.wait(target, |current| Ok(current.uid() != object.uid())).await;
    // A custom resource's definition may have gone with it.
    result.or_else(|error| if crate::is_not_found(&error) { Ok(()) } else { Err(error) })
}

async fn scale(session: Session) -> Result<()> {
    session.require_names()?;
    let replicas: u32 = session.flags.text("replicas").parse().ok().context(
        "the --replicas=COUNT flag is required, and COUNT must be greater than or equal to 0",
    )?;
    let objects = session.objects().await?;
    if objects.is_empty() {
        bail!("no objects passed to scale");
    }
    for (target, _) in objects {
        let path = format!("{}/scale", target.path());
        let mut patch = json!({"spec": {"replicas": replicas}});
        if let Some(expected) = session.flags.get("current-replicas").filter(|it| *it != "-1") {
            let expected: i64 = expected.parse().context("invalid --current-replicas")?;
            let scale = session.client.send(Method::GET, &path, &Value::Null).await?;
            let current = scale["spec"]["replicas"].int();
            anyhow::ensure!(
                current == expected,
                "Expected replicas to be {expected}, was {current}"
            );
            patch["metadata"]["resourceVersion"] = scale["metadata"]["resourceVersion"].clone();
        }
        session.client.patch(&path, Patch::Merge, &patch).await?;
        say(format!("{target} scaled"))?;
    }
    Ok(())
}

fn nodes(session: &Session) -> impl Iterator<Item = Target> {
    session
        .flags
        .operands
        .iter()
        .map(|name| session.target(&Resource::NODES, name.strip_prefix("node/").unwrap_or(name)))
}

async fn cordon(session: &Session, is_cordoned: bool) -> Result<()> {
    for node in nodes(session) {
        let is_done = (session.client.get(&node.resource, &node.key).await?["spec"]["unschedulable"]
            == true)
            == is_cordoned;
        session
            .client
            .patch(&node.path(), Patch::Merge, &json!({"spec": {"unschedulable": is_cordoned}}))
            .await?;
        say(format!(
            "{node} {}{}cordoned",
            if is_done { "already " } else { "" },
            if is_cordoned { "" } else { "un" }
        ))?;
    }
    Ok(())
}

async fn drain(session: &Session) -> Result<()> {
    cordon(session, true).await?;
    for node in nodes(session) {
        let mut pods = session
            .client
            .list(&Resource::PODS, &Query::with_fields(format!("spec.nodeName={}", node.key.name)))
            .await?;
        pods.retain(|pod| pod.annotation("kubernetes.io/config.mirror").is_none());
        let is_daemon =
            |pod: &Value| pod.controller().is_some_and(|owner| owner["kind"] == "DaemonSet");
        let has_data = |pod: &Value| {
            !is_daemon(pod)
                && pod["spec"]["volumes"].items().iter().any(|own| own["emptyDir"].is_object())
        };
        let guards = [
            (&is_daemon as &dyn Fn(&Value) -> bool, "DaemonSet-managed Pods", "ignore-daemonsets"),
            (&has_data, "Pods with local storage", "delete-emptydir-data"),
            (&|pod: &Value| pod.controller().is_none(), "Pods that declare no controller", "force"),
        ];
        let running = || {
            pods.iter()
                .filter(|pod| !matches!(pod["status"]["phase"].text(), "Succeeded" | "Failed"))
        };
        for (applies, what, flag) in
            guards.into_iter().filter(|(_, _, flag)| !session.flags.on(flag))
        {
            let names: Vec<_> =
                running().filter(|pod| applies(pod)).map(|pod| pod.key().to_string()).collect();
            if !names.is_empty() {
                bail!(
                    "unable to drain node {:?}: cannot delete {what} (use --{flag} to override): {}",
                    node.key.name,
                    names.join(", ")
                );
            }
        }
        futures_util::future::try_join_all(
            pods.iter().filter(|pod| !is_daemon(pod)).map(|pod| evict(session, pod)),
        )
        .await?;
        say(format!("{node} drained"))?;
    }
    Ok(())
}

async fn evict(session: &Session, pod: &Value) -> Result<()> {
    let target = Target { resource: Resource::PODS, key: pod.key() };
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name(), "namespace": pod.namespace()},
        "deleteOptions": {"gracePeriodSeconds": grace_period(session)?, "preconditions": {"uid": pod.uid()}}});
    say(format!("evicting pod {}", target.key))?;
    while let Err(error) =
        session.client.send(Method::POST, &format!("{}/eviction", target.path()), &eviction).await
    {
        match error.code() {
            404 | 409 => break,
            429 => notice(format!("error when evicting {target} (will retry after 5s): {error}")),
            _ => return Err(error.into()),
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
    wait_until_gone(session, &target, pod).await?;
    say(format!("{target} evicted"))
}
