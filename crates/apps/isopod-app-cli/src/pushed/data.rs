//! The relative data paths, such as `./data`, that a limited key may mount as it does a volume.
//!
//! The path must have its location already, which a limited key cannot choose. Its containers can
//! put links there, so nothing below it is ever mounted or read.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use isopod_compose::{Node, Project};
use isopod_compose_executor::data::{binds, has_data};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::session::Session;

use crate::project::named;
use crate::{application, cluster};

/// Returns the paths within a project that hold its data. A cluster knows some only if it is asked
/// for them as `candidates`.
pub(super) async fn known_paths(
    session: &Session,
    name: &str,
    candidates: &[PathBuf],
) -> Result<Vec<PathBuf>> {
    let project = named(name.to_owned());
    if let Some(found) =
        Box::pin(cluster::find_loaded(session, &Parsed::default(), &project)).await?
    {
        return found.deployed.data_paths(candidates).await;
    }

    let record = application::current_record(session, name).await?.unwrap_or_default();
    let mut locations = record.inventory.data_paths();
    // A location that is gone would be given up for one among the key's own files.
    locations.retain(|_, location| !matches!(location.try_exists(), Ok(false)));
    Ok(locations.into_keys().collect())
}

/// Returns the sources of bind mounts that stand for the application's data.
pub(super) async fn admit(
    session: &Session,
    project: &Project,
    tree: &Path,
) -> Result<Vec<PathBuf>> {
    let mounted = Vec::from_iter(binds(project).into_iter().map(|bind| bind.source));
    let relative = mounted.iter().filter_map(|it| it.strip_prefix(&project.directory).ok());
    let candidates = Vec::from_iter(relative.map(Path::to_owned));
    let known = known_paths(session, &project.name, &candidates).await?;
    let data = Vec::from_iter(known.iter().map(|path| project.directory.join(path)));

    let grants = project.secrets.values().chain(project.configs.values());
    let files =
        grants.filter_map(|grant| grant.get("file").and_then(Node::as_str)).map(PathBuf::from);
    check(tree, &data, &Vec::from_iter(mounted.into_iter().chain(files)))?;
    Ok(data)
}

fn check(tree: &Path, data: &[PathBuf], used: &[PathBuf]) -> Result<()> {
    let shown = |path: &Path| {
        Path::new(".").join(path.strip_prefix(tree).unwrap_or(path)).display().to_string()
    };
    for path in data {
        let has_link = path.ancestors().any(Path::is_symlink);
        // `up` may prefer a checkout's content to the recorded location.
        ensure!(
            !(has_link || used.contains(path) && has_data(path)),
            "{} is the application's data, so a limited key may send nothing there: leave it out",
            shown(path)
        );

        let nested = data.iter().filter(|_| used.contains(path));
        if let Some(inner) =
            used.iter().chain(nested).find(|it| it.starts_with(path) && *it != path)
        {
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
            ("link/db", "data", false),
            ("data", "data/.gitkeep", false),
            ("data data/db", "data", false),
            ("data data/db", "data/db", false),
        ] {
            assert_eq!(
                check(&tree, &paths(data), &paths(used)).is_ok(),
                is_admitted,
                "{data}: {used}"
            );
        }
    }
}
