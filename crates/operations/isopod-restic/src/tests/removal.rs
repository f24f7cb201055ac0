//! The space that a prune frees, and the files that a restore replaces.

use std::fs;
use std::io;

use super::{Fixture, noise};
use crate::{Access, Snapshot, remove_stage};

impl Fixture {
    /// Returns the names and sizes of the packs.
    fn pack_sizes(&self) -> Vec<(String, u64)> {
        let mut packs = self.repository.files.store.list("data").expect("list");
        packs.sort();
        packs
    }

    fn forget(&self, snapshots: &[Snapshot]) {
        let lock = self.repository.lock(Access::Exclusive).expect("lock");
        self.repository.prune(&lock, snapshots).expect("prune");
        drop(lock);
        self.assert_sound();
    }
}

#[test]
fn a_pack_is_rewritten_only_for_more_than_a_twentieth_of_unused_data() -> io::Result<()> {
    for (deleted_bytes, is_rewritten) in [(2_000, false), (20_000, true)] {
        let fixture = Fixture::new();
        fixture.write("source/kept", noise(1, 200_000));
        fixture.write("source/deleted", noise(2, deleted_bytes));
        let first = fixture.back_up(&fixture.repository).expect("backup");
        fs::remove_file(fixture.path("source/deleted"))?;
        let second = fixture.back_up(&fixture.repository).expect("backup");
        let largest = fixture.pack_sizes().into_iter().max_by_key(|(_, bytes)| *bytes);

        fixture.forget(&[first]);
        let stays = fixture.pack_sizes().contains(&largest.expect("a pack"));
        assert_eq!(stays, !is_rewritten, "{deleted_bytes}");
        assert_eq!(fixture.read(&second, "/volumes/data/kept"), noise(1, 200_000));
    }
    Ok(())
}

#[test]
fn a_prune_merges_many_small_packs_and_removes_interrupted_uploads() {
    let fixture = Fixture::new();
    let back_up = |count: u64| {
        for seed in 0..count {
            fixture.write("source/file", noise(seed + 10 * count, 1000));
            fixture.back_up(&fixture.repository).expect("backup");
        }
        fixture.pack_sizes()
    };

    // The first prune also drops the trees that a backup wrote between its parts.
    back_up(2);
    fixture.forget(&[]);
    let few = fixture.pack_sizes();
    assert!(few.len() > 2);
    fixture.write("repository/index/0-tmp-0", "");
    fixture.forget(&[]);
    assert_eq!(fixture.pack_sizes(), few);
    assert!(!fixture.path("repository/index/0-tmp-0").exists());

    assert!(back_up(5).len() >= 10);
    fixture.forget(&[]);
    assert_eq!(fixture.pack_sizes().len(), 2, "one of data, and one of trees");
}

#[test]
fn the_previous_tree_outlasts_later_restores_only_if_it_is_kept() -> io::Result<()> {
    let fixture = Fixture::new();
    fixture.write("source/rows", "saved");
    let snapshot = fixture.back_up(&fixture.repository).expect("backup");
    let reader = fixture.repository.reader(&snapshot).expect("reader");
    let target = fixture.path("target");
    fs::create_dir(&target)?;

    let mut places = Vec::new();
    for (rows, is_kept) in [("first", true), ("second", true), ("third", false)] {
        fs::write(target.join("rows"), rows)?;
        let mut stage = reader.stage("/volumes/data".as_ref(), &target).expect("stage");
        places.push(stage.install(is_kept).expect("install").expect("a previous tree"));
        remove_stage(&target).expect("remove");
        assert_eq!(fs::read_to_string(target.join("rows"))?, "saved");
    }

    let left = places.iter().map(|place| fs::read_to_string(place.join("rows")).ok());
    assert_eq!(Vec::from_iter(left), [Some("first".into()), Some("second".into()), None]);
    Ok(())
}

#[test]
fn a_file_is_replaced_without_remains() -> io::Result<()> {
    let fixture = Fixture::new();
    let snapshot = fixture.back_up(&fixture.repository).expect("backup");
    let reader = fixture.repository.reader(&snapshot).expect("reader");
    fixture.write("source/note", "later");

    reader.restore("/note".as_ref(), &fixture.path("source/note")).expect("restore");
    assert_eq!(fs::read_to_string(fixture.path("source/note"))?, "note");
    assert_eq!(fs::read_dir(fixture.path("source"))?.count(), 1);
    Ok(())
}
