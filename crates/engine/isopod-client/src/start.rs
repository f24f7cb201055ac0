//! Starts the engine when it is first needed.
//!
//! Two command lines that find nobody listening start one engine: a lock file beside the socket
//! is held from the second attempt to connect until the engine answers.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use isopod_base::Backoff;
use rustix::fs::FlockOperation;
use tokio::net::UnixStream;

use crate::error::StartError;
use crate::{SYSTEM_SOCKET, ServiceManager};

/// The timeout for a new engine's first response.
const START_MAX: Duration = Duration::from_secs(90);

/// The length of the engine's log tail that an error shows.
const LOG_TAIL: u64 = 4096;

/// Whether `error` means that no engine runs (rather than that we may not talk to it).
///
/// A connection is reset if the engine dies before it has accepted it.
pub fn nobody_listens(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset
    )
}

/// Starts an engine on `socket`, unless another process just did, and connects to it.
pub(crate) async fn engine(socket: &Path) -> Result<UnixStream, StartError> {
    let deadline = Instant::now() + START_MAX;
    if let Some(directory) = socket.parent() {
        std::fs::create_dir_all(directory).map_err(io_error("create", directory))?;
    }
    let _lock = lock(&beside(socket, "start.lock"), deadline).await?;
    if let Ok(stream) = UnixStream::connect(socket).await {
        return Ok(stream);
    }

    let is_host_unit = socket == Path::new(SYSTEM_SOCKET)
        && ServiceManager::detect() == Some(ServiceManager::HostOs);
    if is_host_unit {
        start_host_unit(deadline).await.map_err(io_error("start the engine for", socket))?;
        return UnixStream::connect(socket).await.map_err(io_error("connect to", socket));
    }

    let path = socket.to_owned();
    let by_systemd = tokio::task::spawn_blocking(move || crate::systemd::start_service(&path));
    // Whatever goes wrong with systemd, the engine is then started directly, which reports errors.
    if by_systemd.await.unwrap_or(false)
        && let Ok(stream) = UnixStream::connect(socket).await
    {
        return Ok(stream);
    }

    spawn_and_connect(socket, deadline).await
}

/// Starts an engine without a service manager, and waits until it listens.
async fn spawn_and_connect(socket: &Path, deadline: Instant) -> Result<UnixStream, StartError> {
    let log_path = beside(socket, "log");
    let mut log = OpenOptions::new()
        .create(true)
        .append(true)
        .read(true)
        .mode(0o600)
        .open(&log_path)
        .map_err(io_error("open the engine's log", &log_path))?;
    // Without the position, an error message may merely show lines of an earlier engine too.
    let log_start = log.seek(SeekFrom::End(0)).unwrap_or(0);
    let mut child = spawn(socket, &log).map_err(io_error("start the engine for", socket))?;

    let mut backoff = Backoff::without_jitter(Duration::from_millis(1), Duration::from_millis(20));
    loop {
        match UnixStream::connect(socket).await {
            Ok(stream) => return Ok(stream),
            Err(error) if !nobody_listens(&error) => {
                return Err(io_error("connect to", socket)(error));
            }
            Err(_) => {}
        }
        let ended = child.try_wait().map_err(io_error("look after the engine of", socket))?;
        if let Some(status) = ended {
            return Err(StartError::Ended {
                status,
                tail: tail(&mut log, log_start),
                log: log_path,
            });
        }
        if Instant::now() > deadline {
            return Err(StartError::Silent {
                pid: child.id(),
                seconds: START_MAX.as_secs(),
                tail: tail(&mut log, log_start),
                log: log_path,
            });
        }
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

/// Asks isopod-init to start the engine. An engine that bypassed init could run containers before
/// their disk or the firewall is ready.
async fn start_host_unit(deadline: Instant) -> io::Result<()> {
    let mut command = Command::new("/sbin/isopod-init");
    command.args(["start", "docker.service"]).stdin(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    while child.try_wait()?.is_none() {
        if Instant::now() > deadline {
            child.kill()?;
            child.wait()?;
            return Err(io::Error::other(
                "docker.service is still waiting: see isopod-init status",
            ));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let output = child.wait_with_output()?;
    let reason = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(io::Error::other(reason.trim())) }
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StartError {
    move |source| StartError::Io { action, path: path.to_owned(), source }
}

/// Returns the path of an engine's file: `/run/isopod.sock` and `log` make `/run/isopod-engine.log`.
pub(crate) fn beside(socket: &Path, suffix: &str) -> PathBuf {
    let stem = socket.file_stem().unwrap_or_default().to_string_lossy();
    socket.with_file_name(format!("{stem}-engine.{suffix}"))
}

pub(crate) fn open_lock(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).write(true).truncate(false).mode(0o600).open(path)
}

/// Takes the lock; it is released when the file is closed.
async fn lock(path: &Path, deadline: Instant) -> Result<File, StartError> {
    let file = open_lock(path).map_err(io_error("open", path))?;
    loop {
        match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(file),
            Err(rustix::io::Errno::WOULDBLOCK) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            Err(error) => return Err(io_error("lock", path)(error.into())),
        }
    }
}

fn spawn(socket: &Path, log: &File) -> io::Result<Child> {
    let mut command = Command::new("/proc/self/exe");
    command
        .arg("engine-keeper")
        .arg(socket)
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log.try_clone()?);
    isopod_sys::session::detached(&mut command);
    command.spawn()
}

/// Returns the end of the log, without the lines of earlier engines before `start`.
fn tail(log: &mut File, start: u64) -> String {
    let mut text = vec![];
    // The log only adds detail to an error that is reported anyway.
    let end = log.seek(SeekFrom::End(0)).unwrap_or(0);
    let _ = log.seek(SeekFrom::Start(end.saturating_sub(LOG_TAIL).max(start)));
    let _ = log.take(LOG_TAIL).read_to_end(&mut text);
    String::from_utf8_lossy(&text).trim_end().to_owned()
}
