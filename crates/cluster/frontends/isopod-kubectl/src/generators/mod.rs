//! The objects that `create`, `run` and `expose` make from flags.

pub(crate) mod network;
pub(crate) mod policy;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_command::Parsed;
use isopod_kube_client::Object;
use serde_json::{Map, Value, json};

const RBAC_GROUP: &str = "rbac.authorization.k8s.io";

pub(crate) fn named(api_version: &str, kind: &str, name: &str) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}})
}

fn read(path: impl AsRef<Path>) -> Result<Vec<u8>> {
    std::fs::read(&path).with_context(|| format!("error reading {}", path.as_ref().display()))
}

fn required<'a>(flags: &'a Parsed, name: &str) -> Result<&'a str> {
    flags
        .get(name)
        .filter(|value| !value.is_empty())
        .with_context(|| format!("--{name} is required"))
}

fn number(flags: &Parsed, name: &str) -> Result<Option<u32>> {
    flags.get(name).map(str::parse).transpose().with_context(|| format!("invalid --{name}"))
}

pub(crate) fn pair<'a>(text: &'a str, what: &str) -> Result<(&'a str, &'a str)> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    pair.with_context(|| format!("invalid {what} {text}, expected key=value"))
}

/// Reads lists of `KEY=VALUE,...`.
pub(crate) fn pairs(lists: &[String], what: &str) -> Result<Map<String, Value>> {
    let texts = lists.iter().flat_map(|list| list.split(','));
    texts
        .map(|text| pair(text, what).map(|(key, value)| (key.trim().into(), value.trim().into())))
        .collect()
}

/// Returns the values of a flag that may be repeated, and may have several with commas between.
pub(crate) fn words<'a>(flags: &'a Parsed, name: &str) -> Vec<&'a str> {
    flags.list(name).iter().flat_map(|list| list.split(',')).collect()
}

fn int_or_string(text: &str) -> Value {
    text.parse::<i32>().map_or_else(|_| text.into(), Value::from)
}

/// Returns the entries of `--from-file`, `--from-literal` and `--from-env-file`.
fn entries(flags: &Parsed) -> Result<BTreeMap<String, Vec<u8>>> {
    let mut found = Vec::new();
    let base = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    for source in flags.list("from-file").iter().flat_map(|sources| sources.split(',')) {
        match source.split_once('=') {
            Some((key, path)) => found.push((key.to_owned(), read(path)?)),
            None if Path::new(source).is_dir() => {
                for entry in std::fs::read_dir(source)?.flatten() {
                    if entry.file_type()?.is_file() {
                        found.push((base(&entry.path()), read(entry.path())?));
                    }
                }
            }
            None => found.push((base(Path::new(source)), read(source)?)),
        }
    }
    for literal in flags.list("from-literal") {
        let (key, value) = pair(literal, "literal source")?;
        found.push((key.to_owned(), value.into()));
    }
    for path in flags.list("from-env-file") {
        let bytes = read(path)?;
        let text = isopod_base::text::decode_with_comments(&bytes)
            .with_context(|| format!("error reading {path}"))?;
        let lines = text.lines().map(str::trim_start);
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            found.push(match line.split_once('=') {
                Some((key, value)) => (key.to_owned(), value.into()),
                None => (line.to_owned(), std::env::var(line).unwrap_or_default().into()),
            });
        }
    }
    let mut entries = BTreeMap::new();
    for (key, bytes) in found {
        ensure!(
            !entries.contains_key(&key),
            "cannot add key {key:?}, another key by that name already exists"
        );
        entries.insert(key, bytes);
    }
    Ok(entries)
}

pub(crate) fn config_map(flags: &Parsed) -> Result<Value> {
    let mut object = named("v1", "ConfigMap", &flags.operands[0]);
    for (key, bytes) in entries(flags)? {
        match String::from_utf8(bytes) {
            Ok(text) => object["data"][key] = text.into(),
            Err(error) => object["binaryData"][key] = STANDARD.encode(error.as_bytes()).into(),
        }
    }
    Ok(object)
}

pub(crate) fn secret(flags: &Parsed) -> Result<Value> {
    let (kind, entries) = match flags.operands[0].as_str() {
        "generic" => (flags.get("type"), entries(flags)?),
        "tls" => {
            let file =
                |key: &str, flag| anyhow::Ok((key.to_owned(), read(required(flags, flag)?)?));
            (Some("kubernetes.io/tls"), [file("tls.crt", "cert")?, file("tls.key", "key")?].into())
        }
        "docker-registry" => {
            let config = match entries(flags)?.pop_first() {
                Some((_, file)) => file,
                None => docker_config(flags)?.to_string().into(),
            };
            (
                Some("kubernetes.io/dockerconfigjson"),
                [(".dockerconfigjson".to_owned(), config)].into(),
            )
        }
        other => {
            bail!("unknown kind of secret {other:?}: expected generic, tls or docker-registry")
        }
    };
    let mut object = named("v1", "Secret", &flags.operands[1]);
    if let Some(kind) = kind {
        object["type"] = kind.into();
    }
    for (key, bytes) in entries {
        object["data"][key] = STANDARD.encode(bytes).into();
    }
    Ok(object)
}

fn docker_config(flags: &Parsed) -> Result<Value> {
    let (user, password) =
        (required(flags, "docker-username")?, required(flags, "docker-password")?);
    let mut entry = json!({"username": user, "password": password, "auth": STANDARD.encode(format!("{user}:{password}"))});
    if let Some(email) = flags.get("docker-email") {
        entry["email"] = email.into();
    }
    Ok(
        json!({"auths": {flags.get("docker-server").unwrap_or("https://index.docker.io/v1/"): entry}}),
    )
}

/// Returns a container whose `field` holds the operands after the name.
pub(crate) fn container(flags: &Parsed, name: &str, field: &str) -> Result<Value> {
    let mut container = json!({"name": name, "image": required(flags, "image")?});
    configure(&mut container, flags, field)?;
    Ok(container)
}

/// Sets those fields of a container for which flags were given.
pub(crate) fn configure(container: &mut Value, flags: &Parsed, field: &str) -> Result<()> {
    if flags.operands.len() > 1 {
        container[field] = json!(flags.operands[1..]);
    }
    for (flag, field) in [("image", "image"), ("image-pull-policy", "imagePullPolicy")] {
        if let Some(value) = flags.get(flag) {
            container[field] = value.into();
        }
    }
    for switch in ["stdin", "tty"].into_iter().filter(|switch| flags.on(switch)) {
        container[switch] = true.into();
    }
    if let Some(port) = number(flags, "port")? {
        container["ports"] = json!([{"containerPort": port}]);
    }
    if flags.given("env") {
        let variable = |text: &String| {
            pair(text, "env").map(|(name, value)| json!({"name": name, "value": value}))
        };
        container["env"] = flags.list("env").iter().map(variable).collect::<Result<_>>()?;
    }
    Ok(())
}

pub(crate) fn deployment(flags: &Parsed) -> Result<Value> {
    let (name, image) = (&flags.operands[0], required(flags, "image")?);
    let repository =
        image.split('@').next().and_then(|it| it.rsplit('/').next()?.split(':').next());
    let own = repository.unwrap_or_default().replace(['_', '.'], "-");
    let (mut object, labels) = (named("apps/v1", "Deployment", name), json!({"app": name}));
    object["spec"] = json!({
        "replicas": number(flags, "replicas")?.unwrap_or(1),
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container(flags, &own, "command")?]}},
    });
    object["metadata"]["labels"] = labels;
    Ok(object)
}

pub(crate) fn job(flags: &Parsed) -> Result<Value> {
    let mut object = named("batch/v1", "Job", &flags.operands[0]);
    object["spec"]["template"]["spec"] = json!({"containers": [container(flags, &flags.operands[0], "command")?], "restartPolicy": "Never"});
    Ok(object)
}

pub(crate) fn cron_job(flags: &Parsed) -> Result<Value> {
    let name = &flags.operands[0];
    let mut spec = job(flags)?["spec"].take();
    spec["template"]["spec"]["restartPolicy"] = flags.get("restart").unwrap_or("OnFailure").into();

    let mut object = named("batch/v1", "CronJob", name);
    object["spec"] = json!({"schedule": required(flags, "schedule")?,
        "jobTemplate": {"metadata": {"name": name}, "spec": spec}});
    Ok(object)
}

pub(crate) fn pod(flags: &Parsed) -> Result<Value> {
    let name = &flags.operands[0];
    let mut object = named("v1", "Pod", name);
    for label in flags.get("labels").unwrap_or(&format!("run={name}")).split(',') {
        let (key, value) = pair(label, "label")?;
        object["metadata"]["labels"][key] = value.into();
    }
    let mut container =
        container(flags, name, if flags.on("command") { "command" } else { "args" })?;
    if flags.on("stdin") && !flags.on("leave-stdin-open") {
        container["stdinOnce"] = true.into();
    }
    if flags.on("privileged") {
        container["securityContext"] = json!({"privileged": true});
    }
    for annotation in flags.list("annotations") {
        let (key, value) = pair(annotation, "annotation")?;
        object["metadata"]["annotations"][key] = value.into();
    }
    object["spec"] = json!({"containers": [container], "restartPolicy": flags.get("restart").unwrap_or("Always")});

    if let Some(text) = flags.get("overrides") {
        let overrides: Map<String, Value> =
            serde_json::from_str(text).context("invalid --overrides")?;
        isopod_kube_patch::merge_patch(&mut object, &overrides.into())?;
        ensure!(object["metadata"].is_object(), "--overrides must leave metadata a map");
    }
    Ok(object)
}

pub(crate) fn binding(kind: &str, flags: &Parsed) -> Result<Value> {
    let (role_kind, role) = match (flags.get("role"), flags.get("clusterrole")) {
        (Some(role), None) => ("Role", role),
        (None, Some(role)) => ("ClusterRole", role),
        _ => bail!("exactly one of clusterrole or role must be specified"),
    };
    let mut subjects = Vec::new();
    for (flag, kind) in [("user", "User"), ("group", "Group")] {
        subjects.extend(
            flags
                .list(flag)
                .iter()
                .map(|name| json!({"apiGroup": RBAC_GROUP, "kind": kind, "name": name})),
        );
    }
    for account in flags.list("serviceaccount") {
        let (namespace, name) =
            account.split_once(':').context("serviceaccount must be <namespace>:<name>")?;
        subjects.push(json!({"kind": "ServiceAccount", "namespace": namespace, "name": name}));
    }
    let mut object = named(&format!("{RBAC_GROUP}/v1"), kind, &flags.operands[0]);
    object["roleRef"] = json!({"apiGroup": RBAC_GROUP, "kind": role_kind, "name": role});
    object["subjects"] = subjects.into();
    Ok(object)
}

/// Returns a Service for the pods of a workload, or for one pod.
pub(crate) fn service(flags: &Parsed, source: &Value) -> Result<Value> {
    let (selector, pod) = match source["kind"].text() {
        "Pod" => (&source["metadata"]["labels"], &source["spec"]),
        "ReplicationController" => {
            (&source["spec"]["selector"], &source["spec"]["template"]["spec"])
        }
        _ => (&source["spec"]["selector"]["matchLabels"], &source["spec"]["template"]["spec"]),
    };
    ensure!(
        selector.is_object(),
        "{} has no labels by which a Service could select its pods",
        source.name()
    );
    ensure!(
        source["spec"]["selector"]["matchExpressions"].items().is_empty(),
        "the selector of {} has expressions, which a Service cannot have",
        source.name()
    );
    let declared =
        pod["containers"].items().iter().flat_map(|container| container["ports"].items());
    let numbers = match number(flags, "port")? {
        Some(port) => vec![(port.into(), "TCP")],
        None => {
            declared.map(|port| (port["containerPort"].int(), port["protocol"].text())).collect()
        }
    };
    ensure!(!numbers.is_empty(), "couldn't find port via --port flag or introspection");
    let target =
        flags.get("target-port").map(|port| port.parse::<u16>().map_or(json!(port), Value::from));
    let entry = |(index, (port, protocol)): (usize, &(i64, &str))| {
        let mut entry = json!({"port": port, "targetPort": target.clone().unwrap_or(json!(port)),
            "protocol": flags.get("protocol").unwrap_or(protocol)});
        if numbers.len() > 1 {
            entry["name"] = format!("port-{}", index + 1).into();
        }
        entry
    };
    let mut object = named("v1", "Service", flags.get("name").unwrap_or(source.name()));
    if let Some(labels) = source["metadata"].get("labels") {
        object["metadata"]["labels"] = labels.clone();
    }
    if let Some(namespace) = source["metadata"].get("namespace") {
        object["metadata"]["namespace"] = namespace.clone();
    }
    object["spec"] = json!({"selector": selector, "ports": Value::from_iter(numbers.iter().enumerate().map(entry))});
    if let Some(kind) = flags.get("type") {
        object["spec"]["type"] = kind.into();
    }
    Ok(object)
}
