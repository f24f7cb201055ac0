//! Background processes: a machine's virtiofs servers, and a project's switch.
//!
//! Each exits by itself when its machines are gone, so nothing has to track them.

use std::fs::File;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_virtiofs::Owner;
use isopod_vm::Switch;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;

use crate::ui;

/// The hidden command that runs a service.
pub(crate) const COMMAND: &str = "__serve";
/// The time that QEMU gets to connect.
const GRACE: Duration = Duration::from_secs(60);

pub(crate) fn run(request: &str) -> Result<()> {
    rustix::process::setsid().ok();
    let request: Value = serde_json::from_str(request)?;
    let path = |name: &str| request[name].as_str().map(Path::new).context("a path is missing");
    if let Ok(directory) = path("switch") {
        return switch(directory);
    }
    // The guest has applied its own umask, and each file that it knows costs a descriptor.
    rustix::process::umask(rustix::fs::Mode::empty());
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).ok();
    std::fs::remove_file(path("socket")?).ok();
    let listener = UnixListener::bind(path("socket")?)?;
    rustix::net::sockopt::set_socket_timeout(
        &listener,
        rustix::net::sockopt::Timeout::Recv,
        Some(GRACE),
    )?;
    ui::print("ready");
    let id = |name: &str| request[name].as_u64().map(|id| id as u32);
    Ok(isopod_virtiofs::serve(
        listener.accept()?.0,
        path("directory")?,
        Owner { uid: id("uid"), gid: id("gid") },
    )?)
}

/// Ports are named `MACHINE-SEGMENT-INDEX`. The file `partition` lists the machines on one side.
fn switch(directory: &Path) -> Result<()> {
    let lock = File::create(directory.join("switch.lock"))?;
    let bound = lock.try_lock().is_ok().then(|| Switch::bind(directory)).transpose()?;
    ui::print("ready");
    let Some(mut switch) = bound else { return Ok(()) };
    let allows = |from: &str, to: &str| {
        let partition = std::fs::read_to_string(directory.join("partition")).unwrap_or_default();
        let side = |port: &str| partition.contains(port.split('-').next().unwrap_or(port));
        from.split('-').nth(1) == to.split('-').nth(1) && side(from) == side(to)
    };
    let mut last_used = Instant::now();
    while last_used.elapsed() < Duration::from_secs(5) {
        if switch.forward(&allows) || switch.has_ports() {
            last_used = Instant::now();
        }
    }
    Ok(())
}
