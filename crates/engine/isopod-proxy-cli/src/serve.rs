//! The life of the process: its start, its tasks and its end.

use std::fs::File;
use std::io::Write;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_daemon::{log, signals};
use isopod_proxy::parent::sockets;
use tokio::net::UnixListener;
use tokio::sync::{Notify, mpsc};

use crate::authorities::Authorities;
use crate::controller::{Controller, End, Inheritance, Inputs};
use crate::directory::Directory;
use crate::engine::{self, Engine};
use crate::ports::Ports;
use crate::settings::Settings;
use crate::{certificates, control};

/// The things that must be had before the engine is told that the proxy runs.
struct Started {
    directory: Directory,
    inheritance: Inheritance,
    listener: UnixListener,
    successors: UnixListener,
    /// A short path of the run-time directory, since a socket's ends at 107 bytes.
    run: PathBuf,
    /// The lock of the data directory, and the descriptor that `run` leads through.
    _files: [File; 2],
}

pub(crate) fn main(data: &Path, run: &Path, is_rootless: bool) -> Result<()> {
    log::to_stderr(log::inherited_level(), false).follow_requests();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let started = start(data, run).await;

        // The engine waits for this line, unless it has gone meanwhile.
        let error = started.as_ref().err().map(|error| format!("{error:#}").replace('\n', " "));
        writeln!(std::io::stdout(), "{}", error.unwrap_or_default()).ok();
        serve(started?, is_rootless).await
    })
}

async fn start(data: &Path, run: &Path) -> Result<Started> {
    let directory = Directory::new(data);
    let context = || format!("cannot use {}", run.display());
    let opened = File::open(run).with_context(context)?;
    let short = PathBuf::from(format!("/proc/self/fd/{}", opened.as_raw_fd()));

    // A proxy that cannot read the files must leave the sockets with the one that runs.
    let load = |ports| {
        let invalid = || format!("the settings in {} are invalid", data.display());
        anyhow::Ok(Inheritance {
            settings: Settings::new(directory.settings()?, &short).with_context(invalid)?,
            authorities: Authorities::new(directory.authorities()?, &short)
                .with_context(invalid)?,
            domains: directory.domains()?,
            ports,
        })
    };
    // Invalid settings must fail this start before the proxy that runs gives up its sockets.
    load(Ports::new())?;

    let mut ports = Ports::new();
    ports.adopt(sockets::inherit(&short).await);
    let lock = directory.lock()?;
    let inheritance = load(ports)?;

    let successors = sockets::listen(&short, sockets::HANDOVER).with_context(context)?;
    let listener = sockets::listen(&short, control::SOCKET).with_context(context)?;
    Ok(Started { directory, inheritance, listener, successors, run: short, _files: [lock, opened] })
}

async fn serve(started: Started, is_rootless: bool) -> Result<()> {
    let Started { directory, inheritance, listener, successors, run, _files } = started;
    let stop = signals::stop()?;

    let socket = run.join("engine.sock");
    let engine = Engine::new(&socket, directory.clone(), is_rootless);
    let (issuer, link) = certificates::new(&directory);
    let mut controller = Controller::new(&directory, &run, engine, inheritance, link);

    let changes = Notify::new();
    let (sender, requests) = mpsc::channel(1);
    tokio::select! {
        end = controller.run(Inputs { changes: &changes, requests, successors }) => match end {
            End::Idle => control::remove(&run),
            End::Replaced => tracing::info!("the proxy has passed its sockets to its successor"),
        },
        () = engine::follow(&socket, &changes, || control::exists(&run)) => {
            tracing::info!("the proxy ends: its run-time directory is gone");
        }
        () = control::serve(listener, sender) => {}
        () = issuer.run() => {}
        signal = stop => tracing::info!(signal = signal.name(), "the proxy ends"),
    }
    Ok(())
}
