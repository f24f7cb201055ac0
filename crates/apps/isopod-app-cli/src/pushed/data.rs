//! The relative data paths, such as `./data`, that a limited key may mount as it does a volume.
//!
//! Such a path must have a recorded location already, since a limited key may not choose one. The
//! key's containers can put symbolic links into the data, so nothing below the path is ever mounted
//! or read.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use isopod_client::api::apps::{Bind, Source};
use isopod_compose::{Node, Project};
use isopod_compose_executor::data::{binds, has_data};
use isopod_compose_executor::load_source;
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::session::Session;

use crate::project::named;
use crate::{application, cluster};

/// An application's data, by paths within its project.
struct DataRecord {
    /// The paths that have a recorded location.
    located: Vec<PathBuf>,
    /// The paths that the kept releases mount. A limited key may roll back to any of those releases.
    mounted: Vec<PathBuf>,
    is_on_cluster: bool,
}

impl DataRecord {
    /// Reads the record from the cluster, or else from the engine. A cluster does not list the paths
    /// that have become claims, so it is asked about each of `candidates`.
    async fn read(session: &Session, name: &str, candidates: &[PathBuf]) -> Result<Self> {
        let project = named(name.to_owned());
        if let Some(found) =
            Box::pin(cluster::find_loaded(session, &Parsed::default(), &project)).await?
        {
            let located = found.deployed.data_paths(candidates).await?;
            let sources = if located.is_empty() {
                Vec::new()
            } else {
                found.deployed.sources().await?.into_values().collect()
            };
            return Ok(Self { located, mounted: mounted_by(sources)?, is_on_cluster: true });
        }

        let inventory =
            application::current_record(session, name).await?.unwrap_or_default().inventory;
        let mut locations = inventory.data_paths();
        // `up` would replace a location that is gone by a path among the key's own files, so such
        // a location does not count.
        locations.retain(|_, location| !matches!(location.try_exists(), Ok(false)));
        // The inventory covers the releases of an earlier isopod, which kept no sources.
        let mut mounted = relative_paths(inventory.binds, &inventory.directory);
        if !locations.is_empty() {
            mounted.extend(mounted_by(session.client.apps().sources(name).await?.into_values())?);
        }
        Ok(Self { located: locations.into_keys().collect(), mounted, is_on_cluster: false })
    }
}

fn mounted_by(sources: impl IntoIterator<Item = Source>) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for mut source in sources {
        source.data.clear();
        let project = load_source(&source)?;
        paths.extend(relative_paths(binds(&project), &project.directory));
    }
    Ok(paths)
}

fn relative_paths(binds: impl IntoIterator<Item = Bind>, directory: &Path) -> Vec<PathBuf> {
    binds
        .into_iter()
        .filter_map(|it| it.source.strip_prefix(directory).ok().map(Path::to_owned))
        .collect()
}

/// Reports whether a deployment may touch an application's data paths. A cluster does not list those
/// that have become claims, so there every project that `may_mount` a path counts.
pub(super) async fn is_at_stake(session: &Session, name: &str, may_mount: bool) -> Result<bool> {
    let known = DataRecord::read(session, name, &[]).await?;
    Ok(!known.located.is_empty() || known.is_on_cluster && may_mount)
}

/// Returns the application's data paths, as the project's bind mounts name them. Fails if the project
/// uses them in a way that [`check`] refuses.
pub(super) async fn admit(
    session: &Session,
    project: &Project,
    tree: &Path,
) -> Result<Vec<PathBuf>> {
    let written = binds(project).into_iter().filter(|bind| bind.is_writable);
    let known =
        DataRecord::read(session, &project.name, &relative_paths(written, &project.directory))
            .await?;
    let in_project = |path: &PathBuf| project.directory.join(path);
    let data = Vec::from_iter(known.located.iter().map(in_project));
    let earlier = Vec::from_iter(known.mounted.iter().map(in_project));
    let mounted = binds(project).into_iter().map(|bind| bind.source);

    let grants = project.secrets.values().chain(project.configs.values());
    let files =
        grants.filter_map(|grant| grant.get("file").and_then(Node::as_str)).map(PathBuf::from);
    check(tree, &data, &Vec::from_iter(mounted.chain(files)), &earlier)?;
    Ok(data)
}

/// Fails if a project sends files to a `data` path, or if data would be mounted in parts. `used` are
/// the paths that the project mounts or reads, and `earlier` those that kept releases mount.
fn check(tree: &Path, data: &[PathBuf], used: &[PathBuf], earlier: &[PathBuf]) -> Result<()> {
    let shown = |path: &Path| {
        Path::new(".").join(path.strip_prefix(tree).unwrap_or(path)).display().to_string()
    };
    for path in data {
        let is_used = used.contains(path);
        // `is_symlink` is false for a path that cannot be examined. `has_data` is true for such a
        // path, so a project that uses it is still refused.
        let has_link = path.ancestors().any(Path::is_symlink);
        // `up` may prefer a checkout's content to the recorded location.
        let brings_content = is_used && has_data(path);
        ensure!(
            !has_link && !brings_content,
            "{} is the application's data, so a limited key may send nothing there: leave it out",
            shown(path)
        );

        // A container that mounts the path could put a link where any other release mounts a part.
        let is_part = |other: &&PathBuf| other.starts_with(path) && *other != path;
        let mut part = used.iter().find(is_part);
        if is_used && part.is_none() {
            part = data.iter().chain(earlier).find(is_part);
        }
        if let Some(inner) = part {
            bail!(
                "{} lies in {}, and a limited key mounts data only as a whole: use a volume",
                shown(inner),
                shown(path)
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_mounted_whole_and_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let tree = directory.path().canonicalize().unwrap();
        for file in ["data/.gitkeep", "full/rows"] {
            std::fs::create_dir(tree.join(file).parent().unwrap()).unwrap();
            std::fs::write(tree.join(file), "").unwrap();
        }
        std::os::unix::fs::symlink("data", tree.join("link")).unwrap();
        let paths = |words: &str| Vec::from_iter(words.split(' ').map(|it| tree.join(it)));

        for (data, used, is_admitted) in [
            ("data missing", "data missing full", true),
            ("full", "data", true),
            ("full", "full", false),
            ("shared", "shared", false),
            ("link/db", "data", false),
            ("data", "data/.gitkeep", false),
            ("data data/db", "data", false),
            ("data data/db", "data/db", false),
        ] {
            assert_eq!(
                check(&tree, &paths(data), &paths(used), &paths("shared/public")).is_ok(),
                is_admitted,
                "{data}: {used}"
            );
        }
    }
}
