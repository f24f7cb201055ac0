//! The logs of containers, and along as they grow.

mod attach;
mod options;
mod reader;

pub(crate) use options::{Driver, Settings, log_path, log_plan};

use crate::container_store::{Container, ContainerStore};
use crate::error::{Error, Result};
use crate::{Config, LogLine, LogStream, ReadLogs, StreamKind};
use isopod_supervisor::LogFormat;
use isopod_supervisor::protocol::Request;
use reader::Reader;
use rustix::fs::inotify;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;

/// The portion of the current file to read.
#[derive(Clone, Copy, Debug)]
enum Portion {
    All,
    /// Only its first bytes.
    First(u64),
}

/// Serves containers' logs, and attaches clients to their streams.
#[derive(Debug)]
pub struct LogService {
    config: Arc<Config>,
    containers: Arc<ContainerStore>,
}

impl LogService {
    pub(crate) fn new(config: &Arc<Config>, containers: &Arc<ContainerStore>) -> Arc<Self> {
        Arc::new(Self { config: Arc::clone(config), containers: Arc::clone(containers) })
    }

    /// Returns the log of a container.
    pub async fn container_logs(&self, name: &str, options: ReadLogs) -> Result<LogStream> {
        let container = self.containers.find(name)?;
        if !options.stdout && !options.stderr {
            return Err(Error::invalid("Bad parameters: you must choose at least one stream"));
        }
        let settings = Settings::read(&container.record().host.log)?;
        if settings.format.is_none() {
            return Err(Error::new(
                crate::ErrorKind::NotImplemented,
                "configured logging driver does not support reading",
            ));
        }
        self.read_log(&container, options, Portion::All)
    }

    /// Returns the end of a container's output, for an error message.
    pub(crate) async fn last_lines(
        &self,
        container: &Arc<Container>,
        count: usize,
    ) -> Result<String> {
        let options =
            ReadLogs { stdout: true, stderr: true, tail: Some(count), ..ReadLogs::default() };
        let mut log = self.read_log(container, options, Portion::All)?;
        let mut text = String::new();
        while let Some(line) = log.lines.recv().await {
            text.push_str(&String::from_utf8_lossy(&line?.data));
        }
        Ok(text)
    }

    fn read_log(
        &self,
        container: &Arc<Container>,
        options: ReadLogs,
        portion: Portion,
    ) -> Result<LogStream> {
        let record = container.record();
        let (path, format) = match &record.pod {
            Some(member) => (member.log_path.clone(), LogFormat::Cri),
            None => (
                log_path(&self.config, &record),
                Settings::read(&record.host.log)?.format.unwrap_or_default(),
            ),
        };
        let (sender, lines) = mpsc::channel(256);
        if path.as_os_str().is_empty() {
            return Ok(LogStream { tty: record.config.tty, lines });
        }

        // Opened before the answer: the client may remove the container as soon as it has that.
        let opened = OpenLog::open(&path, format, &options);
        let container = Arc::clone(container);
        tokio::spawn(async move {
            let outcome = match opened {
                Ok(log) => {
                    follow(log, (&path, format), &container, &options, portion, &sender).await
                }
                Err(error) => Err(error),
            };
            if let Err(error) = outcome {
                let error =
                    Error::internal(format_args!("read log {}", path.display())).because(error);
                tracing::warn!(container = %container.id, error = %error.full_message(), "failed to read the container's log");
                // The client may have left.
                let _ = sender.send(Err(error)).await;
            }
        });
        Ok(LogStream { tty: record.config.tty, lines })
    }

    /// Makes a running container's supervisor open its log file again, after a rotation.
    pub async fn reopen_log(&self, id: &str) -> Result<()> {
        let link = self.containers.find(id)?.running_link()?;
        link.request(&Request::ReopenLog).await.map(drop)
    }
}

/// A log as it was when the client asked for it.
struct OpenLog {
    /// Reports changes, if the client follows the log.
    watch: Option<AsyncFd<OwnedFd>>,
    /// `None` while there is no file.
    reader: Option<Reader>,
}

impl OpenLog {
    fn open(path: &Path, format: LogFormat, options: &ReadLogs) -> io::Result<Self> {
        // Watched before the first look, so that nothing falls between.
        let watch = if options.follow { Some(watch(path)?) } else { None };
        let reader = Reader::open_at(path, format, options.tail)?;
        Ok(Self { watch, reader })
    }
}

async fn follow(
    log: OpenLog,
    (path, format): (&Path, LogFormat),
    container: &Container,
    options: &ReadLogs,
    portion: Portion,
    sender: &mpsc::Sender<Result<LogLine>>,
) -> io::Result<()> {
    let OpenLog { watch, mut reader } = log;
    let mut life = container.life.subscribe();
    loop {
        let alive = life.borrow_and_update().alive;
        if let Some(open) = &mut reader {
            if !send_lines(open, options, portion, sender).await? {
                return Ok(());
            }
        } else {
            reader = Reader::open_at(path, format, None)?;
            if reader.is_some() {
                continue;
            }
        }

        let Some(watch) = &watch else {
            return Ok(());
        };
        if !alive {
            return Ok(());
        }

        tokio::select! {
            ready = watch.readable() => {
                let mut ready = ready?;
                drain(watch);
                ready.clear_ready();
            }
            changed = life.changed() => if changed.is_err() { return Ok(()) },
            () = sender.closed() => return Ok(()),
        }
    }
}

/// Sends what there is; `false` when no more is wanted.
async fn send_lines(
    reader: &mut Reader,
    options: &ReadLogs,
    portion: Portion,
    sender: &mpsc::Sender<Result<LogLine>>,
) -> io::Result<bool> {
    // The log can grow after the start of its tail was found. Only a follower wants those lines.
    let most_lines = options.tail.filter(|_| !options.follow).unwrap_or(usize::MAX);
    for _ in 0..most_lines {
        if let Portion::First(limit) = portion
            && reader.is_present()
            && reader.position >= limit
        {
            return Ok(false);
        }
        let Some(line) = reader.next()? else {
            return Ok(true);
        };
        if options.until.is_some_and(|until| line.time > until) {
            return Ok(false);
        }
        let wanted = match line.stream {
            StreamKind::Stdout => options.stdout,
            StreamKind::Stderr => options.stderr,
        };
        if wanted
            && options.since.is_none_or(|since| line.time >= since)
            && sender.send(Ok(line)).await.is_err()
        {
            return Ok(false);
        }
    }
    Ok(false)
}

fn watch(path: &Path) -> io::Result<AsyncFd<OwnedFd>> {
    let fd = inotify::init(inotify::CreateFlags::NONBLOCK | inotify::CreateFlags::CLOEXEC)?;
    let directory = path.parent().unwrap_or(path);
    // The start of the container makes it, if this does not.
    std::fs::create_dir_all(directory)?;
    let flags =
        inotify::WatchFlags::MODIFY | inotify::WatchFlags::CREATE | inotify::WatchFlags::MOVED_TO;
    inotify::add_watch(&fd, directory, flags)?;
    crate::readiness::register(fd)
}

fn drain(watch: &AsyncFd<OwnedFd>) {
    let mut buffer = [0u8; 4096];
    while rustix::io::read(watch.get_ref(), &mut buffer).is_ok_and(|read| read > 0) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_follower_gets_more_lines_than_its_tail_has() {
        let line = |text| format!("2030-01-01T00:00:01Z stdout F {text}\n");
        for (tail, follow, expected) in
            [(0, false, ""), (1, false, "b\n"), (0, true, "c\n"), (1, true, "b\nc\n")]
        {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, ["a", "b"].map(line).concat()).unwrap();
            let opened = Reader::open_at(file.path(), LogFormat::Cri, Some(tail));
            let mut reader = opened.unwrap().unwrap();
            std::fs::write(&file, ["a", "b", "c"].map(line).concat()).unwrap();

            let options =
                ReadLogs { stdout: true, tail: Some(tail), follow, ..ReadLogs::default() };
            let (sender, mut lines) = mpsc::channel(3);
            send_lines(&mut reader, &options, Portion::All, &sender).await.unwrap();

            let mut output = Vec::new();
            while let Ok(line) = lines.try_recv() {
                output.extend(line.unwrap().data);
            }
            assert_eq!(String::from_utf8(output).unwrap(), expected, "{tail} lines, {follow}");
        }
    }
}
