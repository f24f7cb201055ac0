//! The start of a worker, seen from both sides.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream as BlockingStream;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::Serialize;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::runtime::Builder;

use crate::channel::{self, Channel};
use crate::log_level::{self, Follower};
use crate::sandbox;

/// The time after which a silent worker counts as hung.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// The place where a worker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Launch {
    /// A confined process of this binary. These arguments must lead it to [`run_worker`].
    Process(&'static [&'static str]),
    /// A task of the current runtime, without confinement.
    Task,
}

/// A running worker. Once this is dropped, the worker finishes its requests and ends.
#[derive(Debug)]
pub struct Worker {
    stream: UnixStream,
    process: Option<Child>,
}

impl Worker {
    /// Starts a worker, and returns once it is confined. `serve` is used for [`Launch::Task`].
    pub async fn start<F>(launch: Launch, serve: fn(Channel) -> F) -> io::Result<Self>
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let (own, other) = BlockingStream::pair()?;
        let process = match launch {
            Launch::Process(arguments) => Some(spawn(arguments, other)?),
            Launch::Task => {
                tokio::spawn(async move {
                    if let Err(error) = greet_and_serve(other, serve).await {
                        tracing::error!("a worker failed: {error}");
                    }
                });
                None
            }
        };

        own.set_nonblocking(true)?;
        let mut worker = Self { stream: UnixStream::from_std(own)?, process };
        let greeting = in_time(acknowledgement(&mut worker.stream)).await;
        worker.kill_on_error(greeting)?;
        Ok(worker)
    }

    /// Sends a message with copies of `descriptors`, and waits until it is in effect. After an
    /// error the worker is gone.
    pub async fn call(
        &mut self,
        message: &impl Serialize,
        descriptors: &[BorrowedFd<'_>],
    ) -> io::Result<()> {
        let exchange = async {
            channel::send(&mut self.stream, message, descriptors).await?;
            acknowledgement(&mut self.stream).await
        };
        let result = in_time(exchange).await;
        self.kill_on_error(result)
    }

    /// Waits until the worker has ended. Cancel safe.
    pub async fn ended(&mut self) {
        // A worker that speaks unasked is broken too, so any result means the end.
        self.stream.read_u8().await.ok();
        if let Some(Ok(Some(status))) = self.process.as_mut().map(Child::try_wait) {
            tracing::debug!("a worker process has ended with {status}");
        }
        self.kill();
    }

    fn kill_on_error(&mut self, result: io::Result<()>) -> io::Result<()> {
        result.inspect_err(|_| self.kill())
    }

    fn kill(&mut self) {
        if let Some(process) = &mut self.process {
            // This fails only if the process has ended.
            process.start_kill().ok();
        }
    }
}

/// Confines this process and runs `serve`, which gets the CPU count and starts its own threads.
/// The process must have one thread, since users and Landlock rules belong to threads.
pub fn run_worker<F>(name: &str, serve: fn(Channel, usize) -> F) -> io::Result<()>
where
    F: Future<Output = io::Result<()>>,
{
    let Confined { stream, threads, log } = confine(name)?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.spawn(log.run());
    runtime.block_on(greet_and_serve(stream, |channel| serve(channel, threads)))
}

/// The things that a process takes with it into confinement.
struct Confined {
    /// The channel to the parent.
    stream: BlockingStream,
    /// The number of CPUs.
    threads: usize,
    log: Follower,
}

fn confine(name: &str) -> io::Result<Confined> {
    let stream = BlockingStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    if stream.peer_addr().is_err() {
        return Err(io::Error::other(format!("only isopod itself starts the worker of {name}")));
    }

    let log = Follower::start_log()?;
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::warn!(%error, "{name} cannot raise its limit of open files");
    }
    // This reads the files of the cgroup, which are out of reach afterwards.
    let threads = std::thread::available_parallelism().map_or(1, usize::from);

    for gap in sandbox::enter()? {
        tracing::warn!("{name} runs {gap}");
    }
    Ok(Confined { stream, threads, log })
}

fn spawn(arguments: &[&str], stream: BlockingStream) -> io::Result<Child> {
    // The path that was started may hold a newer binary by now.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod").args(arguments).env_clear().current_dir("/");
    command.stdin(OwnedFd::from(stream)).stdout(log_level::publish()?);
    // Ctrl-C reaches only the parent, whose end lets the worker finish its requests.
    command.process_group(0).spawn()
}

async fn greet_and_serve<F>(
    stream: BlockingStream,
    serve: impl FnOnce(Channel) -> F,
) -> io::Result<()>
where
    F: Future<Output = io::Result<()>>,
{
    stream.set_nonblocking(true)?;
    let mut channel = Channel::new(UnixStream::from_std(stream)?);
    channel.acknowledge().await?;
    serve(channel).await
}

async fn acknowledgement(stream: &mut UnixStream) -> io::Result<()> {
    let ended = |_| io::Error::other("the worker process ended; its own message has the cause");
    stream.read_u8().await.map(drop).map_err(ended)
}

async fn in_time(step: impl Future<Output = io::Result<()>>) -> io::Result<()> {
    let hung = |_| io::Error::new(io::ErrorKind::TimedOut, "the worker process does not answer");
    tokio::time::timeout(REPLY_TIMEOUT, step).await.map_err(hung)?
}
