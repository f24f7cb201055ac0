//! `compose build --print`: the builds of a project as a file for `docker buildx bake`.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use isopod_compose::{Node, Project, Service, labels};
use isopod_docker_cli::args::Parsed;
use serde::Serialize;
use serde_json::{Value, json};

/// A target of a bake file.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Target {
    context: String,
    contexts: BTreeMap<String, String>,
    dockerfile: Option<String>,
    dockerfile_inline: Option<String>,
    args: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
    tags: Vec<String>,
    cache_from: Vec<String>,
    cache_to: Vec<String>,
    target: Option<String>,
    secret: Vec<String>,
    ssh: Vec<String>,
    platforms: Vec<String>,
    pull: bool,
    no_cache: bool,
    no_cache_filter: Vec<String>,
    network: Option<String>,
    shm_size: Option<String>,
    ulimits: Vec<String>,
    entitlements: Vec<String>,
    extra_hosts: BTreeMap<String, String>,
    attest: Vec<String>,
    output: [&'static str; 1],
}

/// Returns the bake file that builds these services.
pub(super) fn file(project: &Project, services: &[&Service], flags: &Parsed) -> Result<Value> {
    let mut targets = BTreeMap::new();
    for service in services {
        let mut fields = serde_json::to_value(target(project, service, flags)?)?;
        if let Some(fields) = fields.as_object_mut() {
            let unset = [Value::Null, json!(false), json!([]), json!({})];
            fields.retain(|_, value| !unset.contains(value));
        }
        targets.insert(target_name(&service.name), fields);
    }

    let names: Vec<&String> = targets.keys().collect();
    Ok(json!({ "group": { "default": { "targets": names } }, "target": targets }))
}

/// Bake allows no dot in the name of a target.
fn target_name(service: &str) -> String {
    service.replace('.', "_")
}

fn target(project: &Project, service: &Service, flags: &Parsed) -> Result<Target> {
    let text = |field: &str| service.text(&format!("build.{field}")).map(str::to_owned);
    let words = |field: &str| service.words(&format!("build.{field}"));
    let is_on =
        |field: &str| service.at(&format!("build.{field}")).and_then(Node::as_bool) == Some(true);

    let mut image_labels = service.labels("build.labels");
    image_labels.insert(labels::PROJECT.to_owned(), project.name.clone());
    image_labels.insert(labels::SERVICE.to_owned(), service.name.clone());

    let mut platforms = words("platforms");
    if platforms.is_empty() {
        platforms.extend(project.platform_of(service).map(str::to_owned));
    }

    let agents = service.labels("build.ssh").into_iter();
    let agents =
        agents.map(|(id, socket)| if socket.is_empty() { id } else { format!("{id}={socket}") });
    let hosts = words("extra_hosts");
    let hosts = hosts.iter().filter_map(|host| host.split_once(['=', ':']));
    let insecure = is_on("privileged").then(|| "security.insecure".to_owned());
    let is_pushed = flags.on("push") && service.text("image").is_some();

    Ok(Target {
        context: text("context").unwrap_or_else(|| ".".to_owned()),
        contexts: contexts(service),
        dockerfile: text("dockerfile"),
        // Bake would interpolate these.
        dockerfile_inline: text("dockerfile_inline").map(|file| file.replace("${", "$${")),
        args: arguments(project, service, flags),
        labels: image_labels,
        tags: [vec![project.image_of(service)], words("tags")].concat(),
        cache_from: words("cache_from"),
        cache_to: words("cache_to"),
        target: text("target"),
        secret: secrets(project, service)?,
        ssh: agents.chain(flags.list("ssh").iter().cloned()).collect(),
        platforms,
        pull: flags.on("pull") || is_on("pull"),
        no_cache: flags.on("no-cache") || is_on("no_cache"),
        no_cache_filter: words("no_cache_filter"),
        network: text("network"),
        shm_size: service.at("build.shm_size").and_then(Node::as_int).map(|size| size.to_string()),
        ulimits: ulimits(service),
        entitlements: words("entitlements").into_iter().chain(insecure).collect(),
        extra_hosts: hosts.map(|(name, address)| (name.to_owned(), address.to_owned())).collect(),
        attest: attestations(service, flags),
        output: [if is_pushed { "type=registry" } else { "type=docker" }],
    })
}

/// Returns the additional contexts, in which another service is a target.
fn contexts(service: &Service) -> BTreeMap<String, String> {
    let mut contexts = service.labels("build.additional_contexts");
    for value in contexts.values_mut() {
        if let Some(other) = value.strip_prefix("service:") {
            *value = format!("target:{}", target_name(other));
        }
    }
    contexts
}

/// Returns the build arguments. A `--build-arg` without a value takes the environment's, if any.
fn arguments(project: &Project, service: &Service, flags: &Parsed) -> BTreeMap<String, String> {
    let mut args = service.pairs("build.args");
    args.extend(flags.list("build-arg").iter().filter_map(|argument| {
        let inherited = || Some((argument.as_str(), project.environment.get(argument)?.as_str()));
        let (name, value) = argument.split_once('=').or_else(inherited)?;
        Some((name.to_owned(), value.to_owned()))
    }));
    args
}

fn ulimits(service: &Service) -> Vec<String> {
    let spell = |(name, limit): &(String, Node)| {
        let number = |field| limit.get(field).and_then(Node::as_int).unwrap_or_default();
        format!("{name}={}:{}", number("soft"), number("hard"))
    };
    service.at("build.ulimits").map(Node::entries).unwrap_or_default().iter().map(spell).collect()
}

/// Returns the attestations. A flag wins over the service's field of the same name.
fn attestations(service: &Service, flags: &Parsed) -> Vec<String> {
    let spell = |kind: &str| {
        Some(match flags.get(kind).or_else(|| service.text(&format!("build.{kind}")))? {
            "true" => format!("type={kind}"),
            "false" => format!("type={kind},disabled=true"),
            options => format!("type={kind},{options}"),
        })
    };
    ["provenance", "sbom"].into_iter().filter_map(spell).collect()
}

/// Names the source of each secret. No value is printed.
fn secrets(project: &Project, service: &Service) -> Result<Vec<String>> {
    let one = |grant: &Node| -> Result<String> {
        let source = grant.get("source").and_then(Node::as_str).unwrap_or_default();
        let id = grant.get("target").and_then(Node::as_str).unwrap_or(source);
        let secret =
            project.secrets.get(source).with_context(|| format!("undefined secret {source:?}"))?;
        let field = |name: &str| secret.get(name).and_then(Node::as_str);

        if let Some(file) = field("file") {
            return Ok(format!("id={id},type=file,src={}", project.directory.join(file).display()));
        }
        let variable = field("environment").with_context(|| {
            format!("{}: a build secret needs file or environment", secret.place)
        })?;
        Ok(format!("id={id},type=env,env={variable}"))
    };
    service.items("build.secrets").iter().map(one).collect()
}
