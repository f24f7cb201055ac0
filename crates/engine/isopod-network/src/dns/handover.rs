//! Passes containers' DNS sockets from one engine to the next.
//!
//! The kernel refuses a query to a closed port at once, and the container's lookup fails. So a
//! holder process keeps the sockets open while no engine runs. Queries wait in them, and the next
//! engine answers those first.
//!
//! Both sides take the sockets with `pidfd_getfd(2)`. That needs no help from their owner, so it
//! also works with an engine of a release that has no holder.

use std::collections::HashMap;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::{TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::ADDRESS;
use crate::error::{Error, Result};
use crate::held;
use crate::namespace::Namespace;

/// The holder's file in the engine's exec root.
const FILE: &str = "dns-holder.pid";
/// After this time the engine counts as stopped, and a quick refusal is better than a timeout.
const HOLD_TIME: Duration = Duration::from_secs(20);

/// Starts a holder for the sockets of an engine that is about to stop, and waits until it has them.
pub fn hold_sockets(program: &Path, exec_root: &Path, engine_pid: u32) -> Result<()> {
    let file = file_in(exec_root);
    if held::is_running(&file) {
        return Ok(());
    }

    let failed = || Error::system("start the holder of containers' DNS sockets");
    let (mut report, writer) = io::pipe().map_err(failed())?;
    let mut command = Command::new(program);
    command.arg0("isopod").arg("dns-holder").arg(engine_pid.to_string());
    command.env_clear().stdout(writer).stderr(Stdio::null());
    held::start(&file, &mut command)?;
    // The command has a copy of the pipe's other end.
    drop(command);

    let mut error = String::new();
    report.read_to_string(&mut error).map_err(failed())?;
    if error.is_empty() { Ok(()) } else { Err(failed()(io::Error::other(error))) }
}

/// `isopod dns-holder PID` is the holder. It closes its standard output when it has the sockets, or
/// writes an error there.
pub fn holder_main(arguments: Vec<OsString>) -> i32 {
    let pid = arguments.get(1).and_then(|pid| pid.to_str()?.parse::<u32>().ok());
    let outcome = match (pid, arguments.get(2..)) {
        (Some(pid), Some([])) => hold(pid).map_err(|error| error.to_string()),
        _ => Err("Usage: isopod dns-holder PID\n".to_owned()),
    };

    let Err(message) = outcome else { return 0 };
    // A closed stream leaves nowhere to report its failure.
    let _ = io::stdout().write_all(message.as_bytes());
    1
}

fn hold(engine_pid: u32) -> io::Result<()> {
    let sockets = take_sockets(engine_pid)?;
    rustix::stdio::dup2_stdout(std::fs::File::create("/dev/null")?)?;

    if !sockets.is_empty() {
        std::thread::sleep(HOLD_TIME);
    }
    Ok(())
}

/// The sockets of the previous engine, by their inode numbers. Dropping this closes the unclaimed.
#[derive(Debug, Default)]
pub struct HeldSockets(HashMap<u64, OwnedFd>);

impl HeldSockets {
    /// Takes the sockets of the holder, if one runs, and ends it.
    pub fn take(exec_root: &Path) -> Self {
        let file = file_in(exec_root);
        let holder = held::running_pid(&file).map(|pid| pid.as_raw_pid().unsigned_abs());
        let taken = holder.map(take_sockets).transpose();
        held::end(&file);

        let sockets = taken.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot answer the DNS queries from while no engine ran");
            None
        });
        Self(sockets.unwrap_or_default())
    }

    /// Removes the pair of sockets that belongs to a namespace.
    pub(super) fn claim(&mut self, namespace: &Namespace) -> Option<(UdpSocket, TcpListener)> {
        if self.0.is_empty() {
            return None;
        }

        let read = |protocol: &str| {
            std::fs::read_to_string(format!("/proc/thread-self/net/{protocol}"))
                .map_err(Error::system("list a container's sockets"))
        };
        // Without the tables, the container just gets new sockets.
        let (udp, tcp) = namespace.run(|| Ok((read("udp")?, read("tcp")?))).ok()?;
        let mut claim_from = |table: &str| inodes(table).find_map(|inode| self.0.remove(&inode));
        let udp = claim_from(&udp)?;
        let tcp = claim_from(&tcp)?;
        Some((udp.into(), tcp.into()))
    }
}

fn file_in(exec_root: &Path) -> PathBuf {
    exec_root.join(FILE)
}

/// Returns the inode numbers in `/proc/net/udp` or `/proc/net/tcp`. They are the tenth column.
fn inodes(table: &str) -> impl Iterator<Item = u64> {
    table.lines().filter_map(|line| line.split_whitespace().nth(9)?.parse().ok())
}

/// Returns copies of the sockets on which a process serves containers' queries.
fn take_sockets(pid: u32) -> io::Result<HashMap<u64, OwnedFd>> {
    let mut sockets = HashMap::new();
    for socket in isopod_handover::copy_from(pid)? {
        if socket.address.ip() == ADDRESS {
            sockets.insert(rustix::fs::fstat(&socket.descriptor)?.st_ino, socket.descriptor);
        }
    }
    Ok(sockets)
}
