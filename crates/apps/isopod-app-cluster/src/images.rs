//! Builds the images that manifests name, from folders of the same name.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use isopod_kube_client::Object;
use serde_json::Value;

use super::engine::Engine;
use super::manifests::Folder;

const CONTAINER_LISTS: [&str; 2] = ["initContainers", "containers"];

pub(super) struct Build {
    pub(super) image: String,
    pub(super) context: PathBuf,
}

impl Build {
    /// Builds the image on the engine, and returns its ID.
    pub(super) async fn run(&self, engine: &Engine) -> Result<String> {
        let Self { image, context } = self;
        let words = ["build".into(), format!("--tag={image}").into(), "--".into(), context.into()];
        let has_built = engine.run::<OsString>(words)?;
        ensure!(has_built, "cannot build {image} from {}", context.display());

        let built = engine.client.images().inspect(image).await;
        Ok(built.with_context(|| format!("the image {image} is gone"))?.id)
    }
}

/// Returns a build for each image whose last path segment is the name of a folder with a Dockerfile.
pub(super) fn plan(folder: &Folder) -> Vec<Build> {
    let templates = folder
        .manifests
        .iter()
        .filter_map(|manifest| manifest.object.pointer(template_pointer(&manifest.object)));
    let containers = templates.flat_map(|template| {
        CONTAINER_LISTS.iter().flat_map(|list| template["spec"][list].items())
    });
    let images: BTreeSet<&str> = containers.map(|container| container["image"].text()).collect();
    let build = |image: &str| {
        let name = image.rsplit('/').next()?.split(':').next()?;
        let is_named = |path: &&PathBuf| {
            path.canonicalize().is_ok_and(|path| path.file_name().is_some_and(|own| own == name))
        };
        Some(Build {
            image: image.to_owned(),
            context: folder.contexts.iter().find(is_named)?.clone(),
        })
    };
    images.into_iter().filter(|image| !image.contains('@')).filter_map(build).collect()
}

/// Makes the containers that use an image take the local one, and roll out when its ID changes.
pub(super) fn pin(object: &mut Value, image: &str, id: &str) {
    let Some(template) = object.pointer_mut(template_pointer(object)) else { return };
    let mut names = Vec::new();
    for list in CONTAINER_LISTS {
        let containers =
            template.pointer_mut(&format!("/spec/{list}")).and_then(Value::as_array_mut);
        for container in
            containers.into_iter().flatten().filter(|container| container["image"] == image)
        {
            if container["imagePullPolicy"].is_null() {
                container["imagePullPolicy"] = "IfNotPresent".into();
            }
            names.push(container["name"].text().to_owned());
        }
    }
    // The server reports metadata of the wrong type.
    let is_map = |value: &Value| value.is_null() || value.is_object();
    if is_map(&template["metadata"]) && is_map(&template["metadata"]["annotations"]) {
        for name in names {
            template["metadata"]["annotations"][format!("image.isopod.io/{name}")] = id.into();
        }
    }
}

fn template_pointer(object: &Value) -> &'static str {
    match object["kind"].text() {
        "Pod" => "",
        "CronJob" => "/spec/jobTemplate/spec/template",
        _ => "/spec/template",
    }
}
