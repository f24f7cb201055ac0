//! Copies of a project's files on the engine, in place of bind mounts of paths that it lacks.
//!
//! A copy is a volume that is named after its content and never changes. [`mark_copies`] writes that
//! name into the definitions that use the path. A changed file thus changes the service's hash, and
//! the record of a release names the files that it ran with.

mod relay;
mod tree;
mod volume;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use isopod_client::Client;
use isopod_compose::{Kind, Node, Project, config_hash, labels};
use isopod_docker_types::{ContainerSummary, Mount, VolumeOptions};
use serde::Deserialize;

use crate::error::{Error, Result};
use crate::observe::{Labeled, containers, text};
pub use relay::{relay_copy, uncopied_files};
use tree::Tree;
pub use volume::remove_copies;
pub(crate) use volume::{Uploads, remove_unused, remove_unused_texts, store_text};

/// The field of a bind mount, secret or config that names its copy.
const FIELD: &str = "x-isopod-copy";
/// The middle of a copy's name, between the project and the digest.
const INFIX: &str = "_isopod-files-";
/// The same for the copy of a text, before a random part. It begins with [`INFIX`].
pub(crate) const TEXT_INFIX: &str = "_isopod-files-text-";
/// The file or directory in the volume that is mounted.
const CONTENT: &str = "content";
/// The first version of the API that mounts a part of a volume.
const SUBPATH_VERSION: (u32, u32) = (1, 45);
/// Directories that every machine has, so that a mount of one plainly means the engine's.
const SYSTEM_DIRECTORIES: [&str; 8] =
    ["/dev", "/etc", "/lib", "/proc", "/run", "/sys", "/usr", "/var"];

/// Makes the services use copies of their secrets, their configs, and their read-only bind mounts
/// below `root`. The engine gets them when a container needs them.
///
/// Returns a warning for each path that is not copied although it has local content, or may have.
pub async fn mark_copies(
    client: &Client,
    project: &mut Project,
    root: &Path,
) -> Result<Vec<String>> {
    let mut marked = project.clone();
    let (count, mut warnings) = mark(&mut marked, root)?;

    if count == 0 {
        *project = marked;
    } else if supports_subpaths(client).await? {
        // Earlier versions hashed the absolute paths, and their containers need not be replaced.
        let portable = with_relative_paths(&marked);
        let existing = containers(client, &project.name).await?;
        let keeps_absolute_paths =
            existing.iter().any(|container| has_absolute_hash(container, &marked, &portable));
        *project = if keeps_absolute_paths { marked } else { portable };
    } else {
        warnings.push(
            "the engine is too old for copies of the project's files (Docker 26 is the first that \
             can mount them), so their paths are paths on its machine"
                .to_owned(),
        );
    }
    Ok(warnings)
}

/// Reports whether a container has the hash of its service with absolute paths, and so would be
/// replaced merely because the paths become relative.
fn has_absolute_hash(container: &ContainerSummary, absolute: &Project, portable: &Project) -> bool {
    let hash =
        |project: &Project| Some(config_hash(project, project.service(container.service())?));
    let absolute_hash = hash(absolute);
    absolute_hash != hash(portable)
        && absolute_hash.as_deref() == Some(container.label(labels::CONFIG_HASH))
}

/// Writes the names of copies into a project. Returns the number of copies, and the warnings.
fn mark(project: &mut Project, root: &Path) -> Result<(usize, Vec<String>)> {
    let mut namer = Namer { project: project.name.clone(), names: BTreeMap::new() };
    let mut warnings = mark_binds(project, root, &mut namer)?;
    warnings.extend(mark_secrets_and_configs(project, &mut namer)?);
    Ok((namer.names.len(), warnings))
}

/// Marks the bind mounts that can be copied, and returns warnings about the others.
fn mark_binds(project: &mut Project, root: &Path, namer: &mut Namer) -> Result<Vec<String>> {
    let written = written_paths(project, root);
    let mut warnings = Vec::new();

    for service in project.services.values_mut() {
        let Some(Kind::List(mounts)) = field_mut(&mut service.node, "volumes") else { continue };
        for mount in mounts.iter_mut().filter(|mount| text(mount, "type") == "bind") {
            let source = PathBuf::from(text(mount, "source"));
            if is_system_path(&source) && !source.starts_with(root) {
                continue;
            }
            match has_content(&source) {
                Ok(true) => {}
                Ok(false) => continue,
                // A path outside the project, such as `/root/data`, would not be sent in any case.
                Err(_) if !source.starts_with(root) => continue,
                Err(error) => {
                    warnings.push(not_examined(mount, &source, &error));
                    continue;
                }
            }

            let reason = if !source.starts_with(root) {
                "it is outside the project"
            } else if !is_read_only(mount) {
                "it is not mounted with :ro"
            } else if written.iter().any(|it| it.starts_with(&source) || source.starts_with(it)) {
                "a service can write to it"
            } else {
                namer.mark(mount, &source)?;
                continue;
            };
            warnings.push(not_sent(mount, &source, reason));
        }
    }
    Ok(warnings)
}

/// Marks the files of the secrets and configs that services use. Returns warnings about those that
/// cannot be examined.
fn mark_secrets_and_configs(project: &mut Project, namer: &mut Namer) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for (section, all) in [("secrets", &mut project.secrets), ("configs", &mut project.configs)] {
        let grants = project.services.values().flat_map(|service| service.items(section));
        for key in BTreeSet::from_iter(grants.map(|grant| text(grant, "source"))) {
            let Some(resource) = all.get_mut(&key) else { continue };
            let file = PathBuf::from(text(resource, "file"));
            match metadata_if_present(&file) {
                Ok(Some(metadata)) if metadata.is_file() || metadata.is_dir() => {
                    namer.mark(resource, &file)?;
                }
                // `/dev/null` stands for an optional secret. A missing file is an error only for a
                // service that is about to run.
                Ok(_) => {}
                Err(error) => warnings.push(not_examined(resource, &file, &error)),
            }
        }
    }
    Ok(warnings)
}

fn not_sent(node: &Node, path: &Path, reason: &str) -> String {
    let path = path.display();
    format!("{}: {path} is not sent, and means that path on the server: {reason}", node.place)
}

fn not_examined(node: &Node, path: &Path, error: &io::Error) -> String {
    not_sent(node, path, &format!("it cannot be examined here: {error}"))
}

/// Reports whether a path is `/` or lies in one of the [`SYSTEM_DIRECTORIES`].
fn is_system_path(path: &Path) -> bool {
    path.parent().is_none()
        || SYSTEM_DIRECTORIES.iter().any(|directory| path.starts_with(directory))
}

/// Makes the paths of copies relative to the project's directory. A service's hash is then the same
/// in every checkout, so a deployment from another laptop or from CI does not restart the database.
fn with_relative_paths(project: &Project) -> Project {
    let mut project = project.clone();
    let directory = project.directory.clone();
    let shorten = |node: &mut Node, field: &str| {
        if name_in(node).is_some()
            && let Some(Kind::Text(path)) = field_mut(node, field)
            && let Ok(relative) = Path::new(path).strip_prefix(&directory)
        {
            *path = Path::new(".").join(relative).display().to_string();
        }
    };

    for service in project.services.values_mut() {
        if let Some(Kind::List(mounts)) = field_mut(&mut service.node, "volumes") {
            mounts.iter_mut().for_each(|mount| shorten(mount, "source"));
        }
    }
    let resources = project.secrets.values_mut().chain(project.configs.values_mut());
    resources.for_each(|resource| shorten(resource, "file"));
    project
}

/// Names the copies of one project, and reads each path once.
struct Namer {
    project: String,
    names: BTreeMap<PathBuf, String>,
}

impl Namer {
    fn mark(&mut self, node: &mut Node, path: &Path) -> Result<()> {
        if !self.names.contains_key(path) {
            let digest = Tree::read(path).and_then(|tree| tree.digest());
            let action = format!("{}: cannot send {}", node.place, path.display());
            let name = format!("{}{INFIX}{}", self.project, digest.map_err(Error::io(action))?);
            self.names.insert(path.to_owned(), name);
        }

        let value = Node { kind: Kind::Text(self.names[path].clone()), ..node.clone() };
        if let Kind::Map(fields) = &mut node.kind {
            fields.retain(|(field, _)| field != FIELD);
            fields.push((FIELD.to_owned(), value));
        }
        Ok(())
    }
}

/// Returns the mount of the copy that a bind mount, secret or config names, if it names one.
pub(crate) fn mount(node: &Node, target: &str) -> Option<Mount> {
    Some(mount_volume(name_in(node)?, target))
}

/// Returns the mount of the copy in a volume.
pub(crate) fn mount_volume(volume: &str, target: &str) -> Mount {
    Mount {
        kind: "volume".to_owned(),
        source: volume.to_owned(),
        target: target.to_owned(),
        read_only: true,
        volume_options: Some(VolumeOptions {
            no_copy: true,
            subpath: CONTENT.to_owned(),
            ..VolumeOptions::default()
        }),
        ..Mount::default()
    }
}

/// Returns the volume of the copy that a bind mount, secret or config names.
pub(crate) fn name_in(node: &Node) -> Option<&str> {
    node.get(FIELD)?.as_str()
}

/// Reports whether a volume's name is that of a copy.
#[must_use]
pub fn is_copy(volume: &str) -> bool {
    volume.contains(INFIX)
}

fn field_mut<'a>(node: &'a mut Node, name: &str) -> Option<&'a mut Kind> {
    let Kind::Map(fields) = &mut node.kind else { return None };
    fields.iter_mut().find(|(field, _)| field == name).map(|(_, value)| &mut value.kind)
}

fn is_read_only(mount: &Node) -> bool {
    mount.get("read_only").and_then(Node::as_bool) == Some(true)
}

/// Reports whether a path is a regular file, or a directory that is not known to be empty.
fn has_content(path: &Path) -> io::Result<bool> {
    let Some(metadata) = metadata_if_present(path)? else { return Ok(false) };
    if !metadata.is_dir() {
        return Ok(metadata.is_file());
    }
    let is_empty = path.read_dir().is_ok_and(|mut entries| entries.next().is_none());
    Ok(!is_empty)
}

fn metadata_if_present(path: &Path) -> io::Result<Option<Metadata>> {
    match path.metadata() {
        Ok(metadata) => Ok(Some(metadata)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Returns the paths below `root` that a service can write to, also one of an inactive profile.
fn written_paths(project: &Project, root: &Path) -> Vec<PathBuf> {
    let services = project.services.values().chain(project.disabled.values());
    let mounts = services.flat_map(|service| service.items("volumes"));
    let path = |mount: &Node| match text(mount, "type").as_str() {
        "bind" => Some(text(mount, "source")),
        "volume" => Some(text(project.volumes.get(&text(mount, "source"))?, "driver_opts.device")),
        _ => None,
    };
    let paths = mounts.filter(|mount| !is_read_only(mount)).filter_map(path).map(PathBuf::from);
    // A mount above the project, such as a monitoring agent's `/`, is not meant to write to it.
    paths.filter(|path| path.starts_with(root)).collect()
}

/// Reports whether the engine can mount a part of a volume. An API version that does not parse
/// counts as too old, which the caller warns about.
async fn supports_subpaths(client: &Client) -> Result<bool> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Version {
        api_version: String,
    }

    let Version { api_version } = client.get("/version").await?;
    let numbers = || {
        let (major, minor) = api_version.split_once('.')?;
        Some((major.parse::<u32>().ok()?, minor.parse::<u32>().ok()?))
    };
    Ok(numbers().is_some_and(|version| version >= SUBPATH_VERSION))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::{ProjectLookup, find_project};

    /// Loads and marks a project in a directory that has `site/page`, `key` and an empty `empty`.
    fn marked(root: &Path, compose: &str) -> (Project, Vec<String>) {
        let directory = root.join("shop");
        fs::write(directory.join("compose.yaml"), compose).expect("a file");
        let operands = vec![directory.display().to_string()];
        let found = find_project(&ProjectLookup { operands, ..ProjectLookup::default() });

        let mut project = found.expect("a project").project;
        let (_, warnings) = mark(&mut project, &directory).expect("readable files");
        (project, warnings)
    }

    fn fixture() -> tempfile::TempDir {
        let root = tempfile::tempdir_in("/tmp").expect("a directory");
        for directory in ["shop/site", "shop/empty"] {
            fs::create_dir_all(root.path().join(directory)).expect("a directory");
        }
        for file in ["shop/site/page", "shop/key", "outside"] {
            fs::write(root.path().join(file), "one").expect("a file");
        }
        root
    }

    #[test]
    fn only_read_only_files_of_the_project_are_copied() {
        let root = fixture();
        std::os::unix::fs::symlink("loop", root.path().join("shop/loop")).expect("a link");
        for (volumes, is_copied, warning) in [
            ("./site:/a:ro", true, ""),
            ("./site/page:/a:ro", true, ""),
            ("./site:/a:ro, /:/host", true, ""),
            ("./site:/a", false, "not mounted with :ro"),
            ("./site:/a:ro, ./site/uploads:/b", false, "can write to it"),
            ("../outside:/a:ro", false, "outside the project"),
            ("./loop:/a:ro", false, "cannot be examined"),
            ("./empty:/a:ro", false, ""),
            ("./missing:/a:ro", false, ""),
            ("/etc:/a:ro", false, ""),
        ] {
            let compose = format!("services: {{web: {{image: a, volumes: [{volumes}]}}}}");
            let (project, warnings) = marked(root.path(), &compose);
            let first = &project.services["web"].items("volumes")[0];
            assert_eq!(mount(first, "/a").is_some(), is_copied, "{volumes}");
            assert_eq!(warnings.is_empty(), warning.is_empty(), "{volumes}: {warnings:?}");
            assert!(warnings.concat().contains(warning), "{volumes}: {warnings:?}");
        }
    }

    #[test]
    fn another_checkout_has_the_same_hashes() {
        let compose = "services:\n  db: {image: a, secrets: [key], volumes: [./site:/a:ro]}\n\
            secrets: {key: {file: key}}";
        let [here, there] = [fixture(), fixture()].map(|root| {
            let project = with_relative_paths(&marked(root.path(), compose).0);
            config_hash(&project, &project.services["db"])
        });
        assert_eq!(here, there);
    }

    #[test]
    fn a_changed_file_changes_only_the_services_that_use_it() {
        let root = fixture();
        let compose = "services:\n  db: {image: a, secrets: [key, none]}\n  \
            web: {image: a, volumes: [./site:/a:ro]}\nsecrets: {key: {file: key}, none: {file: /dev/null}}";
        let hashes = || {
            let (project, _) = marked(root.path(), compose);
            ["db", "web"].map(|name| config_hash(&project, &project.services[name]))
        };

        for (file, content, expected) in [
            ("shop/key", "one", [false, false]),
            ("shop/key", "two", [true, false]),
            ("shop/site/page", "two", [false, true]),
            ("shop/site/new", "", [false, true]),
        ] {
            let before = hashes();
            fs::write(root.path().join(file), content).expect("a file");
            let after = hashes();
            assert_eq!([before[0] != after[0], before[1] != after[1]], expected, "{file}");
        }
    }
}
