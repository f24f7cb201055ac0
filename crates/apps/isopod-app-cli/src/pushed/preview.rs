//! The copy of an application that runs a branch. It is the branch's compose files with one more,
//! which gives the copy its own images, volumes, networks and domains, and cuts it off from the outside.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_service::reach::{self, Destinations};
use isopod_base::{Digest, files};
use isopod_client::api::apps::{PREVIEW_INFIX, PullRequest, parent_of};
use isopod_compose::jobs::is_scheduled;
use isopod_compose::{Node, Project, Service};
use isopod_compose_executor::preview_domains;
use serde_json::{Value, json};

const FILE_NAME: &str = ".isopod-preview.yaml";
/// It leaves room in a DNS label, and in the name of a namespace.
const LABEL_LENGTH_MAX: usize = 24;
/// The field by which a service keeps its way out in a preview.
pub(super) const ONLINE_FIELD: &str = "x-isopod-preview-online";
/// The only network of a preview that leads everywhere.
const ONLINE_NETWORK: &str = "isopod-online";
/// The keys of a route that concern production's names alone.
const DROPPED_KEYS: [&str; 4] = ["certificate", "certificate_key", "redirect_from", "share_with"];

/// Returns the project's name for the preview of a branch.
pub(super) fn name(application: &str, branch: &str) -> String {
    format!("{application}{PREVIEW_INFIX}{}", label(branch))
}

/// Returns a branch's name as a DNS label. One that had to change gets a hash, so that two differ.
fn label(branch: &str) -> String {
    let lowercase = branch.to_ascii_lowercase();
    let words = lowercase.split(|c: char| !c.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    let mut label = Vec::from_iter(words).join("-");
    label.truncate(LABEL_LENGTH_MAX);
    if label == branch {
        return label;
    }

    let hash = Digest::sha256(branch.as_bytes());
    format!("{}-{}", label.trim_end_matches('-'), &hash.hex()[..6])
        .trim_start_matches('-')
        .to_owned()
}

/// Writes the file that makes a project a preview, and returns all of its compose files.
pub(crate) fn compose_files(
    project: &Project,
    branch: &str,
    directory: &Path,
) -> Result<Vec<PathBuf>> {
    ensure!(project.files.iter().all(|file| file.is_file()), "a preview needs a compose file");
    for service in project.services.values() {
        if let Some(label) = service.labels("labels").into_keys().find(|it| names_domain(it)) {
            bail!(
                "services.{}.labels.{label}: a preview would claim production's domain: use x-isopod",
                service.name
            );
        }
        ensure!(
            service.text("network_mode") != Some("bridge") || is_online(service),
            "services.{}.network_mode: a preview has no way out: remove it, or set {ONLINE_FIELD}",
            service.name
        );
    }

    let path = directory.join(FILE_NAME);
    // It may quote variables.
    files::replace(&path, overrides(project, branch)?.as_bytes(), 0o600)?;
    Ok(project.files.iter().cloned().chain([path]).collect())
}

fn is_online(service: &Service) -> bool {
    service.at(ONLINE_FIELD).and_then(Node::as_bool) == Some(true)
}

/// The network by which a service leaves a preview.
struct WayOut {
    key: String,
    definition: Value,
    extra_hosts: Vec<String>,
}

/// Returns a service's way out, if its file gives it one.
fn way_out(service: &Service) -> Result<Option<WayOut>> {
    let has_own_networks = service.at("network_mode").is_none();
    if is_online(service) {
        let way = WayOut {
            key: ONLINE_NETWORK.to_owned(),
            definition: json!({}),
            extra_hosts: Vec::new(),
        };
        return Ok(has_own_networks.then_some(way));
    }

    let Some(text) = service.labels("labels").remove(reach::LABEL) else { return Ok(None) };
    let field = format!("services.{}.labels", service.name);
    ensure!(has_own_networks, "{field}: {} needs a service without network_mode", reach::LABEL);
    let destinations = Destinations::resolve(&text).context(field)?;
    Ok(Some(WayOut {
        key: format!("isopod-reach-{}", service.name),
        definition: json!({"driver_opts": {reach::NETWORK_OPTION: destinations.network_option()}}),
        extra_hosts: destinations.extra_hosts().collect(),
    }))
}

/// Returns whether a label gives the proxy a route.
fn names_domain(label: &str) -> bool {
    label.starts_with("traefik.") && label.ends_with(".rule")
        || label.starts_with("isopod.proxy.") && label.ends_with(".domain")
}

fn overrides(project: &Project, branch: &str) -> Result<String> {
    let label = label(branch);
    let services = Vec::from_iter(project.services.values().chain(project.disabled.values()));
    let mut domains = BTreeMap::new();
    let routes = Vec::from_iter(services.iter().map(|service| {
        let mut route = service.at("x-isopod")?.to_json();
        move_domains(&mut route, &label, &mut domains);
        Some(route)
    }));

    let mut open_networks = serde_json::Map::new();
    let mut text = "services:\n".to_owned();
    for (service, route) in services.iter().zip(routes) {
        let mut fields = vec![
            "container_name: !reset null".to_owned(),
            "ports: !reset []".to_owned(),
            format!("environment: {}", literal(&environment(service, branch, &domains))),
        ];
        fields.extend(route.map(|route| format!("x-isopod: !override {}", literal(&route))));
        if is_scheduled(service) {
            // Nobody enables this profile, so the schedule rests.
            fields.push("profiles: !override [isopod-production]".to_owned());
        }
        if service.takes_stored_variables() {
            fields.push(format!("{}: {}", preview_domains::FIELD, literal(&json!(domains))));
        }
        if let Some(WayOut { key, definition, extra_hosts }) = way_out(service)? {
            // A file that names any network loses the default one, unless it names that too.
            let own = service.at("networks").map(Node::entries).unwrap_or_default();
            let keys = own.iter().map(|(key, _)| key.as_str()).chain([key.as_str()]);
            let networks = Value::from_iter(keys.map(|key| (key, json!({}))));
            fields.push(format!("networks: {}", literal(&networks)));
            fields.push(format!("extra_hosts: {}", literal(&extra_hosts.into())));
            open_networks.insert(key, definition);
        }
        if let Some(own) = service.text("image").and_then(|it| built_image(project, &services, it))
        {
            fields.push(format!("image: {}", literal(&own.into())));
        }
        for field in ["command", "entrypoint"] {
            let moved = service.at(field).and_then(|node| moved_value(node, &domains));
            fields.extend(moved.map(|value| format!("{field}: !override {}", literal(&value))));
        }
        if let Some(test) = service.at("healthcheck.test").and_then(|it| moved_value(it, &domains))
        {
            fields.push(format!("healthcheck: {{test: !override {}}}", literal(&test)));
        }
        if service.at("build").is_some() {
            let mut arguments = json!(moved_entries(service.at("build.args"), &domains));
            // A stranger's build must neither read nor poison the cache mounts of production's.
            if PullRequest::of(&project.name).is_some_and(|pull| pull.is_guest) {
                arguments["BUILDKIT_CACHE_MOUNT_NS"] = project.name.as_str().into();
            }
            fields.push(format!("build: {{tags: !reset [], args: {}}}", literal(&arguments)));
        }
        text += &format!("  {}:\n    {}\n", json!(service.name), fields.join("\n    "));
    }

    for (section, all) in [("volumes", &project.volumes), ("networks", &project.networks)] {
        let mut definitions = serde_json::Map::new();
        for (key, _) in all.iter().filter(|(_, node)| node.get("external").is_none()) {
            let name = format!("{}_{key}", project.name);
            let definition = match section {
                "networks" => json!({
                    "name": name,
                    "internal": true,
                    "driver_opts": {reach::NETWORK_OPTION: reach::NOWHERE},
                }),
                _ => json!({"name": name}),
            };
            definitions.insert(key.clone(), definition);
        }
        if section == "networks" {
            definitions.append(&mut open_networks);
        }
        text += &format!("{section}: {}\n", literal(&definitions.into()));
    }

    let moved_config = |(key, node): (&String, &Node)| {
        Some((key.clone(), json!({"content": moved_value(node.get("content")?, &domains)?})))
    };
    let configs = Value::Object(project.configs.iter().filter_map(moved_config).collect());
    Ok(text + &format!("configs: {}\n", literal(&configs)))
}

/// Returns the preview's name for an image that one of the services builds under any of its names.
fn built_image(project: &Project, services: &[&Service], image: &str) -> Option<String> {
    let production = parent_of(&project.name).unwrap_or(&project.name);
    let is_same =
        |name: &str| name.trim_end_matches(":latest") == image.trim_end_matches(":latest");
    let builds_it = |service: &&&Service| {
        let default = format!("{production}-{}", service.name);
        let mut tags = service.items("build.tags").iter().filter_map(Node::as_str);
        service.at("build").is_some()
            && (is_same(service.text("image").unwrap_or(&default)) || tags.any(is_same))
    };

    let builder = services.iter().find(builds_it)?;
    Some(match builder.text("image") {
        Some(name) => format!("{}:{}", project.name, Digest::sha256(name.as_bytes()).short()),
        None => project.image_of(builder),
    })
}

/// Changes the keys of `x-isopod` to the preview's domains, and notes each beside production's.
fn move_domains(route: &mut Value, label: &str, domains: &mut BTreeMap<String, String>) {
    let Some(keys) = route.as_object_mut() else { return };
    keys.retain(|key, _| !DROPPED_KEYS.contains(&key.as_str()));

    if let Some(value) = keys.get_mut("domain") {
        let texts = value.as_array().cloned().unwrap_or_else(|| vec![value.clone()]);
        let names = texts.iter().filter_map(Value::as_str).flat_map(|text| text.split(','));
        let mut moved = |name: &str| {
            let (wildcard, name) = name.strip_prefix("*.").map_or(("", name), |rest| ("*.", rest));
            let new = format!("{label}.preview.{name}");
            domains.insert(name.to_owned(), new.clone());
            format!("{wildcard}{new}")
        };
        *value = names.map(|name| moved(name.trim())).collect();
    }
    let routes = keys.get_mut("routes").and_then(Value::as_object_mut).into_iter().flatten();
    routes.for_each(|(_, route)| move_domains(route, label, domains));
}

/// Returns the variables that change. An application often checks the host of a request, or writes
/// its own URL into pages.
fn environment(service: &Service, branch: &str, domains: &BTreeMap<String, String>) -> Value {
    let mut changed = moved_entries(service.at("environment"), domains);
    changed.insert("ISOPOD_PREVIEW", branch.into());
    json!(changed)
}

/// Returns the entries of a map that name one of production's domains, with the preview's.
fn moved_entries<'a>(
    node: Option<&'a Node>,
    domains: &BTreeMap<String, String>,
) -> BTreeMap<&'a str, Value> {
    let entries = node.map(Node::entries).unwrap_or_default().iter();
    entries
        .filter_map(|(name, value)| Some((name.as_str(), moved_value(value, domains)?)))
        .collect()
}

/// Returns a text or a list of texts with the preview's domains, if it names one of production's.
fn moved_value(node: &Node, domains: &BTreeMap<String, String>) -> Option<Value> {
    let moved = |old: &str| Value::from(preview_domains::replace(old, domains));
    let old = node.to_json();
    let new = match &old {
        Value::String(text) => moved(text),
        Value::Array(items) => {
            items.iter().map(|it| it.as_str().map_or(it.clone(), moved)).collect()
        }
        _ => return None,
    };
    (new != old).then_some(new)
}

/// Returns a value as YAML in which nothing is interpolated.
fn literal(value: &Value) -> String {
    value.to_string().replace('$', "$$")
}

#[cfg(test)]
mod tests {
    use isopod_client::api::apps::Variable;
    use isopod_compose_executor::{ProjectFiles, ProjectLookup, find_project};

    use super::*;

    #[test]
    fn branches_get_distinct_labels() {
        let long = "a".repeat(99);
        let labels = ["fix-1", "Fix-1", "fix/1", "fix--1", "é", "ü", &long].map(label);
        assert_eq!(labels[0], "fix-1");
        assert_eq!(std::collections::BTreeSet::from_iter(&labels).len(), labels.len());
        assert!(
            labels.iter().all(|it| it.len() < 32 && !it.starts_with('-') && !it.contains("--"))
        );
    }

    #[test]
    fn a_preview_reaches_what_its_file_names_and_has_its_domains_in_stored_variables() {
        let tree = tempfile::tempdir().unwrap();
        let compose = "
services:
  web:
    image: a
    extra_hosts: ['own:192.0.2.9']
    labels: {isopod.io/copy-may-reach: 'localhost:25, 192.0.2.7:443'}
    x-stored-variables: true
    x-isopod: {domain: shop.test}";
        std::fs::write(tree.path().join("compose.yaml"), compose).unwrap();
        let load = |files: Vec<PathBuf>| {
            let files = files.iter().map(|file| file.display().to_string()).collect();
            let lookup =
                ProjectLookup { files, name: Some("shop--x".into()), ..ProjectLookup::default() };
            let url = Variable { value: "https://shop.test/a".into(), ..Variable::default() };
            ProjectFiles::read(&lookup, None)
                .load([("URL".to_owned(), url)].into())
                .unwrap()
                .found
                .project
        };

        let production = load(vec![tree.path().join("compose.yaml")]);
        let preview = load(compose_files(&production, "x", tree.path()).unwrap());
        let url = |project: &Project| project.services["web"].labels("environment")["URL"].clone();
        assert_eq!(
            [url(&production), url(&preview)],
            ["https://shop.test/a", "https://x.preview.shop.test/a"]
        );

        let hosts = preview.services["web"].at("extra_hosts").unwrap().to_json().to_string();
        assert!(hosts.contains("192.0.2.9") && hosts.contains("127.0.0.1"), "{hosts}");
        let options = preview.networks["isopod-reach-web"].get("driver_opts").unwrap().to_json();
        assert_eq!(options, json!({reach::NETWORK_OPTION: "127.0.0.1:25,192.0.2.7:443"}));
        assert_eq!(preview.networks["default"].get("internal").unwrap().as_bool(), Some(true));
    }

    #[test]
    fn a_preview_shares_no_name_with_production() {
        let tree = tempfile::tempdir().unwrap();
        let compose = "
services:
  web:
    build: {context: ., tags: [shop:latest], args: {API: 'https://shop.test/api', B: b}}
    command: [serve, '--url=https://shop.test']
    configs: [site]
    image: shop-app
    container_name: web
    ports: ['80:80']
    environment: {URL: 'https://shop.test/$$x', MAIL: me@shop.test, CDN: cdn.shop.test}
    x-isopod: {domain: shop.test, redirect_from: www.shop.test, routes: {a: {domain: ['*.api.test']}}}
  worker: {image: shop-app, volumes: ['data:/data'], x-isopod-preview-online: true}
  tagged: {image: shop}
  api: {build: api}
  mailer: {image: 'shop-api:latest'}
  remind: {image: a, x-isopod: {schedule: '@daily'}}
configs: {site: {content: 'server_name shop.test;'}}
volumes: {data: {name: production}}";
        std::fs::write(tree.path().join("compose.yaml"), compose).unwrap();
        let load = |files: Vec<PathBuf>| {
            let files = files.iter().map(|file| file.display().to_string()).collect();
            let lookup =
                ProjectLookup { files, name: Some("shop--x".into()), ..ProjectLookup::default() };
            find_project(&lookup).unwrap().project
        };

        let production = load(vec![tree.path().join("compose.yaml")]);
        let preview = load(compose_files(&production, "x", tree.path()).unwrap());
        let [web, worker] = ["web", "worker"].map(|name| &preview.services[name]);
        assert!(["container_name", "ports", "build.tags"].iter().all(|it| web.at(it).is_none()));
        assert_eq!(Vec::from_iter(preview.disabled.keys()), ["remind"]);
        let has_way_out = |service: &Service| {
            let networks = service.references("networks");
            assert!(networks.iter().any(|(key, _)| *key == "default"));
            networks.iter().any(|(key, _)| preview.networks[*key].get("internal").is_none())
        };
        assert_eq!([web, worker].map(has_way_out), [false, true]);
        assert!(web.text("image").unwrap().starts_with("shop--x:"));
        assert_eq!(web.text("image"), worker.text("image"));
        assert_eq!(web.text("image"), preview.services["tagged"].text("image"));
        assert_eq!(preview.services["mailer"].text("image"), Some("shop--x-api"));
        assert_eq!(
            web.at("build.args").unwrap().to_json(),
            json!({"API": "https://x.preview.shop.test/api", "B": "b"})
        );
        assert_eq!(web.words("command"), ["serve", "--url=https://x.preview.shop.test"]);
        let content = preview.configs["site"].get("content").unwrap();
        assert_eq!(content.as_str(), Some("server_name x.preview.shop.test;"));
        assert_eq!(preview.volumes["data"].get("name").unwrap().as_str(), Some("shop--x_data"));
        assert_eq!(
            web.at("x-isopod").unwrap().to_json(),
            json!({"domain": ["x.preview.shop.test"], "routes": {"a": {"domain": ["*.x.preview.api.test"]}}})
        );
        assert_eq!(
            web.at("environment").unwrap().to_json(),
            json!({"URL": "https://x.preview.shop.test/$x", "MAIL": "me@shop.test",
                "CDN": "cdn.shop.test", "ISOPOD_PREVIEW": "x"})
        );
    }
}
