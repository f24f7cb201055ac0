//! The backups that retention deletes, in process.

use std::num::NonZeroU16;
use std::process::Command;

use isopod_restic::{Access, Content, Part, Repository, Retention};
use tempfile::TempDir;

use crate::catalog::{self, Machine, Origin};
use crate::manifest::{LastCopy, Loss, Manifest, Scope};

/// A repository, and the names that a test has given to its snapshots.
struct Series {
    repository: Repository,
    names: Vec<(String, &'static str)>,
    _directory: TempDir,
}

fn machine(engine_id: &str) -> Machine {
    Machine { host: "a".into(), engine_id: engine_id.into() }
}

fn incomplete() -> Manifest {
    Manifest { gaps: vec!["a volume".into()], ..Manifest::default() }
}

fn of_project() -> Manifest {
    let scope = Scope { project: "shop".into(), ..Scope::default() };
    Manifest { scope: Some(scope), ..Manifest::default() }
}

impl Series {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let empty = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/repository");
        let copied = Command::new("cp").arg("-rT").arg(empty).arg(directory.path()).status();
        assert!(copied.expect("cp runs").success());

        let location = directory.path().to_string_lossy().parse().expect("a location");
        let repository = Repository::open(&location, "test").expect("it opens");
        Self { repository, names: Vec::new(), _directory: directory }
    }

    /// Adds a snapshot with these tags, and returns its ID.
    fn add_tagged(&mut self, name: &'static str, tags: &[String]) -> String {
        let lock = self.repository.lock(Access::Shared).expect("a lock");
        let mut writer = self.repository.writer(&lock, None).expect("a writer");
        writer.add(vec![Part::new("/name", Content::Bytes(name.into()))]).expect("a file");
        let id = writer.commit("a", tags).expect("a snapshot").id();
        self.names.push((id.clone(), name));
        id
    }

    fn add(&mut self, name: &'static str, manifest: &Manifest) -> String {
        self.add_tagged(name, &machine("own").tags(manifest, false))
    }

    /// Returns the names of what `--keep-last` deletes, in order.
    fn expired(&self, is_relayed: bool, keep_last: u16) -> Vec<&'static str> {
        let retention = Retention { last: NonZeroU16::new(keep_last), ..Retention::default() };
        let backups = catalog::list(&self.repository).expect("the backups");
        let own = machine("own");
        let origin = Origin { machine: &own, is_relayed };
        let expired = catalog::expired(&backups, &[origin].into(), &retention);

        let expired = expired.expect("a verdict");
        let named = self.names.iter().filter(|(id, _)| expired.iter().any(|it| it.id() == *id));
        named.map(|(_, name)| *name).collect()
    }
}

#[test]
fn only_a_newer_backup_of_the_same_kind_and_origin_replaces_one() {
    let mut series = Series::new();
    let whole = Manifest::default();
    for _ in 0..2 {
        series.add_tagged("by restic", &["isopod-engine=own".into()]);
        series.add_tagged("before the reinstallation", &machine("earlier").tags(&whole, false));
    }
    series.add_tagged("old relayed", &machine("own").tags(&whole, true));
    series.add_tagged("new relayed", &machine("own").tags(&whole, true));
    series.add("old", &whole);
    series.add("new", &whole);
    series.add("old incomplete", &incomplete());
    series.add("new incomplete", &incomplete());

    assert_eq!(series.expired(false, 1), ["old", "old incomplete"]);
    assert_eq!(series.expired(true, 1), ["old relayed"]);
    assert_eq!(series.expired(false, 0), [""; 0]);

    let backups = catalog::list(&series.repository).expect("the backups");
    assert_eq!(backups.len(), 8);
    assert_eq!(backups.iter().filter(|backup| !backup.is_complete).count(), 2);
}

#[test]
fn a_project_keeps_five_backups_for_its_releases() {
    let mut series = Series::new();
    for name in ["1", "2", "3", "4", "5", "6"] {
        series.add(name, &of_project());
    }

    for is_relayed in [false, true] {
        assert_eq!(series.expired(is_relayed, 1), ["1"]);
    }
    assert_eq!(series.expired(false, 0), [""; 0]);
    assert_eq!(series.expired(false, 6), [""; 0]);
}

#[test]
fn the_last_copy_of_lost_data_stays_while_the_newest_backup_names_it() {
    let mut series = Series::new();
    let backup = series.add("has the volume", &Manifest::default());
    series.add("between", &Manifest::default());
    let copy = LastCopy {
        name: "volume/db".into(),
        loss: Loss::Left,
        backup,
        size_bytes: 1,
        service: None,
    };
    series.add("lacks it", &Manifest { last_copies: vec![copy], ..Manifest::default() });

    // Neither of these speaks for the machine.
    series.add("of a project", &of_project());
    series.add_tagged("of another", &machine("other").tags(&Manifest::default(), false));
    assert_eq!(series.expired(false, 1), ["between"]);

    series.add("has given it up", &Manifest::default());
    assert_eq!(series.expired(false, 1), ["has the volume", "between", "lacks it"]);
}

#[test]
fn latest_names_no_particular_backup() {
    assert_eq!(catalog::named_id(Some("latest")), None);
    assert_eq!(catalog::named_id(Some("0a1b")), Some("0a1b"));
}
