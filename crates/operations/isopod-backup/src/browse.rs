//! The commands that read single files of a backup: `files`, `extract` and `dump`.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::units::human_size;
use isopod_command::Parsed;
use isopod_command::output::{align, local_time, print_json, sanitize, stdout, wants_json};
use isopod_restic::{Difference, Entry, Reader};
use rustix::fs::FileType;
use serde::Serialize;

use crate::catalog::{self, Backup};
use crate::manifest::{Data, Dump, Manifest, Outcome, host_path};
use crate::output::{confirm, note, say, warn};
use crate::save::is_same_service;
use crate::series::{Choice, Site};
use crate::settings::Settings;
use crate::{left_behind, links, mounts, rootless};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    /// A path that `files` and `extract` take.
    path: String,
    #[serde(rename = "type")]
    kind: &'static str,
    mode: String,
    uid: u32,
    gid: u32,
    size_bytes: u64,
    modified: Option<String>,
    #[serde(skip)]
    modified_seconds: Option<i64>,
}

pub(crate) fn files(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let rows = with_backup(flags, flags.get("backup"), |reader, _| match flags.operands.first() {
        Some(name) => list(reader, name, flags.on("recursive")),
        None => {
            let manifest = Manifest::read(reader)?;
            let saved = manifest.data.iter().filter(|data| data.outcome == Outcome::Saved);
            let row = |data: &Data| {
                let row = Row::new(data.name(), &reader.entry(&data.saved_path())?);
                Ok(Row { size_bytes: data.size_bytes.unwrap_or(row.size_bytes), ..row })
            };
            saved.map(row).collect()
        }
    })?;
    if is_json {
        return Ok(print_json(&rows)?);
    }

    let mut table = String::from("TYPE\tMODE\tOWNER\tSIZE\tMODIFIED\tPATH\n");
    for row in rows {
        let cells = [
            row.kind.to_owned(),
            row.mode,
            format!("{}:{}", row.uid, row.gid),
            human_size(row.size_bytes),
            row.modified_seconds.map(local_time).unwrap_or_default(),
            sanitize(&row.path).replace(['\t', '\n'], " "),
        ];
        table += &(cells.join("\t") + "\n");
    }
    align(&table).lines().for_each(say);
    Ok(())
}

fn list(reader: &Reader<'_>, name: &str, is_recursive: bool) -> Result<Vec<Row>> {
    let top = reader.entry(&locate(reader, name)?)?;
    left_behind::describe(reader, name).into_iter().for_each(warn);
    if !is_directory(&top) {
        return Ok(vec![Row::new(name.to_owned(), &top)]);
    }

    let mut rows = Vec::new();
    let mut pending = reader.list(&top.path)?;
    pending.reverse();
    while let Some(entry) = pending.pop() {
        let relative = entry.path.strip_prefix(&top.path).unwrap_or(&entry.path);
        rows.push(Row::new(Path::new(name).join(relative).display().to_string(), &entry));
        if is_recursive && is_directory(&entry) {
            match reader.list(&entry.path) {
                Err(error @ isopod_restic::Error::Damaged(_)) => warn(error.to_string()),
                children => pending.extend(children?.into_iter().rev()),
            }
        }
    }
    Ok(rows)
}

pub(crate) fn extract(flags: &Parsed) -> Result<()> {
    let [name, destination] = &flags.operands[..] else { bail!("name a path and a destination") };
    if destination != "-" {
        rootless::enter();
    }

    with_backup(flags, flags.get("backup"), |reader, _| {
        let path = locate(reader, name)?;
        // A script sees only the content and the exit status, so a warning would not do.
        if !flags.on("old-copy")
            && let Some(trouble) = left_behind::describe(reader, name)
        {
            bail!("{trouble}; pass --old-copy to extract it all the same");
        }
        if destination == "-" {
            return print(reader, &path);
        }

        let target = target_of(name, destination)?;
        let difference = reader.compare(&path, &target)?;
        let shown = target.display();
        if difference == Difference::Identical {
            say(format!("{shown} equals the backup"));
            return Ok(());
        }
        refuse_if_mounted(&target)?;
        if difference == Difference::Differs {
            ensure!(!target.is_dir(), "the directory {shown} exists; choose another destination");
            if !flags.on("yes") {
                confirm(&format!("Replace {shown}?"), &format!("pass --yes to replace {shown}"))?;
            }
        }

        let mut stage = reader.stage(&path, &target)?;
        stage.install(false)?;
        isopod_restic::remove_stage(&target)?;
        stage.warnings().for_each(warn);
        stage.damaged().iter().for_each(|it| note(format!("damaged: {name}/{}", it.display())));
        ensure!(stage.damaged().is_empty(), "{} lacks the damaged files", target.display());
        say(format!("Extracted {name} to {}", target.display()));
        Ok(())
    })
}

/// Returns the path that `extract` writes. As for `cp`, an existing directory gets the entry inside
/// it, so that no directory is replaced by mistake.
fn target_of(name: &str, destination: &str) -> Result<PathBuf> {
    let mut target = std::path::absolute(destination)?;
    // A destination that cannot be inspected is the target itself. It is not replaced unasked,
    // because the comparison with the backup then fails or finds a difference.
    if target.is_dir() {
        target.push(Path::new(name).file_name().unwrap_or_default());
    }
    Ok(target)
}

/// Fails if a process has the target mounted, since it would keep using the deleted file.
fn refuse_if_mounted(target: &Path) -> Result<()> {
    // A target that does not resolve is new or a broken link, or else it cannot be written either.
    let Ok(real) = target.canonicalize() else { return Ok(()) };
    if let Some(user) = mounts::describe_user(&real) {
        bail!("{user} has {} mounted; stop it first", target.display());
    }
    Ok(())
}

pub(crate) fn dump(flags: &Parsed) -> Result<()> {
    with_backup(flags, flags.operands.get(1).map(String::as_str), |reader, backup| {
        let Manifest { dumps, last_copies, .. } = Manifest::read(reader)?;
        let wanted = flags.operands[0].as_str();
        let dump = find_dump(&dumps, wanted)?.with_context(|| {
            let names = Vec::from_iter(dumps.iter().map(|dump| dump.name.as_str())).join(", ");
            format!("backup {} has no dump of {wanted}; it has: [{names}]", backup.short_id())
        })?;

        // If this dump has shrunk, point to the backup that has the larger one.
        let larger = last_copies.iter().filter(|copy| copy.name == dump.label());
        larger.for_each(|copy| warn(copy.advice()));
        print(reader, &dump.saved_path())
    })
}

/// Returns the dump of a container or a pod, or else that of `PROJECT/SERVICE`.
fn find_dump<'a>(dumps: &'a [Dump], wanted: &str) -> Result<Option<&'a Dump>> {
    if let Some(dump) = dumps.iter().find(|dump| dump.name == wanted) {
        return Ok(Some(dump));
    }

    let service = format!("service/{wanted}");
    let is_wanted =
        |dump: &&Dump| dump.service.as_deref().is_some_and(|own| is_same_service(own, &service));
    let found = Vec::from_iter(dumps.iter().filter(is_wanted));
    let names = Vec::from_iter(found.iter().map(|dump| dump.name.as_str())).join(", ");
    ensure!(found.len() < 2, "{wanted} has several dumps; name one of {names}");
    Ok(found.first().copied())
}

/// Opens the backup `id`, or else the newest, and runs `work` under a lock of the repository.
fn with_backup<T>(
    flags: &Parsed,
    id: Option<&str>,
    work: impl FnOnce(&Reader<'_>, &Backup) -> Result<T>,
) -> Result<T> {
    let settings = Settings::load(flags)?;
    let repository = settings.open()?;
    let _lock = settings.lock_to_read(&repository)?;
    let backups = catalog::list(&repository)?;
    let id = catalog::named_id(id);
    let site = Site::without_starting(&settings);
    let Choice { backup, is_guess } = site.choose(&backups, id, flags.get("from-host"))?;
    if is_guess {
        note(format!("Backup {} of another machine, {}", backup.short_id(), backup.machine.host));
    }
    work(&repository.reader(&backup.snapshot)?, backup)
}

fn print(reader: &Reader<'_>, path: &Path) -> Result<()> {
    let mut out = stdout();
    reader.copy(path, &mut out)?;
    Ok(out.flush()?)
}

/// Returns the place in the backup of a name such as `volume/db/base`. Volumes and the host's files
/// are found even if the manifest is damaged.
fn locate(reader: &Reader<'_>, name: &str) -> Result<PathBuf> {
    if let Some(rest) = name.strip_prefix("volume/") {
        return Ok(Path::new("/volumes").join(rest));
    }
    let manifest = Manifest::read(reader);
    if name.starts_with('/') {
        // Without the manifest's links, a file is still found by its real path.
        let links = manifest.map(|manifest| manifest.links).unwrap_or_default();
        return Ok(host_path(&links::follow(&links, Path::new(name))));
    }

    if let Some(wanted) = name.strip_prefix("image/").map(str::to_owned) {
        let image = manifest?.images.into_iter().find(|image| image.is_called(&wanted));
        let missing = || format!("the backup has no {name}; name an image with its tag");
        return Ok(image.with_context(missing)?.saved_path());
    }

    let inside =
        |data: &Data| Some(data.saved_path().join(Path::new(name).strip_prefix(data.name()).ok()?));
    manifest?.data.iter().find_map(inside).with_context(|| {
        format!("the backup has no {name}; `isopod backup files` lists what it has")
    })
}

fn is_directory(entry: &Entry) -> bool {
    FileType::from_raw_mode(entry.mode) == FileType::Directory
}

impl Row {
    fn new(path: String, entry: &Entry) -> Self {
        let kind = match FileType::from_raw_mode(entry.mode) {
            FileType::RegularFile => "file",
            FileType::Directory => "directory",
            FileType::Symlink => "link",
            _ => "special",
        };
        Self {
            path,
            kind,
            mode: format!("{:04o}", entry.mode & 0o7777),
            uid: entry.uid,
            gid: entry.gid,
            size_bytes: entry.size_bytes,
            modified: entry.modified.map(|time| time.rfc3339()),
            modified_seconds: entry.modified.map(|time| time.seconds()),
        }
    }
}
