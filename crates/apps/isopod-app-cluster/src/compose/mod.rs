//! `isopod up --cluster` and `isopod down --cluster` for a compose project.

pub(super) mod certificates;
pub(super) mod data;
mod document;
pub(super) mod history;
pub(super) mod images;
pub(super) mod inputs;
mod leftovers;
pub(super) mod lock;
mod model;
pub(super) mod placement;
pub(super) mod release;
pub(super) mod removal;
pub(super) mod rollout;
pub(super) mod variables;
pub(super) mod volumes;

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_client::api::apps::{Source, StoredVariables};
use isopod_command::output::{sanitize, stderr, stdout};
use isopod_command::{Flag, Parsed, boolean, list, text};
use isopod_compose::{FILE_NAMES, LoadOptions, Project, Warning};
use isopod_compose_executor::{
    Error, LoadedProject, ProjectFiles, ProjectLookup, stored_variables,
};
use isopod_kube_client::{Client, Key, Object, Query, Resource};
use isopod_kube_compose::{Application, PROJECT_LABEL, Target, convert};
use isopod_kube_workload::{WORKLOAD_LABEL, label_value, object_name};
use serde_json::{Value, json};

use super::engine::Engine;
use super::manifests::Folder;
use super::server::{self, Connection, Policy};
pub(super) use history::History;
use inputs::Inputs;
pub(super) use removal::{down, objects, remove};

/// A dry run works without a cluster, so it does not wait long for one.
const DRY_RUN_PATIENCE: Duration = Duration::from_secs(5);

pub(super) const PROJECT_FLAGS: &[Flag] = &[
    list("env-file", ' ', "Environment file to use instead of .env (repeatable)"),
    list("file", 'f', "Compose file (repeatable; later files override earlier ones)"),
    list("profile", ' ', "Compose profile to enable (repeatable)"),
    text("project-directory", ' ', "Base directory of the compose file's relative paths"),
    text("project-name", 'p', "Compose project name (default: the directory's name)"),
    boolean("remove-orphans", ' ', "Delete the services that the compose file no longer has"),
];
/// [`PROJECT_FLAGS`] without `--remove-orphans`.
pub(super) const FILE_FLAGS: &[Flag] = PROJECT_FLAGS.split_at(5).0;
pub(super) const UP_FLAGS: &[Flag] = &[
    text(
        "acme-server",
        ' ',
        "Ignored with a warning: the CA is a setting of the cluster's servers",
    ),
    boolean("backup", ' ', "Refused: only the engine saves data before a release"),
    text("progress", ' ', "Progress output of builds: auto, plain, tty or quiet"),
    boolean("quiet-build", ' ', "Hide the build output"),
    boolean("quiet-pull", ' ', "Ignored: pulls show no progress"),
    boolean("yes", 'y', "Do not ask before leaving data behind on the engine"),
    boolean("build", ' ', "Ignored: images are always built, from the cache where possible"),
    text("registry", ' ', "Push a compose project's built images below this HOST[/PATH]"),
    list("scale", ' ', "Number of replicas of a compose service: SERVICE=COUNT (repeatable)"),
    text("storage-class", ' ', "Storage class of a compose project's new volumes"),
    text("volume-size", ' ', "Size of a compose project's new volumes").default("10Gi"),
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
fn status_of(error: &anyhow::Error) -> Option<i64> {
    let request = error.chain().find_map(|it| it.downcast_ref::<isopod_kube_client::Error>());
    request.map(isopod_kube_client::Error::code)
}

/// Reports whether an error comes from an API that did not work, and says nothing about a release.
pub(super) fn is_outage(error: &anyhow::Error) -> bool {
    Interrupted::is_cause_of(error) || matches!(status_of(error), Some(0 | 500..))
}

/// Returns whether the command line means a compose project, and not a folder of manifests.
pub(super) fn is_meant(flags: &Parsed) -> bool {
    let directory = Path::new(flags.operands.first().map_or(".", String::as_str));
    let names_project = PROJECT_FLAGS.iter().any(|flag| flags.given(flag.long))
        || flags.operands.len() > 1
        || !directory.is_dir()
        || FILE_NAMES.iter().any(|name| directory.join(name).is_file());
    flags.on("cluster") && (names_project || Folder::is_empty(directory))
}

/// A project as the command line selects it.
pub(super) struct Loaded {
    pub(super) project: Project,
    /// The services that the operands name.
    pub(super) named: Vec<String>,
    pub(super) source: Source,
}

/// Reads the project's files. One that `is_existing` needs no environment files.
fn read(flags: &Parsed, is_existing: bool) -> ProjectFiles {
    let mut lookup = ProjectLookup {
        files: flags.list("file").to_vec(),
        project_directory: flags.get("project-directory").map(str::to_owned),
        name: flags.get("project-name").map(str::to_owned),
        profiles: flags.list("profile").to_vec(),
        env_files: flags.list("env-file").to_vec(),
        operands: flags.operands.clone(),
        ..ProjectLookup::default()
    };
    lookup.skip.env_files = is_existing;
    ProjectFiles::read(&lookup, None)
}

/// Loads the project with the variables of its machine's engine.
///
/// A project that `is_existing` needs no environment files, and with a name no files at all.
pub(super) async fn load(flags: &Parsed, is_existing: bool) -> Result<Loaded> {
    let files = read(flags, is_existing);
    let stored = engine_variables(flags, &files).await?;
    match files.load(stored) {
        Err(Error::NoComposeFile { name: name @ Some(_), .. }) if is_existing => {
            let project = Project::empty(&LoadOptions { name, ..LoadOptions::default() });
            Ok(Loaded { project, named: flags.operands.clone(), source: Source::default() })
        }
        loaded => Ok(announce(loaded?)),
    }
}

fn announce(LoadedProject { found, source, .. }: LoadedProject) -> Loaded {
    // The loader's warnings about `deploy` hold for the engine. The conversion has its own.
    let is_about_deploy =
        |it: &&Warning| it.message.starts_with("services.") && it.message.contains(".deploy.");
    found.warnings.iter().filter(|it| !is_about_deploy(it)).for_each(warn);
    Loaded { project: found.project, named: found.services, source }
}

/// Returns the variables on the engine of the cluster's machine. A dry run prints its objects, so it
/// gets none.
async fn engine_variables(flags: &Parsed, files: &ProjectFiles) -> Result<StoredVariables> {
    let engine = Engine::from_flags(flags)?;
    let is_printed = flags.on("dry-run") && !flags.given("to");
    match files.name().filter(|_| !is_printed && engine.is_there()) {
        Some(name) => Ok(stored_variables(&engine.client, name).await?),
        None => Ok(StoredVariables::new()),
    }
}

/// Connects to the cluster for `up`, and loads the project with the variables that it stores.
async fn connect_and_load(flags: &Parsed) -> Result<(Connection, Loaded)> {
    let files = read(flags, false);
    let Some(name) = files.name().map(str::to_owned) else {
        // Without a name the project cannot load, and this says why.
        files.load(StoredVariables::new())?;
        anyhow::bail!("name the project with -p");
    };
    let query = query(flags, &name);

    let connection = match server::connect(flags, Policy::Running).await {
        Ok(connection) => connection,
        Err(_) => {
            check_before_start(flags, &files, &query)?;
            server::connect(flags, Policy::StartNode).await?
        }
    };
    let peer = variables::Peer::find(flags, &connection)?;
    let store = variables::Store::new(&connection.client, &name, &query.namespace);
    let stored = store.synchronize(peer.as_ref()).await?.effective();
    Ok((connection, announce(files.load(stored)?)))
}

/// Refuses a file that cannot run, before a server is started for it.
fn check_before_start(flags: &Parsed, files: &ProjectFiles, query: &Query) -> Result<()> {
    // A fault that a stored variable may cure has to wait until those are known.
    let is_curable = |error: &(dyn std::error::Error + 'static)| {
        isopod_base::chain(error).to_string().contains("variable")
    };
    let found = match files.without_variables() {
        Ok(found) => found,
        Err(error) if is_curable(error) => return Ok(()),
        Err(error) => anyhow::bail!("{}", isopod_base::chain(error)),
    };

    let mut project = found.project.clone();
    inputs::narrow(&mut project, &found.services, flags.list("scale"))?;
    let mut target = target(flags, query);
    if server::ssh_host(flags)?.is_none() {
        if !server::is_local(flags) {
            return Ok(());
        }
        target.local_node = Some(String::new());
    }
    match convert(&project, &target) {
        Err(error) if !is_curable(&error) => Err(error.into()),
        _ => Ok(()),
    }
}

pub(super) fn warn(message: impl std::fmt::Display) {
    writeln!(stderr(), "warning: {}", sanitize(&message.to_string())).ok();
}

/// Returns the query for a project's objects.
pub(super) fn query(flags: &Parsed, project: &str) -> Query {
    let namespace = flags.get("namespace").map_or_else(|| object_name(project), str::to_owned);
    let labels = format!("{PROJECT_LABEL}={}", label_value(project));
    Query { labels, ..Query::in_namespace(&namespace) }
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

/// Returns the target that the flags describe.
pub(super) fn target(flags: &Parsed, query: &Query) -> Target {
    let mut target = new_target(query);
    target.storage_class = flags.get("storage-class").map(str::to_owned);
    if let Some(size) = flags.get("volume-size") {
        size.clone_into(&mut target.volume_size);
    }
    target
}

/// Returns the annotation of a namespace that holds a project's [`Target::data_node`]. Unlike the
/// project's objects, the namespace outlives `down`.
pub(super) fn data_node_annotation(project: &str) -> String {
    format!("data-node.isopod.io/{}", label_value(project))
}

async fn data_node(client: &Client, project: &str, query: &Query) -> Result<Option<String>> {
    let namespace = match client.find(&Resource::NAMESPACES, &Key::new("", &query.namespace)).await
    {
        Err(error) if error.code() == 403 => None,
        found => found?,
    };
    Ok(namespace.and_then(|it| it.annotation(&data_node_annotation(project)).map(str::to_owned)))
}

pub(super) fn resource_of(object: &Value) -> Result<Resource> {
    Resource::of_kind(object["apiVersion"].text(), object["kind"].text())
        .with_context(|| format!("the kind {} is unknown", object["kind"]))
}

pub(super) async fn up(flags: &Parsed) -> Result<()> {
    ensure!(
        !flags.on("backup"),
        "a cluster does not support --backup: run `isopod backup` on the volumes' node first"
    );
    if flags.given("acme-server") {
        warn("--acme-server has no effect on a cluster: set acme-server in each server.yaml");
    }
    let scale = flags.list("scale");
    if flags.on("dry-run") {
        let Loaded { mut project, named, .. } = load(flags, false).await?;
        inputs::narrow(&mut project, &named, scale)?;
        return dry_run(flags, project).await;
    }

    let (connection, Loaded { mut project, named, mut source }) = connect_and_load(flags).await?;
    inputs::narrow(&mut project, &named, scale)?;
    let client = &connection.client;
    let query = query(flags, &project.name);
    let mut target = target(flags, &query);
    target.local_node = connection.local_node();
    target.data_node = data_node(client, &project.name, &query).await?;

    let deployed = volumes::Deployed::read(client, &query).await?;
    deployed.describe(&mut target);
    source.data = data::place(client, &query, &deployed, &mut project, &mut target).await?;
    release::check_domains(client, &project.name, &convert(&project, &target)?).await?;

    certificates::read_stored(client, &project, &query, &mut target).await?;
    images::prepare(flags, &project, &connection, &mut target).await?;
    let mut application = convert(&project, &target)?;
    application.warnings.iter().for_each(warn);

    deployed.check_no_data_is_left_behind(&application)?;
    data::check(&project, &deployed, &application)?;
    lock::ensure_not_moving(client, &project.name).await?;
    let takes_over =
        leftovers::check(flags, &connection, &project, &application, &deployed).await?;

    placement::keep_together(client, &mut application, &query, connection.node.as_deref()).await;
    let namespace = namespace_object(&query.namespace, &project.name);
    rollout::prepare(client, &namespace, &application, &query).await?;
    deployed.record_names(client, &application).await?;
    data::record(client, &query, &project, &source.data, &application).await?;
    if deployed.controllers.is_empty() {
        // The variables of a new project have only now got a namespace to be stored in.
        let store = variables::Store::new(client, &project.name, &query.namespace);
        store.synchronize(variables::Peer::find(flags, &connection)?.as_ref()).await?;
    }
    if takes_over {
        leftovers::record_place(flags, &project.name, &query).await;
    }

    let mut change = release::Change::new(application);
    change.disabled = project.disabled.keys().map(|name| object_name(name)).collect();
    change.removes_orphans = flags.on("remove-orphans");
    Inputs::record(&mut source, &target, scale)?;
    change.origin = Some((project.clone(), source));
    if !flags.given("registry") {
        change.built_images = target.images.into_values().filter(|it| !it.contains('@')).collect();
        change.image_node.clone_from(&connection.node);
    }
    let options = rollout::Options::from_flags(flags);
    let request = release::Request::Up(&change);
    let retries = certificates::retry_failed(client, &change.application).await;
    release::submit(client, &project.name, &query, &request, &options).await?;
    certificates::await_orders(client, &change.application, &retries).await;

    let addresses = rollout::addresses(client, &change.application, &query).await?;
    let place = format!("in the namespace {} of {}", query.namespace, connection.address());
    write!(stdout(), "\nRunning {place}\n{addresses}")?;
    placement::report(client, &query).await
}

pub(super) fn namespace_object(namespace: &str, project: &str) -> Value {
    let labels = json!({PROJECT_LABEL: label_value(project)});
    json!({"apiVersion": "v1", "kind": "Namespace",
        "metadata": {"name": namespace, "labels": labels}})
}

/// Prints the manifests. They are those for a remote cluster unless this machine is a node.
async fn dry_run(flags: &Parsed, mut project: Project) -> Result<()> {
    let project = &mut project;
    let query = query(flags, &project.name);
    let mut target = target(flags, &query);
    let look = async {
        let connection = server::connect(flags, Policy::Running).await.ok()?;
        let deployed = volumes::Deployed::read(&connection.client, &query).await.ok()?;
        let data_node = data_node(&connection.client, &project.name, &query).await.ok()?;
        Some((connection, data_node, deployed))
    };
    let found = tokio::time::timeout(DRY_RUN_PATIENCE, look).await.ok().flatten();
    images::read_configs(&Engine::from_flags(flags)?, project, &mut target).await;
    if let Some((connection, data_node, deployed)) = found {
        target.local_node = connection.local_node();
        target.data_node = data_node;
        deployed.describe(&mut target);
        data::place(&connection.client, &query, &deployed, project, &mut target).await?;
        let application = convert(project, &target)?;
        release::check_domains(&connection.client, &project.name, &application).await?;
    }

    let Application { claims, services, warnings, .. } = convert(project, &target)?;
    warnings.iter().for_each(warn);
    let namespace =
        (!flags.given("namespace")).then(|| namespace_object(&query.namespace, &project.name));
    let objects = services.into_iter().flat_map(|component| component.objects);
    for object in namespace.into_iter().chain(claims.into_values()).chain(objects) {
        writeln!(stdout(), "---\n{}", isopod_yaml::to_string(&object)?.trim_end_matches('\n'))?;
    }
    Ok(())
}
