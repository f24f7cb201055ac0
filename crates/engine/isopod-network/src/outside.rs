//! Connects a rootless engine's network namespace to the outside through `slirp4netns` or `pasta`,
//! which relay its packets over the host's sockets.
//!
//! The program goes on without the engine, as the containers do.

use crate::error::{Error, Result};
use crate::forward::NAMESPACE;
use crate::held;
use crate::namespace::Namespace;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The advice for a user who has neither program.
pub(crate) const ADVICE: &str = "Containers reach each other, but not the outside: install slirp4netns or passt for that (Debian: apt install slirp4netns).";

/// The interface that they make in the namespace.
const INTERFACE: &str = "tap0";

/// The timeout for a program to create it.
const START_LIMIT: Duration = Duration::from_secs(10);

/// The programs, the preferred one first, with their arguments before the namespace's file. What
/// listens on the host's loopback address is not for containers.
const PROGRAMS: [(&str, &[&str]); 2] = [
    (
        "slirp4netns",
        &["--configure", "--mtu=65520", "--disable-host-loopback", "--netns-type=path"],
    ),
    (
        "pasta",
        &[
            "--foreground",
            "--config-net",
            "--no-map-gw",
            "--ns-ifname",
            INTERFACE,
            "--tcp-ports=none",
            "--udp-ports=none",
            "--tcp-ns=none",
            "--udp-ns=none",
            "--netns-only",
            "--netns",
        ],
    ),
];

/// The file that the program holds.
fn file(directory: &Path) -> PathBuf {
    directory.join("outside.pid")
}

/// Whether any of the programs is installed.
pub(crate) fn is_possible() -> bool {
    installed().is_some()
}

fn installed() -> Option<(PathBuf, &'static str, &'static [&'static str])> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    PROGRAMS.iter().find_map(|(name, arguments)| {
        let mut places = std::env::split_paths(&path).map(|directory| directory.join(name));
        Some((places.find(|file| file.is_file())?, *name, *arguments))
    })
}

/// Links the namespace, unless it is linked or nothing is installed that could.
pub(crate) fn link(namespace: &Namespace, directory: &Path) -> Result<()> {
    if namespace.links.find(INTERFACE)?.is_some() {
        return Ok(());
    }
    let Some((program, name, arguments)) = installed() else { return Ok(()) };
    let file = file(directory);
    if !held::is_running(&file) {
        let log = directory.join("outside.log");
        let log = File::create(&log).map_err(Error::system(format!("make {}", log.display())))?;
        let other = log.try_clone().map_err(Error::system("duplicate the log file descriptor"))?;
        let mut command = Command::new(program);
        command.args(arguments).arg(directory.join(NAMESPACE)).stdout(other).stderr(log);
        if name == "slirp4netns" {
            command.arg(INTERFACE);
        }
        held::start(&file, &mut command)?;
    }
    await_address(namespace, &file, directory)
}

fn await_address(namespace: &Namespace, file: &Path, directory: &Path) -> Result<()> {
    let begin = Instant::now();
    while held::is_running(file) && begin.elapsed() < START_LIMIT {
        if let Some(link) = namespace.links.find(INTERFACE)?
            && namespace.links.addresses()?.iter().any(|(index, _)| *index == link.index)
        {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    let log = std::fs::read_to_string(directory.join("outside.log")).unwrap_or_default();
    end(directory);
    let last = log.lines().last().unwrap_or("no output");
    Err(Error::NotFound(format!("the user-mode network helper created no interface: {last}")))
}

/// Ends the program, if it runs.
pub(crate) fn end(directory: &Path) {
    held::end(&file(directory));
}
