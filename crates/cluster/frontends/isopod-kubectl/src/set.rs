//! `set`: the images, variables, resources and service account of a pod template.

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Flag, Operands, Parsed, boolean, list, switch_on, text};
use isopod_kube_client::{Object, Resource};
use serde_json::{Value, json};

use crate::create::OUTCOME;
use crate::generators::{pair, pairs};
use crate::modify::{change, split_changes};
use crate::session::{CONNECTION, SELECTION, Session};
use crate::{Action, manifests, say, three_way};

const ALL: &[Flag] = &[boolean("all", ' ', "Change all objects of the type")];
const CONTAINERS: &[Flag] =
    &[text("containers", 'c', "Containers to change; * matches any text").default("*")];

pub(crate) static COMMANDS: &[&Action] = &[&IMAGE, &ENV, &RESOURCES, &SERVICE_ACCOUNT];

static IMAGE: Action = Action {
    names: &["set image"],
    usage: "TYPE/NAME... CONTAINER=IMAGE...",
    summary: "Set the images of containers; * names all",
    examples: &[("set image deployment/web web=nginx:1.29", "Roll out another image")],
    flags: &[
        CONNECTION,
        SELECTION,
        OUTCOME,
        ALL,
        manifests::FILES,
        &[boolean("overwrite", ' ', "Replace a value that exists, as is always done")],
    ],
    operands: Operands::AtLeast(1),
    run: |(), flags| crate::run(flags, image),
    ..Action::DEFAULT
};

static ENV: Action = Action {
    names: &["set env"],
    usage: "TYPE/NAME... NAME=VALUE|NAME-...",
    summary: "Set or remove the environment variables of containers",
    examples: &[],
    flags: &[
        CONNECTION,
        SELECTION,
        OUTCOME,
        ALL,
        CONTAINERS,
        manifests::FILES,
        &[
            list("env", 'e', "Variable: NAME=VALUE"),
            text("from", ' ', "Refer to each key of configmap/NAME or secret/NAME"),
            boolean("list", ' ', "Print the variables and change nothing"),
            switch_on("overwrite", ' ', "Replace a value that exists"),
            text("prefix", ' ', "Prefix for the variables' names"),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, env),
    ..IMAGE
};

static RESOURCES: Action = Action {
    names: &["set resources"],
    usage: "TYPE/NAME... --limits LIST --requests LIST",
    summary: "Set the resource requests and limits of containers",
    flags: &[
        CONNECTION,
        SELECTION,
        OUTCOME,
        ALL,
        CONTAINERS,
        manifests::FILES,
        &[
            text("limits", ' ', "Limits, such as cpu=200m,memory=512Mi"),
            text("requests", ' ', "Requests, such as cpu=100m"),
        ],
    ],
    run: |(), flags| crate::run(flags, resources),
    ..ENV
};

static SERVICE_ACCOUNT: Action = Action {
    names: &["set serviceaccount", "set sa"],
    usage: "TYPE/NAME... SERVICE-ACCOUNT",
    summary: "Set the service account of workloads",
    flags: &[CONNECTION, SELECTION, OUTCOME, ALL, manifests::FILES],
    run: |(), flags| {
        crate::run(flags, async |mut session| {
            let name = session.flags.operands.pop().context("serviceaccount is required")?;
            change_pods(&session, "serviceaccount updated", &|spec| {
                spec["serviceAccountName"] = name.as_str().into();
                Ok(())
            })
            .await
        })
    },
    ..ENV
};

fn pod_spec_pointer(object: &Value) -> &'static str {
    match object["kind"].text() {
        "Pod" => "/spec",
        "CronJob" => "/spec/jobTemplate/spec/template/spec",
        _ => "/spec/template/spec",
    }
}

/// Changes the pod spec of each object that the operands name.
async fn change_pods(
    session: &Session,
    outcome: &'static str,
    edit: &dyn Fn(&mut Value) -> Result<()>,
) -> Result<()> {
    let patch = |object: &Value| {
        let mut edited = object.clone();
        let spec = edited.pointer_mut(pod_spec_pointer(object)).filter(|spec| spec.is_object());
        edit(spec.with_context(|| format!("{} has no pod template", object.name()))?)?;
        Ok((three_way::difference(object, &edited), outcome))
    };
    change(session, "set", &patch).await
}

/// Returns the containers whose names match a pattern. There is at least one.
fn containers<'a>(spec: &'a mut Value, pattern: &str) -> Result<Vec<&'a mut Value>> {
    let members = spec.as_object_mut().into_iter().flatten();
    let lists =
        members.filter(|(name, _)| matches!(name.as_str(), "containers" | "initContainers"));
    let all = lists.filter_map(|(_, list)| list.as_array_mut()).flatten();
    let named =
        Vec::from_iter(all.filter(|it| it.is_object() && matches(pattern, it["name"].text())));
    ensure!(!named.is_empty(), "unable to find container named {pattern:?}");
    Ok(named)
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == name };
    let Some(rest) = name.strip_prefix(head) else { return false };
    (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| matches(tail, rest))
}

fn container_pattern(flags: &Parsed) -> &str {
    flags.get("containers").unwrap_or("*")
}

async fn image(mut session: Session) -> Result<()> {
    let changes = split_changes(&mut session.flags);
    ensure!(!changes.is_empty(), "at least one image update is required");
    change_pods(&session, "image updated", &|spec| {
        for change in &changes {
            let (name, image) = change.split_once('=').context("expected CONTAINER=IMAGE")?;
            for container in containers(spec, name)? {
                container["image"] = image.into();
            }
        }
        Ok(())
    })
    .await
}

async fn resources(session: Session) -> Result<()> {
    let flags = &session.flags;
    ensure!(
        flags.given("limits") || flags.given("requests"),
        "you must specify an update to requests or limits (in the form of --requests/--limits)"
    );
    change_pods(&session, "resource requirements updated", &|spec| {
        for container in containers(spec, container_pattern(flags))? {
            for side in ["limits", "requests"] {
                for (name, amount) in pairs(flags.list(side), "resource")? {
                    container["resources"][side][name] = amount;
                }
            }
        }
        Ok(())
    })
    .await
}

async fn env(mut session: Session) -> Result<()> {
    let mut changes = split_changes(&mut session.flags);
    let flags = &session.flags;
    changes.extend_from_slice(flags.list("env"));
    if flags.on("list") {
        ensure!(
            changes.is_empty() && !flags.given("from"),
            "--list cannot be combined with changes"
        );
        return list_variables(&session).await;
    }

    let prefix = flags.text("prefix");
    let mut variables = references(&session).await?;
    let mut removed = Vec::new();
    for change in &changes {
        match change.strip_suffix('-').filter(|_| !change.contains('=')) {
            Some(name) => removed.push(name),
            None => {
                let (name, value) = pair(change, "environment variable")?;
                variables.push(json!({"name": format!("{prefix}{name}"), "value": value}));
            }
        }
    }
    ensure!(
        !changes.is_empty() || flags.given("from"),
        "at least one environment variable must be provided"
    );

    change_pods(&session, "env updated", &|spec| {
        for container in containers(spec, container_pattern(flags))? {
            let mut env = container["env"].items().to_vec();
            env.retain(|old| !removed.contains(&old["name"].text()));
            for variable in &variables {
                set_variable(&mut env, variable, !flags.off("overwrite"))?;
            }
            container["env"] = env.into();
        }
        Ok(())
    })
    .await
}

fn set_variable(env: &mut Vec<Value>, variable: &Value, overwrites: bool) -> Result<()> {
    // Of several with one name, the last counts.
    match env.iter_mut().rfind(|old| old["name"] == variable["name"]) {
        None => env.push(variable.clone()),
        Some(old) if overwrites || old == variable => *old = variable.clone(),
        Some(old) => bail!(
            "'{}' already has a value ({}), and --overwrite is false",
            old["name"].text(),
            old["value"].text()
        ),
    }
    Ok(())
}

/// Returns a variable for each key of the object that `--from` names.
async fn references(session: &Session) -> Result<Vec<Value>> {
    let Some(source) = session.flags.get("from") else { return Ok(Vec::new()) };
    let (kind, name) = source.split_once('/').context("--from must be TYPE/NAME")?;
    let resource = session.resource(kind)?;
    let selector = match resource {
        _ if *resource == Resource::CONFIG_MAPS => "configMapKeyRef",
        _ if *resource == Resource::SECRETS => "secretKeyRef",
        _ => bail!("--from must name a ConfigMap or a Secret"),
    };

    let object = session.client.get(resource, &session.target(resource, name).key).await?;
    let variable = |key: &String| {
        let own = key.to_uppercase().replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        json!({"name": session.flags.text("prefix") + &own,
            "valueFrom": {selector: {"name": name, "key": key}}})
    };
    Ok(object["data"].as_object().into_iter().flat_map(|data| data.keys()).map(variable).collect())
}

async fn list_variables(session: &Session) -> Result<()> {
    session.require_names()?;
    for (target, mut object) in session.objects().await? {
        let spec = object.pointer_mut(pod_spec_pointer(&object.clone()));
        let spec = spec.with_context(|| format!("{target} has no pod template"))?;
        for container in containers(spec, container_pattern(&session.flags))? {
            let name = container["name"].text();
            say(format!("# {} {}, container {name}", target.resource.kind, target.key.name))?;
            for variable in container["env"].items() {
                match &variable["valueFrom"] {
                    Value::Null => {
                        say(format!("{}={}", variable["name"].text(), variable["value"].text()))?
                    }
                    source => say(format!("# {} from {source}", variable["name"].text()))?,
                }
            }
        }
    }
    Ok(())
}
