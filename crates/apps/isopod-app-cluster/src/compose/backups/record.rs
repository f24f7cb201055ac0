//! An application's record as a backup holds it, from either runtime.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use isopod_base::stored;
use isopod_client::api::apps::{
    Application, RECORD_FILE, Release, Source, VARIABLES_FILE, VERSION, Variable, VariableChanges,
    Variables,
};
use isopod_compose::{Node, Project};
use isopod_compose_executor::load_source;
use isopod_kube_client::{Object, Query};
use isopod_kube_types::core::{ConfigMap, Secret};
use isopod_kube_types::{Json, Kind};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::super::inputs::{Inputs, narrow};
use super::super::{document, history, new_target, variables};

/// The saved documents. All are empty for a project that had no record.
#[derive(Default)]
pub struct SavedRecord {
    /// The record.
    pub application: Application,
    /// The stored variables.
    pub variables: Variables,
    /// The sources of the releases, by their IDs.
    sources: BTreeMap<String, Source>,
    /// The values of the Secrets and ConfigMaps that hold the project's files on a cluster.
    contents: Vec<Vec<u8>>,
}

/// A file or directory of the project that a service only reads.
pub struct MountedFile {
    /// The service.
    pub service: String,
    /// The path in its containers.
    pub target: PathBuf,
    /// The path on the machine that has deployed it.
    pub source: PathBuf,
}

impl SavedRecord {
    /// Reads an application's directory of an engine. `read` returns a file below that, if it exists.
    pub fn of_engine(read: impl Fn(&Path) -> Result<Option<Vec<u8>>>) -> Result<Self> {
        #[derive(Deserialize)]
        struct SourceFile {
            content: Source,
        }

        let mut record = Self {
            application: read_file(&read, RECORD_FILE)?.unwrap_or_default(),
            variables: read_file(&read, VARIABLES_FILE)?.unwrap_or_default(),
            ..Self::default()
        };
        for id in record.source_ids() {
            let file: Option<SourceFile> = read_file(&read, &format!("sources/{id}.json"))?;
            record.sources.extend(file.map(|file| (id, file.content)));
        }
        Ok(record)
    }

    /// Reads the saved objects of an application's namespace.
    pub fn of_cluster(project: &str, objects: &[Value]) -> Result<Self> {
        let mut record = Self::default();
        for object in objects.iter().filter(|it| super::ownership(project, it).is_some()) {
            match object["kind"].text() {
                Secret::KIND => record.add_secret(&Secret::from_json(object)?)?,
                ConfigMap::KIND => {
                    let ConfigMap { data, binary_data, .. } = ConfigMap::from_json(object)?;
                    record.contents.extend(data.iter().map(|(_, text)| text.as_bytes().to_vec()));
                    record.contents.extend(binary_data.iter().map(|(_, bytes)| bytes.0.clone()));
                }
                _ => {}
            }
        }
        Ok(record)
    }

    fn add_secret(&mut self, secret: &Secret) -> Result<()> {
        match secret.r#type.as_str() {
            history::RECORD_TYPE => self.application = history::decode_record(secret)?,
            history::SOURCE_TYPE => {
                // The Secret's name ends in `source-ID`.
                let id = secret.metadata.name.rsplit('-').next().unwrap_or_default();
                self.sources.insert(id.to_owned(), document::decode(secret)?);
            }
            variables::TYPE => {
                self.variables = document::decode::<variables::Document>(secret)?.variables
            }
            "Opaque" => self.contents.extend(secret.data.iter().map(|(_, bytes)| bytes.0.clone())),
            _ => {}
        }
        Ok(())
    }

    /// Returns the changes that give the passwords among the `present` variables their saved values.
    pub fn password_changes(&self, present: &Variables) -> VariableChanges {
        let mut changes = VariableChanges::default();
        for (name, saved) in &self.variables.own {
            let now = present.own.get(name);
            let is_password = saved.is_password || now.is_some_and(|it| it.is_password);
            if is_password && now.is_none_or(|it| it.value != saved.value) {
                changes
                    .values
                    .insert(name.clone(), Some(Variable { is_password, ..saved.clone() }));
            }
        }
        changes
    }

    /// Returns the release that ran, and the one source from which it can be deployed again.
    pub fn release(&self) -> Result<(&Release, &Source)> {
        let release = self
            .application
            .current_release()
            .context("the backup has no record of its release")?;
        let [id] = &self.source_ids()[..] else {
            bail!("its services came from several deployments")
        };
        Ok((release, self.sources.get(id).context("the files of its release were not stored")?))
    }

    /// Returns the secrets, configs and read-only bind mounts that the release has from its project.
    pub fn mounted_files(&self) -> Result<Vec<MountedFile>> {
        let (_, source) = self.release()?;
        let project = load(source)?;
        let mut files = Vec::new();
        for (name, service) in &project.services {
            let mut add = |path: &Path, target| {
                files.push(MountedFile { service: name.clone(), target, source: path.to_owned() })
            };

            for mount in service.items("volumes").iter().filter(|it| is_project_file(it, source)) {
                add(path_at(mount, "source"), path_at(mount, "target").to_owned());
            }
            for (field, resources, directory) in
                [("secrets", &project.secrets, "/run/secrets"), ("configs", &project.configs, "/")]
            {
                for grant in service.items(field) {
                    // The target is the resource's key by default, and is relative to `directory`.
                    let key = grant.get("source").and_then(Node::as_str).unwrap_or_default();
                    let target = grant.get("target").and_then(Node::as_str).unwrap_or(key);
                    if let Some(resource) = resources.get(key).filter(|it| it.get("file").is_some())
                    {
                        add(path_at(resource, "file"), Path::new(directory).join(target));
                    }
                }
            }
        }
        Ok(files)
    }

    /// Writes the files that a cluster's release has copies of, as [`Crossing::files`](super::Crossing).
    pub fn stage_copies(&self, directory: &Path) -> Result<()> {
        let (_, source) = self.release()?;
        let mut target = new_target(&Query::default());
        Inputs::restore(source, &self.contents, &mut load_source(source)?, &mut target)?;
        target
            .files
            .write_below(directory)
            .context("cannot restore the files that its services mount")
    }

    /// Returns the IDs of the sources from which the current release's services came, each once.
    fn source_ids(&self) -> Vec<String> {
        let services =
            self.application.current_release().into_iter().flat_map(|it| it.services.values());
        Vec::from_iter(BTreeSet::from_iter(services.map(|service| service.source_id.clone())))
    }
}

/// Loads the services that a source has deployed.
pub(super) fn load(source: &Source) -> Result<Project> {
    let mut project = load_source(source)?;
    narrow(&mut project, &source.services, &[])?;
    Ok(project)
}

/// Reports whether a mount binds a part of the project that holds no data.
pub(super) fn is_project_file(mount: &Node, source: &Source) -> bool {
    let path = path_at(mount, "source");
    let is_data = source.data.values().any(|data| data.starts_with(path) || path.starts_with(data));
    mount.get("read_only").and_then(Node::as_bool) == Some(true)
        && path.starts_with(&source.directory)
        && !is_data
}

/// Returns a node's field as a path, which is empty if the field is missing.
pub(super) fn path_at<'a>(node: &'a Node, field: &str) -> &'a Path {
    Path::new(node.get(field).and_then(Node::as_str).unwrap_or_default())
}

/// Returns the changes that turn the present variables into the saved ones: first those for the
/// application, then those for its previews.
pub(super) fn changes_to(saved: &Variables, present: &Variables) -> [VariableChanges; 2] {
    let pairs = [(false, &saved.own, &present.own), (true, &saved.previews, &present.previews)];
    pairs.map(|(is_for_previews, saved, present)| {
        let names = saved.keys().chain(present.keys());
        let values = names.map(|name| (name.clone(), saved.get(name).cloned())).collect();
        VariableChanges { is_for_previews, values }
    })
}

fn read_file<T: DeserializeOwned>(
    read: impl Fn(&Path) -> Result<Option<Vec<u8>>>,
    name: &str,
) -> Result<Option<T>> {
    let Some(json) = read(Path::new(name))? else { return Ok(None) };
    stored::decode(&json, VERSION).with_context(|| format!("cannot read the saved {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads words of the form `NAME=VALUE`, with `!` after a password.
    fn variables(text: &str) -> Variables {
        let variable = |(name, value): (&str, &str)| {
            let is_password = value.ends_with('!');
            (
                name.into(),
                Variable {
                    value: value.trim_end_matches('!').into(),
                    is_password,
                    ..Variable::default()
                },
            )
        };
        Variables {
            own: text.split(' ').filter_map(|it| it.split_once('=')).map(variable).collect(),
            ..Variables::default()
        }
    }

    #[test]
    fn only_passwords_return_with_the_data() {
        for (saved, present, expected) in [
            ("A=1! B=1", "A=2! B=2", "A=1! B=2"),
            ("A=1", "A=2!", "A=1!"),
            ("A=1!", "B=2!", "A=1! B=2!"),
        ] {
            let record = SavedRecord { variables: variables(saved), ..SavedRecord::default() };
            let mut after = variables(present);
            after.change(record.password_changes(&after));
            assert_eq!(after, variables(expected), "{saved} over {present}");
        }
    }
}
