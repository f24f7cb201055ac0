//! Prunes that must delete nothing in use, restores from damaged repositories, and repairs.

use std::fs;
use std::path::{Path, PathBuf};

use rustic_core::{FileType, Id};

use super::{Fixture, noise};
use crate::backend::path_of;
use crate::format::{Handle, hash};
use crate::index::Index;
use crate::{Access, Error, Result, Snapshot};

const DATA: &str = "/volumes/data";
const EMPTY_TREE: &str = "{\"nodes\":[]}\n";

/// The ways to damage a file of the repository.
#[derive(Debug, Clone, Copy)]
enum Harm {
    Flip(usize),
    Cut(usize),
    Delete,
}

impl Fixture {
    fn harm(&self, kind: FileType, id: &Id, harm: Harm) {
        let path = self.path("repository").join(path_of(kind, id));
        let mut content = fs::read(&path).expect("read");
        fs::remove_file(&path).expect("remove");
        match harm {
            Harm::Flip(offset) => content[offset] ^= 1,
            Harm::Cut(length) => content.truncate(length),
            Harm::Delete => return,
        }
        fs::write(path, content).expect("write");
    }

    /// Damages a blob's first copy. `harm` gets an offset inside it.
    fn harm_blob(&self, handle: Handle, harm: impl Fn(usize) -> Harm) {
        let index = Index::load(&self.repository.files).expect("the index");
        let copy = index.copies(handle).next().expect("a copy");
        self.harm(FileType::Pack, &copy.pack, harm(copy.blob.offset as usize + 20));
    }

    fn ids(&self, kind: FileType) -> Vec<Id> {
        self.repository.files.list(kind).expect("list").into_keys().collect()
    }

    fn prune(&self, forget: &[Snapshot]) -> Result<()> {
        self.repository.prune(&self.repository.lock(Access::Exclusive)?, forget)
    }

    /// Restores the data, and returns the names of its damaged and of its restored entries.
    fn restore(&self, snapshot: &Snapshot) -> Result<(Vec<PathBuf>, Vec<String>)> {
        let target = self.path("restored");
        let mut stage = self.repository.reader(snapshot)?.stage(DATA.as_ref(), &target)?;
        stage.install(false)?;

        let entries = fs::read_dir(target).expect("the target").flatten();
        let mut names =
            Vec::from_iter(entries.map(|it| it.file_name().to_string_lossy().into_owned()));
        names.sort();
        Ok((stage.damaged().to_vec(), names))
    }

    /// Stores the files `a`, `b` and `c`, in this order in one pack, and returns the blob of `b`.
    fn three_files(&self) -> Result<(Snapshot, Handle)> {
        for (seed, name) in (1..).zip(["a", "b", "c"]) {
            self.write(&format!("source/{name}"), noise(seed, 5000));
        }
        Ok((self.back_up(&self.repository)?, Handle::data(hash(&noise(2, 5000)))))
    }
}

#[test]
fn a_file_with_the_bytes_of_a_tree_survives_a_prune() -> Result<()> {
    // The two meet in one backup, or either of them is older.
    for steps in [
        &[&["file", "directory"][..]][..],
        &[&["file"], &["directory"]],
        &[&["directory"], &["file"]],
    ] {
        let fixture = Fixture::new();
        let mut snapshots = Vec::new();
        for step in steps {
            for name in *step {
                match *name {
                    "file" => fixture.write("source/file", EMPTY_TREE),
                    _ => fs::create_dir(fixture.path("source/directory")).expect("mkdir"),
                }
            }
            snapshots.push(fixture.back_up(&fixture.repository)?);
        }

        let kept = snapshots.pop().expect("a snapshot");
        fixture.prune(&snapshots)?;
        fixture.assert_sound();
        assert_eq!(fixture.restore(&kept)?, (vec![], vec!["directory".into(), "file".into()]));
        assert_eq!(fixture.read(&kept, "/volumes/data/file"), EMPTY_TREE.as_bytes());
    }
    Ok(())
}

#[test]
fn a_prune_deletes_nothing_if_a_kept_snapshot_is_damaged() -> Result<()> {
    type Damage = fn(&Fixture, &Snapshot, Handle);
    let cases: [Damage; 5] = [
        |fixture, _, blob| fixture.harm_blob(blob, |_| Harm::Delete),
        |fixture, _, blob| fixture.harm_blob(blob, Harm::Cut),
        |fixture, kept, _| fixture.harm_blob(Handle::tree(*kept.0.tree), Harm::Flip),
        |fixture, kept, _| fixture.harm(FileType::Snapshot, &kept.0.id, Harm::Flip(40)),
        |fixture, _, _| {
            fixture.harm(FileType::Index, &fixture.ids(FileType::Index)[0], Harm::Flip(40))
        },
    ];
    for (number, damage) in cases.into_iter().enumerate() {
        let fixture = Fixture::new();
        fixture.write("source/b", "old");
        let old = fixture.back_up(&fixture.repository)?;
        let (kept, blob) = fixture.three_files()?;
        damage(&fixture, &kept, blob);

        let files =
            || [FileType::Snapshot, FileType::Index, FileType::Pack].map(|it| fixture.ids(it));
        let before = files();
        let result = fixture.prune(std::slice::from_ref(&old));
        assert!(matches!(result, Err(Error::Unsound(_))), "case {number}: {result:?}");
        assert_eq!(files(), before, "case {number}");
        assert_eq!(fixture.read(&old, "/volumes/data/b"), b"old");
    }
    Ok(())
}

#[test]
fn a_prune_keeps_the_good_one_of_two_copies() -> Result<()> {
    for damaged_copy in 0..2 {
        let fixture = Fixture::new();
        let (snapshot, blob) = fixture.three_files()?;
        let lock = fixture.repository.lock(Access::Shared)?;
        let mut packer = crate::packer::Packer::new(lock.guard());
        packer.add(blob, noise(2, 5000))?;
        packer.finish()?;
        drop((packer, lock));

        let index = Index::load(&fixture.repository.files)?;
        let copy = index.copies(blob).nth(damaged_copy).expect("two copies");
        fixture.harm(FileType::Pack, &copy.pack, Harm::Flip(copy.blob.offset as usize + 20));
        assert_eq!(fixture.read(&snapshot, "/volumes/data/b"), noise(2, 5000));
        fixture.prune(&[])?;
        assert_eq!(fixture.read(&snapshot, "/volumes/data/b"), noise(2, 5000));
    }
    Ok(())
}

#[test]
fn a_prune_keeps_the_good_copy_in_a_pack_that_is_cut_or_not_indexed() -> Result<()> {
    for is_indexed in [true, false] {
        let fixture = Fixture::new();
        let (snapshot, blob) = fixture.three_files()?;
        fixture.harm_blob(blob, Harm::Flip);
        let [indexes, packs] = [FileType::Index, FileType::Pack].map(|kind| fixture.ids(kind));

        let lock = fixture.repository.lock(Access::Shared)?;
        let mut packer = crate::packer::Packer::new(lock.guard());
        packer.add(blob, noise(2, 5000))?;
        let size = packer.finish()? as usize;
        drop((packer, lock));

        let (kind, old, harm) = match is_indexed {
            true => (FileType::Pack, packs, Harm::Cut(size - 1)),
            false => (FileType::Index, indexes, Harm::Delete),
        };
        let new = fixture.ids(kind).into_iter().find(|id| !old.contains(id));
        fixture.harm(kind, &new.expect("a new file"), harm);
        assert_eq!(fixture.read(&snapshot, "/volumes/data/b"), noise(2, 5000));

        let result = fixture.prune(&[]);
        assert!(matches!(result, Err(Error::Unsound(_))), "{is_indexed}: {result:?}");
        fixture.repository.repair_packs(&fixture.repository.lock(Access::Exclusive)?)?;
        fixture.prune(&[])?;
        fixture.assert_sound();
        assert_eq!(fixture.read(&snapshot, "/volumes/data/b"), noise(2, 5000));
    }
    Ok(())
}

#[test]
fn a_prune_deletes_nothing_if_a_listed_snapshot_cannot_be_found() -> Result<()> {
    let fixture = Fixture::new();
    let old = fixture.back_up(&fixture.repository)?;
    let (kept, _) = fixture.three_files()?;

    // The listing takes a file by its name, wherever it lies.
    let directory = fixture.path("repository/snapshots");
    fs::create_dir(directory.join("aside")).expect("mkdir");
    fs::rename(directory.join(kept.id()), directory.join("aside").join(kept.id())).expect("rename");

    let result = fixture.prune(std::slice::from_ref(&old));
    assert!(matches!(result, Err(Error::Storage { .. })), "{result:?}");
    assert_eq!(fixture.ids(FileType::Snapshot).len(), 2);
    Ok(())
}

#[test]
fn a_prune_frees_the_space_of_deleted_files() -> Result<()> {
    let fixture = Fixture::new();
    fixture.write("source/large", noise(9, 200_000));
    let (old, _) = fixture.three_files()?;
    fs::remove_file(fixture.path("source/large")).expect("remove");
    let kept = fixture.back_up(&fixture.repository)?;

    fixture.prune(&[old])?;
    assert!(fixture.repository.files.list(FileType::Pack)?.values().sum::<u64>() < 30_000);
    assert_eq!(fixture.read(&kept, "/volumes/data/c"), noise(3, 5000));
    fixture.assert_sound();
    Ok(())
}

#[test]
fn damage_costs_only_the_files_that_are_named() -> Result<()> {
    let flip: fn(usize) -> Harm = Harm::Flip;
    for (harm, lost, left) in [
        (flip, &["b", "link"][..], &["a", "c"][..]),
        (Harm::Cut, &["b", "c", "link"], &["a"]),
        (|_| Harm::Delete, &["a", "b", "c", "link"], &[]),
    ] {
        let fixture = Fixture::new();
        fixture.write("source/b", "");
        fs::hard_link(fixture.path("source/b"), fixture.path("source/link")).expect("a link");
        let (snapshot, blob) = fixture.three_files()?;
        fixture.harm_blob(blob, harm);
        let expected = (
            Vec::from_iter(lost.iter().map(PathBuf::from)),
            Vec::from_iter(left.iter().map(ToString::to_string)),
        );
        assert_eq!(fixture.restore(&snapshot)?, expected);
        let findings = fixture.repository.check(true)?.join("\n");
        assert!(findings.contains("lacks /volumes/data/b"), "{findings}");

        // A repair takes the files out, and a restore still names them.
        let lock = fixture.repository.lock(Access::Exclusive)?;
        fixture.repository.repair_packs(&lock)?;
        let repaired = fixture.repository.repair_snapshot(&lock, &snapshot, "incomplete")?;
        fixture.repository.prune(&lock, &[])?;
        fixture.assert_sound();
        assert_eq!(repaired.original_id(), snapshot.id());
        assert_eq!(fixture.restore(&repaired)?, expected);
    }
    Ok(())
}

#[test]
fn a_damaged_directory_costs_only_its_entries() -> Result<()> {
    let fixture = Fixture::new();
    fs::create_dir(fixture.path("source/sub")).expect("mkdir");
    fixture.write("source/sub/file", "inside");
    let (snapshot, _) = fixture.three_files()?;
    let sub = fixture.repository.reader(&snapshot)?.node(&Path::new(DATA).join("sub"))?;
    fixture.harm_blob(Handle::tree(*sub.subtree.expect("a tree")), Harm::Flip);

    let (damaged, names) = fixture.restore(&snapshot)?;
    assert_eq!((damaged, names.len()), (vec!["sub".into()], 4));
    let next = fixture.back_up(&fixture.repository)?;
    assert_eq!(fixture.read(&next, "/volumes/data/sub/file"), b"inside");
    Ok(())
}

#[test]
fn a_lost_index_costs_nothing() -> Result<()> {
    for harm in [Harm::Flip(40), Harm::Delete] {
        let fixture = Fixture::new();
        let (snapshot, _) = fixture.three_files()?;
        fixture.harm(FileType::Index, &fixture.ids(FileType::Index)[0], harm);
        assert_eq!(fixture.read(&snapshot, "/volumes/data/b"), noise(2, 5000));
        assert!(matches!(fixture.prune(&[]), Err(Error::Unsound(_))));

        fixture.repository.repair_packs(&fixture.repository.lock(Access::Exclusive)?)?;
        fixture.assert_sound();
    }
    Ok(())
}

#[test]
fn a_backup_stores_the_data_of_a_missing_pack_again() -> Result<()> {
    let fixture = Fixture::new();
    let (first, blob) = fixture.three_files()?;
    fixture.harm_blob(blob, |_| Harm::Delete);

    let second = fixture.back_up(&fixture.repository)?;
    assert_eq!(fixture.read(&first, "/volumes/data/b"), noise(2, 5000));
    fixture.prune(&[first])?;
    fixture.assert_sound();
    assert_eq!(fixture.read(&second, "/volumes/data/b"), noise(2, 5000));
    Ok(())
}
