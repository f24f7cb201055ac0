//! `debug`: an ephemeral container in a pod, a changed copy of a pod, or a pod on a node.

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Operands, Parsed, boolean, list, text};
use isopod_kube_client::{Object, Patch, Resource};
use serde_json::{Value, json};

use crate::create::{self, IMAGE};
use crate::exec::INTERACTION;
use crate::run::{attach_when_started, attaches};
use crate::session::{CONNECTION, Session};
use crate::{Action, generators, say};

pub(crate) static DEBUG: Action = Action {
    names: &["debug"],
    usage: "POD|node/NAME --image IMAGE [-- COMMAND...]",
    summary: "Start a container for debugging in a pod, in a copy of it, or on a node",
    examples: &[("debug web -it --image busybox --target app", "Open a shell beside a container")],
    flags: &[
        CONNECTION,
        IMAGE,
        INTERACTION,
        &[
            boolean("attach", ' ', "Wait for the container and attach (default: with --stdin)"),
            text("container", 'c', "Name of the container"),
            text("copy-to", ' ', "Name of a copy of the pod to create"),
            list("env", ' ', "Environment variable: NAME=VALUE"),
            text("image-pull-policy", ' ', "Pull policy: Always, IfNotPresent or Never"),
            text(
                "profile",
                ' ',
                "Privileges: legacy, general, baseline, restricted, netadmin or sysadmin",
            )
            .default("legacy"),
            isopod_command::switch_on(
                "share-processes",
                ' ',
                "With --copy-to, share one PID namespace",
            ),
            text("target", ' ', "Container whose processes the ephemeral container sees"),
        ],
    ],
    operands: Operands::AtLeast(1),
    run: |(), flags| crate::run(flags, debug),
    ..Action::DEFAULT
};

async fn debug(session: Session) -> Result<()> {
    let flags = &session.flags;
    let (kind, name) = flags.operands[0].split_once('/').unwrap_or(("pod", &flags.operands[0]));
    let resource = session.resource(kind)?;
    let is_node = *resource == Resource::NODES;
    ensure!(is_node || *resource == Resource::PODS, "{kind:?} not supported by debug");
    let is_ephemeral = !is_node && !flags.given("copy-to");
    ensure!(is_ephemeral || !flags.given("target"), "--target needs a pod, and no --copy-to");
    ensure!(!is_node || !flags.given("copy-to"), "--copy-to needs a pod");

    let mut target = session.target(resource, name);
    let object = session.client.get(resource, &target.key).await?;
    let suffix = &isopod_base::id::full()[..5];
    let container = match flags.get("container") {
        Some(name) => name.to_owned(),
        None if is_node => "debugger".to_owned(),
        None => format!("debugger-{suffix}"),
    };
    let tell = |line: String| if flags.on("quiet") { Ok(()) } else { say(line) };

    if is_node {
        let pod = node_pod(flags, &format!("node-debugger-{name}-{suffix}"), name, &container)?;
        tell(format!(
            "Creating debugging pod {} with container {container} on node {name}.",
            pod.name()
        ))?;
        target = create::send(&session, pod).await?.0;
    } else {
        if !flags.given("container") {
            tell(format!("Defaulting debug container name to {container}."))?;
        }
        if is_ephemeral {
            let mut spec = new_container(flags, &container, false)?;
            spec["targetContainerName"] = flags.get("target").into();
            let patch = json!({"spec": {"ephemeralContainers": [spec]}});
            let path = target.path() + "/ephemeralcontainers";
            session.client.patch(&path, Patch::Strategic, &patch).await?;
        } else {
            target = create::send(&session, copy(flags, &object, &container)?).await?.0;
        }
    }

    if attaches(flags) { attach_when_started(&session, &target, &container).await } else { Ok(()) }
}

fn profile(flags: &Parsed) -> &str {
    flags.get("profile").unwrap_or("legacy")
}

fn new_container(flags: &Parsed, name: &str, is_on_node: bool) -> Result<Value> {
    let mut container = generators::container(flags, name, "command")?;
    container["securityContext"] = match profile(flags) {
        "legacy" | "baseline" => Value::Null,
        "general" if is_on_node => Value::Null,
        "general" => json!({"capabilities": {"add": ["SYS_PTRACE"]}}),
        "netadmin" => json!({"capabilities": {"add": ["NET_ADMIN", "NET_RAW"]}}),
        "sysadmin" => json!({"privileged": true}),
        "restricted" => json!({"runAsNonRoot": true, "allowPrivilegeEscalation": false,
            "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}}),
        other => bail!("unknown profile: {other}"),
    };
    Ok(container)
}

fn node_pod(flags: &Parsed, name: &str, node: &str, container: &str) -> Result<Value> {
    let mut container = new_container(flags, container, true)?;
    let mut spec = json!({"nodeName": node, "restartPolicy": "Never", "tolerations": [{"operator": "Exists"}]});
    if !matches!(profile(flags), "baseline" | "restricted") {
        for namespace in ["hostIPC", "hostNetwork", "hostPID"] {
            spec[namespace] = true.into();
        }
    }
    if matches!(profile(flags), "legacy" | "general" | "sysadmin") {
        spec["volumes"] = json!([{"name": "host-root", "hostPath": {"path": "/"}}]);
        container["volumeMounts"] = json!([{"name": "host-root", "mountPath": "/host"}]);
    }
    spec["containers"] = json!([container]);

    let mut pod = generators::named("v1", "Pod", name);
    pod["spec"] = spec;
    Ok(pod)
}

/// Returns a copy without labels, so that no controller adopts it and no Service uses it.
fn copy(flags: &Parsed, original: &Value, name: &str) -> Result<Value> {
    let mut spec = original["spec"].clone();
    spec["nodeName"] = Value::Null;
    spec["ephemeralContainers"] = Value::Null;
    spec["shareProcessNamespace"] = (!flags.off("share-processes")).into();

    let containers = spec["containers"].as_array_mut().context("the pod has no containers")?;
    if profile(flags) != "legacy" {
        for container in containers.iter_mut() {
            for probe in ["livenessProbe", "readinessProbe", "startupProbe"] {
                container[probe] = Value::Null;
            }
        }
    }
    match containers.iter_mut().find(|container| container["name"] == name) {
        None => containers.push(new_container(flags, name, false)?),
        Some(container) => {
            ensure!(profile(flags) == "legacy", "--profile applies only to a new container");
            generators::configure(container, flags, "command")?;
            if flags.operands.len() > 1 {
                container["args"] = Value::Null;
            }
        }
    }

    let mut pod = generators::named("v1", "Pod", &flags.text("copy-to"));
    pod["spec"] = spec;
    Ok(pod)
}
