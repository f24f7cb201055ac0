//! `isopod cluster stop-addons`: ends the DNS and Ingress that a stopped server or agent has left.

use std::io::{ErrorKind, Write};

use anyhow::{Context, Result, ensure};
use isopod_command::output::stdout;
use isopod_command::{Parsed, text};

use crate::{Action, config_file, joined_agent, process, server, supervisor};

pub(crate) static COMMAND: Action = Action {
    names: &["stop-addons"],
    summary: "Stop cluster DNS and Ingress on a machine whose server or agent is stopped",
    details: "They keep running after SIGTERM, as the pods do. This frees ports 80 and 443. The next start of the server or agent brings them back.",
    examples: &[("stop-addons", "Stop them after `systemctl stop isopod-server`")],
    flags: &[&[text("data-dir", 'd', "Directory for state (default: /var/lib/isopod/cluster)")]],
    run: |(), flags| process::run(false, run(&flags)),
    ..Action::DEFAULT
};

async fn run(flags: &Parsed) -> Result<()> {
    let data =
        config_file::data_directory(flags, &[config_file::SERVER_FILE, config_file::AGENT_FILE])?;
    let mut folders = Vec::new();
    for folder in ["server", "agent"].map(|name| data.join(name)) {
        match folder.read_dir() {
            Ok(_) => folders.push(folder),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(error) => {
                return Err(error).context(format!("cannot read {}; use sudo", folder.display()));
            }
        }
    }
    ensure!(
        !folders.is_empty(),
        "{} is not the data directory of a server or an agent; name it with --data-dir",
        data.display()
    );

    let supervisors = [server::PID_FILE, joined_agent::PID_FILE];
    ensure!(
        !supervisors.iter().any(|file| supervisor::is_held(&data.join(file))),
        "the server or agent is running, and would start the add-ons again; stop it first"
    );

    let mut was_running = false;
    for folder in &folders {
        was_running |= supervisor::stop_addons(folder).await;
    }
    let outcome = if was_running { "Stopped the add-ons." } else { "The add-ons are not running." };
    Ok(writeln!(stdout(), "{outcome}")?)
}
