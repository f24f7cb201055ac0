//! The files of a project that has no commit, so that Git cannot say which of them belong to it.

use std::path::Path;

use anyhow::{Result, bail};
use isopod_compose::{Project, is_true};
use isopod_compose_files::{is_placeholder, is_private};
use walkdir::WalkDir;

use crate::inputs::binds;

/// The endings of environment files that hold no real value.
const SAMPLE_ENDINGS: [&str; 4] = [".dist", ".example", ".sample", ".template"];

/// Fails if the copy of a mounted directory would have an environment file. A web server would hand
/// that to its visitors, and a program may need it, so neither course is safe.
pub(crate) fn check_copies(project: &Project) -> Result<()> {
    if project.environment.get("ISOPOD_REMOTE_FILES").is_some_and(|it| is_true(it)) {
        return Ok(());
    }
    let all = Vec::from_iter(project.services.values().flat_map(binds));
    let is_written = |path: &Path| {
        let mut written = all.iter().filter(|(_, is_writable)| *is_writable).map(|(it, _)| it);
        written.any(|it| it.starts_with(path) || path.starts_with(it))
    };

    for service in project.services.values() {
        let sources = Vec::from_iter(binds(service).map(|(source, _)| source));
        let copied =
            sources.iter().filter(|it| it.starts_with(&project.directory) && !is_written(it));
        for source in copied {
            // Copying reports the entries that cannot be read.
            let entries = WalkDir::new(source).min_depth(1).into_iter();
            let entries = entries.filter_entry(|it| !is_private(it.path())).flatten();
            // A file that is mounted by its name too is meant.
            let mut entries = entries.filter(|it| sources.iter().all(|named| named != it.path()));
            let Some(found) = entries.find(|it| !it.file_type().is_dir() && is_secret(it.path()))
            else {
                continue;
            };
            bail!(
                "{} would get {}, which may hold passwords, with its mount: move the file out of that \
                 directory, or deploy from a Git commit, where ignored files stay behind. If it is meant, \
                 mount it by its name too",
                service.name,
                found.path().strip_prefix(&project.directory)?.display()
            );
        }
    }
    Ok(())
}

/// Reports whether a path has files, apart from those that only keep a directory. Those that cannot be
/// read are a container's data.
#[must_use]
pub fn has_files(path: &Path) -> bool {
    let mut entries = WalkDir::new(path).into_iter().flatten();
    entries.any(|it| !it.file_type().is_dir() && !is_placeholder(&it.file_name().to_string_lossy()))
}

fn is_secret(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_environment = name.starts_with(".env") || name.ends_with(".env");
    is_environment && !SAMPLE_ENDINGS.iter().any(|ending| name.ends_with(ending))
}
