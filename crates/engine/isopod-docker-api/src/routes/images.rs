//! Images.

use crate::body::{Gone, Output};
use crate::call::{Call, Reply};
use crate::convert::image;
use crate::error::{ApiError, ApiResult};
use crate::routes::containers::reference;
use crate::routes::streams::relay;
use crate::version::ApiVersion;
use http::StatusCode;
use isopod_docker_types as wire;
use isopod_engine as domain;

/// `GET /images/json`.
pub(crate) async fn list(call: Call) -> ApiResult<Reply> {
    let mut filters =
        call.query.filters(&["before", "dangling", "label", "reference", "since", "until"])?;
    if call.version < ApiVersion::new(1, 41)
        && let Some(pattern) = call.query.text("filter")
    {
        filters.entry("reference".into()).or_default().extend([pattern]);
    }
    let options = domain::ListImages {
        all: call.query.switch("all"),
        shared_size: call.query.switch("shared-size"),
        filters,
    };
    let images = call.api.engine.images.list(options).await?;
    let mut parents = call.api.engine.images.image_parents().await?;
    let mut list = Vec::with_capacity(images.len());
    for entry in images {
        let parent_id = parents.remove(&entry.id).unwrap_or_default();
        list.push(wire::ImageSummary { parent_id, ..image::listed(entry, call.version) });
    }
    Reply::ok(&list)
}

/// `GET /images/{name}/json`.
pub(crate) async fn inspect(call: Call) -> ApiResult<Reply> {
    let platform = platform_parameter(&call)?;
    if platform.is_some() && call.query.switch("manifests") {
        return Err(ApiError::bad_request(
            "conflicting options: manifests and platform options cannot both be set",
        ));
    }
    let details = call.api.engine.images.inspect(&call.name, platform.as_deref()).await?;
    let parent = call.api.engine.images.image_parents().await?.remove(&details.summary.id);
    let inspected = image::inspect(details, call.version);
    let inspected = wire::ImageInspect { parent: parent.unwrap_or_default(), ..inspected };
    let mut document = serde_json::to_value(inspected)
        .map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    // Gone with 1.45. docker-compose 1.x takes whatever version is the newest, and cannot recreate
    // a container without this.
    let client = call.headers.get(http::header::USER_AGENT);
    let is_old_compose =
        client.is_some_and(|name| name.as_bytes().starts_with(b"docker-compose/1."));
    if call.version < ApiVersion::new(1, 45) || is_old_compose {
        document["Container"] = "".into();
        document["ContainerConfig"] = document["Config"].clone();
    }
    if call.version >= ApiVersion::new(1, 50) {
        image::without_container_fields(&mut document);
    }
    Reply::ok(&document)
}

/// `GET /images/{name}/history`.
pub(crate) async fn history(call: Call) -> ApiResult<Reply> {
    let platform = platform_parameter(&call)?;
    let history = call.api.engine.images.image_history(&call.name, platform.as_deref()).await?;
    let list: Vec<wire::ImageHistoryItem> = history.into_iter().map(image::history).collect();
    Reply::ok(&list)
}

/// `POST /images/create`: a pull or, with `fromSrc`, an import.
pub(crate) async fn create(call: Call) -> ApiResult<Reply> {
    let query = &call.query;
    let platform = query.text("platform");
    match (query.text("fromImage"), query.text("fromSrc")) {
        (Some(name), _) => {
            let tag = query.text("tag");
            // The CLI sends a tag or digest apart; without either, every tag is meant.
            let all_tags = tag.is_none() && !has_tag(&name);
            let request = domain::PullImage {
                reference: reference(Some(name), tag),
                platform,
                all_tags,
                auth: call.registry_auth()?,
            };
            call.concerns(&request.reference);
            if let Some(scope) = call.scope() {
                scope.check_pull()?;
            }
            let steps = call.api.engine.images.pull_image(request).await?;
            progress(steps).await
        }
        (None, Some(source)) => {
            let mut request = domain::ImportImage {
                reference: reference(query.text("repo"), query.text("tag")),
                message: query.text("message").unwrap_or_default(),
                changes: query.all("changes"),
                platform,
            };
            call.concerns(&request.reference);
            if let Some(scope) = call.scope() {
                scope.confine_import(&call.api.engine, &mut request).await?;
            }
            let api = call.api.clone();
            let archive = match source.as_str() {
                "-" => call.stream_body(),
                url => {
                    // The engine reaches places that the client may not.
                    if let Some(scope) = call.scope() {
                        scope.check_pull()?;
                    }
                    api.engine.builds.fetch_archive(url).await?
                }
            };
            let steps = api.engine.images.import_image(request, archive).await?;
            progress(steps).await
        }
        (None, None) => Err(ApiError::bad_request(
            "one of the parameters \"fromImage\" and \"fromSrc\" must be given",
        )),
    }
}

/// Whether a reference ends in a tag or digest (and not in a registry's port).
fn has_tag(name: &str) -> bool {
    let last = name.rsplit('/').next().unwrap_or(name);
    last.contains(':') || name.contains('@')
}

/// `POST /images/{name}/push`.
pub(crate) async fn push(call: Call) -> ApiResult<Reply> {
    let request = domain::PushImage {
        reference: reference(Some(call.name.clone()), call.query.text("tag")),
        platform: platform_parameter(&call)?,
        auth: call.registry_auth()?,
    };
    if let Some(scope) = call.scope() {
        scope.own_image(&call.api.engine, &request.reference).await?;
    }
    let steps = call.api.engine.images.push_image(request).await?;
    progress(steps).await
}

/// A platform that came as JSON (`{"os":"linux","architecture":"arm64"}`), in short form.
fn platform_parameter(call: &Call) -> ApiResult<Option<String>> {
    if call.query.all("platform").len() > 1 {
        return Err(ApiError::bad_request("multiple platform parameters not supported"));
    }
    let Some(text) = call.query.text("platform") else { return Ok(None) };
    if !text.starts_with('{') {
        return Ok(Some(text));
    }
    let platform: wire::Platform = serde_json::from_str(&text)
        .map_err(|error| ApiError::bad_request(format!("failed to parse platform: {error}")))?;
    let parts = [platform.os, platform.architecture, platform.variant];
    let parts: Vec<&str> =
        parts.iter().map(String::as_str).filter(|part| !part.is_empty()).collect();
    Ok(Some(parts.join("/")))
}

/// A stream of progress lines. A failure before the first one is an ordinary error; a later one
/// is the last line, since the status went out before.
pub(super) async fn progress(mut steps: domain::ProgressStream) -> ApiResult<Reply> {
    let first = steps.recv().await.transpose()?;
    Reply::stream("application/json", |output| report(first, steps, output))
}

async fn report(
    first: Option<domain::Progress>,
    mut steps: domain::ProgressStream,
    output: Output,
) -> Result<(), Gone> {
    if let Some(step) = first {
        output.send_line(&image::progress(step)).await?;
    }
    while let Some(step) = steps.recv().await {
        match step {
            Ok(step) => output.send_line(&image::progress(step)).await?,
            Err(error) => return output.send_line(&failure(error.full_message())).await,
        }
    }
    Ok(())
}

pub(crate) fn failure(message: String) -> wire::JsonMessage {
    let detail = wire::JsonError { message: message.clone(), ..wire::JsonError::default() };
    wire::JsonMessage { error_detail: Some(detail), error: message, ..wire::JsonMessage::default() }
}

/// `POST /images/load`.
pub(crate) async fn load(call: Call) -> ApiResult<Reply> {
    let api = call.api.clone();
    let platform = platform_parameter(&call)?;
    let is_limited = call.scope().is_some();
    let is_quiet = call.query.switch("quiet");
    let is_live = call.query.switch("live") && !is_quiet;
    let mut steps = api.engine.images.load_images(call.stream_body(), platform, is_limited).await?;
    if is_live {
        return Reply::stream("application/json", |output| report(None, steps, output));
    }

    // Many clients hang up once they have the status line, so that waits for the images. Only
    // isopod's own asks for progress during the upload.
    let mut messages: Vec<wire::JsonMessage> = Vec::new();
    while let Some(step) = steps.recv().await {
        match step {
            Ok(step) if step.stream.is_some() => messages.push(image::progress(step)),
            Ok(_) if is_quiet => {}
            Ok(step) => {
                messages.pop_if(|last| last.id == step.id);
                messages.push(image::progress(step));
            }
            // Clients look for failures in the stream only.
            Err(error) => messages.push(failure(error.full_message())),
        }
    }
    Reply::stream("application/json", |output| async move {
        for message in &messages {
            output.send_line(message).await?;
        }
        Ok(())
    })
}

/// `GET /images/get` and `GET /images/{name}/get`.
pub(crate) async fn save(call: Call) -> ApiResult<Reply> {
    let names =
        if call.name.is_empty() { call.query.all("names") } else { vec![call.name.clone()] };
    let names: Vec<String> = names
        .iter()
        .flat_map(|list| list.split(','))
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect();
    if names.is_empty() {
        return Err(ApiError::bad_request("the parameter \"names\" is missing"));
    }
    call.concerns(&names.join(","));
    if let Some(scope) = call.scope() {
        for name in &names {
            scope.own_image(&call.api.engine, name).await?;
        }
    }
    let platform = platform_parameter(&call)?;
    // isopod's own parameter, for a receiver that has the lowest layers.
    let omitted_layers = call.query.number("omitLayers")?.unwrap_or(0);
    let archive = call.api.engine.images.save_images(names, platform, omitted_layers).await?;
    Reply::stream("application/x-tar", |output| relay(archive, output))
}

/// `POST /images/{name}/tag`.
pub(crate) async fn tag(call: Call) -> ApiResult<Reply> {
    let new_name = reference(call.query.text("repo"), call.query.text("tag"));
    if new_name.is_empty() {
        return Err(ApiError::bad_request("the parameter \"repo\" is missing"));
    }
    if let Some(scope) = call.scope() {
        scope.free_image_name(&call.api.engine, &new_name).await?;
    }
    let engine = &call.api.engine;
    engine.images.tag_image(&call.name, &new_name).await?;
    if call.scope().is_none() {
        let id = engine.images.inspect(&call.name, None).await?.summary.id;
        engine.images.trust_image_name(&new_name, &id).await?;
    }
    Reply::empty(StatusCode::CREATED)
}

/// `DELETE /images/{name}`.
pub(crate) async fn remove(call: Call) -> ApiResult<Reply> {
    if call.query.get("platforms").is_some() {
        return Err(ApiError::not_implemented(
            "removing a single platform of an image is not supported",
        ));
    }
    let force = call.query.switch("force");
    let prune = !call.query.switch("noprune");
    let removed = call.api.engine.remove_image(&call.name, force, prune).await?;
    Reply::ok(&image::removals(removed))
}

/// `POST /images/prune`.
pub(crate) async fn prune(call: Call) -> ApiResult<Reply> {
    let filters = call.query.filters(&["dangling", "label", "label!", "until"])?;
    let pruned = call.api.engine.prune_images(&filters).await?;
    Reply::ok(&wire::ImagesPruneReport {
        images_deleted: image::removals(pruned.removed),
        space_reclaimed: pruned.reclaimed_bytes,
    })
}

/// `POST /isopod/images/check`.
pub(crate) async fn check(mut call: Call) -> ApiResult<Reply> {
    let check = call.json().await?;
    call.api.engine.images.check_images(&check).await?;
    Reply::ok(&())
}

/// `GET /images/search`.
pub(crate) async fn search(call: Call) -> ApiResult<Reply> {
    let term = call.query.text("term").unwrap_or_default();
    call.api.engine.images.search_images(&term).await?;
    Reply::ok(&Vec::<wire::SearchResult>::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_and_ports() {
        for (name, tagged) in [
            ("debian", false),
            ("debian:12", true),
            ("localhost:5000/debian", false),
            ("localhost:5000/debian:12", true),
            ("debian@sha256:abc", true),
        ] {
            assert_eq!(has_tag(name), tagged, "{name}");
        }
        let reference =
            |name: &str, tag: Option<&str>| reference(Some(name.into()), tag.map(Into::into));
        assert_eq!(reference("a", Some("1")), "a:1");
        assert_eq!(reference("a", Some("sha256:b")), "a@sha256:b");
        assert_eq!(reference("a", None), "a");
    }
}
