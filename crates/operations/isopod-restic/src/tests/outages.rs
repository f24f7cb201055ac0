//! A storage that hides a part of a sound repository, without an error. No maintenance may take
//! that for damage, or for unused data.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use rustic_core::FileType;

use super::{Fixture, noise};
use crate::store::{Folder, Store};
use crate::{Access, Error, Repository, Result};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outage {
    /// The files are not listed, but can be read.
    Unlisted,
    /// The files are listed, but not found.
    NotFound,
    /// The files are neither listed nor found.
    Absent,
    /// The files are listed, and each reads as an error page.
    ErrorPage,
}

/// A folder with an outage of the paths that have a prefix. Writes and removals still work.
struct Hiding {
    folder: Folder,
    prefix: String,
    outage: Outage,
}

impl Store for Hiding {
    fn create(&self) -> io::Result<()> {
        self.folder.create()
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        let mut files = self.folder.list(directory)?;
        if matches!(self.outage, Outage::Unlisted | Outage::Absent) {
            files.retain(|(path, _)| !path.starts_with(&self.prefix));
        }
        Ok(files)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        match self.outage {
            _ if !path.starts_with(&self.prefix) => self.folder.read(path, range),
            Outage::Unlisted => self.folder.read(path, range),
            Outage::NotFound | Outage::Absent => Err(ErrorKind::NotFound.into()),
            Outage::ErrorPage => Ok(Bytes::from_static(b"<html>Maintenance</html>")),
        }
    }

    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        self.folder.write(path, content)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.folder.remove(path)
    }
}

impl Fixture {
    fn during(&self, outage: Outage, prefix: &str) -> Result<Repository> {
        let folder = Folder::new(&self.path("repository"));
        let store = Hiding { folder, prefix: prefix.to_owned(), outage };
        Repository::open_on(Arc::new(store), "test".into(), &self.credentials)
    }
}

/// Repairs a repository as a user does who gives up whatever is called lost.
fn repair_and_give_up(repository: &Repository) -> Result<()> {
    let lock = repository.lock(Access::Exclusive)?;
    repository.repair_packs(&lock)?;
    let damage = repository.find_damage(false)?;
    repository.remove_unreadable_snapshots(&lock, &damage.unreadable_snapshots)?;
    for damaged in damage.snapshots {
        repository.repair_snapshot(&lock, &damaged.snapshot, "incomplete")?;
    }
    Ok(())
}

#[test]
fn maintenance_during_an_outage_loses_nothing() -> Result<()> {
    for outage in [Outage::Unlisted, Outage::NotFound, Outage::Absent, Outage::ErrorPage] {
        for directory in ["snapshots/", "data/", "index/"] {
            let fixture = Fixture::new();
            fixture.write("source/file", noise(1, 5000));
            let snapshot = fixture.back_up(&fixture.repository)?;

            let repository = fixture.during(outage, directory)?;
            let pruned = repository.prune(&repository.lock(Access::Exclusive)?, &[]);
            assert!(pruned.is_err(), "{outage:?} {directory}");
            // Only an index can be rebuilt. Whether a repair succeeds does not matter here.
            if repair_and_give_up(&repository).is_ok() {
                fixture.repository.repair_packs(&fixture.repository.lock(Access::Exclusive)?)?;
            }

            let ids = Vec::from_iter(fixture.repository.snapshots()?.iter().map(|it| it.id()));
            assert_eq!(ids, [snapshot.id()], "{outage:?} {directory}");
            assert_eq!(fixture.read(&snapshot, "/volumes/data/file"), noise(1, 5000));
        }
    }
    Ok(())
}

#[test]
fn a_repair_does_not_delete_a_pack_that_it_has_not_read() -> Result<()> {
    let fixture = Fixture::new();
    fixture.write("source/file", noise(1, 5000));
    fixture.back_up(&fixture.repository)?;

    for (pack, _) in fixture.repository.files.store.list("data").expect("a listing") {
        for repository in [&fixture.during(Outage::Absent, &pack)?, &fixture.repository] {
            repository.repair_packs(&repository.lock(Access::Exclusive)?)?;
        }
        fixture.assert_sound();
    }
    Ok(())
}

#[test]
fn data_without_snapshots_is_deleted_only_after_a_confirmation() -> Result<()> {
    let fixture = Fixture::new();
    let repository = &fixture.repository;
    repository.prune(&repository.lock(Access::Exclusive)?, &[])?;

    let snapshot = fixture.back_up(repository)?;
    let lock = repository.lock(Access::Exclusive)?;
    repository.prune_leftovers(&lock)?;
    fixture.assert_sound();

    lock.guard().remove(FileType::Snapshot, &snapshot.0.id)?;
    for forget in [&[][..], &[snapshot]] {
        let result = repository.prune(&lock, forget);
        assert!(matches!(result, Err(Error::NoSnapshots(_))), "{result:?}");
    }
    repository.prune_leftovers(&lock)?;
    assert!(repository.files.list(FileType::Pack)?.is_empty());
    Ok(())
}
