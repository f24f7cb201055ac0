//! `compose run` for a project on a cluster: one more pod of a service's deployed release.
//!
//! Attaching to a pod loses its first output, and its log is not byte for byte, which a dump needs.
//! So the pod's own process is a shell that waits, and the command is executed beside it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_command::Parsed;
use isopod_compose::split_command;
use isopod_kube_client::{Client, Key, Object, Resource};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_workload::WORKLOAD_LABEL;
use isopod_kube_workload::extension::USER;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use super::compose::lock;
use super::engine::Engine;
use super::follow::{Deployed, run_kubectl};
use super::lifecycle::Controllers;
use super::wait_timeout;

/// The label of a one-off pod, with its name. It lacks the labels by which Services and
/// ReplicaSets select pods.
pub(super) const ONE_OFF_LABEL: &str = "isopod.io/one-off";

pub(super) async fn run(flags: &Parsed) -> Result<()> {
    let (service, command) = flags.operands.split_first().context("expected a service")?;
    let Deployed { connection, query, name, .. } = Deployed::connect(flags).await?;
    let client = &connection.client;
    lock::ensure_not_moving(client, &name).await?;

    let controllers = Controllers::read(client, &query).await?;
    let controller = controllers.get(service)?;
    let container = &controller["spec"]["template"]["spec"]["containers"][0];
    let image = Engine::from_flags(flags)?.inspect(container["image"].text()).await.ok();
    let command = command_line(flags, container, image.as_ref().map(|it| &it["Config"]), command)?;

    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let pod = client.create(&Resource::PODS, &pod(flags, controller)).await;
    let pod = pod.with_context(|| format!("cannot create a pod of {service}"))?;

    let work = async {
        isolate(client, controller, &pod).await?;
        await_start(client, &pod.key(), wait_timeout(flags)).await?;

        let mut words = vec!["exec".to_owned(), format!("--namespace={}", query.namespace)];
        words.extend(["stdin", "tty"].iter().filter(|it| flags.on(it)).map(|it| format!("--{it}")));
        words.extend(["--quiet", pod.name(), "--"].map(str::to_owned));
        words.extend(command);
        run_kubectl(&connection.config, &words).await
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        _ = hangup.recv() => Err(crate::Exit(129).into()),
        _ = interrupt.recv() => Err(crate::Exit(130).into()),
        _ = terminate.recv() => Err(crate::Exit(143).into()),
    };

    let deleted = client.delete(&Resource::PODS, &pod.key(), &Value::Null).await;
    outcome?;
    deleted.map(drop).with_context(|| format!("cannot delete the pod {}", pod.name()))
}

/// Returns the entrypoint and the arguments. `image` is the image's configuration, if it is known.
fn command_line(
    flags: &Parsed,
    container: &Value,
    image: Option<&Value>,
    command: &[String],
) -> Result<Vec<String>> {
    let words = |list: &Value| Vec::from_iter(list.items().iter().map(|it| it.text().to_owned()));
    // A pod's spec doubles each `$` that Kubernetes would expand.
    let own = |field: &str| {
        Vec::from_iter(words(&container[field]).iter().map(|word| word.replace("$$", "$")))
    };

    let (mut line, default) = if let Some(entrypoint) = flags.get("entrypoint") {
        let split =
            split_command(entrypoint).map_err(|it| anyhow!("invalid --entrypoint: {it}"))?;
        (split.words, Vec::new())
    } else if !own("command").is_empty() {
        (own("command"), own("args"))
    } else {
        let image = image.with_context(|| {
            let name = container["image"].text();
            format!("the engine lacks the image {name}: pull it, or name the --entrypoint")
        })?;
        let arguments = Some(own("args")).filter(|arguments| !arguments.is_empty());
        (words(&image["Entrypoint"]), arguments.unwrap_or_else(|| words(&image["Cmd"])))
    };

    line.extend(if command.is_empty() { default } else { command.to_vec() });
    ensure!(!line.is_empty(), "no command specified");
    Ok(line)
}

/// Returns the waiting pod. Its owner is the controller, so that `down` removes it.
fn pod(flags: &Parsed, controller: &Value) -> Value {
    let service = controller.label(WORKLOAD_LABEL).unwrap_or_default();
    let name = format!("{service}-run-{}", &isopod_base::id::full()[..8]);

    let mut pod = controller["spec"]["template"].clone();
    let mut labels = pod["metadata"]["labels"].take();
    retain(&mut labels, |key| key != WORKLOAD_LABEL && key != PROJECT_LABEL);
    labels[ONE_OFF_LABEL] = name.as_str().into();
    let annotations = pod["metadata"]["annotations"].take();
    pod["apiVersion"] = "v1".into();
    pod["kind"] = "Pod".into();
    pod["metadata"] = json!({"name": name, "namespace": controller.namespace(), "labels": labels,
        "annotations": annotations, "ownerReferences": [owner(controller)]});

    let spec = &mut pod["spec"];
    spec["restartPolicy"] = "Never".into();
    spec["terminationGracePeriodSeconds"] = 1.into();
    retain(spec, |key| {
        !["initContainers", "nodeSelector", "topologySpreadConstraints"].contains(&key)
    });
    if let Some(affinity) = spec.get_mut("affinity") {
        retain(affinity, |key| key != "podAntiAffinity");
    }

    let container = &mut spec["containers"][0];
    retain(container, |key| {
        !["args", "lifecycle", "ports"].contains(&key) && !key.ends_with("Probe")
    });
    container["command"] = json!(["/bin/sh", "-c", "trap exit TERM; read line"]);
    container["stdin"] = true.into();
    container["tty"] = false.into();
    if let Some(directory) = flags.get("workdir") {
        container["workingDir"] = directory.into();
    }

    let mut variables = container["env"].items().to_vec();
    for (name, value) in flags.list("env").iter().filter_map(|entry| entry.split_once('=')) {
        variables.retain(|variable| variable["name"] != name);
        variables.push(json!({"name": name, "value": value.replace('$', "$$")}));
    }
    container["env"] = variables.into();

    if let Some(text) = flags.get("user") {
        let (user, group) = text.split_once(':').unwrap_or((text, ""));
        let id = user.parse::<u32>().ok();
        container["securityContext"]["runAsUser"] = json!(id);
        container["securityContext"]["runAsGroup"] = json!(group.parse::<u32>().ok());
        retain(&mut pod["metadata"]["annotations"], |key| key != USER);
        if id.is_none() {
            pod["metadata"]["annotations"][USER] = user.into();
        }
    }
    pod
}

fn retain(object: &mut Value, is_kept: impl Fn(&str) -> bool) {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|key, _| is_kept(key));
    }
}

fn owner(object: &Value) -> Value {
    json!({"apiVersion": object["apiVersion"], "kind": object["kind"], "name": object.name(),
        "uid": object.uid()})
}

/// Gives the pod its service's NetworkPolicy, which keeps it inside `internal` networks.
async fn isolate(client: &Client, controller: &Value, pod: &Value) -> Result<()> {
    let service = controller.label(WORKLOAD_LABEL).unwrap_or_default();
    let key = Key::new(pod.namespace(), service);
    let Some(mut policy) = client.find(&Resource::NETWORK_POLICIES, &key).await? else {
        return Ok(());
    };

    policy["metadata"] =
        json!({"name": pod.name(), "namespace": pod.namespace(), "ownerReferences": [owner(pod)]});
    policy["spec"]["podSelector"] = json!({"matchLabels": {ONE_OFF_LABEL: pod.name()}});
    client.create(&Resource::NETWORK_POLICIES, &policy).await?;
    Ok(())
}

async fn await_start(client: &Client, key: &Key, timeout: Duration) -> Result<()> {
    let began = Instant::now();
    loop {
        let pod = client.get(&Resource::PODS, key).await?;
        let state = &pod["status"]["containerStatuses"][0]["state"];
        if state["running"].is_object() {
            return Ok(());
        }

        let reason = state["waiting"]["reason"].text();
        if state["terminated"].is_object() || reason.ends_with("ContainerError") {
            let message = state["terminated"]["message"].as_str();
            let message = message.unwrap_or(state["waiting"]["message"].text());
            bail!(
                "the pod did not start, and on a cluster `run` needs /bin/sh in the image: {message}"
            );
        }
        ensure!(
            began.elapsed() < timeout && reason != "ImagePullBackOff",
            "the pod {} has not started: {}",
            pod.name(),
            if reason.is_empty() { "no node can take it" } else { reason }
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
