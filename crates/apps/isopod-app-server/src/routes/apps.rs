//! The routes that read applications.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse, Response};
use http::HeaderValue;
use isopod_app_api::{
    App, AppList, AppSource, BackupSummary, Caller, Code, ComposeFile, Output, Problem, Role,
    Scope, VariableSummary, WARNING_HEADER,
};
use isopod_app_cluster::console::{self, Console};
use isopod_base::lock;
use isopod_compose::jobs::JobHistory;
use isopod_release::Directories;
use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

use super::answer::{Answer, Refusal, Sender};
use crate::authorize::{Access, authorize, covers};
use crate::changes::check_name;
use crate::operations::queue::Queue;
use crate::place::Search;
use crate::reads::{self, EFFECT};

/// The entries that a list is limited to.
#[derive(Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Selection {
    /// The only application.
    pub(super) application: Option<String>,
}

/// Lists the applications of the engine and of the cluster.
#[utoipa::path(get, path = "/v1/apps", params(Scope), responses((status = OK, body = AppList), (status = "default", body = Problem)))]
pub(super) async fn list(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Query(scope): Query<Scope>,
) -> Answer<Response> {
    authorize(&caller, Access::Site(&scope))?;
    read(&queue, scope, async move |search| {
        let mut list = reads::apps(search).await?;
        list.applications.retain(|it| covers(&caller.role, &it.name));
        if caller != Caller::default() {
            // A problem may name an application that the role does not cover.
            list.problems.fill("a record cannot be read".to_owned());
        }
        Ok(list)
    })
    .await
}

/// Returns an application with its releases.
#[utoipa::path(get, path = "/v1/apps/{name}", params(("name" = String, Path), Scope), responses((status = OK, body = App), (status = "default", body = Problem)))]
pub(super) async fn show(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Query(scope): Query<Scope>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Read(&name, &scope))?;
    let lacks_backups = isopod_release::backup_warning(&queue.machine.data_root).is_some();
    read(&queue, scope, async move |search| {
        let found = search.find(&name, &[], EFFECT).await?;
        let app = reads::app(search.engine, found.as_ref(), &name).await?;
        let app = app.map(|app| App { lacks_backups, ..app });
        Ok(app.ok_or_else(|| {
            Problem::new(Code::NotFound, format!("there is no application {name}"))
        })?)
    })
    .await
}

/// Returns the end of what one of the last ten releases has printed.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/releases/{number}/output",
    params(("name" = String, Path), ("number" = u64, Path), Scope),
    responses((status = OK, body = Output), (status = "default", body = Problem)),
)]
pub(super) async fn output(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path((name, number)): Path<(String, u64)>,
    Query(scope): Query<Scope>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Output(&name, &scope))?;
    let data_root = queue.machine.data_root.clone();
    read(&queue, scope, async move |search| match search.find(&name, &[], EFFECT).await? {
        Some(found) => reads::cluster_output(&found, number).await,
        None => {
            let directories = Directories { data_root: &data_root, run_directory: ".".as_ref() };
            Ok(Output { text: isopod_release::read_output(directories, &name, number)? })
        }
    })
    .await
}

/// Lists the stored variables, without their values.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/variables",
    params(("name" = String, Path), Scope),
    responses((status = OK, body = Vec<VariableSummary>), (status = "default", body = Problem)),
)]
pub(super) async fn variables(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Query(scope): Query<Scope>,
) -> Answer<Response> {
    list_variables(&queue, &caller, name, scope, false).await
}

/// Lists the variables that the application's previews get, without their values.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/previews/variables",
    params(("name" = String, Path), Scope),
    responses((status = OK, body = Vec<VariableSummary>), (status = "default", body = Problem)),
)]
pub(super) async fn preview_variables(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Query(scope): Query<Scope>,
) -> Answer<Response> {
    list_variables(&queue, &caller, name, scope, true).await
}

/// Lists the scheduled services, with their runs.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/jobs",
    params(("name" = String, Path), Scope),
    responses((status = OK, body = Vec<JobHistory>), (status = "default", body = Problem)),
)]
pub(super) async fn jobs(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Query(scope): Query<Scope>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Read(&name, &scope))?;
    read(&queue, scope, async move |search| {
        let found = search.find(&name, &[], EFFECT).await?;
        reads::jobs(search.engine, found.as_ref(), &name).await
    })
    .await
}

/// Returns the compose files of an application on the engine, if all its services come from one deployment.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/source",
    params(("name" = String, Path)),
    responses((status = OK, body = AppSource), (status = "default", body = Problem)),
)]
pub(super) async fn source(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
) -> Answer<Json<AppSource>> {
    check_name(&name)?;
    authorize(&caller, Access::Output(&name, &Scope::default()))?;
    let directories =
        Directories { data_root: &queue.machine.data_root, run_directory: ".".as_ref() };
    let Some(source) = isopod_release::read_source(directories, &name)? else {
        return Ok(Json(AppSource::default()));
    };

    let file = |path: &std::path::PathBuf| {
        let relative = path.strip_prefix(&source.directory).unwrap_or(path);
        Some(ComposeFile {
            path: relative.display().to_string(),
            text: source.texts.get(path)?.clone(),
        })
    };
    let checkout = source.checkout.as_ref().unwrap_or(&source.directory).display().to_string();
    let files = source.compose_files.iter().filter_map(file).collect();
    Ok(Json(AppSource { checkout: Some(checkout), files }))
}

/// Lists the application's backups in the server's repository, the oldest first.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/backups",
    params(("name" = String, Path)),
    responses((status = OK, body = Vec<BackupSummary>), (status = "default", body = Problem)),
)]
pub(super) async fn backups(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
) -> Answer<Json<Vec<BackupSummary>>> {
    check_name(&name)?;
    authorize(&caller, Access::Read(&name, &Scope::default()))?;
    let list = move || crate::backups::open(&queue.machine)?.list(&name);
    match tokio::task::spawn_blocking(list).await? {
        // The cause names the repository, and files of the server.
        Err(_) if caller.role != Role::Admin => {
            let message = "the server's backups cannot be listed: an admin sees the cause";
            Err(Problem::new(Code::Failed, message).into())
        }
        listed => Ok(Json(listed?)),
    }
}

async fn list_variables(
    queue: &Queue,
    caller: &Caller,
    name: String,
    scope: Scope,
    of_previews: bool,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(caller, Access::Read(&name, &scope))?;
    read(queue, scope, async move |search| {
        let found = search.find(&name, &[], EFFECT).await?;
        reads::variables(search.engine, found.as_ref(), &name, of_previews).await
    })
    .await
}

/// Answers with the result of `work`, and with its warnings as headers.
pub(super) async fn read<T: Serialize>(
    queue: &Queue,
    scope: Scope,
    work: impl AsyncFnOnce(&Search<'_>) -> Result<T> + Send + 'static,
) -> Answer<Response> {
    let warnings = Arc::new(Mutex::new(Vec::new()));
    let collected = Arc::clone(&warnings);
    let receiver = Arc::new(move |_, text: String| lock(&collected).push(text));

    let answered = compute(queue, scope, async move |search| {
        let result = console::within(Console { requester: None, receiver }, work(search)).await;
        Ok(Json(result?).into_response())
    });
    let mut response = answered.await.map_err(Refusal::from).into_response();

    for text in lock(&warnings).iter() {
        let value = HeaderValue::from_bytes(text.replace(char::is_control, " ").as_bytes())?;
        response.headers_mut().append(WARNING_HEADER, value);
    }
    Ok(response)
}

/// Returns the result of `work`.
///
/// It gets a thread and a runtime of its own: the runtimes' futures are not `Send`, and no task of
/// their clients must outlive the request.
pub(super) async fn compute<T: Send + 'static>(
    queue: &Queue,
    scope: Scope,
    work: impl AsyncFnOnce(&Search<'_>) -> Result<T> + Send + 'static,
) -> Result<T> {
    let machine = queue.machine.clone();
    let blocking = move || {
        let engine = Directories::engine();
        let search = Search::of(&machine, &engine, &scope)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(Box::pin(work(&search)))
    };
    tokio::task::spawn_blocking(blocking).await?
}
