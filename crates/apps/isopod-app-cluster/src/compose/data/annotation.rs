//! The annotation of a namespace that records where a project's data is.

use std::path::Path;

use anyhow::{Context, Result};
use isopod_kube_client::{Client, Key, Object, Patch, Query, Resource};
use isopod_kube_compose::DataLocation;
use isopod_kube_types::core;
use isopod_kube_workload::label_value;
use serde_json::json;

use super::Locations;
use crate::lifecycle::view;

pub(super) const ANNOTATION_PREFIX: &str = "data-v1.isopod.io/";

/// Returns the locations that a Namespace records, each with its project.
pub(in crate::compose) fn all_locations(
    namespace: &serde_json::Value,
) -> Result<Vec<(String, DataLocation)>> {
    let mut all = Vec::new();
    for (key, text) in view::<core::Namespace>(namespace).metadata.annotations.iter() {
        let Some(project) = key.strip_prefix(ANNOTATION_PREFIX) else { continue };
        let locations: Locations = serde_json::from_str(text)
            .with_context(|| format!("the annotation {key} is damaged"))?;
        all.extend(locations.into_values().map(|location| (project.to_owned(), location)));
    }
    Ok(all)
}

fn annotation(project: &str) -> String {
    format!("{ANNOTATION_PREFIX}{}", label_value(project))
}

/// Returns the locations that the namespace records for a project.
pub(crate) async fn read(client: &Client, query: &Query, project: &str) -> Result<Locations> {
    let namespace = match client.find(&Resource::NAMESPACES, &Key::new("", &query.namespace)).await
    {
        // The namespace is somebody else's, so only the controllers have the locations, as in `write`.
        Err(error) if error.code() == 403 => None,
        found => found?,
    };
    let key = annotation(project);
    let Some(text) = namespace.as_ref().and_then(|it| it.annotation(&key)) else {
        return Ok(Locations::new());
    };
    serde_json::from_str(text).with_context(|| {
        format!("the annotation {key} of the namespace {} is damaged", query.namespace)
    })
}

pub(super) async fn write(
    client: &Client,
    query: &Query,
    project: &str,
    all: &Locations,
) -> Result<()> {
    let annotations = json!({annotation(project): serde_json::to_string(all)?});
    let path = Resource::NAMESPACES.path(&Key::new("", &query.namespace));
    match client
        .patch(&path, Patch::Merge, &json!({"metadata": {"annotations": annotations}}))
        .await
    {
        // The namespace is somebody else's, and the controllers have the locations for now.
        Err(error) if error.code() == 403 => Ok(()),
        patched => patched.map(drop).context("cannot record where the project's data is"),
    }
}

/// Forgets the locations within some directories, whose files have gone into claims.
pub(in crate::compose) async fn forget(
    client: &Client,
    query: &Query,
    project: &str,
    directories: &[&Path],
) -> Result<()> {
    let mut all = read(client, query, project).await?;
    all.retain(|_, location| !directories.iter().any(|it| location.path.starts_with(it)));
    write(client, query, project, &all).await
}
