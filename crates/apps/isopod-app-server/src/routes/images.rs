//! The routes by which a release's images reach another server.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::response::Response;
use futures_util::StreamExt;
use http::{Method, StatusCode};
use isopod_app::Application;
use isopod_app_api::{Code, Image, ImageList, Problem, Scope};
use isopod_app_checkout::build_digest;
use isopod_client::api::optional;
use isopod_client::{JsonLines, Payload, query};
use isopod_compose_executor::load_source;
use isopod_release::Directories;
use serde::Deserialize;
use utoipa::IntoParams;

use super::answer::{Answer, Sender};
use super::apps::read;
use crate::authorize::{Access, authorize};
use crate::changes::check_name;
use crate::operations::queue::Queue;
use crate::place::Search;
use crate::reads::{self, EFFECT};

/// The pieces of an archive that wait for the engine.
const QUEUED_PIECES: usize = 4;

#[derive(Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Export {
    /// The number of lowest layers that the receiver has already.
    omitted_layers: usize,
}

/// Lists the images of the release that runs.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/images",
    params(("name" = String, Path), Scope),
    responses((status = OK, body = ImageList), (status = "default", body = Problem)),
)]
pub(super) async fn list_images(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Query(scope): Query<Scope>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Read(&name, &scope))?;
    // A digest would let a viewer test guesses at a secret among the build arguments.
    let may_compare = authorize(&caller, Access::Output(&name, &scope)).is_ok();
    read(&queue, scope, async move |search| {
        let mut list = running_images(search, &name).await?;
        if may_compare {
            add_builds(search, &name, &mut list).await?;
        }
        Ok(list)
    })
    .await
}

/// Returns one of those images as an archive without tags.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/images/{id}",
    params(("name" = String, Path), ("id" = String, Path), Export),
    responses((status = OK, content_type = "application/x-tar"), (status = "default", body = Problem)),
)]
pub(super) async fn export_image(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path((name, id)): Path<(String, String)>,
    Query(Export { omitted_layers }): Query<Export>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Output(&name, &Scope::default()))?;
    let parameters = query(&[("names", &id), ("omitLayers", &omitted_layers.to_string())]);

    // The role covers this application's images only.
    let checked = read(&queue, Scope::default(), async move |search| {
        let is_own = running_images(search, &name).await?.images.values().any(|it| it.id == id);
        let unknown = || Problem::new(Code::NotFound, format!("{name} does not run that image"));
        Ok(is_own.then_some(()).ok_or_else(unknown)?)
    });
    let checked = checked.await?;
    if !checked.status().is_success() {
        return Ok(checked);
    }

    let path = format!("/images/get{parameters}");
    let archive = Directories::engine().stream(Method::GET, &path, &[], Payload::Empty).await?;
    let answer = Response::builder().header(http::header::CONTENT_TYPE, "application/x-tar");
    Ok(answer.body(Body::new(archive.into_body()))?)
}

/// Loads such an archive, for a promotion.
#[utoipa::path(
    post,
    path = "/v1/apps/{name}/images",
    params(("name" = String, Path)),
    request_body(content = String, content_type = "application/octet-stream"),
    responses((status = NO_CONTENT), (status = "default", body = Problem)),
)]
pub(super) async fn import_images(
    Sender(caller): Sender,
    Path(name): Path<String>,
    body: Body,
) -> Answer<StatusCode> {
    check_name(&name)?;
    authorize(&caller, Access::Import(&name))?;

    let (sender, receiver) = tokio::sync::mpsc::channel(QUEUED_PIECES);
    let pass_on = async move {
        let mut pieces = body.into_data_stream();
        while let Some(piece) = pieces.next().await {
            // The rest is read all the same: a client that is cut off would not see the engine's refusal.
            sender.send(piece.map_err(std::io::Error::other)).await.ok();
        }
    };
    let ((), loaded) = tokio::join!(pass_on, load(Payload::Stream(receiver)));
    loaded.context("cannot load the image")?;
    Ok(StatusCode::NO_CONTENT)
}

async fn load(archive: Payload) -> Result<()> {
    #[derive(Deserialize)]
    struct Message {
        error: Option<String>,
    }

    let answer =
        Directories::engine().stream(Method::POST, "/images/load?quiet=1", &[], archive).await?;
    let mut messages = JsonLines::new(answer.into_body());
    while let Some(message) = messages.next().await? {
        if let Message { error: Some(error) } = serde_json::from_str(message.get())? {
            return Err(anyhow!(error));
        }
    }
    Ok(())
}

/// Sets the `build` of each image whose service has a stored source. `env set` changes a source and
/// builds nothing, so that of the first release with the image counts.
async fn add_builds(search: &Search<'_>, name: &str, list: &mut ImageList) -> Result<()> {
    let Some(current) = &list.release else { return Ok(()) };
    let found = search.find(name, &[], EFFECT).await?;
    let app = reads::app(search.engine, found.as_ref(), name).await?;
    let releases = app.map(|app| app.releases).unwrap_or_default();
    let sources = match found {
        Some(found) => found.deployed.sources().await?,
        None => search.engine.apps().sources(name).await?,
    };

    let mut projects = BTreeMap::new();
    for (name, image) in &mut list.images {
        let own = &current.services[name];
        let versions = releases.iter().filter_map(|release| release.services.get(name));
        let mut same = versions.filter(|it| it.image == own.image && it.image_id == own.image_id);
        let Some((id, source)) = same.find_map(|it| sources.get_key_value(&it.source_id)) else {
            continue;
        };
        if !projects.contains_key(id) {
            projects.insert(id, load_source(source)?);
        }
        image.build = projects[id].service(name).map(build_digest);
    }
    Ok(())
}

async fn running_images(search: &Search<'_>, name: &str) -> Result<ImageList> {
    let found = search.find(name, &[], EFFECT).await?;
    let record = reads::app(search.engine, found.as_ref(), name).await?.map(Application::from);
    // The record of an application that has moved away is out of date.
    let record = record.filter(|it| !matches!(it.place, isopod_app::Place::Elsewhere { .. }));
    let release = record.as_ref().and_then(Application::current_release).cloned();

    let mut list = ImageList { release: release.clone(), ..ImageList::default() };
    for (name, service) in release.into_iter().flat_map(|release| release.services) {
        // A cluster records no ID, and has one in the name of each image that it has built.
        let reference =
            if service.image_id.is_empty() { &service.image } else { &service.image_id };
        if let Some(image) = optional(search.engine.images().inspect(reference).await)? {
            let layers = image.root_fs.layers;
            let image = Image { name: service.image, id: image.id, layers, build: None };
            list.images.insert(name, image);
        }
    }
    Ok(list)
}
