//! The objects in the files that `-f` names.

use std::path::Path;

use anyhow::{Context, Result, bail};
use isopod_command::{Flag, boolean, list};
use isopod_kube_client::Object;
use serde_json::Value;

use crate::session::Session;

pub(crate) const FILES: &[Flag] = &[
    list("filename", 'f', "Manifest file or directory, or - for standard input"),
    boolean("recursive", 'R', "Read directories recursively"),
];

impl Session {
    pub(crate) fn manifests(&self) -> Result<Vec<Value>> {
        let mut objects = Vec::new();
        for name in self.flags.list("filename").iter().flat_map(|names| names.split(',')) {
            if name.contains("://") {
                bail!(
                    "cannot read {name}: URLs are not supported; download it, or pipe it to -f -"
                );
            }
            read(Path::new(name), self.flags.on("recursive"), &mut objects)?;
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

fn read(path: &Path, is_recursive: bool, objects: &mut Vec<Value>) -> Result<()> {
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
    let text = if path == Path::new("-") {
        std::io::read_to_string(std::io::stdin())
    } else {
        std::fs::read_to_string(path)
    };
    for node in
        isopod_yaml::parse_with(&text.with_context(place)?, &isopod_yaml::Options::kubernetes())
            .with_context(place)?
    {
        let document = node.to_json().with_context(place)?;
        let is_list = document["kind"].text().ends_with("List") && document["items"].is_array();
        for object in
            if is_list { document["items"].items() } else { std::slice::from_ref(&document) }
                .iter()
                .filter(|own| !own.is_null())
        {
            if !(object["apiVersion"].is_string()
                && object["kind"].is_string()
                && object["metadata"].is_object())
            {
                bail!("{}: an object needs apiVersion, kind and metadata", place());
            }
            objects.push(object.clone());
        }
    }
    Ok(())
}
