//! `compose run` for a project on a cluster: one more pod of a service's deployed release.
//!
//! Attaching to a pod loses its first output, and its log is not byte for byte, which a dump needs.
//! So the pod's own process is a shell that waits, and the command is executed beside it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_compose::split_command;
use isopod_docker_types::ContainerConfig;
use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Container, EnvVar, Pod, RestartPolicy};
use isopod_kube_types::meta::{LabelSelector, ObjectMeta, OwnerReference};
use isopod_kube_types::networking::NetworkPolicy;
use isopod_kube_workload::WORKLOAD_LABEL;
use isopod_kube_workload::extension::USER;
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

use super::compose::{lock, warn};
use super::engine::Engine;
use super::lifecycle::{Controller, Controllers};
use super::{DEFAULT_WAIT_TIMEOUT, Deployed, Exec};

/// The label of a one-off pod, with its name. It lacks the labels by which Services and
/// ReplicaSets select pods.
pub(super) const ONE_OFF_LABEL: &str = "isopod.io/one-off";

/// The settings of `compose run` that replace those of the service.
#[derive(Default)]
pub struct Overrides<'a> {
    /// `--entrypoint`
    pub entrypoint: Option<&'a str>,
    /// `--user`
    pub user: Option<&'a str>,
    /// `--workdir`
    pub working_directory: Option<&'a str>,
    /// The names and values of further variables.
    pub environment: Vec<(String, String)>,
}

/// Runs a command in a new pod of a service, and deletes that afterwards.
pub async fn run(deployed: &Deployed, exec: Exec<'_>, overrides: &Overrides<'_>) -> Result<()> {
    let Exec { service, command, .. } = exec;
    let Deployed { address, connection, query, name, .. } = deployed;
    let client = &connection.client;
    lock::ensure_not_moving(client, name, &query.namespace).await?;

    let controllers = Controllers::read(client, query).await?;
    let controller = controllers.get(service)?;
    let container =
        controller.container().with_context(|| format!("{service} has no container"))?;
    // The user of a remote cluster may have no engine, and only some commands need the image.
    let image = Engine::of(address)?.client.images().inspect(&container.image).await.ok();
    let config = image.map(|image| image.config.unwrap_or_default());
    let command = command_line(overrides, container, config.as_ref(), command)?;

    if let Some(group) = overrides.user.and_then(ignored_group) {
        warn(format!("the group {group:?} of --user is ignored: on a cluster it must be a number"));
    }

    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let pod = objects::create(client, &pod(overrides, controller)).await;
    let pod = pod.with_context(|| format!("cannot create a pod of {service}"))?;

    let work = async {
        isolate(client, controller, &pod).await?;
        await_start(client, &pod.key(), DEFAULT_WAIT_TIMEOUT).await?;

        deployed.exec_in(pod.name(), Exec { command: &command, ..exec }).await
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
    overrides: &Overrides<'_>,
    container: &Container,
    image: Option<&ContainerConfig>,
    command: &[String],
) -> Result<Vec<String>> {
    // A pod's spec doubles each `$` that Kubernetes would expand.
    let unescape =
        |words: &[String]| Vec::from_iter(words.iter().map(|word| word.replace("$$", "$")));
    let arguments = unescape(&container.args);

    let (mut line, default) = if let Some(entrypoint) = overrides.entrypoint {
        let split =
            split_command(entrypoint).map_err(|it| anyhow!("invalid --entrypoint: {it}"))?;
        (split.words, Vec::new())
    } else if !container.command.is_empty() {
        (unescape(&container.command), arguments)
    } else {
        let image = image.with_context(|| {
            format!(
                "the engine lacks the image {}: pull it, or name the --entrypoint",
                container.image
            )
        })?;
        let entrypoint = image.entrypoint.as_deref().cloned().unwrap_or_default();
        let default = image.cmd.as_deref().cloned().unwrap_or_default();
        (entrypoint, if arguments.is_empty() { default } else { arguments })
    };

    line.extend(if command.is_empty() { default } else { command.to_vec() });
    ensure!(!line.is_empty(), "no command specified");
    Ok(line)
}

/// Returns the waiting pod. Its owner is the controller, so that `down` removes it.
fn pod(overrides: &Overrides<'_>, controller: &Controller) -> Pod {
    let name = format!("{}-run-{}", controller.workload(), &isopod_base::id::full()[..8]);
    let template = controller.template().clone();
    let mut metadata = ObjectMeta {
        labels: template.metadata.labels,
        annotations: template.metadata.annotations,
        owner_references: vec![owner(&controller.api_version, &controller.kind, controller)],
        ..ObjectMeta::named(controller.namespace(), &name)
    };
    metadata.labels.retain(|key, _| key != WORKLOAD_LABEL && key != PROJECT_LABEL);
    metadata.labels.insert(ONE_OFF_LABEL, name);

    let mut spec = template.spec;
    spec.restart_policy = Some(RestartPolicy::Never);
    spec.termination_grace_period_seconds = Some(1);
    spec.init_containers.clear();
    spec.node_selector = Default::default();
    spec.topology_spread_constraints.clear();
    if let Some(affinity) = &mut spec.affinity {
        affinity.pod_anti_affinity = None;
    }

    if let Some(container) = spec.containers.first_mut() {
        make_waiting(container);
        apply_overrides(overrides, container, &mut metadata);
    }
    Pod { metadata, spec, ..Pod::default() }
}

fn make_waiting(container: &mut Container) {
    *container = Container {
        command: ["/bin/sh", "-c", "trap exit TERM; read line"].map(str::to_owned).into(),
        args: Vec::new(),
        stdin: true,
        tty: false,
        lifecycle: None,
        ports: Vec::new(),
        liveness_probe: None,
        readiness_probe: None,
        startup_probe: None,
        ..std::mem::take(container)
    };
}

fn apply_overrides(
    overrides: &Overrides<'_>,
    container: &mut Container,
    metadata: &mut ObjectMeta,
) {
    if let Some(directory) = overrides.working_directory {
        directory.clone_into(&mut container.working_dir);
    }

    for (name, value) in &overrides.environment {
        let value = value.replace('$', "$$");
        container.env.retain(|variable| variable.name != *name);
        container.env.push(EnvVar { name: name.to_owned(), value, ..EnvVar::default() });
    }

    if let Some(text) = overrides.user {
        let (user, group) = text.split_once(':').unwrap_or((text, ""));
        let context = container.security_context.get_or_insert_default();
        context.run_as_user = user.parse::<u32>().ok().map(i64::from);
        context.run_as_group = group.parse::<u32>().ok().map(i64::from);
        metadata.annotations.remove(USER);
        if context.run_as_user.is_none() {
            metadata.annotations.insert(USER, user);
        }
    }
}

/// Returns the group of `USER:GROUP` if a pod cannot get it. As in the conversion of `user`, a
/// group with the user's name is taken to be the primary one.
fn ignored_group(text: &str) -> Option<&str> {
    let (user, group) = text.split_once(':')?;
    let is_honored = group.is_empty() || group == user || group.parse::<u32>().is_ok();
    (!is_honored).then_some(group)
}

fn owner(api_version: &str, kind: &str, object: &impl Meta) -> OwnerReference {
    OwnerReference {
        api_version: api_version.to_owned(),
        kind: kind.to_owned(),
        name: object.name().to_owned(),
        uid: object.uid().to_owned(),
        ..OwnerReference::default()
    }
}

/// Gives the pod its service's NetworkPolicy, which keeps it inside `internal` networks.
async fn isolate(client: &Client, controller: &Controller, pod: &Pod) -> Result<()> {
    let key = Key::new(pod.namespace(), controller.workload());
    let Some(mut policy) = objects::find::<NetworkPolicy>(client, &key).await? else {
        return Ok(());
    };

    policy.metadata = ObjectMeta::named(pod.namespace(), pod.name());
    policy.metadata.owner_references.push(owner("v1", "Pod", pod));
    let match_labels = [(ONE_OFF_LABEL, pod.name())].into();
    policy.spec.pod_selector = LabelSelector { match_labels, ..LabelSelector::default() };
    objects::create(client, &policy).await?;
    Ok(())
}

async fn await_start(client: &Client, key: &Key, timeout: Duration) -> Result<()> {
    let began = Instant::now();
    loop {
        let pod: Pod = objects::get(client, key).await?;
        let status = pod.status.container_statuses.into_iter().next();
        let state = status.map(|status| status.state).unwrap_or_default();
        if state.running.is_some() {
            return Ok(());
        }

        let waiting = state.waiting.unwrap_or_default();
        if state.terminated.is_some() || waiting.reason.ends_with("ContainerError") {
            let message = state.terminated.map_or(waiting.message, |end| end.message);
            bail!(
                "the pod did not start, and on a cluster `run` needs /bin/sh in the image: {message}"
            );
        }
        ensure!(
            began.elapsed() < timeout && waiting.reason != "ImagePullBackOff",
            "the pod {} has not started: {}",
            key.name,
            if waiting.reason.is_empty() { "no node can take it" } else { &waiting.reason }
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_a_pod_cannot_get_is_named() {
        for text in ["www", "www:", "www:www", "www:33", "33:33"] {
            assert_eq!(ignored_group(text), None, "{text}");
        }
        assert_eq!(ignored_group("www:staff"), Some("staff"));
    }
}
