//! Converts a compose project into Kubernetes objects.
//!
//! It reads the files that services mount, and talks to neither an engine nor a cluster. The
//! objects come from `isopod-kube-workload`; `isopod up --cluster` applies them.
//!
//! ```
//! use isopod_compose::{LoadOptions, Project};
//! use isopod_kube_compose::{Target, convert};
//!
//! let project = Project::empty(&LoadOptions::default());
//! let application = convert(&project, &Target::new("shop"))?;
//! assert!(application.services.is_empty());
//! # Ok::<(), isopod_compose::ComposeError>(())
//! ```

mod claims;
mod container;
mod deploy;
mod fields;
mod files;
mod ingress;
mod mounts;
mod networks;

use std::collections::BTreeMap;

use isopod_compose::{ComposeError, Dependency, Node, Project, Service, Warning, ordered};
use isopod_kube_workload::{Constraint, Workload, label_value, object_name, translate};
use serde_json::Value;

#[doc(hidden)]
pub use claims::{ANONYMOUS_VOLUME, IMAGE_VOLUMES, VOLUME_NAME};

/// The label that holds the project's name, on every object.
pub const PROJECT_LABEL: &str = "isopod.io/project";

/// The facts about a cluster and the images that a conversion depends on.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Target {
    /// The namespace of the objects.
    pub namespace: String,
    /// The `kubernetes.io/hostname` of the node that has the project's files, if any.
    pub local_node: Option<String>,
    /// The size of new claims.
    pub volume_size: String,
    /// The storage class of new claims, if not the default.
    pub storage_class: Option<String>,
    /// Images by service, in place of those that the project names.
    pub images: BTreeMap<String, String>,
    /// The `Config` of each service's image as the Engine API has it, where it is known.
    pub image_configs: BTreeMap<String, Value>,
    /// The `VOLUME`s that the images had at the last deployment, by [`Component::object_name`].
    /// They count where the configuration is not known.
    pub image_volumes: BTreeMap<String, Vec<String>>,
    /// The project's existing claims, each with the name of its volume if it records one.
    pub claims: BTreeMap<String, Option<String>>,
}

impl Target {
    /// Returns a target about which only the namespace is known.
    #[must_use]
    pub fn new(namespace: &str) -> Self {
        Self { namespace: namespace.to_owned(), volume_size: "10Gi".to_owned(), ..Self::default() }
    }
}

/// A project as Kubernetes objects.
#[derive(Debug, Default)]
pub struct Application {
    /// The claims of its volumes, by name.
    pub claims: BTreeMap<String, Value>,
    /// The services, each after those that it depends on.
    pub services: Vec<Component>,
    /// The kind and name of each `external` object, which must exist.
    pub external: Vec<(&'static str, String)>,
    /// The fields that do not carry over, or only with a difference.
    pub warnings: Vec<Warning>,
}

/// The objects of one service.
#[derive(Debug)]
pub struct Component {
    /// The service's name.
    pub name: String,
    /// The value of `WORKLOAD_LABEL` on its objects.
    pub object_name: String,
    /// Its objects in the order of applying. The last is its Deployment, DaemonSet or Job.
    pub objects: Vec<Value>,
    /// The services that it waits for.
    pub dependencies: Vec<Dependency>,
}

type Result<T> = std::result::Result<T, ComposeError>;

/// Converts the enabled services of a project.
///
/// # Errors
/// A service cannot run without a field that does not carry over, or a file cannot be read.
pub fn convert(project: &Project, target: &Target) -> Result<Application> {
    // A cluster can hold external secrets, which the engine cannot.
    let mut checked = project.clone();
    for section in [&mut checked.secrets, &mut checked.configs] {
        section.retain(|_, node| !is_on(node, "external"));
    }
    let mut application = Application::default();
    for service in ordered(project, &[], false) {
        isopod_compose::check_runnable(&checked, service)?;
        let application = &mut application;
        Converter {
            project,
            target,
            service,
            application,
            stores: Vec::new(),
            needs_local_node: false,
        }
        .convert()?;
    }
    Ok(application)
}

/// The state of one service's conversion.
struct Converter<'a> {
    project: &'a Project,
    target: &'a Target,
    service: &'a Service,
    application: &'a mut Application,
    /// The Secrets and ConfigMaps of its mounts.
    stores: Vec<Value>,
    /// Whether it uses something that only [`Target::local_node`] has.
    needs_local_node: bool,
}

impl Converter<'_> {
    fn convert(mut self) -> Result<()> {
        self.check_fields()?;
        let name = &self.service.name;
        let mut workload = Workload {
            name: name.clone(),
            object_name: object_name(name),
            namespace: self.target.namespace.clone(),
            labels: [(PROJECT_LABEL.to_owned(), label_value(&self.project.name))].into(),
            annotations: self.annotations(&["deploy.labels"]),
            pod_annotations: self.annotations(&["labels", "annotations"]),
            container: self.container(),
            ..Workload::default()
        };
        self.add_deploy(&mut workload)?;
        self.add_networks(&mut workload);
        workload.container.mounts = self.mounts()?;
        self.add_image_volumes(&mut workload);
        if let Some(node) = self.target.local_node.as_ref().filter(|_| self.needs_local_node) {
            workload.placement.constraints.push(Constraint::on_node(node));
        }
        let translation = translate(&workload);
        for omission in translation.omissions {
            self.omit(omission.field.compose_name(), &omission.reason);
        }
        let served = self.ingress_objects(&workload)?;
        let mut objects = self.stores;
        objects.extend(served);
        for object in &mut objects {
            object["metadata"]["labels"] = translation.objects[0]["metadata"]["labels"].clone();
        }
        objects.extend(translation.objects);
        let mut dependencies = self.service.dependencies();
        dependencies.retain(|other| self.project.services.contains_key(&other.service));
        let Workload { name, object_name, .. } = workload;
        self.application.services.push(Component { name, object_name, objects, dependencies });
        Ok(())
    }

    /// Returns the node of a field, or of the nearest one above it that exists.
    fn nearest(&self, field: &str) -> &Node {
        let mut node = &self.service.node;
        for part in field.split('.') {
            let (name, index) = part.split_once('[').unwrap_or((part, ""));
            let index = index.trim_end_matches(']').parse::<usize>().ok();
            let Some(child) = node.get(name) else { break };
            node = index.and_then(|index| child.items().get(index)).unwrap_or(child);
        }
        node
    }

    /// Reports a field that has no effect on the cluster.
    fn omit(&mut self, field: &str, reason: &str) {
        self.warn(field, &format!("does not carry over: {reason}"));
    }

    fn warn(&mut self, field: &str, text: &str) {
        let message = format!("services.{}.{field} {text}", self.service.name);
        let place = Some(self.nearest(field).place.clone());
        self.application.warnings.push(Warning { place, message });
    }

    /// Returns the error for a field without which the service cannot run.
    fn refusal(&self, field: &str, reason: &str) -> ComposeError {
        ComposeError::Field {
            place: self.nearest(field).place.clone(),
            field: format!("services.{}.{field}", self.service.name),
            reason: format!("cannot run on a cluster: {reason}"),
        }
    }

    fn text(&self, field: &str) -> String {
        text(&self.service.node, field).to_owned()
    }

    fn is_on(&self, field: &str) -> bool {
        is_on(&self.service.node, field)
    }

    /// Returns a count or size. Fields that the loader leaves untyped may hold it as a string.
    fn number<T: TryFrom<i64>>(&self, field: &str) -> Option<T> {
        let node = self.service.at(field)?;
        T::try_from(node.as_int().or_else(|| node.as_str()?.parse().ok())?).ok()
    }
}

fn text<'a>(node: &'a Node, field: &str) -> &'a str {
    node.at(field).and_then(Node::as_str).unwrap_or_default()
}

fn is_on(node: &Node, field: &str) -> bool {
    node.at(field).and_then(Node::as_bool) == Some(true)
}
