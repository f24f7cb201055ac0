//! `isopod release-worker DATA_ROOT RUN_DIRECTORY NAME`: one request of the engine's protocol.
//!
//! The request is on standard input, which ends when the client leaves, and the messages go to
//! standard output. The exit code is 0 unless a transaction was interrupted, which asks the engine
//! for another worker.

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use isopod_app::{Author, DIRECTORY, MOVE_FILE, Message, Operation, Request};
use isopod_daemon::log;
use serde::Deserialize;
use tracing::Instrument;

use crate::action::Directories;
use crate::client::{Audience, Peer};
use crate::error::{Error, Result};
use crate::operations::Worker;

/// `EX_TEMPFAIL` of sysexits.h.
const INTERRUPTED: i32 = 75;

/// The client, which the engine connects to the standard streams.
#[derive(Default)]
struct Streams {
    has_left: Arc<AtomicBool>,
}

impl Streams {
    /// Reads the request, and from then on watches for the end of the input.
    fn receive(&self) -> Result<Request> {
        let mut input = serde_json::Deserializer::from_reader(std::io::stdin());
        let request = Request::deserialize(&mut input).map_err(Error::Request)?;

        let has_left = Arc::clone(&self.has_left);
        std::thread::spawn(move || {
            // A failure to read ends the input as well.
            std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).ok();
            has_left.store(true, Ordering::Relaxed);
        });
        Ok(request)
    }
}

impl Audience for Streams {
    fn send(&self, message: &Message) {
        let mut line = serde_json::to_vec(message).expect("a message holds only strings");
        line.push(b'\n');
        // A write fails once the engine has gone, which the next request to it reports.
        std::io::stdout().write_all(&line).ok();
    }

    fn has_left(&self) -> bool {
        self.has_left.load(Ordering::Relaxed)
    }
}

/// Runs the worker. `arguments` begin with the part's name. Returns the exit code.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let streams = Streams::default();
    let result = match &arguments[..] {
        [_, data_root, run_directory, name] => {
            run(&streams, data_root.as_ref(), run_directory.as_ref(), &name.to_string_lossy())
        }
        _ => Err(Error::Failed("expected DATA_ROOT RUN_DIRECTORY NAME".to_owned())),
    };

    match result {
        Ok(()) => streams.send(&Message::Done),
        Err(Error::Interrupted) => return INTERRUPTED,
        Err(error) => streams.send(&Message::Failed(isopod_base::chain(&error).to_string())),
    }
    0
}

fn run(streams: &Streams, data_root: &Path, run_directory: &Path, name: &str) -> Result<()> {
    let mut request = streams.receive()?;
    request.author.time = isopod_base::times::Timestamp::now().rfc3339();
    // Standard error is the engine's, so these lines are in its log.
    log::to_stderr(log::inherited_level(), false).follow_requests();

    let failed = |error| Error::Failed(format!("start in {}: {error}", run_directory.display()));
    std::env::set_current_dir(run_directory).map_err(failed)?;
    let client = Directories::engine();
    let peer = Peer::new(streams);
    let worker = Worker::new(&client, Directories { data_root, run_directory }, name, &peer)?;

    let span = tracing::info_span!("operation", application = %name);
    let Author { name: author, command, .. } = &request.author;
    tracing::debug!(parent: &span, author, command, "beginning: {}", describe(&request.operation));

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let is_recovery = matches!(request.operation, Operation::Recover);
    let served = runtime.map_err(failed)?.block_on(worker.serve(request).instrument(span.clone()));
    match &served {
        Ok(()) => tracing::debug!(parent: &span, "the operation is done"),
        Err(error) => {
            tracing::warn!(parent: &span, "the operation has failed: {}", error.summary())
        }
    }

    // The code that resumes a move is in another part of the program, which replaces this process.
    if is_recovery && has_open_move(data_root, name) {
        let mut mover = std::process::Command::new("/proc/self/exe");
        mover.arg0("isopod").args(["kube-project", "move-worker", "--"]).arg(data_root).arg(name);
        return Err(failed(mover.exec()));
    }
    served
}

/// Reports whether a move to another machine is unfinished. If its file cannot be examined, the move
/// could not be resumed either, so the error is only logged.
fn has_open_move(data_root: &Path, name: &str) -> bool {
    let path = data_root.join(DIRECTORY).join(name).join(MOVE_FILE);
    path.try_exists().unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot look for an interrupted move");
        false
    })
}

/// Names an operation. Its `Debug` form must not be logged, since that has the project's secrets.
fn describe(operation: &Operation) -> &'static str {
    match operation {
        Operation::ReadSources => "read the sources",
        Operation::Review { .. } => "look at a release again",
        Operation::Lock => "hold the lock for a client",
        Operation::Record(_) => "record a client's changes",
        Operation::SetPlace(_) => "record the application's place",
        Operation::Recover => "finish interrupted work",
    }
}
