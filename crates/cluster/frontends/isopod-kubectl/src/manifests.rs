//! The objects in the files that `-f` or `-k` names.

use std::path::Path;

use anyhow::{Context, Result, bail};
use isopod_command::{Flag, Parsed, boolean, list, text};
use isopod_kube_client::{LabelSelector, Object};
use serde_json::Value;

use crate::session::Session;

pub(crate) const FILES: &[Flag] = &[
    list("filename", 'f', "Manifest file, directory or URL, or - for standard input"),
    text("kustomize", 'k', "Directory whose kustomization.yaml lists manifests"),
    boolean("recursive", 'R', "Read directories recursively"),
];

const DOWNLOAD_BYTES_MAX: usize = 64 << 20;

/// Returns whether manifests name the objects.
pub(crate) fn are_given(flags: &Parsed) -> bool {
    flags.given("filename") || flags.given("kustomize")
}

impl Session {
    /// Returns the manifests whose labels match `--selector`.
    pub(crate) fn selected_manifests(&self) -> Result<Vec<Value>> {
        let selector: LabelSelector = self.flags.text("selector").parse()?;
        let mut manifests = self.manifests()?;
        manifests.retain(|manifest| selector.matches_json(&manifest["metadata"]["labels"]));
        Ok(manifests)
    }

    pub(crate) fn manifests(&self) -> Result<Vec<Value>> {
        if let Some(directory) = self.flags.get("kustomize") {
            if self.flags.given("filename") || self.flags.on("recursive") {
                bail!("-k cannot be combined with -f or -R");
            }
            return crate::kustomize::build(Path::new(directory));
        }

        let mut objects = Vec::new();
        for name in self.flags.list("filename").iter().flat_map(|names| names.split(',')) {
            if name.starts_with("http://") || name.starts_with("https://") {
                let place = || format!("cannot read {name}");
                objects.extend(parse(&download(name).with_context(place)?).with_context(place)?);
            } else {
                read(Path::new(name), self.flags.on("recursive"), &mut objects)?;
            }
        }
        Ok(objects)
    }
}

/// Parses one JSON or YAML document. An empty text is null.
pub(crate) fn parse_one(text: &str) -> Result<Value> {
    match &isopod_yaml::parse_with(text, &isopod_yaml::Options::kubernetes())?[..] {
        [] => Ok(Value::Null),
        [document] => Ok(document.to_json()?),
        _ => bail!("expected one document"),
    }
}

pub(crate) fn read(path: &Path, is_recursive: bool, objects: &mut Vec<Value>) -> Result<()> {
    let place = || format!("cannot read {}", path.display());
    if path.is_dir() {
        let mut entries = std::fs::read_dir(path)
            .and_then(Iterator::collect::<Result<Vec<_>, _>>)
            .with_context(place)?;
        entries.sort_by_key(std::fs::DirEntry::file_name);
        for entry in entries {
            let is_manifest = entry
                .path()
                .extension()
                .is_some_and(|own| own == "yaml" || own == "yml" || own == "json");
            if if entry.file_type()?.is_dir() { is_recursive } else { is_manifest } {
                read(&entry.path(), is_recursive, objects)?;
            }
        }
        return Ok(());
    }
    let text =
        if path == Path::new("-") { read_standard_input() } else { isopod_base::text::read(path) };
    objects.extend(parse(&text.with_context(place)?).with_context(place)?);
    Ok(())
}

fn read_standard_input() -> std::io::Result<String> {
    let mut bytes = Vec::new();
    std::io::copy(&mut std::io::stdin(), &mut bytes)?;
    Ok(isopod_base::text::decode(&bytes)?.into_owned())
}

fn download(url: &str) -> Result<String> {
    let get = || {
        let client = isopod_http::blocking::Client::from_environment()?;
        Ok(String::from_utf8(client.get(url)?.bytes(DOWNLOAD_BYTES_MAX)?)?)
    };
    // The blocking client has a runtime of its own, which cannot run inside the command's.
    std::thread::scope(|scope| scope.spawn(get).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Returns the objects of a text's documents, with lists flattened.
fn parse(text: &str) -> Result<Vec<Value>> {
    let mut objects = Vec::new();
    for document in documents(text)? {
        if document["kind"].text().ends_with("List") && document["items"].is_array() {
            objects.extend_from_slice(document["items"].items());
        } else {
            objects.push(document);
        }
    }
    objects.retain(|object| !object.is_null());

    let is_valid = |object: &Value| {
        object["apiVersion"].is_string()
            && object["kind"].is_string()
            && (object["metadata"].is_object() || object["metadata"].is_null())
    };
    if !objects.iter().all(is_valid) {
        bail!("an object needs apiVersion and kind, and its metadata must be a map");
    }
    Ok(objects)
}

/// Returns YAML documents, or JSON values that follow each other as `jq` prints them.
fn documents(text: &str) -> Result<Vec<Value>> {
    let values = serde_json::Deserializer::from_str(text).into_iter();
    match values.collect::<Result<Vec<Value>, _>>() {
        Ok(values) if values.len() > 1 => Ok(values),
        _ => {
            let nodes = isopod_yaml::parse_with(text, &isopod_yaml::Options::kubernetes())?;
            nodes.iter().map(|node| Ok(node.to_json()?)).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_follow_each_other_with_or_without_a_separator() -> Result<()> {
        let object = r#"{"apiVersion": "v1", "kind": "Pod"}"#;
        for separator in ["", "\n", "\n---\n"] {
            assert_eq!(parse(&[object; 3].join(separator))?.len(), 3, "{separator:?}");
        }
        assert!(parse(&format!("{object} {object} {{")).is_err());
        Ok(())
    }
}
