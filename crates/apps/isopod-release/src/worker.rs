//! `isopod release-worker DATA_ROOT RUN_DIRECTORY NAME`: one operation on one application.
//!
//! The engine listens on `RUN_DIRECTORY/engine.sock`. The exit code is 0 unless the transaction was
//! interrupted, which asks the engine for another worker.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

use isopod_app::{Author, DIRECTORY, MOVE_FILE, Message, Operation};
use isopod_client::{Client, Endpoint};
use isopod_daemon::log;
use tracing::Instrument;

use crate::client::Peer;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::lock::LockFiles;
use crate::operations::Worker;
use crate::store::Store;

/// The longest application name. With an extension, it must fit the 255 bytes of a file name.
const NAME_MAX: usize = 240;
/// `EX_TEMPFAIL` of sysexits.h.
const INTERRUPTED: i32 = 75;

/// Runs the worker. `arguments` begin with the part's name. Returns the exit code.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let peer = Peer::default();
    let result = match &arguments[..] {
        [_, data_root, run_directory, name] => {
            run(&peer, data_root.as_ref(), run_directory.as_ref(), &name.to_string_lossy())
        }
        _ => Err(Error::Failed("expected DATA_ROOT RUN_DIRECTORY NAME".to_owned())),
    };

    match result {
        Ok(()) => peer.send(&Message::Done),
        Err(Error::Interrupted) => return INTERRUPTED,
        Err(error) => peer.send(&Message::Failed(isopod_base::chain(&error).to_string())),
    }
    0
}

fn run(peer: &Peer, data_root: &Path, run_directory: &Path, name: &str) -> Result<()> {
    check_name(name)?;
    let mut request = peer.receive()?;
    request.author.time = isopod_base::times::Timestamp::now().rfc3339();
    // Standard error is the engine's, so these lines are in its log.
    log::to_stderr(log::inherited_level(), false).follow_requests();

    // A socket's path is limited to 107 bytes, so the engine's socket is reached by a relative path.
    let failed = |error| Error::Failed(format!("start in {}: {error}", run_directory.display()));
    std::env::set_current_dir(run_directory).map_err(failed)?;
    let client = Client::new(Endpoint::Unix(PathBuf::from("engine.sock")), false, None);

    let worker = Worker {
        engine: Engine { client: &client, name, data_root, peer },
        store: Store::new(data_root, run_directory, name),
        locks: LockFiles::new(run_directory, name),
        peer,
    };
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

fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > NAME_MAX || isopod_compose::normalize_name(name) != name {
        return Err(Error::Failed(format!(
            "invalid application name {name:?}: expected at most {NAME_MAX} lower-case letters, \
             digits, hyphens and underscores"
        )));
    }
    Ok(())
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
        Operation::Check(_) => "check the server for a release",
        Operation::Release(_) => "make a release",
        Operation::Rollback { .. } => "roll back",
        Operation::ChangeVariables(_) => "change variables",
        Operation::Scale(_) => "scale services",
        Operation::NoteStop(_) => "record that services were stopped",
        Operation::ReadSources => "read the sources",
        Operation::ReadOutput(_) => "read the output of a release",
        Operation::Review { .. } => "look at a release again",
        Operation::Cancel => "cancel the release",
        Operation::Lock => "hold the lock for a client",
        Operation::Record(_) => "record a client's changes",
        Operation::Down { .. } => "record that the application is down",
        Operation::SetPlace(_) => "record the application's place",
        Operation::Recover => "finish interrupted work",
    }
}
