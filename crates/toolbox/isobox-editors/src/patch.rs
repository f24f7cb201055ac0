//! `patch`: applies what `diff` found to files.

mod apply;
mod parse;
mod target;

use std::ffi::{OsStr, OsString};
use std::os::fd::AsFd;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};
use rustix::fs::{Mode, OFlags};

use apply::Applied;
use parse::{FilePatch, Parser};
use target::Target;

/// The `patch` applet, which applies a diff to files.
pub(crate) const PATCH: Applet = Applet::new(
    "patch",
    patch,
    "[-RNEbls] [-p N] [-F N] [-i DIFF] [-d DIR] [-o FILE] [-r FILE] [--dry-run]\n\
     \t[ORIGFILE [PATCHFILE]]\n\n\
     Apply a unified, context or normal diff\n\n\
     \t-p N\tDrop the first N components of each path\n\
     \t-i DIFF\tRead DIFF instead of stdin\n\
     \t-d DIR\tChange to DIR first\n\
     \t-R\tReverse patch\n\
     \t-N\tIgnore already applied patches\n\
     \t-E\tDelete files that are empty after patching\n\
     \t-F N\tMaximum fuzz factor (default 2)\n\
     \t-l\tIgnore changes in whitespace\n\
     \t-b\tBack up the original as FILE.orig\n\
     \t--no-backup-if-mismatch\tDo not back up files that needed fuzz or an offset\n\
     \t-o FILE\tWrite the result to FILE\n\
     \t-r FILE\tWrite rejected hunks to FILE instead of FILE.rej\n\
     \t-s\tSilent, except for errors\n\
     \t--dry-run\tDo not change any file",
);

const OPTIONS: Spec = Spec::new(
    "p:i:d:RNEF:lbo:r:sucnfg:",
    "strip=:p input=:i directory=:d reverse:R forward:N remove-empty-files:E fuzz=:F \
     ignore-whitespace:l backup:b output=:o reject-file=:r quiet:s silent:s unified:u context:c \
     normal:n force:f dry-run backup-if-mismatch no-backup-if-mismatch get=:g",
);
const OPT_DRY_RUN: char = OPTIONS.long_only("dry-run");
const OPT_BACKUP_IF_MISMATCH: char = OPTIONS.long_only("backup-if-mismatch");
const OPT_NO_BACKUP_IF_MISMATCH: char = OPTIONS.long_only("no-backup-if-mismatch");

/// The settings from the command line.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// Components to take off names; without it all but the last.
    strip: Option<usize>,
    reverse: bool,
    forward: bool,
    remove_empty: bool,
    fuzz: usize,
    ignore_blanks: bool,
    backup: bool,
    backup_if_mismatch: bool,
    output: Option<OsString>,
    reject: Option<OsString>,
    quiet: bool,
    dry_run: bool,
}

fn patch(cx: &mut Context<'_>) -> Result<Status> {
    let mut settings = Settings {
        strip: None,
        reverse: false,
        forward: false,
        remove_empty: false,
        fuzz: 2,
        ignore_blanks: false,
        backup: false,
        backup_if_mismatch: true,
        output: None,
        reject: None,
        quiet: false,
        dry_run: false,
    };
    let mut input = None;
    let mut directory = None;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        let mut count = || {
            let number = isobox_applet::number::unsigned(&arguments.value())?;
            Ok::<_, Error>(usize::try_from(number).unwrap_or(usize::MAX))
        };
        match option {
            'p' => settings.strip = Some(count()?),
            'F' => settings.fuzz = count()?,
            'i' => input = Some(arguments.value()),
            'd' => directory = Some(arguments.value()),
            'R' => settings.reverse = true,
            'N' => settings.forward = true,
            'E' => settings.remove_empty = true,
            'l' => settings.ignore_blanks = true,
            'b' => settings.backup = true,
            OPT_BACKUP_IF_MISMATCH => settings.backup_if_mismatch = true,
            OPT_NO_BACKUP_IF_MISMATCH => settings.backup_if_mismatch = false,
            // Checking files out of RCS or SCCS is not supported; `-g0` turns it off.
            'g' => drop(arguments.value()),
            'o' => settings.output = Some(arguments.value()),
            'r' => settings.reject = Some(arguments.value()),
            's' => settings.quiet = true,
            OPT_DRY_RUN => settings.dry_run = true,
            // The format shows itself, and questions are never asked.
            'u' | 'c' | 'n' | 'f' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let mut operands = arguments.operands_between(0, 2)?.into_iter();
    let file = operands.next();
    let input = operands.next().or(input).unwrap_or_else(|| "-".into());
    let mut text = Vec::new();
    let mut source = cx.open(&input)?;
    source.read_to_end(&mut text).map_err(|error| Error::path(&input, error))?;
    let opened = match &directory {
        Some(directory) => {
            let flags = OFlags::PATH | OFlags::DIRECTORY;
            Some(cx.open_with(directory, flags, Mode::empty())?)
        }
        None => None,
    };
    let outer = cx.dir;
    let mut work = Work { settings: &settings, failed: false, written: Vec::new() };
    match &opened {
        Some(directory) => work.all(cx, directory.as_fd(), &text, file.as_deref())?,
        None => work.all(cx, outer, &text, file.as_deref())?,
    }
    Ok(Status::failed_if(work.failed || cx.failed))
}

struct Work<'s> {
    settings: &'s Settings,
    failed: bool,
    /// The files of `-o` and `-r` that have been written to.
    written: Vec<OsString>,
}

impl Work<'_> {
    fn all(
        &mut self,
        cx: &mut Context<'_>,
        directory: std::os::fd::BorrowedFd<'_>,
        text: &[u8],
        operand: Option<&OsStr>,
    ) -> Result<()> {
        let mut parser = Parser::new(text);
        let mut any = false;
        while let Some(mut patch) = parser.next_file()? {
            any = true;
            if self.settings.reverse {
                patch.reverse();
            }
            let outcome = self.one(cx, directory, &patch, operand);
            self.failed |= cx.attempt(outcome)?.is_none();
        }
        if !any && !text.trim_ascii().is_empty() {
            return Err(Error::status(
                "only garbage was found in the patch input: expected a unified, context or normal diff",
                2,
            ));
        }
        Ok(())
    }

    fn one(
        &mut self,
        cx: &mut Context<'_>,
        directory: std::os::fd::BorrowedFd<'_>,
        patch: &FilePatch,
        operand: Option<&OsStr>,
    ) -> Result<()> {
        let settings = self.settings;
        let target = Target::find(directory, patch, operand, settings.strip)?;
        let old = target.read()?;
        let applied = apply::apply(&old, &patch.hunks, settings);
        self.tell(cx, &target, patch, &applied)?;
        if !applied.rejected.is_empty() {
            self.failed = true;
        }
        if settings.dry_run {
            return Ok(());
        }
        if !applied.rejected.is_empty() {
            let rejected = parse::unified(patch, &applied.rejected);
            match &settings.reject {
                Some(name) => target.write_output(cx, name, &rejected, &mut self.written)?,
                None => target.write_reject(&rejected)?,
            }
        }
        let whole = applied.rejected.is_empty();
        if settings.backup || settings.backup_if_mismatch && !applied.exact {
            target.back_up(&old)?;
        }
        let removes =
            whole && applied.text.is_empty() && (patch.deletes() || settings.remove_empty);
        match &settings.output {
            Some(output) => target.write_output(cx, output, &applied.text, &mut self.written),
            None if removes => target.remove(),
            None => target.write(&applied.text, patch),
        }
    }

    /// Says what was done; what does not apply is said on standard error.
    fn tell(
        &self,
        cx: &mut Context<'_>,
        target: &Target<'_>,
        patch: &FilePatch,
        applied: &Applied,
    ) -> Result<()> {
        let settings = self.settings;
        if !settings.quiet {
            let verb = match (settings.dry_run, target.exists()) {
                (true, _) => "checking",
                (false, false) => "creating",
                (false, true) if patch.deletes() && applied.text.is_empty() => "removing",
                (false, true) => "patching",
            };
            let file = if verb == "creating" || verb == "removing" { "" } else { "file " };
            writeln!(cx.stdout, "{verb} {file}{}", target.name().display())?;
            applied.notes.iter().try_for_each(|note| cx.stdout.put(note.as_bytes()))?;
        }
        cx.stdout.flush()?;
        let errors = applied.messages.concat();
        isobox_applet::write_all(cx.stderr, errors.as_bytes()).map_err(Error::output)
    }
}

/// Reads a patch to its end.
pub(crate) fn check(text: &[u8]) -> Result<()> {
    let mut parser = Parser::new(text);
    while parser.next_file()?.is_some() {}
    Ok(())
}
