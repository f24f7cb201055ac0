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

mod binds;
mod certificate;
mod claims;
mod container;
mod copies;
mod deploy;
mod egress;
mod fields;
mod files;
mod grants;
mod ingress;
mod mounts;
mod networks;
mod node_settings;
mod reachability;
mod reader;
mod recording;
mod schedule;
mod secret_variables;
mod shared_networks;
mod spec;

use std::collections::BTreeMap;

use isopod_compose::jobs::Schedule;
use isopod_compose::{ComposeError, Dependency, Node, Project, Service, Warning, ordered};
use isopod_docker_types::ContainerConfig;
use isopod_kube_types::core::{PersistentVolumeClaim, Secret};
use isopod_kube_workload::{Constraint, Object, Workload, label_value, object_name, objects};
use serde_json::Value;

use crate::spec::{ProjectSpec, ServiceSpec};

pub use binds::DataLocation;
pub use claims::{ANONYMOUS_VOLUME, IMAGE_VOLUMES, VOLUME_NAME};
pub use copies::{COPIES, REPLACED_PATH, claim_of_path};
pub use recording::{Files, Recording};
pub use schedule::{RUN_LABEL, SERVICE_NAME};

/// The label that holds the project's name, on every object.
pub const PROJECT_LABEL: &str = "isopod.io/project";

/// The facts about a cluster and the images that a conversion depends on.
#[derive(Debug, Clone, Default)]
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
    /// They are used for the images that [`Self::image_configs`] lacks.
    pub image_volumes: BTreeMap<String, Vec<String>>,
    /// The project's existing claims, each with the name of its volume if it records one.
    pub claims: BTreeMap<String, Option<String>>,
    /// The `kubernetes.io/hostname` of the node whose engine ran the project before it moved. The
    /// data of its bind mounts is there, whichever machine deploys.
    pub data_node: Option<String>,
    /// Whether updates have the engine's guards: a pod is ready only once its domain's port is open,
    /// and two releases write to one volume only with `x-share-volumes`.
    pub guards_updates: bool,
    /// The project's Secrets with the user's own certificates, by name, if the cluster was asked.
    /// A stored certificate is used if its files are not on this machine.
    pub certificates: Option<BTreeMap<String, Secret>>,
    /// The paths of nodes that hold the project's data already.
    pub data_locations: Vec<DataLocation>,
    /// The directories that claims stand for, each with the name of its claim.
    pub replaced_paths: BTreeMap<std::path::PathBuf, String>,
    /// The source of the files that services mount.
    pub files: Files,
    /// Whether those files were sent from another machine, so that nobody edits them in place.
    pub has_sent_files: bool,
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
    /// Its objects in the order of applying. The last is its Deployment, DaemonSet, Job or
    /// CronJob.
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
    copies::check_target(project, target)?;
    if project.is_rehearsed()? {
        let text = "x-isopod.rehearse needs checkpoints, and a cluster takes none: remove it";
        return Err(isopod_compose::ComposeError::Project(text.into()));
    }
    for service in project.services.values() {
        if service.keeps_wal()? {
            let (name, label) = (&service.name, isopod_compose::KEEP_WAL_LABEL);
            let text = format!(
                "services.{name}: {label} needs checkpoints, and a cluster takes none: remove it"
            );
            return Err(isopod_compose::ComposeError::Project(text));
        }
    }
    let all = ProjectSpec::read(project);
    let image_configs = image_configs(target)?;

    // A cluster can hold external secrets, which the engine cannot.
    let mut checked = project.clone();
    checked.secrets.retain(|key, _| !all.secrets[key].external);
    checked.configs.retain(|key, _| !all.configs[key].external);

    let mut application = Application::default();
    let mut claims = BTreeMap::new();
    for service in ordered(project, &[], false) {
        isopod_compose::check_runnable(&checked, service)?;
        let converter = Converter {
            project,
            all: &all,
            target,
            image_configs: &image_configs,
            service,
            spec: &all.services[&service.name],
            application: &mut application,
            claims: &mut claims,
            stores: Vec::new(),
            unused: Vec::new(),
            needs_local_node: false,
            needs_data_node: false,
            node_of_data: None,
        };
        converter.convert()?;
    }

    let encode = |(name, claim)| (name, Object::from(claim).encode());
    application.claims = claims.into_iter().map(encode).collect();
    let faults = all.faults.iter().map(|(location, fault)| location.omission(&fault.reason()));
    application.warnings.extend(faults);
    Ok(application)
}

/// An image's configuration says where it keeps its data, so one that cannot be read is an error.
fn image_configs(target: &Target) -> Result<BTreeMap<&str, ContainerConfig>> {
    let mut configs = BTreeMap::new();
    for (service, config) in &target.image_configs {
        let config: Option<_> = serde_json::from_value(config.clone()).map_err(|error| {
            ComposeError::Project(format!("cannot read the image of service {service}: {error}"))
        })?;
        configs.insert(service.as_str(), config.unwrap_or_default());
    }
    Ok(configs)
}

/// The state of one service's conversion.
struct Converter<'a> {
    project: &'a Project,
    all: &'a ProjectSpec,
    target: &'a Target,
    image_configs: &'a BTreeMap<&'a str, ContainerConfig>,
    service: &'a Service,
    spec: &'a ServiceSpec,
    application: &'a mut Application,
    /// The claims of all services so far.
    claims: &'a mut BTreeMap<String, PersistentVolumeClaim>,
    /// The Secrets and ConfigMaps of the service's mounts.
    stores: Vec<Object>,
    /// The warnings about fields that never have an effect, with their positions in the file.
    unused: Vec<(usize, Warning)>,
    /// Whether the service uses something that only [`Target::local_node`] has.
    needs_local_node: bool,
    /// Whether the service mounts a path of [`Target::data_node`].
    needs_data_node: bool,
    /// The node of the entry in [`Target::data_locations`] that the service mounts, if any.
    node_of_data: Option<&'a String>,
}

impl<'a> Converter<'a> {
    fn convert(mut self) -> Result<()> {
        let first_warning = self.application.warnings.len();
        self.check_isolation()?;
        self.check_faults()?;
        self.ignore_unconverted();

        let workload = self.workload()?;
        let objects = self.manifests(&workload)?;

        self.report_unused(first_warning);
        let mut dependencies = self.service.dependencies();
        dependencies.retain(|other| self.project.services.contains_key(&other.service));
        let Workload { name, object_name, .. } = workload;
        self.application.services.push(Component { name, object_name, objects, dependencies });
        Ok(())
    }

    /// Returns the service's objects in the order of applying, with its controller last.
    fn manifests(&mut self, workload: &Workload) -> Result<Vec<Value>> {
        let (mut translated, omissions) = objects(workload);
        self.store_secret_variables(&mut translated);
        self.open_to_shared_networks(workload, &mut translated);
        self.open_egress(workload, &mut translated)?;
        for omission in omissions {
            self.omit(omission.field.compose_name(), &omission.reason);
        }

        // These objects do not come from the workload, so they still need its labels.
        let mut supporting = std::mem::take(&mut self.stores);
        supporting.extend(self.ingress_objects(workload, &mut translated)?);
        for object in &mut supporting {
            object.metadata_mut().labels = workload.metadata("").labels;
        }
        self.guard_switch(workload, &mut translated)?;

        let mut manifests =
            Vec::from_iter(supporting.into_iter().chain(translated).map(Object::encode));
        if let Some(schedule) = Schedule::of(self.service)
            && let Some(job) = manifests.last_mut()
        {
            *job = self.cron_job(workload, &schedule, job);
        }
        Ok(manifests)
    }

    fn workload(&mut self) -> Result<Workload> {
        let name = &self.service.name;
        let mut workload = Workload {
            name: name.clone(),
            object_name: object_name(name),
            namespace: self.target.namespace.clone(),
            labels: [(PROJECT_LABEL.to_owned(), label_value(&self.project.name))].into(),
            ..Workload::default()
        };
        self.add_deployment(&mut workload)?;
        self.add_node_settings(&mut workload)?;
        self.add_networks(&mut workload)?;
        self.join_shared_networks(&mut workload);
        workload.container.mounts = self.mounts()?;
        self.add_image_volumes(&mut workload)?;
        self.keep_one_writer(&mut workload);
        if !workload.placement.constraints.is_empty() && self.project.is_replicated()? {
            self.warn(
                "deploy.placement",
                "must admit two nodes with DRBD, or there is no failover",
            );
        }

        if let Some(node) = self.required_node() {
            if self.project.is_replicated()? {
                let reason = "it needs files of this machine, so it could not follow a second copy";
                return Err(self.refusal("volumes", reason));
            }
            workload.placement.constraints.push(Constraint::on_node(node));
        }
        Ok(workload)
    }

    /// Returns the node that the service is pinned to by its mounts or ports, if any.
    fn required_node(&self) -> Option<&'a String> {
        let target = self.target;
        match (self.node_of_data, &target.data_node, &target.local_node) {
            (Some(node), _, _) => Some(node),
            (None, Some(node), _) if self.needs_data_node => Some(node),
            (None, _, Some(node)) if self.needs_local_node => Some(node),
            _ => None,
        }
    }

    /// Puts [`Self::unused`] at a position among the warnings, in the order of the file. A field of
    /// a network or volume is reported once, however many services use the network or volume.
    fn report_unused(&mut self, mut position: usize) {
        self.unused.sort_by_key(|(ordinal, _)| *ordinal);
        for (_, warning) in self.unused.drain(..) {
            if !self.application.warnings.contains(&warning) {
                self.application.warnings.insert(position, warning);
                position += 1;
            }
        }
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

    fn is_global(&self) -> bool {
        self.spec.deployment.deploy.mode == "global"
    }

    /// Returns whether several of its pods may run at once.
    fn has_replicas(&self) -> bool {
        self.service.scale() > 1 || self.is_global()
    }

    fn image_config(&self) -> Option<&'a ContainerConfig> {
        self.image_configs.get(self.service.name.as_str())
    }

    /// Returns the ports that its image exposes, such as `80/tcp`.
    fn image_ports(&self) -> Vec<&'a str> {
        let ports = self.image_config().into_iter().flat_map(|it| it.exposed_ports.keys());
        ports.map(String::as_str).collect()
    }
}
