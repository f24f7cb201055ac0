//! Packages come, are configured, and go.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use isobox_applet::{Context, Error, Result, errno_text, order, program};

use super::Force;
use super::database::{Database, INFORMATION, THERE, information, information_path};
use crate::dpkg_deb::{control_files, field, names, unpack};
use crate::tar;

/// Unpacks packages, and configures them when all are there.
pub(super) fn install(
    cx: &mut Context<'_>,
    database: &mut Database,
    packages: &[OsString],
    force: Force,
    configures: bool,
) -> Result<()> {
    let mut unpacked = Vec::new();
    for package in packages {
        let done = unpack_one(cx, database, package, force);
        unpacked.extend(cx.attempt(done)?);
    }
    while configures && !unpacked.is_empty() {
        // Those that need nothing of the others come first; a circle begins anywhere.
        let is_next = |name: &Vec<u8>| {
            let at = database.find(name);
            at.is_ok_and(|at| database.unmet(&database.packages[at], &["installed"]).is_none())
        };
        let name = unpacked.remove(unpacked.iter().position(is_next).unwrap_or(0));
        let done = configure(cx, database, &name, force);
        cx.attempt(done)?;
    }
    Ok(())
}

fn unpack_one(
    cx: &mut Context<'_>,
    database: &mut Database,
    package: &OsString,
    force: Force,
) -> Result<Vec<u8>> {
    let files = control_files(cx, package)?;
    let control = files.iter().find(|file| file.name == b"control").map(|file| &file.text[..]);
    let control = control.unwrap_or_default();
    let name = field(control, "Package").unwrap_or_default();
    // It becomes a part of paths.
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
    if name.first().is_none_or(|first| !first.is_ascii_alphanumeric()) || !name.iter().all(is_plain)
    {
        return Err(Error::about("missing or invalid package name in", package));
    }
    let old = database.find(&name).ok().and_then(|at| field(&database.packages[at], "Version"));
    let doing = match &old {
        Some(old) => [b"Preparing to replace ", &name[..], b" ", old, b" (using "].concat(),
        None => [b"Unpacking ", &name[..], b" (from "].concat(),
    };
    cx.stdout.put(&[&doing[..], package.as_bytes(), b")...\n"].concat())?;
    if old.is_some() {
        run(cx, &name, "prerm", &[b"upgrade", &field(control, "Version").unwrap_or_default()])?;
    }
    let old_files = information(&name, "list");
    std::fs::create_dir_all(INFORMATION).map_err(|error| Error::path(INFORMATION, error))?;
    for file in files.iter().filter(|file| file.name != b"control") {
        let path = information_path(&name, &String::from_utf8_lossy(&file.name));
        // Usually there is no such file. If one stays, creating it below fails.
        std::fs::remove_file(&path).ok();
        let mut options = std::fs::OpenOptions::new();
        let made = options.write(true).create_new(true).mode(file.mode & 0o755).open(&path);
        made.and_then(|mut made| std::io::Write::write_all(&mut made, &file.text))
            .map_err(|error| Error::path(&path, error))?;
    }
    match &old {
        Some(old) => run(cx, &name, "preinst", &[b"upgrade", old])?,
        None => run(cx, &name, "preinst", &[b"install"])?,
    }
    let kept = keep(&information(&name, "conffiles"))?;
    let options = tar::Options { keep_directories: true, ..tar::Options::extract() };
    let done = unpack(cx, package, "data.tar", &OsString::from("/"), options);
    // Every configuration file is put back, whatever has failed before.
    let mut settled = Ok(());
    for (file, old) in kept {
        settled = settled.and(settle(&file, &old, force.new_configuration));
    }
    done.and(settled)?;
    let list = names(cx, package)?;
    let path = information_path(&name, "list");
    std::fs::write(&path, &list).map_err(|error| Error::path(&path, error))?;
    let still = |file: &[u8]| list.split(|&byte| byte == b'\n').any(|other| other == file);
    delete(&old_files, &|file| still(file));
    database.record(&name, control, "install ok unpacked")?;
    Ok(name)
}

/// Gives configuration files that are there a second name, which unpacking leaves alone.
fn keep(list: &[u8]) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut kept = Vec::new();
    for file in list.split(|&byte| byte == b'\n').filter(|file| file.starts_with(b"/")) {
        let old = PathBuf::from(OsStr::from_bytes(&[file, b".dpkg-old"].concat()));
        let file = PathBuf::from(OsStr::from_bytes(file));
        // Usually there is no such file.
        std::fs::remove_file(&old).ok();
        match std::fs::hard_link(&file, &old) {
            Ok(()) => kept.push((file, old)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(Error::doing("can't back up", &file, error)),
        }
    }
    Ok(kept)
}

/// Decides between a configuration file and that of the package; the other one stays beside it.
fn settle(file: &Path, old: &Path, takes_new: bool) -> Result<()> {
    let same = std::fs::read(file).ok() == std::fs::read(old).ok();
    if same {
        // A leftover copy is harmless.
        std::fs::remove_file(old).ok();
    } else if !takes_new {
        // The user's file returns even if the package's cannot be set aside.
        let packaged = file.with_added_extension("dpkg-dist");
        let set_aside = std::fs::rename(file, &packaged);
        std::fs::rename(old, file).map_err(|error| Error::doing("can't restore", file, error))?;
        set_aside.map_err(|error| Error::doing("can't create", &packaged, error))?;
    }
    Ok(())
}

/// Configures a package that was unpacked.
pub(super) fn configure(
    cx: &mut Context<'_>,
    database: &mut Database,
    name: &[u8],
    force: Force,
) -> Result<()> {
    let control = database.packages[database.find(name)?].clone();
    if let Some(need) = database.unmet(&control, THERE).filter(|_| !force.depends) {
        let name = String::from_utf8_lossy(name);
        return Err(Error::message(format!(
            "package {name} depends on {need}, which is not installed"
        )));
    }
    let version = field(&control, "Version").unwrap_or_default();
    cx.stdout.put(&[b"Setting up ", name, b" (", &version, b")...\n"].concat())?;
    run(cx, name, "postinst", &[b"configure", b""])?;
    database.record(name, &control, "install ok installed")
}

/// Removes a package: its configuration files as well if it is purged.
pub(super) fn remove(
    cx: &mut Context<'_>,
    database: &mut Database,
    name: &[u8],
    force: Force,
    purges: bool,
) -> Result<()> {
    let at = database.find(name)?;
    let control = database.packages[at].clone();
    if !force.depends {
        let mut others = Database { packages: database.packages.clone() };
        others.packages.remove(at);
        let breaks = |other: &&Vec<u8>| {
            others.unmet(other, THERE).is_some() && database.unmet(other, THERE).is_none()
        };
        if let Some(other) = others.packages.iter().find(breaks) {
            let other = field(other, "Package").unwrap_or_default();
            return Err(Error::bytes([b"package ", &other[..], b" depends on ", name].concat()));
        }
    }
    let version = field(&control, "Version").unwrap_or_default();
    let doing: &[u8] = if purges { b"Purging " } else { b"Removing " };
    cx.stdout.put(&[doing, name, b" (", &version, b")...\n"].concat())?;
    run(cx, name, "prerm", &[b"remove"])?;
    let configuration = information(name, "conffiles");
    let stays = |file: &[u8]| {
        !purges && configuration.split(|&byte| byte == b'\n').any(|other| other == file)
    };
    delete(&information(name, "list"), &stays);
    run(cx, name, "postrm", &[b"remove"])?;
    if !purges && !configuration.is_empty() {
        return database.record(name, &control, "deinstall ok config-files");
    }
    run(cx, name, "postrm", &[b"purge"])?;
    for file in configuration.split(|&byte| byte == b'\n').filter(|file| !file.is_empty()) {
        for other in [&b".dpkg-old"[..], b".dpkg-dist"] {
            // Most of these files do not exist.
            std::fs::remove_file(OsStr::from_bytes(&[file, other].concat())).ok();
        }
    }
    for entry in std::fs::read_dir(INFORMATION).into_iter().flatten().flatten() {
        if Path::new(&entry.file_name()).file_stem().is_some_and(|stem| stem.as_bytes() == name) {
            // A leftover file of a removed package is harmless.
            std::fs::remove_file(entry.path()).ok();
        }
    }
    database.record(name, &control, "")
}

/// Deletes the files of a list but those that stay, and directories that nobody else needs.
fn delete(list: &[u8], stays: &dyn Fn(&[u8]) -> bool) {
    let mut files: Vec<&[u8]> = list.split(|&byte| byte == b'\n').collect();
    order::sort(&mut files);
    for file in files.into_iter().rev().filter(|file| file.len() > 2 && !stays(file)) {
        let path = OsStr::from_bytes(file);
        if std::fs::remove_file(path).is_err() {
            // A directory that still holds other files stays.
            std::fs::remove_dir(path).ok();
        }
    }
}

/// Runs one of the package's own scripts, if it has that.
fn run(cx: &mut Context<'_>, name: &[u8], kind: &str, arguments: &[&[u8]]) -> Result<()> {
    let script = information_path(name, kind);
    if !program::is_executable(&script, cx) {
        return Ok(());
    }
    let mut words = vec![script];
    words.extend(arguments.iter().map(|word| OsStr::from_bytes(word).to_owned()));
    let mut command = program::command(cx, &words, None);
    command.env("DPKG_MAINTSCRIPT_PACKAGE", OsStr::from_bytes(name));
    command.env("DPKG_MAINTSCRIPT_NAME", kind);
    let why = match command.status() {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(error) => errno_text(&error),
    };
    let name = String::from_utf8_lossy(name);
    Err(Error::message(format!("{kind} of package {name} failed: {why}")))
}
