//! Container logs in CRI's format: reading, following and rotation.
//!
//! Each line is `TIME STREAM TAG CONTENT`, where the tag `P` marks a partial line.

use std::io::{self, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_cri::v1;
use isopod_kube_pods::{Container, Pod, State};
use isopod_kube_types::Meta;
use tokio::fs::File;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncSeekExt, BufReader};
use tokio::sync::mpsc;

use crate::agent::Agent;
use crate::config::log_path;
use crate::directory_watch::DirectoryWatch;
use crate::runtime::call;
use crate::worker::Worker;

const CHUNK_BYTES: usize = 32 << 10;
/// The interval at which a follower checks that its container still runs.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(250);

/// The part of a log that a client wants.
#[derive(Debug, Clone, Default)]
pub(crate) struct Selection {
    pub(crate) tail_lines: Option<u64>,
    /// Whether it also wants the lines that are written later.
    pub(crate) follow: bool,
    pub(crate) limit_bytes: Option<u64>,
    pub(crate) since: Option<Timestamp>,
    pub(crate) timestamps: bool,
    /// `stdout` or `stderr`; `labeled` for both, each line after its stream's name; none for both.
    pub(crate) stream: Option<String>,
}

/// Reads one log file and those that replace it.
pub(crate) struct Reader {
    path: PathBuf,
    file: BufReader<File>,
    selection: Selection,
    /// A line that the runtime has not finished writing.
    line: Vec<u8>,
    is_mid_line: bool,
    /// The most lines that may still be read. The log can grow after the start of its tail is found.
    lines_left: Option<u64>,
}

impl Reader {
    pub(crate) async fn open(path: PathBuf, selection: Selection) -> io::Result<Self> {
        let mut file = File::open(&path).await?;
        if let Some(lines) = selection.tail_lines {
            let start = tail_offset(&mut file, lines).await?;
            file.seek(SeekFrom::Start(start)).await?;
        }
        let file = BufReader::with_capacity(CHUNK_BYTES, file);
        let lines_left = selection.tail_lines.filter(|_| !selection.follow);
        Ok(Self { path, file, selection, line: Vec::new(), is_mid_line: false, lines_left })
    }

    /// Sends the output to the end of the log, and then for as long as `follows` is true.
    pub(crate) async fn send(
        mut self,
        output: &mpsc::Sender<Vec<u8>>,
        follows: impl Fn() -> bool,
    ) -> io::Result<()> {
        let watch =
            follows().then(|| DirectoryWatch::new(self.path.parent().unwrap_or(&self.path)));
        while self.selection.limit_bytes != Some(0) && !output.is_closed() {
            // Both are checked before the read, so that the last lines are not lost.
            let goes_on = follows();
            let replacement = self.replacement().await;
            let chunk = self.next_chunk().await?;
            match (chunk.is_empty(), replacement, &watch) {
                (false, ..) => drop(output.send(chunk).await),
                (true, Some(file), _) => self.file = BufReader::with_capacity(CHUNK_BYTES, file),
                (true, None, Some(watch)) if goes_on => watch.changed(FOLLOW_INTERVAL).await,
                _ => break,
            }
        }
        Ok(())
    }

    /// Returns the new file, if the open one has been rotated away.
    async fn replacement(&self) -> Option<File> {
        let open = self.file.get_ref().metadata().await.ok()?;
        let named = std::fs::metadata(&self.path).ok()?;
        if open.ino() == named.ino() { None } else { File::open(&self.path).await.ok() }
    }

    /// Returns more output, or nothing at the end of the file.
    async fn next_chunk(&mut self) -> io::Result<Vec<u8>> {
        let mut chunk = Vec::new();
        while chunk.len() < CHUNK_BYTES && self.lines_left != Some(0) {
            self.file.read_until(b'\n', &mut self.line).await?;
            if !self.line.ends_with(b"\n") {
                break;
            }
            self.decode_line(&mut chunk);
            self.line.clear();
            self.lines_left = self.lines_left.map(|left| left - 1);
        }
        if let Some(left) = &mut self.selection.limit_bytes {
            chunk.truncate(usize::try_from(*left).unwrap_or(usize::MAX));
            *left -= chunk.len() as u64;
        }
        Ok(chunk)
    }

    fn decode_line(&mut self, output: &mut Vec<u8>) {
        let mut fields = self.line.splitn(4, |byte| *byte == b' ');
        let (Some(time), Some(stream), Some(tag), Some(content)) =
            (fields.next(), fields.next(), fields.next(), fields.next())
        else {
            return;
        };
        let only = self.selection.stream.as_deref();
        if only.is_some_and(|only| only != "labeled" && only.as_bytes() != stream) {
            return;
        }
        if self.selection.timestamps || self.selection.since.is_some() {
            let time = Timestamp::parse(&String::from_utf8_lossy(time)).unwrap_or_default();
            if self.selection.since.is_some_and(|since| time < since) {
                return;
            }
            if self.selection.timestamps && !self.is_mid_line {
                output.extend(time.rfc3339_nanos().bytes().chain(*b" "));
            }
        }
        if only == Some("labeled") && !self.is_mid_line {
            output.extend(stream.iter().chain(b" "));
        }
        self.is_mid_line = tag.starts_with(b"P");
        output.extend(&content[..content.len() - usize::from(self.is_mid_line)]);
    }
}

/// Returns the offset of the last `lines` complete lines.
async fn tail_offset(file: &mut File, lines: u64) -> io::Result<u64> {
    let mut end = file.metadata().await?.len();
    let mut newlines = 0;
    let mut block = vec![0; CHUNK_BYTES];
    while end > 0 {
        let start = end.saturating_sub(CHUNK_BYTES as u64);
        let block = &mut block[..(end - start) as usize];
        file.seek(SeekFrom::Start(start)).await?;
        file.read_exact(block).await?;
        for (index, _) in block.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
            if newlines == lines {
                return Ok(start + index as u64 + 1);
            }
            newlines += 1;
        }
        end = start;
    }
    Ok(0)
}

/// Returns the end of a log as a termination message: at most 80 lines and 2 KiB.
pub(crate) async fn last_output(path: &Path) -> Vec<u8> {
    let selection = Selection { tail_lines: Some(80), ..Selection::default() };
    let Ok(mut reader) = Reader::open(path.to_owned(), selection).await else { return Vec::new() };
    let mut output = Vec::new();
    while let Some(chunk) = reader.next_chunk().await.ok().filter(|chunk| !chunk.is_empty()) {
        output.extend(chunk);
    }
    output.split_off(output.len().saturating_sub(2048))
}

/// Returns the link in `/var/log/containers` by which log collectors find a container's log.
fn collector_link(worker: &Worker, pod: &Pod, name: &str, id: &str) -> Option<PathBuf> {
    let pods = Some(&worker.agent.options.log_directory)
        .filter(|directory| directory.ends_with("pods"))?;
    let stem = format!("{}_{}_{name}-{id}", pod.name(), pod.namespace()).replace('/', "_");
    Some(pods.with_file_name("containers").join(format!("{stem:.251}.log")))
}

pub(crate) fn link_for_collectors(worker: &Worker, pod: &Pod, name: &str, id: &str, attempt: u32) {
    let Some(link) = collector_link(worker, pod, name, id) else { return };
    let log = worker.log_directory.join(log_path(name, attempt));
    let linked = std::fs::create_dir_all(link.parent().unwrap_or(&link))
        .and_then(|()| std::os::unix::fs::symlink(log, &link));
    if let Err(error) = linked {
        tracing::warn!(link = %link.display(), %error, "log collectors will miss a container");
    }
}

/// Deletes a container's log, with its rotated files and its link.
pub(crate) fn remove(worker: &Worker, container: &Container) {
    let path = worker.log_directory.join(log_path(&container.name, container.attempt));
    let link = collector_link(worker, &worker.pod(), &container.name, &container.id);
    rotated(&path)
        .into_iter()
        .chain([path])
        .chain(link)
        .for_each(|file| drop(std::fs::remove_file(file)));
}

/// Returns the rotated files of a log, oldest first.
fn rotated(path: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(path.parent().unwrap_or(path)).into_iter().flatten().flatten();
    let mut files: Vec<_> =
        entries.map(|entry| entry.path()).filter(|file| file.with_extension("") == path).collect();
    files.sort();
    files
}

/// Rotates the logs that have reached the size limit.
pub(crate) async fn rotate_all(agent: &Agent) {
    for worker in agent.all_workers() {
        for container in
            worker.observation().containers.into_iter().filter(|it| it.state == State::Running)
        {
            let path = worker.log_directory.join(log_path(&container.name, container.attempt));
            let size = std::fs::metadata(&path).map(|metadata| metadata.len());
            // A missing file means that the agent was killed in the middle of a rotation.
            if size.is_ok_and(|size| size < agent.options.log_max_bytes) {
                continue;
            }
            let stamp =
                Timestamp::now().rfc3339_nanos()[..19].replace(['-', ':'], "").replace('T', "-");
            let old = path.with_added_extension(stamp);
            if let Err(error) = std::fs::rename(&path, &old) {
                tracing::warn!(path = %path.display(), %error, "cannot rotate a container's log");
            }

            let request = v1::ReopenContainerLogRequest { container_id: container.id };
            if call(agent.runtime.pods().reopen_container_log(request)).await.is_err()
                && !path.exists()
                && let Err(error) = std::fs::rename(&old, &path)
            {
                tracing::warn!(path = %old.display(), %error, "a container goes on writing to its rotated log");
            }
            // After a failure, the file has its old name again or is still being written.
            if path.exists() {
                crate::log_archive::store(&worker, old).await;
            }
            let surplus = rotated(&path)
                .into_iter()
                .rev()
                .skip(agent.options.log_max_files.saturating_sub(1));
            surplus.for_each(|file| drop(std::fs::remove_file(file)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "2030-01-01T00:00:01Z stdout F one\n2030-01-01T00:00:02Z stderr P tw\n\
        2030-01-01T00:00:03Z stderr F o\ngarbage\n2030-01-01T00:00:04Z stdout F \n\
        2030-01-01T00:00:05Z stdout F a b\n2030-01-01T00:00:06Z stdout F unfinish";

    #[tokio::test]
    async fn selections_pick_their_part_of_a_log() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, LOG).unwrap();
        let (all, since) = (Selection::default, Timestamp::parse("2030-01-01T00:00:02Z").ok());
        for (selection, expected) in [
            (all(), "one\ntwo\n\na b\n"),
            (Selection { tail_lines: Some(2), ..all() }, "\na b\n"),
            (Selection { tail_lines: Some(0), ..all() }, ""),
            (Selection { tail_lines: Some(99), limit_bytes: Some(5), ..all() }, "one\nt"),
            (
                Selection { since, timestamps: true, limit_bytes: Some(35), ..all() },
                "2030-01-01T00:00:02.000000000Z two\n",
            ),
        ] {
            let mut reader = Reader::open(file.path().into(), selection.clone()).await.unwrap();
            assert_eq!(
                String::from_utf8(reader.next_chunk().await.unwrap()).unwrap(),
                expected,
                "{selection:?}"
            );
        }
    }

    #[tokio::test]
    async fn only_a_follower_gets_more_lines_than_its_tail_has() {
        for (lines, follow, expected) in [
            (0, false, ""),
            (1, false, "a b\n"),
            (0, true, "unfinished\nlater\n"),
            (1, true, "a b\nunfinished\nlater\n"),
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, LOG).unwrap();
            let selection = Selection { tail_lines: Some(lines), follow, ..Selection::default() };
            let mut reader = Reader::open(file.path().into(), selection).await.unwrap();

            std::fs::write(&file, format!("{LOG}ed\n2030-01-01T00:00:07Z stdout F later\n"))
                .unwrap();
            let output = reader.next_chunk().await.unwrap();
            assert_eq!(String::from_utf8(output).unwrap(), expected, "{lines} lines, {follow}");
        }
    }
}
