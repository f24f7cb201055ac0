//! Finds the manifests and Dockerfiles below a folder.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_kube_client::{Object, Resource};
use serde_json::Value;

const COMPOSE_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const DEPTH_MAX: usize = 3;
/// Kinds that others need, in the order in which they are applied. All others follow.
const FIRST_KINDS: [&str; 7] = [
    "Namespace",
    "CustomResourceDefinition",
    "PriorityClass",
    "ServiceAccount",
    "Secret",
    "ConfigMap",
    "Service",
];

pub(super) struct Manifest {
    /// The file and line.
    pub(super) place: String,
    pub(super) object: Value,
}

impl Manifest {
    pub(super) fn label(&self) -> String {
        label(&self.object)
    }

    /// Sets the namespace, unless the object names one or has none.
    pub(super) fn place_in(&mut self, resource: &Resource, namespace: &str) {
        if resource.namespaced && self.object.namespace().is_empty() {
            self.object["metadata"]["namespace"] = namespace.into();
        }
    }
}

pub(super) fn label(object: &Value) -> String {
    isopod_command::output::sanitize(&format!(
        "{}/{}",
        object["kind"].text().to_lowercase(),
        object.name()
    ))
    .to_string()
}

#[derive(Default)]
pub(super) struct Folder {
    pub(super) manifests: Vec<Manifest>,
    /// The folders that hold a Dockerfile.
    pub(super) contexts: Vec<PathBuf>,
}

impl Folder {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let mut folder = Self::default();
        folder.visit(path, 0)?;
        ensure!(!folder.manifests.is_empty(), "{} holds no Kubernetes manifests", path.display());
        let rank =
            |kind: &Value| FIRST_KINDS.iter().position(|first| kind == first).unwrap_or(usize::MAX);
        folder.manifests.sort_by_key(|manifest| rank(&manifest.object["kind"]));
        Ok(folder)
    }

    /// Returns whether a folder has no file that may be a manifest.
    pub(super) fn is_empty(path: &Path) -> bool {
        let mut folder = Self::default();
        folder.visit(path, 0).is_ok() && folder.manifests.is_empty()
    }

    fn visit(&mut self, directory: &Path, depth: usize) -> Result<()> {
        for (marker, tool) in [("kustomization.yaml", "kubectl apply -k"), ("Chart.yaml", "helm")] {
            ensure!(
                !directory.join(marker).exists(),
                "{} has a {marker}; use {tool} for it",
                directory.display()
            );
        }
        if directory.join("Dockerfile").is_file() {
            self.contexts.push(directory.to_owned());
            // The files of an image are not manifests.
            if depth > 0 {
                return Ok(());
            }
        }
        for path in
            entries(directory).with_context(|| format!("cannot read {}", directory.display()))?
        {
            if path.is_dir() && depth < DEPTH_MAX {
                self.visit(&path, depth + 1)?;
            } else if let Some(text) =
                manifest_text(&path).with_context(|| format!("cannot read {}", path.display()))?
            {
                self.add(&path, &text)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, path: &Path, text: &str) -> Result<()> {
        let file = || path.display().to_string();
        let documents = isopod_yaml::parse_with(text, &isopod_yaml::Options::kubernetes())
            .with_context(file)?;
        for document in documents.iter().filter(|document| !document.is_null()) {
            let (place, value) = (
                format!("{}:{}", file(), document.position.line),
                document.to_json().with_context(file)?,
            );
            let is_list = value["kind"].text().ends_with("List") && value["items"].is_array();
            for object in if is_list { value["items"].items().to_vec() } else { vec![value] } {
                for (name, value) in [
                    ("apiVersion", &object["apiVersion"]),
                    ("kind", &object["kind"]),
                    ("metadata.name", &object["metadata"]["name"]),
                ] {
                    ensure!(
                        !value.text().is_empty(),
                        "{place}: the object needs {name} as a string"
                    );
                }
                self.manifests.push(Manifest { place: place.clone(), object });
            }
        }
        Ok(())
    }
}

/// Returns whether a folder has manifests at its top, and nothing that the engine's `up` would use.
pub(super) fn is_only_manifests(named: Option<&String>) -> bool {
    let Ok(directory) = std::path::absolute(named.map_or(".", String::as_str)) else {
        return false;
    };
    let has_compose_file =
        |directory: &Path| COMPOSE_FILES.iter().any(|name| directory.join(name).exists());
    // The operand of a compose project may be a service with a folder of its name.
    let here = std::env::current_dir().unwrap_or_default();
    let is_service_like = named.is_none_or(|named| !named.contains('/'));
    let is_compose = has_compose_file(&directory)
        || directory.join("Dockerfile").exists()
        || is_service_like
            && (std::env::var_os("COMPOSE_FILE").is_some()
                || here.ancestors().any(has_compose_file));
    !is_compose
        && entries(&directory)
            .unwrap_or_default()
            .iter()
            .any(|path| matches!(manifest_text(path), Ok(Some(_))))
}

fn entries(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut paths = directory
        .read_dir()?
        .map(|entry| Ok(entry?.path()))
        .collect::<std::io::Result<Vec<_>>>()?;
    paths.retain(|path| {
        path.file_name().is_some_and(|name| {
            !name.as_encoded_bytes().starts_with(b".") && name != "node_modules"
        })
    });
    paths.sort();
    Ok(paths)
}

/// Returns the text of a YAML or JSON file that mentions `apiVersion`.
fn manifest_text(path: &Path) -> std::io::Result<Option<String>> {
    let is_data = path
        .extension()
        .is_some_and(|extension| ["yaml", "yml", "json"].iter().any(|known| extension == *known));
    if !is_data || !path.is_file() {
        return Ok(None);
    }
    Ok(Some(std::fs::read_to_string(path)?).filter(|text| text.contains("apiVersion")))
}
