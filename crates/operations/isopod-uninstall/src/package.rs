//! Removes the program, if this process was started from `/usr/bin`.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_base::files::ignore_missing;
use isopod_client::ServiceManager;

use crate::phase::Step;
use crate::{say, units};

const PROGRAM: &str = "/usr/bin/isopod";
const TOOLBOX: &str = "/usr/bin/isobox";
const UNIT_DIRECTORY: &str = "/usr/lib/systemd/system";
/// Beside a program without a package or a manifest, this marks an installation over SSH.
const ENGINE_UNIT: &str = "/usr/lib/systemd/system/isopod.service";
/// The tarball's files and its own directories, one path a line, each before its parent.
const MANIFEST: &str = "/usr/share/isopod/files";
/// The commands that succeed if a package owns the file that follows.
const OWNER_QUERIES: [(&str, &[&str]); 2] =
    [("rpm", &["--query", "--file"]), ("pacman", &["--query", "--owns"])];

/// Returns the step that removes the program.
pub(crate) fn survey() -> Result<Option<Step>> {
    let own = std::env::current_exe().context("cannot find this program")?;
    let is_part_of_os = ServiceManager::detect() == Some(ServiceManager::HostOs);
    if own != Path::new(PROGRAM) || is_part_of_os {
        return Ok(None);
    }

    let owner = Command::new("dpkg-query").args(["--search", PROGRAM]).output();
    match owner.as_ref().map(|output| output.stdout.as_slice()) {
        Ok(line) if line.starts_with(b"isopod:") => {
            return Ok(Some(Step::new("remove the package isopod", remove_package)));
        }
        // No package has it, or the host has no dpkg.
        Ok([]) | Err(_) => {}
        Ok(_other_package) => {
            say_it_stays("dpkg");
            return Ok(None);
        }
    }

    if let Some(manager) = foreign_manager() {
        say_it_stays(manager);
        return Ok(None);
    }

    let (description, paths) = match fs::read_to_string(MANIFEST) {
        Ok(manifest) => (
            format!("delete {PROGRAM} and the other files in {MANIFEST}"),
            Vec::from_iter(manifest.lines().map(PathBuf::from)),
        ),
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(error).with_context(|| format!("cannot read {MANIFEST}"));
        }
        Err(_) if Path::new(ENGINE_UNIT).exists() => (
            format!("delete {PROGRAM}, {TOOLBOX} and isopod's units in {UNIT_DIRECTORY}"),
            installed_over_ssh(),
        ),
        Err(_) => return Ok(None),
    };
    Ok(Some(Step::new(description, move || remove_files(&paths))))
}

/// Returns the package manager that has installed the program, unless that is dpkg.
fn foreign_manager() -> Option<&'static str> {
    let owner = OWNER_QUERIES.iter().find(|(manager, arguments)| {
        let query = Command::new(manager).args(*arguments).arg(PROGRAM).output();
        // A manager that cannot start is not installed, and owns nothing.
        query.is_ok_and(|output| output.status.success())
    });
    owner.map(|(manager, _)| *manager)
}

/// Says that the program stays, since its package is not one that isopod publishes.
fn say_it_stays(manager: &str) {
    say(format_args!("{PROGRAM} stays: remove its package with {manager} afterwards."));
}

/// Returns the files that `--install` and `cluster add` put on a machine. They write no manifest.
fn installed_over_ssh() -> Vec<PathBuf> {
    let units = units::UNITS.iter().map(|name| Path::new(UNIT_DIRECTORY).join(name));
    Vec::from_iter(units.chain([TOOLBOX, PROGRAM].map(PathBuf::from)))
}

fn remove_package() -> Result<()> {
    let mut dpkg = Command::new("dpkg");
    // The package's own script would repeat the list of the data.
    dpkg.args(["--purge", "isopod"]).stdin(Stdio::null()).stdout(Stdio::null());
    let status = dpkg.status().context("run dpkg")?;

    ensure!(status.success(), "dpkg: {status}");
    reload_units();
    Ok(())
}

fn remove_files(paths: &[PathBuf]) -> Result<()> {
    let mut paths = paths.to_vec();
    // The program and its marks are needed to repeat an interrupted run.
    let is_last = |path: &PathBuf| {
        [PROGRAM, ENGINE_UNIT].map(Path::new).contains(&path.as_path())
            || Path::new(MANIFEST).starts_with(path)
    };
    paths.sort_by_key(is_last);

    for path in paths {
        if path.symlink_metadata().is_ok_and(|file| file.is_dir()) {
            // The user may have added to it.
            fs::remove_dir(&path).ok();
        } else {
            let removed = ignore_missing(fs::remove_file(&path));
            removed.with_context(|| format!("delete {}", path.display()))?;
        }
    }
    reload_units();
    Ok(())
}

fn reload_units() {
    // A host without systemd has nothing to reload.
    units::systemctl(false, &["daemon-reload"]).ok();
}
