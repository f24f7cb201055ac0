//! Tests of what snapshots share, name and survive. `crate::tests` has the kinds of files.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use super::*;
use crate::Pass;
use crate::tests::{describe, shell};

/// A snapshot with its pieces.
struct Stored(Snapshot, TempDir);

/// tmpfs has no reflinks, so the pieces are blocks wherever the tests run.
fn directory() -> TempDir {
    tempfile::tempdir_in("/dev/shm").unwrap()
}

fn take(source: &Path, base: Option<&Stored>) -> Stored {
    let store = directory();
    let pieces = Pieces::new(store.path());
    let mut snapshot = base.map(|it| it.0.clone()).unwrap_or_default();
    for pass in [Pass::Live, Pass::Final] {
        snapshot = snapshot.update(source, pass, &pieces, &|_| Ok(())).unwrap();
    }
    pieces.prune([&snapshot].into_iter()).unwrap();
    if let Some(base) = base {
        pieces.inherit(&snapshot, base.1.path()).unwrap();
    }

    let text = serde_json::to_string(&snapshot).unwrap();
    Stored(serde_json::from_str(&text).unwrap(), store)
}

impl Stored {
    fn restore(&self, target: &Path) {
        self.0.restore(self.1.path(), target).unwrap();
    }

    fn compare(&self, target: &Path) -> Result<Changes, String> {
        self.0.compare(self.1.path(), target).map_err(|error| error.source.to_string())
    }
}

#[test]
fn a_later_snapshot_adds_only_the_changed_block_and_outlives_its_base() {
    let data = directory();
    shell(data.path(), "head -c 10M /dev/urandom >table; echo 1 >other");
    let first = take(data.path(), None);
    assert!(first.0.is_same(&take(data.path(), Some(&first)).0));

    shell(data.path(), "echo changed | dd of=table bs=1 seek=9000000 conv=notrunc");
    let expected = fs::read(data.path().join("table")).unwrap();
    let second = take(data.path(), Some(&first));
    assert!(!first.0.is_same(&second.0));
    assert_eq!(shell(second.1.path(), "find . -type f -links 1 -printf '%s '"), "262144 ");

    drop(first);
    shell(data.path(), "rm table");
    second.restore(data.path());
    assert!(fs::read(data.path().join("table")).unwrap() == expected);
}

#[test]
fn a_write_that_keeps_the_length_and_the_time_is_seen_in_a_settled_file() {
    let data = tempfile::tempdir().unwrap();
    shell(data.path(), "echo old >rows; touch -d 2020-01-01 rows; sleep 3.1");
    let first = take(data.path(), None);
    // On tmpfs no time proves anything.
    let is_trusted = matches!(&first.0.entries[0], Entry::File(file) if file.version.is_some());
    assert_eq!(is_trusted, shell(data.path(), "stat -f -c %T .") != "tmpfs\n");

    shell(data.path(), "echo new >rows; touch -d 2020-01-01 rows");
    let second = take(data.path(), Some(&first));
    for (stored, expected) in [(first, "old\n"), (second, "new\n")] {
        stored.restore(data.path());
        assert_eq!(shell(data.path(), "cat rows"), expected);
    }
}

#[test]
fn the_comparison_names_each_write() {
    let data = directory();
    shell(data.path(), "mkdir d; echo 1 | tee d/gone d/same longer mode; ln -s a link");
    let stored = take(data.path(), None);

    shell(data.path(), "rm d/gone; echo 2 >>longer; chmod 700 mode; ln -sf b link; echo 1 >d/new");
    let paths = |all: &[&str]| Vec::from_iter(all.iter().map(PathBuf::from));
    let expected = Changes {
        added: paths(&["d/new"]),
        changed: paths(&["link", "longer", "mode"]),
        removed: paths(&["d/gone"]),
        needed_bytes: 2,
    };
    assert_eq!(stored.compare(data.path()), Ok(expected));
    assert_eq!(stored.compare(&data.path().join("missing")).unwrap().removed.len(), 6);
}

#[test]
fn an_only_file_keeps_its_inode_and_its_neighbours() {
    let data = directory();
    let file = data.path().join("db.sqlite");
    let inode = shell(data.path(), "echo old >db.sqlite; stat -c %i db.sqlite");
    let stored = take(&file, None);

    shell(data.path(), "echo newer >db.sqlite; echo 1 >neighbour");
    assert_eq!(stored.compare(&file).unwrap().changed, [PathBuf::new()]);
    stored.restore(&file);
    assert_eq!(shell(data.path(), "cat *; stat -c %i db.sqlite"), format!("old\n1\n{inode}"));
}

#[test]
fn a_damaged_piece_is_found_before_a_restore_and_is_never_written() {
    for damage in ["echo ordure >$(ls)", "echo >$(ls)", "rm *"] {
        let data = directory();
        shell(data.path(), "echo orders >rows");
        let stored = take(data.path(), None);
        shell(data.path(), "echo latest >rows");

        shell(stored.1.path(), damage);
        assert!(stored.compare(data.path()).unwrap_err().contains("is damaged"), "{damage}");
        assert!(stored.0.restore(stored.1.path(), data.path()).is_err(), "{damage}");
        assert_eq!(shell(data.path(), "cat rows"), "latest\n", "{damage}");
    }
}

#[test]
fn a_restore_that_is_cut_after_any_entry_is_completed_by_the_next() {
    let data = directory();
    shell(
        data.path(),
        "mkdir -p a/b; seq 99999 >a/f; ln a/f g; echo 1 >a/b/h; ln -s a l; mkfifo p",
    );
    let (earlier, earlier_files) = (take(data.path(), None), describe(data.path()));
    shell(data.path(), "rm -r a/b g l; seq 5 >a/f; echo 2 >a/b; mkdir l; echo 3 | tee g l/i");
    let (later, later_files) = (take(data.path(), Some(&earlier)), describe(data.path()));

    for count in 0..earlier.0.entries.len() {
        let mut cut = earlier.0.clone();
        cut.entries.truncate(count);
        assert!(cut.restore(earlier.1.path(), data.path()).is_err(), "{count}");

        earlier.restore(data.path());
        assert_eq!(describe(data.path()), earlier_files, "{count}");
        later.restore(data.path());
        assert_eq!(describe(data.path()), later_files, "{count}");
    }
}
