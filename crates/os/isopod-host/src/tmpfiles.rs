//! `tmpfiles`: creates the files, directories and links of tmpfiles.d(5). It cleans nothing up.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, lchown, symlink};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use isopod_ignition::Root;

use crate::Action;
use crate::host::{Host, ROOT_FLAGS, drop_ins};
use crate::lint::Finding;

const DIRECTORIES: [&str; 3] = ["/usr/lib/tmpfiles.d", "/run/tmpfiles.d", "/etc/tmpfiles.d"];

pub(crate) static TMPFILES: Action = Action {
    names: &["tmpfiles"],
    summary: "Create the files that tmpfiles.d lists (init runs this)",
    flags: &[ROOT_FLAGS],
    run: |(), flags| create(&Host::new(&flags).root),
    ..Action::DEFAULT
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Directory,
    File,
    /// Writes to a file only if it exists.
    Write,
    Link,
    /// Only sets the mode and owner.
    Adjust,
}

pub(crate) struct Line {
    kind: Kind,
    /// The modifier `+`: truncates a file, appends instead of writing, or replaces a link.
    plus: bool,
    path: String,
    mode: Option<u32>,
    user: Option<String>,
    group: Option<String>,
    argument: String,
}

/// Carries out all lines. One that fails is reported, and does not stop the others.
pub(crate) fn create(root: &Root) -> Result<()> {
    let (lines, findings) = read(root)?;
    findings.iter().for_each(|finding| tracing::warn!("{finding}"));
    for line in lines {
        if let Err(error) = line.apply(root) {
            tracing::warn!("tmpfiles.d: {}: {error:#}", line.path);
        }
    }
    Ok(())
}

/// Returns the lines, and those parts of the files that are not honoured.
pub(crate) fn read(root: &Root) -> Result<(Vec<Line>, Vec<Finding>)> {
    let mut lines = Vec::new();
    let mut findings = Vec::new();
    for file in drop_ins(root, &DIRECTORIES, ".conf")? {
        let text = root.read(&file)?;
        for text in
            text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            let mut report = |problem: String| {
                findings
                    .push(Finding { file: file.clone(), message: format!("{text:?}: {problem}") });
            };
            match Line::parse(text, &mut report) {
                Ok(line) => lines.push(line),
                Err(error) => report(format!("{error}, so the line is ignored")),
            }
        }
    }
    Ok((lines, findings))
}

impl Line {
    fn parse(text: &str, report: &mut dyn FnMut(String)) -> Result<Self> {
        let mut rest = text;
        let [kind, path, mode, user, group, age] = [(); 6].map(|()| {
            let (field, tail) = rest.split_once([' ', '\t']).unwrap_or((rest, ""));
            rest = tail.trim_start();
            Some(field).filter(|field| !matches!(*field, "" | "-"))
        });
        let argument = if rest == "-" { "" } else { rest };
        let path = path.filter(|path| path.starts_with('/')).context("the path is not absolute")?;
        ensure!(!path.contains(['*', '?', '[']), "patterns are not supported");
        ensure!(!text.contains(['%', '\\']), "specifiers and escapes are not supported");

        // `!` limits a line to the boot, and `-` lets it fail.
        let kind = kind.unwrap_or_default().replace(['!', '-'], "");
        let (kind, plus) = match kind.as_str() {
            "d" | "v" | "q" | "Q" => (Kind::Directory, false),
            // It is also emptied at boot, as everything on a tmpfs is.
            "D" if path.starts_with("/run/") || path.starts_with("/tmp/") => {
                (Kind::Directory, false)
            }
            "f" | "f+" | "F" => (Kind::File, kind != "f"),
            "w" | "w+" => (Kind::Write, kind != "w"),
            "L" | "L+" if !argument.is_empty() => (Kind::Link, kind != "L"),
            "z" | "e" => (Kind::Adjust, false),
            _ => bail!("this type is not supported"),
        };
        let mode =
            mode.map(|mode| u32::from_str_radix(mode, 8).ok().context("the mode is not octal"));
        if age.is_some() {
            report("old files are not removed".into());
        }
        Ok(Self {
            kind,
            plus,
            path: path.into(),
            mode: mode.transpose()?,
            user: user.map(Into::into),
            group: group.map(Into::into),
            argument: argument.into(),
        })
    }

    fn apply(&self, root: &Root) -> Result<()> {
        // A user who owns a directory on the way must not steer root's changes elsewhere.
        for ancestor in Path::new(&self.path).ancestors() {
            let found = root.join(&ancestor.display().to_string())?.symlink_metadata();
            let is_foreign = found.is_ok_and(|found| found.is_symlink() && found.uid() != 0);
            ensure!(!is_foreign, "{} is a link that root does not own", ancestor.display());
        }
        let uid = self.user.as_deref().map(|user| id(root, "/etc/passwd", user)).transpose()?;
        let gid = self.group.as_deref().map(|group| id(root, "/etc/group", group)).transpose()?;
        let place =
            if self.kind == Kind::Link { root.join(&self.path) } else { root.follow(&self.path) }?;
        let exists = place.symlink_metadata().is_ok();
        if !exists && matches!(self.kind, Kind::Write | Kind::Adjust) {
            return Ok(());
        }

        place.parent().map(fs::create_dir_all).transpose()?;
        let mut options = fs::File::options();
        options.write(true).mode(self.mode.unwrap_or(0o644));
        match self.kind {
            Kind::Directory => fs::create_dir_all(&place)?,
            Kind::File if self.plus || !exists => {
                options
                    .create(true)
                    .truncate(true)
                    .open(&place)?
                    .write_all(self.argument.as_bytes())?;
            }
            Kind::Write => {
                options.append(self.plus).open(&place)?.write_all(self.argument.as_bytes())?
            }
            Kind::Link if exists && !self.plus => return Ok(()),
            Kind::Link => {
                exists.then(|| fs::remove_file(&place)).transpose()?;
                symlink(&self.argument, &place)?;
            }
            Kind::File | Kind::Adjust => {}
        }

        if uid.is_some() || gid.is_some() {
            lchown(&place, uid, gid)?;
        }
        if let Some(mode) = self.mode.filter(|_| self.kind != Kind::Link) {
            fs::set_permissions(&place, fs::Permissions::from_mode(mode))?;
        }
        Ok(())
    }
}

/// Returns a number, or the id of a name in `/etc/passwd` or `/etc/group`.
fn id(root: &Root, file: &str, name: &str) -> Result<u32> {
    let text = root.read(file)?;
    let line = text.lines().find(|line| line.split(':').next() == Some(name));
    let id = line.and_then(|line| line.split(':').nth(2)).unwrap_or(name);
    id.parse().ok().with_context(|| format!("{name} is not in {file}"))
}
