//! `system dial-stdio`: the server's end of an `ssh://` host.

use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Stdio;
use std::rc::Rc;

use anyhow::{Context, Result};
use isopod_base::user_places;
use isopod_client::{Client, Endpoint, SYSTEM_SOCKET, multiplex};
use tokio::io::{stdin, stdout};

use crate::commands::{Command, Operands};
use crate::session::Session;

/// The variables by which a user chooses an engine or its data.
const CHOICES: [&str; 4] = ["DOCKER_CONTEXT", "DOCKER_HOST", "ISOPOD_DATA_ROOT", "ISOPOD_HOST"];

pub(super) static DIAL_STDIO: Command = Command {
    names: &["system dial-stdio"],
    usage: "",
    summary: "Connect standard input and output to the engine's API",
    details: "Clients with an ssh:// host run this on the server. A user without containers or \
              volumes on a rootless engine gets the system's engine, if its socket's group or \
              `sudo -n` allows that.",
    examples: &[("system dial-stdio", "Relay one connection to the engine")],
    operands: Operands::None,
    run: |session, _| Box::pin(relay(session)),
    ..Command::DEFAULT
};

async fn relay(session: Rc<Session>) -> Result<i32> {
    let mut engine = session.client.duplicate();
    if prefers_system_engine(&session) {
        match UnixStream::connect(SYSTEM_SOCKET) {
            Ok(_) => engine = Client::new(Endpoint::Unix(SYSTEM_SOCKET.into()), false, None),
            Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => become_root()?,
            Err(_) => {}
        }
    }

    let first = engine.dial().await?;
    let relayed = multiplex::relay(engine, first, stdin(), stdout()).await;
    relayed.context("relay the engine's response")?;
    Ok(0)
}

/// A rootless engine ends at logout and cannot open ports 80 and 443, so it serves a remote client
/// only if the user has chosen it, or has something on it.
fn prefers_system_engine(session: &Session) -> bool {
    let is_chosen = session.is_host_named
        || CHOICES.iter().any(|name| std::env::var_os(name).is_some_and(|it| !it.is_empty()))
        || session.client.endpoint != Endpoint::default_socket();
    let own_data = user_places::data_directory().map(|directory| directory.join("isopod"));

    !rustix::process::geteuid().is_root()
        && !is_chosen
        && !own_data.is_some_and(|it| is_in_use(&it))
}

/// Reports whether a data root has a container or a volume, each of which is a directory.
fn is_in_use(data_root: &Path) -> bool {
    let directories = ["containers", "volumes"].map(|name| data_root.join(name).read_dir());
    let mut entries = directories.into_iter().flatten().flatten().flatten();
    entries.any(|entry| entry.path().is_dir() && entry.file_name().as_encoded_bytes()[0] != b'.')
}

/// Becomes the same command under `sudo`. Returns if that would need a password.
fn become_root() -> Result<()> {
    let program = std::env::current_exe().context("find this program")?;
    let sudo = |arguments: &[&str]| {
        let mut command = std::process::Command::new("sudo");
        command.arg("-n").arg(&program).args(arguments);
        command
    };

    let mut trial = sudo(&["--version"]);
    trial.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    if !trial.status().is_ok_and(|status| status.success()) {
        return Ok(());
    }
    Err(sudo(&["system", "dial-stdio"]).exec()).context("run sudo")
}
