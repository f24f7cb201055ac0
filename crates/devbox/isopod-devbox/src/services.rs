//! Background processes: a machine's virtiofs servers, and a project's switch.
//!
//! Each exits by itself when its machines are gone, so nothing has to track them.

use std::fs::File;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_virtiofs::{MountOptions, Owner};
use isopod_vm::Switch;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;

use crate::folders::Attributes;
use crate::{host_link, ui};

/// The hidden command that runs a service.
pub(crate) const COMMAND: &str = "__serve";
/// The time that QEMU gets to connect.
const GRACE: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time for which a switch outlives its last machine, which may be reloading.
const LINGER: Duration = Duration::from_secs(5);

pub(crate) fn run(request: &str) -> Result<()> {
    // This fails only in a process group leader, which can serve all the same.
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
    // Only an earlier run leaves a socket. If it stays, `bind` reports that.
    std::fs::remove_file(path("socket")?).ok();
    let listener = UnixListener::bind(path("socket")?)?;
    rustix::net::sockopt::set_socket_timeout(
        &listener,
        rustix::net::sockopt::Timeout::Recv,
        Some(GRACE),
    )?;
    ui::print("ready");
    let attributes = path("attributes")?;
    Ok(isopod_virtiofs::serve(listener.accept()?.0, path("directory")?, &|| {
        mount_options(attributes)
    })?)
}

/// The file is written once the guest has booted, because only the guest knows its users.
fn mount_options(file: &Path) -> MountOptions {
    let content = std::fs::read(file).unwrap_or_default();
    let Attributes { uid, gid, file_mode, directory_mode } =
        serde_json::from_slice(&content).unwrap_or_default();

    MountOptions { owner: Owner { uid, gid }, file_mode, directory_mode }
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

    // Frames alone show no use, because the host also sends some.
    let mut last_used = Instant::now();
    loop {
        switch.forward(&allows);
        if last_used.elapsed() > CHECK_INTERVAL && host_link::has_machines(directory) {
            last_used = Instant::now();
        } else if last_used.elapsed() > LINGER {
            return host_link::disconnect(directory);
        }
    }
}
