//! Restores onto a mount point, which cannot be renamed, so that its entries are replaced instead.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use isopod_testkit::MountSandbox;

use super::Fixture;
use crate::remove_stage;

const DATA: &str = "/volumes/data";

/// Mounts a tmpfs with two entries in a new mount namespace. The returned path is valid while the
/// sandbox lives.
fn mount(fixture: &Fixture, test: &str) -> io::Result<Option<(MountSandbox, PathBuf)>> {
    let Ok(sandbox) = MountSandbox::new() else {
        isopod_testkit::skip(test, "needs root");
        return Ok(None);
    };
    let point = fixture.path("mounted");
    fs::create_dir(&point)?;
    assert!(sandbox.command("mount").args(["-t", "tmpfs", "none"]).arg(&point).status()?.success());

    // From outside, the sandbox's mounts are visible below `/proc/PID/root`.
    let target =
        PathBuf::from(sandbox.path().replace("ns/mnt", &format!("root{}", point.display())));
    fs::create_dir(target.join("later"))?;
    fs::write(target.join("rows"), "present")?;
    Ok(Some((sandbox, target)))
}

fn names(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.push(entry?.file_name().display().to_string());
    }
    names.sort();
    Ok(names)
}

#[test]
fn a_mount_point_gets_the_saved_entries_and_mode() -> io::Result<()> {
    let fixture = Fixture::new();
    let test = "a_mount_point_gets_the_saved_entries_and_mode";
    let Some((_sandbox, target)) = mount(&fixture, test)? else { return Ok(()) };
    fixture.write("source/rows", "saved");
    fs::set_permissions(fixture.path("source"), Permissions::from_mode(0o750))?;
    let snapshot = fixture.back_up(&fixture.repository).expect("backup");
    let reader = fixture.repository.reader(&snapshot).expect("reader");

    // A killed restore leaves its stage inside.
    std::mem::forget(reader.stage(DATA.as_ref(), &target).expect("stage"));
    assert_eq!(names(&target)?.len(), 3);
    remove_stage(&target).expect("remove");
    assert_eq!(names(&target)?, ["later", "rows"]);

    let mut stage = reader.stage(DATA.as_ref(), &target).expect("stage");
    assert_eq!(fs::read_to_string(target.join("rows"))?, "present");
    assert_eq!(stage.install(false).expect("install"), None);
    assert_eq!(names(&target)?, ["rows"]);
    assert_eq!(fs::read_to_string(target.join("rows"))?, "saved");
    assert_eq!(fs::metadata(&target)?.permissions().mode() & 0o7777, 0o750);
    Ok(())
}

#[test]
fn the_kept_entries_of_a_mount_point_outlast_later_restores() -> io::Result<()> {
    let fixture = Fixture::new();
    let test = "the_kept_entries_of_a_mount_point_outlast_later_restores";
    let Some((_sandbox, target)) = mount(&fixture, test)? else { return Ok(()) };
    let restore = |keeps_previous| {
        let snapshot = fixture.back_up(&fixture.repository).expect("backup");
        let reader = fixture.repository.reader(&snapshot).expect("reader");
        let mut stage = reader.stage(DATA.as_ref(), &target).expect("stage");
        stage.install(keeps_previous).expect("install")
    };
    fixture.write("source/rows", "saved");

    let kept = restore(true).expect("the previous entries");
    assert_eq!(fs::read_to_string(target.join("rows"))?, "saved");
    for keeps_previous in [true, false] {
        restore(keeps_previous);
        assert_eq!(names(&kept)?, ["later", "rows"]);
        assert_eq!(fs::read_to_string(kept.join("rows"))?, "present");
    }

    // A backup that has those entries too replaces them.
    let name = kept.file_name().expect("a name");
    fs::create_dir_all(fixture.path("source").join(name).join("saved"))?;
    restore(false);
    assert_eq!(names(&kept)?, ["saved"]);
    Ok(())
}
