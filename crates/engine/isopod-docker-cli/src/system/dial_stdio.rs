//! `system dial-stdio`: the server's end of an `ssh://` host.

use std::rc::Rc;

use anyhow::{Context, Result};
use isopod_client::multiplex;
use tokio::io::{stdin, stdout};

use crate::commands::Command;
use crate::session::Session;

pub(super) static DIAL_STDIO: Command = Command {
    names: &["system dial-stdio"],
    usage: "",
    summary: "Connect standard input and output to the engine's API",
    details: "Clients with an ssh:// host run this on the server. A user without containers or \
              volumes on a rootless engine gets the system's engine, if its socket's group or \
              `sudo -n` allows that.",
    examples: &[("system dial-stdio", "Relay one connection to the engine")],
    run: |session, _| Box::pin(relay(session)),
    ..Command::DEFAULT
};

async fn relay(session: Rc<Session>) -> Result<i32> {
    // `isopod_cli_extension::account` has chosen the engine.
    let engine = session.client.duplicate();
    let first = engine.dial().await?;
    let relayed = multiplex::relay(engine, first, stdin(), stdout()).await;
    relayed.context("relay the engine's response")?;
    Ok(0)
}
