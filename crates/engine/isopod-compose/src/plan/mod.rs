//! Plans as data: the steps from the observed state of a project to the declared one. Pure.

mod lifecycle;
mod up;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use isopod_base::Digest;

use crate::error::{ComposeError, Result};
use crate::node::Node;
use crate::project::{Condition, Project, Service};

pub use lifecycle::{down, down_services, restart, start, stop};
pub use up::{reconcile, up};

/// Labels by which compose knows its own; docker compose's, so that both see the same projects.
pub mod labels {
    /// The project.
    pub const PROJECT: &str = "com.docker.compose.project";
    /// The service.
    pub const SERVICE: &str = "com.docker.compose.service";
    /// The container's number within its service, from 1.
    pub const NUMBER: &str = "com.docker.compose.container-number";
    /// Whether it was run by hand.
    pub const ONE_OFF: &str = "com.docker.compose.oneoff";
    /// The kind of hook that a short-lived container runs.
    pub const HOOK: &str = "com.docker.compose.hook";
    /// Hash of the service's configuration.
    pub const CONFIG_HASH: &str = "com.docker.compose.config-hash";
    /// Id of the image.
    pub const IMAGE: &str = "com.docker.compose.image";
    /// Files that the project was read from.
    pub const CONFIG_FILES: &str = "com.docker.compose.project.config_files";
    /// Directory of the project.
    pub const WORKING_DIR: &str = "com.docker.compose.project.working_dir";
    /// Services that this one waits for.
    pub const DEPENDS_ON: &str = "com.docker.compose.depends_on";
    /// A network's name in the file.
    pub const NETWORK: &str = "com.docker.compose.network";
    /// A volume's name in the file.
    pub const VOLUME: &str = "com.docker.compose.volume";
    /// Hash of a network's definition. docker compose hashes differently, so the label is ours.
    pub const DEFINITION_HASH: &str = "io.isopod.compose.definition-hash";
    /// The version of the tool that made it.
    pub const VERSION: &str = "com.docker.compose.version";
}

/// The reason of a [`Step::Remove`] for a surplus replica, whose requests may finish first.
pub const SCALED_DOWN: &str = "the service is scaled down";

/// A container of the project that is there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedContainer {
    /// Id.
    pub id: String,
    /// Name.
    pub name: String,
    /// Service, by its label.
    pub service: String,
    /// Number, by its label.
    pub number: u32,
    /// Hash of the configuration that it was made from.
    pub config_hash: String,
    /// Id of its image.
    pub image: String,
    /// Whether it runs, or its schedule is active.
    pub running: bool,
    /// Whether it ended with status 0.
    pub completed: bool,
}

/// A project's existing objects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observed {
    /// Its containers.
    pub containers: Vec<ObservedContainer>,
    /// Names of networks: the project's own, and external ones.
    pub networks: BTreeSet<String>,
    /// Names of volumes, likewise.
    pub volumes: BTreeSet<String>,
    /// Ids of the services' images, as far as they are here.
    pub images: BTreeMap<String, String>,
}

impl Observed {
    /// Returns the containers of a service.
    pub fn of<'a>(&'a self, service: &Service) -> impl Iterator<Item = &'a ObservedContainer> {
        self.containers.iter().filter(|container| container.service == service.name)
    }

    /// Returns the containers whose service is not in the project.
    pub fn orphans<'a>(&'a self, project: &Project) -> impl Iterator<Item = &'a ObservedContainer> {
        self.containers.iter().filter(|container| project.service(&container.service).is_none())
    }
}

/// Differences between definitions and existing objects that the configuration hash does not show.
#[derive(Debug, Clone, Default)]
pub struct Drift {
    /// Keys of the networks to replace. Their containers are stopped meanwhile.
    pub networks: BTreeSet<String>,
    /// Keys of the volumes to replace, which deletes their data.
    pub volumes: BTreeSet<String>,
    /// Ids of the containers to recreate, with the reason.
    pub containers: BTreeMap<String, &'static str>,
}

/// Options for bringing a project up.
#[derive(Debug, Clone, Default)]
pub struct UpOptions {
    /// Services to bring up, with what they wait for; all, if none is named.
    pub services: Vec<String>,
    /// Numbers of containers that go before the files'.
    pub scale: BTreeMap<String, u32>,
    /// Recreate containers although nothing differs.
    pub force_recreate: bool,
    /// Keep containers although something differs.
    pub no_recreate: bool,
    /// Remove containers of services that the files do not have.
    pub remove_orphans: bool,
    /// Leave out what the named services wait for.
    pub no_deps: bool,
    /// Make the containers, and start none.
    pub no_start: bool,
    /// Wait until everything runs, or is healthy.
    pub wait: bool,
    /// Only make ready for containers of the named services, which somebody else makes: networks,
    /// volumes and what they wait for.
    pub prepare: bool,
}

/// Something to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Make a network; its name in the file, and its own.
    CreateNetwork(String, String),
    /// Make a volume.
    CreateVolume(String, String),
    /// Make a container of a service.
    Create {
        /// Service.
        service: String,
        /// Number.
        number: u32,
        /// Name.
        name: String,
    },
    /// Put another container in the place of one.
    Recreate {
        /// Service.
        service: String,
        /// Number.
        number: u32,
        /// Name of the new container.
        name: String,
        /// The old one.
        id: String,
        /// The reason, as shown to the user.
        why: &'static str,
    },
    /// Start the container of that name, or resume its schedule.
    Start(String),
    /// Stop and start it.
    Restart(String),
    /// Wait for all containers of a service.
    Wait {
        /// Service.
        service: String,
        /// Names of its containers.
        containers: Vec<String>,
        /// Until when.
        condition: Condition,
    },
    /// Stop a container.
    Stop(String),
    /// Stop and remove a container.
    Remove {
        /// Name.
        name: String,
        /// The reason, as shown to the user.
        why: &'static str,
    },
    /// Remove a network.
    RemoveNetwork(String),
    /// Remove a volume.
    RemoveVolume(String),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateNetwork(_, name) => write!(f, "create network {name}"),
            Self::CreateVolume(_, name) => write!(f, "create volume {name}"),
            Self::Create { name, .. } => write!(f, "create container {name}"),
            Self::Recreate { name, why, .. } => write!(f, "recreate container {name}: {why}"),
            Self::Start(name) => write!(f, "start {name}"),
            Self::Restart(name) => write!(f, "restart {name}"),
            Self::Wait { service, condition, .. } => {
                let until = match condition {
                    Condition::Started => "running",
                    Condition::Healthy => "healthy",
                    Condition::Completed => "completed",
                };
                write!(f, "wait until {service} is {until}")
            }
            Self::Stop(name) => write!(f, "stop {name}"),
            Self::Remove { name, why: "" } => write!(f, "remove container {name}"),
            Self::Remove { name, why } => write!(f, "remove container {name}: {why}"),
            Self::RemoveNetwork(name) => write!(f, "remove network {name}"),
            Self::RemoveVolume(name) => write!(f, "remove volume {name}"),
        }
    }
}

/// Steps, each with those that must be done before it. Those come earlier in the list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// The steps.
    pub steps: Vec<(Step, Vec<usize>)>,
}

impl Plan {
    /// Whether there is nothing to change. Waiting changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.steps.iter().all(|(step, _)| matches!(step, Step::Wait { .. }))
    }

    fn add(&mut self, step: Step, after: impl IntoIterator<Item = usize>) -> usize {
        let after: BTreeSet<usize> = after.into_iter().collect();
        self.steps.push((step, after.into_iter().collect()));
        self.steps.len() - 1
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (step, after)) in self.steps.iter().enumerate() {
            write!(f, "{:>3}  {step}", index + 1)?;
            if !after.is_empty() {
                let after: Vec<String> = after.iter().map(|step| (step + 1).to_string()).collect();
                write!(f, "  (after {})", after.join(", "))?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

/// The hash of a service's configuration, without what its containers do not depend on.
#[must_use]
pub fn config_hash(project: &Project, service: &Service) -> String {
    let mut node = service.node.clone();
    for field in ["build", "depends_on", "develop", "profiles", "pull_policy", "scale", "attach"] {
        node.remove(field);
    }
    if let Some(mut deploy) = node.remove("deploy") {
        deploy.remove("replicas");
        deploy.remove("mode");
        if !deploy.entries().is_empty() {
            node.set("deploy", deploy);
        }
    }
    // What stands behind the names that it uses counts too.
    let mut behind = Vec::new();
    for (field, all) in [("secrets", &project.secrets), ("configs", &project.configs)] {
        for grant in service.at(field).map(Node::items).unwrap_or_default() {
            let name = grant.get("source").and_then(Node::as_str).unwrap_or_default();
            behind.extend(all.get(name).map(Node::to_json));
        }
    }
    let mut names = Vec::new();
    for name in service.at("networks").map(Node::entries).unwrap_or_default() {
        names.extend(project.networks.get(&name.0).and_then(|network| network.get("name")));
    }
    let names: Vec<serde_json::Value> = names.into_iter().map(Node::to_json).collect();
    let whole = serde_json::json!([node.to_json(), behind, names]);
    Digest::sha256(whole.to_string().as_bytes()).hex().to_owned()
}

/// The name of a service's container.
#[must_use]
pub fn container_name(project: &Project, service: &Service, number: u32) -> String {
    // Projects from the time of docker-compose 1 reach their containers by its names.
    let compatibility = project.environment.get("COMPOSE_COMPATIBILITY");
    let separator = if compatibility.is_some_and(|it| crate::is_true(it)) { '_' } else { '-' };
    match service.text("container_name") {
        Some(name) => name.to_owned(),
        None => format!("{}{separator}{}{separator}{number}", project.name, service.name),
    }
}

/// The service that a container of that name belongs to: the inverse of [`container_name`].
#[must_use]
pub fn service_of<'a>(project: &'a Project, container: &str) -> Option<&'a Service> {
    project.services.values().find(|service| match service.text("container_name") {
        Some(name) => name == container,
        None => container
            .rsplit_once(['-', '_'])
            .filter(|(_, number)| number.parse::<u32>().is_ok())
            .and_then(|(rest, _)| {
                rest.strip_prefix(project.name.as_str())?.strip_prefix(['-', '_'])
            })
            .is_some_and(|name| name == service.name),
    })
}

/// Services in the order in which they are started, those that are named and what they need.
#[must_use]
pub fn ordered<'a>(project: &'a Project, named: &[String], no_deps: bool) -> Vec<&'a Service> {
    let mut selected: BTreeSet<&str> = BTreeSet::new();
    let mut pending: Vec<&str> = match named {
        [] => project.services.keys().map(String::as_str).collect(),
        named => named.iter().map(String::as_str).collect(),
    };
    while let Some(name) = pending.pop() {
        let Some((name, service)) = project.services.get_key_value(name) else { continue };
        if selected.insert(name) && !no_deps {
            for dependency in service.dependencies() {
                if let Some((name, _)) = project.services.get_key_value(&dependency.service) {
                    pending.push(name);
                }
            }
        }
    }
    let mut blockers: BTreeMap<&str, usize> = BTreeMap::new();
    let mut dependents: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for name in &selected {
        for dependency in project.services[*name].dependencies() {
            if selected.contains(dependency.service.as_str()) {
                *blockers.entry(name).or_default() += 1;
                dependents.entry(dependency.service).or_default().push(name);
            }
        }
    }
    // Services in a cycle never become ready. Loading rejects such a project.
    let mut ready: BTreeSet<&str> =
        selected.into_iter().filter(|name| !blockers.contains_key(name)).collect();
    let mut out = Vec::new();
    while let Some(name) = ready.pop_first() {
        out.push(&project.services[name]);
        for dependent in dependents.remove(name).unwrap_or_default() {
            if *blockers.entry(dependent).and_modify(|count| *count -= 1).or_default() == 0 {
                ready.insert(dependent);
            }
        }
    }
    out
}

/// Returns the services with a `build` section, each after those that it uses as a context.
pub fn build_order<'a>(project: &'a Project, services: &[&'a Service]) -> Result<Vec<&'a Service>> {
    let mut pending: Vec<&Service> =
        services.iter().copied().filter(|service| service.at("build").is_some()).collect();
    let mut index = 0;
    while let Some(service) = pending.get(index) {
        let contexts = service.build_dependencies();
        for other in contexts.iter().filter_map(|name| project.service(name)) {
            if !pending.iter().any(|known| known.name == other.name) {
                pending.push(other);
            }
        }
        index += 1;
    }
    let mut out = Vec::new();
    while let Some(first) = pending.first() {
        let blocked = |service: &Service| {
            service
                .build_dependencies()
                .iter()
                .any(|name| pending.iter().any(|other| other.name == *name))
        };
        let Some(next) = pending.iter().position(|service| !blocked(service)) else {
            let field = format!("services.{}.build.additional_contexts", first.name);
            return Err(ComposeError::field(&first.node.place, &field, "dependency cycle"));
        };
        out.push(pending.remove(next));
    }
    Ok(out)
}
