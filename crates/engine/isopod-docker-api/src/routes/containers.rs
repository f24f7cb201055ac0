//! Containers: what is answered by a document or a status. Streams are next door.

use crate::call::{Call, Reply};
use crate::convert::sent::Sent;
use crate::convert::v1_52;
use crate::convert::{container, create as request, host};
use crate::error::{ApiError, ApiResult};
use crate::query::Query;
use crate::version::ApiVersion;
use http::StatusCode;
use isopod_app::FORWARD_LABEL;
use isopod_base::times::Timestamp;
use isopod_compose::jobs::SCHEDULE_LABEL;
use isopod_docker_types as wire;
use isopod_engine as domain;

/// The filters of a container list.
const LIST_FILTERS: [&str; 14] = [
    "ancestor",
    "before",
    "exited",
    "expose",
    "health",
    "id",
    "is-task",
    "isolation",
    "label",
    "name",
    "network",
    "publish",
    "since",
    "status",
];

/// `GET /isopod/containers`: the changes of the list of all containers after the revision `since`.
pub(crate) async fn list_changes(call: Call) -> ApiResult<Reply> {
    #[derive(serde::Serialize)]
    #[serde(rename_all = "PascalCase")]
    struct Changes {
        revision: u64,
        changed: Vec<wire::ContainerSummary>,
        order: Option<Vec<String>>,
    }

    let since = call.query.number("since")?.unwrap_or(0);
    let domain::ListChanges { revision, changed, order } =
        call.api.engine.inspector.list_changes(since);
    let now = Timestamp::now();
    let changed = changed.iter().map(|details| container::summary(details, now)).collect();
    Reply::ok(&Changes { revision, changed, order })
}

/// `GET /containers/json`.
pub(crate) async fn list(call: Call) -> ApiResult<Reply> {
    let known: Vec<&str> = LIST_FILTERS.iter().copied().chain(["mount-type", "volume"]).collect();
    let filters = call.query.filters(&known)?;
    check_states(&filters)?;
    let limit: Option<i64> = call.query.number("limit")?;
    let options = domain::ListContainers {
        all: call.query.switch("all"),
        limit: limit.filter(|limit| *limit > 0).and_then(|limit| usize::try_from(limit).ok()),
        size: call.query.switch("size"),
        filters,
    };
    let now = Timestamp::now();
    let containers = call.api.engine.inspector.containers(options).await?;
    let mut list: Vec<wire::ContainerSummary> =
        containers.iter().map(|details| container::summary(details, now)).collect();
    if call.version < ApiVersion::new(1, 46) {
        list.iter_mut().for_each(|summary| summary.host_config.annotations.clear());
    }
    if call.version >= ApiVersion::new(1, 52) {
        let pairs = list.into_iter().zip(&containers);
        let list = pairs.map(|(summary, it)| v1_52::ContainerSummary::new(summary, &it.state));
        return Reply::ok(&Vec::from_iter(list));
    }
    Reply::ok(&list)
}

fn check_states(filters: &domain::Filters) -> ApiResult<()> {
    const STATES: [&str; 7] =
        ["created", "running", "paused", "restarting", "removing", "exited", "dead"];
    let asked = filters.get("status").into_iter().flatten();
    match asked.into_iter().find(|state| !STATES.contains(&state.as_str())) {
        Some(state) => Err(ApiError::bad_request(format!(
            "invalid filter 'status={state}': invalid value for state ({state}): must be one of {}",
            STATES.join(", ")
        ))),
        None => Ok(()),
    }
}

/// `POST /containers/create`.
pub(crate) async fn create(mut call: Call) -> ApiResult<Reply> {
    let body: Option<wire::ContainerCreateRequest> = call.optional_json().await?;
    let body = body.ok_or_else(|| ApiError::bad_request("invalid JSON: EOF"))?;
    if body.config == wire::ContainerConfig::default() {
        let message = "config cannot be empty in order to create a container: no image and no command specified";
        return Err(ApiError::bad_request(message));
    }
    let name = call.query.text("name");
    let platform = call.query.text("platform");
    let memo = Sent::of(&body).to_memo();
    let (mut request, mut warnings) = request::request(body, name, platform, call.version)?;
    call.concerns(request.name.as_deref().unwrap_or_default());
    if let Some(scope) = call.scope() {
        scope.confine_container(&call.api.engine, &mut request).await?;
    }
    let labels = request.config.labels.clone();
    let options = isopod_engine::CreateOptions { memo, ..Default::default() };
    let made = call.api.engine.creator.create(request, options).await?;
    crate::proxy::notice(&call.api, &made.id).await;
    call.api.jobs.notice(&labels);
    warnings.splice(..0, made.warnings);
    Reply::json(StatusCode::CREATED, &wire::ContainerCreateResponse { id: made.id, warnings })
}

/// `GET /containers/{name}/json`.
pub(crate) async fn inspect(call: Call) -> ApiResult<Reply> {
    let details =
        call.api.engine.inspector.container(&call.name, call.query.switch("size")).await?;
    let memo = call.api.engine.inspector.container_memo(&details.id)?;

    let mut document = container::inspect(details, call.version);
    Sent::from_memo(&memo).restore(&mut document.host_config);
    Reply::ok(&document)
}

/// `POST /containers/{name}/start`.
pub(crate) async fn start(mut call: Call) -> ApiResult<Reply> {
    // Clients of old gave the host's half of the configuration here; an empty one is let pass.
    if call.bytes().await?.len() > 7 {
        return Err(ApiError::bad_request(
            "starting container with non-empty request body was deprecated since API v1.22 and removed in v1.24",
        ));
    }
    if call.query.text("checkpoint").is_some() {
        return Err(ApiError::not_implemented("checkpoints are not supported by isopod"));
    }
    call.api.engine.tasks.start_container(&call.name).await?;
    Reply::no_content()
}

/// The signal and the timeout of a stop or restart.
fn stop_options(call: &Call) -> ApiResult<(Option<String>, Option<i64>)> {
    // The signal came with 1.42.
    let signal = call.query.text("signal").filter(|_| call.version >= ApiVersion::new(1, 42));
    Ok((signal, call.query.number("t")?))
}

/// `POST /containers/{name}/stop`.
pub(crate) async fn stop(call: Call) -> ApiResult<Reply> {
    let (signal, timeout) = stop_options(&call)?;
    call.api.engine.tasks.stop_container(&call.name, signal.as_deref(), timeout).await?;
    Reply::no_content()
}

/// `POST /containers/{name}/restart`.
pub(crate) async fn restart(call: Call) -> ApiResult<Reply> {
    let (signal, timeout) = stop_options(&call)?;
    call.api.engine.tasks.restart_container(&call.name, signal.as_deref(), timeout).await?;
    Reply::no_content()
}

/// `POST /containers/{name}/kill`.
pub(crate) async fn kill(call: Call) -> ApiResult<Reply> {
    call.api.engine.tasks.kill_container(&call.name, call.query.text("signal").as_deref()).await?;
    Reply::no_content()
}

/// `POST /containers/{name}/pause`.
pub(crate) async fn pause(call: Call) -> ApiResult<Reply> {
    call.api.engine.tasks.pause_container(&call.name).await?;
    Reply::no_content()
}

/// `POST /containers/{name}/unpause`.
pub(crate) async fn unpause(call: Call) -> ApiResult<Reply> {
    call.api.engine.tasks.unpause_container(&call.name).await?;
    Reply::no_content()
}

/// `POST /containers/{name}/rename`.
pub(crate) async fn rename(call: Call) -> ApiResult<Reply> {
    let new_name = call.query.get("name").unwrap_or_default().trim_start_matches('/');
    if new_name.is_empty() {
        return Err(ApiError::bad_request("Neither old nor new names may be empty"));
    }
    call.api.engine.containers.rename_container(&call.name, new_name).await?;
    Reply::no_content()
}

/// `POST /containers/{name}/update`.
pub(crate) async fn update(mut call: Call) -> ApiResult<Reply> {
    let update = host::update(call.json().await?, call.version)?;
    if let Some(scope) = call.scope() {
        scope.check_update(&update)?;
    }
    let warnings = call.api.engine.containers.update_container(&call.name, update).await?;
    Reply::ok(&wire::UpdateResponse { warnings })
}

/// The size of a terminal: height and width.
pub(crate) fn terminal_size(query: &Query) -> ApiResult<(u16, u16)> {
    let side = |key: &str| -> ApiResult<u16> {
        let text = query.get(key).unwrap_or_default();
        text.parse().map_err(|_| {
            let side = if key == "h" { "height" } else { "width" };
            let is_number = text.strip_prefix('-').unwrap_or(text).parse::<u128>().is_ok();
            let why = if is_number { "value out of range" } else { "invalid syntax" };
            ApiError::bad_request(format!("invalid resize {side} \"{text}\": {why}"))
        })
    };
    Ok((side("h")?, side("w")?))
}

/// `POST /containers/{name}/resize`.
pub(crate) async fn resize(call: Call) -> ApiResult<Reply> {
    let (height, width) = terminal_size(&call.query)?;
    call.api.engine.logs.resize_container(&call.name, height, width).await?;
    Reply::empty(StatusCode::OK)
}

/// `DELETE /containers/{name}`.
pub(crate) async fn remove(call: Call) -> ApiResult<Reply> {
    if call.query.switch("link") {
        call.api.engine.containers.remove_link(&call.name).await?;
        return Reply::no_content();
    }
    let options = domain::RemoveContainer {
        force: call.query.switch("force"),
        volumes: call.query.switch("v"),
    };
    // The removal reports a container that does not exist.
    let container = call.api.engine.inspector.container(&call.name, false).await.ok();
    let backlog = match &container {
        Some(container) => crate::log_archive::before_removal(&call.api, container).await,
        None => None,
    };
    call.api.engine.containers.remove_container(&call.name, options).await?;
    if let Some(container) = container {
        call.api.jobs.notice(&container.config.labels);
    }
    if let Some(backlog) = backlog {
        crate::log_archive::after_removal(backlog).await;
    }
    Reply::no_content()
}

/// `GET /containers/{name}/top`.
pub(crate) async fn top(call: Call) -> ApiResult<Reply> {
    let ps_args = call.query.text("ps_args").unwrap_or_else(|| "-ef".into());
    let top = call.api.engine.inspector.container_top(&call.name, &ps_args).await?;
    Reply::ok(&wire::ContainerTopResponse { processes: top.processes, titles: top.titles })
}

/// `GET /containers/{name}/changes`.
pub(crate) async fn changes(call: Call) -> ApiResult<Reply> {
    let changes = call.api.engine.files.container_changes(&call.name).await?;
    if changes.is_empty() {
        // A nil slice in Go's eyes.
        return Reply::ok(&());
    }
    Reply::ok(&container::changes(changes)?)
}

/// `POST /containers/prune`.
pub(crate) async fn prune(call: Call) -> ApiResult<Reply> {
    let filters = call.query.filters(&["label", "label!", "until"])?;
    // A scheduled container is in use between its runs, and keeps its network, volumes and image.
    // The forwarder of a service that has moved never runs, but the proxy serves its labels.
    let spared = [SCHEDULE_LABEL, FORWARD_LABEL];
    let pruned = call.api.engine.containers.prune_containers(&filters, &spared).await?;
    Reply::ok(&wire::ContainersPruneReport {
        containers_deleted: pruned.removed,
        space_reclaimed: pruned.reclaimed_bytes,
    })
}

/// `POST /commit`.
pub(crate) async fn commit(mut call: Call) -> ApiResult<Reply> {
    let config: Option<wire::ContainerConfig> = call.optional_json().await?;
    let mut container = call
        .query
        .text("container")
        .ok_or_else(|| ApiError::bad_request("the parameter \"container\" is missing"))?;
    let mut commit = domain::CommitContainer {
        reference: reference(call.query.text("repo"), call.query.text("tag")),
        comment: call.query.text("comment").unwrap_or_default(),
        author: call.query.text("author").unwrap_or_default(),
        pause: call.query.switch_or("pause", true),
        changes: call.query.all("changes"),
        config: config.map(request::config).transpose()?,
    };
    call.concerns(&container);
    if let Some(scope) = call.scope() {
        scope.confine_commit(&call.api.engine, &mut container, &mut commit).await?;
    }
    let id = call.api.engine.files.commit_container(&container, commit).await?;
    Reply::json(StatusCode::CREATED, &wire::IdResponse { id })
}

/// `repository[:tag]` of the two parameters that requests split it into.
pub(crate) fn reference(repository: Option<String>, tag: Option<String>) -> String {
    match (repository, tag) {
        (None, _) => String::new(),
        (Some(name), None) => name,
        (Some(name), Some(tag)) if tag.contains(':') => format!("{name}@{tag}"),
        (Some(name), Some(tag)) => format!("{name}:{tag}"),
    }
}
