//! Tests of a checkpoint's life: its commit, crashes, and the disk.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::Instant;

use isopod_app::CheckpointReason::{Hourly, Manual, SetAside};
use isopod_app::{
    Application, Author, CheckpointReason, DataReturn, Outcome, Release, Transaction,
};
use isopod_base::times::Timestamp;
use isopod_trash::Origin;

use super::*;
use crate::stored::{DATA_FILE, HEADER_FILE, HOLDS_FILE, PIECES, STATE_FILE};

const KIB: usize = 1 << 10;
/// Of the disk's 1000 KiB, 250 are the budget and 150 the reserve.
const DISK_BYTES: u64 = 1000 << 10;

/// A data root on a small disk, with the data of `shop`.
struct Site {
    root: tempfile::TempDir,
    store: Checkpoints,
    items: Vec<Item>,
}

/// Counts each file below the data root once. A child process such as `du` would inherit the locks of
/// other tests until its `exec`.
fn small_disk(directory: &Path) -> Option<Disk> {
    let (mut unread, mut sizes) = (vec![directory.parent()?.to_owned()], BTreeMap::new());
    while let Some(path) = unread.pop() {
        let Ok(metadata) = path.symlink_metadata() else { continue };
        sizes.insert(metadata.ino(), metadata.blocks() * 512);
        unread.extend(path.read_dir().into_iter().flatten().flatten().map(|entry| entry.path()));
    }
    let free_bytes = DISK_BYTES.saturating_sub(sizes.values().sum());
    Some(Disk { size_bytes: DISK_BYTES, free_bytes, is_short_of_inodes: false })
}

impl Site {
    fn new() -> Self {
        // tmpfs has no reflinks, and its directories take no space.
        let root = tempfile::tempdir_in("/dev/shm").unwrap();
        let path = root.path().join("rows");
        fs::create_dir(&path).unwrap();
        let store = Checkpoints { measure: small_disk, ..Checkpoints::of(root.path()) };
        Self { root, store, items: vec![Item { origin: Origin::Path(path.clone()), path }] }
    }

    fn write(&self, name: &str, byte: u8, kib: usize) {
        fs::write(self.items[0].path.join(name), vec![byte; kib * KIB]).unwrap();
    }

    fn take(&self, reason: CheckpointReason) -> Result<String> {
        let mut draft = self.store.begin("shop")?;
        draft.catch_up(&self.items, 1)?;
        draft.freeze(&self.items, None)?;
        let author = Author { time: Timestamp::now().rfc3339(), ..Author::default() };
        let description = Checkpoint { reason, author, ..Checkpoint::default() };
        Ok(draft.commit(description, &"state", ["sha256:1"].into())?.id)
    }

    /// Takes a checkpoint of a table that is all new.
    fn take_new(&self, byte: u8, reason: CheckpointReason) -> String {
        self.write("table", byte, 100);
        self.take(reason).unwrap()
    }

    /// Returns the first byte of the table, as a checkpoint has it.
    fn table_of(&self, id: &str) -> u8 {
        let target = tempfile::tempdir().unwrap();
        self.store.open("shop", id).unwrap().restore(&self.items[0], target.path()).unwrap();
        fs::read(target.path().join("table")).unwrap()[0]
    }

    fn ids(&self) -> Vec<String> {
        self.store.list().unwrap().checkpoints.into_iter().map(|it| it.id).collect()
    }

    fn directory_count(&self) -> usize {
        self.store.directories().unwrap().len()
    }
}

#[test]
fn a_draft_that_fails_after_keeping_its_progress_spares_the_next_one_its_copying() {
    let site = Site::new();
    site.write("table", 1, 100);
    let attempt = || {
        let mut draft = site.store.begin("shop").unwrap();
        draft.catch_up(&site.items, 1).unwrap();
        assert!(draft.equal_base().is_none(), "a base is no checkpoint");
        drop(draft.keep_progress(50 << 10).unwrap());
        site.ids()
    };

    // Only an attempt that has copied the table again would replace the base.
    let bases = attempt();
    assert_eq!((bases.len(), attempt()), (1, bases));
    assert!(site.store.of_application("shop").unwrap().is_empty());

    let id = site.take(Hourly).unwrap();
    assert_eq!((site.table_of(&id), site.ids()), (1, vec![id]));
}

#[test]
fn a_checkpoint_has_its_data_and_state_whichever_others_are_erased() {
    let site = Site::new();
    let first = site.take_new(1, Manual);
    site.write("upload", 1, 1);
    let second = site.take(Manual).unwrap();
    site.store.erase("shop", &first).unwrap();
    site.take_new(2, Manual);

    assert_eq!(site.table_of(&second), 1);
    let open = site.store.open("shop", &second).unwrap();
    assert_eq!((open.state::<String>().unwrap().as_str(), open.size_bytes), ("state", 101 << 10));
    let holds = fs::read_to_string(site.store.directory().join(&second).join(HOLDS_FILE)).unwrap();
    assert_eq!(holds, r#"{"version":1,"images":["sha256:1"]}"#);
    for (application, id) in [("blog", &*second), ("shop", "../../.."), ("shop", &first)] {
        assert!(matches!(site.store.open(application, id), Err(Error::Unknown(_))), "{id}");
    }
}

#[test]
fn a_cut_before_any_write_of_a_commit_or_an_erasure_leaves_the_others_whole() {
    let order = [PIECES, DATA_FILE, STATE_FILE, HOLDS_FILE, HEADER_FILE];
    for count in 0..order.len() {
        let site = Site::new();
        let first = site.take_new(1, Manual);
        site.write("upload", 1, 1);
        let directory = site.store.directory().join(site.take(Manual).unwrap());
        for path in order[count..].iter().map(|name| directory.join(name)) {
            fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
        }

        assert_eq!(site.ids(), [&*first], "{count}");
        let draft = site.store.begin("shop").unwrap();
        site.store.tidy().unwrap();
        assert_eq!(site.directory_count(), 2, "only the checkpoint and the draft stay: {count}");
        drop(draft);
        assert_eq!((site.directory_count(), site.table_of(&first)), (1, 1), "{count}");
    }
}

#[test]
fn a_damaged_base_is_not_inherited_and_a_newer_format_is_left_alone() {
    let site = Site::new();
    let directory = site.store.directory().join(site.take_new(1, Manual));
    fs::remove_dir_all(directory.join(PIECES)).unwrap();
    assert_eq!(site.table_of(&site.take(Manual).unwrap()), 1);

    let path = directory.join(HEADER_FILE);
    let newer = fs::read_to_string(&path).unwrap().replace(r#""version":1"#, r#""version":2"#);
    fs::write(&path, newer).unwrap();
    site.store.tidy_at(Timestamp::from_nanos(i128::from(i64::MAX))).unwrap();
    assert!(matches!(site.store.list().unwrap().problems[..], [Error::Unreadable(_)]));
    assert_eq!(site.directory_count(), 1);
}

#[test]
fn unchanged_data_is_known_and_a_late_pass_gives_up() {
    let site = Site::new();
    let id = site.take_new(1, Hourly);
    let mut draft = site.store.begin("shop").unwrap();
    draft.catch_up(&site.items, 1).unwrap();
    assert_eq!(draft.equal_base().map(|it| &it.id), Some(&id));

    site.write("upload", 1, 1);
    draft.catch_up(&site.items, 1).unwrap();
    assert!(draft.equal_base().is_none());
    assert!(matches!(draft.freeze(&site.items, Some(Instant::now())), Err(Error::TooSlow)));
}

#[test]
fn the_budget_counts_shared_pieces_once_and_spares_what_is_vital() {
    let site = Site::new();
    let mut ids = vec![site.take_new(1, Manual)];
    ids.extend([(); 3].map(|()| site.take(Manual).unwrap()));
    site.store.tidy().unwrap();
    assert_eq!(site.ids(), ids);

    let vital = [2, 3, 4].map(|byte| site.take_new(byte, SetAside));
    site.store.tidy().unwrap();
    assert_eq!(site.ids(), [ids, vital.into()].concat());

    let site = Site::new();
    let ids = [1, 2, 3, 4].map(|byte| site.take_new(byte, Manual));
    site.store.tidy().unwrap();
    assert_eq!(site.ids(), ids[1..]);
}

#[test]
fn the_only_copy_of_some_writes_outlasts_the_others_and_a_failed_return() {
    let site = Site::new();
    let set_aside = site.take_new(1, SetAside);
    site.take(Hourly).unwrap();
    site.write("large", 1, 640);
    site.store.give_way().unwrap();
    assert_eq!(site.ids(), [&*set_aside]);
    assert!(matches!(
        site.store.begin("shop").unwrap().check_lasting(300 << 10),
        Err(Error::NoRoom)
    ));

    let failed = Release {
        outcome: Outcome::Failed,
        data_from: Some("source".into()),
        checkpoint: Some(set_aside.clone()),
        ..Release::default()
    };
    let directory = site.root.path().join("apps/shop");
    fs::create_dir_all(&directory).unwrap();
    let record = Application { releases: vec![failed], ..Application::new("shop") };
    stored::write(&directory.join("record.json"), &record).unwrap();
    site.write("large", 1, 900);
    site.store.give_way().unwrap();
    assert_eq!(site.ids(), [set_aside]);
}

#[test]
fn a_new_checkpoint_displaces_old_ones_and_never_the_reserve() {
    let site = Site::new();
    let set_aside = site.take_new(1, SetAside);
    for byte in 2..12 {
        let id = site.take_new(byte, Hourly);
        assert_eq!((site.table_of(&id), site.table_of(&set_aside)), (byte, 1));
        assert!(site.store.disk().unwrap().free_bytes > 130 << 10);
    }

    // One that cannot fit displaces none.
    let before = site.ids();
    site.write("large", 1, 400);
    assert!(matches!(site.take(Hourly), Err(Error::NoRoom)));
    assert_eq!((site.ids(), site.directory_count()), (before.clone(), before.len()));
}

#[test]
fn all_give_way_to_production_but_those_in_use() {
    let site = Site::new();
    let [awaited, open, _, _] = [1, 2, 3, 4].map(|byte| site.take_new(byte, SetAside));
    let data_return =
        DataReturn { checkpoint: awaited.clone(), may_discard: false, has_begun: true };
    let transaction =
        Some(Transaction { data_return: Some(data_return), ..Transaction::default() });
    let directory = site.root.path().join("apps/shop");
    fs::create_dir_all(&directory).unwrap();
    let record = Application { transaction, ..Application::new("shop") };
    stored::write(&directory.join("record.json"), &record).unwrap();
    let _open = site.store.open("shop", &open).unwrap();

    site.store.give_way().unwrap();
    assert_eq!(site.ids().len(), 4);
    site.write("large", 1, 800);
    site.store.give_way().unwrap();
    assert_eq!(site.ids(), [awaited.as_str(), open.as_str()]);

    fs::write(directory.join("record.json"), "{").unwrap();
    site.store.give_way().unwrap();
    assert_eq!(site.ids(), [awaited, open]);
}

#[test]
fn a_short_disk_keeps_only_what_is_vital_and_small() {
    let site = Site::new();
    fs::write(site.root.path().join("videos"), vec![1; 850 * KIB]).unwrap();
    site.write("table", 1, 4);
    let [_, newest] = [(); 2].map(|()| site.take(Manual).unwrap());
    site.store.give_way().unwrap();
    assert_eq!(site.ids(), [newest]);

    site.write("table", 2, 20);
    assert!(matches!(site.take(Manual), Err(Error::NoRoom)));
}
