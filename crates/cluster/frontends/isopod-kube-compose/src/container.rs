//! A service's process, privileges, resources and health check.

use std::time::Duration;

use isopod_compose::{Condition, Node, Service};
use isopod_kube_workload::{
    Container, Dns, HealthCheck, InitContainer, Pairs, PullPolicy, Resources, Security, node_label,
};
use serde_json::Value;

use crate::{Converter, is_on, text};

fn command(hook: &Node) -> Vec<String> {
    let words = hook.get("command").map(Node::items).unwrap_or_default();
    words.iter().filter_map(Node::as_str).map(str::to_owned).collect()
}

impl Converter<'_> {
    pub(crate) fn container(&mut self) -> Container {
        let service = self.service;
        let (mut entrypoint, mut arguments) =
            (service.words("entrypoint"), service.words("command"));
        // Kubernetes reads an empty entrypoint as that of the image.
        if service.at("entrypoint").is_some() && entrypoint.concat().is_empty() {
            entrypoint = std::mem::take(&mut arguments);
        }
        let (image, pull_policy) = self.image(self.project.image_of(service), Some(service));
        Container {
            image,
            pull_policy,
            entrypoint,
            arguments,
            environment: service.pairs("environment").into_iter().collect(),
            working_directory: self.text("working_dir"),
            user: self.text("user"),
            groups: service.words("group_add"),
            hostname: self.text("hostname"),
            hosts: self.hosts(),
            dns: Dns {
                servers: service.words("dns").iter().flat_map(|it| it.parse()).collect(),
                searches: service.words("dns_search"),
                options: service.words("dns_opt"),
            },
            tty: self.is_on("tty"),
            stdin: self.is_on("stdin_open"),
            read_only: self.is_on("read_only"),
            init: self.is_on("init"),
            host_pid: self.text("pid") == "host",
            host_ipc: self.text("ipc") == "host",
            security: self.security(),
            sysctls: service.pairs("sysctls"),
            stop_signal: self.text("stop_signal"),
            stop_grace_period: service.duration("stop_grace_period"),
            pre_start: self.init_containers(),
            post_start: self.hook("post_start"),
            pre_stop: self.hook("pre_stop"),
            health_check: self.health_check(),
            limits: self.resources("limits", "cpus", "mem_limit"),
            reservations: self.resources("reservations", "", "mem_reservation"),
            ..Container::default()
        }
    }

    /// Returns the image to run for a name: the build of the service that provides it, if any.
    fn image(&self, name: String, provider: Option<&Service>) -> (String, PullPolicy) {
        if let Some(built) = provider.and_then(|service| self.target.images.get(&service.name)) {
            return (built.clone(), PullPolicy::Missing);
        }
        match self.service.text("pull_policy") {
            Some("always") => (name, PullPolicy::Always),
            Some("never") => (name, PullPolicy::Never),
            _ => (name, PullPolicy::Missing),
        }
    }

    fn init_containers(&mut self) -> Vec<InitContainer> {
        let (project, service) = (self.project, self.service);
        let hooks = service.items("pre_start");
        let has_replicas = service.scale() > 1 || self.text("deploy.mode") == "global";
        if has_replicas && !hooks.iter().all(|hook| is_on(hook, "per_replica")) {
            self.warn("pre_start", "runs in every pod, possibly at the same time");
        }
        let convert = |hook: &Node| {
            let name = match text(hook, "image") {
                "" => project.image_of(service),
                name => name.to_owned(),
            };
            let provider = project.services.values().find(|other| {
                self.target.images.contains_key(&other.name) && project.image_of(other) == name
            });
            let (image, pull_policy) = self.image(name, provider);
            let own = hook.get("environment").map(Node::entries).unwrap_or_default().iter();
            let own = own.map(|(name, value)| (name.clone(), value.as_str().unwrap_or("").into()));
            InitContainer {
                image,
                pull_policy,
                arguments: command(hook),
                environment: service.pairs("environment").into_iter().chain(own).collect(),
                working_directory: text(hook, "working_dir").to_owned(),
                user: text(hook, "user").to_owned(),
                privileged: is_on(hook, "privileged"),
            }
        };
        hooks.iter().map(convert).collect()
    }

    /// Returns the labels or annotations of some fields as Kubernetes annotations.
    pub(crate) fn annotations(&mut self, fields: &[&str]) -> Pairs {
        let mut all = Pairs::new();
        for field in fields {
            for (key, value) in self.service.labels(field) {
                if !key.is_empty() && node_label(&key) == key {
                    all.insert(key, value);
                } else {
                    self.omit(field, &format!("{key:?} is not a valid key of an annotation"));
                }
            }
        }
        all
    }

    pub(crate) fn image_config(&self) -> &Value {
        self.target.image_configs.get(&self.service.name).unwrap_or(&Value::Null)
    }

    fn hosts(&mut self) -> Vec<(String, std::net::IpAddr)> {
        let mut hosts = Vec::new();
        for entry in self.service.words("extra_hosts") {
            let (name, address) = entry.split_once(['=', ':']).unwrap_or((&entry, ""));
            match address.trim_matches(['[', ']']).parse() {
                Ok(address) => hosts.push((name.to_owned(), address)),
                Err(_) => {
                    self.omit("extra_hosts", &format!("{name} needs an IP address, not {address}"))
                }
            }
        }
        hosts
    }

    fn security(&mut self) -> Security {
        let mut security = Security {
            privileged: self.is_on("privileged"),
            add_capabilities: self.service.words("cap_add"),
            drop_capabilities: self.service.words("cap_drop"),
            ..Security::default()
        };
        for option in self.service.words("security_opt") {
            match option.split_once(['=', ':']).unwrap_or((&option, "true")) {
                ("no-new-privileges", value) => security.no_new_privileges = value == "true",
                ("seccomp", "unconfined") => security.seccomp_unconfined = true,
                ("apparmor", "unconfined") => security.apparmor_unconfined = true,
                ("seccomp", "builtin") => {}
                _ => self.omit("security_opt", &format!("a pod has no option {option}")),
            }
        }
        let is_admin = |name: &String| name.to_ascii_uppercase().ends_with("SYS_ADMIN");
        if security.no_new_privileges
            && (security.privileged || security.add_capabilities.iter().any(is_admin))
        {
            security.no_new_privileges = false;
            self.omit("security_opt", "a privileged pod cannot have no-new-privileges");
        }
        security
    }

    fn hook(&mut self, field: &str) -> Vec<String> {
        let hooks = self.service.items(field);
        let Some(first) = hooks.first() else { return Vec::new() };
        if hooks.len() > 1 || first.entries().iter().any(|(name, _)| name != "command") {
            self.omit(field, "only the first hook runs, with the container's user and environment");
        }
        command(first)
    }

    fn resources(&self, section: &str, cpus: &str, memory: &str) -> Resources {
        let path = |name: &str| format!("deploy.resources.{section}.{name}");
        let cpus = self.service.at(&path("cpus")).or_else(|| self.service.node.get(cpus));
        Resources {
            nano_cpus: cpus.and_then(Node::as_float).map_or(0, |cpus| (cpus * 1e9).round() as u64),
            memory_bytes: self.number(&path("memory")).or_else(|| self.number(memory)).unwrap_or(0),
        }
    }

    /// Returns the service's health check. Fields that it leaves out come from the image's.
    fn health_check(&mut self) -> Option<HealthCheck> {
        let inherited = &self.image_config()["Healthcheck"];
        let duration = |own: &str, name: &str| {
            let of_image = || Duration::from_nanos(inherited[name].as_u64().unwrap_or(0));
            self.service.duration(&format!("healthcheck.{own}")).unwrap_or_else(of_image)
        };
        let mut test = self.service.words("healthcheck.test");
        if test.is_empty() {
            let words = inherited["Test"].as_array().into_iter().flatten();
            test = words.filter_map(Value::as_str).map(str::to_owned).collect();
        }
        let retries = inherited["Retries"].as_u64().and_then(|count| count.try_into().ok());
        let check = HealthCheck {
            test,
            interval: duration("interval", "Interval"),
            timeout: duration("timeout", "Timeout"),
            start_period: duration("start_period", "StartPeriod"),
            start_interval: duration("start_interval", "StartInterval"),
            retries: self.number("healthcheck.retries").or(retries).unwrap_or(0),
            restarts: false,
        };
        if check.test.first().is_some_and(|form| form != "NONE")
            && !self.is_on("healthcheck.disable")
        {
            return Some(check);
        }
        let waits = |other: &Service| {
            let own = |it: &isopod_compose::Dependency| it.service == self.service.name;
            other.dependencies().iter().any(|it| own(it) && it.condition == Condition::Healthy)
        };
        if self.project.services.values().any(waits) {
            let cause =
                if self.image_config().is_null() { " and its image is not here" } else { "" };
            let text = format!("has no test{cause}, so service_healthy waits only for its start");
            self.warn("healthcheck", &text);
        }
        None
    }

    /// Returns the image's exposed ports if the service publishes them all.
    pub(crate) fn exposed_ports(&self) -> Vec<String> {
        let ports = self.image_config()["ExposedPorts"].as_object().into_iter().flatten();
        ports.filter(|_| self.is_on("x-isopod-publish-all")).map(|(port, _)| port.clone()).collect()
    }
}
