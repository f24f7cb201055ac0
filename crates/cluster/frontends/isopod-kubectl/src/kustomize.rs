//! `-k`: a kustomization that only gathers other manifests. One that transforms them is refused.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use isopod_kube_client::Object;
use serde_json::Value;

use crate::manifests;

const FILE_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
const SUPPORTED: [&str; 5] = ["apiVersion", "kind", "metadata", "resources", "bases"];
/// The deepest nesting of directories, which also ends a cycle.
const DEPTH_MAX: usize = 16;

/// Returns the objects of a directory's kustomization.
pub(crate) fn build(directory: &Path) -> Result<Vec<Value>> {
    let mut objects = Vec::new();
    gather(directory, 0, &mut objects)?;
    // Other objects depend on these.
    objects
        .sort_by_key(|it| !matches!(it["kind"].text(), "Namespace" | "CustomResourceDefinition"));
    Ok(objects)
}

fn gather(directory: &Path, depth: usize, objects: &mut Vec<Value>) -> Result<()> {
    let path = FILE_NAMES.iter().map(|name| directory.join(name)).find(|path| path.exists());
    let path =
        path.with_context(|| format!("{} has no kustomization.yaml", directory.display()))?;
    let place = || format!("cannot use {}", path.display());
    ensure!(depth < DEPTH_MAX, "{}: its resources form a cycle", place());

    let text = isopod_base::text::read(&path).with_context(place)?;
    let kustomization = manifests::parse_one(&text).with_context(place)?;
    let fields = kustomization.as_object().context("it is not a map").with_context(place)?;
    if let Some(name) = fields.keys().find(|name| !SUPPORTED.contains(&name.as_str())) {
        bail!("{}: {name} is not supported; pipe `kustomize build` to -f -", place());
    }

    for list in ["resources", "bases"].map(|name| &kustomization[name]) {
        let names: Option<Vec<String>> =
            serde_json::from_value(list.clone()).with_context(place)?;
        for name in names.unwrap_or_default() {
            let resource = directory.join(&name);
            if resource.is_dir() {
                gather(&resource, depth + 1, objects)?;
                continue;
            }
            let file = resource.canonicalize().with_context(|| format!("{}: {name}", place()))?;
            let is_inside = file.starts_with(directory.canonicalize()?);
            ensure!(is_inside, "{}: the file {name} is not in or below its directory", place());
            manifests::read(&file, false, objects)?;
        }
    }
    Ok(())
}
