//! The command line and the environment of a container.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use super::{Process, SANDBOX, Site, shutdown_ms};
use crate::message::Fields;

/// Returns text in the form that Kubernetes does not expand.
pub(super) fn literal(text: &str) -> Value {
    text.replace('$', "$$").into()
}

/// Returns the program and arguments of a CommandInfo, or `None` if it has no `value`.
pub(super) fn words(command: &Value) -> Option<Vec<Value>> {
    let value = literal(command["value"].as_str()?);
    if command["shell"] != false {
        return Some(vec!["/bin/sh".into(), "-c".into(), value]);
    }
    // The first argument is argv[0], which a container cannot set.
    Some([value].into_iter().chain(arguments(command).skip(1)).collect())
}

fn arguments(command: &Value) -> impl Iterator<Item = Value> {
    command["arguments"].items().iter().map(|word| literal(word.text()))
}

pub(super) fn apply(
    site: &Site<'_>,
    process: &Process<'_>,
    container: &mut Value,
) -> Result<(), String> {
    let command = &process.info["command"];
    let is_docker = process.info["container"]["type"] == "DOCKER";
    match words(command) {
        // Docker's containerizer keeps the image's entrypoint.
        Some(_) if is_docker && command["shell"] == false => {
            container["args"] =
                [literal(command["value"].text())].into_iter().chain(arguments(command)).collect();
        }
        Some(words) => container["command"] = words.into(),
        None if process.image().is_some() => container["args"] = arguments(command).collect(),
        None => return Err("command.value: this field is required without an image".into()),
    }
    if !is_docker && !container["command"].is_null() {
        container["workingDir"] = SANDBOX.into();
    }
    let mut variables: Vec<_> = provided(site, process)?
        .iter()
        .map(|(name, value)| json!({"name": name, "value": literal(value)}))
        .collect();
    for variable in command["environment"]["variables"].items() {
        let mut own = json!({"name": variable["name"]});
        if variable["type"] == "SECRET" {
            own["valueFrom"]["secretKeyRef"] =
                secret_reference(site, "command.environment", &variable["secret"])?.clone();
        } else {
            own["value"] = literal(variable["value"].text());
        }
        variables.retain(|other| other["name"] != own["name"]);
        variables.push(own);
    }
    container["env"] = variables.into();
    Ok(())
}

/// Returns the variables that Mesos gives a task or an executor.
fn provided(site: &Site<'_>, process: &Process<'_>) -> Result<Vec<(&'static str, String)>, String> {
    let agent = site.agent.node.name();
    let executor =
        site.executor["executor_id"]["value"].as_str().unwrap_or(process.info["task_id"].id());
    let mut variables = vec![
        ("MESOS_SANDBOX", SANDBOX),
        ("MESOS_DIRECTORY", SANDBOX),
        ("MESOS_FRAMEWORK_ID", site.framework.info["id"].id()),
        ("MESOS_EXECUTOR_ID", executor),
        ("MESOS_AGENT_ID", agent),
        ("MESOS_SLAVE_ID", agent),
        ("MESOS_ALLOCATION_ROLE", site.role),
    ];
    let grace = format!("{}secs", shutdown_ms(site.executor) as f64 / 1e3);
    if process.is_executor {
        let endpoint = site.agent.runtime.as_ref().and_then(|runtime| runtime.endpoint.as_deref());
        let endpoint = endpoint
            .ok_or_else(|| format!("type: the node {agent} does not serve the executor API"))?;
        variables.extend([
            ("MESOS_AGENT_ENDPOINT", endpoint),
            ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", &grace),
            // Pods survive a restart of the node agent, so every executor should reconnect.
            ("MESOS_CHECKPOINT", "1"),
            ("MESOS_RECOVERY_TIMEOUT", "15mins"),
            ("MESOS_SUBSCRIPTION_BACKOFF_MAX", "2secs"),
        ]);
    }
    Ok(variables.into_iter().map(|(name, value)| (name, value.to_owned())).collect())
}

/// Returns the `name` and `key` of the Kubernetes Secret that a Secret message refers to.
pub(super) fn secret_reference<'a>(
    site: &Site<'_>,
    field: &str,
    secret: &'a Value,
) -> Result<&'a Value, String> {
    site.require_authentication(field)?;
    secret
        .get("reference")
        .ok_or_else(|| format!("{field}: a secret must be a REFERENCE to a Kubernetes Secret"))
}
