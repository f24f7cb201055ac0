//! The model of a loaded project, and the queries that planners and executors ask of it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crate::load::LoadOptions;
use crate::node::Node;
use crate::shape::parse_duration;

/// The desired state of a project. All values are in their long form.
#[derive(Debug, Clone)]
pub struct Project {
    /// Its name.
    pub name: String,
    /// The directory that relative paths were resolved against.
    pub directory: PathBuf,
    /// The compose files, in merge order.
    pub files: Vec<PathBuf>,
    /// The enabled services, by name.
    pub services: BTreeMap<String, Service>,
    /// Services that no active profile enables.
    pub disabled: BTreeMap<String, Service>,
    /// Networks that services use.
    pub networks: BTreeMap<String, Node>,
    /// Volumes that services use.
    pub volumes: BTreeMap<String, Node>,
    /// The names of the volumes that disabled services use, by their keys.
    pub disabled_volumes: BTreeMap<String, String>,
    /// Secrets that services use.
    pub secrets: BTreeMap<String, Node>,
    /// Configurations that services use.
    pub configs: BTreeMap<String, Node>,
    /// The top-level fields that begin with `x-`.
    pub extensions: Vec<(String, Node)>,
    /// The variables that its files can use: the caller's, and those of environment files.
    pub environment: BTreeMap<String, String>,
    /// Whether the values were loaded without interpolation.
    pub(crate) has_variables: bool,
    /// Whether `up` also creates the networks and volumes that no service uses.
    pub(crate) has_all_resources: bool,
    /// The top-level `models`, which can be listed but not run.
    pub(crate) models: Option<Node>,
}

/// A service.
#[derive(Debug, Clone)]
pub struct Service {
    /// Its name.
    pub name: String,
    /// Its fields.
    pub node: Node,
}

/// The condition that a service must meet when it is waited for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// It runs. A wait for this also waits for a health check, if the container has one.
    Started,
    /// Its health check passes.
    Healthy,
    /// It ended with status 0.
    Completed,
}

/// A service that another service waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dependency {
    /// The service's name.
    pub service: String,
    /// The condition that ends the wait.
    pub condition: Condition,
    /// Whether the project is broken without it.
    pub required: bool,
    /// Whether the dependent service is restarted along with it.
    pub restart: bool,
}

impl Project {
    /// Creates a project without services, with the name, directory and files of the options.
    #[must_use]
    pub fn empty(options: &LoadOptions) -> Self {
        Self {
            name: options.name.clone().unwrap_or_default(),
            directory: options.directory.clone(),
            files: options.files.clone(),
            services: BTreeMap::new(),
            disabled: BTreeMap::new(),
            networks: BTreeMap::new(),
            volumes: BTreeMap::new(),
            disabled_volumes: BTreeMap::new(),
            secrets: BTreeMap::new(),
            configs: BTreeMap::new(),
            extensions: Vec::new(),
            environment: BTreeMap::new(),
            has_variables: options.no_interpolate,
            has_all_resources: false,
            models: None,
        }
    }

    /// Returns the references of the declared models, such as `ai/smollm2`.
    pub fn model_references(&self) -> impl Iterator<Item = &str> {
        let models = self.models.iter().flat_map(Node::entries);
        models.filter_map(|(_, model)| model.get("model")?.as_str())
    }

    /// Returns a service, enabled or not.
    #[must_use]
    pub fn service(&self, name: &str) -> Option<&Service> {
        self.services.get(name).or_else(|| self.disabled.get(name))
    }

    /// Returns the image that a service's containers run.
    #[must_use]
    pub fn image_of(&self, service: &Service) -> String {
        service
            .text("image")
            .map_or_else(|| format!("{}-{}", self.name, service.name), str::to_owned)
    }

    /// Returns a service's `platform`, or else `DOCKER_DEFAULT_PLATFORM`.
    #[must_use]
    pub fn platform_of<'a>(&'a self, service: &'a Service) -> Option<&'a str> {
        let default = self.environment.get("DOCKER_DEFAULT_PLATFORM").map(String::as_str);
        service.text("platform").or(default).filter(|platform| !platform.is_empty())
    }

    /// Reports whether another service waits for this one to complete.
    #[must_use]
    pub fn is_job(&self, service: &str) -> bool {
        self.waiting_for(service, Condition::Completed).next().is_some()
    }

    /// Reports whether services wait for this condition, and all of them with `required: false`.
    ///
    /// [`Condition::Started`] is never optional.
    #[must_use]
    pub fn is_optional(&self, service: &str, condition: Condition) -> bool {
        condition != Condition::Started
            && Dependency::are_optional(self.waiting_for(service, condition))
    }

    fn waiting_for(&self, service: &str, condition: Condition) -> impl Iterator<Item = Dependency> {
        let dependents = self.services.values().filter(move |other| {
            other.at("depends_on").is_some_and(|all| all.get(service).is_some())
        });
        dependents.flat_map(Service::dependencies).filter(move |dependency| {
            dependency.service == service && dependency.condition == condition
        })
    }

    /// Keeps only the named services, their dependencies, and the resources that those use.
    pub fn select(&mut self, named: &[String]) {
        let kept: Vec<String> =
            crate::ordered(self, named, false).iter().map(|service| service.name.clone()).collect();
        self.disabled.extend(self.services.extract_if(.., |name, _| !kept.contains(name)));
        for (key, volume) in &self.volumes {
            let is_used = self.disabled.values().any(|service| service.uses("volumes", key));
            let name = volume.get("name").and_then(Node::as_str).filter(|_| is_used);
            self.disabled_volumes.extend(name.map(|name| (key.clone(), name.to_owned())));
        }
        for (section, all) in [
            ("networks", &mut self.networks),
            ("volumes", &mut self.volumes),
            ("secrets", &mut self.secrets),
            ("configs", &mut self.configs),
        ] {
            all.retain(|key, _| self.services.values().any(|service| service.uses(section, key)));
        }
    }
}

impl Service {
    /// Returns the field at a dotted path, such as `deploy.replicas`.
    #[must_use]
    pub fn at(&self, path: &str) -> Option<&Node> {
        self.node.at(path)
    }

    /// Returns a string field.
    #[must_use]
    pub fn text(&self, path: &str) -> Option<&str> {
        self.at(path).and_then(Node::as_str)
    }

    /// Returns the items of a list.
    #[must_use]
    pub fn items(&self, path: &str) -> &[Node] {
        self.at(path).map(Node::items).unwrap_or_default()
    }

    /// Returns the images that its `pre_start` hooks name.
    pub fn hook_images(&self) -> impl Iterator<Item = &str> {
        let images = self.items("pre_start").iter().filter_map(|hook| hook.get("image")?.as_str());
        images.filter(|image| !image.is_empty())
    }

    /// Returns the strings of a list.
    #[must_use]
    pub fn words(&self, path: &str) -> Vec<String> {
        let items = self.at(path).map(Node::items).unwrap_or_default();
        items.iter().filter_map(Node::as_str).map(str::to_owned).collect()
    }

    /// Returns the string entries of a mapping. Those without a value are left out.
    #[must_use]
    pub fn pairs(&self, path: &str) -> BTreeMap<String, String> {
        let entries = self.at(path).map(Node::entries).unwrap_or_default();
        entries
            .iter()
            .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
            .collect()
    }

    /// Returns a mapping of labels. A label without a value gets an empty string.
    #[must_use]
    pub fn labels(&self, path: &str) -> BTreeMap<String, String> {
        let entries = self.at(path).map(Node::entries).unwrap_or_default();
        let text = |node: &Node| node.as_str().unwrap_or_default().to_owned();
        entries.iter().map(|(name, value)| (name.clone(), text(value))).collect()
    }

    /// The readiness condition: running, unless the service has a health check.
    #[must_use]
    pub fn readiness(&self) -> Condition {
        let disabled = self.at("healthcheck.disable").and_then(Node::as_bool) == Some(true);
        let checked =
            self.words("healthcheck.test").first().is_some_and(|kind| kind != "NONE") && !disabled;
        if checked { Condition::Healthy } else { Condition::Started }
    }

    /// Reports whether a new container starts before the one that it replaces stops.
    #[must_use]
    pub fn starts_first(&self) -> bool {
        self.text("deploy.update_config.order") == Some("start-first")
    }

    /// The number of containers.
    #[must_use]
    pub fn scale(&self) -> u32 {
        let stated = self.at("scale").or_else(|| self.at("deploy.replicas"));
        stated.and_then(Node::as_int).map_or(1, |count| u32::try_from(count).unwrap_or(0))
    }

    /// Returns its dependencies: `depends_on`, and the services whose namespaces or volumes it
    /// uses.
    #[must_use]
    pub fn dependencies(&self) -> Vec<Dependency> {
        let mut found: Vec<Dependency> = Vec::new();
        for (service, node) in self.at("depends_on").map(Node::entries).unwrap_or_default() {
            let condition = match node.get("condition").and_then(Node::as_str) {
                Some("service_healthy") => Condition::Healthy,
                Some("service_completed_successfully") => Condition::Completed,
                _ => Condition::Started,
            };
            let switch = |name, default| node.get(name).and_then(Node::as_bool).unwrap_or(default);
            found.push(Dependency {
                service: service.clone(),
                condition,
                required: switch("required", true),
                restart: switch("restart", false),
            });
        }

        // Implicit dependencies, unless `depends_on` names the service too.
        let links = self.items("links").iter().filter_map(|link| link.as_str()?.split(':').next());
        let restarting = self.namespace_owners().chain(links).map(|service| (service, true));
        for (service, restart) in
            restarting.chain(self.volume_owners().map(|service| (service, false)))
        {
            if !found.iter().any(|known| known.service == service) {
                found.push(Dependency {
                    service: service.to_owned(),
                    condition: Condition::Started,
                    required: true,
                    restart,
                });
            }
        }
        found
    }

    /// Returns the services whose namespaces or volumes its containers share.
    #[must_use]
    pub fn shared_with(&self) -> Vec<&str> {
        self.namespace_owners().chain(self.volume_owners()).collect()
    }

    pub(crate) fn namespace_owners(&self) -> impl Iterator<Item = &str> {
        ["network_mode", "ipc", "pid"]
            .into_iter()
            .filter_map(|field| self.text(field)?.strip_prefix("service:"))
    }

    fn volume_owners(&self) -> impl Iterator<Item = &str> {
        let entries = self.items("volumes_from").iter().filter_map(Node::as_str);
        entries
            .filter(|entry| !entry.starts_with("container:"))
            .filter_map(|entry| entry.split(':').next())
    }

    /// Returns the services whose images are additional contexts of its build.
    #[must_use]
    pub fn build_dependencies(&self) -> Vec<String> {
        let contexts = self.pairs("build.additional_contexts").into_values();
        contexts.filter_map(|context| context.strip_prefix("service:").map(str::to_owned)).collect()
    }

    /// Returns the keys that it uses of `networks`, `volumes`, `secrets` or `configs`, each with
    /// the node that refers to it.
    #[must_use]
    pub fn references(&self, section: &str) -> Vec<(&str, &Node)> {
        if section == "networks" {
            let networks = self.at(section).map(Node::entries).unwrap_or_default();
            return networks.iter().map(|(key, node)| (key.as_str(), node)).collect();
        }
        let items = self.items(section).iter().chain(self.items(&format!("build.{section}")));
        items
            .filter(|item| {
                section != "volumes" || item.get("type").and_then(Node::as_str) == Some("volume")
            })
            .filter_map(|item| {
                Some((item.get("source")?.as_str().filter(|key| !key.is_empty())?, item))
            })
            .collect()
    }

    /// Reports whether it uses an entry of a top-level section.
    #[must_use]
    pub fn uses(&self, section: &str, key: &str) -> bool {
        self.references(section).iter().any(|(used, _)| *used == key)
    }

    /// Returns a duration field.
    #[must_use]
    pub fn duration(&self, path: &str) -> Option<Duration> {
        parse_duration(self.text(path)?)
    }

    /// Returns the age at which a periodic `pull_policy` pulls the image again.
    #[must_use]
    pub fn refresh_interval(&self) -> Option<Duration> {
        match self.text("pull_policy")? {
            "daily" => parse_duration("1d"),
            "weekly" => parse_duration("1w"),
            "refresh" => self.duration("pull_refresh_after"),
            policy => parse_duration(policy.strip_prefix("every_")?),
        }
    }
}

impl Dependency {
    /// Reports whether there is at least one dependency, and none is required. The service that they
    /// point to may then fail.
    pub fn are_optional(all: impl Iterator<Item = Self>) -> bool {
        let mut dependencies = all.peekable();
        dependencies.peek().is_some() && dependencies.all(|dependency| !dependency.required)
    }
}
