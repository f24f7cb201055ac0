//! Stops a transaction between every two of its changes, also while it is being completed, and checks
//! that the root ends up exactly as it was before or as it would have been.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicIsize, Ordering};

use isopod_apk_db::{CommitOptions, Database, Error, Level, Options, Reporter};
use isopod_apk_format::{Control, Hasher, Manifest, PackageFile, PackageInfo, Script, v2};
use isopod_apk_solver::Request;
use isopod_archive::{Entry, Kind};

/// Fails every checkpoint from the given one on, as a full disk would.
struct Crash(AtomicIsize);

impl Reporter for Crash {
    fn report(&self, level: Level, text: &str) {
        assert!(!matches!(level, Level::Error | Level::Warning), "{text}");
    }

    fn checkpoint(&self) -> std::io::Result<()> {
        if self.0.fetch_sub(1, Ordering::Relaxed) > 0 {
            Ok(())
        } else {
            Err(std::io::ErrorKind::StorageFull.into())
        }
    }
}

/// Writes a package. A path ends in `/` for a directory, and has `>TARGET` for a symbolic link.
fn package(directory: &Path, name: &str, version: &str, paths: &str) -> PathBuf {
    let data = format!("{name} {version}");
    let file = |path: &str| match (path.strip_suffix('/'), path.split_once('>')) {
        (Some(path), _) => v2::root_entry(path, Kind::Directory, 0o750),
        (_, Some((path, target))) => {
            Entry { link: target.into(), ..v2::root_entry(path, Kind::Symlink, 0o777) }
        }
        _ => Entry { size: data.len() as u64, ..v2::root_entry(path, Kind::File, 0o640) },
    };
    let files = paths.split(' ').map(|path| PackageFile {
        entry: file(path),
        checksum: Hasher::of(false, data.as_bytes()),
    });
    let script = |script: Script| {
        (script, format!("#!/bin/sh\n: >ran-{name}-{version}-$APK_SCRIPT\n").into_bytes())
    };
    let info = PackageInfo {
        name: name.into(),
        version: version.into(),
        installed_size: 1,
        ..PackageInfo::default()
    };
    let control = Control {
        info,
        scripts: Script::ALL.map(script).into(),
        triggers: vec!["/usr".to_owned()],
        ..Control::default()
    };
    let bytes = v2::write_package(
        &Manifest { control, files: files.collect() },
        &mut |_| Ok(Box::new(data.as_bytes())),
        &[],
    );
    let path = directory.join(format!("{name}-{version}.apk"));
    fs::write(&path, bytes.expect("packs")).expect("writes");
    path
}

/// Opens the root, which completes a transaction, and then installs exactly `files`, if any.
fn run(root: &Path, files: &[PathBuf], checkpoints: isize) -> Result<(), Error> {
    let commit = CommitOptions { no_chroot: true, ..CommitOptions::default() };
    let options = Options {
        root: root.into(),
        write: true,
        create: true,
        allow_untrusted: true,
        commit,
        ..Options::default()
    };
    let crash = Crash(checkpoints.into());
    let mut database = Database::open(options, &crash)?;
    if files.is_empty() {
        return Ok(());
    }
    let mut request = Request::default();
    for file in files {
        let id = database.add_file(file)?;
        request.world.push(format!(
            "{0}={1}",
            database.universe[id].info.name, database.universe[id].info.version
        ));
    }
    let changes = database.solve(&request)?;
    database.commit(&request.world, &changes).map(|outcome| assert_eq!(outcome.errors, 0))
}

fn snapshot(root: &Path) -> BTreeMap<PathBuf, String> {
    let mut files = BTreeMap::new();
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let metadata = path.symlink_metadata().expect("exists");
        if metadata.is_dir() {
            pending.extend(
                fs::read_dir(&path).expect("lists").map(|entry| entry.expect("lists").path()),
            );
        }
        let content = fs::read_link(&path)
            .map(|target| target.display().to_string())
            .or_else(|_| fs::read_to_string(&path));
        let lines: Vec<_> = content
            .iter()
            .flat_map(|text| text.lines())
            .filter(|line| !line.starts_with("time "))
            .collect();
        files.insert(
            path.strip_prefix(root).expect("is below").to_owned(),
            format!("{:o} {lines:?}", metadata.mode()),
        );
    }
    files
}

#[test]
fn every_interruption_ends_before_or_after() {
    let work = tempfile::tempdir().expect("temporary directory");
    let make = |name, version, paths| package(work.path(), name, version, paths);
    let old = [
        make(
            "app",
            "1",
            "etc/ etc/plain etc/edited usr/ usr/app usr/obsolete usr/to-directory usr/to-link/ usr/to-link/file",
        ),
        make("gone", "1", "usr/ usr/moves usr/gone/ usr/gone/file"),
    ];
    let new = [
        make(
            "app",
            "2",
            "etc/ etc/plain etc/edited usr/ usr/app usr/to-directory/ usr/to-directory/file usr/to-link>to-directory",
        ),
        make("heir", "1", "usr/ usr/moves usr/heir/ usr/heir/link>../moves"),
    ];
    let prepare = |name: String| {
        let root = work.path().join(name);
        run(&root, &old, isize::MAX).expect("installs");
        fs::write(root.join("etc/edited"), "mine").expect("edits");
        root
    };
    let reference = prepare("reference".to_owned());
    let before = snapshot(&reference);
    run(&reference, &new, isize::MAX).expect("upgrades");
    let after = snapshot(&reference);
    for (path, content) in [
        ("etc/edited", "mine"),
        ("etc/edited.apk-new", "app 2"),
        ("usr/moves", "heir 1"),
        ("usr/to-link/file", "app 2"),
    ] {
        assert_eq!(fs::read_to_string(reference.join(path)).expect(path), content);
    }
    for cut in 0.. {
        let root = prepare(cut.to_string());
        let expected = match run(&root, &new, cut) {
            Ok(()) => return assert!(cut > 25, "only {cut} checkpoints"),
            Err(Error::Interrupted(_)) => &after,
            Err(_) => &before,
        };
        let _ = run(&root, &[], cut % 5);
        run(&root, &[], isize::MAX).expect("completes");
        let actual = snapshot(&root);
        let differences: Vec<_> = actual
            .keys()
            .chain(expected.keys())
            .filter(|path| actual.get(*path) != expected.get(*path))
            .collect();
        assert!(differences.is_empty(), "cut {cut}: {differences:?}");
    }
}
