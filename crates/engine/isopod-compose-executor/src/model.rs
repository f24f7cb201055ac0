//! A resolved project as data, which a server can store and run without the project's files.
//!
//! Each service carries the networks, volumes, secrets and configs that it names. A model can
//! therefore mix services of different releases, as an engine does after `up SERVICE`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use isopod_compose::{Kind, LoadOptions, Node, Place, Project, Service, Tag, config_hash};
use serde::{Deserialize, Serialize};

use crate::copies;
use crate::observe::text;

/// The variables that planning and container creation read, besides those of secrets and configs.
const SETTINGS: [&str; 3] =
    ["COMPOSE_COMPATIBILITY", "COMPOSE_IGNORE_ORPHANS", "DOCKER_DEFAULT_PLATFORM"];

/// A resolved project. It holds the values of secrets that come from variables.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Model {
    /// The project's directory on the client's machine.
    pub directory: PathBuf,
    /// The compose files there.
    pub files: Vec<PathBuf>,
    /// The variables that secrets, configs and settings take their values from.
    pub variables: BTreeMap<String, String>,
    /// See [`Executor::default_environment`](crate::Executor::default_environment).
    pub default_environment: Vec<String>,
    /// The services, by name.
    pub services: BTreeMap<String, ServiceModel>,
    /// In the check before a release: the services whose images are about to get their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub planned_builds: Vec<String>,
}

/// One service of a [`Model`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceModel {
    /// The image's name.
    pub image: String,
    /// The image's ID. It is empty for a service that is not about to run.
    pub image_id: String,
    /// The IDs of the images that it mounts, by their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub mounted_images: BTreeMap<String, String>,
    /// The hash that its containers have as a label.
    pub config_hash: String,
    /// Whether an active profile has it.
    pub is_enabled: bool,
    definition: StoredNode,
    networks: BTreeMap<String, StoredNode>,
    volumes: BTreeMap<String, StoredNode>,
    secrets: BTreeMap<String, StoredNode>,
    configs: BTreeMap<String, StoredNode>,
}

impl Model {
    /// Describes a project. No image has an ID yet.
    #[must_use]
    pub fn of(project: &Project) -> Self {
        let all = project.services.values().chain(project.disabled.values());
        let services =
            all.map(|service| (service.name.clone(), ServiceModel::of(project, service)));
        let mut model = Self {
            directory: project.directory.clone(),
            files: project.files.clone(),
            services: services.collect(),
            ..Self::default()
        };

        let mut names = model.needed_variables();
        names.extend(SETTINGS.map(str::to_owned));
        let values = project.environment.iter().filter(|(name, _)| names.contains(*name));
        model.variables = values.map(|(name, value)| (name.clone(), value.clone())).collect();
        model
    }

    /// Returns the project. Where services disagree about a network or a volume, those in
    /// `preferred` decide.
    #[must_use]
    pub fn project(&self, name: &str, preferred: &[String]) -> Project {
        let mut project = Project::empty(&LoadOptions {
            name: Some(name.to_owned()),
            directory: self.directory.clone(),
            files: self.files.clone(),
            ..LoadOptions::default()
        });
        project.environment = self.variables.clone();

        // The preferred services come last, so their definitions overwrite the others.
        let mut services = Vec::from_iter(&self.services);
        services.sort_by_key(|(name, _)| preferred.contains(name));
        for (name, model) in services {
            project.networks.extend(load_all(&model.networks));
            project.volumes.extend(load_all(&model.volumes));
            project.secrets.extend(load_all(&model.secrets));
            project.configs.extend(load_all(&model.configs));

            let service = Service { name: name.clone(), node: model.definition.load() };
            let all = if model.is_enabled { &mut project.services } else { &mut project.disabled };
            all.insert(name.clone(), service);
        }
        project
    }

    /// Returns the names of the variables that secrets and configs take their values from.
    #[must_use]
    pub fn needed_variables(&self) -> BTreeSet<String> {
        self.services.values().flat_map(ServiceModel::needed_variables).collect()
    }

    /// Returns the volumes that hold copies of the project's files.
    #[must_use]
    pub fn copies(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for service in self.services.values() {
            let definition = service.definition.load();
            let mounts = definition.get("volumes").map(Node::items).unwrap_or_default();
            let users = mounts.iter().cloned().chain(service.grants());
            names.extend(users.filter_map(|node| copies::name_in(&node).map(str::to_owned)));
        }
        names
    }
}

/// A [`Model`] with the networks and volumes that no service uses, which `down` may have to remove.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WholeModel {
    /// The services.
    pub model: Model,
    networks: BTreeMap<String, StoredNode>,
    volumes: BTreeMap<String, StoredNode>,
}

impl WholeModel {
    /// Describes a project.
    #[must_use]
    pub fn of(project: &Project) -> Self {
        let store = |all: &BTreeMap<String, Node>| {
            all.iter().map(|(key, node)| (key.clone(), StoredNode::of(node, None))).collect()
        };
        let model = Model::of(project);
        Self { model, networks: store(&project.networks), volumes: store(&project.volumes) }
    }

    /// Returns the project.
    #[must_use]
    pub fn project(&self, name: &str) -> Project {
        let mut project = self.model.project(name, &[]);
        project.networks.extend(load_all(&self.networks));
        project.volumes.extend(load_all(&self.volumes));
        project
    }
}

impl ServiceModel {
    /// Describes a service of a project. Its image has no ID yet.
    #[must_use]
    pub fn of(project: &Project, service: &Service) -> Self {
        // Build arguments and build secrets stay with the client, which has built the image.
        let mut service = service.clone();
        if let Kind::Map(fields) = &mut service.node.kind {
            fields.retain(|(field, _)| !matches!(field.as_str(), "build" | "develop"));
        }
        let used = |section: &str, all: &BTreeMap<String, Node>| {
            let entries = all.iter().filter(|(key, _)| service.uses(section, key));
            entries.map(|(key, node)| (key.clone(), StoredNode::of(node, None))).collect()
        };

        Self {
            image: project.image_of(&service),
            image_id: String::new(),
            mounted_images: BTreeMap::new(),
            config_hash: config_hash(project, &service),
            is_enabled: project.services.contains_key(&service.name),
            definition: StoredNode::of(&service.node, None),
            networks: used("networks", &project.networks),
            volumes: used("volumes", &project.volumes),
            secrets: used("secrets", &project.secrets),
            configs: used("configs", &project.configs),
        }
    }

    /// Returns the names of the variables that its secrets and configs take their values from.
    pub fn needed_variables(&self) -> impl Iterator<Item = String> {
        self.grants().map(|node| text(&node, "environment")).filter(|name| !name.is_empty())
    }

    /// Returns the definitions of its secrets and configs.
    fn grants(&self) -> impl Iterator<Item = Node> {
        self.secrets.values().chain(self.configs.values()).map(StoredNode::load)
    }
}

fn load_all(all: &BTreeMap<String, StoredNode>) -> impl Iterator<Item = (String, Node)> {
    all.iter().map(|(key, node)| (key.clone(), node.load()))
}

/// A [`Node`] with its place, for errors, and with the order of its fields, on which the order of
/// a container's networks depends.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct StoredNode {
    /// Absent if it is the parent's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    file: Option<String>,
    line: usize,
    value: StoredValue,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum StoredValue {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(String),
    List(Vec<StoredNode>),
    Map(Vec<(String, StoredNode)>),
}

impl StoredNode {
    fn of(node: &Node, parent_file: Option<&str>) -> Self {
        let file = &*node.place.file;
        let child = |child: &Node| Self::of(child, Some(file));
        let value = match &node.kind {
            Kind::Null => StoredValue::Null,
            Kind::Bool(value) => StoredValue::Bool(*value),
            Kind::Int(number) => StoredValue::Int(*number),
            Kind::Float(number) => StoredValue::Float(*number),
            Kind::Text(text) => StoredValue::Text(text.clone()),
            Kind::List(items) => StoredValue::List(items.iter().map(child).collect()),
            Kind::Map(fields) => {
                StoredValue::Map(fields.iter().map(|(key, it)| (key.clone(), child(it))).collect())
            }
        };

        let file = (parent_file != Some(file)).then(|| file.to_owned());
        Self { file, line: node.place.line, value }
    }

    fn load(&self) -> Node {
        self.load_in(&Arc::from(""))
    }

    fn load_in(&self, parent_file: &Arc<str>) -> Node {
        let file = self.file.as_deref().map_or_else(|| Arc::clone(parent_file), Arc::from);
        let child = |child: &Self| child.load_in(&file);
        let kind = match &self.value {
            StoredValue::Null => Kind::Null,
            StoredValue::Bool(value) => Kind::Bool(*value),
            StoredValue::Int(number) => Kind::Int(*number),
            StoredValue::Float(number) => Kind::Float(*number),
            StoredValue::Text(text) => Kind::Text(text.clone()),
            StoredValue::List(items) => Kind::List(items.iter().map(child).collect()),
            StoredValue::Map(fields) => {
                Kind::Map(fields.iter().map(|(key, it)| (key.clone(), child(it))).collect())
            }
        };
        Node { kind, place: Place { file, line: self.line }, tag: Tag::None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ProjectLookup, find_project};

    #[test]
    fn a_stored_project_keeps_its_hashes_and_places_but_no_needless_secret() {
        let directory = tempfile::tempdir().expect("a directory");
        let compose = "name: shop\nservices:\n  web:\n    build: {context: ., args: {A: hidden}}\n    \
            networks: [zeta, alpha]\n    cpus: 0.5\n    secrets: [key]\n  \
            tool: {image: a, profiles: [tools]}\n\
            networks: {zeta: {}, alpha: {}}\nsecrets: {key: {environment: KEY}}\n";
        std::fs::write(directory.path().join("compose.yaml"), compose).expect("a file");
        std::fs::write(directory.path().join(".env"), "KEY=used\nOTHER=hidden\n").expect("a file");
        let operands = vec![directory.path().display().to_string()];
        let lookup = ProjectLookup { operands, ..ProjectLookup::default() };
        let before = find_project(&lookup).expect("a project").project;

        let text = serde_json::to_string(&Model::of(&before)).expect("JSON");
        let after = serde_json::from_str::<Model>(&text).expect("a model").project("shop", &[]);

        assert!(!text.contains("hidden"), "{text}");
        assert_eq!(after.environment["KEY"], "used");
        assert_eq!(Vec::from_iter(after.disabled.keys()), ["tool"]);
        let [old, new] = [&before, &after].map(|project| &project.services["web"]);
        assert_eq!(config_hash(&after, new), config_hash(&before, old));
        assert_eq!(after.image_of(new), "shop-web");
        assert_eq!(new.at("cpus").expect("a field").place.to_string(), "compose.yaml:6");
    }
}
