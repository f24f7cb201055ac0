//! From a compose project to the specs of a stack. It reads only the files of secrets and configs.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_compose::{Node, Project, Service};
use serde_json::{Value, json};

use super::STACK_LABEL;
use crate::api::{Json, read_input};
use crate::service::references;

/// The name under which files are loaded. A stack's own name allows more characters.
pub(super) const PROJECT_NAME: &str = "isopod-stack";

/// The fields of a service that are converted, or have done their work at loading.
const CONVERTED: &str = "cap_add cap_drop command configs depends_on deploy dns dns_opt dns_search \
    entrypoint env_file environment extends extra_hosts group_add healthcheck hostname image init \
    isolation label_file labels logging networks oom_score_adj ports profiles read_only restart secrets \
    stdin_open stop_grace_period stop_signal sysctls tty ulimits user volumes working_dir";

pub(super) struct Stack<'a> {
    pub(super) name: &'a str,
    pub(super) project: &'a Project,
}

pub(super) fn is_external(node: &Node) -> bool {
    node.get("external").and_then(Node::as_bool) == Some(true)
}

fn field(node: &Node, path: &str) -> Value {
    node.at(path).map(Node::to_json).unwrap_or_default()
}

/// Returns a number. Fields that the loader leaves untyped may hold it as a string.
fn number(node: &Node, path: &str) -> Value {
    match field(node, path) {
        Value::String(text) => text.parse().unwrap_or(Value::String(text)),
        other => other,
    }
}

fn pairs(node: &Node, path: &str) -> Value {
    let entries = node.at(path).map(Node::entries).unwrap_or_default();
    entries.iter().map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default())).collect()
}

fn nanoseconds(service: &Service, path: &str) -> Result<Value> {
    let Some(node) = service.at(path) else { return Ok(Value::Null) };
    let duration = service
        .duration(path)
        .with_context(|| format!("{}: {path} is not a duration", node.place))?;
    Ok(u64::try_from(duration.as_nanos())?.into())
}

impl Stack<'_> {
    /// Returns the name of a network, volume, secret or config: the stated one, or `STACK_KEY`.
    pub(super) fn scoped(&self, key: &str, node: &Node) -> String {
        match node.get("name").and_then(Node::as_str) {
            Some(name) if name != format!("{PROJECT_NAME}_{key}") => name.to_owned(),
            _ => format!("{}_{key}", self.name),
        }
    }

    fn labels(&self, node: &Node, path: &str) -> Value {
        let mut labels = pairs(node, path);
        labels[STACK_LABEL] = self.name.into();
        labels
    }

    /// Returns a warning for each field that a swarm has no use for.
    pub(super) fn ignored_fields(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for service in self.project.services.values() {
            let is_ignored =
                |name: &str| !name.starts_with("x-") && !CONVERTED.split(' ').any(|it| it == name);
            for (name, node) in service.node.entries().iter().filter(|(name, _)| is_ignored(name)) {
                warnings.push(format!(
                    "{}: services.{}.{name} is ignored in a stack",
                    node.place, service.name
                ));
            }
            for port in service.items("ports").iter().filter(|port| port.get("host_ip").is_some()) {
                warnings.push(format!(
                    "{}: the address is ignored: a service's port opens on all addresses",
                    port.place
                ));
            }
        }
        warnings
    }

    pub(super) fn network(&self, key: &str, node: &Node) -> Value {
        let subnet = |it: &Node| json!({"Subnet": field(it, "subnet"), "Gateway": field(it, "gateway"), "IPRange": field(it, "ip_range")});
        let ipam = node.get("ipam").map(|ipam| {
            let subnets = ipam.get("config").map(Node::items).unwrap_or_default();
            json!({"Driver": field(ipam, "driver"), "Config": Value::from_iter(subnets.iter().map(subnet))})
        });
        json!({
            "Name": self.scoped(key, node), "Labels": self.labels(node, "labels"), "IPAM": ipam,
            "Driver": node.get("driver").and_then(Node::as_str).unwrap_or("overlay"),
            "Options": pairs(node, "driver_opts"), "EnableIPv6": field(node, "enable_ipv6"),
            "Internal": field(node, "internal"), "Attachable": field(node, "attachable"),
        })
    }

    /// Returns the specs of the secrets or configs that are not external.
    pub(super) fn files(&self, section: &BTreeMap<String, Node>) -> Result<Vec<Value>> {
        let spec = |(key, node): (&String, &Node)| {
            let text = |name| node.get(name).and_then(Node::as_str);
            let content = match (text("file"), text("environment")) {
                (Some(path), _) => read_input(path).with_context(|| node.place.to_string())?,
                (_, Some(name)) => {
                    (self.project.environment.get(name).cloned().map(String::into_bytes))
                        .with_context(|| {
                            format!("{}: the variable {name:?} is not set", node.place)
                        })?
                }
                _ => text("content").unwrap_or_default().into(),
            };
            Ok(json!({
                "Name": self.scoped(key, node), "Labels": self.labels(node, "labels"), "Data": STANDARD.encode(content),
                "Driver": text("driver").map(|name| json!({"Name": name, "Options": pairs(node, "driver_opts")})),
                "Templating": text("template_driver").map(|name| json!({"Name": name})),
            }))
        };
        section.iter().filter(|(_, node)| !is_external(node)).map(spec).collect()
    }

    /// Returns a service's spec. Its references to secrets and configs are only `Name` and `File`.
    pub(super) fn service(&self, service: &Service) -> Result<Value> {
        let node = &service.node;
        let resources = |section: &str| {
            let amount = |name: &str| field(node, &format!("deploy.resources.{section}.{name}"));
            let cpus = amount("cpus").as_f64().map(|cpus| (cpus * 1e9).round() as i64);
            let stated =
                json!({"NanoCPUs": cpus, "MemoryBytes": amount("memory"), "Pids": amount("pids")});
            service.at(&format!("deploy.resources.{section}")).map(|_| stated)
        };
        let spread = |it: &Node| json!({"Spread": {"SpreadDescriptor": field(it, "spread")}});
        let logging = json!({"Name": field(node, "logging.driver"), "Options": pairs(node, "logging.options")});
        Ok(json!({
            "Name": format!("{}_{}", self.name, service.name),
            "Labels": self.labels(node, "deploy.labels"),
            "Mode": mode(service)?,
            "UpdateConfig": update_config(service, "deploy.update_config")?,
            "RollbackConfig": update_config(service, "deploy.rollback_config")?,
            "EndpointSpec": {"Mode": field(node, "deploy.endpoint_mode"), "Ports": ports(service)?},
            "TaskTemplate": {
                "ContainerSpec": self.container(service)?,
                "LogDriver": service.at("logging").map(|_| logging),
                "Resources": {"Limits": resources("limits"), "Reservations": resources("reservations")},
                "RestartPolicy": restart_policy(service)?,
                "Networks": self.attachments(service),
                "Placement": {
                    "Constraints": field(node, "deploy.placement.constraints"),
                    "Preferences": Value::from_iter(service.items("deploy.placement.preferences").iter().map(spread)),
                    "MaxReplicas": number(node, "deploy.placement.max_replicas_per_node"),
                },
            },
        }))
    }

    fn container(&self, service: &Service) -> Result<Value> {
        let node = &service.node;
        let mut spec =
            json!({"Labels": self.labels(node, "labels"), "Sysctls": pairs(node, "sysctls")});
        for (name, path) in [
            ("Image", "image"),
            ("Command", "entrypoint"),
            ("Args", "command"),
            ("Hostname", "hostname"),
            ("Dir", "working_dir"),
            ("User", "user"),
            ("Groups", "group_add"),
            ("Init", "init"),
            ("StopSignal", "stop_signal"),
            ("TTY", "tty"),
            ("OpenStdin", "stdin_open"),
            ("ReadOnly", "read_only"),
            ("Isolation", "isolation"),
            ("OomScoreAdj", "oom_score_adj"),
        ] {
            spec[name] = field(node, path);
        }
        if spec["Image"].is_null() {
            bail!("{}: services.{} needs an image: a stack builds none", node.place, service.name);
        }
        for (name, path) in [("CapabilityAdd", "cap_add"), ("CapabilityDrop", "cap_drop")] {
            let sorted = std::collections::BTreeSet::from_iter(
                service.words(path).iter().map(|it| references::capability(it)),
            );
            spec[name] = json!(sorted);
        }
        if ["dns", "dns_search", "dns_opt"].iter().any(|path| service.at(path).is_some()) {
            spec["DNSConfig"] = json!({"Nameservers": service.words("dns"),
                "Search": service.words("dns_search"), "Options": service.words("dns_opt")});
        }
        let host = |entry: &String| {
            entry.split_once(['=', ':']).map(|(name, address)| format!("{address} {name}"))
        };
        let limits = BTreeMap::from_iter(
            service.at("ulimits").map(Node::entries).unwrap_or_default().iter().cloned(),
        );
        let limit = |(name, it): (&String, &Node)| json!({"Name": name, "Soft": field(it, "soft"), "Hard": field(it, "hard")});
        spec["Env"] = service
            .pairs("environment")
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        spec["Hosts"] = service.words("extra_hosts").iter().filter_map(host).collect();
        spec["Ulimits"] = limits.iter().map(limit).collect();
        // docker sends this too, and a difference would replace the tasks.
        spec["Privileges"] = json!({});
        spec["StopGracePeriod"] = nanoseconds(service, "stop_grace_period")?;
        spec["Healthcheck"] = health_check(service)?;
        spec["Mounts"] = service.items("volumes").iter().map(|it| self.mount(it)).collect();
        spec["Secrets"] = self.grants(service.items("secrets"), &self.project.secrets)?;
        spec["Configs"] = self.grants(service.items("configs"), &self.project.configs)?;
        Ok(spec)
    }

    fn attachments(&self, service: &Service) -> Value {
        let mut attachments = Vec::new();
        for (key, settings) in service.references("networks") {
            let Some(name) = self.project.networks.get(key).map(|it| self.scoped(key, it)) else {
                continue;
            };
            let mut aliases = field(settings, "aliases").items().to_vec();
            // Docker's predefined networks have no names.
            aliases.extend(
                (!["host", "bridge", "none"].contains(&name.as_str())).then(|| json!(service.name)),
            );
            attachments.push(json!({"Target": name, "Aliases": aliases, "DriverOpts": pairs(settings, "driver_opts")}));
        }
        attachments.sort_by_key(|it| it["Target"].text().to_owned());
        attachments.into()
    }

    fn mount(&self, node: &Node) -> Value {
        let mut mount = json!({"Type": field(node, "type"), "Source": field(node, "source"),
            "Target": field(node, "target"), "ReadOnly": field(node, "read_only")});
        if let Some(propagation) = node.at("bind.propagation") {
            mount["BindOptions"]["Propagation"] = propagation.to_json();
        }
        if node.get("tmpfs").is_some() {
            mount["TmpfsOptions"] =
                json!({"SizeBytes": field(node, "tmpfs.size"), "Mode": field(node, "tmpfs.mode")});
        }
        let named = self.project.volumes.get_key_value(mount["Source"].text());
        if let Some((key, volume)) = named.filter(|_| mount["Type"] == "volume") {
            let mut options = json!({"NoCopy": field(node, "volume.nocopy"), "Subpath": field(node, "volume.subpath")});
            if !is_external(volume) {
                options["Labels"] = self.labels(volume, "labels");
            }
            if volume.get("driver").or(volume.get("driver_opts")).is_some() {
                options["DriverConfig"] = json!({"Name": field(volume, "driver"), "Options": pairs(volume, "driver_opts")});
            }
            (mount["Source"], mount["VolumeOptions"]) = (self.scoped(key, volume).into(), options);
        }
        mount
    }

    fn grants(&self, grants: &[Node], section: &BTreeMap<String, Node>) -> Result<Value> {
        let mut all = Vec::new();
        for grant in grants {
            let source = field(grant, "source");
            let Some((key, node)) = section.get_key_value(source.text()) else { continue };
            let target = grant
                .get("target")
                .and_then(Node::as_str)
                .filter(|it| *it != format!("/run/secrets/{key}"));
            let mode =
                grant.get("mode").and_then(Node::as_str).map(references::mode).transpose()?;
            let file = json!({"Name": target.unwrap_or(key), "UID": field(grant, "uid"), "GID": field(grant, "gid"), "Mode": mode});
            all.push(json!({"Name": self.scoped(key, node), "File": file}));
        }
        all.sort_by_key(|it| it["Name"].text().to_owned());
        Ok(all.into())
    }
}

fn mode(service: &Service) -> Result<Value> {
    let replicas = field(&service.node, "deploy.replicas");
    Ok(match service.text("deploy.mode").unwrap_or("replicated") {
        "replicated" => json!({"Replicated": {"Replicas": replicas}}),
        "replicated-job" => {
            json!({"ReplicatedJob": {"MaxConcurrent": replicas, "TotalCompletions": replicas}})
        }
        "global" if replicas.is_null() => json!({"Global": {}}),
        "global-job" if replicas.is_null() => json!({"GlobalJob": {}}),
        "global" | "global-job" => bail!(
            "service {}: replicas can only be used with replicated or replicated-job mode",
            service.name
        ),
        other => bail!("service {}: Unknown mode: {other}", service.name),
    })
}

fn ports(service: &Service) -> Result<Vec<Value>> {
    let mut ports = Vec::new();
    for node in service.items("ports") {
        let published = node.get("published").and_then(Node::as_str).unwrap_or("0");
        let (first, last) = published.split_once('-').unwrap_or((published, published));
        for number in first.parse::<u16>()?..=last.parse()? {
            ports.push(json!({"Name": field(node, "name"), "Protocol": field(node, "protocol"),
                "TargetPort": field(node, "target"), "PublishedPort": number, "PublishMode": field(node, "mode")}));
        }
    }
    ports.sort_by_key(|port| port["PublishedPort"].int());
    Ok(ports)
}

fn update_config(service: &Service, path: &str) -> Result<Value> {
    let Some(node) = service.at(path) else { return Ok(Value::Null) };
    let parallelism = number(node, "parallelism");
    Ok(json!({
        "Parallelism": if parallelism.is_null() { json!(1) } else { parallelism },
        "Delay": nanoseconds(service, &format!("{path}.delay"))?,
        "Monitor": nanoseconds(service, &format!("{path}.monitor"))?,
        "FailureAction": field(node, "failure_action"),
        "MaxFailureRatio": number(node, "max_failure_ratio"),
        "Order": field(node, "order"),
    }))
}

fn restart_policy(service: &Service) -> Result<Value> {
    let Some(node) = service.at("deploy.restart_policy") else {
        let stated = service.text("restart").unwrap_or_default();
        let (condition, attempts) = stated.split_once(':').unwrap_or((stated, "0"));
        return Ok(match condition {
            "always" | "unless-stopped" => json!({"Condition": "any"}),
            "on-failure" => {
                json!({"Condition": condition, "MaxAttempts": attempts.parse::<u64>()?})
            }
            _ => Value::Null,
        });
    };
    Ok(json!({
        "Condition": field(node, "condition"),
        "MaxAttempts": field(node, "max_attempts"),
        "Delay": nanoseconds(service, "deploy.restart_policy.delay")?,
        "Window": nanoseconds(service, "deploy.restart_policy.window")?,
    }))
}

fn health_check(service: &Service) -> Result<Value> {
    let Some(node) = service.at("healthcheck") else { return Ok(Value::Null) };
    if field(node, "disable") == true {
        return Ok(json!({"Test": ["NONE"]}));
    }
    let time = |name: &str| nanoseconds(service, &format!("healthcheck.{name}"));
    Ok(json!({
        "Test": field(node, "test"), "Retries": field(node, "retries"),
        "Interval": time("interval")?, "Timeout": time("timeout")?,
        "StartPeriod": time("start_period")?, "StartInterval": time("start_interval")?,
    }))
}
