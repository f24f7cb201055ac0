//! Replacing a file with its compressed or decompressed form.

use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Context, Error, Input, Result, tree, write_all};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Stat};
use rustix::io::Errno;

use super::options::{Job, Task, Tool, filter};
use super::{Transfer, compress, decompress, decompressed_name, saved};

/// Returns whether opening failed because the name is a symlink.
fn is_link(error: &std::io::Error) -> bool {
    error.raw_os_error() == Some(Errno::LOOP.raw_os_error())
}

/// Processes one operand.
pub(super) fn work(cx: &mut Context<'_>, tool: &Tool, job: &mut Job, name: &OsStr) -> Result<()> {
    // `NONBLOCK` keeps the open of a FIFO from waiting for a writer.
    let mut flags = OFlags::RDONLY | OFlags::NOCTTY | OFlags::NONBLOCK;
    if !job.force && !job.stdout && job.task != Task::Test && job.output.is_none() {
        flags |= OFlags::NOFOLLOW;
    }
    let opened = if name == "-" {
        cx.stdin.try_clone_to_owned().map_err(|error| Error::path("stdin", error))
    } else {
        cx.open_with(name, flags, Mode::empty())
    };
    let file = match opened {
        Err(error) if error.of_file().is_some_and(is_link) => {
            job.warning(cx, &Error::about("symbolic links are not followed without -f:", name));
            return Ok(());
        }
        other => other?,
    };

    let status = rustix::fs::fstat(&file).map_err(|errno| Error::path(name, errno))?;
    let kind = FileType::from_raw_mode(status.st_mode);
    if kind == FileType::Directory {
        if job.recursive {
            return directory(cx, tool, job, name, &file);
        }
        let text = [name.as_bytes(), b" is a directory - ignored"].concat();
        job.warning(cx, &Error::bytes(text));
        return Ok(());
    }

    let mut input = Input::from(file);
    if job.stdout || job.task == Task::Test {
        return filter(cx, tool, job, &mut input, name);
    }

    if kind != FileType::RegularFile && !job.force && name != "-" {
        let text = [name.as_bytes(), b" is not a regular file - ignored"].concat();
        job.warning(cx, &Error::bytes(text));
        return Ok(());
    }
    let Some(target) = target_name(cx, tool, job, name)? else {
        return Ok(());
    };
    replace(cx, tool, job, name, &mut input, &status, target)
}

/// Processes a directory's entries, for `-r`.
fn directory(
    cx: &mut Context<'_>,
    tool: &Tool,
    job: &mut Job,
    name: &OsStr,
    directory: &OwnedFd,
) -> Result<()> {
    tree::check_depth().map_err(|errno| Error::path(name, errno))?;
    let mut entries = tree::entries(directory).map_err(|errno| Error::path(name, errno))?;
    isobox_applet::order::sort_by(&mut entries, |a, b| a.name.cmp(&b.name));
    for entry in entries {
        let outcome = work(cx, tool, job, &tree::join(name, &entry.name));
        cx.attempt(outcome)?;
    }
    Ok(())
}

/// Returns the output file's name, or `None` after a warning that the input is skipped.
fn target_name(
    cx: &mut Context<'_>,
    tool: &Tool,
    job: &mut Job,
    name: &OsStr,
) -> Result<Option<OsString>> {
    if let Some(output) = &job.output {
        return Ok(Some(output.clone()));
    }

    let suffix = job.suffix.as_deref().unwrap_or(tool.suffix).to_owned();
    if job.task == Task::Decompress {
        let target = decompressed_name(name, tool, &suffix);
        if target.is_none() {
            let text = [name.as_bytes(), b": unknown suffix - ignored"].concat();
            job.warning(cx, &Error::bytes(text));
        }
        return Ok(target);
    }

    if name.as_bytes().ends_with(suffix.as_bytes()) && !job.force {
        let text = [name.as_bytes(), b" already has ", suffix.as_bytes(), b" suffix - unchanged"];
        job.warning(cx, &Error::bytes(text.concat()));
        return Ok(None);
    }
    let mut target = name.to_owned();
    target.push(suffix);
    Ok(Some(target))
}

/// Writes `target` from `input`, and removes the original only once that is complete.
fn replace(
    cx: &mut Context<'_>,
    tool: &Tool,
    job: &mut Job,
    name: &OsStr,
    input: &mut Input<'_>,
    status: &Stat,
    mut target: OsString,
) -> Result<()> {
    let mut output = OutputFile::new(cx, job, &target)?;
    let transfer = if job.task == Task::Compress {
        let remember = job.name != Some(false);
        let origin = remember.then(|| tree::last_part(name).as_bytes());
        let mtime = if remember { u32::try_from(status.st_mtime).unwrap_or(0) } else { 0 };
        compress(job, tool, input, &mut output, (origin, mtime))
    } else {
        decompress(job, tool, input, &mut output)
    };
    let transfer = transfer.map_err(|error| error.writing(&target).on(name))?;

    // `-N` restores the time and name from the header, where a time of 0 means none.
    let mut mtime = (status.st_mtime, status.st_mtime_nsec);
    if job.task == Task::Decompress && job.name == Some(true) {
        if transfer.origin.1 != 0 {
            mtime = (transfer.origin.1.into(), 0);
        }
        if let Some(original) = &transfer.origin.0 {
            target = output.rename(cx, job, name, original)?;
        }
    }
    output.finish(status, mtime).map_err(|error| Error::path(&target, error))?;

    if let Some(warning) = transfer.warning {
        let text = [name.as_bytes(), b": ", warning.as_bytes()].concat();
        cx.warn(&Error::bytes(text));
    }
    if job.verbose {
        say(cx, job, name, &transfer, Some(&target));
    }

    if !job.keep && name != "-" {
        rustix::fs::unlinkat(cx.dir, name, AtFlags::empty())
            .map_err(|errno| Error::path(name, errno))?;
    }
    Ok(())
}

/// Prints the line of `-v` on standard error: `NAME: 61.3% - replaced with NAME.gz`.
pub(super) fn say(
    cx: &mut Context<'_>,
    job: &Job,
    name: &OsStr,
    transfer: &Transfer,
    target: Option<&OsStr>,
) {
    let mut line = name.as_bytes().to_vec();
    let what = match job.task {
        Task::Test => ": OK".to_owned(),
        Task::Compress => format!(": {}", saved(transfer.read, transfer.written)),
        _ => format!(": {}", saved(transfer.written, transfer.read)),
    };
    line.extend_from_slice(what.as_bytes());
    if let Some(target) = target {
        let verb: &[u8] = if job.keep { b" - created " } else { b" - replaced with " };
        line.extend_from_slice(verb);
        line.extend_from_slice(target.as_bytes());
    }
    line.push(b'\n');
    cx.write_stderr(&line);
}

/// An output file, which is removed on drop unless it was finished.
struct OutputFile<'a> {
    directory: BorrowedFd<'a>,
    name: OsString,
    file: OwnedFd,
    finished: bool,
}

impl<'a> OutputFile<'a> {
    /// Creates the file, which stays private until it is finished.
    fn new(cx: &Context<'a>, job: &Job, name: &OsStr) -> Result<Self> {
        if job.force {
            // If the old file stays, creating the new one fails and is reported.
            rustix::fs::unlinkat(cx.dir, name, AtFlags::empty()).ok();
        }

        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW;
        let file =
            rustix::fs::openat(cx.dir, name, flags | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)
                .map_err(|errno| Error::doing("can't open", name, errno))?;
        Ok(Self { directory: cx.dir, name: name.to_owned(), file, finished: false })
    }

    /// Gives the file the name from the header, in the compressed file's directory.
    fn rename(
        &mut self,
        cx: &Context<'_>,
        job: &Job,
        packed: &OsStr,
        original: &[u8],
    ) -> Result<OsString> {
        // The header is not trusted, so only its last component counts.
        let base = original.rsplit(|&byte| byte == b'/').next().unwrap_or_default();
        if matches!(base, b"" | b"." | b"..") {
            return Ok(self.name.clone());
        }

        let start = packed.len() - tree::last_part(packed).len();
        let target = [&packed.as_bytes()[..start], base].concat();
        let target = OsStr::from_bytes(&target).to_owned();
        if target == self.name {
            return Ok(target);
        }

        let flags = if job.force {
            rustix::fs::RenameFlags::empty()
        } else {
            rustix::fs::RenameFlags::NOREPLACE
        };
        rustix::fs::renameat_with(cx.dir, &self.name, cx.dir, &target, flags)
            .map_err(|errno| Error::path(&target, errno))?;
        self.name.clone_from(&target);
        Ok(target)
    }

    /// Gives the file the owner and permissions of `like`, and the time `mtime`.
    fn finish(mut self, like: &Stat, mtime: (i64, u64)) -> std::io::Result<()> {
        let uid = rustix::fs::Uid::from_raw(like.st_uid);
        let gid = rustix::fs::Gid::from_raw(like.st_gid);
        let mut mode = like.st_mode & 0o7777;
        if rustix::fs::fchown(&self.file, Some(uid), Some(gid)).is_err() {
            // Set-ID bits must not pass to another owner.
            mode &= 0o777;
        }
        rustix::fs::fchmod(&self.file, Mode::from_raw_mode(mode))?;

        let time = |seconds, nanoseconds: u64| rustix::fs::Timespec {
            tv_sec: seconds,
            tv_nsec: nanoseconds as _,
        };
        rustix::fs::futimens(
            &self.file,
            &rustix::fs::Timestamps {
                last_access: time(like.st_atime, like.st_atime_nsec),
                last_modification: time(mtime.0, mtime.1),
            },
        )?;

        self.finished = true;
        Ok(())
    }
}

impl Write for OutputFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        write_all(self.file.as_fd(), bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Drop for OutputFile<'_> {
    fn drop(&mut self) {
        if !self.finished {
            // The error that abandoned this file is the one to report.
            rustix::fs::unlinkat(self.directory, &self.name, AtFlags::empty()).ok();
        }
    }
}
