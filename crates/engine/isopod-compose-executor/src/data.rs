//! The location of data that a project names by a relative path, such as `./data`.
//!
//! Compose resolves such a path against the checkout, so each checkout would have its own data.
//! The first deployment records the location of each path, and later checkouts use that location.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use isopod_client::api::apps::{Bind, DataPaths, Volume};
use isopod_compose::{Kind, Node, Project, Service};
use isopod_compose_files::is_placeholder;

use crate::copies;
use crate::error::{Error, Result};
use crate::observe::text;

/// The machine on which a project was loaded, from the server's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checkout<'a> {
    /// Another machine, whose files say nothing of the server's.
    Remote,
    /// Another machine, whose files the server has for the time of one deployment. New paths get a
    /// location in this directory.
    Uploaded(&'a Path),
    /// The server itself.
    Local {
        /// Whether the application has a release that runs.
        is_running: bool,
    },
}

/// Rewrites a project's relative paths to the locations that its application has `recorded`.
/// Returns all locations, including those of new paths.
///
/// # Errors
/// Both a recorded location and the local checkout have data, and the application runs. Or a new
/// path contains recorded ones that lie apart.
pub fn place_data(
    project: &mut Project,
    recorded: &DataPaths,
    checkout: Checkout<'_>,
) -> Result<DataPaths> {
    let active = paths_written_by(project.services.values(), project);
    let home = match checkout {
        Checkout::Uploaded(home) => home.to_owned(),
        Checkout::Remote | Checkout::Local { .. } => project.directory.clone(),
    };
    let mut locations = recorded.clone();
    for relative in written_paths(project) {
        let own = home.join(&relative);
        // A new path may contain recorded ones, whose data this checkout lacks.
        let would_lack_data = !recorded.contains_key(&relative)
            && recorded.iter().any(|(inner, location)| {
                inner.starts_with(&relative) && has_data(location) && !has_data(&home.join(inner))
            });
        let is_down_here = checkout == Checkout::Local { is_running: false };

        let known = match locate(&relative, recorded) {
            // A new path below a recorded one does not exist yet, which is no sign of a move.
            Some(_) if !recorded.contains_key(&relative) && !has_data(&own) => continue,
            Some(known) => known,
            None if !recorded.keys().any(|inner| inner.starts_with(&relative)) => {
                let location = locate(&relative, &locations).unwrap_or(own);
                locations.insert(relative, location);
                continue;
            }
            // The path is new, and contains recorded ones. An inactive profile must not affect those.
            None if !active.contains(&relative) => continue,
            // The user has gathered the data here while the application is down.
            None if is_down_here && has_data(&own) && !would_lack_data => {
                replace_location(&mut locations, relative, own);
                continue;
            }
            None => {
                let known = locate_above(&relative, recorded)?.unwrap_or_else(|| own.clone());
                locations.insert(relative.clone(), known.clone());
                known
            }
        };
        let Checkout::Local { is_running } = checkout else { continue };
        if known == own
            || would_lack_data
            || !is_own_preferred(&known, &own, is_running, &project.name)?
        {
            continue;
        }

        replace_location(&mut locations, relative, own);
    }

    relocate(project, &locations);
    Ok(locations)
}

/// Gives a path, and with it all those below, another location.
fn replace_location(locations: &mut DataPaths, relative: PathBuf, location: PathBuf) {
    locations.retain(|other, _| !other.starts_with(&relative));
    locations.insert(relative, location);
}

/// Reports whether a service can write to a path within the project.
#[must_use]
pub fn has_relative_data(project: &Project) -> bool {
    !written_paths(project).is_empty()
}

/// Reports whether a path's location in a checkout on the server (`own`) replaces the recorded one
/// (`known`). An empty checkout never replaces a location that exists, and the data of a running
/// application is never exchanged for other data.
fn is_own_preferred(known: &Path, own: &Path, is_running: bool, name: &str) -> Result<bool> {
    // The project's directory has been moved or deleted.
    if matches!(known.try_exists(), Ok(false)) {
        return Ok(true);
    }
    if !has_data(own) {
        return Ok(false);
    }
    if !is_running || !has_data(known) || is_same(known, own) {
        return Ok(true);
    }

    let (known, own) = (known.display(), own.display());
    Err(Error::Failed(format!(
        "{name} keeps its data in {known}, and this checkout has other files in {own}: move those \
         away to go on with the application's data, or run `isopod down -p {name}` first to \
         change to them"
    )))
}

/// Reports whether two paths lead to one place, or to small files with the same content.
/// Paths that cannot be compared count as different, so the caller refuses to switch between them.
fn is_same(one: &Path, other: &Path) -> bool {
    const COMPARED_BYTES_MAX: u64 = 1 << 20;
    let is_small = |path: &Path| {
        path.metadata().is_ok_and(|it| it.is_file() && it.len() <= COMPARED_BYTES_MAX)
    };

    let is_one_place =
        matches!((one.canonicalize(), other.canonicalize()), (Ok(a), Ok(b)) if a == b);
    if is_one_place {
        return true;
    }
    is_small(one)
        && is_small(other)
        && matches!((std::fs::read(one), std::fs::read(other)), (Ok(a), Ok(b)) if a == b)
}

/// Reports whether a path of this machine holds data. A path that cannot be examined counts as
/// data: a database makes its directory unreadable to others, and a failing disk is not empty.
#[must_use]
pub fn has_data(path: &Path) -> bool {
    let metadata = match path.metadata() {
        Ok(metadata) => metadata,
        Err(error) => {
            return !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory);
        }
    };
    if !metadata.is_dir() {
        return metadata.is_file() && metadata.len() > 0;
    }

    let Ok(mut entries) = path.read_dir() else { return true };
    !entries.all(|entry| entry.is_ok_and(|it| is_placeholder(&it.file_name().to_string_lossy())))
}

/// Rewrites the paths of bind mounts, and of volumes that are bind mounts, to their locations.
pub fn relocate(project: &mut Project, locations: &DataPaths) {
    let directory = project.directory.clone();
    let rewrite = &mut |node: &mut Node| {
        let Kind::Text(path) = &mut node.kind else { return };
        let relative = Path::new(path).strip_prefix(&directory);
        if let Some(location) = relative.ok().and_then(|it| locate(it, locations)) {
            *path = location.display().to_string();
        }
    };

    for service in project.services.values_mut().chain(project.disabled.values_mut()) {
        service.node.visit("volumes.*", &mut |mount| {
            if text(mount, "type") == "bind" && copies::name_in(mount).is_none() {
                mount.visit("source", rewrite);
            }
        });
    }
    for volume in project.volumes.values_mut() {
        volume.visit("driver_opts.device", rewrite);
    }
}

/// Returns a project's named volumes.
#[must_use]
pub fn volumes(project: &Project) -> BTreeSet<Volume> {
    let describe = |node: &Node| Volume {
        name: text(node, "name"),
        is_external: node.get("external").is_some(),
    };
    project.volumes.values().map(describe).collect()
}

/// Returns a project's bind mounts, with those of inactive profiles and without its copies.
#[must_use]
pub fn binds(project: &Project) -> BTreeSet<Bind> {
    let mut binds = BTreeSet::new();
    for service in project.services.values().chain(project.disabled.values()) {
        let is_bind = |it: &&Node| text(it, "type") == "bind" && copies::name_in(it).is_none();
        binds.extend(service.items("volumes").iter().filter(is_bind).map(|mount| Bind {
            source: text(mount, "source").into(),
            service: service.name.clone(),
            is_writable: mount.get("read_only").and_then(Node::as_bool) != Some(true),
        }));
    }
    binds
}

/// Returns the location of a relative path, which may lie below a recorded one.
fn locate(relative: &Path, locations: &DataPaths) -> Option<PathBuf> {
    relative.ancestors().find_map(|above| {
        let location = locations.get(above)?;
        let rest = relative.strip_prefix(above).ok()?;
        // Joining an empty path would add a slash, and with it change the service's hash.
        Some(location.components().chain(rest.components()).collect())
    })
}

/// Returns the location that a new path needs to contain the recorded ones below it, if there are any.
fn locate_above(relative: &Path, recorded: &DataPaths) -> Result<Option<PathBuf>> {
    let mut found = None;
    for (inner, location) in recorded {
        let Ok(rest) = inner.strip_prefix(relative) else { continue };
        let above = location.ancestors().find(|above| above.join(rest) == *location);
        let fits = above.is_some() && (found.is_none() || found == above);
        if !fits {
            let [outer, inner, location] = [relative, inner, location].map(Path::display);
            return Err(Error::Failed(format!(
                "./{outer} would lack ./{inner}, which is at {location}: mount each by itself"
            )));
        }
        found = above;
    }
    Ok(found.map(Path::to_owned))
}

/// Returns the paths within the project that a service can write to, each before those below it.
fn written_paths(project: &Project) -> Vec<PathBuf> {
    paths_written_by(project.services.values().chain(project.disabled.values()), project)
}

fn paths_written_by<'a>(
    services: impl Iterator<Item = &'a Service>,
    project: &Project,
) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for mount in services.flat_map(|service| service.items("volumes")) {
        let source =
            match (text(mount, "type").as_str(), project.volumes.get(&text(mount, "source"))) {
                ("bind", _) => text(mount, "source"),
                ("volume", Some(volume)) => text(volume, "driver_opts.device"),
                _ => continue,
            };
        let is_written = mount.get("read_only").and_then(Node::as_bool) != Some(true);

        // A mount of the whole project is its code, and not its data.
        if let Ok(relative) = Path::new(&source).strip_prefix(&project.directory)
            && relative.file_name().is_some()
            && is_written
        {
            paths.push(relative.to_owned());
        }
    }
    paths.sort();
    paths.dedup();
    paths
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::{ProjectLookup, find_project};

    const COMPOSE: &str = "services:\n  db: {image: a, volumes: [./data:/d]}\n  \
        dump: {image: a, volumes: ['./data/base:/b:ro', './conf:/c:ro', '.:/app']}";

    fn checkout(root: &Path, name: &str, file: Option<&str>) -> Project {
        let directory = root.join(name).join("shop");
        fs::create_dir_all(directory.join("data")).unwrap();
        fs::write(directory.join("compose.yaml"), COMPOSE).unwrap();
        if let Some(file) = file {
            fs::write(directory.join("data").join(file), "text").unwrap();
        }
        let operands = vec![directory.display().to_string()];
        find_project(&ProjectLookup { operands, ..ProjectLookup::default() }).unwrap().project
    }

    fn sources(project: &Project, root: &Path) -> String {
        let mounts = project.services.values().flat_map(|it| it.items("volumes"));
        let all = Vec::from_iter(mounts.map(|mount| text(mount, "source")));
        all.join(" ").replace(&format!("{}/", root.display()), "")
    }

    #[test]
    fn a_second_checkout_never_exchanges_data_for_an_empty_directory() {
        let running = Checkout::Local { is_running: true };
        let kept = "alice/shop/data alice/shop/data/base bob/shop/conf bob/shop";
        let changed = "bob/shop/data bob/shop/data/base bob/shop/conf bob/shop";

        for (alice, bob, place, expected) in [
            (Some("rows"), None, running, kept),
            (Some("rows"), Some(".gitkeep"), running, kept),
            (Some("rows"), None, Checkout::Local { is_running: false }, kept),
            (Some("rows"), Some("rows"), Checkout::Remote, kept),
            (None, None, running, kept),
            (None, Some("rows"), running, changed),
            (Some("rows"), Some("rows"), Checkout::Local { is_running: false }, changed),
            (Some("rows"), Some("rows"), running, "refused"),
        ] {
            let root = tempfile::tempdir().unwrap();
            let mut first = checkout(root.path(), "alice", alice);
            let recorded = place_data(&mut first, &DataPaths::new(), running).unwrap();
            assert_eq!(Vec::from_iter(recorded.keys()), [Path::new("data")]);

            let mut second = checkout(root.path(), "bob", bob);
            let outcome = match place_data(&mut second, &recorded, place) {
                Ok(_) => sources(&second, root.path()),
                Err(_) => "refused".to_owned(),
            };
            assert_eq!(outcome, expected, "{alice:?}, {bob:?}, {place:?}");
        }
    }

    #[test]
    fn data_follows_a_directory_that_was_moved() {
        let root = tempfile::tempdir().unwrap();
        let recorded = [("data".into(), root.path().join("gone/data"))].into();
        let mut project = checkout(root.path(), "bob", None);

        let placed = place_data(&mut project, &recorded, Checkout::Local { is_running: true });
        assert_eq!(placed.unwrap()[Path::new("data")], root.path().join("bob/shop/data"));
    }

    #[test]
    fn data_that_cannot_be_examined_is_not_given_up() {
        let root = tempfile::tempdir().unwrap();
        // A link to itself fails as a broken disk does: neither as missing nor as forbidden.
        let known = root.path().join("broken");
        std::os::unix::fs::symlink("broken", &known).unwrap();
        let recorded = [("data".into(), known)].into();
        let mut project = checkout(root.path(), "bob", Some("rows"));

        let placed = place_data(&mut project, &recorded, Checkout::Local { is_running: true });
        assert!(placed.is_err(), "{placed:?}");
    }

    #[test]
    fn a_new_path_above_recorded_data_contains_it() {
        let root = tempfile::tempdir().unwrap();
        let mut bob = checkout(root.path(), "bob", None);
        let mut recorded = DataPaths::from([("data/db".into(), "/alice/data/db".into())]);
        let locations = place_data(&mut bob.clone(), &recorded, Checkout::Remote).unwrap();
        assert_eq!(locations[Path::new("data")], Path::new("/alice/data"));

        recorded.insert("data/uploads".into(), "/ci/data/uploads".into());
        assert!(place_data(&mut bob, &recorded, Checkout::Remote).is_err());
    }

    #[test]
    fn a_new_path_below_recorded_data_lies_in_it() {
        let root = tempfile::tempdir().unwrap();
        let alice = checkout(root.path(), "alice", Some("rows")).directory;
        let mut bob = checkout(root.path(), "bob", None);
        let dump = &mut bob.services.get_mut("dump").unwrap().node;
        dump.visit("volumes.*", &mut |mount| drop(mount.remove("read_only")));

        let recorded = DataPaths::from([("data".into(), alice.join("data"))]);
        place_data(&mut bob, &recorded, Checkout::Local { is_running: true }).unwrap();
        assert!(sources(&bob, root.path()).starts_with("alice/shop/data alice/shop/data/base "));
    }

    #[test]
    fn other_files_in_a_new_parent_do_not_displace_recorded_data() {
        let root = tempfile::tempdir().unwrap();
        let alice = checkout(root.path(), "alice", Some("rows")).directory;
        let mut bob = checkout(root.path(), "bob", Some("README"));

        let recorded = DataPaths::from([("data/rows".into(), alice.join("data/rows"))]);
        let locations = place_data(&mut bob, &recorded, Checkout::Local { is_running: false });
        assert_eq!(locations.unwrap()[Path::new("data")], alice.join("data"));
    }
}
