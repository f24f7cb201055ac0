//! A compose project on a cluster: its flags, its loading, and the names of its objects.

pub mod backups;
pub(super) mod certificates;
pub(super) mod copies;
pub(super) mod data;
pub(super) mod document;
pub(super) mod history;
pub(super) mod images;
pub(super) mod inputs;
mod leftovers;
pub(super) mod lock;
mod model;
pub(super) mod placement;
pub(super) mod pushes;
pub(super) mod release;
pub(super) mod remains;
pub(super) mod removal;
mod request;
mod review;
pub(super) mod rollout;
pub mod timeline;
pub mod trash;
pub(super) mod unmounted;
mod up;
pub(super) mod upkeep;
pub(super) mod variables;
pub mod visitors;
pub(super) mod volumes;

use std::path::Path;

use anyhow::{Context, Result};
use isopod_client::api::apps::{Source, StoredVariables};
use isopod_command::{Flag, Parsed, list, text};
use isopod_compose::{FILE_NAMES, LoadOptions, Project, Warning};
use isopod_compose_executor::{Error, LoadedProject, ProjectFiles, stored_variables};
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_compose::{PROJECT_LABEL, Target};
use isopod_kube_workload::{WORKLOAD_LABEL, label_value};
use serde_json::{Value, json};

use super::engine::Engine;
use super::manifests::Folder;
use crate::Address;
pub(super) use crate::console::warn;
pub(super) use history::History;
pub(super) use removal::{down, objects};
pub use request::{Builder, Built, UpRequest};
pub(super) use request::{NewVolumes, lookup};
pub use up::deploy;

/// The flags that select a project's files.
pub(super) const FILE_FLAGS: &[Flag] = &[
    list("env-file", ' ', "Environment file to use instead of .env (repeatable)"),
    list("file", 'f', "Compose file (repeatable; later files override earlier ones)"),
    list("profile", ' ', "Compose profile to enable (repeatable)"),
    text("project-directory", ' ', "Base directory of the compose file's relative paths"),
    text("project-name", 'p', "Compose project name (default: the directory's name)"),
];

/// The context of an error after which a release may be unfinished.
#[derive(Debug, thiserror::Error)]
#[error("the command was interrupted, and a server or the next `up` finishes any release of it")]
struct Interrupted;

impl Interrupted {
    fn is_cause_of(error: &anyhow::Error) -> bool {
        error.is::<Self>()
    }
}

/// Returns the HTTP status of the API request that has caused an error, or 0 if it had no answer.
pub(super) fn status_of(error: &anyhow::Error) -> Option<i64> {
    let request = error.chain().find_map(|it| it.downcast_ref::<isopod_kube_client::Error>());
    request.map(isopod_kube_client::Error::code)
}

/// Reports whether an error comes from an API that did not work, and says nothing about a release.
pub(super) fn is_outage(error: &anyhow::Error) -> bool {
    Interrupted::is_cause_of(error) || matches!(status_of(error), Some(0 | 500..))
}

/// Returns whether a command line with `--cluster` means a compose project, and not a folder of manifests.
///
/// An operand that cannot be examined counts as a service's name, and is left to the compose loader.
pub fn names_project(flags: &Parsed) -> bool {
    let directory = Path::new(flags.operands.first().map_or(".", String::as_str));
    FILE_FLAGS.iter().any(|flag| flags.given(flag.long))
        || flags.given("remove-orphans")
        || flags.operands.len() > 1
        || !directory.is_dir()
        || FILE_NAMES.iter().any(|name| directory.join(name).is_file())
        || Folder::is_empty(directory)
}

/// A project as the command line selects it.
pub(super) struct Loaded {
    pub(super) project: Project,
    /// The services that the operands name.
    pub(super) named: Vec<String>,
    pub(super) source: Source,
}

/// Loads the project with the variables of its machine's engine.
///
/// With `is_existing`, the command acts on a project that is deployed already. Environment files are
/// then skipped, and if the project's name is given, the compose file may be missing too.
pub(super) async fn load(address: &Address, flags: &Parsed, is_existing: bool) -> Result<Loaded> {
    let mut lookup = lookup(flags);
    lookup.skip.env_files = is_existing;
    let files = ProjectFiles::read(&lookup, None);
    let engine = Engine::of(address)?;
    let stored = match files.name() {
        Some(name) if engine.is_there() => stored_variables(&engine.client, name).await?,
        _ => StoredVariables::new(),
    };
    match files.load(stored) {
        Err(Error::NoComposeFile { name: name @ Some(_), .. }) if is_existing => {
            let project = Project::empty(&LoadOptions { name, ..LoadOptions::default() });
            Ok(Loaded { project, named: flags.operands.clone(), source: Source::default() })
        }
        loaded => Ok(announce(loaded?)),
    }
}

/// Prints the loader's warnings, and returns the project.
fn announce(LoadedProject { found, source, .. }: LoadedProject) -> Loaded {
    // The loader's warnings about `deploy` hold for the engine. The conversion has its own.
    let is_about_deploy =
        |it: &&Warning| it.message.starts_with("services.") && it.message.contains(".deploy.");
    found.warnings.iter().filter(|it| !is_about_deploy(it)).for_each(warn);
    Loaded { project: found.project, named: found.services, source }
}

/// Narrows a project's query to some services, by the names of their objects.
pub(super) fn of_services(
    query: &Query,
    names: impl IntoIterator<Item = impl AsRef<str>>,
) -> Query {
    let names = Vec::from_iter(names.into_iter().map(|name| name.as_ref().to_owned())).join(",");
    Query { labels: format!("{},{WORKLOAD_LABEL} in ({names})", query.labels), ..query.clone() }
}

fn new_target(query: &Query) -> Target {
    let mut target = Target::new(&query.namespace);
    target.guards_updates = true;
    target
}

/// Returns the annotation of a namespace that holds a project's [`Target::data_node`]. Unlike the
/// project's objects, the namespace outlives `down`.
pub(super) fn data_node_annotation(project: &str) -> String {
    format!("data-node.isopod.io/{}", label_value(project))
}

/// Reads the annotation that [`data_node_annotation`] names.
async fn data_node(client: &Client, project: &str, query: &Query) -> Result<Option<String>> {
    let namespace = match client.find(&Resource::NAMESPACES, &Key::new("", &query.namespace)).await
    {
        // A user with rights only within a namespace must be able to deploy, and sees no annotation.
        Err(error) if error.code() == 403 => None,
        found => found?,
    };
    Ok(namespace.and_then(|it| it.annotation(&data_node_annotation(project)).map(str::to_owned)))
}

pub(super) fn resource_of(object: &Value) -> Result<Resource> {
    Resource::of_kind(object["apiVersion"].text(), object["kind"].text())
        .with_context(|| format!("the kind {} is unknown", object["kind"]))
}

pub(super) fn namespace_object(namespace: &str, project: &str) -> Value {
    let labels = json!({PROJECT_LABEL: label_value(project)});
    json!({"apiVersion": "v1", "kind": "Namespace",
        "metadata": {"name": namespace, "labels": labels}})
}
