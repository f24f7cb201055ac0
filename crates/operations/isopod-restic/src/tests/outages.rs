//! A storage that hides a part of a sound repository, without an error. No maintenance may take
//! that for damage, or for unused data.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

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
    /// The files are not listed, and each reads as empty.
    Empty,
}

const OUTAGES: [Outage; 5] =
    [Outage::Unlisted, Outage::NotFound, Outage::Absent, Outage::ErrorPage, Outage::Empty];

/// A folder with an outage of the paths that have a prefix. Writes and removals still work.
struct Hiding {
    folder: Folder,
    prefix: String,
    /// Returns the outage of the next request, if it has one.
    outage: Box<dyn Fn() -> Option<Outage> + Send + Sync>,
}

impl Store for Hiding {
    fn create(&self) -> io::Result<()> {
        self.folder.create()
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        let mut files = self.folder.list(directory)?;
        if matches!((self.outage)(), Some(Outage::Unlisted | Outage::Absent | Outage::Empty)) {
            files.retain(|(path, _)| !path.starts_with(&self.prefix));
        }
        Ok(files)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        match (self.outage)().filter(|_| path.starts_with(&self.prefix)) {
            None | Some(Outage::Unlisted) => self.folder.read(path, range),
            Some(Outage::NotFound | Outage::Absent) => Err(ErrorKind::NotFound.into()),
            Some(Outage::ErrorPage) => Ok(Bytes::from_static(b"<html>Maintenance</html>")),
            Some(Outage::Empty) => Ok(Bytes::new()),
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
        self.hiding(prefix, move || Some(outage))
    }

    /// Opens the repository on a storage that has an outage in about every twelfth request.
    fn with_drawn_outages(&self, seed: u64) -> Result<Repository> {
        let draws = noise(seed, 1000);
        let requests = AtomicUsize::new(0);
        self.hiding("", move || {
            let draw = draws[requests.fetch_add(1, Ordering::SeqCst) % draws.len()];
            OUTAGES.get(usize::from(draw) % 64).copied()
        })
    }

    fn hiding(
        &self,
        prefix: &str,
        outage: impl Fn() -> Option<Outage> + Send + Sync + 'static,
    ) -> Result<Repository> {
        let folder = Folder::new(&self.path("repository"));
        let store = Hiding { folder, prefix: prefix.to_owned(), outage: Box::new(outage) };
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
    for outage in OUTAGES {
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
fn a_listing_without_locks_lets_no_prune_run_beside_a_backup() -> Result<()> {
    let fixture = Fixture::new();
    let _backup = fixture.repository.lock(Access::Shared)?;
    let prune = fixture.during(Outage::Unlisted, "locks/")?.lock(Access::Exclusive);
    assert!(matches!(prune, Err(Error::Storage { .. })));
    assert_eq!(fixture.repository.files.store.list("locks").expect("a listing").len(), 1);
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

/// Backs up and prunes in turns. Each may fail, but every backup that has succeeded must restore.
fn live_with_outages(seeds: Range<u64>) {
    const ROUNDS: u64 = 4;
    let (mut successes, mut failures) = (0, 0);
    for seed in seeds {
        let fixture = Fixture::new();
        fixture.write("source/constant", noise(1, 5000));
        let mut kept = Vec::new();
        for round in 0..ROUNDS {
            let content = noise(2 + round, 5000 + round as usize);
            fixture.write("source/file", &content);

            let outcome =
                fixture.with_drawn_outages(seed * ROUNDS + round).and_then(|repository| {
                    kept.push((fixture.back_up(&repository)?, content));
                    let forget = Vec::from_iter(kept.drain(..kept.len() - 1).map(|(old, _)| old));
                    repository.prune(&repository.lock(Access::Exclusive)?, &forget)
                });
            *(if outcome.is_ok() { &mut successes } else { &mut failures }) += 1;

            for (snapshot, content) in &kept {
                assert!(fixture.read(snapshot, "/volumes/data/file") == *content, "seed {seed}");
                assert!(fixture.read(snapshot, "/volumes/data/constant") == noise(1, 5000));
            }
            assert_eq!(fixture.repository.check(true).expect("a check"), [""; 0], "seed {seed}");
        }
    }
    assert!(successes > 0 && failures > 0, "{successes} successes, {failures} failures");
}

#[test]
fn empty_answers_harm_no_backup() {
    live_with_outages(0..10);
}

mod long {
    #[test]
    fn empty_answers_of_200_seeds_harm_no_backup() {
        super::live_with_outages(0..200);
    }
}
