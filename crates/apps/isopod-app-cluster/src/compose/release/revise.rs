//! Translates a change of variables: converts the release's own source again, without its files.

use anyhow::{Context, Result};
use isopod_app_service::{Revision, StandIn};
use isopod_client::api::apps::{Source, StoredVariables};
use isopod_compose::Project;
use isopod_compose_executor::load_source;
use isopod_kube_client::{Client, Query};
use isopod_kube_compose::{Application, Component, Target, convert};
use isopod_kube_operations::objects;
use isopod_kube_types::core::{ConfigMap, Secret};

use super::super::history::{History, ServiceRelease, Services};
use super::super::inputs::{Inputs, narrow};
use super::super::volumes::Deployed;
use super::super::{certificates, data, data_node, images, new_target, placement, rollout};
use crate::engine::Engine;
use crate::image_name::{has_digest, has_id_tag};
use crate::lifecycle::{Controller, view};
use crate::server::Connection;

/// Converts the changed services, and creates the claims that they lack.
pub(super) async fn convert_revisions(
    client: &Client,
    history: &History,
    revisions: &[Revision],
) -> Result<Vec<Component>> {
    let query = &history.query;
    let deployed = Deployed::read(client, query).await?;
    let contents = read_mounted_files(client, query).await?;

    let mut revised = Vec::new();
    for revision in revisions.iter().filter(|revision| !revision.changed.is_empty()) {
        let mut project = revision.after.clone();
        let mut target = new_target(query);
        Inputs::restore(&revision.source, &contents, &mut project, &mut target)?;
        for name in revision.changed.iter().filter(|name| revision.new_image(name).is_some()) {
            // The nodes pull the new image by its name. It is not inspected before the next `up`, so
            // the old image's health check and ports stay in `target.image_configs`.
            target.images.remove(name);
        }

        let mut application =
            convert_for(client, query, &deployed, &mut project, &mut target).await?;
        application.services.retain(|component| revision.changed.contains(&component.name));
        data::check(&project, &deployed, &application)?;
        super::check_domains(client, &project.name, &application).await?;
        placement::keep_together(client, &mut application, query, None).await?;
        let namespace = super::super::namespace_object(&query.namespace, &project.name);
        rollout::prepare(client, &namespace, &application, query).await?;

        revised.extend(application.services);
    }
    Ok(revised)
}

/// Converts a project with the facts that the cluster has at present.
async fn convert_for(
    client: &Client,
    query: &Query,
    deployed: &Deployed,
    project: &mut Project,
    target: &mut Target,
) -> Result<Application> {
    target.data_node = data_node(client, &project.name, query).await?;
    deployed.describe(target)?;
    data::pin(client, query, deployed, project, target).await?;
    certificates::read_stored(client, project, query, target).await?;
    Ok(convert(project, target)?)
}

/// Converts a client's project, for a release that has no source.
pub(super) async fn reproduce(
    connection: &Connection,
    engine: &Engine,
    history: &History,
    mut source: Source,
    variables: StoredVariables,
) -> Result<StandIn> {
    let client = &connection.client;
    let query = &history.query;
    let running: &Services =
        history.model(history.application.current.context("no release runs")?)?;
    let deployed = Deployed::read(client, query).await?;

    source.stored = variables;
    source.data.clear();
    let mut project = load_source(&source)?;
    narrow(&mut project, &source.services, &[])?;
    let mut target = new_target(query);
    target.local_node = connection.local_node();
    source.data = data::place(client, query, &deployed, None, &mut project, &mut target).await?;
    for service in running.values() {
        let controller: Controller = view(service.controller());
        target.images.insert(service.service.clone(), controller.image().to_owned());
    }
    // Only pinned names are kept. Any other comes from the compose file, so that a changed
    // `image:` there changes the hash.
    target.images.retain(|_, image| has_id_tag(image) || has_digest(image));
    images::read_configs(engine, &project, &mut target).await;

    let application = convert_for(client, query, &deployed, &mut project, &mut target).await?;
    Inputs::record(&mut source, &target, &[])?;
    let hash = |it: &Component| (it.name.clone(), ServiceRelease::of(it).summary().config_hash);
    Ok(StandIn { source, hashes: application.services.iter().map(hash).collect() })
}

/// Returns the values of the project's Secrets and ConfigMaps that hold files.
async fn read_mounted_files(client: &Client, query: &Query) -> Result<Vec<Vec<u8>>> {
    let mut contents = Vec::new();

    let opaque = Query { fields: "type=Opaque".to_owned(), ..query.clone() };
    for secret in objects::list::<Secret>(client, &opaque).await? {
        contents.extend(secret.data.iter().map(|(_, bytes)| bytes.0.clone()));
    }
    for config in objects::list::<ConfigMap>(client, query).await? {
        contents.extend(config.data.iter().map(|(_, text)| text.as_bytes().to_vec()));
        contents.extend(config.binary_data.iter().map(|(_, bytes)| bytes.0.clone()));
    }
    Ok(contents)
}
