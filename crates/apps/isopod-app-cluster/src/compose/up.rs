//! The client's part of `up` on a cluster: it loads, builds and converts a project, and submits it.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_app_checkout::Provenance;
use isopod_app_service::{ensure_same_variables, logins};
use isopod_client::api::apps::{Source, StoredVariables};
use isopod_command::output::stdout;
use isopod_compose::Project;
use isopod_compose_executor::data::has_data;
use isopod_compose_executor::{ProjectFiles, stored_variables};
use isopod_kube_client::Query;
use isopod_kube_compose::{Application, Target, convert};
use isopod_kube_workload::object_name;
use serde_json::Value;

use super::images::logins::Logins;
use super::inputs::{self, Inputs};
use super::review::Review;
use super::{
    Loaded, UpRequest, announce, certificates, copies, data, data_node, images, leftovers, lock,
    namespace_object, placement, release, rollout, variables, volumes, warn,
};
use crate::engine::Engine;
use crate::image_name::has_digest;
use crate::server::{self, Connection, Policy};

/// A dry run works without a cluster, so it does not wait long for one.
const DRY_RUN_PATIENCE: Duration = Duration::from_secs(5);

/// A converted project, with the facts that its conversion has used.
struct Draft {
    project: Project,
    source: Source,
    query: Query,
    target: Target,
    application: Application,
    /// The project's objects before this release.
    deployed: volumes::Deployed,
    directories: copies::Directories,
    engine: Engine,
    /// Whether the node's engine has just stored registry logins, which the cluster still lacks.
    has_new_logins: bool,
}

/// Deploys a compose project, and returns when its release has ended.
pub async fn deploy(request: &UpRequest) -> Result<()> {
    if request.is_dry_run {
        // It loads without the stored variables, so it could print files that no check has seen.
        anyhow::ensure!(
            request.checked_variables.is_none(),
            "only an admin may use --dry-run on a cluster"
        );
        let Loaded { mut project, named, .. } = load_for_dry_run(request).await?;
        inputs::narrow(&mut project, &named, &request.scale)?;
        return dry_run(request, project).await;
    }

    let (connection, mut loaded) = connect_and_load(request).await?;
    let client = &connection.client;
    let mut review = Box::pin(Review::begin(&connection, request, &mut loaded)).await?;
    let mut draft = Box::pin(build_and_convert(request, &connection, loaded)).await?;

    // These checks come before the first change to the project's data and claims.
    let Draft {
        project,
        source,
        query,
        target,
        application,
        deployed,
        directories,
        engine,
        has_new_logins,
    } = &mut draft;
    lock::ensure_not_moving(client, &project.name, &target.namespace).await?;
    let size = request.new_volumes.chosen_size();
    let migration =
        copies::Migration::plan(client, project, deployed, target, application, directories, size)
            .await?;
    deployed.claims.extend(migration.iter().flat_map(copies::Migration::new_claims));
    deployed.check_no_data_is_left_behind(application)?;
    // A migration gives the services other claims on purpose, and brings their data along.
    if migration.is_none() {
        let mounts = data::compare(project, deployed, application);
        review
            .add_mounts(client, query, deployed, mounts, unsent_paths(request, project, source))
            .await?;
    } else {
        data::check(project, deployed, application)?;
    }
    placement::check_singletons(client, application).await?;
    let takes_over = leftovers::check(request, &connection, project, application, deployed).await?;
    let logins = Logins::needed(engine, &connection, &project.name, application).await;
    review.add_losses(logins.disclosures(client, &project.name, &query.namespace).await?)?;
    let disclosed = logins.consents();
    if !disclosed.is_empty() {
        *has_new_logins |= remember_logins(engine, &connection, project, &disclosed).await?;
    }

    if let Some(migration) = migration {
        Box::pin(migration.submit(client)).await?;
    }
    Box::pin(prepare_namespace(request, &connection, &mut draft, &logins)).await?;

    let Draft { project, source, query, target, application, .. } = draft;
    if takes_over {
        leftovers::record_place(&request.address, &project.name, &query).await;
    }
    let mut change = describe_change(request, &connection, application, &project, source, target)?;
    change.commit = review.commit();
    change.review = Some(review);
    submit(request, &connection, &project.name, &query, &change).await
}

/// Locates a project's data, builds and pins its images, and converts it to Kubernetes objects.
async fn build_and_convert(
    request: &UpRequest,
    connection: &Connection,
    Loaded { mut project, named, mut source }: Loaded,
) -> Result<Draft> {
    inputs::narrow(&mut project, &named, &request.scale)?;
    anyhow::ensure!(!project.services.is_empty(), "no service selected");
    let client = &connection.client;
    let query = request.address.query(&project.name);
    let mut target = request.new_volumes.target(&query);
    target.local_node = connection.local_node();
    target.has_sent_files = request.has_sent_files()?;
    target.data_node = data_node(client, &project.name, &query).await?;

    let deployed = volumes::Deployed::read(client, &query).await?;
    if request.must_exist && deployed.controllers.is_empty() {
        return Err(isopod_app_service::Error::NotDeployed(project.name).into());
    }
    deployed.describe(&mut target)?;
    let upload = request.provenance.upload();
    source.data = data::place(client, &query, &deployed, upload, &mut project, &mut target).await?;
    let directories = copies::claim_directories(&project, &source.data, &mut target)?;
    let early = convert(&project, &target)?;
    release::check_domains(client, &project.name, &early).await?;
    if let Some(upload) = upload {
        let objects = early.services.iter().flat_map(|service| &service.objects);
        objects.flat_map(host_paths).try_for_each(|path| upload.check_mount(path.as_ref()))?;
    }

    certificates::read_stored(client, &project, &query, &mut target).await?;
    let engine = Engine::of(&request.address)?.for_application(&project.name);
    let has_new_logins = remember_logins(&engine, connection, &project, &request.accepted).await?;
    images::prepare(request, &engine, &project, connection, &mut target).await?;
    let application = convert(&project, &target)?;
    application.warnings.iter().for_each(warn);

    Ok(Draft {
        project,
        source,
        query,
        target,
        application,
        deployed,
        directories,
        engine,
        has_new_logins,
    })
}

/// Stores the user's `accepted` logins with the application, if the engine is a node's. Returns
/// whether any was new.
async fn remember_logins(
    engine: &Engine,
    connection: &Connection,
    project: &Project,
    accepted: &BTreeSet<String>,
) -> Result<bool> {
    if connection.node.is_none() || !engine.is_there() {
        return Ok(false);
    }
    Ok(!logins::remember(&engine.client, project, accepted).await?.stored.is_empty())
}

/// Returns the empty data paths of an upload whose files are in its commit. From another checkout, such
/// files reach the cluster as a copy.
fn unsent_paths(request: &UpRequest, project: &Project, source: &Source) -> BTreeSet<String> {
    let Some(upload) = request.provenance.upload() else { return BTreeSet::new() };
    let unsent = source.data.iter().filter(|(relative, path)| {
        upload.tracked_mounts.contains(&project.directory.join(relative)) && !has_data(path)
    });
    unsent.map(|(_, path)| path.display().to_string()).collect()
}

/// Returns the paths of its node that a workload mounts.
fn host_paths(object: &Value) -> impl Iterator<Item = &str> {
    let templates = ["/spec/template/spec/volumes", "/spec/jobTemplate/spec/template/spec/volumes"];
    let volumes = templates.into_iter().filter_map(|pointer| object.pointer(pointer)?.as_array());
    volumes.flatten().filter_map(|volume| volume.pointer("/hostPath/path")?.as_str())
}

/// Stores what outlives a release: the namespace, claims, logins, data locations and variables.
async fn prepare_namespace(
    request: &UpRequest,
    connection: &Connection,
    draft: &mut Draft,
    logins: &Logins,
) -> Result<()> {
    let client = &connection.client;
    let node = connection.node.as_deref();
    placement::keep_together(client, &mut draft.application, &draft.query, node).await?;

    let Draft { project, source, query, target, application, deployed, .. } = &*draft;
    let namespace = namespace_object(&query.namespace, &project.name);
    rollout::prepare(client, &namespace, application, query).await?;
    logins.store(client, &project.name, &query.namespace).await?;

    data::record_node(client, query, &project.name, target).await?;
    deployed.record_names(client, application).await?;
    data::record(client, query, project, &source.data, application).await?;

    if deployed.controllers.is_empty() || draft.has_new_logins {
        // The variables of a new project have only now got a namespace to be stored in. New logins
        // reach the cluster in the same exchange.
        let store = variables::Store::new(client, &project.name, &query.namespace);
        store.synchronize(variables::Peer::find(&request.address, connection)?.as_ref()).await?;
    }
    Ok(())
}

/// Returns the release of a converted project, with the inputs of its conversion.
fn describe_change(
    request: &UpRequest,
    connection: &Connection,
    application: Application,
    project: &Project,
    mut source: Source,
    target: Target,
) -> Result<release::Change> {
    Inputs::record(&mut source, &target, &request.scale)?;

    let mut change = release::Change::new(application);
    change.disabled = project.disabled.keys().map(|name| object_name(name)).collect();
    change.removes_orphans = request.removes_orphans;
    change.backs_up = request.backs_up;
    change.named_files = Some(isopod_app_commands::named_files::of(&request.lookup, &source));
    change.origin = Some((project.clone(), source));
    if request.registry.is_none() {
        // A name with a digest can be pulled from its registry.
        change.built_images = target.images.into_values().filter(|it| !has_digest(it)).collect();
        change.image_node.clone_from(&connection.node);
    }
    Ok(change)
}

/// Makes the release, waits for its certificates, and prints its addresses.
async fn submit(
    request: &UpRequest,
    connection: &Connection,
    project: &str,
    query: &Query,
    change: &release::Change,
) -> Result<()> {
    let client = &connection.client;
    let options = rollout::Options::new(&request.address, request.wait_timeout);

    let retries = certificates::retry_failed(client, &change.application).await;
    release::submit(client, project, query, &release::Request::Up(change), &options).await?;
    certificates::await_orders(client, &change.application, &retries).await;

    let addresses = rollout::addresses(client, &change.application, query).await?;
    let cluster = match request.provenance {
        // The address would be the server's loopback, which means nothing to the sender.
        Provenance::Sent(..) | Provenance::Uploaded(_) => "the cluster".to_owned(),
        Provenance::Checkout => connection.address(),
    };
    write!(stdout(), "\nRunning in the namespace {} of {cluster}\n{addresses}", query.namespace)?;
    warn_about_machine(request, connection).await;
    placement::report(client, query).await
}

/// Warns of closed ports, and on a server behind SSH of missing backups too.
async fn warn_about_machine(request: &UpRequest, connection: &Connection) {
    let lines = match (&connection.node, &connection.host) {
        (None, _) => return,
        (_, Some(host)) => crate::tunnel::warnings(host, &request.address).await,
        (_, None) => Vec::from_iter(crate::firewall::warning(&request.address).await),
    };
    lines.iter().for_each(warn);
}

/// Connects to the cluster for `up`, and loads the project with the variables that it stores.
async fn connect_and_load(request: &UpRequest) -> Result<(Connection, Loaded)> {
    let files = ProjectFiles::read(&request.lookup, None);
    let Some(name) = files.name().map(str::to_owned) else {
        // Without a name the project cannot load, and this says why.
        files.load(StoredVariables::new())?;
        anyhow::bail!("name the project with -p");
    };
    let query = request.address.query(&name);

    let connection = match server::connect(&request.address, Policy::Running).await {
        Ok(connection) => connection,
        // The second attempt starts the local server, or else reports the error.
        Err(_) => {
            check_before_start(request, &files, &query)?;
            server::connect(&request.address, Policy::StartNode).await?
        }
    };
    let peer = variables::Peer::find(&request.address, &connection)?;
    let store = variables::Store::new(&connection.client, &name, &query.namespace);
    let stored = store.synchronize(peer.as_ref()).await?.effective();
    // Before the first deployment, only the engine has them.
    if stored.is_empty() && peer.is_none() {
        let reached = Engine::of(&request.address)?.try_reach();
        reached.context("cannot read the stored variables; `isopod ps` starts the engine")?;
    }
    if let Some(checked) = &request.checked_variables {
        ensure_same_variables(&name, checked, &stored)?;
    }
    Ok((connection, announce(files.load(stored)?)))
}

/// Refuses a file that cannot run, before a server is started for it.
fn check_before_start(request: &UpRequest, files: &ProjectFiles, query: &Query) -> Result<()> {
    let found = match files.without_variables() {
        Ok(found) => found,
        Err(error) if may_need_variable(error) => return Ok(()),
        Err(error) => anyhow::bail!("{}", isopod_base::chain(error)),
    };

    let mut project = found.project.clone();
    inputs::narrow(&mut project, &found.services, &request.scale)?;
    let mut target = request.new_volumes.target(query);
    if request.address.ssh_host()?.is_none() {
        if !request.address.is_local() {
            return Ok(());
        }
        // This machine is about to become the node. Its name is not known yet, and does not matter,
        // since the converted objects are thrown away.
        target.local_node = Some(String::new());
    }
    match convert(&project, &target) {
        Err(error) if !may_need_variable(&error) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Reports whether a stored variable might cure a fault. Those are known only once the server runs.
///
/// The loader and the conversion give this cause only as text. A wrong "yes" merely starts the
/// server, after which the project is loaded again and the same fault is reported.
fn may_need_variable(error: &(dyn std::error::Error + 'static)) -> bool {
    isopod_base::chain(error).to_string().contains("variable")
}

/// Loads a project whose objects are to be printed, and so must have no stored value.
async fn load_for_dry_run(request: &UpRequest) -> Result<Loaded> {
    let files = ProjectFiles::read(&request.lookup, None);
    let lacks_variable = match files.without_variables() {
        Ok(found) => lacks_content(&found.project),
        Err(error) => may_need_variable(error),
    };
    let Some(name) = files.name().filter(|_| lacks_variable) else {
        return Ok(announce(files.load(StoredVariables::new())?));
    };

    let stored = tokio::time::timeout(DRY_RUN_PATIENCE, read_variables(request, name)).await;
    let mut stored = stored.context("no answer in time").flatten().unwrap_or_else(|error| {
        warn(format!("cannot read the stored variables: {error:#}"));
        StoredVariables::new()
    });
    // The shell can give a real value where a placeholder is invalid, as for a port.
    stored.retain(|name, _| match &request.lookup.shell {
        Some(shell) => !shell.variables.contains_key(name),
        None => std::env::var_os(name).is_none(),
    });
    for (name, variable) in &mut stored {
        variable.value = format!("<stored {name}>");
    }
    if !stored.is_empty() {
        warn("the manifests have <stored NAME> in place of each stored variable");
    }
    Ok(announce(files.load(stored)?))
}

/// Reports whether a secret or a config comes from a variable that is not set.
fn lacks_content(project: &Project) -> bool {
    let all = project.secrets.values().chain(project.configs.values());
    let mut names = all.filter_map(|node| node.get("environment")?.as_str());
    names.any(|name| !project.environment.contains_key(name))
}

/// Returns the variables that a running cluster and its engine store for a project, and changes nothing.
async fn read_variables(request: &UpRequest, project: &str) -> Result<StoredVariables> {
    let connection = server::connect(&request.address, Policy::Running).await?;
    let namespace = request.address.query(project).namespace;
    let store = variables::Store::new(&connection.client, project, &namespace);
    let mut stored = store.read().await?.effective();

    // Before the first deployment, only the engine has them.
    let engine = Engine::of(&request.address)?;
    let is_there = match stored.is_empty() {
        true => engine.try_reach()?,
        false => engine.is_there(),
    };
    if is_there {
        stored.extend(stored_variables(&engine.client, project).await?);
    }
    Ok(stored)
}

/// Prints the manifests. They are those for a remote cluster unless this machine is a node.
async fn dry_run(request: &UpRequest, mut project: Project) -> Result<()> {
    let project = &mut project;
    let query = request.address.query(&project.name);
    let mut target = request.new_volumes.target(&query);
    target.has_sent_files = request.has_sent_files()?;
    // A cluster that is down, or that the user may not read, counts as a remote one.
    let look = async {
        let connection = server::connect(&request.address, Policy::Running).await.ok()?;
        let deployed = volumes::Deployed::read(&connection.client, &query).await.ok()?;
        let data_node = data_node(&connection.client, &project.name, &query).await.ok()?;
        Some((connection, data_node, deployed))
    };
    let found = tokio::time::timeout(DRY_RUN_PATIENCE, look).await.ok().flatten();
    images::read_configs(&Engine::of(&request.address)?, project, &mut target).await;
    if let Some((connection, data_node, deployed)) = found {
        target.local_node = connection.local_node();
        target.data_node = data_node;
        deployed.describe(&mut target)?;
        let upload = request.provenance.upload();
        let paths =
            data::place(&connection.client, &query, &deployed, upload, project, &mut target)
                .await?;
        copies::claim_directories(project, &paths, &mut target)?;
        let application = convert(project, &target)?;
        release::check_domains(&connection.client, &project.name, &application).await?;
    }

    let Application { claims, services, warnings, .. } = convert(project, &target)?;
    warnings.iter().for_each(warn);
    let namespace = match request.address.namespace {
        Some(_) => None,
        None => Some(namespace_object(&query.namespace, &project.name)),
    };
    let objects = services.into_iter().flat_map(|component| component.objects);
    for object in namespace.into_iter().chain(claims.into_values()).chain(objects) {
        writeln!(
            stdout(),
            "---\n{}",
            isopod_yaml::to_string(&without_secrets(object))?.trim_end_matches('\n')
        )?;
    }
    Ok(())
}

/// Replaces a Secret's values by a mark. That is no Base64, so a cluster refuses to store it.
fn without_secrets(mut object: serde_json::Value) -> serde_json::Value {
    if object["kind"] == "Secret"
        && let Some(data) = object.get_mut("data").and_then(|data| data.as_object_mut())
    {
        data.values_mut().for_each(|value| *value = "<hidden>".into());
    }
    object
}
