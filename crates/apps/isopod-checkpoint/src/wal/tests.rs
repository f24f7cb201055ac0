//! Tests on a model of PostgreSQL's files. `private_host/postgresql-log.sh` runs the real one.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};

use isopod_app::{Author, Checkpoint, CheckpointReason};
use isopod_base::times::Timestamp;
use isopod_mirror::{Mirror, Pass};
use isopod_trash::Origin;

use super::data_directory::DataDirectory;
use super::record::{CRC_32C, PAGE_BYTES, POSTGRES_EPOCH_NS};
use super::retention::frame_files;
use super::{Log, Replay};
use crate::room::Disk;
use crate::{Checkpoints, Item};

const SEGMENT_BYTES: u64 = 1 << 20;

/// Writes a data directory as PostgreSQL does. Its transactions commit at chosen seconds.
#[derive(Clone)]
struct Server {
    directory: PathBuf,
    address: u64,
    previous: u64,
    /// The flags that the next page gets.
    page_flags: u16,
}

impl Server {
    fn new(directory: PathBuf) -> Self {
        for name in ["global", "pg_wal"] {
            fs::create_dir_all(directory.join(name)).unwrap();
        }
        let mut server = Self { directory, address: SEGMENT_BYTES, previous: 0, page_flags: 0 };
        server.checkpoint();
        server
    }

    fn segment(&self, address: u64) -> PathBuf {
        self.directory.join(format!("pg_wal/00000001{:016X}", address / SEGMENT_BYTES))
    }

    fn put(&mut self, bytes: &[u8]) {
        let path = self.segment(self.address);
        let file = File::options().write(true).create(true).truncate(false).open(path).unwrap();
        file.set_len(SEGMENT_BYTES).unwrap();
        file.write_all_at(bytes, self.address % SEGMENT_BYTES).unwrap();
        self.address += bytes.len() as u64;
    }

    fn begin_page(&mut self) {
        if self.address.is_multiple_of(PAGE_BYTES) {
            let is_long = self.address.is_multiple_of(SEGMENT_BYTES);
            let flags = std::mem::take(&mut self.page_flags) | u16::from(is_long) << 1;
            let mut header = vec![0; if is_long { 40 } else { 24 }];
            header[2..4].copy_from_slice(&flags.to_ne_bytes());
            header[8..16].copy_from_slice(&self.address.to_ne_bytes());
            self.put(&header);
        }
    }

    /// Returns the record's end.
    fn record(&mut self, manager: u8, info: u8, body: &[u8]) -> u64 {
        let length = (24 + body.len() as u32).to_ne_bytes();
        let header =
            [&length[..], &[0; 4], &self.previous.to_ne_bytes(), &[info, manager, 0, 0]].concat();
        let crc = CRC_32C.checksum(&[body, &header].concat());
        let whole = [&header[..], &crc.to_ne_bytes(), body].concat();

        self.begin_page();
        self.previous = self.address;
        let mut rest = whole.as_slice();
        while !rest.is_empty() {
            self.begin_page();
            let (part, later) =
                rest.split_at(rest.len().min((PAGE_BYTES - self.address % PAGE_BYTES) as usize));
            self.put(part);
            rest = later;
        }
        self.address = self.address.next_multiple_of(8);
        self.address
    }

    fn insert(&mut self, bytes: usize) {
        self.record(10, 0, &vec![7; bytes]);
    }

    fn commit(&mut self, second: i64) -> u64 {
        let micros = ((at(second).nanos() - POSTGRES_EPOCH_NS) / 1000) as i64;
        let origin: &[u8] = if second % 2 == 0 { &[253, 1, 0] } else { &[] };
        self.record(1, 0x80, &[origin, &[255, 12], &micros.to_ne_bytes(), &[0; 4]].concat())
    }

    fn switch(&mut self) {
        self.address = self.record(0, 0x40, &[]).next_multiple_of(SEGMENT_BYTES);
    }

    /// Crashes within a record of three pages, and starts again.
    fn crash(&mut self) {
        let previous = self.previous;
        self.insert(3 * PAGE_BYTES as usize);
        self.address = (self.previous + 1).next_multiple_of(PAGE_BYTES);
        let address = self.address;
        for _ in 0..4 {
            self.put(&[0; PAGE_BYTES as usize]);
        }
        (self.address, self.previous, self.page_flags) = (address, previous, 0x8);
        self.record(0, 0xd0, &[0; 16]);
    }

    fn checkpoint(&mut self) {
        self.record(0, 0x10, &[0; 90]);
        let mut control = [0; 200];
        control[172..176].copy_from_slice(&1_u32.to_ne_bytes());
        control[8..12].copy_from_slice(&1300_u32.to_ne_bytes());
        control[32..40].copy_from_slice(&self.previous.to_ne_bytes());
        control[48..52].copy_from_slice(&1_u32.to_ne_bytes());
        fs::write(self.directory.join("global/pg_control"), control).unwrap();
    }

    fn copy_to(&self, directory: PathBuf) -> Self {
        fs::remove_dir_all(&directory).ok();
        fs::create_dir(&directory).unwrap();
        Mirror::new(self.directory.clone(), directory.clone()).copy(Pass::Final).unwrap();
        Self { directory, ..self.clone() }
    }
}

/// The seconds count from a time at which no run has begun, and no file was written.
fn at(second: i64) -> Timestamp {
    Timestamp::from_nanos(i128::from(1_000_000_000 + second) * 1_000_000_000)
}

struct Site {
    root: tempfile::TempDir,
    store: Checkpoints,
    log: Log,
    server: Server,
}

impl Site {
    fn new() -> Self {
        let root = tempfile::tempdir_in("/dev/shm").unwrap();
        let measure = |_: &Path| {
            Some(Disk { size_bytes: 1 << 40, free_bytes: 1 << 39, is_short_of_inodes: false })
        };
        let store = Checkpoints { measure, ..Checkpoints::of(root.path()) };
        let server = Server::new(root.path().canonicalize().unwrap().join("live"));
        let site = Self { log: store.log("shop", "db").unwrap(), root, store, server };
        site.collect();
        site
    }

    fn collect(&self) {
        self.log.collect(&self.server.directory).unwrap();
    }

    fn snapshot(&self, name: &str) -> Server {
        self.server.copy_to(self.server.directory.with_file_name(name))
    }

    /// Returns the end of the log in a copy of `base` that a run has extended, as a recovery would find it.
    fn replay(&self, run: usize, base: &Server, second: i64, is_current: bool) -> Option<u64> {
        let copy = base.copy_to(base.directory.with_file_name("copy")).directory;
        let replay = self.log.runs().unwrap()[run].extend(&copy, at(second), is_current).unwrap();
        let copy = DataDirectory::open(&copy).unwrap();
        let found =
            copy.follow(copy.checkpoint_position().unwrap(), |_, _, _| Ok(())).unwrap().unwrap();
        match replay {
            Replay::Impossible => return None,
            Replay::Needless => {}
            Replay::Until(end) => assert_eq!(end, found.end),
        }
        Some(found.end)
    }

    fn files(&self) -> Vec<PathBuf> {
        let runs = isopod_base::files::list(&self.log.directory).unwrap();
        runs.iter().flat_map(|run| frame_files(run).unwrap()).collect()
    }

    fn take_checkpoint(&self, time: Timestamp) -> Checkpoint {
        let path = self.server.directory.clone();
        let mut draft = self.store.begin("shop").unwrap();
        draft.freeze(&[Item { origin: Origin::Path(path.clone()), path }], None).unwrap();
        let author = Author { time: time.rfc3339(), ..Author::default() };
        draft
            .commit(
                Checkpoint { reason: CheckpointReason::Hourly, author, ..Checkpoint::default() },
                &"state",
                [].into(),
            )
            .unwrap()
    }
}

#[test]
fn any_history_leads_from_any_snapshot_to_the_last_commit_of_any_second() {
    for seed in 1..=6_u64 {
        let mut state = seed;
        let mut draw = |bound: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % bound
        };
        let mut site = Site::new();
        let (mut bases, mut ends) = (vec![(0, site.snapshot("0"))], vec![site.server.address]);
        for second in 1..=30 {
            match draw(12) {
                0 => site.server.switch(),
                1 => site.server.crash(),
                2 => site.server.checkpoint(),
                3 => site.server.insert(draw(200_000) as usize),
                // The next record then begins at the end of a page, or with the next one.
                4 => site.server.insert(
                    ((2 * PAGE_BYTES - site.server.address % PAGE_BYTES) - 48 - 8 * draw(3))
                        as usize,
                ),
                5..8 => site.collect(),
                _ => site.server.insert(draw(100) as usize),
            }
            ends.push(site.server.commit(second));
            if draw(10) == 0 {
                bases.push((second, site.snapshot(&second.to_string())));
            }
        }
        site.collect();

        assert_eq!(site.log.runs().unwrap().len(), 1, "seed {seed}");
        for (taken, base) in &bases {
            for second in [*taken, taken + draw(31 - *taken as u64) as i64, 30] {
                let expected = Some(ends[second as usize]);
                assert_eq!(
                    site.replay(0, base, second, true),
                    expected,
                    "seed {seed}, {taken} to {second}"
                );
            }
        }
    }
}

#[test]
fn the_work_of_a_later_transaction_is_left_out() {
    let mut site = Site::new();
    let base = site.snapshot("base");
    let end = site.server.commit(1);
    site.server.insert(100);
    site.server.commit(3);
    site.collect();
    assert_eq!(site.replay(0, &base, 2, false), Some(end));
}

#[test]
fn a_rollback_begins_a_run_that_no_data_of_the_other_history_continues() {
    let mut site = Site::new();
    let base = site.snapshot("base");
    let first = site.server.commit(1);
    let abandoned = site.snapshot("abandoned");
    site.server.commit(3);
    site.collect();

    // The new history has records of the same lengths, at the same places.
    site.server = base.copy_to(site.server.directory.clone());
    site.server.commit(5);
    let last = site.server.commit(7);
    site.collect();

    assert_eq!(site.replay(0, &base, 2, false), Some(first));
    assert_eq!(site.replay(0, &base, 4, false), None, "later commits may have been missed");
    assert_eq!(site.replay(1, &abandoned, 8, true), None);
    assert_eq!(site.replay(1, &base, 8, true), Some(last));
}

#[test]
fn a_recycled_segment_is_still_read_and_a_deleted_one_is_a_gap() {
    for (is_recycled, runs) in [(true, 1), (false, 2)] {
        let mut site = Site::new();
        site.server.switch();
        let missed = site.server.segment(site.server.address);
        site.server.commit(1);
        site.server.switch();
        site.server.checkpoint();
        let name = if is_recycled {
            site.server.segment(9 * SEGMENT_BYTES)
        } else {
            site.root.path().join("gone")
        };
        fs::rename(missed, name).unwrap();

        // An earlier timeline has left another segment of that address.
        let mut header = [0; 16];
        header[8..].copy_from_slice(&(2 * SEGMENT_BYTES).to_ne_bytes());
        let stale = File::create(site.server.segment(8 * SEGMENT_BYTES)).unwrap();
        stale.set_len(SEGMENT_BYTES).unwrap();
        stale.write_all_at(&header, 0).unwrap();
        stale.set_modified(std::time::UNIX_EPOCH).unwrap();

        site.collect();
        assert_eq!(site.log.runs().unwrap().len(), runs);
    }
}

#[test]
fn a_frame_that_a_crash_has_cut_anywhere_is_copied_again() {
    let mut site = Site::new();
    let base = site.snapshot("base");
    let path = site.files().remove(0);
    let kept = fs::read(&path).unwrap().len();
    let end = site.server.commit(1);
    site.collect();

    let whole = fs::read(&path).unwrap();
    for length in (kept..whole.len()).step_by(7) {
        fs::write(&path, &whole[..length]).unwrap();
        site.collect();
        assert_eq!(site.replay(0, &base, 1, true), Some(end), "{length} bytes");
    }
}

#[test]
fn a_damaged_frame_is_an_error_and_no_earlier_end() {
    let mut site = Site::new();
    let base = site.snapshot("base");
    site.server.commit(1);
    site.collect();

    let path = site.files().remove(0);
    let mut bytes = fs::read(&path).unwrap();
    *bytes.iter_mut().nth_back(10).unwrap() ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(site.log.runs().unwrap()[0].extend(&base.directory, at(1), true).is_err());
}

#[test]
fn no_link_leads_out_of_a_data_directory() {
    for name in ["pg_wal", "global", "pg_wal/000000010000000000000001"] {
        let site = Site::new();
        let (inner, outer) = (site.server.directory.join(name), site.root.path().join("outside"));
        fs::rename(&inner, &outer).unwrap();
        symlink(outer, inner).unwrap();
        assert!(site.log.collect(&site.server.directory).is_err(), "{name}");
    }
    assert!(Site::new().store.log("shop", "../other").is_err());
}

#[test]
fn a_log_lasts_as_long_as_a_checkpoint_from_which_it_leads() {
    let site = Site::new();
    let later = Timestamp::from_nanos(Timestamp::now().nanos() + 600 * 1_000_000_000);
    let [old, new] = [Timestamp::now(), later].map(|time| site.take_checkpoint(time).id);
    site.store.tidy_logs(later).unwrap();
    assert_eq!(site.files().len(), 1);

    site.store.erase("shop", &old).unwrap();
    site.store.tidy_logs(later).unwrap();
    assert_eq!(site.files().len(), 0);

    site.collect();
    site.store.erase("shop", &new).unwrap();
    assert!(site.store.logs("shop").unwrap().is_empty());
}

#[test]
fn the_checkpoints_of_an_application_with_a_log_are_not_thinned_within_a_week() {
    let site = Site::new();
    for second in 0..3 {
        site.take_checkpoint(at(second));
    }
    for (day, count) in [(6, 3), (8, 0)] {
        site.store.tidy_at(at(day * 24 * 3600)).unwrap();
        assert_eq!(site.store.of_application("shop").unwrap().len(), count);
    }
}

#[test]
fn a_minimal_log_and_a_standby_are_refused() {
    for (name, offset, cause) in
        [("global/pg_control", 172, "wal_level"), ("standby.signal", 0, "standby")]
    {
        let site = Site::new();
        let path = site.server.directory.join(name);
        let file = File::options().write(true).create(true).truncate(false).open(path).unwrap();
        file.write_all_at(&[0; 4], offset).unwrap();
        assert!(site.log.collect(&site.server.directory).unwrap_err().to_string().contains(cause));
    }
}

#[test]
fn a_run_is_erased_only_once_its_data_is_gone() {
    let site = Site::new();
    site.log.erase_runs_without_data().unwrap();
    assert_eq!(site.files().len(), 1);
    fs::remove_dir_all(&site.server.directory).unwrap();
    site.log.erase_runs_without_data().unwrap();
    assert_eq!(site.files().len(), 0);
}

#[test]
fn a_replay_that_would_take_the_disks_reserve_writes_nothing() {
    let mut site = Site::new();
    let base = site.snapshot("base");
    site.server.insert(SEGMENT_BYTES as usize);
    site.server.commit(1);
    site.collect();

    let measure = |_: &Path| {
        Some(Disk { size_bytes: 100 << 20, free_bytes: 16 << 20, is_short_of_inodes: false })
    };
    let log = Checkpoints { measure, ..site.store.clone() }.log("shop", "db").unwrap();
    let replay = log.runs().unwrap()[0].extend(&base.directory, at(1), true);
    assert!(matches!(replay, Err(crate::Error::NoRoom)));
    assert!(!base.segment(2 * SEGMENT_BYTES).exists());
}

#[test]
fn logs_give_way_to_production_and_do_not_come_back() {
    let site = Site::new();
    let measure = |_: &Path| {
        Some(Disk { size_bytes: 1 << 30, free_bytes: 1 << 20, is_short_of_inodes: false })
    };
    let short = Checkpoints { measure, ..site.store.clone() };
    short.give_way().unwrap();
    assert!(short.log("shop", "db").unwrap().collect(&site.server.directory).is_err());
    assert_eq!(site.files().len(), 0);
}

#[test]
fn a_derived_checkpoint_outlives_its_base() {
    let site = Site::new();
    fs::write(site.server.directory.join("kept"), "old").unwrap();
    let base = site.take_checkpoint(at(0));

    let derived = site.store.derive(site.store.open("shop", &base.id).unwrap()).unwrap();
    let item = derived.base().items().next().unwrap().clone();
    fs::write(derived.copy_of(&item).unwrap().join("added"), "new").unwrap();
    let id = derived.commit(base.clone(), [].into()).unwrap().id;
    site.store.erase("shop", &base.id).unwrap();

    let (open, target) = (site.store.open("shop", &id).unwrap(), site.root.path().join("target"));
    open.restore(&item, &target).unwrap();
    assert_eq!(
        ["kept", "added"].map(|name| fs::read_to_string(target.join(name)).unwrap()),
        ["old", "new"]
    );
    assert_eq!(open.state::<String>().unwrap(), "state");
}
