//! The choices of an `up` on a cluster, read from the command line once.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::time::Duration;

use anyhow::Result;
use isopod_app_checkout::Provenance;
use isopod_client::api::apps::StoredVariables;
use isopod_command::Parsed;
use isopod_compose::{Project, Service};
use isopod_compose_executor::ProjectLookup;
use isopod_kube_client::Query;
use isopod_kube_compose::Target;

use super::{new_target, warn};
use crate::{Address, given_wait_timeout};

/// A request to deploy a compose project.
pub struct UpRequest {
    pub(super) address: Address,
    pub(super) lookup: ProjectLookup,
    pub(super) provenance: Provenance,
    /// The entries of `--scale`.
    pub(super) scale: Vec<String>,
    pub(super) new_volumes: NewVolumes,
    pub(super) wait_timeout: Option<Duration>,
    pub(super) is_dry_run: bool,
    pub(super) removes_orphans: bool,
    pub(super) backs_up: bool,
    pub(super) must_exist: bool,
    /// Whether data may be left behind on the engine without a question.
    pub(super) is_confirmed: bool,
    /// The losses to which the user consents.
    pub(super) accepted: BTreeSet<String>,
    pub(super) builds: bool,
    /// The prefix below which built images are pushed.
    pub(super) registry: Option<String>,
    pub(super) checked_variables: Option<StoredVariables>,
    pub(super) builder: Box<dyn Builder>,
}

/// The IDs of built images, by their names.
pub type Built<'a> = Pin<Box<dyn Future<Output = Result<BTreeMap<String, String>>> + 'a>>;

/// Builds images on the engine from which the cluster gets them.
pub trait Builder {
    /// Builds the images of services.
    fn build<'a>(&'a self, project: &'a Project, services: &'a [&'a Service]) -> Built<'a>;
}

/// The settings of the claims that a project does not have yet.
#[derive(Default)]
pub(crate) struct NewVolumes {
    storage_class: Option<String>,
    size: Option<String>,
}

impl UpRequest {
    /// Reads the flags of `up`.
    pub fn new(
        address: Address,
        flags: &Parsed,
        provenance: Provenance,
        builder: Box<dyn Builder>,
    ) -> Self {
        if flags.given("acme-server") {
            warn("--acme-server has no effect on a cluster: set acme-server in each server.yaml");
        }

        let plain = Self::plain(address, flags, builder);
        Self {
            lookup: ProjectLookup {
                shell: provenance.upload().map(|it| it.shell.clone()),
                ..plain.lookup
            },
            provenance,
            scale: flags.list("scale").to_vec(),
            is_dry_run: flags.on("dry-run"),
            removes_orphans: flags.on("remove-orphans"),
            backs_up: flags.on("backup"),
            must_exist: flags.on("existing"),
            accepted: flags.list("accept").iter().cloned().collect(),
            builds: !flags.on("no-build"),
            registry: flags.get("registry").map(str::to_owned),
            ..plain
        }
    }

    /// Returns an `up` of a checkout, with those of its flags that `move` has too.
    pub(crate) fn plain(address: Address, flags: &Parsed, builder: Box<dyn Builder>) -> Self {
        Self {
            address,
            lookup: lookup(flags),
            provenance: Provenance::Checkout,
            scale: Vec::new(),
            new_volumes: NewVolumes::from_flags(flags),
            wait_timeout: given_wait_timeout(flags),
            is_dry_run: false,
            removes_orphans: false,
            backs_up: false,
            must_exist: true,
            is_confirmed: flags.on("yes"),
            accepted: BTreeSet::new(),
            builds: true,
            registry: None,
            checked_variables: None,
            builder,
        }
    }

    /// Reports whether the project's files come from another machine than the server.
    pub(super) fn has_sent_files(&self) -> Result<bool> {
        Ok(self.address.ssh_host()?.is_some() || !matches!(self.provenance, Provenance::Checkout))
    }

    /// Makes the deployment fail if its variables are no longer those with which it was checked.
    #[must_use]
    pub fn checked_with(self, variables: Option<&StoredVariables>) -> Self {
        Self { checked_variables: variables.cloned(), ..self }
    }
}

impl NewVolumes {
    pub(crate) fn from_flags(flags: &Parsed) -> Self {
        Self {
            storage_class: flags.get("storage-class").map(str::to_owned),
            size: flags.get("volume-size").map(str::to_owned),
        }
    }

    /// Returns the value of `--volume-size`, if the user has passed that flag.
    pub(super) fn chosen_size(&self) -> Option<&str> {
        self.size.as_deref()
    }

    /// Returns the target of a conversion with these settings.
    pub(crate) fn target(&self, query: &Query) -> Target {
        let mut target = new_target(query);
        target.storage_class.clone_from(&self.storage_class);
        if let Some(size) = &self.size {
            target.volume_size.clone_from(size);
        }
        target
    }
}

/// Reads the flags and operands that select a project's files and services.
pub(crate) fn lookup(flags: &Parsed) -> ProjectLookup {
    ProjectLookup {
        files: flags.list("file").to_vec(),
        project_directory: flags.get("project-directory").map(str::to_owned),
        name: flags.get("project-name").map(str::to_owned),
        profiles: flags.list("profile").to_vec(),
        env_files: flags.list("env-file").to_vec(),
        operands: flags.operands.clone(),
        ..ProjectLookup::default()
    }
}
