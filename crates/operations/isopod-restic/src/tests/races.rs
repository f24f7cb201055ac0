//! Prunes of a repository that changes after their plan was made. A prune must notice the change
//! before it deletes data.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use bytes::Bytes;
use rustic_core::FileType;

use super::{Fixture, noise};
use crate::store::{Folder, Store};
use crate::{Access, Error, Repository, Result};

/// A change to the repository's directory. The second argument is the path of a new index file.
type Interference = fn(&Path, &Path) -> io::Result<()>;

/// A folder in which something happens once a prune has removed its snapshot and written the new index.
struct Disturbed {
    folder: Folder,
    root: PathBuf,
    interference: Interference,
}

impl Store for Disturbed {
    fn create(&self) -> io::Result<()> {
        self.folder.create()
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        self.folder.list(directory)
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        self.folder.read(path, range)
    }

    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        self.folder.write(path, content)?;
        if path.starts_with("index/") && self.folder.list("snapshots")?.len() == 1 {
            (self.interference)(&self.root, &self.root.join(path)).expect("the interference");
        }
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.folder.remove(path)
    }
}

/// Prunes the first of two snapshots, and checks that no pack or index has gone.
fn failure_of_prune(interference: Interference) -> Result<Error> {
    let fixture = Fixture::new();
    fixture.write("source/file", noise(1, 5000));
    let old = fixture.back_up(&fixture.repository)?;
    fixture.write("source/file", noise(2, 200_000));
    fixture.back_up(&fixture.repository)?;

    let files = &fixture.repository.files;
    let ids = || -> Result<Vec<_>> {
        Ok(files
            .list(FileType::Pack)?
            .into_keys()
            .chain(files.list(FileType::Index)?.into_keys())
            .collect())
    };
    let before = ids()?;

    let root = fixture.path("repository");
    let store = Arc::new(Disturbed { folder: Folder::new(&root), root, interference });
    let repository = Repository::open_on(store, "test".into(), &fixture.credentials)?;
    let result = repository.prune(&repository.lock(Access::Exclusive)?, &[old]);

    let after = ids()?;
    assert!(before.iter().all(|id| after.contains(id)), "{result:?}");
    Ok(result.expect_err("the prune notices"))
}

fn replace(path: &Path, content: &str) -> io::Result<()> {
    fs::remove_file(path).and_then(|()| fs::write(path, content))
}

#[test]
fn a_prune_deletes_no_data_unless_the_new_index_has_all_that_is_needed() -> Result<()> {
    let cases: [Interference; 4] = [
        |_, index| fs::remove_file(index),
        |_, index| replace(index, "damaged"),
        |root, _| fs::write(root.join("index").join("0".repeat(64)), "damaged"),
        |root, _| {
            let packs = Folder::new(root).list("data")?;
            let (largest, _) = packs.iter().max_by_key(|(_, bytes)| *bytes).expect("a pack");
            replace(&root.join(largest), "cut")
        },
    ];
    for (number, interference) in cases.into_iter().enumerate() {
        let error = failure_of_prune(interference)?;
        assert!(error.to_string().contains("no data was deleted"), "case {number}: {error}");
    }
    Ok(())
}

#[test]
fn a_prune_deletes_no_data_after_a_backup_without_a_lock() -> Result<()> {
    let save = |root: &Path, _: &Path| fs::write(root.join("snapshots").join("0".repeat(64)), "");
    let error = failure_of_prune(save)?;
    assert!(matches!(error, Error::Locked(_)), "{error}");
    Ok(())
}

#[test]
fn a_prune_deletes_no_data_after_the_loss_of_its_lock() -> Result<()> {
    let unlock = |root: &Path, _: &Path| fs::remove_dir_all(root.join("locks"));
    let error = failure_of_prune(unlock)?;
    assert!(matches!(error, Error::LockLost), "{error}");
    Ok(())
}
