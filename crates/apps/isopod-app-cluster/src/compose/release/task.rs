//! The work of an open transaction. It is stored with the record, so any driver can continue it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use isopod_compose::{Condition, Dependency};
use isopod_kube_client::Client;
use isopod_kube_compose::{Application, Component};
use serde::{Deserialize, Serialize};

use super::super::history::Services;
use super::super::rollout::Options;

/// Services are given by the names of their objects.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::compose) struct Task {
    /// The services that stop before anything is applied, because another takes their volumes.
    pub(super) removed_first: Vec<String>,
    /// The services of the release's model that are applied, each after those that it waits for.
    pub(super) steps: Vec<Step>,
    /// The services that go once the release works.
    pub(super) removed_last: Vec<String>,
    /// The numbers of replicas before the release. They complete a journal that lacks a return plan.
    pub(super) replicas: BTreeMap<String, u32>,
    /// The images that no registry has, and the node whose engine has them.
    pub(super) built_images: BTreeSet<String>,
    pub(super) image_node: Option<String>,
    /// The hosts that the project did not have before.
    #[serde(default)]
    pub(super) new_hosts: BTreeSet<String>,
    /// The stopped services that get their new objects, and stay stopped.
    #[serde(default)]
    pub(super) idle: BTreeSet<String>,
    /// The backup that `rollback --data` has yet to restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::compose) restore_from: Option<String>,
    /// The files that the flags of `up` have named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) named_files: Option<isopod_app::NamedFiles>,
    pub(super) options: Options,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) name: String,
    waits: Vec<Wait>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Wait {
    service: String,
    #[serde(with = "StoredCondition")]
    condition: Condition,
    is_required: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Condition", rename_all = "snake_case")]
enum StoredCondition {
    Started,
    Healthy,
    Completed,
}

impl Step {
    /// Returns the step of a service that waits for no other.
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), waits: Vec::new() }
    }

    pub(super) fn of(component: &Component) -> Self {
        let wait = |dependency: &Dependency| {
            let Dependency { service, condition, required, restart: _ /* No effect here. */ } =
                dependency.clone();
            Wait { service, condition, is_required: required }
        };
        let waits = component.dependencies.iter().map(wait).collect();
        Self { name: component.object_name.clone(), waits }
    }
}

/// Returns the objects that some steps apply, with their stores.
pub(super) async fn assemble(
    client: &Client,
    namespace: &str,
    services: &Services,
    steps: &[Step],
) -> Result<Application> {
    let mut application = Application::default();
    for Step { name, waits } in steps {
        let service = services.get(name).with_context(|| format!("the release lacks {name}"))?;
        service.check_confined_to(namespace)?;

        let mut component = service.to_component(client).await?;
        for Wait { service, condition, is_required } in waits.iter().cloned() {
            let dependency =
                Dependency { service, condition, required: is_required, restart: false };
            component.dependencies.push(dependency);
        }
        application.services.push(component);
    }
    Ok(application)
}
