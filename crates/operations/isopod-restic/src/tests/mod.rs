//! Round trips, failures at every write, locks, and the stores' common contract.

mod damage;
mod link;
mod mount_points;
mod outages;
mod pauses;
mod races;
mod removal;
mod requests;
mod rest;
mod sections;

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, BufReader, Read};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use isopod_http::RetryPolicy;
use rustic_core::Credentials;
use rustic_core::repofile::MasterKey;
use tempfile::TempDir;

use crate::store::{Folder, Sftp, Store};
use crate::{
    Access, Content, Difference, Error, Part, Relay, Repository, Result, Retention, Snapshot,
};

pub(crate) const SFTP_SERVER: &str = "/usr/lib/openssh/sftp-server";

fn immutable(opener: crate::Opener) -> Content {
    Content::Immutable(Box::new(|| Ok(vec![crate::Section::Stream(opener)])))
}

/// A folder whose changes fail after a number of them, as after a kill or on a full disk.
struct Failing {
    folder: Folder,
    changes_left: AtomicI64,
    /// Whether files can still be removed, as on a full disk.
    can_remove: bool,
}

impl Failing {
    fn change(&self) -> io::Result<()> {
        let is_allowed = self.changes_left.fetch_sub(1, Ordering::SeqCst) > 0;
        if is_allowed { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }
}

impl Store for Failing {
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
        self.change().and_then(|()| self.folder.write(path, content))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        // The lock of a dead process would be stale, but this process lives on.
        if !self.can_remove && !path.starts_with("locks/") {
            self.change()?;
        }
        self.folder.remove(path)
    }
}

/// A repository that is opened by its master key. Deriving a key from a password would take most of
/// a test's time.
struct Fixture {
    directory: TempDir,
    credentials: Credentials,
    repository: Repository,
}

impl Fixture {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let credentials = Credentials::Masterkey(MasterKey::new());
        let store = Arc::new(Folder::new(&directory.path().join("repository")));
        let repository = Repository::init_on(store, "test".into(), &credentials).expect("init");
        fs::create_dir(directory.path().join("source")).expect("the source");
        Self { directory, credentials, repository }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).expect("write");
    }

    fn failing_after(&self, changes: i64, can_remove: bool) -> Repository {
        let folder = Folder::new(&self.path("repository"));
        let store = Failing { folder, changes_left: changes.into(), can_remove };
        Repository::open_on(Arc::new(store), "test".into(), &self.credentials).expect("open")
    }

    fn back_up(&self, repository: &Repository) -> Result<Snapshot> {
        let files = || vec![Part::new("/volumes/data", Content::Files(self.path("source")))];
        let lock = repository.lock(Access::Shared)?;
        let parent = repository.snapshots()?.pop();

        let mut writer = repository.writer(&lock, parent.as_ref())?;
        writer.preload(files())?;
        writer.add(files())?;
        writer.add(vec![Part::new("/note", Content::Bytes(b"note".to_vec()))])?;
        writer.commit("host", &[])
    }

    fn read(&self, snapshot: &Snapshot, path: &str) -> Vec<u8> {
        let reader = self.repository.reader(snapshot).expect("reader");
        reader.read(path.as_ref()).expect("read")
    }

    fn assert_sound(&self) {
        assert_eq!(self.repository.check(true).expect("check"), Vec::<String>::new());
    }
}

/// Returns bytes that do not compress.
fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(length);
    bytes
}

/// Fills `source` with files of many types and attributes, one of them named `odd`. Returns whether
/// the file system has accepted an extended attribute.
fn create_varied_tree(source: &Path, odd: &OsStr) -> io::Result<bool> {
    fs::create_dir_all(source.join("a/empty"))?;
    fs::write(source.join(odd), "odd")?;
    fs::write(source.join("a.txt"), "")?;
    fs::write(source.join("a/program"), "program")?;
    fs::hard_link(source.join("a/program"), source.join("link"))?;
    symlink(OsStr::from_bytes(b"/no/where\xfe"), source.join("dangling"))?;
    rustix::fs::mkfifoat(rustix::fs::CWD, source.join("pipe"), 0o640.into())?;
    let sparse = File::create(source.join("sparse"))?;
    sparse.write_all_at(b"middle", 300_001)?;
    sparse.set_len(600_000)?;
    sparse.set_modified(std::time::UNIX_EPOCH - std::time::Duration::new(5, 7))?;
    let flags = rustix::fs::XattrFlags::empty();
    let has_xattrs = rustix::fs::setxattr(source.join("link"), "user.k", b"\0v", flags).is_ok();
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::chown(source.join("link"), Some(1234), Some(5678))?;
    }
    fs::set_permissions(source.join("link"), Permissions::from_mode(0o6751))?;
    fs::set_permissions(source, Permissions::from_mode(0o1770))?;
    Ok(has_xattrs)
}

#[test]
fn a_tree_comes_back_with_its_metadata() -> io::Result<()> {
    let fixture = Fixture::new();
    let source = fixture.path("source");
    let odd = OsStr::from_bytes(b"a\"\\\n\xff");
    let has_xattrs = create_varied_tree(&source, odd)?;

    let snapshot = fixture.back_up(&fixture.repository).expect("backup");
    let reader = fixture.repository.reader(&snapshot).expect("reader");
    let target = fixture.path("new/target");
    let saved = Path::new("/volumes/data");
    let compare = || reader.compare(saved, &target).expect("compare");
    assert_eq!(compare(), Difference::Vacant);
    assert_eq!(reader.restore(saved, &target).expect("restore"), Vec::<String>::new());
    assert_eq!(compare(), Difference::Identical);

    let names = ["", "a", "a/empty", "a.txt", "a/program", "link", "dangling", "pipe", "sparse"];
    for name in names.map(OsStr::new).into_iter().chain([odd]) {
        let facts = |root: &Path| {
            let it = fs::symlink_metadata(root.join(name)).expect("metadata");
            let link = fs::read_link(root.join(name)).ok();
            let content = it.is_file().then(|| fs::read(root.join(name)).expect("content"));
            (it.mode(), it.uid(), it.gid(), it.nlink(), it.modified().ok(), link, content)
        };
        assert!(facts(&source) == facts(&target), "{name:?} differs");
    }
    assert!(fs::metadata(target.join("sparse"))?.blocks() * 512 < 100_000);
    if has_xattrs {
        let mut value = [0; 2];
        rustix::fs::getxattr(target.join("a/program"), "user.k", &mut value)?;
        assert_eq!(&value, b"\0v");
    }

    // Damage that leaves the size alone, and a file too many.
    for (name, content) in [(odd, "odx"), (OsStr::new("zzz"), "")] {
        fs::write(target.join(name), content)?;
        assert_eq!(compare(), Difference::Differs);
        reader.restore(saved, &target).expect("restore");
        assert_eq!(compare(), Difference::Identical);
    }

    // A kill just after the exchange leaves the old tree under the stage's name.
    let stage = format!("new/.isopod-restore-{}", isopod_base::Digest::sha256(b"target").short());
    fs::create_dir(fixture.path(&stage))?;
    crate::remove_stage(&target).expect("remove");
    assert_eq!(fs::read_dir(fixture.path("new"))?.count(), 1, "the stage is gone");
    Ok(())
}

#[test]
fn what_cannot_be_read_leaves_no_snapshot() {
    struct Broken;
    impl Read for Broken {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::Error::other("the dump failed"))
        }
    }

    let fixture = Fixture::new();
    let lock = fixture.repository.lock(Access::Shared).expect("lock");
    for content in [
        Content::Files(fixture.path("missing")),
        Content::Stream(Box::new(|| Ok(Box::new(b"half".chain(Broken))))),
        Content::Immutable(Box::new(|| Err(io::Error::other("no such image")))),
    ] {
        let mut writer = fixture.repository.writer(&lock, None).expect("writer");
        let result = writer.add(vec![Part::new("/part", content)]);
        assert!(matches!(result, Err(Error::File { .. })), "{result:?}");
    }
    assert!(fixture.repository.snapshots().expect("snapshots").is_empty());
}

#[test]
fn streams_have_their_sizes() {
    let fixture = Fixture::new();
    let repository = &fixture.repository;
    let lock = repository.lock(Access::Shared).expect("lock");
    let opener = |size: u64| -> crate::Opener {
        Box::new(move || Ok(Box::new(io::repeat(b'x').take(size))))
    };

    let mut parent = None;
    for (dump_size, image_size) in [(3_000_000, 700), (0, 5), (12, 5)] {
        let mut writer = repository.writer(&lock, parent.as_ref()).expect("writer");
        writer.add(vec![Part::new("/dumps/db", Content::Stream(opener(dump_size)))]).expect("add");
        let image = Part::new("/images/a.tar", immutable(opener(image_size)));
        writer.add(vec![image]).expect("add");
        let snapshot = writer.commit("host", &[]).expect("commit");

        let reader = repository.reader(&snapshot).expect("reader");
        for (path, size) in [("/dumps/db", dump_size), ("/images/a.tar", 700)] {
            assert_eq!(reader.node(Path::new(path)).expect("node").meta.size, size, "{path}");
            assert_eq!(fixture.read(&snapshot, path).len() as u64, size, "{path}");
        }
        parent = Some(snapshot);
    }
    assert_eq!(repository.check(true).expect("check"), [""; 0]);
}

#[test]
fn an_image_that_was_stored_without_its_size_gets_it() -> Result<()> {
    let fixture = Fixture::new();
    let repository = &fixture.repository;
    let lock = repository.lock(Access::Shared)?;
    let path = Path::new("/a.tar");
    let back_up = |parent: Option<&Snapshot>| {
        let opener: crate::Opener = Box::new(|| Ok(Box::new(io::repeat(b'x').take(700))));
        let mut writer = repository.writer(&lock, parent)?;
        writer.add(vec![Part::new(path, immutable(opener))])?;
        writer.commit("host", &[])
    };
    let node_in = |snapshot: &Snapshot| repository.reader(snapshot)?.node(path);

    // Early releases stored a stream's content, but recorded its size as 0.
    let mut sizeless = back_up(None)?;
    let mut node = node_in(&sizeless)?;
    node.meta.size = 0;
    let mut packer = crate::packer::Packer::new(lock.guard());
    let trees = crate::trees::Trees::new(crate::blobs::Blobs::all(repository.files.clone())?);
    sizeless.0.tree = trees.save(vec![node], &packer)?;
    packer.finish()?;
    assert_eq!(node_in(&sizeless)?.meta.size, 0);
    assert_eq!(fixture.read(&sizeless, "/a.tar").len(), 700);

    let next = back_up(Some(&sizeless))?;
    assert_eq!(node_in(&next)?.meta.size, 700);
    assert_eq!(node_in(&back_up(Some(&next))?)?.meta.size, 700);
    fixture.assert_sound();
    Ok(())
}

#[test]
fn an_unreadable_or_excluded_file_costs_only_itself() -> Result<()> {
    let fixture = Fixture::new();
    for name in ["a", "b.log", "c"] {
        fixture.write(&format!("source/{name}"), name);
    }
    let lock = fixture.repository.lock(Access::Shared)?;
    let mut writer = fixture.repository.writer(&lock, None)?;

    let files = Part::new("/data", Content::Files(fixture.path("source")));
    let files = files.excluding(|path| path.extension().is_some());
    // Not even root can read the files `bind` and `uevent` of a bus.
    let others = [("/missing", fixture.path("missing")), ("/bus", "/sys/bus/cpu".into())];
    let others = others.map(|(path, root)| Part::new(path, Content::Files(root)));
    writer.add(others.into_iter().chain([files]).map(Part::skipping_unreadable).collect())?;

    let outcome = |path: &str| {
        let report = writer.report(path.as_ref()).expect("a report");
        (report.is_stored, report.unreadable_count > 0)
    };
    assert_eq!([outcome("/data"), outcome("/missing")], [(true, false), (false, true)]);
    assert!(outcome("/bus") == (true, true) || !Path::new("/sys/bus/cpu/uevent").exists());

    let snapshot = writer.commit("host", &[])?;
    let listed = fixture.repository.reader(&snapshot)?.list("/data".as_ref())?;
    assert_eq!(
        Vec::from_iter(listed.iter().map(|it| it.path.to_str())),
        [Some("/data/a"), Some("/data/c")]
    );
    Ok(())
}

#[test]
fn an_insertion_changes_only_the_chunks_around_it() -> io::Result<()> {
    let chunker = crate::format::Chunker::new(0x003D_A335_8B4D_C173).expect("a valid polynomial");
    let split = |content: &[u8]| {
        let mut chunks = chunker.split(content);
        std::iter::from_fn(|| chunks.next().transpose()).collect::<io::Result<Vec<_>>>()
    };
    let content = noise(1, 9 << 20);

    let chunks = split(&content)?;
    let shifted = split(&[b"inserted", &content[..]].concat())?;
    assert!(chunks.len() > 2 && chunks.concat() == content);
    assert!(chunks[1..] == shifted[1..]);
    assert_eq!(Vec::from_iter(split(&vec![0; 1 << 20])?.iter().map(Vec::len)), [512 << 10; 2]);
    Ok(())
}

#[test]
fn changes_are_read_again_and_immutable_streams_are_not() {
    let fixture = Fixture::new();
    let repository = &fixture.repository;
    let lock = repository.lock(Access::Shared).expect("lock");
    let files = || vec![Part::new("/data", Content::Files(fixture.path("source")))];
    let image = |content: &'static [u8]| {
        vec![Part::new("/image", immutable(Box::new(move || Ok(Box::new(content)))))]
    };

    fixture.write("source/file", "old");
    let mut writer = repository.writer(&lock, None).expect("writer");
    writer.add(files()).expect("add");
    writer.retract().expect("retract");
    fixture.write("source/file", "new");
    writer.add(files()).expect("add");
    writer.add(image(b"first")).expect("add");
    let first = writer.commit("host", &[]).expect("commit");
    assert_eq!(fixture.read(&first, "/data/file"), b"new");

    let mut writer = repository.writer(&lock, Some(&first)).expect("writer");
    writer.add(image(b"never read")).expect("add");
    let second = writer.commit("host", &[]).expect("commit");
    assert_eq!(fixture.read(&second, "/image"), b"first");
    assert_eq!(repository.snapshots().expect("snapshots").len(), 2);
}

#[test]
fn a_backup_or_prune_that_stops_at_any_change_damages_nothing() {
    for can_remove in [false, true] {
        let fixture = Fixture::new();
        fixture.write("source/kept", "kept");
        let mut good = fixture.back_up(&fixture.repository).expect("first backup");

        for changes in 0.. {
            fixture.write("source/changing", format!("version {changes}"));
            let result = fixture.back_up(&fixture.failing_after(changes, can_remove));
            fixture.assert_sound();
            let count = fixture.repository.snapshots().expect("snapshots").len();
            assert_eq!(count, 1 + usize::from(result.is_ok()));
            match result {
                Ok(snapshot) => {
                    let content = fixture.read(&snapshot, "/volumes/data/changing");
                    assert_eq!(content, format!("version {changes}").as_bytes());
                    assert!(changes > 3, "the failures were not injected");
                    good = snapshot;
                    break;
                }
                Err(error) => assert!(matches!(error, Error::Storage { .. }), "{error:?}"),
            }
        }

        for changes in 0.. {
            let repository = fixture.failing_after(changes, can_remove);
            let mut others = repository.snapshots().expect("snapshots");
            others.retain(|snapshot| snapshot.id() != good.id());
            let locking = repository.lock(Access::Exclusive);
            let result = locking.and_then(|lock| repository.prune(&lock, &others));
            fixture.assert_sound();
            assert_eq!(fixture.read(&good, "/volumes/data/kept"), b"kept");
            if result.is_ok() {
                break;
            }
        }
        assert_eq!(fixture.repository.snapshots().expect("snapshots").len(), 1);
    }
}

#[test]
fn damage_is_found_and_a_failed_restore_keeps_the_old_files() {
    let fixture = Fixture::new();
    fixture.write("source/file", noise(1, 12_800));
    let snapshot = fixture.back_up(&fixture.repository).expect("backup");

    let packs = fixture.repository.files.store.list("data").expect("list");
    let (largest, _) = packs.into_iter().max_by_key(|(_, size)| *size).expect("a pack");
    let pack = fixture.path("repository").join(largest);
    let mut content = fs::read(&pack).expect("read");
    content[100] ^= 1;
    fs::remove_file(&pack).and_then(|()| fs::write(&pack, content)).expect("damage");
    assert!(!fixture.repository.check(true).expect("check").is_empty());

    fs::create_dir_all(fixture.path("new/target")).expect("target");
    fixture.write("new/target/old", "old");
    let reader = fixture.repository.reader(&snapshot).expect("reader");
    assert!(reader.restore("/volumes/data".as_ref(), &fixture.path("new/target")).is_err());
    assert_eq!(fs::read(fixture.path("new/target/old")).expect("read"), b"old");
    assert_eq!(fs::read_dir(fixture.path("new")).expect("list").count(), 1);
}

#[test]
fn a_prune_and_a_backup_exclude_each_other() {
    let fixture = Fixture::new();
    let repository = &fixture.repository;
    let is_locked = |access| matches!(repository.lock(access), Err(Error::Locked(_)));

    let shared = repository.lock(Access::Shared).expect("lock");
    assert!(!is_locked(Access::Shared) && is_locked(Access::Exclusive));
    drop(shared);
    let exclusive = repository.lock(Access::Exclusive).expect("lock");
    assert!(is_locked(Access::Shared) && is_locked(Access::Exclusive));
    drop(exclusive);

    let lock = repository.lock(Access::Shared).expect("lock");
    let mut writer = repository.writer(&lock, None).expect("writer");
    writer.add(vec![Part::new("/note", Content::Bytes(Vec::new()))]).expect("add");
    fs::remove_dir_all(fixture.path("repository/locks")).expect("unlock");
    assert!(matches!(writer.commit("host", &[]), Err(Error::LockLost)));
    assert_eq!(repository.files.store.list("index").expect("list"), []);
    assert!(repository.snapshots().expect("snapshots").is_empty());
}

#[test]
fn retention() {
    let series = || {
        let times = ["01T10", "01T12", "02T10", "03T09", "03T11"];
        let snapshot = |time| {
            let time = format!("2025-03-{time}:00:00[UTC]").parse().expect("a time");
            Snapshot(rustic_core::repofile::SnapshotFile { time, ..Default::default() })
        };
        times.map(snapshot).to_vec()
    };
    let expired = |retention: Retention| {
        let expired = retention.expired(series()).expect("retention");
        expired
            .iter()
            .map(|snapshot| snapshot.time().rfc3339()[8..13].to_owned())
            .collect::<Vec<_>>()
    };
    let two = 2.try_into().ok();

    assert!(expired(Retention::default()).is_empty());
    assert_eq!(expired(Retention { last: two, ..Default::default() }), ["02T10", "01T12", "01T10"]);
    assert_eq!(
        expired(Retention { daily: two, ..Default::default() }),
        ["03T09", "01T12", "01T10"]
    );
}

fn check_store(store: &dyn Store) -> io::Result<()> {
    store.create()?;
    assert_eq!(store.list("data")?, []);
    assert_eq!(store.read("config", None).map_err(|e| e.kind()), Err(io::ErrorKind::NotFound));

    let large = Bytes::from((0..700_000).map(|index: u32| (index % 251) as u8).collect::<Vec<_>>());
    store.write("data/ab/abc", &[Bytes::from("head"), large.clone()])?;
    assert_eq!(store.list("data")?, [("data/ab/abc".to_owned(), 700_004)]);
    assert!(store.read("data/ab/abc", None)?[4..] == large);
    assert!(store.read("data/ab/abc", Some(14..600_004))? == large[10..600_000]);
    assert!(store.read("data/ab/abc", Some(700_000..700_005)).is_err());

    store.remove("data/ab/abc")?;
    store.remove("data/ab/abc")?;
    assert_eq!(store.list("data")?, []);
    Ok(())
}

#[test]
fn a_folder_is_a_store() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    check_store(&Folder::new(&directory.path().join("a/b")))
}

#[test]
fn a_borrower_can_add_a_backup_but_delete_none() -> io::Result<()> {
    let fixture = Fixture::new();
    fixture.write("source/file", "first");
    let first = fixture.back_up(&fixture.repository).expect("backup");
    fixture.write("source/file", "second");
    let (requests, request_sink) = io::pipe()?;
    let (replies, reply_sink) = io::pipe()?;

    let (second, saved) = std::thread::scope(|scope| {
        let lender = scope.spawn(|| fixture.repository.lend(BufReader::new(requests), reply_sink));
        let relay = Relay::connect(BufReader::new(replies), request_sink).expect("a greeting");
        let borrowed = relay.open().expect("open");
        let second = fixture.back_up(&borrowed).expect("backup");

        let store = borrowed.files.store.clone();
        let old = format!("snapshots/{}", first.id());
        store.write(&old, &[store.read(&old, None).expect("read")]).expect("the same content");
        assert!(store.write(&old, &[Bytes::from("other")]).is_err());
        assert!(store.remove(&old).is_err());
        assert!(store.write("config", &[]).is_err());
        assert!(store.read("../source/file", None).is_err());

        // This lock stands for that of a borrower that is killed.
        let path = format!("locks/{}", isopod_base::Digest::sha256(b"lock").hex());
        store.write(&path, &[Bytes::from("lock")]).expect("a lock");
        drop((store, borrowed, relay));
        (second, lender.join().expect("no panic"))
    });

    assert_eq!(saved?, [second.id()]);
    assert_eq!(fixture.read(&first, "/volumes/data/file"), b"first");
    assert_eq!(fixture.read(&second, "/volumes/data/file"), b"second");
    assert_eq!(fixture.repository.files.store.list("locks")?, []);
    fixture.assert_sound();
    Ok(())
}

#[test]
fn a_login_that_prints_is_explained() {
    let error = Fixture::new().repository.lend(&b"Welcome\n"[..], io::sink()).expect_err("noise");
    assert!(error.to_string().contains("must print nothing"), "{error}");
}

/// Returns a maker of commands that run a script.
fn shell(script: String) -> impl Fn() -> tokio::process::Command {
    move || {
        let mut command = tokio::process::Command::new("sh");
        command.args(["-c", &script]);
        command
    }
}

#[test]
fn a_failed_login_ends_at_once() {
    assert!(Sftp::connect(shell("false".into()), "repository", RetryPolicy::USUAL).is_err());
}

mod peers {
    use super::*;

    #[test]
    fn openssh_is_a_store() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let root = directory.path().join("a/b");
        let server = shell(format!("exec {SFTP_SERVER}"));
        check_store(&Sftp::connect(server, &root.to_string_lossy(), RetryPolicy::NEVER)?)
    }

    #[test]
    fn a_full_sftp_server_is_named_and_keeps_no_half_file() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        // The server has one status for a full disk and for a file above its limit.
        let server = shell(format!("trap '' XFSZ; ulimit -f 1; exec {SFTP_SERVER}"));
        let store = Sftp::connect(server, &directory.path().to_string_lossy(), RetryPolicy::NEVER)?;

        let error = store.write("index/a", &[noise(1, 100_000).into()]).expect_err("no space");
        assert!(error.to_string().ends_with("check the server's free space and quota"), "{error}");
        assert_eq!(store.list("index")?, []);
        Ok(())
    }
}

#[test]
fn a_directory_of_an_overlays_lower_layer_is_replaced() -> io::Result<()> {
    let fixture = Fixture::new();
    fixture.write("source/new", "new");
    let snapshot = fixture.back_up(&fixture.repository).expect("a backup");
    for name in ["lower/data/inner", "upper", "work", "merged"] {
        fs::create_dir_all(fixture.path(name))?;
    }
    fixture.write("lower/data/inner/old", "old");

    // The mount ends with the namespace of the shell, through whose root the test reaches it.
    let script = "mount -t overlay o -o lowerdir=lower,upperdir=upper,workdir=work,redirect_dir=off merged && echo && read end";
    let mut shell = std::process::Command::new("unshare")
        .args(["--mount", "sh", "-c", script])
        .current_dir(&fixture.directory)
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::piped())
        .spawn()?;
    if shell.stdout.take().expect("a pipe").read(&mut [0])? == 0 {
        isopod_testkit::skip("restore on overlayfs", "it needs root and overlayfs");
        return shell.wait().map(drop);
    }

    let target = PathBuf::from(format!("/proc/{}/cwd/merged/data", shell.id()));
    let reader = fixture.repository.reader(&snapshot).expect("a reader");
    let mut stage = reader.stage("/volumes/data".as_ref(), &target).expect("a stage");
    let previous = stage.install(true).expect("it is installed").expect("the previous tree");

    assert_eq!(fs::read_to_string(target.join("new"))?, "new");
    assert!(!target.join("inner").exists());
    assert_eq!(fs::read_to_string(previous.join("inner/old"))?, "old");
    shell.wait().map(drop)
}
