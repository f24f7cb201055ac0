//! A snapshot has the files as they were during the pause, whatever is written before and after it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::Ordering;

use isopod_testkit::{is_root, peer, skip};

use super::{Fixture, noise};
use crate::{Access, Content, Part, PauseEstimate, Result};

const NAMES: [&str; 3] = ["table", "deep/er/log", "deep/index"];
const FILE_BYTES: usize = 3 << 20;

/// A file system of the test's own.
struct Mount(PathBuf);

impl Mount {
    fn new(fixture: &Fixture, kind: &str, size: &str) -> Option<Self> {
        if !is_root() || peer(&format!("mkfs.{kind}")).is_none() {
            skip(&format!("pauses on {kind}"), &format!("it needs root and mkfs.{kind}"));
            return None;
        }
        let script = "truncate -s $1 disk && mkfs.$0 -q disk && mount -o loop disk source";
        let mut command = Command::new("sh");
        command.args(["-c", script, kind, size]).current_dir(fixture.path(""));
        assert!(command.status().expect("sh runs").success());
        Some(Self(fixture.path("source")))
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        Command::new("umount").arg("-l").arg(&self.0).status().ok();
    }
}

fn parts(fixture: &Fixture) -> Vec<Part> {
    vec![Part::new("/data", Content::Files(fixture.path("source")))]
}

/// Overwrites, grows, truncates, replaces and deletes files.
fn edit(root: &Path, seed: u64) {
    // Each of four edits draws eight bytes: one picks the file, three the offset, and one the action.
    for draw in noise(seed, 4 * 8).chunks(8) {
        let path = root.join(NAMES[usize::from(draw[0]) % NAMES.len()]);
        let offset = u64::from(u32::from_le_bytes([draw[1], draw[2], draw[3] % 64, 0]));
        let file = File::options().create(true).write(true).truncate(false).open(&path);
        let file = file.expect("it opens");

        let edited = match draw[4] % 12 {
            0 => file.set_len(offset),
            1 => fs::rename(&path, root.join(NAMES[0])),
            2 => fs::remove_file(&path),
            3 | 4 => file.write_all_at(&noise(seed, 200_000), offset),
            _ => file.write_all_at(draw, offset),
        };
        edited.expect("the edit");
    }
}

/// Backs up while editing files, and checks that the snapshot has them as they were in the pause.
fn check_history(fixture: &Fixture, seed: u64) -> Result<()> {
    let root = fixture.path("source");
    fs::create_dir_all(root.join("deep/er")).expect("the directories");
    for name in NAMES {
        fixture.write(&format!("source/{name}"), noise(1, FILE_BYTES));
    }

    let lock = fixture.repository.lock(Access::Shared)?;
    let parent = fixture.repository.snapshots()?.pop();
    let mut writer = fixture.repository.writer(&lock, parent.as_ref())?;
    writer.preload(parts(fixture))?;
    for round in 0..seed % 3 {
        edit(&root, seed * 10 + round);
        writer.catch_up(parts(fixture))?;
    }

    edit(&root, seed * 10 + 3);
    writer.go_offline()?;
    writer.capture(parts(fixture))?;
    // A file that an edit has deleted or renamed is `None`, and must not be in the snapshot.
    let expected = BTreeMap::from(NAMES.map(|name| (name, fs::read(root.join(name)).ok())));
    for name in NAMES {
        fixture.write(&format!("source/{name}"), "written after the pause");
    }

    let snapshot = writer.commit("host", &[])?;
    let reader = fixture.repository.reader(&snapshot)?;
    for (name, content) in expected {
        assert!(reader.read(&Path::new("/data").join(name)).ok() == content, "seed {seed}: {name}");
    }
    Ok(())
}

/// Returns the number of bytes that were chunked during a pause, after one page has changed.
fn chunked_in_pause(fixture: &Fixture) -> Result<u64> {
    fixture.write("source/table", noise(1, FILE_BYTES));
    let lock = fixture.repository.lock(Access::Shared)?;
    let mut writer = fixture.repository.writer(&lock, None)?;
    writer.preload(parts(fixture))?;

    let file = File::options().write(true).open(fixture.path("source/table"));
    file.and_then(|file| file.write_all_at(b"page", 8192)).expect("the write");
    let transferred = fixture.repository.transferred();
    transferred.store(0, Ordering::Relaxed);
    writer.go_offline()?;
    writer.capture(parts(fixture))?;
    Ok(transferred.load(Ordering::Relaxed))
}

#[test]
fn a_capture_is_of_one_instant() -> Result<()> {
    let fixture = Fixture::new();
    (1..=6).try_for_each(|seed| check_history(&fixture, seed))?;
    fixture.assert_sound();
    Ok(())
}

mod long {
    use super::*;

    #[test]
    fn clones_shadows_and_full_disks() -> Result<()> {
        for (kind, size) in [("xfs", "2G"), ("btrfs", "2G"), ("ext4", "2G"), ("ext4", "100M")] {
            let fixture = Fixture::new();
            let Some(_mount) = Mount::new(&fixture, kind, size) else { continue };
            // Without room for a clone or a shadow, the file must be chunked during the pause.
            let has_room = size == "2G";
            assert_eq!(chunked_in_pause(&fixture)? == 0, has_room, "{kind} of {size}");

            let estimate = PauseEstimate::of(&parts(&fixture))?;
            let has_reflinks = kind != "ext4";
            let counted =
                if has_reflinks { estimate.cloned_bytes } else { estimate.compared_bytes };
            assert_eq!(counted, FILE_BYTES as u64, "{kind}");

            (1..=20).try_for_each(|seed| check_history(&fixture, seed))?;
            fixture.assert_sound();
        }
        Ok(())
    }
}
