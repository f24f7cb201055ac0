//! Reads the files of sandboxes, for `/files` and the calls LIST_FILES and READ_FILE.
//!
//! A task controls its sandbox and this process is root, so no path may leave the sandbox and
//! nothing but regular files and directories is ever opened.

use std::fs::{File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use isopod_offers_master::Sandbox;
use isopod_sys::rooted::openat2;
use rustix::fs::{Mode, OFlags, ResolveFlags};

/// The files that Mesos redirects a task's output to. Here they are views of the container's log.
const STREAMS: [&str; 2] = ["stdout", "stderr"];
/// `S_IFREG` and `rw-r--r--`.
const STREAM_MODE: u32 = 0o100_644;
/// A task can create any number of files, so a listing ends after this many.
const ENTRIES_MAX: usize = 100_000;

/// The directories in which the node agent keeps its pods.
#[derive(Debug, Clone)]
pub struct PodDirectories {
    /// The kubelet's root directory, such as `/var/lib/kubelet`.
    pub root: PathBuf,
    /// The directory of logs, such as `/var/log/pods`.
    pub logs: PathBuf,
}

/// A path within a sandbox.
pub(super) struct Location {
    /// The path as the caller gave it.
    shown: String,
    relative: String,
    sandbox: PathBuf,
    logs: PathBuf,
}

pub(super) struct FileInfo {
    pub(super) path: String,
    pub(super) size: u64,
    pub(super) mode: u32,
    pub(super) nlink: u64,
    pub(super) uid: u32,
    pub(super) gid: u32,
    pub(super) mtime_seconds: i64,
}

/// A part of a file.
pub(super) struct Content {
    /// The size of the whole file.
    pub(super) size: u64,
    pub(super) data: Vec<u8>,
}

impl PodDirectories {
    /// Returns the place of a path in the first sandbox that has it.
    pub(super) fn locate(&self, sandboxes: &[Sandbox], path: &str) -> Option<Location> {
        let path = path.trim_end_matches('/');
        let (sandbox, rest) = sandboxes.iter().find_map(|sandbox| {
            let mut rests = sandbox.paths.iter().filter_map(|own| path.strip_prefix(own));
            Some((sandbox, rests.find(|rest| rest.is_empty() || rest.starts_with('/'))?))
        })?;
        let Sandbox { namespace, pod, uid, container, volume, paths: _ } = sandbox;
        Some(Location {
            shown: path.to_owned(),
            relative: rest.trim_start_matches('/').to_owned(),
            sandbox: self.root.join(format!("pods/{uid}/volumes/kubernetes.io~empty-dir/{volume}")),
            logs: self.logs.join(format!("{namespace}_{pod}_{uid}/{container}")),
        })
    }
}

impl Location {
    /// Reads up to `length` bytes from `offset`.
    pub(super) fn read(&self, offset: u64, length: u64) -> io::Result<Content> {
        if STREAMS.contains(&self.relative.as_str()) {
            let output = self.output(&self.relative)?;
            let rest = output.get(offset as usize..).unwrap_or_default();
            let data = rest[..rest.len().min(length as usize)].to_vec();
            return Ok(Content { size: output.len() as u64, data });
        }

        let handle = self.open()?;
        let metadata = handle.metadata()?;
        if !metadata.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file"));
        }
        let mut file = File::open(reopenable(&handle))?;
        let mut data = Vec::new();
        file.seek(SeekFrom::Start(offset.min(metadata.len())))?;
        file.take(length).read_to_end(&mut data)?;
        Ok(Content { size: metadata.len(), data })
    }

    /// Lists a directory. Once a pod has ended, its sandbox has only the output.
    pub(super) fn list(&self) -> io::Result<Vec<FileInfo>> {
        let is_top = self.relative.is_empty();
        let mut entries = if is_top { self.streams() } else { Vec::new() };

        let handle = match self.open() {
            Err(error) if is_top && error.kind() == io::ErrorKind::NotFound => {
                entries.sort_by(|left, right| left.path.cmp(&right.path));
                return Ok(entries);
            }
            handle => handle?,
        };
        for entry in std::fs::read_dir(reopenable(&handle))?.take(ENTRIES_MAX) {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_hidden_by_stream = is_top && STREAMS.contains(&name.as_str());
            if is_hidden_by_stream {
                continue;
            }
            match entry.metadata() {
                Ok(metadata) => entries.push(self.info(&name, &metadata)),
                Err(error) => {
                    warn_unless_missing(&self.sandbox.join(&self.relative).join(&name), &error)
                }
            }
        }
        entries.sort_by(|left, right| left.path.cmp(&right.path));
        Ok(entries)
    }

    /// Returns `stdout` and `stderr` as regular files, if the container has a log.
    fn streams(&self) -> Vec<FileInfo> {
        let report = |error: &io::Error| warn_unless_missing(&self.logs, error);
        let Ok(metadata) = self.logs.metadata().inspect_err(report) else { return Vec::new() };
        let mut entries = Vec::new();
        for stream in STREAMS {
            let Ok(output) = self.output(stream).inspect_err(report) else { continue };
            let size = output.len() as u64;
            let info = self.info(stream, &metadata);
            entries.push(FileInfo { size, mode: STREAM_MODE, nlink: 1, ..info });
        }
        entries
    }

    fn info(&self, name: &str, metadata: &Metadata) -> FileInfo {
        FileInfo {
            path: format!("{}/{name}", self.shown),
            size: metadata.len(),
            mode: metadata.mode(),
            nlink: metadata.nlink(),
            uid: metadata.uid(),
            gid: metadata.gid(),
            mtime_seconds: metadata.mtime(),
        }
    }

    /// Opens the path with `O_PATH`, which has no side effect on a device or a FIFO.
    fn open(&self) -> io::Result<File> {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let sandbox = rustix::fs::open(&self.sandbox, flags, Mode::empty())?;
        let path = if self.relative.is_empty() { "." } else { &self.relative };
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_XDEV;
        match openat2(sandbox, path, flags, Mode::empty(), resolve) {
            Err(rustix::io::Errno::XDEV) => {
                Err(io::Error::new(io::ErrorKind::InvalidInput, "it leads out of the sandbox"))
            }
            opened => Ok(opened?.into()),
        }
    }

    /// Returns one stream of the container's log, as far back as rotation has kept it.
    fn output(&self, stream: &str) -> io::Result<Vec<u8>> {
        let mut output = Vec::new();
        for file in self.log_files()? {
            // A file is missing if rotation has removed it, or the container has not started.
            let log = std::fs::read(&file).inspect_err(|error| warn_unless_missing(&file, error));
            let Ok(log) = log else { continue };
            for line in log.split_inclusive(|byte| *byte == b'\n') {
                output.extend(decode_line(line, stream).unwrap_or_default());
            }
        }
        Ok(output)
    }

    /// Returns the files of the container's log, the oldest first. A task's container never
    /// restarts, so these are the rotated `0.log.TIME`, and then `0.log`.
    fn log_files(&self) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for entry in self.logs.read_dir()? {
            let file = entry?.path();
            let is_rotated = file.with_extension("").ends_with("0.log");
            if is_rotated {
                files.push(file);
            }
        }
        files.sort();
        files.push(self.logs.join("0.log"));
        Ok(files)
    }
}

/// Logs why a file is left out of an answer. Files come and go while a task runs, so a missing file
/// is not logged.
fn warn_unless_missing(path: &Path, error: &io::Error) {
    if error.kind() != io::ErrorKind::NotFound {
        tracing::warn!("cannot read {path:?}: {error}");
    }
}

/// Returns the path by which an `O_PATH` handle is opened for reading, without a second lookup.
fn reopenable(handle: &File) -> String {
    format!("/proc/self/fd/{}", handle.as_raw_fd())
}

/// Returns the output in a line of a CRI log, `TIME STREAM TAG TEXT`, if it is of this stream.
fn decode_line<'a>(line: &'a [u8], stream: &str) -> Option<&'a [u8]> {
    let mut fields = line.splitn(4, |byte| *byte == b' ').skip(1);
    if fields.next()? != stream.as_bytes() {
        return None;
    }
    let is_partial = fields.next()? == b"P";
    let text = fields.next()?;
    // A line without its newline is still being written.
    let partial = text.strip_suffix(b"\n")?;
    Some(if is_partial { partial } else { text })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_the_files_and_the_output_of_the_sandbox_can_be_read() -> io::Result<()> {
        let top = tempfile::tempdir()?;
        let directories = PodDirectories { root: top.path().into(), logs: top.path().into() };
        let sandboxes = [Sandbox {
            paths: vec!["/run".into()],
            namespace: "n".into(),
            pod: "p".into(),
            uid: "u".into(),
            container: "task".into(),
            volume: "sandbox-0".into(),
        }];
        let location = directories.locate(&sandboxes, "/run/").expect("it is a sandbox");
        std::fs::create_dir_all(&location.sandbox)?;
        std::fs::create_dir_all(&location.logs)?;
        std::fs::write(top.path().join("outside"), "secret")?;
        std::fs::write(location.sandbox.join("file"), "content")?;
        std::fs::write(location.logs.join("0.log.20260101-000000"), "t stdout P one \n")?;
        std::fs::write(
            location.logs.join("0.log"),
            "t stderr F oh\nt stdout F two\nt stdout F th",
        )?;
        symlink("file", location.sandbox.join("inner"))?;
        symlink(top.path().join("outside"), location.sandbox.join("outer"))?;
        let fifo = rustix::fs::FileType::Fifo;
        rustix::fs::mknodat(rustix::fs::CWD, location.sandbox.join("fifo"), fifo, Mode::RWXU, 0)?;

        for (path, offset, expected) in [
            ("/run/file", 0, Some("content")),
            ("/run/inner", 3, Some("tent")),
            ("/run/file", u64::MAX, Some("")),
            ("/run/stdout", 0, Some("one two\n")),
            ("/run/stderr", 1, Some("h\n")),
            ("/run/outer", 0, None),
            ("/run/../../../../../outside", 0, None),
            ("/run/fifo", 0, None),
            ("/runfile", 0, None),
        ] {
            let location = directories.locate(&sandboxes, path);
            let data = location.and_then(|it| it.read(offset, 100).ok()).map(|it| it.data);
            assert_eq!(data.as_deref(), expected.map(str::as_bytes), "{path}");
        }

        std::fs::remove_dir_all(&location.sandbox)?;
        let listed: Vec<_> = location.list()?.into_iter().map(|it| (it.path, it.size)).collect();
        assert_eq!(listed, [("/run/stderr".into(), 3), ("/run/stdout".into(), 8)]);
        Ok(())
    }
}
