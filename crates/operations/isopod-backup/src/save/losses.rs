//! Compares a backup with the one before it, to find data that has left or shrunk.
//!
//! Such a backup is complete, since it holds all that the machine has. But retention would soon
//! delete the last copy of what is gone, so the backup that holds it is kept until somebody decides.

use isopod_kube_workload::object_name;

use crate::engine::COPY_LABEL;
use crate::host_image::HostImage;
use crate::manifest::{Data, Dump, LastCopy, Loss, Manifest, Outcome, Owner};

/// Data counts as back once it has this many tenths of its earlier size.
const RECOVERED_TENTHS: u64 = 9;
/// The size from which a single file is checked for shrinking. An ordinary edit may halve a smaller
/// file such as `.env`, while an SQLite database has at least this size.
const MIN_WATCHED_FILE_BYTES: u64 = 8192;
/// The size of gzip's output without any input. That of zstd and bzip2 is smaller.
const EMPTY_ARCHIVE_BYTES: u64 = 20;

/// The previous backup of the machine.
pub(super) struct Previous {
    pub(super) id: String,
    pub(super) manifest: Manifest,
}

/// Returns the copies that retention must keep. `is_given_up` selects those whose data the user has
/// excluded, or whose backup the user has deleted.
pub(super) fn last_copies(
    previous: &Previous,
    current: &Manifest,
    is_given_up: impl Fn(&LastCopy) -> bool,
) -> Vec<LastCopy> {
    let mut copies = previous.manifest.last_copies.clone();
    copies.retain(|copy| !is_given_up(copy) && !is_recovered(copy, current));

    let earlier = &previous.manifest;
    let copy = |name, loss, size_bytes: Option<u64>, service| LastCopy {
        name,
        loss,
        backup: previous.id.clone(),
        size_bytes: size_bytes.unwrap_or(0),
        service,
    };
    let data = watched(earlier).filter(|old| is_precious(old, earlier)).filter_map(|old| {
        // An anonymous volume leaves with its container, about which the review asks.
        let loss = loss_of(old, current).filter(|it| *it == Loss::Shrunk || !is_anonymous(old))?;
        Some(copy(old.name(), loss, old.size_bytes, None))
    });
    let dumps = earlier.dumps.iter().filter_map(|old| {
        Some(copy(old.label(), loss_of_dump(old, current)?, old.size_bytes, old.service.clone()))
    });

    for copy in data.chain(dumps) {
        // An older copy of shrunken data is the larger one.
        let is_known = copies.iter().any(|it| it.name == copy.name && it.loss == copy.loss);
        if !is_known && !is_given_up(&copy) {
            copies.push(copy);
        }
    }
    copies
}

/// Returns the data, and the nested directories whose size is known.
fn watched(manifest: &Manifest) -> impl Iterator<Item = &Data> + Clone {
    manifest.data.iter().chain(manifest.nested.iter().filter(|data| data.size_bytes.is_some()))
}

/// Returns whether losing this data is a reason to keep its backup. Data that comes and goes with
/// every release does not count, or else retention could never delete a backup.
fn is_precious(data: &Data, manifest: &Manifest) -> bool {
    let is_transient = match &data.owner {
        Owner::Volume { name } => {
            let volume = manifest.volumes.iter().find(|volume| volume.name == *name);
            volume.is_some_and(|volume| volume.labels.contains_key(COPY_LABEL))
        }
        Owner::Host { .. } => {
            // A pushed tree is the push's code, apart from the bind mounts that are nested in it.
            let is_tree = manifest.projects.values().any(|it| it.tree.as_ref() == Some(&data.path));
            is_tree
                || manifest.is_application_record(data)
                || manifest.is_push_history(data)
                || HostImage::shares(&data.path)
        }
        Owner::Claim(_) => false,
    };
    data.outcome == Outcome::Saved && data.size_bytes != Some(0) && !is_transient
}

fn is_anonymous(data: &Data) -> bool {
    let Owner::Volume { name } = &data.owner else { return false };
    name.len() == 64 && name.bytes().all(|it| it.is_ascii_hexdigit())
}

fn loss_of(old: &Data, current: &Manifest) -> Option<Loss> {
    let Some(new) = find(current, &old.name()) else { return Some(Loss::Left) };
    match new.outcome {
        Outcome::Saved => {}
        Outcome::Excluded => return None,
        Outcome::Failed => return Some(Loss::Left),
    }

    let (Some(before), Some(after)) = (old.size_bytes, new.size_bytes) else { return None };
    // A path that cannot be examined does not count as a small file, so its copy is kept.
    let is_small_file = before < MIN_WATCHED_FILE_BYTES && new.path.is_file();
    // Otherwise `new` is a directory around the old path, and the sizes are not comparable.
    let is_same_data = new.name() == old.name();
    let has_halved = is_same_data && after <= before / 2 && !is_small_file;
    let has_become_partial = new.is_partial && !old.is_partial;
    (has_halved || has_become_partial).then_some(Loss::Shrunk)
}

/// A command such as `dump | gzip` succeeds although the dump fails, so only the size tells.
fn loss_of_dump(old: &Dump, current: &Manifest) -> Option<Loss> {
    let before = old.size_bytes.filter(|size| *size > 0)?;
    match dump_size(current, &old.label(), old.service.as_deref()) {
        None => Some(Loss::Left),
        Some(after) => {
            let has_emptied = after <= EMPTY_ARCHIVE_BYTES && before > EMPTY_ARCHIVE_BYTES;
            (after <= before / 2 || has_emptied).then_some(Loss::Shrunk)
        }
    }
}

/// Returns the size of the dump with a name, or else of the largest one of its service.
fn dump_size(manifest: &Manifest, label: &str, service: Option<&str>) -> Option<u64> {
    let named = manifest.dumps.iter().find(|dump| dump.label() == label);
    let siblings = manifest.dumps.iter().filter(|dump| match (dump.service.as_deref(), service) {
        (Some(one), Some(other)) => is_same_service(one, other),
        _ => false,
    });
    named.or_else(|| siblings.max_by_key(|dump| dump.size_bytes))?.size_bytes
}

/// Compares two values of [`Dump::service`]. A service stays the same when its project moves between
/// an engine and a cluster.
pub(crate) fn is_same_service(one: &str, other: &str) -> bool {
    one == other
        || deployment_of(one).as_deref() == Some(other)
        || deployment_of(other).as_deref() == Some(one)
}

/// Returns the Deployment that an engine's compose service becomes on a cluster.
fn deployment_of(service: &str) -> Option<String> {
    let (project, name) = service.strip_prefix("service/")?.split_once('/')?;
    Some(format!("deployment/{}/{}", object_name(project), object_name(name)))
}

fn is_recovered(copy: &LastCopy, current: &Manifest) -> bool {
    if let Some(size_bytes) = dump_size(current, &copy.name, copy.service.as_deref()) {
        return size_bytes * 10 >= copy.size_bytes * RECOVERED_TENTHS;
    }
    find(current, &copy.name).is_some_and(|data| match data.outcome {
        Outcome::Saved => {
            // The size of a directory around the path says nothing about the path itself.
            let is_same_data = data.name() == copy.name;
            is_same_data
                && !data.is_partial
                && data.size_bytes.unwrap_or(0) * 10 >= copy.size_bytes * RECOVERED_TENTHS
        }
        Outcome::Excluded => true,
        Outcome::Failed => false,
    })
}

/// Returns the data of a name, or the saved directory that now contains that path.
fn find<'a>(manifest: &'a Manifest, name: &str) -> Option<&'a Data> {
    let path = std::path::Path::new(name);
    // A path that cannot be examined counts as gone, so its last copy is kept.
    let contains = |data: &&Data| {
        matches!(data.owner, Owner::Host { .. }) && path.starts_with(&data.path) && path.exists()
    };
    let mut all = watched(manifest);
    all.clone().find(|data| data.name() == name).or_else(|| all.find(contains))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs backups of one volume with these sizes, and returns the copies that the last one keeps.
    fn kept_after(name: &str, sizes: &[Option<u64>]) -> String {
        let manifest = |size: &Option<u64>| {
            let owner = Owner::Volume { name: name.into() };
            let data = Data::new(owner, "/no/such".into(), Outcome::Saved);
            let data = size.map(|size| Data { size_bytes: Some(size), ..data });
            Manifest { data: Vec::from_iter(data), ..Manifest::default() }
        };

        kept_by_last(sizes.iter().map(manifest))
    }

    fn kept_by_last(mut manifests: impl Iterator<Item = Manifest>) -> String {
        let mut previous = Previous { id: "0".into(), manifest: manifests.next().expect("one") };
        for (number, mut current) in (1..).zip(manifests) {
            current.last_copies = last_copies(&previous, &current, |_| false);
            previous = Previous { id: number.to_string(), manifest: current };
        }
        let copies = previous.manifest.last_copies.iter();
        Vec::from_iter(copies.map(|copy| format!("{:?} {}", copy.loss, copy.backup))).join(", ")
    }

    #[test]
    fn a_larger_directory_around_emptied_data_does_not_release_its_copy() {
        let project = tempfile::tempdir().unwrap();
        let database = project.path().join("db");
        std::fs::create_dir(&database).unwrap();
        let manifest = |(path, size): (&std::path::Path, u64)| {
            let owner = Owner::Host { projects: Default::default() };
            let data = Data::new(owner, path.into(), Outcome::Saved);
            Manifest { data: vec![Data { size_bytes: Some(size), ..data }], ..Manifest::default() }
        };

        let backups = [(&*database, 100), (&*database, 0), (project.path(), 500)];
        assert_eq!(kept_by_last(backups.into_iter().map(manifest)), "Shrunk 0");
    }

    #[test]
    fn an_anonymous_volume_may_leave_and_may_not_shrink() {
        let name = "a".repeat(64);
        assert_eq!(kept_after(&name, &[Some(100), None]), "");
        assert_eq!(kept_after(&name, &[Some(100), Some(1)]), "Shrunk 0");
    }

    #[test]
    fn the_last_good_dump_is_kept() {
        let manifest = |(name, size): &(&str, u64)| {
            let service = Some(name[..2].to_owned());
            let dump =
                Dump { name: (*name).to_owned(), service, size_bytes: Some(*size), renamed: None };
            Manifest { dumps: vec![dump], ..Manifest::default() }
        };

        for (dumps, expected) in [
            (&[("db-1", 900), ("db-1", 800)][..], ""),
            (&[("db-1", 900), ("db-1", 20), ("db-1", 20)], "Shrunk 0"),
            (&[("db-1", 30), ("db-1", 20)], "Shrunk 0"),
            (&[("db-1", 900), ("db-1", 0), ("db-2", 900)], ""),
            (&[("db-1", 900), ("db-2", 900)], ""),
            (&[("db-1", 900), ("db-2", 20), ("db-3", 20)], "Shrunk 0"),
            (&[("db-1", 900), ("mq-1", 900)], "Left 0"),
            (&[("db-1", 0), ("db-1", 0), ("mq-1", 0)], ""),
        ] {
            assert_eq!(kept_by_last(dumps.iter().map(manifest)), expected, "{dumps:?}");
        }
    }

    #[test]
    fn a_dump_follows_its_service_between_an_engine_and_a_cluster() {
        let manifest = |service: &str| {
            let (name, service) = (service.to_owned(), Some(service.to_owned()));
            let dump = Dump { name, service, size_bytes: Some(900), renamed: None };
            Manifest { dumps: vec![dump], ..Manifest::default() }
        };

        for (services, expected) in [
            (["service/shop/db", "deployment/shop/db"], ""),
            (["deployment/shop/db", "service/shop/db"], ""),
            (["service/shop/db", "deployment/blog/db"], "Left 0"),
        ] {
            assert_eq!(kept_by_last(services.into_iter().map(manifest)), expected, "{services:?}");
        }
    }

    #[test]
    fn the_last_copy_is_kept_until_the_data_is_back() {
        for (sizes, expected) in [
            (&[Some(100), Some(51)][..], ""),
            (&[Some(100), Some(50)], "Shrunk 0"),
            (&[Some(100), Some(100), None, None], "Left 1"),
            (&[Some(100), Some(40), Some(10), Some(60)], "Shrunk 0"),
            (&[Some(100), Some(40), None], "Shrunk 0, Left 1"),
            (&[Some(100), None, Some(5)], "Left 0"),
            (&[Some(100), None, Some(95)], ""),
            (&[Some(0), None], ""),
        ] {
            assert_eq!(kept_after("db", sizes), expected, "{sizes:?}");
        }
    }
}
