//! Finds and parses the files of the manifests folder, by k3s's rules.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{ManifestError, Result};

const MAX_FILE_BYTES: u64 = 32 << 20;
/// Bounds the search, since links to directories are followed.
const MAX_DEPTH: usize = 16;

/// The contents of the folder.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// The manifests, sorted, as paths relative to the folder.
    pub(super) files: Vec<String>,
    /// The folder and those below it.
    pub(super) directories: Vec<PathBuf>,
}

/// An object of any kind. All that has no field here is applied as it was written.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Manifest {
    pub(super) api_version: String,
    pub(super) kind: String,
    pub(super) metadata: Metadata,
    #[serde(flatten)]
    content: Map<String, Value>,
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Metadata {
    pub(super) name: String,
    /// The namespace and the annotations are checked after parsing, for a message that names them.
    #[serde(default)]
    pub(super) namespace: Value,
    #[serde(default)]
    pub(super) annotations: Value,
    #[serde(flatten)]
    pub(super) other: Map<String, Value>,
}

/// A document that may be a list of objects.
#[derive(Deserialize)]
struct List {
    kind: String,
    /// It may be null, but without it the document is an object whose kind ends in `List`.
    #[serde(deserialize_with = "Option::deserialize")]
    items: Option<Vec<Value>>,
}

pub(super) fn list(root: &Path) -> io::Result<Listing> {
    let mut listing = Listing::default();
    let mut pending = vec![PathBuf::new()];
    while let Some(relative) = pending.pop() {
        let directory = root.join(&relative);
        for entry in fs::read_dir(&directory)? {
            let (name, path) = entry.map(|entry| (entry.file_name(), entry.path()))?;
            let Some(name) = name.to_str().filter(|name| !name.starts_with('.')) else { continue };
            let is_manifest =
                [".yaml", ".yml", ".json"].iter().any(|end| name.to_lowercase().ends_with(end));
            if path.is_dir() && relative.iter().count() < MAX_DEPTH {
                pending.push(relative.join(name));
            } else if is_manifest
                && path.is_file()
                && !directory.join(format!("{name}.skip")).exists()
            {
                listing.files.push(relative.join(name).to_string_lossy().into_owned());
            }
        }
        listing.directories.push(directory);
    }
    listing.files.sort();
    Ok(listing)
}

/// Returns whether `--disable` names a file without its extension, or a directory above it.
pub(super) fn is_disabled(file: &str, disabled: &[String]) -> bool {
    let path = Path::new(file);
    let is_named = |name: &String| {
        path.file_stem() == Some(name.as_ref())
            || path.parent().is_some_and(|parent| parent.starts_with(name))
    };
    disabled.iter().filter(|name| !name.is_empty()).any(is_named)
}

pub(super) fn read(path: &Path) -> Result<String> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        return Err(ManifestError::TooLarge);
    }
    Ok(isopod_base::text::decode(&bytes).map_err(std::io::Error::from)?.into_owned())
}

/// Returns the objects of a file, with lists flattened, and namespaces and CRDs first.
pub(super) fn parse(text: &str) -> Result<Vec<Manifest>> {
    let mut objects = Vec::new();
    for node in isopod_yaml::parse_with(text, &isopod_yaml::Options::kubernetes())? {
        let document = node.to_json()?;
        let items = match List::deserialize(&document) {
            Ok(list) if list.kind.ends_with("List") => list.items.unwrap_or_default(),
            _ if document.is_null() => Vec::new(),
            _ => vec![document],
        };

        let line = node.position.line;
        for item in items {
            objects.push(check(item).map_err(|rule| ManifestError::Invalid { line, rule })?);
        }
    }
    objects.sort_by_key(|it| !["Namespace", "CustomResourceDefinition"].contains(&&*it.kind));
    Ok(objects)
}

/// A rule that every object must keep.
#[derive(Debug, thiserror::Error)]
pub(super) enum Rule {
    #[error("an object needs apiVersion, kind and metadata.name")]
    Identity,
    #[error("metadata.namespace must be a string")]
    Namespace,
    #[error("metadata.annotations must be a mapping")]
    Annotations,
}

fn check(item: Value) -> Result<Manifest, Rule> {
    let object: Manifest = serde_json::from_value(item).map_err(|_| Rule::Identity)?;
    let Metadata { name, namespace, annotations, .. } = &object.metadata;
    if [&object.api_version, &object.kind, name].iter().any(|text| text.is_empty()) {
        return Err(Rule::Identity);
    }
    if !matches!(namespace, Value::Null | Value::String(_)) {
        return Err(Rule::Namespace);
    }
    if !matches!(annotations, Value::Null | Value::Object(_)) {
        return Err(Rule::Annotations);
    }
    Ok(object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_skipped_and_other_files_are_left_out() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("sub")).unwrap();
        for name in [
            "b.yml",
            "a.YAML",
            "sub/c.json",
            ".d.yaml",
            "e.yaml",
            "e.yaml.skip",
            "f.yaml~",
            "g.txt",
        ] {
            fs::write(root.path().join(name), "").unwrap();
        }
        assert_eq!(list(root.path()).unwrap().files, ["a.YAML", "b.yml", "sub/c.json"]);
    }

    #[test]
    fn disable_names_a_file_or_a_directory() {
        for (file, expected) in [
            ("app.yaml", true),
            ("x/app.json", true),
            ("app/x.yaml", true),
            ("apps/x.yaml", false),
            ("my-app.yaml", false),
        ] {
            assert_eq!(is_disabled(file, &["app".to_owned()]), expected, "{file}");
        }
    }

    #[test]
    fn documents_and_lists() {
        let object = |kind| format!("{{apiVersion: v1, kind: {kind}, metadata: {{name: a}}}}");
        let text = format!(
            "---\n{}\n---\n# nothing\n---\nkind: List\nitems: [{}]\n",
            object("Pod"),
            object("Namespace")
        );
        let kinds: Vec<_> =
            parse(&text).unwrap().iter().map(|object| object.kind.clone()).collect();
        assert_eq!(kinds, ["Namespace", "Pod"]);
        for bad in [
            "kind: Pod",
            "text",
            "[1]",
            "a: [",
            "{apiVersion: v1, kind: Pod, metadata: {name: a, namespace: 2024}}",
            "{apiVersion: v1, kind: Pod, metadata: {name: a, annotations: 1}}",
        ] {
            assert!(parse(bad).unwrap_err().to_string().starts_with("line "), "{bad}");
        }
    }
}
